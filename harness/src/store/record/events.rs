//! The faults, starts and exits in a history, as typed events. The checker and the exports have readers of their own.
//!
//! A history may come from a stranger, so a missing or mistyped value counts as absent. `checkers/HISTORY.md` describes
//! the ops.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};

use anyhow::{Context, Result};
use serde_json::Value;
use temblor_checkers::faults::evidence::{self, CrashEvidence};
use temblor_checkers::faults::{FaultKind, FaultOp};
use temblor_checkers::op::Kind;

use crate::store::export::moments::Op;
use crate::store::history::History;

/// The ops of nodes that are events, by their `f`.
const NODE_OPS: [(&str, Change); 5] = [
    ("start", Change::Start),
    ("process-start", Change::DaemonStart),
    ("exit", Change::Exit),
    ("process-exit", Change::DaemonExit),
    ("forbidden-line", Change::ForbiddenLine),
];

/// One op of a history.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    Fault(FaultEvent),
    Node(NodeEvent),
    /// The nemesis begins or ends the healing of all faults.
    Heal {
        time_ns: u64,
    },
    /// The end of the run. `errors` has the last error of each node that did not serve.
    Drained {
        time_ns: u64,
        errors: BTreeMap<String, String>,
    },
}

/// An op of a fault, or of one of its steps. Only the `FaultTimeline` knows whether a completion ends the fault.
#[derive(Clone, Debug)]
pub(crate) struct FaultEvent {
    pub time_ns: u64,
    pub kind: Kind,
    pub op: Box<FaultOp>,
    /// Whether a power failure or a crash at a disk call has killed a node.
    pub has_killed: bool,
    /// The file of the disk call that the fault hit. For a rename, this is the new name.
    pub hit_file: Option<String>,
    /// What a power failure took from each file, as the disk has recorded it.
    pub lost_files: Vec<Value>,
}

impl FaultEvent {
    /// Whether the op shows that its fault had an effect. A `resume` succeeds also after a pause that stopped nothing.
    pub(crate) fn shows_effect(&self) -> bool {
        self.kind == Kind::Ok && self.op.kind().is_fault()
    }
}

/// A start, an exit or a forbidden line of a node or of one of its daemons.
#[derive(Clone, Debug)]
pub(crate) struct NodeEvent {
    pub index: u64,
    pub time_ns: u64,
    pub node: String,
    pub change: Change,
    /// The daemon that the event is about, on a real system.
    pub daemon: Option<String>,
    /// The exit status: `code 1`, `signal 6`.
    pub status: Option<String>,
    /// The forbidden lines of the log.
    pub lines: Vec<String>,
}

/// The kinds of [`NodeEvent`]s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Start,
    DaemonStart,
    Exit,
    DaemonExit,
    ForbiddenLine,
}

/// Reads the events of a history, in its order.
pub(crate) fn read(history: &History) -> Result<Vec<Event>> {
    let node_ops = NODE_OPS.map(|(name, _)| format!("\"f\":\"{name}\""));
    let mut events = Vec::new();
    for line in BufReader::new(history.bytes()?).lines() {
        let line = line.with_context(|| history.failed())?;
        // Most lines are requests, and parsing them all would take as long as judging them.
        let may_be_event = line.contains("\"nemesis\"") || node_ops.iter().any(|op| line.contains(op));
        if may_be_event && let Ok(op) = serde_json::from_str::<Value>(&line) {
            events.extend(event(&Op::of(&op)));
        }
    }
    Ok(events)
}

/// The events of the nemesis among these, without the heal and the drain.
pub(crate) fn faults(events: &[Event]) -> impl DoubleEndedIterator<Item = &FaultEvent> {
    events.iter().filter_map(|event| match event {
        Event::Fault(fault) => Some(fault),
        _ => None,
    })
}

fn event(op: &Op) -> Option<Event> {
    let value = &op.value;
    if let Some((kind, fault)) = op.fault() {
        return Some(nemesis_event(op.time, kind, fault, value));
    }

    Some(Event::Node(NodeEvent {
        index: op.index,
        time_ns: op.time,
        node: text(&op.process)?,
        change: NODE_OPS.iter().find(|(known, _)| *known == op.f)?.1,
        daemon: text(&value["process"]),
        status: text(&value["status"]),
        lines: value["lines"].as_array().into_iter().flatten().filter_map(text).collect(),
    }))
}

fn nemesis_event(time_ns: u64, kind: Kind, op: FaultOp, value: &Value) -> Event {
    if op.kind() == FaultKind::Heal {
        return Event::Heal { time_ns };
    }
    if op.f == "drained" {
        let errors = value["errors"].as_object().into_iter().flatten();
        let errors = errors.filter_map(|(node, error)| Some((node.clone(), text(error)?))).collect();
        return Event::Drained { time_ns, errors };
    }

    let crash: CrashEvidence = evidence::read(value);
    Event::Fault(FaultEvent {
        time_ns,
        kind,
        op: Box::new(op),
        has_killed: crash.kills > Some(0),
        hit_file: hit_file(&value["at"]),
        lost_files: crash.files.unwrap_or_default(),
    })
}

fn hit_file(call: &Value) -> Option<String> {
    call.is_object().then(|| text(&call["to"]).or_else(|| text(&call["file"])).unwrap_or_default())
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}
