//! Numbers and checks the ids of messages in histories that people record themselves. They may be strings, and a common
//! mistake is to count them for each sender, which would look like duplicates.

use std::collections::{BTreeMap, HashMap};

use serde_json::Value;

use crate::excerpt::excerpt;
use crate::op::{Event, MAX_MESSAGE, Message, Names, Node, Op, Process};

/// The ids so far.
#[derive(Default)]
pub(super) struct MessageIds {
    /// Whether the first line has a checksum. temblor's own ids are unique, and need no memory here.
    pub(super) has_checksum: bool,
    /// The number of each string id. Never iterated, so its order decides nothing.
    numbers: HashMap<String, Message>,
    /// Whether the id of the current op is a string.
    is_current_id_string: bool,
    /// Whether any id so far was a number.
    has_numeric_ids: bool,
    senders: Senders,
}

/// By message: the node that broadcast it, plus one, or [`REQUESTED`]. Most ids are small numbers, which need no map.
#[derive(Default)]
struct Senders {
    /// Indexed by message, with 0 for one that is unknown or in `sparse`.
    dense: Vec<u32>,
    sparse: BTreeMap<Message, u32>,
    /// How many messages are recorded.
    count: usize,
}

/// Stands for the sender if a client asked for the message, perhaps at several nodes.
const REQUESTED: u32 = u32::MAX;
/// An id is stored in `dense` if it is below this multiple of the number of messages, or below [`DENSE_MIN`].
const DENSE_FACTOR: usize = 4;
const DENSE_MIN: usize = 1 << 16;

impl Senders {
    /// The first sender of a message, which is this one if it has none yet.
    fn first_sender(&mut self, message: Message, sender: Option<Node>) -> Option<Node> {
        let at = usize::try_from(message).unwrap_or(usize::MAX);
        let known = self.dense.get(at).filter(|first| **first != 0).or_else(|| self.sparse.get(&message)).copied();
        let first = known.unwrap_or(sender.map_or(REQUESTED, |node| u32::from(node.0) + 1));
        if known.is_none() {
            self.count += 1;
            if at < DENSE_MIN.max(DENSE_FACTOR * self.count) {
                self.dense.resize(self.dense.len().max(at + 1), 0);
                self.dense[at] = first;
            } else {
                self.sparse.insert(message, first);
            }
        }

        // `REQUESTED` is too large for a node, and so gives `None`.
        u16::try_from(first - 1).ok().map(Node)
    }
}

impl MessageIds {
    /// Whether [`check_next`](Self::check_next) has anything to check.
    #[inline]
    pub(super) fn are_checked(&self) -> bool {
        !self.has_checksum || !self.numbers.is_empty()
    }

    /// The number of the message in an op. Strings are numbered from 1, in the order of the file.
    pub(super) fn number(&mut self, id: Option<&Value>, subject: &str, names: &mut Names) -> Result<Message, String> {
        if let Some(Value::String(id)) = id {
            return Ok(self.number_of(id, names));
        }
        let found = || id.map_or("none".to_owned(), |id| excerpt(id.to_string().as_bytes()));
        let number = id.and_then(Value::as_u64).filter(|number| *number <= MAX_MESSAGE);
        number.ok_or_else(|| {
            format!("{subject} needs a message, a whole number up to 2^53 - 1 or a string; found {}", found())
        })
    }

    /// The number of the message with this string id.
    pub(super) fn number_of(&mut self, id: &str, names: &mut Names) -> Message {
        self.is_current_id_string = true;
        self.intern(id, names)
    }

    /// Replaces the strings among the messages that a client read, if ids are strings.
    pub(super) fn number_all(&mut self, read: &mut Value, names: &mut Names) {
        if self.numbers.is_empty() {
            return;
        }

        let ids = read.get_mut("messages").and_then(Value::as_array_mut);
        for id in ids.into_iter().flatten() {
            if let Value::String(text) = id {
                *id = self.intern(text, names).into();
            }
        }
    }

    fn intern(&mut self, id: &str, names: &mut Names) -> Message {
        if let Some(number) = self.numbers.get(id) {
            return *number;
        }
        *self.numbers.entry(id.to_owned()).or_insert_with(|| names.push_message(excerpt(id.as_bytes())))
    }

    /// Checks that the id of an op fits the earlier ones.
    #[inline]
    pub(super) fn check_next(&mut self, op: &Op, names: &Names) -> Result<(), String> {
        let message = match &op.event {
            Event::Request { message, .. } | Event::Broadcast(message) | Event::Deliver { message, .. } => {
                Some(*message)
            }
            Event::Other(other) if matches!(op.process, Process::Node(_)) => other.message(),
            _ => None,
        };
        let Some(message) = message else { return Ok(()) };
        self.has_numeric_ids |= !std::mem::take(&mut self.is_current_id_string);
        if self.has_numeric_ids && !self.numbers.is_empty() {
            return Err("message ids must be all numbers or all strings; this history has both".to_owned());
        }

        let sender = match (op.process, &op.event) {
            (Process::Node(node), Event::Broadcast(_)) => Some(node),
            (_, Event::Request { .. }) => None,
            _ => return Ok(()),
        };
        self.check_sender(message, sender, names)
    }

    /// Records the sender of a message. It is an error if another node has broadcast the same id.
    fn check_sender(&mut self, message: Message, sender: Option<Node>, names: &Names) -> Result<(), String> {
        match self.senders.first_sender(message, sender).zip(sender) {
            Some((first, second)) if first != second => {
                let id = names.message(message).map_or(format!("number {message}"), |id| format!("id \"{id}\""));
                Err(format!(
                    "two senders, {} and {}, use the message {id}; an id must be unique in the whole history, so put \
                     the sender in it: \"{}-1\"",
                    excerpt(names.name(first).as_bytes()),
                    excerpt(names.name(second).as_bytes()),
                    excerpt(names.name(second).as_bytes()),
                ))
            }
            _ => Ok(()),
        }
    }
}
