//! One fault of the run, with the names of its nodes resolved.
//!
//! The ledger creates it when the nemesis invokes the fault, and completes it as later ops arrive. Checkers use it to
//! excuse a system, and witnesses list it as a suspect.

use serde_json::Value;

use crate::faults::evidence::CallEvidence;
use crate::faults::{CallHit, CallerResult, Effect, FaultInterval, FaultKind, FaultOp, Moment};
use crate::op::{Names, Node};
use crate::text::shortened;

/// One fault.
#[derive(Clone, Debug)]
pub(crate) struct RecordedFault {
    pub id: u64,
    /// The fault's name: `kill`, `partition`, ...
    pub f: String,
    pub kind: FaultKind,
    /// The name of an action.
    pub action: Option<String>,
    /// When the fault was requested.
    pub began: Moment,
    /// When the fault ended, if it did.
    pub ended: Option<Moment>,
    /// Whether the fault went on cutting off faulty nodes after the heal, at which it counts as ended.
    pub outlasts_heal: bool,
    /// The node that the fault hit, if it hit a single one.
    pub node: Option<Node>,
    /// The nodes that it hit, if it names several.
    pub nodes: Vec<Node>,
    /// The directed links that it hit.
    pub links: Vec<(Node, Node)>,
    /// The daemon that it hit, if it left the rest of the node alone.
    pub process: Option<String>,
    /// Whether the fault has killed a node, whatever else it was meant to do.
    pub has_killed: bool,
    /// Whether the fault was seen to have an effect, is known to have missed, or neither yet.
    pub effect: Effect,
    /// The remote call that it hit, once it has ended.
    pub hit: Option<CallHit>,
}

impl RecordedFault {
    pub(super) fn new(fault: &FaultInterval, op: &FaultOp, names: &Names) -> Self {
        Self {
            id: fault.id,
            f: fault.f.clone(),
            kind: fault.kind,
            action: fault.action.clone(),
            began: fault.began,
            ended: None,
            outlasts_heal: false,
            node: op.node.as_ref().and_then(|name| names.find(name)),
            nodes: op.nodes.iter().filter_map(|name| names.find(name)).collect(),
            links: op.all_links().filter_map(|(from, to)| names.find(from).zip(names.find(to))).collect(),
            process: op.process.as_deref().map(shortened),
            has_killed: fault.kind == FaultKind::Kill,
            effect: fault.effect,
            hit: None,
        }
    }

    /// From when the fault could have an effect, in ns.
    pub(crate) fn onset_ns(&self) -> u64 {
        self.hit.as_ref().map_or(self.began.time, |hit| hit.at_ns)
    }

    /// Whether the fault can be blamed. A pause without a proven effect may still have stopped a part of its node.
    pub(crate) fn may_have_harmed(&self) -> bool {
        self.effect != Effect::Missed || self.has_killed || self.kind == FaultKind::Pause
    }

    /// Whether the fault keeps its node from running, at least in part.
    pub(crate) fn suspends(&self) -> bool {
        matches!(self.kind, FaultKind::Pause | FaultKind::Stutter | FaultKind::PauseProcess) || self.stalls_disk()
    }

    /// Whether the fault makes its node's disk calls hang or crawl.
    pub(crate) fn stalls_disk(&self) -> bool {
        ["stall-at-io", "disk-slow"].contains(&&*self.f)
    }

    /// Whether the fault suspends its node, or makes its clock wrong.
    pub(crate) fn affects_time(&self) -> bool {
        self.suspends() || self.f.starts_with("clock-")
    }

    /// Whether a test that passes under the fault has shown something.
    pub(crate) fn had_effect(&self) -> bool {
        self.effect == Effect::Observed || self.has_killed
    }

    /// Reads the value of the fault's `ok`. A `call` waits on many links, and hits one.
    pub(super) fn narrow_to_call(&mut self, value: &Value, names: &Names) {
        if self.kind != FaultKind::Call {
            return;
        }
        let Some(CallEvidence { hit }) = CallEvidence::read(value) else { return };
        let Some(link) = names.find(&hit.from).zip(names.find(&hit.to)) else { return };

        self.links = vec![link];
        // The fault may have killed the caller. The ops of that kill only follow the fault's end, so note it now.
        self.has_killed |= hit.got == Some(CallerResult::Killed);
        self.hit = Some(hit);
    }
}
