//! Integrity: no duplication and no creation.
//!
//! - No duplication: each process delivers a message at most once.
//! - No creation: every delivered message was broadcast by its sender.
//!
//! Hadzilacos and Toueg 1994 (uniform integrity); Cachin, Guerraoui and Rodrigues 2011, module 3.1, BEB2 and BEB3.
//!
//! Both are judged at every node, faulty or not. In mode `stop` a restarted node has lost its memory, so it may deliver
//! messages again. For no creation, a request or a reported broadcast is enough, even if it comes later in the file.
//! Every delivery without one is a violation. It violates no other property, because those
//! only consider messages that were broadcast.

use std::collections::{BTreeMap, BTreeSet};

use crate::header::Crashes;
use crate::ledger::Ledger;
use crate::ledger::bits::Bits;
use crate::ledger::logs::BROADCAST;
use crate::ledger::messages::MessageFlag;
use crate::logs::FLUSH_HINT;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Delivery, Finding, HistoryEnd, Property, SpuriousDelivery};
use crate::tally::{Tally, ViolationKind};

/// Checks no duplication. Each [`Delivery`] already says whether it is a repetition.
struct NoDuplication {
    tally: Tally<Delivery>,
    /// How many deliveries were of a message that met a fault, and so could have been duplicated.
    exercised: u64,
    /// How many repeated deliveries came from a later incarnation in mode `recover`, and had no log position. The node
    /// may only have reported an old delivery again.
    repeats_after_restart: u64,
    /// By restarted node: its current incarnation, and the messages that it has delivered.
    incarnations: BTreeMap<Node, (Incarnation, Bits)>,
}

/// Identifies an incarnation of a node. The default is the first.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Incarnation {
    /// How often temblor has restarted the node.
    restarts: u32,
    /// How many kills have cut the node's log.
    kills: usize,
    /// The segment of the node's log, if missing lines may hide a `start` line.
    segment: u64,
}

/// A checker of no duplication.
pub(crate) fn no_duplication() -> Box<dyn Property> {
    Box::new(NoDuplication {
        tally: Tally::new(),
        exercised: 0,
        repeats_after_restart: 0,
        incarnations: BTreeMap::new(),
    })
}

impl Property for NoDuplication {
    fn wants_deliveries(&self) -> bool {
        true
    }

    fn delivered(&mut self, ledger: &Ledger, delivery: &Delivery) {
        self.exercised += u64::from(delivery.disturbed);
        let may_have_restarted = ledger.crashes == Crashes::Recover && self.is_first_since_restart(ledger, delivery);
        if !delivery.is_repeat {
            return;
        }
        if may_have_restarted {
            // A node that has forgotten a message rightly delivers it again.
            self.repeats_after_restart += u64::from(ledger.volatile_state.is_none());
            return;
        }
        let sender = ledger.messages.get(delivery.id).sender;
        self.tally.add(Some(sender), ViolationKind::Independent, delivery.at.index, || *delivery);
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let tally = self.tally.map(|delivery| duplicate_proof(&delivery, end));
        let unknown = (self.repeats_after_restart > 0).then(|| {
            let times = self.repeats_after_restart;
            format!(
                "nodes reported deliveries again after a restart ({times}), and without positions these may be \
                     duplicates"
            )
        });
        Finding::of_safety(tally, self.exercised).unknown_if_held(unknown)
    }
}

impl NoDuplication {
    /// Whether a restart may lie between a delivery without a position and all earlier ones of its message.
    fn is_first_since_restart(&mut self, ledger: &Ledger, delivery: &Delivery) -> bool {
        let Delivery { node, id, at, .. } = *delivery;
        let state = ledger.nodes.get(node);

        // A node that reports log positions shows by them whether a delivery is new.
        if state.log.next() > 1 {
            return false;
        }

        let mut incarnation =
            Incarnation { restarts: state.judged_restarts, kills: ledger.logs.cuts_before(node, at.index), segment: 0 };
        if delivery.is_partial && ledger.logs.declares("start") {
            if ledger.logs.gaps.is_anywhere(node) {
                return true;
            }
            incarnation.segment = ledger.logs.gaps.segment(node, at.index);
        }
        if incarnation == Incarnation::default() {
            return false;
        }

        // Track the deliveries of the current incarnation only.
        let (current, delivered) = self.incarnations.entry(node).or_default();
        if *current != incarnation {
            *current = incarnation;
            *delivered = Bits::default();
        }
        delivered.insert(id.at())
    }
}

fn duplicate_proof(repeat: &Delivery, end: &HistoryEnd<'_>) -> Proof {
    let name = end.name(repeat.node);
    let message = end.message(repeat.id);
    let entry = end.ledger.messages.get(repeat.id);
    let earlier = OpRef::DeliveryBefore(entry.number, repeat.node, repeat.at.index);
    Proof {
        sentence: format!("{name} delivered {message} more than once"),
        cited_ops: vec![
            CitedOp::find(earlier, "the first delivery".to_owned()),
            CitedOp::delivery(repeat.at, name, entry.number, "the second delivery"),
        ],
        nodes: vec![repeat.node, entry.sender],
        messages: vec![entry.number],
        shape: "duplicate",
        consequence_of: None,
    }
}

