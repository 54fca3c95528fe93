//! Passes each event of a history to the checkers that want it.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::ledger::Ledger;
use crate::ledger::messages::Id;
use crate::op::Node;
use crate::property::{Delivery, NodeReport, Property, RecordedRequest, SpuriousDelivery};

/// The checkers of one judge. Each `for_` list has the indexes in `all` of those that want one kind of event, so that
/// an event costs nothing in the others.
pub(super) struct CheckerSet {
    all: Vec<Box<dyn Property>>,
    for_deliveries: Vec<usize>,
    for_broadcasts: Vec<usize>,
    /// For deliveries of messages that nobody broadcast.
    for_spurious: Vec<usize>,
    /// By the `f` of a client's request.
    for_requests: BTreeMap<&'static str, Vec<usize>>,
}

impl CheckerSet {
    pub(super) fn new(all: Vec<Box<dyn Property>>) -> Self {
        let for_deliveries = (0..all.len()).filter(|index| all[*index].wants_deliveries()).collect();
        let for_broadcasts = (0..all.len()).filter(|index| all[*index].wants_broadcasts()).collect();
        let for_spurious = (0..all.len()).filter(|index| all[*index].wants_spurious_deliveries()).collect();

        let mut for_requests: BTreeMap<&'static str, Vec<usize>> = BTreeMap::new();
        for (index, checker) in all.iter().enumerate() {
            for f in checker.wants() {
                for_requests.entry(f).or_default().push(index);
            }
        }
        Self { all, for_deliveries, for_broadcasts, for_spurious, for_requests }
    }

    /// Removes the checkers to finish them, in their original order. No event may follow.
    pub(super) fn take_all(&mut self) -> Vec<Box<dyn Property>> {
        std::mem::take(&mut self.all)
    }

    /// Whether any checker wants the requests with this `f`.
    pub(crate) fn wants_request(&self, f: &str) -> bool {
        self.for_requests.contains_key(f)
    }

    /// Whether a checker knows that this invocation of a wanted request changes nothing.
    pub(super) fn only_reads(&self, f: &str, value: &Value) -> bool {
        self.for_requests[f].iter().any(|index| self.all[*index].only_reads(f, value))
    }

    /// Passes on the invocation or the completion of a wanted request.
    pub(crate) fn requested(&mut self, ledger: &Ledger, request: &RecordedRequest, f: &str, value: &Value) {
        for index in &self.for_requests[f] {
            self.all[*index].requested(ledger, request, f, value);
        }
    }

    #[inline]
    pub(super) fn broadcast(&mut self, ledger: &Ledger, node: Node, id: Id) {
        for index in &self.for_broadcasts {
            self.all[*index].broadcast(ledger, node, id);
        }
    }

    #[inline]
    pub(super) fn delivered(&mut self, ledger: &Ledger, delivery: &Delivery) {
        for index in &self.for_deliveries {
            self.all[*index].delivered(ledger, delivery);
        }
    }

    pub(crate) fn delivered_spurious(&mut self, delivery: &SpuriousDelivery) {
        for index in &self.for_spurious {
            self.all[*index].delivered_spurious(delivery);
        }
    }

    pub(super) fn restarted(&mut self, node: Node) {
        for checker in &mut self.all {
            checker.restarted(node);
        }
    }

    pub(super) fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        for checker in &mut self.all {
            checker.reported(ledger, report);
        }
    }
}
