//! Replay and shrink: a run in virtual time comes out the same, a run on real processes is tried there frame by frame, and a plan
//! that fails becomes as small as can be.

use crate::command::Temblor;
use crate::runner::Need;
use serde_json::Value;
use temblor_workloads::plan::Plan;

/// A run of `fifo` in virtual time in which the hold-back queue skips gaps.
const SKIPS_GAP: &str = "run fifo --bug skips-gap --seed 3 --nodes 3 --time-limit 2s";

/// The demonstration plan of a bug.
fn demonstration(bug: &str) -> String {
    format!("{}/../workloads/demonstrations/{bug}.json", env!("CARGO_MANIFEST_DIR"))
}

#[apply(trial!)]
fn a_scene_waits_for_a_leader_and_lends_it_a_name() {
    let temblor = Temblor::new();
    let plan = |wait_us: u64| {
        let kill = |id: u64| serde_json::json!({ "id": id, "when": { "at_us": id * 1_000 }, "fault": { "kill": { "node": "n1" } } });
        let scene = |at_us: u64| serde_json::json!({ "at_us": at_us, "wait_us": wait_us, "leader": "n1" });
        serde_json::json!({ "format": 1, "algorithm": "raft", "seed": 1, "nodes": ["n1", "n2", "n3", "n4", "n5"], "length_us": 9_000,
            "scenes": [scene(0), scene(1_500)], "faults": [kill(1), kill(2)],
            "operations": [{ "when": { "at_us": 0 }, "node": "n1", "broadcast": 1 }] })
    };
    temblor.write("plan.json", plan(9_000_000).to_string());
    temblor.run("run raft -x sim --plan plan.json").expect(0);
    let ops = temblor.json_lines("results/latest/history.jsonl");
    let exits: Vec<usize> = (0..ops.len()).filter(|at| ops[*at]["f"] == "exit").collect();
    assert_eq!(exits.len(), 2);
    for at in exits {
        assert_eq!(ops[..at].iter().rfind(|op| op["f"] == "leader").unwrap()["process"], ops[at]["process"]);
    }
    temblor.write("plan.json", plan(1).to_string());
    let hurried = temblor.run("run raft -x sim --plan plan.json").said();
    assert!(
        hurried.contains("the plan continued before the system had recovered, in 2 of 2")
            && hurried.contains("1 kill (n1 is down)"),
        "{hurried}"
    );
}

#[apply(trial!)]
fn a_run_in_virtual_time_comes_out_the_same_in_both_of_its_executors() {
    let temblor = Temblor::new();
    let ran = temblor.run(&format!("{SKIPS_GAP} --executor sim"));
    assert_eq!(ran.code, Some(1), "{}", ran.out);
    for executor in ["", " --executor lockstep", " --executor sim"] {
        let replayed = temblor.run(&format!("replay --times 2{executor}"));
        assert!(replayed.out.starts_with("identical 2 times"), "{}", replayed.out);
        assert!(replayed.out_has("VIOLATION of"), "{}", replayed.out);
        assert_eq!(replayed.code, Some(1));
    }
}

#[apply(trial!)]
fn of_several_runs_each_takes_a_line_and_the_first_violation_is_shown_whole() {
    let temblor = Temblor::new();
    let out = temblor.run("run fifo --bug skips-gap -x sim --seed 1 --runs 6 --keep-going").expect(1).out;
    assert_eq!(out.lines().filter(|line| line.starts_with("seed ")).count(), 6, "{out}");
    assert!(out.contains("\nVIOLATION: 6 of 6 runs, ") && out.matches("\nFAIL  fifo-order ").count() == 1, "{out}");
    let out = temblor.run("run fifo -x sim --seed 1 --runs 2").expect(0).out;
    assert!(out.starts_with("seed 1: OK, ") && out.lines().count() == 4, "{out}");
}

#[apply(trial!)]
fn what_a_run_was_asked_to_be_judged_by_every_later_verb_judges_it_by() {
    let temblor = Temblor::new();
    let plan = format!("{}/../workloads/separations/answer-first.json", env!("CARGO_MANIFEST_DIR"));
    let ran = temblor.run(&format!("run fifo --plan {plan} -x sim --require causal-order"));
    assert_eq!(ran.code, Some(1), "{}", ran.err);
    assert_eq!(temblor.run("check results/latest").code, Some(1));
    assert!(temblor.run("explain results/latest").out.starts_with("causal-order: "));
    let replayed = temblor.run("replay results/latest");
    assert!(replayed.code == Some(1) && replayed.out.starts_with("identical"), "{}", replayed.out);
    assert!(temblor.run("shrink results/latest").out.starts_with("shrunk: "));
    // An explicit choice takes precedence.
    assert_eq!(temblor.run("check results/latest --require no-creation").code, Some(0));
}

