//! Tracks the obligations that the nodes must meet before the run can end.
//!
//! Every correct node must deliver each message that a running node acknowledged or any node delivered. Depending on
//! the workload, the nodes must also have a leader, decide on a value, reach a log index, or agree on a counter.
//!
//! A run ends when no obligation is left, not after a fixed time. This decides no verdict: the checkers use only the
//! history. Only the number of a message is kept once every correct node has it, so memory depends on the messages in
//! flight.

mod counter;
mod leaders;

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::header::{Acknowledges, Header};

use self::counter::Counter;
use super::sets::{NodeSet, RangeSet};

/// Open obligations of one run.
#[derive(Debug, Default)]
pub(crate) struct Obligations {
    /// The correct nodes, which owe every message.
    correct: NodeSet,
    /// The nodes that owe no messages, but may be the leader that the run waits for.
    leader_candidates: NodeSet,
    /// The nodes that owe nothing now, but will again. A message stays open until they have it too.
    suspended: NodeSet,
    /// The messages that some node lacks, by their numbers.
    open: BTreeMap<u64, OpenMessage>,
    /// The numbers of the messages that every correct node has, stored as ranges.
    closed: RangeSet,
    /// Whether a node must deliver what it broadcast, also if no client got a reply.
    owes_own: bool,
    /// Whether an acknowledged message is owed even if its node is gone.
    owes_acknowledged: bool,
    /// Whether some node must lead.
    owes_leader: bool,
    /// For each role that elects: the latest `(node, term)` to lead; `None` once that has ended.
    leaders: BTreeMap<usize, Option<(usize, u64)>>,
    /// The acknowledged adds and the latest reads, if the workload has a counter.
    counter: Counter,
    /// The progress of consensus, if every node must decide on a value. A broadcast or an acknowledgement then counts
    /// as a proposal, and a delivery as a decision.
    decision: Option<Decision>,
    /// The index of a replicated log that every node must reach.
    owed_index: Option<u64>,
    /// The highest log index of each node.
    indexes: BTreeMap<usize, u64>,
    /// Whether deliveries report their positions in a total order, instead of log indexes.
    has_positions: bool,
    /// Whether a read has lacked what its node had shown before. Then a complete read does not show that the node has
    /// settled.
    pub has_read_regressed: bool,
    /// Whether a message that nobody owed has been delivered after all, since this was last taken.
    has_unexpected_delivery: bool,
}

/// A decision on one of the proposed values.
#[derive(Debug, Default)]
struct Decision {
    /// The nodes that have proposed a value.
    proposed_by: NodeSet,
    /// The nodes that have decided.
    decided: NodeSet,
}

/// A message that some node still lacks.
#[derive(Debug, Default)]
struct OpenMessage {
    /// The nodes that have delivered the message.
    delivered: NodeSet,
    /// The nodes that have acknowledged its broadcast to a client.
    acknowledged_by: NodeSet,
    /// The nodes that broadcast the message. They still owe it after a restart.
    broadcast_by: NodeSet,
    /// Whether the message is owed even if the nodes that broadcast or acknowledged it crash.
    is_owed: bool,
    /// Whether the broadcast request ended without an answer, and no node has delivered the message since.
    is_in_doubt: bool,
    /// The message's position in the total order, which shows whether a snapshot contains it.
    position: Option<u64>,
}

impl Obligations {
    /// Creates the obligations of this many nodes, all of them correct.
    pub(crate) fn new(nodes: usize) -> Self {
        let mut correct = NodeSet::default();
        for node in 0..nodes {
            correct.insert(node);
        }
        Self { correct, ..Self::default() }
    }

    /// Enables the obligations for the properties that the history's header promises or requires.
    #[must_use]
    pub(crate) fn promised_by(self, header: &Header) -> Self {
        let requires = |property: &str| header.require.iter().flatten().any(|name| name == property);
        let promises = |property: &str| header.promises.contains_key(property) || requires(property);
        let decision = promises("termination").then(Decision::default);
        // An acknowledgement outlives its node if that is required, or if `ok` means "delivered" and the system must
        // recover within a set time (`settle_us`).
        let owes_acknowledged =
            requires("acknowledged-survives") || header.ok == Acknowledges::Delivered && header.settle_us.is_some();
        Self {
            owes_acknowledged,
            owes_own: promises("validity"),
            owes_leader: promises("eventual-leadership"),
            decision,
            ..self
        }
    }

    /// Records that `node` broadcast `message`.
    pub(crate) fn broadcast(&mut self, node: usize, message: u64) {
        if let Some(decision) = &mut self.decision {
            decision.proposed_by.insert(node);
        }
        if self.owes_own && !self.closed.contains(message) {
            self.open.entry(message).or_default().broadcast_by.insert(node);
        }
    }

