//! The nights after a find, on real processes: every command has the same idea of a failure, and of a fix.

mod stores;

use std::time::Duration;

use serde_json::{Value, json};
use temblor::testing::Check;

use crate::command::Temblor;
use crate::described::assert_says;
use crate::runner::{Need, Trial};

const RUN: &str = "run unique-ids --bin ./ids.py --nodes 2 --nemesis none --time-limit 0.5 --settle 0.5 --seed 1";
const CAMPAIGN: &str = "runs = 2\ncanary = false\nshrink = 0\n[[scenario]]\nsystems = ['unique-ids']\nnode = { bin = './ids.py' }\n\
                        faults = ['none']\nnodes = [2]\ntime-limit = '500ms'\n";

pub(crate) fn trials() -> Vec<Trial> {
    // The exit code of new runs, then that of `verify` and its word.
    let builds = [
        ("buggy", 1, 1, "still there"),
        ("fixed", 0, 0, "fixed and closed"),
        ("refusing", 4, 3, "unclear: no run could have shown it"),
        ("crashing", 1, 1, "unclear: its plan now fails in another way"),
    ];
    let trials = builds.map(|(build, of_runs, of_verify, word)| {
        let case = move || every_command(build, of_runs, of_verify, word);
        Trial::needing(&[Need::PYTHON], format!("every command agrees on a {build} build"), case)
    });
    trials.into()
}

fn ids(build: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("ids.py", include_str!("ids.py"));
    temblor.shell("chmod +x ids.py").expect(0);
    temblor.write("build", build);
    temblor
}

fn saved(temblor: &Temblor, folder: &str) -> Vec<Value> {
    serde_json::from_str(&temblor.run(&format!("regressions list --json --regressions {folder}")).expect(0).out)
        .unwrap()
}

