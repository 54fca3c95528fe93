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
const MAX_DURATIONS: usize = 10_000;

/// Faults that wait for recovery, and the recovery times of all others.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// Waiting faults: name, and end in ns.
    waiting: Vec<(String, u64)>,
    /// The latest requests that were sent while a fault was waiting.
    tracked: VecDeque<TrackedRequest>,
    /// Recovery times by the fault's name, ns.
    durations_ns: BTreeMap<String, Vec<u64>>,
}

/// A request from after some fault.
#[derive(Debug)]
struct TrackedRequest {
    /// The number that identifies the request.
    message: Message,
    /// When the request was sent, ns.
    asked: u64,
    /// For a broadcast: the nodes that have delivered it.
    delivered: Vec<Node>,
}

impl Recovery {
    /// Records the end of a fault.
    pub(crate) fn fault_ended(&mut self, fault: &str, now_ns: u64) {
        self.waiting.push((fault.to_owned(), now_ns));
    }

    /// Whether no fault waits for recovery.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Records a client's request. `message` identifies it: a broadcast's message, a charge's number, or else its line.
    pub(crate) fn asked(&mut self, message: Message, now_ns: u64) {
        if self.is_idle() {
            return;
        }
        if self.tracked.len() == TRACKED_MAX {
            self.tracked.pop_front();
        }
        self.tracked.push_back(TrackedRequest { message, asked: now_ns, delivered: Vec::new() });
    }

    /// Records a delivery of this message; `up` lists the running nodes.
    pub(crate) fn delivered(&mut self, message: Message, node: Node, now_ns: u64, mut up: impl Iterator<Item = Node>) {
        let Some(tracked) = self.tracked.iter_mut().find(|tracked| tracked.message == message) else { return };
        if !tracked.delivered.contains(&node) {
            tracked.delivered.push(node);
        }
        if up.all(|node| tracked.delivered.contains(&node)) {
            let asked = tracked.asked;
            self.record_completion(asked, now_ns);
        }
    }

    /// Records the acknowledgement of the request with this number.
    pub(crate) fn acknowledged(&mut self, message: Message, now_ns: u64) {
        if let Some(asked) = self.tracked.iter().find(|tracked| tracked.message == message).map(|tracked| tracked.asked)
        {
            self.record_completion(asked, now_ns);
        }
    }

    /// Records that a request from this time has completed everywhere. All faults that ended before it count as
    /// recovered.
    fn record_completion(&mut self, asked: u64, now_ns: u64) {
        let (recovered, waiting): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.waiting).into_iter().partition(|(_, ended_ns)| *ended_ns <= asked);
        self.waiting = waiting;
        for (fault, ended_ns) in recovered {
            let durations_ns = self.durations_ns.entry(fault).or_default();
            if durations_ns.len() < MAX_DURATIONS {
                durations_ns.push(now_ns.saturating_sub(ended_ns));
            }
        }
        if self.is_idle() {
            self.tracked.clear();
        }
    }

    /// By fault: how many recovered, and how long that took.
    pub(crate) fn into_recoveries(self) -> BTreeMap<String, Recoveries> {
        let mut all: BTreeMap<String, Recoveries> = BTreeMap::new();
        for (fault, mut durations_ns) in self.durations_ns {
            durations_ns.sort_unstable();
            let median = durations_ns[durations_ns.len() / 2];
            let longest = durations_ns[durations_ns.len() - 1];
            let of_fault = all.entry(fault).or_default();
            of_fault.seen = durations_ns.len() as u64;
            of_fault.median_us = median / 1_000;
            of_fault.longest_us = longest / 1_000;
        }
        // The history ended before it showed a recovery from these.
        for (fault, _) in self.waiting {
            all.entry(fault).or_default().unseen += 1;
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::Recovery;
    use crate::op::Node;

    fn deliver(recovery: &mut Recovery, message: u64, node: u16, now_ns: u64, up: &[u16]) {
        recovery.delivered(message, Node(node), now_ns, up.iter().map(|node| Node(*node)));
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
