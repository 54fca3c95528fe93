//! Records the misbehaviour of nodes, and their exits.

use serde_json::json;

use super::Nodes;
use crate::run::commands::Command;
use crate::run::inputs::Misdeed;
use crate::run::nemesis::NodeExit;
use crate::run::nodes::state::Stage;
use crate::run::outputs::Outputs;
use crate::run::state::Run;

impl Nodes {
    /// Reports a node's misbehaviour to the user. Only its first one is shown.
    pub(in crate::run) fn report_misbehaviour(&mut self, node: usize, what: String, run: &Run<'_>, out: &mut Outputs) {
        if !std::mem::replace(&mut self.states[node].has_misbehaved, true) {
            if run.is_scripted() {
                out.outbox.push(Command::ShowProgress(format!("{} {what}", run.name(node))));
            }
            out.outbox.push(Command::ExplainMisbehaviour { node, what });
        }
    }

    /// Records a node's misbehaviour, and kills the node.
    pub(in crate::run) fn handle_misbehaviour(
        &mut self,
        node: usize,
        misdeed: Misdeed,
        run: &Run<'_>,
        out: &mut Outputs,
    ) {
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
        out.recorder.node(run.name(node), f, &value);
        self.report_misbehaviour(node, what, run, out);
        self.states[node].is_killed_for_misbehaving = true;
        out.outbox.push(Command::Kill(node));
    }

    /// Marks a node as down. Returns the fault that has killed it, if one has.
    pub(in crate::run) fn mark_down(&mut self, node: usize, run: &Run<'_>) -> Option<u32> {
        self.states[node].unready_ns = self.unready_ns(node, run);
        self.states[node].stage = Stage::Down;
        self.states[node].killed_by.take()
    }

    /// Records the exit of a node, and lists it if a fault excuses it. Returns whether it may decide the verdict, so
    /// that the rest of the plan could show nothing more.
    pub(in crate::run) fn record_exit(
        &mut self,
        exit: &NodeExit<'_>,
        why: Option<String>,
        run: &Run<'_>,
        out: &mut Outputs,
    ) -> bool {
        let NodeExit { node, status, how, killed_by, daemon_killed_by } = *exit;
        let daemon = self.states[node].exited_daemon.take();
        let mut value = json!({ "status": status.to_string() });

        // An exit that no fault explains is misbehaviour.
        let is_unexplained = killed_by.is_none()
            && self.states[node].impaired_by.is_none()
            && self.is_member(node)
            && daemon_killed_by.is_none();
        if is_unexplained {
            let why = why.map_or(String::new(), |why| format!(": {why}"));
            self.report_misbehaviour(node, format!("exited by itself ({how}){why}"), run, out);
            self.drop_error_behind_exit(node, daemon.as_deref(), run);
        }

        // Look for signs of a crash.
        if killed_by.is_none() {
            self.note_crash(node, daemon.as_deref(), status);
            self.note_memory_error_at_exit(node, daemon.as_deref(), status, &mut value, run);
            if let Some(fault) = self.excusing_disk_fault(node).or(daemon_killed_by.map(|_| "kill-process")) {
                self.list_excused_exit(node, fault, daemon.as_deref(), status, run);
            }
        }
        let mut has_failed_to_join = false;
        if self.is_joining_unimpaired(node) && status.crash_signal().is_some() {
            has_failed_to_join = self.record_crash_in_join(node, how, run, out);
        }
        if let Some(daemon) = daemon {
            value["process"] = daemon.into();
        }
        out.recorder.node(run.name(node), "exit", &value);
        is_unexplained || has_failed_to_join
    }
}
