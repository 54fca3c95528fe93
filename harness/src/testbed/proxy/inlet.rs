//! The inlet: the socket from which the proxy reads what a node sends on one connection.
//!
//! The inlet splits the bytes into frames, and reports them to the link. A frame that the end of the connection cuts
//! short is counted as `torn`, and is never forwarded.

use std::os::fd::AsRawFd as _;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use nix::sys::socket::{MsgFlags, recv};
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};
use tokio::net::TcpStream;

use super::frames::{Oversized, Splitter};
use super::framing::FrameFormat;
use super::link::{FrameBatch, ProxyLink};
use super::notifier::BreakCause;

/// The most bytes of one read.
pub(crate) const READ_MAX: usize = 64 << 10;
/// The number of reads from a broken connection. temblor does not wait for a sender that writes faster.
const LAST_READS: usize = 256;

/// The sender's socket, with the incomplete frame that was last read from it.
#[derive(Debug)]
pub(super) struct Inlet {
    stream: TcpStream,
    splitter: Splitter,
    has_ended: bool,
}

impl Inlet {
    /// The inlet of a new connection.
    pub(super) fn new(stream: TcpStream, framing: FrameFormat) -> Self {
        // Without this option, frames still arrive, only later.
        let _ = stream.set_nodelay(true);
        Self { stream, splitter: Splitter::new(framing), has_ended: false }
    }

    /// Whether the sender has closed its side or crashed.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Reads once. Returns the number of bytes, 0 at the end.
    pub(crate) fn poll_read(&mut self, cx: &mut Context<'_>, link: &ProxyLink, scratch: &mut [u8]) -> Poll<usize> {
        let mut buffer = ReadBuf::new(scratch);
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer));
        // A reset by the sender is an end too; its earlier frames are on their way.
        let count = if read.is_ok() { buffer.filled().len() } else { 0 };
        if count == 0 {
            self.end(link);
        }
        Poll::Ready(count)
    }

    /// Splits bytes that were just read into frames, counts them, and calls `each` with every batch of whole frames.
    pub(super) fn feed(
        &mut self,
        link: &ProxyLink,
        bytes: &[u8],
        mut each: impl FnMut(FrameBatch<'_>),
    ) -> Result<(), BreakCause> {
        let in_ns = link.network.clock.now_ns();
        let fed = self.splitter.feed(bytes, |frames| {
            link.arrived(frames);
            each(FrameBatch { frames, in_ns });
        });
        fed.map_err(|Oversized| {
            link.count(|tally| tally.oversized += 1);
            BreakCause::Oversized
        })
    }

    /// Sends EOF to the sender, to pass on that the receiver has closed its side.
    pub(crate) fn close_backward(&mut self, cx: &mut Context<'_>) {
        // Shutting down a socket never blocks, and errors of a broken one show up elsewhere.
        let _ = Pin::new(&mut self.stream).poll_shutdown(cx);
    }

    /// Breaks the connection: the unread frames are recorded as lost, and the sender sees a reset.
    pub(super) fn reset(mut self, link: &ProxyLink, cause: BreakCause) {
        // An oversized frame has been counted already, and the stream can't be split beyond it.
        if cause != BreakCause::Oversized {
            self.lose_unread_frames(link, cause);
            self.count_torn_frame(link);
        }
        link.count(|tally| tally.resets += 1);

        // With zero linger, closing the socket sends RST. An error means that the connection is already closed.
        let _ = self.stream.set_zero_linger();
    }

    /// Records the frames that are still in the socket as lost. This reads directly from the kernel, because tokio may
    /// not know yet that the socket is readable.
    fn lose_unread_frames(&mut self, link: &ProxyLink, cause: BreakCause) {
        let mut scratch = link.network.scratch.borrow_mut();
        for _ in 0..LAST_READS {
            let count = match recv(self.stream.as_raw_fd(), &mut scratch, MsgFlags::MSG_DONTWAIT) {
                Ok(0) | Err(_) => return,
                Ok(count) => count,
            };
            if self.feed(link, &scratch[..count], |batch| link.lose(batch, cause)).is_err() {
                return;
            }
        }
    }

    /// Handles the sender's EOF. An incomplete frame is discarded, so that a later reset does not count it again.
    fn end(&mut self, link: &ProxyLink) {
        self.has_ended = true;
        self.count_torn_frame(link);
        self.splitter = Splitter::new(link.network.framing);
    }

    fn count_torn_frame(&self, link: &ProxyLink) {
        if self.splitter.is_inside_a_frame() {
            link.count(|tally| tally.torn += 1);
        }
    }
}
