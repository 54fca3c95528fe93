//! Finds the error that a node logged when it crashed or did not come back.
//!
//! The checker reads only the history, so a witness seldom has the error. Reports need it, and use it to distinguish
//! bugs.
//!
//! Each daemon logs to `nodes/NODE.DAEMON.log`, and the adapter to `nodes/NODE.stderr`. The history's starts and exits
//! ([`Event`]) delimit the part of a log that one incarnation wrote, in which the line with the highest [`Severity`]
//! wins. If the description forbids a line that the node logged, that line is the error.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use temblor_checkers::status::{ProcessStatus, crash_signal};

use super::backtrace::{crashed_function, place_of};
use super::error_line::{self, ErrorLine, SEGFAULT, Severity};
use super::logs;
use super::ranking::Violation;
use super::record::events::{Change, Event, NodeEvent};
use super::record::facts::RunFile;
use crate::host::files::open_within;
use crate::host::pattern::template;
use crate::host::text::clipped;

/// The shape of a failure that happened before the system's first start was complete.
pub(crate) const FIRST_START: &str = "first-start";
/// The shapes of the properties `survives` and `recovers` in which one node has crashed or stays down.
const CRASH_SHAPES: [&str; 7] =
    ["exit", "crash", "forbidden-line", FIRST_START, "never-ready", "never-opens", "keeps-exiting"];
/// The error to report for a program that had no chance to log one.
const OUT_OF_MEMORY: &str = "out of memory: killed by the kernel";
/// A line without a level that one incarnation has written so often is no reason for its end.
const ROUTINE_COUNT: usize = 3;

/// How long a program may take to log its backtrace, in ns.
const BACKTRACE_NS: u64 = 2_000_000_000;
/// The most exits of a run whose logs are read.
const EXITS_MAX: usize = 50;

/// Why a program of a node ended.
#[derive(Debug)]
pub(crate) struct ExitError {
    pub node: String,
    pub is_crash: bool,
    /// The line in the program's log. This is untrusted text.
    pub line: Option<String>,
    /// The same line without its time and level.
    pub message: Option<String>,
}

/// The crash of a node, or its failure to come back.
#[derive(Debug)]
pub(crate) struct Crash {
    /// The index in the history of the start before the crash.
    pub start_index: u64,
    pub time_ns: u64,
    /// The exit status, if the program has ended.
    pub status: Option<String>,
    /// The program's own message. This is untrusted text.
    pub error: Option<String>,
    /// The function or the source position, if every such bug has the same message.
    pub place: Option<String>,
    /// Whether the failure is only a forbidden line that reports no panic or fatal error.
    pub is_only_logged: bool,
}

/// Whether violations of this kind are told apart by the node's error.
pub(crate) fn is_crash(property: &str, shape: &str) -> bool {
    ["survives", "recovers"].contains(&property) && CRASH_SHAPES.contains(&shape)
}

/// Whether a program with this exit status was killed, during a run in which the kernel killed some process for lack of
/// memory.
fn was_out_of_memory(status: Option<&str>, run: &Path) -> bool {
    let signal = status.and_then(|status| ProcessStatus::parse(status).signal());
    signal == ProcessStatus::KILLED.signal() && RunFile::read(run).into_facts().oom_kills > 0
}

