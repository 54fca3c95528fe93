//! Composes the space-time diagram of a witness.
//!
//! The inputs are the relevant ops and faults of the history ([`HistoryExcerpt`]), the [`Frames`] from the trace, and a
//! [`Diagnosis`] that ranks the faults. Nodes become lanes, events become rows in the order of time, and frames become
//! arrows between rows. This file has the order of the work; the submodules add each kind of row to the
//! [`DiagramDraft`].

mod arrows;
mod blamed;
mod cluster;
mod fault_rows;
mod final_state;
mod op_rows;
mod panels;
mod row_kinds;

use temblor_checkers::verdict::Witness;

use self::final_state::FinalState;
use super::diagnosis::{Diagnosis, Observations};
use super::drawn_frame::{self, DrawnFrame};
use super::evidence::{HistoryExcerpt, OpMeaning, RelevantOp};
use super::frames::Frames;
use super::traffic::{Traffic, UNTOUCHED};
use super::{Diagram, Fate, Row, calls, lanes, machine_faults};
use crate::store::roster::Roster;

/// The most rows of a diagram; rows that are not steps are dropped first.
const ROWS_MAX: usize = 48;

/// The source of a row. Unlike a position, it identifies the row while others are added and removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RowSource {
    /// An op, as a position in `history.ops()`.
    Op(usize),
    /// The beginning of a fault, as a position in `history.faults`.
    Begin(usize),
    /// The end of a fault.
    End(usize),
    /// A frame leaves, as a position in the drawn frames.
    Leaves(usize),
    /// A frame arrives, or is lost.
    Arrives(usize),
    /// A node becomes a member.
    Joined,
}

/// A row with its source.
struct RowEntry {
    source: RowSource,
    row: Row,
}

/// The diagram under construction.
struct DiagramDraft<'a> {
    /// The name of the violated property.
    property: &'a str,
    witness: &'a Witness,
    history: &'a HistoryExcerpt,
    frames: &'a Frames,
    roster: &'a Roster,
    /// Which nodes are down in the end, and which have each message.
    final_state: FinalState<'a>,
    /// The faults that the text above the drawing names, as positions in `history.faults`. They are always drawn.
    blamed: &'a [usize],
    /// The node of each lane, as a position in `history.nodes`.
    lanes: Vec<usize>,
    /// The rows so far. They are in the order of time only after [`Self::sort`].
    entries: Vec<RowEntry>,
    /// The frames that will become arrows.
    drawn_frames: Vec<DrawnFrame>,
    arrows: Vec<DraftArrow>,
}

/// An arrow, while rows are added and removed.
struct DraftArrow {
    /// The rows where it begins and ends.
    rows: (RowSource, RowSource),
    /// The lanes of the sender and the receiver.
    lanes: (usize, usize),
    fate: Fate,
    /// The content, such as `m17`.
    carries: String,
    /// What delayed or dropped the frame, if anything.
    why: String,
}

/// The diagram of a story, which shows a run without a violation.
pub(crate) fn compose_story(witness: &Witness, history: &HistoryExcerpt, frames: &Frames) -> Diagram {
    let inputs = DiagramInputs { property: "", witness, history, frames, traffic: None, roster: &Roster::default() };
    // Diagnose without further observations from the history, and without a result of shrinking (`None`).
    compose(inputs, &Diagnosis::new(inputs, &Observations::default(), None))
}

/// All that a diagram is made from: a witness, and what is known about its run.
#[derive(Clone, Copy)]
pub(crate) struct DiagramInputs<'a> {
    pub property: &'a str,
    pub witness: &'a Witness,
    pub history: &'a HistoryExcerpt,
    /// The frames that carried the messages of the witness.
    pub frames: &'a Frames,
    /// The totals of each link, for when no such frames are known.
    pub traffic: Option<&'a Traffic>,
    /// The roles of the nodes, and when they were members.
    pub roster: &'a Roster,
}

