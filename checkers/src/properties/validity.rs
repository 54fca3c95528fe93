//! Validity: a correct node delivers its own broadcasts.
//!
//! Hadzilacos and Toueg 1994; Cachin, Guerraoui and Rodrigues 2011, module 3.2, RB1. The other half of BEB1, that every
//! correct node delivers the message too, is agreement. Validity and agreement on messages of correct senders together
//! are best-effort broadcast.
//!
//! A message counts as broadcast if the node reported the broadcast or acknowledged the request. So there are two more
//! kinds of violation:
//! - A node that reports its broadcasts acknowledged a request but never reported the broadcast, whether or not it
//!   delivered the message. A node that crashed or is faulty is excused: its last reports may be lost.
//! - The system's `ok` promises delivery, but no correct node delivered an acknowledged message. This holds even if the
//!   sender crashed.
//!
//! If a node only sends, some receiver has to deliver its messages. In a real system, a sender that crashed owes only
//! what it had acknowledged.
//!
//! The deliveries of correct nodes are complete only at the end, so this is a liveness property, checked after the
//! drain.
//!
//! Deliveries may come from log files that lack lines, so an [`Absence`] grades each missing delivery. The grades are
//! ordered by how certain it is that the delivery never happened:
//! 1. Excused: the message may still be in flight, its sender crashed before acknowledging it (`SenderCrashed`), or its
//!    line was lost within the bounds of the description. The property holds.
//! 2. Inconclusive, from `CutOff` on: missing or unflushed lines could explain it, but an OK can't rest on that.
//!    The result is unknown.
//! 3. `Proven`: a violation.

use std::collections::BTreeSet;

use crate::ledger::logs::BROADCAST;
use crate::ledger::logs::absence::{Absence, Absences};
use crate::ledger::messages::{Id, MessageFlag};
use crate::ledger::streams::Reporting;
use crate::logs::FLUSH_HINT;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

/// Checks validity, entirely at the end.
struct Validity;

/// A checker of validity.
pub(crate) fn validity() -> Box<dyn Property> {
    Box::new(Validity)
}

/// How validity was violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Violation {
    /// The message was broadcast, but its sender never delivered it.
    Undelivered,
    /// The request was acknowledged, but the message was never broadcast.
    NotBroadcast,
    /// The acknowledgement promised delivery, but no correct node delivered the message.
    Forgotten,
    /// The message of a node that only sends reached no receiver.
    Unreceived,
}

impl Violation {
    /// The name of this kind of violation in a verdict.
    fn shape(self) -> &'static str {
        match self {
            Violation::Undelivered => "undelivered",
            Violation::NotBroadcast => "acknowledged-not-taken",
            Violation::Forgotten => "forgotten",
            Violation::Unreceived => "unreceived",
        }
    }
}

/// The nodes that can make up for a sender which does not deliver its message.
struct Receivers {
    correct: Vec<Node>,
    /// All receivers, including faulty ones.
    all: Vec<Node>,
    /// Whether every correct receiver has to deliver what any of them does. Otherwise they may be workers that share a
    /// queue.
    must_agree: bool,
}

impl Property for Validity {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let ledger = end.ledger;
        let receivers = Receivers::new(end);
        let mut tally = Tally::new();
        let mut absences = Absences::default();
        // Counts the messages that put the property to the test.
        let mut exercised = 0;

        // The incarnations of senders with a message that may never have left, and the first of them whose later
        // message did arrive.
        let mut with_unsent = BTreeSet::new();
        let mut sender_with_hole = None;

        for (id, entry) in ledger.messages.iter().filter(|(id, _)| is_owed(*id, end)) {
            let sender = entry.sender;
            let violation = find_violation(id, &receivers, end);
            if violation.is_none() && with_unsent.contains(&(sender, entry.incarnation)) {
                sender_with_hole.get_or_insert(sender);
            }
            match violation {
                // The message may never have left: its sender crashed without acknowledging it.
                Some(_) if ledger.may_be_unsent(id) => {
                    absences.add(Absence::SenderCrashed);
                    with_unsent.insert((sender, entry.incarnation));
                }
                Some((violation, Absence::Proven)) => {
                    exercised += 1;
                    tally.add(Some(sender), ViolationKind::Independent, id.at() as u64, || (id, sender, violation));
                }
                Some((_, absence)) => absences.add(absence),
                // Losing this message would have been excused, so its delivery does not test the property.
                None if ledger.may_be_unsent(id) || ledger.may_be_in_flight(id) => {}
                None => exercised += 1,
            }
        }

