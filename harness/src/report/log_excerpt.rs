//! Reads what the nodes of a run logged around a violation, and puts the lines on the run's time axis. `selection` then
//! keeps the few that are most relevant to the witness.
//!
//! Each system has its own format, so temblor only looks for a time of day in each line; `run.json` says when the run
//! began. During a run, temblor also samples the length of each log. In a log without times, a line gets the time at
//! which the log grew, which is up to 50 ms early. So does a line of a node whose clock was set wrong, unless its own
//! time agrees with that.

mod selection;

use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use serde_json::Value;
use temblor_checkers::colours::without_colours;
use temblor_checkers::verdict::Witness;

use self::selection::{Importance, Selection};
use crate::host::files::open_within;
use crate::store::logs;
use crate::store::record::facts::RunFile;

/// Only the beginning of a longer log is read, in bytes.
const LOG_MAX: u64 = 256 << 20;
/// A time of day is looked for within this many bytes of a line's beginning.
const TIME_SEARCH_BYTES: usize = 120;
/// Time zones differ by quarters of an hour.
const ZONE_MS: i64 = 900_000;
const DAY_MS: i64 = 86_400_000;
/// The interval at which the lengths of logs were sampled.
const SAMPLING_MS: i64 = logs::TIMES_MS.cast_signed();

/// A line of a node's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Logged {
    /// ms since the run began.
    pub time_ms: i64,
    /// The node.
    pub node: String,
    /// The line without its time. This is untrusted text, and not yet escaped.
    pub text: String,
}

/// The times that matter beside the steps of a witness.
#[derive(Clone, Copy, Default)]
pub(crate) struct Focus {
    /// When the witness's diagram begins.
    pub begin_ns: Option<u64>,
    /// When the fault that is the likeliest cause began and ended.
    pub fault_ns: Option<(u64, u64)>,
}

/// The wall clock of a node.
#[derive(Clone, Copy)]
struct Clock {
    /// What the clock showed when the run began, in ms since 1970.
    began_unix_ms: i64,
    /// Whether a fault changed the clock.
    was_wrong: bool,
    /// The offset of the log's time zone, once a line with a time has shown it.
    zone_ms: Option<i64>,
}

impl Clock {
    /// Converts the time of day in a line to ms since the run began. `earliest_ms` is the earliest time at which the
    /// line can have been written, going by the samples of the log's length.
    fn run_time_ms(&mut self, time_of_day_ms: i64, earliest_ms: Option<i64>) -> i64 {
        // The first line is about as old as the run, so any difference of more than a few minutes is the time zone.
        let elapsed_ms = time_of_day_ms - self.began_unix_ms.rem_euclid(DAY_MS);
        let zone = *self.zone_ms.get_or_insert((elapsed_ms + ZONE_MS / 2).div_euclid(ZONE_MS) * ZONE_MS);
        // Wrap to within half a day, in case the run crossed midnight.
        let mut logged_ms = (elapsed_ms - zone + DAY_MS / 2).rem_euclid(DAY_MS) - DAY_MS / 2;
        let Some(earliest_ms) = earliest_ms else { return logged_ms };

        // Many loggers only write whole seconds. The samples give the place within that second.
        if time_of_day_ms % 1_000 == 0 {
            logged_ms = earliest_ms.clamp(logged_ms, logged_ms + 999);
        }

        // Trust a clock that a fault has changed only if it agrees with the samples.
        if self.was_wrong && !(earliest_ms..=earliest_ms + SAMPLING_MS).contains(&logged_ms) {
            earliest_ms
        } else {
            logged_ms
        }
    }
}

