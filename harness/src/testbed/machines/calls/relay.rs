//! The state machine of one connection through the proxy, which injects faults into single remote calls.
//!
//! The relay does no I/O. It gets the bytes of each `side` ([`CALLER`] or [`SERVER`]), has them parsed into requests
//! and replies, and fills an output buffer for each side. Outside HTTP/1.1, a call is a turn: the bytes that the caller
//! sends until the server replies. The end of a turn often has to be guessed from silence.
//!
//! The [`Registry`], which all connections share, chooses the call that a fault hits. That call becomes the relay's
//! [`Target`], and the fault's [`ArmedFault`] entry collects the evidence.
//!
//! The proxy's loop calls `advance`, writes `output`, closes the sockets that `due_end` names, and passes what it reads
//! to `feed` or `ended`. It calls `finish` last. The parser calls back into `handle` with each [`Event`]. A fault goes
//! through `begin_call`, `is_fault_due`, perhaps a hold, and `inject`. While `ArmedFault::has_pending_work` is set, the
//! registry keeps a healed fault for a few more seconds.

use std::collections::{BTreeMap, VecDeque};

use temblor_checkers::faults::CallerResult;
use temblor_workloads::faults::{Delivery, Response};

use super::protocols::{CALLER, Event, Head, Parser, Partial, SERVER, Sink, StreamEvent, UPGRADED};
use super::registry::{ArmedFault, CallNotice, OpenCall, Registry, Route};
use super::target::{End, Target, UNNUMBERED};

/// The request of a turn is complete after this much silence, in ns.
const REQUEST_SILENCE_NS: u64 = 20_000_000;
/// The reply of a turn is complete after this much silence, in ns.
const REPLY_SILENCE_NS: u64 = 100_000_000;
/// The longest wait for silence after a turn's reply has begun, in ns. A server may also send what nobody has asked
/// for.
const REPLY_WAIT_MAX_NS: u64 = 300_000_000;
/// The longest wait for silence after a reply of Redis has begun, in ns.
const REDIS_REPLY_WAIT_MAX_NS: u64 = 1_000_000_000;
/// The longest silence within the head of an HTTP request, in ns.
const HEAD_TIMEOUT_NS: u64 = 2_000_000_000;
/// The longest wait for any other part of a request that names its call, in ns.
const NAMING_TIMEOUT_NS: u64 = 100_000_000;
/// The longest that the beginning of a turn is held back while more of it keeps coming, in ns.
const HELD_MAX_NS: u64 = 1_000_000_000;
/// The longest wait for the end of a reply that has begun, in ns. A stream may never end.
const STREAM_WAIT_MAX_NS: u64 = 5_000_000_000;

#[derive(Debug, Default)]
pub(super) struct Relay {
    /// The caller's node, the server's node, and the server's port.
    route: Route,
    /// Holds back the start of a request until it can name the call: `partial` says which part, and `flush` releases
    /// it. This is unrelated to a fault's hold. `turns` is `None` while the connection is parsed as HTTP/1.1.
    parser: Parser,
    /// By side: the bytes that have to be sent to it.
    pub output: [Vec<u8>; 2],
    /// By side: how it has stopped sending, if it has.
    ends: [Option<End>; 2],
    /// By side: whether it accepts no more bytes.
    is_broken: [bool; 2],
    /// By side: when it last sent bytes, in ns.
    last_sent_ns: [u64; 2],
    /// When the parser began to hold back the current request, in ns.
    held_since_ns: u64,
    /// The unanswered calls that are answered in order.
    open_calls: VecDeque<OpenCall>,
    /// The unanswered calls of HTTP/2, by their streams.
    streams: BTreeMap<u32, OpenCall>,
    /// How many in-order calls have begun. The target's `number` is its position among them.
    calls_begun: u64,
    /// How many replies to in-order calls have ended.
    replies_ended: u64,
    /// The id of the connection's latest recorded call.
    previous_call_id: Option<u64>,
    /// The call that a fault hits. A connection has at most one at a time.
    target: Option<Target>,
    /// Whether calls after the target were dropped. The connection then can't go on, even once the fault is over.
    has_dropped_calls: bool,
}

impl Relay {
    pub(super) fn new(route: Route) -> Self {
        Self { route, ..Self::default() }
    }

    /// Whether there is room for more bytes from a side.
    pub(crate) fn can_read(&self, side: usize) -> bool {
        let is_full = side == SERVER && self.target.as_ref().is_some_and(Target::is_full);
        self.ends[side].is_none() && self.output[1 - side].is_empty() && !is_full
    }

