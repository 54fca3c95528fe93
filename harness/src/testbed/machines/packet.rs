//! Parses the IP, TCP and UDP headers of packets between machines, and forges resets.
//!
//! temblor's router uses the headers to decide which faults apply to a packet. It reads and writes Ethernet frames,
//! each after a virtio header. Each machine has one IPv4 and one IPv6 address, derived from its position among the
//! nodes.

use std::net::{Ipv4Addr, SocketAddr};

use super::ip_header::IpHeader;
use super::veth::{BROADCAST, address, address6, position, position6};

/// The headers before IP: struct virtio_net_hdr and Ethernet's.
pub(crate) const HEADERS: usize = 10 + 14;
/// The longest frame: a whole segment, which the receiver's kernel accepts without splitting.
pub(crate) const FRAME_MAX: usize = HEADERS + (64 << 10);
/// In place of the receiver's position in a multicast or a broadcast.
pub(crate) const EVERYONE: usize = usize::MAX;

pub(super) const TCP: u8 = 6;
pub(super) const UDP: u8 = 17;
/// The protocol number of IPv6's fragment header.
const FRAGMENT: u8 = 44;
const FIN: u8 = 1;
const SYN: u8 = 2;
const RST: u8 = 4;
const ACK: u8 = 16;

/// The version of the Internet protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum IpVersion {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

/// One end of a connection or of a flow of datagrams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Endpoint {
    /// The machine's position.
    pub machine: usize,
    /// Which of the machine's two addresses is used.
    pub version: IpVersion,
    /// The port; 0 where the protocol has none.
    pub port: u16,
}

/// The headers of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PacketHeaders {
    /// The sender.
    pub from: Endpoint,
    /// The receiver.
    pub to: Endpoint,
    /// The protocol's number, as in /etc/protocols.
    pub protocol: u8,
    /// The TCP header, if any.
    pub segment: Option<Segment>,
}

/// A TCP header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Segment {
    /// The sequence number of the first byte.
    pub sequence: u32,
    /// How many sequence numbers the segment uses: one per byte, and one each for SYN and FIN.
    pub length: u32,
    /// The acknowledged sequence number, if any.
    pub acknowledgement: Option<u32>,
    /// Whether the segment opens a connection: SYN without ACK.
    pub is_initial_syn: bool,
    /// Whether RST is set.
    pub resets: bool,
    /// Whether FIN is set.
    pub is_fin: bool,
    /// Whether the sender has no room for more data.
    pub has_zero_window: bool,
}

/// The fields of an IP header.
struct Header {
    version: IpVersion,
    /// The sender's and the receiver's position.
    ends: (usize, usize),
    protocol: u8,
    /// The offset of that protocol's own header; `None` in all fragments of a packet but the first.
    payload_offset: Option<usize>,
    /// Where the packet ends.
    end: usize,
}

impl PacketHeaders {
    /// Reads a frame with its headers; `None` if it is no packet between machines.
    pub(super) fn read(frame: &[u8]) -> Option<Self> {
        let ip = frame.get(HEADERS..)?;
        // The last two bytes of the Ethernet header are the EtherType.
        let header = match frame[HEADERS - 2..HEADERS] {
            [0x08, 0x00] => Header::read_v4(ip)?,
            [0x86, 0xDD] => Header::read_v6(ip)?,
            _ => return None,
        };
        let Header { version, ends: (from, to), protocol, payload_offset, end } = header;

        // Ignore multicasts other than UDP. Kernels announce their groups by IGMP and MLD, and a fault that hit only
        // those would seem to have had an effect.
        if to == EVERYONE && protocol != UDP {
            return None;
        }

        let transport = match payload_offset {
            Some(payload_offset) if matches!(protocol, TCP | UDP) => ip.get(payload_offset..).unwrap_or_default(),
            _ => &[],
        };
        let length = end.saturating_sub(payload_offset.unwrap_or(end));
        Some(Self {
            from: Endpoint { machine: from, version, port: port_at(transport, 0) },
            to: Endpoint { machine: to, version, port: port_at(transport, 2) },
            protocol,
            segment: if protocol == TCP { Segment::read(transport, length) } else { None },
        })
    }
}

/// The port at this offset of a TCP or UDP header; 0 if the header is missing or too short.
fn port_at(header: &[u8], at: usize) -> u16 {
    header.get(at..at + 2).map_or(0, |port| u16::from_be_bytes([port[0], port[1]]))
}

