//! The points that the lectures make about what their algorithms can't do, each as a plan that shows it, simulated and on real
//! processes. `harness/docs/lectures.md` has all scenes with their pictures.

use crate::command::Temblor;
use serde_json::Value;
use temblor_workloads::lectures::{SCENES, Scene};

/// A node, and what it delivers.
type Delivered = (&'static str, &'static [u64]);

/// A point: the system, its plan in workloads/lectures, and what each node delivers.
const POINTS: &[(&str, &str, &[Delivered])] = &[
    ("retransmit", "sender-killed-half-way", &[("n1", &[1]), ("n2", &[1]), ("n3", &[])]),
    ("fifo --over best-effort", "fifo-over-lossy-links", &[("n1", &[1, 2, 3]), ("n2", &[]), ("n3", &[1, 2, 3])]),
    ("total-sequencer", "sequencer-killed", &[("n1", &[1]), ("n2", &[1]), ("n3", &[1])]),
    ("total-lamport", "one-node-down", &[("n1", &[1]), ("n2", &[1]), ("n3", &[1])]),
];

fn deliveries(temblor: &Temblor, node: &str) -> Vec<u64> {
    let ops = temblor.json_lines("results/latest/history.jsonl");
    let own = ops.iter().filter(|op| op["process"] == node && op["f"] == "deliver");
    own.filter_map(|op| op["value"].as_u64()).collect()
}

fn shows(executor: &str) {
    let temblor = Temblor::new();
    for (system, plan, delivered) in POINTS {
        // The lost property is not promised, so nothing is violated.
        temblor.run_in_time(&format!("run {system} --plan {plan} --executor {executor}"), 0);
        for (node, messages) in *delivered {
            assert_eq!(deliveries(&temblor, node), *messages, "{plan}, {node}, {executor}");
        }
    }
}

#[apply(trial!)]
fn the_lectures_points_show_on_real_processes() {
    shows("processes");
}

#[apply(trial!)]
fn the_lectures_points_show_in_simulation() {
    shows("sim");
}

/// How often the one charge stands in the ledger, and how its client was answered.
const CHARGES: &[(&str, &str, usize, &str)] = &[
    ("rpc --over no-retry", "charge-answer-lost", 1, "info"),
    ("rpc --over retry", "charge-repeated", 2, "ok"),
    ("rpc --over memory-keys", "charge-repeated-after-crash", 2, "ok"),
    ("rpc", "charge-once", 1, "ok"),
];

#[apply(trial!)]
fn a_repeated_call_takes_effect_twice_unless_its_key_outlives_a_crash() {
    for executor in ["processes", "processes --http", "lockstep", "sim"] {
        let temblor = Temblor::new();
        for (system, plan, times, answer) in CHARGES {
            temblor.run_in_time(&format!("run {system} --plan {plan} --executor {executor}"), 0);
            let ops = temblor.json_lines("results/latest/history.jsonl");
            let ledger = ops.iter().rfind(|op| op["f"] == "ledger" && op["type"] == "ok").unwrap();
            let records = ledger["value"]["ledger"].as_array().unwrap();
            let charged = records.iter().filter(|record| record["amount"] == 101).count();
            let told = ops.iter().rfind(|op| op["f"] == "charge" && op["value"]["charge"] == 1).unwrap();
            // In real time, a reply that is late causes one more retry.
            let charged = if executor.starts_with("processes") { charged.min(2) } else { charged };
            assert_eq!((charged, told["type"].as_str().unwrap()), (*times, *answer), "{plan}, {executor}");
        }
    }
}

/// A leader while the network is split: its term, its name, and how much it delivered.
type Leader = (u64, String, usize);

/// The leader that was cut off, and that of the others; `None` where nobody else was elected before the network was whole.
fn split_brain(ops: &[Value]) -> Option<(Leader, Leader)> {
    let place = |kind: &str| ops.iter().position(|op| op["f"] == "partition" && op["type"] == kind);
    let (cut, whole) = (place("invoke")?, place("ok")?);
    let last = |ops: &[Value]| {
        let claims = ops.iter().filter(|op| op["f"] == "leader");
        claims.filter_map(|op| Some((op["value"]["term"].as_u64()?, op["process"].as_str()?.to_owned()))).max()
    };
    let delivered = |node: &str| {
        let of_node = ops[cut..whole].iter().filter(|op| op["process"] == node && op["f"] == "deliver");
        of_node.count()
    };
    let (old, new) = (last(&ops[..cut])?, last(&ops[cut..whole])?);
    let (by_old, by_new) = (delivered(&old.1), delivered(&new.1));
    Some(((old.0, old.1, by_old), (new.0, new.1, by_new)))
}

