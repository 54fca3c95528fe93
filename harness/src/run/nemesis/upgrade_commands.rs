//! The commands for the whole cluster before the first node changes its version, and after the last one.
//!
//! Each runs on a member of the role, and is repeated until it succeeds. Its time only counts while no fault is in force.

use serde_json::json;
use temblor_workloads::plan::Kind;

use super::AWAITED_NS;
use crate::host::text::seconds;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::order::{Admin, Outcome};
use crate::run::phases::setup::{RETRY_NS, failure};
use crate::run::recorder::Type;
use crate::systems::daemons::Upgrade;
use crate::testbed::machines::control::JobId;

/// A command that has not succeeded yet.
#[derive(Clone, Debug)]
pub(super) struct UpgradeCommand {
    key: &'static str,
    /// A node of the role that it is for.
    beside: usize,
    attempts: usize,
    /// The node and the beginning of the attempt that is running, in ns.
    running: Option<(usize, u64)>,
    /// Whether that one is being killed.
    is_cancelled: bool,
    /// The earliest time of the next attempt, and since when its time counts, in ns.
    next_ns: u64,
    calm_ns: u64,
    /// How the last attempt ended.
    failure: Option<String>,
}

fn keys(is_upgrade: bool) -> [&'static str; 2] {
    Upgrade::KEYS[usize::from(!is_upgrade)]
}

