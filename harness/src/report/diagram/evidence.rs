//! The parts of a history that concern a witness, from a second reading.
//!
//! This keeps the steps, other ops with the same messages, the starts and ends of nodes, the faults, and parts of the orders of
//! the nodes concerned. The reading ends at the last step, or a little later, when the faults at that moment have ended.
//!
//! **Why does `explain` read the history and the trace again?** The verdict names only a few ops. The diagram also shows which
//! other nodes delivered a message, which frames were lost, and what came before in a node's order. temblor only reads and
//! keeps that if somebody asks.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::num::NonZeroU32;

use temblor_checkers::check::check_typed;
use temblor_checkers::messaging::Group;
use temblor_checkers::op::{Event, Kind, Names, Node, Op, Other, Process};
use temblor_checkers::options::Options;
use temblor_checkers::reader::{ErrorKind, HistoryError, Reader};
use temblor_checkers::steps::{Action, Subject, TypedSteps};
use temblor_checkers::verdict::Witness;

use super::copies::Copies;
use super::elections::Elections;
use super::events::Events;
use super::faults::{FaultSpan, Faults, Kill};
use super::logs::Logs;
use super::message_ids::MessageIds;
use super::orders::Track;
use super::payments::Payments;
use super::silence::Silence;
use super::{OrderOf, Table, messages_of};
use crate::host::sort::SortCold;

/// The number of lines to read after the last step, because pipes race and faults may still end.
const SLACK: u64 = 100_000;
/// The number of lines to read after the last step, to find the next deliveries.
const NEIGHBOURS: u64 = 1_000;
/// The most ops per node to keep that are not steps.
const KEPT_A_NODE: usize = 64;

/// The most leaders to keep that began to lead after the first step.
const LEADERS_AFTER: usize = 2;

/// The evidence for a witness.
#[derive(Debug, Default)]
pub struct Evidence {
    /// All nodes, by the history's names.
    pub nodes: Vec<String>,
    /// The ops that matter, in the order of the file.
    pub seen: Vec<RelevantOp>,
    /// All faults that had begun.
    pub faults: Vec<FaultSpan>,
    /// The kills that belong to larger faults.
    pub kills: Vec<Kill>,
    /// Pieces of orders.
    pub tracks: Vec<Track>,
    /// The terms, logs, charges and copies in the witness.
    pub tables: Vec<Table>,
    /// A cause that is more likely than any fault, in words.
    pub suspicion: Option<String>,
    /// The typed steps of the witness.
    pub steps: TypedSteps,
}

/// An op that matters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelevantOp {
    /// Its line, counted from 0.
    pub index: u64,
    /// ns since the run began.
    pub time: u64,
    /// The node concerned, as a position in [`Evidence::nodes`]; `None` if it concerns all.
    pub node: Option<usize>,
    /// What happened.
    pub what: OpMeaning,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpMeaning {
    /// The node took a message for broadcast.
    Broadcast(u64),
    /// The node delivered a message.
    Deliver(u64),
    /// A client asked the node to broadcast a message, or got the reply. Reads have no message.
    Client(Option<u64>),
    /// The node claims a term.
    Leads(u64),
    /// A life begins: which.
    Starts(u32),
    /// A life ends: its status.
    Exits(String),
    /// The run is healed and drained.
    Drained,
    /// Any other op: its `f` and its object.
    Other(String),
}

/// Reads the evidence for `witness` from a history. To learn the types of its steps, this keeps the history in memory and judges it.
pub fn read(mut input: impl Read, witness: &Witness) -> Result<Evidence, HistoryError> {
    let mut history = Vec::new();
    let failed = |error| HistoryError { line: 1, offset: 0, what: ErrorKind::Io(error) };
    input.read_to_end(&mut history).map_err(failed)?;
    let typed = check_typed(|| Ok(history.as_slice()), &Options::default()).ok();
    let steps = typed.as_ref().and_then(|typed| typed.steps_of(witness)).cloned();
    read_typed(history.as_slice(), witness, steps.unwrap_or_default())
}

/// Reads the evidence for a witness with these typed steps.
pub(crate) fn read_typed(input: impl Read, witness: &Witness, steps: TypedSteps) -> Result<Evidence, HistoryError> {
    read_with_ids(input, witness, steps).map(|(evidence, _)| evidence)
}

