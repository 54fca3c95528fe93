//! Scenes in a cluster with roles. Each scene is drawn for one role as if that were the whole system; only links reach further.

use std::collections::BTreeMap;

use rand::seq::SliceRandom;

use super::grammar::{AXES, Point, Value};
use super::swarm::Swarm;
use super::{Sketch, Slot};
use crate::draw::Draft;
use crate::draw::requested::selection;
use crate::draw::requested::targets::Target;
use crate::faults::{FaultEntry, MEMBERSHIP, name_of};
use crate::plan::Aim;
use crate::setting::RoleSetting;

/// The odds of a role with replicas, against 1 for any other. The main role has one more.
const REPLICATED: u32 = 4;

/// What the scenes so far have used of a role's budget.
#[derive(Clone, Debug, Default)]
pub(in crate::draw) struct Spent {
    victims: Vec<(String, u64)>,
    damaged: Vec<String>,
}

impl<'a> Draft<'a> {
    /// Whether its faults need to know roles, which only scenes do.
    pub(in crate::draw) fn has_targets(&self) -> bool {
        let is_special = |target: &Target| target.aim.is_some() || target.fault.class == MEMBERSHIP;
        !self.targets.is_empty() && (self.setting.has_roles() || self.targets.iter().any(is_special))
    }

    /// Draws a scene for one role, and perhaps a fault of another role at the same time. Returns its end.
    pub(super) fn draw_scene_in_roles(&mut self, swarm: &Swarm, slot: &Slot<'_>) -> u64 {
        let (name, (end_us, time)) =
            self.for_target(swarm, slot, None, |draft, slot| (draft.role_name(), draft.draw_scene(swarm, slot)));
        let Some(time) = time else { return end_us };
        // A scene names the leader of one role.
        let slot = Slot { time: slot.time.start + 1..slot.time.end, requested: None, revisit: None, ..slot.clone() };
        self.for_target(swarm, &slot, Some(&name), |draft, slot| {
            let mut faults =
                draft.main_faults(&Swarm { faults: draft.auxiliaries(swarm, time.start), ..swarm.clone() }, slot);
            faults.retain(|fault| fault.class != MEMBERSHIP);
            let Some(fault) = (!faults.is_empty()).then(|| draft.by_its_odds(&faults)) else { return };
            let mut values = AXES.map(|axis| axis[0].0);
            values[Value::Leader.axis()] = if draft.one_in(4) { Value::Follower } else { Value::Leader };
            let point = Point { fault, values };
            if let Some(cast) = draft.draw_cast(slot, &point) {
                draft.add_main(&Sketch { swarm, slot, point, cast, time });
            }
        });
        end_us
    }

    /// The name of the role for which a scene is being drawn.
    pub(super) fn role_name(&self) -> String {
        self.setting.features.roles.first().map(|role| role.name.clone()).unwrap_or_default()
    }

