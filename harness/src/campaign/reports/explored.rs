//! The counts of explored crash states, in words.

use std::collections::{BTreeMap, BTreeSet};

use super::summary::{CellSummary, Summary};
use crate::campaign::records::reached::Reached;
use crate::host::pattern::folded;
use crate::host::size::shown;
use crate::host::text::{counted, harmless, wrap};
use crate::runner::sources::explore::{Explored, Items};
use crate::runner::sources::worklist::{Counts, Table};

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
        (fault.clone(), Counts { held, failed, not_met, not_tried: listed.saturating_sub(tried), ..Counts::default() })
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

/// The calls on each file pattern. A random name that looks like a word is merged into the pattern of its siblings.
fn patterns(explored: &Explored) -> BTreeMap<String, BTreeSet<&str>> {
    let names = folded(&Vec::from_iter(explored.files.keys().map(String::as_str)));
    let mut files = BTreeMap::<String, BTreeSet<&str>>::new();
    for (name, calls) in names.iter().zip(explored.files.values()) {
        let pattern = names.iter().find(|pattern| is_instance(name, pattern)).unwrap_or(name);
        files.entry(pattern.clone()).or_default().extend(calls.iter().map(String::as_str));
    }
    files
}

/// Whether a name is this pattern with a hash or a temporary name in place of one `*`.
fn is_instance(name: &str, pattern: &str) -> bool {
    pattern.match_indices('*').any(|(at, _)| {
        let (before, after) = (&pattern[..at], &pattern[at + 1..]);
        let Some(word) = name.strip_prefix(before).and_then(|rest| rest.strip_suffix(after)) else { return false };
        let has_prefix = before.rsplit('/').next().is_some_and(|start| start.contains(char::is_alphabetic));
        let is_hash = word.len() >= 2 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_hash || has_prefix && word.len() >= 6 && word.bytes().all(|byte| byte.is_ascii_alphanumeric())
    })
}

/// How far the recordings got, and what an OK does not cover.
fn coverage(explored: &Explored) -> Vec<String> {
    let files = patterns(explored);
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
        (true, format!("maximum per recording: {requests}{} on disk", shown(explored.most_bytes))),
        (true, format!("files touched: {}", named.join("; "))),
        (
            !left_out.is_empty(),
            format!(
                "not tried: {}; add them to --nemesis, or to `survives` to try them by default",
                left_out.join(", ")
            ),
        ),
        (!missed.is_empty(), format!("not tried: {}; no call that they apply to was tested", missed.join(", "))),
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
                "not tried: some of the most common crash points in {}",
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
            "{}: {with_loss} with unsynced data lost, {in_first_start} during the first start, {deeper} after \
             an earlier crash or error",
            counted(states, "distinct state", "distinct states")
        ),
        format!(
            "{} of {} in {} ({exhausted} exhausted)",
            counted(explored.points, "crash point", "crash points"),
            counted(explored.kinds, "kind", "kinds"),
            counted(explored.recordings, "recording", "recordings"),
        ),
    ];
    let is_idle =
        explored.recordings > 0 && explored.points == 0 && explored.undecided == 0 && explored.failures.is_empty();
    lines.extend(
        is_idle.then(|| "nothing was written to {data}, which is $TEMBLOR_DATA_DIR; is the data elsewhere?".to_owned()),
    );
    lines.extend((!explored.faults.is_empty()).then(|| format!("faults: {}", Vec::from_iter(faults).join(", "))));
    lines.extend(coverage(explored));
    let rest = [
        (explored.stopped, "the store stayed down after an error, which is allowed without `recovers-from`"),
        (
            explored.unconfirmed,
            "a simulated kill failed only because it drops memory-mapped pages; real kills there passed",
        ),
        (explored.undecided, "a state could not be checked"),
    ];
    let times = |count: &u64| counted(count, "time", "times");
    lines.extend(rest.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{}: {what}", times(count))));
    lines.extend(explored.failures.iter().map(|(cause, count)| format!("{}: {cause}", times(count))));
    lines
}

#[cfg(test)]
mod tests {
    use super::{Explored, lines, patterns};

    #[test]
    fn random_names_are_listed_as_their_pattern() {
        let names = "*.log main.log o/* o/CURRENT o/*/tmp_obj_* o/*/tmp_obj_QISUMA o/db/tmp_obj_*".split(' ');
        let files = names.map(|name| (name.to_owned(), ["write".to_owned()].into())).collect();
        let explored = Explored { files, ..Explored::default() };
        let listed = Vec::from_iter(patterns(&explored).into_keys());
        assert_eq!(listed, ["*.log", "main.log", "o/*", "o/*/tmp_obj_*", "o/CURRENT"]);
    }

    #[test]
    fn the_data_directory_is_only_doubted_after_a_recording() {
        let doubts = |recordings| lines(&Explored { recordings, ..Explored::default() }).concat().contains("{data}");
        assert_eq!([0, 1].map(doubts), [false, true]);
    }
}
