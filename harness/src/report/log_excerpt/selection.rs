//! Chooses the few lines of a node's log that are shown with a violation.
//!
//! Lines with the witness's values come first, then those that report lost or damaged data, errors, and the lines that
//! the description calls notable. Unusual lines stand in if there are none of these. A kind of line that comes again
//! and again is routine, and gives way to the others. Whatever a daemon also logged while it first started is noise.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::steps::{Actor, Subject};
use temblor_checkers::verdict::Witness;

use super::{Focus, Logged};
use crate::report::diagram::values;

/// Lines from this long before the first step are shown, in ms.
const BEFORE_MS: i64 = 5_000;
/// Nodes react to the end of a fault within about this time, in ms.
const REACTION_MS: i64 = 1_000;
/// The most lines of each sort for each node.
const LINES_MAX: usize = 3;
/// A kind of line is unusual if the most common kind appears this many times as often.
const RARE_RATIO: usize = 10;
/// A kind of line is routine if a log has it this often.
const ROUTINE_COUNT: usize = 5;
/// The most kinds of lines to count.
const KINDS_MAX: usize = 10_000;
/// The beginnings of the words by which logs report lost or damaged data.
const LOSS_WORDS: [&str; 16] = [
    "corrupt",
    "torn",
    "truncat",
    "discard",
    "skipp",
    "ignor",
    "mismatch",
    "checksum",
    "crc",
    "rollback",
    "rolling",
    "diverg",
    "inconsisten",
    "damag",
    "repair",
    "overwrit",
];

/// How important a line is, without regard to the witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Importance {
    Error,
    Notable,
    Plain,
}

/// The lines of one node that have been read so far.
pub(super) struct Selection {
    /// The times of the steps of nodes and clients, in ms and rising.
    steps_ms: Vec<i64>,
    /// The period from which lines may be shown.
    window_ms: std::ops::RangeInclusive<i64>,
    /// The time of the likeliest cause, and of the reaction to its end.
    fault_ms: Option<std::ops::RangeInclusive<i64>>,
    /// When the main phase began, in ms.
    main_phase_ms: i64,
    /// The messages and values of the witness, to look for in the lines.
    values: BTreeSet<u64>,
    /// The kinds of lines before the main phase.
    startup_kinds: BTreeSet<String>,
    /// How often each kind of line is in the whole log.
    kind_counts: BTreeMap<String, usize>,
    lines: Vec<(Logged, Importance)>,
}

/// A node's lines by why they may be worth showing, each list in the order of time.
#[derive(Default)]
struct SortedLines {
    /// The lines that report lost or damaged data.
    losses: Vec<Logged>,
    errors: Vec<Logged>,
    notable: Vec<Logged>,
    /// The lines that contain a value of the witness.
    with_values: Vec<Logged>,
    plain: Vec<Logged>,
}

impl Selection {
    /// An empty selection; `None` for a witness without steps.
    pub(super) fn new(witness: &Witness, main_phase_ms: i64, focus: Focus) -> Option<Self> {
        let ms = |ns: u64| (ns / 1_000_000).cast_signed();
        let times = witness.steps.iter().map(|step| ms(step.time));
        let first_ms = times.clone().min()? - BEFORE_MS;
        let window_ms = focus.begin_ns.map_or(first_ms, |ns| ms(ns).min(first_ms))..=times.max()?;
        let steps = witness.steps.iter().filter(|step| step.actor() != Actor::Nemesis);
        let mut steps_ms: Vec<i64> = steps.map(|step| ms(step.time)).collect();
        steps_ms.sort_unstable();
        let fault_ms = focus.fault_ns.map(|(begin, end)| ms(begin)..=ms(end).saturating_add(REACTION_MS));
        // Don't search the logs for temblor's numbers of messages if the system has ids of its own for them.
        let mut values = if witness.message_ids.is_empty() { values(witness) } else { witness.numbers(Subject::Value) };
        // Leave out values below 10, since single digits occur in nearly every line.
        let values = values.split_off(&10);
        let (startup_kinds, kind_counts, lines) = Default::default();
        Some(Self { steps_ms, window_ms, fault_ms, main_phase_ms, values, startup_kinds, kind_counts, lines })
    }

    pub(super) fn add(&mut self, line: Logged, importance: Importance) {
        let kind = kind(&line);
        if line.time_ms < self.main_phase_ms {
            self.startup_kinds.insert(kind.clone());
        }
        if self.kind_counts.len() < KINDS_MAX || self.kind_counts.contains_key(&kind) {
            *self.kind_counts.entry(kind).or_default() += 1;
        }
        if self.window_ms.contains(&line.time_ms) {
            self.lines.push((line, importance));
        }
    }

