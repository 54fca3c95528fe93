//! Describes an op for a step of a witness: a client's request, its reply, or a node's part in an election.

use serde_json::Value;

use crate::op::{ERROR_CODE, Kind, Other};
use crate::text::shortened;

/// How many fields of a request a step shows.
const MAX_FIELDS: usize = 6;

/// A client's op as a verb phrase.
pub(crate) fn of_client(kind: Kind, other: &Other) -> String {
    let Other { f, value } = other;
    let json = |name: &str| shortened(&value.get(name).unwrap_or(&Value::Null).to_string());
    let node = value.get("node").and_then(Value::as_str).unwrap_or("a node");
    let Some((invocation, what)) = describe_known_request(other, node, json) else {
        return of_any_request(kind, other);
    };
    match (kind, f.as_str()) {
        (Kind::Invoke, _) => invocation,
        (Kind::Ok, "scan") => format!("scans {node}"),
        (Kind::Ok, "read") => format!("reads {node}"),
        (Kind::Ok, "balances") => format!("reads the balances at {node}"),
        (Kind::Ok, "dequeue") if value["value"].is_null() => format!("finds the queue empty at {node}"),
        (Kind::Ok, "dequeue") => format!("dequeues {} at {node}", json("value")),
        (Kind::Ok, "drain") => format!("drains the queue at {node}"),
        (Kind::Ok, "poll") => format!("polls {node}: {}", json("msgs")),
        (Kind::Ok, "list_committed_offsets") => format!("gets committed offsets from {node}: {}", json("offsets")),
        (Kind::Ok, "send") => format!("gets ok from {node} for {what}, offset {}", json("offset")),
        (Kind::Ok, "acquire") => format!("gets {what} from {node} with token {}", json("token")),
        (Kind::Ok, "load") => format!("loads {} from {what} at {node}", json("value")),
        (Kind::Ok, "put" | "remove") => format!("gets revision {} from {node} for {what}", json("revision")),
        (Kind::Ok, "list") => format!("lists {node}: {}", json("listing")),
        (Kind::Ok, "watch") => format!("gets {} from {node} as {what}", revisions(&value["changes"]["events"])),
        (Kind::Ok, _) => format!("gets ok from {node} for {what}"),
        (Kind::Fail, _) => format!("gets a refusal from {node} for {what}"),
        (Kind::Info, _) => format!("gets no reply from {node} about {what}"),
    }
}

/// A node's op that begins, shows or ends its leadership, as a verb phrase.
pub(crate) fn of_election(Other { f, value }: &Other) -> Option<String> {
    let term = value["term"].as_u64().map_or(String::new(), |term| format!(" in term {term}"));
    Some(match (f.as_str(), value["leader"].as_str()) {
        ("follows" | "steps-down", Some(leader)) => format!("follows {}{term}", shortened(leader)),
        ("steps-down", None) => format!("steps down{term}"),
        ("leader", _) => format!("leads{term}"),
        ("works", _) => format!("works as the leader{term}"),
        ("exit" | "process-exit", _) => "exits".to_owned(),
        (crate::logs::CUT, _) => "ends its log".to_owned(),
        _ => return None,
    })
}

