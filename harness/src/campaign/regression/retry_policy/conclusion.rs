//! Concludes from the tries of a saved failure whether it is back, fixed or unclear. Gives that in words, and saves the
//! progress for the next campaign. These methods are called after the last try, and read the policy's counts.
//!
//! After a fix, a saved plan may pass without being a clean try: it tests too little, or its fault waits for a step
//! that no longer comes. Such passes count only with the further evidence that the parent module describes.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::{Build, Priority, Purpose, RetryPolicy, SavedPlan, Try};
use crate::campaign::records::identity::Symptom;
use crate::campaign::records::line_state::RetryState;
use crate::campaign::records::record::{RegressionLine, RetryOutcome};
use crate::campaign::regression::situations;
use crate::campaign::regression::state::RegressionState;
use crate::campaign::regression::try_result::ReturnedFailure;
use crate::config::options::Executor;
use crate::host::text::counted;

impl RetryPolicy {
    /// The tries of a saved plan that count towards a fix: the clean ones, or all passes once a substitute and the
    /// other steps have passed.
    fn counted_passes(&self, saved: &SavedPlan) -> u32 {
        let has_open_steps = saved.other_steps.as_ref().is_some_and(|steps| steps.open > 0);
        if self.new_plans.clean == 0 || has_open_steps { saved.clean } else { saved.passes() }
    }

    /// The passes that count for a saved plan, with those of earlier searches.
    fn total_passes(&self, saved: &SavedPlan) -> u32 {
        self.earlier_passes(saved) + self.counted_passes(saved)
    }

    /// The first saved plan that still needs a try that could show the failure. One that had no turn now may have had
    /// it in an earlier search.
    fn first_inconclusive_plan(&self) -> Option<&SavedPlan> {
        self.saved_plans
            .iter()
            .find(|saved| self.total_passes(saved) == 0 || saved.begun() > 0 && self.counted_passes(saved) == 0)
    }

    /// Whether every saved plan has some pass that counts, and at least one is from this search.
    pub(super) fn has_evidence(&self) -> bool {
        let has_passed = |saved: &SavedPlan| self.counted_passes(saved) > 0;
        self.first_inconclusive_plan().is_none() && self.saved_plans.iter().any(has_passed)
    }

    /// Whether some passes were not clean, and too few new plans have made up for that.
    fn lacks_substitutes(&self) -> bool {
        self.needs_substitutes()
            && self.earlier_state.clean_new_plans.saturating_add(self.new_plans.clean) < self.effort.substitutes
    }

    /// How many plans that are out of scope still lack the passes for a fix.
    fn skipped_inconclusive(&self) -> usize {
        let passes = |key: &String| self.earlier_state.clean_tries.get(key).copied().unwrap_or(0);
        self.skipped.iter().filter(|key| passes(key) < self.passes_needed()).count()
    }

    /// How many more runs it takes at least to say anything.
    pub(crate) fn required_runs(&self) -> usize {
        if self.earlier_state.fixed || self.returned.is_some() || self.hidden_by.is_some() {
            return 0;
        }
        let plans = self.saved_plans.iter().filter(|saved| self.is_due(saved, Priority::Required)).count();
        let steps: usize =
            self.saved_plans.iter().flat_map(|saved| &saved.other_steps).map(|steps| steps.waiting.len()).sum();
        plans + steps + usize::from(self.lacks_new_plan(Priority::Required))
    }

    /// Whether the failure has returned, but the user expects that.
    pub(crate) fn is_expected(&self) -> bool {
        self.returned.as_ref().is_some_and(|(_, failure)| failure.is_expected)
            && self.hidden_by.is_none()
            && self.failure_without_faults.is_none()
    }

    /// Counts a violation of another property as one that may hide this failure, so that it is reported.
    pub(crate) fn report_other_violation(&mut self) {
        self.hidden_by = self.hidden_by.take().or(self.unrelated.first().cloned());
    }

