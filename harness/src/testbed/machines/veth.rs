//! A machine's network: a namespace with `lo` and `eth0`, and a veth pair to the router.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsFd, OwnedFd};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;

use nix::sched::{CloneFlags, setns, unshare};

use super::dns;
use super::gateway::GATEWAY;
use super::netlink::{LOOPBACK, Netlink, VethEnd};
use super::packet_socket::PacketSocket;
use super::tap::{NetworkServices, Tap};
use crate::host::containment::begin_in_network;

/// The index of `eth0`.
const ETH0: u32 = 2;
/// The prefix lengths of the machines' networks, 10.77.0.0/16 and fd77::/64.
const IPV4_PREFIX: u8 = 16;
const IPV6_PREFIX: u8 = 64;
/// The broadcast address of that network.
pub(crate) const BROADCAST: Ipv4Addr = Ipv4Addr::new(10, 77, 255, 255);
/// Routes for multicast and broadcast from sockets that name no interface.
const GROUP_ROUTES: [(Ipv4Addr, u8); 2] = [(Ipv4Addr::new(224, 0, 0, 0), 4), (Ipv4Addr::BROADCAST, 32)];
/// The first interface index for the router's ends of the veth pairs.
const FIRST_ROUTER_INDEX: u32 = 16;

/// The address of the machine at this position: 10.77.0.1, 10.77.0.2, ...
pub fn address(position: usize) -> Ipv4Addr {
    let [high, low] = u16::try_from(position + 1).expect("there are at most 1000 nodes").to_be_bytes();
    Ipv4Addr::new(10, 77, high, low)
}

/// The IPv6 address of the machine at this position: fd77::1, fd77::2, ...
pub fn address6(position: usize) -> Ipv6Addr {
    let number = u16::try_from(position + 1).expect("there are at most 1000 nodes");
    Ipv6Addr::new(0xFD77, 0, 0, 0, 0, 0, 0, number)
}

/// The position of the machine with this address.
pub(crate) fn position6(address: [u8; 16]) -> Option<usize> {
    let [0xFD77, 0, 0, 0, 0, 0, 0, number] = Ipv6Addr::from(address).segments() else { return None };
    usize::from(number).checked_sub(1)
}

/// The position of the machine with this address.
pub(super) fn position(address: [u8; 4]) -> Option<usize> {
    let [10, 77, high, low] = address else { return None };
    usize::from(u16::from_be_bytes([high, low])).checked_sub(1)
}

/// A network namespace.
#[derive(Debug)]
pub struct Namespace(OwnedFd);

/// A connected machine.
#[derive(Debug)]
pub(super) struct Veth {
    /// The namespace for its processes.
    pub namespace: Namespace,
    /// The router's end of its veth pair.
    pub tap: Tap,
}

impl Namespace {
    /// Creates an empty namespace.
    pub fn create() -> io::Result<Self> {
        on_new_thread(Self::enter_new)
    }

    /// Duplicates this handle of the namespace.
    pub fn another(&self) -> io::Result<Self> {
        Ok(Self(self.0.try_clone()?))
    }

    /// Makes the process of `command` start in this namespace.
    pub fn enclose(self, command: &mut Command) {
        begin_in_network(command, self.0);
    }

    /// Moves this thread into a new namespace.
    fn enter_new() -> io::Result<Self> {
        unshare(CloneFlags::CLONE_NEWNET)?;
        Self::set_up_current()
    }

    /// Sets up the empty namespace that this thread is in.
    fn set_up_current() -> io::Result<Self> {
        // No addresses but those that are given, and no questions for routers. Where the kernel has no IPv6 this fails.
        for (setting, value) in [("addr_gen_mode", "1"), ("router_solicitations", "0"), ("accept_ra", "0")] {
            let _ = fs::write(format!("/proc/sys/net/ipv6/conf/default/{setting}"), value);
        }
        // As in Docker, anybody may listen on port 80.
        let _ = fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
        Ok(Self(File::open("/proc/thread-self/ns/net")?.into()))
    }

    /// Calls `f` in this namespace, on a separate thread, because an ordinary user can't move a thread back.
    pub fn within<T: Send>(&self, f: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
        on_new_thread(|| {
            setns(&self.0, CloneFlags::CLONE_NEWNET)?;
            f()
        })
    }
}

impl Veth {
    /// Creates the network for the machine at this position, with a veth pair to the router's namespace. This takes
    /// some milliseconds.
    pub(super) fn create(position: usize, router: &Namespace, services: &NetworkServices) -> io::Result<Self> {
        Self::create_in(None, position, router, services)
    }

    /// Like [`Self::create`], but in the `given` empty namespace, if there is one.
    pub(super) fn create_in(
        given: Option<&OwnedFd>,
        position: usize,
        router: &Namespace,
        services: &NetworkServices,
    ) -> io::Result<Self> {
        static NEXT_INDEX: AtomicU32 = AtomicU32::new(FIRST_ROUTER_INDEX);
        let index = NEXT_INDEX.fetch_add(1, Ordering::Relaxed);

        let namespace = on_new_thread(|| {
            let namespace = match given {
                Some(given) => setns(given, CloneFlags::CLONE_NEWNET).map(|()| Namespace::set_up_current())??,
                None => Namespace::enter_new()?,
            };
            // Allows ports below 1024 for an ordinary user.
            let _ = fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");

            let netlink = Netlink::open()?;
            netlink.switch_on(LOOPBACK)?;
            let router_end = VethEnd { name: &format!("m{index}"), index };
            netlink.connect(VethEnd { name: "eth0", index: ETH0 }, router_end, router.0.as_fd())?;

            netlink.switch_on(ETH0)?;
            netlink.give_address(ETH0, address(position).into(), IPV4_PREFIX)?;
            GROUP_ROUTES.into_iter().try_for_each(|(network, prefix)| netlink.add_route(ETH0, network, prefix))?;
            netlink.add_default_route(ETH0, GATEWAY)?;
            netlink.allow_loopback_addresses(ETH0)?;
            netlink.add_route(ETH0, dns::SERVER, 32)?;
            // Where the kernel has no IPv6, machines have none.
            let _ = netlink.give_address(ETH0, address6(position).into(), IPV6_PREFIX);
            Ok(namespace)
        })?;

        let socket = router.within(|| {
            Netlink::open()?.switch_on(index)?;
            PacketSocket::open(index)
        })?;
        let tap = Tap::new(socket, position, &namespace, services)?;
        Ok(Self { namespace, tap })
    }
}

/// Calls `f` on a separate thread, because a thread is in only one network namespace at a time.
fn on_new_thread<T: Send>(f: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| scope.spawn(f).join().expect("it does not panic"))
}

#[cfg(test)]
mod tests {
    use super::{address, address6, position, position6};

    #[test]
    fn a_machine_is_found_by_its_address() {
        for (at, text) in [(0, "10.77.0.1"), (254, "10.77.0.255"), (255, "10.77.1.0"), (999, "10.77.3.232")] {
            assert_eq!(address(at).to_string(), text);
            assert_eq!(position(address(at).octets()), Some(at));
        }
        assert_eq!(address6(299).to_string(), "fd77::12c");
        assert_eq!([position6(address6(299).octets()), position6([0; 16])], [Some(299), None]);
        assert_eq!([position([10, 77, 0, 0]), position([10, 78, 0, 1])], [None, None]);
    }
}
