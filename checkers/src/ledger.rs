//! The ledger: everything that the file has said so far, in the form that the checkers need.
//!
//! It keeps only a few bytes per message: its number, its sender, its rank in the sender's stream, and one bit for each
//! node that delivered it. A second reading finds the lines that prove a violation.

pub mod answers;
pub mod applied;
pub mod attempts;
pub mod bits;
pub mod calm;
pub mod changes;
pub mod contact;
pub mod copies;
pub mod counters;
pub mod delivery_log;
pub mod elements;
pub mod executions;
pub mod faults;
pub mod locks;
pub mod logs;
pub mod majority;
pub mod members;
pub mod messages;
pub mod nodes;
pub mod objects;
pub mod outages;
pub mod parts;
pub mod payments;
pub mod reads;
pub mod recovery;
mod refusals;
pub mod registers;
pub mod replicas;
pub mod replicated_log;
pub mod reports;
pub mod requests;
pub mod resources;
mod runs;
pub mod service;
pub mod streams;
pub mod topics;
pub mod transactions;
pub mod values;
pub mod watches;

use crate::faults::RecoveryStep;
use crate::guarantees::Guarantees;
use crate::header::{Acknowledges, Crashes};
use crate::op::{Message, Node};
use answers::Answers;
use applied::AppliedLogs;
use applied::comparison::Comparison;
use attempts::Attempts;
use bits::Bits;
use counters::Counters;
use faults::{FaultLedger, Moment};
use locks::Locks;
use logs::events::EventKind;
use majority::Majorities;
use members::Members;
use messages::{Id, MessageFlag, Messages};
use nodes::{ExitCause, MAX_NODES, Nodes};
use outages::Outages;
use parts::Parts;
use payments::PaymentLedger;
use reads::Reads;
use recovery::Recovery;
use registers::RegisterLedger;
use replicas::Replicas;
use requests::RequestLedger;
use resources::Resources;
use service::Service;
use streams::{Reporting, Request, Stream};
use topics::Topics;
use transactions::History;
use watches::Watches;

/// A message's position in its sender's order: the messages `first..after` of the sender's stream come before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamPosition {
    /// The sender.
    pub sender: Node,
    /// Which life of the sender, from 0.
    pub life: u8,
    /// The rank of the first message of the same life of the sender.
    pub first: u32,
    /// How many messages of the stream come before it.
    pub after: u32,
}

