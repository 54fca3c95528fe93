//! Handles the crashes of a real system's daemons, as their exit statuses and their logs show them.
//!
//! A crash is a violation unless the node was allowed to exit: after a disk fault, during a shutdown, or while it is no
//! member. A joining node is restarted whenever it exits, so its crashes are counted. Two are a violation, and so is one
//! memory error.
//!
//! The executor's log lines arrive at `handle_forbidden_line`, and the code for exits calls `note_crash`. They update
//! the node's `has_crashed`, `crashes_in_join` and `forbidden_lines`, and add notes for the user.
//!
//! A [`ForbiddenMatch`] is a suspicious log line, such as the beginning of a stack trace. Its `is_forbidden` says
//! whether the description forbids it.

use serde_json::json;
use temblor_checkers::logs::without_ids;
use temblor_checkers::status::ProcessStatus;

use super::Nodes;
use super::state::MemberState;
use crate::run::nemesis::Nemesis;
use crate::run::outputs::Outputs;
use crate::run::state::Run;
use crate::store::backtrace::bare_exception;
use crate::store::crash_texts::Meaning;
use crate::systems::daemons::{Excuse, ForbiddenMatch, MemoryReport};

/// This many forbidden lines of one incarnation are recorded, even if they repeat each other.
const ANY_LINES_MAX: usize = 10;
/// Beyond those, only new messages are recorded, up to this many lines.
const DISTINCT_LINES_MAX: usize = 100;

/// Ends the note on a crash message that is allowed, or of an adapter.
const UNFORBIDDEN: &str = "the description does not forbid that";

/// The forbidden lines of one incarnation that are in the history, without their IDs.
#[derive(Debug, Default)]
pub(in crate::run) struct RecordedLines(Vec<String>);

impl RecordedLines {
    /// Whether to record this line too. A frequent message, which the user may expect, must not hide a new one.
    fn try_add(&mut self, line: &str) -> bool {
        let message = without_ids(line);
        let has_room = self.0.len() < ANY_LINES_MAX || self.0.len() < DISTINCT_LINES_MAX && !self.0.contains(&message);
        if has_room {
            self.0.push(message);
        }
        has_room
    }
}

impl Nodes {
    /// Handles a log line that is forbidden, or that would be if the description forbade crashes. Returns whether it
    /// shows that a node has failed to join.
    pub(in crate::run) fn handle_forbidden_line(
        &mut self,
        node: usize,
        mut found: ForbiddenMatch,
        run: &Run<'_>,
        nemesis: &Nemesis,
        out: &mut Outputs,
    ) -> bool {
        // List a crash that a disk fault excuses. Such a fault does not excuse a memory error.
        let is_memory_error = self.check_memory_error(node, &found, run);
        let is_crash = found.is_crash();
        let shows_crash = (is_crash || found.memory == Some(MemoryReport::Error)) && found.excuse.is_none();
        if shows_crash
            && !is_memory_error
            && let Some(fault) = self.excusing_disk_fault(node)
        {
            self.list_crash(node, fault, &found.lines, run);
        }

        // A memory error is forbidden even if the description has no pattern for it.
        let is_forbidden_crash = is_crash && found.is_forbidden;
        found.is_forbidden |= is_memory_error;
        if is_memory_error {
            found.excuse = None;
        }

        // Some lines only earn a note: an exception that may have been caught, and the death of a single thread.
        if !is_crash && !found.is_forbidden {
            self.handle_uncertain_line(node, found, run, out);
            return false;
        }
        if found.is_doubt() {
            self.record_dead_thread(node, &found, run, out);
        }
        if found.excuse.is_some() || found.is_dead_thread() && (!found.is_forbidden || nemesis.is_shutting_down(node)) {
            note_dead_thread(node, &found, run, out);
            return false;
        }

        let message = found.message();
        let name = run.name(node);
        let ForbiddenMatch { process, text, lines, is_forbidden, is_implied, .. } = found;
        let is_member = self.is_member(node);

        // A node may exit after a disk fault, outside the cluster, during a shutdown, or after the kill of another of
        // its daemons.
        let may_exit = self.states[node].impaired_by.is_some()
            || !is_member
            || nemesis.is_shutting_down(node)
            || nemesis.has_killed_other_daemon(node, &process);
        let is_excused = may_exit && !is_memory_error;

        // Count a crash during a join. For any other crash that is no violation, tell the user why.
        let mut has_failed_to_join = false;
        let is_joining = self.is_joining_unimpaired(node);
        if is_forbidden_crash && is_joining && !nemesis.is_shutting_down(node) {
            has_failed_to_join = self.record_crash_in_join(node, &format!("{process}: {}", lines[0]), run, out);
        } else if !is_forbidden || is_excused {
            let advice = match is_forbidden {
                true => "the node was allowed to exit then",
                false => UNFORBIDDEN,
            };
            note_logged_crash(node, &process, &message, advice, run, out);
        }
        // If the daemon dies of this line, its exit names it.
        if (!is_forbidden || is_implied && !is_joining) && !is_excused {
            self.states[node].daemons.entry(process.clone()).or_default().crash = Some(message);
        }

        // Record a forbidden line for the checker. Excused lines have their own limit, so that they can't crowd out the
        // others.
        let state = &mut self.states[node];
        let recorded = if is_excused { &mut state.excused_forbidden_lines } else { &mut state.forbidden_lines };
        if is_forbidden && recorded.try_add(&lines[0]) {
            let mut value = json!({ "process": process, "text": text, "lines": lines });
            if is_forbidden_crash {
                value["crash"] = true.into();
                self.states[node].has_crashed = true;
            }
            if is_memory_error {
                value["memory_error"] = true.into();
            }
            if is_implied {
                value["implied"] = true.into();
            }
            out.recorder.node(name, "forbidden-line", &value);
        }
        has_failed_to_join
    }

