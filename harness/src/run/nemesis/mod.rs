//! The nemesis: begins and ends the plan's faults, and records the evidence of each.
//!
//! A fault's op begins with `invoke`. A kill is `ok` when the process has ended, a pause when the node was seen stopped. Other
//! lasting faults are `ok` at their end if they affected something, otherwise `info`. A fault that is impossible (no leader,
//! the node is down) is `fail` with the reason.

mod actions;
mod calls;
mod daemons;
pub(crate) mod fault_ids;
mod links;
mod machines;
mod membership;
mod pauses;
mod probation;
mod reboots;
mod upgrade_commands;
mod versions;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use temblor_checkers::header::Crashes;
use temblor_workloads::faults::{FaultEntry, class_of, find, name_of};
use temblor_workloads::plan::{Aim, Fault, Kind, LEADER, When};

use super::commands::Command;
use super::conductor::Conductor;
use super::nodes::state::MemberState;
use super::order::Outcome;
use super::recorder::Type;
use super::schedule::ScheduleEntry;
use crate::host::text::counted;
use crate::testbed::machines::calls::CallOrder;
use actions::Action;
use calls::CallFault;
use calls::Calls;
use daemons::DaemonFault;
use links::Flap;
use machines::Degradation;
use membership::Change;
use pauses::{Pause, Stutter};
use probation::Probation;
use reboots::Reboot;
use versions::Rollout;

/// What the nemesis keeps beside the faults in force.
#[derive(Debug, Default)]
pub(super) struct Nemesis {
    /// The aim of the fault that is beginning.
    aim: Option<Aim>,
    /// How many faults of the plan were impossible, by name and reason.
    skipped: BTreeMap<(&'static str, String), u64>,
    /// The changes of members and versions that are due and wait, in their order, by their positions in the plan.
    queued: Vec<usize>,
    /// The upgrades and downgrades that still waited at the heal, by their positions in the plan.
    late_versions: BTreeSet<usize>,
    rollout: Rollout,
    calls: Calls,
}

impl Nemesis {
    pub fn skipped_faults(&self) -> u64 {
        self.skipped.values().sum()
    }

    pub fn queued_changes(&self) -> &[usize] {
        &self.queued
    }

    pub fn has_late_version_changes(&self) -> bool {
        !self.late_versions.is_empty()
    }

    pub fn calls(&self) -> &Calls {
        &self.calls
    }
}

/// A fault in force.
#[derive(Clone, Debug)]
pub(super) struct Active {
    /// Its name.
    f: &'static str,
    /// The op's value; the completion adds the evidence to it.
    value: Value,
    /// How to end it.
    what: What,
}

/// The kinds of active faults, as far as their ends differ.
#[derive(Clone, Debug)]
enum What {
    Pause(Pause),
    Stutter(Stutter),
    Links(super::order::Places),
    Flap(Flap),
    Call(CallFault),
    Reboot(Reboot),
    Action(Action),
    Machine(Degradation),
    Probation(Probation),
    Daemon(DaemonFault),
    Change(Change),
}

/// The interval at which a fault checks for a restarting node, in ns.
const AWAITED_NS: u64 = 20_000_000;
/// The longest wait for such a node if the fault has no end, in ns.
const AWAITED_MAX_NS: u64 = 5_000_000_000;

impl Active {
    /// Whether it acts on the disk or the clock of this node.
    pub fn degrades(&self, node: usize) -> bool {
        matches!(&self.what, What::Machine(of) if of.node == node)
    }
}

impl Conductor<'_> {
    /// Begins the fault at this position in the plan.
    pub(super) fn begin_fault(&mut self, at: usize) {
        let fault = &self.task.plan.faults[at];
        if self.phases.is_lifted_by_scene(fault.id) {
            return self.nemesis.queued.retain(|other| *other != at);
        }
        self.nemesis.aim.clone_from(&fault.on);
        if self.is_queued_behind(at)
            || self.is_awaited(fault)
            || self.is_put_off(&fault.fault)
            || self.prepares_for(&fault.fault)
        {
            self.nemesis.aim = None;
            return self.schedule.push(self.now_ns + AWAITED_NS, ScheduleEntry::Fault(at));
        }
        self.nemesis.queued.retain(|other| *other != at);
        self.phases.note_fault_begun(fault.id);
        self.note_leader_at(fault.id);
        self.inject(fault, fault.on.as_ref());
    }

