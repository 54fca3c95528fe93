//! Builds the faults of a scene: the main fault at the focus (the node that the scene is about), and a few others
//! around it.
//!
//! Any fault can be built for any node, so each part of a scene only names the traits that it needs, such as
//! [`CRASHES`]. A scene calls `add_main_fault` and then `disturb_peers`, and its other parts use `try_add_with_traits`.
//! Times without `_us` are percentages of the patience.

use std::ops::{Range, RangeInclusive};

use super::grammar::SceneChoice::{AllNodes, Majority, OneFile, OthersRestart, PeerRunsAction, Short};
use super::participants::Participants;
use super::triggers::TimedFault;
use super::{BRIEF, SceneContext};
use crate::draw::PlanBuilder;
use crate::draw::faults::links::Strength;
use crate::draw::links::{links_between, partition_of};
use crate::faults::FaultEntry;
use crate::faults::traits::{
    AT_CALL, CRASHES, DAMAGES, IS_ACTION, ON_ALL, ON_LINKS, ON_MEMBERS, ON_POWER, TraitFilter,
};
use crate::plan::{Call, Direction, Kind, When};

/// How long a node is down, and then up, in a fault that restarts it repeatedly.
const RESTART_PHASE: RangeInclusive<u64> = 5..=100;
/// How many faults are tried for a node, since the model may not let it crash.
const TRIES: usize = 3;

