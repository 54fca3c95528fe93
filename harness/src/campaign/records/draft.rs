//! Builds the journal's line for a finished run. The line gets its [`RunMark`] last, from the run's [`Class`].

use std::collections::BTreeSet;
use std::path::Path;

use temblor_checkers::verdict::Verdict;
use temblor_workloads::plan::Plan;

use super::details::RunDetails;
use super::expected_causes::ExpectedCauses;
use super::identity::Symptom;
use super::line_state::MarkReason;
use super::reached::Reached;
use super::record::{FailureLine, RunLine, has_causes};
use super::status::{RunMark, is_promised};
use crate::campaign::settings::cells::Cell;
use crate::runner::engine::cause::{causes_in, wording};
use crate::runner::engine::class::Class;
use crate::runner::engine::evidence::Evidence;
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome};
use crate::runner::expected::{SplitViolations, sort};
use crate::runner::planted_bugs::violates;
use crate::runner::trial::first_failure;
use crate::store::record::RunRecord;
use crate::store::record::facts::RunFacts;

/// A run's line while its class can still change.
pub(crate) struct Draft {
    /// The line, without its mark and the reason for that.
    pub line: RunLine,
    pub class: Class,
    /// Whether the run's only purpose is to find a planted bug.
    has_planted_bug: bool,
}

impl Draft {
    /// A run of this class without any statistics.
    pub(crate) fn new(run_number: u64, cell: &Cell, plan: &Plan, class: Class) -> Self {
        Self { line: RunLine::failed(run_number, cell, plan, ""), class, has_planted_bug: cell.planted.is_some() }
    }

    /// A batch of an exploration, which stands for many runs.
    pub(crate) fn of_line(line: RunLine, class: Class) -> Self {
        Self { line, class, has_planted_bug: false }
    }

    /// A run that temblor could not make.
    pub(crate) fn broken(run_number: u64, cell: &Cell, plan: &Plan, why: String) -> Self {
        Self::new(run_number, cell, plan, Class::new(RunOutcome::NoVerdict(Doubt::Harness), why))
    }

    /// A judged run, with all that it reached.
    pub(crate) fn of_run(run_number: u64, cell: &Cell, plan: &Plan, run: &RunRecord) -> Self {
        let sorted = sort(&cell.system.expected_failures(), &run.verdict, run.path());
        let class = Class::of(&run.verdict, &sorted, Some(run), &cell.system);
        let mut draft = Self::of_verdict(run_number, cell, plan, run.verdict(), class);
        draft.add_facts(cell, plan, run.verdict(), run.facts());
        draft.set_expected_aside(sorted);
        if has_causes(cell) {
            draft.find_causes(cell, run);
        }
        draft
    }

    /// Like [`Draft::of_run`], for a run that has left no files in its `scratch` folder.
    pub(crate) fn in_memory(
        run_number: u64,
        cell: &Cell,
        plan: &Plan,
        verdict: &Verdict,
        facts: &RunFacts,
        scratch: &Path,
    ) -> Self {
        let sorted = sort(&cell.system.expected_failures(), verdict, scratch);
        let class = Class::of(verdict, &sorted, None, &cell.system);
        let mut draft = Self::of_verdict(run_number, cell, plan, verdict, class);
        draft.add_facts(cell, plan, verdict, facts);
        draft.set_expected_aside(sorted);
        draft
    }

    /// A run with the statistics of its verdict. `class` is what it has proved by itself, and is adapted here to what
    /// its cell is meant to test: a planted bug, or certain faults.
    pub(super) fn of_verdict(run_number: u64, cell: &Cell, plan: &Plan, verdict: &Verdict, class: Class) -> Self {
        let class = match cell.planted {
            Some(bug) if violates(verdict, bug.property) => {
                Class::new(RunOutcome::Ok, format!("{} violated {}", bug.name, bug.property))
            }
            Some(bug) => Class::new(
                RunOutcome::Untested(Gap::PlantedBug),
                format!("{} did not violate {}", bug.name, bug.property),
            ),
            None => class.under_faults(&cell.classes_in(plan), verdict),
        };
        let mut draft = Self::new(run_number, cell, plan, class);

        let promised = verdict.properties.iter().filter(|property| is_promised(property));
        let recoveries = verdict.counts.recoveries.iter().filter(|(_, times)| times.seen > 0);
        let failure = first_failure(verdict).filter(|_| draft.class.outcome == RunOutcome::Failed);
        draft.line = RunLine {
            failure: failure.map(|failure| FailureLine::new(failure, verdict)),
            ops: verdict.counts.ops,
            exercised: promised.map(|property| (property.property.clone(), property.exercised)).collect(),
            hits: verdict.counts.hits.clone(),
            recovery_us: recoveries.map(|(fault, times)| (fault.clone(), times.longest_us)).collect(),
            ..draft.line
        };
        draft
    }

