//! The files that a launcher may change: its project, the home directory, /tmp and /var/tmp. Each run has its own.
//!
//! The controller mounts the first two as overlays in its own mount namespace, so they cost no copy, and end with it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use serde::{Deserialize, Serialize};

use super::LAUNCHER;
use crate::host::containment::has_own_mounts;
use crate::testbed::images::{UPPER, mount_overlay, remove};

/// The names of the folders in a workspace. A node's data directory has the same ones, but for the home.
pub(super) const PROJECT: &str = "project";
pub(super) const HOME: &str = "home";
/// The temporary folders, each with its usual path.
pub(super) const TEMPORARY: [(&str, &str); 2] = [("tmp", "/tmp"), ("var-tmp", "/var/tmp")];

/// The paths of the host that a workspace covers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Roots {
    pub project: PathBuf,
    pub home: Option<PathBuf>,
}

/// A run's private copy of the folders that a launcher may change. Dropping it removes all its files.
#[derive(Debug)]
pub(crate) struct Workspace {
    pub(super) folder: PathBuf,
    pub roots: Roots,
    mounts: Vec<PathBuf>,
}

impl Workspace {
    /// Where the workspace lies beside these logs. Test runners that search a project skip names with a leading dot.
    pub(crate) fn folder_in(logs: &Path) -> PathBuf {
        logs.join(format!(".{LAUNCHER}.files"))
    }

    /// Creates a workspace for a launcher that starts in `folder`.
    pub(crate) fn create(logs: &Path, folder: &Path) -> Result<Self> {
        ensure!(has_own_mounts(), "a launcher needs temblor's own mount namespace; see `temblor doctor`");
        Self::create_in_own_namespace(logs, folder)
    }

    /// Creates a workspace in the mount namespace that this process has made for itself.
    pub(super) fn create_in_own_namespace(logs: &Path, folder: &Path) -> Result<Self> {
        let home = std::env::home_dir().and_then(|home| home.canonicalize().ok());
        let is_project = |above: &&Path| above.join(".git").exists() && home.as_deref() != Some(above);
        let project = folder.ancestors().find(is_project).unwrap_or(folder).to_owned();
        let roots = Roots { project: project.clone(), home: None };
        let mut workspace = Self { folder: Self::folder_in(logs), roots, mounts: Vec::new() };

        remove(&workspace.folder)?;
        for (name, _) in TEMPORARY {
            let temporary = workspace.folder.join(name);
            fs::create_dir_all(&temporary)?;
            fs::set_permissions(&temporary, Permissions::from_mode(0o1777))?;
        }
        workspace.overlay(PROJECT, &project).with_context(|| {
            let needs = "that needs overlayfs, Linux 5.11, and a directory without mounts below it";
            format!("failed to make a private copy of {} ({needs})", project.display())
        })?;

        // Few launchers write to the home directory, so one with mounts below it stays as it is.
        let home = home.filter(|home| home.parent().is_some() && !home.starts_with(&project));
        workspace.roots.home = home.filter(|home| workspace.overlay(HOME, home).is_ok());
        Ok(workspace)
    }

    /// The file that a node's server creates when it goes into the background.
    pub(crate) fn background_marker(logs: &Path, node: &str) -> PathBuf {
        Self::folder_in(logs).join(format!("{node}.background"))
    }

    /// The folder with the files that have been written to one of the overlays.
    pub(super) fn changes(&self, name: &str) -> PathBuf {
        self.layer(name).join(UPPER)
    }

    fn layer(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{name}.layer"))
    }

    fn overlay(&mut self, name: &str, lower: &Path) -> Result<()> {
        let layer = self.layer(name);
        let root = self.folder.join(name);
        fs::create_dir_all(&layer)?;
        fs::create_dir(&root)?;
        if mount_overlay(lower, &layer, &root).is_err() {
            // Some file systems can't keep the changes, such as the root of a container.
            mount(Some("tmpfs"), &layer, Some("tmpfs"), MsFlags::MS_NOSUID, Some("mode=755"))?;
            self.mounts.push(layer.clone());
            mount_overlay(lower, &layer, &root)?;
        }
        self.mounts.push(root);
        Ok(())
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        // Whatever stays is removed with the run's folder.
        if self.mounts.iter().rev().all(|path| umount2(path, MntFlags::MNT_DETACH).is_ok()) {
            let _ = remove(&self.folder);
        }
    }
}
