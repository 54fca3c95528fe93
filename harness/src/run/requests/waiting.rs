//! Operations that are due and wait for a free client.
//!
//! Each node has a queue of its own, so the backlog of a slow node is not searched for each request to another.
//!
//! The conductor calls `dispatch_queued_operations` after each event and timer. It moves operations from
//! `requests.waiting` to `requests.clients`, within the plan's limit on clients.

use std::collections::{BTreeMap, VecDeque};

use crate::host::text::counted;
use crate::run::conductor::Conductor;

/// The operations that wait for a client.
#[derive(Debug, Default)]
pub(in crate::run) struct Waiting {
    /// For each node: the operations as `(sequence number, arrival in ns, position in the plan)`.
    queues: BTreeMap<usize, VecDeque<(u64, u64, usize)>>,
    /// The sequence number of the latest operation.
    last_sequence: u64,
    /// How many operations were not sent, because they had waited too long.
    pub dropped_count: usize,
    /// When the first start last held the operations back, in ns.
    held_until_ns: Option<u64>,
    /// How many of the dropped operations it had held back.
    pub dropped_held_count: usize,
}

impl Waiting {
    pub(in crate::run) fn push(&mut self, now_ns: u64, node: usize, operation: usize) {
        self.last_sequence += 1;
        self.queues.entry(node).or_default().push_back((self.last_sequence, now_ns, operation));
    }

    /// The nodes for which operations wait, as `(sequence number of the oldest operation, node)`.
    pub(in crate::run) fn oldest(&self) -> impl Iterator<Item = (u64, usize)> {
        self.queues.iter().filter_map(|(node, queue)| Some((queue.front()?.0, *node)))
    }

    /// Takes the oldest operation for this node. Returns when it became due, in ns, and its position in the plan.
    pub(in crate::run) fn pop(&mut self, node: usize) -> Option<(u64, usize)> {
        let queue = self.queues.get_mut(&node)?;
        let (_, since_ns, operation) = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&node);
        }
        Some((since_ns, operation))
    }

    /// Counts an operation that is not sent, and that became due at this time.
    fn count_dropped(&mut self, since_ns: u64) {
        self.dropped_count += 1;
        self.dropped_held_count += usize::from(self.held_until_ns.is_some_and(|until_ns| since_ns <= until_ns));
    }

    pub(in crate::run) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(in crate::run) fn clear(&mut self) {
        self.queues.clear();
    }
}

impl Conductor<'_> {
    /// Whether requests have to wait for the end of the first start. A receiver may only subscribe as it gets ready,
    /// and is not owed the broadcasts from before that.
    pub(in crate::run) fn holds_requests_back(&self) -> bool {
        self.phases.is_in_first_start() && self.requests.has_broadcasts
    }

    /// Gives waiting operations to free clients.
    pub(in crate::run) fn dispatch_queued_operations(&mut self) {
        let plan = self.task.plan;
        while let Some((since_ns, at)) = self.next_sendable_operation() {
            let has_waited_too_long =
                plan.surroundings.queued_max_us.is_some_and(|limit_us| (self.now_ns - since_ns) / 1_000 > limit_us);
            // An operation that has no share (`parts`) in the workload's steady mix begins something, such as a
            // watcher, and is never dropped.
            match has_waited_too_long && plan.operations[at].ask.parts() > 0 {
                true => self.requests.waiting.count_dropped(since_ns),
                false => self.send_operation(at),
            }
        }
        self.advance_closed_loop();
    }

    /// Takes the operation that has waited longest, and for which a client is free. No node has more than its share of
    /// the clients: a paused one would soon hold all of them, and nobody would notice what the others do meanwhile.
    fn next_sendable_operation(&mut self) -> Option<(u64, usize)> {
        let plan = self.task.plan;
        if self.requests.waiting.is_empty() || !self.requests.clients.has_room(plan.clients_max) {
            return None;
        }
        if self.holds_requests_back() {
            self.requests.waiting.held_until_ns = Some(self.now_ns);
            return None;
        }

        let serving = || (0..self.nodes.len()).filter(|node| self.cluster().serves(*node)).count().max(1);
        let clients_per_node = plan.clients_max.map(|limit| (limit as usize).div_ceil(serving()));
        let has_room = |node: usize| {
            clients_per_node.is_none_or(|clients_per_node| {
                self.requests.clients.busy_at(self.resolve_request_target(&plan.nodes[node])) < clients_per_node
            })
        };
        let (_, node) = self.requests.waiting.oldest().filter(|(_, node)| has_room(*node)).min()?;
        self.requests.waiting.pop(node)
    }

    /// Drops the operations that still wait for a client. Returns a note about them, with the nodes that kept the
    /// clients busy.
    pub(in crate::run) fn drop_queued_operations(&mut self) -> Option<String> {
        let waiting = &mut self.requests.waiting;
        for (_, since_ns, _) in std::mem::take(&mut waiting.queues).into_values().flatten() {
            waiting.count_dropped(since_ns);
        }
        let unsent = waiting.dropped_count;
        let were_most_held = 2 * waiting.dropped_held_count > unsent;

        let open = (0..self.nodes.len()).map(|node| (self.requests.clients.open_count_at(node), self.name(node)));
        let open: Vec<String> =
            open.filter(|(open, _)| *open > 0).map(|(open, name)| format!("{open} from {name}")).collect();
        let missing = match open.is_empty() {
            true => String::new(),
            false => format!("; replies still missing at the end: {}", open.join(", ")),
        };
        let requests = counted(unsent, "request", "requests");
        let why = if were_most_held {
            "because broadcasts wait until the first start is over"
        } else {
            "because each client waits for a reply (--concurrency adds clients)"
        };

        // A few requests are often still waiting when the time is up, so only more than a tenth earns a note. In plans
        // that drop late operations, whose scenes often keep the system from serving, it takes more than half.
        let divisor = if self.task.plan.surroundings.queued_max_us.is_some() { 2 } else { 10 };
        let is_worth_a_note = unsent > self.task.plan.operations.len() / divisor;
        is_worth_a_note.then(|| format!("temblor did not send {requests} of the plan, {why}{missing}"))
    }
}

#[cfg(test)]
mod tests {
    use super::Waiting;

    #[test]
    fn operations_leave_in_the_order_of_their_arrival() {
        let mut waiting = Waiting::default();
        [(1, 7), (0, 9), (1, 3)].into_iter().for_each(|(node, operation)| waiting.push(0, node, operation));
        let next = || waiting.oldest().min().and_then(|(_, node)| waiting.pop(node)).map(|(_, operation)| operation);
        assert_eq!(std::iter::from_fn(next).collect::<Vec<_>>(), [7, 9, 3]);
        assert!(waiting.is_empty());
    }
}
