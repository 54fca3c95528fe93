//! Removes the faults that can't have an effect, because the node that they need is dead for all of their time.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::PlanBuilder;
use crate::faults::name_of;
use crate::plan::{Anchor, Condition, Fault, Kind, Plan, Seen, When};

impl PlanBuilder<'_> {
    /// Removes the faults that a kill prevents, once the plan has all its faults.
    pub(super) fn remove_prevented_faults(&mut self) {
        // Other systems keep such faults, so that their stored seeds give the same plans.
        if !self.setting.is_real() {
            return;
        }

        let plan = &self.plan;
        let awaited = awaited_faults(plan);
        let (prevented, others): (Vec<&Fault>, Vec<&Fault>) = plan.faults.iter().partition(|fault| {
            !awaited.contains(&fault.id) && plan.faults.iter().any(|kill| prevents(plan, kill, fault))
        });

        // Keep a prevented fault if no other has its name. The user may have requested it, and the run then repeats it.
        let has_another = |fault: &&Fault| others.iter().any(|other| name_of(&other.fault) == name_of(&fault.fault));
        let removed = BTreeSet::from_iter(prevented.into_iter().filter(has_another).map(|fault| fault.id));
        self.plan.faults.retain(|fault| !removed.contains(&fault.id));
    }
}

/// Whether `kill` keeps a node dead while `fault` is at that node, or only on its links.
pub(super) fn prevents(plan: &Plan, kill: &Fault, fault: &Fault) -> bool {
    let Kind::Kill { node } = &kill.fault else { return false };
    let (Some(dead_time), Some(fault_time)) = (time_of(kill), time_of(fault)) else { return false };
    // Each scene may rename the nodes, so a name means the same node only within one scene.
    let is_in_same_scene = plan.scenes_until(*dead_time.start()) == plan.scenes_until(*fault_time.end());
    let is_within = dead_time.start() < fault_time.start() && fault_time.end() <= dead_time.end();
    if kill.process().is_some() || !is_in_same_scene || !is_within {
        return false;
    }

    match &fault.fault {
        Kind::Kill { node: other } => other == node,
        kind if let Some(other) = kind.paused_node() => other == node,
        kind => !kind.links().is_empty() && kind.links().iter().all(|(from, to)| from == node || to == node),
    }
}

/// `None` if the plan doesn't say when the fault begins and ends.
fn time_of(fault: &Fault) -> Option<RangeInclusive<u64>> {
    let When::AtUs(begin_us) = fault.when else { return None };
    Some(begin_us..=begin_us.saturating_add(fault.for_us?))
}

/// The ids that other entries of the plan refer to.
fn awaited_faults(plan: &Plan) -> BTreeSet<u32> {
    let mut ids = BTreeSet::new();
    let of_faults = plan.faults.iter().map(|fault| &fault.when);
    for when in of_faults.chain(plan.operations.iter().map(|operation| &operation.when)) {
        if let When::After(Anchor { seen: Seen::Fault { id }, .. }) = when {
            ids.insert(*id);
        }
    }

    for scene in &plan.scenes {
        ids.extend(&scene.heals);
        for condition in scene.until.iter().flatten() {
            if let Condition::Fault(id) = condition {
                ids.insert(*id);
            }
        }
    }
    ids
}
