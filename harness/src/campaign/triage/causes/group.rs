//! Summarizes a [`Group`] of failures that count as one bug: its best example, whether it is known, and its outliers.
//!
//! A group has failures of runs, each a [`Case`], and regressions that failed again. Isolating a case (trying its best
//! suspects alone) may prove which fault classes it needs. A case that may fail without those is an outlier, and may be
//! another bug.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Case, Group, is_same};
use crate::campaign::records::details::{FailedItems, RunItem, Wording};
use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::identity::{Identity, Symptom, split_error, without_workload};
use crate::campaign::records::line_state::{ANOTHER_BUG, ReplayFailure, Shrinking};
use crate::campaign::records::record::{RegressionLine, RetryOutcome};
use crate::runner::engine::cause::wording;
use crate::store::crashes::FIRST_START;

/// The most runs of a failure that its summary names.
const NAMED_RUNS_MAX: usize = 10;
/// The most runs of one failure whose suspects are tried alone.
const ISOLATED_MAX: usize = 3;

/// How good a case is as the example of its group, by these fields in turn. The least is the best.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ExampleRank {
    lacks_files: bool,
    is_unreplayed: bool,
    /// For a case of an exploration: whether it is in the first start, and the length of its history.
    explored_size: Option<(bool, u64)>,
    /// How many of a hundred tries of the case's plan would fail.
    failure_percent: Reverse<u32>,
    /// For a case of a real system or a user's program that virtual time has not reproduced.
    unshrunk: Option<UnshrunkRank>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UnshrunkRank {
    /// A crash in the first start proves less.
    is_first_start: bool,
    /// `temblor explain` shows the first failure of a run.
    is_later_failure: bool,
    lacks_item: bool,
    /// A short run is the quickest to shrink.
    took_ms: u64,
}

impl ExampleRank {
    fn new(case: &Case<'_>) -> Self {
        let is_first_start = case.cause.shape == FIRST_START;
        let is_explored = case.run.explored_cause().is_some();
        // Only the runs of real systems and of the user's programs have recorded causes.
        let is_unshrunk = case.has_recorded_causes() && case.triage.is_none_or(|triage| triage.reproduced.is_none());
        Self {
            lacks_files: case.is_dropped,
            is_unreplayed: !case.state().is_some_and(|state| state.is_replayed),
            explored_size: is_explored.then_some((is_first_start, case.run.ops)),
            failure_percent: Reverse(case.triage.map_or(0, |triage| triage.percent)),
            unshrunk: is_unshrunk.then(|| UnshrunkRank {
                is_first_start,
                is_later_failure: case.run.recorded_causes()[0] != case.cause,
                lacks_item: case.run.item().is_none(),
                took_ms: case.run.took_ms,
            }),
        }
    }
}

impl<'g> Group<'g> {
    /// The quickest run that lacks a fault of each set that this group was proven to need. If every run has the needed
    /// faults, the one with most other faults is tried without them, once.
    pub(super) fn next_outlier(&self) -> Option<&Case<'g>> {
        let isolated = self.cases.iter().filter(|case| case.is_isolated()).count();
        if self.needed_fault_sets().next().is_none() || isolated >= ISOLATED_MAX {
            return None;
        }

        // Crashes are no candidates, because their errors already tell them apart.
        let candidates = self.cases.iter().filter(|case| {
            !case.is_dropped && !case.is_isolated() && case.cause.crash_error().is_none() && case.triage.is_some()
        });
        let unexplained =
            candidates.clone().filter(|case| self.lacks_needed_fault(case)).min_by_key(|case| case.run.took_ms);
        // After a second isolation, only unexplained runs are still tried.
        if unexplained.is_some() || isolated > 1 {
            return unexplained;
        }

