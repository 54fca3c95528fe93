//! The journal: `runs.jsonl`. Each result is appended as a line and synced.
//!
//! A killed controller leaves at most one incomplete line. The next session removes it and repeats that run.
//!
//! **Why does a campaign compute everything from its journal?** `runs.jsonl` is synced line by line. So every run that finished
//! before a crash counts, and none counts twice. To join shards, temblor only has to join their lines, because the summary is a
//! function of the lines.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, ErrorKind, Read as _, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use nix::fcntl::{Flock, FlockArg, OFlag};
use serde::Serialize;

use super::entry::Entry;
use super::migration;
use super::record::Line;
use crate::host::exit::usage;
use crate::host::files::{open_regular, regular};

/// The longest line, in bytes.
const LINE_MAX: u64 = 16 << 20;

/// The file, locked and open for appending.
#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    file: Flock<File>,
}

impl Journal {
    /// Opens the journal at `path`, and returns its lines.
    ///
    /// # Errors
    /// Another session has it, it can't be written, or a line before its last is no line of a journal.
    pub fn open(path: &Path) -> Result<(Self, Vec<Line>)> {
        let failed = || format!("failed to open {}", path.display());
        let mut options = OpenOptions::new();
        options.read(true).append(true).create(true).custom_flags(OFlag::O_NONBLOCK.bits());
        let file = options.open(path).and_then(regular).with_context(failed)?;
        let mut file = Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, _)| {
            usage(format!("another process is running this campaign and has {} open", path.display()))
        })?;
        let (entries, whole) = read_from(&file, path)?;
        let length = file.metadata().with_context(failed)?.len();
        if whole < length {
            file.set_len(whole)
                .with_context(|| format!("failed to remove an incomplete line from {}", path.display()))?;
        }
        file.seek(SeekFrom::End(0)).with_context(failed)?;
        Ok((Self { path: path.to_owned(), file }, into_lines(entries)))
    }

    /// Appends a line, and waits until it is on disk.
    ///
    /// # Errors
    /// It is not. What was there before still is.
    pub fn append(&mut self, line: &Line) -> Result<()> {
        self.write(line)
    }

    /// Like [`Journal::append`], with the state of the line.
    pub(crate) fn append_entry(&mut self, entry: &Entry) -> Result<()> {
        self.write(entry)
    }

    fn write(&mut self, line: &impl Serialize) -> Result<()> {
        let mut text = serde_json::to_vec(line).context("a line of a journal is plain data")?;
        text.push(b'\n');
        let before = self.file.metadata().map(|facts| facts.len());
        let written = self.file.write_all(&text).and_then(|()| self.file.sync_data());
        if let (Err(_), Ok(before)) = (&written, before) {
            // Removes an incomplete line after the disk was full, so that the next session need not.
            let _ = self.file.set_len(before);
        }
        written.with_context(|| {
            let why = "all earlier runs are saved; free some space and continue with --resume";
            format!("failed to append to {} ({why})", self.path.display())
        })
    }
}

/// The lines of a journal that no process is writing.
///
/// # Errors
/// It can't be read, or a line before its last is no line of a journal.
pub fn read(path: &Path) -> Result<Vec<Line>> {
    read_entries(path).map(into_lines)
}

/// Like [`read`], with the state of each line.
pub(crate) fn read_entries(path: &Path) -> Result<Vec<Entry>> {
    let file = open_regular(path).with_context(|| format!("failed to open {}", path.display()))?;
    Ok(read_from(&file, path)?.0)
}

fn into_lines(entries: Vec<Entry>) -> Vec<Line> {
    entries.into_iter().map(|entry| entry.line).collect()
}

/// The lines, and their total length; anything after that is an incomplete line.
fn read_from(mut file: &File, path: &Path) -> Result<(Vec<Entry>, u64)> {
    let failed = || format!("failed to read {}", path.display());
    file.seek(SeekFrom::Start(0)).with_context(failed)?;
    let (mut reader, mut lines, mut whole) = (BufReader::new(file), Vec::new(), 0);
    loop {
        let mut bytes = Vec::new();
        match reader.by_ref().take(LINE_MAX).read_until(b'\n', &mut bytes) {
            Ok(0) => return Ok((lines, whole)),
            Ok(count) if count as u64 == LINE_MAX => {
                let place = format!("{}, line {}", path.display(), lines.len() + 1);
                return Err(anyhow!("{place}: the line is longer than the limit of {} MiB", LINE_MAX >> 20));
            }
            Ok(_) if bytes.last() != Some(&b'\n') => return Ok((lines, whole)),
            Ok(count) => {
                let line = migration::entry(&bytes).map_err(|error| {
                    anyhow!("{}, line {}: not a campaign record: {error}", path.display(), lines.len() + 1)
                })?;
                lines.push(line);
                whole += count as u64;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error).with_context(failed),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{Journal, read};
    use crate::campaign::records::record::{CanaryLine, Line};

    fn line(bug: &str) -> Line {
        let text = |word: &str| word.to_owned();
        Line::Canary(CanaryLine { executor: text("sim"), bug: text(bug), property: text("validity"), found: true })
    }

    #[test]
    fn a_torn_line_is_cut_off_and_the_rest_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("runs.jsonl");
        let (mut journal, lines) = Journal::open(&path).unwrap();
        assert!(lines.is_empty());
        journal.append(&line("one")).unwrap();
        journal.append(&line("two")).unwrap();
        drop(journal);
        let bytes = fs::read(&path).unwrap();
        for cut in 0..bytes.len() {
            fs::write(&path, &bytes[..cut]).unwrap();
            let (mut journal, lines) = Journal::open(&path).unwrap();
            journal.append(&line("three")).unwrap();
            drop(journal);
            assert_eq!(read(&path).unwrap().len(), lines.len() + 1, "cut at {cut}");
        }
    }

    #[test]
    fn two_sessions_never_write_at_once() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("runs.jsonl");
        let first = Journal::open(&path).unwrap();
        assert!(Journal::open(&path).unwrap_err().to_string().contains("another process"));
        drop(first);
        Journal::open(&path).unwrap();
    }

    #[test]
    fn a_line_that_is_none_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("runs.jsonl");
        fs::write(&path, "{\"line\":\"ended\",\"took_ms\":1,\"interrupted\":null,\"at_once\":[1,1]}\nnonsense\n")
            .unwrap();
        assert!(Journal::open(&path).unwrap_err().to_string().contains("runs.jsonl, line 2"));
    }
}
