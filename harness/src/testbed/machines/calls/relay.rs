//! One diverted connection, without IO: what each side gets, and what a fault does to one call on it.

use std::collections::VecDeque;

use temblor_workloads::faults::{Call, Delivery, Response};

use super::parser::{Head, Parser, Piece};
use super::registry::{Armed, CallNotice, OpenCall, Registry, Route};
use crate::host::text::counted;

/// The two sides.
pub(super) const CALLER: usize = 0;
pub(super) const SERVER: usize = 1;
/// The most bytes that wait of a reply and of a late call. Of a longer call, only the end is late.
const REPLY_MAX: usize = 1 << 20;
const LATE_MAX: usize = 16 << 20;
/// So many bytes tell a call from others with its name.
const CONTENT_MAX: usize = 2_048;
/// A turn is complete after so much silence. An incomplete head is then no HTTP: in its first line, and later. In ns.
const TURN_NS: u64 = 20_000_000;
const HEAD_NS: [u64; 2] = [100_000_000, 2_000_000_000];
/// The number of slices, how many of them are single bytes, and the pause between two, in ns.
const SLICES: u64 = 40;
const SINGLE: u64 = 16;
const SLICE_NS: u64 = 2_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Close,
    Reset,
}

#[derive(Debug, Default)]
pub(super) struct Relay {
    route: Route,
    parser: Parser,
    /// By side: what has to be sent to it, how it has ended, and whether it takes no more bytes.
    pub output: [Vec<u8>; 2],
    ends: [Option<End>; 2],
    is_broken: [bool; 2],
    open: VecDeque<OpenCall>,
    /// How many calls have begun, and how many replies have ended.
    calls: u64,
    replies: u64,
    /// When the caller sent its latest bytes, in ns.
    spoke_ns: u64,
    target: Option<Target>,
    /// Whether calls behind that one were dropped, so that the connection must not go on.
    has_dropped: bool,
}

/// The call that a fault hits.
#[derive(Debug, Default)]
struct Target {
    id: u32,
    fault: Call,
    is_head: bool,
    /// Its position on the connection, from 0.
    number: u64,
    /// What the server has not got of a late call.
    withheld: VecDeque<u8>,
    is_complete: bool,
    is_delivered: bool,
    is_answered: bool,
    /// What the server has sent since, and how much of it is the reply, once that has ended.
    reply: Vec<u8>,
    length: Option<usize>,
    /// The bytes or slices that the caller has got, and when the next slice is due, in ns.
    sent: u64,
    due_ns: u64,
    /// Once the caller gets nothing more: how its connection ends, unless it stays silent.
    has_struck: bool,
    end: Option<End>,
}

impl Relay {
    pub fn new(route: Route) -> Self {
        Self { route, ..Self::default() }
    }

    /// Whether there is room for more bytes from a side.
    pub fn reads(&self, side: usize) -> bool {
        let is_full = side == SERVER && self.target.as_ref().is_some_and(|target| target.reply.len() > REPLY_MAX);
        self.ends[side].is_none() && self.output[1 - side].is_empty() && !is_full
    }

    pub fn has_ended(&self, side: usize) -> bool {
        self.ends[side].is_some()
    }

    /// Takes bytes from a side.
    pub fn take(&mut self, side: usize, bytes: &[u8], registry: &mut Registry) {
        let mut pieces = Vec::new();
        if side == SERVER {
            self.parser.reply(bytes, &mut pieces);
        } else if self.is_cut_off() {
            self.has_dropped = true;
        } else {
            self.spoke_ns = registry.now_ns;
            self.parser.request(bytes, registry.operation, &mut pieces);
        }
        pieces.into_iter().for_each(|piece| self.handle(piece, registry));
    }

    /// A side sends no more.
    pub fn ended(&mut self, side: usize, end: End, registry: &mut Registry) {
        self.is_broken[side] |= end == End::Reset;
        self.ends[side] = Some(if self.is_broken[side] { End::Reset } else { end });
        if self.parser.partial_head().is_some() {
            self.give_up_http(registry);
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
            Some(target) if target.fault.server == Delivery::Late && !target.is_answered => None,
            Some(target) if target.end.is_some() && (target.length.is_some() || !target.is_delivered) => {
                Some(End::Close)
            }
            _ => self.ends[1 - side],
        };
        end.filter(|_| self.output[side].is_empty())
    }

