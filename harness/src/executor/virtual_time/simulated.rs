//! The cluster of `sim`: the nodes' layers, in this process.

use std::cell::{Cell, RefCell};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

use serde_json::{Value, json};
use temblor_checkers::status::ProcessStatus;
use temblor_node::bugs::PlantedBugs;
use temblor_node::id::NodeId;
use temblor_node::indication::Indication;
use temblor_node::journal::{self, DamagedFile, FileChange, Files};
use temblor_node::layer::{Layer, NodeIdentity};
use temblor_node::node::{Asker, Effect, Node};
use temblor_node::packet::{Key, Packet, Payload};
use temblor_node::reply;
use temblor_node::stack::Stack;

use super::cluster::{Cluster, Emitted, NodeExit, NodeInput, PeerFrame, Reaction};
use crate::config::options::Executor;
use crate::host::exit::usage;
use crate::run::commands::{Incarnation, OutgoingRequest};
use crate::run::node_output::{self, NodeOutput, Reply};
use crate::systems::System;
use crate::testbed::disk::faults;

/// The length of a frame without its body, names and key, in bytes: `{"src":"","dest":"","key":"","body":}` and the LF.
const ENVELOPE: usize = 38;

/// Builds the layers of a node, from top to bottom.
pub(crate) type Build = Box<dyn Fn() -> Vec<Box<dyn Layer>>>;

/// Nodes as stacks of layers.
pub struct Simulated {
    /// Builds the layers for each incarnation of a node.
    build: Build,
    /// The planted bugs that are switched on.
    bugs: PlantedBugs,
    ids: Vec<NodeId>,
    names: Vec<String>,
    /// Each node; `None` while it is down.
    nodes: Vec<Option<Node<Client>>>,
    /// Each node's files, which outlast its incarnations.
    disks: Vec<Disk>,
}

/// A simulated disk.
#[derive(Default)]
struct Disk {
    files: Files,
    /// The files that the last step deleted before its last sync.
    removed: Vec<String>,
}

/// A client and the number of its request.
type Client = (u32, u64);

impl System {
    /// Creates the system's nodes as stacks of layers in this process.
    pub fn simulated(&self, nodes: &[String]) -> anyhow::Result<Simulated> {
        self.runs_on(Executor::Sim)?;
        let layers = self.layers().expect("daemons do not run in sim");
        let bugs = self.bug().and_then(PlantedBugs::named).unwrap_or_default();
        Simulated::new(nodes, Box::new(layers), bugs).map_err(|error| usage(error.to_string()))
    }
}

impl Simulated {
    /// Nodes with these names; none has started yet.
    ///
    /// # Errors
    /// A name that is none of temblor's own nodes' names.
    pub fn new(names: &[String], build: Build, bugs: PlantedBugs) -> Result<Self, temblor_node::id::NotANode> {
        let ids: Result<Vec<NodeId>, _> = names.iter().map(|name| name.parse()).collect();
        let nodes = names.iter().map(|_| None).collect();
        let disks = names.iter().map(|_| Disk::default()).collect();
        Ok(Self { build, bugs, ids: ids?, names: names.to_vec(), nodes, disks })
    }

    /// Runs one step of the node at this position, and then syncs its files. The report of that sync precedes all other
    /// outputs.
    fn step(&mut self, at: usize, step: impl FnOnce(&mut Node<Client>) -> Vec<Effect<Client>>) -> Reaction<Payload> {
        let node = self.nodes[at].as_mut().expect("inputs are for nodes that are alive");
        let effects = match catch_panic(|| step(node)) {
            Ok(effects) => effects,
            Err(panic) => return Reaction::silence(Some(panic)),
        };

        let disk = &mut self.disks[at];
        let actions = match node.sync(|name| disk.files.get(name).cloned().unwrap_or_default()) {
            Ok(actions) => actions,
            Err(damaged) => return exit_for_damage(&damaged),
        };

        let wake = node.next_wake();
        let mut emitted = Vec::with_capacity(effects.len() + 1);
        emitted.extend(disk.apply_changes(&actions));
        effects.into_iter().for_each(|effect| self.emit(at, effect, &mut emitted));
        Reaction { said: emitted, wake, end: None }
    }

