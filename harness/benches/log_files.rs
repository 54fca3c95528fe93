//! How the time of `temblor check` grows with the size of a log: `cargo bench -p temblor --bench log_files`.
//!
//! Five replicas share one file, as in `docker compose logs`. Every other line is an applied entry.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod figures;

use std::io::{self, BufWriter, Write as _};
use std::process::{Command, Stdio};
use std::time::Instant;

use nix::sys::resource::{UsageWho, getrusage};

const LINES: [u64; 3] = [1_000_000, 3_000_000, 10_000_000];
const PATTERNS: [&str; 3] = ["node=<node> |", "deliver=applied <id> at index <pos>", "leader=won term <term>"];

fn main() -> io::Result<()> {
    figures::heading("temblor check all.log --text ...");
    println!("{:>10} {:>8} {:>10} {:>22}", "lines", "time, s", "memory, MB", "time per line, ratio");
    let mut first = None;
    for lines in LINES {
        let seconds = measure(lines)?;
        let per_line = seconds / lines as f64;
        let memory = getrusage(UsageWho::RUSAGE_CHILDREN)?.max_rss() / 1_024;
        println!("{lines:>10} {seconds:>8.1} {memory:>10} {:>22.2}", per_line / *first.get_or_insert(per_line));
    }
    Ok(())
}

fn measure(lines: u64) -> io::Result<f64> {
    let file = tempfile::NamedTempFile::new()?;
    let mut out = BufWriter::new(file.as_file());
    for index in 0..lines / 10 {
        for node in 1..=5 {
            let other = if index % 1_001 == node { "won term" } else { "synced the log through" };
            writeln!(out, "raft-{node}  | 14:00:01.250 INFO {other} {index}")?;
            writeln!(out, "raft-{node}  | 14:00:01.251 INFO applied tx-{index:x} at index {index}")?;
        }
    }
    out.flush()?;
    let mut command = Command::new(env!("CARGO_BIN_EXE_temblor"));
    command.arg("check").arg(file.path()).args(PATTERNS.map(|pattern| format!("--text={pattern}")));
    let began = Instant::now();
    assert!(command.stdout(Stdio::null()).stderr(Stdio::null()).status()?.success());
    Ok(began.elapsed().as_secs_f64())
}
