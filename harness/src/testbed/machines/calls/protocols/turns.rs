//! Parses a connection that is not HTTP/1.1 into turns, and detects its protocol to name them.
//!
//! A turn is the bytes that the caller sends until the server replies, and counts as one call. In a known protocol, it
//! is named after its command or SQL statement, so its bytes are held back until that is complete. Otherwise it is
//! named after its first word, or its position within the workload's current operation: `turn 1`, `turn 2`.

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
const SHAPE_BYTES_MAX: usize = 4_096;
/// The most bytes that are held back until they show the name of their call.
const HELD_MAX: usize = 4 << 20;
/// The name of the turn that brings the rows of a COPY.
const COPY_ROWS_NAME: &str = "COPY (rows)";

/// The parser of one connection, for both directions.
#[derive(Debug, Default)]
pub(in crate::testbed::machines::calls) struct Turns {
    /// The prefix of the turns' names, such as `TLS `.
    prefix: &'static str,
    protocol: Protocol,
    /// The number of the latest turn within its operation.
    turn_number: u32,
    /// The number of the workload's operation during which that turn began.
    turn_operation: u64,
    /// The calls without a reply.
    unanswered_calls: usize,
    has_caller_sent: bool,
    /// What the server sent before the caller's first bytes, such as HTTP/2 settings or MySQL's handshake.
    server_greeting: Vec<u8>,
    held_request: Option<HeldRequest>,
    /// Whether a message did not end in time. The connection may be compressed or encrypted, so no bytes are held back
    /// until a complete message is seen again.
    is_unreadable: bool,
    /// Whether the caller has waited for replies within a Redis `MULTI`. If so, commands are no longer held back until
    /// `EXEC`.
    is_interactive: bool,
}

/// A turn whose bytes are held back until they show the name of the call.
#[derive(Debug)]
struct HeldRequest {
    /// The identity that the turn's first bytes show.
    first_identity: Identity,
    bytes_held: Vec<u8>,
    /// How far the bytes are from a complete request.
    progress: Progress,
    /// For Redis: tracks the commands and transactions in the bytes.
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
    /// Takes over from HTTP/1.1, with `unanswered_calls` of its calls unanswered.
    pub(crate) fn new(unanswered_calls: usize) -> Self {
        Self { unanswered_calls, ..Self::default() }
    }

    /// Takes over after an upgrade to HTTP/2, in which the request with this name has become stream 1.
    pub(crate) fn upgraded(name: &str) -> Self {
        Self { prefix: "HTTP/2 ", protocol: Protocol::Http2(Box::new(Http2::upgraded(name))), ..Self::default() }
    }

    /// Whether bytes of the caller wait for the name of their call.
    pub(crate) fn holds_request(&self) -> bool {
        self.held_request.as_ref().is_some_and(|held_request| !held_request.bytes_held.is_empty())
    }

    /// Waits no longer for the rest of a request.
    pub(super) fn flush(&mut self, sink: &mut Sink<'_>) {
        let Some(held_request) = self.held_request.take_if(|held_request| !held_request.bytes_held.is_empty()) else {
            return;
        };
        self.is_unreadable |= held_request.progress == Progress::WithinMessage && self.is_database();
        self.is_interactive |= held_request.progress == Progress::WithinPipeline;
        self.begin_call(held_request, sink);
    }

    /// Whether its protocol shows that more of the reply is to come.
    pub(crate) fn owes_reply(&self) -> bool {
        matches!(&self.protocol, Protocol::Database(database) if database.owes_reply())
    }

    /// Whether a request may go on after the server has begun to reply.
    pub(crate) fn has_pipelines(&self) -> bool {
        matches!(self.protocol, Protocol::Database(_) | Protocol::Redis(_))
    }

    pub(crate) fn is_redis(&self) -> bool {
        matches!(self.protocol, Protocol::Redis(_))
    }

    fn is_database(&self) -> bool {
        matches!(self.protocol, Protocol::Database(_))
    }

