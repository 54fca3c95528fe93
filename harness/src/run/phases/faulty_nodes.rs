//! Handles the nodes in the plan's `faulty` list, which the heal leaves out.
//!
//! This tests that the others recover without them. Faulty nodes are not restarted, and those that are running are cut
//! off. The run does not wait for their obligations.
//!
//! If the plan has `faulty_return`, they come back once the others have been read and compared. The system is then
//! healed, given time to settle, and read a second time. The final writes wait until then, because they would repair a
//! damaged copy.
//!
//! The conductor calls `leave_faulty_nodes_out` as the heal begins, `stop_awaiting_faulty_nodes` as it ends,
//! `decide_return` after the final reads, `bring_back_faulty_nodes` if they return, and `note_faulty_nodes` at the end.

use serde_json::{Value, json};
use temblor_checkers::header::Crashes;

use super::Phase;
use super::closing::DrainResult;
use super::final_reads::FinalReads;
use crate::run::conductor::Conductor;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::state::Stage;
use crate::run::recorder::Type;
use crate::store::event_logs::judges;

/// The state of the plan's faulty nodes after the main phase.
#[derive(Debug, Default)]
pub(in crate::run) struct FaultyNodes {
    absence: Absence,
}

/// Whether the faulty nodes return.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Absence {
    /// The other nodes have not been read yet.
    #[default]
    Pending,
    /// The faulty nodes stay out, for this reason.
    Permanent(&'static str),
    /// The faulty nodes return, unless the remaining checks of the others fail.
    ReturnDue,
    /// The faulty nodes have returned.
    Returned,
}

impl FaultyNodes {
    pub fn have_returned(&self) -> bool {
        self.absence == Absence::Returned
    }
}