/// The crash that a violation is about, if any. `read_events` returns the events of the run in this folder.
pub(crate) fn crash_behind<E: AsRef<[Event]>>(
    (property, witness): Violation<'_>,
    run: &Path,
    read_events: impl FnOnce() -> Option<E>,
) -> Option<Crash> {
    if !is_crash(&property.property, &witness.shape) {
        return None;
    }
    let node = witness.node.as_deref()?;
    let last_step = witness.steps.iter().max_by_key(|last_step| last_step.index)?;

    // Only a run folder has logs to read an error from.
    let events = if run.join("nodes").is_dir() { read_events() } else { None };
    let events = events.as_ref().map_or(&[][..], AsRef::as_ref);
    let node_events = Vec::from_iter(events.iter().filter_map(|event| match event {
        Event::Node(event) if event.node == node && event.index <= last_step.index => Some(event),
        _ => None,
    }));

    // The incarnation ends with the witness's last step if that is an event of the node, and else with its latest exit.
    let event_at_last_step = node_events.last().copied().filter(|event| event.index == last_step.index);
    let end = event_at_last_step.or_else(|| last_exit(&node_events, &witness.shape));
    let daemon = end.and_then(|end| end.daemon.as_deref());
    let start = start_before(&node_events, end.map_or(last_step.index, |end| end.index), daemon);
    let start_ns = start.map_or(0, |start| start.time_ns);
    let time_ns = end.map_or(last_step.time, |end| end.time_ns);
    let status = end.and_then(|end| end.status.clone());

    let forbidden_lines = Vec::from_iter(end.iter().flat_map(|end| &end.lines).map(String::as_str));
    let error = if was_out_of_memory(status.as_deref(), run) {
        Some(OUT_OF_MEMORY.to_owned())
    } else if forbidden_lines.is_empty() {
        // Read the log of the program that ended, or all logs of the node if that is unknown.
        let prefix = match (daemon, event_at_last_step) {
            (Some(daemon), _) => format!("{node}.{daemon}.log"),
            (None, Some(_)) => format!("{node}.stderr"),
            (None, None) => format!("{node}."),
        };
        let logs = logs_between(run, &prefix, start_ns, time_ns);
        match most_severe(&logs, status.as_deref()) {
            Some(candidate) => Some(candidate.message),
            None if property.property == "recovers" => adapter_refusal(events, node, &logs),
            None => None,
        }
    } else {
        // The first forbidden line is the error.
        Some(error_line::read(&forbidden_lines, 0).message)
    };

    // A backtrace may follow, and locate an error whose message is generic.
    let logs = logs_between(run, &format!("{node}."), start_ns, time_ns.saturating_add(BACKTRACE_NS));
    let place = error
        .as_ref()
        .and_then(|error| logs.iter().find_map(|log| place_of(error, log)))
        .map(|place| clipped(place, 100));
    let error = error.map(|error| if error == SEGFAULT { segfault(&logs) } else { error });

    let is_only_logged = status.is_none()
        && !forbidden_lines.is_empty()
        && (0..forbidden_lines.len()).all(|at| error_line::read(&forbidden_lines, at).severity < Severity::Fatal);
    Some(Crash { start_index: start.map_or(0, |start| start.index), time_ns, status, error, place, is_only_logged })
}

/// The error of a segfault, with its function if a backtrace in these logs names it.
fn segfault(logs: &[String]) -> String {
    let function = logs.iter().find_map(|log| crashed_function(log));
    function.map_or(SEGFAULT.to_owned(), |function| format!("{SEGFAULT} in {function}"))
}

/// The line that explains why a daemon or an adapter ended with this status, in the logs of the run in this folder.
pub(super) fn error_at_exit(
    run: &Path,
    node: &str,
    daemon: Option<&str>,
    incarnation_ns: &Range<u64>,
    status: Option<&str>,
) -> Option<ErrorLine> {
    let prefix = daemon.map_or(format!("{node}.stderr"), |daemon| format!("{node}.{daemon}.log"));
    most_severe(&logs_between(run, &prefix, incarnation_ns.start, incarnation_ns.end), status)
}

/// Whether a program with this status and error ended in a panic, a failed assertion or a fatal signal.
pub(super) fn ends_in_crash(status: Option<&str>, error: Option<&ErrorLine>) -> bool {
    if status.and_then(crash_signal).is_some() {
        return true;
    }
    let Some(error) = error else { return false };
    // In Python and on the JVM, a failed assertion is an exception like any other.
    error.severity == Severity::Panic || error.severity == Severity::Fatal && error.line.contains("AssertionError")
}

