//! Sums up the traffic between the first and the last step of a witness: how much each link carried, and what the
//! faults did to it.
//!
//! The trace has a line for each frame or, for a real system, for up to a second of a packet flow. It is often unknown
//! which frames belong to a witness, because only clients saw the violation, or the nodes give their frames no keys.
//! The totals still show which fault really came between the nodes, and which one was merely in force.
//!
//! The best explanation is a frame that contains a value from the witness. Failing that, it is the first frame that
//! each likely fault hit. This file finds both, and `wording` turns them into sentences and a table.
//!
//! The caller creates a [`Traffic`] for a witness, reads the trace into it, and may narrow it to the faults that the
//! diagnosis blames. It then asks for the frames to draw.

mod wording;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use temblor_checkers::steps::Action;
use temblor_checkers::verdict::{Step, Witness};

use super::drawn_frame::{self, DrawnFrame};
use super::evidence::{HistoryExcerpt, OpMeaning};
use super::faults::FaultSpan;
use super::frames::{self, TracedFrame};
use super::{body, is_fault, lanes, values};
use crate::store::roster::Roster;

/// One line of the trace sums up a packet flow for at most this long, in ns. Lines are out of order by as much.
const FLOW_INTERVAL_NS: u64 = 1_000_000_000;
/// The most frames to draw.
const DRAWN_MAX: usize = 4;
/// The most faults to name.
const NAMED_MAX: usize = 2;
/// The most frames to keep that contain a value of the witness.
const VALUE_FRAMES_MAX: usize = 256;
/// The outcome of a frame that no fault touched, but that arrived after the last step.
const IN_FLIGHT: &str = "still in flight";
/// The sentence for when link faults explain nothing.
pub(super) const UNTOUCHED: &str = "no link fault touched a message of these nodes";

/// The traffic of the nodes in a witness.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    /// The lowest and the highest number of a step that is not a fault, from 1.
    step_numbers: (usize, usize),
    /// The number of the latest step. The steps of a cycle are in the order of its argument, not of time.
    latest_step: usize,
    /// The time of the witness's first request or step.
    first_ns: u64,
    /// The time of its last step.
    last_ns: u64,
    /// The node of the last step. It usually lacks a value, so the links to it matter most.
    target: Option<usize>,
    /// The messages and written values in the witness.
    values: BTreeSet<u64>,
    /// The ids of the faults that were over before the witness's last write began, and so can't have blocked it.
    faults_before_write: BTreeSet<u64>,
    /// The ids of the faults that were in force at a step of the witness, or during one of its requests.
    faults_at_steps: BTreeSet<u64>,
    /// The nodes that get no requests, such as brokers. No witness names them, but their traffic matters most.
    backends: Vec<usize>,
    /// The senders of messages that some node delivered, but the target didn't. Such a message reached a broker, so
    /// faults on its sender's links don't explain the loss.
    innocent_senders: Vec<usize>,
    /// The ids of the faults that a diagnosis blames. No others are named or drawn then.
    blamed: Option<BTreeSet<u64>>,
    detail: TraceDetail,
    /// The totals of each link, by sender and receiver.
    links: BTreeMap<(usize, usize), LinkTraffic>,
    /// The first frames that contain one of the values, each with that value.
    value_frames: Vec<(u64, TracedFrame)>,
    /// How many frames with a value were lost: by value, sender and receiver.
    loss_counts: BTreeMap<(u64, usize, usize), u64>,
}

/// How much a trace says about its frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TraceDetail {
    /// The nodes gave their frames keys, such as `relay/17`.
    #[default]
    Keys,
    /// The trace has the beginnings of the frames' bodies.
    Bodies,
    /// The trace only has flows of packets.
    Flows,
}

/// The traffic of one link: frames, or bytes of flows.
#[derive(Debug, Default)]
struct LinkTraffic {
    /// The amount that arrived in time, untouched by any fault.
    undisturbed: u64,
    /// For each other outcome, such as `dropped by partition #1`: the amount, and the first frame.
    disturbed: BTreeMap<String, (u64, TracedFrame)>,
    /// The lower port of each flow, which is usually the server's.
    ports: BTreeSet<u16>,
}

/// How much a link matters to the witness, most first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum LinkPriority {
    AmongBackends,
    TargetToItself,
    ToTarget,
    FromTarget,
    Other,
}

/// How well a frame that a fault hit explains the violation. The best one compares as the least.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct HitPriority {
    /// Whether the fault was in force only between the witness's steps.
    is_between_steps: bool,
    /// Whether the frame still arrived by the last step.
    arrived_in_time: bool,
    link: LinkPriority,
}

