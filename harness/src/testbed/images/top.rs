//! Makes `/` another device than the volumes where an image has to be copied. Stores such as MinIO refuse a drive on
//! the root's device.
//!
//! The top folder of a copied root is a tmpfs. The controller mounts it, so it survives a crash of the node and
//! vanishes with the run. Large folders stay in the copy on the host's disk, and are mounted on it.

use std::fs;
use std::io;
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statfs::{FUSE_SUPER_MAGIC, NFS_SUPER_MAGIC, OVERLAYFS_SUPER_MAGIC, statfs};

use super::layers::{COPY, READY_MARKER, TOP};
use super::root::COPY_VARIABLE;
use super::tree::{copy, remove};
use crate::host::containment::has_own_mounts;
use crate::testbed::disk::directory::entries;

/// The largest folder that moves into memory, in bytes.
const SMALL_MAX: u64 = 4 << 20;
const NONE: Option<&str> = None;

/// Gives a new layer a tmpfs for its top folder, if its image is likely to be copied. The controller calls this.
pub(super) fn create(layer: &Path) -> io::Result<()> {
    let without_overlays = [OVERLAYFS_SUPER_MAGIC, NFS_SUPER_MAGIC, FUSE_SUPER_MAGIC];
    let is_copied =
        std::env::var_os(COPY_VARIABLE).is_some() || without_overlays.contains(&statfs(layer)?.filesystem_type());
    if is_copied && has_own_mounts() {
        fs::create_dir(layer.join(TOP))?;
        mount(Some("tmpfs"), &layer.join(TOP), Some("tmpfs"), MsFlags::MS_NOSUID, Some("mode=755"))?;
    }
    Ok(())
}

/// Unmounts the top folder of a layer, if it has one.
pub(super) fn release(layer: &Path) {
    let _ = umount2(&layer.join(TOP), MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
}

/// Mounts the copy of an image as the root of a container.
pub(super) fn mount_copy(layer: &Path, root: &Path) -> io::Result<()> {
    let bind = |from: &Path, to: &Path| Ok(mount(Some(from), to, NONE, MsFlags::MS_BIND, NONE)?);
    let copied = layer.join(COPY);
    let is_new = !layer.join(READY_MARKER).exists();
    if !layer.join(TOP).exists() {
        return bind(&copied, root);
    }

    bind(&layer.join(TOP), root)?;
    for entry in fs::read_dir(&copied)?.collect::<io::Result<Vec<_>>>()? {
        let from = entry.path();
        let to = root.join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_dir()
            && (!is_new || entries(&from)?.iter().map(|(_, metadata)| metadata.len()).sum::<u64>() > SMALL_MAX)
        {
            fs::create_dir_all(&to).and_then(|()| bind(&from, &to))?;
            continue;
        }

        // A crash may have interrupted this before.
        if kind.is_symlink() {
            remove(&to).and_then(|()| std::os::unix::fs::symlink(fs::read_link(&from)?, &to))?;
        } else {
            copy(&from, &to)?;
        }
        remove(&from)?;
    }
    Ok(())
}
