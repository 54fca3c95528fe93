//! Finds the calls in the bytes of a connection: by the rules of HTTP/1.1, or else by turns. Every byte comes out again, in its order.

use std::borrow::Cow;
use std::collections::VecDeque;

use httparse::{EMPTY_HEADER, Request, Response, Status};

use super::framing::{Body, values};
use super::names;
use crate::host::text::counted;

/// Beyond these, a connection is not treated as HTTP: the bytes of a head, its headers, the letters of a method, and open calls.
const HEAD_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 200;
const METHOD_MAX: usize = 12;
const OPEN_MAX: usize = 4_096;
/// Later turns share one name.
const TURNS_MAX: u32 = 8;

/// A call that begins.
#[derive(Debug, Default)]
pub(super) struct Head {
    pub name: String,
    /// For HTTP, its method with its true path. That is only compared, and never recorded.
    pub line: Option<String>,
    pub expects_continue: bool,
}

#[derive(Debug)]
pub(super) enum Piece<'b> {
    Call(Head),
    /// Bytes of the caller, and whether they are payload.
    Request(Cow<'b, [u8]>, bool),
    RequestEnd,
    /// Bytes of the server.
    Reply(&'b [u8]),
    /// Those since the last reply were an interim one.
    Interim,
    /// They were the beginning of a reply, here in words.
    Answer(String),
    ReplyEnd,
}

#[derive(Debug, Default)]
pub(super) struct Parser {
    /// Once it is not HTTP: what the names of its turns begin with.
    turns: Option<&'static str>,
    /// The number of the latest turn within its operation, and that operation.
    turn: (u32, u64),
    /// The request's and the reply's head so far, or their bodies.
    heads: [Vec<u8>; 2],
    bodies: [Option<Body>; 2],
    /// The methods of the calls without a reply.
    open: VecDeque<String>,
}

impl Parser {
    /// Whether it holds back the beginning of a head, and whether that has a whole line.
    pub fn partial_head(&self) -> Option<bool> {
        (!self.heads[0].is_empty()).then(|| self.heads[0].contains(&b'\n'))
    }

    /// Whether only the end of the connection ends the present reply.
    pub fn is_until_close(&self) -> bool {
        matches!(self.bodies[1], Some(Body::UntilClose))
    }

    pub fn is_http(&self) -> bool {
        self.turns.is_none()
    }

    /// Goes on by turns.
    pub fn give_up(&mut self, pieces: &mut Vec<Piece<'_>>) {
        pieces.extend(self.bodies[1].take().map(|_| Piece::ReplyEnd));
        self.turns.get_or_insert("");
        let held = std::mem::take(&mut self.heads[0]);
        self.add_turn(held.into(), pieces);
    }

    /// Takes bytes of the caller, during the operation with this number.
    pub fn request<'b>(&mut self, mut bytes: &'b [u8], operation: u64, pieces: &mut Vec<Piece<'b>>) {
        self.turn = if self.turn.1 == operation { self.turn } else { (0, operation) };
        while !bytes.is_empty() && self.is_http() {
            let count = match &mut self.bodies[0] {
                Some(body) => {
                    body.take(bytes).inspect(|count| pieces.push(Piece::Request(bytes[..*count].into(), true)))
                }
                None => self.request_head(bytes, pieces),
            };
            pieces.extend(self.bodies[0].take_if(|body| body.is_complete()).map(|_| Piece::RequestEnd));
            match count {
                Some(count) => bytes = &bytes[count..],
                None => self.give_up(pieces),
            }
        }
        self.add_turn(bytes.into(), pieces);
    }

    /// Takes bytes of the server.
    pub fn reply<'b>(&mut self, mut bytes: &'b [u8], pieces: &mut Vec<Piece<'b>>) {
        while !bytes.is_empty() && self.is_http() {
            let count = match &mut self.bodies[1] {
                Some(body) => body.take(bytes).inspect(|count| pieces.push(Piece::Reply(&bytes[..*count]))),
                None => self.reply_head(bytes, pieces),
            };
            pieces.extend(self.bodies[1].take_if(|body| body.is_complete()).map(|_| Piece::ReplyEnd));
            match count {
                Some(count) => bytes = &bytes[count..],
                None => self.give_up(pieces),
            }
        }
        if !bytes.is_empty() {
            pieces.push(Piece::Reply(bytes));
            pieces.extend(
                self.open
                    .drain(..)
                    .flat_map(|_| [Piece::Answer(counted(bytes.len(), "byte", "bytes")), Piece::ReplyEnd]),
            );
        }
    }

    fn add_turn<'b>(&mut self, bytes: Cow<'b, [u8]>, pieces: &mut Vec<Piece<'b>>) {
        if bytes.is_empty() {
            return;
        }
        if self.open.is_empty() {
            let protocol = match *bytes {
                [0x16, 3, ..] => self.turns.insert("TLS "),
                _ if bytes.starts_with(b"PRI * HTTP/2") => self.turns.insert("HTTP/2 "),
                _ => self.turns.get_or_insert(""),
            };
            self.turn.0 = (self.turn.0 + 1).min(TURNS_MAX);
            let name = names::verb(&bytes)
                .filter(|_| protocol.is_empty())
                .unwrap_or_else(|| format!("{protocol}turn {}", self.turn.0));
            self.open.push_back(String::new());
            pieces.push(Piece::Call(Head { name, ..Head::default() }));
        }
        pieces.push(Piece::Request(bytes, true));
    }

    /// The head so far, with these bytes up to the end of a head.
    fn joined(&self, side: usize, bytes: &[u8]) -> Option<Vec<u8>> {
        let end = memchr::memmem::find(bytes, b"\r\n\r\n").map_or(bytes.len(), |at| at + 4);
        (self.heads[side].len() + end <= HEAD_MAX).then(|| [&self.heads[side], &bytes[..end]].concat())
    }

    /// Returns how many bytes belong to the head; `None` if it is none.
    fn request_head(&mut self, bytes: &[u8], pieces: &mut Vec<Piece<'_>>) -> Option<usize> {
        let (before, text, mut headers) = (self.heads[0].len(), self.joined(0, bytes)?, [EMPTY_HEADER; HEADERS_MAX]);
        let is_method = |word: &&[u8]| word.len() <= METHOD_MAX && word.iter().all(u8::is_ascii_uppercase);
        text.split(|byte| *byte == b' ').next().filter(is_method).filter(|_| self.open.len() < OPEN_MAX)?;
        let mut request = Request::new(&mut headers);
        let Status::Complete(length) = request.parse(&text).ok()? else {
            self.heads[0].clone_from(&text);
            return Some(text.len() - before);
        };
        let (method, target) = request.method.zip(request.path)?;
        self.bodies[0] = Some(Body::of(request.headers, Body::Sized(0))?);
        self.heads[0].clear();
        self.open.push_back(method.to_owned());
        let (name, line) =
            (names::of_http(method, target, request.headers), Some(format!("{method} {}", names::path(target))));
        pieces.extend([
            Piece::Call(Head { name, line, expects_continue: values(request.headers, "expect").next().is_some() }),
            Piece::Request(text[..length].to_vec().into(), false),
        ]);
        Some(length - before)
    }

    fn reply_head<'b>(&mut self, bytes: &'b [u8], pieces: &mut Vec<Piece<'b>>) -> Option<usize> {
        let (before, text, mut headers) = (self.heads[1].len(), self.joined(1, bytes)?, [EMPTY_HEADER; HEADERS_MAX]);
        let (method, mut response) = (self.open.front()?, Response::new(&mut headers));
        let Status::Complete(length) = response.parse(&text).ok()? else {
            self.heads[1].clone_from(&text);
            pieces.push(Piece::Reply(&bytes[..text.len() - before]));
            return Some(text.len() - before);
        };
        let code = response.code?;
        let is_tunnel = code == 101 || method == "CONNECT" && code / 100 == 2;
        let has_body = !is_tunnel && method != "HEAD" && !matches!(code, ..200 | 204 | 304);
        let body = if has_body { Body::of(response.headers, Body::UntilClose)? } else { Body::Sized(0) };
        self.heads[1].clear();
        pieces.push(Piece::Reply(&bytes[..length - before]));
        if code < 200 && !is_tunnel {
            pieces.push(Piece::Interim);
        } else {
            self.open.pop_front();
            self.bodies[1] = Some(body);
            pieces.push(Piece::Answer(code.to_string()));
        }
        is_tunnel.then(|| self.give_up(pieces));
        Some(length - before)
    }
}
