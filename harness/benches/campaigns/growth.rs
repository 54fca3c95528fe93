//! What grows with the runs that held: a short campaign in virtual time against a long one.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::census::{Census, peak_mb};

const RUNS: [u64; 3] = [10_000, 100_000, 300_000];
const LOOK: Duration = Duration::from_millis(5);
const FILE: &str = r#"
canary = false
[[scenario]]
systems = ["fifo"]
faults = ["none", "pause"]
nodes = [2]
executors = ["sim"]
time-limit = "200ms"
"#;

pub(crate) fn measure() {
    println!("\nruns\tpeak MB\tjournal MB\tmerge MB\tmerge s");
    for runs in RUNS {
        let folder = tempfile::tempdir().expect("a temporary directory");
        fs::write(folder.path().join("many.toml"), FILE).expect("a file can be written");
        let (peak, _) = run(folder.path(), &["campaign", "many.toml", "--seed", "1", "--runs", &runs.to_string()]);
        let journal = fs::metadata(folder.path().join("results/latest/runs.jsonl")).expect("there is a journal");
        let (merge_peak, merge_s) = run(folder.path(), &["merge", "results/latest", "--out", "whole"]);
        println!("{runs}\t{peak:.0}\t{:.0}\t{merge_peak:.0}\t{merge_s:.1}", journal.len() as f64 / 1e6);
    }
}

/// The peak memory of a command in MB, and its time in seconds.
fn run(folder: &Path, arguments: &[&str]) -> (f64, f64) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_temblor"));
    command.args(arguments).current_dir(folder).stdout(Stdio::null()).stderr(Stdio::null());
    let (begun, mut child, mut peak) = (Instant::now(), command.spawn().expect("temblor starts"), 0.0);
    sleep(20 * LOOK);
    let pids = Vec::from_iter(Census::below(child.id()).pids());
    loop {
        peak = pids.iter().copied().map(peak_mb).fold(peak, f64::max);
        if let Some(status) = child.try_wait().expect("a child can be waited for") {
            assert!(status.success(), "temblor {arguments:?}: {status}");
            return (peak, begun.elapsed().as_secs_f64());
        }
        sleep(LOOK);
    }
}
