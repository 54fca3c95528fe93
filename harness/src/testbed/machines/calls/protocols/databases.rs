//! Finds the statements in what a client sends to PostgreSQL or MySQL, prepared ones included.

use std::collections::BTreeMap;

use temblor_workloads::draw::items::Access;

use super::identity::Operation;
use super::sql::{Statement, Transaction};

/// So many bytes of a message are read, and so many prepared statements are remembered.
const READ_MAX: usize = 8 << 10;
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
    /// Whether PostgreSQL has yet to say that it is ready for the next query, and its last bytes.
    owes_ready: bool,
    tail: Vec<u8>,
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
        self.owes_ready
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
            return;
        }
        self.tail.extend(&bytes[bytes.len().saturating_sub(READY.len() + 1)..]);
        self.tail.drain(..self.tail.len().saturating_sub(READY.len() + 1));
        // After CopyInResponse it waits for the client.
        self.owes_ready &= !self.tail.starts_with(READY) && !bytes.starts_with(b"G\0\0");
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
        // Query, Sync and CopyDone.
        self.owes_ready |= b"QSc".contains(&message[0]);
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
