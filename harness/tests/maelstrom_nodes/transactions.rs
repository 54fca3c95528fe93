//! Transactions under `temblor test`: right nodes pass at their level, wrong ones fail, and each option has its effect.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{NODES, says};
use crate::command::Temblor;

/// Judges a design of `transactions.py`, which may violate a level.
fn judged(options: &str, node: &str, violated: Option<&str>) {
    let line = format!("test {options} --time-limit 1 --seed 1 --bin python3 {NODES}/transactions.py {node}");
    let ended = Temblor::new().run_in_time(&line, i32::from(violated.is_some()));
    violated.into_iter().for_each(|level| says(&ended, &format!("VIOLATION of {level}")));
}

pub(super) fn in_services() {
    let lists = "-w txn-list-append --node-count 2 --rate 100";
    judged(lists, "shared", None);
    judged(lists, "lazy", None);
    judged(lists, "lazy impatient", Some("strict-serializable"));
    judged(lists, "alone", Some("strict-serializable"));
    judged(&format!("{lists} --consistency-models serializable"), "lazy stale-reads", None);
    judged(lists, "lazy stale-reads", Some("strict-serializable"));
}

pub(super) fn totally_available() {
    let options = "-w txn-rw-register --node-count 2 --concurrency 2n --rate 300 --availability total";
    let options = format!("{options} --consistency-models read-uncommitted,read-committed");
    judged(&format!("{options} --nemesis partition"), "available", None);
    judged(&options, "available dirty", Some("read-committed"));
}

/// The transactions of the plan of a command.
fn drawn(command: &str) -> Vec<Vec<Value>> {
    let temblor = Temblor::new();
    temblor.run(&format!("{command} -x sim --nodes 1 --nemesis none --time-limit 2 --rate 40 --seed 1")).expect(0);
    let plan: Value = serde_json::from_str(&temblor.read("results/latest/plan.json")).unwrap();
    plan["bodies"].as_object().unwrap().values().map(|body| body["txn"].as_array().unwrap().clone()).collect()
}

/// The number of writes of each key.
fn writes(transactions: &[Vec<Value>]) -> Vec<usize> {
    let mut writes = BTreeMap::new();
    for op in transactions.iter().flatten() {
        *writes.entry(op[1].as_u64()).or_default() += usize::from(op[0] != "r");
    }
    writes.into_values().collect()
}

pub(super) fn options_shape_the_plan() {
    let lengths =
        |all: &[Vec<Value>]| all.iter().map(Vec::len).collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>();
    let usual = drawn("test -w txn-list-append");
    assert_eq!((lengths(&usual), writes(&usual).into_iter().max()), (vec![1, 2, 3, 4], Some(16)));
    let long = drawn("test -w txn-list-append --min-txn-length 6 --max-txn-length 7 --max-writes-per-key 3");
    assert_eq!((lengths(&long), writes(&long).into_iter().max()), (vec![6, 7], Some(3)));
    assert_eq!(writes(&drawn("run -w txn-list-append --key-count 11 --max-writes-per-key 999")).len(), 11);
    let is_blind = |verb: &str| drawn(&format!("{verb} -w txn-rw-register")).iter().any(|txn| txn[0][0] == "w");
    assert_eq!((is_blind("test"), is_blind("run")), (true, false));
}

pub(super) fn models_replace_the_levels() {
    let (temblor, skew) = (Temblor::new(), "txn-store -x sim --bug certifies-writes-only --plan certifies-writes-only");
    let ended = temblor.run(&format!("run {skew} --consistency-models snapshot-isolation")).expect(0);
    says(&ended, "survives held");
    temblor.run("check results/latest").expect(0);
    let ended = temblor.run(&format!("run {skew} --consistency-models read-committed,PL-3")).expect(1);
    says(&ended, "VIOLATION of serializable");
    for (line, words) in [
        ("run -w txn-list-append --consistency-models serialisable", "did you mean serializable?"),
        ("run -w txn-list-append --min-txn-length 3 --max-txn-length 2", "is more than --max-txn-length"),
        ("run -w bank --consistency-models serializable", "only for txn-list-append"),
        ("run -w bank --key-count 3", "only for txn-list-append"),
        ("plan -w txn-list-append --consistency-models serializable", "not part of a plan"),
    ] {
        says(&temblor.run(&format!("{line} -x sim")).expect(2), words);
    }
}
