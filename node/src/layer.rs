//! Layers: algorithms without IO, on top of each other as in the lectures (FIFO over eager reliable over reliable links).
//!
//! A layer takes a request from above, a packet from below, a time-out, or its stable records after a crash, and answers by
//! filling its outbox. It has no clock, no socket and no randomness of its own, so the same layer runs in a real process, in
//! lockstep and in a simulation. The contract with whoever runs it, after etcd/raft's `Ready`: **what a step stores is
//! durable before anything else of that step leaves the node, and what leaves, leaves in the order of the outbox.**

use serde::Deserialize;

use crate::bugs::{Bug, PlantedBugs};
use crate::id::NodeId;
use crate::indication::Indication;
use crate::packet::{Packet, Payload};
use crate::reply::{Reply, TIMEOUT, UNAVAILABLE};

/// Nanoseconds since the node started.
pub type Nanos = u64;

/// The receiver of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum To {
    /// Every other node.
    Others,
    /// One node.
    One(NodeId),
}

/// One layer of a stack.
pub trait Layer: std::fmt::Debug {
    /// Handles a request from the layer above (or the application) to send or broadcast a packet. A broadcast layer gets
    /// [`To::Others`], and delivers to its own node too.
    fn request(&mut self, to: To, packet: Packet, cx: &mut Context<'_>);

    /// Handles a packet from the layer below (or the network). It comes from another node or, above a broadcast layer, from
    /// this one.
    fn receive(&mut self, from: NodeId, packet: Packet, cx: &mut Context<'_>);

    /// Starts the layer, before any other call.
    fn start(&mut self, cx: &mut Context<'_>) {
        let _ = cx;
    }

    /// Handles a timer of this layer.
    fn timeout(&mut self, timer: u32, cx: &mut Context<'_>) {
        let _ = (timer, cx);
    }

    /// Restores the layer after a crash, with its stored records in order. This comes before [`Layer::start`], and only if
    /// there are records.
    fn recover(&mut self, records: &[Vec<u8>], cx: &mut Context<'_>) {
        let _ = (records, cx);
    }

    /// Whether this layer stores its deliveries, and repeats all of them after a crash, in the same order. Then the layers
    /// above reach the same state again, and the application's messages have positions.
    fn is_logged(&self) -> bool {
        false
    }

    /// The content that the application can read if this layer is at the top, with its name in the reply; `None` for the
    /// delivered messages.
    fn read(&self) -> Option<(&'static str, Payload)> {
        None
    }

    /// Whether this layer, at the top of a stack, answers requests of this type, and not only broadcasts.
    fn takes(&self, kind: &str) -> bool {
        let _ = kind;
        false
    }

    /// Whether this layer, at the top of a stack, accepts broadcasts.
    fn broadcasts(&self) -> bool {
        true
    }

    /// Whether this layer, at the top of a stack, reports itself when a request is accepted and when it is done
    /// ([`Context::taken`], [`Context::done`]). For other layers, both are the case immediately.
    fn answers_later(&self) -> bool {
        false
    }
}

/// The common information for all layers.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    /// This node.
    pub me: NodeId,
    /// All nodes, including this one, in the order of `init`.
    pub nodes: Vec<NodeId>,
    /// Which incarnation this is, from 1.
    pub incarnation: u32,
    /// The seed of random choices.
    pub seed: u64,
    /// The planted bugs, if any.
    pub bugs: PlantedBugs,
}

/// An action of a layer, in order.
#[derive(Clone, Debug)]
pub enum Wish {
    /// Send a packet through the layer below.
    Below(To, Packet),
    /// Pass a packet from this node to the layer above.
    Above(NodeId, Packet),
    /// Call [`Layer::timeout`] at this time; replaces an earlier time of the same timer.
    Timer(u32, Nanos),
    /// Report that the request to broadcast this message was accepted.
    Taken(u64),
    /// Deliver a message to the application, at this position of the node's delivery log.
    DeliverAt(u64, u64),
    /// Answer the application's request with this number. That of a broadcast is its message.
    Reply(u64, Reply),
    /// Make a record durable.
    Store(Vec<u8>),
    /// Write a record that is only durable after the next stored one.
    StoreLazily(Vec<u8>),
    /// Replace all records of this layer by these, durably.
    Rewrite(Vec<Vec<u8>>),
    /// Report an event to the observer.
    Indicate(Indication),
    /// Write a complaint to the node's log.
    Complain(String),
}

/// A layer's view of its node during one step, and its outbox.
#[derive(Debug)]
pub struct Context<'a> {
    /// This node's identity.
    pub identity: &'a NodeIdentity,
    /// The time of this step.
    pub now: Nanos,
    outbox: Vec<Wish>,
}

