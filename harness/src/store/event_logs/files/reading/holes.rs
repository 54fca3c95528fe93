//! Lines that are missing between others: dropped or folded by a collector, left out of an excerpt, or declared with `--cut`.

use std::path::Path;

use anyhow::Result;

use super::{Cursor, Reading};
use crate::store::event_logs::files::cuts::Place;
use crate::store::event_logs::files::lines::LineEnd;
use crate::store::event_logs::files::notices::{Notice, has_word};
use crate::store::event_logs::texts::Fact;

/// More copies of a line show nothing new.
const COPIES_MAX: u64 = 2;

/// Whose lines are missing.
#[derive(Clone, Copy)]
enum Owners<'a> {
    /// Those of every node in the current log.
    All,
    /// Those of the nodes that this line names, or else of all.
    NamedIn(&'a str),
    /// Those of the node that the user calls so.
    Called(&'a str),
}

impl Reading<'_> {
    /// Reads a line, which may be a collector's notice. Returns whether it has an event or is one.
    pub(super) fn read_line_or_notice(&mut self, text: &str, end: LineEnd, cursor: &mut Cursor) -> Result<bool> {
        let notice = Notice::of(text);
        if let Some(Notice::Folded { times, line, is_shortened }) = &notice {
            let end = if *is_shortened { LineEnd::Shortened } else { LineEnd::Complete };
            return self.read_copies((line, text), *times, end, cursor);
        }
        let has_event = self.read_line(text, end, cursor)?;
        match notice.filter(|_| !has_event) {
            None | Some(Notice::Folded { .. }) => {
                text.clone_into(&mut cursor.previous);
                cursor.has_previous_event = has_event;
                return Ok(has_event);
            }
            Some(Notice::Rotated) => _ = self.rotated_logs.insert(cursor.log),
            Some(Notice::NoEntries) => {}
            Some(Notice::Repeated { program: Some(program), .. }) if !cursor.previous.contains(program) => {}
            Some(Notice::Repeated { times, host, .. }) if host.is_none_or(|host| has_word(&cursor.previous, host)) => {
                if cursor.has_previous_event {
                    self.read_copies((&cursor.previous.clone(), text), times, LineEnd::Complete, cursor)?;
                }
            }
            Some(Notice::Repeated { .. }) => {
                if !self.has_shared_files || self.nodes.iter().any(|node| has_word(text, &node.name)) {
                    self.note_hole(
                        format!("{} repeats a line of its host, but another comes between", cursor.place()),
                        cursor,
                    );
                }
            }
            Some(dropped @ (Notice::DroppedHere | Notice::DroppedEarlier)) => {
                let nodes = self.add_gaps(Owners::NamedIn(text), cursor);
                self.run(cursor).sparse.extend(nodes.into_iter().filter(|_| dropped == Notice::DroppedEarlier));
                let why = "says that lines were dropped; remove it if they are another program's";
                self.note_hole(format!("{} {why}", cursor.place()), cursor);
            }
        }
        Ok(true)
    }

    /// Takes a line such as `...`. Excerpts about elections usually leave out what doesn't matter.
    pub(super) fn skip_elision(&mut self, cursor: &mut Cursor) {
        self.add_gaps(Owners::All, cursor);
        if self.naming.has_deliveries {
            let why =
                format!("{} stands for lines that were left out; remove it if they had no events", cursor.place());
            self.note_hole(why, cursor);
        }
    }

    /// Takes the cuts that the user has declared after the current line.
    pub(super) fn apply_declared_holes(&mut self, cursor: &mut Cursor) {
        let line = cursor.line;
        for (position, cut) in self.settings.cuts.iter().enumerate().filter(|(_, cut)| cut.place == Place::After(line))
        {
            cursor.cut_names.extend(cut.node().map(str::to_owned));
            if !self.add_gaps(cut.node().map_or(Owners::All, Owners::Called), cursor).is_empty()
                || self.has_shared_files
            {
                self.applied_cuts.insert(position);
                let why = format!("lines are missing after {} (--cut)", cursor.place());
                self.run(cursor).events.summary.hole.get_or_insert(why);
            }
        }
    }

    /// Takes the cuts that the user has declared between two files of the current log.
    pub(super) fn apply_cuts_between(&mut self, older: &Path, newer: &Path, cursor: &mut Cursor) {
        if self.settings.cuts.iter().any(|cut| cut.is_between(older, newer)) {
            self.add_gaps(Owners::All, cursor);
            self.note_hole(
                format!("lines are missing between {} and {} (--cut)", older.display(), newer.display()),
                cursor,
            );
        }
    }

    /// Refuses a term from an earlier line, if a later one may be missing anywhere.
    pub(super) fn check_earlier_term(&self, fact: &mut Fact, node: usize, cursor: &Cursor) {
        let is_meant = |name: &str| self.nodes[node].is_called(name, Path::new(&cursor.file));
        let mut sparse = self.settings.cuts.iter().filter(|cut| cut.place == Place::Anywhere);
        if fact.has_earlier_term && sparse.any(|cut| cut.node().is_none_or(is_meant)) {
            fact.flaw = Some("its own `term` line may be missing (--cut)".to_owned());
        }
    }

    fn read_copies(
        &mut self,
        (line, notice): (&str, &str),
        times: u64,
        end: LineEnd,
        cursor: &mut Cursor,
    ) -> Result<bool> {
        let mut has_event = false;
        cursor.notice = Some(notice.to_owned());
        for _ in 0..times.min(COPIES_MAX) {
            has_event |= self.read_line(line, end, cursor)?;
        }
        cursor.notice = None;
        Ok(has_event)
    }

    /// Puts a gap into the logs of these nodes, and returns them.
    fn add_gaps(&mut self, owners: Owners<'_>, cursor: &mut Cursor) -> Vec<usize> {
        let mut nodes = Vec::from_iter((0..self.nodes.len()).filter(|node| self.nodes[*node].log == cursor.log));
        let mut is_of_all = matches!(owners, Owners::All);
        match owners {
            Owners::All => {}
            Owners::NamedIn(line) => {
                // A number may be the day or the count.
                let is_host = |name: &str| name.parse::<u64>().is_err() && has_word(line, name);
                let is_named = |node: &usize| is_host(&self.nodes[*node].name);
                is_of_all = !nodes.iter().any(is_named);
                nodes.retain(|node| is_of_all || is_named(node));
            }
            Owners::Called(name) => nodes.retain(|node| self.nodes[*node].is_called(name, Path::new(&cursor.file))),
        }
        cursor.has_common_gap |= is_of_all;
        cursor.has_previous_event &= nodes.is_empty();
        // A node may have changed its term meanwhile.
        self.shared_reader.reset();
        for node in &nodes {
            self.nodes[*node].reader.reset();
            self.run(cursor).events.add_gap(*node);
        }
        nodes
    }

    /// The current test run can show violations, but is never OK.
    fn note_hole(&mut self, why: String, cursor: &Cursor) {
        if !std::mem::replace(&mut self.has_holes, true) {
            self.notes.push(why.clone());
        }
        self.run(cursor).events.summary.hole.get_or_insert(why);
    }
}
