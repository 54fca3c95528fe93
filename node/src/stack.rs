//! The stack: layers on top of each other, as one object that a runtime drives.
//!
//! Requests go down and packets go up through a queue, in the order of the layers' actions. Packets that leave at the bottom go
//! to the network, and those that leave at the top are delivered to the application.

use std::collections::{BTreeMap, VecDeque};

use crate::id::NodeId;
use crate::indication::Indication;
use crate::layer::{Context, Layer, Nanos, NodeIdentity, To, Wish};
use crate::packet::{Key, Packet, Payload};
use crate::reply::Reply;

/// The outputs of a node's step, in order. Records must be durable before anything else of the step leaves.
#[derive(Clone, Debug)]
pub enum Output {
    /// A frame for another node.
    Send {
        /// The receiver.
        to: NodeId,
        /// The name of the protocol step.
        key: Key,
        /// The body of the envelope.
        body: Payload,
    },
    /// The node accepted a message for broadcast.
    Broadcast(u64),
    /// The node delivered a message, with its position if there is a delivery log.
    Deliver(u64, Option<u64>),
    /// The answer to the request with this number. That of a broadcast is its message.
    Reply(u64, Reply),
    /// Another event for the observer.
    Indicate(Indication),
    /// A change of stable storage.
    Store(Stored),
    /// A line for the node's log.
    Complain(String),
}

/// The change of stable storage for the layer at this position in the stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stored {
    /// A new record, durable before anything else of the step leaves.
    Record(u32, Vec<u8>),
    /// A new record, durable with the next durable one.
    Lazy(u32, Vec<u8>),
    /// Records that replace all others of this layer, durable before anything else of the step leaves.
    Instead(u32, Vec<Vec<u8>>),
}

/// Layers from top to bottom.
pub struct Stack {
    identity: NodeIdentity,
    layers: Vec<Box<dyn Layer>>,
    timers: BTreeMap<(usize, u32), Nanos>,
    /// The position of the last delivery, if a layer has a log.
    position: Option<u64>,
}

/// An event on its way through the stack.
enum Event {
    Start(usize),
    Request(usize, To, Packet),
    Receive(usize, NodeId, Packet),
    Timeout(usize, u32),
    Recover(usize, Vec<Vec<u8>>),
}

impl Stack {
    /// A stack of these layers, from top to bottom.
    pub fn new(identity: NodeIdentity, layers: Vec<Box<dyn Layer>>) -> Self {
        assert!(!layers.is_empty(), "a stack has at least one layer");
        let position = layers.iter().any(|layer| layer.is_logged()).then_some(0);
        Self { identity, layers, timers: BTreeMap::new(), position }
    }

    /// Starts the layers, from bottom to top.
    pub fn start(&mut self, now: Nanos) -> Vec<Output> {
        let mut outputs = Vec::new();
        for layer in (0..self.layers.len()).rev() {
            self.run(now, Event::Start(layer), &mut outputs);
        }
        outputs
    }

    /// The application broadcasts a message.
    pub fn broadcast(&mut self, now: Nanos, message: u64) -> Vec<Output> {
        let later = self.layers[0].answers_later();
        let mut outputs = if later { Vec::new() } else { vec![Output::Broadcast(message)] };
        self.run(now, Event::Request(0, To::Others, Packet::application(message)), &mut outputs);
        if !later {
            outputs.push(Output::Reply(message, Reply::Done));
        }
        outputs
    }

    /// Handles any other request of the application, which the top layer understands ([`crate::request::Request`]).
    pub fn ask(&mut self, now: Nanos, packet: Packet) -> Vec<Output> {
        let mut outputs = Vec::new();
        self.run(now, Event::Request(0, To::Others, packet), &mut outputs);
        outputs
    }

    /// The content that the application can read, with its name in the reply; `None` for the delivered messages.
    pub fn read(&self) -> Option<(&'static str, Payload)> {
        self.layers[0].read()
    }

    /// Whether [`Stack::ask`] accepts requests of this type.
    pub fn takes(&self, kind: &str) -> bool {
        self.layers[0].takes(kind)
    }

    /// Whether [`Stack::broadcast`] is supported.
    pub fn broadcasts(&self) -> bool {
        self.layers[0].broadcasts()
    }

    /// Handles a frame from another node.
    pub fn receive(&mut self, now: Nanos, from: NodeId, packet: Packet) -> Vec<Output> {
        let mut outputs = Vec::new();
        self.run(now, Event::Receive(self.layers.len() - 1, from, packet), &mut outputs);
        outputs
    }