    /// Translates an effect of a node into outputs for the simulation.
    fn emit(&self, node: usize, effect: Effect<Client>, emitted: &mut Vec<Emitted<Payload>>) {
        match effect {
            Effect::Send { to, key, body } => emitted.push(Emitted::Frame(self.frame(node, to, key, body))),
            Effect::Report(indication) => emitted.push(emit_indication(indication)),
            Effect::Answer(askers, reply) => emitted.extend(askers.into_iter().map(|asker| emit_reply(asker, &reply))),
            // Nobody reads logs here.
            Effect::Complain(_) => {}
        }
    }

    /// Builds a frame, with the size that it would have on the wire.
    fn frame(&self, from: usize, to: NodeId, key: Key, body: Payload) -> PeerFrame<Payload> {
        let to = self.ids.iter().position(|id| *id == to).expect("a stack sends to nodes of its cluster");
        let names = self.names[from].len() + self.names[to].len();
        let bytes = ENVELOPE + names + key.as_str().len() + body.raw().get().len();
        PeerFrame { from, to, key: key.0, body, bytes }
    }
}

impl Cluster for Simulated {
    type Body = Payload;

    fn start(&mut self, node: usize, incarnation: Incarnation, now_ns: u64) -> Reaction<Payload> {
        let Incarnation { number: incarnation, seed } = incarnation;
        let identity = NodeIdentity { me: self.ids[node], nodes: self.ids.clone(), incarnation, seed, bugs: self.bugs };
        let (opened, actions) = match Node::open(Stack::new(identity, (self.build)()), &self.disks[node].files) {
            Ok(opened) => opened,
            Err(damaged) => return exit_for_damage(&damaged),
        };
        self.nodes[node] = Some(opened);
        let sync_report = self.disks[node].apply_changes(&actions);
        let mut answer = self.step(node, |node| node.start(now_ns));
        answer.said.splice(0..0, sync_report);
        answer
    }

    fn input(&mut self, node: usize, now_ns: u64, input: NodeInput<Payload>) -> Reaction<Payload> {
        match input {
            NodeInput::Request(request) => {
                self.input(node, now_ns, NodeInput::RequestWithBody(request, request.asked.body(request.msg_id)))
            }
            NodeInput::RequestWithBody(OutgoingRequest { client, msg_id, asked }, body) => {
                self.step(node, |node| node.request(now_ns, (client, msg_id), asked.kind(), &body))
            }
            NodeInput::Frame(frame) => {
                let packet = Packet { key: Key(frame.key), payload: frame.body };
                let from = self.ids[frame.from];
                self.step(node, |node| node.receive(now_ns, from, packet))
            }
            NodeInput::Served(..) => unreachable!("temblor's own nodes ask no service"),
            NodeInput::Wake => self.step(node, |node| node.wake(now_ns)),
        }
    }

    fn kill(&mut self, node: usize) {
        self.nodes[node] = None;
    }

    fn files(&self, node: usize) -> io::Result<Files> {
        Ok(self.disks[node].files.clone())
    }

    fn reports_syncs(&self, _node: usize) -> bool {
        true
    }

    fn disk(&mut self, node: usize) -> Box<dyn faults::Disk + '_> {
        Box::new(&mut self.disks[node].files)
    }

    fn replace(&mut self, node: usize, file: &str, bytes: &[u8]) -> io::Result<()> {
        // Files deleted before the last sync stay deleted if the node crashes in the middle of it.
        if self.disks[node].removed.iter().any(|removed| removed == file) {
            return Ok(());
        }
        self.disks[node].files.insert(file.to_owned(), bytes.to_vec());
        Ok(())
    }
}

impl Disk {
    /// Applies a step's changes to the files. Returns the report of the sync, if something became durable.
    fn apply_changes(&mut self, actions: &[FileChange]) -> Option<Emitted<Payload>> {
        actions.iter().for_each(|action| journal::apply(&mut self.files, action));
        let last_sync = actions.iter().rposition(|action| matches!(action, FileChange::Sync(..))).unwrap_or(0);
        let removed = actions[..last_sync].iter().filter_map(|action| match action {
            FileChange::Remove(file) => Some(file.clone()),
            _ => None,
        });
        self.removed = removed.collect();
        actions.last()?.report().map(emit_indication)
    }
}

