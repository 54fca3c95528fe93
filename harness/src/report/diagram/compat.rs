//! Fallbacks for public functions whose arguments lack structured data: a witness without `TypedSteps`, or a diagram
//! without [`RowKind`]s. They recover that data by parsing the text.

use temblor_workloads::faults::{self, FaultEntry};

use super::row_kind::RowKind;

/// The kind of a row with this note.
pub(super) fn row_kind(note: &str) -> RowKind {
    if note.starts_with("killed") || note.starts_with("stopped by ") {
        let is_of_disk = note.split(' ').filter_map(faults::find).any(FaultEntry::is_disk_or_clock_fault);
        return RowKind::Kill { has_separate_sentence: is_of_disk && !note.contains(", which ") };
    }
    if let Some(rest) = note.strip_prefix("action ") {
        let (summary, result) = note.split_once(" (").unwrap_or((note, ""));
        return RowKind::Action {
            name: rest.split(' ').next().unwrap_or(rest).to_owned(),
            summary: summary.to_owned(),
            result: result.strip_suffix(')').unwrap_or(result).to_owned(),
        };
    }
    if let Some(name) = note.strip_prefix("event: ") {
        return RowKind::Event { name: name.to_owned() };
    }
    if let Some((_, what)) = note.strip_prefix("client ").and_then(|rest| rest.split_once(' ')) {
        return RowKind::Client { what: what.to_owned(), server: None };
    }
    match [" cuts ", " holds ", ": "].iter().find_map(|verb| note.split_once(verb)) {
        Some((name, place)) => RowKind::Fault { name: name.to_owned(), place: place.to_owned() },
        None => RowKind::Other,
    }
}
