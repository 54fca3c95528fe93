//! Lists the distinct failures of load commands under faults. They are not violations, but one of them may be a bug.

use serde::{Deserialize, Serialize};

use super::failure_kinds::FailureKind;
use crate::host::pattern::template;
use crate::host::text::{clipped, harmless, wrap};

/// The most distinct failures of each kind that are kept.
const LISTED_MAX: usize = 50;
/// How much of a message a suggested pattern has, in characters.
const PATTERN_MAX: usize = 40;

/// The distinct failures of one run, or of many.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoadFailures(Vec<LoadFailure>);

/// All failures of one kind and command with the same message, apart from numbers and ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoadFailure {
    pub kind: FailureKind,
    /// The name of the load command. Empty in the overflow entry, which counts all failures beyond [`LISTED_MAX`].
    pub test: String,
    pub case: String,
    pub message: String,
    pub count: u64,
}

impl LoadFailures {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn assertions(&self) -> impl Iterator<Item = &LoadFailure> {
        self.0.iter().filter(|failure| failure.kind == FailureKind::Assertion)
    }

    /// Merges a failure into the entry with the same message, or adds an entry, or else counts it as overflow.
    pub(crate) fn add(&mut self, mut new: LoadFailure) {
        // An outage fails whichever case is running, so only the case of a failed assertion means something.
        if new.kind != FailureKind::Assertion {
            new.case.clear();
        }
        let words = template(&new.message);
        let listed_count = self.0.iter().filter(|failure| failure.kind == new.kind).count();
        let is_same = |failure: &&mut LoadFailure| {
            (failure.kind, &failure.test, &failure.case) == (new.kind, &new.test, &new.case)
                && (failure.message == new.message || template(&failure.message) == words)
        };
        match self.0.iter_mut().find(is_same) {
            Some(same) => same.count = same.count.saturating_add(new.count),
            None if listed_count < LISTED_MAX || new.test.is_empty() => self.0.push(new),
            None => self.add(LoadFailure { kind: new.kind, count: new.count, ..LoadFailure::default() }),
        }
    }

    pub(crate) fn add_all(&mut self, others: &Self) {
        others.0.iter().cloned().for_each(|failure| self.add(failure));
    }

    /// A list for each kind, with the `fail-on` line that would make a failed assertion a violation.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for (kind, heading) in [
            (FailureKind::Assertion, "Failed assertions in load tests. To enforce one, add it to the `during` test:"),
            (FailureKind::Error, "Other failures in load tests:"),
            (FailureKind::Connection, "Connection errors in load tests:"),
        ] {
            let lines = String::from_iter(self.0.iter().filter(|failure| failure.kind == kind).map(LoadFailure::text));
            text.extend((!lines.is_empty()).then(|| format!("{}\n{lines}", wrap(heading, 0))));
        }
        text
    }
}

impl LoadFailure {
    fn text(&self) -> String {
        let Self { kind, test, case, message, count } = self;
        if test.is_empty() {
            return format!("  and {count} more\n");
        }
        let case = if case.is_empty() { String::new() } else { format!("{case}: ") };
        let line = wrap(&harmless(&format!("{count}x {test}: {case}{}", clipped(message, 200))), 4);
        if *kind != FailureKind::Assertion {
            return format!("  {line}\n");
        }

        // Suggest a pattern from the beginning of the message, before any data that it quotes.
        let beginning =
            message.split(['[', '{', '\'', '"']).next().filter(|words| !words.is_empty()).unwrap_or(message);
        let words = String::from_iter(template(beginning).chars().take(PATTERN_MAX));
        let pattern = serde_json::json!(format!("{case}{words}").trim_end());
        format!("  {line}\n    fail-on = [{}]\n", harmless(&pattern.to_string()))
    }
}
