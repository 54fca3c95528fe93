//! Removes entries of a plan that can't be removed on their own. The shrinker calls this after the single removals.
//!
//! There are two cases:
//! - An operation is needed only because of some fault, and the fault only because of the operation. Both must go at
//!   once.
//! - A [`Rule`] makes a node broadcast an answer when it delivers a message. If 2 answers 1 and 3 answers 2, removing 2
//!   would remove 3 too. Instead, 3 can take the place of 2, and answer 1.

use super::Shrinker;
use super::aim::attempt_with_moved_crashes;
use super::removal::without_dangling_entries;
use crate::plan::{Operation, Plan, Rule};

/// The largest plan, in entries, that is searched for pairs.
const ENTRIES_MAX: usize = 12;

/// Removes pairs of entries that can only go together.
pub(crate) fn remove_pairs(shrinker: &mut Shrinker<'_>) {
    skip_answered_messages(shrinker);

    // Try all pairs of indices, from the end of the plan. Two equal indices remove a single entry.
    let mut second = entry_count(&shrinker.best);
    while second > 0 && entry_count(&shrinker.best) <= ENTRIES_MAX {
        second -= 1;
        let is_accepted = (0..=second).any(|first| {
            let candidate = without_entries(&shrinker.best, [first, second]);
            attempt_with_moved_crashes(shrinker, candidate)
        });
        if is_accepted {
            second = second.min(entry_count(&shrinker.best));
        }
    }
}

/// Removes single entries, including messages that a rule answers.
pub(crate) fn remove_singles(shrinker: &mut Shrinker<'_>) {
    skip_answered_messages(shrinker);
    let mut index = entry_count(&shrinker.best);
    while index > 0 {
        index -= 1;
        let candidate = without_entries(&shrinker.best, [index, index]);
        shrinker.attempt(candidate);
        index = index.min(entry_count(&shrinker.best));
    }
}

/// Tries to remove the message that each rule answers.
fn skip_answered_messages(shrinker: &mut Shrinker<'_>) {
    let mut index = 0;
    while index < shrinker.best.rules.len() {
        let shorter = without_answered_message(&shrinker.best, index);
        if !attempt_with_moved_crashes(shrinker, shorter) {
            index += 1;
        }
    }
}

/// The plan without the message that the rule at `index` answers. The rule's own message takes its place.
fn without_answered_message(plan: &Plan, index: usize) -> Plan {
    let mut plan = plan.clone();
    let Rule { on_deliver: answered, node, broadcast } = plan.rules[index].clone();

    // The answered message comes either from an earlier rule or from an operation.
    if let Some(earlier_rule) = plan.rules.iter().position(|rule| rule.broadcast == answered) {
        plan.rules[index].on_deliver = plan.rules[earlier_rule].on_deliver;
        plan.rules.remove(earlier_rule);
    } else if let Some(operation_index) = plan.operations.iter().position(|operation| operation.number == answered) {
        plan.operations[operation_index] =
            Operation::broadcast(plan.operations[operation_index].when.clone(), node, broadcast);
        plan.rules.remove(index);
    }

    // Any other answers to the removed message now answer its replacement.
    for rule in plan.rules.iter_mut().filter(|rule| rule.on_deliver == answered) {
        rule.on_deliver = broadcast;
    }
    without_dangling_entries(plan)
}

/// The number of operations, rules and faults.
pub(crate) fn entry_count(plan: &Plan) -> usize {
    plan.operations.len() + plan.rules.len() + plan.faults.len()
}

/// The plan without the entries at these indices, which count through its operations, then its rules, then its faults.
fn without_entries(plan: &Plan, removed: [usize; 2]) -> Plan {
    let mut indices = 0..;
    let mut next_stays = || indices.next().is_some_and(|index| !removed.contains(&index));

    let mut plan = plan.clone();
    plan.operations.retain(|_| next_stays());
    plan.rules.retain(|_| next_stays());
    plan.faults.retain(|_| next_stays());
    without_dangling_entries(plan)
}
