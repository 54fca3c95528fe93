//! Limits on tasks, in a control group whose files the nodes write. `.ci/limits` tries real ones.

use super::shards::IN_CGROUP;
use super::{IDLE, assert_says, daemon, describe, registers, trial};
use crate::command::{Ended, Temblor};
use crate::runner::{Need, Trial};

const REFUSE: &str = "echo max $(date +%s%N) >{here}/cgroup/pids.events";
const REPEATING: &str = "short of threads or processes; repeating an affected run alone";
/// A counter that begins at a million.
const COUNTER: &str = r#"
import json, sys
value = 1_000_000
for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    value += body.get("delta", 0)
    reply = {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]} | ({"value": value} if body["type"] == "read" else {})
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply}), flush=True)
"#;

pub(crate) fn trials() -> Vec<Trial> {
    let trials = [
        trial("limits: a crash after a refused thread is repeated alone", refused_once),
        trial("limits: a crash that returns alone is a violation that names the limit", refused_always),
        trial("limits: a search that has no time to repeat such a crash does not pass", no_time_to_repeat),
        trial("limits: a refused thread excuses no earlier crash", refused_later),
        trial("limits: a refused thread excuses no wrong sum", wrong_sum),
        trial("limits: a refused thread excuses a test only if that says so", failed_tests),
        trial("limits: a crash excuses a lost connection just before its record", failed_before_a_crash),
        trial("limits: the youngest run is stopped near a limit, and repeated", near_the_limit),
    ];
    trials.into_iter().map(|trial| trial.and([Need::Namespaces])).collect()
}

/// Makes two runs at once of a system with this addition to its description.
fn two_runs(temblor: &Temblor, addition: &str) -> Ended {
    describe(temblor, addition);
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '4s'";
    temblor.write("night.toml", format!("seed = 1\nruns = 2\njobs = 2\ncanary = false\n{scenario}"));
    in_cgroup(temblor, "campaign night.toml")
}

/// Runs a command in a group with a limit of 3,000 tasks.
fn in_cgroup(temblor: &Temblor, words: &str) -> Ended {
    let files = "echo 3000 >pids.max && echo 10 >pids.current && echo max 0 >pids.events";
    temblor.shell(&format!("mkdir cgroup && cd cgroup && {files}")).expect(0);
    temblor.shell(&format!("{IN_CGROUP} temblor {words}"))
}

fn refused_once() {
    let script = format!("sleep 1; mkdir {{here}}/once && {REFUSE} && kill -ABRT $$; {IDLE}");
    assert_says(&two_runs(&registers("none"), &daemon(&script, "")).expect(0), REPEATING);
}

fn refused_always() {
    let temblor = registers("none");
    let ended = two_runs(&temblor, &daemon(&format!("sleep 1; {REFUSE}; kill -ABRT $$"), "")).expect(1);
    for ended in [ended, temblor.run("explain results/latest/runs/000000")] {
        assert_says(&ended, "limit of 3000 tasks (pids.max) was reached");
    }
}

fn wrong_sum() {
    let temblor = Temblor::new();
    temblor.write("store.py", COUNTER);
    let adapter = "adapter = { command = ['python3', '-S', '{here}/store.py'], asks = ['g-counter'] }";
    let keys = "nodes = 1\nmodel = { settle = '1s', patience = '300ms' }\npromises.g-counter = ['counter-sums']";
    temblor.write("store.toml", format!("format = 1\nabout = 'a counter'\n{adapter}\n{keys}\n"));
    let ended = two_runs(&temblor, &daemon(&format!("sleep 1; {REFUSE}; {IDLE}"), "")).expect(1);
    assert!(!ended.err_has("repeating"), "{}", ended.err);
}

fn no_time_to_repeat() {
    let temblor = registers("none");
    // The third run crashes, and its repetition hangs in its test until the search ends.
    let crash = format!(
        "mkdir {{here}}/third && sleep 0.5 && {REFUSE} && exit 7; mkdir {{here}}/fourth || touch {{here}}/hang"
    );
    let script = format!("mkdir {{here}}/first || mkdir {{here}}/second || {{ {crash}; }}; {IDLE}");
    let test = "test = [{ name = 't', command = ['sh', '-c', '! test -e {here}/hang || sleep 600'] }]";
    describe(&temblor, &format!("{}\n{test}", daemon(&script, "")));

    let search = || in_cgroup(&temblor, "run store.toml --nemesis none --time-limit 1s --for 20s --jobs 2 --seed 1");
    let ended = temblor.unless_delayed(search, |ended| ended.code == Some(3)).expect(3);
    assert_says(&ended, "perhaps for lack of threads or processes, and was not repeated in time");
}

fn refused_later() {
    let crash = "mkdir {here}/once && kill -ABRT $$";
    let script = format!("sleep 1; {crash}; sleep 2; mkdir {{here}}/twice && {REFUSE}; {IDLE}");
    let ended = two_runs(&registers("none"), &daemon(&script, "")).expect(1);
    assert!(!ended.err_has("repeating"), "{}", ended.err);
}

fn failed_tests() {
    for (message, code) in [("sh: Cannot fork", 0), ("a write is lost", 1)] {
        // A test that has never passed would only show a mistake in the set-up.
        let failure = format!("{REFUSE} && echo {message} >&2 && exit 1");
        let script = format!("sleep 0.3; mkdir {{data}}/passed && exit; mkdir {{here}}/once && {failure}; true");
        let test = format!("name = 'check', when = 'during', judges = true, command = ['sh', '-c', {script:?}]");
        two_runs(&registers("none"), &format!("test = [{{ {test} }}]")).expect(code);
    }
}

fn failed_before_a_crash() {
    let reset = "echo Connection reset by peer";
    for (says, gap_s, code) in [(reset, 0.1, 0), (reset, 3.0, 1), ("true", 0.1, 0), ("echo a write is lost", 0.1, 1)] {
        let failure = format!("{REFUSE} && touch {{here}}/failed && {says} && exit 1");
        let script = format!(
            "exec 2>/dev/null; sleep 0.3; mkdir {{data}}/passed && exit; mkdir {{here}}/once && {failure}; true"
        );
        let test = format!("name = 'check', when = 'during', judges = true, command = ['sh', '-c', {script:?}]");

        // The nodes that are running when the test fails crash afterwards. Those of a repetition don't.
        let crash = format!("until [ -e {{here}}/failed ]; do sleep 0.05; done; sleep {gap_s}; kill -ABRT $$");
        let node = daemon(&format!("[ -e {{here}}/failed ] || {{ {crash}; }}; {IDLE}"), "");
        two_runs(&registers("none"), &format!("{node}\ntest = [{{ {test} }}]")).expect(code);
    }
}

fn near_the_limit() {
    let temblor = registers("none");
    let tasks = |count| format!("echo {count} >{{here}}/new && mv {{here}}/new {{here}}/cgroup/pids.current");
    let script = format!("sleep 1; mkdir {{here}}/once && {} && sleep 1 && {}; {IDLE}", tasks(2_990), tasks(10));
    two_runs(&temblor, &daemon(&script, "")).expect(0);

    let runs = temblor.json_lines("results/latest/runs.jsonl");
    let repeated = Vec::from_iter(runs.iter().filter(|run| run["again"] == 1));
    assert_eq!(repeated.len(), 1, "{runs:?}");
    assert_eq!(repeated[0]["reached"]["repeated_because"][0], "it was too close to a limit of the host");
}
