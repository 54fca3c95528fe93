//! Gives a plan a partition that matters, if the user asked for partitions.
//!
//! Many random partitions end before anybody notices, or separate nodes that don't communicate. A *split* divides the
//! live nodes into two groups for longer than the *patience* (the time after which a node retries or starts an
//! election), and clients keep sending requests to both.
//!
//! For a *real* system (one that a description file defines) whose leader is known, the split *deposes* the leader: it
//! is alone until long after the others have replaced it, and other faults are cleared out of the way. A requested
//! pause does the same, so the old leader resumes unaware that it was replaced. All times are in us.
//!
//! `self.broadcast` adds a client request of any workload. `death_us` is when the plan kills a node for good, or
//! `u64::MAX`; `is_down` also covers crashes with a restart. `plan.requested` lists the faults that the user named.

use std::ops::Range;

use rand::seq::SliceRandom;

use crate::draw::{Draft, due_us, overlaps};
use crate::faults::View;
use crate::faults::class_of;
use crate::plan::{AroundLeader, Direction, Fault, Kind, LEADER, Link, PartitionMode, When};
use crate::shapes::SPLIT;

/// A split lasts this multiple of a node's patience, if the run is long enough.
const PATIENCES: (u64, u64) = (2, 4);
/// A fault that deposes a leader lasts this multiple of the patience, so that its successor works for a while.
const REIGN: (u64, u64) = (3, 4);
/// The number of requests per group.
const REQUESTS: u64 = 3;
/// If nearly all nodes are down at the drawn time, this many other times are tried.
const BEGINS: u64 = 16;
/// The length of a split if the nodes' time-outs are unknown and the run is long enough, us.
const FOREIGN_US: u64 = 10_000_000;

