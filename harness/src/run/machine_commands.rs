//! The timers of commands that are retried on machines, such as set-up steps. A command's id determines which part gets
//! its timer.

use std::collections::BTreeMap;

use crate::testbed::machines::control::CommandId;

/// When each command next needs attention, in ns. Unlike the schedule, these timers outlive the main phase.
#[derive(Debug, Default)]
pub(super) struct CommandTimers(BTreeMap<CommandId, u64>);

impl CommandTimers {
    pub(super) fn set(&mut self, job: CommandId, at_ns: u64) {
        self.0.insert(job, at_ns);
    }

    pub(super) fn next_ns(&self) -> Option<u64> {
        self.0.values().copied().min()
    }

    /// Removes a timer that is due, and returns its command.
    pub(super) fn pop(&mut self, now_ns: u64) -> Option<CommandId> {
        let (&job, _) = self.0.iter().find(|(_, at_ns)| **at_ns <= now_ns)?;
        self.0.remove(&job).map(|_| job)
    }
}