impl Conductor<'_> {
    /// Begins the command that has to come before this fault, if there is one. Returns whether it did.
    pub(super) fn prepares_for(&mut self, kind: &Kind) -> bool {
        let Some(node) = kind.changes_version().then(|| self.next_to_change(kind).ok()).flatten() else { return false };
        let [key, _] = keys(matches!(kind, Kind::Upgrade { .. }));
        self.nemesis.rollout.prepared.replace(key) != Some(key) && self.begin_upgrade_command(key, node)
    }

    /// Begins the last command, if this fault has changed the last node. It waits for that node.
    pub(super) fn finish_after(&mut self, id: u32, node: usize) {
        let (faults, is_upgrade) = (&self.task.plan.faults, self.nodes[node].is_upgraded);
        let changes = || faults.iter().chain(self.scripted_faults()).filter(|fault| fault.fault.changes_version());
        let named = changes().filter_map(|fault| self.named(fault.fault.target()?).ok());
        let mut members = named.flat_map(|named| self.cluster().members_beside(named));
        let is_complete = members.all(|member| self.nodes[member].is_upgraded == is_upgrade);
        // Finishing an upgrade is what closes the way back, unless a command opens it again.
        let goes_back =
            changes().skip_while(|fault| fault.id != id).any(|of| matches!(of.fault, Kind::Downgrade { .. }));
        let may_go_back = self.layout.upgrade.command(keys(false)[0]).is_some() || self.layout.refuses_downgrades;
        if is_complete && (!is_upgrade || !goes_back || may_go_back) {
            self.begin_upgrade_command(keys(is_upgrade)[1], node);
        }
    }

    fn begin_upgrade_command(&mut self, key: &'static str, beside: usize) -> bool {
        if self.layout.upgrade.command(key).is_none() {
            return false;
        }
        let (next_ns, calm_ns) = (self.now_ns, self.now_ns);
        let command = UpgradeCommand {
            key,
            beside,
            attempts: 0,
            running: None,
            is_cancelled: false,
            next_ns,
            calm_ns,
            failure: None,
        };
        let earlier = self.nemesis.rollout.command.replace(command);
        assert!(earlier.is_none(), "one command runs at a time");
        self.job_timers.set(JobId::Upgrade, self.now_ns);
        true
    }

    /// Begins an attempt or ends one, if it is time for that.
    pub(in crate::run) fn turn_upgrade_command(&mut self) {
        let Some(mut command) = self.upgrade_command().cloned() else { return };
        if self.phases.is_in_a_hurry() || self.stopped_rollout().is_some() {
            self.nemesis.rollout.failure = self.stopped_rollout().or(Some("the run has ended early".to_owned()));
            return self.drop_upgrade_command();
        }
        let limit_ns = self.layout.upgrade.limit.map_or(self.task.ready_ns(), |us| us.saturating_mul(1_000));
        let is_changing = self.faults.values().any(|active| matches!(active.f, "upgrade" | "downgrade"));
        if !self.faults.is_empty() {
            command.calm_ns = self.now_ns;
        } else if self.now_ns - command.calm_ns > limit_ns {
            return self.fail_upgrade_command(&format!("within {} s", seconds(limit_ns / 1_000)));
        } else {
            self.phases.prolong_heal(command.calm_ns.saturating_add(limit_ns));
        }
        let mut members = self.cluster().members_beside(command.beside);
        members.retain(|node| self.nodes[*node].stage == Stage::Ready && self.cluster().is_reached(*node));
        match command.running {
            Some((node, since_ns)) if self.now_ns - since_ns > limit_ns && !command.is_cancelled => {
                command.is_cancelled = true;
                self.order_job(JobId::Upgrade, node, Admin::Cancel);
            }
            None if self.now_ns >= command.next_ns && !is_changing && !members.is_empty() => {
                let node = members[command.attempts % members.len()];
                (command.running, command.is_cancelled) = (Some((node, self.now_ns)), false);
                command.attempts += 1;
                self.order_job(JobId::Upgrade, node, Admin::Upgrade(command.key));
            }
            _ => {}
        }
        *self.upgrade_command().expect("it was there") = command;
        self.job_timers.set(JobId::Upgrade, self.now_ns + AWAITED_NS);
    }

    /// Handles the end of an attempt.
    pub(in crate::run) fn upgrade_command_ended(&mut self, outcome: &Outcome) {
        let now_ns = self.now_ns;
        let Some(command) = self.upgrade_command() else { return };
        let Some((node, _)) = command.running.take() else { return };
        (command.failure, command.next_ns) = (failure(outcome), now_ns + RETRY_NS);
        if let (None, Outcome::Ran { output, .. }) = (&command.failure, outcome) {
            let (name, attempts) = (command.key, command.attempts);
            let value = json!({ "name": name, "at": self.name(node), "attempts": attempts, "output": output });
            self.recorder.nemesis(Type::Info, "upgrade-command", &value);
            self.nemesis.rollout.command = None;
        }
    }

    /// Tries again if the machine of an attempt has ended.
    pub(in crate::run) fn retry_upgrade_command_of(&mut self, node: usize) {
        if self.upgrade_command().and_then(|command| command.running).is_some_and(|(its, _)| its == node) {
            self.upgrade_command_ended(&Outcome::Refused("its machine has ended".to_owned()));
        }
    }

    /// Ends the command, since the heal is over.
    pub(in crate::run) fn give_up_upgrade_command(&mut self) {
        self.fail_upgrade_command("before the final reads");
    }

    /// A run must not pass with half an upgrade.
    fn fail_upgrade_command(&mut self, when: &str) {
        let Some(UpgradeCommand { key, failure, attempts, .. }) = self.upgrade_command().cloned() else { return };
        let last = match (failure, attempts) {
            (Some(why), _) => format!("it ended with {why}"),
            (None, 0) => "no node could run it".to_owned(),
            (None, _) => "it was still running".to_owned(),
        };
        let reason = format!("upgrade.{key} did not succeed {when}; {last}");
        self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        self.nemesis.rollout.failure = Some(format!("upgrade.{key} has failed"));
        self.drop_upgrade_command();
    }

    fn drop_upgrade_command(&mut self) {
        if let Some((node, _)) = self.upgrade_command().and_then(|command| command.running) {
            self.order_job(JobId::Upgrade, node, Admin::Cancel);
        }
        self.nemesis.rollout.command = None;
    }

    fn upgrade_command(&mut self) -> Option<&mut UpgradeCommand> {
        self.nemesis.rollout.command.as_mut()
    }
}