/// The errors of the exits among the events of the run in this folder, in order. A mere kill has none.
pub(crate) fn errors_at_exits(run: &Path, events: &[Event]) -> Vec<ExitError> {
    let mut errors = Vec::new();
    let mut starts_ns: BTreeMap<&String, u64> = BTreeMap::new();
    for event in events {
        let Event::Node(NodeEvent { node, change, daemon, status, time_ns, .. }) = event else { continue };
        if *change == Change::Start {
            // The first incarnation also has the lines from before its recorded start.
            let is_restart = starts_ns.contains_key(node);
            starts_ns.insert(node, if is_restart { *time_ns } else { 0 });
        }
        if !matches!(change, Change::Exit | Change::DaemonExit) || errors.len() == EXITS_MAX {
            continue;
        }

        let begin_ns = starts_ns.get(node).copied().unwrap_or(0);
        let error = error_at_exit(run, node, daemon.as_deref(), &(begin_ns..*time_ns), status.as_deref());
        let is_crash = ends_in_crash(status.as_deref(), error.as_ref());
        if is_crash || error.is_some() {
            let (line, message) = error.map(|error| (error.line, error.message)).unzip();
            errors.push(ExitError { node: node.clone(), is_crash, line, message });
        }
    }
    errors
}

/// A panic at the end of any log of the run in this folder. Its program may have hung afterwards, or have been a step
/// of the setup.
pub(crate) fn logged_panic(run: &Path) -> Option<ExitError> {
    for name in logs::names(&run.join("nodes")) {
        if let Some(error) = most_severe(&logs_between(run, &name, 0, u64::MAX), None)
            && error.severity == Severity::Panic
        {
            let node = name.split('.').next()?.to_owned();
            return Some(ExitError { node, is_crash: true, line: Some(error.line), message: Some(error.message) });
        }
    }
    None
}

/// The line of these logs that best explains why their program ended with this status.
fn most_severe(logs: &[String], status: Option<&str>) -> Option<ErrorLine> {
    logs.iter().filter_map(|log| explaining_line(log, status)).max_by_key(|candidate| candidate.severity)
}

/// The exit that ended the current incarnation of a node with these events.
fn last_exit<'e>(node_events: &[&'e NodeEvent], shape: &str) -> Option<&'e NodeEvent> {
    let exit = node_events.iter().rfind(|event| matches!(event.change, Change::Exit | Change::DaemonExit))?;
    let started = node_events.iter().rfind(|event| event.change == Change::Start).map_or(0, |start| start.index);
    // A `crash` may precede the latest start: the history has the end of an upgrade's SIGTERM only after that start.
    (shape == "crash" || exit.index > started).then_some(*exit)
}

/// The latest start of a node, or of this daemon of it, up to the op with this index.
fn start_before<'e>(node_events: &[&'e NodeEvent], index: u64, daemon: Option<&str>) -> Option<&'e NodeEvent> {
    let mut earlier = node_events.iter().copied().filter(|event| event.index <= index);
    earlier.rfind(|event| match event.change {
        Change::Start => true,
        Change::DaemonStart => event.daemon.as_deref() == daemon,
        _ => false,
    })
}

/// The error with which an adapter refused to open its store.
fn adapter_refusal(events: &[Event], node: &str, logs: &[String]) -> Option<String> {
    // `Drained` ends the final wait for recovery, and has the last error of each node that was not ready.
    let error = events.iter().rev().find_map(|event| match event {
        Event::Drained { errors, .. } => errors.get(node),
        _ => None,
    })?;
    // Ignore an error from a server's log: what it logs while it hangs is a matter of chance.
    let is_from_server = logs.len() > 1 && logs.iter().any(|log| log.replace('\t', " ").contains(error));
    (!is_from_server).then(|| error_line::read(&[error.as_str()], 0).message)
}

/// What was added between two times to each log of a run whose name has this prefix.
fn logs_between(run: &Path, prefix: &str, begin_ns: u64, end_ns: u64) -> Vec<String> {
    let folder = run.join("nodes");
    let mut names = logs::names(&folder).into_iter().filter(|name| name.starts_with(prefix)).collect::<Vec<_>>();
    // A link must not lead out of the run's folder.
    names.retain(|name| open_within(run, &format!("nodes/{name}")).is_ok());
    names.iter().map(|name| log_between(&folder, name, begin_ns, end_ns)).collect()
}

