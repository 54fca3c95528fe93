//! Kills a node, waits for its exit, and damages its files.
//!
//! These are the steps of a [`Reboot`] that move a node from `dying` to `down`. `kill` orders the kill, the exit
//! arrives at `on_node_exit`, and the result of any damage at `on_damaged`.

use serde_json::Value;
use temblor_workloads::plan::Kind;

use super::Reboot;
use crate::run::commands::{Command, Synced};
use crate::run::nemesis::context::{Context, Notice};
use crate::run::nemesis::running::FaultStatus;
use crate::run::nemesis::{NodeExit, machines, ops};
use crate::run::nodes::state::Stage;

const UNREPORTED: &str =
    "the nodes report no syncs, so lose-unsynced had nothing to drop; use --disk ext4 to let temblor track syncs";

impl Reboot {
    /// Orders the kill of a node, after cutting its power if the fault damages files.
    pub(super) fn kill(&mut self, node: usize, cx: &mut Context<'_>) {
        if !cx.nodes[node].is_up() {
            // What a crashed process has written stays in the memory of its machine until the power fails.
            if matches!(self.kind, Kind::PowerFailure { .. }) {
                self.cut_power_of_dead_node(node, cx);
            }
            return;
        }

        if !self.is_single_kill() {
            ops::invoke_kill(self.id, node, cx);
        }
        cx.nodes[node].killed_by = Some(self.id);
        self.kills += 1;
        self.dying.insert(node);

        if self.cuts_power() {
            cx.outbox.push(Command::CutPower(node));
        }
        cx.outbox.push(Command::Kill(node));
    }

    /// Handles an exit that this fault has caused. The nemesis passes any other exit to the node's restart or shutdown.
    pub(crate) fn on_node_exit(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) -> FaultStatus {
        if exit.killed_by == Some(self.id) { self.on_killed(exit, cx) } else { FaultStatus::Running }
    }

    /// Damages the files of a node that has exited, if this fault cut its power while another one was killing it.
    pub(crate) fn damage_if_power_was_cut(&self, node: usize, cx: &mut Context<'_>) {
        if self.already_down.contains(&node) && self.dying.contains(&node) {
            self.order_damage(node, cx);
        }
    }

    /// Handles the damage to the files of a dead node.
    pub(crate) fn on_damaged(&mut self, node: usize, files: &[Value], cx: &mut Context<'_>) -> FaultStatus {
        for mut file in files.iter().cloned() {
            if matches!(self.kind, Kind::PowerFailure { .. }) {
                file["node"] = cx.name(node).into();
            }
            self.damage.push(file);
        }
        note_unreported_syncs(cx);

        // The fault that had the node down also restarts it.
        self.dying.remove(&node);
        if !self.already_down.contains(&node) {
            self.down.insert(node);
        }

        // Tell the system's commands about a wiped member. Damaged files on a served disk excuse a later exit of the
        // node.
        if matches!(self.kind, Kind::Wipe { .. }) && !cx.run.phases.is_in_first_start() {
            cx.nodes.members.wiped.insert(node);
        }
        if self.kind.damages() && !files.is_empty() && cx.run.task.header.disk.is_some() {
            machines::impair(self.id, node, cx);
        }
        self.advance(cx)
    }

    /// Whether the fault takes its nodes off the network at once, and then changes their files.
    pub(super) fn cuts_power(&self) -> bool {
        self.kind.damages() || self.kind.keep_ppm().is_some()
    }

    /// Whether the fault's own op stands for its kill. Any other fault records each kill as a step.
    fn is_single_kill(&self) -> bool {
        matches!(self.kind, Kind::Kill { .. }) && self.op.is_some()
    }

    /// Records the exit, and damages the node's files if the fault does that.
    fn on_killed(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) -> FaultStatus {
        if self.is_single_kill() {
            self.evidence.crash.status = Some(exit.status.to_string());
        } else {
            ops::complete_kill(self.id, exit.node, exit.status, cx);
        }

        if self.cuts_power() {
            self.order_damage(exit.node, cx);
            return FaultStatus::Running;
        }
        self.on_damaged(exit.node, &[], cx)
    }

    /// Cuts the power of a node that is already down, or that another fault is killing.
    fn cut_power_of_dead_node(&mut self, node: usize, cx: &mut Context<'_>) {
        self.dying.insert(node);
        self.already_down.insert(node);
        cx.outbox.push(Command::CutPower(node));

        // A node that is still dying gets its damage when it has exited.
        if cx.nodes[node].stage == Stage::Down {
            self.order_damage(node, cx);
        }
    }

    /// Orders the damage to a dead node's files, with what the nodes have reported as synced.
    fn order_damage(&self, node: usize, cx: &mut Context<'_>) {
        let synced = Synced {
            bytes: cx.nodes[node].synced.clone(),
            reported: cx.nodes.iter().flat_map(|node| node.synced.keys().cloned()).collect(),
            is_complete: cx.nodes[node].reports_syncs,
        };
        cx.outbox.push(Command::DamageFiles {
            fault: self.id,
            node,
            kind: self.kind.clone(),
            synced,
            aim: self.aim.clone(),
        });
    }
}

/// Warns a user who has asked for `lose-unsynced` if nothing shows which data is synced.
fn note_unreported_syncs(cx: &mut Context<'_>) {
    let are_reported = cx.nodes.iter().any(|node| node.reports_syncs || !node.synced.is_empty());
    let is_requested = cx.run.task.plan.requested.iter().any(|name| name == "lose-unsynced");
    if is_requested && !are_reported && cx.run.task.header.disk.is_none() {
        cx.notify(Notice::NoteOnce(UNREPORTED.to_owned()));
    }
}
