//! A network in memory, in virtual time: it drives real stacks, loses, doubles, delays and cuts what they send, pauses and
//! kills them. One seed, one run.

pub(crate) mod clients;
pub(crate) mod objects;
pub(crate) mod properties;
pub(crate) mod replicas;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde_json::{Value, json};
use temblor_node::algorithms::{self, Settings};
use temblor_node::bugs::PlantedBugs;
use temblor_node::id::NodeId;
use temblor_node::indication::Indication;
use temblor_node::layer::{Layer, NodeIdentity};
use temblor_node::packet::{Key, Packet, Payload};
use temblor_node::records::Records;
use temblor_node::reply::{Refused, Reply, TIMEOUT, UNAVAILABLE};
use temblor_node::rpc::Charge;
use temblor_node::stack::{Output, Stack, Stored};

/// A millisecond of virtual time.
pub(crate) const MS: u64 = 1_000_000;
/// A frame's minimum delay, ns.
const LATENCY: u64 = 200_000;
/// The most extra delay: frames overtake each other.
const JITTER: u64 = 400_000;

/// A directed link.
pub(crate) type Link = (u32, u32);

/// Builds the layers of a node.
type Build = Box<dyn Fn() -> Vec<Box<dyn Layer>>>;

/// A cluster n1, n2, ... and all that is on its way.
pub(crate) struct Network {
    pub now: u64,
    pub nodes: BTreeMap<u32, Node>,
    pub cut: BTreeSet<Link>,
    pub doubled: BTreeSet<Link>,
    /// Lost frames per thousand.
    pub loss_permille: u64,
    /// Every frame that was sent, whatever became of it.
    pub sent: Vec<Sent>,
    /// The clients' requests, by number.
    pub calls: Vec<clients::Call>,
    queue: BTreeMap<(u64, u64), Event>,
    chance: u64,
    events: u64,
    build: Build,
}

/// One node and its reports.
pub(crate) struct Node {
    pub stack: Stack,
    pub state: State,
    pub broadcast: Vec<u64>,
    pub delivered: Vec<u64>,
    /// Its delivery log, where it keeps one: of all its incarnations.
    pub log: BTreeMap<u64, u64>,
    /// Requests that it has answered, and refused.
    pub done: Vec<u64>,
    pub refused: Vec<u64>,
    /// Requests that it has given up.
    pub given_up: Vec<u64>,
    /// With the times at which they were made.
    pub indications: Vec<(u64, Indication)>,
    pub complaints: Vec<String>,
    /// What is on stable storage, and how much of that is durable.
    pub disk: Records,
    pub durable: usize,
    incarnation: u32,
    wake: Option<u64>,
    /// Inputs that came during a pause.
    waiting: Vec<Event>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Up,
    Paused,
    Killed,
    /// It ended by itself.
    Fell,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Sent {
    pub link: Link,
    pub key: String,
    pub body: String,
}

#[derive(Clone, Debug)]
enum Event {
    Frame { link: Link, key: String, body: String },
    Wake { node: u32, at: u64 },
}

/// A system of the table.
pub(crate) fn network(name: &str, over: Option<&str>, nodes: u32) -> Network {
    let algorithm = algorithms::system(name, over).unwrap();
    Network::of(|| (algorithm.build)(Settings::default()), nodes)
}

impl Network {
    pub(crate) fn of(build: impl Fn() -> Vec<Box<dyn Layer>> + 'static, count: u32) -> Network {
        let nodes: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let identity = |me: NodeId| NodeIdentity {
            me,
            nodes: nodes.clone(),
            incarnation: 1,
            seed: u64::from(me.0),
            bugs: PlantedBugs::default(),
        };
        let node = |me: &NodeId| (me.0, Node::new(Stack::new(identity(*me), build())));
        let mut network = Network {
            now: 0,
            nodes: nodes.iter().map(node).collect(),
            cut: BTreeSet::new(),
            doubled: BTreeSet::new(),
            loss_permille: 0,
            sent: Vec::new(),
            calls: Vec::new(),
            queue: BTreeMap::new(),
            chance: 1,
            events: 0,
            build: Box::new(build),
        };
        nodes.iter().for_each(|node| network.step(node.0, Stack::start));
        network
    }

    /// Begins the next incarnation of a node that was killed, with what it had stored.
    pub(crate) fn restart(&mut self, at: u32) {
        let nodes = self.nodes.keys().copied().map(NodeId).collect();
        let layers = (self.build)();
        let node = self.nodes.get_mut(&at).unwrap();
        assert!(matches!(node.state, State::Killed | State::Fell), "n{at} is up");
        node.incarnation += 1;
        let incarnation = node.incarnation;
        let seed = u64::from(at) << 32 | u64::from(incarnation);
        let bugs = PlantedBugs::default();
        node.stack = Stack::new(NodeIdentity { me: NodeId(at), nodes, incarnation, seed, bugs }, layers);
        (node.state, node.wake) = (State::Up, None);
        node.waiting.clear();
        let records = node.disk.clone();
        if !records.is_empty() {
            self.step(at, |stack, now| stack.recover(now, records));
        }
        self.step(at, Stack::start);
    }

