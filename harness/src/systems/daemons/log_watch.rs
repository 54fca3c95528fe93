//! Follows the log of a daemon or an adapter during a run, and finds leaders, messages, named events and forbidden
//! texts.
//!
//! temblor learns the leader from logs because a status request would be answered late, and some daemons return an
//! older term. The executor polls each [`LogReader`], and acts on the [`LogEvent`]s in the new lines.
//!
//! A log is read in pieces of up to 1 MiB. The reader also notes how the lines of a piece arrived (a [`Batch`]),
//! because a program that buffers its output loses the end of its log when it is killed.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use temblor_checkers::colours::without_colours;
use temblor_checkers::encoding::has_utf16;
use toml::Spanned;

use super::forbidden::{Forbidden, ForbiddenMatch};
use super::placeholders::Placeholders;
use super::process::Process;
use super::tail::{Continuity, Tail};
use super::write_counter::WriteCounter;
use crate::host::pattern::Templates;
use crate::store::event_logs::flushes::{Batch, Piece};
use crate::store::event_logs::reader::{LineReader, decoded};
use crate::store::event_logs::texts::{LineMatch, PatternKey};
use crate::store::logged_errors::LoggedError;
use crate::store::stack_traces::{Trace, TraceReader};
use crate::testbed::disk::served::ServedDisk;

/// How much of a line a fault can wait for, in characters.
const LINE_MAX: usize = 2_000;
/// The size of a read, in bytes.
const PIECE_BYTES: u64 = 1 << 20;

/// Follows one log. It reports the program's claims to lead, and whatever else the description looks for.
#[derive(Debug)]
pub struct LogReader {
    /// The file, and the position up to which it has been read (`at`).
    tail: Tail,
    /// Matches the description's patterns, such as `leader`.
    patterns: LineReader,
    /// The name of each event, with its texts.
    events: Vec<(String, LineReader)>,
    forbidden: Option<Forbidden>,
    /// The search for forbidden texts ends at the first line with this text.
    end_marker: Option<&'static str>,
    /// Whether the log is stderr alone, which runtimes don't buffer.
    is_unbuffered: bool,
    /// Whether the previous poll found new lines.
    was_growing: bool,
    /// Counts the writes to the file, with inotify. It is created only once lines have come in a burst, because inotify
    /// instances are scarce. An `io::Error` here would cost this public type its `UnwindSafe`.
    write_counter: Option<Result<WriteCounter, io::ErrorKind>>,
    /// Whether a rotation has made that counter useless, and the new one is yet to be created.
    misses_writes: bool,
    /// The number of lines before the read position.
    lines_read: u64,
    /// Collects stack traces, which span several lines.
    stack_traces: TraceReader,
    templates: Templates,
}

/// A claim to lead, with the term if known.
pub(super) type Claim = Option<u64>;

/// Something that a [`LogReader`] has found in a log.
#[derive(Debug)]
pub(crate) enum LogEvent {
    /// The line matches a pattern of the description.
    LineMatch(Box<MatchedLine>),
    /// The event with this name.
    Event(String),
    /// A text that is forbidden, or that looks like a crash.
    ForbiddenMatch(ForbiddenMatch),
    /// The stack trace of a programming error that is no crash.
    Error(LoggedError),
    /// The beginning of any line that is not about a message, and its template.
    Line { line: String, template: String },
    /// The file was rotated or replaced, and lines may be missing here.
    Gap,
    /// Some lines are in UTF-16, so no pattern and no forbidden text can match them.
    Utf16,
}

/// A line that matches a pattern.
#[derive(Debug)]
pub(crate) struct MatchedLine {
    pub fact: LineMatch,
    /// The number of the line in its file, from 1.
    pub line: u64,
    /// The text of the line, cut to a maximum length.
    pub text: String,
    /// How the lines of this pattern arrived. Only the pattern's first match in each piece of the log has this.
    pub batch: Option<Batch>,
}

/// How much of a log to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Extent {
    /// One read. A possibly forbidden line whose message or stack trace is still to come is left for a later call.
    Piece,
    /// All complete lines.
    Lines,
    /// Everything, because nobody writes any more. An unfinished last line may be cut short: `term 1` may be the
    /// beginning of `term 12`.
    All,
    /// Everything, of a program that has exited cleanly. Its last line counts even without a newline.
    Finished,
}

