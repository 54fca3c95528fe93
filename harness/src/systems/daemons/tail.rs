//! Follows a growing log, like `tail -F`, so that `log_watch.rs` can match its new lines.
//!
//! The log is either output that temblor captures, or a file that the program writes itself. Such a file may be on a
//! disk that temblor serves, and is then read through the `disk` argument. It may also be emptied, rewritten, or rotated
//! by renaming or by copying. A rotated file is read to its end first, and then each newer one.

mod files;

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;

use self::files::{FileId, Location, LogFile, Part};
use super::log_watch::Extent;
use crate::testbed::disk::served::ServedDisk;

/// How many bytes are compared to decide whether a file still has the same content.
const FINGERPRINT_BYTES: usize = 256;

/// A read position in a log.
#[derive(Debug, Default)]
pub(super) struct Tail {
    /// The log's path on the host.
    pub path: PathBuf,
    /// The log's path relative to the data directory, if the program writes the file itself.
    pub on_disk: Option<PathBuf>,
    /// The read position, in bytes.
    pub at: u64,
    /// The program's file that is being read. Captured output is opened for each read, to save descriptors.
    file: Option<LogFile>,
    /// The files that follow it, oldest first.
    newer_files: VecDeque<LogFile>,
    /// Whether lines may be missing after it.
    continuity: Continuity,
    /// The rotated parts that need not be read.
    old_parts: BTreeSet<FileId>,
    /// The last bytes before the read position, up to [`FINGERPRINT_BYTES`].
    last_bytes: Vec<u8>,
    /// The first bytes that the program wrote to this file since it last started, up to [`FINGERPRINT_BYTES`].
    first_bytes: Vec<u8>,
}

/// Whether a file of a log goes on where the previous one ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Continuity {
    #[default]
    Whole,
    /// Lines may be missing between them.
    Gap,
}

impl Tail {
    /// Starts to follow a log at its current end.
    pub(super) fn new(path: PathBuf) -> Self {
        let mut tail = Self { path, ..Self::default() };
        tail.skip(None);
        tail
    }

    /// Moves the read position to the current end of the log.
    pub(super) fn skip(&mut self, disk: Option<&ServedDisk>) {
        if self.on_disk.is_some() {
            self.file = self.location(disk).open();
            self.old_parts = self.location(disk).parts().iter().map(|part| part.id).collect();
            self.newer_files.clear();
            self.continuity = Continuity::Whole;
        }

        self.at = self.length(disk);
        let from = self.at.saturating_sub(FINGERPRINT_BYTES as u64);
        self.last_bytes = self.read(from, self.at - from, disk);
        self.first_bytes = Vec::new();
    }

    /// The number of lines before the read position.
    pub(crate) fn count_lines(&self, disk: Option<&ServedDisk>) -> u64 {
        const PIECE: u64 = 1 << 20;
        let pieces = (0..self.at).step_by(PIECE as usize).map(|from| self.read(from, PIECE.min(self.at - from), disk));
        pieces.map(|piece| memchr::memchr_iter(b'\n', &piece).count() as u64).sum()
    }

    /// The length of the file that is being read, in bytes; 0 if it can't be read.
    pub(crate) fn length(&self, disk: Option<&ServedDisk>) -> u64 {
        match self.on_disk {
            Some(_) => self.file.as_ref().and_then(|file| file.length(disk)).unwrap_or(0),
            None => self.path.metadata().map_or(0, |metadata| metadata.len()),
        }
    }

    /// Reads up to `bytes_max` bytes at offset `from`, without moving the read position. An unreadable log counts as
    /// empty, and the verdict reports that it showed nothing.
    pub(super) fn read(&self, from: u64, bytes_max: u64, disk: Option<&ServedDisk>) -> Vec<u8> {
        let file = if self.on_disk.is_some() { &self.file } else { &self.location(None).open() };
        file.as_ref().map(|file| file.read(from, bytes_max, disk)).unwrap_or_default()
    }

    /// Moves the read position past `bytes`, which the caller has just read there.
    pub(crate) fn advance(&mut self, bytes: &[u8]) {
        self.at += bytes.len() as u64;
        self.first_bytes.extend(bytes.iter().take(FINGERPRINT_BYTES - self.first_bytes.len()));
        self.last_bytes.extend(&bytes[bytes.len().saturating_sub(FINGERPRINT_BYTES)..]);
        self.last_bytes.drain(..self.last_bytes.len().saturating_sub(FINGERPRINT_BYTES));
    }

    /// Whether the file that is being read is complete, and another one follows.
    pub(super) fn has_newer_file(&self) -> bool {
        !self.newer_files.is_empty()
    }

    /// Moves on to the beginning of the next file, once the caller has read this one.
    pub(super) fn begin_newer_file(&mut self, disk: Option<&ServedDisk>) -> Continuity {
        // An unfinished line is lost, and so is the rest of a file that a served disk has deleted.
        let is_read = self.file.as_ref().is_none_or(|file| file.length(disk) == Some(self.at));
        let continuity = std::mem::take(&mut self.continuity);

        self.file = self.newer_files.pop_front();
        self.at = 0;
        self.last_bytes.clear();
        self.first_bytes.clear();
        if is_read { continuity } else { Continuity::Gap }
    }

