//! Handles log lines that can't be used as they are: those that are cut off, wrapped, repeated, or stand for omitted
//! ones.
//!
//! These methods are called while a line is read. They give a doubtful match a `flaw`, or record it in the reading's
//! `unused`, so that the properties which depend on it end up unknown. `notes` tells the user what was skipped.

use std::path::Path;

use anyhow::Result;

use super::{Cursor, Reading};
use crate::host::exit::usage;
use crate::store::event_logs::files::excerpts::{LINES_MAX, is_elision};
use crate::store::event_logs::files::lines::LineEnd;
use crate::store::event_logs::texts::{LineMatch, PatternKey};

impl Reading<'_> {
    /// Handles a line whose end may be missing: `term 1` may be the beginning of `term 12`.
    pub(super) fn drop_open_ends(
        &mut self,
        line_matches: &mut Vec<LineMatch>,
        end: LineEnd,
        node: Option<usize>,
        cursor: &Cursor,
    ) {
        if end == LineEnd::Shortened {
            self.notes.push(format!("the end of the very long line {}", cursor.place()));
            for matched in line_matches.iter_mut().filter(|matched| matched.is_open_ended) {
                matched.flaw = Some("it is too long".to_owned());
            }
            return;
        }

        // The file ends without a newline. The line is still usable if no value reaches its end, or if the run has
        // settled and its node did not crash.
        let means_node =
            |name: &String| node.is_none_or(|node| self.nodes[node].is_called(name, Path::new(&cursor.file)));
        let is_whole = !line_matches.is_empty() && line_matches.iter().all(|matched| !matched.is_open_ended);
        let has_crashed = self.settings.crashed.iter().any(means_node);
        if is_whole || self.settings.is_settled && !has_crashed {
            return;
        }

        // Otherwise the line is dropped. That is expected after a crash, and in the course format, whose programs are
        // stopped in the middle of their output. In any other case it leaves properties unknown.
        if let Some(matched) = line_matches
            .iter()
            .find(|matched| matched.is_open_ended && !has_crashed && !self.settings.uses_course_format())
        {
            if self.trusts_last_lines {
                return;
            }
            self.has_open_last_line = true;
            self.leave_unused(
                matched.key,
                &cursor.place(),
                "it may be cut off; if it is whole, add a newline after it",
            );
        }
        line_matches.retain(|matched| !matched.is_open_ended);
        self.notes.push(format!("the unfinished last line of {}", cursor.file));
        for node in self.nodes.iter_mut().filter(|node| node.log == cursor.log) {
            node.is_unfinished = true;
        }
    }

    /// Checks whether a line without an event hides some: it marks omitted lines, is wrapped, or has Markdown in it.
    pub(super) fn look_for_hidden_events(&mut self, line: &str, cursor: &mut Cursor) {
        if is_elision(line) {
            cursor.wrapped_line.end();
            return self.skip_elision(cursor);
        }
        let joined =
            cursor.wrapped_line.add(line).into_iter().map(|text| (text, "only with the lines before it; join them"));
        let plain = line.contains("**").then(|| (line.replace("**", ""), "only without its **; remove them"));
        for (text, why) in joined.chain(plain) {
            for matched in self.shared_reader.matches_in(&text) {
                self.leave_unused(matched.key, &cursor.place(), why);
            }
        }
    }

    /// Whether a line with an event of this node is a second copy.
    pub(super) fn is_copy(&mut self, node: usize, line: &str, cursor: &mut Cursor) -> bool {
        if cursor.line > LINES_MAX || cursor.notice.is_some() || !cursor.timeline.is_repeated(node, line) {
            return false;
        }
        self.nodes[node].reader.reset();
        self.shared_reader.reset();
        if !std::mem::replace(&mut cursor.has_copies, true) {
            self.notes.push(format!("copies of earlier lines with the same timestamps, from {} on", cursor.place()));
        }
        true
    }

    /// Refuses a file that has been read in the wrong order, if that matters.
    pub(super) fn check_order(&self, cursor: &Cursor) -> Result<()> {
        let depends_on_order = |(key, _): &(PatternKey, &str)| {
            matches!(key, PatternKey::Deliver | PatternKey::Term | PatternKey::Start | PatternKey::Run)
        };
        if cursor.timeline.is_newest_first() && (self.settings.is_settled || self.patterns.iter().any(depends_on_order))
        {
            return Err(usage(format!("{} has its newest lines first; reverse it, for example with tac", cursor.file)));
        }
        Ok(())
    }
}

/// Refuses an event whose last placeholder may have too little or too much.
pub(super) fn check_end(matched: &mut LineMatch, cursor: &Cursor) {
    if matched.is_open_ended && cursor.is_wrapped {
        matched.flaw = Some("its number seems to go on in the next line; join them".to_owned());
    } else if matched.is_open_ended && matched.entry.as_ref().is_some_and(|entry| entry.contains(" <--")) {
        matched.flaw = Some("its entry seems to end with a remark after <--; remove that".to_owned());
    }
}
