//! Searches of consensus nodes: storms, small clusters, and `commit-on-quorum`.

use serde_json::{Value, json};

use crate::command::Temblor;

/// The plans of a search of Raft with these further keys.
fn plans(search: &str, scenario: &str) -> Vec<Value> {
    let temblor = Temblor::new();
    let scenario = format!("algorithms = ['raft']\nexecutors = ['sim']\nfaults = ['all']\n{scenario}");
    temblor.write("c.toml", format!("runs = 80\nseed = 1\n[search]\n{search}\n[[scenario]]\n{scenario}"));
    temblor.run("campaign c.toml --keep all").expect(0);
    let all = temblor.shell("cat results/2*/runs/*/plan.json").expect(0).out;
    serde_json::Deserializer::from_str(&all).into_iter().map(Result::unwrap).collect()
}

/// Only a storm has several faults from its beginning to its end, and a partition at once.
fn is_storm(plan: &&Value) -> bool {
    let first = || plan["faults"].as_array().unwrap().iter().filter(|fault| fault["when"]["at_us"] == 0);
    first().filter(|fault| fault["for_us"].is_null()).count() > 2
        && first().any(|fault| fault["fault"]["partition"].is_object())
}

fn has_three_nodes(plan: &&Value) -> bool {
    plan["nodes"].as_array().unwrap().len() == 3
}

#[apply(trial!)]
fn a_search_has_storms_and_mostly_three_nodes_unless_told_otherwise() {
    let usual = plans("", "");
    assert!((12..60).contains(&usual.iter().filter(is_storm).count()));
    assert!((36..70).contains(&usual.iter().filter(has_three_nodes).count()));
    let chosen = plans("storms = false", "nodes = [4]");
    assert_eq!(chosen.iter().filter(|plan| !is_storm(plan) && !has_three_nodes(plan)).count(), 80);
}

#[apply(trial!)]
fn a_premature_commit_is_red_in_virtual_time_without_any_fault() {
    let temblor = Temblor::new();
    let run = "run raft --bug commits-alone --nodes 3 --nemesis none --time-limit 1 --seed 1";
    for executor in ["sim", "lockstep"] {
        let ended = temblor.run(&format!("{run} -x {executor}")).expect(1);
        assert!(ended.out_has("VIOLATION of commit-on-quorum."), "{}", ended.said());
    }
    assert!(temblor.run("replay results/latest -x processes").expect(2).err.contains("lockstep"));
    let own = format!(
        "run raft -x lockstep --nodes 3 --nemesis none --time-limit 1 --seed 1 --bin {}",
        temblor.program().display()
    );
    temblor.run(&format!("{own} -- node raft --bug commits-alone")).expect(0);
    temblor.run("check --require commit-on-quorum").expect(1);
}

#[apply(trial!)]
fn quorums_cannot_be_required_on_real_processes() {
    let temblor = Temblor::new();
    temblor.run_in_time("run raft --nodes 3 --nemesis none --time-limit 1", 0);
    assert!(!temblor.read("results/latest/history.jsonl").contains("commit-on-quorum"));
    for command in ["run raft", "run raft --for 5s", "check"] {
        let ended = temblor.run(&format!("{command} --require commit-on-quorum")).expect(2);
        assert!(ended.err.contains("lockstep"), "{}", ended.said());
    }
}

#[apply(trial!)]
fn a_storm_in_which_nothing_is_delivered_leaves_a_search_conclusive() {
    let temblor = Temblor::new();
    let search = |limit: &str, seed: u64| {
        let scenario =
            "algorithms = ['fifo-total']\nexecutors = ['sim']\nfaults = ['all']\nrate = 1\ntime-limit = '1s'";
        temblor.write("c.toml", format!("{limit}\nseed = {seed}\n[search]\n[[scenario]]\n{scenario}"));
        temblor.run("campaign c.toml --keep all --jobs 1")
    };
    let of_first_run = |name: &str| -> Value {
        serde_json::from_str(&temblor.read(&format!("results/latest/runs/000000/{name}"))).unwrap()
    };

    // A search without time can't replace its first plan, so it keeps that run.
    let begins_with_silent_storm = |seed: &u64| {
        search("time = '1us'", *seed);
        is_storm(&&of_first_run("plan.json")) && of_first_run("run.json")["reasons"][0]["kind"] == "no-events"
    };
    let seed = (1..200).find(begins_with_silent_storm).expect("some storm keeps its only message from every node");

    search("runs = 3", seed).expect(0);
    let lines = temblor.json_lines("results/latest/runs.jsonl");
    let first = lines.iter().find(|line| line["k"] == 0).unwrap();
    assert_eq!(first["mark"], "held");
    assert!(first["reached"]["repeated_because"][0].to_string().contains("no node reported `deliver`"), "{first}");
}

#[apply(trial!)]
fn a_run_in_which_faults_prevent_every_delivery_only_lacks_events() {
    let temblor = Temblor::new();
    let kill = json!([{ "id": 1, "when": { "at_us": 0 }, "fault": { "kill": { "node": "n1" } } }]);
    let late = json!([{ "when": { "at_us": 100_000 }, "node": "n2", "broadcast": 1 }]);
    temblor.write_plan("fifo-total --nodes 3", &json!({ "faults": kill, "operations": late }));
    temblor.run("run fifo-total -x sim --plan plan.json").expect(3);
    let run: serde_json::Value = serde_json::from_str(&temblor.read("results/latest/run.json")).unwrap();
    let reasons = run["reasons"].as_array().unwrap();
    assert!(!reasons.is_empty() && reasons.iter().all(|reason| reason["kind"] == "no-events"), "{reasons:?}");
}

#[apply(trial!)]
fn a_search_of_a_maelstrom_node_varies_the_size_and_keeps_the_names() {
    let temblor = Temblor::new();
    let test = "test -w echo --for 1us --time-limit 0.3 --seed 1 --bin /bin/false";
    for flags in ["", "--node-count 5"] {
        temblor.run(&format!("{test} {flags}"));
        assert_eq!(temblor.read("results/latest/campaign.toml").contains("nodes = ["), !flags.is_empty());
        assert!(temblor.shell("cat results/latest/runs/000000/plan.json").expect(0).out.contains("\"n0\""));
    }
}
