//! The inputs of a conductor. It does no IO, so a new one that gets them again is in the same state, with the same history.
//!
//! That is how a run goes on from a crash point of another: its plan has one more fault, which waits for the call of that point.

use serde_json::Value;

use super::conductor::Conductor;
use super::order::{Event, Life, Order};

/// The time to settle in a hasty run, in ms.
const HASTY_BOUND_MS: u64 = 250;

/// One input, with its time in ns.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    Begin(u64),
    Event(u64, Event),
    /// One entry that is due, or all of them.
    Wake(u64),
    WakeAll(u64),
    Look(u64),
    /// The ground has taken the orders.
    Orders,
    /// The ground is a new one, on which no process runs yet.
    NewGround,
}

/// A crash at a call, as a ground would report it.
#[derive(Clone, Debug)]
pub(crate) struct CrashReport {
    pub fault: u32,
    pub node: usize,
    /// The evidence of the call, and of a loss of power.
    pub call: Value,
    pub files: Option<Vec<Value>>,
}

impl CrashReport {
    /// Its inputs at this time. The order to start the node again is left for the ground.
    pub fn inputs(self, now_ns: u64) -> Vec<Input> {
        let (Self { fault, node, call, files }, status) = (self, "signal 9".to_owned());
        let mut inputs = vec![Input::WakeAll(now_ns), Input::Event(now_ns, Event::Caught { fault, evidence: call })];
        inputs.extend([Input::Orders, Input::Event(now_ns, Event::Exited { node, status, why: None })]);
        if let Some(files) = files {
            inputs.extend([
                Input::Orders,
                Input::Event(now_ns, Event::Damaged { fault, node, files, synced: [].into() }),
            ]);
        }
        inputs.push(Input::NewGround);
        inputs
    }
}

impl Conductor<'_> {
    /// Takes inputs of the past, whose orders were carried out then. Returns how often they have cut the power.
    pub(crate) fn replay<'i>(&mut self, inputs: impl IntoIterator<Item = &'i Input>) -> u64 {
        let mut cuts = 0;
        for input in inputs {
            match *input {
                Input::Begin(now_ns) => self.begin(now_ns),
                Input::Event(now_ns, ref event) => self.react(now_ns, event.clone()),
                Input::Wake(now_ns) => _ = self.wake(now_ns),
                Input::WakeAll(now_ns) => while self.wake(now_ns) {},
                Input::Look(now_ns) => _ = self.look(now_ns),
                Input::Orders => {
                    self.excuse_executions();
                    cuts += self.orders.drain(..).filter(|order| matches!(order, Order::CutPower(_))).count() as u64;
                }
                Input::NewGround => self.start_the_others(),
            }
        }
        cuts
    }

    /// The time of its latest input, in ns.
    pub(crate) fn now_ns(&self) -> u64 {
        self.now_ns
    }

    /// Makes the run end as soon as nothing is owed, and give up early. What is missing then proves nothing.
    pub(crate) fn hasten(&mut self, ready_us: u64) {
        self.is_hasty = true;
        (self.task.bound_ms, self.task.init_timeout_us) = (self.task.bound_ms.min(HASTY_BOUND_MS), ready_us);
    }

    /// Gives it these times back.
    pub(crate) fn slow_down(&mut self, bound_ms: u64, ready_us: u64) {
        (self.is_hasty, self.task.bound_ms, self.task.init_timeout_us) = (false, bound_ms, ready_us);
    }

    /// The machines of clients keep nothing, so they begin again without a new incarnation.
    fn start_the_others(&mut self) {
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