/// The facts read so far.
pub struct Ledger {
    /// Whether reads are compared with earlier broadcasts.
    pub judges_reads: bool,
    /// What a crash means.
    pub crashes: Crashes,
    /// What an acknowledgement binds to.
    pub ok: Acknowledges,
    /// The messages.
    pub messages: Messages,
    /// The nodes.
    pub nodes: Nodes,
    /// Which of them belong to the system, and in which role.
    pub members: Members,
    /// Which kinds of reports they have made.
    pub reported: reports::Reported,
    /// What the logs of their programs leave open.
    pub logs: logs::Logs,
    /// Their terms and logs.
    pub replicas: Replicas,
    /// Whether `commit-on-quorum` is promised or required.
    pub judges_quorums: bool,
    /// What they applied at each index of a replicated log.
    pub applied: AppliedLogs,
    /// The comparison of that, once the history has ended, if it has such entries.
    pub comparison: Option<Comparison>,
    /// Requested and completed charges.
    pub payments: PaymentLedger,
    /// Echoes and ids that clients received.
    pub answers: Answers,
    /// Operations on registers.
    pub registers: RegisterLedger,
    /// When clients sent requests, and how many succeeded.
    pub requests: RequestLedger,
    /// Which requests were answered.
    pub service: Service,
    /// What became of the system's own tests.
    pub executions: executions::Executions,
    /// The nodes' own copies of replicated data.
    pub copies: copies::Copies,
    /// What a real system guarantees.
    pub guarantees: Option<Guarantees>,
    /// The open requests, if the system has to come back.
    pub attempts: Attempts,
    /// Which of its keys, locks and logs did.
    pub parts: Parts,
    /// When it answered nothing.
    pub outages: Outages,
    /// When a healthy majority answered nothing.
    pub majorities: Majorities,
    /// What clients read from nodes.
    pub reads: Reads,
    /// Adds to counters.
    pub counters: Counters,
    /// Logs that clients append to and poll.
    pub topics: Topics,
    /// Locks that clients acquire and release.
    pub locks: Locks,
    /// The resources that the locks guard.
    pub resources: Resources,
    /// A store whose changes clients watch.
    pub watches: Watches,
    /// Transactions on lists and registers.
    pub transactions: History,
    /// What the nemesis did.
    pub faults: FaultLedger,
    /// How long the service took to recover from faults.
    pub recovery: Recovery,
    /// Messages whose delivery at some other node than the sender met a fault.
    pub disturbed: Bits,
    /// How often a node delivered a message again.
    pub redeliveries: u64,
    /// The nodes that subscribe only to groups without messages.
    pub idle_subscribers: Vec<Node>,
    /// The highest term with a leader, and the nodes that claimed to lead it.
    pub led: Option<(u64, Vec<Node>)>,
    /// How many nodes the system has, if the history says so and no more can join.
    pub size: Option<usize>,
    /// Whether a node joined after deliveries, though the header gave no reason to expect it.
    pub joined_unannounced: bool,
    /// What the objects held at the beginning, if the history says so.
    pub initially: Option<serde_json::Value>,
    /// Whether nodes reported a circle: each delivered the other's message before it was broadcast.
    pub circular: bool,
    /// A node that installed a snapshot of deliveries that no node reported, if any.
    pub unreported: Option<Node>,
    /// Whether a node reported its first broadcast after the judge had stopped waiting for that.
    pub straggled: bool,
    /// How many nodes report their broadcasts.
    pub reporters: usize,
    streams: Vec<Stream>,
    /// For messages of silent senders: the rank in the sender's stream, or `u32::MAX`.
    acknowledged_at: Vec<u32>,
    no_stream: Stream,
}

impl Ledger {
    /// An empty ledger.
    pub fn new(crashes: Crashes, ok: Acknowledges) -> Ledger {
        Ledger {
            judges_reads: false,
            crashes,
            ok,
            messages: Messages::new(),
            nodes: Nodes::default(),
            members: Members::default(),
            reported: Default::default(),
            logs: Default::default(),
            replicas: Replicas::default(),
            applied: AppliedLogs::default(),
            judges_quorums: false,
            comparison: None,
            payments: PaymentLedger::default(),
            answers: Answers::default(),
            registers: RegisterLedger::default(),
            requests: RequestLedger::default(),
            service: Service::default(),
            executions: Default::default(),
            copies: Default::default(),
            guarantees: None,
            attempts: Attempts::new(),
            parts: Parts::default(),
            outages: Outages::default(),
            majorities: Majorities::default(),
            reads: Reads::default(),
            counters: Counters::default(),
            topics: Topics::default(),
            locks: Locks::default(),
            resources: Resources::default(),
            transactions: History::default(),
            watches: Watches::default(),
            faults: FaultLedger::default(),
            recovery: Recovery::default(),
            disturbed: Bits::default(),
            redeliveries: 0,
            idle_subscribers: Vec::new(),
            led: None,
            size: None,
            joined_unannounced: false,
            initially: None,
            circular: false,
            unreported: None,
            straggled: false,
            reporters: 0,
            streams: Vec::new(),
            acknowledged_at: Vec::new(),
            no_stream: Stream::default(),
        }
    }

