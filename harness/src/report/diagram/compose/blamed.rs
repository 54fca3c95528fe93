//! Finds the rows of the faults that a diagnosis blames. These are drawn even if they ended long before the witness
//! began.
//!
//! The draft asks this while it chooses the rows of ops and faults. Nothing here changes the draft.

use super::super::evidence::OpMeaning;
use super::{DiagramDraft, RowSource};

impl DiagramDraft<'_> {
    /// The faults that have rows, as positions in `history.faults`.
    pub(super) fn drawn_faults(&self) -> Vec<usize> {
        let fault_id_of = |source: RowSource| match source {
            RowSource::Begin(at) | RowSource::End(at) => Some(self.history.faults[at].id),
            RowSource::Op(at) => self.killing_fault(&self.history.ops()[at]).map(|fault| fault.id),
            RowSource::Leaves(at) | RowSource::Arrives(at) => self.drawn_frames[at].fault,
            RowSource::Joined => None,
        };
        let ids = Vec::from_iter(self.entries.iter().filter_map(|entry| fault_id_of(entry.source)));
        (0..self.history.faults.len()).filter(|at| ids.contains(&self.history.faults[*at].id)).collect()
    }

    /// Whether an op is a node's exit that a blamed fault caused, or the start after that exit.
    pub(super) fn is_caused_by_blamed_fault(&self, at: usize) -> bool {
        let ops = self.history.ops();
        let is_exit = |op: &&super::RelevantOp| op.node == ops[at].node && matches!(op.what, OpMeaning::Exits(_));
        let exit = match ops[at].what {
            OpMeaning::Exits(_) => Some(&ops[at]),
            OpMeaning::Starts(_) => ops[..at].iter().rfind(is_exit),
            _ => None,
        };
        let fault = exit.and_then(|exit| self.killing_fault(exit));
        fault.is_some_and(|fault| self.blamed.iter().any(|at| self.history.faults[*at].id == fault.id))
    }
}