    pub(crate) fn has_ended(&self, side: usize) -> bool {
        self.ends[side].is_some()
    }

    /// Handles bytes from a side.
    pub(super) fn feed(&mut self, side: usize, bytes: &[u8], registry: &mut Registry) {
        if side == CALLER && self.drops_caller_bytes() {
            self.has_dropped_calls = true;
            return;
        }

        // Bytes of a held-back body don't restart the timeout, or one that trickles in would be held indefinitely.
        if side == SERVER || self.parser.partial() != Some(Partial::Body) {
            self.last_sent_ns[side] = registry.now_ns;
        }
        if side == CALLER && self.parser.partial().is_none() {
            self.held_since_ns = registry.now_ns;
        }

        // The parser numbers turns within the workload's current operation.
        let operation = registry.operation;
        self.parse(registry, |parser, sink| match side {
            CALLER => parser.request(bytes, operation, sink),
            _ => parser.reply(bytes, sink),
        });
    }

    /// Handles an EOF or a reset from a side.
    pub(crate) fn ended(&mut self, side: usize, end: End, registry: &mut Registry) {
        self.is_broken[side] |= end == End::Reset;
        self.ends[side] = Some(if self.is_broken[side] { End::Reset } else { end });
        self.parse(registry, Parser::flush);
        if side == CALLER
            && let Some(target) = &mut self.target
            && target.awaits_server()
        {
            // Only a close well after the reply began means giving up: some callers half-close with the request.
            target.is_abandoned = target.answered_ns.is_some_and(|ns| registry.now_ns > ns + REQUEST_SILENCE_NS);
        }
    }

    /// Records that a side accepts no more bytes. What it has sent before can still be read.
    pub(crate) fn write_failed(&mut self, side: usize) {
        self.is_broken[side] = true;
        if self.has_ended(side) {
            self.ends[side] = Some(End::Reset);
        }
        self.output[side].clear();
    }

    /// Records that the proxy has reset a side. That counts as a close, so the reset is not passed on to the other.
    pub(crate) fn abandon(&mut self, side: usize) {
        self.is_broken[side] = true;
        self.ends[side].get_or_insert(End::Close);
    }

    /// How the proxy must end its connection to a side now; `None` if it stays open.
    pub(crate) fn due_end(&self, side: usize) -> Option<End> {
        if !self.output[side].is_empty() {
            return None;
        }
        if self.ends[side] == Some(End::Reset) {
            return Some(End::Reset);
        }

        match &self.target {
            Some(target) if side == CALLER => target.end,
            // Keep the server's side open, since a server may drop the call of a caller that has gone.
            Some(target) if target.awaits_server() => None,
            // The fault has ended the caller's side, and the server has replied, or never got the call.
            Some(target) if target.end.is_some() && (target.reply_length.is_some() || !target.is_delivered) => {
                Some(End::Close)
            }
            _ => self.ends[1 - side],
        }
    }

    /// Handles timeouts and advances the fault. Returns whether this has to be called again soon, even without new
    /// bytes.
    pub(crate) fn advance(&mut self, registry: &mut Registry) -> bool {
        let silent_ns = registry.now_ns.saturating_sub(self.last_sent_ns[CALLER]);
        let is_overdue = match self.parser.partial() {
            Some(Partial::Head) => silent_ns > HEAD_TIMEOUT_NS,
            Some(Partial::FirstLine | Partial::Body) => silent_ns > NAMING_TIMEOUT_NS,
            Some(Partial::Turn) => silent_ns > NAMING_TIMEOUT_NS || registry.now_ns > self.held_since_ns + HELD_MAX_NS,
            None => false,
        };
        if is_overdue {
            self.parse(registry, Parser::flush);
        }

        let mut is_waiting = self.parser.partial().is_some();
        if let Some(mut target) = self.target.take() {
            self.update_progress(&mut target, silent_ns, registry.now_ns);
            is_waiting |= registry.faults.contains_key(&target.id);
            if self.advance_fault(&mut target, registry) {
                self.target = Some(target)
            } else {
                // The connection goes on normally, so the caller gets what was withheld.
                self.output[CALLER].append(&mut target.reply)
            }
        }

        for side in [CALLER, SERVER] {
            if self.is_broken[side] {
                self.output[side].clear();
            }
        }
        is_waiting
    }