    /// The header names these members, among so many nodes.
    pub fn begin(&mut self, members: Members, size: usize) {
        self.size = (!members.is_dynamic).then_some(size);
        for node in (0..size.min(MAX_NODES) as u16).map(Node) {
            // No delivery waits for a node that does not serve.
            if !members.serves(node) {
                self.nodes.leave(node);
            }
            if !members.is_founder(node) {
                self.expect_join(node);
            }
        }
        self.members = members;
    }

    /// A node is going to join. If the system stores no past that it could get, it owes nothing until then.
    pub fn expect_join(&mut self, node: Node) {
        let has_no_past = self.crashes == Crashes::Stop && self.ok == Acknowledges::Taken;
        self.nodes.get_mut(node).owes_from = has_no_past.then_some(usize::MAX);
    }

    /// The messages of one sender, in its order.
    pub fn stream(&self, sender: Node) -> &Stream {
        self.streams.get(sender.at()).unwrap_or(&self.no_stream)
    }

    /// A message's position in its sender's order. `None` if the sender reports its broadcasts but not this one, or if the
    /// message belongs to one of too many lives.
    #[inline]
    pub fn place(&self, id: Id) -> Option<StreamPosition> {
        let entry = self.messages.get(id);
        let sender = entry.sender;
        let stream = self.stream(sender);
        let placed = match stream.reporting {
            Reporting::Reports => entry.is(MessageFlag::Broadcast),
            Reporting::Silent => entry.is(MessageFlag::Invoked),
            Reporting::Unknown => false,
        };
        if !placed {
            return None;
        }
        let first = stream.life_begins(entry.life)?;
        Some(StreamPosition { sender, life: entry.life, first, after: entry.after })
    }

    /// The rank of a message in its sender's stream. In a stream of acknowledgements, an unacknowledged message has no
    /// rank.
    pub fn rank(&self, id: Id) -> Option<u32> {
        let place = self.place(id)?;
        match self.stream(place.sender).reporting {
            Reporting::Reports => Some(place.after),
            _ => self.acknowledged_at.get(id.at()).copied().filter(|rank| *rank != u32::MAX),
        }
    }

    /// Whether a message's position is final, so that its deliveries can be judged.
    #[inline]
    pub fn settled(&self, id: Id) -> bool {
        let entry = self.messages.get(id);
        entry.is(MessageFlag::Judged) || self.stream(entry.sender).reporting == Reporting::Silent
    }

    /// Whether a message counts as broadcast: the sender reported the broadcast, or acknowledged the request and is still
    /// bound by that (`taken` binds while the node stays up).
    pub fn counts_as_broadcast(&self, id: Id) -> bool {
        let entry = self.messages.get(id);
        let crashed = self.nodes.get(entry.sender).crashes > 0;
        let binding = self.ok == Acknowledges::Delivered || !crashed;
        entry.is(MessageFlag::Broadcast) || entry.is(MessageFlag::Acknowledged) && binding
    }

    /// Whether the sender of a message crashed without acknowledging it, so that it may never have left.
    pub fn is_open(&self, id: Id) -> bool {
        let entry = self.messages.get(id);
        !entry.outlasts_crash() && self.stream(entry.sender).has_crashed_after(entry.after)
    }

    /// Marks the broadcast that so many later ones of its sender have followed by now.
    pub fn mark_resent(&mut self, sender: Node, distance: u32) {
        let stream = self.stream(sender);
        if let Some(rank) = (0..stream.len()).nth_back(distance as usize) {
            let id = stream.at(rank);
            self.messages.get_mut(id).mark(MessageFlag::Resent);
        }
    }

    /// A node has lost what it had not sent yet. The bundled algorithms store a message before they report it, so they lose none.
    pub fn lose_unsent(&mut self, node: Node) {
        if self.guarantees.is_some() {
            let messages = &self.messages;
            stream_of(&mut self.streams, node).crash(|id| messages.get(id).outlasts_crash());
        }
    }

    /// One daemon of a node has ended or started. If it logs the broadcasts, the cut in its log says so instead.
    pub fn daemon_restarts(&mut self, node: Node) {
        if !self.logs.declares_at(logs::BROADCAST, node) {
            self.lose_unsent(node);
        }
    }

