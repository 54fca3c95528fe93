//! The states of a text: the prefixes of the texts that are read.
//!
//! A text matters only as long as some read may return it, or a text that it grows into. So a state is a prefix of at
//! least one read, and all other texts share one state. The reads are sorted, so reads with the same prefix are
//! neighbours, and a state is identified by the first of them and by its length. Texts are compared once and never
//! hashed.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::operation::{Action, TimedOperation};
use super::states::{Outlook, States, UNOBSERVED};

/// The states of a text.
pub(super) struct Prefixes<'a> {
    /// The text of each operand.
    texts: &'a [Vec<u8>],
    /// The texts that are read, sorted, each with the last return of an operation that read it.
    reads: Vec<(&'a [u8], u32)>,
    /// By state number: its prefix.
    states: Vec<Prefix>,
    /// States by the first of their reads and their length.
    state_numbers: BTreeMap<(u32, u32), u32>,
    /// The state after an append, by state and text.
    appended: BTreeMap<(u32, u32), u32>,
}

/// A prefix: the range `first..end` of the reads that have it, its length, and when the last of them returns.
#[derive(Clone, Copy)]
struct Prefix {
    first: u32,
    end: u32,
    length: u32,
    seen_until: u32,
}

impl<'a> Prefixes<'a> {
    /// The states for these operations, and the operations with texts replaced by states. An append keeps its text.
    pub(super) fn of(operations: &[TimedOperation], texts: &'a [Vec<u8>]) -> (Prefixes<'a>, Vec<TimedOperation>) {
        let read = |operation: &TimedOperation| match operation.action {
            Action::Read(text) if operation.returned() => Some((texts[text as usize].as_slice(), operation.end)),
            _ => None,
        };
        let mut reads: Vec<_> = operations.iter().filter_map(read).collect();

        // Keep each text once, with its latest return.
        reads.sort_unstable_by(|a, b| a.0.cmp(b.0).then(b.1.cmp(&a.1)));
        reads.dedup_by_key(|(text, _)| *text);

        let mut prefixes =
            Prefixes { texts, reads, states: Vec::new(), state_numbers: BTreeMap::new(), appended: BTreeMap::new() };
        let empty = prefixes.intern_state(0, prefixes.reads.len() as u32, 0);

        // The state of a whole text is what appending it to the empty one gives.
        let mut state = |text: u32| prefixes.after_append(empty, &texts[text as usize]);
        let translated = operations.iter().map(|operation| {
            let action = match operation.action {
                Action::Read(text) => Action::Read(state(text)),
                Action::Write(text) => Action::Write(state(text)),
                other => other,
            };
            TimedOperation { action, ..*operation }
        });
        let translated = translated.collect();
        (prefixes, translated)
    }

    /// The state for the prefix of this `length` that the reads `first..end` share. It is numbered on first use.
    fn intern_state(&mut self, first: u32, end: u32, length: u32) -> u32 {
        if first >= end && length > 0 {
            return UNOBSERVED;
        }
        if let Some(state) = self.state_numbers.get(&(first, length)) {
            return *state;
        }
        let seen_until =
            self.reads[first as usize..end as usize].iter().map(|(_, returned)| *returned).max().unwrap_or(0);
        let state = self.states.len() as u32;
        self.states.push(Prefix { first, end, length, seen_until });
        self.state_numbers.insert((first, length), state);
        state
    }

    /// The state after appending this text.
    fn after_append(&mut self, state: u32, text: &[u8]) -> u32 {
        if state == UNOBSERVED {
            return UNOBSERVED;
        }
        let Prefix { first, end, length, .. } = self.states[state as usize];

        // Of the reads that have the old prefix, find those that continue with `text`. They are neighbours.
        let candidates = &self.reads[first as usize..end as usize];
        let compare_continuation = |read: &(&[u8], u32)| -> Ordering {
            let rest = &read.0[length as usize..];
            rest[..rest.len().min(text.len())].cmp(text)
        };
        let from = first + candidates.partition_point(|read| compare_continuation(read).is_lt()) as u32;
        let to = first + candidates.partition_point(|read| compare_continuation(read).is_le()) as u32;
        self.intern_state(from, to, length + text.len() as u32)
    }
}

impl States for Prefixes<'_> {
    fn step(&mut self, state: u32, action: Action) -> Option<u32> {
        match action {
            Action::Read(read) => (state == read).then_some(state),
            Action::Write(written) => Some(written),
            Action::Append(text) => {
                if let Some(after) = self.appended.get(&(state, text)) {
                    return Some(*after);
                }
                let texts = self.texts;
                let after = self.after_append(state, &texts[text as usize]);
                self.appended.insert((state, text), after);
                Some(after)
            }
            Action::Differs(_) | Action::Cas(..) => None,
        }
    }

    fn merge_if_unobserved(&self, state: u32, now: u32) -> u32 {
        if state != UNOBSERVED && self.states[state as usize].seen_until < now { UNOBSERVED } else { state }
    }

    fn unobserved_is_worst(&self) -> bool {
        true
    }

    /// An append may lead to any state at any time.
    fn outlook(&mut self, _state: u32, _now: u32) -> Outlook {
        Outlook { last_needed_at: 0, next_written_at: 0 }
    }
}
