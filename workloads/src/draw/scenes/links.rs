//! The links of a scene's node: slow before its main fault, cut around it, or hit by that fault itself.

use std::ops::{Range, RangeInclusive};

use super::cast::Cast;
use super::grammar::Value::{CutAround, OneLink, OneWay, SlowBefore, SlowThenCut};
use super::{AFTER, BRIEF, SHORT, Sketch};
use crate::draw::Draft;
use crate::faults::traits::{CRASHES, SLOWS};
use crate::plan::{Direction, Kind, Link, PartitionMode, When};
use crate::shapes::SPLIT;

/// A delay that is just too short to be taken for a failure.
const SLOW: RangeInclusive<u64> = 55..=90;

impl Draft<'_> {
    /// Disturbs them from this time on, if the scene does. Returns from when on the focus is away.
    pub(super) fn disturb_links(&mut self, scene: &Sketch<'_>, at_us: u64) -> u64 {
        let is_linked = !scene.cast.linked.is_empty();
        if is_linked && scene.point.is_any(&[SlowBefore, SlowThenCut]) {
            self.slow_down(scene, at_us..scene.time.start);
        }
        if is_linked && scene.point.is_any(&[CutAround, SlowThenCut]) {
            self.cut_around(scene, at_us)
        } else {
            scene.time.start
        }
    }

    /// The focus is slow, mostly towards one peer, so that requests are repeated.
    fn slow_down(&mut self, scene: &Sketch<'_>, time: Range<u64>) {
        // The end of a delay would release the packets that are on their way when the main fault begins.
        let lasts_us = time.end - time.start + self.percent(AFTER);
        if self.allows_fault("delay") && !self.one_in(5) {
            let direction = self.direction(Direction::Out);
            let links = links(&scene.cast.focus, &scene.cast.linked[..1], direction);
            let delay_us = self.uniform_us(SLOW);
            self.add(When::AtUs(time.start), Some(lasts_us), Kind::Delay { delay_us, links });
        } else {
            self.add_any(scene, [SLOWS, CRASHES], &scene.cast.focus, time);
        }
    }

    /// Cuts the links of the focus around the main fault. One peer gets through before the others: all at once, or packet by packet
    /// as it was sent. Returns when the cut begins.
    fn cut_around(&mut self, Sketch { cast, time, .. }: &Sketch<'_>, at_us: u64) -> u64 {
        let (begin_us, mut end_us) = (time.start.saturating_sub(self.uniform_us(SHORT)).max(at_us), time.end);
        let mode = if self.one_in(6) { self.mode() } else { PartitionMode::Hold };
        let keeps_pace = mode == PartitionMode::Hold && self.allows_fault("delay") && !self.one_in(3);
        let direction = self.direction(Direction::In);
        let (first, others) = cast.linked.split_at(1);
        for peers in [first, others].into_iter().filter(|peers| !peers.is_empty()) {
            end_us += self.uniform_us(BRIEF);
            let (links, lasts_us) = (links(&cast.focus, peers, direction), end_us - begin_us);
            let kind = if keeps_pace { Kind::Delay { delay_us: lasts_us, links } } else { cut("", mode, links) };
            self.add(When::AtUs(begin_us), Some(lasts_us), kind);
        }
        begin_us
    }

    /// The links of the main fault if it leaves some of the focus whole: the nodes then disagree about who is there.
    pub(super) fn partial_links(&mut self, Sketch { cast, point, .. }: &Sketch<'_>) -> Option<Vec<Link>> {
        let direction = self.any_of(&[Direction::In, Direction::Out]);
        if point.is(OneWay) {
            return Some(links(&cast.focus, &cast.linked, direction));
        }
        // Followers have little to say to each other.
        let peer = cast.linked.iter().find(|peer| **peer == self.plan.nodes[0]).or(cast.linked.first());
        let peer = peer.filter(|_| point.is(OneLink))?;
        Some(links(&cast.focus, std::slice::from_ref(peer), if self.one_in(3) { Direction::Both } else { direction }))
    }

    pub(super) fn main_partition(&mut self, scene: &Sketch<'_>) -> Kind {
        let Sketch { cast, slot, .. } = scene;
        let is_requested = slot.requested.is_some();
        if let Some(links) = self.partial_links(scene) {
            return cut("", self.mode(), links);
        }
        if !is_requested && cast.is_within_role() && self.one_in(4) {
            return self.partition();
        }
        let direction = match cast.is_between_roles() {
            // Between two roles, one direction has the requests and the other the replies.
            true => self.any_of(&[Direction::In, Direction::Out, Direction::Both]),
            _ if is_requested => Direction::Both,
            _ => self.direction(Direction::Both),
        };
        let mode = self.mode();
        let misses_leader = self.setting.reports_leader() && !cast.knows_leader && cast.focus == self.plan.nodes[0];
        match misses_leader && self.elects() && !slot.is_first_start {
            true => self.around_leader(direction, mode),
            false => cut(
                if is_requested { SPLIT } else { "isolate-one" },
                mode,
                self.main_links(cast, is_requested, direction),
            ),
        }
    }

    /// The links of the focus. Between two roles, its peers may lose theirs too; without a leader, nobody knows which of them are used.
    pub(super) fn main_links(&mut self, cast: &Cast, is_requested: bool, direction: Direction) -> Vec<Link> {
        let takes_all = cast.is_between_roles() && (is_requested && !cast.knows_leader || self.one_in(3));
        let near = std::iter::once(&cast.focus).chain(cast.peers.iter().filter(|_| takes_all));
        near.flat_map(|node| links(node, &cast.linked, direction)).collect()
    }

    /// Mostly the usual direction.
    pub(super) fn direction(&mut self, usual: Direction) -> Direction {
        let any = self.any_of(&[Direction::In, Direction::Out, Direction::Both]);
        if self.one_in(4) { any } else { usual }
    }
}

pub(in crate::draw) fn cut(shape: &str, mode: PartitionMode, links: Vec<Link>) -> Kind {
    Kind::Partition { shape: shape.to_owned(), mode, cut: links, around_leader: None }
}

/// The links between a node and some peers.
pub(in crate::draw) fn links(node: &str, peers: &[String], direction: Direction) -> Vec<Link> {
    let out = peers.iter().filter(|_| direction != Direction::In).map(|peer| (node.to_owned(), peer.clone()));
    out.chain(peers.iter().filter(|_| direction != Direction::Out).map(|peer| (peer.clone(), node.to_owned())))
        .collect()
}
