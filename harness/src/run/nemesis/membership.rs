//! Membership changes: a node leaves, joins, or is replaced, by the commands of the description.
//!
//! ```text
//! leave:    Remove -> Kill -> Erase                    with a length: then StayOut until healed, and a join
//! join:     Add -> Start -> Promote -> AwaitReady      a node that exits is started again
//! replace:  Kill -> Erase -> Remove, then a join
//! ```
//!
//! A command that fails or hangs may still have had its effect. So it is repeated, on one member after the other, until
//! it succeeds, and no other change begins meanwhile. This keeps a quorum: the cluster is never more than one change
//! from a known state.

mod failure;
mod steps;

use std::collections::VecDeque;

use serde_json::Value;
use temblor_checkers::faults::FaultOp;
use temblor_workloads::plan::{Fault, Kind};

use super::context::Context;
use super::ops::{self, Effect, OpenOp};
use super::running::{FaultStatus, RunningFaults};
use super::{NodeExit, NotApplied, POLL_NS};
use crate::run::outcome::Outcome;
use crate::run::phases::setup::RETRY_NS;
use crate::run::schedule::{ScheduleEntry, position};
use failure::SameExits;
use steps::{JOIN, LEAVE, REPLACE_LOST, Step};

/// The pause before a joining node that has exited is started again, in ns.
const RESTART_NS: u64 = 500_000_000;

/// A node that is leaving, joining or being replaced.
#[derive(Debug, Default)]
pub(super) struct MembershipChange {
    id: u32,
    node: usize,
    /// The op of a `leave` or a `join`, until its first step invokes it.
    pending_op: Option<Box<FaultOp>>,
    /// The op of a `replace`, which encloses those of its parts.
    replace_op: Option<OpenOp>,
    /// The op of the `leave` or the `join` that is under way.
    current_op: Option<OpenOp>,
    /// The remaining steps, of which the first is under way.
    steps: VecDeque<Step>,
    /// Whether the fault has been asked to end, so that a node that has left may join again.
    is_healed: bool,
    /// Whether the executor is erasing the node's files.
    is_erasing: bool,
    /// The time of the next check, in ns.
    next_poll_ns: u64,

    /// The command that is running.
    attempt: Option<Attempt>,
    /// How many commands this `leave` or `join` has run.
    attempts: usize,
    /// How the last command failed.
    failure: Option<String>,
    /// The earliest time for the next command, in ns.
    retry_ns: u64,

    /// The earliest time for the next start of the node, in ns.
    restart_ns: u64,
    /// The joining node's latest exits, to notice a crash loop.
    exits: Option<SameExits>,
}

/// A command for the whole cluster that is running on one member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub member: usize,
    since_ns: u64,
    is_cancelled: bool,
}

impl MembershipChange {
    pub(super) fn begin(fault: &Fault, others: &RunningFaults, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let (node, steps) = match &fault.fault {
            Kind::Join { node } => (position(cx.run.task.plan, node), JOIN.to_vec()),
            Kind::Replace { node } => (cx.resolve(node, fault)?, [REPLACE_LOST, JOIN].concat()),
            Kind::Leave { node } if fault.for_us.is_none() => (cx.resolve(node, fault)?, LEAVE.to_vec()),
            Kind::Leave { node } => (cx.resolve(node, fault)?, [LEAVE, &[Step::StayOut], JOIN].concat()),
            _ => unreachable!("it changes the members"),
        };
        check_possible(&fault.fault, node, others, cx).map_err(NotApplied)?;

        let mut change = Self { id: fault.id, node, steps: steps.into(), ..Self::default() };
        let op = ops::at_node(fault, cx.name(node));
        match fault.fault {
            Kind::Replace { .. } => change.replace_op = Some(OpenOp::invoke(op, cx)),
            _ => change.pending_op = Some(Box::new(op)),
        }
        Ok(change)
    }

    /// Whether the change does more than keep its node out.
    pub(crate) fn is_under_way(&self) -> bool {
        self.is_healed || self.steps.front() != Some(&Step::StayOut)
    }

    /// Lets a node that has left join again.
    pub(crate) fn heal(&mut self, others: &RunningFaults, cx: &mut Context<'_>) -> FaultStatus {
        self.is_healed = true;
        // The final heal clears the schedule, so `advance` must set a new timer.
        self.next_poll_ns = 0;
        self.advance(others, cx)
    }

