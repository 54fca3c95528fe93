//! Whether a saved failure is still there: which plan to try next, and what the tries prove. It reads no clock and starts no run.
//!
//! Each saved plan has to pass often enough. After a fix, though, a plan may test nothing, or wait for a step that is gone. Its
//! passes then count only once new plans have exercised the property, and its fault has been tried at the steps that are left.

mod conclusion;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use temblor_workloads::faults::Call;
use temblor_workloads::plan::{Fault, Plan};
use temblor_workloads::validity;

use super::fingerprint::Build;
use super::regressions::Regression;
use super::rerun::calm;
use super::situations;
use super::state::{RegressionState, key};
use super::try_result::{Needed, Return, TryResult};
use crate::campaign::records::migration;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::effects::described;
use crate::runner::engine::settings::{RunSettings, Runner};

/// In real time, a run can be undecided or miss its step by chance. It takes this many to believe it.
const BY_CHANCE: u32 = 2;
/// The fewest passes if the fingerprint is the same. A library or the environment may have changed, but luck is likelier.
const PASSES_IF_UNCHANGED: u32 = 14;

/// How much a policy may try.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Effort {
    /// The most passes of each saved plan; `None` for as many as a fix needs.
    pub passes: Option<u32>,
    /// How many new plans have to pass even if the saved ones are evidence, in case a fix covers only those.
    pub new_plans: u64,
    /// How many new plans have to be clean tries if a saved plan is no evidence.
    pub substitutes: u32,
    /// Whether a plan that fails again also runs without its faults, to see whether that is another failure.
    pub checks_faults: bool,
}

/// How much a try matters, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// Without it, nothing can be said about an open failure.
    Required,
    /// It shows whether a fix was reverted.
    OfFixed,
    /// It adds to the evidence.
    Optional,
}

/// One run of a policy.
#[derive(Clone)]
pub(super) struct Try {
    pub purpose: Purpose,
    pub plan: Arc<Plan>,
    pub runner: Arc<Runner>,
    pub needed: Needed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The saved plan at this position.
    Saved(usize),
    /// That plan with a fault aimed at another step, or at a neighbouring occurrence of its own. It has been undecided so often.
    Step { saved: usize, fault: String, is_neighbour: bool, undecided: u32 },
    /// The new plan with this seed.
    New(u64),
    /// The plan that failed, without its faults.
    Calm,
}

/// A saved plan and its tries in this policy.
struct Saved {
    /// Its file, unless it is the regression's own plan.
    file: Option<String>,
    key: String,
    template: Try,
    running: u32,
    clean: u32,
    untested: u32,
    step_gone: u32,
    undecided: u32,
    /// Why its latest try proved nothing.
    doubt: String,
    /// The tries at other steps, once its own counts as gone.
    steps: Option<Steps>,
    /// The tries at the neighbouring occurrences of its step, as long as that is not gone.
    neighbours: Steps,
}

#[derive(Default)]
struct Steps {
    waiting: VecDeque<Try>,
    /// How many there are, and how many of them have not passed.
    count: usize,
    open: usize,
}

/// The new plans of a policy.
#[derive(Default)]
struct NewPlans {
    begun: u32,
    running: u32,
    clean: u32,
    /// Why the latest one proved nothing, and why no more can be drawn.
    doubt: String,
    error: Option<String>,
}

/// The tries of one saved failure.
pub(crate) struct RetryPolicy {
    pub regression: Regression,
    pub(super) cause: Cause,
    effort: Effort,
    build: Build,
    /// What was known before.
    earlier: RegressionState,
    saved: Vec<Saved>,
    /// The keys of the saved plans that are out of this campaign's scope. Only their passes in other campaigns count.
    skipped: BTreeSet<String>,
    /// Why some of its plans can't be run.
    unusable: Option<String>,
    new: NewPlans,
    passed_steps: BTreeSet<String>,
    calm_tries: u32,
    returned: Option<(Try, Return)>,
    /// The violation of the run without faults.
    without_faults: Option<Cause>,
    /// Another failure that may hide this one, and those that can't.
    hidden_by: Option<Cause>,
    pub beside: Vec<Cause>,
    /// Whether a try was stopped before its verdict. Failing runs wait longest, so the others prove nothing then.
    pub(super) was_cut: bool,
    /// Whether the system failed to start in one of the tries.
    pub has_failed_to_start: bool,
    /// The folder of the run that shows its violation.
    pub run: Option<PathBuf>,
}

impl RetryPolicy {
    /// The policy for a regression, with its other plans in `folder`. `settings` gets it with each workload that they have.
    pub fn new(
        regression: Regression,
        folder: Option<&Path>,
        settings: &dyn Fn(&Regression) -> Result<RunSettings>,
        earlier: RegressionState,
        effort: Effort,
    ) -> Self {
        Self::within(&|_| true, regression, folder, settings, earlier, effort)
    }

