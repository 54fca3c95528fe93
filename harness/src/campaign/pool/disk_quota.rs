//! The bound on what a campaign keeps on disk.
//!
//! Over the bound, the nodes' data goes first, then the whole folders of runs that repeat a kept one. The first run of each
//! distinct failure keeps all but its data, even if the bound is then exceeded. The journal records each removal before it happens.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::journal::Journal;
pub use crate::campaign::records::record::DroppedLine;
use crate::campaign::records::record::{Line, RunLine, TriageLine};
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::file;
use crate::campaign::settings::file::DISK;
use crate::campaign::triage::causes::failures;
use crate::host::files::read_within;
use crate::host::size::shown;
use crate::host::sort::SortCold;
use crate::host::text::counted;
use crate::store::excused_exits::KEPT_EXITS_MAX;

/// The run folders of a campaign, and their bound.
#[derive(Debug)]
pub(crate) struct Quota {
    folder: CampaignFolder,
    bound_bytes: u64,
    kept: BTreeMap<u64, Kept>,
}

/// A run that has a folder.
#[derive(Debug)]
struct Kept {
    run: RunLine,
    /// Those of all its failures, oldest first.
    triages: Vec<TriageLine>,
    /// The size of its folder, and the part of it that is the nodes' data.
    bytes: u64,
    data_bytes: u64,
}

impl Quota {
    /// Measures the runs in these lines of the journal, and completes the removals of a killed session.
    pub(crate) fn open(folder: &CampaignFolder, lines: &[Line]) -> Result<Self> {
        // A merge has no definition, because the programs that ran may be absent.
        let text = read_within(folder.path(), "campaign.toml").context("failed to read campaign.toml")?;
        let bound_bytes = file::parse(&text).map_or(DISK, |file| file.disk);
        let mut quota = Self { folder: folder.clone(), bound_bytes, kept: BTreeMap::new() };
        for line in lines {
            match line {
                Line::Dropped(dropped) => quota.remove(dropped)?,
                line => quota.take(line),
            }
        }
        Ok(quota)
    }

    /// Takes a new line of the journal.
    pub(crate) fn take(&mut self, line: &Line) {
        let k = match line {
            Line::Run(run) if run.folder.is_some() => {
                self.kept.insert(run.k, Kept { run: (**run).clone(), triages: Vec::new(), bytes: 0, data_bytes: 0 });
                run.k
            }
            Line::Triage(triage) => {
                self.kept.entry(triage.k).and_modify(|kept| kept.triages.push(triage.clone()));
                triage.k
            }
            _ => return,
        };
        let path = self.folder.below(&CampaignFolder::run(k));
        if let Some(kept) = self.kept.get_mut(&k) {
            (kept.bytes, kept.data_bytes) = (size(&path), data(&path).iter().map(|folder| size(folder)).sum());
        }
    }

    /// Removes files until the bound holds, or nothing more may go. Returns the lines that it has added to the journal.
    pub(crate) fn enforce(&mut self, journal: &mut Journal) -> Result<Vec<Line>> {
        let mut lines = Vec::new();
        let mut kept_bytes: u64 = self.kept.values().map(|kept| kept.bytes).sum();
        let order = if kept_bytes > self.bound_bytes { self.order() } else { Vec::new() };
        for (k, is_whole) in order {
            if kept_bytes <= self.bound_bytes {
                break;
            }
            let bytes = if is_whole { self.kept[&k].bytes } else { self.kept[&k].data_bytes };
            kept_bytes = kept_bytes.saturating_sub(bytes);
            let dropped = DroppedLine { k, is_whole, bytes, kept_bytes, bound_bytes: self.bound_bytes };
            lines.push(Line::Dropped(dropped.clone()));
            journal.append(&lines[lines.len() - 1])?;
            self.remove(&dropped)?;
        }
        Ok(lines)
    }

    /// What may go, in this order: the run, and whether its whole folder. A failure stays until it has been examined.
    fn order(&self) -> Vec<(u64, bool)> {
        let first = self.first_runs();
        let mut runs: Vec<&Kept> = self.kept.values().rev().collect();
        runs.retain(|kept| kept.triages.len() >= kept.run.causes().len());
        runs.sort_cold_by_key(|kept| (first.contains(&kept.run.k), kept.run.mark));
        let data = runs.iter().filter(|kept| kept.data_bytes > 0).map(|kept| (kept.run.k, false));
        data.chain(runs.iter().filter(|kept| !first.contains(&kept.run.k)).map(|kept| (kept.run.k, true))).collect()
    }

