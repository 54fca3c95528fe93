//! How a run goes on from a crash point of another: it replays that run's inputs, and its plan has one more fault, which waits for
//! the call of that point.

use serde_json::Value;

use super::conductor::Conductor;
use super::inputs::{Input, TimedInput};
use super::order::{Event, Life, Order};

/// The time to settle in a hasty run, in ms.
const HASTY_BOUND_MS: u64 = 250;
/// No recording has so many operations.
const PROBES_FROM: u64 = 10_000;

/// A crash at a call, as an executor would report it.
#[derive(Clone, Debug)]
pub(crate) struct CrashReport {
    pub fault: u32,
    pub node: usize,
    /// The evidence of the call, and of a loss of power.
    pub call: Value,
    pub files: Option<Vec<Value>>,
}

impl CrashReport {
    /// Its inputs at this time. The order to start the node again is left for the executor.
    pub fn inputs(self, now_ns: u64) -> Vec<TimedInput> {
        let (Self { fault, node, call, files }, status) = (self, "signal 9".to_owned());
        let mut inputs = vec![Input::WakeAll, Input::Event(Event::Caught { fault, evidence: call })];
        inputs.extend([Input::Dispatch, Input::Event(Event::Exited { node, status, why: None })]);
        if let Some(files) = files {
            inputs.extend([Input::Dispatch, Input::Event(Event::Damaged { fault, node, files, synced: [].into() })]);
        }
        inputs.push(Input::NewExecutor);
        inputs.into_iter().map(|input| TimedInput { now_ns, input }).collect()
    }
}

impl Conductor<'_> {
    /// The time of its latest input, in ns.
    pub(crate) fn now_ns(&self) -> u64 {
        self.now_ns
    }

    /// Makes the run end as soon as nothing is owed, and give up early. What is missing then proves nothing.
    pub(crate) fn hasten(&mut self, ready_us: u64) {
        self.phases.set_ends_early(true);
        (self.task.bound_ms, self.task.init_timeout_us) = (self.task.bound_ms.min(HASTY_BOUND_MS), ready_us);
    }

    /// Makes the writes after the heal the same in plans of any length.
    pub(crate) fn number_probes_alike(&mut self) {
        self.phases.number_probes_from(PROBES_FROM);
    }

    /// Gives it these times back.
    pub(crate) fn slow_down(&mut self, bound_ms: u64, ready_us: u64) {
        self.phases.set_ends_early(false);
        self.task.bound_ms = bound_ms;
        self.task.init_timeout_us = ready_us;
    }

    /// The machines of clients keep nothing, so they begin again without a new incarnation.
    pub(super) fn start_the_others(&mut self) {
        let is_starting =
            |node| self.orders.iter().any(|of| matches!(of, Order::Start { node: its, .. } if *its == node));
        for node in
            Vec::from_iter((0..self.nodes.len()).filter(|node| self.nodes[*node].is_up() && !is_starting(*node)))
        {
            self.abandon(Some(node), ("crashed", "the store crashed before it answered"));
            self.end_executions(Some(node), "the store crashed");
            let life = Life { incarnation: self.nodes[node].incarnation, seed: self.task.plan.seed };
            self.orders.push(Order::Start { node, life });
        }
        self.advance_loop();
    }
}