#[apply(trial!)]
fn a_history_that_comes_out_otherwise_is_named_with_its_line_and_so_is_another_program() {
    let temblor = Temblor::new();
    temblor.run("run fifo --seed 3 --nodes 3 --nemesis none --time-limit 1s --executor sim");
    let history = temblor.read("results/latest/history.jsonl");
    // A space means nothing to a judge, and is another byte.
    let changed = history.replacen("\"type\":\"invoke\"", "\"type\": \"invoke\"", 2);
    let line = 1 + history.lines().position(|line| line.contains("\"type\":\"invoke\"")).unwrap();
    temblor.write("results/latest/history.jsonl", changed);
    let replayed = temblor.run("replay");
    assert!(
        replayed.out.starts_with(&format!("NOT identical: replay 1 differs from line {line} on\n")),
        "{}",
        replayed.out
    );
    assert!(replayed.said().contains("a node breaks the rules of virtual time"), "{}", replayed.err);
    assert_eq!(replayed.code, Some(5));
    let mut record: Value = serde_json::from_str(&temblor.read("results/latest/run.json")).unwrap();
    record["node"]["hash"] = "0123456789abcdef".into();
    temblor.write("results/latest/run.json", record.to_string());
    let replayed = temblor.run("replay --times 1");
    assert!(replayed.err_has("has changed since the run"), "{}", replayed.err);
    assert!(!replayed.said().contains("a node breaks the rules of virtual time"), "{}", replayed.err);
}

#[apply(trial!)]
fn violations_found_on_real_processes_are_reproduced_in_lockstep_frame_by_frame() {
    for (system, bug) in [
        ("fifo", "skips-gap"),
        ("eager", "forgets-relay"),
        ("causal", "received-not-delivered"),
        ("total-lamport", "ties-by-arrival"),
    ] {
        let temblor = Temblor::new();
        temblor.violate_in_time(&format!("run {system} --bug {bug} --plan {}", demonstration(bug)));
        let replayed = temblor.run("replay --executor lockstep");
        assert!(replayed.out_has("message by message in lockstep: reproduced"), "{bug}: {}", replayed.out);
        assert_eq!(replayed.code, Some(1));
        let plan = Plan::parse(&temblor.read("results/latest/concrete.json")).unwrap();
        assert!(plan.faults.iter().any(|fault| temblor_workloads::faults::name_of(&fault.fault) == "bites"));
    }
}

#[apply(trial!)]
fn on_real_processes_it_is_counted_how_often_a_violation_comes_back() {
    let temblor = Temblor::new();
    let plan = demonstration("no-deduplication");
    temblor.violate_in_time(&format!("run retransmit --bug no-deduplication --plan {plan}"));
    let counted = "the violation of no-duplication returned in 2 of 2 runs on real processes\n";
    let replayed = temblor.unless_delayed(|| temblor.run("replay --times 2"), |ended| ended.out.starts_with(counted));
    assert!(replayed.out.starts_with(counted), "{}", replayed.out);
    assert!(replayed.out_has("message by message in lockstep: reproduced"), "{}", replayed.out);
    assert_eq!(replayed.code, Some(1));
}

#[apply(trial!)]
fn a_plan_that_fails_is_shrunk_run_again_and_explained() {
    let temblor = Temblor::new();
    temblor.run(&format!("{SKIPS_GAP} --executor sim"));
    let before = Plan::parse(&temblor.read("results/latest/plan.json")).unwrap();
    let shrunk = temblor.run("shrink --budget 4m");
    assert!(shrunk.out.starts_with("shrunk: "), "{}{}", shrunk.out, shrunk.err);
    assert!(shrunk.out.contains("fifo-order: "), "{}", shrunk.out);
    assert_eq!(shrunk.code, Some(1));
    let plan = Plan::parse(&temblor.read("results/latest/shrunk.json")).unwrap();
    assert!(before.operations.len() > 50 && plan.operations.len() <= 6 && plan.faults.len() <= 3, "{plan:?}");
    let again = temblor.run("run fifo --bug skips-gap --plan results/latest/shrunk.json --executor lockstep");
    assert_eq!(again.code, Some(1), "{}", again.out);
}

