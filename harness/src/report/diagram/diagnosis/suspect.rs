//! A fault that may have caused a violation: when it was in force, which nodes it hit, and why it is suspected.

use std::collections::BTreeSet;

use serde::Serialize;

use super::super::faults::FaultSpan;
use super::observations::Observations;

/// A fault that may have caused the violation.
#[derive(Clone, Debug)]
pub(crate) struct Suspect {
    pub id: u64,
    /// The fault's position in `history.faults`.
    pub position: usize,
    pub begin_ns: u64,
    /// A kill lasts until its node is ready again. `None` if the fault never ended.
    pub end_ns: Option<u64>,
    /// The nodes that the fault hit; none for a link fault.
    pub(super) nodes: BTreeSet<usize>,
    pub(super) basis: Basis,
    /// Whether the fault hit the leader, a node of the witness or one of their links.
    pub(super) is_near: bool,
}

/// Why a fault is a suspect. The strongest reason comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Basis {
    /// The smallest plan failed with the fault, and passed without it.
    Needed,
    /// The smallest failing plan has the fault.
    SmallestPlan,
    /// The trace shows that the fault hit a message of the witness.
    Trace,
    /// Only the fault's time, place and kind point to it.
    Guess,
}

impl Suspect {
    pub(super) fn new(position: usize, fault: &FaultSpan, basis: Basis, observations: &Observations) -> Self {
        let progress = observations.faults.get(&fault.id).cloned().unwrap_or_default();
        let ended_ns = fault.ended.map(|(_, ns)| ns);
        let begin_ns = match (&fault.hit_call, fault.f.as_str()) {
            (Some(hit), _) => hit.at_ns,
            // These faults may wait for a disk call, and only lose data as they complete.
            (None, "power-failure" | "crash-at-io") => ended_ns.unwrap_or(fault.begin_ns()),
            _ => fault.begin_ns(),
        };
        let end_ns = if progress.starting.is_empty() { ended_ns.map(|ns| ns.max(progress.last_op_ns)) } else { None };

        let mut nodes = progress.nodes;
        // Histories of other tools list all nodes if they don't say which one was hit.
        if fault.node.is_some() || fault.f == "power-failure" {
            nodes.extend(fault.victims());
        }
        Self { id: fault.id, position, begin_ns, end_ns, nodes, basis, is_near: false }
    }
}
