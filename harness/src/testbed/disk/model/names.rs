//! The directory operations of a simulated file system, a [`Volume`], and the lifetime of its inodes.
//!
//! A directory has live `entries`, which programs see, and `durable_entries`, which survive a power failure. A change
//! applies to the former at once, and to the latter when its entry in the journal is committed.
//!
//! Three counts keep an inode alive: `links` (live names), `references` (durable names and journal entries) and
//! `lookups` (held by the kernel, through FUSE).

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::SystemTime;

use nix::errno::Errno;
use temblor_workloads::plan::Profile;

use super::journal::Change;
use super::{Ino, Inode, ROOT, Result, Volume};

/// The longest name, in bytes.
const NAME_MAX: usize = 255;
/// The most parts of a path that is shown.
const DEPTH_MAX: usize = 64;

/// A name in a directory.
pub(crate) type Name<'a> = (Ino, &'a OsStr);

/// What a rename does if its target exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replace {
    Yes,
    No,
    Exchange,
}

impl Volume {
    /// Looks up a live name.
    pub(crate) fn find(&self, (directory, name): Name<'_>) -> Result<Ino> {
        if name.len() > NAME_MAX {
            return Err(Errno::ENAMETOOLONG);
        }
        self.get(directory)?.entries.get(name).copied().ok_or(Errno::ENOENT)
    }

    /// Creates an inode with this name. `mode` includes its type.
    pub(crate) fn create(&mut self, name: Name<'_>, mode: u32) -> Result<Ino> {
        self.check_free(name)?;
        let ino = self.create_unnamed(mode);
        self.link(ino, name)?;

        // Creation counts as a change of size, so that on ext4 even `fdatasync` commits it.
        let inode = self.touch(ino)?;
        inode.last_resize = inode.last_change;
        Ok(ino)
    }

    /// Creates an inode without a name.
    pub(crate) fn create_unnamed(&mut self, mode: u32) -> Ino {
        self.last_change += 1;
        self.inodes.insert(self.last_change, Inode::new(mode, self.last_change));
        self.last_change
    }

    pub(crate) fn link(&mut self, ino: Ino, name: Name<'_>) -> Result<()> {
        self.get(ino)?;
        self.check_free(name)?;
        self.rebind(&[(name, Some(ino))]);
        Ok(())
    }

    pub(crate) fn unlink(&mut self, name: Name<'_>) -> Result<()> {
        self.check_empty(self.find(name)?)?;
        self.rebind(&[(name, None)]);
        Ok(())
    }

    pub(crate) fn rename(&mut self, from: Name<'_>, to: Name<'_>, replace: Replace) -> Result<()> {
        let ino = self.find(from)?;
        match (self.find(to), replace) {
            (Ok(_), Replace::No) => return Err(Errno::EEXIST),
            (Ok(old), _) if old == ino => {}
            (Ok(old), Replace::Exchange) => self.rebind(&[(to, Some(ino)), (from, Some(old))]),
            (Ok(old), Replace::Yes) => {
                self.check_empty(old)?;
                // ext4 writes back a file that replaces another one. With `dioread_lock` (`Profile::Ext4`) the name
                // waits for the data, so `flush` makes that durable now. Otherwise the data is only queued in the
                // journal, and a power failure may keep the name without it.
                match self.profile {
                    Profile::Ext4 => self.flush(ino),
                    Profile::Ext4DioreadNolock if self.get(ino)?.dirty_since.is_some() => self.start_writeback(ino),
                    _ => {}
                }
                self.rebind(&[(to, Some(ino)), (from, None)]);
            }
            (Err(error), Replace::Exchange) => return Err(error),
            (Err(_), _) => {
                self.check_free(to)?;
                self.rebind(&[(to, Some(ino)), (from, None)]);
            }
        }
        Ok(())
    }

    /// Counts a lookup by the kernel, which may then ask for the inode even when its names are gone.
    pub(crate) fn add_lookup(&mut self, ino: Ino) {
        self.inodes.entry(ino).and_modify(|inode| inode.lookups += 1);
    }

    /// Releases this many of the kernel's lookups.
    pub(crate) fn forget(&mut self, ino: Ino, lookups: u64) {
        self.inodes.entry(ino).and_modify(|inode| inode.lookups = inode.lookups.saturating_sub(lookups));
        self.free_if_unused(ino);
    }

    /// The directory of an inode's latest name.
    pub(crate) fn parent(&self, ino: Ino) -> Ino {
        self.get(ino).map_or(ROOT, |inode| inode.last_name.0)
    }

    /// The latest path of an inode; `.` for the root.
    pub(crate) fn path(&self, ino: Ino) -> String {
        let above = std::iter::successors(Some(ino), |ino| Some(self.parent(*ino))).take_while(|ino| *ino != ROOT);
        let names: Vec<&OsString> =
            above.take(DEPTH_MAX).flat_map(|ino| self.get(ino)).map(|inode| &inode.last_name.1).collect();
        if names.is_empty() { ".".to_owned() } else { PathBuf::from_iter(names.iter().rev()).display().to_string() }
    }

