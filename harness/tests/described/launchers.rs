//! Launchers: their servers become ordinary daemons, their mistakes are set-up errors, and they change nothing of the user's.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use serde_json::json;

use super::{assert_says, describe};
use crate::command::{Ended, Temblor, until};
use crate::runner::{Need, Trial};

/// Starts three servers at once, and stops all of them as soon as one exits.
const TOGETHER: &str = "for id in 3 1 2; do ./store.py serve --id $id $FLAGS & done; wait -n; kill $(jobs -p); exit 1";
/// Waits until the server on a port answers.
const AWAIT: &str = "await() { until ./store.py ask $1 about 2>/dev/null; do sleep 0.05; done; }";

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("launcher: each server restarts on its own node, and the launcher sees no exit", restarts),
        trial("launcher: daemons keep the files and the input that it gave them", daemons),
        trial("launcher: it can read a server's output, stop that server and start it again", set_up),
        trial("launcher: a mistake is a set-up error that names its cause", mistakes),
        trial("launcher: wrong keys are refused", wrong_keys),
        trial("launcher: a power failure shows a missing sync, and a replay needs consent", power_failure)
            .and([Need::Fuse]),
        trial("launcher: a server that exits later is a violation", late_exit),
        trial("launcher: new system finds the servers, and its description runs", new_system),
        trial("launcher: servers that differ only in $PORT get the nodes of their ports", by_port),
        trial("launcher: a server can replace a large file, and faults damage what it has rewritten", own_files)
            .and([Need::Fuse]),
        trial("launcher: nothing is left after SIGKILL", killed),
    ]
}

fn trial(name: &str, case: fn()) -> Trial {
    super::trial(name, case).and([Need::Launchers])
}

/// A project with `store.py`, whose launcher is this script.
fn project(script: &str) -> Temblor {
    let temblor = Temblor::new();
    fs::create_dir(temblor.file("project")).unwrap();
    temblor.write("project/store.py", include_str!("launched.py"));
    fs::set_permissions(temblor.file("project/store.py"), fs::Permissions::from_mode(0o755)).unwrap();
    temblor.write("project/start.sh", format!("{AWAIT}\n{script}\n"));
    temblor.write(
        "store.toml",
        "format = 1\nabout = ''\nlocalhost = 'shared'\nmodel.settle = '3s'\nmodel.patience = '100ms'\n\
         launcher = { command = ['bash', 'start.sh'], folder = '{here}/project' }\npromises.lin-kv = ['linearizable']\n\
         adapter = { command = ['{here}/project/store.py', 'adapter', '{port}'], asks = ['lin-kv'] }",
    );
    process(&temblor, "started-as = 'store.py serve --id <number>'");
    temblor
}

fn process(temblor: &Temblor, keys: &str) {
    describe(temblor, &format!("process = [{{ name = 'store', ports = [7001, 7002, 7003], {keys} }}]"));
}

/// Runs a script on the cluster.
fn up(temblor: &Temblor, script: &str) -> Ended {
    temblor.write("check.sh", format!("set -e; cd project\n{AWAIT}\n{script}\n"));
    temblor.run_in_time("up store.toml -- bash check.sh", 0)
}

