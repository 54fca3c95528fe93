//! The call that a fault hits: what is kept from each side, and what the caller gets instead.

use std::collections::VecDeque;

use temblor_checkers::faults::CallerResult;
use temblor_workloads::faults::{Call, Delivery, Response};

use super::protocols::{Head, OPENING, Turns, UPGRADED};
use super::registry::{Armed, OpenCall, Registry};
use crate::host::text::counted;

/// The most bytes that wait of a reply and of a late call. Of a longer call, only the end is late.
const REPLY_MAX: usize = 1 << 20;
const LATE_MAX: usize = 16 << 20;
/// A server of HTTP/2 may stop after so many bytes, until it learns that the caller has them.
const WINDOW: usize = 16 << 10;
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
pub(super) struct Target {
    pub id: u32,
    pub fault: Call,
    is_head: bool,
    /// Its position on the connection, from 0. A stream has none, which is `u64::MAX`, unless it was hit as a part of its turn.
    pub number: u64,
    pub stream: Option<u32>,
    /// Whether the server's frames wait. Headers are compressed across streams, so all wait behind one that does.
    withholds_frames: bool,
    /// Whether its work goes on in a turn that has not begun. Until then, the caller gets all replies.
    awaits_turn: bool,
    /// The bytes that the server has sent since, and how many of them the proxy has acknowledged in the caller's place.
    received: usize,
    acknowledged: usize,
    /// What the server has not got of a late call.
    withheld: VecDeque<u8>,
    pub is_complete: bool,
    pub is_delivered: bool,
    pub is_cancelled: bool,
    /// Whether the caller gave up while the end of the reply was awaited.
    pub is_abandoned: bool,
    /// When its reply began, in ns, and whether that has ended.
    pub answered_ns: Option<u64>,
    pub is_done: bool,
    /// What the server has sent since, and how much of it is the reply, once that has ended.
    pub reply: Vec<u8>,
    pub length: Option<usize>,
    /// The bytes or slices that the caller has got, and when the next slice is due, in ns.
    sent: u64,
    due_ns: u64,
    /// Once the caller gets nothing more: how its connection ends, unless it stays silent.
    pub has_struck: bool,
    pub end: Option<End>,
}

impl Target {
    pub fn new(id: u32, fault: Call, head: &Head, number: u64) -> Self {
        Self {
            id,
            is_head: head.identity.name().starts_with("HEAD /"),
            number: if head.stream.is_some() { u64::MAX } else { number },
            stream: head.stream,
            is_delivered: fault.server == Delivery::Now,
            fault,
            ..Self::default()
        }
    }

    /// Takes a call that begins. If it is the first stream within the turn that is hit, its reply is the one to wait for.
    pub fn adopt(&mut self, head: &Head, registry: &mut Registry) {
        self.awaits_turn = false;
        if self.stream.is_none() && head.stream.is_some() && self.answered_ns.is_none() {
            self.stream = head.stream;
            if let Some(Armed { hit: Some(hit), .. }) = registry.faults.get_mut(&self.id) {
                hit.full_name.clone_from(&head.identity.full_name);
            }
        }
    }

    /// Its work goes on in the caller's next turn, so the reply to that is the one to wait for.
    pub fn move_to_next_turn(&mut self) {
        (self.number, self.awaits_turn, self.is_complete) = (self.number + 1, true, false);
    }

    /// Its reply comes on a stream of HTTP/2. A caller that is to get a status must not learn of that.
    pub fn upgrade(&mut self, [to_caller, to_server]: &mut [Vec<u8>; 2]) {
        (self.number, self.stream) = (u64::MAX, Some(UPGRADED));
        if let Response::Status(_) = self.fault.caller {
            self.withholds_frames = true;
            to_server.extend(OPENING);
        } else {
            to_caller.append(&mut self.reply);
        }
    }

    pub fn is_full(&self) -> bool {
        self.reply.len() > REPLY_MAX
    }

    /// Whether the fault has to wait for the end of the reply.
    pub fn needs_whole_reply(&self) -> bool {
        let is_stalled = self.is_full() || self.stream.is_some() && self.passes_reply() && self.received > WINDOW;
        self.fault.caller != Response::Slices && !is_stalled && self.sent == 0
    }

    /// Whether the caller gets any of the true reply.
    fn passes_reply(&self) -> bool {
        matches!(self.fault.caller, Response::Bytes(_) | Response::Slices | Response::Reply)
    }

    /// Lets a server of HTTP/2 finish a long reply that the caller will never see.
    pub fn acknowledge(&mut self, turns: &Turns, to_server: &mut Vec<u8>) {
        let bytes = self.received - self.acknowledged;
        let is_due = bytes > WINDOW && self.fault.server == Delivery::Now && !self.passes_reply() && !self.is_done;
        if let Some(frames) =
            self.stream.filter(|_| is_due).and_then(|stream| turns.window_update(stream, bytes as u32))
        {
            to_server.extend(frames);
            self.acknowledged = self.received;
        }
    }

    /// Whether the server must not learn yet that the caller has gone.
    pub fn awaits_server(&self) -> bool {
        !self.is_done && (self.fault.server == Delivery::Late || self.answered_ns.is_some() && !self.has_struck)
    }

