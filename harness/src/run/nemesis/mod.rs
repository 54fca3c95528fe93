//! The nemesis: begins and ends faults, and records the evidence of each.
//!
//! Each family of faults is a state machine in a file of its own, and `running.rs` dispatches to them. They see the
//! rest of the run only through a [`Context`], which the conductor lends them.
//!
//! A fault's op begins with `invoke`. It completes with `ok` if its effect was observed, and otherwise with `info`. A
//! fault that is impossible, perhaps because its node is down, completes with `fail` and the reason.

mod actions;
mod admission;
mod calls;
mod context;
mod daemons;
mod events;
mod exits;
pub(crate) mod fault_ids;
mod flaps;
mod left_out;
mod links;
mod machines;
mod membership;
mod ops;
mod pauses;
mod queries;
mod reboots;
mod running;
mod stutters;
#[cfg(test)]
mod tests;
mod upgrade_commands;
mod versions;

mod write_check;

use std::collections::BTreeMap;

use temblor_checkers::faults::CallHit;
use temblor_workloads::faults::{FaultEntry, find, name_of};
use temblor_workloads::plan::{Fault, Kind};

use super::schedule::ScheduleEntry;
use crate::host::text::counted;
use actions::Action;
use calls::CallFault;
pub(super) use context::{Context, Notice};
use daemons::DaemonFault;
pub(super) use exits::NodeExit;
use flaps::Flap;
use links::LinkFault;
use machines::MachineFault;
use membership::MembershipChange;
use ops::OpenOp;
use pauses::Pause;
use reboots::Reboot;
use running::{RunningFault, RunningFaults};
use stutters::Stutter;
use versions::Rollout;

/// The interval at which a fault checks what it waits for, in ns.
const POLL_NS: u64 = 20_000_000;
/// The longest wait for a node that is starting, in ns.
const START_WAIT_NS: u64 = 5_000_000_000;

/// The faults of a run.
#[derive(Debug, Default)]
pub(super) struct Nemesis {
    /// The faults that have begun and not ended.
    running: RunningFaults,
    /// How many faults of the plan were impossible, by name and reason.
    skipped: BTreeMap<(&'static str, String), u64>,
    /// The changes of members and versions that are due and wait, in their order, by their positions in the plan.
    queued_changes: Vec<usize>,
    /// The progress of upgrades and downgrades.
    rollout: Rollout,
    /// The call that each `call` fault has hit, once the fault is over.
    call_hits: BTreeMap<u32, Option<CallHit>>,
    /// How many actions have run while a call was held.
    held_call_actions: usize,
    /// The partition around the nodes that the heal has left out. It is not a running fault, so that nothing heals it.
    left_out_partition: Option<LinkFault>,
}

/// Why a fault is impossible at the moment.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct NotApplied(pub String);

impl Nemesis {
    /// Begins a fault, or records in the history that it is impossible.
    pub(super) fn inject(&mut self, fault: &Fault, cx: &mut Context<'_>) {
        let result = if cx.are_faults_paused {
            Err(NotApplied("a test has asked for a pause of the faults".to_owned()))
        } else {
            self.try_to_inject(fault, cx)
        };
        let Err(NotApplied(reason)) = result else { return };

        let mut op = ops::of(fault);
        if let Some(Ok(node)) = fault.fault.target().map(|name| cx.resolve(name, fault)) {
            op.node = Some(cx.name(node).to_owned());
        }
        OpenOp::invoke(op, cx).fail(&reason, cx);

        *self.skipped.entry((name_of(&fault.fault), reason)).or_default() += 1;
        cx.schedule.fault_ended(cx.now_ns, fault.id);
    }

