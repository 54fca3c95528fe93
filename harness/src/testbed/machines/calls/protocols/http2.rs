//! Finds the remote calls in a cleartext HTTP/2 connection (RFC 9113), so that a fault can hit a single one.
//!
//! Each stream is a call. In a stream that the caller leaves open, as with gRPC streaming, each message is a call too:
//! the caller's data, up to the server's next data. The parser only reads. It emits every byte unchanged as an
//! [`Event`], between other events that mark where calls and replies begin and end. A `side` is the index of the
//! sender: [`CALLER`], or else the server.
//!
//! The proxy's parser calls `Http2::feed` repeatedly with the bytes of either side. A call yields `Event::Call`, and
//! then these [`StreamEvent`]s: `Payload` (request data), `RequestEnd`, `ReplyFrame` (before each frame of the reply),
//! and `Answer` (with the final status) or `Cancelled`.

use std::collections::BTreeMap;
use std::fmt;

use loona_hpack::Decoder;

use super::identity::{Identity, MESSAGE_SUFFIX};
use super::{CALLER, Event, Head, StreamEvent, names};

/// The bytes before the caller's first frame, and those of a frame's header.
const PREFACE_LENGTH: usize = 24;
const FRAME_HEADER_LENGTH: usize = 9;
/// The stream that answers a request for an upgrade.
pub(in crate::testbed::machines::calls) const UPGRADED: u32 = 1;
/// What a caller sends first: the preface, and a frame without settings.
pub(in crate::testbed::machines::calls) const OPENING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const PUSH_PROMISE: u8 = 5;
const CONTINUATION: u8 = 9;
const WINDOW_UPDATE: u8 = 8;
/// A message within a stream is a call too. It goes by the id of its stream with this bit, which no real one has.
const MESSAGE_BIT: u32 = 1 << 31;
/// Flags of frames.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
const PRIORITY: u8 = 32;
/// Parsing gives up beyond these limits: the bytes of a header block, those of the HPACK table, and open streams.
const BLOCK_MAX: usize = 256 << 10;
const TABLE_MAX: usize = 1 << 20;
const OPEN_MAX: usize = 10_000;
/// The most headers that are kept of a block, and the most bytes of each.
const FIELDS_MAX: usize = 200;
const FIELD_MAX: usize = 2_048;
const GRPC_STATUSES: &str = "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED \
    RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED";

/// The parser of one connection.
#[derive(Debug)]
pub(super) struct Http2 {
    sides: [Side; 2],
    /// The streams whose replies have not ended.
    open_streams: BTreeMap<u32, Stream>,
    /// The highest stream that the caller has opened.
    highest_stream: u32,
}

#[derive(Debug)]
struct Stream {
    /// The name of the stream's call.
    name: String,
    /// The latest gRPC or HTTP status of the reply.
    status: String,
    /// Whether the caller has sent data and left the stream open, and has got no data since.
    has_unanswered_message: bool,
}

/// The state of the frames that one side sends.
#[derive(Default)]
struct Side {
    /// The bytes so far of the next frame's header.
    header: Vec<u8>,
    /// The frame whose payload is coming, and how much of that is left.
    frame: Option<(Frame, usize)>,
    /// The payload so far of a frame with HTTP headers.
    payload: Vec<u8>,
    /// The block of HTTP headers so far, which may span several frames, with the first of them.
    block: Option<(Frame, Vec<u8>)>,
    /// The HPACK decoder, whose table spans all streams.
    decoder: Decoder<'static>,
}

#[derive(Clone, Copy, Debug)]
struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
}

/// The names and values of decoded HTTP headers.
type Fields = Vec<(String, Vec<u8>)>;

/// How far a block of HTTP headers has been read.
enum HeaderBlock {
    Incomplete,
    Complete { first: Frame, fields: Fields },
}

impl fmt::Debug for Side {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Side").field("frame", &self.frame).finish_non_exhaustive()
    }
}

impl Frame {
    fn ends_stream(self) -> bool {
        self.kind == RST_STREAM || matches!(self.kind, DATA | HEADERS) && self.flags & END_STREAM != 0
    }

    fn has_headers(self) -> bool {
        matches!(self.kind, HEADERS | PUSH_PROMISE | CONTINUATION)
    }
}

impl Http2 {
    pub(super) fn new() -> Self {
        let mut sides = <[Side; 2]>::default();
        // Skip the preface as if it were the payload of a frame of an unknown type.
        sides[CALLER].frame = Some((Frame { kind: u8::MAX, flags: 0, stream: 0 }, PREFACE_LENGTH));
        for side in &mut sides {
            side.decoder.set_max_allowed_table_size(TABLE_MAX);
        }
        Self { sides, open_streams: BTreeMap::new(), highest_stream: 0 }
    }

    /// A parser for a connection that began as the HTTP/1.1 request with this name, whose reply comes on stream 1
    /// (RFC 7540, section 3.2).
    pub(crate) fn upgraded(name: &str) -> Self {
        let stream = Stream { name: name.to_owned(), status: String::new(), has_unanswered_message: false };
        Self { open_streams: [(UPGRADED, stream)].into(), highest_stream: UPGRADED, ..Self::new() }
    }

