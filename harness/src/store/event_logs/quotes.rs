//! Keeps the log lines that ops were made from, so that `explain` can quote them. A pipe or a rotated file can't be
//! read again.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Write as _};
use std::path::Path;

use super::texts::{LineMatch, PatternKey};
use crate::host::files::{Draft, open_within};
use crate::store::decompression::FromStart;

/// The file in a run's `nodes/`. Each line has an op's index, a file, a line number and the text, separated by tabs.
pub(crate) const FILE: &str = "log-lines.txt";
/// How much of a line is kept, in characters.
const WIDTH: usize = 400;

/// A line of a log. Its text is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Quote {
    pub file: String,
    /// The line's number, from 1.
    pub line: u64,
    pub text: String,
}

/// The matching lines so far, in a file without a name. They are numbered from 1.
#[derive(Debug, Default)]
pub(crate) struct Quotes {
    spool: Option<BufWriter<File>>,
    /// Where each line begins in that file, in bytes.
    offsets: Vec<u64>,
    length: u64,
    /// By node and group: the number of the latest `term` line.
    latest_term_lines: BTreeMap<(usize, Option<String>), u32>,
    /// For each line that takes its election term from an earlier one: the number of that line.
    term_lines: BTreeMap<u32, u32>,
}

impl Quotes {
    /// Keeps a line, and returns its number.
    pub(crate) fn add(&mut self, file: &str, line: u64, text: &str) -> io::Result<u32> {
        let spool = match &mut self.spool {
            Some(spool) => spool,
            none => none.insert(BufWriter::with_capacity(1 << 16, tempfile::tempfile()?)),
        };
        let excess = if text.len() > WIDTH { text.char_indices().nth(WIDTH) } else { None };
        let text = excess.map_or(text, |(end, _)| &text[..end]);
        let has_separator = memchr::memchr2(b'\t', b'\n', file.as_bytes()).is_some();
        let file = if has_separator { &file.replace(['\t', '\n'], " ") } else { file };
        self.offsets.push(self.length);
        for part in [file, "\t", line.format_into(&mut core::fmt::NumBuffer::new()), "\t", text, "\n"] {
            spool.write_all(part.as_bytes())?;
            self.length += part.len() as u64;
        }
        Ok(self.offsets.len() as u32)
    }

    /// Records which `term` line the line with this number takes its term from.
    pub(crate) fn link_term(&mut self, number: u32, node: usize, matched: &LineMatch) {
        if matched.key == PatternKey::Term {
            self.latest_term_lines.insert((node, matched.group.clone()), number);
        } else if matched.has_earlier_term
            && let Some(term) =
                self.latest_term_lines.get(&(node, matched.group.clone())).or(self.latest_term_lines.get(&(node, None)))
        {
            self.term_lines.insert(number, *term);
        }
    }

    /// Makes all lines so far readable.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.spool.as_mut().map_or(Ok(()), BufWriter::flush)
    }

    /// The line with this number, preceded by the one that has its term, if any.
    pub(crate) fn get(&self, number: u32) -> Vec<Quote> {
        self.records(number).filter_map(|record| Quote::parse(&record)).collect()
    }

    /// Writes a run's file. Each pair has the index of an op, and the number of its line.
    pub(crate) fn save(&mut self, folder: &Path, ops: impl Iterator<Item = (u64, u32)>) -> io::Result<()> {
        if self.offsets.is_empty() {
            return Ok(());
        }
        self.flush()?;
        let path = folder.join(FILE);
        let mut draft = Draft::of(&path)?;
        let mut out = BufWriter::new(draft.file());
        for (index, number) in ops {
            for record in self.records(number) {
                writeln!(out, "{index}\t{record}")?;
            }
        }
        out.flush()?;
        drop(out);
        draft.keep()
    }

    fn records(&self, number: u32) -> impl Iterator<Item = String> {
        self.term_lines.get(&number).copied().into_iter().chain([number]).filter_map(|number| self.record(number))
    }

    fn record(&self, number: u32) -> Option<String> {
        let at = *self.offsets.get(number.checked_sub(1)? as usize)?;
        BufReader::with_capacity(512, FromStart { file: self.spool.as_ref()?.get_ref(), at }).lines().next()?.ok()
    }
}

impl Quote {
    fn parse(record: &str) -> Option<Self> {
        let (file, rest) = record.split_once('\t')?;
        let (line, text) = rest.split_once('\t')?;
        Some(Self { file: file.to_owned(), line: line.parse().ok()?, text: text.to_owned() })
    }
}

/// The lines of the ops with these indices, from the `nodes/` of a run.
pub(crate) fn saved(folder: &Path, indices: &[u64]) -> Vec<(u64, Quote)> {
    let Ok(file) = open_within(folder, FILE) else { return Vec::new() };
    let wanted = |line: String| {
        let (index, record) = line.split_once('\t')?;
        Some((index.parse().ok().filter(|index| indices.contains(index))?, Quote::parse(record)?))
    };
    BufReader::new(file).lines().map_while(Result::ok).filter_map(wanted).collect()
}
