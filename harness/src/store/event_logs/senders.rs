//! Finds what a node's log shows about the numbers of its broadcasts: whether they count up, and whether they begin
//! anew.
//!
//! This decides which message a delivery of "number 7 from n2" means, and whether missing lines can explain a broadcast
//! that n2 never logged. The log has a [`LogSegment`] for each start of the program. Lines can be missing at the end of
//! a segment, after a kill, or in a gap in its middle.
//!
//! An *epoch* is a range of segments that share one series of numbers. For example, the segments `1 2 3` and `4 5` are
//! one epoch, while `1 2 3` and `1 2` are two.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;

use temblor_checkers::options::FifoGaps;

use super::texts::Naming;
use super::{Arrival, Ending, EventKind, LogSegment, OrderPromises, Step};

/// How long a program that flushes each line may take from a send to its line, in ns.
const LOGGING_NS: u64 = 500_000_000;

/// The broadcasts of one node.
pub(super) struct Sender {
    /// A summary of each segment.
    summaries: Vec<SegmentSummary>,
    /// The epochs: each is a range of segments that share one series of numbers.
    pub epochs: Vec<Range<usize>>,
    /// Whether each number in a segment is higher than the one before.
    is_rising: bool,
    /// Whether each number in a segment is higher by exactly one.
    pub is_consecutive: bool,
    /// Whether a send failed, was retried or was passed over without an outcome. Such a number may come at any place.
    has_unordered: bool,
}

/// The broadcasts in one segment.
struct SegmentSummary {
    /// The first and the last number that was logged.
    numbers: Option<(u64, u64)>,
    /// For each gap, the numbers that were logged before and after it. Gaps between the same two count once.
    gaps: Vec<(Option<u64>, Option<u64>)>,
    began: Arrival,
    ended: Arrival,
    /// Whether broadcasts may be missing at the end.
    ending: Ending,
}

impl Sender {
    /// Summarizes a node's log. `is_flushed` says that the node logs each send before it makes it.
    pub fn new(segments: &[LogSegment], Naming { has_numbers, has_broadcasts, .. }: Naming, is_flushed: bool) -> Self {
        let mut sender = Self {
            summaries: Vec::new(),
            epochs: Vec::new(),
            is_rising: has_numbers,
            is_consecutive: has_numbers,
            has_unordered: has_numbers && has_unordered(segments),
        };
        for segment in segments {
            sender.add_summary(segment, has_broadcasts, is_flushed);
        }

        if has_numbers && sender.may_restart_numbers() {
            let broadcasting = (0..segments.len()).filter(|at| sender.summaries[*at].may_have_broadcast());
            sender.epochs = broadcasting.map(|at| at..at + 1).collect();
        }
        if sender.epochs.is_empty() {
            sender.epochs.push(0..segments.len());
        }
        sender
    }

    fn add_summary(&mut self, segment: &LogSegment, has_broadcasts: bool, is_flushed: bool) {
        let mut numbers: Option<(u64, u64)> = None;
        let mut gaps = Vec::new();
        for event in &segment.events {
            // A gap is open until a broadcast follows it.
            let is_open = matches!(gaps.last(), Some((_, None)));
            if event.kind == EventKind::Gap && !is_open {
                gaps.push((numbers.map(|(_, last)| last), None));
            }

            let EventKind::Broadcast { key } = event.kind else { continue };
            if let Some((_, after @ None)) = gaps.last_mut() {
                *after = Some(key);
            }
            if let Some((_, last)) = numbers {
                self.is_rising &= last < key;
                self.is_consecutive &= last.checked_add(1) == Some(key);
            }
            numbers = Some((numbers.map_or(key, |(first, _)| first), key));
        }
        let ending = if !has_broadcasts {
            // Without a pattern for broadcasts, all their lines are missing.
            Ending::Killed
        } else if segment.intact.broadcasts {
            // The daemon that ended is not the one that logs broadcasts, so none of those lines are lost.
            Ending::Complete
        } else if is_flushed && segment.ending == Ending::Killed && segment.busy_threads.is_some() {
            // A kill can't come between a send and a line that was written before it.
            Ending::Complete
        } else {
            segment.ending
        };
        self.summaries.push(SegmentSummary { numbers, gaps, began: segment.began, ended: segment.ended, ending });
    }

