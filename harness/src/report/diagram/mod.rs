//! The space-time diagram of a witness. Each important node has a lane, and each event a [`Row`]. The diagram also
//! shows the faults, and the frames that carried the witness's messages.
//!
//! A [`Diagram`] is plain data, so that the terminal ([`text`]), the HTML report and Mermaid draw the same thing. It
//! comes from the witness, an excerpt of the history ([`evidence`]) and, if the run has one, the trace of its
//! [`frames`]. Both files are read as streams, so memory depends on the witness and the number of nodes, not on the
//! length of the run.
//!
//! In the terminal, time runs down. There are few lanes, so each row has room for words. Rows are events, not lengths
//! of time; if much time passes between two of them, the diagram says how much.

pub(crate) mod bars;
mod body;
pub(crate) mod calls;
mod cause;
mod changes;
mod compose;
mod copies;
pub(crate) mod cycle;
pub(crate) mod diagnosis;
mod drawn_frame;
mod elections;
mod empty_reads;
pub(crate) mod evidence;
mod faults;
pub(crate) mod figure;
pub(crate) mod frames;
mod lanes;
mod logs;
mod machine_faults;
pub(crate) mod message_ids;
mod orders;
mod payments;
pub(crate) mod positions;
mod probes;
pub(crate) mod row_kind;
pub(crate) mod served;
pub(crate) mod story;
pub(crate) mod text;
pub(crate) mod traffic;

use std::collections::BTreeSet;

use temblor_checkers::steps::{Action, Actor, Subject};
use temblor_checkers::verdict::{Step, Witness};

use self::row_kind::RowKind;
use crate::store::event_logs::quotes::Quote;

pub(crate) use compose::{DiagramInputs, compose, compose_story};

/// The diagram shows a gap between two rows only if it is longer than the whole time divided by this.
const GAP_DIVISOR: u64 = 12;
/// The shortest gap to show, in ns.
const GAP_MIN_NS: u64 = 1_000_000;

/// The space-time diagram of a witness, independent of the output format.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagram {
    /// The names of the nodes that are drawn, role by role, and else in the order of the history's first line.
    pub lanes: Vec<String>,
    /// The names of the other nodes.
    pub others: Vec<String>,
    /// What happened, oldest first.
    pub rows: Vec<Row>,
    /// The frames and, if no frames are known, an inferred arrow from each broadcast to its deliveries.
    pub arrows: Vec<Arrow>,
    /// The periods in which a link fault was in force, or a node was paused, down or not a member.
    pub spans: Vec<Span>,
    /// The orders in which nodes broadcast and delivered: empty but for properties of order.
    pub orders: Vec<NodeOrder>,
    /// How the orders are to be compared.
    pub arrangement: Arrangement,
    /// Who delivered a message and who did not: empty but for properties of liveness.
    pub holders: Vec<Holders>,
    /// Tables for particular properties and faults: election terms, logs, payments, traffic, damaged files.
    pub tables: Vec<Table>,
    /// A cause that is more likely than any fault, in words.
    pub suspicion: Option<String>,
    /// Sentences on the effects of faults that no arrow shows: on the nodes' traffic, disks and clocks. Empty if
    /// the arrows show them all.
    pub obstacles: Vec<String>,
    /// A hint on how the nodes could name their messages, to get a more precise diagram.
    pub advice: Option<String>,
    /// The line of each step in the user's file, from 1; empty if that follows from its index.
    pub file_lines: Vec<u64>,
    /// The role (kind of node, such as `broker`) of each lane; empty if the system has none.
    pub roles: Vec<String>,
    /// The changes of members and versions in the drawing, and the faults of single processes, in sentences.
    pub cluster_changes: Vec<String>,
    /// The text on which faults probably caused the violation; `None` for a run without violations or faults.
    pub(crate) diagnosis_text: Option<diagnosis::DiagnosisText>,
    /// The ids by which the system itself names the messages.
    pub(crate) ids: message_ids::MessageIds,
    /// The log lines that steps were made from, each with the number of its step.
    pub(crate) quotes: Vec<(usize, Quote)>,
    /// Whether the rows' times were measured.
    pub(crate) times: Times,
    /// The definition of the violated property, in the form that was judged.
    pub(crate) guarantee: Option<&'static str>,
}

