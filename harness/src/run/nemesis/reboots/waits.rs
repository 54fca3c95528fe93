//! The waits before a kill: for a write or a call that triggers it, or for the end of the daemons after SIGTERM.
//!
//! A [`Reboot`] keeps the current one in `wait`, and takes no step meanwhile. The executor's results arrive at the
//! `on_*` methods, which end the wait, add to the fault's `evidence`, and call `advance`.

use serde_json::Value;
use temblor_checkers::status::ProcessStatus;

use super::{Reboot, Wait};
use crate::run::commands::Command;
use crate::run::nemesis::Nemesis;
use crate::run::nemesis::context::{Context, Notice};
use crate::run::nemesis::running::{FaultStatus, RunningFault};
use crate::run::outcome::Outcome;

impl Nemesis {
    /// Keeps the status of a daemon that has ended after SIGTERM, because the shutdown may never be complete.
    pub(crate) fn on_daemon_terminated(&mut self, node: usize, daemon: &str, status: ProcessStatus) {
        for fault in self.running.iter_mut() {
            if let RunningFault::Reboot(reboot) = fault
                && reboot.shuts_down(node)
            {
                reboot
                    .evidence
                    .crash
                    .statuses
                    .get_or_insert_default()
                    .insert(daemon.to_owned(), status.to_string().into());
            }
        }
    }

    /// Ends the shutdown of a node that has exited meanwhile.
    pub(in crate::run::nemesis) fn end_shutdown_of(&mut self, node: usize, cx: &mut Context<'_>) {
        self.running.update_all(cx, &mut |fault, _, cx| match fault {
            RunningFault::Reboot(reboot) if reboot.shuts_down(node) => {
                // In a closed loop, a crash has restarted the node already.
                if cx.run.task.plan.surroundings.closed_loop {
                    reboot.steps.clear();
                }
                reboot.on_terminated(&Outcome::Refused("the node exited before its daemons had ended".to_owned()), cx)
            }
            _ => FaultStatus::Running,
        });
    }
}

impl Reboot {
    /// Whether the fault waits for a write or a call.
    pub(crate) fn is_armed(&self) -> bool {
        matches!(self.wait, Some(Wait::Trigger { .. }))
    }

    /// Whether the fault waits for the daemons of this node to end.
    pub(crate) fn shuts_down(&self, node: usize) -> bool {
        matches!(self.wait, Some(Wait::Shutdown { node: stopping, .. }) if stopping == node)
    }

    /// Continues after a pause between two steps, or after the longest wait for a write.
    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        // A served disk must be told to stop watching. Otherwise it would freeze at a later write, and nobody would
        // kill its node.
        if self.is_armed() && cx.run.task.header.disk.is_some() {
            return self.disarm(cx);
        }

        self.stop_awaiting_trigger(cx);
        self.advance(cx)
    }

    /// Handles the write or the call that the fault waits for.
    pub(crate) fn on_triggered(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        if !self.is_armed() {
            return FaultStatus::Running;
        }

        self.stop_awaiting_trigger(cx);
        cx.notify(Notice::Disruption);
        self.advance(cx)
    }

    /// Handles a trigger that a served disk describes.
    pub(crate) fn on_caught(&mut self, call: &Value, cx: &mut Context<'_>) -> FaultStatus {
        self.evidence.trigger.extend(call.as_object().cloned().unwrap_or_default());
        self.on_triggered(cx)
    }

    /// Handles the executor's answer that no trigger had come when it stopped watching.
    pub(crate) fn on_disarmed(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        self.stop_awaiting_trigger(cx);
        if self.is_healed {
            self.steps.clear();
        }
        if self.kind.needs_disk() {
            self.evidence.crash.reason = Some("no such call came".to_owned());
        }
        self.advance(cx)
    }

    /// Handles the end of the daemons. The kill that follows ends the adapter, and whatever has not ended in time.
    pub(crate) fn on_terminated(&mut self, outcome: &Outcome, cx: &mut Context<'_>) -> FaultStatus {
        let Some(Wait::Shutdown { since_ns, .. }) = self.wait else { return FaultStatus::Running };
        self.wait = None;

        let evidence = &mut self.evidence.crash;
        match outcome {
            Outcome::Terminated { statuses, is_complete: true } => {
                let statuses = statuses.iter().map(|(daemon, status)| (daemon.clone(), status.as_str().into()));
                evidence.statuses = Some(statuses.collect());
                evidence.stopped_us = Some(cx.us_since(since_ns));
            }
            Outcome::Refused(reason) => evidence.reason = Some(reason.clone()),
            _ => evidence.reason = Some("the daemons did not end within 10 s of SIGTERM, and were killed".to_owned()),
        }
        self.advance(cx)
    }

    /// Asks the executor to stop watching for the trigger.
    pub(super) fn disarm(&self, cx: &mut Context<'_>) -> FaultStatus {
        cx.outbox.push(Command::CancelWait(self.id));
        FaultStatus::Running
    }

    fn stop_awaiting_trigger(&mut self, cx: &Context<'_>) {
        if let Some(Wait::Trigger { since_ns }) = self.wait {
            self.wait = None;
            self.evidence.crash.waited_us = Some(cx.us_since(since_ns));
        }
    }
}