    /// Schedules the end of every fault in force.
    pub(super) fn lift_all_faults(&mut self) {
        for id in self.faults.keys() {
            self.schedule.push(self.now_ns, ScheduleEntry::Lift(*id));
        }
    }

    /// Whether a fault waits for the end of a pause that a test has asked for. Later faults depend on a change.
    fn is_put_off(&self, kind: &Kind) -> bool {
        self.is_quiet() && (kind.changes_members() || kind.changes_version())
    }

    /// Whether a script's fault need not wait for an earlier change, or for the command before it.
    pub(super) fn is_next_in_line(&mut self, fault: &Fault) -> bool {
        let is_change = fault.fault.changes_members() || fault.fault.changes_version();
        !is_change || !self.is_awaited(fault) && !self.prepares_for(&fault.fault)
    }

    /// Whether a fault that has begun acts now, or is ready to. One that ends by itself is awaited to its end.
    pub(super) fn is_in_force(&self, id: u32) -> bool {
        match self.faults.get(&id).map(|active| (&active.what, active.f)) {
            Some((What::Pause(pause), _)) => pause.has_stopped(),
            Some((What::Daemon(fault), _)) => fault.is_in_force(),
            Some((What::Reboot(of), _)) if of.awaits_since_ns.is_some() => of.kind.needs_disk(),
            Some((What::Reboot(of), _)) => !of.is_under_way(),
            Some((What::Action(_) | What::Change(_), _) | (_, "reset-connections")) => false,
            _ => true,
        }
    }

    /// Whether a fault that has begun has met its call, or has done its work.
    pub(super) fn has_struck(&self, id: u32) -> bool {
        match self.faults.get(&id).map(|active| &active.what) {
            Some(What::Reboot(of)) => of.is_told,
            Some(What::Machine(_)) => !self.awaits_call(id),
            _ => self.is_in_force(id),
        }
    }

    /// Begins a fault, with its aim from the plan. The history says so if that is impossible.
    pub(super) fn inject(&mut self, fault: &Fault, aim: Option<&Aim>) {
        let (id, kind) = (fault.id, &fault.fault);
        self.resume_load();
        self.count_fault_in_loop(kind);
        let begun = match self.is_quiet() {
            true => Err("a test has asked for a pause of the faults".to_owned()),
            false => self.try_to_inject(fault, aim),
        };
        let Err(why) = begun else { return };
        self.nemesis.aim = aim.cloned();
        let mut value = json!({ "id": id, "class": class_of(kind) });
        if let Some(node) = kind.target().and_then(|name| self.named(name).ok()) {
            value["node"] = json!(self.name(node));
        }
        if let Kind::Action { name, .. } = kind {
            value["name"] = json!(name);
        }
        self.recorder.nemesis(Type::Invoke, name_of(kind), &value);
        value["reason"] = json!(why);
        self.recorder.nemesis(Type::Fail, name_of(kind), &value);
        *self.nemesis.skipped.entry((name_of(kind), why)).or_default() += 1;
        self.schedule.fault_ended(self.now_ns, id);
        self.nemesis.aim = None;
    }

