//! Removes pairs of entries that can only be removed together.
//!
//! We can't remove a rule from a chain of rules, because the next one would wait for ever. But the next one can take
//! its place. Also, an operation may be needed only because of some fault, and the fault only because of the operation.

use super::Shrinker;
use super::aim::attempt_aimed;
use super::removal::consistent;
use crate::plan::{Operation, Plan, Rule};

/// The largest plan, in entries, that is searched for pairs.
const ENTRIES_MAX: usize = 12;

/// Removes pairs of entries that can only go together.
pub fn remove_pairs(shrinker: &mut Shrinker<'_>) {
    shorten_chains(shrinker);
    let mut second = entries(&shrinker.best);
    while second > 0 && entries(&shrinker.best) <= ENTRIES_MAX {
        second -= 1;
        // After a removal, the next round checks the remaining pairs again.
        let is_accepted = (0..=second).any(|first| {
            let candidate = without(&shrinker.best, (first, second));
            attempt_aimed(shrinker, candidate)
        });
        if is_accepted {
            second = second.min(entries(&shrinker.best));
        }
    }
}

/// Removes single entries, and single rules from chains.
pub fn remove_singles(shrinker: &mut Shrinker<'_>) {
    shorten_chains(shrinker);
    let mut at = entries(&shrinker.best);
    while at > 0 {
        at -= 1;
        let candidate = without(&shrinker.best, (at, at));
        shrinker.attempt(candidate);
        at = at.min(entries(&shrinker.best));
    }
}

/// Replaces rules of chains by their successors.
fn shorten_chains(shrinker: &mut Shrinker<'_>) {
    let mut at = 0;
    while at < shrinker.best.rules.len() {
        let shorter = shortened(&shrinker.best, at);
        if !attempt_aimed(shrinker, shorter) {
            at += 1;
        }
    }
}

/// The plan without the entry that this rule reacts to, with the rule in its place.
fn shortened(plan: &Plan, at: usize) -> Plan {
    let mut plan = plan.clone();
    let Rule { on_deliver: trigger, node, broadcast } = plan.rules[at].clone();
    if let Some(earlier) = plan.rules.iter().position(|rule| rule.broadcast == trigger) {
        plan.rules[at].on_deliver = plan.rules[earlier].on_deliver;
        plan.rules.remove(earlier);
    } else if let Some(root) = plan.operations.iter().position(|operation| operation.number == trigger) {
        plan.operations[root] = Operation::broadcast(plan.operations[root].when.clone(), node, broadcast);
        plan.rules.remove(at);
    }
    plan.rules.iter_mut().filter(|rule| rule.on_deliver == trigger).for_each(|rule| rule.on_deliver = broadcast);
    consistent(plan)
}

/// The number of operations, rules and faults.
pub fn entries(plan: &Plan) -> usize {
    plan.operations.len() + plan.rules.len() + plan.faults.len()
}

/// The plan without two entries, numbered through operations, rules and faults.
fn without(plan: &Plan, (first, second): (usize, usize)) -> Plan {
    let mut at = 0;
    let mut stays = || {
        at += 1;
        at - 1 != first && at - 1 != second
    };
    let mut plan = plan.clone();
    plan.operations.retain(|_| stays());
    plan.rules.retain(|_| stays());
    plan.faults.retain(|_| stays());
    consistent(plan)
}
