//! Crashes that don't end a node, or that come when it may exit: in its logs, behind a wrapper, while it leaves.

use super::{IDLE, assert_says, daemon, describe, plan_with, registers, trial};
use crate::runner::Trial;

const QUIET: &str = "run store.toml --nemesis none --time-limit 1s --seed 1";
const CRASHES: &str = "forbidden = ['<crashes>'],";
const PANIC: &str = r#"echo "thread 'a' (7) panicked at a.rs:1:9:"; sleep 0.1; echo first above last"#;

pub(super) fn trials() -> Vec<Trial> {
    let allowed = "forbidden = ['<crashes>'], allowed = ['first above'],";
    let logs = [
        ("a panic of Rust", PANIC, CRASHES, 1, "first above last"),
        ("a panic without the key", PANIC, "", 1, "first above last"),
        (
            "a panic that is allowed",
            PANIC,
            "allowed = ['<crashes>'],",
            0,
            "the log of d shows a crash on n1: thread 'a'",
        ),
        ("a panic with an exception", PANIC, allowed, 0, "OK"),
        ("a panic of Go", "echo panic: no leader", CRASHES, 1, "panic: no leader"),
        ("a line that only speaks of a panic", "echo 'level=panic: off'", CRASHES, 0, "OK"),
        ("a child's segfault", "sh -c 'kill -SEGV $$'", CRASHES, 1, "Segmentation fault"),
        ("a text of the description", "echo checksum is wrong", "forbidden = ['checksum is'],", 1, "checksum is wrong"),
    ];
    let logs = logs.map(|(name, script, keys, code, words)| {
        trial(format!("the log of a daemon has {name}"), move || {
            let temblor = registers("none");
            describe(&temblor, &daemon(&format!("sleep 0.5; {script}; {IDLE}"), keys));
            let ended = temblor.run_in_time(QUIET, code);
            assert_says(&if code == 1 { temblor.run("explain").expect(0) } else { ended }, words);
        })
    });
    let others = [
        trial("the stderr of an adapter has forbidden texts too", of_adapter),
        trial("a crash behind a wrapper that ends at SIGTERM is seen", behind_a_wrapper),
        trial("a daemon that ignores SIGTERM is named as the reason", ignores_sigterm),
        trial("an exit names the daemon and its own code", own_code),
        trial("a node that leaves may exit, but not crash", leaving),
        trial("mistakes in the keys of guarantees have their line", mistakes),
    ];
    logs.into_iter().chain(others).collect()
}

fn of_adapter() {
    let temblor = registers("none");
    let command = "['sh', '-c', 'echo lost a page >&2; exec {here}/store.py lin-kv none']";
    describe(&temblor, &format!("adapter.command = {command}\nadapter.forbidden = ['lost a']"));
    assert_says(&temblor.run_in_time(QUIET, 1), "forbidden line in the log of adapter");
}

fn behind_a_wrapper() {
    let temblor = registers("none");
    temblor.write("inner.sh", format!("trap 'kill -ABRT $$' TERM; {IDLE}"));
    describe(&temblor, &daemon("sh {here}/inner.sh; true", ""));
    plan_with(&temblor, "shutdown");
    assert_says(&temblor.run_in_time("run store.toml --plan plan.json", 1), "crashed (child sh: signal 6, SIGABRT)");
}

fn ignores_sigterm() {
    let temblor = registers("none");
    describe(&temblor, &daemon(&format!("trap '' TERM; {IDLE}"), ""));
    let ended = temblor.run("run store.toml --nemesis shutdown --time-limit 2s --seed 1").expect(3);
    assert_says(&ended, "did not end within 10 s of SIGTERM");
}

fn own_code() {
    let temblor = registers("none");
    describe(&temblor, &daemon("until test -e state; do sleep 0.1; done", ""));
    assert_says(&temblor.run_in_time(QUIET, 1), "its daemon d exited by itself (code 0)");
}

fn leaving() {
    for (end, code, words) in [("exit 1", 0, "OK"), ("kill -ABRT $$", 1, "SIGABRT) while it was leaving")] {
        let temblor = super::store("echo", "echoes-exact", "none");
        let script =
            format!("until rm {{data}}/../{{name}}.removed; do sleep 0.05; done 2>&-; echo panic: removed; {end}");
        let remove = "['sh', '-c', 'touch {data}/../{peer.name}.removed; sleep 0.5']";
        describe(&temblor, &format!("nodes = 3\nmembership.remove = {remove}\n{}", daemon(&script, CRASHES)));
        assert_says(&temblor.run_in_time("run store.toml --nemesis leave --time-limit 2s --seed 1", code), words);
    }
}

fn mistakes() {
    for (line, words) in [
        ("adapter.forbidden = ['<crash>']", "did you mean <crashes>?"),
        ("adapter.allowed = ['']", "an empty string would match every line"),
        ("promises.lin-kv = ['majority-serves']", "majority-serves needs a time limit"),
        ("majority.serves-within = '1ms'", "a time limit below 100ms"),
        ("lock.lease = '1ms'", "the lease must be between 100ms and 600s"),
        ("recovers-from = ['bitflip']", "fsync-error"),
    ] {
        let temblor = registers("none");
        describe(&temblor, line);
        let ended = temblor.run(QUIET).expect(2);
        assert_says(&ended, words);
        assert_says(&ended, line);
    }
}