    /// Makes all nodes owe `message`, whatever becomes of its sender.
    pub(crate) fn owe(&mut self, message: u64) {
        if !self.closed.contains(message) {
            self.open.entry(message).or_default().is_owed = true;
        }
    }

    /// Lets `node` owe none of its broadcasts so far, unless it acknowledges them or some node delivers them.
    pub(crate) fn excuse_unacknowledged(&mut self, node: usize) {
        for open in self.open.values_mut() {
            open.broadcast_by.remove(node);
        }
    }

    /// Records that nobody knows whether `message` was sent. It may still arrive at any time.
    pub(crate) fn mark_in_doubt(&mut self, message: u64) {
        if !self.closed.contains(message) {
            let open = self.open.entry(message).or_default();
            open.is_in_doubt = open.delivered.is_empty();
        }
    }

    /// Records that `node` delivers nothing. The others still owe what it acknowledges.
    pub(crate) fn mark_send_only(&mut self, node: usize) {
        self.correct.remove(node);
        self.leader_candidates.insert(node);
    }

    /// Whether a message that nobody owed has been delivered since the last call. All nodes owe it now.
    pub(crate) fn take_unexpected_delivery(&mut self) -> bool {
        std::mem::take(&mut self.has_unexpected_delivery)
    }

    /// Records that `node` acknowledged `message`.
    pub(crate) fn acknowledged(&mut self, node: usize, message: u64) {
        if let Some(decision) = &mut self.decision {
            decision.proposed_by.insert(node);
        }
        if !self.closed.contains(message) {
            let open = self.open.entry(message).or_default();
            open.acknowledged_by.insert(node);
            open.is_owed |= self.owes_acknowledged;
        }
    }

    /// Makes every node owe all delivered messages again, because a restarted node may have lost what it once had.
    pub(crate) fn reopen(&mut self) {
        for open in self.open.values_mut() {
            open.is_owed |= !std::mem::take(&mut open.delivered).is_empty();
        }
        let closed = std::mem::take(&mut self.closed).into_numbers();
        self.open.extend(closed.map(|message| (message, OpenMessage { is_owed: true, ..OpenMessage::default() })));
    }

    /// Records that `node` delivered `message`.
    pub(crate) fn delivered(&mut self, node: usize, message: u64) {
        if let Some(decision) = &mut self.decision {
            decision.decided.insert(node);
        }
        if self.closed.contains(message) {
            return;
        }
        let open = self.open.entry(message).or_default();
        if std::mem::take(&mut open.is_in_doubt) && open.missing_deliveries(&self.correct) == 0 {
            self.has_unexpected_delivery = true;
        }

        open.delivered.insert(node);
        if open.delivered.is_superset(&self.correct) && open.delivered.is_superset(&self.suspended) {
            self.close(message);
        }
    }

    /// Records a read that returned all of a node's `messages`. The node owes again any message that it had shown
    /// before, and lacks now.
    pub(crate) fn record_full_read(&mut self, node: usize, messages: &BTreeSet<u64>) {
        // Reopen the closed messages that the read lacks.
        for message in std::mem::take(&mut self.closed).into_numbers() {
            if messages.contains(&message) {
                self.closed.insert(message);
            } else {
                self.open.insert(
                    message,
                    OpenMessage { delivered: self.correct.clone(), is_owed: true, ..OpenMessage::default() },
                );
            }
        }

        for (_, open) in self.open.iter_mut().filter(|(message, _)| !messages.contains(message)) {
            self.has_read_regressed |= open.delivered.contains(node);
            open.delivered.remove(node);
        }
    }

    /// Records the position of a delivered message.
    pub(crate) fn record_position(&mut self, message: u64, position: u64) {
        self.has_positions = true;
        if let Some(open) = self.open.get_mut(&message) {
            open.position = Some(position);
        }
    }

    pub(crate) fn has_positions(&self) -> bool {
        self.has_positions
    }

    /// Records that a node has installed a snapshot up to this position in the total order, which delivers the messages
    /// in it. Returns whether any was new to the node.
    pub(crate) fn installed_through(&mut self, node: usize, through: u64) -> bool {
        let included = self.open.iter().filter(|(_, open)| open.position.is_some_and(|position| position <= through));
        let newly_delivered =
            Vec::from_iter(included.filter(|(_, open)| !open.delivered.contains(node)).map(|(message, _)| *message));

        for &message in &newly_delivered {
            self.delivered(node, message);
        }
        !newly_delivered.is_empty()
    }

