//! Linearizability (Herlihy and Wing 1990): can the operations on one object have taken effect one after the other,
//! each at some moment between its call and its return, so that every reply is right?
//!
//! A system is linearizable if each of its objects is, so each is judged on its own. The problem is NP-complete, so
//! some histories take too long. The search has a limit; beyond it the answer is [`SearchResult::Unknown`].

pub(crate) mod alternatives;
pub mod brute_force;
mod chains;
mod clusters;
mod configuration;
pub mod core;
pub(crate) mod hashing;
pub mod operation;
mod prefixes;
mod search;
mod slots;
mod stale;
mod states;
mod texts;
mod unanswered;

use operation::{NEVER, Object, TimedOperation};
use prefixes::Prefixes;
pub use search::SearchResult;
use search::{Search, SearchMode};
use slots::WideSlots;
use states::{RegisterStates, States};

/// The budget for finding an earlier violation than a stale read that is already known.
const EARLIER_VIOLATION_BUDGET: u64 = 100_000;

/// Looks for an order of the operations on one object, within a budget. Also returns the remaining budget. A budget of
/// a hundred million takes about a second.
///
/// Most orders are found by a beam search. Operations that never returned can make a full search long, so we next use
/// each of them as often as we like, which often proves that there is no order. A register that no two operations set
/// to the same value needs no search. If one is needed and there is a plain stale read, the search only looks for an
/// earlier violation, and briefly.
pub fn search(object: &Object, operations: &[TimedOperation], budget: u64) -> (SearchResult, u64) {
    // A register whose values are each written once needs no search.
    if *object == Object::Register
        && let Some(has_order) = chains::has_order(operations)
    {
        return (
            if has_order { SearchResult::Order } else { SearchResult::Nothing(first_return_without_order(operations)) },
            budget,
        );
    }

    let stale_return = match object {
        Object::Register => stale::first_stale_return(operations, &events(operations)),
        Object::Text(_) => None,
    };
    let Some(stale_return) = stale_return else { return search_in_all_modes(object, operations, budget) };

    // The stale read proves a violation. Spend a little on looking for an earlier one.
    let share = budget.min(EARLIER_VIOLATION_BUDGET);
    match search_in_all_modes(object, operations, share) {
        (SearchResult::Nothing(position), unused) => {
            (SearchResult::Nothing(position.min(stale_return)), budget - share + unused)
        }
        (_, unused) => (SearchResult::Nothing(stale_return), budget - share + unused),
    }
}

/// Searches in one mode after the other, until one decides or the budget is used up.
fn search_in_all_modes(object: &Object, operations: &[TimedOperation], budget: u64) -> (SearchResult, u64) {
    // Each mode comes with a divisor: it gets that fraction of the remaining budget.
    let has_unanswered = operations.iter().any(|operation| !operation.returned() && !operation.action.is_read());
    let modes: &[(SearchMode, u64)] = match has_unanswered {
        true => &[(SearchMode::Beam, 2), (SearchMode::Relaxed, 2), (SearchMode::Exact, 1)],
        false => &[(SearchMode::Beam, 2), (SearchMode::Exact, 1)],
    };

    let mut remaining = budget;
    let mut merged_result = SearchResult::Unknown;
    for &(mode, divisor) in modes {
        let share = remaining / divisor;
        let (result, unused) = search_in_mode(object, operations, mode, share);
        remaining = remaining - share + unused;
        if result != SearchResult::Unknown {
            return (result, remaining);
        }
        if mode == SearchMode::Beam && *object == Object::Register {
            (merged_result, remaining) = search_merged(operations, remaining);
        }
        // If the merged search only proved that there is no order, the remaining modes may still find an earlier
        // position of the violation.
        if merged_result == SearchResult::Order {
            break;
        }
    }
    (merged_result, remaining)
}

/// Searches a register with its clusters merged, using at most half of the budget.
fn search_merged(operations: &[TimedOperation], budget: u64) -> (SearchResult, u64) {
    let merged = clusters::merge_clusters(operations);
    if merged.len() == operations.len() {
        return (SearchResult::Unknown, budget);
    }
    let share = budget / 2;
    let (result, unused) = search_in_all_modes(&Object::Register, &merged, share);
    let result = match result {
        // The merged reads may have returned at any later time, so the violation is only certain by the last return.
        SearchResult::Nothing(position) if clusters::is_exact(operations) => {
            let ends = operations.iter().filter(|operation| operation.returned()).map(|operation| operation.end);
            SearchResult::Nothing(ends.fold(position, u32::max))
        }
        SearchResult::Nothing(_) => SearchResult::Unknown,
        result => result,
    };
    (result, budget - share + unused)
}

/// The first return by which there was no order. The operations must have none, and must write each value only once.
fn first_return_without_order(operations: &[TimedOperation]) -> u32 {
    let mut ends: Vec<u32> = operations.iter().map(|operation| operation.end).filter(|end| *end != NEVER).collect();
    ends.sort_unstable();
    let at = ends.partition_point(|end| chains::has_order(&core::until(operations, *end)) == Some(true));
    ends.get(at).copied().unwrap_or_default()
}

fn search_in_mode(
    object: &Object,
    operations: &[TimedOperation],
    mode: SearchMode,
    budget: u64,
) -> (SearchResult, u64) {
    match object {
        Object::Register => run_search(RegisterStates::of(operations), operations, mode, budget),
        Object::Text(texts) => {
            let (states, operations) = Prefixes::of(operations, texts);
            run_search(states, &operations, mode, budget)
        }
    }
}

/// Runs a search with the smallest type of slot set that fits. Most objects have at most 64 open operations at a time,
/// so a set of them fits into one number.
fn run_search(
    states: impl States,
    operations: &[TimedOperation],
    mode: SearchMode,
    budget: u64,
) -> (SearchResult, u64) {
    let events = events(operations);

    // Find the most operations that are open at once. An odd event is a return.
    let mut open = 0_usize;
    let mut open_max = 0;
    for event in events.iter().filter(|event| **event != NEVER) {
        if event & 1 == 1 {
            open -= 1;
        } else if operations[*event as usize >> 1].returned() {
            open += 1;
            open_max = open_max.max(open);
        }
    }
    match open_max {
        0..=64 => Search::<_, u64>::new(states, operations, mode, budget).run(&events),
        _ => Search::<_, WideSlots>::new(states, operations, mode, budget).run(&events),
    }
}

/// The events by position: twice the operation's number for its call, plus one for its return, [`NEVER`] for no event.
fn events(operations: &[TimedOperation]) -> Vec<u32> {
    let ends = |operation: &TimedOperation| [operation.call, operation.end];
    let last = operations.iter().flat_map(ends).filter(|position| *position != NEVER).max();
    let mut events = vec![NEVER; last.map_or(0, |last| last as usize + 1)];
    for (at, operation) in operations.iter().enumerate() {
        events[operation.call as usize] = 2 * at as u32;
        if operation.returned() {
            events[operation.end as usize] = 2 * at as u32 + 1;
        }
    }
    events
}
