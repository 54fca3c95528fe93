//! Only one leader at a time, and followers that know it, from logs and from adapters.

use serde_json::json;

use super::files::write;
use super::{assert_says, describe};
use crate::command::Temblor;
use crate::runner::{Need, Trial};

const ONE: &str = "one-leader-at-a-time";
const ALL: &str = "all-follow-the-leader";
const FLUSHED: &str = "flushed = true";
const WORKS: &str = "flushed = true\nworks = ['job']";
/// Works for two seconds.
const JOBS: &str = "for _ in $(seq 10); do echo job; sleep 0.2; done";

/// Two nodes, each with a shell script.
#[derive(Clone, Copy)]
struct Row {
    name: &'static str,
    promise: &'static str,
    keys: &'static str,
    scripts: [&'static str; 2],
    /// A fault of n1 that begins after half a second: its kind, and how long it lasts, in ms.
    fault: Option<(&'static str, u64)>,
    code: i32,
    text: &'static str,
}

const HANDOVER: Row = Row {
    name: "a handover",
    promise: ONE,
    keys: FLUSHED,
    scripts: ["echo won; sleep 1; echo resigned", "sleep 0.9; echo won"],
    fault: None,
    code: 0,
    text: "one-leader-at-a-time held (1 check)",
};
const OVERLAP: Row = Row {
    name: "an overlap",
    scripts: ["echo won; sleep 3; echo resigned", "sleep 0.9; echo won"],
    code: 1,
    text: "n1 and n2 both led for",
    ..HANDOVER
};
const ROWS: &[Row] = &[
    HANDOVER,
    OVERLAP,
    Row { name: "an overlap without the key", keys: "", ..OVERLAP },
    Row { name: "an overlap in a buffered log", keys: "flushed = false", code: 3, text: "buffers its log", ..OVERLAP },
    Row { name: "a longer bound", keys: "[leadership]\noverlap = '4s'", code: 0, text: HANDOVER.text, ..OVERLAP },
    Row { name: "a paused leader", fault: Some(("pause", 2_400)), code: 0, text: "OK: every", ..OVERLAP },
    Row {
        name: "a killed leader",
        scripts: ["mkdir old && echo won", "sleep 0.9; echo won"],
        fault: Some(("kill", 100)),
        ..HANDOVER
    },
    Row {
        name: "an idle leader",
        keys: WORKS,
        scripts: ["echo won; echo job", "sleep 0.5; echo won; jobs"],
        ..HANDOVER
    },
    Row {
        name: "a leader that works on",
        keys: WORKS,
        scripts: ["echo won; echo resigned; jobs", "echo won; jobs"],
        text: "both worked as leaders",
        ..OVERLAP
    },
    Row {
        name: "two leaders that renew their claims slowly",
        keys: WORKS,
        scripts: ["for _ in 1 2 3; do echo won; echo job; sleep 1.2; done"; 2],
        text: "both worked as leaders",
        ..OVERLAP
    },
    Row {
        name: "work just before its claim",
        keys: WORKS,
        scripts: ["echo won; echo job; echo resigned; sleep 3; printf 'job\\nwon\\n'", "sleep 0.5; echo won; jobs"],
        text: "OK: every",
        ..HANDOVER
    },
    Row {
        name: "a node that takes itself for the leader",
        promise: ALL,
        scripts: ["echo won", "echo following n1; echo following n2"],
        text: "n2 still follows n2",
        ..OVERLAP
    },
    Row { name: "work that is never logged", keys: WORKS, code: 3, text: "`works` pattern", ..HANDOVER },
    Row {
        name: "a follower",
        promise: ALL,
        scripts: ["echo won; sleep 1; echo following n2", "echo following n1; sleep 0.9; echo won"],
        text: "all-follow-the-leader held (1 check)",
        ..HANDOVER
    },
    Row {
        name: "a straggler",
        promise: ALL,
        scripts: ["echo won; sleep 1; echo resigned", "echo following n1; sleep 0.9; echo won"],
        text: "n2 leads in the end, but n1 follows nobody",
        ..OVERLAP
    },
];

pub(super) fn trials() -> impl Iterator<Item = Trial> {
    ROWS.iter().map(move |row| Trial::needing(&[Need::Machines], format!("lease: {}", row.name), move || row.run()))
}

impl Row {
    fn run(&self) {
        let temblor = Temblor::new();
        let [first, second] = self.scripts.map(|script| script.replace("jobs", JOBS));
        temblor.write("node.sh", format!("if [ $1 = 1 ]; then {first}; else {second}; fi; exec sleep 99"));
        describe(
            &temblor,
            &format!(
                "nodes = 2\npromises.logs = ['{}']\n[[process]]\nname = 'app'\ncommand = ['sh', '{{here}}/node.sh', '{{number}}']\n\
                 leader = ['won']\nsteps-down = ['resigned']\nfollows = ['following <node>']\n{}",
                self.promise, self.keys
            ),
        );

        let faults = self.fault.map(|(kind, for_ms)| {
            json!({ "id": 1, "when": { "at_us": 500_000 }, "for_us": for_ms * 1_000, "fault": { kind: { "node": "n1" } } })
        });
        temblor.write_plan("my.toml --time-limit 3.5", &json!({ "faults": Vec::from_iter(faults) }));
        assert_says(&temblor.run_in_time("run my.toml --plan plan.json", self.code), self.text);
    }
}

#[apply(trial!)]
fn log_files_cannot_show_an_overlap() {
    let ended = write("won,|won,").shell(&format!("temblor check p*.txt --text leader=won --require {ONE}"));
    assert_says(&ended.expect(3), "log files have no common clock");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn the_nodes_of_another_role_may_follow_the_leader() {
    for (line, code, text) in
        [("following db1", 0, "all-follow-the-leader held (1 check)"), ("idle", 1, "proxy1 follows nobody")]
    {
        let temblor = Temblor::new();
        let role = |name: &str, line: &str, pattern: &str| {
            format!(
                "[role.{name}]\nprocess = [{{ name = '{name}', command = ['sh', '-c', 'echo {line}; exec sleep 99'], {pattern}, flushed = true }}]\n"
            )
        };
        let roles = role("db", "won", "leader = ['won']") + &role("proxy", line, "follows = ['following <node>']");
        describe(&temblor, &format!("promises.logs = ['{ALL}']\n{roles}"));
        assert_says(&temblor.run_in_time("run my.toml --nemesis none --time-limit 0.5", code), text);
    }
}

#[apply(trial!)]
fn a_promise_needs_its_patterns() {
    for (promise, keys, text) in
        [(ONE, "", "`steps-down`"), (ALL, "", "`follows`"), (ONE, "works = ['won']", "can't be both")]
    {
        let temblor = Temblor::new();
        describe(
            &temblor,
            &format!(
                "promises.logs = ['{promise}']\n[[process]]\nname = 'a'\ncommand = ['true']\nleader = ['won']\n{keys}"
            ),
        );
        assert_says(&temblor.run("plan my.toml").expect(2), text);
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn an_adapter_reports_leaders_without_terms_and_their_work() {
    for (second, promise, code, text) in [
        ("observer.leader(); work()", ONE, 1, "both worked as leaders"),
        ("observer.leader()", ONE, 0, "OK"),
        ("observer.follows(None, 'n1')", ALL, 0, "all-follow-the-leader held (1 check)"),
        ("pass", ALL, 1, "n2 follows nobody"),
    ] {
        let temblor = Temblor::new();
        temblor.write("adapter.py", include_str!("../../systems/adapter.py"));
        temblor.write(
            "app.py",
            format!(
                "import sys, threading, time\nfrom adapter import observer, serve\n\
                 def work():\n    while True: observer.works(); time.sleep(0.2)\n\
                 def live():\n    time.sleep(0.5)\n    if sys.argv[1] == '1': observer.leader(); work()\n    {second}\n\
                 serve(lambda _: not threading.Thread(target=live, daemon=True).start(), {{'echo echo': lambda echo: {{'echo': echo}}}}, reports=['leader'])\n"
            ),
        );
        let adapter = "[adapter]\ncommand = ['python3', '{here}/app.py', '{number}']\nasks = ['echo']";
        describe(&temblor, &format!("nodes = 2\npromises.echo = ['{promise}']\n{adapter}"));
        assert_says(&temblor.run_in_time("run my.toml --nemesis none --time-limit 2", code), text);
    }
}
