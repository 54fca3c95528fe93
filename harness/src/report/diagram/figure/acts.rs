//! What nodes and clients did in a short run, from its history.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use serde_json::Value;
use temblor_checkers::op::{Event, Kind, Message, NULL, Names, Node, Op, Other, Process};
use temblor_checkers::reader::{HistoryError, Reader};
use temblor_checkers::status::ProcessStatus;
use temblor_checkers::verdict::Bar;

use super::super::Sort;
use super::super::elections::Elections;
use super::super::faults::Faults;
use super::super::payments::Payments;
use super::super::probes::Probes;
use crate::host::sort::SortCold;
use crate::host::text::clipped;
use crate::store::roster::Roster;

/// A run with more acts is too long to be drawn as a whole.
const ACTS_MAX: usize = 40;
/// A value's width in columns.
const VALUE_MAX: usize = 24;

/// What happened in a run.
#[derive(Default)]
pub struct Acts {
    /// The nodes, in the order of the history's first line.
    pub nodes: Vec<String>,
    /// Their roles, and which of them are spares.
    pub roster: Roster,
    /// The nodes that only send.
    publishers: Vec<usize>,
    /// In the order of the history.
    pub all: Vec<Act>,
    /// Operations on registers.
    pub bars: Vec<Bar>,
    pub faults: Faults,
    pub elections: Elections,
    pub payments: Payments,
    pub probes: Probes,
    /// The registers that were written.
    pub registers: BTreeSet<u32>,
    /// The broadcasts that clients asked for: a node reports them a little later, or never.
    requested: BTreeMap<Message, Act>,
    /// How far each node has delivered or charged, if that is numbered: after a restart it begins anew.
    positions: BTreeMap<usize, u64>,
    /// The nodes that lead.
    leaders: Vec<usize>,
    /// The end of the judgement: its line in the history and the time, ns.
    pub drained: Option<(u64, u64)>,
}

/// One act.
#[derive(Debug)]
pub struct Act {
    /// Its line in the history, from 0.
    pub index: u64,
    /// ns since the run began.
    pub time: u64,
    /// Where.
    pub node: usize,
    /// Its kind.
    pub what: ActKind,
    /// What its note adds; usually empty.
    pub more: String,
}

/// The kinds of acts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActKind {
    /// The node broadcasts a message.
    Broadcasts(Message),
    /// It delivers one.
    Delivers(Message),
    /// It leads this term.
    Leads(u64),
    /// It led, and has heard of this later term.
    StepsDown(u64),
    /// It has waited for a leader in vain.
    TimesOut,
    /// It charges a card.
    Charges,
    /// It crashes; by itself, if there is a status.
    Crashes(String),
    /// It starts again.
    Recovers,
    /// A client asks it for something, in words.
    Asked(String),
    /// The client gets its reply: in words, after the request and, if the request isn't drawn, alone.
    Replied(String, String),
    /// The client gives up.
    Silent(String),
}

impl Act {
    /// Whether it is a broadcast, and not a later one.
    pub fn is_broadcast_by(&self, time: u64) -> bool {
        matches!(self.what, ActKind::Broadcasts(_)) && self.time <= time
    }
}

impl ActKind {
    /// Whether this is a broadcast, and `other` its delivery.
    pub fn is_delivered_by(&self, other: &ActKind) -> bool {
        matches!((self, other), (Self::Broadcasts(own), Self::Delivers(message)) if message == own)
    }

    /// Whether a message can have caused this.
    pub fn is_caused(&self) -> bool {
        let by_itself = matches!(self, Self::Broadcasts(_) | Self::TimesOut | Self::Crashes(_) | Self::Recovers);
        !by_itself && !matches!(self, Self::Asked(_) | Self::Silent(_))
    }

    /// Its mark.
    pub fn sort(&self) -> Sort {
        match self {
            Self::Broadcasts(_) => Sort::Broadcast,
            Self::Delivers(_) => Sort::Delivery,
            Self::Leads(_) => Sort::Leader,
            Self::StepsDown(_) | Self::TimesOut | Self::Charges => Sort::Other,
            Self::Crashes(_) => Sort::End,
            Self::Recovers => Sort::Start,
            Self::Asked(_) | Self::Replied(..) | Self::Silent(_) => Sort::Client,
        }
    }

