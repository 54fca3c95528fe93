//! One diverted connection, without IO: its calls, and what each side gets.

use std::collections::{BTreeMap, VecDeque};

use temblor_checkers::faults::CallerResult;
use temblor_workloads::faults::{Delivery, Response};

use super::protocols::{CALLER, Head, Parser, Partial, Piece, SERVER, Sink, StreamEvent, UPGRADED};
use super::registry::{Armed, CallNotice, OpenCall, Registry, Route};
use super::target::{End, Target};

/// A turn is complete after so much silence, and so is its reply after the second time, in ns.
const TURN_NS: u64 = 20_000_000;
const QUIET_NS: u64 = 100_000_000;
/// The longest wait for that silence, in ns. A server may also send what nobody has asked for.
const UNMARKED_NS: u64 = 300_000_000;
const PIPELINE_NS: u64 = 1_000_000_000;
/// The longest silence within a head, and the longest wait for any other part of a request that names its call, in ns.
const HEAD_NS: u64 = 2_000_000_000;
const NAMING_NS: u64 = 100_000_000;
/// The longest that the beginning of a turn is held back while more of it keeps coming, in ns.
const HELD_NS: u64 = 1_000_000_000;
/// The longest wait for the end of a reply that has begun, in ns. A stream may never end.
const ENDLESS_NS: u64 = 5_000_000_000;

#[derive(Debug, Default)]
pub(super) struct Relay {
    route: Route,
    parser: Parser,
    /// By side: what has to be sent to it, how it has ended, whether it takes no more bytes, and when it last sent any, in ns.
    pub output: [Vec<u8>; 2],
    ends: [Option<End>; 2],
    is_broken: [bool; 2],
    spoke_ns: [u64; 2],
    /// When the bytes came that the parser has held back longest, in ns.
    held_ns: u64,
    /// The calls without a reply: those that are answered in order, and the streams of HTTP/2.
    open: VecDeque<OpenCall>,
    streams: BTreeMap<u32, OpenCall>,
    /// How many of the former have begun, and how many of their replies have ended.
    calls: u64,
    replies: u64,
    /// The id of its latest recorded call.
    previous: Option<u64>,
    target: Option<Target>,
    /// Whether calls behind that one were dropped, so that the connection must not go on.
    has_dropped: bool,
}

impl Relay {
    pub fn new(route: Route) -> Self {
        Self { route, ..Self::default() }
    }

    /// Whether there is room for more bytes from a side.
    pub fn reads(&self, side: usize) -> bool {
        let is_full = side == SERVER && self.target.as_ref().is_some_and(Target::is_full);
        self.ends[side].is_none() && self.output[1 - side].is_empty() && !is_full
    }

    pub fn has_ended(&self, side: usize) -> bool {
        self.ends[side].is_some()
    }

    /// Takes bytes from a side.
    pub fn take(&mut self, side: usize, bytes: &[u8], registry: &mut Registry) {
        if side == CALLER && self.is_cut_off() {
            self.has_dropped = true;
            return;
        }
        // A body that trickles in must not be held back for longer.
        if side == SERVER || self.parser.partial() != Some(Partial::Body) {
            self.spoke_ns[side] = registry.now_ns;
        }
        if side == CALLER && self.parser.partial().is_none() {
            self.held_ns = registry.now_ns;
        }
        let operation = registry.operation;
        self.parse(registry, |parser, sink| match side {
            CALLER => parser.request(bytes, operation, sink),
            _ => parser.reply(bytes, sink),
        });
    }

    /// A side sends no more.
    pub fn ended(&mut self, side: usize, end: End, registry: &mut Registry) {
        self.is_broken[side] |= end == End::Reset;
        self.ends[side] = Some(if self.is_broken[side] { End::Reset } else { end });
        self.parse(registry, Parser::flush);
        if let Some(target) = self.target.as_mut().filter(|target| side == CALLER && target.awaits_server()) {
            // Some callers end their half of the connection with the request.
            target.is_abandoned = target.answered_ns.is_some_and(|ns| registry.now_ns > ns + TURN_NS);
        }
    }

    /// A side takes no more. What it has sent before can still be read.
    pub fn write_failed(&mut self, side: usize) {
        (self.is_broken[side], self.ends[side]) = (true, self.ends[side].map(|_| End::Reset));
        self.output[side].clear();
    }

