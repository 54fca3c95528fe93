//! Finds the stack traces of Python, Java, Node.js and Go in a growing log.
//!
//! Runtimes reword the heading above a trace more often than the trace itself, so a trace is recognised by its frames.
//! It may have a launcher's prefix on each line, lines of other threads in between, or be escaped into one line of
//! JSON.

mod exceptions;
mod go;
mod headings;
mod java;
mod prefix;
mod python;
mod traceback;

use std::time::{Duration, Instant};

use exceptions::Exception;
pub(crate) use exceptions::{Diagnosis, is_socket_error};
use go::GoParser;
pub(crate) use headings::Heading;
use headings::Headings;
use java::JavaParser;
use python::PythonParser;

use super::crash_texts::Runtime;

/// How many lines of a trace are kept for quoting.
pub(crate) const EXCERPT_LINES: usize = 6;
/// How long the causes of an exception may take to follow it. Runtimes write a trace in many pieces.
const WAIT: Duration = Duration::from_millis(100);
/// How long to wait for the rest of a trace that is visibly incomplete.
const WAIT_IF_INCOMPLETE: Duration = Duration::from_secs(2);
/// How many threads may write their traces at the same time.
const THREADS_MAX: usize = 256;
/// One of these is in each line that has a whole trace with escaped line breaks.
const ESCAPED_SIGNS: [&str; 5] = ["Traceback (", "\\tat ", "\\n    at ", "goroutine ", "\\n\\t"];

/// Collects the traces of one log, line by line.
#[derive(Debug, Default)]
pub(crate) struct TraceReader {
    /// The number of lines that have been read.
    lines: u64,
    headings: Headings,
    python: PythonParser,
    java: JavaParser,
    go: GoParser,
    /// The traces that were escaped into one line, and so are complete at once.
    escaped: Vec<Trace>,
}

/// A stack trace, or a heading that no readable trace followed.
#[derive(Debug)]
pub(crate) struct Trace {
    pub runtime: Runtime,
    /// The line with which the runtime has announced that a thread died of this.
    pub heading: Option<Heading>,
    /// The first lines, from the heading on.
    pub excerpt: Vec<String>,
    /// The exception that was raised last, followed by its causes.
    chain: Vec<Exception>,
    /// Whether an exception of the trace is still to come.
    is_incomplete: bool,
    first_line: u64,
    last_line: u64,
    last_read: Instant,
}

/// A line of the log.
#[derive(Clone, Copy)]
struct Line<'a> {
    text: &'a str,
    number: u64,
    read_at: Instant,
}

impl TraceReader {
    pub(crate) fn read(&mut self, text: &str, now: Instant) {
        self.lines += 1;
        let line = Line { text: text.trim_end(), number: self.lines, read_at: now };

        self.headings.read(line);
        if !self.read_escaped(line) {
            self.parse(line);
        }
    }

    /// Removes the traces that have stopped growing, in the order of the log.
    pub(crate) fn take_finished(&mut self, now: Instant) -> Vec<Trace> {
        self.take(&|trace| {
            // Between a heading and its trace, Python may still have to import the module that prints it.
            let has_not_begun = trace.runtime == Runtime::Python && trace.chain.is_empty();
            let wait = if trace.is_incomplete || has_not_begun { WAIT_IF_INCOMPLETE } else { WAIT };
            now.duration_since(trace.last_read) >= wait
        })
    }

    /// Removes all traces, because the rest of them can't be waited for.
    pub(crate) fn take_all(&mut self) -> Vec<Trace> {
        self.take(&|_| true)
    }

    fn parse(&mut self, line: Line<'_>) {
        if self.python.read(line, &mut self.headings) {
            return self.headings.record_traceback_line();
        }
        self.headings.record_unrelated_line(line);
        self.java.read(line, &mut self.headings);
        self.go.read(line);
    }

    /// Reads the traces in a line of JSON or logfmt. Returns whether it has any.
    fn read_escaped(&mut self, line: Line<'_>) -> bool {
        if !line.text.contains("\\n") || !ESCAPED_SIGNS.iter().any(|sign| line.text.contains(sign)) {
            return false;
        }

        let mut inner = Self::default();
        for (text, number) in unescaped(line.text).lines().zip(1..) {
            inner.parse(Line { text, number, ..line });
        }

        let earlier_count = self.escaped.len();
        for mut trace in inner.take_all() {
            if trace.runtime == Runtime::Go {
                go::take_message_from(line.text, &mut trace);
            }
            trace.heading = self.headings.claim_in(line);
            trace.excerpt = vec![line.text.to_owned()];
            trace.first_line = line.number;
            self.escaped.push(trace);
        }
        self.escaped.len() > earlier_count
    }

    fn take(&mut self, is_due: &dyn Fn(&Trace) -> bool) -> Vec<Trace> {
        let mut traces = std::mem::take(&mut self.escaped);
        traces.extend(self.python.take(is_due));
        traces.extend(self.java.take(is_due));
        traces.extend(self.go.take(is_due));
        traces.extend(self.headings.take(is_due));
        traces.sort_by_key(|trace| trace.first_line);
        traces
    }
}

impl Trace {
    /// A trace without a heading or an exception so far.
    fn new(runtime: Runtime, first: Line<'_>) -> Self {
        Self {
            runtime,
            heading: None,
            excerpt: vec![first.text.to_owned()],
            chain: Vec::new(),
            is_incomplete: false,
            first_line: first.number,
            last_line: first.number,
            last_read: first.read_at,
        }
    }

    /// Records that this line belongs to the trace.
    fn extend(&mut self, line: Line<'_>) {
        self.last_read = line.read_at;
        if self.excerpt.len() < EXCERPT_LINES && line.number > self.last_line {
            self.excerpt.push(line.text.to_owned());
        }
        self.last_line = line.number;
    }

    /// Whether the trace's heading is one whose traces begin with this frame.
    fn awaits_frame(&self, frame: &str) -> bool {
        self.heading.as_ref().is_some_and(|heading| heading.known.first_frame == Some(frame))
    }

    /// What went wrong; `None` if the trace is incomplete or could not be read.
    pub(crate) fn diagnosis(&self) -> Option<Diagnosis<'_>> {
        if self.is_incomplete {
            return None;
        }
        exceptions::diagnose(&self.chain, self.runtime)
    }

    /// Whether a part of the trace is missing, or was garbled by other threads.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// The line of the exception that was raised last. A group is represented by the member that decides.
    pub(crate) fn exception(&self) -> Option<&str> {
        let last = self.chain.first()?;
        match self.diagnosis() {
            Some(diagnosis) if !last.members.is_empty() => Some(&diagnosis.exception().text),
            _ => Some(&last.text),
        }
    }
}

/// The lines in the strings of a record. Each string begins a line, and so does the text between two strings.
fn unescaped(record: &str) -> String {
    let mut text = String::with_capacity(record.len());
    let mut characters = record.chars();
    while let Some(character) = characters.next() {
        match character {
            '"' => text.push('\n'),
            '\\' => match characters.next() {
                Some('n') => text.push('\n'),
                Some('t') => text.push('\t'),
                Some('r') | None => {}
                Some(escaped @ ('"' | '\\' | '/' | '\'')) => text.push(escaped),
                Some(other) => text.extend(['\\', other]),
            },
            _ => text.push(character),
        }
    }
    text
}

/// The last component of a path.
fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
