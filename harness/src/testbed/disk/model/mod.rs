//! A file system in memory that knows what is durable. Nothing here knows FUSE or a clock.
//!
//! Every file and directory has two versions: the live one that programs see, and the durable one that any power
//! failure leaves. Names and truncations become durable through the [`journal`], and data page by page.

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

use contents::PageCounter;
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
/// The memory for a page with its entries in two maps, and for an inode, a name or an entry of the journal, in bytes.
const PAGE_COST: u64 = PAGE + 128;
const ITEM_COST: u64 = 512;
/// The memory for a page that a copy shares, which only needs the entries in the maps.
const MAP_ENTRY_COST: u64 = 64;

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
    last_change: u64,
    /// The number of live names.
    names: u64,
    /// The size of the rewritten files in the journal, in bytes.
    rewritten_bytes: u64,
    page_counter: PageCounter,
    /// The time since the disk was made.
    now: Duration,
    /// When to next look for old data to write back.
    write_back_at: Duration,
    /// The pages that are left while the disk is nearly full.
    pub room: Option<u64>,
    /// The file that was last refused for lack of space.
    pub refused: Option<Ino>,
}

#[derive(Clone, Debug)]
pub(crate) struct Inode {
    /// The type and the permissions, which are always durable.
    pub mode: u32,
    pub modified: SystemTime,
    /// When the inode last changed in any way, which no program can set.
    pub ctime: SystemTime,
    /// The target of a symbolic link.
    pub target: OsString,
    pub file: File,
    /// The names in a directory.
    pub entries: BTreeMap<OsString, Ino>,
    /// The names in a directory that survive any power failure.
    durable_entries: BTreeMap<OsString, Ino>,
    /// The directory and the name that the inode got last.
    last_name: (Ino, OsString),
    pub links: u32,
    /// The number of durable names and journal entries that refer to the inode, and so keep it alive.
    references: u32,
    /// The kernel's references to the inode: its FUSE lookups that it has not forgotten yet.
    lookups: u64,
    /// The number of the inode's latest change of any kind. A sync on ext4 commits the journal up to there.
    last_change: u64,
    /// The number of the latest change of its size or of its set of pages.
    last_resize: u64,
    /// The number of its latest truncation or rewrite that is not committed, or 0.
    last_truncation: u64,
    /// The number of its latest write.
    pub written: u64,
    /// The volume's time of the inode's first change that has not been written back.
    dirty_since: Option<Duration>,
    /// Whether the file was truncated to nothing since its last sync.
    is_emptied: bool,
}

impl Volume {
    pub(super) fn new(profile: Profile) -> Self {
        Self {
            profile,
            inodes: [(ROOT, Inode { links: 1, ..Inode::new(S_IFDIR | 0o755, 0) })].into(),
            journal: VecDeque::new(),
            synchronous: Vec::new(),
            last_change: ROOT,
            names: 0,
            rewritten_bytes: 0,
            page_counter: PageCounter::default(),
            now: Duration::ZERO,
            write_back_at: Duration::ZERO,
            room: None,
            refused: None,
        }
    }

    /// Removes everything.
    pub(super) fn clear(&mut self) {
        *self = Self { now: self.now, room: self.room, ..Self::new(self.profile) };
    }

    /// The memory that the volume takes, in bytes.
    pub(super) fn memory(&self) -> u64 {
        self.page_counter.pages() * PAGE_COST
            + (self.inodes.len() as u64 + self.journal.len() as u64 + self.names) * ITEM_COST
    }

    /// A copy with its own count of memory, which begins without the pages that both share.
    pub(crate) fn independent_copy(&self) -> Self {
        Self { page_counter: PageCounter::default(), ..self.clone() }
    }

    /// The memory that a copy takes beside its pages, in bytes, if this file changes next.
    pub(crate) fn cost_of_copy(&self, ino: Option<Ino>) -> u64 {
        let pages = ino.and_then(|ino| self.get(ino).ok()).map_or(0, |inode| inode.file.live.count());
        pages * MAP_ENTRY_COST + (self.inodes.len() as u64 + self.journal.len() as u64 + self.names) * ITEM_COST
    }

    /// The time since the volume was made.
    pub(crate) fn age(&self) -> Duration {
        self.now
    }

    /// Whether some of these bytes of a file take no room yet.
    pub(crate) fn needs_room(&self, ino: Ino, bytes: &Range<u64>) -> bool {
        let pages = bytes.start / PAGE..bytes.end.div_ceil(PAGE);
        self.get(ino).is_ok_and(|inode| inode.file.blocks_in(pages.clone()) < pages.end - pages.start)
    }

    /// The room that is left, in pages.
    pub(crate) fn free(&self) -> u64 {
        self.room.unwrap_or_else(|| CAPACITY.saturating_sub(self.inodes.values().map(|inode| inode.file.blocks).sum()))
    }

