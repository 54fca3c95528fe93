//! The rule for OK: whether any line has the events that the table of properties names.

use temblor_checkers::op::{Event, Kind, Op, Process};
use temblor_checkers::table::find;

use super::Past;
use super::past::{f, field, node};

pub(crate) fn is_unfed(name: &str, past: &Past) -> bool {
    let reports = |kinds: &[&str]| past.ops.iter().any(|op| node(op).is_some() && kinds.contains(&f(op)));
    let asks = |is_meant: &dyn Fn(&Op) -> bool| {
        past.ops.iter().any(|op| matches!(op.process, Process::Client(_)) && is_meant(op))
    };
    let is_fed = match find(name).unwrap().events().as_str() {
        "deliveries" | "broadcasts and deliveries" => {
            past.ops.iter().any(|op| matches!(op.event, Event::Deliver { .. }))
                && past.messages().iter().any(|m| past.sender(*m).is_some())
        }
        "claims to lead" => {
            reports(&["leader", "follows"]) || past.ops.iter().any(|op| matches!(op.event, Event::Leader { .. }))
        }
        "terms or votes" => reports(&["term", "vote"]),
        "votes" => reports(&["vote"]),
        "log entries" => reports(&["append", "snapshot"]),
        "commits" => reports(&["commit"]),
        "requests" => asks(&|op| op.kind == Kind::Invoke),
        "operations on registers" => asks(&|op| {
            op.kind == Kind::Invoke && matches!(op.event, Event::Read { .. } | Event::Write { .. } | Event::Cas { .. })
        }),
        "reads of a counter" => !super::counters::reads(past).is_empty(),
        "reads of a set or of messages" => asks(&|op| {
            op.kind == Kind::Ok
                && f(op) == "read"
                && field(op, "messages").or(field(op, "value")).is_some_and(|it| it.is_array())
        }),
        "a start" => true,
        "`charge` requests" => asks(&|op| op.kind == Kind::Invoke && f(op) == "charge"),
        kinds => asks(&|op| kinds.contains(&format!("`{}`", f(op)))),
    };
    !is_fed
}
