//! The summary: the result of a campaign, computed only from the lines of its journal. Place and time are separate, so the
//! result does not depend on the number of shards.

mod failed_starts;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use self::failed_starts::Schedule;
use super::coverage::unreached;
use crate::campaign::pool::disk_quota::DroppedLine;
use crate::campaign::records::entry::{Entries, Runs, total};
pub use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::line_state::{MarkReason, RetryState, TriageState};
use crate::campaign::records::migration;
use crate::campaign::records::outline::Outline;
use crate::campaign::records::reached::{Reached, Unreached};
use crate::campaign::records::record::dropped;
use crate::campaign::records::record::{CanaryLine, Ended, Line, RegressionLine, RunLine, Today};
use crate::campaign::records::run_numbers::RunNumbers;
use crate::campaign::records::status::{RunMark, combine};
pub use crate::campaign::settings::definition::cell_of;
use crate::campaign::settings::shard::Shard;
use crate::campaign::triage::causes::{DistinctFailures, distinct_failures};
use crate::host::exit::Exit;
use crate::host::sort::SortCold;
use crate::runner::engine::outcome::{Doubt, RunOutcome};

/// The format version of `campaign.json`.
pub const FORMAT: u32 = 1;
/// The result of a run whose violations are all expected.
const EXPECTED: &str = "expected";
/// The result of a run in which a search only recorded steps or calls.
const RECORDED: &str = "recording only";
/// The result of a run whose system never started.
pub(super) const UNSTARTED: &str = "failed to start";

/// Everything in the reports of a campaign.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Summary {
    /// [`FORMAT`].
    pub format: u32,
    /// The campaign.
    pub name: String,
    /// The hash of its file.
    pub hash: String,
    /// Every plan came from it.
    pub seed: u64,
    /// The result: `clean`, `violation`, `inconclusive`, `nothing`, `failed`.
    pub outcome: String,
    /// The exit code.
    pub exit: u8,
    /// The reasons why it is not clean, one sentence each.
    pub reasons: Vec<String>,
    /// The number of runs with each result.
    pub runs: BTreeMap<String, u64>,
    /// How many runs there were.
    pub finished: u64,
    /// The planned number of runs, if the budget sets it.
    pub asked: Option<u64>,
    /// A hash over all plans in the order of the runs.
    pub plans: String,
    /// The matrix, row by row.
    pub matrix: Vec<CellSummary>,
    /// Distinct failures, each with its runs.
    pub failures: Vec<FailureSummary>,
    /// The planted bugs that the campaign had to find.
    pub canaries: Vec<CanaryLine>,
    /// Failures of earlier campaigns.
    #[serde(serialize_with = "crate::campaign::records::migration::with_marks")]
    pub regressions: Vec<RegressionLine>,
    /// Combinations outside a model.
    pub left_out: Vec<String>,
    /// Combinations without a run, if all shards are known.
    #[serde(default)]
    pub without_run: Vec<String>,
    /// The actions and named events that no run reached.
    #[serde(default)]
    pub unreached: Vec<Unreached>,
    /// Where and when.
    pub here: Here,
}

/// The results of one system with one set of faults.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CellSummary {
    /// What ran.
    pub system: String,
    /// The faults.
    pub under: String,
    /// The result.
    pub mark: RunMark,
    /// Why it proves nothing, if so.
    #[serde(default)]
    pub why: String,
    /// The number of runs with each result.
    pub runs: BTreeMap<String, u64>,
    /// How often faults had an effect, by class.
    pub bites: BTreeMap<String, u64>,
    /// How often each promised property could have failed.
    pub exercised: BTreeMap<String, u64>,
    /// What its runs reached, if they recorded that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reached: Option<Reached>,
}

/// The place and time of a campaign, which differ from machine to machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Here {
    /// The version of temblor.
    pub temblor: String,
    /// The beginning, machine and shard of each session.
    pub sessions: Vec<crate::campaign::records::record::Began>,
    /// The end of each session.
    pub ended: Vec<Ended>,
    /// Runs of each shard.
    pub shards: BTreeMap<String, u64>,
    /// Runs that were repeated because of the harness or the machine.
    pub again: u64,
    /// The total time of all runs, in ms.
    pub took_ms: u64,
    /// The longest recovery time of the service after a fault, in us, by fault.
    pub recovery_us: BTreeMap<String, u64>,
    /// The files that were removed, because the campaign kept too much.
    #[serde(default)]
    pub dropped: Vec<DroppedLine>,
}

impl CellSummary {
    /// What its runs came to, for a table: `1 of 4 failed`, `ok 4/4`, or just `ok` for a single run.
    pub fn result(&self) -> String {
        self.result_as(self.mark.sign())
    }

