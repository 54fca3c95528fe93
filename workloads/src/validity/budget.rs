//! Checks that the faults of a plan stay within the model: which of them happen, and to how many nodes.

use std::collections::BTreeSet;

use super::{Flaw, Place};
use crate::faults::{is_within, name_of};
use crate::plan::{LEADER, Plan};
use crate::setting::Setting;

/// Tells apart the nodes that one name may stand for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NameMeaning {
    /// The node that has the name after this many scenes have renamed the nodes.
    AfterRenamings(usize),
    /// A node that only the run decides, for the fault with this id.
    UnknownIn(u32),
}

/// Checks the faults that hit one role. `setting` is that of the role, and `role_index` its index in
/// [`Setting::by_role`].
pub(super) fn check(plan: &Plan, setting: &Setting, role_index: usize) -> Result<(), Flaw> {
    let role = setting.roles.first();
    let is_in_role = |node: &str| role.is_none() || setting.has_node(node);
    let nodes: Vec<String> = plan.nodes.iter().filter(|node| is_in_role(node)).cloned().collect();
    let role_suffix = role
        .filter(|_| nodes.len() < plan.nodes.len())
        .map_or(String::new(), |role| format!(" in the role {}", role.name));

    // A node that is cut off for good counts as crashed.
    let mut victims: BTreeSet<(&str, NameMeaning)> = plan
        .faulty
        .iter()
        .filter(|node| is_in_role(node))
        .map(|node| (node.as_str(), NameMeaning::AfterRenamings(0)))
        .collect();
    let mut damaged = BTreeSet::new();

    for (at, fault) in plan.faults.iter().enumerate().filter(|(_, fault)| setting.is_hit_by(fault, role_index)) {
        if !is_within(&fault.fault, setting) {
            let name = name_of(&fault.fault);
            let system = format!("{}{role_suffix}", setting.algorithm);
            let what =
                format!("{name} is outside the model of {system} (set \"beyond_model\": true or use --beyond-model)");
            return Err(Place::Fault(at).flaw(what));
        }

        for node in fault.fault.victims().into_iter().filter(|node| *node == LEADER || is_in_role(node)) {
            // The leader may be a different node each time, and so may any name in another scene.
            let meaning = match plan.renamings(&fault.when, &nodes) {
                Some(count) if node != LEADER => NameMeaning::AfterRenamings(count),
                _ => NameMeaning::UnknownIn(fault.id),
            };
            let victim = (node, meaning);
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
        let is_limited = (setting.faulty_max as usize) < nodes.len();
        if is_limited && victims.len() > setting.faulty_max as usize {
            let what = format!(
                "the plan kills {} nodes{role_suffix}, but the model allows {}",
                victims.len(),
                setting.faulty_max
            );
            return Err(Place::Fault(at).flaw(what));
        }
    }
    Ok(())
}