    /// Whether the run has a violation, even an expected one.
    pub(crate) fn is_violation(&self) -> bool {
        matches!(self.class.outcome, RunOutcome::Failed | RunOutcome::Expected)
    }

    /// The line for the journal.
    pub(crate) fn into_line(self) -> RunLine {
        let Self { mut line, class: Class { outcome, why, declared_by }, has_planted_bug } = self;

        // A run that proves nothing also stores why, as data.
        let reason = match outcome {
            RunOutcome::NoVerdict(Doubt::Harness) | RunOutcome::Untested(Gap::PlantedBug) => None,
            RunOutcome::NoVerdict(doubt) => Some(MarkReason::of(doubt)),
            RunOutcome::Untested(Gap::Recording) => Some(MarkReason::Recording),
            RunOutcome::Untested(_) => Some(MarkReason::Other),
            RunOutcome::Ok | RunOutcome::Failed | RunOutcome::Expected => None,
        };
        if reason.is_some() {
            let details = line.details_mut();
            details.reason = reason;
            details.is_partly_tested = outcome.gap().is_some_and(|gap| gap != Gap::Recording && !gap.is_empty_run());
            details.reached.expected.extend(declared_by.map(|label| (label, 1)));
        }

        let is_found = has_planted_bug && outcome == RunOutcome::Ok;
        RunLine { mark: if is_found { RunMark::Found } else { RunMark::of_outcome(&outcome) }, why, ..line }
    }

    /// Adds what the run reached, and the caveats of reports: how much of the replicas was compared, and what the run has
    /// left untested.
    fn add_facts(&mut self, cell: &Cell, plan: &Plan, verdict: &Verdict, facts: &RunFacts) {
        let line = &mut self.line;
        line.details = Reached::of_run(facts).map(|reached| RunDetails { reached, ..RunDetails::default() });
        if let Some(copies) = line.details.as_mut().and_then(|details| details.reached.copies.as_mut()) {
            copies.checked_parts = line.exercised.get(temblor_checkers::copies::PROPERTY).copied();
        }

        let Evidence { promises, skipped, .. } = Evidence::of(verdict, &self.class.outcome, &cell.scope(plan.seed));
        if self.class.outcome != RunOutcome::Failed && self.class.outcome.has_evidence() {
            line.exercised.iter_mut().for_each(|(property, checks)| *checks = promises.checks(property));
        }
        if self.class.outcome != RunOutcome::Failed && cell.planted.is_none() {
            for property in promises.missing() {
                let cause = promises.cause(property).unwrap_or_default();
                line.details_mut().reached.untested.insert(property.to_owned(), cause.to_owned());
            }
        }
        if !skipped.is_empty() {
            line.details_mut().reached.unavailable.extend(skipped);
        }
        if self.class.outcome == RunOutcome::Ok && promises.untested().iter().any(|name| promises.cause(name).is_some())
        {
            // The field counts runs, and this is one.
            line.details_mut().reached.excused_losses = Some(1);
        }
        if cell.fails_unexercised {
            line.details_mut().reached.fail_unexercised = true;
        }
    }

    /// Makes the first unexpected violation the run's failure, and counts the expected ones.
    fn set_expected_aside(&mut self, sorted: SplitViolations<'_>) {
        let line = &mut self.line;
        // `expected_counts` has a count for each `[[expected]]` entry, and `others` the violations that none has matched.
        if sorted.expected_counts.values().any(|count| *count > 0) {
            line.failure = sorted.others.first().map(|(property, witness)| FailureLine {
                property: property.property.clone(),
                shape: witness.shape.clone(),
                sentence: witness.sentence.clone(),
                symptoms: sorted.others.iter().copied().map(Symptom::of).collect(),
            });
        }

        // An independent witness with the property and shape of the failure, but another wording, may show another bug.
        if let Some(failure) = &line.failure {
            let mut wordings = BTreeSet::from([wording(&failure.sentence)]);
            for (judged, witness) in &sorted.others {
                let is_alike = judged.property == failure.property && witness.shape == failure.shape;
                if is_alike && witness.consequence_of.is_none() && wordings.insert(wording(&witness.sentence)) {
                    line.details.get_or_insert_default().other_witnesses.push(witness.sentence.clone());
                }
            }
        }
        if !sorted.expected_counts.is_empty() {
            line.details_mut().reached.expected = sorted.expected_counts;
        }
    }

    /// Records the run's distinct failures.
    fn find_causes(&mut self, cell: &Cell, run: &RunRecord) {
        if self.line.failure.is_some() {
            self.line.details_mut().causes = causes_in(run, &cell.system);
        } else if self.class.outcome == RunOutcome::Expected {
            let reached = &mut self.line.details_mut().reached;
            reached.expected_causes = ExpectedCauses::of_run(run, &reached.expected);
        }
    }
}
