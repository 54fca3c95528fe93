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

/// The drain has one task for each node, with the node's number.
#[derive(Debug, Default)]
struct Consumers {
    /// The elements that may have been enqueued and have not been dequeued, and whether they were acknowledged.
    left: BTreeMap<u64, bool>,
    dequeued: BTreeSet<u64>,
    /// The dequeues with an unknown outcome. Each may have taken an element.
    unknown: usize,
    /// The number of enqueues that have ended, unless they were refused.
    enqueues: u64,
    /// By client: the node that it drains, and `enqueues` when it asked.
    draining: BTreeMap<u32, (u64, u64)>,
    /// By node: `enqueues` before the latest dequeue that found it empty.
    emptied: BTreeMap<u64, u64>,
    /// The nodes that refused the latest dequeue of the drain, as followers do where only a leader serves.
    refusing: BTreeSet<u64>,
}

impl Consumers {
    fn is_drained(&self, node: u64) -> bool {
        self.emptied.get(&node) == Some(&self.enqueues) && !self.has_backlog_above(self.unknown)
    }

    fn has_backlog_above(&self, count: usize) -> bool {
        self.left.values().filter(|is_acknowledged| **is_acknowledged).nth(count).is_some()
    }
}

impl Clients for Consumers {
    /// Enqueues in place of a dequeue while the loss of the whole queue could go unnoticed.
    fn request(&mut self, plan: &Plan, mut turn: Turn) -> Asked {
        let is_short = self.unknown > 0 && !self.has_backlog_above(BACKLOG_PER_UNKNOWN * self.unknown);
        if plan.surroundings.keeps_evidence && turn.is_planned && is_short {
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
            // A later probe enqueues one more element.
            false => Step::Pause(PAUSE_NS),
        }
    }

    fn assign(&mut self, node: u64, client: u32) {
        self.draining.insert(client, (node, self.enqueues));
    }

    fn completed(&mut self, &Completion { client, asked, outcome, .. }: &Completion<'_>, _: &RunState<'_>) -> Reaction {
        let task = self.draining.remove(&client);
        let mut is_new = false;
        match (task, outcome) {
            (Some((node, _)), Outcome::Refused) => drop(self.refusing.insert(node)),
            (Some((node, _)), _) => drop(self.refusing.remove(&node)),
            (None, _) => {}
        }

        match (asked, outcome) {
            (_, Outcome::Refused | Outcome::Unsent) => {}
            (Asked::Body(Body { number, .. }), _) if !asked.is_read() => {
                self.enqueues += 1;
                if !self.dequeued.contains(&number) {
                    self.left.insert(number, outcome.is_known());
                }
            }
            (_, Outcome::Done(value)) if value.is_null() => self.emptied.extend(task),
            (_, Outcome::Done(value)) => {
                self.dequeued.extend(value.as_u64());
                is_new = value.as_u64().is_some_and(|element| self.left.remove(&element).is_some());
                self.emptied.retain(|node, _| task.is_none_or(|(drained, _)| drained != *node));
            }
            _ => self.unknown += 1,
        }

        let pause_ns = match outcome {
            _ if is_new => 0,
            // A queue that only repeats itself must not stop a virtual clock.
            Outcome::Done(value) if !value.is_null() => PAUSE_NS / 50,
            _ => PAUSE_NS,
        };
        let wake = task.map(|(node, _)| (node, pause_ns));
        Reaction { wake, ..Reaction::of(task.filter(|_| is_new).map(|_| Fact::Progress)) }
    }

    fn are_served(&self, run: &RunState<'_>) -> bool {
        let reached = (0..run.plan.nodes.len()).filter(|node| (run.is_reachable)(*node)).map(|node| node as u64);
        let serving: Vec<u64> = reached.filter(|node| !self.refusing.contains(node)).collect();
        run.plan.operations.is_empty() || !serving.is_empty() && serving.iter().all(|node| self.is_drained(*node))
    }
}
