//! Operations that are due and wait for a free client.
//!
//! Each node has a queue of its own, so the backlog of a slow node is not searched for each request to another.
//!
//! The conductor calls `send_queued_operations` after each input and timer. It stays within the plan's limit on
//! clients.

use std::collections::{BTreeMap, VecDeque};

use super::{Context, Requests};
use crate::host::text::counted;
use crate::run::nodes::Nodes;
use crate::run::state::Run;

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

impl Requests {
    /// Gives waiting operations to free clients.
    pub(crate) fn send_queued_operations(&mut self, cx: &mut Context<'_>) {
        let plan = cx.run.task.plan;
        while let Some((since_ns, at)) = self.next_sendable_operation(cx.run, cx.nodes) {
            let has_waited_too_long =
                plan.surroundings.queued_max_us.is_some_and(|limit_us| (cx.run.now_ns - since_ns) / 1_000 > limit_us);
            // An operation that has no share (`parts`) in the workload's steady mix begins something, such as a
            // watcher, and is never dropped.
            match has_waited_too_long && plan.operations[at].ask.weight() > 0 {
                true => self.waiting.count_dropped(since_ns),
                false => self.send_operation(at, cx),
            }
        }
    }

    /// Whether requests have to wait for the end of the first start. A receiver may only subscribe as it gets ready,
    /// and is not owed the broadcasts from before that.
    pub(super) fn holds_requests_back(&self, run: &Run<'_>) -> bool {
        run.phases.is_in_first_start() && self.has_broadcasts
    }

    /// Takes the operation that has waited longest, and for which a client is free. No node has more than its share of
    /// the clients: a paused one would soon hold all of them, and nobody would notice what the others do meanwhile.
    fn next_sendable_operation(&mut self, run: &Run<'_>, nodes: &Nodes) -> Option<(u64, usize)> {
        let plan = run.task.plan;
        if self.waiting.is_empty() || !self.clients.has_room(plan.clients_max) {
            return None;
        }
        if self.holds_requests_back(run) {
            self.waiting.held_until_ns = Some(run.now_ns);
            return None;
        }

        let serving = || (0..nodes.len()).filter(|node| nodes.serves(*node)).count().max(1);
        let clients_per_node = plan.clients_max.map(|limit| (limit as usize).div_ceil(serving()));
        let has_room = |node: usize| {
            clients_per_node.is_none_or(|clients_per_node| {
                self.clients.busy_at(nodes.resolve_request_target(&plan.nodes[node], run)) < clients_per_node
            })
        };
        let (_, node) = self.waiting.oldest().filter(|(_, node)| has_room(*node)).min()?;
        self.waiting.pop(node)
    }

    /// Drops the operations that still wait for a client. Returns a note about them, with the nodes that kept the
    /// clients busy.
    pub(crate) fn drop_queued_operations(&mut self, run: &Run<'_>, nodes: &Nodes) -> Option<String> {
        let waiting = &mut self.waiting;
        for (_, since_ns, _) in std::mem::take(&mut waiting.queues).into_values().flatten() {
            waiting.count_dropped(since_ns);
        }
        let unsent = waiting.dropped_count;
        let were_most_held = 2 * waiting.dropped_held_count > unsent;

        let open = (0..nodes.len()).map(|node| (self.clients.open_count_at(node), run.name(node)));
        let open: Vec<String> =
            open.filter(|(open, _)| *open > 0).map(|(open, name)| format!("{open} from {name}")).collect();
        let missing = match open.is_empty() {
            true => String::new(),
            false => format!("; replies still missing at the end: {}", open.join(", ")),
        };
        let dropped = counted(unsent, "request", "requests");
        let why = if were_most_held {
            "because broadcasts wait until the first start is over"
        } else {
            "because each client waits for a reply (--concurrency adds clients)"
        };

        // A few requests are often still waiting when the time is up, so only more than a tenth earns a note. In plans
        // that drop late operations, whose scenes often keep the system from serving, it takes more than half.
        let divisor = if run.task.plan.surroundings.queued_max_us.is_some() { 2 } else { 10 };
        let is_worth_a_note = unsent > run.task.plan.operations.len() / divisor;
        is_worth_a_note.then(|| format!("temblor did not send {dropped} of the plan, {why}{missing}"))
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
