//! Matches log lines against the keys `forbidden` and `allowed` of a daemon or an adapter.
//!
//! The log reader passes each new line to [`Forbidden::match_line`], and each stack trace to
//! [`Forbidden::match_trace`]. The usual crash messages of runtimes always match, and are forbidden unless
//! `allowed` lists `<crashes>`. An adapter is not the system under test, so its crash messages are only doubts, unless
//! its `forbidden` lists `<crashes>`.

use toml::Spanned;

use super::memory_errors::{self, MemoryReport};
use super::placeholders::Placeholders;
use crate::config::diagnostic::Mistake;
use crate::store::crash_texts::{CRASH_TEXTS, Meaning, Runtime, found_in};
use crate::store::logged_errors::LoggedError;
use crate::store::stack_traces::{Diagnosis, EXCERPT_LINES, Heading, Trace, is_socket_error};

/// The placeholder that stands for the crashes in [`CRASH_TEXTS`].
const CRASHES_PLACEHOLDER: &str = "<crashes>";
/// How many characters of each line go to the history.
const LINE_CHARS_MAX: usize = 300;

/// The rules for the log of one program: its `forbidden` and `allowed` texts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Forbidden {
    process: String,
    /// The texts that the description forbids. They take precedence over those of crashes.
    texts: Vec<String>,
    forbids_crashes: bool,
    /// Whether `forbidden` and `allowed` list `<crashes>`.
    lists_crashes: bool,
    allows_crashes: bool,
    /// Texts that exempt a line from the rules.
    allowed: Vec<String>,
}

/// A log line that has a forbidden text, or that looks like a crash.
#[derive(Clone, Debug)]
pub(crate) struct ForbiddenMatch {
    /// The program that logged the line.
    pub process: String,
    /// The text that was found in the line.
    pub text: String,
    /// The meaning of that text, if it is one that runtimes log.
    pub meaning: Option<Meaning>,
    /// Whether the program's crash messages are forbidden.
    pub forbids_crashes: bool,
    /// Whether the description allows them.
    pub allows_crashes: bool,
    /// The line, and some that follow it.
    pub lines: Vec<String>,
    /// Whether the description forbids the text. Otherwise it only looks like a crash.
    pub is_forbidden: bool,
    /// Whether the description lists neither the text nor `<crashes>`, so that only the default can forbid it.
    pub is_implied: bool,
    /// Why the death of a thread is not a crash.
    pub excuse: Option<Excuse>,
    /// The type of the exception that a thread has died of, if its trace shows that.
    pub exception: Option<String>,
    /// The memory error that the line reports, if any.
    pub memory: Option<MemoryReport>,
}

/// Why a dead thread is not a crash. Many programs let a thread end with its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Excuse {
    LostConnection,
    /// The exception is a timeout of an unknown kind. It may be about a connection, or about a lock.
    Timeout,
    /// The stack trace is cut short, garbled or in a logger's own form, so it may be about a connection.
    UnreadableTrace,
}

impl ForbiddenMatch {
    /// The `process` of a line in the adapter's log.
    pub(crate) const ADAPTER: &str = "adapter";

    /// The line, with the next one if that has its message.
    pub(crate) fn message(&self) -> String {
        let count = if self.lines[0].ends_with(':') { 2 } else { 1 };
        self.lines[..count.min(self.lines.len())].join(" ")
    }

    /// Whether a thread has died of an exception.
    pub(crate) fn is_dead_thread(&self) -> bool {
        matches!(self.meaning, Some(Meaning::DeadThread(_)))
    }

    /// Whether a thread has died, and neither the description nor its exception says whether that is a bug.
    pub(crate) fn is_doubt(&self) -> bool {
        let is_undecided = match self.excuse {
            Some(Excuse::LostConnection) => false,
            Some(Excuse::Timeout | Excuse::UnreadableTrace) => true,
            None => !self.is_forbidden,
        };
        self.is_dead_thread() && is_undecided && !self.allows_crashes
    }

