//! Sums up logs that hold many runs of the user's test. Each is checked alone, and the one that decides the result is
//! shown.

use std::collections::BTreeMap;

use temblor_checkers::verdict::{Judgement, Outcome, Standing, Verdict};

use crate::host::text::counted;

/// The most failed runs to name.
const NAMED_MAX: usize = 10;

/// The results so far. `T` is the history of a run.
pub(super) struct TestRuns<T> {
    count: usize,
    /// The titles of the runs with a violation.
    failed: Vec<String>,
    first_failed: Option<TitledRun<T>>,
    /// The first run that had a property's events, and still left it unknown.
    first_without_verdict: Option<TitledRun<T>>,
    /// The run with the most checks, clean ones first.
    best: Option<(Score, TitledRun<T>)>,
    /// How many runs lacked the events of each property. For example, a test of elections delivers no log entries.
    lacking: BTreeMap<String, usize>,
}

/// How much a run without a violation has shown. A clean one beats any other.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    is_clean: bool,
    checks: u64,
}

/// The history of one test run, with the place and text of its separator.
struct TitledRun<T> {
    title: String,
    history: T,
}

impl<T> TestRuns<T> {
    pub(super) fn new() -> Self {
        Self {
            count: 0,
            failed: Vec::new(),
            first_failed: None,
            first_without_verdict: None,
            best: None,
            lacking: BTreeMap::new(),
        }
    }

    /// Records the next test run with its verdict.
    pub(super) fn add(&mut self, title: String, history: T, verdict: &Verdict) {
        self.count += 1;
        let title = if title.is_empty() { "the beginning".to_owned() } else { title };
        let run = TitledRun { title, history };
        let promised = || verdict.properties.iter().filter(|property| property.standing == Standing::Promised);
        let unknown = || promised().filter(|property| property.judgement == Judgement::Unknown);

        if verdict.outcome == Outcome::Violation {
            self.failed.push(run.title.clone());
            self.first_failed.get_or_insert(run);
        } else if unknown().any(|property| property.exercised > 0) {
            self.first_without_verdict.get_or_insert(run);
        } else {
            unknown().for_each(|property| *self.lacking.entry(property.property.clone()).or_default() += 1);
            let checks = promised().map(|property| property.exercised).sum();
            let score = Score { is_clean: verdict.outcome == Outcome::Clean, checks };
            if self.best.as_ref().is_none_or(|(best, _)| *best < score) {
                self.best = Some((score, run));
            }
        }
    }

    /// The history that decides the result, and sentences about all.
    pub(super) fn finish(self) -> (T, Vec<String>) {
        let runs = counted(self.count, "test run", "test runs");
        let mut sentences = vec![format!("checked {runs} with events, {} with a violation", self.failed.len())];
        sentences.extend(self.failed.iter().take(NAMED_MAX).map(|title| format!("violation in the run from {title}")));
        for (property, count) in &self.lacking {
            sentences.push(format!("not checked: {property} in {} without its events", counted(count, "run", "runs")));
        }
        let shown = self
            .first_failed
            .or(self.first_without_verdict)
            .or(self.best.map(|(_, run)| run))
            .expect("there are several runs");
        sentences.push(format!("shown below: the run from {}", shown.title));
        (shown.history, sentences)
    }
}