    /// Begins a fault, or says why that is impossible.
    pub(super) fn try_to_inject(&mut self, fault: &Fault, aim: Option<&Aim>) -> Result<(), String> {
        let (id, kind) = (fault.id, &fault.fault);
        self.nemesis.aim = aim.cloned();
        aim.filter(|aim| !aim.role.is_empty()).inspect(|aim| self.recorder.aim(id, aim.to_string()));
        let begun = match kind {
            _ if fault.process().is_some() => self.hit_daemon(fault),
            kind if kind.changes_members() => self.change_members(fault),
            kind if kind.changes_version() => self.change_version(id, kind),
            kind if kind.ends_lives() => self.reboot(id, kind, fault.for_us),
            Kind::Pause { node } => self.pause(id, node),
            Kind::Stutter { node, stopped_us, running_us } => self.stutter(id, node, *stopped_us, *running_us),
            Kind::Action { .. } => self.act_on(fault),
            kind if kind.needs_disk() || kind.is_of_clock() => self.degrade(id, kind),
            kind => {
                assert!(find(name_of(kind)).is_some_and(FaultEntry::is_of_links), "every other fault acts on links");
                self.disturb(id, kind)
            }
        };
        if begun.is_ok() && !self.is_armed(id) {
            self.note_disruption();
        }
        if let (Ok(()), Some(for_us)) = (&begun, fault.for_us) {
            self.schedule.push(self.now_ns + for_us * 1_000, ScheduleEntry::Lift(id));
        }
        self.nemesis.aim = None;
        begun
    }

    /// Whether a fault that has begun does nothing until a call or a write comes. More requests would shift that moment.
    fn is_armed(&self, id: u32) -> bool {
        match self.faults.get(&id).map(|active| &active.what) {
            Some(What::Reboot(of)) => of.awaits_since_ns.is_some(),
            Some(What::Machine(_)) => self.awaits_call(id),
            Some(What::Call(_)) => true,
            _ => false,
        }
    }

    /// Whether no fault is in force, and no command of an upgrade is under way.
    pub(super) fn is_nemesis_idle(&self) -> bool {
        self.faults.is_empty() && self.nemesis.rollout.command.is_none()
    }

    /// Whether all faults in force are crashes, or wait for their moment to be one.
    pub(super) fn has_only_crashes(&self) -> bool {
        self.faults.values().all(|active| matches!(active.what, What::Reboot(_)))
    }

    /// Whether no fault is in force, except for crashes whose nodes have been started again.
    pub(super) fn is_undisturbed(&self) -> bool {
        self.faults.values().all(|active| matches!(&active.what, What::Reboot(of) if of.is_lifted))
    }

    /// Whether a crash or an error has struck, and is not over yet.
    pub(super) fn is_handling_a_fault(&self) -> bool {
        self.faults.values().any(|active| match &active.what {
            What::Reboot(of) => !of.dying.is_empty() || !of.down.is_empty(),
            What::Machine(degradation) => degradation.is_ending,
            _ => false,
        })
    }

    /// Notes the faults of the plan that were impossible.
    pub(super) fn note_skipped_faults(&mut self) {
        let (skipped, planned) = (self.nemesis.skipped.values().sum::<u64>(), self.task.plan.faults.len());
        let each = self.nemesis.skipped.iter().map(|((name, why), count)| format!("{count} {name} ({why})"));
        if skipped > 0 {
            let (planned, each) = (counted(planned, "planned fault", "planned faults"), each.collect::<Vec<_>>());
            self.report.notes.push(format!("{skipped} of {planned} did not happen: {}", each.join(", ")));
        }
    }

    /// Whether this is a change of the members or of a version, and another of its class was due before it.
    fn is_queued_behind(&mut self, at: usize) -> bool {
        let kind = |at: usize| &self.task.plan.faults[at].fault;
        if self.phases.heals() || !kind(at).changes_members() && !kind(at).changes_version() {
            return false;
        }
        let first = self.nemesis.queued.iter().copied().find(|other| class_of(kind(*other)) == class_of(kind(at)));
        self.nemesis.queued.extend((!self.nemesis.queued.contains(&at)).then_some(at));
        first.is_some_and(|first| first != at)
    }

    /// Whether the fault's node is restarting, and will be ready before half of the fault's time is over. A real system takes
    /// seconds to start; in virtual time there is no wait.
    fn is_awaited(&self, fault: &Fault) -> bool {
        // An operator makes one change at a time, however long that takes.
        match &fault.fault {
            kind if kind.changes_members() && self.is_changing() => return true,
            kind if kind.changes_version() => return self.awaits_version_change(kind),
            Kind::Join { .. } => return false,
            _ => {}
        }
        let When::AtUs(due_us) = fault.when else { return false };
        let node = fault.fault.target().and_then(|name| self.named(name).ok());
        let is_away = node.is_some_and(|node| !self.nodes[node].is_up());
        let patience_ns = fault.for_us.map_or(AWAITED_MAX_NS, |for_us| for_us * 500);
        let since_ns = self.now_ns.saturating_sub(self.due_ns(due_us));
        let returns = self.task.header.crashes == Crashes::Recover && self.task.init_timeout_us > 0;
        is_away && returns && since_ns < patience_ns
    }

