//! The interface between a workload's clients and the harness: the clients decide what to send, and the harness sends
//! it and reports how it ended.
//!
//! Most requests come from the plan's operations. A client may follow a request up, as the holder of a lock does. A
//! task, such as a watcher, sends a series of requests through whichever clients are free. Nodes are identified by
//! their index in the plan.
//!
//! For an ordinary operation, the harness calls `preferred`, `request` and `completed`, and `resume` after a pause. A
//! task begins with `spawn` or `healed`, and each of its requests goes through `wake`, `assign` and `completed`.

use std::fmt::Debug;

use serde_json::Value;

use super::{Asked, RequestContext};
use crate::plan::{Ask, Operation, Plan};

/// The state of all clients in one run. Each workload implements only the methods that it needs.
pub trait Clients: Debug {
    /// The request that a client sends for an operation or a probe.
    fn request(&mut self, _plan: &Plan, turn: Turn) -> Asked {
        turn.to_request()
    }

    /// The client that should send this operation, if it is free.
    fn preferred(&self, _operation: &Operation) -> Option<u32> {
        None
    }

    /// Records the completion of a request, and returns what follows from it.
    fn completed(&mut self, _completion: &Completion<'_>, _run: &RunState<'_>) -> Reaction {
        Reaction::default()
    }

    /// The request of a client whose [`Next::Pause`] is over, with its node.
    fn resume(&mut self, _client: u32, _run: &RunState<'_>) -> Option<(usize, Asked)> {
        None
    }

    /// Begins a task at this node, if the operation stands for one. Returns its number.
    fn spawn(&mut self, _operation: &Operation, _node: usize) -> Option<u64> {
        None
    }

    /// Makes the tasks after the heal wait until reads show all acknowledged writes. Called if the system promises to
    /// keep those.
    fn await_acknowledged_writes(&mut self) {}

    /// Begins the tasks that follow the heal. Returns their numbers.
    fn healed(&mut self, _run: &RunState<'_>) -> Vec<u64> {
        Vec::new()
    }

    /// The next step of a task that is due.
    fn wake(&mut self, _task: u64, _run: &RunState<'_>) -> Step {
        Step::End
    }

    /// Records that a client is about to send a request of a task.
    fn assign(&mut self, _task: u64, _client: u32) {}

    /// Records that a client is about to send one of a series of reads that end a run ([`super::Finals::Series`]).
    fn begin_series(&mut self, _client: u32) {}

    /// Whether the tasks have got all that they wait for after the heal.
    fn are_served(&self, _run: &RunState<'_>) -> bool {
        true
    }
}

/// Clients that remember nothing.
#[derive(Debug)]
pub(super) struct Stateless;

impl Clients for Stateless {}

/// An operation of the plan or a probe, assigned to a client and a node.
#[derive(Clone, Copy, Debug)]
pub struct Turn {
    pub(super) client: u32,
    pub(super) node: usize,
    pub(super) ask: Ask,
    /// The unique number of the request, which is also the value that it writes.
    pub(super) number: u64,
    pub(super) key: u64,
    /// Whether the request is in the plan. Otherwise it probes whether the system serves.
    pub(super) is_planned: bool,
}

impl Turn {
    /// Assigns an operation of the plan.
    pub fn planned(client: u32, node: usize, operation: &Operation) -> Self {
        let Operation { ask, number, key, .. } = *operation;
        Self { client, node, ask, number, key, is_planned: true }
    }

    /// Assigns a probe, which is a write that is not in the plan.
    pub fn probe(client: u32, node: usize, ask: Ask, number: u64, key: u64) -> Self {
        Self { client, node, ask, number, key, is_planned: false }
    }

    /// The request of a client that has learned nothing from earlier replies.
    pub(super) fn to_request(self) -> Asked {
        self.to_request_with(EMPTY_CONTEXT)
    }

