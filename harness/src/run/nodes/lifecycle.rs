//! Starts nodes, and handles their misbehaviour and their exits.
//!
//! The conductor calls these methods for the executor's events. Each updates the node's state, records the event in the
//! history, and informs the parts of the run that it affects.

use serde_json::json;
use temblor_checkers::header::Crashes;
use temblor_checkers::status::ProcessStatus;
use temblor_workloads::plan::STARTS;

use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::inputs::Misdeed;
use crate::run::nemesis::NodeExit;
use crate::run::nodes::state::Stage;

impl Conductor<'_> {
    /// Starts a node, with its existing files.
    pub(in crate::run) fn start_node(&mut self, node: usize) {
        self.nodes[node].begin(self.now_ns);
        self.fire_event(STARTS, node);
        self.outbox.push(self.nodes[node].start_command(node, self.task.plan));
    }

    /// Handles a node whose process could not be started. That ends the run, unless a fault was restarting the node.
    pub(in crate::run) fn handle_failed_start(&mut self, node: usize, why: &str) {
        self.nodes[node].stage = Stage::Down;
        if !self.with_nemesis(|nemesis, cx| nemesis.on_failed_start(node, why, cx)) {
            let failure = format!("failed to start node {}: {why}", self.name(node));
            self.report.failure.get_or_insert(failure);
            self.end_at_once();
        }
    }

    /// Reports a node's misbehaviour to the user. Only its first one is shown.
    pub(in crate::run) fn report_misbehaviour(&mut self, node: usize, what: String) {
        if !std::mem::replace(&mut self.nodes[node].has_misbehaved, true) {
            if self.is_scripted() {
                self.outbox.push(Command::ShowProgress(format!("{} {what}", self.name(node))));
            }
            self.outbox.push(Command::ExplainMisbehaviour { node, what });
        }
    }

    /// Records a node's misbehaviour, and kills the node.
    pub(in crate::run) fn handle_misbehaviour(&mut self, node: usize, misdeed: Misdeed) {
        let (f, value, what) = match misdeed {
            Misdeed::Silent(reason) => {
                ("silent", json!({ "reason": reason, "requests": 1 }), format!("did not reply: {reason}"))
            }
            Misdeed::Flood(bytes) => {
                let what = format!("wrote {bytes} bytes, more than temblor accepts, so temblor ended it");
                ("flood", json!({ "bytes": bytes }), what)
            }
            Misdeed::Breach(reason) => ("breach", json!({ "reason": reason }), reason),
        };
        self.recorder.node(self.name(node), f, &value);
        self.report_misbehaviour(node, what);
        self.nodes[node].is_killed_for_misbehaving = true;
        self.outbox.push(Command::Kill(node));
    }

    /// Handles the exit of a node, whether or not it was killed.
    pub(in crate::run) fn handle_exit(&mut self, node: usize, status: ProcessStatus, why: Option<String>) {
        self.note_possible_data_loss();
        let is_failed_start = self.is_exit_a_failed_start(node);
        self.nodes[node].unready_ns = self.unready_ns(node);
        self.nodes[node].stage = Stage::Down;

        // Find the fault that has killed the node, or else one of its daemons.
        let killed_by = self.nodes[node].killed_by.take();
        let daemon_killed_by = match killed_by {
            Some(_) => None,
            None => self.with_nemesis(|nemesis, cx| nemesis.blame_killed_daemon(node, cx)),
        };

        let mut value = json!({ "status": status.to_string() });
        let daemon = self.nodes[node].exited_daemon.take();
        let described_status = daemon.as_ref().map_or(status.to_string(), |daemon| format!("{daemon}: {status}"));

        // An exit that no fault explains is misbehaviour.
        if killed_by.is_none()
            && self.nodes[node].impaired_by.is_none()
            && self.cluster().is_member(node)
            && daemon_killed_by.is_none()
        {
            let why = why.map_or(String::new(), |why| format!(": {why}"));
            self.report_misbehaviour(node, format!("exited by itself ({described_status}){why}"));
            self.drop_error_behind_exit(node, daemon.as_deref());
            self.cut_short_for_exit(node);
        }

        // Look for signs of a crash, and list the exit if a fault excuses it.
        self.note_crash_in_join(node, status, &described_status);
        if killed_by.is_none() {
            self.note_crash(node, daemon.as_deref(), status);
            self.note_memory_error_at_exit(node, daemon.as_deref(), status, &mut value);
            if let Some(fault) = self.excusing_disk_fault(node).or(daemon_killed_by.map(|_| "kill-process")) {
                self.list_excused_exit(node, fault, daemon.as_deref(), status);
            }
        }
        if let Some(daemon) = daemon {
            value["process"] = daemon.into();
        }
        self.recorder.node(self.name(node), "exit", &value);

        // Update what the node owes, and end its open requests.
        self.obligations.exited(node);
        if self.task.is_real {
            self.obligations.excuse_unacknowledged(node);
        }
        if self.task.header.crashes == Crashes::Stop {
            self.obligations.exempt(node);
        }
        self.fail_unread(node);
        self.abandon_requests(Some(node), ("crashed", "the node exited before it answered"));

        // The ops of faults and tests must reach the history in this order.
        let exit = NodeExit { node, status, how: &described_status, killed_by, daemon_killed_by };
        self.with_nemesis(|nemesis, cx| nemesis.on_node_exit(&exit, cx));
        self.end_executions(Some(node), "its own machine ended");
        self.with_nemesis(|nemesis, cx| nemesis.after_node_exit(&exit, cx));

        self.retry_steps_of(node);
        if is_failed_start {
            self.record_failed_start(node, &format!("exited during the start ({described_status})"));
        }
    }
}
