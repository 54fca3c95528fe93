//! Locks at random. A line takes 1 ms.

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::judge::clients::{Turn, agree, runs};
use crate::judge::script::ERROR_CODE;

fn ask(turn: &Turn) -> (&'static str, Value) {
    let key = turn.numbers[0] / 4;
    match turn.pick % 7 {
        5..=6 => ("renew", json!({ "key": key, "token": turn.numbers[1] + 3, "lease_ms": turn.numbers[2] * 6 })),
        0..=2 => ("acquire", json!({ "key": key, "lease_ms": turn.numbers[1] * 4 })),
        _ => ("release", json!({ "key": key, "token": turn.numbers[1] + turn.numbers[2] })),
    }
}

fn answer(turn: &Turn, f: &'static str, value: &mut Value) {
    if f == "acquire" {
        value["token"] = json!(turn.numbers[0] + turn.numbers[1] + turn.numbers[2]);
    }
}

/// One lock and few tokens, so that holders often meet a refusal.
fn present(turn: &Turn) -> (&'static str, Value) {
    let f = ["acquire", "acquire", "renew", "renew", "renew", "load", "release"][usize::from(turn.pick) % 7];
    let code = [11, 20, 22, 22, 22][turn.numbers[0] as usize];
    (f, json!({ "key": 0, "token": turn.numbers[2] / 4, "lease_ms": turn.numbers[1] * 5, ERROR_CODE: code }))
}

fn update(turn: &Turn) -> (&'static str, Value) {
    let key = turn.numbers[0] / 4;
    match turn.pick % 2 {
        0 => ("load", json!({ "key": key, "token": 1 })),
        _ => ("store", json!({ "key": key, "token": 1, "value": turn.numbers[1] + 1 })),
    }
}

fn loaded(turn: &Turn, f: &'static str, value: &mut Value) {
    if f == "load" {
        value["value"] = json!(Some(turn.numbers[0]).filter(|number| *number > 1));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(1000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn on_any_requests_for_locks_every_checker_agrees_with_its_twin(run in runs()) {
        agree(&run, ask, answer)?;
    }

    #[test]
    fn on_any_refusals_of_tokens_every_checker_agrees_with_its_twin(run in runs()) {
        agree(&run, present, |_, f, value| if f == "load" { value["value"] = Value::Null })?;
    }

    #[test]
    fn after_a_lost_renewal_every_checker_agrees_with_its_twin(run in runs()) {
        let (acquire, ok, renew, info) = (0, 0, 2, 6);
        agree(&run.after(&[acquire, ok, renew, info], [0, 2, 0, 0]), present, |turn, f, value| match f {
            "acquire" => value["token"] = json!(turn.numbers[0]),
            "load" => value["value"] = Value::Null,
            _ => {}
        })?;
    }

    #[test]
    fn on_any_loads_and_stores_every_checker_agrees_with_its_twin(run in runs()) {
        agree(&run, update, loaded)?;
    }
}
