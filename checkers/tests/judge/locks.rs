//! Locks at random. A line takes 1 ms.

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::judge::clients::{Turn, agree, runs};

fn ask(turn: &Turn) -> (&'static str, Value) {
    let key = turn.numbers[0] / 4;
    match turn.pick % 5 {
        0..=2 => ("acquire", json!({ "key": key, "lease_ms": turn.numbers[1] * 4 })),
        _ => ("release", json!({ "key": key, "token": turn.numbers[1] + turn.numbers[2] })),
    }
}

fn answer(turn: &Turn, f: &'static str, value: &mut Value) {
    if f == "acquire" {
        value["token"] = json!(turn.numbers[0] + turn.numbers[1] + turn.numbers[2]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn on_any_requests_for_locks_every_checker_agrees_with_its_twin(run in runs()) {
        agree(&run, ask, answer)?;
    }
}
