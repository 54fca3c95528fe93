//! Suites that start their own servers: one for each row of the table of verdicts in `docs/suites.md`, and what they rely on.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Value, json};

use super::{assert_says, describe};
use crate::command::{Ended, Temblor, until};
use crate::runner::{Need, Trial};

/// What each suite can use. `check NAME COMMAND` prints a line of TAP, and `again` succeeds only in the execution after the control.
/// `inject` starts the fault of [`under`]. `cut` then waits for a partition, and `killed` for the restart or the exit of server 1.
const HELPERS: &str = r#"
ask() { port=$1; shift; ./db.py ask 700$port "$@"; }
await() { until ask $1 ping >/dev/null 2>&1; do kill -0 ${pids[$1]} 2>/dev/null || return 1; sleep 0.02; done; }
start() { id=$1; shift; ./db.py serve 700$id --data data$id "$@" & pids[id]=$!; await $id; }
stop() { kill -${2:-TERM} ${pids[$1]}; wait ${pids[$1]}; return 0; } 2>/dev/null
check() { if eval "$2"; then echo "ok $((++count)) - $1"; else echo "not ok $((++count)) - $1"; failed=1; fi; }
again() { [[ $TEMBLOR_JUNIT == */junit-2.xml ]]; }
inject() { ask 1 say inject >/dev/null 2>&1; return 0; }
cut() { inject; until temblor ctl status --json | grep -q '"fault"'; do sleep 0.05; done; }
killed() { inject; until ! kill -0 ${pids[1]} || [ "$(ask 1 said)" = nothing ]; do sleep 0.05; done; } 2>/dev/null
"#;
const QUIET: &str = "run store.toml --nemesis none";
/// Writes, kills the server and reads again.
const RECOVERY: &str = "start 1; ask 1 put a; echo mine >data1/note; stop 1 KILL
    check 'keeps a note' 'grep mine data1/note'; check recovers 'start 1 && ask 1 get | grep -x a'; stop 1 KILL";

pub(super) fn trials() -> Vec<Trial> {
    let on_disk = |name, case| trial(name, case).and([Need::Fuse]);
    vec![
        trial("suite: a case that fails in the control is set aside, and `check` agrees", set_aside),
        trial("suite: a crash of the control is expected in its own case only", expected_crash),
        trial("suite: a crash under faults and a forbidden line are violations", crash),
        trial("suite: a plain exit and a crash by the suite's signal are no violation", plain_exit),
        trial("suite: a case that fails under generated faults is a doubt until the description decides it", listed),
        trial("suite: a case can name a server by port or pid, and must pass under its own faults", own_faults),
        trial("suite: faults without a server, and executions that never end, prove nothing", no_evidence),
        trial("suite: each cluster has its own terms", clusters),
        trial("suite: a server restarts unnoticed after a kill, and has to", restarts),
        trial("suite: what is left of a server's last life is no failure to restart", leftovers),
        trial("suite: a control that stops at a refusal vouches for no later case", short_control),
        trial("suite: it doesn't see its own copy within the project", results_in_project),
        trial("suite: a mistake is a set-up error that names its cause", mistakes),
        trial("suite: wrong keys are refused", wrong_keys),
        trial("suite: new system counts the servers, and later runs reuse the control", new_system),
        on_disk("suite: nothing is left after SIGKILL", killed),
        on_disk("suite: its kills become power failures only if the description says so", power_failures),
        on_disk("suite: a server that can't restart after a power failure is a violation", no_restart),
        on_disk("suite: a thread dump is no kill, and excuses no crash", thread_dump),
        on_disk("suite: it may remove a data folder at any time", removed_folder),
        on_disk("suite: a server that never syncs loses nothing, and proves nothing", never_syncs),
        on_disk("suite: a power failure on request hits a daemon's files", requested_power_failure),
    ]
}

fn trial(name: &str, case: fn()) -> Trial {
    super::trial(name, case).and([Need::Launchers])
}