impl Traffic {
    /// The traffic of a witness before any frame was read; `None` if the witness has fewer than two steps besides
    /// faults.
    pub(crate) fn of(witness: &Witness, history: &HistoryExcerpt) -> Option<Self> {
        let numbered = witness.steps.iter().zip(1..);
        let steps: Vec<(&Step, usize)> = numbered.filter(|(step, _)| !is_fault(step)).collect();
        let &(earliest, earliest_number) = steps.iter().min_by_key(|(step, _)| step.time)?;
        let &(latest, latest_number) = steps.iter().max_by_key(|(step, _)| step.time)?;
        if earliest_number == latest_number {
            return None;
        }

        // The clients' operations in a witness may begin before its first step.
        let operations = &witness.bars;
        let begin_ns = operations.iter().map(|operation| operation.begin_ns).fold(earliest.time, u64::min);
        let written_ns = last_write_ns(witness).unwrap_or(begin_ns);
        let faults_before_write =
            history.faults.iter().filter(|fault| fault.end_ns().is_some_and(|end| end < written_ns));
        let faults_at_steps = history.faults.iter().filter(|fault| is_in_force_at(fault, &steps));

        let last_node = history.ops().iter().find(|op| op.index == latest.index).and_then(|op| op.node);
        Some(Self {
            step_numbers: (steps.first()?.1, steps.last()?.1),
            latest_step: latest_number,
            first_ns: begin_ns,
            last_ns: latest.time,
            target: last_node.or_else(|| history.violating_node(witness)),
            values: values(witness),
            faults_at_steps: faults_at_steps.map(|fault| fault.id).collect(),
            faults_before_write: faults_before_write.map(|fault| fault.id).collect(),
            ..Self::default()
        })
    }

    /// Includes the traffic of the backends, if the system has any.
    pub(crate) fn with_backends(mut self, roster: &Roster, history: &HistoryExcerpt) -> Self {
        self.backends = (0..roster.nodes.len()).filter(|node| roster.is_backend(*node)).collect();
        if !self.backends.is_empty() {
            self.innocent_senders =
                self.values.iter().filter_map(|message| self.innocent_sender(*message, history)).collect();
        }
        self
    }

    /// The sender of a message that the target lacks, if another node has got it.
    fn innocent_sender(&self, message: u64, history: &HistoryExcerpt) -> Option<usize> {
        let (sender, _) = drawn_frame::broadcast(history, message)?;
        let deliveries = history.ops().iter().filter(|op| op.what == OpMeaning::Deliver(message));
        let holders = Vec::from_iter(deliveries.filter_map(|op| op.node));

        let target = self.target?;
        let is_cleared = sender != target && !holders.contains(&target) && !holders.is_empty();
        is_cleared.then_some(sender)
    }

    /// The earliest time that matters, in ns.
    pub(crate) fn begin_ns(&self) -> u64 {
        self.first_ns.saturating_sub(FLOW_INTERVAL_NS)
    }

    /// Counts the frames of a trace. Returns `None` if the totals add nothing: there was no traffic, or the witness is
    /// about nodes' messages and their frames have keys, so that the diagram can draw exactly those.
    ///
    /// # Errors
    /// The trace can't be read.
    pub(crate) fn read(
        mut self,
        trace: impl Read,
        witness: &Witness,
        history: &HistoryExcerpt,
    ) -> io::Result<Option<Self>> {
        // Only the frames of backends and of the nodes that the witness is about are counted.
        let concerned = [lanes::concerned(witness, history), self.backends.clone()].concat();

        // Read on until the faults have ended, because a held frame only gets its line then.
        let begun_faults = history.faults.iter().filter(|fault| fault.begin_ns() <= self.last_ns);
        let until_ns =
            begun_faults.filter_map(FaultSpan::end_ns).fold(self.last_ns, u64::max).saturating_add(FLOW_INTERVAL_NS);
        frames::each(trace, &history.nodes, |frame| {
            let detail = TraceDetail::of(&frame);
            let sent = frame.sent;
            let is_near = concerned.contains(&frame.from) || concerned.contains(&frame.to);
            if is_near && self.is_in_window(&frame, detail, history) {
                if detail != TraceDetail::Keys {
                    self.detail = detail;
                }
                self.count(frame, history);
            }
            // Returning false stops the reading.
            sent <= until_ns
        })?;

        let is_useful =
            !self.links.is_empty() && (lanes::is_about_requests(witness) || self.detail != TraceDetail::Keys);
        Ok(is_useful.then_some(self))
    }