    /// Like [`RetryPolicy::new`], but it runs only the saved plans that are in scope.
    pub fn within(
        is_in_scope: &dyn Fn(&Plan) -> bool,
        regression: Regression,
        folder: Option<&Path>,
        settings: &dyn Fn(&Regression) -> Result<RunSettings>,
        earlier: RegressionState,
        effort: Effort,
    ) -> Self {
        let mut plans = vec![(None, Ok(regression.plan.clone()))];
        let others = folder.into_iter().flat_map(|folder| situations::others(folder, &regression));
        plans.extend(others.map(|(file, plan)| (Some(file), plan)));
        let from_sentence = || migration::signature(&regression.property, &regression.violation, &regression.sentence);
        let signature = earlier.signature.clone().or_else(from_sentence);
        let mut policy = Self {
            cause: Cause { signature, ..regression.cause() },
            regression,
            effort,
            build: Build::Unknown,
            earlier,
            saved: Vec::new(),
            skipped: BTreeSet::new(),
            unusable: None,
            new: NewPlans::default(),
            passed_steps: BTreeSet::new(),
            calm_tries: 0,
            returned: None,
            without_faults: None,
            hidden_by: None,
            beside: Vec::new(),
            was_cut: false,
            has_failed_to_start: false,
            run: None,
        };
        let mut runners: BTreeMap<String, Arc<Runner>> = BTreeMap::new();
        for (file, plan) in plans {
            let added = plan.and_then(|plan| {
                if !is_in_scope(&plan) {
                    policy.skipped.insert(key(&plan));
                    return Ok(());
                }
                if !runners.contains_key(&plan.workload) {
                    let runner = settings(&Regression { plan: plan.clone(), ..policy.regression.clone() })?.runner()?;
                    runners.insert(plan.workload.clone(), Arc::new(runner));
                }
                policy.add(file, Arc::clone(&runners[&plan.workload]), plan);
                Ok(())
            });
            if let Err(error) = added {
                policy.unusable.get_or_insert(format!("{error:#}"));
            }
        }

        if let Some(saved) = policy.saved.first() {
            policy.build = Build::since(&policy.regression, &saved.template.runner.settings.launch);
        }
        policy
    }

    /// How many passes of each saved plan it takes to call the failure fixed.
    pub fn enough(&self) -> u32 {
        let is_unchanged = self.build == Build::Unchanged && self.regression.is_real();
        self.regression.enough().max(if is_unchanged { PASSES_IF_UNCHANGED } else { 0 })
    }

    fn add(&mut self, file: Option<String>, runner: Arc<Runner>, plan: Plan) {
        let key = key(&plan);
        if self.saved.iter().any(|saved| saved.key == key) {
            return;
        }
        let needed = Needed::AsBefore {
            idle_faults: self.earlier.idle_faults.get(&plan.seed).cloned().unwrap_or_default(),
            background: self.earlier.background.get(&plan.seed).cloned().unwrap_or_default(),
        };
        // One plan is enough to notice a shifted count.
        let has_neighbours = self.saved.iter().any(|saved| saved.neighbours.count > 0);
        let neighbours = Vec::from_iter(plan.faults.iter().filter(|_| !has_neighbours).flat_map(Fault::at_neighbours));
        let mut saved = Saved {
            file,
            key,
            template: Try { purpose: Purpose::Saved(self.saved.len()), plan: Arc::new(plan), runner, needed },
            running: 0,
            clean: 0,
            untested: 0,
            step_gone: 0,
            undecided: 0,
            doubt: String::new(),
            steps: None,
            neighbours: Steps::default(),
        };
        saved.neighbours = saved.steps_with(self.saved.len(), &neighbours, true, &self.earlier.steps);
        self.saved.push(saved);
    }

    /// The next try of this priority, if there is one now.
    pub(super) fn next(&mut self, priority: Priority) -> Option<Try> {
        if self.returned.is_some() {
            return if priority == Priority::Optional { self.next_calm() } else { None };
        }
        if self.was_cut || self.earlier.fixed != (priority == Priority::OfFixed) {
            return None;
        }
        if priority == Priority::Optional && (!self.has_clean_try() || self.hidden_by.is_some()) {
            return None;
        }
        let mut aimed = self.saved.iter_mut().filter(|saved| priority == Priority::Optional && saved.steps.is_none());
        if let Some(neighbour) = aimed.find_map(|saved| saved.neighbours.waiting.pop_front()) {
            return Some(neighbour);
        }
        let due = (0..self.saved.len()).filter(|at| self.is_due(&self.saved[*at], priority));
        if let Some(at) = due.min_by_key(|at| self.earlier_passes(&self.saved[*at]) + self.saved[*at].begun()) {
            return Some(self.saved[at].begin());
        }
        if priority == Priority::OfFixed || self.hidden_by.is_some() {
            return None;
        }
        // A new plan comes first: only with it do the steps that have passed count in the next search.
        if self.lacks_new_plan(priority)
            && let Some(new) = self.next_new()
        {
            return Some(new);
        }
        self.saved.iter_mut().find_map(|saved| saved.steps.as_mut()?.waiting.pop_front())
    }

