//! What deliveries still show when their numbers fit several lives of their sender.
//!
//! The judge never sees these lines, and excuses every message that they could mean. But if a log has no line at all that fits a
//! message of the sender's last life, then that excuse is too weak for an OK.

use std::collections::BTreeSet;

use super::senders::Sender;
use super::{Arrival, Ending, EventLogs, Segment, Step, What};

/// The numbers that a running node has logged from a sender, since that sender's last life began.
struct Received {
    node: usize,
    /// When its own last life began. Earlier messages may be among its lost lines.
    began: Arrival,
    numbers: BTreeSet<u64>,
}

impl EventLogs {
    /// Leaves validity or agreement undecided if a receiver lacks such a message. `logs` has the segments of each node.
    pub(super) fn compare_reused_numbers(&mut self, logs: &[Vec<Segment>], senders: &[Sender]) {
        for (sender, segments) in logs.iter().enumerate().filter(|(node, _)| senders[*node].epochs.len() > 1) {
            let life = segments.last().expect("it has several");
            let receivers =
                Vec::from_iter((0..logs.len()).filter_map(|node| self.received(node, &logs[node], sender, life)));

            let heal = self.heal.filter(|_| !self.summary.settled);
            let unowed = self.unowed_numbers(sender, life);
            for event in life.events.iter().filter(|event| heal.is_none_or(|heal| event.at.ops <= heal)) {
                let Some(number) = event.what.broadcast().filter(|number| !unowed.contains(number)) else { continue };
                let is_received = receivers.iter().any(|receiver| receiver.numbers.contains(&number));

                for receiver in receivers.iter().filter(|receiver| receiver.lacks(number, event.at)) {
                    if is_received {
                        self.note_lacking(&["agreement", "uniform-agreement"], receiver.node, sender, number);
                    }
                    if life.ending != Ending::Killed && (receiver.node == sender || !is_received) {
                        self.note_lacking(&["validity"], receiver.node, sender, number);
                    }
                }
            }
        }
    }

    /// The numbers of a life whose sends may have failed.
    fn unowed_numbers(&self, sender: usize, life: &Segment) -> BTreeSet<u64> {
        let mut unowed = BTreeSet::new();
        for event in &life.events {
            match event.what {
                What::Broadcast { key } if self.nodes[sender].logs_acknowledgements => unowed.insert(key),
                What::Send { key, step: Step::Refused | Step::Abandoned } => unowed.insert(key),
                What::Send { key, step: Step::Acknowledged } => unowed.remove(&key),
                _ => continue,
            };
        }
        unowed
    }

    /// `None` for a node that stays down, or has never delivered a message.
    fn received(&self, node: usize, segments: &[Segment], sender: usize, life: &Segment) -> Option<Received> {
        let began = segments.last().filter(|last| last.ending != Ending::Killed)?.began;
        let mut received = None;
        for event in segments.iter().flat_map(|segment| &segment.events) {
            let What::Deliver { sender: Some(word), key } = event.what else { continue };
            let received = received.get_or_insert_with(|| Received { node, began, numbers: BTreeSet::new() });
            if event.at.ops >= life.began.ops && self.node_called(&self.words.texts[word as usize]) == Some(sender) {
                received.numbers.insert(key);
            }
        }
        received
    }

    fn note_lacking(&mut self, properties: &[&str], node: usize, sender: usize, number: u64) {
        let [node, sender] = [node, sender].map(|node| &self.nodes[node].name);
        let fact = format!("{node} logged no delivery that fits number {number} of the last incarnation of {sender}");
        self.leave_undecided(properties, &fact);
    }

    /// Keeps properties from holding, because of a fact that unique ids would let the judge decide.
    pub(super) fn leave_undecided(&mut self, properties: &[&str], fact: &str) {
        for property in properties {
            let entry = self.summary.undecided.entry((*property).to_owned());
            entry.or_insert_with(|| format!("{fact}, but reused numbers prove nothing (log a unique <id>)"));
        }
    }
}

impl Received {
    fn lacks(&self, number: u64, broadcast: Arrival) -> bool {
        broadcast.ops >= self.began.ops && !self.numbers.contains(&number)
    }
}
