//! The reader: turns bytes into ops, one line at a time. Its memory does not grow with the file.
//!
//! Lines exactly as the recorder writes them take the fast path, which compares bytes. All other valid JSON goes
//! through serde_json, with the same meaning. Any other line is an error with its line number, unless it is blank. If
//! the last line has no LF and is not a whole object, the file was cut short there ([`Reader::torn`]).
//!
//! **Why two parsers?** With ten million lines, the judge spends most of its time parsing. The fast path reads exactly
//! the recorder's form; a test checks that both paths agree.

mod canonical;
mod first_line;
mod messages;
mod names;
mod tolerant;

use std::fmt;
use std::io::{self, Read};

use crate::excerpt::excerpt;
use crate::header::Header;
use crate::op::{Event, Kind, Names, Node, Op, Process};
pub(crate) use canonical::transactions::TransactionLine;
use messages::MessageIds;
use names::NameTable;

/// The longest allowed line, in bytes. The reader never keeps much more than this in memory.
pub const LINE_MAX: usize = 1 << 20;

/// The number of bytes to read at a time. A read has room for at least half of it.
const CHUNK_BYTES: usize = 256 << 10;
/// How many known nodes an error lists.
const LISTED_NODES_MAX: usize = 10;
/// The longest allowed node name, in bytes; 65,536 such names still fit in memory.
const NAME_MAX: usize = 255;

/// Why a file is not a history, and where.
#[derive(Debug, thiserror::Error)]
pub struct HistoryError {
    /// The line, from 1.
    pub line: u64,
    /// Where that line begins, in bytes from the beginning of the (unpacked) file.
    pub offset: u64,
    /// The error, with what was expected.
    pub what: ErrorKind,
}

/// What is wrong with a line.
#[derive(Debug)]
pub enum ErrorKind {
    /// The bytes could not be read.
    Io(io::Error),
    /// The line is not an op, or does not fit the lines before it.
    Line(String),
}

impl fmt::Display for HistoryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.what {
            // The converter or unpacker reports where a file is wrong.
            ErrorKind::Io(error) if error.kind() == io::ErrorKind::InvalidData => write!(f, "{error}"),
            ErrorKind::Io(error) => write!(f, "line {} (byte {}): {error}", self.line, self.offset),
            ErrorKind::Line(what) => write!(f, "line {} (byte {}): {what}", self.line, self.offset),
        }
    }
}

/// Reads one history.
pub struct Reader<R> {
    input: R,
    buffer: Vec<u8>,
    /// How many bytes of the buffer have been parsed.
    consumed: usize,
    /// How many bytes of the buffer hold input.
    filled: usize,
    is_input_exhausted: bool,
    /// Whether the file ended in the middle of a line.
    torn: bool,
    /// Where the next line begins in the file, in bytes.
    offset: u64,
    /// How many blank lines were skipped. They count in line numbers, but not in indexes.
    blank_lines: u64,
    context: Context,
}

/// The state that each line is checked against.
struct Context {
    /// The names of nodes and messages, by number.
    names: Names,
    /// The nodes, by name.
    node_table: NameTable,
    header: Option<Header>,
    /// Whether a description defines the requests. Then each keeps its JSON, whatever its name.
    has_custom_requests: bool,
    ids: MessageIds,
    /// The group of messages that the latest op has named, until it is taken.
    group: Option<String>,
    /// Whether an op has changed the members, or named a node's version.
    has_changing_nodes: bool,
    /// The index of the next op.
    index: u64,
    /// The time of the latest op, in ns.
    time: u64,
}

impl<R: Read> Reader<R> {
    /// A reader at the beginning of a history.
    pub fn new(input: R) -> Self {
        let context = Context {
            names: Names::default(),
            node_table: NameTable::default(),
            header: None,
            has_custom_requests: false,
            ids: MessageIds::default(),
            group: None,
            has_changing_nodes: false,
            index: 0,
            time: 0,
        };
        Self {
            input,
            buffer: vec![0; CHUNK_BYTES],
            consumed: 0,
            filled: 0,
            is_input_exhausted: false,
            torn: false,
            offset: 0,
            blank_lines: 0,
            context,
        }
    }

    /// The next op; `None` at the end. After an error, reading can't continue.
    #[allow(clippy::should_implement_trait, reason = "an iterator could not lend the names between two ops")]
    pub fn next(&mut self) -> Result<Option<Op>, HistoryError> {
        let mut op = Op { index: 0, time: 0, process: Process::Nemesis, kind: Kind::Info, event: Event::Broadcast(0) };
        Ok(self.read(&mut op)?.then_some(op))
    }