    /// The same with this word for its mark. The fraction counts the runs that the word applies to, and leaves out recordings.
    fn result_as(&self, word: &str) -> String {
        let of = |result: &str| self.runs.get(result).copied().unwrap_or(0);
        let all = self.runs.values().sum::<u64>() - of(RECORDED);
        let green = of(RunMark::Held.name()) + of(RunMark::Found.name()) + of(EXPECTED);
        match self.mark {
            _ if all == 0 && of(RECORDED) > 0 => RECORDED.to_owned(),
            _ if all == 0 => "no run".to_owned(),
            RunMark::Violation => format!("{} of {} failed", of(self.mark.name()), all + of(RECORDED)),
            RunMark::Undecided if of(UNSTARTED) == all => UNSTARTED.to_owned(),
            _ if all == 1 => word.to_owned(),
            RunMark::Idle => format!("{word} {all}/{all}"),
            mark => format!("{word} {}/{all}", if self.is_green() { green } else { of(mark.name()) }),
        }
    }

    /// Why the cell proves nothing, if that has a reason of its own.
    pub(crate) fn reason(&self) -> Option<MarkReason> {
        self.reached.as_ref()?.reason
    }

    pub(crate) fn is_green(&self) -> bool {
        matches!(self.mark, RunMark::Held | RunMark::Found)
    }
}

impl Summary {
    /// Computes the summary from the lines of a campaign's shards.
    pub fn new(outline: &Outline, seed: u64, lines: &[Line], shards: &[Shard]) -> Self {
        Self::of_entries(outline, seed, &migration::entries(lines), shards)
    }

    /// Like [`Summary::new`], for lines that have their state.
    pub(crate) fn of_entries(outline: &Outline, seed: u64, entries: &Entries, shards: &[Shard]) -> Self {
        let lines = entries.lines();
        let all = entries.runs();
        let runs = Vec::from_iter(all.iter().map(|runs| runs.line));
        let asked = outline.runs.map(|runs| shards.iter().map(|shard| shard.share(runs)).sum());
        let regressions = regressions(entries, shards);
        let DistinctFailures { failures, items, wordings, triages } = distinct_failures(&all, entries, &regressions);
        let mut summary = Self {
            format: FORMAT,
            name: outline.name.clone(),
            hash: outline.hash.clone(),
            seed,
            outcome: String::new(),
            exit: 0,
            reasons: Vec::new(),
            runs: counts(&all),
            finished: total(&all),
            asked,
            plans: format!("{:016x}", entries.plans_hash()),
            matrix: matrix(outline, &all, shards),
            failures,
            canaries: once(lines.iter().filter_map(|line| match line {
                Line::Canary(canary) => Some((canary.executor.clone(), canary.clone())),
                _ => None,
            })),
            regressions,
            left_out: outline.left_out.clone(),
            without_run: without_run(outline, &all, &entries.counts().finished, shards),
            unreached: unreached(&runs),
            here: here(&all, lines, shards),
        };
        let place_of = |k: u64| runs.iter().find(|run| run.k == k).map(|run| outline.place(run));
        for items in items {
            if let Some(reached) = summary.reached_at(place_of(items.run)) {
                reached.failed_items.push(items);
            }
        }
        for wording in wordings {
            if let Some(reached) = summary.reached_at(place_of(wording.run)) {
                reached.wordings.push(wording);
            }
        }
        for triage in triages {
            if let Some(reached) = summary.reached_at(place_of(triage.run)) {
                reached.triages.push(triage);
            }
        }
        for run in &runs {
            summary.add_undecided(run, outline.place(run));
        }
        let exit = summary.decide(&all, &Schedule { outline, finished: &entries.counts().finished, shards });
        summary.exit = exit.code();
        summary.outcome = word(exit).to_owned();
        summary
    }

    /// Lists a run if it has no verdict. If its cell is left out, another workload of its system lists it.
    fn add_undecided(&mut self, run: &RunLine, place: (&str, &str)) {
        let Some(why) = run.undecided() else { return };
        let distance = |cell: &&mut CellSummary| {
            let its = (cell.system.as_str(), cell.under.as_str());
            (its != place, any_workload(its) != any_workload(place))
        };
        if let Some(cell) = self.matrix.iter_mut().min_by_key(distance) {
            cell.reached.get_or_insert_default().undecided.add(why, run.folder.clone());
        }
    }

    fn reached_at(&mut self, place: Option<(&str, &str)>) -> Option<&mut Reached> {
        let cell = self.matrix.iter_mut().find(|cell| place == Some((&cell.system, &cell.under)))?;
        Some(cell.reached.get_or_insert_default())
    }

    /// How far the examination of one of its failures has got.
    pub(crate) fn triage_of(&self, failure: &FailureSummary) -> TriageState {
        let position = self.failures.iter().position(|known| known == failure);
        let mut triages = self.matrix.iter().flat_map(|cell| &cell.reached).flat_map(|reached| &reached.triages);
        match triages.find(|triage| Some(triage.failure) == position) {
            Some(triage) => triage.state.clone(),
            // The failure has no note, or the summary comes from an earlier release.
            None => migration::triage_state(&failure.unshrunk, failure.reproduced.is_some()),
        }
    }