    /// The lines to show.
    pub(super) fn into_lines(mut self) -> Vec<Logged> {
        let SortedLines { losses, errors, notable, mut with_values, mut plain } = self.sort_lines();
        let reaction = self.take_reaction(&mut plain);
        let (rare, mut plain) = split_off_rare(plain);
        let (routine_errors, errors): (Vec<_>, Vec<_>) = errors.into_iter().partition(|line| self.is_routine(line));

        // The last line about a value often says what became of it, but an unusual one says more.
        with_values.sort_by_cached_key(|line| !self.is_routine(line));
        let important = [self.nearest(losses), self.nearest(errors), self.nearest(notable)].concat();
        let mut shown = [last(&with_values, LINES_MAX), &important].concat();
        shown.extend(reaction);
        shown.extend(self.nearest(rare).into_iter().take(if important.is_empty() { LINES_MAX } else { 1 }));
        shown.extend(self.nearest(routine_errors).into_iter().take(1));

        // Fill up with plain lines. The last step may be a final read, long after the harm, so take some from before
        // the previous step and some from after it.
        plain.retain(|line| important.is_empty() || !self.is_routine(line));
        let previous_step_ms = self.steps_ms.iter().rev().find(|ms| *ms < self.window_ms.end());
        let split_ms = previous_step_ms.copied().unwrap_or(self.window_ms.start() + BEFORE_MS);
        let (early, late) = plain.split_at(plain.partition_point(|line| line.time_ms <= split_ms));
        let count_of_each = match shown.len() {
            0 if early.is_empty() || late.is_empty() => LINES_MAX,
            0 => LINES_MAX - 1,
            1..=LINES_MAX => 1,
            _ => 0,
        };
        [&shown, last(early, count_of_each), last(late, count_of_each)].concat()
    }

    /// Takes the lines that were read, and sorts them by why they may be worth showing.
    fn sort_lines(&mut self) -> SortedLines {
        let mut lines = std::mem::take(&mut self.lines);
        lines.sort_by_key(|(line, _)| line.time_ms);

        let mut sorted = SortedLines::default();
        for (line, importance) in lines {
            match importance {
                _ if reports_loss(&line) && !self.is_startup_noise(&line) && !self.is_routine(&line) => {
                    sorted.losses.push(line)
                }
                Importance::Error => sorted.errors.push(line),
                Importance::Notable => sorted.notable.push(line),
                Importance::Plain if self.is_startup_noise(&line) => {}
                Importance::Plain if self.has_witness_value(&line) => sorted.with_values.push(line),
                Importance::Plain => sorted.plain.push(line),
            }
        }
        sorted
    }

    /// A few lines of different kinds, as near to a step as possible.
    fn nearest(&self, mut lines: Vec<Logged>) -> Vec<Logged> {
        let distance = |line: &Logged| self.steps_ms.iter().map(|ms| ms.abs_diff(line.time_ms)).min();
        lines.sort_by_cached_key(|line| {
            (self.is_startup_noise(line), self.is_routine(line), !self.is_during_fault(line), distance(line))
        });
        let mut kinds = BTreeSet::new();
        lines.into_iter().filter(|line| kinds.insert(kind(line))).take(LINES_MAX).collect()
    }

    fn is_during_fault(&self, line: &Logged) -> bool {
        self.fault_ms.as_ref().is_some_and(|times| times.contains(&line.time_ms))
    }

    /// Removes and returns the rarest line from the time of the likeliest cause, unless it is routine.
    fn take_reaction(&self, lines: &mut Vec<Logged>) -> Option<Logged> {
        let candidates =
            lines.iter().enumerate().filter(|(_, line)| self.is_during_fault(line) && !self.is_routine(line));
        let (at, _) = candidates.min_by_key(|(_, line)| self.kind_counts.get(&kind(line)))?;
        Some(lines.remove(at))
    }

    fn is_startup_noise(&self, line: &Logged) -> bool {
        self.startup_kinds.contains(&kind(line))
    }

    fn is_routine(&self, line: &Logged) -> bool {
        self.kind_counts.get(&kind(line)).is_some_and(|count| *count >= ROUTINE_COUNT)
    }

    fn has_witness_value(&self, line: &Logged) -> bool {
        let mut words = line.text.split(|c: char| !c.is_alphanumeric() && c != '.');
        words.any(|word| word.parse().is_ok_and(|number| self.values.contains(&number)))
    }
}

fn reports_loss(line: &Logged) -> bool {
    let text = line.text.to_lowercase();
    text.split(|c: char| !c.is_alphabetic()).any(|word| LOSS_WORDS.iter().any(|beginning| word.starts_with(beginning)))
}

fn last(lines: &[Logged], count: usize) -> &[Logged] {
    &lines[lines.len().saturating_sub(count)..]
}

/// The kind of a line: its words, without those that have digits.
fn kind(line: &Logged) -> String {
    first_words(line, usize::MAX)
}

/// The first `words` words of a line that have no digits.
fn first_words(line: &Logged, words: usize) -> String {
    let all = line.text.split(|c: char| !c.is_alphanumeric());
    all.filter(|word| !word.is_empty() && word.chars().all(char::is_alphabetic)).take(words).collect()
}

/// The unusual lines of a busy log, and the others. Lines count as alike if they begin with the same two words.
pub(super) fn split_off_rare(lines: Vec<Logged>) -> (Vec<Logged>, Vec<Logged>) {
    let mut kind_counts: BTreeMap<String, usize> = BTreeMap::new();
    lines.iter().for_each(|line| *kind_counts.entry(first_words(line, 2)).or_default() += 1);
    let highest_count = kind_counts.values().max().copied().unwrap_or(0);
    lines.into_iter().partition(|line| kind_counts[&first_words(line, 2)] * RARE_RATIO <= highest_count)
}
