//! What a long campaign or search leaves to read, even if it is killed, and where its time goes.

use std::fmt::Write as _;
use std::fs;

use nix::sys::signal::Signal::{SIGINT, SIGKILL, SIGTERM};
use serde_json::{Value, json};

use super::{assert_says, describe, registers, trial};
use crate::command::{Temblor, count_in_history, until};
use crate::runner::Trial;

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("mornings: a killed search has a shrunk failure to explain", killed),
        trial("mornings: a resumed search shrinks what it had only replayed", resumed),
        trial("mornings: a search that is killed while it shrinks keeps its smallest plan", killed_while_shrinking),
        trial("mornings: a search that is interrupted while it shrinks goes on after --resume", || {
            interrupted_while_shrinking(true)
        }),
        trial("mornings: without its checkpoint, shrinking resumes from the run that the reports show", || {
            interrupted_while_shrinking(false);
        }),
        trial("mornings: a new failure is replayed while another one is being shrunk", replayed_while_shrinking),
        trial("mornings: regressions may be read through results/latest", through_latest),
        trial("mornings: items that meet a failure which needs no fault are blocked", blocked),
        trial("mornings: each cause that one expected entry matches is listed with a run", expected_causes),
        trial("mornings: a witness matches the error that the summary quotes for a crash", expected_error),
        trial("mornings: a failure behind an expected one is shrunk in sim", behind_expected),
        trial("mornings: the summary and the page name the version", version),
        trial("mornings: a single run ends after SIGTERM without waiting for its system", terminated),
        trial("mornings: repeats of a frequent failure are counted, not shrunk", frequent),
        trial("mornings: beyond 100,000 runs, those that held become counts", counted),
        trial("mornings: a short search begins with a short plan", short_first),
        trial("mornings: the shim of a version manager runs only once", shim),
    ]
}

/// Waits until the journal of the running campaign has this text.
fn until_journal_has(temblor: &Temblor, text: &str) {
    let journal = temblor.file("results/latest/runs.jsonl");
    until(text, || fs::read_to_string(&journal).is_ok_and(|lines| lines.contains(text)));
}

fn summary(temblor: &Temblor, folder: &str) -> Value {
    serde_json::from_str(&temblor.read(&format!("{folder}/campaign.json"))).unwrap()
}

