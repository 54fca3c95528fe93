//! Matches log lines against the keys `forbidden` and `allowed` of a daemon or an adapter.
//!
//! The log watcher passes each new line to [`Forbidden::hit`]. The usual crash messages of runtimes always match, but count
//! as forbidden only if `forbidden` lists `<crashes>`.

use toml::Spanned;

use super::dead_threads::{HEADING, Trace};
use super::memory_errors::{self, MemoryReport};
use super::placeholders::Words;
use crate::config::diagnostic::Mistake;

/// The placeholder in `forbidden` that stands for [`CRASHES`].
const WORD: &str = "<crashes>";
/// What runtimes write when a thread or a child crashes; `descriptions.md` lists these texts.
const CRASHES: [(&str, Position); 20] = [
    (HEADING, Position::LineStart),
    ("' panicked at ", Position::Anywhere),
    (") panicked at ", Position::Anywhere),
    ("panic: ", Position::LineStart),
    ("panic: runtime error: ", Position::Anywhere),
    ("fatal error: ", Position::LineStart),
    ("http: panic serving ", Position::Anywhere),
    (": Assertion `", Position::Anywhere),
    ("Assertion failed: ", Position::LineStart),
    ("ERROR: AddressSanitizer", Position::Anywhere),
    ("ERROR: LeakSanitizer", Position::Anywhere),
    ("WARNING: MemorySanitizer", Position::Anywhere),
    ("WARNING: ThreadSanitizer", Position::Anywhere),
    ("SUMMARY: UndefinedBehaviorSanitizer", Position::Anywhere),
    ("WARNING: DATA RACE", Position::Anywhere),
    ("Segmentation fault", Position::Anywhere),
    ("segmentation fault", Position::Anywhere),
    ("by signal 11", Position::Anywhere),
    ("on signal 11", Position::Anywhere),
    ("signal: 11 (SIGSEGV)", Position::Anywhere),
];
/// How many log lines of a hit go to the history.
const LINES: usize = 6;
/// How many characters of each line go to the history.
const WIDTH: usize = 300;

/// What one program must not log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forbidden {
    process: String,
    /// The description's own texts, followed by [`CRASHES`] and the reports of memory errors. The first rule that matches a line applies.
    rules: Vec<Rule>,
    /// Texts that exempt a line from the rules.
    allowed: Vec<String>,
}

/// A text to look for in a log.
#[derive(Clone, Debug)]
struct Rule {
    text: String,
    position: Position,
    /// Whether the description forbids the text. Otherwise it only looks like a crash.
    is_forbidden: bool,
}

/// Where in a line a text must occur.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    LineStart,
    Anywhere,
}

impl Rule {
    fn matches(&self, line: &str) -> bool {
        match self.position {
            Position::LineStart => line.starts_with(&self.text),
            Position::Anywhere => line.contains(&self.text),
        }
    }
}

/// A log line that has a forbidden text, or that looks like a crash.
#[derive(Clone, Debug)]
pub(crate) struct Hit {
    /// The program that logged the line.
    pub process: String,
    /// The text that was found in the line.
    pub text: String,
    /// The line, and some that follow it.
    pub lines: Vec<String>,
    /// Whether the description forbids the text. Otherwise it only looks like a crash.
    pub is_forbidden: bool,
    /// Whether the line shows a thread that ended with its connection, which is not a crash.
    pub is_of_connection: bool,
    /// What the line says about a memory error.
    pub memory: Option<MemoryReport>,
}

impl Hit {
    /// The `process` of a line in the adapter's log.
    pub const ADAPTER: &str = "adapter";

    /// Whether a thread has died of an exception.
    pub fn is_of_thread(&self) -> bool {
        self.text == HEADING
    }

    /// Whether its text is one of `<crashes>`.
    pub fn is_crash(&self) -> bool {
        CRASHES.iter().any(|(text, _)| *text == self.text)
    }
}

