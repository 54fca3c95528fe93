//! Replaces the events that entries wait for by the times at which they happened.
//!
//! An entry that waits for a message, or for the end of a fault, keeps it in the plan, even if only the time matters.
//! With fixed times all entries are independent, and each can be removed.

use std::collections::BTreeMap;

use crate::plan::{Anchor, Operation, Plan, Seen, When};

/// When the entries of a plan happened in a run, us by the plan's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moments {
    /// When each request was sent, by its number.
    pub requests: BTreeMap<u64, u64>,
    /// The beginnings of faults, by their ids.
    pub faults: BTreeMap<u32, u64>,
}

/// The plan with fixed times, in three forms. The first one replaces all events, and turns rules into operations. The
/// second one keeps the triggers that count inputs. The third one keeps the events of all faults.
pub(crate) fn with_fixed_times(plan: &Plan, moments: &Moments) -> Vec<Plan> {
    // Give each operation the time at which it was sent.
    let mut with_timed_requests = plan.clone();
    let sent_at = |message: u64| moments.requests.get(&message).map(|at_us| When::AtUs(*at_us));
    for operation in &mut with_timed_requests.operations {
        operation.when = sent_at(operation.number).unwrap_or_else(|| operation.when.clone());
    }

    // A rule broadcasts in reaction to a delivery. Replace it by an operation, or drop it if it never fired.
    for rule in std::mem::take(&mut with_timed_requests.rules) {
        let reaction = |when| Operation::broadcast(when, rule.node, rule.broadcast);
        with_timed_requests.operations.extend(sent_at(rule.broadcast).map(reaction));
    }
    with_timed_requests.operations.sort_by_key(|operation| match operation.when {
        When::AtUs(at_us) => at_us,
        When::After(_) => u64::MAX,
    });

    let with_faults = |is_replaced: fn(&When) -> bool| {
        let mut plan = with_timed_requests.clone();
        for fault in plan.faults.iter_mut().filter(|fault| is_replaced(&fault.when)) {
            let began = moments.faults.get(&fault.id).map(|at_us| When::AtUs(*at_us));
            fault.when = began.unwrap_or_else(|| fault.when.clone());
        }
        plan
    };
    vec![with_faults(|_| true), with_faults(|when| !when.needs_virtual_time()), with_timed_requests]
}

/// The plan with times in place of its waits for the next event of some kind. If the end of a wait is unknown, it ends
/// at once.
pub(crate) fn without_waits(plan: &Plan, moments: &Moments) -> Plan {
    let faults = plan.faults.iter().map(|fault| (&fault.when, moments.faults.get(&fault.id)));
    let requests = plan.operations.iter().map(|operation| (&operation.when, moments.requests.get(&operation.number)));

    // All entries with the same wait saw the same event, so one of them shows when that was.
    let mut ends_us = BTreeMap::new();
    for (when, at_us) in faults.chain(requests) {
        if let Some(((wait, delay_us), at_us)) = wait_of(when).zip(at_us) {
            ends_us.entry(wait).or_insert(at_us.saturating_sub(delay_us));
        }
    }

    let fixed = |when: &When| match wait_of(when) {
        Some((wait, delay_us)) => {
            let end_us = ends_us.get(&wait).map_or(wait.from_us, |end_us| wait.from_us.max(*end_us));
            When::AtUs(end_us.saturating_add(delay_us))
        }
        None => when.clone(),
    };

    let mut timed = plan.clone();
    for (fault, original) in timed.faults.iter_mut().zip(&plan.faults) {
        fault.when = fixed(&original.when);
    }
    for (operation, original) in timed.operations.iter_mut().zip(&plan.operations) {
        operation.when = fixed(&original.when);
    }
    timed
}

/// A wait for the next `event` at `node`, or at any node.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Wait<'a> {
    event: &'a str,
    node: Option<&'a str>,
    from_us: u64,
    within_us: u64,
}

/// The wait of a trigger, and the delay after it in us.
fn wait_of(when: &When) -> Option<(Wait<'_>, u64)> {
    let When::After(Anchor { seen: Seen::Next { event, node, from_us, within_us }, delay_us }) = when else {
        return None;
    };
    Some((Wait { event, node: node.as_deref(), from_us: *from_us, within_us: *within_us }, *delay_us))
}
