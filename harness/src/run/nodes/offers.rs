//! Tracks the kinds of events that nodes offer to report in `init_ok`. A bundled model's promise about a kind of event
//! applies only if a node has offered it.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::header::Header;
use temblor_checkers::table::find;

use crate::run::node_output::Indication;

/// The kinds of events, such as `deliver` or `leader`, that nodes have offered and have reported.
#[derive(Debug, Default)]
pub(in crate::run) struct Offers {
    /// The kinds that some node has offered.
    offered: BTreeSet<String>,
    /// The offered kinds that some node has reported.
    reported: BTreeSet<String>,
    /// For each node that has answered `init`: whether it has offered to report deliveries.
    offers_deliveries_by_node: BTreeMap<usize, bool>,
}

impl Offers {
    /// Records the kinds of events that a node has offered in its reply to `init`.
    pub(crate) fn add(&mut self, node: usize, reports: Vec<String>) {
        *self.offers_deliveries_by_node.entry(node).or_default() |= reports.iter().any(|report| report == "deliver");
        self.offered.extend(reports);
    }

    /// Whether a node has offered to report deliveries; `None` if it has never been ready.
    pub(crate) fn offers_deliveries(&self, node: usize) -> Option<bool> {
        self.offers_deliveries_by_node.get(&node).copied()
    }

    /// Records that a node has reported an event. Broadcasts are not tracked.
    pub(crate) fn record_report(&mut self, indication: &Indication) {
        let f = match indication {
            Indication::Broadcast(_) => return,
            Indication::Deliver(..) => "deliver",
            Indication::Leader(_) => "leader",
            Indication::Other(f, _) => f,
        };
        self.reported.extend(self.offered.take(f));
    }

    /// The kinds of events that a promise needs, and that nodes have offered but never reported.
    pub(crate) fn unreported(&self, header: &Header) -> BTreeSet<&'static str> {
        let needed = header.promises.keys().filter_map(|name| find(name)?.report());
        needed.filter(|f| self.offered.contains(*f) && !self.reported.contains(*f)).collect()
    }
}