    /// Whether a node owes deliveries. A publisher does not.
    pub fn is_receiver(&self, node: Node) -> bool {
        let state = self.nodes.get(node);
        if state.has_delivered() {
            return true;
        }
        if self.logs.has_deliveries { self.logs.declares_at(logs::DELIVER, node) } else { !state.only_sends }
    }

    /// Whether a node owes nothing, because it is broken or no member.
    pub fn faulty(&self, node: Node) -> bool {
        !self.members.has(node) || self.is_broken(node)
    }

    /// Whether a node may exit or fall silent now.
    pub fn may_stop(&self, node: Node) -> bool {
        let state = self.nodes.get(node);
        state.impairment.is_some() || state.lacks_process || !self.members.has(node)
    }

    /// The bound of `majority-serves` in ns, if the history has one.
    pub fn serves_within_ns(&self) -> Option<u64> {
        Some(self.guarantees.as_ref()?.serves_within_us?.saturating_mul(1_000))
    }

    /// Whether the heal did not reach a node, or a fault killed it and, in mode `recover`, it was not restarted. After a fault of
    /// its disk, it is also broken if it runs but does not serve.
    pub fn is_broken(&self, node: Node) -> bool {
        let state = self.nodes.get(node);
        let is_idle =
            || self.service.unready.contains_key(&node) || self.service.read_after_heal.get(&node) == Some(&false);
        if state.unhealed || state.is_excused() && is_idle() {
            return true;
        }
        match self.crashes {
            Crashes::Stop => state.crashes > 0,
            Crashes::Recover => state.down == Some(ExitCause::Kill),
        }
    }

    /// A client asked `node` to broadcast a message.
    pub fn invoked(&mut self, node: Node, message: Message, at: Moment) {
        let id = self.messages.named(message, node);
        let line = at.index;
        if !self.messages.get(id).is(MessageFlag::Invoked) {
            self.logs.record(node, at, EventKind::Request(id));
        } else {
            self.messages.get_mut(id).mark(MessageFlag::Retried);
        }
        let stream = stream_of(&mut self.streams, node);
        let entry = self.messages.get_mut(id);
        if entry.sender == node && entry.mark(MessageFlag::Invoked) && stream.reporting != Reporting::Reports {
            (entry.after, entry.life) = (stream.len(), stream.life());
            let state = self.nodes.get(node);
            stream.requests.push(Request {
                id,
                line,
                started: if state.down.is_some() { line } else { state.started },
            });
        }
    }

    /// A request was acknowledged. An acknowledgement without a request has no position in any order.
    pub fn acknowledged(&mut self, node: Node, message: Message) {
        let id = self.messages.named(message, node);
        let entry = self.messages.get_mut(id);
        // The reply may be recorded after a new process has taken over the name.
        let node = if self.members.first(entry.sender) == self.members.first(node) { entry.sender } else { node };
        let stream = stream_of(&mut self.streams, node);
        let news = entry.sender == node && entry.mark(MessageFlag::Acknowledged);
        if !news || !entry.is(MessageFlag::Invoked) || stream.reporting == Reporting::Reports {
            return;
        }
        if self.acknowledged_at.len() <= id.at() {
            self.acknowledged_at.resize(id.at() + 1, u32::MAX);
        }
        self.acknowledged_at[id.at()] = stream.len();
        stream.push(id);
    }

    /// A node reported a broadcast. Returns the message if this is the report that counts.
    pub fn broadcast(&mut self, node: Node, message: Message) -> Option<Id> {
        let id = self.messages.named(message, node);
        let entry = self.messages.get_mut(id);
        if entry.sender != node || !entry.mark(MessageFlag::Broadcast) {
            return None;
        }
        let stream = stream_of(&mut self.streams, node);
        if stream.reporting == Reporting::Unknown {
            stream.start_reporting();
            self.reporters += 1;
        }
        self.straggled |= stream.reporting == Reporting::Silent;
        if stream.reporting == Reporting::Reports {
            (entry.after, entry.life) = (stream.len(), stream.life());
            stream.push(id);
        }
        Some(id)
    }

