//! `temblor container`: runs a command of a machine in an image. To the machine it is a program like any other.
//!
//! ```text
//! the machine starts   `temblor container JSON COMMAND`, which passes on the output, SIGTERM and the exit status
//!   whose child is     process 1 of a new PID namespace: it builds its root, and becomes the entrypoint
//! ```
//!
//! With the machine's PID namespace, PostgreSQL would find a living process under the number in its old
//! `postmaster.pid`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, RawFd};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, exit};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use nix::fcntl::OFlag;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, setns};
use nix::sys::prctl;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{Pid, close, dup2_stderr, dup2_stdout, gethostname, pipe2};
use serde::{Deserialize, Serialize};

use super::config::{Account, stop_signal};
use super::one_user_hints;
use super::{Image, init, root};
use crate::host::containment::{ANY, Wait, end_as, fork, open_pid, reap};
use crate::host::files::replace;
use crate::host::terminal::{note, unfiltered};
use crate::testbed::machines::control::SDK_VARIABLE;
use crate::testbed::machines::{PROVISIONING_FAILED, become_user};
use crate::testbed::seccomp::ignore_changes_of_identity;

/// The hidden verb.
pub(in crate::testbed) const VERB: &str = "container";
/// The folder of a machine in which each daemon's container is recorded.
const JOIN_RECORDS: &str = "/tmp/temblor-containers";
/// What the machine sets for the Antithesis SDK at each start of a program.
const SDK_VARIABLES: [&str; 2] = ["ANTITHESIS_SDK_LOCAL_OUTPUT", "ANTITHESIS_OUTPUT_DIR"];
/// How long a daemon's container may take to appear. Without overlayfs, it copies its image first.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// The highest limit on open files. Some programs allocate memory for each file that they may open.
const FILES_MAX: u64 = 1 << 20;
/// The end of the output in which the cause of a failure is looked for, in bytes.
const TAIL_MAX: usize = 1_000;
/// The exit code for a command that can't be started, as in shells.
const NOT_FOUND: i32 = 127;
/// The namespaces of a container, beside that of its user.
const NAMESPACES: CloneFlags = CloneFlags::CLONE_NEWNS.union(CloneFlags::CLONE_NEWPID);

/// Where a command runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Invocation {
    /// In a new container, as with `docker run`.
    New(Box<Container>),
    /// In the container of a running daemon, as with `docker exec`.
    #[serde(rename = "beside")]
    Exec(Exec),
}

/// A new container.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Container {
    /// The daemon's name, under which other commands find it.
    pub name: Option<String>,
    pub(super) root: PathBuf,
    pub(super) mount_point: PathBuf,
    /// The folder of its writable layer; without one, that is in memory.
    pub layer: Option<PathBuf>,
    pub mounts: Vec<Mount>,
    pub(super) account: Account,
    pub environment: BTreeMap<String, String>,
    pub folder: String,
    pub stop_signal: String,
    /// Whether its programs may use the control socket.
    pub has_control: bool,
    /// Whether the container keeps running after its command has ended.
    pub stays: bool,
    /// Whether its command is a child of process 1.
    #[serde(default)]
    pub has_init: bool,
}

/// A file or a folder of the machine in a container.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Mount {
    pub source: PathBuf,
    pub target: PathBuf,
    pub kind: MountKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum MountKind {
    Writable,
    ReadOnly,
    /// `source` is the folder of all volumes, in which this one lies at the path of its target. Links of the image may
    /// be on the way.
    Volume,
    /// Read-only, from a node's disk: what this path leads to if its source is `/`.
    Shared(PathBuf),
    /// A new tmpfs, without a source.
    Memory,
}

/// The container of a daemon on the same machine.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Exec {
    pub daemon: String,
    /// Variables in addition to the daemon's.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub environment: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// Whether the description has this daemon, so that it is worth waiting for.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_known: bool,
}

/// What a command needs to join a container.
#[derive(Serialize, Deserialize)]
struct JoinRecord {
    pid: i32,
    environment: BTreeMap<String, String>,
    folder: String,
}

impl Container {
    /// A container with the settings of this image, and a layer in memory.
    pub(crate) fn of(image: &Image, account: Account) -> Self {
        let config = image.config.clone();
        Self {
            name: None,
            root: image.root(),
            mount_point: image.entry.mount_point(),
            layer: None,
            mounts: Vec::new(),
            environment: [("HOME".to_owned(), account.home.clone())].into_iter().chain(config.environment).collect(),
            account,
            folder: config.folder,
            stop_signal: config.stop_signal,
            has_control: false,
            stays: false,
            has_init: false,
        }
    }
}

