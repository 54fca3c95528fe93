//! The common part of both reapers: start the controller, wait for its end or the outer's, continue it if something
//! stops it, and reap dead processes.
//!
//! The outer process, which the user started, is the reaper's parent. The lifeline is a socket pair between the two.
//!
//! An orphan below the reaper becomes its child, and stays a zombie until the reaper waits for it.

use std::os::fd::AsFd;
use std::process::exit;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::{Pid, getpid};

use super::lifeline::{LifelineEvent, ReaperEnd};
use super::outer::exit_code;
use super::process::{self, ANY, Wait};
use super::signals::SignalGuard;
use super::{Controller, FAILED, note};

/// The number of stops after which the controller is ended, because something stops it on purpose.
const STOPS_MAX: u32 = 100;

/// Runs the controller as a child. Returns its exit code, or that of a SIGKILL if the outer died first. The caller then
/// ends all remaining processes.
pub(crate) fn supervise(mut lifeline: ReaperEnd, signals: &SignalGuard, controller: Controller<'_>) -> nix::Result<u8> {
    // A reaper ignores signals; the outer sends those for the controller over the lifeline.
    SigSet::all().thread_block()?;
    let child_exits =
        SignalFd::with_flags(&SigSet::from(Signal::SIGCHLD), SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)?;

    let reaper = getpid();
    let Some(pid) = process::fork()? else {
        drop((lifeline, child_exits));
        exit(process::catch_panic(|| controller_main(reaper, signals, controller)).into());
    };

    let mut stops = 0;
    loop {
        wait_for_event(&child_exits, &lifeline)?;
        if let Some(code) = reap_children(pid) {
            return Ok(code);
        }

        if continue_if_stopped(pid) {
            stops += 1;
        }
        if stops > STOPS_MAX {
            note("error: the run was stopped because something keeps suspending the harness, perhaps a node");
            return Ok(FAILED);
        }

        match lifeline.try_receive() {
            LifelineEvent::Nothing => {}
            // It is our child, and we have not waited for it, so the pid can't belong to another process.
            LifelineEvent::Signal(signal) => kill(pid, signal)?,
            LifelineEvent::Closed => return Ok(128 + Signal::SIGKILL as u8),
        }
    }
}

/// Continues a child that something has stopped. Returns whether it was stopped. A stopped controller would never end,
/// and there is no good reason to stop it: Ctrl-Z only reaches the outer.
pub(crate) fn continue_if_stopped(child: Pid) -> bool {
    let stopped = waitid(Id::Pid(child), WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG);
    matches!(stopped, Ok(WaitStatus::Stopped(..))) && kill(child, Signal::SIGCONT).is_ok()
}

/// The main function of the controller.
fn controller_main(reaper: Pid, signals: &SignalGuard, controller: Controller<'_>) -> u8 {
    // A separate name, so that killing all processes named `temblor` does not interrupt a run twice.
    let named = prctl::set_name(c"temblor-control");
    if named.and_then(|()| process::die_with(reaper)).and_then(|()| signals.release()).is_err() {
        return FAILED;
    }
    controller()
}

/// Waits until a child has ended or something has come over the lifeline.
fn wait_for_event(child_exits: &SignalFd, lifeline: &ReaperEnd) -> nix::Result<()> {
    let both = [child_exits.as_fd(), lifeline.as_fd()];
    let mut polled = both.map(|fd| PollFd::new(fd, PollFlags::POLLIN));
    match poll(&mut polled, PollTimeout::NONE) {
        Ok(_) | Err(Errno::EINTR) => {}
        Err(error) => return Err(error),
    }
    // One SIGCHLD may stand for several exits, so its content does not matter; reading only removes it.
    child_exits.read_signal().map(drop)
}

/// Reaps all dead children. Returns the controller's exit code if it is among them.
fn reap_children(controller: Pid) -> Option<u8> {
    while let Some((pid, status)) = process::reap(ANY, Wait::Poll) {
        if pid == controller {
            return Some(exit_code(status));
        }
    }
    None
}