/// A project with `db.py`, whose suite is this script.
fn project(script: &str) -> Temblor {
    let temblor = Temblor::new();
    fs::create_dir(temblor.file("project")).unwrap();
    temblor.write("project/db.py", include_str!("own_server.py"));
    fs::set_permissions(temblor.file("project/db.py"), fs::Permissions::from_mode(0o755)).unwrap();
    temblor.write("project/suite.sh", format!("cd \"$(dirname \"$0\")\"\n{HELPERS}\n{script}\nexit ${{failed:-0}}\n"));
    temblor.write("store.toml", "format = 1\nabout = ''\nlocalhost = 'shared'\nnodes = 2\nmodel.settle = '20s'");
    process(&temblor, "");
    test(&temblor, "");
    temblor
}

fn process(temblor: &Temblor, keys: &str) {
    let usual = "name = 'db', started-as = 'db.py serve', data-folder = '--data <path>', \
                 leader = ['leads term <term>'], events.inject = ['inject']";
    describe(temblor, &format!("process = [{{ {usual}, forbidden = ['<crashes>', 'corrupt'] {keys} }}]"));
}

fn test(temblor: &Temblor, keys: &str) {
    describe(
        temblor,
        &format!("test = [{{ name = 'suite', command = ['bash', 'suite.sh'], folder = '{{here}}/project' {keys} }}]"),
    );
}

fn flaw(temblor: &Temblor, name: &str) {
    process(temblor, &format!(", environment.FLAW = '{name}'"));
}

/// Runs a plan with one fault. The suite decides when it begins, and a partition lasts until the suite has ended, so that a slow
/// suite can't miss it.
fn under(temblor: &Temblor, fault: &Value, code: i32) -> Ended {
    const WAIT_US: u64 = 60_000_000;
    let when = json!({ "after": { "seen": { "next": { "event": "inject", "from_us": 0, "within_us": WAIT_US } } } });
    let mut entry = json!({ "id": 1, "when": when, "fault": fault });
    if fault.get("partition").is_none() {
        entry["for_us"] = 500_000.into();
    }
    let scenes = json!([{ "at_us": 100_000, "wait_us": WAIT_US, "until": ["tested"] }]);
    temblor.write_plan("store.toml", &json!({ "faults": [entry], "scenes": scenes, "length_us": 200_000 }));
    temblor.run_in_time("run store.toml --plan plan.json", code)
}

fn cut(one: &str, other: &str) -> Value {
    json!({ "partition": { "cut": [[one, other], [other, one]] } })
}

/// Runs the control, and one more execution without faults.
fn twice(temblor: &Temblor, code: i32) -> Ended {
    describe(temblor, "survives = ['power-failure']");
    temblor.run_in_time(QUIET, code)
}

fn ops(temblor: &Temblor, f: &str) -> Vec<Value> {
    let all = temblor.json_lines("results/latest/history.jsonl");
    all.into_iter().filter(|op| op["f"] == f).map(|op| op["value"].clone()).collect()
}

/// A suite whose first case asks for a fault, so that it runs once more after its control.
fn asking(script: &str) -> Temblor {
    project(&format!("start 2; check asks 'temblor ctl pause port:7002 && temblor ctl heal'; stop 2\n{script}"))
}

fn set_aside() {
    let temblor = asking("start 1; check broken false; check works 'ask 1 ping'");
    test(&temblor, ", judges = true");
    let ended = temblor.run_in_time(QUIET, 0);
    assert_says(&ended, "set aside, because they failed: broken");
    assert_says(&ended, "OK: every promised property held");
    assert_eq!(ops(&temblor, "control")[0]["set_aside"], json!(["broken"]));
    temblor.shell("cp results/latest/history.jsonl alone.jsonl && rm -r results store.toml").expect(0);
    assert_says(&temblor.run("check alone.jsonl").expect(0), "tests-pass held (1 check)");
}

fn expected_crash() {
    let case = |name: &str, condition: &str| format!("start 1; check {name} '{condition} && ask 1 abort; stop 1'\n");
    let same = asking(&(case("first", "true") + &case("second", "false")));
    assert_says(&same.run_in_time(QUIET, 0), "1 sign of a crash is expected");
    let moved = asking(&(case("first", "! again") + &case("second", "again")));
    assert_says(&moved.run_in_time(QUIET, 1), "n1 crashed (db: signal 6, SIGABRT) in \"second\"");
}

