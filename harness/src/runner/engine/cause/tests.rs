use super::Likeness::{Different, Same, Similar};
use super::masking::without_data;
use super::{Cause, causes};
use crate::campaign::records::migration::Recovered;
use crate::store::ranking::violations;
use crate::store::record::examples::Example;

const LOST: &str = "/a/t.py: 3 rows are lost: [a, b]";

fn cause(Example { record, .. }: &Example) -> Cause {
    causes(&violations(record.verdict()), record).remove(0)
}

fn plain(property: &str, shape: &str, error: Option<&str>) -> Cause {
    Cause { property: property.into(), shape: shape.into(), error: error.map(Into::into), ..Cause::default() }
}

#[test]
fn long_numbers_and_ids_make_no_other_crash() {
    let error = |id: &str, end: &str| without_data(&format!("{} {end}", format!("at {id} ").repeat(9)), "[", "]");
    assert_eq!(error("-7", "is torn"), error("0b1e2c3d-aabe-4f00-beef-00aa11bb22cc", "is torn"));
    assert_ne!(error("12345678901234567890", "is torn"), error("12345678901234567890", "is lost"));
}

#[test]
fn a_hexadecimal_number_without_a_digit_makes_no_other_crash() {
    let crash = |message: &str| plain("survives", "exit", Some(&without_data(message, "[", "]")));
    let epoch = |epoch: &str| crash(&format!("The current epoch, {epoch}, is older than the last zxid, 38654705672"));
    for (then, now) in [("8", "b"), ("b", "8"), ("b", "c")] {
        assert_eq!(epoch(then).compare(&epoch(now)), Same, "{then} and {now}");
        assert!(epoch(then).is_same_failure(&epoch(now)), "{then} and {now}");
    }

    for (then, now) in [
        ("failed to close db", "failed to close fd"),
        ("corrupt file /data/segment-17", "corrupt file /data/db"),
        ("invariant A violated", "invariant B violated"),
        ("failed to close b", "failed to close b twice"),
    ] {
        assert_eq!(crash(then).compare(&crash(now)), Different, "{then} and {now}");
    }
    let field = |name| plain("replicas-agree", "diverged", Some(name));
    assert_eq!(field("a").compare(&field("b")), Different);
}

#[test]
fn a_failed_test_differs_by_its_message_and_signal_but_not_by_its_data() {
    let then = cause(&Example::of_failed_test("code 1", LOST));
    for (now, likeness) in [
        (Example::of_failed_test("code 2", "/b/c/t.py: 14 rows are lost: [c]"), Same),
        (Example::of_flaky_test("code 1", LOST), Similar),
        (Example::of_failed_test("code 1", "/a/t.py: 3 rows are doubled: [a, b]"), Different),
        (Example::of_failed_test("signal 6", LOST), Different),
    ] {
        assert_eq!(then.compare(&cause(&now)), likeness, "{}", now.history);
    }
}

#[test]
fn the_exit_code_of_a_test_only_counts_without_a_message() {
    let error = |status| cause(&Example::of_failed_test(status, "")).error.unwrap();
    assert_eq!([error("code 1"), error("code 2")], ["code 1", "code 2"]);
}

#[test]
fn one_crash_is_the_same_whichever_property_it_breaks() {
    let then = plain("survives", "exit", Some("a torn page"));
    assert_eq!(then.compare(&plain("recovers", "keeps-exiting", Some("a torn page"))), Same);
    assert_eq!(then.compare(&plain("survives", "exit", Some("no space"))), Different);
    assert_eq!(then.compare(&plain("survives", "silent", None)), Different);
    // Earlier releases saved no errors.
    assert_eq!(plain("survives", "exit", None).compare(&then), Same);
}

