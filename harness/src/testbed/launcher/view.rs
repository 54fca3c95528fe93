//! Mounts a launcher's [`Workspace`], or a node's copy of it, at the paths that the launcher and its servers expect.
//!
//! The rest of the host becomes read-only. Data there would escape all disk faults, and be left for the next run.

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
use crate::testbed::machines::{become_user, seen_inside, user_inside};

/// Where a view has the whole workspace, for the links in a node's copy.
pub(super) const WORKSPACE_INSIDE: &str = "/dev/shm/.temblor-workspace";
/// The folders that a machine has for itself, or that keep no files.
const MACHINE_FOLDERS: [&str; 5] = ["/dev", "/proc", "/run", "/var/run", "/sys"];

/// The file system as a launcher or one of its servers sees it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct View {
    /// The run's folder for the nodes, which has the workspace.
    pub logs: PathBuf,
    pub roots: Roots,
    /// Paths of the host that have to stay visible, even in a temporary folder.
    pub kept: Vec<PathBuf>,
    /// The node's copy of the workspace; `None` in the launcher's view.
    pub copy: Option<NodeCopy>,
}

/// A node's copy of the workspace.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeCopy {
    pub data: PathBuf,
    /// The files and folders that are mounted from the workspace.
    pub mounts: Vec<PathBuf>,
}

impl View {
    /// Moves this process into a mount namespace with this view.
    pub(super) fn enter(&self) -> Result<()> {
        become_user(user_inside(), CloneFlags::CLONE_NEWNS).map_err(|refusal| anyhow!("{refusal}"))?;
        self.mount()
    }

    /// Mounts this view, in a process that already has a mount namespace of its own.
    pub(super) fn mount(&self) -> Result<()> {
        let workspace = Workspace::folder_in(&self.logs);
        let files_root = self.copy.as_ref().map_or(&workspace, |copy| &copy.data);
        for path in self.copy.iter().flat_map(|copy| &copy.mounts) {
            // The launcher may have removed a file since.
            if let Ok(source) = open(&workspace.join(path)) {
                bind(&source, &files_root.join(path))?;
            }
        }

        // List the pairs of source and target. Later mounts cover earlier ones.
        let mut mounts = Vec::new();
        for (name, path) in TEMPORARY.into_iter().filter(|(_, path)| Path::new(path).is_dir()) {
            mounts.push((files_root.join(name), PathBuf::from(path)));
        }
        // The temporary folders are now the workspace's. Mount back what the programs need of the old ones.
        let tmp_entries = fs::read_dir("/tmp")?.flatten().map(|entry| entry.path());
        let var_tmp_paths =
            self.kept.iter().cloned().chain(std::env::current_exe()).filter(|path| path.starts_with("/var/tmp"));
        mounts.extend(tmp_entries.chain(var_tmp_paths).filter(|path| path.exists()).map(|path| (path.clone(), path)));
        mounts.extend(self.roots.home.clone().map(|home| (workspace.join(HOME), home)));
        mounts.push((files_root.join(PROJECT), self.roots.project.clone()));
        mounts.push((self.logs.clone(), self.logs.clone()));
        mounts.push((workspace.clone(), WORKSPACE_INSIDE.into()));

        // Open all sources first, because the mounts cover them.
        let opened = mounts
            .iter()
            .map(|(source, _)| open(source).with_context(|| format!("failed to open {}", source.display())));
        for (source, (_, target)) in opened.collect::<Result<Vec<_>>>()?.iter().zip(&mounts) {
            bind(source, target)?;
        }
        self.protect_host().context("failed to make the host's files read-only")
    }

    /// Remounts everything read-only, except for the workspace and the machine's own folders.
    fn protect_host(&self) -> io::Result<()> {
        let mut writable = Vec::from(MACHINE_FOLDERS.map(PathBuf::from));
        writable.extend([self.roots.project.clone(), self.logs.canonicalize()?, seen_inside(&self.logs, &self.logs)]);
        writable.extend(self.roots.home.clone());

        // The fifth and sixth fields are a mount's path and its options (proc_pid_mountinfo(5)).
        for line in String::from_utf8_lossy(&fs::read("/proc/self/mountinfo")?).lines() {
            let [_, _, _, _, path, options, ..] = Vec::from_iter(line.split(' '))[..] else { continue };
            let path = PathBuf::from(path.replace("\\040", " ").replace("\\011", "\t").replace("\\134", "\\"));
            let is_temporary = TEMPORARY.iter().any(|(_, temporary)| path == Path::new(temporary));
            if is_temporary || options.starts_with("ro") || writable.iter().any(|folder| path.starts_with(folder)) {
                continue;
            }

            // A mount has to keep the flags that it came with. One that another mount covers can't be reached, and
            // needs no change.
            let locked_flags =
                [("nosuid", MsFlags::MS_NOSUID), ("nodev", MsFlags::MS_NODEV), ("noexec", MsFlags::MS_NOEXEC)];
            let kept_flags = locked_flags.into_iter().filter(|(name, _)| options.contains(name)).map(|(_, flag)| flag);
            let flags = MsFlags::from_iter(kept_flags) | MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
            let _ = mount(None::<&str>, &path, None::<&str>, flags, None::<&str>);
        }
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(O_PATH).open(path)
}

/// Bind-mounts a file or a folder, and creates the mount point if it is missing.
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
