//! Measures how long the service took to recover from each fault.
//!
//! The service has recovered once a request from after the fault has completed everywhere: every running node delivered
//! the message, or the charge was acknowledged. The time runs from the end of the fault; for an instant fault (a kill)
//! from its moment. Nothing is recorded while no fault waits for its recovery.

use std::collections::{BTreeMap, VecDeque};

use crate::op::{Message, Node};
use crate::verdict::Recoveries;

/// How many requests to track at a time. New ones replace the oldest.
const TRACKED_MAX: usize = 64;
/// How many recovery times of one kind to keep for the median.
const KEPT: usize = 10_000;

/// Faults that wait for recovery, and the recovery times of all others.
#[derive(Debug, Default)]
pub struct Recovery {
    /// Waiting faults: name, and end in ns.
    waiting: Vec<(String, u64)>,
    tracked: VecDeque<TrackedRequest>,
    /// Recovery times by the fault's name, ns.
    took: BTreeMap<String, Vec<u64>>,
}

/// A request from after some fault.
#[derive(Debug)]
struct TrackedRequest {
    message: Message,
    asked: u64,
    delivered: Vec<Node>,
}

impl Recovery {
    /// Records the end of a fault.
    pub fn fault_ended(&mut self, fault: &str, now: u64) {
        self.waiting.push((fault.to_owned(), now));
    }

    /// Whether no fault waits for recovery.
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Records a client's request, which is identified by its message, its charge or its line.
    pub fn asked(&mut self, message: Message, now: u64) {
        if self.is_idle() {
            return;
        }
        if self.tracked.len() == TRACKED_MAX {
            self.tracked.pop_front();
        }
        self.tracked.push_back(TrackedRequest { message, asked: now, delivered: Vec::new() });
    }

    /// Records a delivery of this message; `up` lists the running nodes.
    pub fn delivered(&mut self, message: Message, node: Node, now: u64, mut up: impl Iterator<Item = Node>) {
        let Some(tracked) = self.tracked.iter_mut().find(|tracked| tracked.message == message) else { return };
        if !tracked.delivered.contains(&node) {
            tracked.delivered.push(node);
        }
        if up.all(|node| tracked.delivered.contains(&node)) {
            let asked = tracked.asked;
            self.done(asked, now);
        }
    }

    /// Records the acknowledgement of the request with this number.
    pub fn acknowledged(&mut self, charge: Message, now: u64) {
        if let Some(asked) = self.tracked.iter().find(|tracked| tracked.message == charge).map(|f| f.asked) {
            self.done(asked, now);
        }
    }

    /// Records that a request from this time has completed everywhere. All faults that ended before it count as
    /// recovered.
    fn done(&mut self, asked: u64, now: u64) {
        let (over, waiting) = std::mem::take(&mut self.waiting).into_iter().partition(|(_, since)| *since <= asked);
        self.waiting = waiting;
        let over: Vec<(String, u64)> = over;
        for (fault, since) in over {
            let took = self.took.entry(fault).or_default();
            if took.len() < KEPT {
                took.push(now.saturating_sub(since));
            }
        }
        if self.is_idle() {
            self.tracked.clear();
        }
    }

    /// By fault: how many recovered, and how long that took.
    pub fn into_recoveries(self) -> BTreeMap<String, Recoveries> {
        let mut all: BTreeMap<String, Recoveries> = BTreeMap::new();
        for (fault, mut took) in self.took {
            took.sort_unstable();
            let median = took[took.len() / 2];
            let longest = took[took.len() - 1];
            let of_fault = all.entry(fault).or_default();
            of_fault.seen = took.len() as u64;
            of_fault.median_us = median / 1_000;
            of_fault.longest_us = longest / 1_000;
        }
        self.waiting.into_iter().for_each(|(fault, _)| all.entry(fault).or_default().unseen += 1);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::Recovery;
    use crate::op::Node;

    fn deliver(recovery: &mut Recovery, message: u64, node: u16, now: u64, up: &[u16]) {
        recovery.delivered(message, Node(node), now, up.iter().map(|node| Node(*node)));
    }

    #[test]
    fn a_fault_is_recovered_from_when_what_was_asked_for_after_it_is_everywhere() {
        let mut recovery = Recovery::default();
        recovery.asked(1, 500);
        recovery.fault_ended("kill", 1_000_000);
        deliver(&mut recovery, 1, 0, 2_000_000, &[0]);
        recovery.asked(2, 3_000_000);
        deliver(&mut recovery, 2, 0, 4_000_000, &[0, 1]);
        assert!(!recovery.is_idle());
        deliver(&mut recovery, 2, 1, 5_000_000, &[0, 1]);
        assert!(recovery.is_idle());
        let all = recovery.into_recoveries();
        assert_eq!((all["kill"].seen, all["kill"].unseen, all["kill"].longest_us), (1, 0, 4_000));
    }

    #[test]
    fn a_request_made_before_a_fault_was_over_says_nothing_of_it() {
        let mut recovery = Recovery::default();
        recovery.fault_ended("loss", 1_000);
        recovery.asked(1, 2_000);
        recovery.fault_ended("kill", 3_000);
        deliver(&mut recovery, 1, 0, 4_000, &[0]);
        let all = recovery.into_recoveries();
        assert_eq!((all["loss"].seen, all["kill"].seen, all["kill"].unseen), (1, 0, 1));
    }

    #[test]
    fn a_charge_is_done_when_it_is_acknowledged() {
        let mut recovery = Recovery::default();
        recovery.fault_ended("partition", 0);
        recovery.asked(17, 1_000);
        recovery.acknowledged(17, 9_000);
        assert_eq!(recovery.into_recoveries()["partition"].median_us, 9);
    }
}