    /// Whether the matched text is one of `<crashes>`.
    pub(crate) fn is_crash(&self) -> bool {
        matches!(self.meaning, Some(Meaning::Crash | Meaning::DeadThread(_)))
    }
}

impl Forbidden {
    /// Builds a program's rules from its keys `forbidden` and `allowed`. `placeholders` fills in their placeholders.
    pub(super) fn new(
        process: &str,
        forbidden: &[Spanned<String>],
        allowed: &[Spanned<String>],
        placeholders: &Placeholders,
    ) -> Self {
        let listed = forbidden.iter().map(Spanned::get_ref).filter(|text| *text != CRASHES_PLACEHOLDER);
        let lists_crashes = |texts: &[Spanned<String>]| texts.iter().any(|text| text.get_ref() == CRASHES_PLACEHOLDER);
        let allows_crashes = lists_crashes(allowed);
        Self {
            process: process.to_owned(),
            texts: listed.map(|text| placeholders.fill(text)).collect(),
            forbids_crashes: !allows_crashes && (process != ForbiddenMatch::ADAPTER || lists_crashes(forbidden)),
            lists_crashes: lists_crashes(forbidden),
            allows_crashes,
            allowed: allowed.iter().map(|text| placeholders.fill(text.get_ref())).collect(),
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
            if is_about_crashes && text != CRASHES_PLACEHOLDER {
                return Err(Mistake::at(
                    entry,
                    format!("unknown placeholder {text}; did you mean {CRASHES_PLACEHOLDER}?"),
                ));
            }
        }
        Ok(())
    }

    /// Whether some line of this text may match. If not, its lines need no separate search.
    pub(super) fn may_match(&self, text: &str) -> bool {
        self.texts.iter().chain(CRASH_TEXTS.iter().map(|crash| &crash.text)).any(|wanted| text.contains(wanted))
    }

    /// Matches the first of these lines. The other lines are the rest of the log.
    pub(super) fn match_line(&self, lines: &[&str]) -> Option<ForbiddenMatch> {
        let line = *lines.first()?;
        let forbidden_text = self.forbidden_text_in(line);
        let crash_text = match forbidden_text {
            Some(forbidden_text) => {
                CRASH_TEXTS.iter().find(|crash_text| crash_text.text == *forbidden_text && crash_text.matches(line))
            }
            None => Some(found_in(line).find(|crash_text| !matches!(crash_text.meaning, Meaning::DeadThread(_)))?),
        };
        let meaning = crash_text.map(|crash_text| crash_text.meaning);

        // A line that ends with a colon, as in a Rust panic, has its message in the next line.
        let excerpt = Vec::from_iter(lines.iter().take(EXCERPT_LINES).map(|line| (*line).to_owned()));
        let message_start = usize::from(line.ends_with(':') && excerpt.len() > 1);
        let message = &excerpt[..=message_start];
        if message.iter().any(|line| self.is_allowed(line)) {
            return None;
        }

        let is_panic = forbidden_text.is_none() && crash_text.is_some_and(|crash_text| crash_text.is_panic);
        let parts = [&excerpt[message_start..], &excerpt];
        Some(ForbiddenMatch {
            memory: parts.into_iter().find_map(|lines| memory_errors::report(lines, false)),
            process: self.process.clone(),
            text: forbidden_text.or(crash_text.map(|crash_text| &crash_text.text))?.clone(),
            meaning,
            lines: excerpt.iter().map(|line| printable(line)).collect(),
            is_forbidden: forbidden_text.is_some() || self.forbids_crashes && meaning == Some(Meaning::Crash),
            is_implied: forbidden_text.is_none() && !self.lists_crashes,
            forbids_crashes: self.forbids_crashes,
            allows_crashes: self.allows_crashes,
            excuse: (is_panic && is_socket_error(&message.join(" "))).then_some(Excuse::LostConnection),
            exception: None,
        })
    }

