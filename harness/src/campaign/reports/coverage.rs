//! What the cells of a campaign reached, and what they never did, in words.

use std::collections::BTreeMap;
use std::path::Path;

use temblor_checkers::tested::Tested;

use super::summary::{CellSummary, Summary};
use crate::campaign::records::counts;
use crate::campaign::records::details::Caveats;
use crate::campaign::records::expected_causes::{self, ExpectedCauses};
use crate::campaign::records::identity::{is_same_system, without_workload};
use crate::campaign::records::reached::{Reached, UNEVALUATED, Unreached, expected};
use crate::campaign::records::record::RunLine;
use crate::campaign::records::status::RunMark;
use crate::host::text::counted;
use crate::runner::engine::undecided::NoVerdictRuns;
use crate::store::excused_exits::{ExcusedExits, list_with_runs};

/// With more cells than this, the terminal lists only those with actions or events, and sums up the others.
const LISTED_CELLS_MAX: usize = 24;
/// The most expected or excused causes that the summary of a search lists.
const BRIEF_MAX: usize = 2;

/// The sum of what all cells of a campaign reached.
fn total(summary: &Summary) -> Reached {
    Reached::sum(summary.matrix.iter().filter_map(|cell| cell.reached())).unwrap_or_default()
}

/// The sum of the caveats of all cells.
fn total_caveats(summary: &Summary) -> Caveats {
    let mut all = Caveats::default();
    summary.matrix.iter().flat_map(|cell| &cell.details).for_each(|details| all.add(&details.caveats));
    all
}

/// A sentence for each expected failure of a campaign: how often it occurred, or that it did not.
fn expected_in(summary: &Summary) -> Vec<String> {
    expected(Some(&total(summary)))
}

/// The failures of load in a campaign, and the programming errors in its logs. Neither decides a verdict.
pub(super) fn unjudged_errors(summary: &Summary) -> String {
    let all = total(summary);
    all.load_failures.text() + &all.logged_errors.text()
}

/// The exits that faults have excused in a campaign.
pub(super) fn excused_exits(summary: &Summary) -> ExcusedExits {
    total(summary).excused_exits
}

/// The runs of a campaign that have no verdict.
pub(super) fn undecided(summary: &Summary) -> NoVerdictRuns {
    let mut all = NoVerdictRuns::default();
    summary.matrix.iter().flat_map(|cell| &cell.details).for_each(|details| all.add_all(&details.undecided));
    all
}

/// The causes of the expected failures in a campaign.
pub(super) fn causes_of_expected(summary: &Summary) -> ExpectedCauses {
    total(summary).expected_causes
}

/// The runs without a verdict, the expected failures and the excused exits, as lists for a terminal. The folders of
/// their runs are below `folder`.
pub(super) fn kept_runs(summary: &Summary, folder: &Path) -> String {
    let expected = list_with_runs(expected_causes::HEADING, causes_of_expected(summary).listed(folder));
    undecided(summary).text(folder) + &expected + &excused_exits(summary).text(folder)
}

/// Like [`kept_runs`], but long lists of what was expected or excused are left to the page.
pub(super) fn kept_runs_in_brief(summary: &Summary, folder: &Path) -> String {
    let expected = causes_of_expected(summary).listed(folder);
    let excused = excused_exits(summary).listed(folder);
    if expected.len() + excused.len() <= BRIEF_MAX {
        return kept_runs(summary, folder);
    }

    let causes = counted(expected.len(), "cause", "causes");
    let exits = counted(excused.len(), "kind", "kinds");
    let line =
        format!("the page and --verbose list {causes} of expected failures, and {exits} of exits that a fault excused");
    undecided(summary).text(folder) + &crate::host::text::wrap(&line, 2) + "\n"
}

/// A line for each version of a real system that was tested.
pub(super) fn versions(summary: &Summary) -> Vec<String> {
    version_names(summary).iter().map(|version| format!("tested {version}")).collect()
}

/// The versions of real systems that were tested, each with its system.
pub(super) fn version_names(summary: &Summary) -> Vec<String> {
    total_caveats(summary).versions.into_iter().collect()
}

/// Sentences about the runs of which only counts are left. `folder` is that of the campaign.
pub(super) fn only_counted(summary: &Summary, folder: &Path) -> Vec<String> {
    let repeats = total_caveats(summary).unexamined_repeats;
    let repeats = (repeats > 0).then(|| {
        format!(
            "to save time, {} neither kept nor shrunk",
            counted(repeats, "run that repeated a failure was", "runs that repeated a failure were")
        )
    });
    repeats.into_iter().chain(counts::in_words(folder)).collect()
}

/// A reason for each system whose assertions have checked nothing.
pub(super) fn unevaluated(cells: &[CellSummary]) -> impl Iterator<Item = String> {
    let mut systems: BTreeMap<&str, bool> = BTreeMap::new();
    for (cell, count) in cells.iter().filter_map(|cell| Some((cell, cell.reached()?.always_evaluated?))) {
        *systems.entry(&cell.system).or_default() |= count > 0;
    }
    systems.into_iter().filter(|(_, has_any)| !has_any).map(|(system, _)| format!("{system}: {UNEVALUATED}"))
}

