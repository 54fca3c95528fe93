//! The steps of a membership change.
//!
//! `MembershipChange::advance` calls `try_step` for the first remaining step, again at each poll, until it is done.

use temblor_checkers::faults::evidence::MembershipEvidence;
use temblor_checkers::faults::{DiskExcuse, FaultOp};
use temblor_workloads::plan::Kind;

use super::{Attempt, MembershipChange};
use crate::run::commands::{Admin, Command, Synced};
use crate::run::nemesis::actions::LIMIT_NS;
use crate::run::nemesis::context::{Context, Notice};
use crate::run::nemesis::ops::{self, Effect, OpenOp};
use crate::run::nemesis::running::RunningFaults;
use crate::run::nodes::state::{MemberState, Stage};

/// One step. `Begin*` and `End*` record the op of a `leave` or a `join`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    BeginLeave,
    /// Run the description's command that removes the node from the cluster.
    Remove,
    Kill,
    /// Erase the node's files.
    Erase,
    EndLeave,
    /// The node is out until the fault is healed.
    StayOut,
    BeginJoin,
    /// Run the command that adds the node, before it starts.
    Add,
    Start,
    /// Run the command that completes the addition, after the node has started.
    Promote,
    AwaitReady,
    EndJoin,
}

/// The steps for a node that leaves in good order.
pub(super) const LEAVE: &[Step] = &[Step::BeginLeave, Step::Remove, Step::Kill, Step::Erase, Step::EndLeave];
/// The steps for a machine that is lost. The cluster learns of it afterwards.
pub(super) const REPLACE_LOST: &[Step] = &[Step::BeginLeave, Step::Kill, Step::Erase, Step::Remove, Step::EndLeave];
/// The steps for a node that joins with an empty disk.
pub(super) const JOIN: &[Step] =
    &[Step::BeginJoin, Step::Add, Step::Start, Step::Promote, Step::AwaitReady, Step::EndJoin];

impl MembershipChange {
    /// Works on a step. Returns whether it is done; a command or an erasure is done when its result comes.
    pub(super) fn try_step(&mut self, step: Step, others: &RunningFaults, cx: &mut Context<'_>) -> bool {
        let node = self.node;
        let role = cx.run.layout.role(node);
        if matches!(step, Step::Start | Step::Promote | Step::AwaitReady) {
            self.keep_running(others, cx);
        }

        let is_ready = cx.nodes[node].is_up() && cx.nodes[node].stage == Stage::Ready;
        if is_ready {
            self.exits = None;
        }

        // Do the step's work. Repeating it is harmless.
        match step {
            Step::BeginLeave => self.begin_leave(cx),
            Step::Remove => self.run_command(Admin::Remove(node), cx),
            Step::Kill => self.kill(cx),
            Step::Erase => self.erase(cx),
            Step::EndLeave => {
                cx.nodes.members.absent.insert(node);
                self.complete_op(cx);
            }
            Step::BeginJoin => self.begin_join(cx),
            Step::Add if role.adds => self.run_command(Admin::Add(node), cx),
            Step::Promote if role.promotes => self.run_command(Admin::Promote(node), cx),
            Step::EndJoin => {
                cx.nodes[node].membership = MemberState::Member;
                self.complete_op(cx);
            }
            Step::StayOut | Step::Add | Step::Start | Step::Promote | Step::AwaitReady => {}
        }

        // Check whether the step is done.
        match step {
            Step::BeginLeave | Step::EndLeave | Step::BeginJoin | Step::EndJoin => true,
            Step::Remove | Step::Erase => false,
            Step::Add => !role.adds,
            Step::Promote => !role.promotes,
            Step::Kill => cx.nodes[node].stage == Stage::Down,
            // Another node may have begun to leave meanwhile.
            Step::StayOut => self.is_healed && others.changes().all(|other| other.current_op.is_none()),
            Step::Start => cx.nodes[node].is_up(),
            Step::AwaitReady => is_ready,
        }
    }

    fn begin_leave(&mut self, cx: &mut Context<'_>) {
        self.invoke_op("leave", cx);
        cx.nodes[self.node].membership = MemberState::Leaving;
        cx.notify(Notice::Left(self.node));
    }

