//! The hold-back queues: deliveries whose broadcast has not been read yet.
//!
//! The lines of different nodes race through different pipes, so a delivery may appear before its broadcast. The judge
//! then holds back this delivery, and all later deliveries and broadcasts of its node, until the broadcast appears or
//! the file ends. If the broadcast is itself held back, its causes are not known yet, so nodes that deliver it wait
//! too. As a result, a checker sees the events of each node in that node's order, and every delivery after its
//! broadcast, however the lines interleave.
//!
//! A file may have the whole log of one node before that of the next, so only memory bounds the wait. At
//! [`WAITING_MAX`] lines the judge stops checking messages: what it has proved stands, and the rest is unknown.

use std::collections::VecDeque;

use super::Judge;
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::messages::{Id, MessageFlag};
use crate::op::{Message, Node};
use crate::property::SpuriousDelivery;

/// How many lines may wait in all queues together. That many take about a gigabyte.
pub(crate) const WAITING_MAX: usize = if cfg!(test) { 100 } else { 1 << 25 };

/// An installed snapshot. It stands for the node's deliveries up to a position, and waits until other nodes have
/// reported the messages at those positions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Snapshot {
    /// The first position that the node had not reported.
    pub from: u64,
    /// The last position that it covers.
    pub through: u64,
    /// The node's hash of the messages at positions 1 to `through`.
    pub hash: Option<u64>,
    /// The line that reports it.
    pub at: Moment,
    /// Where the search for those reports resumes. Some node has reported a message for every earlier position.
    pub first_unchecked: u64,
}

/// A delivery at a position that the node had skipped by installing a snapshot, and reports after all since a restart.
#[derive(Clone, Copy, Debug)]
pub(super) struct CoveredDelivery {
    /// The position.
    pub position: u64,
    /// The message that the node reports there.
    pub message: Message,
    /// The line that reports it.
    pub at: Moment,
}

/// A waiting line. Millions may wait, so the rare ones are boxed.
#[derive(Clone, Debug)]
pub(super) enum WaitingLine {
    /// A delivery.
    Delivery(Message, Moment),
    /// A report of a broadcast.
    Broadcast(Id),
    /// A snapshot that replaces deliveries.
    Snapshot(Box<Snapshot>),
    /// A delivery that an earlier snapshot of the node already included.
    CoveredBySnapshot(Box<CoveredDelivery>),
    /// The node's reports of applied log entries, up to this index in its list in `ledger.applied`. They become
    /// deliveries only at the end of the history, when the logs of all nodes can be compared.
    AppliedEntries(usize),
    /// The node's log may have lost deliveries here. Which ones is only known at the end of the history.
    LostLines,
    /// An incarnation ends.
    Exit,
    /// A later incarnation begins.
    Restart,
}

/// One queue per node.
#[derive(Default)]
pub(super) struct HoldBack {
    /// By node index.
    queues: Vec<VecDeque<WaitingLine>>,
    /// The total length of all queues.
    waiting: usize,
    /// The longest wait of a delivery so far, in lines.
    pub longest_wait: u64,
}

impl HoldBack {
    /// Whether a line of this node waits, so that its next line must wait too.
    #[inline]
    pub(crate) fn has_waiting_lines(&self, node: Node) -> bool {
        self.waiting > 0 && self.queues.get(node.at()).is_some_and(|queue| !queue.is_empty())
    }

    /// Adds a line to the queue.
    pub(super) fn push(&mut self, node: Node, line: WaitingLine) {
        if node.at() >= self.queues.len() {
            self.queues.resize_with(node.at() + 1, VecDeque::new);
        }
        self.waiting += 1;
        self.queues[node.at()].push_back(line);
    }

