//! A tap: the router's end of a machine's veth pair. The switch sees only packets between machines there.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use super::dns::Zone;
use super::gateway;
use super::localhost::{Localhost, PublishedPort, SharedLocalhost};
use super::packet_socket::PacketSocket;
use super::veth::{Namespace, address};

/// The services of a network: host names, published ports, or a shared localhost.
#[derive(Debug, Default)]
pub(crate) struct NetworkServices {
    pub zone: Arc<Zone>,
    pub ports: Vec<PublishedPort>,
    /// The positions of the machines that have these ports on their localhost.
    pub clients: Vec<usize>,
    /// The localhost of all machines, if they have only one.
    pub shared: Option<Arc<SharedLocalhost>>,
}

/// One machine's veth pair, at the router's end.
#[derive(Debug)]
pub(super) struct Tap {
    veth: PacketSocket,
    zone: Arc<Zone>,
    localhost: Option<Localhost>,
}

impl NetworkServices {
    /// Services that only resolve the names of these machines.
    pub(super) fn of(names: &[String]) -> Self {
        Self { zone: Arc::new(Zone::new(names.iter().zip((0..).map(address)), &[].into())), ..Self::default() }
    }
}

impl Tap {
    /// The tap of the machine with this position and this namespace.
    pub(super) fn new(
        veth: PacketSocket,
        machine: usize,
        namespace: &Namespace,
        services: &NetworkServices,
    ) -> io::Result<Self> {
        let has_ports = !services.ports.is_empty() && services.clients.contains(&machine);
        let open = || namespace.within(|| Localhost::open(machine, services, namespace, veth.as_fd()));
        let localhost = (has_ports || services.shared.is_some()).then(open).transpose()?;
        Ok(Self { veth, zone: Arc::clone(&services.zone), localhost })
    }

    /// Reads a frame for the switch. After `None`, wait until the tap is readable.
    pub(super) fn read(&self, to: &mut [u8]) -> Option<usize> {
        match &self.localhost {
            Some(localhost) => localhost.read(to, |to| self.read_veth(to)),
            None => self.read_veth(to),
        }
    }

    /// Writes a frame; `false` if there was no room for it, or the veth pair is gone.
    pub(super) fn write(&self, frame: &[u8]) -> bool {
        self.localhost.as_ref().and_then(|localhost| localhost.write(frame)).unwrap_or_else(|| self.veth.write(frame))
    }

    /// The number of frames lost since the last call because a buffer was full.
    pub(crate) fn overrun(&self) -> u64 {
        self.veth.overrun() + self.localhost.as_ref().map_or(0, Localhost::overrun)
    }

    fn read_veth(&self, to: &mut [u8]) -> Option<usize> {
        let length = self.veth.read(to)?;
        let Some(reply) = gateway::reply(&to[..length], &self.zone) else { return Some(length) };
        // If the reply is lost, the machine asks again.
        self.veth.write(&reply);
        None
    }
}

impl AsFd for Tap {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.localhost.as_ref().map_or(self.veth.as_fd(), Localhost::as_fd)
    }
}
