//! Scenes about one client's connections to a server: the breaks that a search's worklist tries too, and restarts while
//! packets are being lost.
//!
//! Times without `_us` are percentages of the pace, which is about the system's failure time-out.

use std::ops::RangeInclusive;

use super::{AFTER, BEFORE, BRIEF, Slot};
use crate::draw::Draft;
use crate::draw::breaks::{Connection, Shape};
use crate::plan::{Direction, Kind, Scene, When};
use crate::setting::ConnectionKind;

/// One scene in so many is about a connection: if the system has clients of its own, and if only its servers call others.
const ODDS_WITH_CLIENTS: u32 = 3;
const ODDS_AMONG_SERVERS: u32 = 8;
/// One of those in so many is a restart under packet loss.
const ODDS_OF_RESTART: u32 = 5;
/// How long a break loses packets before the reset.
const LOSS: RangeInclusive<u64> = 20..=150;
/// How long packets are lost before a restart and after it, and the share of them, in millionths.
const LOSSY_BEFORE: u64 = 30;
const LOSSY_AFTER: u64 = 250;
const LOST_PPM: (u64, u64) = (100_000, 400_000);

impl Draft<'_> {
    /// May fill a slot with a scene about a connection between two roles. Returns its end, us.
    pub(super) fn maybe_draw_connection_scene(&mut self, slot: &Slot<'_>) -> Option<u64> {
        let setting = self.setting;
        let mut kinds = setting.likely_connections();
        kinds.retain(|kind| {
            kind.client != kind.server && setting.role(&kind.client).is_ok_and(|role| role.is_under_test())
        });
        let is_free = slot.requested.is_none() && slot.revisit.is_none() && !slot.is_first_start;
        let odds = if setting.has_tested_clients() { ODDS_WITH_CLIENTS } else { ODDS_AMONG_SERVERS };
        if kinds.is_empty() || !is_free || !self.may_drop_frames() || !self.one_in(odds) {
            return None;
        }

        let kind = self.any_of(&kinds);
        let client = self.any_of(&setting.role(&kind.client).ok()?.nodes);
        let connection = Connection::new(setting, &self.targets, &kind, &client)?;
        if !self.survives(&client) || !connection.servers.iter().any(|server| self.survives(server)) {
            return None;
        }

        let room = (slot.time.end.saturating_sub(slot.time.start) / self.percent(1)).saturating_sub(BEFORE + AFTER);
        if self.one_in(ODDS_OF_RESTART) && room >= LOSSY_BEFORE + LOSSY_AFTER && connection.allows("loss") {
            return self.draw_restart_under_loss(slot, &kind, &connection);
        }

        let loss = self.log_uniform(*LOSS.start(), *LOSS.end());
        let mut shapes = Vec::from(Shape::ALL);
        shapes.retain(|shape| connection.permits(*shape) && shape.length(loss) <= room);
        if shapes.is_empty() {
            return None;
        }
        // Slow links have the most shapes, so the kind of shape is drawn first.
        let name = self.any_of(&["outage", "break", "second break"]);
        if shapes.iter().any(|shape| shape.name() == name) {
            shapes.retain(|shape| shape.name() == name);
        }
        let shape = self.any_of(&shapes);

        let begin_us = self.begin_connection_scene(slot);
        let breakage = self.add_breakage(&connection, shape, begin_us, loss);
        if self.setting.features.large_values && self.one_in(2) {
            self.scenery.large.push(slot.time.start..breakage.time.end);
        }
        Some(breakage.time.end + self.percent(AFTER))
    }

    /// Restarts one end of a connection, so that it has to connect and catch up over a lossy link.
    fn draw_restart_under_loss(
        &mut self,
        slot: &Slot<'_>,
        kind: &ConnectionKind,
        connection: &Connection,
    ) -> Option<u64> {
        let (role, node) = match self.one_in(2) {
            true => (&kind.client, connection.client.clone()),
            false => (&kind.server, self.any_of(&connection.servers)),
        };
        let role = self.setting.features.roles.iter().position(|other| other.name == *role)?;
        let is_allowed = |name: &&str| {
            self.targets.iter().any(|target| target.role == role && target.fault.name == *name && target.aim.is_none())
        };
        let name = ["kill", "restart"].into_iter().find(is_allowed)?;
        if !self.as_role(role, |draft| draft.reserve_crash(&node)) {
            return None;
        }

        let begin_us = self.begin_connection_scene(slot);
        let lasts_us = self.percent(LOSSY_BEFORE + LOSSY_AFTER);
        let chance_ppm = self.log_uniform(LOST_PPM.0, LOST_PPM.1) as u32;
        self.add_on(
            connection,
            begin_us,
            Some(lasts_us),
            Kind::Loss { chance_ppm, links: connection.links(Direction::Both) },
        );

        let when = When::AtUs(begin_us + self.percent(LOSSY_BEFORE));
        let down_us = self.uniform_us(BRIEF);
        let crash = if name == "kill" { Kind::Kill { node } } else { Kind::Restart { node } };
        self.as_role(role, |draft| draft.add_for(when, down_us, crash));
        Some(begin_us + lasts_us + self.percent(AFTER))
    }

    /// Waits until the system works. Returns the time for the first fault, us.
    fn begin_connection_scene(&mut self, slot: &Slot<'_>) -> u64 {
        self.plan.scenes.push(Scene::new(slot.time.start, self.setting.bound_ms.saturating_mul(1_000), None));
        slot.time.start + self.percent(BEFORE)
    }
}
