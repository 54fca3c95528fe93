//! Sums up the traffic during a witness: how much each link carried, and what the faults did to it.
//!
//! The trace has a line for each frame or, for a real system, for up to a second of a packet flow. Often no key says
//! which frames belong to a witness: only clients saw the violation, or the nodes don't name their frames. The trace
//! still shows which fault really came between the nodes, and which one was merely in force.
//!
//! The best explanation is a frame that contains a value from the witness. Failing that, it is the first frame that
//! each likely fault hit. This file finds both, and `wording` turns them into sentences and a table.
//!
//! The caller creates a `Traffic` with `of` and `with_backends`, and fills it with `read`. Once the diagnosis has
//! ranked the suspects, it passes the likeliest to `blame`. The diagram then takes its arrows from `passages`.

mod wording;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use temblor_checkers::steps::Action;
use temblor_checkers::verdict::{Step, Witness};

use super::drawn_frame::{self, DrawnFrame};
use super::evidence::{Evidence, OpMeaning};
use super::faults::FaultSpan;
use super::frames::{self, TracedFrame};
use super::{body, is_fault, lanes, values};
use crate::host::sort::SortCold;
use crate::store::roster::Roster;

/// A line of packets covers up to this long, and lines are out of order by up to this much, in ns.
const LINE_NS: u64 = 1_000_000_000;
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
pub struct Traffic {
    /// The lowest and the highest number of a step that is not a fault, from 1.
    steps: (usize, usize),
    /// The number of the latest step. The steps of a cycle are in the order of its argument, not of time.
    latest: usize,
    /// From the first request to the last step, in ns.
    window: (u64, u64),
    /// The node of the last step. It usually lacks something.
    target: Option<usize>,
    /// The messages and written values in the witness.
    values: BTreeSet<u64>,
    /// The faults that were over before the last write began. They can't have kept it from anybody.
    ended_earlier: BTreeSet<u64>,
    /// The faults that were in force at a step, or during a request.
    at_steps: BTreeSet<u64>,
    /// The nodes that get no requests, such as brokers. No witness names them, but their traffic matters most.
    backends: Vec<usize>,
    /// The senders whose messages reached a broker, since another node has them. Their links explain no loss.
    cleared_senders: Vec<usize>,
    /// The ids of the faults that a diagnosis blames. No others are named or drawn then.
    blamed: Option<BTreeSet<u64>>,
    detail: TraceDetail,
    /// By sender and receiver.
    links: BTreeMap<(usize, usize), LinkTraffic>,
    /// The first frames that contain one of the values, each with that value.
    value_frames: Vec<(u64, TracedFrame)>,
    /// How many frames with a value were lost: by value, sender and receiver.
    losses: BTreeMap<(u64, usize, usize), u64>,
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
    undisturbed: u64,
    /// For each outcome in words: the amount, and the first frame.
    disturbed: BTreeMap<String, (u64, TracedFrame)>,
    /// The lower port of each flow, which is usually the server's.
    ports: BTreeSet<u16>,
}

impl Traffic {
    /// The traffic of a witness before any frame was read; `None` if the witness has fewer than two steps besides
    /// faults. `evidence` comes from the history: its nodes, its faults, and the ops that matter to the witness
    /// (`seen`).
    pub fn of(witness: &Witness, evidence: &Evidence) -> Option<Self> {
        let numbered = witness.steps.iter().zip(1..);
        let steps: Vec<(&Step, usize)> = numbered.filter(|(step, _)| !is_fault(step, &evidence.steps)).collect();
        let &(earliest, earliest_number) = steps.iter().min_by_key(|(step, _)| step.time)?;
        let &(latest, latest_number) = steps.iter().max_by_key(|(step, _)| step.time)?;
        if earliest_number == latest_number {
            return None;
        }

        // The clients' operations in a witness may begin before its first step.
        let begin_ns = witness.bars.iter().map(|operation| operation.begin_ns).fold(earliest.time, u64::min);
        let written_ns = last_write_ns(witness, evidence).unwrap_or(begin_ns);
        let ended_earlier = evidence.faults.iter().filter(|fault| fault.end_ns().is_some_and(|end| end < written_ns));
        let at_steps = evidence.faults.iter().filter(|fault| is_in_force_at(fault, &steps));

        let last_node = evidence.seen.iter().find(|seen| seen.index == latest.index).and_then(|seen| seen.node);
        Some(Self {
            steps: (steps.first()?.1, steps.last()?.1),
            latest: latest_number,
            window: (begin_ns, latest.time),
            target: last_node.or_else(|| evidence.nodes.iter().position(|name| Some(name) == witness.node.as_ref())),
            values: values(witness, &evidence.steps),
            at_steps: at_steps.map(|fault| fault.id).collect(),
            ended_earlier: ended_earlier.map(|fault| fault.id).collect(),
            ..Self::default()
        })
    }