impl LogReader {
    /// Watches a log for these `leader` patterns, from its current end.
    pub fn new(path: PathBuf, patterns: Vec<String>) -> Self {
        Self {
            tail: Tail::new(path),
            patterns: pattern_reader(&patterns, &Placeholders::default()),
            events: Vec::new(),
            forbidden: None,
            end_marker: None,
            is_unbuffered: false,
            was_growing: false,
            write_counter: None,
            misses_writes: false,
            lines_read: 0,
            stack_traces: TraceReader::default(),
            templates: Templates::default(),
        }
    }

    /// Watches a log for all texts of a daemon, from its current end. `placeholders` fills in their placeholders.
    pub(super) fn of_daemon(path: PathBuf, daemon: &Process, placeholders: &Placeholders) -> Self {
        Self {
            patterns: LineReader::new(&daemon.texts(), |text| placeholders.fill(text)),
            forbidden: Some(Forbidden::new(&daemon.name, &daemon.forbidden, &daemon.allowed, placeholders)),
            ..Self::new(path, Vec::new()).with_events(&daemon.events, placeholders)
        }
    }

    /// Also looks for these named events.
    pub(super) fn with_events(
        self,
        events: &BTreeMap<Spanned<String>, Vec<String>>,
        placeholders: &Placeholders,
    ) -> Self {
        let events =
            events.iter().map(|(name, texts)| (name.get_ref().clone(), pattern_reader(texts, placeholders))).collect();
        Self { events, ..self }
    }

    /// Marks the log as a file that the program writes itself, at this path below the data directory.
    pub(super) fn on_disk(mut self, path: PathBuf) -> Self {
        self.tail.on_disk = Some(path);
        self
    }

    /// Sets whether the log is stderr alone, so that each line arrives at once.
    pub(super) fn unbuffered(self, is_unbuffered: bool) -> Self {
        Self { is_unbuffered, ..self }
    }

    /// Also looks for these forbidden texts.
    pub(super) fn forbidding(self, forbidden: Forbidden) -> Self {
        Self { forbidden: Some(forbidden), ..self }
    }

    /// Stops looking for forbidden texts at the first line that contains `end_marker`.
    pub(super) fn until(self, end_marker: &'static str) -> Self {
        Self { end_marker: Some(end_marker), ..self }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.tail.path
    }

    /// Skips to the current end of the log, because the program is about to start.
    pub(crate) fn skip(&mut self, disk: Option<&ServedDisk>) {
        self.tail.skip(disk);
        self.patterns.reset();
        self.stack_traces = TraceReader::default();
        if !self.patterns.is_empty() {
            self.lines_read = self.tail.count_lines(disk);
        }
    }

    /// The terms of the new claims since the last call.
    pub fn read(&mut self) -> Vec<Claim> {
        let term = |event| match event {
            LogEvent::LineMatch(matched) if matched.fact.key == PatternKey::Leader && !matched.fact.is_near_miss => {
                Some(matched.fact.number)
            }
            _ => None,
        };
        self.read_events(Extent::Piece, None).into_iter().filter_map(term).collect()
    }

    /// Reads the new lines, and returns what they show.
    pub(crate) fn read_events(&mut self, extent: Extent, disk: Option<&ServedDisk>) -> Vec<LogEvent> {
        self.read_events_at(extent, disk, Instant::now())
    }

    /// Like [`Self::read_events`], with the time by which the waits for stack traces are measured.
    pub(super) fn read_events_at(&mut self, extent: Extent, disk: Option<&ServedDisk>, now: Instant) -> Vec<LogEvent> {
        let mut log_events = Vec::new();
        self.tail.follow_rotation(extent, disk);
        while self.tail.has_newer_file() {
            self.read_file(Extent::Lines, disk, now, &mut log_events);
            if self.tail.begin_newer_file(disk) == Continuity::Gap {
                log_events.push(LogEvent::Gap);
            }
            self.lines_read = 0;
            self.misses_writes |= self.write_counter.take().is_some();
        }
        self.read_file(extent, disk, now, &mut log_events);
        if std::mem::take(&mut self.misses_writes) {
            self.count_writes();
        }

        let traces =
            if extent == Extent::Piece { self.stack_traces.take_finished(now) } else { self.stack_traces.take_all() };
        log_events.extend(self.events_of_stack_traces(&traces));
        log_events
    }

