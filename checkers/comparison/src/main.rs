//! How long two searches take for the same histories. Neither reads anything, both are given the operations on each key, and what counts is
//! processor time.

mod history;
mod register;

use std::time::Duration;

use history::HistoryShape;
use nix::time::{ClockId, clock_gettime};
use temblor_checkers::linearizability::operation::{Object, TimedOperation};
use temblor_checkers::linearizability::{SearchResult, search};

/// The effort for each key; a hundred million take about a second.
const EFFORT: u64 = 10_000_000_000;
/// The other search's time limit per key, in seconds.
const PATIENCE_S: u64 = 30;

const SHAPES: &[(&str, HistoryShape)] = &[
    ("100 keys", HistoryShape { operations: 1_000_000, keys: 100, clients: 50, values: 0, lost: 0 }),
    (
        "100 keys, 5 values, 0.1 % lost",
        HistoryShape { operations: 1_000_000, keys: 100, clients: 50, values: 5, lost: 1 },
    ),
    ("1 key, 10 clients", HistoryShape { operations: 20_000, keys: 1, clients: 10, values: 0, lost: 0 }),
    ("1 key, 20 clients", HistoryShape { operations: 20_000, keys: 1, clients: 20, values: 0, lost: 0 }),
    ("1 key, 20 clients, 5 values", HistoryShape { operations: 20_000, keys: 1, clients: 20, values: 5, lost: 0 }),
    ("1 key, 10 clients, 1 % lost", HistoryShape { operations: 10_000, keys: 1, clients: 10, values: 0, lost: 10 }),
    (
        "1 key, 10 clients, 5 values, 0.1 % lost",
        HistoryShape { operations: 10_000, keys: 1, clients: 10, values: 5, lost: 1 },
    ),
    (
        "1 key, 10 clients, 5 values, 1 % lost",
        HistoryShape { operations: 10_000, keys: 1, clients: 10, values: 5, lost: 10 },
    ),
];

fn main() {
    let only = std::env::args().nth(1).unwrap_or_default();
    let is_alone = std::env::args().nth(2).is_some();
    println!("{:<42} {:>10} {:>12} {:>14} {:>7}", "history", "operations", "temblor, ms", "porcupine, ms", "ratio");
    for (name, shape) in SHAPES.iter().filter(|(name, _)| name.contains(&only)) {
        let keys = shape.draw();
        let here = timed(|| keys.iter().all(|key| search(&Object::Register, key, EFFORT).0 == SearchResult::Order));
        let there = if is_alone { (0.0, true) } else { by_porcupine(&keys) };
        assert!(here.1, "{name}: an order that exists was not found");
        let bound = if there.1 { "" } else { ">" };
        let ratio = format!("{bound}{:.0}", there.0 / here.0);
        println!(
            "{name:<42} {:>10} {:>12.1} {:>14} {ratio:>7}",
            shape.operations,
            here.0,
            format!("{bound}{:.0}", there.0)
        );
    }
}

/// How long the other search takes, and whether it came to an end.
fn by_porcupine(keys: &[Vec<TimedOperation>]) -> (f64, bool) {
    let keys: Vec<_> = keys.iter().map(|key| register::translate(key)).collect();
    let patience = Duration::from_secs(PATIENCE_S);
    timed(|| {
        keys.iter().all(|key| match porcupine_rs::check_operations_timeout(key, patience) {
            porcupine_rs::CheckResult::Ok => true,
            porcupine_rs::CheckResult::Unknown => false,
            porcupine_rs::CheckResult::Illegal => panic!("an order that exists was not found"),
        })
    })
}

/// How many milliseconds of processor time something takes, and what comes of it.
fn timed(run: impl FnOnce() -> bool) -> (f64, bool) {
    let now = || clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID).map(Duration::from).expect("there is a clock");
    let begun = now();
    let result = run();
    ((now() - begun).as_secs_f64() * 1e3, result)
}