    /// Emits the bytes of a side up to the end of a frame. Returns how many; `None` if they can't be read as HTTP/2.
    pub(super) fn feed<'b>(&mut self, side: usize, bytes: &'b [u8], events: &mut Vec<Event<'b>>) -> Option<usize> {
        // Split the bytes into the rest of a frame's header, up to `payload_start`, and payload.
        let sender = &mut self.sides[side];
        let payload_start = if sender.frame.is_some() { 0 } else { sender.read_header(bytes) };
        let Some((frame, payload_left)) = sender.frame.take() else {
            events.push(bytes_event(side, &bytes[..payload_start]));
            return Some(payload_start);
        };
        let payload = &bytes[payload_start..bytes.len().min(payload_start + payload_left)];
        if payload.len() < payload_left {
            sender.frame = Some((frame, payload_left - payload.len()));
        }

        // A HEADERS frame counts as completed only with its last CONTINUATION.
        let mut completed = None;
        if frame.has_headers() {
            if let HeaderBlock::Complete { first, fields } = sender.read_block(frame, payload)?
                && first.kind == HEADERS
            {
                self.read_fields(side, first.stream, &fields, events)?;
                completed = Some(first);
            }
        } else if sender.frame.is_none() {
            completed = Some(frame);
        }

        // These events precede the bytes, so that a fault can withhold them. `payload_start > 0` means that the frame's
        // header has just been completed, so each frame is announced once.
        match frame.kind {
            DATA if side == CALLER => events.push(Event::Stream(frame.stream, StreamEvent::Payload(payload))),
            DATA | HEADERS | RST_STREAM if side != CALLER && payload_start > 0 => {
                events.push(Event::Stream(frame.stream, StreamEvent::ReplyFrame { is_last: frame.ends_stream() }));
            }
            _ => {}
        }
        self.begin_message(side, frame, payload, events);

        let consumed = payload_start + payload.len();
        events.push(bytes_event(side, &bytes[..consumed]));

        if let Some(completed) = completed {
            events.extend(self.end_message(side, completed));
            if completed.ends_stream()
                && let Some(event) = self.end_stream(side, completed)
            {
                events.push(Event::Stream(frame.stream, event));
            }
        }
        Some(consumed)
    }

    /// Forges frames that let the server send `bytes` more on a stream, for a reply that a fault withholds from the
    /// caller. Returns `None` while the caller is within a frame, since they can't be inserted there.
    pub(crate) fn window_update(&self, stream: u32, bytes: u32) -> Option<Vec<u8>> {
        let Side { header, frame, block, .. } = &self.sides[CALLER];
        if !header.is_empty() || frame.is_some() || block.is_some() {
            return None;
        }

        // Both windows have to grow: that of the connection, which is stream 0, and that of the stream.
        // Each frame has the length 4, its type, no flags, the stream id, and the increment.
        let frames = [0, stream & !MESSAGE_BIT]
            .map(|id| [&[0, 0, 4, WINDOW_UPDATE, 0][..], &id.to_be_bytes(), &bytes.to_be_bytes()].concat());
        Some(frames.concat())
    }

    /// Adds the events of a message that come before these bytes of a frame.
    fn begin_message<'b>(&mut self, side: usize, frame: Frame, payload: &'b [u8], events: &mut Vec<Event<'b>>) {
        if frame.kind != DATA {
            return;
        }
        let Some(stream) = self.open_streams.get_mut(&frame.stream) else { return };
        let id = frame.stream | MESSAGE_BIT;

        if side == CALLER && !frame.ends_stream() && !stream.has_unanswered_message {
            stream.has_unanswered_message = true;
            let identity =
                Identity { full_name: Some(format!("{}{MESSAGE_SUFFIX}", stream.name)), ..Identity::default() };
            events.push(Event::Call(Head { identity, stream: Some(id), ..Head::default() }));
        }
        if stream.has_unanswered_message {
            let event =
                if side == CALLER { StreamEvent::Payload(payload) } else { StreamEvent::ReplyFrame { is_last: true } };
            events.push(Event::Stream(id, event));
        }
    }

    /// The event of a message after a whole frame. If the stream ends before any reply, it was no call of its own.
    fn end_message(&mut self, side: usize, frame: Frame) -> Option<Event<'static>> {
        let stream = self.open_streams.get_mut(&frame.stream).filter(|stream| stream.has_unanswered_message)?;
        let event = match frame.kind {
            DATA if side != CALLER => StreamEvent::Answer("a message".to_owned()),
            _ if frame.ends_stream() => StreamEvent::Cancelled,
            _ => return None,
        };
        stream.has_unanswered_message = false;
        Some(Event::Stream(frame.stream | MESSAGE_BIT, event))
    }

    /// Handles a complete block of headers: the caller's begins a call, and the server's may have its status. Returns
    /// `None` if a request has no method, or too many streams are open.
    fn read_fields(&mut self, side: usize, stream: u32, fields: &Fields, events: &mut Vec<Event<'_>>) -> Option<()> {
        if side == CALLER && stream > self.highest_stream {
            self.highest_stream = stream;
            let headers = Vec::from_iter(fields.iter().map(|(name, value)| httparse::Header { name, value }));
            let method = field_text(fields, ":method")?;
            let target = field_text(fields, ":path").unwrap_or("/");
            let line = Some(format!("{method} {}", names::path(target)));
            let identity = names::of_stream(method, target, &headers);
            self.open_streams.insert(
                stream,
                Stream { name: identity.name().to_owned(), status: String::new(), has_unanswered_message: false },
            );
            events.push(Event::Call(Head { identity, line, stream: Some(stream), ..Head::default() }));
        } else if side != CALLER
            && let Some(open) = self.open_streams.get_mut(&stream)
            && let Some(status) = reply_status(fields)
        {
            open.status = status;
        }

        if self.open_streams.len() > OPEN_MAX { None } else { Some(()) }
    }

    /// The event for the frame with which a side ends a stream.
    fn end_stream(&mut self, side: usize, frame: Frame) -> Option<StreamEvent<'static>> {
        if side == CALLER && frame.kind != RST_STREAM {
            return Some(StreamEvent::RequestEnd);
        }
        let status = self.open_streams.remove(&frame.stream)?.status;
        Some(match frame.kind {
            RST_STREAM if side == CALLER => StreamEvent::Cancelled,
            RST_STREAM => StreamEvent::Answer("RST_STREAM".to_owned()),
            _ => StreamEvent::Answer(status),
        })
    }
}