    /// Searches the new text of the current file, piece by piece.
    fn read_file(&mut self, extent: Extent, disk: Option<&ServedDisk>, now: Instant, log_events: &mut Vec<LogEvent>) {
        let file_length = self.tail.length(disk);
        let is_growing = self.tail.at < file_length;
        if let Some(Ok(counter)) = &mut self.write_counter {
            counter.poll();
        }
        while self.tail.at < file_length
            && let Some(text) = self.next_piece(extent, disk, log_events)
        {
            let first_new_event = log_events.len();
            self.search(&text, extent, now, log_events);
            let piece = Piece {
                bytes: text.len(),
                writes: self.write_counter.iter_mut().flatten().map(WriteCounter::take).sum(),
                is_last: extent >= Extent::All,
                is_of_stderr: self.is_unbuffered,
                continues_stream: self.was_growing && self.tail.at >= file_length,
            };
            if !self.misses_writes && mark_batches(&mut log_events[first_new_event..], piece) {
                self.count_writes();
            }
            if extent == Extent::Piece {
                break;
            }
        }
        // A log that ends within a line is never read to its end, so it is not seen to grow.
        self.was_growing = is_growing && self.tail.at >= file_length;
    }

    fn count_writes(&mut self) {
        self.write_counter.get_or_insert_with(|| WriteCounter::new(&self.tail.path).map_err(|error| error.kind()));
    }

    /// Classifies each stack trace as forbidden, as a logged error, or as neither.
    fn events_of_stack_traces(&self, traces: &[Trace]) -> Vec<LogEvent> {
        let Some(forbidden) = &self.forbidden else { return Vec::new() };
        let event_of = |trace| match forbidden.match_trace(trace) {
            Some(matched) => Some(LogEvent::ForbiddenMatch(matched)),
            None => forbidden.logged_error(trace).map(LogEvent::Error),
        };
        traces.iter().filter_map(event_of).collect()
    }

    /// Reads the next piece of the log, and advances past the part that is ready to be searched. Returns that part.
    fn next_piece(&mut self, extent: Extent, disk: Option<&ServedDisk>, events: &mut Vec<LogEvent>) -> Option<String> {
        let bytes = self.tail.read(self.tail.at, PIECE_BYTES, disk);
        let is_full = bytes.len() as u64 == PIECE_BYTES;
        let mut end = after_last_newline(&bytes);
        let may_continue = extent == Extent::Piece || is_full;
        if may_continue && let Some(start) = self.line_awaiting_message(&bytes[..end]) {
            end = start;
        }

        // A line that is longer than one read is taken in parts.
        let is_overlong = is_full && end == 0;
        let is_end_of_log = !is_full && extent >= Extent::All;
        if is_overlong || is_end_of_log {
            end = bytes.len();
        }
        self.tail.advance(&bytes[..end]);
        if end == 0 {
            return None;
        }
        // The byte after the last line break may belong to it.
        if has_utf16(&bytes[..bytes.len().min(end + 1)]) {
            events.push(LogEvent::Utf16);
        }
        Some(decoded(&bytes[..end]).into_owned())
    }

    /// Where the last of these lines starts, if it may be a forbidden line whose message is in the next line. Such a
    /// line ends with a colon, and has to be searched together with its message.
    fn line_awaiting_message(&self, bytes: &[u8]) -> Option<usize> {
        let forbidden = self.forbidden.as_ref()?;
        let start = after_last_newline(bytes.strip_suffix(b":\n")?);
        if forbidden.may_match(&String::from_utf8_lossy(&bytes[start..])) { Some(start) } else { None }
    }

