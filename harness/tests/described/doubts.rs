//! What looks like a violation never ends with exit code 0, unless a fact or the description excuses it.

use serde_json::{Value, json};

use super::assert_says;
use crate::command::Temblor;
use crate::runner::Need;

/// A server that counts its starts, and tells each client that count.
const SERVER: &str = r#"import socket
with open("starts", "a") as starts:
    starts.write(".")
    count = starts.tell()
listener = socket.create_server(("", 7000))
while True:
    with listener.accept()[0] as client:
        try:
            client.sendall(b"%d" % count)
        except OSError:
            pass
"#;
/// Fails with the message in its argument if the server restarts meanwhile.
const LOAD: &str = r#"import os, socket, sys, time
def ask():
    while True:
        try:
            with socket.create_connection((os.environ["TEMBLOR_ADDRESS"], 7000), 1) as server:
                return int(server.recv(9))
        except (OSError, ValueError):
            time.sleep(0.05)
first = ask()
for _ in range(20):
    time.sleep(0.1)
    if ask() != first:
        raise eval(sys.argv[1])
"#;
const HEAD: &str = "format = 1\nabout = 'a server'\nnodes = 1\nmodel.settle = '2s'\nmodel.faulty = 'all'";
const LOST: &str = r#"AssertionError("write %d is gone" % os.getpid())"#;

/// A server under load that raises this exception after a restart. `keys` belong to the load.
fn loaded(exception: &str, keys: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("server.py", SERVER);
    temblor.write("load.py", LOAD);
    let process = "process = [{ name = 'server', command = ['python3', '{here}/server.py'] }]";
    let load = format!("name = 'load'\nwhen = 'during'\ncommand = ['python3', '{{here}}/load.py', '{exception}']");
    let check = "name = 'check'\ncommand = ['true']";
    let tests = format!("[[test]]\n{check}\n[[test]]\n{load}\n{keys}");
    temblor.write("store.toml", format!("{HEAD}\nready = {{ port = 7000 }}\n{process}\n{tests}"));
    temblor
}