    pub(crate) fn path_of(&self, (directory, name): Name<'_>) -> String {
        if directory == ROOT {
            name.display().to_string()
        } else {
            format!("{}/{}", self.path(directory), name.display())
        }
    }

    /// Everything that has a name, by its path.
    pub(crate) fn walk(&self) -> BTreeMap<PathBuf, Ino> {
        let mut paths = BTreeMap::new();
        let mut pending = vec![(PathBuf::new(), ROOT)];
        while let Some((path, directory)) = pending.pop() {
            for (name, ino) in self.get(directory).into_iter().flat_map(|inode| &inode.entries) {
                paths.insert(path.join(name), *ino);
                pending.push((path.join(name), *ino));
            }
        }
        paths
    }

    /// Replaces the live names with the durable ones after a power failure, and drops the unreachable inodes.
    pub(super) fn restore_names(&mut self) {
        for inode in self.inodes.values_mut() {
            inode.links = 0;
            inode.references = 0;
            inode.lookups = 0;
        }
        self.names = 0;

        // Walk the durable tree, and count the names again.
        let mut reached = BTreeSet::from([ROOT]);
        let mut pending = vec![ROOT];
        while let Some(directory) = pending.pop() {
            let mut entries = self.get(directory).map(|inode| inode.durable_entries.clone()).unwrap_or_default();
            entries.retain(|name, ino| {
                let Some(inode) = self.inodes.get_mut(ino) else { return false };
                let is_first_name = reached.insert(*ino);
                if inode.is_directory() {
                    // If changes were committed out of order, a moved directory may have two names. It keeps one.
                    if !is_first_name {
                        return false;
                    }
                    pending.push(*ino);
                }
                inode.links += 1;
                inode.references += 1;
                inode.last_name = (directory, name.clone());
                true
            });

            self.names += entries.len() as u64;
            let inode = self.inodes.get_mut(&directory).expect("it was reached");
            inode.entries = entries.clone();
            inode.durable_entries = entries;
        }

        self.inodes.retain(|ino, _| reached.contains(ino));
        self.inodes.entry(ROOT).and_modify(|root| root.links = 1);
    }

    /// Frees an inode to which nothing leads any more.
    pub(super) fn free_if_unused(&mut self, ino: Ino) {
        // Discard the unsynced data of a deleted, closed file. Only a power failure can bring the file back, and that
        // may lose such data anyway.
        if let Some(inode) = self.inodes.get_mut(&ino).filter(|inode| inode.links == 0 && inode.lookups == 0) {
            inode.file.discard();
            inode.mark_clean();
        }

        // Freeing a directory releases its durable names, which may free further inodes.
        let mut pending = vec![ino];
        while let Some(ino) = pending.pop() {
            let is_unused =
                self.get(ino).is_ok_and(|inode| inode.links == 0 && inode.references == 0 && inode.lookups == 0);
            if is_unused && let Some(inode) = self.inodes.remove(&ino) {
                for child in inode.durable_entries.into_values() {
                    self.inodes.entry(child).and_modify(|child| child.references -= 1);
                    pending.push(child);
                }
            }
        }
    }

    /// Points each name at its inode, or removes it for `None`, in one atomic change with one entry in the journal.
    fn rebind(&mut self, names: &[(Name<'_>, Option<Ino>)]) {
        let owned = names.iter().map(|((directory, name), ino)| (*directory, (*name).to_owned(), *ino));
        self.record(Change::Names(owned.collect()));

        let mut replaced = Vec::new();
        for ((directory, name), ino) in names.iter().copied() {
            if let Some(inode) = ino.and_then(|ino| self.touch(ino).ok()) {
                inode.links += 1;
                inode.last_name = (directory, name.to_owned());
                self.names += 1;
            }
            let directory = self.touch(directory).expect("the name was looked up in it");
            directory.modified = SystemTime::now();
            replaced.extend(bind(&mut directory.entries, name, ino));
        }

        for ino in replaced {
            self.names -= 1;
            let inode = self.touch(ino).expect("it had a name");
            inode.links -= 1;
            // During a disk-full fault, `room` has the free pages, and a deleted file gives its own back.
            let freed = if inode.links == 0 { inode.file.blocks } else { 0 };
            self.room = self.room.map(|room| room + freed);
            self.free_if_unused(ino);
        }
    }

    /// Checks that a name can be created: it does not exist, and its directory has not been removed.
    fn check_free(&self, name: Name<'_>) -> Result<()> {
        match self.find(name) {
            Ok(_) => Err(Errno::EEXIST),
            Err(Errno::ENOENT) if self.get(name.0)?.links > 0 => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn check_empty(&self, ino: Ino) -> Result<()> {
        if self.get(ino)?.entries.is_empty() { Ok(()) } else { Err(Errno::ENOTEMPTY) }
    }
}

/// Gives a name to an inode, or removes it. Returns the inode that had it.
pub(super) fn bind(entries: &mut BTreeMap<OsString, Ino>, name: &OsStr, ino: Option<Ino>) -> Option<Ino> {
    match ino {
        Some(ino) => entries.insert(name.to_owned(), ino),
        None => entries.remove(name),
    }
}