impl Forbidden {
    /// Builds a program's rules from its keys `forbidden` and `allowed`. `values` fills in their placeholders.
    pub(super) fn new(
        process: &str,
        forbidden: &[Spanned<String>],
        allowed: &[Spanned<String>],
        values: &Words,
    ) -> Self {
        let mut rules = Vec::new();
        let mut forbids_crashes = false;
        for text in forbidden.iter().map(Spanned::get_ref) {
            if text == WORD {
                forbids_crashes = true;
            } else {
                rules.push(Rule { text: values.fill(text), position: Position::Anywhere, is_forbidden: true });
            }
        }
        for (text, position) in CRASHES {
            rules.push(Rule { text: text.to_owned(), position, is_forbidden: forbids_crashes });
        }
        for text in memory_errors::texts() {
            rules.push(Rule { text: text.to_owned(), position: Position::Anywhere, is_forbidden: false });
        }
        let allowed = allowed.iter().map(|text| values.fill(text.get_ref())).collect();
        Self { process: process.to_owned(), rules, allowed }
    }

    /// Checks the entries of `forbidden` and `allowed`.
    pub(super) fn check<'a>(texts: impl IntoIterator<Item = &'a Spanned<String>>) -> Result<(), Mistake> {
        for entry in texts {
            let text = entry.get_ref();
            if text.trim().is_empty() {
                return Err(Mistake::at(entry, "an empty string would match every line"));
            }
            if text.contains('\n') {
                return Err(Mistake::at(entry, "the string must fit on one log line"));
            }
            let placeholder = text.strip_prefix('<').and_then(|rest| rest.strip_suffix('>')).unwrap_or_default();
            let is_about_crashes = ["crash", "panic"].iter().any(|word| placeholder.to_lowercase().starts_with(word));
            if is_about_crashes && text != WORD {
                return Err(Mistake::at(entry, format!("unknown placeholder {text}; did you mean {WORD}?")));
            }
        }
        Ok(())
    }

    /// Whether some line of this text may be a hit. If not, its lines need no separate search.
    pub(super) fn may_match(&self, text: &str) -> bool {
        self.rules.iter().any(|rule| text.contains(&rule.text))
    }

    /// The hit in the first of these lines, if there is one. The other lines are the rest of the log.
    pub(super) fn hit(&self, lines: &[&str]) -> Option<Hit> {
        let line = *lines.first()?;
        let rule = self.rules.iter().find(|rule| rule.matches(line))?;
        let is_dead_thread = rule.position == Position::LineStart && rule.text == HEADING;
        let trace = is_dead_thread.then(|| Trace::of(lines));
        // A line that ends with a colon, as in a Rust panic, has its message in the next line.
        let is_continued = line.ends_with(':');

        let mut excerpt: Vec<String> = lines.iter().copied().take(LINES).map(str::to_owned).collect();
        // Python names the exception at the end of the trace, which the excerpt may not reach.
        if is_continued && let Some(exception) = trace.as_ref().and_then(Trace::exception) {
            excerpt[0] = format!("{line} {exception}");
        }
        let message_lines = if is_continued { 2 } else { 1 };
        if excerpt.iter().take(message_lines).any(|line| self.is_allowed(line)) {
            return None;
        }
        let message = &excerpt[usize::from(is_continued && !is_dead_thread && excerpt.len() > 1)..];
        Some(Hit {
            memory: memory_errors::report(message, is_dead_thread),
            process: self.process.clone(),
            text: rule.text.clone(),
            lines: excerpt.iter().map(|line| printable(line)).collect(),
            is_forbidden: rule.is_forbidden,
            is_of_connection: trace.is_some_and(|trace| trace.may_be_of_connection()),
        })
    }

    fn is_allowed(&self, line: &str) -> bool {
        self.allowed.iter().any(|text| line.contains(text))
    }
}

/// The first [`WIDTH`] characters of a line, with spaces for control characters.
fn printable(line: &str) -> String {
    line.chars().map(|c| if c.is_control() { ' ' } else { c }).take(WIDTH).collect()
}
