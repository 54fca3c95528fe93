//! Draws *scenes* (groups of overlapping faults around one node) in a cluster with *roles*, which are kinds of node
//! such as `db` and `dcs`. Each scene is drawn for one role as if that were the whole system; only links reach further.
//!
//! Role 0 is the main one, which may be a role of servers or of their clients. A *target* is a fault that the user allows
//! for a role. An *aim* narrows a fault to a role, one of its processes, or its links with a peer role. The *swarm* is
//! the random subset of faults that this plan uses, and a *slot* is a scene's place in the plan.
//!
//! For each scene, `draw_scene_in_roles` calls `for_target`, which picks the role and narrows the draft with `as_role`.
//! Meanwhile `self.setting`, the system's definition, has only that role in `features.roles`. A fault's `on` is its
//! aim.

use std::collections::BTreeMap;
use std::ops::Range;

use rand::seq::SliceRandom;

use super::grammar::Value;
use super::swarm::Swarm;
use super::{Sketch, Slot, plain_point};
use crate::draw::Draft;
use crate::draw::requested::selection;
use crate::draw::requested::targets::Target;
use crate::faults::{MEMBERSHIP, name_of};
use crate::plan::Aim;
use crate::setting::RoleSetting;

/// The odds of servers with replicas, against 1 for any other role. Servers of the main role have one more.
const REPLICATED: u32 = 4;

/// The nodes of a role that the scenes so far have crashed or damaged. The model limits both for each role.
#[derive(Clone, Debug, Default)]
pub(in crate::draw) struct Spent {
    /// Each crashed node, with the time in us at which it is killed for good, or `u64::MAX` if it restarts.
    victims: Vec<(String, u64)>,
    damaged: Vec<String>,
}

// A `Draft` is the plan under construction. Its `roles` has a whole setting for each role, as if that were the system.
impl<'a> Draft<'a> {
    /// Whether the plan's faults depend on roles, which only scenes support.
    pub(in crate::draw) fn needs_roles(&self) -> bool {
        let is_special = |target: &Target| target.aim.is_some() || target.fault.class == MEMBERSHIP;
        !self.targets.is_empty() && (self.setting.has_roles() || self.targets.iter().any(is_special))
    }

    /// Draws a scene for one role, and perhaps a fault of another role at the same time. Returns its end.
    pub(super) fn draw_scene_in_roles(&mut self, swarm: &Swarm, slot: &Slot<'_>) -> u64 {
        if let Some(end_us) = self.maybe_draw_connection_scene(slot) {
            return end_us;
        }

        let (first_role, times) =
            self.for_target(swarm, slot, None, |draft, slot| (draft.role_name(), draft.draw_scene(swarm, slot)));

        if let Some(time) = times.second_role {
            // A scene can name the leader of only one role, so the second role gets its own, 1 us later.
            let slot =
                Slot { time: slot.time.start + 1..slot.time.end, requested: None, revisit: None, ..slot.clone() };
            self.for_target(swarm, &slot, Some(&first_role), |draft, slot| draft.add_second_fault(swarm, slot, time));
        }
        times.end_us
    }

    /// Adds one fault for the current role during `time`, mostly at its leader.
    fn add_second_fault(&mut self, swarm: &Swarm, slot: &Slot<'_>, time: Range<u64>) {
        // Choose among the faults that can accompany a main fault (`auxiliaries`), except changes of members.
        let widened = Swarm { faults: self.auxiliaries(swarm, time.start), ..swarm.clone() };
        let mut faults = self.main_faults(&widened, slot);
        faults.retain(|fault| fault.class != MEMBERSHIP);
        if faults.is_empty() {
            return;
        }

        let fault = self.weighted_fault(&faults);
        // A point is the shape of a scene, here a lone fault. The cast is the node that it hits, with its peers.
        let point = plain_point(fault, if self.one_in(4) { Value::Follower } else { Value::Leader });
        if let Some(cast) = self.draw_cast(slot, &point) {
            self.add_main(&Sketch { swarm, slot, point, cast, time });
        }
    }

    /// The name of the role for which a scene is being drawn.
    pub(super) fn role_name(&self) -> String {
        self.setting.features.roles.first().map(|role| role.name.clone()).unwrap_or_default()
    }

