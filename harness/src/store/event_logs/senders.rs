//! What a node's log shows about the numbers of its broadcasts: whether they count up, and whether they begin anew.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use temblor_checkers::options::FifoGaps;

use super::{Arrival, Ending, Promised, Segment, What};

/// How long a program that flushes each line may take from a send to its line, in ns.
const LOGGING_NS: u64 = 500_000_000;

/// The broadcasts of one node.
pub(super) struct Sender {
    /// By segment.
    spans: Vec<Span>,
    /// The segments that share one series of numbers.
    pub epochs: Vec<Range<usize>>,
    /// Whether each number in its log is higher than the one before, and whether by one.
    is_rising: bool,
    pub is_consecutive: bool,
}

struct Span {
    /// The first and the last number that was logged.
    numbers: Option<(u64, u64)>,
    /// For each gap, the numbers that were logged before and after it. Gaps between the same two count once.
    gaps: Vec<(Option<u64>, Option<u64>)>,
    began: Arrival,
    ended: Arrival,
    ending: Ending,
}

impl Sender {
    /// Without a text for broadcasts, all their lines are missing.
    pub fn new(segments: &[Segment], has_numbers: bool, has_broadcasts: bool) -> Self {
        let mut sender =
            Self { spans: Vec::new(), epochs: Vec::new(), is_rising: has_numbers, is_consecutive: has_numbers };
        for &Segment { ref events, began, ended, ending, intact } in segments {
            let ending = if intact.broadcasts { Ending::Complete } else { ending };
            let mut numbers: Option<(u64, u64)> = None;
            let mut gaps = Vec::new();
            for event in events {
                let is_open = matches!(gaps.last(), Some((_, None)));
                if event.what == What::Gap && !is_open {
                    gaps.push((numbers.map(|(_, last)| last), None));
                }
                let What::Broadcast { key } = event.what else { continue };
                if let Some((_, after @ None)) = gaps.last_mut() {
                    *after = Some(key);
                }
                sender.is_rising &= numbers.is_none_or(|(_, last)| last < key);
                sender.is_consecutive &= numbers.is_none_or(|(_, last)| last.checked_add(1) == Some(key));
                numbers = Some((numbers.map_or(key, |(first, _)| first), key));
            }
            sender.spans.push(Span {
                numbers,
                gaps,
                began,
                ended,
                ending: if has_broadcasts { ending } else { Ending::Killed },
            });
        }
        let base = sender.spans.first().and_then(|span| span.numbers).map_or(1, |(first, _)| first.max(1));
        let mut later = sender.spans.iter().skip(1).filter_map(|span| span.numbers).peekable();
        let may_broadcast = |at: &usize| {
            let span = &sender.spans[*at];
            span.numbers.is_some() || span.ending > Ending::Flushed || !span.gaps.is_empty()
        };
        // A gap may hide the first numbers of a life.
        let logged = Vec::from_iter(sender.spans.iter().filter_map(|span| span.numbers));
        let goes_back = sender.has_gaps() && logged.windows(2).any(|pair| pair[1].0 <= pair[0].1);
        if has_numbers && (goes_back || later.peek().is_none() || later.any(|(first, _)| first <= base)) {
            sender.epochs = (0..segments.len()).filter(may_broadcast).map(|at| at..at + 1).collect();
        }
        if sender.epochs.is_empty() {
            sender.epochs.push(0..segments.len());
        }
        sender
    }

    pub fn has_gaps(&self) -> bool {
        self.spans.iter().any(|span| !span.gaps.is_empty())
    }

    /// The first segment with a gap that can have the broadcast of this message.
    pub fn gap_with(&self, epoch: usize, key: u64) -> Option<usize> {
        let mut segments = self.epochs[epoch].clone();
        if !self.is_rising {
            return segments.find(|at| !self.spans[*at].gaps.is_empty());
        }
        let numbers = |at: usize| self.spans[at].numbers;
        let from = segments.clone().rfind(|at| numbers(*at).is_some_and(|(first, _)| first < key));
        let until = segments.clone().find(|at| numbers(*at).is_some_and(|(_, last)| last > key));
        (from.unwrap_or(segments.start)..until.map_or(segments.end, |until| until + 1)).find(|at| {
            let gaps = &self.spans[*at].gaps;
            let passed = gaps.partition_point(|(_, after)| after.is_some_and(|after| after < key));
            gaps.get(passed).is_some_and(|(before, _)| *before < Some(key))
        })
    }

