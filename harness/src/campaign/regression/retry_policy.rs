//! Chooses the tries that show whether a saved failure is still there. It reads no clock and starts no run.
//!
//! Each saved plan needs enough clean tries. After a fix, though, a plan may test nothing, or its fault may wait for a
//! step that is gone. Its passes then count only once *substitutes* (new random plans) are clean, and its fault has
//! been tried at the steps that are left. If the step still comes, the fault is also tried at its *neighbours*, the
//! occurrences just before and after it.
//!
//! `retry_runner.rs` calls `next` for a try, asks `wants` while it runs, and passes its result to `record` (in
//! `results.rs`). `conclusion.rs` then gives the outcome.

mod conclusion;
mod results;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use temblor_workloads::plan::{Fault, Plan};
use temblor_workloads::validity;

use super::fingerprint::Build;
use super::regressions::Regression;
use super::rerun::fault_free;
use super::situations::{self, plan_hash};
use super::state::RegressionState;
use super::try_result::{CleanTryCondition, ReturnedFailure};
use crate::runner::engine::cause::Cause;
use crate::runner::engine::effects::described;
use crate::runner::engine::settings::{RunSettings, Runner};

/// In real time, a run can lack a verdict or miss its step by chance. It takes this many such runs to rule out chance.
const BY_CHANCE: u32 = 2;
/// The fewest passes if the program is unchanged. A library or the environment may have changed, but luck is likelier.
const PASSES_IF_UNCHANGED: u32 = 14;

/// How much a policy may try.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetryEffort {
    /// The most passes of each saved plan; `None` for as many as a fix needs.
    pub passes: Option<u32>,
    /// How many new plans have to pass even if the saved ones had clean tries, in case a fix covers only those.
    pub new_plans: u64,
    /// How many new plans have to be clean tries if a saved plan passes without testing anything.
    pub substitutes: u32,
    /// Whether a plan that fails again also runs without its faults, to see whether that is another failure.
    pub checks_faults: bool,
}

/// How much a try matters, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// Without the try, nothing can be said about a failure that is not fixed yet.
    Required,
    /// The try shows whether a fix was reverted.
    RecheckFixed,
    /// The try adds to the evidence.
    Optional,
}

/// One run of a policy.
#[derive(Clone)]
pub(super) struct Try {
    pub purpose: Purpose,
    pub plan: Arc<Plan>,
    pub runner: Arc<Runner>,
    /// What has to happen in the run for a pass to be clean.
    pub needed: CleanTryCondition,
}

/// Which plan a try runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The saved plan at this position.
    SavedPlan(usize),
    /// A saved plan with a fault aimed at another step, or at a neighbour. `no_verdict` counts its runs without one.
    MovedFault { saved: usize, fault: String, is_neighbour: bool, no_verdict: u32 },
    /// The new plan with this seed.
    New(u64),
    /// The plan that failed, without its faults.
    WithoutFaults,
}

/// Where the fault of a saved plan is moved.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Retarget {
    Neighbour,
    OtherStep,
}

/// A saved plan and its tries in this policy.
struct SavedPlan {
    /// The plan's file, unless it is the regression's own plan.
    file: Option<String>,
    /// A hash of the plan, under which its passes are saved.
    key: String,
    /// The try that runs this plan, which is cloned for each run.
    template: Try,
    /// The tries that are under way.
    running: u32,
    /// The finished tries that were clean.
    clean: u32,
    /// Those that passed without testing anything.
    untested: u32,
    /// Those in which the fault missed its step.
    step_gone: u32,
    /// Those that gave no verdict on this failure.
    no_verdict: u32,
    /// Why its latest try proved nothing.
    why_inconclusive: String,
    /// The tries at other steps, once its own counts as gone.
    other_steps: Option<RetargetedTries>,
    /// The tries at the neighbouring occurrences of its step, as long as that is not gone.
    neighbours: RetargetedTries,
}

