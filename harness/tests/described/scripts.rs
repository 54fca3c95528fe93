//! `temblor up` and `temblor ctl`: faults from a script, operations that it records, and the Python package.

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::own_tests::idle;
use super::{IDLE, assert_says, daemon, describe, trial};
use crate::command::{Ended, Temblor, until};
use crate::runner::{Need, Trial};

const PYTHON: &str = concat!("PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=", env!("CARGO_MANIFEST_DIR"), "/python");

pub(super) fn trials() -> Vec<Trial> {
    let redis = &[Need::Program("redis-sentinel"), Need::Machines, Need::Module("pytest"), Need::Module("redis")];
    vec![
        trial("scripts: faults are in force at the reply, wrong ones change nothing, and the plan is kept", faults),
        trial("scripts: a failure is a violation, and replay starts the command again if it is trusted", replay),
        trial("scripts: the history has the last output, even if stdout is blocked", last_output),
        trial("scripts: recorded operations are judged, and wrong ones are refused", recorded),
        trial("scripts: the cluster stays when a set-up step fails", stays),
        trial("scripts: the socket has limits, and only its user can open it", limits),
        trial("scripts: a shell has a terminal with job control", shell),
        trial("scripts: nothing is left after SIGKILL to up or to its command", killed),
        Trial::needing(redis, "scripts: the example with pytest shows the write that Sentinel loses", sentinel),
    ]
}

fn cluster() -> Temblor {
    let leads = daemon(&format!("echo {{name}} is here; {IDLE}"), "leader = ['n2 is here'],");
    idle(&format!("nodes = 3\n{leads}\ntest = [{{ name = 't', command = ['true'] }}]"))
}

fn up(temblor: &Temblor, script: &str) -> Ended {
    temblor.write("script.sh", script);
    temblor.run("up store.toml --plain -- sh -e script.sh")
}

fn python(temblor: &Temblor, script: &str) -> Ended {
    temblor.write("script.py", format!("from temblor import *\nc = Cluster()\n{script}"));
    temblor.shell(&format!("{PYTHON} temblor up store.toml --plain -- python3 script.py"))
}

fn faults() {
    let temblor = cluster();
    let ended = up(
        &temblor,
        "until temblor ctl status | grep -q leads; do sleep 0.1; done
         temblor ctl partition leader; temblor ctl kill n1; temblor ctl pause n3; temblor ctl status
         for wrong in 'kill n1' 'kill n9' 'kil n2' 'kill client1' 'power-failure' 'delay n1 delai=1s' 'lift 9' 'send {}'; do
             if temblor ctl $wrong; then exit 1; fi
         done
         temblor ctl lift 2; temblor ctl heal; temblor ctl status | grep -c ' up'
         echo in | temblor ctl exec n1 -- sh -c 'cat; hostname; exit 7' || echo code $?",
    );
    let ended = ended.expect(0);
    assert_says(&ended, "n1 node 10.77.0.1 down n2 node 10.77.0.2 up, leads n3 node 10.77.0.3 paused");
    let refusals =
        ["n1 is down", "unknown node n9", "did you mean kill?", "outside the model", "needs disks", "`delai_us`"];
    refusals.iter().chain(&["4 in n1 code 7"]).for_each(|words| assert_says(&ended, words));
    let ops = temblor.json_lines("results/latest/history.jsonl");
    let begun = ops.iter().filter(|op| op["type"] == "invoke" && op["value"]["id"].is_u64());
    assert_eq!(Vec::from_iter(begun.map(|op| &op["f"])), ["partition", "kill", "pause", "resume"]);
    let plan: Value = serde_json::from_str(&temblor.read("results/latest/plan.json")).unwrap();
    assert_eq!(
        plan["faults"][0]["fault"]["partition"]["cut"],
        json!([["n2", "n1"], ["n1", "n2"], ["n2", "n3"], ["n3", "n2"]])
    );
    assert!(plan["faults"][1]["for_us"].is_u64());
    temblor.run_in_time("run store.toml --plan results/latest/plan.json", 3);
    assert_says(&temblor.run("ctl heal").expect(2), "failed to reach a cluster");
}

fn replay() {
    let temblor = cluster();
    assert_says(
        &up(&temblor, "echo x >>runs; temblor ctl kill n1; exit 9").expect(1),
        "the test script failed (code 9)",
    );
    assert_says(&temblor.run("shrink").expect(2), "a script injected this run's faults");
    assert_says(&temblor.run("replay --times 1").expect(1), "returned in 1 of 1");
    assert_eq!(temblor.read("runs"), "x\nx\n");
    temblor.shell("sed -i s/script.sh/other.sh/ results/latest/run.json").expect(0);
    assert_says(&temblor.run("replay --times 1").expect(2), "sh -e other.sh");
    assert_says(&temblor.run("up store.toml -- no-such").expect(2), "no-such does not exist");
}

