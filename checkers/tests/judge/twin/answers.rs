//! Echoes and ids, asked of the whole list.

use serde_json::Value;
use temblor_checkers::op::{Event, Kind, Op, Process};

use super::Past;
use super::past::f;

fn of<'a>(op: &'a Op, f: &str, kind: Kind) -> Option<(u32, &'a Value)> {
    match (op.process, &op.event) {
        (Process::Client(client), Event::Other(other)) if other.f == f && op.kind == kind => {
            Some((client, &other.value))
        }
        _ => None,
    }
}

pub(super) fn echoes(past: &Past) -> Vec<Option<u16>> {
    let mut wrong = Vec::new();
    for (at, op) in past.ops.iter().enumerate() {
        let Some((client, heard)) = of(op, "echo", Kind::Ok) else { continue };
        let of_client = |op: &&Op| op.process == Process::Client(client) && f(op) == "echo";
        let said = past.ops[..at].iter().rev().find(of_client).and_then(|op| of(op, "echo", Kind::Invoke));
        wrong.extend(said.filter(|(_, said)| said["echo"] != heard["echo"]).map(|_| None));
    }
    wrong
}

/// Whether some request of any client had no success.
pub(super) fn availability(past: &Past) -> Vec<Option<u16>> {
    let count = |kind| past.at(|op| matches!(op.process, Process::Client(_)) && op.kind == kind).len();
    if count(Kind::Ok) < count(Kind::Invoke) { vec![None] } else { Vec::new() }
}

pub(super) fn ids(past: &Past) -> Vec<Option<u16>> {
    let ids: Vec<&Value> =
        past.ops.iter().filter_map(|op| of(op, "generate", Kind::Ok)).map(|(_, value)| &value["id"]).collect();
    (0..ids.len()).filter(|at| ids[..*at].contains(&ids[*at])).map(|_| None).collect()
}
