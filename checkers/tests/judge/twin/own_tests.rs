//! The failed executions of tests that count, and the assertions that have failed.

use serde_json::Value;
use temblor_checkers::op::{Event, Kind, Op, Process};

/// The twins, by the names of their properties.
pub(crate) type Violations = fn(&[Op]) -> u64;

pub(crate) const TWINS: [(&str, Violations); 2] = [("tests-pass", tests), ("assertions-hold", assertions)];

fn value<'a>(op: &'a Op, f: &str) -> Option<&'a Value> {
    match &op.event {
        Event::Other(other) if other.f == f => Some(&other.value),
        _ => None,
    }
}

fn tests(ops: &[Op]) -> u64 {
    let counts = |(at, op): &(usize, &Op)| {
        let Some(test) = value(op, "test").filter(|_| op.kind == Kind::Fail) else { return false };
        let is_disturbed = ops[..*at].iter().any(|op| op.process == Process::Nemesis && op.kind == Kind::Invoke);
        let passes =
            |op: &Op| op.kind == Kind::Ok && value(op, "test").is_some_and(|other| other["name"] == test["name"]);
        if is_disturbed { test["judges"] == true || test["counts"] == true } else { ops[..*at].iter().any(passes) }
    };
    ops.iter().enumerate().filter(counts).count() as u64
}

fn assertions(ops: &[Op]) -> u64 {
    let has_failed = |of: &&Value| of["kind"] == "unreachable" || of["kind"] == "always" && of["condition"] != true;
    ops.iter().filter_map(|op| value(op, "assertion")).filter(has_failed).count() as u64
}

/// Whether a fault of a node met load, second by second. Each use has its first and last second, and its server.
pub(crate) fn has_contact(uses: &[(u64, u64, u8)], (from, until, node): (u64, u64, u8)) -> bool {
    let is_used = |at: usize, second: u64| {
        let (first, last, server) = uses[at];
        server == node
            && ((first..=last).contains(&second) || at > 0 && uses[at - 1].1 == second && second + 1 == first)
    };
    (from..=until).any(|second| (0..uses.len()).any(|at| is_used(at, second)))
}