    /// Draws for a role that has the requested fault, or any of the swarm, but not for the spared one. `draw` gets the requested name
    /// without its aim.
    pub(super) fn for_target<T>(
        &mut self,
        swarm: &Swarm,
        slot: &Slot<'_>,
        spared: Option<&str>,
        draw: impl FnOnce(&mut Self, &Slot<'_>) -> T,
    ) -> T {
        if !self.has_targets() {
            return draw(self, slot);
        }
        let main = self.main_target(swarm, slot, spared);
        let (aims, linked) = self.draw_aims(&main, slot.requested.is_some());
        let slot = Slot { requested: slot.requested.map(|name| Aim::split(name).0), ..slot.clone() };
        let faults = self.faults.iter().copied().filter(|fault| aims.contains_key(fault.name)).collect();
        let (faults, first) = (std::mem::replace(&mut self.faults, faults), self.plan.faults.len());
        self.linked = Some(linked);
        let drawn = self.as_role(main.role, |draft| draw(draft, &slot));
        for fault in &mut self.plan.faults[first..] {
            fault.on = aims.get(name_of(&fault.fault)).cloned().flatten().or(fault.on.take());
        }
        (self.faults, self.linked) = (faults, None);
        drawn
    }

    /// Draws something as if the role at this position were the whole system.
    pub(super) fn as_role<T>(&mut self, at: usize, draw: impl FnOnce(&mut Self) -> T) -> T {
        if !self.has_targets() {
            return draw(self);
        }
        let (whole, role, first) = (self.setting, &self.roles[at], self.plan.faults.len());
        let mut of_role = crate::draw::requested::selection::actions(role, self.wishes);
        of_role.retain(|action| self.actions.contains(action));
        let actions = std::mem::replace(&mut self.actions, of_role);
        (self.setting, self.plan.nodes) = (role, role.nodes.clone());
        Spent { victims: self.victims, damaged: self.damaged } = std::mem::take(&mut self.spent[at]);
        let drawn = draw(self);
        self.spent[at] =
            Spent { victims: std::mem::take(&mut self.victims), damaged: std::mem::take(&mut self.damaged) };
        self.victims = self.spent.iter().flat_map(|spent| spent.victims.clone()).collect();
        self.damaged = self.spent.iter().flat_map(|spent| spent.damaged.clone()).collect();
        (self.setting, self.plan.nodes, self.actions) = (whole, whole.nodes.clone(), actions);
        let aim = role.features.roles.first().filter(|_| whole.has_roles()).map(|role| Aim::at(&role.name));
        self.plan.faults[first..].iter_mut().for_each(|fault| fault.on.clone_from(&aim));
        drawn
    }

    /// Sends the requests for nodes without an adapter to nodes that have one.
    pub(in crate::draw) fn send_to_adapters(&mut self) {
        let serving = self.setting.serving();
        for operation in self.plan.operations.iter_mut().filter(|operation| !serving.contains(&operation.node)) {
            operation.node.clone_from(&serving[(operation.number % serving.len() as u64) as usize]);
        }
    }

    /// A target that decides the role of a scene.
    fn main_target(&mut self, swarm: &Swarm, slot: &Slot<'_>, spared: Option<&str>) -> Target {
        let roles = &self.setting.features.roles;
        let is_replicated =
            |target: &Target| roles[target.role].nodes.len() > 1 && !roles[target.role].processes.is_empty();
        let mut requested = self.targets.iter().filter(|target| Some(&*target.name) == slot.requested);
        if let Some(target) = requested.clone().find(|target| is_replicated(target)).or_else(|| requested.next()) {
            return target.clone();
        }
        let mut targets = self.targets.clone();
        targets.retain(|target| Some(&*roles[target.role].name) != spared);
        let earlier = slot.revisit.and_then(|revisit| revisit.scene.as_ref());
        let spot = slot.revisit.and_then(|revisit| revisit.spot.as_ref());
        let is_wanted = |target: &Target| match (spot, earlier) {
            (Some(spot), _) => roles[target.role].nodes.contains(&spot.node),
            (None, earlier) => earlier.is_some_and(|scene| scene.role == roles[target.role].name),
        };
        if targets.iter().any(is_wanted) {
            targets.retain(is_wanted);
        }
        let offered = selection::faults_of(targets.iter());
        let dense: Vec<_> =
            offered.iter().copied().filter(|fault| swarm.faults.iter().any(|of| of.name == fault.name)).collect();
        let fault = self.main_fault(if dense.is_empty() { &offered } else { &dense });
        let odds = |(at, target): (usize, &Target)| {
            let odds = if is_replicated(target) || target.aim.is_some() { REPLICATED } else { 1 };
            (at, if target.fault.name == fault.name { odds + u32::from(target.role == 0) } else { 0 })
        };
        let odds: Vec<_> = targets.iter().enumerate().map(odds).collect();
        targets.swap_remove(self.by_odds(&odds).expect("the fault has a target"))
    }

    /// The aim of each fault that the scene may have, and the nodes at the other end of its links.
    fn draw_aims(&mut self, main: &Target, is_requested: bool) -> (BTreeMap<&'static str, Option<Aim>>, Vec<String>) {
        let mut targets: Vec<Target> = self.targets.iter().filter(|target| target.role == main.role).cloned().collect();
        targets.shuffle(&mut self.chance);
        targets.sort_by_key(|target| target.name != main.name);
        // All link faults of a scene are on the same links.
        let of_links = targets.iter().find(|target| target.fault.is_of_links()).and_then(|target| target.aim.clone());
        targets.retain(|target| !target.fault.is_of_links() || target.aim.is_none() || target.aim == of_links);
        let (link_aim, linked) = self.draw_linked(main.role, of_links, is_requested);
        let role = &self.roles[main.role].features.roles[0];
        let hits_process = self.setting.has_roles() && !role.processes.is_empty() && self.recovers() && self.one_in(3);
        let process = hits_process.then(|| Aim { process: Some(self.any_of(&role.processes)), ..Aim::at(&role.name) });
        let aim_of = |fault: &'static FaultEntry| {
            let named = targets.iter().find(|target| target.fault.name == fault.name)?.aim.clone();
            let chosen = || process.clone().filter(|_| fault.can_hit_process());
            if fault.is_of_links() { link_aim.clone() } else { named.or_else(chosen) }
        };
        (selection::faults_of(targets.iter()).into_iter().map(|fault| (fault.name, aim_of(fault))).collect(), linked)
    }

    /// The nodes at the other end of a role's links: those that the aim names, or else mostly all servers. Clients that still reach
    /// a node which is cut off see what it does alone.
    fn draw_linked(&mut self, at: usize, aim: Option<Aim>, is_requested: bool) -> (Option<Aim>, Vec<String>) {
        let roles = &self.setting.features.roles;
        // Clients don't talk to each other.
        let talks = |role: &&RoleSetting| !role.processes.is_empty() || !roles[at].processes.is_empty();
        let others: Vec<_> =
            roles.iter().filter(|role| role.name != roles[at].name || role.nodes.len() > 1).filter(talks).collect();
        if let Some(peer) = aim.as_ref().and_then(|aim| roles.iter().find(|role| Some(&role.name) == aim.peer.as_ref()))
        {
            return (aim, peer.nodes.clone());
        }
        let servers: Vec<String> =
            others.iter().filter(|role| !role.processes.is_empty()).flat_map(|role| role.nodes.clone()).collect();
        match self.chance.random_range(0..6) {
            0..=1 if !is_requested && self.setting.has_roles() && !others.is_empty() => {
                // Roles mostly talk with the main one.
                let peer = if at == 0 || self.one_in(4) { self.any_of(&others) } else { &roles[0] };
                let between = Aim { peer: Some(peer.name.clone()), ..Aim::at(&roles[at].name) };
                (aim.or(Some(between)), peer.nodes.clone())
            }
            chance if chance == 2 || servers.is_empty() => (aim, self.setting.nodes.clone()),
            _ => (aim, servers),
        }
    }
}