fn crash() {
    let temblor = project("start 1; start 2; again && cut && ask 2 call 7001; check lives 'ask 2 ping'");
    assert_says(&under(&temblor, &cut("n1", "n2"), 0), "OK: ");
    flaw(&temblor, "aborts-alone");
    assert_says(&under(&temblor, &cut("n1", "n2"), 1), "n2 crashed (db: signal 6, SIGABRT)");
    assert_says(&project("start 1; check logs 'ask 1 say corrupt page'").run_in_time(QUIET, 1), "a forbidden line");
}

fn plain_exit() {
    let temblor = asking(
        "start 1; again && ask 1 exit 3; stop 1; start 1; again && kill -SEGV $(ask 1 spawn)
         check ends 'stop 1 $(again && echo ABRT)'",
    );
    assert_says(&temblor.run_in_time(QUIET, 0), "db exited by itself (code 3); that is no violation");

    // What it logs about that crash is none either.
    let temblor = asking("start 1 --dumps; check ends 'stop 1 $(again && echo SEGV)'");
    describe(&temblor, "process = [{ name = 'db', started-as = 'db.py serve', forbidden = ['Fatal Python error'] }]");
    temblor.run_in_time(QUIET, 0);
    assert!(temblor.read("results/latest/nodes/n1.db.log").contains("Fatal Python error"));
}

fn listed() {
    let temblor = project(
        "start 1; start 2; check pings 'ask 1 ping'
         again && cut; check calls '! again || ask 1 call 7002'",
    );
    assert_says(&under(&temblor, &cut("n1", "n2"), 3), "suite: calls: failed");
    test(&temblor, ", fail-on = ['pings'], may-fail = ['calls: failed']");
    assert_says(&under(&temblor, &cut("n1", "n2"), 0), "OK: every promised property held");
    for keys in [", fail-on = ['calls: failed']", ", judges = true"] {
        test(&temblor, keys);
        assert_says(&under(&temblor, &cut("n1", "n2"), 1), "calls of the test suite failed");
    }
}

fn own_faults() {
    let script = |expectation: &str| {
        format!(
            "start 1; start 2
             check 'by port' 'temblor ctl partition port:7002 && {expectation} ask 1 call 7002; ended=$?; temblor ctl heal; (exit $ended)'
             check 'by pid' 'temblor ctl kill pid:${{pids[1]}} && ! ask 1 ping && temblor ctl heal && ask 1 call 7002'
             check unknown 'temblor ctl kill port:9 2>&1 | grep \"no server has port 9 (n1 has pids\"'"
        )
    };
    assert_says(&project(&script("!")).run_in_time(QUIET, 0), "OK: every promised property held");
    assert_says(&project(&script("")).run_in_time(QUIET, 1), "by port of the test suite failed");
    project(&script("!")).run_in_time("up store.toml -- bash project/suite.sh", 0);
}

fn no_evidence() {
    let temblor = project("start 1; again && inject && sleep 1; check works 'ask 1 ping'");
    assert_says(&under(&temblor, &json!({ "kill": { "node": "n2" } }), 3), "n2 has no server");
    assert_says(&under(&temblor, &cut("n1", "n2"), 3), "INCONCLUSIVE");

    let temblor = project("start 1; check works 'ask 1 ping'; again && inject && sleep 600");
    describe(&temblor, "model.settle = '2s'");
    assert_says(&under(&temblor, &json!({ "pause": { "node": "n1" } }), 3), "no execution of the suite ended");
}

fn clusters() {
    let run = |script: &str, code| {
        let temblor = project(script);
        describe(&temblor, "promises.logs = ['one-leader-per-term']");
        temblor.run_in_time(QUIET, code)
    };
    let both = "ask 1 say leads term 2; ask 2 say leads term 2";
    let in_turn = "start 1; start 2; ask 1 call 7002; ask $leader say leads term 2; stop 1; stop 2";
    run(&format!("for leader in 1 2; do {in_turn}; done"), 0);
    run(&format!("start 1; start 2; {both}"), 0);
    assert_says(&run(&format!("start 1; start 2; ask 1 call 7002; {both}"), 1), "n1 and n2 both led term 2");
    assert_says(
        &run(&format!("start 1; start 2; ask 1 call 7002; stop 2 KILL; start 2; {both}"), 1),
        "both led term 2",
    );
}

