//! Follows a growing log, like `tail -F`, so that `log_watch.rs` can match its new lines.
//!
//! The log is either output that temblor captures, or a file that the program writes itself. Such a file may be on a
//! disk that temblor serves, and is then read through the `disk` argument. It may also be emptied, rotated or
//! rewritten.

use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::PathBuf;

use crate::host::files::open_regular;
use crate::testbed::disk::served::ServedDisk;

/// How many bytes are compared to decide whether a file is still the same one.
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
    /// The last bytes before the read position, up to [`FINGERPRINT_BYTES`].
    last_bytes: Vec<u8>,
    /// The first bytes that the program wrote since it last started, up to [`FINGERPRINT_BYTES`].
    first_bytes: Vec<u8>,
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

    /// The log's current length in bytes; 0 if it can't be read.
    pub(crate) fn length(&self, disk: Option<&ServedDisk>) -> u64 {
        match disk.zip(self.on_disk.as_ref()) {
            Some((disk, path)) => disk.read(path, 0, 0).map_or(0, |(length, _)| length),
            None => self.path.metadata().map_or(0, |metadata| metadata.len()),
        }
    }

    /// Reads up to `bytes_max` bytes at offset `from`, without moving the read position.
    pub(super) fn read(&self, from: u64, bytes_max: u64, disk: Option<&ServedDisk>) -> Vec<u8> {
        if let Some((disk, path)) = disk.zip(self.on_disk.as_ref()) {
            return disk.read(path, from, bytes_max).unwrap_or_default().1;
        }
        let mut bytes = Vec::new();
        // An unreadable log counts as empty. The verdict reports that the log showed nothing.
        let _ = open_regular(&self.path).and_then(|mut file| {
            file.seek(SeekFrom::Start(from)).and_then(|_| file.take(bytes_max).read_to_end(&mut bytes))
        });
        bytes
    }

    /// Moves the read position past `bytes`, which the caller has just read there.
    pub(crate) fn advance(&mut self, bytes: &[u8]) {
        self.at += bytes.len() as u64;
        self.first_bytes.extend(bytes.iter().take(FINGERPRINT_BYTES - self.first_bytes.len()));
        self.last_bytes.extend(&bytes[bytes.len().saturating_sub(FINGERPRINT_BYTES)..]);
        self.last_bytes.drain(..self.last_bytes.len().saturating_sub(FINGERPRINT_BYTES));
    }

    /// Rewinds to the start if the file has been replaced. Returns whether lines of the running program may be lost.
    pub(crate) fn follow_replacement(&mut self, disk: Option<&ServedDisk>) -> bool {
        let length = self.last_bytes.len() as u64;
        if self.on_disk.is_none() || self.read(self.at - length, length, disk) == self.last_bytes {
            return false;
        }
        // Some programs rewrite the whole file with the same lines, which is not a replacement.
        let has_read = !self.first_bytes.is_empty();
        if has_read && self.first_bytes.starts_with(&self.read(0, self.first_bytes.len() as u64, disk)) {
            return false;
        }
        self.at = 0;
        self.last_bytes.clear();
        self.first_bytes.clear();
        has_read
    }
}
