//! The answer of a checker program, and what the judge makes of it.

use serde_json::{Value, json};
use temblor_checkers::check::{check, check_with};
use temblor_checkers::options::Options;
use temblor_checkers::own::Answer;
use temblor_checkers::verdict::{Judgement, Outcome, Verdict};

/// A history in which a `write` ends in this way, and then the final `add`.
fn history(write: &str, last: &str) -> String {
    let checker =
        json!({ "property": "mine", "command": ["x"], "folder": "/", "hashes": {}, "limit_us": 1, "finals": ["add"] });
    let header = json!({ "format": 1, "system": "s", "nodes": ["n1", "n2"], "crashes": "recover", "faulty_max": 1,
        "ok": "delivered", "promises": { "mine": "always" }, "checker": checker });
    let (written, added) = (json!({ "node": "n1", "key": 1, "value": 2 }), json!({ "node": "n2" }));
    let ops: [(Value, &str, &str, Value); 7] = [
        (json!("nemesis"), "info", "run", header),
        (json!(1), "invoke", "write", written.clone()),
        (json!(1), write, "write", written),
        (json!("nemesis"), "ok", "heal", json!({})),
        (json!(2), "invoke", "add", added.clone()),
        (json!(2), last, "add", added),
        (json!("nemesis"), "ok", "drained", json!({})),
    ];
    let line = |(index, (process, kind, f, value)): (usize, (Value, &str, &str, Value))| {
        format!(
            "{{\"index\":{index},\"time\":{index},\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n"
        )
    };
    ops.into_iter().enumerate().map(line).collect()
}

fn answered(history: &str, output: &str) -> Verdict {
    let ask = |_: &_, ops| Some(Answer::parse(output, ops).unwrap_or_else(Answer::unknown));
    check_with(|| Ok(history.as_bytes()), &Options::default(), ask).unwrap()
}

#[test]
fn without_its_program_the_property_is_unknown() {
    let history = history("ok", "ok");
    for require in [None, Some(vec!["mine".to_owned()])] {
        let verdict = check(|| Ok(history.as_bytes()), &Options { require, ..Options::default() }).unwrap();
        assert_eq!((&*verdict.properties[0].property, verdict.properties[0].judgement), ("mine", Judgement::Unknown));
        std::assert_matches!(verdict.outcome, Outcome::Inconclusive(_));
    }
}

#[test]
fn valid_is_clean_only_if_the_run_has_earned_it() {
    let valid = r#"{"valid":true}"#;
    assert_eq!(answered(&history("ok", "ok"), valid).outcome, Outcome::Clean);
    std::assert_matches!(answered(&history("fail", "fail"), valid).outcome, Outcome::Nothing(_));
    std::assert_matches!(answered(&history("ok", "info"), valid).outcome, Outcome::Inconclusive(_));
    std::assert_matches!(answered(&history("ok", "ok"), r#"{"valid":true,"checked":0}"#).outcome, Outcome::Nothing(_));
}

#[test]
fn a_violation_becomes_a_witness() {
    let output = r#"{"valid":false,"sentence":"it is\nlost.","shape":"lost","ops":[{"index":2,"fact":"here"},5,2]}"#;
    let verdict = answered(&history("ok", "ok"), output);
    let witness = &verdict.properties[0].witnesses[0];
    let steps: Vec<_> = witness.steps.iter().map(|step| (step.index, &*step.what, &*step.fact)).collect();
    assert_eq!(steps, [(2, "gets ok from n1: write key 1, value 2", "here"), (5, "gets ok from n2: add", "")]);
    assert_eq!((&*witness.sentence, &*witness.shape, witness.node.as_deref()), ("it is lost", "lost", Some("n2")));
    assert_eq!(verdict.outcome, Outcome::Violation);
}

#[test]
fn nonsense_is_no_verdict() {
    for (output, why) in [
        (" \n", "printed nothing"),
        ("[true]", "one JSON object"),
        ("{}", "missing field `valid`"),
        (r#"{"valid":true}{"valid":false}"#, "trailing characters"),
        (r#"{"valid":false,"valid":true}"#, "duplicate field"),
        (r#"{"valid":true,"error":"x"}"#, "unknown field `error`"),
        (r#"{"valid":"true"}"#, "not as true, false"),
        (r#"{"valid":true,"ops":[1]}"#, "named `ops` of a violation"),
        (r#"{"valid":false,"ops":[1]}"#, "without a `sentence`"),
        (r#"{"valid":false,"sentence":"x"}"#, "without the `ops`"),
        (r#"{"valid":false,"sentence":"x","ops":[7]}"#, "ends with op 6"),
        (r#"{"valid":false,"sentence":"x","ops":[-1]}"#, "not an index"),
        (r#"{"valid":false,"sentence":"x","ops":[1],"shape":"../x"}"#, "gave the shape"),
        (r#"{"valid":"unknown","sentence":"too hard"}"#, "mine is unknown: too hard"),
    ] {
        let outcome = answered(&history("ok", "ok"), output).outcome;
        assert!(
            matches!(&outcome, Outcome::Inconclusive(reasons) if reasons[0].contains(why)),
            "{output}: {outcome:?}"
        );
    }
}