/// The tries of a saved plan with its fault moved to other steps.
#[derive(Default)]
struct RetargetedTries {
    /// The tries that have not begun.
    waiting: VecDeque<Try>,
    /// The number of these tries.
    count: usize,
    /// How many of them have not passed yet.
    open: usize,
}

/// The new plans of a policy.
#[derive(Default)]
struct NewPlans {
    begun: u32,
    running: u32,
    clean: u32,
    /// Why the latest new plan proved nothing.
    why_inconclusive: String,
    /// Why no more plans can be drawn.
    error: Option<String>,
}

/// The tries of one saved failure.
pub(crate) struct RetryPolicy {
    pub regression: Regression,
    /// What identifies the failure: the violated property, the kind of violation, and any error message.
    pub(super) cause: Cause,
    effort: RetryEffort,
    /// Whether the program has changed since the failure was saved.
    build: Build,
    /// The saved progress from earlier campaigns. Passes add up across them.
    earlier_state: RegressionState,
    /// The saved plans that can be run. The regression's own plan is the first.
    saved_plans: Vec<SavedPlan>,
    /// The keys of the saved plans that are out of this campaign's scope. Only their passes in other campaigns count.
    skipped: BTreeSet<String>,
    /// Why some of its plans can't be run.
    unusable: Option<String>,
    /// The counts of the new random plans.
    new_plans: NewPlans,
    /// The keys of the plans that have passed with a fault at another step.
    passed_steps: BTreeSet<String>,
    /// How many tries without faults have begun since the failure returned.
    tries_without_faults: u32,
    /// The try in which the failure has returned.
    returned: Option<(Try, ReturnedFailure)>,
    /// The violation of the run without faults.
    failure_without_faults: Option<Cause>,
    /// Another failure that came in place of this one, and may hide it.
    hidden_by: Option<Cause>,
    /// Other failures in the tries, which don't keep this one open.
    pub unrelated: Vec<Cause>,
    /// Whether a try was stopped before its verdict. Failing runs take longest, so it may have been the one to fail.
    pub(super) was_cut: bool,
    /// Whether the system failed to start in one of the tries.
    pub has_failed_to_start: bool,
    /// The folder of the run that shows its violation.
    pub run: Option<PathBuf>,
}

impl RetryPolicy {
    /// The policy for a regression, with its other plans in `folder`. `settings` is called for each of their workloads.
    pub(crate) fn new(
        regression: Regression,
        folder: Option<&Path>,
        settings: &dyn Fn(&Regression) -> Result<RunSettings>,
        earlier: RegressionState,
        effort: RetryEffort,
    ) -> Self {
        Self::within(&|_| true, regression, folder, settings, earlier, effort)
    }

    /// Like [`RetryPolicy::new`], but it runs only the saved plans that are in scope.
    pub(crate) fn within(
        is_in_scope: &dyn Fn(&Plan) -> bool,
        regression: Regression,
        folder: Option<&Path>,
        settings: &dyn Fn(&Regression) -> Result<RunSettings>,
        earlier: RegressionState,
        effort: RetryEffort,
    ) -> Self {
        // The regression's own plan comes first, then any others saved for this failure, with their file names.
        let mut plans = vec![(None, Ok(regression.plan.clone()))];
        let others = folder.into_iter().flat_map(|folder| situations::others(folder, &regression));
        plans.extend(others.map(|(file, plan)| (Some(file), plan)));

        // A signature has the details by which a failed test or assertion is recognized in another run. Earlier
        // releases saved none, so it is then derived from the sentence that describes the violation.
        let signature = earlier.signature.clone().or_else(|| regression.recovered.signature.clone());
        let mut policy = Self {
            cause: Cause { signature, ..regression.cause() },
            regression,
            effort,
            build: Build::Unknown,
            earlier_state: earlier,
            saved_plans: Vec::new(),
            skipped: BTreeSet::new(),
            unusable: None,
            new_plans: NewPlans::default(),
            passed_steps: BTreeSet::new(),
            tries_without_faults: 0,
            returned: None,
            failure_without_faults: None,
            hidden_by: None,
            unrelated: Vec::new(),
            was_cut: false,
            has_failed_to_start: false,
            run: None,
        };

        let mut runners = BTreeMap::new();
        for (file, plan) in plans {
            let added = match plan {
                Ok(plan) if !is_in_scope(&plan) => {
                    policy.skipped.insert(plan_hash(&plan));
                    continue;
                }
                Ok(plan) => {
                    policy.runner_for(&plan, settings, &mut runners).map(|runner| policy.add(file, runner, plan))
                }
                Err(error) => Err(error),
            };
            if let Err(error) = added {
                policy.unusable.get_or_insert(format!("{error:#}"));
            }
        }

        if let Some(saved) = policy.saved_plans.first() {
            policy.build = Build::since(&policy.regression, &saved.template.runner.settings.launch);
        }
        policy
    }