    /// Gives each failure that only a saved plan showed the folder of that run, if the campaign has it.
    pub(crate) fn add_saved_runs(&mut self, folder: &CampaignFolder) {
        for failure in self.failures.iter_mut().filter(|failure| failure.folder.is_none()) {
            let run = failure.regression.as_deref().map(CampaignFolder::run_of_saved);
            failure.folder = run.filter(|run| folder.below(run).is_dir());
        }
    }

    /// The result of a cell, for a table. Nothing is `ok` in a campaign that has no verdict.
    pub(crate) fn result_of(&self, cell: &CellSummary) -> String {
        let has_verdict = matches!(Exit::of_code(self.exit), Exit::Clean | Exit::Violation);
        cell.result_as(if has_verdict { cell.mark.sign() } else { cell.mark.name() })
    }
}

/// The word for an exit code.
pub fn word(exit: Exit) -> &'static str {
    match exit {
        Exit::Clean => "clean",
        Exit::Violation => "violation",
        Exit::Nothing => "nothing",
        Exit::Failed => "failed",
        Exit::Inconclusive | Exit::Usage => "inconclusive",
    }
}

fn counts(all: &[Runs<'_>]) -> BTreeMap<String, u64> {
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for Runs { line: run, count } in all {
        let result = match run.mark {
            _ if run.is_expected() => EXPECTED,
            _ if run.is_recording() => RECORDED,
            _ if run.outcome().never_started() => UNSTARTED,
            mark => mark.name(),
        };
        let sum = counts.entry(result.to_owned()).or_default();
        *sum = sum.saturating_add(*count);
    }
    counts
}

/// What became of earlier failures, by name. One shard runs a plan, the others don't.
fn regressions(entries: &Entries, shards: &[Shard]) -> Vec<RegressionLine> {
    // Of the lines about one failure, the last one that says the most counts.
    let mut all = Vec::from_iter(entries.regressions());
    all.sort_cold_by_key(|(line, state)| (line.today != Today::NotRun, *state != RetryState::OtherShard));
    let has_all_shards = shards.len() > 1 && shards.len() as u64 == shards[0].of;
    once(all.into_iter().map(|(line, state)| {
        let mut line = line.clone();
        if state == RetryState::OtherShard && has_all_shards {
            line.today = Today::Untried;
            line.why = "no shard ran it; all shards need the same regressions".to_owned();
        }
        (line.name.clone(), line)
    }))
}

/// The last line for each name, in the order of names.
fn once<T>(named: impl Iterator<Item = (String, T)>) -> Vec<T> {
    named.collect::<BTreeMap<String, T>>().into_values().collect()
}

/// A place in the matrix, without the workload in its row: `etcd (lock, my-etcd)` is the same as `etcd (watch, my-etcd)`.
fn any_workload<'a>((row, under): (&'a str, &'a str)) -> [&'a str; 3] {
    let (system, details) = row.rsplit_once(" (").unwrap_or((row, ""));
    [system, details.split_once(", ").map_or("", |(_, program)| program), under]
}

/// The places in which a search has tested one of several workloads. The others may have had no turn.
fn searched<'a>(outline: &'a Outline, all: &[Runs<'a>]) -> BTreeSet<[&'a str; 3]> {
    let is_searched = |run: &RunLine| run.reached.as_ref().is_some_and(|reached| reached.new_behaviours.is_some());
    let counts = |run: &RunLine| {
        is_searched(run)
            && mark_in_cell(run, true) != RunMark::Idle
            && run.system.contains(&format!(" ({}", run.workload))
    };
    all.iter().map(|runs| runs.line).filter(|run| counts(run)).map(|run| any_workload(outline.place(run))).collect()
}

