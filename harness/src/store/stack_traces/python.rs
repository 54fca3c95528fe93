//! Parses Python's tracebacks. Each ends with its exception, causes come first, and a group has a border around it:
//!
//! ```text
//!   + Exception Group Traceback (most recent call last):
//!   |   File "store.py", line 9, in serve
//!   | ExceptionGroup: unhandled errors in a TaskGroup (1 sub-exception)
//!   +-+---------------- 1 ----------------
//!     | KeyError: 'term'
//!     +------------------------------------
//! ```

use super::exceptions::Exception;
use super::headings::Headings;
use super::{Line, Trace, file_name, prefix};
use crate::store::crash_texts::Runtime;

const TRACEBACK: &str = "Traceback (most recent call last):";
const GROUP_START: &str = "  + Exception Group ";
const CONTEXT: &str = "During handling of the above exception";
const CAUSE: &str = "The above exception was the direct cause";
/// How many traces may be written at the same time.
const INTERLEAVED_MAX: usize = 32;
/// The most exceptions that are kept of a chain, and the most members of a group.
const EXCEPTIONS_MAX: usize = 100;
/// How many further lines of a message are kept. gRPC has its status there.
const DETAILS_MAX: usize = 2;

#[derive(Debug, Default)]
pub(super) struct PythonParser {
    tracebacks: Vec<Traceback>,
    /// The last line that is not empty, if it is an exception without a traceback. It may turn out to be a cause.
    bare_exception: Option<String>,
}

#[derive(Debug)]
struct Traceback {
    trace: Trace,
    /// What stands before its first line. That is a prefix only if the next line has it too.
    prefix: String,
    is_prefix_certain: bool,
    state: State,
    part: Part,
    /// The position in the latest frame.
    place: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// A member or the next exception of a chain is about to begin.
    Announced,
    InFrames,
    /// An exception was named so many lines ago.
    Named(usize),
}

/// The part of a trace that is being read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Plain,
    /// The traceback of a group itself.
    Group,
    Member,
    /// A group has ended, but it may have been a nested one.
    AfterGroup,
}

impl PythonParser {
    /// Returns whether the line belongs to a traceback.
    pub fn read(&mut self, line: Line<'_>, headings: &mut Headings) -> bool {
        if line.text.trim().is_empty() {
            return false;
        }
        if let Some(cause) = self.bare_exception.take()
            && [CONTEXT, CAUSE].iter().any(|link| line.text.starts_with(link))
        {
            self.begin(line, "", headings).add_exception(&cause);
        }

        // Threads finish their traces in the order in which they began. A complete trace only goes on if it is recent.
        let first = self.tracebacks.len().saturating_sub(INTERLEAVED_MAX);
        let recent = &mut self.tracebacks[first..];
        if recent.iter_mut().filter(|of| of.trace.is_incomplete).any(|of| of.accept(line))
            || recent.iter_mut().rev().filter(|of| !of.trace.is_incomplete).any(|of| of.accept(line))
        {
            return true;
        }

        if !line.text.contains(TRACEBACK) {
            self.bare_exception = is_certain_exception(line.text).then(|| line.text.to_owned());
            return false;
        }
        let before = line.text.split(TRACEBACK).next().unwrap_or_default();
        let before_group = before.strip_suffix(GROUP_START);
        let traceback = self.begin(line, before_group.unwrap_or(before), headings);
        if before_group.is_some() {
            traceback.part = Part::Group;
        }
        true
    }

    pub fn take(&mut self, is_due: &dyn Fn(&Trace) -> bool) -> Vec<Trace> {
        self.tracebacks.extract_if(.., |of| is_due(&of.trace)).map(|of| of.trace).collect()
    }

    fn begin(&mut self, line: Line<'_>, prefix: &str, headings: &mut Headings) -> &mut Traceback {
        let trace = headings.claim(Runtime::Python, line, prefix).unwrap_or_else(|| Trace::new(Runtime::Python, line));
        self.tracebacks.push(Traceback {
            trace: Trace { is_incomplete: true, ..trace },
            prefix: prefix.to_owned(),
            is_prefix_certain: false,
            state: State::InFrames,
            part: Part::Plain,
            place: None,
        });
        self.tracebacks.last_mut().expect("one was just added")
    }
}

impl Traceback {
    /// Takes the line if it continues this trace.
    fn accept(&mut self, line: Line<'_>) -> bool {
        let stripped = prefix::strip(&self.prefix, line.text);
        let is_accepted = match stripped {
            Some(text) => self.accept_text(text),
            None => !self.is_prefix_certain && self.accept_text(line.text),
        };
        if !is_accepted {
            return false;
        }

        if stripped.is_none() {
            self.prefix.clear();
        }
        self.is_prefix_certain = true;
        self.trace.extend(line);
        self.trace.is_incomplete =
            !matches!((self.state, self.part), (State::Named(_), Part::Plain | Part::AfterGroup));
        true
    }

