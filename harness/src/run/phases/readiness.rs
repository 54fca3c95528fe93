//! Whether a system without requests works again before a scene: the `ready` command of each running node has to succeed.

use std::collections::BTreeMap;

use super::setup::{RETRY_NS, failure};
use crate::run::conductor::Conductor;
use crate::run::order::{Admin, Outcome};
use crate::testbed::machines::control::JobId;

/// The commands of one wait, by their nodes.
#[derive(Debug, Default)]
pub(in crate::run) struct Readiness {
    nodes: BTreeMap<usize, Check>,
    count: u32,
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
        if let Some(check) = self.phases.readiness.nodes.values_mut().find(|check| **check == Check::Running(id)) {
            *check = failure(outcome).map_or(Check::Passed, |_| Check::Failed(self.now_ns + RETRY_NS));
        }
    }
}