    /// Includes the traffic of the backends, if the system has any.
    pub(crate) fn with_backends(mut self, roster: &Roster, evidence: &Evidence) -> Self {
        self.backends = (0..roster.nodes.len()).filter(|node| roster.is_backend(*node)).collect();
        if !self.backends.is_empty() {
            self.cleared_senders =
                self.values.iter().filter_map(|message| self.cleared_sender(*message, evidence)).collect();
        }
        self
    }

    /// The sender of a message that the target lacks, if another node has got it.
    fn cleared_sender(&self, message: u64, evidence: &Evidence) -> Option<usize> {
        let (sender, _) = drawn_frame::broadcast(evidence, message)?;
        let deliveries = evidence.seen.iter().filter(|seen| seen.what == OpMeaning::Deliver(message));
        let holders = Vec::from_iter(deliveries.filter_map(|seen| seen.node));

        let target = self.target?;
        let is_cleared = sender != target && !holders.contains(&target) && !holders.is_empty();
        is_cleared.then_some(sender)
    }

    /// The earliest time that matters, in ns.
    pub fn begin_ns(&self) -> u64 {
        self.window.0.saturating_sub(LINE_NS)
    }

    /// Reads a trace. `None` if that adds nothing: there was no traffic, or the frames have keys and a node reported
    /// one of the steps. A witness without such a step `is_about_requests`.
    ///
    /// # Errors
    /// The trace can't be read.
    pub fn read(mut self, trace: impl Read, witness: &Witness, evidence: &Evidence) -> io::Result<Option<Self>> {
        // Only the frames of backends and of the nodes that the witness is about are counted.
        let concerned = [lanes::concerned(witness, evidence), self.backends.clone()].concat();
        let (_, end) = self.window;

        // Read on until the faults have ended, because a held frame only gets its line then.
        let ends = evidence.faults.iter().filter(|fault| fault.begin_ns() <= end).filter_map(|fault| fault.ended);
        let until = ends.map(|(_, time)| time).fold(end, u64::max).saturating_add(LINE_NS);
        frames::each(trace, &evidence.nodes, |frame| {
            let detail = TraceDetail::of(&frame);
            let sent = frame.sent;
            let is_near = concerned.contains(&frame.from) || concerned.contains(&frame.to);
            if is_near && self.is_in_window(&frame, detail, evidence) {
                if detail != TraceDetail::Keys {
                    self.detail = detail;
                }
                self.count(frame, evidence);
            }
            // Returning false stops the reading.
            sent <= until
        })?;

        let is_useful =
            !self.links.is_empty() && (lanes::is_about_requests(witness) || self.detail != TraceDetail::Keys);
        Ok(is_useful.then_some(self))
    }

    fn is_in_window(&self, frame: &TracedFrame, detail: TraceDetail, evidence: &Evidence) -> bool {
        let (begin, end) = self.window;
        if frame.sent >= begin {
            return frame.sent <= end;
        }

        // A flow that began a little earlier may reach into the window, unless its fault was over by then.
        let mut ended = evidence.faults.iter().filter(|fault| fault.end_ns().is_some_and(|time| time < begin));
        detail == TraceDetail::Flows
            && frame.sent >= self.begin_ns()
            && frame.fault.is_none_or(|id| ended.all(|fault| fault.id != id))
    }