/// Checks no creation.
struct NoCreation {
    tally: Tally<SpuriousDelivery>,
}

/// A checker of no creation.
pub(crate) fn no_creation() -> Box<dyn Property> {
    Box::new(NoCreation { tally: Tally::new() })
}

impl Property for NoCreation {
    fn wants_spurious_deliveries(&self) -> bool {
        true
    }

    fn delivered_spurious(&mut self, spurious: &SpuriousDelivery) {
        self.tally.add(None, ViolationKind::Independent, spurious.at.index, || *spurious);
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let exercised = end.deliveries;
        let unlogged_broadcasts = end.ledger.logs.summary.unlogged;
        let mut tally = self.tally.map(|spurious| creation_proof(&spurious, end));

        // Refused messages are checked only where a refusal is defined as having no effect: in the protocol of users'
        // nodes and adapters (which set `settle_us`), and for a `refused` log pattern.
        let mut possible_retriers = BTreeSet::new();
        if end.settle_us.is_some() || end.ledger.logs.declares("refused") {
            possible_retriers = add_refused(&mut tally, end);
        }
        let unlogged_note = (unlogged_broadcasts > 0)
            .then(|| format!("messages whose broadcast may be in the lost end of a log: {unlogged_broadcasts}"));
        let mut finding = Finding::of_safety(tally, exercised);
        let hint = if end.ledger.logs.monitor.is_some() { format!(" ({FLUSH_HINT})") } else { String::new() };
        for sender in possible_retriers {
            let why = format!("a refused message of {} arrived, but its log may lack a retry", end.name(sender));
            finding = finding.in_doubt_if_held(Some(why + &hint));
        }

        // A delivery without a logged broadcast is a doubt if a kill or an unflushed log may have lost any number of
        // lines. Otherwise the line was within a logger's delay, or the run just ended before it was written.
        let logs = &end.ledger.logs;
        let may_lack_lines = end.processes.iter().any(|&node| {
            logs.declares_at(BROADCAST, node)
                && end.ledger.habits(node).delay_ns.is_none()
                && logs.get(node).is_some_and(|log| log.last_cut.is_some() || log.is_unflushed)
        });
        if !may_lack_lines {
            return finding.with_notes([unlogged_note]);
        }
        finding.in_doubt_if_held(unlogged_note.map(|note| note + &hint))
    }
}

/// Adds the messages that were delivered although their only request, or each logged attempt, was refused. Returns the
/// senders whose lost lines may have a retry of such a message.
fn add_refused(tally: &mut Tally<Proof>, end: &HistoryEnd<'_>) -> BTreeSet<Node> {
    let mut possible_retriers = BTreeSet::new();
    for (id, entry) in end.ledger.messages.iter() {
        if !entry.is(MessageFlag::Refused) || entry.is(MessageFlag::Retried) || entry.is(MessageFlag::Acknowledged) {
            continue;
        }
        let Some((node, _)) = end.ledger.nodes.iter().find(|(_, state)| state.has_ever_delivered(id)) else { continue };

        let name = end.name(node);
        let sender = end.name(entry.sender);
        let (cause, refusal) = match end.ledger.logs.sends.failure(id) {
            Some(at) if end.ledger.may_lack_lines_after(entry.sender, at.index) => {
                possible_retriers.insert(entry.sender);
                continue;
            }
            Some(at) => (
                format!("{sender} got a refusal for it"),
                CitedOp::find(OpRef::Line(at.index), "no attempt to send it took effect"),
            ),
            None => (
                format!("{sender} refused to broadcast it"),
                CitedOp::find(OpRef::Request(entry.number), format!("{sender} refuses this request")),
            ),
        };
        tally.add(None, ViolationKind::Independent, end.last.index, || Proof {
            sentence: format!("{name} delivered {}, although {cause}", end.message(id)),
            cited_ops: vec![
                refusal,
                CitedOp::find(OpRef::DeliveryAt(entry.number, node), "a refused request has no effect"),
            ],
            nodes: vec![node, entry.sender],
            messages: vec![entry.number],
            shape: "refused",
            consequence_of: None,
        });
    }
    possible_retriers
}

fn creation_proof(&SpuriousDelivery { node, message, at }: &SpuriousDelivery, end: &HistoryEnd<'_>) -> Proof {
    let name = end.name(node);
    Proof {
        sentence: format!("{name} delivered m{message}, which nobody broadcast"),
        cited_ops: vec![CitedOp::delivery(at, name, message, "no client requested it, and no node broadcast it")],
        nodes: vec![node],
        messages: vec![message],
        shape: "creation",
        consequence_of: None,
    }
}
