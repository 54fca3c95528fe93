//! Searches on several hosts: the shards split the work, `merge` loses none of it, and a search fits its container.

use std::collections::BTreeSet;
use std::fs;

use nix::sys::signal::Signal;
use serde_json::Value;

use super::{IDLE, assert_says, daemon, describe, registers, trial};
use crate::command::{Temblor, until};
use crate::runner::{Need, Trial};

/// Shows a command the files of a control group, in the folder `cgroup`. Nothing is enforced.
pub(super) const IN_CGROUP: &str =
    "unshare --map-root-user --mount sh -ec 'mount --bind cgroup /sys/fs/cgroup; exec \"$@\"' -";
/// Plays the kernel in such a group, and counts one more OOM kill.
const COUNT_KILL: &str = "echo oom_kill $(date +%s%N) >{here}/cgroup/memory.events";
const WITHOUT_INOTIFY: &str =
    "unshare --map-root-user sh -ec 'echo 0 >/proc/sys/user/max_inotify_instances; exec \"$@\"' -";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("shards: each has all workloads, and no two record or try the same", split).and([Need::Fuse]),
        trial("shards: merge keeps the items and the failure of a killed shard", killed).and([Need::Fuse]),
        trial("shards: merge leaves one regression for one failure", one_regression),
        trial("shards: merge keeps the regression of a replaced attempt", replaced_attempt),
        trial("shards: merge keeps the run of a regression that only a replaced attempt saw fail", adopted_regression),
        trial("shards: runs are made on another disk, and failed ones are kept", local_disk),
        trial("shards: a search resumes after its project was renamed", renamed),
        trial("shards: a search begins no second run without memory", no_memory).and([Need::Namespaces]),
        trial("shards: a run that the kernel killed beside others is repeated alone", || out_of_memory("first", 0))
            .and([Need::Namespaces]),
        trial("shards: a run that is out of memory alone is reported so", || out_of_memory("always", 1))
            .and([Need::Namespaces]),
        trial("shards: an OOM kill excuses no other crash", || out_of_memory("aborts", 1)).and([Need::Namespaces]),
        trial("shards: a test that the kernel killed beside others is repeated", || killed_test("kill -KILL $$", 0))
            .and([Need::Namespaces]),
        trial("shards: an OOM kill excuses no test that failed by itself", || killed_test("exit 1", 1))
            .and([Need::Namespaces]),
        trial("shards: the kill of a test excuses no case that it has reported as failed", || {
            let report = r#"<testsuite><testcase name="audit"><failure message="lost"/></testcase></testsuite>"#;
            killed_test(&format!("echo '{report}' >{{junit}} && kill -KILL $$"), 1)
        })
        .and([Need::Namespaces]),
        trial("shards: an exploration repeats a run that the kernel killed", killed_exploration)
            .and([Need::Namespaces, Need::Fuse]),
        trial("shards: a wrong TEMBLOR_SCRATCH is refused before any file is written", wrong_scratch),
        trial("shards: a resumed shard keeps the split of its first session", resumed_split).and([Need::Fuse]),
        trial("shards: a run says if a fault could not wait for a write", no_inotify_for_fault).and([Need::Namespaces]),
        trial("shards: a run says if it could not watch its program", no_inotify).and([Need::Namespaces]),
    ]
}

/// A folder with a correct store on one node, and `night.toml` to search it.
pub(crate) fn searched_store() -> Temblor {
    let temblor = super::worklists::store("none");
    describe(&temblor, "promises = { lin-kv = ['linearizable'], g-set = ['reads-invent-nothing'] }");
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nworkloads = ['lin-kv']\nfaults = ['crash-at-io,restart,pause']\ntime-limit = '1s'";
    temblor.write("night.toml", format!("runs = 36\njobs = 1\ncanary = false\nsearch = {{}}\n{scenario}"));
    temblor
}

/// The keys of the aimed items that held, in the worklist of the campaign in this folder.
pub(crate) fn held_items(temblor: &Temblor, campaign: &str) -> BTreeSet<String> {
    let text = fs::read_to_string(temblor.file(campaign).join("worklist.jsonl")).unwrap_or_default();
    let rows = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let held =
        rows.filter(|row| row["outcome"] == "held" && row["fault"] != "plain fault" && row["fault"] != "no fault");
    held.map(|row| format!("{}: {}", row["situation"].as_str().unwrap(), row["item"].as_str().unwrap())).collect()
}

