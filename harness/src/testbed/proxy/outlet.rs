//! The outlet: the socket on which the proxy writes to the receiver, and the frames that wait for it.
//!
//! Frames wait in a [`Buffer`] while a fault delays them, or while the receiver does not read. The link decides what is
//! delayed or dropped. The outlet reports each frame that it writes or loses back to the link.

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};
use tokio::net::TcpStream;

use super::buffer::Buffer;
use super::link::{FrameBatch, ProxyLink, WriteInfo};
use super::notifier::BreakCause;
use super::queue::FrameMetadata;

/// The most bytes that may wait for a receiver that does not read. This is less than a fault may delay, because a slow
/// receiver must slow down its sender, as without a proxy.
const STALLED_MAX: usize = 256 << 10;

/// The receiver's side of a connection.
#[derive(Debug)]
pub(super) struct Outlet {
    stream: TcpStream,
    buffer: Buffer,
    /// Whether the socket is full, because the receiver does not read.
    is_stalled: bool,
    /// Whether the proxy has sent EOF to the receiver.
    is_shut: bool,
    /// Whether the receiver has sent EOF, or this outlet does not wait for that.
    has_ended: bool,
}

/// The result of a series of writes.
struct Written {
    bytes: usize,
    /// Why writing stopped: everything was written, the socket broke, or (pending) it is full.
    end: Poll<Result<(), BreakCause>>,
}

impl Outlet {
    /// The outlet of a new connection.
    pub(super) fn new(stream: TcpStream) -> Self {
        Self { stream, buffer: Buffer::default(), is_stalled: false, is_shut: false, has_ended: false }
    }

    /// The outlet of one direction of a two-way connection. It does not wait for the receiver's EOF, because the
    /// opposite direction reads this socket.
    pub(crate) fn one_way(stream: TcpStream) -> Self {
        Self { has_ended: true, ..Self::new(stream) }
    }

    /// Accepts frames from the sender. If no fault is in force and nothing waits, they are written at once. Otherwise
    /// the link applies its faults, and buffers the surviving frames for [`Self::flush`].
    pub(crate) fn forward(
        &mut self,
        cx: &mut Context<'_>,
        link: &ProxyLink,
        batch: FrameBatch<'_>,
    ) -> Result<(), BreakCause> {
        if self.buffer.is_empty() && link.is_clear() {
            self.send_at_once(cx, link, batch)
        } else {
            link.admit(batch, &mut self.buffer)
        }
    }

    /// Writes the frames that are due, as far as the receiver reads.
    pub(super) fn flush(&mut self, cx: &mut Context<'_>, link: &ProxyLink) -> Result<(), BreakCause> {
        while !self.buffer.is_empty() {
            let due = self.buffer.due(link.network.clock.now_ns());
            if due.is_empty() {
                self.is_stalled = false;
                return Ok(());
            }

            let written = write(&mut self.stream, cx, due);
            let write_info = WriteInfo { out_ns: link.network.clock.now_ns(), stalled: self.is_stalled };
            let overtaken =
                self.buffer.advance(written.bytes, |metadata, batch| link.record_written(metadata, batch, write_info));
            // A reordering fault has had an effect only once a later frame has passed the one that it delayed.
            if !overtaken.is_empty() {
                link.overtaken(&overtaken);
            }

            match written.end {
                Poll::Ready(outcome) => outcome?,
                Poll::Pending => {
                    self.is_stalled = true;
                    return Ok(());
                }
            }
        }

        self.is_stalled = false;
        Ok(())
    }

    /// Whether there is room for more frames.
    pub(crate) fn has_room(&self, link: &ProxyLink) -> bool {
        let max = if self.is_stalled { STALLED_MAX } else { link.network.queue_max };
        self.buffer.size_bytes() < max
    }

    /// When to flush again even if nothing else happens, in ns: the time of the first frame.
    pub(crate) fn next_due_ns(&self) -> Option<u64> {
        if self.is_stalled { None } else { self.buffer.next_due_ns() }
    }

