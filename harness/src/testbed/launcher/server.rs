//! `temblor server`: the daemon of a node whose server a launcher has started.
//!
//! A launcher is a user's command that starts servers. temblor runs each of them on a node instead.
//!
//! The daemon enters the node's [`View`], runs the launcher's command, and ends as the server does. A server that goes
//! into the background counts as running until its last process ends.

use std::fs::{self, File};
use std::io::{self, Seek as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, exit};

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::stat::{Mode, umask};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};
use temblor_checkers::status::crash_signal;

use super::activity::other_processes;
use super::stand_in::FORWARDED;
use super::{ServerCommand, View, command_of};
use crate::host::containment::{ANY, Wait, end_as, fork, reap, status_text};
use crate::host::terminal::note;

pub(in crate::testbed) const VERB: &str = "server";
/// The variable with the [`ServerStart`], as JSON. The machine inherits it, so it is in no file.
pub(crate) const SERVER_VARIABLE: &str = "TEMBLOR_SERVER";
/// The variables that the machine sets at each start.
const MACHINE_VARIABLES: [&str; 3] = ["TEMBLOR_DATA_DIR", "ANTITHESIS_SDK_LOCAL_OUTPUT", "ANTITHESIS_OUTPUT_DIR"];
/// The file that shows that the server has run in this incarnation of its machine.
const HAS_RUN_MARKER: &str = "/dev/shm/.temblor-server";
/// The exit code of a shell for a command that it can't start.
const NOT_FOUND: i32 = 127;
/// How many pids after the first child's are searched for processes that it has left behind.
const PID_SEARCH_RANGE: i32 = 4_096;

/// What a node has to run.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ServerStart {
    pub command: ServerCommand,
    /// The arguments of every start but the launcher's, without the program's name.
    pub restart_arguments: Vec<String>,
    /// For the launcher's start: the file to create when the server has gone into the background.
    pub background_marker: Option<PathBuf>,
}

impl ServerStart {
    /// The command of the daemon.
    pub(crate) fn daemon_command(view: &View) -> io::Result<Vec<String>> {
        command_of(VERB, view)
    }
}

pub(in crate::testbed) fn main(view: &View) -> Result<()> {
    let start: ServerStart = serde_json::from_str(&std::env::var(SERVER_VARIABLE)?)?;
    let signals = SigSet::from_iter(FORWARDED.into_iter().chain([Signal::SIGCHLD]));
    signals.thread_block()?;
    let is_restart = File::create_new(HAS_RUN_MARKER).is_err() || start.background_marker.is_none();
    view.enter()?;

    // Adopt the processes of a server that goes into the background.
    prctl::set_child_subreaper(true)?;
    let Some(first_child) = fork()? else {
        signals.thread_unblock()?;
        let error = match command(&start, is_restart) {
            Ok(mut command) => command.exec().into(),
            Err(error) => error,
        };
        note(&format!("error: failed to start {}: {error:#}", start.command.program));
        exit(NOT_FOUND);
    };

    // Reap children and forward signals until the server has ended.
    loop {
        while let Some((pid, status)) = reap(ANY, Wait::Poll) {
            if ends_server(pid, first_child, status) {
                end_as(status);
            }
            if pid == first_child
                && let Some(marker) = &start.background_marker
            {
                // The launcher may be done already.
                let _ = fs::write(marker, "");
            }
        }
        match signals.wait()? {
            Signal::SIGCHLD => {}
            // A child may have ended in this moment.
            signal => children(first_child).into_iter().for_each(|child| _ = kill(child, signal)),
        }
    }
}

fn command(start: &ServerStart, is_restart: bool) -> Result<Command> {
    let ServerCommand { program, arguments, environment, folder, open_files, input, .. } = &start.command;
    umask(Mode::from_bits_truncate(start.command.umask));
    if let Some(soft) = open_files {
        let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, hard.min(*soft), hard)?;
    }
    std::env::set_current_dir(folder).with_context(|| format!("failed to enter {}", folder.display()))?;

    // `exec` takes a bare name as a file of the working directory, and `Command` would search PATH for it.
    let mut command = Command::new(if program.contains('/') { program.clone() } else { format!("./{program}") });
    command.arg0(&arguments[0]).args(if is_restart { &start.restart_arguments } else { &arguments[1..] });
    command.env_clear().envs(environment);
    command.envs(MACHINE_VARIABLES.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
    if let Some(text) = input {
        let mut file = tempfile::tempfile_in("/dev/shm")?;
        file.write_all(text.as_bytes()).and_then(|()| file.rewind())?;
        command.stdin(file);
    }
    Ok(command)
}

/// Whether the exit of this child ends the server.
fn ends_server(child: Pid, first_child: Pid, status: ExitStatus) -> bool {
    let has_failed =
        if child == first_child { !status.success() } else { crash_signal(&status_text(status)).is_some() };
    has_failed || !has_child(Id::All)
}

/// The processes that stand for the server: the first one, or else those that it has left behind.
fn children(first_child: Pid) -> Vec<Pid> {
    if has_child(Id::Pid(first_child)) {
        return vec![first_child];
    }
    // A daemon forks soon after its start, so a machine without a /proc of its own can try the next pids.
    let next_pids = || (1..PID_SEARCH_RANGE).map(|later| Pid::from_raw(first_child.as_raw() + later)).collect();
    other_processes().unwrap_or_else(next_pids).into_iter().filter(|pid| has_child(Id::Pid(*pid))).collect()
}

fn has_child(which: Id<'_>) -> bool {
    waitid(which, WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT) != Err(Errno::ECHILD)
}
