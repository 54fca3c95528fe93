//! The distinct failures that entries of `[[expected]]` have matched. A broad entry can match a new bug too, so each
//! cause is listed with a kept run.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::identity::Symptom;
use crate::host::text::{clipped, counted, harmless};
use crate::runner::engine::cause::{Cause, causes};
use crate::runner::expected::SERVICE_PROPERTIES;
use crate::store::crashes::is_crash;
use crate::store::ranking::violations;
use crate::store::record::RunRecord;

/// The line above the list.
pub(crate) const HEADING: &str = "Expected failures by cause (check that you meant each):";
/// The most causes to list, and to keep a run for. An error with random words is new each time.
pub(crate) const CAUSES_MAX: usize = 20;
/// The most causes in a sum.
const STORED_MAX: usize = 200;
/// The key of the entry that counts all further causes.
const OTHERS: &str = "";
/// How much of a witness is kept, in columns.
const SENTENCE_MAX: usize = 400;

/// The causes in one run or in many, by their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExpectedCauses(BTreeMap<String, Occurrences>);

/// The runs with one cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Occurrences {
    /// The witness of the kept run, or else of the first one.
    sentence: String,
    count: u64,
    /// The folder of a kept run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    run: Option<String>,
}

impl ExpectedCauses {
    /// The causes in a run whose violations are all expected. `met` has 1 for the label of each entry that matched.
    pub(crate) fn of_run(run: &RunRecord, met: &BTreeMap<String, u64>) -> Self {
        let violations = violations(run.verdict());
        let mut found = causes(&violations, run);
        // An expected failure stays unfixed, so the violations behind it would never come first. They count too.
        for (judged, witness) in violations {
            let is_consequence = witness.consequence_of.is_some()
                || SERVICE_PROPERTIES.contains(&&*judged.property)
                || run.verdict.down.properties.contains(&judged.property);
            if !is_consequence && !is_crash(&judged.property, &witness.shape) {
                found.push(Cause::of((judged, witness), run));
            }
        }
        let labels = Vec::from_iter(met.iter().filter(|(_, count)| **count > 0).map(|(label, _)| label.as_str()));
        Self::new(&labels.join(", "), &found)
    }

    fn new(labels: &str, causes: &[Cause]) -> Self {
        let mut all = BTreeMap::new();
        for cause in causes {
            // One crash can break several properties, so its error alone identifies it.
            let key = match cause.crash_error() {
                Some(error) => format!("{labels}: crash: {error}"),
                None => format!("{labels}: {}: {}", cause.property, Symptom::of_cause(cause).shape),
            };
            all.entry(key).or_insert_with(|| Occurrences {
                sentence: clipped(&cause.sentence, SENTENCE_MAX),
                count: 1,
                run: None,
            });
        }
        Self(all)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// What tells the causes apart: the entries that matched, and their errors or shapes without numbers.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Notes that the run with these causes is kept in this folder.
    pub(crate) fn set_run(&mut self, folder: &str) {
        for occurrences in self.0.values_mut() {
            occurrences.run = Some(folder.to_owned());
        }
    }

    pub(crate) fn add_all(&mut self, others: &Self) {
        for (key, new) in &others.0 {
            let has_room = self.0.len() < STORED_MAX || self.0.contains_key(key);
            let key = if has_room { key.as_str() } else { OTHERS };
            let sum = self.0.entry(key.to_owned()).or_default();
            // Name the earliest kept run, because the disk quota spares that one.
            let is_earlier = new.run.is_some() && (sum.run.is_none() || new.run < sum.run);
            if sum.count == 0 || is_earlier {
                sum.sentence.clone_from(&new.sentence);
                sum.run.clone_from(&new.run);
            }
            sum.count = sum.count.saturating_add(new.count);
        }
    }

    /// Each cause in words, with the folder of its run. A relative folder is below `base`.
    pub(crate) fn listed(&self, base: &Path) -> Vec<(String, Option<String>)> {
        let mut named = Vec::from_iter(self.0.iter().filter(|(key, _)| key.as_str() != OTHERS).map(|(_, cause)| cause));
        // Causes with a kept run come first.
        named.sort_by_key(|cause| cause.run.is_none());
        let mut unlisted = self.0.get(OTHERS).map_or(0, |others| others.count);
        let mut items = Vec::new();
        for Occurrences { sentence, count, run } in named {
            if items.len() == CAUSES_MAX {
                unlisted = unlisted.saturating_add(*count);
                continue;
            }
            let words = format!("{}: {}", counted(count, "run", "runs"), harmless(sentence));
            items.push((words, run.as_ref().map(|run| harmless(&base.join(run).display().to_string()))));
        }
        if unlisted > 0 {
            items.push((format!("{} with other causes", counted(unlisted, "failure", "failures")), None));
        }
        items
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{CAUSES_MAX, Cause, ExpectedCauses, STORED_MAX};

    fn crash(label: &str, error: &str, run: &str) -> ExpectedCauses {
        let cause = Cause {
            property: "survives".to_owned(),
            shape: "exit".to_owned(),
            sentence: error.to_owned(),
            error: Some(error.to_owned()),
            signature: None,
        };
        let mut causes = ExpectedCauses::new(label, &[cause]);
        causes.set_run(run);
        causes
    }

    #[test]
    fn a_cause_is_listed_for_each_entry_with_its_earliest_run() {
        let mut all = ExpectedCauses::default();
        for (label, run) in [("a", "7"), ("a", "3"), ("b", "5")] {
            all.add_all(&crash(label, "nil map", run));
        }
        let item = |words: &str, run: &str| (words.to_owned(), Some(run.to_owned()));
        assert_eq!(
            all.listed(Path::new("runs")),
            [item("2 runs: nil map", "runs/3"), item("1 run: nil map", "runs/5")]
        );
    }

    #[test]
    fn causes_beyond_the_limits_are_only_counted() {
        let mut all = ExpectedCauses::default();
        for number in 0..CAUSES_MAX + 900 {
            all.add_all(&crash("a", &number.to_string(), "1"));
        }
        assert_eq!(all.keys().count(), STORED_MAX + 1);
        assert_eq!(all.listed(Path::new(""))[CAUSES_MAX..], [("900 failures with other causes".to_owned(), None)]);
    }
}
