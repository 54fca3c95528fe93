//! Resumes a run from a crash point of an earlier one. The conductor replays the earlier run's inputs, under a plan
//! with one more fault, which waits for the disk call at that point.
//!
//! These methods shorten or restore the conductor's time limits in `task`, and restart the nodes on the new executor.

use serde_json::Value;
use temblor_checkers::status::ProcessStatus;

use super::commands::{Command, Incarnation};
use super::conductor::Conductor;
use super::inputs::{Input, TimedInput};

/// The time to settle in a run with short timeouts, in ms.
const SHORT_SETTLE_MS: u64 = 250;
/// The value after which probes are numbered. No recording has this many operations.
const PROBES_FROM: u64 = 10_000;

/// A crash at a call, as an executor would report it.
#[derive(Clone, Debug)]
pub(crate) struct CrashReport {
    /// The id of the fault that crashes the node.
    pub fault: u32,
    pub node: usize,
    /// The description of the disk call, for the history.
    pub call: Value,
    /// What a power failure did to each file; `None` if the node was only killed.
    pub files: Option<Vec<Value>>,
}

impl CrashReport {
    /// The inputs that the crash causes at this time. The order to start the node again is left for the executor.
    pub fn inputs(self, now_ns: u64) -> Vec<TimedInput> {
        let Self { fault, node, call, files } = self;
        let status = ProcessStatus::KILLED;

        // The fault begins and catches its call, the node is killed, and its files are damaged. Each `Dispatch` stands
        // for the executor fetching the order in between.
        let mut inputs = vec![Input::HandleAllDue, Input::DiskCallCaught { fault, evidence: call }];
        inputs.extend([Input::Dispatch, Input::Exited { node, status, why: None }]);
        if let Some(files) = files {
            inputs.extend([Input::Dispatch, Input::FilesDamaged { fault, node, files, synced: [].into() }]);
        }
        inputs.push(Input::NewExecutor);
        inputs.into_iter().map(|input| TimedInput { now_ns, input }).collect()
    }
}

impl Conductor<'_> {
    /// The time of the latest input, in ns.
    pub(crate) fn now_ns(&self) -> u64 {
        self.now_ns
    }

    /// Makes the run end as soon as nothing is owed, and shortens its time limits. A missing reply then proves nothing.
    /// `ready_us` is the time that a node has to get ready.
    pub(crate) fn use_short_timeouts(&mut self, ready_us: u64) {
        self.phases.set_ends_early(true);
        self.task.bound_ms = self.task.bound_ms.min(SHORT_SETTLE_MS);
        self.task.init_timeout_us = ready_us;
    }

    /// Makes probes count their values from a fixed number, so that they are the same in plans of any length.
    pub(crate) fn fix_probe_values(&mut self) {
        self.phases.number_probes_from(PROBES_FROM);
    }

    /// Restores the ordinary times to settle and to get ready.
    pub(crate) fn restore_timeouts(&mut self, bound_ms: u64, ready_us: u64) {
        self.phases.set_ends_early(false);
        self.task.bound_ms = bound_ms;
        self.task.init_timeout_us = ready_us;
    }

    /// Starts the nodes that did not crash, since a new executor has no processes. These are the machines of clients,
    /// which keep no state, so they get no new incarnation.
    pub(super) fn restart_other_nodes(&mut self) {
        let is_starting = |node| self.outbox.iter().any(|command| command.starts_node(node));
        let others = (0..self.nodes.len()).filter(|node| self.nodes[*node].is_up() && !is_starting(*node));

        for node in Vec::from_iter(others) {
            self.abandon_requests(Some(node), ("crashed", "the store crashed before it answered"));
            self.end_executions(Some(node), "the store crashed");
            let incarnation = Incarnation { number: self.nodes[node].incarnation, seed: self.task.plan.seed };
            self.outbox.push(Command::Start { node, incarnation });
        }
        self.advance_closed_loop();
    }
}