fn kill_at(at_us: u64) -> Value {
    json!({ "faults": [{ "id": 1, "when": { "at_us": at_us }, "for_us": 100_000, "fault": { "kill": { "node": "n1" } } }] })
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_failure_of_load_is_a_doubt_until_the_description_decides_it() {
    let pattern = r#"["AssertionError: write * is gone"]"#;
    for (exception, keys, code) in [
        (LOST, String::new(), 3),
        (LOST, format!("may-fail = {pattern}"), 0),
        (LOST, format!("may-fail = {pattern}\nfail-on = ['is gone']"), 1),
        (r#"KeyError("total")"#, format!("may-fail = {pattern}"), 3),
        ("ConnectionResetError()", String::new(), 0),
    ] {
        let temblor = loaded(exception, &keys);
        temblor.write_plan("store.toml --time-limit 2s", &kill_at(1_000_000));
        let ended = temblor.run_in_time("run store.toml --plan plan.json", code);
        assert_eq!(
            ended.out.contains(&format!("`may-fail = {pattern}`")),
            exception == LOST && code == 3,
            "{}",
            ended.out
        );
        temblor.run("check results/latest").expect(code);
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_connection_error_hides_no_other_failure_of_load() {
    for failure in [
        "try: assert False, 'a write is gone'\n        finally: raise ConnectionResetError()",
        "print('retrying: connection refused'); sys.exit('a write is gone')",
    ] {
        let temblor = loaded(LOST, "");
        temblor.write("load.py", LOAD.replace("raise eval(sys.argv[1])", failure));
        temblor.write_plan("store.toml --time-limit 2s", &kill_at(1_000_000));
        assert_says(&temblor.run_in_time("run store.toml --plan plan.json", 3), "a write is gone");

        // The tests still show that something happened.
        temblor.run("check results/latest --require survives").expect(0);
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_campaign_keeps_the_first_run_of_a_doubt() {
    let temblor = loaded(LOST, "");
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['kill']\ntime-limit = '3s'";
    temblor.write("campaign.toml", format!("runs = 3\njobs = 1\ncanary = false\n{scenario}"));
    assert_says(&temblor.run("campaign campaign.toml --seed 1").expect(3), "tests-pass is in doubt");

    let journal = temblor.read("results/latest/runs.jsonl");
    let lines = journal.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let doubts = Vec::from_iter(lines.filter(|line| line["mark"] == "undecided"));
    let kept = Vec::from_iter(doubts.iter().filter_map(|line| line["folder"].as_str()));
    assert_eq!(kept.len(), 1, "{journal}");
    temblor.run(&format!("check results/latest/{}", kept[0])).expect(3);
}

/// A daemon that runs this Python code in a thread, and a test that passes.
fn with_thread(code: &str, keys: &str) -> Temblor {
    let temblor = Temblor::new();
    let main = "threading.Thread(target=work).start()\ntime.sleep(600)";
    temblor.write(
        "daemon.py",
        format!("import threading, time\nclass LockTimeout(Exception): pass\ndef work():\n    {code}\n{main}\n"),
    );
    let process = format!("[[process]]\nname = 'd'\ncommand = ['python3', '{{here}}/daemon.py']\n{keys}");
    let test = "test = [{ name = 't', when = 'during', judges = true, command = ['sleep', '2'], unseen = true }]";
    temblor.write("store.toml", format!("{HEAD}\n{test}\n{process}"));
    temblor
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_dead_thread_needs_an_excuse() {
    for (code, keys, exit) in [
        ("assert False, 'the index is corrupt'", "", 1),
        ("assert False, 'the index is corrupt'", "allowed = ['<crashes>']", 0),
        ("raise LockTimeout('its own lock')", "", 3),
        ("raise LockTimeout('its own lock')", "allowed = ['LockTimeout']", 0),
        ("raise ConnectionResetError()", "", 0),
    ] {
        with_thread(code, keys).run_in_time("run store.toml --nemesis none --time-limit 2s --seed 1", exit);
    }

    // This one times out only after a restart.
    let temblor = with_thread("import os; os.path.exists('up') and exec('raise LockTimeout()'); open('up', 'w')", "");
    temblor.write_plan("store.toml --time-limit 2s", &kill_at(1_000_000));
    let ended = temblor.run("run store.toml --plan plan.json");
    assert_says(&ended.expect(0), "a timeout is a doubt, unless a fault explains it");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn good_starts_bury_no_start_that_hung() {
    let temblor = Temblor::new();
    let script = "echo >>{here}/starts; [ $(wc -l <{here}/starts) = 2 ] || : >up; exec sleep 600";
    let process = format!("process = [{{ name = 'd', command = ['sh', '-c', '{script}'] }}]");
    let ready = "ready = { command = ['test', '-e', 'up'], limit = '2s' }\ntest = [{ name = 't', command = ['true'] }]";
    temblor.write("store.toml", format!("{HEAD}\n{ready}\n{process}"));
    let ended = temblor.run("run store.toml --nemesis none --time-limit 100ms --init-timeout 2s --runs 4 --seed 1");
    assert_says(&ended.expect(3), "1 of 4 starts failed");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn runs_that_all_end_in_an_expected_crash_test_nothing() {
    let temblor = Temblor::new();
    let process = "process = [{ name = 'd', command = ['sh', '-c', 'sleep 1; kill -ABRT $$'] }]";
    let expected =
        "expected = [{ property = 'survives', witness = 'signal 6' }]\ntest = [{ name = 't', command = ['true'] }]";
    temblor.write("store.toml", format!("{HEAD}\n{expected}\n{process}"));
    let ended = temblor.run("run store.toml --nemesis none --time-limit 3s --runs 2 --seed 1");
    assert_says(&ended.expect(4), "tests-pass is untested");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_command_under_up_has_to_use_a_node() {
    let temblor = loaded(LOST, "");
    temblor.write("use.sh", ": </dev/tcp/$TEMBLOR_ADDRESS/7000");
    assert_says(&temblor.run("up store.toml -- true").expect(4), "the command used no node");
    temblor.run("up store.toml -- bash use.sh").expect(0);
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_hang_hides_no_case_that_has_failed() {
    for (end, code) in [("FAILED", 3), ("PASSED", 0)] {
        let hang = format!(r#"print("a.py::test_put {end}", flush=True) or time.sleep(600)"#);
        let temblor = loaded(&hang, "limit = '4s'");
        temblor.write_plan("store.toml --time-limit 2s", &kill_at(1_000_000));
        let ended = temblor.run_in_time("run store.toml --plan plan.json", code);
        assert_eq!(ended.out.contains("test_put"), code == 3, "{}", ended.out);
    }
}

#[apply(trial!)]
#[needs(Need::Module("pytest"), Need::Machines)]
fn pytest_has_to_pass_a_test_that_uses_a_node() {
    let connect = "socket.create_connection((os.environ['TEMBLOR_ADDRESS'], 7000)).recv(9)";
    let python = concat!("PYTHONDONTWRITEBYTECODE=1 PYTHONPATH=", env!("CARGO_MANIFEST_DIR"), "/python python3");
    for (body, code) in [(connect.to_owned(), 0), (format!("{connect}; pytest.skip()"), 3), ("pass".to_owned(), 4)] {
        let temblor = loaded(LOST, "");
        temblor.write("test_a.py", format!("import os, pytest, socket\ndef test_a(cluster): {body}\n"));
        temblor
            .shell(&format!("{python} -m pytest -p temblor.pytest_plugin --temblor store.toml test_a.py"))
            .expect(code);
    }
}
