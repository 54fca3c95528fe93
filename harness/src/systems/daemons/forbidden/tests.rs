//! The crash texts and the parsers of traces against what real runtimes have logged, and against harmless lines that
//! resemble that.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use super::{Excuse, Forbidden, ForbiddenMatch, MemoryReport};
use crate::store::crash_texts::Meaning;
use crate::store::logged_errors::LoggedError;
use crate::systems::daemons::{Extent, LogEvent, LogReader};

const RECORDED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/described/crashing/logs");

#[derive(Debug, Default)]
struct Findings {
    hits: Vec<ForbiddenMatch>,
    errors: Vec<LoggedError>,
}

impl Findings {
    /// What a log reader finds in a log that is written in these pieces.
    fn of<'a>(pieces: impl IntoIterator<Item = &'a str>, forbidden: &Forbidden) -> Self {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        let mut reader = LogReader::new(file.path().to_owned(), Vec::new()).forbidding(forbidden.clone());
        let mut events = Vec::new();
        // The clock stands still, so no wait ends.
        let now = Instant::now();
        for piece in pieces {
            file.write_all(piece.as_bytes()).unwrap();
            events.extend(reader.read_events_at(Extent::Piece, None, now));
        }
        events.extend(reader.read_events(Extent::All, None));

        let mut findings = Self::default();
        for event in events {
            match event {
                LogEvent::ForbiddenMatch(hit) => findings.hits.push(hit),
                LogEvent::Error(error) => findings.errors.push(error),
                _ => {}
            }
        }
        findings
    }

    fn meaning(&self) -> &'static str {
        let has = |test: fn(&ForbiddenMatch) -> bool| self.hits.iter().any(test);
        let is_crash = has(|hit| hit.is_forbidden && hit.excuse.is_none());
        match () {
            () if is_crash && !self.errors.is_empty() => "crash and programming error",
            () if is_crash && has(|hit| hit.memory == Some(MemoryReport::Error)) => "memory error",
            () if is_crash => "crash",
            () if !self.errors.is_empty() => "programming error",
            () if has(|hit| hit.excuse == Some(Excuse::UnreadableTrace)) => "unreadable",
            () if has(|hit| hit.excuse == Some(Excuse::Timeout)) => "timeout",
            () if has(|hit| hit.excuse == Some(Excuse::LostConnection)) => "lost connection",
            () if has(|hit| hit.meaning == Some(Meaning::Note)) => "note",
            () => "harmless",
        }
    }
}

struct Case {
    name: String,
    meaning: String,
    log: String,
}

fn crashes() -> Forbidden {
    Forbidden { process: "store".to_owned(), forbids_crashes: true, ..Forbidden::default() }
}

fn cases_in(file: &str, text: &str) -> Vec<Case> {
    let case = |case: &str| {
        let (heading, log) = case.split_once('\n').unwrap();
        let meaning = heading.split(':').next().unwrap().to_owned();
        Case { name: format!("{file}: {heading}"), meaning, log: log.to_owned() }
    };
    text.split("### ").skip(1).map(case).collect()
}

/// What `record.py` has stored.
fn recorded() -> Vec<Case> {
    let mut files = Vec::from_iter(fs::read_dir(RECORDED).unwrap().map(|entry| entry.unwrap().path()));
    files.sort();
    let name = |file: &Path| file.file_stem().unwrap().to_string_lossy().into_owned();
    let cases = Vec::from_iter(files.iter().flat_map(|file| cases_in(&name(file), &fs::read_to_string(file).unwrap())));
    assert!(cases.len() > 100);
    cases
}

fn recorded_case(name: &str) -> String {
    recorded().into_iter().find(|case| case.name == name).expect(name).log
}

