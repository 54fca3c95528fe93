//! A power failure: which of the changes that were not durable survive, and the evidence of the others.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use serde_json::{Value, json};

use super::journal::Change;
use super::{Contents, Ino, Inode, Volume};
use crate::testbed::disk::faults::at_most_named;
use crate::testbed::disk::survival::Survival;

/// The file that a power failure has to tear, and the number that chooses how.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tear {
    pub ino: Ino,
    pub number: u32,
}

impl Volume {
    /// The file that could be torn at a call on this inode: itself if it is a file, or else the one written last.
    pub fn tearable(&self, subject: Option<Ino>) -> Option<Ino> {
        let can_tear = |inode: &Inode| inode.links > 0 && inode.file.can_tear(self.profile);
        if let Some(inode) = subject.and_then(|ino| self.get(ino).ok()).filter(|inode| inode.is_file()) {
            return subject.filter(|_| can_tear(inode));
        }
        self.inodes
            .iter()
            .filter(|(_, inode)| can_tear(inode))
            .max_by_key(|(_, inode)| inode.written)
            .map(|(ino, _)| *ino)
    }

    /// Leaves what survives. Returns the evidence: each file that is different now, the largest loss first.
    pub fn lose_power(&mut self, survival: Survival, tear: Option<Tear>) -> Vec<Value> {
        let before = self.leaves();
        let of_journal = survival.of(0);
        match self.profile {
            profile if profile.is_ext4() => {
                let first_lost = self.journal.get(of_journal.prefix(self.journal.len()));
                self.commit_through(first_lost.map_or(u64::MAX, |entry| entry.number - 1));
            }
            _ => self.commit_chosen(|entry| of_journal.of(entry.number).keeps()),
        }
        // What was written after a cut lies in new blocks, which the file does not have without the cut.
        let lost = std::mem::take(&mut self.journal).into_iter();
        let mut uncut: BTreeSet<Ino> =
            lost.filter_map(|entry| if let Change::Cut(ino, _) = entry.change { Some(ino) } else { None }).collect();
        uncut.extend(self.inodes.iter().filter(|(_, inode)| inode.links == 0).map(|(ino, _)| *ino));
        self.rewritten = 0;
        self.synchronous.clear();
        self.restore_names();
        for (ino, inode) in &mut self.inodes {
            let survival = (!uncut.contains(ino)).then(|| survival.of(*ino));
            let tear = tear.filter(|tear| tear.ino == *ino && survival.is_some());
            let torn = tear.and_then(|tear| inode.file.torn(tear.number, self.profile, &self.meter));
            inode.file = torn.unwrap_or_else(|| inode.file.survivor(survival, self.profile, &self.meter));
            (inode.cut, inode.dirty_since, inode.is_emptied) = (0, None, false);
        }
        evidence(&before, &self.leaves())
    }

    /// The files and empty directories, by their paths.
    fn leaves(&self) -> BTreeMap<PathBuf, (Ino, Contents)> {
        let leaf = |(path, ino)| {
            let inode = self.get(ino).ok().filter(|inode| inode.entries.is_empty())?;
            Some((path, (ino, inode.file.live.clone())))
        };
        self.walk().into_iter().filter_map(leaf).collect()
    }
}

fn evidence(before: &BTreeMap<PathBuf, (Ino, Contents)>, after: &BTreeMap<PathBuf, (Ino, Contents)>) -> Vec<Value> {
    let nothing = Contents::default();
    let is_above = |path: &PathBuf, others: &BTreeMap<PathBuf, _>| {
        others.range::<PathBuf, _>(path..).next().is_some_and(|(other, _)| other != path && other.starts_with(path))
    };
    let paths: BTreeSet<&PathBuf> = before.keys().chain(after.keys()).collect();
    let restored = after.iter().filter(|(path, (inode, _))| before.get(*path).is_none_or(|(old, _)| old != inode));
    let restored = BTreeMap::from_iter(restored.map(|(path, (inode, _))| (inode, path)));
    let change = |path: &PathBuf| {
        let (old, new) = (before.get(path), after.get(path));
        let [was, is] = [old, new].map(|leaf| leaf.map_or(&nothing, |(_, contents)| contents));
        let name = match (old, new) {
            (Some(_), None) => Some("lost"),
            (None, Some(_)) => Some("back"),
            (Some((old, _)), Some((new, _))) if old != new => Some("older"),
            _ => None,
        };
        let differ = was.differences(is);
        let mut shown = json!({ "file": path.display().to_string(), "bytes": [was.size, is.size], "differ": differ });
        if let Some(name) = name {
            shown["name"] = json!(name);
        }
        if let (Some((inode, _)), None) = (old, new)
            && let Some(earlier) = restored.get(inode)
        {
            shown["renamed_from"] = json!(earlier.display().to_string());
        }
        (name.is_some() || differ > 0 || was.size != is.size).then_some((differ, shown))
    };
    // A directory that has only lost or regained its files is not worth a line.
    let leaves = paths.into_iter().filter(|path| !is_above(path, before) && !is_above(path, after));
    let mut changes: Vec<(u64, Value)> = leaves.filter_map(change).collect();
    changes.sort_by_key(|(differ, _)| std::cmp::Reverse(*differ));
    at_most_named(changes.into_iter().map(|(_, shown)| shown).collect())
}
