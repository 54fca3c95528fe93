//! Tracks when the user's tests are in contact with the system, and with which nodes. Scenes wait for contact. The
//! history records it, so that a fault counts only if it overlapped with a test.
//!
//! The executor's reports of packets arrive at `record_exchange`. They update the [`Contact`], and `contact_ns` of each
//! running execution. `record_contact` writes the result when an execution ends.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::UserTests;
use super::execution::Execution;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::scripts::Scripts;
use crate::run::state::Run;
use crate::systems::daemons::test_commands::{Overlap, When};
use crate::testbed::machines::traffic::Exchange;

/// Load counts as in contact for this long after its last packet, in ns.
const RECENT_NS: u64 = 500_000_000;

/// What is known about the tests' use of the system.
#[derive(Debug, Default)]
pub(in crate::run) struct Contact {
    /// The machines with which each machine has exchanged packets.
    peers: BTreeMap<usize, BTreeSet<usize>>,
    /// When load last had contact, in ns.
    last_contact_ns: Option<u64>,
    /// The tests whose latest execution had no contact.
    tests_without_contact: BTreeSet<String>,
    /// Whether tests can reach servers without packets: through a Unix socket, or through the control socket.
    pub has_bypass: bool,
}

impl Contact {
    /// This node, and all that it has exchanged packets with, directly or through others.
    fn reachable_from(&self, start: usize) -> BTreeSet<usize> {
        let mut reached = BTreeSet::new();
        let mut pending = vec![start];
        while let Some(node) = pending.pop() {
            if reached.insert(node) {
                pending.extend(self.peers.get(&node).into_iter().flatten());
            }
        }
        reached
    }
}

impl UserTests {
    /// Records an exchange of packets for both of its ends.
    pub(crate) fn record_exchange(&mut self, &Exchange { from, to, first_ns, last_ns }: &Exchange) {
        for (node, peer) in [(from, to), (to, from)] {
            self.contact.peers.entry(node).or_default().insert(peer);
            self.record_use(node, first_ns, last_ns);
        }
    }

    /// Records that the tests on a node have used the system, by packets or by disk calls.
    pub(in crate::run) fn record_use(&mut self, node: usize, first_ns: u64, last_ns: u64) {
        let is_load_on_node = |execution: &&mut Execution| {
            execution.node == node
                && matches!(execution.test.when, When::During | When::Script)
                && execution.begun_ns < last_ns
                && !execution.is_cancelled
        };
        for execution in self.executions.running.values_mut().filter(is_load_on_node) {
            let first_ns = first_ns.max(execution.begun_ns);
            let span = execution.contact_ns.get_or_insert((first_ns, last_ns));
            *span = (span.0.min(first_ns), span.1.max(last_ns));
            self.contact.last_contact_ns = self.contact.last_contact_ns.max(Some(last_ns));
        }
    }

    /// Whether packets can't show when an execution uses the system: it may bypass the network, or shares its machine
    /// with other programs that send packets.
    pub(super) fn has_unobservable_contact(&self, execution: &Execution, run: &Run<'_>, scripts: &Scripts) -> bool {
        let role = run.layout.role(execution.node);
        let has_servers = run.layout.roles.iter().any(|role| role.has_daemons);
        role.has_daemons
            || role.serves
            || execution.test.is_unseen
            || execution.is_suite
            || scripts.has_faults()
            || execution.contact_ns.is_none() && (self.contact.has_bypass || !has_servers)
    }

    /// Whether the execution with this id is the user's script, and has neither used a node nor run a command on one.
    pub(super) fn is_idle_script(&self, id: u32, execution: &Execution, run: &Run<'_>, scripts: &Scripts) -> bool {
        execution.test.when == When::Script
            && run.layout.tests.iter().any(|test| test.when == When::Script && test.name == execution.test.name)
            && execution.contact_ns.is_none()
            && self.executions.count == id
            && !self.has_unobservable_contact(execution, run, scripts)
    }

    /// Whether a scene that has waited since this time must wait longer, because load has yet to use the system.
    pub(crate) fn awaits_test_traffic(
        &self,
        since_ns: u64,
        run: &Run<'_>,
        nodes: &Nodes,
        nemesis: &Nemesis,
        scripts: &Scripts,
    ) -> bool {
        let running_load = || self.executions.running.values().filter(|execution| execution.test.when == When::During);
        let has_contact = if run.layout.has_suite {
            nodes.iter().any(|node| !node.lacks_server)
        } else {
            self.contact.last_contact_ns.is_some_and(|ns| run.now_ns < ns + RECENT_NS)
                || running_load().any(|execution| {
                    execution.contact_ns.is_some() || self.has_unobservable_contact(execution, run, scripts)
                })
        };

        // Wait only for load that is running or about to start, and that had contact the last time.
        let mut pending_tests = run.layout.tests.iter().filter(|test| {
            let role = &run.layout.roles[test.role];
            let can_start = test.overlap == Overlap::Free
                && role.nodes.iter().all(|node| nodes[*node].is_up())
                && !role.has_daemons;
            test.when == When::During
                && !self.contact.tests_without_contact.contains(&test.name)
                && (can_start || running_load().any(|execution| execution.test.name == test.name))
        });

        let can_begin = !run.phases.is_in_first_start() && !self.schedule.is_load_stopped && nemesis.is_idle();
        run.tracks_test_traffic()
            && can_begin
            && !has_contact
            && pending_tests.any(|test| (run.now_ns - since_ns) / 1_000 < test.limit_us)
    }

    /// Records what an execution has used: its own machine, its servers, and the nodes that those talk to.
    pub(super) fn record_contact(
        &mut self,
        execution: &Execution,
        run: &Run<'_>,
        scripts: &Scripts,
        out: &mut Outputs,
    ) {
        if execution.test.when != When::During || !run.tracks_test_traffic() {
            return;
        }
        let mut value = json!({ "node": run.name(execution.node), "test": execution.test.name });

        // If contact can't be observed, assume that it lasted for the whole execution.
        let span = if self.has_unobservable_contact(execution, run, scripts) {
            Some((execution.begun_ns, run.now_ns))
        } else {
            execution.contact_ns
        };
        if let Some((from_ns, until_ns)) = span {
            value["from_ns"] = from_ns.into();
            value["until_ns"] = until_ns.into();
        }
        if !self.has_unobservable_contact(execution, run, scripts) {
            let used = if span.is_some() { self.contact.reachable_from(execution.node) } else { BTreeSet::new() };
            value["nodes"] = used.into_iter().map(|node| run.name(node)).collect();
        }

        match execution.contact_ns {
            Some(_) => self.contact.tests_without_contact.remove(&execution.test.name),
            None if execution.is_suite => false,
            None => self.contact.tests_without_contact.insert(execution.test.name.clone()),
        };
        out.recorder.nemesis(Type::Info, "contact", &value);
    }
}
