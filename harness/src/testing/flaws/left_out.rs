//! Three nodes share one store, and the heal leaves n2 out. Both endings of such a run count.

use serde_json::json;
use temblor_checkers::check::check;
use temblor_checkers::options::Options;
use temblor_workloads::workloads::WORKLOADS;

use super::store::Store;
use super::{executor, serving};
use crate::host::exit::Exit;
use crate::run::commands::Command;
use crate::run::inputs::Input;

/// The workloads whose final requests show that a node has no data.
const STORING: [&str; 9] =
    ["broadcast", "lin-kv", "g-set", "g-counter", "kafka", "txn-list-append", "bank", "batches", "appends"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Case {
    /// n2 is cut off at the heal.
    CutOff,
    /// n2 is down at the heal.
    Killed,
    /// n2 has lost all data.
    Damaged,
    /// Only n2 has the data, and the others get it when n2 returns.
    WithoutQuorum,
}

/// The exit code of a run in which n2 has returned.
fn exit_code(workload: &str, case: Case) -> u8 {
    let (system, mut plan) = serving(workload);
    plan.nodes = system.node_names(3);
    plan.faulty = vec!["n2".to_owned()];
    if case == Case::Killed {
        let kill = json!({ "id": 1, "when": { "at_us": 1_700_000 }, "fault": { "kill": { "node": "n2" } } });
        plan.faults = vec![serde_json::from_value(kill).unwrap()];
    }

    let mut complete = Store::new(workload, "none");
    let mut empty = Store::new(workload, "none");
    let mut is_cut_off = false;
    let (history, _) = executor::run_on(&system, &plan, &mut |command, now_ns| {
        let mut store = &mut complete;
        match &command {
            Command::DisturbLinks { .. } => is_cut_off = true,
            Command::HealLinks { .. } => is_cut_off = false,
            // The streams of the other nodes outlive a kill of n2.
            Command::Kill(_) => store = &mut empty,
            Command::SendRequest { node: 1, .. } if case == Case::Damaged => store = &mut empty,
            Command::SendRequest { request, .. } if case == Case::WithoutQuorum && is_cut_off => {
                // No write is missing in the end, so only the first ending shows the flaw.
                if !request.asked.is_read() {
                    return executor::obey(command, &plan, &mut complete, now_ns);
                }
                store = &mut empty;
            }
            _ => {}
        }
        executor::obey(command, &plan, store, now_ns)
    });

    assert!(String::from_utf8_lossy(&history).contains(r#""f":"return""#), "{workload}");
    Exit::from(&check(|| Ok(history.as_slice()), &Options::default()).unwrap()).code()
}

#[test]
fn a_correct_node_that_returns_is_ok_under_every_workload() {
    for workload in WORKLOADS.iter().map(|workload| workload.name) {
        assert_eq!([Case::CutOff, Case::Killed].map(|case| exit_code(workload, case)), [0, 0], "{workload}");
    }
}

#[test]
fn a_node_that_returns_without_its_data_is_a_violation() {
    let codes = STORING.map(|workload| (workload, exit_code(workload, Case::Damaged)));
    assert_eq!(codes, STORING.map(|workload| (workload, 1)));
}

#[test]
fn a_write_without_a_quorum_is_a_violation_although_the_returning_node_repairs_it() {
    for workload in STORING.into_iter().chain(["queue"]) {
        assert_eq!(exit_code(workload, Case::WithoutQuorum), 1, "{workload}");
    }
}

#[test]
fn a_node_that_is_cut_off_during_a_rolling_restart_gets_ready_after_its_return() {
    let (system, mut plan) = serving("g-set");
    plan.nodes = system.node_names(3);
    plan.faulty = vec!["n1".to_owned()];
    plan.scenes = serde_json::from_value(json!([{ "at_us": 0, "wait_us": 1_000_000 }])).unwrap();
    let fault = json!({ "id": 1, "when": { "at_us": 1_700_000 }, "fault": { "rolling-restart": { "down_us": 1_000, "up_us": 1_000 } } });
    plan.faults = vec![serde_json::from_value(fault).unwrap()];

    let mut store = Store::new("g-set", "none");
    let (history, _) = executor::run_on(&system, &plan, &mut |command, now_ns| match command {
        Command::Start { node: 0, incarnation } if incarnation.number > 1 => {
            vec![Input::Started(0)]
        }
        Command::HealLinks { .. } => vec![Input::Ready { node: 0, reports_syncs: false }],
        command => executor::obey(command, &plan, &mut store, now_ns),
    });

    assert!(String::from_utf8_lossy(&history).contains(r#""f":"return""#));
    assert_eq!(Exit::from(&check(|| Ok(history.as_slice()), &Options::default()).unwrap()).code(), 0);
}
