//! Parses a connection that is not HTTP/1.1 into turns, and detects its protocol to name them.

use temblor_workloads::draw::items::Access;

use super::databases::Database;
use super::http2::Http2;
use super::identity::{Identity, Operation, access_of};
use super::progress::Progress;
use super::redis::{Pipeline, Redis};
use super::{CALLER, Event, Head, SERVER, Sink, names, payload};
use crate::host::text::counted;

/// The highest number in the name of a turn. Later turns share that name.
const TURNS_MAX: u32 = 8;
/// The longest payload of an unknown protocol that is read for its shape.
const SHAPED_MAX: usize = 4_096;
/// The most bytes that are held back until they show the name of their call.
const HELD_MAX: usize = 4 << 20;
/// The name of the turn that brings the rows of a COPY.
const ROWS: &str = "COPY (rows)";

#[derive(Debug, Default)]
pub(in crate::testbed::machines::calls) struct Turns {
    /// The prefix of the turns' names.
    prefix: &'static str,
    protocol: Protocol,
    /// The number of the latest turn within its operation, and the number of that operation.
    turn: (u32, u64),
    /// The calls without a reply.
    open: usize,
    has_caller_sent: bool,
    /// A server of HTTP/2 may send its settings before the caller has shown the protocol.
    greeting: Vec<u8>,
    held_request: Option<HeldRequest>,
    /// Whether a message did not end in time. The connection may be compressed or encrypted, so nothing waits until one
    /// does.
    is_unreadable: bool,
    /// Whether the caller has waited for replies within a MULTI.
    is_interactive: bool,
}

/// A turn whose call has not begun.
#[derive(Debug)]
struct HeldRequest {
    /// The identity that the turn's first bytes show.
    first: Identity,
    held: Vec<u8>,
    progress: Progress,
    pipeline: Pipeline,
    is_copy_rows: bool,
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
    /// Takes over from HTTP/1.1, with `open` of its calls unanswered.
    pub fn new(open: usize) -> Self {
        Self { open, ..Self::default() }
    }

    /// Takes over after an upgrade to HTTP/2, in which the request with this name has become stream 1.
    pub fn upgraded(name: &str) -> Self {
        Self { prefix: "HTTP/2 ", protocol: Protocol::Http2(Box::new(Http2::upgraded(name))), ..Self::default() }
    }

    /// Whether bytes of the caller wait for the name of their call.
    pub fn holds_request(&self) -> bool {
        self.held_request.as_ref().is_some_and(|held_request| !held_request.held.is_empty())
    }

    /// Waits no longer for the rest of a request.
    pub(super) fn flush(&mut self, sink: &mut Sink<'_>) {
        let Some(held_request) = self.held_request.take_if(|held_request| !held_request.held.is_empty()) else {
            return;
        };
        self.is_unreadable |= held_request.progress == Progress::WithinMessage && self.is_database();
        self.is_interactive |= held_request.progress == Progress::WithinPipeline;
        self.begin_call(held_request, sink);
    }

    /// Whether its protocol shows that more of the reply is to come.
    pub fn owes_reply(&self) -> bool {
        matches!(&self.protocol, Protocol::Database(database) if database.owes_reply())
    }

    /// Whether a request may go on after the server has begun to reply.
    pub fn has_pipelines(&self) -> bool {
        matches!(self.protocol, Protocol::Database(_) | Protocol::Redis(_))
    }

    pub fn is_redis(&self) -> bool {
        matches!(self.protocol, Protocol::Redis(_))
    }

    fn is_database(&self) -> bool {
        matches!(self.protocol, Protocol::Database(_))
    }

    pub fn window_update(&self, stream: u32, bytes: u32) -> Option<Vec<u8>> {
        if let Protocol::Http2(http2) = &self.protocol { http2.window_update(stream, bytes) } else { None }
    }

    /// Parses bytes of the caller, during the operation with this number.
    pub(super) fn request(&mut self, bytes: &[u8], operation: u64, sink: &mut Sink<'_>) {
        if self.open == 0 && !self.holds_request() || !self.has_caller_sent {
            self.detect(bytes);
        }

        if self.open > 0 {
            if let Protocol::Database(database) = &mut self.protocol {
                database.request(bytes);
            }
            if self.take_operation(bytes).is_some_and(|more| more.access == Access::Writes) {
                sink(Event::Writes);
            }
            return self.pass_request(bytes, sink);
        }

        let is_copy_rows = matches!(&self.protocol, Protocol::Database(database) if database.is_copying());
        let progress = if let Protocol::Database(database) = &mut self.protocol {
            database.request(bytes)
        } else {
            Progress::Complete
        };
        let mut held_request =
            self.held_request.take().unwrap_or_else(|| self.begin_turn(bytes, operation, is_copy_rows));
        held_request.held.extend_from_slice(bytes);

        self.is_unreadable &= progress != Progress::Complete;
        held_request.progress = match self.protocol {
            _ if self.is_unreadable || held_request.held.len() > HELD_MAX => Progress::Complete,
            Protocol::Redis(_) => match held_request.pipeline.progress(&held_request.held) {
                Progress::WithinPipeline if self.is_interactive => Progress::Complete,
                progress => progress,
            },
            _ => progress,
        };

        match held_request.progress {
            Progress::Complete => return self.begin_call(held_request, sink),
            Progress::Unanswered => sink(Event::Request(&std::mem::take(&mut held_request.held))),
            Progress::WithinMessage | Progress::WithinPipeline => {}
        }
        self.held_request = Some(held_request);
    }

