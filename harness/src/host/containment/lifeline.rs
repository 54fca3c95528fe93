//! The lifeline between the outer process and the reaper: a pair of connected sockets.
//!
//! The reaper sends one message: that it is ready, or why not. The outer process sends one byte for each signal to
//! forward. Above all, the kernel closes a dead process's socket, so the reaper always notices when the outer process
//! dies. No other process may hold the outer end: each child closes it first, and so does exec.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

use nix::sys::signal::Signal;

use super::error::Unavailable;

/// The first byte of a reaper that is ready; any other byte begins a reason.
const READY: u8 = b'+';

/// The outer's end.
#[derive(Debug)]
pub(super) struct OuterEnd(UnixStream);

/// The reaper's end.
#[derive(Debug)]
pub(super) struct ReaperEnd(UnixStream);

/// A message to the reaper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LifelineEvent {
    /// No message has arrived.
    Nothing,
    /// A signal for the controller.
    Signal(Signal),
    /// The outer process has died.
    Closed,
}

/// Creates a lifeline.
pub(crate) fn pair() -> io::Result<(OuterEnd, ReaperEnd)> {
    let (outer, reaper) = UnixStream::pair()?;
    reaper.set_nonblocking(true)?;
    Ok((OuterEnd(outer), ReaperEnd(reaper)))
}

impl OuterEnd {
    /// Waits until the reaper is ready.
    pub(crate) fn await_ready(&mut self) -> Result<(), Unavailable> {
        let mut first = [0];
        match self.0.read(&mut first) {
            Ok(1) if first[0] == READY => Ok(()),
            Ok(1) => {
                let mut reason = first.to_vec();
                // The reaper ends after its reason; after an error, the part that was read is the best available.
                let _ = self.0.read_to_end(&mut reason);
                Err(Unavailable(String::from_utf8_lossy(&reason).into_owned()))
            }
            Ok(_) => Err(Unavailable("the process that guards the run died too early".to_owned())),
            Err(error) => Err(Unavailable::because("failed to read from the reaper process", error)),
        }
    }

    /// Makes the reaper send a signal to the controller. A dead reaper needs none.
    pub(crate) fn pass_on(&mut self, signal: Signal) {
        let _ = self.0.write_all(&[signal as u8]);
    }
}

impl ReaperEnd {
    /// Reports that the controller is about to start; `false` if the outer is dead.
    #[must_use]
    pub(super) fn ready(&mut self) -> bool {
        self.0.write_all(&[READY]).is_ok()
    }

    /// Reports why this reaper can't work. If the outer is dead, this does not matter.
    pub(super) fn refuse(&mut self, reason: &Unavailable) {
        let _ = self.0.write_all(reason.0.as_bytes());
    }

    /// The next message, without waiting.
    pub(crate) fn try_receive(&mut self) -> LifelineEvent {
        let mut byte = [0];
        match self.0.read(&mut byte) {
            Ok(1..) => Signal::try_from(i32::from(byte[0])).map_or(LifelineEvent::Nothing, LifelineEvent::Signal),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                LifelineEvent::Nothing
            }
            Ok(0) | Err(_) => LifelineEvent::Closed,
        }
    }
}

impl AsFd for ReaperEnd {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
