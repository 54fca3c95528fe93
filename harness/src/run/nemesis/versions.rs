//! Upgrades and downgrades: one node at a time is stopped, and started with the other version.

use std::collections::BTreeSet;

use temblor_workloads::plan::Kind;

use super::upgrade_commands::UpgradeCommand;
use crate::host::text::{and_listed, counted};
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::order::Order;
use crate::run::phases::Phase;

/// How long daemons may take to end after SIGTERM, in ns.
const STOP_NS: u64 = 10_000_000_000;

/// How far the changes of the version have got.
#[derive(Debug, Default)]
pub(in crate::run) struct Rollout {
    /// The command before or after the changes, until it has succeeded.
    pub(super) command: Option<UpgradeCommand>,
    /// The nodes whose version has changed.
    changed: BTreeSet<usize>,
    /// The key of the latest command that has begun the way up or down.
    pub(super) prepared: Option<&'static str>,
    /// Why it has stopped, if a command has failed.
    pub(super) failure: Option<String>,
}

impl Conductor<'_> {
    /// Begins such a fault. Whatever starts the node next starts the other version.
    pub(super) fn change_version(&mut self, id: u32, kind: &Kind) -> Result<(), String> {
        let node = self.next_to_change(kind)?;
        self.nodes[node].is_upgraded = matches!(kind, Kind::Upgrade { .. });
        self.nemesis.rollout.changed.insert(node);
        self.reboot_of(id, kind, Some(node), None)?;
        self.finish_after(id, node);
        Ok(())
    }

    /// Why an operator would not go on, if so.
    pub(super) fn stopped_rollout(&self) -> Option<String> {
        let has_failed = |node: &&usize| self.nodes[**node].is_troubled || self.nodes[**node].refusal.is_some();
        let failed = self.nemesis.rollout.changed.iter().find(has_failed);
        let failed = failed.map(|node| format!("{} has failed since its version changed", self.name(*node)));
        self.nemesis.rollout.failure.clone().or(failed)
    }

    /// Whether such a fault has to wait: an operator goes on when the last node is back, and stops only a node that runs.
    pub(super) fn awaits_version_change(&self, kind: &Kind) -> bool {
        let is_busy = |node: usize| {
            let state = &self.nodes[node];
            state.stage != Stage::Ready
                || !self.cluster().is_reached(node)
                || state.stopped_by.is_some()
                || self.stopped_by(node).is_some()
                || self.has_daemon_fault(node)
        };
        self.faults.values().any(|active| matches!(active.f, "upgrade" | "downgrade"))
            || self.nemesis.rollout.command.is_some()
            || self.next_to_change(kind).is_ok_and(is_busy)
    }

    /// Keeps the changes that still wait when the main phase ends. A run must not pass with half an upgrade because restarts are slow.
    pub(in crate::run) fn keep_version_changes(&mut self) {
        let plan = self.task.plan;
        self.nemesis.late_versions = self.schedule.take_faults(|at| plan.faults[at].fault.changes_version());
        if !self.nemesis.late_versions.is_empty() {
            let changes = counted(self.nemesis.late_versions.len(), "version change", "version changes");
            self.report
                .notes
                .push(format!("{changes} had to wait until the main phase was over; try a longer --time-limit"));
        }
    }

    /// Begins the next of them, once all faults are over, and lets the heal wait for it. It leaves out a node that is away for good.
    pub(in crate::run) fn change_version_late(&mut self) {
        let plan = self.task.plan;
        self.orders.push(Order::Watch);
        self.phases.enter(Phase::Healing { until_ns: self.now_ns + STOP_NS + self.task.ready_ns(), again: false });
        if let Some(at) =
            self.nemesis.late_versions.pop_first().filter(|at| !self.awaits_version_change(&plan.faults[*at].fault))
        {
            if self.prepares_for(&plan.faults[at].fault) {
                self.nemesis.late_versions.insert(at);
            } else {
                self.begin_fault(at);
            }
        }
    }

    /// The node of such a fault, or else the next member of its role that has the other version.
    pub(super) fn next_to_change(&self, kind: &Kind) -> Result<usize, String> {
        if self.layout.refuses_downgrades && matches!(kind, Kind::Downgrade { .. }) {
            return Err("only a patch release can go back".to_owned());
        }
        self.stopped_rollout().map_or(Ok(()), Err)?;
        let named = self.named(kind.target().expect("it names a node"))?;
        let (mut members, is_upgrade) = (self.cluster().members_beside(named), matches!(kind, Kind::Upgrade { .. }));
        members.sort_by_key(|node| *node < named);
        let missing = || format!("every member has the {} version", if is_upgrade { "new" } else { "old" });
        members.into_iter().find(|node| self.nodes[*node].is_upgraded != is_upgrade).ok_or_else(missing)
    }

    /// Notes the nodes that a plan with upgrades has left with the old version, although it does not go back.
    pub(in crate::run) fn note_versions(&mut self) {
        let count = |is_meant: fn(&Kind) -> bool| self.task.plan.faults.iter().filter(|it| is_meant(&it.fault)).count();
        let planned = count(|kind| matches!(kind, Kind::Upgrade { .. }));
        let new: Vec<&str> =
            (0..self.nodes.len()).filter(|node| self.is_upgraded(*node)).map(|node| self.name(node)).collect();
        if new.len() < planned && planned == count(Kind::changes_version) {
            let done =
                if new.is_empty() { "no node".to_owned() } else { format!("only {}", and_listed(new.into_iter())) };
            let why = self.stopped_rollout().unwrap_or("the others were down or cut off".to_owned());
            self.report.notes.push(format!("{done} got the new version; {why}"));
        }
    }
}