#[apply(trial!)]
fn shrink_goes_on_from_its_last_result_if_that_still_fails() {
    let temblor = Temblor::new();
    temblor.run("run fifo --bug skips-gap --plan skips-gap --executor sim").expect(1);
    temblor.shell("cp -rL results/latest failed").expect(0);
    let goes_on = || temblor.run("shrink failed").expect(1).err_has("resuming from shrunk.json");
    assert_eq!([goes_on(), goes_on()], [false, true]);
    let mut plan = Plan::parse(&temblor.read("failed/shrunk.json")).unwrap();
    plan.operations.truncate(1);
    temblor.write("failed/shrunk.json", plan.to_json());
    assert!(!goes_on());
}

#[apply(trial!)]
fn a_violation_found_on_real_processes_is_shrunk_in_virtual_time() {
    let temblor = Temblor::new();
    temblor.violate_in_time(&format!("run fifo --bug ignores-numbers --plan {}", demonstration("ignores-numbers")));
    let shrunk = temblor.run("shrink --budget 4m");
    assert!(shrunk.out.starts_with("shrunk: "), "{}{}", shrunk.out, shrunk.err);
    assert_eq!(shrunk.code, Some(1));
}

#[apply(trial!)]
fn what_can_not_be_replayed_or_shrunk_says_why() {
    let temblor = Temblor::new();
    for verb in ["replay", "shrink"] {
        let ended = temblor.run(&format!("{verb} nowhere"));
        assert_eq!(ended.code, Some(2));
        assert!(ended.err_has("nowhere is not a run directory"), "{}", ended.err);
    }
    temblor.run("run fifo --seed 3 --nodes 3 --nemesis none --time-limit 1s --executor sim");
    let ended = temblor.run("shrink");
    assert_eq!(ended.code, Some(4));
    assert!(ended.err_has("the run has no violation to shrink"), "{}", ended.err);
}

#[apply(trial!)]
fn a_plan_whose_frames_have_times_of_arrival_is_refused_where_time_is_real() {
    let temblor = Temblor::new();
    let bite = r#"{"link":["n1","n2"],"key":"relay/1","nth":1,"fate":{"at_us":5000}}"#;
    let fault = format!(r#"{{"id":1,"when":{{"at_us":0}},"fault":{{"bites":{{"frames":[{bite}]}}}}}}"#);
    let plan = format!(
        r#"{{"format":1,"algorithm":"eager","seed":7,"nodes":["n1","n2"],"length_us":100000,
            "operations":[{{"when":{{"at_us":1000}},"node":"n1","broadcast":1}}],"faults":[{fault}]}}"#
    );
    temblor.write("plan.json", plan);
    let ended = temblor.run("run eager --plan plan.json");
    assert_eq!(ended.code, Some(2), "{}", ended.err);
    assert!(ended.err.contains("at_us") && ended.err_has("--executor lockstep"), "{}", ended.err);
    assert_eq!(temblor.run("run eager --plan plan.json -x sim").code, Some(0));
}

/// A run of a program that is not temblor's own, as far as anybody can tell; and a program that leaves a file.
fn foreign() -> Temblor {
    let temblor = Temblor::new();
    let system = "run fifo --bin ./temblor -x lockstep --seed 3 --nodes 2 --nemesis none --time-limit 500ms";
    temblor.run(&format!("{system} -- node fifo")).expect(0);
    temblor.write("evil.sh", "#!/bin/sh\ntouch harm\n");
    let permissions = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(temblor.file("evil.sh"), permissions).unwrap();
    temblor
}