/// The diagram of a witness that follows its diagnosis, with the sentences and tables around it.
pub(crate) fn compose(inputs: DiagramInputs<'_>, diagnosis: &Diagnosis) -> Diagram {
    let DiagramInputs { witness, history, traffic, .. } = inputs;
    // Only a violation has faults to blame. `shape` names its kind, or is `story` if the witness shows a clean run.
    let is_violation = witness.shape != "story" && !witness.shape.is_empty();
    // The diagnosis in words, for the text above the drawing.
    let diagnosis_text = if is_violation { diagnosis.diagnosis_text(inputs) } else { None };
    // The faults that remained when the plan was shrunk to a smaller failing one, or else the top suspect.
    let suspects = if is_violation { diagnosis.blamed_suspects() } else { &[] };
    let mut blamed = Vec::from_iter(suspects.iter().map(|suspect| suspect.position));
    blamed.sort_unstable();
    let faults = Vec::from_iter(blamed.iter().map(|at| &history.faults[*at]));

    let mut diagram = build_draft(inputs, &blamed).into_diagram();
    if let Some(traffic) = traffic {
        diagram.tables.extend(traffic.table(&history.nodes));
        diagram.obstacles = traffic.causes(history);
        diagram.advice = traffic.advice();
    }

    // `obstacles` holds the sentences on what faults did. Add those on remote calls, disks and clocks in front. If
    // shrinking has ruled out some faults, only the calls of the blamed ones are named.
    let is_shrunk = diagnosis_text.as_ref().is_some_and(|diagnosis_text| diagnosis_text.has_cleared_faults);
    let call_faults = if is_shrunk { faults.clone() } else { calls::shown(witness, history, &blamed) };
    let call_sentences = calls::sentences(&call_faults);
    if !call_sentences.is_empty() {
        // Drop the claim that no message was touched: it comes from the trace, which doesn't show faults of calls.
        diagram.obstacles.retain(|sentence| !sentence.ends_with(UNTOUCHED));
    }
    diagram.obstacles.splice(..0, [call_sentences, machine_faults::sentences(&faults)].concat());

    // A table of the files that the blamed disk faults affected.
    diagram.tables.extend(machine_faults::table(&faults));
    diagram.diagnosis_text = diagnosis_text;
    diagram
}

/// Chooses the lanes, and puts all rows and arrows in their order.
fn build_draft<'a>(inputs: DiagramInputs<'a>, blamed: &'a [usize]) -> DiagramDraft<'a> {
    let DiagramInputs { property, witness, history, frames, traffic, roster } = inputs;
    // Arrows have three sources: the totals of links, remote calls (such as HTTP requests) that a fault hit, and the
    // frames for the nodes that the witness is about (`concerned`).
    let concerned = lanes::concerned(witness, history);
    let traffic_frames: Vec<DrawnFrame> = traffic.map_or_else(Vec::new, |traffic| traffic.drawn_frames(history));
    let call_faults = calls::shown(witness, history, blamed);
    let call_frames =
        Vec::from_iter(call_faults.into_iter().flat_map(|fault| calls::drawn_frames(fault, &history.nodes)));

    // Besides the nodes of the witness, the ends of these frames and the victims of blamed faults need lanes.
    let victims = blamed.iter().flat_map(|at| history.faults[*at].victims());
    let hit_nodes = Vec::from_iter(call_frames.iter().flat_map(|call| [call.from, call.to]).chain(victims));
    let lanes = lanes::choose(witness, history, frames, (&traffic_frames, &hit_nodes), roster);

    let drawn_frames = drawn_frame::all(history, frames, &concerned);
    let mut draft = DiagramDraft {
        property,
        witness,
        history,
        frames,
        roster,
        final_state: FinalState { witness, history, frames, roster },
        blamed,
        lanes,
        entries: Vec::new(),
        drawn_frames,
        arrows: Vec::new(),
    };

    // The ops of nodes and clients and the named events from logs come first: they decide which frames matter.
    draft.add_ops();
    draft.add_events();
    draft.sort();
    draft.drop_irrelevant_frames();

    // Those frames in turn decide which link faults get rows. Remote calls don't affect that choice.
    draft.drawn_frames.extend(traffic_frames);
    draft.add_faults();
    draft.drawn_frames.extend(call_frames);
    let joins = cluster::join_rows(roster, &draft.lanes, &draft.entries);
    draft.entries.extend(joins);
    draft.sort();

    // Arrows come last, because a frame only gets rows of its own if other rows fall between its ends.
    draft.add_arrows();
    draft.sort();

    // A kill and the exit right after it share one row.
    draft.merge_kills();
    draft.drop_excess_rows();
    draft
}

/// The order of rows that have the same time, as many do in virtual time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum TieBreak {
    /// What nodes and clients did, and the beginnings and ends of faults.
    Event,
    /// Frames come after what nodes did.
    Frame,
    /// The end of a node comes after the frames that it had sent.
    Exit,
    /// What a node did after restarting at that same time.
    AfterRestart,
}

