//! The summary of a campaign (`campaign.json`), from which all its reports are rendered.
//!
//! It is computed only from the journal and the [`Outline`], which names the campaign's cells. Hosts and times are kept
//! apart in [`Here`], so the result does not depend on how the runs were split into shards.

mod cells;
mod failed_starts;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::json;

use self::cells::{any_workload, matrix, without_run};
use self::failed_starts::Schedule;
use super::coverage::unreached;
use crate::campaign::records::details::CellDetails;
use crate::campaign::records::entries::{Entries, Runs, total};
use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::line_state::{MarkReason, RetryState, TriageState};
use crate::campaign::records::outline::Outline;
use crate::campaign::records::reached::{Reached, Unreached};
use crate::campaign::records::record::DroppedLine;
use crate::campaign::records::record::dropped;
use crate::campaign::records::record::{CanaryLine, Ended, Line, RegressionLine, RetryOutcome, RunLine};
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::shard::Shard;
use crate::campaign::triage::causes::{DistinctFailures, distinct_failures};
use crate::host::exit::Exit;

/// The format version of `campaign.json`.
pub(crate) const FORMAT: u32 = 1;
/// The result of a run whose violations are all expected.
const EXPECTED: &str = "expected";
/// The result of a run in which a search only recorded steps or calls.
const RECORDED: &str = "recording only";
/// The result of a run whose system never started.
pub(super) const UNSTARTED: &str = "failed to start";

/// Everything in the reports of a campaign.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Summary {
    /// [`FORMAT`].
    pub format: u32,
    /// The name of the campaign.
    pub name: String,
    /// The hash of the campaign file.
    pub hash: String,
    /// The seed from which all plans are derived.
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
    #[serde(serialize_with = "with_marks")]
    pub regressions: Vec<RegressionLine>,
    /// The combinations that were skipped, because they are outside a system's fault model.
    pub left_out: Vec<String>,
    /// Combinations without a run, if all shards are known.
    #[serde(default)]
    pub without_run: Vec<String>,
    /// The actions and named events that no run reached.
    #[serde(default)]
    pub unreached: Vec<Unreached>,
    /// Where and when the campaign ran.
    pub here: Here,
}

/// The results of one system with one set of faults.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct CellSummary {
    /// The system under test.
    pub system: String,
    /// The faults.
    pub under: String,
    /// The result.
    pub mark: RunMark,
    /// Why the cell proves nothing, if so.
    #[serde(default)]
    pub why: String,
    /// The number of runs with each result.
    pub runs: BTreeMap<String, u64>,
    /// How often faults had an effect, by class.
    #[serde(rename = "bites")]
    pub hits: BTreeMap<String, u64>,
    /// How often each promised property could have failed.
    pub exercised: BTreeMap<String, u64>,
    /// What its runs reached, if they recorded that, and further facts.
    #[serde(rename = "reached", default, skip_serializing_if = "Option::is_none")]
    pub(crate) details: Option<CellDetails>,
}

/// The place and time of a campaign, which differ from machine to machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Here {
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
    /// What the cell's runs reached, if it has any details.
    pub(crate) fn reached(&self) -> Option<&Reached> {
        Some(&self.details.as_ref()?.reached)
    }

    /// The result of the cell's runs, for a table: `1 of 4 failed`, `ok 4/4`, or just `ok` for a single run.
    pub(crate) fn result(&self) -> String {
        // A mark's `sign` is `ok` for `Ok` and `Found`, and otherwise its `name`.
        self.result_as(self.mark.sign())
    }

    /// Like [`CellSummary::result`], with this word for the mark. The fraction counts the runs with that mark.
    fn result_as(&self, word: &str) -> String {
        // Runs that only recorded steps test nothing, so they count only in a failure rate.
        let recordings = self.count(RECORDED);
        let all = self.runs.values().sum::<u64>() - recordings;
        if all == 0 {
            return if recordings > 0 { RECORDED } else { "no run" }.to_owned();
        }

        let matching = match self.mark {
            // The runs of an untested cell may be listed under other results, such as a failed start.
            RunMark::Untested => all,
            RunMark::Ok | RunMark::Found => {
                self.count(RunMark::Ok.name()) + self.count(RunMark::Found.name()) + self.count(EXPECTED)
            }
            mark => self.count(mark.name()),
        };
        match self.mark {
            RunMark::Violation => format!("{matching} of {} failed", all + recordings),
            RunMark::NoVerdict if self.count(UNSTARTED) == all => UNSTARTED.to_owned(),
            _ if all == 1 => word.to_owned(),
            _ => format!("{word} {matching}/{all}"),
        }
    }

    /// The number of the cell's runs with this result.
    fn count(&self, result: &str) -> u64 {
        self.runs.get(result).copied().unwrap_or(0)
    }

    /// The number of its runs with each result, in words.
    pub(super) fn results(&self) -> Vec<String> {
        results(&self.runs)
    }

    /// Why the cell proves nothing, if that has a reason of its own.
    pub(crate) fn reason(&self) -> Option<MarkReason> {
        self.details.as_ref()?.reason
    }

    /// Whether the cell passed: all properties held, or the planted bug was found.
    pub(crate) fn is_green(&self) -> bool {
        matches!(self.mark, RunMark::Ok | RunMark::Found)
    }
}

