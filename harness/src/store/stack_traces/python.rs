//! Assigns the lines of a log to Python's tracebacks.
//!
//! A logger writes a traceback at once, but a dying thread writes it word by word. So a logged one may land inside a
//! thread's, and those of threads that die together get mixed. Tracebacks that overlap are collected in one list, a
//! *burst*.

use super::exceptions::{Diagnosis, programming_error_in};
use super::headings::Headings;
use super::traceback::{TRACEBACK, Traceback, is_certain_exception, is_chain_separator, prefix_in};
use super::{Line, THREADS_MAX, Trace};
use crate::store::crash_texts::{DEAD_THREADS, Runtime};

/// Finds the tracebacks of Python in a log, line by line.
#[derive(Debug, Default)]
pub(super) struct PythonParser {
    /// The bursts before the current one.
    earlier: Vec<Vec<Traceback>>,
    current: Vec<Traceback>,
    /// The last line that is not empty, if it is an exception without a traceback. It may turn out to be a cause.
    bare_exception: Option<String>,
}

impl PythonParser {
    /// Returns whether the line belongs to a traceback.
    pub(super) fn read(&mut self, line: Line<'_>, headings: &mut Headings) -> bool {
        if line.text.trim().is_empty() {
            return false;
        }
        if let Some(cause) = self.bare_exception.take().filter(|_| is_chain_separator(line.text)) {
            self.begin(line, "", headings).add_exception(&cause);
        }

        if self.take_garbled_error(line) || self.offer(line) {
            self.check_first_frame(line, headings);
            return true;
        }
        if !line.text.contains(TRACEBACK) {
            self.bare_exception = is_certain_exception(line.text).then(|| line.text.to_owned());
            return false;
        }

        for (start, _) in line.text.match_indices(TRACEBACK).take(THREADS_MAX) {
            self.begin(line, &line.text[..start], headings);
        }
        true
    }

    /// Removes the bursts in which every trace is due.
    pub(super) fn take(&mut self, is_due: &dyn Fn(&Trace) -> bool) -> Vec<Trace> {
        let is_over = |burst: &Vec<Traceback>| burst.iter().all(|traceback| is_due(&traceback.trace));
        let mut bursts = Vec::from_iter(self.earlier.extract_if(.., |burst| is_over(burst)));
        if !self.current.is_empty() && is_over(&self.current) {
            bursts.push(std::mem::take(&mut self.current));
        }
        bursts.into_iter().flat_map(finish).collect()
    }

    fn begin(&mut self, line: Line<'_>, before: &str, headings: &mut Headings) -> &mut Traceback {
        let is_overlapping = self.current.iter().any(|traceback| traceback.trace.is_incomplete);
        if !self.current.is_empty() && (!is_overlapping || self.current.len() == THREADS_MAX) {
            self.earlier.push(std::mem::take(&mut self.current));
        }

        let claimed = headings.claim(Runtime::Python, line, prefix_in(before));
        self.current.push(Traceback::new(claimed.unwrap_or_else(|| Trace::new(Runtime::Python, line)), before));
        self.current.last_mut().expect("one was just added")
    }

    /// Gives a line to the newest traceback that takes it, incomplete ones first.
    fn offer(&mut self, line: Line<'_>) -> bool {
        [true, false].into_iter().any(|is_incomplete| {
            let mut candidates =
                self.current.iter_mut().rev().filter(|traceback| traceback.trace.is_incomplete == is_incomplete);
            candidates.any(|traceback| traceback.accept(line))
        })
    }

    /// Finds a programming error in a line into which several dying threads have written.
    fn take_garbled_error(&mut self, line: Line<'_>) -> bool {
        if threads_in(&self.current) > 1
            && let Some(traceback) = self.current.iter_mut().rfind(|traceback| traceback.is_in_plain_frames())
            && let Some(error) = programming_error_in(line.text)
        {
            traceback.add_exception(error);
            traceback.trace.extend(line);
            return true;
        }
        false
    }

    /// Only a dead thread's trace has the thread's first frame. If a logged trace came first and took the heading, the
    /// heading moves.
    fn check_first_frame(&mut self, line: Line<'_>, headings: &mut Headings) {
        let mut frames = DEAD_THREADS.iter().filter_map(|known| known.first_frame);
        let Some(frame) = frames.find(|frame| line.text.contains(frame)) else { return };
        let Some(at) =
            self.current.iter().rposition(|traceback| traceback.trace.is_incomplete && !traceback.has_first_frame)
        else {
            return;
        };
        self.current[at].has_first_frame = true;
        if self.current[at].trace.heading.is_some() {
            return;
        }

        let (heading, excerpt) = match headings.claim_by_frame(frame) {
            Some(waiting) => (waiting.heading, waiting.excerpt),
            None => {
                let earlier = self.earlier.iter_mut().rev().flatten();
                let mut recent = self.current.iter_mut().rev().chain(earlier).take(THREADS_MAX);
                let is_logged =
                    |traceback: &&mut Traceback| !traceback.has_first_frame && !traceback.trace.is_incomplete;
                let Some(logged) = recent.find(|traceback| is_logged(traceback) && traceback.trace.awaits_frame(frame))
                else {
                    return;
                };
                (logged.trace.heading.take(), std::mem::replace(&mut logged.trace.excerpt, vec![TRACEBACK.to_owned()]))
            }
        };
        self.current[at].trace.heading = heading;
        self.current[at].trace.excerpt = excerpt;
    }
}

fn threads_in(burst: &[Traceback]) -> usize {
    burst.iter().filter(|traceback| traceback.trace.heading.is_some()).count()
}

/// The traces of a burst. If threads lost their connections together, an exception may have been garbled or parted
/// from its cause. Then only a programming error shows a crash, unless that may have been handled.
fn finish(burst: Vec<Traceback>) -> Vec<Trace> {
    let may_be_lost = |trace: &Trace| matches!(trace.diagnosis(), None | Some(Diagnosis::LostConnection(_)));
    let is_doubtful = threads_in(&burst) > 1 && burst.iter().any(|traceback| may_be_lost(&traceback.trace));
    let has_context = burst.iter().any(Traceback::has_context);

    let mut traces = Vec::from_iter(burst.into_iter().map(|traceback| traceback.trace));
    for trace in traces.iter_mut().filter(|trace| is_doubtful && trace.heading.is_some()) {
        match trace.diagnosis() {
            Some(Diagnosis::Other(_)) => trace.is_incomplete = true,
            // Without its heading, it is still listed.
            Some(Diagnosis::ProgrammingError { .. }) if has_context => trace.heading = None,
            _ => {}
        }
    }
    traces
}
