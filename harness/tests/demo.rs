//! `temblor demo` in small: a matrix that is green only where something happened.

use std::path::PathBuf;

use crate::command::{Temblor, until};
use expect_test::expect;
use nix::sys::signal::Signal::SIGTERM;
use serde_json::Value;

#[apply(trial!)]
fn in_virtual_time_the_matrix_of_an_algorithm_is_always_the_same() {
    let temblor = Temblor::new();
    let ended = temblor.run("demo --algorithms fifo --executor sim").expect(0);
    expect![[r#"
        OK: 25 of 25 runs: 24 OK, 1 found the planted bug. Seed 1.

                              none  kill  pause  partition  connection  link  disk  bugs
        fifo                  ok    ok    ok     ok         ok          ok          ok
          over retransmit     ok    ok    ok     ok         ok          ok
          over best-effort    ok    ok    ok     ok                     ok
          over durable-eager  ok    ok    ok     ok         ok          ok    ok

        4 combinations skipped: outside the fault model (see campaign.json)

        reached:
          fifo under pause: 0 restarts; 1 planned fault skipped
          fifo over durable-eager under kill: 13 restarts
          fifo over durable-eager under disk: 8 restarts
    "#]]
    .assert_eq(&ended.out);
    assert!(ended.out.lines().chain(ended.err.lines()).all(|line| line.chars().count() <= 80 || !line.contains(' ')));
    let explained = temblor.run("explain").expect(0);
    assert!(explained.out.starts_with("fifo-order: "), "latest is the bug that was found: {}", explained.out);
}

#[apply(trial!)]
fn on_real_processes_every_cell_is_a_run_that_can_be_checked() {
    let temblor = Temblor::new();
    let ended = temblor.run_in_time("demo --algorithms best-effort --time-limit 300ms --json", 0);
    let summary: Value = serde_json::from_str(&ended.out).expect("it is JSON");
    assert_eq!(summary["matrix"].as_array().map(Vec::len), Some(7), "no fault, five classes of faults, one bug");
    assert_eq!(summary["runs"]["found"], 1, "{}", ended.err);
    for run in temblor.run_folders(&format!("{}/runs", temblor.run_folders("results")[0].display())) {
        let said = temblor.run(&format!("check {}", run.display()));
        let stored = std::fs::read_to_string(run.join("verdict.json")).expect("each run has its verdict");
        let violation = serde_json::from_str::<Value>(&stored).expect("it is JSON")["outcome"] == "violation";
        assert_eq!(said.code == Some(1), violation, "{}", said.out);
    }
    temblor.nothing_is_left();
}

#[apply(trial!)]
fn a_cell_in_which_nothing_happens_is_not_green() {
    let temblor = Temblor::new();
    let ended = temblor.run("demo --algorithms eager-uniform --executor sim --time-limit 1us").expect(3);
    assert!(ended.out_has("untested: eager-uniform under partition"), "{}", ended.out);
    assert!(ended.out.contains("INCONCLUSIVE: "), "{}", ended.out);
}

#[apply(trial!)]
fn in_full_every_bug_is_there() {
    let temblor = Temblor::new();
    let ended = temblor.run("demo --algorithms gossip --full --executor sim").expect(0);
    assert!(ended.out.contains(" 2/2\n") && ended.out_has("2 found the planted bug"), "{}", ended.out);
}

#[apply(trial!)]
fn an_interrupt_ends_it_and_is_said() {
    let temblor = Temblor::new();
    let running = temblor.start("demo --algorithms eager,fifo,causal --time-limit 300ms");
    let is_recorded = |demo: &PathBuf| {
        std::fs::read_to_string(demo.join("runs.jsonl")).is_ok_and(|runs| runs.contains(r#""line":"run""#))
    };
    until("a run has been recorded", || {
        temblor.file("results").exists() && temblor.run_folders("results").iter().any(is_recorded)
    });
    running.signal(SIGTERM);
    let ended = running.end().expect(3);
    assert!(ended.said().contains("interrupted by SIGTERM"), "{}{}", ended.out, ended.err);
    temblor.nothing_is_left();
}
