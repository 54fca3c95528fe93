//! Mistakes in the set-up, odd folders, other versions, and the control of a finding.

use super::{assert_says, describe, plan_with_kill, registers, trial};
use crate::command::Temblor;
use crate::runner::{Need, Trial};

const QUIET: &str = "--nemesis none --time-limit 1s --seed 1";

pub(super) fn trials() -> Vec<Trial> {
    let daemon = "adapter.command = ['sleep', '600']\n\
                  process = [{ name = 'd', command = ['sh', '-c', 'echo ERROR: no colour; seq 99; exit 7'] }]";
    let mistakes: [(&str, i32, &[&str]); 7] = [
        (daemon, 4, &["ERROR: no colour", "nodes/n1.d.log", "3 that failed to start"]),
        ("adapter.command = ['python3', '-c', 'import absent']", 4, &["No module named", "nodes/n1.stderr"]),
        ("adapter.command = ['absent-program']", 2, &["absent-program (line 9), which is not in PATH"]),
        ("adapter.command = ['{here}/store.toml']", 2, &["chmod +x"]),
        ("adapter.venv = '{here}/absent'", 2, &["python3 -m venv"]),
        ("min-nodes = 2", 2, &["at least 2 nodes"]),
        ("nodes = 3\nmax-nodes = 2", 2, &["at most 2 nodes"]),
    ];
    let mistakes = mistakes.map(|(lines, code, said)| {
        trial(format!("a mistake in the set-up: {}", said[0]), move || {
            let temblor = registers("none");
            describe(&temblor, lines);
            let ended = temblor.run(&format!("run store.toml {QUIET} --runs 3")).expect(code);
            said.iter().for_each(|words| assert_says(&ended, words));
        })
    });
    let bundled =
        [("redis", "redis-server"), ("etcd", "etcd"), ("nats", "nats-server"), ("postgresql", "pg_ctlcluster")];
    let bundled = bundled.map(|(system, program)| {
        Trial::needing(
            &[Need::Program(program), Need::PYTHON, Need::Machines],
            format!("{system} runs in any folder and environment"),
            move || anywhere(system),
        )
    });
    let more: [(&str, fn()); 5] = [
        ("a missing interpreter is known before the start", without_python),
        ("--bin runs the named file or is refused", versions),
        ("a finding is controlled from any folder", controlled),
        ("leaders are what the log says, and no more", leaders),
        ("plan takes every workload of a system", || drop(Temblor::new().run("plan redis -w g-set").expect(0))),
    ];
    mistakes.into_iter().chain(bundled).chain(more.map(|(name, case)| trial(name, case))).collect()
}

fn anywhere(system: &str) {
    let temblor = Temblor::new();
    let line =
        format!(r#"ETCD_NAME=x PGPORT=1 temblor run {system} {QUIET} --settle 20s --out "it's \"my\" büro: \$1 #""#);
    temblor.in_time(|| temblor.shell(&line), 0);
}

fn without_python() {
    assert_says(&registers("none").shell("PATH=$PWD temblor run store.toml").expect(2), "needs python3");
}

fn versions() {
    let temblor = registers("none");
    let daemon =
        "['sh', '-c', 'old-server; old-tool; echo $0; cat {here}/lib.jar; exec sleep 600', 'a:{here}/lib.jar:b']";
    let programs = "['old-server', 'old-tool', '{here}/lib.jar', 'sort']";
    describe(&temblor, &format!("programs = {programs}\nprocess = [{{ name = 'd', command = {daemon} }}]"));
    let write = "mkdir v2; for name in new-server new-tool sort; do printf '#!/bin/sh\necho %s' $name >v2/$name; done";
    temblor.shell(&format!("{write}; chmod +x v2/*; touch v2/other.jar")).expect(0);
    temblor
        .run_in_time(&format!("run store.toml {QUIET} --bin old-server=v2/new-server --bin lib.jar=v2/other.jar"), 0);
    let log = temblor.plain(&temblor.read("results/latest/nodes/n1.d.log"));
    assert_eq!(log, "new-server\nnew-tool\na:FOLDER/v2/other.jar:b\n");
    assert_says(&temblor.run("run store.toml --bin v2/new-server").expect(2), "--bin old-server=");
    assert_says(&temblor.run("run store.toml --bin v2/sort").expect(2), "would not run");
    assert_says(&temblor.run("run store.toml --bin sort=v2/sort --bin sort=v2/new-tool").expect(2), "two files");
    assert_says(&temblor.run("run store.toml --bin old-server=v2/other.jar").expect(2), "not executable");
    let daemon = "['sh', '-c', 'PATH=/usr/bin:/bin; sort /dev/null; exec sleep 600']";
    describe(&temblor, &format!("programs = ['sort']\nprocess = [{{ name = 'd', command = {daemon} }}]"));
    assert_says(&temblor.run_in_time(&format!("run store.toml {QUIET} --bin v2/sort"), 2), "no node used");
}

fn controlled() {
    let temblor = registers("none");
    let variant = "variant.bad.adapter.command = ['{here}/store.py', 'lin-kv', 'forgets']";
    describe(&temblor, &format!("{variant}\nprograms = ['{{here}}/store.py']\nbreaks = ['linearizable']"));
    plan_with_kill(&temblor, "./store.toml");
    let found = temblor.shell("temblor run store.toml --variant bad --plan plan.json --out 'my runs'").expect(1);
    assert_says(&found, "known: the description lists linearizable under `breaks`");
    let why = found.err.lines().find_map(|line| line.strip_prefix("why:")).unwrap();
    assert_says(&temblor.shell(why).expect(0), "linearizable");
    temblor
        .shell("mkdir other && sed s/forgets/nothing/ store.py >other/store.py && chmod +x other/store.py")
        .expect(0);
    for (flags, code) in [("", 1), ("--variant default", 0), ("--bin ./store.py", 0)] {
        let replay = || temblor.shell(&format!("cd other && temblor replay '../my runs/latest' --times 1 {flags}"));
        temblor.in_time(replay, code);
    }
    assert!(temblor.run_folders("other/results").len() >= 3);
}

fn leaders() {
    let temblor = super::store("echo", "echoes-exact,one-leader-per-term", "none");
    for (text, code, words) in [
        ("<group> is mine in <term>", 0, "OK"),
        ("is mine in <term>", 1, "both led term 4"),
        ("is mine", 3, "name no terms"),
        ("is yours", 3, "no log line matched `leader`"),
    ] {
        let daemon = "name = 'd', command = ['sh', '-c', 'echo g{number} is mine in 4; exec sleep 600']";
        describe(&temblor, &format!("nodes = 2\nprocess = [{{ {daemon}, leader = ['{text}'] }}]"));
        assert_says(&temblor.run_in_time(&format!("run store.toml {QUIET}"), code), words);
    }
    plan_with_kill(&temblor, "store.toml");
    temblor
        .write("plan.json", temblor.read("plan.json").replace(r#""kill":{"node":"n1""#, r#""kill":{"node":"leader""#));
    let ended = temblor.run("run store.toml --plan plan.json").expect(3);
    assert_says(&ended, "1 of 1 planned fault did not happen: 1 kill (no node has claimed to lead)");
}
