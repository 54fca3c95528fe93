//! Gives each row of the finished diagram its [`RowKind`], from the op or the fault that it shows.
//!
//! The draft calls this last, once its rows (`entries`) are final. Nothing here changes the draft.

use temblor_checkers::steps::Actor;
use temblor_workloads::faults::{self, FaultEntry};

use super::super::evidence::{OpMeaning, RelevantOp};
use super::super::faults::FaultSpan;
use super::super::row_kind::RowKind;
use super::{DiagramDraft, RowSource};

impl DiagramDraft<'_> {
    pub(super) fn row_kind(&self, source: RowSource) -> RowKind {
        match source {
            RowSource::Op(at) => self.kind_of_op(&self.history.ops()[at]),
            RowSource::Begin(at) => self.kind_of_fault(&self.history.faults[at]),
            RowSource::End(_) | RowSource::Leaves(_) | RowSource::Arrives(_) | RowSource::Joined => RowKind::Other,
        }
    }

    fn kind_of_op(&self, op: &RelevantOp) -> RowKind {
        if let Some(fault) = self.killing_fault(op) {
            return kind_of_exit(fault);
        }
        let step = self.witness.steps.iter().find(|step| step.index == op.index);
        match (&op.what, step) {
            (OpMeaning::Other(name), None) => RowKind::Event { name: name.clone() },
            (OpMeaning::Client(_), Some(step)) if matches!(step.actor(), Actor::Client(_)) => {
                RowKind::Client { what: step.what.clone(), server: None }
            }
            _ => RowKind::Other,
        }
    }

    fn kind_of_fault(&self, fault: &FaultSpan) -> RowKind {
        let nodes = &self.history.nodes;
        if fault.is_action() {
            let place = fault.node.map_or(String::new(), |node| format!(" ran on {}", nodes[node]));
            let summary = format!("{}{place}", fault.name());
            return RowKind::Action { name: fault.action.clone(), summary, result: fault.result.clone() };
        }
        match fault.begin_clause(nodes) {
            Some(effect) => RowKind::Fault { name: fault.name(), place: effect },
            None if fault.links.is_empty() => {
                RowKind::Fault { name: fault.name() + &fault.aim_suffix(), place: String::new() }
            }
            None => RowKind::Fault { name: fault.name(), place: fault.place(nodes, &self.lanes) + &fault.aim_suffix() },
        }
    }
}

/// The kind of a node's exit that this fault has caused.
fn kind_of_exit(fault: &FaultSpan) -> RowKind {
    let is_kill_or_shutdown = ["kill", "shutdown"].contains(&fault.f.as_str());
    // A node that stops for an upgrade or a change of members is not killed.
    if fault.changes_cluster && !is_kill_or_shutdown {
        return RowKind::Other;
    }
    // Of the faults that need machines, only those of disks kill a node.
    let is_disk_fault = faults::find(&fault.f).is_some_and(FaultEntry::is_disk_or_clock_fault);
    RowKind::Kill { has_separate_sentence: is_disk_fault && fault.damage.is_empty() }
}
