//! Finds the remote calls in the bytes of a connection, so that a fault can hit one.
//!
//! The [`Parser`] assumes HTTP/1.1. Once that fails, it hands over to [`Turns`], which treats the bytes that the caller
//! sends until the server replies as one call. Either way the output is a series of [`Event`]s: every byte, in its
//! order, and marks where calls and replies begin and end.
//!
//! Faults select calls by name, and a name may come from the body, as in GraphQL. So a request is held back until its
//! name is known.
//!
//! The proxy passes each side's bytes to `Parser::request` or `Parser::reply`. It calls `flush` when a side closes, or
//! when bytes have been held back for too long. A simple HTTP call yields `Call`, `Payload`, `Request`, `RequestEnd`,
//! `Reply` (the head), `Answer`, `Reply` (the body) and `ReplyEnd`.

mod databases;
mod framing;
mod http2;
mod identity;
mod names;
mod payload;
mod postgres;
mod progress;
mod redis;
mod sql;
mod turns;

use std::collections::VecDeque;

use httparse::{EMPTY_HEADER, Request, Response, Status};

use framing::{Body, values};
pub(super) use http2::{OPENING, UPGRADED};
pub(crate) use identity::Identity;
pub(super) use payload::likeness;
pub(super) use turns::Turns;

/// The indexes of the two sides of a connection.
pub(super) const CALLER: usize = 0;
pub(super) const SERVER: usize = 1;
/// Beyond these, a connection is not treated as HTTP: the bytes of a head, its headers, the letters of a method, and
/// open calls.
const HEAD_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 200;
const METHOD_MAX: usize = 12;
const OPEN_MAX: usize = 4_096;
/// The longest body that is read for its call's name and shape (a hash of its structure, without the values).
const BODY_MAX: usize = 32 << 10;

/// A call that begins.
#[derive(Debug, Default)]
pub(super) struct Head {
    /// The call's names, and whether it may write.
    pub identity: Identity,
    /// For HTTP, the method with the actual path. That is only compared, and never recorded.
    pub line: Option<String>,
    /// For HTTP/2, the call's stream.
    pub stream: Option<u32>,
    /// Whether the caller waits for `100 Continue` before it sends the body.
    pub expects_continue: bool,
    /// A hash that the call shares with its retry, if their bytes may differ.
    pub fingerprint: Option<u64>,
}

