//! Computes the matrix of a campaign's summary, which has a cell for each system and set of faults.
//!
//! A cell has the worst [`RunMark`] of its runs, except that OK wins over untested. A cell that was scheduled but
//! got no run is marked `Missed`. In a search, the workloads of a system take turns, so one that had no turn is not
//! missing.

use std::collections::{BTreeMap, BTreeSet};

use super::{CellSummary, counts};
use crate::campaign::records::details::CellDetails;
use crate::campaign::records::entries::Runs;
use crate::campaign::records::line_state::MarkReason;
use crate::campaign::records::outline::Outline;
use crate::campaign::records::record::RunLine;
use crate::campaign::records::run_numbers::RunNumbers;
use crate::campaign::records::status::{RunMark, combine};
use crate::campaign::settings::shard::Shard;
use crate::runner::engine::outcome::{Doubt, RunOutcome};

/// The row (system) and the column (faults) of a cell.
type Place<'a> = (&'a str, &'a str);

/// The cells for these runs, in the order of the outline.
pub(super) fn matrix(outline: &Outline, runs: &[Runs<'_>], shards: &[Shard]) -> Vec<CellSummary> {
    let mut by_place: BTreeMap<Place<'_>, Vec<Runs<'_>>> = BTreeMap::new();
    for runs in runs {
        by_place.entry(outline.place(runs.line)).or_default().push(*runs);
    }
    let mut places = Vec::new();
    for place in outline.cells.iter().map(|cell| cell.place()).chain(by_place.keys().copied()) {
        if !places.contains(&place) {
            places.push(place);
        }
    }

    let scheduled = scheduled_places(outline, shards);
    let searched = searched_places(outline, runs);
    let is_complete = has_all_shards(shards);
    let mut matrix = Vec::new();
    for place in places {
        let all = by_place.remove(&place).unwrap_or_default();
        let is_searched = searched.contains(&any_workload(place));
        let has_started = is_searched || all.iter().any(|runs| !runs.line.outcome().never_started());

        // An untested cell is left out if another workload of its search was tested, or another shard may test it. A
        // untested cell waits for other shards only if its runs had that mark themselves, not from `mark_in_cell`.
        let mark = match all.iter().map(|runs| mark_in_cell(runs.line, has_started)).reduce(combine) {
            None | Some(RunMark::Untested) if is_searched => continue,
            None if is_complete && scheduled.contains(&place) => RunMark::Missed,
            None => continue,
            Some(RunMark::Untested) if !is_complete && all.iter().all(|runs| runs.line.mark == RunMark::Untested) => {
                continue;
            }
            Some(mark) => mark,
        };

        // A cell that proves nothing takes its reason from a run: preferably one that had this mark from the start,
        // and that was not just a search's recording without faults.
        let mut example = None;
        if !matches!(mark, RunMark::Ok | RunMark::Found | RunMark::Violation) {
            let alike = all.iter().map(|runs| runs.line).filter(|run| mark_in_cell(run, has_started) == mark);
            example = alike.min_by_key(|run| (run.mark != mark, run.is_recording()));
        }
        matrix.push(sum_up(place, mark, &all, example));
    }
    matrix
}

/// Adds up the runs of a cell. `example` explains why the cell proves nothing, if so.
fn sum_up((system, under): Place<'_>, mark: RunMark, all: &[Runs<'_>], example: Option<&RunLine>) -> CellSummary {
    let mut details = CellDetails::of_runs(all.iter().flat_map(|runs| &runs.line.details));
    if let Some(details) = &mut details {
        // `why` below has the reason in words.
        details.reason = example.and_then(RunLine::reason).filter(|reason| *reason != MarkReason::Other);
    }
    CellSummary {
        system: system.to_owned(),
        under: under.to_owned(),
        mark,
        why: example.map_or(String::new(), |run| run.why.clone()),
        runs: counts(all),
        hits: sum_by_name(all.iter().map(|runs| &runs.line.hits)),
        exercised: sum_by_name(all.iter().map(|runs| &runs.line.exercised)),
        details,
    }
}