#[apply(trial!)]
fn two_leaders_of_different_terms_meet_and_the_old_one_cannot_commit() {
    let plan = concat!(env!("CARGO_MANIFEST_DIR"), "/../workloads/lectures/split-brain.json");
    for executor in ["processes", "lockstep", "sim"] {
        let temblor = Temblor::new();
        let run = || {
            temblor.run_in_time(&format!("run raft --plan {plan} --executor {executor}"), 0);
            split_brain(&temblor.json_lines("results/latest/history.jsonl"))
        };
        // The others deliver meanwhile; the old leader does not.
        let is_told = |leaders: &Option<(Leader, Leader)>| {
            leaders.as_ref().is_some_and(|(old, new)| new.0 > old.0 && new.1 != old.1 && old.2 == 0 && new.2 > 0)
        };
        // On a busy machine an election may take longer than the split, or a leader fall without one.
        let leaders = temblor.unless_delayed(run, is_told);
        assert!(is_told(&leaders), "{executor}: {leaders:?}");
        // The three round trips, by the keys of their frames.
        let frames = temblor.read("results/latest/messages.jsonl");
        for step in ["request-vote/", "vote/", "append/", "appended/", "commit/"] {
            assert!(frames.contains(&format!("\"{step}")), "{executor}: {step}");
        }
    }
}

/// What the picture of each scene has to show.
const SHOWN: &[(&str, &[&str])] = &[
    ("charge-answer-lost", &["n1 charges the card", "the reply is lost", "the shop gives up", "no reply"]),
    ("charge-repeated", &["the reply is lost", "the request arrives again", "charged twice"]),
    ("charge-repeated-after-crash", &["the reply is lost", "n1 crashes", "the request arrives again", "charged twice"]),
    ("charge-once", &["the reply is lost", "n1 crashes", "the request arrives again", "charged  record 1 (key"]),
    ("two-generals", &["the request is lost", "the reply is lost", "no record"]),
    ("logical-clocks", &["m1 happened before m2", "m2 and m3 are concurrent", "Lamport timestamps can't show that"]),
    ("overtaken", &["n3 delivered  m2 m1"]),
    ("held-back", &["m2 arrives, and is held back", "n3 delivered  m1 m2"]),
    ("answer-first", &["n2 delivered  m1 m2", "n3 delivered  m2 m1"]),
    ("crossed", &["n1 delivered  m1 m2", "n2 delivered  m2 m1"]),
    ("answer-held-back", &["m2 arrives, and is held back", "n2 delivered  m1 m2", "n3 delivered  m1 m2"]),
    ("one-order", &["n1 leads", "n1 delivered  m2 m3 m1", "n2 delivered  m2 m3 m1", "n3 delivered  m2 m3 m1"]),
    (
        "order-of-sending",
        &["m2 reaches the leader, and is held back", "n1 delivered  m3 m1 m2", "n3 delivered  m3 m1 m2"],
    ),
    (
        "order-of-timestamps",
        &["m1 with timestamp (1,n1)", "m2 with timestamp (1,n2)", "timestamp 2 of n3", "n2 delivered  m1 m2"],
    ),
    ("doubled", &["n2 delivered  m1 m1"]),
    ("sender-killed-half-way", &["n2 delivers m1", "n1 crashes", "m1 is missing at n3"]),
    ("relayed", &["n2 delivers m1", "n3 delivers m1", "n1 has m1 already", "n2 has m1 already", "n3 has m1 already"]),
    ("half-way", &["m1 is lost", "n1 crashes", "n3 delivers m1"]),
    ("alone", &["n1 delivers m1", "n1 crashes", "m1 is missing at n2, n3"]),
    ("gossip-misses", &["n1 has m1 already", "m1 is missing at n6"]),
    ("fifo-over-lossy-links", &["m1 is lost", "m2 arrives, and is held back for good", "m1 is missing at n2"]),
    ("sequencer-killed", &["n1 leads", "n1 crashes", "m2 can't reach the leader", "m2 is missing at n2, n3"]),
    ("one-node-down", &["timestamp 2 of n3", "n3 crashes", "m2 with timestamp (3,n1)", "m2 is missing at n1, n2"]),
    (
        "one-value",
        &["n3 broadcasts m2", "\"I promise. I have accepted this value.\"", "n1 delivers m1", "n3 delivers m1"],
    ),
    ("one-vote", &["\"Shall I lead term 1?\"", "\"No, I have voted.\"", "n3 leads term 1"]),
    ("three-round-trips", &["\"Shall I lead term 1?\"", "\"Can we deliver this next?\"", "\"Right, now deliver it.\""]),
    ("leader-killed", &["n3 leads term 1", "n3 crashes", "timeout: n2 hears no leader", "n2 leads term 2"]),
    ("ballots", &["timeout: n3 hears no leader", "n3 leads term 1003", "\"Right, now deliver it.\" n1 delivers m2"]),
    ("view-change", &["n1 broadcasts m1", "\"On to view 2?\"", "n2 leads term 2", "n1 delivered  m1 m2"]),
    ("epochs", &["\"Shall I lead epoch 1?\"", "\"Let this be our log.\"", "\"Right, now deliver it.\" n1 delivers m1"]),
    ("split-brain", &["n2 leads term 2", "\"Can we deliver this next?\" is lost", "n3 learns of term 2"]),
    ("no-quorum", &["n1 crashes", "n2 crashes", "\"Can we deliver this next?\" is lost", "n3 delivers m2"]),
    ("stale-read", &["a client writes 2", "a client reads 1"]),
    (
        "seen-and-unseen",
        &["n1 and n2 are a quorum: the read returns 1", "n2 and n3 are a quorum: the read returns nothing"],
    ),
    ("written-back", &["n3 writes the value back to n2", "n2 and n3 are a quorum: the read returns 1"]),
    ("lost-write", &["a client writes 1 with timestamp (1,n2)", "which keeps its own", "a client reads 1"]),
    ("counted-apart", &["an update is lost", "a client reads 2"]),
];