/// The field of `N` bytes at this offset of a header whose length has been checked.
fn field<const N: usize>(header: &[u8], at: usize) -> [u8; N] {
    *header[at..].first_chunk().expect("the field lies within the header")
}

impl Header {
    /// Parses an IPv4 header (RFC 791); `None` if an address is not a machine's.
    fn read_v4(ip: &[u8]) -> Option<Self> {
        // Offsets: 0 header length in words (low 4 bits), 2 total length, 6 fragment offset (low 13 bits), 9 protocol,
        // 12 source, 16 destination.
        let fixed: &[u8; 20] = ip.first_chunk()?;
        let from = position(field(fixed, 12))?;
        let to = Ipv4Addr::from(field::<4>(fixed, 16));
        let to =
            if to.is_multicast() || to.is_broadcast() || to == BROADCAST { EVERYONE } else { position(to.octets())? };

        // If a packet is fragmented, only the first fragment has ports.
        let is_first_fragment = u16::from_be_bytes([fixed[6], fixed[7]]) & 0x1FFF == 0;
        Some(Self {
            version: IpVersion::V4,
            ends: (from, to),
            protocol: fixed[9],
            payload_offset: is_first_fragment.then_some(usize::from(fixed[0] & 15) * 4),
            end: u16::from_be_bytes([fixed[2], fixed[3]]).into(),
        })
    }

    /// Parses an IPv6 header (RFC 8200); `None` if an address is not a machine's.
    fn read_v6(ip: &[u8]) -> Option<Self> {
        // Offsets: 4 payload length, 6 next header, 8 source, 24 destination.
        let fixed: &[u8; 40] = ip.first_chunk()?;
        let from = position6(field(fixed, 8))?;
        let is_multicast = fixed[24] == 0xFF;
        let to = if is_multicast { EVERYONE } else { position6(field(fixed, 24))? };
        let end = 40 + usize::from(u16::from_be_bytes([fixed[4], fixed[5]]));

        // A fragment has an extension header of 8 bytes, with the actual protocol and the fragment's offset.
        let (protocol, payload_offset) = match (fixed[6], ip.get(40..48)) {
            (FRAGMENT, Some(fragment)) => {
                let is_first_fragment = u16::from_be_bytes([fragment[2], fragment[3]]) & 0xFFF8 == 0;
                (fragment[0], is_first_fragment.then_some(48))
            }
            (protocol, _) => (protocol, Some(40)),
        };
        Some(Self { version: IpVersion::V6, ends: (from, to), protocol, payload_offset, end })
    }
}

impl Segment {
    /// Parses a TCP header; `length` includes the data.
    pub(super) fn read(tcp: &[u8], length: usize) -> Option<Self> {
        // Offsets: 4 sequence number, 8 acknowledgement, 12 header length in words (high 4 bits), 13 flags, 14 window.
        let fixed: &[u8; 20] = tcp.first_chunk()?;
        let header = usize::from(fixed[12] >> 4) * 4;
        let flags = fixed[13];
        let bytes = u32::try_from(length.saturating_sub(header)).ok()?;

        Some(Self {
            sequence: u32::from_be_bytes(field(fixed, 4)),
            length: bytes + u32::from(flags & SYN != 0) + u32::from(flags & FIN != 0),
            acknowledgement: (flags & ACK != 0).then(|| u32::from_be_bytes(field(fixed, 8))),
            is_initial_syn: flags & (SYN | ACK) == SYN,
            resets: flags & RST != 0,
            is_fin: flags & FIN != 0,
            has_zero_window: fixed[14..16] == [0, 0],
        })
    }
}

/// A frame that resets a connection, as if `from` had sent it. The receiver accepts it if `sequence` is the number that
/// it expects next, or if it has just opened the connection and the frame acknowledges that.
pub(super) fn reset(from: Endpoint, to: Endpoint, sequence: u32, acknowledged: u32) -> Vec<u8> {
    reset_between(from.address(), to.address(), sequence, acknowledged)
}

impl Endpoint {
    pub(super) fn address(self) -> SocketAddr {
        match self.version {
            IpVersion::V4 => (address(self.machine), self.port).into(),
            IpVersion::V6 => (address6(self.machine), self.port).into(),
        }
    }
}

