//! Draws scenes about one client's connections to a server: either a [`BreakPattern`], or a restart while packets are
//! being lost.
//!
//! Each scene of a system with roles first calls `maybe_draw_connection_scene`. Times without `_us` are percentages of
//! the patience.

use std::ops::RangeInclusive;

use super::{AFTER, BEFORE, BRIEF, SceneWindow};
use crate::draw::PlanBuilder;
use crate::draw::breaks::{BreakPattern, Connection};
use crate::plan::{Direction, Kind, Scene, When};
use crate::setting::ConnectionKind;

/// One scene in this many is about a connection, if the system has clients of its own.
const ODDS_WITH_CLIENTS: u32 = 3;
/// One scene in this many is about a connection, if only the system's servers call others.
const ODDS_AMONG_SERVERS: u32 = 8;
/// One connection scene in this many is a restart under packet loss.
const ODDS_OF_RESTART: u32 = 5;
/// How long a break loses packets before the reset.
const LOSS: RangeInclusive<u64> = 20..=150;
/// How long packets are lost before a restart and after it, and the share of them, in millionths.
const LOSSY_BEFORE: u64 = 30;
const LOSSY_AFTER: u64 = 250;
const LOST_PPM: (u64, u64) = (100_000, 400_000);

impl PlanBuilder<'_> {
    /// May fill `window` with a scene about a connection between two roles. Returns its end, us.
    pub(super) fn maybe_draw_connection_scene(&mut self, window: &SceneWindow<'_>) -> Option<u64> {
        let setting = self.setting;

        // Only a client under test qualifies, and only a window that is not reserved for another fault.
        let mut connection_kinds = setting.likely_connections();
        connection_kinds.retain(|kind| {
            kind.client != kind.server && setting.role(&kind.client).is_ok_and(|role| role.is_under_test())
        });
        let is_unreserved = window.requested.is_none() && window.revisit.is_none() && !window.is_first_start;
        let odds = if setting.has_tested_clients() { ODDS_WITH_CLIENTS } else { ODDS_AMONG_SERVERS };
        if connection_kinds.is_empty() || !is_unreserved || !self.may_drop_frames() || !self.rng.one_in(odds) {
            return None;
        }

        // Choose the connection. Both ends must be alive.
        let kind = self.rng.any_of(&connection_kinds);
        let client = self.rng.any_of(&setting.role(&kind.client).ok()?.nodes);
        let connection = Connection::new(setting, &self.allowed_faults, &kind, &client)?;
        if !self.victims.survives(&client) || !connection.servers.iter().any(|server| self.victims.survives(server)) {
            return None;
        }

        let available_time = (window.time.end.saturating_sub(window.time.start) / self.percent_of_patience(1))
            .saturating_sub(BEFORE + AFTER);
        if self.rng.one_in(ODDS_OF_RESTART) && available_time >= LOSSY_BEFORE + LOSSY_AFTER && connection.allows("loss")
        {
            return self.draw_restart_under_loss(window, &kind, &connection);
        }

        // Choose a pattern that the user's faults permit, and that fits the window.
        let loss_time = self.rng.log_uniform(*LOSS.start(), *LOSS.end());
        let mut patterns = Vec::from(BreakPattern::ALL);
        patterns.retain(|pattern| connection.permits(*pattern) && pattern.length(loss_time) <= available_time);
        if patterns.is_empty() {
            return None;
        }
        // Slow links have the most patterns, so the kind of pattern is drawn first.
        let name = self.rng.any_of(&["outage", "break", "second break"]);
        if patterns.iter().any(|pattern| pattern.name() == name) {
            patterns.retain(|pattern| pattern.name() == name);
        }
        let pattern = self.rng.any_of(&patterns);

        let begin_us = self.begin_connection_scene(window);
        let added = self.add_break_pattern(&connection, pattern, begin_us, loss_time);
        if self.setting.large_values && self.rng.one_in(2) {
            self.deferred.large_value_times.push(window.time.start..added.time.end);
        }
        Some(added.time.end + self.percent_of_patience(AFTER))
    }

    /// Restarts one end of a connection, so that it has to connect and catch up over a lossy link.
    fn draw_restart_under_loss(
        &mut self,
        window: &SceneWindow<'_>,
        kind: &ConnectionKind,
        connection: &Connection,
    ) -> Option<u64> {
        // Choose the end that restarts, and check that the user and the model let it crash.
        let (role, node) = match self.rng.one_in(2) {
            true => (&kind.client, connection.client.clone()),
            false => (&kind.server, self.rng.any_of(&connection.servers)),
        };
        let role = self.setting.roles.iter().position(|other| other.name == *role)?;
        let is_allowed = |name: &&str| {
            self.allowed_faults
                .iter()
                .any(|allowed| allowed.role == role && allowed.fault.name == *name && allowed.aim.is_none())
        };
        let name = ["kill", "restart"].into_iter().find(is_allowed)?;
        let reserved = self.as_role(role, |builder| builder.reserve_crashes(vec![node.clone()]));
        if reserved.is_empty() {
            return None;
        }

        let begin_us = self.begin_connection_scene(window);
        let lasts_us = self.percent_of_patience(LOSSY_BEFORE + LOSSY_AFTER);
        let chance_ppm = self.rng.log_uniform(LOST_PPM.0, LOST_PPM.1) as u32;
        self.add_connection_fault(
            connection,
            begin_us,
            Some(lasts_us),
            Kind::Loss { chance_ppm, links: connection.links(Direction::Both) },
        );

        let when = When::AtUs(begin_us + self.percent_of_patience(LOSSY_BEFORE));
        let down_us = self.uniform_us(BRIEF);
        let crash = if name == "kill" { Kind::Kill { node } } else { Kind::Restart { node } };
        self.as_role(role, |builder| builder.add_timed_fault(when, down_us, crash));
        Some(begin_us + lasts_us + self.percent_of_patience(AFTER))
    }

    /// Waits until the system works. Returns the time for the first fault, us.
    fn begin_connection_scene(&mut self, window: &SceneWindow<'_>) -> u64 {
        self.plan.scenes.push(Scene::new(window.time.start, self.setting.recovery_us(), None));
        window.time.start + self.percent_of_patience(BEFORE)
    }
}