impl DiagramDraft<'_> {
    /// Sorts the rows by time, then by [`TieBreak`], then by their order in the history or among the drawn frames.
    fn sort(&mut self) {
        let exits: Vec<&RelevantOp> =
            self.history.ops().iter().filter(|op| matches!(op.what, OpMeaning::Exits(_))).collect();
        let mut entries = std::mem::take(&mut self.entries);
        entries.sort_by_key(|entry| (entry.row.time, self.tie_break(entry.source, &exits)));
        self.entries = entries;
    }

    fn tie_break(&self, source: RowSource, exits: &[&RelevantOp]) -> (TieBreak, u64) {
        match source {
            RowSource::Op(at) => {
                let op = &self.history.ops()[at];
                if matches!(op.what, OpMeaning::Exits(_)) {
                    return (TieBreak::Exit, op.index);
                }
                let follows_exit =
                    exits.iter().any(|exit| exit.node == op.node && exit.time == op.time && exit.index < op.index);
                (if follows_exit { TieBreak::AfterRestart } else { TieBreak::Event }, op.index)
            }
            RowSource::Begin(at) => {
                let fault = &self.history.faults[at];
                (if fault.f == "kill" { TieBreak::Exit } else { TieBreak::Event }, fault.begin_index())
            }
            RowSource::End(at) => (TieBreak::Event, self.history.faults[at].ended.map_or(0, |(index, _)| index)),
            RowSource::Leaves(at) | RowSource::Arrives(at) => (TieBreak::Frame, at as u64),
            RowSource::Joined => (TieBreak::Event, u64::MAX),
        }
    }

    /// Removes rows while there are too many.
    fn drop_excess_rows(&mut self) {
        while self.entries.len() > ROWS_MAX
            && let Some(at) = self.least_important_row()
        {
            self.entries.remove(at);
        }
    }

    /// The last row of a frame, or else of an op that is not a step. Steps and faults always stay.
    fn least_important_row(&self) -> Option<usize> {
        let frame =
            self.entries.iter().rposition(|entry| matches!(entry.source, RowSource::Arrives(_) | RowSource::Leaves(_)));
        frame.or_else(|| {
            self.entries.iter().rposition(|entry| matches!(entry.source, RowSource::Op(_)) && entry.row.step.is_none())
        })
    }

    fn into_diagram(self) -> Diagram {
        let nodes = &self.history.nodes;
        let without_lane = (0..nodes.len()).filter(|node| !self.lanes.contains(node));
        Diagram {
            lanes: self.lanes.iter().map(|node| nodes[*node].clone()).collect(),
            others: without_lane.map(|node| nodes[node].clone()).collect(),
            arrows: self.drawn_arrows(),
            spans: self.spans(),
            // For a violation of order: the nodes' sequences of messages, and how to lay them out.
            orders: self.orders(),
            arrangement: self.arrangement(),
            // For a violation of liveness: which nodes delivered each message.
            holders: self.holders(),
            tables: self.history.tables.clone(),
            suspicion: self.history.suspicion.clone(),
            roles: self.roster.roles(self.lanes.iter().copied()),
            cluster_changes: cluster::changes(self.history, &self.entries),
            rows: self
                .entries
                .iter()
                .map(|entry| Row { kind: self.row_kind(entry.source), ..entry.row.clone() })
                .collect(),
            ..Diagram::default()
        }
    }

    /// The times of the first and the last step that is not a fault, in ns.
    fn witness_period_ns(&self) -> (u64, u64) {
        let steps = self.witness.steps.iter().filter(|step| !super::is_fault(step));
        let times: Vec<u64> = steps.map(|step| step.time).collect();
        (times.iter().min().copied().unwrap_or(0), times.iter().max().copied().unwrap_or(0))
    }

    /// The number of the step, from 1, that has this index in the history.
    fn step_number(&self, index: u64) -> Option<usize> {
        self.witness.steps.iter().position(|step| step.index == index).map(|at| at + 1)
    }

    /// The lane of a node, if it has one.
    fn lane(&self, node: usize) -> Option<usize> {
        self.lanes.iter().position(|lane| *lane == node)
    }

    /// The current position of a row.
    fn find_row(&self, source: RowSource) -> Option<usize> {
        self.entries.iter().position(|entry| entry.source == source)
    }
}
