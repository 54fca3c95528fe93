//! Tracks where a node listens, and connects the proxy to it.
//!
//! The proxy accepts connections for a node before that node has reported its address. They wait here until the
//! address is known, and are refused while the node is down.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;
use tokio::sync::Notify;

/// The address of a node.
#[derive(Debug, Default)]
pub(super) struct Target {
    state: Cell<AddressState>,
    changed: Notify,
}

/// The known state of an address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum AddressState {
    /// The node has not reported an address yet.
    #[default]
    Unknown,
    /// The node listens at this address.
    At(SocketAddr),
    /// The node has crashed.
    Down,
}

impl Target {
    /// Updates the address.
    pub(super) fn set(&self, state: AddressState) {
        self.state.set(state);
        self.changed.notify_waiters();
    }

    /// Connects to the node as soon as its address is known. An error means that the node is unreachable.
    pub(crate) async fn dial(&self) -> io::Result<TcpStream> {
        loop {
            // Subscribe before reading the state, so that no change is missed.
            let changed = self.changed.notified();
            match self.state.get() {
                AddressState::Unknown => changed.await,
                AddressState::At(listen) => return connect(listen).await,
                AddressState::Down => return Err(io::ErrorKind::ConnectionRefused.into()),
            }
        }
    }
}

async fn connect(listen: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(listen).await?;

    // If no process listens on the port any more, the system may use the same port for this end, and TCP then connects
    // it to itself.
    if stream.local_addr()? == stream.peer_addr()? {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }

    stream.set_nodelay(true)?;
    Ok(stream)
}