    /// Infers the ends of the target's request and reply that the parser can't mark. `silent_ns` is the caller's
    /// silence.
    fn update_progress(&mut self, target: &mut Target, silent_ns: u64, now_ns: u64) {
        // No reply will end a turn that the server does not get, so silence has to.
        let is_withheld_turn = !self.parser.is_http() && target.fault.server != Delivery::Now;
        target.is_request_complete |= self.has_ended(CALLER) || is_withheld_turn && silent_ns > REQUEST_SILENCE_NS;
        target.is_reply_complete |= self.is_reply_complete(target, now_ns);

        if let Some(turns) = self.parser.turns() {
            // A turn's request ends when its reply begins, or later calls would keep that reply from ending. A pipeline
            // to a database has its own end.
            target.is_request_complete |=
                target.answered_ns.is_some() && target.stream.is_none() && !turns.has_pipelines();
            // Send HTTP/2 window updates in the caller's place, so that the server can finish a withheld reply.
            target.acknowledge(turns, &mut self.output[SERVER]);
        }
        if self.has_ended(SERVER) {
            target.reply_length.get_or_insert(target.reply.len());
        }
    }

    /// Ends the connection. If the fault has had no effect on the caller (`hit.got`), its `hit` is cleared, which makes
    /// it wait for another call.
    pub(super) fn finish(self, registry: &mut Registry) {
        if let Some(armed) = self.target.and_then(|target| registry.faults.get_mut(&target.id)) {
            armed.has_pending_work = false;
            armed.hit.take_if(|hit| hit.got.is_none());
        }
    }

    /// Whether the caller's further bytes are dropped, because the fault will end its connection before them.
    fn drops_caller_bytes(&self) -> bool {
        self.target.as_ref().is_some_and(Target::drops_caller_bytes)
    }

    /// Whether the server has sent all its reply to the call of a fault.
    fn is_reply_complete(&self, target: &Target, now_ns: u64) -> bool {
        let Some(answered_ns) = target.answered_ns else { return false };
        let Some(turns) = self.parser.turns() else {
            return self.replies_ended > target.number || self.has_ended(SERVER) && self.parser.is_until_close();
        };

        // An HTTP/2 stream marks its own end. But if the fault chose a turn (it has a `number`) within a stream whose
        // request is still open, the end of the reply has to be guessed from silence.
        let ends_with_stream = target.stream.is_some() && (target.is_request_complete || target.number == UNNUMBERED);

        let deadline_ns = if turns.is_redis() {
            // Nothing marks the end of a pipeline to Redis, which may be long. So both sides have to be quiet.
            (self.last_sent_ns[CALLER].max(self.last_sent_ns[SERVER]) + REPLY_SILENCE_NS)
                .min(answered_ns + REDIS_REPLY_WAIT_MAX_NS)
        } else {
            (self.last_sent_ns[SERVER] + REPLY_SILENCE_NS).min(answered_ns + REPLY_WAIT_MAX_NS)
        };
        // `owes_reply` means that a database's protocol shows more of the reply to come.
        !ends_with_stream && !turns.owes_reply() && (now_ns > deadline_ns || self.has_ended(SERVER))
    }

