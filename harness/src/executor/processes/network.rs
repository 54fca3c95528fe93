//! One interface to the two kinds of network on which temblor injects link faults.
//!
//! Either frames pass through a proxy on loopback for each pair of nodes, or each node is a machine and temblor routes
//! IP packets between them. Both kinds write what they carry to the trace.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use temblor_workloads::plan::Kind;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;

use super::Setup;
use crate::executor::create;
use crate::host::clock::RunClock;
use crate::host::exit::usage;
use crate::host::text::counted;
use crate::store::record::facts::NetworkFacts;
use crate::testbed::machines::{self, address, examine};
use crate::testbed::proxy::{Awaited, FaultImpacts, FrameFormat, Proxy, ProxySettings};

/// The port of a node in its own machine: neither a usual port nor one that the system would choose.
const PORT: u16 = 10_777;

/// The network. Copies are handles of the same network.
#[derive(Clone)]
pub(super) enum Network {
    /// Proxies on loopback.
    Frames(Proxy),
    /// A router between machines.
    Packets(Rc<machines::MachineNetwork>),
}

/// Opens the network, so that faults can affect a link from its first byte on.
pub(super) fn open(setup: &Setup<'_>, clock: RunClock) -> Result<Network> {
    let path = setup.folder.file("messages.jsonl");
    let trace = create(&path).with_context(|| format!("failed to write {}", path.display()))?;
    let nodes = setup.plan.nodes.clone();
    let seed = setup.plan.seed;
    if setup.launch.in_machines {
        return open_router(setup, machines::SwitchSettings { names: nodes, seed, clock, trace });
    }

    let framing = if setup.plan.http { FrameFormat::Http } else { FrameFormat::Lines };
    let settings = ProxySettings { nodes, seed, trace, clock, framing };
    Ok(Network::Frames(Proxy::bind(settings).context("failed to open the network between the nodes")?))
}

/// Opens the packet network between machines.
fn open_router(setup: &Setup<'_>, settings: machines::SwitchSettings) -> Result<Network> {
    // Check only once that the host allows machines. That costs as much as a machine, and there may be thousands of
    // runs.
    static WORKS: AtomicBool = AtomicBool::new(false);
    if !WORKS.load(Ordering::Relaxed) {
        examine().map_err(usage_error)?;
        WORKS.store(true, Ordering::Relaxed);
    }

    let services = setup.launch.real.as_ref().map(|real| real.network_services(&settings.names));
    if services.as_ref().is_some_and(|services| !services.ports.is_empty()) {
        super::descriptors::raise_open_file_limit()?;
    }
    let network = machines::MachineNetwork::open_with(settings, services).map_err(usage_error)?;
    Ok(Network::Packets(Rc::new(network)))
}

/// Explains why the host refuses to create machines, and what the user can do about it.
fn usage_error(refusal: machines::Refusal) -> anyhow::Error {
    usage(refusal.remedied().to_string())
}

impl Network {
    /// The address where a node must listen for its peers.
    pub(super) fn listen(&self, node: usize) -> SocketAddr {
        match self {
            Network::Frames(_) => SocketAddr::from(([127, 0, 0, 1], 0)),
            Network::Packets(_) => SocketAddr::from((address(node), PORT)),
        }
    }

    /// The address where `from` reaches `to`.
    pub(super) fn address(&self, from: usize, to: usize) -> SocketAddr {
        match self {
            Network::Frames(proxy) => proxy.address(from, to),
            Network::Packets(_) => self.listen(to),
        }
    }

    /// Listens on behalf of a node that makes no connections itself.
    pub(crate) fn listener(&self, node: usize) -> io::Result<TcpListener> {
        let listen = self.listen(node);
        match self {
            Network::Frames(_) => TcpListener::bind(listen),
            Network::Packets(network) => network.within(node, || TcpListener::bind(listen)),
        }
    }

