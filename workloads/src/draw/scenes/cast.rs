//! Who takes part in a scene, within what the model lets crash.

use rand::seq::SliceRandom;

use super::Slot;
use super::grammar::Point;
use super::grammar::Value::{CompleteCopy, Follower, FormerLeader, LaggingCopy, Majority, NoLeader};
use crate::draw::Draft;
use crate::faults::{ACTION, FaultEntry};
use crate::plan::{LEADER, Scene};

/// A system that reports to temblor elects a leader within this time, unless it is broken.
const ELECTION: u64 = 400;

/// The nodes of a scene.
pub(super) struct Cast {
    pub focus: String,
    /// All others of its role that are alive.
    pub peers: Vec<String>,
    /// The nodes at the other end of its links: the same, or those of other roles too. The first one is the peer of the prelude.
    pub linked: Vec<String>,
    /// Whether the first node of the plan is sure to lead when the scene begins.
    pub knows_leader: bool,
}

impl Cast {
    /// The nodes at the other end of the links of any of its nodes.
    pub fn linked_with(&self, node: &str) -> Vec<String> {
        let focus = std::iter::once(&self.focus).filter(|_| self.linked.iter().any(|other| other == node));
        self.linked.iter().chain(focus).filter(|other| *other != node).cloned().collect()
    }

    /// Whether all its links lead to other roles.
    pub fn is_between_roles(&self) -> bool {
        !self.linked.is_empty() && self.linked.iter().all(|node| !self.peers.contains(node))
    }

    /// Whether its links are those within its role.
    pub fn is_within_role(&self) -> bool {
        self.linked.len() == self.peers.len() && self.linked.iter().all(|node| self.peers.contains(node))
    }
}

impl Draft<'_> {
    /// Begins a scene; `None` if the model lets no node have its main fault. The first node stands for the leader.
    pub(super) fn draw_cast(&mut self, slot: &Slot<'_>, point: &Point) -> Option<Cast> {
        let (first, fault, at_us) = (self.plan.nodes[0].clone(), point.fault, slot.time.start);
        let joins = fault.name == "join";
        let renames = self.may_rename() && !joins && !slot.is_first_start;
        // Little happens once a leader for good is dead.
        let is_spared = fault.ends_lives() && !self.recovers() && at_us < self.plan.length_us / 2;
        let is_alive = |node: &&String| self.survives(node);
        let followers: Vec<String> = self.plan.nodes[1..].iter().filter(is_alive).cloned().collect();
        let is_follower = point.is_any(&[Follower, LaggingCopy])
            || point.is(NoLeader) && !point.is(FormerLeader)
            || point.is(Majority) && slot.requested.is_none() && self.one_in(2)
            || point.is(CompleteCopy) && !self.one_in(3);
        let mut focus = match self.setting.leader && !followers.is_empty() && !slot.is_first_start {
            true if is_follower || is_spared || !self.survives(&first) => self.any_of(&followers),
            true => first.clone(),
            false => self.survivor(),
        };
        if fault.ends_lives() && self.recovers() && !self.reserve_crash(&focus) {
            focus = self.victims.first()?.0.clone();
        }
        if joins {
            focus.clone_from(self.plan.nodes.last()?);
        }
        if fault.damages() {
            focus = self.damaged(focus);
        }
        self.plan.surroundings.from_first_start |= slot.is_first_start;
        if self.setting.is_real() && !slot.is_first_start || !self.setting.is_real() && renames {
            let wait_us = if self.setting.is_real() {
                self.setting.bound_ms.saturating_mul(1_000)
            } else {
                self.percent(ELECTION)
            };
            self.plan.scenes.push(Scene::new(at_us, wait_us, renames.then_some(first)));
        }
        let dead: Vec<String> = self.plan.nodes.iter().filter(|node| !self.survives(node)).cloned().collect();
        let is_peer = |node: &&String| **node != focus && !dead.contains(node);
        let mut peers: Vec<String> = self.plan.nodes.iter().filter(is_peer).cloned().collect();
        peers.shuffle(&mut self.chance);
        let mut linked = self.linked.clone().unwrap_or_else(|| peers.clone());
        if self.linked.is_some() {
            linked.retain(|node| is_peer(&node));
            linked.shuffle(&mut self.chance);
        }
        Some(Cast { focus, peers, linked, knows_leader: renames })
    }

    /// The faults that a requested name stands for.
    pub(in crate::draw) fn faults_named(&self, name: &str) -> Vec<&'static FaultEntry> {
        let name = if self.setting.features.action(name).is_some() { ACTION } else { name };
        self.faults.iter().copied().filter(|fault| fault.name == name || fault.class == name).collect()
    }

    /// Whether the model lets only some nodes crash.
    pub(in crate::draw) fn limits_crashes(&self) -> bool {
        let is_lifted = self.options.beyond_model && self.setting.is_real();
        (self.setting.faulty_max as usize) < self.plan.nodes.len() && !is_lifted
    }

    /// Counts a node among those that crash and come back, if the model allows it.
    pub(in crate::draw) fn reserve_crash(&mut self, node: &str) -> bool {
        // The leader may be a different node each time, so it can't be counted.
        let may_crash = self.recovers() && (!self.limits_crashes() || node != LEADER && self.may_crash(node));
        if may_crash && self.limits_crashes() {
            self.count_as_victim(node);
        }
        may_crash
    }

    /// Whether a name may stand for the leader. Where crashes or damage are counted, a victim has to keep its name.
    fn may_rename(&self) -> bool {
        match self.setting.is_real() {
            true => {
                self.setting.leader && self.damaged.is_empty() && (!self.limits_crashes() || self.victims.is_empty())
            }
            false => self.elects() && self.setting.reports_leader() && !self.limits_crashes(),
        }
    }
}
