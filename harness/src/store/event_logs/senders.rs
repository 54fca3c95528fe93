//! Finds what a node's log shows about the numbers of its broadcasts: whether they count up, and whether they begin
//! anew.
//!
//! This decides which message a delivery of "number 7 from n2" means, and whether missing lines can explain a broadcast
//! that n2 never logged. The log has a [`LogSegment`] for each start of the program. Lines can be missing at the end of
//! a segment, after a kill, or in a gap in its middle.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;

use temblor_checkers::options::FifoGaps;

use super::texts::Naming;
use super::{Arrival, Ending, EventKind, LogSegment, NodeLog, OrderPromises, SendStage};

/// How long a program that flushes each line may take from a send to its line, in ns.
const LOGGING_NS: u64 = 500_000_000;

/// The broadcasts of one node.
pub(super) struct Sender {
    /// A summary of each segment.
    summaries: Vec<SegmentSummary>,
    /// The ranges of segments that each share one series of numbers. For example, the segments `1 2 3` and `4 5` are
    /// one epoch, while `1 2 3` and `1 2` are two.
    pub epochs: Vec<Range<usize>>,
    /// Whether each number in a segment is higher than the one before.
    is_rising: bool,
    /// Whether each number in a segment is higher by exactly one.
    pub is_consecutive: bool,
    /// Whether a send failed, was retried or was passed over without an outcome. Such a number may come at any place.
    has_unordered_sends: bool,
    /// From when on the final SIGTERM may have cut off the line of a send, in ns.
    unlogged_from_ns: u64,
}

/// The broadcasts in one segment.
struct SegmentSummary {
    /// The first and the last number that was logged.
    numbers: Option<NumberRange>,
    /// Where lines are missing in the middle. Gaps between the same two numbers count once.
    gaps: Vec<Gap>,
    began: Arrival,
    /// Whether broadcasts may be missing at the end.
    ending: Ending,
}

/// The first and the last number that a segment logged.
#[derive(Clone, Copy)]
struct NumberRange {
    first: u64,
    last: u64,
}

/// Missing lines, with the numbers that were logged before and after them.
struct Gap {
    before: Option<u64>,
    after: Option<u64>,
}

