//! The order in which each node broadcast its messages, against which FIFO and causal order are checked.
//!
//! If a node reports its broadcasts, its stream has the order of these reports. Otherwise it has the order of the
//! acknowledgements to clients: a message precedes another if it was acknowledged before the other was requested, and
//! overlapping requests are unordered. Either way, a message's predecessors are a prefix of the stream. Crashes make
//! two exceptions:
//! - A sender that has lost its memory (crash-stop) begins a new order. Only messages of one incarnation are ordered.
//! - A real system may crash before an unacknowledged broadcast has left the node. The trailing run of such messages at
//!   a crash is an *unsent tail*, and does not precede anything sent after the crash. Each unsent tail closes an epoch.
//!
//! For example, a node broadcasts the ranks 0 to 3, acknowledges only 1, crashes, and broadcasts 4. The unsent tail is
//! `2..4`. Rank 3 is in epoch 0 and follows 0, 1 and 2. Rank 4 is in epoch 1 and follows only 0 and 1.

use std::ops::Range;

use super::messages::Id;
use crate::op::Node;

/// Marks a message that a silent sender has not acknowledged.
const NO_RANK: u32 = u32::MAX;

/// The streams of all senders.
#[derive(Default)]
pub(crate) struct Streams {
    by_sender: Vec<Stream>,
    /// By message: its rank, or [`NO_RANK`]. Only for senders that report no broadcasts, whose streams are ordered by
    /// acknowledgement.
    acknowledgement_ranks: Vec<u32>,
    /// Stands in for the stream of a node that has sent nothing.
    empty: Stream,
}

/// Whether a node reports its broadcasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Reporting {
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
pub(crate) struct Stream {
    /// Whether the sender reports its broadcasts, which decides what the order means.
    pub reporting: Reporting,
    /// The client requests that the sender received; empty if it reports its broadcasts.
    pub requests: Vec<Request>,
    /// The messages, by rank.
    ids: Vec<Id>,
    /// The rank at which each incarnation after the first begins; at most 255 of them.
    incarnation_starts: Vec<u32>,
    /// How many messages there were at the latest crash.
    len_at_crash: u32,
    /// The ranks of the unsent tails, in rising order. None is empty.
    unsent_tails: Vec<Range<u32>>,
}

/// A request to a sender that reports no broadcasts.
pub(crate) struct Request {
    pub id: Id,
    /// The history line of the request's `invoke`.
    pub line: u64,
    /// The line at which the sender last started; equal to `line` if it was down.
    pub started: u64,
}

impl Streams {
    /// The stream of a sender; empty if it has sent nothing.
    #[inline]
    pub(crate) fn get(&self, sender: Node) -> &Stream {
        self.by_sender.get(sender.at()).unwrap_or(&self.empty)
    }

    /// The stream of a sender, which is created on first use.
    pub(crate) fn get_mut(&mut self, sender: Node) -> &mut Stream {
        if sender.at() >= self.by_sender.len() {
            self.by_sender.resize_with(sender.at() + 1, Stream::default);
        }
        &mut self.by_sender[sender.at()]
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Node, &Stream)> {
        (0..).map(Node).zip(&self.by_sender)
    }

    /// Appends an acknowledged message to the stream of a sender that has reported no broadcast.
    pub(crate) fn push_acknowledged(&mut self, sender: Node, id: Id) {
        if self.acknowledgement_ranks.len() <= id.at() {
            self.acknowledgement_ranks.resize(id.at() + 1, NO_RANK);
        }
        self.acknowledgement_ranks[id.at()] = self.get(sender).len();
        self.get_mut(sender).push(id);
    }

    /// The rank that [`Self::push_acknowledged`] gave a message, if any.
    pub(crate) fn acknowledgement_rank(&self, id: Id) -> Option<u32> {
        self.acknowledgement_ranks.get(id.at()).copied().filter(|rank| *rank != NO_RANK)
    }

    /// Classifies every sender without a report as silent.
    pub(crate) fn close(&mut self) {
        for stream in &mut self.by_sender {
            if stream.reporting == Reporting::Unknown {
                stream.reporting = Reporting::Silent;
            }
        }
    }
}

