//! Adds a diagram's rows for what nodes and clients did: the steps of the witness, and the ops that give them context.
//!
//! These are the draft's first rows (`entries`). They come from the ops of its `history`, for the nodes in its `lanes`.

use temblor_checkers::status::ProcessStatus;

use super::super::drawn_frame::DrawnFrame;
use super::super::evidence::{HistoryExcerpt, OpMeaning, RelevantOp};
use super::super::faults::FaultSpan;
use super::super::{Mark, MarkKind, Row, drawn_frame, lanes};
use super::{DiagramDraft, RowEntry, RowSource, cluster};
use crate::host::text::{clipped, harmless};

/// The greatest width of the label of an op that has no symbol of its own, in columns.
const LABEL_MAX: usize = 12;
/// The most named events to show.
const EVENTS_MAX: usize = 5;

impl DiagramDraft<'_> {
    /// Adds a row for each op that is a step, has the same messages, or starts or ends a node in the drawing.
    pub(super) fn add_ops(&mut self) {
        let (first, last) = self.witness_period_ns();
        for (at, op) in self.history.ops().iter().enumerate() {
            let step = self.step_number(op.index);
            let lane = op.node.and_then(|node| self.lane(node));

            // Show the ops during the witness. From before it, show broadcasts, elections, and the exits and restarts
            // that a blamed fault caused.
            let is_earlier_context =
                matches!(op.what, OpMeaning::Broadcast(_) | OpMeaning::Leads(_)) && op.time < first;
            let is_in_period = is_earlier_context
                || (first..=last).contains(&op.time)
                || op.time < first && self.is_caused_by_blamed_fault(at);
            if step.is_none() && (lane.is_none() || !is_in_period || !self.is_context(op)) {
                continue;
            }

            let mut row = Row { time: op.time, step, ..Row::default() };
            row.marks = self.marks(op, lane);
            row.note = self.note(op, step);
            row.wrong = step.is_some() && self.is_wrong(op);
            self.entries.push(RowEntry { source: RowSource::Op(at), row });
        }
    }

    /// Adds rows for the named events of the nodes in the drawing that are nearest to a step.
    pub(super) fn add_events(&mut self) {
        let events = self.history.ops().iter().enumerate().filter_map(|(at, op)| match &op.what {
            OpMeaning::Other(name) if self.step_number(op.index).is_none() => {
                Some((at, op.time, self.lane(op.node?)?, name))
            }
            _ => None,
        });
        let mut events: Vec<_> = events.collect();
        events.sort_by_key(|(_, time, ..)| self.distance_to_witness_ns(*time));

        for (at, time, lane, name) in events.into_iter().take(EVENTS_MAX) {
            let marks = vec![Mark { lane, kind: MarkKind::Other, label: String::new() }];
            let row = Row { time, marks, note: format!("event: {name}"), ..Row::default() };
            self.entries.push(RowEntry { source: RowSource::Op(at), row });
        }
    }

    /// Whether an op that is not a step helps the reader: a delivery does if the node forwarded the message.
    fn is_context(&self, op: &RelevantOp) -> bool {
        match &op.what {
            OpMeaning::Deliver(message) => {
                let passed_on = |frame: &DrawnFrame| Some(frame.from) == op.node && frame.message == Some(*message);
                let is_own_message =
                    drawn_frame::broadcast(self.history, *message).is_some_and(|(node, _)| Some(node) == op.node);
                !is_own_message && self.drawn_frames.iter().any(passed_on)
            }
            OpMeaning::Starts(incarnation) => *incarnation > 1,
            OpMeaning::Leads(_) => lanes::is_about_requests(self.witness),
            OpMeaning::Broadcast(_) | OpMeaning::Exits(_) => true,
            _ => false,
        }
    }

    /// The marks of an op's row. The end of the drain has one on each lane.
    fn marks(&self, op: &RelevantOp, lane: Option<usize>) -> Vec<Mark> {
        let (kind, label) = match &op.what {
            OpMeaning::Broadcast(message) => (MarkKind::Broadcast, format!("m{message}")),
            OpMeaning::Deliver(message) => (MarkKind::Delivery, format!("m{message}")),
            OpMeaning::Client(message) => {
                (MarkKind::Client, message.map_or(String::new(), |message| format!("m{message}")))
            }
            OpMeaning::Leads(term) => (MarkKind::Leader, format!("term {term}")),
            OpMeaning::Starts(_) => (MarkKind::Start, String::new()),
            OpMeaning::Exits(_) => (MarkKind::End, String::new()),
            OpMeaning::Other(f) => (MarkKind::Other, clipped(&harmless(f), LABEL_MAX)),
            OpMeaning::Drained => return self.final_delivery_marks(),
        };
        lane.map(|lane| Mark { lane, kind, label }).into_iter().collect()
    }

    /// The marks at the end of the drain: which nodes have the message, and which don't.
    fn final_delivery_marks(&self) -> Vec<Mark> {
        let [message] = self.witness.messages.as_slice() else { return Vec::new() };
        let mut marks = Vec::new();
        for (lane, node) in self.lanes.iter().enumerate() {
            let has = self.final_state.has(*node, *message);
            if !self.final_state.is_down(*node) && !self.roster.is_backend(*node) {
                let kind = if has { MarkKind::Has } else { MarkKind::Lacks };
                marks.push(Mark { lane, kind, label: String::new() });
            }
        }
        marks
    }

    /// The text of an op's row. `step` is its number in the witness, if it is a step.
    fn note(&self, op: &RelevantOp, step: Option<usize>) -> String {
        if let OpMeaning::Exits(status) = &op.what {
            return self.killing_fault(op).map_or_else(|| format!("exits by itself: {status}"), exit_note);
        }
        match (&op.what, step) {
            (OpMeaning::Starts(_), None) => cluster::start_note(self.roster, op),
            (OpMeaning::Drained, _) => "in the end".to_owned(),
            (OpMeaning::Client(_), Some(step)) => {
                format!("{} {}", self.witness.steps[step - 1].process, self.witness.steps[step - 1].what)
            }
            (_, Some(step)) => self.witness.steps[step - 1].what.clone(),
            (OpMeaning::Broadcast(message), _) => format!("broadcasts m{message}"),
            (OpMeaning::Deliver(message), _) => format!("delivers m{message}"),
            (OpMeaning::Leads(term), _) => format!("leads term {term}"),
            _ => String::new(),
        }
    }

    /// The fault that caused this op, if the op is a node's exit.
    pub(super) fn killing_fault(&self, op: &RelevantOp) -> Option<&FaultSpan> {
        let OpMeaning::Exits(status) = &op.what else { return None };
        if !status.is_empty() && ProcessStatus::parse(status) != ProcessStatus::KILLED {
            return None;
        }

        // A kill is a fault of its own, or part of a larger one such as a crash loop. The latest one counts.
        let HistoryExcerpt { faults, kills, .. } = self.history;
        let direct_kills = faults.iter().filter(|fault| fault.f == "kill" && fault.node == op.node);
        let inner_kill = kills.iter().rev().find(|kill| Some(kill.node) == op.node && kill.index < op.index);
        let larger_fault =
            inner_kill.and_then(|kill| Some((kill.index, faults.iter().find(|fault| fault.name() == kill.of)?)));

        let candidates = direct_kills.map(|fault| (fault.begin_index(), fault)).chain(larger_fault);
        let (_, latest) = candidates.filter(|(index, _)| *index < op.index).max_by_key(|(index, _)| *index)?;
        Some(latest)
    }

    /// Whether a step shows the violation itself: what the node did to break the property, or failed to do.
    fn is_wrong(&self, op: &RelevantOp) -> bool {
        let is_violating_node =
            op.node.is_some_and(|node| Some(&self.history.nodes[node]) == self.witness.node.as_ref());
        let operations = &self.witness.bars;

        match op.what {
            OpMeaning::Drained => true,
            // The last step may only support the proof, so prefer the operation that the checker has marked as wrong.
            OpMeaning::Client(_)
                if temblor_checkers::isolation::is_level(self.property)
                    || operations.iter().any(|operation| operation.is_wrong) =>
            {
                operations.iter().any(|operation| operation.is_wrong && operation.lines.contains(&op.index))
            }
            OpMeaning::Client(_) => {
                lanes::is_about_requests(self.witness)
                    && Some(op.index) == self.witness.steps.last().map(|step| step.index)
            }
            OpMeaning::Broadcast(_) | OpMeaning::Starts(_) => false,
            // The first of two deliveries of the same message is correct.
            OpMeaning::Deliver(_) if self.witness.shape == "duplicate" => {
                self.witness.steps.iter().all(|step| step.index <= op.index)
            }
            _ => is_violating_node,
        }
    }
}

/// The note for a node's exit that a fault caused, with the damage to its files.
fn exit_note(fault: &FaultSpan) -> String {
    let how = match fault.f.as_str() {
        "kill" => "killed".to_owned(),
        "shutdown" => format!("stopped by {} {}", fault.name(), fault.result).trim_end().to_owned(),
        _ if fault.changes_cluster => format!("stops for {}", fault.name()),
        _ => format!("killed by {}", fault.name()),
    };
    if fault.damage.is_empty() { how } else { format!("{how}, which {}", fault.damage) }
}
