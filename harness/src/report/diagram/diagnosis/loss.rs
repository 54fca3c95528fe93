//! Diagnoses a lost message: when it was sent, where it had to go, and which other nodes lack it.
//!
//! The witness of a loss names a node at one end of the message's path, and ends long after the harm was done. So
//! faults are ranked by the message's own path and time, and a broker in between can get the blame.

use std::collections::BTreeSet;

use temblor_workloads::faults;

use super::super::DiagramInputs;
use super::super::faults::FaultSpan;
use super::messages::{MessageTimeline, Messages, Send};
use super::suspect::Suspect;
use crate::store::roster::Roster;

/// The weight of a fault off the message's path.
const OFF_PATH: f64 = 0.05;
/// The weight of a fault that can explain only a part of the loss.
const PARTLY_ON_PATH: f64 = 0.3;
/// The weight of a fault that began while the message was under way, or that ended just before it was sent.
const NEARLY_IN_FORCE: f64 = 0.8;
/// The weight of a fault that began when later messages had arrived.
const AFTER_OVERTAKING: f64 = 0.02;
/// The least weight for any time.
const TIME_WEIGHT_MIN: f64 = 0.001;
/// A fault's weight is multiplied by this for each message that arrived after it had ended, and for each earlier fault
/// on the lost message's path.
const DECAY: f64 = 0.5;
/// The log line of a send may be read this long after the send, in ns.
const LOG_LAG_NS: u64 = 30_000_000;
/// A sender counts as cut off if at least this many of its later messages are lost too.
const LATER_LOSSES_MIN: usize = 2;

/// The lost message that a witness is about.
#[derive(Debug)]
pub(super) struct LostMessage<'a> {
    /// All messages of the history, to compare with.
    messages: &'a Messages,
    /// When the lost message was acknowledged, and where it was delivered.
    timeline: &'a MessageTimeline,
    send: Send,
    /// The nodes that lack the message, although all of them, or one of them, should have it.
    lacking: BTreeSet<usize>,
    /// The nodes that only pass messages on.
    brokers: BTreeSet<usize>,
    /// Whether several nodes lack a message that each should have got by itself.
    is_lacked_by_several: bool,
    /// When a node that lacks the message first delivered a later one of its sender, in ns.
    overtaken_ns: Option<u64>,
}

impl<'a> LostMessage<'a> {
    /// Finds the lost message of a witness. `None` for other violations, and if the trace shows what became of the
    /// message's frames.
    pub(super) fn find(inputs: DiagramInputs<'_>, messages: &'a Messages) -> Option<Self> {
        let DiagramInputs { property, witness, history, frames, roster, .. } = inputs;
        if !frames.arrived.is_empty() || !frames.lost.is_empty() {
            return None;
        }
        let message = match (property, witness.shape.as_str()) {
            ("fifo-order", "gap") => witness.messages.get(1),
            ("causal-order", "gap") | ("fifo-order", "deaf" | "overdue") => witness.messages.first(),
            ("validity" | "agreement" | "uniform-agreement", _) => witness.messages.first(),
            _ => None,
        };
        let timeline = messages.get(*message?)?;
        let send = timeline.sent?;

        let witness_node = history.violating_node(witness);
        let mut lacking = messages.receivers.clone();
        lacking.extend(witness_node.filter(|node| *node != send.node));
        lacking.retain(|node| !timeline.delivered_ns.contains_key(node));
        // If the message reached some node, only the witness's node surely owed it. The others that lack it may have
        // been down, or have other subscriptions.
        let has_arrived = timeline.delivered_ns.keys().any(|node| *node != send.node);
        if let Some(witness_node) = witness_node.filter(|node| has_arrived && lacking.contains(node)) {
            lacking = BTreeSet::from([witness_node]);
        }

        let later = messages.sent().filter(|(other, _)| other.node == send.node && other.index > send.index);
        let arrivals = later.flat_map(|(_, later)| lacking.iter().filter_map(|node| later.delivered_ns.get(node)));
        Some(Self {
            overtaken_ns: arrivals.min().copied(),
            brokers: brokers(roster, messages),
            is_lacked_by_several: lacking.len() > 1 && messages.reach_several_nodes(),
            messages,
            timeline,
            send,
            lacking,
        })
    }