    /// Appends the events in a piece of the log to `log_events`.
    fn search(&mut self, text: &str, extent: Extent, now: Instant, log_events: &mut Vec<LogEvent>) {
        let raw_lines = Vec::from_iter(text.lines());
        let text = &*without_colours(text);
        let lines = Vec::from_iter(text.lines());
        let may_be_forbidden = self.forbidden.as_ref().is_some_and(|forbidden| forbidden.may_match(text));
        let is_last_line_cut = extent != Extent::Finished && !text.ends_with('\n');
        let complete_lines = raw_lines.len() - usize::from(is_last_line_cut);

        for (index, line) in lines.iter().enumerate() {
            let mut is_message = false;
            let facts = line.split('\r').flat_map(|part| self.patterns.read(part));
            // A match that reaches the end of a cut line may be missing a part of its value.
            for fact in facts.filter(|fact| index < complete_lines || !fact.is_open_ended) {
                is_message |= fact.key.is_of_messages();
                let number = self.lines_read + index as u64 + 1;
                log_events.push(LogEvent::LineMatch(Box::new(MatchedLine {
                    fact,
                    line: number,
                    text: shortened(line),
                    batch: None,
                })));
            }

            // Look for named events.
            for (name, reader) in &mut self.events {
                if reader.read(line).iter().any(|matched| !matched.is_near_miss) {
                    log_events.push(LogEvent::Event(name.clone()));
                }
            }

            // Look for stack traces and forbidden texts, up to the end marker.
            if self.end_marker.is_some_and(|end_marker| line.contains(end_marker)) {
                let traces = self.stack_traces.take_all();
                log_events.extend(self.events_of_stack_traces(&traces));
                self.forbidden = None;
            }
            if self.forbidden.is_some() {
                self.stack_traces.read(line, now);
            }
            if may_be_forbidden
                && let Some(forbidden) = &self.forbidden
                && let Some(matched) = forbidden.match_line(&lines[index..])
            {
                log_events.push(LogEvent::ForbiddenMatch(matched));
            }

            // A fault may wait for any line, except those about single messages.
            if !is_message {
                let line = shortened(raw_lines[index]);
                log_events.push(LogEvent::Line { template: self.templates.of(&line), line });
            }
        }
        self.lines_read += memchr::memchr_iter(b'\n', text.as_bytes()).count() as u64;
    }
}

/// Notes how the lines of each key arrived, in the first match with that key among the events of one piece. Returns
/// whether some came in a burst.
fn mark_batches(log_events: &mut [LogEvent], piece: Piece) -> bool {
    let mut first_match_and_count: BTreeMap<PatternKey, (&mut MatchedLine, usize)> = BTreeMap::new();
    for event in log_events {
        if let LogEvent::LineMatch(matched) = event {
            first_match_and_count.entry(matched.fact.key).or_insert((matched, 0)).1 += 1;
        }
    }

    let mut has_burst = false;
    for (key, (matched, lines)) in first_match_and_count {
        let batch = piece.batch(key, lines);
        has_burst |= matches!(batch, Batch::Burst { .. } | Batch::Block { .. });
        matched.batch = Some(batch);
    }
    has_burst
}

/// The position after the last newline, or 0 if there is none.
fn after_last_newline(bytes: &[u8]) -> usize {
    memchr::memrchr(b'\n', bytes).map_or(0, |at| at + 1)
}

fn shortened(line: &str) -> String {
    line.chars().take(LINE_MAX).collect()
}

