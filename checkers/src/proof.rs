//! A proof is an unfinished witness: some of its ops are known, others must still be found in the file.
//!
//! The judge keeps no lines of the history. When it finds a violation, it knows the op that completes it and describes
//! the earlier ones ("the broadcast of m17"). A second reading finds those, and stops as soon as it can.

mod context;

use std::collections::BTreeMap;

use crate::ledger::faults::{Moment, RecordedFault};
use crate::ledger::members::Members;
use crate::op::{Event, Kind, Message, Names, Node, Op, Process};
use crate::steps::{Action, Actor, Details, Subject, TypedStep, TypedSteps};
use crate::verdict::{Bar, Step, Witness};
use crate::wording;

/// How many lines the second reading continues after the last op that completes a violation. Pipes race, so a broadcast
/// may be recorded after its delivery.
const SLACK: u64 = 100_000;

/// A violation, put into words.
pub struct Proof {
    /// The sentence of the witness.
    pub sentence: String,
    /// The ops of the argument, in its order.
    pub points: Vec<Point>,
    /// The nodes in the argument, beginning with the one that broke the property, if any.
    pub nodes: Vec<Node>,
    /// The messages in the argument.
    pub messages: Vec<Message>,
    /// The shape of the violation.
    pub shape: &'static str,
    /// The earlier violation that caused it, if any.
    pub consequence_of: Option<String>,
}

impl Proof {
    /// What violations with one cause share: their shape, their messages, and the op that their argument begins with, such as
    /// the write that all of them miss.
    pub(crate) fn cause(&self) -> (&'static str, Vec<Message>, Option<OpRef>) {
        let op = |point: &Point| point.found.as_ref().map_or(point.op, |(step, _)| OpRef::Line(step.index));
        (self.shape, self.messages.clone(), self.points.first().map(op))
    }
}

/// One op of the argument.
pub struct Point {
    /// Which op it is.
    pub op: OpRef,
    /// Why it matters.
    pub fact: String,
    /// The interval of the operation that it completes, for a proof by intervals.
    pub bar: Option<Bar>,
    /// What the argument is about here.
    subjects: Vec<Subject>,
    /// The failed test, assertion or program, if this op reports it.
    details: Option<Box<Details>>,
    /// The op as a step, once found.
    found: Option<(Step, TypedStep)>,
    /// Whether a checker program named it. Then its `f` means nothing, and its node joins the argument.
    is_of_program: bool,
    /// The node of that op, once found.
    node: Option<Node>,
    /// Whether the search for it is over.
    settled: bool,
}

/// Describes an op to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpRef {
    /// Already known; the step has it.
    Here,
    /// The op with this index.
    Line(u64),
    /// The report of a message's broadcast, or its request if there is no report.
    Broadcast(Message),
    /// The request for a message.
    Request(Message),
    /// The first `ok` for a message.
    Acknowledgement(Message),
    /// The first delivery of a message at a node.
    DeliveryAt(Message, Node),
    /// The last delivery of a message at a node before the op with this index.
    DeliveryBefore(Message, Node, u64),
}

impl Point {
    /// An op that must still be found.
    pub fn find(op: OpRef, fact: impl Into<String>) -> Point {
        Point {
            op,
            fact: fact.into(),
            bar: None,
            subjects: Vec::new(),
            details: None,
            found: None,
            is_of_program: false,
            node: None,
            settled: false,
        }
    }

    /// An op that a checker program names.
    pub fn of_program(index: u64, fact: String) -> Point {
        Point { is_of_program: true, ..Point::find(OpRef::Line(index), fact) }
    }

    /// A known op: its line and time, its process, and what it did.
    pub fn known(at: Moment, process: &str, what: String, fact: impl Into<String>) -> Point {
        let fact = fact.into();
        let step = Step { index: at.index, time: at.time, process: process.to_owned(), what, fact: fact.clone() };
        Point { found: Some((step, TypedStep::at(at.index))), settled: true, ..Point::find(OpRef::Here, fact) }
    }

    /// A known delivery.
    pub fn delivery(at: Moment, node: &str, message: Message, fact: impl Into<String>) -> Point {
        Point::known(at, node, format!("delivers m{message}"), fact).doing(Action::Delivers(message))
    }

    /// Says what a known op did, for reports. An op that must still be found says so itself.
    pub fn doing(mut self, action: Action) -> Point {
        self.found.iter_mut().for_each(|(_, typed)| typed.action = action);
        self
    }

    /// Says what the argument is about here, for reports.
    pub fn about(mut self, subjects: impl IntoIterator<Item = Subject>) -> Point {
        self.subjects.extend(subjects);
        self
    }

    /// Says which failure this op reports, so that programs can tell failures apart.
    pub fn with_details(self, details: Details) -> Point {
        Point { details: Some(Box::new(details)), ..self }
    }

