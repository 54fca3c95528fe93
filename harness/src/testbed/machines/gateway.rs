//! The end of a machine's default route. It answers DNS, refuses everything else at once, and forwards nothing.
//!
//! **Why has the DNS server no socket?** A daemon could then not listen on port 53 of all addresses.

use std::net::{IpAddr, Ipv4Addr};

use super::dns::{self, Zone};
use super::ip_header::IpHeader;
use super::packet::{HEADERS, Segment, TCP, UDP, checksum, reset_between};
use super::veth::position;

/// The gateway's address.
pub(super) const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 77, 255, 254);
const ICMP: u8 = 1;
const ECHO_REQUEST: u8 = 8;
/// The ICMP header for a prohibited network (RFC 1122). Linux does not notify a UDP socket of a network that is merely
/// unreachable.
const PROHIBITED: [u8; 8] = [3, 9, 0, 0, 0, 0, 0, 0];

/// The reply to a frame; `None` if it is for machines, or must not get one.
pub(super) fn reply(frame: &[u8], zone: &Zone) -> Option<Vec<u8>> {
    let (ip_header, payload) = IpHeader::parse(frame).filter(|(ip_header, _)| is_outside(ip_header.to))?;
    let (from, to) = ip_header.ends(payload)?;
    match ip_header.protocol {
        // An ICMP error that arrives while `connect` holds the socket would only count at the next attempt.
        TCP => {
            let Segment { sequence, length, acknowledgement, .. } =
                Segment::read(payload, payload.len()).filter(|segment| !segment.resets)?;
            Some(reset_between(to, from, acknowledgement.unwrap_or(0), sequence.wrapping_add(length)))
        }
        UDP if to == (dns::SERVER, dns::PORT).into() => {
            let answer = zone.answer(payload.get(8..)?)?;
            // Over IPv4, UDP needs no checksum.
            let header = [to.port(), from.port(), 8 + answer.len() as u16, 0].map(u16::to_be_bytes);
            Some(
                IpHeader { from: to.ip(), to: from.ip(), protocol: UDP }
                    .frame_with(&[header.as_flattened(), &answer].concat()),
            )
        }
        ICMP if payload[0] != ECHO_REQUEST => None,
        _ => {
            let quoted = frame[HEADERS..].get(..usize::from(frame[HEADERS] & 15) * 4 + 8)?;
            let mut error = [&PROHIBITED, quoted].concat();
            let sum = checksum(&error);
            error[2..4].copy_from_slice(&sum.to_be_bytes());
            Some(IpHeader { from: GATEWAY.into(), to: from.ip(), protocol: ICMP }.frame_with(&error))
        }
    }
}

fn is_outside(address: IpAddr) -> bool {
    let IpAddr::V4(address) = address else { return false };
    address == GATEWAY || position(address.octets()).is_none() && !address.is_multicast() && !address.is_broadcast()
}
