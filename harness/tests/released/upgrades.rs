//! The results of commands on the files of earlier releases, beyond their exit codes.

use serde_json::{Value, json};

use super::copy_of;
use crate::command::Temblor;

/// The releases whose folders have shards, and runs with a planted bug.
const EARLY: [&str; 2] = ["621c35f", "8419b5c"];

fn printed(temblor: &Temblor, command: &str) -> Value {
    let ended = temblor.run(&format!("{command} --json"));
    serde_json::from_str(&ended.out).unwrap_or_else(|error| panic!("{command}: {error}\n{}{}", ended.out, ended.err))
}

fn edit(temblor: &Temblor, name: &str, from: &str, to: &str) {
    let text = temblor.read(name);
    assert!(text.contains(from), "{name} lacks {from}");
    temblor.write(name, text.replacen(from, to, 1));
}

#[apply(trial!)]
fn a_resumed_campaign_keeps_its_runs_and_its_combinations() {
    for release in EARLY {
        let temblor = copy_of(release);
        if release != "621c35f" {
            // As if this version allowed a fault that the old one left out.
            edit(&temblor, "campaigns/cut/campaign.toml", "[\"link\"]", "[\"link\", \"kill\"]");
        }
        let journal = temblor.read("campaigns/cut/runs.jsonl");
        let summary = printed(&temblor, "campaign --resume campaigns/cut");
        assert!(summary["finished"] == 4 && summary["matrix"].as_array().unwrap().len() == 2, "{summary}");
        assert!(temblor.read("campaigns/cut/runs.jsonl").starts_with(&journal));
        let lines = temblor.json_lines("campaigns/cut/runs.jsonl");
        let under: Vec<_> = lines.iter().filter_map(|line| line["under"].as_str()).collect();
        assert_eq!(under, ["link", "partition", "link", "partition"]);
    }
}

#[apply(trial!)]
fn a_campaign_without_an_outline_keeps_the_defaults_of_its_release() {
    let temblor = copy_of("621c35f");
    let file = "[[scenario]]\nalgorithms = ['all']\nfaults = ['none']\nexecutors = ['sim']\ntime-limit = '200ms'\n";
    temblor.write("campaigns/cut/campaign.toml", file);
    temblor.write("campaigns/cut/runs.jsonl", "");
    assert_eq!(printed(&temblor, "campaign --resume campaigns/cut")["without_run"].as_array().unwrap().len(), 32 - 4);
    assert!(
        temblor.json_lines("campaigns/cut/runs.jsonl").iter().all(|line| line["line"] != "run" || line["nodes"] == 5)
    );
}

#[apply(trial!)]
fn a_combination_has_a_turn_if_it_had_one_in_its_release() {
    let temblor = copy_of("621c35f");
    let file = "[[scenario]]\nalgorithms = ['echo', 'raft']\nfaults = ['link', 'kill']\nnodes = [1, 3]\n\
                executors = ['sim']\ntime-limit = '500ms'\n";
    temblor.write("campaigns/cut/campaign.toml", file);
    temblor.write("campaigns/cut/runs.jsonl", "");
    temblor.run("campaign --resume campaigns/cut");
    let runs = temblor.json_lines("campaigns/cut/runs.jsonl").into_iter().filter(|line| line["line"] == "run");
    let turns: Value = runs.map(|run| json!([run["system"], run["under"], run["nodes"]])).collect();
    assert_eq!(turns, json!([["echo", "none", 3], ["echo", "kill", 3], ["raft", "link", 3], ["raft", "kill", 3]]));
}

#[apply(trial!)]
fn merged_shards_count_a_known_failure_once() {
    for release in EARLY {
        let temblor = copy_of(release);
        std::fs::create_dir_all(temblor.file("campaigns/shard-2/runs")).unwrap();
        let summary = printed(&temblor, "merge campaigns/shard-1 campaigns/shard-2");
        let news: Vec<_> = summary["failures"].as_array().unwrap().iter().map(|failure| &failure["is_new"]).collect();
        let earlier = &summary["regressions"][0];
        assert_eq!(
            json!([summary["finished"], news, earlier["mark"], earlier["today"]]),
            json!([4, [false], "violation", "fails"])
        );
    }
}

#[apply(trial!)]
fn a_merge_needs_no_program_and_puts_each_run_in_its_own_row() {
    let temblor = copy_of("621c35f");
    temblor
        .write("campaigns/shard-1/campaign.toml", "[[scenario]]\nalgorithms = ['fifo']\nnode = { bin = './gone' }\n");
    let summary = printed(&temblor, "merge campaigns/shard-1");
    let failed = summary["matrix"].as_array().unwrap().iter().find(|cell| cell["mark"] == "violation").unwrap();
    assert_eq!(failed["system"], "fifo with ignores-numbers");
}

#[apply(trial!)]
fn the_demo_leaves_the_users_regressions_alone() {
    let temblor = copy_of("621c35f");
    temblor.write("regressions/torn.json", "{");
    let summary = printed(&temblor, "demo --algorithms retransmit -x sim");
    assert_eq!(json!([summary["exit"], summary["regressions"]]), json!([0, []]));
}

#[apply(trial!)]
fn a_changed_header_is_still_refused() {
    let temblor = copy_of("8419b5c");
    edit(&temblor, "runs/clean-sim/history.jsonl", "\"faulty_max\":2", "\"faulty_max\":1");
    for command in ["replay runs/clean-sim", "diff runs/clean-sim runs/clean-sim", "diff runs/bug-sim runs/clean-sim"] {
        assert!(temblor.run(command).expect(5).said().contains("checksum"), "{command}");
    }
}

#[apply(trial!)]
fn after_an_upgrade_another_history_is_reported_and_masks_no_violation() {
    for release in EARLY {
        let temblor = copy_of(release);
        assert_eq!(printed(&temblor, "replay runs/clean-sim")["replay"]["identical"], true);
        edit(&temblor, "runs/clean-sim/history.jsonl", "\"type\":\"invoke\"", "\"type\": \"invoke\"");
        assert!(temblor.run("replay runs/clean-sim").expect(0).out.starts_with("the history differs from line "));
        // Only the recorded history has the violation, and then only the new one.
        let (record, clean) = (temblor.read("runs/bug-sim/run.json"), temblor.read("runs/clean-sim/history.jsonl"));
        temblor.write("runs/bug-sim/run.json", temblor.read("runs/clean-sim/run.json"));
        assert!(temblor.run("replay runs/bug-sim").expect(1).out_has("did not return"));
        temblor.write("runs/bug-sim/run.json", record);
        temblor.write("runs/bug-sim/history.jsonl", clean);
        temblor.run("replay runs/bug-sim").expect(1);
    }
}

#[apply(trial!)]
fn a_replay_prints_one_json_value_in_every_mode() {
    let temblor = copy_of("621c35f");
    temblor.run("run fifo --plan runs/clean-sim/plan.json");
    for (words, fact) in [
        ("runs/bug-sim", "identical"),
        ("runs/bug-sim -x processes", "returned"),
        ("results/latest -x lockstep", "reproduced"),
        ("runs/bug-sim -x processes --bin true", "runs"),
    ] {
        let verdict = printed(&temblor, &format!("replay {words} --times 1"));
        assert!(verdict["properties"].is_array() && verdict["replay"].get(fact).is_some(), "{words}: {verdict}");
    }
}