    /// The runs that repeat no other, and those that the reports show.
    fn first_runs(&self) -> BTreeSet<u64> {
        let runs: Vec<&RunLine> = self.kept.values().map(|kept| &kept.run).collect();
        let triages: Vec<Line> = self.kept.values().flat_map(|kept| kept.triages.clone()).map(Line::Triage).collect();
        let shown = failures(&runs, &triages, &[]).into_iter().filter_map(|failure| failure.runs.first().copied());
        // Later runs or other shards may split a failure in two, so this looks at more than what is distinct today.
        let mut kinds = BTreeSet::new();
        let is_first = |Kept { run, triages, .. }: &&Kept| {
            let failure = run.failure.as_ref().map(|failure| (failure.property.clone(), failure.shape.clone()));
            let needs = triages.last().map(|triage| (triage.needs.clone(), triage.reproduced.is_some()));
            let errors = Vec::from_iter(run.causes().into_iter().map(|cause| cause.error));
            let failure = failure.map(|failure| (failure, errors, run.item().map(|item| item.situation.clone())));
            let place = failure.is_none().then(|| run.place());
            !matches!(run.mark, RunMark::Held | RunMark::Idle)
                && kinds.insert((run.system.clone(), run.mark, failure, needs, place))
        };
        let first: BTreeSet<u64> = self.kept.values().filter(is_first).map(|kept| kept.run.k).collect();
        let mut exits = BTreeSet::new();
        let has_new_exit = |run: &&&RunLine| run.excused_exits().filter(|key| exits.insert(key.clone())).count() > 0;
        let with_exits = Vec::from_iter(runs.iter().filter(has_new_exit).map(|run| run.k));
        let has_new_reason = |run: &&&RunLine| run.undecided().is_some_and(|why| exits.insert(why.key()));
        let with_reasons = Vec::from_iter(runs.iter().filter(has_new_reason).map(|run| run.k).take(KEPT_EXITS_MAX));
        let has_new_cause =
            |run: &&&RunLine| run.expected_causes().filter(|key| exits.insert((*key).clone())).count() > 0;
        let with_causes = Vec::from_iter(runs.iter().filter(has_new_cause).map(|run| run.k).take(KEPT_EXITS_MAX));
        first.into_iter().chain(shown).chain(with_exits).chain(with_reasons).chain(with_causes).collect()
    }

    fn remove(&mut self, dropped: &DroppedLine) -> Result<()> {
        let run = CampaignFolder::run(dropped.k);
        if dropped.is_whole {
            self.kept.remove(&dropped.k);
            return self.folder.remove(&run);
        }
        if let Some(kept) = self.kept.get_mut(&dropped.k) {
            kept.bytes = kept.bytes.saturating_sub(std::mem::take(&mut kept.data_bytes));
        }
        let remove =
            |path: &PathBuf| fs::remove_dir_all(path).with_context(|| format!("failed to remove {}", path.display()));
        data(&self.folder.below(&run)).iter().try_for_each(remove)
    }
}

/// The data directories of a run's nodes. Links are not followed, because the folder may come from a stranger.
fn data(run: &Path) -> Vec<PathBuf> {
    let nodes = Some(run.join("nodes")).filter(|nodes| !nodes.is_symlink());
    let entries = nodes.and_then(|nodes| fs::read_dir(nodes).ok()).into_iter().flatten().flatten();
    // That folder has the adapter of a bundled system.
    let entries = entries.filter(|entry| entry.file_name() != "system");
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect()
}

/// The space that the files below a folder take, in bytes.
fn size(folder: &Path) -> u64 {
    let of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(facts) if facts.is_dir() => size(&entry.path()),
        facts => facts.map_or(0, |facts| facts.len().min(facts.blocks() * 512)),
    };
    fs::read_dir(folder).into_iter().flatten().flatten().map(of).sum()
}

/// What a campaign has dropped, in a sentence; `None` if nothing.
pub(crate) fn in_words(dropped: &[DroppedLine]) -> Option<String> {
    let last = dropped.last()?;
    let runs = |is_whole| dropped.iter().filter(move |line| line.is_whole == is_whole).map(|line| line.k);
    let whole: BTreeSet<u64> = runs(true).collect();
    let data = runs(false).filter(|k| !whole.contains(k)).count();
    let parts =
        [(data, "the nodes' data"), (whole.len(), "the whole directory")].into_iter().filter(|(count, _)| *count > 0);
    let parts: Vec<String> =
        parts.map(|(count, what)| format!("{what} of {}", counted(count, "run", "runs"))).collect();
    let freed = shown(dropped.iter().map(|line| line.bytes).fold(0, u64::saturating_add));
    let still = match last.kept_bytes > last.bound_bytes {
        true => "; the first run of each failure is always kept, and those exceed the limit",
        false => "",
    };
    Some(format!(
        "deleted to meet the `disk` limit of {}: {}, {freed} in total{still}",
        shown(last.bound_bytes),
        parts.join(" and ")
    ))
}

#[cfg(test)]
mod tests;
