//! The core: turns input lines into the node's output.
//!
//! The results of a step are collected in order. [`Core::flush`] makes its records durable, then writes stdout, then wakes the
//! writers for the peers. So all output only depends on recorded data.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use tokio::time::{Duration, Instant};

use super::log;
use super::peers::Mailbox;
use super::storage::Storage;
use super::wire::{self, Envelope, ErrorReply, Head, Idle, Init, InitOk};
use crate::id::NodeId;
use crate::indication::Indication;
use crate::journal::FileChange;
use crate::layer::Nanos;
use crate::node::{Asker, Effect, Node};
use crate::packet::{Key, Packet, Payload};
use crate::reply::{MALFORMED, Refused, Reply};
use crate::stack::Stack;

/// A client.
struct Client {
    name: String,
    /// The number of its request, if it needs a reply.
    msg_id: Option<u64>,
}

/// A running node.
pub(super) struct Core {
    me: NodeId,
    peers: Vec<NodeId>,
    node: Node<Client>,
    storage: Storage,
    clock: Clock,
    /// The accepted indications.
    observed: Vec<String>,
    /// The mailbox of each peer; empty if frames go to stdout.
    mailboxes: BTreeMap<NodeId, Mailbox>,
    out: Vec<u8>,
    /// The reports about durable data, which leave before everything else.
    synced: Vec<u8>,
    stdout: File,
}

/// The time of a step.
enum Clock {
    /// The time since the node started.
    Since(Instant),
    /// The time in the last input.
    At(Nanos),
}

impl Core {
    /// A node after `init`, with its data in this directory.
    pub(super) fn open(stack: Stack, directory: Option<PathBuf>, init: &Init, stdout: File) -> Result<Self> {
        let within = format!("in {}", directory.as_deref().unwrap_or(Path::new("")).display());
        let storage = Storage::new(directory);
        let (node, actions) = Node::open(stack, &storage.files()?).context(within)?;
        let mut core = Self {
            me: init.node_id,
            peers: init.node_ids.iter().copied().filter(|node| *node != init.node_id).collect(),
            node,
            storage,
            clock: match init.clock {
                wire::Clock::Real => Clock::Since(Instant::now()),
                wire::Clock::Virtual => Clock::At(init.moment.now),
            },
            observed: init.observe.iter().filter(|name| Indication::NAMES.contains(&name.as_str())).cloned().collect(),
            mailboxes: BTreeMap::new(),
            out: Vec::new(),
            synced: Vec::new(),
            stdout,
        };
        core.store(actions)?;
        Ok(core)
    }

    /// Sets the mailbox of a peer. Returns the old one.
    pub(super) fn connect(&mut self, peer: NodeId, mailbox: Mailbox) -> Option<Mailbox> {
        self.mailboxes.insert(peer, mailbox)
    }

