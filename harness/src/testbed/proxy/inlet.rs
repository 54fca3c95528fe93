//! The inlet: the sender's side of a connection.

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
pub const READ_MAX: usize = 64 << 10;
/// The number of reads from a broken connection. temblor does not wait for a sender that writes faster.
const LAST_READS: usize = 256;

/// The sender's side.
#[derive(Debug)]
pub struct Inlet {
    stream: TcpStream,
    splitter: Splitter,
    has_ended: bool,
}

impl Inlet {
    /// The inlet of a new connection.
    pub fn new(stream: TcpStream, framing: FrameFormat) -> Self {
        // Without this option, frames still arrive, only later.
        let _ = stream.set_nodelay(true);
        Self { stream, splitter: Splitter::new(framing), has_ended: false }
    }

    /// Whether the sender has closed its side or crashed.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Reads once. Returns the number of bytes, 0 at the end.
    pub fn poll_read(&mut self, cx: &mut Context<'_>, link: &ProxyLink, scratch: &mut [u8]) -> Poll<usize> {
        let mut buffer = ReadBuf::new(scratch);
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer));
        // A reset by the sender is an end too; its earlier frames are on their way.
        let count = if read.is_ok() { buffer.filled().len() } else { 0 };
        if count == 0 {
            self.end(link);
        }
        Poll::Ready(count)
    }

    /// Takes the next bytes, and calls `each` with every run of complete frames.
    pub fn feed(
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

    /// The receiver has closed its side, and the sender must see the same.
    pub fn close_backward(&mut self, cx: &mut Context<'_>) {
        // Shutting down a socket never blocks, and errors of a broken one show up elsewhere.
        let _ = Pin::new(&mut self.stream).poll_shutdown(cx);
    }

    /// The connection breaks: everything that the sender has written is lost, and it sees a reset.
    pub fn reset(mut self, link: &ProxyLink, cause: BreakCause) {
        if cause != BreakCause::Oversized {
            self.lose_the_rest(link, cause);
        }
        link.count(|tally| {
            tally.resets += 1;
            tally.torn += u64::from(self.splitter.is_inside_a_frame() && cause != BreakCause::Oversized);
        });
        // An error means that the connection is already closed.
        let _ = self.stream.set_zero_linger();
    }

    /// Reads directly from the kernel, because tokio's information may be older than the bytes.
    fn lose_the_rest(&mut self, link: &ProxyLink, cause: BreakCause) {
        let mut scratch = link.network.scratch.borrow_mut();
        for _ in 0..LAST_READS {
            let count = match recv(self.stream.as_raw_fd(), &mut scratch, MsgFlags::MSG_DONTWAIT) {
                Ok(0) | Err(_) => return,
                Ok(count) => count,
            };
            let lost = |run: FrameBatch<'_>| link.lose(run, cause);
            if self.feed(link, &scratch[..count], lost).is_err() {
                return;
            }
        }
    }

    fn end(&mut self, link: &ProxyLink) {
        self.has_ended = true;
        if self.splitter.is_inside_a_frame() {
            link.count(|tally| tally.torn += 1);
        }
        self.splitter = Splitter::new(link.network.framing);
    }
}
