//! Keeps the run folders of a campaign within its `disk` limit. A journal line names its run by the number in `k`.
//!
//! Over the limit, the nodes' data directories go first, then the whole folders of runs that repeat a kept one. The
//! first run of each distinct failure keeps all but its data, even if the limit is then exceeded. The campaign's
//! journal records each removal before it happens, so a campaign that was killed can complete it when it is resumed.
//!
//! `Quota::open` replays the journal when a campaign starts or resumes. The worker pool then calls `observe` and
//! `enforce` after each new line.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::campaign::records::entries::{Entries, Runs};
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::journal::Journal;
use crate::campaign::records::record::DroppedLine;
use crate::campaign::records::record::{Line, RunLine, TriageLine};
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::file;
use crate::campaign::settings::file::DISK;
use crate::campaign::triage::causes::distinct_failures;
use crate::host::files::read_within;
use crate::host::size::shown;
use crate::host::text::counted;
use crate::store::excused_exits::KEPT_EXITS_MAX;
use crate::testbed::launcher::Workspace;

/// The run folders of a campaign, and their bound.
#[derive(Debug)]
pub(crate) struct Quota {
    folder: CampaignFolder,
    bound_bytes: u64,
    /// The runs that still have a folder, by their numbers.
    kept: BTreeMap<u64, KeptRun>,
}

/// A run that has a folder.
#[derive(Debug)]
struct KeptRun {
    run: RunLine,
    /// The triages of the run's failures, oldest first.
    triages: Vec<TriageLine>,
    /// The size of the folder.
    bytes: u64,
    /// The part of `bytes` that is the nodes' data.
    data_bytes: u64,
}

/// Files of a run that may be removed.
struct Removal {
    run_number: u64,
    /// Whether the whole folder goes, and not only the nodes' data.
    is_whole: bool,
}

impl Quota {
    /// Measures the runs in these lines of the journal, and completes the removals of a killed invocation.
    pub(crate) fn open(folder: &CampaignFolder, lines: &[Line]) -> Result<Self> {
        // The file is only parsed, not checked, because `temblor merge` may lack the programs that it names.
        let text = read_within(folder.path(), "campaign.toml").context("failed to read campaign.toml")?;
        let bound_bytes = file::parse(&text).map_or(DISK, |file| file.disk);

        let mut quota = Self { folder: folder.clone(), bound_bytes, kept: BTreeMap::new() };
        for line in lines {
            match line {
                Line::Dropped(dropped) => quota.remove(dropped)?,
                line => quota.observe(line),
            }
        }
        Ok(quota)
    }

    /// Measures the run that a new line of the journal is about. A triage may have added files to its folder.
    pub(crate) fn observe(&mut self, line: &Line) {
        let run_number = match line {
            Line::Run(run) if run.folder.is_some() => {
                self.kept
                    .insert(run.number, KeptRun { run: (**run).clone(), triages: Vec::new(), bytes: 0, data_bytes: 0 });
                run.number
            }
            Line::Triage(triage) => {
                self.kept.entry(triage.run_number).and_modify(|kept| kept.triages.push(triage.clone()));
                triage.run_number
            }
            _ => return,
        };

        let path = self.folder.below(&CampaignFolder::run(run_number));
        if let Some(kept) = self.kept.get_mut(&run_number) {
            kept.bytes = size(&path);
            kept.data_bytes = data_directories(&path).iter().map(|folder| size(folder)).sum();
        }
    }

    /// Removes files until the bound holds, or nothing more may go. Returns the lines that it has added to the journal.
    pub(crate) fn enforce(&mut self, journal: &mut Journal) -> Result<Vec<Line>> {
        let mut kept_bytes: u64 = self.kept.values().map(|kept| kept.bytes).sum();
        if kept_bytes <= self.bound_bytes {
            return Ok(Vec::new());
        }

        let mut lines = Vec::new();
        for Removal { run_number, is_whole } in self.removal_order() {
            if kept_bytes <= self.bound_bytes {
                break;
            }
            let bytes = if is_whole { self.kept[&run_number].bytes } else { self.kept[&run_number].data_bytes };
            kept_bytes = kept_bytes.saturating_sub(bytes);

            let dropped = DroppedLine { run_number, is_whole, bytes, kept_bytes, bound_bytes: self.bound_bytes };
            let line = Line::Dropped(dropped.clone());
            journal.append(&line)?;
            self.remove(&dropped)?;
            lines.push(line);
        }
        Ok(lines)
    }

    /// Everything that may be removed, the least valuable first.
    fn removal_order(&self) -> Vec<Removal> {
        let protected = self.protected_runs();
        let mut runs: Vec<&KeptRun> = self.kept.values().rev().collect();
        // A run stays until each of its failures has had its triage.
        runs.retain(|kept| kept.triages.len() >= kept.run.causes().len());
        // Marks are ordered from a pass to a violation. Among equals, the latest run goes first.
        runs.sort_by_key(|kept| (protected.contains(&kept.run.number), kept.run.mark));

        let with_data = runs.iter().filter(|kept| kept.data_bytes > 0);
        let mut order = Vec::from_iter(with_data.map(|kept| Removal { run_number: kept.run.number, is_whole: false }));
        let unprotected = runs.iter().filter(|kept| !protected.contains(&kept.run.number));
        order.extend(unprotected.map(|kept| Removal { run_number: kept.run.number, is_whole: true }));
        order
    }

