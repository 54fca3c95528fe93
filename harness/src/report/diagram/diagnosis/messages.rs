//! Collects what a history shows about each message: which node sent it and when, and which nodes delivered it.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::logs;
use temblor_checkers::op::{Event, Kind, Message, Op, Process};

/// The most messages to keep. The oldest are dropped, except those of the witness.
const MESSAGES_MAX: usize = 200_000;

/// The messages of a history, by their numbers.
#[derive(Debug, Default)]
pub(super) struct Messages {
    all: BTreeMap<Message, MessageTimeline>,
    /// The nodes that have delivered anything.
    pub receivers: BTreeSet<usize>,
}

/// What became of one message. Times are in ns.
#[derive(Debug, Default)]
pub(super) struct MessageTimeline {
    /// The first op that shows it being sent.
    pub sent: Option<Send>,
    pub acknowledged_ns: Option<u64>,
    /// The first delivery at each node.
    pub delivered_ns: BTreeMap<usize, u64>,
}

/// The op that shows a message being sent: its node, its index and its time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Send {
    pub node: usize,
    pub index: u64,
    pub time: u64,
}

impl Messages {
    /// Records an op, if it sends, acknowledges or delivers a message. `of_witness` are the messages to keep in any
    /// case.
    pub(super) fn record(&mut self, op: &Op, of_witness: &[Message]) {
        let send = |node: usize| Send { node, index: op.index, time: op.time };
        match (op.process, &op.event) {
            (Process::Client(_), Event::Request { node, message }) if op.kind == Kind::Invoke => {
                self.timeline(*message).sent.get_or_insert(send(node.at()));
            }
            (Process::Client(_), Event::Request { message, .. }) if op.kind == Kind::Ok => {
                self.timeline(*message).acknowledged_ns.get_or_insert(op.time);
            }
            (Process::Node(node), Event::Broadcast(message)) => {
                self.timeline(*message).sent.get_or_insert(send(node.at()));
            }
            (Process::Node(node), Event::Deliver { message, .. }) => self.record_delivery(*message, node.at(), op.time),
            (Process::Node(node), Event::Other(other)) => match (other.f.as_str(), other.value["message"].as_u64()) {
                ("deliver", Some(message)) => self.record_delivery(message, node.at(), op.time),
                (logs::SEND, Some(message)) => _ = self.timeline(message).sent.get_or_insert(send(node.at())),
                (logs::ACKNOWLEDGED, Some(message)) => {
                    _ = self.timeline(message).acknowledged_ns.get_or_insert(op.time)
                }
                _ => {}
            },
            _ => {}
        }

        if self.all.len() > MESSAGES_MAX
            && let Some(oldest) = self.all.keys().copied().find(|message| !of_witness.contains(message))
        {
            self.all.remove(&oldest);
        }
    }

    pub(super) fn get(&self, message: Message) -> Option<&MessageTimeline> {
        self.all.get(&message)
    }

    /// The messages whose sends are known.
    pub(super) fn sent(&self) -> impl Iterator<Item = (Send, &MessageTimeline)> {
        self.all.values().filter_map(|timeline| Some((timeline.sent?, timeline)))
    }

    /// Whether most messages reach several nodes, unlike the tasks of a work queue.
    pub(crate) fn reach_several_nodes(&self) -> bool {
        let count = |least: usize| self.all.values().filter(|timeline| timeline.delivered_ns.len() >= least).count();
        2 * count(2) > count(1)
    }

    fn record_delivery(&mut self, message: Message, node: usize, time: u64) {
        self.receivers.insert(node);
        self.timeline(message).delivered_ns.entry(node).or_insert(time);
    }

    fn timeline(&mut self, message: Message) -> &mut MessageTimeline {
        self.all.entry(message).or_default()
    }
}
