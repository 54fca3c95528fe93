//! Reads a history a second time, to collect the *evidence* that the diagram of a violation needs.
//!
//! The verdict has only a *witness*: the few ops, called *steps*, that prove the violation. The diagram also shows
//! other ops with the same messages, the starts and exits of nodes, the faults, and *tracks*: the parts of a node's
//! order of broadcasts or deliveries around those messages. temblor only reads and keeps all that if somebody asks.
//!
//! The reading ends at the last step, or a little later, when the faults at that moment have ended. *Typed steps* are
//! the steps as data, where the witness has them as text.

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

/// The most lines to read after the last step, to find the ends of the faults that are still in force.
const SLACK: u64 = 100_000;
/// The number of lines to read after the last step, to find the next deliveries.
const NEIGHBOURS: u64 = 1_000;
/// The most ops per node to keep that are not steps.
const KEPT_PER_NODE: usize = 64;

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
    /// The kills that are part of another fault, such as a crash loop.
    pub kills: Vec<Kill>,
    /// The relevant parts of the nodes' orders.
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
    /// The op's line, counted from 0.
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
    /// A client's request to the node, or its reply, with the number of the message or payment charge if it has one.
    Client(Option<u64>),
    /// The node claims a term.
    Leads(u64),
    /// The node starts, with this incarnation number.
    Starts(u32),
    /// The node exits, with this status.
    Exits(String),
    /// All faults have healed, and the system has had time to settle.
    Drained,
    /// Any other op: its `f` and its object.
    Other(String),
}

/// Reads the evidence for `witness`. To get its typed steps, this keeps the history in memory and checks it again.
pub fn read(mut input: impl Read, witness: &Witness) -> Result<Evidence, HistoryError> {
    let mut history = Vec::new();
    input.read_to_end(&mut history).map_err(|error| HistoryError { line: 1, offset: 0, what: ErrorKind::Io(error) })?;

    let typed = check_typed(|| Ok(history.as_slice()), &Options::default()).ok();
    let steps = typed.as_ref().and_then(|typed| typed.steps_of(witness)).cloned();
    read_typed(history.as_slice(), witness, steps.unwrap_or_default())
}

/// Reads the evidence for a witness with these typed steps.
pub(crate) fn read_typed(input: impl Read, witness: &Witness, steps: TypedSteps) -> Result<Evidence, HistoryError> {
    read_with_ids(input, witness, steps).map(|(evidence, _)| evidence)
}

/// Like [`read_typed`], and also returns the ids by which the system itself names the messages.
pub(crate) fn read_with_ids(
    input: impl Read,
    witness: &Witness,
    steps: TypedSteps,
) -> Result<(Evidence, MessageIds), HistoryError> {
    let mut reader = Reader::new(input);
    let mut collector = Collector::new(witness, &steps);
    while let Some(op) = reader.next()? {
        // The header names a checker program only if the user defines the requests.
        collector.has_own_requests = reader.header().is_some_and(|header| header.checker.is_some());
        if !collector.record(&op, reader.names()) {
            break;
        }
    }

    let ids = MessageIds::new(steps.message_ids().clone(), reader.names().clone(), witness);
    Ok((collector.finish(steps, reader.names()), ids))
}

impl Evidence {
    /// When the first of these messages was requested or broadcast, in ns; no earlier network traffic carried it.
    /// `None` if this is unknown for one of them.
    pub fn first(&self, messages: &BTreeSet<u64>) -> Option<u64> {
        let times: Option<Vec<u64>> = messages.iter().map(|message| self.created_ns(*message)).collect();
        times?.into_iter().min()
    }

    /// When a message was first requested or broadcast.
    fn created_ns(&self, message: u64) -> Option<u64> {
        let creations = [OpMeaning::Broadcast(message), OpMeaning::Client(Some(message))];
        self.seen.iter().filter(|seen| creations.contains(&seen.what)).map(|seen| seen.time).min()
    }

    /// Steps without a visible cause, each as a node and a time: the delivery of a message that no node broadcast, or
    /// an exit. The last network message that arrived there may be the cause.
    pub fn unexplained(&self, witness: &Witness) -> Vec<(usize, u64)> {
        let broadcast = |message: u64| self.seen.iter().any(|seen| seen.what == OpMeaning::Broadcast(message));
        let steps = self.seen.iter().filter(|seen| witness.steps.iter().any(|step| step.index == seen.index));
        // The `shape` is the kind of violation; `creation` is the delivery of a message that was never sent.
        let puzzling = steps.filter(|seen| match &seen.what {
            OpMeaning::Deliver(message) => witness.shape == "creation" && !broadcast(*message),
            OpMeaning::Exits(_) => true,
            _ => false,
        });
        puzzling.filter_map(|seen| Some((seen.node?, seen.time))).collect()
    }
}

