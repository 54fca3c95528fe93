//! Draws the details of link faults and pauses: which links a partition cuts and how, which links another fault
//! affects, and how strong it is.
//!
//! These methods only build a fault among `plan.nodes`. The caller adds it to the plan.

use std::ops::Range;

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::plan::{AroundLeader, Direction, Kind, LEADER, Link, Number, PartitionMode};
use crate::setting::Links;
use crate::shapes::{LEADER_SHAPES, SHAPES, cut};

/// The shortest phase of a flap or a stutter, us.
const PHASE_MIN_US: u64 = 1_000;
/// The delay of a fault with [`Strength::Fixed`], us. It is less if the fault is shorter.
pub(in crate::draw) const FIXED_DELAY_US: u64 = 20_000;

/// How the parameters of a link fault are chosen.
#[derive(Clone, Copy)]
pub(in crate::draw) enum Strength {
    Random,
    /// Parameters with which the fault is certain to hit.
    Fixed {
        /// How long a reordered frame is delayed, us.
        reorder_delay_us: u64,
    },
}

impl PlanBuilder<'_> {
    /// Chooses the node for a fault during `time`: one that is up and not paused then, or sometimes the leader. `None`
    /// if there is no such node.
    pub(in crate::draw) fn choose_running_node(&mut self, time: Range<u64>) -> Option<String> {
        if self.draw_aims_at_leader() && !self.timeline().is_paused(LEADER, time.clone()) {
            return Some(LEADER.to_owned());
        }
        let first_moment = time.start..time.start + 1;
        let running = |node: &&String| {
            self.victims.death_us(node) > time.start
                && !self.timeline().is_paused(node, time.clone())
                && !self.timeline().is_down(node, first_moment.clone())
        };
        let running: Vec<&String> = self.plan.nodes.iter().filter(running).collect();
        if running.is_empty() {
            return None;
        }
        Some(running[self.rng.random_range(0..running.len())].clone())
    }

    /// Whether the model or the user allows faults that lose frames.
    pub(in crate::draw) fn may_drop_frames(&self) -> bool {
        self.options.beyond_model || self.setting.links == Links::FairLoss
    }

    /// Draws a partition with a random topology from [`SHAPES`], such as two halves, and a random direction and mode.
    pub(in crate::draw) fn draw_partition(&mut self) -> Kind {
        let direction = match self.rng.random_range(0..6) {
            0 => Direction::In,
            1 => Direction::Out,
            _ => Direction::Both,
        };
        let mode = self.draw_partition_mode();
        if self.draw_aims_at_leader() {
            return self.draw_partition_around_leader(direction, mode);
        }

        let topologies: Vec<_> = SHAPES.iter().filter(|topology| topology.nodes_min <= self.plan.nodes.len()).collect();
        loop {
            let topology = topologies[self.rng.random_range(0..topologies.len())];
            let cut = cut(topology, &self.plan.nodes, direction, &mut self.rng);
            // If all nodes talk only to a central one, a cut between the others has no effect.
            if cut.iter().any(|link| self.timeline().carries_frames(link)) {
                return Kind::Partition { shape: topology.name.to_owned(), mode, cut, around_leader: None };
            }
        }
    }

    /// Draws the mode of a partition. Frames are usually dropped, if links may lose any.
    pub(in crate::draw) fn draw_partition_mode(&mut self) -> PartitionMode {
        if !self.may_drop_frames() {
            return PartitionMode::Hold;
        }
        match self.rng.random_range(0..6) {
            0 => PartitionMode::Hold,
            1 => PartitionMode::Reset,
            _ => PartitionMode::Drop,
        }
    }

    /// Builds the link fault with this name on `links`.
    pub(in crate::draw) fn draw_link_fault(
        &mut self,
        name: &str,
        links: Vec<Link>,
        lasts_us: u64,
        strength: Strength,
    ) -> Kind {
        // `disturbance` asks for each numeric parameter of the fault, and says what kind of number it needs.
        Kind::disturbance(name, links, |number| match (number, strength) {
            (Number::Between(_, _, fixed), Strength::Fixed { .. }) => fixed,
            (Number::Between(min, max, _), Strength::Random) => self.rng.log_uniform(min, max),
            (Number::Delay, Strength::Fixed { .. }) => lasts_us.min(FIXED_DELAY_US),
            (Number::Overtaken, Strength::Fixed { reorder_delay_us }) => reorder_delay_us,
            // A twentieth of the bound at most, so that a delayed run can meet its obligations in time.
            (Number::Delay | Number::Overtaken, Strength::Random) => {
                self.rng.log_uniform(1_000, self.setting.bound_ms.saturating_mul(50))
            }
            (Number::Turn(divisor), Strength::Fixed { .. }) => (lasts_us / divisor).max(1),
            (Number::Turn(_), Strength::Random) => self.draw_phase_us(lasts_us),
        })
    }

    /// Draws a fault that alternately stops `node` and lets it run, for `lasts_us` in all.
    pub(in crate::draw) fn draw_stutter(&mut self, node: String, lasts_us: u64) -> Kind {
        let stopped_us = self.draw_phase_us(lasts_us);
        let running_us = self.draw_phase_us(lasts_us);
        Kind::Stutter { node, stopped_us, running_us }
    }

    /// Draws the length of one phase of an alternating fault. Each of its two phases occurs at least twice.
    fn draw_phase_us(&mut self, lasts_us: u64) -> u64 {
        self.rng.log_uniform(PHASE_MIN_US, lasts_us / 4)
    }

    /// Draws whether a fault is aimed at the leader: one in three is, if nodes report their leader.
    pub(in crate::draw) fn draw_aims_at_leader(&mut self) -> bool {
        self.setting.reports_leader() && self.rng.one_in(3)
    }

    /// Draws a partition around whichever node leads when it begins, sometimes with a few followers.
    pub(in crate::draw) fn draw_partition_around_leader(&mut self, direction: Direction, mode: PartitionMode) -> Kind {
        // The leader and these followers must remain a minority.
        let followers_max = (self.plan.nodes.len().saturating_sub(1) / 2).saturating_sub(1);
        let follower_count =
            if followers_max == 0 || self.rng.one_in(2) { 0 } else { self.rng.random_range(1..=followers_max) };
        let mut with = self.plan.nodes.clone();
        with.shuffle(&mut self.rng);
        with.truncate(follower_count);
        let (label, _) = LEADER_SHAPES[usize::from(follower_count > 0)];
        let around_leader = Some(AroundLeader { with, direction });
        Kind::Partition { shape: label.to_owned(), mode, cut: Vec::new(), around_leader }
    }

    /// Draws the links for a fault: all links, those of one node, or about half of them.
    pub(in crate::draw) fn draw_links(&mut self) -> Vec<Link> {
        let nodes = self.plan.nodes.clone();
        let all = nodes.iter().flat_map(|a| nodes.iter().map(move |b| (a.clone(), b.clone())));
        let all: Vec<Link> = all.filter(|link| link.0 != link.1 && self.timeline().carries_frames(link)).collect();
        let node = self.any_node();
        let chosen: Vec<Link> = match self.rng.random_range(0..3) {
            0 => all.clone(),
            1 => all.iter().filter(|(a, b)| *a == node || *b == node).cloned().collect(),
            _ => all.iter().filter(|_| self.rng.one_in(2)).cloned().collect(),
        };
        if chosen.is_empty() { all } else { chosen }
    }
}