    /// Answers `init`.
    pub(super) fn introduce(&mut self, init: &Init, listen: Option<SocketAddr>) {
        let clock = Some(init.clock).filter(|clock| *clock != wire::Clock::Real);
        let body = InitOk { r#type: "init_ok", in_reply_to: init.msg_id, observe: &self.observed, listen, clock };
        wire::write(&mut self.out, self.me, &init.asker, None, &wire::body(&body));
    }

    /// Starts the stack.
    pub(super) fn begin(&mut self) {
        let effects = self.node.start(self.now());
        self.carry_out(effects);
    }

    /// Handles a line from a client or a peer. An invalid one gets an error reply if a client waits, and is logged.
    pub(super) fn line(&mut self, line: &[u8]) {
        match serde_json::from_slice(line) {
            Ok(envelope) => self.envelope(&envelope),
            Err(error) => log(&format!("ignored a line that is not an envelope: {error}")),
        }
    }

    /// Handles a parsed envelope.
    pub(super) fn envelope(&mut self, envelope: &Envelope<'_>) {
        match envelope.src.parse() {
            Ok(peer) if self.peers.contains(&peer) => {
                let key = Key::from_wire(envelope.key.as_deref().unwrap_or("frame"));
                let packet = Packet { key, payload: Payload::from_wire(envelope.body) };
                let effects = self.node.receive(self.now(), peer, packet);
                self.carry_out(effects);
            }
            Ok(stranger) => log(&format!("ignored a message from {stranger}, which is not a peer")),
            Err(_) => self.request(envelope),
        }
    }

    /// Fires what is due.
    pub(super) fn wake(&mut self) {
        let effects = self.node.wake(self.now());
        self.carry_out(effects);
    }

    /// When [`Core::wake`] is wanted.
    pub(super) fn next_wake(&self) -> Option<Instant> {
        match self.clock {
            Clock::Since(began) => self.node.next_wake().map(|at| began + Duration::from_nanos(at)),
            Clock::At(_) => None,
        }
    }

    /// Sets the virtual time.
    pub(super) fn set_time(&mut self, now: Nanos) {
        self.clock = Clock::At(now);
    }

    /// Ends the answer to an input.
    pub(super) fn idle(&mut self, input: u64) {
        let idle = Idle { r#type: "idle", input, wake: self.node.next_wake() };
        wire::write(&mut self.out, self.me, "observer", None, &wire::body(&idle));
    }

    /// Sends all results, in the order that the contract of [`crate::layer`] requires.
    pub(super) fn flush(&mut self) -> Result<()> {
        let actions = self.node.sync(|name| self.storage.read(name))?;
        self.store(actions)?;
        self.out.splice(0..0, self.synced.drain(..));
        // A full pipe blocks the node here, because later output must not overtake this one.
        self.stdout.write_all(&self.out).context("failed to write to stdout")?;
        self.out.clear();
        self.mailboxes.values().for_each(Mailbox::wake);
        Ok(())
    }

    fn store(&mut self, actions: Vec<FileChange>) -> Result<()> {
        let synced = actions.last().and_then(FileChange::report);
        actions.into_iter().try_for_each(|action| self.storage.act(action))?;
        if let Some(synced) = synced.filter(|synced| self.observes(synced)) {
            wire::write(&mut self.synced, self.me, "observer", None, &wire::body(&synced));
        }
        Ok(())
    }

    fn request(&mut self, envelope: &Envelope<'_>) {
        let (name, body) = (envelope.src.clone().into_owned(), envelope.body.get());
        match serde_json::from_str::<Head<'_>>(body) {
            Ok(Head { kind, .. }) if kind == "wake" && matches!(self.clock, Clock::At(_)) => self.wake(),
            Ok(Head { kind, msg_id }) => {
                let effects = self.node.request(self.now(), Client { name, msg_id }, &kind, body);
                self.carry_out(effects);
            }
            Err(error) => {
                let body: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
                let msg_id = body.get("msg_id").and_then(serde_json::Value::as_u64);
                self.refuse(&Client { name, msg_id }, MALFORMED, &error.to_string());
            }
        }
    }

    fn carry_out(&mut self, effects: Vec<Effect<Client>>) {
        for effect in effects {
            match effect {
                Effect::Send { to, key, body } => self.send(to, &key, &body),
                Effect::Report(indication) => {
                    if self.observes(&indication) {
                        wire::write(&mut self.out, self.me, "observer", None, &wire::body(&indication));
                    }
                }
                Effect::Answer(askers, reply) => askers.iter().for_each(|asker| self.answer(asker, &reply)),
                Effect::Complain(what) => log(&what),
            }
        }
    }

    fn answer(&mut self, Asker { client, reply: kind }: &Asker<Client>, reply: &Reply) {
        let value = match reply {
            Reply::Done => String::new(),
            Reply::Value(name, value) => format!(",\"{name}\":{}", value.raw()),
            Reply::Refused(Refused { code, text }) => return self.refuse(client, *code, text),
        };
        let answered = client.msg_id.map_or(String::new(), |msg_id| format!(",\"in_reply_to\":{msg_id}"));
        let body = format!("{{\"type\":\"{kind}\"{answered}{value}}}");
        wire::write(&mut self.out, self.me, &client.name, None, &body);
    }

    fn refuse(&mut self, Client { name, msg_id }: &Client, code: u32, text: &str) {
        let Some(msg_id) = *msg_id else { return log(&format!("refused a request from {name}: {text}")) };
        wire::write(&mut self.out, self.me, name, None, &wire::body(&ErrorReply::of(msg_id, code, text)));
    }

    fn send(&mut self, to: NodeId, key: &Key, body: &Payload) {
        let dest = to.to_string();
        match self.mailboxes.get(&to) {
            Some(mailbox) => mailbox.put(|out| wire::write(out, self.me, &dest, Some(key.as_str()), body.raw().get())),
            None => {
                // Plain Maelstrom has no keys, but virtual time needs them.
                let key = matches!(self.clock, Clock::At(_)).then_some(key.as_str());
                wire::write(&mut self.out, self.me, &dest, key, body.raw().get());
            }
        }
    }

    fn observes(&self, indication: &Indication) -> bool {
        self.observed.iter().any(|observed| observed == indication.name())
    }

    fn now(&self) -> Nanos {
        match self.clock {
            Clock::Since(began) => u64::try_from(began.elapsed().as_nanos()).unwrap_or(u64::MAX),
            Clock::At(now) => now,
        }
    }
}
