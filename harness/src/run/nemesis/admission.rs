//! Decides whether a fault that is due can begin, or has to wait: for its node, for an earlier change, or for a
//! command.
//!
//! The conductor calls `admit` for each planned fault, and `is_next_in_line` for a script's. Changes of members or
//! versions run one at a time, in the order of `queued_changes`.

use temblor_workloads::faults::class_of;
use temblor_workloads::plan::{Fault, Kind, When};

use super::context::Context;
use super::{Nemesis, POLL_NS, START_WAIT_NS};
use crate::run::schedule::ScheduleEntry;

/// How long a pause waits for an earlier one to end, in ns.
const RESUME_WAIT_NS: u64 = 200_000_000;

impl Nemesis {
    /// Whether the fault at this position in the plan begins now. If it has to wait, it comes due again.
    pub(crate) fn admit(&mut self, at: usize, cx: &mut Context<'_>) -> bool {
        let fault = &cx.run.task.plan.faults[at];
        let is_cancelled = cx.run.phases.scenes.faults.healed.contains(&fault.id);

        // While a script has paused the faults, most are recorded as impossible. A change is postponed instead, because
        // later faults depend on it.
        let is_postponed = cx.are_faults_paused && changes_members_or_version(&fault.fault);
        if !is_cancelled && (self.join_change_queue(at, cx) || is_postponed || self.has_to_wait(fault, cx)) {
            cx.schedule_in(POLL_NS, ScheduleEntry::Fault(at));
            return false;
        }

        self.queued_changes.retain(|other| *other != at);
        !is_cancelled
    }

    /// Whether a script's fault need not wait for an earlier change, or for the command before it.
    pub(crate) fn is_next_in_line(&mut self, fault: &Fault, cx: &mut Context<'_>) -> bool {
        !changes_members_or_version(&fault.fault) || !self.has_to_wait(fault, cx)
    }

    /// Adds a change of members or versions to the queue. Returns whether it must wait behind another of its class.
    fn join_change_queue(&mut self, at: usize, cx: &Context<'_>) -> bool {
        let faults = &cx.run.task.plan.faults;
        if cx.run.phases.has_heal_begun || !changes_members_or_version(&faults[at].fault) {
            return false;
        }

        if !self.queued_changes.contains(&at) {
            self.queued_changes.push(at);
        }
        let class = class_of(&faults[at].fault);
        self.queued_changes.iter().find(|other| class_of(&faults[**other].fault) == class) != Some(&at)
    }

    /// Whether a fault has to wait. For a version change, this also starts the description's command that must precede
    /// it.
    fn has_to_wait(&mut self, fault: &Fault, cx: &mut Context<'_>) -> bool {
        match &fault.fault {
            // An operator makes one change at a time, however long that takes.
            kind if kind.changes_members() && self.is_changing_members() => true,
            kind if kind.changes_version() => {
                self.rollout.is_blocked(fault, &self.running, cx) || self.rollout.prepare_for(fault, cx)
            }
            Kind::Join { .. } => false,
            kind if kind.paused_node().is_some() && self.awaits_resume(fault, cx) => true,
            _ => awaits_restart(fault, cx),
        }
    }

    /// Whether a pause should wait briefly for an earlier pause of its node to end. Otherwise the earlier one's SIGCONT
    /// would undo it.
    fn awaits_resume(&self, fault: &Fault, cx: &Context<'_>) -> bool {
        let When::AtUs(due_us) = fault.when else { return false };
        let Some(Ok(node)) = fault.fault.target().map(|name| cx.resolve(name, fault)) else { return false };

        let is_stopped = cx.nodes[node].paused_by.is_some() || self.is_resuming_daemon(node);
        cx.run.task.is_real && is_stopped && cx.now_ns < cx.run.run_time_ns(0) + due_us * 1_000 + RESUME_WAIT_NS
    }
}

fn changes_members_or_version(kind: &Kind) -> bool {
    kind.changes_members() || kind.changes_version()
}

/// Whether the fault's node is down, and may come back before half of the fault's time is over.
fn awaits_restart(fault: &Fault, cx: &Context<'_>) -> bool {
    // A real system takes seconds to start; in virtual time there is no wait.
    if !cx.allows_restarts() || cx.run.task.init_timeout_us == 0 {
        return false;
    }
    let When::AtUs(due_us) = fault.when else { return false };
    let Some(Ok(node)) = fault.fault.target().map(|name| cx.resolve(name, fault)) else { return false };

    // Half of the fault's length, converted from us to ns.
    let max_wait_ns = fault.for_us.map_or(START_WAIT_NS, |for_us| for_us * 500);
    let waited_ns = cx.now_ns.saturating_sub(cx.run.run_time_ns(0) + due_us * 1_000);
    (!cx.nodes[node].is_up() || cx.nodes[node].lacks_server) && waited_ns < max_wait_ns
}
