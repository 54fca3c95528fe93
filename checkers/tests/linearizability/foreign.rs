//! Witnesses that are easiest to write as histories of other tools.

use expect_test::{Expect, expect};
use temblor_checkers::check::check;
use temblor_checkers::foreign::{Foreign, Source};
use temblor_checkers::linearizability::operation::{Action, NEVER, Object, TimedOperation};
use temblor_checkers::linearizability::{SearchResult, search};
use temblor_checkers::options::Options;

fn judged(text: &str, expected: Expect) {
    let source = if Source::is_log(text.as_bytes()) { Source::Log } else { Source::Maps };
    let verdict = check(|| Ok(Foreign::new(text.as_bytes(), source)), &Options::default());
    let found = match verdict {
        Ok(verdict) => {
            let witnesses = verdict.properties.iter().flat_map(|property| &property.witnesses);
            let sentences: String = witnesses.map(|witness| format!("{}\n", witness.sentence)).collect();
            format!("{}: {:?}\n{sentences}", verdict.system, verdict.outcome)
        }
        Err(error) => format!("{error}\n"),
    };
    expected.assert_eq(&found);
}

#[test]
fn a_text_of_which_only_a_part_was_written_is_a_violation() {
    judged(
        r#"{"process":0,"type":"invoke","f":"get","key":"0","value":null}
{"process":1,"type":"invoke","f":"append","key":"0","value":"y"}
{"process":0,"type":"ok","f":"get","key":"0","value":"xy"}
"#,
        expect![[r#"
            registers, from Jepsen's ops in JSON: Violation
            client 0 read "xy" from key "0", though no accepted request wrote it
        "#]],
    );
}

/// A client reads 1 and 2 in turn, and each change needs one more of the lost writes.
#[test]
fn of_a_large_core_the_last_operations_are_shown() {
    let op = |client, kind, f, value| {
        format!("{{\"process\": {client}, \"type\": \"{kind}\", \"f\": \"{f}\", \"value\": {value}}}\n")
    };
    let lost = (0..120).map(|at| op(at, "invoke", "write", 1 + at % 2) + &op(at, "info", "write", 1 + at % 2));
    let reads = (0..121).map(|at| op(200, "invoke", "read", 0) + &op(200, "ok", "read", 1 + at % 2));
    judged(
        &lost.chain(reads).collect::<String>(),
        expect![[r#"
            a register, from Jepsen's ops in JSON: Violation
            client 200 read 1 from key 0, but only 2 was possible; the search shows this, but there are too many orders to confirm it by trying them all; the proof takes 241 operations, and here are the last 100
        "#]],
    );
}

/// Forty writes that never return keep the search busy, long before the stale read.
#[test]
fn a_plain_stale_read_needs_no_search() {
    let at = |action, call, end| TimedOperation { action, call, end };
    let mut operations: Vec<_> = (0..40).map(|n| at(Action::Write(1 + n % 4), n, NEVER)).collect();
    let last = [Action::Write(5), Action::Write(6), Action::Read(5)].into_iter().zip((40..).step_by(2));
    operations.extend(last.map(|(action, call)| at(action, call, call + 1)));
    assert_eq!(search(&Object::Register, &operations, 0).0, SearchResult::Nothing(45));
    operations[0].action = Action::Write(5);
    assert_eq!(search(&Object::Register, &operations, 0).0, SearchResult::Unknown);
}
