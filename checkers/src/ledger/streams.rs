//! The order in which each node broadcast its messages, against which FIFO and causal order are checked.
//!
//! A sender's *stream* lists its messages, and a *rank* is an index into it. If the node reports its broadcasts, the
//! stream has the order of these reports. Otherwise it has the order of the acknowledgements to clients: a message
//! precedes another if it was acknowledged before the other was requested, and overlapping requests are unordered.
//! Either way, a message's predecessors are a prefix of the stream. Crashes make two exceptions:
//!
//! - A sender that has lost its memory (crash-stop) begins a new *life*. Only messages of one life are ordered.
//! - A real system may crash before an unacknowledged broadcast has left the node. The trailing run of such messages at
//!   a crash is an *open end*, and does not precede anything sent after the crash. Each open end closes an *epoch*.
//!
//! For example, a node broadcasts the ranks 0 to 3, acknowledges only 1, crashes, and broadcasts 4. The open end is
//! `2..4`. Rank 3 is in epoch 0 and follows 0, 1 and 2. Rank 4 is in epoch 1 and follows only 0 and 1.

use std::ops::Range;

use super::messages::Id;

/// Whether a node reports its broadcasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reporting {
    /// The node has reported none yet. Deliveries of its messages are held back until its kind is known.
    #[default]
    Unknown,
    /// The node has reported a broadcast.
    Reports,
    /// The history ended, or the checker stopped waiting, without a report from the node.
    Silent,
}

/// The messages of one sender, in order.
#[derive(Default)]
pub struct Stream {
    /// Whether the sender reports its broadcasts, which decides what the order means.
    pub reporting: Reporting,
    /// The client requests that the sender received; empty if it reports its broadcasts.
    pub requests: Vec<Request>,
    /// The messages, by rank.
    ids: Vec<Id>,
    /// The rank at which each life after the first begins; at most 255 of them.
    life_starts: Vec<u32>,
    /// How many messages there were at the latest crash.
    len_at_crash: u32,
    /// The ranks of the open ends, in rising order. None is empty.
    open_ends: Vec<Range<u32>>,
}

/// A request to a sender that reports no broadcasts.
pub struct Request {
    pub id: Id,
    /// The history line of the request's `invoke`.
    pub line: u64,
    /// The line at which the sender last started; equal to `line` if it was down.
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

    /// Handles the sender's first report: discards the order of acknowledgements, and keeps only the number of lives.
    pub fn start_reporting(&mut self) {
        let life_starts = vec![0; self.life_starts.len()];
        *self = Stream { reporting: Reporting::Reports, life_starts, ..Stream::default() };
    }

    /// Begins a new life with the next message.
    pub fn begin_life(&mut self) {
        if self.life_starts.len() < usize::from(u8::MAX) {
            self.life_starts.push(self.len());
        }
    }

    /// Records a crash of the sender. `is_owed` says whether a message must be delivered despite the crash.
    pub fn crash(&mut self, is_owed: impl Fn(Id) -> bool) {
        // The open end begins after the last owed message, but not before the previous crash.
        let last_owed = (self.len_at_crash..self.len()).rfind(|rank| is_owed(self.at(*rank)));
        let first_open = last_owed.map_or(self.len_at_crash, |rank| rank + 1);
        if first_open < self.len() {
            self.open_ends.push(first_open..self.len());
        }

        self.len_at_crash = self.len();
    }

    /// Whether the sender crashed after it had broadcast the message at this rank.
    pub fn has_crashed_after(&self, rank: u32) -> bool {
        rank < self.len_at_crash
    }

    /// The epoch of a rank: how many open ends lie wholly before it. That number never changes for a message.
    #[inline]
    pub fn epoch(&self, rank: u32) -> usize {
        if self.open_ends.is_empty() { 0 } else { self.open_ends.partition_point(|open| open.end <= rank) }
    }

    /// The open end with which an epoch closes, unless it is the current one.
    pub fn open_end(&self, epoch: usize) -> Option<Range<u32>> {
        self.open_ends.get(epoch).cloned()
    }

    /// The first rank from `rank` on that a message of this epoch can depend on: skips the open ends of earlier epochs.
    #[inline]
    pub fn skip_open(&self, mut rank: u32, epoch: usize) -> u32 {
        while let Some(open) = self.open_ends[..epoch].get(self.epoch(rank))
            && open.contains(&rank)
        {
            rank = open.end;
        }
        rank
    }

    /// The last of these ranks that precedes the message at `ranks.end`. In the module's example, `0..4` gives 1.
    pub fn nearest_predecessor(&self, mut ranks: Range<u32>) -> Option<u32> {
        // Trim open ends off the back. Several are adjacent if the sender crashed repeatedly with nothing owed.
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
        self.life_starts.len() as u8
    }

    /// The life that the message at a rank belongs to; 255 for the 256th and all later ones.
    pub fn life_of(&self, rank: u32) -> u8 {
        self.life_starts.partition_point(|first| *first <= rank) as u8
    }

    /// The rank where a life begins; `None` for lives that share number 255.
    #[inline]
    pub fn life_begins(&self, life: u8) -> Option<u32> {
        match life {
            0 => Some(0),
            u8::MAX => None,
            _ => Some(self.life_starts[usize::from(life) - 1]),
        }
    }
}