    pub(super) fn get(&self, ino: Ino) -> Result<&Inode> {
        self.inodes.get(&ino).ok_or(Errno::ENOENT)
    }

    /// The number of the latest change.
    pub(crate) fn latest_change(&self) -> u64 {
        self.last_change
    }

    pub(crate) fn has_changed_since(&self, ino: Ino, number: u64) -> bool {
        self.get(ino).is_ok_and(|inode| inode.last_change > number)
    }

    /// Returns an inode for a change, and gives that change the next number.
    pub(crate) fn touch(&mut self, ino: Ino) -> Result<&mut Inode> {
        self.last_change += 1;
        let inode = self.inodes.get_mut(&ino).ok_or(Errno::ENOENT)?;
        inode.last_change = self.last_change;
        inode.ctime = SystemTime::now();
        Ok(inode)
    }

    /// Writes to a file. Returns how many bytes there was room for.
    pub(super) fn write(&mut self, ino: Ino, offset: u64, bytes: &[u8]) -> Result<usize> {
        check_size(offset, bytes.len() as u64)?;
        let room = self.room.unwrap_or(u64::MAX);
        let mut written = 0;
        self.modify(ino, |file, page_counter| {
            let (count, has_grown) = file.write(offset, bytes, room, page_counter);
            written = count;
            has_grown
        })?;
        self.touch(ino)?.written = self.last_change + 1;
        if written < bytes.len() {
            self.refused = Some(ino);
        }
        if written == 0 && !bytes.is_empty() { Err(Errno::ENOSPC) } else { Ok(written) }
    }

    /// Writes a page of a mapped file, even on a full disk. A real disk would have refused it at the page fault, and an
    /// error can't reach the program now.
    pub(crate) fn write_mapped(&mut self, ino: Ino, offset: u64, bytes: &[u8]) -> Result<usize> {
        let room = self.room.take();
        let written = self.write(ino, offset, bytes);
        self.room = room;
        written
    }

    pub(super) fn truncate(&mut self, ino: Ino, size: u64) -> Result<()> {
        check_size(size, 0)?;
        if size >= self.get(ino)?.file.live.size {
            return self.modify(ino, |file, _| file.extend_explicitly(size));
        }
        let number = self.record(Change::Truncate(ino, size));
        let inode = self.touch(ino)?;
        inode.last_truncation = number;
        inode.is_emptied |= size == 0;
        self.modify(ino, |file, _| {
            file.truncate(size);
            true
        })
    }

    /// Reserves room for these bytes, so that a full disk can't refuse them later.
    pub(crate) fn reserve(&mut self, ino: Ino, bytes: Range<u64>) -> Result<()> {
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

    pub(crate) fn punch(&mut self, ino: Ino, bytes: Range<u64>) -> Result<()> {
        self.modify(ino, |file, page_counter| {
            file.punch(bytes, page_counter);
            true
        })
    }

    pub(crate) fn zero(&mut self, ino: Ino, bytes: Range<u64>) -> Result<()> {
        self.modify(ino, |file, page_counter| {
            file.zero(bytes, page_counter);
            true
        })
    }

    /// Changes each file's mtime by 1 ns, which makes the kernel drop its cached pages.
    pub(crate) fn invalidate_caches(&mut self) {
        self.inodes.values_mut().for_each(|inode| inode.modified += Duration::from_nanos(1));
    }

    /// Changes a file. `change` returns whether its size or its set of pages has changed.
    fn modify(&mut self, ino: Ino, change: impl FnOnce(&mut File, &PageCounter) -> bool) -> Result<()> {
        let now = self.now;
        let page_counter = self.page_counter.clone();
        let inode = self.touch(ino)?;
        let blocks_before = inode.file.blocks;
        if change(&mut inode.file, &page_counter) {
            inode.last_resize = inode.last_change;
        }
        inode.modified = inode.ctime;
        inode.dirty_since.get_or_insert(now);
        let blocks_after = inode.file.blocks;
        self.room = self.room.map(|room| (room + blocks_before).saturating_sub(blocks_after));
        Ok(())
    }
}

impl Inode {
    fn new(mode: u32, number: u64) -> Self {
        Self {
            mode,
            modified: SystemTime::now(),
            ctime: SystemTime::now(),
            target: OsString::new(),
            file: File::default(),
            entries: BTreeMap::new(),
            durable_entries: BTreeMap::new(),
            last_name: (ROOT, OsString::new()),
            links: 0,
            references: 0,
            lookups: 0,
            last_change: number,
            last_resize: number,
            last_truncation: 0,
            written: 0,
            dirty_since: None,
            is_emptied: false,
        }
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.mode & S_IFMT == S_IFDIR
    }

    pub(super) fn is_file(&self) -> bool {
        self.mode & S_IFMT == S_IFREG
    }
}

fn check_size(offset: u64, length: u64) -> Result<()> {
    if offset.saturating_add(length) > SIZE_MAX { Err(Errno::EFBIG) } else { Ok(()) }
}