    pub fn epoch_of(&self, segment: usize) -> usize {
        self.epochs.partition_point(|epoch| epoch.end <= segment)
    }

    /// How many epochs had begun when a line was read.
    pub fn epochs_by(&self, at: Arrival) -> usize {
        1 + self.epochs[1..].partition_point(|epoch| self.spans[epoch.start].began.ops <= at.ops)
    }

    /// The first number in its log, if it has several.
    pub fn base(&self) -> Option<u64> {
        self.spans.first()?.numbers.filter(|(first, last)| first != last).map(|(first, _)| first)
    }

    /// Whether the numbers give the order of messages that it did not log.
    pub fn is_rising(&self) -> bool {
        self.is_rising
    }

    /// The first segment whose missing lines can have the broadcast of a message that was delivered by then.
    pub fn lost_in(&self, epoch: usize, key: u64, delivered: Arrival) -> Option<usize> {
        self.lost_ends(epoch, key, delivered).next()
    }

    /// All such segments.
    pub fn lost_ends(&self, epoch: usize, key: u64, delivered: Arrival) -> impl Iterator<Item = usize> {
        let segments = self.epochs[epoch].clone();
        let numbers = move |at: usize| self.spans[at].numbers.filter(|_| self.is_rising);
        let from =
            segments.clone().rfind(|at| numbers(*at).is_some_and(|(first, _)| first < key)).unwrap_or(segments.start);
        let possible = (from..segments.end).take_while(move |at| numbers(*at).is_none_or(|(_, last)| last < key));
        possible.filter(move |at| match self.spans[*at].ending {
            Ending::Complete => false,
            Ending::Flushed => delivered.ns + LOGGING_NS > self.spans[*at].ended.ns,
            Ending::Unflushed | Ending::Killed => true,
        })
    }

    /// Takes the numbers that one start of a program delivered from this sender. If no choice of their epochs keeps the promised
    /// order, returns the most favourable one, for the judge to refute. `is_first` says that it can't have delivered any before.
    pub fn refutation(&self, delivered: &[(u64, Arrival)], promised: Promised, is_first: bool) -> Option<Vec<usize>> {
        let is_strict = promised.fifo.filter(|_| self.is_rising)? == FifoGaps::Forbidden
            && is_first
            && !self.has_gaps()
            && self.is_consecutive
            && self.base().is_some();
        let (mut lasts, mut taken) = (vec![None; self.epochs.len()], HashSet::new());
        let (mut epochs, mut is_refuted) = (Vec::new(), false);
        // Only a number that comes more often than it was sent shows that the program delivers duplicates.
        let mut counts: HashMap<u64, usize> = HashMap::new();
        delivered.iter().for_each(|(number, _)| *counts.entry(*number).or_default() += 1);
        let logged = |number| {
            self.spans
                .iter()
                .filter_map(|span| span.numbers)
                .filter(|(first, last)| (*first..=*last).contains(&number))
                .count()
        };
        let may_repeat = |number| !promised.at_most_once && counts[&number] > logged(number).max(1);
        for &(number, at) in delivered {
            let begun = 0..self.epochs_by(at);
            let fits = |epoch: &usize| match (lasts[*epoch], is_strict) {
                (last, false) => last < Some(number),
                (Some(last), true) => number.checked_sub(1) == Some(last),
                (None, true) => self.spans[self.epochs[*epoch].start].numbers.is_none_or(|(first, _)| first == number),
            };
            // The closest fit leaves the most room for later numbers, as in patience sorting.
            let closest = begun.clone().rev().filter(fits).max_by_key(|epoch| lasts[*epoch]);
            let is_taken = |epoch: &usize| taken.contains(&(*epoch, number));
            let explained = closest.or_else(|| begun.clone().find(is_taken).filter(|_| may_repeat(number)));
            is_refuted |= explained.is_none();
            let epoch = explained.or_else(|| begun.clone().rfind(|epoch| !is_taken(epoch))).unwrap_or(begun.end - 1);
            lasts[epoch] = lasts[epoch].max(Some(number));
            taken.insert((epoch, number));
            epochs.push(epoch);
        }
        is_refuted.then_some(epochs)
    }
}