fn restarts() {
    let temblor = project(
        "start 1 >output; child=$(ask 1 spawn); again || exit 0; killed
         check 'same process, same output' '[ $(grep -c serving output) = 2 ] && ! kill -0 $child'
         check 'its port is taken' '! python3 -c \"import socket; socket.create_server((\\\"127.0.0.1\\\", 7001))\"'",
    );
    test(&temblor, ", judges = true");
    let kill = json!({ "kill": { "node": "n1" } });
    under(&temblor, &kill, 0);
    test(&temblor, "");
    flaw(&temblor, "fragile");
    assert_says(&under(&temblor, &kill, 1), "n1 could not restart (db: code 1) after a fault had killed it");
}

fn leftovers() {
    let kill = json!({ "kill": { "node": "n1" } });
    let temblor = project(
        "./db.py serve 7001 --data data1 --pidfile pid --ready-fd 7 7>ready > >(head -1) & pids[1]=$!; await 1
         again && killed; check restarts 'await 1'",
    );
    test(&temblor, ", judges = true");
    under(&temblor, &kill, 0);

    let temblor = project("touch conf; start 1 --config conf; rm conf; again && killed; await 1; check ends true");
    assert_says(&under(&temblor, &kill, 0), "db exited by itself (code 1)");
}

fn short_control() {
    let asks = "start 1; check asks 'temblor ctl pause port:7001 && temblor ctl heal'";
    let temblor = project(&format!("{asks}; [ $failed ] && exit 1; check aborts 'ask 1 abort; stop 1'"));
    assert_says(&temblor.run_in_time(QUIET, 3), "a crash of db in aborts, but the control stopped before that case");

    // Without names of cases, a failure that the control had too may be all there is.
    let temblor =
        project("start 1; temblor ctl pause port:7001; temblor ctl heal; python3 -c 'assert False'; failed=1");
    assert_says(&temblor.run_in_time(QUIET, 3), "to tell the cases apart, run them verbosely");
    let temblor = project("start 1; temblor ctl pause port:7001 || exit 1; python3 -c 'assert False'; failed=1");
    temblor.run_in_time(QUIET, 1);
}

fn results_in_project() {
    let temblor = project("start 1; check walks '[ $(find . -name db.py) = ./db.py ]'");
    let ended = temblor.run_in_time(&format!("{QUIET} --out project/results"), 0);
    assert_says(&ended, "1 case passed");
}

fn thread_dump() {
    let dump = "start 1 --dumps; ask 1 put a; kill -QUIT ${pids[1]}; ask 1 ping";
    let temblor = project(&format!("{dump}; stop 1; check keeps 'start 1 && ask 1 get | grep -x a'"));
    test(&temblor, ", judges = true");
    flaw(&temblor, "unsynced");
    twice(&temblor, 0);
    let temblor = project(&format!("{dump}; again && ask 1 abort; check ends 'stop 1'"));
    assert_says(&twice(&temblor, 1), "n1 crashed (db: signal 6, SIGABRT)");
}

fn removed_folder() {
    let temblor = project(
        "for round in 1 2 3 4 5; do
           start 1; ask 1 put a; check moves 'kill -KILL ${pids[1]}; mv data1 old$round'; wait
           start 1; ask 1 put a; check removes 'rm -r data1 && [ ! -e data1 ]'; stop 1 KILL
         done",
    );
    test(&temblor, ", judges = true");
    assert_says(&twice(&temblor, 0), "10 cases passed");
}

fn mistakes() {
    for (script, words) in [
        ("for id in 1 2 3 4; do start $id; done", "set `nodes` to at least 4"),
        ("check nothing true", "started no server that matches `started-as`"),
        ("start 1; echo no such module; exit 7", "fails without any fault (code 7)"),
    ] {
        assert_says(&project(script).run_in_time(QUIET, 4), words);
    }
    let temblor = project("sleep 600");
    test(&temblor, ", limit = '1s'");
    assert_says(&temblor.run_in_time(QUIET, 3), "did not end: it reached its limit of 1 s");
}

