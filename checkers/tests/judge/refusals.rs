//! In each workload, a request without a reply may take effect, and a refused one must not.

use temblor_checkers::header::{Crashes, Header};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{Judgement, Outcome};

use crate::judge::script::{header, judge, ops};

/// A property, a request that changes something, a later request, and the reply that shows the change.
#[rustfmt::skip]
const WORKLOADS: [(&str, &str, &str, &str); 8] = [
    ("reads-omit-refused", r#"add n1 {"element":7}"#, "read n1 {}", r#"read n1 {"value":[7]}"#),
    ("counter-sums", r#"add n1 {"delta":7}"#, "read n1 {}", r#"read n1 {"value":7}"#),
    ("nothing-invented", r#"enqueue n1 {"value":7}"#, "dequeue n1 {}", r#"dequeue n1 {"value":7}"#),
    ("polls-invent-nothing", r#"send n1 {"key":"a","msg":7}"#, r#"poll n1 {"offsets":{"a":0}}"#,
        r#"poll n1 {"offsets":{"a":0},"msgs":{"a":[[0,7]]}}"#),
    ("linearizable", r#"write n1 {"key":"a","value":7}"#, r#"read n1 {"key":"a"}"#, r#"read n1 {"key":"a","value":7}"#),
    ("read-committed", r#"txn n1 {"txn":[["append",1,7]]}"#, r#"txn n1 {"txn":[["r",1,null]]}"#, r#"txn n1 {"txn":[["r",1,[7]]]}"#),
    ("read-committed", r#"txn n1 {"txn":[["w",1,7]]}"#, r#"txn n1 {"txn":[["r",1,null]]}"#, r#"txn n1 {"txn":[["r",1,7]]}"#),
    ("no-lost-update", r#"store n1 {"key":1,"token":1,"value":7}"#, r#"load n1 {"key":1,"token":2}"#,
        r#"load n1 {"key":1,"token":2,"value":7}"#),
];

fn of_user(nodes: usize, property: &str) -> Header {
    Header { crashes: Crashes::Recover, settle_us: Some(1_000_000), ..header(nodes, &[property]) }
}

fn violates(property: &str, script: &str) -> bool {
    let ops = ops(&format!("n1 starts\n{script}\nnemesis ok drained"));
    let verdict = judge(Some(&of_user(1, property)), &ops, &Options::default());
    verdict.properties.iter().any(|found| found.property == property && found.judgement == Judgement::Invalid)
}

#[test]
fn a_refused_request_has_no_effect() {
    let mut wrong = Vec::new();
    for (property, change, question, reply) in WORKLOADS {
        for end in ["fail", "info"] {
            let script = format!(
                "c1 invoke {change}\nc1 {end} {change}\nnemesis ok heal {{}}\nc2 invoke {question}\nc2 ok {reply}"
            );
            if violates(property, &script) != (end == "fail") {
                wrong.push(format!("{end} {change}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_message_is_not_delivered_if_its_only_request_was_refused() {
    assert!(violates("no-creation", "c1 asks n1 m1\nc1 refused n1 m1\nn1 delivers m1"));
    assert!(violates("no-creation", "c1 asks n1 m1\nn1 broadcasts m1\nn1 delivers m1\nc1 refused n1 m1"));
    assert!(!violates("no-creation", "c1 asks n1 m1\nc1 unsure n1 m1\nn1 delivers m1"));
    assert!(!violates("no-creation", "c1 asks n1 m1\nc1 refused n1 m1\nc1 asks n1 m1\nn1 delivers m1"));
}

#[test]
fn requests_that_only_met_followers_call_for_a_longer_run() {
    for (node, advice) in [("n2", "try a longer --time-limit"), ("n1", "check how they handle it")] {
        let delete = format!(r#"delete {node} {{"key":1}}"#);
        let round = format!("c1 says n1 a\nc1 hears n1 a\nc1 invoke {delete}\nc1 fail {delete}\n");
        let script = format!("{}nemesis ok heal {{}}\n{round}nemesis ok drained", round.repeat(4));
        let verdict = judge(Some(&of_user(2, "echoes-exact")), &ops(&script), &Options::default());

        let Outcome::Inconclusive(reasons) = verdict.outcome else { panic!("{:?}", verdict.outcome) };
        assert!(reasons.concat().contains(advice), "{reasons:?}");
    }
}
