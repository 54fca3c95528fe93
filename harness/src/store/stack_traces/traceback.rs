//! Parses one traceback of Python. It ends with its exception, causes come first, and a group has a border around it:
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
use super::{Line, Trace, file_name, prefix};

pub(super) const TRACEBACK: &str = "Traceback (most recent call last):";
const GROUP_START: &str = "  + Exception Group ";
const CONTEXT: &str = "During handling of the above exception";
const CAUSE: &str = "The above exception was the direct cause";
/// The most exceptions that are kept of a chain, and the most members of a group.
const EXCEPTIONS_MAX: usize = 100;
/// How many further lines of a message are kept. gRPC has its status there.
const DETAILS_MAX: usize = 2;

/// A traceback that is being parsed.
#[derive(Debug)]
pub(super) struct Traceback {
    pub trace: Trace,
    /// The text before the traceback's first line. That is a prefix only if the next line has it too.
    prefix: String,
    is_prefix_certain: bool,
    state: State,
    group_position: GroupPosition,
    /// The position in the latest frame.
    place: Option<String>,
    /// Whether the traceback has had the first frame of a thread, a child or a handler.
    pub has_first_frame: bool,
}

/// What the latest line of a traceback was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// A member or the next exception of a chain is about to begin.
    Announced,
    InFrames,
    /// An exception was named this many lines ago.
    Named(usize),
}

/// The part of a trace that is being read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GroupPosition {
    Plain,
    /// The traceback of a group itself.
    Group,
    Member,
    /// A group has ended, but it may have been a nested one.
    AfterGroup,
}

impl Traceback {
    /// `before` is what stands before the title in its first line.
    pub(super) fn new(trace: Trace, before: &str) -> Self {
        Self {
            trace: Trace { is_incomplete: true, ..trace },
            prefix: prefix_in(before).to_owned(),
            is_prefix_certain: false,
            state: State::InFrames,
            group_position: if before.ends_with(GROUP_START) { GroupPosition::Group } else { GroupPosition::Plain },
            place: None,
            has_first_frame: false,
        }
    }

    /// Whether an exception of its chain was raised while another one was being handled.
    pub(crate) fn has_context(&self) -> bool {
        self.trace.chain.iter().any(|exception| exception.is_context)
    }

    pub(crate) fn is_in_plain_frames(&self) -> bool {
        self.state == State::InFrames && self.group_position == GroupPosition::Plain
    }

    /// Consumes the line if it continues this trace.
    pub(super) fn accept(&mut self, line: Line<'_>) -> bool {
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
        self.trace.is_incomplete = !matches!(
            (self.state, self.group_position),
            (State::Named(_), GroupPosition::Plain | GroupPosition::AfterGroup)
        );
        true
    }

    /// Consumes a line without its prefix, if it continues this trace.
    fn accept_text(&mut self, text: &str) -> bool {
        if self.state == State::Announced && text.starts_with(GROUP_START) {
            self.group_position = GroupPosition::Group;
            self.state = State::InFrames;
            return true;
        }
        if self.group_position == GroupPosition::Plain {
            return self.accept_body(text);
        }

        // Within a group, each line has a border: `|` before its text, or `+-` between two members.
        let bordered = text.trim_start();
        if let Some(body) = bordered.strip_prefix('|') {
            if self.group_position == GroupPosition::AfterGroup {
                self.group_position = GroupPosition::Member;
            }
            self.accept_body(body.strip_prefix(' ').unwrap_or(body));
            return true;
        }
        if bordered.starts_with("+-") {
            self.accept_separator(bordered);
            return true;
        }
        if self.group_position == GroupPosition::AfterGroup && is_chain_separator(text) {
            self.group_position = GroupPosition::Plain;
            return self.accept_body(text);
        }
        false
    }

    /// Consumes a line that ends a group, or begins one of its members.
    fn accept_separator(&mut self, separator: &str) {
        if !separator.contains(' ') {
            self.group_position = GroupPosition::AfterGroup;
            self.state = State::Named(DETAILS_MAX);
            return;
        }

        if let Some(group) = self.trace.chain.first_mut() {
            // A nested group is replaced by its members.
            if separator.starts_with("+-+") && self.group_position == GroupPosition::Member
                || group.members.len() == EXCEPTIONS_MAX
            {
                group.members.pop();
            }
            group.members.push(Vec::new());
        }
        self.group_position = GroupPosition::Member;
        self.state = State::Announced;
    }

    /// Consumes a line without its prefix and border.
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

    /// Consumes a line that comes `lines` lines after an exception, if it announces the next one or adds details.
    fn accept_after_exception(&mut self, text: &str, lines: usize) -> bool {
        self.state = State::Named(lines + 1);
        let Some(last) = self.chain().and_then(|chain| chain.first_mut()) else { return false };

        if is_chain_separator(text) {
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

    pub(crate) fn add_exception(&mut self, text: &str) {
        let exception = Exception { place: self.place.take(), ..Exception::new(text) };
        if let Some(chain) = self.chain() {
            chain.insert(0, exception);
            chain.truncate(EXCEPTIONS_MAX);
        }
        self.state = State::Named(0);
        self.trace.is_incomplete = self.group_position != GroupPosition::Plain;
    }

    /// The chain that is being read: the trace's own, or that of a member.
    fn chain(&mut self) -> Option<&mut Vec<Exception>> {
        match self.group_position {
            GroupPosition::Member => self.trace.chain.first_mut()?.members.last_mut(),
            _ => Some(&mut self.trace.chain),
        }
    }
}

/// The launcher's prefix in the text before the title of a traceback.
pub(super) fn prefix_in(before: &str) -> &str {
    before.strip_suffix(GROUP_START).unwrap_or(before)
}

/// Whether a line stands between two tracebacks of a chain.
pub(super) fn is_chain_separator(line: &str) -> bool {
    line.starts_with(CONTEXT) || line.starts_with(CAUSE)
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
pub(super) fn is_certain_exception(line: &str) -> bool {
    let path = type_path(line);
    let has_usual_ending = ["Error", "Exception"].iter().any(|ending| path.ends_with(ending) && path != *ending);
    (has_usual_ending || path.contains('.')) && is_exception(line)
}

/// The part of a line that may be an exception's type with its module: `socket.timeout` in `socket.timeout: read`.
fn type_path(line: &str) -> &str {
    let (path, message) = line.trim_end().split_once(':').unwrap_or((line.trim_end(), ""));
    if message.is_empty() || message.starts_with(' ') { path } else { "" }
}
