//! Reads a history a second time, and keeps the excerpt that the diagram of a violation needs.
//!
//! The verdict has only the witness, whose ops are called its steps. The diagram also shows other ops with the same
//! messages, the starts and exits of nodes, the faults, and the order in which each node broadcast or delivered those
//! messages and their neighbours.
//!
//! The reading ends at the witness's last step, or a little later, when the faults at that moment have ended.

mod events;

use std::collections::BTreeSet;
use std::io::Read;

use temblor_checkers::op::{Event, Names, Node, Op, Other, Process};
use temblor_checkers::reader::{HistoryError, Reader};
use temblor_checkers::steps::Subject;
use temblor_checkers::verdict::Witness;

use self::events::Events;
use super::copies::Copies;
use super::elections::Elections;
use super::empty_reads::EmptyReads;
use super::faults::{FaultSpan, Faults, Kill};
use super::logs::Logs;
use super::message_ids::MessageIds;
use super::orders::{Track, TrackCollector};
use super::payments::Payments;
use super::{OrderOf, Table, messages_of};

/// The most lines to read after the last step, to find the ends of the faults that are still in force.
const FAULT_LOOKAHEAD: u64 = 100_000;
/// The number of lines to read after the last step, to find the next deliveries.
const DELIVERY_LOOKAHEAD: u64 = 1_000;
/// The most ops per node to keep that are not steps.
const OPS_PER_NODE_MAX: usize = 64;

/// The most elections to keep that came after the witness's first step.
const LEADERS_AFTER: usize = 2;

/// The ops and faults of a history that give a witness its context.
#[derive(Debug, Default)]
pub(crate) struct HistoryExcerpt {
    /// All nodes, by the history's names.
    pub nodes: Vec<String>,
    /// The ops that the diagram may show, in the order of the file.
    ops: Vec<RelevantOp>,
    /// All faults that had begun.
    pub faults: Vec<FaultSpan>,
    /// The kills that are part of another fault, such as a crash loop.
    pub kills: Vec<Kill>,
    /// Excerpts of the orders in which nodes broadcast and delivered, around the messages of the witness.
    pub tracks: Vec<Track>,
    /// Tables of the election terms, replicated logs, card payments and replicas that the witness mentions.
    pub tables: Vec<Table>,
    /// A cause that is more likely than any fault, in words.
    pub suspicion: Option<String>,
    /// The ids by which the system itself names the messages.
    pub(crate) ids: MessageIds,
}

