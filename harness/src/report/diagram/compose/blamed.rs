//! The rows of the faults that a diagnosis blames. Those are drawn even if they were over long before the witness began.

use super::super::evidence::OpMeaning;
use super::{Draft, Origin};

impl Draft<'_> {
    /// The faults that have rows, as positions in [`Evidence::faults`].
    pub(super) fn drawn_faults(&self) -> Vec<usize> {
        let of_row = |origin: Origin| match origin {
            Origin::Begin(at) | Origin::End(at) => Some(self.evidence.faults[at].id),
            Origin::Op(at) => self.ended_by(&self.evidence.seen[at]).map(|fault| fault.id),
            Origin::Leaves(at) | Origin::Arrives(at) => self.passages[at].fault,
            Origin::Joined => None,
        };
        let ids = Vec::from_iter(self.entries.iter().filter_map(|entry| of_row(entry.origin)));
        (0..self.evidence.faults.len()).filter(|at| ids.contains(&self.evidence.faults[*at].id)).collect()
    }

    /// Whether an op is the end of a node by one of the faults that have to be drawn, or the start after that.
    pub(super) fn is_of_blamed(&self, at: usize) -> bool {
        let seen = &self.evidence.seen;
        let is_exit = |of: &&super::RelevantOp| of.node == seen[at].node && matches!(of.what, OpMeaning::Exits(_));
        let exit = match seen[at].what {
            OpMeaning::Exits(_) => Some(&seen[at]),
            OpMeaning::Starts(_) => seen[..at].iter().rfind(is_exit),
            _ => None,
        };
        let fault = exit.and_then(|exit| self.ended_by(exit));
        fault.is_some_and(|fault| self.blamed.iter().any(|at| self.evidence.faults[*at].id == fault.id))
    }
}
