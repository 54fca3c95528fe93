//! Whether a system without requests works again, before a scene and after the heal: the `ready` command of each running node has to succeed.

use std::collections::BTreeMap;

use temblor_checkers::table::{CHECKERS, PropertyKind};

use super::setup::{RETRY_NS, failure};
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::order::{Admin, Outcome};
use crate::store::event_logs::judges;
use crate::testbed::machines::control::JobId;

/// How long the commands get after the heal if the drain must not be extended, in ns.
const SHORT_WAIT_NS: u64 = 2_000_000_000;

/// The commands of one wait, by their nodes.
#[derive(Debug, Default)]
pub(in crate::run) struct Readiness {
    nodes: BTreeMap<usize, Check>,
    count: u32,
    /// When the nodes were first asked after the heal, in ns.
    pub asked_ns: Option<u64>,
    /// How the command last failed at each node.
    failures: BTreeMap<usize, String>,
    /// The nodes that were not ready again at the end of the drain, by their names, each with the reason.
    pub unready: BTreeMap<String, String>,
    /// When the drain began, in ns. The time to settle counts from there.
    pub drain_ns: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    Running(u32),
    /// It is tried again then, in ns.
    Failed(u64),
    Passed,
}

impl Conductor<'_> {
    /// Whether all have succeeded since they were last forgotten. Begins those that are due.
    pub(in crate::run) fn are_all_ready(&mut self) -> bool {
        let is_asked =
            |node: &usize| self.layout.roles[self.layout.role_of(*node)].has_ready && self.cluster().is_reached(*node);
        let asked = Vec::from_iter((0..self.nodes.len()).filter(is_asked));
        for node in asked.iter().copied() {
            let check = self.phases.readiness.nodes.entry(node).or_insert(Check::Failed(0));
            if matches!(*check, Check::Failed(retry_ns) if retry_ns <= self.now_ns) {
                self.phases.readiness.count += 1;
                let id = self.phases.readiness.count;
                *check = Check::Running(id);
                self.order_job(JobId::Readiness(id), node, Admin::CheckReady);
            }
        }
        asked.iter().all(|node| self.phases.readiness.nodes[node] == Check::Passed)
    }

    /// Asks the nodes without an adapter whether they are ready again, since no request would show that one hangs. Returns those
    /// that have not said so yet.
    pub(super) fn ask_readiness_again(&mut self) -> Vec<usize> {
        let mut owing = Vec::from_iter((0..self.nodes.len()).filter(|node| self.owes_readiness(*node)));
        if owing.is_empty() || self.are_all_ready() {
            return Vec::new();
        }

        self.phases.readiness.asked_ns.get_or_insert(self.now_ns);
        owing.retain(|node| self.phases.readiness.nodes[node] != Check::Passed);
        owing
    }

    /// Whether a drain that is otherwise over has to go on for those nodes.
    pub(super) fn awaits_readiness(&mut self) -> bool {
        self.phases.readiness.unready.clear();
        let owing = self.ask_readiness_again();
        if owing.is_empty() {
            return false;
        }

        // What arrives during the drain is in time, so a long wait would hide a violation of liveness.
        let patience_ns =
            if self.may_owe_liveness() { SHORT_WAIT_NS } else { self.task.ready_ns() + self.task.bound_ms * 1_000_000 };
        let readiness = &mut self.phases.readiness;
        if readiness.asked_ns.is_some_and(|asked_ns| self.now_ns < asked_ns + patience_ns) {
            return true;
        }

        for node in owing {
            let reason = readiness.failures.remove(&node).unwrap_or_else(|| "it is still running".to_owned());
            readiness.unready.insert(self.task.plan.nodes[node].clone(), reason);
        }
        self.forget_readiness();
        false
    }

    /// Whether something may be overdue. The conductor does not see what logs owe.
    fn may_owe_liveness(&self) -> bool {
        let mut liveness =
            CHECKERS.iter().filter(|checker| checker.kind == PropertyKind::Liveness && checker.name != "recovers");
        let is_unseen = self.settles_unseen() && liveness.any(|checker| judges(self.task.header, checker.name));
        is_unseen || !self.obligations.met() || !self.has_recovered()
    }

    fn owes_readiness(&self, node: usize) -> bool {
        let role = self.layout.role(node);
        let has_faults = !self.task.plan.faults.is_empty() || self.scripts.has_faults();
        if !role.has_ready || role.serves || !has_faults || self.phases.is_interrupted {
            return false;
        }

        // A node that has not got ready since its restart is judged by that, and a fault of its disk lets a node stop.
        let is_up = self.cluster().is_reached(node) && self.nodes[node].stage == Stage::Ready;
        is_up && self.disk_excuse(node).is_none() && self.phases.unready_daemon.is_none()
    }

    /// Forgets what they have shown, and ends those that are running.
    pub(in crate::run) fn forget_readiness(&mut self) {
        for (node, check) in std::mem::take(&mut self.phases.readiness.nodes) {
            if let Check::Running(id) = check {
                self.order_job(JobId::Readiness(id), node, Admin::Cancel);
            }
        }
    }

    /// Handles the outcome of a command, unless it has been forgotten.
    pub(in crate::run) fn checked_readiness(&mut self, id: u32, outcome: &Outcome) {
        let readiness = &mut self.phases.readiness;
        let Some((node, check)) = readiness.nodes.iter_mut().find(|(_, check)| **check == Check::Running(id)) else {
            return;
        };
        match failure(outcome) {
            Some(reason) => {
                *check = Check::Failed(self.now_ns + RETRY_NS);
                readiness.failures.insert(*node, reason);
            }
            None => *check = Check::Passed,
        }
    }
}
