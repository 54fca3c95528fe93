//! Brings about the situation in which a scene's main fault comes, and decides how long that takes.
//!
//! Each scene calls `depose_first`, `draw_prelude_us` and `add_situation`, in that order. The focus is the node that
//! the main fault hits, and the plan's first node stands for the leader. Times without `_us` are percentages of the
//! patience.

use std::ops::Range;

use super::grammar::SceneChoice::{
    ActionRuns, AtFixedTime, CatchingUp, CompleteCopy, FirstStart, FormerLeader, HealthyLinks, InService, Joining,
    LaggingCopy, NoLeader, Quiet, Recovering, ReplicaLags,
};
use super::grammar::SceneSpec;
use super::{BRIEF, LONG, NEAR_PATIENCE, PRELUDE, SHORT, SceneContext, VERY_LONG};
use crate::draw::PlanBuilder;
use crate::draw::links::{links_between, partition_of};
use crate::faults::traits::{AT_CALL, CRASHES, DAMAGES, ISOLATES, NEEDS_DISK, ON_ALL, ON_MEMBERS, TraitFilter};
use crate::plan::{Direction, PartitionMode, When};

/// Selects the faults that isolate a node for a fixed time.
pub(super) const TIMED_ISOLATION: TraitFilter = ISOLATES.but_not(NEEDS_DISK);
/// The shortest and the longest of some quiet times, us. They are absolute, because a system's idle timers don't depend
/// on its patience.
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
        match spec.situation() {
            FirstStart => 0,
            InService if spec.is(HealthyLinks) => 0,
            ActionRuns if spec.is(HealthyLinks) => self.percent_of_patience(*BRIEF.end()),
            Quiet if self.setting.is_real() && self.rng.one_in(3) => self.rng.log_uniform(IDLE_US.0, IDLE_US.1),
            Quiet => self.uniform_us(*LONG.start()..=*VERY_LONG.start()),
            // Long enough for the others to compact their logs.
            ReplicaLags | CatchingUp if self.rng.one_in(3) && self.plan.requested.is_empty() => self.uniform_us(LONG),
            NoLeader => self.uniform_us(PRELUDE..=*NEAR_PATIENCE.end()),
            _ => self.percent_of_patience(PRELUDE),
        }
    }

    /// Brings the situation about from this time on. Returns the end of its faults.
    pub(super) fn add_situation(&mut self, scene: &SceneContext<'_>, at_us: u64) -> u64 {
        let SceneContext { participants, spec, time, .. } = scene;
        // The situation begins `gap_us` before the main fault. A fault that waits for an event gets no gap, or it would
        // miss the event.
        let gap_us =
            if spec.is(AtFixedTime) { self.log_uniform_us(1..=*SHORT.end()).min((time.start - at_us) / 2) } else { 0 };

        // The node in the situation is usually the focus.
        let node = if participants.peers.is_empty() || !self.rng.one_in(3) {
            participants.focus.clone()
        } else {
            self.rng.any_of(&participants.peers)
        };

        match spec.situation() {
            Quiet => {
                // The requests resume when the main fault ends, or just after it has begun.
                let end_us =
                    if self.rng.one_in(2) { time.end } else { time.start + self.percent_of_patience(*BRIEF.end()) };
                self.deferred.quiet_times.push(at_us..end_us.min(time.end));
                if !self.actions.is_empty() && self.rng.one_in(2) {
                    let at_us = self.rng.random_range(at_us..=time.start);
                    self.add_action_at(&node, at_us);
                }
            }
            ReplicaLags => return self.add_lag(scene, at_us..time.start),
            CatchingUp => return self.add_lag(scene, at_us..time.start - gap_us),
            Recovering => {
                // A main fault that waits for an event must be waiting already when the node restarts.
                let margin_us = if spec.is(AtFixedTime) { 0 } else { self.percent_of_patience(1) };
                let back_us = time.start - gap_us + margin_us;
                let down_us = self.log_uniform_us(*BRIEF.start()..=*SHORT.end()).min(back_us - at_us);
                self.try_add_with_traits(
                    scene,
                    CRASHES.but_not(ON_ALL.or(AT_CALL).or(DAMAGES)),
                    &node,
                    back_us - down_us..back_us,
                );
            }
            Joining => {
                // A node that has left joins at the end of the time.
                let begin_us = self.rng.random_range(at_us..=time.start - gap_us);
                self.try_add_with_traits(scene, ON_MEMBERS.but_not(CRASHES), &node, begin_us..time.start - gap_us);
            }
            ActionRuns => self.add_action_at(&node, time.start - gap_us.min(self.percent_of_patience(*BRIEF.end()))),
            NoLeader => {
                // Isolate the leader until after the main fault has begun, unless that fault hits the leader itself.
                let leader = self.presumed_leader().to_owned();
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
        // Choose the minority. The leader sorts last, because it has to go on accepting writes.
        let mut peers = participants.peers.clone();
        peers.sort_by_key(|peer| *peer == self.presumed_leader());
        let (lagging, up_to_date) = match spec.is(LaggingCopy) || peers.len() < 2 {
            true => (std::slice::from_ref(&participants.focus), &peers[..]),
            false => peers.split_at(peers.len() / 2),
        };

        // The minority usually returns just before the main fault.
        let isolates_up_to_date_later = spec.is(CompleteCopy) && spec.is(ReplicaLags) && !self.rng.one_in(4);
        let lag_outlasts_main_fault = spec.is(ReplicaLags)
            && !isolates_up_to_date_later
            && !lagging.contains(&participants.focus)
            && self.rng.one_in(2);
        let end_us = if lag_outlasts_main_fault { time.end } else { lag.end.saturating_sub(1).max(lag.start) };
        self.isolate_nodes(scene, lagging, lag.start..end_us);
        self.add_writes(scene, up_to_date, lag.clone());
        if !isolates_up_to_date_later {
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
            self.add_timed_fault(When::AtUs(time.start), (time.end - time.start).max(1), partition_of(mode, links));
            return;
        }
        for node in nodes {
            self.try_add_with_traits(scene, TIMED_ISOLATION, node, time.clone());
        }
    }
}
