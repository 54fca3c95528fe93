//! The details of a fault: the partition's shape, direction and mode, the disturbed links, the chances.

use std::ops::Range;

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::plan::{AroundLeader, Direction, Kind, LEADER, Link, Number, PartitionMode};
use crate::setting::Links;
use crate::shapes::{LEADER_SHAPES, SHAPES, cut};

/// The shortest turn of a flap or a stutter, us.
const TURN_MIN_US: u64 = 1_000;
/// The delay of a fault that is sure to bite, us; less if the fault is shorter.
pub(in crate::draw) const SURE_DELAY_US: u64 = 20_000;

/// For a fault that is sure to bite.
#[derive(Clone, Copy)]
pub(in crate::draw) struct Sure {
    /// How long a frame is late that others overtake, us.
    pub(in crate::draw) overtaken_us: u64,
}

impl Draft<'_> {
    /// A pause's target in this time: a node that is alive then and that no other pause hits, sometimes the leader.
    /// `None` if there is nobody.
    pub(in crate::draw) fn target(&mut self, time: Range<u64>) -> Option<String> {
        if self.at_leader() && !self.is_paused(LEADER, time.clone()) {
            return Some(LEADER.to_owned());
        }
        let begin = time.start..time.start + 1;
        let free = |node: &&String| {
            self.death_us(node) > time.start
                && !self.is_paused(node, time.clone())
                && !self.is_down(node, begin.clone())
        };
        let free: Vec<&String> = self.plan.nodes.iter().filter(free).collect();
        if free.is_empty() {
            return None;
        }
        Some(free[self.chance.random_range(0..free.len())].clone())
    }

    /// Whether what loses frames lies within what was asked for.
    pub(in crate::draw) fn may_drop_frames(&self) -> bool {
        self.options.beyond_model || self.setting.links == Links::FairLoss
    }

    /// A partition of a random shape, direction and mode.
    pub(in crate::draw) fn partition(&mut self) -> Kind {
        let direction = match self.chance.random_range(0..6) {
            0 => Direction::In,
            1 => Direction::Out,
            _ => Direction::Both,
        };
        let mode = self.mode();
        if self.at_leader() {
            return self.around_leader(direction, mode);
        }
        let fitting: Vec<_> = SHAPES.iter().filter(|shape| shape.nodes_min <= self.plan.nodes.len()).collect();
        loop {
            let shape = fitting[self.chance.random_range(0..fitting.len())];
            let cut = cut(shape, &self.plan.nodes, direction, &mut self.chance);
            // Where all speak with one node only, a cut between others takes nothing.
            if cut.iter().any(|link| self.carries(link)) {
                return Kind::Partition { shape: shape.name.to_owned(), mode, cut, around_leader: None };
            }
        }
    }

    /// Frames are mostly dropped, where links may lose any.
    pub(in crate::draw) fn mode(&mut self) -> PartitionMode {
        if !self.may_drop_frames() {
            return PartitionMode::Hold;
        }
        match self.chance.random_range(0..6) {
            0 => PartitionMode::Hold,
            1 => PartitionMode::Reset,
            _ => PartitionMode::Drop,
        }
    }

    /// A fault of this name and duration on these links. Its numbers are random or, if it is `sure` to bite, fixed.
    pub(in crate::draw) fn disturbance(
        &mut self,
        name: &str,
        links: Vec<Link>,
        lasts_us: u64,
        sure: Option<Sure>,
    ) -> Kind {
        Kind::disturbance(name, links, |number| match (number, sure) {
            (Number::Between(_, _, surely), Some(_)) => surely,
            (Number::Between(least, most, _), None) => self.log_uniform(least, most),
            (Number::Delay, Some(_)) => lasts_us.min(SURE_DELAY_US),
            (Number::Overtaken, Some(sure)) => sure.overtaken_us,
            // A twentieth of the bound at most, so that a delayed run can meet its obligations in time.
            (Number::Delay | Number::Overtaken, None) => {
                self.log_uniform(1_000, self.setting.bound_ms.saturating_mul(50))
            }
            (Number::Turn(part), Some(_)) => (lasts_us / part).max(1),
            (Number::Turn(_), None) => self.turn_us(lasts_us),
        })
    }

    /// A node that alternately stops and runs for this long.
    pub(in crate::draw) fn stutter(&mut self, node: String, lasts_us: u64) -> Kind {
        let (stopped_us, running_us) = (self.turn_us(lasts_us), self.turn_us(lasts_us));
        Kind::Stutter { node, stopped_us, running_us }
    }

    /// The length of a state that alternates with another for this long: each occurs at least twice.
    fn turn_us(&mut self, lasts_us: u64) -> u64 {
        self.log_uniform(TURN_MIN_US, lasts_us / 4)
    }

    pub(in crate::draw) fn at_leader(&mut self) -> bool {
        self.setting.reports_leader() && self.one_in(3)
    }

    pub(in crate::draw) fn around_leader(&mut self, direction: Direction, mode: PartitionMode) -> Kind {
        // With the leader itself still fewer than half.
        let most = (self.plan.nodes.len().saturating_sub(1) / 2).saturating_sub(1);
        let companions = if most == 0 || self.one_in(2) { 0 } else { self.chance.random_range(1..=most) };
        let mut with = self.plan.nodes.clone();
        with.shuffle(&mut self.chance);
        with.truncate(companions);
        let (shape, _) = LEADER_SHAPES[usize::from(companions > 0)];
        let around_leader = Some(AroundLeader { with, direction });
        Kind::Partition { shape: shape.to_owned(), mode, cut: Vec::new(), around_leader }
    }

    /// All links, those of one node, or about half of them.
    pub(in crate::draw) fn some_links(&mut self) -> Vec<Link> {
        let nodes = self.plan.nodes.clone();
        let all = nodes.iter().flat_map(|a| nodes.iter().map(move |b| (a.clone(), b.clone())));
        let all: Vec<Link> = all.filter(|link| link.0 != link.1 && self.carries(link)).collect();
        let node = self.any_node();
        let chosen: Vec<Link> = match self.chance.random_range(0..3) {
            0 => all.clone(),
            1 => all.iter().filter(|(a, b)| *a == node || *b == node).cloned().collect(),
            _ => all.iter().filter(|_| self.one_in(2)).cloned().collect(),
        };
        if chosen.is_empty() { all } else { chosen }
    }
}
