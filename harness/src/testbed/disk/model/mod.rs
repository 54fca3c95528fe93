//! A file system in memory that knows what is durable. Nothing here knows FUSE or a clock.
//!
//! Every file and directory exists twice: as programs see it, and as a power failure leaves it at the least. Names and cuts become
//! durable through the [`journal`], data page by page.

mod contents;
mod digest;
mod file;
mod journal;
mod names;
mod power;
mod ranges;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsString;
use std::ops::Range;
use std::time::{Duration, SystemTime};

use nix::errno::Errno;
use nix::libc::{S_IFDIR, S_IFMT, S_IFREG};
use temblor_workloads::plan::Profile;

use contents::Meter;
pub(crate) use contents::{Contents, PAGE};
pub(crate) use digest::{Digest, Footprint};
use file::File;
pub(crate) use journal::Extent;
use journal::{Change, Entry, SynchronousWrite};
pub(crate) use names::Replace;
pub(crate) use power::Tear;

/// The number of an inode. None is used twice.
pub(crate) type Ino = u64;
pub(crate) type Result<T> = std::result::Result<T, Errno>;

pub(crate) const ROOT: Ino = 1;
/// The size of the disk as programs see it, in pages: 256 GiB. Only what is written takes memory.
pub(crate) const CAPACITY: u64 = 1 << 26;
/// The largest size of a file, as on ext4.
const SIZE_MAX: u64 = 1 << 44;
/// The memory for a page with its place in two maps, and for an inode, a name or an entry of the journal, in bytes.
const PAGE_COST: u64 = PAGE + 128;
const ITEM_COST: u64 = 512;
/// The same for a page of a copy, which has only the places.
const PLACE_COST: u64 = 64;

/// The file system of one node.
#[derive(Clone, Debug)]
pub(crate) struct Volume {
    profile: Profile,
    inodes: BTreeMap<Ino, Inode>,
    /// The changes that are not durable yet, the oldest first.
    journal: VecDeque<Entry>,
    /// The synchronous writes whose sync has yet to come.
    synchronous: Vec<SynchronousWrite>,
    /// The number of the latest change of any kind, which also numbers new inodes.
    latest: u64,
    names: u64,
    /// The size of the rewritten files in the journal, in bytes.
    rewritten: u64,
    meter: Meter,
    /// The time since the disk was made, and that of the next look for old data.
    now: Duration,
    write_back_at: Duration,
    /// The pages that are left while the disk is nearly full.
    pub room: Option<u64>,
    /// The file that was last refused for lack of room.
    pub refused: Option<Ino>,
}

#[derive(Clone, Debug)]
pub(crate) struct Inode {
    /// Its type and its permissions, which are always durable.
    pub mode: u32,
    pub modified: SystemTime,
    /// When anything of it changed last, which no program can set.
    pub touched: SystemTime,
    /// The target of a symbolic link.
    pub target: OsString,
    pub file: File,
    /// The names in a directory.
    pub entries: BTreeMap<OsString, Ino>,
    durable_entries: BTreeMap<OsString, Ino>,
    /// Its latest name.
    place: (Ino, OsString),
    pub links: u32,
    /// The durable names and entries of the journal that lead to it.
    references: u32,
    /// How often the kernel has been told of it, and has not forgotten.
    lookups: u64,
    /// The number of its latest change; of the latest one of its size or pages; of its latest cut or rewrite; and of its latest write.
    changed: u64,
    grown: u64,
    cut: u64,
    pub written: u64,
    dirty_since: Option<Duration>,
    /// Whether it was emptied since its last sync.
    is_emptied: bool,
}

impl Volume {
    pub fn new(profile: Profile) -> Self {
        Self {
            profile,
            inodes: [(ROOT, Inode { links: 1, ..Inode::new(S_IFDIR | 0o755, 0) })].into(),
            journal: VecDeque::new(),
            synchronous: Vec::new(),
            latest: ROOT,
            names: 0,
            rewritten: 0,
            meter: Meter::default(),
            now: Duration::ZERO,
            write_back_at: Duration::ZERO,
            room: None,
            refused: None,
        }
    }

    /// Removes everything.
    pub fn clear(&mut self) {
        *self = Self { now: self.now, room: self.room, ..Self::new(self.profile) };
    }

    /// The memory that it takes, in bytes.
    pub fn memory(&self) -> u64 {
        self.meter.pages() * PAGE_COST + (self.inodes.len() as u64 + self.journal.len() as u64 + self.names) * ITEM_COST
    }

    /// A copy with its own count of memory, which begins without the pages that both share.
    pub fn apart(&self) -> Self {
        Self { meter: Meter::default(), ..self.clone() }
    }

    /// The memory that a copy takes beside its pages, in bytes, if this file changes next.
    pub fn cost_of_copy(&self, ino: Option<Ino>) -> u64 {
        let pages = ino.and_then(|ino| self.get(ino).ok()).map_or(0, |inode| inode.file.live.count());
        pages * PLACE_COST + (self.inodes.len() as u64 + self.journal.len() as u64 + self.names) * ITEM_COST
    }

    /// The time since it was made.
    pub fn age(&self) -> Duration {
        self.now
    }

    /// Whether some of these bytes of a file take no room yet.
    pub fn needs_room(&self, ino: Ino, bytes: &Range<u64>) -> bool {
        let pages = bytes.start / PAGE..bytes.end.div_ceil(PAGE);
        self.get(ino).is_ok_and(|inode| inode.file.blocks_in(pages.clone()) < pages.end - pages.start)
    }

