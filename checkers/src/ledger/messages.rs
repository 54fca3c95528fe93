//! The messages of a history: the sender of each, its position in the sender's order, and the events so far.
//!
//! Only messages that a client requested or a node broadcast are kept here. A delivery without a broadcast matters only to
//! no creation, and is not kept.

use super::runs::Runs;
use crate::op::{Message, Node};

/// A message, as its position in the order of first mention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(pub u32);

impl Id {
    /// The position, for indexing.
    pub fn at(self) -> usize {
        self.0 as usize
    }
}

/// Events of a message, one bit each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageFlag {
    /// A client requested it.
    Invoked = 1,
    /// Its sender reported its broadcast.
    Broadcast = 2,
    /// The request returned `ok`.
    Acknowledged = 4,
    /// The request was refused.
    Refused = 8,
    /// The checkers have received its broadcast, in the sender's order.
    Judged = 16,
    /// The last life of its sender broadcast it again.
    Resent = 32,
    /// Clients requested it more than once.
    Retried = 64,
}

/// How many blocks of numbers to cache; a power of two.
const BLOCKS: usize = 1 << 10;
/// The size of a block, as a power of two.
const BLOCK_BITS: u32 = 6;

/// One message: 16 bytes.
#[derive(Clone, Copy, Debug)]
pub struct MessageState {
    /// Its number in the file.
    pub number: Message,
    /// How many messages of the sender's stream come before it.
    pub after: u32,
    /// The life of the sender that broadcast it, as the stream counts lives.
    pub life: u8,
    /// The node of its request or of its broadcast, whichever comes first in the file.
    pub sender: Node,
    marks: u8,
}

impl MessageState {
    /// Whether this event happened.
    pub fn is(&self, mark: MessageFlag) -> bool {
        self.marks & mark as u8 != 0
    }

    /// Whether its sender owes it even after a crash.
    pub fn outlasts_crash(&self) -> bool {
        self.is(MessageFlag::Acknowledged) || self.is(MessageFlag::Resent)
    }

    /// Records an event. Returns whether it is new.
    pub fn mark(&mut self, mark: MessageFlag) -> bool {
        let news = !self.is(mark);
        self.marks |= mark as u8;
        news
    }
}

/// All messages that were requested or broadcast so far.
pub struct Messages {
    entries: Vec<MessageState>,
    runs: Runs,
    /// By block of numbers: the distance between number and position of the last message looked up there. Most numbers follow
    /// the order of the messages, so this nearly always finds the next message of the block too.
    distances: Vec<u64>,
}

impl Messages {
    /// No messages.
    pub fn new() -> Messages {
        Messages { entries: Vec::new(), runs: Runs::default(), distances: vec![0; BLOCKS] }
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// The message with this number, if it was requested or broadcast.
    #[inline]
    pub fn find(&mut self, number: Message) -> Option<Id> {
        let entries = &self.entries;
        let likely = number.wrapping_sub(self.distances[block(number)]);
        if entries.get(likely as usize).is_some_and(|entry| entry.number == number) {
            return Some(Id(likely as u32));
        }
        let place = self.runs.find(number)?;
        self.distances[block(number)] = number.wrapping_sub(u64::from(place));
        Some(Id(place))
    }

    /// Like [`find`](Self::find), without its cache.
    pub fn lookup(&self, number: Message) -> Option<Id> {
        self.runs.find(number).map(Id)
    }

    /// The message with this number. If it is new, this node becomes its sender.
    pub fn named(&mut self, number: Message, sender: Node) -> Id {
        self.find(number).unwrap_or_else(|| {
            let place = u32::try_from(self.entries.len()).expect("a history of more than 4,294,967,295 messages");
            self.runs.insert(number, place);
            self.entries.push(MessageState { number, after: 0, life: 0, sender, marks: 0 });
            self.distances[block(number)] = number.wrapping_sub(u64::from(place));
            Id(place)
        })
    }

    /// The state of a message.
    pub fn get(&self, id: Id) -> &MessageState {
        &self.entries[id.at()]
    }

    /// The state of a message, mutable.
    pub fn get_mut(&mut self, id: Id) -> &mut MessageState {
        &mut self.entries[id.at()]
    }

    /// All messages in the order of the file.
    pub fn iter(&self) -> impl Iterator<Item = (Id, &MessageState)> {
        self.entries.iter().enumerate().map(|(at, entry)| (Id(at as u32), entry))
    }
}

fn block(number: Message) -> usize {
    (number >> BLOCK_BITS) as usize & (BLOCKS - 1)
}
