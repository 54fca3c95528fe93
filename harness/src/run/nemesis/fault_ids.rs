//! Ids for the faults that are added to a plan, whose own faults may have any id.

use std::collections::BTreeSet;

use temblor_workloads::plan::Plan;

/// The `nth` id, from 0, that the plan does not use. They count up from its highest one, and wrap around.
pub(crate) fn unused(plan: &Plan, nth: usize) -> u32 {
    let used = BTreeSet::from_iter(plan.faults.iter().map(|fault| fault.id));
    let highest = used.last().copied().unwrap_or(0);
    let mut ids = (highest..=u32::MAX).skip(1).chain(1..highest).filter(|id| !used.contains(id));
    ids.nth(nth).expect("a plan has far fewer faults than there are ids")
}