    /// A socket that connects to peers in place of a node.
    pub(super) fn socket(&self, node: usize) -> io::Result<TcpSocket> {
        match self {
            Network::Frames(_) => TcpSocket::new_v4(),
            Network::Packets(network) => network.within(node, TcpSocket::new_v4),
        }
    }

    /// Gives the proxies the address where a node listens. Machines have fixed addresses.
    pub(super) fn target(&self, node: usize, listen: SocketAddr) {
        if let Network::Frames(proxy) = self {
            proxy.target(node, listen);
        }
    }

    /// Handles the end of a node's processes. The kernel of a machine informs its peers itself.
    pub(crate) fn down(&self, node: usize) {
        if let Network::Frames(proxy) = self {
            proxy.down(node);
        }
    }

    /// Cuts a node's power, just before its processes end, so that nothing leaves it any more.
    pub(super) fn unplug(&self, node: usize) {
        if let Network::Packets(network) = self {
            network.unplug(node);
        }
    }

    /// Limits the link fault `id` to these ports, before it begins. Only machines have ports of their own.
    pub(super) fn limit(&self, id: u32, ports: &[u16]) {
        if let Network::Packets(network) = self
            && !ports.is_empty()
        {
            network.limit(id, ports);
        }
    }

    /// Begins the link fault `id`.
    pub(super) fn apply(&self, id: u32, kind: &Kind, links: &[(usize, usize)]) {
        match self {
            Network::Frames(proxy) => proxy.apply(id, kind, links),
            Network::Packets(network) => network.apply(id, kind, links),
        }
    }

    /// Heals the fault `id`. Returns its hits on each link.
    pub(crate) fn heal(&self, id: u32) -> FaultImpacts {
        match self {
            Network::Frames(proxy) => proxy.heal_fault(id),
            Network::Packets(network) => network.heal_fault(id),
        }
    }

    /// Resets every open connection on these links for the fault `id`.
    pub(super) fn reset(&self, id: u32, links: &[(usize, usize)]) -> FaultImpacts {
        match self {
            Network::Frames(proxy) => proxy.reset(id, links),
            Network::Packets(network) => network.reset_for(id, links),
        }
    }

    /// Calls `call` when this frame has been read.
    pub(crate) fn watch(&self, frame: Awaited<'_>, call: impl FnOnce() + 'static) {
        match self {
            Network::Frames(proxy) => proxy.watch(frame, call),
            Network::Packets(network) => {
                // The router has its own thread, and `call` must run on this one.
                let (sender, notified) = oneshot::channel();
                // There is no receiver after the end of the run.
                network.watch(frame, move || sender.send(()).unwrap_or(()));
                tokio::task::spawn_local(async move {
                    if notified.await.is_ok() {
                        call()
                    }
                });
            }
        }
    }

    /// What went over the network, for `run.json`.
    pub(crate) fn facts(&self) -> NetworkFacts {
        let counters = match self {
            Network::Frames(proxy) => proxy.facts(),
            Network::Packets(network) => network.facts(),
        };
        serde_json::from_value(counters).expect("both networks count frames and bytes")
    }

    /// A note on the packets that temblor itself lost, if any.
    pub(crate) fn overrun_note(&self) -> Option<String> {
        let Network::Packets(network) = self else { return None };
        let lost = network.losses().overrun;
        if lost == 0 {
            return None;
        }
        let lost = counted(lost, "packet", "packets");
        Some(format!("the harness was too slow and lost {lost} between the nodes that no fault should have dropped"))
    }

    /// Why writing the trace failed, if it did.
    pub(crate) fn trace_failure(&self) -> Option<String> {
        match self {
            Network::Frames(proxy) => proxy.trace_failure(),
            Network::Packets(network) => network.finish(),
        }
    }

    /// Ends all connections and writes the rest of the trace.
    pub(super) fn shutdown(&self) {
        if let Network::Frames(proxy) = self {
            proxy.shutdown();
        }
    }
}
