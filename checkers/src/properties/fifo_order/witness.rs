//! Explains a violation of FIFO order, in which a node delivered a message ahead of an earlier one of the same sender.
//!
//! The checker records only an [`Inversion`] while it reads the history. At the end, that becomes a [`Proof`] for the
//! user.

use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;
use crate::ledger::streams::Reporting;
use crate::op::{Message, Node};
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::HistoryEnd;

/// `node` delivered `early` too early: without `late`, which was broadcast before it.
pub(super) struct Inversion {
    pub node: Node,
    pub early: Id,
    /// When the node delivered `early`.
    pub early_at: Moment,
    pub late: Id,
    /// When the node delivered `late`, if it did.
    pub late_at: Option<Moment>,
    /// The message that an earlier violation already blamed, if any: `late` for being skipped or, if the system may
    /// skip messages, `early` for overtaking another.
    pub already_reported: Option<Id>,
}

impl Inversion {
    /// Builds the witness: first the order at the sender, then the deliveries that contradict it.
    pub(super) fn into_proof(self, end: &HistoryEnd<'_>) -> Proof {
        let early_number = end.ledger.messages.get(self.early).number;
        let late_number = end.ledger.messages.get(self.late).number;
        let sender = end.ledger.messages.get(self.late).sender;
        let early = end.message(self.early);
        let late = end.message(self.late);
        let node = end.name(self.node);

        let mut cited_ops = order_at_the_sender(early_number, late_number, end.ledger.stream(sender).reporting);
        cited_ops.push(CitedOp::delivery(
            self.early_at,
            node,
            early_number,
            format!("{node} has not delivered {late} yet"),
        ));
        if let Some(at) = self.late_at {
            cited_ops.push(CitedOp::delivery(at, node, late_number, "too late"));
        }

        let consequence_of = match self.already_reported {
            Some(id) if id == self.late => Some(format!("{node} skipped {late}")),
            Some(_) => Some(format!("{node} delivered {early} too early")),
            None => None,
        };
        Proof {
            sentence: self.sentence(sender, end),
            cited_ops,
            nodes: vec![self.node, sender],
            messages: vec![early_number, late_number],
            shape: if self.late_at.is_some() { "swap" } else { "gap" },
            consequence_of,
        }
    }

    /// States the violation in one sentence.
    fn sentence(&self, sender: Node, end: &HistoryEnd<'_>) -> String {
        let early = end.message(self.early);
        let late = end.message(self.late);
        let node = end.name(self.node);
        let sender_name = end.name(sender);
        let why = match end.ledger.stream(sender).reporting {
            Reporting::Reports => format!("though {sender_name} broadcast {late} first"),
            Reporting::Silent | Reporting::Unknown => {
                format!("though {sender_name} acknowledged {late} before {early} was requested")
            }
        };

        if self.late_at.is_some() {
            format!("{node} delivered {early} before {late}, {why}")
        } else if end.ledger.logs.gaps.is_after(self.node, 0)
            || end.ledger.nodes.get(self.node).has_ever_delivered(self.late)
        {
            // "Never" would claim too much: the node's log may lack lines (after line 0, so anywhere), or the node
            // delivered the message at some point, perhaps before a restart.
            format!("{node} skipped {late} and delivered {early}, {why}")
        } else {
            // This says "the new n1" or "an earlier n1" if several nodes have had the name.
            let node = end.distinct_name(self.node);
            // `conflict_caveat` is empty unless the node reported the message at a log position that already held
            // another.
            let conflict_caveat = end.except_in_conflict(&[self.node], self.late);
            format!("{node} delivered {early} but never {late}{conflict_caveat}, {why}")
        }
    }
}

/// The ops that prove that `late` comes before `early`: the two broadcasts if the sender reports them, or else the
/// acknowledgement of one and the client's later request for the other.
fn order_at_the_sender(early: Message, late: Message, reporting: Reporting) -> Vec<CitedOp> {
    let first = format!("m{late} comes before m{early}");
    let second = format!("after m{late}, so m{late} must come first everywhere");
    match reporting {
        Reporting::Reports => {
            vec![CitedOp::find(OpRef::Broadcast(late), first), CitedOp::find(OpRef::Broadcast(early), second)]
        }
        Reporting::Silent | Reporting::Unknown => {
            vec![CitedOp::find(OpRef::Acknowledgement(late), first), CitedOp::find(OpRef::Request(early), second)]
        }
    }
}
