//! Collects the regressions of shards, and leaves one for each failure.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;

use super::Attempt;
use crate::campaign::folder::{CampaignFolder, Invocation};
use crate::campaign::regression::remembered;
use crate::campaign::regressions;
use crate::campaign::summary::Summary;
use crate::systems::trust::{Consent, admit_folder};

/// The folder in the merged campaign for the regressions that another shard's has replaced.
const DUPLICATES: &str = "duplicate-regressions";

/// Unites the regressions of these attempts, for the merged campaign with this summary.
pub(super) fn unite(
    attempts: &[Attempt],
    whole: &CampaignFolder,
    invocation: &Invocation,
    summary: &Summary,
) -> Result<()> {
    let Some(name) = invocation.regressions.file_name() else { return Ok(()) };
    let merged = whole.path().with_file_name(name);

    // The regressions of a search are among its results. Those of a campaign file are the user's to copy.
    if merged == remembered::folder(whole.path(), &invocation.outline.name) {
        for attempt in attempts {
            remembered::copy(&attempt.folder.below("regressions"), &merged, |_| true)?;
            // A search copies them into its folder only when it ends.
            if attempt.was_killed {
                let beside = attempt.folder.path().canonicalize()?.with_file_name(name);
                remembered::copy(&beside, &merged, |name| attempt.found.contains(name))?;
            }
        }
    }

    let needed = BTreeSet::from_iter(summary.failures.iter().filter_map(|failure| failure.regression.clone()));
    let mut duplicates = BTreeSet::from_iter(attempts.iter().flat_map(|attempt| attempt.created.clone()));
    duplicates.retain(|name| !needed.contains(name) && summary.regressions.iter().all(|known| known.name != *name));
    if duplicates.is_empty() {
        return Ok(());
    }

    set_aside(&merged, &needed, &duplicates, whole)?;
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
    duplicates.intersection(&present).try_for_each(|name| regressions::forget(folder, name))
}
