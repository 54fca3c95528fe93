//! Finds the statements in what a client sends to PostgreSQL or MySQL, prepared ones included.
//!
//! The connection's parser passes each side's bytes to `request` or `reply`. Once the client's messages form a complete
//! request, it calls `take_operation` for the name of that call, such as `COMMIT (INSERT)`.

use std::collections::BTreeMap;

use temblor_workloads::draw::items::Access;

use super::identity::Operation;
use super::postgres::Flow;
use super::progress::Progress;
use super::sql::{Statement, Transaction};

/// The most bytes that are read of a message, and the most prepared statements that are remembered.
const READ_MAX: usize = 64 << 10;
const PREPARED_MAX: usize = 10_000;
/// The bytes of a message that show its length, in PostgreSQL and in MySQL.
const POSTGRES_HEADER: usize = 5;
const MYSQL_HEADER: usize = 4;
/// Commands of MySQL.
const COM_QUIT: u8 = 1;
const COM_QUERY: u8 = 3;
const COM_STMT_PREPARE: u8 = 0x16;
const COM_STMT_EXECUTE: u8 = 0x17;
const COM_STMT_SEND_LONG_DATA: u8 = 0x18;
const COM_STMT_CLOSE: u8 = 0x19;
const COM_STMT_BULK_EXECUTE: u8 = 0xFA;
/// The reply with which its server asks for the file of LOAD DATA LOCAL.
const LOCAL_INFILE: u8 = 0xFB;
/// A flag in the status of its server.
const MORE_RESULTS_EXISTS: u8 = 8;

/// The parser of one connection to a database.
#[derive(Debug, Default)]
pub(super) struct Database {
    is_mysql: bool,
    /// The beginning of the client's current message.
    partial_message: Vec<u8>,
    /// The bytes still to come of a message that was longer than [`READ_MAX`].
    bytes_to_skip: usize,
    /// The prepared statements, by their names or ids. MySQL gives the id in its reply, and until then the name is
    /// empty.
    prepared: BTreeMap<Vec<u8>, Statement>,
    transaction: Transaction,
    /// Tracks which replies PostgreSQL still owes.
    postgres: Flow,
    /// Whether MySQL has announced more results.
    has_more_results: bool,
    /// The statements that the messages since the last [`Database::take_operation`] run.
    statements: Vec<Statement>,
    /// The name of the call if those messages run no statement, such as `PREPARE`.
    preparation: Option<&'static str>,
    /// How far those messages are from a complete request.
    progress: Progress,
    /// Whether a pipeline has writes that nothing has committed yet.
    has_open_writes: bool,
}

/// What one message does.
enum Message {
    Runs(Vec<Statement>),
    /// The message changes no data. Its call has this name.
    Prepares(&'static str),
    Other,
}

impl Database {
    /// A parser for a client that begins with PostgreSQL's StartupMessage, or with a request for encryption.
    pub(crate) fn of_client(first: &[u8]) -> Option<Self> {
        matches!(first, [0, 0, _, _, 0, 3, 0, ..] | [0, 0, 0, 8, 4, 0xD2, 0x16, _]).then(Self::default)
    }

    /// A parser for a server that begins with MySQL's greeting.
    pub(crate) fn of_server(first: &[u8]) -> Option<Self> {
        let is_greeting = matches!(first, [length, 0, 0, 0, 10, ..] if usize::from(*length) + 4 == first.len());
        is_greeting.then(|| Self { is_mysql: true, ..Self::default() })
    }

    pub(crate) fn owes_reply(&self) -> bool {
        self.has_more_results || self.postgres.owes_reply()
    }

    pub(crate) fn is_copying(&self) -> bool {
        self.postgres.is_copying
    }

    /// Parses bytes of the client.
    pub(super) fn request(&mut self, mut bytes: &[u8]) -> Progress {
        let was_copying = self.is_copying();
        while let Some(message) = self.next_message(&mut bytes) {
            match if self.is_mysql { self.read_mysql(&message) } else { self.read_postgres(&message) } {
                Message::Runs(more) => self.statements.extend(more),
                Message::Prepares(name) => self.preparation = Some(name),
                Message::Other => {}
            }
        }
        match self.progress {
            _ if was_copying => Progress::Complete,
            progress if self.partial_message.is_empty() => progress,
            progress => progress.max(Progress::WithinMessage),
        }
    }

    /// The operation of the messages so far, if it is known.
    pub(crate) fn peek_operation(&self) -> Option<Operation> {
        self.operation(&mut self.transaction.clone())
    }

    /// Takes the operation of the messages so far, once the call is named. Later messages count as another operation.
    pub(crate) fn take_operation(&mut self) -> Option<Operation> {
        let mut transaction = std::mem::take(&mut self.transaction);
        let operation = self.operation(&mut transaction);
        self.transaction = transaction;
        self.statements = Vec::new();
        self.preparation = None;
        self.progress = Progress::default();
        operation
    }

    fn operation(&self, transaction: &mut Transaction) -> Option<Operation> {
        if !self.statements.is_empty() {
            return Some(transaction.run(&self.statements));
        }
        let name = self.preparation.filter(|_| self.partial_message.is_empty() && self.bytes_to_skip == 0)?;
        Some(Operation { name: name.to_owned(), access: Access::Reads, ..Operation::default() })
    }