fn sum_by_name<'a>(maps: impl Iterator<Item = &'a BTreeMap<String, u64>>) -> BTreeMap<String, u64> {
    let mut sums: BTreeMap<String, u64> = BTreeMap::new();
    for (name, count) in maps.flatten() {
        let sum = sums.entry(name.clone()).or_default();
        *sum = sum.saturating_add(*count);
    }
    sums
}

/// The mark that a run contributes to its cell. Failed starts and runs on an overloaded host count as untested
/// here, because whether there are too many of them is decided for the whole campaign.
fn mark_in_cell(run: &RunLine, has_cell_started: bool) -> RunMark {
    match run.outcome() {
        // The run has violations, but the user has declared all of them as known failures.
        RunOutcome::Expected => RunMark::Ok,
        // The run proves nothing, because the host was late or for a reason that the user has declared.
        RunOutcome::NoVerdict(Doubt::Host | Doubt::Expected) => RunMark::Untested,
        outcome if outcome.never_started() && has_cell_started => RunMark::Untested,
        _ => run.mark,
    }
}

/// The names of the combinations without a run; empty if that is unknown, because a shard is missing.
pub(super) fn without_run(
    outline: &Outline,
    runs: &[Runs<'_>],
    finished: &RunNumbers,
    shards: &[Shard],
) -> Vec<String> {
    if !has_all_shards(shards) || runs.is_empty() {
        return Vec::new();
    }

    // Map the finished run numbers to the indexes of their combinations in `outline.cells`.
    let ran = finished.cells(outline.cells.len());
    let searched = searched_places(outline, runs);
    let mut missing = Vec::new();
    for (cell_index, cell) in outline.cells.iter().enumerate() {
        if !ran.contains(&cell_index) && !searched.contains(&any_workload(cell.place())) {
            // `row` is the system, `under` the faults, and `on` the cluster sizes and the executor.
            missing.push(format!("{} under {} ({})", cell.row, cell.under, cell.on));
        }
    }
    missing
}

/// Whether the results of all shards are present. `shard.of` is their total number.
pub(super) fn has_all_shards(shards: &[Shard]) -> bool {
    shards.first().is_some_and(|shard| shards.len() as u64 == shard.of)
}

/// The places for which the budget gives these shards a run.
fn scheduled_places<'a>(outline: &'a Outline, shards: &[Shard]) -> BTreeSet<Place<'a>> {
    let runs_max = outline.runs.unwrap_or(u64::MAX);
    let shard_count = shards.first().map_or(1, |shard| shard.of) as usize;
    let mut scheduled = BTreeSet::new();
    for (cell_index, cell) in outline.cells.iter().enumerate() {
        // The assignment repeats after one round for each shard.
        let mut numbers = (cell_index as u64..runs_max).step_by(outline.cells.len()).take(shard_count);
        if numbers.any(|run_number| shards.iter().any(|shard| shard.has(run_number))) {
            scheduled.insert(cell.place());
        }
    }
    scheduled
}

/// The places in which a search has tested one of several workloads, in the form of [`any_workload`].
fn searched_places<'a>(outline: &'a Outline, all: &[Runs<'a>]) -> BTreeSet<[&'a str; 3]> {
    let mut places = BTreeSet::new();
    for run in all.iter().map(|runs| runs.line) {
        // Only a search sets `new_behaviours`. A system's name includes the workload only if it has several.
        let is_searched = run.reached().is_some_and(|reached| reached.new_behaviours.is_some());
        if is_searched
            && mark_in_cell(run, true) != RunMark::Untested
            && run.system.contains(&format!(" ({}", run.workload))
        {
            places.insert(any_workload(outline.place(run)));
        }
    }
    places
}

/// The system, program and faults of a place, so that `etcd (lock, my-etcd)` equals `etcd (watch, my-etcd)`.
pub(super) fn any_workload((row, under): Place<'_>) -> [&str; 3] {
    let (system, details) = row.rsplit_once(" (").unwrap_or((row, ""));
    [system, details.split_once(", ").map_or("", |(_, program)| program), under]
}