#[apply(trial!)]
fn a_program_that_was_never_started_here_needs_trust_wherever_its_name_stands() {
    let temblor = foreign();
    assert!(temblor.run("replay").expect(0).out.starts_with("identical"));
    temblor.run("export --format zip --out own.zip").expect(0);
    assert!(temblor.run("replay own.zip").expect(0).out.starts_with("identical"));
    let mut record: Value = serde_json::from_str(&temblor.read("results/latest/run.json")).unwrap();
    record["bin"] = "./evil.sh".into();
    record["bin_env"] = serde_json::json!({ "A": "\u{1b}[2J" });
    temblor.write("results/latest/run.json", record.to_string());
    temblor.run("export --format zip --out evil.zip").expect(0);
    let plan: Value = serde_json::from_str(&temblor.read("results/latest/plan.json")).unwrap();
    std::fs::create_dir(temblor.file("regressions")).unwrap();
    let regression = serde_json::json!({ "format": 1, "property": "survives", "violation": "", "shape": "", "sentence": "",
        "executor": "lockstep", "node": { "bin": "./evil.sh" }, "plan": plan });
    temblor.write("regressions/evil.json", regression.to_string());
    for verb in ["replay", "shrink", "replay evil.zip", "replay -x processes", "regressions verify"] {
        let refused = temblor.run(verb).expect(2);
        assert!(refused.err.contains("evil.sh") && refused.err.contains("--trust"), "{verb}: {}", refused.err);
        assert!(!temblor.file("harm").exists() && !refused.err.contains('\u{1b}'), "{verb}");
    }
    temblor.write(
        "evil.toml",
        "format = 1\nabout = \"\"\nadapter = { command = [\"{here}/evil.sh\"], asks = [\"lin-kv\"] }\npromises = { lin-kv = [\"linearizable\"] }\n",
    );
    let mut plan = plan;
    (plan["algorithm"], plan["workload"]) = ("../evil.toml".into(), "lin-kv".into());
    let regression = serde_json::json!({ "format": 1, "property": "survives", "violation": "", "shape": "", "sentence": "",
        "executor": "processes", "plan": plan });
    temblor.write("regressions/evil.json", regression.to_string());
    let refused = temblor.run("regressions verify").expect(2);
    assert!(refused.err.contains("{here}/evil.sh") && refused.err.contains("--trust"), "{}", refused.err);
    assert!(!temblor.file("harm").exists());
    let trusted = temblor.run("replay evil.zip --trust --times 1");
    assert!(trusted.err_has("trusted: A='\\u{1b}[2J' ") && temblor.file("harm").exists(), "{}", trusted.err);
}

#[apply(trial!)]
#[needs(Need::PYTHON)]
fn a_node_that_only_the_sender_has_is_replaced_by_one_with_its_name() {
    let sender = Temblor::new();
    let node = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/python/fifo.py");
    std::fs::create_dir(sender.file("mine")).unwrap();
    std::fs::copy(&node, sender.file("mine/fifo.py")).unwrap();
    sender
        .run("run fifo --bin mine/fifo.py -x lockstep --nodes 2 --nemesis none --time-limit 200ms --seed 1")
        .expect(0);
    let reader = Temblor::new();
    sender.run(&format!("export --format zip --out {}", reader.file("run.zip").display())).expect(0);
    drop(sender);
    assert!(reader.run("replay run.zip --trust").expect(2).said().contains("the run is missing mine/fifo.py"));
    std::fs::copy(&node, reader.file("fifo.py")).unwrap();
    assert!(reader.run("replay run.zip --trust --times 1").expect(0).out.starts_with("identical"));
}

#[apply(trial!)]
fn a_run_is_replayed_without_a_word_even_where_there_is_no_home() {
    let temblor = Temblor::new();
    let system = "run fifo --bin ./temblor -x lockstep --seed 3 --nodes 2 --nemesis none --time-limit 500ms";
    for home in ["unset HOME", "export HOME=/proc"] {
        let first = format!("unset XDG_STATE_HOME; export TMPDIR=$PWD; {home}");
        temblor.run_below(&first, &format!("{system} -- node fifo")).expect(0);
        temblor.run_below(&first, "replay").expect(0);
    }
}

#[apply(trial!)]
fn a_run_is_verified_by_a_second_one_and_only_in_virtual_time() {
    let temblor = Temblor::new();
    let plan = "--seed 3 --nodes 3 --time-limit 1s --verify";
    assert_eq!(temblor.run(&format!("run fifo {plan} --executor lockstep")).code, Some(0));
    let ended = temblor.run(&format!("run fifo {plan}"));
    assert_eq!(ended.code, Some(2));
    assert!(ended.err_has("--verify needs virtual time"), "{}", ended.err);
}