fn project_files(temblor: &Temblor) -> Vec<String> {
    let entries = fs::read_dir(temblor.file("project")).unwrap();
    let mut names = Vec::from_iter(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
    names.sort();
    names
}

fn restarts() {
    let temblor = project(&format!("FLAGS='--bootstrap --data /tmp/data'\n{TOGETHER}"));
    process(&temblor, "started-as = 'store.py serve', on-restart = { remove = ['--bootstrap'], add = ['--again'] }");
    let ended = up(
        &temblor,
        "for id in 1 2 3; do await 700$id; done
         temblor ctl kill n2; temblor ctl heal; await 7002
         temblor ctl restart n3; temblor ctl heal; await 7003; await 7001 | sed 's/^/still /'",
    );
    for id in 1..=3 {
        assert_says(&ended, &format!("n{id} --id {id} --bootstrap --data /tmp/data"));
    }
    assert_says(&ended, "n2 --id 2 --again --data /tmp/data");
    assert_says(&ended, "n3 --id 3 --again --data /tmp/data");
    assert_says(&ended, "still n1 --id 1 --bootstrap");
    assert!(!ended.said().contains("the launcher exited"), "{}", ended.said());
}

fn daemons() {
    let temblor = project(
        "set -e; rm -rf old; mkdir old; export SETTING=$(cat .env)
         for id in 1 2 3; do
           mkdir n$id; echo config$id > n$id/config; echo temporary > /tmp/file
           (cd n$id; echo input$id | ../store.py serve --id $id --daemonize -)
         done
         sleep 1; ./store.py ask 7001 about > /dev/null; echo joined > joined",
    );
    fs::create_dir(temblor.file("project/old")).unwrap();
    temblor.write("project/old/file", "");
    temblor.write("project/.env", "a-canary");
    let ended = up(
        &temblor,
        "temblor ctl kill n2; temblor ctl heal; await 7002 > /dev/null
         ./store.py ask 7002 about config /tmp/file /dev/stdin ../.env | tr -d -",
    );
    assert_says(&ended, "n2 id 2 daemonize acanary config2 temporary input2 acanary");

    assert_eq!(project_files(&temblor), [".env", "old", "start.sh", "store.py"]);
    assert!(temblor.file("project/old/file").exists());
    assert_eq!(temblor.shell("grep -rl a-canary results/ || true").expect(0).out, "");
}

fn set_up() {
    let temblor = project(
        "echo first > config; ./store.py serve --id 1 > out & until grep -q serving out; do sleep 0.05; done
         kill $!; wait $!; echo $? > config
         ./store.py serve --id 2 & await 7002; ./store.py ask 7002 stop 2>/dev/null; wait $!; echo $? >> config
         ./store.py serve --id 3 & await 7003; kill -9 $!; wait $!; echo $? >> config
         for id in 1 2 3; do ./store.py serve --id $id & done; wait",
    );
    assert_says(&up(&temblor, "./store.py ask 7001 about config data/founded"), "n1 --id 1 None 143 0 137");
}

fn mistakes() {
    let three = "for id in 1 2 3; do ./store.py serve --id $id --daemonize; done";
    let numbered = "started-as = 'store.py serve --id <number>'";
    for (script, keys, words) in [
        ("echo no space; exit 3", numbered, &["the launcher exited (code 3)", "launcher: no space"][..]),
        ("true", numbered, &["none of its commands matched `store.py serve --id <number>`"]),
        ("./store.py serve --id 1 --daemonize", numbered, &["for n2", "set `nodes = 1`"]),
        (&format!("{three}; ./store.py serve --id 4"), numbered, &["set `nodes` to at least 4"]),
        (&format!("{three}; ./store.py serve --id 4"), "started-as = 'store.py'", &["set `nodes` to at least 4"]),
        (&format!("{three}; ./store.py serve --id 2"), numbered, &["n2 has a server already"]),
        (&format!("{three}; false"), numbered, &["the launcher exited (code 1)"]),
        (
            "./store.py serve --id 1 --data /proc/x & wait",
            numbered,
            &["the server of n1 had exited (code 1)", "/proc/x"],
        ),
        ("touch /usr/new", numbered, &["can write only to the project"]),
        ("./store.py serve --id 1 --daemonize; cat data/founded", numbered, &["the launcher doesn't see its log"]),
        (
            "for id in 2 1 3; do ./store.py serve --id $id --daemonize; done",
            "started-as = 'store.py'",
            &["reorder `ports`"],
        ),
        (three, &format!("{numbered}, on-restart.remove = ['--new']"), &["no server that argument"]),
    ] {
        let temblor = project(script);
        process(&temblor, keys);
        let ended = temblor.run("run store.toml --nemesis none").expect(4);
        words.iter().for_each(|words| assert_says(&ended, words));
        temblor.nothing_is_left();
    }
}

fn wrong_keys() {
    for (line, words) in [
        ("localhost = []", "a launcher needs `localhost = \"shared\"`"),
        ("localhost = 'all'", "\"shared\", or a list of ports"),
        ("launcher = ['no-such-launcher']", "no-such-launcher"),
        ("launcher = ['bash start.sh']", "each argument as a separate string"),
        ("launcher = { command = ['true'], folder = 'nowhere' }", "nowhere does not exist"),
        ("launcher = { command = ['true'], wait = 'soon' }", "`wait` must be"),
        ("process = [{ name = 'd', command = ['true'] }]", "no [[process]] has `started-as`"),
        ("process = [{ name = 'd', started-as = 'd <id>' }]", "unknown placeholder <id>"),
        ("process = [{ name = 'd', started-as = 'd', ports = [1] }]", "one port for each of the 3 nodes"),
        ("in-turn = true", "can't have `after` or `in-turn`"),
    ] {
        let temblor = project("");
        describe(&temblor, line);
        assert_says(&temblor.run("run store.toml").expect(2), words);
    }
    assert_says(&project("").run("run store.toml --nodes 5").expect(2), "at most 3 nodes");
}

fn power_failure() {
    let temblor = project(TOGETHER);
    describe(
        &temblor,
        "survives = ['power-failure']\nvariant.lazy.process = [{ name = 'store', command = ['--no-sync'] }]",
    );
    for (variant, code) in [("default", 0), ("lazy", 1)] {
        let words = format!("store.toml --variant {variant}");
        // No write follows the fault, so the final reads show each loss.
        let fault = json!({ "power-failure": { "nodes": ["n1"], "keep_ppm": 0 } });
        let faults = json!([{ "id": 1, "when": { "at_us": 1_000_000 }, "for_us": 100_000, "fault": fault }]);
        temblor.write_plan(
            &format!("{words} --time-limit 500ms --rate 50"),
            &json!({ "faults": faults, "length_us": 1_500_000, "surroundings": { "disk": {} } }),
        );
        temblor.run_in_time(&format!("run {words} --plan plan.json"), code);
    }
    temblor.run_in_time("replay results/latest --times 1", 1);

    let stranger = temblor.shell("XDG_STATE_HOME=$PWD/other HOME=$PWD/other temblor replay results/latest");
    assert_says(&stranger.expect(2), "bash start.sh");
}

fn late_exit() {
    let temblor = project("for id in 1 2 3; do ./store.py serve --id $id --daemonize; done");
    temblor.write(
        "check.sh",
        "project/store.py ask 7002 stop; until temblor ctl status | grep -q down; do sleep 0.1; done",
    );
    assert_says(&temblor.run_in_time("up store.toml -- bash check.sh", 1), "n2 exited by itself (store: code 0)");
}

fn new_system() {
    let temblor = project(TOGETHER);
    let ended = temblor.shell("cd project && temblor new system my --launch 'bash start.sh'").expect(0);
    assert_says(&ended, "The launcher started 3 servers");
    assert_says(&ended, "serve --id 2 listens on 127.0.0.1:7002");
    assert_eq!(project_files(&temblor), ["my-test", "start.sh", "store.py"]);
    assert!(
        temblor.read("project/my-test/my.toml").contains("store.py serve --id <number>\"\nports = [7001, 7002, 7003]")
    );
    temblor.run_in_time("run project/my-test/my.toml --nemesis none --time-limit 1s", 0);

    for (command, words) in [("true", "no program that listens"), ("ls missing", "ls: cannot access")] {
        assert_says(&temblor.shell(&format!("temblor new system other --launch '{command}'")).expect(2), words);
        assert!(!temblor.file("other-test").exists());
    }
}

fn by_port() {
    let temblor = project("for port in 7003 7001 7002; do PORT=$port ./by-port.sh; done");
    temblor.write("project/by-port.sh", "#!/bin/sh\nexec ./store.py serve --id ${PORT#700} --daemonize");
    fs::set_permissions(temblor.file("project/by-port.sh"), fs::Permissions::from_mode(0o755)).unwrap();
    process(&temblor, "started-as = 'by-port.sh'");
    assert_says(&up(&temblor, "await 7001; await 7003"), "n1 --id 1 --daemonize None n3 --id 3");
}

fn own_files() {
    let temblor = project("echo 1 > kept; echo 1 > rewritten; for id in 1 2 3; do bash server.sh $id; done");
    let server = "set -e; test -e large; : > large.new; mv large.new large; echo 2 >> rewritten; ./store.py serve --id $1 --daemonize";
    temblor.write("project/server.sh", server);
    temblor.write("project/large", vec![1; 5 << 20]);
    process(&temblor, "started-as = 'bash server.sh <number>'");
    temblor.write("check.sh", "temblor ctl wipe n2 && temblor ctl heal");
    temblor.run_in_time("up store.toml --beyond-model -- sh check.sh", 0);

    let history = temblor.read("results/latest/history.jsonl");
    assert!(history.contains("project/rewritten") && !history.contains("project/kept"), "{history}");
    assert_eq!(fs::metadata(temblor.file("project/large")).unwrap().len(), 5 << 20);
}

fn killed() {
    let temblor = project("./store.py serve --id 1 --daemonize; touch written; setsid sleep 600 & sleep 600");
    let running = temblor.start("run store.toml");
    until("the server runs", || temblor.shell("grep -q serving results/*/nodes/n1.store.log").code == Some(0));
    running.signal(nix::sys::signal::Signal::SIGKILL);
    running.end();
    temblor.nothing_is_left();
    assert_eq!(project_files(&temblor), ["start.sh", "store.py"]);
    temblor.shell("! grep launcher.files /proc/mounts | grep -q \"$PWD\" && rm -r results").expect(0);
}