fn runs(temblor: &Temblor, campaign: &str) -> Vec<Value> {
    temblor.json_lines(&format!("{campaign}/runs.jsonl")).into_iter().filter(|line| line["line"] == "run").collect()
}

fn start_shard(temblor: &Temblor, number: u32, flags: &str) -> crate::command::Running {
    temblor.start(&format!("campaign night.toml --seed 1 --shard {number}/2 --out {number} {flags}"))
}

fn split() {
    let temblor = searched_store();
    temblor.write("night.toml", temblor.read("night.toml").replace("['lin-kv']", "['lin-kv', 'g-set']"));
    for shard in [1, 2].map(|number| start_shard(&temblor, number, "--runs 10")) {
        shard.end();
    }

    let recorded = ["1/latest", "2/latest"].map(|shard| {
        let runs = runs(&temblor, shard);
        let workloads = BTreeSet::from_iter(runs.iter().map(|run| run["workload"].to_string()));
        assert_eq!(workloads.len(), 2, "{shard}");

        let items = runs.iter().map(|run| &run["reached"]["item"]);
        let recordings = items.filter(|item| item["text"] == "record its steps");
        BTreeSet::from_iter(recordings.map(|item| item["situation"].to_string()))
    });
    assert!(recorded.iter().all(|own| !own.is_empty()) && recorded[0].is_disjoint(&recorded[1]), "{recorded:?}");

    let held = ["1/latest", "2/latest"].map(|shard| held_items(&temblor, shard));
    assert!(held[0].is_disjoint(&held[1]), "{held:?}");
    temblor.run("merge 1/latest 2/latest");
    assert_eq!(held_items(&temblor, "results/latest"), &held[0] | &held[1]);

    temblor.write("1/latest/learned.json", "");
    assert_says(&temblor.run("merge 1/latest 2/latest --out damaged").expect(5), "repeat this shard's items");
    assert!(temblor.read("damaged/night.learned.json").contains("steps"));
}