/// Ends a node whose files are damaged in a way that no crash explains. A real process would exit with code 1.
fn exit_for_damage(damaged: &DamagedFile) -> Reaction<Payload> {
    Reaction::silence(Some(NodeExit::Exited { status: ProcessStatus::Code(1), why: damaged.to_string() }))
}

fn emit_indication(indication: Indication) -> Emitted<Payload> {
    Emitted::Said(NodeOutput::Indication(match indication {
        Indication::Broadcast { message } => node_output::Indication::Broadcast(message),
        Indication::Deliver { message, pos } => node_output::Indication::Deliver(message, pos),
        Indication::Leader { term } => node_output::Indication::Leader(term),
        indication => {
            let mut value = serde_json::to_value(&indication).expect("indications are plain data");
            value.as_object_mut().map(|body| body.shift_remove("type"));
            node_output::Indication::Other(indication.name().to_owned(), value)
        }
    }))
}

fn emit_reply(asker: Asker<Client>, reply: &reply::Reply) -> Emitted<Payload> {
    let reply = match reply {
        reply::Reply::Done => Reply::Done,
        reply::Reply::Value(name, value) => {
            Reply::Told(asker.reply, json!({ *name: value.read::<Value>().unwrap_or_default() }))
        }
        reply::Reply::Refused(refused) => Reply::Refused(refused.code.into(), refused.text.clone()),
    };
    let (client, in_reply_to) = asker.client;
    Emitted::Said(NodeOutput::Answer(node_output::Answer { client, in_reply_to, reply }))
}

thread_local! {
    /// Whether this thread is in a node's step.
    static IN_A_STEP: Cell<bool> = const { Cell::new(false) };
    /// The message of the last step's panic.
    static LAST_PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Runs a node's step. A panic ends the node, as it would end its process, but not the run.
fn catch_panic<T>(step: impl FnOnce() -> T) -> Result<T, NodeExit> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_panic_hook);
    IN_A_STEP.set(true);
    let done = catch_unwind(AssertUnwindSafe(step));
    IN_A_STEP.set(false);
    done.map_err(|_| NodeExit::Exited { status: ProcessStatus::Code(101), why: LAST_PANIC.take() })
}

/// The panic of a step becomes part of the node's log; any other is printed as usual.
fn install_panic_hook() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(
        move |panic| {
            if IN_A_STEP.get() { LAST_PANIC.set(panic.to_string()) } else { report(panic) }
        },
    ));
}

#[cfg(test)]
mod tests {
    use temblor_checkers::status::ProcessStatus;
    use temblor_node::bugs::PlantedBugs;
    use temblor_node::id::NodeId;
    use temblor_node::layer::{Context, Layer, To};
    use temblor_node::packet::Packet;
    use temblor_workloads::workloads::Asked;

    use super::{Cluster, Incarnation, NodeExit, NodeInput, OutgoingRequest, Simulated};

    /// Keeps the last message in its file.
    #[derive(Debug)]
    struct Reaper;

    impl Layer for Reaper {
        fn request(&mut self, _: To, packet: Packet, cx: &mut Context<'_>) {
            cx.rewrite(vec![packet.payload.raw().get().into()]);
        }

        fn receive(&mut self, _: NodeId, _: Packet, _: &mut Context<'_>) {}
    }

    #[test]
    fn a_node_that_finds_its_own_file_damaged_exits_before_anything_of_the_step_leaves() {
        let build = || vec![Box::new(Reaper) as Box<dyn Layer>];
        let mut cluster = Simulated::new(&["n1".to_owned()], Box::new(build), PlantedBugs::default()).unwrap();
        cluster.start(0, Incarnation { number: 1, seed: 0 }, 0);
        let ask = |cluster: &mut Simulated, msg_id| {
            cluster.input(
                0,
                0,
                NodeInput::Request(OutgoingRequest { client: 1, msg_id, asked: Asked::Broadcast(msg_id) }),
            )
        };
        assert!(ask(&mut cluster, 1).end.is_none());
        cluster.disks[0].files.get_mut("stable.2.log").unwrap()[3] ^= 0x40;
        let answer = ask(&mut cluster, 2);
        assert!(answer.said.is_empty());
        let Some(NodeExit::Exited { status, why }) = answer.end else { panic!("it goes on") };
        assert_eq!((status, why.contains("stable.2.log is damaged")), (ProcessStatus::Code(1), true), "{why}");
    }
}
