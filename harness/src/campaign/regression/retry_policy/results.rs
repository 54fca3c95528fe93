//! Records the results of the *tries* (runs) that check whether a saved failure is still there.
//!
//! A try runs a saved plan, a new random plan, or a saved plan whose fault is aimed at another *step* (a disk call,
//! remote call or log line). A try is *clean* if it passed and could have shown the failure, and *untested* if it
//! passed but could not. The failure has *returned* if a try shows it, and is *hidden* if another came in its place.
//!
//! `StepGone` means that the fault's step never came, and `instead` has that fault aimed at the steps that did.
//! *Neighbours* are tries at calls next to or `similar` to a step that still comes. `steps_with` turns such faults into
//! a queue of tries, without those that passed in earlier campaigns. `doubt` says why the latest try proved nothing.

use super::{BY_CHANCE, Purpose, Retarget, RetryPolicy, Try};
use crate::campaign::regression::state::key;
use crate::campaign::regression::try_result::TryResult;

// A `RetryPolicy` tracks the tries of one saved failure, whose violation is `cause`.
impl RetryPolicy {
    /// Records the result of a try. Returns whether its run is now the one that the reports show.
    pub(in super::super) fn record(&mut self, tried: Try, result: TryResult) -> bool {
        if self.returned.is_some() {
            return self.record_after_return(tried, result);
        }

        match &tried.purpose {
            Purpose::Saved(at) => self.count_saved(*at, &result),
            Purpose::Step { .. } => self.count_step(tried.clone(), &result),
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
            // `beside` collects the unrelated failures, which can't hide this one.
            TryResult::Hidden(other) | TryResult::Clean { beside: Some(other), .. } => {
                self.beside.push(other);
                self.beside.len() == 1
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
            self.without_faults = Some(failure.cause);
            return true;
        }
        let was_expected = self.returned.as_ref().is_some_and(|(_, first)| first.is_expected);
        if was_expected {
            self.returned = Some((tried, failure));
        }
        was_expected
    }

    /// Counts a try of the saved plan at this position, and queues the tries at other steps that it calls for.
    fn count_saved(&mut self, at: usize, result: &TryResult) {
        // `by_chance` is the number of misses that rules out luck: `BY_CHANCE` in real time, and 1 in virtual time.
        // Only one saved plan gets tries at neighbours.
        let by_chance = self.by_chance();
        let has_neighbours = self.has_neighbours();
        let saved = &mut self.saved[at];
        saved.running -= 1;

        match result {
            TryResult::Returned(_) => {}
            TryResult::Clean { similar, .. } => {
                saved.clean += 1;
                if !has_neighbours {
                    saved.neighbours = saved.steps_with(at, similar, Retarget::Neighbour, &self.earlier.steps);
                }
            }
            TryResult::Untested(_) => saved.untested += 1,
            // A try is *undecided* if it gave no verdict on the failure.
            TryResult::Hidden(_) | TryResult::Undecided(_) => saved.undecided += 1,
            TryResult::StepGone { instead, .. } => {
                saved.step_gone += 1;
                // Each clean try has hit the step, so it takes more misses to believe that the step is gone.
                if saved.steps.is_none() && saved.step_gone >= by_chance * (1 + saved.clean) {
                    saved.steps = Some(saved.steps_with(at, instead, Retarget::OtherStep, &self.earlier.steps));
                }
            }
        }

        if let TryResult::Untested(why) | TryResult::Undecided(why) | TryResult::StepGone { why, .. } = result {
            saved.doubt.clone_from(why);
        }
    }

    /// Counts a try at another step. An undecided one is queued again, up to [`BY_CHANCE`] times.
    fn count_step(&mut self, mut tried: Try, result: &TryResult) {
        let Purpose::Step { saved, fault, is_neighbour, undecided } = &mut tried.purpose else {
            unreachable!("it is a step")
        };
        let saved = &mut self.saved[*saved];
        let steps = if *is_neighbour { &mut saved.neighbours } else { saved.steps.as_mut().expect("it was listed") };
        // `steps.open` counts the tries that have not passed, so a failed one stays open.
        match result {
            TryResult::Returned(_) | TryResult::Hidden(_) => {}
            TryResult::Undecided(_) if *undecided < BY_CHANCE => {
                *undecided += 1;
                steps.waiting.push_back(tried);
            }
            TryResult::Undecided(why) => saved.doubt = format!("with {fault}, {why}"),
            // A miss passes too, because not every recorded step comes while the fault waits.
            TryResult::Clean { .. } | TryResult::Untested(_) | TryResult::StepGone { .. } => {
                steps.open -= 1;
                // `key` identifies the plan, so that later campaigns can skip it.
                self.passed_steps.insert(key(&tried.plan));
            }
        }
    }

    /// Counts a try of a new random plan.
    fn count_new(&mut self, result: &TryResult) {
        self.new.running -= 1;
        match result {
            TryResult::Clean { .. } => self.new.clean += 1,
            TryResult::Untested(why) | TryResult::Undecided(why) | TryResult::StepGone { why, .. } => {
                self.new.doubt.clone_from(why);
            }
            TryResult::Hidden(other) => self.new.doubt.clone_from(&other.sentence),
            TryResult::Returned(_) => {}
        }
    }
}
