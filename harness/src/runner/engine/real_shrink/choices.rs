//! Shrinks the choices of a plan, which are its drawn variants and kinds of background requests, and finds those that
//! its failure needs.
//!
//! `shrink::on_processes` calls `with_fewer_choices` before it shrinks faults and requests, and `prove_choices` last.
//! Both run their candidates through [`RealSearch`], and the former reserves time for the latter in `for_later`.

use temblor_workloads::plan::{Plan, Selection};
use temblor_workloads::shrink::{Candidate, Oracle as _};
use temblor_workloads::validity::MESSAGE_MAX;

use super::round::Purpose;
use super::{RealSearch, RerunCounts};
use crate::host::text::and_listed;
use crate::runner::engine::fix::passes_for_fix;
use crate::systems::System;
use crate::systems::daemons::Choices;

/// How often a candidate with fewer choices may run.
const RUNS: u64 = 2;

/// A value of a drawn variant, or one kind of a background test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Choice {
    name: String,
    value: String,
}

/// The choices that are left in the smallest plan.
#[derive(Debug, Default)]
pub(crate) struct NeededChoices {
    /// The choices without each of which the plan passed as often as a fix has to.
    proven: Vec<Choice>,
    /// The choices that there was no time to test.
    unproven: Vec<Choice>,
}

impl NeededChoices {
    /// `it needs background=put,compact and batch-limit=1`; `None` if the plan has no choices.
    pub(crate) fn in_words(&self) -> Option<String> {
        let listed = |choices: &[Choice]| {
            let texts = Vec::from_iter(joined(choices).into_iter().map(|(name, value)| format!("{name}={value}")));
            (!texts.is_empty()).then(|| and_listed(texts.iter().map(String::as_str)))
        };
        let proven = listed(&self.proven).map(|names| format!("it needs {names}"));
        let unproven =
            listed(&self.unproven).map(|names| format!("it still has {names}, but too few runs tried it without"));
        proven.into_iter().chain(unproven).reduce(|first, second| format!("{first}; {second}"))
    }
}

/// The choices of a plan of this system.
pub(super) fn choices_of(system: &System, plan: &Plan) -> Vec<Choice> {
    let Some(real) = system.real().filter(|real| real.description.has_choices()) else { return Vec::new() };
    let mut choices = Vec::new();
    for (name, value) in Selection::parse(plan.over.as_deref()).choices {
        let values = if real.description.is_drawn(&name) { vec![&*value] } else { value.split(',').collect() };
        choices.extend(values.into_iter().map(|value| Choice { name: name.clone(), value: value.to_owned() }));
    }
    choices
}

/// The choices in the form of a plan: the kinds of one background test are joined with commas.
fn joined(choices: &[Choice]) -> Choices {
    let mut all = Choices::new();
    for Choice { name, value } in choices {
        all.entry(name.clone())
            .and_modify(|kinds| *kinds = format!("{kinds},{value}"))
            .or_insert_with(|| value.clone());
    }
    all
}

impl RealSearch<'_> {
    /// Removes choices while the plan still fails: first all, then halves, and so on. That gets at most half of the
    /// time.
    pub(in crate::runner::engine) fn with_fewer_choices(&mut self, mut plan: Plan) -> Plan {
        // Delta debugging: split the choices into `parts`, and try the plan without each part.
        self.for_later = self.left() / 2;
        let mut parts = 1;
        loop {
            let choices = choices_of(&self.runner.settings.system, &plan);
            if choices.is_empty() || !self.goes_on() {
                break;
            }
            let size = choices.len().div_ceil(parts);
            let without =
                |part: &[Choice]| Vec::from_iter(choices.iter().filter(|choice| !part.contains(choice)).cloned());

            // The runs of all parts take turns. If several fail, the one with the lowest `rank` wins.
            let mut candidates = Vec::new();
            for (rank, part) in choices.chunks(size).enumerate() {
                for (run_index, mut candidate) in self.candidates(&plan, &without(part), RUNS).into_iter().enumerate() {
                    candidate.rank = rank;
                    candidates.push((run_index, candidate));
                }
            }
            candidates.sort_by_key(|(run_index, _)| *run_index);
            let mut candidates = Vec::from_iter(candidates.into_iter().map(|(_, candidate)| candidate));

            match self.first_failing(&candidates) {
                Some(index) => {
                    plan = candidates.swap_remove(index).plan;
                    self.best(&plan);
                    parts = (parts - 1).max(2);
                }
                None if size > 1 && !self.left().is_zero() => parts *= 2,
                None => break,
            }
        }

        // The rest of the shrinking leaves time to show that the remaining choices are needed.
        let runs = choices_of(&self.runner.settings.system, &plan).len() * passes_for_fix(1, 1) as usize;
        self.for_later =
            (self.for_later / 2).min(self.smallest_run_time.saturating_mul(runs.div_ceil(self.width()) as u32));
        plan
    }

    /// Runs the plan without each of its choices, as often as a fix has to pass. A choice without which it fails is
    /// removed.
    pub(in crate::runner::engine) fn prove_choices(
        &mut self,
        plan: &mut Plan,
        confirmed: &mut RerunCounts,
    ) -> NeededChoices {
        let mut needs = NeededChoices::default();
        // The counts include the run that first showed the failure.
        let passes = passes_for_fix(1 + confirmed.failed as u32, 1 + confirmed.judged as u32);
        let mut choices = choices_of(&self.runner.settings.system, plan);
        for choice in choices.clone() {
            let others = Vec::from_iter(choices.iter().filter(|other| **other != choice).cloned());
            let mut candidates = self.candidates(plan, &others, passes.into());
            let (failing, counts) = self.run(&candidates, Purpose::Confirm);
            match failing {
                // The plan fails without this choice. That run is now the first, and the others confirm it.
                Some(index) => {
                    *plan = candidates.swap_remove(index).plan;
                    self.best(plan);
                    *confirmed = RerunCounts { failed: counts.failed - 1, judged: counts.judged - 1, ..counts };
                    choices = others;
                }
                // No candidates means that another choice depends on this one.
                None if candidates.is_empty() || counts.passed >= passes.into() => needs.proven.push(choice),
                None => needs.unproven.push(choice),
            }
        }
        needs
    }

    /// This many runs of the plan with only these choices; none if they don't go together.
    fn candidates(&self, plan: &Plan, choices: &[Choice], runs: u64) -> Vec<Candidate> {
        let Ok(system) = self.runner.settings.system.with_choices(joined(choices)) else { return Vec::new() };
        let selection = system.selection();
        let what = match selection.choices.is_empty() {
            true => "only the defaults".to_owned(),
            false => format!("only {}", Selection::default().with_choices(selection.choices.clone())),
        };

        // A run that lacks a requested fault would be inconclusive.
        let mut plan = Plan { requested: Vec::new(), ..plan.clone() };
        // A choice may set the number of nodes, which then changes with it. A plan that names a node which is now
        // missing is invalid, and doesn't run.
        let original_system = system.with_choices(Selection::parse(plan.over.as_deref()).choices);
        if original_system
            .is_ok_and(|original_system| original_system.node_names(original_system.nodes()) == plan.nodes)
        {
            plan.nodes = system.node_names(system.nodes());
        }
        plan.over = selection.to_text();

        // Each run gets another seed.
        let with_seed = |nth: u64| Plan { seed: plan.seed.wrapping_add(nth) & MESSAGE_MAX, ..plan.clone() };
        (0..runs).map(|nth| Candidate::new(what.clone(), with_seed(nth))).collect()
    }
}
