//! Nodes as people write them for Maelstrom, under `temblor test`: a good one is clean, and what is wrong with others is said.

mod transactions;

use std::time::{Duration, Instant};

use crate::command::{Ended, Temblor};
use crate::runner::{Need, Trial};

/// The nodes, each named by its workload; the last argument says how it differs from a good one.
const NODES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/maelstrom_nodes");

/// A trial for each sentence.
pub(crate) fn trials() -> Vec<Trial> {
    let cases: [(&str, fn()); 27] = [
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
        ("a log that ends early, or whose offsets fall, is caught", broken_logs),
        ("each client counts its own requests", || catches("unique-ids", &["borrows-ids"])),
        ("a cas meets absent keys and other values", || catches("lin-kv", &["upserts", "never-compares"])),
        ("a poll names several logs", || catches("kafka", &["one-offset"])),
        ("a cas that changes nothing proves nothing in seq-kv, by chance in 20 runs", stale_cas),
        ("messages to and from services take the latency", slow_services),
        ("without requests only broadcast nodes get neighbours", no_requests),
        ("a single node runs with any fault", alone),
        ("a mistake in an envelope is named", bad_envelopes),
        ("nodes are counted or named", names),
        ("no option of `test` is overruled in silence", overruled),
        ("`test` takes an algorithm and the options of `run`", like_run),
        ("transactions on services pass at their level and no higher", transactions::in_services),
        ("totally available transactions are read committed", transactions::totally_available),
        ("each option of transactions shapes the plan", transactions::options_shape_the_plan),
        ("consistency models replace the promised levels", transactions::models_replace_the_levels),
    ];
    cases.into_iter().map(|(name, case)| Trial::needing(&[Need::PYTHON], name, case)).collect()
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
    assert!(ended.said().contains("per operation (msgs-per-op)"), "{}", ended.err);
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
    assert!(ended.out_has("VIOLATION of availability.") && !ended.out.contains("OK:"), "{}", ended.out);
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
    assert!(ended.out_has("never returned by a poll: 0 of"), "{}", ended.out);
}

fn lags() {
    let ended = test_of("kafka", "lags", "--settle 1s", 0);
    assert!(ended.out_has("not promised, did not hold: log-complete"), "{}", ended.out);
}

fn broken_logs() {
    says(&test_of("kafka", "drops-tail", "--settle 1s", 1), "no poll ever returned it, and the last one found nothing");
    let options = "-w kafka --node-count 1 --concurrency 1 --time-limit 1 --rate 100 --settle 1s --seed 1";
    let ended = Temblor::new().run(&format!("test {options} --bin python3 -- {NODES}/kafka.py swaps")).expect(1);
    says(&ended, "FAIL sends-in-order");
}

/// The command for `store.py`, whose arguments follow without `--`.
fn store(options: &str, how: &str) -> String {
    format!("test --time-limit 1 --rate 150 --settle 1s --seed 1 {options} --bin python3 {NODES}/store.py {how}")
}

fn says(ended: &Ended, text: &str) {
    let all = format!("{} {}", ended.out, ended.err);
    assert!(all.split_whitespace().collect::<Vec<_>>().join(" ").contains(text), "{all}");
}

fn catches(workload: &str, mistakes: &[&str]) {
    let (temblor, options) = (Temblor::new(), format!("-w {workload} --node-count 1 --concurrency 2n"));
    temblor.run_in_time(&store(&options, "good"), 0);
    for how in mistakes {
        let ended = temblor.run_in_time(&store(&options, how), 1);
        assert!(!ended.out_has("VIOLATION of survives"), "{}", ended.out);
    }
}

fn stale_cas() {
    let temblor = Temblor::new();
    temblor.run_in_time(&store("-w g-counter", "good"), 0);
    says(&temblor.run_in_time(&store("-w g-counter --test-count 20", "sequential"), 1), "VIOLATION of counter-sums");
}

fn slow_services() {
    let temblor = Temblor::new();
    temblor.run_in_time(&store("-w g-counter --nodes 1 --latency 50 --time-limit 2 --rate 3", "good"), 0);
    let history = temblor.json_lines("results/latest/history.jsonl");
    let times: Vec<u64> = history.iter().filter(|op| op["f"] == "add").filter_map(|op| op["time"].as_u64()).collect();
    assert!(times[1] - times[0] >= 200_000_000, "{times:?}");
    temblor.write("plan.json", temblor.read("results/latest/plan.json"));
    temblor.run_in_time(&format!("test --plan plan.json --bin python3 {NODES}/store.py good"), 0);
}

fn no_requests() {
    let ended = Temblor::new().run(&store("-w lin-kv --nodes 1 --rate 0", "good")).expect(4);
    says(&ended, "0 operations");
}

fn alone() {
    let temblor = Temblor::new();
    temblor.run_in_time(&store("-w unique-ids --nodes 1 --nemesis kill --settle 10s", "good"), 0);
    assert!(temblor.read("results/latest/history.jsonl").contains(r#""incarnation":2"#));
    let ended = temblor.run_in_time(&store("-w unique-ids --nodes 1 --nemesis partition", "good"), 0);
    says(&ended, "--nemesis partition has no effect");
    says(&ended, "no faults were tested");
}

fn bad_envelopes() {
    let mistakes =
        [("unended", "a line without a newline"), ("nameless", "src is missing"), ("unprompted", "in_reply_to")];
    for (how, text) in mistakes {
        says(&Temblor::new().run(&store("--nodes 1 --init-timeout 3s", how)), text);
    }
}

fn names() {
    let temblor = Temblor::new();
    temblor.write("hosts", "x\ny\n");
    for (options, names) in [
        ("--nodes 3", r#"["n0","n1","n2"]"#),
        ("--nodes a,b,c", r#"["a","b","c"]"#),
        ("--node a -n b --nodes-file hosts", r#"["a","b","x","y"]"#),
    ] {
        temblor.run_in_time(&store(&format!("-w unique-ids {options}"), "good"), 0);
        assert!(temblor.read("results/latest/plan.json").contains(names), "{options}");
    }
    for names in ["a,a", "c1", "lin-kv", "a/b", "0"] {
        temblor.run(&store(&format!("--nodes {names}"), "good")).expect(2);
    }
}

fn overruled() {
    let options = "-w unique-ids --nodes a --node-count 2 --key-count 3 --nemesis partition --nemesis-interval 5";
    let ended = Temblor::new().run_in_time(&store(options, "good"), 0);
    for text in ["their number overrides them", "--key-count has no effect", "faults are cut short"] {
        says(&ended, text);
    }
}

fn like_run() {
    let temblor = Temblor::new();
    let ended = temblor.run("test fifo -x sim --runs 2").expect(0);
    assert!(ended.out.lines().last().is_some_and(|line| line.contains("no faults were tested")), "{}", ended.out);
    assert_eq!(temblor.run("test -w echo -x sim --test-count 2 --json").expect(0).verdicts().len(), 2);
    let ended = temblor.run("test fifo -x sim --bug ignores-numbers --plan ignores-numbers").expect(1);
    assert!(!ended.out_has("no faults were tested"), "{}", ended.out);
}