    /// Queues a node's reports of applied entries, of which it has now made `reports`. Consecutive ones share a line.
    pub(crate) fn push_applied(&mut self, node: Node, reports: usize) {
        match self.queues.get_mut(node.at()).and_then(VecDeque::back_mut) {
            Some(WaitingLine::AppliedEntries(until)) => *until = reports,
            _ => self.push(node, WaitingLine::AppliedEntries(reports)),
        }
    }

    /// Removes all waiting lines of a node.
    pub(super) fn take_all(&mut self, node: Node) -> VecDeque<WaitingLine> {
        let lines = self.queues.get_mut(node.at()).map(std::mem::take).unwrap_or_default();
        self.waiting -= lines.len();
        lines
    }

    /// Adds lines to the front of the queue.
    pub(super) fn push_front(&mut self, node: Node, lines: Vec<WaitingLine>) {
        self.waiting += lines.len();
        lines.into_iter().rev().for_each(|line| self.queues[node.at()].push_front(line));
    }

    /// The first waiting line of this node.
    pub(super) fn first(&self, node: Node) -> Option<WaitingLine> {
        self.queues.get(node.at())?.front().cloned()
    }

    /// The first waiting line of this node, mutable.
    pub(super) fn first_mut(&mut self, node: Node) -> Option<&mut WaitingLine> {
        self.queues.get_mut(node.at())?.front_mut()
    }

    /// Whether the first waiting line of this node is a delivery of this message.
    pub(crate) fn awaits(&self, node: Node, message: Message) -> bool {
        matches!(self.queues[node.at()].front(), Some(WaitingLine::Delivery(first, _)) if *first == message)
    }

    /// Removes the first waiting line.
    pub(super) fn pop(&mut self, node: Node) {
        self.waiting -= usize::from(self.queues[node.at()].pop_front().is_some());
    }

    /// All waiting deliveries, node by node.
    pub(super) fn deliveries(&self) -> impl Iterator<Item = (Node, Message, Moment)> {
        (0..).map(Node).zip(&self.queues).flat_map(|(node, queue)| {
            queue.iter().filter_map(move |line| match line {
                WaitingLine::Delivery(message, at) => Some((node, *message, *at)),
                _ => None,
            })
        })
    }

    /// The nodes that have waiting lines.
    pub(super) fn nodes(&self) -> Vec<Node> {
        let queues = self.queues.iter().enumerate().filter(|(_, queue)| !queue.is_empty());
        queues.map(|(at, _)| Node(at as u16)).collect()
    }
}

// These methods move lines between the queues and the checkers. The judge calls `hold_delivery` for a delivery that is
// early, `release_waiting_for` when a message's position becomes known, and `release_all` at the end.
impl Judge {
    /// Queues a delivery whose broadcast has not reached the checkers yet, or whose node has other waiting lines.
    pub(super) fn hold_delivery(&mut self, node: Node, message: Message) {
        self.hold_back.push(node, WaitingLine::Delivery(message, self.last));
        if self.hold_back.waiting > WAITING_MAX {
            self.shed_waiting_lines();
        }
    }

    /// Gets the queues below [`WAITING_MAX`], by dropping them if nothing else helps.
    #[cold]
    fn shed_waiting_lines(&mut self) {
        // Usually the lines wait for senders that report no broadcasts at all.
        self.ledger.classify_silent_senders();
        self.hold_back.nodes().into_iter().for_each(|node| self.release_node(node));

        // If that freed too little, give up on checking messages.
        if self.hold_back.waiting > WAITING_MAX / 2 {
            self.hold_back = HoldBack { longest_wait: self.hold_back.longest_wait, ..HoldBack::default() };
            self.limits.has_dropped_deliveries = true;
        }
    }

    /// Releases the lines that waited for a request, a send or a broadcast of this message.
    #[inline]
    pub(super) fn release_waiting_for(&mut self, message: Message) {
        if self.hold_back.waiting > 0 {
            self.release_transitively(message);
        }
    }

