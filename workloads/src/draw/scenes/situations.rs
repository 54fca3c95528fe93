//! Brings about the situation in which a scene's main fault comes, and decides how long that takes.

use std::ops::Range;

use super::grammar::AxisValue::{
    ActionRuns, ByClock, CatchingUp, CompleteCopy, CopyLags, FirstStart, FormerLeader, InService, Joining, LaggingCopy,
    NoLeader, Quiet, Recovering, WholeLinks,
};
use super::grammar::SceneSpec;
use super::{BRIEF, LONG, NEAR_PATIENCE, PRELUDE, SHORT, SceneContext, VERY_LONG};
use crate::draw::PlanBuilder;
use crate::draw::links::{links_between, partition_of};
use crate::faults::traits::{AT_CALL, CRASHES, DAMAGES, ISOLATES, NEEDS_DISK, ON_ALL, ON_MEMBERS, Traits};
use crate::plan::{Direction, PartitionMode, When};

/// The wanted and the unwanted trait of a fault that isolates a node for a fixed time.
pub(super) const TIMED_ISOLATION: [Traits; 2] = [ISOLATES, NEEDS_DISK];
/// Timers for idle times don't depend on the patience, so some quiet times have these lengths, us.
const IDLE_US: (u64, u64) = (1_000_000, 8_000_000);

