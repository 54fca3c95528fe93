//! Finishes a single checker, and turns its finding into the verdict on its property.

use super::evidence::Evidence;
use super::outcome::{Judged, judged};
use crate::header::Condition;
use crate::properties::consumers;
use crate::property::{Ending, Finding, Property};
use crate::table::Checker;
use crate::verdict::{OTHER_WORKLOAD, Standing};

/// Finishes one checker, and turns its finding into the verdict on its property.
pub(super) fn finish_and_judge(checker: &Checker, state: Box<dyn Property>, evidence: &Evidence<'_>) -> Judged {
    judge_finding(checker, finding_of(checker, state, evidence.end), evidence)
}

/// A checker's finding, combined with the comparison of what the nodes applied at each log index, if there is one.
pub(super) fn finding_of(checker: &Checker, state: Box<dyn Property>, end: &Ending<'_>) -> Finding {
    let finding = state.finish(end);
    let finding = match &end.ledger.comparison {
        Some(comparison) => comparison.finding(checker.name, finding, end),
        None => finding,
    };
    consumers::extend(checker.name, finding, end)
}

/// Turns a finding into the verdict on its property. If only a workload that did not run promises the property, the
/// promise is not in force, so it does not count for the outcome.
pub(super) fn judge_finding(checker: &Checker, finding: Finding, evidence: &Evidence<'_>) -> Judged {
    let finding = evidence.apply_limits(checker, finding);
    let mut judged = judged(checker.name, checker.kind, finding, evidence.header, evidence.end);
    if evidence.is_of_other_workload(checker) {
        judged.verdict.promised = Some(Condition::Always);
        judged.verdict.standing = Standing::NotInForce(OTHER_WORKLOAD.to_owned());
    }
    judged
}