/// A reader for patterns that may use the same placeholders as `leader`.
fn pattern_reader(texts: &[String], placeholders: &Placeholders) -> LineReader {
    LineReader::new(&Vec::from_iter(texts.iter().map(|text| (PatternKey::Leader, &**text))), |text| {
        placeholders.fill(text)
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::{Extent, LogEvent, LogReader, Placeholders, pattern_reader};

    /// Runs each shell command in the folder of `app.log`, and then polls that. Returns the terms, with 0 for a gap.
    fn terms_after(commands: &[&str]) -> Vec<u64> {
        let folder = tempfile::tempdir().unwrap();
        let mut reader =
            LogReader::new(folder.path().join("app.log"), vec!["leads <term>".to_owned()]).on_disk("app.log".into());
        reader.skip(None);

        let mut terms = Vec::new();
        for command in commands {
            let script = format!("set -e; log() {{ echo leads $1 >>${{2:-app.log}}; }}; {command}");
            assert!(
                std::process::Command::new("sh").args(["-c", &script]).current_dir(&folder).status().unwrap().success()
            );
            terms.extend(reader.read_events(Extent::Piece, None).into_iter().filter_map(|event| match event {
                LogEvent::LineMatch(matched) => matched.fact.number,
                LogEvent::Gap => Some(0),
                _ => None,
            }));
        }
        terms
    }

    #[test]
    fn a_rotated_file_is_read_to_its_end_and_then_each_newer_one() {
        for commands in [
            &["log 1", "log 2; mv app.log app.log.1; log 3", "log 4"][..],
            &["log 1", "log 2; mv app.log app.log.10; log 3 app.log.9; log 4"],
            &["log 1", "mv app.log app-1.log; log 2 app-2.log; log 3 app-3.log; log 4"],
            &["log 1", "mv app.log app.log.1; log 2", "mv app.log.1 app.log.2; log 3; mv app.log app.log.1; log 4"],
            &["log 1", "mv app.log app.log.1; touch app.log", "log 2 app.log.1", "log 3 app.log.1; log 4"],
            &["log 1", "log 2; mv app.log app.log.1; gzip app.log.1; log 3", "log 4"],
            &["log 1 app.log.2; log 2 app.log.1; log 3", "log 4"],
            &["log 1", "log 2; mkdir old; mv app.log old; log 3; log 4"],
            &["log 1; log 2", "cp app.log new; log 3 new; mv new app.log", "log 4"],
            &["log 1; log 2", ": >app.log", "log 1", "log 2; log 3; log 4"],
        ] {
            assert_eq!(terms_after(commands), [1, 2, 3, 4], "{commands:?}");
        }
    }

    #[test]
    fn a_rotation_that_may_lose_lines_leaves_a_gap() {
        for (command, terms) in [
            ("log 2; cp app.log app.log.1; : >app.log; log 4", &[1, 2, 0, 4][..]),
            ("log 2; : >app.log; log 4", &[1, 0, 4]),
            ("log 2; rm app.log; log 3 app.log.1; log 4", &[1, 2, 0, 4]),
            ("printf 'leads 2' >>app.log; mv app.log app.log.1; log 4", &[1, 0, 4]),
        ] {
            assert_eq!(terms_after(&["log 1", command]), terms, "{command}");
        }
    }

    #[test]
    fn term_and_group_are_what_stands_in_their_places() {
        for (text, line, expected) in [
            ("became leader at term <term>", "x: n1 became leader at term 17", r#"{"term":17}"#),
            ("leads <term>!", "leads 4 leads 5!", r#"{"term":5}"#),
            ("MASTER MODE (*", "MASTER MODE (* enabled", "{}"),
            ("term <term>", "term x", "null"),
            ("[<group>] won <term>", "[12:00] [a > b] won 3", r#"{"term":3,"group":"a > b"}"#),
            ("<group> won <term>", "12:00 shard-12 won 3", r#"{"term":3,"group":"shard-12"}"#),
            ("<term> won in <group>", "at 31 won in g7 today", r#"{"term":31,"group":"g7"}"#),
            ("the leader is {name}", "the leader is n1", "{}"),
            ("the leader is {name}", "the leader is n10", "null"),
            ("{name} leads <term>", "standby-of-an1 leads 3", "null"),
        ] {
            let placeholders = Placeholders::default().with("name", "n1");
            let claim = pattern_reader(&[text.to_owned()], &placeholders).read(line).first().map(|fact| fact.claim());
            assert_eq!(serde_json::to_string(&claim).unwrap(), expected);
        }
    }

    #[test]
    fn a_log_is_read_line_by_line_from_where_it_was() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("d.log");
        std::fs::write(&path, "leads 1\n").unwrap();
        let mut claims = LogReader::new(path.clone(), vec!["leads <term>".to_owned()]);
        let mut file = std::fs::File::options().append(true).open(&path).unwrap();
        file.write_all(b"leads 2\nlea").unwrap();
        assert_eq!(claims.read(), [Some(2)]);
        file.write_all(b"ds 3\n").unwrap();
        assert_eq!(claims.read(), [Some(3)]);
        assert_eq!(claims.read(), []);
    }
}
