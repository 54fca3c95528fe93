//! How changes become durable.
//!
//! On ext4, names and cuts are one journal, and a sync commits it up to the last change of that file. POSIX promises no order: a
//! name is durable once its directory is synced, and a cut once its file is.
//!
//! Since Linux 5.6, ext4 allocates new blocks as *unwritten*: they read as zeros, and a commit does not wait for their data. Marking
//! them as written is a change of its own, which may come only after the commit of the file's size and name.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::ops::Range;
use std::time::Duration;

use temblor_workloads::plan::Profile;

use super::names::bind;
use super::{Contents, Ino, Inode, Volume};

/// Linux commits the journal of ext4 after this time, and writes a file back after this one.
const COMMIT: Duration = Duration::from_secs(5);
const EXPIRE: Duration = Duration::from_secs(30);
/// It also commits a journal that is full: when it refers to so many bytes of rewritten files.
const REWRITTEN_MAX: u64 = 32 << 20;
/// How often it looks for such files.
const LOOK: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub number: u64,
    time: Duration,
    pub change: Change,
}

#[derive(Clone, Debug)]
pub(super) enum Change {
    /// In each directory, the name now leads to the inode, or to nothing.
    Names(Vec<(Ino, OsString, Option<Ino>)>),
    /// A file was cut to this size.
    Cut(Ino, u64),
    /// A file was written back with these contents. It has them on the disk once its new size is committed.
    Rewrite(Ino, Contents),
    /// The same into unwritten blocks. Its commit makes only the size durable, and adds [`Change::Written`] to the journal.
    Unwritten(Ino, Contents),
    /// The blocks of the entry with this number have got their data.
    Written(Ino, u64),
}

/// What a sync covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// `fdatasync`: what is needed to read the data.
    Data,
    /// `fsync`.
    All,
}

/// A piece of a write with `O_SYNC`, `O_DSYNC` or `RWF_DSYNC`.
#[derive(Clone, Debug)]
pub(super) struct SynchronousWrite {
    ino: Ino,
    bytes: Range<u64>,
    extent: Extent,
}

impl Volume {
    /// Notes that these bytes belong to a synchronous write. Its sync is part of the same system call, so no kill can prevent it.
    pub fn expect_sync(&mut self, ino: Ino, bytes: Range<u64>, extent: Extent) {
        self.synchronous.push(SynchronousWrite { ino, bytes, extent });
    }

    pub fn sync(&mut self, ino: Ino, extent: Extent) {
        self.synchronous.retain(|write| write.ino != ino);
        self.commit_for_sync(ino, extent);
        self.flush(ino);
    }

    /// The sync that ends a write with `O_SYNC`, `O_DSYNC` or `RWF_DSYNC`. It covers only the pages of that write.
    pub fn sync_range(&mut self, ino: Ino, bytes: &Range<u64>, extent: Extent) {
        self.synchronous
            .retain(|write| write.ino != ino || write.bytes.start < bytes.start || write.bytes.end > bytes.end);
        self.commit_for_sync(ino, extent);
        self.commit_cuts(ino);
        let Some(inode) = self.inodes.get_mut(&ino) else { return };
        inode.file.flush_range(bytes);
        if inode.file.is_flushed() {
            (inode.dirty_since, inode.is_emptied) = (None, false);
        }
    }

    fn commit_for_sync(&mut self, ino: Ino, extent: Extent) {
        let Ok(inode) = self.get(ino) else { return };
        match self.profile {
            profile if profile.is_ext4() && extent == Extent::Data && !inode.is_directory() => {
                self.commit_through(inode.grown)
            }
            profile if profile.is_ext4() => self.commit_through(inode.changed),
            _ if inode.is_directory() => self.commit_chosen(|entry| entry.change.names().any(|(of, _)| of == ino)),
            _ => {}
        }
    }

    /// Whether a sync of a file would have nothing to do.
    pub fn is_synced(&self, ino: Ino) -> bool {
        let is_committed = |changed| self.journal.front().is_none_or(|oldest| oldest.number > changed);
        self.get(ino).is_ok_and(|inode| inode.dirty_since.is_none() && is_committed(inode.changed))
    }

