//! Builds the faults of a *scene*: a *main fault* at one node, the *focus*, and a few others around it.
//!
//! Any fault can be built for any node, so each part of a scene only names the *traits* that it needs: `CRASHES`,
//! `AT_CALL` (waits for a disk call), `ON_ALL` (hits all nodes) and so on. The scene's *point* holds the choices that
//! shape it, its *cast* the focus and its peers, and its *slot* its place in the plan. A fault that the user
//! *requested* must be *sure* to have an effect. An *action* is an operator's command. Times without `_us` are
//! percentages of the *pace*, which is about the system's failure time-out.
//!
//! A scene (`Sketch`) calls `add_main` and then `add_meanwhile`; its other parts use `add_any`. The *model* says which
//! faults the system tolerates. `reserve_crash` counts a node against its limit on crashes, and returns false if the
//! node may not crash. `options.interval_us` is set if the user wants one fault at a time.

use std::ops::{Range, RangeInclusive};

use super::cast::Cast;
use super::grammar::Value::{AllNodes, Majority, OneFile, OthersAct, OthersRestart, Short};
use super::links::{cut, links};
use super::moments::TimedFault;
use super::{BRIEF, Sketch};
use crate::draw::Draft;
use crate::draw::faults::links::Sure;
use crate::faults::FaultEntry;
use crate::faults::traits::{AT_CALL, CRASHES, DAMAGES, IS_ACTION, ON_ALL, ON_LINKS, ON_MEMBERS, ON_POWER, Traits};
use crate::plan::{Call, Direction, Kind, When};

/// The time between two steps of a fault that restarts its node itself.
const STEP: RangeInclusive<u64> = 5..=100;
/// How many faults are tried for a place, since the model may not let its node crash.
const TRIES: usize = 3;

