//! Runs the nodes' `ready` commands, to see whether a system works again where no request can show that.
//!
//! This happens before a scene and during the drain, and matters for nodes without an adapter. A command is retried
//! until it succeeds, and its success counts until the checks are reset.
//!
//! Callers poll `are_all_ready`, and each command's result comes back to `handle_outcome`. The drain calls
//! `poll_ready_commands` from half time on, and `awaits_readiness` before it ends. A node's role determines whether it
//! has a command (`has_ready`) and an adapter (`serves`).

use std::collections::BTreeMap;

use super::setup::RETRY_NS;
use crate::run::commands::Admin;
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::outcome::Outcome;
use crate::run::outputs::Outputs;
use crate::run::scripts::Scripts;
use crate::run::state::Run;
use crate::testbed::machines::control::CommandId;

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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadyCheck {
    /// The command with this id is running.
    Running(u32),
    /// The command is due at this time, in ns, because it has failed or has not run yet.
    Due(u64),
    Passed,
}

impl Readiness {
    /// Starts the `ready` commands that are due. Returns whether all have succeeded since the last reset.
    pub(crate) fn are_all_ready(&mut self, run: &Run<'_>, nodes: &Nodes, out: &mut Outputs) -> bool {
        let checked_nodes = Vec::from_iter(
            (0..nodes.len()).filter(|node| run.layout.role(*node).has_ready && nodes.is_reachable_member(*node)),
        );

        for node in checked_nodes.iter().copied() {
            let check = self.checks.entry(node).or_insert(ReadyCheck::Due(0));
            if matches!(*check, ReadyCheck::Due(retry_ns) if retry_ns <= run.now_ns) {
                self.command_count += 1;
                let id = self.command_count;
                *check = ReadyCheck::Running(id);
                out.order_machine_command(CommandId::Readiness(id), node, Admin::CheckReady);
            }
        }
        checked_nodes.iter().all(|node| self.checks[node] == ReadyCheck::Passed)
    }

    /// Asks the nodes without an adapter whether they are ready again, since no request would show that one hangs.
    /// Returns those that have not passed the check yet.
    pub(crate) fn poll_ready_commands(
        &mut self,
        run: &Run<'_>,
        nodes: &Nodes,
        scripts: &Scripts,
        out: &mut Outputs,
    ) -> Vec<usize> {
        let mut unready = Vec::from_iter((0..nodes.len()).filter(|node| owes_readiness(*node, run, nodes, scripts)));
        if unready.is_empty() || self.are_all_ready(run, nodes, out) {
            return Vec::new();
        }

        self.first_check_ns.get_or_insert(run.now_ns);
        unready.retain(|node| self.checks[node] != ReadyCheck::Passed);
        unready
    }

    /// Whether a drain that is otherwise over must go on for a `ready` command. After `timeout_ns`, records the nodes
    /// that are still not ready.
    pub(crate) fn awaits_readiness(
        &mut self,
        timeout_ns: u64,
        run: &Run<'_>,
        nodes: &Nodes,
        scripts: &Scripts,
        out: &mut Outputs,
    ) -> bool {
        self.unready_nodes.clear();
        let unready = self.poll_ready_commands(run, nodes, scripts, out);
        if unready.is_empty() {
            return false;
        }

        if self.first_check_ns.is_some_and(|asked_ns| run.now_ns < asked_ns + timeout_ns) {
            return true;
        }

        for node in unready {
            let reason = self.failures.remove(&node).unwrap_or_else(|| "it is still running".to_owned());
            self.unready_nodes.insert(run.task.plan.nodes[node].clone(), reason);
        }
        self.reset(out);
        false
    }

    /// Discards the results of all checks, and cancels the running commands.
    pub(crate) fn reset(&mut self, out: &mut Outputs) {
        for (node, check) in std::mem::take(&mut self.checks) {
            if let ReadyCheck::Running(id) = check {
                out.order_machine_command(CommandId::Readiness(id), node, Admin::Cancel);
            }
        }
    }

    /// Handles the outcome of a command, unless the checks have been reset since it began.
    pub(crate) fn handle_outcome(&mut self, id: u32, outcome: &Outcome, run: &Run<'_>) {
        let Some((node, check)) = self.checks.iter_mut().find(|(_, check)| **check == ReadyCheck::Running(id)) else {
            return;
        };
        match outcome.failure() {
            Some(reason) => {
                *check = ReadyCheck::Due(run.now_ns + RETRY_NS);
                self.failures.insert(*node, reason);
            }
            None => *check = ReadyCheck::Passed,
        }
    }
}

/// Whether a node must pass its `ready` command after the heal: it serves no requests, and the run had faults.
fn owes_readiness(node: usize, run: &Run<'_>, nodes: &Nodes, scripts: &Scripts) -> bool {
    let role = run.layout.role(node);
    let has_faults = !run.task.plan.faults.is_empty() || scripts.has_faults();
    if !role.has_ready || role.serves || !has_faults || run.phases.is_interrupted {
        return false;
    }

    // A node that never got ready after its restart is reported for that, as is one of its processes
    // (`unready_daemon`), so no check is needed then. A disk fault excuses a node that stops.
    let is_up = nodes.is_reachable_member(node) && nodes[node].stage == Stage::Ready;
    is_up && nodes.excusing_disk_fault(node).is_none() && run.phases.unready_daemon.is_none()
}
