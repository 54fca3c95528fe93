//! Counts how many nodes of each role are faulty at the end, and how many the model allows.

use crate::ledger::Ledger;
use crate::op::Node;

/// The nodes of one role in the end.
pub(crate) struct Census {
    /// The role, if the system has roles.
    role: Option<String>,
    /// How many members the role has. A node that was still leaving or joining may be one, so it counts.
    pub size: usize,
    /// The members that are faulty, or were still leaving or joining.
    pub faulty: Vec<Node>,
    /// How many may be faulty, if the history says so.
    pub allowed: Option<usize>,
}

impl Census {
    /// Counts each role that has members. `processes` are all nodes that ever were, or might have become, members.
    pub(crate) fn of_roles(ledger: &Ledger, processes: &[Node]) -> Vec<Census> {
        let members = &ledger.members;
        let census = |role_index: usize| {
            let role = members.roles.get(role_index);
            let nodes = processes.iter().filter(|node| members.role(**node) == role_index);
            let initial_size = nodes.clone().filter(|node| members.is_initial_member(**node)).count();
            let nodes = nodes.filter(|node| members.has(**node) || members.is_changing(**node));
            let size = nodes.clone().count();

            // A system that relies on a majority tolerates fewer faults once it has shrunk.
            let limit_after_shrinking = |faulty_max: usize| {
                if 2 * faulty_max < initial_size { faulty_max.min(size.saturating_sub(1) / 2) } else { faulty_max }
            };
            Census {
                role: role.and_then(|role| role.name.clone()),
                size,
                faulty: nodes.copied().filter(|node| ledger.faulty(*node)).collect(),
                allowed: role.map(|role| {
                    if size < initial_size { limit_after_shrinking(role.faulty_max) } else { role.faulty_max }
                }),
            }
        };
        (0..members.roles.len().max(1)).map(census).filter(|census| census.size > 0).collect()
    }

    /// Whether more nodes are faulty than the model allows.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.allowed.is_some_and(|allowed| self.faulty.len() > allowed)
    }

    /// Whether more than half of the nodes are correct.
    pub(crate) fn has_majority(&self) -> bool {
        2 * self.faulty.len() < self.size
    }

    /// What to call the role's nodes in a sentence.
    pub(crate) fn nodes(&self) -> String {
        self.role.as_ref().map_or("nodes".to_owned(), |role| format!("{role} nodes"))
    }
}