        candidates.filter(|case| self.unneeded_hits(case) > 0).max_by_key(|case| self.unneeded_hits(case))
    }

    /// How often faults that the group was never proven to need had an effect in a run.
    fn unneeded_hits(&self, case: &Case<'_>) -> u64 {
        // `hits` counts the hits of each fault class.
        let unneeded =
            case.run.hits.iter().filter(|(class, _)| !self.needed_fault_sets().any(|faults| faults.contains(class)));
        unneeded.map(|(_, hits)| hits).sum()
    }

    /// One class from each set of needed faults that could explain a run, because all its classes had an effect there.
    pub(super) fn explaining_classes(&self, case: &Case<'_>) -> Vec<String> {
        let fitting = self.needed_fault_sets().filter(|faults| case.has_all(faults));
        fitting.filter_map(|faults| faults.first().cloned()).collect()
    }

    /// The classes of the faults that each shrunk run was shown to need.
    fn needed_fault_sets(&self) -> impl Iterator<Item = &[String]> {
        self.cases.iter().filter_map(|case| Some(&case.state()?.needed_faults[..])).filter(|faults| !faults.is_empty())
    }

    /// Whether a run lacks a fault of each set that another run was proven to need.
    fn lacks_needed_fault(&self, case: &Case<'_>) -> bool {
        let others =
            self.cases.iter().filter(|other| other.run.number != case.run.number).filter_map(|other| other.state());
        others.map(|state| &state.needed_faults).all(|faults| faults.is_empty() || !case.has_all(faults))
    }

    /// A clause for each outlier that was shrunk by itself, and has failed without the needed faults.
    fn outlier_notes(&self) -> String {
        let mut notes = String::new();
        for case in &self.cases {
            let Some(state) = case.state() else { continue };
            // The example is replayed before it is isolated, but an outlier is not.
            let is_outlier = state.is_isolated && !state.is_replayed;
            // `failed_with` has the faults of the smaller plans that still failed.
            let has_smaller_failure = !state.failed_with.is_empty();
            if is_outlier && (self.lacks_needed_fault(case) || has_smaller_failure) {
                notes += &format!("; run {} failed without that, so it may be {ANOTHER_BUG}", case.run.number);
                if state.shrinking != Shrinking::Pending {
                    notes += &format!(": {}", state.shrinking_note);
                }
            }
        }
        notes
    }

    /// A clause for the outliers that the search had no time to try. Without it, they would pass for the example's bug.
    fn untried_outliers_note(&self, example: &Case<'_>) -> String {
        // Until it is isolated, the example may need no fault at all. Crashes are told apart by their errors.
        // `size.1` is the number of faults in the smallest plan.
        let has_faults = !example.run.hits.is_empty() && example.triage.is_some_and(|triage| triage.size.1 > 0);
        if !example.is_isolated() || !has_faults || example.cause.crash_error().is_some() {
            return String::new();
        }

        let has_proof = self.needed_fault_sets().next().is_some();
        let mut outliers = Vec::new();
        for case in self.cases.iter().filter(|case| !case.is_isolated()) {
            let shares_a_class = example.run.hits.keys().any(|class| case.run.hits.contains_key(class));
            let is_outlier = if has_proof { self.lacks_needed_fault(case) } else { !shares_a_class };
            if is_outlier {
                outliers.push(case);
            }
        }

        let Some(first) = outliers.iter().min_by_key(|case| (case.is_dropped, case.run.number)) else {
            return String::new();
        };
        let runs = match outliers.iter().map(|case| case.count).sum::<u64>() {
            1 => format!("run {}", first.run.number),
            count => format!("run {} and {} more", first.run.number, count - 1),
        };
        format!("; {runs} lacked one of its faults, and may show {ANOTHER_BUG}")
    }

    /// Puts the best example first.
    pub(super) fn sort_cases(&mut self) {
        self.cases.sort_by_key(ExampleRank::new);
    }

    /// The cases whose run tried an item that is to blame for the failure, each with that item. An item `is_blocked` if
    /// its run had only known failures that also occur without its fault.
    fn blamed_items(&self) -> impl Iterator<Item = (&Case<'_>, &RunItem)> {
        self.cases.iter().filter_map(|case| Some((case, case.run.item().filter(|item| !item.is_blocked)?)))
    }

    /// The system, situation and step of each item that triggered the failure.
    pub(super) fn steps(&self) -> BTreeSet<(String, &str, &str)> {
        let mut steps = BTreeSet::new();
        for (Case { run, .. }, item) in self.blamed_items() {
            let system = without_workload(&run.system, &run.workload);
            steps.extend(item.step.as_deref().map(|step| (system, item.situation.as_str(), step)));
        }
        steps
    }

    /// The items that triggered the failure, by situation; `failure` is the group's position in the summary.
    pub(super) fn items(&self, failure: usize, is_known: bool) -> Vec<FailedItems> {
        let mut all: BTreeMap<&str, FailedItems> = BTreeMap::new();
        for (case, item) in self.blamed_items() {
            let entry = all.entry(&item.situation).or_insert(FailedItems {
                failure,
                situation: item.situation.clone(),
                is_new: false,
                run: case.run.number,
                items: BTreeSet::new(),
                shown_with: None,
            });
            // Only for a known failure is a situation worth marking as new.
            entry.is_new |= is_known && case.state().is_some_and(|state| state.is_first_in_situation);
            entry.items.insert(item.text.clone());
        }
        all.into_values().collect()
    }

    /// One sentence for each different way in which the checker worded this failure, except that of `example`.
    /// `failure` is the group's position in the summary.
    pub(super) fn wordings(&self, failure: usize, example: &str) -> Vec<Wording> {
        // Crashes and tests are told apart by their errors already.
        let mut cases = Vec::from_iter(self.cases.iter().filter(|case| case.cause.error.is_none()));
        cases.sort_by_key(|case| (case.is_dropped, case.run.number));

        let mut all: BTreeMap<String, Wording> = BTreeMap::new();
        for case in cases {
            let others = case.run.details.iter().flat_map(|details| &details.other_witnesses);
            for sentence in [&case.cause.sentence].into_iter().chain(others) {
                let first = Wording { failure, sentence: sentence.clone(), run: case.run.number, count: 0 };
                // `wording` strips numbers, names and data. A case may stand for several runs (`count`).
                all.entry(wording(sentence)).or_insert(first).count += case.count;
            }
        }

        // The example may be the shrunk form of a run with another wording.
        let original = self.cases.first().map(|case| case.cause.sentence.as_str());
        for sentence in original.into_iter().chain([example]) {
            all.remove(&wording(sentence));
        }
        all.into_values().collect()
    }

    /// The group's entry in the campaign's summary. `regressions` are the results of all retries.
    pub(super) fn summary(&self, regressions: &[RegressionLine]) -> FailureSummary {
        let known_regression = self.known_regression(regressions);
        let Some(example) = self.cases.first() else {
            return of_regression(self.regressions[0], known_regression.is_none());
        };
        let Case { run, cause, triage, .. } = example;

        let mut other_runs: Vec<u64> = self.cases[1..].iter().map(|case| case.run.number).collect();
        other_runs.sort_unstable();
        let scenarios = self.cases.iter().map(|case| &case.run.scenario).filter(|name| !name.is_empty());
        // Unlike `cause`, `case.failure` is the run's first violation.
        let symptoms = self.cases.iter().flat_map(|case| &case.failure.symptoms).map(|symptom| &symptom.property);
        let violated = self.cases.iter().map(|case| &case.failure.property).chain(symptoms);
        let other_properties = violated.filter(|name| **name != cause.property);

        let own_regression = triage.and_then(|triage| triage.regression.as_ref());
        let folder = triage.and_then(|triage| triage.folder.as_ref()).or(run.folder.as_ref());
        // If the regression's plan has passed, and no error identifies it, this is only perhaps that failure again.
        let maybe_returned =
            known_regression.filter(|line| line.outcome == RetryOutcome::NotSeen && line.identity.error().is_none());
        FailureSummary {
            system: run.system.clone(),
            scenarios: distinct(scenarios),
            property: cause.property.clone(),
            also: distinct(other_properties),
            // The faults under which it appeared.
            under: distinct(self.cases.iter().map(|case| &case.run.under)),
            // Whether the last campaign violated this property too, along with another failure.
            was_hidden: known_regression.is_none() && triage.is_some_and(|triage| triage.was_hidden),
            // A stored shape may have an error appended, which is cut off here.
            shape: split_error(triage.map_or(&cause.shape, |triage| &triage.shape)).0.to_owned(),
            sentence: triage.map_or(&cause.sentence, |triage| &triage.sentence).clone(),
            is_new: known_regression.is_none(),
            // The regression that may be back, and what it violated.
            back: maybe_returned.map(|line| line.name.clone()),
            was: maybe_returned.map_or_else(String::new, |line| line.identity.symptom.to_string()),
            // Whether the user's program has changed since the failure became known.
            is_changed: known_regression.is_some_and(|line| line.is_changed),
            count: self.cases.iter().map(|case| case.count).sum(),
            runs: std::iter::once(run.number).chain(other_runs).take(NAMED_RUNS_MAX).collect(),
            seed: run.seed,
            reproduced: triage.and_then(|triage| triage.reproduced.clone()),
            unshrunk: self.triage_note(example),
            size: triage.map(|triage| triage.size),
            folder: if example.is_dropped { None } else { folder.cloned() },
            regression: known_regression.map(|line| &line.name).or(own_regression).cloned(),
        }
    }

    /// The note on replaying and shrinking the example and the outliers.
    fn triage_note(&self, example: &Case<'_>) -> String {
        let Some(triage) = example.triage else { return String::new() };
        // `unshrunk` says why no smaller plan was tried. Cut off its situation, which the reports list separately.
        let note = triage.unshrunk.strip_suffix(triage.state.situation_note()).unwrap_or(&triage.unshrunk);
        note.to_owned() + &self.outlier_notes() + &self.untried_outliers_note(example)
    }

    /// The regression that this failure is: one whose plan still fails, or else a matching one that is not fixed.
    fn known_regression<'a>(&'a self, regressions: &'a [RegressionLine]) -> Option<&'a RegressionLine> {
        if let Some(member) = self.regressions.iter().find(|line| line.outcome == RetryOutcome::Fails) {
            return Some(member);
        }
        if let Some(shared) = regressions.iter().find(|line| self.shares_regression(line)) {
            return Some(shared);
        }

        let mut members = Vec::from_iter(self.cases.iter().map(Case::identity));
        members.extend(self.regressions.iter().map(|line| line.identity.clone()));
        regressions.iter().find(|line| self.matches_unfixed(line, &members))
    }

    /// Whether an exploration found this group, and this failing regression already had a plan for its cause. One
    /// regression can hold the plans of several causes, but is a member of only one of their groups.
    fn shares_regression(&self, line: &RegressionLine) -> bool {
        line.outcome == RetryOutcome::Fails
            && self.cases.iter().all(|case| case.new_explored_cause().is_none())
            && self.cases.iter().any(|case| case.explored_cause().is_some() && case.is_saved_as(&line.name))
    }

    /// Whether a regression that is not known to be fixed is this group, whose members have these identities.
    fn matches_unfixed(&self, line: &RegressionLine, members: &[Identity]) -> bool {
        // The error of a crash or test identifies a failure, whatever the saved plan shows now. `is_cause_of`
        // compares the systems and causes of two identities.
        let saved = &line.identity;
        if saved.error().is_some() {
            return line.outcome != RetryOutcome::Fixed && saved.is_cause_of(&self.identity);
        }

        let lacks_result = matches!(
            line.outcome,
            RetryOutcome::NotSeen | RetryOutcome::NotRun | RetryOutcome::Untried | RetryOutcome::Unclear
        );
        if !lacks_result {
            return false;
        }

        // A regression that was never shrunk is matched by its recorded cause. Any other must also
        // resemble a member, by sharing a symptom or needing the same kinds of fault.
        let by_cause = self.cases.iter().any(Case::has_recorded_causes);
        if by_cause && !saved.is_shrunk() {
            return saved.is_cause_of(&self.identity);
        }
        is_same(saved, &self.identity, by_cause) && members.iter().any(|member| saved.resembles(member))
    }
}

