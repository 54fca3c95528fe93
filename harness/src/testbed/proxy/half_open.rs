//! Half-open connections. The proxy has closed the receiver's side; the sender's side stays open, but everything that it sends
//! is lost. When the fault ends, the sender sees a reset, as from a host that has forgotten the connection.

use std::future::poll_fn;
use std::task::{Context, Poll};

use super::connection::Place;
use super::inlet::Inlet;
use super::notifier::BreakCause;

/// The number of reads before other tasks get their turn.
const TURN_READS: usize = 16;

/// Discards what the sender writes, until the connection breaks (returns the cause) or the sender closes it (`None`).
pub async fn drift(place: &Place, inlet: &mut Inlet) -> Option<BreakCause> {
    poll_fn(|cx| {
        place.notifier.listen(cx);
        let polled = turn(place, inlet, cx);
        place.link.call_watchers();
        polled
    })
    .await
}

fn turn(place: &Place, inlet: &mut Inlet, cx: &mut Context<'_>) -> Poll<Option<BreakCause>> {
    let link = &*place.link;
    for _ in 0..TURN_READS {
        if let Some(cause) = place.notifier.doom_cause() {
            return Poll::Ready(Some(cause));
        }
        let mut scratch = link.network.scratch.borrow_mut();
        let Poll::Ready(count) = inlet.poll_read(cx, link, &mut scratch) else { return Poll::Pending };
        if inlet.has_ended() {
            return Poll::Ready(None);
        }
        let Some(fault) = place.notifier.half_open() else { return Poll::Ready(Some(BreakCause::Down)) };
        if let Err(cause) = inlet.feed(link, &scratch[..count], |run| link.forget(run, fault)) {
            return Poll::Ready(Some(cause));
        }
    }
    cx.waker().wake_by_ref();
    Poll::Pending
}
