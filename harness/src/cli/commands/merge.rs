//! `temblor merge`: combines the *shards* of a campaign, each one machine's share of the runs, into one result.
//!
//! All reports are computed from the *journal*, which has a line for each run and each retried *regression* (saved
//! failure). So merging mostly means joining journals and copying the folders of runs.
//!
//! A shard may have been repeated. Its most complete *attempt* counts, and *adopts* the failures that only another
//! attempt found, so that a retry never masks one.
//!
//! A run's number `k` is the same in every attempt. Besides its `Run` line, it may have `Triage` (the result of
//! shrinking its failure) and `Dropped` (its files were removed). `Began` and `Ended` enclose each start or resumption.

mod regressions;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::campaign::{Detail, publish};
use super::{complain, note};
use crate::campaign::folder::{CampaignFolder, Invocation};
use crate::campaign::journal::{self, Journal};
use crate::campaign::quota::Quota;
use crate::campaign::record::{Line, Today};
use crate::campaign::records::counts::Counts;
use crate::campaign::records::entry::{Entries, Entry, total};
use crate::campaign::search;
use crate::campaign::search::merge::ShardFolder;
use crate::campaign::shard::Shard;
use crate::campaign::status::RunMark;
use crate::campaign::summary::{Summary, word};
use crate::cli::MergeArgs;
use crate::host::exit::{Exit, usage};
use crate::host::files::copy_folder;
use crate::host::text::{counted, wrap};
use crate::report::html::{self, run::REPORT};
use crate::runner::engine::cause::Cause;
use crate::runner::engine::outcome::{Doubt, RunOutcome};
use crate::store::folder::point_latest;
use crate::store::history::History;
use crate::store::sparse::punch_holes;

/// The content of one attempt's folder. After `one_per_shard`, only the best part of each shard remains.
struct Part {
    folder: CampaignFolder,
    /// The campaign file.
    text: String,
    /// The seed, budget and shard from the command line, and the campaign's `outline`: its name, hash and run count.
    invocation: Invocation,
    /// The content of the journal.
    entries: Entries,
    /// The failures that come from other attempts, each with its campaign's folder, and their lines.
    adopted: BTreeMap<Subject, CampaignFolder>,
    adopted_entries: Vec<Entry>,
}

/// The facts that are kept of every `Part`, even of one that loses to a better attempt at its shard.
struct Attempt {
    folder: CampaignFolder,
    was_killed: bool,
    /// The regressions that its runs belong to.
    found: BTreeSet<String>,
    /// The failures, each with its run.
    failures: Vec<(u64, Cause)>,
}

/// The run or the regression that a line of a journal is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Run(u64),
    Regression(String),
}

/// What a retry must not mask, the worst last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Failure {
    CrashAtStart,
    Violation,
}

/// Merges shards.
pub fn merge(args: &MergeArgs, detail: Detail) -> Result<Exit> {
    let parts = args.shards.iter().map(|path| Part::open(path)).collect::<Result<Vec<_>>>()?;
    check(&parts)?;
    let attempts = Vec::from_iter(parts.iter().map(Attempt::new));
    let parts = one_per_shard(parts)?;

    // The result looks like a campaign that ran on one machine.
    let first = &parts[0];
    let shard_count = first.invocation.shard.of;
    let whole = Invocation { shard: Shard::default(), ..first.invocation.clone() };
    let folder = CampaignFolder::create(&args.out, &first.text, &whole)?;
    let journal = join_parts(&parts, &folder)?;
    let entries = journal.entries();

    let shards: Vec<Shard> = (1..=shard_count).map(|number| Shard { number, of: shard_count }).collect();
    let mut summary = Summary::of_entries(&whole.outline, whole.seed, entries, &shards);
    // Link each failure that only a regression showed to the folder of that retry.
    summary.add_saved_runs(&folder);
    let exit = add_shard_problems(&mut summary, &shards, &parts);
    let merged_failures = failed_runs(entries);
    summary.reasons.extend(attempts.iter().flat_map(|attempt| attempt.replaced_failures(&merged_failures)));
    // `here.shards` has the number of runs of each shard.
    for (shard, runs) in &summary.here.shards {
        note(&wrap(&format!("shard {shard}: {}", counted(runs, "run", "runs")), 0));
    }

    // If the campaign is a search for bugs, merge what its shards have learned and the regressions that they saved. The
    // result is published even if either fails.
    let search_result = if shard_count == 1 {
        search::merge::copy_report(first.folder.path(), &folder)
    } else {
        let folders = Vec::from_iter(attempts.iter().map(Attempt::folder));
        search::merge::shards(&folders, &folder, &whole.outline.name, entries)
    };
    let mut regressions_result = regressions::collect(&attempts, &folder, &whole);
    if regressions_result.is_ok() && shard_count > 1 {
        regressions_result = regressions::remove_duplicates(entries, &folder, &whole, &summary);
    }

    let error = publish(&summary, &folder, args.json, detail).or(search_result.err()).or(regressions_result.err());
    if let Some(error) = &error {
        complain(error);
    }
    point_latest(&args.out, folder.path())?;
    Ok(if error.is_some() { exit.worst(Exit::Failed) } else { exit })
}

