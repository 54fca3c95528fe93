//! The writable layers of a node's containers, which hold what they write outside their volumes. A layer lies beside
//! the logs, survives a crash, and is removed when the run ends.
//!
//! A layer can't lie on a served disk, because overlayfs needs extended attributes and whiteouts.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::tree::remove;
use super::{Image, Mount, MountKind, top};
use crate::testbed::disk::directory::entries;

/// What a layer has: the changes, with the work folder of overlayfs; or a whole copy of the image.
pub(crate) const UPPER: &str = "upper";
pub(super) const WORK: &str = "work";
pub(super) const COPY: &str = "copy";
/// The part of that copy that is in memory, if any.
pub(super) const TOP: &str = "top";
/// The file that is written when a layer is ready for its first program.
pub(super) const READY_MARKER: &str = "begun";
/// The files that temblor writes at each start.
const GENERATED_FILES: [&str; 5] = ["etc/hosts", "etc/hostname", "etc/resolv.conf", "etc/passwd", "etc/group"];

/// The writable layers of one node, and its copies of the files that containers get from the host.
pub(crate) struct WritableLayers(PathBuf);

/// What one daemon has written into one folder of its image.
pub(crate) struct Written {
    pub daemon: String,
    pub folder: String,
    pub bytes: u64,
}

impl WritableLayers {
    pub(crate) fn of(logs: &Path, node: &str) -> Self {
        Self(logs.join(format!("{node}.layers")))
    }

    /// The layer of a daemon with these mounts. With another image it gets an empty one, as a new container does.
    pub(crate) fn layer(&self, daemon: &str, image: &Image, mounts: &[Mount]) -> io::Result<PathBuf> {
        let daemon_folder = self.0.join("daemons").join(daemon);
        let layer = daemon_folder.join(image.config.key());
        if !layer.exists() {
            list(daemon_folder.clone()).for_each(|old| top::release(&old));
            remove(&daemon_folder)?;
            fs::create_dir_all(&layer)?;
            if mounts.iter().any(|mount| mount.kind == MountKind::Volume) {
                top::create(&layer)?;
            }
        }
        Ok(layer)
    }

    /// The path for a copy of a file or a folder. Its parent exists.
    pub(crate) fn copy(&self, key: u64) -> io::Result<PathBuf> {
        let files_folder = self.0.join("files");
        fs::create_dir_all(&files_folder).map(|()| files_folder.join(format!("{key:016x}")))
    }

    /// What the daemons have written, the fullest folder first.
    pub(crate) fn written(&self) -> Vec<Written> {
        let mut sizes: BTreeMap<(String, String), u64> = BTreeMap::new();
        for daemon in list(self.0.join("daemons")) {
            let name = daemon.file_name().unwrap_or_default().to_string_lossy().into_owned();
            for (file, bytes) in
                list(daemon).flat_map(|layer| [UPPER, COPY, TOP].map(|part| changed_files(&layer, part)).concat())
            {
                let folder = Path::new("/").join(file.parent().unwrap_or(Path::new("")));
                *sizes.entry((name.clone(), folder.display().to_string())).or_default() += bytes;
            }
        }

        let sizes = sizes.into_iter().filter(|(_, bytes)| *bytes > 0);
        let mut folders = Vec::from_iter(sizes.map(|((daemon, folder), bytes)| Written { daemon, folder, bytes }));
        folders.sort_by_key(|written| std::cmp::Reverse(written.bytes));
        folders
    }

    pub(crate) fn erase(&self) -> io::Result<()> {
        list(self.0.join("daemons")).flat_map(list).for_each(|layer| top::release(&layer));
        remove(&self.0)
    }
}

fn list(folder: PathBuf) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The files that programs have written in a part of a layer, with their lengths.
fn changed_files(layer: &Path, part: &str) -> Vec<(PathBuf, u64)> {
    let Ok(marker) = layer.join(READY_MARKER).metadata() else { return Vec::new() };
    let root = layer.join(part);
    let is_new =
        |metadata: &fs::Metadata| (metadata.mtime(), metadata.mtime_nsec()) >= (marker.mtime(), marker.mtime_nsec());
    let files = entries(&root).into_iter().flatten().filter(|(_, metadata)| metadata.is_file() && is_new(metadata));
    let files = files.filter_map(|(path, metadata)| Some((path.strip_prefix(&root).ok()?.to_owned(), metadata.len())));
    files.filter(|(path, _)| !GENERATED_FILES.iter().any(|generated| path == Path::new(generated))).collect()
}
