//! What follows the main fault of a scene. A node that is just back has the least tested state: it is half-way through a snapshot,
//! or keeps entries that nobody else has. That shows only if it is disturbed again, has to lead, or is asked.

use std::ops::Range;

use super::grammar::Value::{AllAreAsked, AnotherNode, Burst, DuringRecovery, GetsToLead, NoSequel, SameNodeAgain};
use super::links::{cut, links};
use super::moments::{delayed, next};
use super::situations::AWAY;
use super::{BRIEF, CATCH_UP, CLOSE, LONG, SHORT, Sketch};
use crate::draw::Draft;
use crate::faults::traits::{ANY, AT_CALL, CRASHES, FORGETS, ON_ALL, ON_MEMBERS};
use crate::plan::{Direction, Kind, LEADER, READY, STARTS, WRITE, When};
use crate::setting::Role;

impl Draft<'_> {
    /// Draws what follows. Returns the end of the scene's faults.
    pub(super) fn add_sequel(&mut self, scene: &Sketch<'_>) -> u64 {
        let Sketch { cast, point, .. } = scene;
        let time = scene.time.end..scene.time.end + self.uniform_us(CATCH_UP);
        if point.is(NoSequel) || !self.survives(&cast.focus) || time.end >= self.plan.length_us {
            return time.start;
        }
        let is_disturbed = !point.is(AllAreAsked) && !cast.linked.is_empty() && self.one_in(2);
        if is_disturbed {
            self.disturb_catching_up(scene, time.clone());
        }
        if point.is(Burst) {
            self.add_burst(scene, time.clone());
        }
        let least_us = if is_disturbed { time.end } else { time.start };
        let end_us = match point.value_on_axis_of(NoSequel) {
            SameNodeAgain => self.hit_again(scene, &cast.focus, time),
            AnotherNode => {
                // The leader is the one that serves the focus.
                let leader = cast.peers.iter().find(|peer| **peer == self.plan.nodes[0]).filter(|_| self.one_in(2));
                leader.or(cast.peers.first()).map_or(time.start, |node| self.hit_again(scene, node, time))
            }
            DuringRecovery => self.hit_recovery(scene, time),
            // The leader would repair what the focus has lost.
            GetsToLead if point.fault.has(FORGETS) && self.one_in(2) => {
                let early_us = self.uniform_us(BRIEF).min(scene.time.end - scene.time.start);
                self.let_lead(scene, time.start - early_us).max(time.start)
            }
            GetsToLead => self.let_lead(scene, time.end),
            _ => {
                self.ask_all(scene, time.clone());
                time.end
            }
        };
        end_us.max(least_us)
    }

    /// Packets arrive late, twice or not at all.
    fn disturb_catching_up(&mut self, Sketch { cast, .. }: &Sketch<'_>, time: Range<u64>) {
        let name = self.any_of(&["reorder", "reorder", "reorder", "duplicate", "loss", "rate", "flap"]);
        if self.allows_fault(name) {
            let (links, lasts_us) = (links(&cast.focus, &cast.linked, Direction::In), time.end - time.start);
            let mut kind = self.disturbance(name, links, lasts_us, None);
            if let Kind::Reorder { delay_us, .. } = &mut kind {
                // They arrive when the focus is further than they are.
                *delay_us = self.log_uniform_us(6..=300);
            }
            self.add_for(When::AtUs(time.start), lasts_us, kind);
        }
    }

    /// A second fault at the first sign of life within this time.
    fn hit_again(&mut self, scene: &Sketch<'_>, node: &str, time: Range<u64>) -> u64 {
        let lasts_us = if self.one_in(2) { self.uniform_us(SHORT) } else { self.uniform_us(CLOSE) };
        let wanted = if self.one_in(3) { CRASHES } else { ANY };
        let Some(kind) = self.any_fault_for(scene, [wanted, ON_ALL], node, lasts_us) else { return time.end };
        let mut events: Vec<&str> = self.setting.features.events.iter().map(String::as_str).collect();
        events.push(WRITE);
        events.extend(scene.point.fault.ends_lives().then_some(READY));
        events.extend(self.setting.leader.then_some(LEADER));
        let event = self.any_of(&events);
        self.add_for(next(event, (event != LEADER).then_some(&scene.cast.focus), time.clone()), lasts_us, kind);
        time.end + lasts_us
    }

    /// A second fault before the focus can have recovered.
    fn hit_recovery(&mut self, scene: &Sketch<'_>, time: Range<u64>) -> u64 {
        let (focus, lasts_us) = (&scene.cast.focus, self.uniform_us(SHORT));
        let wanted = if self.one_in(3) { ANY } else { CRASHES };
        let Some(kind) = self.any_fault_for(scene, [wanted, ON_ALL.or(ON_MEMBERS)], focus, lasts_us) else {
            return time.start;
        };
        let delay_us = if kind.has(AT_CALL) { 0 } else { self.log_uniform(100, time.end - time.start) };
        let when = match scene.point.fault.ends_lives() {
            true => next(STARTS, Some(focus), scene.time.start + 1..time.end),
            false => When::AtUs(time.start + 1),
        };
        self.add_for(delayed(when, delay_us), lasts_us, kind);
        time.start + delay_us + lasts_us
    }

    /// Takes the leader out of the way from this time on: by an action, by any fault, or by leaving only the focus a quorum.
    fn let_lead(&mut self, scene: &Sketch<'_>, at_us: u64) -> u64 {
        let cast = &scene.cast;
        let transfers: Vec<String> =
            self.actions.iter().filter(|of| of.on == Role::Leader).map(|of| of.name.clone()).collect();
        let is_transfer = !transfers.is_empty() && self.one_in(2);
        let lasts_us = if is_transfer { self.uniform_us(CLOSE) } else { self.uniform_us(LONG) };
        let kind = if is_transfer {
            let (name, peer) = (self.any_of(&transfers), Some(cast.focus.clone()));
            Some(Kind::Action { name, node: LEADER.to_owned(), peer })
        } else if self.allows_fault("partition") && !cast.linked.is_empty() {
            let (mode, star) = (self.mode(), self.all_but_star(&cast.focus, &cast.peers));
            let isolates = !cast.is_within_role() || self.setting.reports_leader() && self.elects() && self.one_in(2);
            Some(if isolates { self.around_leader(Direction::Both, mode) } else { cut("", mode, star) })
        } else {
            let leader = cast.peers.iter().find(|peer| **peer == self.plan.nodes[0]).or(cast.peers.first());
            leader.and_then(|node| self.any_fault_for(scene, AWAY, node, lasts_us))
        };
        match kind {
            Some(kind) => drop(self.add_for(When::AtUs(at_us), lasts_us, kind)),
            None if self.actions.is_empty() => return at_us,
            // Any action may be one that makes a leader step down.
            None => self.add_action_at(&cast.focus, at_us),
        }
        self.add_checks(scene, at_us + lasts_us / 2..at_us + lasts_us);
        at_us + lasts_us
    }
}
