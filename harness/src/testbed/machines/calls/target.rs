//! Tracks the one remote call that a fault hits on a connection: what is withheld, and what the caller gets instead.
//!
//! The connection's relay drives a [`Target`], and the evidence goes to the fault's entry in the [`Registry`]. The
//! relay passes the bytes of both sides through `route_request` and `route_reply`, and sets the public flags as the
//! request and the reply end. Once the fault is due, it calls `respond` until that returns a result, and then `deliver`
//! for a late call. If the fault ends while the target still exists, it calls `handle_fault_end`.

use std::collections::VecDeque;

use temblor_checkers::faults::CallerResult;
use temblor_workloads::faults::{Call, Delivery, Response};

use super::protocols::{Head, OPENING, Turns, UPGRADED};
use super::registry::{ArmedFault, OpenCall, Registry};
use crate::host::text::counted;

/// The `number` of a call on a stream, whose reply has no fixed position.
pub(super) const UNNUMBERED: u64 = u64::MAX;
/// The most bytes that are buffered of a reply.
const REPLY_MAX: usize = 1 << 20;
/// The most bytes that are withheld of a late call. Of a longer call, only the end is late.
const LATE_MAX: usize = 16 << 20;
/// After this many unacknowledged bytes, HTTP/2 flow control may stall the server.
const UNACKNOWLEDGED_MAX: usize = 16 << 10;
/// The number of slices, how many of them are single bytes, and the pause between two, in ns.
const SLICES: u64 = 40;
const SINGLE_BYTE_SLICES: u64 = 16;
const SLICE_NS: u64 = 2_000_000;

/// How one side of a connection ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Close,
    Reset,
}

/// The call that a fault hits.
#[derive(Debug, Default)]
pub(super) struct Target {
    /// The id of the fault.
    pub id: u32,
    /// What the server gets (`server`: the call now, late or never), and what the caller gets (`caller`).
    pub fault: Call,
    /// Whether the call is an HTTP `HEAD` request, whose reply has no body.
    is_head: bool,
    /// The call's position on the connection, from 0. A stream is [`UNNUMBERED`], unless it was hit as part of a turn.
    pub number: u64,
    /// The id of the HTTP/2 stream that carries the reply. Such a connection has turns too, so a fault may hit either.
    pub stream: Option<u32>,
    /// Whether all further HTTP/2 frames of the server are withheld. Header compression spans streams, so no frame may
    /// overtake a withheld one.
    withholds_frames: bool,
    /// Whether the call's work goes on in a turn that has not begun. Until then, the caller gets all replies.
    awaits_turn: bool,
    /// How many bytes of the server have been withheld.
    withheld_bytes: usize,
    /// How many of those the proxy has acknowledged in the caller's place.
    acknowledged_bytes: usize,
    /// The part of the request that is kept from the server until a late call is delivered.
    withheld_request: VecDeque<u8>,
    pub is_request_complete: bool,
    /// Whether the request is, or has been, passed on to the server.
    pub is_delivered: bool,
    /// Whether the call's stream ended without a reply.
    pub is_cancelled: bool,
    /// Whether the caller gave up while the end of the reply was awaited.
    pub is_abandoned: bool,
    /// When the reply began, in ns.
    pub answered_ns: Option<u64>,
    pub is_reply_complete: bool,
    /// The server's bytes that are being withheld. They may go beyond the reply.
    pub reply: Vec<u8>,
    /// The length of the reply within those bytes, once it has ended.
    pub reply_length: Option<usize>,
    /// How much of the reply the caller has got: bytes for `Response::Bytes`, and slices for `Response::Slices`.
    sent: u64,
    /// When the next slice is due, in ns.
    next_slice_ns: u64,
    /// Whether the caller gets nothing more: it has the fault's response, or the fault has left the connection broken.
    pub has_responded: bool,
    /// How the caller's connection then ends; `None` while it stays open.
    pub end: Option<End>,
}

impl Target {
    pub(super) fn new(id: u32, fault: Call, head: &Head, number: u64) -> Self {
        Self {
            id,
            is_head: head.identity.name().starts_with("HEAD /"),
            number: if head.stream.is_some() { UNNUMBERED } else { number },
            stream: head.stream,
            is_delivered: fault.server == Delivery::Now,
            fault,
            ..Self::default()
        }
    }

    /// Handles a later call. If it is the first stream within the turn that is hit, its reply is the one to wait for.
    pub(crate) fn adopt(&mut self, head: &Head, registry: &mut Registry) {
        self.awaits_turn = false;
        if self.stream.is_none() && head.stream.is_some() && self.answered_ns.is_none() {
            self.stream = head.stream;
            if let Some(ArmedFault { hit: Some(hit), .. }) = registry.faults.get_mut(&self.id) {
                hit.full_name.clone_from(&head.identity.full_name);
            }
        }
    }