    /// Fires all timers that are due `now`, in order.
    pub fn wake(&mut self, now: Nanos) -> Vec<Output> {
        let mut outputs = Vec::new();
        while let Some((layer, timer)) = self.due(now) {
            self.timers.remove(&(layer, timer));
            self.run(now, Event::Timeout(layer, timer), &mut outputs);
        }
        outputs
    }

    /// Restores the layers after a crash, with their records. This comes before [`Stack::start`].
    pub fn recover(&mut self, now: Nanos, records: Vec<(u32, Vec<u8>)>) -> Vec<Output> {
        let mut outputs = Vec::new();
        // From bottom to top, because upper layers may already use lower ones.
        for layer in (0..self.layers.len()).rev() {
            let own = records.iter().filter(|(place, _)| *place as usize == layer);
            let own = own.map(|(_, record)| record.clone()).collect();
            self.run(now, Event::Recover(layer, own), &mut outputs);
        }
        outputs
    }

    /// When to call [`Stack::wake`] next.
    pub fn next_wake(&self) -> Option<Nanos> {
        self.timers.values().min().copied()
    }

    fn due(&self, now: Nanos) -> Option<(usize, u32)> {
        let due = self.timers.iter().filter(|(_, at)| **at <= now);
        due.min_by_key(|(timer, at)| (**at, **timer)).map(|(timer, _)| *timer)
    }

    fn run(&mut self, now: Nanos, first: Event, outputs: &mut Vec<Output>) {
        // Most inputs cause no further event, and then the queue needs no memory.
        let (mut first, mut queue) = (Some(first), VecDeque::new());
        while let Some(event) = first.take().or_else(|| queue.pop_front()) {
            let mut cx = Context::new(&self.identity, now);
            let at = match event {
                Event::Start(at) => {
                    self.layers[at].start(&mut cx);
                    at
                }
                Event::Request(at, to, packet) => {
                    self.layers[at].request(to, packet, &mut cx);
                    at
                }
                Event::Receive(at, from, packet) => {
                    self.layers[at].receive(from, packet, &mut cx);
                    at
                }
                Event::Timeout(at, timer) => {
                    self.layers[at].timeout(timer, &mut cx);
                    at
                }
                Event::Recover(at, records) => {
                    self.layers[at].recover(&records, &mut cx);
                    at
                }
            };
            let wishes = cx.into_outbox();
            wishes.into_iter().for_each(|wish| self.grant(at, wish, &mut queue, outputs));
        }
    }

    fn grant(&mut self, at: usize, wish: Wish, queue: &mut VecDeque<Event>, outputs: &mut Vec<Output>) {
        match wish {
            Wish::Below(to, packet) if at + 1 < self.layers.len() => {
                queue.push_back(Event::Request(at + 1, to, packet))
            }
            Wish::Below(to, packet) => self.transmit(to, &packet, outputs),
            Wish::Above(from, packet) if at > 0 => queue.push_back(Event::Receive(at - 1, from, packet)),
            Wish::Above(from, packet) => {
                // Packets at the top always have the number of a message.
                outputs.push(match packet.payload.read() {
                    Ok(message) => {
                        self.position = self.position.map(|position| position + 1);
                        Output::Deliver(message, self.position)
                    }
                    Err(error) => Output::Complain(format!("{from} sent an invalid message: {error}")),
                });
            }
            Wish::Timer(timer, time) => {
                self.timers.insert((at, timer), time);
            }
            Wish::Taken(message) => outputs.push(Output::Broadcast(message)),
            Wish::DeliverAt(position, message) => outputs.push(Output::Deliver(message, Some(position))),
            Wish::Reply(request, reply) => outputs.push(Output::Reply(request, reply)),
            Wish::Store(record) => outputs.push(Output::Store(Stored::Record(at as u32, record))),
            Wish::StoreLazily(record) => outputs.push(Output::Store(Stored::Lazy(at as u32, record))),
            Wish::Rewrite(records) => outputs.push(Output::Store(Stored::Instead(at as u32, records))),
            Wish::Indicate(indication) => outputs.push(Output::Indicate(indication)),
            Wish::Complain(what) => outputs.push(Output::Complain(what)),
        }
    }

    /// Frames for the network, which is the lectures' fair-loss link.
    fn transmit(&self, to: To, packet: &Packet, outputs: &mut Vec<Output>) {
        let me = self.identity.me;
        let receivers = self.identity.nodes.iter().copied().filter(|node| match to {
            To::Others => *node != me,
            To::One(one) => *node == one && one != me,
        });
        outputs.extend(receivers.map(|to| {
            let (key, body) = (packet.key.clone(), packet.payload.clone());
            Output::Send { to, key, body }
        }));
    }
}