    /// Chooses a role other than `spared`, and runs `draw` with only that role's nodes and faults. The slot that `draw`
    /// gets has the requested fault without its aim: `kill` for `kill:db`.
    pub(super) fn for_target<T>(
        &mut self,
        swarm: &Swarm,
        slot: &Slot<'_>,
        spared: Option<&str>,
        draw: impl FnOnce(&mut Self, &Slot<'_>) -> T,
    ) -> T {
        if !self.needs_roles() {
            return draw(self, slot);
        }

        let main = self.main_target(swarm, slot, spared);
        let (aims, linked) = self.draw_aims(&main, slot.requested.is_some());
        let slot = Slot { requested: slot.requested.map(|name| Aim::split(name).0), ..slot.clone() };

        // Allow only this role's faults. Link faults may still reach the `linked` nodes of other roles.
        let faults = self.faults.iter().copied().filter(|fault| aims.contains_key(fault.name)).collect();
        let all_faults = std::mem::replace(&mut self.faults, faults);
        let first = self.plan.faults.len();
        self.linked = Some(linked);
        let drawn = self.as_role(main.role, |draft| draw(draft, &slot));

        // Give the new faults their aims, and restore the draft.
        for fault in &mut self.plan.faults[first..] {
            fault.on = aims.get(name_of(&fault.fault)).cloned().flatten().or(fault.on.take());
        }
        self.faults = all_faults;
        self.linked = None;
        drawn
    }

    /// Draws something as if the role at this position were the whole system.
    pub(super) fn as_role<T>(&mut self, at: usize, draw: impl FnOnce(&mut Self) -> T) -> T {
        if !self.needs_roles() {
            return draw(self);
        }

        // Narrow the draft to the role.
        let whole = self.setting;
        let role = &self.roles[at];
        let mut role_actions = selection::actions(role, self.options);
        role_actions.retain(|action| self.actions.contains(action));
        let all_actions = std::mem::replace(&mut self.actions, role_actions);
        self.setting = role;
        self.plan.nodes = role.nodes.clone();
        Spent { victims: self.victims, damaged: self.damaged } = std::mem::take(&mut self.spent[at]);

        let first_new = self.plan.faults.len();
        let drawn = draw(self);

        // Widen it to the whole system again.
        self.spent[at] =
            Spent { victims: std::mem::take(&mut self.victims), damaged: std::mem::take(&mut self.damaged) };
        self.victims = self.spent.iter().flat_map(|spent| spent.victims.clone()).collect();
        self.damaged = self.spent.iter().flat_map(|spent| spent.damaged.clone()).collect();
        self.setting = whole;
        self.plan.nodes = whole.nodes.clone();
        self.actions = all_actions;

        // Aim the new faults at the role. `for_target` may narrow that to a process or a peer role.
        let aim = if whole.has_roles() { role.features.roles.first().map(|role| Aim::at(&role.name)) } else { None };
        for fault in &mut self.plan.faults[first_new..] {
            fault.on.clone_from(&aim);
        }
        drawn
    }

    /// Redirects the requests for nodes that have no adapter (client program) to nodes that have one.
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

        // A fault that the user requested goes to a role with replicas, if it can. A target's `name` is the name that
        // requested it, such as `kill:db`.
        let mut requested = self.targets.clone();
        requested.retain(|target| Some(&*target.name) == slot.requested);
        self.keep_one_side(&mut requested);
        if let Some(first) = requested.first() {
            // No role of clients is more important than another.
            if self.setting.has_tested_clients() && !roles[first.role].is_server() {
                return self.any_of(&requested);
            }
            return requested.iter().find(|target| is_replicated(target)).unwrap_or(first).clone();
        }

        let mut targets = self.targets.clone();
        targets.retain(|target| Some(&*roles[target.role].name) != spared);
        if targets.iter().any(|target| slot.revisits(&roles[target.role])) {
            targets.retain(|target| slot.revisits(&roles[target.role]));
        }

        // Draw the fault, preferably from the swarm, and then one of the roles that can have it.
        let offered = selection::faults_of(targets.iter());
        let in_swarm: Vec<_> = offered.iter().copied().filter(|fault| swarm.includes(fault)).collect();
        let fault = self.main_fault(if in_swarm.is_empty() { &offered } else { &in_swarm });
        targets.retain(|target| target.fault.name == fault.name);
        self.keep_one_side(&mut targets);
        let mut odds = Vec::new();
        for (index, target) in targets.iter().enumerate() {
            let role = &roles[target.role];
            let weight = match role.is_server() {
                _ if target.aim.is_some() => REPLICATED + u32::from(target.role == 0),
                true => (if is_replicated(target) { REPLICATED } else { 1 }) + u32::from(target.role == 0),
                false => 1,
            };
            odds.push((index, weight));
        }
        targets.swap_remove(self.by_odds(&odds).expect("the fault has a target"))
    }

