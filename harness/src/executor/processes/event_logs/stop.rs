//! Stops the daemons at the end of a run, so that they flush their logs. The demand may stop the senders earlier.
//!
//! Teardown calls `stop_programs` before it kills the nodes. The conductor is finished by then, so this file waits for
//! the machines' responses itself, and the last lines go only to `log_collector`.

use std::collections::BTreeSet;
use std::time::Duration;

use nix::sys::signal::Signal;

use super::super::ProcessExecutor;
use super::super::events::ControllerEvent;
use crate::systems::daemons::Extent;
use crate::testbed::machines::control::{END_OF_RUN, Request, Response};

/// A machine gives its daemons 10 s after SIGTERM, and then responds.
const STOP_LIMIT: Duration = Duration::from_secs(12);

impl ProcessExecutor<'_> {
    /// Sends SIGTERM to the daemons of these nodes. As at the end of a run, their errors no longer count.
    pub(in super::super) fn stop_senders(&mut self, nodes: &[usize]) {
        self.log_collector.are_senders_stopped = true;
        for &node in nodes {
            self.read_logs(node, Extent::Lines);
            let at = self.arrival_now();
            self.log_collector.events.iter_mut().for_each(|events| events.stop(node, at));
            let handle = &mut self.node_handles[node];
            handle.is_terminating = true;
            handle.is_dying = true;
            handle.request(&Request::Terminate { fault: END_OF_RUN });
        }
    }

    /// Kills the daemons of a sender that has ignored SIGTERM.
    pub(in super::super) fn kill_sender(&self, node: usize) {
        for daemon in self.logging_daemons(node) {
            let daemon = daemon.process.name.clone();
            self.node_handles[node].request(&Request::Signal { daemon, signal: Signal::SIGKILL as i32 });
        }
    }

    /// At the end of the run, sends SIGTERM to the nodes that log events, and reads what they flush.
    pub(in super::super) async fn stop_programs(&mut self) {
        if self.log_collector.events.is_none() {
            return;
        }
        self.log_collector.is_run_over = true;
        let mut running = Vec::from_iter(0..self.node_handles.len());
        running.retain(|&node| self.node_handles[node].process.is_some() && !self.logging_daemons(node).is_empty());
        if !self.conductor.is_aborted() {
            self.terminate_daemons(&running).await;
        }
        for node in running {
            self.finish_logs(node);
        }

        // Record how each node's programs flush their lines. The events are taken out, so that `self` can be borrowed.
        if let Some(mut events) = self.log_collector.events.take() {
            self.add_flushing(&mut events);
            self.log_collector.events = Some(events);
        }
    }

    /// Sends SIGTERM to the daemons of these nodes. Waits until they end, time runs out, or the user interrupts.
    async fn terminate_daemons(&mut self, nodes: &[usize]) {
        let mut terminating = BTreeSet::new();
        for &node in nodes {
            if self.node_handles[node].request(&Request::Terminate { fault: END_OF_RUN }) {
                terminating.insert(node);
            }
        }

        let deadline = tokio::time::Instant::now() + STOP_LIMIT;
        let handled_interrupts = self.setup.interrupts.count();
        while !terminating.is_empty() {
            let event = tokio::select! {
                event = tokio::time::timeout_at(deadline, self.events.recv()) => event.ok().flatten(),
                () = self.setup.interrupts.beyond(handled_interrupts) => None,
            };
            match event {
                Some(ControllerEvent::Responded { node, response }) => {
                    self.node_handles[node].note_finished(&response);
                    if matches!(response, Response::Terminated { .. }) {
                        terminating.remove(&node);
                    }
                }
                Some(ControllerEvent::Exited { node, .. }) => {
                    self.node_handles[node].process = None;
                    terminating.remove(&node);
                }
                Some(_) => {}
                None => break,
            }
        }
    }
}