impl Stream {
    /// How many messages there are.
    pub(crate) fn len(&self) -> u32 {
        self.ids.len() as u32
    }

    /// The message at a rank.
    pub(crate) fn at(&self, rank: u32) -> Id {
        self.ids[rank as usize]
    }

    /// Appends a message.
    pub(crate) fn push(&mut self, id: Id) {
        self.ids.push(id);
    }

    /// Handles the sender's first report: discards the order of acknowledgements, and keeps only the number of
    /// incarnations.
    pub(crate) fn start_reporting(&mut self) {
        let incarnation_starts = vec![0; self.incarnation_starts.len()];
        *self = Stream { reporting: Reporting::Reports, incarnation_starts, ..Stream::default() };
    }

    /// Begins a new incarnation with the next message.
    pub(crate) fn begin_incarnation(&mut self) {
        if self.incarnation_starts.len() < usize::from(u8::MAX) {
            self.incarnation_starts.push(self.len());
        }
    }

    /// Records a crash of the sender. `is_owed` says whether a message must be delivered despite the crash.
    pub(crate) fn crash(&mut self, is_owed: impl Fn(Id) -> bool) {
        // The unsent tail begins after the last owed message, but not before the previous crash.
        let last_owed = (self.len_at_crash..self.len()).rfind(|rank| is_owed(self.at(*rank)));
        let first_unsent = last_owed.map_or(self.len_at_crash, |rank| rank + 1);
        if first_unsent < self.len() {
            self.unsent_tails.push(first_unsent..self.len());
        }

        self.len_at_crash = self.len();
    }

    /// Whether the sender crashed after it had broadcast the message at this rank.
    pub(crate) fn has_crashed_after(&self, rank: u32) -> bool {
        rank < self.len_at_crash
    }

    /// The epoch of a rank: how many unsent tails lie wholly before it. That number never changes for a message.
    #[inline]
    pub(crate) fn epoch(&self, rank: u32) -> usize {
        if self.unsent_tails.is_empty() { 0 } else { self.unsent_tails.partition_point(|tail| tail.end <= rank) }
    }

    /// The unsent tail with which an epoch closes, unless it is the current one.
    pub(crate) fn unsent_tail(&self, epoch: usize) -> Option<Range<u32>> {
        self.unsent_tails.get(epoch).cloned()
    }

    /// The first rank from `rank` on that a message of this epoch can depend on: skips the unsent tails of earlier
    /// epochs.
    #[inline]
    pub(crate) fn skip_unsent(&self, mut rank: u32, epoch: usize) -> u32 {
        while let Some(tail) = self.unsent_tails[..epoch].get(self.epoch(rank))
            && tail.contains(&rank)
        {
            rank = tail.end;
        }
        rank
    }

    /// The last of these ranks that precedes the message at `ranks.end`. In the module's example, `0..4` gives 1.
    pub(crate) fn nearest_predecessor(&self, mut ranks: Range<u32>) -> Option<u32> {
        // Trim unsent tails off the back. Several are adjacent if the sender crashed repeatedly with nothing owed.
        for tail in self.unsent_tails[..self.epoch(ranks.end)].iter().rev() {
            if tail.end != ranks.end {
                break;
            }
            ranks.end = tail.start;
        }
        ranks.next_back()
    }

    /// The current incarnation, from 0. The 256th and all later ones are 255.
    pub(crate) fn incarnation(&self) -> u8 {
        self.incarnation_starts.len() as u8
    }

    /// The incarnation that the message at a rank belongs to; 255 for the 256th and all later ones.
    pub(crate) fn incarnation_of(&self, rank: u32) -> u8 {
        self.incarnation_starts.partition_point(|first| *first <= rank) as u8
    }

    /// The rank where an incarnation begins; `None` for incarnations that share number 255.
    #[inline]
    pub(crate) fn incarnation_begins(&self, incarnation: u8) -> Option<u32> {
        match incarnation {
            0 => Some(0),
            u8::MAX => None,
            _ => Some(self.incarnation_starts[usize::from(incarnation) - 1]),
        }
    }
}
