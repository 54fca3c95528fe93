//! Runs the nodes' `ready` commands, to see whether a system works again where no request can show that.
//!
//! This happens before a scene and during the drain, and matters for nodes without an adapter. A command is retried
//! until it succeeds, and its success counts until the checks are reset.
//!
//! Callers poll `are_all_ready`, and each command's result comes back to `handle_readiness_outcome`. The drain calls
//! `poll_ready_commands` from half time on, and `awaits_readiness` before it ends. A node's role determines whether it
//! has a command (`has_ready`) and an adapter (`serves`).
//!
//! The state of the checks is `phases.readiness`.

use std::collections::BTreeMap;

use temblor_checkers::table::{CHECKERS, PropertyKind};

use super::setup::RETRY_NS;
use crate::run::commands::Admin;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::outcome::Outcome;
use crate::store::event_logs::judges;
use crate::testbed::machines::control::CommandId;

/// How long the commands get after the heal if the drain must not be extended, in ns.
const SHORT_WAIT_NS: u64 = 2_000_000_000;

/// The readiness checks of the current wait.
#[derive(Debug, Default)]
pub(in crate::run) struct Readiness {
    /// The state of each node's check.
    checks: BTreeMap<usize, ReadyCheck>,
    /// The number of commands so far, which is also the id of the latest.
    command_count: u32,
    /// When the nodes were first asked after the heal, in ns.
    pub first_check_ns: Option<u64>,
    /// How the command last failed at each node.
    failures: BTreeMap<usize, String>,
    /// The nodes that were not ready again at the end of the drain, by their names, each with the reason.
    pub unready_nodes: BTreeMap<String, String>,
    /// When the drain began, in ns. The time to settle counts from there.
    pub drain_begun_ns: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadyCheck {
    /// The command with this id is running.
    Running(u32),
    /// The command is due at this time, in ns, because it has failed or has not run yet.
    Due(u64),
    Passed,
}

impl Conductor<'_> {
    /// Starts the `ready` commands that are due. Returns whether all have succeeded since the last reset.
    pub(in crate::run) fn are_all_ready(&mut self) -> bool {
        let checked_nodes = Vec::from_iter(
            (0..self.nodes.len())
                .filter(|node| self.layout.role(*node).has_ready && self.cluster().is_reachable_member(*node)),
        );

        for node in checked_nodes.iter().copied() {
            let check = self.phases.readiness.checks.entry(node).or_insert(ReadyCheck::Due(0));
            if matches!(*check, ReadyCheck::Due(retry_ns) if retry_ns <= self.now_ns) {
                self.phases.readiness.command_count += 1;
                let id = self.phases.readiness.command_count;
                *check = ReadyCheck::Running(id);
                self.order_machine_command(CommandId::Readiness(id), node, Admin::CheckReady);
            }
        }
        checked_nodes.iter().all(|node| self.phases.readiness.checks[node] == ReadyCheck::Passed)
    }

    /// Asks the nodes without an adapter whether they are ready again, since no request would show that one hangs.
    /// Returns those that have not passed the check yet.
    pub(super) fn poll_ready_commands(&mut self) -> Vec<usize> {
        let mut unready = Vec::from_iter((0..self.nodes.len()).filter(|node| self.owes_readiness(*node)));
        if unready.is_empty() || self.are_all_ready() {
            return Vec::new();
        }

        self.phases.readiness.first_check_ns.get_or_insert(self.now_ns);
        unready.retain(|node| self.phases.readiness.checks[node] != ReadyCheck::Passed);
        unready
    }

    /// Whether a drain that is otherwise over must go on for a `ready` command. Once their time is up, records the
    /// nodes that are still not ready.
    pub(super) fn awaits_readiness(&mut self) -> bool {
        self.phases.readiness.unready_nodes.clear();
        let unready = self.poll_ready_commands();
        if unready.is_empty() {
            return false;
        }

        // Wait for a node's start-up time plus the time to settle, but only briefly if liveness may be unmet: whatever
        // arrives during the drain counts as in time, so a long wait would hide that violation.
        let timeout_ns =
            if self.may_owe_liveness() { SHORT_WAIT_NS } else { self.task.ready_ns() + self.task.settle_ns() };
        let readiness = &mut self.phases.readiness;
        if readiness.first_check_ns.is_some_and(|asked_ns| self.now_ns < asked_ns + timeout_ns) {
            return true;
        }

        for node in unready {
            let reason = readiness.failures.remove(&node).unwrap_or_else(|| "it is still running".to_owned());
            readiness.unready_nodes.insert(self.task.plan.nodes[node].clone(), reason);
        }
        self.reset_readiness_checks();
        false
    }

    /// Whether a liveness property may still be unmet. That is assumed if it is judged from logs, whose contents the
    /// conductor does not see.
    fn may_owe_liveness(&self) -> bool {
        // `recovers` (nodes get ready and serve again after the heal) is left out, since `has_recovered` tracks it.
        let mut liveness =
            CHECKERS.iter().filter(|checker| checker.kind == PropertyKind::Liveness && checker.name != "recovers");
        // `judges` says whether a property is checked in this run.
        let is_unobservable =
            self.is_settling_unobservable() && liveness.any(|checker| judges(self.task.header, checker.name));
        is_unobservable || !self.obligations.are_met() || !self.has_recovered()
    }

    /// Whether a node must pass its `ready` command after the heal: it serves no requests, and the run had faults.
    fn owes_readiness(&self, node: usize) -> bool {
        let role = self.layout.role(node);
        let has_faults = !self.task.plan.faults.is_empty() || self.scripts.has_faults();
        if !role.has_ready || role.serves || !has_faults || self.phases.is_interrupted {
            return false;
        }

        // A node that never got ready after its restart is reported for that, as is one of its processes
        // (`unready_daemon`), so no check is needed then. A disk fault excuses a node that stops.
        let is_up = self.cluster().is_reachable_member(node) && self.nodes[node].stage == Stage::Ready;
        is_up && self.excusing_disk_fault(node).is_none() && self.phases.unready_daemon.is_none()
    }

    /// Discards the results of all checks, and cancels the running commands.
    pub(in crate::run) fn reset_readiness_checks(&mut self) {
        for (node, check) in std::mem::take(&mut self.phases.readiness.checks) {
            if let ReadyCheck::Running(id) = check {
                self.order_machine_command(CommandId::Readiness(id), node, Admin::Cancel);
            }
        }
    }

    /// Handles the outcome of a command, unless the checks have been reset since it began.
    pub(in crate::run) fn handle_readiness_outcome(&mut self, id: u32, outcome: &Outcome) {
        let readiness = &mut self.phases.readiness;
        let Some((node, check)) = readiness.checks.iter_mut().find(|(_, check)| **check == ReadyCheck::Running(id))
        else {
            return;
        };
        match outcome.failure() {
            Some(reason) => {
                *check = ReadyCheck::Due(self.now_ns + RETRY_NS);
                readiness.failures.insert(*node, reason);
            }
            None => *check = ReadyCheck::Passed,
        }
    }
}