/// Copies the journals and runs of all parts into one folder, within its disk quota. Returns the joined journal.
fn join_parts(parts: &[Part], folder: &CampaignFolder) -> Result<Journal> {
    let mut journal = Journal::lock(&folder.journal())?;
    for part in parts {
        part.copy_journal(&mut journal)?;
        part.copy_runs(folder)?;
        // Copying fills the holes of sparse files.
        punch_holes(&folder.below("runs"));
    }

    Quota::open(folder, journal.entries().lines())?.enforce(&mut journal)?;
    rewrite_pages(&folder.below("runs"));
    Ok(journal)
}

/// Lowers the summary's verdict for each shard that is missing, empty or unfinished. Returns the resulting exit code.
fn add_shard_problems(summary: &mut Summary, shards: &[Shard], parts: &[Part]) -> Exit {
    let mut exit = Exit::of_code(summary.exit);
    for shard in shards {
        let part = parts.iter().find(|part| part.invocation.shard == *shard);
        let runs = summary.here.shards.get(&shard.to_string()).copied().unwrap_or(0);
        let (verdict, reason) = match part {
            None => (Exit::Inconclusive, format!("shard {shard} is missing")),
            Some(_) if runs == 0 => (Exit::Nothing, format!("shard {shard} has no runs")),
            Some(part) if !part.is_over() => (Exit::Inconclusive, format!("shard {shard} did not finish")),
            Some(_) => continue,
        };
        summary.reasons.push(reason);
        exit = exit.worst(verdict);
    }

    summary.exit = exit.code();
    summary.outcome = word(exit).to_owned();
    exit
}

impl Part {
    fn open(path: &Path) -> Result<Self> {
        let (folder, text, invocation) = CampaignFolder::open(path)?;
        let entries = journal::read_entries(&folder.journal())?;
        Ok(Self { folder, text, invocation, entries, adopted: BTreeMap::new(), adopted_entries: Vec::new() })
    }

    fn lines(&self) -> impl DoubleEndedIterator<Item = &Line> {
        self.entries.lines().iter()
    }

    /// Whether the shard has ended by itself since it was last started or resumed.
    fn is_over(&self) -> bool {
        let last = self.lines().rfind(|line| matches!(line, Line::Began(_) | Line::Ended(_)));
        matches!(last, Some(Line::Ended(ended)) if ended.interrupted.is_none())
    }

    /// Ranks the attempts at a shard: by whether they finished, by the runs that they could make, and by their date.
    fn rank(&self) -> (bool, u64, Option<String>) {
        // An item of `runs()` is one run, or a sum of similar ones. The mark `Failed` is for a run that could not be
        // executed, not for a violation.
        let made = total(self.entries.runs().iter().filter(|runs| runs.line.mark != RunMark::Failed));
        let date = self.lines().rev().find_map(|line| match line {
            Line::Began(began) => Some(began.date.clone()),
            _ => None,
        });
        (self.is_over(), made, date)
    }

