//! One localhost for all machines: a packet for 127.0.0.0/8 or ::1 goes to the machine that has a socket for it.
//!
//! **Why does a machine's kernel not answer first?** Its `lo` gets a neighbour with a foreign hardware address. The
//! kernel then ignores every frame there as another host's, and only the router reads it. Routes and source addresses
//! stay as they are.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, Weak};
use std::{fs, io};

use nix::libc::{BPF_ABS, BPF_B, BPF_JEQ, BPF_JMP, BPF_LD, sock_filter};

use super::flows::{Flows, Packet, Socket};
use super::{DROP, KEEP, instruction, lock};
use crate::testbed::machines::ip_header::VIRTIO;
use crate::testbed::machines::netlink::{LOOPBACK, MAC, Netlink};
use crate::testbed::machines::packet::{TCP, UDP};
use crate::testbed::machines::packet_socket::{PacketSocket, attach_filter};

/// The ports that Linux gives to sockets which ask for none.
const EPHEMERAL_PORTS: Range<usize> = 32_768..61_000;

/// The localhost of a network. It outlives the restarts of its machines.
#[derive(Debug)]
pub(crate) struct SharedLocalhost {
    /// The ephemeral ports of each machine.
    ports: Vec<Range<usize>>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    flows: Flows,
    /// By machine: the netlink connection that looks up its sockets. It is gone while the machine has no power.
    sock_diags: Vec<Weak<Netlink>>,
    /// By protocol and address: the machine that last had a socket there.
    owners: BTreeMap<(u8, SocketAddr), usize>,
}

/// One incarnation of a machine on the shared localhost.
#[derive(Debug)]
pub(super) struct Member {
    localhost: Arc<SharedLocalhost>,
    machine: usize,
    /// Keeps the entry in `State::sock_diags` alive.
    _sock_diag: Arc<Netlink>,
}

/// Where a frame from `lo` has to go.
pub(super) enum Destination {
    SameMachine(Vec<u8>),
    Network(Vec<u8>),
}

impl SharedLocalhost {
    /// Divides the ephemeral ports among `nodes` machines. With `has_launcher`, one more machine follows them.
    pub(crate) fn new(nodes: usize, has_launcher: bool) -> Self {
        // A launcher may choose its servers' ports by asking for free ones, and should not get the same one twice.
        let end_of_nodes = EPHEMERAL_PORTS.end - if has_launcher { EPHEMERAL_PORTS.len() / 2 } else { 0 };
        let ports_per_node = (end_of_nodes - EPHEMERAL_PORTS.start) / nodes.max(1);
        let first = |node| EPHEMERAL_PORTS.start + node * ports_per_node;
        let mut ports = Vec::from_iter((0..nodes).map(|node| first(node)..first(node + 1)));
        if has_launcher {
            ports.push(end_of_nodes..EPHEMERAL_PORTS.end);
        }

        let sock_diags = ports.iter().map(|_| Weak::new()).collect();
        let state = State { flows: Flows::new(), sock_diags, owners: BTreeMap::new() };
        Self { ports, state: Mutex::new(state) }
    }
}

impl Member {
    /// Takes over the `lo` of a machine. This thread has to be in its namespace.
    pub(super) fn join(localhost: Arc<SharedLocalhost>, machine: usize, loopback: &PacketSocket) -> io::Result<Self> {
        let sock_diag = Arc::new(Netlink::open_sockets()?);
        check_lookups(&sock_diag)?;

        // Capture only frames for the foreign hardware address. Those that the router writes back have the true one,
        // which is all zeros.
        let is_foreign = sock_filter { jf: 1, ..instruction(BPF_JMP | BPF_JEQ, MAC[0].into()) };
        attach_filter(loopback.as_fd(), &mut [instruction(BPF_LD | BPF_B | BPF_ABS, 0), is_foreign, KEEP, DROP])?;
        let netlink = Netlink::open()?;
        // On `lo`, this one neighbour stands for all addresses of IPv4.
        netlink.add_neighbour(LOOPBACK, Ipv4Addr::UNSPECIFIED.into())?;
        // Where the kernel has no IPv6, machines have none.
        let _ = netlink.add_neighbour(LOOPBACK, Ipv6Addr::LOCALHOST.into());

        // A container may forbid this. `Flows` then changes the few ports that clash.
        let ports = &localhost.ports[machine];
        let _ = fs::write("/proc/sys/net/ipv4/ip_local_port_range", format!("{} {}", ports.start, ports.end - 1));

        lock(&localhost.state).sock_diags[machine] = Arc::downgrade(&sock_diag);
        Ok(Self { localhost, machine, _sock_diag: sock_diag })
    }

