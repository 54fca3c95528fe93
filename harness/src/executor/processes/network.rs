//! The network between the nodes of a run, which exists before them. Either frames pass through proxies on loopback, or each
//! node has its own machine and packets pass between them.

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
use crate::testbed::proxy::{Awaited, Bites, FrameFormat, Proxy, ProxySettings};

/// The port of a node in its own machine: neither a usual port nor one that the system would choose.
const PORT: u16 = 10_777;

/// The network. Copies are handles of the same network.
#[derive(Clone)]
pub enum Network {
    /// Proxies on loopback.
    Frames(Proxy),
    /// A router between machines.
    Packets(Rc<machines::MachineNetwork>),
}

/// Opens the network, so that faults can affect a link from its first byte on.
pub fn open(setup: &Setup<'_>, clock: RunClock) -> Result<Network> {
    let path = setup.folder.file("messages.jsonl");
    let trace = create(&path).with_context(|| format!("failed to write {}", path.display()))?;
    let (nodes, seed) = (setup.plan.nodes.clone(), setup.plan.seed);
    if setup.launch.in_machines {
        let refused = |refusal: machines::Refusal| usage(refusal.remedied().to_string());
        // A trial costs as much as a machine, and an exploration makes thousands of runs.
        static WORKS: AtomicBool = AtomicBool::new(false);
        if !WORKS.load(Ordering::Relaxed) {
            examine().map_err(refused)?;
            WORKS.store(true, Ordering::Relaxed);
        }
        let services = setup.launch.real.as_ref().map(|real| real.network_services(&nodes));
        if services.as_ref().is_some_and(|services| !services.ports.is_empty()) {
            super::descriptors::provide_most()?;
        }
        let settings = machines::SwitchSettings { names: nodes, seed, clock, trace };
        return Ok(Network::Packets(Rc::new(
            machines::MachineNetwork::open_with(settings, services).map_err(refused)?,
        )));
    }
    let framing = if setup.plan.http { FrameFormat::Http } else { FrameFormat::Lines };
    let settings = ProxySettings { nodes, seed, trace, clock, framing };
    Ok(Network::Frames(Proxy::bind(settings).context("failed to open the network between the nodes")?))
}

impl Network {
    /// The address where a node must listen for its peers.
    pub fn listen(&self, node: usize) -> SocketAddr {
        match self {
            Network::Frames(_) => SocketAddr::from(([127, 0, 0, 1], 0)),
            Network::Packets(_) => SocketAddr::from((address(node), PORT)),
        }
    }

    /// The address where `from` reaches `to`.
    pub fn address(&self, from: usize, to: usize) -> SocketAddr {
        match self {
            Network::Frames(proxy) => proxy.address(from, to),
            Network::Packets(_) => self.listen(to),
        }
    }

    /// A listener in place of a node.
    pub fn listener(&self, node: usize) -> io::Result<TcpListener> {
        let listen = self.listen(node);
        match self {
            Network::Frames(_) => TcpListener::bind(listen),
            Network::Packets(network) => network.within(node, || TcpListener::bind(listen)),
        }
    }

    /// A socket that connects to peers in place of a node.
    pub fn socket(&self, node: usize) -> io::Result<TcpSocket> {
        match self {
            Network::Frames(_) => TcpSocket::new_v4(),
            Network::Packets(network) => network.within(node, TcpSocket::new_v4),
        }
    }

    /// Sets the address of a node.
    pub fn target(&self, node: usize, listen: SocketAddr) {
        if let Network::Frames(proxy) = self {
            proxy.target(node, listen);
        }
    }

    /// Handles the end of a node's processes. The kernel of a machine informs its peers itself.
    pub fn down(&self, node: usize) {
        if let Network::Frames(proxy) = self {
            proxy.down(node);
        }
    }

    /// Cuts a node's power, just before its processes end, so that nothing leaves it any more.
    pub fn unplug(&self, node: usize) {
        if let Network::Packets(network) = self {
            network.unplug(node);
        }
    }

    /// Limits the link fault `id` to these ports, before it begins. Only machines have ports of their own.
    pub fn limit(&self, id: u32, ports: &[u16]) {
        if let (Network::Packets(network), [_, ..]) = (self, ports) {
            network.limit(id, ports);
        }
    }

    /// Begins the link fault `id`.
    pub fn apply(&self, id: u32, kind: &Kind, links: &[(usize, usize)]) {
        match self {
            Network::Frames(proxy) => proxy.apply(id, kind, links),
            Network::Packets(network) => network.apply(id, kind, links),
        }
    }

    /// Ends the fault `id`. Returns its effects on each link.
    pub fn lift(&self, id: u32) -> Bites {
        match self {
            Network::Frames(proxy) => proxy.lift(id),
            Network::Packets(network) => network.lift(id),
        }
    }

    /// Resets every open connection on these links for the fault `id`.
    pub fn reset(&self, id: u32, links: &[(usize, usize)]) -> Bites {
        match self {
            Network::Frames(proxy) => proxy.reset(id, links),
            Network::Packets(network) => network.reset_for(id, links),
        }
    }

    /// Calls `call` when this frame has been read.
    pub fn watch(&self, frame: Awaited<'_>, call: impl FnOnce() + 'static) {
        match self {
            Network::Frames(proxy) => proxy.watch(frame, call),
            Network::Packets(network) => {
                let (tell, notified) = oneshot::channel();
                // There is no receiver after the end of the run.
                network.watch(frame, move || tell.send(()).unwrap_or(()));
                tokio::task::spawn_local(async move {
                    if notified.await.is_ok() {
                        call()
                    }
                });
            }
        }
    }

    /// What went over the network, for `run.json`.
    pub fn facts(&self) -> NetworkFacts {
        let counters = match self {
            Network::Frames(proxy) => proxy.facts(),
            Network::Packets(network) => network.facts(),
        };
        serde_json::from_value(counters).expect("both networks count frames and bytes")
    }

    /// The frames or packets that temblor itself lost, if any.
    pub fn shortcoming(&self) -> Option<String> {
        let Network::Packets(network) = self else { return None };
        let lost = network.losses().overrun;
        let lost = (lost > 0).then(|| counted(lost, "packet", "packets"))?;
        Some(format!("the harness was too slow and lost {lost} between the nodes that no fault should have dropped"))
    }

    /// Why writing the trace failed, if it did.
    pub fn trace_failure(&self) -> Option<String> {
        match self {
            Network::Frames(proxy) => proxy.trace_failure(),
            Network::Packets(network) => network.finish(),
        }
    }

    /// Ends all connections and writes the rest of the trace.
    pub fn shutdown(&self) {
        if let Network::Frames(proxy) = self {
            proxy.shutdown();
        }
    }
}