/// The names, sorted and without duplicates.
fn distinct<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    names.collect::<BTreeSet<&String>>().into_iter().cloned().collect()
}

/// The summary of a failure that only the retry of a regression showed.
fn of_regression(regression: &RegressionLine, is_new: bool) -> FailureSummary {
    // The plan's current failure may differ from the saved one.
    let Identity { system, symptom, .. } = regression.current_failure();
    let is_changed = !is_new && regression.is_changed;
    FailureSummary { is_new, is_changed, ..without_runs(system, symptom, &regression.why, &regression.name) }
}

/// A failure that only a replay of this run showed.
pub(super) fn of_replay(
    run_number: u64,
    ReplayFailure { system, cause, regression }: &ReplayFailure,
) -> FailureSummary {
    let folder = Some(format!("{}/{regression}", CampaignFolder::run(run_number)));
    FailureSummary { folder, ..without_runs(system.clone(), Symptom::of_cause(cause), &cause.sentence, regression) }
}

/// The summary of a new failure that no ordinary run of the campaign had.
fn without_runs(system: String, symptom: Symptom, sentence: &str, regression: &str) -> FailureSummary {
    FailureSummary {
        system,
        scenarios: Vec::new(),
        property: symptom.property,
        also: Vec::new(),
        under: Vec::new(),
        was_hidden: false,
        shape: split_error(&symptom.shape).0.to_owned(),
        sentence: sentence.to_owned(),
        is_new: true,
        back: None,
        was: String::new(),
        is_changed: false,
        count: 0,
        runs: Vec::new(),
        seed: 0,
        reproduced: None,
        unshrunk: String::new(),
        size: None,
        folder: None,
        regression: Some(regression.to_owned()),
    }
}
