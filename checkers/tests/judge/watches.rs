//! Changes, watches and listings at random. A line takes 1 ms.

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::judge::clients::{Turn, agree, runs};

fn ask(turn: &Turn) -> (&'static str, Value) {
    let [a, b, c, _] = turn.numbers;
    match turn.pick % 8 {
        0..=1 => ("put", json!({ "key": a / 3, "value": b % 3 })),
        2 => ("remove", json!({ "key": a / 3 })),
        3 => ("list", json!({})),
        _ => ("watch", json!({ "watcher": a / 4, "from": b / 2 * 2, "open": c == 0 })),
    }
}

fn answer(turn: &Turn, f: &'static str, value: &mut Value) {
    let [a, b, c, d] = turn.numbers;
    let event = |revision: i64, of: i64| json!([revision, of / 3, (of < 4).then_some(of % 3)]);
    match (f, turn.pick / 7 % 6) {
        ("remove", 0) => value["revision"] = Value::Null,
        ("put" | "remove", _) => value["revision"] = json!(a + b / 2),
        ("list", count) => {
            let entries = [[0, b % 3], [1, c % 3]];
            value["listing"] = json!({ "revision": a + d, "entries": entries[..usize::from(count % 3)] });
        }
        (_, 0) => value["changes"] = json!({ "compacted": a }),
        (_, count) => {
            let events = [event(a, b), event(a + c - 1 + i64::from(a == 0), d)];
            value["changes"] = json!({ "events": events[..usize::from(count.saturating_sub(3))] });
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(1000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn on_any_changes_and_watches_every_checker_agrees_with_its_twin(run in runs()) {
        agree(&run, ask, answer)?;
    }
}
