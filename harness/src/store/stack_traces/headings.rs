//! Holds the lines with which a runtime announces a dead thread, such as `Exception in thread`, until the thread's
//! stack trace begins. Threads that die together get their traces in order.

use super::{Line, THREADS_MAX, Trace, prefix};
use crate::store::crash_texts::{CrashText, DEAD_THREADS, Meaning, Position, Runtime};

/// The most unrelated lines between a heading and its trace.
const DISTANCE_MAX: u64 = 50;
/// The most unrelated lines after a heading whose words programs also log themselves.
const DISTANCE_MAX_IF_DOUBTFUL: u64 = 2;

/// The line with which a runtime announces the trace of a thread, a task or a child that has died.
#[derive(Debug)]
pub(crate) struct Heading {
    pub known: &'static CrashText,
    pub line: String,
}

/// The headings that are waiting for their traces, oldest first.
#[derive(Debug, Default)]
pub(super) struct Headings {
    pending: Vec<PendingHeading>,
}

/// A heading whose trace has not begun.
#[derive(Debug)]
struct PendingHeading {
    /// A trace that has only its heading so far.
    trace: Trace,
    /// What stands before a heading that has to begin its line. The trace must have the same prefix.
    prefix: Option<String>,
    /// The text that has to follow, because programs also log such a heading themselves.
    awaited: Option<&'static str>,
    /// Whether the heading shows a dead thread even without a trace.
    stands_alone: bool,
    /// The lines since the heading that were neither headings nor parts of a traceback.
    unrelated_lines: u64,
    /// Whether parts of a traceback have followed. Its own may be among them, garbled by other threads.
    has_seen_traceback: bool,
}

impl Headings {
    pub(super) fn read(&mut self, line: Line<'_>) {
        if let Some(latest) =
            self.pending.last_mut().filter(|latest| line.number <= latest.trace.first_line + DISTANCE_MAX_IF_DOUBTFUL)
        {
            latest.awaited.take_if(|awaited| line.text.contains(*awaited));
        }
        for pending in self.recent() {
            // Only the excerpt grows, or a busy log would keep the heading waiting.
            pending.trace.extend(Line { read_at: pending.trace.last_read, ..line });
        }

        if let Some(known) = DEAD_THREADS.iter().find(|known| line.text.contains(&known.text)) {
            // Threads that die together may write into one line.
            let starts = line.text.match_indices(&known.text).take(THREADS_MAX);
            self.pending.extend(starts.filter_map(|(start, _)| PendingHeading::new(known, line, start)));
        }
    }

    /// Records that a line is no part of a traceback.
    pub(crate) fn record_unrelated_line(&mut self, line: Line<'_>) {
        if self.pending.last().is_some_and(|latest| latest.trace.first_line < line.number) {
            self.recent().iter_mut().for_each(|pending| pending.unrelated_lines += 1);
        }
    }

    /// Records that a line is a part of a traceback.
    pub(crate) fn record_traceback_line(&mut self) {
        self.recent().iter_mut().for_each(|pending| pending.has_seen_traceback = true);
    }

    /// The trace that begins at this line, under the oldest heading that fits. `prefix` is what its lines begin with.
    pub(crate) fn claim(&mut self, runtime: Runtime, line: Line<'_>, prefix: &str) -> Option<Trace> {
        let trace = self.remove_first(|pending| {
            pending.trace.runtime == runtime
                && pending.awaited.is_none()
                && pending.unrelated_lines <= if pending.stands_alone { DISTANCE_MAX } else { DISTANCE_MAX_IF_DOUBTFUL }
                && pending.prefix.as_ref().is_none_or(|heading_prefix| prefix::is_same(heading_prefix, prefix))
        })?;
        Some(Trace { last_read: line.read_at, is_incomplete: false, ..trace })
    }

    /// The oldest heading whose traces have this first frame. The frame proves it, wherever in its line the heading
    /// was.
    pub(crate) fn claim_by_frame(&mut self, frame: &str) -> Option<Trace> {
        self.remove_first(|pending| pending.trace.runtime == Runtime::Python && pending.trace.awaits_frame(frame))
    }

    /// The heading in this line, which also has the trace.
    pub(crate) fn claim_in(&mut self, line: Line<'_>) -> Option<Heading> {
        self.remove_first(|pending| pending.trace.first_line == line.number && pending.is_certain())?.heading
    }

    /// Removes the headings that are due. Returns those that mean something without a trace.
    pub(super) fn take(&mut self, is_due: &dyn Fn(&Trace) -> bool) -> Vec<Trace> {
        let due = self.pending.extract_if(.., |pending| is_due(&pending.trace));
        due.filter(|pending| pending.is_certain() && pending.stands_alone).map(PendingHeading::without_trace).collect()
    }

    fn remove_first(&mut self, fits: impl Fn(&PendingHeading) -> bool) -> Option<Trace> {
        let first = self.pending.len().saturating_sub(THREADS_MAX);
        let at = first + self.pending[first..].iter().position(fits)?;
        Some(self.pending.remove(at).trace)
    }

    fn recent(&mut self) -> &mut [PendingHeading] {
        let first = self.pending.len().saturating_sub(THREADS_MAX);
        &mut self.pending[first..]
    }
}

impl PendingHeading {
    /// `start` is the position of the known text in the line.
    fn new(known: &'static CrashText, line: Line<'_>, start: usize) -> Option<Self> {
        let Meaning::DeadThread(runtime) = known.meaning else { return None };
        let before = &line.text[..start];
        let after = &line.text[start + known.text.len()..];
        // Of the many lines with this word, only `Process Worker-1:` is a heading.
        let is_of_child = known.text == "Process ";
        if is_of_child && !after.ends_with(':') {
            return None;
        }

        // Java and Python share a heading, but only Java quotes the thread's name.
        let runtime = if after.starts_with('"') { Runtime::Java } else { runtime };
        let mut trace = Trace::new(runtime, line);
        trace.heading = Some(Heading { known, line: line.text.to_owned() });
        // Python reads the source files of a trace after it has printed the heading, which may take a while.
        trace.is_incomplete = after.ends_with(':');

        let is_displaced = known.position == Position::LineStart && !before.is_empty();
        Some(Self {
            trace,
            prefix: is_displaced.then(|| before.to_owned()),
            awaited: known.followed_by.filter(|awaited| !after.contains(awaited)),
            stands_alone: !is_of_child,
            unrelated_lines: 0,
            has_seen_traceback: false,
        })
    }

    fn is_certain(&self) -> bool {
        self.prefix.is_none() && self.awaited.is_none()
    }

    /// If only unrelated lines have followed, the trace is not missing, but in a form of its own.
    fn without_trace(self) -> Trace {
        let is_last_line = self.trace.last_line == self.trace.first_line;
        Trace { is_incomplete: self.has_seen_traceback || self.trace.is_incomplete && is_last_line, ..self.trace }
    }
}