    /// What became of the failure.
    pub(crate) fn outcome(&self) -> RetryOutcome {
        if self.returned.is_some() && self.failure_without_faults.is_none() {
            return RetryOutcome::Fails;
        }
        // Another bug breaks the plan now: it fails without the faults that this failure needed, or in another way.
        if self.failure_without_faults.is_some() || self.hidden_by.is_some() {
            return RetryOutcome::FailsOtherwise;
        }
        // A fixed failure is only tried to notice a reverted fix. Without the time for that, it doesn't make the search
        // inconclusive.
        if self.earlier_state.fixed {
            return match self.saved_plans.iter().any(|saved| saved.clean > 0) {
                _ if self.was_cut => RetryOutcome::Unclear,
                true => RetryOutcome::Fixed,
                false => RetryOutcome::NotRun,
            };
        }
        // A plan could not be read, drawn or run to its end, and that one may be the one that fails.
        if self.unusable.is_some() || self.new_plans.error.is_some() || self.was_cut {
            return RetryOutcome::Unclear;
        }
        // Either the time ran out before the required tries, or they were made and proved nothing.
        if !self.has_evidence() {
            return if self.required_runs() > 0 { RetryOutcome::Untried } else { RetryOutcome::Unclear };
        }
        // The failure has not been seen again. It is fixed only if each saved plan has passed often enough, and all
        // further evidence is in.
        let has_passed = self.saved_plans.iter().all(|saved| self.total_passes(saved) >= self.passes_needed());
        let has_new_plans = u64::from(self.new_plans.begun - self.new_plans.running) >= self.effort.new_plans;
        let has_neighbours =
            self.saved_plans.iter().all(|saved| saved.other_steps.is_some() || saved.neighbours.open == 0);
        if has_passed
            && has_new_plans
            && has_neighbours
            && !self.lacks_substitutes()
            && self.skipped_inconclusive() == 0
        {
            RetryOutcome::Fixed
        } else {
            RetryOutcome::NotSeen
        }
    }

    /// The result for the journal. Its identity describes what has failed now, so that the summary can group it with
    /// the campaign's runs.
    pub(crate) fn line(&self) -> RegressionLine {
        let result = self.outcome();
        let mut identity = self.regression.identity();

        // In `identity`, `needs` has the kinds of fault, and `shows` all symptoms.
        let why = match (&self.failure_without_faults, &self.returned, &self.hidden_by) {
            (Some(other), ..) => {
                // The plan now fails without any fault.
                identity.needs.clear();
                other.sentence.clone()
            }
            (_, Some((tried, failure)), _) => {
                // A shrunk plan shows only one bug, so everything that it breaks today belongs to this failure.
                if identity.is_shrunk() {
                    identity.shows.clone_from(&failure.symptoms);
                }
                // Earlier releases saved crashes without their errors. Failures in `sim` are never told apart by
                // errors.
                if failure.cause.error.is_some()
                    && identity.error().is_none()
                    && self.regression.executor != Executor::Sim.name()
                {
                    identity.symptom = Symptom::of_cause(&failure.cause);
                }
                self.return_in_words(tried, failure)
            }
            (.., Some(other)) => {
                // The summary lists the other failure under this symptom.
                identity.shows = [Symptom::of_cause(other)].into();
                other.sentence.clone()
            }
            _ => self.absence_in_words(result),
        };
        let is_changed = self.build == Build::Changed;
        RegressionLine {
            name: self.regression.name(),
            identity,
            outcome: result,
            is_changed,
            why,
            state: RetryState::Other,
        }
    }