// A `Draft` is a plan under construction, with its source of random choices.
impl Draft<'_> {
    /// A fault for this node that lasts so long; `None` if the model does not allow it there.
    pub(super) fn fault_for(&mut self, fault: &FaultEntry, cast: &Cast, node: &str, lasts_us: u64) -> Option<Kind> {
        let is_dead = !self.survives(node);
        // `ends_lives` means that the fault crashes nodes.
        if is_dead || fault.ends_lives() && !fault.has(ON_ALL) && !self.reserve_crash(node) {
            return None;
        }
        if !fault.is_of_links() {
            // `false`: only a main fault has to be sure.
            return Some(self.fault_of_node(fault, node, lasts_us, false));
        }

        let direction = self.direction(Direction::Both);
        let links = Some(links(node, &cast.linked_with(node), direction)).filter(|links| !links.is_empty())?;
        Some(match fault.name {
            // The partition has no named shape. `mode` draws whether it drops, holds or resets traffic.
            "partition" => cut("", self.mode(), links),
            // Any other link fault, such as a delay. `None` draws its strength at random.
            name => self.disturbance(name, links, lasts_us, None),
        })
    }

    /// Builds a fault that acts on a node, not on links.
    pub(in crate::draw) fn fault_of_node(
        &mut self,
        fault: &FaultEntry,
        node: &str,
        lasts_us: u64,
        is_sure: bool,
    ) -> Kind {
        let node = node.to_owned();
        match fault.name {
            // A degradation is a lasting fault of a disk or a clock.
            name if self.degrades(name) => self.degradation(name, node, lasts_us, is_sure),
            // `None` picks any action.
            _ if fault.has(IS_ACTION) => self.action(None, Some(&node)),
            _ if fault.has(ON_POWER) => self.power_failure_of(vec![node], lasts_us),
            name if fault.has(ON_ALL) => self.reboot(name, 0..lasts_us).expect("it needs no victim"),
            "leave" => Kind::Leave { node },
            "join" => Kind::Join { node },
            "replace" => Kind::Replace { node },
            "pause" => Kind::Pause { node },
            "stutter" => self.stutter(node, lasts_us),
            name => {
                assert!(fault.ends_lives(), "{name} can't be used in a scene");
                let down_us = self.uniform_us(STEP);
                let up_us = self.uniform_us(STEP);
                self.crash(name, node, down_us, up_us, lasts_us)
            }
        }
    }

    /// Any fault with one of the wanted traits and none of the others, for this node.
    pub(super) fn any_fault_for(
        &mut self,
        scene: &Sketch<'_>,
        [wanted, unwanted]: [Traits; 2],
        node: &str,
        lasts_us: u64,
    ) -> Option<Kind> {
        // Start from the faults that may accompany a main one. Disk and clock faults must be in the swarm, the random
        // subset of faults that this plan uses.
        let mut faults = self.auxiliaries(scene.swarm, scene.slot.time.start);
        faults.retain(|fault| fault.has(wanted) && !fault.has(unwanted));
        // Don't change members or damage files around a requested fault, which needs the cluster as planned.
        faults.retain(|fault| scene.slot.requested.is_none() || !fault.has(ON_MEMBERS.or(DAMAGES)));
        // A cluster that is still starting for the first time gets no membership changes or actions.
        faults.retain(|fault| !scene.slot.is_first_start || !fault.has(ON_MEMBERS.or(IS_ACTION)));

        for _ in 0..TRIES {
            if faults.is_empty() {
                return None;
            }
            let fault = self.weighted_fault(&faults);
            if let Some(kind) = self.fault_for(fault, &scene.cast, node, lasts_us) {
                return Some(kind);
            }

            // If a crash was not allowed, try something else, and vice versa.
            faults.retain(|other| other.ends_lives() != fault.ends_lives());
        }
        None
    }

    /// Adds a fault for `node` with one of `traits[0]` and none of `traits[1]`. Returns whether there is such a fault.
    /// `time` is in us, and is extended to at least 4 us.
    pub(super) fn add_any(&mut self, scene: &Sketch<'_>, traits: [Traits; 2], node: &str, time: Range<u64>) -> bool {
        let lasts_us = (time.end - time.start).max(4);
        let Some(mut kind) = self.any_fault_for(scene, traits, node, lasts_us) else { return false };

        // The fault must not wait for a write, because the scene relies on its timing.
        if let Kind::PowerFailure { wait_us, .. } | Kind::LoseUnsynced { wait_us, .. } = &mut kind {
            *wait_us = 0;
        }
        self.add_for(When::AtUs(time.start), lasts_us, kind);
        true
    }

    /// Adds the main fault, on all nodes that it is for. Returns its id.
    pub(super) fn add_main(&mut self, scene: &Sketch<'_>) -> u32 {
        let Sketch { cast, point, time, slot, .. } = scene;
        let fault = point.fault;
        let mut lasts_us = time.end - time.start;
        let mut kind = self.build_main(scene);
        if fault.ends_lives() && !self.recovers() {
            // Crashed nodes of this system never restart, so the focus is dead from now on.
            self.victims.push((cast.focus.clone(), time.start));
        }
        if slot.requested.is_some() {
            self.ensure_effect(&mut kind, lasts_us);
        }
        // Unless the point asks for a short fault, three of four stalls last for the fault's whole time.
        if matches!(kind, Kind::StallAtIo { .. }) && !point.is(Short) && !self.one_in(4) {
            lasts_us += self.prolong_stall(&mut kind, lasts_us);
        }

        // A power failure hits all its nodes as one fault. Other faults are repeated for each node, further down.
        let companions = self.companions(scene);
        if let Kind::PowerFailure { nodes, .. } = &mut kind {
            nodes.extend(companions.iter().filter(|node| self.reserve_crash(node)).cloned());
        }

        // Choose the trigger: a time, or an event of the run.
        let TimedFault { when, kind, lasts_us } = self.at_moment(scene, kind, lasts_us);
        let id = self.add_for(when, lasts_us, kind);
        // The point may limit a disk fault to one kind of file that earlier runs had.
        if point.is(OneFile) {
            self.aim_at_file(id);
        }

        // Some disk faults show only after a restart, and those that wait for a call need something to cause it.
        self.add_restart_for(id);
        if fault.has(AT_CALL) && !slot.is_first_start && self.options.interval_us.is_none() {
            self.provoke_io(scene);
        }

        if !fault.has(ON_POWER.or(ON_ALL)) {
            self.add_companions(scene, &companions);
        }
        id
    }

    /// Draws the parameters of the main fault.
    fn build_main(&mut self, scene: &Sketch<'_>) -> Kind {
        let Sketch { cast, point, time, slot, .. } = scene;
        let lasts_us = time.end - time.start;
        let is_sure = slot.requested.is_some();
        match point.fault.name {
            _ if point.fault.has(IS_ACTION) => self.action(slot.requested, Some(&cast.focus)),
            "partition" => self.main_partition(scene),
            name if point.fault.has(ON_LINKS) => {
                // A sure fault has a fixed strength. If it reorders, a message is late by half the pace.
                let sure = is_sure.then(|| Sure { overtaken_us: self.percent(50) });
                // `partial_links` applies if the point asks for only one link or one direction.
                let links =
                    self.partial_links(scene).unwrap_or_else(|| self.main_links(cast, is_sure, Direction::Both));
                self.disturbance(name, links, lasts_us, sure)
            }
            _ => self.fault_of_node(point.fault, &cast.focus, lasts_us, is_sure),
        }
    }

    /// Makes a stall block its node for `lasts_us`, like a pause. Returns the extra time to wait for its call.
    fn prolong_stall(&mut self, kind: &mut Kind, lasts_us: u64) -> u64 {
        let Kind::StallAtIo { at, stall_us, crash, .. } = kind else { return 0 };
        *stall_us = lasts_us;
        *crash = None;
        // `nth_file` picks the n-th file to get such a call. Half the time, use the first one written or synced.
        if at.nth_file.is_some() && self.one_in(2) {
            at.call = self.any_of(&[Call::Write, Call::Sync]);
            at.nth_file = Some(1);
        }
        // The wait has to fit into `AFTER`, the calm time that ends a scene.
        if self.options.interval_us.is_some() { 0 } else { self.percent(super::AFTER - 10) }
    }

    /// May add a burst of writes and an action, since those cause snapshots, renames and removals.
    fn provoke_io(&mut self, scene: &Sketch<'_>) {
        let Sketch { cast, time, .. } = scene;
        if self.one_in(2) {
            self.add_burst(scene, time.clone());
        }
        if !self.actions.is_empty() && !self.one_in(4) {
            // `BRIEF` is a negligible time: 5 to 20 percent of the pace.
            let at_us = time.start + self.uniform_us(BRIEF);
            self.add_action_at(&cast.focus, at_us);
        }
    }

    /// The rest of a majority, or all others, if the main fault is for so many.
    fn companions(&self, Sketch { cast, point, .. }: &Sketch<'_>) -> Vec<String> {
        let majority = if point.is(Majority) { self.plan.nodes.len() / 2 } else { 0 };
        // The first node stands for the leader. It sorts last, so a majority around a follower leaves it out.
        let mut peers = cast.peers.clone();
        peers.sort_by_key(|peer| *peer == self.plan.nodes[0]);
        peers.truncate(if point.is(AllNodes) { usize::MAX } else { majority });
        peers
    }

    /// Repeats the main fault on `nodes`, all at once or one by one. They are back no later than the focus.
    fn add_companions(&mut self, scene: &Sketch<'_>, nodes: &[String]) {
        let Sketch { cast, point, time, .. } = scene;
        let is_at_once = self.one_in(2);
        for node in nodes {
            let at_us = if is_at_once { time.start } else { self.chance.random_range(time.clone()) };
            let lasts_us = self.chance.random_range((time.end - at_us).div_ceil(4)..=time.end - at_us);
            let lasts_us = lasts_us.max(self.percent(*BRIEF.start()));
            let Some(kind) = self.fault_for(point.fault, cast, node, lasts_us) else { continue };

            // If the previous fault waits for an event, simultaneous ones wait for the same event.
            let when = match self.plan.faults.last() {
                Some(previous) if is_at_once && previous.when.event().is_some() => previous.when.clone(),
                _ => When::AtUs(at_us),
            };
            self.add_for(when, lasts_us, kind);
        }
    }

    /// Late in the main fault, restarts the peers or runs an action on one. That makes it harder for the focus to catch
    /// up: they forget what they kept for it in memory, or compact it away.
    pub(super) fn add_meanwhile(&mut self, scene: &Sketch<'_>) {
        let Sketch { cast, time, point, .. } = scene;
        let Some(peer) = cast.peers.first() else { return };
        let late = time.start + (time.end - time.start) * 2 / 3..=time.end - (time.end - time.start) / 10;

        if point.is(OthersAct) {
            let at_us = self.chance.random_range(late.clone());
            self.add_action_at(peer, at_us);
        }
        if point.is(OthersRestart) {
            let count = if self.one_in(4) { 1 } else { cast.peers.len() };
            for node in cast.peers.iter().take(count) {
                let at_us = self.chance.random_range(late.clone());
                let lasts_us = self.uniform_us(BRIEF);
                self.add_any(scene, [CRASHES, ON_ALL.or(AT_CALL).or(DAMAGES)], node, at_us..at_us + lasts_us);
            }
        }
    }
}
