//! Lists the TCP and UDP sockets of this thread's network namespace, from /proc/net.

use std::fs;
use std::net::{IpAddr, SocketAddr};

/// The first port that Linux gives to a socket which asks for none.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenSocket {
    pub address: SocketAddr,
    pub state: SocketState,
    pub inode: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SocketState {
    /// A TCP listener.
    Listening,
    /// A TCP connection.
    Connected,
    /// A UDP socket without a peer.
    Bound,
}

impl OpenSocket {
    /// Whether this socket looks like the port of a server.
    pub(crate) fn serves(&self) -> bool {
        match self.state {
            SocketState::Listening => true,
            SocketState::Bound => self.address.port() < FIRST_EPHEMERAL_PORT,
            SocketState::Connected => false,
        }
    }
}

pub(crate) fn open_sockets() -> Vec<OpenSocket> {
    let mut sockets = Vec::new();
    for name in ["tcp", "tcp6", "udp", "udp6"] {
        let table = fs::read_to_string(format!("/proc/thread-self/net/{name}")).unwrap_or_default();
        sockets.extend(table.lines().filter_map(|row| parse(row, name.starts_with("tcp"))));
    }
    sockets
}

fn parse(row: &str, is_tcp: bool) -> Option<OpenSocket> {
    let fields = Vec::from_iter(row.split_whitespace());
    // The states are those of linux/tcp_states.h.
    let state = match (*fields.get(3)?, is_tcp) {
        ("0A", true) => SocketState::Listening,
        ("01", true) => SocketState::Connected,
        ("07", false) => SocketState::Bound,
        _ => return None,
    };

    // The local address is in hex, as 32-bit words in the host's byte order.
    let (address, port) = fields[1].split_once(':')?;
    let words = (0..address.len()).step_by(8).filter_map(|at| u32::from_str_radix(address.get(at..at + 8)?, 16).ok());
    let bytes = Vec::from_iter(words.flat_map(u32::to_ne_bytes));
    let address = <[u8; 4]>::try_from(&*bytes).map(IpAddr::from).or(<[u8; 16]>::try_from(&*bytes).map(IpAddr::from));
    let address = SocketAddr::new(address.ok()?.to_canonical(), u16::from_str_radix(port, 16).ok()?);
    Some(OpenSocket { address, state, inode: fields.get(9)?.parse().ok()? })
}