    /// The crash that a stack trace shows, unless one of its lines has matched by itself.
    pub(super) fn match_trace(&self, trace: &Trace) -> Option<ForbiddenMatch> {
        match &trace.heading {
            Some(heading) => self.dead_thread(heading, trace),
            // If a launcher prefixes each line, only the stack trace shows where Go's message begins.
            None if trace.runtime == Runtime::Go && !self.is_forbidden_or_crash(&trace.excerpt[0]) => {
                self.match_line(&[trace.exception()?]).filter(ForbiddenMatch::is_crash)
            }
            None => None,
        }
    }

    /// The programming error in a stack trace that is neither forbidden, allowed nor a crash.
    pub(super) fn logged_error(&self, trace: &Trace) -> Option<LoggedError> {
        let Diagnosis::ProgrammingError { exception, sign } = trace.diagnosis()? else { return None };
        let lines = [&trace.excerpt[0], &exception.text];
        if trace.heading.is_some() || lines.iter().any(|line| self.is_allowed(line) || self.is_forbidden_or_crash(line))
        {
            return None;
        }
        // The report would advise adding `sign` to `forbidden`, which is pointless if it is already covered.
        if self.forbidden_text_in(sign).is_some() {
            return None;
        }

        Some(LoggedError {
            process: self.process.clone(),
            error: printable(&exception.text),
            place: exception.place.as_deref().map(printable),
            forbidden: printable(sign),
            count: 1,
        })
    }

    /// Matches the stack trace of a thread that has died of an exception. `heading` is the line that announces it.
    fn dead_thread(&self, heading: &Heading, trace: &Trace) -> Option<ForbiddenMatch> {
        let excuse = match trace.diagnosis() {
            Some(Diagnosis::LostConnection(exception)) if exception.is_unlisted_timeout() => Some(Excuse::Timeout),
            Some(Diagnosis::LostConnection(_)) => Some(Excuse::LostConnection),
            // Early releases of Python 3.12 report it like a failed callback when a server cancels a handler.
            Some(Diagnosis::Other(exception))
                if heading.known.followed_by.is_some() && exception.type_name() == "CancelledError" =>
            {
                return None;
            }
            Some(_) => None,
            // Only the runtime writes this heading, so it proves the thread's death even without a trace.
            None if heading.line.starts_with("Exception in thread ") && !trace.is_incomplete() => None,
            None => Some(Excuse::UnreadableTrace),
        };

        // Python names the exception at the end of the trace, which the excerpt may not reach.
        let mut excerpt = trace.excerpt.clone();
        if let Some(exception) = trace.exception().filter(|exception| !heading.line.ends_with(exception)) {
            excerpt[0] = format!("{}: {exception}", heading.line.trim_end_matches(':'));
        }
        let message_lines = if heading.line.ends_with(':') { 2 } else { 1 };
        if self.forbidden_text_in(&heading.line).is_some()
            || excerpt.iter().take(message_lines).any(|line| self.is_allowed(line))
        {
            return None;
        }

        Some(ForbiddenMatch {
            memory: memory_errors::report(&excerpt, true),
            process: self.process.clone(),
            text: heading.known.text.clone(),
            meaning: Some(heading.known.meaning),
            lines: excerpt.iter().map(|line| printable(line)).collect(),
            is_forbidden: self.forbids_crashes,
            is_implied: !self.lists_crashes,
            forbids_crashes: self.forbids_crashes,
            allows_crashes: self.allows_crashes,
            excuse,
            exception: trace.diagnosis().map(|diagnosis| diagnosis.exception().type_name().to_owned()),
        })
    }

    /// Whether a line has a forbidden text, or that of a crash.
    fn is_forbidden_or_crash(&self, line: &str) -> bool {
        self.forbidden_text_in(line).is_some() || found_in(line).any(|crash| crash.meaning == Meaning::Crash)
    }

    fn forbidden_text_in(&self, line: &str) -> Option<&String> {
        self.texts.iter().find(|text| line.contains(*text))
    }

    fn is_allowed(&self, line: &str) -> bool {
        self.allowed.iter().any(|text| line.contains(text))
    }
}

/// The first [`LINE_CHARS_MAX`] characters of a line, with spaces for control characters.
fn printable(line: &str) -> String {
    line.chars().map(|c| if c.is_control() { ' ' } else { c }).take(LINE_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests;
