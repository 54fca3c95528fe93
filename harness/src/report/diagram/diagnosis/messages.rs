//! What a history shows about its messages: who sent each and when, and who delivered it.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::logs;
use temblor_checkers::op::{Event, Kind, Message, Op, Process};

/// The most messages to keep. The oldest are dropped, except those of the witness.
const KEPT: usize = 200_000;

/// The messages of a history, by their numbers.
#[derive(Debug, Default)]
pub(super) struct Messages {
    all: BTreeMap<Message, Journey>,
    /// The nodes that have delivered anything.
    pub receivers: BTreeSet<usize>,
}

/// What became of one message. Times are in ns.
#[derive(Debug, Default)]
pub(super) struct Journey {
    /// The first op that shows it being sent.
    pub sent: Option<Send>,
    pub acknowledged_ns: Option<u64>,
    /// The first delivery at each node.
    pub delivered_ns: BTreeMap<usize, u64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Send {
    pub node: usize,
    pub index: u64,
    pub time: u64,
}

impl Messages {
    /// Takes any op. `of_witness` are the messages to keep in any case.
    pub fn note(&mut self, op: &Op, of_witness: &[Message]) {
        let send = |node: usize| Send { node, index: op.index, time: op.time };
        match (op.process, &op.event) {
            (Process::Client(_), Event::Request { node, message }) if op.kind == Kind::Invoke => {
                self.journey(*message).sent.get_or_insert(send(node.at()));
            }
            (Process::Client(_), Event::Request { message, .. }) if op.kind == Kind::Ok => {
                self.journey(*message).acknowledged_ns.get_or_insert(op.time);
            }
            (Process::Node(node), Event::Broadcast(message)) => {
                self.journey(*message).sent.get_or_insert(send(node.at()));
            }
            (Process::Node(node), Event::Deliver { message, .. }) => self.note_delivery(*message, node.at(), op.time),
            (Process::Node(node), Event::Other(other)) => match (other.f.as_str(), other.value["message"].as_u64()) {
                ("deliver", Some(message)) => self.note_delivery(message, node.at(), op.time),
                (logs::SEND, Some(message)) => _ = self.journey(message).sent.get_or_insert(send(node.at())),
                (logs::ACKNOWLEDGED, Some(message)) => _ = self.journey(message).acknowledged_ns.get_or_insert(op.time),
                _ => {}
            },
            _ => {}
        }

        if self.all.len() > KEPT
            && let Some(oldest) = self.all.keys().copied().find(|message| !of_witness.contains(message))
        {
            self.all.remove(&oldest);
        }
    }

    pub fn get(&self, message: Message) -> Option<&Journey> {
        self.all.get(&message)
    }

    /// The messages whose sends are known.
    pub fn sent(&self) -> impl Iterator<Item = (Send, &Journey)> {
        self.all.values().filter_map(|journey| Some((journey.sent?, journey)))
    }

    /// Whether most messages reach several nodes, unlike the jobs of a work queue.
    pub fn fan_out(&self) -> bool {
        let count = |least: usize| self.all.values().filter(|journey| journey.delivered_ns.len() >= least).count();
        2 * count(2) > count(1)
    }

    fn note_delivery(&mut self, message: Message, node: usize, time: u64) {
        self.receivers.insert(node);
        self.journey(message).delivered_ns.entry(node).or_insert(time);
    }

    fn journey(&mut self, message: Message) -> &mut Journey {
        self.all.entry(message).or_default()
    }
}
