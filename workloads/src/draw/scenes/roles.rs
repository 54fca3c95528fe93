//! Draws scenes in a cluster with several roles, such as `db` and `dcs`. Each scene is drawn for one role as if that
//! were the whole system, and only links reach further. Role 0 is the main one, which may be a role of servers or of
//! their clients.
//!
//! For each scene, `draw_scene_in_roles` calls `for_target`, which picks the role and narrows the builder with
//! `as_role`. Meanwhile `self.setting` has only that role in `features.roles`.

use std::collections::BTreeMap;
use std::ops::Range;

use rand::seq::SliceRandom;

use super::grammar::AxisValue;
use super::swarm::Swarm;
use super::{SceneContext, SceneWindow, plain_spec};
use crate::draw::PlanBuilder;
use crate::draw::requested::selection;
use crate::draw::requested::targets::{self, Target};
use crate::draw::victims::Victims;
use crate::faults::{MEMBERSHIP, name_of};
use crate::plan::Aim;
use crate::setting::RoleSetting;

/// The odds of servers with replicas, against 1 for any other role. Servers of the main role have one more.
const REPLICATED: u32 = 4;

impl<'a> PlanBuilder<'a> {
    /// Whether the plan's faults depend on roles, which only scenes support.
    pub(in crate::draw) fn needs_roles(&self) -> bool {
        let is_special = |target: &Target| target.aim.is_some() || target.fault.class == MEMBERSHIP;
        !self.targets.is_empty() && (self.setting.has_roles() || self.targets.iter().any(is_special))
    }

    /// Draws a scene for one role, and perhaps a fault of another role at the same time. Returns its end.
    pub(super) fn draw_scene_in_roles(&mut self, swarm: &Swarm, window: &SceneWindow<'_>) -> u64 {
        if let Some(end_us) = self.maybe_draw_connection_scene(window) {
            return end_us;
        }

        let (first_role, times) = self.for_target(swarm, window, None, |builder, window| {
            (builder.role_name(), builder.draw_scene(swarm, window))
        });

        if let Some(time) = times.second_role {
            // A scene can name the leader of only one role, so the second role gets its own, 1 us later.
            let window = SceneWindow {
                time: window.time.start + 1..window.time.end,
                requested: None,
                revisit: None,
                ..window.clone()
            };
            self.for_target(swarm, &window, Some(&first_role), |builder, window| {
                builder.add_second_fault(swarm, window, time)
            });
        }
        times.end_us
    }

    /// Adds one fault for the current role during `time`, mostly at its leader.
    fn add_second_fault(&mut self, swarm: &Swarm, window: &SceneWindow<'_>, time: Range<u64>) {
        // Choose among the secondary faults, except changes of members.
        let widened = Swarm { faults: self.secondary_faults(swarm, time.start), ..swarm.clone() };
        let mut faults = self.main_faults(&widened, window);
        faults.retain(|fault| fault.class != MEMBERSHIP);
        if faults.is_empty() {
            return;
        }

        let fault = self.weighted_fault(&faults);
        let spec = plain_spec(fault, if self.rng.one_in(4) { AxisValue::Follower } else { AxisValue::Leader });
        if let Some(participants) = self.draw_participants(window, &spec) {
            self.add_main_fault(&SceneContext { swarm, window, spec, participants, time });
        }
    }

    /// The name of the role for which a scene is being drawn.
    pub(super) fn role_name(&self) -> String {
        self.setting.features.roles.first().map(|role| role.name.clone()).unwrap_or_default()
    }