    /// Whether that holds for all files.
    pub fn is_clean(&self) -> bool {
        self.inodes.keys().all(|ino| self.is_synced(*ino))
    }

    /// `sync` and `syncfs`.
    pub fn sync_all(&mut self) {
        self.commit_through(u64::MAX);
        self.flush_all(|_| true);
    }

    /// A sync that fails, as on Linux: its pages count as clean, so a later sync writes nothing.
    pub fn fail_sync(&mut self, ino: Ino) {
        self.synchronous.retain(|write| write.ino != ino);
        self.commit_cuts(ino);
        self.inodes.entry(ino).and_modify(|inode| inode.file.drop_dirty());
    }

    /// ext4 writes a file back that was emptied, written anew and closed. That is no sync: the file is old until the next commit.
    pub fn close(&mut self, ino: Ino) {
        if self.profile.is_ext4() && self.get(ino).is_ok_and(|inode| inode.is_emptied) {
            self.start_writeback(ino);
        }
    }

    /// Begins to write a file back. Its present contents become durable through the journal.
    pub(super) fn start_writeback(&mut self, ino: Ino) {
        let Some(inode) = self.inodes.get_mut(&ino) else { return };
        let contents = inode.file.written_back();
        (inode.is_emptied, self.rewritten) = (false, self.rewritten + contents.size);
        let number = self.record(match self.profile {
            Profile::Ext4DioreadNolock => Change::Unwritten(ino, contents),
            _ => Change::Rewrite(ino, contents),
        });
        self.inodes.entry(ino).and_modify(|inode| inode.cut = number);
        if self.rewritten > REWRITTEN_MAX {
            self.commit_through(number);
        }
    }

    /// The node's processes have ended, but its machine runs on.
    pub fn unmount(&mut self) {
        for write in std::mem::take(&mut self.synchronous) {
            self.sync_range(write.ino, &write.bytes, write.extent);
        }

        for ino in Vec::from_iter(self.inodes.keys().copied()) {
            self.close(ino);
            self.inodes.entry(ino).and_modify(|inode| inode.file.evict());
            self.forget(ino, u64::MAX);
        }
    }

    /// Lets time pass, in which Linux writes old changes back.
    pub fn advance(&mut self, now: Duration) {
        self.now = now;
        if !self.profile.is_ext4() {
            return;
        }
        if self.journal.front().is_some_and(|oldest| now >= oldest.time + COMMIT) {
            self.commit_through(u64::MAX);
        }
        if now >= self.write_back_at {
            self.write_back_at = now + LOOK;
            self.flush_all(|since| now >= since + EXPIRE);
        }
    }

    /// Adds a change to the journal, and returns its number.
    pub(super) fn record(&mut self, change: Change) -> u64 {
        for ino in change.inodes() {
            self.inodes.entry(ino).and_modify(|inode| inode.references += 1);
        }
        self.latest += 1;
        self.journal.push_back(Entry { number: self.latest, time: self.now, change });
        self.latest
    }

    /// Makes the data of a file durable.
    pub(super) fn flush(&mut self, ino: Ino) {
        self.commit_cuts(ino);
        if let Some(inode) = self.inodes.get_mut(&ino) {
            inode.file.flush();
            (inode.dirty_since, inode.is_emptied) = (None, false);
        }
    }

    pub(super) fn commit_through(&mut self, number: u64) {
        while self.journal.front().is_some_and(|entry| entry.number <= number) {
            let entry = self.journal.pop_front().expect("it has a front");
            self.apply(&entry);
        }
    }

