//! The search against the definition, tried out.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use temblor_checkers::linearizability::brute_force::has_order;
use temblor_checkers::linearizability::operation::{Action, Object, TimedOperation};
use temblor_checkers::linearizability::{SearchResult, search};

use crate::linearizability::aims::{AIMS, history};
use crate::linearizability::dice::Dice;

/// The number of histories of each kind if no duration is given.
const USUAL: u64 = 8_000;
/// More than any of them needs.
const EFFORT: u64 = 100_000_000;

#[test]
fn the_search_finds_an_order_where_there_is_one_and_nowhere_else() {
    let asked = std::env::var("TEMBLOR_LINEARIZE_S").ok().map(|text| text.parse().expect("a number of seconds"));
    let begun = Instant::now();
    let seed =
        asked.map_or(0, |_: u64| SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_nanos() as u64));
    let goes_on = |round: u64| {
        asked.map_or(round < quick_tier::cases(USUAL), |seconds| begun.elapsed() < Duration::from_secs(seconds))
    };
    let mut found = [[0_u64; 2]; AIMS.len()];
    let mut round = 0;
    while goes_on(round) {
        for (at, aim) in AIMS.iter().enumerate() {
            let seed = seed.wrapping_add(round * AIMS.len() as u64 + at as u64).wrapping_mul(0x2545_F491_4F6C_DD1D);
            let (object, operations) = history(aim, &mut Dice(seed));
            let expected = has_order(&object, &operations).expect("few operations are quick");
            agrees(&object, &operations, expected);
            if round % 8 == 0 {
                agrees(&object, &crowded(&operations), expected);
            }
            found[at][usize::from(expected)] += 1;
        }
        round += 1;
    }
    println!("{} histories", round * AIMS.len() as u64);
    for (aim, [without, with]) in AIMS.iter().zip(found) {
        println!("{}: {with} with an order, {without} without", aim.name);
        assert!(without > round / 100 && with > round / 100, "{}: {with} and {without}", aim.name);
    }
}

fn agrees(object: &Object, operations: &[TimedOperation], expected: bool) {
    let (found, _) = search(object, operations, EFFORT);
    let agrees = if expected { found == SearchResult::Order } else { matches!(found, SearchResult::Nothing(_)) };
    assert!(
        agrees,
        "there is {} order, and the search says {found:?}: {object:?} {operations:#?}",
        if expected { "an" } else { "no" }
    );
}

/// The same after 70 reads at once, for which one machine word is too small.
fn crowded(operations: &[TimedOperation]) -> Vec<TimedOperation> {
    let reads = (0..70).map(|at| TimedOperation { action: Action::Read(0), call: at, end: 70 + at });
    let later = |place: u32| place.saturating_add(140);
    let moved =
        operations.iter().map(|one| TimedOperation { action: one.action, call: later(one.call), end: later(one.end) });
    reads.chain(moved).collect()
}
