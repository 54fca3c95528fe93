//! Tests of the recorder.

use temblor_checkers::check::check;
use temblor_checkers::header::{Acknowledges, Condition, Crashes, FORMAT, Refusals};
use temblor_checkers::options::Options;
use temblor_checkers::reader::LINE_MAX;
use temblor_checkers::verdict::Outcome;

use super::*;

const PROMISES: [&str; 4] =
    ["charged-at-most-once", "acknowledged-is-charged", "failed-is-not-charged", "no-invented-charge"];

fn header() -> Header {
    Header {
        format: FORMAT,
        system: "rpc".to_owned(),
        nodes: vec!["n1".to_owned()],
        crashes: Crashes::Recover,
        faulty_max: 1,
        ok: Acknowledges::Taken,
        promises: PROMISES.map(|name| (name.to_owned(), Condition::Always)).into(),
        requested: Vec::new(),
        beyond: Vec::new(),
        fanout: None,
        refusals: Refusals::Ignore,
        initially: None,
        require: None,
        implied: Vec::new(),
        fifo_gaps: None,
        availability_ppm: None,
        settle_us: None,
        disk: None,
        checker: None,
        roles: Vec::new(),
        spares: Vec::new(),
        versions: Default::default(),
        guarantees: None,
        checksum: None,
    }
}

/// A history of this many acknowledged charges; the ledger lacks the one with this number.
fn charged(count: u64, lacking: u64) -> Vec<u8> {
    let mut recorder = Recorder::begin(None, 0, &header()).expect("it is in memory");
    for number in 1..=count {
        let request = ClientOp { client: 1, node: "n1", asked: Asked::Charge(number) };
        recorder.client_op(&Plan::default(), Type::Invoke, request, None);
        recorder.client_op(&Plan::default(), Type::Ok, request, None);
    }
    let charges = (1..=count).filter(|number| *number != lacking).map(|number| Asked::Charge(number).value());
    let request = ClientOp { client: 2, node: "n1", asked: Asked::Ledger };
    recorder.client_op(&Plan::default(), Type::Invoke, request, None);
    recorder.returned(request, "ledger", &charges.collect());
    recorder.nemesis(Type::Ok, "drained", &serde_json::json!({}));
    recorder.finish().expect("it is in memory")
}

#[test]
fn a_long_ledger_is_written_in_lines_that_are_read() {
    let outcome = |history: &[u8]| check(|| Ok(history), &Options::default()).expect("it is a history").outcome;
    let history = charged(20_000, 0);
    let longest = history.split(|byte| *byte == b'\n').map(<[u8]>::len).max();
    assert!(longest.is_some_and(|longest| longest < LINE_MAX / 2), "{longest:?}");
    assert_eq!(outcome(&history), Outcome::Clean);
    assert_eq!(outcome(&charged(20_000, 7)), Outcome::Violation);
}

#[test]
fn a_long_reply_to_a_watcher_is_judged_whole() {
    let mut recorder = Recorder::begin(None, 0, &header()).expect("it is in memory");
    let mut ask = |asked, name, result: Value| {
        let request = ClientOp { client: 1, node: "n1", asked };
        recorder.client_op(&Plan::default(), Type::Invoke, request, None);
        recorder.returned(request, name, &result);
    };
    (1..=30_000).for_each(|value| ask(Asked::Put { key: value % 8, value }, "revision", value.into()));
    let event =
        |at: u64| serde_json::json!([at, at % 8, if at == 9 { "x".repeat(LINE_MAX).into() } else { Value::from(at) }]);
    let events: Value = (1..=30_000).filter(|at| *at != 7).map(event).collect();
    ask(Asked::Watch { watcher: 1, from: 1, open: true }, "changes", serde_json::json!({ "events": events }));
    let history = recorder.finish().expect("it is in memory");
    let verdict = check(|| Ok(history.as_slice()), &Options::default()).expect("every line is read");
    let of_watches = verdict.properties.iter().filter(|result| result.property.starts_with("watch-"));
    let found: Vec<_> = of_watches.map(|result| (result.exercised, result.violations)).collect();
    assert_eq!(found, [(29_999, 0), (29_999, 1), (29_999, 2)]);
}

#[test]
fn what_a_node_answers_or_a_fault_did_is_read_however_long_or_deep_it_is() {
    let mut recorder = Recorder::begin(None, 0, &header()).expect("it is in memory");
    let deep = (0..120).fold(Value::Null, |inner, _| Value::Array(vec![inner]));
    let long = Value::String("x".repeat(2 * LINE_MAX));
    for value in [&deep, &long] {
        let request = ClientOp { client: 1, node: "n1", asked: Asked::Generate(1) };
        recorder.client_op(&Plan::default(), Type::Invoke, request, None);
        recorder.returned(request, "id", value);
        recorder.client_op(&Plan::default(), Type::Info, request, Some(("code 13", long.as_str().unwrap_or_default())));
        recorder.node("n1", "own-idea", &serde_json::json!({ "what": value }));
    }
    let links: Vec<Value> = (0..200_000).map(|hits| serde_json::json!(["n1", "n2", hits])).collect();
    recorder.nemesis(Type::Ok, "loss", &serde_json::json!({ "id": 1, "class": "link", "bites": links }));
    let history = recorder.finish().expect("it is in memory");
    let verdict = check(|| Ok(history.as_slice()), &Options::default()).expect("every line is read");
    assert_eq!((verdict.counts.ops, verdict.counts.hits.get("link")), (10, Some(&1)));
}