    /// Chooses a role other than `spared`, and runs `draw` with only that role's nodes and faults. The window that
    /// `draw` gets has the requested fault without its aim: `kill` for `kill:db`.
    pub(super) fn for_target<T>(
        &mut self,
        swarm: &Swarm,
        window: &SceneWindow<'_>,
        spared: Option<&str>,
        draw: impl FnOnce(&mut Self, &SceneWindow<'_>) -> T,
    ) -> T {
        if !self.needs_roles() {
            return draw(self, window);
        }

        let main = self.main_target(swarm, window, spared);
        let (aims, linked) = self.draw_aims(&main, window.requested.is_some());
        let window = SceneWindow { requested: window.requested.map(|name| Aim::split(name).0), ..window.clone() };

        // Allow only this role's faults. Link faults may still reach the `linked` nodes of other roles.
        let faults = self.faults.iter().copied().filter(|fault| aims.contains_key(fault.name)).collect();
        let all_faults = std::mem::replace(&mut self.faults, faults);
        let first = self.plan.faults.len();
        self.linked = Some(linked);
        let drawn = self.as_role(main.role, |builder| draw(builder, &window));

        // Give the new faults their aims, and restore the builder.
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

        // Narrow the builder to the role.
        let system = self.setting;
        let role = &self.roles[at];
        let mut role_actions = selection::actions(role, self.options);
        role_actions.retain(|action| self.actions.contains(action));
        let all_actions = std::mem::replace(&mut self.actions, role_actions);
        self.setting = role;
        self.plan.nodes = role.nodes.clone();
        self.victims = std::mem::take(&mut self.role_victims[at]);

        let first_new = self.plan.faults.len();
        let drawn = draw(self);

        // Widen it to the whole system again.
        self.role_victims[at] = std::mem::take(&mut self.victims);
        self.victims = Victims::of_all(&self.role_victims);
        self.setting = system;
        self.plan.nodes = system.nodes.clone();
        self.actions = all_actions;

        // Aim the new faults at the role. `for_target` may narrow that to a process or a peer role.
        let aim = if system.has_roles() { role.features.roles.first().map(|role| Aim::at(&role.name)) } else { None };
        for fault in &mut self.plan.faults[first_new..] {
            fault.on.clone_from(&aim);
        }
        drawn
    }

    /// Redirects the requests for nodes that have no adapter to nodes that have one.
    pub(in crate::draw) fn send_to_adapters(&mut self) {
        let serving = self.setting.serving_nodes();
        for operation in self.plan.operations.iter_mut().filter(|operation| !serving.contains(&operation.node)) {
            operation.node.clone_from(&serving[(operation.number % serving.len() as u64) as usize]);
        }
    }

    /// A target that decides the role of a scene.
    fn main_target(&mut self, swarm: &Swarm, window: &SceneWindow<'_>, spared: Option<&str>) -> Target {
        let roles = &self.setting.features.roles;
        let is_replicated =
            |target: &Target| roles[target.role].nodes.len() > 1 && !roles[target.role].processes.is_empty();

        // A fault that the user requested goes to a role with replicas, if it can. A target's `name` is the name that
        // requested it, such as `kill:db`.
        let mut requested = self.targets.clone();
        requested.retain(|target| Some(&*target.name) == window.requested);
        self.keep_one_side(&mut requested);
        if let Some(first) = requested.first() {
            // No role of clients is more important than another.
            if self.setting.has_tested_clients() && !roles[first.role].is_server() {
                return self.rng.any_of(&requested);
            }
            return requested.iter().find(|target| is_replicated(target)).unwrap_or(first).clone();
        }

        let mut targets = self.targets.clone();
        targets.retain(|target| Some(&*roles[target.role].name) != spared);
        if targets.iter().any(|target| window.revisits(&roles[target.role])) {
            targets.retain(|target| window.revisits(&roles[target.role]));
        }

        // Draw the fault, preferably from the swarm, and then one of the roles that can have it.
        let offered = targets::faults_of(targets.iter());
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
        targets.swap_remove(self.rng.by_odds(&odds).expect("the fault has a target"))
    }

    /// The aim of each fault that the scene may have, and the nodes at the other end of its links.
    fn draw_aims(&mut self, main: &Target, is_requested: bool) -> (BTreeMap<&'static str, Option<Aim>>, Vec<String>) {
        // Where a fault has several targets, the first counts: the main one, or else a random one.
        let mut targets: Vec<Target> = self.targets.iter().filter(|target| target.role == main.role).cloned().collect();
        targets.shuffle(&mut self.rng);
        targets.sort_by_key(|target| target.name != main.name);

        // All link faults of a scene are on the same links.
        let of_links = targets.iter().find(|target| target.fault.is_of_links()).and_then(|target| target.aim.clone());
        targets.retain(|target| !target.fault.is_of_links() || target.aim.is_none() || target.aim == of_links);
        let (link_aim, linked) = self.draw_linked(main.role, of_links, is_requested);

        // If crashed nodes restart, some scenes hit only one process of their nodes.
        let role = &self.roles[main.role].features.roles[0];
        let has_own_processes = !role.processes.is_empty() && !role.is_of_suite;
        let hits_process =
            self.setting.has_roles() && has_own_processes && self.setting.nodes_restart() && self.rng.one_in(3);
        let process =
            hits_process.then(|| Aim { process: Some(self.rng.any_of(&role.processes)), ..Aim::at(&role.name) });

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
        let talking =
            Vec::from_iter(reachable.iter().copied().filter(|other| self.setting.roles_communicate(role, other)));
        let nodes_of = |is_wanted: &dyn Fn(&RoleSetting) -> bool| {
            let wanted = reachable.iter().filter(|other| is_wanted(other));
            Vec::from_iter(wanted.flat_map(|other| other.nodes.clone()))
        };
        let is_inner = |other: &RoleSetting| other.is_server() || other.name == role.name;
        let has_inner_links = talking.iter().any(|other| is_inner(other));

        // Of six scenes, two use the links to one role, one those to all nodes, and three those to all servers.
        match self.rng.random_range(0..6) {
            0..=1 if !is_requested && self.setting.has_roles() && !talking.is_empty() => {
                // Roles mostly talk with the main one.
                let main = talking.iter().find(|other| at > 0 && other.name == roles[0].name && other.is_server());
                let peer = match main {
                    Some(main) if !self.rng.one_in(4) => *main,
                    _ => self.rng.any_of(&talking),
                };
                let between = Aim { peer: Some(peer.name.clone()), ..Aim::at(&role.name) };
                (aim.or(Some(between)), peer.nodes.clone())
            }
            roll if roll == 2 || !has_inner_links => (aim, nodes_of(&|_| true)),
            _ => (aim, nodes_of(&is_inner)),
        }
    }
}

impl SceneWindow<'_> {
    /// Whether a search wants this scene to return to `role`: to a behaviour of one of its nodes, or else to one of its
    /// earlier scenes.
    fn revisits(&self, role: &RoleSetting) -> bool {
        let Some(revisit) = self.revisit else { return false };
        match &revisit.spot {
            Some(spot) => role.nodes.contains(&spot.node),
            None => revisit.scene.as_ref().is_some_and(|scene| scene.role == role.name),
        }
    }
}
