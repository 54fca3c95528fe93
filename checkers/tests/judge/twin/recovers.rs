//! Recovers: each correct node whose last restart has no `ok`, and a system that served only before the heal.

use temblor_checkers::op::Kind;

use super::Past;
use super::past::{f, node};
use super::requests::{healed, requests};

pub(crate) fn recovers(past: &Past, drained: Kind) -> usize {
    let Some(healed) = healed(past).filter(|_| drained == Kind::Ok) else { return 0 };
    let is_unready = |node: &u16| past.correct(*node) && past.is_unready(*node);
    let (before, after): (Vec<_>, Vec<_>) = requests(past).into_iter().partition(|request| request.asked < healed);
    let has_stopped =
        before.iter().any(|of| of.ok().is_some()) && !after.is_empty() && after.iter().all(|of| of.ok().is_none());
    past.nodes().into_iter().filter(is_unready).count() + usize::from(has_stopped)
}

/// The nodes with a daemon that exits after the time to settle, unless some node has an excuse.
pub(crate) fn exiting(past: &Past, settle_ns: u64) -> usize {
    let is_whole = past.nodes().into_iter().all(|p| past.correct(p) && !past.is_impaired(p, past.ops.len()));
    let Some(healed) = healed(past).filter(|_| is_whole) else { return 0 };
    let late = past.at(|op| f(op) == "process-exit" && op.time > past.ops[healed].time + settle_ns);
    past.nodes().into_iter().filter(|p| late.iter().any(|at| node(&past.ops[*at]) == Some(*p))).count()
}
