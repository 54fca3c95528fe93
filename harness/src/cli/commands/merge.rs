//! `temblor merge`: combines the shards of a campaign into one result.
//!
//! All reports are computed from the journal, so merging mostly means joining journals and copying the folders of runs.
//!
//! A shard may have been run several times, for example by a CI retry. Its most complete result counts, and adopts the
//! failures that only another result has, so that a retry never masks one. A run has the same number `run_number` in
//! all of them.

mod regressions;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::campaign::{Detail, publish};
use super::{complain, note};
use crate::campaign::pool::disk_quota::Quota;
use crate::campaign::records::counts::Counts;
use crate::campaign::records::entries::{Entries, total};
use crate::campaign::records::folder::{CampaignFolder, Invocation};
use crate::campaign::records::journal::{self, Journal};
use crate::campaign::records::record::{Line, RetryOutcome};
use crate::campaign::records::status::RunMark;
use crate::campaign::reports::summary::{Summary, word};
use crate::campaign::search;
use crate::campaign::search::merge::ShardFolder;
use crate::campaign::settings::shard::Shard;
use crate::cli::args::MergeArgs;
use crate::host::exit::{Exit, usage};
use crate::host::files::copy_folder;
use crate::host::text::{counted, wrap};
use crate::report::html::{self, run::REPORT};
use crate::runner::engine::cause::Cause;
use crate::runner::engine::outcome::{Doubt, RunOutcome};
use crate::store::folder::point_latest;
use crate::store::history::History;
use crate::store::sparse::punch_holes;

/// The campaign folder that one shard has produced. After `one_per_shard`, only the best result of each shard remains.
struct ShardResult {
    folder: CampaignFolder,
    /// The campaign file.
    campaign_text: String,
    /// The seed, budget and shard from the command line, and the campaign's `outline`: its name, hash and run count.
    invocation: Invocation,
    /// The content of the journal.
    entries: Entries,
    /// The failures that come from other results of the shard, each with its campaign's folder.
    adopted_from: BTreeMap<LineSubject, CampaignFolder>,
    /// The journal lines of those failures.
    adopted_lines: Vec<Line>,
}

/// The facts that are kept of every [`ShardResult`], even of one that loses to a better result of its shard.
struct ShardFacts {
    folder: CampaignFolder,
    was_killed: bool,
    /// The regressions that its runs belong to.
    regression_names: BTreeSet<String>,
    /// The failures, each with its run.
    failures: Vec<(u64, Cause)>,
}

/// The run or the regression that a line of a journal is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum LineSubject {
    Run(u64),
    Regression(String),
}

/// A failure that a retry must not mask, from the mildest to the worst.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Failure {
    CrashAtStart,
    Violation,
}

/// Merges shards.
pub(super) fn merge(args: &MergeArgs) -> Result<Exit> {
    let results = args.shards.iter().map(|path| ShardResult::open(path)).collect::<Result<Vec<_>>>()?;
    check_same_campaign(&results)?;
    let all_facts = Vec::from_iter(results.iter().map(ShardFacts::new));
    let results = one_per_shard(results)?;

    // The result looks like a campaign that ran on one host.
    let first = &results[0];
    let shard_count = first.invocation.shard.of;
    let invocation = Invocation { shard: Shard::default(), ..first.invocation.clone() };
    let folder = CampaignFolder::create(&args.out, &first.campaign_text, &invocation)?;
    let journal = join_results(&results, &folder)?;
    let entries = journal.entries();

    let shards: Vec<Shard> = (1..=shard_count).map(|number| Shard { number, of: shard_count }).collect();
    let mut summary = Summary::new(&invocation.outline, invocation.seed, entries, &shards);
    // Link each failure that only a regression showed to the folder of that retry.
    summary.add_saved_runs(&folder);
    let exit = add_shard_problems(&mut summary, &shards, &results);
    let merged_failures = failed_runs(entries);
    summary.reasons.extend(all_facts.iter().flat_map(|facts| facts.replaced_failures(&merged_failures)));
    // `here.shards` has the number of runs of each shard.
    for (shard, runs) in &summary.here.shards {
        note(&wrap(&format!("shard {shard}: {}", counted(runs, "run", "runs")), 0));
    }

    // If the campaign is a search for bugs, merge what its shards have learned and the regressions that they saved. The
    // result is published even if either fails.
    let search_result = if shard_count == 1 {
        search::merge::copy_report(first.folder.path(), &folder)
    } else {
        let folders = Vec::from_iter(all_facts.iter().map(ShardFacts::folder));
        search::merge::shards(&folders, &folder, &invocation.outline.name, entries)
    };
    let mut regressions_result = regressions::collect(&all_facts, &folder, &invocation);
    if regressions_result.is_ok() && shard_count > 1 {
        regressions_result = regressions::remove_duplicates(entries, &folder, &invocation, &summary);
    }

    let error = publish(&summary, &folder, args.json, Detail::of(args.verbose))
        .or(search_result.err())
        .or(regressions_result.err());
    if let Some(error) = &error {
        complain(error);
    }
    point_latest(&args.out, folder.path())?;
    Ok(if error.is_some() { exit.worst(Exit::Failed) } else { exit })
}