    fn is_due(&self, saved: &Saved, priority: Priority) -> bool {
        let passes = saved.passes() + saved.running;
        if saved.undecided >= self.by_chance() + saved.passes() {
            return false;
        }
        match priority {
            Priority::OfFixed => saved.begun() == 0,
            Priority::Required => passes == 0,
            Priority::Optional => {
                let allowed = self.effort.passes.unwrap_or(self.enough());
                passes < allowed.min(self.enough().max(allowed) - self.earlier_passes(saved))
            }
        }
    }

    fn earlier_passes(&self, saved: &Saved) -> u32 {
        self.earlier.clean.get(&saved.key).map_or(0, |passes| self.enough().min(*passes))
    }

    fn by_chance(&self) -> u32 {
        if self.regression.is_real() { BY_CHANCE } else { 1 }
    }

    /// Whether some saved plan has passed without being evidence.
    fn needs_substitutes(&self) -> bool {
        self.saved.iter().any(|saved| saved.passes() > saved.clean)
    }

    fn lacks_new_plan(&self, priority: Priority) -> bool {
        let NewPlans { begun, running, clean, .. } = self.new;
        let wanted = match priority {
            Priority::Optional => self.effort.substitutes.saturating_sub(self.earlier.clean_new_plans).max(1),
            _ => 1,
        };
        let useless = begun - running - clean;
        let lacks_substitute =
            self.needs_substitutes() && clean + running < wanted && useless < 2 * self.effort.substitutes + 4 * clean;
        self.new.error.is_none()
            && (lacks_substitute || priority == Priority::Optional && u64::from(begun) < self.effort.new_plans)
    }

    fn next_new(&mut self) -> Option<Try> {
        let runner = Arc::clone(&self.saved.first()?.template.runner);
        let seed = u64::from(self.earlier.drawn) + u64::from(self.new.begun) + 1;
        let drawn = self.regression.new_plan(&runner.settings, seed);
        let plan = drawn.map_err(|error| self.new.error = Some(format!("{error:#}"))).ok()?;
        self.new.begun += 1;
        self.new.running += 1;
        let needed = Needed::in_place_of(self.saved.iter().map(|saved| &*saved.template.plan));
        Some(Try { purpose: Purpose::New(seed), plan: Arc::new(plan), runner, needed })
    }

    /// If a failure once needed its faults and now comes without them, another bug breaks the same promise.
    fn next_calm(&mut self) -> Option<Try> {
        let (failed, _) = self.returned.as_ref()?;
        // The same error is the same failure, whatever it needs today.
        let may_differ = self.regression.needs_faults && self.cause.error.is_none() && self.without_faults.is_none();
        let is_saved = matches!(failed.purpose, Purpose::Saved(_));
        if !self.effort.checks_faults || !may_differ || !is_saved || self.calm_tries >= self.regression.attempts() {
            return None;
        }
        self.calm_tries += 1;
        Some(Try { purpose: Purpose::Calm, plan: Arc::new(calm(&failed.plan)), ..failed.clone() })
    }

    /// Whether a running try can still change the result.
    pub(super) fn wants(&self, purpose: &Purpose) -> bool {
        self.returned.is_none() || *purpose == Purpose::Calm && self.without_faults.is_none()
    }

    /// Takes the result of a try. Returns whether its run is now the one that shows the violation.
    pub(super) fn take(&mut self, tried: Try, evidence: TryResult) -> bool {
        if let Some((_, first)) = &self.returned {
            let TryResult::Returned(now) = evidence else { return false };
            if tried.purpose == Purpose::Calm && !now.is_expected {
                self.without_faults = Some(now.cause);
            } else if first.is_expected && !now.is_expected {
                self.returned = Some((tried, now));
            } else {
                return false;
            }
            return true;
        }
        match &tried.purpose {
            Purpose::Saved(at) => self.count_saved(*at, &evidence),
            Purpose::Step { .. } => self.count_step(tried.clone(), &evidence),
            Purpose::New(_) => self.count_new(&evidence),
            Purpose::Calm => unreachable!("it only follows a return"),
        }
        match evidence {
            TryResult::Returned(now) => self.returned = Some((tried, now)),
            _ if self.hidden_by.is_some() => return false,
            // Random plans meet the system's other bugs, which must not keep this one open.
            TryResult::Hidden(other)
                if !matches!(tried.purpose, Purpose::New(_)) || other.property == self.cause.property =>
            {
                self.hidden_by = Some(other);
            }
            TryResult::Hidden(other) | TryResult::Clean { beside: Some(other), .. } => {
                self.beside.push(other);
                return self.beside.len() == 1;
            }
            _ => return false,
        }
        true
    }

