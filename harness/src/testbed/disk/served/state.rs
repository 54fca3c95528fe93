//! A copy of a disk at one moment, and what a crash leaves of it. Copies share their pages, so they are cheap.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use serde_json::Value;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Kind;

use super::calls::pattern_of_file;
use super::protected::Protected;
use super::{damage, files};
use crate::testbed::disk::model::{Digest, Extent, Footprint, ROOT, Tear, Volume};
use crate::testbed::disk::survival::Survival;

/// A copy of a disk at one moment.
#[derive(Clone, Debug)]
pub(crate) struct DiskState {
    pub(super) volume: Volume,
    pub(super) protected: Arc<Protected>,
}

/// The seed of the disk of a node, in a plan with this seed. With a common one, all nodes would lose the same bytes.
pub(crate) fn seed_of(plan: u64, node: usize) -> u64 {
    mix(plan, &[node as u64])
}

/// The seed of what a fault does to a disk with this seed.
pub(super) fn seed_of_fault(disk: u64, fault: u32) -> u64 {
    mix(disk, &[fault.into()])
}

impl DiskState {
    /// What a kill leaves.
    pub(crate) fn killed(&self) -> Self {
        let mut state = self.independent_copy();
        state.volume.unmount();
        state
    }

    /// What the power failure with this id leaves of a disk with this seed, and its evidence.
    pub(crate) fn without_power(
        &self,
        (seed, fault): (u64, u32),
        keep_ppm: u32,
        tear: Option<Tear>,
    ) -> (Self, Vec<Value>) {
        let mut state = self.independent_copy();
        let evidence = state.volume.lose_power(Survival::new(seed_of_fault(seed, fault), keep_ppm), tear);
        (state, evidence)
    }

    /// What a kill leaves, with this damage to a file of this kind.
    pub(crate) fn damaged(&self, kind: &Kind, pattern: &str) -> Self {
        let mut state = self.killed();
        damage::apply((kind, Some(&format!("./{pattern}"))), &mut state.volume, &self.protected, 0);
        state
    }

    /// The patterns of the files in which its node has data.
    pub(crate) fn kinds_of_files(&self) -> BTreeSet<String> {
        let has_data =
            |ino| self.volume.get(ino).is_ok_and(|inode| inode.is_file() && inode.file.live.end_of_data() > 0);
        let files = self.volume.walk().into_iter().map(|(path, ino)| (path.display().to_string(), ino));
        let eligible = files.filter(|(path, ino)| has_data(*ino) && !self.protected.covers(&self.volume, path, *ino));
        eligible.map(|(path, _)| pattern_of_file(&path)).collect()
    }

    /// A digest that is equal for equal files, and only for them.
    pub(crate) fn digest(&self) -> Digest {
        self.volume.digest()
    }

    /// A digest that is equal for equal names, sizes and permissions.
    pub(crate) fn digest_of_metadata(&self) -> Digest {
        self.volume.digest_of_metadata()
    }

    /// A digest that is equal if these pages are equal.
    pub(crate) fn digest_of_pages(&self, pages: &Footprint) -> Digest {
        self.volume.digest_of_pages(pages)
    }

    /// The size of its files without their holes.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.volume.data_bytes()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.volume.get(ROOT).is_ok_and(|root| root.entries.is_empty())
    }

    /// This state after a sync of all directories, and of the files whose paths `is_meant` accepts.
    pub(crate) fn synced(&self, is_meant: impl Fn(&str) -> bool) -> Self {
        let mut state = self.independent_copy();
        for (path, ino) in self.volume.walk() {
            if self.volume.get(ino).is_ok_and(|inode| inode.is_directory()) || is_meant(&path.to_string_lossy()) {
                state.volume.sync(ino, Extent::All);
            }
        }
        state.volume.sync(ROOT, Extent::All);
        state
    }

    /// Copies its files to an empty folder.
    pub(crate) fn export(&self, folder: &Path) -> io::Result<()> {
        files::export(&self.volume, folder)
    }

    /// A copy whose new pages don't count for this one.
    pub(super) fn independent_copy(&self) -> Self {
        Self { volume: self.volume.independent_copy(), protected: Arc::clone(&self.protected) }
    }
}
