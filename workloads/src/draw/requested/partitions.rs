//! Gives a plan a partition that matters, if the user asked for partitions.
//!
//! Many random partitions end before any node notices, or separate nodes that don't communicate. So the plan gets a
//! split brain: the live nodes form two groups for longer than the patience, and clients keep sending requests to both.
//!
//! For a real system whose leader is known, the partition deposes the leader instead. It is alone until long after the
//! others have replaced it, and other faults are cleared out of the way. A requested pause does the same, so the old
//! leader resumes unaware that it was replaced. All times are in us.

use std::ops::Range;

use rand::seq::SliceRandom;

use crate::draw::links::labelled_partition;
use crate::draw::{PlanBuilder, due_us, overlaps};
use crate::faults::class_of;
use crate::plan::{AroundLeader, Direction, Fault, Kind, LEADER, Link, PartitionMode, When};
use crate::shapes::SPLIT;

/// A split lasts this multiple of a node's patience, if the run is long enough.
const SPLIT_LENGTH: (u64, u64) = (2, 4);
/// A fault that deposes a leader lasts this multiple of the patience, so that its successor works for a while.
const DEPOSAL_LENGTH: (u64, u64) = (3, 4);
/// The number of requests per group.
const REQUESTS: u64 = 3;
/// If nearly all nodes are down at the drawn time, this many other times are tried.
const START_TRIES: u64 = 16;
/// The length of a split if the nodes' time-outs are unknown and the run is long enough, us.
const USER_NODES_SPLIT_US: u64 = 10_000_000;

