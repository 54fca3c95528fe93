//! Survives: every exit that no fault explains, every misdeed, and every crash or forbidden line that no disk excuses.

use temblor_checkers::op::{Event, Kind, Op};

use super::Past;
use super::past::{f, node};

pub(crate) fn survives(past: &Past) -> Vec<Option<u16>> {
    let exits = past.nodes().into_iter().flat_map(|p| past.exits(p)).filter(|(_, killed)| !killed);
    let misdeeds = past.at(|op| node(op).is_some() && ["silent", "nonsense", "flood", "breach"].contains(&f(op)));
    let is_excused = |at: &usize| {
        f(&past.ops[*at]) == "silent"
            && node(&past.ops[*at]).is_some_and(|p| past.is_impaired(p, *at) || !past.is_member(p, *at))
    };
    let count = exits.count() + misdeeds.into_iter().filter(|at| !is_excused(at)).count() + crashes(past);
    vec![None; count]
}

/// The daemons that crashed after SIGTERM, and the forbidden lines outside of a shutdown.
fn crashes(past: &Past) -> usize {
    let crashed = ["4", "5", "6", "7", "8", "11", "31"].map(|n| format!("signal {n}"));
    let crashed = [crashed, ["132", "133", "134", "135", "136", "139", "159"].map(|n| format!("code {n}"))].concat();
    let shutdowns = |p: u16| {
        past.ops.iter().enumerate().filter_map(move |(at, op)| match &op.event {
            Event::Other(other) if other.f == "shutdown" && other.value["node"] == format!("n{}", p + 1) => {
                Some((at, op.kind, &other.value))
            }
            _ => None,
        })
    };
    let of_node = |p: u16| {
        let statuses = shutdowns(p)
            .filter(|(at, ..)| !past.is_impaired(p, *at))
            .filter_map(|(.., value)| value["statuses"].as_object());
        let is_terminating =
            |line: usize| shutdowns(p).rfind(|(at, ..)| *at < line).is_some_and(|of| of.1 == Kind::Invoke);
        let lines = past.at(|op| node(op) == Some(p) && has_bad_line(op)).into_iter();
        statuses.flatten().filter(|(_, status)| crashed.iter().any(|it| *status == it)).count()
            + lines.filter(|at| !past.is_impaired(p, *at) && past.is_member(p, *at) && !is_terminating(*at)).count()
    };
    past.nodes().into_iter().map(of_node).sum()
}

fn has_bad_line(op: &Op) -> bool {
    let has_crash = matches!(&op.event, Event::Other(other) if other.value["crash"].is_string());
    f(op) == "forbidden-line" || f(op) == "process-exit" && has_crash
}

/// The lives with a crash after the first such life, in a history that is one join of one node.
pub(crate) fn crashes_in_join(past: &Past) -> usize {
    let is_crash = |op: &Op| matches!(&op.event, Event::Other(of) if of.value["crash"] == true || of.value["status"] == "signal 6");
    let incarnations = past.ops.split(|op| matches!(op.event, Event::Start { .. }) || f(op) == "process-exit");
    incarnations.filter(|incarnation| incarnation.iter().any(is_crash)).count().saturating_sub(1)
}

/// The memory errors of nodes whose disks have given them I/O errors, and nothing worse, in a history of such faults and errors.
pub(crate) fn memory_errors(past: &Past) -> usize {
    let value = |at: usize| if let Event::Other(other) = &past.ops[at].event { other.value.clone() } else { ().into() };
    let is_io_error = |impaired: &usize| {
        let fault =
            past.at(|op| op.kind == Kind::Invoke).into_iter().find(|at| value(*at)["id"] == value(*impaired)["of"]);
        fault.is_some_and(|at| ["disk-full", "fsync-error", "read-error"].contains(&f(&past.ops[at])))
    };
    let counts = |at: &usize| {
        let name = format!("n{}", node(&past.ops[*at]).unwrap() + 1);
        let mut faults = past.at(|op| f(op) == "impaired");
        faults.retain(|impaired| impaired < at && value(*impaired)["node"] == name);
        let is_memory_error = !value(*at)["memory_error"].is_null()
            || ["signal 11", "code 139"].iter().any(|it| value(*at)["status"] == *it);
        is_memory_error && faults.iter().all(is_io_error)
    };
    past.at(|op| ["exit", "process-exit", "forbidden-line"].contains(&f(op))).into_iter().filter(counts).count()
}
