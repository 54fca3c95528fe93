//! Logs to which clients append, at random.

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::judge::clients::{Turn, agree, runs};

fn ask(turn: &Turn) -> (&'static str, Value) {
    let key = ["a", "a", "b"][turn.numbers[0] as usize % 3];
    match turn.pick % 8 {
        0..=2 => ("send", json!({ "key": key, "msg": turn.numbers[1] })),
        3..=5 => ("poll", json!({ "offsets": { key: turn.numbers[1].min(turn.numbers[2]) } })),
        6 => ("commit_offsets", json!({ "offsets": { key: turn.numbers[1] } })),
        _ => ("list_committed_offsets", json!({ "keys": [key] })),
    }
}

/// Message m has offset m, most of the time, and polls return what comes next, most of the time.
fn answer(turn: &Turn, f: &'static str, value: &mut Value) {
    let is_odd = turn.pick.is_multiple_of(11);
    match f {
        "send" => value["offset"] = if is_odd { json!(turn.numbers[0]) } else { value["msg"].clone() },
        "poll" => {
            let mut offsets = turn.numbers[..usize::from(turn.pick) % 4].to_vec();
            if !is_odd {
                offsets.sort();
                offsets.dedup();
            }
            let mut pairs: Vec<[i64; 2]> = offsets.into_iter().map(|offset| [offset, offset]).collect();
            if turn.pick.is_multiple_of(13)
                && let Some(pair) = pairs.first_mut()
            {
                pair[1] = turn.numbers[3];
            }
            let keys: Vec<String> = value["offsets"].as_object().expect("it has keys").keys().cloned().collect();
            value["msgs"] = json!({ &keys[0]: pairs });
        }
        "list_committed_offsets" => {
            let key = value["keys"][0].as_str().expect("it has a key").to_owned();
            value["offsets"] = json!({ key: turn.numbers[3] });
        }
        _ => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(1000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn on_any_requests_for_logs_every_checker_agrees_with_its_twin(run in runs()) {
        agree(&run, ask, answer)?;
    }
}

#[test]
fn a_poll_may_return_a_message_unless_all_of_its_sends_were_refused() {
    use crate::judge::{random, script};

    let strict = &["polls-invent-nothing"][..];
    let of_maelstrom = &["polls-invent-nothing", "no-lost-message"][..];
    for (ends, promises, violations) in [
        ("fail", strict, 1),
        ("fail fail", strict, 1),
        ("info", strict, 0),
        ("fail info", strict, 0),
        ("fail", of_maelstrom, 0),
    ] {
        let send = r#"send n1 {"key":"a","msg":7}"#;
        let mut lines = Vec::from_iter(ends.split(' ').map(|end| format!("c1 invoke {send}\nc1 {end} {send}")));
        lines.push(r#"c2 invoke poll n1 {"offsets":{"a":0}}"#.to_owned());
        lines.push(r#"c2 ok poll n1 {"offsets":{"a":0},"msgs":{"a":[[0,7]]}}"#.to_owned());

        let ops = script::ops(&lines.join("\n"));
        let verdict = script::judge(Some(&script::header(1, promises)), &ops, &Default::default());
        assert_eq!(random::find(&verdict, strict[0]).violations, violations, "{ends} {promises:?}");
    }
}

#[test]
fn a_skip_names_the_message_of_a_correct_node() {
    use crate::judge::{random, script};

    let ops = script::ops(
        r#"n1 n2 n3 start
        c1 invoke send n1 {"key":"a","msg":30}
        c1 ok send n1 {"key":"a","msg":30,"offset":3}
        nemesis kills n1 #1
        c1 invoke send n2 {"key":"a","msg":31}
        c1 ok send n2 {"key":"a","msg":31,"offset":3}
        c1 invoke send n2 {"key":"a","msg":70}
        c1 ok send n2 {"key":"a","msg":70,"offset":7}
        c2 invoke poll n3 {"offsets":{"a":0}}
        c2 ok poll n3 {"offsets":{"a":0},"msgs":{"a":[[7,70]]}}
        nemesis ok drained"#,
    );
    let verdict = script::judge(Some(&script::header(3, &["polls-in-order"])), &ops, &Default::default());
    let witness = &random::find(&verdict, "polls-in-order").witnesses[0];
    assert_eq!(witness.sentence, r#"n3 returned offset 7 of log "a" but skipped offset 3, which holds 31"#);
}