    /// The runner for a plan. `runners` caches one for each workload.
    fn runner_for(
        &self,
        plan: &Plan,
        settings: &dyn Fn(&Regression) -> Result<RunSettings>,
        runners: &mut BTreeMap<String, Arc<Runner>>,
    ) -> Result<Arc<Runner>> {
        if !runners.contains_key(&plan.workload) {
            let runner = settings(&Regression { plan: plan.clone(), ..self.regression.clone() })?.runner()?;
            runners.insert(plan.workload.clone(), Arc::new(runner));
        }
        Ok(Arc::clone(&runners[&plan.workload]))
    }

    /// How many passes of each saved plan it takes to call the failure fixed.
    pub(crate) fn passes_needed(&self) -> u32 {
        let is_unchanged = self.build == Build::Unchanged && self.regression.needs_real_time();
        // `enough` is the number of passes that the earlier failure rate calls for.
        self.regression.enough().max(if is_unchanged { PASSES_IF_UNCHANGED } else { 0 })
    }

    /// Whether some plan is tried at the neighbours of its step. One is enough to notice that a step has only shifted.
    fn has_neighbours(&self) -> bool {
        self.saved_plans.iter().any(|saved| saved.neighbours.count > 0)
    }

    /// Adds a saved plan, unless it is a duplicate.
    fn add(&mut self, file: Option<String>, runner: Arc<Runner>, plan: Plan) {
        let key = plan_hash(&plan);
        if self.saved_plans.iter().any(|saved| saved.key == key) {
            return;
        }

        // A clean pass must test as much as the failed run did. Each fault must take effect, unless it had none then
        // either. The kinds of background requests that succeeded then must still succeed, and the senders must keep up
        // their rate.
        let needed = CleanTryCondition::AsBefore {
            ineffective_faults: self.earlier_state.ineffective_faults.get(&plan.seed).cloned().unwrap_or_default(),
            background: self.earlier_state.background.get(&plan.seed).cloned().unwrap_or_default(),
            sends_per_hour: self.earlier_state.sends_per_hour.get(&plan.seed).copied(),
        };
        let mut neighbours = Vec::new();
        if !self.has_neighbours() {
            neighbours.extend(plan.faults.iter().flat_map(Fault::at_neighbours));
        }

        let mut saved = SavedPlan {
            file,
            key,
            template: Try { purpose: Purpose::SavedPlan(self.saved_plans.len()), plan: Arc::new(plan), runner, needed },
            running: 0,
            clean: 0,
            untested: 0,
            step_gone: 0,
            no_verdict: 0,
            why_inconclusive: String::new(),
            other_steps: None,
            neighbours: RetargetedTries::default(),
        };
        saved.neighbours = saved.retargeted_tries(
            self.saved_plans.len(),
            &neighbours,
            Retarget::Neighbour,
            &self.earlier_state.passed_step_plans,
        );
        self.saved_plans.push(saved);
    }

