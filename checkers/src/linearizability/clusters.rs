//! Merges each cluster, a write and the reads of its value that all overlap, into one write.
//!
//! The end of a partition releases many clusters at once (Gibbons and Korach 1997), and the search would try each
//! subset of them. The new write lasts for the time that they have in common. Wherever it takes effect, the whole
//! cluster can, so an order of the result is one of the original.
//!
//! The converse holds too: in any order, a cluster takes effect without anything in between, beginning before its first
//! return and ending after its last call. The exception is a refused compare-and-set, which can stand in between and
//! rely on that value.

use std::collections::{BTreeMap, BTreeSet};

use super::operation::{Action, TimedOperation};

/// The operations of a register with its clusters merged, in the order of their calls. Each keeps a position of the
/// original.
pub(super) fn merge_clusters(operations: &[TimedOperation]) -> Vec<TimedOperation> {
    let mut writes: BTreeMap<u32, TimedOperation> = BTreeMap::new();
    // A value can't be merged if it is the initial one, is written twice, or occurs in a compare-and-set.
    let mut unmergeable = BTreeSet::from([0]);
    for operation in operations {
        match operation.action {
            Action::Write(value) if writes.contains_key(&value) => unmergeable.extend([value]),
            Action::Write(value) => writes.extend([(value, *operation)]),
            Action::Cas(from, to) => unmergeable.extend([from, to]),
            Action::Read(_) | Action::Differs(_) | Action::Append(_) => {}
        }
    }

    // Narrow each write to the time that it has in common with the reads of its value.
    for read in operations.iter().filter(|operation| operation.returned()) {
        if let Action::Read(value) = read.action
            && let Some(write) = writes.get_mut(&value)
        {
            write.call = write.call.max(read.call);
            write.end = write.end.min(read.end);
        }
    }

    // If no common time is left, the operations are no cluster.
    writes.retain(|value, write| write.call < write.end && !unmergeable.contains(value));
    let is_merged =
        |action| matches!(action, Action::Read(value) | Action::Write(value) if writes.contains_key(&value));
    let mut merged = Vec::from_iter(operations.iter().copied().filter(|operation| !is_merged(operation.action)));
    merged.extend(writes.values());
    merged.sort_unstable_by_key(|operation| operation.call);
    merged
}

/// Whether the merged history has an order whenever the original has one. Only a refused compare-and-set breaks that.
pub(super) fn is_exact(operations: &[TimedOperation]) -> bool {
    !operations.iter().any(|operation| matches!(operation.action, Action::Differs(_)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::linearizability::brute_force::has_order;
    use crate::linearizability::operation::{NEVER, Object, renumber};
    use crate::linearizability::{SearchResult, search};

    fn action() -> impl Strategy<Value = Action> {
        prop_oneof![
            6 => (0..3_u32).prop_map(Action::Write),
            5 => (0..3_u32).prop_map(Action::Read),
            1 => (0..3_u32).prop_map(Action::Differs),
            1 => (0..3_u32, 0..3_u32).prop_map(|(from, to)| Action::Cas(from, to)),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(quick_tier::cases(20_000)))]

        #[test]
        fn merging_keeps_the_verdict(drawn in prop::collection::vec((action(), 0..6_u32), 1..8)) {
            let timed = drawn.iter().zip(0..).map(|((action, length), nth)| TimedOperation {
                action: *action,
                call: 10 * nth,
                end: if *length == 5 { NEVER } else { 10 * (nth + length) + nth + 1 },
            });
            let mut operations = Vec::from_iter(timed);
            renumber(&mut operations);
            let before = has_order(&Object::Register, &operations).unwrap();
            let after = search(&Object::Register, &merge_clusters(&operations), 1_000_000).0 == SearchResult::Order;
            prop_assert!(before == after || before && !is_exact(&operations));
        }
    }

    #[test]
    fn a_delete_among_forty_concurrent_writes_with_their_reads_is_decided() {
        let actions = (0..=40).flat_map(|value| [Action::Write(value), Action::Read(value)]);
        let timed = actions.zip(0..).map(|(action, call)| TimedOperation { action, call, end: 100 + call });
        let mut operations = Vec::from_iter(timed);
        // The write that returns first has to take effect last.
        operations.push(TimedOperation { action: Action::Read(0), call: 200, end: 201 });
        assert_eq!(search(&Object::Register, &operations, 1_000_000).0, SearchResult::Order);
        operations.push(TimedOperation { action: Action::Read(7), call: 202, end: 203 });
        std::assert_matches!(search(&Object::Register, &operations, 1_000_000).0, SearchResult::Nothing(_));
    }
}
