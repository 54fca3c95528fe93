//! What all parts of a running campaign share.

use anyhow::{Context, Result};

use super::folder::CampaignFolder;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;
use crate::executor::processes::Interrupts;

/// The state of a campaign.
pub struct CampaignContext<'a> {
    /// The definition.
    pub definition: &'a Definition,
    /// The seed of all plans.
    pub seed: u64,
    /// Where its files are.
    pub folder: &'a CampaignFolder,
    /// The part of the runs that this machine makes.
    pub shard: Shard,
    /// Whether a person ended it.
    pub interrupts: Interrupts,
}

impl CampaignContext<'_> {
    /// Whether a person ended it.
    pub fn is_interrupted(&self) -> bool {
        self.interrupts.count() > 0
    }

    /// A folder for temporary runs.
    ///
    /// # Errors
    /// It can't be made.
    pub fn scratch(&self) -> Result<tempfile::TempDir> {
        tempfile::tempdir_in(self.folder.make_scratch()?).context("failed to create a directory for the nodes")
    }
}
