//! Detects what happens to a log that is pasted into a bug report: parts are left out or pasted twice, lines wrap, or
//! the newest line comes first.

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashSet};

use temblor_workloads::chance::of_bytes;

use super::timestamps::Timestamp;

/// Only so many lines of a file are looked at. Nobody pastes more.
pub(super) const LINES_MAX: u64 = 20_000;
/// The most lines that a long line is wrapped into.
const WRAPPED_MAX: usize = 8;
/// A file is in reverse order if its time goes back at least this often. A clock may step back once.
const BACKWARD_COUNT_MIN: u32 = 2;

/// The timestamps of the events in one file. Only those of the same node are compared, since clocks differ.
#[derive(Default)]
pub(super) struct Timeline {
    /// By node: the timestamp of its previous event.
    previous: BTreeMap<usize, Timestamp>,
    /// The hashes of the lines so far.
    lines: HashSet<u64>,
    /// Whether the previous line was a copy.
    is_within_copy: bool,
    /// How often a node's time went forward, and how often back.
    forward_count: u32,
    backward_count: u32,
}

impl Timeline {
    /// Records a line with an event. Returns whether it is a copy: the same line, with the same date and time, has come
    /// before.
    pub(crate) fn is_repeated(&mut self, node: usize, line: &str) -> bool {
        let Some(now) = Timestamp::of(line) else { return false };
        let order = self.previous.get(&node).and_then(|previous| now.compare(previous));
        let is_known = !self.lines.insert(of_bytes(line.as_bytes())) && now.has_date();
        // A known line with the node's latest timestamp may be a real repetition, unless the lines before it were
        // copies.
        if is_known && (order != Some(Ordering::Equal) || self.is_within_copy) {
            self.is_within_copy = true;
            return true;
        }
        self.is_within_copy = false;
        match order {
            Some(Ordering::Greater) => self.forward_count += 1,
            Some(Ordering::Less) => self.backward_count += 1,
            Some(Ordering::Equal) | None => {}
        }
        self.previous.insert(node, now);
        false
    }

    /// Forgets the earlier lines, since each test run may have a clock of its own.
    pub(crate) fn begin_run(&mut self) {
        self.previous.clear();
        self.lines.clear();
    }

    pub(crate) fn is_newest_first(&self) -> bool {
        self.backward_count >= BACKWARD_COUNT_MIN && self.forward_count == 0
    }
}

/// Whether a line stands for others that were left out: `...`, `[snip]`, `(20 lines omitted)`.
pub(super) fn is_elision(line: &str) -> bool {
    let text = line.trim().trim_matches(|c| "[]()<>-# ".contains(c));
    let words = text.trim_matches(|c: char| ".… ".contains(c) || c.is_ascii_digit());
    let is_dots = text.chars().all(|c| ".… ".contains(c)) && (text.contains('…') || text.matches('.').count() >= 3);
    let mut known =
        ["snip", "snipped", "omitted", "line omitted", "lines omitted", "lines skipped", "more lines"].iter();
    // grep puts two dashes between the parts that it shows.
    is_dots || line == "--" || known.any(|known| words.eq_ignore_ascii_case(known))
}

/// Whether a line ends within a number, whose other digits begin the next one.
pub(super) fn wraps_in_number(line: &str, next: &str) -> bool {
    line.ends_with(|c: char| c.is_ascii_digit())
        && unquoted(next).starts_with(|c: char| c.is_ascii_digit())
        && Timestamp::of(line).is_some()
        && Timestamp::of(next).is_none()
}

/// A line without the marks of a quotation in Markdown.
fn unquoted(line: &str) -> &str {
    line.trim_start_matches("> ")
}

/// A line with a timestamp and the lines without one after it, as long as none of them has an event.
#[derive(Default)]
pub(super) struct WrappedLine(Vec<String>);

impl WrappedLine {
    /// Adds a line without an event. If it may continue earlier ones, returns the ways to join them.
    pub(super) fn add(&mut self, line: &str) -> Vec<String> {
        if Timestamp::of(line).is_some() {
            self.0 = vec![line.to_owned()];
        } else if (1..WRAPPED_MAX).contains(&self.0.len()) {
            self.0.push(unquoted(line).to_owned());
            return vec![self.0.concat(), self.0.join(" ")];
        }
        Vec::new()
    }

    pub(super) fn end(&mut self) {
        self.0.clear();
    }
}
