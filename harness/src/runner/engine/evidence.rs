//! What one run adds to the evidence of a command: the promises that held, and the faults that had an effect.

use std::collections::BTreeMap;

use temblor_checkers::reason::Reason;
use temblor_checkers::table::{self, PropertyKind};
use temblor_checkers::tested::Tested;
use temblor_checkers::verdict::Verdict;

use super::outcome::RunOutcome;
use super::scope::Scope;
use crate::store::ranking::broken;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The evidence of one run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evidence {
    pub(crate) promises: Tested,
    /// By requested fault: whether it had an effect.
    pub(crate) faults: BTreeMap<String, bool>,
    /// Why faults that the system claims to survive were left out.
    pub(crate) skipped: Vec<String>,
}

impl Evidence {
    /// The evidence of a run with this verdict and outcome.
    pub(crate) fn of(verdict: &Verdict, outcome: &RunOutcome, scope: &Scope) -> Self {
        let reasons = || verdict.reasons.iter().chain(&verdict.reasons_beside_violations);
        let mut promises = Tested::of(verdict);
        scope.demand(&mut promises);
        // A promise that shows its known bug has been tested, and the user has accepted the result.
        if *outcome == RunOutcome::Expected {
            broken(verdict).iter().for_each(|known| promises.add_checks(&known.property, known.exercised.max(1)));
        }

        let has_tested_too_little =
            reasons().any(|reason| matches!(reason, Reason::TooFewAnswers { .. } | Reason::NoFaultHadEffect { .. }));
        if !outcome.has_evidence() || has_tested_too_little {
            promises.discount(|_| true);
        }
        // Without a fault, the first election gives a leader in any case.
        if verdict.counts.hits.is_empty() {
            promises.discount(|property| property == "eventual-leadership");
        }
        // An expected crash has ended the experiment. What is judged at the end was never put to the test.
        if *outcome == RunOutcome::Expected && !verdict.down.last_starts.is_empty() {
            promises.discount(is_judged_at_the_end);
        }

        // A run in which nothing happened names no missed faults, and shows no effect either.
        let mut faults = BTreeMap::new();
        if !outcome.is_empty_run() {
            faults.extend(verdict.requested_faults.iter().map(|name| (name.clone(), true)));
        }
        for reason in reasons() {
            if let Reason::NoEffect { fault, .. } = reason {
                faults.insert(fault.clone(), false);
            }
        }
        Self { promises, faults, skipped: scope.skipped.clone() }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.promises.add(&other.promises);
        for (name, had_effect) in &other.faults {
            *self.faults.entry(name.clone()).or_default() |= had_effect;
        }
        for why in &other.skipped {
            if !self.skipped.contains(why) {
                self.skipped.push(why.clone());
            }
        }
    }
}

fn is_judged_at_the_end(property: &str) -> bool {
    property == TESTS_PASS || table::find(property).is_some_and(|checker| checker.kind == PropertyKind::Liveness)
}