impl Summary {
    /// Computes the summary from the journal of a campaign's shards.
    pub(crate) fn new(outline: &Outline, seed: u64, entries: &Entries, shards: &[Shard]) -> Self {
        let lines = entries.lines();
        // Each element is a journal line with the number of runs that it stands for.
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
            canaries: last_by_name(lines.iter().filter_map(|line| match line {
                Line::Canary(canary) => Some((canary.executor.clone(), canary.clone())),
                _ => None,
            })),
            regressions,
            left_out: outline.left_out.clone(),
            without_run: without_run(outline, &all, &entries.counts().finished, shards),
            unreached: unreached(&runs),
            here: here(&all, lines, shards),
        };

        // Each detail of a failure is stored in the cell of the run that showed it: the faults that triggered it, its
        // other wordings, and how far it was replayed and shrunk.
        let place_of = |run_number: u64| runs.iter().find(|run| run.number == run_number).map(|run| outline.place(run));
        for items in items {
            if let Some(details) = summary.details_at(place_of(items.run)) {
                details.failed_items.push(items);
            }
        }
        for wording in wordings {
            if let Some(details) = summary.details_at(place_of(wording.run)) {
                details.wordings.push(wording);
            }
        }
        for triage in triages {
            if let Some(details) = summary.details_at(place_of(triage.run)) {
                details.triages.push(triage);
            }
        }
        for run in &runs {
            summary.add_undecided(run, outline.place(run));
        }

        // `decide` (in `verdict.rs`) also fills in `reasons`.
        let exit = summary.decide(&all, &Schedule { outline, finished: &entries.counts().finished, shards });
        summary.set_exit(exit);
        summary
    }

    /// Records that an error has ended the runs early. A violation ranks above that, so errors never hide one.
    pub(crate) fn add_error(&mut self) {
        self.reasons.push("an error ended the campaign early".to_owned());
        self.set_exit(Exit::of_code(self.exit).worst(Exit::Failed));
    }

    fn set_exit(&mut self, exit: Exit) {
        self.exit = exit.code();
        self.outcome = word(exit).to_owned();
    }

    /// Lists a run in its cell if it has no verdict. If the matrix lacks that cell, the run goes to another workload of
    /// its system, or else to the first cell.
    fn add_undecided(&mut self, run: &RunLine, place: (&str, &str)) {
        let Some(why) = run.undecided() else { return };
        let closest = self.matrix.iter_mut().min_by_key(|cell| {
            let cell_place = (cell.system.as_str(), cell.under.as_str());
            (cell_place != place, any_workload(cell_place) != any_workload(place))
        });
        if let Some(cell) = closest {
            cell.details.get_or_insert_default().undecided.add(why, run.folder.clone());
        }
    }

    /// The details of the cell in this row and column.
    fn details_at(&mut self, place: Option<(&str, &str)>) -> Option<&mut CellDetails> {
        let cell = self.matrix.iter_mut().find(|cell| place == Some((&cell.system, &cell.under)))?;
        Some(cell.details.get_or_insert_default())
    }

    /// How far one of the summary's failures has been replayed and shrunk.
    pub(crate) fn triage_of(&self, failure: &FailureSummary) -> TriageState {
        let position = self.failures.iter().position(|known| known == failure);
        let mut triages = self.matrix.iter().flat_map(|cell| &cell.details).flat_map(|details| &details.triages);
        match triages.find(|triage| Some(triage.failure) == position) {
            Some(triage) => triage.state.clone(),
            // No state is stored if the note on shrinking (`unshrunk`) is empty.
            None => TriageState::without_note(failure.reproduced.as_deref()),
        }
    }

    /// Gives each failure that only a saved plan showed the folder of that run, if the campaign has it.
    pub(crate) fn add_saved_runs(&mut self, folder: &CampaignFolder) {
        for failure in self.failures.iter_mut().filter(|failure| failure.folder.is_none()) {
            let run = failure.regression.as_deref().map(CampaignFolder::run_of_saved);
            failure.folder = run.filter(|run| folder.below(run).is_dir());
        }
    }

    /// The number of runs with each result, in words.
    pub(super) fn results(&self) -> Vec<String> {
        results(&self.runs)
    }

    /// The result of a cell, for a table. Nothing is `ok` in a campaign that has no verdict.
    pub(crate) fn result_of(&self, cell: &CellSummary) -> String {
        let has_verdict = matches!(Exit::of_code(self.exit), Exit::Clean | Exit::Violation);
        let word = match cell.mark {
            mark if cell.is_green() && has_verdict => mark.sign(),
            mark if cell.is_green() => mark.name(),
            mark => mark.label(),
        };
        cell.result_as(word)
    }
}

