//! Contact: when load uses which nodes. Scenes wait for it, and the history records it, so that only faults count that met a test.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::OwnTests;
use super::executions::Execution;
use crate::run::conductor::Conductor;
use crate::run::recorder::Type;
use crate::systems::daemons::test_commands::{Manner, When};
use crate::testbed::machines::traffic::Exchange;

/// Load that had contact so recently still has it, in ns.
const RECENT_NS: u64 = 500_000_000;

#[derive(Debug, Default)]
pub(in crate::run) struct Contact {
    /// The machines with which each one has exchanged packets.
    peers: BTreeMap<usize, BTreeSet<usize>>,
    /// When load last had contact, in ns.
    latest_ns: Option<u64>,
    /// The tests whose latest execution had none.
    silent: BTreeSet<String>,
    /// Whether tests can reach servers without packets: through a Unix socket, or through the control socket.
    pub has_bypass: bool,
}

impl OwnTests {
    /// Takes packets of a machine, or calls on its disk.
    pub(in crate::run) fn used(&mut self, node: usize, first_ns: u64, last_ns: u64) {
        let is_user = |of: &&mut Execution| {
            of.node == node && of.test.when == When::During && of.begun_ns < last_ns && !of.is_cancelled
        };
        for execution in self.executions.running.values_mut().filter(is_user) {
            let first_ns = first_ns.max(execution.begun_ns);
            let span = execution.contact_ns.get_or_insert((first_ns, last_ns));
            *span = (span.0.min(first_ns), span.1.max(last_ns));
            self.contact.latest_ns = self.contact.latest_ns.max(Some(last_ns));
        }
    }
}

impl Conductor<'_> {
    /// Whether the executor has to report packets. A crash state has its fault within a call of the program.
    pub(crate) fn tracks_test_traffic(&self) -> bool {
        self.layout.tests.iter().any(|test| test.when == When::During) && !self.task.plan.surroundings.closed_loop
    }

    pub(in crate::run) fn exchanged(&mut self, exchanges: &[Exchange]) {
        for exchange @ &Exchange { from, to, first_ns, last_ns } in exchanges {
            self.join_clusters(exchange);
            for (node, peer) in [(from, to), (to, from)] {
                self.own_tests.contact.peers.entry(node).or_default().insert(peer);
                self.own_tests.used(node, first_ns, last_ns);
                self.had_packets(node, first_ns, last_ns);
            }
        }
    }

    /// Whether a test may use the system unseen, or shares its machine's packets with other programs.
    pub(in crate::run) fn is_unseen(&self, of: &Execution) -> bool {
        let role = &self.layout.roles[self.layout.role_of(of.node)];
        let has_servers = self.layout.roles.iter().any(|role| role.has_daemons);
        role.has_daemons
            || role.serves
            || of.test.is_unseen
            || of.is_suite
            || self.scripts.has_faults()
            || of.contact_ns.is_none() && (self.own_tests.contact.has_bypass || !has_servers)
    }

    /// Whether a scene that has waited since this time waits on, because load has yet to use the system.
    pub(in crate::run) fn awaits_test_traffic(&self, since_ns: u64) -> bool {
        let load = || self.own_tests.executions.running.values().filter(|of| of.test.when == When::During);
        let has_contact = if self.layout.has_suite {
            self.nodes.iter().any(|node| !node.is_vacant)
        } else {
            self.own_tests.contact.latest_ns.is_some_and(|ns| self.now_ns < ns + RECENT_NS)
                || load().any(|of| of.contact_ns.is_some() || self.is_unseen(of))
        };
        let mut hopeful = self.layout.tests.iter().filter(|test| {
            let role = &self.layout.roles[test.role];
            let is_due = test.manner == Manner::Free
                && role.nodes.iter().all(|node| self.nodes[*node].is_up())
                && !role.has_daemons;
            test.when == When::During
                && !self.own_tests.contact.silent.contains(&test.name)
                && (is_due || load().any(|of| of.test.name == test.name))
        });
        let can_begin = !self.phases.is_in_first_start() && !self.own_tests.turns.is_closed && self.nemesis.is_idle();
        self.tracks_test_traffic()
            && can_begin
            && !has_contact
            && hopeful.any(|test| (self.now_ns - since_ns) / 1_000 < test.limit_us)
    }

    /// Records what an execution has used: its own machine, its servers, and the nodes that those talk to.
    pub(super) fn record_contact(&mut self, of: &Execution) {
        if of.test.when != When::During || !self.tracks_test_traffic() {
            return;
        }
        let mut value = json!({ "node": self.name(of.node), "test": of.test.name });
        let span = if self.is_unseen(of) { Some((of.begun_ns, self.now_ns)) } else { of.contact_ns };
        if let Some((from_ns, until_ns)) = span {
            (value["from_ns"], value["until_ns"]) = (from_ns.into(), until_ns.into());
        }
        if !self.is_unseen(of) {
            let (mut used, mut next) = (BTreeSet::new(), Vec::from_iter(span.map(|_| of.node)));
            while let Some(node) = next.pop() {
                next.extend(
                    self.own_tests.contact.peers.get(&node).filter(|_| !used.contains(&node)).into_iter().flatten(),
                );
                used.insert(node);
            }
            value["nodes"] = used.into_iter().map(|node| self.name(node)).collect();
        }
        match of.contact_ns {
            Some(_) => self.own_tests.contact.silent.remove(&of.test.name),
            None if of.is_suite => false,
            None => self.own_tests.contact.silent.insert(of.test.name.clone()),
        };
        self.recorder.nemesis(Type::Info, "contact", &value);
    }
}
