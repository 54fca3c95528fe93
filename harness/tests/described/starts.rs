//! Failed starts, and other runs without a verdict: what a series, a campaign and a search make of them.

use serde_json::{Value, json};

use super::{assert_says, describe, registers, trial};
use crate::command::{Ended, Temblor};
use crate::runner::Trial;

const SERIES: &str = "run store.toml --nemesis none --time-limit 300ms --runs 6";
const SEARCH: &str = "run store.toml --nemesis kill --for 10m --jobs 1";
const CAMPAIGN: &str =
    "runs = 6\ncanary = false\n[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '300ms'";
const BUSY: &str = "echo cannot bind: address in use >&2; exit 1";
const ABORT: &str = "echo Assertion failed: no journal >&2; kill -ABRT $$";

/// An echo server that needs the file which its preparation makes.
const PREPARED: &str = r#"format = 1
about = "a"
survives = ["io"]
model = { settle = "1s", patience = "100ms" }
promises.echo = ["echoes-exact"]
file = [{ path = "{data}/settings", text = "size = 1" }]
prepare = [{ all = ["sh", "-c", "echo 1 > {data}/new && mv {data}/new {data}/formatted"] }]
membership.remove = ["true"]
adapter.asks = ["echo"]
adapter.command = ["sh", "-c", """
test -e {data}/formatted || { echo never formatted >&2; exit 1; }
test -e {here}/{name}-is-broken && { echo unknown cluster id >&2; exit 1; }
exec {here}/store.py echo none"""]
"#;

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("starts: a series and a campaign list a rare failed start", rare),
        trial("starts: three failed starts in six fail a series and a campaign", frequent),
        trial("starts: one crash at a start fails a series and a campaign", crash),
        trial("starts: a search ends when its system stops starting, and leaves those items untried", stops),
        trial("starts: a joining node is prepared again after a crash", prepared_again),
        trial("starts: a joining node that keeps exiting is quoted, and can be expected", keeps_exiting),
        trial("starts: a panic is a crash even if the start then hangs", panic_and_hang),
        trial("starts: failed starts don't discard the violation of a later run", late_violation),
        trial("starts: quick failed starts don't end a search whose first run has started", beside_first_run),
        trial("starts: a failed assertion does not make a drawn value invalid", asserts_on_draw),
        trial("starts: a repeated shard masks neither a crash at the start nor a new violation", repeated_shard),
        trial("starts: one crash of a checker fails a search, and a campaign whose fault missed", checker_fails_once),
        trial("starts: an expected failure does not hide the crash of a checker", checker_fails_beside_expected),
    ]
}

/// A correct store that runs `mishap` in the first starts whose numbers match a pattern of the shell.
fn store(numbers: &str, mishap: &str) -> Temblor {
    let temblor = registers("none");
    temblor.write("asserts.py", "assert False, 'no journal'");
    let script = format!(
        "if ! test -e {{data}}/used; then touch {{data}}/used; echo >>{{here}}/starts; \
         case $(wc -l <{{here}}/starts) in {numbers}) {mishap};; esac; fi; exec {{here}}/store.py lin-kv none"
    );
    describe(&temblor, &format!("adapter.command = ['sh', '-c', {script:?}]"));
    temblor
}

/// The ends of a series and of a campaign, which agree on the exit code.
fn both(temblor: &Temblor, code: i32) -> [Ended; 2] {
    let series = temblor.run(SERIES).expect(code);
    temblor.write("starts", "");
    temblor.write("night.toml", CAMPAIGN);
    [series, temblor.run("campaign night.toml --jobs 1").expect(code)]
}

fn rare() {
    let temblor = store("1|4", BUSY);
    for ended in both(&temblor, 3) {
        assert_says(&ended, "2 failed starts: n1 exited during the start (code 1): \"cannot bind");
        assert_says(&ended, "failed to start");
    }
    for file in ["index.html", "junit.xml", "campaign.json"] {
        assert!(temblor.read(&format!("results/latest/{file}")).contains("cannot bind"), "{file}");
    }
    assert!(temblor.read("results/latest/runs/000000/nodes/n1.stderr").contains("cannot bind"));
}

fn frequent() {
    both(&store("2|3|5", BUSY), 3).iter().for_each(|ended| assert_says(ended, "3 of 6 starts failed"));
}

