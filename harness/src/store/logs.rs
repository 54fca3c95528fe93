//! Reads the nodes' logs in a run folder: their names, when they grew, and their last lines or errors in a form that is
//! safe for a terminal.

use std::io::{BufRead as _, BufReader, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;

use temblor_checkers::colours::without_colours;

use super::error_line::{self, Severity};
use crate::host::files::{open_regular, open_within};

/// The file beside the logs that says when they grew. Each line has the time of the run in ms, a length in bytes, and a
/// log's name.
pub(crate) const TIMES: &str = "log-times.txt";
/// The interval at which the lengths of the logs are recorded, in ms.
pub(crate) const TIMES_MS: u64 = 50;

/// The part at the end of a log to read, in bytes.
const TAIL: u64 = 16 << 10;
/// The part at the end of a log to search for an error, in bytes. The stack traces of all threads may follow the error.
const ERROR_TAIL: u64 = 1 << 20;
/// The part of [`TIMES`] to read, in bytes.
const TIMES_MAX: u64 = 256 << 20;
/// The part at the beginning of a log to search for an error, in bytes.
const HEAD: u64 = 4 << 20;
/// The longest backtrace behind an error, in lines.
const BACKTRACE: usize = 40;
/// The longest line to show, in characters.
const WIDTH: usize = 160;

/// The names of the logs in a run's `nodes` folder, sorted.
pub(crate) fn names(folder: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<String> = names.filter(|name| is_log(name)).collect();
    names.sort();
    names
}

pub(crate) fn is_log(name: &str) -> bool {
    name.ends_with(".stderr") || name.ends_with(".log")
}

/// The last lines of a log, without control characters; none without a log. If a Rust program panicked shortly before
/// the end, they begin at the panic instead, because a long backtrace may follow. The same holds for an error of
/// another program if none of the last lines shows one.
pub(crate) fn last_lines(path: &Path, count: usize) -> Vec<String> {
    let bytes = tail(path, 0..u64::MAX, TAIL).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    let end = lines.len().saturating_sub(count);
    let panic = lines.iter().rposition(|line| line.starts_with("thread '") && line.contains(" panicked at "));
    let reports_error = |line: &&str| ["Error", "error", "Exception", "panic"].iter().any(|word| line.contains(word));
    let frames = lines.iter().rev().take_while(|line| line.starts_with('#') && line.contains(" 0x")).count();
    let begin = match panic {
        Some(at) => at.saturating_sub(2).min(end),
        // The innermost frames of a native backtrace come first.
        None if frames > count => lines.len() - frames,
        None if lines[end..].iter().any(reports_error) => end,
        None => {
            let begin = end.saturating_sub(BACKTRACE);
            lines[begin..].iter().rposition(reports_error).map_or(end, |at| begin + at)
        }
    };
    lines[begin..].iter().take(count).map(|line| printable(line)).collect()
}

/// The first line near the beginning of a log that reports an error.
pub(crate) fn first_error(path: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    open_regular(path).ok()?.take(HEAD).read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let any_mention = || text.lines().find(|line| line.contains("error"));
    text.lines().find(|line| is_error(line)).or_else(any_mention).map(printable)
}

/// The line near the end of a log, from this byte on, that reports an error; without one, its last line if that is
/// wanted.
pub(crate) fn last_error(path: &Path, from: u64, or_last: bool) -> Option<String> {
    quote(&part(path, from..u64::MAX), or_last)
}

fn quote(log: &str, or_last: bool) -> Option<String> {
    let lines = || log.lines().rev().map(str::trim).filter(|line| !line.is_empty());
    let found = error_line::last(log).filter(|found| or_last || found.severity > Severity::Plain);
    // A warning may say why a node is not ready.
    let warning = || lines().take(BACKTRACE).find(|line| is_error(line) || line.contains("error"));
    found.map(|found| found.line).or_else(|| warning().or(lines().next().filter(|_| or_last)).map(printable))
}

/// The error among the last few lines of a log from this byte on, or else its last line. Moves the position to the end.
pub(crate) fn last_words(path: &Path, position: &mut u64) -> Option<String> {
    let length = path.metadata().ok()?.len();
    quote(&part(path, std::mem::replace(position, length)..length), true)
}

/// When a log grew: the time of the run in ms, and its length in bytes.
pub(crate) fn growth(folder: &Path, name: &str) -> Vec<(i64, usize)> {
    let Ok(file) = open_within(folder, TIMES) else { return Vec::new() };
    let parsed = |line: String| {
        let (time, length) = line.strip_suffix(name)?.strip_suffix(' ')?.split_once(' ')?;
        Some((i64::from(time.parse::<u32>().ok()?), length.parse().ok()?))
    };
    BufReader::new(file.take(TIMES_MAX)).lines().map_while(Result::ok).filter_map(parsed).collect()
}

/// The end of these bytes of a log; empty without a log.
pub(crate) fn part(path: &Path, bytes: Range<u64>) -> String {
    String::from_utf8_lossy(&tail(path, bytes, ERROR_TAIL).unwrap_or_default()).into_owned()
}

/// Whether a line of a log reports an error.
pub(crate) fn is_error(line: &str) -> bool {
    let words = [
        "ERROR",
        "|ERR|",
        "FATAL",
        "PANIC",
        "CRIT",
        "Error",
        "Fatal",
        "Exception",
        "error:",
        "fatal",
        "panic",
        ":\"error\"",
    ];
    words.iter().any(|word| line.contains(word))
}

fn tail(path: &Path, within: Range<u64>, bytes_max: u64) -> std::io::Result<Vec<u8>> {
    let mut file = open_regular(path)?;
    let end = file.metadata()?.len().min(within.end);
    let begin = file.seek(SeekFrom::Start(end.saturating_sub(bytes_max).max(within.start)))?;
    let mut bytes = Vec::new();
    file.take(end.saturating_sub(begin)).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn printable(line: &str) -> String {
    without_colours(line).chars().map(|c| if c.is_control() { ' ' } else { c }).take(WIDTH).collect()
}
