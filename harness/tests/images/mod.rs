//! Container images. The tests make their own, from programs of this host or entry by entry.

mod compose;
mod containers;
mod health;
mod layers;
mod nodes;
mod references;
mod surroundings;

use serde_json::{Value, json};

use crate::command::{Ended, Temblor};
use crate::described::{assert_says, describe};
use crate::runner::{Need, Trial};

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/images");
/// The programs of a small image.
const TOOLS: &str = "/bin/sh cat sleep id mkdir rm chown setpriv date ls";
/// The end of a script that runs until a signal ends it.
const IDLE: &str = "while :; do sleep 0.2; done";
const QUIET: &str = "run store.toml --nemesis none --time-limit 300ms --seed 1";

pub(crate) fn trials() -> Vec<Trial> {
    let all = [compose::trials(), containers::trials(), layers::trials(), nodes::trials(), references::trials()];
    all.into_iter().flatten().chain(surroundings::trials()).chain(health::trials()).collect()
}

/// A trial that needs machines, and these programs.
fn trial(name: &str, programs: &'static [&str], case: fn()) -> Trial {
    Trial::needing(&[Need::PYTHON, Need::Machines, Need::Program("setpriv")], name, case)
        .and(programs.iter().copied().map(Need::Program))
}

/// Builds an image with a shell and a few tools. `more` are further arguments of `build.py`.
pub(crate) fn build(temblor: &Temblor, file: &str, config: &Value, more: &str) {
    temblor.write("config.json", config.to_string());
    let programs = String::from_iter(TOOLS.split(' ').map(|program| format!(" --program {program}")));
    temblor.shell(&format!("{HERE}/build.py {file}{programs} --config \"$(cat config.json)\" {more}")).expect(0);
}

/// A folder with `store.toml` for one node whose daemon `d` runs from `d.tar`, and with these lines.
fn described(lines: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write(
        "store.toml",
        "format = 1\nabout = 'a'\nnodes = 1\nmodel.settle = '300ms'\nmodel.patience = '100ms'\n\
         process = [{ name = 'd', image = '{here}/d.tar' }]\ntest = [{ name = 't', command = ['true'] }]",
    );
    describe(&temblor, lines);
    temblor
}

/// The same with an image whose command is this script.
fn running(script: &str, lines: &str) -> Temblor {
    let temblor = described(lines);
    build(&temblor, "d.tar", &json!({ "Cmd": ["sh", "-c", script], "Volumes": { "/data": {} } }), "");
    temblor
}

/// Runs a script beside the cluster. `inside` runs a script in the container of n1.
fn up(temblor: &Temblor, before: &str, flags: &str, script: &str) -> Ended {
    temblor.write("script.sh", format!("inside() {{ temblor ctl exec n1 --in d -- sh -ec \"$1\"; }}\n{script}"));
    temblor.shell(&format!("{before} temblor up store.toml {flags} -- sh -e script.sh"))
}

/// Checks that a description with these lines is refused with these words.
#[track_caller]
fn assert_refuses(temblor: &Temblor, lines: &str, words: &str) {
    let text = temblor.read("store.toml");
    describe(temblor, lines);
    assert_says(&temblor.run(QUIET).expect(2), words);
    temblor.write("store.toml", text);
}
