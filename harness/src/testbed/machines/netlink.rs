//! Interfaces, addresses and routes over rtnetlink(7): the requests that connect a machine. Also its sockets, over
//! sock_diag(7).
//!
//! Requests apply to the network namespace of the thread that opens the connection.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};

use nix::libc;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket};

/// All machines have this hardware address, so a frame from one of them is valid for any other without changes.
pub(crate) const MAC: [u8; 6] = [2, 0, 0, 0, 0, 1];
/// The index of `lo`, in every namespace.
pub(crate) const LOOPBACK: u32 = 1;

/// The size of struct nlmsghdr, in bytes.
const HEADER_LENGTH: usize = 16;
/// `VETH_INFO_PEER` of linux/veth.h.
const VETH_INFO_PEER: u16 = 1;
/// `IFLA_INFO_KIND` and `IFLA_INFO_DATA` of linux/if_link.h.
const INFO_KIND: u16 = 1;
const INFO_DATA: u16 = 2;
/// `IFLA_INET_CONF` of linux/if_link.h, and `IPV4_DEVCONF_ACCEPT_LOCAL` and `IPV4_DEVCONF_ROUTE_LOCALNET` of
/// linux/ip.h.
const INET_CONF: u16 = 1;
const LOOPBACK_SETTINGS: [u16; 2] = [23, 26];
/// The request that looks up a socket, from linux/sock_diag.h.
const SOCK_DIAG_BY_FAMILY: u16 = 20;

/// A connection to the kernel.
#[derive(Debug)]
pub(super) struct Netlink {
    socket: OwnedFd,
}

/// One end of a pair of connected interfaces.
#[derive(Clone, Copy, Debug)]
pub(super) struct VethEnd<'a> {
    /// The interface's name.
    pub name: &'a str,
    /// The interface's index.
    pub index: u32,
}

impl Netlink {
    /// Connects to the network namespace of this thread.
    pub(super) fn open() -> io::Result<Self> {
        Self::open_for(SockProtocol::NetlinkRoute)
    }

    /// Connects to look up the sockets of this thread's network namespace.
    pub(crate) fn open_sockets() -> io::Result<Self> {
        Self::open_for(SockProtocol::NetlinkSockDiag)
    }