    pub(crate) fn on_timer(&mut self, others: &RunningFaults, cx: &mut Context<'_>) -> FaultStatus {
        if self.next_poll_ns <= cx.now_ns { self.advance(others, cx) } else { FaultStatus::Running }
    }

    /// Handles the end of a command. Its success ends the step.
    pub(crate) fn on_command_result(
        &mut self,
        outcome: &Outcome,
        others: &RunningFaults,
        cx: &mut Context<'_>,
    ) -> FaultStatus {
        if self.attempt.take().is_none() {
            return FaultStatus::Running;
        }

        self.failure = outcome.failure();
        if self.failure.is_some() {
            self.retry_ns = cx.now_ns + RETRY_NS;
        } else {
            self.steps.pop_front();
        }
        self.advance(others, cx)
    }

    /// Handles the end of an erasure. After an error the change never ends: a node with old files is not a new member.
    pub(crate) fn on_erased(&mut self, files: &[Value], others: &RunningFaults, cx: &mut Context<'_>) -> FaultStatus {
        let error = files.iter().find_map(|file| file["error"].as_str());
        self.failure = error.map(|error| format!("an error while erasing: {error}"));
        if self.failure.is_some() {
            return FaultStatus::Running;
        }

        self.is_erasing = false;
        self.steps.pop_front();
        self.advance(others, cx)
    }

    /// Handles the exit of the node that changes, or of the member that runs a command. The next timer goes on from
    /// there.
    pub(crate) fn on_node_exit(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) -> FaultStatus {
        self.attempt.take_if(|attempt| attempt.member == exit.node);
        if exit.node != self.node {
            return FaultStatus::Running;
        }

        self.restart_ns = cx.now_ns + RESTART_NS;
        match exit.killed_by {
            Some(id) if id == self.id => ops::complete_kill(id, exit.node, exit.status, cx),
            None if cx.run.phases.has_heal_begun => self.count_exit(exit.how, cx.now_ns),
            _ => {}
        }
        FaultStatus::Running
    }

    /// Takes steps until one has to wait, or none is left.
    pub(crate) fn advance(&mut self, others: &RunningFaults, cx: &mut Context<'_>) -> FaultStatus {
        while let Some(&step) = self.steps.front()
            && self.try_step(step, others, cx)
        {
            self.steps.pop_front();
        }

        if self.steps.is_empty() {
            if let Some(op) = &mut self.replace_op {
                op.complete(Effect::Observed, (), cx);
            }
            return FaultStatus::Ended;
        }

        if self.next_poll_ns <= cx.now_ns {
            self.next_poll_ns = cx.now_ns + POLL_NS;
            cx.schedule.push(self.next_poll_ns, ScheduleEntry::fault_timer(self.id));
        }
        FaultStatus::Running
    }
}

impl Attempt {
    pub(super) fn new(member: usize, since_ns: u64) -> Self {
        Self { member, since_ns, is_cancelled: false }
    }

    /// Returns `true` once, when the command has outlasted its limit. A paused machine only responds when it continues.
    pub(crate) fn expire(&mut self, now_ns: u64, limit_ns: u64) -> bool {
        let has_expired = !self.is_cancelled && now_ns - self.since_ns > limit_ns;
        self.is_cancelled |= has_expired;
        has_expired
    }
}

/// Checks that the cluster can take a change of this node.
fn check_possible(kind: &Kind, node: usize, others: &RunningFaults, cx: &Context<'_>) -> Result<(), String> {
    let name = cx.name(node);
    let is_member = cx.nodes.is_member(node);
    let members = cx.nodes.members_of_same_role(node, cx.run).len();

    match kind {
        Kind::Join { .. } if is_member || others.changes().any(|change| change.node == node) => {
            Err(format!("{name} has joined"))
        }
        Kind::Join { .. } => Ok(()),
        _ if !is_member => Err(format!("{name} is not a member")),
        Kind::Leave { .. } if members <= cx.run.layout.role(node).min_members => {
            Err("too few members would be left".to_owned())
        }
        Kind::Replace { .. } if members < 3 => Err("the others would not be a majority".to_owned()),
        _ => Ok(()),
    }
}