    /// Decides where a frame from `lo` goes.
    pub(crate) fn route(&self, frame: &[u8]) -> Destination {
        self.route_flow(frame).unwrap_or_else(|| {
            let mut frame = frame.to_vec();
            // Restore the true hardware address, so that the kernel accepts the frame this time.
            frame[VIRTIO..][..MAC.len()].fill(0);
            Destination::SameMachine(frame)
        })
    }

    /// Routes a packet between two loopback addresses; `None` for any other frame, which stays on its machine.
    fn route_flow(&self, frame: &[u8]) -> Option<Destination> {
        let packet =
            Packet::read(frame).filter(|packet| packet.from.ip().is_loopback() && packet.to.ip().is_loopback())?;
        let sender = packet.sender(self.machine);
        let state = &mut *lock(&self.localhost.state);

        let mut receiver = state.flows.peer_machine(&sender);
        // The port may have moved to another machine since the last connection.
        if packet.may_begin_flow() {
            let owner = state.find_owner(&sender, receiver);
            if receiver != Some(owner) {
                receiver = Some(owner);
                state.flows.add_shared(sender, owner);
            }
        }

        let frame = state.flows.outgoing(self.machine, &packet)?;
        if receiver == Some(self.machine) {
            state.flows.incoming(&frame).map(Destination::SameMachine)
        } else {
            Some(Destination::Network(frame))
        }
    }

    /// A frame from the network as it goes to `lo`, if it is for localhost.
    pub(super) fn incoming(&self, frame: &[u8]) -> Option<Vec<u8>> {
        lock(&self.localhost.state).flows.incoming(frame)
    }

    /// Forgets the flow whose addresses this frame, which the machine sends on `eth0`, now uses.
    pub(crate) fn forget_conflicting_flow(&self, frame: &[u8]) {
        lock(&self.localhost.state).flows.forget_conflicting_flow(frame);
    }
}

impl State {
    /// The machine that gets a packet of this socket. `peer` is the one that got its last packet.
    fn find_owner(&mut self, sender: &Socket, peer: Option<usize>) -> usize {
        let destination = (sender.protocol, sender.peer);
        let last_owner = self.owners.get(&destination).copied().or(peer);

        // The sender's own machine comes first, so nodes can still keep a port to themselves.
        let mut machines = [sender.machine].into_iter().chain(peer).chain(last_owner).chain(0..self.sock_diags.len());
        let owner = machines.find(|machine| {
            let sock_diag = self.sock_diags[*machine].upgrade();
            sock_diag.is_some_and(|sock_diag| sock_diag.has_receiver(sender.protocol, sender.local, sender.peer))
        });
        self.owners.extend(owner.map(|owner| (destination, owner)));

        // The machine of a dead server refuses the connection, unless it is cut off or has no power.
        owner.or(last_owner).unwrap_or(sender.machine)
    }
}

/// Checks that the kernel finds sockets. Without the modules for that, it reports none.
fn check_lookups(sock_diag: &Netlink) -> io::Result<()> {
    let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let tcp = TcpListener::bind(any_port)?;
    let udp = UdpSocket::bind(any_port)?;
    for (protocol, address, module) in [(TCP, tcp.local_addr()?, "tcp_diag"), (UDP, udp.local_addr()?, "udp_diag")] {
        if !sock_diag.has_receiver(protocol, any_port, address) {
            return Err(io::Error::other(format!("a shared localhost needs the kernel module {module}")));
        }
    }
    Ok(())
}