    /// The proxy has reset a side.
    pub fn abandon(&mut self, side: usize) {
        self.is_broken[side] = true;
        self.ends[side].get_or_insert(End::Close);
    }

    /// How the connection to a side has to end now, if it has to.
    pub fn end_for(&self, side: usize) -> Option<End> {
        let end = match &self.target {
            _ if self.ends[side] == Some(End::Reset) => Some(End::Reset),
            Some(target) if side == CALLER => target.end,
            // A server may drop the call of a caller that has gone.
            Some(target) if target.awaits_server() => None,
            Some(target) if target.end.is_some() && (target.length.is_some() || !target.is_delivered) => {
                Some(End::Close)
            }
            _ => self.ends[1 - side],
        };
        end.filter(|_| self.output[side].is_empty())
    }

    /// Does what is due. Returns whether it has to be called again soon, even without new bytes.
    pub fn advance(&mut self, registry: &mut Registry) -> bool {
        let silent_ns = registry.now_ns.saturating_sub(self.spoke_ns[CALLER]);
        let is_overdue = |part: Partial| match part {
            Partial::Head => silent_ns > HEAD_NS,
            Partial::FirstLine | Partial::Body => silent_ns > NAMING_NS,
            Partial::Turn => silent_ns > NAMING_NS || registry.now_ns > self.held_ns + HELD_NS,
        };
        if self.parser.partial().is_some_and(is_overdue) {
            self.parse(registry, Parser::flush);
        }
        let mut is_waiting = self.parser.partial().is_some();
        if let Some(mut target) = self.target.take() {
            target.is_complete |= self.has_ended(CALLER)
                || !self.parser.is_http() && silent_ns > TURN_NS && target.fault.server != Delivery::Now;
            target.is_done |= self.is_done(&target, registry.now_ns);
            if let Some(turns) = self.parser.turns() {
                // Later calls on its connection would keep the reply from ending. A pipeline to a database has its own end.
                target.is_complete |= target.answered_ns.is_some() && target.stream.is_none() && !turns.has_pipelines();
                target.acknowledge(turns, &mut self.output[SERVER]);
            }
            if self.has_ended(SERVER) {
                target.length.get_or_insert(target.reply.len());
            }
            is_waiting |= registry.faults.contains_key(&target.id);
            if self.follow(&mut target, registry) {
                self.target = Some(target)
            } else {
                self.output[CALLER].append(&mut target.reply)
            }
        }
        self.output
            .iter_mut()
            .zip(self.is_broken)
            .filter(|(_, is_broken)| *is_broken)
            .for_each(|(output, _)| output.clear());
        is_waiting
    }

    /// The connection is over. A fault that has not struck waits for the next call.
    pub fn finish(self, registry: &mut Registry) {
        if let Some(armed) = self.target.and_then(|target| registry.faults.get_mut(&target.id)) {
            armed.is_pending = false;
            armed.hit.take_if(|hit| hit.got.is_none());
        }
    }

    fn is_cut_off(&self) -> bool {
        self.target.as_ref().is_some_and(Target::cuts_off_caller)
    }

    /// Whether the server has sent all its reply to the call of a fault.
    fn is_done(&self, target: &Target, now_ns: u64) -> bool {
        let Some(answered_ns) = target.answered_ns else { return false };
        let Some(turns) = self.parser.turns() else {
            return self.replies > target.number || self.has_ended(SERVER) && self.parser.is_until_close();
        };
        // The caller of a turn within an open stream only waits for a message.
        let ends_with_stream = target.stream.is_some() && (target.is_complete || target.number == u64::MAX);
        let spoke_ns =
            if turns.is_of_redis() { self.spoke_ns[CALLER].max(self.spoke_ns[SERVER]) } else { self.spoke_ns[SERVER] };
        // Nothing marks the end of a pipeline to Redis, which may be long.
        let longest_ns = if turns.is_of_redis() { PIPELINE_NS } else { UNMARKED_NS };
        let is_quiet = now_ns > (spoke_ns + QUIET_NS).min(answered_ns + longest_ns);
        !ends_with_stream && !turns.owes_reply() && (is_quiet || self.has_ended(SERVER))
    }