    /// The runs and regressions with a failure that the user does not expect.
    fn failures(&self) -> Result<BTreeMap<Subject, Failure>> {
        let mut all = BTreeMap::new();
        journal::for_each(&self.folder.journal(), &mut |Entry { line, .. }| {
            all.extend(failure_in(&line));
            Ok(())
        })?;
        all.extend(self.adopted_entries.iter().filter_map(|entry| failure_in(&entry.line)));
        Ok(all)
    }

    /// Takes over the failures that only another attempt at this shard found.
    fn adopt(&mut self, other: &Part) -> Result<()> {
        // `None` is less than any failure, so this keeps those that are missing or milder here.
        let own = self.failures()?;
        let mut theirs = other.failures()?;
        theirs.retain(|subject, failure| own.get(subject) < Some(failure));
        let missed = BTreeSet::from_iter(theirs.into_keys());

        let used = self.folder.path().display();
        let repeated = other.folder.path().display();
        let more = counted(missed.len(), "more failure", "more failures");
        note(&wrap(
            &format!("shard {} was repeated: using {used}, and {more} from {repeated}", self.invocation.shard),
            0,
        ));

        // Their lines replace any that were adopted from a third attempt.
        self.adopted_entries.retain(|entry| Subject::of(&entry.line).is_none_or(|subject| !missed.contains(&subject)));
        journal::for_each(&other.folder.journal(), &mut |entry| {
            if Subject::of(&entry.line).is_some_and(|subject| missed.contains(&subject)) {
                self.adopted_entries.push(entry);
            }
            Ok(())
        })?;
        self.adopted.extend(missed.into_iter().map(|subject| (subject, other.folder.clone())));
        Ok(())
    }

    /// Appends the shard's journal to the merged one, with the adopted lines in place of its own.
    fn copy_journal(&self, whole: &mut Journal) -> Result<()> {
        let counts = self.counts_without_adopted()?;
        whole.append_journal(&self.folder.journal(), &counts, |line| {
            Subject::of(line).is_none_or(|subject| !self.adopted.contains_key(&subject))
        })?;
        self.adopted_entries.iter().try_for_each(|entry| whole.append_entry(entry))
    }

    /// A very long journal omits the lines of some runs, and only sums them up in `counts.json`. Returns those sums
    /// without the runs that adopted ones replace, which would otherwise count twice.
    fn counts_without_adopted(&self) -> Result<Counts> {
        let path = self.folder.journal();
        let adopted_runs = self.adopted_entries.iter().filter_map(|entry| match &entry.line {
            Line::Run(run) => Some((run.k, &**run)),
            _ => None,
        });
        let mut without_line = BTreeMap::from_iter(adopted_runs);
        let mut counts = Counts::read(&path)?;
        if !without_line.is_empty() {
            journal::for_each(&path, &mut |entry| {
                if let Line::Run(run) = &entry.line {
                    without_line.remove(&run.k);
                }
                Ok(())
            })?;
        }

        // A run that this attempt finished but has no line for must be in the sums.
        for run in without_line.into_values() {
            if counts.finished.contains(run.k) {
                counts.remove(run);
            }
        }
        Ok(counts)
    }

    /// Copies the folders of the shard's runs, with the adopted ones in place of its own.
    fn copy_runs(&self, whole: &CampaignFolder) -> Result<()> {
        copy_folder(&self.folder.below("runs"), &whole.below("runs"))?;
        for (subject, from) in &self.adopted {
            let run = match subject {
                Subject::Run(k) => CampaignFolder::run(*k),
                // The name is untrusted. The path stays inside `runs`, because `run_of_saved` replaces slashes.
                Subject::Regression(name) => CampaignFolder::run_of_saved(name),
            };
            whole.remove(&run)?;
            copy_folder(&from.below(&run), &whole.below(&run))?;
        }
        Ok(())
    }
}

