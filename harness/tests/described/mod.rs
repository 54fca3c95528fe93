//! Systems that users describe: OK has to be earned, a mistake in the set-up is no violation, and nothing is ignored.

mod admin;
mod application;
mod archives;
mod calls;
mod chains;
mod comparisons;
mod crashes;
mod crashing;
mod doubts;
mod endings;
mod evidence;
mod idle_connections;
mod keys;
mod launchers;
pub(crate) mod limits;
mod membership;
mod mornings;
mod network;
mod own;
pub(crate) mod own_tests;
mod programs;
mod recovery;
mod replicas;
mod requests;
mod restarts;
mod roles;
mod schema;
mod screening;
mod scripts;
pub(crate) mod searches;
mod setup;
pub(crate) mod shards;
mod silent_drop;
mod starts;
mod stupid;
mod suites;
mod test_verdicts;
mod untested;
pub(crate) mod upgrades;
mod weaknesses;
mod worklists;

use serde_json::{Value, json};

use crate::command::{Ended, Temblor, link};
use crate::runner::{Need, Trial};

pub(crate) fn trials() -> Vec<Trial> {
    [stupid::trials(), requests::trials(), setup::trials(), keys::trials(), admin::trials(), own::trials()]
        .into_iter()
        .chain([roles::trials(), schema::trials(), upgrades::trials(), membership::trials(), application::trials()])
        .chain([
            own_tests::trials(),
            test_verdicts::trials(),
            scripts::trials(),
            archives::trials(),
            restarts::trials(),
        ])
        .chain([crashes::trials(), recovery::trials(), searches::trials(), programs::trials(), network::trials()])
        .chain([worklists::trials(), evidence::trials(), screening::trials(), calls::trials(), replicas::trials()])
        .chain([mornings::trials(), starts::trials(), chains::trials(), shards::trials(), crashing::trials()])
        .chain([limits::trials(), launchers::trials(), suites::trials()])
        .flatten()
        .collect()
}

fn trial(name: impl Into<String>, case: impl FnOnce() + Send + 'static) -> Trial {
    Trial::needing(&[Need::PYTHON, Need::Machines], name, case)
}

/// A folder with `store.py`, and with `store.toml` for one node of it.
pub(crate) fn store(workload: &str, promises: &str, flaw: &str) -> Temblor {
    let temblor = Temblor::new();
    link(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/described/store.py").as_ref(), &temblor.file("store.py"));
    let promises: Vec<&str> = promises.split(',').collect();
    let text = format!(
        "format = 1\nabout = 'a store'\nnodes = 1\nmodel.settle = '3s'\nmodel.patience = '100ms'\n\
         promises.{workload} = {promises:?}\nadapter.asks = ['{workload}']\nadapter.ready = '10s'\n\
         adapter.command = ['{{here}}/store.py', '{workload}', '{flaw}']\n"
    );
    temblor.write("store.toml", text);
    temblor
}

fn registers(flaw: &str) -> Temblor {
    store("lin-kv", "linearizable", flaw)
}

/// Adds lines to the description, in place of those with the same keys.
pub(crate) fn describe(temblor: &Temblor, lines: &str) {
    let stays = |old: &&str| lines.lines().all(|new| new.split(" = ").next() != old.split(" = ").next());
    let text = temblor.read("store.toml");
    temblor.write("store.toml", text.lines().filter(stays).chain([lines]).collect::<Vec<_>>().join("\n"));
}

/// Writes `plan.json`: the requests of this command go to n1, which is killed after the last one.
fn plan_with_kill(temblor: &Temblor, words: &str) {
    let drawn = temblor.run(&format!("plan {words} --nemesis none --time-limit 1500ms --rate 100 --seed 1")).expect(0);
    let mut plan: Value = serde_json::from_str(&drawn.out).unwrap();
    plan["operations"].as_array_mut().unwrap().iter_mut().for_each(|operation| operation["node"] = json!("n1"));
    // On a busy host, the store needs a while to answer the last requests.
    plan["faults"] = json!([{ "id": 1, "when": { "at_us": 2_300_000 }, "fault": { "kill": { "node": "n1" } } }]);
    (plan["length_us"], plan["rules"], plan["unprobed"]) = (json!(2_500_000), json!([]), json!([]));
    temblor.write("plan.json", plan.to_string());
}

/// The same with another fault of n1.
fn plan_with(temblor: &Temblor, fault: &str) {
    plan_with_kill(temblor, "store.toml");
    temblor.write("plan.json", temblor.read("plan.json").replace("\"kill\"", &format!("{fault:?}")));
}

/// The end of a script that runs until a signal ends it.
const IDLE: &str = "while :; do sleep 0.2; done";

/// The line of a description for a daemon `d` with this script, and with these further keys.
fn daemon(script: &str, keys: &str) -> String {
    format!("process = [{{ {keys} name = 'd', command = ['sh', '-c', {script:?}] }}]")
}

#[track_caller]
pub(crate) fn assert_says(ended: &Ended, words: &str) {
    let text = format!("{} {}", ended.out.split_whitespace().collect::<Vec<_>>().join(" "), ended.said());
    assert!(text.contains(words), "{words:?} is not in:\n{}\n{}", ended.out, ended.err);
}