    fn parse(&mut self, registry: &mut Registry, work: impl FnOnce(&mut Parser, &mut Sink<'_>)) {
        let mut parser = std::mem::take(&mut self.parser);
        work(&mut parser, &mut |piece| self.handle(piece, registry));
        self.parser = parser;
    }

    fn handle(&mut self, piece: Piece<'_>, registry: &mut Registry) {
        let (is_cut_off, replies) = (self.is_cut_off(), self.replies);
        match (piece, self.target.as_mut()) {
            (Piece::Request([]), _) => {}
            (Piece::Call(_) | Piece::Request(_), _) if is_cut_off => self.has_dropped = true,
            (Piece::Payload(_), _) if is_cut_off => {}
            (Piece::Call(head), _) => self.begin(head, registry),
            (Piece::Payload(bytes), _) => self.open.back_mut().into_iter().for_each(|call| call.add(bytes)),
            (Piece::Writes, _) => self.open.back_mut().into_iter().for_each(OpenCall::note_write),
            (Piece::Request(bytes), Some(target)) => target.take_request(bytes, &mut self.output[SERVER]),
            (Piece::Request(bytes), None) => self.output[SERVER].extend_from_slice(bytes),
            (Piece::RequestEnd, target) => end_request(self.open.back_mut(), target),
            (Piece::Reply(bytes), Some(target)) => target.take_reply(bytes, replies, &mut self.output[CALLER]),
            (Piece::Reply(bytes), None) => self.output[CALLER].extend_from_slice(bytes),
            (Piece::Interim, Some(target)) if target.answered_ns.is_none() => {
                self.output[CALLER].append(&mut target.reply)
            }
            (Piece::Upgraded, target) => {
                self.streams.extend(self.open.pop_front().map(|call| (UPGRADED, call)));
                if let Some(target) =
                    target.filter(|target| replies == target.number && target.fault.server == Delivery::Now)
                {
                    target.upgrade(&mut self.output);
                }
                self.replies += 1;
            }
            (Piece::GoesOn, Some(target))
                if replies == target.number && !self.open.is_empty() && target.fault.server == Delivery::Now =>
            {
                target.move_to_next_turn();
            }
            (Piece::Answer(reply), target) => {
                let Some(call) = self.open.pop_front() else { return };
                registry.answered(&call, &reply, target.as_ref().map(|target| target.id));
                if let Some(target) = target.filter(|target| replies == target.number && !target.is_done) {
                    target.take_answer(call, reply, registry);
                }
            }
            (Piece::ReplyEnd, target) => {
                if let Some(target) = target.filter(|target| replies == target.number) {
                    target.length = Some(target.reply.len());
                }
                self.replies += 1;
            }
            (Piece::Stream(stream, event), _) => self.handle_stream(stream, event, registry),
            (Piece::Interim | Piece::GoesOn, _) => {}
        }
    }

    fn handle_stream(&mut self, stream: u32, event: StreamEvent<'_>, registry: &mut Registry) {
        let hit_by = self.target.as_ref().map(|target| target.id);
        match (event, self.target.as_mut().filter(|target| target.stream == Some(stream))) {
            (StreamEvent::Payload(bytes), _) => {
                self.streams.get_mut(&stream).into_iter().for_each(|call| call.add(bytes))
            }
            (StreamEvent::RequestEnd, target) => end_request(self.streams.get_mut(&stream), target),
            (StreamEvent::ReplyFrame { is_last }, Some(target)) => target.begin_frame(is_last, registry.now_ns),
            (StreamEvent::Answer(status), target) => {
                let Some(call) = self.streams.remove(&stream) else { return };
                registry.answered(&call, &status, hit_by);
                if let Some(target) = target {
                    target.take_answer(call, status, registry);
                    (target.is_done, target.length) = (true, Some(target.reply.len()));
                }
            }
            (StreamEvent::Cancelled, target) => {
                self.streams.remove(&stream);
                target.into_iter().for_each(|target| target.is_cancelled = true);
            }
            (StreamEvent::ReplyFrame { .. }, None) => {}
        }
    }

    fn begin(&mut self, head: Head, registry: &mut Registry) {
        if let Some((id, fault)) = registry.choose(self.route, &head, self.target.is_none()) {
            if head.expects_continue && fault.server != Delivery::Now && self.replies == self.calls {
                self.output[CALLER].extend(b"HTTP/1.1 100 Continue\r\n\r\n");
            }
            self.target = Some(Target::new(id, fault, &head, self.calls));
        } else if let Some(target) = &mut self.target {
            target.adopt(&head, registry);
        }
        let stream = head.stream;
        let call = registry.open(self.route, head, &mut self.previous);
        match stream {
            Some(stream) => drop(self.streams.insert(stream, call)),
            None => {
                self.calls += 1;
                self.open.push_back(call);
            }
        }
    }

    /// Whether the caller gets what the fault has for it, or begins to wait for that.
    fn is_due(&self, target: &Target, armed: &Armed, now_ns: u64) -> bool {
        if target.fault.server != Delivery::Now {
            let is_next = self.replies >= target.number || target.stream.is_some();
            return target.is_complete && (is_next || self.has_ended(SERVER));
        }
        let Some(answered_ns) = target.answered_ns else { return false };
        let cannot_end = self.has_ended(SERVER) || target.is_cancelled || now_ns > answered_ns + ENDLESS_NS;
        target.is_done || cannot_end || !target.needs_whole_reply() || armed.is_running_out(now_ns)
    }

    /// Takes the next steps of a fault. Returns whether it still has the connection.
    fn follow(&mut self, target: &mut Target, Registry { faults, notices, now_ns, .. }: &mut Registry) -> bool {
        let (is_now, is_gone) = (target.fault.server == Delivery::Now, self.has_ended(SERVER));
        let Some(armed @ Armed { hit: Some(_), .. }) = faults.get_mut(&target.id) else {
            return target.outlive_fault(self.has_dropped, self.has_ended(CALLER));
        };
        if is_now && (is_gone || target.is_cancelled) && target.answered_ns.is_none() {
            armed.hit = None;
            return false;
        }
        if !self.is_due(target, armed, *now_ns) {
            if let Some(answered_ns) = target.answered_ns {
                armed.keep_waiting(answered_ns);
            }
            return true;
        }
        let own = || target.stream.map_or(self.open.back(), |stream| self.streams.get(&stream)).cloned();
        armed.call = armed.call.take().or_else(own);
        let is_held = target.fault.hold.is_some() && !armed.is_released && armed.lifted_ns.is_none();
        notices
            .extend((is_held && !armed.is_held).then_some(CallNotice::Held { id: target.id, caller: self.route.from }));
        (armed.is_held, armed.is_pending) = (is_held, true);
        if is_held {
            armed.keep_waiting(*now_ns);
        }
        let hit = armed.hit.as_mut().expect("it has one");
        if !target.has_struck {
            hit.unfinished = is_now && !target.is_done && target.needs_whole_reply();
        }
        if is_held {
            return true;
        }
        if target.fault.caller == Response::Slices {
            // The caller may have all that it needs before the last one.
            hit.set_result(CallerResult::Slices, *now_ns);
        }
        if !target.has_struck
            && let Some(got) = target.respond(&mut self.output[CALLER], *now_ns, self.parser.is_until_close())
        {
            if hit.retry.is_none() && !target.is_abandoned {
                hit.set_result(got, *now_ns);
            }
            if matches!(target.fault.caller, Response::Slices | Response::Reply) {
                armed.is_pending = false;
                return false;
            }
            (target.has_struck, target.reply) = (true, Vec::new());
            armed.lifted_ns = armed.lifted_ns.or((target.fault.caller == Response::Kill).then_some(*now_ns));
        }
        let is_late = target.fault.server == Delivery::Late && !is_gone;
        if is_late && !target.is_delivered && (armed.is_repeated || armed.lifted_ns.is_some()) {
            target.deliver(&mut self.output[SERVER]);
            hit.late_ns = Some(*now_ns);
        }
        armed.is_pending = !target.has_struck || is_late && !target.is_done;
        true
    }
}

fn end_request(call: Option<&mut OpenCall>, target: Option<&mut Target>) {
    if let Some(call) = call {
        call.is_partial = false;
    }
    if let Some(target) = target {
        target.is_complete = true;
    }
}