fn killed() {
    let temblor = registers("invents");
    let running = temblor.start("run store.toml --nemesis kill --time-limit 500ms --for 8h --jobs 4 --seed 1");
    until_journal_has(&temblor, r#""shrinking_note":"shrunk to"#);
    running.signal(SIGKILL);
    running.end();
    let ended = temblor.run("explain").expect(0);
    ["--resume", "temblor merge", "/shrunk", "linearizable"].iter().for_each(|words| assert_says(&ended, words));
    assert_says(&temblor.run("check results/latest").expect(2), "was killed, or is still running");
}

fn resumed() {
    let temblor = registers("invents");
    let running = temblor.start("run store.toml --nemesis kill --time-limit 500ms --for 8h --jobs 4 --seed 1");
    until_journal_has(&temblor, r#""is_replayed":true"#);
    running.signal(SIGKILL);
    running.end();
    let running = temblor.start("run --resume results/latest");
    until_journal_has(&temblor, r#""shrinking_note":"shrunk to"#);
    running.signal(SIGINT);
    running.end().expect(1);
}

fn killed_while_shrinking() {
    let temblor = registers("invents");
    let running = temblor.start("run store.toml --nemesis kill --time-limit 500ms --for 8h --jobs 1 --seed 1");
    let run = "results/latest/runs/000000";
    until("a smaller plan", || temblor.file(&format!("{run}/shrunk.json")).exists());
    running.signal(SIGKILL);
    running.end();
    assert!(!temblor.read("results/latest/runs.jsonl").contains("shrunk to"));
    assert_ne!(temblor.read(&format!("{run}/shrunk.json")), temblor.read(&format!("{run}/plan.json")));

    let running = temblor.start("run --resume results/latest");
    until_journal_has(&temblor, r#""shrinking_note":"shrunk to"#);
    running.signal(SIGINT);
    assert_says(&running.end().expect(1), "run 0: resuming from shrunk.json");
}

fn interrupted_while_shrinking(has_checkpoint: bool) {
    let temblor = registers("invents");
    let running = temblor.start("run store.toml --nemesis kill --time-limit 500ms --for 8h --jobs 1 --seed 1");
    let run = "results/latest/runs/000000";
    until("a smaller plan", || temblor.file(&format!("{run}/shrunk.json")).exists());
    running.signal(SIGTERM);
    assert_says(&running.end().expect(1), "fails in ");
    assert!(temblor.read("results/latest/FAILURES.md").contains("shrinking stopped early"));
    let results = || temblor.read("results/latest/runs.jsonl").matches(r#""shrinking_note":"shrunk to"#).count();
    let shown_plan = || temblor.read(&format!("{run}/shrunk/plan.json"));
    let (earlier_results, earlier_plan) = (results(), shown_plan());
    if !has_checkpoint {
        fs::remove_file(temblor.file(&format!("{run}/shrunk.json"))).unwrap();
    }

    let running = temblor.start("run --resume results/latest");
    until("another result of shrinking", || results() > earlier_results);
    running.signal(SIGINT);
    assert_says(&running.end().expect(1), "run 0: resuming from shrunk.json");
    assert!(shown_plan().len() <= earlier_plan.len(), "{earlier_plan}");
}

/// Starts a flawed store, but hangs in the first run of shrinking. It recognizes that run by the folder of its log.
const HOLD_SHRINKING: &str = r#"
if ! test -e "$1/held" && grep -q '"is_replayed":true' "$1/results/latest/runs.jsonl"; then
    id=$(cat /proc/sys/kernel/random/uuid)
    echo "$id" >&2
    until log=$(grep -rls --include=n1.stderr "$id" "$1/results/latest/"); test -n "$log"; do sleep 0.1; done
    case $log in */.scratch/*) touch "$1/held"; exec sleep 600;; esac
fi
exec "$1/store.py" lin-kv invents
"#;

fn replayed_while_shrinking() {
    let temblor = registers("none");
    temblor.write("start.sh", HOLD_SHRINKING);
    describe(&temblor, "adapter.ready = '10m'\nadapter.command = ['sh', '{here}/start.sh', '{here}']");
    let script = "test -e {here}/held && echo panic: torn; exec sleep 600";
    describe(
        &temblor,
        &format!("process = [{{ name = 'd', forbidden = ['panic'], command = ['sh', '-c', '{script}'] }}]"),
    );
    let running = temblor.start("run store.toml --nemesis pause --time-limit 500ms --for 8h --jobs 2 --seed 1");
    let replayed = || {
        let journal = fs::read_to_string(temblor.file("results/latest/runs.jsonl")).unwrap_or_default();
        Vec::from_iter(journal.lines().filter(|line| line.contains(r#""is_replayed":true"#)).map(str::to_owned))
    };
    until("the replays of the panic", || replayed().iter().any(|line| line.contains("panic: torn")));
    // The end of shrinking would have added a result for the first failure.
    let lines = replayed();
    running.signal(SIGKILL);
    running.end();
    assert!(lines[0].contains("987654321") && lines.iter().all(|line| line.contains("not shrunk yet")), "{lines:#?}");
}

fn through_latest() {
    let temblor = Temblor::new();
    let scenario = "[[scenario]]\nsystems = ['fifo']\nbug = 'skips-gap'\nfaults = ['link']\nexecutors = ['sim']\nnodes = [3]\ntime-limit = '1s'";
    temblor.write("night.toml", format!("seed = 1\nruns = 6\nshrink = 5\ncanary = false\n{scenario}"));
    temblor.run("campaign night.toml").expect(1);
    temblor.shell("mv regressions results/latest/saved").expect(0);
    assert_says(&temblor.run("campaign night.toml --regressions results/latest/saved").expect(1), "still there");
}

fn blocked() {
    let temblor = registers("invents");
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['kill']\ntime-limit = '1s'";
    let settings = "seed = 1\njobs = 1\nruns = 5\ncanary = false\nsearch = {}";
    temblor.write("night.toml", format!("{settings}\n{scenario}"));
    assert_says(&temblor.run("campaign night.toml").expect(1), " blocked");
    let items = temblor.json_lines("results/latest/worklist.jsonl");
    let with = |outcome: &str| Vec::from_iter(items.iter().filter(|item| item["outcome"] == outcome));
    assert!(!with("blocked").is_empty(), "{items:?}");
    assert_eq!(with("failed"), [&Value::Null; 0]);

    // A merge of this one search keeps its worklist.
    assert_says(&temblor.run("merge results/latest --out whole").expect(1), " blocked");
    assert_eq!(temblor.json_lines("whole/latest/worklist.jsonl"), items);
}

fn expected_causes() {
    let temblor = registers("none");
    let script = "echo >>{here}/starts; n=$(wc -l <{here}/starts); \
                  case $n in 3) echo panic: nil map;; *) echo panic: page $n is torn;; esac; exec sleep 600";
    describe(
        &temblor,
        &format!("process = [{{ name = 'd', forbidden = ['panic'], command = ['sh', '-c', '{script}'] }}]"),
    );
    describe(&temblor, "expected = [{ witness = 'panic' }]");
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '300ms'";
    temblor.write("night.toml", format!("runs = 4\njobs = 1\ndisk = '1kB'\ncanary = false\n{scenario}"));
    let ended = temblor.run("campaign night.toml").expect(0);
    for words in ["3 runs: n1", "page 1 is torn", "runs/000000", "1 run: n1", "nil map", "runs/000002"] {
        assert_says(&ended, words);
        for report in ["FAILURES.md", "index.html"] {
            let text = temblor.read(&format!("results/latest/{report}"));
            assert!(Vec::from_iter(text.split_whitespace()).join(" ").contains(words), "{report} lacks {words:?}");
        }
    }
    assert_eq!(fs::read_dir(temblor.file("results/latest/runs")).unwrap().count(), 2);
    assert_says(&temblor.run("explain results/latest/runs/000002").expect(0), "nil map");
}

fn expected_error() {
    for (witness, code) in [("exited by itself*page is torn", 4), ("nil map", 1)] {
        let temblor = registers("none");
        let script = "until grep -qrs --include=history.jsonl invoke {here}/results/latest/; do sleep 0.1; done; \
                      echo panic: page is torn; exit 2";
        describe(&temblor, &format!("process = [{{ name = 'd', command = ['sh', '-c', '{script}'] }}]"));
        describe(&temblor, &format!("expected = [{{ witness = '{witness}' }}]"));
        let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '5s'";
        temblor.write("night.toml", format!("runs = 1\ncanary = false\n{scenario}"));
        assert_says(&temblor.run("campaign night.toml").expect(code), "page is torn");
    }
}

fn behind_expected() {
    let temblor = Temblor::new();
    let scenario = "[[scenario]]\nsystems = ['raft']\nbug = 'quorum-of-half'\nexecutors = ['sim']";
    let entry = "[[expected]]\nproperty = 'one-leader-per-term'\nwitness = 'term'";
    temblor.write("night.toml", format!("seed = 1\nruns = 4\nshrink = 5\ncanary = false\n{scenario}\n{entry}"));
    assert_says(&temblor.run("campaign night.toml --shard 4/4").expect(1), "expected, in 1 run");
    assert_eq!(summary(&temblor, "results/latest")["failures"][0]["reproduced"], "sim");
}

fn version() {
    let temblor = registers("none");
    describe(&temblor, "version = ['echo', 'store <1.2>']");
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '300ms'";
    temblor.write("night.toml", format!("runs = 1\ncanary = false\n{scenario}"));
    assert_says(&temblor.in_time(|| temblor.run("campaign night.toml"), 0), "tested store.toml: store <1.2>");
    assert!(temblor.read("results/latest/index.html").contains("store &lt;1.2&gt;"));
}

fn terminated() {
    let temblor = registers("stays-away");
    let faults = json!([{ "id": 1, "when": { "at_us": 300_000 }, "fault": { "restart": { "node": "n1" } } }]);
    temblor.write_plan("store.toml --time-limit 60s --rate 5 --settle 1h", &json!({ "faults": faults }));
    let running = temblor.start("run store.toml --plan plan.json");
    until("the restart", || count_in_history(&temblor.file("results"), r#""incarnation":2"#) > 0);
    running.signal(SIGTERM);
    assert_says(&running.end().expect(3), "interrupted by SIGTERM");
    temblor.run("check results/latest").expect(3);
}

fn frequent() {
    let temblor = Temblor::new();
    let running = temblor.start("run fifo --bug skips-gap -x sim --jobs 1 --for 8h --seed 1");
    until_journal_has(&temblor, r#""unexamined_repeats":1"#);
    running.signal(SIGINT);
    assert_says(&running.end().expect(1), "neither kept nor shrunk");
    let summary = summary(&temblor, "results/latest");
    let failures = summary["failures"].as_array().unwrap();
    assert!(failures.iter().all(|failure| failure["folder"].is_string()), "{failures:?}");
    let runs: u64 = failures.iter().map(|failure| failure["count"].as_u64().unwrap()).sum();
    assert_eq!(summary["runs"]["violation"], runs);
}

fn counted() {
    let temblor = Temblor::new();
    let scenario = "[[scenario]]\nsystems = ['fifo']\nfaults = ['none']\nexecutors = ['sim']\ntime-limit = '200ms'";
    temblor.write("night.toml", format!("runs = 1\ncanary = false\n{scenario}"));
    temblor.run("campaign night.toml").expect(0);
    // A campaign of 100,020 runs that was killed after 99,990.
    let mut invocation: Value = serde_json::from_str(&temblor.read("results/latest/invocation.json")).unwrap();
    invocation["runs"] = json!(100_020);
    temblor.write("results/latest/invocation.json", invocation.to_string());
    let lines = temblor.read("results/latest/runs.jsonl");
    let [began, run, ..] = Vec::from_iter(lines.lines())[..] else { panic!("{lines}") };
    let (before, after) = run.split_once(r#""k":0"#).unwrap();
    let mut journal = format!("{began}\n");
    (0..99_990).for_each(|k| writeln!(journal, r#"{before}"k":{k}{after}"#).unwrap());
    temblor.write("results/latest/runs.jsonl", journal);

    assert_says(&temblor.run("campaign --resume results/latest").expect(0), "20 runs have no line in runs.jsonl");
    assert_eq!(temblor.read("results/latest/runs.jsonl").matches(r#""line":"run""#).count(), 100_000);
    assert_says(&temblor.run("merge results/latest --out whole").expect(0), "100020 of 100020 runs");
    let [own, merged] = ["results/latest", "whole/latest"].map(|folder| summary(&temblor, folder));
    assert_eq!((&own["matrix"], &own["plans"]), (&merged["matrix"], &merged["plans"]));
}

fn short_first() {
    let temblor = Temblor::new();
    let scenario = "[[scenario]]\nsystems = ['fifo']\nfaults = ['none']\nnodes = [2]\ntime-limit = '1m'";
    let settings = "seed = 1\njobs = 1\ntime = '20s'\ncanary = false\nsearch.short-first = true";
    temblor.write("night.toml", format!("{settings}\n{scenario}"));
    let running = temblor.start("campaign night.toml --keep all");
    until_journal_has(&temblor, r#""line":"run""#);
    running.signal(SIGINT);
    running.end();
    let plan: Value = serde_json::from_str(&temblor.read("results/latest/runs/000000/plan.json")).unwrap();
    assert!(plan["length_us"].as_u64().unwrap() < 30_000_000, "{}", plan["length_us"]);
}

fn shim() {
    let temblor = registers("none");
    temblor.shell(r#"mkdir shims real && ln -s "$(command -v python3)" real/python3"#).expect(0);
    let (calls, real) = (temblor.file("calls"), temblor.file("real/python3"));
    temblor.write("shims/python3", format!("#!/bin/sh\necho >>{}\nexec {} \"$@\"\n", calls.display(), real.display()));
    describe(&temblor, "adapter.command = ['python3', '{here}/store.py', 'lin-kv', 'none']");
    let run = "temblor run store.toml --nemesis none --time-limit 300ms --runs 3";
    temblor.in_time(|| temblor.shell(&format!("chmod +x shims/python3 && PATH=$PWD/shims:$PATH {run}")), 0);
    assert_eq!(temblor.read("calls"), "\n");
}
