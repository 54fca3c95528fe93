//! The journal of a campaign, `runs.jsonl`. Each result is appended as a line and synced.
//!
//! A killed campaign leaves at most one incomplete line. The next invocation removes it and repeats that run. So every
//! run that finished before a crash counts, and none counts twice. The summary is a function of the lines, so shards
//! are merged by joining their journals.
//!
//! A night in virtual time has millions of runs. Beyond 100,000, a run that no report needs by itself
//! (`RunLine::is_countable`) gets no line, and is only added to `counts.json`. That file is saved every few seconds, so
//! the last of those runs are repeated after a kill.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, ErrorKind, Read as _, Seek, SeekFrom, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use nix::fcntl::{Flock, FlockArg, OFlag};

use super::counts::{Counts, LINES_MAX};
use super::entries::Entries;
use super::migration;
use super::record::{Line, RunLine};
use crate::host::exit::usage;
use crate::host::files::{open_regular, regular};

/// The longest line, in bytes.
const LINE_MAX: u64 = 16 << 20;
/// The interval at which the counts are saved.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// The most gaps between the numbers of finished runs that the counts keep. Workloads take turns at these numbers, so
/// skipping a workload leaves a gap.
const GAPS_MAX: usize = 1_000;

/// When a new line is synced.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Syncing {
    Now,
    /// The caller syncs after a batch of lines.
    Later,
}

/// A journal, locked and open for appending.
#[derive(Debug)]
pub(crate) struct Journal {
    path: PathBuf,
    file: Flock<File>,
    /// The content of the journal and of the counts file, in memory. Its own counts also cover runs that have a line.
    entries: Entries,
    /// How many more runs get a line whatever their result.
    lines_left: u64,
    /// The content of the counts file: only the runs without a line.
    counts: Counts,
    /// The time of the oldest change to `counts` that is not on disk.
    unsaved_since: Option<Instant>,
}

impl Journal {
    /// Opens the journal at `path`, and locks it.
    ///
    /// # Errors
    /// Another invocation has locked the file, it can't be written, or a complete line is invalid.
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let failed = || format!("failed to open {}", path.display());
        let mut options = OpenOptions::new();
        // Opening must not block if the path is not a regular file, which `regular` then rejects.
        options.read(true).append(true).create(true).custom_flags(OFlag::O_NONBLOCK.bits());
        let file = options.open(path).and_then(regular).with_context(failed)?;
        let mut file = Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, _)| {
            usage(format!("another process is running this campaign and has {} open", path.display()))
        })?;

        let mut entries = Entries::default();
        let mut lines_left = LINES_MAX;
        let complete_bytes = read_from(&file, path, &mut |line| {
            if matches!(line, Line::Run(_)) {
                lines_left = lines_left.saturating_sub(1);
            }
            // A file may have a countable run twice. Unlike `add`, this skips the second one.
            entries.add_once(line);
            Ok(())
        })?;
        let counts = Counts::read(path)?;
        // The counts are this journal's own, so their invocation numbers need no offset.
        entries.counts_mut().add_all(&counts, 0);

        let length = file.metadata().with_context(failed)?.len();
        if complete_bytes < length {
            file.set_len(complete_bytes)
                .with_context(|| format!("failed to remove an incomplete line from {}", path.display()))?;
        }
        file.seek(SeekFrom::End(0)).with_context(failed)?;
        Ok(Self { path: path.to_owned(), file, entries, lines_left, counts, unsaved_since: None })
    }

    pub(crate) fn entries(&self) -> &Entries {
        &self.entries
    }

    /// Whether runs that no report needs are only counted from now on.
    pub(crate) fn is_full(&self) -> bool {
        self.lines_left == 0
    }

    #[cfg(test)]
    pub(crate) fn limit_lines(&mut self, lines_left: u64) {
        self.lines_left = lines_left;
    }

    /// Appends a line, and waits until it is on disk.
    ///
    /// # Errors
    /// The line can't be written. Earlier lines stay intact.
    pub(crate) fn append(&mut self, line: &Line) -> Result<()> {
        self.add(line.clone(), Syncing::Now)
    }

    /// Merges another shard's journal into this one: the lines that `keep` accepts, and its `counts`.
    pub(crate) fn append_journal(&mut self, path: &Path, counts: &Counts, keep: impl Fn(&Line) -> bool) -> Result<()> {
        let invocations_before = self.entries.invocations();
        for_each(path, &mut |line| {
            let is_known = matches!(&line, Line::Run(run) if self.has_counted(run));
            if is_known || !keep(&line) {
                return Ok(());
            }
            self.add(line, Syncing::Later)
        })?;

        // The invocations of the other journal are numbered after those of this one.
        if counts.groups.runs() > 0 {
            self.entries.counts_mut().add_all(counts, invocations_before);
            self.counts.add_all(counts, invocations_before);
            self.unsaved_since.get_or_insert_with(Instant::now);
        }

        self.file.sync_data().with_context(|| format!("failed to write {}", self.path.display()))?;
        self.save_counts()
    }

    /// Whether this run needs no line, and has been counted before.
    fn has_counted(&self, run: &RunLine) -> bool {
        run.is_countable() && self.entries.counts().finished.contains(run.number)
    }

    /// Adds a line, either to the counts or to the file.
    fn add(&mut self, line: Line, syncing: Syncing) -> Result<()> {
        match &line {
            Line::Run(run) if self.is_full() && run.is_countable() => {
                self.count_without_line(run);
                self.entries.add(line);
                return self.save_counts_if_due();
            }
            Line::Run(_) => self.lines_left = self.lines_left.saturating_sub(1),
            // All runs of an invocation are on disk before its end is.
            Line::Ended(_) => self.save_counts()?,
            _ => {}
        }

        let mut text = serde_json::to_vec(&line)?;
        text.push(b'\n');
        self.write(&text, syncing)?;
        self.entries.add(line);
        Ok(())
    }

    /// Adds a run to the timeline of this invocation, and to the sum of the runs that are like it.
    fn count_without_line(&mut self, run: &RunLine) {
        self.counts.observe(self.entries.invocations(), run);
        self.counts.groups.add(self.entries.shard_of(run.number), run.clone());
    }

    /// Notes that the counts have changed, and saves them if the oldest unsaved change has waited long enough.
    fn save_counts_if_due(&mut self) -> Result<()> {
        let unsaved_since = self.unsaved_since.get_or_insert_with(Instant::now);
        if unsaved_since.elapsed() >= SAVE_INTERVAL { self.save_counts() } else { Ok(()) }
    }

    /// Writes the counts if they have changed, with the numbers of all finished runs.
    fn save_counts(&mut self) -> Result<()> {
        if self.unsaved_since.is_none() {
            return Ok(());
        }

        let finished = &mut self.entries.counts_mut().finished;
        // Bound the file's size: the numbers in the oldest gaps count as finished from now on.
        finished.fill_gaps(GAPS_MAX);
        self.counts.finished = finished.clone();
        self.counts.write(&self.path)?;
        self.unsaved_since = None;
        Ok(())
    }

    /// The length of the file. Fails if the file was deleted, since all that is added would be lost.
    fn length(&self) -> Result<u64> {
        let facts = self.file.metadata().with_context(|| format!("failed to read {}", self.path.display()))?;
        ensure!(facts.nlink() > 0, "{} is gone; something has deleted it while the campaign ran", self.path.display());
        Ok(facts.len())
    }

    /// Appends this text to the file, either whole or not at all.
    fn write(&mut self, text: &[u8], syncing: Syncing) -> Result<()> {
        let before = self.length()?;
        let mut written = self.file.write_all(text);
        if written.is_ok() && syncing == Syncing::Now {
            written = self.file.sync_data();
        }

        if written.is_err() {
            // Removes an incomplete line after the disk was full, so that the next invocation need not.
            let _ = self.file.set_len(before);
        }
        written.with_context(|| {
            let why = "all earlier runs are saved; free some space and continue with --resume";
            format!("failed to append to {} ({why})", self.path.display())
        })
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        // If this fails, the next invocation repeats these runs.
        let _ = self.save_counts();
    }
}