impl Side {
    /// Returns how many of these bytes belong to the header of the next frame.
    fn read_header(&mut self, bytes: &[u8]) -> usize {
        let count = bytes.len().min(FRAME_HEADER_LENGTH - self.header.len());
        self.header.extend(&bytes[..count]);
        // A header has a 24-bit length, the type, the flags, and a reserved bit before the 31-bit stream id.
        if let Some(&[a, b, c, kind, flags, ref stream @ ..]) = self.header.first_chunk::<FRAME_HEADER_LENGTH>() {
            let frame = Frame { kind, flags, stream: u32::from_be_bytes(*stream) & (u32::MAX >> 1) };
            self.frame = Some((frame, u32::from_be_bytes([0, a, b, c]) as usize));
            self.header.clear();
        }
        count
    }

    /// Consumes payload of a frame with HTTP headers. Returns `None` if their block is malformed or too long.
    fn read_block(&mut self, frame: Frame, bytes: &[u8]) -> Option<HeaderBlock> {
        self.payload.extend(bytes);
        let (_, block) = self.block.get_or_insert((frame, Vec::new()));
        if block.len() + self.payload.len() > BLOCK_MAX {
            return None;
        }
        if self.frame.is_some() {
            return Some(HeaderBlock::Incomplete);
        }

        block.extend(fragment(frame, &std::mem::take(&mut self.payload))?);
        if frame.flags & END_HEADERS == 0 {
            return Some(HeaderBlock::Incomplete);
        }

        let (first, block) = self.block.take()?;
        let mut fields = Vec::new();
        let result = self.decoder.decode_with_cb(&block, |name, value| {
            if fields.len() < FIELDS_MAX && name.len() <= FIELD_MAX {
                fields
                    .push((String::from_utf8_lossy(&name).into_owned(), value[..value.len().min(FIELD_MAX)].to_vec()));
            }
        });
        result.ok()?;
        Some(HeaderBlock::Complete { first, fields })
    }
}

/// The event that passes on these bytes of a side.
fn bytes_event(side: usize, bytes: &[u8]) -> Event<'_> {
    if side == CALLER { Event::Request(bytes) } else { Event::Reply(bytes) }
}

fn field_text<'f>(fields: &'f Fields, wanted: &str) -> Option<&'f str> {
    let (_, value) = fields.iter().find(|(name, _)| name == wanted)?;
    str::from_utf8(value).ok()
}

/// The name of the gRPC status in a reply's headers, or else the HTTP status.
fn reply_status(fields: &Fields) -> Option<String> {
    if let Some(code) = field_text(fields, "grpc-status").and_then(|text| text.parse().ok()) {
        return Some(GRPC_STATUSES.split(' ').nth(code).unwrap_or("UNKNOWN").to_owned());
    }
    let code: usize = field_text(fields, ":status")?.parse().ok()?;
    Some(code.to_string())
}

/// The compressed headers in the payload of a frame, without padding, priority or promised stream.
fn fragment(frame: Frame, mut payload: &[u8]) -> Option<&[u8]> {
    if frame.kind != CONTINUATION && frame.flags & PADDED != 0 {
        let (padding, rest) = payload.split_first()?;
        payload = &rest[..rest.len().checked_sub((*padding).into())?];
    }
    match frame.kind {
        HEADERS if frame.flags & PRIORITY != 0 => payload.get(5..),
        PUSH_PROMISE => payload.get(4..),
        _ => Some(payload),
    }
}