fn killed() {
    let temblor = searched_store();
    // The set keeps nothing.
    describe(&temblor, "promises = { lin-kv = ['linearizable'], g-set = ['reads-complete'] }");
    let shard = temblor.start(
        "run store.toml --for 1h --jobs 2 --time-limit 1s --nemesis crash-at-io,restart --seed 1 --shard 1/2 --out 1",
    );
    until("the shard has saved an item and a failure", || {
        let journal = fs::read_to_string(temblor.file("1/latest/runs.jsonl")).unwrap_or_default();
        journal.contains(r#""line":"triage""#) && !held_items(&temblor, "1/latest").is_empty()
    });
    shard.signal(Signal::SIGKILL);
    shard.end();

    assert_says(&temblor.run("merge 1/latest").expect(1), "shard 1/2 did not finish");
    assert_eq!(held_items(&temblor, "results/latest"), held_items(&temblor, "1/latest"));
    assert!(temblor.read("results/search-store.learned.json").contains(r#""outcome":"held""#));
    temblor.shell("ls results/search-store.regressions/*.json").expect(0);
}

fn one_regression() {
    let temblor = Temblor::new();
    let scenario = "[[scenario]]\nalgorithms = ['fifo']\nbug = 'skips-gap'\nexecutors = ['sim']\nfaults = ['all']\nnodes = [3]\ntime-limit = '1s'";
    temblor.write("night.toml", format!("runs = 16\ncanary = false\nshrink = 20\n{scenario}"));
    for shard in 1..=4 {
        temblor
            .run(&format!("campaign night.toml --seed 1 --shard {shard}/4 --out {shard} --regressions {shard}/kept"));
    }
    temblor.shell("mkdir results && for shard in 1 2 3 4; do cp -R $shard/kept results; done").expect(0);
    let saved =
        || fs::read_dir(temblor.file("results/kept")).unwrap().flatten().filter(|file| file.path().is_file()).count();
    let of_shards = saved();

    let merged = temblor.run("merge 1/latest 2/latest 3/latest 4/latest --json").expect(1);
    let failures = serde_json::from_str::<Value>(&merged.out).unwrap()["failures"].as_array().unwrap().len();
    assert!(of_shards > failures, "the shards agree on {of_shards} regressions, so this proves nothing");
    assert_eq!(saved(), failures);
}

fn replaced_attempt() {
    let temblor = registers("none");
    describe(&temblor, &daemon("sleep 0.5; cat {here}/error; kill -ABRT $$", ""));
    temblor.write("night.toml", "runs = 2\ncanary = false\n[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']");
    for (out, error) in [("a", "panic: index is corrupt\n"), ("b", "panic: lease table overflow\n")] {
        temblor.write("error", error);
        temblor
            .run(&format!("campaign night.toml --seed 1 --shard 1/2 --out {out} --regressions {out}/kept"))
            .expect(1);
    }
    temblor.shell("mkdir results && cp -R a/kept results && cp -R b/kept results").expect(0);

    let merged = temblor.run("merge a/latest b/latest").expect(1);
    for words in ["run 0 failed differently", "index is corrupt", "lease table overflow"] {
        assert_says(&merged, words);
    }
    assert_eq!(temblor.shell("ls results/kept/*.json").expect(0).out.lines().count(), 2);
}

fn adopted_regression() {
    let temblor = Temblor::new();
    let scenario = "[[scenario]]\nalgorithms = ['fifo']\nbug = 'skips-gap'\nexecutors = ['sim']\nfaults = ['all']\nnodes = [3]\ntime-limit = '1s'";
    temblor.write("night.toml", format!("runs = 4\ncanary = false\nshrink = 20\n{scenario}"));
    // Only `a` has a regression to retry.
    for (out, regressions) in [("first", "kept"), ("a", "kept"), ("b", "other")] {
        temblor.run(&format!("campaign night.toml --seed 1 --out {out} --regressions {regressions}")).expect(1);
    }

    assert_says(&temblor.run("merge a/latest b/latest").expect(1), "using b/latest");
    temblor.shell("temblor check results/latest/runs/saved-*").expect(1);
}

fn local_disk() {
    let temblor = registers("none");
    describe(&temblor, &daemon("echo data in {data}; sleep 0.5; kill -ABRT $$", ""));
    temblor.write("night.toml", "runs = 1\ncanary = false\n[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']");
    let local = tempfile::tempdir_in("/dev/shm").unwrap();
    temblor.shell(&format!("TEMBLOR_SCRATCH={} temblor campaign night.toml", local.path().display())).expect(1);

    assert_eq!(fs::read_dir(local.path()).unwrap().count(), 0);
    assert!(temblor.read("results/latest/runs/000000/nodes/n1.d.log").contains("data in"));
    assert!(!temblor.read("results/latest/runs/000000/report.html").contains("check /dev/shm"));
    temblor.run("check results/latest/runs/000000").expect(1);
}

fn renamed() {
    let temblor = searched_store();
    temblor.shell("mkdir old && mv store.py store.toml old").expect(0);
    let search = "temblor run store.toml --for 8s --jobs 1 --time-limit 1s --nemesis restart --seed 1";
    let wait = "until grep -qs '\"line\":\"run\"' results/latest/runs.jsonl; do sleep 0.1; done";
    temblor.shell(&format!("cd old && {{ {search} & }} && {wait} && kill -TERM $! && wait"));
    let before = runs(&temblor, "old/results/latest").len();

    // A copy is a stranger's folder, but a renamed one is the user's own.
    let resume = "temblor run --resume results/latest";
    assert_says(&temblor.shell(&format!("cp -R old copy && cd copy && {resume}")).expect(2), "--trust");
    temblor.in_time(|| temblor.shell(&format!("mv old new 2>/dev/null; cd new && {resume}")), 0);
    assert!(runs(&temblor, "new/results/latest").len() > before);
    assert!(!temblor.file("old").exists());
}

fn no_memory() {
    let temblor = searched_store();
    temblor
        .shell("mkdir cgroup && echo 200000000 >cgroup/memory.max && echo anon 199000000 >cgroup/memory.stat")
        .expect(0);
    temblor.shell(&format!("{IN_CGROUP} temblor run store.toml --nemesis none --time-limit 1s --for 8s"));

    let journal = temblor.json_lines("results/latest/runs.jsonl");
    assert_eq!(journal.last().unwrap()["at_once"], serde_json::json!([1, 1]));
}

/// Makes two runs at once, whose nodes play the kernel: they count an OOM kill, and end.
fn out_of_memory(when: &str, code: i32) {
    let temblor = registers("none");
    let end = match when {
        "first" => format!("mkdir {{here}}/once && {COUNT_KILL} && kill -KILL $$"),
        "aborts" => format!("mkdir {{here}}/once && {COUNT_KILL} && kill -ABRT $$"),
        _ => format!("{COUNT_KILL} && kill -KILL $$"),
    };
    describe(&temblor, &daemon(&format!("sleep 1; {end}; {IDLE}"), ""));
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '3s'";
    temblor.write("night.toml", format!("runs = 2\njobs = 2\ncanary = false\n{scenario}"));
    temblor.shell("mkdir cgroup && echo oom_kill 0 >cgroup/memory.events").expect(0);

    let ended = temblor.shell(&format!("{IN_CGROUP} temblor campaign night.toml")).expect(code);
    assert_eq!(ended.err_has("repeating an affected run alone"), when != "aborts", "{}", ended.err);
    assert_eq!(ended.out_has("out of memory"), when == "always", "{}", ended.out);
}

/// Makes two runs at once. One execution of their test counts an OOM kill, and ends in this way.
fn killed_test(end: &str, code: i32) {
    let temblor = registers("none");
    // A test that has never passed would only show a mistake in the set-up.
    let script =
        format!("sleep 0.3; mkdir {{data}}/passed && exit; mkdir {{here}}/once && {COUNT_KILL} && {end}; true");
    describe(
        &temblor,
        &format!("test = [{{ name = 'check', when = 'during', judges = true, command = ['sh', '-c', {script:?}] }}]"),
    );
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '3s'";
    temblor.write("night.toml", format!("seed = 1\nruns = 2\njobs = 2\ncanary = false\n{scenario}"));
    temblor.shell("mkdir cgroup && echo oom_kill 0 >cgroup/memory.events").expect(0);

    let ended = temblor.shell(&format!("{IN_CGROUP} temblor campaign night.toml")).expect(code);
    assert_eq!(ended.err_has("repeating an affected run alone"), code == 0, "{}", ended.err);
}

fn killed_exploration() {
    let temblor = searched_store();
    // The fifth start waits for another one before it is killed, so its run is not alone.
    let script = format!(
        "cd {{here}}; echo >>starts; if [ $(wc -l <starts) -gt 4 ] && mkdir once; then n=$(wc -l <starts); \
         until [ $(wc -l <starts) -gt $n ]; do sleep 0.05; done; {COUNT_KILL}; kill -KILL $$; fi; \
         exec python3 -S store.py {{data}} none"
    );
    describe(&temblor, &format!("adapter = {{ command = ['sh', '-c', {script:?}], asks = ['lin-kv'] }}"));
    describe(&temblor, "promises = { lin-kv = ['linearizable'] }");
    temblor.shell("mkdir cgroup && echo oom_kill 0 >cgroup/memory.events").expect(0);

    let explore = "temblor explore store.toml --nemesis kill --no-shortcuts --jobs 2 --states 12 --seed 1";
    assert_says(&temblor.shell(&format!("{IN_CGROUP} {explore}")).expect(0), "repeating an affected run alone");
}

fn wrong_scratch() {
    let temblor = searched_store();
    assert_says(&temblor.shell("TEMBLOR_SCRATCH=store.py temblor campaign night.toml").expect(2), "TEMBLOR_SCRATCH");
    assert!(!temblor.file("results").exists());
}

fn resumed_split() {
    let temblor = searched_store();
    start_shard(&temblor, 1, "--runs 6").end();
    assert!(temblor.read("1/night.learned.json").contains("steps"));

    temblor.run("campaign --resume 1/latest");
    assert!(!temblor.read("1/latest/inherited.json").contains("steps"));
    start_shard(&temblor, 1, "--runs 2").end();
    assert!(temblor.read("1/latest/inherited.json").contains("steps"));
}

fn no_inotify_for_fault() {
    let run = "temblor run raft --nemesis lose-unsynced --time-limit 3s --seed 1";
    assert_says(&Temblor::new().shell(&format!("{WITHOUT_INOTIFY} {run}")), "could not wait for a write");
}

fn no_inotify() {
    let temblor = registers("none");
    describe(&temblor, "programs = ['{here}/store.py']");
    let ended = temblor
        .shell(&format!("{WITHOUT_INOTIFY} temblor run store.toml --bin ./store.py --nemesis none --time-limit 1s"));
    for words in ["fs.inotify.max_user_instances", "failed to check that a node used"] {
        assert_says(&ended, words);
    }
}
