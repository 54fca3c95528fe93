//! Tracks the commands that the conductor runs on machines, such as set-up steps and tests. A command's id determines
//! which handler gets its outcome and its timer.

use std::collections::BTreeMap;

use super::commands::Command;
use super::conductor::Conductor;
use super::nemesis::Nemesis;
use super::order::{Admin, Outcome};
use crate::testbed::machines::control::JobId;

/// When each command next needs attention, in ns. Unlike the schedule, these timers outlive the main phase.
#[derive(Debug, Default)]
pub(super) struct CommandTimers(BTreeMap<JobId, u64>);

impl CommandTimers {
    pub fn set(&mut self, job: JobId, at_ns: u64) {
        self.0.insert(job, at_ns);
    }

    pub fn next_ns(&self) -> Option<u64> {
        self.0.values().copied().min()
    }

    fn pop(&mut self, now_ns: u64) -> Option<JobId> {
        let (&job, _) = self.0.iter().find(|(_, at_ns)| **at_ns <= now_ns)?;
        self.0.remove(&job).map(|_| job)
    }
}

impl Conductor<'_> {
    /// Starts or cancels a command on the machine of a node.
    pub(super) fn order_machine_command(&mut self, job: JobId, node: usize, admin: Admin) {
        self.orders.push(Command::Job { job, node, admin });
    }

    pub(super) fn handle_command_outcome(&mut self, now_ns: u64, job: JobId, outcome: Outcome) {
        self.set_time(now_ns);
        match job {
            JobId::Fault(id) => self.with_nemesis(|nemesis, cx| nemesis.on_outcome(id, &outcome, cx)),
            JobId::SetUp(step) => self.handle_step_outcome(step, &outcome),
            JobId::Readiness(check) => self.handle_readiness_outcome(check, &outcome),
            JobId::Test(execution) => self.handle_execution_outcome(execution, &outcome),
            JobId::Upgrade => self.with_nemesis(|nemesis, cx| nemesis.on_upgrade_result(&outcome, cx)),
            JobId::Copy(id) => self.handle_copy_outcome(id, &outcome),
            JobId::Background(id) => self.background_ended(id, &outcome),
            JobId::Probe(_) => unreachable!("the executor records probes with the logs"),
        }
        self.advance_start();
        self.dispatch_queued_operations();
    }

    /// Handles one timer that is due. Returns whether there was one.
    pub(super) fn fire_command_timer(&mut self) -> bool {
        let Some(job) = self.command_timers.pop(self.now_ns) else { return false };
        match job {
            JobId::SetUp(_) | JobId::Readiness(_) => self.advance_start(),
            JobId::Upgrade => self.with_nemesis(Nemesis::on_upgrade_timer),
            JobId::Fault(_) | JobId::Test(_) | JobId::Copy(_) | JobId::Background(_) | JobId::Probe(_) => {
                unreachable!("{job:?} sets no timer")
            }
        }
        self.dispatch_queued_operations();
        true
    }
}
