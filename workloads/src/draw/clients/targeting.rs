//! Steers requests towards link faults. Such a fault only hits if frames cross its links, so a few of the requests
//! during it are moved to nodes that send over those links.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::draw::{PlanBuilder, due_us};
use crate::generator::Generator;
use crate::plan::{Ask, Link, Operation, When};

/// This many requests are steered to each fault, if enough are due during it.
const REQUESTS_PER_FAULT: usize = 3;

/// The time and the senders with which requests can meet a link fault.
struct FaultWindow {
    /// When the fault is in force, us.
    time: Range<u64>,
    /// The nodes that send over the fault's links. They and their receivers stay alive, and if possible they are not
    /// paused.
    senders: BTreeSet<String>,
}

/// Moves steady requests to other nodes.
struct Steering<'a> {
    /// The plan's operations, sorted by time.
    operations: &'a mut [Operation],
    rng: &'a mut Generator,
    /// The requests with the numbers 1 to this one make up the steady load. No others are moved.
    steady_count: u64,
    /// How many consecutive steady requests form a burst, which moves as a whole.
    burst_size: u64,
    /// The indices of the operations that serve a fault already, and must not move again.
    pinned: BTreeSet<usize>,
}

impl PlanBuilder<'_> {
    /// Moves some steady requests to the senders of each link fault. The operations must be sorted by time.
    pub(in crate::draw) fn steer_requests_to_faults(&mut self) {
        let mut windows: Vec<FaultWindow> =
            (0..self.plan.faults.len()).filter_map(|at| self.fault_window(at)).collect();
        // The shortest fault goes first, since it has the fewest requests to choose from.
        windows.sort_by_key(|window| (window.time.end - window.time.start, window.time.start));

        let mut steering = Steering {
            operations: &mut self.plan.operations,
            rng: &mut self.rng,
            steady_count: self.steady_count,
            burst_size: self.burst_size,
            pinned: BTreeSet::new(),
        };
        for window in &windows {
            steering.steer_to(window);
        }
    }

    /// When and through which senders requests can meet the fault at index `at`. `None` if it has no fixed time or no
    /// usable link.
    fn fault_window(&self, at: usize) -> Option<FaultWindow> {
        let fault = &self.plan.faults[at];
        let When::AtUs(begin_us) = fault.when else { return None };
        let end_us = begin_us.saturating_add(fault.for_us.unwrap_or(u64::MAX)).min(self.plan.length_us);

        // A link is usable until the fault ends, or one of its nodes dies.
        let link_ends: Vec<(&(String, String), u64)> = fault
            .fault
            .links()
            .iter()
            .filter(|link| self.timeline().carries_frames(link))
            .map(|link| (link, self.victims.death_us(&link.0).min(self.victims.death_us(&link.1)).min(end_us)))
            .collect();

        // Use the links that last longest.
        let end_us = link_ends.iter().map(|(_, link_end_us)| *link_end_us).max().filter(|end_us| *end_us > begin_us)?;
        let living = link_ends.into_iter().filter(|(_, link_end_us)| *link_end_us == end_us);
        let living: BTreeSet<String> = living.map(|(link, _)| self.requesting_node(link).clone()).collect();
        let running: BTreeSet<String> =
            living.iter().filter(|node| !self.timeline().is_paused(node, begin_us..end_us)).cloned().collect();
        Some(FaultWindow { time: begin_us..end_us, senders: if running.is_empty() { living } else { running } })
    }

    /// The node whose requests make frames cross a link: its sender, or the client if the sender is a payment server.
    fn requesting_node<'l>(&self, (from, to): &'l Link) -> &'l String {
        let is_from_server = self.setting.main_request == Ask::Charge && self.plan.nodes.first() == Some(from);
        if is_from_server { to } else { from }
    }
}

impl Steering<'_> {
    /// Makes sure that [`REQUESTS_PER_FAULT`] requests meet a fault, by moving as many as are missing to its senders.
    fn steer_to(&mut self, window: &FaultWindow) {
        let within = self.index_at(window.time.start)..self.index_at(window.time.end);
        let (mut meeting, mut movable): (Vec<usize>, Vec<usize>) =
            within.clone().partition(|at| window.senders.contains(&self.operations[*at].node));
        meeting.truncate(REQUESTS_PER_FAULT);
        movable.retain(|at| self.operations[*at].number <= self.steady_count && !self.pinned.contains(at));

        let senders = Vec::from_iter(&window.senders);
        for _ in meeting.len()..REQUESTS_PER_FAULT {
            if movable.is_empty() {
                break;
            }
            let at = movable.swap_remove(self.rng.random_range(0..movable.len()));
            let sender = self.rng.any_of(&senders);
            let moved = self.move_burst(at, sender, within.clone());
            movable.retain(|other| !moved.contains(other));
            self.pinned.extend(moved);
        }
        self.pinned.extend(meeting);
    }

    /// Moves the operation at index `at` to `sender`, together with those of its burst that lie in `within`. Returns
    /// the indices of all that moved.
    fn move_burst(&mut self, at: usize, sender: &str, within: Range<usize>) -> BTreeSet<usize> {
        let burst: BTreeSet<usize> = if self.burst_size == 1 {
            BTreeSet::from([at])
        } else {
            within.filter(|other| self.burst_of(*other) == self.burst_of(at)).collect()
        };
        for at in &burst {
            sender.clone_into(&mut self.operations[*at].node);
        }
        burst
    }

    /// The number of the burst that the operation at index `at` belongs to. `None` if it is not a steady request.
    fn burst_of(&self, at: usize) -> Option<u64> {
        let number = self.operations[at].number;
        (number <= self.steady_count).then(|| (number - 1) / self.burst_size)
    }

    /// The index of the first operation that is due at `at_us` or later.
    fn index_at(&self, at_us: u64) -> usize {
        self.operations.partition_point(|operation| due_us(&operation.when) < at_us)
    }
}
