//! Applies clock faults (jumps, drift and strobes) to the nodes' wall clocks, and reports whether a node noticed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde_json::json;
use temblor_workloads::plan::{Kind, Plan};

use crate::run::inputs::Input;
use crate::testbed::clock::{Skew, WallClock};

/// The simulated wall clocks of all nodes; empty if the run can have no clock fault.
pub(super) struct Clocks {
    /// The clock of each node.
    clocks: Vec<WallClock>,
    /// The active faults by id, each with the result of applying it.
    faults: BTreeMap<u32, io::Result<()>>,
    /// The nodes that have had a fault.
    disturbed_nodes: BTreeSet<usize>,
}

impl Clocks {
    /// Creates a clock for each node if they `are_needed`, and otherwise none.
    pub(super) fn open(plan: &Plan, are_needed: bool) -> io::Result<Self> {
        let count = if are_needed { plan.nodes.len() } else { 0 };
        let clocks = (0..count).map(|_| WallClock::new()).collect::<io::Result<_>>()?;
        Ok(Self { clocks, faults: BTreeMap::new(), disturbed_nodes: BTreeSet::new() })
    }

    /// The clock of a node, if this run controls clocks.
    pub(super) fn of(&self, node: usize) -> Option<&WallClock> {
        self.clocks.get(node)
    }

    /// Begins a clock fault. Other kinds of faults are ignored.
    pub(super) fn begin(&mut self, fault: u32, node: usize, kind: &Kind) {
        let skew = match *kind {
            Kind::ClockJump { offset_us, .. } => Skew { offset_us, ..Skew::default() },
            Kind::ClockDrift { rate_ppm, .. } => Skew { rate_ppm, ..Skew::default() },
            Kind::ClockStrobe { offset_us, period_us, .. } => Skew { offset_us, period_us, ..Skew::default() },
            _ => return,
        };
        self.disturbed_nodes.insert(node);
        self.faults.insert(fault, self.clocks[node].begin(fault, skew));
    }

    /// Ends a clock fault, and returns the event with its evidence; `None` if this is not an active clock fault.
    ///
    /// The fault only counts as a hit if the node has read its clock meanwhile.
    pub(super) fn end(&mut self, fault: u32, node: usize) -> Option<Input> {
        let applied = self.faults.remove(&fault)?;
        let (evidence, has_hit) = match applied.and_then(|()| self.clocks[node].end(fault)) {
            Ok(effect) => {
                let mut evidence = json!({ "reads": effect.reads, "offset_us": effect.offset_us });
                // These programs could not be given the simulated clock.
                if effect.unreached > 0 {
                    evidence["programs_on_true_clock"] = json!(effect.unreached);
                }
                (evidence, effect.reads > 0)
            }
            Err(error) => (json!({ "reads": 0, "error": error.to_string() }), false),
        };
        Some(Input::MachineRestored { fault, evidence, has_hit })
    }

    /// The names of the nodes whose logs may have wrong times, for `run.json`.
    pub(crate) fn disturbed_nodes(&self, plan: &Plan) -> Vec<String> {
        self.disturbed_nodes.iter().map(|node| plan.nodes[*node].clone()).collect()
    }
}
