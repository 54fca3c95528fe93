//! Chooses the nodes that take part in a scene, within the model's limit on crashes.

use rand::seq::SliceRandom;

use super::SceneWindow;
use super::grammar::AxisValue::{CompleteCopy, Follower, FormerLeader, LaggingCopy, Majority, NoLeader};
use super::grammar::SceneSpec;
use crate::draw::PlanBuilder;
use crate::faults::{ACTION, FaultEntry};
use crate::plan::{LEADER, Scene};

/// A system that reports to temblor elects a leader within this percentage of the patience, unless it is broken.
const ELECTION: u64 = 400;

/// The nodes of a scene.
pub(super) struct Participants {
    /// The node that the main fault hits.
    pub focus: String,
    /// All other live nodes of the focus's role.
    pub peers: Vec<String>,
    /// The nodes at the other end of the focus's links: its peers, or nodes of other roles too. The first one is the
    /// peer of the prelude.
    pub linked: Vec<String>,
    /// Whether the first node of the plan is sure to lead when the scene begins.
    pub knows_leader: bool,
}

impl Participants {
    /// The nodes at the other end of the links of `node`, which is any node of the scene.
    pub fn linked_with(&self, node: &str) -> Vec<String> {
        let mut linked = self.linked.clone();
        if self.linked.iter().any(|other| other == node) {
            linked.push(self.focus.clone());
        }
        linked.retain(|other| other != node);
        linked
    }

    /// Whether all links of the focus lead to other roles.
    pub fn is_between_roles(&self) -> bool {
        !self.linked.is_empty() && self.linked.iter().all(|node| !self.peers.contains(node))
    }

    /// Whether the links of the focus are exactly those within its role.
    pub fn is_within_role(&self) -> bool {
        self.linked.len() == self.peers.len() && self.linked.iter().all(|node| self.peers.contains(node))
    }
}

impl PlanBuilder<'_> {
    /// Begins a scene, and draws its nodes. `None` if the model lets no node have its main fault. The first node stands
    /// for the leader.
    pub(super) fn draw_participants(&mut self, window: &SceneWindow<'_>, spec: &SceneSpec) -> Option<Participants> {
        let first = self.plan.nodes[0].clone();
        let fault = spec.fault;
        let at_us = window.time.start;
        let joins = fault.name == "join";
        let aliases_leader = self.may_alias_leader() && !joins && !window.is_first_start;

        // Little happens once a fixed leader is dead.
        let is_spared = fault.is_crash() && !self.setting.nodes_restart() && at_us < self.plan.length_us / 2;
        let is_alive = |node: &&String| self.victims.survives(node);
        let followers: Vec<String> = self.plan.nodes[1..].iter().filter(is_alive).cloned().collect();
        let is_follower = spec.is_any(&[Follower, LaggingCopy])
            || spec.is(NoLeader) && !spec.is(FormerLeader)
            || spec.is(Majority) && window.requested.is_none() && self.rng.one_in(2)
            || spec.is(CompleteCopy) && !self.rng.one_in(3);
        let mut focus = match self.setting.leader && !followers.is_empty() && !window.is_first_start {
            true if is_follower || is_spared || !self.victims.survives(&first) => self.rng.any_of(&followers),
            true => first.clone(),
            false => self.draw_survivor(),
        };

        if fault.is_crash() && self.setting.nodes_restart() {
            if self.may_crash_and_restart(&focus) {
                self.reserve_crash(&focus);
            } else {
                focus = self.victims.first_crashed()?.to_owned();
            }
        }
        if joins {
            focus.clone_from(self.plan.nodes.last()?);
        }
        if fault.damages() {
            focus = self.choose_damaged_node(focus);
        }

        self.plan.surroundings.from_first_start |= window.is_first_start;
        if self.setting.is_real() && !window.is_first_start || !self.setting.is_real() && aliases_leader {
            let wait_us = if self.setting.is_real() {
                self.setting.bound_ms.saturating_mul(1_000)
            } else {
                self.percent_of_patience(ELECTION)
            };
            self.plan.scenes.push(Scene::new(at_us, wait_us, aliases_leader.then_some(first)));
        }

        let dead: Vec<String> = self.plan.nodes.iter().filter(|node| !self.victims.survives(node)).cloned().collect();
        let is_peer = |node: &&String| **node != focus && !dead.contains(node);
        let mut peers: Vec<String> = self.plan.nodes.iter().filter(is_peer).cloned().collect();
        peers.shuffle(&mut self.rng);
        let mut linked = self.linked.clone().unwrap_or_else(|| peers.clone());
        if self.linked.is_some() {
            linked.retain(|node| is_peer(&node));
            linked.shuffle(&mut self.rng);
        }
        Some(Participants { focus, peers, linked, knows_leader: aliases_leader })
    }

    /// The faults that a requested name stands for.
    pub(in crate::draw) fn faults_named(&self, name: &str) -> Vec<&'static FaultEntry> {
        let name = if self.setting.features.action(name).is_some() { ACTION } else { name };
        self.faults.iter().copied().filter(|fault| fault.name == name || fault.class == name).collect()
    }

    /// Whether the model lets only some nodes crash.
    pub(in crate::draw) fn limits_crashes(&self) -> bool {
        let ignores_limit = self.options.beyond_model && self.setting.is_real();
        (self.setting.faulty_max as usize) < self.plan.nodes.len() && !ignores_limit
    }

    /// Whether the model lets `node` crash and restart, beside the victims so far.
    pub(in crate::draw) fn may_crash_and_restart(&self, node: &str) -> bool {
        // The leader may be a different node each time, so it can't be counted.
        self.setting.nodes_restart() && (!self.limits_crashes() || node != LEADER && self.may_crash(node))
    }

    /// Counts `node` against the model's limit on crashes, if there is one. Check [`Self::may_crash_and_restart`]
    /// first.
    pub(in crate::draw) fn reserve_crash(&mut self, node: &str) {
        if self.limits_crashes() {
            self.count_as_victim(node);
        }
    }

    /// Reserves a crash for each of `nodes` in turn, as far as the model allows. Returns the nodes that may crash.
    pub(in crate::draw) fn reserve_crashes(&mut self, nodes: Vec<String>) -> Vec<String> {
        let mut reserved = Vec::new();
        for node in nodes {
            if self.may_crash_and_restart(&node) {
                self.reserve_crash(&node);
                reserved.push(node);
            }
        }
        reserved
    }

    /// Whether a name may stand for the leader. Where crashes or damage are counted, a victim has to keep its name.
    fn may_alias_leader(&self) -> bool {
        match self.setting.is_real() {
            true => {
                self.setting.leader
                    && self.victims.damaged.is_empty()
                    && (!self.limits_crashes() || self.victims.crash_count() == 0)
            }
            false => self.setting.elects_leaders() && self.setting.reports_leader() && !self.limits_crashes(),
        }
    }
}
