//! The part of a campaign's reports that describes explorations: how many crash states were tried, at which calls, and
//! what was left out.
//!
//! File names come from the store, so their control characters are escaped.

use std::collections::{BTreeMap, BTreeSet};

use super::summary::{CellSummary, Summary};
use crate::campaign::records::reached::Reached;
use crate::host::pattern::folded;
use crate::host::size::shown;
use crate::host::text::{counted, harmless, wrap};
use crate::runner::sources::explore::{ExplorationCounts, FaultCounts};
use crate::runner::sources::worklist::{Counts, Table};

/// The most kinds of file in the text.
const NAMED_FILES_MAX: usize = 16;

/// The total counts of a campaign; `None` unless all its cells were explored.
pub(super) fn of_all(summary: &Summary) -> Option<ExplorationCounts> {
    if summary.matrix.iter().any(|cell| exploration(cell).is_none()) {
        return None;
    }
    Reached::sum(summary.matrix.iter().filter_map(|cell| cell.reached()))?.explored
}

fn exploration(cell: &CellSummary) -> Option<&ExplorationCounts> {
    cell.reached()?.explored.as_ref()
}

/// A title and some lines for each cell that was explored.
pub(super) fn in_words(summary: &Summary) -> Vec<(String, Vec<String>)> {
    let mut sections = Vec::new();
    for cell in &summary.matrix {
        if let Some(explored) = exploration(cell) {
            sections.push((format!("crash states of {} under {}", cell.system, cell.under), lines(explored)));
        }
    }
    sections
}

/// The tables and the lines of all explored cells, for a terminal.
pub(super) fn text(summary: &Summary) -> String {
    let mut text: String = tables(summary).iter().map(Table::text).collect();
    for (title, lines) in in_words(summary) {
        let lines: String = lines.iter().map(|line| format!("  {}\n", wrap(&harmless(line), 4))).collect();
        text += &format!("\n{}:\n{lines}", harmless(&title));
    }
    text
}

/// A table for each explored cell, with the outcomes by fault and by what the store was doing, such as closing.
pub(super) fn tables(summary: &Summary) -> Vec<Table> {
    summary.matrix.iter().filter_map(table).collect()
}

fn table(cell: &CellSummary) -> Option<Table> {
    let periods = &exploration(cell)?.items;
    if periods.is_empty() {
        return None;
    }

    let rows = periods.iter().map(|(period, faults)| {
        let row = faults.iter().map(|(fault, items)| (fault.clone(), outcome_counts(items)));
        (period.clone(), row.collect())
    });
    Some(Table::of_cells(cell.system.clone(), rows.collect()))
}

/// Converts the counts of one fault in one period to an entry of a table.
fn outcome_counts(&FaultCounts { listed, tried, held, failed, not_met }: &FaultCounts) -> Counts {
    Counts { held, failed, not_met, not_tried: listed.saturating_sub(tried), ..Counts::default() }
}

/// The faults that never had an effect.
pub(super) fn untried(explored: &ExplorationCounts) -> Vec<&'static str> {
    ["kill", "power-failure", "disk-full", "fsync-error"]
        .into_iter()
        .filter(|name| !explored.faults.contains_key(*name))
        .collect()
}

/// The calls on each file pattern. A random name that looks like a word is merged into the pattern of its siblings.
fn patterns(explored: &ExplorationCounts) -> BTreeMap<String, BTreeSet<&str>> {
    // `folded` keeps the order of the names, and puts `*` for a word that varies among otherwise equal ones.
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
        let before = &pattern[..at];
        let after = &pattern[at + 1..];
        let Some(word) = name.strip_prefix(before).and_then(|rest| rest.strip_suffix(after)) else { return false };

        let is_hash = word.len() >= 2 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        // A temporary name is a fixed prefix and a random part, as in `tmpAb3xYz`.
        let has_prefix = before.rsplit('/').next().is_some_and(|start| start.contains(char::is_alphabetic));
        let is_temporary = has_prefix && word.len() >= 6 && word.bytes().all(|byte| byte.is_ascii_alphanumeric());
        is_hash || is_temporary
    })
}

