//! Holds the main phase back until logs show that the system works.
//!
//! A client without a `ready` command counts as ready once it has started. It may connect much later, and all faults
//! could be over by then.

use std::collections::BTreeSet;

use crate::run::nodes::Nodes;
use crate::run::state::Run;
use crate::systems::daemons::test_commands::When;

/// What the logs have shown since the start.
#[derive(Debug, Default)]
pub(in crate::run) struct WarmUp {
    /// The nodes that have subscribed or delivered.
    receiving: BTreeSet<usize>,
    has_delivery: bool,
}

impl WarmUp {
    pub(in crate::run) fn record(&mut self, node: usize, has_delivered: bool) {
        self.receiving.insert(node);
        self.has_delivery |= has_delivered;
    }

    /// What the faults still wait for, such as `sub1 had delivered a message`.
    pub(in crate::run) fn awaited(&self, run: &Run<'_>, nodes: &Nodes) -> Option<String> {
        let plan = run.task.plan;
        let has_node_exited = (0..nodes.len()).any(|node| nodes.is_member(node) && !nodes[node].is_up());
        if !plan.surroundings.warms_up || plan.faults.is_empty() || has_node_exited {
            return None;
        }

        if let Some(node) = timely_nodes("subscribed", run, nodes).find(|node| !self.receiving.contains(node)) {
            return Some(format!("{} had subscribed", run.name(node)));
        }
        // Requests and tests only begin with the main phase, and nothing may happen without them.
        let has_later_load = !plan.operations.is_empty()
            || !run.layout.background.is_empty()
            || run.layout.tests.iter().any(|test| matches!(test.when, When::During | When::Script));
        if has_later_load {
            return None;
        }

        // A sender may be slower to start than the subscribers.
        let mut receivers = timely_nodes("deliver", run, nodes);
        if let Some(node) = receivers.find(|node| !self.has_delivery || !self.is_receiving(*node, run)) {
            return Some(format!("{} had delivered a message", run.name(node)));
        }
        let lacks_leader = nodes.leaders.is_empty() && timely_nodes("leader", run, nodes).next().is_some();
        lacks_leader.then(|| "a node had claimed to lead".to_owned())
    }

    /// Whether a node receives messages. One member of a consumer group may get them all.
    fn is_receiving(&self, node: usize, run: &Run<'_>) -> bool {
        let name = &run.task.plan.nodes[node];
        let group = run.guarantees.messaging.consumer_groups.iter().find(|members| members.contains(name));
        self.receiving
            .iter()
            .any(|other| *other == node || group.is_some_and(|members| members.contains(&run.task.plan.nodes[*other])))
    }
}

/// The members that log this kind of event when it happens.
fn timely_nodes(key: &str, run: &Run<'_>, nodes: &Nodes) -> impl Iterator<Item = usize> {
    run.nodes_that_log(key).into_iter().filter(|node| nodes.is_member(*node) && !run.layout.role(*node).logs_late)
}