    pub(crate) fn window_update(&self, stream: u32, bytes: u32) -> Option<Vec<u8>> {
        if let Protocol::Http2(http2) = &self.protocol { http2.window_update(stream, bytes) } else { None }
    }

    /// Parses bytes of the caller, during the operation with this number.
    pub(super) fn request(&mut self, bytes: &[u8], operation: u64, sink: &mut Sink<'_>) {
        if self.unanswered_calls == 0 && !self.holds_request() || !self.has_caller_sent {
            self.detect_protocol(bytes);
        }

        // While a call is unanswered, further bytes belong to its turn, and pass at once.
        if self.unanswered_calls > 0 {
            if let Protocol::Database(database) = &mut self.protocol {
                database.request(bytes);
            }
            if self.take_operation(bytes).is_some_and(|more| more.access == Access::Writes) {
                sink(Event::Writes);
            }
            return self.pass_request(bytes, sink);
        }

        // Otherwise they belong to a new turn. Hold them back until its request is complete.
        let is_copy_rows = matches!(&self.protocol, Protocol::Database(database) if database.is_copying());
        let progress = if let Protocol::Database(database) = &mut self.protocol {
            database.request(bytes)
        } else {
            Progress::Complete
        };
        let mut held_request =
            self.held_request.take().unwrap_or_else(|| self.begin_turn(bytes, operation, is_copy_rows));
        held_request.bytes_held.extend_from_slice(bytes);

        self.is_unreadable &= progress != Progress::Complete;
        held_request.progress = match self.protocol {
            _ if self.is_unreadable || held_request.bytes_held.len() > HELD_MAX => Progress::Complete,
            Protocol::Redis(_) => match held_request.pipeline.progress(&held_request.bytes_held) {
                Progress::WithinPipeline if self.is_interactive => Progress::Complete,
                progress => progress,
            },
            _ => progress,
        };

        match held_request.progress {
            Progress::Complete => return self.begin_call(held_request, sink),
            // The server sends no reply to these messages, so they are no call.
            Progress::Unanswered => sink(Event::Request(&std::mem::take(&mut held_request.bytes_held))),
            Progress::WithinMessage | Progress::WithinPipeline => {}
        }
        self.held_request = Some(held_request);
    }

    /// Parses bytes of the server.
    pub(super) fn reply(&mut self, bytes: &[u8], sink: &mut Sink<'_>) {
        let mut continues_in_next_turn = false;
        if let Protocol::Database(database) = &mut self.protocol {
            continues_in_next_turn = database.reply(bytes);
        } else if !self.has_caller_sent {
            self.server_greeting.extend(bytes.iter().take(SHAPE_BYTES_MAX - self.server_greeting.len()));
        }
        if continues_in_next_turn {
            sink(Event::ContinuesInNextTurn);
        }

        let mut events = Vec::new();
        let rest = self.read_streams(SERVER, bytes, &mut events);
        events.push(Event::Reply(rest));
        // Any bytes of the server count as the reply to all open calls.
        for _ in 0..std::mem::take(&mut self.unanswered_calls) {
            events.extend([Event::Answer(counted(bytes.len(), "byte", "bytes")), Event::ReplyEnd]);
        }
        events.into_iter().for_each(sink);
    }

    /// Numbers a new turn, and names it provisionally by its first bytes.
    fn begin_turn(&mut self, bytes: &[u8], operation: u64, is_copy_rows: bool) -> HeldRequest {
        self.turn_number = if self.turn_operation == operation { (self.turn_number + 1).min(TURNS_MAX) } else { 1 };
        self.turn_operation = operation;

        let parsed = match &self.protocol {
            Protocol::Database(database) => database.peek_operation(),
            Protocol::Redis(redis) => redis.clone().request(bytes),
            _ => None,
        };
        let first_identity = self.describe_call(bytes, parsed).identity;
        HeldRequest {
            first_identity,
            bytes_held: Vec::new(),
            progress: Progress::Complete,
            pipeline: Pipeline::default(),
            is_copy_rows,
        }
    }

