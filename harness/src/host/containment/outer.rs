//! The outer process: starts the reaper, forwards signals, and returns the exit code.
//!
//! It is the process that the user started. Its child, the reaper, runs the controller and then kills all that is left.
//! The two share a socket pair, the lifeline, whose end tells the reaper that the outer process has died.

use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, exit};

use nix::sys::signal::Signal;
use nix::unistd::Pid;

use super::error::Unavailable;
use super::guardian::{self, BackupReaper};
use super::lifeline::{self, OuterEnd, ReaperEnd};
use super::namespace::{self, Owner};
use super::orphans;
use super::process::{self, Wait};
use super::reaper;
use super::signals::SignalGuard;
use super::{Controller, FAILED, note};

/// The two kinds of reaper.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReaperKind {
    /// Process 1 of a PID namespace.
    Namespace(Owner),
    /// A child subreaper.
    Guardian,
}

impl ReaperKind {
    /// A namespace for the user of this process.
    pub(super) fn namespace() -> Self {
        Self::Namespace(Owner::current())
    }

    fn fork(self) -> Result<Option<Pid>, Unavailable> {
        match self {
            Self::Namespace(owner) => namespace::fork(owner),
            Self::Guardian => guardian::fork(),
        }
    }

    fn set_up(self) -> Result<(), Unavailable> {
        match self {
            Self::Namespace(owner) => namespace::set_up(owner),
            Self::Guardian => guardian::set_up(),
        }
    }

    /// Kills the processes that are left. A namespace needs no cleanup, because the kernel ends it with the reaper.
    fn clean_up(self) {
        if matches!(self, Self::Guardian) {
            orphans::sweep(&[]);
        }
    }

    /// The backup for a killed reaper; for a namespace, that is the kernel.
    fn backup(self) -> Result<Option<BackupReaper>, Unavailable> {
        match self {
            Self::Namespace(_) => Ok(None),
            Self::Guardian => BackupReaper::new().map(Some),
        }
    }
}

/// Runs the controller under a reaper. Returns its exit code. If this containment is impossible, the controller was not
/// called.
pub(super) fn run(kind: ReaperKind, controller: Controller<'_>) -> Result<u8, Unavailable> {
    let signals = SignalGuard::begin().map_err(|error| Unavailable::because("failed to block signals", error))?;
    let (mut outer_end, reaper_end) =
        lifeline::pair().map_err(|error| Unavailable::because("failed to create a socket pair", error))?;

    let backup = kind.backup()?;
    let Some(reaper) = kind.fork()? else {
        drop(outer_end);
        exit(process::catch_panic(|| reaper_main(kind, reaper_end, &signals, controller)).into());
    };
    drop(reaper_end);
    if let Err(reason) = outer_end.await_ready() {
        process::reap(reaper, Wait::Block);
        return Err(reason);
    }

    let status = wait_for_reaper(reaper, outer_end, &signals);
    // A reaper that was killed could not clean up.
    if status.signal().is_some()
        && let Some(backup) = backup
    {
        backup.take_over();
    }
    Ok(exit_code(status))
}

/// The exit code for the end of a process, as in shells: 128 + n for signal n. Also prints the signal on stderr,
/// because the process could not.
pub(super) fn exit_code(status: ExitStatus) -> u8 {
    if let Some(signal) = status.signal() {
        note(&format!("error: the run was killed by signal {signal}"));
    }
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(FAILED)
}

/// The main function of the reaper.
fn reaper_main(kind: ReaperKind, mut lifeline: ReaperEnd, signals: &SignalGuard, controller: Controller<'_>) -> u8 {
    if let Err(reason) = kind.set_up() {
        lifeline.refuse(&reason);
        return FAILED;
    }
    // From here on, the reaper notices the outer's death; if it died earlier, nothing has started yet.
    if !lifeline.ready() {
        return FAILED;
    }
    let code = reaper::supervise(lifeline, signals, controller);
    kind.clean_up();
    code.unwrap_or_else(|error| {
        note(&format!("error: failed to supervise the controller: {error}"));
        FAILED
    })
}

/// Waits for the reaper's end, and forwards signals.
fn wait_for_reaper(reaper: Pid, mut lifeline: OuterEnd, signals: &SignalGuard) -> ExitStatus {
    loop {
        match signals.next().expect("waiting for signals that exist cannot fail") {
            Signal::SIGCHLD => {
                if let Some((_, status)) = process::reap(reaper, Wait::Poll) {
                    return status;
                }
                reaper::continue_if_stopped(reaper);
            }
            request => lifeline.pass_on(request),
        }
    }
}
