//! Finds the statements in what a client sends to PostgreSQL or MySQL, prepared ones included.

use std::collections::BTreeMap;

use temblor_workloads::draw::items::Access;

use super::identity::Operation;
use super::sql::{Statement, Transaction};

/// So many bytes of a message are read, and so many prepared statements are remembered.
const READ_MAX: usize = 64 << 10;
const PREPARED_MAX: usize = 10_000;
/// Both protocols show the length and the type of a message within these bytes.
const HEADER: usize = 5;
/// PostgreSQL's ReadyForQuery, without its last byte.
const READY: &[u8] = b"Z\0\0\0\x05";
/// Commands of MySQL.
const COM_QUERY: u8 = 3;
const COM_STMT_PREPARE: u8 = 0x16;
const COM_STMT_EXECUTE: u8 = 0x17;
const COM_STMT_BULK_EXECUTE: u8 = 0xFA;
/// A flag in the status of its server.
const MORE_RESULTS_EXISTS: u8 = 8;

/// One connection.
#[derive(Debug, Default)]
pub(super) struct Database {
    is_mysql: bool,
    /// The beginning of the client's present message, and how many bytes of an earlier one are still to come.
    message: Vec<u8>,
    skipped: usize,
    /// By their names or ids. MySQL gives the id in its reply, and until then the name is empty.
    prepared: BTreeMap<Vec<u8>, Statement>,
    transaction: Transaction,
    /// How often PostgreSQL has yet to say that it is ready, or 1 if MySQL has announced more results, and the last bytes.
    owed: usize,
    tail: Vec<u8>,
    has_ended_copy: bool,
}

/// What one message does.
enum Message {
    Runs(Vec<Statement>),
    /// Nothing that lasts. The call has this name.
    Prepares(&'static str),
    Other,
}

impl Database {
    /// One for a client that begins with PostgreSQL's StartupMessage, or with a request for encryption.
    pub fn of_client(first: &[u8]) -> Option<Self> {
        matches!(first, [0, 0, _, _, 0, 3, 0, ..] | [0, 0, 0, 8, 4, 0xD2, 0x16, _]).then(Self::default)
    }

    /// One for a server that begins with MySQL's greeting.
    pub fn of_server(first: &[u8]) -> Option<Self> {
        let is_greeting = matches!(first, [length, 0, 0, 0, 10, ..] if usize::from(*length) + 4 == first.len());
        is_greeting.then(|| Self { is_mysql: true, ..Self::default() })
    }

    pub fn owes_reply(&self) -> bool {
        self.owed > 0
    }

    /// Takes bytes of the client. Returns what their messages do, if it knows.
    pub fn request(&mut self, mut bytes: &[u8]) -> Option<Operation> {
        let (mut statements, mut preparation) = (Vec::new(), None);
        while let Some(message) = self.next_message(&mut bytes) {
            match if self.is_mysql { self.read_mysql(&message) } else { self.read_postgres(&message) } {
                Message::Runs(more) => statements.extend(more),
                Message::Prepares(name) => preparation = Some(name),
                Message::Other => {}
            }
        }
        if !statements.is_empty() {
            return Some(self.transaction.run(&statements));
        }
        let name = preparation.filter(|_| self.message.is_empty() && self.skipped == 0)?;
        Some(Operation { name: name.to_owned(), access: Access::Reads, ..Operation::default() })
    }

    /// Takes bytes of the server.
    pub fn reply(&mut self, bytes: &[u8]) {
        if self.is_mysql {
            if let (Some(statement), Some([0, id @ ..])) = (self.prepared.remove(&b""[..]), bytes.get(4..9)) {
                self.prepare(id, statement);
            }
            self.owed = has_more_results(bytes).into();
            return;
        }
        self.tail.extend(bytes.iter().take(READY.len() - 1));
        let ready: usize =
            [&self.tail, bytes].map(|bytes| memchr::memmem::find_iter(bytes, READY).count()).iter().sum();
        self.tail = bytes[bytes.len().saturating_sub(READY.len() - 1)..].to_vec();
        // After CopyInResponse it waits for the client.
        let waits = bytes.starts_with(b"G\0\0") || memchr::memmem::find(bytes, b"\0\0\0\x04G\0\0").is_some();
        self.owed = if waits { 0 } else { self.owed.saturating_sub(ready) };
    }

