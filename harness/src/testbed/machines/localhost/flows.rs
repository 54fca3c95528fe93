//! Translates between the addresses that programs use on localhost, and those of their machines.
//!
//! On the network, a flow (a TCP connection, or the UDP datagrams between two sockets) has the machines' addresses and
//! the server's port, so every fault treats it like any other traffic.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;

use crate::testbed::machines::ip_header::{IpHeader, readdressed};
use crate::testbed::machines::packet::{Segment, TCP, UDP};
use crate::testbed::machines::veth::{address, address6};

/// The ports of clients that can't keep their own. The kernel takes higher ones for a machine's other connections.
const SPARE_PORTS: Range<u16> = 16_384..32_768;
/// The number of flows at which the closed ones are first forgotten.
const FLOWS_MIN: usize = 65_536;
/// The positions of a flow's two ends.
const CLIENT: usize = 0;
const SERVER: usize = 1;

/// One end of a flow, as the kernel of its machine sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Socket {
    pub machine: usize,
    pub protocol: u8,
    pub local: SocketAddr,
    pub peer: SocketAddr,
}

/// A frame of TCP or UDP.
pub(super) struct Packet<'a> {
    frame: &'a [u8],
    pub protocol: u8,
    pub from: SocketAddr,
    pub to: SocketAddr,
    /// The header of TCP.
    segment: Option<Segment>,
    /// All that follows the header of IP.
    payload: &'a [u8],
}

/// The protocol of a flow, and its two addresses on the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    protocol: u8,
    ends: [SocketAddr; 2],
}

#[derive(Debug)]
struct Flow {
    /// The client's and the server's socket. The server of a published port has none, because it sees the addresses of
    /// the network.
    sockets: [Option<Socket>; 2],
    /// Whether each end of a connection may still send.
    is_open: [bool; 2],
}

/// The table of address translations, like that of a NAT.
#[derive(Debug)]
pub(super) struct Flows {
    flows: BTreeMap<Route, Flow>,
    /// The route of each socket, and which end of it the socket is.
    routes: BTreeMap<Socket, (Route, usize)>,
    next_spare_port: u16,
    /// The number of flows at which the closed ones are next forgotten.
    cleanup_threshold: usize,
}

impl<'a> Packet<'a> {
    pub(super) fn read(frame: &'a [u8]) -> Option<Self> {
        let (ip_header, payload) = IpHeader::parse(frame)?;
        let segment = match ip_header.protocol {
            TCP => Some(Segment::read(payload, payload.len())?),
            UDP if payload.len() >= 8 => None,
            _ => return None,
        };
        let (from, to) = ip_header.ends(payload)?;
        Some(Self { frame, protocol: ip_header.protocol, from, to, segment, payload })
    }

    /// The socket that has sent this packet from this machine.
    pub(crate) fn sender(&self, machine: usize) -> Socket {
        Socket { machine, protocol: self.protocol, local: self.from, peer: self.to }
    }

    /// Whether the packet is a SYN or a datagram.
    pub(crate) fn may_begin_flow(&self) -> bool {
        self.segment.is_none_or(|segment| segment.is_initial_syn)
    }

    /// The frame with other addresses and ports.
    fn with_addresses(&self, from: SocketAddr, to: SocketAddr) -> Vec<u8> {
        readdressed(self.frame, self.protocol, self.payload, from, to)
    }
}

impl Flows {
    pub(super) fn new() -> Self {
        Self {
            flows: BTreeMap::new(),
            routes: BTreeMap::new(),
            next_spare_port: SPARE_PORTS.start,
            cleanup_threshold: FLOWS_MIN,
        }
    }

    pub(super) fn has(&self, socket: &Socket) -> bool {
        self.routes.contains_key(socket)
    }

    /// The machine at the other end of a flow on the shared localhost.
    pub(crate) fn peer_machine(&self, socket: &Socket) -> Option<usize> {
        let (route, end) = self.routes.get(socket)?;
        self.flows[route].sockets[1 - end].map(|peer| peer.machine)
    }

    /// Adds a flow to a published port. `server` is its address on the network.
    pub(crate) fn add_published(&mut self, client: Socket, server: SocketAddr) {
        let route = self.spare_route(client.protocol, (address(client.machine), 0).into(), server);
        self.insert(route, [Some(client), None]);
    }

