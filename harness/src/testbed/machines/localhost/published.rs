//! Publishes the ports of servers on the localhost of a client machine.
//!
//! A listener that drops every packet reserves each port, and keeps the kernel from refusing its connections.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::sync::Mutex;

use nix::libc::{
    self, BPF_ABS, BPF_B, BPF_H, BPF_IND, BPF_JA, BPF_JEQ, BPF_JMP, BPF_LD, BPF_LDX, BPF_MSH, sock_filter,
};
use nix::sys::epoll::Epoll;
use serde::Deserialize;

use super::datagrams::Relay;
use super::flows::{Flows, Packet};
use super::{DROP, KEEP, instruction, lock};
use crate::testbed::machines::packet::TCP;
use crate::testbed::machines::packet_socket::{PacketSocket, attach_filter};
use crate::testbed::machines::veth::Namespace;

/// A port on localhost, and where it leads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PublishedPort {
    pub protocol: Protocol,
    pub port: u16,
    /// The server's IPv4 address and port.
    pub server: SocketAddr,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Protocol {
    #[default]
    Tcp,
    Udp,
}

/// The published ports of one machine.
#[derive(Debug)]
pub(super) struct PublishedPorts {
    machine: usize,
    /// The servers of the TCP ports, by the port on localhost.
    servers: BTreeMap<u16, SocketAddr>,
    /// The TCP connections, with their translated addresses.
    pub flows: Mutex<Flows>,
    /// Forwards the datagrams of the UDP ports.
    pub relay: Mutex<Relay>,
    _listeners: Vec<TcpListener>,
}

impl PublishedPorts {
    /// Opens the ports. This thread has to be in the machine's namespace.
    pub(super) fn open(
        machine: usize,
        ports: &[PublishedPort],
        namespace: &Namespace,
        loopback: &PacketSocket,
        readable: &Epoll,
    ) -> io::Result<Self> {
        let (tcp, udp): (Vec<PublishedPort>, Vec<_>) =
            ports.iter().partition(|published| published.protocol == Protocol::Tcp);
        let mut listeners = Vec::new();
        for published in &tcp {
            listeners.extend(bind_both(published.port, TcpListener::bind)?);
        }
        listeners.iter().try_for_each(|listener| attach_filter(listener.as_fd(), &mut [DROP]))?;
        attach_filter(loopback.as_fd(), &mut tcp_port_filter(&tcp))?;
        Ok(Self {
            machine,
            servers: tcp.iter().map(|published| (published.port, published.server)).collect(),
            flows: Mutex::new(Flows::new()),
            relay: Mutex::new(Relay::open(&udp, namespace.another()?, readable)?),
            _listeners: listeners,
        })
    }

    /// A frame from `lo` as it goes to its server.
    pub(crate) fn outgoing(&self, frame: &[u8]) -> Option<Vec<u8>> {
        let packet = Packet::read(frame)?;
        let is_localhost = packet.to.ip() == Ipv4Addr::LOCALHOST || packet.to.ip() == Ipv6Addr::LOCALHOST;
        let server = *self.servers.get(&packet.to.port()).filter(|_| is_localhost)?;

        let mut flows = lock(&self.flows);
        let client = packet.sender(self.machine);
        if !flows.has(&client) {
            flows.add_published(client, server);
        }
        flows.outgoing(self.machine, &packet)
    }
}

/// Sockets on a port of 127.0.0.1, and of ::1 if the kernel has IPv6.
pub(super) fn bind_both<S>(port: u16, bind: fn(SocketAddr) -> io::Result<S>) -> io::Result<Vec<S>> {
    let [v4, v6] = [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()].map(|ip| bind((ip, port).into()));
    match v6 {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL)) => Ok(vec![v4?]),
        v6 => Ok(vec![v4?, v6?]),
    }
}

/// A filter for the Ethernet frames with TCP to these ports. It spares the router all other traffic on `lo`.
fn tcp_port_filter(ports: &[PublishedPort]) -> Vec<sock_filter> {
    // The length of an Ethernet header, which ends with the EtherType.
    const ETHERNET: u32 = 14;

    let load = |size, at| instruction(BPF_LD | size | BPF_ABS, at);
    let skip_unless = |value: u32, count| sock_filter { jf: count, ..instruction(BPF_JMP | BPF_JEQ, value) };
    let only_tcp = |at| [load(BPF_B, at), sock_filter { jt: 1, ..skip_unless(TCP.into(), 0) }, DROP];

    // Each branch drops all but TCP, and loads the destination port. The protocol is at byte 6 of IPv6's 40-byte
    // header, and at byte 9 of IPv4's, whose length varies.
    let v6 = [&only_tcp(ETHERNET + 6)[..], &[load(BPF_H, ETHERNET + 40 + 2)]].concat();
    let load_v4_port =
        [instruction(BPF_LDX | BPF_B | BPF_MSH, ETHERNET), instruction(BPF_LD | BPF_H | BPF_IND, ETHERNET + 2)];
    let v4 = [&only_tcp(ETHERNET + 9)[..], &load_v4_port, &[instruction(BPF_JMP | BPF_JA, v6.len() as u32)]].concat();

    let choose_branch = [load(BPF_H, ETHERNET - 2), skip_unless(libc::ETH_P_IP as u32, v4.len() as u8)];
    let keep_ports = ports.iter().flat_map(|published| [skip_unless(published.port.into(), 1), KEEP]);
    choose_branch.into_iter().chain(v4).chain(v6).chain(keep_ports).chain([DROP]).collect()
}