fn every_command(build: &str, of_runs: i32, of_verify: i32, word: &str) {
    let temblor = ids("buggy");
    temblor.write("night.toml", CAMPAIGN);
    temblor.run(&format!("{RUN} --out found")).expect(1);
    temblor.run("regressions add found/latest").expect(0);
    temblor
        .shell("mkdir results && cp -R regressions results/search-unique-ids.regressions && cp -R regressions own")
        .expect(0);
    let name = saved(&temblor, "regressions")[0]["name"].clone();
    let is_saved = |folder| saved(&temblor, folder).iter().any(|failure| failure["name"] == name);
    temblor.write("build", build);

    temblor.run_in_time(&format!("{RUN} --runs 2"), of_runs);
    temblor.run_in_time(&format!("{RUN} --for 6s --jobs 1 --fail-fast"), of_runs);
    temblor.run_in_time("campaign night.toml --seed 1 --regressions own", of_runs);
    assert!(is_saved("results/search-unique-ids.regressions") && is_saved("own"), "only --close deletes");

    let replayed = temblor.run_in_time("replay found/latest --times 1", of_runs);
    assert_says(&replayed, &format!("returned in {} of 1", u8::from(build == "buggy")));
    if build != "buggy" {
        assert_says(&temblor.run("shrink found/latest -x processes --budget 4s"), "not shrunk");
    }
    let check = Check::by("unique-ids").node(temblor.file("ids.py")).nemesis("none").results(temblor.file("check"));
    assert_eq!(check.time_limit(Duration::from_millis(500)).try_run().is_ok(), build == "fixed");

    assert_says(&temblor.run("regressions verify --close --new-plans 1").expect(of_verify), word);
    assert_eq!(is_saved("regressions"), build != "fixed");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_saved_failure_keeps_its_machines_or_gets_them_from_its_run() {
    let temblor = ids("pid");
    temblor.run(&format!("{RUN} --machines --init-timeout 17s")).expect(1);
    temblor.run("regressions add").expect(0);
    temblor.run("regressions verify --close").expect(1);

    let name = saved(&temblor, "regressions")[0]["name"].as_str().unwrap().to_owned();
    let file = format!("regressions/{name}.json");
    let mut released: Value = serde_json::from_str(&temblor.read(&file)).unwrap();
    released["plan"]["surroundings"] = json!({});
    temblor.write(&file, released.to_string());
    assert_says(&temblor.run("regressions verify --close").expect(1), "--init-timeout 17s, with --machines");
    temblor.shell("rm -r results; echo buggy >build").expect(0);
    assert_says(&temblor.run("regressions verify").expect(1), "the defaults: --init-timeout 10s, without --machines");

    temblor.run("regressions verify --close --force").expect(2);
    temblor.run(&format!("regressions verify {name} --close --force")).expect(0);
    assert!(!temblor.file(&file).exists());
}

#[apply(trial!)]
#[needs(Need::PYTHON)]
fn another_crash_is_no_return() {
    let temblor = ids("crashing on a lease");
    temblor.run(RUN).expect(1);
    temblor.write("build", "crashing on a block");
    assert_says(&temblor.run("replay --times 2").expect(1), "did not return in 2 runs");
}

#[apply(trial!)]
#[needs(Need::PYTHON)]
fn the_morning_after_starts_at_the_first_failure() {
    let temblor = ids("buggy");
    // The second search only runs the saved plan.
    for news in ["1 new failure", "1 known failure"] {
        let ended = temblor.run(&format!("{RUN} --for 1m --fail-fast --jobs 1")).expect(1);
        assert_says(&ended, news);
        assert!(ended.out.lines().count() < 12, "{}", ended.out);
        assert_says(&temblor.run("explain").expect(0), "failure 1 of 1: results/");
        temblor.run("report").expect(0);
        assert_says(&temblor.run("replay --times 1").expect(1), "returned in 1 of 1");
        assert_says(&temblor.run("shrink -x processes --budget 1s").expect(1), "shrunk: ");
    }
    let option = "--regressions results/search-unique-ids.regressions";
    assert_says(&temblor.run("regressions list").expect(0), option);
    assert!(temblor.read("results/latest/FAILURES.md").contains(&format!("verify --close {option}")));

    temblor.write("build", "fixed");
    let short = temblor.run(&format!("{RUN} --for 100ms --verbose")).expect(3);
    for words in ["it needs about --for", "--close --force", "explored:"] {
        assert_says(&short, words);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn shrink_keeps_the_message_of_a_failed_test() {
    let temblor = Temblor::new();
    let test = "n=$(wc -l <{data}/starts); [ $n = 2 ] && echo cold cache; [ $n = 3 ] && echo lost order; [ $n = 1 ]";
    let description = format!(
        "format = 1\nabout = 'two bugs'\nnodes = 1\nmodel = {{ settle = '300ms', patience = '100ms' }}\n\
         process = [{{ name = 'daemon', command = ['sh', '-c', 'echo >>{{data}}/starts; exec sleep 99'] }}]\n\
         test = [{{ name = 'suite', on = 'first', command = ['sh', '-c', '{test}'] }}]\n"
    );
    temblor.write("two.toml", description);
    let restart =
        |id: u64| json!({ "id": id, "when": { "at_us": id * 1_000_000 }, "fault": { "restart": { "node": "n1" } } });
    let plan = json!({ "format": 1, "algorithm": "two.toml", "workload": "tests", "seed": 1, "nodes": ["n1"],
        "length_us": 3_000_000, "faults": [restart(1), restart(2)] });
    temblor.write("plan.json", plan.to_string());
    assert_says(&temblor.violate_in_time("run two.toml --plan plan.json"), "lost order");
    let shrunk = temblor.run("shrink --budget 20s").expect(1);
    assert_says(&shrunk, "shrunk: 0 operations, 2 faults");
    assert!(!shrunk.out_has("cold cache"), "{}", shrunk.out);
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_skipped_case_or_assertion_is_not_a_fixed_one() {
    for (build, reason) in [("fails", "refund` was skipped"), ("asserts", "\"refunds balance\" was never evaluated")] {
        let temblor = Temblor::new();
        temblor.write("shop.py", include_str!("shop.py"));
        let tests = ["during", "after"].map(|when| {
            format!(
                "[[test]]\nname = '{when}'\nwhen = '{when}'\nunseen = true\n\
                 command = ['python3', '-S', '{{here}}/shop.py', '{when}', '{{junit}}']\n"
            )
        });
        let head = "format = 1\nabout = 'a shop'\nnodes = 1\nantithesis = true\nmodel = { settle = '2s', patience = '200ms' }\n\
                    process = [{ name = 'web', command = ['python3', '-m', 'http.server', '8080'] }]\nready.port = 8080\n";
        temblor.write("shop.toml", format!("{head}{}", tests.concat()));
        temblor.write("build", build);
        temblor.run("run shop.toml --nemesis kill --time-limit 1s --seed 1").expect(1);
        temblor.run("regressions add").expect(0);
        temblor.write("build", "skips");
        assert_says(&temblor.run("regressions verify --close --new-plans 1").expect(3), reason);
        temblor.write("build", "fixed");
        assert_says(&temblor.run("regressions verify --close --new-plans 1").expect(0), "fixed and closed");
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON)]
fn a_failure_is_in_the_scope_of_any_search_that_has_the_faults_of_its_plan() {
    let temblor = ids("buggy");
    temblor.run(&RUN.replace("none", "delay")).expect(1);
    let folder = "results/search-unique-ids.regressions";
    temblor.run(&format!("regressions add --regressions {folder}")).expect(0);
    let file = format!("{folder}/{}.json", saved(&temblor, folder)[0]["name"].as_str().unwrap());
    let mut regression: Value = serde_json::from_str(&temblor.read(&file)).unwrap();
    regression["under"] = json!(["delay,pause"]);
    // Shrinking has removed the delay.
    regression["plan"] = serde_json::from_str(&temblor.read("results/latest/plan.json")).unwrap();
    assert_ne!(regression["plan"]["faults"], json!([]));
    temblor.write(&file, regression.to_string());
    for (faults, today) in [("delay", "fails"), ("pause", "not-run")] {
        temblor.run(&format!("{} --for 6s --fail-fast", RUN.replace("none", faults))).expect(1);
        let lines = temblor.json_lines("results/latest/runs.jsonl");
        assert!(lines.iter().any(|line| line["today"] == today), "{lines:?}");
    }
}

#[apply(trial!)]
fn a_search_in_lockstep_cuts_its_last_runs_without_a_doubt() {
    Temblor::new().run("run fifo -x lockstep --for 5s --seed 1").expect(0);
}
