//! A node without IO: its stack, the clients that wait for it, and its journal.
//!
//! Each input returns its effects in order. A process and a simulation carry them out, and both ask [`Node::sync`] first, because
//! stored data is durable before anything else of its step leaves.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::id::NodeId;
use crate::indication::Indication;
use crate::journal::{DamagedFile, FileChange, Files, JournalWriter};
use crate::layer::Nanos;
use crate::packet::{Key, Packet, Payload};
use crate::records::Records;
use crate::reply::{MALFORMED, NOT_SUPPORTED, Reply};
use crate::request::Request;
use crate::rpc::Charge;
use crate::stack::{Output, Stack, Stored};

/// A running node. `C` is what it needs to know of a client to answer it.
pub struct Node<C> {
    stack: Stack,
    journal: JournalWriter,
    /// The records from earlier incarnations, until the start.
    records: Records,
    /// The changes of stable storage since the last sync.
    stored: Vec<Stored>,
    /// The deliveries for `read`: 8 bytes per message.
    delivered: Vec<u64>,
    /// The client that waits for each request.
    waiting: BTreeMap<u64, Vec<Asker<C>>>,
    /// How many requests got their number from the node.
    numbered: u64,
}

/// A client that waits for a reply.
#[derive(Debug)]
pub struct Asker<C> {
    /// The client.
    pub client: C,
    /// The type of the reply, such as `read_ok`.
    pub reply: String,
}

/// An effect of an input.
#[derive(Debug)]
pub enum Effect<C> {
    /// A frame for another node.
    Send {
        /// The receiver.
        to: NodeId,
        /// The name of the protocol step.
        key: Key,
        /// The body of the envelope.
        body: Payload,
    },
    /// A report to the observer.
    Report(Indication),
    /// The answer to all clients that wait for it.
    Answer(Vec<Asker<C>>, Reply),
    /// A line for the node's log.
    Complain(String),
}

/// A request with its number, which that of a broadcast and of a charge have from their clients.
enum Task {
    Broadcast(u64),
    Ask(u64, Packet),
}

impl<C> Node<C> {
    /// A node with the files of its earlier incarnations. The actions come before everything else.
    ///
    /// # Errors
    /// A record before the end of a file is damaged.
    pub fn open(stack: Stack, files: &Files) -> Result<(Self, Vec<FileChange>), DamagedFile> {
        let (journal, records, actions) = JournalWriter::open(files)?;
        let (stored, delivered, waiting) = (Vec::new(), Vec::new(), BTreeMap::new());
        Ok((Self { stack, journal, records, stored, delivered, waiting, numbered: 0 }, actions))
    }

    /// Starts the stack, after it has got its records back.
    pub fn start(&mut self, now: Nanos) -> Vec<Effect<C>> {
        let records = std::mem::take(&mut self.records);
        let mut outputs = if records.is_empty() { Vec::new() } else { self.stack.recover(now, records) };
        outputs.extend(self.stack.start(now));
        self.effects(outputs)
    }

    /// Handles a frame from another node.
    pub fn receive(&mut self, now: Nanos, from: NodeId, packet: Packet) -> Vec<Effect<C>> {
        let outputs = self.stack.receive(now, from, packet);
        self.effects(outputs)
    }

    /// Fires what is due.
    pub fn wake(&mut self, now: Nanos) -> Vec<Effect<C>> {
        let outputs = self.stack.wake(now);
        self.effects(outputs)
    }

    /// When [`Node::wake`] is wanted.
    pub fn next_wake(&self) -> Option<Nanos> {
        self.stack.next_wake()
    }

    /// Handles a client's request of this type; `body` is its JSON.
    pub fn request(&mut self, now: Nanos, client: C, kind: &str, body: &str) -> Vec<Effect<C>> {
        let asker = Asker { client, reply: format!("{kind}_ok") };
        let (number, outputs) = match self.task(kind, body) {
            Ok(Task::Broadcast(message)) => (message, self.stack.broadcast(now, message)),
            Ok(Task::Ask(number, packet)) => (number, self.stack.ask(now, packet)),
            Err(reply) => return vec![Effect::Answer(vec![asker], reply)],
        };
        self.waiting.entry(number).or_default().push(asker);
        self.effects(outputs)
    }

    /// The actions that store the data of all inputs since the last call; `read` returns the bytes of a file. All effects of these
    /// inputs wait for the last action.
    ///
    /// # Errors
    /// What `read` gave is damaged.
    pub fn sync(&mut self, read: impl Fn(&str) -> Vec<u8>) -> Result<Vec<FileChange>, DamagedFile> {
        self.journal.take(std::mem::take(&mut self.stored), read)
    }

    /// The stack's task in a request, or the immediate reply.
    fn task(&mut self, kind: &str, body: &str) -> Result<Task, Reply> {
        #[derive(Deserialize)]
        struct Broadcast {
            message: u64,
        }
        #[derive(Deserialize)]
        struct Echo<'a> {
            #[serde(borrow, default)]
            echo: Option<&'a RawValue>,
        }
        let malformed = |error: serde_json::Error| Reply::refused(MALFORMED, error.to_string());
        let is_taken = self.stack.takes(kind);
        match kind {
            "broadcast" if self.stack.broadcasts() => match serde_json::from_str(body) {
                Ok(Broadcast { message }) => Ok(Task::Broadcast(message)),
                Err(_) => Err(Reply::refused(MALFORMED, "broadcast needs a message, a whole number")),
            },
            "charge" if is_taken => {
                let charge: Charge = serde_json::from_str(body).map_err(malformed)?;
                Ok(Task::Ask(
                    charge.charge,
                    Packet { key: Key::new(kind, charge.charge), payload: Payload::encode(&charge) },
                ))
            }
            "echo" | "generate" if is_taken => {
                let Echo { echo } = serde_json::from_str(body).map_err(malformed)?;
                let number = self.number();
                Ok(Task::Ask(number, Packet { key: Key::new(kind, number), payload: Payload::encode(&(number, echo)) }))
            }
            _ if is_taken => {
                let body = serde_json::from_str(body).map_err(malformed)?;
                let number = self.number();
                Ok(Task::Ask(number, Request { number, kind: kind.to_owned(), body }.packet()))
            }
            "read" => Err(match self.stack.read() {
                Some((name, value)) => Reply::Value(name, value),
                None => Reply::value("messages", &self.delivered),
            }),
            "echo" => {
                let Echo { echo } = serde_json::from_str(body).map_err(malformed)?;
                Err(Reply::value("echo", &echo))
            }
            "topology" => Err(Reply::Done),
            kind => Err(Reply::refused(NOT_SUPPORTED, format!("{kind:?} is not supported here"))),
        }
    }

    fn number(&mut self) -> u64 {
        self.numbered += 1;
        self.numbered
    }

    fn effects(&mut self, outputs: Vec<Output>) -> Vec<Effect<C>> {
        let effect = |output| {
            Some(match output {
                Output::Send { to, key, body } => Effect::Send { to, key, body },
                Output::Broadcast(message) => Effect::Report(Indication::Broadcast { message }),
                Output::Deliver(message, pos) => {
                    self.delivered.push(message);
                    Effect::Report(Indication::Deliver { message, pos })
                }
                Output::Reply(number, reply) => Effect::Answer(self.waiting.remove(&number).unwrap_or_default(), reply),
                Output::Indicate(indication) => Effect::Report(indication),
                Output::Complain(what) => Effect::Complain(what),
                Output::Store(stored) => {
                    self.stored.push(stored);
                    return None;
                }
            })
        };
        outputs.into_iter().filter_map(effect).collect()
    }
}
