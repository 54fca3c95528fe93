//! The outer process: starts the reaper, forwards signals, and returns the exit code.

use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, exit};

use nix::sys::signal::Signal;
use nix::unistd::Pid;

use super::error::Unavailable;
use super::guardian::{self, Successor};
use super::lifeline::{self, OuterEnd, ReaperEnd};
use super::namespace::{self, Owner};
use super::orphans;
use super::process::{self, Wait};
use super::reaper;
use super::signals::SignalGuard;
use super::{Controller, FAILED, note};

/// The two kinds of reaper.
#[derive(Clone, Copy, Debug)]
pub enum Shelter {
    /// Process 1 of a PID namespace.
    Namespace(Owner),
    /// A child subreaper.
    Guardian,
}

impl Shelter {
    /// A namespace for the user of this process.
    pub fn namespace() -> Self {
        Self::Namespace(Owner::current())
    }

    fn fork(self) -> Result<Option<Pid>, Unavailable> {
        match self {
            Self::Namespace(owner) => namespace::fork(owner),
            Self::Guardian => guardian::fork(),
        }
    }

    fn settle(self) -> Result<(), Unavailable> {
        match self {
            Self::Namespace(owner) => namespace::settle(owner),
            Self::Guardian => guardian::settle(),
        }
    }

    /// A namespace needs no cleanup: the kernel ends it with the reaper.
    fn clear(self) {
        if matches!(self, Self::Guardian) {
            orphans::sweep(&[]);
        }
    }

    /// The backup for a killed reaper; for a namespace, that is the kernel.
    fn successor(self) -> Result<Option<Successor>, Unavailable> {
        match self {
            Self::Namespace(_) => Ok(None),
            Self::Guardian => Successor::appoint().map(Some),
        }
    }
}

/// Runs the controller under a reaper. Returns its exit code. If this containment is impossible, the controller was not called.
pub fn run(shelter: Shelter, controller: Controller<'_>) -> Result<u8, Unavailable> {
    let held = SignalGuard::begin().map_err(|error| Unavailable::because("failed to block signals", error))?;
    let line = lifeline::pair().map_err(|error| Unavailable::because("failed to create a socket pair", error))?;
    let (mut ours, theirs) = line;
    let successor = shelter.successor()?;
    let Some(reaper) = shelter.fork()? else {
        drop(ours);
        exit(process::guarded(|| serve(shelter, theirs, &held, controller)).into());
    };
    drop(theirs);
    if let Err(reason) = ours.await_ready() {
        process::reap(reaper, Wait::Block);
        return Err(reason);
    }
    let status = watch(reaper, ours, &held);
    if let (Some(_), Some(successor)) = (status.signal(), successor) {
        successor.take_over();
    }
    Ok(exit_code(status))
}

/// The exit code for the end of a process, as in shells: 128 + n for signal n. Also prints the signal on stderr, because the
/// process could not.
pub fn exit_code(status: ExitStatus) -> u8 {
    if let Some(signal) = status.signal() {
        note(&format!("error: the run was killed by signal {signal}"));
    }
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(FAILED)
}

/// The main function of the reaper.
fn serve(shelter: Shelter, mut line: ReaperEnd, held: &SignalGuard, controller: Controller<'_>) -> u8 {
    if let Err(reason) = shelter.settle() {
        line.refuse(&reason);
        return FAILED;
    }
    // From here on, the reaper notices the outer's death; if it died earlier, nothing has started yet.
    if !line.ready() {
        return FAILED;
    }
    let code = reaper::keep(line, held, controller);
    shelter.clear();
    code.unwrap_or_else(|error| {
        note(&format!("error: failed to supervise the controller: {error}"));
        FAILED
    })
}

/// Waits for the reaper's end, and forwards signals.
fn watch(reaper: Pid, mut line: OuterEnd, held: &SignalGuard) -> ExitStatus {
    loop {
        match held.next().expect("waiting for signals that exist cannot fail") {
            Signal::SIGCHLD => {
                if let Some((_, status)) = process::reap(reaper, Wait::Poll) {
                    return status;
                }
                reaper::wake(reaper);
            }
            request => line.pass_on(request),
        }
    }
}
