//! Read-only queries about the cluster: which nodes are members, which lead, and which can be reached.
//!
//! Both the conductor and the nemesis build a [`ClusterView`] from the parts of the run that they hold.

use std::collections::BTreeMap;

use super::state::{ClusterNode, MemberState};
use crate::run::conductor::{Conductor, Task};
use crate::run::phases::state::Phases;
use crate::run::schedule::position;
use crate::systems::daemons::Layout;

/// A read-only view of the nodes of a run.
pub(in crate::run) struct ClusterView<'a> {
    pub task: &'a Task<'a>,
    pub layout: &'a Layout,
    pub nodes: &'a [ClusterNode],
    /// The latest claim to lead each role, as `(term, node)`.
    pub leaders: &'a BTreeMap<usize, (u64, usize)>,
    pub phases: &'a Phases,
}

impl Conductor<'_> {
    pub(in crate::run) fn cluster(&self) -> ClusterView<'_> {
        let Self { task, layout, nodes, leaders, phases, .. } = self;
        ClusterView { task, layout, nodes, leaders, phases }
    }
}

impl ClusterView<'_> {
    pub fn is_member(&self, node: usize) -> bool {
        self.nodes[node].membership == MemberState::Member
    }

    /// Whether a node only sends background requests, so that no fault hits it.
    pub fn is_spared(&self, node: usize) -> bool {
        self.layout.role(node).is_spared
    }

    /// The members with the same role as this node.
    pub fn members_of_same_role(&self, node: usize) -> Vec<usize> {
        self.layout.role(node).nodes.iter().copied().filter(|other| self.is_member(*other)).collect()
    }

    /// Whether a node is a member, and has an adapter.
    pub fn serves(&self, node: usize) -> bool {
        self.is_member(node) && self.layout.role(node).serves
    }

    /// Whether a request can be sent to a node now.
    pub fn takes_requests(&self, node: usize) -> bool {
        self.is_reachable_member(node) && self.serves(node)
    }

    /// Whether a node is a running member, and not cut off for good.
    pub fn is_reachable_member(&self, node: usize) -> bool {
        self.nodes[node].is_up() && !self.is_left_out(node) && self.is_member(node)
    }

    /// Whether the heal has left a node out, and it has not returned.
    pub fn is_left_out(&self, node: usize) -> bool {
        self.phases.leaves_faulty_out() && self.task.plan.faulty.contains(&self.task.plan.nodes[node])
    }

    /// Whether a node has crashed twice while it was joining, and that decides the verdict.
    pub fn has_failed_to_join(&self, node: usize) -> bool {
        let is_judged =
            self.task.header.require.as_ref().is_none_or(|names| names.iter().any(|name| name == "survives"));
        is_judged && self.nodes[node].membership == MemberState::Joining && self.nodes[node].crashes_in_join.len() > 1
    }

    /// The node that last claimed to lead the role at this position.
    pub fn leader_of(&self, role: usize) -> Option<usize> {
        self.leaders.get(&role).map(|(_, node)| *node)
    }

    /// The position of the role with this name.
    pub fn role_named(&self, name: &str) -> usize {
        self.layout.roles.iter().position(|role| role.name == name).unwrap_or(0)
    }

    /// The node that a name in an operation or a fault means now.
    pub fn resolve_name(&self, name: &str) -> usize {
        self.phases.swapped_with(position(self.task.plan, name))
    }
}