    /// Waits for the reply to the caller's next turn instead, because only that completes the call's work. For example,
    /// the rows of a PostgreSQL `COPY` follow in a turn of their own.
    pub(crate) fn move_to_next_turn(&mut self) {
        self.number += 1;
        self.awaits_turn = true;
        self.is_request_complete = false;
    }

    /// Follows an upgrade to HTTP/2, after which the reply comes on stream 1 (`UPGRADED`).
    pub(super) fn upgrade(&mut self, [to_caller, to_server]: &mut [Vec<u8>; 2]) {
        self.number = UNNUMBERED;
        self.stream = Some(UPGRADED);
        if let Response::Status(_) = self.fault.caller {
            // The caller must stay with HTTP/1.1 to get its status, so the proxy sends the HTTP/2 preface in its place.
            self.withholds_frames = true;
            to_server.extend(OPENING);
        } else {
            to_caller.append(&mut self.reply);
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.reply.len() > REPLY_MAX
    }

    /// Whether the fault has to wait for the end of the reply.
    pub(crate) fn needs_whole_reply(&self) -> bool {
        // The end would never come if the buffer is full, or if the server waits for the caller's window to grow.
        let is_stalled =
            self.is_full() || self.stream.is_some() && self.passes_reply() && self.withheld_bytes > UNACKNOWLEDGED_MAX;
        self.fault.caller != Response::Slices && !is_stalled && self.sent == 0
    }

    /// Whether the caller gets any of the true reply.
    fn passes_reply(&self) -> bool {
        matches!(self.fault.caller, Response::Bytes(_) | Response::Slices | Response::Reply)
    }

    /// Sends HTTP/2 window updates in the caller's place, so that the server can finish a long reply that the caller
    /// will never see. `turns` is the connection's parser, which builds the frames.
    pub(super) fn acknowledge(&mut self, turns: &Turns, to_server: &mut Vec<u8>) {
        let bytes = self.withheld_bytes - self.acknowledged_bytes;
        let is_due = bytes > UNACKNOWLEDGED_MAX
            && self.fault.server == Delivery::Now
            && !self.passes_reply()
            && !self.is_reply_complete;
        if is_due
            && let Some(stream) = self.stream
            && let Some(frames) = turns.window_update(stream, bytes as u32)
        {
            to_server.extend(frames);
            self.acknowledged_bytes = self.withheld_bytes;
        }
    }

    /// Whether the server must not learn yet that the caller has gone. It might drop a late call, or a reply whose end
    /// the fault still waits for.
    pub(crate) fn awaits_server(&self) -> bool {
        !self.is_reply_complete
            && (self.fault.server == Delivery::Late || self.answered_ns.is_some() && !self.has_responded)
    }

    /// Whether to drop the caller's further bytes, since they come after the fault has ended its connection.
    pub(crate) fn drops_caller_bytes(&self) -> bool {
        if matches!(self.fault.caller, Response::Slices | Response::Reply) {
            return false;
        }

        // A stream's reply may depend on further frames of the caller.
        let needs_caller = self.stream.is_some() && self.fault.server == Delivery::Now && !self.is_reply_complete;
        self.has_responded || self.is_request_complete && !needs_caller
    }

    /// Forwards, withholds or drops bytes of the caller, as `fault.server` demands.
    pub(crate) fn route_request(&mut self, bytes: &[u8], to_server: &mut Vec<u8>) {
        if self.is_delivered {
            to_server.extend_from_slice(bytes);
        } else if self.fault.server == Delivery::Late {
            self.withheld_request.extend(bytes);
            to_server.extend(self.withheld_request.drain(..self.withheld_request.len().saturating_sub(LATE_MAX)));
        }
    }

    /// Lets a late call arrive.
    pub(super) fn deliver(&mut self, to_server: &mut Vec<u8>) {
        to_server.extend(std::mem::take(&mut self.withheld_request));
        self.is_delivered = true;
    }

    /// Records that the next bytes of the server are an HTTP/2 frame of the reply.
    pub(crate) fn begin_frame(&mut self, is_last: bool, now_ns: u64) {
        self.answered_ns.get_or_insert(now_ns);
        // Withhold as early as possible, since gRPC only retries by itself if it has seen nothing of the reply. But a
        // caller may need replies to finish its request.
        self.withholds_frames |= is_last || self.is_request_complete;
    }

    /// Forwards bytes of the server that belong to earlier calls, and withholds the rest. `replies_ended` counts the
    /// replies that have ended on the connection.
    pub(crate) fn route_reply(&mut self, bytes: &[u8], replies_ended: u64, to_caller: &mut Vec<u8>) {
        if self.has_responded {
            return;
        }
        // For an `UNNUMBERED` call the first comparison is always true, so `withholds_frames` alone decides.
        if replies_ended < self.number && !self.withholds_frames || self.awaits_turn {
            return to_caller.extend_from_slice(bytes);
        }

        self.withheld_bytes += bytes.len();
        self.reply.extend_from_slice(bytes);
        if !self.passes_reply() {
            self.reply.truncate(REPLY_MAX);
        }
    }

    /// Records the status of the server's reply in the fault's evidence.
    pub(crate) fn record_answer(&mut self, call: OpenCall, status: String, registry: &mut Registry) {
        if !self.is_delivered {
            return;
        }
        self.answered_ns.get_or_insert(registry.now_ns);
        if let Some(ArmedFault { hit: Some(hit), call: hit_call, .. }) = registry.faults.get_mut(&self.id) {
            hit.reply = Some(status);
            *hit_call = Some(call);
        }
    }

    /// Handles the end of the fault. Returns whether the connection can't go on, because bytes were dropped or faked.
    pub(crate) fn handle_fault_end(&mut self, has_dropped_calls: bool, has_caller_ended: bool) -> bool {
        let has_dropped_reply = self.acknowledged_bytes > 0 || self.withheld_bytes > REPLY_MAX && !self.passes_reply();
        self.has_responded |= self.fault.server != Delivery::Now || has_dropped_calls || has_dropped_reply;
        self.is_reply_complete = true;

        // The connection ends with a reset, except that a caller that is being killed must not notice anything.
        if self.fault.caller != Response::Kill || has_caller_ended {
            self.end.get_or_insert(End::Reset);
        }
        self.has_responded
    }

    /// Gives the caller the next part of the fault's response. Returns what it got, once that is all. `is_until_close`
    /// is whether only the end of the connection marks the end of the reply.
    pub(crate) fn respond(&mut self, output: &mut Vec<u8>, now_ns: u64, is_until_close: bool) -> Option<CallerResult> {
        let (got, end) = match self.fault.caller {
            Response::Status(status) => {
                output.extend(error_reply(status, self.is_head));
                (CallerResult::Error(status.to_string()), Some(End::Close))
            }
            Response::Bytes(max_bytes) => {
                if !self.send_prefix(output, max_bytes) {
                    return None;
                }
                // A close would make a part of such a body look like all of it.
                let end = if is_until_close { End::Reset } else { End::Close };
                (CallerResult::Error(format!("the first {}", counted(self.sent, "byte", "bytes"))), Some(end))
            }
            Response::Slices => {
                if !self.send_slice(output, now_ns) {
                    return None;
                }
                (CallerResult::Slices, None)
            }
            // These three send nothing here. For `Reply`, the relay then forwards the withheld bytes.
            Response::Reply => (CallerResult::Reply, None),
            Response::Silence => (CallerResult::NoReply, None),
            Response::Kill => (CallerResult::Killed, None),
            Response::Reset => (CallerResult::Error("a reset".to_owned()), Some(End::Reset)),
            _ => (CallerResult::Error("a close".to_owned()), Some(End::Close)),
        };
        self.end = end;
        Some(got)
    }

    /// Sends up to `max_bytes` bytes of the reply in total, but never its last one. Returns whether no more will be
    /// sent.
    fn send_prefix(&mut self, output: &mut Vec<u8>, max_bytes: u64) -> bool {
        let available = self.reply_length.unwrap_or(self.reply.len()).saturating_sub(1);
        let count = (available as u64).min(max_bytes - self.sent);
        output.extend(self.reply.drain(..count as usize));
        self.sent += count;
        self.sent == max_bytes || self.reply_length.is_some()
    }

    /// Sends the next slice if it is due: first single bytes, then equal parts. Returns whether that was the last one.
    fn send_slice(&mut self, output: &mut Vec<u8>, now_ns: u64) -> bool {
        if now_ns >= self.next_slice_ns {
            let count = if self.sent < SINGLE_BYTE_SLICES {
                1
            } else {
                self.reply.len().div_ceil((SLICES - self.sent) as usize)
            };
            output.extend(self.reply.drain(..count.min(self.reply.len())));
            self.sent += 1;
            self.next_slice_ns = now_ns + SLICE_NS;
        }
        self.sent == SLICES || self.reply_length.is_some() && self.reply.is_empty()
    }
}

/// An HTTP error reply in the format of S3. Clients of S3 read the code in the body; others go by the status.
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