/// What was added to a log between two times. Its length was only sampled, so both ends are rounded outwards.
fn log_between(folder: &Path, name: &str, begin_ns: u64, end_ns: u64) -> String {
    // Each sample is a time of the run in ms, and the log's length in bytes by then.
    let samples = logs::growth(folder, name);
    let first_after = |ns: u64| samples.partition_point(|(ms, _)| ms.unsigned_abs() <= ns / 1_000_000);
    let begin = samples[..first_after(begin_ns)].last().map_or(0, |(_, length)| *length as u64);
    let end = samples.get(first_after(end_ns)).map_or(u64::MAX, |(_, length)| *length as u64);
    logs::part(&folder.join(name), begin..end)
}

/// The line of a log that explains why its program ended with this status.
fn explaining_line(log: &str, status: Option<&str>) -> Option<ErrorLine> {
    // If a program exits or aborts by itself, even a line without a level (`Plain`) may be the reason. Other signals
    // can come at any moment, so then only a fatal error counts.
    let severity_min = match status.map(ProcessStatus::parse).map(|status| (status, status.crash_signal())) {
        Some((ProcessStatus::Code(_), None) | (_, Some("SIGABRT"))) => Severity::Plain,
        _ => Severity::Fatal,
    };
    let candidate = error_line::last(log).filter(|candidate| candidate.severity >= severity_min)?;
    if candidate.severity == Severity::Plain && is_routine(&candidate.line, log) {
        return None;
    }
    Some(candidate)
}

/// Whether a log has this line [`ROUTINE_COUNT`] times, apart from numbers and ids.
fn is_routine(line: &str, log: &str) -> bool {
    let masked = template(line);
    log.lines().filter(|other| template(other) == masked).nth(ROUTINE_COUNT - 1).is_some()
}

impl Crash {
    /// Appends the crash's error to the sentence of its witness, as summaries show it.
    pub(crate) fn in_sentence(&self, sentence: &str) -> String {
        // Two quotes in a row would be hard to tell apart.
        let title = if sentence.contains('"') { "; its error" } else { "" };
        self.error_beyond(sentence).map_or(sentence.to_owned(), |error| format!("{sentence}{title}: \"{error}\""))
    }

    /// The crash's error, unless this sentence quotes it already.
    pub(crate) fn error_beyond(&self, sentence: &str) -> Option<String> {
        let error = Vec::from_iter(self.error.as_ref()?.split_whitespace()).join(" ");
        (!sentence.contains(&String::from_iter(error.chars().take(100)))).then(|| clipped(&error, 300))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{Change, Event, NodeEvent, errors_at_exits, logs};

    fn event(time_ms: u64, change: Change, status: Option<&str>) -> Event {
        Event::Node(NodeEvent {
            index: time_ms,
            time_ns: time_ms * 1_000_000,
            node: "n1".to_owned(),
            change,
            daemon: None,
            status: status.map(str::to_owned),
            lines: Vec::new(),
        })
    }

    #[test]
    fn an_error_from_before_a_kill_does_not_explain_a_later_exit() {
        let run = tempfile::tempdir().unwrap();
        let nodes = run.path().join("nodes");
        let first_incarnation = "ERROR peer unreachable\n";
        fs::create_dir(&nodes).unwrap();
        fs::write(nodes.join("n1.stderr"), format!("{first_incarnation}bad checksum\n")).unwrap();
        fs::write(nodes.join(logs::TIMES), format!("250 {} n1.stderr\n", first_incarnation.len())).unwrap();

        let events = [
            event(100, Change::Start, None),
            event(200, Change::Exit, Some("signal 9")),
            event(300, Change::Start, None),
            event(400, Change::Exit, Some("code 1")),
        ];
        let errors = errors_at_exits(run.path(), &events);
        assert_eq!(errors.len(), 1);
        assert_eq!(errors[0].line.as_deref(), Some("bad checksum"));
    }
}