    /// Ends the fault with this id.
    pub(super) fn lift_fault(&mut self, id: u32) {
        match self.faults.get(&id).map(|active| &active.what) {
            Some(What::Pause(_)) => self.lift_pause(id),
            Some(What::Stutter(_)) => self.lift_stutter(id),
            Some(What::Links(_)) => self.undisturb(id),
            Some(What::Flap(_)) => self.lift_flap(id),
            Some(What::Call(_)) => self.orders.push(Command::Call(id, CallOrder::Lift)),
            Some(What::Reboot(_)) => self.lift_reboot(id),
            Some(What::Action(_)) => self.lift_action(id),
            Some(What::Machine(_)) => self.lift_degradation(id),
            Some(What::Probation(_)) => self.lift_probation(id),
            Some(What::Daemon(_)) => self.lift_daemon_fault(id),
            Some(What::Change(_)) => self.lift_change(id),
            None => {}
        }
    }

    /// Handles the outcome of what an operator did.
    pub(super) fn administered(&mut self, id: u32, outcome: Outcome) {
        match self.faults.get(&id).map(|active| &active.what) {
            Some(What::Action(_)) => self.acted(id, outcome),
            Some(What::Reboot(_)) => self.terminated(id, outcome),
            Some(What::Daemon(_)) => self.daemon_obeyed(id, outcome),
            Some(What::Change(_)) => self.change_attempted(id, &outcome),
            _ => {}
        }
    }

    /// Switches to the next state of a fault with several.
    pub(super) fn turn(&mut self, id: u32) {
        match self.faults.get(&id).map(|active| &active.what) {
            Some(What::Flap(_)) => self.turn_flap(id),
            Some(What::Call(_)) => self.turn_call(id),
            Some(What::Stutter(_)) => self.turn_stutter(id),
            Some(What::Reboot(_)) => self.turn_reboot(id),
            Some(What::Change(_)) => self.turn_change(id),
            _ => {}
        }
    }

    /// Writes the completion of a fault: `ok` if it had an effect, otherwise `info`.
    fn conclude(&mut self, id: u32, has_bitten: bool) {
        let Some(active) = self.faults.remove(&id) else { return };
        self.recorder.nemesis(if has_bitten { Type::Ok } else { Type::Info }, active.f, &active.value);
        self.note_disruption();
        self.schedule.fault_ended(self.now_ns, id);
    }

    /// The node of a fault, which must be running.
    fn target(&self, name: &str) -> Result<usize, String> {
        let node = self.named(name)?;
        match &self.nodes[node] {
            state if state.is_up() => Ok(node),
            state if state.membership == MemberState::Out => Err(format!("{} is not a member", self.name(node))),
            _ => Err(format!("{} is down", self.name(node))),
        }
    }

    /// The nodes that the beginning fault hits if it names none.
    fn all_aimed_at(&self) -> Vec<usize> {
        self.nemesis.aim.as_ref().filter(|aim| !aim.role.is_empty()).map_or_else(
            || (0..self.nodes.len()).filter(|node| !self.cluster().is_spared(*node)).collect(),
            |aim| self.layout.roles[self.cluster().role_named(&aim.role)].nodes.clone(),
        )
    }

    /// The position of a node or of the leader.
    fn named(&self, name: &str) -> Result<usize, String> {
        if name == LEADER {
            let role = self.nemesis.aim.as_ref().map_or(0, |aim| self.cluster().role_named(&aim.role));
            return self.cluster().leader_of(role).ok_or_else(|| "no node has claimed to lead".to_owned());
        }
        Ok(self.cluster().meant(name))
    }
}