    /// Kills a node, and takes from its disk what it had not made durable.
    pub(crate) fn kill_and_lose(&mut self, at: u32) {
        self.kill(at);
        let node = self.node(at);
        node.disk.truncate(node.durable);
    }

    /// The same system with other chances.
    pub(crate) fn seeded(mut self, seed: u64) -> Network {
        self.chance = seed.wrapping_mul(2).wrapping_add(1);
        self
    }

    pub(crate) fn broadcast(&mut self, node: u32, message: u64) {
        self.step(node, |stack, now| stack.broadcast(now, message));
    }

    /// The application asks a node for a charge.
    pub(crate) fn charge(&mut self, node: u32, charge: Charge) {
        let packet = Packet { key: Key::new("charge", charge.charge), payload: Payload::encode(&charge) };
        self.step(node, |stack, now| stack.ask(now, packet));
    }

    /// A frame that nobody sent.
    pub(crate) fn forge(&mut self, link: Link, body: &str) {
        self.arrive(Event::Frame { link, key: "forged".to_owned(), body: body.to_owned() });
    }

    pub(crate) fn cut(&mut self, links: &[Link]) {
        self.cut.extend(links);
    }

    pub(crate) fn mend(&mut self, links: &[Link]) {
        self.cut.retain(|link| !links.contains(link));
    }

    pub(crate) fn kill(&mut self, node: u32) {
        self.node(node).state = State::Killed;
        self.node(node).waiting.clear();
    }

    pub(crate) fn pause(&mut self, node: u32) {
        if self.node(node).state == State::Up {
            self.node(node).state = State::Paused;
        }
    }

    pub(crate) fn resume(&mut self, node: u32) {
        if self.node(node).state == State::Paused {
            self.node(node).state = State::Up;
            let waiting = std::mem::take(&mut self.node(node).waiting);
            waiting.into_iter().for_each(|event| self.arrive(event));
        }
    }

    /// All faults end; dead nodes stay dead.
    pub(crate) fn heal(&mut self) {
        self.cut.clear();
        self.doubled.clear();
        self.loss_permille = 0;
        let nodes: Vec<u32> = self.nodes.keys().copied().collect();
        nodes.into_iter().for_each(|node| self.resume(node));
    }

    /// Advances the time.
    pub(crate) fn run_for(&mut self, span: u64) {
        let end = self.now + span;
        while let Some(event) = self.next_until(end) {
            self.arrive(event);
        }
        self.now = end;
    }

    /// Lets time pass until something is so.
    pub(crate) fn until(&mut self, condition: impl Fn(&Network) -> bool) {
        let end = self.now + 5_000 * MS;
        while !condition(self) {
            let next = self.next_until(end).expect("it comes in time");
            self.arrive(next);
        }
    }

    /// The delivery log of a node.
    pub(crate) fn log(&self, node: u32) -> Vec<u64> {
        self.nodes[&node].log.values().copied().collect()
    }

    pub(crate) fn delivered(&self, node: u32) -> &[u64] {
        &self.nodes[&node].delivered
    }

    /// How many frames with this key have been sent on this link.
    pub(crate) fn count(&self, link: Link, key: &str) -> usize {
        self.sent.iter().filter(|sent| sent.link == link && sent.key == key).count()
    }

    /// How many frames with a key that begins so have been sent on this link.
    pub(crate) fn count_steps(&self, link: Link, step: &str) -> usize {
        self.sent.iter().filter(|sent| sent.link == link && sent.key.starts_with(step)).count()
    }

    fn next_until(&mut self, end: u64) -> Option<Event> {
        let entry = self.queue.first_entry().filter(|entry| entry.key().0 <= end)?;
        self.now = self.now.max(entry.key().0);
        Some(entry.remove())
    }

    fn arrive(&mut self, event: Event) {
        let at = match &event {
            Event::Frame { link, .. } => link.1,
            Event::Wake { node, .. } => *node,
        };
        match (self.node(at).state, event) {
            (State::Paused, event) => self.node(at).waiting.push(event),
            (State::Up, Event::Frame { link, key, body }) => {
                let body: Box<serde_json::value::RawValue> = serde_json::from_str(&body).unwrap();
                let packet = Packet { key: Key::from_wire(&key), payload: Payload::from_wire(&body) };
                self.step(at, |stack, now| stack.receive(now, NodeId(link.0), packet));
            }
            (State::Up, Event::Wake { at: due, .. }) if self.node(at).wake == Some(due) => {
                self.node(at).wake = None;
                self.step(at, Stack::wake);
            }
            (State::Up | State::Killed | State::Fell, _) => {}
        }
    }