    /// The request of a client that has learned `context` from earlier replies, such as a register's value.
    pub(super) fn to_request_with(self, context: RequestContext) -> Asked {
        Asked::of(self.ask, self.number, self.key, &context)
    }

    /// A number below 16 that selects among the corner cases of Maelstrom's clients, if the plan is `strict`: as
    /// demanding as Maelstrom.
    pub(super) fn corner_case(self, plan: &Plan) -> Option<u64> {
        if !self.is_planned || !plan.surroundings.strict {
            return None;
        }
        Some(crate::chance::mix(self.number, &[self.key]) % 16)
    }
}

/// The context of a new client. `principal`, the workload's main request, defaults to a broadcast.
pub(super) const EMPTY_CONTEXT: RequestContext =
    RequestContext { value: None, offset: 0, delta: 0, principal: Ask::Broadcast };

/// The completion of a request.
#[derive(Clone, Copy, Debug)]
pub struct Completion<'a> {
    pub(super) client: u32,
    pub(super) node: usize,
    pub(super) asked: Asked,
    pub(super) outcome: Outcome<'a>,
}

impl<'a> Completion<'a> {
    /// The completion of this client's request to this node.
    pub fn new(client: u32, node: usize, asked: Asked, outcome: Outcome<'a>) -> Self {
        Self { client, node, asked, outcome }
    }
}

/// How a request ended.
#[derive(Clone, Copy, Debug)]
pub enum Outcome<'a> {
    /// The request succeeded, with this result.
    Done(&'a Value),
    /// The node refused the request.
    Refused,
    /// The request was never sent.
    Unsent,
    /// The request may have had an effect, and its node no longer works on it.
    Unknown,
    /// The node may still be working on the request.
    Unanswered,
}

impl Outcome<'_> {
    /// Whether it is known if the request had an effect.
    pub fn is_known(self) -> bool {
        matches!(self, Self::Done(_) | Self::Refused | Self::Unsent)
    }
}

/// What clients may know about a run.
#[derive(Clone, Copy)]
pub struct RunState<'a> {
    pub(super) plan: &'a Plan,
    /// Whether the heal has begun.
    pub(super) is_healed: bool,
    /// Whether a node is running and not cut off for good.
    pub(super) is_reachable: &'a dyn Fn(usize) -> bool,
}

impl<'a> RunState<'a> {
    /// The state of a run of this plan.
    pub fn new(plan: &'a Plan, is_healed: bool, is_reachable: &'a dyn Fn(usize) -> bool) -> Self {
        Self { plan, is_healed, is_reachable }
    }
}

/// What follows from the end of a request.
#[derive(Debug, Default)]
pub struct Reaction {
    /// What the reply showed. The run ends once every node has shown all that was acknowledged.
    pub facts: Vec<Fact>,
    /// What becomes of the client.
    pub next: Next,
    /// A task that is due again, and the pause before that, in ns.
    pub wake: Option<(u64, u64)>,
}

impl Reaction {
    pub(super) fn of(facts: impl IntoIterator<Item = Fact>) -> Self {
        Self { facts: facts.into_iter().collect(), ..Self::default() }
    }
}

/// What a reply showed about its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fact {
    /// The node acknowledged this element, so every node must eventually have it.
    Acknowledged(u64),
    /// The node has this element.
    Holds(u64),
    /// The node added this amount to the counter.
    Added(i64),
    /// The node's counter has this value.
    Sum(i64),
    /// The node is working off a backlog, which may take longer than the time to settle.
    Progress,
}

/// What becomes of a client after a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Next {
    /// The client is free for another request, if the outcome is known.
    #[default]
    Free,
    /// The client sends this request to the same node at once.
    Send(Asked),
    /// The client resumes after this many ns.
    Pause(u64),
}

/// The next step of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// A request to this node.
    Send(usize, Asked),
    /// The task is due again after this many ns.
    Pause(u64),
    /// The task is over.
    End,
}