/// The combinations without a run; unknown if a shard is missing.
fn without_run(outline: &Outline, runs: &[Runs<'_>], finished: &RunNumbers, shards: &[Shard]) -> Vec<String> {
    let all_shards = shards.first().is_some_and(|shard| shards.len() as u64 == shard.of);
    if !all_shards || runs.is_empty() {
        return Vec::new();
    }
    let ran = finished.cells(outline.cells.len());
    let searched = searched(outline, runs);
    let missing = outline
        .cells
        .iter()
        .enumerate()
        .filter(|(at, cell)| !ran.contains(at) && !searched.contains(&any_workload(cell.place())));
    missing.map(|(_, cell)| format!("{} under {} ({})", cell.row, cell.under, cell.on)).collect()
}

/// What a run adds to its cell. Whether there are too many failed starts or late runs is decided for the whole campaign.
fn mark_in_cell(run: &RunLine, has_cell_started: bool) -> RunMark {
    match run.outcome() {
        RunOutcome::Expected => RunMark::Held,
        RunOutcome::Undecided(Doubt::Host | Doubt::Expected) => RunMark::Idle,
        outcome if outcome.never_started() && has_cell_started => RunMark::Idle,
        _ => run.mark,
    }
}

/// A cell without a run only counts as missing if one of its runs belongs to these shards.
fn matrix(outline: &Outline, runs: &[Runs<'_>], shards: &[Shard]) -> Vec<CellSummary> {
    let mut places: Vec<(&str, &str)> = Vec::new();
    let mut expected = BTreeSet::new();
    let (cells, most) = (outline.cells.len(), outline.runs.unwrap_or(u64::MAX));
    for (at, cell) in outline.cells.iter().enumerate() {
        let place = cell.place();
        // One round of all shards shows whether a cell belongs to these.
        let turns = (at as u64..most).step_by(cells).take(shards.first().map_or(1, |shard| shard.of) as usize);
        if turns.into_iter().any(|k| shards.iter().any(|shard| shard.has(k))) {
            expected.insert(place);
        }
        if !places.contains(&place) {
            places.push(place);
        }
    }
    let all_shards = shards.first().is_some_and(|shard| shards.len() as u64 == shard.of);
    let mut placed: BTreeMap<_, Vec<Runs<'_>>> = BTreeMap::new();
    runs.iter().for_each(|runs| placed.entry(outline.place(runs.line)).or_default().push(*runs));
    let others: Vec<_> = placed.keys().copied().filter(|place| !places.contains(place)).collect();
    let (mut matrix, searched) = (Vec::new(), searched(outline, runs));
    for place in places.into_iter().chain(others) {
        let all = placed.remove(&place).unwrap_or_default();
        let here = Vec::from_iter(all.iter().map(|runs| runs.line));
        let has_started =
            searched.contains(&any_workload(place)) || here.iter().any(|run| !run.outcome().never_started());
        let mark_of = |run: &RunLine| mark_in_cell(run, has_started);
        let mark = here.iter().map(|run| mark_of(run)).reduce(combine);
        // A part of the runs need not test everything.
        let mark = match mark {
            None | Some(RunMark::Idle) if searched.contains(&any_workload(place)) => continue,
            None if expected.contains(&place) && all_shards => RunMark::Missed,
            None => continue,
            Some(RunMark::Idle) if !all_shards && here.iter().all(|run| run.mark == RunMark::Idle) => continue,
            Some(mark) => mark,
        };
        let sum = |of: fn(&RunLine) -> &BTreeMap<String, u64>| {
            let mut sum: BTreeMap<String, u64> = BTreeMap::new();
            for (name, count) in here.iter().flat_map(|run| of(run)) {
                let sum = sum.entry(name.clone()).or_default();
                *sum = sum.saturating_add(*count);
            }
            sum
        };
        let (bites, exercised) = (sum(|run| &run.bites), sum(|run| &run.exercised));
        let proves = matches!(mark, RunMark::Held | RunMark::Found | RunMark::Violation);
        let example = here
            .iter()
            .filter(|run| mark_of(run) == mark && !proves)
            .min_by_key(|run| (run.mark != mark, run.is_recording()));
        let why = example.map_or(String::new(), |run| run.why.clone());
        let (system, under) = (place.0.to_owned(), place.1.to_owned());
        let mut reached = Reached::sum(here.iter().map(|run| &run.reached));
        if let Some(reached) = &mut reached {
            reached.reason = example.and_then(|run| run.reason()).filter(|reason| *reason != MarkReason::Other);
        }
        matrix.push(CellSummary { system, under, mark, why, runs: counts(&all), bites, exercised, reached });
    }
    matrix
}

fn here(all: &[Runs<'_>], lines: &[Line], shards: &[Shard]) -> Here {
    let mut here = Here { temblor: env!("CARGO_PKG_VERSION").to_owned(), dropped: dropped(lines), ..Here::default() };
    for line in lines {
        match line {
            Line::Began(began) => here.sessions.push(began.clone()),
            Line::Ended(ended) => here.ended.push(ended.clone()),
            _ => {}
        }
    }
    for shard in shards {
        here.shards.insert(shard.to_string(), total(all.iter().filter(|runs| shard.has(runs.line.k))));
    }
    let runs = Vec::from_iter(all.iter().map(|runs| runs.line));
    here.again = runs.iter().map(|run| u64::from(run.again)).sum();
    here.took_ms = runs.iter().map(|run| run.took_ms).fold(0, u64::saturating_add);
    for (fault, us) in runs.iter().flat_map(|run| &run.recovery_us) {
        let longest = here.recovery_us.entry(fault.clone()).or_default();
        *longest = (*longest).max(*us);
    }
    here
}