/// Forges a reset like [`reset`], between any two addresses of one IP version.
pub(super) fn reset_between(from: SocketAddr, to: SocketAddr, sequence: u32, acknowledged: u32) -> Vec<u8> {
    let ports = [from.port(), to.port()].map(u16::to_be_bytes);
    let numbers = [sequence, acknowledged].map(u32::to_be_bytes);
    // The length of the header, flags, no window, the checksum, nothing urgent.
    let mut tcp = [&ports.concat()[..], &numbers.concat(), &[5 << 4, RST | ACK, 0, 0, 0, 0, 0, 0]].concat();

    let ip_header = IpHeader { from: from.ip(), to: to.ip(), protocol: TCP };
    let sum = checksum(&[&ip_header.pseudo_header(tcp.len())[..], &tcp].concat());
    tcp[16..18].copy_from_slice(&sum.to_be_bytes());
    ip_header.frame_with(&tcp)
}

/// The checksum of the Internet's protocols (RFC 1071) over an even number of bytes.
pub(super) fn checksum(bytes: &[u8]) -> u16 {
    let words = bytes.as_chunks().0.iter().map(|word| u32::from(u16::from_be_bytes(*word)));
    let sum: u32 = words.sum();
    let folded = (sum & 0xFFFF) + (sum >> 16);
    !((folded & 0xFFFF) + (folded >> 16)) as u16
}

#[cfg(test)]
mod tests {
    use super::{Endpoint, FRAGMENT, HEADERS, IpVersion, PacketHeaders, Segment, checksum, reset};

    /// Two ends that speak this version, and how long its header is.
    fn ends(version: IpVersion) -> (Endpoint, Endpoint, usize) {
        let from = Endpoint { machine: 0, version, port: 41_000 };
        let to = Endpoint { machine: 299, version, port: 2_379 };
        (from, to, if version == IpVersion::V4 { 20 } else { 40 })
    }

    #[test]
    fn a_reset_is_read_as_what_it_is() {
        for version in [IpVersion::V4, IpVersion::V6] {
            let (from, to, header) = ends(version);
            let frame = reset(from, to, 7, 9);
            let segment = Segment {
                sequence: 7,
                length: 0,
                acknowledgement: Some(9),
                is_initial_syn: false,
                resets: true,
                is_fin: false,
                has_zero_window: true,
            };
            assert_eq!(
                PacketHeaders::read(&frame),
                Some(PacketHeaders { from, to, protocol: 6, segment: Some(segment) })
            );
            let ip = &frame[HEADERS..HEADERS + header];
            assert!(version == IpVersion::V6 || checksum(ip) == 0);
            let addresses = if version == IpVersion::V4 { &ip[12..20] } else { &ip[8..40] };
            let pseudo = [addresses, &[0, 6, 0, 20], &frame[HEADERS + header..]].concat();
            assert_eq!(checksum(&pseudo), 0);
        }
    }

    #[test]
    fn what_is_cut_short_or_no_packet_between_machines_is_nothing() {
        for version in [IpVersion::V4, IpVersion::V6] {
            let (from, to, header) = ends(version);
            let frame = reset(from, to, 7, 9);
            for length in 0..HEADERS + header {
                assert_eq!(PacketHeaders::read(&frame[..length]), None, "{length}");
            }
            for length in HEADERS + header..frame.len() {
                assert_eq!(PacketHeaders::read(&frame[..length]).unwrap().segment, None, "{length}");
            }
            let (mut arp, mut stranger) = (frame.clone(), frame);
            arp[HEADERS - 1] = 6;
            stranger[HEADERS + header - 4] ^= 8;
            assert_eq!([PacketHeaders::read(&arp), PacketHeaders::read(&stranger)], [None, None]);
        }
    }

    #[test]
    fn of_an_ipv6_packet_in_pieces_only_the_first_has_ports() {
        let (from, to, _) = ends(IpVersion::V6);
        let whole = reset(from, to, 7, 9);
        let piece = |offset: u8| {
            let mut frame = [&whole[..HEADERS + 40], &[6, 0, 0, offset, 0, 0, 0, 1], &whole[HEADERS + 40..]].concat();
            frame[HEADERS + 6] = FRAGMENT;
            frame[HEADERS + 5] = 28;
            PacketHeaders::read(&frame).unwrap()
        };
        assert_eq!((piece(1).from, piece(1).segment.map(|segment| segment.sequence)), (from, Some(7)));
        assert_eq!((piece(8).from.port, piece(8).segment), (0, None));
    }
}
