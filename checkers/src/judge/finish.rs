//! Takes one checker from the end of the history to the verdict on its property, in three steps:
//! 1. The checker returns a [`Finding`]: the violations that it has seen, and how often it could have seen one.
//! 2. The finding is weakened if the history lacks evidence. For example, FIFO order is unknown without deliveries.
//! 3. The finding is compared with the system's promises. The result is a [`JudgedProperty`].

use super::evidence::Evidence;
use super::outcome::{JudgedProperty, judge_property};
use crate::header::Condition;
use crate::properties::consumers;
use crate::property::{Finding, HistoryEnd, Property};
use crate::table::Checker;
use crate::verdict::{OTHER_WORKLOAD, Standing};

/// Runs all three steps. `checker` is the property's entry in the table, and `state` its instance that saw the history.
pub(super) fn finish_and_judge(checker: &Checker, state: Box<dyn Property>, evidence: &Evidence<'_>) -> JudgedProperty {
    judge_finding(checker, finish_checker(checker, state, evidence.end), evidence)
}

/// Step 1: returns the checker's finding, completed by two analyses that only run at the end of a history.
pub(super) fn finish_checker(checker: &Checker, state: Box<dyn Property>, end: &HistoryEnd<'_>) -> Finding {
    let finding = state.finish(end);

    // If deliveries carry their index in a replicated log, add what the comparison of the nodes' logs has found.
    let finding = match &end.ledger.comparison {
        Some(comparison) => comparison.finding(checker.name, finding, end),
        None => finding,
    };

    // If nodes form consumer groups, add the rules for those.
    consumers::extend(checker.name, finding, end)
}

/// Steps 2 and 3: turns a finding into the verdict on its property.
pub(super) fn judge_finding(checker: &Checker, finding: Finding, evidence: &Evidence<'_>) -> JudgedProperty {
    let finding = evidence.weaken_by_missing_evidence(checker, finding);
    let mut judged = judge_property(checker.name, checker.kind, finding, evidence.header, evidence.end);

    // A system may promise a property only for another workload: this run broadcasts, say, and `linearizable` is
    // promised for registers. The verdict lists that promise, but it does not count for the outcome.
    if evidence.is_promised_only_by_other_workload(checker) {
        judged.verdict.promised = Some(Condition::Always);
        judged.verdict.standing = Standing::NotInForce(OTHER_WORKLOAD.to_owned());
    }
    judged
}
