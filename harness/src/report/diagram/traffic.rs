//! The traffic between the steps of a witness: how much each link carried, and what the faults did to it.
//!
//! Often no key says which frames belong to a witness: only clients saw the violation, or the nodes don't name their frames, or a real
//! system sent packets. The trace still shows which fault really came between the nodes, and which one was merely in force.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use temblor_checkers::steps::Action;
use temblor_checkers::verdict::{Bar, Witness};

use super::evidence::{Evidence, OpMeaning};
use super::faults::FaultSpan;
use super::frames::{self, TracedFrame};
use super::passage::{self, Passage};
use super::{Table, TableRow, body, is_fault, lanes, values};
use crate::host::sort::SortCold;
use crate::host::text::{and_listed, capitalised, counted};
use crate::store::roster::Roster;

/// A line of packets covers up to this long, and lines are out of order by up to this much, in ns.
const LINE_NS: u64 = 1_000_000_000;
/// The most frames to draw, faults to name, and links to list.
const DRAWN: usize = 4;
const NAMED: usize = 2;
const LISTED: usize = 8;
/// The most frames to keep that contain a value of the witness.
const CARRIERS_MAX: usize = 256;
/// The fate of a frame that no fault touched, but that arrived after the last step.
const IN_FLIGHT: &str = "still in flight";
/// What is said where faults of links explain nothing.
pub(super) const UNTOUCHED: &str = "no link fault touched a message of these nodes";

/// The traffic of the nodes in a witness.
#[derive(Debug, Default)]
pub struct Traffic {
    /// The lowest and the highest number of a step that is not a fault, from 1.
    steps: (usize, usize),
    /// The number of the latest one. The steps of a cycle are in the order of its argument, not of time.
    latest: usize,
    /// From the first request to the last step, in ns.
    window: (u64, u64),
    /// The node of the last step. It usually lacks something.
    target: Option<usize>,
    /// The messages and written values in the witness.
    values: BTreeSet<u64>,
    /// The faults that were over before the last write began. They can't have kept it from anybody.
    bygone: BTreeSet<u64>,
    /// The faults that were in force at a step, or during a request.
    at_steps: BTreeSet<u64>,
    /// The nodes whose role gets no requests. No witness names them, but their traffic matters most.
    backends: Vec<usize>,
    /// The senders whose messages reached a broker, since another node has them. Their links explain no loss.
    cleared: Vec<usize>,
    /// The ids of the faults that a diagnosis blames. No others are named or drawn then.
    blamed: Option<BTreeSet<u64>>,
    naming: Naming,
    /// By sender and receiver.
    links: BTreeMap<(usize, usize), LinkTraffic>,
    /// The first frames that contain one of the values, each with that value.
    carriers: Vec<(u64, TracedFrame)>,
    /// How many frames with a value were lost: by value, sender and receiver.
    losses: BTreeMap<(u64, usize, usize), u64>,
}

/// How much a trace says about its frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Naming {
    /// The nodes gave them keys.
    #[default]
    Keys,
    /// It has the beginnings of their bodies.
    Bodies,
    /// It only has flows of packets.
    Flows,
}

/// The traffic of one link: frames, or bytes of flows.
#[derive(Debug, Default)]
struct LinkTraffic {
    undisturbed: u64,
    /// By their fate in words: the amount, and the first frame.
    disturbed: BTreeMap<String, (u64, TracedFrame)>,
    /// The lower port of each flow, which is usually the server's.
    ports: BTreeSet<u16>,
}

