//! Chooses the nodes that take part in a scene, within the model's limit on crashes.
//!
//! Each scene calls `draw_participants` first. It chooses among `plan.nodes`, whose first node stands for the leader,
//! and records the nodes that will crash in `victims`.

use rand::seq::SliceRandom;

use super::SceneWindow;
use super::grammar::SceneChoice::{CompleteCopy, Follower, FormerLeader, LaggingCopy, Majority, NoLeader};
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
    /// The nodes at the far end of the focus's links: its peers, and perhaps nodes of other roles. A fault of a single
    /// link uses the first one.
    pub link_peers: Vec<String>,
    /// Whether the run renames the nodes when the scene begins, so that the plan's first node is the actual leader.
    pub knows_leader: bool,
}

impl Participants {
    /// The nodes at the other end of the links of `node`, which is any node of the scene.
    pub(crate) fn link_peers_of(&self, node: &str) -> Vec<String> {
        let mut link_peers = self.link_peers.clone();
        if self.link_peers.iter().any(|other| other == node) {
            link_peers.push(self.focus.clone());
        }
        link_peers.retain(|other| other != node);
        link_peers
    }

    /// Whether all links of the focus lead to other roles.
    pub(crate) fn is_between_roles(&self) -> bool {
        !self.link_peers.is_empty() && self.link_peers.iter().all(|node| !self.peers.contains(node))
    }

    /// Whether the links of the focus are exactly those within its role.
    pub(crate) fn is_within_role(&self) -> bool {
        self.link_peers.len() == self.peers.len() && self.link_peers.iter().all(|node| self.peers.contains(node))
    }
}

impl PlanBuilder<'_> {
    /// Begins a scene, and draws its nodes. `None` if the model lets no node have its main fault.
    pub(super) fn draw_participants(&mut self, window: &SceneWindow<'_>, spec: &SceneSpec) -> Option<Participants> {
        let knows_leader = self.may_rename_for_leader() && spec.fault.name != "join" && !window.is_first_start;
        let preferred = self.draw_preferred_focus(window, spec);
        let focus = self.reserve_focus(preferred, spec.fault)?;
        self.add_wait_before_scene(window, knows_leader);

        let dead: Vec<String> = self.plan.nodes.iter().filter(|node| !self.victims.survives(node)).cloned().collect();
        let is_peer = |node: &&String| **node != focus && !dead.contains(node);
        let mut peers: Vec<String> = self.plan.nodes.iter().filter(is_peer).cloned().collect();
        peers.shuffle(&mut self.rng);

        // In a system with roles, the scene's links may lead to other nodes than the peers.
        let mut link_peers = self.link_peers.clone().unwrap_or_else(|| peers.clone());
        if self.link_peers.is_some() {
            link_peers.retain(|node| is_peer(&node));
            link_peers.shuffle(&mut self.rng);
        }
        Some(Participants { focus, peers, link_peers, knows_leader })
    }

    /// Draws the focus that the spec asks for: the leader or a follower, or any node if no leader is known.
    fn draw_preferred_focus(&mut self, window: &SceneWindow<'_>, spec: &SceneSpec) -> String {
        let leader = self.presumed_leader().to_owned();
        let is_alive = |node: &&String| self.victims.survives(node);
        let followers: Vec<String> = self.plan.nodes[1..].iter().filter(is_alive).cloned().collect();

        // Little happens once a fixed leader is dead, so it must survive the first half of the run.
        let is_early = window.time.start < self.plan.length_us / 2;
        let leader_must_live = spec.fault.is_crash() && !self.setting.nodes_restart() && is_early;
        let wants_follower = spec.is_any(&[Follower, LaggingCopy])
            || spec.is(NoLeader) && !spec.is(FormerLeader)
            || spec.is(Majority) && window.requested.is_none() && self.rng.one_in(2)
            || spec.is(CompleteCopy) && !self.rng.one_in(3);

        if !self.setting.leader || followers.is_empty() || window.is_first_start {
            self.draw_survivor()
        } else if wants_follower || leader_must_live || !self.victims.survives(&leader) {
            self.rng.any_of(&followers)
        } else {
            leader
        }
    }

    /// Counts `focus` against the model's limits on crashes and damage. Returns it, or another node if it can't have
    /// this fault.
    fn reserve_focus(&mut self, mut focus: String, fault: &FaultEntry) -> Option<String> {
        if fault.is_crash() && self.setting.nodes_restart() {
            if self.may_crash_and_restart(&focus) {
                self.reserve_crash(&focus);
            } else {
                // The limit is reached, but an earlier victim may crash again.
                focus = self.victims.first_crashed()?.to_owned();
            }
        }
        if fault.name == "join" {
            // The last node is the spare.
            focus.clone_from(self.plan.nodes.last()?);
        }
        if fault.damages() {
            focus = self.choose_damaged_node(focus);
        }
        Some(focus)
    }

    /// Adds the `Scene` entry at which the run waits until the system works, and perhaps looks up its leader.
    fn add_wait_before_scene(&mut self, window: &SceneWindow<'_>, knows_leader: bool) {
        self.plan.surroundings.from_first_start |= window.is_first_start;

        // Other systems than real ones wait only for a leader.
        let is_real = self.setting.is_real();
        let waits = if is_real { !window.is_first_start } else { knows_leader };
        if waits {
            let wait_us = if is_real { self.setting.recovery_us() } else { self.percent_of_patience(ELECTION) };
            let leader = knows_leader.then(|| self.presumed_leader().to_owned());
            self.plan.scenes.push(Scene::new(window.time.start, wait_us, leader));
        }
    }

    /// The faults that a requested name stands for.
    pub(in crate::draw) fn faults_named(&self, name: &str) -> Vec<&'static FaultEntry> {
        let name = if self.setting.action(name).is_some() { ACTION } else { name };
        self.fault_kinds.iter().copied().filter(|fault| fault.name == name || fault.class == name).collect()
    }

    /// Whether the model lets only some nodes crash.
    pub(in crate::draw) fn limits_crashes(&self) -> bool {
        let ignores_limit = self.options.beyond_model && self.setting.is_real();
        (self.setting.faulty_max as usize) < self.plan.nodes.len() && !ignores_limit
    }

    /// Whether the model lets `node` crash and restart, beside the victims so far.
    pub(in crate::draw) fn may_crash_and_restart(&self, node: &str) -> bool {
        // `LEADER` stands for a different node each time, so it can't be counted against a limit.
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

    /// Whether a scene may rename the nodes so that the first one is the leader. Victims are counted by name, so
    /// renaming must stop once a node counts against a limit of the model.
    fn may_rename_for_leader(&self) -> bool {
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
