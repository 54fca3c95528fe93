//! The `queue` workload, with competing consumers. After the heal they drain the queue on every node.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::clients::{Clients, Completion, Fact, Outcome, Reaction, RunState, Step, Turn};
use super::request::{Body, Effect, RequestType, request};
use super::storage::Storage;
use super::{Asked, BASE, Pattern, Workload};
use crate::plan::{Ask, Plan};

/// The pause of a consumer that got nothing new, in ns. A broker may deliver an element again after a time-out.
const PAUSE_NS: u64 = 50_000_000;
/// How many acknowledged elements stay in the queue for each dequeue without a reply, which may excuse the loss of one.
const BACKLOG_PER_UNKNOWN: usize = 3;

pub(super) const ENQUEUE: RequestType =
    RequestType { fields: |_, number, _| json!({ "value": number }), ..request!("enqueue", "acknowledged-survives") };
pub(super) const DEQUEUE: RequestType =
    RequestType { effect: Effect::Read, result: Some("value"), ..request!("dequeue", "nothing-invented") };

pub(super) const QUEUE: Workload = Workload {
    name: "queue",
    what: "clients enqueue numbers, compete to dequeue them, and drain the queue at the end",
    asks: Ask::Enqueue,
    algorithm: "queue",
    requests: &[&ENQUEUE, &DEQUEUE],
    properties: &["acknowledged-survives", "nothing-invented"],
    clients: |_| Box::<Consumers>::default(),
    pattern: Pattern::Contended,
    read: Some(Ask::Dequeue),
    storage: Some(Storage::cumulative(|key| DEQUEUE.with(0, key))),
    ..BASE
};

/// What the clients know about the queue. After the heal, each node has a task that dequeues until the queue is empty,
/// and has the node's index as its number.
#[derive(Debug, Default)]
struct Consumers {
    /// The elements that may have been enqueued and have not been dequeued, each with whether it was acknowledged.
    backlog: BTreeMap<u64, bool>,
    dequeued: BTreeSet<u64>,
    /// The number of dequeues with an unknown outcome. Each may have taken an element.
    unknown_dequeues: usize,
    /// The number of enqueues that have ended, unless they were refused.
    enqueue_count: u64,
    /// For each client with a task's dequeue in flight: the node, and `enqueue_count` when it was sent.
    drain_requests: BTreeMap<u32, (u64, u64)>,
    /// For each node whose latest dequeue found the queue empty: `enqueue_count` when that was sent.
    found_empty: BTreeMap<u64, u64>,
    /// The nodes that refused the latest dequeue of the drain, as followers do where only a leader serves.
    refusing_nodes: BTreeSet<u64>,
}

impl Consumers {
    /// Whether the node found the queue empty after the last enqueue, and the dequeues without a reply can explain all
    /// missing elements.
    fn is_drained(&self, node: u64) -> bool {
        self.found_empty.get(&node) == Some(&self.enqueue_count) && !self.has_backlog_above(self.unknown_dequeues)
    }

    /// Whether more than `count` acknowledged elements have not been dequeued.
    fn has_backlog_above(&self, count: usize) -> bool {
        self.backlog.values().filter(|is_acknowledged| **is_acknowledged).nth(count).is_some()
    }
}

impl Clients for Consumers {
    /// Enqueues in place of a dequeue while the loss of the whole queue could go unnoticed.
    fn request(&mut self, plan: &Plan, mut turn: Turn) -> Asked {
        let backlog_is_short =
            self.unknown_dequeues > 0 && !self.has_backlog_above(BACKLOG_PER_UNKNOWN * self.unknown_dequeues);
        if plan.surroundings.keeps_evidence && turn.is_planned && backlog_is_short {
            turn.ask = Ask::Enqueue;
        }
        turn.to_request()
    }

    fn healed(&mut self, run: &RunState<'_>) -> Vec<u64> {
        (0..run.plan.nodes.len() as u64).collect()
    }

    fn wake(&mut self, node: u64, run: &RunState<'_>) -> Step {
        match (run.is_reachable)(node as usize) && !self.is_drained(node) {
            true => Step::Send(node as usize, DEQUEUE.with(0, 0)),
            // The task doesn't end, because a later probe may enqueue another element.
            false => Step::Pause(PAUSE_NS),
        }
    }

    fn assign(&mut self, node: u64, client: u32) {
        self.drain_requests.insert(client, (node, self.enqueue_count));
    }

    fn completed(&mut self, &Completion { client, asked, outcome, .. }: &Completion<'_>, _: &RunState<'_>) -> Reaction {
        let drain_request = self.drain_requests.remove(&client);
        let mut got_new_element = false;
        match (drain_request, outcome) {
            (Some((node, _)), Outcome::Refused) => drop(self.refusing_nodes.insert(node)),
            (Some((node, _)), _) => drop(self.refusing_nodes.remove(&node)),
            (None, _) => {}
        }

        // Update the backlog. A request that is not a read is an enqueue.
        match (asked, outcome) {
            (_, Outcome::Refused | Outcome::Unsent) => {}
            (Asked::Body(Body { number, .. }), _) if !asked.is_read() => {
                self.enqueue_count += 1;
                if !self.dequeued.contains(&number) {
                    self.backlog.insert(number, outcome.is_known());
                }
            }
            (_, Outcome::Done(value)) if value.is_null() => self.found_empty.extend(drain_request),
            (_, Outcome::Done(value)) => {
                self.dequeued.extend(value.as_u64());
                got_new_element = value.as_u64().is_some_and(|element| self.backlog.remove(&element).is_some());
                self.found_empty.retain(|node, _| drain_request.is_none_or(|(drained_node, _)| drained_node != *node));
            }
            _ => self.unknown_dequeues += 1,
        }

        // A task goes on at once as long as it gets new elements.
        let pause_ns = match outcome {
            _ if got_new_element => 0,
            // A duplicate gets a short pause. Without one, a queue that only repeats itself would stop a virtual clock.
            Outcome::Done(value) if !value.is_null() => PAUSE_NS / 50,
            _ => PAUSE_NS,
        };
        let wake = drain_request.map(|(node, _)| (node, pause_ns));
        Reaction { wake, ..Reaction::of(drain_request.filter(|_| got_new_element).map(|_| Fact::Progress)) }
    }

    fn are_served(&self, run: &RunState<'_>) -> bool {
        let reachable = (0..run.plan.nodes.len()).filter(|node| (run.is_reachable)(*node)).map(|node| node as u64);
        let serving: Vec<u64> = reachable.filter(|node| !self.refusing_nodes.contains(node)).collect();
        run.plan.operations.is_empty() || !serving.is_empty() && serving.iter().all(|node| self.is_drained(*node))
    }
}