    /// Parses bytes of the server. Returns whether the work goes on in the client's next turn.
    pub(super) fn reply(&mut self, bytes: &[u8]) -> bool {
        if self.is_mysql {
            // The OK after a prepare has the id of the statement, which was stored under an empty name until now.
            if let (Some(statement), Some([0, id @ ..])) = (self.prepared.remove(&b""[..]), bytes.get(4..9)) {
                self.remember_prepared(id, statement);
            }
            self.has_more_results = has_more_results(bytes);
            return matches!(bytes, [_, _, _, 1, LOCAL_INFILE, ..]);
        }
        let waits_for_rows = self.postgres.reply(bytes);
        // A pipeline that has only been flushed is committed by the Sync in the client's next turn.
        waits_for_rows || self.has_open_writes && !self.owes_reply() && !self.transaction.has_begun()
    }

    /// The next message, or the beginning of a long one, once it is there.
    fn next_message(&mut self, bytes: &mut &[u8]) -> Option<Vec<u8>> {
        let count = self.bytes_to_skip.min(bytes.len());
        self.bytes_to_skip -= count;
        *bytes = &bytes[count..];

        self.buffer_up_to(if self.is_mysql { MYSQL_HEADER } else { POSTGRES_HEADER }, bytes)?;
        let length = match self.partial_message[..] {
            [a, b, c, ..] if self.is_mysql => 4 + u32::from_le_bytes([a, b, c, 0]) as usize,
            // PostgreSQL's startup message has no type byte, only a length.
            [0, a, b, c, ..] => u32::from_be_bytes([0, a, b, c]) as usize,
            [_, a, b, c, d, ..] => 1 + u32::from_be_bytes([a, b, c, d]) as usize,
            _ => return None,
        };

        self.buffer_up_to(length.min(READ_MAX), bytes)?;
        self.bytes_to_skip = length.saturating_sub(self.partial_message.len());
        let next = self.partial_message.split_off(length.clamp(1, self.partial_message.len()));
        Some(std::mem::replace(&mut self.partial_message, next))
    }

    /// Moves bytes into `partial_message` until that has this length. Returns `None` if there are too few.
    fn buffer_up_to(&mut self, length: usize, bytes: &mut &[u8]) -> Option<()> {
        let (taken, rest) = bytes.split_at(length.saturating_sub(self.partial_message.len()).min(bytes.len()));
        self.partial_message.extend(taken);
        *bytes = rest;
        (self.partial_message.len() >= length).then_some(())
    }

    /// Interprets a message of a PostgreSQL client. Its first byte is the type, and its first fields end with NUL.
    fn read_postgres(&mut self, message: &[u8]) -> Message {
        let mut fields = message.get(POSTGRES_HEADER..).unwrap_or_default().splitn(3, |byte| *byte == 0);
        let [first, second, rest] = [(); 3].map(|()| fields.next().unwrap_or_default());
        let progress = self.postgres.request(message);
        self.progress = self.progress.max(progress);

        // A simple Query or a Sync ends the pipeline.
        self.has_open_writes &= !b"QS".contains(&message[0]);

        // The types are startup and password, Query, Parse, Bind, and CopyData and CopyDone.
        match message[0] {
            _ if progress == Progress::Unanswered => Message::Other,
            0 | b'p' => Message::Prepares("login"),
            b'Q' => Message::Runs(Statement::all_in(first, false)),
            b'P' => {
                self.remember_prepared(first, Statement::all_in(second, false).pop().unwrap_or(Statement::UNKNOWN));
                Message::Prepares("PREPARE")
            }
            b'B' => {
                let statement = self.bind_parameters(second, rest);
                self.has_open_writes = statement.leaves_writes(self.has_open_writes);
                Message::Runs(vec![statement])
            }
            b'd' | b'c' => Message::Runs(Statement::all_in(b"COPY", false)),
            _ => Message::Other,
        }
    }

    /// Interprets a packet of a MySQL client.
    fn read_mysql(&mut self, message: &[u8]) -> Message {
        // Skip the length. A command then has the sequence number 0. The server replies to all commands but these
        // three.
        let command = message.get(3..).unwrap_or_default();
        if !matches!(command, [0, COM_QUIT | COM_STMT_SEND_LONG_DATA | COM_STMT_CLOSE, ..]) {
            self.progress = Progress::Complete;
        }
        match command {
            [0, COM_QUERY, text @ ..] => Message::Runs(Statement::all_in(text, true)),
            [0, COM_STMT_PREPARE, text @ ..] => {
                self.remember_prepared(b"", Statement::all_in(text, true).pop().unwrap_or(Statement::UNKNOWN));
                Message::Prepares("PREPARE")
            }
            [0, COM_STMT_EXECUTE | COM_STMT_BULK_EXECUTE, rest @ ..] if rest.len() >= 4 => {
                Message::Runs(vec![self.bind_parameters(&rest[..4], &rest[4..])])
            }
            _ => Message::Other,
        }
    }

    fn remember_prepared(&mut self, name: &[u8], statement: Statement) {
        if self.prepared.len() >= PREPARED_MAX {
            self.prepared.clear();
        }
        self.prepared.insert(name.to_vec(), statement);
    }

    /// The prepared statement with this name, executed with these parameters.
    fn bind_parameters(&self, name: &[u8], parameters: &[u8]) -> Statement {
        self.prepared.get(name).unwrap_or(&Statement::UNKNOWN).with_parameters(parameters)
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
