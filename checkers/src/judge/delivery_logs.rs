//! Handles deliveries that have a position, and snapshots that cover many positions.
//!
//! In the crash-recovery model, a node numbers its deliveries, and may report them again after a restart. These methods
//! check each report against the node's `log` in the ledger. A snapshot waits in the hold-back queue until other nodes
//! have reported the messages at its positions, and then counts as a delivery of each.

use std::collections::BTreeMap;

use super::Judge;
use super::hold_back::{CoveredDelivery, Snapshot, WaitingLine};
use crate::header::Crashes;
use crate::ledger::delivery_log::{PositionFit, hash};
use crate::ledger::nodes::NodeState;
use crate::op::{Message, Node};
use crate::property::{LogError, ReportContent};

impl Judge {
    /// Records a delivery at a position. Returns whether this is a new delivery, which must be judged.
    pub(super) fn record_position(&mut self, node: Node, message: Message, position: Option<u64>) -> bool {
        let Some(position) = position.filter(|_| self.ledger.crashes == Crashes::Recover) else { return true };
        let error = match self.ledger.nodes.get_mut(node).log.report(position, message) {
            PositionFit::Next => None,
            PositionFit::Again => {
                self.report(node, ReportContent::Repeated);
                return false;
            }
            PositionFit::Covered => {
                self.queue_or_handle(
                    node,
                    WaitingLine::CoveredBySnapshot(Box::new(CoveredDelivery { position, message, at: self.last })),
                );
                return false;
            }
            PositionFit::Other(before) => Some(LogError::Other { position, before, after: message }),
            PositionFit::Skipped(expected) => Some(LogError::Skipped { expected, position, message }),
        };

        // A second message at a position is no delivery, but one after skipped positions is.
        let is_new = !matches!(error, Some(LogError::Other { .. }));
        if let Some(error) = error {
            self.report(node, ReportContent::LogError(error));
        }
        is_new
    }

    /// Records a snapshot that covers a node's deliveries up to `through`. The node counts as having the messages that
    /// other nodes report at those positions.
    pub(super) fn record_snapshot(&mut self, node: Node, through: u64, hash: Option<u64>) {
        let from = self.ledger.nodes.get(node).log.next();
        let snapshot = Snapshot { from, through, hash, at: self.last, first_unchecked: 1 };
        self.ledger.nodes.get_mut(node).log.install(through);
        self.highest_snapshot_position = self.highest_snapshot_position.max(through);
        self.queue_or_handle(node, WaitingLine::Snapshot(Box::new(snapshot)));
    }

    /// Queues a line if earlier lines of the same node are waiting; otherwise handles it now.
    fn queue_or_handle(&mut self, node: Node, line: WaitingLine) {
        let is_first = !self.hold_back.has_waiting_lines(node);
        self.hold_back.push(node, line);
        if is_first {
            self.release_node(node);
        }
    }

    /// Releases nodes that waited for the messages in their snapshots, as far as these are known by now.
    pub(super) fn release_snapshots(&mut self) {
        for node in self.hold_back.nodes() {
            if matches!(self.hold_back.first(node), Some(WaitingLine::Snapshot(_))) {
                self.release_node(node);
            }
        }
    }

    /// Releases as many lines of a node as possible, then the lines that waited for its broadcasts.
    pub(super) fn release_node(&mut self, node: Node) {
        let mut released = Vec::new();
        self.release_ready_lines(node, &mut released);
        released.into_iter().for_each(|message| self.release_waiting_for(message));
    }

    /// Whether all messages of the snapshot that a node waits for are known. Remembers where to resume the search.
    pub(super) fn is_snapshot_known(&mut self, node: Node) -> bool {
        let Some(WaitingLine::Snapshot(snapshot)) = self.hold_back.first(node) else { return true };
        let unknown = self.first_unreported_position(&snapshot);
        if let (Some(first_unchecked), Some(WaitingLine::Snapshot(snapshot))) =
            (unknown, self.hold_back.first_mut(node))
        {
            snapshot.first_unchecked = first_unchecked;
        }
        unknown.is_none()
    }

    /// Replaces a snapshot by the deliveries that it covers, as far as they are known.
    pub(super) fn expand_snapshot(&mut self, node: Node, snapshot: Snapshot) {
        let positions = snapshot.from..=snapshot.through;
        let messages: Vec<Message> = match self.first_unreported_position(&snapshot) {
            None => {
                self.compare_hash(node, &snapshot);
                positions.filter_map(|position| self.message_at(position)).collect()
            }
            Some(_) => {
                // From here on it is unknown which messages the node lacks.
                self.ledger.nodes.leave(node);
                self.ledger.node_with_unknown_snapshot = self.ledger.node_with_unknown_snapshot.or(Some(node));
                let logs = self.ledger.nodes.iter().map(|(_, state)| &state.log);
                let by_position: BTreeMap<u64, Message> = logs.flat_map(|log| log.among(positions.clone())).collect();
                by_position.into_values().collect()
            }
        };
        let deliveries = messages.into_iter().map(|message| WaitingLine::Delivery(message, snapshot.at));
        self.hold_back.push_front(node, deliveries.collect());
    }

    /// Compares the hash of a snapshot with its messages, all of which are known.
    fn compare_hash(&mut self, node: Node, snapshot: &Snapshot) {
        let actual = || hash((1..=snapshot.through).filter_map(|position| self.message_at(position)));
        if snapshot.hash.is_some_and(|reported| reported != actual()) {
            let error = LogError::Snapshot { through: snapshot.through };
            self.report_at(node, snapshot.at, ReportContent::LogError(error));
        }
    }

    /// Checks a delivery at a position that a snapshot of an earlier incarnation covers.
    pub(super) fn check_covered_delivery(
        &mut self,
        node: Node,
        CoveredDelivery { position, message, at }: CoveredDelivery,
    ) {
        // The snapshot stood for what other nodes delivered there, so the report must agree with that.
        let of_other = |(other, state): (Node, &NodeState)| state.log.at(position).filter(|_| other != node);
        let other_message = self.ledger.nodes.iter().find_map(of_other);
        let what = match other_message.filter(|before| *before != message) {
            Some(before) => ReportContent::LogError(LogError::Other { position, before, after: message }),
            None => ReportContent::Repeated,
        };
        self.report_at(node, at, what);

        // Usually the snapshot has already counted as a delivery of this message.
        let id = self.ledger.messages.find(message);
        if id.is_some_and(|id| self.ledger.nodes.has(node, id)) {
            return;
        }
        match other_message {
            // The snapshot was expanded without this message, because no other node had reported it.
            None => self.hold_back.push_front(node, vec![WaitingLine::Delivery(message, at)]),
            // It was expanded with the different message that another node had reported there.
            Some(_) => self.ledger.nodes.get_mut(node).log.note_conflict(message),
        }
    }

    /// The first position of a snapshot that no node has reported a message for.
    fn first_unreported_position(&self, snapshot: &Snapshot) -> Option<u64> {
        (snapshot.first_unchecked..=snapshot.through).find(|position| self.message_at(*position).is_none())
    }

    /// The message that some node has reported at a position.
    fn message_at(&self, position: u64) -> Option<Message> {
        self.ledger.nodes.iter().find_map(|(_, state)| state.log.at(position))
    }
}