impl Conductor<'_> {
    /// Ends the main phase: from now on, nothing reaches the plan's faulty nodes.
    pub(super) fn leave_faulty_nodes_out(&mut self) {
        // `absent_nodes` is empty until this is set.
        self.phases.has_heal_begun = true;
        if self.absent_nodes().iter().any(|node| self.nodes[*node].is_up()) {
            self.with_nemesis(Nemesis::cut_off_faulty);
        }
    }

    /// Stops waiting for the faulty nodes. Returns the value for the history.
    pub(super) fn stop_awaiting_faulty_nodes(&mut self) -> Value {
        let absent = self.absent_nodes();
        for node in absent.iter().copied() {
            if self.task.plan.surroundings.faulty_return {
                self.obligations.suspend(node);
            } else {
                self.obligations.exempt(node);
            }
            // End the node's open requests as `info`, with this error.
            self.abandon_requests(Some(node), ("cut-off", "the node is down or cut off for good"));
        }
        if absent.is_empty() { json!({}) } else { json!({ "faulty": self.task.plan.faulty }) }
    }

    /// Decides whether the faulty nodes return, now that the others have been read.
    pub(super) fn decide_return(&mut self, drain_result: &DrainResult) {
        if !self.absent_nodes().is_empty() {
            self.phases.faulty.absence =
                self.reason_to_stay_out(drain_result).map_or(Absence::ReturnDue, Absence::Permanent);
        }
    }

    /// Why the faulty nodes must stay out, if they must. `drain_result` is the result of the others' final reads.
    fn reason_to_stay_out(&self, drain_result: &DrainResult) -> Option<&'static str> {
        if !self.task.plan.surroundings.faulty_return {
            return Some("the plan has `faulty` without `faulty_return`");
        }
        if self.task.header.checker.is_some() || !self.layout.tests.is_empty() {
            return Some("your own checks expect a single ending");
        }
        if self.phases.is_interrupted {
            return Some("the run was interrupted");
        }
        // `Ok` means that the run can be judged. Otherwise something is still missing, and overload may be the reason.
        if drain_result.kind != Type::Ok {
            return Some("the host or a node was overloaded");
        }

        // `owes_write`: the system has yet to serve a write after the heal.
        let are_ready =
            self.nemesis.is_idle() && self.unready_nodes().is_empty() && self.phases.unready_daemon.is_none();
        if !are_ready || self.phases.recovery.owes_write {
            return Some("the other nodes did not recover");
        }
        if self.lacks_logged_leader() {
            return Some("the other nodes showed no leader");
        }
        self.absent_nodes().into_iter().find_map(|node| self.reason_against_return_of(node))
    }

    /// Why a faulty node would not count as correct after its return.
    fn reason_against_return_of(&self, node: usize) -> Option<&'static str> {
        let state = &self.nodes[node];
        if self.task.header.crashes == Crashes::Stop && (!state.is_up() || state.incarnation > 1) {
            return Some("the model allows no restart");
        }
        if state.impaired_by.is_some() {
            return Some("a node may stop after a fault of its disk");
        }
        // `kept_down_by` is the fault that would have restarted the node, had the heal not left it out.
        if !state.is_up() && state.kept_down_by.is_none() {
            return Some("a node that exits by itself is not restarted");
        }
        if state.stage == Stage::Starting && state.incarnation == 1 {
            return Some("the first start was not complete");
        }
        None
    }

    /// Whether logs have to show a leader, and show none among the other nodes. Logs may be buffered, so the checker
    /// trusts them only at the very end. An election after the return would hide that the others had no leader.
    fn lacks_logged_leader(&self) -> bool {
        if !judges(self.task.header, "eventual-leadership") || !self.guarantees.logs.contains_key("leader") {
            return false;
        }
        // `leaders` has the latest claim to lead each group of nodes, as its term and its node.
        self.leaders.is_empty() || self.leaders.values().any(|(_, leader)| !self.cluster().is_reachable_member(*leader))
    }

    /// Whether the faulty nodes are going to return.
    pub(in crate::run) fn will_faulty_nodes_return(&self) -> bool {
        // While a return is due, the comparison of the replicas is finished only if they did not agree. The final
        // writes give up if no node serves some key.
        let has_failed = self.phases.replicas.is_finished || self.phases.final_writes.has_given_up;
        self.phases.faulty.absence == Absence::ReturnDue && !has_failed
    }

    /// Reconnects and restarts the faulty nodes, and begins the second heal.
    pub(super) fn bring_back_faulty_nodes(&mut self, drain_result: DrainResult) {
        assert!(self.will_faulty_nodes_return(), "nodes return once");
        let mut value = drain_result.value;
        value["nodes"] = json!(self.task.plan.faulty);
        self.recorder.nemesis(Type::Info, "return", &value);

        for node in self.absent_nodes() {
            self.obligations.resume(node);
            // The node owed no replies while it was away, so its timed-out requests are forgiven.
            self.nodes[node].missed_requests.clear();
        }
        self.phases.faulty.absence = Absence::Returned;

        // The second pass makes its own final reads, and its test writes use new values.
        self.phases.final_reads = FinalReads::default();
        self.phases.probe_rounds += 1;

        self.with_nemesis(Nemesis::bring_back_faulty);
        self.start_measuring_lag();
        self.phases.current = Phase::Healing { until_ns: self.now_ns + self.task.ready_ns(), is_extra_time: false };
    }

    /// Whether a node that has returned is not ready yet.
    pub(super) fn awaits_returned_node(&self) -> bool {
        self.phases.faulty.have_returned() && self.awaits_restart()
    }

    /// Adds a note on what became of the faulty nodes, if the system is a real one.
    pub(super) fn note_faulty_nodes(&mut self) {
        if !self.task.is_real {
            return;
        }
        let outcome = match self.phases.faulty.absence {
            Absence::Pending => return,
            Absence::Permanent(why) => format!("was not checked in the end: {why}"),
            Absence::ReturnDue => "was not checked in the end: the other nodes did not pass their checks".to_owned(),
            Absence::Returned => "returned after the other nodes had been checked without it".to_owned(),
        };
        for name in &self.task.plan.faulty {
            self.report.notes.push(format!("{name} was left out of the heal, and {outcome}"));
        }
    }

    /// The faulty nodes that are currently left out.
    fn absent_nodes(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| self.cluster().is_left_out(*node)).collect()
    }
}