impl Draft<'_> {
    /// Splits the cluster once.
    pub(in crate::draw) fn split(&mut self) {
        if self.may_depose() {
            // The cut stays empty: the run isolates whichever node leads when the fault is due. `shape` is a label.
            let around_leader = Some(AroundLeader { with: Vec::new(), direction: Direction::Both });
            let kind =
                Kind::Partition { shape: SPLIT.to_owned(), mode: PartitionMode::Drop, cut: Vec::new(), around_leader };
            return self.depose(kind);
        }

        let horizon = self.horizon();
        let patience = self.patience_us();
        let lasts = self.chance.random_range(PATIENCES.0 * patience..=PATIENCES.1 * patience);
        // Leave time for the other requested faults, but outlast the patience if the run is long enough.
        let part = horizon / if self.plan.requested.len() > 1 { 4 } else { 2 };
        let lasts = lasts.min(part.max(patience * 5 / 4)).min(horizon * 2 / 3).max(1);
        // The user's own (foreign) nodes get a longer split: many Maelstrom nodes wait for seconds before an election.
        let lasts = if self.setting.foreign { lasts.max((horizon * 9 / 20).min(FOREIGN_US)) } else { lasts };

        let begin = self.begin_of_split(horizon, lasts);
        self.split_at(begin, lasts);
    }

    /// Replaces the first partition that is sure to have an effect by a split at the same time.
    pub(in crate::draw) fn turn_partition_into_split(&mut self) {
        let fits = |fault: &Fault| class_of(&fault.fault) == "partition" && self.is_sure_to_hit(fault);
        if let Some(at) = self.plan.faults.iter().position(fits) {
            let partition = self.plan.faults.remove(at);
            let begin = due_us(&partition.when);
            self.split_at(begin, partition.for_us.unwrap_or(self.plan.length_us.saturating_sub(begin)));
        }
    }

    /// Splits the cluster at this time and for this long, us.
    pub(in crate::draw) fn split_at(&mut self, begin: u64, lasts: u64) {
        let (group, rest) = self.draw_groups(begin, lasts);
        let mut cut: Vec<Link> = Vec::new();
        for inside in &group {
            for outside in &rest {
                cut.push((inside.clone(), outside.clone()));
                cut.push((outside.clone(), inside.clone()));
            }
        }
        // If the system assumes reliable links, messages are held instead of lost.
        let mode = if self.may_drop_frames() { PartitionMode::Drop } else { PartitionMode::Hold };
        self.add(
            When::AtUs(begin),
            Some(lasts),
            Kind::Partition { shape: SPLIT.to_owned(), mode, cut, around_leader: None },
        );

        // Both groups get requests during the first half of the split.
        if self.options.rate > 0 {
            for nth in 0..REQUESTS {
                let at_us = begin + lasts * nth / (2 * REQUESTS);
                self.broadcast(&group[0], When::AtUs(at_us));
                self.broadcast(&rest[0], When::AtUs(at_us));
            }
        }
    }

    /// Divides the nodes into two groups for a split. If possible, the first node of each outlives the split.
    fn draw_groups(&mut self, begin: u64, lasts: u64) -> (Vec<String>, Vec<String>) {
        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.chance);
        // The survivors come first, and among them those that are up while the requests are sent.
        nodes.sort_by_key(|node| (self.death_us(node) < begin + lasts, self.is_down(node, first_half(begin, lasts))));

        let size = self.chance.random_range(1..=(nodes.len() / 2).max(1));
        let rest_would_die = self.death_us(&nodes[size.min(nodes.len() - 1)]) < begin + lasts;
        let rest = nodes.split_off(if rest_would_die { 1 } else { size });
        (nodes, rest)
    }

    /// Whether this is a real system whose leader is known.
    pub(in crate::draw) fn may_depose(&self) -> bool {
        self.setting.is_real() && self.elects()
    }

    /// Adds a fault that isolates the leader until long after the others have replaced it.
    pub(in crate::draw) fn depose(&mut self, kind: Kind) {
        let patience = self.patience_us();
        let length = self.plan.length_us;
        let lasts = self.chance.random_range(REIGN.0 * patience..=REIGN.1 * patience).min(length / 2).max(1);
        let begin = self.begin_of_deposal(lasts);
        self.clear_time_for(&kind, begin..begin + lasts);
        self.add(When::AtUs(begin), Some(lasts), kind);
    }

    /// A start at which no other fault isolates the leader, or else one at which only the shortest do.
    fn begin_of_deposal(&mut self, lasts: u64) -> u64 {
        let latest = self.plan.length_us - lasts;
        let random = (0..BEGINS).map(|_| self.chance.random_range(0..=latest));
        // The two ends of the run are tried too, to find the room before or after an earlier such fault.
        let begins: Vec<u64> = random.chain([0, latest]).collect();

        let best = begins.iter().copied().min_by_key(|&begin| {
            let rivals = self.plan.faults.iter().filter(|fault| isolates_leader(&fault.fault));
            rivals.filter(|fault| overlaps(fault, &(begin..begin + lasts))).map(|fault| fault.for_us).max()
        });
        best.unwrap_or(begins[0])
    }

    /// Removes the faults that overlap `time`, in favour of `kind`. Those whose end a request waits for stay.
    fn clear_time_for(&mut self, kind: &Kind, time: Range<u64>) {
        let faults = std::mem::take(&mut self.plan.faults);
        let (kept, others): (Vec<Fault>, Vec<Fault>) =
            faults.into_iter().partition(|fault| !overlaps(fault, &time) || self.is_needed(fault));
        self.plan.faults = kept;

        // One fault of each class stays anyway, because the user may have asked for it.
        for fault in others {
            let class = class_of(&fault.fault);
            if class != class_of(kind) && !self.plan.faults.iter().any(|kept| class_of(&kept.fault) == class) {
                self.plan.faults.push(fault);
            }
        }
    }

    /// The start of a split of this length, us: while two nodes are up that have something to send.
    fn begin_of_split(&mut self, horizon: u64, lasts: u64) -> u64 {
        let latest = horizon.saturating_sub(lasts);
        let any = self.any_begin(latest);

        let mut begins = std::iter::once(any).chain((0..=BEGINS).map(|part| latest * part / BEGINS));
        // As a last resort, other faults are removed.
        begins
            .find(|begin| self.has_traffic(first_half(*begin, lasts)))
            .unwrap_or_else(|| self.make_room(horizon, lasts))
    }

    /// Whether two nodes are up throughout `time`, with messages for a partition to block.
    fn has_traffic(&self, time: Range<u64>) -> bool {
        let up = self.plan.nodes.iter().filter(|node| !self.is_down(node, time.clone()));
        up.take(2).count() == 2 && !self.is_silent(time)
    }

    /// Whether half-open connections swallow the traffic of all directed links at some moment of `time`.
    fn is_silent(&self, time: Range<u64>) -> bool {
        let pairs = self.plan.nodes.len() * (self.plan.nodes.len() - 1);
        let takes_all = |kind: &Kind| matches!(kind, Kind::HalfOpen { links } if links.len() == pairs);
        self.plan.faults.iter().any(|fault| takes_all(&fault.fault) && overlaps(fault, &time))
    }

    /// A random start up to `latest`. If other requested faults need free links, it is the start of another partition.
    fn any_begin(&mut self, latest: u64) -> u64 {
        // Nodes that agree on a single value fall silent soon afterwards.
        if self.decides_once() {
            return 0;
        }

        // `Released` excludes newer kinds of fault that are only stored as partitions.
        let cuts = self
            .plan
            .faults
            .iter()
            .filter(|fault| matches!(fault.fault.view(), View::Released(Kind::Partition { .. })));
        let cuts: Vec<u64> = cuts.map(|fault| due_us(&fault.when)).filter(|begin| *begin <= latest).collect();
        match cuts.len() {
            count if count > 0 && self.plan.requested.len() > 1 => cuts[self.chance.random_range(0..count)],
            _ => self.chance.random_range(0..=latest),
        }
    }

    /// The time until which two nodes that communicate are alive. If all talk only to a `centre`, that must be one.
    fn horizon(&self) -> u64 {
        let mut deaths: Vec<u64> = self.plan.nodes.iter().map(|node| self.death_us(node)).collect();
        deaths.sort_unstable();
        let second_to_last = deaths.len().checked_sub(2).map_or(0, |at| deaths[at]);
        let centre = self.centre().map_or(u64::MAX, |centre| self.death_us(centre));
        second_to_last.min(centre).min(self.plan.length_us).max(1)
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
fn first_half(begin: u64, lasts: u64) -> Range<u64> {
    begin..begin + (lasts / 2).max(1)
}