impl Invocation {
    /// What a machine has to start for this command. `temblor` is the name of this program there.
    pub(crate) fn command(&self, temblor: &Path, command: &[String]) -> Vec<String> {
        let json = serde_json::to_string(self).expect("the paths of a description are text");
        [&[temblor.to_string_lossy().into_owned(), VERB.to_owned(), json], command].concat()
    }
}

/// What a script has to start to run a command in the container of this daemon, if it names one.
pub(crate) fn beside(daemon: Option<&str>, command: Vec<String>) -> Vec<String> {
    let Some(daemon) = daemon.map(str::to_owned) else { return command };
    Invocation::Exec(Exec { daemon, ..Exec::default() }).command(Path::new("temblor"), &command)
}

/// Runs a container and ends this process.
pub(in crate::testbed) fn main(invocation: Invocation, command: &[String]) -> Result<()> {
    close_inherited();
    let status = match invocation {
        Invocation::New(container) => run_new(*container, command)?,
        Invocation::Exec(exec) => join_running(exec, command)?,
    };
    end_as(status)
}

/// Creates a container, and runs the command in it. Returns the command's exit status.
fn run_new(mut container: Container, command: &[String]) -> Result<ExitStatus> {
    container.environment.entry("HOSTNAME".to_owned()).or_insert(gethostname()?.to_string_lossy().into_owned());
    container.environment.extend(sdk_variables());
    become_user((container.account.uid, container.account.gid), CloneFlags::CLONE_NEWPID)
        .map_err(|refusal| anyhow!("{refusal}"))?;
    // Programs in images count on Docker's high limit.
    let _ = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard.min(FILES_MAX), hard));

    let watched_signals = SigSet::from_iter([Signal::SIGTERM, Signal::SIGCHLD]);
    watched_signals.thread_block()?;
    // A program that opens its stdout by name would empty a log file. So it gets a pipe.
    let (output_reader, output_writer) = pipe2(OFlag::O_CLOEXEC)?;
    // Process 1 closes this pipe once it has entered its root.
    let (ready_reader, ready_writer) = pipe2(OFlag::O_CLOEXEC)?;
    // With `has_init`, process 1 sends the command's exit status through this pipe.
    let (status_reader, status_writer) = pipe2(OFlag::O_CLOEXEC | OFlag::O_NONBLOCK)?;

    let Some(process_1) = fork()? else {
        // This is process 1 of the container.
        let redirected =
            prctl::set_pdeathsig(Signal::SIGKILL).and(dup2_stdout(&output_writer)).and(dup2_stderr(&output_writer));
        if let Err(error) = redirected.map_err(Into::into).and_then(|()| root::enter(&container)) {
            fail(&error, PROVISIONING_FAILED.into());
        }
        if container.has_init {
            init::fork_command(status_writer, ready_writer)?;
        } else {
            drop(ready_writer);
        }

        // A container that outlives its command keeps process 1, and runs the command as its child.
        if container.stays && fork()?.is_some() {
            reap_until_sigterm();
        }
        exec_command(command, &container.environment, &container.folder);
    };

    // Wait until the container is ready, and then record how other commands can join it.
    drop((output_writer, ready_writer));
    File::from(ready_reader).read_to_end(&mut Vec::new())?;
    if let Some(name) = &container.name {
        let record =
            JoinRecord { pid: process_1.as_raw(), environment: container.environment, folder: container.folder };
        fs::create_dir_all(JOIN_RECORDS)?;
        replace(&Path::new(JOIN_RECORDS).join(name), &serde_json::to_vec(&record)?)?;
    }

    let signals = SignalFd::with_flags(&watched_signals, SfdFlags::SFD_NONBLOCK)?;
    let (status, tail) = supervise(
        process_1,
        output_reader.into(),
        &signals,
        stop_signal(&container.stop_signal).unwrap_or(Signal::SIGTERM),
    )?;
    let status = init::reported(status_reader).unwrap_or(status);

    // A daemon may have failed because the container has only one user. If its output suggests that, print a hint.
    if container.name.is_some() && status.code().is_some_and(|code| code != 0) {
        one_user_hints::hint(container.account.uid, &tail).into_iter().for_each(note);
    }
    Ok(status)
}