    /// Whether the numbers may begin anew at a restart. That is assumed unless the log shows them going on.
    fn may_restart_numbers(&self) -> bool {
        // A gap may hide the first numbers of a segment, so with gaps any step back counts.
        let logged = Vec::from_iter(self.summaries.iter().filter_map(|summary| summary.numbers));
        if self.has_gaps() && logged.windows(2).any(|pair| pair[1].0 <= pair[0].1) {
            return true;
        }

        // Otherwise they begin anew if a later segment starts at 0, at 1 or no higher than the first did, or if no
        // later segment has any numbers.
        let base = self.summaries.first().and_then(|summary| summary.numbers).map_or(1, |(first, _)| first.max(1));
        let mut later = self.summaries.iter().skip(1).filter_map(|summary| summary.numbers).peekable();
        later.peek().is_none() || later.any(|(first, _)| first <= base)
    }

    /// Whether the log has any broadcast.
    pub fn has_lines(&self) -> bool {
        self.summaries.iter().any(|summary| summary.numbers.is_some())
    }

    pub fn has_gaps(&self) -> bool {
        self.summaries.iter().any(|summary| !summary.gaps.is_empty())
    }

    /// The first segment with a gap that can have the broadcast of this message.
    pub fn gap_with(&self, epoch: usize, key: u64) -> Option<usize> {
        let mut segments = self.epochs[epoch].clone();
        if !self.is_rising {
            return segments.find(|at| !self.summaries[*at].gaps.is_empty());
        }
        // The number must lie between those before and after the gap. First narrow down the segments in the same way.
        let numbers = |at: usize| self.summaries[at].numbers;
        let from = segments.clone().rfind(|at| numbers(*at).is_some_and(|(first, _)| first < key));
        let until = segments.clone().find(|at| numbers(*at).is_some_and(|(_, last)| last > key));
        (from.unwrap_or(segments.start)..until.map_or(segments.end, |until| until + 1)).find(|at| {
            let gaps = &self.summaries[*at].gaps;
            let passed = gaps.partition_point(|(_, after)| after.is_some_and(|after| after < key));
            gaps.get(passed).is_some_and(|(before, _)| *before < Some(key))
        })
    }

    pub fn epoch_of(&self, segment: usize) -> usize {
        self.epochs.partition_point(|epoch| epoch.end <= segment)
    }

    /// How many epochs had begun when a line was read.
    pub fn epochs_by(&self, at: Arrival) -> usize {
        1 + self.epochs[1..].partition_point(|epoch| self.summaries[epoch.start].began.ops <= at.ops)
    }

    /// The number at which the node starts counting, if its first segment has enough numbers to show a series.
    pub fn base(&self) -> Option<u64> {
        self.summaries.first()?.numbers.filter(|(first, last)| first != last).map(|(first, _)| first)
    }

    /// Whether the numbers rise, and so give the order of messages that the node did not log.
    pub fn is_rising(&self) -> bool {
        self.is_rising
    }

    /// The first of [`Self::lost_ends`].
    pub fn lost_in(&self, epoch: usize, key: u64, delivered: Arrival) -> Option<usize> {
        self.lost_ends(epoch, key, delivered).next()
    }

    /// The segments whose lost last lines can contain the broadcast of a message that was delivered at this time.
    pub fn lost_ends(&self, epoch: usize, key: u64, delivered: Arrival) -> impl Iterator<Item = usize> {
        let segments = self.epochs[epoch].clone();
        // With rising numbers, start at the last segment that has a lower one, and stop before one that has a higher
        // one.
        let numbers = move |at: usize| if self.is_rising { self.summaries[at].numbers } else { None };
        let from =
            segments.clone().rfind(|at| numbers(*at).is_some_and(|(first, _)| first < key)).unwrap_or(segments.start);
        let possible = (from..segments.end).take_while(move |at| numbers(*at).is_none_or(|(_, last)| last < key));

        possible.filter(move |at| match self.summaries[*at].ending {
            Ending::Complete => false,
            // A program that flushes each line can only have lost that of a message sent just before its end.
            Ending::Flushed => delivered.ns + LOGGING_NS > self.summaries[*at].ended.ns,
            Ending::Unflushed | Ending::Killed => true,
        })
    }