    /// Finds the newer files, if the log has been rotated or replaced.
    pub(super) fn follow_rotation(&mut self, extent: Extent, disk: Option<&ServedDisk>) {
        if self.on_disk.is_none() {
            return;
        }
        let Some(current) = self.location(disk).open() else { return };
        let is_same_file = self.file.as_ref().is_some_and(|file| file.id == current.id);
        if is_same_file && self.continues_in(&current, disk) {
            return;
        }
        // The program may go on writing to a renamed file, until it opens the new one.
        if !is_same_file && self.file.is_some() && current.length(disk) == Some(0) && extent < Extent::All {
            return;
        }

        // If the program is renaming files just now, the next poll will do.
        let mut parts = self.location(disk).parts();
        let mut files = Vec::from_iter(parts.iter().map(|part| self.open_if_new(part, disk)));
        if self.location(disk).parts() != parts || self.location(disk).id() != Some(current.id) {
            return;
        }
        // The log may be a symlink to its newest part.
        if let Some(position) = parts.iter().position(|part| part.id == current.id) {
            parts.remove(position);
            files.remove(position);
        }

        let renamed = parts.iter().position(|part| self.file.as_ref().is_some_and(|file| file.id == part.id));
        if let Some(position) = renamed {
            self.follow_rename(position, &parts, files);
        } else if self.file.is_none() {
            self.follow_first_rotations(&parts, files);
        } else if is_same_file
            && let Some(copy) = files.into_iter().flatten().find(|file| self.continues_in(file, disk))
        {
            // The lines between the copy and the truncation are in neither file.
            self.file = Some(copy);
            self.continuity = Continuity::Gap;
        } else if self.is_being_rewritten(&current, disk) {
            if self.continues_in(&current, disk) {
                self.file = Some(current);
            }
            return;
        } else {
            self.follow_replacement(&current, &parts);
        }
        self.newer_files.push_back(current);
        self.old_parts = parts.iter().map(|part| part.id).collect();
    }

    /// Queues the parts that were written after the file that is being read, which is at this position among them.
    fn follow_rename(&mut self, position: usize, parts: &[Part], files: Vec<Option<LogFile>>) {
        let renamed = &parts[position];
        let mut newer = Vec::new();
        for (other_position, (part, file)) in parts.iter().zip(files).enumerate() {
            if other_position != position && part.is_named_like(renamed) && !self.old_parts.contains(&part.id) {
                newer.push((other_position.abs_diff(position), file));
            }
        }

        // Some loggers count up and others down, but the next part is always the nearest.
        newer.sort_by_key(|(distance, _)| *distance);
        for (_, file) in newer {
            match file {
                Some(file) => self.newer_files.push_back(file),
                None => self.continuity = Continuity::Gap,
            }
        }
    }

    /// Queues the parts that were written before the log was first seen.
    fn follow_first_rotations(&mut self, parts: &[Part], files: Vec<Option<LogFile>>) {
        let log_name = self.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut earlier = Vec::new();
        // Of files that were created in the same instant, the one with the highest counter is usually the oldest.
        for (part, file) in parts.iter().zip(files).rev().filter(|(part, _)| !self.old_parts.contains(&part.id)) {
            match file {
                // A name like `app-2.log` may as well be that of another log.
                Some(file) if part.name.starts_with(&log_name) => earlier.push(file),
                _ => self.continuity = Continuity::Gap,
            }
        }
        earlier.sort_by_key(LogFile::creation_order);
        self.newer_files.extend(earlier);
    }

    /// Decides whether lines may be missing before a file whose predecessor was emptied, compressed or moved away.
    fn follow_replacement(&mut self, current: &LogFile, parts: &[Part]) {
        let new_parts = || parts.iter().filter(|part| !self.old_parts.contains(&part.id));
        let has_gap = match &self.file {
            // A program may empty its log when it starts.
            Some(file) if file.id == current.id => !self.first_bytes.is_empty(),
            // One compressed part is the file that is being read.
            _ => new_parts().any(|part| !part.is_compressed()) || new_parts().count() > 1,
        };
        if has_gap {
            self.continuity = Continuity::Gap;
        }
        self.file.take_if(|file| file.id == current.id);
    }

    /// Whether a file has the bytes that were read last, at the same place.
    fn continues_in(&self, file: &LogFile, disk: Option<&ServedDisk>) -> bool {
        let length = self.last_bytes.len() as u64;
        file.read(self.at - length, length, disk) == self.last_bytes
    }

    /// Whether a file has, or is about to get, the same lines as the one that is being read. Some programs rewrite their
    /// whole log.
    fn is_being_rewritten(&self, file: &LogFile, disk: Option<&ServedDisk>) -> bool {
        let is_unfinished = file.length(disk) < Some(self.at)
            && !self.first_bytes.is_empty()
            && self.first_bytes.starts_with(&file.read(0, self.first_bytes.len() as u64, disk));
        is_unfinished || self.at > 0 && self.continues_in(file, disk)
    }

    fn open_if_new(&self, part: &Part, disk: Option<&ServedDisk>) -> Option<LogFile> {
        if part.is_compressed() || self.old_parts.contains(&part.id) {
            return None;
        }
        self.location(disk).open_part(part)
    }

    fn location<'a>(&'a self, disk: Option<&'a ServedDisk>) -> Location<'a> {
        match (disk, &self.on_disk) {
            (Some(_), Some(path)) => Location { path, disk },
            _ => Location { path: &self.path, disk: None },
        }
    }
}
