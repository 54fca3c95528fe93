//! Parses the stack trace that Python and Java log when an uncaught exception ends a thread, a task or a child process.
//!
//! Such a trace in a daemon's log looks like a crash. The log watcher uses this parser to wait for the whole trace, and to
//! recognise a thread that only ended because its connection broke.

use crate::store::crash_texts::{CRASH_TEXTS, Meaning};
use crate::store::failure_kinds::FailureKind;

/// The most lines of one trace.
const LINES_MAX: usize = 500;
/// Socket exceptions whose texts don't mention a connection.
const SOCKET_EXCEPTIONS: [&str; 5] =
    ["EOFError", "EOFException", "ClosedChannelException", "IncompleteRead", "socket.gaierror"];

/// The exceptions in the stack trace of a dead thread.
pub(super) struct Trace<'a> {
    /// The exception that ended the thread, followed by its causes.
    exceptions: Vec<&'a str>,
    /// Whether a Python traceback has not reached its exception yet.
    pub is_unfinished: bool,
}

impl<'a> Trace<'a> {
    /// The trace that begins with the first of these lines. Other threads may have logged in between.
    pub fn of(lines: &[&'a str]) -> Self {
        let rest = lines.iter().copied().skip(1).take(LINES_MAX);
        // Only Java quotes the thread's name. The exception follows on the same line.
        if let Some((_, exception)) =
            lines[0].strip_prefix("Exception in thread \"").and_then(|rest| rest.split_once("\" "))
        {
            return Self::parse_java(exception, rest);
        }

        // A logger that writes JSON has the whole trace on one line.
        if let Some(start) = lines[0].find("Traceback (") {
            return Self { is_unfinished: false, ..Self::parse_python(lines[0][start..].split("\\n")) };
        }

        // A Java logger puts the exception on the next line.
        if let [_, exception, more @ ..] = lines
            && is_exception(exception)
            && more.first().is_none_or(|frame| frame.trim_start().starts_with("at "))
        {
            return Self::parse_java(exception, rest.skip(1));
        }
        Self::parse_python(rest)
    }

    /// Collects the `Caused by:` lines among the frames that follow a Java exception.
    fn parse_java(exception: &'a str, rest: impl Iterator<Item = &'a str>) -> Self {
        let frames = rest.take_while(|line| line.starts_with(['\t', ' ']) || line.starts_with("Caused by: "));
        let mut exceptions = vec![exception];
        exceptions.extend(frames.filter_map(|line| line.strip_prefix("Caused by: ")));
        Self { exceptions, is_unfinished: false }
    }

    /// Parses a chain of Python tracebacks. Each one ends with its exception, and causes come first.
    fn parse_python(rest: impl Iterator<Item = &'a str>) -> Self {
        let mut trace = Self { exceptions: Vec::new(), is_unfinished: false };
        for line in rest.filter(|line| !line.is_empty()) {
            let is_chained = line.starts_with("During handling of ") || line.starts_with("The above exception ");
            if is_chained || (line.starts_with("Traceback ") && trace.exceptions.is_empty()) {
                trace.is_unfinished = true;
            } else if trace.is_unfinished && is_exception(line) {
                trace.exceptions.insert(0, line);
                trace.is_unfinished = false;
            } else if !trace.is_unfinished && !trace.exceptions.is_empty() {
                break;
            }
        }
        trace
    }

    /// The exception that ended the thread.
    pub fn exception(&self) -> Option<&'a str> {
        self.exceptions.first().copied()
    }

    /// Whether a broken connection may have ended the thread. Many programs let a thread end with its connection.
    pub fn may_be_of_connection(&self) -> bool {
        if self.is_unfinished {
            return true;
        }
        // The first exception of a recognised kind decides.
        let mut kinds = self.exceptions.iter().copied().map(failure_kind);
        kinds.find(|kind| *kind != FailureKind::Error) == Some(FailureKind::Connection)
    }
}

/// Whether a line is the heading of a dead thread's trace.
pub(super) fn is_heading(line: &str) -> bool {
    // Of the many lines that begin like this, only `Process Worker-1:` is a heading.
    if line.starts_with("Process ") {
        return line.ends_with(':');
    }
    CRASH_TEXTS.iter().any(|known| known.meaning == Meaning::DeadThread && known.matches(line))
}

/// Where the lines with such headings start in a piece of a log, in order.
pub(super) fn heading_starts(bytes: &[u8]) -> Vec<usize> {
    let mut starts = Vec::new();
    for known in CRASH_TEXTS.iter().filter(|known| known.meaning == Meaning::DeadThread) {
        for at in memchr::memmem::find_iter(bytes, &known.text) {
            let start = memchr::memrchr(b'\n', &bytes[..at]).map_or(0, |newline| newline + 1);
            let end = memchr::memchr(b'\n', &bytes[at..]).map_or(bytes.len(), |length| at + length);
            if is_heading(&String::from_utf8_lossy(&bytes[start..end])) {
                starts.push(start);
            }
        }
    }
    starts.sort_unstable();
    starts
}

fn failure_kind(exception: &str) -> FailureKind {
    if SOCKET_EXCEPTIONS.iter().any(|name| exception.contains(name)) {
        return FailureKind::Connection;
    }
    FailureKind::of(exception, "", false)
}

/// Whether a line names an exception: `KeyError: 3` or `queue.Empty`, but not `INFO: ready` or `n1: ready`.
fn is_exception(line: &str) -> bool {
    let name = line.split(": ").next().unwrap_or_default();
    let is_class = name.contains('.') || name.starts_with(char::is_uppercase);
    is_class && name.contains(char::is_lowercase) && name.chars().all(|c| c.is_alphanumeric() || "._<>$".contains(c))
}

#[cfg(test)]
mod tests {
    use super::Trace;

    #[test]
    fn the_exception_and_its_causes_decide() {
        let python =
            "Exception in thread T:|Traceback (most recent call last):|  File \"a.py\", line 1|    connect(timeout)";
        let chained = "||During handling of the above exception, another exception occurred:||Traceback (most recent call last):|  File";
        let java = "Exception in thread \"connection-closed\" java.lang";
        for (text, is_of_connection) in [
            (format!("{python}|INFO: connection refused|KeyError: 3|ConnectionResetError: x"), false),
            (format!("{python}|BrokenPipeError: [Errno 32] Broken pipe"), true),
            (format!("{python}|TimeoutError: timed out{chained}|rpc.Failed"), true),
            (format!("{python}|TimeoutError: timed out{chained}|AssertionError"), false),
            (python.to_owned(), true),
            (format!("{java}.NullPointerException|\tat A.b|WARN Connection reset"), false),
            (format!("{java}.RuntimeException|\tat A.b|Caused by: java.io.EOFException"), true),
        ] {
            assert_eq!(Trace::of(&Vec::from_iter(text.split('|'))).may_be_of_connection(), is_of_connection, "{text}");
        }
    }
}