/// How far the recordings got, and what an OK does not cover.
fn coverage(explored: &ExplorationCounts) -> Vec<String> {
    let files = patterns(explored);
    if files.is_empty() {
        return Vec::new();
    }

    let mut named = Vec::new();
    for (file, calls) in files.iter().take(NAMED_FILES_MAX) {
        named.push(format!("{file} ({})", Vec::from_iter(calls.iter().copied()).join(", ")));
    }
    if files.len() > NAMED_FILES_MAX {
        named.push(format!("{} more in campaign.json", files.len() - NAMED_FILES_MAX));
    }

    let requests = match explored.most_requests {
        0 => String::new(),
        most => counted(most, "request", "requests") + " and ",
    };
    let mut lines = vec![
        format!("maximum per recording: {requests}{} on disk", shown(explored.most_bytes)),
        format!("files touched: {}", named.join("; ")),
    ];
    lines.extend(omissions(explored));
    lines
}

/// A line for each thing that an exploration has not tried.
fn omissions(explored: &ExplorationCounts) -> Vec<String> {
    let mut lines = Vec::new();
    let (unrequested, missed): (Vec<_>, Vec<_>) =
        untried(explored).into_iter().partition(|name| explored.left_out.contains(*name));
    if !unrequested.is_empty() {
        let names = unrequested.join(", ");
        lines.push(format!("not tried: {names}; add them to --nemesis, or to `survives` to try them by default"));
    }
    if !missed.is_empty() {
        lines.push(format!("not tried: {}; no call that they apply to was tested", missed.join(", ")));
    }

    if explored.kinds_tried < explored.kinds {
        let untried = explored.kinds - explored.kinds_tried;
        lines.push(format!("not tried: {untried} of the {} kinds of crash point", explored.kinds));
    }
    if explored.closed == 0 && explored.most_requests > 0 {
        lines.push("not tried: closing the store".to_owned());
    }
    if explored.thinned > 0 {
        let recordings = counted(explored.thinned, "long recording", "long recordings");
        lines.push(format!("not tried: some of the most common crash points in {recordings}"));
    }
    lines
}

/// Describes one exploration: its size, its coverage, and the states that did not simply pass.
fn lines(explored: &ExplorationCounts) -> Vec<String> {
    let ExplorationCounts { states, with_loss, in_first_start, deeper, exhausted, .. } = explored;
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

    let wrote_nothing =
        explored.recordings > 0 && explored.points == 0 && explored.undecided == 0 && explored.failures.is_empty();
    if wrote_nothing {
        lines.push("nothing was written to {data}, which is $TEMBLOR_DATA_DIR; is the data elsewhere?".to_owned());
    }
    if !explored.faults.is_empty() {
        let faults = Vec::from_iter(explored.faults.iter().map(|(name, count)| format!("{name} {count}")));
        lines.push(format!("faults: {}", faults.join(", ")));
    }
    lines.extend(coverage(explored));

    let caveats = [
        (explored.stopped, "the store stayed down after an error, which is allowed without `recovers-from`"),
        (
            explored.unconfirmed,
            "a simulated kill failed only because it drops memory-mapped pages; real kills there passed",
        ),
        (explored.undecided, "a state was inconclusive"),
    ];
    let failures = explored.failures.iter().map(|(cause, count)| (*count, cause.as_str()));
    for (count, what) in caveats.into_iter().filter(|(count, _)| *count > 0).chain(failures) {
        lines.push(format!("{}: {what}", counted(count, "time", "times")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::{ExplorationCounts, lines, patterns};

    #[test]
    fn random_names_are_listed_as_their_pattern() {
        let names = "*.log main.log o/* o/CURRENT o/*/tmp_obj_* o/*/tmp_obj_QISUMA o/db/tmp_obj_*".split(' ');
        let files = names.map(|name| (name.to_owned(), ["write".to_owned()].into())).collect();
        let explored = ExplorationCounts { files, ..ExplorationCounts::default() };
        let listed = Vec::from_iter(patterns(&explored).into_keys());
        assert_eq!(listed, ["*.log", "main.log", "o/*", "o/*/tmp_obj_*", "o/CURRENT"]);
    }

    #[test]
    fn the_data_directory_is_only_doubted_after_a_recording() {
        let doubts = |recordings| {
            lines(&ExplorationCounts { recordings, ..ExplorationCounts::default() }).concat().contains("{data}")
        };
        assert_eq!([0, 1].map(doubts), [false, true]);
    }
}