    /// Does what is due. Returns whether it has to be called again soon, even without new bytes.
    pub fn advance(&mut self, registry: &mut Registry) -> bool {
        let silent_ns = registry.now_ns.saturating_sub(self.spoke_ns);
        if self.parser.partial_head().is_some_and(|has_line| silent_ns > HEAD_NS[usize::from(has_line)]) {
            self.give_up_http(registry);
        }
        let mut is_waiting = self.parser.partial_head().is_some();
        if let Some(mut target) = self.target.take() {
            target.is_complete |= self.has_ended(CALLER)
                || !self.parser.is_http() && silent_ns > TURN_NS && target.fault.server != Delivery::Now;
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

    /// Whether the caller's further bytes come after the end of its connection.
    fn is_cut_off(&self) -> bool {
        self.target.as_ref().is_some_and(|target| {
            (target.is_complete || target.has_struck)
                && !matches!(target.fault.caller, Response::Slices | Response::Reply)
        })
    }

    fn give_up_http(&mut self, registry: &mut Registry) {
        let mut pieces = Vec::new();
        self.parser.give_up(&mut pieces);
        pieces.into_iter().for_each(|piece| self.handle(piece, registry));
    }

    fn handle(&mut self, piece: Piece<'_>, registry: &mut Registry) {
        let (is_cut_off, replies) = (self.is_cut_off(), self.replies);
        match (piece, self.target.as_mut()) {
            (Piece::Call(_) | Piece::Request(..), _) if is_cut_off => self.has_dropped = true,
            (Piece::Call(head), _) => self.begin(head, registry),
            (Piece::Request(bytes, is_payload), target) => {
                if let Some(OpenCall { content, .. }) = self.open.back_mut().filter(|_| is_payload) {
                    content.extend(bytes.iter().take(CONTENT_MAX.saturating_sub(content.len())));
                }
                match target.filter(|target| !target.is_delivered) {
                    Some(Target { fault: Call { server: Delivery::Late, .. }, withheld, .. }) => {
                        withheld.extend(&*bytes);
                        self.output[SERVER].extend(withheld.drain(..withheld.len().saturating_sub(LATE_MAX)));
                    }
                    Some(_) => {}
                    None => self.output[SERVER].extend_from_slice(&bytes),
                }
            }
            (Piece::RequestEnd, Some(target)) => target.is_complete = true,
            (Piece::Reply(_), Some(target)) if target.has_struck => {}
            (Piece::Reply(bytes), Some(target)) if replies >= target.number => target.reply.extend_from_slice(bytes),
            (Piece::Reply(bytes), _) => self.output[CALLER].extend_from_slice(bytes),
            (Piece::Interim, Some(target)) if !target.is_answered => self.output[CALLER].append(&mut target.reply),
            (Piece::Answer(reply), target) => {
                let Some(call) = self.open.pop_front() else { return };
                registry.answered(&call, &reply);
                let Some(target) = target.filter(|target| replies == target.number && target.is_delivered) else {
                    return;
                };
                target.is_answered = true;
                if let Some(Armed { hit: Some(hit), call: its, .. }) = registry.faults.get_mut(&target.id) {
                    (hit.reply, *its) = (Some(reply), Some(call));
                }
            }
            (Piece::ReplyEnd, target) => {
                target
                    .into_iter()
                    .filter(|target| replies == target.number)
                    .for_each(|target| target.length = Some(target.reply.len()));
                self.replies += 1;
            }
            (Piece::RequestEnd | Piece::Interim, _) => {}
        }
    }

    fn begin(&mut self, head: Head, registry: &mut Registry) {
        if let Some((id, fault)) = registry.begin(self.route, &head, self.target.is_none()) {
            let is_delivered = fault.server == Delivery::Now;
            if head.expects_continue && !is_delivered && self.replies == self.calls {
                self.output[CALLER].extend(b"HTTP/1.1 100 Continue\r\n\r\n");
            }
            self.target = Some(Target {
                id,
                fault,
                is_head: head.name.starts_with("HEAD /"),
                number: self.calls,
                is_delivered,
                ..Target::default()
            });
        }
        self.calls += 1;
        let (route, content) = (self.route, head.line.unwrap_or_default().into_bytes());
        self.open.push_back(OpenCall {
            route,
            name: head.name,
            at_ns: registry.now_ns,
            operation: registry.operation,
            during: registry.during.clone(),
            content,
        });
    }

    /// Takes the next steps of a fault. Returns whether it still has the connection.
    fn follow(&mut self, target: &mut Target, Registry { faults, notices, now_ns, .. }: &mut Registry) -> bool {
        let (is_now, is_gone) = (target.fault.server == Delivery::Now, self.has_ended(SERVER));
        let Some(armed @ Armed { hit: Some(_), .. }) = faults.get_mut(&target.id) else {
            // The fault is over. A call that is still withheld is lost, and a caller that is being killed must not learn of it.
            let is_lost = target.has_struck || !is_now || self.has_dropped;
            (target.has_struck, target.is_answered) = (is_lost, true);
            target.end =
                target.end.or((target.fault.caller != Response::Kill || self.has_ended(CALLER)).then_some(End::Reset));
            return is_lost;
        };
        if is_now && is_gone && !target.is_answered {
            armed.hit = None;
            return false;
        }
        let is_due =
            if is_now { target.is_answered } else { target.is_complete && (self.replies >= target.number || is_gone) };
        if !is_due {
            return true;
        }
        armed.call = armed.call.take().or_else(|| self.open.back().cloned());
        let is_held = target.fault.hold.is_some() && !armed.is_released && armed.lifted_ns.is_none();
        notices
            .extend((is_held && !armed.is_held).then_some(CallNotice::Held { id: target.id, caller: self.route.from }));
        (armed.is_held, armed.is_pending) = (is_held, true);
        let hit = armed.hit.as_mut().expect("it has one");
        if is_held {
            // That stands if the caller gives up first.
            hit.got.get_or_insert_with(|| {
                hit.got_ns = *now_ns;
                "no reply".to_owned()
            });
            return true;
        }
        if !target.has_struck
            && let Some(got) = self.respond(target, *now_ns)
        {
            if hit.retry.is_none() {
                (hit.got, hit.got_ns) = (Some(got), *now_ns);
            }
            if matches!(target.fault.caller, Response::Slices | Response::Reply) {
                armed.is_pending = false;
                return false;
            }
            (target.has_struck, target.reply) = (true, Vec::new());
            armed.lifted_ns = armed.lifted_ns.or((target.fault.caller == Response::Kill).then_some(*now_ns));
        }
        let is_late = target.fault.server == Delivery::Late && !is_gone;
        if is_late && !target.is_delivered && (hit.retry.is_some() || armed.lifted_ns.is_some()) {
            self.output[SERVER].extend(std::mem::take(&mut target.withheld));
            (target.is_delivered, hit.late_ns) = (true, Some(*now_ns));
        }
        armed.is_pending = !target.has_struck || is_late && !target.is_answered;
        true
    }

    /// Gives the caller its next part. Returns what it got, in words, once that is all.
    fn respond(&mut self, target: &mut Target, now_ns: u64) -> Option<String> {
        let output = &mut self.output[CALLER];
        let got;
        (got, target.end) = match target.fault.caller {
            Response::Status(status) => {
                output.extend(error_reply(status, target.is_head));
                (status.to_string(), Some(End::Close))
            }
            Response::Bytes(most) => {
                let count =
                    (target.length.unwrap_or(target.reply.len()).saturating_sub(1) as u64).min(most - target.sent);
                output.extend(target.reply.drain(..count as usize));
                target.sent += count;
                (target.sent == most || target.length.is_some()).then_some(())?;
                // A close would make a part of such a body look like all of it.
                (
                    format!("the first {}", counted(target.sent, "byte", "bytes")),
                    Some(if self.parser.is_until_close() { End::Reset } else { End::Close }),
                )
            }
            Response::Slices => {
                if now_ns >= target.due_ns {
                    let count = if target.sent < SINGLE {
                        1
                    } else {
                        target.reply.len().div_ceil((SLICES - target.sent) as usize)
                    };
                    output.extend(target.reply.drain(..count.min(target.reply.len())));
                    (target.sent, target.due_ns) = (target.sent + 1, now_ns + SLICE_NS);
                }
                (target.sent == SLICES || target.length.is_some() && target.reply.is_empty())
                    .then(|| ("the reply in slices".to_owned(), None))?
            }
            Response::Reply => ("the reply".to_owned(), None),
            Response::Silence => ("no reply".to_owned(), None),
            Response::Kill => ("SIGKILL".to_owned(), None),
            Response::Reset => ("a reset".to_owned(), Some(End::Reset)),
            _ => ("a close".to_owned(), Some(End::Close)),
        };
        Some(got)
    }
}

/// A reply with an error as S3 has it. Its clients read the code; others go by the status.
fn error_reply(status: u16, is_head: bool) -> Vec<u8> {
    let (reason, code) = match status {
        429 => ("Too Many Requests", "SlowDown"),
        503 => ("Service Unavailable", "SlowDown"),
        500 => ("Internal Server Error", "InternalError"),
        _ => ("Error", "InternalError"),
    };
    let body = format!("<Error><Code>{code}</Code><Message>injected by temblor</Message></Error>");
    let head = format!(
        "HTTP/1.1 {status} {reason}\r\nContent-Type: application/xml\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len()
    );
    (head + if is_head { "" } else { &body }).into_bytes()
}
