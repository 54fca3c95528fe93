//! Checks that the faults of a plan stay within the model: which of them happen, and to how many nodes.

use std::collections::BTreeSet;

use super::{Flaw, Place};
use crate::faults::{is_within, name_of};
use crate::plan::{LEADER, Plan};
use crate::setting::Setting;

/// Checks the faults that hit one role, which has this position in [`Setting::by_role`].
pub(super) fn check(plan: &Plan, setting: &Setting, position: usize) -> Result<(), Flaw> {
    let role = setting.features.roles.first();
    let is_ours = |node: &str| role.is_none() || setting.has_node(node);
    let nodes: Vec<String> = plan.nodes.iter().filter(|node| is_ours(node)).cloned().collect();
    let of_role = role
        .filter(|_| nodes.len() < plan.nodes.len())
        .map_or(String::new(), |role| format!(" in the role {}", role.name));

    // A node that is cut off for good counts as crashed.
    let mut victims: BTreeSet<(&str, Result<usize, u32>)> =
        plan.faulty.iter().filter(|node| is_ours(node)).map(|node| (node.as_str(), Ok(0))).collect();
    let mut damaged = BTreeSet::new();

    for (at, fault) in plan.faults.iter().enumerate().filter(|(_, fault)| setting.is_hit_by(fault, position)) {
        if !is_within(&fault.fault, setting) {
            let name = name_of(&fault.fault);
            let system = format!("{}{of_role}", setting.algorithm);
            let what =
                format!("{name} is outside the model of {system} (set \"beyond_model\": true or use --beyond-model)");
            return Err(Place::Fault(at).flaw(what));
        }

        for node in fault.fault.victims().into_iter().filter(|node| *node == LEADER || is_ours(node)) {
            // The leader may be a different node each time, and so may any name in another scene.
            let victim = (node, plan.renamings(&fault.when, &nodes).filter(|_| node != LEADER).ok_or(fault.id));
            victims.insert(victim);
            if fault.fault.damages() {
                damaged.insert(victim);
            }
        }

        if fault.fault.damages() && plan.faults.iter().any(|fault| fault.fault.changes_members()) {
            return Err(Place::Fault(at)
                .flaw("combining file damage with membership changes could destroy the data on a majority of nodes"));
        }
        if damaged.len() > setting.damaged_max() {
            let count = damaged.len();
            let most = setting.damaged_max();
            return Err(Place::Fault(at)
                .flaw(format!("the plan damages the files of {count} nodes, but the model allows {most}")));
        }

        // If all nodes may crash and restart, they may do so any number of times.
        let limited = (setting.faulty_max as usize) < nodes.len();
        if limited && victims.len() > setting.faulty_max as usize {
            let what =
                format!("the plan kills {} nodes{of_role}, but the model allows {}", victims.len(), setting.faulty_max);
            return Err(Place::Fault(at).flaw(what));
        }
    }
    Ok(())
}
