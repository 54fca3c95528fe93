//! The proxy: the network between nodes that run as processes, and the place where network faults are injected.
//!
//! Each link has its own listener, so a cut from a to b does not affect b to a, and a node's outgoing connections can't
//! bypass it (etcd's proxy, with one listener per target, has that flaw). Nodes are identified by their positions in
//! the plan, and faults by `u32` ids.
//!
//! Faults affect whole frames, so a stream never loses bytes from its middle. [`temblor_workloads::link::decide`]
//! decides what happens to each frame, here as in the simulator.
//!
//! Beginning or ending a fault changes the state and returns; it never waits for a connection that can't write. A
//! frame that has been forwarded is out of reach: a later fault does not affect it.
//!
//! | module | contents |
//! | --- | --- |
//! | `framing`, `frames` | what a frame is; whole frames out of a stream, and their keys |
//! | `policy` | the faults in force on a link |
//! | `queue`, `buffer` | frames that wait, in their order and out of it |
//! | `link` | one ordered pair: decides and counts |
//! | `connection` | the task that moves frames, with its `inlet` and `outlet`; `half_open`: one that is half open |
//! | `registration`, `notifier` | how a change of faults reaches a connection |
//! | `target`, `connection_limit` | where a node listens; how many connections may be open |
//! | `trace`, `counters`, `queueing_delay` | the trace, the counts of frames, and their time in the proxy |

mod buffer;
mod connection;
mod connection_limit;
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
mod queueing_delay;
mod registration;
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

pub(crate) use counters::LinkCounters;
#[cfg(test)]
pub(crate) use counters::LinkTotals;
pub use framing::FrameFormat;
pub(crate) use queueing_delay::QueueingDelaySummary;
#[cfg(test)]
pub(crate) use queueing_delay::QueueingDelays;

use crate::host::clock::RunClock;
use connection_limit::ConnectionLimit;
use link::{LinkEnd, ProxyLink, SharedState};
use notifier::BreakCause;
use policy::FaultEffects;
use target::{AddressState, Target};
use trace::Trace;

/// The backlog of each listener. All nodes start at once, and connections beyond this limit would be lost silently.
const BACKLOG: u32 = 4_096;
/// The total capacity of all queues, with one connection per link, in bytes.
const QUEUES_MAX: usize = 512 << 20;
/// The smallest capacity of one connection's queue, in bytes.
const QUEUE_MIN: usize = 256 << 10;
/// The greatest capacity of one connection's queue, in bytes.
const QUEUE_MAX: usize = 16 << 20;

/// The settings of a network.
pub struct ProxySettings {
    /// The nodes' names, in the plan's order.
    pub nodes: Vec<String>,
    /// The seed of all random decisions.
    pub seed: u64,
    /// The file for the trace. It must be empty and open for writing.
    pub trace: File,
    /// The run's clock.
    pub clock: RunClock,
    /// Whether the nodes send lines or HTTP messages.
    pub framing: FrameFormat,
}

/// The frame for which [`Proxy::watch`] waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Awaited<'k> {
    /// The sender's position among the nodes.
    pub from: usize,
    /// The receiver's position.
    pub to: usize,
    /// The frame's key, which names a step of the nodes' protocol, such as `relay/17`.
    pub key: &'k str,
    /// Which occurrence of the key to wait for, counted from 1 from now on.
    pub nth: u64,
}

/// The effects of a fault on each of its links.
pub type FaultImpacts = Vec<FaultImpact>;

/// The effects of a fault on one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultImpact {
    /// The sender's position among the nodes.
    pub from: usize,
    /// The receiver's position.
    pub to: usize,
    /// The number of frames that the fault dropped, delayed, duplicated or reordered.
    pub frames: u64,
    /// The number of connections that the fault closed.
    pub connections: u64,
    /// The queueing delay of the frames that the fault delayed.
    pub queueing_delay: QueueingDelaySummary,
}

