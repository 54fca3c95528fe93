//! Finds the nodes that stayed down although they had to be up, and the violations that follow from that alone.
//!
//! Such a node counts as correct, so each message that it misses is a violation too. A user who expects its crash needs
//! to distinguish those violations from a loss at a healthy node. The properties are therefore judged again, as if a
//! fault had killed the node for good.

use super::Judge;
use super::evidence::Evidence;
use super::finish::finish_and_judge;
use crate::census::Census;
use crate::header::Condition;
use crate::ledger::Ledger;
use crate::ledger::nodes::CrashRecovery;
use crate::op::{Names, Node};
use crate::table::find;
use crate::verdict::{DownNodes, Judgement, PropertyVerdict, Standing};

/// The liveness properties that oblige each correct node. Their checkers need only the ledger, so they can run again.
const REQUIRE_EACH_NODE: [&str; 8] = [
    "validity",
    "agreement",
    "uniform-agreement",
    "termination",
    "reads-complete",
    "counter-sums",
    "log-complete",
    "no-lost-message",
];
/// The property that a down node excuses only if no majority is left.
const REQUIRES_MAJORITY: &str = "eventual-leadership";

/// Finds the nodes that stayed down without an excuse, and marks them as faulty in the ledger.
pub(super) fn down_nodes(
    judge: &mut Judge,
    judged: &[PropertyVerdict],
    processes: &[Node],
    names: &Names,
) -> DownNodes {
    let nodes = Vec::from_iter(processes.iter().copied().filter(|node| stays_down(*node, &judge.ledger)));

    // The nodes that crashed by themselves but serve again, each with the time of its first acknowledged write.
    let back_since_ns = processes
        .iter()
        .filter_map(|node| match judge.ledger.nodes.get(*node).crash_recovery {
            CrashRecovery::Served(at_ns) if node.at() < names.len() => Some((names.name(*node).to_owned(), at_ns)),
            _ => None,
        })
        .collect();
    if nodes.is_empty() {
        return DownNodes { back_since_ns, ..DownNodes::default() };
    }

    // Pretend that a fault killed each, and see which violations disappear.
    for node in &nodes {
        let state = judge.ledger.nodes.get_mut(*node);
        state.left_out_by_heal = true;
        state.crashes += 1;
    }
    let properties = judge.with_evidence(processes, names, |evidence| {
        let excused = judged.iter().filter(|verdict| is_violated(verdict) && is_excused(verdict, evidence));
        excused.map(|verdict| verdict.property.clone()).collect()
    });

    // The line of a node's last start, or of a later attempt to restart it.
    let last_start = |node: &Node| {
        let restart = judge.ledger.service.unready.get(node).map_or(0, |at| at.index);
        (names.name(*node).to_owned(), judge.ledger.nodes.get(*node).started.max(restart))
    };
    DownNodes { last_starts: nodes.iter().map(last_start).collect(), properties, back_since_ns }
}

fn stays_down(node: Node, ledger: &Ledger) -> bool {
    !ledger.faulty(node) && (ledger.nodes.get(node).down.is_some() || ledger.service.unready.contains_key(&node))
}

fn is_violated(verdict: &PropertyVerdict) -> bool {
    verdict.judgement == Judgement::Invalid && verdict.standing == Standing::Promised
}

/// Whether a broken promise has no violation left with this evidence.
fn is_excused(verdict: &PropertyVerdict, evidence: &Evidence<'_>) -> bool {
    let Some(checker) = find(&verdict.property) else { return false };
    let end = evidence.end;
    let has_majority = end.censuses.iter().all(Census::has_majority);
    if !REQUIRE_EACH_NODE.contains(&checker.name) {
        return checker.name == REQUIRES_MAJORITY && !has_majority;
    }

    let rejudged = finish_and_judge(checker, (checker.start)(end.fifo_gaps), evidence).verdict;
    if has_majority && verdict.promised == Some(Condition::Always) {
        // One more faulty node may exceed the model. That must not hide a loss among the healthy majority.
        return rejudged.judgement != Judgement::Invalid;
    }
    !is_violated(&rejudged)
}
