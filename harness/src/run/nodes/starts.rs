//! Tracks how far each node has got with its start, and shows the user why one takes long.

use serde_json::json;

use super::Nodes;
use super::state::Stage;
use crate::run::commands::Command;
use crate::run::outputs::Outputs;
use crate::run::phases::setup::SHOW_FAILURE_AFTER_NS;
use crate::run::state::Run;

impl Nodes {
    /// Records the start of a node in the history, with its version if the run has several.
    pub(in crate::run) fn record_start(&self, node: usize, run: &Run<'_>, out: &mut Outputs) {
        let mut value = json!({ "incarnation": self.states[node].incarnation });
        if !run.task.header.versions.is_empty() {
            value["version"] = json!(if self.states[node].is_upgraded { "new" } else { "old" });
        }
        out.recorder.node(run.name(node), "start", &value);
    }

    /// Records a failure of a starting node's `ready` command, and shows it to the user if the first start is slow.
    pub(in crate::run) fn handle_failed_check(
        &mut self,
        node: usize,
        failure: String,
        run: &Run<'_>,
        out: &mut Outputs,
    ) {
        let name = run.name(node);
        let state = &mut self.states[node];
        let is_slow = state.incarnation == 1 && run.now_ns.saturating_sub(state.started_ns) >= SHOW_FAILURE_AFTER_NS;

        // The failure is shown once, and again when ports open: they may show that the check has the wrong one.
        let has_new_ports = lists_open_ports(&failure) && !state.failed_check.as_deref().is_some_and(lists_open_ports);
        let is_worth_showing = !state.is_failed_check_shown || has_new_ports;
        if is_slow && is_worth_showing {
            state.is_failed_check_shown = true;
            out.outbox.push(Command::ShowProgress(format!("{name} is not ready yet: {failure}")));
        }
        state.failed_check = Some(failure);
    }

    /// The running nodes that have not answered `init`.
    pub(in crate::run) fn starting_nodes(&self) -> impl Iterator<Item = usize> {
        (0..self.states.len()).filter(|node| self.states[*node].stage == Stage::Starting)
    }

    /// The members that should be ready, and are not.
    pub(in crate::run) fn unready_nodes(&self, run: &Run<'_>) -> Vec<usize> {
        let must_be_ready = |node: usize| run.phases.has_heal_begun && self.is_member(node) && !self.is_left_out(node);
        (0..self.states.len()).filter(|node| must_be_ready(*node) && self.states[*node].stage != Stage::Ready).collect()
    }

    /// How long a node has been trying to get ready, in ns; 0 if it is ready. If faults have restarted it meanwhile,
    /// this is its longest attempt.
    pub(in crate::run) fn unready_ns(&self, node: usize, run: &Run<'_>) -> u64 {
        let state = &self.states[node];
        match state.stage {
            Stage::Ready => 0,
            Stage::Starting => state.unready_ns.max(run.now_ns.saturating_sub(state.started_ns)),
            _ => state.unready_ns,
        }
    }

    /// Records the latest error in the logs of a node that is not ready.
    pub(in crate::run) fn set_last_error(&mut self, node: usize, error: Option<String>) {
        self.states[node].error = self.states[node].refusal.clone().or(error);
    }

    /// Whether a restarted node still has to get ready.
    pub(in crate::run) fn awaits_restart(&self, run: &Run<'_>) -> bool {
        (0..self.states.len()).any(|node| self.is_restarting(node, run) && self.is_reachable_member(node))
    }

    /// Whether a node is starting again, so that its silence is judged as a failure to recover.
    pub(in crate::run) fn is_restarting(&self, node: usize, run: &Run<'_>) -> bool {
        run.must_recover() && self.states[node].stage == Stage::Starting && self.states[node].incarnation > 1
    }

    /// Shows the user the addresses of the ready nodes, as the script begins.
    pub(in crate::run) fn announce_cluster(&self, run: &Run<'_>, out: &mut Outputs) {
        let ready = (0..self.states.len()).filter(|node| self.states[*node].stage == Stage::Ready);
        let addresses =
            Vec::from_iter(ready.map(|at| format!("{} {}", run.name(at), crate::testbed::machines::address(at))));
        out.outbox.push(Command::ShowProgress(format!("up: {}", addresses.join(", "))));
    }
}

fn lists_open_ports(failure: &str) -> bool {
    failure.contains("; open TCP ports")
}
