//! Holds the headings of dead threads until their traces begin. Threads that die together get their traces in order.

use super::{Line, Trace, prefix};
use crate::store::crash_texts::{CrashText, DEAD_THREADS, Meaning, Position, Runtime};

/// A trace begins within so many lines of its heading.
const REACH: u64 = 50;
/// A heading that programs also write themselves is dropped after so many unrelated lines.
const DOUBTFUL_REACH: u64 = 2;

/// The line with which a runtime announces the trace of a thread, a task or a child that has died.
#[derive(Debug)]
pub(crate) struct Heading {
    pub known: &'static CrashText,
    pub line: String,
}

#[derive(Debug, Default)]
pub(super) struct Headings(Vec<Pending>);

#[derive(Debug)]
struct Pending {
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
}

impl Headings {
    pub fn read(&mut self, line: Line<'_>) {
        if let Some(latest) = self.0.last_mut().filter(|latest| line.number <= latest.trace.first_line + DOUBTFUL_REACH)
        {
            latest.awaited.take_if(|awaited| line.text.contains(*awaited));
        }
        for pending in self.within_reach(line) {
            // Only the excerpt grows, or a busy log would keep the heading waiting.
            pending.trace.extend(Line { read_at: pending.trace.last_read, ..line });
        }
        self.0.extend(DEAD_THREADS.iter().find_map(|known| Pending::find(known, line)));
    }

    /// Records that a line is no part of a traceback.
    pub fn pass_over(&mut self, line: Line<'_>) {
        if self.0.last().is_none_or(|latest| latest.trace.first_line < line.number) {
            self.within_reach(line).iter_mut().for_each(|pending| pending.unrelated_lines += 1);
        }
    }

    /// The trace that begins at this line, under the oldest heading that fits. `prefix` is what its lines begin with.
    pub fn claim(&mut self, runtime: Runtime, line: Line<'_>, prefix: &str) -> Option<Trace> {
        let fits = |pending: &Pending| {
            pending.trace.runtime == runtime
                && pending.awaited.is_none()
                && (pending.stands_alone || pending.unrelated_lines <= DOUBTFUL_REACH)
                && pending.prefix.as_ref().is_none_or(|own| prefix::is_same(own, prefix))
        };
        let candidates = self.within_reach(line);
        let from_end = candidates.len() - candidates.iter().position(fits)?;

        let mut trace = self.0.remove(self.0.len() - from_end).trace;
        trace.last_read = line.read_at;
        trace.is_incomplete = false;
        Some(trace)
    }

    /// The heading in this line, which also has the trace.
    pub fn claim_in(&mut self, line: Line<'_>) -> Option<Heading> {
        let pending = self.0.pop_if(|pending| pending.trace.first_line == line.number && pending.is_certain())?;
        pending.trace.heading
    }

    /// Removes the headings that are due. Returns those that mean something without a trace.
    pub fn take(&mut self, is_due: &dyn Fn(&Trace) -> bool) -> Vec<Trace> {
        let due = self.0.extract_if(.., |pending| is_due(&pending.trace));
        let alone = due.filter(|pending| pending.is_certain() && pending.stands_alone);

        // If other lines have followed, the trace is not missing, but in a form of its own.
        alone
            .map(|Pending { trace, .. }| Trace {
                is_incomplete: trace.is_incomplete && trace.last_line == trace.first_line,
                ..trace
            })
            .collect()
    }

    fn within_reach(&mut self, line: Line<'_>) -> &mut [Pending] {
        let first = self.0.partition_point(|pending| pending.trace.first_line + REACH < line.number);
        &mut self.0[first..]
    }
}

impl Pending {
    fn find(known: &'static CrashText, line: Line<'_>) -> Option<Self> {
        let Meaning::DeadThread(runtime) = known.meaning else { return None };
        if !line.text.contains(&known.text) {
            return None;
        }
        let (before, after) = line.text.split_once(&known.text)?;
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
        })
    }

    fn is_certain(&self) -> bool {
        self.prefix.is_none() && self.awaited.is_none()
    }
}