/// The lines of these nodes that say most about a witness, oldest first. Empty if the run has no wall-clock time.
pub(crate) fn around(run: &Path, nodes: &[String], witness: &Witness, focus: Focus) -> Vec<Logged> {
    let RunFile { run: Some(facts), system, .. } = RunFile::read(run) else { return Vec::new() };
    let Some(began_unix_ms) = facts.began_unix_ms else { return Vec::new() };
    // The main phase, with the workload and the faults, begins once the cluster has started.
    let main_phase_ms = (facts.main_phase_ns.unwrap_or(0) / 1_000_000) as i64;
    let folder = run.join("nodes");
    let names = logs::names(&folder);

    let mut all = Vec::new();
    for node in nodes {
        // There is no selection if the witness has no steps.
        let Some(mut selection) = Selection::new(witness, main_phase_ms, focus) else { break };
        let was_wrong = facts.wrong_clocks.contains(node);
        let clock = Clock { began_unix_ms, was_wrong, zone_ms: None };

        // A node's logs are named `NODE.REST`.
        for (name, rest) in names.iter().filter_map(|name| Some((name, name.strip_prefix(node)?.strip_prefix('.')?))) {
            // Skip the dumps of replicas' contents: a witness quotes those that matter.
            if rest == "replicas.log" {
                continue;
            }
            // The file that describes the system under test may list texts that make a line worth showing.
            let notable = system.notable(rest.trim_end_matches(".log"));
            read(&folder, name, clock, |time_ms, text, line| {
                let importance = if logs::is_error(line) {
                    Importance::Error
                } else if notable.iter().any(|text| line.contains(text)) {
                    Importance::Notable
                } else {
                    Importance::Plain
                };
                selection.add(Logged { time_ms, node: node.clone(), text }, importance);
            });
        }
        all.extend(selection.into_lines());
    }

    // The sort is stable, so lines with equal times keep their order.
    all.sort_by_key(|line| line.time_ms);
    all
}

/// Calls `visit` for the lines of a log, with the time in ms since the run began, the text without it, and the line.
fn read(folder: &Path, name: &str, mut clock: Clock, mut visit: impl FnMut(i64, String, &str)) {
    let Ok(file) = open_within(folder, name) else { return };
    // Each sample is `(ms since the run began, length of the log in bytes)`.
    let samples = logs::growth(folder, name);

    let mut length = 0;
    for line in BufReader::new(file.take(LOG_MAX)).split(b'\n').map_while(Result::ok) {
        length += line.len() + 1;
        let line = String::from_utf8_lossy(&line);
        let line = without_colours(&line);
        // The line was written in the interval before the first sample that includes it.
        let sample = samples.get(samples.partition_point(|(_, bytes)| *bytes < length));
        let earliest_ms = sample.map(|(ms, _)| (ms - SAMPLING_MS).max(0));

        // Lines without a time only count until the log has shown that it has times.
        if let Some((time_of_day_ms, text)) = split_time_of_day(&line) {
            visit(clock.run_time_ms(time_of_day_ms, earliest_ms), text, &line);
        } else if let Some(earliest_ms) = earliest_ms
            && clock.zone_ms.is_none()
            && !line.trim().is_empty()
        {
            let text = message(&line).unwrap_or_else(|| line.to_string());
            // The output of a test reaches its log only when the test ends.
            visit(earliest_ms, if name.contains(".test-") { format!("(or earlier) {text}") } else { text }, &line);
        }
    }
}

/// The time of day in a line, in ms, and the rest of the line.
fn split_time_of_day(line: &str) -> Option<(i64, String)> {
    let bytes = line.as_bytes();
    let at = (0..bytes.len().min(TIME_SEARCH_BYTES)).find(|at| is_time(&bytes[*at..]))?;
    let number = |from: usize| i64::from(bytes[at + from] - b'0') * 10 + i64::from(bytes[at + from + 1] - b'0');
    let seconds = (number(0) * 60 + number(3)) * 60 + number(6);
    // A fraction of any length may follow the 8 bytes of `HH:MM:SS`.
    let fraction = line[at + 8..].strip_prefix(['.', ',']).unwrap_or("");
    let digits = fraction.bytes().take_while(u8::is_ascii_digit).count();
    let thousandths = format!("{:0<3}", &fraction[..digits.min(3)]).parse::<i64>().ok()?;
    let end = if digits == 0 { at + 8 } else { at + 9 + digits };
    let text = message(line).unwrap_or_else(|| line[end..].trim_start_matches(['Z', ']', ' ']).to_owned());
    Some((seconds * 1_000 + thousandths, text))
}