    /// A word beside the mark.
    pub fn label(&self) -> String {
        match self {
            Self::Broadcasts(message) | Self::Delivers(message) => format!("m{message}"),
            Self::Leads(term) => format!("term {term}"),
            _ => String::new(),
        }
    }

    /// The whole in words, of the node `name`.
    pub fn note(&self, name: &str) -> String {
        match self {
            Self::Broadcasts(message) => format!("{name} broadcasts m{message}"),
            Self::Delivers(message) => format!("{name} delivers m{message}"),
            Self::Leads(term) => format!("{name} leads term {term}"),
            Self::StepsDown(term) => format!("{name} learns of term {term} and steps down"),
            Self::TimesOut => format!("timeout: {name} hears no leader"),
            Self::Charges => format!("{name} charges the card"),
            Self::Crashes(status) if status.is_empty() => format!("{name} crashes"),
            Self::Crashes(status) if ProcessStatus::parse(status).is_success() => format!("{name} exits"),
            Self::Crashes(status) => format!("{name} crashes: {status}"),
            Self::Recovers => format!("{name} starts again"),
            Self::Asked(note) | Self::Replied(note, _) | Self::Silent(note) => note.clone(),
        }
    }
}

/// Reads the acts of a run; `None` if there are too many.
pub fn read(input: impl Read) -> Result<Option<Acts>, HistoryError> {
    let (mut reader, mut acts) = (Reader::new(input), Acts::default());
    while let Some(op) = reader.next()? {
        let op = op.without_index();
        if let (Process::Nemesis, Event::Other(other)) = (op.process, &op.event) {
            acts.note_publishers(&other.value, reader.names());
        }
        if matches!(&op.event, Event::Other(other) if other.f == "drained") {
            acts.drained = Some((op.index, op.time));
            break;
        }
        // The names of a description's own requests say nothing about them.
        if !matches!(op.process, Process::Client(_)) || reader.header().is_none_or(|header| header.checker.is_none()) {
            acts.take(&op, reader.names());
        }
        if acts.all.len() > ACTS_MAX {
            return Ok(None);
        }
    }
    // Some algorithms don't report what their nodes broadcast.
    if !acts.all.iter().any(|act| matches!(act.what, ActKind::Broadcasts(_))) {
        acts.all.extend(std::mem::take(&mut acts.requested).into_values());
        acts.all.sort_cold_by_key(|act| act.index);
    }
    acts.nodes = reader.names().iter().map(|(_, name)| name.to_owned()).collect();
    acts.roster = reader.header().map(Roster::of).unwrap_or_default();
    Ok(Some(acts))
}

impl Acts {
    /// Whether nodes broadcast or deliver at all; for objects they only exchange updates.
    pub fn is_about_messages(&self) -> bool {
        self.all.iter().any(|act| matches!(act.what, ActKind::Broadcasts(_) | ActKind::Delivers(_)))
    }

    /// `(1,n2)`: a timestamp with the node that gave it.
    pub fn stamp(&self, (time, node): (u64, usize)) -> String {
        format!("({time},{})", self.nodes[node])
    }

    /// Whether a node did this.
    pub fn is_at(&self, node: usize, what: &ActKind) -> bool {
        self.all.iter().any(|act| (act.node, &act.what) == (node, what))
    }

    /// Whether a node serves, and is not a spare that never joined.
    fn is_replica(&self, node: usize) -> bool {
        let has_joined = || self.faults.all().iter().any(|fault| fault.f == "join" && fault.node == Some(node));
        self.roster.nodes.get(node).is_none_or(|entry| !entry.is_backend && (!entry.is_out() || has_joined()))
    }

    /// Whether a node owes deliveries.
    pub fn is_receiver(&self, node: usize) -> bool {
        self.is_replica(node) && !self.publishers.contains(&node)
    }

