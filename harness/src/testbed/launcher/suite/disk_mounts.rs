//! Puts a server's data folder on its node's disk: the controller copies the files there, and the disk is mounted on
//! the folder, for the suite too. When the server has ended, the files are copied back, and the suite is stopped
//! meanwhile.
//!
//! A suite is a user's test command that starts its own servers. The tracer calls `copy_to_disk` when a server starts,
//! `release_mount` when it ends, and `unmount_unused` from its loop. All work on its list `disk_mounts`.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nix::errno::Errno;
use nix::libc::O_PATH;
use nix::mount::{MntFlags, MsFlags, mount, umount2};

use super::channel::Channel;
use super::status::descriptors_of;
use super::stops::interrupt;
use super::tracer::Tracer;
use super::{Reply, Report, ServerId};
use crate::testbed::disk::mount::mount_and_send;
use crate::testbed::images::remove;

/// How long the suite may keep a file of the disk open after the server has ended. After that, its calls on that file
/// fail.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(1);
/// The time in which a thread that is entering a system call gets as far as its path.
const PATH_LOOKUP_TIME: Duration = Duration::from_micros(500);

/// A node's served disk, mounted on a server's data folder.
pub(super) struct DiskMount {
    /// The server whose node has the disk.
    pub owner: ServerId,
    folder: PathBuf,
    /// The running servers that use the folder.
    users: BTreeSet<ServerId>,
    /// When the last of the `users` ended.
    unused_since: Option<Instant>,
    /// Whether the suite has killed the owner, and nobody else has used the folder.
    is_killed: bool,
    /// Whether a server other than the owner has used the folder.
    is_shared: bool,
    /// Whether the folder was created for this mount.
    is_new: bool,
    /// Whether the suite has removed the folder while its server was running.
    is_removed: bool,
    /// The files that were open before the mount, such as the server's stdout. They stay the host's.
    open_files: Vec<(PathBuf, File)>,
}

/// Whether one of two folders is within the other.
pub(super) fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

impl DiskMount {
    pub(crate) fn is_unused(&self) -> bool {
        self.unused_since.is_some()
    }

    /// Mounts the disk, and sends the controller what it needs to serve it.
    pub(super) fn mount(&self, channel: &Channel) -> Result<()> {
        mount_and_send(&self.folder, channel.descriptor_socket(), MsFlags::empty())
            .with_context(|| format!("failed to mount a disk on {}; see `temblor doctor`", self.folder.display()))?;
        Ok(channel.send(File::open("/proc")?)?)
    }

    /// Bind-mounts the open files into the mounted disk, which has to be served by now.
    pub(crate) fn keep_open_files(&mut self) {
        self.open_files.retain(|(path, file)| {
            let source = format!("/proc/self/fd/{}", file.as_raw_fd());
            mount(Some(&*source), path, None::<&str>, MsFlags::MS_BIND, None::<&str>).is_ok()
        });
    }

    /// Unmounts the disk. Returns `false` if the suite still uses it, and the timeout has not passed.
    fn unmount(&mut self) -> bool {
        if self.is_removed {
            return true;
        }
        for (path, _) in &self.open_files {
            let _ = umount2(path, MntFlags::MNT_DETACH);
        }
        match umount2(&self.folder, MntFlags::empty()) {
            Err(Errno::EBUSY) if self.unused_since.is_some_and(|since| since.elapsed() < UNMOUNT_TIMEOUT) => {
                self.keep_open_files();
                return false;
            }
            // If the suite has moved a folder above it, the mount ends with the execution.
            Err(_) => _ = umount2(&self.folder, MntFlags::MNT_DETACH),
            Ok(()) => {}
        }
        true
    }
}

impl Tracer {
    /// The index of the mount that covers this folder, or a part of it.
    pub(super) fn overlapping_mount(&self, folder: &Path) -> Option<usize> {
        self.disk_mounts.iter().position(|disk| !disk.is_removed && overlap(&disk.folder, folder))
    }

