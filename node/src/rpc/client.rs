//! The client's stub: sends a call, and waits for the result.
//!
//! ```text
//! on request to charge (card, amount) do
//!     key := a name that no other call has
//!     calls := calls ∪ {(call, key, card, amount)}
//!     send (CHARGE, call, key, card, amount) to the server
//! on receiving (CHARGED, call) do
//!     calls := calls − {call}; answer: it is charged
//! on receiving (DECLINED, call) do
//!     calls := calls − {call}; answer: it is not, and never will be
//! periodically, for each call of which nothing was heard for a while, do
//!     send it again                       // with the same key
//!     in the mode no-retry instead: calls := calls − {call}; answer: nobody knows
//! ```
//!
//! Although calls are repeated, the application need not wait: it can give up at any time, but then does not know the outcome.

use std::collections::BTreeMap;

use super::{CallId, Charge, Message, RpcMode, server};
use crate::bugs::Bug;
use crate::layer::{Context, Nanos, To};
use crate::packet::{Key, Packet, Payload};

/// The interval at which the client checks for unanswered calls, in ns.
const LOOK: Nanos = 50_000_000;
/// The pause before an unanswered call is repeated, in ns.
const RETRY: Nanos = 200_000_000;
/// The time after which a client without retries gives up, in ns.
const GIVE_UP: Nanos = 1_000_000_000;
/// The timer of [`LOOK`].
const TIMER: u32 = 0;

/// Unanswered calls.
#[derive(Debug)]
pub(super) struct Client {
    mode: RpcMode,
    made: u64,
    calls: BTreeMap<CallId, Call>,
}

#[derive(Debug)]
struct Call {
    charge: Charge,
    key: Option<String>,
    sent: Nanos,
}

impl Client {
    /// A client without calls.
    pub(super) fn new(mode: RpcMode) -> Self {
        Self { mode, made: 0, calls: BTreeMap::new() }
    }

    /// The client's incarnation begins.
    pub(super) fn start(&mut self, cx: &mut Context<'_>) {
        cx.timer(TIMER, LOOK);
    }

    /// Sends a call to the server.
    pub(super) fn call(&mut self, charge: Charge, cx: &mut Context<'_>) -> Packet {
        self.made += 1;
        // A reply to a call from before a crash must not match a new call.
        let incarnation = if cx.bug(Bug::CallNumbersReused) { 1 } else { cx.identity.incarnation };
        let call = CallId(incarnation, self.made);
        let has_key = matches!(self.mode, RpcMode::MemoryKeys | RpcMode::DurableKeys);
        let key = has_key.then(|| format!("{}/{}/{}", cx.me(), cx.identity.incarnation, self.made));
        let waiting = Call { charge, key, sent: cx.now };
        let packet = waiting.packet(call);
        self.calls.insert(call, waiting);
        packet
    }

    /// Handles success.
    pub(super) fn charged(&mut self, call: CallId, cx: &mut Context<'_>) {
        if let Some(Call { charge, .. }) = self.calls.remove(&call) {
            cx.done(charge.charge);
        }
    }

    /// Handles a refusal.
    pub(crate) fn declined(&mut self, call: CallId, cx: &mut Context<'_>) {
        if let Some(Call { charge, .. }) = self.calls.remove(&call) {
            cx.refuse(charge.charge, "the card is declined");
        }
    }

    /// Handles the timer.
    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        cx.timer(TIMER, LOOK);
        if self.mode == RpcMode::NoRetry || cx.bug(Bug::TimeoutIsFailure) {
            return self.give_up(cx);
        }
        let now = cx.now;
        for (number, call) in self.calls.iter_mut().filter(|(_, call)| now >= call.sent + RETRY) {
            call.sent = now;
            if cx.bug(Bug::RetryWithNewKey) {
                call.key = call.key.take().map(|key| format!("{key}/{now}"));
            }
            cx.send(To::One(server(cx)), call.packet(*number));
        }
    }

    /// The outcome of an abandoned call is unknown.
    fn give_up(&mut self, cx: &mut Context<'_>) {
        let old: Vec<CallId> =
            self.calls.iter().filter(|(_, call)| cx.now >= call.sent + GIVE_UP).map(|(number, _)| *number).collect();
        for number in old {
            let Some(Call { charge, .. }) = self.calls.remove(&number) else { continue };
            if cx.bug(Bug::TimeoutIsFailure) {
                cx.refuse(charge.charge, "no answer from the server");
            } else {
                cx.give_up(charge.charge, "no answer from the server");
            }
        }
    }
}

impl Call {
    fn packet(&self, call: CallId) -> Packet {
        let Charge { charge, card, amount } = self.charge.clone();
        let message = Message::Charge { call, key: self.key.clone(), card, amount };
        Packet { key: Key::new("charge", charge), payload: Payload::encode(&message) }
    }
}
