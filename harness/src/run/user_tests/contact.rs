//! Tracks when the user's tests are in contact with the system, and with which nodes. Scenes wait for contact. The
//! history records it, so that a fault counts only if it overlapped with a test.
//!
//! The executor's reports of packets arrive at `handle_traffic`. They update `user_tests.contact`, and `contact_ns` of
//! each running execution. `record_contact` writes the result when an execution ends.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::UserTests;
use super::execution::Execution;
use crate::run::conductor::Conductor;
use crate::run::recorder::Type;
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
    /// Records that the tests on a node have used the system, by packets or by disk calls.
    pub(in crate::run) fn record_use(&mut self, node: usize, first_ns: u64, last_ns: u64) {
        let is_load_on_node = |execution: &&mut Execution| {
            execution.node == node
                && execution.test.when == When::During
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
}

impl Conductor<'_> {
    /// Whether the executor has to report packets, because tests run during the faults. A closed-loop plan needs none,
    /// since its faults strike within the test's own disk calls.
    pub(crate) fn tracks_test_traffic(&self) -> bool {
        self.layout.tests.iter().any(|test| test.when == When::During) && !self.task.plan.surroundings.closed_loop
    }

    /// Records these exchanges of packets for both of their ends.
    pub(in crate::run) fn handle_traffic(&mut self, exchanges: &[Exchange]) {
        for exchange @ &Exchange { from, to, first_ns, last_ns } in exchanges {
            self.user_tests.suite.join_clusters(exchange);
            for (node, peer) in [(from, to), (to, from)] {
                self.user_tests.contact.peers.entry(node).or_default().insert(peer);
                self.user_tests.record_use(node, first_ns, last_ns);
                self.record_packets(node, first_ns, last_ns);
            }
        }
    }

    /// Whether packets can't show when an execution uses the system: it may bypass the network, or shares its machine
    /// with other programs that send packets.
    pub(in crate::run) fn has_unobservable_contact(&self, execution: &Execution) -> bool {
        let role = self.layout.role(execution.node);
        let has_servers = self.layout.roles.iter().any(|role| role.has_daemons);
        role.has_daemons
            || role.serves
            || execution.test.is_unseen
            || execution.is_suite
            || self.scripts.has_faults()
            || execution.contact_ns.is_none() && (self.user_tests.contact.has_bypass || !has_servers)
    }

    /// Whether a scene that has waited since this time must wait longer, because load has yet to use the system.
    pub(in crate::run) fn awaits_test_traffic(&self, since_ns: u64) -> bool {
        let running_load =
            || self.user_tests.executions.running.values().filter(|execution| execution.test.when == When::During);
        let has_contact = if self.layout.has_suite {
            self.nodes.iter().any(|node| !node.lacks_server)
        } else {
            self.user_tests.contact.last_contact_ns.is_some_and(|ns| self.now_ns < ns + RECENT_NS)
                || running_load()
                    .any(|execution| execution.contact_ns.is_some() || self.has_unobservable_contact(execution))
        };

        // Wait only for load that is running or about to start, and that had contact the last time.
        let mut pending_tests = self.layout.tests.iter().filter(|test| {
            let role = &self.layout.roles[test.role];
            let can_start = test.overlap == Overlap::Free
                && role.nodes.iter().all(|node| self.nodes[*node].is_up())
                && !role.has_daemons;
            test.when == When::During
                && !self.user_tests.contact.tests_without_contact.contains(&test.name)
                && (can_start || running_load().any(|execution| execution.test.name == test.name))
        });

        let can_begin =
            !self.phases.is_in_first_start() && !self.user_tests.schedule.is_load_stopped && self.nemesis.is_idle();
        self.tracks_test_traffic()
            && can_begin
            && !has_contact
            && pending_tests.any(|test| (self.now_ns - since_ns) / 1_000 < test.limit_us)
    }

    /// Records what an execution has used: its own machine, its servers, and the nodes that those talk to.
    pub(super) fn record_contact(&mut self, execution: &Execution) {
        if execution.test.when != When::During || !self.tracks_test_traffic() {
            return;
        }
        let mut value = json!({ "node": self.name(execution.node), "test": execution.test.name });

        // If contact can't be observed, assume that it lasted for the whole execution.
        let span = if self.has_unobservable_contact(execution) {
            Some((execution.begun_ns, self.now_ns))
        } else {
            execution.contact_ns
        };
        if let Some((from_ns, until_ns)) = span {
            value["from_ns"] = from_ns.into();
            value["until_ns"] = until_ns.into();
        }
        if !self.has_unobservable_contact(execution) {
            let used =
                if span.is_some() { self.user_tests.contact.reachable_from(execution.node) } else { BTreeSet::new() };
            value["nodes"] = used.into_iter().map(|node| self.name(node)).collect();
        }

        match execution.contact_ns {
            Some(_) => self.user_tests.contact.tests_without_contact.remove(&execution.test.name),
            None if execution.is_suite => false,
            None => self.user_tests.contact.tests_without_contact.insert(execution.test.name.clone()),
        };
        self.recorder.nemesis(Type::Info, "contact", &value);
    }
}