    /// The aim of each fault that the scene may have, and the nodes at the other end of its links.
    fn draw_aims(&mut self, main: &Target, is_requested: bool) -> (BTreeMap<&'static str, Option<Aim>>, Vec<String>) {
        // Where a fault has several targets, the first counts: the main one, or else a random one.
        let mut targets: Vec<Target> = self.targets.iter().filter(|target| target.role == main.role).cloned().collect();
        targets.shuffle(&mut self.chance);
        targets.sort_by_key(|target| target.name != main.name);

        // All link faults of a scene are on the same links.
        let of_links = targets.iter().find(|target| target.fault.is_of_links()).and_then(|target| target.aim.clone());
        targets.retain(|target| !target.fault.is_of_links() || target.aim.is_none() || target.aim == of_links);
        let (link_aim, linked) = self.draw_linked(main.role, of_links, is_requested);

        // If crashed nodes restart (`recovers`), some scenes hit only one process of their nodes.
        let role = &self.roles[main.role].features.roles[0];
        let has_own_processes = !role.processes.is_empty() && !role.is_of_suite;
        let hits_process = self.setting.has_roles() && has_own_processes && self.recovers() && self.one_in(3);
        let process = hits_process.then(|| Aim { process: Some(self.any_of(&role.processes)), ..Aim::at(&role.name) });

        let mut aims = BTreeMap::new();
        for Target { fault, aim, .. } in targets {
            aims.entry(fault.name).or_insert_with(|| match aim {
                _ if fault.is_of_links() => link_aim.clone(),
                None if fault.can_hit_process() => process.clone(),
                aim => aim,
            });
        }
        (aims, linked)
    }

    /// The aim of a role's link faults, and the nodes at the other end of those links. Unless `aim` names a peer role,
    /// these are mostly all servers, because clients that still reach an isolated node see what it does alone.
    fn draw_linked(&mut self, at: usize, aim: Option<Aim>, is_requested: bool) -> (Option<Aim>, Vec<String>) {
        let roles = &self.setting.features.roles;
        if let Some(peer) = aim.as_ref().and_then(|aim| roles.iter().find(|role| Some(&role.name) == aim.peer.as_ref()))
        {
            return (aim, peer.nodes.clone());
        }

        let role = &roles[at];
        let reachable = self.setting.reachable_from(role);
        let talking = Vec::from_iter(reachable.iter().copied().filter(|other| self.setting.talk(role, other)));
        let nodes_of = |is_meant: &dyn Fn(&RoleSetting) -> bool| {
            let meant = reachable.iter().filter(|other| is_meant(other));
            Vec::from_iter(meant.flat_map(|other| other.nodes.clone()))
        };
        let is_inner = |other: &RoleSetting| other.is_server() || other.name == role.name;
        let has_inner_links = talking.iter().any(|other| is_inner(other));

        // Of six scenes, two use the links to one role, one those to all nodes, and three those to all servers.
        match self.chance.random_range(0..6) {
            0..=1 if !is_requested && self.setting.has_roles() && !talking.is_empty() => {
                // Roles mostly talk with the main one.
                let main = talking.iter().find(|other| at > 0 && other.name == roles[0].name && other.is_server());
                let peer = match main {
                    Some(main) if !self.one_in(4) => *main,
                    _ => self.any_of(&talking),
                };
                let between = Aim { peer: Some(peer.name.clone()), ..Aim::at(&role.name) };
                (aim.or(Some(between)), peer.nodes.clone())
            }
            chance if chance == 2 || !has_inner_links => (aim, nodes_of(&|_| true)),
            _ => (aim, nodes_of(&is_inner)),
        }
    }
}

impl Slot<'_> {
    /// Whether a search wants this scene to return to `role`: to something that one of its nodes did in an earlier run
    /// (a spot), or else to one of its earlier scenes.
    fn revisits(&self, role: &RoleSetting) -> bool {
        let Some(revisit) = self.revisit else { return false };
        match &revisit.spot {
            Some(spot) => role.nodes.contains(&spot.node),
            None => revisit.scene.as_ref().is_some_and(|scene| scene.role == role.name),
        }
    }
}
