//! Reads what the nodes and clients of a short run did, such as deliveries, crashes and replies. Each is an [`Act`],
//! and gets a row in the diagram of the whole run.
//!
//! The reading ends at the `drained` op. Nodes are positions in [`Acts::nodes`]. Charges belong to the payment
//! workload, in which a shop asks a service to charge a card.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use serde_json::Value;
use temblor_checkers::op::{Event, Kind, Message, NULL, Names, Node, Op, Other, Process};
use temblor_checkers::reader::{HistoryError, Reader};
use temblor_checkers::status::ProcessStatus;
use temblor_checkers::verdict::Bar;

use super::super::MarkKind;
use super::super::elections::Elections;
use super::super::faults::Faults;
use super::super::payments::Payments;
use super::super::probes::Probes;
use crate::host::text::clipped;
use crate::store::roster::Roster;

/// A run with more acts is too long to be drawn as a whole.
const ACTS_MAX: usize = 40;
/// A value's width in columns.
const VALUE_MAX: usize = 24;

/// What happened in a run.
#[derive(Default)]
pub(super) struct Acts {
    /// The nodes, in the order of the history's first line.
    pub nodes: Vec<String>,
    /// The role of each node, and when it was a member.
    pub roster: Roster,
    /// The nodes that only send.
    publishers: Vec<usize>,
    /// The acts, in the order of the history.
    pub all: Vec<Act>,
    /// The clients' operations on registers, each from its request to its reply.
    pub operations: Vec<Bar>,
    pub faults: Faults,
    /// The terms and votes, for a table below the figure.
    pub elections: Elections,
    /// The charges, for another table.
    pub payments: Payments,
    /// The requests by which temblor itself probes the system. Their ops are left out.
    pub probes: Probes,
    /// The registers that were written.
    pub registers: BTreeSet<u32>,
    /// The broadcasts that clients asked for: a node reports them a little later, or never.
    requested_broadcasts: BTreeMap<Message, Act>,
    /// The highest position at which each node has delivered a message or charged a card. A node that restarts reports
    /// the earlier ones again.
    highest_positions: BTreeMap<usize, u64>,
    /// The nodes that lead.
    leaders: Vec<usize>,
    /// The `drained` op: its line in the history and its time, in ns.
    pub drained: Option<(u64, u64)>,
}

/// Something that a node or a client did, such as a delivery or a request.
#[derive(Debug)]
pub(super) struct Act {
    /// The line in the history, from 0.
    pub index: u64,
    /// ns since the run began.
    pub time: u64,
    /// The node that acted, or that a client talked to.
    pub node: usize,
    pub what: ActKind,
    /// Text to append to the act's note, such as a timestamp; usually empty.
    pub note_suffix: String,
}

/// The kinds of acts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ActKind {
    /// The node broadcasts a message.
    Broadcasts(Message),
    /// The node delivers a message.
    Delivers(Message),
    /// The node leads this term.
    Leads(u64),
    /// The node led, and has learnt of this later term.
    StepsDown(u64),
    /// The node has waited for a leader in vain.
    TimesOut,
    /// The node charges a card.
    Charges,
    /// The node exits with this status, which is empty if it was killed.
    Crashes(String),
    /// The node starts again.
    Recovers,
    /// A client sends the node a request, in words.
    Requested(String),
    /// The client gets its reply. The first text follows a drawn request; the second stands alone.
    Replied(String, String),
    /// The client is refused, or gives up.
    Unanswered(String),
}

impl Act {
    /// Whether this is a broadcast at `time` or earlier.
    pub(crate) fn is_broadcast_by(&self, time: u64) -> bool {
        matches!(self.what, ActKind::Broadcasts(_)) && self.time <= time
    }
}

impl ActKind {
    /// A reply that reads the same whether or not its request is drawn.
    fn plain_reply(note: String) -> Self {
        Self::Replied(note.clone(), note)
    }

    /// Whether this is a broadcast, and `other` its delivery.
    pub(crate) fn is_delivered_by(&self, other: &ActKind) -> bool {
        matches!((self, other), (Self::Broadcasts(own), Self::Delivers(message)) if message == own)
    }