impl Attempt {
    fn new(part: &Part) -> Self {
        let last = part.lines().rfind(|line| matches!(line, Line::Began(_) | Line::Ended(_)));
        let was_killed = !matches!(last, Some(Line::Ended(_)));

        let mut found = BTreeSet::new();
        for (triage, state) in part.entries.triages() {
            found.extend(triage.regression.clone());
            found.extend(state.replay_failures.iter().map(|failure| failure.regression.clone()));
        }
        Self { folder: part.folder.clone(), was_killed, found, failures: failed_runs(&part.entries) }
    }

    /// Describes the failures that the merged journal lacks, because another attempt failed differently in that run.
    fn replaced_failures(&self, merged: &[(u64, Cause)]) -> Vec<String> {
        let mut known = Vec::from_iter(merged.iter().map(|(_, cause)| cause));
        let mut sentences = Vec::new();
        for (k, cause) in &self.failures {
            if !known.iter().any(|known| known.is(cause)) {
                known.push(cause);
                let folder = self.folder.path().display();
                sentences.push(format!("run {k} failed differently in {folder}: {}", cause.sentence));
            }
        }
        sentences
    }

    fn folder(&self) -> ShardFolder<'_> {
        ShardFolder { path: self.folder.path(), was_killed: self.was_killed }
    }
}

impl Failure {
    /// The failure that a line records, if any. A regression's `today` is the result of retrying it.
    fn of(line: &Line) -> Option<Self> {
        match line {
            Line::Run(run) => match run.outcome() {
                RunOutcome::Failed => Some(Self::Violation),
                RunOutcome::Undecided(Doubt::CrashedAtStart) => Some(Self::CrashAtStart),
                _ => None,
            },
            Line::Regression(saved) if matches!(saved.today, Today::Fails | Today::FailsOtherwise) => {
                Some(Self::Violation)
            }
            _ => None,
        }
    }
}

impl Subject {
    fn of(line: &Line) -> Option<Self> {
        match line {
            Line::Run(run) => Some(Self::Run(run.k)),
            Line::Triage(triage) => Some(Self::Run(triage.k)),
            Line::Dropped(dropped) => Some(Self::Run(dropped.k)),
            Line::Regression(regression) => Some(Self::Regression(regression.name.clone())),
            Line::Began(_) | Line::Canary(_) | Line::Ended(_) => None,
        }
    }
}

/// The failure in a line of a journal, with the run or regression that had it.
fn failure_in(line: &Line) -> Option<(Subject, Failure)> {
    Subject::of(line).zip(Failure::of(line))
}

/// The unexpected failures in a journal, each with its run.
fn failed_runs(entries: &Entries) -> Vec<(u64, Cause)> {
    let mut failures = Vec::new();
    for runs in entries.runs() {
        if matches!(runs.line.outcome(), RunOutcome::Failed) {
            failures.extend(runs.line.causes().into_iter().map(|cause| (runs.line.k, cause)));
        }
    }
    failures
}

/// Checks that all are shards of the same campaign, and that no folder is named twice.
fn check(parts: &[Part]) -> Result<()> {
    let mut seen: BTreeMap<PathBuf, &Path> = BTreeMap::new();
    for part in parts {
        let path = part.folder.path();
        let shown = path.display();
        if let Some(difference) = difference(&parts[0].invocation, &part.invocation) {
            let first = parts[0].folder.path().display();
            return Err(usage(format!("{first} and {shown} are not shards of the same campaign: {difference}")));
        }

        let canonical = path.canonicalize().with_context(|| format!("failed to find {shown}"))?;
        if let Some(other) = seen.insert(canonical, path) {
            let shard = part.invocation.shard;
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

/// The best attempt at each shard, with the failures of the others, in the order of the shards.
fn one_per_shard(mut attempts: Vec<Part>) -> Result<Vec<Part>> {
    attempts.sort_by_cached_key(|part| (part.invocation.shard, Reverse((part.rank(), part.folder.path().to_owned()))));
    let mut parts: Vec<Part> = Vec::new();
    for attempt in attempts {
        match parts.last_mut() {
            Some(best) if best.invocation.shard == attempt.invocation.shard => best.adopt(&attempt)?,
            _ => parts.push(attempt),
        }
    }
    Ok(parts)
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