    /// The next broadcasts of a node form an order of their own.
    pub fn begin_sequence(&mut self, node: Node, at: Moment) {
        self.logs.record(node, at, EventKind::NewSequence);
        self.logs.get_mut(node).sequences.push(at.index);
        stream_of(&mut self.streams, node).restarts();
    }

    /// The streams of all senders.
    pub fn streams(&self) -> impl Iterator<Item = (Node, &Stream)> {
        (0..).map(Node).zip(&self.streams)
    }

    /// Whether some messages have no position, because their sender had too many lives.
    pub fn has_too_many_lives(&self) -> bool {
        self.streams.iter().any(|stream| stream.life() == u8::MAX)
            && self.messages.iter().any(|(_, of)| of.life == u8::MAX)
    }

    /// How many nodes may still deliver in a life that counts; `usize::MAX` if the history does not list its nodes.
    #[inline]
    pub fn staying(&self) -> usize {
        self.size.map_or(usize::MAX, |size| size.saturating_sub(self.nodes.gone()))
    }

    /// Whether every such node has delivered a message.
    pub fn is_everywhere(&self, id: Id) -> bool {
        let staying = |node: &Node| !self.nodes.get(*node).gone;
        self.size.is_some_and(|size| (0..size as u16).map(Node).filter(staying).all(|node| self.nodes.has(node, id)))
    }

    /// A life of a node has ended, in the node's own order. In mode `stop` later lives do not count.
    pub fn left(&mut self, node: Node) {
        if self.crashes == Crashes::Stop {
            self.nodes.leave(node);
        }
    }

    /// A life begins. Returns whether it is a later one. In mode `stop` its broadcasts form an order of their own.
    pub fn started(&mut self, node: Node, at: Moment) -> bool {
        self.logs.record(node, at, EventKind::Start);
        let state = self.nodes.get_mut(node);
        state.lives += 1;
        (state.lacks_process, state.started, state.gave_up) = (false, at.index, None);
        state.recover(RecoveryStep::Started);
        state.comeback.restart();
        state.passing_errors.retain(|id| self.faults.is_in_force(*id));
        state.version = state.next_version.take().or(state.version);
        let came_back = state.down.take().is_some();
        let later = came_back || state.lives > 1;
        if later {
            self.replicas.restarted(node);
        }
        if later && self.crashes == Crashes::Stop {
            stream_of(&mut self.streams, node).restarts();
        }
        later
    }

    /// A node claimed to lead a term.
    pub fn led(&mut self, node: Node, term: u64) {
        match &mut self.led {
            Some((highest, _)) if *highest > term => {}
            Some((highest, leaders)) if *highest == term => {
                if !leaders.contains(&node) {
                    leaders.push(node);
                }
            }
            led => *led = Some((term, vec![node])),
        }
    }

    /// A life has ended.
    pub fn exited(&mut self, node: Node, cause: ExitCause) {
        self.lose_unsent(node);
        let state = self.nodes.get_mut(node);
        state.down = Some(cause);
        match cause {
            ExitCause::Kill => state.crashes += 1,
            ExitCause::Itself => state.falls += 1,
        }
    }

    /// The file has ended: a node that has not reported a broadcast so far never will.
    pub fn close(&mut self) {
        for stream in &mut self.streams {
            if stream.reporting == Reporting::Unknown {
                stream.reporting = Reporting::Silent;
            }
        }
    }
}

fn stream_of(streams: &mut Vec<Stream>, node: Node) -> &mut Stream {
    if node.at() >= streams.len() {
        streams.resize_with(node.at() + 1, Stream::default);
    }
    &mut streams[node.at()]
}