/// Checks the meaning of each log after a change of its form.
fn check(cases: &[Case], reshape: impl Fn(&str) -> Vec<String>) {
    let mut wrong = Vec::new();
    for case in cases {
        let meaning = Findings::of(reshape(&case.log).iter().map(String::as_str), &crashes()).meaning();
        if meaning != case.meaning {
            wrong.push(format!("{} gave {meaning}", case.name));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn each_log_means_what_its_heading_says() {
    check(&cases_in("logs.txt", include_str!("logs.txt")), |log| vec![log.to_owned()]);
    check(&recorded(), |log| vec![log.to_owned()]);
}

#[test]
fn a_trace_may_arrive_line_by_line() {
    check(&recorded(), |log| log.split_inclusive('\n').map(str::to_owned).collect());
}

#[test]
fn a_trace_may_have_carriage_returns_padding_and_colours() {
    check(&recorded(), |log| vec![log.lines().map(|line| format!("\x1b[35m{line}  \x1b[0m\r\n")).collect()]);
}

#[test]
fn a_trace_may_have_a_launchers_prefix_on_each_line() {
    for separator in [" store.1 | ", "\t"] {
        let prefixed = |(at, line): (usize, &str)| format!("12:00:{}{separator}{line}\n", 95 + at);
        check(&recorded(), |log| vec![log.lines().enumerate().map(prefixed).collect()]);
    }
}

#[test]
fn other_threads_may_log_in_the_middle_of_a_trace() {
    let cases = Vec::from_iter(recorded().into_iter().filter(|case| !case.name.starts_with("go-")));
    for other in ["INFO: connection refused by n2", "12:00:01 WARN applied entry 7"] {
        check(&cases, |log| vec![log.lines().map(|line| format!("{line}\n{other}\n")).collect()]);
    }
}

#[test]
fn two_threads_that_die_together_are_both_judged() {
    let lost = recorded_case("python-3.11: lost connection: thread:reset");
    let bug = lost.replace("ConnectionResetError: [Errno 104] Connection reset by peer", "KeyError: 'term'");

    for (first, second, meaning) in [(&lost, &lost, "lost connection"), (&lost, &bug, "crash"), (&bug, &lost, "crash")]
    {
        let mixed = first.lines().zip(second.lines()).map(|(one, other)| format!("{one}\n{other}\n"));
        let findings = Findings::of([&*String::from_iter(mixed)], &crashes());
        assert_eq!((findings.meaning(), findings.hits.len()), (meaning, 2));
    }
}

#[test]
fn many_threads_may_print_their_headings_before_any_trace() {
    let log = recorded_case("python-3.15: lost connection: thread:reset");
    let (heading, trace) = log.split_at(log.find("Traceback").unwrap());
    let bug = trace.replace("ConnectionResetError: [Errno 104] Connection reset by peer", "KeyError: 'term'");

    for (last, meaning) in [(trace, "lost connection"), (&bug, "crash")] {
        let findings = Findings::of([&*heading.repeat(50), &trace.repeat(49), last], &crashes());
        assert_eq!((findings.meaning(), findings.hits.len()), (meaning, 50));
    }
}

#[test]
fn each_trace_of_a_long_log_is_judged_by_itself() {
    let cases = recorded();
    let alone = |case: &Case| Findings::of([&*case.log], &crashes());
    let summary = |findings: Findings| {
        let hits = findings
            .hits
            .into_iter()
            .filter(ForbiddenMatch::is_crash)
            .map(|hit| format!("{} {:?}", hit.lines[0], hit.excuse));
        let mut lines = Vec::from_iter(hits.chain(findings.errors.into_iter().map(|error| format!("{error:?}"))));
        lines.sort();
        lines
    };

    let mut expected = Vec::from_iter(cases.iter().flat_map(|case| summary(alone(case))));
    expected.sort();
    let found = summary(Findings::of(cases.iter().map(|case| &*case.log), &crashes()));
    assert_eq!(found.iter().zip(&expected).find(|(found, expected)| found != expected), None);
    assert_eq!(found.len(), expected.len());
}

#[test]
fn a_trace_that_is_cut_short_is_no_crash() {
    for name in ["python-3.11: lost connection: thread:reset", "python-3.11: lost connection: thread_group:reset"] {
        let log = recorded_case(name);
        for (end, _) in log.trim_end().match_indices('\n') {
            assert_eq!(Findings::of([&log[..=end]], &crashes()).meaning(), "unreadable", "{}", &log[..end]);
        }
    }
}

#[test]
fn the_advice_for_a_programming_error_makes_it_a_violation_and_allowed_silences_it() {
    for case in recorded().into_iter().filter(|case| case.meaning == "programming error") {
        let errors = Findings::of([&*case.log], &crashes()).errors;
        let [error] = &errors[..] else { panic!("{}: {errors:?}", case.name) };
        let own_file = ["threads.py:", "crash.go:", "Crash.java:", "crash.js:"];
        let place = error.place.as_deref().unwrap_or_default();
        assert!(own_file.iter().any(|file| place.starts_with(file)), "{}: {error:?}", case.name);

        let forbidding = Forbidden { texts: vec![error.forbidden.clone()], ..crashes() };
        let meaning = Findings::of([&*case.log], &forbidding).meaning();
        assert!(["crash", "memory error"].contains(&meaning), "{}: {meaning}", case.name);

        let allowing = Forbidden { allowed: vec![error.error.clone()], ..crashes() };
        assert_eq!(Findings::of([&*case.log], &allowing).meaning(), "harmless", "{}", case.name);
    }
}

#[test]
fn a_trace_is_reported_once_it_has_stopped_growing() {
    let log = recorded_case("python-3.11: crash: thread:bug");
    let (frames, _) = log.trim_end().rsplit_once('\n').unwrap();

    for (text, wait_ms) in [(log.clone(), 100), (format!("{frames}\n"), 2_000)] {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        let mut reader = LogReader::new(file.path().to_owned(), vec!["won".to_owned()]).forbidding(crashes());
        writeln!(file, "{text}won").unwrap();
        let start = Instant::now();
        let mut events_after = |ms| reader.read_events_at(Extent::Piece, None, start + Duration::from_millis(ms));

        // The lines after a trace don't wait for it.
        assert!(events_after(0).iter().any(|event| matches!(event, LogEvent::LineMatch(_))));
        assert!(events_after(wait_ms - 1).is_empty());
        std::assert_matches!(events_after(wait_ms)[..], [LogEvent::ForbiddenMatch(_)]);
    }
}

#[test]
fn a_heading_of_python_waits_for_a_slow_trace() {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    let mut reader = LogReader::new(file.path().to_owned(), Vec::new()).forbidding(crashes());
    let start = Instant::now();
    let mut matches_after = |ms| {
        let events = reader.read_events_at(Extent::Piece, None, start + Duration::from_millis(ms));
        Vec::from_iter(events.into_iter().filter(|event| matches!(event, LogEvent::ForbiddenMatch(_))))
    };

    writeln!(file, "Exception occurred during processing of request from ('127.0.0.1', 54262)").unwrap();
    assert!(matches_after(0).is_empty() && matches_after(1_999).is_empty());

    writeln!(file, "Traceback (most recent call last):\n  File \"app.py\", line 23, in handle\nKeyError: 'term'")
        .unwrap();
    assert!(matches_after(1_999).is_empty());
    std::assert_matches!(&matches_after(2_099)[..], [LogEvent::ForbiddenMatch(hit)] if hit.excuse.is_none());
}
