//! Opens a log and its rotated parts, on the host or on a disk that temblor serves.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use std::time::SystemTime;

use crate::host::files::open_regular;
use crate::testbed::disk::served::ServedDisk;

/// The endings of the parts that a logger has compressed.
const COMPRESSED: [&str; 5] = [".gz", ".zip", ".zst", ".xz", ".bz2"];

/// Where a log is: at a path on the host, or at one on a served disk.
#[derive(Clone, Copy)]
pub(super) struct Location<'a> {
    pub path: &'a Path,
    pub disk: Option<&'a ServedDisk>,
}

/// An open file. It stays the same one when it is renamed.
#[derive(Debug)]
pub(super) struct LogFile {
    pub id: FileId,
    /// `None` on a served disk, which is read by inode.
    on_host: Option<File>,
}

/// What identifies a file. The host may give the number of a deleted inode to a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileId {
    inode: u64,
    created: Option<SystemTime>,
}

/// A file next to a log, whose name only adds a counter or a date to that of the log.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub name: String,
    pub id: FileId,
}

impl Location<'_> {
    pub(super) fn open(self) -> Option<LogFile> {
        let Some(disk) = self.disk else {
            let file = open_regular(self.path).ok()?;
            return Some(LogFile { id: FileId::of(&file.metadata().ok()?), on_host: Some(file) });
        };
        Some(LogFile { id: FileId { inode: disk.find(self.path)?, created: None }, on_host: None })
    }

    /// The file that is here now.
    pub(super) fn id(self) -> Option<FileId> {
        match self.disk {
            Some(_) => self.open().map(|file| file.id),
            None => self.path.metadata().ok().map(|metadata| FileId::of(&metadata)),
        }
    }

    /// Opens a part of this log, unless it has been renamed again.
    pub(super) fn open_part(self, part: &Part) -> Option<LogFile> {
        let path = &self.path.with_file_name(&part.name);
        Location { path, disk: self.disk }.open().filter(|file| file.id == part.id)
    }

    /// The parts of this log, in the order of their counters or dates.
    pub(super) fn parts(self) -> Vec<Part> {
        let folder = self.path.parent().unwrap_or(self.path);
        let names = match self.disk {
            Some(disk) => disk.find(folder).map(|inode| disk.names_in(inode)).unwrap_or_default(),
            None => fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.file_name()).collect(),
        };

        let mut parts = Vec::new();
        for name in names.into_iter().filter_map(|name| name.into_string().ok()).filter(|name| self.has_part(name)) {
            let id = Location { path: &folder.join(&name), disk: self.disk }.id();
            parts.extend(id.map(|id| Part { name, id }));
        }
        parts.sort_by_cached_key(Part::numbers);
        parts
    }

    /// Whether this is the name of a part, such as `app.log.1`, `app.log.2.gz` or `app-2027-01-09.3.log`.
    fn has_part(self, name: &str) -> bool {
        let stem = self.path.file_stem().unwrap_or_default().to_string_lossy();
        let extension = self.path.extension().unwrap_or_default().to_string_lossy();
        let name = COMPRESSED.iter().find_map(|ending| name.strip_suffix(ending)).unwrap_or(name);
        let Some(rest) = name.strip_prefix(&*stem) else { return false };

        let stamp = rest.replacen(&*extension, "", 1);
        stamp.contains(|c: char| c.is_ascii_digit())
            && stamp.chars().all(|c| c.is_ascii_digit() || ".-_:TZ".contains(c))
    }
}

impl LogFile {
    /// A key that sorts older files first. A served disk numbers its inodes in order.
    pub(super) fn creation_order(&self) -> (Option<SystemTime>, u64) {
        (self.id.created, if self.on_host.is_some() { 0 } else { self.id.inode })
    }

    /// The file's length in bytes; `None` if it is gone.
    pub(super) fn length(&self, disk: Option<&ServedDisk>) -> Option<u64> {
        match &self.on_host {
            Some(file) => file.metadata().ok().map(|metadata| metadata.len()),
            None => disk?.read(self.id.inode, 0, 0).map(|(length, _)| length),
        }
    }

    /// Up to `bytes_max` bytes at the offset `from`. What can't be read counts as empty.
    pub(super) fn read(&self, from: u64, bytes_max: u64, disk: Option<&ServedDisk>) -> Vec<u8> {
        let Some(file) = &self.on_host else {
            return disk.and_then(|disk| disk.read(self.id.inode, from, bytes_max)).unwrap_or_default().1;
        };
        let mut bytes = vec![0; self.length(disk).unwrap_or(0).saturating_sub(from).min(bytes_max) as usize];
        let count = file.read_at(&mut bytes, from).unwrap_or(0);
        bytes.truncate(count);
        bytes
    }
}

impl FileId {
    fn of(metadata: &fs::Metadata) -> Self {
        Self { inode: metadata.ino(), created: metadata.created().ok() }
    }
}

impl Part {
    pub(super) fn is_compressed(&self) -> bool {
        COMPRESSED.iter().any(|ending| self.name.ends_with(ending))
    }

    /// Whether two names differ only in their digits.
    pub(super) fn is_named_like(&self, other: &Self) -> bool {
        let form = |part: &Self| part.name.replace(|c: char| c.is_ascii_digit(), "");
        form(self) == form(other)
    }

    fn numbers(&self) -> Vec<u64> {
        self.name.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok()).collect()
    }
}