    /// Adds a frame to the totals of its link, and keeps it if it contains a value of the witness.
    fn count(&mut self, frame: TracedFrame, evidence: &Evidence) {
        // A value may be the number in the frame's key, or occur in its body.
        for value in frame.message().into_iter().chain(body::data(&frame.body)).filter(|v| self.values.contains(v)) {
            if frame.arrived.is_none() {
                *self.losses.entry((value, frame.from, frame.to)).or_default() += 1;
            }
            let is_new = !self.value_frames.iter().any(|(other, first)| *other == value && ended_alike(first, &frame));
            if is_new && self.value_frames.len() < VALUE_FRAMES_MAX {
                self.value_frames.push((value, frame.clone()));
            }
        }
        let outcome = self.outcome(&frame, evidence);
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
    fn outcome(&self, frame: &TracedFrame, evidence: &Evidence) -> String {
        let why = drawn_frame::why(evidence, frame);
        if why.is_empty() && self.is_missed(frame) && self.detail != TraceDetail::Flows {
            IN_FLIGHT.to_owned()
        } else {
            why
        }
    }

    /// Whether a frame had not arrived by the last step.
    fn is_missed(&self, frame: &TracedFrame) -> bool {
        frame.arrived.is_none_or(|arrived| arrived > self.window.1)
    }

    /// A sort key that puts the links to the target first, then those from it. With backends, those among them lead.
    fn link_rank(&self, (from, to): (usize, usize)) -> (bool, bool) {
        if !self.backends.is_empty() {
            return (!self.backends.contains(&from) || !self.backends.contains(&to), false);
        }
        (Some(to) != self.target, Some(from) != self.target)
    }

    /// The frames that should have brought the values to the target; if there are none, those that were lost elsewhere.
    fn value_frames(&self) -> Vec<&(u64, TracedFrame)> {
        let mut all: Vec<_> = self.value_frames.iter().filter(|(_, frame)| Some(frame.to) == self.target).collect();
        if all.is_empty() {
            all = self.value_frames.iter().filter(|(_, frame)| frame.arrived.is_none()).collect();
        }

        all.dedup_by_key(|(_, frame)| frame);
        all.sort_cold_by_key(|(_, frame)| !self.is_missed(frame));
        all.truncate(DRAWN_MAX);
        all
    }

    /// The first frame that was hit by each of the faults that did most to keep the nodes apart, with its outcome.
    fn first_hits(&self) -> Vec<(&String, &TracedFrame)> {
        let all = self.links.values().flat_map(|link| &link.disturbed).map(|(outcome, (_, frame))| (outcome, frame));
        let mut all: Vec<_> = all.filter(|(_, frame)| frame.fault.is_some_and(|id| self.may_blame(id))).collect();
        all.retain(|(_, frame)| {
            !self.cleared_senders.contains(&frame.from) && !self.cleared_senders.contains(&frame.to)
        });
        all.sort_cold_by_key(|(_, frame)| (self.hit_rank(frame), frame.sent));
        let Some((_, first)) = all.first().copied() else { return all };
        // Another fault only counts if it did the same at about the same time.
        let mut named = BTreeSet::new();
        all.retain(|(_, frame)| {
            let is_alike = self.hit_rank(frame) == self.hit_rank(first) && frame.sent - first.sent < LINE_NS / 2;
            is_alike && named.insert(frame.fault)
        });
        all.truncate(NAMED_MAX);
        all
    }

    /// A sort key for frames that a fault hit: those that didn't arrive in time come first, then those on closer links.
    fn hit_rank(&self, frame: &TracedFrame) -> (bool, bool, (bool, bool)) {
        // With backends, every fault is near the witness, so those in force at one of its steps go before all others.
        let is_at_step = self.backends.is_empty() || frame.fault.is_some_and(|id| self.at_steps.contains(&id));
        (!is_at_step, !self.is_missed(frame), self.link_rank((frame.from, frame.to)))
    }

    fn may_blame(&self, fault: u64) -> bool {
        self.blamed.as_ref().map_or(!self.ended_earlier.contains(&fault), |blamed| blamed.contains(&fault))
    }

    /// Restricts the faults that are named and drawn to these ids.
    pub(crate) fn blame(&mut self, faults: BTreeSet<u64>) {
        self.blamed = Some(faults);
    }

    /// The ids of the faults that kept a frame with one of the values from arriving in time.
    pub(super) fn faults_on_value_frames(&self) -> Vec<u64> {
        self.value_frames()
            .iter()
            .filter(|(_, frame)| self.is_missed(frame))
            .filter_map(|(_, frame)| frame.fault)
            .collect()
    }

    /// Whether a frame with one of the values shows the cause.
    fn has_disturbed_value_frame(&self) -> bool {
        self.value_frames().iter().any(|(_, frame)| self.is_missed(frame) || frame.fault.is_some())
    }

    /// The frames to draw.
    pub fn passages(&self, evidence: &Evidence) -> Vec<DrawnFrame> {
        let mut frames = Vec::from_iter(self.value_frames().into_iter().map(|(_, frame)| frame));
        if !self.has_disturbed_value_frame() {
            frames.extend(self.first_hits().into_iter().map(|(_, frame)| frame));
        }
        frames.into_iter().map(|frame| to_drawn_frame(frame, evidence)).collect()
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
fn last_write_ns(witness: &Witness, evidence: &Evidence) -> Option<u64> {
    let correct = witness.bars.iter().filter(|operation| !operation.is_wrong);
    let writes =
        correct.filter(|operation| operation.lines.iter().all(|line| evidence.steps.action(*line) != Action::Reads));
    writes.map(|operation| operation.begin_ns).max()
}

/// Whether two frames to the same node both arrived or were both lost, under the same fault.
fn ended_alike(one: &TracedFrame, other: &TracedFrame) -> bool {
    one.to == other.to && one.arrived.is_some() == other.arrived.is_some() && one.fault == other.fault
}

/// A frame with the labels of its arrow.
fn to_drawn_frame(frame: &TracedFrame, evidence: &Evidence) -> DrawnFrame {
    let (carries, content) = match TraceDetail::of(frame) {
        TraceDetail::Keys => (frame.key.clone(), frame.key.clone()),
        TraceDetail::Bodies => (body::kind(&frame.body), body::summary(&frame.body)),
        TraceDetail::Flows => ("packets".to_owned(), "packets".to_owned()),
    };
    let why = drawn_frame::why(evidence, frame);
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
