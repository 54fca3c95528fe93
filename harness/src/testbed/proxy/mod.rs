//! The proxy: the network between real nodes.
//!
//! Every ordered pair of nodes has its own listener, so a cut from a to b does not affect b to a, and a node's own outgoing
//! connections can't bypass it (etcd's proxy, with one listener per target, has that flaw). Faults affect whole frames: a
//! stream never loses bytes from its middle. [`temblor_workloads::link::decide`] decides the fate of each frame, as in all
//! executors.
//!
//! Control (a fault, a heal) changes the state and returns; it never waits for a connection that can't write. A frame that has
//! been forwarded is out of reach: a later fault does not affect it.
//!
//! | part | what it is |
//! | --- | --- |
//! | `framing`, `frames` | what a frame is; whole frames out of a stream, and their keys |
//! | `policy` | the faults in force on a link |
//! | `queue`, `buffer` | frames that wait, in their order and out of it |
//! | `link` | one ordered pair: decides and counts |
//! | `connection` | the task that moves frames, with its `inlet` and `outlet`; `half_open`: one that is half open |
//! | `notifier` | how control reaches a connection |
//! | `target` | where a node listens |
//! | `trace`, `counters`, `residence` | what is known afterwards |

mod buffer;
mod connection;
mod counters;
pub(crate) mod frames;
pub(crate) mod framing;
mod half_open;
mod inlet;
mod link;
mod notifier;
mod outlet;
pub(crate) mod policy;
pub(crate) mod queue;
mod residence;
mod room;
mod target;
pub(crate) mod trace;

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;

use serde_json::{Value, json};
use temblor_workloads::link::ActiveFault;
use temblor_workloads::plan::Kind;
use tokio::net::{TcpListener, TcpSocket};
use tokio::task::AbortHandle;

pub use counters::{LinkCounters, LinkTotals, NetworkTotals};
pub use framing::FrameFormat;
pub use residence::{Residence, ResidenceSummary};

use crate::host::clock::RunClock;
use link::{LinkEnd, ProxyLink, SharedState};
use notifier::BreakCause;
use policy::Marks;
use room::Room;
use target::{AddressState, Target};
use trace::Trace;

/// The backlog of each listener. All nodes start at once, and connections beyond this limit would be lost silently.
const BACKLOG: u32 = 4_096;
/// The total capacity of all queues, with one connection per link, in bytes ...
const QUEUES_MAX: usize = 512 << 20;
/// ... and the smallest and greatest capacity of one.
const QUEUE_MAX: (usize, usize) = (256 << 10, 16 << 20);

/// The settings of a network.
pub struct ProxySettings {
    /// The nodes' names, in the plan's order.
    pub nodes: Vec<String>,
    /// The seed of all random decisions.
    pub seed: u64,
    /// The file for the trace, empty and open for writing.
    pub trace: File,
    /// The run's clock.
    pub clock: RunClock,
    /// The nodes' framing.
    pub framing: FrameFormat,
}

/// A frame that triggers something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Awaited<'k> {
    /// The sender's position among the nodes.
    pub from: usize,
    /// The receiver's position.
    pub to: usize,
    /// The frame's key.
    pub key: &'k str,
    /// The number of the frame with this key, counted from 1 from now on.
    pub nth: u64,
}

/// The effects of a fault on each of its links.
pub type Bites = Vec<FaultImpact>;

/// The effects of a fault on one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultImpact {
    /// The sender's position among the nodes.
    pub from: usize,
    /// The receiver's position.
    pub to: usize,
    /// The number of frames that it dropped, delayed, duplicated or reordered.
    pub frames: u64,
    /// The number of connections that it closed.
    pub connections: u64,
    /// How long it delayed frames.
    pub residence: ResidenceSummary,
}

impl FaultImpact {
    /// The effects on a link, from these counts.
    pub(crate) fn new((from, to): (usize, usize), marks: &Marks) -> Self {
        let Marks { frames, connections, residence } = marks;
        Self { from, to, frames: *frames, connections: *connections, residence: residence.summary() }
    }
}

/// The network between the nodes. Copies are handles of the same network.
#[derive(Clone)]
pub struct Proxy {
    inner: Rc<Inner>,
}

struct Inner {
    names: Vec<String>,
    network: Rc<SharedState>,
    targets: Vec<Rc<Target>>,
    /// By sender, then by receiver, without the sender itself.
    links: Vec<(Rc<ProxyLink>, SocketAddr)>,
    tasks: Vec<AbortHandle>,
}

impl Proxy {
    /// Opens a listener for every ordered pair, on ports chosen by the system, before any node runs. Call it on a tokio
    /// runtime, in a `LocalSet`.
    pub fn bind(settings: ProxySettings) -> io::Result<Self> {
        let ProxySettings { nodes, seed, trace, clock, framing } = settings;
        let (panicked, pairs) = (Cell::new(false), nodes.len() * nodes.len().saturating_sub(1));
        let queue_max = (QUEUES_MAX / pairs.max(1)).clamp(QUEUE_MAX.0, QUEUE_MAX.1);
        let scratch = RefCell::new(vec![0; inlet::READ_MAX]);
        let trace = Trace::new(trace);
        let room = Room::new(nodes.len(), framing);
        let network = Rc::new(SharedState { seed, clock, trace, scratch, queue_max, panicked, framing, room });
        let targets: Vec<Rc<Target>> = nodes.iter().map(|_| Rc::default()).collect();
        let (mut links, mut tasks) = (Vec::with_capacity(pairs), Vec::with_capacity(pairs + 1));
        for (from, to) in ordered_pairs(nodes.len()) {
            let listener = listen()?;
            let address = listener.local_addr()?;
            let [sender, receiver] = [from, to].map(|at| LinkEnd { at, name: &nodes[at] });
            let link = Rc::new(ProxyLink::new(sender, receiver, Rc::clone(&network), Rc::clone(&targets[to])));
            let accept = connection::accept(Rc::clone(&link), listener);
            tasks.push(tokio::task::spawn_local(accept).abort_handle());
            links.push((link, address));
        }
        if framing == FrameFormat::Http {
            pair(&links);
        }
        let flushed = Rc::clone(&network);
        let flush = async move { flushed.trace.flush_in_time().await };
        tasks.push(tokio::task::spawn_local(flush).abort_handle());
        Ok(Self { inner: Rc::new(Inner { names: nodes, network, targets, links, tasks }) })
    }

