//! Validity: a correct node delivers its own broadcasts.
//!
//! Hadzilacos and Toueg 1994; Cachin, Guerraoui and Rodrigues 2011, module 3.2, RB1. The other half of BEB1, that every
//! correct node delivers the message too, is agreement. Validity and agreement on messages of correct senders together are
//! best-effort broadcast.
//!
//! A message counts as broadcast if the node reported the broadcast or acknowledged the request. So there are two more kinds
//! of violation. *Acknowledged, not taken*: a node that reports its broadcasts acknowledged a request but never reported the
//! broadcast, whether or not it delivered the message. A node that crashed or is faulty is excused: its last reports may be lost.
//! *Acknowledged for ever*: if `ok` means `delivered`, some correct node must have delivered the message, even if the sender
//! crashed.
//!
//! The deliveries of correct nodes are complete only at the end, so this is liveness: judged at the `drained` line.

use crate::ledger::logs::Unproven;
use crate::ledger::messages::{Id, MessageFlag, MessageState};
use crate::ledger::streams::Reporting;
use crate::op::Node;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};

/// Judges validity, entirely at the end.
struct Validity;

/// A checker of validity.
pub fn validity() -> Box<dyn Property> {
    Box::new(Validity)
}

/// How validity was violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Breach {
    /// The message was broadcast, but its sender never delivered it.
    Undelivered,
    /// The request was acknowledged, but the message was never broadcast.
    NotTaken,
    /// The request was acknowledged for ever, but no correct node delivered the message.
    Forgotten,
}

impl Property for Validity {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let correct = end.correct();
        let (mut tally, mut owed, mut unproven) = (Tally::new(), 0, Unproven::default());
        for (id, entry) in end.ledger.messages.iter() {
            let sender = entry.sender;
            if !owes(id, entry, sender, end) {
                continue;
            }
            owed += 1;
            let mut is_proven =
                |node: &Node| end.ledger.logs.proven(*node, id.at() / 64, 1 << (id.at() % 64), &mut unproven) != 0;
            if let Some(breach) = breach(id, entry, sender, &correct, end)
                && (if breach == Breach::Forgotten { &correct[..] } else { std::slice::from_ref(&sender) })
                    .iter()
                    .all(&mut is_proven)
            {
                tally.add(Some(sender), Rank::First, id.at() as u64, || (id, sender, breach));
            }
        }
        let tally = tally.map(|(id, sender, breach)| broken(id, sender, breach, end));
        end.finding_of_liveness(tally, owed).with_unproven(unproven)
    }
}

/// Whether validity requires a delivery of this message.
fn owes(id: Id, entry: &MessageState, sender: Node, end: &Ending<'_>) -> bool {
    let forever = end.acknowledged_for_ever() && entry.is(MessageFlag::Acknowledged);
    forever || end.group.contains(&sender) && !end.ledger.faulty(sender) && end.ledger.counts_as_broadcast(id)
}

fn breach(id: Id, entry: &MessageState, sender: Node, correct: &[Node], end: &Ending<'_>) -> Option<Breach> {
    let (ledger, state) = (end.ledger, end.ledger.nodes.get(sender));
    let silent = ledger.stream(sender).reporting != Reporting::Reports || entry.is(MessageFlag::Broadcast);
    if !ledger.faulty(sender) {
        if !silent && state.crashes == 0 {
            return Some(Breach::NotTaken);
        }
        return (!state.ever(id)).then_some(Breach::Undelivered);
    }
    let kept = correct.iter().any(|node| ledger.nodes.get(*node).ever(id));
    (!kept).then_some(Breach::Forgotten)
}

fn broken(id: Id, sender: Node, breach: Breach, end: &Ending<'_>) -> Proof {
    let entry = end.ledger.messages.get(id);
    let (name, message) = (end.distinct_name(sender), end.message(id));
    let except = end.except_in_conflict(&[sender], id);
    let (sentence, shape, fact) = match breach {
        Breach::Undelivered if entry.is(MessageFlag::Broadcast) => {
            let sentence = format!("{name} broadcast {message} but never delivered it{except}");
            (sentence, "undelivered", format!("{name} must deliver its own message"))
        }
        Breach::Undelivered => {
            let sentence = format!("{name} acknowledged {message} but never delivered it{except}");
            (sentence, "undelivered", format!("{name} must deliver the message that it acknowledged"))
        }
        Breach::NotTaken => {
            let sentence = format!("{name} acknowledged {message} but never broadcast it");
            (sentence, "acknowledged-not-taken", format!("{name} reports its broadcasts, but not this one"))
        }
        Breach::Forgotten => {
            let sentence = format!("{message} was acknowledged as delivered, but no correct node delivered it");
            (sentence, "forgotten", "an acknowledged message must never be lost".to_owned())
        }
    };
    let first = match entry.is(MessageFlag::Broadcast) && breach == Breach::Undelivered {
        true => vec![Point::find(OpRef::Broadcast(entry.number), fact)],
        false => vec![
            Point::find(OpRef::Request(entry.number), format!("{message} begins here")),
            Point::find(OpRef::Acknowledgement(entry.number), fact),
        ],
    };
    let last =
        format!("{message} was never {}", if shape == "acknowledged-not-taken" { "broadcast" } else { "delivered" });
    Proof {
        sentence,
        points: first.into_iter().chain([end.last_point(last)]).collect(),
        nodes: vec![sender],
        messages: vec![entry.number],
        shape,
        consequence_of: None,
    }
}
