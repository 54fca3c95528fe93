//! Runs the description's `[upgrade]` commands, which come before the first node changes its version, and after the
//! last one.
//!
//! ```text
//! waiting --a member is ready--> running --it succeeds--> done
//! running --it fails, takes too long, or its member exits--> waiting, for the next member
//! ```
//!
//! The command fails when its time is over. That time only counts while no fault is running.
//!
//! The current command is `Rollout::command`. The conductor calls `on_upgrade_timer` at each poll, and
//! `on_upgrade_result` when an attempt ends.

use serde_json::json;
use temblor_workloads::plan::Fault;

use super::context::{Context, Notice};
use super::membership::Attempt;
use super::reboots::Reboot;
use super::versions::{Rollout, is_upgrade};
use super::{Nemesis, POLL_NS};
use crate::host::text::seconds;
use crate::run::commands::{Admin, Command};
use crate::run::nodes::state::Stage;
use crate::run::outcome::Outcome;
use crate::run::phases::setup::RETRY_NS;
use crate::run::recorder::Type;
use crate::systems::daemons::Upgrade;
use crate::testbed::machines::control::CommandId;

/// A command that has not succeeded yet.
#[derive(Debug)]
pub(super) struct UpgradeCommand {
    /// The command's key in `[upgrade]`.
    key: &'static str,
    /// Any node of the role that the command is for.
    role_node: usize,
    /// The attempt that is running.
    attempt: Option<Attempt>,
    /// The number of attempts so far.
    attempts: usize,
    /// How the last attempt failed.
    failure: Option<String>,
    /// The earliest time for the next attempt, in ns.
    retry_ns: u64,
    /// Since when no fault has been running, in ns.
    fault_free_since_ns: u64,
}

impl Nemesis {
    /// Begins an attempt or ends one, if it is time for that.
    pub(crate) fn on_upgrade_timer(&mut self, cx: &mut Context<'_>) {
        let stop_reason = self.rollout.stop_reason(cx);
        let Some(command) = &mut self.rollout.command else { return };
        if cx.run.phases.is_plan_abandoned() || stop_reason.is_some() {
            return self.rollout.stop(stop_reason.unwrap_or_else(|| "the run has ended early".to_owned()), cx);
        }

        // The time limit counts only while no fault is running. Until it is up, the heal waits for the command.
        let limit_ns = cx.run.layout.upgrade.limit.map_or(cx.run.task.ready_ns(), |us| us.saturating_mul(1_000));
        if !self.running.is_empty() {
            command.fault_free_since_ns = cx.now_ns;
        } else if cx.now_ns - command.fault_free_since_ns > limit_ns {
            return self.rollout.fail_command(&format!("within {} s", seconds(limit_ns / 1_000)), cx);
        } else {
            cx.notify(Notice::ProlongHeal(command.fault_free_since_ns.saturating_add(limit_ns)));
        }

        // Cancel an attempt that takes too long, or begin the next one once no node is changing its version.
        if let Some(attempt) = &mut command.attempt {
            if attempt.expire(cx.now_ns, limit_ns) {
                order_command(attempt.member, Admin::Cancel, cx);
            }
        } else if cx.now_ns >= command.retry_ns && !self.running.reboots().any(Reboot::changes_version) {
            command.run_on_next_member(cx);
        }
        cx.command_timers.set(CommandId::Upgrade, cx.now_ns + POLL_NS);
    }

    /// Handles the end of an attempt.
    pub(crate) fn on_upgrade_result(&mut self, outcome: &Outcome, cx: &mut Context<'_>) {
        self.rollout.on_command_result(outcome, cx);
    }

    /// Ends the command, since the heal is over.
    pub(crate) fn give_up_upgrade_command(&mut self, cx: &mut Context<'_>) {
        self.rollout.fail_command("before the final reads", cx);
    }
}

impl Rollout {
    /// Begins the command that has to come before this change, if there is one. Returns whether it did.
    pub(crate) fn prepare_for(&mut self, fault: &Fault, cx: &mut Context<'_>) -> bool {
        let Ok(node) = self.next_node(fault, cx) else { return false };
        let [before, _] = command_keys(fault);
        self.prepared.replace(before) != Some(before) && self.begin_command(before, node, cx)
    }