    /// Adds a flow on the shared localhost, to a server on this machine. Both ends see the original addresses.
    pub(crate) fn add_shared(&mut self, client: Socket, machine: usize) {
        self.remove_flow_of(&client);
        let mut server = Socket { machine, protocol: client.protocol, local: client.peer, peer: client.local };
        let ends = [on_network(client.machine, client.local), on_network(machine, client.peer)];
        let mut route = Route { protocol: client.protocol, ends };

        // Two machines may choose the same port, and two addresses of localhost may lead to the same machine.
        let is_port_taken = self.routes.get(&server).is_some_and(|(other, _)| self.flows[other].is_open());
        if is_port_taken || !self.is_free(route) {
            route = self.spare_route(route.protocol, ends[CLIENT], ends[SERVER]);
        }
        if is_port_taken {
            server.peer.set_port(route.ends[CLIENT].port());
        }
        self.insert(route, [Some(client), Some(server)]);
    }

    /// A packet from the `lo` of a machine as it goes over the network; `None` if it belongs to no flow.
    pub(crate) fn outgoing(&mut self, machine: usize, packet: &Packet<'_>) -> Option<Vec<u8>> {
        let (route, end) = *self.routes.get(&packet.sender(machine))?;
        self.flows.get_mut(&route).expect("each route has its flow").record(end, packet);
        Some(packet.with_addresses(route.ends[end], route.ends[1 - end]))
    }

    /// A frame from the network as it goes to `lo`; `None` if it belongs to no flow.
    pub(super) fn incoming(&mut self, frame: &[u8]) -> Option<Vec<u8>> {
        let packet = Packet::read(frame)?;
        let (route, sender) = self.route_of(&packet)?;
        let flow = self.flows.get_mut(&route).expect("it was found");
        let receiver = flow.sockets[1 - sender]?;
        flow.record(sender, &packet);
        Some(packet.with_addresses(receiver.peer, receiver.local))
    }

    /// Forgets the flow whose addresses a program now uses on the network itself.
    pub(crate) fn forget_conflicting_flow(&mut self, frame: &[u8]) {
        if let Some((route, _)) =
            Packet::read(frame).filter(Packet::may_begin_flow).and_then(|packet| self.route_of(&packet))
        {
            self.remove(route);
        }
    }

    /// The route of a packet on the network, and the end that has sent it.
    fn route_of(&self, packet: &Packet<'_>) -> Option<(Route, usize)> {
        let route = Route { protocol: packet.protocol, ends: [packet.from, packet.to] };
        [(route, CLIENT), (route.reversed(), SERVER)].into_iter().find(|(route, _)| self.flows.contains_key(route))
    }

    /// Whether a new flow may have this route. A UDP flow is never replaced, because nothing shows that it has ended.
    fn is_free(&self, route: Route) -> bool {
        let is_replaceable = |flow: &Flow| route.protocol == TCP && !flow.is_open();
        [route, route.reversed()].iter().all(|route| self.flows.get(route).is_none_or(is_replaceable))
    }

    /// A route from a spare port of the client. The ports are used round-robin, so that late packets still find their
    /// old flow. A port in use is taken over only if all are.
    fn spare_route(&mut self, protocol: u8, client: SocketAddr, server: SocketAddr) -> Route {
        let route = |port| Route { protocol, ends: [(client.ip(), port).into(), server] };
        let mut ports = (self.next_spare_port..SPARE_PORTS.end).chain(SPARE_PORTS.start..self.next_spare_port);
        let port = ports.find(|port| self.is_free(route(*port))).unwrap_or(self.next_spare_port);
        self.next_spare_port = if port + 1 == SPARE_PORTS.end { SPARE_PORTS.start } else { port + 1 };
        route(port)
    }