    /// Releases the frames of faults that have ended.
    pub(crate) fn reconsider(&mut self, link: &ProxyLink) {
        link.reconsider(&mut self.buffer);
    }

    /// Passes the sender's EOF on to the receiver, unless frames still wait.
    pub(crate) fn shut_when_empty(&mut self, cx: &mut Context<'_>) {
        if self.buffer.is_empty() && !self.is_shut {
            // Shutting down a socket never blocks, and errors of a broken one show up elsewhere.
            let _ = Pin::new(&mut self.stream).poll_shutdown(cx);
            self.is_shut = true;
        }
    }

    /// Waits until the receiver closes its side; discards its data.
    pub(crate) fn poll_end(&mut self, cx: &mut Context<'_>, link: &ProxyLink) -> Poll<Result<(), BreakCause>> {
        let mut discarded = [0; 512];
        loop {
            let mut buffer = ReadBuf::new(&mut discarded);
            match Pin::new(&mut self.stream).poll_read(cx, &mut buffer) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Err(_)) => return Poll::Ready(Err(BreakCause::Down)),
                Poll::Ready(Ok(())) if buffer.filled().is_empty() => {
                    self.has_ended = true;
                    return Poll::Ready(Ok(()));
                }
                Poll::Ready(Ok(())) => link.count(|tally| tally.backward_bytes += buffer.filled().len() as u64),
            }
        }
    }

    /// Whether the receiver has closed its side.
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Whether both sides are closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_shut && self.has_ended
    }

    /// Breaks the connection, and records the waiting frames as lost. The receiver sees a reset, or a normal EOF if the
    /// connection is left half open.
    pub(super) fn reset(mut self, link: &ProxyLink, cause: BreakCause) {
        let write_info = WriteInfo { out_ns: link.network.clock.now_ns(), stalled: self.is_stalled };
        // A batch may be partly written. The first closure gets the frames that were written whole, the second the
        // rest.
        self.buffer.abandon(
            link.network.framing,
            |metadata, frames| link.record_written(metadata, frames, write_info),
            |metadata, frames| link.lose(FrameBatch { frames, in_ns: metadata.in_ns }, cause),
        );

        if !matches!(cause, BreakCause::HalfOpen(_)) {
            // With zero linger, closing the socket sends RST. An error means that the connection is already closed.
            let _ = self.stream.set_zero_linger();
        }
    }

    /// Writes frames directly from the read buffer. They are copied only if the receiver does not accept them all.
    fn send_at_once(
        &mut self,
        cx: &mut Context<'_>,
        link: &ProxyLink,
        batch: FrameBatch<'_>,
    ) -> Result<(), BreakCause> {
        let FrameBatch { frames: batch, in_ns } = batch;
        let written = write(&mut self.stream, cx, batch);
        if written.bytes == batch.len() {
            let write_info = WriteInfo { out_ns: link.network.clock.now_ns(), stalled: false };
            link.record_written(&FrameMetadata::passing(in_ns), batch, write_info);
            return Ok(());
        }

        // The write may have ended within a frame, so buffer the whole batch and mark its beginning as written.
        self.is_stalled = true;
        self.buffer.push(FrameMetadata::passing(in_ns), batch);
        // The closure is called only for a batch that has been written completely.
        self.buffer.advance(written.bytes, |_, _| unreachable!("the run has not left as a whole"));
        match written.end {
            Poll::Ready(outcome) => outcome,
            Poll::Pending => Ok(()),
        }
    }
}

/// Writes until everything is written or the receiver stops reading.
fn write(stream: &mut TcpStream, cx: &mut Context<'_>, bytes: &[u8]) -> Written {
    let mut written = 0;
    while written < bytes.len() {
        match Pin::new(&mut *stream).poll_write(cx, &bytes[written..]) {
            Poll::Pending => return Written { bytes: written, end: Poll::Pending },
            Poll::Ready(Ok(0) | Err(_)) => return Written { bytes: written, end: Poll::Ready(Err(BreakCause::Down)) },
            Poll::Ready(Ok(count)) => written += count,
        }
    }
    Written { bytes: written, end: Poll::Ready(Ok(())) }
}
