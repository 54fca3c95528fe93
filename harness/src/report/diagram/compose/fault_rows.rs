//! Chooses the faults that the diagram of a violation shows. Each gets a row for its beginning and one for its end, and
//! a [`Span`] covers the rows during which a link fault lasts, or a node is paused or down.
//!
//! A long run has far too many faults to draw. One is shown if it is a step of the witness, if the diagnosis blames it,
//! or if it recently affected a node that has a lane.
//!
//! These methods read the draft's `lanes` and `drawn_frames`, and add to its rows (`entries`). The parent module calls
//! `add_faults`, then `merge_kills` once the rows are sorted, and `spans` last. A fault is passed as its position
//! (`at`) in `history.faults`.

use std::collections::BTreeSet;

use temblor_checkers::steps::Actor;

use super::super::evidence::OpMeaning;
use super::super::faults::FaultSpan;
use super::super::{Mark, MarkKind, Row, Span, SpanKind, drawn_frame};
use super::{DiagramDraft, RowEntry, RowSource, cluster};
use crate::host::text::listed;

/// The drawing also shows a fault that ended at most this long before the first step, in ns: its effects may last.
const RECENT_NS: u64 = 500_000_000;
/// The shortest pause worth showing, in ns.
const PAUSE_MIN_NS: u64 = 10_000_000;
/// The most link faults to show if their effects are unknown.
const GUESSED_FAULTS_MAX: usize = 2;
/// The most actions to show.
const ACTIONS_MAX: usize = 3;

