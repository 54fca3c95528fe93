//! Mounts a launcher's [`Workspace`], or a node's copy of it, at the paths that the launcher and its servers expect.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use nix::libc::O_PATH;
use nix::mount::{MsFlags, mount};
use nix::sched::CloneFlags;
use serde::{Deserialize, Serialize};

use super::workspace::{HOME, PROJECT, TEMPORARY};
use super::{Roots, Workspace};
use crate::testbed::machines::{become_user, user_inside};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct View {
    /// The run's folder for the nodes, which has the workspace.
    pub logs: PathBuf,
    pub roots: Roots,
    /// Paths of the host that have to stay visible, even in a temporary folder.
    pub kept: Vec<PathBuf>,
    /// The launcher has none.
    pub copy: Option<NodeCopy>,
}

/// A node's copy of the workspace.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeCopy {
    pub data: PathBuf,
    /// The files and folders that were not copied. They are mounted from the workspace.
    pub shared: Vec<PathBuf>,
}

impl View {
    /// Moves this process into a mount namespace with this view.
    pub(super) fn enter(&self) -> Result<()> {
        become_user(user_inside(), CloneFlags::CLONE_NEWNS).map_err(|refusal| anyhow!("{refusal}"))?;
        let workspace = Workspace::folder_in(&self.logs);
        let own = self.copy.as_ref().map_or(&workspace, |copy| &copy.data);
        for path in self.copy.iter().flat_map(|copy| &copy.shared) {
            // The launcher may have removed a file since.
            if let Ok(source) = open(&workspace.join(path)) {
                bind(&source, &own.join(path))?;
            }
        }

        // Later mounts cover earlier ones.
        let mut mounts = Vec::new();
        for (name, path) in TEMPORARY.into_iter().filter(|(_, path)| Path::new(path).is_dir()) {
            mounts.push((own.join(name), PathBuf::from(path)));
        }
        // The machine's own /tmp has only what its programs need of the host's.
        let needed = fs::read_dir("/tmp")?.flatten().map(|entry| entry.path());
        let kept = self.kept.iter().cloned().chain(std::env::current_exe()).filter(|path| path.starts_with("/var/tmp"));
        mounts.extend(needed.chain(kept).filter(|path| path.exists()).map(|path| (path.clone(), path)));
        mounts.extend(self.roots.home.clone().map(|home| (workspace.join(HOME), home)));
        mounts.push((own.join(PROJECT), self.roots.project.clone()));
        mounts.push((self.logs.clone(), self.logs.clone()));

        // Open all sources first, because the mounts cover them.
        let opened = mounts
            .iter()
            .map(|(source, _)| open(source).with_context(|| format!("failed to open {}", source.display())));
        for (source, (_, target)) in opened.collect::<Result<Vec<_>>>()?.iter().zip(&mounts) {
            bind(source, target)?;
        }
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(O_PATH).open(path)
}

fn bind(source: &File, target: &Path) -> Result<()> {
    let bind = || -> io::Result<()> {
        if source.metadata()?.is_dir() {
            fs::create_dir_all(target)?;
        } else if !target.exists() {
            fs::create_dir_all(target.parent().unwrap_or(target))?;
            File::create_new(target)?;
        }
        let source = format!("/proc/self/fd/{}", source.as_raw_fd());
        Ok(mount(Some(&*source), target, None::<&str>, MsFlags::MS_BIND | MsFlags::MS_REC, None::<&str>)?)
    };
    bind().with_context(|| format!("failed to mount {}", target.display()))
}
