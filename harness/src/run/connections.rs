//! Tracks the connections between the nodes of a real system: which kinds there are, and when a client has reconnected.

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
    latest_ns: BTreeMap<Route, u64>,
    /// When the latest fault of links began, in ns.
    pub disturbed_ns: u64,
    /// The ids of the faults that have lost data, or reset a connection with data in flight.
    pub met_data: BTreeSet<u32>,
}

impl Connections {
    pub fn add(&mut self, report: ConnectionReport) {
        if self.latest_ns.len() >= ROUTES_MAX {
            self.latest_ns.retain(|_, time_ns| *time_ns >= self.disturbed_ns);
        }
        self.latest_ns.extend(report.used.into_iter().take(ROUTES_MAX.saturating_sub(self.latest_ns.len())));
        self.met_data.extend(report.met_data);
    }

    /// Whether a node has opened or resumed a TCP connection since the latest fault of links began.
    pub fn has_connected(&self, node: usize, port: Option<u16>) -> bool {
        let is_meant =
            |route: &Route| route.client == node && route.port.is_some() && (port.is_none() || route.port == port);
        self.latest_ns.iter().any(|(route, time_ns)| is_meant(route) && *time_ns >= self.disturbed_ns)
    }

    /// The kinds of connection that the run has had.
    pub fn kinds(&self, layout: &Layout) -> BTreeSet<ConnectionKind> {
        let mut ports: BTreeMap<(&str, &str), BTreeSet<Option<u16>>> = BTreeMap::new();
        for route in self.latest_ns.keys() {
            let [client, server] = [route.client, route.server].map(|node| layout.role(node));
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