    /// Whether the caller's further bytes come after the end of its connection. A stream's reply may depend on them.
    pub fn cuts_off_caller(&self) -> bool {
        let needs_caller = self.stream.is_some() && self.fault.server == Delivery::Now && !self.is_done;
        (self.is_complete && !needs_caller || self.has_struck)
            && !matches!(self.fault.caller, Response::Slices | Response::Reply)
    }

    pub fn take_request(&mut self, bytes: &[u8], to_server: &mut Vec<u8>) {
        if self.is_delivered {
            to_server.extend_from_slice(bytes);
        } else if self.fault.server == Delivery::Late {
            self.withheld.extend(bytes);
            to_server.extend(self.withheld.drain(..self.withheld.len().saturating_sub(LATE_MAX)));
        }
    }

    /// Lets a late call arrive.
    pub fn deliver(&mut self, to_server: &mut Vec<u8>) {
        to_server.extend(std::mem::take(&mut self.withheld));
        self.is_delivered = true;
    }

    /// The next bytes of the server are a frame of its reply.
    pub fn begin_frame(&mut self, is_last: bool, now_ns: u64) {
        self.answered_ns.get_or_insert(now_ns);
        // gRPC only retries by itself if it has seen nothing of the reply. But a caller may need replies to finish its request.
        self.withholds_frames |= is_last || self.is_complete;
    }

    /// Takes bytes of the server, which has ended so many replies.
    pub fn take_reply(&mut self, bytes: &[u8], replies: u64, to_caller: &mut Vec<u8>) {
        if self.has_struck {
            return;
        }
        if replies < self.number && !self.withholds_frames || self.awaits_turn {
            return to_caller.extend_from_slice(bytes);
        }
        self.received += bytes.len();
        self.reply.extend_from_slice(bytes);
        if !self.passes_reply() {
            self.reply.truncate(REPLY_MAX);
        }
    }

    /// Takes the status of its reply.
    pub fn take_answer(&mut self, call: OpenCall, reply: String, registry: &mut Registry) {
        if !self.is_delivered {
            return;
        }
        self.answered_ns.get_or_insert(registry.now_ns);
        if let Some(Armed { hit: Some(hit), call: its, .. }) = registry.faults.get_mut(&self.id) {
            (hit.reply, *its) = (Some(reply), Some(call));
        }
    }

    /// Its fault is over. Returns whether the connection is lost.
    pub fn outlive_fault(&mut self, has_dropped_calls: bool, has_caller_ended: bool) -> bool {
        let has_dropped_reply = self.acknowledged > 0 || self.received > REPLY_MAX && !self.passes_reply();
        self.has_struck |= self.fault.server != Delivery::Now || has_dropped_calls || has_dropped_reply;
        self.is_done = true;
        // A caller that is being killed must not learn of it.
        self.end = self.end.or((self.fault.caller != Response::Kill || has_caller_ended).then_some(End::Reset));
        self.has_struck
    }

    /// Gives the caller its next part. Returns what it got, once that is all.
    pub fn respond(&mut self, output: &mut Vec<u8>, now_ns: u64, is_until_close: bool) -> Option<CallerResult> {
        let got;
        (got, self.end) = match self.fault.caller {
            Response::Status(status) => {
                output.extend(error_reply(status, self.is_head));
                (CallerResult::Error(status.to_string()), Some(End::Close))
            }
            Response::Bytes(most) => {
                let count = (self.length.unwrap_or(self.reply.len()).saturating_sub(1) as u64).min(most - self.sent);
                output.extend(self.reply.drain(..count as usize));
                self.sent += count;
                (self.sent == most || self.length.is_some()).then_some(())?;
                // A close would make a part of such a body look like all of it.
                (
                    CallerResult::Error(format!("the first {}", counted(self.sent, "byte", "bytes"))),
                    Some(if is_until_close { End::Reset } else { End::Close }),
                )
            }
            Response::Slices => {
                if now_ns >= self.due_ns {
                    let count =
                        if self.sent < SINGLE { 1 } else { self.reply.len().div_ceil((SLICES - self.sent) as usize) };
                    output.extend(self.reply.drain(..count.min(self.reply.len())));
                    (self.sent, self.due_ns) = (self.sent + 1, now_ns + SLICE_NS);
                }
                (self.sent == SLICES || self.length.is_some() && self.reply.is_empty())
                    .then_some((CallerResult::Slices, None))?
            }
            Response::Reply => (CallerResult::Reply, None),
            Response::Silence => (CallerResult::NoReply, None),
            Response::Kill => (CallerResult::Killed, None),
            Response::Reset => (CallerResult::Error("a reset".to_owned()), Some(End::Reset)),
            _ => (CallerResult::Error("a close".to_owned()), Some(End::Close)),
        };
        Some(got)
    }
}

/// A reply with an error as S3 has it. Its clients read the code; others go by the status.
fn error_reply(status: u16, is_head: bool) -> Vec<u8> {
    let (reason, code) = match status {
        409 => ("Conflict", "ConditionalRequestConflict"),
        412 => ("Precondition Failed", "PreconditionFailed"),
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
