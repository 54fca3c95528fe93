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
//! A publisher delivers nothing, so some receiver has to deliver its messages. In a described system, a sender that crashed owes
//! only what it had acknowledged.
//!
//! The deliveries of correct nodes are complete only at the end, so this is liveness: judged at the `drained` line.

use crate::ledger::logs::absence::{Absence, Absences};
use crate::ledger::messages::{Id, MessageFlag};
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
    /// The message of a publisher reached no receiver.
    Unreceived,
}

/// The nodes that can make up for a sender which does not deliver its message.
struct Receivers {
    correct: Vec<Node>,
    all: Vec<Node>,
    /// Whether every correct one has to deliver what any of them does. Otherwise they may be workers that share a queue.
    must_agree: bool,
}

impl Property for Validity {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let ledger = end.ledger;
        let receivers = Receivers::new(end);
        let mut tally = Tally::new();
        let mut absences = Absences::default();
        let mut exercised = 0;

        for (id, entry) in ledger.messages.iter().filter(|(id, _)| is_binding(*id, end)) {
            let sender = entry.sender;
            match breach(id, &receivers, end) {
                Some(_) if ledger.is_open(id) => absences.add(Absence::Abandoned),
                Some((breach, Absence::Proven)) => {
                    exercised += 1;
                    tally.add(Some(sender), Rank::First, id.at() as u64, || (id, sender, breach));
                }
                Some((_, absence)) => absences.add(absence),
                // Its absence would have been excused, so it checks nothing.
                None if ledger.is_open(id) || ledger.may_be_in_flight(id) => {}
                None => exercised += 1,
            }
        }

        let tally = tally.map(|(id, sender, breach)| broken(id, sender, breach, end));
        end.finding_of_deliveries(tally, exercised, &absences)
    }
}

impl Receivers {
    fn new(end: &Ending<'_>) -> Self {
        let mut all = end.processes.to_vec();
        all.retain(|node| end.ledger.members.serves(*node) && end.ledger.is_receiver(*node));
        let must_agree = end.promises.contains_key("agreement") || end.promises.contains_key("uniform-agreement");
        Self { correct: end.correct_receivers(), all, must_agree }
    }

    /// How sure it is that none of these nodes delivered a message; `None` if one did.
    fn absence(&self, nodes: &[Node], id: Id, end: &Ending<'_>) -> Option<Absence> {
        if nodes.iter().any(|node| end.ledger.nodes.get(*node).ever(id)) {
            return None;
        }

        // With agreement, a lost line of one node is no excuse while another provably lacks the message.
        let each = nodes.iter().map(|node| end.ledger.absence(*node, id));
        let worst = each.clone().max().unwrap_or(Absence::Proven);
        if self.must_agree {
            return Some(worst);
        }

        // With gap-free order, that other node would have had to stop before the message.
        let best = each.min().unwrap_or(Absence::Proven);
        let is_gap_free = end.promises.contains_key("gap-free-order");
        Some(if is_gap_free { best.max(worst.min(Absence::Implausible)) } else { best })
    }
}

/// Whether a message was acknowledged for ever, or broadcast by a correct node.
fn is_binding(id: Id, end: &Ending<'_>) -> bool {
    let entry = end.ledger.messages.get(id);
    let forever = end.acknowledged_for_ever() && entry.is(MessageFlag::Acknowledged);
    forever
        || end.group.contains(&entry.sender) && !end.ledger.faulty(entry.sender) && end.ledger.counts_as_broadcast(id)
}

/// What is missing for a message, and how sure that is.
fn breach(id: Id, receivers: &Receivers, end: &Ending<'_>) -> Option<(Breach, Absence)> {
    let ledger = end.ledger;
    let entry = ledger.messages.get(id);
    let sender = entry.sender;

    if !ledger.is_receiver(sender) {
        if receivers.correct.is_empty() {
            return None;
        }
        // A worker may take a message and then crash. Nobody else gets that message.
        let nodes = if receivers.must_agree { &receivers.correct } else { &receivers.all };
        return Some((Breach::Unreceived, receivers.absence(nodes, id, end)?));
    }
    if ledger.faulty(sender) {
        return Some((Breach::Forgotten, receivers.absence(&receivers.correct, id, end)?));
    }

    let state = ledger.nodes.get(sender);
    let is_unreported = ledger.stream(sender).reporting == Reporting::Reports && !entry.is(MessageFlag::Broadcast);
    if is_unreported && state.crashes == 0 && !ledger.logs.has_cut(sender) {
        return Some((Breach::NotTaken, ledger.absence(sender, id)));
    }
    if state.ever(id) {
        return None;
    }
    let own = ledger.absence(sender, id);
    let of_others = receivers.absence(&receivers.correct, id, end).unwrap_or(own);
    Some((Breach::Undelivered, own.max(of_others)))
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
        Breach::Unreceived => {
            let verb = if entry.is(MessageFlag::Broadcast) { "broadcast" } else { "acknowledged" };
            let sentence = format!("{name} {verb} {message}, but no correct receiver delivered it");
            (sentence, "unreceived", "some receiver must deliver it".to_owned())
        }
    };
    let first = match entry.is(MessageFlag::Broadcast) && matches!(breach, Breach::Undelivered | Breach::Unreceived) {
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
