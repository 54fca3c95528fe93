use serde_json::json;

use super::*;
use crate::campaign::records::journal;
use crate::host::size::parse_size;

/// A campaign with this bound. Each run has 1,000 bytes of history and 10,000 of data; runs 0, 2 and 3 break the same
/// promise, run 4 another one, and run 1 holds. Returns what is left of each run, and the sentence.
fn left(disk: &str) -> (Vec<&'static str>, Option<String>) {
    let results = tempfile::tempdir().unwrap();
    let invocation = json!({ "format": 1, "temblor": "", "name": "night", "hash": "", "runs": 5, "cells": [], "left_out": [],
        "base": "", "seed": 1, "shard": { "number": 1, "of": 1 }, "canary": false, "keep": "all", "regressions": "" });
    let text = format!("disk = '{disk}'\n[[scenario]]\nalgorithms = ['fifo']\n");
    let folder = CampaignFolder::create(results.path(), &text, &serde_json::from_value(invocation).unwrap()).unwrap();
    let mut journal = Journal::open(&folder.journal()).unwrap();
    for (k, property) in (0..).zip([Some("agreement"), None, Some("agreement"), Some("agreement"), Some("validity")]) {
        let run = CampaignFolder::run(k);
        folder.make(&format!("{run}/nodes/n1")).unwrap();
        folder.write(&format!("{run}/history.jsonl"), &"h".repeat(1_000)).unwrap();
        folder.write(&format!("{run}/nodes/n1/log"), &"d".repeat(10_000)).unwrap();
        let failure = property.map(|property| json!({ "property": property, "shape": "missing", "sentence": "" }));
        let line = json!({ "line": "run", "k": k, "system": "shop", "under": "all", "nodes": 3, "executor": "sim", "workload": "",
            "seed": k, "plan": "", "mark": if failure.is_some() { "violation" } else { "held" }, "why": "", "ops": 1,
            "exercised": {}, "bites": {}, "took_ms": 1, "at_ms": 1, "failure": failure, "folder": run });
        journal.append(&serde_json::from_value(line).unwrap()).unwrap();
        if failure.is_some() {
            journal.append(&Line::Triage(TriageLine { run_number: k, ..TriageLine::default() })).unwrap();
        }
    }
    let open = || Quota::open(&folder, &journal::read(&folder.journal()).unwrap()).unwrap();
    let lines = open().enforce(&mut journal).unwrap();
    assert_eq!(open().enforce(&mut journal).unwrap(), [], "a later session drops nothing again");
    let has = |k: u64, file: &str| folder.below(&CampaignFolder::run(k)).join(file).exists();
    let state = |k| {
        if has(k, "nodes/n1") {
            "all"
        } else if has(k, "history.jsonl") {
            "history"
        } else {
            "nothing"
        }
    };
    ((0..5).map(state).collect(), in_words(&crate::campaign::records::record::dropped(&lines)))
}

#[test]
fn data_goes_first_then_repeats_and_never_the_first_run_of_a_failure() {
    assert_eq!(left("55kB"), (vec!["all"; 5], None));
    assert_eq!(left("35kB").0, ["all", "history", "all", "history", "all"]);
    assert_eq!(left("4kB").0, ["history", "nothing", "history", "history", "history"]);
    let (runs, sentence) = left("1kB");
    assert_eq!(runs, ["history", "nothing", "nothing", "nothing", "history"]);
    assert_eq!(
        sentence.unwrap(),
        "deleted to meet the `disk` limit of 1 kB: the nodes' data of 2 runs and the whole directory of 3 runs, 53 kB \
         in total; the first run of each failure is always kept, and those exceed the limit"
    );
}

#[test]
fn a_size_needs_its_unit() {
    let sizes = ["500MB", " 1.5 gb", "2KiB", "500", "MB", "-1MB", "1,5GB", "2G"].map(parse_size);
    assert_eq!(sizes, [Some(500_000_000), Some(1_500_000_000), Some(2_048), None, None, None, None, None]);
}
