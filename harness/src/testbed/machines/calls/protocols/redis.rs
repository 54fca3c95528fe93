//! The commands that a client sends to Redis: single ones, pipelines and transactions.
//!
//! A command is an array of strings, as in `*2\r\n$3\r\nGET\r\n$1\r\nk\r\n`. A turn is all that the client sends before
//! the server replies.

use std::collections::BTreeSet;

use temblor_workloads::draw::items::Access;

use super::identity::{Operation, access_of};
use super::payload::{hash_of_set, listed};
use super::progress::Progress;

/// The longest command, and the most different ones that are remembered of a call or a transaction.
const NAME_MAX: usize = 40;
const COMMANDS_MAX: usize = 50;
/// Commands that change no data, beyond those that [`access_of`] knows.
const READS: &str =
    "AUTH WATCH UNWATCH QUIT COMMAND TTL PTTL TYPE KEYS LLEN SCARD ZCARD ZSCORE ZRANGE HMGET SISMEMBER JSON.GET";

/// The parser of one connection to Redis.
#[derive(Clone, Debug, Default)]
pub(super) struct Redis {
    /// The commands since MULTI.
    queued: Option<Vec<String>>,
}

/// How far the commands of one turn have come.
#[derive(Debug, Default)]
pub(super) struct Pipeline {
    /// The length of the complete commands that have been parsed.
    parsed_bytes: usize,
    /// How many commands have followed a MULTI that has no EXEC yet.
    queued: Option<usize>,
}

impl Pipeline {
    /// Parses all bytes of the turn so far. A client that sends a command along with MULTI usually sends EXEC too
    /// before it reads.
    pub(crate) fn progress(&mut self, turn: &[u8]) -> Progress {
        while self.parsed_bytes < turn.len() {
            let mut rest = &turn[self.parsed_bytes..];
            let Some(name) = take_command(&mut rest) else {
                let is_cut_short = turn[self.parsed_bytes] == b'*' && !rest.contains(&b'\n');
                return if is_cut_short { Progress::WithinMessage } else { Progress::Complete };
            };
            self.parsed_bytes = turn.len() - rest.len();
            self.queued = match &*name.to_ascii_uppercase() {
                b"MULTI" => Some(0),
                b"EXEC" | b"DISCARD" => None,
                _ => self.queued.map(|count| count + 1),
            };
        }
        if self.queued > Some(0) { Progress::WithinPipeline } else { Progress::Complete }
    }
}

/// Consumes a command, and returns its name.
fn take_command<'b>(bytes: &mut &'b [u8]) -> Option<&'b [u8]> {
    let count = take_length(b'*', bytes)?;
    let name = take_string(bytes)?;
    (1..count).try_for_each(|_| take_string(bytes).map(drop)).map(|()| name)
}

impl Redis {
    /// Parses bytes of the client; `None` if they don't begin with a command.
    pub(super) fn request(&mut self, mut bytes: &[u8]) -> Option<Operation> {
        let mut names = Vec::new();
        let mut scripts = BTreeSet::new();
        let mut is_complete = false;
        while let Some(count) = take_length(b'*', &mut bytes) {
            let Some(name) = take_string(&mut bytes).and_then(command_name) else { break };
            let arguments = Vec::from_iter((1..count).map_while(|_| take_string(&mut bytes)));
            is_complete = arguments.len() + 1 == count && bytes.is_empty();
            if let Some(script) = arguments.first().filter(|_| name.starts_with("EVAL") || name == "FCALL") {
                scripts.insert(String::from_utf8_lossy(script).into_owned());
            }
            add_unique(&mut names, &name);
            // The call that ends a transaction is named after the queued commands too.
            match (&*name, &mut self.queued) {
                ("MULTI", queued) => *queued = Some(Vec::new()),
                ("EXEC" | "DISCARD", queued) => {
                    queued.take().iter().flatten().for_each(|name| add_unique(&mut names, name))
                }
                (_, Some(queued)) => add_unique(queued, &name),
                (_, None) => {}
            }
        }

        let is_read = |name: &String| access_of(name) == Access::Reads || READS.split(' ').any(|read| read == name);
        let access = if is_complete && names.iter().all(is_read) { Access::Reads } else { Access::Writes };

        // The name lists the commands, as in `MULTI (SET, INCR)`.
        let (first, others) = names.split_first()?;
        let others = listed(others.iter().map(String::as_str).filter(|name| *name != "EXEC"));
        let name = if others.is_empty() { first.clone() } else { format!("{first} ({others})") };
        Some(Operation { name, shape: hash_of_set(&scripts), access, fingerprint: None })
    }
}

fn add_unique(names: &mut Vec<String>, name: &String) {
    if names.len() < COMMANDS_MAX && !names.contains(name) {
        names.push(name.clone());
    }
}

fn command_name(word: &[u8]) -> Option<String> {
    let is_name = word.iter().all(|byte| byte.is_ascii_alphabetic() || b"._".contains(byte));
    (is_name && (1..=NAME_MAX).contains(&word.len())).then(|| String::from_utf8_lossy(word).to_ascii_uppercase())
}

/// Consumes a line such as `*3` or `$5`.
fn take_length(sign: u8, bytes: &mut &[u8]) -> Option<usize> {
    let rest = bytes.strip_prefix(&[sign])?;
    let (digits, rest) = rest.split_at(rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
    *bytes = rest.strip_prefix(b"\r\n")?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Consumes a bulk string. If it is incomplete, nothing is left.
fn take_string<'b>(bytes: &mut &'b [u8]) -> Option<&'b [u8]> {
    let length = take_length(b'$', bytes)?;
    let (string, rest) = std::mem::take(bytes).split_at_checked(length)?;
    *bytes = rest.strip_prefix(b"\r\n")?;
    Some(string)
}
