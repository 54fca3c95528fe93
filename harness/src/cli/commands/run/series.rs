//! The result of several runs. Some drawn plans test little, so the others make up for a few of them.

use std::collections::BTreeMap;

use temblor_checkers::verdict::Verdict;

use crate::host::exit::Exit;
use crate::host::text::counted;

/// At most one run in so many may test little or nothing.
const WEAK_ONE_IN: u64 = 10;
/// After so many failed starts in a row, no more runs are tried.
const UNSTARTED_MAX: u64 = 3;

/// The runs so far.
#[derive(Debug, Default)]
pub(super) struct Series {
    pub finished: u64,
    pub violations: u64,
    /// Those in which nothing could go wrong, and those that had too few answers or no fault with an effect.
    idle: u64,
    weak: u64,
    /// Those whose violations are all expected.
    expected: u64,
    /// The latest ones in which the system did not start.
    unstarted: u64,
    /// The further ones in which a named fault had no effect.
    partial: u64,
    /// Those that could not be judged for another reason.
    unjudged: u64,
    /// In how many runs each named fault had no effect.
    missed: BTreeMap<String, u64>,
    worst: Option<Exit>,
}

impl Series {
    /// Takes a run with this result.
    pub fn add(&mut self, exit: Exit, verdict: &Verdict) {
        self.finished += 1;
        self.unstarted = if verdict.never_started() { self.unstarted + 1 } else { 0 };
        match (exit, verdict.only_misses()) {
            (Exit::Nothing, _) if !self.never_starts() => self.idle += 1,
            (Exit::Inconclusive, Some(missed)) => {
                *if verdict.tested_little() { &mut self.weak } else { &mut self.partial } += 1;
                missed.into_iter().for_each(|name| *self.missed.entry(name.to_owned()).or_default() += 1);
            }
            _ => {
                self.violations += u64::from(exit == Exit::Violation);
                self.unjudged += u64::from(exit == Exit::Inconclusive);
                self.worst = Some(self.worst.map_or(exit, |worst| worst.worst(exit)));
            }
        }
    }

    /// Takes a run whose violations are all expected.
    pub fn add_expected(&mut self) {
        (self.finished, self.expected, self.unstarted) = (self.finished + 1, self.expected + 1, 0);
    }

    /// Whether the system does not start: in no run so far, or in several in a row.
    pub fn never_starts(&self) -> bool {
        self.unstarted == self.finished || self.unstarted >= UNSTARTED_MAX
    }

    /// Their exit code.
    pub fn exit(&self) -> Exit {
        let own = match self.doubt() {
            _ if self.idle == self.finished => Exit::Nothing,
            Some(_) => Exit::Inconclusive,
            None => Exit::Clean,
        };
        self.worst.map_or(own, |worst| worst.worst(own))
    }

    /// The last line, if so many runs were asked for.
    pub fn in_words(&self, runs: u64) -> String {
        let mut text =
            format!("{} of {}, {} with a violation", self.finished, counted(runs, "run", "runs"), self.violations);
        let others = [
            (self.expected, "with an expected failure"),
            (self.idle + self.weak, "that tested little or nothing"),
            (self.partial, "in which a requested fault had no effect"),
            (self.unjudged, "that could not be checked"),
        ];
        text.extend(others.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!(", {count} {what}")));
        text.extend(
            self.doubt()
                .filter(|_| self.exit() == Exit::Inconclusive)
                .map(|why| format!("; inconclusive, because {why}")),
        );
        text
    }

    /// Why the runs that tested something don't make up for the others.
    fn doubt(&self) -> Option<String> {
        let never = self.missed.iter().find(|(_, runs)| **runs + self.idle == self.finished);
        let are_many = (self.idle + self.weak) * WEAK_ONE_IN > self.finished;
        let many = || are_many.then(|| format!("more than 1 in {WEAK_ONE_IN} tested little or nothing"));
        never.map(|(name, _)| format!("`{name}` never had an effect")).or_else(many)
    }
}