/// Copies the journals and runs of all shards into one folder, within its disk quota. Returns the joined journal.
fn join_results(results: &[ShardResult], folder: &CampaignFolder) -> Result<Journal> {
    let mut journal = Journal::open(&folder.journal())?;
    for result in results {
        result.copy_journal(&mut journal)?;
        result.copy_runs(folder)?;
        // Copying fills the holes of sparse files.
        punch_holes(&folder.below("runs"));
    }

    Quota::open(folder, journal.entries().lines())?.enforce(&mut journal)?;
    rewrite_pages(&folder.below("runs"));
    Ok(journal)
}

/// Lowers the summary's verdict for each shard that is missing, empty or unfinished. Returns the resulting exit code.
fn add_shard_problems(summary: &mut Summary, shards: &[Shard], results: &[ShardResult]) -> Exit {
    let mut exit = Exit::of_code(summary.exit);
    for shard in shards {
        let result = results.iter().find(|result| result.invocation.shard == *shard);
        let runs = summary.here.shards.get(&shard.to_string()).copied().unwrap_or(0);
        let (verdict, reason) = match result {
            None => (Exit::Inconclusive, format!("shard {shard} is missing")),
            Some(_) if runs == 0 => (Exit::Nothing, format!("shard {shard} has no runs")),
            Some(result) if !result.has_finished() => (Exit::Inconclusive, format!("shard {shard} did not finish")),
            Some(_) => continue,
        };
        summary.reasons.push(reason);
        exit = exit.worst(verdict);
    }

    summary.exit = exit.code();
    summary.outcome = word(exit).to_owned();
    exit
}

impl ShardResult {
    fn open(path: &Path) -> Result<Self> {
        let (folder, campaign_text, invocation) = CampaignFolder::open(path)?;
        let entries = journal::read_entries(&folder.journal())?;
        Ok(Self {
            folder,
            campaign_text,
            invocation,
            entries,
            adopted_from: BTreeMap::new(),
            adopted_lines: Vec::new(),
        })
    }

    fn lines(&self) -> impl DoubleEndedIterator<Item = &Line> {
        self.entries.lines().iter()
    }

    /// Whether the shard has ended by itself since it was last started or resumed.
    fn has_finished(&self) -> bool {
        let last = self.lines().rfind(|line| matches!(line, Line::Began(_) | Line::Ended(_)));
        matches!(last, Some(Line::Ended(ended)) if ended.interrupted.is_none())
    }

    /// The key by which the best result of a shard is chosen: whether it finished, its number of runs, and its date.
    fn completeness(&self) -> (bool, u64, Option<String>) {
        // An item of `runs()` is one run, or a sum of similar ones. The mark `Failed` is for a run that could not be
        // executed, not for a violation.
        let run_count = total(self.entries.runs().iter().filter(|runs| runs.line.mark != RunMark::DidNotRun));
        let date = self.lines().rev().find_map(|line| match line {
            Line::Began(began) => Some(began.date.clone()),
            _ => None,
        });
        (self.has_finished(), run_count, date)
    }

    /// The runs and regressions with a failure that the user does not expect.
    fn failures(&self) -> Result<BTreeMap<LineSubject, Failure>> {
        let mut failures = BTreeMap::new();
        journal::for_each(&self.folder.journal(), &mut |line| {
            failures.extend(failure_in(&line));
            Ok(())
        })?;
        failures.extend(self.adopted_lines.iter().filter_map(failure_in));
        Ok(failures)
    }

