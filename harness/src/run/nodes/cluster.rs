//! Queries about the nodes as a cluster: their roles, their leaders, and which of them take requests.
//!
//! The first methods configure a new conductor. The others are called throughout a run, and combine `layout` (the
//! roles) with each node's membership. `view.rs` has the queries that the nemesis shares.

use serde_json::{Value, json};
use temblor_checkers::guarantees::Guarantees;

use super::state::MemberState;
use crate::run::conductor::Conductor;
use crate::store::event_logs::judges;
use crate::systems::daemons::test_commands::When;
use crate::systems::daemons::{Layout, MemberView};

impl Conductor<'_> {
    /// Sets the roles, set-up steps and tests of the cluster.
    pub(crate) fn with_layout(self, layout: Layout) -> Self {
        Self { layout, ..self }
    }

    /// Sets what the system guarantees.
    pub(crate) fn with_guarantees(self, guarantees: Guarantees) -> Self {
        Self { guarantees, ..self }
    }

    /// The current membership of the cluster.
    pub(crate) fn view(&self) -> &MemberView {
        &self.member_view
    }

    /// Whether a node has the new version.
    pub(crate) fn is_upgraded(&self, node: usize) -> bool {
        self.nodes[node].is_upgraded
    }

    /// Marks the nodes that owe nothing at first: the spares, and those without an adapter.
    pub(in crate::run) fn exempt_non_serving_nodes(&mut self) {
        for node in 0..self.nodes.len() {
            if self.task.header.spares.iter().any(|name| name == self.name(node)) {
                self.nodes[node].membership = MemberState::Out;
                self.member_view.absent.insert(node);
            }
            if !self.cluster().serves(node) {
                self.obligations.exempt(node);
                // Such a node may still lead. Its claim may end the drain only if a `settled` test then confirms the
                // state, since a second leader could follow. Claims from logs never may, because the lines that end a
                // leadership are read too late.
                if !self.layout.has_event_logs && self.layout.tests.iter().any(|test| test.when == When::Settled) {
                    self.obligations.add_candidate(node);
                }
            }
        }
    }

    /// Whether a program on a node answers requests. Other nodes only answer `init`.
    pub(crate) fn has_adapter(&self, node: usize) -> bool {
        self.layout.role(node).serves
    }

    /// Whether no role has an adapter, so that the user's tests make all the load.
    pub(in crate::run) fn has_only_tests(&self) -> bool {
        self.layout.roles.iter().all(|role| !role.serves)
    }

    /// Whether only the passing of time shows that messages have arrived, or that nodes agree on one leader.
    pub(in crate::run) fn is_settling_unobservable(&self) -> bool {
        let is_unobservable = self.layout.has_event_logs
            || self.scripts.has_messages()
            || ["one-leader-in-the-end", "one-leader-at-a-time", "all-follow-the-leader"]
                .iter()
                .any(|property| judges(self.task.header, property));
        is_unobservable && !self.phases.is_interrupted()
    }

    /// The nodes that are members, and have an adapter.
    pub(in crate::run) fn serving_nodes(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.cluster().serves(*node)).collect()
    }

    /// The node that gets the requests for a name in the plan. While that one is not a member, the next one does.
    pub(in crate::run) fn resolve_request_target(&self, name: &str) -> usize {
        let node = self.cluster().resolve_name(name);
        let count = self.nodes.len();
        (node..node + count).map(|other| other % count).find(|other| self.cluster().serves(*other)).unwrap_or(node)
    }

    /// Adds a `group` to a node's claim to lead, for the history. Each role other than the first holds its own
    /// elections, and the checker compares terms only within a group.
    pub(crate) fn claim_of(&self, node: usize, mut claim: Value) -> Value {
        if let role @ 1.. = self.layout.role_of(node) {
            let name = &self.layout.roles[role].name;
            claim["group"] = json!(claim["group"].as_str().map_or(name.clone(), |group| format!("{name}/{group}")));
        }
        // Each cluster that a suite starts has its own terms too.
        if let Some(name) = self.user_tests.suite.cluster_of_server(node) {
            claim["group"] = json!(claim["group"].as_str().map_or(name.clone(), |group| format!("{name}/{group}")));
        }
        claim
    }
}
