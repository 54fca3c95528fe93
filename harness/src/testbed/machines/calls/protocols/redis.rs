//! The commands that a client sends to Redis: single ones, pipelines and transactions.

use std::collections::BTreeSet;

use temblor_workloads::draw::items::Access;

use super::identity::{Operation, access_of};
use super::payload::{hash_of_set, listed};

/// The longest command, and the most different ones that are remembered of a call or a transaction.
const NAME_MAX: usize = 40;
const COMMANDS_MAX: usize = 50;
/// Commands that change no data, beyond those that [`access_of`] knows.
const READS: &str =
    "AUTH WATCH UNWATCH QUIT COMMAND TTL PTTL TYPE KEYS LLEN SCARD ZCARD ZSCORE ZRANGE HMGET SISMEMBER JSON.GET";

/// One connection.
#[derive(Debug, Default)]
pub(super) struct Redis {
    /// The commands since MULTI.
    queued: Option<Vec<String>>,
}

impl Redis {
    /// Takes bytes of the client; `None` if they don't begin with a command.
    pub fn request(&mut self, mut bytes: &[u8]) -> Option<Operation> {
        let (mut names, mut scripts) = (Vec::new(), BTreeSet::new());
        let mut is_whole = false;
        while let Some(count) = number(b'*', &mut bytes) {
            let Some(name) = string(&mut bytes).and_then(command) else { break };
            let arguments = Vec::from_iter((1..count).map_while(|_| string(&mut bytes)));
            is_whole = arguments.len() + 1 == count && bytes.is_empty();
            if let Some(script) = arguments.first().filter(|_| name.starts_with("EVAL") || name == "FCALL") {
                scripts.insert(String::from_utf8_lossy(script).into_owned());
            }
            add(&mut names, &name);
            match (&*name, &mut self.queued) {
                ("MULTI", queued) => *queued = Some(Vec::new()),
                ("EXEC" | "DISCARD", queued) => queued.take().iter().flatten().for_each(|name| add(&mut names, name)),
                (_, Some(queued)) => add(queued, &name),
                (_, None) => {}
            }
        }
        let reads = |name: &String| access_of(name) == Access::Reads || READS.split(' ').any(|read| read == name);
        let access = if is_whole && names.iter().all(reads) { Access::Reads } else { Access::Writes };
        let (first, others) = names.split_first()?;
        let others = listed(others.iter().map(String::as_str).filter(|name| *name != "EXEC"));
        let name = if others.is_empty() { first.clone() } else { format!("{first} ({others})") };
        Some(Operation { name, shape: hash_of_set(&scripts), access, fingerprint: None })
    }
}

fn add(names: &mut Vec<String>, name: &String) {
    if names.len() < COMMANDS_MAX && !names.contains(name) {
        names.push(name.clone());
    }
}

fn command(word: &[u8]) -> Option<String> {
    let is_name = word.iter().all(|byte| byte.is_ascii_alphabetic() || b"._".contains(byte));
    (is_name && (1..=NAME_MAX).contains(&word.len())).then(|| String::from_utf8_lossy(word).to_ascii_uppercase())
}

/// Takes a line such as `*3` or `$5`.
fn number(sign: u8, bytes: &mut &[u8]) -> Option<usize> {
    let rest = bytes.strip_prefix(&[sign])?;
    let (digits, rest) = rest.split_at(rest.iter().take_while(|byte| byte.is_ascii_digit()).count());
    *bytes = rest.strip_prefix(b"\r\n")?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Takes a bulk string. If it is incomplete, nothing is left.
fn string<'b>(bytes: &mut &'b [u8]) -> Option<&'b [u8]> {
    let length = number(b'$', bytes)?;
    let (string, rest) = std::mem::take(bytes).split_at_checked(length)?;
    *bytes = rest.strip_prefix(b"\r\n")?;
    Some(string)
}
