//! Completes a plan that consists of *scenes* (groups of overlapping faults around one node). It may add a last restart
//! and a node that leaves for good, and it applies what the scenes have deferred in `scenery`.
//!
//! Times without `_us` are percentages of the *pace*, which is about the system's failure time-out. A *role* is a kind
//! of node. A *target* is a fault that the user allows for a role, perhaps with an *aim* such as a single process. The
//! *swarm* is the random subset of faults that this plan uses.
//!
//! `time_for_last_restart` runs before the scenes are drawn. `add_last_restart`, `maybe_leave_for_good` and
//! `separate_pauses` run after them, and `empty_quiet_times` and `finish_scenes` once the plan has all its faults. A
//! *real* system is one that a description file defines. `recovers` means that crashed nodes restart.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::swarm::Swarm;
use super::{CLOSE, LONG, SCENE_MAX};
use crate::draw::Draft;
use crate::faults::FaultEntry;
use crate::faults::traits::{AT_CALL, DAMAGES, LASTS, ON_ALL};
use crate::plan::{Aim, Behaviour, Kind, Scene, When};

/// The time for the last reads and the last restart.
const LAST_RESTART: u64 = 100;
/// The most keys that are read before the last restart.
const KEYS_MAX: usize = 200;

impl Draft<'_> {
    /// Decides whether the plan ends with a last restart, and returns the time to reserve for it in us, or 0. All data
    /// is read, the nodes restart, and the final reads show what they kept: a damaged log may do no harm until then.
    /// `requested` is the number of faults that the user named, each of which needs time for a scene.
    pub(super) fn time_for_last_restart(&mut self, requested: usize) -> u64 {
        // `SCENE_MAX` is the time to allow for one scene. A fault that `ends_lives` crashes nodes.
        let needed_us = self.percent(SCENE_MAX * (requested as u64 + 1) + LAST_RESTART);
        let crashes = self.faults.iter().any(|fault| fault.ends_lives());
        let is_possible = self.setting.is_real() && self.recovers() && crashes && needed_us <= self.plan.length_us;
        if is_possible && self.one_in(3) { self.percent(LAST_RESTART) } else { 0 }
    }

    /// Reserves the first half of `time` for reads, and restarts the nodes after three quarters of it.
    pub(super) fn add_last_restart(&mut self, swarm: &Swarm, time: Range<u64>) {
        // The last scene may have run into the reserved time. Give up if less than half is left.
        if time.start + self.percent(LAST_RESTART / 2) > time.end {
            return;
        }

        // A `Scene` entry makes the run wait until the system works again, for at most its time to recover
        // (`bound_ms`). It could also make a node name refer to the current leader; `None` leaves the names alone.
        let wait_us = self.setting.bound_ms.saturating_mul(1_000);
        self.plan.scenes.push(Scene::new(time.start, wait_us, None));
        self.scenery.last_reads = Some(time.start..time.start + (time.end - time.start) / 2);

        let due_us = time.end - (time.end - time.start) / 4;
        for role in 0..self.roles.len() {
            // Clients store little, and a restart would cure one that has gone deaf.
            let roles = &self.setting.features.roles;
            if self.setting.has_tested_clients() && !roles[role].is_server() {
                continue;
            }
            // `as_role` narrows the draft, including `plan.nodes`, to this role.
            self.as_role(role, |draft| draft.restart_role(swarm, role, due_us));
        }
    }

    /// Crashes all nodes of a role at once, as far as the user and the system's model allow it.
    fn restart_role(&mut self, swarm: &Swarm, role: usize, due_us: u64) {
        let crashes = self.plain_crashes(swarm, role);
        let allows_any_crash =
            self.targets.iter().any(|target| target.role == role && target.aim.is_none() && target.fault.ends_lives());
        if crashes.is_empty() && !allows_any_crash {
            return;
        }

        // If only other kinds of crash are allowed, use `restart`: SIGKILL and an immediate start.
        let name = if crashes.is_empty() { "restart" } else { self.weighted_fault(&crashes).name };
        let mut nodes = self.plan.nodes.clone();
        // Keep the nodes that the system's fault model lets crash.
        nodes.retain(|node| self.reserve_crash(node));
        // The zeros are the downtime, uptime and duration. With no duration, a crash never waits for a write.
        let kinds = match name {
            "power-failure" if !nodes.is_empty() => vec![self.power_failure_of(nodes, 0)],
            name => nodes.into_iter().map(|node| self.crash(name, node, 0, 0, 0)).collect(),
        };
        for kind in kinds {
            // `None`: the fault has no planned end.
            self.add(When::AtUs(due_us), None, kind);
        }
    }

    /// The allowed crashes that stop a whole node immediately, keep it down until the heal, and damage no synced data.
    /// Disk faults (`is_of_machines`) count only if they are in the swarm.
    fn plain_crashes(&self, swarm: &Swarm, role: usize) -> Vec<&'static FaultEntry> {
        let mut crashes = Vec::new();
        for target in self.targets.iter().filter(|target| target.role == role) {
            let fault = target.fault;
            let hits_whole_node = target.aim.as_ref().is_none_or(|aim| aim.process.is_none());
            let is_plain = fault.ends_lives() && fault.has(LASTS) && !fault.has(DAMAGES.or(AT_CALL).or(ON_ALL));
            if hits_whole_node && is_plain && (!fault.is_of_machines() || swarm.includes(fault)) {
                crashes.push(fault);
            }
        }
        crashes
    }

    /// In some plans a node leaves for good near the end.
    pub(super) fn maybe_leave_for_good(&mut self) {
        let Some(target) = self.targets.iter().find(|target| target.fault.name == "leave").cloned() else { return };

        // The node leaves 1 to 2.2 paces (`CLOSE`) before the end. The plan must have earlier membership changes, which
        // must be over 4 paces (the end of `LONG`) before that.
        let changes = self.plan.faults.iter().filter(|fault| fault.fault.changes_members());
        let last_us = changes.filter_map(|fault| Some(fault.when.earliest_us()? + fault.for_us.unwrap_or(0))).max();
        let at_us = self.plan.length_us.saturating_sub(self.uniform_us(CLOSE));
        if last_us.is_some_and(|last_us| last_us + self.percent(*LONG.end()) < at_us) && self.one_in(2) {
            self.as_role(target.role, |draft| {
                let node = draft.any_node();
                draft.add(When::AtUs(at_us), None, Kind::Leave { node });
            });
        }
    }

    /// Makes the pauses of each node disjoint, since two parts of a scene may have paused it at the same time. The
    /// shorter pause is trimmed or removed.
    pub(super) fn separate_pauses(&mut self) {
        let mut pauses = Vec::from_iter(
            self.plan
                .faults
                .iter_mut()
                .filter(|fault| matches!(fault.fault, Kind::Pause { .. } | Kind::Stutter { .. })),
        );
        pauses.sort_by_key(|fault| Reverse(fault.for_us));

        let mut paused_times = BTreeMap::<String, Vec<Range<u64>>>::new();
        let mut gone = BTreeSet::new();
        for fault in pauses {
            let (&When::AtUs(at_us), Some(for_us), Some(node)) = (&fault.when, fault.for_us, fault.fault.target())
            else {
                continue;
            };
            let others = paused_times.entry(node.to_owned()).or_default();
            let time = trim_overlaps(at_us..at_us + for_us, others);
            if time.is_empty() {
                gone.insert(fault.id);
            } else {
                fault.when = When::AtUs(time.start);
                fault.for_us = Some(time.end - time.start);
                others.push(time);
            }
        }
        self.plan.faults.retain(|fault| !gone.contains(&fault.id));
    }

    /// Removes the requests in the periods that scenes want quiet. Those without a share (`parts`) in the workload's
    /// mix stay, such as the start of a watcher.
    pub(in crate::draw) fn empty_quiet_times(&mut self) {
        let quiet = std::mem::take(&mut self.scenery.quiet);
        let is_quiet = |when: &When| matches!(when, When::AtUs(at_us) if quiet.iter().any(|time| time.contains(at_us)));
        self.plan.operations.retain(|operation| operation.ask.parts() == 0 || !is_quiet(&operation.when));

        // If the first quiet period covers the nodes' first start, the remaining operations are postponed to its end.
        let Some(start) = quiet.first().filter(|_| self.plan.surroundings.from_first_start) else { return };
        for at_us in self.plan.operations.iter_mut().filter_map(|operation| operation.when.earliest_us_mut()) {
            *at_us = start.end.max(*at_us);
        }

        // An operator would not run commands that early either.
        let is_early = |when: &When| when.earliest_us().is_some_and(|at_us| at_us < start.end);
        self.plan.faults.retain(|fault| !matches!(fault.fault, Kind::Action { .. }) || !is_early(&fault.when));
    }

    /// Aims each fault that damages data at the file that its scene chose. Also adds the reads before the last restart,
    /// now that the keys are known.
    pub(in crate::draw) fn finish_scenes(&mut self) {
        if !self.plan.bodies.is_empty() {
            // Drop the bodies of the requests that have been removed.
            let numbers: BTreeSet<u64> = self.plan.operations.iter().map(|operation| operation.number).collect();
            self.plan.bodies.retain(|number, _| numbers.contains(number));
        }

        for fault in &mut self.plan.faults {
            if let Some(file) = self.scenery.files.remove(&fault.id) {
                // An aim with an empty role limits only the file.
                fault.on.get_or_insert_with(|| Aim::at("")).file = Some(file);
            }
        }

        self.add_last_reads();
    }

    /// Spreads reads over the time before the last restart, so that each key and each serving node gets one.
    fn add_last_reads(&mut self) {
        let Some((time, read)) = self.scenery.last_reads.take().zip(self.workload.read) else { return };
        let keys: BTreeSet<u64> = self.plan.operations.iter().map(|operation| operation.key).collect();
        let keys = Vec::from_iter(keys.into_iter().take(KEYS_MAX));
        let nodes = self.setting.serving();

        let count = if keys.is_empty() { 0 } else { keys.len().max(nodes.len()) };
        for nth in 0..count {
            let at_us = time.start + (time.end - time.start) * nth as u64 / count as u64;
            self.add_request(When::AtUs(at_us), nodes[nth % nodes.len()].clone(), read, keys[nth % keys.len()]);
        }
        self.sort();
    }

    /// Whether some fault waits for a file system call, which is visible only on a disk that temblor serves.
    pub(in crate::draw) fn watches_disks(&self) -> bool {
        let is_call = |event: &str| matches!(Behaviour::parse(event), Some(Behaviour::Calls(..)));
        self.plan.faults.iter().any(|fault| fault.when.event().is_some_and(is_call))
    }
}

/// Trims `time` at each of the `others` that it overlaps. It keeps the part before the other, or else the part after.
fn trim_overlaps(mut time: Range<u64>, others: &[Range<u64>]) -> Range<u64> {
    for other in others {
        if other.start < time.end && time.start < other.end {
            time = if time.start < other.start { time.start..other.start } else { other.end..time.end };
        }
    }
    time
}
