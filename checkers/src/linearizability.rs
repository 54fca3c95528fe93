//! Linearizability (Herlihy and Wing 1990): can the operations on one object have taken effect one after the other, each at some
//! moment between its call and its return, so that every reply is right?
//!
//! A system is linearizable if each of its objects is, so each is judged on its own. The problem is NP-complete, so some
//! histories take too long. The search has a limit; beyond it the answer is [`SearchResult::Unknown`].

pub(crate) mod alternatives;
pub mod brute_force;
mod chains;
mod clusters;
mod configuration;
pub mod core;
pub(crate) mod hashing;
mod lost;
pub mod operation;
mod prefixes;
mod search;
mod slots;
mod stale;
mod states;
mod texts;

use operation::{NEVER, Object, TimedOperation};
use prefixes::Prefixes;
pub use search::SearchResult;
use search::{Search, SearchMode};
use slots::Many;
use states::{RegisterStates, States};

/// The effort of a search whose result is known.
const BRIEF: u64 = 100_000;

/// Looks for an order of the operations on one object, within a limited effort. Also returns the remaining effort. An effort of a
/// hundred million takes about a second.
///
/// Most orders are found by a narrow search. Operations that never returned can make the others long, so we next use each of them as
/// often as we like, which often proves that there is no order. A register that no two operations set to the same value needs no search.
/// If one is needed and there is a plain stale read, it only looks for an earlier violation, and briefly.
pub fn search(object: &Object, operations: &[TimedOperation], effort: u64) -> (SearchResult, u64) {
    if *object == Object::Register
        && let Some(has_order) = chains::has_order(operations)
    {
        return (
            if has_order { SearchResult::Order } else { SearchResult::Nothing(first_without(operations)) },
            effort,
        );
    }
    let stale = (*object == Object::Register).then(|| stale::first(operations, &events(operations))).flatten();
    let Some(stale) = stale else { return attempts(object, operations, effort) };
    let share = effort.min(BRIEF);
    match attempts(object, operations, share) {
        (SearchResult::Nothing(place), unused) => (SearchResult::Nothing(place.min(stale)), effort - share + unused),
        (_, unused) => (SearchResult::Nothing(stale), effort - share + unused),
    }
}

fn attempts(object: &Object, operations: &[TimedOperation], effort: u64) -> (SearchResult, u64) {
    let has_lost = operations.iter().any(|operation| !operation.returned() && !operation.action.is_read());
    let attempts: &[(SearchMode, u64)] = match has_lost {
        true => &[(SearchMode::Narrow, 2), (SearchMode::Generous, 2), (SearchMode::Exact, 1)],
        false => &[(SearchMode::Narrow, 2), (SearchMode::Exact, 1)],
    };
    let mut left = effort;
    let mut fallback = SearchResult::Unknown;
    for &(mode, part) in attempts {
        let share = left / part;
        let (found, unused) = attempt(object, operations, mode, share);
        left = left - share + unused;
        if found != SearchResult::Unknown {
            return (found, left);
        }
        if mode == SearchMode::Narrow && *object == Object::Register {
            (fallback, left) = attempt_merged(operations, left);
        }
        // Without an order, the remaining attempts may still find an earlier position.
        if fallback == SearchResult::Order {
            break;
        }
    }
    (fallback, left)
}

/// Searches a register with its clusters merged, using at most half of the effort.
fn attempt_merged(operations: &[TimedOperation], effort: u64) -> (SearchResult, u64) {
    let merged = clusters::merged(operations);
    if merged.len() == operations.len() {
        return (SearchResult::Unknown, effort);
    }
    let share = effort / 2;
    let (found, unused) = attempts(&Object::Register, &merged, share);
    let found = match found {
        // The merged reads may have returned at any later time.
        SearchResult::Nothing(place) if clusters::is_exact(operations) => {
            let ends = operations.iter().filter(|one| one.returned()).map(|one| one.end);
            SearchResult::Nothing(ends.fold(place, u32::max))
        }
        SearchResult::Nothing(_) => SearchResult::Unknown,
        found => found,
    };
    (found, effort - share + unused)
}

/// The first return by which there was no order, of operations that have none and whose values were written once each.
fn first_without(operations: &[TimedOperation]) -> u32 {
    let mut ends: Vec<u32> = operations.iter().map(|one| one.end).filter(|end| *end != NEVER).collect();
    ends.sort_unstable();
    let at = ends.partition_point(|end| chains::has_order(&core::until(operations, *end)) == Some(true));
    ends.get(at).copied().unwrap_or_default()
}

fn attempt(object: &Object, operations: &[TimedOperation], mode: SearchMode, effort: u64) -> (SearchResult, u64) {
    match object {
        Object::Register => with_room(RegisterStates::of(operations), operations, mode, effort),
        Object::Text(texts) => {
            let (states, operations) = Prefixes::of(operations, texts);
            with_room(states, &operations, mode, effort)
        }
    }
}

/// Most objects have at most 64 open operations at a time, so a set of them fits into one number.
fn with_room(states: impl States, operations: &[TimedOperation], mode: SearchMode, effort: u64) -> (SearchResult, u64) {
    let events = events(operations);
    let (mut open, mut most) = (0_usize, 0);
    for event in events.iter().filter(|event| **event != NEVER) {
        if event & 1 == 1 {
            open -= 1;
        } else if operations[*event as usize >> 1].returned() {
            open += 1;
            most = most.max(open);
        }
    }
    match most {
        0..=64 => Search::<_, u64>::new(states, operations, mode, effort).run(&events),
        _ => Search::<_, Many>::new(states, operations, mode, effort).run(&events),
    }
}

/// The events by position: twice the operation's number for its call, plus one for its return, [`NEVER`] for no event.
fn events(operations: &[TimedOperation]) -> Vec<u32> {
    let ends = |operation: &TimedOperation| [operation.call, operation.end];
    let last = operations.iter().flat_map(ends).filter(|place| *place != NEVER).max();
    let mut events = vec![NEVER; last.map_or(0, |last| last as usize + 1)];
    for (at, operation) in operations.iter().enumerate() {
        events[operation.call as usize] = 2 * at as u32;
        if operation.returned() {
            events[operation.end as usize] = 2 * at as u32 + 1;
        }
    }
    events
}
