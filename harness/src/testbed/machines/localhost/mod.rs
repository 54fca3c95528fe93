//! Routes packets for a machine's localhost to other machines: to `published` ports of servers, or on a `shared`
//! localhost.
//!
//! **Why is there no proxy for TCP?** It would accept a connection to a dead server, and acknowledge bytes on a cut
//! link. So the router takes the segments from the machine's `lo` and changes their addresses, and the client's kernel
//! talks to the server's. That needs no module, unlike the kernel's NAT.

mod datagrams;
mod flows;
mod published;
mod shared;

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use nix::libc::{BPF_RET, sock_filter};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};

use super::netlink::{LOOPBACK, Netlink};
use super::packet_socket::PacketSocket;
use super::tap::NetworkServices;
use super::veth::Namespace;
use published::PublishedPorts;
pub(crate) use published::{Protocol, PublishedPort};
pub(crate) use shared::SharedLocalhost;
use shared::{Destination, Member};

/// The epoll tokens of the veth pair and of `lo`. Lower numbers are the sockets that relay published UDP ports.
const VETH: u64 = u64::MAX;
const LOOPBACK_FRAMES: u64 = u64::MAX - 1;
/// The BPF instructions that end a packet filter.
const DROP: sock_filter = instruction(BPF_RET, 0);
const KEEP: sock_filter = instruction(BPF_RET, u32::MAX);

/// The localhost of one machine, if it leads to others.
#[derive(Debug)]
pub(super) struct Localhost {
    /// All sockets to read from, with the machine's veth pair.
    readable: Epoll,
    loopback: PacketSocket,
    ports: Ports,
}

#[derive(Debug)]
enum Ports {
    Published(Box<PublishedPorts>),
    Shared(Member),
}

impl Localhost {
    /// Sets up the localhost of a machine. This thread has to be in the machine's namespace.
    pub(super) fn open(
        machine: usize,
        services: &NetworkServices,
        namespace: &Namespace,
        veth: BorrowedFd<'_>,
    ) -> io::Result<Self> {
        Netlink::open()?.allow_loopback_addresses(LOOPBACK)?;
        let loopback = PacketSocket::open(LOOPBACK)?;
        let readable = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        readable.add(veth, EpollEvent::new(EpollFlags::EPOLLIN, VETH))?;
        readable.add(&loopback, EpollEvent::new(EpollFlags::EPOLLIN, LOOPBACK_FRAMES))?;

        let ports = match &services.shared {
            Some(shared) => Ports::Shared(Member::join(Arc::clone(shared), machine, &loopback)?),
            None => {
                let published = PublishedPorts::open(machine, &services.ports, namespace, &loopback, &readable)?;
                Ports::Published(Box::new(published))
            }
        };
        Ok(Self { readable, loopback, ports })
    }

    /// Serves the next readable socket. Returns the length of a frame for the switch, if that gave one.
    pub(super) fn read(&self, buffer: &mut [u8], read_veth: impl FnOnce(&mut [u8]) -> Option<usize>) -> Option<usize> {
        let mut events = [EpollEvent::empty()];
        self.readable.wait(&mut events, EpollTimeout::ZERO).ok().filter(|count| *count == 1)?;
        match (events[0].data(), &self.ports) {
            (VETH, Ports::Published(_)) => read_veth(buffer),
            (VETH, Ports::Shared(member)) => {
                read_veth(buffer).inspect(|length| member.forget_conflicting_flow(&buffer[..*length]))
            }
            (LOOPBACK_FRAMES, _) | (_, Ports::Shared(_)) => {
                let length = self.loopback.read(buffer)?;
                let frame = self.outgoing(&buffer[..length])?;
                buffer[..frame.len()].copy_from_slice(&frame);
                Some(frame.len())
            }
            (socket, Ports::Published(published)) => {
                // A server that is down loses the datagram.
                let _ = lock(&published.relay).pass(socket as usize, buffer, &self.readable);
                None
            }
        }
    }

    /// A frame from `lo` as it goes to the switch, unless it stays on this machine.
    fn outgoing(&self, frame: &[u8]) -> Option<Vec<u8>> {
        match &self.ports {
            Ports::Published(published) => published.outgoing(frame),
            Ports::Shared(member) => match member.route(frame) {
                Destination::Network(frame) => Some(frame),
                Destination::SameMachine(frame) => {
                    self.loopback.write(&frame);
                    None
                }
            },
        }
    }

    /// Delivers a frame to `lo`. Returns whether there was room for it, or `None` if it is not for localhost.
    pub(super) fn write(&self, frame: &[u8]) -> Option<bool> {
        let frame = match &self.ports {
            Ports::Published(published) => lock(&published.flows).incoming(frame),
            Ports::Shared(member) => member.incoming(frame),
        };
        frame.map(|frame| self.loopback.write(&frame))
    }

    /// The number of frames that `lo` has lost since the last call, because the buffer was full.
    pub(crate) fn overrun(&self) -> u64 {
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

const fn instruction(code: u32, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf: 0, k }
}
