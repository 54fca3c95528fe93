//! Records when machines have used each other. A connection attempt to a port where nothing ever listened does not
//! count.

use std::collections::{BTreeMap, BTreeSet};

use nix::libc::{IPPROTO_TCP, IPPROTO_UDP};

use super::packet::{Endpoint, PacketHeaders};

/// The packets on one link since the last report: when the first and the last one came.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exchange {
    pub from: usize,
    pub to: usize,
    pub first_ns: u64,
    pub last_ns: u64,
}

/// The connections that one machine opens to a port of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    pub client: usize,
    pub server: usize,
    /// The server's TCP port; `None` for datagrams.
    pub port: Option<u16>,
}

/// What has happened to connections since the last report.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionReport {
    /// When a connection on each route was last opened, or resumed after it had lost packets, in ns.
    pub used: BTreeMap<Route, u64>,
    /// The ids of the faults that have lost data, or reset a connection with data in flight.
    pub met_data: BTreeSet<u32>,
}

#[derive(Debug, Default)]
pub(super) struct Traffic {
    links: BTreeMap<(usize, usize), Exchange>,
    /// The ports that have accepted a connection.
    served: BTreeSet<Endpoint>,
}

impl Traffic {
    pub(super) fn record(&mut self, packet: &PacketHeaders, now_ns: u64) {
        let is_use = match packet.segment {
            Some(segment) if segment.is_initial_syn => self.served.contains(&packet.to),
            Some(segment) => {
                // The answer to an opening packet uses one sequence number.
                if segment.length == 1 && !segment.is_fin {
                    self.served.insert(packet.from);
                }
                // A client that hangs still sends keepalives.
                !segment.resets && segment.length > 0
            }
            None => [IPPROTO_TCP, IPPROTO_UDP].contains(&packet.protocol.into()),
        };
        if is_use {
            let (from, to) = (packet.from.machine, packet.to.machine);
            self.links.entry((from, to)).or_insert(Exchange { from, to, first_ns: now_ns, last_ns: now_ns }).last_ns =
                now_ns;
        }
    }

    pub(super) fn take(&mut self) -> Vec<Exchange> {
        std::mem::take(&mut self.links).into_values().collect()
    }
}