    /// The next try of this priority, if there is one now.
    pub(super) fn next(&mut self, priority: Priority) -> Option<Try> {
        if self.returned.is_some() {
            return if priority == Priority::Optional { self.next_without_faults() } else { None };
        }
        // A fixed failure is only tried at the priority `RecheckFixed`, and an open one only at the others.
        if self.was_cut || self.earlier_state.fixed != (priority == Priority::RecheckFixed) {
            return None;
        }

        if priority == Priority::Optional {
            // Further evidence only helps once there is some, and while no other failure hides this one.
            if !self.has_evidence() || self.hidden_by.is_some() {
                return None;
            }
            let mut with_own_step = self.saved_plans.iter_mut().filter(|saved| saved.other_steps.is_none());
            if let Some(neighbour) = with_own_step.find_map(|saved| saved.neighbours.waiting.pop_front()) {
                return Some(neighbour);
            }
        }

        // Of the saved plans, the one with the fewest tries goes first.
        let due = (0..self.saved_plans.len()).filter(|index| self.is_due(&self.saved_plans[*index], priority));
        if let Some(index) =
            due.min_by_key(|index| self.earlier_passes(&self.saved_plans[*index]) + self.saved_plans[*index].begun())
        {
            return Some(self.saved_plans[index].begin());
        }
        if priority == Priority::RecheckFixed || self.hidden_by.is_some() {
            return None;
        }

        // New plans go before the other steps, because passed steps are only saved if a saved or new plan was clean.
        if self.lacks_new_plan(priority)
            && let Some(new) = self.next_new()
        {
            return Some(new);
        }
        self.saved_plans.iter_mut().find_map(|saved| saved.other_steps.as_mut()?.waiting.pop_front())
    }

    /// Whether a saved plan needs another try of this priority, assuming that its running tries pass.
    fn is_due(&self, saved: &SavedPlan, priority: Priority) -> bool {
        let mostly_lacks_verdict = saved.no_verdict >= self.runs_to_rule_out_chance() + saved.passes();
        if mostly_lacks_verdict {
            return false;
        }

        let passes = saved.passes() + saved.running;
        match priority {
            Priority::RecheckFixed => saved.begun() == 0,
            Priority::Required => passes == 0,
            Priority::Optional => {
                // `allowed` caps the passes of this campaign. The goal over all campaigns is `passes_needed`, or
                // `allowed` if that is higher.
                let allowed = self.effort.passes.unwrap_or(self.passes_needed());
                let missing = self.passes_needed().max(allowed) - self.earlier_passes(saved);
                passes < allowed.min(missing)
            }
        }
    }

    /// The passes of a saved plan in earlier campaigns, up to the number that a fix needs.
    fn earlier_passes(&self, saved: &SavedPlan) -> u32 {
        self.earlier_state.clean_tries.get(&saved.key).map_or(0, |passes| self.passes_needed().min(*passes))
    }

    /// How many runs without a verdict or missed steps rule out chance. Virtual time is deterministic, so one does
    /// there.
    fn runs_to_rule_out_chance(&self) -> u32 {
        if self.regression.needs_real_time() { BY_CHANCE } else { 1 }
    }

    /// Whether some saved plan has had a pass that was no clean try.
    fn needs_substitutes(&self) -> bool {
        self.saved_plans.iter().any(|saved| saved.passes() > saved.clean)
    }

    /// Whether another new plan is due, for its own sake or as a substitute.
    fn lacks_new_plan(&self, priority: Priority) -> bool {
        if self.new_plans.error.is_some() {
            return false;
        }
        let NewPlans { begun, running, clean, .. } = self.new_plans;
        if priority == Priority::Optional && u64::from(begun) < self.effort.new_plans {
            return true;
        }

        let wanted = match priority {
            Priority::Optional => self.effort.substitutes.saturating_sub(self.earlier_state.clean_new_plans).max(1),
            _ => 1,
        };
        // Give up if too many new plans prove nothing. Each clean one earns further attempts.
        let useless = begun - running - clean;
        let useless_max = 2 * self.effort.substitutes + 4 * clean;
        self.needs_substitutes() && clean + running < wanted && useless < useless_max
    }