/// The lines of a journal that no process is writing. Beyond 100,000 runs, the countable ones have none.
///
/// # Errors
/// The file can't be read, or a complete line is invalid.
pub(crate) fn read(path: &Path) -> Result<Vec<Line>> {
    let mut lines = Vec::new();
    for_each(path, &mut |line| {
        lines.push(line);
        Ok(())
    })?;
    Ok(lines)
}

/// The content of a journal, with its counts.
pub(crate) fn read_entries(path: &Path) -> Result<Entries> {
    let mut entries = Entries::default();
    for_each(path, &mut |line| {
        entries.add_once(line);
        Ok(())
    })?;
    entries.counts_mut().add_all(&Counts::read(path)?, 0);
    Ok(entries)
}

/// Calls `visit` with each complete line of the journal at `path`.
pub(crate) fn for_each(path: &Path, visit: &mut dyn FnMut(Line) -> Result<()>) -> Result<()> {
    let file = open_regular(path).with_context(|| format!("failed to open {}", path.display()))?;
    read_from(&file, path, visit).map(drop)
}

/// Calls `visit` with each complete line, and returns their total length in bytes.
fn read_from(mut file: &File, path: &Path, visit: &mut dyn FnMut(Line) -> Result<()>) -> Result<u64> {
    let failed = || format!("failed to read {}", path.display());
    file.seek(SeekFrom::Start(0)).with_context(failed)?;

    let mut reader = BufReader::new(file);
    let mut number = 1_u64;
    let mut complete_bytes = 0;
    loop {
        let mut bytes = Vec::new();
        let length = match reader.by_ref().take(LINE_MAX).read_until(b'\n', &mut bytes) {
            Ok(length) => length as u64,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(error).with_context(failed),
        };
        if length == LINE_MAX {
            let place = format!("{}, line {number}", path.display());
            return Err(anyhow!("{place}: the line is longer than the limit of {} MiB", LINE_MAX >> 20));
        }
        // The file ends here, perhaps with an incomplete line.
        if bytes.last() != Some(&b'\n') {
            return Ok(complete_bytes);
        }

        let line = migration::line(&bytes)
            .map_err(|error| anyhow!("{}, line {number}: not a campaign record: {error}", path.display()))?;
        visit(line)?;
        number += 1;
        complete_bytes += length;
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
        let mut journal = Journal::open(&path).unwrap();
        assert!(journal.entries().lines().is_empty());
        journal.append(&line("one")).unwrap();
        journal.append(&line("two")).unwrap();
        drop(journal);
        let bytes = fs::read(&path).unwrap();
        for cut in 0..bytes.len() {
            fs::write(&path, &bytes[..cut]).unwrap();
            let mut journal = Journal::open(&path).unwrap();
            let lines = journal.entries().lines().to_vec();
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
