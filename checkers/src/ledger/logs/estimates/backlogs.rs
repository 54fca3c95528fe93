//! Finds the receivers that lack too many messages from after the heal for all of these to be on their way.
//!
//! A message that late is not due by the end of the run, so its absence proves nothing. But a receiver that lacks most
//! of them may have stopped receiving at about the time of the heal, from all senders or from a single one. Or the
//! lines of the broadcasts or the deliveries were buffered. Either way, the run has not shown that they arrive.

use std::collections::BTreeMap;

use crate::ledger::Ledger;
use crate::ledger::bits::Bits;
use crate::op::{Message, Node};

/// This many late messages may all still be on their way at the end.
const IN_FLIGHT_MIN: usize = 4;

/// Whether a node subscribes to the group of a message.
pub(crate) type IsSubscribed<'a> = &'a dyn Fn(Node, Message) -> bool;

/// The backlogs that are too large.
#[derive(Default)]
pub(crate) struct Backlogs {
    /// The receivers that lack most of all late messages.
    overall: Bits,
    /// By receiver and sender: the receiver lacks most of that sender's late messages.
    by_sender: BTreeMap<(Node, Node), Backlog>,
}

/// How many messages were sent too late to be due, and how many of those are missing.
#[derive(Clone, Copy, Default)]
pub(crate) struct Backlog {
    pub missing: usize,
    pub late: usize,
}

impl Backlogs {
    /// The backlogs if each receiver must get every message.
    pub(crate) fn of_each_receiver(ledger: &Ledger, is_subscribed: IsSubscribed<'_>) -> Self {
        let mut backlogs = Self::default();
        for (node, _) in ledger.nodes.iter() {
            backlogs.add(&[node], ledger, is_subscribed);
        }
        backlogs
    }

    /// The backlogs of receivers that may share a queue. They can only be behind together.
    pub(crate) fn of_workers(ledger: &Ledger, is_subscribed: IsSubscribed<'_>) -> Self {
        let nodes = Vec::from_iter(ledger.nodes.iter().map(|(node, _)| node).filter(|node| ledger.is_receiver(*node)));
        let mut backlogs = Self::default();
        backlogs.add(&nodes, ledger, is_subscribed);
        backlogs
    }

    /// Whether the late messages of this sender that this receiver lacks can't all be on their way.
    pub(crate) fn is_behind(&self, receiver: Node, sender: Node) -> bool {
        self.overall.contains(receiver.at()) || self.by_sender.contains_key(&(receiver, sender))
    }

    /// The receiver, the sender and the counts of the largest backlog that one of these receivers has from another
    /// node.
    pub(crate) fn largest(&self, receivers: &[Node]) -> Option<(Node, Node, Backlog)> {
        let between_two =
            self.by_sender.iter().filter(|((receiver, sender), _)| receivers.contains(receiver) && receiver != sender);
        let (&(receiver, sender), &backlog) = between_two.max_by_key(|(_, backlog)| backlog.missing)?;
        Some((receiver, sender, backlog))
    }

    /// Adds the backlogs of a whole history to those of one of its groups.
    pub(crate) fn absorb(&mut self, full_history: &Backlogs) {
        self.overall.absorb(&mut full_history.overall.clone());
        self.by_sender.extend(&full_history.by_sender);
    }

    /// Records what these nodes lack together.
    fn add(&mut self, nodes: &[Node], ledger: &Ledger, is_subscribed: IsSubscribed<'_>) {
        let mut overall = Backlog::default();
        for (sender, backlog) in count_by_sender(nodes, ledger, is_subscribed) {
            overall.missing += backlog.missing;
            overall.late += backlog.late;
            if backlog.is_too_large() {
                self.by_sender.extend(nodes.iter().map(|node| ((*node, sender), backlog)));
            }
        }

        if overall.is_too_large() {
            for node in nodes {
                self.overall.insert(node.at());
            }
        }
    }
}

impl Backlog {
    /// Whether the missing messages can't all be on their way.
    pub(crate) fn is_too_large(self) -> bool {
        self.missing > IN_FLIGHT_MIN.max(self.late / 2)
    }
}

/// Counts the late messages that each correct sender has for these nodes, and those that none of them delivered.
fn count_by_sender(nodes: &[Node], ledger: &Ledger, is_subscribed: IsSubscribed<'_>) -> BTreeMap<Node, Backlog> {
    let logs = &ledger.logs;
    let mut backlogs: BTreeMap<Node, Backlog> = BTreeMap::new();
    if logs.due.is_none() {
        return backlogs;
    }

    let mut delivered = Bits::default();
    for (_, id) in nodes.iter().flat_map(|node| logs.events.deliveries(*node)) {
        delivered.insert(id.at());
    }

    for (id, message) in ledger.messages.iter() {
        if logs.is_due(id) || ledger.faulty(message.sender) {
            continue;
        }
        if !nodes.iter().any(|node| is_subscribed(*node, message.number)) {
            continue;
        }
        let backlog = backlogs.entry(message.sender).or_default();
        backlog.late += 1;
        if !delivered.contains(id.at()) {
            backlog.missing += 1;
        }
    }
    backlogs
}
