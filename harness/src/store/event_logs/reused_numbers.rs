//! Finds what deliveries still show when their numbers fit several incarnations of their sender.
//!
//! The judge never sees these lines, and excuses every message that they could mean. But if a log has no line at all
//! that fits a message of the sender's last incarnation, then that excuse is too weak for an OK.
//!
//! This runs once, before the deliveries are matched with broadcasts, and only adds to the logs' `summary`.

use std::collections::BTreeSet;

use super::senders::Sender;
use super::{Arrival, Ending, EventKind, EventLogs, LogSegment, SendStage};

/// The numbers that a running node has logged from a sender, since that sender's last incarnation began.
struct ReceivedNumbers {
    node: usize,
    /// When the receiver's own last incarnation began. Earlier messages may be among its lost lines.
    began: Arrival,
    numbers: BTreeSet<u64>,
}

impl EventLogs {
    /// Leaves validity or agreement unknown if a receiver lacks a message of a sender's last incarnation. `logs` has
    /// the segments of each node.
    pub(super) fn compare_reused_numbers(&mut self, logs: &[Vec<LogSegment>], senders: &[Sender]) {
        for (sender, segments) in logs.iter().enumerate().filter(|(node, _)| senders[*node].epochs.len() > 1) {
            let last_incarnation = segments.last().expect("it has several");
            let receivers = Vec::from_iter(
                (0..logs.len()).filter_map(|node| self.received(node, &logs[node], sender, last_incarnation)),
            );

            // A message that was sent after the heal may not have had time to arrive, unless the run is known to have
            // settled.
            let heal = self.heal.filter(|_| !self.summary.settled);
            let unowed = self.unowed_numbers(sender, last_incarnation);
            for event in
                last_incarnation.events.iter().filter(|event| heal.is_none_or(|heal| event.at.history_length() <= heal))
            {
                let Some(number) = event.kind.broadcast().filter(|number| !unowed.contains(number)) else { continue };
                let is_received = receivers.iter().any(|receiver| receiver.numbers.contains(&number));

                for receiver in receivers.iter().filter(|receiver| receiver.lacks(number, event.at)) {
                    // Agreement is in doubt if another node has the message, and validity if the sender or all lack it.
                    if is_received {
                        self.note_lacking(&["agreement", "uniform-agreement"], receiver.node, sender, number);
                    }
                    if last_incarnation.ending != Ending::Killed && (receiver.node == sender || !is_received) {
                        self.note_lacking(&["validity"], receiver.node, sender, number);
                    }
                }
            }
        }
    }

    /// The numbers of an incarnation whose sends may have failed.
    fn unowed_numbers(&self, sender: usize, last_incarnation: &LogSegment) -> BTreeSet<u64> {
        let mut unowed = BTreeSet::new();
        for event in &last_incarnation.events {
            match event.kind {
                EventKind::Broadcast { message_key } if self.nodes[sender].logs_acknowledgements => {
                    unowed.insert(message_key)
                }
                EventKind::Send { message_key, stage: SendStage::Refused | SendStage::Abandoned } => {
                    unowed.insert(message_key)
                }
                EventKind::Send { message_key, stage: SendStage::Acknowledged } => unowed.remove(&message_key),
                _ => continue,
            };
        }
        unowed
    }

    /// The numbers that a node has received from `sender`. `None` for a node that stays down, or has never delivered a
    /// message.
    fn received(
        &self,
        node: usize,
        segments: &[LogSegment],
        sender: usize,
        last_incarnation: &LogSegment,
    ) -> Option<ReceivedNumbers> {
        let began = segments.last().filter(|last| last.ending != Ending::Killed)?.began;
        let mut received = None;
        for event in segments.iter().flat_map(|segment| &segment.events) {
            let EventKind::Deliver { sender: Some(symbol), message_key } = event.kind else { continue };
            let received = received.get_or_insert_with(|| ReceivedNumbers { node, began, numbers: BTreeSet::new() });
            if event.at.history_length() >= last_incarnation.began.history_length()
                && self.node_called(self.strings.text(symbol)) == Some(sender)
            {
                received.numbers.insert(message_key);
            }
        }
        received
    }

    fn note_lacking(&mut self, properties: &[&str], node: usize, sender: usize, number: u64) {
        let [node, sender] = [node, sender].map(|node| &self.nodes[node].name);
        let reason = format!("{node} logged no delivery that fits number {number} of the last incarnation of {sender}");
        self.leave_unknown(properties, &reason);
    }

    /// Leaves these properties unknown. `reason` is an anomaly on which unique ids would let the judge decide.
    pub(super) fn leave_unknown(&mut self, properties: &[&str], reason: &str) {
        for property in properties {
            let entry = self.summary.undecided.entry((*property).to_owned());
            entry.or_insert_with(|| format!("{reason}, but reused numbers prove nothing (log a unique <id>)"));
        }
    }
}

impl ReceivedNumbers {
    /// Whether the receiver was running when this number was broadcast, and never logged it.
    fn lacks(&self, number: u64, broadcast: Arrival) -> bool {
        broadcast.history_length() >= self.began.history_length() && !self.numbers.contains(&number)
    }
}