/// A node's action in a word or two: `vote n1`, `commit 3`.
fn short_label(other: &Other) -> String {
    let object = ["for", "index", "leader"].into_iter().find_map(|key| match other.value.get(key)? {
        serde_json::Value::String(text) => Some(text.clone()),
        value => value.as_u64().map(|number| number.to_string()),
    });
    object.map_or_else(|| other.f.clone(), |object| format!("{} {object}", other.f))
}

/// Collects the evidence op by op. Its fields record the ops that are passed to their `take` methods.
struct Collector {
    /// The messages of the witness.
    messages: BTreeSet<u64>,
    /// The lines of the steps.
    steps: BTreeSet<u64>,
    /// By process: the line of its last step.
    last_steps: BTreeMap<String, u64>,
    /// The orders that need a track and have none yet: those of the processes that deliver or broadcast in a step.
    orders: Vec<(String, OrderOf)>,
    tracks: Vec<Track>,
    /// The group of messages, such as a topic, that the witness is about. Tracks leave out all others.
    group: Option<std::sync::Arc<Group>>,
    /// The only sender whose order matters, if there is one, and the messages of all others. Tracks leave those out.
    sender: Option<String>,
    of_other_senders: BTreeSet<u64>,
    seen: Vec<RelevantOp>,
    /// The number of ops kept for each node.
    kept: Vec<usize>,
    faults: Faults,
    /// The named events from the nodes' logs.
    events: Events,
    /// The table of terms and votes.
    elections: Elections,
    /// The table of replicated logs.
    logs: Logs,
    /// The table of the payment workload's charges.
    payments: Payments,
    /// The table of replicas that were compared.
    copies: Copies,
    /// Notices if no read ever returns anything, which is a likelier cause than any fault.
    silence: Silence,
    /// Whether the user defines the requests. Then a name such as `read` has no known meaning.
    has_own_requests: bool,
}

