//! Ports of servers on the localhost of a client machine.
//!
//! **Why is there no proxy for TCP?** It would accept a connection to a dead server, and acknowledge bytes on a cut link. So the router
//! takes the segments from the machine's `lo` and changes their addresses, and the client's kernel talks to the server's. A listener
//! that drops every packet reserves the port, and keeps the kernel from refusing them. That needs no module, unlike the kernel's NAT.

mod datagrams;
mod flows;

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::{Mutex, MutexGuard, PoisonError};

use nix::libc::{
    self, BPF_ABS, BPF_B, BPF_H, BPF_IND, BPF_JA, BPF_JEQ, BPF_JMP, BPF_LD, BPF_LDX, BPF_MSH, BPF_RET, sock_filter,
};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use serde::Deserialize;

use super::netlink::{LOOPBACK, Netlink};
use super::packet::TCP;
use super::packet_socket::{PacketSocket, attach_filter};
use super::veth::{Namespace, address};
use datagrams::Relay;
use flows::Flows;

/// What is readable. Lower numbers belong to the relay.
const VETH: u64 = u64::MAX;
const SEGMENTS: u64 = u64::MAX - 1;
/// The last instructions of a filter.
const DROP: sock_filter = instruction(BPF_RET, 0);
const KEEP: sock_filter = instruction(BPF_RET, u32::MAX);

/// A port on localhost, and where it leads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PublishedPort {
    pub protocol: Protocol,
    pub port: u16,
    /// Its address is one of IPv4.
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
pub(super) struct Localhost {
    /// All sockets to read from, with the machine's veth pair.
    readable: Epoll,
    loopback: PacketSocket,
    flows: Mutex<Flows>,
    relay: Mutex<Relay>,
    _listeners: Vec<TcpListener>,
}

impl Localhost {
    /// Opens the ports. This thread has to be in the machine's namespace.
    pub fn open(
        machine: usize,
        ports: &[PublishedPort],
        namespace: &Namespace,
        veth: BorrowedFd<'_>,
    ) -> io::Result<Self> {
        let (tcp, udp): (Vec<PublishedPort>, Vec<_>) = ports.iter().partition(|of| of.protocol == Protocol::Tcp);
        let mut listeners = Vec::new();
        for published in &tcp {
            listeners.extend(bind_both(published.port, TcpListener::bind)?);
        }
        listeners.iter().try_for_each(|listener| attach_filter(listener.as_fd(), &mut [DROP]))?;
        Netlink::open()?.allow_loopback_addresses(LOOPBACK)?;
        let (loopback, readable) = (PacketSocket::open(LOOPBACK)?, Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?);
        attach_filter(loopback.as_fd(), &mut segments_to(&tcp))?;
        readable.add(veth, EpollEvent::new(EpollFlags::EPOLLIN, VETH))?;
        readable.add(&loopback, EpollEvent::new(EpollFlags::EPOLLIN, SEGMENTS))?;
        let relay = Mutex::new(Relay::open(&udp, namespace.another()?, &readable)?);
        Ok(Self {
            readable,
            loopback,
            flows: Mutex::new(Flows::new(address(machine), &tcp)),
            relay,
            _listeners: listeners,
        })
    }

    /// Serves the socket whose turn it is. Returns the length of a frame for the switch, if that gave one.
    pub fn read(&self, to: &mut [u8], read_veth: impl FnOnce(&mut [u8]) -> Option<usize>) -> Option<usize> {
        let mut events = [EpollEvent::empty()];
        self.readable.wait(&mut events, EpollTimeout::ZERO).ok().filter(|count| *count == 1)?;
        match events[0].data() {
            VETH => read_veth(to),
            SEGMENTS => {
                let length = self.loopback.read(to)?;
                let frame = lock(&self.flows).outgoing(&to[..length])?;
                to[..frame.len()].copy_from_slice(&frame);
                Some(frame.len())
            }
            socket => {
                // A server that is down loses the datagram.
                let _ = lock(&self.relay).pass(socket as usize, to, &self.readable);
                None
            }
        }
    }

    /// Delivers a frame if it is for a connection to localhost. Returns whether there was room for it.
    pub fn write(&self, frame: &[u8]) -> Option<bool> {
        lock(&self.flows).incoming(frame).map(|frame| self.loopback.write(&frame))
    }

    pub fn overrun(&self) -> u64 {
        self.loopback.overrun()
    }
}

impl AsFd for Localhost {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.readable.0.as_fd()
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sockets on a port of 127.0.0.1, and of ::1 if the kernel has IPv6.
fn bind_both<S>(port: u16, bind: fn(SocketAddr) -> io::Result<S>) -> io::Result<Vec<S>> {
    let [v4, v6] = [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()].map(|ip| bind((ip, port).into()));
    match v6 {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL)) => Ok(vec![v4?]),
        v6 => Ok(vec![v4?, v6?]),
    }
}

/// A filter for the Ethernet frames with TCP to these ports. It spares the router all other traffic on `lo`.
fn segments_to(ports: &[PublishedPort]) -> Vec<sock_filter> {
    let load = |size, at| instruction(BPF_LD | size | BPF_ABS, at);
    let skip_unless = |value: u32, count| sock_filter { jf: count, ..instruction(BPF_JMP | BPF_JEQ, value) };
    let only_tcp = |at| [load(BPF_B, at), sock_filter { jt: 1, ..skip_unless(TCP.into(), 0) }, DROP];
    // Both load the receiver's port. Only the header of IPv4 varies in length.
    let v6 = [&only_tcp(14 + 6)[..], &[load(BPF_H, 14 + 40 + 2)]].concat();
    let port = [instruction(BPF_LDX | BPF_B | BPF_MSH, 14), instruction(BPF_LD | BPF_H | BPF_IND, 14 + 2)];
    let v4 = [&only_tcp(14 + 9)[..], &port, &[instruction(BPF_JMP | BPF_JA, v6.len() as u32)]].concat();
    let version = [load(BPF_H, 12), skip_unless(libc::ETH_P_IP as u32, v4.len() as u8)];
    let wanted = ports.iter().flat_map(|of| [skip_unless(of.port.into(), 1), KEEP]);
    version.into_iter().chain(v4).chain(v6).chain(wanted).chain([DROP]).collect()
}

const fn instruction(code: u32, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf: 0, k }
}