    /// Overwrites `op` with the next op. Returns whether there was one. Like [`next`](Reader::next), but without a
    /// move.
    #[inline(always)]
    pub fn read(&mut self, op: &mut Op) -> Result<bool, HistoryError> {
        let length = match canonical::read(&self.buffer[self.consumed..self.filled], &self.context.node_table) {
            Some((read, length)) if !self.context.has_custom_requests => {
                *op = read;
                length
            }
            _ => match self.read_slow_path(op)? {
                Some(length) => length,
                None => return Ok(false),
            },
        };
        self.context.check_next(op).map_err(|what| self.error(ErrorKind::Line(what)))?;
        self.offset += length as u64;
        self.consumed += length;
        Ok(true)
    }

    /// Overwrites `line` with the next op, if that is a transaction exactly as the recorder writes it. Returns whether
    /// it was.
    pub(crate) fn transaction(&mut self, line: &mut TransactionLine) -> Result<bool, HistoryError> {
        let bytes = &self.buffer[self.consumed..self.filled];
        let context = &self.context;
        let Some(length) = line.read(bytes, &context.node_table, &context.names) else { return Ok(false) };
        self.context.check_next(&line.op).map_err(|what| self.error(ErrorKind::Line(what)))?;
        self.offset += length as u64;
        self.consumed += length;
        Ok(true)
    }

    /// The text of the `error` in the line that was read last. An [`Op`] has no room for it, and few are needed.
    pub(crate) fn last_error(&self) -> Option<String> {
        let read = self.buffer[..self.consumed].strip_suffix(b"\n")?;
        tolerant::error_text(&read[memchr::memrchr(b'\n', read).map_or(0, |at| at + 1)..])
    }

    /// The group of messages that the latest op has named. An [`Op`] has no room for it. Call this after every op.
    #[inline]
    pub(crate) fn take_group(&mut self) -> Option<String> {
        self.context.group.take()
    }

    /// The nodes known so far. With a header these are all nodes.
    pub fn names(&self) -> &Names {
        &self.context.names
    }

    /// The header, once it has been read.
    pub fn header(&self) -> Option<&Header> {
        self.context.header.as_ref()
    }

    /// Whether the file ended in the middle of a line. Valid only at the end.
    pub fn torn(&self) -> bool {
        self.torn
    }

    /// Whether an op so far has changed the members, or named a node's version.
    pub(crate) fn has_changing_nodes(&self) -> bool {
        self.context.has_changing_nodes
    }

    /// The number of ops read.
    pub fn lines(&self) -> u64 {
        self.context.index
    }

    /// The number of bytes read.
    pub fn bytes(&self) -> u64 {
        self.offset
    }

    /// Reads a line that the fast path could not read, perhaps only because it was incomplete. Returns its length with
    /// the LF; `None` at the end of the file.
    #[cold]
    fn read_slow_path(&mut self, op: &mut Op) -> Result<Option<usize>, HistoryError> {
        let Some(end) = self.next_nonblank_line()? else { return Ok(None) };
        let line = &self.buffer[self.consumed..end];
        let read = match canonical::read(line, &self.context.node_table) {
            Some(read) if !self.context.has_custom_requests => Ok(read),
            _ => canonical::read_with_string_id(line, &mut self.context)
                .map_or_else(|| tolerant::read(&line[..line.len() - 1], &mut self.context), Ok)
                .map(|op| (op, line.len())),
        };
        let length;
        (*op, length) = read.map_err(|what| self.error(ErrorKind::Line(what)))?;
        Ok(Some(length))
    }

    /// Like [`buffer_line`](Self::buffer_line), but skips blank lines.
    fn next_nonblank_line(&mut self) -> Result<Option<usize>, HistoryError> {
        let begin = self.offset;
        while let Some(end) = self.buffer_line()? {
            if !self.buffer[self.consumed..end].trim_ascii().is_empty() {
                return Ok(Some(end));
            }
            self.offset += (end - self.consumed) as u64;
            self.consumed = end;
            self.blank_lines += 1;
            if self.offset - begin > LINE_MAX as u64 {
                return Err(self.error(ErrorKind::Line(format!("more than {LINE_MAX} bytes of blank lines"))));
            }
        }
        Ok(None)
    }

    /// Fills the buffer until it has a whole line from `consumed` on. Returns the end of the line, after its LF; `None`
    /// at the end of the file.
    fn buffer_line(&mut self) -> Result<Option<usize>, HistoryError> {
        let mut searched = 0;
        loop {
            let unread = &self.buffer[self.consumed..self.filled];
            let found = memchr::memchr(b'\n', &unread[searched..]).map(|at| searched + at);
            searched = unread.len();
            if found.unwrap_or(searched) > LINE_MAX {
                let what = format!("the line is longer than {LINE_MAX} bytes: {}", excerpt(unread));
                return Err(self.error(ErrorKind::Line(what)));
            }
            match found {
                Some(length) => return Ok(Some(self.consumed + length + 1)),
                // Give a complete last line the LF that it lacks.
                None if self.is_input_exhausted && is_complete_object(unread) => {
                    self.buffer.insert(self.filled, b'\n');
                    self.filled += 1;
                }
                None if self.is_input_exhausted => return self.handle_end_of_file().map(|()| None),
                None => self.fill()?,
            }
        }
    }