    /// Whether a message can have caused this.
    pub(crate) fn can_be_caused_by_message(&self) -> bool {
        matches!(self, Self::Delivers(_) | Self::Leads(_) | Self::StepsDown(_) | Self::Charges | Self::Replied(..))
    }

    /// The symbol that marks the act in the drawing.
    pub(crate) fn mark_kind(&self) -> MarkKind {
        match self {
            Self::Broadcasts(_) => MarkKind::Broadcast,
            Self::Delivers(_) => MarkKind::Delivery,
            Self::Leads(_) => MarkKind::Leader,
            Self::StepsDown(_) | Self::TimesOut | Self::Charges => MarkKind::Other,
            Self::Crashes(_) => MarkKind::End,
            Self::Recovers => MarkKind::Start,
            Self::Requested(_) | Self::Replied(..) | Self::Unanswered(_) => MarkKind::Client,
        }
    }

    /// A word beside the mark.
    pub(super) fn label(&self) -> String {
        match self {
            Self::Broadcasts(message) | Self::Delivers(message) => format!("m{message}"),
            Self::Leads(term) => format!("term {term}"),
            _ => String::new(),
        }
    }

    /// The act in words, for the node `name`.
    pub(crate) fn note(&self, name: &str) -> String {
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
            Self::Requested(note) | Self::Replied(note, _) | Self::Unanswered(note) => note.clone(),
        }
    }
}

/// Reads the acts of a run; `None` if there are too many.
pub(super) fn read(input: impl Read) -> Result<Option<Acts>, HistoryError> {
    let mut reader = Reader::new(input);
    let mut acts = Acts::default();
    while let Some(op) = reader.next()? {
        let op = op.without_index();
        if let (Process::Nemesis, Event::Other(other)) = (op.process, &op.event) {
            acts.record_publishers(&other.value, reader.names());
        }
        if matches!(&op.event, Event::Other(other) if other.f == "drained") {
            acts.drained = Some((op.index, op.time));
            break;
        }
        // With a custom checker the user defines the requests, so their names mean nothing here, and they are skipped.
        if !matches!(op.process, Process::Client(_)) || reader.header().is_none_or(|header| header.checker.is_none()) {
            acts.record(&op, reader.names());
        }
        if acts.all.len() > ACTS_MAX {
            return Ok(None);
        }
    }
    // Some algorithms don't report what their nodes broadcast. The clients' requests stand in for that.
    if !acts.all.iter().any(|act| matches!(act.what, ActKind::Broadcasts(_))) {
        acts.all.extend(std::mem::take(&mut acts.requested_broadcasts).into_values());
        acts.all.sort_by_key(|act| act.index);
    }

    acts.nodes = reader.names().iter().map(|(_, name)| name.to_owned()).collect();
    acts.roster = reader.header().map(Roster::of).unwrap_or_default();
    Ok(Some(acts))
}

impl Acts {
    /// Whether nodes broadcast or deliver at all; for objects they only exchange updates.
    pub(crate) fn is_about_messages(&self) -> bool {
        self.all.iter().any(|act| matches!(act.what, ActKind::Broadcasts(_) | ActKind::Delivers(_)))
    }

    /// `(1,n2)`: a timestamp with the node that gave it.
    pub(crate) fn stamp(&self, (time, node): (u64, usize)) -> String {
        format!("({time},{})", self.nodes[node])
    }

    /// Whether a node did this.
    pub(crate) fn has_done(&self, node: usize, what: &ActKind) -> bool {
        self.all.iter().any(|act| (act.node, &act.what) == (node, what))
    }

    /// Whether a node serves clients, and is not a spare that never joined.
    fn is_replica(&self, node: usize) -> bool {
        let has_joined = || self.faults.all().iter().any(|fault| fault.f == "join" && fault.node == Some(node));
        self.roster.nodes.get(node).is_none_or(|entry| !entry.is_backend && (!entry.is_out() || has_joined()))
    }

    /// Whether a node owes deliveries.
    pub(crate) fn is_receiver(&self, node: usize) -> bool {
        self.is_replica(node) && !self.publishers.contains(&node)
    }

