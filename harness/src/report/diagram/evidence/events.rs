//! Collects the named log events near a witness, such as snapshots and compactions. For each node and name, it keeps
//! the event nearest to each step.

use std::collections::BTreeMap;

use temblor_checkers::op::{Node, Op, Other};
use temblor_checkers::steps::Actor;
use temblor_checkers::verdict::Witness;

use super::{OpMeaning, RelevantOp};
use crate::host::text::{clipped, harmless};

/// Events further from a step are left out, ns.
const NEAR_NS: u64 = 3_000_000_000;
/// The most events to keep.
const EVENTS_MAX: usize = 1_024;
/// The greatest width of a name, in columns.
const NAME_MAX: usize = 32;

/// The events that have been read so far.
#[derive(Debug)]
pub(super) struct Events {
    /// The times of the steps of nodes and clients, ns.
    step_times_ns: Vec<u64>,
    /// The line and time of an event, by node, name and the time of the step.
    nearest: BTreeMap<(usize, String, u64), (u64, u64)>,
}

impl Events {
    pub(super) fn of(witness: &Witness) -> Self {
        let steps = witness.steps.iter().filter(|step| step.actor() != Actor::Nemesis);
        Self { step_times_ns: steps.map(|step| step.time).collect(), nearest: BTreeMap::new() }
    }

    /// Records an `event` op, if it is the nearest to a step so far.
    pub(super) fn record(&mut self, op: &Op, node: Node, event: &Other) {
        let Some(name) = event.value["name"].as_str() else { return };
        let Some(&step_ns) = self.step_times_ns.iter().min_by_key(|step_ns| step_ns.abs_diff(op.time)) else { return };
        if step_ns.abs_diff(op.time) > NEAR_NS || self.nearest.len() >= EVENTS_MAX {
            return;
        }

        let key = (node.at(), clipped(&harmless(name), NAME_MAX), step_ns);
        let (nearest_line, nearest_ns) = self.nearest.entry(key).or_insert((op.index, op.time));
        if op.time.abs_diff(step_ns) < nearest_ns.abs_diff(step_ns) {
            *nearest_line = op.index;
            *nearest_ns = op.time;
        }
    }

    /// The events, each with its name as its meaning.
    pub(super) fn into_ops(self) -> impl Iterator<Item = RelevantOp> {
        let op = |((node, name, _), (index, time))| RelevantOp {
            index,
            time,
            node: Some(node),
            what: OpMeaning::Other(name),
        };
        self.nearest.into_iter().map(op)
    }
}
