//! Reads and builds IP headers with any addresses, for the frames that the router answers, rewrites or forges.

use std::net::{IpAddr, SocketAddr};

use super::netlink::MAC;
use super::packet::{HEADERS, TCP, checksum};

/// The size of struct virtio_net_hdr, its flag for an incomplete checksum, and its kinds of long TCP segments.
pub(super) const VIRTIO: usize = 10;
const NEEDS_CHECKSUM: u8 = 1;
const GSO_TCPV4: u8 = 1;
const GSO_TCPV6: u8 = 4;
/// The least length of the headers of TCP and UDP, and where they have their checksums.
const TCP_HEADER: (u16, u16) = (20, 16);
const UDP_HEADER: (u16, u16) = (8, 6);

/// The addresses and the protocol of an IP packet. Both addresses have the same version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct IpHeader {
    pub from: IpAddr,
    pub to: IpAddr,
    pub protocol: u8,
}

impl IpHeader {
    /// Parses a frame into its IP header and its payload; `None` if it is cut short, or a later fragment of an IPv4
    /// packet.
    pub fn parse(frame: &[u8]) -> Option<(Self, &[u8])> {
        let ip = frame.get(HEADERS..)?;
        let number = |at: usize| Some(usize::from(u16::from_be_bytes(*ip.get(at..)?.first_chunk()?)));
        match frame[HEADERS - 2..HEADERS] {
            [0x08, 0x00] if number(6)? & 0x1FFF == 0 => {
                let address = |at: usize| Some(IpAddr::from(*ip.get(at..)?.first_chunk::<4>()?));
                let ip_header = Self { from: address(12)?, to: address(16)?, protocol: ip[9] };
                Some((ip_header, ip.get(usize::from(ip[0] & 15) * 4..number(2)?)?))
            }
            [0x86, 0xDD] => {
                let address = |at: usize| Some(IpAddr::from(*ip.get(at..)?.first_chunk::<16>()?));
                Some((Self { from: address(8)?, to: address(24)?, protocol: ip[6] }, ip.get(40..40 + number(4)?)?))
            }
            _ => None,
        }
    }

    /// The sender and the receiver of a payload of TCP or UDP.
    pub fn ends(&self, payload: &[u8]) -> Option<(SocketAddr, SocketAddr)> {
        let [a, b, c, d] = *payload.first_chunk()?;
        Some(((self.from, u16::from_be_bytes([a, b])).into(), (self.to, u16::from_be_bytes([c, d])).into()))
    }

    /// A frame with this payload, which has to fit into one packet.
    pub fn frame_with(&self, payload: &[u8]) -> Vec<u8> {
        let (kind, ip) = if self.from.is_ipv4() {
            let [high, low] = ((20 + payload.len()) as u16).to_be_bytes();
            // Version and length of the header, its service, the length of all, its number, don't fragment, hops,
            // protocol, checksum.
            let mut ip =
                [&[0x45, 0, high, low, 0, 0, 0x40, 0, 64, self.protocol, 0, 0][..], &self.addresses()].concat();
            let sum = checksum(&ip);
            ip[10..12].copy_from_slice(&sum.to_be_bytes());
            ([0x08, 0x00], ip)
        } else {
            let [high, low] = (payload.len() as u16).to_be_bytes();
            // Version and flow, the length of what follows, protocol, hops.
            ([0x86, 0xDD], [&[0x60, 0, 0, 0, high, low, self.protocol, 64][..], &self.addresses()].concat())
        };
        let hardware = if self.to.is_loopback() { [0; 6] } else { MAC };
        [&[0; VIRTIO][..], &hardware, &hardware, &kind, &ip, payload].concat()
    }

    /// What the checksum of a payload with this length covers, beside the payload.
    pub fn pseudo_header(&self, length: usize) -> Vec<u8> {
        [&self.addresses()[..], &[0, self.protocol], &(length as u16).to_be_bytes()].concat()
    }

    fn addresses(&self) -> Vec<u8> {
        let octets = |address| match address {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        [self.from, self.to].map(octets).concat()
    }
}

/// The TCP segment or UDP datagram of a frame between other ends, which may have the other version of IP. `payload` has
/// a whole header.
pub(super) fn readdressed(frame: &[u8], protocol: u8, payload: &[u8], from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let ip_header = IpHeader { from: from.ip(), to: to.ip(), protocol };
    let mut new = ip_header.frame_with(payload);
    let begin = new.len() - payload.len();
    new[begin..][..4].copy_from_slice([from.port(), to.port()].map(u16::to_be_bytes).as_flattened());

    // As in the kernel's own frames, the checksum leaves out the payload.
    let (header, offset) = if protocol == TCP { TCP_HEADER } else { UDP_HEADER };
    let sum = !checksum(&ip_header.pseudo_header(payload.len()));
    new[begin + usize::from(offset)..][..2].copy_from_slice(&sum.to_be_bytes());

    let kind = match frame[1] {
        kind if kind == 0 || protocol != TCP => kind,
        _ if to.is_ipv4() => GSO_TCPV4,
        _ => GSO_TCPV6,
    };
    let start = (begin - VIRTIO) as u16;
    let [headers, start, offset] = [start + header, start, offset].map(u16::to_ne_bytes);
    // Flags and kind, the length of the headers, that of each short segment, and the offset of the checksum.
    let virtio = [[NEEDS_CHECKSUM, kind], headers, [frame[4], frame[5]], start, offset];
    new[..VIRTIO].copy_from_slice(virtio.as_flattened());
    new
}