/// Whether a text begins with `13:31:28`.
fn is_time(text: &[u8]) -> bool {
    text.len() >= 8 && (0..8).all(|at| if at % 3 == 2 { text[at] == b':' } else { text[at].is_ascii_digit() })
}

/// The message and the error in a line of JSON.
fn message(line: &str) -> Option<String> {
    let fields: Value = serde_json::from_str(line).ok()?;
    let text = ["msg", "message"].iter().find_map(|key| fields[key].as_str())?;
    Some(fields["error"].as_str().map_or(text.to_owned(), |error| format!("{text}: {error}")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::selection::split_off_rare;
    use super::*;

    #[test]
    fn one_warning_stands_out_among_routine_lines() {
        let texts = (0..30).map(|n| if n == 7 { "skipping torn record".to_owned() } else { format!("stored key={n}") });
        let (rare, others) =
            split_off_rare(texts.map(|text| Logged { time_ms: 0, node: String::new(), text }).collect());
        assert_eq!((rare[0].text.as_str(), others.len()), ("skipping torn record", 29));
    }

    #[test]
    fn errors_and_notable_lines_come_before_the_noise_of_a_restart() {
        let run = tempfile::tempdir().unwrap();
        std::fs::create_dir(run.path().join("nodes")).unwrap();
        let record = json!({ "run": { "began_unix_ms": 0, "main_phase_ns": 1_000_000_000 },
            "system": { "notable": { "store": ["lost leader"], "other": ["listening"] } } });
        std::fs::write(run.path().join("run.json"), record.to_string()).unwrap();
        let start = |second: u32| format!("00:00:0{second}.100 version 3.4\n00:00:0{second}.200 listening on 2379\n");
        let errors: String =
            (1..6).map(|nth| format!("00:00:07.{nth}00 \x1b[31mERROR\x1b[0m peer {nth} is away\n")).collect();
        let log = format!("{}00:00:06.500 lost leader at term 2\n{errors}{}", start(0), start(8));
        std::fs::write(run.path().join("nodes/n1.store.log"), log).unwrap();
        let step = json!({ "index": 1, "time": 9_000_000_000_u64, "process": "client 1", "what": "", "fact": "" });
        let witness = serde_json::from_value(json!({ "sentence": "", "steps": [step], "messages": [], "shape": "" }));
        let found = around(run.path(), &["n1".to_owned()], &witness.unwrap(), Focus::default());
        let found: Vec<&str> = found.iter().map(|line| line.text.as_str()).collect();
        assert_eq!(found, ["lost leader at term 2", "ERROR peer 5 is away"]);
    }

    #[test]
    fn routine_errors_and_warnings_leave_room_for_the_line_that_tells_of_a_loss() {
        let run = tempfile::tempdir().unwrap();
        std::fs::create_dir(run.path().join("nodes")).unwrap();
        std::fs::write(run.path().join("run.json"), r#"{ "run": { "began_unix_ms": 0 } }"#).unwrap();
        let routine = |second: u32| {
            let texts = ["ERROR dial failed", "ERROR no route", "ERROR peer is away", "WARN discarding a ping"];
            texts.map(|text| format!("00:00:{second:02}.500 {text}\n")).concat()
        };
        let starts: String = ["loading", "listening", "voting"].map(|text| format!("00:00:19.000 {text}\n")).concat();
        let log = format!(
            "00:00:00.000 up\n00:00:02.000 truncating the log\n{}{starts}",
            String::from_iter((3..20).map(routine))
        );
        std::fs::write(run.path().join("nodes/n1.store.log"), log).unwrap();
        let step = json!({ "index": 1, "time": 20_000_000_000_u64, "process": "client 1", "what": "", "fact": "" });
        let witness = json!({ "sentence": "", "steps": [step], "messages": [], "shape": "" });
        let nodes = ["n1".to_owned()];
        let witness = serde_json::from_value(witness).unwrap();
        let found = around(run.path(), &nodes, &witness, Focus { begin_ns: Some(1_000_000_000), fault_ns: None });
        let found: Vec<&str> = found.iter().map(|line| line.text.as_str()).collect();
        assert_eq!(found, ["truncating the log", "loading", "ERROR dial failed"]);
    }

    #[test]
    fn lines_from_a_wrong_clock_get_the_time_at_which_the_log_grew() {
        let run = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(run.path().join(name), text).unwrap();
        std::fs::create_dir(run.path().join("nodes")).unwrap();
        write("run.json", r#"{ "run": { "began_unix_ms": 0, "wrong_clocks": ["n1"] } }"#);
        write("nodes/n1.store.log", "00:00:00.120 ready\n01:00:01.520 expired\n23:59:00.010 granted\n");
        write("nodes/log-times.txt", "150 19 n1.store.log\n1550 40 n1.store.log\n2050 61 n1.store.log\n");
        let step = |time: u64| json!({ "index": 1, "time": time, "process": "client 1", "what": "", "fact": "" });
        let witness =
            json!({ "sentence": "", "steps": [step(100_000_000), step(3_000_000_000)], "messages": [], "shape": "" });
        let found = around(run.path(), &["n1".to_owned()], &serde_json::from_value(witness).unwrap(), Focus::default());
        let found: Vec<String> = found.iter().map(|line| format!("{} {}", line.time_ms, line.text)).collect();
        assert_eq!(found, ["120 ready", "1500 expired", "2000 granted"]);
    }

    #[test]
    fn lines_of_any_format_get_the_time_of_the_run() {
        let run = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(run.path().join(name), text).unwrap();
        std::fs::create_dir(run.path().join("nodes")).unwrap();
        // 23:59:58 UTC.
        write("run.json", r#"{ "run": { "began_unix_ms": 1782863998000 } }"#);
        write(
            "nodes/n1.redis.log",
            "1:M 30 Jun 2026 23:59:58.100 * Ready\n1:M 01 Jul 2026 00:00:01.250 # Failover\nno time\n",
        );
        // Another time zone.
        let entry =
            |time: &str, text: &str| format!("{}\n", json!({ "ts": format!("2026-07-01T{time}"), "msg": text }));
        write("nodes/n2.etcd.log", &(entry("01:59:59.000+0200", "elected") + &entry("02:00:09.000+0200", "too late")));
        write("nodes/n10.etcd.log", &entry("00:00:00.000Z", "of another node"));
        write("nodes/n2.stderr", "its start\nwithout a time\ntoo late\n");
        write("nodes/log-times.txt", "100 10 n2.stderr\n2050 25 n2.stderr\n9000 34 n2.stderr\n1350 60 n2.etcd.log\n");
        let step = |time: u64| json!({ "index": 1, "time": time, "process": "client 1", "what": "", "fact": "" });
        let witness =
            json!({ "sentence": "", "steps": [step(1_500_000_000), step(4_000_000_000)], "messages": [], "shape": "" });
        let witness = serde_json::from_value(witness).unwrap();
        let found = around(run.path(), &["n1".to_owned(), "n2".to_owned()], &witness, Focus::default());
        let found: Vec<String> =
            found.iter().map(|line| format!("{} {} {}", line.time_ms, line.node, line.text)).collect();
        assert_eq!(
            found,
            ["50 n2 its start", "100 n1 * Ready", "1300 n2 elected", "2000 n2 without a time", "3250 n1 # Failover"]
        );
        let error = json!({ "level": "error", "ts": "00:00:00.000", "msg": "torn record" });
        let start = ["loading", "listening", "joining", "ready"].map(|text| entry("00:00:00.500Z", text)).concat();
        write("nodes/n3.store.log", &format!("{error}\n{start}"));
        let found = around(run.path(), &["n3".to_owned()], &witness, Focus::default());
        assert_eq!(found.iter().map(|line| &line.text).collect::<Vec<_>>(), ["torn record", "ready"]);
    }
}
