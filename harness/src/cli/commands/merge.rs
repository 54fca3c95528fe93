//! `temblor merge`: the combined result of a campaign's shards.
//!
//! A shard may have been repeated. Its most complete attempt counts, together with the failures that only another attempt
//! found: a retry never masks one.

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

/// The content of a shard's folder.
struct Part {
    folder: CampaignFolder,
    text: String,
    invocation: Invocation,
    entries: Entries,
    /// The failures that come from other attempts, each with its campaign's folder, and their lines.
    adopted: BTreeMap<Subject, CampaignFolder>,
    adopted_entries: Vec<Entry>,
}

/// What any attempt at a shard has to pass on, even if a later one replaces its runs.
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
    let parts: Result<Vec<Part>> = args.shards.iter().map(|path| Part::open(path)).collect();
    let parts = parts?;
    check(&parts)?;
    let attempts = Vec::from_iter(parts.iter().map(Attempt::of));
    let parts = one_per_shard(parts)?;
    let first = &parts[0];
    let of = first.invocation.shard.of;
    let whole = Invocation { shard: Shard::default(), ..first.invocation.clone() };
    let folder = CampaignFolder::create(&args.out, &first.text, &whole)?;
    let mut journal = Journal::lock(&folder.journal())?;
    for part in &parts {
        part.copy_journal(&mut journal)?;
        part.copy_runs(&folder)?;
        // A copy has no holes.
        punch_holes(&folder.below("runs"));
    }
    Quota::open(&folder, journal.entries().lines())?.enforce(&mut journal)?;
    let entries = journal.entries();
    rewrite_pages(&folder.below("runs"));
    let shards: Vec<Shard> = (1..=of).map(|number| Shard { number, of }).collect();
    let mut summary = Summary::of_entries(&whole.outline, whole.seed, entries, &shards);
    summary.add_saved_runs(&folder);
    let mut exit = Exit::of_code(summary.exit);
    for shard in &shards {
        let part = parts.iter().find(|part| part.invocation.shard == *shard);
        let runs = summary.here.shards.get(&shard.to_string()).copied().unwrap_or(0);
        let problem = match part {
            None => Some((Exit::Inconclusive, format!("shard {shard} is missing"))),
            Some(_) if runs == 0 => Some((Exit::Nothing, format!("shard {shard} has no runs"))),
            Some(part) if !part.is_over() => Some((Exit::Inconclusive, format!("shard {shard} did not finish"))),
            Some(_) => None,
        };
        if let Some((worse, reason)) = problem {
            summary.reasons.push(reason);
            exit = exit.worst(worse);
        }
    }
    let merged_failures = failed_runs(entries);
    summary.reasons.extend(attempts.iter().flat_map(|attempt| attempt.replaced_failures(&merged_failures)));
    summary.exit = exit.code();
    summary.outcome = word(exit).to_owned();
    for (shard, runs) in &summary.here.shards {
        note(&wrap(&format!("shard {shard}: {}", counted(runs, "run", "runs")), 0));
    }
    let unmerged = match of {
        1 => search::merge::copy_report(first.folder.path(), &folder),
        _ => search::merge::shards(
            &Vec::from_iter(attempts.iter().map(Attempt::folder)),
            &folder,
            &whole.outline.name,
            entries,
        ),
    };
    let unmerged = unmerged.err();
    let mut kept = regressions::collect(&attempts, &folder, &whole);
    if of > 1 {
        kept = kept.and_then(|()| regressions::remove_duplicates(entries, &folder, &whole, &summary));
    }
    let unkept = kept.err();
    let failed = publish(&summary, &folder, args.json, detail).or(unmerged).or(unkept);
    failed.iter().for_each(complain);
    point_latest(&args.out, folder.path())?;
    Ok(if failed.is_some() { exit.worst(Exit::Failed) } else { exit })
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

    /// Whether its last session ended by itself.
    fn is_over(&self) -> bool {
        let last = self.lines().rfind(|line| matches!(line, Line::Began(_) | Line::Ended(_)));
        matches!(last, Some(Line::Ended(ended)) if ended.interrupted.is_none())
    }

    /// Orders the attempts at a shard: by whether they finished, then by the runs that they could make, then by their date.
    fn rank(&self) -> (bool, u64, Option<String>) {
        let made = total(self.entries.runs().iter().filter(|runs| runs.line.mark != RunMark::Failed));
        let date = self.lines().rev().find_map(|line| match line {
            Line::Began(began) => Some(began.date.clone()),
            _ => None,
        });
        (self.is_over(), made, date)
    }

    /// The runs and regressions with a failure that the user does not expect.
    fn failures(&self) -> Result<BTreeMap<Subject, Failure>> {
        let failure_in = |line: &Line| Subject::of(line).zip(Failure::of(line));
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
        let (own, mut theirs) = (self.failures()?, other.failures()?);
        theirs.retain(|subject, failure| own.get(subject) < Some(failure));
        let missed = BTreeSet::from_iter(theirs.into_keys());
        self.adopted_entries.retain(|entry| Subject::of(&entry.line).is_none_or(|subject| !missed.contains(&subject)));
        let (shard, used, repeated) =
            (self.invocation.shard, self.folder.path().display(), other.folder.path().display());
        let more = counted(missed.len(), "more failure", "more failures");
        note(&wrap(&format!("shard {shard} was repeated: using {used}, and {more} from {repeated}"), 0));
        journal::for_each(&other.folder.journal(), &mut |entry| {
            if Subject::of(&entry.line).is_some_and(|subject| missed.contains(&subject)) {
                self.adopted_entries.push(entry);
            }
            Ok(())
        })?;
        self.adopted.extend(missed.into_iter().map(|subject| (subject, other.folder.clone())));
        Ok(())
    }

    /// Appends its journal to that of the whole, with the adopted lines in the place of its own.
    fn copy_journal(&self, whole: &mut Journal) -> Result<()> {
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
        for run in without_line.into_values() {
            if counts.finished.contains(run.k) {
                counts.remove(run);
            }
        }
        let is_own = |line: &Line| Subject::of(line).is_none_or(|subject| !self.adopted.contains_key(&subject));
        whole.append_journal(&path, &counts, is_own)?;
        self.adopted_entries.iter().try_for_each(|entry| whole.append_entry(entry))
    }

    fn copy_runs(&self, whole: &CampaignFolder) -> Result<()> {
        copy_folder(&self.folder.below("runs"), &whole.below("runs"))?;
        for (subject, from) in &self.adopted {
            let Subject::Run(k) = subject else { continue };
            let run = CampaignFolder::run(*k);
            whole.remove(&run)?;
            copy_folder(&from.below(&run), &whole.below(&run))?;
        }
        Ok(())
    }
}