impl<'a> Context<'a> {
    /// A context with an empty outbox.
    pub fn new(identity: &'a NodeIdentity, now: Nanos) -> Self {
        Self { identity, now, outbox: Vec::new() }
    }

    /// This node.
    pub fn me(&self) -> NodeId {
        self.identity.me
    }

    /// The position of a node in the order of `init`; `None` for an unknown one.
    pub fn place(&self, node: NodeId) -> Option<usize> {
        self.identity.nodes.iter().position(|known| *known == node)
    }

    /// Every other node.
    pub fn others(&self) -> impl Iterator<Item = NodeId> + use<'a> {
        let me = self.identity.me;
        self.identity.nodes.iter().copied().filter(move |node| *node != me)
    }

    /// Sends through the layer below.
    pub fn send(&mut self, to: To, packet: Packet) {
        self.outbox.push(Wish::Below(to, packet));
    }

    /// Delivers to the layer above.
    pub fn deliver(&mut self, from: NodeId, packet: Packet) {
        self.outbox.push(Wish::Above(from, packet));
    }

    /// Sets a timer, which replaces an earlier time of the same timer.
    pub fn timer(&mut self, timer: u32, after: Nanos) {
        self.outbox.push(Wish::Timer(timer, self.now.saturating_add(after)));
    }

    /// Makes a record durable before anything else of this step leaves.
    pub fn store(&mut self, record: Vec<u8>) {
        self.outbox.push(Wish::Store(record));
    }

    /// Writes a record that is only durable after the next stored one. No output of the node may depend on it.
    pub fn store_lazily(&mut self, record: Vec<u8>) {
        self.outbox.push(Wish::StoreLazily(record));
    }

    /// Replaces all records of this layer by these, durably, after a compaction.
    pub fn rewrite(&mut self, records: Vec<Vec<u8>>) {
        self.outbox.push(Wish::Rewrite(records));
    }

    /// Reports that a broadcast was accepted; see [`Layer::answers_later`].
    pub fn taken(&mut self, message: u64) {
        self.outbox.push(Wish::Taken(message));
    }

    /// Delivers to the application at a position, from 1, in the node's delivery log, which survives crashes. A restarted node
    /// repeats, at the same positions, all deliveries that may not have been seen.
    pub fn deliver_at(&mut self, position: u64, message: u64) {
        self.outbox.push(Wish::DeliverAt(position, message));
    }

    /// Answers a request of the application; see [`Layer::answers_later`].
    pub fn done(&mut self, message: u64) {
        self.reply(message, Reply::Done);
    }

    /// Refuses a request, which has no effect and never will.
    pub fn refuse(&mut self, message: u64, why: impl Into<String>) {
        self.reply(message, Reply::refused(UNAVAILABLE, why));
    }

    /// Gives up a request, whose outcome is unknown.
    pub fn give_up(&mut self, request: u64, why: impl Into<String>) {
        self.reply(request, Reply::refused(TIMEOUT, why));
    }

    /// Reports to the observer.
    pub fn indicate(&mut self, indication: Indication) {
        self.outbox.push(Wish::Indicate(indication));
    }

    /// Reports the term in which a node restarts, if it has stored one. The crash may have lost the first report.
    pub(crate) fn indicate_restored_term(&mut self, term: u64) {
        if term > 0 {
            self.indicate(Indication::Term { term });
        }
    }

    /// Answers a request with a named value.
    pub fn answer(&mut self, request: u64, name: &'static str, value: Payload) {
        self.reply(request, Reply::Value(name, value));
    }

    /// Answers a request with its result.
    pub fn reply(&mut self, request: u64, reply: Reply) {
        self.outbox.push(Wish::Reply(request, reply));
    }

    /// Writes a complaint to the node's log.
    pub fn complain(&mut self, what: String) {
        self.outbox.push(Wish::Complain(what));
    }

    /// Parses the layer's message in a packet from below. Invalid ones are logged and ignored.
    pub fn read<'p, T: Deserialize<'p>>(&mut self, from: NodeId, packet: &'p Packet) -> Option<T> {
        let read = packet.payload.read();
        read.map_err(|error| self.complain(format!("{from} sent an unreadable message: {error}"))).ok()
    }

    /// Whether this bug is planted, for the one line where an algorithm deviates.
    pub fn bug(&self, bug: Bug) -> bool {
        self.identity.bugs.has(bug)
    }

    /// The actions of this step.
    pub fn into_outbox(self) -> Vec<Wish> {
        self.outbox
    }
}