fn last_output() {
    let temblor = cluster();
    // That is more than one pipe holds, and less than two.
    temblor.write("script.sh", "seq 15000; sleep 0.3; echo the end; exit 9");
    let wait = "for _ in $(seq 600); do grep -qs 'code 9' results/latest/history.jsonl && break; sleep 0.1; done";
    let ended = temblor.shell(&format!("temblor up store.toml --plain -- sh script.sh | {{ {wait}; cat; }}"));
    let ops = temblor.json_lines("results/latest/history.jsonl");
    let failure = ops.iter().find(|op| op["f"] == "test" && op["type"] == "fail").unwrap();
    assert!(failure["value"]["output"].as_str().unwrap().ends_with("15000\nthe end"), "{failure}");
    assert!(ended.out.starts_with(&(String::from_iter((1..=15_000).map(|n| format!("{n}\n"))) + "the end\n")));
}

fn recorded() {
    let temblor = cluster();
    super::describe(&temblor, "promises.tests = ['linearizable']");
    let script = |read: u32| {
        format!(
            "for value in 1, 2:\n    with c.record('write', key='a', value=value): pass\n\
             try:\n    with c.record('write', key='a', value=3): raise OSError\nexcept OSError: pass\n\
             with c.record('cas', key='a', to=4, **{{'from': 2}}) as op: op.refused('busy')\n\
             with c.record('read', key='a', node='n2') as op: op.returned(value={read})\n\
             for op, fields in ('invoke', dict(f='write', value={{}})), ('invoke', dict(f='txn', value={{'txn': []}})), ('ok', {{}}):\n    \
             try: c.request(op, **fields)\n    except ControlError as error: print(error)\n"
        )
    };
    let ended = python(&temblor, &script(3)).expect(0);
    let said = [
        "5 requests (3 acknowledged, 1 refused, 1 unknown)",
        "needs `key`",
        "no promised property checks txn",
        "no pending operation",
    ];
    said.iter().for_each(|words| assert_says(&ended, words));
    assert_says(&python(&temblor, &script(1)).expect(1), "VIOLATION of linearizable");

    describe(&temblor, "promises.tests = ['serializable']");
    let skew = "for read, write in 'ab', 'ba':\n    steps = [['r', read, None], ['w', write, 1]]\n    \
                with c.record('txn', txn=steps) as op: op.returned(txn=steps)";
    assert_says(&python(&temblor, skew).expect(1), "G2-item");
}

fn stays() {
    let temblor = cluster();
    describe(&temblor, "setup = [{ command = ['sh', '-c', 'echo no quorum; exit 1'], limit = '4s' }]");
    let ended = up(&temblor, "temblor ctl exec n1 -- hostname").expect(4);
    let said =
        ["setup step 1 on n1 is still failing with code 1: no quorum", "its logs are in results/", "failed to start"];
    said.iter().for_each(|words| assert_says(&ended, words));
    assert!(ended.out.starts_with("n1\n"));
}

fn limits() {
    let script = "import os, socket\npath = os.environ['TEMBLOR_SOCKET']\nprint(oct(os.stat(path).st_mode & 0o777))\n\
        def connect():\n    s = socket.socket(socket.AF_UNIX)\n    s.connect(path)\n    return s\n\
        s = connect()\ns.sendall(b'x' * 262145)\nprint(s.recv(999))\n\
        held = [connect() for _ in range(257)]\nprint(held[-1].recv(999))\n";
    let ended = python(&cluster(), script).expect(4);
    ["0o600", "at most 256 KB", "256 connections"].iter().for_each(|words| assert_says(&ended, words));
}

fn shell() {
    let temblor = cluster();
    let script = r#"import os, pty
pid, terminal = pty.fork()
if pid == 0:
    os.execvpe("temblor", ["temblor", "up", "store.toml", "--plain"], {**os.environ, "SHELL": "/bin/sh"})
def until(text, seen=b""):
    while text not in seen:
        seen += os.read(terminal, 999)
until(b"$ ")
os.write(terminal, b"sh -c 'echo sleeps-$(hostname); exec sleep 999'\n")
until(b"sleeps-client1")
os.write(terminal, b"\x03")
until(b"$ ")
print(os.popen("temblor ctl kill n1").read())
os.write(terminal, b"exit\n")
until(b"files:")
print("status", os.waitpid(pid, 0)[1])
"#;
    temblor.write("person.py", script);
    assert_says(&temblor.shell("python3 person.py").expect(0), "fault 1 is active status 0");
    assert_says(&temblor.run_in_time("replay --times 1", 3), "1 fault");
}

fn killed() {
    let temblor = cluster();
    temblor.write("script.sh", "setsid sleep 999 & touch began; sleep 999");
    let running = temblor.start("up store.toml --plain -- sh script.sh");
    until("the script began", || temblor.file("began").exists());
    running.signal(Signal::SIGKILL);
    running.end();
    until("all has ended", || temblor.processes().is_empty());
    assert_says(&up(&temblor, "setsid sleep 999 >/dev/null 2>&1 & kill -9 $$").expect(1), "failed (signal 9)");
    assert!(!temblor.file("results/latest/nodes/control.d").exists());
    temblor.nothing_is_left();
}

fn sentinel() {
    let temblor = Temblor::new();
    temblor.write("test_sentinel.py", include_str!("../../example/sentinel/tests/test_sentinel.py"));
    let pytest = format!("{PYTHON} python3 -m pytest -p temblor.pytest_plugin --temblor redis test_sentinel.py");
    assert_says(&temblor.shell(&pytest).expect(1), "assert None == b'paid'");
}
