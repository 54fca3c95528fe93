//! Parses the traces of Java. Node.js and .NET have the same form: an exception, its `at` frames, and then its causes.

use std::time::Instant;

use super::exceptions::Exception;
use super::headings::Headings;
use super::{Line, Trace, file_name};
use crate::store::crash_texts::Runtime;

const THREAD_HEADING: &str = "Exception in thread \"";
const CAUSES: [&str; 2] = ["Caused by: ", "[cause]: "];
const SUPPRESSED: &str = "\tSuppressed: ";
/// The most lines between two parts of a trace: a long message, or what other threads log meanwhile.
const LINES_BETWEEN_MAX: u64 = 20;
/// The most causes that are kept.
const CAUSES_MAX: usize = 100;
/// The beginnings of the frames of the runtime itself.
const LIBRARY_FRAMES: [&str; 5] = ["java.", "jdk.", "sun.", "kotlin.", "scala."];

/// Finds the traces of Java, Node.js and .NET in a log, line by line.
#[derive(Debug, Default)]
pub(super) struct JavaParser {
    traces: Vec<Trace>,
    /// The latest line with an exception. It begins a trace if a frame follows.
    candidate: Option<Candidate>,
    /// The number of the latest line of the last trace, while that may go on.
    last_line: Option<u64>,
    /// Whether the latest exception has had no frame yet, so that its message may go on.
    is_in_message: bool,
    /// Whether the frames are those of a suppressed exception, which says nothing about the failure.
    is_suppressed: bool,
    /// The tabs before the first suppressed exception of the last trace. Its causes have at least as many.
    suppressed_tabs: Option<usize>,
}

/// A line with an exception, which may begin a trace.
#[derive(Debug)]
struct Candidate {
    line: String,
    number: u64,
    /// Where the exception starts in the line.
    start: usize,
}

impl JavaParser {
    /// Handles the next line of the log: a frame, a cause, a suppressed exception, or an exception.
    pub(super) fn read(&mut self, line: Line<'_>, headings: &mut Headings) {
        self.candidate.take_if(|candidate| candidate.number + LINES_BETWEEN_MAX < line.number);
        self.last_line.take_if(|last| *last + LINES_BETWEEN_MAX < line.number);

        if let Some((prefix, frame)) = split_frame(line.text) {
            self.begin(prefix, line.read_at, headings);
            self.add_frame(line, frame);
        } else if let Some(cause) = CAUSES.iter().find(|cause| line.text.contains(*cause)) {
            let (before, exception) = line.text.split_once(cause).expect("the line has it");
            if self.last_line.is_none() {
                self.begin(before, line.read_at, headings);
            }
            self.candidate = None;
            self.is_suppressed = self.suppressed_tabs.is_some_and(|tabs| trailing_tabs(before) >= tabs);
            self.add_cause(line, exception);
        } else if line.text.contains(SUPPRESSED) {
            let before = line.text.split(SUPPRESSED).next().unwrap_or_default();
            self.suppressed_tabs.get_or_insert(trailing_tabs(before) + 1);
            self.is_suppressed = true;
        } else if let Some(start) = exception_start(line.text) {
            self.read_exception(line, start, headings);
        }
    }

    /// Removes and returns the traces that `is_due` accepts.
    pub(super) fn take(&mut self, is_due: &dyn Fn(&Trace) -> bool) -> Vec<Trace> {
        if self.traces.last().is_some_and(is_due) {
            self.last_line = None;
        }
        self.traces.extract_if(.., |trace| is_due(trace)).collect()
    }

    /// Handles a line in which an exception begins at the byte `start`.
    fn read_exception(&mut self, line: Line<'_>, start: usize, headings: &mut Headings) {
        let begins_line = start == 0 || line.text.starts_with(THREAD_HEADING);
        // The message of the latest exception may mention another.
        if !begins_line && self.is_in_message && self.last_line.is_some() && !line.text.contains(THREAD_HEADING) {
            return;
        }

        // Below a heading no frame is needed. The JVM omits them from an exception that is thrown often.
        if begins_line && let Some(trace) = headings.claim(Runtime::Java, line, "") {
            self.candidate = None;
            return self.add_trace(trace, &line.text[start..], line.number);
        }
        self.candidate = Some(Candidate { line: line.text.to_owned(), number: line.number, start });
    }