    /// Begins a fault, or returns why that is impossible without recording it.
    pub(crate) fn try_to_inject(&mut self, fault: &Fault, cx: &mut Context<'_>) -> Result<(), NotApplied> {
        if fault.fault.changes_version() {
            self.rollout.change_version(fault, &mut self.running, cx)?;
        } else {
            let result = self.begin(fault, cx)?;
            self.running.add(fault.id, result, cx);
        }

        // A disruption leads to more requests, which would shift the moment that an armed fault waits for.
        if !self.running.get(fault.id).is_some_and(RunningFault::is_armed) {
            cx.notify(Notice::Disruption);
        }
        if let Some(for_us) = fault.for_us {
            cx.schedule_in(for_us * 1_000, ScheduleEntry::HealFault(fault.id));
        }
        Ok(())
    }

    /// Hands a fault to its family.
    fn begin(&mut self, fault: &Fault, cx: &mut Context<'_>) -> Result<RunningFault, NotApplied> {
        let others = &mut self.running;
        match &fault.fault {
            kind if cx.run.layout.has_suite
                && (fault.process().is_some() || kind.is_of_clock() || matches!(kind, Kind::Shutdown { .. })) =>
            {
                Err(NotApplied("the servers of a suite can't have this fault".to_owned()))
            }
            _ if fault.process().is_some() => DaemonFault::begin(fault, others, cx).map(RunningFault::Daemon),
            kind if kind.changes_members() => {
                MembershipChange::begin(fault, others, cx).map(RunningFault::MembershipChange)
            }
            kind if kind.is_crash() => Reboot::begin(fault, others, cx).map(RunningFault::Reboot),
            Kind::Pause { .. } => Pause::begin(fault, cx).map(RunningFault::Pause),
            Kind::Stutter { .. } => Stutter::begin(fault, cx).map(RunningFault::Stutter),
            Kind::Action { .. } => Action::begin(fault, cx).map(RunningFault::Action),
            kind if kind.needs_disk() || kind.is_of_clock() => {
                MachineFault::begin(fault, cx).map(RunningFault::Machine)
            }
            Kind::Call(_) => CallFault::begin(fault, cx).map(RunningFault::Call),
            Kind::Flap { .. } => Flap::begin(fault, cx).map(RunningFault::Flap),
            kind => {
                assert!(find(name_of(kind)).is_some_and(FaultEntry::is_link_fault), "every other fault acts on links");
                LinkFault::begin(fault, cx).map(RunningFault::Links)
            }
        }
    }

    /// The position in the plan of the next version change that the main phase had no time for.
    pub(crate) fn next_late_change(&mut self, cx: &mut Context<'_>) -> Option<usize> {
        self.rollout.next_late_change(&self.running, cx)
    }

    /// Asks the fault with this id to end. Most faults first have to wait for the executor.
    pub(crate) fn heal(&mut self, id: u32, cx: &mut Context<'_>) {
        self.running.update(id, cx, &mut RunningFault::heal);
    }

    /// Schedules the end of every running fault.
    pub(crate) fn heal_all(&mut self, cx: &mut Context<'_>) {
        for id in self.running.ids() {
            cx.schedule_in(0, ScheduleEntry::HealFault(id));
        }
    }

    /// Handles a timer that the fault with this id has set.
    pub(crate) fn on_timer(&mut self, id: u32, cx: &mut Context<'_>) {
        match self.running.get(id) {
            Some(RunningFault::MembershipChange(change)) if change.is_hopeless(cx) => self.give_up_changes(cx),
            _ => self.running.update(id, cx, &mut RunningFault::on_timer),
        }
    }

    /// Adds a note on which faults were impossible, of the plan and of the `repeated` ones that extended it.
    pub(crate) fn note_skipped_faults(&mut self, repeated: usize, cx: &mut Context<'_>) {
        if self.skipped.is_empty() {
            return;
        }

        let planned = counted(cx.run.task.plan.faults.len() + repeated, "planned fault", "planned faults");
        let counts = Vec::from_iter(self.skipped.iter().map(|((name, why), count)| format!("{count} {name} ({why})")));
        cx.note(format!("{} of {planned} did not happen: {}", self.skipped_faults(), counts.join(", ")));
    }
}
