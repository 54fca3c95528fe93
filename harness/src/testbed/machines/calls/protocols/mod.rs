//! Finds the calls in the bytes of a connection: by the rules of HTTP/1.1, or else by turns. Every byte comes out again, in its order.

mod databases;
mod framing;
mod http2;
mod identity;
mod names;
mod payload;
mod postgres;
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

/// The two sides.
pub(super) const CALLER: usize = 0;
pub(super) const SERVER: usize = 1;
/// Beyond these, a connection is not treated as HTTP: the bytes of a head, its headers, the letters of a method, and open calls.
const HEAD_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 200;
const METHOD_MAX: usize = 12;
const OPEN_MAX: usize = 4_096;
/// The longest body that is read for the name and the shape of its call.
const BODY_MAX: usize = 32 << 10;

/// A call that begins.
#[derive(Debug, Default)]
pub(super) struct Head {
    pub identity: Identity,
    /// For HTTP, its method with its true path. That is only compared, and never recorded.
    pub line: Option<String>,
    /// For HTTP/2, its stream.
    pub stream: Option<u32>,
    pub expects_continue: bool,
    /// What its retry has too, if the bytes can't show that.
    pub fingerprint: Option<u64>,
}

#[derive(Debug)]
pub(super) enum Piece<'b> {
    Call(Head),
    /// Bytes of the caller, and the payload among them.
    Request(&'b [u8]),
    Payload(&'b [u8]),
    /// A later part of the turn may write, whatever its first part does.
    Writes,
    RequestEnd,
    /// Bytes of the server.
    Reply(&'b [u8]),
    /// Those since the last reply were an interim one.
    Interim,
    /// They switched to HTTP/2, where the reply follows on a stream.
    Upgraded,
    /// The next ones answer the open call, but its work is only done after the caller's next turn.
    GoesOn,
    /// They were the beginning of a reply, here in words.
    Answer(String),
    ReplyEnd,
    /// What happens on a stream of HTTP/2. Its connection has turns too.
    Stream(u32, StreamEvent<'b>),
}

#[derive(Debug)]
pub(super) enum StreamEvent<'b> {
    Payload(&'b [u8]),
    RequestEnd,
    /// The next bytes of the server belong to its reply.
    ReplyFrame {
        is_last: bool,
    },
    /// Its reply has ended with this status.
    Answer(String),
    Cancelled,
}

/// What takes the pieces.
pub(super) type Sink<'s> = dyn FnMut(Piece<'_>) + 's;

/// What the parser holds back of a request, until it knows the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Partial {
    FirstLine,
    Head,
    Body,
    /// The beginning of a turn.
    Turn,
}

#[derive(Debug, Default)]
pub(super) struct Parser {
    /// Once it is not HTTP/1.1.
    turns: Option<Turns>,
    /// The number of the adapters' operation during which the caller last sent bytes.
    operation: u64,
    /// The request's and the reply's head so far, or their bodies.
    heads: [Vec<u8>; 2],
    bodies: [Option<Body>; 2],
    unnamed: Option<Unnamed>,
    /// The methods of the calls without a reply.
    open: VecDeque<String>,
    has_had_request: bool,
}

/// A request whose body may name its operation.
#[derive(Debug)]
struct Unnamed {
    head: Head,
    is_graphql: bool,
    bytes: Vec<u8>,
    payload: Vec<u8>,
}

impl Head {
    pub fn is_http1(&self) -> bool {
        self.line.is_some() && self.stream.is_none()
    }
}

impl Parser {
    pub fn partial(&self) -> Option<Partial> {
        match &self.heads[CALLER][..] {
            [] if self.turns.as_ref().is_some_and(Turns::holds_request) => Some(Partial::Turn),
            [] => self.unnamed.as_ref().map(|_| Partial::Body),
            head if head.trim_ascii_start().contains(&b'\n') => Some(Partial::Head),
            _ => Some(Partial::FirstLine),
        }
    }

    /// Whether only the end of the connection ends the present reply.
    pub fn is_until_close(&self) -> bool {
        matches!(self.bodies[SERVER], Some(Body::UntilClose))
    }

    pub fn is_http(&self) -> bool {
        self.turns.is_none()
    }

    pub fn turns(&self) -> Option<&Turns> {
        self.turns.as_ref()
    }

    /// Waits no longer for the rest of a request.
    pub fn flush(&mut self, sink: &mut Sink<'_>) {
        match self.partial() {
            Some(Partial::Body) => self.name_request(sink),
            Some(Partial::FirstLine | Partial::Head) => self.give_up(sink),
            Some(Partial::Turn) | None => {}
        }
        if let Some(turns) = &mut self.turns {
            turns.flush(sink);
        }
    }

    /// Takes bytes of the caller, during the operation with this number.
    pub fn request(&mut self, mut bytes: &[u8], operation: u64, sink: &mut Sink<'_>) {
        self.operation = operation;
        while !bytes.is_empty() && self.is_http() {
            let has_body = self.bodies[CALLER].is_some();
            let count = if has_body { self.request_body(bytes, sink) } else { self.request_head(bytes, sink) };
            if self.bodies[CALLER].take_if(|body| body.is_complete()).is_some() {
                self.name_request(sink);
                sink(Piece::RequestEnd);
            }
            match count {
                Some(count) => bytes = &bytes[count..],
                None => self.give_up(sink),
            }
        }
        self.by_turns(CALLER, bytes, sink);
    }

    /// Takes bytes of the server.
    pub fn reply(&mut self, mut bytes: &[u8], sink: &mut Sink<'_>) {
        self.name_request(sink);
        while !bytes.is_empty() && self.is_http() {
            let count = match &mut self.bodies[SERVER] {
                Some(body) => body.take(bytes).inspect(|count| sink(Piece::Reply(&bytes[..*count]))),
                None => self.reply_head(bytes, sink),
            };
            if self.bodies[SERVER].take_if(|body| body.is_complete()).is_some() {
                sink(Piece::ReplyEnd);
            }
            match count {
                Some(count) => bytes = &bytes[count..],
                None => self.give_up(sink),
            }
        }
        self.by_turns(SERVER, bytes, sink);
    }

    /// Goes on by turns.
    fn give_up(&mut self, sink: &mut Sink<'_>) {
        self.name_request(sink);
        if self.bodies[SERVER].take().is_some() {
            sink(Piece::ReplyEnd);
        }
        self.turns = Some(Turns::new(self.open.len()));
        let held = std::mem::take(&mut self.heads[CALLER]);
        self.by_turns(CALLER, &held, sink);
    }

    fn by_turns(&mut self, side: usize, bytes: &[u8], sink: &mut Sink<'_>) {
        let Some(turns) = self.turns.as_mut().filter(|_| !bytes.is_empty()) else { return };
        if side == CALLER { turns.request(bytes, self.operation, sink) } else { turns.reply(bytes, sink) }
    }

    /// The head so far, with these bytes up to the end of a head.
    fn joined(&self, side: usize, bytes: &[u8]) -> Option<Vec<u8>> {
        let end = memchr::memmem::find(bytes, b"\r\n\r\n").map_or(bytes.len(), |at| at + 4);
        (self.heads[side].len() + end <= HEAD_MAX).then(|| [&self.heads[side], &bytes[..end]].concat())
    }

    /// Returns how many bytes belong to the head; `None` if it is none.
    fn request_head(&mut self, bytes: &[u8], sink: &mut Sink<'_>) -> Option<usize> {
        let blank = |text: &[u8]| text.iter().take_while(|byte| b"\r\n".contains(byte)).count();
        let before = self.heads[CALLER].len();
        // Servers ignore empty lines before a request (RFC 9112, section 2.2).
        if let (0, true, count @ 1..) = (before, self.has_had_request, blank(bytes)) {
            sink(Piece::Request(&bytes[..count]));
            return Some(count);
        }
        let (text, mut headers) = (self.joined(CALLER, bytes)?, [EMPTY_HEADER; HEADERS_MAX]);
        let is_method = |word: &&[u8]| word.len() <= METHOD_MAX && word.iter().all(u8::is_ascii_uppercase);
        text[blank(&text)..]
            .split(|byte| *byte == b' ')
            .next()
            .filter(is_method)
            .filter(|_| self.open.len() < OPEN_MAX)?;
        let mut request = Request::new(&mut headers);
        let Status::Complete(length) = request.parse(&text).ok()? else {
            self.heads[CALLER].clone_from(&text);
            return Some(text.len() - before);
        };
        let (method, target) = request.method.zip(request.path)?;
        let body = Body::of(request.headers, Body::Sized(0))?;
        let head = Head {
            identity: names::of_request(method, target, request.headers),
            line: Some(format!("{method} {}", names::path(target))),
            expects_continue: values(request.headers, "expect").next().is_some(),
            ..Head::default()
        };
        // What is stored as an object is only data.
        let is_unread = head.expects_continue
            || head.identity.is_to_s3
            || matches!(body, Body::Sized(size) if size > BODY_MAX as u64);
        let is_graphql = values(request.headers, "content-type").any(|kind| kind.starts_with(b"application/graphql"));
        self.heads[CALLER].clear();
        self.open.push_back(method.to_owned());
        (self.bodies[CALLER], self.has_had_request) = (Some(body), true);
        self.unnamed = Some(Unnamed { head, is_graphql, bytes: text[..length].to_vec(), payload: Vec::new() });
        if is_unread {
            self.name_request(sink);
        }
        Some(length - before)
    }

    fn request_body(&mut self, bytes: &[u8], sink: &mut Sink<'_>) -> Option<usize> {
        let body = self.bodies[CALLER].as_mut()?;
        let payload = body.payload(bytes);
        let taken = &bytes[..body.take(bytes)?];
        if self.unnamed.as_ref().is_some_and(|unnamed| unnamed.bytes.len() + taken.len() > HEAD_MAX + BODY_MAX) {
            self.name_request(sink);
        }
        match &mut self.unnamed {
            Some(unnamed) => {
                unnamed.bytes.extend(taken);
                unnamed.payload.extend(payload);
            }
            None => [Piece::Payload(payload), Piece::Request(taken)].into_iter().for_each(sink),
        }
        Some(taken.len())
    }

    /// Begins the call whose request is held back, if there is one.
    fn name_request(&mut self, sink: &mut Sink<'_>) {
        let Some(Unnamed { mut head, is_graphql, bytes, payload }) = self.unnamed.take() else { return };
        if self.bodies[CALLER].is_none() {
            names::add_body(&mut head.identity, &payload, is_graphql);
        }
        [Piece::Call(head), Piece::Payload(&payload), Piece::Request(&bytes)].into_iter().for_each(sink);
    }

    fn reply_head(&mut self, bytes: &[u8], sink: &mut Sink<'_>) -> Option<usize> {
        let (before, text) = (self.heads[SERVER].len(), self.joined(SERVER, bytes)?);
        let mut headers = [EMPTY_HEADER; HEADERS_MAX];
        let (method, mut response) = (self.open.front()?, Response::new(&mut headers));
        let Status::Complete(length) = response.parse(&text).ok()? else {
            self.heads[SERVER].clone_from(&text);
            sink(Piece::Reply(&bytes[..text.len() - before]));
            return Some(text.len() - before);
        };
        let code = response.code?;
        let is_tunnel = code == 101 || method == "CONNECT" && code / 100 == 2;
        let has_body = !is_tunnel && method != "HEAD" && !matches!(code, ..200 | 204 | 304);
        let body = if has_body { Body::of(response.headers, Body::UntilClose)? } else { Body::Sized(0) };
        self.heads[SERVER].clear();
        sink(Piece::Reply(&bytes[..length - before]));
        let is_h2c = code == 101 && values(response.headers, "upgrade").any(|name| name.eq_ignore_ascii_case(b"h2c"));
        if is_h2c && self.open.len() == 1 && self.heads[CALLER].is_empty() && self.bodies[CALLER].is_none() {
            self.turns = Some(Turns::upgraded(method));
            sink(Piece::Upgraded);
            return Some(length - before);
        }
        if code < 200 && !is_tunnel {
            sink(Piece::Interim);
        } else {
            self.open.pop_front();
            self.bodies[SERVER] = Some(body);
            sink(Piece::Answer(code.to_string()));
        }
        is_tunnel.then(|| self.give_up(sink));
        Some(length - before)
    }
}