    /// Tries to assign epochs to the numbers that one segment of a receiver delivered from this sender, so that each
    /// epoch is in FIFO order. If that is impossible, returns the most favourable epoch for each delivery, and the
    /// checker will find the violation. Returns `None` if it is possible, if the numbers give no order, or if the
    /// system promises no FIFO order. `is_first` says that the receiver can't have delivered any number before.
    pub fn epochs_if_out_of_order(
        &self,
        delivered: &[(u64, Arrival)],
        promised: OrderPromises,
        is_first: bool,
    ) -> Option<Vec<usize>> {
        if !self.is_rising || self.has_unordered {
            return None;
        }
        // Whether each epoch must be delivered from its first number on, without skipping any.
        let is_strict = promised.fifo? == FifoGaps::Forbidden
            && is_first
            && !self.has_gaps()
            && self.is_consecutive
            && self.base().is_some();
        let mut counts: HashMap<u64, usize> = HashMap::new();
        for (number, _) in delivered {
            *counts.entry(*number).or_default() += 1;
        }

        // Assign greedily. `highest` is each epoch's highest number so far, and `taken` has the used (epoch, number)
        // pairs.
        let mut highest = vec![None; self.epochs.len()];
        let mut taken = HashSet::new();
        let mut epochs = Vec::new();
        let mut is_out_of_order = false;
        for &(number, at) in delivered {
            // The closest fit leaves the most room for later numbers, as in patience sorting.
            let begun = 0..self.epochs_by(at);
            let fitting = begun.clone().rev().filter(|&epoch| {
                if is_strict { self.is_next(epoch, highest[epoch], number) } else { highest[epoch] < Some(number) }
            });
            let mut explained = fitting.max_by_key(|epoch| (self.may_have_sent(*epoch, number), highest[*epoch]));

            // Otherwise it may be a duplicate, if those are allowed and the number came more often than it was sent.
            if explained.is_none() && !promised.at_most_once && counts[&number] > self.times_sent(number).max(1) {
                explained = begun.clone().find(|epoch| taken.contains(&(*epoch, number)));
            }

            let epoch = match explained {
                Some(epoch) => epoch,
                None => {
                    // The order is broken. Prefer an epoch in which the number is not a duplicate as well.
                    is_out_of_order = true;
                    let free = begun.clone().filter(|epoch| !taken.contains(&(*epoch, number)));
                    free.max_by_key(|epoch| self.may_have_sent(*epoch, number)).unwrap_or(begun.end - 1)
                }
            };
            highest[epoch] = highest[epoch].max(Some(number));
            taken.insert((epoch, number));
            epochs.push(epoch);
        }
        is_out_of_order.then_some(epochs)
    }

    /// Whether an epoch has logged this number or a higher one, or may have lost that line.
    fn may_have_sent(&self, epoch: usize, number: u64) -> bool {
        self.summaries[self.epochs[epoch].clone()].iter().any(|summary| {
            let is_whole = summary.ending == Ending::Complete && summary.gaps.is_empty();
            !is_whole || summary.numbers.is_some_and(|(_, last)| number <= last)
        })
    }

    /// Whether `number` directly follows `previous` in an epoch, or else can be the epoch's first.
    fn is_next(&self, epoch: usize, previous: Option<u64>, number: u64) -> bool {
        match previous {
            Some(previous) => number.checked_sub(1) == Some(previous),
            None => self.summaries[self.epochs[epoch].start].numbers.is_none_or(|(first, _)| first == number),
        }
    }

    /// The number of segments whose range of logged numbers includes this one.
    fn times_sent(&self, number: u64) -> usize {
        let ranges = self.summaries.iter().filter_map(|summary| summary.numbers);
        ranges.filter(|(first, last)| (*first..=*last).contains(&number)).count()
    }
}

/// Whether the outcomes in a log leave a send without a place before a later one.
fn has_unordered(segments: &[LogSegment]) -> bool {
    let mut has_acknowledgement = false;
    let mut has_skip = false;
    for segment in segments {
        let mut open = BTreeSet::new();
        let mut highest = None;
        for event in &segment.events {
            match event.kind {
                EventKind::Broadcast { key } => _ = open.insert(key),
                EventKind::Send { key, step: Step::Acknowledged } => {
                    open.remove(&key);
                    highest = highest.max(Some(key));
                }
                EventKind::Send { .. } => return true,
                _ => {}
            }
        }
        has_acknowledgement |= highest.is_some();
        has_skip |= open.len() > 1 || open.first().is_some_and(|key| Some(*key) < highest);
    }
    has_acknowledgement && has_skip
}

impl SegmentSummary {
    /// Whether the segment has logged a broadcast, or may have lost the line of one.
    fn may_have_broadcast(&self) -> bool {
        self.numbers.is_some() || matches!(self.ending, Ending::Unflushed | Ending::Killed) || !self.gaps.is_empty()
    }
}
