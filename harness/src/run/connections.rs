//! Tracks the connections between the nodes of a real system: which kinds there are, and when a client has reconnected.
//!
//! A [`Route`] is a client node, a server node and, for TCP, the server's port. A plan may wait until a node has
//! reconnected after a link fault, and a search aims faults at each kind of connection.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::setting::ConnectionKind;

use crate::systems::daemons::Layout;
use crate::testbed::machines::traffic::{ConnectionReport, Route};

/// The most routes to remember. A server that picks its ports at random has no end of them.
const ROUTES_MAX: usize = 10_000;
/// The most ports that a search learns from one run for each pair of roles.
const PORTS_MAX: usize = 8;

/// What the network has reported so far.
#[derive(Debug, Default)]
pub(super) struct Connections {
    /// When a connection on each route was last opened or resumed, in ns.
    last_used_ns: BTreeMap<Route, u64>,
    /// When the latest fault of links began, in ns.
    pub link_fault_ns: u64,
    /// The ids of the faults that have lost data, or reset a connection with data in flight.
    pub faults_that_hit_data: BTreeSet<u32>,
}

impl Connections {
    /// Adds the network's latest report. If the table is full, routes unused since the latest link fault make room.
    pub(super) fn add(&mut self, report: ConnectionReport) {
        if self.last_used_ns.len() >= ROUTES_MAX {
            self.last_used_ns.retain(|_, time_ns| *time_ns >= self.link_fault_ns);
        }
        self.last_used_ns.extend(report.used.into_iter().take(ROUTES_MAX.saturating_sub(self.last_used_ns.len())));
        self.faults_that_hit_data.extend(report.met_data);
    }

    /// Whether a node has opened or resumed a TCP connection since the latest link fault began. With a `port`, only
    /// connections to that port count.
    pub(crate) fn has_connected(&self, node: usize, port: Option<u16>) -> bool {
        let is_from_node =
            |route: &Route| route.client == node && route.port.is_some() && (port.is_none() || route.port == port);
        self.last_used_ns.iter().any(|(route, time_ns)| is_from_node(route) && *time_ns >= self.link_fault_ns)
    }

    /// Whether another node has connected to this one.
    pub(crate) fn is_called(&self, node: usize) -> bool {
        self.last_used_ns.keys().any(|route| route.server == node)
    }

    /// The nodes with which this one has exchanged packets.
    pub(crate) fn partners_of(&self, node: usize) -> BTreeSet<usize> {
        let ends =
            self.last_used_ns.keys().flat_map(|route| [(route.client, route.server), (route.server, route.client)]);
        ends.filter(|(own, other)| *own == node && *other != node).map(|(_, other)| other).collect()
    }

    /// The kinds of connection that the run has had: the roles of client and server, and the port.
    pub(crate) fn kinds(&self, layout: &Layout) -> BTreeSet<ConnectionKind> {
        let mut ports: BTreeMap<(&str, &str), BTreeSet<Option<u16>>> = BTreeMap::new();
        for route in self.last_used_ns.keys() {
            let [client, server] = [route.client, route.server].map(|node| layout.role(node));

            // No fault hits a spared role, which only sends background requests.
            if !client.is_spared && !server.is_spared {
                ports.entry((&client.name, &server.name)).or_default().insert(route.port);
            }
        }

        let mut kinds = BTreeSet::new();
        for ((client, server), ports) in ports {
            kinds.extend(ports.into_iter().take(PORTS_MAX).map(|port| ConnectionKind::new(client, server, port)));
        }
        kinds
    }
}