    /// Releases the nodes that wait for this message. Their queues may hold broadcasts, which release further nodes.
    fn release_transitively(&mut self, message: Message) {
        let mut next = Some(message);
        let mut released_broadcasts = Vec::new();
        while let Some(message) = next {
            for node in (0..self.hold_back.queues.len() as u16).map(Node) {
                if self.hold_back.awaits(node, message) {
                    self.release_ready_lines(node, &mut released_broadcasts);
                }
            }
            next = released_broadcasts.pop();
        }
    }

    /// Releases the waiting lines of a node up to the first delivery that must keep waiting.
    /// Adds the released broadcasts to `released`.
    pub(super) fn release_ready_lines(&mut self, node: Node, released_broadcasts: &mut Vec<Message>) {
        while let Some(line) = self.hold_back.first(node) {
            let id = self.message_id(&line);
            let waits = match line {
                WaitingLine::Delivery(..) => !id.is_some_and(|id| self.ledger.has_final_position(id)),
                WaitingLine::Snapshot(_) => !self.is_snapshot_known(node),
                WaitingLine::AppliedEntries(_) | WaitingLine::LostLines => true,
                _ => false,
            };
            if waits {
                return;
            }
            if let WaitingLine::Broadcast(id) = line {
                released_broadcasts.push(self.ledger.messages.get(id).number);
            }
            self.handle_first_line(node, line, id);
        }
    }

    /// Releases all waiting lines at the end of the file. The judge of a group passes the ledger of the whole history.
    pub(super) fn release_all(&mut self, full_ledger: Option<&Ledger>) {
        // Resolve all that had to wait for the end: applied entries, senders that report no broadcasts, and lost lines.
        self.compare_applied();
        self.ledger.classify_silent_senders();
        if self.ledger.logs.has_deliveries {
            self.close_logs(full_ledger);
        }

        // Empty the queues in rounds. A delivery now waits only if its broadcast is in a queue too.
        while let Some(first) = self.hold_back.nodes().first().copied() {
            let mut has_progressed = false;
            for node in self.hold_back.nodes() {
                while let Some(line) = self.hold_back.first(node) {
                    let id = self.message_id(&line);
                    if matches!(line, WaitingLine::Delivery(..)) && id.is_some_and(|id| self.is_broadcast_waiting(id)) {
                        break;
                    }
                    self.handle_first_line(node, line, id);
                    has_progressed = true;
                }
            }
            // Nodes that wait for each other in a cycle must have reported something false. Release the first of them.
            if !has_progressed && let Some(line) = self.hold_back.first(first) {
                let id = self.message_id(&line);
                self.ledger.has_circular_reports = true;
                self.handle_first_line(first, line, id);
            }
        }
    }

    /// Whether the broadcast of a message has been read, but is still in a queue.
    fn is_broadcast_waiting(&self, id: Id) -> bool {
        let entry = self.ledger.messages.get(id);
        entry.is(MessageFlag::Broadcast) && !entry.is(MessageFlag::PositionFinal)
    }

    /// The id of the message that a line delivers or broadcasts, if the ledger knows it.
    fn message_id(&mut self, line: &WaitingLine) -> Option<Id> {
        match *line {
            WaitingLine::Delivery(message, _) => self.ledger.messages.find(message),
            WaitingLine::Broadcast(id) => Some(id),
            _ => None,
        }
    }