    fn count_saved(&mut self, at: usize, evidence: &TryResult) {
        let by_chance = self.by_chance();
        let has_neighbours = self.saved.iter().any(|saved| saved.neighbours.count > 0);
        let saved = &mut self.saved[at];
        saved.running -= 1;
        match evidence {
            TryResult::Returned(_) => {}
            TryResult::Clean { similar, .. } => {
                saved.clean += 1;
                if !has_neighbours {
                    saved.neighbours = saved.steps_with(at, similar, true, &self.earlier.steps);
                }
            }
            TryResult::Untested(_) => saved.untested += 1,
            TryResult::Hidden(_) | TryResult::Undecided(_) => saved.undecided += 1,
            TryResult::StepGone { instead, .. } => {
                saved.step_gone += 1;
                if saved.steps.is_none() && saved.step_gone >= by_chance * (1 + saved.clean) {
                    saved.steps = Some(saved.steps_with(at, instead, false, &self.earlier.steps));
                }
            }
        }
        if let TryResult::Untested(why) | TryResult::Undecided(why) | TryResult::StepGone { why, .. } = evidence {
            saved.doubt.clone_from(why);
        }
    }

    fn count_step(&mut self, mut tried: Try, evidence: &TryResult) {
        let Purpose::Step { saved, fault, is_neighbour, undecided } = &mut tried.purpose else {
            unreachable!("it is a step")
        };
        let saved = &mut self.saved[*saved];
        let steps = if *is_neighbour { &mut saved.neighbours } else { saved.steps.as_mut().expect("it was listed") };
        match evidence {
            TryResult::Returned(_) | TryResult::Hidden(_) => {}
            TryResult::Undecided(_) if *undecided < BY_CHANCE => {
                *undecided += 1;
                steps.waiting.push_back(tried);
            }
            TryResult::Undecided(why) => saved.doubt = format!("with {fault}, {why}"),
            // Not every recorded step comes while the fault waits.
            TryResult::Clean { .. } | TryResult::Untested(_) | TryResult::StepGone { .. } => {
                steps.open -= 1;
                self.passed_steps.insert(key(&tried.plan));
            }
        }
    }

    fn count_new(&mut self, evidence: &TryResult) {
        self.new.running -= 1;
        match evidence {
            TryResult::Clean { .. } => self.new.clean += 1,
            TryResult::Untested(why) | TryResult::Undecided(why) | TryResult::StepGone { why, .. } => {
                self.new.doubt.clone_from(why);
            }
            TryResult::Hidden(other) => self.new.doubt.clone_from(&other.sentence),
            TryResult::Returned(_) => {}
        }
    }
}

impl Saved {
    fn begun(&self) -> u32 {
        self.running + self.clean + self.untested + self.step_gone + self.undecided
    }

    /// The tries that count if all substitutes pass.
    fn passes(&self) -> u32 {
        self.clean + self.untested + if self.steps.is_some() { self.step_gone } else { 0 }
    }

    fn begin(&mut self) -> Try {
        self.running += 1;
        let mut next = self.template.clone();
        // A run shows its disk calls and log lines anyway, but its remote calls only on request.
        let needs_calls = |call: Call| self.step_gone > 0 || call.payload.is_some();
        if next.plan.faults.iter().filter_map(|fault| fault.fault.remote_call()).any(needs_calls) {
            Arc::make_mut(&mut next.plan).surroundings.proxy_calls = true;
        }
        next
    }

    /// A try for each of these faults in place of the one with its id, except for those that have passed before.
    fn steps_with(&self, at: usize, faults: &[Fault], is_neighbour: bool, passed: &BTreeSet<String>) -> Steps {
        let mut steps = Steps::default();
        for fault in faults {
            let mut plan = Plan::clone(&self.template.plan);
            plan.faults.iter_mut().filter(|own| own.id == fault.id).for_each(|own| own.clone_from(fault));
            if validity::check(&plan).is_err() {
                continue;
            }
            steps.count += 1;
            if !passed.contains(&key(&plan)) {
                let fault = described(fault) + if is_neighbour { " moved to a neighbouring call" } else { "" };
                let purpose = Purpose::Step { saved: at, fault, is_neighbour, undecided: 0 };
                steps.waiting.push_back(Try { purpose, plan: Arc::new(plan), ..self.template.clone() });
            }
        }
        steps.open = steps.waiting.len();
        steps
    }
}