    /// The next message, or the beginning of a long one, once it is there.
    fn next_message(&mut self, bytes: &mut &[u8]) -> Option<Vec<u8>> {
        let count = self.skipped.min(bytes.len());
        (self.skipped, *bytes) = (self.skipped - count, &bytes[count..]);
        self.fill(HEADER, bytes)?;
        let length = match *self.message.first_chunk::<HEADER>()? {
            [a, b, c, ..] if self.is_mysql => 4 + u32::from_le_bytes([a, b, c, 0]) as usize,
            // The first message has no type.
            [0, a, b, c, _] => u32::from_be_bytes([0, a, b, c]) as usize,
            [_, length @ ..] => 1 + u32::from_be_bytes(length) as usize,
        };
        self.fill(length.min(READ_MAX), bytes)?;
        self.skipped = length.saturating_sub(self.message.len());
        let next = self.message.split_off(length.clamp(1, self.message.len()));
        Some(std::mem::replace(&mut self.message, next))
    }

    fn fill(&mut self, length: usize, bytes: &mut &[u8]) -> Option<()> {
        let (taken, rest) = bytes.split_at(length.saturating_sub(self.message.len()).min(bytes.len()));
        self.message.extend(taken);
        *bytes = rest;
        (self.message.len() >= length).then_some(())
    }

    fn read_postgres(&mut self, message: &[u8]) -> Message {
        let mut fields = message.get(HEADER..).unwrap_or_default().splitn(3, |byte| *byte == 0);
        let [first, second, rest] = [(); 3].map(|()| fields.next().unwrap_or_default());
        // Query, Sync and CopyDone. A Sync that follows a CopyDone shares its reply.
        let follows_copy = std::mem::replace(&mut self.has_ended_copy, message[0] == b'c');
        self.owed += usize::from(b"Qc".contains(&message[0]) || message[0] == b'S' && !(follows_copy && self.owed > 0));
        match message[0] {
            0 | b'p' => Message::Prepares("login"),
            b'Q' => Message::Runs(Statement::all_in(first, false)),
            b'P' => {
                self.prepare(first, Statement::all_in(second, false).pop().unwrap_or(Statement::UNKNOWN));
                Message::Prepares("PREPARE")
            }
            b'B' => self.execute(second, rest),
            b'd' | b'c' => Message::Runs(Statement::all_in(b"COPY", false)),
            _ => Message::Other,
        }
    }

    fn read_mysql(&mut self, message: &[u8]) -> Message {
        // A command has the sequence number 0.
        match message.get(3..).unwrap_or_default() {
            [0, COM_QUERY, text @ ..] => Message::Runs(Statement::all_in(text, true)),
            [0, COM_STMT_PREPARE, text @ ..] => {
                self.prepare(b"", Statement::all_in(text, true).pop().unwrap_or(Statement::UNKNOWN));
                Message::Prepares("PREPARE")
            }
            [0, COM_STMT_EXECUTE | COM_STMT_BULK_EXECUTE, rest @ ..] if rest.len() >= 4 => {
                self.execute(&rest[..4], &rest[4..])
            }
            _ => Message::Other,
        }
    }

    fn prepare(&mut self, name: &[u8], statement: Statement) {
        if self.prepared.len() >= PREPARED_MAX {
            self.prepared.clear();
        }
        self.prepared.insert(name.to_vec(), statement);
    }

    fn execute(&self, name: &[u8], parameters: &[u8]) -> Message {
        Message::Runs(vec![self.prepared.get(name).unwrap_or(&Statement::UNKNOWN).with_parameters(parameters)])
    }
}

/// Whether these messages of MySQL end with an OK or an EOF that announces another result.
fn has_more_results(mut bytes: &[u8]) -> bool {
    let mut last: &[u8] = &[];
    while let [a, b, c, _, rest @ ..] = bytes {
        let Some(split) = rest.split_at_checked(u32::from_le_bytes([*a, *b, *c, 0]) as usize) else { return false };
        (last, bytes) = split;
    }
    let [0 | 0xFE, rest @ ..] = last else { return false };
    // Two numbers of variable length come before the status.
    let width = |at: usize| match rest.get(at) {
        Some(0xFC) => 3,
        Some(0xFD) => 4,
        Some(0xFE) => 9,
        _ => 1,
    };
    rest.get(width(0) + width(width(0))).is_some_and(|status| status & MORE_RESULTS_EXISTS != 0)
}
