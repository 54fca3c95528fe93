//! Collects the regressions of shards, and leaves one for each failure.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::ShardFacts;
use crate::campaign::records::entries::Entries;
use crate::campaign::records::folder::{CampaignFolder, Invocation};
use crate::campaign::regression::regressions;
use crate::campaign::regression::remembered;
use crate::campaign::reports::summary::Summary;
use crate::host::terminal::note;
use crate::systems::trust::{Consent, admit_folder};

/// The folder in the merged campaign for the regressions that another shard's has replaced.
const DUPLICATES: &str = "duplicate-regressions";

/// Copies the regressions that the shards of a search keep among their results. The user has to copy those of a
/// campaign file.
pub(super) fn collect(shards: &[ShardFacts], merged: &CampaignFolder, invocation: &Invocation) -> Result<()> {
    let merged_regressions = remembered::folder(merged.path(), &invocation.outline.name);
    let Some(name) = merged_regressions.file_name().filter(|name| invocation.regressions.file_name() == Some(name))
    else {
        return Ok(());
    };

    for shard in shards {
        remembered::copy(&shard.folder.below("regressions"), &merged_regressions, |_| true)?;
        // A search copies them into its folder only when it ends.
        if shard.was_killed {
            let beside = shard.folder.path().canonicalize()?.with_file_name(name);
            remembered::copy(&beside, &merged_regressions, |name| shard.regression_names.contains(name))?;
        }
    }
    Ok(())
}

/// Leaves one of the regressions that several shards have created for one failure of the merged journal.
pub(super) fn remove_duplicates(
    entries: &Entries,
    merged: &CampaignFolder,
    invocation: &Invocation,
    summary: &Summary,
) -> Result<()> {
    // A duplicate is a regression that a triage in this journal created, and that the summary does not use. Regressions
    // from replaced results stay, because the summary may lack their failures.
    let created = entries.triages().filter(|triage| triage.is_new);
    let mut duplicates = BTreeSet::from_iter(created.filter_map(|triage| triage.regression.clone()));
    let needed = BTreeSet::from_iter(summary.failures.iter().filter_map(|failure| failure.regression.clone()));
    duplicates.retain(|name| !needed.contains(name) && summary.regressions.iter().all(|known| known.name != *name));
    let Some(name) = invocation.regressions.file_name().filter(|_| !duplicates.is_empty()) else { return Ok(()) };

    set_aside(&merged.path().with_file_name(name), &needed, &duplicates, merged)?;
    if admit_folder(&invocation.regressions, merged.path(), Consent::Missing).is_ok() {
        set_aside(&invocation.regressions, &needed, &duplicates, merged)?;
    }
    Ok(())
}

/// Moves the duplicates out of a folder, provided that it has all the regressions that stand for them.
fn set_aside(
    folder: &Path,
    needed: &BTreeSet<String>,
    duplicates: &BTreeSet<String>,
    merged: &CampaignFolder,
) -> Result<()> {
    let present = BTreeSet::from_iter(regressions::load(folder)?.iter().map(regressions::Regression::name));
    if needed.is_empty() || !needed.is_subset(&present) {
        return Ok(());
    }

    remembered::copy(folder, &merged.below(DUPLICATES), |name| duplicates.contains(name))?;
    for name in duplicates.intersection(&present) {
        regressions::forget(folder, name)?;
        note(&format!("moved regression {name} to {DUPLICATES}/: another shard saved the same failure"));
    }
    Ok(())
}