fn crash() {
    for ended in both(&store("3", ABORT), 3) {
        assert_says(&ended, "1 crash at the start");
        assert_says(&ended, "Assertion failed: no journal");
    }
    assert_says(&store("3", "exec python3 {here}/asserts.py").run(SERIES).expect(3), "1 crash at the start");
    let temblor = registers("none");
    describe(&temblor, "prepare = [{ all = ['sh', '-c', 'if mkdir {here}/once; then kill -TRAP $$; fi'] }]");
    assert_says(&temblor.run(SERIES).expect(3), "1 crash at the start");
}

fn stops() {
    let temblor = store("[2-9]", BUSY);
    let ended = temblor.run(SEARCH).expect(4);
    assert_says(&ended, "5 starts in a row failed");
    assert_says(&ended, "5 failed starts");
    let items = temblor.json_lines("results/latest/worklist.jsonl");
    let tried = Vec::from_iter(items.iter().filter(|item| item["outcome"] != "not-tried"));
    assert!(items.len() > 1 && tried.len() <= 1, "{tried:?}");
}

/// A folder with `PREPARED`, and a plan in which n3 joins.
fn joining(other_faults: &[Value]) -> Temblor {
    let temblor = registers("none");
    temblor.write("store.toml", PREPARED);
    let join = json!({ "id": 2, "when": { "at_us": 200_000 }, "fault": { "join": { "node": "n3" } } });
    let echo = |(at_us, node): (u64, &str)| json!({ "when": { "at_us": at_us }, "node": node, "echo": at_us });
    let plan = json!({
        "format": 1, "algorithm": "store.toml", "workload": "echo", "seed": 1, "nodes": ["n1", "n2", "n3"], "length_us": 3_000_000,
        "surroundings": { "strict": false, "latency_us": 0, "latency": "constant", "disk": { "profile": "ext4", "sync_us": 100 } },
        "operations": ([(100_000, "n1"), (1_500_000, "n2"), (2_900_000, "n1")].map(echo)),
        "faults": ([other_faults, &[join]].concat()), "requested": [], "rules": [],
    });
    temblor.write("plan.json", plan.to_string());
    temblor
}

fn prepared_again() {
    let start =
        json!({ "next": { "event": "process:start", "node": "n3", "from_us": 200_000, "within_us": 2_000_000 } });
    let crash = json!({ "node": "n3", "at": { "call": "create", "file": "new", "nth": 1 }, "crash": "kill" });
    let when = json!({ "after": { "seen": start, "delay_us": 0 } });
    let temblor = joining(&[json!({ "id": 1, "when": when, "for_us": 2_000_000, "fault": { "crash-at-io": crash } })]);
    temblor.run_in_time("run store.toml --plan plan.json", 0);
}

fn keeps_exiting() {
    let temblor = joining(&[]);
    temblor.write("n3-is-broken", "");
    let series = "run store.toml --plan plan.json --runs 2 --jobs 2";
    let ended = temblor.run(series).expect(3);
    assert_says(&ended, "times in a row after the heal (code 1)");
    assert_says(&ended, "\"unknown cluster id\"");

    temblor.write("store.toml", format!("{PREPARED}[[expected]]\nundecided = 'unknown cluster'"));
    // No run has held, so there is still no pass.
    assert_says(&temblor.run(series).expect(4), "2 runs, as expected");
    temblor.write("store.toml", format!("{PREPARED}[[expected]]\nundecided = 'unknown cluster'\nshape = 'exit'"));
    assert_says(&temblor.run(series).expect(2), "only goes with `name`");
}

fn panic_and_hang() {
    let temblor = store("1", "echo panic: no journal >&2; exec sleep 600");
    let ended = temblor.run("run store.toml --nemesis none --time-limit 300ms --runs 2 --init-timeout 4s").expect(3);
    assert_says(&ended, "1 crash at the start");
}

/// Sets `log` to the path of this node's log, which has the seed or the number of its run.
const FIND_LOG: &str = r#"id=$(cat /proc/sys/kernel/random/uuid); echo "$id" >&2
until log=$(grep -rls --include=n1.stderr "$id" "$1/results/"); test -n "$log"; do sleep 0.1; done
"#;

/// A store that starts with this script, whose argument is the folder of the test.
fn scripted(script: &str) -> Temblor {
    let temblor = registers("none");
    temblor.write("start.sh", format!("{FIND_LOG}{script}"));
    describe(&temblor, "adapter.ready = '1m'\nadapter.command = ['sh', '{here}/start.sh', '{here}']");
    temblor
}

