//! Shards that were repeated, or lost something on their way to `merge`.

use std::fs;
use std::path::PathBuf;

use super::{CLEAN, MIXED};
use crate::command::Temblor;

/// Runs a shard of `campaign.toml` in `out`, and returns its folder.
fn shard(temblor: &Temblor, options: &str, out: &str) -> PathBuf {
    temblor.run(&format!("campaign campaign.toml {options} --out {out} --regressions {out}-regressions"));
    temblor.run_folders(out).remove(0)
}

pub(super) fn without_empty_folders() {
    let temblor = Temblor::new();
    temblor.write("campaign.toml", CLEAN);
    for (options, out) in [("--seed 1 --shard 1/2", "a"), ("--seed 1 --shard 2/2", "b")] {
        fs::remove_dir(shard(&temblor, options, out).join("runs")).unwrap();
    }
    assert!(temblor.run("merge a/latest b/latest").expect(0).out_has("8 of 8 runs"));
}

pub(super) fn repeated() {
    let temblor = Temblor::new();
    temblor.write("campaign.toml", CLEAN);
    shard(&temblor, "--seed 1 --shard 1/2", "a");
    shard(&temblor, "--seed 1 --shard 2/2", "b");
    let journal = shard(&temblor, "--seed 1 --shard 2/2", "lost").join("runs.jsonl");
    let begun: String = fs::read_to_string(&journal).unwrap().split_inclusive('\n').take(2).collect();
    fs::write(&journal, begun).unwrap();
    temblor.run("merge a/latest lost/latest").expect(3);
    for order in ["lost/latest a/latest b/latest", "b/latest a/latest lost/latest"] {
        let merged = temblor.run(&format!("merge {order}")).expect(0);
        assert!(merged.out_has("8 of 8 runs") && merged.said().contains("2/2 was repeated"), "{}", merged.err);
    }
    shard(&temblor, "--seed 2 --shard 2/2", "other");
    assert!(temblor.run("merge a/latest other/latest").expect(2).said().contains("their seeds are 1 and 2"));
}

pub(super) fn keep_violations() {
    let temblor = Temblor::new();
    temblor.write("campaign.toml", MIXED);
    let journal = shard(&temblor, "--seed 5", "first").join("runs.jsonl");
    let lines = fs::read_to_string(&journal).unwrap();
    fs::write(journal, &lines[..=lines.trim_end().rfind('\n').unwrap()]).unwrap();
    // The second attempt finishes, and the bug does not show.
    temblor.write("campaign.toml", MIXED.replace("bug = \"skips-gap\"", ""));
    shard(&temblor, "--seed 5", "second");
    temblor.write("second/latest/invocation.json", temblor.read("first/latest/invocation.json"));
    assert!(temblor.run("merge first/latest second/latest").expect(1).out_has("of 12 runs had"));
    let failures = |out: &str| {
        let summary = temblor.read(&format!("{out}/latest/campaign.json"));
        serde_json::from_str::<serde_json::Value>(&summary).unwrap()["failures"].take()
    };
    assert_eq!(failures("results"), failures("first"));
    temblor.run(&format!("check results/latest/{}", failures("results")[0]["folder"].as_str().unwrap())).expect(1);
}