impl Sender {
    /// Summarizes a node's log.
    pub(super) fn new(
        segments: &[LogSegment],
        Naming { has_numbers, has_broadcasts, .. }: Naming,
        node: &NodeLog,
    ) -> Self {
        // A node that is declared to be flushed logs each send before it makes it, so an early stop loses nothing.
        let ended_ns = segments.last().map_or(0, |last| last.ended.ns);
        let stopped_ns = node.stopped_ns.filter(|_| !node.is_flushed).unwrap_or(ended_ns);
        let mut sender = Self {
            summaries: Vec::new(),
            epochs: Vec::new(),
            is_rising: has_numbers,
            is_consecutive: has_numbers,
            has_unordered_sends: has_numbers && has_unordered_sends(segments),
            unlogged_from_ns: stopped_ns.saturating_sub(LOGGING_NS.saturating_add(node.delay_ns)),
        };
        for segment in segments {
            sender.add_summary(segment, has_broadcasts, node.is_flushed);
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
        let mut numbers: Option<NumberRange> = None;
        let mut gaps = Vec::new();
        for event in &segment.events {
            // A gap is open until a broadcast follows it.
            let is_open = matches!(gaps.last(), Some(Gap { after: None, .. }));
            if event.kind == EventKind::Gap && !is_open {
                gaps.push(Gap { before: numbers.map(|range| range.last), after: None });
            }

            let EventKind::Broadcast { message_key: number } = event.kind else { continue };
            if let Some(Gap { after: after @ None, .. }) = gaps.last_mut() {
                *after = Some(number);
            }
            if let Some(NumberRange { last, .. }) = numbers {
                self.is_rising &= last < number;
                self.is_consecutive &= last.checked_add(1) == Some(number);
            }
            numbers = Some(NumberRange { first: numbers.map_or(number, |range| range.first), last: number });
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
        self.summaries.push(SegmentSummary { numbers, gaps, began: segment.began, ending });
    }

    /// Whether the numbers may begin anew at a restart. That is assumed unless the log shows them going on.
    fn may_restart_numbers(&self) -> bool {
        // A gap may hide the first numbers of a segment, so with gaps any step back counts.
        let logged = Vec::from_iter(self.summaries.iter().filter_map(|summary| summary.numbers));
        if self.has_gaps() && logged.array_windows().any(|[first, second]| second.first <= first.last) {
            return true;
        }

        // Otherwise they begin anew if a later segment starts at 0, at 1 or no higher than the first did, or if no
        // later segment has any numbers.
        let first_number =
            self.summaries.first().and_then(|summary| summary.numbers).map_or(1, |range| range.first.max(1));
        let mut later = self.summaries.iter().skip(1).filter_map(|summary| summary.numbers).peekable();
        later.peek().is_none() || later.any(|range| range.first <= first_number)
    }

    /// Whether the log has any broadcast.
    pub(crate) fn has_broadcast_lines(&self) -> bool {
        self.summaries.iter().any(|summary| summary.numbers.is_some())
    }

    /// Whether lines are missing in the middle of any segment.
    pub(crate) fn has_gaps(&self) -> bool {
        self.summaries.iter().any(|summary| !summary.gaps.is_empty())
    }

    /// The first segment with a gap that can have the broadcast of this message.
    pub(crate) fn segment_with_gap(&self, epoch: usize, number: u64) -> Option<usize> {
        let mut segments = self.epochs[epoch].clone();
        if !self.is_rising {
            return segments.find(|at| !self.summaries[*at].gaps.is_empty());
        }
        // The number must lie between those before and after the gap. First narrow down the segments in the same way.
        let numbers = |at: usize| self.summaries[at].numbers;
        let from = segments.clone().rfind(|at| numbers(*at).is_some_and(|range| range.first < number));
        let until = segments.clone().find(|at| numbers(*at).is_some_and(|range| range.last > number));
        (from.unwrap_or(segments.start)..until.map_or(segments.end, |until| until + 1)).find(|at| {
            let gaps = &self.summaries[*at].gaps;
            let passed = gaps.partition_point(|gap| gap.after.is_some_and(|after| after < number));
            gaps.get(passed).is_some_and(|gap| gap.before < Some(number))
        })
    }

    /// The epoch that a segment belongs to.
    pub(crate) fn epoch_of(&self, segment: usize) -> usize {
        self.epochs.partition_point(|epoch| epoch.end <= segment)
    }

    /// How many epochs had begun when a line was read.
    pub(crate) fn epochs_begun_by(&self, at: Arrival) -> usize {
        1 + self.epochs[1..]
            .partition_point(|epoch| self.summaries[epoch.start].began.history_length() <= at.history_length())
    }

    /// The number at which the node starts counting, if its first segment has enough numbers to show a series.
    pub(crate) fn first_number(&self) -> Option<u64> {
        self.summaries.first()?.numbers.filter(|range| range.first != range.last).map(|range| range.first)
    }

    /// Whether the numbers rise, and so give the order of messages that the node did not log.
    pub(crate) fn is_rising(&self) -> bool {
        self.is_rising
    }

    /// The first segment whose lost last lines can contain the broadcast of this message.
    pub(crate) fn segment_with_lost_end(&self, epoch: usize, number: u64, delivered: Arrival) -> Option<usize> {
        self.segments_with_lost_ends(epoch, number, delivered).next()
    }

    /// The segments whose lost last lines can contain the broadcast of a message that was delivered at this time.
    pub(crate) fn segments_with_lost_ends(
        &self,
        epoch: usize,
        number: u64,
        delivered: Arrival,
    ) -> impl Iterator<Item = usize> {
        let segments = self.epochs[epoch].clone();
        // With rising numbers, start at the last segment that has a lower one, and stop before one that has a higher
        // one.
        let numbers = move |at: usize| if self.is_rising { self.summaries[at].numbers } else { None };
        let from = segments
            .clone()
            .rfind(|at| numbers(*at).is_some_and(|range| range.first < number))
            .unwrap_or(segments.start);
        let possible = (from..segments.end).take_while(move |at| numbers(*at).is_none_or(|range| range.last < number));

        possible.filter(move |at| match self.summaries[*at].ending {
            Ending::Complete => false,
            // A program that flushes each line can only have lost that of a message sent just before its end.
            Ending::Flushed => delivered.ns >= self.unlogged_from_ns,
            Ending::Unflushed | Ending::Killed => true,
        })
    }

    /// Tries to assign epochs to the numbers that one segment of a receiver delivered from this sender, so that each
    /// epoch is in FIFO order. If that is impossible, returns the most favourable epoch for each delivery, and the
    /// checker will find the violation. Returns `None` if it is possible, if the numbers give no order, or if the
    /// system promises no FIFO order. `has_all_deliveries` says that the receiver can't have delivered any number
    /// before.
    pub(crate) fn epochs_if_out_of_order(
        &self,
        delivered: &[(u64, Arrival)],
        promised: OrderPromises,
        has_all_deliveries: bool,
    ) -> Option<Vec<usize>> {
        if !self.is_rising || self.has_unordered_sends {
            return None;
        }
        // Whether each epoch must be delivered from its first number on, without skipping any.
        let is_strict = promised.fifo? == FifoGaps::Forbidden
            && has_all_deliveries
            && !self.has_gaps()
            && self.is_consecutive
            && self.first_number().is_some();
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
            let begun_epochs = 0..self.epochs_begun_by(at);
            let fitting = begun_epochs.clone().rev().filter(|&epoch| {
                if is_strict { self.is_next(epoch, highest[epoch], number) } else { highest[epoch] < Some(number) }
            });
            let mut fitting_epoch = fitting.max_by_key(|epoch| (self.may_have_sent(*epoch, number), highest[*epoch]));

            // Otherwise it may be a duplicate, if those are allowed and the number came more often than it was sent.
            if fitting_epoch.is_none() && !promised.at_most_once && counts[&number] > self.times_sent(number).max(1) {
                fitting_epoch = begun_epochs.clone().find(|epoch| taken.contains(&(*epoch, number)));
            }

            let epoch = match fitting_epoch {
                Some(epoch) => epoch,
                None => {
                    // The order is broken. Prefer an epoch in which the number is not a duplicate as well.
                    is_out_of_order = true;
                    let free = begun_epochs.clone().filter(|epoch| !taken.contains(&(*epoch, number)));
                    free.max_by_key(|epoch| self.may_have_sent(*epoch, number)).unwrap_or(begun_epochs.end - 1)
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
            !is_whole || summary.numbers.is_some_and(|range| number <= range.last)
        })
    }

    /// Whether `number` directly follows `previous` in an epoch, or else can be the epoch's first.
    fn is_next(&self, epoch: usize, previous: Option<u64>, number: u64) -> bool {
        match previous {
            Some(previous) => number.checked_sub(1) == Some(previous),
            None => self.summaries[self.epochs[epoch].start].numbers.is_none_or(|range| range.first == number),
        }
    }

    /// The number of segments whose range of logged numbers includes this one.
    fn times_sent(&self, number: u64) -> usize {
        let ranges = self.summaries.iter().filter_map(|summary| summary.numbers);
        ranges.filter(|range| (range.first..=range.last).contains(&number)).count()
    }
}

/// Whether the log shows a send that may have taken effect after a later one: it failed, was retried, or was still
/// unacknowledged when the next one was made.
fn has_unordered_sends(segments: &[LogSegment]) -> bool {
    let mut has_acknowledgement = false;
    let mut has_skipped_send = false;
    for segment in segments {
        let mut unacknowledged = BTreeSet::new();
        let mut highest = None;
        for event in &segment.events {
            match event.kind {
                EventKind::Broadcast { message_key: number } => _ = unacknowledged.insert(number),
                EventKind::Send { message_key: number, stage: SendStage::Acknowledged } => {
                    unacknowledged.remove(&number);
                    highest = highest.max(Some(number));
                }
                EventKind::Send { .. } => return true,
                _ => {}
            }
        }
        has_acknowledgement |= highest.is_some();
        has_skipped_send |=
            unacknowledged.len() > 1 || unacknowledged.first().is_some_and(|number| Some(*number) < highest);
    }
    has_acknowledgement && has_skipped_send
}

impl SegmentSummary {
    /// Whether the segment has logged a broadcast, or may have lost the line of one.
    fn may_have_broadcast(&self) -> bool {
        self.numbers.is_some() || matches!(self.ending, Ending::Unflushed | Ending::Killed) || !self.gaps.is_empty()
    }
}