    /// Notes the publishers. The first line shows those of logs, and `drained` those with adapters.
    fn note_publishers(&mut self, value: &Value, names: &Names) {
        let logging_receivers = value["guarantees"]["logs"]["deliver"].as_array();
        let senders = value["senders_only"].as_array();
        for (node, name) in names.iter() {
            let lacks_pattern = logging_receivers.is_some_and(|nodes| nodes.iter().all(|other| other != name));
            if lacks_pattern || senders.is_some_and(|nodes| nodes.iter().any(|other| other == name)) {
                self.publishers.push(node.at());
            }
        }
    }

    /// Whether a node runs in the end.
    pub fn is_up(&self, node: usize) -> bool {
        let lives = self.all.iter().rev().filter(|act| act.node == node);
        !lives.take_while(|act| act.what != ActKind::Recovers).any(|act| matches!(act.what, ActKind::Crashes(_)))
    }

    fn take(&mut self, op: &Op, names: &Names) {
        if self.probes.have(op) || self.is_repeated(op) {
            return;
        }
        self.faults.take(op, names);
        let done = match (&op.process, &op.event) {
            (Process::Node(node), event) => self.by_node(*node, event).map(|what| (node.at(), what)),
            (Process::Client(client), event) => {
                self.bar(*client, op, names);
                self.by_client(op, event, names)
            }
            (Process::Nemesis, _) => None,
        };
        let Some((node, what)) = done else { return };
        let latest = self.all.iter().rev().find(|act| act.node == node);
        if matches!(&what, ActKind::Replied(note, alone) if note == alone) && latest.is_some_and(|act| act.what == what)
        {
            // Nodes are read until they agree, which is one story.
            return;
        }
        let asked = if let ActKind::Broadcasts(message) = &what { self.requested.get(message) } else { None };
        let time = asked.map_or(op.time, |act| act.time);
        self.all.push(Act { index: op.index, time, node, what, more: String::new() });
    }

    /// Whether a node that came back reports again what it had delivered or charged before.
    fn is_repeated(&mut self, op: &Op) -> bool {
        let Process::Node(node) = op.process else { return false };
        let position = match &op.event {
            Event::Deliver { pos: Some(pos), .. } => u64::from(pos.get()),
            Event::Other(other) if other.f == "charged" => other.value["pos"].as_u64().unwrap_or(u64::MAX),
            _ => return false,
        };
        let known = self.positions.entry(node.at()).or_default();
        let is_repeated = position <= *known;
        *known = position.max(*known);
        is_repeated
    }

    fn by_node(&mut self, node: Node, event: &Event) -> Option<ActKind> {
        Some(match event {
            Event::Broadcast(message) => ActKind::Broadcasts(*message),
            Event::Deliver { message, .. } => ActKind::Delivers(*message),
            Event::Start { incarnation: 2.. } => ActKind::Recovers,
            Event::Leader { term } => {
                self.elections.leads(node, *term);
                self.leaders.push(node.at());
                ActKind::Leads(*term)
            }
            Event::Other(other) => {
                self.elections.take(node, other);
                self.payments.charged(node, other);
                match other.f.as_str() {
                    "exit" => {
                        self.leaders.retain(|leader| *leader != node.at());
                        let status = other.value["status"].as_str().unwrap_or_default();
                        ActKind::Crashes(if ProcessStatus::parse(status) == ProcessStatus::KILLED {
                            String::new()
                        } else {
                            status.to_owned()
                        })
                    }
                    "process-exit" => {
                        self.leaders.retain(|leader| *leader != node.at() || other.value["steps_down"] != true);
                        return None;
                    }
                    "charged" => ActKind::Charges,
                    "term" if self.leaders.contains(&node.at()) => {
                        self.leaders.retain(|leader| *leader != node.at());
                        ActKind::StepsDown(other.value["term"].as_u64()?)
                    }
                    _ => return None,
                }
            }
            _ => return None,
        })
    }