    /// Reads one more chunk into the buffer, after the part that is still needed.
    fn fill(&mut self) -> Result<(), HistoryError> {
        if self.consumed > 0 {
            self.buffer.copy_within(self.consumed..self.filled, 0);
            self.filled -= self.consumed;
            self.consumed = 0;
        }
        if self.buffer.len() - self.filled < CHUNK_BYTES / 2 {
            self.buffer.resize(self.filled + CHUNK_BYTES, 0);
        }
        match self.input.read(&mut self.buffer[self.filled..]) {
            Ok(0) => self.is_input_exhausted = true,
            Ok(count) => self.filled += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(self.error(ErrorKind::Io(error))),
        }
        Ok(())
    }

    /// Handles the end of the file. A killed writer leaves the beginning of an object; any other fragment is an error.
    fn handle_end_of_file(&mut self) -> Result<(), HistoryError> {
        let fragment = self.buffer[self.consumed..self.filled].trim_ascii_start();
        if !fragment.is_empty() && fragment[0] != b'{' {
            let what =
                format!("not an op: every line must be a JSON object ending with LF; found {}", excerpt(fragment));
            return Err(self.error(ErrorKind::Line(what)));
        }
        self.torn = !fragment.is_empty();
        Ok(())
    }

    fn error(&self, what: ErrorKind) -> HistoryError {
        HistoryError { line: self.context.index + self.blank_lines + 1, offset: self.offset, what }
    }
}

/// Whether a last line without LF is a complete object. No proper prefix of an object is one.
fn is_complete_object(line: &[u8]) -> bool {
    line.trim_ascii_end().ends_with(b"}") && serde_json::from_slice::<serde::de::IgnoredAny>(line).is_ok()
}

impl Context {
    /// Checks that an op follows the previous one.
    #[inline]
    fn check_next(&mut self, op: &Op) -> Result<(), String> {
        if op.index != self.index {
            return Err(self.out_of_sequence(op.index));
        }
        if op.time < self.time {
            return Err(format!("time goes back from {} to {} ns; it must never decrease", self.time, op.time));
        }
        if self.ids.are_checked() {
            self.ids.check_next(op, &self.names)?;
        }
        self.index += 1;
        self.time = op.time;
        Ok(())
    }

    #[cold]
    fn out_of_sequence(&self, index: u64) -> String {
        let why = if index > self.index { "lines are missing" } else { "a line is repeated or out of place" };
        format!("found index {index}, expected {}: {why}", self.index)
    }

    /// The node with this name. With a header it must be one of the header's nodes.
    fn node(&mut self, name: &str) -> Result<Node, String> {
        match self.node_table.find(name) {
            Some(node) => Ok(node),
            None if self.header.is_none() || name.is_empty() => self.add_node(name),
            None => Err(format!("unknown node {}; {}", excerpt(name.as_bytes()), self.describe_known_nodes())),
        }
    }

    /// Lists the nodes of the header for an error.
    fn describe_known_nodes(&self) -> String {
        let first: Vec<&str> = self.names.iter().map(|(_, name)| name).take(LISTED_NODES_MAX).collect();
        let more = self.names.len() - first.len();
        let shown = excerpt(first.join(", ").as_bytes());
        if more > 0 {
            format!("the first line lists {shown} and {more} more")
        } else {
            format!("the first line lists {shown}")
        }
    }

    /// Adds a node, if its name is valid.
    fn add_node(&mut self, name: &str) -> Result<Node, String> {
        let problem = match name {
            "" => Some("a node's name is empty".to_owned()),
            "nemesis" => Some("a node can't be called nemesis: that is the process that injects faults".to_owned()),
            _ if name.len() > NAME_MAX => {
                Some(format!("a node's name is longer than {NAME_MAX} bytes: {}", excerpt(name.as_bytes())))
            }
            _ => None,
        };
        if let Some(problem) = problem {
            return Err(problem);
        }
        let node = self.names.push(name).ok_or("a history can have at most 65,536 nodes")?;
        self.node_table.insert(name, node);
        Ok(node)
    }

    /// Records the header, and adds its nodes.
    fn set_header(&mut self, header: Header) -> Result<(), String> {
        for name in &header.nodes {
            if self.node_table.find(name).is_some() {
                return Err(format!("the first line lists {} twice", excerpt(name.as_bytes())));
            }
            self.add_node(name)?;
        }
        self.has_custom_requests = header.checker.is_some();
        self.ids.has_checksum = header.checksum.is_some();
        self.header = Some(header);
        Ok(())
    }
}
