//! Decides when to give up a membership change, and explains the failure to the user.

use temblor_checkers::faults::evidence::MembershipEvidence;

use super::MembershipChange;
use super::steps::Step;
use crate::run::commands::Admin;
use crate::run::nemesis::Nemesis;
use crate::run::nemesis::context::{Context, Notice};
use crate::run::nemesis::ops::Effect;
use crate::run::nemesis::running::{FaultStatus, RunningFault};
use crate::store::record::facts::Blame;

/// After the heal, a joining node is given up when it has exited in the same way this many times, and for twice the
/// time to settle.
const SAME_EXITS_MAX: u32 = 10;

/// The latest exits of a joining node after the heal, which all had the same status.
#[derive(Debug)]
pub(super) struct SameExits {
    /// The exit status, with the name of the daemon that had it.
    how: String,
    count: u32,
    first_ns: u64,
}

impl Nemesis {
    /// Ends the changes that are unfinished after the heal. Nobody knows whether their nodes are members.
    pub(crate) fn give_up_changes(&mut self, cx: &mut Context<'_>) {
        self.running.update_all(cx, &mut |fault, _, cx| match fault {
            RunningFault::MembershipChange(change) => change.give_up(cx),
            _ => FaultStatus::Running,
        });
    }
}

impl MembershipChange {
    /// Whether the node will never join. Before the heal, giving up would let the next change begin.
    pub(crate) fn is_hopeless(&self, cx: &Context<'_>) -> bool {
        cx.run.phases.has_heal_begun && (self.keeps_exiting(cx) || cx.nodes.has_failed_to_join(self.node, cx.run))
    }

    /// Counts an exit of the joining node. One with a different status starts the count again.
    pub(super) fn count_exit(&mut self, how: &str, now_ns: u64) {
        match &mut self.exits {
            Some(exits) if exits.how == how => exits.count += 1,
            exits => *exits = Some(SameExits { how: how.to_owned(), count: 1, first_ns: now_ns }),
        }
    }

    /// Whether the node has gone on exiting long after the cluster should have been able to take it.
    fn keeps_exiting(&self, cx: &Context<'_>) -> bool {
        let Some(exits) = &self.exits else { return false };
        let settle_ns = cx.run.task.bound_ms.saturating_mul(1_000_000);

        // An incarnation that has begun may be the one that succeeds.
        let is_between_starts = cx.now_ns < self.restart_ns;
        is_between_starts && exits.count >= SAME_EXITS_MAX && (cx.now_ns - exits.first_ns) / 2 >= settle_ns
    }

    /// Cancels the running command, and completes the open ops as missed.
    fn give_up(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        let name = cx.name(self.node);
        if let Some(attempt) = self.attempt {
            cx.administer(self.id, attempt.member, Admin::Cancel);
        }
        cx.notify(Notice::Left(self.node));

        if self.exits.as_ref().is_some_and(|exits| exits.count >= SAME_EXITS_MAX) {
            cx.recorder.blame = Some(Blame::ExitsOf(name.to_owned()));
            cx.notify(Notice::Explain { node: self.node, what: "kept exiting while it was joining".to_owned() });
        }

        let reason = self.stuck_reason();
        if let Some(op) = &mut self.current_op {
            let evidence = MembershipEvidence { attempts: self.attempts, ..MembershipEvidence::default() };
            op.complete(Effect::Missed(reason.clone()), evidence, cx);
            cx.note(format!("{name} did not {}: {reason}", op.fields.f));
        }
        if let Some(op) = &mut self.replace_op {
            op.complete(Effect::Missed(reason), (), cx);
        }
        FaultStatus::Ended
    }

    /// Why the change is stuck.
    fn stuck_reason(&self) -> String {
        let command = match (self.steps.front(), &self.exits) {
            (Some(Step::Start | Step::AwaitReady), Some(SameExits { how, count: count @ 2.., .. })) => {
                return format!("it never got ready, and exited {count} times in a row after the heal ({how})");
            }
            (Some(Step::Start | Step::AwaitReady), _) => return "it never got ready".to_owned(),
            (Some(Step::Remove), _) => "`remove`",
            (Some(Step::Add), _) => "`add`",
            (Some(Step::Promote), _) => "`promote`",
            _ => "the change",
        };

        match &self.failure {
            Some(failure) => format!("{command} never succeeded; it last ended with {failure}"),
            None => format!("{command} never ended"),
        }
    }
}
