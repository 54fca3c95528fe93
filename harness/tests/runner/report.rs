//! The end of the output: the slowest tests, and those that were ignored.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::sync::Mutex;

use super::Need;
use super::process::Times;

const TIMES: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/test-times.tsv");
/// For the package `test-summary`.
const IGNORED: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/ignored.txt");
const SLOWEST: usize = 5;

#[derive(Default)]
pub struct Report {
    times: Mutex<Vec<(String, Times)>>,
    ignored: Mutex<BTreeMap<Need, usize>>,
}

impl Report {
    pub fn add_times(&self, name: String, times: Times) {
        self.times.lock().unwrap().push((name, times));
    }

    pub fn add_ignored(&self, missing: &[Need]) {
        for need in missing {
            *self.ignored.lock().unwrap().entry(*need).or_default() += 1;
        }
    }

    pub fn publish(&self) -> io::Result<()> {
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
        let text = if lines.is_empty() {
            "No test was ignored.\n".to_owned()
        } else {
            format!("Ignored tests, by what they need:\n{lines}")
        };
        fs::write(IGNORED, &text)?;
        writeln!(out, "{text}")
    }
}