    /// The room that is left, in pages.
    pub fn free(&self) -> u64 {
        self.room.unwrap_or_else(|| CAPACITY.saturating_sub(self.inodes.values().map(|inode| inode.file.blocks).sum()))
    }

    pub fn get(&self, ino: Ino) -> Result<&Inode> {
        self.inodes.get(&ino).ok_or(Errno::ENOENT)
    }

    /// The number of the latest change.
    pub fn latest_change(&self) -> u64 {
        self.latest
    }

    pub fn has_changed_since(&self, ino: Ino, number: u64) -> bool {
        self.get(ino).is_ok_and(|inode| inode.changed > number)
    }

    /// An inode that is about to change.
    pub fn touch(&mut self, ino: Ino) -> Result<&mut Inode> {
        self.latest += 1;
        let inode = self.inodes.get_mut(&ino).ok_or(Errno::ENOENT)?;
        (inode.changed, inode.touched) = (self.latest, SystemTime::now());
        Ok(inode)
    }

    /// Returns how many bytes it had room for.
    pub fn write(&mut self, ino: Ino, from: u64, bytes: &[u8]) -> Result<usize> {
        check_size(from, bytes.len() as u64)?;
        let (room, mut written) = (self.room.unwrap_or(u64::MAX), 0);
        self.modify(ino, |file, meter| {
            let (count, has_grown) = file.write(from, bytes, room, meter);
            written = count;
            has_grown
        })?;
        self.touch(ino)?.written = self.latest + 1;
        if written < bytes.len() {
            self.refused = Some(ino);
        }
        if written == 0 && !bytes.is_empty() { Err(Errno::ENOSPC) } else { Ok(written) }
    }

    /// The same for a page of a mapped file. A real disk would have refused it much earlier, so now it has to fit.
    pub fn write_mapped(&mut self, ino: Ino, from: u64, bytes: &[u8]) -> Result<usize> {
        let room = self.room.take();
        let written = self.write(ino, from, bytes);
        self.room = room;
        written
    }

    pub fn truncate(&mut self, ino: Ino, size: u64) -> Result<()> {
        check_size(size, 0)?;
        if size >= self.get(ino)?.file.live.size {
            return self.modify(ino, |file, _| file.extend_explicitly(size));
        }
        let number = self.record(Change::Cut(ino, size));
        let inode = self.touch(ino)?;
        (inode.cut, inode.is_emptied) = (number, inode.is_emptied || size == 0);
        self.modify(ino, |file, _| {
            file.cut(size);
            true
        })
    }

    /// Reserves room for these bytes, so that a full disk can't refuse them later.
    pub fn reserve(&mut self, ino: Ino, bytes: Range<u64>) -> Result<()> {
        check_size(bytes.end, 0)?;
        let pages = bytes.start / PAGE..bytes.end.div_ceil(PAGE);
        if pages.end - pages.start - self.get(ino)?.file.blocks_in(pages.clone()) > self.free() {
            self.refused = Some(ino);
            return Err(Errno::ENOSPC);
        }
        self.modify(ino, |file, _| {
            file.reserve(pages);
            true
        })
    }

    pub fn punch(&mut self, ino: Ino, bytes: Range<u64>) -> Result<()> {
        self.modify(ino, |file, meter| {
            file.punch(bytes, meter);
            true
        })
    }

    pub fn zero(&mut self, ino: Ino, bytes: Range<u64>) -> Result<()> {
        self.modify(ino, |file, meter| {
            file.zero(bytes, meter);
            true
        })
    }

    /// Makes a kernel that checks the times of files drop what it has cached of them.
    pub fn outdate_caches(&mut self) {
        self.inodes.values_mut().for_each(|inode| inode.modified += Duration::from_nanos(1));
    }

    /// Changes a file. `change` returns whether its size or its set of pages has changed.
    fn modify(&mut self, ino: Ino, change: impl FnOnce(&mut File, &Meter) -> bool) -> Result<()> {
        let (now, meter) = (self.now, self.meter.clone());
        let inode = self.touch(ino)?;
        let before = inode.file.blocks;
        if change(&mut inode.file, &meter) {
            inode.grown = inode.changed;
        }
        inode.modified = inode.touched;
        inode.dirty_since.get_or_insert(now);
        let after = inode.file.blocks;
        self.room = self.room.map(|room| (room + before).saturating_sub(after));
        Ok(())
    }
}

impl Inode {
    fn new(mode: u32, number: u64) -> Self {
        Self {
            mode,
            modified: SystemTime::now(),
            touched: SystemTime::now(),
            target: OsString::new(),
            file: File::default(),
            entries: BTreeMap::new(),
            durable_entries: BTreeMap::new(),
            place: (ROOT, OsString::new()),
            links: 0,
            references: 0,
            lookups: 0,
            changed: number,
            grown: number,
            cut: 0,
            written: 0,
            dirty_since: None,
            is_emptied: false,
        }
    }

    pub fn is_directory(&self) -> bool {
        self.mode & S_IFMT == S_IFDIR
    }

    pub fn is_file(&self) -> bool {
        self.mode & S_IFMT == S_IFREG
    }
}

fn check_size(from: u64, length: u64) -> Result<()> {
    if from.saturating_add(length) > SIZE_MAX { Err(Errno::EFBIG) } else { Ok(()) }
}
