//! Lists the distinct failures of load commands under faults. Each is a doubt, unless it is a connection error or accepted.

use serde::{Deserialize, Serialize};

use super::failure_kinds::FailureKind;
use crate::host::pattern::template;
use crate::host::text::{clipped, harmless, wrap};

/// The most distinct failures of each kind that are kept.
const LISTED_MAX: usize = 50;
/// How much of a message a suggested pattern has, in characters.
const PATTERN_MAX: usize = 120;

/// The distinct failures of one run, or of many.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoadFailures(Vec<LoadFailure>);

/// All failures of one kind and command with the same message, apart from numbers and ids.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoadFailure {
    pub kind: FailureKind,
    /// Whether `may-fail` matches it.
    #[serde(default, rename = "accepted", skip_serializing_if = "std::ops::Not::not")]
    pub is_accepted: bool,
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
        let listed_count =
            self.0.iter().filter(|failure| (failure.kind, failure.is_accepted) == (new.kind, new.is_accepted)).count();
        let is_same = |failure: &&mut LoadFailure| {
            (failure.kind, failure.is_accepted, &failure.test, &failure.case)
                == (new.kind, new.is_accepted, &new.test, &new.case)
                && (failure.message == new.message || template(&failure.message) == words)
        };
        match self.0.iter_mut().find(is_same) {
            Some(same) => same.count = same.count.saturating_add(new.count),
            None if listed_count < LISTED_MAX || new.test.is_empty() => self.0.push(new),
            None => self.add(LoadFailure {
                kind: new.kind,
                is_accepted: new.is_accepted,
                count: new.count,
                ..LoadFailure::default()
            }),
        }
    }

    pub(crate) fn add_all(&mut self, others: &Self) {
        others.0.iter().cloned().for_each(|failure| self.add(failure));
    }

    /// The lists of doubts, of accepted failures and of connection errors.
    pub(crate) fn text(&self) -> String {
        let doubts = "Failures in load tests. Add each pattern to the test's `fail-on` if it shows a bug, and to its \
                      `may-fail` if not:";
        let list = |heading: &str, is_listed: fn(&LoadFailure) -> bool| {
            let mut failures = Vec::from_iter(self.0.iter().filter(|failure| is_listed(failure)));
            failures.sort_by_key(|failure| failure.kind);
            let lines = String::from_iter(failures.into_iter().map(LoadFailure::text));
            if lines.is_empty() { lines } else { format!("{}\n{lines}", wrap(heading, 0)) }
        };
        [
            list(doubts, LoadFailure::is_doubt),
            list("Failures in load tests that `may-fail` accepts:", |failure| {
                failure.is_accepted && failure.kind != FailureKind::Connection
            }),
            list("Connection errors in load tests:", |failure| failure.kind == FailureKind::Connection),
        ]
        .concat()
    }
}

impl LoadFailure {
    fn is_doubt(&self) -> bool {
        self.kind != FailureKind::Connection && !self.is_accepted
    }

    fn text(&self) -> String {
        let Self { test, case, message, count, .. } = self;
        if test.is_empty() {
            return format!("  and {count} more\n");
        }
        let name = if case.is_empty() { String::new() } else { format!("{case}: ") };
        let line = wrap(&harmless(&format!("{count}x {test}: {name}{}", clipped(message, 200))), 4);
        if !self.is_doubt() {
            return format!("  {line}\n");
        }
        let pattern = serde_json::json!(pattern_for(case, message));
        format!("  {line}\n    pattern: {}\n", harmless(&pattern.to_string()))
    }
}

/// A pattern for `fail-on` or `may-fail`: the case, and the beginning of the message without its numbers and ids.
pub(crate) fn pattern_for(case: &str, message: &str) -> String {
    // The data that a message quotes varies, but the type of an exception alone would match too much.
    let beginning = message.split(['[', '{', '\'', '"']).next().unwrap_or(message);
    let has_own_words = beginning.rsplit(": ").next().is_some_and(|words| words.split_whitespace().count() > 1);
    let words = String::from_iter(template(if has_own_words { beginning } else { message }).chars().take(PATTERN_MAX));
    let name = if case.is_empty() { String::new() } else { format!("{case}: ") };
    format!("{name}{words}").trim_end().to_owned()
}
