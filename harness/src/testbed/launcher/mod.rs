//! Runs a launcher: a user's command that starts servers. temblor runs each server on a machine of its own
//! (`harness/docs/launchers.md`).
//!
//! ```text
//! launcher's machine   `tracer`     runs the launcher, and turns each exec of a server into a stand-in
//!                      `stand_in`   reports the server's command, then passes on signals, output and the exit status
//! controller                        gives that server a node, and copies the launcher's `files` to the node's disk
//! node's machine       `server`     is the daemon: mounts those files at the launcher's paths, and runs the command
//! ```
//!
//! **Why is the launcher traced, instead of mounting temblor over the server's program?** The launcher may build that
//! program first, the program may be an interpreter, and its other uses have to run in place.

mod activity;
mod data_folder;
pub(crate) mod files;
mod host_check;
mod pattern;
pub(super) mod server;
pub(super) mod stand_in;
pub(crate) mod suite;
mod tracee;
pub(super) mod tracer;
mod view;
mod workspace;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub(crate) use activity::Activity;
pub(crate) use data_folder::DataFolder;
pub(crate) use host_check::examine_contained;
pub(crate) use pattern::{Pattern, edited, is_interpreter, tokens};
pub(crate) use server::{SERVER_VARIABLE, ServerStart};
pub(crate) use tracer::{LauncherSpec, machine_spec};
pub(crate) use view::{NodeCopy, View};
pub(crate) use workspace::{Roots, Workspace};

/// The name of the launcher's machine and of its log.
pub(crate) const LAUNCHER: &str = "launcher";
/// The abstract socket on that machine on which the controller listens for stand-ins.
pub(crate) const SOCKET: &str = "temblor-launcher";

/// A line from the tracer to the controller.
///
/// A survey is a trial in which all servers run in place, and the tracer only reports what it observes.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    /// The launcher's current activity, and how many stand-ins it has started in all.
    Activity { activity: Activity, stand_ins: usize },
    /// The launcher's first process has ended with this status.
    Ended(String),
    /// In a survey: the processes that listen now.
    Listeners(Vec<Listener>),
    /// In a survey: the launcher has run a command for the first time.
    NewCommand,
    /// In the survey of a suite: a server has started, and `running` servers now match its pattern. `data_folder` is a
    /// guess.
    Server { pattern: usize, running: usize, arguments: Vec<String>, data_folder: Option<usize> },
}

/// A program of the launcher that has open ports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Listener {
    /// The program's own process, and then those that led to it, each with its command. The launcher comes last.
    pub lineage: Vec<(i32, Vec<String>)>,
    pub addresses: Vec<SocketAddr>,
}

/// A line from a stand-in to the controller. The end of its connection stands for SIGKILL.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Start(Match, Box<ServerCommand>),
    Signal(i32),
}

/// A line from the controller to a stand-in. After the end of its connection, the stand-in only waits.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The server writes to these logs, from these positions on.
    Logs(Vec<(PathBuf, u64)>),
    /// The server has ended with this status, or has gone into the background.
    Ended(String),
}

/// Why a command counts as a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Match {
    /// The index of the pattern.
    pub pattern: usize,
    /// The value of its `<number>`.
    pub number: Option<usize>,
}

/// How the launcher has started a server. The environment may have secrets, so this is never written to a file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ServerCommand {
    pub program: String,
    /// The arguments, beginning with the name under which the program runs.
    pub arguments: Vec<String>,
    pub environment: BTreeMap<String, String>,
    pub folder: PathBuf,
    pub umask: u32,
    pub open_files: Option<u64>,
    /// The server's input, if an argument tells it to read stdin.
    pub input: Option<String>,
}

/// The command line that runs a hidden verb of temblor, with `argument` as JSON.
fn command_of(verb: &str, argument: &impl Serialize) -> std::io::Result<Vec<String>> {
    // Once a new build has replaced the program, the kernel marks its path.
    let temblor = std::env::current_exe()?.to_string_lossy().trim_end_matches(" (deleted)").to_owned();
    Ok(vec![temblor, verb.to_owned(), serde_json::to_string(argument)?])
}
