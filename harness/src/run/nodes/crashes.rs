//! Handles the crashes of a real system's daemons, as their exit statuses and their logs show them.
//!
//! A crash is a violation unless the node was allowed to exit: after a disk fault, during a shutdown, or while it is no
//! member. A joining node is restarted whenever it exits, so its crashes are counted, and two are a violation.
//!
//! The executor's log lines arrive at `handle_forbidden_line`, and the code for exits calls `note_crash`. They update
//! the node's `has_crashed`, `crashes_in_join` and `forbidden_lines`, and add notes for the user.
//!
//! A [`ForbiddenMatch`] is a suspicious log line, such as the beginning of a stack trace. Its `is_forbidden` says
//! whether the description forbids it.

use serde_json::json;
use temblor_checkers::logs::without_ids;
use temblor_checkers::status::ProcessStatus;

use super::state::{MemberState, Stage};
use crate::run::conductor::Conductor;
use crate::store::backtrace::bare_exception;
use crate::store::crash_texts::Meaning;
use crate::systems::daemons::{Excuse, ForbiddenMatch, MemoryReport};

/// This many forbidden lines of one incarnation are recorded, even if they repeat each other.
const ANY_LINES_MAX: usize = 10;
/// Beyond those, only new messages are recorded, up to this many lines.
const DISTINCT_LINES_MAX: usize = 100;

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

