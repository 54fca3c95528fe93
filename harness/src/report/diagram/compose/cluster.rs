//! Adds what a diagram says about the cluster: the roles of its lanes, when a node was not a member, and which versions
//! ran.

use super::super::evidence::RelevantOp;
use super::super::{Cluster, Mark, MarkKind, Row, Span, SpanKind};
use super::{DiagramDraft, RowEntry, RowSource};
use crate::host::sort::SortCold;
use crate::host::text::harmless;

/// The most changes and faults of processes to name as causes.
const CAUSES_MAX: usize = 3;

impl DiagramDraft<'_> {
    /// Adds a row for each node that becomes a member between the first row and the last.
    pub(super) fn add_joins(&mut self) {
        let times = self.entries.iter().map(|entry| entry.row.time);
        let Some((first, last)) = times.clone().min().zip(times.max()) else { return };

        for (lane, node) in self.lanes.iter().enumerate() {
            let Some(entry) = self.roster.nodes.get(*node) else { continue };
            for time in
                entry.absences.iter().filter_map(|absence| absence.to).filter(|time| (first..=last).contains(time))
            {
                let marks = vec![Mark { lane, sort: MarkKind::Other, label: "joined".to_owned() }];
                let row = Row { time, marks, note: "has joined, and is a member".to_owned(), ..Row::default() };
                self.entries.push(RowEntry { source: RowSource::Joined, row });
            }
        }
    }

    /// The spans in which the node of a lane was no member.
    pub(super) fn absences(&self, lane: usize) -> Vec<Span> {
        let Some(entry) = self.roster.nodes.get(self.lanes[lane]) else { return Vec::new() };
        let row_at = |time: u64| self.entries.iter().position(|entry| entry.row.time >= time);

        let spans = entry.absences.iter().filter_map(|absence| {
            let from = row_at(absence.from)?;
            let to = absence.to.and_then(row_at);
            // The row of the change may be a moment earlier.
            let is_change = |row: &usize| match self.entries[*row].source {
                RowSource::Begin(at) => self.evidence.faults[at].node == Some(self.lanes[lane]),
                _ => false,
            };
            let from = from.checked_sub(1).filter(|row| to == Some(from) && is_change(row)).unwrap_or(from);
            (to != Some(from)).then_some(Span { lasts: SpanKind::Out(lane), from, to })
        });
        spans.collect()
    }

    /// The note for a node's start that is not a step of the witness.
    pub(super) fn start_note(&self, op: &RelevantOp) -> String {
        let entry = op.node.and_then(|node| self.roster.nodes.get(node));
        let verb = if entry.is_some_and(|entry| entry.is_out_at(op.time)) {
            "starts in order to join"
        } else {
            "starts again"
        };
        match entry.and_then(|entry| entry.version_at(op.time)) {
            Some(version) => format!("{verb}, with the {} version", harmless(version)),
            None => verb.to_owned(),
        }
    }

    /// The roles of the lanes, and sentences on the drawn changes and faults of single processes.
    pub(super) fn cluster(&self) -> Cluster {
        let mut faults = Vec::from_iter(self.entries.iter().filter_map(|entry| match entry.source {
            RowSource::Begin(at) => Some((entry.row.step, &self.evidence.faults[at])),
            _ => None,
        }));
        faults.retain(|(_, fault)| fault.is_change || fault.process.is_some());

        // Steps of the witness are preferred. The chosen faults are named in the order of time.
        faults.sort_cold_by_key(|(step, _)| step.is_none());
        faults.truncate(CAUSES_MAX);
        faults.sort_cold_by_key(|(_, fault)| fault.began);

        let causes = faults.iter().filter_map(|(_, fault)| fault.as_cause(&self.evidence.nodes)).collect();
        Cluster { roles: self.roster.roles(self.lanes.iter().copied()), causes, ..Cluster::default() }
    }
}
