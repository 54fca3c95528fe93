//! Tests that temblor, run as for a real system, catches a flawed store under every workload and passes a correct one.
//!
//! Each test writes a description, generates a plan, and runs it in virtual time against the in-memory [`Store`] with
//! one of the flaws that `store.rs` lists. Results are temblor's exit codes: 0 for OK, 1 for a violation, 3 for
//! inconclusive, and 4 for nothing to judge.

mod executor;
mod left_out;
mod machines;
mod overlaps;
mod promises;
mod store;

use serde_json::{Value, json};
use temblor_checkers::check::check;
use temblor_checkers::options::Options;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::WORKLOADS;

use crate::config::options::{Executor, SystemArgs, WishArgs};
use crate::host::exit::Exit;
use crate::runner::sources::generator::drawn;
use crate::systems::System;
use store::Store;

/// A one-node system whose description ends with `lines`, and a plan with 1.5 s of requests. The plan is generated for
/// `nodes` nodes with seed 1, and then all its requests are moved to n1.
fn described(lines: &str, nodes: u16) -> (System, Plan) {
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    let head = "format = 1\nabout = 'a store'\nnodes = 1\nmodel.settle = '3s'\nmodel.patience = '100ms'";
    std::fs::write(&file, format!("{head}\n{lines}")).unwrap();
    let args = SystemArgs { algorithm: file.path().display().to_string(), over: None, fanout: None, http: false };
    let system = System::find(&args, None).unwrap();

    let options = WishArgs {
        nemesis: vec!["none".to_owned()],
        time_limit: Some(1_500_000),
        nodes: Some(nodes),
        rate: 100,
        // These two shape only the workloads `chat` and `burst`.
        chain_depth: 4,
        burst_size: 20,
        ..WishArgs::default()
    };
    let mut plan = drawn(&system, &options, Executor::Processes, 1).unwrap();

    // The plan may have been generated for two nodes, but the store has only one.
    for operation in &mut plan.operations {
        operation.node = "n1".to_owned();
    }
    plan.nodes.retain(|node| node != "n2");
    // Leave time for a kill after the requests. Clear the other lists that may name n2: the broadcasts that deliveries
    // trigger (`rules`), and the nodes that get no requests after the heal (`unprobed`).
    (system, Plan { length_us: 1_900_000, rules: Vec::new(), unprobed: Vec::new(), ..plan })
}

/// A system that serves this workload and promises its properties, and a plan for it.
fn serving(workload: &str) -> (System, Plan) {
    // A row has the workload's properties, separated by commas, and the request types that can be refused alone.
    let promises = Vec::from_iter(promises::row(workload).0.split(','));
    // Payments are drawn for a server and its client.
    described(
        &format!("promises.{workload} = {promises:?}\nadapter = {{ asks = ['{workload}'], command = ['true'] }}"),
        2,
    )
}

/// The exit code and the history of a run with this fault.
fn run((system, plan): &(System, Plan), fault: &Value, flaw: &str) -> (u8, String) {
    let plan = Plan { faults: vec![serde_json::from_value(fault.clone()).unwrap()], ..plan.clone() };
    let (history, _) = executor::run(system, &plan, Store::new(&plan.workload, flaw));
    let verdict = check(|| Ok(history.as_slice()), &Options::default()).unwrap();
    (Exit::from(&verdict).code(), String::from_utf8(history).unwrap())
}

fn kill(at_us: u64) -> Value {
    json!({ "id": 1, "when": { "at_us": at_us }, "fault": { "kill": { "node": "n1" } } })
}

#[test]
fn a_store_that_loses_or_invents_data_or_stays_away_is_a_violation() {
    let mut wrong = Vec::new();
    for workload in WORKLOADS.iter().map(|workload| workload.name) {
        let store = serving(workload);
        // `invents` returns values that nobody wrote. After a restart, `forgets` has lost all data, `stays-away`
        // rejects all requests, `dead-key` those for key 0, and `frozen-key` the writes to it.
        let mut flaws = vec!["none", "stays-away", "invents"];
        if workload != "echo" {
            flaws.push("forgets");
        }
        if ["lin-kv", "kafka", "lock", "watch", "txn-list-append", "txn-rw-register"].contains(&workload) {
            flaws.extend(["dead-key", "frozen-key"]);
        }
        if workload == "appends" {
            // These repeat an append, or apply one but report an error.
            flaws.extend(["adds-twice", "adds-refused"]);
        }

        for flaw in flaws {
            let code = exit_code_after_kill(&store, flaw);
            let expected = if flaw == "none" { 0 } else { 1 };
            if code != expected {
                wrong.push((workload, flaw, code));
            }
        }
    }
    assert_eq!(wrong, []);
}

/// The exit code of a run in which the node is killed after the last planned request.
fn exit_code_after_kill(store: &(System, Plan), flaw: &str) -> u8 {
    run(store, &kill(1_700_000), flaw).0
}

/// A line with the exit codes for a store that refuses all requests, and for those that refuse one type each.
fn refusal_codes(workload: &str) -> String {
    let store = serving(workload);
    let request_types = promises::row(workload).1;
    let by_type = String::from_iter(
        request_types
            .iter()
            .map(|kind| format!(", {kind} {}", exit_code_after_kill(&store, &format!("refuses-{kind}")))),
    );
    format!("{workload}: all {}{by_type}\n", exit_code_after_kill(&store, "refuses"))
}