/// The same, with the ids of its messages.
pub(crate) fn read_with_ids(
    input: impl Read,
    witness: &Witness,
    steps: TypedSteps,
) -> Result<(Evidence, MessageIds), HistoryError> {
    let mut reader = Reader::new(input);
    let mut reading = Reading::of(witness, &steps);
    while let Some(op) = reader.next()? {
        reading.has_own_requests = reader.header().is_some_and(|header| header.checker.is_some());
        if !reading.take(&op, reader.names()) {
            break;
        }
    }
    let nodes: Vec<String> = reader.names().iter().map(|(_, name)| name.to_owned()).collect();
    let tracks = reading.tracks.into_iter().filter(|track| track.items.iter().any(|item| item.named)).collect();
    let tables = [
        reading.elections.table(&steps.numbers(Subject::Term), &nodes),
        reading.logs.table(&steps.numbers(Subject::Entry), reader.names()),
        reading.payments.table(&steps.numbers(Subject::Charge)),
        reading.copies.table(&nodes),
    ];
    let tables = tables.into_iter().flatten().collect();
    let suspicion = reading.silence.cause();
    reading.seen.extend(reading.events.into_ops());
    reading.seen.sort_cold_by_key(|seen| seen.index);
    let (faults, kills) = reading.faults.into_all();
    let ids = MessageIds::new(steps.message_ids().clone(), reader.names().clone(), witness);
    Ok((Evidence { nodes, seen: reading.seen, faults, kills, tracks, tables, suspicion, steps }, ids))
}

impl Evidence {
    /// When the first of these messages was requested or broadcast, in ns; no earlier frame carried it. `None` if this is
    /// unknown for one of them.
    pub fn first(&self, messages: &BTreeSet<u64>) -> Option<u64> {
        let begun = |message: &u64| {
            let of =
                |what: &OpMeaning| matches!(what, OpMeaning::Broadcast(m) | OpMeaning::Client(Some(m)) if m == message);
            self.seen.iter().filter(|seen| of(&seen.what)).map(|seen| seen.time).min()
        };
        let begun: Option<Vec<u64>> = messages.iter().map(begun).collect();
        begun?.into_iter().min()
    }

    /// Steps without a visible cause, each as a node and a time: the delivery of a message that no node broadcast, or an exit
    /// without a fault. The last frame that arrived there may be the cause.
    pub fn unexplained(&self, witness: &Witness) -> Vec<(usize, u64)> {
        let broadcast = |message: u64| self.seen.iter().any(|seen| seen.what == OpMeaning::Broadcast(message));
        let steps = self.seen.iter().filter(|seen| witness.steps.iter().any(|step| step.index == seen.index));
        let puzzling = steps.filter(|seen| match &seen.what {
            OpMeaning::Deliver(message) => witness.shape == "creation" && !broadcast(*message),
            OpMeaning::Exits(_) => true,
            _ => false,
        });
        puzzling.filter_map(|seen| Some((seen.node?, seen.time))).collect()
    }
}

/// A node's action in a word or two: `vote n1`, `commit 3`.
fn deed(other: &Other) -> String {
    let part = |key: &str| match other.value.get(key)? {
        serde_json::Value::String(text) => Some(text.clone()),
        value => value.as_u64().map(|number| number.to_string()),
    };
    let object = ["for", "index", "leader"].iter().find_map(|key| part(key));
    object.map_or_else(|| other.f.clone(), |object| format!("{} {object}", other.f))
}

/// A reading that goes on.
struct Reading {
    messages: BTreeSet<u64>,
    steps: BTreeSet<u64>,
    /// By process: the line of its last step.
    last_steps: BTreeMap<String, u64>,
    /// The processes whose orders matter: those that deliver or broadcast in a step.
    orders: Vec<(String, OrderOf)>,
    tracks: Vec<Track>,
    /// The group of the witness. The orders leave out the messages of others.
    group: Option<std::sync::Arc<Group>>,
    seen: Vec<RelevantOp>,
    /// The number of ops kept for each node.
    kept: Vec<usize>,
    faults: Faults,
    events: Events,
    elections: Elections,
    logs: Logs,
    payments: Payments,
    copies: Copies,
    silence: Silence,
    /// Whether a description defines the requests. Then their names mean nothing.
    has_own_requests: bool,
}

