//! Keeps the assertions of an image that has the native library of Antithesis.
//!
//! The SDKs write their local file only if nothing is at that library's path; Go's panics on a file that it can't load.
//! But instrumented programs are linked against it, by its name. So it moves to where only the loader looks.

use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

use super::tree::{remove, resolve_parent};
use super::{Container, Image, Mount, MountKind};

const NAME: &str = "libvoidstar.so";
const USUAL_PATH: &str = "/usr/lib/libvoidstar.so";
const FOLDER: &str = "/dev/voidstar";
const MOVED_PATH: &str = "/dev/voidstar/libvoidstar.so";
/// Loaders search some of these even if an entrypoint replaces `LD_LIBRARY_PATH`.
const LOADER_FOLDERS: [&str; 5] =
    ["/lib", "/usr/lib64", "/usr/local/lib", "/usr/lib/x86_64-linux-gnu", "/usr/lib/aarch64-linux-gnu"];

impl Container {
    /// Moves the library, if the image or one of the mounts has it.
    pub(crate) fn move_voidstar(&mut self, image: &Image) {
        let mounted = self.mounts.iter().position(|mount| mount.target == Path::new(USUAL_PATH));
        let Some(source) = mounted.map(|at| self.mounts.remove(at).source).or_else(|| image.find(USUAL_PATH)) else {
            return;
        };
        self.mounts.push(Mount { source, target: MOVED_PATH.into(), kind: MountKind::ReadOnly });
        self.environment.entry("LD_PRELOAD".to_owned()).and_modify(|list| *list = list.replace(USUAL_PATH, MOVED_PATH));
        let folders = self.environment.entry("LD_LIBRARY_PATH".to_owned()).or_default();
        *folders = if folders.is_empty() { FOLDER.to_owned() } else { format!("{folders}:{FOLDER}") };
    }
}

/// Takes a library that has moved out of the writable layer.
pub(super) fn hide_from_sdk(container: &Container, root: &Path) -> io::Result<()> {
    if container.mounts.iter().all(|mount| mount.target != Path::new(MOVED_PATH)) {
        return Ok(());
    }
    for folder in LOADER_FOLDERS {
        let link = resolve_parent(root, &Path::new(folder).join(NAME))?;
        if link.parent().is_some_and(Path::is_dir) {
            remove(&link).and_then(|()| symlink(MOVED_PATH, &link))?;
        }
    }
    // Last, because some of those folders may be links to this one.
    remove(&resolve_parent(root, Path::new(USUAL_PATH))?)
}
