//! The nodes as a cluster: which are members, which take requests, and which node a name in the plan means.

use super::Nodes;
use super::state::MemberState;
use crate::run::phases::obligations::Obligations;
use crate::run::schedule::position;
use crate::run::state::Run;
use crate::systems::daemons::test_commands::When;

impl Nodes {
    pub(in crate::run) fn is_member(&self, node: usize) -> bool {
        self.states[node].membership == MemberState::Member
    }

    /// The members with the same role as this node.
    pub(in crate::run) fn members_of_same_role(&self, node: usize, run: &Run<'_>) -> Vec<usize> {
        run.layout.role(node).nodes.iter().copied().filter(|other| self.is_member(*other)).collect()
    }

    /// Whether a node is a member, and has an adapter.
    pub(in crate::run) fn serves(&self, node: usize) -> bool {
        self.is_member(node) && self.states[node].has_adapter
    }

    /// Whether a request can be sent to a node now.
    pub(in crate::run) fn takes_requests(&self, node: usize) -> bool {
        self.is_reachable_member(node) && self.serves(node)
    }

    /// Whether a node is a running member, and not cut off for good.
    pub(in crate::run) fn is_reachable_member(&self, node: usize) -> bool {
        self.states[node].is_up() && !self.is_left_out(node) && self.is_member(node)
    }

    /// Whether the heal has left a node out, and it has not returned.
    pub(in crate::run) fn is_left_out(&self, node: usize) -> bool {
        self.states[node].is_left_out
    }

    /// Whether a node has crashed twice or had a memory error while it was joining, and that decides the verdict.
    pub(in crate::run) fn has_failed_to_join(&self, node: usize, run: &Run<'_>) -> bool {
        let is_judged =
            run.task.header.require.as_ref().is_none_or(|names| names.iter().any(|name| name == "survives"));
        let state = &self.states[node];
        is_judged
            && state.membership == MemberState::Joining
            && (state.crashes_in_join.len() > 1 || state.has_memory_error)
    }

    /// The node that a name in an operation or a fault means now.
    pub(in crate::run) fn resolve_name(&self, name: &str, run: &Run<'_>) -> usize {
        self.swapped_with(position(run.task.plan, name))
    }

    /// The node with which this one has swapped names, or else the node itself. A swap is its own inverse.
    pub(in crate::run) fn swapped_with(&self, node: usize) -> usize {
        for &(named, leader) in self.swapped.values() {
            if node == named {
                return leader;
            }
            if node == leader {
                return named;
            }
        }
        node
    }

    /// Lets the name of this node mean the current leader of its role, until the heal. The two names change places.
    pub(in crate::run) fn swap_with_leader(&mut self, node: usize, run: &Run<'_>) {
        if run.phases.has_heal_begun {
            return;
        }
        let role = run.layout.role_of(node);
        if let Some(leader) = self.leader_of(role) {
            self.swapped.insert(role, (node, leader));
        }
    }

    /// The nodes that are members, and have an adapter.
    pub(in crate::run) fn serving_nodes(&self) -> Vec<usize> {
        (0..self.states.len()).filter(|node| self.serves(*node)).collect()
    }

    /// The node that gets the requests for a name in the plan. While that one is not a member, the next one does.
    pub(in crate::run) fn resolve_request_target(&self, name: &str, run: &Run<'_>) -> usize {
        let node = self.resolve_name(name, run);
        let count = self.states.len();
        (node..node + count).map(|other| other % count).find(|other| self.serves(*other)).unwrap_or(node)
    }

    /// The faulty nodes that are currently left out.
    pub(in crate::run) fn absent_nodes(&self) -> Vec<usize> {
        (0..self.states.len()).filter(|node| self.is_left_out(*node)).collect()
    }

    /// Leaves the plan's faulty nodes out, and gives all nodes their own names again.
    pub(in crate::run) fn enter_heal(&mut self, run: &Run<'_>) {
        self.swapped.clear();
        for name in &run.task.plan.faulty {
            self.states[position(run.task.plan, name)].is_left_out = true;
        }
    }

    /// Takes the nodes back that the heal has left out. They owed no replies meanwhile, so their timed-out requests are
    /// forgiven.
    pub(in crate::run) fn take_back_absent(&mut self) {
        for node in self.states.iter_mut().filter(|node| node.is_left_out) {
            node.is_left_out = false;
            node.missed_requests.clear();
        }
    }

    /// Marks the nodes that owe nothing at first: the spares, and those without an adapter.
    pub(in crate::run) fn exempt_non_serving_nodes(&mut self, run: &Run<'_>, obligations: &mut Obligations) {
        for node in 0..self.states.len() {
            if run.task.header.spares.iter().any(|name| name == run.name(node)) {
                self.states[node].membership = MemberState::Out;
                self.members.absent.insert(node);
            }
            if !self.serves(node) {
                obligations.exempt(node);
                // Such a node may still lead. Its claim may end the drain only if a `settled` test then confirms the
                // state, since a second leader could follow. Claims from logs never may, because the lines that end a
                // leadership are read too late.
                if !run.layout.has_event_logs && run.layout.tests.iter().any(|test| test.when == When::Settled) {
                    obligations.add_candidate(node);
                }
            }
        }
    }

    /// Marks the nodes of a suite as having no server yet, so that no fault hits them. The suite's own machine never
    /// gets one.
    pub(in crate::run) fn mark_suite_nodes_serverless(&mut self, run: &Run<'_>) {
        self.states.iter_mut().for_each(|node| node.lacks_server = run.layout.has_suite);
    }
}