/// Two phrases for a known request: its invocation (`asks n1 to add 5`), and how its reply refers to it (`5`). `json`
/// formats a field of the op's value.
fn describe_known_request(
    Other { f, value }: &Other,
    node: &str,
    json: impl Fn(&str) -> String,
) -> Option<(String, String)> {
    Some(match f.as_str() {
        "add" => {
            let what = json(if value.get("element").is_some() { "element" } else { "delta" });
            (format!("asks {node} to add {what}"), what)
        }
        "send" => {
            let what = format!("{} in log {}", json("msg"), json("key"));
            (format!("asks {node} to put {what}"), what)
        }
        "poll" => (format!("polls {node} from {}", json("offsets")), "its poll".to_owned()),
        "commit_offsets" => (format!("asks {node} to commit {}", json("offsets")), json("offsets")),
        "list_committed_offsets" => (format!("asks {node} for the committed offsets"), "committed offsets".to_owned()),
        "acquire" => (format!("asks {node} for lock {}", json("key")), format!("lock {}", json("key"))),
        "release" => {
            let what = format!("lock {} with token {}", json("key"), json("token"));
            (format!("releases {what} at {node}"), format!("the release of {what}"))
        }
        "renew" => {
            let what = format!("lock {} with token {}", json("key"), json("token"));
            (format!("renews {what} at {node}"), format!("the renewal of {what}"))
        }
        "load" => (format!("asks {node} for resource {}", json("key")), format!("resource {}", json("key"))),
        "store" => {
            let what = format!("{} in resource {} with token {}", json("value"), json("key"), json("token"));
            (format!("asks {node} to store {what}"), what)
        }
        "put" => {
            let what = format!("key {} = {}", json("key"), json("value"));
            (format!("asks {node} to put {what}"), what)
        }
        "remove" | "delete" => {
            (format!("asks {node} to {f} key {}", json("key")), format!("the removal of key {}", json("key")))
        }
        "list" => (format!("asks {node} for a listing"), "its listing".to_owned()),
        "watch" => {
            let what = format!("watcher {}", json("watcher"));
            (format!("watches {node} from revision {} as {what}", json("from")), what)
        }
        "transfer" => {
            let what = format!("{} from account {} to {}", json("amount"), json("from"), json("to"));
            (format!("asks {node} to transfer {what}"), what)
        }
        "balances" => (format!("asks {node} for the balances"), "the balances".to_owned()),
        "batch" if value["writes"].is_array() => {
            (format!("asks {node} to write {}", json("writes")), "its batch".to_owned())
        }
        "scan"
            if value
                .as_object()
                .is_some_and(|fields| fields.keys().all(|name| name == "node" || name == "entries")) =>
        {
            (format!("asks {node} to scan"), "its scan".to_owned())
        }
        "enqueue" => (format!("asks {node} to enqueue {}", json("value")), json("value")),
        "read" | "echo" | "generate" | "dequeue" | "drain" => (format!("asks {node} to {f}"), format!("its {f}")),
        _ => return None,
    })
}

/// Describes a request that has no wording of its own: `asks n1: transfer amount 3, from 0, to 1`.
pub(crate) fn of_any_request(kind: Kind, Other { f, value }: &Other) -> String {
    let node = value.get("node").and_then(Value::as_str).unwrap_or("a node");
    let fields =
        value.as_object().into_iter().flatten().filter(|(name, _)| !["node", ERROR_CODE].contains(&name.as_str()));
    let field = |(name, value): (&String, &Value)| match shortened(&value.to_string()) {
        value if name == f => value,
        value => format!("{} {value}", shortened(name)),
    };
    let mut fields: Vec<String> = fields.take(MAX_FIELDS + 1).map(field).collect();
    fields.iter_mut().skip(MAX_FIELDS).for_each(|more| *more = "...".to_owned());
    let request = format!("{} {}", shortened(f), fields.join(", "));
    let request = request.trim_end();
    match kind {
        Kind::Invoke => format!("asks {node}: {request}"),
        Kind::Ok => format!("gets ok from {node}: {request}"),
        Kind::Fail => format!("gets a refusal from {node}: {request}"),
        Kind::Info => format!("gets no reply from {node}: {request}"),
    }
}

/// The revisions of a watch's events: `revisions 4, 5, 7`, `revisions 4, 5, 7, ..., 90`.
fn revisions(events: &Value) -> String {
    let revision = |event: &Value| shortened(&event[0].to_string());
    let joined = |events: &[Value]| events.iter().map(revision).collect::<Vec<_>>().join(", ");
    match events.as_array().map_or(&[][..], Vec::as_slice) {
        [] => "no change".to_owned(),
        [one] => format!("revision {}", revision(one)),
        all @ [.., last] if all.len() > 6 => format!("revisions {}, ..., {}", joined(&all[..4]), revision(last)),
        all => format!("revisions {}", joined(all)),
    }
}
