//! The judge: reads a history once, op by op, and drives every checker on the way.
//!
//! This file has its state, dispatches the ops, and handles broadcasts and deliveries. Each other kind of op has a
//! submodule that adds methods to [`Judge`].
//!
//! It records the facts in the ledger (`ledger.rs`). It holds each delivery back until the position of its message is
//! known (`judge/hold_back.rs`), and stops at the `drained` line. At the end every checker returns its finding, and
//! `judge/outcome.rs` compares the findings with the promises. If there is a violation, a second reading finds the
//! earlier ops that its witness mentions.

mod applied;
mod before_return;
mod checker_set;
mod classification;
mod coverage;
mod custom_checker;
mod definitions;
mod delivery_logs;
mod demands;
mod down_nodes;
mod evidence;
mod exits;
mod findings;
mod finish;
mod groups;
mod hold_back;
mod lost_lines;
mod nemesis;
mod outcome;
mod promises;
mod reads;
mod registers;
mod reports;
mod requests;
mod sends;
mod service;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

pub use findings::Findings;
pub use promises::JudgeError;

use crate::header::{Condition, Crashes, Header};
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::logs::events::EventKind;
use crate::ledger::members::Members;
use crate::ledger::messages::{Id, MessageFlag};
use crate::ledger::nodes::MAX_NODES;
use crate::ledger::transactions::micro_ops::TXN;
use crate::op::{Event, Kind, Message, Names, Node, Op, Process};
use crate::options::{FifoGaps, Options};
use crate::orders::Orders;
use crate::properties::availability::ALL_PPM;
use crate::properties::durability;
use crate::properties::payloads::DamagedDeliveries;
use crate::property::{Delivery, ReportContent, RunEnd};
use crate::statistics::Availability;
use crate::table::{CHECKERS, Checker};
use crate::verdict::Counts;
use checker_set::CheckerSet;
use custom_checker::CustomChecker;
use hold_back::{HoldBack, WaitingLine};

/// How the file ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// The last line is complete.
    Whole,
    /// The last line is incomplete, because the writer was killed.
    Torn,
}

/// Reads a history once, op by op, and drives every checker on the way.
pub struct Judge {
    header: Option<Header>,
    /// The properties that the system promises, each with the condition under which it does.
    promises: BTreeMap<String, Condition>,
    /// The promises that the user has required by name. The run has to test them.
    required: Vec<String>,
    fifo_gaps: FifoGaps,
    /// The share of requests that have to succeed, in millionths.
    availability_ppm: u32,
    /// All requests of clients.
    requests: Availability,
    ledger: Ledger,
    /// The comparison of the nodes' delivery orders, which the checkers of total order share.
    orders: Orders,
    /// The lines that wait for the broadcast of a message.
    hold_back: HoldBack,
    /// The deliveries with a corrupt payload.
    damaged_deliveries: DamagedDeliveries,
    checkers: CheckerSet,
    /// The user's program that judges all requests, if there is one.
    custom_checker: Option<CustomChecker>,
    /// A second judge, if faulty nodes come back after the heal. It checks the history up to that moment.
    before_return: before_return::BeforeReturn,
    /// The ops about messages, if they are judged group by group in the end.
    recording: Option<Box<groups::Recording>>,
    /// In the judge of one group, which gets no fault ops: whether a fault has affected a message of that group.
    is_group_disturbed: bool,
    /// The totals that the verdict shows.
    counts: Counts,
    /// Requests that have completed in any way.
    completed_requests: u64,
    /// The highest position that any snapshot covers. A delivery up to here may reveal what a waiting snapshot holds.
    highest_snapshot_position: u64,
    /// Set by the `drained` line, after which nothing counts.
    close: Option<RunEnd>,
    /// The current line.
    last: Moment,
    /// Why the run was interrupted, if it was.
    interrupted: Option<String>,
    /// What makes the history weaker evidence than usual.
    limits: evidence::EvidenceLimits,
    /// An assumption that the importer of another tool's history had to make. With one, only a violation is certain.
    import_assumption: Option<String>,
    /// Whether the harness ended the run because the host was too busy, or at one of its own limits. Missing events
    /// then prove nothing.
    was_ended_by_harness: bool,
    /// Whether temblor made the run, as a heal shows. Other tools' histories only record what clients saw.
    is_temblor_run: bool,
    /// The messages of the nodes beyond [`MAX_NODES`]. Their deliveries are ignored.
    untracked_messages: BTreeSet<Message>,
    /// Whether the system must serve again after the heal. Only then are its requests and its recovery tracked.
    tracks_service: bool,
    /// Whether the error texts of requests are kept for witnesses. Set at the heal, or at the first disk fault.
    keeps_errors: bool,
    /// The error text of the op that comes next, which the reader passes separately.
    next_error: Option<String>,
}

