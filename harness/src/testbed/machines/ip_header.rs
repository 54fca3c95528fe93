//! Reads and builds IP headers with any addresses, for the frames that the router answers, rewrites or forges.
//!
//! A frame is a virtio header, an Ethernet header, and an IP packet. The offsets are those of RFC 791 and RFC 8200.

use std::net::{IpAddr, SocketAddr};

use super::netlink::MAC;
use super::packet::{HEADERS, TCP, checksum};

/// The size of struct virtio_net_hdr, its flag for an incomplete checksum, and its kinds of long TCP segments.
pub(super) const VIRTIO: usize = 10;
const NEEDS_CHECKSUM: u8 = 1;
const GSO_TCPV4: u8 = 1;
const GSO_TCPV6: u8 = 4;
/// The EtherTypes of IPv4 and IPv6.
const ETHERTYPE_IPV4: [u8; 2] = [0x08, 0x00];
const ETHERTYPE_IPV6: [u8; 2] = [0x86, 0xDD];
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
    pub(super) fn parse(frame: &[u8]) -> Option<(Self, &[u8])> {
        let ip = frame.get(HEADERS..)?;
        let u16_at = |at: usize| Some(usize::from(u16::from_be_bytes(*ip.get(at..)?.first_chunk()?)));
        match [frame[HEADERS - 2], frame[HEADERS - 1]] {
            // The fragment offset is at byte 6, and the total length at byte 2.
            ETHERTYPE_IPV4 if u16_at(6)? & 0x1FFF == 0 => {
                let address = |at: usize| Some(IpAddr::from(*ip.get(at..)?.first_chunk::<4>()?));
                let ip_header = Self { from: address(12)?, to: address(16)?, protocol: ip[9] };
                Some((ip_header, ip.get(usize::from(ip[0] & 15) * 4..u16_at(2)?)?))
            }
            // The header has 40 bytes, and the length of the payload at byte 4.
            ETHERTYPE_IPV6 => {
                let address = |at: usize| Some(IpAddr::from(*ip.get(at..)?.first_chunk::<16>()?));
                Some((Self { from: address(8)?, to: address(24)?, protocol: ip[6] }, ip.get(40..40 + u16_at(4)?)?))
            }
            _ => None,
        }
    }

    /// The sender and the receiver of a payload of TCP or UDP.
    pub(super) fn ends(&self, payload: &[u8]) -> Option<(SocketAddr, SocketAddr)> {
        let [a, b, c, d] = *payload.first_chunk()?;
        Some(((self.from, u16::from_be_bytes([a, b])).into(), (self.to, u16::from_be_bytes([c, d])).into()))
    }

    /// A frame with this payload, which has to fit into one packet.
    pub(crate) fn frame_with(&self, payload: &[u8]) -> Vec<u8> {
        let (ethertype, ip) = if self.from.is_ipv4() {
            let [high, low] = ((20 + payload.len()) as u16).to_be_bytes();
            // Version and header length, type of service, total length, identification, don't fragment, TTL, protocol,
            // checksum.
            let mut ip =
                [&[0x45, 0, high, low, 0, 0, 0x40, 0, 64, self.protocol, 0, 0][..], &self.addresses()].concat();
            let sum = checksum(&ip);
            ip[10..12].copy_from_slice(&sum.to_be_bytes());
            (ETHERTYPE_IPV4, ip)
        } else {
            let [high, low] = (payload.len() as u16).to_be_bytes();
            // Version and flow, the length of what follows, protocol, hops.
            (ETHERTYPE_IPV6, [&[0x60, 0, 0, 0, high, low, self.protocol, 64][..], &self.addresses()].concat())
        };
        let mac = if self.to.is_loopback() { [0; 6] } else { MAC };
        [&[0; VIRTIO][..], &mac, &mac, &ethertype, &ip, payload].concat()
    }

    /// What the checksum of a payload with this length covers, beside the payload.
    pub(crate) fn pseudo_header(&self, length: usize) -> Vec<u8> {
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

/// Copies a TCP or UDP frame with new addresses and ports, which may have the other version of IP. `payload` begins
/// with a whole TCP or UDP header.
pub(super) fn readdressed(frame: &[u8], protocol: u8, payload: &[u8], from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let ip_header = IpHeader { from: from.ip(), to: to.ip(), protocol };
    let mut new_frame = ip_header.frame_with(payload);
    let payload_start = new_frame.len() - payload.len();
    new_frame[payload_start..][..4].copy_from_slice([from.port(), to.port()].map(u16::to_be_bytes).as_flattened());

    // As in the kernel's own frames, the checksum leaves out the payload.
    let (header_length, checksum_offset) = if protocol == TCP { TCP_HEADER } else { UDP_HEADER };
    let sum = !checksum(&ip_header.pseudo_header(payload.len()));
    new_frame[payload_start + usize::from(checksum_offset)..][..2].copy_from_slice(&sum.to_be_bytes());

    let gso_type = match frame[1] {
        gso_type if gso_type == 0 || protocol != TCP => gso_type,
        _ if to.is_ipv4() => GSO_TCPV4,
        _ => GSO_TCPV6,
    };
    let checksum_start = (payload_start - VIRTIO) as u16;
    let [all_headers_length, checksum_start, checksum_offset] =
        [checksum_start + header_length, checksum_start, checksum_offset].map(u16::to_ne_bytes);
    // The fields of virtio_net_hdr: flags and gso_type, hdr_len, gso_size, csum_start and csum_offset.
    let virtio =
        [[NEEDS_CHECKSUM, gso_type], all_headers_length, [frame[4], frame[5]], checksum_start, checksum_offset];
    new_frame[..VIRTIO].copy_from_slice(virtio.as_flattened());
    new_frame
}