fn late_violation() {
    let temblor = scripted(&format!(
        r#"case $log in */results/*70000004*/nodes/*) exec "$1/store.py" lin-kv invents;; esac
        until test -e "$1"/results/*70000004*/verdict.json; do sleep 0.1; done; {BUSY}"#
    ));
    let series = "run store.toml --nemesis none --time-limit 500ms --runs 4 --jobs 4 --seed 70000001";
    assert_says(&temblor.run(series).expect(1), "3 that failed to start");
}

/// A search with this many runs, and further settings.
fn search(temblor: &Temblor, runs: u64, settings: &str) -> Ended {
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '300ms'";
    temblor
        .write("night.toml", format!("seed = 1\nruns = {runs}\ncanary = false\nsearch = {{}}\n{settings}\n{scenario}"));
    temblor.run("campaign night.toml")
}

fn beside_first_run() {
    let temblor = scripted(&format!(
        r#"case $log in */runs/00000[123]/*) {BUSY};; esac
        # On a busy host, the failed starts wait for this run in turn.
        for _ in $(seq 50); do grep -q '"k":3' "$1/results/latest/runs.jsonl" || sleep 0.1; done
        exec "$1/store.py" lin-kv none"#
    ));
    assert_says(&search(&temblor, 4, "jobs = 2").expect(3), "3 of 4 starts failed");
}

fn asserts_on_draw() {
    let temblor = store("*", "test $SIZE = 64 || exec python3 {here}/asserts.py");
    describe(&temblor, "variant.size = { drawn = true, values = [64, 1], adapter.environment = { SIZE = '{size}' } }");
    assert_says(&search(&temblor, 12, "jobs = 1").expect(3), "at the start");
}

fn repeated_shard() {
    let temblor = store("*", ". {here}/mishap");
    describe(&temblor, "adapter.forbidden = ['corrupt']\nexpected = [{ witness = 'corrupt index' }]");
    temblor.write("night.toml", CAMPAIGN.replace("runs = 6", "runs = 2\nseed = 1"));
    for (out, mishap, code) in
        [("new", "echo corrupt page >&2", 1), ("crash", ABORT, 3), ("known", "echo corrupt index >&2", 0)]
    {
        let file = temblor.file("mishap");
        temblor.write("mishap", format!("rm {0}; touch {0}; {mishap}", file.display()));
        temblor.run(&format!("campaign night.toml --jobs 1 --out {out} --regressions {out}/saved")).expect(code);
    }
    for (attempts, code) in [("new/latest", 1), ("crash/latest", 3), ("new/latest crash/latest", 1)] {
        temblor.run(&format!("merge {attempts} known/latest --out whole")).expect(code);
    }
}

/// An echo server whose checker crashes at its first call.
fn with_failing_checker(more: &str) -> Temblor {
    let temblor = registers("none");
    temblor.write(
        "check.sh",
        r#"mkdir "$1/called" 2>/dev/null && { echo bad reply >&2; exit 7; }; echo '{"valid":true}'"#,
    );
    let description = r#"format = 1
about = "a"
nodes = 1
survives = ["fsync-error"]
model = { settle = "1s", patience = "100ms" }
adapter.asks = ["own"]
adapter.command = ["sh", "-c", "echo corrupt index >&2; exec {here}/store.py echo none"]
workload.own.requests = [{ type = "echo", echo = "{number}" }]
workload.own.check = ["sh", "{here}/check.sh", "{here}", "{history}"]
"#;
    temblor.write("store.toml", format!("{description}{more}"));
    temblor
}

fn checker_fails_once() {
    assert_says(&search(&with_failing_checker(""), 2, "jobs = 1").expect(3), "bad reply");
    // The server never calls fsync.
    let temblor = with_failing_checker("");
    temblor.write("night.toml", CAMPAIGN.replace("runs = 6", "runs = 1").replace("none", "fsync-error"));
    assert_says(&temblor.run("campaign night.toml").expect(3), "bad reply");
}

fn checker_fails_beside_expected() {
    let temblor = with_failing_checker("adapter.forbidden = ['corrupt']\nexpected = [{ witness = 'corrupt index' }]");
    let series = "run store.toml --nemesis none --time-limit 300ms --runs 2";
    assert_says(&temblor.run(series).expect(3), "bad reply");
    temblor.run(series).expect(0);
}