        // The acknowledgement of a lost message may be among the lost lines of its sender.
        let mut perhaps_acknowledged = 0;
        for &(id, at) in &ledger.logs.sends.unanswered {
            let is_delivered = ledger.nodes.iter().any(|(_, state)| state.has_ever_delivered(id));
            let sender = ledger.messages.get(id).sender;
            if !is_delivered && ledger.may_lack_lines_after(sender, at.index) {
                match ledger.habits(sender).delay_ns {
                    Some(_) => absences.add(Absence::LostLine),
                    None => perhaps_acknowledged += 1,
                }
            }
        }
        let doubt = (perhaps_acknowledged > 0).then(|| {
            let hint = if ledger.logs.monitor.is_some() { format!(" ({FLUSH_HINT})") } else { String::new() };
            format!("sends that never arrived, and whose acknowledgement a log may lack: {perhaps_acknowledged}{hint}")
        });

        // An adapter reports acknowledgements, so what a crashed sender had not acknowledged was never owed. A log
        // without them can't show whether the system lost a message from the middle of a sender's stream.
        let is_from_logs = ledger.logs.has_deliveries || ledger.logs.declares(BROADCAST);
        let untested = sender_with_hole.filter(|_| is_from_logs).map(|sender| {
            let advice = "an `acknowledged` pattern shows which are owed";
            format!("messages of {} are missing, and only its later crash excuses them ({advice})", end.name(sender))
        });

        let tally = tally.map(|(id, sender, violation)| violation_proof(id, sender, violation, end));
        let finding = end.finding_of_deliveries(tally, exercised, &absences);
        // The note on an untested property is shown as the reason for that.
        let failures = ledger.logs.sends.failures().filter(|_| finding.exercised > 0);
        finding.in_doubt_if_held(doubt).untested_if_held(untested).with_notes([failures])
    }
}

impl Receivers {
    fn new(end: &HistoryEnd<'_>) -> Self {
        let mut all = end.processes.to_vec();
        // A node `serves` if it gets client requests.
        all.retain(|node| end.ledger.members.serves(*node) && end.ledger.is_receiver(*node));
        let must_agree = end.promises.contains_key("agreement") || end.promises.contains_key("uniform-agreement");
        Self { correct: end.correct_receivers(), all, must_agree }
    }

    /// How certain it is that none of these nodes delivered a message; `None` if one did, in any of its incarnations.
    fn absence(&self, nodes: &[Node], id: Id, end: &HistoryEnd<'_>) -> Option<Absence> {
        if nodes.iter().any(|node| end.ledger.has_received(*node, id)) {
            return None;
        }

        // With agreement every node needs the message, so the node with the worst excuse decides.
        let absences = nodes.iter().map(|node| end.ledger.absence(*node, id));
        let most_certain = absences.clone().max().unwrap_or(Absence::Proven);
        if self.must_agree {
            return Some(most_certain);
        }

        // Otherwise one delivery anywhere is enough, so the node with the best excuse decides.
        let least_certain = absences.min().unwrap_or(Absence::Proven);
        if !end.promises.contains_key("gap-free-order") {
            return Some(least_certain);
        }

        // Under gap-free order all nodes deliver prefixes of one sequence, so a node without an excuse must have
        // stopped just short of the message. That is suspicious but possible, so it weakens the best excuse to
        // `CutOff` at most.
        let weakened = most_certain.min(Absence::CutOff);
        Some(least_certain.max(weakened))
    }
}

/// Whether a message's acknowledgement promised its delivery, or a correct node broadcast it.
fn is_owed(id: Id, end: &HistoryEnd<'_>) -> bool {
    let entry = end.ledger.messages.get(id);

    // Nothing is owed for a message that was lost with its sender's memory.
    if end.ledger.is_forgotten(id, u64::MAX) {
        return false;
    }
    if end.is_acknowledged_for_ever(id) {
        return true;
    }

    // `group` has the nodes that are members at the end and get client requests.
    let is_correct_member = end.group.contains(&entry.sender) && !end.ledger.faulty(entry.sender);
    is_correct_member && end.ledger.counts_as_broadcast(id)
}

