//! The counts of explored crash states, in words.

use std::collections::{BTreeMap, BTreeSet};

use super::summary::{CellSummary, Summary};
use crate::campaign::records::reached::Reached;
use crate::host::pattern::folded;
use crate::host::size::shown;
use crate::host::text::{counted, harmless, wrap};
use crate::runner::explore::{Explored, Items};
use crate::runner::worklist::{Counts, Table};

/// The most kinds of file in the text.
const FILES: usize = 16;

/// The counts of a campaign that consists of explorations.
pub(super) fn of_all(summary: &Summary) -> Option<Explored> {
    let is_explored = |cell: &CellSummary| cell.reached.as_ref().is_some_and(|reached| reached.explored.is_some());
    Reached::sum(summary.matrix.iter().map(|cell| &cell.reached))?
        .explored
        .filter(|_| summary.matrix.iter().all(is_explored))
}

/// A title and some lines for each combination that was explored.
pub(super) fn in_words(summary: &Summary) -> Vec<(String, Vec<String>)> {
    let of_cell = |cell: &CellSummary| {
        let explored = cell.reached.as_ref()?.explored.as_ref()?;
        Some((format!("crash states of {} under {}", cell.system, cell.under), lines(explored)))
    };
    summary.matrix.iter().filter_map(of_cell).collect()
}

/// The same for a terminal.
pub(super) fn text(summary: &Summary) -> String {
    let section = |(title, lines): &(String, Vec<String>)| {
        let lines: String = lines.iter().map(|line| format!("  {}\n", wrap(&harmless(line), 4))).collect();
        format!("\n{}:\n{lines}", harmless(title))
    };
    tables(summary).iter().map(Table::text).chain(in_words(summary).iter().map(section)).collect()
}

/// The outcomes of each combination, by period and fault.
pub(super) fn tables(summary: &Summary) -> Vec<Table> {
    let counts = |(fault, &Items { listed, tried, held, failed, not_met }): (&String, &Items)| {
        (fault.clone(), Counts { held, failed, not_met, not_tried: listed.saturating_sub(tried), old: 0 })
    };
    let of_cell = |cell: &CellSummary| {
        let items = &cell.reached.as_ref()?.explored.as_ref()?.items;
        let cells = items.iter().map(|(period, faults)| (period.clone(), faults.iter().map(counts).collect()));
        (!items.is_empty()).then(|| Table::of_cells(cell.system.clone(), cells.collect()))
    };
    summary.matrix.iter().filter_map(of_cell).collect()
}

/// The faults that never had an effect.
pub(super) fn untried(explored: &Explored) -> Vec<&'static str> {
    ["kill", "power-failure", "disk-full", "fsync-error"]
        .into_iter()
        .filter(|name| !explored.faults.contains_key(*name))
        .collect()
}

/// How far the recordings got, and what an OK does not cover.
fn coverage(explored: &Explored) -> Vec<String> {
    let mut files = BTreeMap::<String, BTreeSet<&str>>::new();
    for (file, calls) in
        folded(&Vec::from_iter(explored.files.keys().map(String::as_str))).into_iter().zip(explored.files.values())
    {
        files.entry(file).or_default().extend(calls.iter().map(String::as_str));
    }
    let named = files
        .iter()
        .take(FILES)
        .map(|(file, calls)| format!("{file} ({})", Vec::from_iter(calls.iter().copied()).join(", ")));
    let named = Vec::from_iter(
        named.chain((files.len() > FILES).then(|| format!("{} more in campaign.json", files.len() - FILES))),
    );
    let requests = match explored.most_requests {
        0 => String::new(),
        most => counted(most, "request", "requests") + " and ",
    };
    let (left_out, missed): (Vec<_>, Vec<_>) =
        untried(explored).into_iter().partition(|name| explored.left_out.contains(*name));
    let lines = [
        (true, format!("the most in one recording: {requests}{} on the disk", shown(explored.most_bytes))),
        (true, format!("kinds of file: {}", named.join("; "))),
        (
            !left_out.is_empty(),
            format!(
                "not tried: {}; name them in --nemesis, or in `survives` to try them by default",
                left_out.join(", ")
            ),
        ),
        (!missed.is_empty(), format!("not tried: {}; no call that they could hit had its turn", missed.join(", "))),
        (
            explored.kinds_tried < explored.kinds,
            format!(
                "not tried: {} of the {} kinds of crash point",
                explored.kinds.saturating_sub(explored.kinds_tried),
                explored.kinds
            ),
        ),
        (explored.closed == 0 && explored.most_requests > 0, "not tried: closing the store".to_owned()),
        (
            explored.thinned > 0,
            format!(
                "not tried: some of the most common points of {}",
                counted(explored.thinned, "long recording", "long recordings")
            ),
        ),
    ];
    lines.into_iter().filter(|(applies, _)| *applies && !files.is_empty()).map(|(_, line)| line).collect()
}

fn lines(explored: &Explored) -> Vec<String> {
    let Explored { states, with_loss, in_first_start, deeper, exhausted, .. } = explored;
    let faults = explored.faults.iter().map(|(name, count)| format!("{name} {count}"));
    let mut lines = vec![
        format!(
            "{}: {with_loss} without some unsynced bytes, {in_first_start} in the first start, {deeper} after an earlier crash or error",
            counted(states, "distinct state", "distinct states")
        ),
        format!(
            "{} of {} in {}, of which {exhausted} gave no more new states",
            counted(explored.points, "crash point", "crash points"),
            counted(explored.kinds, "kind", "kinds"),
            counted(explored.recordings, "recording", "recordings"),
        ),
    ];
    let is_idle = explored.points == 0 && explored.undecided == 0 && explored.failures.is_empty();
    lines.extend(
        is_idle.then(|| "nothing was written to {data}, which is $TEMBLOR_DATA_DIR; is the data elsewhere?".to_owned()),
    );
    lines.extend((!explored.faults.is_empty()).then(|| format!("faults: {}", Vec::from_iter(faults).join(", "))));
    lines.extend(coverage(explored));
    let rest = [
        (explored.stopped, "the store stayed away after an error, as it may without `recovers-from`"),
        (explored.unconfirmed, "a kill failed only without the pages of mapped files; real kills at such a call held"),
        (explored.undecided, "a state could not be judged"),
    ];
    let times = |count: &u64| counted(count, "time", "times");
    lines.extend(rest.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{}: {what}", times(count))));
    lines.extend(explored.failures.iter().map(|(cause, count)| format!("{}: {cause}", times(count))));
    lines
}
