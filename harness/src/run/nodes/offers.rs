//! The reports that nodes have offered. What a bundled model promises about a report is only owed if they have.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::header::Header;
use temblor_checkers::table::find;

use crate::run::node_output::Indication;

#[derive(Debug, Default)]
pub(in crate::run) struct Offers {
    offered: BTreeSet<String>,
    made: BTreeSet<String>,
    /// For each node that has answered `init`: whether it has offered to report deliveries.
    delivering: BTreeMap<usize, bool>,
}

impl Offers {
    pub fn add(&mut self, node: usize, reports: Vec<String>) {
        *self.delivering.entry(node).or_default() |= reports.iter().any(|report| report == "deliver");
        self.offered.extend(reports);
    }

    /// Whether a node has offered to report deliveries; `None` if it has never been ready.
    pub fn has_deliveries(&self, node: usize) -> Option<bool> {
        self.delivering.get(&node).copied()
    }

    pub fn take(&mut self, indication: &Indication) {
        let f = match indication {
            Indication::Broadcast(_) => return,
            Indication::Deliver(..) => "deliver",
            Indication::Leader(_) => "leader",
            Indication::Other(f, _) => f,
        };
        self.made.extend(self.offered.take(f));
    }

    /// Those that a promise needs, and that no node has made.
    pub fn unkept(&self, header: &Header) -> BTreeSet<&'static str> {
        let needed = header.promises.keys().filter_map(|name| find(name)?.report());
        needed.filter(|f| self.offered.contains(*f) && !self.made.contains(*f)).collect()
    }
}
