//! Follows a log while it grows. A program's own file may be on a served disk, and may be emptied, rotated or written anew.

use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::PathBuf;

use crate::host::files::open_regular;
use crate::testbed::disk::served::ServedDisk;

/// So many bytes show whether a file is still the same.
const MARK: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Tail {
    pub path: PathBuf,
    /// The same below the data directory, if it is the program's own file.
    pub on_disk: Option<PathBuf>,
    /// The position of the reading, in bytes, and the bytes before it.
    pub at: u64,
    mark: Vec<u8>,
    /// The first bytes that this start of the program wrote.
    head: Vec<u8>,
}

impl Tail {
    /// Begins at the present end.
    pub fn new(path: PathBuf) -> Self {
        let mut tail = Self { path, ..Self::default() };
        tail.skip(None);
        tail
    }

    /// Goes to the present end.
    pub fn skip(&mut self, disk: Option<&ServedDisk>) {
        self.at = self.length(disk);
        let from = self.at.saturating_sub(MARK as u64);
        (self.mark, self.head) = (self.read(from, self.at - from, disk), Vec::new());
    }

    /// The number of lines before the position of the reading.
    pub fn count_lines(&self, disk: Option<&ServedDisk>) -> u64 {
        const PIECE: u64 = 1 << 20;
        let pieces = (0..self.at).step_by(PIECE as usize).map(|from| self.read(from, PIECE.min(self.at - from), disk));
        pieces.map(|piece| memchr::memchr_iter(b'\n', &piece).count() as u64).sum()
    }

    pub fn length(&self, disk: Option<&ServedDisk>) -> u64 {
        match disk.zip(self.on_disk.as_ref()) {
            Some((disk, path)) => disk.read(path, 0, 0).map_or(0, |(length, _)| length),
            None => self.path.metadata().map_or(0, |facts| facts.len()),
        }
    }

    pub fn read(&self, from: u64, most: u64, disk: Option<&ServedDisk>) -> Vec<u8> {
        if let Some((disk, path)) = disk.zip(self.on_disk.as_ref()) {
            return disk.read(path, from, most).unwrap_or_default().1;
        }
        let mut bytes = Vec::new();
        // A log that can't be read shows nothing, which the verdict says.
        let _ = open_regular(&self.path).and_then(|mut file| {
            file.seek(SeekFrom::Start(from)).and_then(|_| file.take(most).read_to_end(&mut bytes))
        });
        bytes
    }

    pub fn advance(&mut self, bytes: &[u8]) {
        self.at += bytes.len() as u64;
        self.head.extend(bytes.iter().take(MARK - self.head.len()));
        self.mark.extend(&bytes[bytes.len().saturating_sub(MARK)..]);
        self.mark.drain(..self.mark.len().saturating_sub(MARK));
    }

    /// Goes back to the beginning if the file is another one now. Returns whether lines of the running program may be lost.
    pub fn follow_replacement(&mut self, disk: Option<&ServedDisk>) -> bool {
        let length = self.mark.len() as u64;
        if self.on_disk.is_none() || self.read(self.at - length, length, disk) == self.mark {
            return false;
        }
        // Some programs write all their lines again and again.
        let has_read = !self.head.is_empty();
        if has_read && self.head.starts_with(&self.read(0, self.head.len() as u64, disk)) {
            return false;
        }
        (self.at, self.mark, self.head) = Default::default();
        has_read
    }
}