impl PlanBuilder<'_> {
    /// Builds `fault` for `node`. `None` if the model does not allow it there.
    pub(super) fn fault_for(
        &mut self,
        fault: &FaultEntry,
        participants: &Participants,
        node: &str,
        lasts_us: u64,
    ) -> Option<Kind> {
        if !self.victims.survives(node) {
            return None;
        }
        if fault.is_crash() && !fault.has(ON_ALL) {
            if !self.may_crash_and_restart(node) {
                return None;
            }
            self.reserve_crash(node);
        }
        if !fault.is_link_fault() {
            let must_hit = false;
            return Some(self.fault_of_node(fault, node, lasts_us, must_hit));
        }

        let direction = self.draw_direction(Direction::Both);
        let links = links_between(node, &participants.link_peers_of(node), direction);
        if links.is_empty() {
            return None;
        }
        Some(match fault.name {
            "partition" => partition_of(self.draw_partition_mode(), links),
            // Any other link fault, such as a delay.
            name => self.draw_link_fault(name, links, lasts_us, Strength::Random),
        })
    }

    /// Builds a fault that acts on a node, not on links. With `must_hit`, it gets parameters that ensure an effect.
    pub(in crate::draw) fn fault_of_node(
        &mut self,
        fault: &FaultEntry,
        node: &str,
        lasts_us: u64,
        must_hit: bool,
    ) -> Kind {
        let node = node.to_owned();
        match fault.name {
            name if self.is_degradation(name) => self.draw_degradation(name, node, lasts_us, must_hit),
            // `None` picks any action.
            _ if fault.has(IS_ACTION) => self.draw_action(None, Some(&node)),
            _ if fault.has(ON_POWER) => self.draw_power_failure_of(vec![node], lasts_us),
            name if fault.has(ON_ALL) => self.draw_crash(name, 0..lasts_us).expect("it needs no victim"),
            "leave" => Kind::Leave { node },
            "join" => Kind::Join { node },
            "replace" => Kind::Replace { node },
            "pause" => Kind::Pause { node },
            "stutter" => self.draw_stutter(node, lasts_us),
            name => {
                assert!(fault.is_crash(), "{name} can't be used in a scene");
                let down_us = self.uniform_us(RESTART_PHASE);
                let up_us = self.uniform_us(RESTART_PHASE);
                self.build_crash(name, node, down_us, up_us, lasts_us)
            }
        }
    }

    /// Draws a fault for `node` that passes the filter. `None` if no such fault is allowed.
    pub(super) fn draw_with_traits(
        &mut self,
        scene: &SceneContext<'_>,
        filter: TraitFilter,
        node: &str,
        lasts_us: u64,
    ) -> Option<Kind> {
        let mut faults = self.secondary_faults(scene.swarm, scene.window.time.start);
        faults.retain(|fault| fault.has(filter.wanted) && !fault.has(filter.unwanted));
        // Don't change members or damage files around a requested fault, which needs the cluster as planned.
        faults.retain(|fault| scene.window.requested.is_none() || !fault.has(ON_MEMBERS.or(DAMAGES)));
        // A cluster that is still starting for the first time gets no membership changes or actions.
        faults.retain(|fault| !scene.window.is_first_start || !fault.has(ON_MEMBERS.or(IS_ACTION)));

        for _ in 0..TRIES {
            if faults.is_empty() {
                return None;
            }
            let fault = self.weighted_fault(&faults);
            if let Some(kind) = self.fault_for(fault, &scene.participants, node, lasts_us) {
                return Some(kind);
            }

            // If a crash was not allowed, try something else, and vice versa.
            faults.retain(|other| other.is_crash() != fault.is_crash());
        }
        None
    }

    /// Adds a fault for `node` that passes the filter, and returns whether there is one. `time` is in us, and is
    /// extended to at least 4 us.
    pub(super) fn try_add_with_traits(
        &mut self,
        scene: &SceneContext<'_>,
        filter: TraitFilter,
        node: &str,
        time: Range<u64>,
    ) -> bool {
        let lasts_us = (time.end - time.start).max(4);
        let Some(mut kind) = self.draw_with_traits(scene, filter, node, lasts_us) else { return false };

        // The fault must not wait for a write, because the scene relies on its timing.
        if let Kind::PowerFailure { wait_us, .. } | Kind::LoseUnsynced { wait_us, .. } = &mut kind {
            *wait_us = 0;
        }
        self.add_timed_fault(When::AtUs(time.start), lasts_us, kind);
        true
    }

    /// Adds the main fault, on all nodes that it is for. Returns its id.
    pub(super) fn add_main_fault(&mut self, scene: &SceneContext<'_>) -> u32 {
        let SceneContext { participants, spec, time, window, .. } = scene;
        let fault = spec.fault;
        let mut lasts_us = time.end - time.start;
        let mut kind = self.build_main_fault(scene);
        if fault.is_crash() && !self.setting.nodes_restart() {
            // Crashed nodes of this system never restart, so the focus is dead from now on.
            self.victims.record_death(&participants.focus, time.start);
        }
        if window.requested.is_some() {
            self.ensure_effect(&mut kind, lasts_us);
        }
        // Unless the spec asks for a short fault, three of four stalls last for the fault's whole time.
        if matches!(kind, Kind::StallAtIo { .. }) && !spec.is(Short) && !self.rng.one_in(4) {
            lasts_us += self.prolong_stall(&mut kind, lasts_us);
        }

        // A power failure hits all its nodes as one fault. Other faults are repeated for each node, further down.
        let other_nodes_hit = self.other_nodes_hit(scene);
        if let Kind::PowerFailure { nodes, .. } = &mut kind {
            nodes.extend(self.reserve_crashes(other_nodes_hit.clone()));
        }

        // Choose the trigger: a time, or an event of the run.
        let TimedFault { when, kind, lasts_us } = self.choose_trigger(scene, kind, lasts_us);
        let id = self.add_timed_fault(when, lasts_us, kind);
        // The spec may limit a disk fault to one kind of file that earlier runs had.
        if spec.is(OneFile) {
            self.aim_at_file(id);
        }

        // Some disk faults show only after a restart, and those that wait for a call need something to cause it.
        self.add_restart_for(id);
        if fault.has(AT_CALL) && !window.is_first_start && self.options.interval_us.is_none() {
            self.provoke_io(scene);
        }

        if !fault.has(ON_POWER.or(ON_ALL)) {
            self.repeat_main_fault(scene, &other_nodes_hit);
        }
        id
    }

    /// Draws the parameters of the main fault.
    fn build_main_fault(&mut self, scene: &SceneContext<'_>) -> Kind {
        let SceneContext { participants, spec, time, window, .. } = scene;
        let lasts_us = time.end - time.start;
        let must_hit = window.requested.is_some();
        match spec.fault.name {
            _ if spec.fault.has(IS_ACTION) => self.draw_action(window.requested, Some(&participants.focus)),
            "partition" => self.main_partition(scene),
            name if spec.fault.has(ON_LINKS) => {
                let strength = match must_hit {
                    true => Strength::Fixed { reorder_delay_us: self.percent_of_patience(50) },
                    false => Strength::Random,
                };
                // `partial_links` applies if the spec asks for only one link or one direction.
                let links = self
                    .partial_links(scene)
                    .unwrap_or_else(|| self.main_links(participants, must_hit, Direction::Both));
                self.draw_link_fault(name, links, lasts_us, strength)
            }
            _ => self.fault_of_node(spec.fault, &participants.focus, lasts_us, must_hit),
        }
    }

    /// Makes a stall block its node for `lasts_us`, like a pause. Returns the extra time to wait for its call.
    fn prolong_stall(&mut self, kind: &mut Kind, lasts_us: u64) -> u64 {
        let Kind::StallAtIo { at, stall_us, crash, .. } = kind else { return 0 };
        *stall_us = lasts_us;
        *crash = None;
        // `nth_file` picks the n-th file to get such a call. Half the time, use the first one written or synced.
        if at.nth_file.is_some() && self.rng.one_in(2) {
            at.call = self.rng.any_of(&[Call::Write, Call::Sync]);
            at.nth_file = Some(1);
        }
        // The wait has to fit into `AFTER`, the fault-free time that ends a scene.
        if self.options.interval_us.is_some() { 0 } else { self.percent_of_patience(super::AFTER - 10) }
    }

    /// May add a burst of writes and an action, since those cause snapshots, renames and removals.
    fn provoke_io(&mut self, scene: &SceneContext<'_>) {
        let SceneContext { participants, time, .. } = scene;
        if self.rng.one_in(2) {
            self.add_burst(scene, time.clone());
        }
        if !self.actions.is_empty() && !self.rng.one_in(4) {
            let at_us = time.start + self.uniform_us(BRIEF);
            self.add_action_at(&participants.focus, at_us);
        }
    }

    /// The nodes besides the focus that the main fault hits: the rest of a majority, all others, or none.
    fn other_nodes_hit(&self, SceneContext { participants, spec, .. }: &SceneContext<'_>) -> Vec<String> {
        let majority = if spec.is(Majority) { self.plan.nodes.len() / 2 } else { 0 };
        // The plan's first node stands for the leader. It sorts last, so a majority around a follower leaves it out.
        let mut peers = participants.peers.clone();
        peers.sort_by_key(|peer| *peer == self.presumed_leader());
        peers.truncate(if spec.is(AllNodes) { usize::MAX } else { majority });
        peers
    }

    /// Repeats the main fault on `nodes`, all at once or one by one. They are back no later than the focus.
    fn repeat_main_fault(&mut self, scene: &SceneContext<'_>, nodes: &[String]) {
        let SceneContext { participants, spec, time, .. } = scene;
        let is_at_once = self.rng.one_in(2);
        for node in nodes {
            let at_us = if is_at_once { time.start } else { self.rng.random_range(time.clone()) };
            let lasts_us = self.rng.random_range((time.end - at_us).div_ceil(4)..=time.end - at_us);
            let lasts_us = lasts_us.max(self.percent_of_patience(*BRIEF.start()));
            let Some(kind) = self.fault_for(spec.fault, participants, node, lasts_us) else { continue };

            // If the previous fault waits for an event, simultaneous ones wait for the same event.
            let when = match self.plan.faults.last() {
                Some(previous) if is_at_once && previous.when.event().is_some() => previous.when.clone(),
                _ => When::AtUs(at_us),
            };
            self.add_timed_fault(when, lasts_us, kind);
        }
    }

    /// Late in the main fault, restarts the peers or runs an action on one. That makes it harder for the focus to catch
    /// up: they forget what they kept for it in memory, or compact it away.
    pub(super) fn disturb_peers(&mut self, scene: &SceneContext<'_>) {
        let SceneContext { participants, time, spec, .. } = scene;
        let Some(peer) = participants.peers.first() else { return };
        let late = time.start + (time.end - time.start) * 2 / 3..=time.end - (time.end - time.start) / 10;

        if spec.is(PeerRunsAction) {
            let at_us = self.rng.random_range(late.clone());
            self.add_action_at(peer, at_us);
        }
        if spec.is(OthersRestart) {
            let count = if self.rng.one_in(4) { 1 } else { participants.peers.len() };
            for node in participants.peers.iter().take(count) {
                let at_us = self.rng.random_range(late.clone());
                let lasts_us = self.uniform_us(BRIEF);
                self.try_add_with_traits(
                    scene,
                    CRASHES.but_not(ON_ALL.or(AT_CALL).or(DAMAGES)),
                    node,
                    at_us..at_us + lasts_us,
                );
            }
        }
    }
}
