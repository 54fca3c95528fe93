//! The end of the output: the slowest tests, and those that were repeated, ignored or left out.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::sync::Mutex;

use libtest_mimic::Failed;

use super::Need;
use super::process::Times;

const TIMES: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/test-times.tsv");
/// For the package `test-summary`.
const IGNORED: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/ignored.txt");
const SLOWEST: usize = 5;

#[derive(Default)]
pub(super) struct Report {
    times: Mutex<Vec<(String, Times)>>,
    ignored: Mutex<BTreeMap<Need, usize>>,
    repeats: Mutex<Vec<String>>,
    slow: Mutex<usize>,
}

impl Report {
    pub(super) fn add_times(&self, name: String, times: Times) {
        self.times.lock().unwrap().push((name, times));
    }

    pub(super) fn add_ignored(&self, missing: &[Need]) {
        for need in missing {
            *self.ignored.lock().unwrap().entry(*need).or_default() += 1;
        }
    }

    pub(super) fn add_repeat(&self, name: &str, delay: &str, result: &Result<(), Failed>) {
        let result = if result.is_ok() { "passed" } else { "FAILED" };
        self.repeats.lock().unwrap().push(format!("  {name}\n    {delay}; then it {result}\n"));
    }

    pub(super) fn add_slow(&self, count: usize) {
        *self.slow.lock().unwrap() += count;
    }

    pub(super) fn publish(&self) -> io::Result<()> {
        let (mut times, mut out) = (self.times.lock().unwrap(), io::stdout());
        times.sort_by_key(|(_, times)| Reverse(times.wall));
        let rows = times
            .iter()
            .map(|(name, of)| format!("{:.2}\t{:.2}\t{name}\n", of.wall.as_secs_f64(), of.cpu.as_secs_f64()));
        let rows = Vec::from_iter(["wall s\tCPU s\ttest\n".to_owned()].into_iter().chain(rows));
        fs::write(TIMES, rows.concat())?;
        if times.len() > SLOWEST {
            writeln!(out, "{}All times are in {TIMES}\n", rows[..=SLOWEST].concat())?;
        }
        let line = |(need, count): (&Need, &usize)| format!("{count:>5}  {need}: {}\n", need.remedy());
        let lines = String::from_iter(self.ignored.lock().unwrap().iter().map(line));
        let mut text = match self.repeats.lock().unwrap().as_slice() {
            [] => "No test was repeated.\n".to_owned(),
            repeats => format!("Tests repeated alone after a delay: {}\n{}", repeats.len(), repeats.concat()),
        };
        if !lines.is_empty() {
            text += &format!("Ignored tests, by what they need:\n{lines}");
        }
        // .ci/run looks for this line.
        text += &match *self.slow.lock().unwrap() {
            0 => "No slow test was left out.\n".to_owned(),
            slow => format!("{slow} slow tests were left out; run: cargo test --workspace -- --include-ignored\n"),
        };
        fs::write(IGNORED, &text)?;
        writeln!(out, "{text}")
    }
}
