//! The cache of unpacked images: one folder for each list of layers.
//!
//! Whoever changes the cache locks its folder, and whoever uses an image holds a shared lock on that image's folder. An
//! image gets its name only when it is complete. The kernel releases the locks of a process that has died, and the next
//! one removes what it has left.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};
use nix::fcntl::{Flock, FlockArg};

use super::config::Config;
use super::sources::Source;
use super::tree::remove;
use super::unpack::{Owners, unpack};
use crate::host::files::read_text;
use crate::host::terminal::progress;
use crate::host::trusted::{is_ours, own_folders};
use crate::testbed::disk::directory::entries;

/// The folder for what is not complete.
const PARTIAL: &str = "partial";
/// The parts of an image's folder: its files, the owners of its folders, and an empty folder on which containers mount.
const ROOT: &str = "root";
const OWNERS: &str = "owners.json";
const MOUNT_POINT: &str = "mount";
/// The longest list of owners, in bytes.
const OWNERS_MAX: u64 = 64 << 20;

/// An image in the cache that is in use.
#[derive(Debug)]
pub(super) struct Entry {
    folder: PathBuf,
    owners: Owners,
    _lock: Flock<File>,
}

/// The exclusive lock on the cache, which changes need.
pub(super) struct Writer {
    folder: PathBuf,
    _lock: Flock<File>,
}

impl Entry {
    /// The files for this configuration, if the cache has them.
    pub(super) fn find(config: &Config) -> Option<Self> {
        let folder = folder().ok()?.join(config.key());
        let lock = Flock::lock(File::open(&folder).ok()?, FlockArg::LockShared).ok()?;
        // The image may have been pruned while this process waited for the lock.
        if lock.metadata().ok()?.ino() != folder.metadata().ok()?.ino() {
            return None;
        }
        let owners = serde_json::from_str(&read_text(&folder.join(OWNERS), OWNERS_MAX).ok()?).ok()?;
        // Record the time of use, for `prune`.
        let _ = lock.set_modified(SystemTime::now());
        folder.join(ROOT).is_dir().then_some(Self { folder, owners, _lock: lock })
    }

    pub(super) fn root(&self) -> PathBuf {
        self.folder.join(ROOT)
    }

    pub(crate) fn mount_point(&self) -> PathBuf {
        self.folder.join(MOUNT_POINT)
    }

    /// The owner and the group that the image gives to a folder below its root, unless that is root.
    pub(crate) fn owner(&self, folder: &Path) -> Option<[u32; 2]> {
        self.owners.get(folder.strip_prefix(self.root()).ok()?.to_str()?).copied()
    }
}

impl Writer {
    /// Waits until nobody else changes the cache.
    pub(super) fn begin() -> Result<Self> {
        let folder = folder()?;
        let lock = Flock::lock(File::open(&folder)?, FlockArg::LockExclusiveNonblock).or_else(|(file, _)| {
            progress("waiting for another temblor process to finish unpacking an image");
            Flock::lock(file, FlockArg::LockExclusive).map_err(|(_, error)| error)
        });
        let writer = Self { _lock: lock.with_context(|| format!("failed to lock {}", folder.display()))?, folder };
        let emptied = remove(&writer.scratch()).and_then(|()| fs::create_dir(writer.scratch()));
        emptied.with_context(|| format!("failed to empty {}", writer.scratch().display()))?;
        Ok(writer)
    }

    /// A folder that is removed at the end.
    pub(super) fn scratch(&self) -> PathBuf {
        self.folder.join(PARTIAL)
    }

    /// Unpacks an image, unless somebody else has done that meanwhile.
    pub(super) fn add(&self, source: Source, name: &str) -> Result<(Config, Entry)> {
        if let Some(entry) = Entry::find(&source.config) {
            return Ok((source.config, entry));
        }
        progress(&format!("unpacking {name}"));
        let draft = self.scratch().join("image");
        let destination = self.folder.join(source.config.key());
        [ROOT, MOUNT_POINT].iter().try_for_each(|part| fs::create_dir_all(draft.join(part)))?;
        let owners = unpack(&source, &draft.join(ROOT))?;
        fs::write(draft.join(OWNERS), serde_json::to_vec(&owners)?)?;
        // Somebody may have deleted a part of it.
        remove(&destination)?;
        fs::rename(&draft, &destination)?;
        let entry = Entry::find(&source.config).with_context(|| format!("failed to open {}", destination.display()))?;
        Ok((source.config, entry))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // The next writer tries again, and reports it.
        let _ = remove(&self.scratch());
    }
}

/// The image in an archive or a layout.
pub(super) fn of_file(path: &Path) -> Result<(Config, Entry)> {
    let source = Source::open(path, &folder()?)?;
    match Entry::find(&source.config) {
        Some(entry) => Ok((source.config, entry)),
        None => Writer::begin()?.add(source, &path.display().to_string()),
    }
}

/// Removes the images that nobody uses, and that `is_old` chooses by their last use. Returns their folders.
pub(crate) fn prune(is_old: impl Fn(SystemTime) -> bool, is_dry_run: bool) -> Result<Vec<PathBuf>> {
    let writer = Writer::begin()?;
    let mut pruned = Vec::new();
    for path in images(&writer.folder)? {
        let Ok(lock) = Flock::lock(File::open(&path)?, FlockArg::LockExclusiveNonblock) else { continue };
        if !is_old(lock.metadata()?.modified()?) {
            continue;
        }
        if !is_dry_run {
            let trash = writer.scratch().join("image");
            let removed = fs::rename(&path, &trash).and_then(|()| remove(&trash));
            removed.with_context(|| format!("failed to remove {}", path.display()))?;
        }
        pruned.push(path);
    }
    Ok(pruned)
}

/// The folder of the cache, its number of images, and their bytes.
pub(crate) fn usage() -> Result<(PathBuf, usize, u64)> {
    let folder = folder()?;
    let files = entries(&folder)?.into_iter().filter(|(_, metadata)| metadata.is_file());
    let count = images(&folder)?.len();
    let bytes = files.map(|(_, metadata)| metadata.len() / metadata.nlink()).sum();
    Ok((folder, count, bytes))
}

fn images(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    Ok(paths.into_iter().filter(|path| path.is_dir() && !path.ends_with(PARTIAL)).collect())
}

/// The folder of the cache. Programs are started from there, so it has to be this user's alone.
fn folder() -> Result<PathBuf> {
    let is_usable = |base: &PathBuf| {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(base.join("images"));
        created.is_ok() && is_ours(base) && is_ours(&base.join("images"))
    };
    let base = own_folders("XDG_CACHE_HOME", ".cache").into_iter().find(is_usable);
    Ok(base.context("can't find a directory for the image cache; set XDG_CACHE_HOME")?.canonicalize()?.join("images"))
}
