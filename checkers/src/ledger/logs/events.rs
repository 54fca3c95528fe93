//! The broadcasts, deliveries and restarts of each node, kept to decide in the end what lost lines can explain.
//!
//! A killed program may lose the lines that it had not flushed. The history marks each such place with a `log-cut` op.

use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;
use crate::op::Node;

/// The events of all nodes, if deliveries come from logs.
#[derive(Default)]
pub(crate) struct LogEvents {
    nodes: Vec<Vec<LogEvent>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LogEvent {
    /// When the event's line arrived. Only a start and a request are known not to have happened earlier.
    pub at: Moment,
    pub kind: EventKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EventKind {
    Deliver(Id),
    Broadcast(Id),
    /// An attempt to send a message that has no position in the node's order.
    Send(Id),
    /// A client asks the node to broadcast.
    Request(Id),
    /// temblor starts the node.
    Start,
    /// The program logs that it has started.
    ProgramStart,
    /// `deliver` lines may be lost here.
    DeliveryLogCut,
    /// `broadcast` lines may be lost here. If both kinds may be, this comes first.
    BroadcastLogCut,
    /// The node's next broadcasts are not ordered after anything that it did before.
    NewSequence,
}

impl EventKind {
    /// The message that the event is about, if any.
    pub(crate) fn message(self) -> Option<Id> {
        match self {
            Self::Deliver(id) | Self::Broadcast(id) | Self::Send(id) | Self::Request(id) => Some(id),
            _ => None,
        }
    }
}

impl LogEvents {
    #[inline]
    pub(crate) fn push(&mut self, node: Node, at: Moment, kind: EventKind) {
        if node.at() >= self.nodes.len() {
            self.nodes.resize_with(node.at() + 1, Vec::new);
        }
        self.nodes[node.at()].push(LogEvent { at, kind });
    }

    pub(crate) fn of_node(&self, node: Node) -> &[LogEvent] {
        self.nodes.get(node.at()).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Node, &[LogEvent])> {
        (0..).map(Node).zip(self.nodes.iter().map(Vec::as_slice))
    }

    /// The deliveries of a node, each with its position among the node's events.
    pub(crate) fn deliveries(&self, node: Node) -> impl DoubleEndedIterator<Item = (usize, Id)> {
        self.of_node(node).iter().enumerate().filter_map(|(position, event)| match event.kind {
            EventKind::Deliver(id) => Some((position, id)),
            _ => None,
        })
    }

    /// Restores the order of each log. Deliveries that waited for their broadcasts were added late.
    pub(crate) fn sort(&mut self) {
        for events in &mut self.nodes {
            events.sort_by_key(|event| event.at.index);
        }
    }

    /// Adds a cut at every place where a program may have restarted unseen.
    ///
    /// If only a sender's sequence numbers, which start over, reveal the restart, then the history has one cut, after
    /// the last old broadcast. But the restart may have come at any time until the first new one.
    pub(crate) fn widen_unseen_restarts(&mut self) {
        for events in &mut self.nodes {
            let mut unexplained_cut = None;
            for event in std::mem::take(events) {
                match event.kind {
                    EventKind::DeliveryLogCut => unexplained_cut = Some(events.len()),
                    EventKind::Start | EventKind::ProgramStart | EventKind::BroadcastLogCut => unexplained_cut = None,
                    EventKind::NewSequence => {
                        if let Some(position) = unexplained_cut.take() {
                            cut_after_each(events, position, event.at.time);
                        }
                    }
                    _ => {}
                }
                events.push(event);
            }
        }
    }
}

/// Puts a cut with this time after each event from the cut at `position` on.
fn cut_after_each(events: &mut Vec<LogEvent>, position: usize, time: u64) {
    for event in events.split_off(position) {
        if event.kind != EventKind::DeliveryLogCut {
            events.push(event);
        }
        events.push(LogEvent { at: Moment { index: event.at.index, time }, kind: EventKind::DeliveryLogCut });
    }
}