impl Traffic {
    /// The traffic of a witness before any frame was read; `None` if the witness has no two steps.
    pub fn of(witness: &Witness, evidence: &Evidence) -> Option<Self> {
        let steps = witness.steps.iter().zip(1..);
        let steps = steps.filter(|(step, _)| !is_fault(step, &evidence.steps));
        let numbers = (steps.clone().next()?.1, steps.clone().last()?.1);
        let times = Vec::from_iter(steps.clone().map(|(step, _)| (step.time, &step.process)));
        let is_at_step = |fault: &&FaultSpan| {
            let meets = |from: u64, to: u64| fault.began.1 <= to && fault.ended.is_none_or(|(_, end)| from <= end);
            // Two steps of one process in a row are usually a request and its reply.
            times.iter().any(|(time, _)| meets(*time, *time))
                || times.windows(2).any(|two| two[0].1 == two[1].1 && meets(two[0].0, two[1].0))
        };
        let at_steps = evidence.faults.iter().filter(is_at_step).map(|fault| fault.id).collect();
        let (first, last) =
            (steps.clone().min_by_key(|(step, _)| step.time)?, steps.max_by_key(|(step, _)| step.time)?);
        let begin = witness.bars.iter().map(|bar| bar.begin_ns).fold(first.0.time, u64::min);
        let acted = evidence.seen.iter().find(|seen| seen.index == last.0.index).and_then(|seen| seen.node);
        let is_read = |bar: &Bar| bar.lines.iter().any(|line| evidence.steps.action(*line) == Action::Reads);
        let writes = witness.bars.iter().filter(|bar| !bar.is_wrong && !is_read(bar));
        let written = writes.map(|bar| bar.begin_ns).max().unwrap_or(begin);
        let bygone = evidence.faults.iter().filter(|fault| fault.ended.is_some_and(|(_, time)| time < written));
        (first.1 != last.1).then(|| Self {
            steps: numbers,
            latest: last.1,
            window: (begin, last.0.time),
            target: acted.or_else(|| evidence.nodes.iter().position(|name| Some(name) == witness.node.as_ref())),
            values: values(witness, &evidence.steps),
            at_steps,
            bygone: bygone.map(|fault| fault.id).collect(),
            ..Self::default()
        })
    }

    /// The same, with the traffic of the nodes behind those that serve.
    pub(crate) fn behind_clients(mut self, roster: &Roster, evidence: &Evidence) -> Self {
        self.backends = (0..roster.nodes.len()).filter(|node| roster.is_backend(*node)).collect();
        if !self.backends.is_empty() {
            self.cleared = self.values.iter().filter_map(|message| self.cleared_sender(*message, evidence)).collect();
        }
        self
    }

