//! Decides whether a promise was in force, so that a violation counts against the system.
//!
//! A promise may have a condition, such as "while a majority lives". A promise of liveness also needs the run to stay
//! within the fault model: no more faulty nodes of any role than the system tolerates, and no effective fault of the
//! kinds that the history's header lists as `beyond` the model.

use crate::header::{Condition, Header};
use crate::op::Node;
use crate::properties::majority;
use crate::property::{HistoryEnd, listed};
use crate::table::PropertyKind;
use crate::verdict::Standing;

/// Whether a promise was in force for the whole run.
pub(super) fn standing(
    name: &str,
    kind: PropertyKind,
    promised: Option<Condition>,
    header: Option<&Header>,
    end: &HistoryEnd<'_>,
) -> Standing {
    let Some(condition) = promised else { return Standing::NotPromised };
    if let Some(why) = condition_broken(condition, end) {
        return Standing::NotInForce(why);
    }

    // One violation counts even outside the model: that of `majority-serves`, if a healthy majority stopped answering,
    // and that stall was over before the run left the model. `was_violated_by` is false for other properties.
    if kind == PropertyKind::Liveness
        && let Some(header) = header
        && let Some(why) = outside_the_model(header, end)
        && !majority::was_violated_by(name, within_model_until(header, end), end)
    {
        return Standing::NotInForce(why);
    }
    Standing::Promised
}

/// Why the condition of a promise did not hold. `WhileSenderLives` and `AsStatistic` (a promise for only as many
/// messages as probability predicts) concern single messages, and are applied by the caller.
fn condition_broken(condition: Condition, end: &HistoryEnd<'_>) -> Option<String> {
    let crashed = |node: &&Node| end.ledger.nodes.get(**node).crashes > 0;
    match condition {
        Condition::Always | Condition::WhileSenderLives | Condition::AsStatistic => None,
        Condition::WhileLeaderLives => {
            let (leaders, what) = leaders(end);
            let leader = leaders.iter().find(|node| end.ledger.faulty(**node))?;
            let verb = if end.ledger.members.has_left(*leader) { "left" } else { "crashed" };
            Some(format!("{}, {what}, {verb}", end.name(*leader)))
        }
        Condition::WhileNobodyCrashes => {
            let crashed: Vec<_> = end.processes.iter().filter(crashed).map(|node| end.name(*node).to_owned()).collect();
            (!crashed.is_empty()).then(|| format!("{} crashed", listed(crashed)))
        }
        Condition::WhileMajorityLives => {
            let role = end.censuses.iter().find(|role| !role.has_majority())?;
            Some(format!("only {} of {} {} are correct", role.size - role.faulty.len(), role.size, role.nodes()))
        }
    }
}

/// The nodes that claimed to lead the highest term, and what to call them. Without a claim, the first node leads.
fn leaders(end: &HistoryEnd<'_>) -> (Vec<Node>, String) {
    match &end.ledger.highest_term_leaders {
        Some((term, leaders)) => (leaders.clone(), format!("the leader of term {term}")),
        None => (end.initial_replicas().take(1).collect(), "the leader".to_owned()),
    }
}

/// A line up to which the run was certainly within the model: no fault beyond it had begun, and none had hit a faulty
/// node. If that line is not known, the result is 0, so that no part of the run counts.
fn within_model_until(header: &Header, end: &HistoryEnd<'_>) -> u64 {
    let faults = &end.ledger.faults;
    // For each kind of fault beyond the model that had an effect, take the line of its first fault.
    let beyond = header.beyond.iter().filter(|name| faults.effects.has(name));
    let beyond = beyond.map(|name| faults.first_lines.get(name).copied().unwrap_or(0));

    // A fault that names no node, but killed one, may have hit any faulty node.
    let has_faulty = end.processes.iter().any(|node| end.ledger.faulty(*node));
    let hitting_faulty =
        faults.all().filter(|fault| fault.node.map_or(has_faulty && fault.has_killed, |node| end.ledger.faulty(node)));
    beyond.chain(hitting_faulty.map(|fault| fault.began.index)).min().unwrap_or(0)
}

/// How the run exceeded the system's fault model, if it did.
pub(in crate::judge) fn outside_the_model(header: &Header, end: &HistoryEnd<'_>) -> Option<String> {
    let names = |nodes: &[Node]| listed(nodes.iter().map(|node| end.name(*node).to_owned()).collect());

    // A census counts the faulty nodes of one role.
    if let Some(role) = end.censuses.iter().find(|role| role.is_exceeded()) {
        let verb = if role.faulty.iter().all(|node| end.ledger.members.has(*node)) { "crashed" } else { "dropped out" };
        let who = names(&role.faulty);
        let allowed = role.allowed.unwrap_or_default();
        return Some(format!("outside the model: {who} {verb}, but at most {allowed} {} may", role.nodes()));
    }

    // A node may stop after a disk error or a damaged file. If that costs the majority, no progress can be expected,
    // even if the model's limit on faulty nodes is kept.
    let has_disk_fault = |node: &Node| end.ledger.nodes.get(*node).disk_fault.is_some();
    if let Some(role) = end.censuses.iter().find(|role| role.faulty.iter().any(has_disk_fault) && !role.has_majority())
    {
        let who = names(&role.faulty);
        return Some(format!("outside the model: without {who}, no majority is left after the faults of disks"));
    }

    let untolerated_fault = header.beyond.iter().find(|class| end.ledger.faults.effects.has(class))?;
    Some(format!("outside the model: {untolerated_fault}"))
}