    /// Describes the returned failure, and in which plan it came if that isn't the regression's own.
    fn return_in_words(&self, tried: &Try, failure: &ReturnedFailure) -> String {
        let location = match &tried.purpose {
            Purpose::SavedPlan(at) => match &self.saved_plans[*at].file {
                Some(file) if self.saved_plans[0].passes() > 0 => format!("its first plan passes, but in {file}: "),
                _ => String::new(),
            },
            Purpose::MovedFault { fault, is_neighbour: true, .. } => {
                format!("the saved plan passes, but with {fault}: ")
            }
            Purpose::MovedFault { saved, fault, .. } => {
                format!("{}, but with {fault}: ", self.saved_plans[*saved].why_inconclusive)
            }
            Purpose::New(_) => "the saved plan passes, but a new one violates the same property: ".to_owned(),
            Purpose::WithoutFaults => String::new(),
        };
        let prefix = if self.earlier_state.fixed { "it was marked as fixed, but is back: " } else { "" };
        format!("{prefix}{location}{}", failure.cause.sentence)
    }

    /// Describes why the failure counts as fixed or not seen, or why nothing can be said.
    fn absence_in_words(&self, result: RetryOutcome) -> String {
        let why_inconclusive = self.first_inconclusive_plan().map_or(String::new(), |saved| match &saved.file {
            Some(file) if !saved.why_inconclusive.is_empty() => format!("in {file}, {}", saved.why_inconclusive),
            _ => saved.why_inconclusive.clone(),
        });
        match (result, &self.unusable, &self.new_plans.error) {
            _ if self.was_cut => "a run of its plan was stopped before it had a verdict".to_owned(),
            (RetryOutcome::NotRun, ..) => "marked as fixed".to_owned(),
            (RetryOutcome::Fixed, ..) if self.earlier_state.fixed => "its plan still passes".to_owned(),
            (RetryOutcome::Fixed | RetryOutcome::NotSeen, ..) => self.passes_in_words(result),
            (_, Some(why), _) => why.clone(),
            (_, _, Some(why)) => format!("the saved plan passes, but new plans did not run: {why}"),
            (RetryOutcome::Untried, ..) if why_inconclusive.is_empty() => "time ran out".to_owned(),
            (RetryOutcome::Untried, ..) => format!("{why_inconclusive}, and time ran out for other plans"),
            _ if self.new_plans.begun > 0 && self.new_plans.clean == 0 => {
                let why = if self.new_plans.why_inconclusive == why_inconclusive {
                    String::new()
                } else {
                    format!(": {}", self.new_plans.why_inconclusive)
                };
                let new = counted(self.new_plans.begun, "new plan", "new plans");
                format!("no run could have shown it: {why_inconclusive}; {new} proved nothing either{why}")
            }
            _ => format!("its runs were inconclusive: {why_inconclusive}"),
        }
    }

