//! All commands class a run in the same way, and no result depends on the wording of a journal.

use serde_json::Value;
use temblor::Check;
use temblor::testing::Executor;

use super::parsed;
use crate::command::Temblor;

/// In plans this short, a kill of the sequencer sometimes comes before any delivery.
const SHORT: &str = "run fifo-total -x sim --nodes 3 --nemesis kill --time-limit 300ms --rate 5";
const NIGHT: &str = "seed = 1\nruns = 60\ncanary = false\n[[scenario]]\nsystems = ['fifo-total']\nfaults = ['kill']\n\
    executors = ['sim']\nnodes = [3]\ntime-limit = '300ms'\nrate = 5\n";

#[apply(trial!)]
fn a_run_without_deliveries_is_untested_in_every_command() {
    let temblor = Temblor::new();
    let series = temblor.run(&format!("{SHORT} --seed 1 --runs 40")).expect(0);
    assert!(series.out_has("no node reported `deliver`"), "{}", series.said());
    assert!(series.out_has(" untested") && !series.out_has(" inconclusive"));

    // By itself, it passes only with a further plan.
    let line = series.out.split("seed ").find(|line| line.contains("`deliver`")).unwrap();
    let seed: u64 = line.split(':').next().unwrap().parse().unwrap();
    assert!(temblor.run(&format!("{SHORT} --seed {seed}")).expect(0).err.contains("drawing another plan"));
    let plan = temblor.run(&format!("{SHORT} --seed {seed}").replacen("run", "plan", 1));
    temblor.write("plan.json", plan.expect(0).out);
    temblor.run("run fifo-total -x sim --plan plan.json").expect(3);

    temblor.write("night.toml", NIGHT);
    temblor.run("campaign night.toml").expect(0);
    assert!(parsed(&temblor.read("results/latest/campaign.json"))["runs"].get("undecided").is_none());

    let check = || {
        let check = Check::by("fifo-total").executor(Executor::Sim).nemesis("kill").rate(5);
        check.time_limit(std::time::Duration::from_millis(300)).results(temblor.file("checks"))
    };
    assert!(check().seeds(1..=40).run().runs < 40);
    let alone = check().plan(temblor.file("plan.json")).try_run().unwrap_err().to_string();
    assert!(alone.contains("no node reported `deliver`"), "{alone}");
}

#[apply(trial!)]
fn a_check_of_the_setup_passes_in_every_command_and_names_what_is_untested() {
    let temblor = Temblor::new();
    let process =
        "name = 'p'\ncommand = ['sh', '-c', 'echo won term 1; exec sleep 1000']\nleader = ['won term <term>']";
    let system = "format = 1\nabout = 'one election'\nnodes = 1\nmodel.settle = '300ms'\npromises.logs = ['one-leader-per-term']";
    temblor.write("one.toml", format!("{system}\n[[process]]\n{process}"));
    let series = temblor.run("run one.toml --nemesis none --time-limit 300ms --seed 1 --runs 2").expect(0);
    assert!(series.out_has("untested: one-leader-per-term"), "{}", series.said());

    let scenario = "systems = ['one.toml']\nfaults = ['none']\ntime-limit = '300ms'";
    temblor.write("night.toml", format!("runs = 2\nseed = 1\ncanary = false\n[[scenario]]\n{scenario}"));
    let campaign = temblor.run("campaign night.toml").expect(0);
    assert!(campaign.out_has("untested in one.toml: one-leader-per-term"), "{}", campaign.said());
}

#[apply(trial!)]
fn a_campaign_and_check_agree_on_runs_with_few_requests() {
    let temblor = Temblor::new();
    let scenario = "systems = ['kv']\nfaults = ['kill']\nexecutors = ['sim']\nnodes = [3]\ntime-limit = '1s'\nrate = 1";
    temblor.write("night.toml", format!("runs = 20\nseed = 1\ncanary = false\nkeep = 'all'\n[[scenario]]\n{scenario}"));
    temblor.run("campaign night.toml").expect(0);
    for run in temblor.json_lines("results/latest/runs.jsonl").iter().filter(|line| line["line"] == "run") {
        let check = temblor.run(&format!("check results/latest/{} --fail-untested", run["folder"].as_str().unwrap()));
        assert_eq!(run["mark"] == "held", check.out_has("OK: every promised property held"), "{run}");
    }
}

/// Replaces the values of the keys that hold sentences.
fn add_noise(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                let is_sentence = ["why", "sentence", "unshrunk", "shrinking_note"].contains(&key.as_str());
                if is_sentence && value != "" {
                    *value = "zzz".into();
                }
                add_noise(value);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(add_noise),
        _ => {}
    }
}

/// Merges these campaigns before and after their journals get noise for sentences, and expects the same result.
fn merge_with_noise(temblor: &Temblor, campaigns: &[&str], code: i32) {
    let merge = || {
        let ended = temblor.run(&format!("merge {} --out merged", campaigns.join(" "))).expect(code);
        let mut summary = parsed(&temblor.read("merged/latest/campaign.json"));
        add_noise(&mut summary);
        let commands = ended.out.lines().filter_map(|line| line.trim().strip_prefix("temblor ")?.split(' ').next());
        let commands = Vec::from_iter(commands.map(str::to_owned));
        (["runs", "matrix", "failures", "regressions"].map(|key| summary[key].take()), commands)
    };
    let before = merge();
    for campaign in campaigns {
        let journal = format!("{campaign}/runs.jsonl");
        let mut lines = temblor.json_lines(&journal);
        lines.iter_mut().for_each(add_noise);
        temblor.write(&journal, String::from_iter(lines.iter().map(|line| format!("{line}\n"))));
    }
    assert_eq!(merge(), before);
}

#[apply(trial!)]
fn noise_in_a_journal_does_not_hide_that_no_shard_ran_a_regression() {
    let temblor = Temblor::new();
    let scenario =
        "[[scenario]]\nsystems = ['total-sequencer']\nbug = 'orders-twice'\nfaults = ['none']\nexecutors = ['sim']";
    temblor.write("night.toml", format!("seed = 1\nruns = 2\ncanary = false\nshrink = 20\n{scenario}"));
    temblor.run("campaign night.toml --out first").expect(1);
    merge_with_noise(&temblor, &["first/latest"], 1);
    // The saved failure is up to the first shard, which lacks it.
    temblor.run("campaign night.toml --shard 1/2 --out one --regressions elsewhere").expect(1);
    temblor.run("campaign night.toml --shard 2/2 --out two").expect(1);
    merge_with_noise(&temblor, &["one/latest", "two/latest"], 1);
    assert_eq!(parsed(&temblor.read("merged/latest/campaign.json"))["regressions"][0]["today"], "untried");
}

#[apply(trial!)]
fn noise_in_a_journal_does_not_hide_that_a_system_never_started() {
    let temblor = Temblor::new();
    let scenario = "[[scenario]]\nsystems = ['fifo']\nfaults = ['none']\nnode = { bin = '/bin/false' }\nnodes = [1]";
    temblor.write("night.toml", format!("runs = 1\ncanary = false\n{scenario}"));
    temblor.run("campaign night.toml").expect(4);
    merge_with_noise(&temblor, &["results/latest"], 4);
}
