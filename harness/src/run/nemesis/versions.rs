//! Upgrades and downgrades: one node at a time is stopped, and started with the other version.
//!
//! ```text
//! the command `before` -> a reboot of each node -> the command `finish`
//! ```
//!
//! The rollout stops for good if a command fails, or a node fails after its version has changed.

use std::collections::BTreeSet;

use temblor_workloads::plan::{Fault, Kind};

use super::context::Context;
use super::reboots::Reboot;
use super::running::{RunningFault, RunningFaults};
use super::upgrade_commands::UpgradeCommand;
use super::{Nemesis, NotApplied};
use crate::host::text::{and_listed, counted};
use crate::run::nodes::state::Stage;

/// How far the changes of the version have got.
#[derive(Debug, Default)]
pub(super) struct Rollout {
    /// The command before or after the changes, until it has succeeded.
    pub command: Option<UpgradeCommand>,
    /// The key of the latest command that has prepared an upgrade or a downgrade.
    pub prepared: Option<&'static str>,
    /// Why the rollout has stopped, if a command has failed.
    pub failure: Option<String>,
    /// The nodes whose version has changed.
    changed: BTreeSet<usize>,
    /// The changes that still waited at the heal, by their positions in the plan.
    late_changes: BTreeSet<usize>,
}

impl Nemesis {
    /// Keeps the changes that still wait when the main phase ends. A run must not pass with half an upgrade because
    /// restarts are slow.
    pub(crate) fn keep_version_changes(&mut self, cx: &mut Context<'_>) {
        let faults = &cx.run.task.plan.faults;
        self.rollout.late_changes = cx.schedule.take_faults(|at| faults[at].fault.changes_version());

        if self.has_late_version_changes() {
            let changes = counted(self.rollout.late_changes.len(), "version change", "version changes");
            cx.note(format!("{changes} had to wait until the main phase was over; try a longer --time-limit"));
        }
    }

    pub(crate) fn has_late_version_changes(&self) -> bool {
        !self.rollout.late_changes.is_empty()
    }

    /// Adds a note if a plan with upgrades, and without a downgrade, has left nodes with the old version.
    pub(crate) fn note_versions(&mut self, cx: &mut Context<'_>) {
        let faults = &cx.run.task.plan.faults;
        let planned_upgrades = faults.iter().filter(|fault| is_upgrade(fault)).count();
        let has_downgrade = faults.iter().any(|fault| matches!(fault.fault, Kind::Downgrade { .. }));
        let upgraded = Vec::from_iter((0..cx.nodes.len()).filter(|node| cx.nodes[*node].is_upgraded));
        if has_downgrade || upgraded.len() >= planned_upgrades {
            return;
        }

        let nodes = match upgraded[..] {
            [] => "no node".to_owned(),
            _ => format!("only {}", and_listed(upgraded.into_iter().map(|node| cx.name(node)))),
        };
        let reason = self.rollout.stop_reason(cx).unwrap_or_else(|| "the others were down or cut off".to_owned());
        cx.note(format!("{nodes} got the new version; {reason}"));
    }
}

impl Rollout {
    /// Begins an upgrade or a downgrade. Whatever starts the node next starts the other version.
    pub(crate) fn change_version(
        &mut self,
        fault: &Fault,
        running: &mut RunningFaults,
        cx: &mut Context<'_>,
    ) -> Result<(), NotApplied> {
        let node = self.next_node(fault, cx)?;
        let reboot = Reboot::begin_with_victim(Some(node), fault, running, cx)?;
        cx.nodes[node].is_upgraded = is_upgrade(fault);
        self.changed.insert(node);

        running.add(fault.id, RunningFault::Reboot(reboot), cx);
        self.finish_after(fault, node, cx);
        Ok(())
    }

    /// Whether a change has to wait: an operator goes on when the last node is back, and stops only a node that runs.
    pub(crate) fn is_blocked(&self, fault: &Fault, running: &RunningFaults, cx: &Context<'_>) -> bool {
        if self.command.is_some() || running.reboots().any(Reboot::changes_version) {
            return true;
        }
        let Ok(node) = self.next_node(fault, cx) else { return false };
        cx.nodes[node].stage != Stage::Ready || !cx.nodes.is_reachable_member(node) || running.is_acting_on(node, cx)
    }

    /// The position in the plan of a late change that can begin now, when all faults are over.
    pub(crate) fn next_late_change(&mut self, running: &RunningFaults, cx: &mut Context<'_>) -> Option<usize> {
        let at = self.late_changes.pop_first()?;
        let fault = &cx.run.task.plan.faults[at];

        // A node that blocks its change now is away for good.
        if self.is_blocked(fault, running, cx) {
            return None;
        }
        if self.prepare_for(fault, cx) {
            self.late_changes.insert(at);
            return None;
        }
        Some(at)
    }

    /// Why an operator would stop the rollout now, if so.
    pub(crate) fn stop_reason(&self, cx: &Context<'_>) -> Option<String> {
        if self.failure.is_some() {
            return self.failure.clone();
        }
        let failed =
            self.changed.iter().find(|&&node| cx.nodes[node].has_misbehaved || cx.nodes[node].refusal.is_some())?;
        Some(format!("{} has failed since its version changed", cx.name(*failed)))
    }

    /// The node of a change, or else the next member of its role that has the other version.
    pub(crate) fn next_node(&self, fault: &Fault, cx: &Context<'_>) -> Result<usize, NotApplied> {
        if cx.run.layout.refuses_downgrades && !is_upgrade(fault) {
            return Err(NotApplied("only a patch release can go back".to_owned()));
        }
        if let Some(reason) = self.stop_reason(cx) {
            return Err(NotApplied(reason));
        }

        let named = cx.target(fault)?;
        let mut members = cx.nodes.members_of_same_role(named, cx.run);

        // Go through the members in rotation, beginning with the named one.
        members.sort_by_key(|node| *node < named);
        members.into_iter().find(|node| cx.nodes[*node].is_upgraded != is_upgrade(fault)).ok_or_else(|| {
            NotApplied(format!("every member has the {} version", if is_upgrade(fault) { "new" } else { "old" }))
        })
    }
}

pub(super) fn is_upgrade(fault: &Fault) -> bool {
    matches!(fault.fault, Kind::Upgrade { .. })
}
