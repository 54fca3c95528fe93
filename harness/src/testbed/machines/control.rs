//! The control channel between the controller and the supervisor of a machine: two pipes, with one line of JSON for
//! each message.
//!
//! The channel carries requests that only the supervisor can execute: to run a command within the machine, and to stop
//! daemons but not the adapter.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::process::Command;

use nix::fcntl::OFlag;
use nix::unistd::{close, pipe2};
use serde::{Deserialize, Serialize};

use super::Program;
use crate::host::containment::pass_on;

/// The variable with the numbers of the machine's two descriptors.
pub(super) const VARIABLE: &str = "TEMBLOR_CONTROL";

/// The folder beside the logs that has the socket for scripts, and the name under which each machine sees it.
pub(crate) const CONTROL_FOLDER: &str = "control.d";
pub(crate) const CONTROL_INSIDE: &str = "/tmp/temblor-control";
/// The name of the socket for scripts, the variable with its path, and the program beside it that pauses the faults.
pub(crate) const SOCKET: &str = "socket";
pub(crate) const SOCKET_VARIABLE: &str = "TEMBLOR_SOCKET";
pub(crate) const STOP_FAULTS: &str = "stop-faults";
/// The variable with the beginning of the name of a program's folder for the Antithesis SDK.
pub(crate) const SDK_VARIABLE: &str = "TEMBLOR_SDK";
/// The variable with the `fail-on` texts of a test, in JSON. The test itself does not get it.
pub(crate) const FAIL_ON_VARIABLE: &str = "TEMBLOR_FAIL_ON";
/// The variable that gives the stdout of a daemon a log of its own, and the ending of that file.
pub(crate) const STDOUT_VARIABLE: &str = "TEMBLOR_SEPARATE_STDOUT";
pub(crate) const STDOUT_LOG: &str = "stdout.log";
/// Stands in for the fault id in the SIGTERM at the end of a run, which belongs to no fault.
pub(crate) const END_OF_RUN: u32 = u32::MAX;
/// The status of a command that was ended for its output.
pub(crate) const FLOODED: &str = "more than 64 MB of output";

/// Identifies a command on a machine by its purpose. Each kind is numbered separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum CommandId {
    Fault(u32),
    /// A set-up step, by its position in the layout.
    SetUp(usize),
    Readiness(u32),
    /// An execution of a test, or a command of a script.
    Test(u32),
    /// The command before or after an upgrade; one runs at a time.
    Upgrade,
    /// The command that prints a node's own copy. Its evidence is its whole stdout, or the end of its stderr if it
    /// fails.
    Copy(u32),
    /// A command that sends background requests. Its evidence is [`Successes`] as JSON.
    Background(u32),
    /// A command that publishes a fresh message.
    Probe(u32),
}

/// What a command that sends background requests has printed.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Successes {
    /// The lines `ok KIND`, by their kinds.
    pub counts: BTreeMap<String, u64>,
    /// The last of the other lines.
    pub last_line: String,
}

/// A message to the machine.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Run the command of an action.
    Run { job: CommandId, program: Program },
    /// Run a test, in this folder and a session of its own. Its end is that of all its processes.
    Test { job: CommandId, program: Program, folder: std::path::PathBuf },
    /// Kill the command of a `Run` or a `Test`.
    Cancel { job: CommandId },
    /// Send SIGTERM to the daemons. The machine then waits to be killed.
    Terminate { fault: u32 },
    /// Like `Terminate`, but wait for the adapter too. The adapter gets the signal, unless its input has ended.
    Close { fault: u32, by_signal: bool },
    /// Pass a signal of the launcher on to a daemon.
    Signal { daemon: String, signal: i32 },
    /// The log of a daemon that has exited is read, so it may start again.
    Release { daemon: String },
    /// Do something to one daemon, while the rest of the machine goes on.
    Order { fault: u32, daemon: String, order: DaemonOrder },
}

/// What can be done to one daemon and its descendants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DaemonOrder {
    /// SIGKILL.
    Kill,
    /// Start the daemon again.
    Start,
    /// SIGSTOP.
    Stop,
    /// SIGCONT.
    Continue,
}

/// A message from the machine.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    /// The command of an action has ended. Without a status it never started, and the output has the reason.
    Ran { job: CommandId, status: Option<String>, output: String },
    /// The daemons have ended with these statuses, or their grace period is over.
    Terminated { fault: u32, statuses: BTreeMap<String, String>, is_complete: bool },
    /// A daemon has ended, after SIGTERM or by itself. In the second case the machine ends too.
    Ended { daemon: String, status: String, is_terminated: bool },
    /// A daemon has exited, and its restart policy covers that. It waits to be released.
    Exited { daemon: String, status: String },
    /// The number of threads that were busy when daemons that log their events got a fault's SIGKILL or SIGTERM.
    Interrupted { busy_threads: u64 },
    /// The adapter may end now without ending the machine.
    Closing,
    /// A daemon is starting again under its restart policy.
    Restarted { daemon: String },
    /// An order for one daemon has had this effect, or was impossible for this reason.
    Done { fault: u32, effect: Result<String, String> },
}

/// One end of the channel.
#[derive(Debug)]
pub(crate) struct Channel {
    /// The pipe from the other end.
    pub input: OwnedFd,
    /// The pipe to the other end.
    pub output: OwnedFd,
}

impl Channel {
    /// Opens a channel to the machine that this command starts.
    pub(crate) fn open(command: &mut Command) -> io::Result<Self> {
        let (requests, output) = pipe2(OFlag::O_CLOEXEC)?;
        let (input, responses) = pipe2(OFlag::O_CLOEXEC)?;
        command.env(VARIABLE, format!("{},{}", requests.as_raw_fd(), responses.as_raw_fd()));
        pass_on(command, requests);
        pass_on(command, responses);
        Ok(Self { input, output })
    }

    /// The machine's end, if it has one. No program of the machine inherits it.
    pub(super) fn inherited() -> io::Result<Option<Self>> {
        let numbers = std::env::var(VARIABLE).unwrap_or_default();
        let Some((input, output)) = numbers.split_once(',') else { return Ok(None) };
        let input = adopt(input, File::options().read(true))?;
        let output = adopt(output, File::options().write(true))?;
        Ok(Some(Self { input: input.into(), output: output.into() }))
    }
}

/// Takes over the inherited descriptor with this number, so that no program of the machine inherits it.
pub(super) fn adopt(number: &str, options: &OpenOptions) -> io::Result<File> {
    let number: RawFd = number.parse().map_err(io::Error::other)?;
    let file = options.open(format!("/proc/self/fd/{number}"))?;
    close(number)?;
    Ok(file)
}

/// A message as a line.
pub(crate) fn line(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).expect("messages are plain data");
    line.push(b'\n');
    line
}
