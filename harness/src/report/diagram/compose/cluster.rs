//! Adds what a diagram says about a cluster whose nodes change: when they were members, and which versions they
//! ran.
//!
//! The [`Roster`] has these facts for the whole run. The functions here match them with the draft's `rows`. In all of
//! them, `lanes` holds the node of each lane.

use super::super::evidence::{HistoryExcerpt, RelevantOp};
use super::super::faults::FaultSpan;
use super::super::{Mark, MarkKind, Row, Span, SpanKind};
use super::{RowEntry, RowSource};
use crate::host::text::harmless;
use crate::store::roster::Roster;

/// The most faults that [`changes`] names.
const CAUSES_MAX: usize = 3;

/// A new row for each node that becomes a member between the first of `rows` and the last.
pub(super) fn join_rows(roster: &Roster, lanes: &[usize], rows: &[RowEntry]) -> Vec<RowEntry> {
    let times = rows.iter().map(|entry| entry.row.time);
    let Some((first_ns, last_ns)) = times.clone().min().zip(times.max()) else { return Vec::new() };

    let mut joins = Vec::new();
    for (lane, node) in lanes.iter().enumerate() {
        let Some(member) = roster.nodes.get(*node) else { continue };
        // A node has joined when a period outside the cluster ends.
        let join_times = member.absences.iter().filter_map(|absence| absence.to);
        for time in join_times.filter(|time| (first_ns..=last_ns).contains(time)) {
            let marks = vec![Mark { lane, kind: MarkKind::Other, label: "joined".to_owned() }];
            let row = Row { time, marks, note: "has joined, and is a member".to_owned(), ..Row::default() };
            joins.push(RowEntry { source: RowSource::Joined, row });
        }
    }
    joins
}

/// The ranges of rows during which the node of `lane` was not a member. `rows` are sorted by time.
pub(super) fn non_member_spans(
    roster: &Roster,
    faults: &[FaultSpan],
    lanes: &[usize],
    rows: &[RowEntry],
    lane: usize,
) -> Vec<Span> {
    let node = lanes[lane];
    let Some(member) = roster.nodes.get(node) else { return Vec::new() };
    let first_row_from = |time: u64| rows.iter().position(|entry| entry.row.time >= time);
    let begins_fault_of_node =
        |row: usize| matches!(rows[row].source, RowSource::Begin(at) if faults[at].node == Some(node));
    let not_a_member = SpanKind::Out(lane);

    let mut spans = Vec::new();
    for absence in &member.absences {
        let Some(mut from) = first_row_from(absence.from) else { continue };
        let to = absence.to.and_then(first_row_from);

        // No row falls within this absence. Show it only if the previous row is the fault that removed the node, which
        // begins a moment earlier.
        if to == Some(from) {
            if from == 0 || !begins_fault_of_node(from - 1) {
                continue;
            }
            from -= 1;
        }
        spans.push(Span { kind: not_a_member, from, to });
    }
    spans
}

/// The note for a node's start: `starts again, with the new version`.
pub(super) fn start_note(roster: &Roster, start: &RelevantOp) -> String {
    let member = start.node.and_then(|node| roster.nodes.get(node));
    let is_joining = member.is_some_and(|member| member.is_non_member_at(start.time));
    let verb = if is_joining { "starts in order to join" } else { "starts again" };

    match member.and_then(|member| member.version_at(start.time)) {
        Some(version) => format!("{verb}, with the {} version", harmless(version)),
        None => verb.to_owned(),
    }
}

/// A sentence for each drawn fault that changed the members or a version, or that hit a single process:
/// `n2 left the cluster at 7.2 s`.
pub(super) fn changes(history: &HistoryExcerpt, rows: &[RowEntry]) -> Vec<String> {
    let mut faults = Vec::from_iter(rows.iter().filter_map(|entry| match entry.source {
        RowSource::Begin(at) => Some((entry.row.step, &history.faults[at])),
        _ => None,
    }));
    faults.retain(|(_, fault)| fault.changes_cluster || fault.process.is_some());

    // Prefer the faults that are steps of the witness, then name the chosen ones in the order of time.
    faults.sort_by_key(|(witness_step, _)| witness_step.is_none());
    faults.truncate(CAUSES_MAX);
    faults.sort_by_key(|(_, fault)| fault.began);

    faults.iter().filter_map(|(_, fault)| fault.cause_sentence(&history.nodes)).collect()
}
