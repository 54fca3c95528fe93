//! The table of a history's broadcast messages, which the checkers share: who sent each one, where it stands in that
//! sender's order, and what has happened to it.
//!
//! The history identifies a message by an arbitrary 64-bit number. This table gives it a dense [`Id`], so that checkers
//! can use vectors and bit sets. Only messages that a client requested or a node broadcast are kept. A delivery of any
//! other matters only to the property "no creation".

use super::message_index::MessageIndex;
use crate::op::{Message, Node};

/// Identifies a message. Ids count from 0, in the order in which the history first mentions the messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(pub u32);

impl Id {
    /// The id as an index.
    pub(crate) fn at(self) -> usize {
        self.0 as usize
    }
}

/// Events of a message, one bit each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageFlag {
    /// A client requested the broadcast.
    Invoked = 1,
    /// The sender reported the broadcast.
    Broadcast = 2,
    /// The request returned `ok`.
    Acknowledged = 4,
    /// The request was refused.
    Refused = 8,
    /// The message's deliveries need not be held back: the checkers have seen its broadcast, or it gets no position.
    PositionFinal = 16,
    /// The sender's last incarnation broadcast the message again.
    Resent = 32,
    /// Clients requested the broadcast more than once.
    Retried = 64,
}

/// The size of the lookup cache; a power of two.
const CACHE_SLOTS: usize = 1 << 10;
/// A block of 2^6 consecutive numbers shares one slot of the cache.
const BLOCK_BITS: u32 = 6;

/// One message: 16 bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageState {
    /// The message's number in the history.
    pub number: Message,
    /// How many messages its sender is known to have sent before this one.
    pub after: u32,
    /// The sender's incarnation, from 0. Only restarts that begin a new sending order are counted.
    pub incarnation: u8,
    /// The node of its request or of its broadcast, whichever comes first in the file.
    pub sender: Node,
    /// A set of [`MessageFlag`]s.
    flags: u8,
}

impl MessageState {
    /// Whether this event happened.
    pub(crate) fn is(&self, flag: MessageFlag) -> bool {
        self.flags & flag as u8 != 0
    }

    /// Whether a crash of the sender is no excuse for losing the message.
    pub(crate) fn outlasts_crash(&self) -> bool {
        self.is(MessageFlag::Acknowledged) || self.is(MessageFlag::Resent)
    }

    /// Records an event. Returns whether it is new.
    pub(crate) fn mark(&mut self, flag: MessageFlag) -> bool {
        let is_new = !self.is(flag);
        self.flags |= flag as u8;
        is_new
    }
}

/// All messages that were requested or broadcast so far.
pub(crate) struct Messages {
    /// Indexed by id.
    entries: Vec<MessageState>,
    /// The complete map from numbers to ids.
    ids_by_number: MessageIndex,
    /// By block of numbers: `number - id` of the last message looked up there. Numbers mostly rise in step with ids, so
    /// the same offset nearly always finds the block's other messages without a search.
    cached_offsets: Vec<u64>,
}

impl Messages {
    /// Creates an empty table.
    pub(crate) fn new() -> Messages {
        Messages { entries: Vec::new(), ids_by_number: MessageIndex::default(), cached_offsets: vec![0; CACHE_SLOTS] }
    }

    /// The number of messages.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The id of the message with this number, if it was requested or broadcast.
    #[inline]
    pub(crate) fn find(&mut self, number: Message) -> Option<Id> {
        let guess = number.wrapping_sub(self.cached_offsets[cache_slot(number)]);
        if self.entries.get(guess as usize).is_some_and(|entry| entry.number == number) {
            return Some(Id(guess as u32));
        }

        let id = self.lookup(number)?;
        self.cache(number, id);
        Some(id)
    }

    #[inline]
    fn cache(&mut self, number: Message, id: Id) {
        self.cached_offsets[cache_slot(number)] = number.wrapping_sub(u64::from(id.0));
    }

    /// Like [`find`](Self::find), without its cache.
    pub(crate) fn lookup(&self, number: Message) -> Option<Id> {
        self.ids_by_number.find(number).map(Id)
    }

    /// The id of the message with this number. If the message is new, it is added with this sender.
    pub(crate) fn find_or_insert(&mut self, number: Message, sender: Node) -> Id {
        if let Some(id) = self.find(number) {
            return id;
        }

        let id = Id(u32::try_from(self.entries.len()).expect("a history of more than 4,294,967,295 messages"));
        self.ids_by_number.insert(number, id.0);
        self.entries.push(MessageState { number, after: 0, incarnation: 0, sender, flags: 0 });
        self.cache(number, id);
        id
    }

    /// The state of a message.
    pub(crate) fn get(&self, id: Id) -> &MessageState {
        &self.entries[id.at()]
    }

    /// The state of a message, mutable.
    pub(crate) fn get_mut(&mut self, id: Id) -> &mut MessageState {
        &mut self.entries[id.at()]
    }

    /// All messages in the order of the file.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Id, &MessageState)> {
        self.entries.iter().enumerate().map(|(at, entry)| (Id(at as u32), entry))
    }
}

fn cache_slot(number: Message) -> usize {
    (number >> BLOCK_BITS) as usize & (CACHE_SLOTS - 1)
}