    /// Draws a new plan, with a seed that no earlier campaign has used for this failure.
    fn next_new(&mut self) -> Option<Try> {
        let runner = Arc::clone(&self.saved_plans.first()?.template.runner);
        let seed = u64::from(self.earlier_state.new_plans_drawn) + u64::from(self.new_plans.begun) + 1;
        let plan = match self.regression.new_plan(&runner.settings, seed) {
            Ok(plan) => plan,
            Err(error) => {
                self.new_plans.error = Some(format!("{error:#}"));
                return None;
            }
        };

        self.new_plans.begun += 1;
        self.new_plans.running += 1;
        // A new plan needs only some fault to take effect, and dequeues if a saved plan has them.
        let needed = CleanTryCondition::in_place_of(self.saved_plans.iter().map(|saved| &*saved.template.plan));
        Some(Try { purpose: Purpose::New(seed), plan: Arc::new(plan), runner, needed })
    }

    /// The next try of the failed plan without its faults, up to `attempts` times: once in virtual time. If a failure
    /// once needed its faults and now comes without them, another bug violates the same property.
    fn next_without_faults(&mut self) -> Option<Try> {
        let (failed, _) = self.returned.as_ref()?;
        // A failure with an error message is identified by that message, with or without faults.
        let may_differ =
            self.regression.needs_faults && self.cause.error.is_none() && self.failure_without_faults.is_none();
        let is_saved = matches!(failed.purpose, Purpose::SavedPlan(_));
        if !self.effort.checks_faults
            || !may_differ
            || !is_saved
            || self.tries_without_faults >= self.regression.attempts()
        {
            return None;
        }

        self.tries_without_faults += 1;
        Some(Try { purpose: Purpose::WithoutFaults, plan: Arc::new(fault_free(&failed.plan)), ..failed.clone() })
    }

    /// Whether a running try can still change the result.
    pub(super) fn wants(&self, purpose: &Purpose) -> bool {
        self.returned.is_none() || *purpose == Purpose::WithoutFaults && self.failure_without_faults.is_none()
    }
}

impl SavedPlan {
    fn begun(&self) -> u32 {
        self.running + self.clean + self.untested + self.step_gone + self.no_verdict
    }

    /// The tries that count as passes, provided that the substitutes are clean.
    fn passes(&self) -> u32 {
        self.clean + self.untested + if self.other_steps.is_some() { self.step_gone } else { 0 }
    }

    /// Counts a new try of this plan as running, and returns it.
    fn begin(&mut self) -> Try {
        self.running += 1;
        let mut next = self.template.clone();

        // A run records its disk calls and log lines anyway, but its remote calls only on request. They are needed to
        // find other steps after a miss, and for a call that is identified by its payload.
        if next
            .plan
            .faults
            .iter()
            .filter_map(|fault| fault.fault.remote_call())
            .any(|call| self.step_gone > 0 || call.payload.is_some())
        {
            Arc::make_mut(&mut next.plan).surroundings.proxy_calls = true;
        }
        next
    }

    /// A try for each of these faults in place of the one with its id, except for those that have passed before.
    fn retargeted_tries(
        &self,
        saved_index: usize,
        faults: &[Fault],
        target: Retarget,
        passed: &BTreeSet<String>,
    ) -> RetargetedTries {
        let is_neighbour = target == Retarget::Neighbour;
        let mut tries = RetargetedTries::default();
        for fault in faults {
            let mut plan = Plan::clone(&self.template.plan);
            for original in plan.faults.iter_mut().filter(|original| original.id == fault.id) {
                original.clone_from(fault);
            }
            if validity::check(&plan).is_err() {
                continue;
            }

            tries.count += 1;
            if !passed.contains(&plan_hash(&plan)) {
                let fault = described(fault) + if is_neighbour { " moved to a neighbouring call" } else { "" };
                let purpose = Purpose::MovedFault { saved: saved_index, fault, is_neighbour, no_verdict: 0 };
                tries.waiting.push_back(Try { purpose, plan: Arc::new(plan), ..self.template.clone() });
            }
        }
        tries.open = tries.waiting.len();
        tries
    }
}