    /// How well the place of a fault explains the loss.
    pub(crate) fn place_weight(&self, suspect: &Suspect, fault: &FaultSpan) -> f64 {
        let of_nodes = suspect.nodes.iter().map(|node| self.node_weight(*node, suspect));
        let of_links =
            fault.links.iter().map(|(from, to)| self.node_weight(*from, suspect).min(self.node_weight(*to, suspect)));
        of_nodes.chain(of_links).fold(OFF_PATH, f64::max)
    }

    /// How well the time of a fault explains the loss. `earlier_faults` counts those that were on the message's path
    /// before it.
    pub(crate) fn time_weight(&self, suspect: &Suspect, earlier_faults: usize) -> f64 {
        let end_ns = suspect.end_ns.unwrap_or(u64::MAX);
        if end_ns.saturating_add(LOG_LAG_NS) < self.send.time {
            // The harm of a restart shows in the first message after it, however long that takes.
            return (NEARLY_IN_FORCE * DECAY.powi(self.arrivals_since(end_ns) as i32)).max(TIME_WEIGHT_MIN);
        }
        if suspect.begin_ns <= self.send.time {
            return 1.0;
        }
        match self.overtaken_ns {
            Some(overtaken_ns) if overtaken_ns < suspect.begin_ns => AFTER_OVERTAKING,
            _ => (NEARLY_IN_FORCE * DECAY.powi(earlier_faults as i32)).max(AFTER_OVERTAKING),
        }
    }

    /// Whether a fault was on the message's path while that was under way.
    pub(crate) fn was_on_path(&self, suspect: &Suspect, fault: &FaultSpan) -> bool {
        let is_under_way = suspect.end_ns.is_none_or(|end_ns| end_ns.saturating_add(LOG_LAG_NS) >= self.send.time)
            && self.overtaken_ns.is_none_or(|overtaken_ns| suspect.begin_ns <= overtaken_ns);
        is_under_way && self.place_weight(suspect, fault) > PARTLY_ON_PATH
    }

    /// The node that has most likely lost the message. `witness_node` is the one that the witness names, and `cause`
    /// the likeliest fault if one stands out.
    pub(crate) fn losing_node(
        &self,
        witness_node: Option<usize>,
        cause: Option<(&Suspect, &FaultSpan)>,
    ) -> Option<usize> {
        if self.brokers.is_empty() {
            return witness_node;
        }
        let crash = cause.filter(|(_, fault)| is_crash(fault)).map(|(suspect, _)| suspect);
        let crashed_among = |nodes: &BTreeSet<usize>| crash?.nodes.intersection(nodes).next().copied();

        // If some nodes got the message, a broker may have lost it in a crash before the others fetched it.
        let has_crashed_since = crash.is_some_and(|crash| crash.begin_ns + LOG_LAG_NS >= self.send.time);
        let crashed_broker = if has_crashed_since { crashed_among(&self.brokers) } else { None };
        if !self.timeline.delivered_ns.is_empty() {
            return crashed_broker.or(witness_node.filter(|node| self.lacking.contains(node)));
        }

        // No node got it. Look for an end of its path that stopped working, and then for a crash on the path.
        if self.is_sender_cut_off() {
            return Some(self.send.node);
        }
        if let Some(stalled) = self.only_receiver_if_stalled() {
            return Some(stalled);
        }
        let crashed_receiver = if self.is_lacked_by_several { None } else { crashed_among(&self.lacking) };
        if let Some(node) = crashed_broker.or(crashed_receiver) {
            return Some(node);
        }

        match cause {
            // The sender may never have handed it over, and may even have taken a failure for a success.
            Some((suspect, fault)) if self.has_blocked_sender(suspect, fault) => None,
            _ if self.brokers.len() == 1 => self.brokers.first().copied(),
            _ => None,
        }
    }

