//! Handles the nodes in the plan's `faulty` list, which the heal leaves out.
//!
//! This tests that the others recover without them. Faulty nodes are not restarted, and those that are running are cut
//! off. The run does not wait for their obligations.
//!
//! If the plan has `faulty_return`, they come back once the others have been read and compared. The system is then
//! healed, given time to settle, and read a second time. The final writes wait until then, because they would repair a
//! damaged copy.

use temblor_checkers::header::Crashes;

use super::drain::DrainResult;
use super::recovery::Recovery;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::state::Run;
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
    /// Whether the nodes return, unless the remaining checks of the others fail.
    pub(crate) fn is_return_due(&self) -> bool {
        self.absence == Absence::ReturnDue
    }

    pub(crate) fn mark_returned(&mut self) {
        self.absence = Absence::Returned;
    }

    pub(crate) fn have_returned(&self) -> bool {
        self.absence == Absence::Returned
    }

    /// Decides whether the faulty nodes return, now that the others have been read.
    pub(crate) fn decide_return(
        &mut self,
        drain_result: &DrainResult,
        run: &Run<'_>,
        nodes: &Nodes,
        nemesis: &Nemesis,
        recovery: &Recovery,
    ) {
        if !nodes.absent_nodes().is_empty() {
            self.absence = reason_to_stay_out(drain_result, run, nodes, nemesis, recovery)
                .map_or(Absence::ReturnDue, Absence::Permanent);
        }
    }

    /// Whether a node that has returned is not ready yet.
    pub(crate) fn awaits_returned_node(&self, run: &Run<'_>, nodes: &Nodes) -> bool {
        self.have_returned() && nodes.awaits_restart(run)
    }

    /// Adds a note on what became of the faulty nodes, if the system is a real one.
    pub(crate) fn note_faulty_nodes(&self, run: &Run<'_>, out: &mut Outputs) {
        if !run.task.is_real {
            return;
        }
        let outcome = match self.absence {
            Absence::Pending => return,
            Absence::Permanent(why) => format!("was not checked in the end: {why}"),
            Absence::ReturnDue => "was not checked in the end: the other nodes did not pass their checks".to_owned(),
            Absence::Returned => "returned after the other nodes had been checked without it".to_owned(),
        };
        for name in &run.task.plan.faulty {
            out.notes.push(format!("{name} was left out of the heal, and {outcome}"));
        }
    }
}

/// Why the faulty nodes must stay out, if they must. `drain_result` is the result of the others' final reads.
fn reason_to_stay_out(
    drain_result: &DrainResult,
    run: &Run<'_>,
    nodes: &Nodes,
    nemesis: &Nemesis,
    recovery: &Recovery,
) -> Option<&'static str> {
    if !run.task.plan.surroundings.faulty_return {
        return Some("the plan has `faulty` without `faulty_return`");
    }
    if run.task.header.checker.is_some() || !run.layout.tests.is_empty() {
        return Some("your own checks expect a single ending");
    }
    if run.phases.is_interrupted {
        return Some("the run was interrupted");
    }
    // `Ok` means that the run can be judged. Otherwise something is still missing, and overload may be the reason.
    if drain_result.kind != Type::Ok {
        return Some("the host or a node was overloaded");
    }

    // `owes_write`: the system has yet to serve a write after the heal.
    let are_ready = nemesis.is_idle() && nodes.unready_nodes(run).is_empty() && run.phases.unready_daemon.is_none();
    if !are_ready || recovery.owes_write {
        return Some("the other nodes did not recover");
    }
    if lacks_logged_leader(run, nodes) {
        return Some("the other nodes showed no leader");
    }
    nodes.absent_nodes().into_iter().find_map(|node| reason_against_return_of(node, run, nodes))
}

/// Why a faulty node would not count as correct after its return.
fn reason_against_return_of(node: usize, run: &Run<'_>, nodes: &Nodes) -> Option<&'static str> {
    let state = &nodes[node];
    if run.task.header.crashes == Crashes::Stop && (!state.is_up() || state.incarnation > 1) {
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
fn lacks_logged_leader(run: &Run<'_>, nodes: &Nodes) -> bool {
    if !judges(run.task.header, "eventual-leadership") || !run.guarantees.logs.contains_key("leader") {
        return false;
    }
    nodes.lacks_reachable_leader()
}
