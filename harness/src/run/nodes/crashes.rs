//! Handles the crashes of a real system's daemons, as their exit statuses and their logs show them.

use serde_json::json;
use temblor_checkers::logs::without_ids;
use temblor_checkers::status::crash_signal;

use super::state::{MemberState, Stage};
use crate::run::conductor::Conductor;
use crate::store::backtrace::bare_exception;
use crate::store::crash_texts::Meaning;
use crate::systems::daemons::{Excuse, ForbiddenMatch, MemoryReport};

/// How many forbidden lines of one incarnation are recorded whatever they say, and how many different ones at most.
const LINES_MAX: usize = 10;
const MESSAGES_MAX: usize = 100;

/// The forbidden lines of one incarnation that are in the history, without their IDs.
#[derive(Debug, Default)]
pub(in crate::run) struct RecordedLines(Vec<String>);

impl RecordedLines {
    /// Whether to record this line too. A frequent message, which the user may expect, must not hide a new one.
    fn admit(&mut self, line: &str) -> bool {
        let message = without_ids(line);
        let has_room = self.0.len() < LINES_MAX || self.0.len() < MESSAGES_MAX && !self.0.contains(&message);
        if has_room {
            self.0.push(message);
        }
        has_room
    }
}

impl Conductor<'_> {
    /// Records which daemon has caused the node's next exit, if one has.
    pub(in crate::run) fn set_exit_cause(&mut self, node: usize, daemon: Option<String>) {
        self.nodes[node].ended_daemon = daemon;
    }

    /// Handles a log line that is forbidden, or that would be if the description forbade crashes.
    pub(in crate::run) fn handle_forbidden_line(&mut self, now_ns: u64, node: usize, mut hit: ForbiddenMatch) {
        self.set_time(now_ns);
        let is_memory_error = self.check_memory_error(node, &hit);
        let is_crash = hit.is_crash();
        let shows_crash = (is_crash || hit.memory == Some(MemoryReport::Error)) && hit.excuse.is_none();
        if shows_crash
            && !is_memory_error
            && let Some(fault) = self.disk_excuse(node)
        {
            self.list_crash(node, fault, &hit.lines);
        }

        let is_forbidden_crash = is_crash && hit.is_forbidden;
        hit.is_forbidden |= is_memory_error;
        if is_memory_error {
            hit.excuse = None;
        }
        if !is_crash && !hit.is_forbidden {
            return self.handle_uncertain_line(node, hit);
        }
        if hit.excuse.is_some() || hit.is_dead_thread() && (!hit.is_forbidden || self.nemesis.is_shutting_down(node)) {
            return self.note_dead_thread(node, &hit);
        }

        let message = hit.message();
        let name = self.name(node);
        let ForbiddenMatch { process, text, lines, is_forbidden, .. } = hit;
        let is_member = self.cluster().is_member(node);
        let may_exit = self.nodes[node].impaired_by.is_some()
            || !is_member
            || self.nemesis.is_shutting_down(node)
            || self.nemesis.has_killed_other_daemon(node, &process);
        let is_excused = may_exit && (!is_memory_error || self.counts_crashes(node));
        if is_forbidden_crash && self.counts_crashes(node) && !self.nemesis.is_shutting_down(node) {
            self.crashed_in_join(node, &format!("{process}: {}", lines[0]));
        } else if !is_forbidden || is_excused {
            let advice = match is_forbidden {
                true => "the node was allowed to exit then",
                false => r#"forbidden = ["<crashes>"] in the description makes that a violation"#,
            };
            if !is_excused {
                self.nodes[node].daemons.entry(process.clone()).or_default().crash = Some(message.clone());
            }
            let beginning = format!("the log of {process} shows a crash on ");
            if !self.report.notes.iter().any(|note| note.starts_with(&beginning)) {
                self.report.notes.push(format!("{beginning}{name}: {message}; {advice}"));
            }
        }
        // Lines from before a join must not use up the room for those after it.
        if is_forbidden && self.nodes[node].forbidden_lines[usize::from(is_excused)].admit(&lines[0]) {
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

    /// Handles a line that proves no crash by itself.
    fn handle_uncertain_line(&mut self, node: usize, hit: ForbiddenMatch) {
        match hit.meaning {
            Some(Meaning::Exception) => {
                let is_promised = if hit.memory.is_some() { self.guarantees.memory_safe } else { hit.forbids_crashes };
                if is_promised && let Some(line) = bare_exception(&hit.lines[0]) {
                    let daemon = self.nodes[node].daemons.entry(hit.process).or_default();
                    daemon.exception = Some((line.to_owned(), self.now_ns));
                }
            }
            Some(Meaning::Note) if hit.forbids_crashes => {
                let note = format!(
                    "the log of {} has crash reports of Erlang processes; <crashes> has nothing for Erlang, because healthy \
                     systems log them too",
                    hit.process
                );
                if !self.report.notes.contains(&note) {
                    self.report.notes.push(note);
                }
            }
            _ => {}
        }
    }

    /// Adds a note about the first thread of a program whose death is no violation.
    fn note_dead_thread(&mut self, node: usize, hit: &ForbiddenMatch) {
        let beginning = format!("a thread of {} died on ", hit.process);
        let advice = match hit.excuse {
            Some(Excuse::LostConnection) => "a connection error is no violation",
            Some(Excuse::UnreadableTrace) => "its trace is unreadable, so it may be a connection error",
            None if hit.is_forbidden => "the node was being stopped",
            None => r#"forbidden = ["<crashes>"] in the description makes that a violation"#,
        };
        if !self.report.notes.iter().any(|note| note.starts_with(&beginning) && note.ends_with(advice)) {
            let message = hit.message();
            self.report.notes.push(format!("{beginning}{}: {message}; {advice}", self.name(node)));
        }
    }

    /// The members that should be ready, and are not.
    pub(crate) fn unready(&self) -> Vec<usize> {
        let is_owed = |node: usize| {
            self.phases.has_heal_begun() && self.cluster().is_member(node) && !self.cluster().stays_faulty(node)
        };
        (0..self.nodes.len()).filter(|node| is_owed(*node) && self.nodes[*node].stage != Stage::Ready).collect()
    }

    /// Records the latest error in the logs of a node that is not ready.
    pub(in crate::run) fn set_error(&mut self, node: usize, error: Option<String>) {
        self.nodes[node].error = self.nodes[node].refusal.clone().or(error);
    }

    /// Marks a node as crashed if a daemon or an adapter that nobody killed has died of a fatal signal, or has logged a
    /// crash.
    pub(super) fn note_crash(&mut self, node: usize, daemon: Option<&str>, status: &str) {
        let state = &mut self.nodes[node];
        let is_logged =
            state.daemons.get(daemon.unwrap_or(ForbiddenMatch::ADAPTER)).is_some_and(|state| state.crash.is_some());
        state.has_crashed |= is_logged || crash_signal(status).is_some();
    }

    /// Counts the exit of a joining node as a crash, if its status is a fatal signal.
    pub(super) fn note_crash_in_join(&mut self, node: usize, status: &str, how: &str) {
        if self.counts_crashes(node) && crash_signal(status).is_some() {
            self.crashed_in_join(node, how);
        }
    }

    fn counts_crashes(&self, node: usize) -> bool {
        self.nodes[node].membership == MemberState::Joining && self.nodes[node].impaired_by.is_none()
    }

    fn crashed_in_join(&mut self, node: usize, how: &str) {
        // A single crash is no violation, so without a note it would go unseen.
        let note = format!("{} crashed while it was joining ({how})", self.name(node));
        if self.nodes[node].crashes_in_join.is_empty() && !self.report.notes.contains(&note) {
            self.report.notes.push(note);
        }
        let crash = (self.nodes[node].incarnation, self.last_exit_ns(node));
        self.nodes[node].crashes_in_join.insert(crash);
        if self.cluster().has_failed_to_join(node) {
            self.cut_short_for_exit(node);
        }
    }
}