    fn open_for(protocol: SockProtocol) -> io::Result<Self> {
        Ok(Self { socket: socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)? })
    }

    /// Whether a socket would take a new TCP connection or a UDP datagram between these addresses.
    pub(crate) fn has_receiver(&self, protocol: u8, mut from: SocketAddr, to: SocketAddr) -> bool {
        // The kernel wants the receiver first for TCP, and last for UDP. Without the client's port, it finds only
        // listeners.
        let ends = if i32::from(protocol) == libc::IPPROTO_TCP {
            from.set_port(0);
            [to, from]
        } else {
            [from, to]
        };

        // struct inet_diag_req_v2: family, protocol, extensions, padding, states; ports, addresses, interface, no
        // cookie.
        let mut body = [[family_and_octets(to.ip()).0, protocol, 0, 0], [u8::MAX; 4]].concat();
        body.extend(ends.iter().flat_map(|end| end.port().to_be_bytes()));
        for end in ends {
            let mut octets = family_and_octets(end.ip()).1;
            octets.resize(16, 0);
            body.extend(octets);
        }
        body.extend([[0; 4], [u8::MAX; 4], [u8::MAX; 4]].as_flattened());

        // struct nlmsghdr begins with the length and the type. Without such a socket, the reply is an error.
        let reply = self.exchange(SOCK_DIAG_BY_FAMILY, libc::NLM_F_REQUEST, &body);
        reply.is_ok_and(|reply| reply.get(4..6) == Some(&SOCK_DIAG_BY_FAMILY.to_ne_bytes()))
    }

    /// Creates a pair of interfaces, both down: `local`, and `peer_end` in another network namespace.
    pub(super) fn connect(
        &self,
        local: VethEnd<'_>,
        peer_end: VethEnd<'_>,
        namespace: BorrowedFd<'_>,
    ) -> io::Result<()> {
        // Disables ARP, because a cut link must not look like a failure of ARP.
        let flags = libc::IFF_NOARP as u32;
        let describe = |end: VethEnd<'_>| {
            let name = attribute(libc::IFLA_IFNAME, &[end.name.as_bytes(), &[0]].concat());
            [interface(end.index, flags), attribute(libc::IFLA_ADDRESS, &MAC), name].concat()
        };
        let target_namespace = attribute(libc::IFLA_NET_NS_FD, &namespace.as_raw_fd().to_ne_bytes());
        let peer = attribute(VETH_INFO_PEER, &[describe(peer_end), target_namespace].concat());
        let kind = [attribute(INFO_KIND, b"veth"), attribute(INFO_DATA, &peer)].concat();
        let body = [describe(local), attribute(libc::IFLA_LINKINFO, &kind)].concat();
        self.request(libc::RTM_NEWLINK, libc::NLM_F_CREATE | libc::NLM_F_EXCL, &body)
    }

    /// Brings an interface up.
    pub(crate) fn switch_on(&self, index: u32) -> io::Result<()> {
        self.request(libc::RTM_NEWLINK, 0, &interface(index, libc::IFF_UP as u32))
    }

    /// Gives an interface an address, in a network with a prefix of this many bits.
    pub(crate) fn give_address(&self, index: u32, address: IpAddr, prefix: u8) -> io::Result<()> {
        let (family, octets) = family_and_octets(address);
        // struct ifaddrmsg: family, prefix, flags, scope, index. Nobody is asked whether the address is free.
        let message = [&[family, prefix, libc::IFA_F_NODAD as u8, 0], &index.to_ne_bytes()[..]].concat();
        let mut body = [message, attribute(libc::IFA_LOCAL, &octets), attribute(libc::IFA_ADDRESS, &octets)].concat();
        if let IpAddr::V4(address) = address {
            // Programs ask the interface where to broadcast.
            body.extend(attribute(libc::IFA_BROADCAST, &(address.to_bits() | u32::MAX >> prefix).to_be_bytes()));
        }
        self.request(libc::RTM_NEWADDR, libc::NLM_F_CREATE | libc::NLM_F_EXCL, &body)
    }

    /// Routes a network through an interface, without a gateway.
    pub(crate) fn add_route(&self, index: u32, network: Ipv4Addr, prefix: u8) -> io::Result<()> {
        // The table of local addresses is asked first, and has all of 127.0.0.0/8.
        let table = if network.is_loopback() { libc::RT_TABLE_LOCAL } else { libc::RT_TABLE_MAIN };
        self.route(index, prefix, [table, libc::RT_SCOPE_LINK], &attribute(libc::RTA_DST, &network.octets()))
    }

    /// Routes all other addresses to a gateway.
    pub(crate) fn add_default_route(&self, index: u32, gateway: Ipv4Addr) -> io::Result<()> {
        self.route(
            index,
            0,
            [libc::RT_TABLE_MAIN, libc::RT_SCOPE_UNIVERSE],
            &attribute(libc::RTA_GATEWAY, &gateway.octets()),
        )
    }

    /// Makes an interface send the packets for an address to [`MAC`].
    pub(crate) fn add_neighbour(&self, index: u32, address: IpAddr) -> io::Result<()> {
        let (family, octets) = family_and_octets(address);
        // struct ndmsg: family, padding, index, state, flags and type.
        let message = [&[family, 0, 0, 0][..], &index.to_ne_bytes(), &libc::NUD_PERMANENT.to_ne_bytes(), &[0, 0]];
        let body = [message.concat(), attribute(libc::NDA_DST, &octets), attribute(libc::NDA_LLADDR, &MAC)];
        self.request(libc::RTM_NEWNEIGH, libc::NLM_F_CREATE | libc::NLM_F_REPLACE, &body.concat())
    }

    /// Lets an interface exchange packets of 127.0.0.0/8 with the router. Unlike /proc/sys, this works in a container
    /// too.
    pub(crate) fn allow_loopback_addresses(&self, index: u32) -> io::Result<()> {
        let settings = LOOPBACK_SETTINGS.map(|setting| attribute(setting, &1_u32.to_ne_bytes())).concat();
        let ipv4_settings = attribute(libc::AF_INET as u16, &attribute(INET_CONF, &settings));
        self.request(
            libc::RTM_NEWLINK,
            0,
            &[interface(index, 0), attribute(libc::IFLA_AF_SPEC, &ipv4_settings)].concat(),
        )
    }

    fn route(&self, index: u32, prefix: u8, [table, scope]: [u8; 2], target: &[u8]) -> io::Result<()> {
        // struct rtmsg: family, the prefixes of destination and source, service; table, origin, scope, type; flags.
        let message =
            [[libc::AF_INET as u8, prefix, 0, 0], [table, libc::RTPROT_BOOT, scope, libc::RTN_UNICAST], [0; 4]];
        let body = [message.as_flattened(), target, &attribute(libc::RTA_OIF, &index.to_ne_bytes())];
        self.request(libc::RTM_NEWROUTE, libc::NLM_F_CREATE | libc::NLM_F_EXCL, &body.concat())
    }

    /// Sends a request and waits for its acknowledgement.
    fn request(&self, kind: u16, flags: i32, body: &[u8]) -> io::Result<()> {
        let reply = self.exchange(kind, libc::NLM_F_REQUEST | libc::NLM_F_ACK | flags, body)?;
        // struct nlmsgerr: the error, and the request.
        let error = reply.get(HEADER_LENGTH..HEADER_LENGTH + 4).and_then(|bytes| bytes.try_into().ok());
        match error.map(i32::from_ne_bytes) {
            Some(0) => Ok(()),
            Some(error) => Err(io::Error::from_raw_os_error(-error)),
            None => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    /// Sends a message, and returns the reply.
    fn exchange(&self, kind: u16, flags: i32, body: &[u8]) -> io::Result<Vec<u8>> {
        let length = u32::try_from(HEADER_LENGTH + body.len()).expect("requests are short");
        let head = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &(flags as u16).to_ne_bytes(), &[0; 8]].concat();
        send(self.socket.as_raw_fd(), &[&head, body].concat(), MsgFlags::empty())?;
        let mut reply = [0; 4 << 10];
        let count = recv(self.socket.as_raw_fd(), &mut reply, MsgFlags::empty())?;
        Ok(reply[..count].to_vec())
    }
}

fn family_and_octets(address: IpAddr) -> (u8, Vec<u8>) {
    match address {
        IpAddr::V4(address) => (libc::AF_INET as u8, address.octets().to_vec()),
        IpAddr::V6(address) => (libc::AF_INET6 as u8, address.octets().to_vec()),
    }
}

/// struct ifinfomsg: family, type, index, flags, and the mask of flags.
fn interface(index: u32, flags: u32) -> Vec<u8> {
    [[0; 4], index.to_ne_bytes(), flags.to_ne_bytes(), flags.to_ne_bytes()].concat()
}

/// An attribute with its length, padded to four bytes.
fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).expect("attributes are short");
    let mut bytes = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}
