//! Runs a connection of the proxy that a fault has left half open.
//!
//! The proxy has closed the receiver's socket. The sender's socket, the [`Inlet`], stays open, but every frame from it
//! is lost. When the fault ends, the sender sees a reset, as from a host that has forgotten the connection.

use std::future::poll_fn;
use std::task::{Context, Poll};

use super::inlet::Inlet;
use super::notifier::BreakCause;
use super::registration::Registration;

/// The number of reads before other tasks get their turn.
const READS_PER_POLL: usize = 16;

/// Discards what the sender writes. Returns why the caller must reset the connection; `None` if the sender closed it.
pub(crate) async fn discard_until_break(registration: &Registration, inlet: &mut Inlet) -> Option<BreakCause> {
    poll_fn(|cx| {
        registration.notifier.listen(cx);
        let polled = poll_discard(registration, inlet, cx);
        // A plan may wait for a certain frame to be sent, even if that frame is lost.
        registration.link.call_watchers();
        polled
    })
    .await
}

/// Reads and discards the available frames, with at most [`READS_PER_POLL`] reads.
fn poll_discard(registration: &Registration, inlet: &mut Inlet, cx: &mut Context<'_>) -> Poll<Option<BreakCause>> {
    let link = &*registration.link;
    for _ in 0..READS_PER_POLL {
        if let Some(cause) = registration.notifier.break_cause() {
            return Poll::Ready(Some(cause));
        }

        // All connections share this read buffer.
        let mut scratch = link.network.scratch.borrow_mut();
        let Poll::Ready(count) = inlet.poll_read(cx, link, &mut scratch) else { return Poll::Pending };
        if inlet.has_ended() {
            return Poll::Ready(None);
        }

        let Some(fault) = registration.notifier.half_open() else { return Poll::Ready(Some(BreakCause::Down)) };
        if let Err(cause) = inlet.feed(link, &scratch[..count], |batch| link.drop_half_open(batch, fault)) {
            return Poll::Ready(Some(cause));
        }
    }

    // There may be more to read: yield to the other tasks, and come back.
    cx.waker().wake_by_ref();
    Poll::Pending
}
