//! Relays UDP from localhost through sockets of the same machine, whose kernel then splits and joins long datagrams.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Instant;

use nix::sys::epoll::{Epoll, EpollEvent, EpollFlags};

use super::published::{PublishedPort, bind_both};
use crate::testbed::machines::veth::Namespace;

/// The most senders that can get replies. Beyond that, the one that has been silent for longest is replaced.
const SENDERS_MAX: usize = 256;

/// The UDP relay of one machine. Its sockets are numbered: first the ports, then the senders.
#[derive(Debug)]
pub(super) struct Relay {
    namespace: Namespace,
    /// Each socket on localhost, with its server.
    ports: Vec<(UdpSocket, SocketAddr)>,
    senders: Vec<Sender>,
}

#[derive(Debug)]
struct Sender {
    address: SocketAddr,
    /// The number of the socket to which it sends.
    port: usize,
    /// This sender's own socket, so that the server's replies can be routed back to it.
    to_server: UdpSocket,
    last_sent: Instant,
}

impl Relay {
    /// Opens the ports. This thread has to be in the namespace.
    pub(super) fn open(published: &[PublishedPort], namespace: Namespace, readable: &Epoll) -> io::Result<Self> {
        let mut ports = Vec::new();
        for PublishedPort { port, server, .. } in published {
            for socket in bind_both(*port, UdpSocket::bind)? {
                watch(&socket, ports.len(), readable)?;
                ports.push((socket, *server));
            }
        }
        Ok(Self { namespace, ports, senders: Vec::new() })
    }

    /// Passes on one datagram from the socket with this number.
    pub(super) fn pass(&mut self, socket: usize, buffer: &mut [u8], readable: &Epoll) -> io::Result<()> {
        // A server's reply goes back to the sender.
        if let Some(index) = socket.checked_sub(self.ports.len()) {
            let Sender { address, port, to_server, .. } = &self.senders[index];
            let length = to_server.recv(buffer)?;
            return self.ports[*port].0.send_to(&buffer[..length], address).map(drop);
        }

        // A datagram from localhost goes to the server.
        let (length, address) = self.ports[socket].0.recv_from(buffer)?;
        let existing = self.senders.iter().position(|sender| (sender.address, sender.port) == (address, socket));
        let index = existing.map_or_else(|| self.add(address, socket, readable), Ok)?;
        self.senders[index].last_sent = Instant::now();
        self.senders[index].to_server.send(&buffer[..length]).map(drop)
    }

    /// Adds a sender, and returns its position.
    fn add(&mut self, address: SocketAddr, port: usize, readable: &Epoll) -> io::Result<usize> {
        let to_server = self.namespace.within(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)))?;
        to_server.connect(self.ports[port].1)?;
        let count = self.senders.len();
        let oldest = (0..count).min_by_key(|index| self.senders[*index].last_sent);
        let index = if count == SENDERS_MAX { oldest.unwrap_or(count) } else { count };
        watch(&to_server, self.ports.len() + index, readable)?;
        self.senders.push(Sender { address, port, to_server, last_sent: Instant::now() });
        if index < count {
            // This moves the new sender into the place of the oldest.
            readable.delete(self.senders.swap_remove(index).to_server)?;
        }
        Ok(index)
    }
}

fn watch(socket: &UdpSocket, number: usize, readable: &Epoll) -> io::Result<()> {
    socket.set_nonblocking(true)?;
    Ok(readable.add(socket, EpollEvent::new(EpollFlags::EPOLLIN, number as u64))?)
}