    /// Runs the parser, and handles each event that it emits.
    fn parse(&mut self, registry: &mut Registry, work: impl FnOnce(&mut Parser, &mut Sink<'_>)) {
        let mut parser = std::mem::take(&mut self.parser);
        work(&mut parser, &mut |event| self.handle(event, registry));
        self.parser = parser;
    }

    /// Forwards or withholds the bytes of an event, or records the boundary that it marks.
    fn handle(&mut self, event: Event<'_>, registry: &mut Registry) {
        let drops_caller_bytes = self.drops_caller_bytes();
        // The server is replying to the target while `replies_ended == target.number`.
        let replies_ended = self.replies_ended;

        match (event, self.target.as_mut()) {
            (Event::Request([]), _) => {}
            (Event::Call(_) | Event::Request(_), _) if drops_caller_bytes => self.has_dropped_calls = true,
            (Event::Payload(_), _) if drops_caller_bytes => {}
            (Event::Call(head), _) => self.begin_call(head, registry),
            // A payload is a request's content without framing. It is not forwarded, but kept to recognize a retry.
            (Event::Payload(bytes), _) => {
                if let Some(call) = self.open_calls.back_mut() {
                    call.add(bytes);
                }
            }
            // A later part of the turn may change the server's data.
            (Event::Writes, _) => {
                if let Some(call) = self.open_calls.back_mut() {
                    call.record_write();
                }
            }
            (Event::Request(bytes), Some(target)) => target.route_request(bytes, &mut self.output[SERVER]),
            (Event::Request(bytes), None) => self.output[SERVER].extend_from_slice(bytes),
            (Event::RequestEnd, target) => end_request(self.open_calls.back_mut(), target),

            (Event::Reply(bytes), Some(target)) => target.route_reply(bytes, replies_ended, &mut self.output[CALLER]),
            (Event::Reply(bytes), None) => self.output[CALLER].extend_from_slice(bytes),
            // The caller may need an interim reply, such as `100 Continue`, to finish its request.
            (Event::Interim, Some(target)) if target.answered_ns.is_none() => {
                self.output[CALLER].append(&mut target.reply)
            }
            // After an upgrade to HTTP/2, the open call continues as a stream.
            (Event::Upgraded, target) => {
                self.streams.extend(self.open_calls.pop_front().map(|call| (UPGRADED, call)));
                if let Some(target) =
                    target.filter(|target| replies_ended == target.number && target.fault.server == Delivery::Now)
                {
                    target.upgrade(&mut self.output);
                }
                self.replies_ended += 1;
            }
            // The next turn completes the work, as with the rows of a `COPY`, so the fault waits for that reply.
            (Event::ContinuesInNextTurn, Some(target))
                if replies_ended == target.number
                    && !self.open_calls.is_empty()
                    && target.fault.server == Delivery::Now =>
            {
                target.move_to_next_turn();
            }
            // A reply has begun, and `reply` is its status.
            (Event::Answer(reply), target) => {
                let Some(call) = self.open_calls.pop_front() else { return };
                registry.answered(&call, &reply, target.as_ref().map(|target| target.id));
                if let Some(target) =
                    target.filter(|target| replies_ended == target.number && !target.is_reply_complete)
                {
                    target.record_answer(call, reply, registry);
                }
            }
            (Event::ReplyEnd, target) => {
                if let Some(target) = target.filter(|target| replies_ended == target.number) {
                    target.reply_length = Some(target.reply.len());
                }
                self.replies_ended += 1;
            }
            (Event::Stream(stream, event), _) => self.handle_stream(stream, event, registry),
            (Event::Interim | Event::ContinuesInNextTurn, _) => {}
        }
    }

    /// Records an event on a stream of HTTP/2.
    fn handle_stream(&mut self, stream: u32, event: StreamEvent<'_>, registry: &mut Registry) {
        let hit_by = self.target.as_ref().map(|target| target.id);
        match (event, self.target.as_mut().filter(|target| target.stream == Some(stream))) {
            (StreamEvent::Payload(bytes), _) => {
                if let Some(call) = self.streams.get_mut(&stream) {
                    call.add(bytes);
                }
            }
            (StreamEvent::RequestEnd, target) => end_request(self.streams.get_mut(&stream), target),
            (StreamEvent::ReplyFrame { is_last }, Some(target)) => target.begin_frame(is_last, registry.now_ns),
            (StreamEvent::Answer(status), target) => {
                let Some(call) = self.streams.remove(&stream) else { return };
                registry.answered(&call, &status, hit_by);
                if let Some(target) = target {
                    target.record_answer(call, status, registry);
                    target.is_reply_complete = true;
                    target.reply_length = Some(target.reply.len());
                }
            }
            (StreamEvent::Cancelled, target) => {
                self.streams.remove(&stream);
                if let Some(target) = target {
                    target.is_cancelled = true;
                }
            }
            (StreamEvent::ReplyFrame { .. }, None) => {}
        }
    }

    /// Registers a new call, and makes it the target if a fault chooses it.
    fn begin_call(&mut self, head: Head, registry: &mut Registry) {
        // A fault can only choose this call if the connection has no target yet.
        if let Some((id, fault)) = registry.choose(self.route, &head, self.target.is_none()) {
            // The server does not see this request yet, so the proxy has to ask for its body.
            if head.expects_continue && fault.server != Delivery::Now && self.replies_ended == self.calls_begun {
                self.output[CALLER].extend(b"HTTP/1.1 100 Continue\r\n\r\n");
            }
            self.target = Some(Target::new(id, fault, &head, self.calls_begun));
        } else if let Some(target) = &mut self.target {
            // If this is the first HTTP/2 stream within the target's turn, the fault waits for that stream's reply.
            target.adopt(&head, registry);
        }

        let stream = head.stream;
        let call = registry.open(self.route, head, &mut self.previous_call_id);
        match stream {
            Some(stream) => drop(self.streams.insert(stream, call)),
            None => {
                self.calls_begun += 1;
                self.open_calls.push_back(call);
            }
        }
    }

    /// Whether the call has come far enough for the fault to hold the caller or respond to it.
    fn is_fault_due(&self, target: &Target, armed: &ArmedFault, now_ns: u64) -> bool {
        // If the server does not get the call now, that is after the request and all earlier replies.
        if target.fault.server != Delivery::Now {
            let is_next = self.replies_ended >= target.number || target.stream.is_some();
            return target.is_request_complete && (is_next || self.has_ended(SERVER));
        }

        // Otherwise it is after the server's reply, unless its end is not needed or can't be awaited.
        let Some(answered_ns) = target.answered_ns else { return false };
        let cannot_end = self.has_ended(SERVER) || target.is_cancelled || now_ns > answered_ns + STREAM_WAIT_MAX_NS;
        target.is_reply_complete || cannot_end || !target.needs_whole_reply() || armed.is_about_to_expire(now_ns)
    }

    /// Takes the next steps of a fault. Returns whether it still controls the connection.
    fn advance_fault(&mut self, target: &mut Target, Registry { faults, notices, now_ns, .. }: &mut Registry) -> bool {
        let server_gets_call_now = target.fault.server == Delivery::Now;
        let Some(armed @ ArmedFault { hit: Some(_), .. }) = faults.get_mut(&target.id) else {
            // The fault is over. It keeps control only if the connection can't go on, since bytes were dropped or
            // faked.
            return target.handle_fault_end(self.has_dropped_calls, self.has_ended(CALLER));
        };

        // If the server will never answer this call, the fault waits for another one.
        if server_gets_call_now && (self.has_ended(SERVER) || target.is_cancelled) && target.answered_ns.is_none() {
            armed.hit = None;
            return false;
        }
        if !self.is_fault_due(target, armed, *now_ns) {
            if let Some(answered_ns) = target.answered_ns {
                // Record "no reply" as the evidence for now, in case the caller gives up first.
                armed.record_no_reply_since(answered_ns);
            }
            return true;
        }

        // Remember the call, so that the registry can recognize its retry.
        if armed.call.is_none() {
            armed.call = target.stream.map_or(self.open_calls.back(), |stream| self.streams.get(&stream)).cloned();
        }
        if !target.has_responded
            && let Some(hit) = &mut armed.hit
        {
            // Record whether the fault had to act before the reply ended.
            hit.unfinished = server_gets_call_now && !target.is_reply_complete && target.needs_whole_reply();
        }

        // The fault may keep the caller waiting until the conductor releases it or heals the fault.
        let is_held = target.fault.hold.is_some() && !armed.is_released && armed.healed_ns.is_none();
        if is_held && !armed.is_held {
            notices.push(CallNotice::Held { id: target.id, caller: self.route.from });
        }
        armed.is_held = is_held;
        armed.has_pending_work = true;
        if is_held {
            armed.record_no_reply_since(*now_ns);
            return true;
        }

        self.inject(target, armed, *now_ns)
    }

    /// Gives the caller the fault's response, and the server a late call. Returns whether the fault still controls the
    /// connection.
    fn inject(&mut self, target: &mut Target, armed: &mut ArmedFault, now_ns: u64) -> bool {
        // `advance_fault` has checked that `hit` is set.
        let hit = armed.hit.as_mut().expect("it has one");
        if target.fault.caller == Response::Slices {
            // Record this from the first slice on, since the caller may have all that it needs before the last one.
            hit.set_result(CallerResult::Slices, now_ns);
        }

        if !target.has_responded
            && let Some(got) = target.respond(&mut self.output[CALLER], now_ns, self.parser.is_until_close())
        {
            // A caller that has already retried or given up never saw this response.
            if hit.retry.is_none() && !target.is_abandoned {
                hit.set_result(got, now_ns);
            }
            // After the true reply, the connection goes on normally.
            if matches!(target.fault.caller, Response::Slices | Response::Reply) {
                armed.has_pending_work = false;
                return false;
            }
            target.has_responded = true;
            target.reply = Vec::new();
            // A fault that kills the caller ends by itself.
            if target.fault.caller == Response::Kill {
                armed.healed_ns.get_or_insert(now_ns);
            }
        }

        // A late call arrives after its retry has been answered, or else when the fault is healed.
        let is_late = target.fault.server == Delivery::Late && !self.has_ended(SERVER);
        if is_late && !target.is_delivered && (armed.is_retry_answered || armed.healed_ns.is_some()) {
            target.deliver(&mut self.output[SERVER]);
            hit.late_ns = Some(now_ns);
        }
        armed.has_pending_work = !target.has_responded || is_late && !target.is_reply_complete;
        true
    }
}

/// Records that a call's request is complete. `target` is set if a fault hits that call.
fn end_request(call: Option<&mut OpenCall>, target: Option<&mut Target>) {
    if let Some(call) = call {
        call.is_partial = false;
    }
    if let Some(target) = target {
        target.is_request_complete = true;
    }
}
