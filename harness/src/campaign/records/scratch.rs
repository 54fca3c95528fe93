//! The folder for the temporary runs of a campaign.
//!
//! The folder is inside the campaign's folder, unless `TEMBLOR_SCRATCH` names another disk. Shards share their results
//! over the network, where a node's syncs would be slow. Either way it has a fixed name, so the next invocation deletes
//! the files of a killed one.

use std::fs::{self, DirBuilder};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::folder::{CampaignFolder, SCRATCH};
use crate::host::exit::usage;
use crate::host::files::remove_folder;
use crate::host::{info, trusted};

const SCRATCH_VARIABLE: &str = "TEMBLOR_SCRATCH";

impl CampaignFolder {
    /// Refuses a `TEMBLOR_SCRATCH` in which no folder can be created, before the campaign has any files.
    pub(crate) fn check_scratch() -> Result<()> {
        let Some(disk) = local_disk() else { return Ok(()) };
        let probe = fs::create_dir_all(&disk).and_then(|()| tempfile::tempfile_in(&disk));
        probe
            .map(drop)
            .map_err(|error| usage(format!("{SCRATCH_VARIABLE}: failed to write to {}: {error}", disk.display())))
    }

    /// Creates the folder for temporary runs, if necessary.
    pub(crate) fn make_scratch(&self) -> Result<PathBuf> {
        let Some(path) = self.local_scratch() else { return self.make(SCRATCH) };
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        created.map_err(|error| usage(format!("{SCRATCH_VARIABLE}: failed to create {}: {error}", path.display())))?;

        // Other users can guess its name.
        if !trusted::is_ours(&path) {
            return Err(usage(format!("{SCRATCH_VARIABLE}: {} belongs to another user, or is a link", path.display())));
        }
        Ok(path)
    }

    /// Deletes the temporary runs.
    pub(crate) fn remove_scratch(&self) -> Result<()> {
        if let Some(path) = self.local_scratch().filter(|path| trusted::is_ours(path)) {
            fs::remove_dir_all(&path).with_context(|| format!("failed to remove {}", path.display()))?;
        }
        self.remove(SCRATCH)
    }

    /// The folder of a run while it is under way.
    pub(crate) fn running(&self, run_number: u64) -> PathBuf {
        self.local_scratch().as_deref().unwrap_or(self.path()).join(Self::run(run_number))
    }

    /// Deletes the files of a run, wherever they are.
    pub(crate) fn remove_run(&self, run_number: u64) -> Result<()> {
        remove_folder(&self.running(run_number))?;
        self.remove(&Self::run(run_number))
    }

    /// This campaign's folder on the other disk, if there is one. It is named after a hash of the campaign's path.
    fn local_scratch(&self) -> Option<PathBuf> {
        let disk = local_disk()?;
        let own = self.path().canonicalize().unwrap_or_else(|_| self.path().to_owned());
        let name = format!("temblor-{}", info::hash(own.as_os_str().as_bytes()));
        std::path::absolute(disk.join(name)).ok()
    }
}

fn local_disk() -> Option<PathBuf> {
    std::env::var_os(SCRATCH_VARIABLE).filter(|disk| !disk.is_empty()).map(PathBuf::from)
}
