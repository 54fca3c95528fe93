//! Applies a power failure to a simulated file system, a [`Volume`], and reports what was lost.
//!
//! Synced data always survives. [`Survival`] makes seeded random choices about the rest: each file's unsynced writes,
//! and the uncommitted entries of the journal. A plan may also demand a torn write in one file, so that only a part of
//! its unsynced data survives. `lose_power` is the entry point, and returns the paths that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::journal::Change;
use super::{Contents, Ino, Inode, Volume};
use crate::testbed::disk::faults::truncate_evidence;
use crate::testbed::disk::survival::Survival;

/// The files and empty directories of a volume, by their paths.
type Leaves = BTreeMap<PathBuf, (Ino, Contents)>;

/// The file that a power failure has to tear, and the number that chooses how.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tear {
    pub ino: Ino,
    pub number: u32,
}

impl Volume {
    /// The file that a power failure could tear during a system call on `subject`: that inode if it is a file, or else
    /// the tearable file that was written last. `subject` is `None` for a call on names, such as a rename.
    pub(crate) fn tearable(&self, subject: Option<Ino>) -> Option<Ino> {
        if let Some(inode) = subject.and_then(|ino| self.get(ino).ok()).filter(|inode| inode.is_file()) {
            return if self.can_tear(inode) { subject } else { None };
        }
        self.inodes
            .iter()
            .filter(|(_, inode)| self.can_tear(inode))
            .max_by_key(|(_, inode)| inode.written)
            .map(|(ino, _)| *ino)
    }

    fn can_tear(&self, inode: &Inode) -> bool {
        inode.links > 0 && inode.file.can_tear(self.profile)
    }

    /// Reduces the volume to what survives. Returns the evidence: each file that differs now, the largest loss first.
    pub(crate) fn lose_power(&mut self, survival: Survival, tear: Option<Tear>) -> Vec<Value> {
        let before = self.leaves();
        // `of(n)` gives independent choices for each number. Files use their inode numbers, so 0 is free for the
        // journal.
        self.commit_surviving_entries(survival.of(0));

        // Two kinds of files keep none of their unsynced data: deleted ones, and those whose truncation is lost. What
        // was written after a truncation lies in new blocks, which the file does not have without it.
        let mut only_durable = BTreeSet::new();
        for lost in std::mem::take(&mut self.journal) {
            if let Change::Truncate(ino, _) = lost.change {
                only_durable.insert(ino);
            }
        }
        only_durable.extend(self.inodes.iter().filter(|(_, inode)| inode.links == 0).map(|(ino, _)| *ino));

        // Forget the writebacks, the synchronous writes that still awaited their sync, and the names that were not
        // committed.
        self.rewritten_bytes = 0;
        self.synchronous.clear();
        self.restore_names();

        for (ino, inode) in &mut self.inodes {
            // With `None`, `survivor` keeps only the durable contents.
            let survival = if only_durable.contains(ino) { None } else { Some(survival.of(*ino)) };
            let tear = tear.filter(|tear| tear.ino == *ino && survival.is_some());
            // `torn` looks for an outcome with a partial write. If it finds none, the file is treated like the others.
            let torn = tear.and_then(|tear| inode.file.torn(tear.number, self.profile, &self.page_counter));
            inode.file = torn.unwrap_or_else(|| inode.file.survivor(survival, self.profile, &self.page_counter));
            // The journal is empty, so no truncation is pending.
            inode.last_truncation = 0;
            inode.mark_clean();
        }

        evidence(&before, &self.leaves())
    }

    /// Commits the part of the journal that survives: a prefix on ext4, and any of its entries under POSIX's rules.
    fn commit_surviving_entries(&mut self, survival: Survival) {
        if self.profile.is_ext4() {
            // `prefix` draws how many entries survive. Entries have rising numbers, and `commit_through` is inclusive.
            let first_lost = self.journal.get(survival.prefix(self.journal.len()));
            self.commit_through(first_lost.map_or(u64::MAX, |entry| entry.number - 1));
        } else {
            self.commit_selected(|entry| survival.of(entry.number).keeps());
        }
    }

    /// Takes a snapshot of the files and empty directories, as programs see them.
    fn leaves(&self) -> Leaves {
        let leaves = self.walk().into_iter().filter_map(|(path, ino)| {
            // Only a directory has `entries`. A file's `live` contents include its unsynced writes.
            let inode = self.get(ino).ok().filter(|inode| inode.entries.is_empty())?;
            Some((path, (ino, inode.file.live.clone())))
        });
        leaves.collect()
    }
}

/// Describes the paths that differ between two snapshots, the largest difference first. A long list is shortened.
fn evidence(before: &Leaves, after: &Leaves) -> Vec<Value> {
    // Find the inodes that have got an earlier name back, as after a lost rename.
    let restored = after.iter().filter(|(path, (inode, _))| before.get(*path).is_none_or(|(old, _)| old != inode));
    let restored = BTreeMap::from_iter(restored.map(|(path, (inode, _))| (inode, path)));

    let paths: BTreeSet<&PathBuf> = before.keys().chain(after.keys()).collect();
    let mut changes = Vec::new();
    for path in paths {
        // A directory that has only lost or regained its files is not worth a line.
        if !has_leaf_below(path, before) && !has_leaf_below(path, after) {
            changes.extend(describe_change(path, before, after, &restored));
        }
    }

    changes.sort_by_key(|(differing_bytes, _)| std::cmp::Reverse(*differing_bytes));
    truncate_evidence(changes.into_iter().map(|(_, entry)| entry).collect())
}

fn has_leaf_below(path: &Path, leaves: &Leaves) -> bool {
    // The paths below a directory sort directly after it.
    let mut from_path = leaves.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
    from_path.next().is_some_and(|(other, _)| other != path && other.starts_with(path))
}

/// The number of differing bytes and the evidence for one path; `None` if it is unchanged. `restored` has the inodes
/// that have got an earlier name back, with that name.
fn describe_change(
    path: &Path,
    before: &Leaves,
    after: &Leaves,
    restored: &BTreeMap<&Ino, &PathBuf>,
) -> Option<(u64, Value)> {
    let old = before.get(path);
    let new = after.get(path);
    // What became of the name: it is gone, it is back after a removal, or it leads to an earlier inode again.
    let name_change = match (old, new) {
        (Some(_), None) => Some("lost"),
        (None, Some(_)) => Some("back"),
        (Some((old, _)), Some((new, _))) if old != new => Some("older"),
        _ => None,
    };

    let nothing = Contents::default();
    let old_contents = old.map_or(&nothing, |(_, contents)| contents);
    let new_contents = new.map_or(&nothing, |(_, contents)| contents);
    let differing_bytes = old_contents.differences(new_contents);
    if name_change.is_none() && differing_bytes == 0 && old_contents.size == new_contents.size {
        return None;
    }

    let sizes = [old_contents.size, new_contents.size];
    let mut entry = json!({ "file": path.display().to_string(), "bytes": sizes, "differ": differing_bytes });
    if let Some(name_change) = name_change {
        entry["name"] = json!(name_change);
    }
    if let (Some((inode, _)), None) = (old, new)
        && let Some(earlier) = restored.get(inode)
    {
        entry["renamed_from"] = json!(earlier.display().to_string());
    }
    Some((differing_bytes, entry))
}