    /// Has the data folder of a server copied to its disk. Returns the mount to make, if the folder needs one.
    pub(super) fn copy_to_disk(&mut self, id: ServerId) -> Result<Option<DiskMount>> {
        let Some(folder) = self.servers[&id].folder.clone() else { return Ok(None) };
        // A folder that is already on a disk stays there, and the servers share it.
        if let Some(index) = self.overlapping_mount(&folder) {
            let disk = &mut self.disk_mounts[index];
            disk.users.insert(id);
            disk.unused_since = None;
            disk.is_killed = false;
            disk.is_shared = true;
            return self.report(&Report::Shared(self.disk_mounts[index].owner)).map(|()| None);
        }

        let is_new = !folder.exists() && DirBuilder::new().recursive(true).mode(0o700).create(&folder).is_ok();
        // The server will report what is wrong with its folder.
        let Some(opened) = File::open(&folder).ok().filter(|_| folder.is_dir()) else { return Ok(None) };
        self.channel.as_ref().expect("only the controller has disks").send(opened)?;
        if let Reply::Refused = self.ask(&Report::Lend(id))? {
            return Ok(None);
        }

        let open_files = self.open_files_in(&folder);
        let users = BTreeSet::from([id]);
        Ok(Some(DiskMount {
            owner: id,
            folder,
            users,
            unused_since: None,
            is_killed: false,
            is_shared: false,
            is_new,
            is_removed: false,
            open_files,
        }))
    }

    /// The files in a folder that any traced process has open, each with a descriptor to bind-mount it from.
    fn open_files_in(&self, folder: &Path) -> Vec<(PathBuf, File)> {
        let processes = BTreeSet::from_iter(self.threads.values().map(|thread| thread.process));
        let links = processes.into_iter().flat_map(|pid| {
            descriptors_of(pid).into_iter().map(move |descriptor| format!("/proc/{pid}/fd/{descriptor}"))
        });
        let paths =
            links.filter_map(|link| fs::read_link(link).ok()).filter(|path| path.starts_with(folder) && path.is_file());
        let open =
            |path: PathBuf| File::options().read(true).custom_flags(O_PATH).open(&path).ok().map(|file| (path, file));
        BTreeSet::from_iter(paths).into_iter().filter_map(open).collect()
    }

    /// Unmounts a data folder that a thread is about to remove, because a mount point can't be removed.
    pub(super) fn unmount_before_rmdir(&mut self, path: impl FnOnce() -> Option<PathBuf>) {
        let Some(path) = (!self.disk_mounts.is_empty()).then(path).flatten() else { return };
        let Some(disk) = self.disk_mounts.iter_mut().find(|disk| !disk.is_removed && disk.folder == path) else {
            return;
        };
        let is_empty = fs::read_dir(&path).is_ok_and(|mut entries| entries.next().is_none());
        if is_empty && umount2(&path, MntFlags::MNT_DETACH).is_ok() {
            disk.is_removed = true;
            // The mount hid the original files. Remove them, so that the rmdir succeeds.
            fs::read_dir(&path).into_iter().flatten().flatten().for_each(|entry| _ = remove(&entry.path()));
        }
    }

    /// Records that a server no longer uses its folder.
    pub(super) fn release_mount(&mut self, id: ServerId, is_killed: bool) {
        for disk in &mut self.disk_mounts {
            if disk.users.remove(&id) && disk.users.is_empty() {
                disk.unused_since = Some(Instant::now());
                disk.is_killed = is_killed && !disk.is_shared;
            }
        }
    }

    /// Unmounts the disks that no server uses any more, and has their files copied back.
    pub(super) fn unmount_unused(&mut self) -> Result<()> {
        if !self.disk_mounts.iter().any(DiskMount::is_unused) {
            return Ok(());
        }
        // The threads stay stopped until the tracer handles their stops.
        interrupt(&self.threads_of(None));
        std::thread::sleep(PATH_LOOKUP_TIME);
        for disk in Vec::from_iter(self.disk_mounts.extract_if(.., |disk| disk.is_unused() && disk.unmount())) {
            self.report(&Report::Returned { server: disk.owner, is_killed: disk.is_killed && !disk.is_removed })?;
            if disk.is_new && !disk.is_removed && !self.servers.contains_key(&disk.owner) {
                // Remove a folder that was only created for the mount. This fails if the server has put files there.
                let _ = fs::remove_dir(&disk.folder);
            }
        }
        Ok(())
    }
}