/// Finds the broadcast or delivery that a message lacks, if any, and how certain its absence is.
fn find_violation(id: Id, receivers: &Receivers, end: &HistoryEnd<'_>) -> Option<(Violation, Absence)> {
    let ledger = end.ledger;
    let entry = ledger.messages.get(id);
    let sender = entry.sender;

    // The sender only sends, or is the probe command that ran on its node.
    if !ledger.is_receiver(sender) || ledger.logs.sends.is_probe(id) {
        if receivers.correct.is_empty() {
            return None;
        }
        // A worker may take a message and then crash. Nobody else gets that message.
        let nodes = if receivers.must_agree { &receivers.correct } else { &receivers.all };
        return Some((Violation::Unreceived, receivers.absence(nodes, id, end)?));
    }

    // A faulty sender's message is owed only because its acknowledgement promised delivery.
    if ledger.faulty(sender) {
        return Some((Violation::Forgotten, receivers.absence(&receivers.correct, id, end)?));
    }

    // A missing report of the broadcast counts only if the node never crashed, and no kill has cut lines off its log.
    let state = ledger.nodes.get(sender);
    let is_unreported = ledger.stream(sender).reporting == Reporting::Reports && !entry.is(MessageFlag::Broadcast);
    if is_unreported
        && ledger.logs.sends.last_attempt(id).is_none()
        && state.crashes == 0
        && !ledger.logs.may_have_lost_lines(sender)
    {
        return Some((Violation::NotBroadcast, ledger.absence(sender, id)));
    }

    // The normal case: some incarnation of the sender delivered the message.
    if ledger.has_received(sender, id) {
        return None;
    }

    // Where the sender's log is inconclusive, the other logs may still prove that the message was lost.
    let at_sender = ledger.absence(sender, id);
    let at_receivers = receivers.absence(&receivers.correct, id, end).unwrap_or(at_sender);
    Some((Violation::Undelivered, at_sender.max(at_receivers)))
}

/// Builds the witness of a violation.
fn violation_proof(id: Id, sender: Node, violation: Violation, end: &HistoryEnd<'_>) -> Proof {
    let entry = end.ledger.messages.get(id);
    let name = end.distinct_name(sender);
    let message = end.message(id);
    // `conflict_caveat` is empty unless the node reported the message at a log position that already held another.
    let conflict_caveat = end.except_in_conflict(&[sender], id);
    let sends = &end.ledger.logs.sends;
    let is_reported = entry.is(MessageFlag::Broadcast) || sends.last_attempt(id).is_some();

    let (sentence, fact) = match violation {
        Violation::Undelivered if is_reported => {
            let sentence = format!("{name} broadcast {message} but never delivered it{conflict_caveat}");
            (sentence, format!("{name} must deliver its own message"))
        }
        Violation::Undelivered => {
            let sentence = format!("{name} acknowledged {message} but never delivered it{conflict_caveat}");
            (sentence, format!("{name} must deliver the message that it acknowledged"))
        }
        Violation::NotBroadcast => {
            let sentence = format!("{name} acknowledged {message} but never broadcast it");
            (sentence, format!("{name} reports its broadcasts, but not this one"))
        }
        Violation::Forgotten => {
            let sentence = format!("{message} was acknowledged as delivered, but no correct node delivered it");
            (sentence, "an acknowledged message must never be lost".to_owned())
        }
        Violation::Unreceived => {
            let verb = if is_reported { "broadcast" } else { "acknowledged" };
            let sentence = format!("{name} {verb} {message}, but no correct receiver delivered it");
            (sentence, "some receiver must deliver it".to_owned())
        }
    };

    // Show where the obligation arose, then the end of the history, where it is still unmet.
    let is_owed_by_broadcast = is_reported && matches!(violation, Violation::Undelivered | Violation::Unreceived);
    let mut cited_ops = if let Some(acknowledgement) = sends.acknowledgement(id) {
        vec![
            CitedOp::find(OpRef::Broadcast(entry.number), format!("{message} begins here")),
            CitedOp::find(OpRef::Line(acknowledgement.index), fact),
        ]
    } else if is_owed_by_broadcast {
        vec![CitedOp::find(OpRef::Broadcast(entry.number), fact)]
    } else {
        vec![
            CitedOp::find(OpRef::Request(entry.number), format!("{message} begins here")),
            CitedOp::find(OpRef::Acknowledgement(entry.number), fact),
        ]
    };
    let missing_event = if violation == Violation::NotBroadcast { "broadcast" } else { "delivered" };
    cited_ops.push(end.cite_end(format!("{message} was never {missing_event}")));

    Proof {
        sentence,
        cited_ops,
        nodes: vec![sender],
        messages: vec![entry.number],
        shape: violation.shape(),
        consequence_of: None,
    }
}
