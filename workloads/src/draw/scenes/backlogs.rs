//! Pauses the workers of a queue before some crashes of its server.
//!
//! If the workers keep up, the queue is empty at the crash, and a server that stores nothing would pass. The pauses are
//! a part of the crash, so a plan has them even if the user has asked for no others.

use std::ops::Range;

use super::grammar::SceneChoice::AtFixedTime;
use super::{BEFORE, BRIEF, PRELUDE, SceneContext};
use crate::draw::PlanBuilder;
use crate::plan::{Kind, When};

impl PlanBuilder<'_> {
    /// Whether jobs should be waiting at a scene's main fault. They do at the first crash of each role of servers, and
    /// at half of the later ones.
    pub(super) fn wants_backlog(&mut self, scene: &SceneContext<'_>) -> bool {
        let Some(role) = self.setting.roles.first().filter(|role| role.is_server() && !role.is_worker) else {
            return false;
        };
        let is_timed_crash = scene.spec.fault.is_crash() && scene.spec.is(AtFixedTime) && !scene.window.is_first_start;
        if !is_timed_crash || !self.setting.nodes_restart() || self.worker_roles().is_empty() {
            return false;
        }

        let mut crashes = self.plan.faults.iter().filter(|fault| fault.fault.is_crash());
        let is_first = !crashes.any(|crash| crash.on.as_ref().is_some_and(|aim| aim.role == role.name));
        is_first || self.rng.one_in(2)
    }

    /// When the workers are paused: from the scene's prelude until just after its main fault has begun, in us.
    pub(super) fn time_of_backlog(&self, scene: &SceneContext<'_>) -> Range<u64> {
        let earliest_us = scene.window.time.start + self.percent_of_patience(BEFORE);
        let begin_us = scene.time.start.saturating_sub(self.percent_of_patience(PRELUDE)).max(earliest_us);
        begin_us..scene.time.start + self.percent_of_patience(*BRIEF.start())
    }

    pub(super) fn pause_workers(&mut self, time: &Range<u64>) {
        for role in self.worker_roles() {
            self.as_role(role, |builder| {
                for node in builder.plan.nodes.clone() {
                    builder.add_timed_fault(When::AtUs(time.start), time.end - time.start, Kind::Pause { node });
                }
            });
        }
    }

    fn worker_roles(&self) -> Vec<usize> {
        (0..self.roles.len()).filter(|role| self.roles[*role].roles.iter().any(|role| role.is_worker)).collect()
    }
}
