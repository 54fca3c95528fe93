//! Counters at random.

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::judge::clients::{Turn, agree, runs};

fn ask(turn: &Turn) -> (&'static str, Value) {
    match turn.pick % 5 {
        0..=2 => ("add", json!({ "delta": turn.numbers[0] * 3 - 4 })),
        _ => ("read", json!({})),
    }
}

fn answer(turn: &Turn, f: &'static str, value: &mut Value) {
    if f == "read" {
        value["value"] = json!(turn.numbers[0] + turn.numbers[1] - 4);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(1000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn on_any_requests_for_a_counter_every_checker_agrees_with_its_twin(run in runs()) {
        agree(&run, ask, answer)?;
    }
}
