//! Reads of whole nodes: what clients put in, and what they found.

use serde_json::Value;
use temblor_checkers::op::{Event, Kind, Process};

use super::Past;
use super::requests::{Request, binds, healed, requests};

/// Where each element was asked for or acknowledged, by which node.
fn elements<'a>(past: &Past<'a>, kind: Kind) -> Vec<(usize, u16, Value)> {
    let element = |at: usize| match (past.ops[at].process, &past.ops[at].event) {
        (Process::Client(_), Event::Request { node, message }) => Some((at, node.0, (*message).into())),
        (Process::Client(_), Event::Other(other)) if other.f == "add" => {
            let node = past.header.nodes.iter().position(|name| other.value["node"] == name.as_str());
            Some((at, node.expect("tests know nodes") as u16, other.value.get("element")?.clone()))
        }
        _ => None,
    };
    (0..past.ops.len()).filter(|at| past.ops[*at].kind == kind).filter_map(element).collect()
}

fn of(value: &Value) -> &Value {
    value.get("messages").unwrap_or(&value["value"])
}

/// The reads that were answered, with what they found.
fn answers<'a>(past: &Past<'a>) -> Vec<(Request<'a>, usize, &'a Value)> {
    let reads = requests(past).into_iter().filter(|request| request.f == "read");
    reads.filter_map(|read| read.ok().map(|(at, value)| (read.clone(), at, of(value)))).collect()
}

/// The final read of a node: where it was asked for and answered, and what it found.
pub(super) fn final_read<'a>(past: &Past<'a>, node: u16) -> Option<(usize, usize, &'a Value)> {
    let is_final = |read: &Request| read.node == node && healed(past).is_none_or(|healed| read.asked > healed);
    let reads = answers(past).into_iter().filter(|(read, ..)| is_final(read));
    reads.max_by_key(|(_, at, _)| *at).map(|(read, at, found)| (read.asked, at, found))
}

/// Whether a node did not answer a client that asked to read it after the final read.
fn overtaken(past: &Past, node: u16) -> bool {
    let Some((_, last, _)) = final_read(past, node) else { return false };
    let unanswered = |read: &Request| read.end.is_some_and(|(kind, ..)| kind != Kind::Ok) && read.asked > last;
    requests(past).iter().any(|read| read.f == "read" && read.node == node && unanswered(read))
}

/// What the final read of each correct node found, where it counts.
pub(super) fn final_reads<'a>(past: &Past<'a>) -> Vec<(usize, usize, &'a Value)> {
    let correct = past.nodes().into_iter().filter(|node| past.correct(*node) && !overtaken(past, *node));
    correct.filter_map(|node| final_read(past, node)).collect()
}

/// Whether some correct node was never read.
pub(super) fn unread(past: &Past) -> bool {
    past.nodes()
        .into_iter()
        .any(|node| past.correct(node) && (final_read(past, node).is_none() || overtaken(past, node)))
}

fn has(list: &Value, element: &Value) -> bool {
    list.as_array().is_some_and(|list| list.contains(element))
}

pub(super) fn complete(past: &Past) -> Vec<Option<u16>> {
    let (asked, acknowledged) = (elements(past, Kind::Invoke), elements(past, Kind::Ok));
    let shown = answers(past);
    let mut all: Vec<&Value> = asked.iter().chain(&acknowledged).map(|(.., element)| element).collect();
    all.sort_by_key(|element| element.to_string());
    all.dedup();
    let correct: Vec<u16> = past.nodes().into_iter().filter(|node| past.correct(*node)).collect();
    let mut missing = Vec::new();
    for element in all {
        let same = |(.., other): &&(usize, u16, Value)| other == element;
        let held = correct.iter().filter_map(|node| final_read(past, *node)).any(|(_, _, list)| has(list, element));
        let sender = acknowledged.iter().find(same).or(asked.iter().find(same)).map(|(_, node, _)| *node);
        for (read, _, list) in final_reads(past) {
            let before = |(at, ..): &(usize, u16, Value)| *at < read;
            let owed = acknowledged.iter().filter(same).any(|ack| before(ack) && binds(past, ack.1));
            let known = held
                && asked.iter().find(same).is_some_and(before)
                && shown.iter().any(|(_, at, list)| *at < read && has(list, element));
            if (owed || known) && !has(list, element) {
                missing.push(sender);
            }
        }
    }
    missing
}

pub(super) fn invented(past: &Past) -> Vec<Option<u16>> {
    let asked = elements(past, Kind::Invoke);
    let mut invented = Vec::new();
    for (_, at, list) in answers(past) {
        for element in list.as_array().into_iter().flatten() {
            let known = asked.iter().any(|(asked, _, other)| *asked < at && other == element);
            if !known && !invented.contains(&element) {
                invented.push(element);
            }
        }
    }
    vec![None; invented.len()]
}

pub(super) fn repeated(past: &Past) -> Vec<Option<u16>> {
    let mut repeated = Vec::new();
    for list in answers(past).into_iter().filter_map(|(.., list)| list.as_array()) {
        for element in list {
            let times = list.iter().filter(|other| *other == element).count();
            if times > 1 && !repeated.contains(&element) {
                repeated.push(element);
            }
        }
    }
    vec![None; repeated.len()]
}

pub(super) fn kept(past: &Past) -> Vec<Option<u16>> {
    let (acknowledged, shown) = (elements(past, Kind::Ok), answers(past));
    let mut asked: Vec<Value> = elements(past, Kind::Invoke).into_iter().map(|(.., element)| element).collect();
    asked.sort_by_key(Value::to_string);
    asked.dedup();
    let mut lost = Vec::new();
    for (read, _, list) in final_reads(past) {
        let was_read = |element: &&Value| shown.iter().any(|(_, at, list)| *at < read && has(list, element));
        let is_owed = |element: &Value| acknowledged.iter().any(|(at, _, other)| *at < read && other == element);
        lost.extend(
            asked.iter().filter(was_read).filter(|element| !is_owed(element) && !has(list, element)).map(|_| None),
        );
    }
    lost
}
