//! The signals that the outer process blocks, to handle them one by one instead of being ended by them.

use nix::sys::signal::{SigSet, Signal};

use super::process;

/// The signals that ask a process to end. They are forwarded to the controller, unless this process inherited them as
/// ignored.
const TERMINATION_SIGNALS: [Signal; 4] = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT];

/// Blocks signals as long as this lives.
#[derive(Debug)]
pub(super) struct SignalGuard {
    blocked: SigSet,
    previous_mask: SigSet,
}

impl SignalGuard {
    /// Begins to block the termination signals and SIGCHLD.
    pub(super) fn begin() -> nix::Result<Self> {
        process::reset_sigchld()?;
        let mut blocked = SigSet::from(Signal::SIGCHLD);
        // A blocked signal is kept even if it is ignored, so ignored signals must not be blocked.
        TERMINATION_SIGNALS
            .into_iter()
            .filter(|&signal| !process::is_ignored(signal))
            .for_each(|signal| blocked.add(signal));
        let previous_mask = SigSet::thread_get_mask()?;
        blocked.thread_block()?;
        Ok(Self { blocked, previous_mask })
    }

    /// Waits for the next signal.
    pub(super) fn next(&self) -> nix::Result<Signal> {
        self.blocked.wait()
    }

    /// Unblocks the signals, for a process that must react to them itself.
    pub(crate) fn release(&self) -> nix::Result<()> {
        self.previous_mask.thread_set_mask()
    }
}

impl Drop for SignalGuard {
    fn drop(&mut self) {
        // This was the thread's mask before, so the kernel accepts it.
        let _ = self.release();
    }
}