    /// Records that `node` has the state at an index. Returns whether that is its highest so far.
    pub(crate) fn reached_index(&mut self, node: usize, index: u64) -> bool {
        let is_ahead = self.indexes.get(&node) < Some(&index);
        if is_ahead {
            self.indexes.insert(node, index);
        }
        is_ahead
    }

    /// Makes every node owe this log index. The entry's message is then no longer owed by itself, because a snapshot
    /// may skip its delivery.
    pub(crate) fn owe_index(&mut self, index: u64, message: Option<u64>) {
        self.owed_index = self.owed_index.max(Some(index));
        if let Some(message) = message {
            self.close(message);
        }
    }

    /// Exempts a node that has crashed, has left or serves no clients. It owes nothing more, and no longer leads.
    pub(crate) fn exempt(&mut self, node: usize) {
        self.correct.remove(node);
        self.leader_candidates.remove(node);
        self.exited(node);
        self.excuse_unacknowledged(node);
        self.suspended.remove(node);

        // Close the messages that only this node lacked.
        let complete = self.open.iter().filter(|(_, open)| {
            open.delivered.is_superset(&self.correct) && open.delivered.is_superset(&self.suspended)
        });
        for message in Vec::from_iter(complete.map(|(message, _)| *message)) {
            self.close(message);
        }
    }

    /// Stops waiting for `node` until it resumes, and ends its leadership.
    pub(crate) fn suspend(&mut self, node: usize) {
        if self.correct.contains(node) {
            self.correct.remove(node);
            self.suspended.insert(node);
        }
        self.leader_candidates.remove(node);
        self.exited(node);
    }

    /// Lets a suspended node owe all that it has missed.
    pub(crate) fn resume(&mut self, node: usize) {
        if self.suspended.contains(node) {
            self.suspended.remove(node);
            self.correct.insert(node);
        }
    }

    /// Records that `node` begins anew, with an empty disk: it owes all that the others have.
    pub(crate) fn record_join(&mut self, node: usize) {
        self.indexes.remove(&node);

        // Closed messages are reopened, unless reaching the log index stands for them.
        if self.owed_index.is_none() {
            let closed = std::mem::take(&mut self.closed).into_numbers();
            self.open.extend(
                closed.map(|message| {
                    (message, OpenMessage { delivered: self.correct.clone(), ..OpenMessage::default() })
                }),
            );
        }
        for open in self.open.values_mut() {
            open.is_owed |= !open.delivered.is_empty();
            open.delivered.remove(node);
        }
        self.correct.insert(node);
    }

    /// The number of open obligations: one for each missing delivery, for a promised leader that is missing, and for
    /// each node whose counter, decision or log index is behind.
    pub(crate) fn unmet(&self) -> usize {
        let deliveries: usize = self.open.values().map(|open| open.missing_deliveries(&self.correct)).sum();
        deliveries
            + usize::from(self.lacks_leader())
            + self.lagging_counters()
            + self.undecided_nodes()
            + self.nodes_behind_index()
    }

    /// Whether no obligation is left.
    pub(crate) fn are_met(&self) -> bool {
        let is_settled = !self.lacks_leader()
            && self.lagging_counters() == 0
            && self.undecided_nodes() == 0
            && self.nodes_behind_index() == 0;
        is_settled && self.open.values().all(|open| open.missing_deliveries(&self.correct) == 0)
    }

    /// The number of nodes that must decide, since a running node proposed a value, and have not.
    fn undecided_nodes(&self) -> usize {
        let owed = self.decision.iter().filter(|decision| decision.proposed_by.intersects(&self.correct));
        owed.map(|decision| self.correct.count_not_in(&decision.decided)).sum()
    }

    /// The number of nodes that have not reached the owed index.
    fn nodes_behind_index(&self) -> usize {
        let Some(owed) = &self.owed_index else { return 0 };
        self.correct.iter().filter(|node| self.indexes.get(node) < Some(owed)).count()
    }

    /// Marks a message as delivered everywhere, and keeps only its number.
    fn close(&mut self, message: u64) {
        self.open.remove(&message);
        self.closed.insert(message);
    }
}

impl OpenMessage {
    /// How many nodes in `correct` must still deliver the message: none if only crashed nodes know it, and no node
    /// delivered it.
    fn missing_deliveries(&self, correct: &NodeSet) -> usize {
        if !self.is_owed
            && self.delivered.is_empty()
            && !self.acknowledged_by.intersects(correct)
            && !self.broadcast_by.intersects(correct)
        {
            return 0;
        }
        correct.count_not_in(&self.delivered)
    }
}

#[cfg(test)]
mod tests;
