//! Disturbs the links of a scene's focus, the node that its main fault hits. They may be slow before the main fault,
//! cut around it, or hit by that fault itself.
//!
//! Each scene calls `disturb_links` before it adds its main fault. The `main_*` methods and `partial_links` build a
//! main fault that is a link fault. The plan's first node stands for the leader. Times without `_us` are percentages of
//! the patience.

use std::ops::{Range, RangeInclusive};

use super::grammar::SceneChoice::{CutAround, OneLink, OneWay, SlowBefore, SlowThenCut};
use super::participants::Participants;
use super::{AFTER, BRIEF, SHORT, SceneContext};
use crate::draw::PlanBuilder;
use crate::draw::links::{labelled_partition, links_between, partition_of};
use crate::faults::traits::{CRASHES, SLOWS};
use crate::plan::{Direction, Kind, Link, PartitionMode, When};
use crate::shapes::SPLIT;

/// A delay that is just too short to be taken for a failure.
const SLOW: RangeInclusive<u64> = 55..=90;

impl PlanBuilder<'_> {
    /// Slows or cuts the links of the focus from `at_us` on, if the spec asks for that. Returns the time from which the
    /// focus is unreachable.
    pub(super) fn disturb_links(&mut self, scene: &SceneContext<'_>, at_us: u64) -> u64 {
        let is_linked = !scene.participants.link_peers.is_empty();
        if is_linked && scene.spec.is_any(&[SlowBefore, SlowThenCut]) {
            self.slow_down(scene, at_us..scene.time.start);
        }
        if is_linked && scene.spec.is_any(&[CutAround, SlowThenCut]) {
            self.cut_around(scene, at_us)
        } else {
            scene.time.start
        }
    }

    /// Slows the links of the focus, usually towards one peer, so that requests are repeated.
    fn slow_down(&mut self, scene: &SceneContext<'_>, time: Range<u64>) {
        // The delay outlasts `time`, because its end would release the packets in flight just as the main fault begins.
        let lasts_us = time.end - time.start + self.percent_of_patience(AFTER);
        if self.allows_fault("delay") && !self.rng.one_in(5) {
            let direction = self.draw_direction(Direction::Out);
            let links = links_between(&scene.participants.focus, &scene.participants.link_peers[..1], direction);
            let delay_us = self.uniform_us(SLOW);
            self.add_fault(When::AtUs(time.start), Some(lasts_us), Kind::Delay { delay_us, links });
        } else {
            self.try_add_with_traits(scene, SLOWS.but_not(CRASHES), &scene.participants.focus, time);
        }
    }

    /// Cuts the links of the focus from just before the main fault until just after it. One peer gets through before
    /// the others. Returns when the cut begins.
    fn cut_around(&mut self, SceneContext { participants, time, .. }: &SceneContext<'_>, at_us: u64) -> u64 {
        let begin_us = time.start.saturating_sub(self.uniform_us(SHORT)).max(at_us);
        let mut end_us = time.end;
        let mode = if self.rng.one_in(6) { self.draw_partition_mode() } else { PartitionMode::Hold };

        // A partition that holds packets releases them all at once. A delay releases them at the pace at which they
        // were sent.
        let uses_delay = mode == PartitionMode::Hold && self.allows_fault("delay") && !self.rng.one_in(3);
        let direction = self.draw_direction(Direction::In);

        let (first, others) = participants.link_peers.split_at(1);
        for peers in [first, others].into_iter().filter(|peers| !peers.is_empty()) {
            end_us += self.uniform_us(BRIEF);
            let links = links_between(&participants.focus, peers, direction);
            let lasts_us = end_us - begin_us;
            let kind = if uses_delay { Kind::Delay { delay_us: lasts_us, links } } else { partition_of(mode, links) };
            self.add_fault(When::AtUs(begin_us), Some(lasts_us), kind);
        }
        begin_us
    }

    /// The links of the main fault if the spec asks for one link or one direction. The nodes then disagree about which
    /// of them are alive.
    pub(super) fn partial_links(
        &mut self,
        SceneContext { participants, spec, .. }: &SceneContext<'_>,
    ) -> Option<Vec<Link>> {
        let direction = self.rng.any_of(&[Direction::In, Direction::Out]);
        if spec.is(OneWay) {
            return Some(links_between(&participants.focus, &participants.link_peers, direction));
        }
        // Prefer the link to the leader, because followers send little to each other.
        let peer = participants
            .link_peers
            .iter()
            .find(|peer| **peer == self.presumed_leader())
            .or(participants.link_peers.first());
        if !spec.is(OneLink) {
            return None;
        }
        Some(links_between(
            &participants.focus,
            std::slice::from_ref(peer?),
            if self.rng.one_in(3) { Direction::Both } else { direction },
        ))
    }

    /// Builds the partition that is a scene's main fault. It usually isolates the focus.
    pub(super) fn main_partition(&mut self, scene: &SceneContext<'_>) -> Kind {
        let SceneContext { participants, window, .. } = scene;
        let is_requested = window.requested.is_some();
        if let Some(links) = self.partial_links(scene) {
            return partition_of(self.draw_partition_mode(), links);
        }
        if !is_requested && participants.is_within_role() && self.rng.one_in(4) {
            return self.draw_partition();
        }

        let direction = match participants.is_between_roles() {
            // Between two roles, one direction has the requests and the other the replies.
            true => self.rng.any_of(&[Direction::In, Direction::Out, Direction::Both]),
            _ if is_requested => Direction::Both,
            _ => self.draw_direction(Direction::Both),
        };

        let mode = self.draw_partition_mode();

        // If the focus should be the leader but the scene doesn't know who leads, the run has to look that up.
        let focus_may_not_lead =
            self.setting.reports_leader() && !participants.knows_leader && participants.focus == self.presumed_leader();
        match focus_may_not_lead && self.setting.elects_leaders() && !window.is_first_start {
            true => self.draw_partition_around_leader(direction, mode),
            false => labelled_partition(
                if is_requested { SPLIT } else { "isolate-one" },
                mode,
                self.main_links(participants, is_requested, direction),
            ),
        }
    }

    /// The links of the focus. If they all lead to another role, the same links of its peers may be included. A
    /// requested fault needs that if the leader is unknown, because the focus's own links may be idle.
    pub(super) fn main_links(
        &mut self,
        participants: &Participants,
        is_requested: bool,
        direction: Direction,
    ) -> Vec<Link> {
        let includes_peers =
            participants.is_between_roles() && (is_requested && !participants.knows_leader || self.rng.one_in(3));
        let peers = if includes_peers { &participants.peers[..] } else { &[] };
        std::iter::once(&participants.focus)
            .chain(peers)
            .flat_map(|node| links_between(node, &participants.link_peers, direction))
            .collect()
    }

    /// Draws a direction, which is `usual` in most cases.
    pub(super) fn draw_direction(&mut self, usual: Direction) -> Direction {
        let any = self.rng.any_of(&[Direction::In, Direction::Out, Direction::Both]);
        if self.rng.one_in(4) { any } else { usual }
    }
}