    /// Records a thread that may have died of a bug. The checker decides whether a fault explains it.
    fn record_dead_thread(&mut self, node: usize, found: &ForbiddenMatch, run: &Run<'_>, out: &mut Outputs) {
        let line = found.message();
        // A thread that dies again and again under faults may do so without one too.
        if self.states[node].dead_threads < DISTINCT_LINES_MAX {
            self.states[node].dead_threads += 1;
            let pattern = found.exception.as_deref().unwrap_or(&found.text);
            let is_timeout = found.excuse == Some(Excuse::Timeout);
            let value = json!({ "process": found.process, "line": line, "pattern": pattern, "timeout": is_timeout });
            out.recorder.node(run.name(node), "dead-thread", &value);
        }
    }

    /// Handles a line that proves no crash by itself.
    fn handle_uncertain_line(&mut self, node: usize, found: ForbiddenMatch, run: &Run<'_>, out: &mut Outputs) {
        match found.meaning {
            Some(Meaning::Exception) => {
                // Remember the exception. It counts as a crash if the daemon exits right after it.
                let is_promised =
                    if found.memory.is_some() { run.guarantees.memory_safe } else { found.forbids_crashes };
                if is_promised && let Some(line) = bare_exception(&found.lines[0]) {
                    let daemon = self.states[node].daemons.entry(found.process).or_default();
                    daemon.exception = Some((line.to_owned(), run.now_ns));
                }
            }
            Some(Meaning::Note) if found.forbids_crashes => {
                let note = format!(
                    "the log of {} has crash reports of Erlang processes; <crashes> has nothing for Erlang, because healthy \
                     systems log them too",
                    found.process
                );
                out.note_once(note);
            }
            _ => {}
        }
    }

    /// Marks a node as crashed if a daemon or an adapter that nobody killed has died of a fatal signal, or has logged a
    /// crash.
    pub(super) fn note_crash(&mut self, node: usize, daemon: Option<&str>, status: ProcessStatus) {
        let state = &mut self.states[node];
        let is_logged =
            state.daemons.get(daemon.unwrap_or(ForbiddenMatch::ADAPTER)).is_some_and(|state| state.crash.is_some());
        state.has_crashed |= is_logged || status.crash_signal().is_some();
    }

    /// Whether a node is joining the cluster, and no disk fault excuses its crashes.
    pub(super) fn is_joining_unimpaired(&self, node: usize) -> bool {
        self.states[node].membership == MemberState::Joining && self.states[node].impaired_by.is_none()
    }

    /// Counts a crash of a joining node. Returns whether it decides the verdict, as the second one does.
    pub(super) fn record_crash_in_join(&mut self, node: usize, how: &str, run: &Run<'_>, out: &mut Outputs) -> bool {
        // A single crash is no violation, so without a note it would go unseen.
        let note = format!("{} crashed while it was joining ({how})", run.name(node));
        if self.states[node].crashes_in_join.is_empty() && !out.notes.contains(&note) {
            out.notes.push(note);
        }

        // The log line and the exit of one crash get the same key, and so count once.
        let crash = (self.states[node].incarnation, self.last_exit_ns(node));
        self.states[node].crashes_in_join.insert(crash);
        self.has_failed_to_join(node, run)
    }
}

/// Adds a note on a logged crash that is no violation, unless this program has one already.
fn note_logged_crash(node: usize, process: &str, message: &str, advice: &str, run: &Run<'_>, out: &mut Outputs) {
    let name = run.name(node);
    let note_prefix = format!("the log of {process} shows a crash on ");
    if !out.notes.iter().any(|note| note.starts_with(&note_prefix)) {
        out.notes.push(format!("{note_prefix}{name}: {message}; {advice}"));
    }
}

/// Adds a note about the first thread of a program whose death is no violation.
fn note_dead_thread(node: usize, found: &ForbiddenMatch, run: &Run<'_>, out: &mut Outputs) {
    let note_prefix = format!("a thread of {} died on ", found.process);
    let advice = match found.excuse {
        Some(Excuse::LostConnection) => "a connection error is no violation",
        Some(Excuse::Timeout) => "a timeout is a doubt, unless a fault explains it",
        Some(Excuse::UnreadableTrace) => "its trace is unreadable, so it may be a connection error",
        None if found.is_forbidden => "the node was being stopped",
        None => UNFORBIDDEN,
    };
    if !out.notes.iter().any(|note| note.starts_with(&note_prefix) && note.ends_with(advice)) {
        let message = found.message();
        out.notes.push(format!("{note_prefix}{}: {message}; {advice}", run.name(node)));
    }
}
