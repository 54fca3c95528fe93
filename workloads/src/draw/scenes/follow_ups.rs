//! Adds the follow-up to a scene's main fault. The node that it hit (the focus) is then in its least tested state:
//! half-way through a snapshot, or with entries that no other node has. That shows only if it is disturbed again, has
//! to lead, or gets requests.
//!
//! Each scene calls `add_follow_up` last. The plan's first node stands for the leader. Times without `_us` are
//! percentages of the patience.

use std::ops::Range;

use super::grammar::SceneChoice::{
    AnotherNode, Burst, DuringRecovery, FocusTakesOver, NoFollowUp, ReadAllReplicas, SameNodeAgain,
};
use super::situations::TIMED_ISOLATION;
use super::triggers::{delayed, next_event};
use super::{BRIEF, CATCH_UP, LONG, NEAR_PATIENCE, SHORT, SceneContext};
use crate::draw::PlanBuilder;
use crate::draw::faults::links::Strength;
use crate::draw::links::{links_between, partition_of};
use crate::faults::traits::{ANY, AT_CALL, CRASHES, LOSES_UNSYNCED, ON_ALL, ON_MEMBERS};
use crate::plan::{Direction, Kind, LEADER, READY, STARTS, WRITE, When};
use crate::setting::Role;

impl PlanBuilder<'_> {
    /// Adds the follow-up that the spec asks for. Returns the end of the scene's faults.
    pub(super) fn add_follow_up(&mut self, scene: &SceneContext<'_>) -> u64 {
        let SceneContext { participants, spec, .. } = scene;

        // This is the time in which the focus catches up.
        let time = scene.time.end..scene.time.end + self.uniform_us(CATCH_UP);
        if spec.is(NoFollowUp) || !self.victims.survives(&participants.focus) || time.end >= self.plan.length_us {
            return time.start;
        }

        let disturbs_links = !spec.is(ReadAllReplicas) && !participants.link_peers.is_empty() && self.rng.one_in(2);
        if disturbs_links {
            self.disturb_catching_up(scene, time.clone());
        }
        if spec.is(Burst) {
            self.add_burst(scene, time.clone());
        }

        let min_end_us = if disturbs_links { time.end } else { time.start };
        let end_us = match spec.follow_up() {
            SameNodeAgain => self.hit_again(scene, &participants.focus, time),
            AnotherNode => {
                // The focus catches up from the leader, so that is hit in half of the cases.
                let leader = participants
                    .peers
                    .iter()
                    .find(|peer| **peer == self.presumed_leader())
                    .filter(|_| self.rng.one_in(2));
                leader.or(participants.peers.first()).map_or(time.start, |node| self.hit_again(scene, node, time))
            }
            DuringRecovery => self.hit_recovery(scene, time),
            // The leader would repair what the focus has lost, so remove it just before the focus is back.
            FocusTakesOver if spec.fault.has(LOSES_UNSYNCED) && self.rng.one_in(2) => {
                let early_us = self.uniform_us(BRIEF).min(scene.time.end - scene.time.start);
                self.make_focus_lead(scene, time.start - early_us).max(time.start)
            }
            FocusTakesOver => self.make_focus_lead(scene, time.end),
            _ => {
                self.read_all_replicas(scene, time.clone());
                time.end
            }
        };
        end_us.max(min_end_us)
    }

    /// Makes packets to the focus arrive late, twice or not at all while it catches up.
    fn disturb_catching_up(&mut self, SceneContext { participants, .. }: &SceneContext<'_>, time: Range<u64>) {
        let name = self.rng.any_of(&["reorder", "reorder", "reorder", "duplicate", "loss", "rate", "flap"]);
        if self.allows_fault(name) {
            let links = links_between(&participants.focus, &participants.link_peers, Direction::In);
            let lasts_us = time.end - time.start;
            let mut kind = self.draw_link_fault(name, links, lasts_us, Strength::Random);
            if let Kind::Reorder { delay_us, .. } = &mut kind {
                // The late packets arrive when the focus has moved on.
                *delay_us = self.log_uniform_us(6..=300);
            }
            self.add_timed_fault(When::AtUs(time.start), lasts_us, kind);
        }
    }

    /// Adds a second fault at `node`, triggered by the first event during `time`. Returns its end.
    fn hit_again(&mut self, scene: &SceneContext<'_>, node: &str, time: Range<u64>) -> u64 {
        let lasts_us = if self.rng.one_in(2) { self.uniform_us(SHORT) } else { self.uniform_us(NEAR_PATIENCE) };
        let wanted = if self.rng.one_in(3) { CRASHES } else { ANY };
        let Some(kind) = self.draw_with_traits(scene, wanted.but_not(ON_ALL), node, lasts_us) else { return time.end };

        // Choose the event to wait for. An election may happen at any node; the other events must be at the focus.
        let mut events: Vec<&str> = self.setting.events.iter().map(String::as_str).collect();
        events.push(WRITE);
        if scene.spec.fault.is_crash() {
            events.push(READY);
        }
        if self.setting.leader {
            events.push(LEADER);
        }
        let event = self.rng.any_of(&events);
        self.add_timed_fault(
            next_event(event, (event != LEADER).then_some(&scene.participants.focus), time.clone()),
            lasts_us,
            kind,
        );
        time.end + lasts_us
    }

    /// Adds a second fault before the focus can have recovered. Returns its end.
    fn hit_recovery(&mut self, scene: &SceneContext<'_>, time: Range<u64>) -> u64 {
        let focus = &scene.participants.focus;
        let lasts_us = self.uniform_us(SHORT);
        let wanted = if self.rng.one_in(3) { ANY } else { CRASHES };
        let Some(kind) = self.draw_with_traits(scene, wanted.but_not(ON_ALL.or(ON_MEMBERS)), focus, lasts_us) else {
            return time.start;
        };

        // After a crash, the delay counts from the node's restart. A fault that waits for a disk call needs no delay.
        let delay_us = if kind.has(AT_CALL) { 0 } else { self.rng.log_uniform(100, time.end - time.start) };
        let when = match scene.spec.fault.is_crash() {
            true => next_event(STARTS, Some(focus), scene.time.start + 1..time.end),
            false => When::AtUs(time.start + 1),
        };
        self.add_timed_fault(delayed(when, delay_us), lasts_us, kind);
        time.start + delay_us + lasts_us
    }

    /// Removes the leader from `at_us` on: by an action, by any fault, or by leaving only the focus a quorum. Returns
    /// the end of that fault.
    fn make_focus_lead(&mut self, scene: &SceneContext<'_>, at_us: u64) -> u64 {
        let participants = &scene.participants;

        // An action that runs on the leader probably transfers the leadership to its `peer`.
        let leader_actions: Vec<String> =
            self.actions.iter().filter(|action| action.on == Role::Leader).map(|action| action.name.clone()).collect();
        let uses_action = !leader_actions.is_empty() && self.rng.one_in(2);
        let lasts_us = if uses_action { self.uniform_us(NEAR_PATIENCE) } else { self.uniform_us(LONG) };

        let kind = if uses_action {
            let name = self.rng.any_of(&leader_actions);
            let peer = Some(participants.focus.clone());
            Some(Kind::Action { name, node: LEADER.to_owned(), peer })
        } else if self.allows_fault("partition") && !participants.link_peers.is_empty() {
            // Either isolate the leader, or cut all links that don't end at the focus.
            let mode = self.draw_partition_mode();
            let all_but_focus_links = self.links_except_star(&participants.focus, &participants.peers);
            let isolates_leader = !participants.is_within_role()
                || self.setting.reports_leader() && self.setting.elects_leaders() && self.rng.one_in(2);
            Some(if isolates_leader {
                self.draw_partition_around_leader(Direction::Both, mode)
            } else {
                partition_of(mode, all_but_focus_links)
            })
        } else {
            let leader =
                participants.peers.iter().find(|peer| **peer == self.presumed_leader()).or(participants.peers.first());
            leader.and_then(|node| self.draw_with_traits(scene, TIMED_ISOLATION, node, lasts_us))
        };

        match kind {
            Some(kind) => drop(self.add_timed_fault(When::AtUs(at_us), lasts_us, kind)),
            None if self.actions.is_empty() => return at_us,
            // Any action may be one that makes a leader step down.
            None => self.add_action_at(&participants.focus, at_us),
        }
        self.add_checks(scene, at_us + lasts_us / 2..at_us + lasts_us);
        at_us + lasts_us
    }
}