    /// Whether a frame was sent during the witness.
    fn is_in_window(&self, frame: &TracedFrame, detail: TraceDetail, history: &HistoryExcerpt) -> bool {
        if frame.sent >= self.first_ns {
            return frame.sent <= self.last_ns;
        }

        // A flow that began a little earlier may reach into the window, unless its fault was over by then.
        let mut ended = history.faults.iter().filter(|fault| fault.end_ns().is_some_and(|time| time < self.first_ns));
        detail == TraceDetail::Flows
            && frame.sent >= self.begin_ns()
            && frame.fault.is_none_or(|id| ended.all(|fault| fault.id != id))
    }

    /// Adds a frame to the totals of its link, and keeps it if it contains a value of the witness.
    fn count(&mut self, frame: TracedFrame, history: &HistoryExcerpt) {
        // A value may be the number in the frame's key, or occur in its body.
        for value in frame.message().into_iter().chain(body::data(&frame.body)).filter(|v| self.values.contains(v)) {
            if frame.arrived.is_none() {
                *self.loss_counts.entry((value, frame.from, frame.to)).or_default() += 1;
            }
            let is_new = !self.value_frames.iter().any(|(other, first)| *other == value && ended_alike(first, &frame));
            if is_new && self.value_frames.len() < VALUE_FRAMES_MAX {
                self.value_frames.push((value, frame.clone()));
            }
        }

        let outcome = self.outcome(&frame, history);
        let amount = if self.detail == TraceDetail::Flows { frame.bytes } else { 1 };
        let link = self.links.entry((frame.from, frame.to)).or_default();
        link.ports.extend(frames::flow_port(&frame.key));
        let sum = if outcome.is_empty() {
            &mut link.undisturbed
        } else {
            &mut link.disturbed.entry(outcome).or_insert((0, frame)).0
        };
        *sum = sum.saturating_add(amount);
    }

    /// What became of a frame, such as `dropped by partition #1`; empty if it arrived in time and untouched. Only a
    /// single message can count as in flight, not a flow.
    fn outcome(&self, frame: &TracedFrame, history: &HistoryExcerpt) -> String {
        let why = drawn_frame::why(history, frame);
        if why.is_empty() && self.is_lost_or_late(frame) && self.detail != TraceDetail::Flows {
            IN_FLIGHT.to_owned()
        } else {
            why
        }
    }

    /// Whether a frame had not arrived by the last step.
    fn is_lost_or_late(&self, frame: &TracedFrame) -> bool {
        frame.arrived.is_none_or(|arrived| arrived > self.last_ns)
    }

    fn link_priority(&self, (from, to): (usize, usize)) -> LinkPriority {
        if !self.backends.is_empty() {
            let is_among_backends = self.backends.contains(&from) && self.backends.contains(&to);
            return if is_among_backends { LinkPriority::AmongBackends } else { LinkPriority::Other };
        }

        match self.target {
            Some(target) if to == target && from == target => LinkPriority::TargetToItself,
            Some(target) if to == target => LinkPriority::ToTarget,
            Some(target) if from == target => LinkPriority::FromTarget,
            _ => LinkPriority::Other,
        }
    }

    /// The frames that should have brought the values to the target; if there are none, those that were lost elsewhere.
    fn value_frames(&self) -> Vec<&(u64, TracedFrame)> {
        let mut frames: Vec<_> = self.value_frames.iter().filter(|(_, frame)| Some(frame.to) == self.target).collect();
        if frames.is_empty() {
            frames = self.value_frames.iter().filter(|(_, frame)| frame.arrived.is_none()).collect();
        }

        frames.dedup_by_key(|(_, frame)| frame);
        frames.sort_by_key(|(_, frame)| !self.is_lost_or_late(frame));
        frames.truncate(DRAWN_MAX);
        frames
    }

    /// The first frame that was hit by each of the faults that did most to keep the nodes apart, with its outcome.
    fn first_hits(&self) -> Vec<(&String, &TracedFrame)> {
        let hits = self.links.values().flat_map(|link| &link.disturbed).map(|(outcome, (_, frame))| (outcome, frame));
        let mut hits: Vec<_> = hits.filter(|(_, frame)| frame.fault.is_some_and(|id| self.may_blame(id))).collect();
        hits.retain(|(_, frame)| {
            !self.innocent_senders.contains(&frame.from) && !self.innocent_senders.contains(&frame.to)
        });

        hits.sort_by_key(|(_, frame)| (self.hit_priority(frame), frame.sent));
        let Some((_, best)) = hits.first().copied() else { return hits };

        // Name further faults only if they explain as much as the best one, and hit at about the same time.
        let mut named_faults = BTreeSet::new();
        hits.retain(|(_, frame)| {
            let is_alike =
                self.hit_priority(frame) == self.hit_priority(best) && frame.sent - best.sent < FLOW_INTERVAL_NS / 2;
            is_alike && named_faults.insert(frame.fault)
        });
        hits.truncate(NAMED_MAX);
        hits
    }