    /// Parses bytes of the server.
    pub(super) fn reply(&mut self, bytes: &[u8], sink: &mut Sink<'_>) {
        let mut continues = false;
        if let Protocol::Database(database) = &mut self.protocol {
            continues = database.reply(bytes);
        } else if !self.has_caller_sent {
            self.greeting.extend(bytes.iter().take(SHAPED_MAX - self.greeting.len()));
        }
        if continues {
            sink(Event::ContinuesInNextTurn);
        }
        let mut events = Vec::new();
        let rest = self.read_streams(SERVER, bytes, &mut events);
        events.push(Event::Reply(rest));
        for _ in 0..std::mem::take(&mut self.open) {
            events.extend([Event::Answer(counted(bytes.len(), "byte", "bytes")), Event::ReplyEnd]);
        }
        events.into_iter().for_each(sink);
    }

    fn begin_turn(&mut self, bytes: &[u8], operation: u64, is_copy_rows: bool) -> HeldRequest {
        self.turn = (if self.turn.1 == operation { (self.turn.0 + 1).min(TURNS_MAX) } else { 1 }, operation);
        let read = match &self.protocol {
            Protocol::Database(database) => database.peek_operation(),
            Protocol::Redis(redis) => redis.clone().request(bytes),
            _ => None,
        };
        let first = self.head(bytes, read).identity;
        HeldRequest {
            first,
            held: Vec::new(),
            progress: Progress::Complete,
            pipeline: Pipeline::default(),
            is_copy_rows,
        }
    }

    fn begin_call(&mut self, HeldRequest { first, held, is_copy_rows, .. }: HeldRequest, sink: &mut Sink<'_>) {
        self.open = 1;
        let mut read = self.take_operation(&held);
        if is_copy_rows {
            read = Some(Operation { name: ROWS.to_owned(), access: Access::Writes, ..Operation::default() });
        }
        let mut head = self.head(&held, read);
        head.identity.by_first_bytes = (first != head.identity).then(|| Box::new(first));
        sink(Event::Call(head));
        self.pass_request(&held, sink);
    }

    /// The operation in these bytes. A database's parser has read them already.
    fn take_operation(&mut self, bytes: &[u8]) -> Option<Operation> {
        match &mut self.protocol {
            Protocol::Database(database) => database.take_operation(),
            Protocol::Redis(redis) => redis.request(bytes),
            _ => None,
        }
    }

    fn pass_request(&mut self, bytes: &[u8], sink: &mut Sink<'_>) {
        let mut events = vec![Event::Payload(bytes)];
        let rest = self.read_streams(CALLER, bytes, &mut events);
        events.push(Event::Request(rest));
        events.into_iter().for_each(sink);
    }

    fn detect(&mut self, bytes: &[u8]) {
        let is_first = !std::mem::replace(&mut self.has_caller_sent, true);
        let greeting = std::mem::take(&mut self.greeting);
        match bytes {
            _ if is_first && matches!(self.protocol, Protocol::Http2(_)) => {}
            [0x16, 3, ..] => {
                self.prefix = "TLS ";
                // A message of MySQL with 790 bytes begins in the same way, and so may a part of a frame.
                if matches!(bytes, [_, _, 1..=4, _, _, 1, ..]) && !matches!(self.protocol, Protocol::Http2(_)) {
                    self.protocol = Protocol::Tls;
                }
            }
            _ if bytes.starts_with(b"PRI * HTTP/2") => {
                self.prefix = "HTTP/2 ";
                self.protocol = Protocol::Http2(Box::new(Http2::new()));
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
        let identity = Identity { full_name, short_name: Some(short_name), shape, access, ..Identity::default() };
        Head { identity, fingerprint, ..Head::default() }
    }

    /// Passes on the frames of HTTP/2 with the events of their streams. Returns the bytes that are none.
    fn read_streams<'b>(&mut self, side: usize, mut bytes: &'b [u8], events: &mut Vec<Event<'b>>) -> &'b [u8] {
        while let (Protocol::Http2(http2), false) = (&mut self.protocol, bytes.is_empty()) {
            match http2.feed(side, bytes, events) {
                Some(count) => bytes = &bytes[count..],
                None => self.protocol = Protocol::Unknown,
            }
        }
        bytes
    }
}

/// Guesses the operation of a turn in an unknown protocol.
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