/// The output of the parser.
#[derive(Debug)]
pub(super) enum Event<'b> {
    /// A call begins.
    Call(Head),
    /// Bytes of the caller, to be forwarded.
    Request(&'b [u8]),
    /// The part of a request's bytes that is content rather than framing, for recognizing retries.
    Payload(&'b [u8]),
    /// A later part of the turn may write, whatever its first part does.
    Writes,
    RequestEnd,
    /// Bytes of the server.
    Reply(&'b [u8]),
    /// The server's bytes since the last reply were an interim reply, such as `100 Continue`.
    Interim,
    /// The server has switched to HTTP/2, where the reply follows on a stream.
    Upgraded,
    /// The server's next bytes answer the open call, but its work is only done after the caller's next turn.
    ContinuesInNextTurn,
    /// A reply has begun, with this status.
    Answer(String),
    ReplyEnd,
    /// What happens on a stream of HTTP/2. Its connection has turns too.
    Stream(u32, StreamEvent<'b>),
}

#[derive(Debug)]
pub(super) enum StreamEvent<'b> {
    Payload(&'b [u8]),
    RequestEnd,
    /// The next bytes of the server belong to the stream's reply.
    ReplyFrame {
        is_last: bool,
    },
    /// The stream's reply has ended with this status.
    Answer(String),
    Cancelled,
}

/// The consumer of the events.
pub(super) type Sink<'s> = dyn FnMut(Event<'_>) + 's;

/// What the parser holds back of a request, until it knows the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Partial {
    FirstLine,
    Head,
    Body,
    /// The beginning of a turn.
    Turn,
}

/// The parser of one connection, for both directions.
#[derive(Debug, Default)]
pub(super) struct Parser {
    /// The parser that has taken over, once the connection is not HTTP/1.1.
    turns: Option<Turns>,
    /// The number of the workload's operation during which the caller last sent bytes. Turns are counted within it.
    operation: u64,
    /// By side: the bytes of an incomplete head (start line and headers).
    heads: [Vec<u8>; 2],
    /// By side: the progress of the body that is being read.
    bodies: [Option<Body>; 2],
    /// The request that is held back until its body has been read.
    held_request: Option<HeldRequest>,
    /// The methods of the calls without a reply.
    unanswered_methods: VecDeque<String>,
    /// Whether the caller has sent an HTTP request on this connection.
    has_had_request: bool,
}

/// A request that is held back because its body may name the call. `bytes` is all of it so far, and `payload` is the
/// body without framing.
#[derive(Debug)]
struct HeldRequest {
    head: Head,
    is_graphql: bool,
    bytes: Vec<u8>,
    payload: Vec<u8>,
}

impl Head {
    pub(crate) fn is_http1(&self) -> bool {
        self.line.is_some() && self.stream.is_none()
    }
}

impl Parser {
    /// Which part of a request the parser is waiting for, while it holds bytes back.
    pub(crate) fn partial(&self) -> Option<Partial> {
        match &self.heads[CALLER][..] {
            [] if self.turns.as_ref().is_some_and(Turns::holds_request) => Some(Partial::Turn),
            [] => self.held_request.as_ref().map(|_| Partial::Body),
            head if head.trim_ascii_start().contains(&b'\n') => Some(Partial::Head),
            _ => Some(Partial::FirstLine),
        }
    }

    /// Whether only the end of the connection ends the present reply.
    pub(crate) fn is_until_close(&self) -> bool {
        matches!(self.bodies[SERVER], Some(Body::UntilClose))
    }

    pub(crate) fn is_http(&self) -> bool {
        self.turns.is_none()
    }

    pub(super) fn turns(&self) -> Option<&Turns> {
        self.turns.as_ref()
    }

    /// Emits the bytes that are held back, without waiting for the rest of their request.
    pub(super) fn flush(&mut self, sink: &mut Sink<'_>) {
        match self.partial() {
            Some(Partial::Body) => self.release_request(sink),
            Some(Partial::FirstLine | Partial::Head) => self.switch_to_turns(sink),
            Some(Partial::Turn) | None => {}
        }
        if let Some(turns) = &mut self.turns {
            turns.flush(sink);
        }
    }

    /// Parses bytes of the caller, during the operation with this number.
    pub(super) fn request(&mut self, mut bytes: &[u8], operation: u64, sink: &mut Sink<'_>) {
        self.operation = operation;
        while !bytes.is_empty() && self.is_http() {
            let has_body = self.bodies[CALLER].is_some();
            let consumed = if has_body { self.request_body(bytes, sink) } else { self.request_head(bytes, sink) };
            if self.bodies[CALLER].take_if(|body| body.is_complete()).is_some() {
                self.release_request(sink);
                sink(Event::RequestEnd);
            }
            match consumed {
                Some(consumed) => bytes = &bytes[consumed..],
                None => self.switch_to_turns(sink),
            }
        }
        self.feed_turns(CALLER, bytes, sink);
    }

    /// Parses bytes of the server.
    pub(super) fn reply(&mut self, mut bytes: &[u8], sink: &mut Sink<'_>) {
        // A call has to begin before its reply, even if its request is incomplete.
        self.release_request(sink);
        while !bytes.is_empty() && self.is_http() {
            let consumed = match &mut self.bodies[SERVER] {
                Some(body) => body.take(bytes).inspect(|consumed| sink(Event::Reply(&bytes[..*consumed]))),
                None => self.reply_head(bytes, sink),
            };
            if self.bodies[SERVER].take_if(|body| body.is_complete()).is_some() {
                sink(Event::ReplyEnd);
            }
            match consumed {
                Some(consumed) => bytes = &bytes[consumed..],
                None => self.switch_to_turns(sink),
            }
        }
        self.feed_turns(SERVER, bytes, sink);
    }

    /// Stops parsing HTTP/1.1, and hands the connection over to [`Turns`], with the bytes that were held back.
    fn switch_to_turns(&mut self, sink: &mut Sink<'_>) {
        self.release_request(sink);
        if self.bodies[SERVER].take().is_some() {
            sink(Event::ReplyEnd);
        }
        // `Turns` needs to know how many HTTP calls are still unanswered.
        self.turns = Some(Turns::new(self.unanswered_methods.len()));
        let held = std::mem::take(&mut self.heads[CALLER]);
        self.feed_turns(CALLER, &held, sink);
    }

    /// Passes bytes to [`Turns`], if that has taken over.
    fn feed_turns(&mut self, side: usize, bytes: &[u8], sink: &mut Sink<'_>) {
        if bytes.is_empty() {
            return;
        }
        let Some(turns) = &mut self.turns else { return };
        if side == CALLER { turns.request(bytes, self.operation, sink) } else { turns.reply(bytes, sink) }
    }

    /// The head so far, extended with these bytes up to the end of a head; `None` if that is too long.
    fn extended_head(&self, side: usize, bytes: &[u8]) -> Option<Vec<u8>> {
        let end = memchr::memmem::find(bytes, b"\r\n\r\n").map_or(bytes.len(), |at| at + 4);
        (self.heads[side].len() + end <= HEAD_MAX).then(|| [&self.heads[side], &bytes[..end]].concat())
    }

    /// Parses the head of a request. Returns how many of the bytes belong to it; `None` if they are not HTTP/1.1.
    fn request_head(&mut self, bytes: &[u8], sink: &mut Sink<'_>) -> Option<usize> {
        let buffered_length = self.heads[CALLER].len();

        // Servers ignore empty lines before a request (RFC 9112, section 2.2).
        if buffered_length == 0
            && self.has_had_request
            && let count @ 1.. = leading_newlines(bytes)
        {
            sink(Event::Request(&bytes[..count]));
            return Some(count);
        }

        let head_bytes = self.extended_head(CALLER, bytes)?;
        if !may_begin_with_method(&head_bytes) || self.unanswered_methods.len() >= OPEN_MAX {
            return None;
        }
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut request = Request::new(&mut headers);
        let Status::Complete(head_length) = request.parse(&head_bytes).ok()? else {
            self.heads[CALLER].clone_from(&head_bytes);
            return Some(head_bytes.len() - buffered_length);
        };

        let (method, target) = request.method.zip(request.path)?;
        // The second argument applies if the headers give no framing: such a request has no body.
        let body = Body::of(request.headers, Body::Sized(0))?;
        let head = Head {
            identity: names::of_request(method, target, request.headers),
            line: Some(format!("{method} {}", names::path(target))),
            expects_continue: values(request.headers, "expect").next().is_some(),
            ..Head::default()
        };

        // Don't wait for the body if the caller waits for the server, if it is only an S3 object's data, or too long.
        let skips_body = head.expects_continue
            || head.identity.is_to_s3
            || matches!(body, Body::Sized(size) if size > BODY_MAX as u64);
        let is_graphql = values(request.headers, "content-type").any(|kind| kind.starts_with(b"application/graphql"));

        self.heads[CALLER].clear();
        self.unanswered_methods.push_back(method.to_owned());
        self.bodies[CALLER] = Some(body);
        self.has_had_request = true;
        self.held_request =
            Some(HeldRequest { head, is_graphql, bytes: head_bytes[..head_length].to_vec(), payload: Vec::new() });
        if skips_body {
            self.release_request(sink);
        }
        Some(head_length - buffered_length)
    }

    /// Parses the body of a request. Returns how many of the bytes belong to it; `None` if it is malformed.
    fn request_body(&mut self, bytes: &[u8], sink: &mut Sink<'_>) -> Option<usize> {
        let body = self.bodies[CALLER].as_mut()?;
        let payload = body.payload(bytes);
        let taken = &bytes[..body.take(bytes)?];
        if self
            .held_request
            .as_ref()
            .is_some_and(|held_request| held_request.bytes.len() + taken.len() > HEAD_MAX + BODY_MAX)
        {
            self.release_request(sink);
        }

        match &mut self.held_request {
            Some(held_request) => {
                held_request.bytes.extend(taken);
                held_request.payload.extend(payload);
            }
            None => {
                sink(Event::Payload(payload));
                sink(Event::Request(taken));
            }
        }
        Some(taken.len())
    }

    /// Begins the call whose request is held back, if there is one.
    fn release_request(&mut self, sink: &mut Sink<'_>) {
        let Some(HeldRequest { mut head, is_graphql, bytes, payload }) = self.held_request.take() else { return };
        // Only a complete body can contribute to the name.
        if self.bodies[CALLER].is_none() {
            names::add_body(&mut head.identity, &payload, is_graphql);
        }
        sink(Event::Call(head));
        sink(Event::Payload(&payload));
        sink(Event::Request(&bytes));
    }

    /// Parses the head of a reply. Returns how many of the bytes belong to it; `None` if they are not an HTTP/1.1 reply
    /// to an open call.
    fn reply_head(&mut self, bytes: &[u8], sink: &mut Sink<'_>) -> Option<usize> {
        let buffered_length = self.heads[SERVER].len();
        let head_bytes = self.extended_head(SERVER, bytes)?;
        let method = self.unanswered_methods.front()?;
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let mut response = Response::new(&mut headers);
        let Status::Complete(head_length) = response.parse(&head_bytes).ok()? else {
            self.heads[SERVER].clone_from(&head_bytes);
            sink(Event::Reply(&bytes[..head_bytes.len() - buffered_length]));
            return Some(head_bytes.len() - buffered_length);
        };

        let code = response.code?;
        let is_tunnel = code == 101 || method == "CONNECT" && code / 100 == 2;
        let has_body = !is_tunnel && method != "HEAD" && !matches!(code, ..200 | 204 | 304);
        let body = if has_body { Body::of(response.headers, Body::UntilClose)? } else { Body::Sized(0) };
        self.heads[SERVER].clear();
        sink(Event::Reply(&bytes[..head_length - buffered_length]));

        // The parser switches to HTTP/2 only if no other request is under way. Otherwise it treats the upgrade like any
        // other tunnel.
        let is_h2c = code == 101 && values(response.headers, "upgrade").any(|name| name.eq_ignore_ascii_case(b"h2c"));
        if is_h2c
            && self.unanswered_methods.len() == 1
            && self.heads[CALLER].is_empty()
            && self.bodies[CALLER].is_none()
        {
            self.turns = Some(Turns::upgraded(method));
            sink(Event::Upgraded);
            return Some(head_length - buffered_length);
        }

        if code < 200 && !is_tunnel {
            sink(Event::Interim);
        } else {
            self.unanswered_methods.pop_front();
            self.bodies[SERVER] = Some(body);
            sink(Event::Answer(code.to_string()));
        }
        if is_tunnel {
            self.switch_to_turns(sink);
        }
        Some(head_length - buffered_length)
    }
}

fn leading_newlines(text: &[u8]) -> usize {
    text.iter().take_while(|byte| b"\r\n".contains(byte)).count()
}

/// Whether the first word, which may be incomplete, is short and in capitals like an HTTP method.
fn may_begin_with_method(text: &[u8]) -> bool {
    let word = text[leading_newlines(text)..].split(|byte| *byte == b' ').next().unwrap_or_default();
    word.len() <= METHOD_MAX && word.iter().all(u8::is_ascii_uppercase)
}