#[test]
fn a_store_that_refuses_requests_is_inconclusive_or_has_nothing_to_judge() {
    expect_test::expect![[r#"
        broadcast: all 4, read 3
        burst: all 4, read 3
        chat: all 4, read 3
        payments: all 4, read 3
        echo: all 4
        unique-ids: all 4
        lin-kv: all 4, read 3, write 3, cas 3
        g-set: all 4, read 3, add 4
        g-counter: all 4, read 3
        pn-counter: all 4, read 3
        kafka: all 4, poll 3, send 3, list_committed_offsets 3
        lock: all 4, release 3
        watch: all 4, watch 3, remove 3, list 3
        txn-list-append: all 4
        txn-rw-register: all 4
        bank: all 4, transfer 3, balances 3
        queue: all 4, enqueue 3, dequeue 3
        batches: all 4, batch 3, scan 3
        appends: all 4, read 3, add 4
    "#]]
    .assert_eq(&String::from_iter(WORKLOADS.iter().map(|workload| refusal_codes(workload.name))));
}

#[test]
fn a_database_whose_reads_lag_has_the_time_to_settle_to_show_its_commits() {
    for workload in ["txn-list-append", "txn-rw-register"] {
        let promises = format!("promises.{workload} = ['serializable', 'acknowledged-survives']");
        let store = described(&format!("{promises}\nadapter = {{ asks = ['{workload}'], command = ['true'] }}"), 2);
        assert_eq!(["lags", "forgets"].map(|flaw| exit_code_after_kill(&store, flaw)), [0, 1], "{workload}");
    }
}

#[test]
fn a_search_learns_whether_the_writes_before_a_fault_were_read() {
    let mut unread = Vec::new();
    for (workload, keeps_evidence) in
        WORKLOADS.iter().flat_map(|workload| [(workload.name, true), (workload.name, false)])
    {
        let (system, mut plan) = serving(workload);
        plan.surroundings.keeps_evidence &= keeps_evidence;
        let kills = [300_000, 600_000, 900_000].into_iter().zip(1..).map(|(at_us, id)| {
            json!({ "id": id, "when": { "at_us": at_us }, "for_us": 1_000, "fault": { "kill": { "node": "n1" } } })
        });
        plan.faults = serde_json::from_value(kills.collect()).unwrap();

        let (_, observed) = executor::run(&system, &plan, Store::new(workload, "none"));
        if observed.has_unread_writes {
            unread.push((workload, keeps_evidence));
        }
    }

    // `keeps_evidence` keeps clients from overwriting a write that a fault may have lost before it is read.
    let overwriting = ["lin-kv", "kafka", "watch", "txn-rw-register", "batches"];
    assert_eq!(unread, overwriting.map(|workload| (workload, false)));
}

#[test]
fn a_fault_takes_its_whole_course_whatever_its_id() {
    let store = serving("echo");
    let crashes = json!({ "crash-loop": { "node": "n1", "kills": 3, "down_us": 9_000, "up_us": 9_000 } });
    // A run allocates further fault ids above the plan's highest, so try large ids, including some that wrap around.
    for id in [1, (1 << 30) + 1, (1 << 31) + 1, u32::MAX - 100_000, u32::MAX - 5, u32::MAX] {
        let (code, history) = run(&store, &json!({ "id": id, "when": { "at_us": 1_000 }, "fault": crashes }), "none");
        assert_eq!((code, history.matches(r#""f":"exit""#).count()), (0, 3), "{id}");
    }
}

#[test]
fn a_kill_between_two_executions_of_a_test_still_meets_one() {
    // `load` runs repeatedly, with pauses. A fault must end such a pause, or it could meet no load at all. `unseen`
    // declares that the test uses the system without sending packets.
    let lines = "process = [{ name = 'd', command = ['true'] }]
        test = [{ name = 'load', when = 'during', unseen = true, command = ['true'] }, { name = 'check', when = 'after', command = ['true'] }]";
    let store = described(lines, 1);
    for at_us in (700_000..760_000).step_by(10_000) {
        assert_eq!(run(&store, &kill(at_us), "none").0, 0, "{at_us}");
    }
}

#[test]
fn a_short_drain_does_not_wait_for_a_tenth_of_the_time_to_settle() {
    let lines = "promises.lin-kv = ['linearizable']\nadapter = { asks = ['lin-kv'], command = ['true'] }";
    let (system, mut plan) = described(lines, 2);

    let end_ms = [false, true].map(|short_drain| {
        plan.surroundings.short_drain = short_drain;
        let (history, _) = executor::run(&system, &plan, Store::new("lin-kv", "none"));
        let last = String::from_utf8(history).unwrap().lines().last().map(serde_json::from_str::<Value>);
        last.unwrap().unwrap()["time"].as_u64().unwrap() / 1_000_000
    });
    // The usual drain takes a tenth of the 3 s to settle plus 50 ms, so 350 ms. The short one takes 250 ms.
    assert_eq!(end_ms[0] - end_ms[1], 100);
}
