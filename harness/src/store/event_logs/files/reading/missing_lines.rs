//! Handles lines that are missing from log files: journald or syslog dropped them, an excerpt leaves them out, or the
//! user declares them missing with `--cut`. A collector writes a [`Notice`] in their place.
//!
//! Missing lines have two effects. Each affected node gets a `gap` op, so that the checker excuses what may have
//! happened there. And the test run is marked as incomplete, so it can show violations but is never OK. Repeated lines
//! that a collector has folded into one are restored instead.
//!
//! For each line, the parent module calls `read_line_or_notice` and then `apply_cuts_at_line`.

use std::path::Path;

use anyhow::Result;

use super::{Cursor, Reading};
use crate::store::event_logs::Arrival;
use crate::store::event_logs::files::cuts::Place;
use crate::store::event_logs::files::lines::LineEnd;
use crate::store::event_logs::files::notices::{Notice, has_word};
use crate::store::event_logs::texts::LineMatch;

/// The most copies of a repeated line that are restored. More would show nothing new.
const COPIES_MAX: u64 = 2;

/// Whose lines are missing.
#[derive(Clone, Copy)]
enum AffectedNodes<'a> {
    /// The lines of every node in the current log.
    All,
    /// The lines of the nodes that this notice names, or else of all.
    NamedIn(&'a str),
    /// The lines of the node that the user calls by this name.
    Called(&'a str),
}

impl Reading<'_> {
    /// Reads a line. Returns whether it has an event or is a notice.
    pub(super) fn read_line_or_notice(&mut self, text: &str, end: LineEnd, cursor: &mut Cursor) -> Result<bool> {
        let notice = Notice::of(text);
        // "message repeated 3 times: [LINE]"
        if let Some(Notice::Folded { times, line, is_shortened }) = &notice {
            let end = if *is_shortened { LineEnd::Shortened } else { LineEnd::Complete };
            return self.read_copies(line, text, *times, end, cursor);
        }
        // A line that matches the user's patterns is no notice, whatever it looks like.
        let has_event = self.read_line(text, end, cursor)?;
        let notice = if has_event { None } else { notice };
        match notice {
            None | Some(Notice::Folded { .. }) => {
                text.clone_into(&mut cursor.previous);
                cursor.has_previous_event = has_event;
                return Ok(has_event);
            }
            // The log's beginning is gone. `infer_cuts` later adds a cut for each of its nodes.
            Some(Notice::Rotated) => _ = self.rotated_logs.insert(cursor.log),
            // journalctl found no lines to print.
            Some(Notice::NoEntries) => {}
            // "last message repeated 3 times" only means the previous line if that has the same program and host.
            Some(Notice::Repeated { program: Some(program), .. }) if !cursor.previous.contains(program) => {}
            Some(Notice::Repeated { times, host, .. }) if host.is_none_or(|host| has_word(&cursor.previous, host)) => {
                if cursor.has_previous_event {
                    self.read_copies(&cursor.previous.clone(), text, times, LineEnd::Complete, cursor)?;
                }
            }
            // The previous line is another host's, so the copies can't be restored. In shared files, that matters only
            // if the notice names one of the nodes.
            Some(Notice::Repeated { .. }) => {
                if !self.has_shared_files || self.nodes.iter().any(|node| has_word(text, &node.name)) {
                    self.mark_incomplete(
                        format!("{} repeats a line of its host, but another comes between", cursor.place()),
                        cursor,
                    );
                }
            }
            // The collector dropped lines at this place, or at an unknown earlier one.
            Some(dropped @ (Notice::DroppedHere | Notice::DroppedEarlier)) => {
                let nodes = self.add_gaps(AffectedNodes::NamedIn(text), cursor);
                let run = self.current_run(cursor);
                if dropped == Notice::DroppedEarlier {
                    // These nodes may lack lines anywhere.
                    run.sparse.extend(nodes);
                }
                let why = "says that lines were dropped; remove it if they are another program's";
                self.mark_incomplete(format!("{} {why}", cursor.place()), cursor);
            }
        }
        Ok(true)
    }

    /// Handles a line such as `...`. That only marks the run as incomplete if deliveries are checked, because excerpts
    /// about elections usually leave out what doesn't matter.
    pub(super) fn skip_elision(&mut self, cursor: &mut Cursor) {
        self.add_gaps(AffectedNodes::All, cursor);
        if self.naming.has_deliveries {
            let why =
                format!("{} stands for lines that were left out; remove it if they had no events", cursor.place());
            self.mark_incomplete(why, cursor);
        }
    }

    /// Applies each `--cut` that names the current line.
    pub(super) fn apply_cuts_at_line(&mut self, cursor: &mut Cursor) {
        for (position, cut) in self.settings.cuts.iter().enumerate() {
            if cut.place != Place::After(cursor.line) {
                continue;
            }

            // In a file that several nodes share, the named node may only appear later. It then gets its gap.
            cursor.cut_names.extend(cut.node().map(str::to_owned));
            let nodes = self.add_gaps(cut.node().map_or(AffectedNodes::All, AffectedNodes::Called), cursor);
            if !nodes.is_empty() || self.has_shared_files {
                self.applied_cuts.insert(position);
                let why = format!("lines are missing after {} (--cut)", cursor.place());
                // Unlike `mark_incomplete`, this adds no note for the user, who declared them missing.
                self.current_run(cursor).note_missing_lines(why);
            }
        }
    }

    /// Applies a `--cut` between two files of the current log.
    pub(super) fn apply_cuts_between(&mut self, older: &Path, newer: &Path, cursor: &mut Cursor) {
        if self.settings.cuts.iter().any(|cut| cut.is_between(older, newer)) {
            self.add_gaps(AffectedNodes::All, cursor);
            self.mark_incomplete(
                format!("lines are missing between {} and {} (--cut)", older.display(), newer.display()),
                cursor,
            );
        }
    }

    /// Rejects an event that takes its election term from an earlier line, if its node may lack lines anywhere. A line
    /// with a newer term could be among them.
    pub(super) fn check_earlier_term(&self, matched: &mut LineMatch, node: usize, cursor: &Cursor) {
        let is_meant = |name: &str| self.nodes[node].is_called(name, Path::new(&cursor.file));
        let mut cuts_anywhere = self.settings.cuts.iter().filter(|cut| cut.place == Place::Anywhere);
        if matched.has_earlier_term && cuts_anywhere.any(|cut| cut.node().is_none_or(is_meant)) {
            matched.flaw = Some("its own `term` line may be missing (--cut)".to_owned());
        }
    }

    /// Reads a line `times` times, in place of the notice that stands for these copies.
    fn read_copies(&mut self, line: &str, notice: &str, times: u64, end: LineEnd, cursor: &mut Cursor) -> Result<bool> {
        let mut has_event = false;
        // While this is set, `read_line` quotes the notice, and does not discard the copies as duplicates.
        cursor.notice = Some(notice.to_owned());
        for _ in 0..times.min(COPIES_MAX) {
            has_event |= self.read_line(line, end, cursor)?;
        }
        cursor.notice = None;
        Ok(has_event)
    }

    /// Puts a gap into the logs of these nodes, and returns them.
    fn add_gaps(&mut self, affected: AffectedNodes<'_>, cursor: &mut Cursor) -> Vec<usize> {
        let mut nodes = Vec::from_iter((0..self.nodes.len()).filter(|node| self.nodes[*node].log == cursor.log));
        let affects_all = match affected {
            AffectedNodes::All => true,
            AffectedNodes::NamedIn(notice) => {
                let names_any = nodes.iter().any(|node| names_host(notice, &self.nodes[*node].name));
                if names_any {
                    nodes.retain(|node| names_host(notice, &self.nodes[*node].name));
                }
                !names_any
            }
            AffectedNodes::Called(name) => {
                nodes.retain(|node| self.nodes[*node].is_called(name, Path::new(&cursor.file)));
                false
            }
        };

        if affects_all {
            // Nodes that appear later in the file get this gap too.
            cursor.has_common_gap = true;
        }
        if !nodes.is_empty() {
            // A notice of a repetition could now refer to a missing line.
            cursor.has_previous_event = false;
        }

        // The line parsers forget the latest election terms, which may have changed in the missing lines. The shared
        // one parses lines whose node is not known yet.
        self.shared_reader.reset();
        for node in &nodes {
            self.nodes[*node].reader.reset();
            self.current_run(cursor).events.add_gap(*node, Arrival::default());
        }
        nodes
    }

    /// Marks the current test run as incomplete. Only the first reason is reported to the user.
    fn mark_incomplete(&mut self, why: String, cursor: &Cursor) {
        if !self.has_missing_lines {
            self.has_missing_lines = true;
            self.notes.push(why.clone());
        }
        self.current_run(cursor).note_missing_lines(why);
    }
}

/// Whether a notice names this host. A mere number does not count, since it may be the day or the count.
fn names_host(notice: &str, host: &str) -> bool {
    host.parse::<u64>().is_err() && has_word(notice, host)
}
