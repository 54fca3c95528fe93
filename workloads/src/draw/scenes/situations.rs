//! The situation in which the main fault of a scene comes: how it is brought about, and how long that takes.

use std::ops::Range;

use super::grammar::Point;
use super::grammar::Value::{
    ActionRuns, ByClock, CatchingUp, CompleteCopy, CopyLags, FirstStart, FormerLeader, InService, Joining, LaggingCopy,
    NoLeader, Quiet, Recovering, WholeLinks,
};
use super::links::{cut, links};
use super::{BRIEF, CLOSE, LONG, PRELUDE, SHORT, Sketch, VERY_LONG};
use crate::draw::Draft;
use crate::faults::traits::{AT_CALL, CRASHES, DAMAGES, ISOLATES, NEEDS_DISK, ON_ALL, ON_MEMBERS, Traits};
use crate::plan::{Direction, PartitionMode, When};

/// What takes a node away for a time that is certain.
pub(super) const AWAY: [Traits; 2] = [ISOLATES, NEEDS_DISK];
/// Timers for idle times don't depend on the patience, so some quiet times have these lengths, us.
const IDLE_US: (u64, u64) = (1_000_000, 8_000_000);

impl Draft<'_> {
    /// Takes the leader away until another one is elected, if the scene is about a former leader. Returns when it is back.
    pub(super) fn depose_first(&mut self, scene: &Sketch<'_>, at_us: u64) -> u64 {
        if !scene.point.is(FormerLeader) || scene.point.is(NoLeader) {
            return at_us;
        }
        let back_us = at_us + self.uniform_us(LONG);
        if self.add_any(scene, AWAY, &scene.cast.focus, at_us..back_us) {
            back_us + self.log_uniform_us(BRIEF)
        } else {
            at_us
        }
    }

    /// The time from the first fault of a scene to its main one.
    pub(super) fn lead_us(&mut self, point: &Point) -> u64 {
        match point.value_on_axis_of(InService) {
            FirstStart => 0,
            InService if point.is(WholeLinks) => 0,
            ActionRuns if point.is(WholeLinks) => self.percent(*BRIEF.end()),
            Quiet if self.setting.is_real() && self.one_in(3) => self.log_uniform(IDLE_US.0, IDLE_US.1),
            Quiet => self.uniform_us(*LONG.start()..=*VERY_LONG.start()),
            // Long enough for the others to compact their logs.
            CopyLags | CatchingUp if self.one_in(3) && self.plan.requested.is_empty() => self.uniform_us(LONG),
            NoLeader => self.uniform_us(PRELUDE..=*CLOSE.end()),
            _ => self.percent(PRELUDE),
        }
    }

    /// Brings the situation about from this time on. Returns the end of its faults.
    pub(super) fn add_situation(&mut self, scene: &Sketch<'_>, at_us: u64) -> u64 {
        let Sketch { cast, point, time, .. } = scene;
        // The event that the main fault waits for comes at once.
        let gap_us =
            if point.is(ByClock) { self.log_uniform_us(1..=*SHORT.end()).min((time.start - at_us) / 2) } else { 0 };
        let node = if cast.peers.is_empty() || !self.one_in(3) { cast.focus.clone() } else { self.any_of(&cast.peers) };
        match point.value_on_axis_of(InService) {
            Quiet => {
                let end_us = if self.one_in(2) { time.end } else { time.start + self.percent(*BRIEF.end()) };
                self.scenery.quiet.push(at_us..end_us.min(time.end));
                if !self.actions.is_empty() && self.one_in(2) {
                    let at_us = self.chance.random_range(at_us..=time.start);
                    self.add_action_at(&node, at_us);
                }
            }
            CopyLags => return self.add_lag(scene, at_us..time.start),
            CatchingUp => return self.add_lag(scene, at_us..time.start - gap_us),
            Recovering => {
                let back_us = time.start - gap_us + u64::from(!point.is(ByClock)) * self.percent(1);
                let down_us = self.log_uniform_us(*BRIEF.start()..=*SHORT.end()).min(back_us - at_us);
                self.add_any(scene, [CRASHES, ON_ALL.or(AT_CALL).or(DAMAGES)], &node, back_us - down_us..back_us);
            }
            Joining => {
                // A node that has left joins at the end of the time.
                let begin_us = self.chance.random_range(at_us..=time.start - gap_us);
                self.add_any(scene, [ON_MEMBERS, CRASHES], &node, begin_us..time.start - gap_us);
            }
            ActionRuns => self.add_action_at(&node, time.start - gap_us.min(self.percent(*BRIEF.end()))),
            NoLeader => {
                let (leader, end_us) = (self.plan.nodes[0].clone(), time.start + self.uniform_us(CLOSE));
                let end_us =
                    if cast.focus == leader { time.start - 1 } else { end_us.min(scene.slot.time.end).max(time.start) };
                self.add_any(scene, AWAY, &leader, at_us..end_us.max(at_us));
                return end_us;
            }
            _ => {}
        }
        time.start
    }

    /// A minority misses the writes of this time. Returns the end of the faults for that.
    fn add_lag(&mut self, scene: &Sketch<'_>, lag: Range<u64>) -> u64 {
        let Sketch { cast, point, time, .. } = scene;
        // The leader has to go on.
        let mut peers = cast.peers.clone();
        peers.sort_by_key(|peer| *peer == self.plan.nodes[0]);
        let (lagging, copies) = match point.is(LaggingCopy) || peers.len() < 2 {
            true => (std::slice::from_ref(&cast.focus), &peers[..]),
            false => peers.split_at(peers.len() / 2),
        };
        let is_taken_over = point.is(CompleteCopy) && point.is(CopyLags) && !self.one_in(4);
        let outlasts = point.is(CopyLags) && !is_taken_over && !lagging.contains(&cast.focus) && self.one_in(2);
        let end_us = if outlasts { time.end } else { lag.end.saturating_sub(1).max(lag.start) };
        self.take_away(scene, lagging, lag.start..end_us);
        self.add_writes(scene, copies, lag.clone());
        if !is_taken_over {
            return end_us;
        }
        // All others that have those writes are away. If the focus has lost them and may vote, it forms a majority with the minority.
        let extra_us = if point.fault.has(ON_MEMBERS) { 0 } else { self.uniform_us(LONG) };
        let end_us = (time.end + extra_us).min(scene.slot.time.end).max(time.end);
        self.take_away(scene, copies, time.start..end_us);
        self.add_checks(scene, end_us - (end_us - time.start) / 4..end_us);
        end_us
    }

    /// Takes these nodes away for this time, mostly by one cut.
    fn take_away(&mut self, scene: &Sketch<'_>, nodes: &[String], time: Range<u64>) {
        let cast = &scene.cast;
        if self.allows_fault("partition") && cast.is_within_role() && self.one_in(2) {
            let rest: Vec<String> =
                cast.peers.iter().chain([&cast.focus]).filter(|node| !nodes.contains(node)).cloned().collect();
            let links = nodes.iter().flat_map(|node| links(node, &rest, Direction::Both)).collect();
            let mode = if self.may_drop_frames() { PartitionMode::Drop } else { PartitionMode::Hold };
            self.add_for(When::AtUs(time.start), (time.end - time.start).max(1), cut("", mode, links));
            return;
        }
        for node in nodes {
            self.add_any(scene, AWAY, node, time.clone());
        }
    }
}
