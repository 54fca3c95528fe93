//! Decides when the changes to a simulated file system, a [`Volume`], become durable.
//!
//! Changes of names, and truncations that shrink a file, wait in a numbered journal until they are committed. Written
//! data waits until it is flushed. The volume's [`Profile`] selects the rules:
//!
//! - On ext4 the journal is committed in order, and a sync commits it up to the last change of that file.
//! - POSIX promises no order: a name is durable once its directory is synced, and a truncation once its file is.
//!
//! Since Linux 5.6 (`Ext4DioreadNolock`), ext4 allocates new blocks as unwritten extents: they read as zeros, and a
//! commit does not wait for their data. Marking them as written is a change of its own, which may come only after the
//! commit of the file's size and name.
//!
//! The served disk calls these methods for each sync and close, and as time passes. They work on the volume's `journal`
//! and on the durable half of each inode, which is what survives a power failure.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::ops::Range;
use std::time::Duration;

use temblor_workloads::plan::Profile;

use super::names::bind;
use super::{Contents, Ino, Inode, Volume};

/// Linux commits the journal of ext4 once its oldest entry has this age.
const COMMIT_AGE: Duration = Duration::from_secs(5);
/// Linux writes a file back once it has been dirty for this long.
const DIRTY_AGE_MAX: Duration = Duration::from_secs(30);
/// The journal counts as full, and is committed, when it refers to more bytes of rewritten files than this.
const REWRITTEN_MAX: u64 = 32 << 20;
/// How often Linux looks for files that have been dirty for too long.
const WRITEBACK_INTERVAL: Duration = Duration::from_millis(500);

