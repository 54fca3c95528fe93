//! Writes the ops of faults, from the types that the readers of a history share.

use serde::Serialize;
use serde_json::{Map, Value};
use temblor_checkers::faults::FaultOp;
use temblor_checkers::faults::evidence::CrashEvidence;
use temblor_checkers::status::ProcessStatus;
use temblor_workloads::faults::{class_of, name_of};
use temblor_workloads::plan::{Fault, Kind};

use super::context::{Context, Notice};
use super::running::FaultStatus;
use crate::run::recorder::Type;

/// An op whose `invoke` is in the history.
#[derive(Debug)]
pub(super) struct OpenOp {
    /// The fields that the `invoke` and the completion share.
    pub fields: Box<FaultOp>,
    /// Whether the completion has been recorded.
    is_complete: bool,
}

/// What became of a fault that was applied.
#[derive(Debug)]
pub(super) enum Effect {
    /// The evidence shows an effect.
    Observed,
    /// The evidence shows no effect.
    Unseen,
    /// The fault missed, for this reason.
    Missed(String),
}

impl OpenOp {
    pub(crate) fn invoke(op: FaultOp, cx: &mut Context<'_>) -> Self {
        record(Type::Invoke, &op, (), cx);
        Self { fields: Box::new(op), is_complete: false }
    }

    /// Records the completion.
    pub(crate) fn complete(&mut self, effect: Effect, evidence: impl Serialize, cx: &mut Context<'_>) {
        assert!(!self.is_complete, "an op completes once: {:?}", self.fields);
        self.is_complete = true;

        let (kind, reason) = match &effect {
            Effect::Observed => (Type::Ok, None),
            Effect::Unseen => (Type::Info, None),
            Effect::Missed(reason) => (Type::Info, Some(reason.as_str())),
        };
        cx.recorder.fault(kind, &self.fields, to_value(evidence), reason);
    }

    /// Records the completion, and ends the fault. The conductor is told that the system may lose data as it recovers.
    pub(crate) fn conclude(&mut self, effect: Effect, evidence: impl Serialize, cx: &mut Context<'_>) -> FaultStatus {
        self.complete(effect, evidence, cx);
        cx.notify(Notice::Disruption);
        FaultStatus::Ended
    }

    /// Records that the fault was not applied.
    pub(crate) fn fail(self, reason: &str, cx: &mut Context<'_>) {
        cx.recorder.fault(Type::Fail, &self.fields, Value::Null, Some(reason));
    }
}

impl Effect {
    /// `Observed` if the evidence shows an effect.
    pub(crate) fn observed_if(is_seen: bool) -> Self {
        if is_seen { Self::Observed } else { Self::Unseen }
    }
}

/// The op of a fault, without its nodes or links.
pub(super) fn of(fault: &Fault) -> FaultOp {
    let mut op = FaultOp::new(name_of(&fault.fault), fault.id.into(), class_of(&fault.fault));
    op.on = fault.on.as_ref().filter(|aim| !aim.role.is_empty()).map(ToString::to_string);
    if let Kind::Action { name, .. } = &fault.fault {
        op.action = Some(name.clone());
    }
    op
}

/// The op of a fault of one node.
pub(super) fn at_node(fault: &Fault, node: &str) -> FaultOp {
    let mut op = of(fault);
    op.node = Some(node.to_owned());
    op
}

/// The fields of a fault in its plan. Those that say where it acts are left out, because its op has the actual place.
pub(super) fn settings(kind: &Kind) -> Map<String, Value> {
    let Value::Object(mut settings) = to_value(kind)[name_of(kind)].take() else { return Map::new() };
    settings.retain(|key, _| !["node", "at", "cut", "links", "around_leader", "frames"].contains(&key.as_str()));
    settings
}

/// Records a line that no [`OpenOp`] follows, such as a step of a fault.
pub(super) fn record(kind: Type, op: &FaultOp, evidence: impl Serialize, cx: &mut Context<'_>) {
    cx.recorder.fault(kind, op, to_value(evidence), None);
}

/// Records that the fault with this id kills a node, as one of its steps.
pub(super) fn invoke_kill(id: u32, node: usize, cx: &mut Context<'_>) {
    record(Type::Invoke, &FaultOp::step("kill", id.into(), Some("kill"), cx.name(node)), (), cx);
}

/// Records that a node has died of a kill that was a step of the fault with this id.
pub(super) fn complete_kill(id: u32, node: usize, status: ProcessStatus, cx: &mut Context<'_>) {
    let evidence = CrashEvidence { status: Some(status.to_string()), ..CrashEvidence::default() };
    record(Type::Ok, &FaultOp::step("kill", id.into(), Some("kill"), cx.name(node)), evidence, cx);
}

/// Records that the fault with this id has given a node a reason to stop.
pub(super) fn record_impairment(id: u32, node: usize, cx: &mut Context<'_>) {
    record(Type::Info, &FaultOp::step("impaired", id.into(), None, cx.name(node)), (), cx);
}

pub(super) fn to_value(data: impl Serialize) -> Value {
    serde_json::to_value(data).expect("faults and their evidence are plain data")
}