    /// The runs whose folders must stay: those that repeat no other, and those that the reports show as examples.
    fn protected_runs(&self) -> BTreeSet<u64> {
        let mut protected = self.first_of_each_kind();

        let runs: Vec<&RunLine> = self.kept.values().map(|kept| &kept.run).collect();
        let each_once = Vec::from_iter(runs.iter().map(|line| Runs { line, count: 1 }));
        let triages: Entries = self.kept.values().flat_map(|kept| kept.triages.clone()).map(Line::Triage).collect();
        // Group the runs by distinct failure, without saved failures of earlier campaigns, and keep each example.
        let failures = distinct_failures(&each_once, &triages, &[]).failures;
        protected.extend(failures.iter().filter_map(|failure| failure.runs.first()));

        // The reports also name a run for each process exit that a fault excuses, each reason for a missing verdict,
        // and each failure that the user expects.
        let mut keys_with_example = BTreeSet::new();
        let with_new_exit = runs.iter().filter(|run| insert_all(&mut keys_with_example, run.excused_exits()));
        protected.extend(with_new_exit.map(|run| run.number));
        let with_new_reason =
            runs.iter().filter(|run| run.undecided().is_some_and(|why| keys_with_example.insert(why.key())));
        protected.extend(with_new_reason.map(|run| run.number).take(KEPT_EXITS_MAX));
        let with_new_cause =
            runs.iter().filter(|run| insert_all(&mut keys_with_example, run.expected_causes().cloned()));
        protected.extend(with_new_cause.map(|run| run.number).take(KEPT_EXITS_MAX));
        protected
    }

    /// The first run of each kind, among those that did not pass. Kinds are finer than the distinct failures so far,
    /// because later runs or other shards may split a failure in two.
    fn first_of_each_kind(&self) -> BTreeSet<u64> {
        let mut kinds = BTreeSet::new();
        let mut first = BTreeSet::new();
        for KeptRun { run, triages, .. } in self.kept.values() {
            if matches!(run.mark, RunMark::Ok | RunMark::Untested) {
                continue;
            }

            // Failures differ by their violation, their errors, the situation in which the fault struck, the faults
            // that they need, and whether virtual time reproduces them. Other runs differ by their cell of the matrix.
            let errors = Vec::from_iter(run.causes().into_iter().map(|cause| cause.error));
            let situation = run.item().map(|item| &item.situation);
            let failure = run.failure.as_ref().map(|failure| (&failure.property, &failure.shape, errors, situation));
            let needs = triages.last().map(|triage| (&triage.needs, triage.reproduced.is_some()));
            let cell = if failure.is_none() { Some(run.place()) } else { None };
            if kinds.insert((&run.system, run.mark, failure, needs, cell)) {
                first.insert(run.number);
            }
        }
        first
    }

    /// Carries out a removal that the journal has recorded.
    fn remove(&mut self, dropped: &DroppedLine) -> Result<()> {
        let run = CampaignFolder::run(dropped.run_number);
        if dropped.is_whole {
            self.kept.remove(&dropped.run_number);
            return self.folder.remove(&run);
        }

        if let Some(kept) = self.kept.get_mut(&dropped.run_number) {
            kept.bytes = kept.bytes.saturating_sub(kept.data_bytes);
            kept.data_bytes = 0;
        }
        for path in data_directories(&self.folder.below(&run)) {
            fs::remove_dir_all(&path).with_context(|| format!("failed to remove {}", path.display()))?;
        }
        Ok(())
    }
}

/// Adds all keys to a set, and returns whether any was new.
fn insert_all(seen: &mut BTreeSet<String>, keys: impl Iterator<Item = String>) -> bool {
    let before = seen.len();
    seen.extend(keys);
    seen.len() > before
}

/// The data directories of a run's nodes. Links are not followed, because the folder may come from a stranger.
fn data_directories(run: &Path) -> Vec<PathBuf> {
    let nodes = run.join("nodes");
    if nodes.is_symlink() {
        return Vec::new();
    }
    let Ok(entries) = fs::read_dir(nodes) else { return Vec::new() };

    // `system` is not a node: it has the client adapter of a bundled system.
    let entries = entries.flatten().filter(|entry| entry.file_name() != "system");
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect()
}

/// The space that the files below a folder take, in bytes. The holes of sparse files don't count.
fn size(folder: &Path) -> u64 {
    let mut bytes = 0;
    // A launcher's workspace shows the user's whole project, for as long as its run lasts.
    let workspace = Workspace::folder_in(folder);
    for entry in fs::read_dir(folder).into_iter().flatten().flatten().filter(|entry| entry.path() != workspace) {
        let Ok(metadata) = entry.metadata() else { continue };
        bytes += if metadata.is_dir() { size(&entry.path()) } else { metadata.len().min(metadata.blocks() * 512) };
    }
    bytes
}

/// A sentence on the files that a campaign has removed; `None` if there are none.
pub(crate) fn in_words(dropped: &[DroppedLine]) -> Option<String> {
    let last = dropped.last()?;
    let whole: BTreeSet<u64> = dropped.iter().filter(|line| line.is_whole).map(|line| line.run_number).collect();
    let data_only = dropped.iter().filter(|line| !whole.contains(&line.run_number)).count();

    let mut parts = Vec::new();
    for (count, what) in [(data_only, "the nodes' data"), (whole.len(), "the whole directory")] {
        if count > 0 {
            parts.push(format!("{what} of {}", counted(count, "run", "runs")));
        }
    }

    let freed = shown(dropped.iter().map(|line| line.bytes).fold(0, u64::saturating_add));
    let excess = if last.kept_bytes > last.bound_bytes {
        "; the first run of each failure is always kept, and those exceed the limit"
    } else {
        ""
    };
    Some(format!(
        "deleted to meet the `disk` limit of {}: {}, {freed} in total{excess}",
        shown(last.bound_bytes),
        parts.join(" and ")
    ))
}

#[cfg(test)]
mod tests;