impl PlanBuilder<'_> {
    /// Splits the cluster once.
    pub(in crate::draw) fn add_split(&mut self) {
        if self.can_depose_leader() {
            // The cut stays empty, because the run isolates whichever node leads when the fault is due.
            let around_leader = Some(AroundLeader { with: Vec::new(), direction: Direction::Both });
            let kind =
                Kind::Partition { shape: SPLIT.to_owned(), mode: PartitionMode::Drop, cut: Vec::new(), around_leader };
            return self.add_deposing_fault(kind);
        }

        // The split must be over while two nodes that communicate are still alive.
        let horizon_us = self.timeline().communication_end_us();
        let patience_us = self.setting.assumed_patience_us();
        let lasts_us = self.rng.random_range(SPLIT_LENGTH.0 * patience_us..=SPLIT_LENGTH.1 * patience_us);
        // Leave time for the other requested faults, but outlast the patience if the run is long enough.
        let share_us = horizon_us / if self.plan.requested.len() > 1 { 4 } else { 2 };
        let lasts_us = lasts_us.min(share_us.max(patience_us * 5 / 4)).min(horizon_us * 2 / 3).max(1);
        // The user's own nodes get a longer split: many Maelstrom nodes wait for seconds before an election.
        let lasts_us = if self.setting.has_user_nodes {
            lasts_us.max((horizon_us * 9 / 20).min(USER_NODES_SPLIT_US))
        } else {
            lasts_us
        };

        let begin_us = self.begin_of_split(horizon_us, lasts_us);
        self.add_split_at(begin_us, lasts_us);
    }

    /// Replaces the first partition that is certain to hit by a split at the same time.
    pub(in crate::draw) fn turn_partition_into_split(&mut self) {
        let fits = |fault: &Fault| class_of(&fault.fault) == "partition" && self.timeline().is_certain_to_hit(fault);
        if let Some(at) = self.plan.faults.iter().position(fits) {
            let partition = self.plan.faults.remove(at);
            let begin_us = due_us(&partition.when);
            self.add_split_at(begin_us, partition.for_us.unwrap_or(self.plan.length_us.saturating_sub(begin_us)));
        }
    }

    /// Splits the cluster at this time and for this long, us.
    pub(in crate::draw) fn add_split_at(&mut self, begin_us: u64, lasts_us: u64) {
        let (group, rest) = self.draw_groups(begin_us, lasts_us);
        let mut cut: Vec<Link> = Vec::new();
        for inside in &group {
            for outside in &rest {
                cut.push((inside.clone(), outside.clone()));
                cut.push((outside.clone(), inside.clone()));
            }
        }
        // If the system assumes reliable links, messages are held instead of lost.
        let mode = if self.may_drop_frames() { PartitionMode::Drop } else { PartitionMode::Hold };
        self.add_fault(When::AtUs(begin_us), Some(lasts_us), labelled_partition(SPLIT, mode, cut));

        // Both groups get requests during the first half of the split.
        if self.options.rate > 0 {
            for nth in 0..REQUESTS {
                let at_us = begin_us + lasts_us * nth / (2 * REQUESTS);
                self.add_workload_request(&group[0], When::AtUs(at_us));
                self.add_workload_request(&rest[0], When::AtUs(at_us));
            }
        }
    }

    /// Divides the nodes into two groups for a split. If possible, the first node of each outlives the split.
    fn draw_groups(&mut self, begin_us: u64, lasts_us: u64) -> (Vec<String>, Vec<String>) {
        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.rng);
        // The survivors come first, and among them those that are up while the requests are sent.
        nodes.sort_by_key(|node| {
            (
                self.victims.death_us(node) < begin_us + lasts_us,
                self.timeline().is_down(node, first_half(begin_us, lasts_us)),
            )
        });

        let size = self.rng.random_range(1..=(nodes.len() / 2).max(1));
        let rest_would_die = self.victims.death_us(&nodes[size.min(nodes.len() - 1)]) < begin_us + lasts_us;
        let rest = nodes.split_off(if rest_would_die { 1 } else { size });
        (nodes, rest)
    }

    /// Whether this is a real system whose leader is known.
    pub(in crate::draw) fn can_depose_leader(&self) -> bool {
        self.setting.is_real() && self.setting.elects_leaders()
    }

    /// Adds a fault that isolates the leader until long after the others have replaced it.
    pub(in crate::draw) fn add_deposing_fault(&mut self, kind: Kind) {
        let patience_us = self.setting.assumed_patience_us();
        let length_us = self.plan.length_us;
        let lasts_us = self
            .rng
            .random_range(DEPOSAL_LENGTH.0 * patience_us..=DEPOSAL_LENGTH.1 * patience_us)
            .min(length_us / 2)
            .max(1);
        let begin_us = self.begin_of_deposal(lasts_us);
        self.clear_time_for(&kind, begin_us..begin_us + lasts_us);
        self.add_fault(When::AtUs(begin_us), Some(lasts_us), kind);
    }

    /// A start at which no other fault isolates the leader, or else one at which only the shortest do.
    fn begin_of_deposal(&mut self, lasts_us: u64) -> u64 {
        let latest_us = self.plan.length_us - lasts_us;
        let random = (0..START_TRIES).map(|_| self.rng.random_range(0..=latest_us));
        // The two ends of the run are tried too, to find the room before or after an earlier such fault.
        let begins: Vec<u64> = random.chain([0, latest_us]).collect();

        let best = begins.iter().copied().min_by_key(|&begin_us| {
            let conflicting = self.plan.faults.iter().filter(|fault| isolates_leader(&fault.fault));
            conflicting
                .filter(|fault| overlaps(fault, &(begin_us..begin_us + lasts_us)))
                .map(|fault| fault.for_us)
                .max()
        });
        best.unwrap_or(begins[0])
    }

    /// Removes the faults that overlap `time`, in favour of `kind`. Those whose end a request waits for stay.
    fn clear_time_for(&mut self, kind: &Kind, time: Range<u64>) {
        let faults = std::mem::take(&mut self.plan.faults);
        let (remaining, in_the_way): (Vec<Fault>, Vec<Fault>) =
            faults.into_iter().partition(|fault| !overlaps(fault, &time) || self.timeline().is_awaited(fault));
        self.plan.faults = remaining;

        // One fault of each class stays anyway, because the user may have asked for it.
        for fault in in_the_way {
            let class = class_of(&fault.fault);
            if class != class_of(kind) && !self.plan.faults.iter().any(|remaining| class_of(&remaining.fault) == class)
            {
                self.plan.faults.push(fault);
            }
        }
    }

    /// Chooses the start of a split, such that two nodes are up and have something to send.
    fn begin_of_split(&mut self, horizon_us: u64, lasts_us: u64) -> u64 {
        let latest_us = horizon_us.saturating_sub(lasts_us);
        let any = self.draw_begin_us(latest_us);

        let mut begins = std::iter::once(any).chain((0..=START_TRIES).map(|part| latest_us * part / START_TRIES));
        // As a last resort, other faults are removed.
        begins
            .find(|begin_us| self.timeline().has_traffic(first_half(*begin_us, lasts_us)))
            .unwrap_or_else(|| self.make_room(horizon_us, lasts_us))
    }

    /// A random start up to `latest_us`. If other requested faults need free links, it is the start of another
    /// partition.
    fn draw_begin_us(&mut self, latest_us: u64) -> u64 {
        // Nodes that agree on a single value fall silent soon afterwards.
        if self.setting.decides_one_value() {
            return 0;
        }

        let cuts = self.plan.faults.iter().filter(|fault| matches!(fault.fault, Kind::Partition { .. }));
        let cuts: Vec<u64> = cuts.map(|fault| due_us(&fault.when)).filter(|begin_us| *begin_us <= latest_us).collect();
        match cuts.len() {
            count if count > 0 && self.plan.requested.len() > 1 => cuts[self.rng.random_range(0..count)],
            _ => self.rng.random_range(0..=latest_us),
        }
    }
}

/// Whether a fault keeps whoever leads from all others.
fn isolates_leader(kind: &Kind) -> bool {
    match kind {
        Kind::Pause { node } => node == LEADER,
        Kind::Partition { shape, around_leader, .. } => shape == SPLIT && around_leader.is_some(),
        _ => false,
    }
}

/// The part of a split in which its requests are sent.
fn first_half(begin_us: u64, lasts_us: u64) -> Range<u64> {
    begin_us..begin_us + (lasts_us / 2).max(1)
}
