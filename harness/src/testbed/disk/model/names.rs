//! The names of a volume, and how long an inode lives.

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
    pub fn find(&self, (directory, name): Name<'_>) -> Result<Ino> {
        if name.len() > NAME_MAX {
            return Err(Errno::ENAMETOOLONG);
        }
        self.get(directory)?.entries.get(name).copied().ok_or(Errno::ENOENT)
    }

    pub fn create(&mut self, name: Name<'_>, mode: u32) -> Result<Ino> {
        self.check_free(name)?;
        let ino = self.make(mode);
        self.link(ino, name)?;
        let inode = self.touch(ino)?;
        inode.grown = inode.changed;
        Ok(ino)
    }

    /// A new inode without a name.
    pub fn make(&mut self, mode: u32) -> Ino {
        self.latest += 1;
        self.inodes.insert(self.latest, Inode::new(mode, self.latest));
        self.latest
    }

    pub fn link(&mut self, ino: Ino, name: Name<'_>) -> Result<()> {
        self.get(ino)?;
        self.check_free(name)?;
        self.rebind(&[(name, Some(ino))]);
        Ok(())
    }

    pub fn unlink(&mut self, name: Name<'_>) -> Result<()> {
        self.check_empty(self.find(name)?)?;
        self.rebind(&[(name, None)]);
        Ok(())
    }

    pub fn rename(&mut self, from: Name<'_>, to: Name<'_>, replace: Replace) -> Result<()> {
        let ino = self.find(from)?;
        match (self.find(to), replace) {
            (Ok(_), Replace::No) => return Err(Errno::EEXIST),
            (Ok(old), _) if old == ino => {}
            (Ok(old), Replace::Exchange) => self.rebind(&[(to, Some(ino)), (from, Some(old))]),
            (Ok(old), Replace::Yes) => {
                self.check_empty(old)?;
                // ext4 writes back a file that replaces another one. Only with `dioread_lock` does the name wait for that.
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

    /// The kernel has been told of an inode, and may ask for it even when its names are gone.
    pub fn remember(&mut self, ino: Ino) {
        self.inodes.entry(ino).and_modify(|inode| inode.lookups += 1);
    }

    pub fn forget(&mut self, ino: Ino, lookups: u64) {
        self.inodes.entry(ino).and_modify(|inode| inode.lookups = inode.lookups.saturating_sub(lookups));
        self.collect(ino);
    }

    /// The directory of an inode's latest name.
    pub fn parent(&self, ino: Ino) -> Ino {
        self.get(ino).map_or(ROOT, |inode| inode.place.0)
    }

    /// The latest path of an inode; `.` for the root.
    pub fn path(&self, ino: Ino) -> String {
        let above = std::iter::successors(Some(ino), |ino| Some(self.parent(*ino))).take_while(|ino| *ino != ROOT);
        let names: Vec<&OsString> = above.take(DEPTH_MAX).flat_map(|ino| self.get(ino)).map(|of| &of.place.1).collect();
        if names.is_empty() { ".".to_owned() } else { PathBuf::from_iter(names.iter().rev()).display().to_string() }
    }

    pub fn path_of(&self, (directory, name): Name<'_>) -> String {
        if directory == ROOT {
            name.display().to_string()
        } else {
            format!("{}/{}", self.path(directory), name.display())
        }
    }

    /// Everything that has a name, by its path.
    pub fn walk(&self) -> BTreeMap<PathBuf, Ino> {
        let (mut found, mut left) = (BTreeMap::new(), vec![(PathBuf::new(), ROOT)]);
        while let Some((path, directory)) = left.pop() {
            for (name, ino) in self.get(directory).into_iter().flat_map(|inode| &inode.entries) {
                found.insert(path.join(name), *ino);
                left.push((path.join(name), *ino));
            }
        }
        found
    }

    /// Makes the durable names the only ones. Without a journal, a directory that was moved may have two; it keeps one.
    pub(super) fn restore_names(&mut self) {
        let (mut reached, mut left) = (BTreeSet::from([ROOT]), vec![ROOT]);
        self.inodes.values_mut().for_each(|inode| (inode.links, inode.references, inode.lookups) = (0, 0, 0));
        self.names = 0;
        while let Some(directory) = left.pop() {
            let mut entries = self.get(directory).map(|inode| inode.durable_entries.clone()).unwrap_or_default();
            entries.retain(|name, ino| {
                let Some(inode) = self.inodes.get_mut(ino) else { return false };
                if !reached.insert(*ino) && inode.is_directory() {
                    return false;
                }
                left.extend(inode.is_directory().then_some(*ino));
                (inode.links, inode.references, inode.place) =
                    (inode.links + 1, inode.references + 1, (directory, name.clone()));
                true
            });
            self.names += entries.len() as u64;
            let inode = self.inodes.get_mut(&directory).expect("it was reached");
            (inode.entries, inode.durable_entries) = (entries.clone(), entries);
        }
        self.inodes.retain(|ino, _| reached.contains(ino));
        self.inodes.entry(ROOT).and_modify(|root| root.links = 1);
    }

    /// Frees an inode to which nothing leads any more.
    pub(super) fn collect(&mut self, ino: Ino) {
        let mut left = vec![ino];
        // Only a power failure can bring it back, and need not leave more than what is durable.
        if let Some(inode) = self.inodes.get_mut(&ino).filter(|inode| inode.links == 0 && inode.lookups == 0) {
            inode.file.discard();
            (inode.dirty_since, inode.is_emptied) = (None, false);
        }
        while let Some(ino) = left.pop() {
            if self.get(ino).is_ok_and(|inode| inode.links == 0 && inode.references == 0 && inode.lookups == 0) {
                for child in self.inodes.remove(&ino).into_iter().flat_map(|inode| inode.durable_entries.into_values())
                {
                    self.inodes.entry(child).and_modify(|child| child.references -= 1);
                    left.push(child);
                }
            }
        }
    }

    /// Changes names in one step: for programs at once, on the disk when the journal gets there.
    fn rebind(&mut self, names: &[(Name<'_>, Option<Ino>)]) {
        let owned = names.iter().map(|((directory, name), ino)| (*directory, (*name).to_owned(), *ino));
        self.record(Change::Names(owned.collect()));
        let mut replaced = Vec::new();
        for ((directory, name), ino) in names.iter().copied() {
            if let Some(inode) = ino.and_then(|ino| self.touch(ino).ok()) {
                (inode.links, inode.place) = (inode.links + 1, (directory, name.to_owned()));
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
            let freed = if inode.links == 0 { inode.file.blocks } else { 0 };
            self.room = self.room.map(|room| room + freed);
            self.collect(ino);
        }
    }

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