/// What the times of a history mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Times {
    #[default]
    Measured,
    /// The file has no times, so they only give the order of its ops.
    OrderOnly,
}

impl Times {
    /// `812.034 ms`, or a dash if the time was not measured.
    pub(crate) fn show(self, ns: u64) -> String {
        match self {
            Self::Measured => crate::host::text::time_ms(ns),
            Self::OrderOnly => "-".to_owned(),
        }
    }
}

/// A table, for data that is best seen side by side.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// The caption.
    pub title: String,
    /// The titles of the columns.
    pub head: Vec<String>,
    /// The rows, each with a cell for every column.
    pub rows: Vec<TableRow>,
}

/// A row of a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableRow {
    /// One text for each column.
    pub cells: Vec<String>,
    /// Whether this row shows the violation.
    pub wrong: bool,
    /// A note beside the row; usually empty.
    pub remark: String,
}

/// One event of a diagram, with its marks on the lanes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// ns since the run began.
    pub time: u64,
    /// The number of the witness's step, from 1, if it is one.
    pub step: Option<usize>,
    /// What the row stands for. Only the diagrams of witnesses set this.
    pub(crate) kind: RowKind,
    /// What happened on the lanes.
    pub marks: Vec<Mark>,
    /// A note with everything that the marks can't show.
    pub note: String,
    /// Whether this event broke the property.
    pub wrong: bool,
}

/// The symbol for an event on one lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The lane, as a position in [`Diagram::lanes`].
    pub lane: usize,
    /// What happened.
    pub kind: MarkKind,
    /// The message or the term, such as `m17`; may be empty.
    pub label: String,
}

/// The kinds of events on a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MarkKind {
    /// The node takes a message for broadcast.
    Broadcast,
    /// The node delivers a message.
    Delivery,
    /// A client sends a request to the node, or gets a reply.
    Client,
    /// The node claims to lead.
    Leader,
    /// The node exits or is killed.
    End,
    /// The node starts.
    Start,
    /// At the end, the node has delivered the message.
    Has,
    /// At the end, the node has not delivered the message, but should have.
    Lacks,
    /// Any other action of the node.
    Other,
}

/// An arrow from one lane to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrow {
    /// Where the arrow begins: lane and row.
    pub from: (usize, usize),
    /// Where the frame arrives, or would have arrived: lane and row.
    pub to: (usize, usize),
    /// Whether the frame arrived.
    pub fate: Fate,
    /// The frame's content, if known: `m17`, `ack of m17`; may be empty.
    pub carries: String,
    /// What delayed or dropped the frame, in a few words: `dropped by partition #3`; may be empty.
    pub why: String,
}

impl Arrow {
    pub(crate) fn sender_lane(&self) -> usize {
        self.from.0
    }

    pub(crate) fn receiver_lane(&self) -> usize {
        self.to.0
    }

    /// The row in which the arrow begins.
    pub(crate) fn first_row(&self) -> usize {
        self.from.1
    }

    /// The row in which the frame arrives or is lost.
    pub(crate) fn last_row(&self) -> usize {
        self.to.1
    }
}

/// The outcome of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// A frame that arrived.
    Arrived,
    /// A frame that was lost.
    Lost,
    /// From a broadcast to a delivery, if the frames are unknown.
    Inferred,
}

/// A condition that lasts for some rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The condition.
    pub kind: SpanKind,
    /// The first row.
    pub from: usize,
    /// The last row; `None` if the condition lasts beyond the diagram.
    pub to: Option<usize>,
}

/// The kinds of spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanKind {
    /// The node of this lane is down.
    Down(usize),
    /// The node of this lane is stopped, or stopped again and again.
    Paused(usize),
    /// A link fault; the note of its first row has its name.
    Links,
    /// The node of this lane is not a member of the cluster.
    Out(usize),
}

/// A part of the order in which one node broadcast or delivered messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeOrder {
    /// The node's name.
    pub node: String,
    /// Whether these are broadcasts or deliveries.
    pub of: OrderOf,
    /// The part of the order, by rising positions.
    pub items: Vec<Item>,
}

