//! What all parts of a running campaign share.

use anyhow::{Context, Result};

use super::folder::CampaignFolder;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;
use crate::executor::processes::Interrupts;

/// The state of a campaign.
pub(crate) struct CampaignContext<'a> {
    /// The definition.
    pub definition: &'a Definition,
    /// The seed of all plans.
    pub seed: u64,
    /// The campaign's folder.
    pub folder: &'a CampaignFolder,
    /// The part of the runs that this host makes.
    pub shard: Shard,
    /// The signals with which the user ends the campaign.
    pub interrupts: Interrupts,
}

impl CampaignContext<'_> {
    /// Whether the user has interrupted the campaign.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupts.count() > 0
    }

    /// A folder for temporary runs.
    ///
    /// # Errors
    /// The folder can't be created.
    pub(crate) fn scratch(&self) -> Result<tempfile::TempDir> {
        tempfile::tempdir_in(self.folder.make_scratch()?).context("failed to create a directory for the nodes")
    }
}