    /// The sender of a message that the target lacks, if another node has got it.
    fn cleared_sender(&self, message: u64, evidence: &Evidence) -> Option<usize> {
        let (sender, _) = passage::broadcast(evidence, message)?;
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

    /// Reads a trace. `None` if it adds nothing: there was no traffic, or the nodes report their own steps and name their frames.
    ///
    /// # Errors
    /// The trace can't be read.
    pub fn read(mut self, trace: impl Read, witness: &Witness, evidence: &Evidence) -> io::Result<Option<Self>> {
        let (concerned, (begin, end)) =
            ([lanes::concerned(witness, evidence), self.backends.clone()].concat(), self.window);
        let needs_keys = lanes::is_about_requests(witness);
        // A held frame gets its line when its fault ends.
        let ends = evidence.faults.iter().filter(|fault| fault.began.1 <= end).filter_map(|fault| fault.ended);
        let until = ends.map(|(_, time)| time).fold(end, u64::max).saturating_add(LINE_NS);
        let was_over = |id| evidence.faults.iter().any(|f| f.id == id && f.ended.is_some_and(|(_, time)| time < begin));
        frames::each(trace, &evidence.nodes, |frame| {
            let (naming, sent) = (Naming::of(&frame), frame.sent);
            let reaches_in = naming == Naming::Flows && sent >= self.begin_ns() && !frame.fault.is_some_and(was_over);
            let is_near = concerned.contains(&frame.from) || concerned.contains(&frame.to);
            if is_near && (sent >= begin || reaches_in) && sent <= end {
                self.naming = if naming == Naming::Keys { self.naming } else { naming };
                self.count(frame, evidence);
            }
            sent <= until
        })?;
        Ok((!self.links.is_empty() && (needs_keys || self.naming != Naming::Keys)).then_some(self))
    }

    fn count(&mut self, frame: TracedFrame, evidence: &Evidence) {
        for value in frame.message().into_iter().chain(body::data(&frame.body)).filter(|v| self.values.contains(v)) {
            *self.losses.entry((value, frame.from, frame.to)).or_default() += u64::from(frame.arrived.is_none());
            let way = |frame: &TracedFrame| (frame.to, frame.arrived.is_some(), frame.fault);
            let is_new = self.carriers.iter().all(|(other, first)| (*other, way(first)) != (value, way(&frame)));
            if is_new && self.carriers.len() < CARRIERS_MAX {
                self.carriers.push((value, frame.clone()));
            }
        }
        let (fate, amount) = (self.fate(&frame, evidence), if self.naming == Naming::Flows { frame.bytes } else { 1 });
        let link = self.links.entry((frame.from, frame.to)).or_default();
        link.ports.extend(port(&frame.key));
        let sum = if fate.is_empty() {
            &mut link.undisturbed
        } else {
            &mut link.disturbed.entry(fate).or_insert((0, frame)).0
        };
        *sum = sum.saturating_add(amount);
    }

    /// `dropped by partition #1`; empty if the frame arrived in time and untouched.
    fn fate(&self, frame: &TracedFrame, evidence: &Evidence) -> String {
        let why = passage::why(evidence, frame);
        if why.is_empty() && self.is_missed(frame) && self.naming != Naming::Flows { IN_FLIGHT.to_owned() } else { why }
    }

    /// Whether a frame had not arrived by the last step.
    fn is_missed(&self, frame: &TracedFrame) -> bool {
        frame.arrived.is_none_or(|arrived| arrived > self.window.1)
    }

    /// Links to the target matter most, then those from it. Behind clients, the links among the other nodes do.
    fn rank(&self, (from, to): (usize, usize)) -> (bool, bool) {
        if !self.backends.is_empty() {
            return (!self.backends.contains(&from) || !self.backends.contains(&to), false);
        }
        (Some(to) != self.target, Some(from) != self.target)
    }

    /// The frames that should have brought the values to the target; if there are none, those that were lost elsewhere.
    fn carriers(&self) -> Vec<&(u64, TracedFrame)> {
        let mut all: Vec<_> = self.carriers.iter().filter(|(_, frame)| Some(frame.to) == self.target).collect();
        if all.is_empty() {
            all = self.carriers.iter().filter(|(_, frame)| frame.arrived.is_none()).collect();
        }
        all.dedup_by_key(|(_, frame)| frame);
        all.sort_cold_by_key(|(_, frame)| !self.is_missed(frame));
        all.truncate(DRAWN);
        all
    }

    /// The first frame of each fault that did most to keep the nodes apart, with its fate.
    fn casualties(&self) -> Vec<(&String, &TracedFrame)> {
        let all = self.links.values().flat_map(|link| &link.disturbed).map(|(fate, (_, frame))| (fate, frame));
        let mut all: Vec<_> = all.filter(|(_, frame)| frame.fault.is_some_and(|id| self.may_blame(id))).collect();
        all.retain(|(_, frame)| !self.cleared.contains(&frame.from) && !self.cleared.contains(&frame.to));
        let weight = |frame: &TracedFrame| {
            // Behind clients, every fault is near the witness. Those in force at one of its steps come first.
            let is_at_step = self.backends.is_empty() || frame.fault.is_some_and(|id| self.at_steps.contains(&id));
            (!is_at_step, !self.is_missed(frame), self.rank((frame.from, frame.to)))
        };
        all.sort_cold_by_key(|(_, frame)| (weight(frame), frame.sent));
        let Some((_, first)) = all.first().copied() else { return all };
        // Another fault only counts if it did the same at about the same time.
        let is_alike = |frame: &TracedFrame| weight(frame) == weight(first) && frame.sent - first.sent < LINE_NS / 2;
        let mut named = BTreeSet::new();
        all.retain(|(_, frame)| is_alike(frame) && named.insert(frame.fault));
        all.truncate(NAMED);
        all
    }

    fn may_blame(&self, fault: u64) -> bool {
        self.blamed.as_ref().map_or(!self.bygone.contains(&fault), |blamed| blamed.contains(&fault))
    }

    pub(crate) fn blame(&mut self, faults: BTreeSet<u64>) {
        self.blamed = Some(faults);
    }

    /// The ids of the faults that kept a frame with one of the values from arriving in time.
    pub(super) fn culprits(&self) -> Vec<u64> {
        self.carriers().iter().filter(|(_, frame)| self.is_missed(frame)).filter_map(|(_, frame)| frame.fault).collect()
    }

    /// Whether a frame with one of the values shows the cause.
    fn has_culprit(&self) -> bool {
        self.carriers().iter().any(|(_, frame)| self.is_missed(frame) || frame.fault.is_some())
    }

    /// The frames to draw.
    pub fn passages(&self, evidence: &Evidence) -> Vec<Passage> {
        let casualties = self.casualties().into_iter().map(|(_, frame)| frame).filter(|_| !self.has_culprit());
        let passage = |frame: &TracedFrame| {
            let (carries, content) = match Naming::of(frame) {
                Naming::Keys => (frame.key.clone(), frame.key.clone()),
                Naming::Bodies => (body::kind(&frame.body), body::summary(&frame.body)),
                Naming::Flows => ("packets".to_owned(), "packets".to_owned()),
            };
            let why = passage::why(evidence, frame);
            let note = if why.is_empty() { content } else { format!("{content} {why}") };
            let TracedFrame { from, to, sent, arrived, fault, .. } = *frame;
            let (ended, arrived) = (arrived.unwrap_or(sent).max(sent), arrived.is_some());
            Passage { message: None, from, to, sent, ended, arrived, delivery: None, fault, note, carries, why }
        };
        self.carriers().into_iter().map(|(_, frame)| frame).chain(casualties).map(passage).collect()
    }

    /// What came between the nodes, in sentences without full stops.
    pub fn causes(&self, evidence: &Evidence) -> Vec<String> {
        if self.has_culprit() {
            let carriers = self.carriers().into_iter();
            return carriers
                .filter_map(|(value, frame)| self.of_carrier(*value, frame, evidence))
                .take(NAMED)
                .collect();
        }
        let mut sentences: Vec<String> =
            self.casualties().into_iter().map(|(fate, first)| self.of_fault(fate, first, evidence)).collect();
        // A connection that has been cut for a while sends hardly any packets.
        let is_calm =
            self.links.values().flat_map(|link| link.disturbed.values()).all(|(_, frame)| frame.fault.is_none());
        if is_calm && self.naming != Naming::Flows && evidence.faults.iter().any(|f| !f.links.is_empty()) {
            sentences.push(UNTOUCHED.to_owned());
        }
        let begun = |(at, text): (usize, &String)| {
            capitalised(&if at == 0 { format!("{}, {text}", self.when()) } else { text.clone() })
        };
        sentences.iter().enumerate().map(begun).collect()
    }

    fn of_carrier(&self, value: u64, frame: &TracedFrame, evidence: &Evidence) -> Option<String> {
        let (from, to) = (&evidence.nodes[frame.from], &evidence.nodes[frame.to]);
        let name = if frame.body.is_empty() { frame.key.clone() } else { body::kind(&frame.body) };
        let (what, fate) = (
            format!("a message ({name}) containing {value} on its way from {from} to {to}"),
            self.fate(frame, evidence),
        );
        let sentence = match fate.split_once(" by ") {
            Some((did, fault)) => format!("{fault} {did} {what}"),
            None if fate == IN_FLIGHT => {
                format!("at step {}, {}", self.latest, what.replace(" on its way", " was still on its way"))
            }
            None => format!("{what} was {fate}"),
        };
        let again = match self.losses.get(&(value, frame.from, frame.to)) {
            Some(lost @ 2..) if frame.arrived.is_none() => format!("; this link lost {lost} such messages in all"),
            _ => String::new(),
        };
        (!fate.is_empty()).then(|| capitalised(&(sentence + &again)))
    }

    /// `partition #1 dropped 5 of 6 messages from n1 and n2 to n3`, for the links that matter as much as that of `first`.
    fn of_fault(&self, fate: &str, first: &TracedFrame, evidence: &Evidence) -> String {
        let is_alike = |(from, to): (usize, usize)| {
            if Some(first.to) == self.target { to == first.to } else { from == first.from }
        };
        let (mut senders, mut receivers, mut hit, mut all) = (BTreeSet::new(), BTreeSet::new(), 0_u64, 0_u64);
        for (&(from, to), link) in self.links.iter().filter(|(ends, _)| is_alike(**ends)) {
            let Some((amount, _)) = link.disturbed.get(fate) else { continue };
            senders.insert(from);
            receivers.insert(to);
            hit = hit.saturating_add(*amount);
            all = link
                .disturbed
                .values()
                .map(|(amount, _)| *amount)
                .chain([link.undisturbed])
                .fold(all, u64::saturating_add);
        }
        let amount = match self.naming {
            Naming::Flows => "packets".to_owned(),
            _ if hit == all => "every message".to_owned(),
            _ => format!("{hit} of {}", counted(all, "message", "messages")),
        };
        let names = |nodes: BTreeSet<usize>| and_listed(nodes.into_iter().map(|node| evidence.nodes[node].as_str()));
        let (did, fault) = fate.split_once(" by ").unwrap_or(("hit", "a fault"));
        format!("{fault} {did} {amount} from {} to {}", names(senders), names(receivers))
    }

    fn when(&self) -> String {
        let (first, last) = self.steps;
        match self.naming {
            Naming::Flows => format!("around steps {first} to {last}"),
            _ => format!("during steps {first} to {last}"),
        }
    }

    /// The links that matter most, with a row for each fate; `None` if single frames show the cause, or no fault touched named ones.
    pub fn table(&self, nodes: &[String]) -> Option<Table> {
        if self.has_culprit() || self.naming == Naming::Keys && self.casualties().is_empty() {
            return None;
        }
        let mut links: Vec<_> = self.links.iter().collect();
        links.sort_cold_by_key(|(ends, link)| (self.rank(**ends), link.disturbed.is_empty()));
        let is_of_flows = self.naming == Naming::Flows;
        let mut rows = Vec::new();
        for ((from, to), link) in links.iter().take(LISTED) {
            let ports: Vec<String> = link.ports.iter().take(2).map(u16::to_string).collect();
            let mut front = vec![format!("{} → {}", nodes[*from], nodes[*to])];
            front.extend(is_of_flows.then(|| ports.join(", ")).into_iter().chain([link.undisturbed.to_string()]));
            let mut fates: Vec<_> = link.disturbed.iter().collect();
            fates.sort_cold_by_key(|(_, (_, frame))| (!self.is_missed(frame), frame.sent));
            let others = fates.split_off(fates.len().min(NAMED));
            let mut fates: Vec<String> = fates.iter().map(|(fate, (amount, _))| format!("{amount} {fate}")).collect();
            let others = others.iter().map(|(_, (amount, _))| *amount).reduce(u64::saturating_add);
            fates.extend(others.map(|amount| format!("{amount} more")));
            fates.resize(fates.len().max(1), String::new());
            for fate in fates {
                rows.push(TableRow { cells: [front.as_slice(), &[fate]].concat(), ..TableRow::default() });
                front.fill(String::new());
            }
        }
        let part = if links.len() > LISTED { format!(" ({LISTED} of {} links)", links.len()) } else { String::new() };
        let title = format!("{} {}{part}", if is_of_flows { "Bytes sent" } else { "Messages sent" }, self.when());
        let head = ["link", "ports", "passed", "others"].into_iter().filter(|title| is_of_flows || *title != "ports");
        Some(Table { title, head: head.map(str::to_owned).collect(), rows })
    }

    /// What one more field in the nodes' frames would bring.
    pub fn advice(&self) -> Option<String> {
        let value = self.values.first().filter(|_| self.naming == Naming::Bodies)?;
        Some(format!(
            "These nodes don't name their messages, so temblor searched the beginning of each body. To see exactly the messages \
             that carry {value}, put a name such as \"key\":\"send/{value}\" before \"body\" in their envelopes."
        ))
    }
}

/// Whether a line of a trace stands for packets, and not for one message.
pub(super) fn is_flow(frame: &TracedFrame) -> bool {
    Naming::of(frame) == Naming::Flows
}

impl Naming {
    fn of(frame: &TracedFrame) -> Self {
        match port(&frame.key) {
            Some(_) => Self::Flows,
            None if frame.body.is_empty() => Self::Keys,
            None => Self::Bodies,
        }
    }
}

/// The lower port in the key of a flow, such as `tcp 41000>2380`.
fn port(key: &str) -> Option<u16> {
    let (from, to) = key.split_once(' ')?.1.split_once('>')?;
    Some(from.parse::<u16>().ok()?.min(to.parse().ok()?))
}