    /// The address where `from` reaches `to`.
    pub fn address(&self, from: usize, to: usize) -> SocketAddr {
        self.inner.entry(from, to).1
    }

    /// Sets the address of `node`, and connects everything that waited for it.
    pub fn target(&self, node: usize, listen: SocketAddr) {
        self.inner.targets[node].set(AddressState::At(listen));
    }

    /// Records that `node` has crashed. Old and new connections to it are reset, and frames on their way to it are lost. Frames
    /// that it had sent still arrive.
    pub fn down(&self, node: usize) {
        self.inner.targets[node].set(AddressState::Down);
        let to_node = self.inner.links.iter().filter(|(link, _)| link.to == node);
        to_node.for_each(|(link, _)| {
            link.break_connections(BreakCause::Down);
        });
    }

    /// Begins the link fault `id` immediately. `kind` must affect frames; `links` are the affected pairs.
    pub fn apply(&self, id: u32, kind: &Kind, links: &[(usize, usize)]) {
        let names = &self.inner.names;
        for (from, to) in links {
            let fault = ActiveFault::on_link(id, kind, (&names[*from], &names[*to]));
            let fault = fault.expect("a fault of processes is none of the network's");
            self.inner.entry(*from, *to).0.apply(fault);
        }
    }

    /// Ends the fault `id`. Its delayed frames continue in their order. Returns its effects on each link.
    pub fn lift(&self, id: u32) -> Bites {
        let lifted = |link: &ProxyLink| link.lift(id).map(|marks| FaultImpact::new((link.from, link.to), &marks));
        self.inner.links.iter().filter_map(|(link, _)| lifted(link)).collect()
    }

    /// Resets every open connection on these links for the fault `id`. Returns its effects on each link.
    pub fn reset(&self, id: u32, links: &[(usize, usize)]) -> Bites {
        let reset = |(from, to): &(usize, usize)| {
            let connections = self.inner.entry(*from, *to).0.break_connections(BreakCause::Fault(id));
            FaultImpact::new((*from, *to), &Marks { connections, ..Marks::default() })
        };
        links.iter().map(reset).collect()
    }

    /// Ends all faults. Returns the effects of each, by its id.
    pub fn heal(&self) -> Vec<(u32, Bites)> {
        let mut ids: Vec<u32> = self.inner.links.iter().flat_map(|(link, _)| link.faults()).collect();
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().map(|id| (id, self.lift(id))).collect()
    }

    /// Calls `call` once, when this frame has been read, whatever its fate. This costs nothing for frames on other links.
    pub fn watch(&self, frame: Awaited<'_>, call: impl FnOnce() + 'static) {
        self.inner.entry(frame.from, frame.to).0.watch(frame.key, frame.nth, Box::new(call));
    }

    /// The counters of each link, by sender and receiver.
    pub fn counters(&self) -> Vec<(usize, usize, LinkCounters)> {
        self.inner.links.iter().map(|(link, _)| (link.from, link.to, link.counters())).collect()
    }

    /// The counters of the network, for `run.json`.
    pub fn facts(&self) -> Value {
        let mut sum = LinkCounters::default();
        self.inner.links.iter().for_each(|(link, _)| sum.merge(&link.counters()));
        json!(sum.facts(self.inner.links.len()))
    }

    /// Why writing the trace failed, if it did.
    pub fn trace_failure(&self) -> Option<String> {
        self.inner.network.trace.failure()
    }

    /// Whether a task of the proxy has panicked. That is a bug in temblor, and later events on the network say nothing about
    /// the nodes.
    pub fn has_panicked(&self) -> bool {
        self.inner.network.panicked.get()
    }

    /// Closes all connections and writes the rest of the trace.
    pub fn shutdown(&self) {
        self.inner.end();
    }
}

impl Inner {
    fn entry(&self, from: usize, to: usize) -> &(Rc<ProxyLink>, SocketAddr) {
        let nodes = self.names.len();
        assert!(from != to && from < nodes && to < nodes, "there is no link {from} to {to}");
        &self.links[from * (nodes - 1) + to - usize::from(to > from)]
    }

    fn end(&self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        self.network.trace.flush();
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.end();
    }
}

/// Connects each link with its opposite one.
fn pair(links: &[(Rc<ProxyLink>, SocketAddr)]) {
    for (link, _) in links {
        let back = links.iter().find(|(other, _)| (other.from, other.to) == (link.to, link.from));
        let back = Rc::downgrade(&back.expect("every link has one that leads back").0);
        link.back.set(back).expect("links are paired once");
    }
}

/// In the order that [`Inner::entry`] expects.
fn ordered_pairs(nodes: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..nodes).flat_map(move |from| (0..nodes).filter(move |to| from != *to).map(move |to| (from, to)))
}

/// Binds without `TcpListener::bind`, which sets `SO_REUSEADDR`; with that option, thousands of binds to port 0 take many
/// seconds.
fn listen() -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests;