    /// Commits some changes, and with them the earlier ones of the same names or file. Directories move in their order, or
    /// two of them could end up within each other.
    pub(super) fn commit_chosen(&mut self, is_chosen: impl Fn(&Entry) -> bool) {
        let (mut names, mut files, mut chosen) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        let mut has_moved = false;
        for entry in std::mem::take(&mut self.journal).into_iter().rev() {
            let moves = self.moves_directory(&entry.change);
            let is_needed = match &entry.change {
                Change::Cut(ino, _) => files.contains(ino),
                _ if moves && has_moved => true,
                change => change.names().any(|(directory, name)| names.contains(&(directory, name.clone()))),
            };
            if !is_needed && !is_chosen(&entry) {
                self.journal.push_front(entry);
                continue;
            }
            names.extend(entry.change.names().map(|(directory, name)| (directory, name.clone())));
            if let Change::Cut(ino, _) = entry.change {
                files.insert(ino);
            }
            has_moved |= moves;
            chosen.push(entry);
        }
        chosen.iter().rev().for_each(|entry| self.apply(entry));
    }

    fn moves_directory(&self, change: &Change) -> bool {
        let Change::Names(names) = change else { return false };
        let is_directory = |ino: &Option<Ino>| ino.is_some_and(|ino| self.get(ino).is_ok_and(Inode::is_directory));
        matches!(&names[..], [(to, _, one), (from, _, other)] if to != from && (is_directory(one) || is_directory(other)))
    }

    fn flush_all(&mut self, is_due: impl Fn(Duration) -> bool) {
        let due = self.inodes.iter().filter(|(_, inode)| inode.dirty_since.is_some_and(&is_due));
        Vec::from_iter(due.map(|(ino, _)| *ino)).into_iter().for_each(|ino| self.flush(ino));
    }

    fn commit_cuts(&mut self, ino: Ino) {
        match (self.inodes.get_mut(&ino).map_or(0, |inode| std::mem::take(&mut inode.cut)), self.profile) {
            (0, _) => {}
            (number, profile) if profile.is_ext4() => self.commit_through(number),
            (number, _) => self.commit_chosen(|entry| entry.number == number),
        }
    }

    fn apply(&mut self, Entry { number, change, .. }: &Entry) {
        let mut released: Vec<Ino> = change.inodes().collect();
        match change {
            Change::Cut(ino, size) => drop(self.inodes.entry(*ino).and_modify(|inode| inode.file.commit_cut(*size))),
            Change::Rewrite(ino, contents) => {
                self.rewritten -= contents.size;
                self.inodes.entry(*ino).and_modify(|inode| inode.file.commit_rewrite(contents));
            }
            Change::Unwritten(ino, contents) => {
                self.rewritten -= contents.size;
                self.inodes.entry(*ino).and_modify(|inode| inode.file.commit_unwritten(*number, contents));
                self.record(Change::Written(*ino, *number));
            }
            Change::Written(ino, unwritten) => {
                self.inodes.entry(*ino).and_modify(|inode| inode.file.commit_written(*unwritten));
            }
            Change::Names(names) => {
                for (directory, name, ino) in names {
                    if let Some(inode) = ino.and_then(|ino| self.inodes.get_mut(&ino)) {
                        inode.references += 1;
                    }
                    let directory = self.inodes.get_mut(directory).expect("the journal refers to it");
                    released.extend(bind(&mut directory.durable_entries, name, *ino));
                }
            }
        }
        for ino in released {
            self.inodes.entry(ino).and_modify(|inode| inode.references -= 1);
            self.collect(ino);
        }
    }
}

impl Change {
    fn names(&self) -> impl Iterator<Item = (Ino, &OsString)> {
        let names = if let Change::Names(names) = self { &names[..] } else { &[] };
        names.iter().map(|(directory, name, _)| (*directory, name))
    }

    /// The inodes that have to exist until it is committed.
    fn inodes(&self) -> impl Iterator<Item = Ino> {
        let (names, file) = match self {
            Change::Names(names) => (&names[..], None),
            Change::Cut(ino, _) | Change::Rewrite(ino, _) | Change::Unwritten(ino, _) | Change::Written(ino, _) => {
                (&[][..], Some(*ino))
            }
        };
        names.iter().flat_map(|(directory, _, ino)| [Some(*directory), *ino]).chain([file]).flatten()
    }
}