    /// Records the nodes that only send: those that the header gives no log pattern for deliveries, and those that the
    /// `drained` op lists.
    fn record_publishers(&mut self, value: &Value, names: &Names) {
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
    pub(crate) fn is_up(&self, node: usize) -> bool {
        let latest_first = self.all.iter().rev().filter(|act| act.node == node);
        let mut since_restart = latest_first.take_while(|act| act.what != ActKind::Recovers);
        !since_restart.any(|act| matches!(act.what, ActKind::Crashes(_)))
    }

    /// Adds the act of an op, if it has one.
    fn record(&mut self, op: &Op, names: &Names) {
        if self.probes.observe(op) || self.is_repeated(op) {
            return;
        }
        self.faults.record(op, names);

        let node_and_act = match (&op.process, &op.event) {
            (Process::Node(node), event) => self.node_act(*node, event).map(|what| (node.at(), what)),
            (Process::Client(client), event) => {
                self.update_operations(*client, op, names);
                self.client_act(op, event, names)
            }
            (Process::Nemesis, _) => None,
        };
        let Some((node, what)) = node_and_act else { return };

        // The final reads are repeated until the nodes agree, so the same reply in a row is drawn only once.
        let latest = self.all.iter().rev().find(|act| act.node == node);
        if matches!(&what, ActKind::Replied(note, alone) if note == alone) && latest.is_some_and(|act| act.what == what)
        {
            return;
        }
        // A broadcast is drawn at the time of its request.
        let asked =
            if let ActKind::Broadcasts(message) = &what { self.requested_broadcasts.get(message) } else { None };
        let time = asked.map_or(op.time, |act| act.time);
        self.all.push(Act { index: op.index, time, node, what, note_suffix: String::new() });
    }

    /// Whether a node that came back reports again what it had delivered or charged before.
    fn is_repeated(&mut self, op: &Op) -> bool {
        let Process::Node(node) = op.process else { return false };
        let position = match &op.event {
            Event::Deliver { pos: Some(pos), .. } => u64::from(pos.get()),
            Event::Other(other) if other.f == "charged" => other.value["pos"].as_u64().unwrap_or(u64::MAX),
            _ => return false,
        };

        let highest = self.highest_positions.entry(node.at()).or_default();
        let is_repeated = position <= *highest;
        *highest = position.max(*highest);
        is_repeated
    }

    fn node_act(&mut self, node: Node, event: &Event) -> Option<ActKind> {
        Some(match event {
            Event::Broadcast(message) => ActKind::Broadcasts(*message),
            Event::Deliver { message, .. } => ActKind::Delivers(*message),
            Event::Start { incarnation: 2.. } => ActKind::Recovers,
            Event::Leader { term } => {
                self.elections.record_leader(node, *term);
                self.leaders.push(node.at());
                ActKind::Leads(*term)
            }
            Event::Other(other) => self.other_node_act(node, other)?,
            _ => return None,
        })
    }

    /// The act for a node's op that the history's reader has no type for.
    fn other_node_act(&mut self, node: Node, op: &Other) -> Option<ActKind> {
        self.elections.record(node, op);
        self.payments.record_ledger_entry(node, op);

        match op.f.as_str() {
            "exit" => {
                self.remove_leader(node);
                let status = op.value["status"].as_str().unwrap_or_default();
                let was_killed = ProcessStatus::parse(status) == ProcessStatus::KILLED;
                Some(ActKind::Crashes(if was_killed { String::new() } else { status.to_owned() }))
            }
            // One process of the node has exited. `steps_down` means that it was the one that claimed to lead.
            "process-exit" if op.value["steps_down"] == true => {
                self.remove_leader(node);
                None
            }
            "charged" => Some(ActKind::Charges),
            "term" if self.leaders.contains(&node.at()) => {
                self.remove_leader(node);
                op.value["term"].as_u64().map(ActKind::StepsDown)
            }
            _ => None,
        }
    }

    fn remove_leader(&mut self, node: Node) {
        self.leaders.retain(|leader| *leader != node.at());
    }

    /// The act for a client's op, with the node that the client talked to.
    fn client_act(&mut self, op: &Op, event: &Event, names: &Names) -> Option<(usize, ActKind)> {
        Some(match (event, op.kind) {
            (Event::Request { node, message }, Kind::Invoke) => {
                let what = ActKind::Broadcasts(*message);
                let act = Act { index: op.index, time: op.time, node: node.at(), what, note_suffix: String::new() };
                self.requested_broadcasts.insert(*message, act);
                return None;
            }
            (Event::Request { node, message }, Kind::Fail) => {
                self.requested_broadcasts.remove(message);
                let why = if self.is_up(node.at()) { "refuses" } else { "is down, and can't take" };
                (node.at(), ActKind::Unanswered(format!("{} {why} m{message}", names.name(*node))))
            }
            (Event::Read { node, .. }, Kind::Invoke) => (node.at(), ActKind::Requested("a client reads".to_owned())),
            (Event::Read { node, value, .. }, Kind::Ok) => {
                let value = value_of(*value);
                (node.at(), ActKind::Replied(format!("the read returns {value}"), format!("a client reads {value}")))
            }
            (Event::Write { node, key, value }, Kind::Invoke) => {
                self.registers.insert(*key);
                (node.at(), ActKind::Requested(format!("a client writes {}", value_of(*value))))
            }
            (Event::Write { node, value, .. }, Kind::Ok) => {
                let value = value_of(*value);
                (
                    node.at(),
                    ActKind::Replied(format!("the write of {value} is done"), format!("a client writes {value}")),
                )
            }
            (Event::Cas { node, from, to, .. }, Kind::Ok) => {
                let note = format!("a client changes {} to {}", value_of(*from), value_of(*to));
                (node.at(), ActKind::plain_reply(note))
            }
            (Event::Other(other), kind) => {
                self.payments.record_request(kind, other);
                let node = names.find(other.value.get("node")?.as_str()?)?.at();
                (node, object_act(kind, other)?)
            }
            _ => return None,
        })
    }

    /// Opens or closes the interval of an operation on a register, from its request to its reply.
    fn update_operations(&mut self, client: u32, op: &Op, names: &Names) {
        let (node, what) = match &op.event {
            Event::Read { node, value, .. } if op.kind == Kind::Ok => (node, format!("read {}", value_of(*value))),
            Event::Read { node, .. } => (node, "read".to_owned()),
            Event::Write { node, value, .. } => (node, format!("write {}", value_of(*value))),
            Event::Cas { node, from, to, .. } => (node, format!("cas {} to {}", value_of(*from), value_of(*to))),
            _ => return,
        };

        if op.kind == Kind::Invoke {
            let node = names.name(*node).to_owned();
            let lines = vec![op.index];
            self.operations.push(Bar { client, node, what, begin_ns: op.time, end_ns: None, lines, is_wrong: false });
            return;
        }
        // After an `info` the bar stays open, because the operation may still take effect.
        let open =
            self.operations.iter_mut().find(|operation| operation.client == client && operation.end_ns.is_none());
        if let (Kind::Ok | Kind::Fail, Some(operation)) = (op.kind, open) {
            operation.what = what;
            operation.end_ns = Some(op.time);
            operation.lines.push(op.index);
        }
    }
}

/// The act for a request to the payment service, a set or a counter.
fn object_act(kind: Kind, Other { f, value }: &Other) -> Option<ActKind> {
    let text = |key: &str| value.get(key).map(|value| clipped(&value.to_string(), VALUE_MAX)).unwrap_or_default();
    let charged = |how: &str| ActKind::plain_reply(format!("the shop learns that charge {} {how}", text("charge")));

    Some(match (f.as_str(), kind) {
        ("charge", Kind::Invoke) => ActKind::Requested(format!("the shop calls: charge {}", text("charge"))),
        ("charge", Kind::Ok) => charged("succeeded"),
        ("charge", Kind::Fail) => charged("failed"),
        ("charge", Kind::Info) => {
            ActKind::Unanswered(format!("the shop gives up: did charge {} succeed?", text("charge")))
        }
        ("add", Kind::Ok) if value.get("delta").is_some() => {
            ActKind::plain_reply(format!("a client adds {}", text("delta")))
        }
        ("add", Kind::Ok) => ActKind::plain_reply(format!("a client adds {}", text("element"))),
        ("read", Kind::Ok) => ActKind::plain_reply(format!("a client reads {}", text("value"))),
        _ => return None,
    })
}

/// What a register holds.
fn value_of(value: u64) -> String {
    if value == NULL { "nothing".to_owned() } else { value.to_string() }
}