    fn step(&mut self, at: u32, act: impl FnOnce(&mut Stack, u64) -> Vec<Output>) {
        let now = self.now;
        let node = self.node(at);
        if node.state != State::Up {
            return;
        }
        let Ok(outputs) = catch_unwind(AssertUnwindSafe(|| act(&mut node.stack, now))) else {
            node.state = State::Fell;
            return;
        };
        for output in outputs {
            self.answered(&output);
            match output {
                Output::Send { to, key, body } => self.send((at, to.0), key.as_str(), body.raw().get()),
                Output::Broadcast(message) => self.node(at).broadcast.push(message),
                Output::Deliver(message, None) => self.node(at).delivered.push(message),
                Output::Deliver(message, Some(position)) => self.node(at).deliver_at(position, message),
                Output::Reply(number, Reply::Refused(Refused { code: UNAVAILABLE, .. })) => {
                    self.node(at).refused.push(number);
                }
                Output::Reply(number, Reply::Refused(Refused { code: TIMEOUT, .. })) => {
                    self.node(at).given_up.push(number);
                }
                Output::Reply(number, _) => self.node(at).done.push(number),
                Output::Complain(what) => self.node(at).complaints.push(what),
                Output::Indicate(indication) => self.node(at).indications.push((now, indication)),
                Output::Store(stored) => self.node(at).store(stored),
            }
        }
        self.rearm(at);
    }

    /// Somebody asked for this.
    fn answered(&mut self, output: &Output) {
        let Output::Reply(number, reply) = output else { return };
        let Some(call) = self.calls.get_mut(*number as usize).filter(|call| call.answered.is_none()) else { return };
        let kind = format!("{}_ok", call.kind);
        let body = match reply {
            Reply::Done => json!({ "type": kind }),
            Reply::Value(name, value) => json!({ "type": kind, *name: value.read::<Value>().expect("it is JSON") }),
            Reply::Refused(Refused { code, text }) => json!({ "type": "error", "code": code, "text": text }),
        };
        call.answered = Some((self.now, body));
    }

    fn rearm(&mut self, at: u32) {
        let next = self.node(at).stack.next_wake();
        if next != self.node(at).wake {
            self.node(at).wake = next;
            if let Some(due) = next {
                self.enqueue(due.max(self.now), Event::Wake { node: at, at: due });
            }
        }
    }

    fn send(&mut self, link: Link, key: &str, body: &str) {
        let frame = Event::Frame { link, key: key.to_owned(), body: body.to_owned() };
        self.sent.push(Sent { link, key: key.to_owned(), body: body.to_owned() });
        if self.cut.contains(&link) || self.draw(1000) < self.loss_permille {
            return;
        }
        for _ in 0..=usize::from(self.doubled.contains(&link)) {
            let due = self.now + LATENCY + self.draw(JITTER);
            self.enqueue(due, frame.clone());
        }
    }

    fn enqueue(&mut self, due: u64, event: Event) {
        self.events += 1;
        self.queue.insert((due, self.events), event);
    }

    /// A number below `limit` (SplitMix64).
    pub(crate) fn draw(&mut self, limit: u64) -> u64 {
        self.chance = self.chance.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.chance ^ (self.chance >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) % limit
    }

    fn node(&mut self, node: u32) -> &mut Node {
        self.nodes.get_mut(&node).unwrap()
    }
}

impl Node {
    fn new(stack: Stack) -> Node {
        Node {
            stack,
            state: State::Up,
            broadcast: vec![],
            delivered: vec![],
            log: BTreeMap::new(),
            done: vec![],
            refused: vec![],
            given_up: vec![],
            indications: vec![],
            complaints: vec![],
            disk: vec![],
            durable: 0,
            incarnation: 1,
            wake: None,
            waiting: vec![],
        }
    }

    /// A position holds one message, in all lives of a node.
    fn deliver_at(&mut self, position: u64, message: u64) {
        let there = *self.log.entry(position).or_insert(message);
        assert_eq!(there, message, "position {position}");
    }

    fn store(&mut self, stored: Stored) {
        let lazy = matches!(stored, Stored::Lazy(..));
        match stored {
            Stored::Record(layer, record) | Stored::Lazy(layer, record) => self.disk.push((layer, record)),
            Stored::Instead(layer, records) => {
                self.disk.retain(|(of, _)| *of != layer);
                self.disk.extend(records.into_iter().map(|record| (layer, record)));
            }
        }
        self.durable = if lazy { self.durable } else { self.disk.len() };
    }
}