    /// How well a fault at this node explains the loss.
    fn node_weight(&self, node: usize, suspect: &Suspect) -> f64 {
        if self.brokers.contains(&node) {
            1.0
        } else if node == self.send.node {
            // The sender no longer matters once a broker has the message. Without brokers, it always does.
            let is_done = !self.brokers.is_empty() && self.has_reached_broker(suspect.begin_ns);
            if is_done { OFF_PATH } else { 1.0 }
        } else if self.lacking.contains(&node) {
            if self.is_lacked_by_several { PARTLY_ON_PATH } else { 1.0 }
        } else if self.brokers.is_empty() {
            // A peer may relay or order messages.
            PARTLY_ON_PATH
        } else {
            OFF_PATH
        }
    }

    /// Whether a broker had acknowledged the message before this time, or has ever passed it on.
    fn has_reached_broker(&self, before_ns: u64) -> bool {
        !self.timeline.delivered_ns.is_empty() || self.timeline.acknowledged_ns.is_some_and(|ns| ns < before_ns)
    }

    /// How many messages of the same sender were sent between this time and the lost one, and reached a node that lacks
    /// that.
    fn arrivals_since(&self, since_ns: u64) -> usize {
        let between =
            |send: &Send| send.node == self.send.node && send.time >= since_ns && send.index < self.send.index;
        let earlier = self.messages.sent().filter(|(send, _)| between(send));
        earlier.filter(|(_, timeline)| self.lacking.iter().any(|node| timeline.delivered_ns.contains_key(node))).count()
    }

    /// Whether all later messages of the sender are lost too, while those of another sender arrive.
    fn is_sender_cut_off(&self) -> bool {
        let later = self.messages.sent().filter(|(send, _)| send.index > self.send.index);
        let (of_sender, others): (Vec<_>, Vec<_>) = later.partition(|(send, _)| send.node == self.send.node);
        let has_arrived = |(_, timeline): &(Send, &MessageTimeline)| !timeline.delivered_ns.is_empty();
        of_sender.len() >= LATER_LOSSES_MIN && !of_sender.iter().any(has_arrived) && others.iter().any(has_arrived)
    }

    /// The only receiver, if it never delivered a later message of the sender.
    fn only_receiver_if_stalled(&self) -> Option<usize> {
        let is_stalled = self.lacking.len() == 1 && self.overtaken_ns.is_none();
        if is_stalled { self.lacking.first().copied() } else { None }
    }

    /// Whether a fault kept the sender from reaching a broker when it sent the message.
    fn has_blocked_sender(&self, suspect: &Suspect, fault: &FaultSpan) -> bool {
        let is_in_force = suspect.begin_ns <= self.send.time + LOG_LAG_NS && self.was_on_path(suspect, fault);
        let is_acknowledged_later =
            self.timeline.acknowledged_ns.zip(suspect.end_ns).is_some_and(|(ns, end_ns)| ns > end_ns);
        let hits_link = fault.links.iter().any(|(from, to)| [*from, *to].contains(&self.send.node));
        let hits_end = suspect.nodes.iter().any(|node| *node == self.send.node || self.brokers.contains(node));
        is_in_force && !is_acknowledged_later && (hits_link || hits_end)
    }
}

/// The nodes that neither send nor deliver, in a system with roles.
pub(super) fn brokers(roster: &Roster, messages: &Messages) -> BTreeSet<usize> {
    (0..roster.nodes.len()).filter(|node| roster.is_backend(*node) && !messages.receivers.contains(node)).collect()
}

fn is_crash(fault: &FaultSpan) -> bool {
    faults::find(fault.f.trim_end_matches("-process")).is_some_and(|entry| entry.is_crash())
}