    /// The index of the op, if it is known already.
    pub fn line(&self) -> Option<u64> {
        self.found.as_ref().map(|(step, _)| step.index)
    }

    /// Adds the interval of the operation.
    pub fn with_bar(self, bar: Bar) -> Point {
        Point { bar: Some(bar), ..self }
    }

    fn offer(&mut self, op: &Op, names: &Names) {
        let Some((fits, settles)) = self.op.fits(op) else { return };
        if self.settled || !fits {
            return;
        }
        self.settled = settles;
        let (process, mut what) = describe(op, names);
        match (op.process, &op.event) {
            _ if !self.is_of_program => {}
            (Process::Client(_), Event::Other(other)) => {
                what = wording::of_any_request(op.kind, other);
                self.node = other.value["node"].as_str().and_then(|name| names.find(name));
            }
            (Process::Node(node), _) => self.node = Some(node),
            _ => {}
        }
        let fact = self.fact.clone();
        self.found = Some((Step { index: op.index, time: op.time, process, what, fact }, TypedStep::of(op)));
    }
}

impl OpRef {
    fn message(self) -> Option<Message> {
        match self {
            OpRef::Here | OpRef::Line(_) => None,
            OpRef::Broadcast(m) | OpRef::Request(m) | OpRef::Acknowledgement(m) => Some(m),
            OpRef::DeliveryAt(m, _) | OpRef::DeliveryBefore(m, ..) => Some(m),
        }
    }

    /// Whether an op matches, and whether the match is final; `None` for unrelated ops.
    fn fits(self, op: &Op) -> Option<(bool, bool)> {
        let requested = matches!(op.event, Event::Request { .. });
        Some(match (self, &op.process, &op.event) {
            (OpRef::Line(index), ..) => (op.index == index, true),
            (OpRef::Broadcast(_), Process::Node(_), Event::Broadcast(_)) => (true, true),
            (OpRef::Broadcast(_), ..) => (requested && op.kind == Kind::Invoke, false),
            (OpRef::Request(_), ..) => (requested && op.kind == Kind::Invoke, true),
            (OpRef::Acknowledgement(_), ..) => (requested && op.kind == Kind::Ok, true),
            (OpRef::DeliveryAt(_, node), Process::Node(p), Event::Deliver { .. }) => (*p == node, *p == node),
            (OpRef::DeliveryBefore(_, node, before), Process::Node(p), Event::Deliver { .. }) => {
                (*p == node && op.index < before, false)
            }
            _ => return None,
        })
    }
}

fn describe(op: &Op, names: &Names) -> (String, String) {
    let process = match op.process {
        Process::Client(client) => format!("client {client}"),
        Process::Node(node) => names.name(node).to_owned(),
        Process::Nemesis => "nemesis".to_owned(),
    };
    let what = match &op.event {
        Event::Request { node, message } if op.kind == Kind::Invoke => {
            format!("asks {} to broadcast m{message}", names.name(*node))
        }
        Event::Request { node, .. }
        | Event::Read { node, .. }
        | Event::Write { node, .. }
        | Event::Cas { node, .. }
        | Event::Unavailable { node }
            if matches!(op.kind, Kind::Fail | Kind::Info) =>
        {
            let what = if op.kind == Kind::Fail { "a refusal" } else { "no reply" };
            format!("gets {what} from {}", names.name(*node))
        }
        Event::Request { node, message } => format!("gets ok from {} for m{message}", names.name(*node)),
        Event::Broadcast(message) => format!("broadcasts m{message}"),
        Event::Deliver { message, .. } => format!("delivers m{message}"),
        Event::Start { incarnation } => format!("starts, incarnation {incarnation}"),
        Event::Leader { term } => format!("leads term {term}"),
        Event::Other(other) if matches!(op.process, Process::Client(_)) => wording::of_client(op.kind, other),
        Event::Other(other) => other.f.clone(),
        Event::Read { node, key, .. } | Event::Write { node, key, .. } | Event::Cas { node, key, .. } => {
            let (node, is_read) = (names.name(*node), matches!(op.event, Event::Read { .. }));
            match (op.kind, is_read) {
                (Kind::Invoke, true) => format!("asks {node} to read key {key}"),
                (Kind::Invoke, false) => format!("asks {node} to write key {key}"),
                (_, true) => format!("reads key {key} at {node}"),
                (_, false) => format!("writes key {key} at {node}"),
            }
        }
        Event::Unavailable { .. } => "uses a register".to_owned(),
    };
    (process, what)
}

/// A node may be called `client2`. Then "client 2 asks node client2" tells the two apart.
fn mark_node(step: &mut Step, names: &Names) {
    let words = step.what.split(' ').map(|word| word.trim_end_matches([':', ',']));
    let node = words.filter(|word| word.starts_with("client")).find(|word| names.find(word).is_some());
    if let (Actor::Client(_), Some(node)) = (step.actor(), node) {
        step.what = step.what.replacen(node, &format!("node {node}"), 1);
    }
}

