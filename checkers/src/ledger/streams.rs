//! The order in which each node broadcast its messages.
//!
//! If a node reports its broadcasts (`"f":"broadcast"`), its stream holds them in that order, and the messages *before* one
//! are those at lower ranks. If a node never reports them, we only know this: a message comes before another if it was
//! acknowledged before the other was requested; overlapping requests are unordered. Its stream then holds the messages in
//! the order of their acknowledgements.
//!
//! Either way, the messages before one are the first [`MessageState::after`](super::messages::Entry) messages of the stream. Order
//! checkers need nothing else. The first report shows which kind of node it is; until then, deliveries of its messages wait
//! (see [`super::Ledger::settled`]).
//!
//! In crash mode `stop` a restarted node has lost its memory, so its messages only come after others of the same life.
//!
//! In a described system, a broadcast is *open* if its sender crashed without acknowledging it. It may never have left, so the
//! open messages at the end of a life don't come before those of later lives.

use std::ops::Range;

use super::messages::Id;

/// Whether a node reports its broadcasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reporting {
    /// It has not reported any yet.
    #[default]
    Unknown,
    /// It reports them.
    Reports,
    /// It does not: the file has ended, or we stopped waiting for its first report.
    Silent,
}

/// The messages of one sender, in order.
#[derive(Default)]
pub struct Stream {
    /// Whether the sender reports its broadcasts, which decides what the order means.
    pub reporting: Reporting,
    /// The requests that it got, unless it reports its broadcasts.
    pub requests: Vec<Request>,
    ids: Vec<Id>,
    /// The rank at which each later life begins, of the first 255.
    lives: Vec<u32>,
    /// How many messages there were at the latest crash.
    before_crash: u32,
    /// The ranks of the open messages at the end of each life that has any.
    open_ends: Vec<Range<u32>>,
}

/// A request to a sender that reports no broadcasts.
pub struct Request {
    pub id: Id,
    /// The line of its `invoke`, and the one in which that incarnation of the sender began.
    pub line: u64,
    pub started: u64,
}

impl Stream {
    /// How many messages there are.
    pub fn len(&self) -> u32 {
        self.ids.len() as u32
    }

    /// The message at a rank.
    pub fn at(&self, rank: u32) -> Id {
        self.ids[rank as usize]
    }

    /// Appends a message.
    pub fn push(&mut self, id: Id) {
        self.ids.push(id);
    }

    /// The first report has come, so the order of acknowledgements is void.
    pub fn start_reporting(&mut self) {
        let lives = vec![0; self.lives.len()];
        *self = Stream { reporting: Reporting::Reports, lives, ..Stream::default() };
    }

    /// A later life begins here.
    pub fn restarts(&mut self) {
        if self.lives.len() < usize::from(u8::MAX) {
            self.lives.push(self.len());
        }
    }

    /// The sender has crashed.
    pub fn crash(&mut self, is_owed: impl Fn(Id) -> bool) {
        let last_owed = (self.before_crash..self.len()).rfind(|rank| is_owed(self.at(*rank)));
        let open = last_owed.map_or(self.before_crash, |rank| rank + 1)..self.len();
        if !open.is_empty() {
            self.open_ends.push(open);
        }
        self.before_crash = self.len();
    }

    /// Whether the sender crashed after it had broadcast the message at this rank.
    pub fn has_crashed_after(&self, rank: u32) -> bool {
        rank < self.before_crash
    }

    /// How many open ends lie wholly before a rank. That number never changes for a message.
    #[inline]
    pub fn epoch(&self, rank: u32) -> usize {
        if self.open_ends.is_empty() { 0 } else { self.open_ends.partition_point(|open| open.end <= rank) }
    }

    /// The open end with which an epoch closes, unless it is the current one.
    pub fn open_end(&self, epoch: usize) -> Option<Range<u32>> {
        self.open_ends.get(epoch).cloned()
    }

    /// The first rank from `rank` on that is in no open end before this epoch.
    #[inline]
    pub fn skip_open(&self, mut rank: u32, epoch: usize) -> u32 {
        while let Some(open) = self.open_ends[..epoch].get(self.epoch(rank))
            && open.contains(&rank)
        {
            rank = open.end;
        }
        rank
    }

    /// The last of these ranks that comes before the message right after them.
    pub fn last_binding(&self, mut ranks: Range<u32>) -> Option<u32> {
        for open in self.open_ends[..self.epoch(ranks.end)].iter().rev() {
            if open.end != ranks.end {
                break;
            }
            ranks.end = open.start;
        }
        ranks.next_back()
    }

    /// The current life, from 0. The 256th and all later ones are 255.
    pub fn life(&self) -> u8 {
        self.lives.len() as u8
    }

    /// The life that the message at a rank belongs to; 255 for the 256th and all later ones.
    pub fn life_of(&self, rank: u32) -> u8 {
        self.lives.partition_point(|first| *first <= rank) as u8
    }

    /// The rank where a life begins; `None` for lives that share number 255.
    #[inline]
    pub fn life_begins(&self, life: u8) -> Option<u32> {
        match life {
            0 => Some(0),
            u8::MAX => None,
            _ => Some(self.lives[usize::from(life) - 1]),
        }
    }
}
