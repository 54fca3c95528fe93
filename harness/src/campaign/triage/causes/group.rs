//! What the reports say about the failures with one cause.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Case, Group, is_same};
use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::identity::{Identity, Symptom, split_error, without_workload};
use crate::campaign::records::line_state::{ReplayFailure, Shrinking};
use crate::campaign::records::reached::{FailedItems, RunItem, Wording};
use crate::campaign::records::record::{RegressionLine, Today};
use crate::host::sort::SortCold;
use crate::runner::engine::cause::wording;
use crate::store::crashes::FIRST_START;

/// So many runs of a failure are named.
const NAMED: usize = 10;
/// The most runs of one failure whose suspects are tried alone.
const ISOLATED_MAX: usize = 3;

impl<'g> Group<'g> {
    /// The quickest run that no proof in this group explains, because it lacks a fault of each. If every run has the needed
    /// faults, the one with most other faults is tried without them, once.
    pub(super) fn next_outlier(&self) -> Option<&Case<'g>> {
        let isolated = self.cases.iter().filter(|case| case.is_isolated()).count();
        if self.proofs().next().is_none() || isolated >= ISOLATED_MAX {
            return None;
        }

        // A crash is told apart by its own error.
        let open = self.cases.iter().filter(|case| {
            !case.is_dropped && !case.is_isolated() && case.cause.crash().is_none() && case.triage.is_some()
        });
        let unexplained = open.clone().filter(|case| self.lacks_needed_fault(case)).min_by_key(|case| case.run.took_ms);
        if unexplained.is_some() || isolated > 1 {
            return unexplained;
        }