/// The points that a second reading must find.
pub struct PointSearch {
    wanted: BTreeMap<Message, Vec<(usize, usize)>>,
    /// By line: proof and point.
    lines: BTreeMap<u64, Vec<(usize, usize)>>,
    /// How many of them may be anywhere in the file.
    anywhere: usize,
    /// Searches by index end here.
    past: u64,
    /// All searches end here.
    end: u64,
    done: bool,
}

impl PointSearch {
    /// The points that these proofs still lack. A delivery came at most `waited` lines before its broadcast.
    pub fn of(proofs: &[Proof], waited: u64) -> PointSearch {
        let (wanted, lines) = (BTreeMap::new(), BTreeMap::new());
        let mut search = PointSearch { wanted, lines, anywhere: 0, past: 0, end: 0, done: false };
        for (p, proof) in proofs.iter().enumerate() {
            for (q, point) in proof.points.iter().enumerate() {
                if let OpRef::Line(index) = point.op {
                    search.lines.entry(index).or_default().push((p, q));
                    search.past = search.past.max(index);
                }
                let Some(message) = point.op.message() else { continue };
                search.wanted.entry(message).or_default().push((p, q));
                match point.op {
                    OpRef::DeliveryBefore(.., index) => search.past = search.past.max(index),
                    _ => {
                        search.anywhere += 1;
                        search.end = search.end.max(proof.completed_at().saturating_add(SLACK).saturating_add(waited));
                    }
                }
            }
        }
        search.done = search.wanted.is_empty() && search.lines.is_empty();
        search
    }

    /// Whether the search can still find something.
    pub fn goes_on(&self) -> bool {
        !self.done
    }

    /// Takes the next op of the second reading.
    pub fn take(&mut self, op: &Op, proofs: &mut [Proof], names: &Names) {
        if let Event::Request { message, .. } | Event::Broadcast(message) | Event::Deliver { message, .. } = op.event
            && let Some(points) = self.wanted.get_mut(&message)
        {
            for (p, q) in points {
                let point = &mut proofs[*p].points[*q];
                let open = !point.settled;
                point.offer(op, names);
                self.anywhere -= usize::from(open && point.settled);
            }
        }
        for (p, q) in self.lines.get(&op.index).into_iter().flatten() {
            proofs[*p].points[*q].offer(op, names);
        }
        self.done = op.index >= self.past && (self.anywhere == 0 || op.index >= self.end);
    }
}

impl Proof {
    /// The index of the last known op, or the end of the file if none is known.
    fn completed_at(&self) -> u64 {
        let index = |point: &Point| match point.op {
            OpRef::Line(index) => Some(index),
            _ => point.found.as_ref().map(|(step, _)| step.index),
        };
        self.points.iter().filter_map(index).max().unwrap_or(u64::MAX)
    }

    /// The witness: the ops that were found, and the faults at the same nodes and links in that time.
    pub fn into_witness(mut self, faults: &[RecordedFault], members: &Members, names: &Names) -> (Witness, TypedSteps) {
        self.nodes.extend(self.points.iter().rev().filter_map(|point| point.node));
        let mut bars: Vec<Bar> = self.points.iter().filter_map(|point| point.bar.clone()).collect();
        bars.sort_by_key(|bar| bar.lines.first().copied());
        let details = self.points.iter_mut().find_map(|point| point.details.take());
        let found = |Point { found, subjects, .. }| {
            let (step, mut typed) = found?;
            typed.subjects.extend(subjects);
            Some((step, typed))
        };
        let (mut steps, mut typed): (Vec<Step>, Vec<TypedStep>) = self.points.into_iter().filter_map(found).unzip();
        steps.iter_mut().for_each(|step| mark_node(step, names));
        for step in context::steps(faults, &self.nodes, &steps, members, names) {
            let at = steps.iter().position(|s| s.index > step.index).unwrap_or(steps.len());
            typed.insert(at, TypedStep::at(step.index));
            steps.insert(at, step);
        }
        let ids =
            self.messages.iter().filter_map(|number| Some(format!("m{number} is \"{}\"", names.message(*number)?)));
        let ids = ids.collect::<Vec<_>>().join(", ");
        let witness = Witness {
            sentence: if ids.is_empty() { self.sentence } else { format!("{} ({ids})", self.sentence) },
            steps,
            node: self.nodes.first().map(|node| names.name(*node).to_owned()),
            messages: self.messages,
            shape: self.shape.to_owned(),
            consequence_of: self.consequence_of,
            bars,
        };
        let mut typed: TypedSteps = typed.into_iter().collect();
        typed.details = details.map(|details| *details).unwrap_or_default();
        for number in &witness.messages {
            typed.message_ids.extend(names.message(*number).map(|id| (*number, id.to_owned())));
        }
        (witness, typed)
    }
}
