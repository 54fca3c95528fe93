//! Every planted bug: its demonstration plan violates the property that the table names, and passes without the bug. This is the
//! specification of what the harness sees.
//!
//! Each is shown by real processes in lockstep, where every run is the same. It is shown in real time too, unless it is a bug of
//! consensus: there the clock decides who leads.

use serde_json::Value;
use temblor_node::bugs::{BUGS, BugEntry};

use crate::command::{Ended, Temblor};
use crate::runner::Trial;

/// Two trials for each bug.
pub(crate) fn trials() -> Vec<Trial> {
    let both = BUGS.iter().flat_map(|bug| {
        [
            Trial::needing(&[], format!("{}_violates_{}", bug.name, bug.property), || with_the_bug(bug)),
            Trial::needing(&[], format!("{}_passes_without_it", bug.name), || without_it(bug)),
        ]
    });
    both.collect()
}

fn with_the_bug(bug: &BugEntry) {
    for executor in executors(bug) {
        let ended = Temblor::new().violate_in_time(&format!("{} --bug {}", command(bug, executor), bug.name));
        let invalid = promised(&ended, |judgement| judgement == "invalid");
        assert!(invalid.contains(&bug.property.into()), "{executor}: {invalid:?}");
    }
}

fn without_it(bug: &BugEntry) {
    let ended = Temblor::new().run_in_time(&command(bug, executors(bug)[0]), 0);
    assert_eq!(promised(&ended, |judgement| judgement != "valid"), [""; 0]);
}

fn executors(bug: &BugEntry) -> &'static [&'static str] {
    if bug.is_of_consensus() { &["lockstep"] } else { &["processes", "lockstep"] }
}

fn command(bug: &BugEntry, executor: &str) -> String {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../workloads/demonstrations");
    format!("run {} --json --executor {executor} --plan {folder}/{}.json", bug.algorithm, bug.name)
}

/// The promised properties whose judgement is such.
fn promised(ended: &Ended, such: impl Fn(&Value) -> bool) -> Vec<Value> {
    let verdict = &ended.verdicts()[0];
    let properties = verdict["properties"].as_array().unwrap().iter();
    properties
        .filter(|of| of["standing"] == "promised" && such(&of["judgement"]))
        .map(|of| of["property"].clone())
        .collect()
}
