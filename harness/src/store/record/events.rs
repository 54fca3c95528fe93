//! The faults, starts and exits in a history, as typed events. The checker and the exports have readers of their own.
//!
//! A history may come from a stranger, so a missing or mistyped value counts as absent. `checkers/HISTORY.md` describes the ops.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};

use anyhow::{Context, Result};
use serde_json::Value;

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

/// The beginning or the end of a fault, or of another action of the nemesis such as a restart.
#[derive(Clone, Debug)]
pub(crate) struct FaultEvent {
    pub time_ns: u64,
    /// The op's `f`: `kill`, `partition`, `restart`.
    pub name: String,
    pub stage: Stage,
    /// The id of the fault in the plan.
    pub id: Option<u64>,
    /// The node that it acts on, if that is a single one.
    pub node: Option<String>,
    /// The id of the fault that this action undoes.
    pub undoes: Option<u64>,
    /// Whether a power failure or a crash at a disk call has killed a node.
    pub has_killed: bool,
    /// The file of the disk call that it hit. For a rename, this is the new name.
    pub hit_file: Option<String>,
    /// What a power failure took from each file, as the disk has recorded it.
    pub lost_files: Vec<Value>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    Began,
    /// It has ended, and had an effect.
    TookEffect,
    /// It has ended without a known effect.
    Ended,
}

/// A change in the life of a node or of one of its daemons.
#[derive(Clone, Debug)]
pub(crate) struct NodeEvent {
    pub index: u64,
    pub time_ns: u64,
    pub node: String,
    pub change: Change,
    /// The daemon that it is about, on a real system.
    pub daemon: Option<String>,
    /// The exit status: `code 1`, `signal 6`.
    pub status: Option<String>,
    /// The forbidden lines of the log.
    pub lines: Vec<String>,
}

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
            events.extend(event(&op));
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

fn event(op: &Value) -> Option<Event> {
    let process = op["process"].as_str()?;
    let name = op["f"].as_str()?;
    let time_ns = op["time"].as_u64().unwrap_or(0);
    let value = &op["value"];
    Some(match (process, name) {
        ("nemesis", "heal") => Event::Heal { time_ns },
        ("nemesis", "drained") => {
            let errors = value["errors"].as_object().into_iter().flatten();
            let errors = errors.filter_map(|(node, error)| Some((node.clone(), text(error)?))).collect();
            Event::Drained { time_ns, errors }
        }
        ("nemesis", _) => Event::Fault(FaultEvent {
            time_ns,
            name: name.to_owned(),
            stage: stage(op),
            id: value["id"].as_u64(),
            node: text(&value["node"]),
            undoes: value["of"].as_u64(),
            has_killed: value["kills"].as_u64() > Some(0),
            hit_file: hit_file(&value["at"]),
            lost_files: value["files"].as_array().cloned().unwrap_or_default(),
        }),
        (node, _) => Event::Node(NodeEvent {
            index: op["index"].as_u64().unwrap_or(0),
            time_ns,
            node: node.to_owned(),
            change: NODE_OPS.iter().find(|(known, _)| *known == name)?.1,
            daemon: text(&value["process"]),
            status: text(&value["status"]),
            lines: value["lines"].as_array().into_iter().flatten().filter_map(text).collect(),
        }),
    })
}

fn stage(op: &Value) -> Stage {
    match op["type"].as_str() {
        Some("invoke") => Stage::Began,
        Some("ok") => Stage::TookEffect,
        _ => Stage::Ended,
    }
}

fn hit_file(call: &Value) -> Option<String> {
    call.is_object().then(|| text(&call["to"]).or_else(|| text(&call["file"])).unwrap_or_default())
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}