    fn by_client(&mut self, op: &Op, event: &Event, names: &Names) -> Option<(usize, ActKind)> {
        let replied = |node: &Node, done: &str, alone: String| (node.at(), ActKind::Replied(done.to_owned(), alone));
        Some(match (event, op.kind) {
            (Event::Request { node, message }, Kind::Invoke) => {
                let (what, more) = (ActKind::Broadcasts(*message), String::new());
                let act = Act { index: op.index, time: op.time, node: node.at(), what, more };
                self.requested.insert(*message, act);
                return None;
            }
            (Event::Request { node, message }, Kind::Fail) => {
                self.requested.remove(message);
                let why = if self.is_up(node.at()) { "refuses" } else { "is down, and can't take" };
                (node.at(), ActKind::Silent(format!("{} {why} m{message}", names.name(*node))))
            }
            (Event::Read { node, .. }, Kind::Invoke) => (node.at(), ActKind::Asked("a client reads".to_owned())),
            (Event::Read { node, value, .. }, Kind::Ok) => {
                let value = value_of(*value);
                replied(node, &format!("the read returns {value}"), format!("a client reads {value}"))
            }
            (Event::Write { node, key, value }, Kind::Invoke) => {
                self.registers.insert(*key);
                (node.at(), ActKind::Asked(format!("a client writes {}", value_of(*value))))
            }
            (Event::Write { node, value, .. }, Kind::Ok) => {
                let value = value_of(*value);
                replied(node, &format!("the write of {value} is done"), format!("a client writes {value}"))
            }
            (Event::Cas { node, from, to, .. }, Kind::Ok) => {
                let note = format!("a client changes {} to {}", value_of(*from), value_of(*to));
                replied(node, &note, note.clone())
            }
            (Event::Other(other), kind) => {
                self.payments.asked(kind, other);
                let node = names.find(other.value.get("node")?.as_str()?)?.at();
                (node, of_object(kind, other)?)
            }
            _ => return None,
        })
    }

    /// An operation on a register lasts from its request to its reply.
    fn bar(&mut self, client: u32, op: &Op, names: &Names) {
        let (node, what) = match &op.event {
            Event::Read { node, value, .. } if op.kind == Kind::Ok => (node, format!("read {}", value_of(*value))),
            Event::Read { node, .. } => (node, "read".to_owned()),
            Event::Write { node, value, .. } => (node, format!("write {}", value_of(*value))),
            Event::Cas { node, from, to, .. } => (node, format!("cas {} to {}", value_of(*from), value_of(*to))),
            _ => return,
        };
        if op.kind == Kind::Invoke {
            let (node, lines) = (names.name(*node).to_owned(), vec![op.index]);
            self.bars.push(Bar { client, node, what, begin_ns: op.time, end_ns: None, lines, is_wrong: false });
            return;
        }
        let open = self.bars.iter_mut().find(|bar| bar.client == client && bar.end_ns.is_none());
        if let (Kind::Ok | Kind::Fail, Some(bar)) = (op.kind, open) {
            (bar.what, bar.end_ns) = (what, Some(op.time));
            bar.lines.push(op.index);
        }
    }
}

/// Requests to the payment service, to sets and to counters.
fn of_object(kind: Kind, Other { f, value }: &Other) -> Option<ActKind> {
    let text = |key: &str| value.get(key).map(|value| clipped(&value.to_string(), VALUE_MAX)).unwrap_or_default();
    let at_once = |note: String| ActKind::Replied(note.clone(), note);
    let charged = |how: &str| {
        let note = format!("the shop learns that charge {} {how}", text("charge"));
        ActKind::Replied(note.clone(), note)
    };
    Some(match (f.as_str(), kind) {
        ("charge", Kind::Invoke) => ActKind::Asked(format!("the shop calls: charge {}", text("charge"))),
        ("charge", Kind::Ok) => charged("succeeded"),
        ("charge", Kind::Fail) => charged("failed"),
        ("charge", Kind::Info) => ActKind::Silent(format!("the shop gives up: did charge {} succeed?", text("charge"))),
        ("add", Kind::Ok) if value.get("delta").is_some() => at_once(format!("a client adds {}", text("delta"))),
        ("add", Kind::Ok) => at_once(format!("a client adds {}", text("element"))),
        ("read", Kind::Ok) => at_once(format!("a client reads {}", text("value"))),
        _ => return None,
    })
}

/// What a register holds.
fn value_of(value: u64) -> String {
    if value == NULL { "nothing".to_owned() } else { value.to_string() }
}