#[test]
fn another_shape_is_similar_unless_it_names_a_test_or_an_assertion() {
    let compare = |property, then, now| plain(property, then, None).compare(&plain(property, now, None));
    assert_eq!(compare("linearizable", "stale", "stale"), Same);
    assert_eq!(compare("linearizable", "stale", "lost"), Same);
    assert_eq!(compare("fifo-order", "gap", "swap"), Similar);
    assert_eq!(compare("assertions-hold", "sorted", "balanced"), Different);
    assert_eq!(compare("tests-pass", "suite: adds", "suite: removes"), Different);
    assert_eq!(compare("tests-pass", "suite: adds", "suite: [maths] adds"), Same);
    assert_eq!(plain("linearizable", "stale", None).compare(&plain("validity", "stale", None)), Different);
}

/// The error of a test is a part of its regression's name, so the typed witness has to give what 0.5 cut out of the
/// sentence.
#[test]
fn a_sentence_of_an_earlier_release_gives_the_same_signature() {
    for example in [
        Example::of_failed_test("code 1", LOST),
        Example::of_failed_test("signal 6", r#"assert "a" == "b" (see {x: 1})."#),
        Example::of_failed_test("code 3", ""),
        Example::of_failed_test("code 1", &"a long line ".repeat(40)),
        Example::of_flaky_test("code 1", LOST),
        Example::of_assertion("always", "it is sorted"),
        Example::of_assertion("unreachable", "a torn page"),
    ] {
        let now = cause(&example);
        let recovered = Recovered::of(&now.property, &now.shape, &now.sentence, None);
        assert_eq!(recovered.signature, now.signature, "{}", now.sentence);
    }
    assert_eq!(cause(&Example::of_failed_test("signal 6", LOST)).error.unwrap(), "signal 6 t.py: * rows are lost:");
}

#[test]
fn an_error_that_an_earlier_release_cut_out_of_a_case_name_is_corrected() {
    let case = r#"test_put[{"k": "v"}]"#;
    let shape = format!("suite: {case}");
    let sentence =
        format!(r#"{case} of the test suite failed (code 1) on client1 after the heal: "assert row was lost""#);
    let error =
        |stored: &str| Recovered::of("tests-pass", &shape, &sentence, Some(stored)).error.unwrap_or(stored.to_owned());
    assert_eq!(error(r#"v"}] of the test suite failed (code *) on * after the"#), "assert row was lost");
    assert_eq!(error("assert row was lost"), "assert row was lost");
    assert_eq!(error("another error"), "another error");
}

#[test]
fn an_anomaly_after_a_crash_is_a_failure_of_its_own() {
    let Example { record, .. } = &Example::of_crash_and_anomaly();
    let found = causes(&violations(record.verdict()), record);
    assert_eq!(Vec::from_iter(found.iter().map(|cause| &cause.property)), ["survives", "ids-unique"]);
}

#[test]
fn segfaults_differ_by_their_functions_unless_one_was_saved_without() {
    let segfault = |place: &str| plain("survives", "exit", Some(&format!("Segmentation fault{place}")));
    assert_eq!(segfault(" in wake").compare(&segfault(" in rotate")), Similar);
    assert_eq!(segfault("").compare(&segfault(" in rotate")), Same);
}

#[test]
fn crashes_with_one_message_differ_by_their_places() {
    let crash = |place: &str| {
        let error =
            if place.is_empty() { "nil".to_owned() } else { format!("nil{}{place}", super::LOCATION_SEPARATOR) };
        Cause { property: "survives".to_owned(), shape: "exit".to_owned(), error: Some(error), ..Cause::default() }
    };
    for (saved, now, likeness) in [
        ("main.apply", "main.apply", Same),
        ("main.apply", "main.renew", Different),
        ("", "main.renew", Same),
        ("log.rs:2:7", "log.rs:9:7", Similar),
        ("log.rs:2:7", "lease.rs:2:7", Different),
    ] {
        assert_eq!(crash(saved).compare(&crash(now)), likeness, "{saved} {now}");
        assert_eq!(crash(saved).is_same_failure(&crash(now)), likeness == Same, "{saved} {now}");
    }
}