impl FaultImpact {
    /// The effects on a link, from these counts.
    pub(crate) fn new((from, to): (usize, usize), effects: &FaultEffects) -> Self {
        let FaultEffects { frames, connections, queueing_delay } = effects;
        Self { from, to, frames: *frames, connections: *connections, queueing_delay: queueing_delay.summary() }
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
    /// Where each node listens.
    targets: Vec<Rc<Target>>,
    /// All links, in the order of [`ordered_pairs`].
    links: Vec<Rc<ProxyLink>>,
    /// The address of each link's listener, in the same order.
    addresses: Vec<SocketAddr>,
    /// The tasks that accept connections, and the one that flushes the trace.
    tasks: Vec<AbortHandle>,
}

impl Proxy {
    /// Opens a listener for every ordered pair, on ports chosen by the system, before any node runs. Call it on a tokio
    /// runtime, in a `LocalSet`.
    pub fn bind(settings: ProxySettings) -> io::Result<Self> {
        let ProxySettings { nodes, seed, trace, clock, framing } = settings;
        let pairs = nodes.len() * nodes.len().saturating_sub(1);
        let network = Rc::new(SharedState {
            seed,
            clock,
            trace: Trace::new(trace),
            scratch: RefCell::new(vec![0; inlet::READ_MAX]),
            queue_max: (QUEUES_MAX / pairs.max(1)).clamp(QUEUE_MIN, QUEUE_MAX),
            panicked: Cell::new(false),
            framing,
            connection_limit: ConnectionLimit::new(nodes.len(), framing),
        });
        let targets: Vec<Rc<Target>> = nodes.iter().map(|_| Rc::default()).collect();

        let mut links = Vec::with_capacity(pairs);
        let mut addresses = Vec::with_capacity(pairs);
        let mut tasks = Vec::with_capacity(pairs + 1);
        for (from, to) in ordered_pairs(nodes.len()) {
            let listener = listen()?;
            addresses.push(listener.local_addr()?);

            let sender = LinkEnd { at: from, name: &nodes[from] };
            let receiver = LinkEnd { at: to, name: &nodes[to] };
            let link = Rc::new(ProxyLink::new(sender, receiver, Rc::clone(&network), Rc::clone(&targets[to])));
            let accept = connection::accept(Rc::clone(&link), listener);
            tasks.push(tokio::task::spawn_local(accept).abort_handle());
            links.push(link);
        }

        // An HTTP response returns on the connection of its request, but under the faults of the opposite link.
        if framing == FrameFormat::Http {
            pair_opposite_links(&links);
        }

        let flushed = Rc::clone(&network);
        let flush = async move { flushed.trace.flush_periodically().await };
        tasks.push(tokio::task::spawn_local(flush).abort_handle());

        Ok(Self { inner: Rc::new(Inner { names: nodes, network, targets, links, addresses, tasks }) })
    }

    /// The address where `from` reaches `to`.
    pub fn address(&self, from: usize, to: usize) -> SocketAddr {
        self.inner.addresses[self.inner.link_index(from, to)]
    }

    /// Sets the address of `node`, and connects everything that waited for it.
    pub fn target(&self, node: usize, listen: SocketAddr) {
        self.inner.targets[node].set(AddressState::At(listen));
    }

    /// Records that `node` has crashed. Old and new connections to it are reset, and frames on their way to it are
    /// lost. Frames that it had sent still arrive.
    pub(crate) fn down(&self, node: usize) {
        self.inner.targets[node].set(AddressState::Down);
        for link in self.inner.links.iter().filter(|link| link.to == node) {
            link.break_connections(BreakCause::Down);
        }
    }

    /// Begins the link fault `id` immediately. `kind` must affect frames; `links` are the affected pairs.
    pub fn apply(&self, id: u32, kind: &Kind, links: &[(usize, usize)]) {
        let names = &self.inner.names;
        for (from, to) in links {
            let fault = ActiveFault::on_link(id, kind, (&names[*from], &names[*to]));
            let fault = fault.expect("a fault of processes is none of the network's");
            self.inner.link(*from, *to).apply(fault);
        }
    }