/// Counts by result in words.
fn results(counts: &BTreeMap<String, u64>) -> Vec<String> {
    let mut results = Vec::from_iter(counts.iter().filter(|(_, count)| **count > 0));
    results.sort_by_key(|(result, _)| *result != RunMark::Ok.name());
    results.into_iter().map(|(result, count)| format!("{count} {}", result_in_words(result))).collect()
}

/// What follows a count of runs, for a key of [`Summary::runs`].
fn result_in_words(result: &str) -> &str {
    match result {
        EXPECTED => "with an expected failure",
        RECORDED => "recorded without faults",
        _ if result == RunMark::Ok.name() => RunMark::Ok.label(),
        _ if result == RunMark::NoVerdict.name() => RunMark::NoVerdict.label(),
        _ if result == RunMark::Untested.name() => RunMark::Untested.label(),
        _ if result == RunMark::Found.name() => "found the planted bug",
        _ if result == RunMark::Missed.name() => "missed the planted bug",
        _ => result,
    }
}

/// The word for an exit code.
pub(crate) fn word(exit: Exit) -> &'static str {
    match exit {
        Exit::Clean => "clean",
        Exit::Violation => "violation",
        Exit::Nothing => "nothing",
        Exit::Failed => "failed",
        Exit::Inconclusive | Exit::Usage => "inconclusive",
    }
}

/// The number of runs with each result. One line may be the sum of many runs.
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

/// The result of each regression, in the order of their names. All shards record a line, but only one runs the plan.
fn regressions(entries: &Entries, shards: &[Shard]) -> Vec<RegressionLine> {
    // The most informative line is sorted last, and wins: a
    // result, or else a reason other than "another shard".
    let mut all = Vec::from_iter(entries.regressions());
    all.sort_by_key(|line| (line.outcome != RetryOutcome::NotRun, line.state != RetryState::OtherShard));

    let has_all_shards = shards.len() > 1 && shards.len() as u64 == shards[0].of;
    last_by_name(all.into_iter().map(|line| {
        let mut line = line.clone();
        if line.state == RetryState::OtherShard && has_all_shards {
            // Unlike `NotRun`, `Untried` means that this campaign should have run the plan.
            line.outcome = RetryOutcome::Untried;
            line.why = "no shard ran it; all shards need the same regressions".to_owned();
        }
        (line.name.clone(), line)
    }))
}

/// Writes the regressions of a summary without the journal's `state`, and with the first release's fields, which
/// scripts may read.
fn with_marks<S: Serializer>(lines: &[RegressionLine], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(lines.iter().map(|line| {
        let mut fields = json!(line);
        fields.as_object_mut().expect("a line is an object").remove("state");
        fields["system"] = json!(line.identity.system);
        fields["property"] = json!(line.identity.symptom.property);
        fields["mark"] = json!(match line.outcome {
            RetryOutcome::Fails | RetryOutcome::FailsOtherwise => RunMark::Violation,
            RetryOutcome::Fixed | RetryOutcome::NotSeen => RunMark::Ok,
            RetryOutcome::Unclear => RunMark::DidNotRun,
            RetryOutcome::NotRun | RetryOutcome::Untried => RunMark::NoVerdict,
        });
        fields
    }))
}

/// The last line for each name, in the order of names.
fn last_by_name<T>(named: impl Iterator<Item = (String, T)>) -> Vec<T> {
    named.collect::<BTreeMap<String, T>>().into_values().collect()
}

/// Collects the facts that depend on where and when the campaign ran.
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
        here.shards.insert(shard.to_string(), total(all.iter().filter(|runs| shard.has(runs.line.number))));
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