impl DiagramDraft<'_> {
    /// Adds the rows of all faults that are worth showing.
    pub(super) fn add_faults(&mut self) {
        let relevant = self.relevant_faults();
        for (at, fault) in self.history.faults.iter().enumerate() {
            // The fault's number among the steps, if its beginning is one.
            let step = self.step_number(fault.begin_index());
            if step.is_some() || relevant.contains(&at) || self.is_blamed_and_undrawn(at) {
                self.add_fault_rows(at, step);
            }
        }
    }

    /// The positions of the recent faults that may have affected the drawn nodes.
    fn relevant_faults(&self) -> Vec<usize> {
        let (first_ns, _) = self.witness_period_ns();
        let last_index = self.last_step_line();

        let mut actions = Vec::new();
        let mut relevant = Vec::new();
        for (at, fault) in self.history.faults.iter().enumerate() {
            if fault.begin_index() > last_index || fault.end_ns().is_some_and(|end| end + RECENT_NS < first_ns) {
                continue;
            }
            if fault.is_action() {
                actions.push(at);
            } else if self.hits_drawn_node(fault) && !self.is_negligible(at) {
                relevant.push(at);
            }
        }

        // An action on any node may change what all of them store, so those nearest to a step are shown.
        actions.sort_by_key(|at| self.distance_to_witness_ns(self.history.faults[*at].begin_ns()));
        relevant.extend(actions.into_iter().take(ACTIONS_MAX));
        relevant
    }

    /// Whether a fault is blamed and began by the last step, and no drawn exit of a node stands for it already.
    fn is_blamed_and_undrawn(&self, at: usize) -> bool {
        let fault = &self.history.faults[at];
        if !self.blamed.contains(&at) || fault.begin_index() > self.last_step_line() {
            return false;
        }

        let shows_exit = fault.f == "kill" && self.drawn_faults().contains(&at);
        !shows_exit && !self.shows_kills_of(fault)
    }

    fn add_fault_rows(&mut self, at: usize, step: Option<usize>) {
        let fault = &self.history.faults[at];
        let mut row = Row { time: fault.begin_ns(), step, note: self.begin_note(fault), ..Row::default() };

        // Actions get a mark on their node's lane, as do the faults with a label: those of one process, and changes of
        // members or versions.
        let label = fault.mark_label();
        if let Some(lane) = fault.node.and_then(|node| self.lane(node))
            && (label.is_some() || fault.is_action())
        {
            row.marks.push(Mark { lane, kind: MarkKind::Other, label: label.unwrap_or_default() });
        }
        self.entries.push(RowEntry { source: RowSource::Begin(at), row });

        // Only a lasting fault gets a row for its end. One that kills a node ends at that moment.
        let has_no_victim = fault.node.is_none() && fault.nodes.is_empty();
        let is_lasting = has_no_victim || fault.pauses() || fault.impairs_disk_or_clock() || fault.process.is_some();
        let (_, last_ns) = self.witness_period_ns();
        if is_lasting
            && let Some(time) = fault.end_ns()
            && time <= last_ns
        {
            let row = Row { time, note: end_note(fault), ..Row::default() };
            self.entries.push(RowEntry { source: RowSource::End(at), row });
        }
    }

    /// Whether a fault of the whole cluster has killed a drawn node between the steps. Those kills stand for it.
    fn shows_kills_of(&self, fault: &FaultSpan) -> bool {
        // `kill.of` names the larger fault that a kill is part of, such as `crash-loop #3`.
        let mut kills = self.history.kills.iter().filter(|kill| kill.of == fault.name());
        fault.victims().is_empty()
            && fault.begin_ns() >= self.witness_period_ns().0
            && kills.any(|kill| self.lanes.contains(&kill.node))
    }

    /// Whether a fault on the drawn nodes can be left out, unless it is a step or blamed.
    fn is_negligible(&self, at: usize) -> bool {
        let fault = &self.history.faults[at];
        // A kill already shows as an exit, and a fault of a remote call as arrows. A disk or clock fault matters only
        // if it had an effect.
        let had_no_effect = fault.impairs_disk_or_clock() && fault.ended.is_some() && fault.completion_value.is_none();
        if fault.f == "kill" || fault.is_call() || had_no_effect {
            return true;
        }
        // A change of members or versions always matters, as does the death of a process.
        if fault.changes_cluster || fault.f == "kill-process" {
            return false;
        }
        // Any other fault of one node, such as a pause, matters unless it was very short.
        if fault.node.is_some() {
            return fault.ended.is_some_and(|(_, time)| time - fault.begin_ns() < PAUSE_MIN_NS);
        }

        // Only link faults remain. The diagram of a run without a violation has the shape `story`. If that has no
        // messages, its steps are changes of the leader: keep the fault that probably caused each.
        if self.witness.shape == "story" && self.witness.messages.is_empty() {
            return !self.witness.steps.iter().any(|step| self.worst_link_fault_before(step.time) == Some(fault.id));
        }
        // If faults hit any drawn frames, show exactly those faults.
        if self.hit_drawn_frame(fault) {
            return false;
        }
        if self.history.faults.iter().any(|other| self.hit_drawn_frame(other)) {
            return true;
        }

        // The frames show no fault, or are unknown, so the latest faults before the last step are the best guess.
        let last_index = self.last_step_line();
        let later = self.history.faults[at + 1..].iter().filter(|later| later.begin_index() <= last_index);
        later.filter(|later| later.node.is_none() && self.hits_drawn_node(later)).count() >= GUESSED_FAULTS_MAX
    }

    fn hit_drawn_frame(&self, fault: &FaultSpan) -> bool {
        self.drawn_frames.iter().any(|frame| frame.fault == Some(fault.id))
    }

    /// The id of the fault that dropped or held the most messages, among those in force shortly before a time.
    fn worst_link_fault_before(&self, time: u64) -> Option<u64> {
        let blocking = self
            .history
            .faults
            .iter()
            .filter(|fault| self.hits_drawn_node(fault) && matches!(fault.did(), "dropped" | "held"));
        let recent = blocking
            .filter(|fault| fault.begin_ns() < time && fault.ended.is_none_or(|(_, end)| end + RECENT_NS / 2 >= time));
        recent.max_by_key(|fault| fault.struck).map(|fault| fault.id)
    }

    /// The time to the nearest step of a node or client.
    pub(super) fn distance_to_witness_ns(&self, time: u64) -> Option<u64> {
        self.witness
            .steps
            .iter()
            .filter(|step| step.actor() != Actor::Nemesis)
            .map(|step| step.time.abs_diff(time))
            .min()
    }

    /// The index of the last step in the history.
    pub(super) fn last_step_line(&self) -> u64 {
        self.witness.steps.iter().map(|step| step.index).max().unwrap_or(0)
    }

    /// Whether a fault hits a drawn node, or a link between two of them.
    pub(super) fn hits_drawn_node(&self, fault: &FaultSpan) -> bool {
        let drawn = |node: &usize| self.lanes.contains(node);
        fault.node.as_ref().is_some_and(drawn) || fault.links.iter().any(|(from, to)| drawn(from) && drawn(to))
    }

    /// The text of the row in which a fault begins: its name, and what it hit.
    fn begin_note(&self, fault: &FaultSpan) -> String {
        if fault.is_action()
            && let Some(node) = fault.node
        {
            let result = if fault.result.is_empty() { String::new() } else { format!(" ({})", fault.result) };
            return format!("{} ran on {}{result}", fault.name(), self.history.nodes[node]);
        }
        // Some faults have their own wording, such as "n2 leaves the cluster".
        if let Some(effect) = fault.begin_clause(&self.history.nodes) {
            return format!("{}: {effect}", fault.name());
        }

        if let Some(node) = fault.node {
            let number = if fault.f == "kill" { String::new() } else { format!(" #{}", fault.id) };
            return format!("{}{number} {}", fault.f, self.history.nodes[node]);
        }
        if !fault.nodes.is_empty() {
            let nodes: BTreeSet<usize> = fault.nodes.iter().copied().collect();
            return format!(
                "{} {}",
                fault.name(),
                listed(nodes.into_iter().map(|node| self.history.nodes[node].as_str()))
            );
        }
        // `aim_suffix` gives a suffix such as ", between db and dcs", or nothing. `place` names the links: "n1 | n2,
        // n3".
        if fault.links.is_empty() {
            return format!("{}{}", fault.name(), fault.aim_suffix());
        }

        let what = match (fault.f.as_str(), fault.mode.as_str()) {
            ("partition", "hold") => " holds",
            ("partition", _) => " cuts",
            _ => ":",
        };
        format!("{}{what} {}{}", fault.name(), fault.place(&self.history.nodes, &self.lanes), fault.aim_suffix())
    }

    /// Merges the row of each kill into that of its node's exit, if that follows at once.
    pub(super) fn merge_kills(&mut self) {
        for at in (1..self.entries.len()).rev() {
            let (RowSource::Begin(fault), RowSource::Op(op)) = (self.entries[at - 1].source, self.entries[at].source)
            else {
                continue;
            };
            let fault = &self.history.faults[fault];
            let op = &self.history.ops()[op];
            if fault.f == "kill" && matches!(op.what, OpMeaning::Exits(_)) && op.node == fault.node {
                let begin = self.entries.remove(at - 1).row;
                let end = &mut self.entries[at - 1].row;
                end.step = end.step.or(begin.step);
            }
        }
    }

    /// The spans of pauses and link faults, and then those in which each node was down or not a member.
    pub(super) fn spans(&self) -> Vec<Span> {
        let mut spans = Vec::new();
        for (row, entry) in self.entries.iter().enumerate() {
            let RowSource::Begin(at) = entry.source else { continue };
            let fault = &self.history.faults[at];
            let kind = match fault.node.map(|node| self.lane(node)) {
                Some(Some(lane)) if fault.pauses() => SpanKind::Paused(lane),
                Some(_) => continue,
                None if !fault.nodes.is_empty() => continue,
                None => SpanKind::Links,
            };
            // The span stays open if the fault's end has no row.
            spans.push(Span { kind, from: row, to: self.find_row(RowSource::End(at)) });
        }
        for lane in 0..self.lanes.len() {
            spans.extend(self.down_spans(lane));
            spans.extend(cluster::non_member_spans(
                self.roster,
                &self.history.faults,
                &self.lanes,
                &self.entries,
                lane,
            ));
        }
        spans
    }

    /// The spans in which the node of a lane was down. An exit before the first step opens a span at the top, unless
    /// the node also restarted before that step.
    fn down_spans(&self, lane: usize) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        let own_ops = self.history.ops().iter().enumerate().filter(|(_, op)| op.node == Some(self.lanes[lane]));
        for (at, op) in own_ops {
            let row = self.find_row(RowSource::Op(at));
            match op.what {
                OpMeaning::Exits(_) if row.is_some() || op.time < self.witness_period_ns().0 => {
                    spans.push(Span { kind: SpanKind::Down(lane), from: row.unwrap_or(0), to: None });
                }
                OpMeaning::Starts(_) => match spans.last_mut().filter(|span| span.to.is_none()) {
                    Some(span) if row.is_some() => span.to = row,
                    Some(_) if op.time < self.witness_period_ns().0 => {
                        spans.pop();
                    }
                    _ => {}
                },
                _ => {}
            }
        }
        spans
    }
}

/// The text of the row in which a fault ends. For a link fault, it says how many messages were hit.
fn end_note(fault: &FaultSpan) -> String {
    if let Some(process) = &fault.process {
        return format!("end of {}: {process} runs again", fault.name());
    }
    if fault.node.is_some() {
        return format!("end of {}", fault.name());
    }

    let hit_clause = if fault.struck > 0 {
        format!(", it {} {}", fault.did(), drawn_frame::frames(fault.struck))
    } else {
        String::new()
    };
    format!("{} is healed{hit_clause}", fault.name())
}