    /// Emits the call of a held turn, followed by its bytes.
    fn begin_call(
        &mut self,
        HeldRequest { first_identity, bytes_held, is_copy_rows, .. }: HeldRequest,
        sink: &mut Sink<'_>,
    ) {
        self.unanswered_calls = 1;
        let mut parsed = self.take_operation(&bytes_held);
        if is_copy_rows {
            parsed =
                Some(Operation { name: COPY_ROWS_NAME.to_owned(), access: Access::Writes, ..Operation::default() });
        }
        let mut head = self.describe_call(&bytes_held, parsed);
        head.identity.by_first_bytes = (first_identity != head.identity).then(|| Box::new(first_identity));
        sink(Event::Call(head));
        self.pass_request(&bytes_held, sink);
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

    /// Recognizes the protocol from the first bytes of a turn. Only TLS and HTTP/2 can begin after the first turn.
    fn detect_protocol(&mut self, bytes: &[u8]) {
        let is_first = !self.has_caller_sent;
        self.has_caller_sent = true;
        let server_greeting = std::mem::take(&mut self.server_greeting);
        match bytes {
            _ if is_first && matches!(self.protocol, Protocol::Http2(_)) => {}
            // A TLS handshake record.
            [0x16, 3, ..] => {
                self.prefix = "TLS ";
                // A MySQL message of 790 bytes begins in the same way, and so may a part of an HTTP/2 frame. So only a
                // ClientHello switches the protocol.
                if matches!(bytes, [_, _, 1..=4, _, _, 1, ..]) && !matches!(self.protocol, Protocol::Http2(_)) {
                    self.protocol = Protocol::Tls;
                }
            }
            _ if bytes.starts_with(b"PRI * HTTP/2") => {
                self.prefix = "HTTP/2 ";
                self.protocol = Protocol::Http2(Box::new(Http2::new()));
                self.read_streams(SERVER, &server_greeting, &mut Vec::new());
            }
            // MySQL's request for TLS, which the handshake follows at once.
            [32, 0, 0, 1, ..] if is_first => {}
            [b'*', b'1'..=b'9', ..] if is_first => self.protocol = Protocol::Redis(Redis::default()),
            _ if is_first => {
                let database = Database::of_client(bytes).or(Database::of_server(&server_greeting));
                self.protocol = database.map_or(Protocol::Unknown, Protocol::Database);
            }
            _ => {}
        }
    }

    /// The names of the call with these bytes. `parsed` is its command or statement, if the protocol is known.
    fn describe_call(&self, bytes: &[u8], parsed: Option<Operation>) -> Head {
        let verb = names::verb(bytes).filter(|_| self.prefix.is_empty());
        let short_name = verb.unwrap_or_else(|| format!("{}turn {}", self.prefix, self.turn_number));
        let Operation { name, shape, access, fingerprint } =
            parsed.unwrap_or_else(|| guess_operation(&short_name, bytes));
        let full_name = (!matches!(self.protocol, Protocol::Http2(_))).then_some(name);
        let identity = Identity { full_name, short_name: Some(short_name), shape, access, ..Identity::default() };
        Head { identity, fingerprint, ..Head::default() }
    }

    /// Passes on the frames of HTTP/2 with the events of their streams. Returns the bytes that are not HTTP/2.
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
fn guess_operation(name: &str, bytes: &[u8]) -> Operation {
    // The name counts as a command only at the start of a single line: a later word may be a value, and a second line
    // may be another command.
    let is_command = bytes.get(..name.len()).is_some_and(|first| first.eq_ignore_ascii_case(name.as_bytes()))
        && !bytes.trim_ascii_end().contains(&b'\n');
    let access = match bytes {
        // The ClientHello of TLS.
        [0x16, 3, _, _, _, 1, ..] => Access::Reads,
        _ if is_command => access_of(name),
        _ => Access::Writes,
    };
    let shape = if bytes.len() <= SHAPE_BYTES_MAX { payload::read(bytes).shape } else { 0 };
    Operation { name: name.to_owned(), shape, access, fingerprint: None }
}
