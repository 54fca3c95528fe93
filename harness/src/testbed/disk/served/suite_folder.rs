//! Serves the data folder of a suite's server: copies its files to a disk, and back afterwards
//! (`testbed/launcher/suite/disk_mounts.rs`).

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::fcntl::AtFlags;
use nix::sys::stat::{fstat, fstatat};
use serde_json::Value;

use super::fuse::Mount;
use super::{ServedDisk, files, spawn_session};
use crate::host::size::shown;
use crate::testbed::disk::directory::entries;
use crate::testbed::disk::model::{Ino, Inode, ROOT, Volume};
use crate::testbed::disk::survival::Survival;
use crate::testbed::images::remove;

/// A folder whose files are on a disk.
pub(crate) struct SuiteFolder {
    folder: OwnedFd,
    /// The inode that each of the folder's files has on the disk.
    files: BTreeMap<PathBuf, Ino>,
    /// The number of the disk's last change before the server began.
    last_import_change: u64,
}

/// Distinguishes the calls of a server from those of its suite.
pub(super) struct Callers {
    /// The /proc of the suite's machine, whose pids FUSE reports.
    processes: OwnedFd,
    /// The inode of the server's network namespace.
    network: u64,
}

impl Callers {
    /// Whether a call comes from the suite. The kernel's own calls have no thread, and count as the server's.
    pub(crate) fn is_from_suite(&self, thread: u32) -> bool {
        let network = fstatat(&self.processes, &*format!("{thread}/ns/net"), AtFlags::empty());
        network.is_ok_and(|network| network.st_ino != self.network)
    }
}

impl SuiteFolder {
    fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.folder.as_raw_fd()).into()
    }
}

impl ServedDisk {
    /// Replaces the disk's files with copies of those in a folder, which are durable.
    pub(crate) fn borrow(&self, folder: OwnedFd) -> io::Result<SuiteFolder> {
        let mut suite_folder = SuiteFolder { folder, files: BTreeMap::new(), last_import_change: 0 };
        let root = suite_folder.path();
        let host_entries = entries(&root)?;
        if host_entries.iter().map(|(_, metadata)| metadata.len()).sum::<u64>() > self.settings.limit {
            let limit = shown(self.settings.limit);
            return Err(io::Error::other(format!("it has more than {limit}; raise `limit` under [disk]")));
        }

        let state = &mut *self.server.lock();
        state.has_synced = false;
        let volume = &mut state.volume;
        volume.clear();
        files::copy_in(&root, &host_entries, volume)?;
        volume.touch(ROOT)?.mode = root.metadata()?.mode();
        suite_folder.files = volume.walk();
        for (path, metadata) in &host_entries {
            if let Some(ino) = path.strip_prefix(&root).ok().and_then(|path| suite_folder.files.get(path)) {
                volume.touch(*ino)?.modified = metadata.modified()?;
            }
        }
        volume.sync_all();
        suite_folder.last_import_change = volume.latest_change();
        Ok(suite_folder)
    }

    /// Serves the mount with this device, for the server in this network namespace.
    pub(crate) fn serve_suite_folder(&self, device: OwnedFd, network: &OwnedFd, processes: OwnedFd) -> io::Result<()> {
        let callers = Callers { processes, network: fstat(network)?.st_ino };
        let mount =
            Mount::new(Arc::clone(&self.server), self.server.lock().begin_incarnation(), self.settings.revalidates);
        spawn_session(mount.shared_with(callers), || Some(device)).map(drop)
    }

    /// Whether a program has synced anything since the folder was copied to the disk.
    pub(crate) fn has_synced(&self) -> bool {
        self.server.lock().has_synced
    }

    pub(crate) fn has_unsynced_data(&self) -> bool {
        !self.server.lock().volume.is_clean()
    }

    /// Makes everything durable, as `sync(2)` does.
    pub(crate) fn sync(&self) {
        let state = &mut *self.server.lock();
        state.volume.sync_all();
        state.has_synced = true;
    }

    /// Loses power after the end of a server that its suite has killed. Returns the evidence.
    pub(crate) fn lose_unsynced(&self, seed: u64, keep_ppm: u32) -> Vec<Value> {
        let volume = &mut self.server.lock().volume;
        let before = volume.walk();
        let mut evidence = volume.lose_power(Survival::new(seed, keep_ppm), None);

        // A removed pid file must not come back: suites wait for it to vanish, and this one may already have seen that.
        let is_pid_file = |path: &Path| path.extension().is_some_and(|ending| ending == "pid");
        for (path, ino) in volume.walk().into_iter().filter(|(path, _)| is_pid_file(path) && !before.contains_key(path))
        {
            let _ = volume.unlink((volume.parent(ino), path.file_name().unwrap_or_default()));
        }
        evidence.retain(|file| file["file"].as_str().is_none_or(|path| !is_pid_file(Path::new(path))));
        evidence
    }

    /// Writes what has changed back to the folder. With `is_damaged`, any file may have changed.
    pub(crate) fn copy_back(&self, suite_folder: &mut SuiteFolder, is_damaged: bool) -> io::Result<()> {
        let volume = &self.server.lock().volume;
        let root = suite_folder.path();
        let current = volume.walk();
        let before = std::mem::replace(&mut suite_folder.files, current.clone());

        // Remove the names that are gone or have another inode now, children before their parents.
        for (path, _) in before.iter().rev().filter(|(path, ino)| current.get(*path) != Some(ino)) {
            remove(&root.join(path))?;
        }

        // Write what is new or has changed. A further name of an inode becomes a hard link.
        let mut first_paths: BTreeMap<Ino, PathBuf> = BTreeMap::new();
        for (path, ino) in &current {
            let is_new = before.get(path) != Some(ino);
            if is_new || is_damaged || volume.has_changed_since(*ino, suite_folder.last_import_change) {
                let path = root.join(path);
                match first_paths.get(ino).filter(|_| is_new) {
                    Some(first) => fs::hard_link(first, &path)?,
                    None => write_entry(volume, *ino, &path, is_new)?,
                }
                first_paths.insert(*ino, path);
            }
        }
        fs::set_permissions(root, permissions(volume.get(ROOT)?))
    }
}

/// Writes a file, folder or link to the host. Sockets and pipes are left out: they have ended with their server.
fn write_entry(volume: &Volume, ino: Ino, path: &Path, is_new: bool) -> io::Result<()> {
    let inode = volume.get(ino)?;
    if inode.is_directory() {
        fs::create_dir_all(path)?;
        fs::set_permissions(path, permissions(inode))
    } else if inode.is_file() {
        // An old file keeps its inode, which the suite may have open. Its owner may have made it read-only.
        let _ = fs::set_permissions(path, Permissions::from_mode(0o600));
        let file = File::create(path)?;
        files::write_contents(inode, &file)?;
        file.set_modified(inode.modified)?;
        file.set_permissions(permissions(inode))
    } else if is_new && !inode.target.is_empty() {
        symlink(&inode.target, path)
    } else {
        Ok(())
    }
}

fn permissions(inode: &Inode) -> Permissions {
    Permissions::from_mode(inode.mode & 0o7777 | if inode.is_directory() { 0o700 } else { 0 })
}