    /// Begins the last command, if this fault has changed the last node. The command waits for that node.
    pub(crate) fn finish_after(&mut self, fault: &Fault, node: usize, cx: &mut Context<'_>) {
        let all = cx.run.task.plan.faults.iter().chain(cx.scripts.accepted_faults());
        let changes = Vec::from_iter(all.filter(|other| other.fault.changes_version()));
        let named_nodes = changes.iter().filter_map(|change| cx.target(change).ok());
        let mut members = named_nodes.flat_map(|node| cx.nodes.members_of_same_role(node, cx.run));
        let is_complete = members.all(|member| cx.nodes[member].is_upgraded == is_upgrade(fault));

        // Finishing an upgrade rules out a downgrade, unless a command allows it again.
        let [_, [before_downgrade, _]] = Upgrade::KEYS;
        let mut later = changes.iter().skip_while(|change| change.id != fault.id);
        let downgrades_later =
            is_upgrade(fault) && !cx.run.layout.refuses_downgrades && later.any(|change| !is_upgrade(change));
        let must_allow_downgrade = downgrades_later && cx.run.layout.upgrade.command(before_downgrade).is_none();

        if is_complete && !must_allow_downgrade {
            let [_, finish] = command_keys(fault);
            self.begin_command(finish, node, cx);
        }
    }

    /// Tries again if the machine of an attempt has ended.
    pub(crate) fn on_node_exit(&mut self, node: usize, cx: &mut Context<'_>) {
        if self.attempt().is_some_and(|attempt| attempt.member == node) {
            self.on_command_result(&Outcome::Refused("its machine has ended".to_owned()), cx);
        }
    }

    fn attempt(&self) -> Option<Attempt> {
        self.command.as_ref()?.attempt
    }

    /// Begins the command with this key. Returns whether the description has one.
    fn begin_command(&mut self, key: &'static str, role_node: usize, cx: &mut Context<'_>) -> bool {
        if cx.run.layout.upgrade.command(key).is_none() {
            return false;
        }

        assert!(self.command.is_none(), "one command runs at a time");
        self.command = Some(UpgradeCommand {
            key,
            role_node,
            attempt: None,
            attempts: 0,
            failure: None,
            retry_ns: cx.now_ns,
            fault_free_since_ns: cx.now_ns,
        });
        cx.command_timers.set(CommandId::Upgrade, cx.now_ns);
        true
    }

    /// Records a success in the history, or schedules the next attempt.
    fn on_command_result(&mut self, outcome: &Outcome, cx: &mut Context<'_>) {
        let Some(command) = &mut self.command else { return };
        let Some(attempt) = command.attempt.take() else { return };
        command.failure = outcome.failure();
        command.retry_ns = cx.now_ns + RETRY_NS;

        if let (None, Outcome::Ran { output, .. }) = (&command.failure, outcome) {
            let member = cx.name(attempt.member);
            let value = json!({ "name": command.key, "at": member, "attempts": command.attempts, "output": output });
            cx.recorder.nemesis(Type::Info, "upgrade-command", &value);
            self.command = None;
        }
    }

    /// Makes the run inconclusive, because it must not pass with half an upgrade.
    fn fail_command(&mut self, when: &str, cx: &mut Context<'_>) {
        let Some(UpgradeCommand { key, failure, attempts, .. }) = &self.command else { return };
        let last_attempt = match (failure, attempts) {
            (Some(failure), _) => format!("it ended with {failure}"),
            (None, 0) => "no node could run it".to_owned(),
            (None, _) => "it was still running".to_owned(),
        };

        let reason = format!("upgrade.{key} did not succeed {when}; {last_attempt}");
        cx.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        self.stop(format!("upgrade.{key} has failed"), cx);
    }

    /// Cancels the command, and stops the rollout for good.
    fn stop(&mut self, reason: String, cx: &mut Context<'_>) {
        if let Some(attempt) = self.attempt() {
            order_command(attempt.member, Admin::Cancel, cx);
        }
        self.command = None;
        self.failure = Some(reason);
    }
}

impl UpgradeCommand {
    fn run_on_next_member(&mut self, cx: &mut Context<'_>) {
        let mut candidates = cx.nodes.members_of_same_role(self.role_node, cx.run);
        candidates.retain(|node| cx.nodes[*node].stage == Stage::Ready && cx.nodes.is_reachable_member(*node));
        if candidates.is_empty() {
            return;
        }

        let member = candidates[self.attempts % candidates.len()];
        self.attempt = Some(Attempt::new(member, cx.now_ns));
        self.attempts += 1;
        order_command(member, Admin::Upgrade(self.key), cx);
    }
}

/// The keys of the commands before and after the changes in this fault's direction.
fn command_keys(fault: &Fault) -> [&'static str; 2] {
    let [up, down] = Upgrade::KEYS;
    if is_upgrade(fault) { up } else { down }
}

fn order_command(node: usize, admin: Admin, cx: &mut Context<'_>) {
    cx.outbox.push(Command::OnMachine { job: CommandId::Upgrade, node, admin });
}