    /// Describes the passes so far and, unless the failure is fixed, what is still missing.
    fn passes_in_words(&self, result: RetryOutcome) -> String {
        let regression = &self.regression;
        let passes = self.saved_plans.iter().map(|saved| self.total_passes(saved)).min().unwrap_or(0);
        let runs = counted(passes, "run", "runs");
        let mut parts = vec![match regression.found {
            _ if !regression.needs_real_time() => format!("its plan now passes in {}", regression.executor),
            Some(earlier_rate) => format!("0 of {runs} failed, {} of {} before", earlier_rate.failed, earlier_rate.of),
            None => format!("0 of {runs} failed, its earlier rate is unknown"),
        }];
        if self.build == Build::Unchanged {
            parts.push("nothing has changed in the files that temblor fingerprints".to_owned());
        }

        // What was tried besides the regression's own plan.
        if let Some(saved) = self.saved_plans.iter().find(|saved| saved.clean == 0 && saved.untested > 0) {
            parts.push(format!(
                "this rests on new plans, because the saved one proved nothing ({})",
                saved.why_inconclusive
            ));
        }
        if self.saved_plans.len() > 1 {
            parts.push(format!(
                "{} passed too",
                counted(self.saved_plans.len() - 1, "other saved plan", "other saved plans")
            ));
        }
        if let Some((saved, steps)) =
            self.saved_plans.iter().find_map(|saved| Some((saved, saved.other_steps.as_ref()?)))
        {
            parts.push(match steps.count {
                0 => format!("{}, and no such step is left", saved.why_inconclusive),
                count => format!(
                    "{}, so it was tried at {}",
                    saved.why_inconclusive,
                    counted(count, "other step", "other steps")
                ),
            });
        }
        if self.new_plans.begun > 0 {
            let others = BTreeSet::from_iter(self.unrelated.iter().map(|cause| cause.property.as_str()));
            let but = if others.is_empty() { "" } else { ", but some runs violated " };
            let new = counted(self.new_plans.begun, "new plan", "new plans");
            let untested = match self.new_plans.begun - self.new_plans.clean {
                0 => String::new(),
                count => format!(" ({count} of them could not have shown it)"),
            };
            parts
                .push(format!("it did not appear in {new} either{untested}{but}{}", Vec::from_iter(others).join(", ")));
        } else if let Some(other) = self.unrelated.first() {
            parts.push(format!("it violated {} instead", other.property));
        }

        // What is missing for a fix.
        if result == RetryOutcome::NotSeen && self.skipped_inconclusive() > 0 {
            let plans = counted(self.skipped_inconclusive(), "saved plan needs", "saved plans need");
            parts.push(format!("{plans} other faults or options; `temblor regressions verify` runs all"));
        } else if result == RetryOutcome::NotSeen && passes < self.passes_needed() {
            parts.push(format!("{} runs would show whether it is fixed", self.passes_needed()));
        } else if result == RetryOutcome::NotSeen {
            parts.push("too few other plans have tested it so far".to_owned());
        }
        parts.join("; ")
    }

    /// The command that runs the new plan in which the failure returned.
    pub(crate) fn command(&self) -> Option<String> {
        let (Try { purpose: Purpose::New(seed), runner, .. }, _) = self.returned.as_ref()? else { return None };
        Some(self.regression.command(&runner.settings, *seed))
    }

    /// Records for the next campaign that the failure has returned, with the plan that shows it, or else adds the clean
    /// tries.
    pub(crate) fn save(&self, folder: &Path) -> Result<()> {
        let name = self.regression.name();
        if let Some((tried, _)) = &self.returned {
            // The clean tries so far are void.
            let mut progress = self.earlier_state.reopened();
            if !matches!(tried.purpose, Purpose::SavedPlan(_)) {
                situations::keep_latest(folder, &name, &tried.plan)?;
                // Later tries of that plan need only the faults that had an effect in this run.
                if let Some(run) = &self.run {
                    progress.learn_from_run(&tried.plan, run);
                }
            }
            return progress.save(folder, &name);
        }

        let has_any_clean_try = self.new_plans.clean > 0 || self.saved_plans.iter().any(|saved| saved.clean > 0);
        // Another shard may have seen it meanwhile.
        let is_current = RegressionState::read(folder, &name) == self.earlier_state;
        if self.earlier_state.fixed || self.was_cut || self.hidden_by.is_some() || !has_any_clean_try || !is_current {
            return Ok(());
        }

        // Plans that are out of scope keep their counts. Counts of plans that no longer exist are dropped.
        let mut clean = self.earlier_state.clean_tries.clone();
        clean.retain(|key, _| self.skipped.contains(key));
        clean.extend(self.saved_plans.iter().map(|saved| (saved.key.clone(), self.total_passes(saved))));
        let progress = RegressionState {
            fixed: self.outcome() == RetryOutcome::Fixed,
            clean_tries: clean,
            passed_step_plans: &self.earlier_state.passed_step_plans | &self.passed_steps,
            new_plans_drawn: self.earlier_state.new_plans_drawn.saturating_add(self.new_plans.begun),
            clean_new_plans: self.earlier_state.clean_new_plans.saturating_add(self.new_plans.clean),
            ..self.earlier_state.clone()
        };
        progress.save(folder, &name)
    }
}