    /// Ends the fault `id`. Its delayed frames continue in their order. Returns its effects on each link.
    pub fn heal_fault(&self, id: u32) -> FaultImpacts {
        let mut impacts = Vec::new();
        for link in &self.inner.links {
            if let Some(effects) = link.heal_fault(id) {
                impacts.push(FaultImpact::new((link.from, link.to), &effects));
            }
        }
        impacts
    }

    /// Resets every open connection on these links for the fault `id`. Returns its effects on each link.
    pub fn reset(&self, id: u32, links: &[(usize, usize)]) -> FaultImpacts {
        let mut impacts = Vec::with_capacity(links.len());
        for &(from, to) in links {
            let connections = self.inner.link(from, to).break_connections(BreakCause::Fault(id));
            impacts.push(FaultImpact::new((from, to), &FaultEffects { connections, ..FaultEffects::default() }));
        }
        impacts
    }

    /// Ends all faults. Returns the effects of each, by its id.
    #[cfg(test)]
    pub(crate) fn heal(&self) -> Vec<(u32, FaultImpacts)> {
        let mut ids: Vec<u32> = self.inner.links.iter().flat_map(|link| link.faults()).collect();
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().map(|id| (id, self.heal_fault(id))).collect()
    }

    /// Calls `call` once, when this frame has been read, even if it is then lost. Other links are not slowed down.
    pub(crate) fn watch(&self, frame: Awaited<'_>, call: impl FnOnce() + 'static) {
        self.inner.link(frame.from, frame.to).watch(frame.key, frame.nth, Box::new(call));
    }

    /// The counters of each link, by sender and receiver.
    pub fn counters(&self) -> Vec<(usize, usize, LinkCounters)> {
        self.inner.links.iter().map(|link| (link.from, link.to, link.counters())).collect()
    }

    /// The counters of the network, for `run.json`.
    pub(crate) fn facts(&self) -> Value {
        let mut sum = LinkCounters::default();
        for link in &self.inner.links {
            sum.merge(&link.counters());
        }
        json!(sum.facts(self.inner.links.len()))
    }

    /// Why writing the trace failed, if it did.
    pub(crate) fn trace_failure(&self) -> Option<String> {
        self.inner.network.trace.failure()
    }

    /// Whether a task of the proxy has panicked. That is a bug in temblor, and later events on the network prove
    /// nothing about the nodes.
    #[cfg(test)]
    pub(crate) fn has_panicked(&self) -> bool {
        self.inner.network.panicked.get()
    }

    /// Closes all connections and writes the rest of the trace.
    pub fn shutdown(&self) {
        self.inner.shutdown();
    }
}

impl Inner {
    fn link(&self, from: usize, to: usize) -> &ProxyLink {
        &self.links[self.link_index(from, to)]
    }

    /// The position of a link in `links` and `addresses`.
    fn link_index(&self, from: usize, to: usize) -> usize {
        let nodes = self.names.len();
        assert!(from != to && from < nodes && to < nodes, "there is no link {from} to {to}");

        // Each sender has a row of links, which skips the sender itself.
        let column = if to > from { to - 1 } else { to };
        from * (nodes - 1) + column
    }

    fn shutdown(&self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        self.network.trace.flush();
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.shutdown();
    }
}

/// Connects each link with its opposite one.
fn pair_opposite_links(links: &[Rc<ProxyLink>]) {
    for link in links {
        let reverse = links.iter().find(|other| other.from == link.to && other.to == link.from);
        let reverse = Rc::downgrade(reverse.expect("every link has one that leads back"));
        link.reverse.set(reverse).expect("links are paired once");
    }
}

/// All pairs of different nodes, by sender and then by receiver, as [`Inner::link_index`] expects.
fn ordered_pairs(nodes: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..nodes).flat_map(move |from| (0..nodes).filter(move |to| from != *to).map(move |to| (from, to)))
}

/// Binds without `TcpListener::bind`, which sets `SO_REUSEADDR`; with that option, thousands of binds to port 0 take
/// many seconds.
fn listen() -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests;
