//! Records the results of the tries that check whether a saved failure is still there.
//!
//! A try runs a saved plan, a new random plan, or a saved plan whose fault is aimed at another step. Its [`TryResult`]
//! may call for further tries: at the steps that are left if the fault's own is gone, or at calls similar to a step
//! that still comes. Those that passed in earlier campaigns are skipped.
//!
//! The retry runner calls `record` after each try. It updates the counts of the plan that was tried, and the policy's
//! `returned`, `hidden_by` and `unrelated`.

use super::{BY_CHANCE, Purpose, Retarget, RetryPolicy, Try};
use crate::campaign::regression::situations::plan_hash;
use crate::campaign::regression::try_result::TryResult;

impl RetryPolicy {
    /// Records the result of a try. Returns whether its run is now the one that the reports show.
    pub(in super::super) fn record(&mut self, tried: Try, result: TryResult) -> bool {
        if self.returned.is_some() {
            return self.record_after_return(tried, result);
        }

        match &tried.purpose {
            Purpose::SavedPlan(saved_index) => self.count_saved(*saved_index, &result),
            Purpose::MovedFault { .. } => self.count_step(tried.clone(), &result),
            Purpose::New(_) => self.count_new(&result),
            Purpose::WithoutFaults => unreachable!("it only follows a return"),
        }

        // The reports show the failure itself, or else the first that hides it, or else the first unrelated one.
        let is_random = matches!(tried.purpose, Purpose::New(_));
        match result {
            TryResult::Returned(failure) => {
                self.returned = Some((tried, failure));
                true
            }
            _ if self.hidden_by.is_some() => false,
            // Random plans meet the system's other bugs, which must not keep this one open.
            TryResult::Hidden(other) if !is_random || other.property == self.cause.property => {
                self.hidden_by = Some(other);
                true
            }
            // An unrelated failure can't hide this one.
            TryResult::Hidden(other) | TryResult::Clean { unrelated: Some(other), .. } => {
                self.unrelated.push(other);
                self.unrelated.len() == 1
            }
            _ => false,
        }
    }

    /// Records a try after the failure has returned. Only a further return that the user has not declared as expected
    /// matters: if it came without faults, or if the first one was expected. Returns whether the try mattered.
    fn record_after_return(&mut self, tried: Try, result: TryResult) -> bool {
        let TryResult::Returned(failure) = result else { return false };
        if failure.is_expected {
            return false;
        }

        if tried.purpose == Purpose::WithoutFaults {
            self.failure_without_faults = Some(failure.cause);
            return true;
        }
        let was_expected = self.returned.as_ref().is_some_and(|(_, first)| first.is_expected);
        if was_expected {
            self.returned = Some((tried, failure));
        }
        was_expected
    }

    /// Counts a try of the saved plan at this position, and queues the tries at other steps that it calls for.
    fn count_saved(&mut self, saved_index: usize, result: &TryResult) {
        // Only one saved plan gets tries at neighbours.
        let has_neighbours = self.has_neighbours();
        let misses_needed = self.runs_to_rule_out_chance();
        let saved = &mut self.saved_plans[saved_index];
        saved.running -= 1;

        match result {
            TryResult::Returned(_) => {}
            TryResult::Clean { similar, .. } => {
                saved.clean += 1;
                if !has_neighbours {
                    saved.neighbours = saved.retargeted_tries(
                        saved_index,
                        similar,
                        Retarget::Neighbour,
                        &self.earlier_state.passed_step_plans,
                    );
                }
            }
            TryResult::Untested(_) => saved.untested += 1,
            TryResult::Hidden(_) | TryResult::NoVerdict(_) => saved.no_verdict += 1,
            TryResult::StepGone { instead, .. } => {
                saved.step_gone += 1;
                // Each clean try has hit the step, so it takes more misses to believe that the step is gone.
                if saved.other_steps.is_none() && saved.step_gone >= misses_needed * (1 + saved.clean) {
                    saved.other_steps = Some(saved.retargeted_tries(
                        saved_index,
                        instead,
                        Retarget::OtherStep,
                        &self.earlier_state.passed_step_plans,
                    ));
                }
            }
        }

        if let TryResult::Untested(why) | TryResult::NoVerdict(why) | TryResult::StepGone { why, .. } = result {
            saved.why_inconclusive.clone_from(why);
        }
    }

    /// Counts a try at another step. One without a verdict is queued again, up to [`BY_CHANCE`] times.
    fn count_step(&mut self, mut tried: Try, result: &TryResult) {
        let Purpose::MovedFault { saved, fault, is_neighbour, no_verdict } = &mut tried.purpose else {
            unreachable!("it is a step")
        };
        let saved = &mut self.saved_plans[*saved];
        let steps =
            if *is_neighbour { &mut saved.neighbours } else { saved.other_steps.as_mut().expect("it was listed") };
        // `steps.open` counts the tries that have not passed, so a failed one stays open.
        match result {
            TryResult::Returned(_) | TryResult::Hidden(_) => {}
            TryResult::NoVerdict(_) if *no_verdict < BY_CHANCE => {
                *no_verdict += 1;
                steps.waiting.push_back(tried);
            }
            TryResult::NoVerdict(why) => saved.why_inconclusive = format!("with {fault}, {why}"),
            // A miss passes too, because not every recorded step comes while the fault waits.
            TryResult::Clean { .. } | TryResult::Untested(_) | TryResult::StepGone { .. } => {
                steps.open -= 1;
                // Later campaigns can skip this plan.
                self.passed_steps.insert(plan_hash(&tried.plan));
            }
        }
    }

    /// Counts a try of a new random plan.
    fn count_new(&mut self, result: &TryResult) {
        self.new_plans.running -= 1;
        match result {
            TryResult::Clean { .. } => self.new_plans.clean += 1,
            TryResult::Untested(why) | TryResult::NoVerdict(why) | TryResult::StepGone { why, .. } => {
                self.new_plans.why_inconclusive.clone_from(why);
            }
            TryResult::Hidden(other) => self.new_plans.why_inconclusive.clone_from(&other.sentence),
            TryResult::Returned(_) => {}
        }
    }
}
