//! Whatever a history says, and whichever byte of it was changed: there is a verdict or an error, and no verdict becomes milder.

use expect_test::expect;
use proptest::prelude::*;
use serde_json::{Value, json};
use temblor_checkers::check::check as judge;
use temblor_checkers::header::Header;
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{Outcome, Verdict};

use crate::bad_input::{HEADER, check};

/// A run that violates a promise, and one in which a requested fault had no effect.
const JUDGED: [&str; 2] = [
    r#"{"index":1,"time":1,"process":"n1","type":"info","f":"deliver","value":17}
{"index":2,"time":2,"process":"nemesis","type":"ok","f":"drained","value":{}}
"#,
    r#"{"index":1,"time":1,"process":"n1","type":"info","f":"broadcast","value":17}
{"index":2,"time":2,"process":"n1","type":"info","f":"deliver","value":17}
{"index":3,"time":3,"process":"nemesis","type":"ok","f":"drained","value":{}}
"#,
];

const REQUESTED: &str = r#"{"format":1,"system":"fifo","nodes":["n1"],"crashes":"stop","faulty_max":1,"ok":"taken","promises":{"no-creation":"always","agreement":"while-sender-lives"},"requested":["kill"],"beyond":["link"]}"#;

fn first_line(value: &str) -> String {
    format!(r#"{{"index":0,"time":0,"process":"nemesis","type":"info","f":"run","value":{value}}}"#) + "\n"
}

/// What becomes of a history if one byte of its first line is another: errors are left out.
fn after_damage(first: &str, rest: &str, to: impl Fn(u8) -> Vec<u8>) -> Vec<(String, Verdict)> {
    let mut verdicts = Vec::new();
    for (at, byte) in first.bytes().enumerate() {
        for other in to(byte).into_iter().filter(|other| *other != byte) {
            let mut bytes = [first, rest].concat().into_bytes();
            bytes[at] = other;
            if let Ok(verdict) = judge(|| Ok(bytes.as_slice()), &Options::default()) {
                verdicts.push((String::from_utf8_lossy(&bytes[..first.len()]).into_owned(), verdict));
            }
        }
    }
    verdicts
}

#[test]
fn no_changed_byte_of_a_first_line_changes_the_verdict() {
    let header: Header = serde_json::from_str(REQUESTED).expect("it is one");
    let first = first_line(&serde_json::to_string(&header.with_checksum()).expect("it is plain data"));
    for rest in JUDGED {
        let bytes = [first.as_str(), rest].concat();
        let whole = judge(|| Ok(bytes.as_bytes()), &Options::default()).expect("it is a history");
        let to = |byte: u8| [br#"aenz0189_- ",:;{}[]\#"#, &[byte ^ 1, byte ^ 0x20, byte.wrapping_add(1)][..]].concat();
        for (damaged, verdict) in after_damage(&first, rest, to) {
            assert_eq!(verdict, whole, "{damaged}");
        }
    }
}

#[test]
fn no_changed_letter_of_a_first_line_without_a_checksum_makes_the_verdict_milder() {
    let first = first_line(REQUESTED);
    let letters = |byte: u8| if byte.is_ascii_alphabetic() { (b'a'..=b'z').collect() } else { Vec::new() };
    for (_, verdict) in after_damage(&first, JUDGED[0], letters) {
        assert_eq!(verdict.outcome, Outcome::Violation);
    }
    for (damaged, verdict) in after_damage(&first, JUDGED[1], letters) {
        assert!(matches!(verdict.outcome, Outcome::Inconclusive(_)), "{damaged}: {:?}", verdict.outcome);
    }
}

#[test]
fn a_first_line_that_was_changed_on_purpose_loses_its_checksum() {
    let header: Header = serde_json::from_str(REQUESTED).expect("it is one");
    let first = first_line(&serde_json::to_string(&header.with_checksum()).expect("it is plain data"));
    check(
        first.replace("\"always\"", "\"while-nobody-crashes\"") + JUDGED[0],
        expect![[
            r#"line 1 (byte 0): the first line was changed: its checksum is 472e619f5c7dd3c7, but its content gives 42a15d108bce6557. If you changed it yourself, remove "checksum" from it"#
        ]],
    );
    check(
        first_line(&REQUESTED.replace("requested", "requsted")) + JUDGED[0],
        expect!["line 1 (byte 0): the first line has the unknown key requsted; did you mean requested?"],
    );
    check(
        first_line(REQUESTED).replace("\"run\"", "\"ruin\"") + JUDGED[0],
        expect![[
            r#"line 1 (byte 0): the first line is damaged: it holds a header, but not as "f":"run" of the process "nemesis""#
        ]],
    );
}

/// Everything that an op may be called, with keys that its value has.
const OPS: [(&str, &[&str]); 34] = [
    ("broadcast", &["node", "message"]),
    ("deliver", &["message", "pos"]),
    ("start", &["incarnation"]),
    ("exit", &["status"]),
    ("leader", &["term"]),
    ("follows", &["term", "leader"]),
    ("term", &["term"]),
    ("vote", &["term", "for"]),
    ("append", &["index", "term", "hash"]),
    ("snapshot", &["index", "term", "hash"]),
    ("truncate", &["from"]),
    ("commit", &["index"]),
    ("installed", &["through", "hash"]),
    ("synced", &["file", "bytes"]),
    ("charged", &["pos", "key", "card", "amount"]),
    ("charge", &["node", "charge", "card", "amount"]),
    ("ledger", &["node", "ledger"]),
    ("read", &["node", "messages"]),
    ("echo", &["node", "echo"]),
    ("generate", &["node", "id"]),
    ("nonsense", &["line", "count"]),
    ("silent", &["reason"]),
    ("flood", &["bytes"]),
    ("breach", &["reason"]),
    ("kill", &["id", "class", "node"]),
    ("pause", &["id", "class", "node"]),
    ("resume", &["id", "class", "node"]),
    ("restart", &["of", "node"]),
    ("partition", &["id", "class", "cut"]),
    ("loss", &["id", "class", "links"]),
    ("part", &["client", "ledger", "messages"]),
    ("heal", &[]),
    ("drained", &["late_us"]),
    ("interrupted", &["reason"]),
];

/// Numbers at the edges of what is possible, and what is no number.
fn any_value() -> impl Strategy<Value = Value> {
    let number = [0, 1, 2, 3, 4, u64::from(u32::MAX), 1 << 32, (1 << 53) - 1, 1 << 53, u64::MAX - 1, u64::MAX];
    let text = ["", "n1", "n2", "n3", "kill", "signal 9", "0000000000000001", "ffffffffffffffff"];
    let strange = [json!(null), json!(-1), json!(1.5), json!(true), json!([["n1", "n2"], [], 7]), json!({ "a": 1 })];
    prop_oneof![
        6 => prop::sample::select(number.to_vec()).prop_map(Value::from),
        3 => prop::sample::select(text.to_vec()).prop_map(Value::from),
        1 => prop::sample::select(strange.to_vec()),
    ]
}

fn any_line() -> impl Strategy<Value = Value> {
    let process = prop::sample::select(vec![json!("n1"), json!("n2"), json!(1), json!(2), json!("nemesis")]);
    let kind = prop::sample::select(vec!["info", "info", "invoke", "ok", "fail"]);
    let values = prop::collection::vec(any_value(), 4);
    (process, kind, 0..OPS.len(), values, 0..8).prop_map(|(process, kind, op, values, bare)| {
        let (f, keys) = OPS[op];
        let value = match bare {
            0 => values[0].clone(),
            _ => keys.iter().map(|key| (*key).to_owned()).zip(values).collect::<serde_json::Map<_, _>>().into(),
        };
        json!({ "index": 0, "time": 0, "process": process, "type": kind, "f": f, "value": value })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(1000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn whatever_a_line_says_there_is_a_verdict_or_an_error_that_names_it(
        lines in prop::collection::vec(any_line(), 1..40), recovers: bool,
    ) {
        let names: Vec<&str> = temblor_checkers::table::CHECKERS.iter().map(|checker| checker.name).collect();
        let header = HEADER.replace("\"stop\"", if recovers { "\"recover\"" } else { "\"stop\"" });
        let promises = names.iter().map(|name| format!("\"{name}\":\"always\"")).collect::<Vec<_>>().join(",");
        let header = header.replace("\"no-creation\":\"always\"", &promises);
        // Lines that the reader refuses are left out, so that the judge sees all others.
        let mut lines = lines;
        loop {
            let mut text = header.clone() + "\n";
            for (index, line) in (1..).zip(&mut lines) {
                (line["index"], line["time"]) = (json!(index), json!(index));
                text += &format!("{line}\n");
            }
            let Err(error) = judge(|| Ok(text.as_bytes()), &Options::default()) else { break };
            let words = error.to_string();
            let number = words.strip_prefix("line ").and_then(|rest| rest.split(' ').next()?.parse::<usize>().ok());
            prop_assert!(number.is_some_and(|number| (2..lines.len() + 2).contains(&number)), "{}", words);
            lines.remove(number.expect("it was looked at") - 2);
        }
    }
}