impl Collector {
    fn new(witness: &Witness, typed: &TypedSteps) -> Self {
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
            sender: typed.details().sender.clone(),
            of_other_senders: BTreeSet::new(),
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

    fn finish(mut self, steps: TypedSteps, names: &Names) -> Evidence {
        let nodes: Vec<String> = names.iter().map(|(_, name)| name.to_owned()).collect();
        // `numbers` gives the terms, log indexes or charges that the steps mention.
        let tables = [
            self.elections.table(&steps.numbers(Subject::Term), &nodes),
            self.logs.table(&steps.numbers(Subject::Entry), names),
            self.payments.table(&steps.numbers(Subject::Charge)),
            self.copies.table(&nodes),
        ];
        let tables = tables.into_iter().flatten().collect();

        // A track is only worth showing if it has a message of the witness.
        self.tracks.retain(|track| track.items.iter().any(|item| item.named));
        self.seen.extend(self.events.into_ops());
        self.seen.sort_cold_by_key(|seen| seen.index);

        let (faults, kills) = self.faults.into_all();
        let suspicion = self.silence.cause();
        Evidence { nodes, seen: self.seen, faults, kills, tracks: self.tracks, tables, suspicion, steps }
    }

    /// Records the next op. Returns whether to continue reading.
    fn record(&mut self, op: &Op, names: &Names) -> bool {
        let last = self.steps.last().copied().unwrap_or(0);
        let is_past_steps = op.index > last;
        if matches!(op.process, Process::Client(_)) && !self.has_own_requests {
            self.silence.take(op);
        }

        // If reads have returned nothing yet, the rest of the run shows whether they ever do.
        if is_past_steps && !self.silence.lasts() && !self.needs_more(op.index - last) {
            return false;
        }

        self.faults.record(op, names);
        self.note_sender(op, names);
        match (&op.process, &op.event) {
            (Process::Nemesis, Event::Other(other)) => {
                self.reset_tracks_on_join(op, other, names);
                // Both ops end a time to settle: `drained` at the end of the run, and `return` just before nodes that
                // were kept down or cut off come back.
                let drained = matches!(&*other.f, "drained" | "return") && self.steps.contains(&op.index);
                if drained {
                    self.keep(op, None, OpMeaning::Drained);
                }
            }
            // After the last step, deliveries still complete the tracks, and nothing else matters.
            (Process::Node(node), Event::Deliver { message, pos }) if is_past_steps => {
                self.track(*node, OrderOf::Deliveries, *message, *pos, names);
            }
            _ if is_past_steps => {}
            // An `event` op is a named event from the node's log.
            (Process::Node(node), Event::Other(other)) if other.f == "event" && !self.steps.contains(&op.index) => {
                self.events.take(op, *node, other);
            }
            (Process::Node(node), event) => {
                if let Event::Other(other) = event
                    && self.steps.contains(&op.index)
                {
                    self.copies.take(*node, other);
                }
                self.update_tables(*node, event);
                self.record_node_op(op, *node, event, names);
            }
            (Process::Client(_), Event::Other(other)) => self.record_other_request(op, other, names),
            (_, Event::Request { node, message }) if self.steps.contains(&op.index) => {
                self.keep(op, Some(node.at()), OpMeaning::Client(Some(*message)));
            }
            (_, Event::Read { node, .. } | Event::Write { node, .. } | Event::Cas { node, .. })
                if self.steps.contains(&op.index) =>
            {
                self.keep(op, Some(node.at()), OpMeaning::Client(None));
            }
            _ => {}
        }
        true
    }

    /// Records a client's op that is about neither a broadcast nor a register.
    fn record_other_request(&mut self, op: &Op, request: &Other, names: &Names) {
        self.payments.asked(op.kind, request);
        if self.steps.contains(&op.index) {
            let node = request.value["node"].as_str().and_then(|name| names.find(name));
            self.keep(op, node.map(Node::at), OpMeaning::Client(request.value["charge"].as_u64()));
        }
    }

    /// Empties a node's tracks if it joins the cluster before a step of its own. They belong to its predecessor.
    fn reset_tracks_on_join(&mut self, op: &Op, Other { f, value }: &Other, names: &Names) {
        if f != "join" || op.kind != Kind::Invoke {
            return;
        }
        let Some(name) = value["node"].as_str() else { return };
        if self.last_steps.get(name).is_none_or(|last| *last <= op.index) {
            return;
        }

        let Some(node) = names.find(name) else { return };
        for track in self.tracks.iter_mut().filter(|track| track.node == node.at()) {
            *track = Track::new(track.node, track.of);
        }
    }

    /// Whether the history may still have something interesting this many lines after the last step.
    fn needs_more(&self, lines: u64) -> bool {
        let has_open_track = lines <= NEIGHBOURS && self.tracks.iter().any(Track::wants_more);
        has_open_track || lines <= SLACK && self.faults.in_force()
    }

    /// Records the data for the tables.
    fn update_tables(&mut self, node: Node, event: &Event) {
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

    /// Notes a message that is sent by another node than the one whose order matters.
    fn note_sender(&mut self, op: &Op, names: &Names) {
        let (node, message) = match (op.process, &op.event) {
            (Process::Node(node), Event::Broadcast(message)) => (node, *message),
            (_, Event::Request { node, message }) => (*node, *message),
            _ => return,
        };
        if self.sender.as_ref().is_some_and(|sender| sender != names.name(node)) && !self.messages.contains(&message) {
            self.of_other_senders.insert(message);
        }
    }

    /// Adds a node's op to its track, and keeps it if the diagram may show it.
    fn record_node_op(&mut self, op: &Op, node: Node, event: &Event, names: &Names) {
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
            // The delivery of a log entry has no track: with snapshots and replays, the nth is not the nth entry.
            Event::Other(other) if other.f == "deliver" => match other.value["message"].as_u64() {
                Some(message) => OpMeaning::Deliver(message),
                None => OpMeaning::Other(format!("index {}", other.value["index"])),
            },
            Event::Other(other) => OpMeaning::Other(short_label(other)),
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
            self.keep(op, Some(node.at()), what);
        }
    }

    /// Whether to keep the election at this line. Apart from steps, we keep the last election before the first step and
    /// [`LEADERS_AFTER`] after it. So an election before the first step removes the older ones from `seen`.
    fn wants_leader(&mut self, index: u64) -> bool {
        let first = self.steps.first().copied().unwrap_or(0);
        let is_bystander =
            |seen: &RelevantOp| matches!(seen.what, OpMeaning::Leads(_)) && !self.steps.contains(&seen.index);
        if index < first {
            self.seen.retain(|seen| !is_bystander(seen));
        }
        self.seen.iter().filter(|seen| is_bystander(seen) && seen.index > first).count() < LEADERS_AFTER
    }

    /// Adds an op to the evidence, unless its node has too many already and it is not a step.
    fn keep(&mut self, op: &Op, node: Option<usize>, what: OpMeaning) {
        let at = node.unwrap_or(0);
        if at >= self.kept.len() {
            self.kept.resize(at + 1, 0);
        }

        if self.kept[at] < KEPT_PER_NODE || self.steps.contains(&op.index) {
            self.kept[at] += 1;
            self.seen.push(RelevantOp { index: op.index, time: op.time, node, what });
        }
    }

    /// Adds a message to one of a node's orders, if that is tracked. `position` is the one that the node reported.
    fn track(&mut self, node: Node, of: OrderOf, message: u64, position: Option<NonZeroU32>, names: &Names) {
        if self.group.as_ref().is_some_and(|group| group.messages.binary_search(&message).is_err()) {
            return;
        }
        if self.of_other_senders.contains(&message) {
            return;
        }

        if let Some(at) = self.orders.iter().position(|(name, kind)| *kind == of && name == names.name(node)) {
            self.orders.remove(at);
            self.tracks.push(Track::new(node.at(), of));
        }
        if let Some(track) = self.tracks.iter_mut().find(|track| track.node == node.at() && track.of == of) {
            track.take(message, position, &self.messages);
        }
    }
}
