//! Finds where the copies of a test run, and whether one can start now.

use super::execution::TestInstance;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::state::Run;
use crate::systems::daemons::test_commands::TestLayout;

pub(super) fn instances(is_selected: impl Fn(&TestLayout) -> bool, run: &Run<'_>, nodes: &Nodes) -> Vec<TestInstance> {
    instances_of(&run.layout.tests, is_selected, run, nodes)
}

/// The copies of these tests on their nodes. After the heal, only nodes that run count.
pub(super) fn instances_of(
    tests: &[TestLayout],
    is_selected: impl Fn(&TestLayout) -> bool,
    run: &Run<'_>,
    nodes: &Nodes,
) -> Vec<TestInstance> {
    let mut instances = Vec::new();
    for (test, layout) in tests.iter().enumerate().filter(|(_, layout)| is_selected(layout)) {
        let role = run.layout.roles[layout.role].nodes.iter().copied();
        let members = role
            .filter(|node| nodes.is_member(*node) && (!run.phases.has_heal_begun || nodes.is_reachable_member(*node)));
        for (_, node) in members.enumerate().filter(|(nth, _)| layout.which.has(*nth)) {
            instances.extend((0..layout.copies).map(|copy| TestInstance { test, node, copy }));
        }
    }
    instances
}

/// Whether the node of a test instance is ready, and is not paused or shutting down.
pub(super) fn may_run(TestInstance { node, .. }: TestInstance, nodes: &Nodes, nemesis: &Nemesis) -> bool {
    let state = &nodes[node];
    state.stage == Stage::Ready && state.is_up() && state.paused_by.is_none() && !nemesis.is_shutting_down(node)
}

/// The node that the placeholders in a test's command refer to. That is the test's own node if it runs servers. On
/// a client machine, the copies of the test are spread over the first role.
pub(super) fn server_of(TestInstance { node, copy, .. }: TestInstance, run: &Run<'_>, nodes: &Nodes) -> usize {
    if run.layout.role(node).has_daemons {
        return node;
    }

    // Choose among the first role's current members. From the heal on, skip those that are down.
    let members = nodes.members_of_same_role(run.layout.roles[0].nodes[0], run);
    let up = Vec::from_iter(members.iter().copied().filter(|node| !run.phases.has_heal_begun || nodes[*node].is_up()));
    up.get(copy % up.len().max(1)).copied().unwrap_or(node)
}