    /// Removes `line` from the front of a node's queue, and processes it. `id` is that of its message, if known.
    fn handle_first_line(&mut self, node: Node, line: WaitingLine, id: Option<Id>) {
        self.hold_back.pop(node);
        match (line, id) {
            (WaitingLine::Snapshot(snapshot), _) => self.expand_snapshot(node, *snapshot),
            (WaitingLine::CoveredBySnapshot(covered), _) => self.check_covered_delivery(node, *covered),
            (WaitingLine::AppliedEntries(_), _) => unreachable!("they have become deliveries"),
            (WaitingLine::LostLines, _) => {}
            (WaitingLine::Exit, _) => self.ledger.finish_incarnation(node),
            (WaitingLine::Restart, _) => self.pass_restart_to_checkers(node),
            (WaitingLine::Broadcast(id), _) => self.pass_broadcast_to_checkers(node, id),
            (WaitingLine::Delivery(_, at), Some(id)) => {
                self.hold_back.longest_wait = self.hold_back.longest_wait.max(self.last.index.saturating_sub(at.index));
                self.pass_delivery_to_checkers(node, id, at);
            }

            // No broadcast of the message is known. That is spurious, unless its sender is beyond the supported nodes.
            (WaitingLine::Delivery(message, _), None) if self.untracked_messages.contains(&message) => {}
            (WaitingLine::Delivery(message, at), None) => {
                self.checkers.delivered_spurious(&SpuriousDelivery { node, message, at });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Judge, WAITING_MAX};
    use crate::check::check;
    use crate::op::{Event, Kind, Message, Names, Node, Op, Process};
    use crate::options::Options;
    use crate::verdict::Judgement::{self, Invalid, Unknown};

    /// How many lines wait after each of these events. Node 0 broadcasts, node 1 delivers.
    fn waiting(events: &[Event]) -> Vec<usize> {
        let mut judge = Judge::with_checkers(&[], None, [].into(), &Options::default());
        let names = Names::default();
        let ops = events.iter().map(|event| {
            let node = Node(u16::from(!matches!(event, Event::Broadcast(_))));
            Op { index: 0, time: 0, process: Process::Node(node), kind: Kind::Info, event: event.clone() }
        });
        let after = ops.map(|op| {
            judge.op(&op, &names);
            judge.hold_back.waiting
        });
        after.collect()
    }

    fn delivery(message: Message) -> Event {
        Event::Deliver { message, pos: None }
    }

    #[test]
    fn a_broadcast_lets_go_what_waits_for_it_up_to_the_next_that_must_wait() {
        let start = Event::Start { incarnation: 1 };
        let lines = [
            delivery(1),
            delivery(2),
            start.clone(),
            start,
            delivery(1),
            Event::Broadcast(3),
            Event::Broadcast(1),
            Event::Broadcast(2),
            delivery(3),
            delivery(4),
        ];
        assert_eq!(waiting(&lines), [1, 2, 2, 3, 4, 4, 3, 0, 0, 1]);
    }

    /// The judgements after these lines, then too many deliveries before their broadcasts.
    fn overflowed(before: &[(&str, &str, usize)], names: &[&str]) -> Vec<Judgement> {
        let all = |node, f| (10..12 + WAITING_MAX).map(move |message| (node, f, message));
        let lines =
            before.iter().copied().chain(all("a", "deliver")).chain(all("b", "broadcast")).chain(all("b", "deliver"));
        let line = |(index, (node, f, value))| {
            let kind = if f == "drained" { "ok" } else { "info" };
            serde_json::json!({ "index": index, "time": 0, "process": node, "type": kind, "f": f, "value": value })
                .to_string()
                + "\n"
        };
        let text: String = lines.chain([("nemesis", "drained", 0)]).enumerate().map(line).collect();
        let verdict = check(|| Ok(text.as_bytes()), &Options::default()).unwrap();
        names.iter().map(|name| verdict.properties.iter().find(|of| of.property == *name).unwrap().judgement).collect()
    }

    #[test]
    fn what_is_dropped_at_the_bound_proves_nothing() {
        let names = ["no-creation", "validity", "agreement", "total-order", "fifo-order"];
        assert_eq!(overflowed(&[], &names), [Unknown; 5]);
        let swap = [("a", "broadcast", 1), ("a", "broadcast", 2), ("a", "deliver", 2), ("a", "deliver", 1)];
        assert_eq!(overflowed(&swap, &names), [Unknown, Unknown, Unknown, Unknown, Invalid]);
    }
}