/// How orders are compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Arrangement {
    /// Each order has its own line, because only the order of the messages matters.
    #[default]
    Rows,
    /// By position: all nodes should have the same message at each position.
    Positions,
}

/// Whether an order is that of a node's broadcasts or of its deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderOf {
    /// The order of the node's own broadcasts.
    Broadcasts,
    /// The order of the node's deliveries.
    Deliveries,
}

/// One position in an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Item {
    /// The position, from 1.
    pub position: u64,
    /// Which message.
    pub message: u64,
    /// Whether the message belongs to the witness.
    pub named: bool,
}

/// The nodes that have a message, and those that don't.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holders {
    /// The message.
    pub message: u64,
    /// Nodes that delivered it and then crashed.
    pub had: Vec<String>,
    /// Running nodes that delivered it.
    pub has: Vec<String>,
    /// Running nodes that never delivered it.
    pub lacks: Vec<String>,
    /// Crashed nodes that never delivered it, which is allowed.
    pub down: Vec<String>,
    /// The attempts to send it to nodes that lack it, and their results; empty if the frames are unknown.
    pub tried: Vec<String>,
    /// The faults that lost it on its way to a node, and that node, if it was never sent there again.
    pub given_up: Vec<(String, String)>,
}

impl Diagram {
    /// The role that begins with this lane, if one does.
    pub(crate) fn role_from(&self, lane: usize) -> Option<&str> {
        let role = self.roles.get(lane)?;
        (lane == 0 || self.roles[lane - 1] != *role).then_some(role)
    }

    /// The line in the user's file of the step at this position.
    pub(crate) fn file_line(&self, at: usize, step: &Step) -> u64 {
        self.file_lines.get(at).copied().unwrap_or(step.index + 1)
    }

    /// Whether any step's line differs from its index plus one, as it may in another tool's history.
    pub(crate) fn has_moved_lines(&self, steps: &[Step]) -> bool {
        steps.iter().enumerate().any(|(at, step)| self.file_line(at, step) != step.index + 1)
    }

    /// Says how the line numbers of these steps relate to `index`.
    pub(crate) fn line_note(&self, steps: &[Step]) -> Option<String> {
        let index = steps.first()?.index;
        Some(if self.has_moved_lines(steps) {
            "Line numbers refer to the input file, from 1, not to an op's \"index\".".to_owned()
        } else {
            format!("Lines count from 1: line {} of the history has \"index\":{index}.", index + 1)
        })
    }

    /// The time of the first row, in ns. An election that is not a step may be much older, and does not count.
    pub(crate) fn begin_ns(&self) -> Option<u64> {
        let mut rows = self.rows.iter();
        let first =
            rows.find(|row| row.step.is_some() || row.marks.iter().all(|mark| mark.kind != MarkKind::Leader))?;
        Some(first.time)
    }

    /// The length of the gap before a row, in ns, if it is long compared to the whole diagram.
    pub(crate) fn gap_before(&self, row: usize) -> Option<u64> {
        if self.times == Times::OrderOnly {
            return None;
        }

        let time = |at: usize| self.rows.get(at).map_or(0, |row| row.time);
        let total_ns = self.rows.last().map_or(0, |row| row.time).saturating_sub(time(0));
        let gap_ns = time(row).saturating_sub(time(row.checked_sub(1)?));
        (gap_ns >= GAP_MIN_NS && gap_ns > total_ns / GAP_DIVISOR).then_some(gap_ns)
    }
}

/// The messages in a witness.
pub(crate) fn messages_of(witness: &Witness) -> BTreeSet<u64> {
    witness.messages.iter().copied().collect()
}

/// The messages in a witness, and the values that its clients wrote or added.
pub(crate) fn values(witness: &Witness) -> BTreeSet<u64> {
    &messages_of(witness) | &witness.numbers(Subject::Value)
}

/// Whether a step is a fault, which only gives context. The nemesis's op that says the run has settled is not one.
fn is_fault(step: &Step) -> bool {
    step.actor() == Actor::Nemesis && step.action != Action::Drains
}
