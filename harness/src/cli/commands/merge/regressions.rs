//! Collects the regressions of shards, and leaves one for each failure.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::Attempt;
use crate::campaign::folder::{CampaignFolder, Invocation};
use crate::campaign::records::entry::Entries;
use crate::campaign::regression::remembered;
use crate::campaign::regressions;
use crate::campaign::summary::Summary;
use crate::host::terminal::note;
use crate::systems::trust::{Consent, admit_folder};

/// The folder in the merged campaign for the regressions that another shard's has replaced.
const DUPLICATES: &str = "duplicate-regressions";

/// Copies the regressions that these attempts at a search keep among their results. Those of a campaign file are the user's to copy.
pub(super) fn collect(attempts: &[Attempt], whole: &CampaignFolder, invocation: &Invocation) -> Result<()> {
    let merged = remembered::folder(whole.path(), &invocation.outline.name);
    let Some(name) = merged.file_name().filter(|name| invocation.regressions.file_name() == Some(name)) else {
        return Ok(());
    };

    for attempt in attempts {
        remembered::copy(&attempt.folder.below("regressions"), &merged, |_| true)?;
        // A search copies them into its folder only when it ends.
        if attempt.was_killed {
            let beside = attempt.folder.path().canonicalize()?.with_file_name(name);
            remembered::copy(&beside, &merged, |name| attempt.found.contains(name))?;
        }
    }
    Ok(())
}

/// Leaves one of the regressions that several shards have created for one failure of the merged journal.
pub(super) fn remove_duplicates(
    entries: &Entries,
    whole: &CampaignFolder,
    invocation: &Invocation,
    summary: &Summary,
) -> Result<()> {
    // Only a failure in this journal is sure to be in the summary, under some regression. That of a replaced attempt is not.
    let created = entries.triages().filter(|(triage, _)| triage.is_new);
    let mut duplicates = BTreeSet::from_iter(created.filter_map(|(triage, _)| triage.regression.clone()));
    let needed = BTreeSet::from_iter(summary.failures.iter().filter_map(|failure| failure.regression.clone()));
    duplicates.retain(|name| !needed.contains(name) && summary.regressions.iter().all(|known| known.name != *name));
    let Some(name) = invocation.regressions.file_name().filter(|_| !duplicates.is_empty()) else { return Ok(()) };

    set_aside(&whole.path().with_file_name(name), &needed, &duplicates, whole)?;
    if admit_folder(&invocation.regressions, whole.path(), Consent::Missing).is_ok() {
        set_aside(&invocation.regressions, &needed, &duplicates, whole)?;
    }
    Ok(())
}

/// Moves the duplicates out of a folder, provided that it has all the regressions that stand for them.
fn set_aside(
    folder: &Path,
    needed: &BTreeSet<String>,
    duplicates: &BTreeSet<String>,
    whole: &CampaignFolder,
) -> Result<()> {
    let present = BTreeSet::from_iter(regressions::load(folder)?.iter().map(regressions::Regression::name));
    if needed.is_empty() || !needed.is_subset(&present) {
        return Ok(());
    }

    remembered::copy(folder, &whole.below(DUPLICATES), |name| duplicates.contains(name))?;
    for name in duplicates.intersection(&present) {
        regressions::forget(folder, name)?;
        note(&format!("moved regression {name} to {DUPLICATES}/: another shard saved the same failure"));
    }
    Ok(())
}