    /// Adds a flow, in place of any that has the same route or one of its sockets.
    fn insert(&mut self, route: Route, sockets: [Option<Socket>; 2]) {
        if self.flows.len() >= self.cleanup_threshold {
            self.flows.retain(|_, flow| flow.is_open());
            self.routes.retain(|_, (route, _)| self.flows.contains_key(route));
            self.cleanup_threshold = FLOWS_MIN.max(2 * self.flows.len());
        }

        self.remove(route);
        self.remove(route.reversed());
        sockets.iter().flatten().for_each(|socket| self.remove_flow_of(socket));
        for end in [CLIENT, SERVER] {
            self.routes.extend(sockets[end].map(|socket| (socket, (route, end))));
        }
        self.flows.insert(route, Flow { sockets, is_open: [false; 2] });
    }

    fn remove_flow_of(&mut self, socket: &Socket) {
        if let Some((route, _)) = self.routes.get(socket) {
            self.remove(*route);
        }
    }

    fn remove(&mut self, route: Route) {
        for socket in self.flows.remove(&route).into_iter().flat_map(|flow| flow.sockets).flatten() {
            self.routes.remove(&socket);
        }
    }
}

impl Route {
    fn reversed(self) -> Self {
        Self { ends: [self.ends[SERVER], self.ends[CLIENT]], ..self }
    }
}

impl Flow {
    fn is_open(&self) -> bool {
        self.is_open.contains(&true)
    }

    /// Tracks whether each end is open: a SYN opens both, a reset closes both, and a FIN closes its sender.
    fn record(&mut self, sender: usize, packet: &Packet<'_>) {
        let Some(segment) = packet.segment else { return };
        if segment.is_initial_syn || segment.resets {
            self.is_open = [segment.is_initial_syn; 2];
        }
        self.is_open[sender] &= !segment.is_fin;
    }
}

/// The address of a machine on the network, with the port and the IP version of `local`.
fn on_network(machine: usize, local: SocketAddr) -> SocketAddr {
    match local {
        SocketAddr::V4(_) => (address(machine), local.port()).into(),
        SocketAddr::V6(_) => (address6(machine), local.port()).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::{Flows, Packet};
    use crate::testbed::machines::packet::{HEADERS, reset_between};

    fn syn(from: &str, to: &str) -> Vec<u8> {
        let mut frame = reset_between(from.parse().unwrap(), to.parse().unwrap(), 1, 0);
        frame[HEADERS + 20 + 13] = 2;
        frame
    }

    fn ends(frame: &[u8]) -> String {
        let packet = Packet::read(frame).unwrap();
        format!("{} {}", packet.from, packet.to)
    }

    /// What the network and the server on the third machine see of a new connection.
    fn connect(flows: &mut Flows, machine: usize, to: &str) -> [String; 2] {
        let frame = syn("127.0.0.1:40000", to);
        let packet = Packet::read(&frame).unwrap();
        flows.add_shared(packet.sender(machine), 2);
        let sent = flows.outgoing(machine, &packet).unwrap();
        [ends(&sent), ends(&flows.incoming(&sent).unwrap())]
    }

    #[test]
    fn a_client_keeps_its_port_unless_another_flow_has_it() {
        let mut flows = Flows::new();
        let first = connect(&mut flows, 0, "127.0.0.2:80");
        assert_eq!(first, ["10.77.0.1:40000 10.77.0.3:80", "127.0.0.1:40000 127.0.0.2:80"]);
        let to_other_address = connect(&mut flows, 0, "127.0.0.3:80");
        assert_eq!(to_other_address, ["10.77.0.1:16384 10.77.0.3:80", "127.0.0.1:40000 127.0.0.3:80"]);
        let from_other_machine = connect(&mut flows, 1, "127.0.0.2:80");
        assert_eq!(from_other_machine, ["10.77.0.2:16385 10.77.0.3:80", "127.0.0.1:16385 127.0.0.2:80"]);

        let reply = syn("127.0.0.2:80", "127.0.0.1:16385");
        let sent = flows.outgoing(2, &Packet::read(&reply).unwrap()).unwrap();
        assert_eq!(ends(&flows.incoming(&sent).unwrap()), "127.0.0.2:80 127.0.0.1:40000");
    }

    #[test]
    fn a_connection_between_the_machines_own_addresses_is_not_translated() {
        let mut flows = Flows::new();
        connect(&mut flows, 0, "127.0.0.1:80");
        let direct = syn("10.77.0.1:40000", "10.77.0.3:80");
        flows.forget_conflicting_flow(&direct);
        assert_eq!(flows.incoming(&direct), None);
    }
}
