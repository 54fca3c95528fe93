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

pub fn trials() -> Vec<Trial> {
    vec![
        trial("starts: a series and a campaign list a rare failed start, and pass", rare),
        trial("starts: three failed starts in six fail a series and a campaign", frequent),
        trial("starts: one crash at a start fails a series and a campaign", crash),
        trial("starts: a search ends when its system stops starting, and leaves those items untried", stops),
        trial("starts: a joining node is prepared again after a crash", prepared_again),
        trial("starts: a joining node that keeps exiting is quoted, and can be expected", keeps_exiting),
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
    for ended in both(&temblor, 0) {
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