        let other_faults = |case: &&Case<'_>| -> u64 {
            let is_needed = |class: &String| self.proofs().any(|faults| faults.contains(class));
            case.run.bites.iter().filter(|(class, _)| !is_needed(class)).map(|(_, count)| count).sum()
        };
        open.filter(|case| other_faults(case) > 0).max_by_key(other_faults)
    }

    /// For each proof that could explain a run, the class of one fault that it needs.
    pub(super) fn explaining_classes(&self, case: &Case<'_>) -> Vec<String> {
        let fitting = self.proofs().filter(|faults| case.has_all(faults));
        fitting.filter_map(|faults| faults.first().cloned()).collect()
    }

    /// The classes of the faults that each shrunk run was shown to need.
    fn proofs(&self) -> impl Iterator<Item = &[String]> {
        self.cases.iter().filter_map(|case| Some(&case.state?.needed_faults[..])).filter(|faults| !faults.is_empty())
    }

    /// Whether a run lacks a fault of each proof but its own.
    fn lacks_needed_fault(&self, case: &Case<'_>) -> bool {
        let others = self.cases.iter().filter(|other| other.run.k != case.run.k).filter_map(|other| other.state);
        others.map(|state| &state.needed_faults).all(|faults| faults.is_empty() || !case.has_all(faults))
    }

    /// A clause for each outlier that was shrunk by itself, and has failed without the needed faults.
    fn outlier_notes(&self) -> String {
        let outliers = self.cases.iter().filter_map(|case| Some((case, case.state?)));
        outliers
            .filter(|(_, state)| state.is_isolated && !state.is_replayed)
            .filter(|(case, state)| self.lacks_needed_fault(case) || !state.failed_with.is_empty())
            .map(|(case, state)| (case.run.k, state))
            .map(|(k, state)| match state.shrinking {
                Shrinking::Pending => format!("; run {k} failed without that, so it may be another bug"),
                _ => format!("; run {k} failed without that, so it may be another bug: {}", state.shrinking_note),
            })
            .collect()
    }

    /// Puts the best example first: the run that was replayed, or else the plan that fails most often, if its files are still there.
    pub(super) fn sort_cases(&mut self) {
        let size = |case: &Case<'_>| case.run.cause().map(|_| (case.cause.shape == FIRST_START, case.run.ops));
        self.cases.sort_cold_by_key(|case| {
            // A crash in the first start proves less, `explain` shows the first failure of a run, and a short run is the quickest to shrink.
            let is_long = case.has_cause() && case.triage.is_none_or(|triage| triage.reproduced.is_none());
            let effort = is_long.then(|| {
                (
                    case.cause.shape == FIRST_START,
                    case.run.recorded_causes()[0] != case.cause,
                    case.run.item().is_none(),
                    case.run.took_ms,
                )
            });
            let is_replayed = case.state.is_some_and(|state| state.is_replayed);
            (case.is_dropped, !is_replayed, size(case), Reverse(case.triage.map_or(0, |triage| triage.percent)), effort)
        });
    }

    /// The runs of items that are to blame for it.
    fn of_items(&self) -> impl Iterator<Item = (&Case<'_>, &RunItem)> {
        self.cases.iter().filter_map(|case| Some((case, case.run.item().filter(|item| !item.is_blocked)?)))
    }

    /// The steps at which it appeared, each with its system and its situation.
    pub(super) fn steps(&self) -> BTreeSet<(String, &str, &str)> {
        let mut steps = BTreeSet::new();
        for (Case { run, .. }, item) in self.of_items() {
            let system = without_workload(&run.system, &run.workload);
            steps.extend(item.step.as_deref().map(|step| (system, item.situation.as_str(), step)));
        }
        steps
    }

    /// Its items by situation; `failure` is its position in the summary.
    pub(super) fn items(&self, failure: usize, is_known: bool) -> Vec<FailedItems> {
        let mut all: BTreeMap<&str, FailedItems> = BTreeMap::new();
        for (case, item) in self.of_items() {
            let (situation, run) = (item.situation.clone(), case.run.k);
            let entry = all.entry(&item.situation).or_insert(FailedItems {
                failure,
                situation,
                is_new: false,
                run,
                items: BTreeSet::new(),
                shown_with: None,
            });
            entry.is_new |= is_known && case.state.is_some_and(|state| state.is_first_in_situation);
            entry.items.insert(item.text.clone());
        }
        all.into_values().collect()
    }

    /// A witness for each wording but that of its example; `failure` is its position in the summary.
    pub(super) fn wordings(&self, failure: usize, example: &str) -> Vec<Wording> {
        // Crashes and tests are told apart by their errors already.
        let mut cases = Vec::from_iter(self.cases.iter().filter(|case| case.cause.error.is_none()));
        cases.sort_cold_by_key(|case| (case.is_dropped, case.run.k));
        let mut all: BTreeMap<String, Wording> = BTreeMap::new();
        for case in cases {
            let others = case.run.reached.iter().flat_map(|reached| &reached.other_witnesses);
            for sentence in [&case.cause.sentence].into_iter().chain(others) {
                let first = Wording { failure, sentence: sentence.clone(), run: case.run.k, count: 0 };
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

    pub(super) fn summary(&self, regressions: &[RegressionLine]) -> FailureSummary {
        let known = self.known(regressions);
        let Some(Case { run, cause: failure, triage, state, is_dropped, .. }) = self.cases.first() else {
            return of_regression(self.regressions[0], known.is_none());
        };
        let mut others: Vec<u64> = self.cases[1..].iter().map(|case| case.run.k).collect();
        others.sort_unstable();
        let scenarios = self.cases.iter().map(|case| &case.run.scenario).filter(|name| !name.is_empty());
        let symptoms = self.cases.iter().flat_map(|case| &case.failure.symptoms).map(|symptom| &symptom.property);
        let also = self.cases.iter().map(|case| &case.failure.property).chain(symptoms);
        let also = also.filter(|name| **name != failure.property);
        let own = triage.and_then(|triage| triage.regression.as_ref());
        let back = known.filter(|line| line.today == Today::NotSeen && line.identity.error().is_none());
        FailureSummary {
            system: run.system.clone(),
            scenarios: distinct(scenarios),
            property: failure.property.clone(),
            also: distinct(also),
            under: distinct(self.cases.iter().map(|case| &case.run.under)),
            was_hidden: known.is_none() && triage.is_some_and(|triage| triage.was_hidden),
            shape: split_error(triage.map_or(&failure.shape, |triage| &triage.shape)).0.to_owned(),
            sentence: triage.map_or(&failure.sentence, |triage| &triage.sentence).clone(),
            is_new: known.is_none(),
            back: back.map(|line| line.name.clone()),
            was: back.map_or_else(String::new, |line| line.identity.symptom.to_string()),
            is_changed: known.is_some_and(|line| line.is_changed),
            count: self.cases.iter().map(|case| case.count).sum(),
            runs: std::iter::once(run.k).chain(others).take(NAMED).collect(),
            seed: run.seed,
            reproduced: triage.and_then(|triage| triage.reproduced.clone()),
            // The reports list the situations separately.
            unshrunk: triage.zip(*state).map_or_else(String::new, |(triage, state)| {
                triage.unshrunk.strip_suffix(state.situation_note()).unwrap_or(&triage.unshrunk).to_owned()
                    + &self.outlier_notes()
            }),
            size: triage.map(|triage| triage.size),
            folder: triage
                .and_then(|triage| triage.folder.clone())
                .or_else(|| run.folder.clone())
                .filter(|_| !is_dropped),
            regression: known.map(|line| &line.name).or(own).cloned(),
        }
    }

    /// The failure of an earlier campaign that this one is: its plan still fails, or nobody knows whether it does.
    fn known<'a>(&'a self, regressions: &'a [RegressionLine]) -> Option<&'a RegressionLine> {
        let fails = self.regressions.iter().copied().find(|line| line.today == Today::Fails);
        let of_regressions = self.regressions.iter().map(|line| line.identity.clone());
        let seen: Vec<Identity> = self.cases.iter().map(Case::identity).chain(of_regressions).collect();
        let is_open = |line: &&RegressionLine| {
            let is_open = matches!(line.today, Today::NotSeen | Today::NotRun | Today::Untried | Today::Unclear);
            let resembles = || seen.iter().any(|identity| line.identity.resembles(identity));
            match (line.identity.error(), self.cases.iter().any(Case::has_cause)) {
                (Some(_), _) => line.today != Today::Fixed && line.identity.is_cause_of(&self.identity),
                (None, true) if !line.identity.is_small => is_open && line.identity.is_cause_of(&self.identity),
                (None, by_cause) => is_open && is_same(&line.identity, &self.identity, by_cause) && resembles(),
            }
        };
        // Several causes of an exploration can share a regression, whose retry has joined only one of their groups.
        let is_shared = |line: &&RegressionLine| {
            let is_kept_as_it =
                |case: &Case<'_>| case.triage.is_some_and(|triage| triage.regression.as_ref() == Some(&line.name));
            line.today == Today::Fails
                && self.cases.iter().all(|case| case.new_explored_cause().is_none())
                && self.cases.iter().any(|case| case.explored_cause().is_some() && is_kept_as_it(case))
        };
        fails.or_else(|| regressions.iter().find(is_shared)).or_else(|| regressions.iter().find(is_open))
    }
}

fn distinct<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    names.collect::<BTreeSet<&String>>().into_iter().cloned().collect()
}

/// A failure that no run of this campaign showed, but the plan that is kept of it.
fn of_regression(regression: &RegressionLine, is_new: bool) -> FailureSummary {
    let Identity { system, symptom, .. } = regression.shown();
    let is_changed = !is_new && regression.is_changed;
    FailureSummary { is_new, is_changed, ..without_runs(system, symptom, &regression.why, &regression.name) }
}

/// A failure that only a replay of run `k` showed.
pub(super) fn of_replay(k: u64, ReplayFailure { system, cause, regression }: &ReplayFailure) -> FailureSummary {
    let folder = Some(format!("{}/{regression}", CampaignFolder::run(k)));
    FailureSummary { folder, ..without_runs(system.clone(), Symptom::of_cause(cause), &cause.sentence, regression) }
}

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
