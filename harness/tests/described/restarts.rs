//! Daemons with a restart policy: their exits are counted, and crashes and endless exits stay violations.

use super::{IDLE, assert_says, daemon, describe, plan_with_kill, registers, trial};
use crate::command::Temblor;
use crate::runner::Trial;

const QUIET: &str = "run store.toml --nemesis none --time-limit 1s --seed 1";
const ALWAYS: &str = "restart = 'always',";
const PANIC: &str = "printf 'panic: no leader'; exit 2";

pub(super) fn trials() -> Vec<Trial> {
    let exits = [
        (
            "covers its codes",
            "echo bye; exit 75",
            "restart.codes = [75],",
            0,
            "exited 1 time under its restart policy, last with code 75: bye",
        ),
        ("covers no other code", "exit 1", "restart.codes = [75],", 1, "its daemon d exited by itself (code 1)"),
        ("for failures covers no success", "exit 0", "restart = 'on-failure',", 1, "exited by itself (code 0)"),
        ("covers no crash", "kill -SEGV $$", ALWAYS, 1, "exited by itself (signal 11)"),
        ("covers no panic", PANIC, ALWAYS, 1, "n1 crashed (d: code 2)"),
        ("covers an allowed panic", PANIC, "restart = 'always', allowed = ['no leader'],", 0, "exited 1 time"),
        ("covers an allowed signal", "kill -ABRT $$", "restart = 'always', allowed = ['SIGABRT'],", 0, "signal 6"),
        ("ends with its attempts", "rm once; exit 1", "restart.attempts = 2,", 1, "exited 2 times"),
        (
            "covers nothing after settle",
            "rm once; exit 1",
            "restart.delay = '300ms',",
            1,
            "recovers: d on n1 still exited",
        ),
        (
            "ends the children too",
            "(sleep 0.5; echo left) & exit 1",
            "restart = 'always', forbidden = ['left'],",
            0,
            "exited 1 time",
        ),
    ];
    let exits = exits.map(|(name, end, keys, code, words)| {
        trial(format!("a restart policy {name}"), move || {
            assert_says(&ending_once(end, keys).run_in_time(QUIET, code), words)
        })
    });
    let others = [
        trial("the plan goes on after an exit under a restart policy", goes_on),
        trial("a leader that exits under a restart policy no longer leads", leader),
        trial("mistakes in a restart policy or a check are named", mistakes),
    ];
    exits.into_iter().chain(others).collect()
}

/// A store with a daemon whose first life ends like this, after the first write.
fn ending_once(end: &str, keys: &str) -> Temblor {
    let temblor = registers("none");
    let script = format!("until test -e state; do sleep 0.1; done; test -e once || {{ touch once; {end}; }}; {IDLE}");
    describe(&temblor, &format!("model.settle = '2s'\n{}", daemon(&script, keys)));
    temblor
}

fn goes_on() {
    let temblor = ending_once("exit 1", ALWAYS);
    plan_with_kill(&temblor, "store.toml");
    temblor.run_in_time("run store.toml --plan plan.json", 0);
    let history = temblor.read("results/latest/history.jsonl");
    assert!(
        ["process-exit", "process-start", "kill"].map(|f| history.find(&format!("\"f\":\"{f}\"")).unwrap()).is_sorted()
    );
    assert!(temblor.read("results/latest/run.json").contains("\"exits\": 1"));
}

fn leader() {
    let temblor = Temblor::new();
    let script = format!(
        "case {{name}} in n1) test -e ../gone || {{ echo leads 1; sleep 0.3; touch ../gone; exit 1; }};; \
         *) until test -e ../gone; do sleep 0.1; done; echo leads 2;; esac; {IDLE}"
    );
    let process = daemon(&script, "restart = 'always', leader = ['leads <term>'], steps-down = ['resigns'],");
    let keys = "format = 1\nabout = 'a'\nnodes = 2\nmodel.settle = '2s'\npromises.logs = ['one-leader-in-the-end']";
    temblor.write("store.toml", format!("{keys}\n{process}"));
    temblor.write("use.sh", "echo >/dev/udp/$TEMBLOR_ADDRESS/7000; sleep 1");
    assert_says(&temblor.run_in_time("up store.toml --plain -- bash use.sh", 0), "d on n1 exited 1 time");
}

fn mistakes() {
    for (lines, words) in [
        (daemon(IDLE, "restart = 'allways',"), "always"),
        (daemon(IDLE, "restart.codes = [256],"), "exit codes must be between 0 and 255"),
        (daemon(IDLE, ALWAYS) + "\nmodel.crashes = 'stop'", "daemons never restart"),
        ("ready.interval = '1s'".to_owned(), "`ready` needs `command`"),
        ("ready.healthcheck = true".to_owned(), "`healthcheck` requires `in`"),
        (
            format!(
                "role.b.after = 'node'\nrole.b.{}\nsetup = [{{ command = ['true'], on = 'node', awaits = ['b'] }}]",
                daemon(IDLE, "")
            ),
            "b starts only after this step",
        ),
    ] {
        let temblor = registers("none");
        describe(&temblor, &lines);
        assert_says(&temblor.run(QUIET).expect(2), words);
    }
}
