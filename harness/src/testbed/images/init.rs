//! Process 1 of a container with `init`: it passes signals on to the command, reaps orphans, and ends with the command.
//!
//! Process 1 can't die of its own signal, and an exit code would hide a crash. So the command's status leaves through a
//! pipe.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{ExitStatus, exit};

use nix::sys::signal::{SigSet, Signal, kill};

use crate::host::containment::{ANY, Wait, fork, reap};

/// Stays behind as process 1, and returns only in a child. It closes `entering` once no signal can get lost.
pub(super) fn fork_command(report: OwnedFd, entering: OwnedFd) -> nix::Result<()> {
    // A pause signals each process itself, and a late SIGCONT could end the next one.
    let signals = SigSet::from_iter(Signal::iterator().filter(|signal| *signal != Signal::SIGCONT));
    signals.thread_block()?;
    drop(entering);
    let Some(command) = fork()? else { return Ok(()) };
    loop {
        while let Some((pid, status)) = reap(ANY, Wait::Poll) {
            if pid == command {
                exit(File::from(report).write_all(&status.into_raw().to_ne_bytes()).is_err().into());
            }
        }
        if let Some(signal) = signals.wait().ok().filter(|signal| *signal != Signal::SIGCHLD) {
            // The command may have just ended.
            let _ = kill(command, signal);
        }
    }
}

/// The status of the command, after the end of a container with `init`.
pub(super) fn reported(report: OwnedFd) -> Option<ExitStatus> {
    let mut bytes = [0; 4];
    File::from(report).read_exact(&mut bytes).ok().map(|()| ExitStatus::from_raw(i32::from_ne_bytes(bytes)))
}
