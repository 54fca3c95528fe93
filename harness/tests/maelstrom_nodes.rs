//! Nodes as people write them for Maelstrom, under `temblor test`: a good one is clean, and what is wrong with others is said.

use std::time::{Duration, Instant};

use libtest_mimic::Trial;

use crate::command::{Ended, Temblor};
use crate::{obstacle, unless};

/// The nodes, each named by its workload; the last argument says how it differs from a good one.
const NODES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/maelstrom_nodes");

/// A trial for each sentence.
pub fn trials() -> Vec<Trial> {
    let cases: [(&str, fn()); 11] = [
        ("clients wait until each node knows its neighbours", clients_wait),
        ("a node that ignores its neighbours is waited for no longer than it has to start", ignores_neighbours),
        ("a node that hears nothing is named in one sentence", hears_nothing),
        ("a reply that lacks a field is named, with the field", lacks_a_field),
        ("in lockstep too a node gets its neighbours", keeps_to_the_clock),
        ("`run` too waits for nodes that gossip slowly", gossips_slowly),
        ("bundled nodes work with any time to settle", settles),
        ("too little availability is a violation everywhere", refuses),
        ("17.0 is 17", || drop(test("broad", "", 0))),
        ("a log is waited for until each node has returned it, and no longer", has_all),
        ("a node that returns messages late loses none", lags),
    ];
    cases.into_iter().map(|(name, case)| unless(|| obstacle("python3", &["--version"]), name, case)).collect()
}

fn test(how: &str, options: &str, code: i32) -> Ended {
    test_of("broadcast", how, &format!("--settle 2s {options}"), code)
}

fn test_of(workload: &str, how: &str, options: &str, code: i32) -> Ended {
    let options = format!("--node-count 3 --time-limit 1 --rate 30 --seed 1 {options}");
    Temblor::new()
        .run_in_time(&format!("test -w {workload} {options} --bin python3 -- {NODES}/{workload}.py {how}"), code)
}

fn clients_wait() {
    let ended = test("good", "", 0);
    assert!(ended.said().contains("an operation (msgs-per-op)"), "{}", ended.err);
    assert!(ended.said().contains("availability: 100.00 %"), "{}", ended.err);
}

fn gossips_slowly() {
    let options = "--nodes 3 --time-limit 1 --rate 10 --nemesis none";
    Temblor::new().run_in_time(&format!("run broadcast {options} --bin python3 -- {NODES}/broadcast.py slow"), 0);
}

fn settles() {
    Temblor::new().run_in_time("run fifo --nodes 3 --time-limit 1 --nemesis none --settle 5s", 0);
}

fn refuses() {
    let options = "--node-count 3 --time-limit 1 --rate 30 --settle 1s";
    let node = format!("--bin python3 -- {NODES}/broadcast.py picky");
    let temblor = Temblor::new();
    temblor.run_in_time(&format!("test -w broadcast {options} --availability 0.1 {node}"), 0);
    let ended = temblor.run_in_time(&format!("test -w broadcast {options} --availability total {node}"), 1);
    assert!(ended.out.contains("VIOLATION of availability.") && !ended.out.contains("OK:"), "{}", ended.out);
    temblor.run_in_time("check results/latest", 1);
}

fn ignores_neighbours() {
    let ended = test("unplaced", "--init-timeout 4s", 0);
    assert!(ended.said().contains("did not reply to topology"), "{}", ended.err);
}

fn hears_nothing() {
    let ended = test("deaf", "", 1);
    let said = ended.out.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(said.contains("n1 learned nothing from other nodes: its final read lacks all"), "{}", ended.out);
}

fn lacks_a_field() {
    let ended = test("misnamed", "", 1);
    let said = ended.out.split_whitespace().collect::<Vec<_>>().join(" ");
    let sentence = r#"n0 sent read_ok without `messages`; the reply to read is {"type":"read_ok","messages":...}"#;
    assert!(said.contains(sentence), "{}", ended.out);
}

fn keeps_to_the_clock() {
    test("clocked", "--executor lockstep", 0);
}

fn has_all() {
    let begun = Instant::now();
    let ended = test_of("kafka", "good", "--settle 40s", 0);
    assert!(begun.elapsed() < Duration::from_secs(40), "{}", ended.out);
    assert!(ended.out.contains("never returned by a poll: 0 of"), "{}", ended.out);
}

fn lags() {
    let ended = test_of("kafka", "lags", "--settle 1s", 0);
    assert!(ended.out.contains("log-complete         not promised, did not hold"), "{}", ended.out);
}
