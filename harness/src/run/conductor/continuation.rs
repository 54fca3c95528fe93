//! Adapts a run that continues from a crash point of an earlier one: its time limits, its probes and its nodes.

use super::Conductor;
use crate::run::commands::{Command, Incarnation};

/// The time to settle in a run with short timeouts, in ms.
const SHORT_SETTLE_MS: u64 = 250;
/// The value after which probes are numbered. No recording has this many operations.
const PROBES_FROM: u64 = 10_000;

impl Conductor<'_> {
    /// Makes the run end as soon as nothing is owed, and shortens its time limits. A missing reply then proves nothing.
    /// `ready_us` is the time that a node has to get ready.
    pub(crate) fn use_short_timeouts(&mut self, ready_us: u64) {
        self.run.phases.ends_early = true;
        self.run.task.bound_ms = self.run.task.bound_ms.min(SHORT_SETTLE_MS);
        self.run.task.init_timeout_us = ready_us;
    }

    /// Makes probes count their values from a fixed number, so that they are the same in plans of any length.
    pub(crate) fn fix_probe_values(&mut self) {
        self.requests.probes.count_from(PROBES_FROM);
    }

    /// Restores the ordinary times to settle and to get ready.
    pub(crate) fn restore_timeouts(&mut self, bound_ms: u64, ready_us: u64) {
        self.run.phases.ends_early = false;
        self.run.task.bound_ms = bound_ms;
        self.run.task.init_timeout_us = ready_us;
    }

    /// Starts the nodes that did not crash, since a new executor has no processes. These are the machines of clients,
    /// which keep no state, so they get no new incarnation.
    pub(super) fn restart_other_nodes(&mut self) {
        let is_starting = |node| self.out.outbox.iter().any(|command| command.starts_node(node));
        let others = (0..self.nodes.len()).filter(|node| self.nodes[*node].is_up() && !is_starting(*node));

        for node in Vec::from_iter(others) {
            self.with_requests(|requests, cx| {
                requests.abandon(Some(node), ("crashed", "the store crashed before it answered"), cx)
            });
            self.with_user_tests(|tests, cx| tests.end_executions(Some(node), "the store crashed", cx));
            let incarnation = Incarnation { number: self.nodes[node].incarnation, seed: self.run.task.plan.seed };
            self.out.outbox.push(Command::Start { node, incarnation });
        }
        self.advance_closed_loop();
    }
}
