//! Matches log lines against the keys `forbidden` and `allowed` of a daemon or an adapter.
//!
//! The log watcher passes each new line to [`Forbidden::hit`]. The usual crash messages of runtimes always match, but count
//! as forbidden only if `forbidden` lists `<crashes>`.

use toml::Spanned;

use super::dead_threads::{Trace, is_heading};
use super::memory_errors::{self, MemoryReport};
use super::placeholders::Words;
use crate::config::diagnostic::Mistake;
use crate::store::crash_texts::{CRASH_TEXTS, Meaning, found_in};

/// The placeholder in `forbidden` that stands for the crashes in [`CRASH_TEXTS`].
const WORD: &str = "<crashes>";
/// How many log lines of a hit go to the history.
const LINES: usize = 6;
/// How many characters of each line go to the history.
const WIDTH: usize = 300;

/// What one program must not log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forbidden {
    process: String,
    /// The description's own texts. They come before those of crashes.
    texts: Vec<String>,
    forbids_crashes: bool,
    /// Texts that exempt a line from the rules.
    allowed: Vec<String>,
}

/// A log line that has a forbidden text, or that looks like a crash.
#[derive(Clone, Debug)]
pub(crate) struct Hit {
    /// The program that logged the line.
    pub process: String,
    /// The text that was found in the line.
    pub text: String,
    /// What that text means, if it is one that runtimes log.
    pub meaning: Option<Meaning>,
    /// Whether the program's `forbidden` has `<crashes>`.
    pub forbids_crashes: bool,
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
        self.meaning == Some(Meaning::DeadThread)
    }

    /// Whether its text is one of `<crashes>`.
    pub fn is_crash(&self) -> bool {
        matches!(self.meaning, Some(Meaning::Crash | Meaning::DeadThread))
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
        let own = forbidden.iter().map(Spanned::get_ref).filter(|text| *text != WORD);
        Self {
            process: process.to_owned(),
            texts: own.map(|text| values.fill(text)).collect(),
            forbids_crashes: forbidden.iter().any(|text| text.get_ref() == WORD),
            allowed: allowed.iter().map(|text| values.fill(text.get_ref())).collect(),
        }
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
        self.texts.iter().chain(CRASH_TEXTS.iter().map(|known| &known.text)).any(|wanted| text.contains(wanted))
    }

    /// The hit in the first of these lines, if there is one. The other lines are the rest of the log.
    pub(super) fn hit(&self, lines: &[&str]) -> Option<Hit> {
        let line = *lines.first()?;
        let own = self.texts.iter().find(|text| line.contains(*text));
        let known = match own {
            Some(own) => CRASH_TEXTS.iter().find(|known| known.text == *own && known.matches(line)),
            None => Some(found_in(line).find(|known| known.meaning != Meaning::DeadThread || begins_trace(lines))?),
        };
        let meaning = known.map(|known| known.meaning);
        let is_dead_thread = own.is_none() && meaning == Some(Meaning::DeadThread);
        let trace = is_dead_thread.then(|| Trace::of(lines));
        // A line that ends with a colon, as in a Rust panic, has its message in the next line.
        let is_continued = line.ends_with(':');

        let mut excerpt: Vec<String> = lines.iter().copied().take(LINES).map(str::to_owned).collect();
        // Python names the exception at the end of the trace, which the excerpt may not reach.
        if let Some(exception) =
            trace.as_ref().and_then(Trace::exception).filter(|exception| !line.ends_with(exception))
        {
            excerpt[0] = format!("{}: {exception}", line.trim_end_matches(':'));
        }
        let message_lines = if is_continued { 2 } else { 1 };
        if excerpt.iter().take(message_lines).any(|line| self.is_allowed(line)) {
            return None;
        }
        let message = &excerpt[usize::from(is_continued && !is_dead_thread && excerpt.len() > 1)..];
        Some(Hit {
            memory: [message, &excerpt].into_iter().find_map(|lines| memory_errors::report(lines, is_dead_thread)),
            process: self.process.clone(),
            text: own.or(known.map(|known| &known.text))?.clone(),
            meaning,
            lines: excerpt.iter().map(|line| printable(line)).collect(),
            is_forbidden: own.is_some()
                || self.forbids_crashes && matches!(meaning, Some(Meaning::Crash | Meaning::DeadThread)),
            forbids_crashes: self.forbids_crashes,
            is_of_connection: trace.is_some_and(|trace| trace.may_be_of_connection() || is_unreadable(&trace, line)),
        })
    }

    fn is_allowed(&self, line: &str) -> bool {
        self.allowed.iter().any(|text| line.contains(text))
    }
}

/// Whether the first of these lines begins the trace of a dead thread.
fn begins_trace(lines: &[&str]) -> bool {
    // Several children may die at once, so their headings can follow each other.
    let has_traceback = lines.iter().find(|line| !is_heading(line)).is_some_and(|line| line.starts_with("Traceback "));
    is_heading(lines[0]) && (has_traceback || !lines[0].starts_with("Process "))
}

/// Whether a logger has written a trace in a form of its own, so that it may be about a connection.
fn is_unreadable(trace: &Trace<'_>, heading: &str) -> bool {
    trace.exception().is_none() && !heading.starts_with("Exception in thread ")
}

/// The first [`WIDTH`] characters of a line, with spaces for control characters.
fn printable(line: &str) -> String {
    line.chars().map(|c| if c.is_control() { ' ' } else { c }).take(WIDTH).collect()
}

#[cfg(test)]
mod tests;