    /// Takes over the failures that only another result of this shard has.
    fn adopt(&mut self, other: &ShardResult) -> Result<()> {
        // `None` is less than any failure, so this keeps those that are missing or milder here.
        let own_failures = self.failures()?;
        let mut other_failures = other.failures()?;
        other_failures.retain(|subject, failure| own_failures.get(subject) < Some(failure));
        let to_adopt = BTreeSet::from_iter(other_failures.into_keys());

        let own_path = self.folder.path().display();
        let other_path = other.folder.path().display();
        let failure_count = counted(to_adopt.len(), "more failure", "more failures");
        note(&wrap(
            &format!(
                "shard {} was repeated: using {own_path}, and {failure_count} from {other_path}",
                self.invocation.shard
            ),
            0,
        ));

        // Their lines replace any that were adopted from a third result.
        self.adopted_lines.retain(|line| LineSubject::of(line).is_none_or(|subject| !to_adopt.contains(&subject)));
        journal::for_each(&other.folder.journal(), &mut |line| {
            if LineSubject::of(&line).is_some_and(|subject| to_adopt.contains(&subject)) {
                self.adopted_lines.push(line);
            }
            Ok(())
        })?;
        self.adopted_from.extend(to_adopt.into_iter().map(|subject| (subject, other.folder.clone())));
        Ok(())
    }

    /// Appends the shard's journal to the merged one, with the adopted lines in place of its own.
    fn copy_journal(&self, merged: &mut Journal) -> Result<()> {
        let counts = self.counts_without_adopted()?;
        merged.append_journal(&self.folder.journal(), &counts, |line| {
            LineSubject::of(line).is_none_or(|subject| !self.adopted_from.contains_key(&subject))
        })?;
        self.adopted_lines.iter().try_for_each(|line| merged.append(line))
    }

    /// A very long journal omits the lines of some runs, and only sums them up in `counts.json`. Returns those sums
    /// without the runs that adopted ones replace, which would otherwise count twice.
    fn counts_without_adopted(&self) -> Result<Counts> {
        let path = self.folder.journal();
        let adopted_runs = self.adopted_lines.iter().filter_map(|line| match line {
            Line::Run(run) => Some((run.number, &**run)),
            _ => None,
        });
        let mut without_line = BTreeMap::from_iter(adopted_runs);
        let mut counts = Counts::read(&path)?;
        if !without_line.is_empty() {
            journal::for_each(&path, &mut |line| {
                if let Line::Run(run) = &line {
                    without_line.remove(&run.number);
                }
                Ok(())
            })?;
        }

        // A run that this shard finished but has no line for must be in the sums.
        for run in without_line.into_values() {
            if counts.finished.contains(run.number) {
                counts.remove(run);
            }
        }
        Ok(counts)
    }

    /// Copies the folders of the shard's runs, with the adopted ones in place of its own.
    fn copy_runs(&self, merged: &CampaignFolder) -> Result<()> {
        copy_folder(&self.folder.below("runs"), &merged.below("runs"))?;
        for (subject, from) in &self.adopted_from {
            let run = match subject {
                LineSubject::Run(run_number) => CampaignFolder::run(*run_number),
                // The name is untrusted. The path stays inside `runs`, because `run_of_saved` replaces slashes.
                LineSubject::Regression(name) => CampaignFolder::run_of_saved(name),
            };
            merged.remove(&run)?;
            copy_folder(&from.below(&run), &merged.below(&run))?;
        }
        Ok(())
    }
}

impl ShardFacts {
    fn new(result: &ShardResult) -> Self {
        let last = result.lines().rfind(|line| matches!(line, Line::Began(_) | Line::Ended(_)));
        let was_killed = !matches!(last, Some(Line::Ended(_)));

        let mut regression_names = BTreeSet::new();
        for triage in result.entries.triages() {
            regression_names.extend(triage.regression.clone());
            regression_names.extend(triage.state.replay_failures.iter().map(|failure| failure.regression.clone()));
        }
        Self { folder: result.folder.clone(), was_killed, regression_names, failures: failed_runs(&result.entries) }
    }

    /// Describes the failures that the merged journal lacks, because another result of the shard failed differently in
    /// that run.
    fn replaced_failures(&self, merged: &[(u64, Cause)]) -> Vec<String> {
        let mut reported = Vec::from_iter(merged.iter().map(|(_, cause)| cause));
        let mut sentences = Vec::new();
        for (run_number, cause) in &self.failures {
            if !reported.iter().any(|other| other.is_same_failure(cause)) {
                reported.push(cause);
                let folder = self.folder.path().display();
                sentences.push(format!("run {run_number} failed differently in {folder}: {}", cause.sentence));
            }
        }
        sentences
    }

    fn folder(&self) -> ShardFolder<'_> {
        ShardFolder { path: self.folder.path(), was_killed: self.was_killed }
    }
}