#[apply(trial!)]
fn every_scene_shows_what_it_claims() {
    let temblor = Temblor::new();
    let listed = temblor.run("lectures").expect(0).out;
    assert_eq!(SHOWN.len(), SCENES.len());
    for Scene { name, loses, .. } in SCENES {
        assert!(listed.contains(&format!("  temblor lectures {name}\n")), "{name} is not listed");
        let shown = temblor.run(&format!("lectures {name}")).expect(0).out;
        assert!(shown.lines().all(|line| line.chars().count() <= 80), "{name} is too wide:\n{shown}");
        assert!(loses.is_empty() || shown.contains(&format!("\n{loses}: ")), "{name} keeps {loses}:\n{shown}");
        let heads = |line: &str| line.chars().filter(|c| "▶◀".contains(*c)).count();
        assert!(shown.lines().all(|line| heads(line) <= 1), "{name} has two arrows in one line:\n{shown}");
        has_all(name, &shown, SHOWN);
    }
}

/// What another algorithm makes of the same situation.
const BETTER: &[(&str, &[&str])] = &[
    ("charge-answer-lost", &["the reply is lost", "the shop learns that charge 1 succeeded", "charged  record 1 (key"]),
    ("charge-repeated", &["the reply is lost", "the request arrives again", "charged  record 1 (key"]),
    ("charge-repeated-after-crash", &["n1 crashes", "the request arrives again", "charged  record 1 (key"]),
    ("overtaken", &["m2 arrives, and is held back", "n3 delivered  m1 m2"]),
    ("answer-first", &["m2 arrives, and is held back", "n3 delivered  m1 m2"]),
    ("crossed", &["n1 delivered  m1 m2", "n2 delivered  m1 m2", "n3 delivered  m1 m2"]),
    ("one-order", &["m2 reaches the leader, and is held back", "n3 delivered  m3 m1 m2"]),
    ("doubled", &["n2 delivers m1"]),
    ("sender-killed-half-way", &["n1 crashes", "n3 delivers m1"]),
    ("alone", &["m1 is lost", "n1 crashes"]),
    ("gossip-misses", &["n6 delivers m1"]),
    ("fifo-over-lossy-links", &["m1 is lost", "n2 delivered  m1 m2 m3"]),
    ("sequencer-killed", &["n1 leads term 1", "n1 crashes", "leads term 2", "n2 delivered  m1 m2 m3"]),
    ("one-node-down", &["n3 crashes", "n1 delivered  m1 m2", "n2 delivered  m1 m2"]),
    ("stale-read", &["a client writes 2", "the read returns 2"]),
    ("seen-and-unseen", &["n2 and n3 are a quorum: the read returns 1"]),
    ("lost-write", &["the write of 2 is done", "the read returns 2"]),
];

