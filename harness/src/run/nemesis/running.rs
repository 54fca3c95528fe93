//! The faults that have begun and not ended, and the dispatch to their families.
//!
//! The methods of [`RunningFault`], here and in `exits.rs`, match without a wildcard. So a new family does not compile
//! until it handles each of them.

use std::collections::BTreeMap;

use super::actions::Action;
use super::calls::CallFault;
use super::context::Context;
use super::daemons::DaemonFault;
use super::flaps::Flap;
use super::links::LinkFault;
use super::machines::MachineFault;
use super::membership::MembershipChange;
use super::pauses::Pause;
use super::reboots::Reboot;
use super::stutters::Stutter;
use super::write_check::WriteCheck;

/// The running faults, by their ids.
#[derive(Debug, Default)]
pub(super) struct RunningFaults(BTreeMap<u32, Box<RunningFault>>);

/// The state of a fault, by its family.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "each fault is boxed as a whole")]
pub(super) enum RunningFault {
    Pause(Pause),
    Stutter(Stutter),
    Links(LinkFault),
    Flap(Flap),
    Call(CallFault),
    Reboot(Reboot),
    Action(Action),
    Machine(MachineFault),
    WriteCheck(WriteCheck),
    Daemon(DaemonFault),
    MembershipChange(MembershipChange),
}

/// The status of a fault after an event.
#[derive(Debug)]
#[must_use]
pub(super) enum FaultStatus {
    Running,
    Ended,
    /// The fault has ended, but its node needs more work. That runs under the same id, and has no op of its own.
    FollowedBy(Box<RunningFault>),
}

/// Passes an event to a fault, which also gets to see the other faults.
pub(super) type Handler<'a> = dyn FnMut(&mut RunningFault, &RunningFaults, &mut Context<'_>) -> FaultStatus + 'a;

impl RunningFaults {
    /// Adds a fault that has just begun, and lets it take its first steps.
    pub(super) fn add(&mut self, id: u32, fault: RunningFault, cx: &mut Context<'_>) {
        self.0.insert(id, Box::new(fault));
        self.update(id, cx, &mut |fault, others, cx| match fault {
            RunningFault::Reboot(reboot) => reboot.advance(cx),
            RunningFault::MembershipChange(change) => change.advance(others, cx),
            RunningFault::WriteCheck(write_check) => write_check.start_timer(cx),
            _ => FaultStatus::Running,
        });
    }

    /// Passes an event to the fault with this id. Timers and results can outlive their fault, so an unknown id is
    /// ignored.
    pub(crate) fn update(&mut self, id: u32, cx: &mut Context<'_>, handle: &mut Handler<'_>) {
        let Some(mut fault) = self.0.remove(&id) else { return };
        match handle(&mut fault, self, cx) {
            FaultStatus::Running => {
                self.0.insert(id, fault);
            }
            FaultStatus::Ended => cx.schedule.fault_ended(cx.now_ns, id),
            FaultStatus::FollowedBy(next) => {
                cx.schedule.fault_ended(cx.now_ns, id);
                self.add(id, *next, cx);
            }
        }
    }

    /// Passes an event to the faults that `is_meant` selects, in the order of their ids.
    pub(crate) fn update_each(
        &mut self,
        is_meant: impl Fn(&RunningFault) -> bool,
        cx: &mut Context<'_>,
        handle: &mut Handler<'_>,
    ) {
        for id in Vec::from_iter(self.0.iter().filter(|(_, fault)| is_meant(fault)).map(|(id, _)| *id)) {
            self.update(id, cx, handle);
        }
    }

    /// Passes an event to all faults, in the order of their ids.
    pub(crate) fn update_all(&mut self, cx: &mut Context<'_>, handle: &mut Handler<'_>) {
        self.update_each(|_| true, cx, handle);
    }

    pub(super) fn get(&self, id: u32) -> Option<&RunningFault> {
        self.0.get(&id).map(Box::as_ref)
    }

    pub(super) fn get_mut(&mut self, id: u32) -> Option<&mut RunningFault> {
        self.0.get_mut(&id).map(Box::as_mut)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = u32> {
        self.0.keys().copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &RunningFault> {
        self.0.values().map(Box::as_ref)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut RunningFault> {
        self.0.values_mut().map(Box::as_mut)
    }
}

impl RunningFault {
    /// Asks the fault to end. This can happen more than once: when its time is over, and at the heal.
    pub(crate) fn heal(&mut self, others: &RunningFaults, cx: &mut Context<'_>) -> FaultStatus {
        match self {
            Self::Pause(pause) => pause.heal(cx),
            Self::Stutter(stutter) => stutter.heal(cx),
            Self::Links(links) => links.heal(cx),
            Self::Flap(flap) => flap.heal(cx),
            Self::Call(call) => call.heal(cx),
            Self::Reboot(reboot) => reboot.heal(cx),
            Self::Action(action) => action.heal(cx),
            Self::Machine(machine_fault) => machine_fault.heal(cx),
            Self::WriteCheck(write_check) => write_check.heal(others, cx),
            Self::Daemon(daemon) => daemon.heal(cx),
            Self::MembershipChange(change) => change.heal(others, cx),
        }
    }

    /// Handles a timer that the fault has set.
    pub(crate) fn on_timer(&mut self, others: &RunningFaults, cx: &mut Context<'_>) -> FaultStatus {
        match self {
            Self::Stutter(stutter) => stutter.on_timer(cx),
            Self::Flap(flap) => flap.on_timer(cx),
            Self::Call(call) => call.on_timer(others, cx),
            Self::Reboot(reboot) => reboot.on_timer(cx),
            Self::MembershipChange(change) => change.on_timer(others, cx),
            Self::Pause(_)
            | Self::Links(_)
            | Self::Action(_)
            | Self::Machine(_)
            | Self::WriteCheck(_)
            | Self::Daemon(_) => FaultStatus::Running,
        }
    }

    /// Whether the fault acts now, or is ready to. One that ends by itself never is, so scripts wait for its end.
    pub(crate) fn is_in_force(&self) -> bool {
        match self {
            Self::Pause(pause) => pause.has_stopped(),
            Self::Links(links) => links.lasts(),
            Self::Reboot(reboot) => reboot.is_in_force(),
            Self::Daemon(daemon) => daemon.is_in_force(),
            Self::Action(_) | Self::MembershipChange(_) => false,
            Self::Stutter(_) | Self::Flap(_) | Self::Call(_) | Self::Machine(_) | Self::WriteCheck(_) => true,
        }
    }

    /// Whether the fault does nothing until a call or a write comes.
    pub(crate) fn is_armed(&self) -> bool {
        match self {
            Self::Reboot(reboot) => reboot.is_armed(),
            Self::Machine(machine_fault) => machine_fault.is_armed(),
            Self::Call(_) => true,
            Self::Pause(_)
            | Self::Stutter(_)
            | Self::Links(_)
            | Self::Flap(_)
            | Self::Action(_)
            | Self::WriteCheck(_)
            | Self::Daemon(_)
            | Self::MembershipChange(_) => false,
        }
    }
}