    /// Begins a trace with the candidate, if there is one.
    fn begin(&mut self, prefix: &str, read_at: Instant, headings: &mut Headings) {
        let Some(Candidate { line: text, number, start }) = self.candidate.take() else { return };
        let line = Line { text: &text, number, read_at };
        let trace = headings.claim(Runtime::Java, line, prefix).unwrap_or_else(|| Trace::new(Runtime::Java, line));
        self.add_trace(trace, &text[start..], number);
    }

    fn add_trace(&mut self, mut trace: Trace, exception: &str, number: u64) {
        trace.chain.push(Exception::new(exception));
        self.traces.push(trace);
        self.last_line = Some(number);
        self.is_in_message = true;
        self.is_suppressed = false;
        self.suppressed_tabs = None;
    }

    fn add_cause(&mut self, line: Line<'_>, exception: &str) {
        let is_suppressed = self.is_suppressed;
        let Some(trace) = self.continued_by(line) else { return };
        if !is_suppressed && trace.chain.len() < CAUSES_MAX {
            trace.chain.push(Exception::new(exception));
        }
        self.is_in_message = true;
    }

    fn add_frame(&mut self, line: Line<'_>, frame: &str) {
        self.is_in_message = false;
        let is_suppressed = self.is_suppressed;
        if let Some(last) = self.continued_by(line).and_then(|trace| trace.chain.last_mut())
            && last.place.is_none()
            && !is_suppressed
        {
            last.place = place_in(frame);
        }
    }

    /// The trace that this line continues.
    fn continued_by(&mut self, line: Line<'_>) -> Option<&mut Trace> {
        *self.last_line.as_mut()? = line.number;
        let trace = self.traces.last_mut()?;
        trace.extend(line);
        Some(trace)
    }
}

/// The prefix of a line such as `\tat Log.apply(Log.java:9)`, and the frame after `at`.
fn split_frame(line: &str) -> Option<(&str, &str)> {
    let indent = ["\tat ", "  at "].into_iter().find(|indent| line.contains(indent))?;
    let (prefix, frame) = line.split_once(indent)?;
    let has_position = frame.contains('(') || frame.ends_with(|c: char| c.is_ascii_digit()) && frame.contains(':');
    has_position.then_some((prefix, frame))
}

/// `Log.java:9` for a frame of the program's own.
fn place_in(frame: &str) -> Option<String> {
    let position = frame.split_once('(').map_or(frame, |(_, rest)| rest.split(')').next().unwrap_or(rest));
    let is_library = LIBRARY_FRAMES.iter().any(|start| frame.starts_with(start)) || position.starts_with("node:");
    (!is_library && position.contains(':')).then(|| file_name(position).to_owned())
}

/// Where an exception starts in a line. Loggers may put their own words before it.
fn exception_start(line: &str) -> Option<usize> {
    // Another thread may have logged between the heading and the exception.
    if line.contains(THREAD_HEADING) {
        let (_, exception) = line.rsplit_once(THREAD_HEADING)?.1.split_once("\" ")?;
        let name = exception.split(": ").next().unwrap_or(exception);
        let is_class = name.chars().all(is_name_character)
            && name.contains(char::is_uppercase)
            && name.contains(char::is_lowercase);
        return is_class.then_some(line.len() - exception.len());
    }

    // At the start of a line, any class with a package will do.
    let first = line.split(": ").next().unwrap_or(line);
    if first.rsplit_once('.').is_some_and(|(_, name)| name.starts_with(char::is_uppercase))
        && first.starts_with(char::is_lowercase)
        && first.chars().all(is_name_character)
    {
        return Some(0);
    }

    let endings = ["Error", "Exception"].into_iter().filter(|ending| line.contains(ending));
    let ends = endings.flat_map(|ending| line.match_indices(ending)).map(|(at, ending)| at + ending.len());
    let is_end_of_name =
        |end: &usize| *end == line.len() || [": ", " ["].iter().any(|next| line[*end..].starts_with(next));
    let end = ends.filter(is_end_of_name).min()?;
    Some(line[..end].trim_end_matches(is_name_character).len())
}

fn trailing_tabs(text: &str) -> usize {
    text.len() - text.trim_end_matches('\t').len()
}

fn is_name_character(c: char) -> bool {
    c.is_alphanumeric() || "._$".contains(c)
}
