//! Finds the behaviours of a finished run: the coverage signal by which a search chooses the plans to build on.
//!
//! On a real system they are collected during the run. Otherwise they are derived here, from the order in which each
//! node started, crashed (both in the history) and received messages (in the trace).

use serde::Deserialize;

use crate::host::files::open_within;
use crate::run::coverage::behaviours::{Observed, Sequences};
use crate::runner::execution::ExecutedRun;
use crate::store::trace::{LineReader, TraceLine};

/// The most lines to read from each file.
const LINES_MAX: usize = 300_000;

/// The fields of an op that show when a node started or exited.
#[derive(Default, Deserialize)]
#[serde(default)]
struct HistoryLine {
    time: Option<u64>,
    process: serde_json::Value,
    f: String,
}

/// A start, an exit or a received message.
struct NodeEvent {
    at_ns: u64,
    /// The position of the node among the run's nodes.
    node: usize,
    /// `start`, `exit`, or the key that names the message.
    key: String,
    /// The beginning of the message, if its sender gave it no key.
    body: String,
}

/// The behaviours that a run with these nodes has shown.
pub(crate) fn observed_in(run: &ExecutedRun, nodes: &[String]) -> Observed {
    if let Some(observed) = &run.observed {
        return observed.clone();
    }

    let mut events = read_events(run, "history.jsonl", |line| parse_start_or_exit(line, nodes));
    events.extend(read_events(run, "messages.jsonl", |line| parse_arrival(line, nodes)));
    events.sort_by_key(|event| event.at_ns);

    let mut sequences = Sequences::default();
    for NodeEvent { at_ns, node, key, body } in events {
        sequences.received(at_ns, node, if key == "exit" { "crash" } else { &key }, body.as_bytes());
    }
    sequences.observed(run.record.facts().main_phase_ns.unwrap_or(0))
}

/// Parses one of the run's files, up to the first line that is unreadable or not UTF-8.
fn read_events(run: &ExecutedRun, name: &str, parse: impl Fn(&str) -> Option<NodeEvent>) -> Vec<NodeEvent> {
    let Ok(file) = open_within(run.record.path(), name) else { return Vec::new() };
    let mut reader = LineReader::new(file, u64::MAX);

    let mut events = Vec::new();
    for _ in 0..LINES_MAX {
        let Ok(Some(line)) = reader.next_line() else { break };
        let Ok(line) = std::str::from_utf8(line) else { break };
        events.extend(parse(line));
    }
    events
}

fn parse_start_or_exit(line: &str, nodes: &[String]) -> Option<NodeEvent> {
    let op: HistoryLine = serde_json::from_str(line).ok()?;
    if !["start", "exit"].contains(&&*op.f) {
        return None;
    }

    let node = nodes.iter().position(|node| op.process == **node)?;
    Some(NodeEvent { at_ns: op.time?, node, key: op.f, body: String::new() })
}

fn parse_arrival(line: &str, nodes: &[String]) -> Option<NodeEvent> {
    let line = TraceLine::<String>::parse(line.as_bytes())?;
    let receiver = line.to.text()?;
    Some(NodeEvent {
        at_ns: line.arrived_ns.number()?,
        node: nodes.iter().position(|node| node == receiver)?,
        key: line.key.text_or_empty()?.to_owned(),
        body: line.body,
    })
}