impl PlanBuilder<'_> {
    /// Isolates the leader until another one is elected, if the scene is about a former leader. Returns when it is
    /// back.
    pub(super) fn depose_first(&mut self, scene: &SceneContext<'_>, at_us: u64) -> u64 {
        if !scene.spec.is(FormerLeader) || scene.spec.is(NoLeader) {
            return at_us;
        }
        let back_us = at_us + self.uniform_us(LONG);
        if self.try_add_with_traits(scene, TIMED_ISOLATION, &scene.participants.focus, at_us..back_us) {
            back_us + self.log_uniform_us(BRIEF)
        } else {
            at_us
        }
    }

    /// The time from the first fault of a scene to its main one.
    pub(super) fn draw_prelude_us(&mut self, spec: &SceneSpec) -> u64 {
        match spec.value_on_axis_of(InService) {
            FirstStart => 0,
            InService if spec.is(WholeLinks) => 0,
            ActionRuns if spec.is(WholeLinks) => self.percent_of_patience(*BRIEF.end()),
            Quiet if self.setting.is_real() && self.rng.one_in(3) => self.rng.log_uniform(IDLE_US.0, IDLE_US.1),
            Quiet => self.uniform_us(*LONG.start()..=*VERY_LONG.start()),
            // Long enough for the others to compact their logs.
            CopyLags | CatchingUp if self.rng.one_in(3) && self.plan.requested.is_empty() => self.uniform_us(LONG),
            NoLeader => self.uniform_us(PRELUDE..=*NEAR_PATIENCE.end()),
            _ => self.percent_of_patience(PRELUDE),
        }
    }

    /// Brings the situation about from this time on. Returns the end of its faults.
    pub(super) fn add_situation(&mut self, scene: &SceneContext<'_>, at_us: u64) -> u64 {
        let SceneContext { participants, spec, time, .. } = scene;
        // The event that the main fault waits for comes at once.
        let gap_us =
            if spec.is(ByClock) { self.log_uniform_us(1..=*SHORT.end()).min((time.start - at_us) / 2) } else { 0 };
        let node = if participants.peers.is_empty() || !self.rng.one_in(3) {
            participants.focus.clone()
        } else {
            self.rng.any_of(&participants.peers)
        };

        match spec.value_on_axis_of(InService) {
            Quiet => {
                let end_us =
                    if self.rng.one_in(2) { time.end } else { time.start + self.percent_of_patience(*BRIEF.end()) };
                self.deferred.quiet_times.push(at_us..end_us.min(time.end));
                if !self.actions.is_empty() && self.rng.one_in(2) {
                    let at_us = self.rng.random_range(at_us..=time.start);
                    self.add_action_at(&node, at_us);
                }
            }
            CopyLags => return self.add_lag(scene, at_us..time.start),
            CatchingUp => return self.add_lag(scene, at_us..time.start - gap_us),
            Recovering => {
                let back_us = time.start - gap_us + u64::from(!spec.is(ByClock)) * self.percent_of_patience(1);
                let down_us = self.log_uniform_us(*BRIEF.start()..=*SHORT.end()).min(back_us - at_us);
                self.try_add_with_traits(
                    scene,
                    [CRASHES, ON_ALL.or(AT_CALL).or(DAMAGES)],
                    &node,
                    back_us - down_us..back_us,
                );
            }
            Joining => {
                // A node that has left joins at the end of the time.
                let begin_us = self.rng.random_range(at_us..=time.start - gap_us);
                self.try_add_with_traits(scene, [ON_MEMBERS, CRASHES], &node, begin_us..time.start - gap_us);
            }
            ActionRuns => self.add_action_at(&node, time.start - gap_us.min(self.percent_of_patience(*BRIEF.end()))),
            NoLeader => {
                let leader = self.plan.nodes[0].clone();
                let end_us = time.start + self.uniform_us(NEAR_PATIENCE);
                let end_us = if participants.focus == leader {
                    time.start - 1
                } else {
                    end_us.min(scene.window.time.end).max(time.start)
                };
                self.try_add_with_traits(scene, TIMED_ISOLATION, &leader, at_us..end_us.max(at_us));
                return end_us;
            }
            _ => {}
        }
        time.start
    }

    /// Makes a minority miss the writes during `lag`. Returns the end of the faults that do so.
    fn add_lag(&mut self, scene: &SceneContext<'_>, lag: Range<u64>) -> u64 {
        let SceneContext { participants, spec, time, .. } = scene;
        // The leader has to go on.
        let mut peers = participants.peers.clone();
        peers.sort_by_key(|peer| *peer == self.plan.nodes[0]);
        let (lagging, up_to_date) = match spec.is(LaggingCopy) || peers.len() < 2 {
            true => (std::slice::from_ref(&participants.focus), &peers[..]),
            false => peers.split_at(peers.len() / 2),
        };

        let is_taken_over = spec.is(CompleteCopy) && spec.is(CopyLags) && !self.rng.one_in(4);
        let outlasts =
            spec.is(CopyLags) && !is_taken_over && !lagging.contains(&participants.focus) && self.rng.one_in(2);
        let end_us = if outlasts { time.end } else { lag.end.saturating_sub(1).max(lag.start) };
        self.isolate_nodes(scene, lagging, lag.start..end_us);
        self.add_writes(scene, up_to_date, lag.clone());
        if !is_taken_over {
            return end_us;
        }

        // All others that have those writes are isolated. If the focus has lost them and may vote, it forms a majority
        // with the lagging minority.
        let extra_us = if spec.fault.has(ON_MEMBERS) { 0 } else { self.uniform_us(LONG) };
        let end_us = (time.end + extra_us).min(scene.window.time.end).max(time.end);
        self.isolate_nodes(scene, up_to_date, time.start..end_us);
        self.add_checks(scene, end_us - (end_us - time.start) / 4..end_us);
        end_us
    }

    /// Isolates `nodes` during `time`, by one partition or by a fault for each.
    fn isolate_nodes(&mut self, scene: &SceneContext<'_>, nodes: &[String], time: Range<u64>) {
        let participants = &scene.participants;
        if self.allows_fault("partition") && participants.is_within_role() && self.rng.one_in(2) {
            let rest: Vec<String> = participants
                .peers
                .iter()
                .chain([&participants.focus])
                .filter(|node| !nodes.contains(node))
                .cloned()
                .collect();
            let links = nodes.iter().flat_map(|node| links_between(node, &rest, Direction::Both)).collect();
            let mode = if self.may_drop_frames() { PartitionMode::Drop } else { PartitionMode::Hold };
            self.add_timed_fault(When::AtUs(time.start), (time.end - time.start).max(1), partition_of("", mode, links));
            return;
        }
        for node in nodes {
            self.try_add_with_traits(scene, TIMED_ISOLATION, node, time.clone());
        }
    }
}