fn wrong_keys() {
    for (line, words) in [
        ("localhost = []", "needs `localhost = \"shared\"`"),
        ("test = []", "`started-as` needs a `launcher` or a [[test]]"),
        ("test = [{ name = 't', command = ['true'], when = 'after' }]", "can only have when = \"during\""),
        ("survives = ['clock']", "no clocks of their own"),
        ("process = [{ name = 'd', started-as = 'd', data-folder = '--data' }]", "a pattern with one <path>"),
        ("process = [{ name = 'd', started-as = 'd', log-file = 'log' }]", "only the stdout and stderr"),
        ("process = [{ name = 'd', command = ['true'], data-folder = 'd' }]", "a server that a [[test]] starts"),
    ] {
        let temblor = project("");
        describe(&temblor, line);
        assert_says(&temblor.run("run store.toml").expect(2), words);
    }
}

fn new_system() {
    let temblor = project("for round in 1 2; do start 1; start 2; check works 'ask 1 call 7002'; stop 1; stop 2; done");
    let ended = temblor.shell("cd project && temblor new system my --test 'bash suite.sh' --server 'db.py serve'");
    assert_says(&ended.expect(0), "The suite started db 4 times, at most 2 at once");
    assert!(temblor.read("project/my-test/my.toml").contains("\ndata-folder = \"--data <path>\""));
    assert_says(&temblor.run_in_time("run project/my-test/my.toml --nemesis none --runs 2", 0), "untested");
    assert_eq!(ops(&temblor, "control")[0]["reused"], true);
    assert_eq!(fs::read_dir(temblor.file("project")).unwrap().count(), 3);
}

fn killed() {
    let temblor = project("start 1; ask 1 put a; setsid sleep 600 & sleep 600");
    describe(&temblor, "survives = ['power-failure']");
    let running = temblor.start("run store.toml");
    until("the server runs", || temblor.shell("grep -q serving results/*/nodes/n1.db.log").code == Some(0));
    running.signal(nix::sys::signal::Signal::SIGKILL);
    running.end();
    temblor.nothing_is_left();
    temblor.shell("! grep -q \"$PWD\" /proc/mounts && [ ! -e project/data1 ] && rm -r results").expect(0);
}

fn power_failures() {
    let temblor = asking(RECOVERY);
    test(&temblor, ", judges = true");
    flaw(&temblor, "unsynced");
    temblor.run_in_time(QUIET, 0);

    let ended = twice(&temblor, 1);
    assert_says(
        &ended,
        "recovers failed after one of the suite's kills became a power failure, which lost changes to log",
    );
    assert_says(&ended, "violated once");
    test(&temblor, "");
    assert_says(&twice(&temblor, 3), "suite: recovers: failed");

    test(&temblor, ", judges = true");
    flaw(&temblor, "");
    assert_says(&twice(&temblor, 0), "a server restarted after 1 kill of the suite");
}

fn no_restart() {
    let temblor = project(RECOVERY);
    flaw(&temblor, "checked");
    assert_says(&twice(&temblor, 1), "could not restart (db: code 1) after a power failure that lost changes to log");

    // A server that has to fail in the same case is no excuse.
    let temblor = project("start 2 --config none; start 1; ask 1 put a; stop 1 KILL; start 1; check ends true");
    flaw(&temblor, "checked");
    assert_says(&twice(&temblor, 1), "could not restart (db: code 1)");
}

fn never_syncs() {
    let temblor = project(RECOVERY);
    flaw(&temblor, "never-syncs");
    let ended = twice(&temblor, 3);
    assert_says(&ended, "if the suite switches syncing off, switch it on");
    assert_says(&ended, "no power failure was tested");
}

fn requested_power_failure() {
    let temblor = project(
        "./db.py serve 7001 --data /tmp/data --daemonize; pids[1]=$$; await 1; ask 1 put a
         temblor ctl power-failure port:7001 keep_ppm=0; temblor ctl heal; echo has $(ask 1 get) and $(wc -l </tmp/data/index)",
    );
    assert_says(&temblor.run_in_time("up store.toml -- bash project/suite.sh", 0), "has a and 1");
    flaw(&temblor, "unsynced");
    assert_says(&temblor.run_in_time("up store.toml -- bash project/suite.sh", 0), "has nothing and 1");
}
