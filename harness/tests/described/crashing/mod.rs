//! The programs of this folder really crash, under the runtimes of this host. `record.py` stores what other versions log.

use super::{IDLE, assert_says, daemon, describe, registers, trial};
use crate::command::Temblor;
use crate::runner::{Need, Trial};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/described/crashing");
const QUIET: &str = "run store.toml --nemesis none --time-limit 1s --seed 1";
const CRASHES: &str = "forbidden = ['<crashes>'],";
const LOST: &str = "a connection error is no violation";
const HEADING: &str = "Programming errors in the logs";

/// A command, with the exit code and the words of its run.
type Case = (&'static str, i32, &'static str);

const OF_PYTHON: &[Case] = &[
    ("tasks.py handler bug", 1, "KeyError: 'term'"),
    ("tasks.py timer bug", 1, "Exception in callback bug()"),
    ("tasks.py timer reset", 0, LOST),
    ("threads.py server bug", 1, "during processing of request"),
];
const OF_GO: &[Case] = &[
    ("http2 bug", 1, "http2: panic serving"),
    ("http2 reset", 0, LOST),
    ("caught bug", 0, r#"add "index out of range" to the `forbidden` list of d"#),
];

pub(super) fn trials() -> Vec<Trial> {
    let python = || {
        for (command, code, words) in OF_PYTHON {
            assert_says(&failing(&format!("python3 -B {command}"), CRASHES).run_in_time(QUIET, *code), words);
        }
    };
    vec![
        trial("crashing: handlers of Python", python),
        trial("crashing: handlers of Go", go).and([Need::Program("go")]),
        trial("crashing: a programming error is listed once, and its advice works", listed),
        trial("crashing: a series and a search list their programming errors", listed_in_total),
        trial("crashing: the error that ends a daemon is not listed beside its violation", fatal),
    ]
}

/// A system whose daemon runs this command in a copy of this folder, and then stays up.
fn failing(command: &str, keys: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.shell(&format!("cp '{FOLDER}'/*.py '{FOLDER}'/*.go .")).expect(0);

    let head = "format = 1\nabout = 'a failure'\nnodes = 1\nmodel.settle = '100ms'\nready = ['test', '-e', 'failed']";
    let tests =
        "test = [{ name = 'load', when = 'during', command = ['sleep', '0.1'] }, { name = 'end', command = ['true'] }]";
    let script = format!("cd {{here}}; {command}; : >{{data}}/failed; {IDLE}");
    temblor.write("store.toml", format!("{head}\n{tests}\n{}", daemon(&script, keys)));
    temblor
}

fn go() {
    let builder = failing("", "");
    builder.shell("GOCACHE=$PWD/cache go build -o crash crash.go").expect(0);

    for (arguments, code, words) in OF_GO {
        let temblor = failing(&format!("./crash {arguments}"), CRASHES);
        std::fs::hard_link(builder.file("crash"), temblor.file("crash")).unwrap();
        assert_says(&temblor.run_in_time(QUIET, *code), words);
    }
}

fn listed() {
    let twice = "python3 -B threads.py caught bug; python3 -B threads.py caught bug";

    let ended = failing(twice, CRASHES).run_in_time(QUIET, 0);
    assert_says(&ended, "2x d at threads.py:23: KeyError: 'term'");
    assert_says(&ended, r#"to make it a violation, add "KeyError" to the `forbidden` list of d"#);

    let ended = failing(twice, "forbidden = ['KeyError'],").run_in_time(QUIET, 1);
    assert!(!ended.err_has(HEADING), "{}", ended.err);
}

fn listed_in_total() {
    let temblor = failing("python3 -B threads.py caught bug", CRASHES);

    let ended = temblor.run_in_time(&format!("{QUIET} --runs 2"), 0);
    assert_says(&ended, "2x d at threads.py:23");
    assert_eq!(ended.err.matches(HEADING).count(), 1, "{}", ended.err);

    // A search needs requests to judge.
    let temblor = registers("none");
    temblor.write("threads.py", include_str!("threads.py"));
    describe(&temblor, &daemon(&format!("python3 -B {{here}}/threads.py caught bug; {IDLE}"), CRASHES));
    temblor.write("search.toml", super::searches::search("store.toml", "runs = 2\nsearch = {}"));
    assert_says(&temblor.run_in_time("campaign search.toml", 0), "x d at threads.py:23: KeyError: 'term'");
}

fn fatal() {
    let temblor = registers("none");
    let script = "until test -e state; do sleep 0.1; done; exec python3 -c '{}[1]'";
    describe(&temblor, &daemon(script, CRASHES));

    let ended = temblor.run_in_time(QUIET, 1);
    assert_says(&ended, "KeyError: 1");
    assert!(!ended.err_has(HEADING), "{}", ended.err);
}
