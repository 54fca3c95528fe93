//! Turns one log line into events, and gives each to its node and its [`TestRun`].
//!
//! A [`LineMatch`] is what one of the user's patterns has matched in a line. One with a `flaw` can't be trusted. It is
//! recorded as unused, so that the properties which depend on its kind of event end up unknown instead of violated.
//!
//! Each log is one node with the same index, unless several nodes share the files.
//!
//! `read_line` is called for every line. It adds to the current test run's events, and to the reading's `matches`,
//! `quotes` and `unused`.

use anyhow::{Context as _, Result};

use super::{Cursor, Reading, TestRun, damage};
use crate::host::text::clipped;
use crate::store::event_logs::files::lines::LineEnd;
use crate::store::event_logs::files::parse_course_line;
use crate::store::event_logs::texts::{LineMatch, PatternKey};
use crate::store::event_logs::{Arrival, Ending};

impl Reading<'_> {
    /// Reads a line. Returns whether it matches the pattern of an event.
    pub(super) fn read_line(&mut self, text: &str, end: LineEnd, cursor: &mut Cursor) -> Result<bool> {
        let node = self.read_prefix(text, end, cursor)?;
        let mut line_matches = self.matches_in(text, node);
        let has_event = !line_matches.is_empty();
        if end != LineEnd::Complete {
            self.drop_open_ends(&mut line_matches, end, node, cursor);
        }

        let mut writer = node;
        for (nth, mut matched) in line_matches.into_iter().enumerate() {
            // A pattern's `<self>` names the line's writer. If that is known already, the name must at least be the
            // same as in the pattern's last match.
            if let Some(node) = node {
                self.nodes[node].check_writer(&mut matched);
            } else if let Some(name) = &matched.writer_name {
                writer = Some(self.node_named(name, cursor)?);
            }
            // Overlapping excerpts repeat lines, with the same timestamps.
            if nth == 0 && writer.is_some_and(|writer| self.is_copy(writer, text, cursor)) {
                break;
            }
            // A match gets a flaw if its last value seems to continue on the next line. It also gets one if it takes
            // its election term from an earlier line, and a line with a newer term may be missing.
            damage::check_end(&mut matched, cursor);
            if let Some(writer) = writer {
                self.check_earlier_term(&mut matched, writer, cursor);
            }

            // `usize::MAX` stands for an unknown writer.
            self.matches.count(writer.unwrap_or(usize::MAX), matched.pattern);
            match (writer, &matched.flaw) {
                (_, Some(flaw)) => self.leave_unused(matched.key, &cursor.place(), flaw),
                (None, None) => {
                    self.leave_unused(matched.key, &cursor.place(), "the `node` pattern does not say whose line it is")
                }
                (Some(writer), None) => self.push(writer, matched, text, cursor)?,
            }
        }

        // Count the line, and keep it as a hint if it is the closest yet to a pattern that has never matched.
        self.matches.take_line(writer, text);
        if let Some(writer) = writer {
            // Any line shows that its writer took part in this test run.
            cursor.present.insert(writer);
            if let Some(clocks) = &mut self.clocks {
                clocks.record_line(cursor.run, writer, text);
            }
        }
        Ok(has_event)
    }

    /// Applies the `node` and `run` patterns to a line. Returns its writer, if the file or the `node` pattern shows
    /// that.
    fn read_prefix(&mut self, text: &str, end: LineEnd, cursor: &mut Cursor) -> Result<Option<usize>> {
        let mut node = if self.has_shared_files { None } else { Some(cursor.log) };
        for matched in self.prefix_reader.read(text) {
            // The matches of these two patterns are all counted under node 0.
            self.matches.count(0, matched.pattern);
            match &matched.writer_name {
                // The name may be cut off: `n1` could be the beginning of `n12`.
                Some(_) if end != LineEnd::Complete && matched.is_open_ended => {}
                Some(name) => node = Some(self.node_named(name, cursor)?),
                // The `node` pattern has matched without a name.
                None if matched.key == PatternKey::Node => {}
                // Only the `run` pattern is left.
                None => self.begin_run(text, cursor),
            }
        }
        Ok(node)
    }

    /// Moves on to the next test run, at a line that matches the `run` pattern.
    fn begin_run(&mut self, separator: &str, cursor: &mut Cursor) {
        self.end_run(cursor);
        cursor.run += 1;
        // Forget which nodes lost lines in the previous run: all of them, or those named by `--cut`.
        cursor.has_common_gap = false;
        cursor.cut_names.clear();
        // The timeline holds the timestamps that reveal repeated lines.
        cursor.timeline.begin_run();
        cursor.title = format!("{}: {}", cursor.place(), clipped(separator.trim(), 100));
    }

    /// The matches in a line of this node, or of an unknown one. Without patterns, lines have the format of university
    /// courses: `b 7` broadcasts message 7, and `d 2 7` delivers message 7 of node 2.
    pub(super) fn matches_in(&mut self, text: &str, node: Option<usize>) -> Vec<LineMatch> {
        match node {
            _ if self.settings.uses_course_format() => parse_course_line(text).into_iter().collect(),
            Some(node) => self.nodes[node].reader.read(text),
            None => self.shared_reader.read(text),
        }
    }

    /// Adds an event to the current test run, and keeps its line for reports to quote.
    fn push(&mut self, node: usize, matched: LineMatch, text: &str, cursor: &Cursor) -> Result<()> {
        let mut at = Arrival::default();
        let mut previous_line = Arrival::default();
        if let Some(clocks) = &mut self.clocks {
            previous_line.ns = clocks.latest_ns(cursor.run, node);
            match clocks.time_of_event(cursor.run, node, text) {
                Ok(ns) => at.ns = ns,
                Err(why) => {
                    self.leave_unused(matched.key, &cursor.place(), why);
                    return Ok(());
                }
            }
        }

        // For a repetition that syslog has only reported, quote its `notice`, which is what the file has here.
        let quote = self
            .quotes
            .add(&cursor.file, cursor.line, cursor.notice.as_deref().unwrap_or(text))
            .context("failed to write a temporary file")?;
        // Link the quote to the line that gave its election term, and collect signs of how nodes are numbered and
        // grouped.
        self.quotes.link_term(quote, node, &matched);
        self.leader_hints.add(node, &matched, text);
        self.event_count += 1;

        let TestRun { events, active, .. } = self.current_run(cursor);
        let has_earlier_events = !active.insert(node);
        // A `start` line after other events is a restart, so the lines just before it may be lost.
        if matched.key == PatternKey::Start && has_earlier_events {
            events.end(node, previous_line, Ending::Killed);
            events.begin(node, at);
        }
        // A node's log is a single stream, number 0.
        events.push(node, 0, Arrival { quote, ..at }, matched);
        Ok(())
    }
}
