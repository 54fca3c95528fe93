//! The text around every benchmark's figures: where they were measured, and whether they meet the targets.

#![allow(dead_code, reason = "each benchmark that includes this module uses a part of it")]

use std::process::Command;

/// The kernel counts CPU time in so many ticks a second.
pub(crate) const TICKS: f64 = 100.0;

/// Prints the machine, how busy it is with other things, the commit and the command.
pub(crate) fn heading(command: &str) {
    println!("machine: {}", temblor::internal::describe());
    println!("load:    {}", load());
    println!("commit:  {}", commit());
    println!("command: {command}");
}

/// The middle of some values.
pub(crate) fn median(values: &mut [f64]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// The commit that is checked out, in short.
pub(crate) fn commit() -> String {
    let output = Command::new("git").args(["rev-parse", "--short", "HEAD"]).output();
    output.map_or_else(|_| "unknown".to_owned(), |output| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// How many processes were running on average over the last minute, before this one did anything.
fn load() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').next().unwrap_or("unknown").to_owned()
}

/// The time for which the processors of this machine have worked.
pub(crate) fn busy_s() -> f64 {
    let text = std::fs::read_to_string("/proc/stat").expect("Linux has /proc/stat");
    let ticks = text.split_whitespace().skip(1).take(7).map(|word| word.parse::<f64>().expect("a number of ticks"));
    // The fourth and fifth numbers are idle time.
    ticks.enumerate().filter(|(at, _)| !matches!(at, 3 | 4)).map(|(_, ticks)| ticks).sum::<f64>() / TICKS
}
