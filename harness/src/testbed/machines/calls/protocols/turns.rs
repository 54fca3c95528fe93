//! A connection that is no HTTP/1.1. One call, a turn, is all that the caller sends until the server responds.

use temblor_workloads::draw::items::Access;

use super::databases::Database;
use super::http2::Http2;
use super::identity::{Identity, Operation, access_of};
use super::redis::Redis;
use super::{CALLER, Head, Piece, SERVER, names, payload};
use crate::host::text::counted;

/// Later turns share one name.
const TURNS_MAX: u32 = 8;
/// The longest payload of an unknown protocol that is read for its shape.
const SHAPED_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(in crate::testbed::machines::calls) struct Turns {
    /// What their names begin with.
    prefix: &'static str,
    protocol: Protocol,
    /// The number of the latest one within its operation, and that operation.
    turn: (u32, u64),
    /// The calls without a reply.
    open: usize,
    has_spoken: bool,
    /// A server of HTTP/2 may send its settings before the caller has shown the protocol.
    greeting: Vec<u8>,
}

#[derive(Debug, Default)]
enum Protocol {
    #[default]
    Unknown,
    Tls,
    Http2(Box<Http2>),
    Database(Database),
    Redis(Redis),
}

impl Turns {
    /// Takes over from HTTP/1.1, with so many of its calls unanswered.
    pub fn new(open: usize) -> Self {
        Self { open, ..Self::default() }
    }

    /// Whether its protocol shows that more of the reply is to come.
    pub fn owes_reply(&self) -> bool {
        matches!(&self.protocol, Protocol::Database(database) if database.owes_reply())
    }

    pub fn is_of_database(&self) -> bool {
        matches!(self.protocol, Protocol::Database(_))
    }

    pub fn window_update(&self, stream: u32, bytes: u32) -> Option<Vec<u8>> {
        if let Protocol::Http2(http2) = &self.protocol { http2.window_update(stream, bytes) } else { None }
    }

    /// Takes bytes of the caller, during the operation with this number.
    pub fn request<'b>(&mut self, bytes: &'b [u8], operation: u64, pieces: &mut Vec<Piece<'b>>) {
        if self.open == 0 || !self.has_spoken {
            self.detect(bytes);
        }
        let read = match &mut self.protocol {
            Protocol::Database(database) => database.request(bytes),
            Protocol::Redis(redis) => redis.request(bytes),
            _ => None,
        };
        if self.open == 0 {
            self.open = 1;
            self.turn = (if self.turn.1 == operation { (self.turn.0 + 1).min(TURNS_MAX) } else { 1 }, operation);
            pieces.push(Piece::Call(self.head(bytes, read)));
        } else if read.is_some_and(|more| more.access == Access::Writes) {
            pieces.push(Piece::Writes);
        }
        pieces.push(Piece::Payload(bytes));
        let rest = self.read_streams(CALLER, bytes, pieces);
        pieces.push(Piece::Request(rest));
    }

    /// Takes bytes of the server.
    pub fn reply<'b>(&mut self, bytes: &'b [u8], pieces: &mut Vec<Piece<'b>>) {
        if let Protocol::Database(database) = &mut self.protocol {
            database.reply(bytes);
        } else if !self.has_spoken {
            self.greeting.extend(bytes.iter().take(SHAPED_MAX - self.greeting.len()));
        }
        let rest = self.read_streams(SERVER, bytes, pieces);
        pieces.push(Piece::Reply(rest));
        for _ in 0..std::mem::take(&mut self.open) {
            pieces.extend([Piece::Answer(counted(bytes.len(), "byte", "bytes")), Piece::ReplyEnd]);
        }
    }

    fn detect(&mut self, bytes: &[u8]) {
        let is_first = !std::mem::replace(&mut self.has_spoken, true);
        let greeting = std::mem::take(&mut self.greeting);
        match bytes {
            [0x16, 3, ..] => {
                self.prefix = "TLS ";
                // A message of MySQL with 790 bytes begins in the same way, and so may a part of a frame.
                if matches!(bytes, [_, _, 1..=4, _, _, 1, ..]) && !matches!(self.protocol, Protocol::Http2(_)) {
                    self.protocol = Protocol::Tls;
                }
            }
            _ if bytes.starts_with(b"PRI * HTTP/2") => {
                (self.prefix, self.protocol) = ("HTTP/2 ", Protocol::Http2(Box::new(Http2::new())));
                self.read_streams(SERVER, &greeting, &mut Vec::new());
            }
            // MySQL's request for TLS, which the handshake follows at once.
            [32, 0, 0, 1, ..] if is_first => {}
            [b'*', b'1'..=b'9', ..] if is_first => self.protocol = Protocol::Redis(Redis::default()),
            _ if is_first => {
                let database = Database::of_client(bytes).or(Database::of_server(&greeting));
                self.protocol = database.map_or(Protocol::Unknown, Protocol::Database);
            }
            _ => {}
        }
    }

    fn head(&self, bytes: &[u8], read: Option<Operation>) -> Head {
        let verb = names::verb(bytes).filter(|_| self.prefix.is_empty());
        let short_name = verb.unwrap_or_else(|| format!("{}turn {}", self.prefix, self.turn.0));
        let Operation { name, shape, access, fingerprint } = read.unwrap_or_else(|| guess(&short_name, bytes));
        let full_name = (!matches!(self.protocol, Protocol::Http2(_))).then_some(name);
        let identity = Identity { full_name, short_name: Some(short_name), shape, access, is_to_s3: false };
        Head { identity, fingerprint, ..Head::default() }
    }

    /// Passes on the frames of HTTP/2 with the events of their streams. Returns the bytes that are none.
    fn read_streams<'b>(&mut self, side: usize, mut bytes: &'b [u8], pieces: &mut Vec<Piece<'b>>) -> &'b [u8] {
        while let (Protocol::Http2(http2), false) = (&mut self.protocol, bytes.is_empty()) {
            match http2.take(side, bytes, pieces) {
                Some(count) => bytes = &bytes[count..],
                None => self.protocol = Protocol::Unknown,
            }
        }
        bytes
    }
}

/// What can be said about a turn of an unknown protocol.
fn guess(name: &str, bytes: &[u8]) -> Operation {
    // A word further in may be a value, and a second line another command.
    let is_command = bytes.get(..name.len()).is_some_and(|first| first.eq_ignore_ascii_case(name.as_bytes()))
        && !bytes.trim_ascii_end().contains(&b'\n');
    let access = match bytes {
        // The ClientHello of TLS.
        [0x16, 3, _, _, _, 1, ..] => Access::Reads,
        _ if is_command => access_of(name),
        _ => Access::Writes,
    };
    let shape = if bytes.len() <= SHAPED_MAX { payload::read(bytes).shape } else { 0 };
    Operation { name: name.to_owned(), shape, access, fingerprint: None }
}
