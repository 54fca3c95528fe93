//! How much two searches of etcd get done in five minutes each, and how busy they keep the processors.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::{available_parallelism, sleep};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::figures::busy_s;
use crate::{finished, programs};

/// All processors count as busy during a second in which they work for this share of their time.
const FULL: f64 = 0.9;

pub(crate) fn measure() {
    println!("\nsearches of etcd for 5 minutes");
    println!("| program | seed | runs | faults tried | failures | mean load | seconds with all processors busy |");
    println!("|{}", " --- |".repeat(7));
    for seed in ["1", "2"] {
        for (name, program) in programs() {
            let folder = tempfile::tempdir().expect("a temporary directory");
            let loads = search(&program, seed, folder.path());

            let results = folder.path().join("results/latest");
            let read = |name: &str| {
                let text = fs::read_to_string(results.join(name)).expect("the search has ended");
                serde_json::from_str::<Value>(&text).expect("it is JSON")
            };
            let (runs, tries) = (finished(&results).len(), read("search.json")["item_tries"].take());
            // Replays and shrinking take up to half of the time, and don't count as runs.
            let failures = read("campaign.json")["failures"].as_array().map_or(0, Vec::len);
            let mean = 100.0 * loads.iter().sum::<f64>() / loads.len() as f64;
            let full = 100 * loads.iter().filter(|load| **load >= FULL).count() / loads.len();
            println!("| {name} | {seed} | {runs} | {tries} | {failures} | {mean:.0} % | {full} % |");
        }
    }
}

/// Makes one search, and returns the busy share of the processors in each of its seconds.
fn search(program: &Path, seed: &str, folder: &Path) -> Vec<f64> {
    let processors = available_parallelism().map_or(1, usize::from) as f64;
    let mut command = Command::new(program);
    // Other workloads and faults find real bugs of etcd, whose replays would take a random share of the time.
    command.args(["run", "etcd", "-w", "lin-kv", "--nemesis", "partition,kill,power-failure"]);
    command.args(["--for", "5m", "--seed", seed]).current_dir(folder);
    let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("temblor starts");

    let mut loads = Vec::new();
    while child.try_wait().expect("a child can be waited for").is_none() {
        let (begun, before) = (Instant::now(), busy_s());
        sleep(Duration::from_secs(1));
        loads.push((busy_s() - before) / begun.elapsed().as_secs_f64() / processors);
    }
    loads
}