impl Failure {
    /// The failure that a line records, if any.
    fn of(line: &Line) -> Option<Self> {
        match line {
            Line::Run(run) => match run.outcome() {
                RunOutcome::Failed => Some(Self::Violation),
                RunOutcome::NoVerdict(Doubt::CrashedAtStart) => Some(Self::CrashAtStart),
                _ => None,
            },
            Line::Regression(saved) if matches!(saved.outcome, RetryOutcome::Fails | RetryOutcome::FailsOtherwise) => {
                Some(Self::Violation)
            }
            _ => None,
        }
    }
}

impl LineSubject {
    fn of(line: &Line) -> Option<Self> {
        match line {
            Line::Run(run) => Some(Self::Run(run.number)),
            Line::Triage(triage) => Some(Self::Run(triage.run_number)),
            Line::Dropped(dropped) => Some(Self::Run(dropped.run_number)),
            Line::Regression(regression) => Some(Self::Regression(regression.name.clone())),
            Line::Began(_) | Line::Canary(_) | Line::Ended(_) => None,
        }
    }
}

/// The failure in a line of a journal, with the run or regression that had it.
fn failure_in(line: &Line) -> Option<(LineSubject, Failure)> {
    LineSubject::of(line).zip(Failure::of(line))
}

/// The unexpected failures in a journal, each with its run.
fn failed_runs(entries: &Entries) -> Vec<(u64, Cause)> {
    let mut failures = Vec::new();
    for runs in entries.runs() {
        if matches!(runs.line.outcome(), RunOutcome::Failed) {
            failures.extend(runs.line.causes().into_iter().map(|cause| (runs.line.number, cause)));
        }
    }
    failures
}

/// Checks that all are shards of the same campaign, and that no folder is named twice.
fn check_same_campaign(results: &[ShardResult]) -> Result<()> {
    let mut paths_by_canonical: BTreeMap<PathBuf, &Path> = BTreeMap::new();
    for result in results {
        let path = result.folder.path();
        let shown = path.display();
        if let Some(difference) = difference(&results[0].invocation, &result.invocation) {
            let first = results[0].folder.path().display();
            return Err(usage(format!("{first} and {shown} are not shards of the same campaign: {difference}")));
        }

        let canonical = path.canonicalize().with_context(|| format!("failed to find {shown}"))?;
        if let Some(other) = paths_by_canonical.insert(canonical, path) {
            let shard = result.invocation.shard;
            return Err(usage(format!(
                "{} and {shown} are both shard {shard}, in the same directory",
                other.display()
            )));
        }
    }
    Ok(())
}

/// Why two shards don't belong together.
fn difference(one: &Invocation, other: &Invocation) -> Option<String> {
    if one.outline.hash != other.outline.hash {
        Some("their campaign files differ".to_owned())
    } else if one.seed != other.seed {
        Some(format!(
            "their seeds are {} and {}; rerun the shard with the same --seed as the others",
            one.seed, other.seed
        ))
    } else if (one.outline.runs, one.time_us) != (other.outline.runs, other.time_us) {
        Some("their budgets differ".to_owned())
    } else {
        (one.shard.of != other.shard.of).then(|| format!("they are shards {} and {}", one.shard, other.shard))
    }
}

/// The best result of each shard, with the failures of the others, in the order of the shards.
fn one_per_shard(mut all_results: Vec<ShardResult>) -> Result<Vec<ShardResult>> {
    all_results.sort_by_cached_key(|result| {
        (result.invocation.shard, Reverse((result.completeness(), result.folder.path().to_owned())))
    });
    let mut results: Vec<ShardResult> = Vec::new();
    for candidate in all_results {
        match results.last_mut() {
            Some(best) if best.invocation.shard == candidate.invocation.shard => best.adopt(&candidate)?,
            _ => results.push(candidate),
        }
    }
    Ok(results)
}

/// Rewrites the HTML pages of all runs below a folder, because the commands on them name folders that have moved.
fn rewrite_pages(runs: &Path) {
    for run in fs::read_dir(runs).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if run.join(REPORT).is_file() {
            // The old page stays if its violation can't be shown here.
            let _ = rewrite_page(&run);
        }
        // Shrunk runs and replays are nested in the folder of their run. `nodes` has only the nodes' own files.
        if run.is_dir() && run.file_name().is_some_and(|name| name != "nodes") {
            rewrite_pages(&run);
        }
    }
}

fn rewrite_page(run: &Path) -> Result<()> {
    let history = History::open(run)?;
    let verdict = history.judge(&history.options()?)?;
    anyhow::ensure!(Exit::from(&verdict) == Exit::Violation);
    html::run::write(&history, &verdict, run, &run.join(REPORT))
}