impl Conductor<'_> {
    /// Handles a log line that is forbidden, or that would be if the description forbade crashes.
    pub(in crate::run) fn handle_forbidden_line(&mut self, node: usize, mut found: ForbiddenMatch) {
        // List a crash that a disk fault excuses. Such a fault does not excuse a memory error.
        let is_memory_error = self.check_memory_error(node, &found);
        let is_crash = found.is_crash();
        let shows_crash = (is_crash || found.memory == Some(MemoryReport::Error)) && found.excuse.is_none();
        if shows_crash
            && !is_memory_error
            && let Some(fault) = self.excusing_disk_fault(node)
        {
            self.list_crash(node, fault, &found.lines);
        }

        // A memory error is forbidden even if the description has no pattern for it.
        let is_forbidden_crash = is_crash && found.is_forbidden;
        found.is_forbidden |= is_memory_error;
        if is_memory_error {
            found.excuse = None;
        }

        // Some lines only earn a note: an exception that may have been caught, and the death of a single thread.
        if !is_crash && !found.is_forbidden {
            return self.handle_uncertain_line(node, found);
        }
        if found.excuse.is_some()
            || found.is_dead_thread() && (!found.is_forbidden || self.nemesis.is_shutting_down(node))
        {
            return self.note_dead_thread(node, &found);
        }

        let message = found.message();
        let name = self.name(node);
        let ForbiddenMatch { process, text, lines, is_forbidden, .. } = found;
        let is_member = self.cluster().is_member(node);

        // A node may exit after a disk fault, outside the cluster, during a shutdown, or after the kill of another of
        // its daemons.
        let may_exit = self.nodes[node].impaired_by.is_some()
            || !is_member
            || self.nemesis.is_shutting_down(node)
            || self.nemesis.has_killed_other_daemon(node, &process);
        let is_excused = may_exit && (!is_memory_error || self.is_joining_unimpaired(node));

        // Count a crash during a join. For any other crash that is no violation, tell the user why.
        if is_forbidden_crash && self.is_joining_unimpaired(node) && !self.nemesis.is_shutting_down(node) {
            self.record_crash_in_join(node, &format!("{process}: {}", lines[0]));
        } else if !is_forbidden || is_excused {
            let advice = match is_forbidden {
                true => "the node was allowed to exit then",
                false => r#"forbidden = ["<crashes>"] in the description makes that a violation"#,
            };
            if !is_excused {
                self.nodes[node].daemons.entry(process.clone()).or_default().crash = Some(message.clone());
            }
            self.note_logged_crash(node, &process, &message, advice);
        }

        // Record a forbidden line for the checker. Excused lines have their own limit, so that they can't crowd out the
        // others.
        let state = &mut self.nodes[node];
        let recorded = if is_excused { &mut state.excused_forbidden_lines } else { &mut state.forbidden_lines };
        if is_forbidden && recorded.try_add(&lines[0]) {
            let mut value = json!({ "process": process, "text": text, "lines": lines });
            if is_forbidden_crash {
                value["crash"] = true.into();
                self.nodes[node].has_crashed = true;
            }
            if is_memory_error {
                value["memory_error"] = true.into();
            }
            self.recorder.node(name, "forbidden-line", &value);
        }
    }

    /// Adds a note on a logged crash that is no violation, unless this program has one already.
    fn note_logged_crash(&mut self, node: usize, process: &str, message: &str, advice: &str) {
        let name = self.name(node);
        let note_prefix = format!("the log of {process} shows a crash on ");
        if !self.report.notes.iter().any(|note| note.starts_with(&note_prefix)) {
            self.report.notes.push(format!("{note_prefix}{name}: {message}; {advice}"));
        }
    }

    /// Handles a line that proves no crash by itself.
    fn handle_uncertain_line(&mut self, node: usize, found: ForbiddenMatch) {
        match found.meaning {
            Some(Meaning::Exception) => {
                // Remember the exception. It counts as a crash if the daemon exits right after it.
                let is_promised =
                    if found.memory.is_some() { self.guarantees.memory_safe } else { found.forbids_crashes };
                if is_promised && let Some(line) = bare_exception(&found.lines[0]) {
                    let daemon = self.nodes[node].daemons.entry(found.process).or_default();
                    daemon.exception = Some((line.to_owned(), self.now_ns));
                }
            }
            Some(Meaning::Note) if found.forbids_crashes => {
                let note = format!(
                    "the log of {} has crash reports of Erlang processes; <crashes> has nothing for Erlang, because healthy \
                     systems log them too",
                    found.process
                );
                if !self.report.notes.contains(&note) {
                    self.report.notes.push(note);
                }
            }
            _ => {}
        }
    }

    /// Adds a note about the first thread of a program whose death is no violation.
    fn note_dead_thread(&mut self, node: usize, found: &ForbiddenMatch) {
        let note_prefix = format!("a thread of {} died on ", found.process);
        let advice = match found.excuse {
            Some(Excuse::LostConnection) => "a connection error is no violation",
            Some(Excuse::UnreadableTrace) => "its trace is unreadable, so it may be a connection error",
            None if found.is_forbidden => "the node was being stopped",
            None => r#"forbidden = ["<crashes>"] in the description makes that a violation"#,
        };
        if !self.report.notes.iter().any(|note| note.starts_with(&note_prefix) && note.ends_with(advice)) {
            let message = found.message();
            self.report.notes.push(format!("{note_prefix}{}: {message}; {advice}", self.name(node)));
        }
    }

    /// The members that should be ready, and are not.
    pub(crate) fn unready_nodes(&self) -> Vec<usize> {
        let must_be_ready = |node: usize| {
            self.phases.has_heal_begun() && self.cluster().is_member(node) && !self.cluster().is_left_out(node)
        };
        (0..self.nodes.len()).filter(|node| must_be_ready(*node) && self.nodes[*node].stage != Stage::Ready).collect()
    }

    /// Records the latest error in the logs of a node that is not ready.
    pub(in crate::run) fn set_last_error(&mut self, node: usize, error: Option<String>) {
        self.nodes[node].error = self.nodes[node].refusal.clone().or(error);
    }

    /// Marks a node as crashed if a daemon or an adapter that nobody killed has died of a fatal signal, or has logged a
    /// crash.
    pub(super) fn note_crash(&mut self, node: usize, daemon: Option<&str>, status: ProcessStatus) {
        let state = &mut self.nodes[node];
        let is_logged =
            state.daemons.get(daemon.unwrap_or(ForbiddenMatch::ADAPTER)).is_some_and(|state| state.crash.is_some());
        state.has_crashed |= is_logged || status.crash_signal().is_some();
    }

    /// Counts the exit of a joining node as a crash, if its status is a fatal signal.
    pub(super) fn note_crash_in_join(&mut self, node: usize, status: ProcessStatus, how: &str) {
        if self.is_joining_unimpaired(node) && status.crash_signal().is_some() {
            self.record_crash_in_join(node, how);
        }
    }

    /// Whether a node is joining the cluster, and no disk fault excuses its crashes.
    fn is_joining_unimpaired(&self, node: usize) -> bool {
        self.nodes[node].membership == MemberState::Joining && self.nodes[node].impaired_by.is_none()
    }

    /// Counts a crash of a joining node. The second one decides the verdict, and skips the rest of the plan.
    fn record_crash_in_join(&mut self, node: usize, how: &str) {
        // A single crash is no violation, so without a note it would go unseen.
        let note = format!("{} crashed while it was joining ({how})", self.name(node));
        if self.nodes[node].crashes_in_join.is_empty() && !self.report.notes.contains(&note) {
            self.report.notes.push(note);
        }

        // The log line and the exit of one crash get the same key, and so count once.
        let crash = (self.nodes[node].incarnation, self.last_exit_ns(node));
        self.nodes[node].crashes_in_join.insert(crash);
        if self.cluster().has_failed_to_join(node) {
            self.cut_short_for_exit(node);
        }
    }
}