    fn begin_join(&mut self, cx: &mut Context<'_>) {
        self.invoke_op("join", cx);

        // The generation counts the machines that have had this name. A spare that has never run is the first.
        let mut generation = cx.nodes.members.generation(self.node);
        if cx.nodes[self.node].incarnation > 0 {
            generation += 1;
        }
        cx.nodes.members.joined.insert(self.node, generation);
        cx.nodes.members.absent.remove(&self.node);
    }

    fn invoke_op(&mut self, f: &str, cx: &mut Context<'_>) {
        assert!(self.current_op.is_none(), "a node joins after it has left");
        let op = match self.pending_op.take() {
            Some(op) => *op,
            None => FaultOp::step(f, self.id.into(), Some("membership"), cx.name(self.node)),
        };
        self.current_op = Some(OpenOp::invoke(op, cx));
        self.attempts = 0;
    }

    fn complete_op(&mut self, cx: &mut Context<'_>) {
        let members = cx.nodes.members_of_same_role(self.node, cx.run);
        let evidence = MembershipEvidence {
            members: Some(members.into_iter().map(|member| cx.name(member).to_owned()).collect()),
            attempts: self.attempts,
        };
        self.current_op.take().expect("a part ends after it has begun").complete(Effect::Observed, evidence, cx);
    }

    /// Runs a command on the next member that can, or ends one whose time is over.
    fn run_command(&mut self, command: Admin, cx: &mut Context<'_>) {
        if let Some(attempt) = &mut self.attempt {
            if attempt.expire(cx.now_ns, LIMIT_NS) {
                cx.administer(self.id, attempt.member, Admin::Cancel);
            }
            return;
        }

        let mut candidates = cx.nodes.members_of_same_role(self.node, cx.run);
        candidates.retain(|node| cx.nodes.is_reachable_member(*node) && cx.nodes[*node].paused_by.is_none());
        if candidates.is_empty() || cx.now_ns < self.retry_ns {
            return;
        }

        let member = candidates[self.attempts % candidates.len()];
        self.attempt = Some(Attempt::new(member, cx.now_ns));
        self.attempts += 1;
        cx.administer(self.id, member, command);
    }

    fn kill(&self, cx: &mut Context<'_>) {
        cx.nodes[self.node].membership = MemberState::Out;
        if cx.nodes[self.node].is_up() {
            ops::invoke_kill(self.id, self.node, cx);
            cx.nodes[self.node].killed_by = Some(self.id);
            cx.outbox.push(Command::Kill(self.node));
        }
    }

    fn erase(&mut self, cx: &mut Context<'_>) {
        if !self.is_erasing {
            self.is_erasing = true;
            let kind = Kind::Wipe { node: cx.name(self.node).to_owned() };
            cx.outbox.push(Command::DamageFiles {
                fault: self.id,
                node: self.node,
                kind,
                synced: Synced::default(),
                aim: None,
            });
        }
    }

    /// Starts a joining node that is down, as a service manager would: it may give up when it can't reach the cluster.
    fn keep_running(&self, others: &RunningFaults, cx: &mut Context<'_>) {
        if cx.nodes[self.node].membership == MemberState::Out {
            self.reset_as_new_machine(cx);
        }

        let is_due = cx.now_ns >= self.restart_ns && !cx.nodes.has_failed_to_join(self.node, cx.run);
        if cx.nodes[self.node].stage == Stage::Down && !others.keeps_down(self.node) && is_due {
            cx.start_node(self.node);
        }
    }

    /// Makes the node a new machine, which inherits nothing from the one that had its name.
    fn reset_as_new_machine(&self, cx: &mut Context<'_>) {
        // An operator installs the version that all others have.
        let mut versions = Vec::from_iter(
            cx.nodes.members_of_same_role(self.node, cx.run).iter().map(|other| cx.nodes[*other].is_upgraded),
        );
        versions.dedup();

        let node = &mut cx.nodes[self.node];
        if let [is_upgraded] = versions[..] {
            node.is_upgraded = is_upgraded;
        }
        node.membership = MemberState::Joining;
        node.impaired_by = None;
        node.disk_excuse = DiskExcuse::default();
        node.deliveries = 0;
        node.crashes_in_join.clear();

        if cx.run.layout.role(self.node).serves {
            cx.notify(Notice::Joined(self.node));
        }
    }
}
