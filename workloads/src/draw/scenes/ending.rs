//! Completes a plan that consists of scenes. It may add a last restart and a node that leaves for good, and it applies
//! the changes that the scenes have deferred.
//!
//! `time_for_last_restart` runs before the scenes are drawn. `add_last_restart`, `maybe_leave_for_good` and
//! `separate_pauses` run after them, and `finish_scenes` once the plan has all its faults.
//! Times without `_us` are percentages of the patience.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::swarm::Swarm;
use super::{LONG, NEAR_PATIENCE, SCENE_MAX};
use crate::draw::PlanBuilder;
use crate::faults::FaultEntry;
use crate::faults::traits::{AT_CALL, DAMAGES, LASTS, ON_ALL};
use crate::plan::{Kind, Plan, Scene, When};

/// The time for the last reads and the last restart.
const LAST_RESTART: u64 = 100;
/// The most keys that are read before the last restart.
const KEYS_MAX: usize = 200;

impl PlanBuilder<'_> {
    /// Decides whether the plan ends with a last restart, and returns the time to reserve for it in us, or 0. All data
    /// is read, the nodes restart, and the final reads show what they kept: a damaged log may do no harm until then.
    /// `requested_count` is the number of faults that the user named, each of which needs time for a scene.
    pub(super) fn time_for_last_restart(&mut self, requested_count: usize) -> u64 {
        let needed_us = self.percent_of_patience(SCENE_MAX * (requested_count as u64 + 1) + LAST_RESTART);
        let allows_crashes = self.fault_kinds.iter().any(|fault| fault.is_crash());
        let is_possible = self.setting.is_real()
            && self.setting.nodes_restart()
            && allows_crashes
            && needed_us <= self.plan.length_us;
        if is_possible && self.rng.one_in(3) { self.percent_of_patience(LAST_RESTART) } else { 0 }
    }

    /// Reserves the first half of `time` for reads, and restarts the nodes after three quarters of it.
    pub(super) fn add_last_restart(&mut self, swarm: &Swarm, time: Range<u64>) {
        // The last scene may have run into the reserved time. Give up if less than half is left.
        if time.start + self.percent_of_patience(LAST_RESTART / 2) > time.end {
            return;
        }

        // A `Scene` entry makes the run wait until the system works again. `None` leaves the node names alone.
        let wait_us = self.setting.recovery_us();
        self.plan.scenes.push(Scene::new(time.start, wait_us, None));
        self.deferred.last_reads = Some(time.start..time.start + (time.end - time.start) / 2);

        let due_us = time.end - (time.end - time.start) / 4;
        for role in 0..self.roles.len() {
            // Clients store little, and a restart would cure one that has stopped receiving.
            let roles = &self.setting.roles;
            if self.setting.has_tested_clients() && !roles[role].is_server() {
                continue;
            }
            // `as_role` narrows the builder, including `plan.nodes`, to this role.
            self.as_role(role, |builder| builder.restart_role(swarm, role, due_us));
        }
    }

    /// Crashes all nodes of a role at once, as far as the user and the system's model allow it.
    fn restart_role(&mut self, swarm: &Swarm, role: usize, due_us: u64) {
        let crashes = self.plain_crashes(swarm, role);
        let allows_any_crash = self
            .allowed_faults
            .iter()
            .any(|allowed| allowed.role == role && allowed.aim.is_none() && allowed.fault.is_crash());
        if crashes.is_empty() && !allows_any_crash {
            return;
        }

        // If only other kinds of crash are allowed, use `restart`: SIGKILL and an immediate start.
        let name = if crashes.is_empty() { "restart" } else { self.weighted_fault(&crashes).name };
        let nodes = self.reserve_crashes(self.plan.nodes.clone());
        // The zeros are the downtime, uptime and duration. With no duration, a crash never waits for a write.
        let kinds = match name {
            "power-failure" if !nodes.is_empty() => vec![self.draw_power_failure_of(nodes, 0)],
            name => nodes.into_iter().map(|node| self.build_crash(name, node, 0, 0, 0)).collect(),
        };
        for kind in kinds {
            // `None`: the fault has no planned end.
            self.add_fault(When::AtUs(due_us), None, kind);
        }
    }

    /// The allowed crashes that stop a whole node immediately, keep it down until the heal, and damage no synced data.
    /// Disk faults count only if they are in the swarm.
    fn plain_crashes(&self, swarm: &Swarm, role: usize) -> Vec<&'static FaultEntry> {
        let mut crashes = Vec::new();
        for allowed in self.allowed_faults.iter().filter(|allowed| allowed.role == role) {
            let fault = allowed.fault;
            let hits_whole_node = allowed.aim.as_ref().is_none_or(|aim| aim.process.is_none());
            let is_plain = fault.is_crash() && fault.has(LASTS) && !fault.has(DAMAGES.or(AT_CALL).or(ON_ALL));
            if hits_whole_node && is_plain && (!fault.is_disk_or_clock_fault() || swarm.includes(fault)) {
                crashes.push(fault);
            }
        }
        crashes
    }

    /// In some plans a node leaves for good near the end.
    pub(super) fn maybe_leave_for_good(&mut self) {
        let Some(allowed) = self.allowed_faults.iter().find(|allowed| allowed.fault.name == "leave").cloned() else {
            return;
        };

        // The node leaves 1 to 2.2 times the patience before the end. The plan must have earlier membership changes,
        // which must be over 4 times the patience before that.
        let changes = self.plan.faults.iter().filter(|fault| fault.fault.changes_members());
        let last_us = changes.filter_map(|fault| Some(fault.when.earliest_us()? + fault.for_us.unwrap_or(0))).max();
        let at_us = self.plan.length_us.saturating_sub(self.uniform_us(NEAR_PATIENCE));
        if last_us.is_some_and(|last_us| last_us + self.percent_of_patience(*LONG.end()) < at_us) && self.rng.one_in(2)
        {
            self.as_role(allowed.role, |builder| {
                let node = builder.any_node();
                builder.add_fault(When::AtUs(at_us), None, Kind::Leave { node });
            });
        }
    }

    /// Aims each fault that damages data at the file that its scene chose. Also adds the reads before the last restart,
    /// now that the keys are known.
    pub(in crate::draw) fn finish_scenes(&mut self) {
        if !self.plan.bodies.is_empty() {
            // Drop the bodies of the requests that have been removed.
            let numbers: BTreeSet<u64> = self.plan.operations.iter().map(|operation| operation.number).collect();
            self.plan.bodies.retain(|number, _| numbers.contains(number));
        }

        self.deferred.aim_at_files(&mut self.plan);
        self.add_last_reads();
    }

    /// Spreads reads over the time before the last restart, so that each key and each serving node gets one.
    fn add_last_reads(&mut self) {
        let Some((time, read)) = self.deferred.last_reads.take().zip(self.workload.read) else { return };
        let keys: BTreeSet<u64> = self.plan.operations.iter().map(|operation| operation.key).collect();
        let keys = Vec::from_iter(keys.into_iter().take(KEYS_MAX));
        let nodes = self.setting.serving_nodes();

        let count = if keys.is_empty() { 0 } else { keys.len().max(nodes.len()) };
        for nth in 0..count {
            let at_us = time.start + (time.end - time.start) * nth as u64 / count as u64;
            self.add_request(When::AtUs(at_us), nodes[nth % nodes.len()].clone(), read, keys[nth % keys.len()]);
        }
        self.sort();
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

/// Makes the pauses of each node disjoint, since two parts of a scene may have paused it at the same time. The
/// shorter pause is trimmed or removed.
pub(super) fn separate_pauses(plan: &mut Plan) {
    let mut pauses = Vec::from_iter(plan.faults.iter_mut().filter(|fault| fault.fault.paused_node().is_some()));
    pauses.sort_by_key(|fault| Reverse(fault.for_us));

    let mut paused_times = BTreeMap::<String, Vec<Range<u64>>>::new();
    let mut removed_ids = BTreeSet::new();
    for fault in pauses {
        let (&When::AtUs(at_us), Some(for_us), Some(node)) = (&fault.when, fault.for_us, fault.fault.target()) else {
            continue;
        };
        let others = paused_times.entry(node.to_owned()).or_default();
        let time = trim_overlaps(at_us..at_us + for_us, others);
        if time.is_empty() {
            removed_ids.insert(fault.id);
        } else {
            fault.when = When::AtUs(time.start);
            fault.for_us = Some(time.end - time.start);
            others.push(time);
        }
    }
    plan.faults.retain(|fault| !removed_ids.contains(&fault.id));
}
