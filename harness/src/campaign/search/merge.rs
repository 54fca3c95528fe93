//! Merges what the shards of a search have learned and tried.

use std::path::Path;

use anyhow::{Context, Result};

use super::learned::{self, FILE_MAX, Learned, OF_SHARD};
use super::report::{FILE, ITEMS, SearchReport};
use crate::campaign::records::entries::Entries;
use crate::campaign::records::folder::CampaignFolder;
use crate::host::files::{read_text, read_within};
use crate::runner::sources::worklist::Row;

/// The folder of one attempt at a shard.
pub(crate) struct ShardFolder<'a> {
    pub path: &'a Path,
    /// Whether the shard's last invocation did not get to its end.
    pub was_killed: bool,
}

/// Unites these shards, for the campaign with this name and this journal.
pub(crate) fn shards(shards: &[ShardFolder<'_>], merged: &CampaignFolder, name: &str, entries: &Entries) -> Result<()> {
    let mut learned = Learned::default();
    let mut rows = Vec::new();
    // A damaged file must not cost the progress of the other shards, so its error waits until that is saved.
    let mut result = Ok(());
    for shard in shards {
        match read_learned(shard, name) {
            Ok(of_shard) => learned.unite(of_shard),
            Err(error) => result = Err(error),
        }
        match read_rows(&shard.path.join(ITEMS)) {
            Ok(of_shard) => rows.extend(of_shard),
            Err(error) => result = Err(error),
        }
    }
    if learned.systems.is_empty() {
        return result;
    }

    let reports = shards.iter().filter_map(|shard| SearchReport::read(shard.path)).collect();
    SearchReport::of_shards(reports, &learned, &rows).write(merged, entries, &learned, rows)?;
    learned.save(&learned::path_for(merged.path(), name)?)?;
    result
}

fn read_learned(shard: &ShardFolder<'_>, name: &str) -> Result<Learned> {
    let mut path = shard.path.join(OF_SHARD);
    // Earlier releases wrote that copy only at the end, and saved their progress beside the folder.
    if shard.was_killed && !path.exists() {
        path = learned::path_for(shard.path, name)?;
    }
    learned::read_with_advice(&path, "the next search will repeat this shard's items")
}

/// Copies the report of a search without shards, which has nothing to unite.
pub(crate) fn copy_report(search: &Path, merged: &CampaignFolder) -> Result<()> {
    for name in [FILE, ITEMS] {
        let path = search.join(name);
        if path.exists() {
            let text = read_within(search, name).with_context(|| format!("failed to read {}", path.display()))?;
            merged.write(name, &text)?;
        }
    }
    Ok(())
}

/// The items in a shard's file; none if it has no worklist.
fn read_rows(path: &Path) -> Result<Vec<Row>> {
    if !path.exists() {
        return Ok(Vec::new());
    }
    let text = read_text(path, FILE_MAX).with_context(|| format!("failed to read {}", path.display()))?;

    let mut rows = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        rows.push(serde_json::from_str(line).with_context(|| format!("{}, line {number}", path.display()))?);
    }
    Ok(rows)
}