    fn accept_text(&mut self, text: &str) -> bool {
        if self.state == State::Announced && text.starts_with(GROUP_START) {
            self.part = Part::Group;
            self.state = State::InFrames;
            return true;
        }
        if self.part == Part::Plain {
            return self.accept_body(text);
        }

        let bordered = text.trim_start();
        if let Some(body) = bordered.strip_prefix('|') {
            if self.part == Part::AfterGroup {
                self.part = Part::Member;
            }
            self.accept_body(body.strip_prefix(' ').unwrap_or(body));
            return true;
        }
        if bordered.starts_with("+-") {
            self.accept_separator(bordered);
            return true;
        }
        if self.part == Part::AfterGroup && [CONTEXT, CAUSE].iter().any(|link| text.starts_with(link)) {
            self.part = Part::Plain;
            return self.accept_body(text);
        }
        false
    }

    /// Takes a line that ends a group, or begins one of its members.
    fn accept_separator(&mut self, separator: &str) {
        if !separator.contains(' ') {
            self.part = Part::AfterGroup;
            self.state = State::Named(DETAILS_MAX);
            return;
        }

        if let Some(group) = self.trace.chain.first_mut() {
            // A nested group is replaced by its members.
            if separator.starts_with("+-+") && self.part == Part::Member || group.members.len() == EXCEPTIONS_MAX {
                group.members.pop();
            }
            group.members.push(Vec::new());
        }
        self.part = Part::Member;
        self.state = State::Announced;
    }

    /// Takes a line without its prefix and border.
    fn accept_body(&mut self, text: &str) -> bool {
        match self.state {
            State::Named(lines) => return self.accept_after_exception(text, lines),
            State::Announced if text.ends_with(TRACEBACK) => self.state = State::InFrames,
            State::InFrames if text.starts_with([' ', '>']) && !text.ends_with(TRACEBACK) => {
                self.place = place_in(text).or(self.place.take());
            }
            _ if is_exception(text) => self.add_exception(text),
            _ => return false,
        }
        true
    }

    fn accept_after_exception(&mut self, text: &str, lines: usize) -> bool {
        self.state = State::Named(lines + 1);
        let Some(last) = self.chain().and_then(|chain| chain.first_mut()) else { return false };

        if text.starts_with(CONTEXT) || text.starts_with(CAUSE) {
            last.is_context = text.starts_with(CONTEXT);
            self.state = State::Announced;
            return true;
        }

        // `Elected: n1` looks like an exception, but it came from another thread if the traceback goes on.
        if lines == 0 && !is_certain_exception(&last.text) && (text.starts_with("  ") || is_certain_exception(text)) {
            self.place = self.chain().and_then(|chain| chain.remove(0).place);
            self.state = State::InFrames;
            return self.accept_body(text);
        }

        if lines < DETAILS_MAX && last.text.ends_with(':') && text.starts_with(['\t', ' ']) {
            last.details += &format!("\n{text}");
            return true;
        }
        false
    }

    fn add_exception(&mut self, text: &str) {
        let exception = Exception { place: self.place.take(), ..Exception::new(text) };
        if let Some(chain) = self.chain() {
            chain.insert(0, exception);
            chain.truncate(EXCEPTIONS_MAX);
        }
        self.state = State::Named(0);
        self.trace.is_incomplete = self.part != Part::Plain;
    }

    /// The chain that is being read: the trace's own, or that of a member.
    fn chain(&mut self) -> Option<&mut Vec<Exception>> {
        match self.part {
            Part::Member => self.trace.chain.first_mut()?.members.last_mut(),
            _ => Some(&mut self.trace.chain),
        }
    }
}

/// `store.py:9` for the frame `File "/app/store.py", line 9, in serve`.
fn place_in(frame: &str) -> Option<String> {
    let (path, rest) = frame.split_once("File \"")?.1.split_once("\", line ")?;
    Some(format!("{}:{}", file_name(path), rest.split(',').next()?))
}

/// Whether a line may name an exception: `KeyError: 3` or `NotLeader`, but not `INFO: ready` or `n1: ready`.
fn is_exception(line: &str) -> bool {
    // The exceptions of sockets have names in lower case.
    const LOWER_CASE: [&str; 4] = ["error", "timeout", "gaierror", "herror"];

    let path = type_path(line);
    let name = path.rsplit('.').next().unwrap_or(path).trim_start_matches('_');
    let is_class = name.starts_with(char::is_uppercase) && path.contains(char::is_lowercase);
    (is_class || LOWER_CASE.contains(&name)) && path.chars().all(|c| c.is_alphanumeric() || "._<>".contains(c))
}

/// Whether a line names an exception that has a module or one of the usual endings.
fn is_certain_exception(line: &str) -> bool {
    let path = type_path(line);
    let has_usual_ending = ["Error", "Exception"].iter().any(|ending| path.ends_with(ending) && path != *ending);
    (has_usual_ending || path.contains('.')) && is_exception(line)
}

fn type_path(line: &str) -> &str {
    let (path, message) = line.trim_end().split_once(':').unwrap_or((line.trim_end(), ""));
    if message.is_empty() || message.starts_with(' ') { path } else { "" }
}
