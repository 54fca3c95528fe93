//! Ids for the faults that are added to a plan, whose own faults may have any id.

use std::collections::BTreeSet;

use temblor_workloads::plan::{Fault, Plan};

use crate::run::scripts::Scripts;
use crate::run::state::Run;

/// The `nth` id, from 0, that the plan does not use. They count up from its highest one, and wrap around.
pub(crate) fn unused(plan: &Plan, nth: usize) -> u32 {
    let used = BTreeSet::from_iter(plan.faults.iter().map(|fault| fault.id));
    let highest = used.last().copied().unwrap_or(0);
    let mut ids = (highest..=u32::MAX).skip(1).chain(1..highest).filter(|id| !used.contains(id));
    ids.nth(nth).expect("a plan has far fewer faults than there are ids")
}

/// The fault of the plan or of a script that has this id, or that was repeated under it.
pub(in crate::run) fn find<'a>(id: u32, run: &Run<'a>, scripts: &'a Scripts) -> Option<&'a Fault> {
    let plan = run.task.plan;
    if let Some(&at) = run.phases.repeated.get(&id) {
        return Some(&plan.faults[at]);
    }
    plan.faults.iter().find(|fault| fault.id == id).or_else(|| scripts.faults.get(&id).map(|fault| &**fault))
}
