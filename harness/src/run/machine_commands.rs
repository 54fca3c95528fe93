//! Tracks the commands that the conductor runs on machines, such as set-up steps and tests. A command's id determines
//! which handler gets its outcome and its timer.
//!
//! The executor reports an outcome to `handle_command_outcome`. A handler that wants to retry sets a timer in
//! `command_timers`, and the conductor calls `fire_command_timer` when it is due.

use std::collections::BTreeMap;

use super::commands::{Admin, Command};
use super::conductor::Conductor;
use super::nemesis::Nemesis;
use super::outcome::Outcome;
use crate::testbed::machines::control::CommandId;

/// When each command next needs attention, in ns. Unlike the schedule, these timers outlive the main phase.
#[derive(Debug, Default)]
pub(super) struct CommandTimers(BTreeMap<CommandId, u64>);

impl CommandTimers {
    pub fn set(&mut self, job: CommandId, at_ns: u64) {
        self.0.insert(job, at_ns);
    }

    pub fn next_ns(&self) -> Option<u64> {
        self.0.values().copied().min()
    }

    /// Removes a timer that is due, and returns its command.
    fn pop(&mut self, now_ns: u64) -> Option<CommandId> {
        let (&job, _) = self.0.iter().find(|(_, at_ns)| **at_ns <= now_ns)?;
        self.0.remove(&job).map(|_| job)
    }
}

impl Conductor<'_> {
    /// Starts or cancels a command on the machine of a node.
    pub(super) fn order_machine_command(&mut self, job: CommandId, node: usize, admin: Admin) {
        self.outbox.push(Command::OnMachine { job, node, admin });
    }

    /// Passes the outcome of a command to the code that started it.
    pub(super) fn handle_command_outcome(&mut self, job: CommandId, outcome: Outcome) {
        match job {
            CommandId::Fault(id) => self.with_nemesis(|nemesis, cx| nemesis.on_outcome(id, &outcome, cx)),
            CommandId::SetUp(step) => self.handle_step_outcome(step, &outcome),
            CommandId::Readiness(check) => self.handle_readiness_outcome(check, &outcome),
            CommandId::Test(execution) => self.handle_execution_outcome(execution, &outcome),
            CommandId::Upgrade => self.with_nemesis(|nemesis, cx| nemesis.on_upgrade_result(&outcome, cx)),
            CommandId::Copy(id) => self.handle_copy_outcome(id, &outcome),
            CommandId::Background(id) => self.handle_background_outcome(id, &outcome),
            CommandId::Probe(_) => unreachable!("the executor records probes with the logs"),
        }
    }

    /// Handles one timer that is due. Returns whether there was one.
    pub(super) fn fire_command_timer(&mut self) -> bool {
        let Some(job) = self.command_timers.pop(self.now_ns) else { return false };
        match job {
            CommandId::SetUp(_) | CommandId::Readiness(_) => self.advance_start(),
            CommandId::Upgrade => self.with_nemesis(Nemesis::on_upgrade_timer),
            CommandId::Fault(_)
            | CommandId::Test(_)
            | CommandId::Copy(_)
            | CommandId::Background(_)
            | CommandId::Probe(_) => {
                unreachable!("{job:?} sets no timer")
            }
        }
        self.dispatch_queued_operations();
        true
    }
}