/// Passes the output and SIGTERM on, until process 1 has ended. Returns its status, and the end of the output.
fn supervise(process_1: Pid, output: File, signals: &SignalFd, stop_signal: Signal) -> Result<(ExitStatus, Vec<u8>)> {
    let mut log = unfiltered().0;
    let mut chunk = vec![0; 64 << 10];
    let mut output = Some(output);
    let mut tail = Vec::new();
    let mut forward = |bytes: &[u8]| {
        // Errors are ignored, so that a full log doesn't end the daemon.
        let _ = log.write_all(bytes).and_then(|()| log.flush());
        tail.extend_from_slice(bytes);
        tail.drain(..tail.len().saturating_sub(TAIL_MAX));
    };

    loop {
        let inputs = [Some(signals.as_fd()), output.as_ref().map(File::as_fd)].into_iter().flatten();
        let mut polled = Vec::from_iter(inputs.map(|input| PollFd::new(input, PollFlags::POLLIN)));
        // A pause of the machine interrupts the call, which does no harm.
        let _ = poll(&mut polled, PollTimeout::NONE);
        if let (Some(true), Some(mut pipe)) = (polled.get(1).and_then(PollFd::any), output.as_ref()) {
            match pipe.read(&mut chunk)? {
                0 => output = None,
                count => forward(&chunk[..count]),
            }
        }

        while let Some(signal) = signals.read_signal()? {
            if signal.ssi_signo == Signal::SIGTERM as u32 {
                // Process 1 may have just ended.
                let _ = kill(process_1, stop_signal);
            } else if let Some((_, status)) = reap(process_1, Wait::Poll) {
                while let Some(Ok(count @ 1..)) = output.as_mut().map(|pipe| pipe.read(&mut chunk)) {
                    forward(&chunk[..count]);
                }
                return Ok((status, tail));
            }
        }
    }
}

/// The main loop of a process 1 that outlives its command.
fn reap_until_sigterm() -> ! {
    loop {
        while reap(ANY, Wait::Poll).is_some() {}
        if SigSet::from_iter([Signal::SIGTERM, Signal::SIGCHLD]).wait() == Ok(Signal::SIGTERM) {
            exit(0);
        }
    }
}

/// Runs the command in the namespaces of a running daemon's container.
fn join_running(Exec { daemon, environment, folder, is_known }: Exec, command: &[String]) -> Result<ExitStatus> {
    let path = Path::new(JOIN_RECORDS).join(&daemon);
    let begun = Instant::now();
    while is_known && !path.exists() && begun.elapsed() < START_TIMEOUT {
        std::thread::sleep(Duration::from_millis(5));
    }
    let Some(mut record) = fs::read(path).ok().and_then(|json| serde_json::from_slice::<JoinRecord>(&json).ok()) else {
        let names = fs::read_dir(JOIN_RECORDS).into_iter().flatten().flatten();
        let names = Vec::from_iter(names.map(|entry| entry.file_name().to_string_lossy().into_owned()));
        bail!("{daemon} is not a daemon with an image on this node (known: {})", names.join(", "));
    };

    let entered =
        open_pid(Pid::from_raw(record.pid)).and_then(|first| setns(first, CloneFlags::CLONE_NEWUSER | NAMESPACES));
    entered.with_context(|| format!("the container of {daemon} is not running"))?;

    record.environment.extend(environment.into_iter().chain(sdk_variables()));
    let Some(child) = fork()? else {
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        exec_command(command, &record.environment, &folder.unwrap_or(record.folder));
    };
    // A terminal sends these to the command too, which decides what they mean.
    SigSet::from_iter([Signal::SIGINT, Signal::SIGQUIT]).thread_block()?;
    Ok(reap(child, Wait::Block).expect("it is a child until it has ended").1)
}

/// Executes the command in place of this process.
fn exec_command(command: &[String], environment: &BTreeMap<String, String>, folder: &str) -> ! {
    let Some((program, arguments)) = command.split_first() else { exit(0) };
    let prepared = SigSet::all().thread_unblock().map_err(io::Error::from).and_then(|()| ignore_changes_of_identity());
    if let Err(error) = prepared.and_then(|()| std::env::set_current_dir(folder)) {
        fail(&anyhow!("failed to start {program} in the directory {folder} of its image: {error}"), NOT_FOUND);
    }
    let error = Command::new(program).args(arguments).env_clear().envs(environment).exec();
    fail(&anyhow!("failed to start {program} in its image: {error}"), NOT_FOUND)
}

/// The variables that tell the Antithesis SDK where to log, if the machine has set them.
fn sdk_variables() -> impl Iterator<Item = (String, String)> {
    let names = SDK_VARIABLES.into_iter().filter(|_| std::env::var_os(SDK_VARIABLE).is_some());
    names.filter_map(|name| Some((name.to_owned(), std::env::var(name).ok()?)))
}

/// Closes all descriptors but the standard ones. Whoever started temblor may have left descriptors of the host's files
/// open.
fn close_inherited() {
    let names = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let numbers = Vec::from_iter(names.filter_map(|entry| entry.file_name().to_str()?.parse::<RawFd>().ok()));
    // Errors are ignored, because the descriptor of the listing itself is already closed.
    numbers.into_iter().filter(|number| *number > 2).for_each(|number| _ = close(number));
}

fn fail(error: &anyhow::Error, code: i32) -> ! {
    note(&format!("error: {error:#}"));
    exit(code)
}