impl Reading {
    fn of(witness: &Witness, typed: &TypedSteps) -> Self {
        let mut orders = Vec::new();
        for step in &witness.steps {
            let of = match typed.action(step.index) {
                Action::Broadcasts(_) => OrderOf::Broadcasts,
                Action::Delivers(_) => OrderOf::Deliveries,
                _ => continue,
            };
            if !orders.contains(&(step.process.clone(), of)) {
                orders.push((step.process.clone(), of));
            }
        }
        Self {
            messages: messages_of(witness),
            steps: witness.steps.iter().map(|step| step.index).collect(),
            last_steps: witness.steps.iter().map(|step| (step.process.clone(), step.index)).collect(),
            orders,
            tracks: Vec::new(),
            group: typed.details().group.clone(),
            seen: Vec::new(),
            kept: Vec::new(),
            faults: Faults::default(),
            events: Events::of(witness),
            elections: Elections::default(),
            logs: Logs::default(),
            payments: Payments::default(),
            copies: Copies::default(),
            silence: Silence::default(),
            has_own_requests: false,
        }
    }

    /// Records the next op. Returns whether to continue reading.
    fn take(&mut self, op: &Op, names: &Names) -> bool {
        let last = self.steps.last().copied().unwrap_or(0);
        let past = op.index > last;
        if matches!(op.process, Process::Client(_)) && !self.has_own_requests {
            self.silence.take(op);
        }
        // If reads have returned nothing yet, the rest of the run shows whether they ever do.
        if past && !self.silence.lasts() && !self.goes_on(op.index - last) {
            return false;
        }
        self.faults.take(op, names);
        match (&op.process, &op.event) {
            (Process::Nemesis, Event::Other(other)) => {
                self.start_anew(op, other, names);
                let drained = matches!(&*other.f, "drained" | "return") && self.steps.contains(&op.index);
                if drained {
                    self.see(op, None, OpMeaning::Drained);
                }
            }
            (Process::Node(node), Event::Deliver { message, pos }) if past => {
                self.track(*node, OrderOf::Deliveries, *message, *pos, names);
            }
            _ if past => {}
            (Process::Node(node), Event::Other(other)) if other.f == "event" && !self.steps.contains(&op.index) => {
                self.events.take(op, *node, other);
            }
            (Process::Node(node), event) => {
                if let Event::Other(other) = event
                    && self.steps.contains(&op.index)
                {
                    self.copies.take(*node, other);
                }
                self.note(*node, event);
                self.node_did(op, *node, event, names);
            }
            (Process::Client(_), Event::Other(other)) => {
                self.payments.asked(op.kind, other);
                if !self.steps.contains(&op.index) {
                    return true;
                }
                let number = |key: &str| other.value.get(key).and_then(serde_json::Value::as_u64);
                let node = other.value.get("node").and_then(|name| names.find(name.as_str()?));
                self.see(op, node.map(Node::at), OpMeaning::Client(number("charge")));
            }
            (_, Event::Request { node, message }) if self.steps.contains(&op.index) => {
                self.see(op, Some(node.at()), OpMeaning::Client(Some(*message)));
            }
            (_, Event::Read { node, .. } | Event::Write { node, .. } | Event::Cas { node, .. })
                if self.steps.contains(&op.index) =>
            {
                self.see(op, Some(node.at()), OpMeaning::Client(None));
            }
            _ => {}
        }
        true
    }

    /// If the process of a later step begins to join, the order of its predecessor does not matter.
    fn start_anew(&mut self, op: &Op, Other { f, value }: &Other, names: &Names) {
        let name = value["node"].as_str().filter(|_| f == "join" && op.kind == Kind::Invoke);
        let acts_later = |name: &&str| self.last_steps.get(*name).is_some_and(|last| *last > op.index);
        let Some(node) = name.filter(acts_later).and_then(|name| names.find(name)) else { return };
        for track in self.tracks.iter_mut().filter(|track| track.node == node.at()) {
            *track = Track::new(track.node, track.of);
        }
    }