    fn hit_priority(&self, frame: &TracedFrame) -> HitPriority {
        // With backends, nearly every fault hits a link that is counted, so its time has to decide first.
        let is_at_step = frame.fault.is_some_and(|id| self.faults_at_steps.contains(&id));
        HitPriority {
            is_between_steps: !self.backends.is_empty() && !is_at_step,
            arrived_in_time: !self.is_lost_or_late(frame),
            link: self.link_priority((frame.from, frame.to)),
        }
    }

    /// Whether the fault with this id may be named as a cause.
    fn may_blame(&self, fault: u64) -> bool {
        self.blamed.as_ref().map_or(!self.faults_before_write.contains(&fault), |blamed| blamed.contains(&fault))
    }

    /// Restricts the faults that are named and drawn to these ids.
    pub(crate) fn blame(&mut self, faults: BTreeSet<u64>) {
        self.blamed = Some(faults);
    }

    /// The ids of the faults that kept a frame with one of the values from arriving in time.
    pub(super) fn faults_on_value_frames(&self) -> Vec<u64> {
        self.value_frames()
            .iter()
            .filter(|(_, frame)| self.is_lost_or_late(frame))
            .filter_map(|(_, frame)| frame.fault)
            .collect()
    }

    /// Whether a frame with one of the values shows the cause.
    fn has_disturbed_value_frame(&self) -> bool {
        self.value_frames().iter().any(|(_, frame)| self.is_lost_or_late(frame) || frame.fault.is_some())
    }

    /// The frames that the diagram draws as arrows: those with a value of the witness and, if they show no cause, the
    /// first that each likely fault hit.
    pub(crate) fn drawn_frames(&self, history: &HistoryExcerpt) -> Vec<DrawnFrame> {
        let mut frames = Vec::from_iter(self.value_frames().into_iter().map(|(_, frame)| frame));
        if !self.has_disturbed_value_frame() {
            frames.extend(self.first_hits().into_iter().map(|(_, frame)| frame));
        }
        frames.into_iter().map(|frame| to_drawn_frame(frame, history)).collect()
    }
}

/// Whether a fault was in force at one of these steps, or during a request.
fn is_in_force_at(fault: &FaultSpan, steps: &[(&Step, usize)]) -> bool {
    let overlaps = |from: u64, to: u64| fault.begin_ns() <= to && fault.end_ns().is_none_or(|end| from <= end);
    let steps = steps.iter().map(|(step, _)| step);

    // Two steps of one process in a row are usually a request and its reply.
    let mut requests = steps.clone().zip(steps.clone().skip(1)).filter(|(one, next)| one.process == next.process);
    steps.clone().any(|step| overlaps(step.time, step.time))
        || requests.any(|(request, reply)| overlaps(request.time, reply.time))
}

/// When the last write of a witness began, not counting the operation that broke the property.
fn last_write_ns(witness: &Witness) -> Option<u64> {
    let operations = &witness.bars;
    let correct = operations.iter().filter(|operation| !operation.is_wrong);
    let is_read = |line: &u64| witness.steps.iter().any(|step| step.index == *line && step.action == Action::Reads);
    let writes = correct.filter(|operation| !operation.lines.iter().any(is_read));
    writes.map(|operation| operation.begin_ns).max()
}

/// Whether two frames to the same node both arrived or were both lost, under the same fault.
fn ended_alike(one: &TracedFrame, other: &TracedFrame) -> bool {
    one.to == other.to && one.arrived.is_some() == other.arrived.is_some() && one.fault == other.fault
}

/// A frame with the labels of its arrow.
fn to_drawn_frame(frame: &TracedFrame, history: &HistoryExcerpt) -> DrawnFrame {
    let (carries, content) = match TraceDetail::of(frame) {
        TraceDetail::Keys => (frame.key.clone(), frame.key.clone()),
        TraceDetail::Bodies => (body::kind(&frame.body), body::summary(&frame.body)),
        TraceDetail::Flows => ("packets".to_owned(), "packets".to_owned()),
    };
    let why = drawn_frame::why(history, frame);
    let note = if why.is_empty() { content } else { format!("{content} {why}") };

    let TracedFrame { from, to, sent, fault, .. } = *frame;
    let ended = frame.arrived.unwrap_or(sent).max(sent);
    let arrived = frame.arrived.is_some();
    DrawnFrame { message: None, from, to, sent, ended, arrived, delivery: None, fault, note, carries, why }
}

impl TraceDetail {
    fn of(frame: &TracedFrame) -> Self {
        match frames::flow_port(&frame.key) {
            Some(_) => Self::Flows,
            None if frame.body.is_empty() => Self::Keys,
            None => Self::Bodies,
        }
    }
}
