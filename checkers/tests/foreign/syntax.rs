//! One history in every syntax, values as Clojure prints them, and damaged files.

use std::io::Read;

use proptest::prelude::*;
use serde_json::{Value, json};
use temblor_checkers::encoding::decode_strict;
use temblor_checkers::foreign::{Settings, value};
use temblor_checkers::verdict::Outcome;

use super::judged;

/// A stale read. Its witness has the ops 1, 3 and 5.
const OPS: [(u32, &str, &str, &str); 6] = [
    (0, "invoke", "write", "1"),
    (0, "ok", "write", "1"),
    (1, "invoke", "write", "2"),
    (1, "ok", "write", "2"),
    (2, "invoke", "read", "nil"),
    (2, "ok", "read", "1"),
];

/// Each syntax: the text before the ops, an op, the text between two and after all, and the lines of the witness.
const SYNTAXES: [(&str, &str, &str, &str, [u64; 3]); 15] = [
    ("", "{:process P, :type :T, :f :F, :value V}", "\n", "\n", [2, 4, 6]),
    ("", "#jepsen.history.Op{:time 5N, :process P, :type :T, :f :F, :value V}", "\r\n\r\n", "", [3, 7, 11]),
    ("; by hand\n[", "{:process P,\n :type :T, :f :F, :value V #_ 7}", "\n ", "]", [4, 8, 12]),
    ("(", "[P :T :F V]", " ", ")", [1, 1, 1]),
    ("", "[P :T :F V]", "\n", "", [2, 4, 6]),
    ("\u{feff}", r#"{"process":P,"type":"T","f":"F","value":V}"#, "\n", "\n\n", [2, 4, 6]),
    ("[", r#"{"f": ":F", "type": ":T", "process": "P", "value": V}"#, ", ", "]", [1, 1, 1]),
    ("[\n", "{\n \"process\" : P, \"type\" : \"T\",\n \"f\" : \"F\", \"value\" : V\n}", ",\n", "\n]\n", [6, 14, 22]),
    ("", r#"[P, "T", "F", V]"#, "\n", "\n", [2, 4, 6]),
    ("", "P\t:T\t:F\tV", "\n", "\n", [2, 4, 6]),
    (":nemesis :info :stop nil\n", "P   :T   :F   V", "\r\n", "", [3, 5, 7]),
    ("", "INFO  jepsen.util - P\t:T\t:F\tV", "\n", "\n0\t:ok\t:read\t7\n", [2, 4, 6]),
    ("[main] Running\n{:a 1}\n", "INFO [2026-01-05 10:00:00,123] w - jepsen.util P :T :F V", "\n", "\n", [4, 6, 8]),
    ("", "2026-01-05 10:00:00,123{GMT}\tINFO\t[w] jepsen.print: P\t:T\t:F\tV", "\n\tat a.b(c)\n", "\n", [3, 7, 11]),
    ("[2026-01-05 10:00:00] up\n", "\x1b[0mINFO jepsen.util: P\t:T\t:F\t\x1b[1;32mV\x1b[0m", "\n", "\n", [3, 5, 7]),
];

fn written(syntax: usize) -> String {
    let (before, op, between, after, _) = SYNTAXES[syntax];
    let one = |(process, kind, f, value): &(u32, &str, &str, &str)| {
        let value = if op.contains('"') { value.replace("nil", "null") } else { (*value).to_owned() };
        let op = op.replace("GMT", "utc").replace("INFO", "info").replace('P', &process.to_string());
        op.replace('T', kind).replace('F', f).replace('V', &value)
    };
    format!("{before}{}{after}", OPS.iter().map(one).collect::<Vec<_>>().join(between))
}

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

#[test]
fn every_syntax_and_encoding_gives_the_same_witness_with_its_own_lines() {
    for (at, (.., expected)) in SYNTAXES.iter().enumerate() {
        let text = written(at);
        let marked = format!("\u{feff}{}", text.trim_start_matches('\u{feff}'));
        for file in [text.clone().into_bytes(), utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes)] {
            let (verdict, imported) = judged(&file, &Settings::default()).unwrap_or_else(|why| panic!("{why}\n{text}"));
            let witness = verdict.properties.iter().find_map(|property| property.witnesses.first()).expect(&text);
            let lines = imported.expect("it is foreign").lines;
            let found: Vec<u64> = witness.steps.iter().map(|step| lines[step.index as usize]).collect();
            assert_eq!((witness.shape.as_str(), &found[..]), ("stale", &expected[..]), "{text}");
        }
    }
}

#[test]
fn every_syntax_is_refused_in_utf16_without_a_mark() {
    for at in 0..SYNTAXES.len() {
        let text = written(at).replace('\u{feff}', "");
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let error = judged(&utf16(&text, order), &Settings::default()).unwrap_err();
            assert!(error.contains("UTF-16 without a byte order mark"), "{error}\n{text}");
        }
    }
}

#[test]
fn all_that_clojure_prints_is_a_value() {
    let forms = [
        ("[nil true -3 +4 12N 2.5 1e3 100M 1.50M 0x1f]", json!([null, true, -3, 4, 12, 2.5, 1000.0, 100, 1.5, 31])),
        ("[1/3 ##Inf ##NaN 100000000000000000001N]", json!(["1/3", "##Inf", "##NaN", "100000000000000000001N"])),
        ("[:a :a/b -main a.b$c <= 10.0.0.1 :1]", json!(["a", "a/b", "-main", "a.b$c", "<=", "10.0.0.1", "1"])),
        (r#"["a\f\b\"\101\ud83d\ude00" \a \newline \( \u00e9]"#, json!(["a\x0c\x08\"A😀", "a", "\n", "(", "é"])),
        (r#"#object[a.B 0x1f "open"]"#, json!(["a.B", 31, "open"])),
        (r#"[#inst "2026" #a.B{:c 1} #error {:via ()}]"#, json!(["2026", { "c": 1 }, { "via": [] }])),
        (r#"[#"\d\"" #'a/b #<A a->b <c>> ^:private x]"#, json!(["\\d\\\"", "#'a/b", "<A a->b <c>>", "x"])),
        ("[#:n{:a 1 :m/b 2} {1 2, [3] 4} #_ #_ 1 2]", json!([{ "n/a": 1, "m/b": 2 }, { "1": 2, "[3]": 4 }])),
    ];
    for (text, expected) in forms {
        assert_eq!(value(text), Ok(expected), "{text}");
    }
    assert_eq!(value("#{2 {:a 1 :b 2} 1}"), value("#{{:b 2 :a 1} 1 2}"));
    for [a, b] in [["#{1 2}", "[1 2]"], ["nil", "0"], ["0.10000000000000000001M", "0.10000000000000000002M"]] {
        assert_ne!(value(a), value(b));
    }
}

#[test]
fn input_past_a_limit_is_refused() {
    let endless = |begin: &str, filler: u8| {
        let open = || Ok(begin.as_bytes().chain(std::io::repeat(filler)));
        temblor_checkers::foreign::import(open, &Settings::default(), &mut Vec::new()).unwrap_err().to_string()
    };
    assert_eq!(endless("{:value \"", b'x'), "line 1: no op ends within 16777216 bytes");
    assert_eq!(endless("{:value ", b'['), "line 1: not an op in EDN: it is nested too deeply");
    assert_eq!(endless("INFO ", b'x'), "line 1: the line is longer than 16777216 bytes");
}

#[test]
fn lines_that_end_with_cr_alone_are_refused() {
    let error = judged(b"0 :invoke :write 1\r0 :ok :write 1\r", &Settings::default()).unwrap_err();
    assert_eq!(error, "line 1: its lines end with CR alone; save the file with LF");
}

#[test]
fn a_read_that_is_longer_than_a_line_and_than_the_buffer_is_judged_whole() {
    let element = |n: usize| format!("\"{n:0>2000}\"");
    let add = |n| format!("[0 :invoke :add {0}]\n[0 :ok :add {0}]\n", element(n));
    for (skipped, outcome) in [(0, Outcome::Clean), (1, Outcome::Violation)] {
        let (adds, read): (String, String) = ((0..600).map(add).collect(), (skipped..600).map(element).collect());
        let file = format!("{adds}[1 :invoke :read nil]\n[1 :ok :read [{read}]]");
        assert_eq!(judged(file.as_bytes(), &Settings::default()).unwrap().0.outcome, outcome);
    }
}

#[test]
fn a_character_in_utf16_may_lie_across_two_pieces() {
    let text = format!("{}{}", "a".repeat(32_766), "😀a".repeat(4));
    for shift in 0..3 {
        let bytes = utf16(&format!("\u{feff}{}", &text[shift..]), u16::to_le_bytes);
        assert!(decode_strict(&bytes).unwrap() == text[shift..]);
    }
}

fn any_json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![Just(Value::Null), any::<i64>().prop_map(Value::from), ".*".prop_map(Value::from)];
    leaf.prop_recursive(3, 16, 4, |inner| {
        let object = prop::collection::vec((".*", inner.clone()), 0..3).prop_map(Value::from_iter);
        prop_oneof![prop::collection::vec(inner, 0..3).prop_map(Value::Array), object]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(500), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn json_means_what_it_means_to_serde_json(json in any_json()) {
        prop_assert_eq!(value(&format!("{json:#}")), Ok(json));
    }

    #[test]
    fn a_damaged_file_gives_a_verdict_or_an_error(
        syntax in 0..SYNTAXES.len(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), 0..9usize, r##"[\[\]{}()#"\\^:;_<é0-9 \n]{0,3}"##), 1..4),
    ) {
        let mut file = written(syntax).into_bytes();
        for (at, length, text) in changes {
            let at = at.index(file.len());
            file.splice(at..file.len().min(at + length), text.bytes());
        }
        let _ = judged(&file, &Settings::default());
    }
}