/// An op that the diagram may show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RelevantOp {
    /// The op's line, counted from 0.
    pub index: u64,
    /// ns since the run began.
    pub time: u64,
    /// The node concerned, as a position in [`HistoryExcerpt::nodes`]; `None` if it concerns all.
    pub node: Option<usize>,
    /// What happened.
    pub what: OpMeaning,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OpMeaning {
    /// The node took a message for broadcast.
    Broadcast(u64),
    /// The node delivered a message.
    Deliver(u64),
    /// A client's request to the node, or its reply, with the number of its message or card payment if it has one.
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

/// Reads the excerpt of a history for `witness`.
pub(crate) fn read(input: impl Read, witness: &Witness) -> Result<HistoryExcerpt, HistoryError> {
    let mut reader = Reader::new(input);
    let mut collector = Collector::new(witness);
    while let Some(op) = reader.next()? {
        // The header names a checker program only if the user defines the requests.
        collector.has_custom_requests = reader.header().is_some_and(|header| header.checker.is_some());
        if !collector.record(&op, reader.names()) {
            break;
        }
    }
    Ok(collector.finish(witness, reader.names()))
}

impl HistoryExcerpt {
    /// The ops that the diagram may show, in the order of the history.
    pub(crate) fn ops(&self) -> &[RelevantOp] {
        &self.ops
    }

    /// The node that broke the property, if the witness names one.
    pub(crate) fn violating_node(&self, witness: &Witness) -> Option<usize> {
        self.nodes.iter().position(|name| Some(name) == witness.node.as_ref())
    }

    /// When the first of these messages was requested or broadcast, in ns; no earlier network traffic carried it.
    /// `None` if this is unknown for one of them.
    pub(crate) fn first(&self, messages: &BTreeSet<u64>) -> Option<u64> {
        let times: Option<Vec<u64>> = messages.iter().map(|message| self.created_ns(*message)).collect();
        times?.into_iter().min()
    }

    /// When a message was first requested or broadcast.
    fn created_ns(&self, message: u64) -> Option<u64> {
        let creations = [OpMeaning::Broadcast(message), OpMeaning::Client(Some(message))];
        self.ops().iter().filter(|op| creations.contains(&op.what)).map(|op| op.time).min()
    }

    /// Steps without a visible cause, each as a node and a time: the delivery of a message that no node broadcast, or
    /// an exit. The last network message that arrived there may be the cause.
    pub(crate) fn unexplained(&self, witness: &Witness) -> Vec<(usize, u64)> {
        let was_broadcast = |message: u64| self.ops().iter().any(|op| op.what == OpMeaning::Broadcast(message));
        let steps = self.ops().iter().filter(|op| witness.steps.iter().any(|step| step.index == op.index));
        // The `shape` is the kind of violation; `creation` is the delivery of a message that was never sent.
        let without_cause = steps.filter(|op| match &op.what {
            OpMeaning::Deliver(message) => witness.shape == "creation" && !was_broadcast(*message),
            OpMeaning::Exits(_) => true,
            _ => false,
        });
        without_cause.filter_map(|op| Some((op.node?, op.time))).collect()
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

/// Collects a [`HistoryExcerpt`] op by op.
struct Collector {
    /// The messages of the witness.
    messages: BTreeSet<u64>,
    /// The line in the history of each step of the witness.
    step_lines: BTreeSet<u64>,
    /// The orders in which nodes broadcast and delivered those messages.
    orders: TrackCollector,
    /// The ops that have been kept so far.
    ops: Vec<RelevantOp>,
    /// The number of ops kept for each node.
    op_counts: Vec<usize>,
    faults: Faults,
    /// The named events from the nodes' logs.
    events: Events,
    /// The table of terms and votes.
    elections: Elections,
    /// The table of replicated logs.
    logs: Logs,
    /// The table of card payments, for the workload in which shops charge cards.
    payments: Payments,
    /// The table of replicas that were compared.
    copies: Copies,
    /// Notices if no read ever returns anything, which is a likelier cause than any fault.
    empty_reads: EmptyReads,
    /// Whether the user defines the requests. Then a name such as `read` has no known meaning.
    has_custom_requests: bool,
}

impl Collector {
    fn new(witness: &Witness) -> Self {
        Self {
            messages: messages_of(witness),
            step_lines: witness.steps.iter().map(|step| step.index).collect(),
            orders: TrackCollector::new(witness),
            ops: Vec::new(),
            op_counts: Vec::new(),
            faults: Faults::default(),
            events: Events::of(witness),
            elections: Elections::default(),
            logs: Logs::default(),
            payments: Payments::default(),
            copies: Copies::default(),
            empty_reads: EmptyReads::default(),
            has_custom_requests: false,
        }
    }

    fn finish(mut self, witness: &Witness, names: &Names) -> HistoryExcerpt {
        let nodes: Vec<String> = names.iter().map(|(_, name)| name.to_owned()).collect();
        // Each table is limited to the terms, log entries or payments that the witness mentions.
        let tables = [
            self.elections.table(&witness.numbers(Subject::Term), &nodes),
            self.logs.table(&witness.numbers(Subject::Entry), names),
            self.payments.table(&witness.numbers(Subject::Charge)),
            self.copies.table(&nodes),
        ];
        let tables = tables.into_iter().flatten().collect();

        self.ops.extend(self.events.into_ops());
        self.ops.sort_by_key(|op| op.index);

        let (faults, kills) = self.faults.into_all();
        let suspicion = self.empty_reads.cause();
        let ids = MessageIds::new(witness, names.clone());
        HistoryExcerpt { nodes, ops: self.ops, faults, kills, tracks: self.orders.finish(), tables, suspicion, ids }
    }

    /// Whether the op at this line is a step of the witness.
    fn is_step(&self, index: u64) -> bool {
        self.step_lines.contains(&index)
    }

    /// Records the next op. Returns whether to continue reading.
    fn record(&mut self, op: &Op, names: &Names) -> bool {
        let last_step_line = self.step_lines.last().copied().unwrap_or(0);
        let is_after_witness = op.index > last_step_line;
        if matches!(op.process, Process::Client(_)) && !self.has_custom_requests {
            self.empty_reads.record(op);
        }

        // Stop soon after the witness, unless every read so far was empty. Only the whole run can show that all are.
        if is_after_witness && !self.empty_reads.are_all_empty() && !self.needs_more(op.index - last_step_line) {
            return false;
        }

        self.faults.record(op, names);
        self.orders.record_sender(op, names);
        match (&op.process, &op.event) {
            (Process::Nemesis, Event::Other(other)) => {
                self.orders.reset_on_join(op, other, names);
                // A message that is missing is due at the end of a drain. The history marks that with `drained` at the
                // end of the run, and with `return` just before nodes that were kept down or cut off come back.
                let drained = matches!(&*other.f, "drained" | "return") && self.is_step(op.index);
                if drained {
                    self.keep(op, None, OpMeaning::Drained);
                }
            }
            // After the last step, deliveries still extend the excerpts of orders, and nothing else matters.
            (Process::Node(node), Event::Deliver { message, pos }) if is_after_witness => {
                self.orders.add(*node, OrderOf::Deliveries, *message, *pos, names);
            }
            _ if is_after_witness => {}
            // An `event` op is a named event from the node's log.
            (Process::Node(node), Event::Other(other)) if other.f == "event" && !self.is_step(op.index) => {
                self.events.record(op, *node, other);
            }
            (Process::Node(node), event) => {
                if let Event::Other(other) = event
                    && self.is_step(op.index)
                {
                    self.copies.record(*node, other);
                }
                self.update_tables(*node, event);
                self.record_node_op(op, *node, event, names);
            }
            (Process::Client(_), Event::Other(other)) => self.record_other_request(op, other, names),
            (_, Event::Request { node, message }) if self.is_step(op.index) => {
                self.keep(op, Some(node.at()), OpMeaning::Client(Some(*message)));
            }
            (_, Event::Read { node, .. } | Event::Write { node, .. } | Event::Cas { node, .. })
                if self.is_step(op.index) =>
            {
                self.keep(op, Some(node.at()), OpMeaning::Client(None));
            }
            _ => {}
        }
        true
    }

    /// Records a client's op that is about neither a broadcast nor a register.
    fn record_other_request(&mut self, op: &Op, request: &Other, names: &Names) {
        self.payments.record_request(op.kind, request);
        if self.is_step(op.index) {
            let node = request.value["node"].as_str().and_then(|name| names.find(name));
            self.keep(op, node.map(Node::at), OpMeaning::Client(request.value["charge"].as_u64()));
        }
    }

    /// Whether the history may still have something interesting this many lines after the last step.
    fn needs_more(&self, lines: u64) -> bool {
        let needs_deliveries = lines <= DELIVERY_LOOKAHEAD && self.orders.wants_more();
        needs_deliveries || lines <= FAULT_LOOKAHEAD && self.faults.in_force()
    }

    /// Records the data for the tables.
    fn update_tables(&mut self, node: Node, event: &Event) {
        match event {
            Event::Leader { term } => self.elections.record_leader(node, *term),
            Event::Other(other) => {
                self.elections.record(node, other);
                self.logs.record(node, other);
                self.payments.record_ledger_entry(node, other);
            }
            _ => {}
        }
    }

    /// Adds a node's op to its order of broadcasts or deliveries, and keeps it if the diagram may show it.
    fn record_node_op(&mut self, op: &Op, node: Node, event: &Event, names: &Names) {
        let what = match event {
            Event::Broadcast(message) => {
                self.orders.add(node, OrderOf::Broadcasts, *message, None, names);
                OpMeaning::Broadcast(*message)
            }
            Event::Deliver { message, pos } => {
                self.orders.add(node, OrderOf::Deliveries, *message, *pos, names);
                OpMeaning::Deliver(*message)
            }
            Event::Start { incarnation } => OpMeaning::Starts(*incarnation),
            Event::Leader { term } => OpMeaning::Leads(*term),
            Event::Other(other) if other.f == "exit" => {
                OpMeaning::Exits(other.value.get("status").and_then(|s| s.as_str()).unwrap_or_default().to_owned())
            }
            // The delivery of a log entry joins no order. A node may skip entries by a snapshot, or replay them, so its
            // nth delivery need not be the nth entry.
            Event::Other(other) if other.f == "deliver" => match other.value["message"].as_u64() {
                Some(message) => OpMeaning::Deliver(message),
                None => OpMeaning::Other(format!("index {}", other.value["index"])),
            },
            Event::Other(other) => OpMeaning::Other(short_label(other)),
            // Only clients send requests.
            Event::Request { .. } | Event::Unavailable { .. } => return,
            Event::Read { .. } | Event::Write { .. } | Event::Cas { .. } => return,
        };

        let is_relevant = match &what {
            OpMeaning::Broadcast(message) | OpMeaning::Deliver(message) => self.messages.contains(message),
            OpMeaning::Starts(_) | OpMeaning::Exits(_) => true,
            OpMeaning::Leads(_) => self.wants_leader(op.index),
            _ => false,
        };
        if is_relevant || self.is_step(op.index) {
            self.keep(op, Some(node.at()), what);
        }
    }

    /// Whether to keep the election at this line. Besides those in the witness, the diagram shows the last election
    /// before the first step, and [`LEADERS_AFTER`] after it. So an election before that step replaces the older ones.
    fn wants_leader(&mut self, index: u64) -> bool {
        let first_step_line = self.step_lines.first().copied().unwrap_or(0);
        let is_other_election =
            |op: &RelevantOp| matches!(op.what, OpMeaning::Leads(_)) && !self.step_lines.contains(&op.index);
        if index < first_step_line {
            self.ops.retain(|op| !is_other_election(op));
        }
        self.ops.iter().filter(|op| is_other_election(op) && op.index > first_step_line).count() < LEADERS_AFTER
    }

    /// Adds an op to the excerpt, unless its node has too many already and it is not a step.
    fn keep(&mut self, op: &Op, node: Option<usize>, what: OpMeaning) {
        let at = node.unwrap_or(0);
        if at >= self.op_counts.len() {
            self.op_counts.resize(at + 1, 0);
        }

        if self.op_counts[at] < OPS_PER_NODE_MAX || self.is_step(op.index) {
            self.op_counts[at] += 1;
            self.ops.push(RelevantOp { index: op.index, time: op.time, node, what });
        }
    }
}