impl Judge {
    /// Creates a judge for a history with this header, or without one (a foreign history).
    pub fn new(header: Option<Header>, options: &Options) -> Result<Judge, JudgeError> {
        let options = options.clone().or(header.as_ref().map(Header::options).unwrap_or_default());
        let promises = promises::promises(header.as_ref(), &options)?;
        Ok(Self::with_checkers(CHECKERS, header, promises, &options))
    }

    /// Creates a judge that runs only these checkers.
    fn with_checkers<'t>(
        table: impl IntoIterator<Item = &'t Checker>,
        header: Option<Header>,
        promises: BTreeMap<String, Condition>,
        options: &Options,
    ) -> Judge {
        let judges_reads = promises.keys().any(|name| name.starts_with("reads-") || name == durability::NAME);
        let fifo_gaps = options.fifo_gaps.unwrap_or_default();
        let checkers = CheckerSet::new(table.into_iter().map(|checker| (checker.start)(fifo_gaps)).collect());

        // The header gives the failure model, and what the `ok` of a broadcast request promises.
        let (crashes, ok) = header.as_ref().map_or_else(Default::default, |header| (header.crashes, header.ok));
        let mut ledger = Ledger::new(crashes, ok);
        if let Some(header) = &header {
            ledger.set_members(Members::new(header), header.nodes.len());
        }
        ledger.initially = header.as_ref().and_then(|header| header.initially.clone());
        ledger.service.has_custom_requests = header.as_ref().is_some_and(|header| header.checker.is_some());
        ledger.judges_reads = judges_reads;
        ledger.consumers.forbids_gaps = fifo_gaps == crate::options::FifoGaps::Forbidden;
        ledger.registers.begin(header.as_ref());
        ledger.judges_quorums = promises.contains_key(crate::table::COMMIT_ON_QUORUM);
        ledger.transactions.start_from(header.as_ref().and_then(|header| header.initially.as_ref()));

        Judge {
            tracks_service: header.as_ref().is_some_and(|header| header.settle_us.is_some()),
            keeps_errors: false,
            next_error: None,
            before_return: Default::default(),
            custom_checker: header.as_ref().and_then(|header| header.checker.clone()).map(CustomChecker::new),
            header,
            promises,
            required: options.named().cloned().collect(),
            fifo_gaps,
            availability_ppm: options.availability_ppm.unwrap_or(ALL_PPM),
            requests: Availability::default(),
            ledger,
            orders: Orders::default(),
            hold_back: HoldBack::default(),
            damaged_deliveries: DamagedDeliveries::default(),
            checkers,
            recording: None,
            is_group_disturbed: false,
            counts: Counts::default(),
            completed_requests: 0,
            highest_snapshot_position: 0,
            close: None,
            last: Moment { index: 0, time: 0 },
            interrupted: None,
            limits: evidence::EvidenceLimits {
                are_properties_required: options.require.is_some(),
                ..Default::default()
            },
            import_assumption: None,
            was_ended_by_harness: false,
            is_temblor_run: false,
            untracked_messages: BTreeSet::new(),
        }
    }

    /// Processes the next op of the file.
    pub fn op(&mut self, op: &Op, names: &Names) {
        if let Some(recording) = &mut self.recording
            && self.close.is_none()
        {
            recording.add(op, names);
        }

        // A node that joins under the name of an earlier one has a new identity, so its ops are translated.
        match self.ledger.members.renamed() {
            None => self.dispatch(op, names),
            Some(names) => self.dispatch(&self.ledger.members.translated(op), &names),
        }

        // The judge of the time before a `return` got the first line when it was started, so skip that one.
        if let Some(earlier) = self.before_return.judge()
            && op.index > 0
        {
            earlier.op(op, names);
        }
    }

    /// Dispatches an op, once a node that has rejoined has been mapped to its new identity.
    fn dispatch(&mut self, op: &Op, names: &Names) {
        if !self.observe_op(op, names) {
            return;
        }

        // Each handler in a guard returns whether the op was of its kind, so the first one that fits takes it.
        match (op.process, &op.event) {
            (Process::Client(_), Event::Request { node, message }) if node.at() < MAX_NODES => {
                self.broadcast_request(op.kind, *node, *message);
            }
            (Process::Client(client), _) if self.numeric_register_request(op, client) => {}
            (Process::Client(client), Event::Other(other)) if self.custom_request(op, client, other, names) => {}
            (Process::Client(client), Event::Other(other)) if other.f == TXN => {
                self.transaction(op, client, &other.value, names);
            }
            (Process::Client(client), _) if self.request_for_checkers(op, client, names) => {}
            (Process::Client(client), Event::Other(other)) if self.json_register_request(op, client, other, names) => {}
            (Process::Client(client), Event::Other(other)) => self.request_for_ledger(op, client, other, names),
            (Process::Node(node), event) if node.at() < MAX_NODES => self.node_op(node, event, op, names),
            // The op is of a node beyond `MAX_NODES`.
            (Process::Node(_) | Process::Client(_), event) => {
                self.limits.has_too_many_nodes = true;
                if let Event::Broadcast(message) | Event::Request { message, .. } = event {
                    self.untracked_messages.insert(*message);
                }
            }
            (Process::Nemesis, Event::Other(other)) => {
                self.nemesis_op(op, other, names);
                self.recount_majority(names);
            }
            _ => {}
        }
    }

    /// Does the bookkeeping that all ops share. Returns whether the op needs further handling, which it doesn't after
    /// the `drained` line, or if it is part of a test command's execution.
    #[inline]
    fn observe_op(&mut self, op: &Op, names: &Names) -> bool {
        self.counts.ops += 1;
        if self.close.is_some() {
            return false;
        }

        self.last = Moment::of(op);
        self.ledger.faults.fault_free.tick(op.time, self.ledger.messages.len());
        if let Process::Client(client) = op.process {
            if self.record_execution(op, client, names) {
                return false;
            }
            let reply = self.ledger.service.record(op, client, names);
            if self.tracks_service {
                self.track_service(op, client, reply, names);
            }
            self.requests.asked += u64::from(op.kind == Kind::Invoke);
            self.requests.ok += u64::from(op.kind == Kind::Ok);
        }
        true
    }

    /// Ends the first reading, and collects the checkers' findings.
    pub fn finish(mut self, names: &Names, tail: Tail) -> Findings {
        if self.close.is_none() {
            self.release_all(None);
        }

        // An empty majority ends the last period in which one had to serve.
        if let Some(bound_ns) = self.ledger.serves_within_ns() {
            self.ledger.majorities.set(Default::default(), self.last, &self.ledger.open_requests, bound_ns);
        }
        self.ledger.transactions.close();

        let processes = self.processes(names);
        let names = &*self.ledger.members.with_successors(names);

        // A node and the successors that took its name count as one.
        let crashed = processes.iter().filter(|node| self.ledger.nodes.get(**node).crashes > 0);
        let crashed = BTreeSet::from_iter(crashed.map(|node| self.ledger.members.first(*node)));
        self.counts.crashed = crashed.len() as u64;
        if self.ledger.guarantees.as_ref().is_some_and(|guarantees| guarantees.faulty_return) {
            let left_out = processes.iter().filter(|node| self.ledger.nodes.get(**node).left_out_by_heal);
            self.counts.left_out = left_out.map(|node| names.name(*node).to_owned()).collect();
        }
        self.limits.has_too_many_nodes |= names.len() > MAX_NODES;

        // A history without a header, which only records what clients saw, needs no `drained` line either.
        let needs_no_drained_line =
            self.header.is_none() && self.counts.deliveries == 0 && !self.promises.contains_key("no-creation");
        self.counts.cut_short = self.close.is_none() && !needs_no_drained_line || tail == Tail::Torn;
        self.counts.indeterminate = self.counts.invoked.saturating_sub(self.counts.acknowledged + self.counts.failed);
        self.counts.hits = self.ledger.faults.effects.by_class.clone();

        findings::collect(self, &processes, names)
    }

    /// Records a client's request for a broadcast, or its completion.
    fn broadcast_request(&mut self, kind: Kind, node: Node, message: Message) {
        self.record_readable(kind, node, message);
        match kind {
            Kind::Invoke => {
                self.counts.invoked += 1;
                self.ledger.recovery.asked(message, self.last.time);
                self.ledger.record_request(node, message, self.last);
                self.release_waiting_for(message);
                return;
            }
            Kind::Ok => {
                self.counts.acknowledged += 1;
                self.ledger.record_acknowledgement(node, message);
            }
            Kind::Fail => {
                self.counts.failed += 1;
                if let Some(id) = self.ledger.messages.find(message) {
                    self.ledger.messages.get_mut(id).mark(MessageFlag::Refused);
                }
            }
            Kind::Info => {}
        }
        self.completed_requests += 1;
    }

    /// Handles an op that a node reports.
    fn node_op(&mut self, node: Node, event: &Event, op: &Op, names: &Names) {
        if op.kind != Kind::Info {
            return;
        }
        match event {
            // Ignore the messages of nodes that serve no clients, and all messages once the hold-back queues have
            // overflowed.
            Event::Deliver { .. } | Event::Broadcast(_)
                if !self.ledger.members.serves(node) || self.limits.has_dropped_deliveries => {}
            Event::Deliver { message, pos } => {
                // Each group counts its own positions.
                let position = if self.expects_groups() { None } else { pos.map(|pos| u64::from(pos.get())) };
                if self.record_position(node, *message, position) {
                    self.delivery(node, *message);
                }
                if position.is_some_and(|position| position <= self.highest_snapshot_position) {
                    self.release_snapshots();
                }
            }
            Event::Broadcast(message) => self.broadcast(node, *message),
            Event::Start { incarnation } => {
                self.start(node);
                // A caller may pass no names. Then no fault can refer to this node.
                if node.at() < names.len() {
                    self.ledger.faults.started(names.name(node), *incarnation, self.read_position());
                }
                self.recount_majority(names);
            }
            Event::Leader { term } => {
                self.ledger.record_leader(node, *term);
                self.report(node, ReportContent::Leads(*term));
            }
            Event::Other(other) => self.other_node_op(node, other, names),
            // Only clients send requests.
            Event::Request { .. } | Event::Unavailable { .. } => return,
            Event::Read { .. } | Event::Write { .. } | Event::Cas { .. } => return,
        }
        self.ledger.nodes.get_mut(node).seen = true;
    }

    /// Records a node's report of a broadcast, and passes it to the checkers or holds it back.
    fn broadcast(&mut self, node: Node, message: Message) {
        self.counts.broadcasts += 1;
        let Some(id) = self.ledger.broadcast(node, message) else { return };
        self.ledger.logs.record(node, self.last, EventKind::Broadcast(id));
        if self.hold_back.has_waiting_lines(node) {
            self.hold_back.push(node, WaitingLine::Broadcast(id));
        } else {
            self.pass_broadcast_to_checkers(node, id);
            self.release_waiting_for(message);
        }
    }

    /// Passes a broadcast to the checkers, in the node's own order.
    fn pass_broadcast_to_checkers(&mut self, node: Node, id: Id) {
        self.ledger.messages.get_mut(id).mark(MessageFlag::PositionFinal);
        if self.ledger.logs.has_deliveries {
            self.ledger.logs.gaps.broadcast(node, id);
        }
        self.checkers.broadcast(&self.ledger, node, id);
    }

    /// Passes a delivery to the checkers, or holds it back.
    #[inline]
    fn delivery(&mut self, node: Node, message: Message) {
        self.counts.deliveries += 1;
        self.time_recovery(node, message);
        if self.hold_back.has_waiting_lines(node) {
            return self.hold_delivery(node, message);
        }
        match self.ledger.messages.find(message) {
            Some(id) if self.ledger.has_final_position(id) => self.pass_delivery_to_checkers(node, id, self.last),
            _ => self.hold_delivery(node, message),
        }
    }

    /// Counts a delivery towards the recovery from the faults that have ended.
    #[inline]
    fn time_recovery(&mut self, node: Node, message: Message) {
        if !self.ledger.recovery.is_idle() {
            let up_nodes =
                self.ledger.nodes.iter().filter(|(_, state)| state.down.is_none() && !state.left_out_by_heal);
            let members = &self.ledger.members;
            let up_nodes = up_nodes.map(|(node, _)| node).filter(|node| members.has(*node) && members.serves(*node));
            self.ledger.recovery.delivered(message, node, self.last.time, up_nodes);
        }
    }

    /// Records the start of a node. The checkers learn of a restart only after the node's waiting lines.
    fn start(&mut self, node: Node) {
        self.ledger.applied.restart(node, self.last);
        if !self.ledger.record_start(node, self.last) {
            return;
        }
        self.ledger.tenures.end_incarnation(node, self.last);
        self.ledger.lose_volatile_state(node, self.last);
        if self.hold_back.has_waiting_lines(node) {
            self.hold_back.push(node, WaitingLine::Restart);
        } else {
            self.pass_restart_to_checkers(node);
        }
    }

    /// Passes a delivery to the checkers, in the node's own order, once the position of its message is known.
    #[inline]
    fn pass_delivery_to_checkers(&mut self, node: Node, id: Id, at: Moment) {
        let sender = self.ledger.messages.get(id).sender;
        let is_remote = sender != node;

        // The delivery tests fault tolerance if a fault may have affected it (`disturbed`), or an earlier one that it
        // could have overtaken (`contested`). A log does not show when its events happened, so a fault may have
        // affected any of them.
        let disturbed = is_remote
            && (!self.ledger.faults.is_fault_free_since(id.at())
                || self.ledger.logs.has_deliveries
                || self.is_group_disturbed);
        let contested = disturbed || is_remote && self.ledger.nodes.get(node).disturbed_before > id.at();
        if disturbed {
            self.ledger.disturbed.insert(id.at());
            self.ledger.nodes.get_mut(node).disturbed_before = self.ledger.messages.len();
        }

        let is_repeat = !self.ledger.nodes.deliver(node, id);
        if is_repeat {
            self.ledger.redeliveries += 1;
        }

        // A node that joined without the old messages shows only a part of the order.
        let position = self.ledger.position(id);
        let is_partial = self.ledger.nodes.get(node).first_owed_id.is_some();
        let mut delivery =
            Delivery { node, id, position, at, is_repeat, is_partial, follows_kill: false, disturbed, contested };
        if self.ledger.logs.has_deliveries {
            self.mark_missing_lines(&mut delivery, sender);
        }

        if let Some(volatile_state) = &mut self.ledger.volatile_state {
            volatile_state.record_delivery(node, id, at);
        }

        // A member of a consumer group has no order of its own.
        if self.ledger.consumers.is_member(node) {
            return self.ledger.consumers.record_delivery(node, id, at);
        }
        self.orders.deliver(&self.ledger, &delivery);
        self.checkers.delivered(&self.ledger, &delivery);
    }

    /// Marks a delivery if earlier lines of its node's log may be missing.
    fn mark_missing_lines(&mut self, delivery: &mut Delivery, sender: Node) {
        let Delivery { node, id, at, is_repeat, .. } = *delivery;
        let logs = &mut self.ledger.logs;
        logs.record(node, at, EventKind::Deliver(id));

        let follows_gap = logs.record_delivery(node, at.index, id, sender, is_repeat);
        delivery.is_partial |= follows_gap || logs.is_ambiguous_before(node, at.index);
        delivery.follows_kill = logs.may_lack_deliveries_before(node, at.index);

        // The node may have delivered the message before, in a line that the kill has lost.
        delivery.is_repeat |= delivery.follows_kill && logs.lost.excuse(node, id).is_some();
    }

    /// Passes a restart to the checkers, in the node's own order.
    fn pass_restart_to_checkers(&mut self, node: Node) {
        match self.ledger.crashes {
            // The node has lost its memory, so the checkers start afresh with it.
            Crashes::Stop => {
                self.ledger.finish_incarnation(node);
                self.ledger.nodes.begin_judged_incarnation(node);
                self.checkers.restarted(node);
            }

            // The node continues its earlier deliveries, so the checkers need not know.
            Crashes::Recover => {
                let state = self.ledger.nodes.get_mut(node);
                state.is_later_incarnation = true;
                state.judged_restarts += 1;
            }
        }
    }

    /// The nodes of the system: those in the header, or else all that the history names, plus the nodes that replaced
    /// one.
    fn processes(&self, names: &Names) -> Vec<Node> {
        let mut nodes: Vec<Node> = match &self.header {
            Some(header) => header.nodes.iter().filter_map(|name| names.find(name)).collect(),
            None => names.iter().map(|(node, _)| node).collect(),
        };
        nodes.extend(self.ledger.members.successors());
        nodes.retain(|node| node.at() < MAX_NODES);
        nodes.sort();
        nodes.dedup();
        nodes
    }
}

/// The supported nodes in a list of names.
fn nodes_in(list: &Value, names: &Names) -> impl Iterator<Item = Node> {
    list.as_array().into_iter().flatten().filter_map(|name| node_in(name, names))
}

/// The node with this name, if the judge supports it.
fn node_in(name: &Value, names: &Names) -> Option<Node> {
    names.find(name.as_str()?).filter(|node| node.at() < MAX_NODES)
}