impl Attempt {
    fn of(part: &Part) -> Self {
        let last = part.lines().rfind(|line| matches!(line, Line::Began(_) | Line::Ended(_)));
        let was_killed = !matches!(last, Some(Line::Ended(_)));

        let mut found = BTreeSet::new();
        for (triage, state) in part.entries.triages() {
            found.extend(triage.regression.clone());
            found.extend(state.replay_failures.iter().map(|failure| failure.regression.clone()));
        }
        Self { folder: part.folder.clone(), was_killed, found, failures: failed_runs(&part.entries) }
    }

    /// Describes the failures that the merged journal lacks, because another attempt failed differently in the same run.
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
        let (path, its) = (part.folder.path(), &part.invocation);
        if let Some(difference) = difference(&parts[0].invocation, its) {
            let (first, path) = (parts[0].folder.path().display(), path.display());
            return Err(usage(format!("{first} and {path} are not shards of the same campaign: {difference}")));
        }
        let real = path.canonicalize().with_context(|| format!("failed to find {}", path.display()))?;
        if let Some(other) = seen.insert(real, path) {
            let (other, path) = (other.display(), path.display());
            return Err(usage(format!("{other} and {path} are both shard {}, in the same directory", its.shard)));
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

/// Joins the attempts at each shard, in the order of the shards.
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

/// The commands on a run's page name its folder, which has changed. A page stays if its violation can't be shown here.
fn rewrite_pages(runs: &Path) {
    let rewrite = |run: &Path| {
        let history = History::open(run)?;
        let verdict = history.judge(&history.options()?)?;
        anyhow::ensure!(Exit::from(&verdict) == Exit::Violation);
        html::run::write(&history, &verdict, run, &run.join(REPORT))
    };
    for run in fs::read_dir(runs).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if run.join(REPORT).is_file() {
            let _ = rewrite(&run);
        }
        if run.is_dir() && run.file_name().is_some_and(|name| name != "nodes") {
            rewrite_pages(&run);
        }
    }
}