/// A change that is not durable yet, with its position among all changes and the volume's time when it was made.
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
    /// A file was truncated to this size.
    Truncate(Ino, u64),
    /// A file was written back with these contents. It has them on the disk once its new size is committed.
    Rewrite(Ino, Contents),
    /// A file was written back into unwritten blocks. The commit makes only the size durable, and adds
    /// [`Change::Written`] to the journal.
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
    /// Records that these bytes belong to a synchronous write. Its sync is part of the same system call, so no kill can
    /// prevent it.
    pub(crate) fn expect_sync(&mut self, ino: Ino, bytes: Range<u64>, extent: Extent) {
        self.synchronous.push(SynchronousWrite { ino, bytes, extent });
    }

    /// Performs `fsync` or `fdatasync` on a file or directory.
    pub(crate) fn sync(&mut self, ino: Ino, extent: Extent) {
        self.synchronous.retain(|write| write.ino != ino);
        self.commit_for_sync(ino, extent);
        self.flush(ino);
    }

    /// The sync that ends a write with `O_SYNC`, `O_DSYNC` or `RWF_DSYNC`. It covers only the pages of that write.
    pub(crate) fn sync_range(&mut self, ino: Ino, bytes: &Range<u64>, extent: Extent) {
        self.synchronous
            .retain(|write| write.ino != ino || write.bytes.start < bytes.start || write.bytes.end > bytes.end);
        self.commit_for_sync(ino, extent);
        self.commit_truncations(ino);

        let Some(inode) = self.inodes.get_mut(&ino) else { return };
        inode.file.flush_range(bytes);
        if inode.file.is_flushed() {
            inode.mark_clean();
        }
    }

    /// Commits the entries of the journal that a sync of this inode has to wait for.
    fn commit_for_sync(&mut self, ino: Ino, extent: Extent) {
        let Ok(inode) = self.get(ino) else { return };
        if self.profile.is_ext4() {
            // `fdatasync` of a file needs only the last change of its size or blocks, not a later rename, for example.
            let last_needed =
                if extent == Extent::Data && !inode.is_directory() { inode.last_resize } else { inode.last_change };
            self.commit_through(last_needed);
        } else if inode.is_directory() {
            self.commit_selected(|entry| entry.change.names().any(|(directory, _)| directory == ino));
        }
    }

    /// Whether a sync of a file would have nothing to do.
    pub(crate) fn is_synced(&self, ino: Ino) -> bool {
        let Ok(inode) = self.get(ino) else { return false };
        let is_committed = self.journal.front().is_none_or(|oldest| oldest.number > inode.last_change);
        inode.dirty_since.is_none() && is_committed
    }

    /// Whether no file has anything to sync.
    pub(crate) fn is_clean(&self) -> bool {
        self.inodes.keys().all(|ino| self.is_synced(*ino))
    }

    /// `sync` and `syncfs`.
    pub(crate) fn sync_all(&mut self) {
        self.commit_through(u64::MAX);
        self.flush_all(|_| true);
    }

    /// Makes the changes after the one with this number durable, with the names that lead to them. Earlier changes stay
    /// pending, unless these depend on them.
    pub(crate) fn sync_since(&mut self, number: u64) {
        if self.last_change == number {
            return;
        }
        let changed = Vec::from_iter(self.inodes.keys().copied().filter(|ino| self.has_changed_since(*ino, number)));

        // A changed file is only reachable if the names of all directories above it are durable too.
        let mut changed_and_ancestors = BTreeSet::new();
        for mut ino in changed.iter().copied() {
            while changed_and_ancestors.insert(ino) {
                ino = self.parent(ino);
            }
        }
        self.commit_selected(|entry| {
            let Change::Names(names) = &entry.change else { return entry.number > number };
            entry.number > number
                || names.iter().any(|(.., ino)| ino.is_some_and(|ino| changed_and_ancestors.contains(&ino)))
        });
        changed.into_iter().for_each(|ino| self.flush(ino));
    }

    /// A sync that fails, as on Linux: its pages count as clean, so a later sync writes nothing.
    pub(crate) fn fail_sync(&mut self, ino: Ino) {
        self.synchronous.retain(|write| write.ino != ino);
        self.commit_truncations(ino);
        self.inodes.entry(ino).and_modify(|inode| inode.file.drop_dirty());
    }

    /// Handles the close of a written file. If it was truncated to nothing since its last sync, ext4 begins to write it
    /// back. That is no sync: the old contents remain the durable ones until the next commit.
    pub(crate) fn close(&mut self, ino: Ino) {
        if self.profile.is_ext4() && self.get(ino).is_ok_and(|inode| inode.is_emptied) {
            self.start_writeback(ino);
        }
    }

    /// Begins to write a file back. Its present contents become durable through the journal.
    pub(super) fn start_writeback(&mut self, ino: Ino) {
        let Some(inode) = self.inodes.get_mut(&ino) else { return };
        let contents = inode.file.written_back();
        inode.is_emptied = false;
        self.rewritten_bytes += contents.size;

        let number = self.record(match self.profile {
            Profile::Ext4DioreadNolock => Change::Unwritten(ino, contents),
            _ => Change::Rewrite(ino, contents),
        });
        self.inodes.entry(ino).and_modify(|inode| inode.last_truncation = number);

        if self.rewritten_bytes > REWRITTEN_MAX {
            self.commit_through(number);
        }
    }

    /// Handles the end of the node's processes without a power failure: synchronous writes complete, files are closed,
    /// and the kernel drops its cached pages and its references to inodes.
    pub(crate) fn unmount(&mut self) {
        for write in std::mem::take(&mut self.synchronous) {
            self.sync_range(write.ino, &write.bytes, write.extent);
        }

        for ino in Vec::from_iter(self.inodes.keys().copied()) {
            self.close(ino);
            self.inodes.entry(ino).and_modify(|inode| inode.file.evict());
            // Release all of the kernel's lookups.
            self.forget(ino, u64::MAX);
        }
    }

    /// Lets time pass, in which Linux writes old changes back.
    pub(crate) fn advance(&mut self, now: Duration) {
        self.now = now;
        if !self.profile.is_ext4() {
            return;
        }

        if self.journal.front().is_some_and(|oldest| now >= oldest.time + COMMIT_AGE) {
            self.commit_through(u64::MAX);
        }

        if now >= self.write_back_at {
            self.write_back_at = now + WRITEBACK_INTERVAL;
            self.flush_all(|since| now >= since + DIRTY_AGE_MAX);
        }
    }

    /// Adds a change to the journal, and returns its number.
    pub(super) fn record(&mut self, change: Change) -> u64 {
        for ino in change.inodes() {
            self.inodes.entry(ino).and_modify(|inode| inode.references += 1);
        }
        self.last_change += 1;
        self.journal.push_back(Entry { number: self.last_change, time: self.now, change });
        self.last_change
    }

    /// Makes the data of a file durable.
    pub(super) fn flush(&mut self, ino: Ino) {
        self.commit_truncations(ino);
        if let Some(inode) = self.inodes.get_mut(&ino) {
            inode.file.flush();
            inode.mark_clean();
        }
    }

    /// Commits the journal in order, up to and including the entry with this number.
    pub(super) fn commit_through(&mut self, number: u64) {
        while self.journal.front().is_some_and(|entry| entry.number <= number) {
            let entry = self.journal.pop_front().expect("it has a front");
            self.apply(&entry);
        }
    }

    /// Commits the selected entries out of order, together with the earlier ones for the same names or file. A move of
    /// a directory also commits all earlier such moves, or two directories could end up within each other.
    pub(super) fn commit_selected(&mut self, is_selected: impl Fn(&Entry) -> bool) {
        // Going from the newest entry to the oldest, collect what the entries selected so far have touched.
        let mut touched_names = BTreeSet::new();
        let mut truncated_files = BTreeSet::new();
        let mut has_directory_move = false;
        let mut selected = Vec::new();
        for entry in std::mem::take(&mut self.journal).into_iter().rev() {
            let is_directory_move = self.moves_directory(&entry.change);
            let is_needed = match &entry.change {
                Change::Truncate(ino, _) => truncated_files.contains(ino),
                _ if is_directory_move && has_directory_move => true,
                change => change.names().any(|(directory, name)| touched_names.contains(&(directory, name.clone()))),
            };
            if !is_needed && !is_selected(&entry) {
                self.journal.push_front(entry);
                continue;
            }

            touched_names.extend(entry.change.names().map(|(directory, name)| (directory, name.clone())));
            if let Change::Truncate(ino, _) = entry.change {
                truncated_files.insert(ino);
            }
            has_directory_move |= is_directory_move;
            selected.push(entry);
        }

        for entry in selected.iter().rev() {
            self.apply(entry);
        }
    }

    /// Whether a change is a rename that gives a directory another parent.
    fn moves_directory(&self, change: &Change) -> bool {
        let Change::Names(names) = change else { return false };
        // Only a rename has two names: first its target, then its source, which keeps an inode only in an exchange.
        let [(to, _, moved), (from, _, exchanged)] = &names[..] else { return false };
        to != from && moved.iter().chain(exchanged).any(|ino| self.get(*ino).is_ok_and(Inode::is_directory))
    }

    /// Flushes each dirty file for which `is_due` accepts the time when it became dirty.
    fn flush_all(&mut self, is_due: impl Fn(Duration) -> bool) {
        let due = self.inodes.iter().filter(|(_, inode)| inode.dirty_since.is_some_and(&is_due));
        for ino in Vec::from_iter(due.map(|(ino, _)| *ino)) {
            self.flush(ino);
        }
    }

    /// Commits a file's pending truncations and rewrites, which must be durable before any later data.
    fn commit_truncations(&mut self, ino: Ino) {
        let Some(inode) = self.inodes.get_mut(&ino) else { return };
        // `last_truncation` is the number of a journal entry, or 0 if none is pending.
        match std::mem::take(&mut inode.last_truncation) {
            0 => {}
            number if self.profile.is_ext4() => self.commit_through(number),
            number => self.commit_selected(|entry| entry.number == number),
        }
    }

    /// Applies a committed entry to the durable state.
    fn apply(&mut self, Entry { number, change, .. }: &Entry) {
        let mut released: Vec<Ino> = change.inodes().collect();
        match change {
            Change::Truncate(ino, size) => {
                self.inodes.entry(*ino).and_modify(|inode| inode.file.commit_truncation(*size));
            }
            Change::Rewrite(ino, contents) => {
                self.rewritten_bytes -= contents.size;
                self.inodes.entry(*ino).and_modify(|inode| inode.file.commit_rewrite(contents));
            }
            Change::Unwritten(ino, contents) => {
                self.rewritten_bytes -= contents.size;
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

        // The entry, and the durable names that it replaced, no longer keep their inodes alive.
        for ino in released {
            self.inodes.entry(ino).and_modify(|inode| inode.references -= 1);
            self.free_if_unused(ino);
        }
    }
}

impl Inode {
    /// Records that the file has nothing left to write back.
    pub(super) fn mark_clean(&mut self) {
        self.dirty_since = None;
        self.is_emptied = false;
    }
}

impl Change {
    /// The names that the change affects, each with its directory.
    fn names(&self) -> impl Iterator<Item = (Ino, &OsString)> {
        let names = if let Change::Names(names) = self { &names[..] } else { &[] };
        names.iter().map(|(directory, name, _)| (*directory, name))
    }

    /// The inodes that have to exist until the change is committed.
    fn inodes(&self) -> impl Iterator<Item = Ino> {
        let (names, file) = match self {
            Change::Names(names) => (&names[..], None),
            Change::Truncate(ino, _)
            | Change::Rewrite(ino, _)
            | Change::Unwritten(ino, _)
            | Change::Written(ino, _) => (&[][..], Some(*ino)),
        };
        names.iter().flat_map(|(directory, _, ino)| [Some(*directory), *ino]).chain([file]).flatten()
    }
}