#[apply(trial!)]
fn what_does_better_is_better_in_the_same_situation() {
    let temblor = Temblor::new();
    for Scene { name, better, loses, .. } in SCENES.iter().filter(|scene| !scene.better.is_empty()) {
        let shown = temblor.run(&format!("run {better} --plan {name} -x sim")).expect(0).out;
        assert!(!shown.contains("never started"), "{better} is spared what {name} is about:\n{shown}");
        let property = shown.lines().find(|line| line.split_whitespace().nth(1) == Some(loses));
        assert!(property.is_none_or(|line| line.contains(" held")), "{better} loses {loses} too:\n{shown}");
        has_all(name, &shown, BETTER);
    }
}

fn has_all(name: &str, shown: &str, claims: &[(&str, &[&str])]) {
    let (_, phrases) = claims.iter().find(|(scene, _)| *scene == name).expect("every scene claims something");
    // Notes are folded, beside lines that go on.
    let words = |text: &str| text.split([' ', '\n', '│']).filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    let text = words(shown);
    for phrase in *phrases {
        assert!(text.contains(&words(phrase)), "{name} does not show {phrase:?}:\n{shown}");
    }
}

#[apply(trial!)]
fn after_a_violation_a_scene_ends_with_its_explanation() {
    let temblor = Temblor::new();
    let ran = temblor.run("run eager --bug forgets-relay --plan half-way -x sim").expect(1).out;
    let explained = temblor.run("explain").expect(0).out;
    assert!(ran.ends_with(&explained), "{ran}\n{explained}");
    assert!(explained.contains("n3 never did"), "{explained}");
}

#[apply(trial!)]
fn a_scene_whose_fault_misses_another_algorithm_is_not_green() {
    Temblor::new().run("run total-lamport --plan sequencer-killed -x sim --beyond-model").expect(3);
}

#[apply(trial!)]
fn scenes_are_found_by_topic() {
    let temblor = Temblor::new();
    let found = temblor.run("lectures total order").expect(0).out;
    assert!(found.contains("  temblor lectures sequencer-killed\n") && found.contains("  temblor run fifo-total\n"));
    assert!(temblor.run("lectures FLP").expect(0).out_has("Not covered"));
    for scene in SCENES {
        assert!(temblor.run(&format!("lectures {}", scene.part)).expect(0).out_has(scene.name), "{}", scene.part);
    }
    let missed = temblor.run("lectures overtakin").expect(2).said();
    assert!(missed.contains("did you mean overtaken?"), "{missed}");
}

#[apply(trial!)]
fn every_plan_of_the_folders_is_a_scene() {
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let folders = ["lectures", "separations"].map(|name| root.join("workloads").join(name));
    let files = folders.iter().flat_map(|folder| std::fs::read_dir(folder).unwrap().flatten());
    let mut names: Vec<String> =
        files.map(|file| file.file_name().into_string().unwrap().replace(".json", "")).collect();
    let mut scenes: Vec<&str> = SCENES.iter().map(|scene| scene.name).collect();
    names.sort();
    scenes.sort_unstable();
    assert_eq!(names, scenes);
}

#[apply(trial!)]
fn a_right_run_is_drawn_too() {
    let temblor = Temblor::new();
    temblor.run("run causal --nemesis partition --seed 3 --time-limit 1s -x sim").expect(0);
    let shown = temblor.run("explain").expect(0).out;
    assert!(shown.starts_with("OK: ") && shown.contains("         ms  "), "{shown}");
    temblor.run("run raft --nemesis none --nodes 3 --time-limit 1s -x sim").expect(0);
    let shown = temblor.run("explain").expect(0).out;
    assert!(shown.contains(" took longest to reach all nodes, ") && shown.contains("  #         ms  "), "{shown}");
}