/// How often each promise was exercised, for each system with an OK run. The others have worse problems to report.
pub(super) fn promises(cells: &[CellSummary]) -> BTreeMap<&str, Tested> {
    let held = cells.iter().filter(|cell| cell.runs.contains_key(RunMark::Ok.name()));
    let mut systems = BTreeMap::from_iter(held.map(|cell| (cell.system.as_str(), Tested::default())));
    for cell in cells {
        let Some(promises) = systems.get_mut(cell.system.as_str()) else { continue };
        cell.exercised.iter().for_each(|(property, checks)| promises.add_checks(property, *checks));
    }
    systems
}

/// The lines that qualify a campaign's result: its expected failures, and the promises that it did not test.
pub(super) fn caveats(summary: &Summary) -> Vec<String> {
    let mut lines = expected_in(summary);
    for (system, promises) in promises(&summary.matrix) {
        let untested = promises.untested();
        if !untested.is_empty() {
            lines.push(format!("untested in {system}: {}", untested.join(", ")));
        }
    }
    lines
}

/// What these runs never reached.
pub(super) fn unreached(runs: &[&RunLine]) -> Vec<Unreached> {
    let mut is_reached: BTreeMap<(String, &str, &str), bool> = BTreeMap::new();
    for (run, reached) in runs.iter().filter_map(|run| Some((run, run.reached()?))) {
        let system = without_workload(&run.system, &run.workload);
        for (kind, counts) in
            [("action", &reached.actions), ("event", &reached.events), ("assertion", &reached.assertions)]
        {
            for (name, count) in counts {
                *is_reached.entry((system.clone(), kind, name)).or_default() |= *count > 0;
            }
        }
    }
    let never = is_reached.into_iter().filter(|(_, is_reached)| !is_reached);
    never.map(|((system, kind, name), _)| Unreached { system, kind: kind.into(), name: name.into() }).collect()
}

/// A line for each cell that reached something.
pub(super) fn of_cells(cells: &[CellSummary]) -> Vec<String> {
    let notable = cells.iter().filter_map(|cell| Some((cell, cell.reached().filter(|reached| reached.is_notable())?)));
    let are_few = notable.clone().count() <= LISTED_CELLS_MAX;
    let (shown, others): (Vec<_>, Vec<_>) = notable.partition(|(_, reached)| are_few || reached.has_names());
    let line = |(cell, reached): &(&CellSummary, &Reached)| {
        format!("{} under {}: {}", cell.system, cell.under, reached.in_words())
    };
    let rest = Reached::sum(others.iter().map(|(_, reached)| *reached));
    let rest =
        rest.map(|sum| format!("{} combinations in total (see index.html for each): {}", others.len(), sum.in_words()));
    shown.iter().map(line).chain(rest).collect()
}

/// Lines for each system: the actions or events that it never reached, the faults of its roles, and doubts about its
/// replicas or background requests.
pub(super) fn never(summary: &Summary) -> Vec<String> {
    let line = |all: &[Unreached]| {
        let names: Vec<String> = all
            .iter()
            .map(|one| match &*one.kind {
                "assertion" => format!("assertion {:?}", one.name),
                kind => format!("{kind} {}", one.name),
            })
            .collect();
        format!("never reached by {}: {}", all[0].system, names.join(", "))
    };
    let mut lines = Vec::from_iter(summary.unreached.chunk_by(|one, next| one.system == next.system).map(line));

    // The other lines are about all workloads of a system together.
    let mut systems: Vec<&str> = Vec::new();
    for cell in &summary.matrix {
        if systems.iter().any(|system| is_same_system(system, &cell.system)) {
            continue;
        }
        systems.push(&cell.system);
        let cells = summary.matrix.iter().filter(|other| is_same_system(&other.system, &cell.system));
        let reached = Reached::sum(cells.filter_map(|other| other.reached())).unwrap_or_default();
        let has_others = summary.matrix.iter().any(|other| !is_same_system(&other.system, &cell.system));
        let prefix = if has_others { format!("{}: ", cell.system) } else { String::new() };
        let doubts = reached.failing_background_kinds().into_iter().chain(reached.suspicious_agreement());
        lines.extend(reached.roles.lines().into_iter().chain(doubts).map(|line| format!("{prefix}{line}")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{RunLine, unreached};

    #[test]
    fn an_event_is_unreached_only_if_no_workload_of_its_system_reached_it() {
        let runs = [("a", "lock", 0), ("a", "bank", 2), ("b", "lock", 0), ("b", "bank", 0)].map(|(system, workload, count)| {
            let run = json!({ "k": 0, "system": format!("{system} ({workload})"), "under": "all", "nodes": 3,
                "executor": "processes", "workload": workload, "seed": 0, "plan": "", "mark": "held", "why": "", "ops": 1,
                "exercised": {}, "bites": {}, "took_ms": 1, "at_ms": 1, "reached": { "events": { "snapshot": count } } });
            serde_json::from_value::<RunLine>(run).unwrap()
        });
        let found = unreached(&Vec::from_iter(&runs));
        assert_eq!(Vec::from_iter(found.iter().map(|one| (&*one.system, &*one.name))), [("b", "snapshot")]);
    }
}