    /// Whether the history may still have something interesting this many lines after the last step.
    fn goes_on(&self, lines: u64) -> bool {
        let hungry = lines <= NEIGHBOURS && self.tracks.iter().any(Track::wants_more);
        hungry || lines <= SLACK && self.faults.in_force()
    }

    /// Records the data for the tables.
    fn note(&mut self, node: Node, event: &Event) {
        match event {
            Event::Leader { term } => self.elections.leads(node, *term),
            Event::Other(other) => {
                self.elections.take(node, other);
                self.logs.take(node, other);
                self.payments.charged(node, other);
            }
            _ => {}
        }
    }

    fn node_did(&mut self, op: &Op, node: Node, event: &Event, names: &Names) {
        let what = match event {
            Event::Broadcast(message) => {
                self.track(node, OrderOf::Broadcasts, *message, None, names);
                OpMeaning::Broadcast(*message)
            }
            Event::Deliver { message, pos } => {
                self.track(node, OrderOf::Deliveries, *message, *pos, names);
                OpMeaning::Deliver(*message)
            }
            Event::Start { incarnation } => OpMeaning::Starts(*incarnation),
            Event::Leader { term } => OpMeaning::Leads(*term),
            Event::Other(other) if other.f == "exit" => {
                OpMeaning::Exits(other.value.get("status").and_then(|s| s.as_str()).unwrap_or_default().to_owned())
            }
            // It is not tracked: with snapshots and replays, a node's nth delivery is not the nth entry.
            Event::Other(other) if other.f == "deliver" => match other.value["message"].as_u64() {
                Some(message) => OpMeaning::Deliver(message),
                None => OpMeaning::Other(format!("index {}", other.value["index"])),
            },
            Event::Other(other) => OpMeaning::Other(deed(other)),
            // Only clients send requests.
            Event::Request { .. } | Event::Unavailable { .. } => return,
            Event::Read { .. } | Event::Write { .. } | Event::Cas { .. } => return,
        };
        let concerns = match &what {
            OpMeaning::Broadcast(message) | OpMeaning::Deliver(message) => self.messages.contains(message),
            OpMeaning::Starts(_) | OpMeaning::Exits(_) => true,
            OpMeaning::Leads(_) => self.wants_leader(op.index),
            _ => false,
        };
        if concerns || self.steps.contains(&op.index) {
            self.see(op, Some(node.at()), what);
        }
    }

    /// Of the leaders that are no steps only a few matter: who led at the first step, and who followed.
    fn wants_leader(&mut self, index: u64) -> bool {
        let first = self.steps.first().copied().unwrap_or(0);
        let is_bystander =
            |seen: &RelevantOp| matches!(seen.what, OpMeaning::Leads(_)) && !self.steps.contains(&seen.index);
        if index < first {
            self.seen.retain(|seen| !is_bystander(seen));
        }
        self.seen.iter().filter(|seen| is_bystander(seen) && seen.index > first).count() < LEADERS_AFTER
    }

    fn see(&mut self, op: &Op, node: Option<usize>, what: OpMeaning) {
        let at = node.unwrap_or(0);
        if at >= self.kept.len() {
            self.kept.resize(at + 1, 0);
        }
        if self.kept[at] < KEPT_A_NODE || self.steps.contains(&op.index) {
            self.kept[at] += 1;
            self.seen.push(RelevantOp { index: op.index, time: op.time, node, what });
        }
    }

    fn track(&mut self, node: Node, of: OrderOf, message: u64, position: Option<NonZeroU32>, names: &Names) {
        if self.group.as_ref().is_some_and(|group| group.messages.binary_search(&message).is_err()) {
            return;
        }

        let asked = |(name, kind): &(String, OrderOf)| *kind == of && name == names.name(node);
        if let Some(at) = self.orders.iter().position(asked) {
            self.orders.remove(at);
            self.tracks.push(Track::new(node.at(), of));
        }
        if let Some(track) = self.tracks.iter_mut().find(|track| track.node == node.at() && track.of == of) {
            track.take(message, position, &self.messages);
        }
    }
}
