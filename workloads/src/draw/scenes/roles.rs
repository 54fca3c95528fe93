//! Draws scenes in a cluster with several roles, such as `db` and `dcs`. The first role is the one under test.
//!
//! The code that draws a scene treats all nodes alike. So for each scene, `in_chosen_role` picks one role, and
//! narrows the builder until the scene is drawn: it then has only that role's nodes, actions, victims and kinds of
//! fault. Only a link fault can involve another role, whose nodes are at the far end of its links (`link_peers`).
//!
//! Afterwards each new fault gets its [`Aim`], which tells the run that it is meant for that role.

use std::collections::BTreeMap;
use std::ops::Range;

use rand::seq::SliceRandom;

use super::grammar::SceneChoice;
use super::swarm::Swarm;
use super::{SceneContext, SceneWindow, plain_spec};
use crate::draw::PlanBuilder;
use crate::draw::requested::selection;
use crate::draw::requested::targets::{self, AllowedFault};
use crate::draw::victims::Victims;
use crate::faults::{MEMBERSHIP, name_of};
use crate::plan::Aim;
use crate::setting::{Action, RoleSetting, Setting};

/// The weight of a role of replicated servers, when a scene's role is drawn. Any other role has the weight 1.
const REPLICATED_WEIGHT: u32 = 4;

/// The part of the system that the builder draws for: one role, or all of them.
struct Scope<'a> {
    setting: &'a Setting,
    actions: Vec<Action>,
    victims: Victims,
}

/// What the faults of one scene are aimed at.
struct SceneAims {
    /// The kinds of fault that the scene may have, by name. `None` aims a fault at the scene's role as a whole.
    by_fault: BTreeMap<&'static str, Option<Aim>>,
    /// The nodes at the far end of the links that the scene may disturb.
    link_peers: Vec<String>,
}

impl<'a> PlanBuilder<'a> {
    /// Whether the plan's faults depend on roles, which only scenes support.
    pub(in crate::draw) fn needs_roles(&self) -> bool {
        let depends_on_role = |allowed: &AllowedFault| allowed.aim.is_some() || allowed.fault.class == MEMBERSHIP;
        !self.allowed_faults.is_empty() && (self.setting.has_roles() || self.allowed_faults.iter().any(depends_on_role))
    }

    /// Draws a scene for one role, and perhaps a fault of another role at the same time. Returns its end.
    pub(super) fn draw_scene_in_roles(&mut self, swarm: &Swarm, window: &SceneWindow<'_>) -> u64 {
        if let Some(end_us) = self.maybe_draw_connection_scene(window) {
            return end_us;
        }

        let (scene_role, times) = self.in_chosen_role(swarm, window, None, |builder, window| {
            (builder.role_name(), builder.draw_scene(swarm, window))
        });

        if let Some(time) = &times.backlog {
            self.pause_workers(time);
        }
        if let Some(time) = times.second_role {
            // A plan's `Scene` entry looks up the leader of only one role, so the second role gets its own, 1 us later.
            let window = SceneWindow {
                time: window.time.start + 1..window.time.end,
                requested: None,
                revisit: None,
                ..window.clone()
            };
            self.in_chosen_role(swarm, &window, Some(&scene_role), |builder, window| {
                builder.add_second_fault(swarm, window, time)
            });
        }
        times.end_us
    }

    /// Adds one fault for the current role during `time`, mostly at its leader.
    fn add_second_fault(&mut self, swarm: &Swarm, window: &SceneWindow<'_>, time: Range<u64>) {
        // Any fault that may accompany a main fault will do, except a membership change.
        let with_secondary = Swarm { faults: self.secondary_faults(swarm, time.start), ..swarm.clone() };
        let mut faults = self.main_fault_candidates(&with_secondary, window);
        faults.retain(|fault| fault.class != MEMBERSHIP);
        if faults.is_empty() {
            return;
        }

        let fault = self.weighted_fault(&faults);
        let spec = plain_spec(fault, if self.rng.one_in(4) { SceneChoice::Follower } else { SceneChoice::Leader });
        if let Some(participants) = self.draw_participants(window, &spec) {
            self.add_main_fault(&SceneContext { swarm, window, spec, participants, time });
        }
    }

    /// The name of the role for which a scene is being drawn.
    pub(super) fn role_name(&self) -> String {
        self.setting.roles.first().map(|role| role.name.clone()).unwrap_or_default()
    }

    /// Chooses a role other than `excluded_role`, and runs `draw` with only that role's nodes and faults. In the window
    /// that `draw` gets, the requested fault has lost its aim: `kill:db` becomes `kill`.
    pub(super) fn in_chosen_role<T>(
        &mut self,
        swarm: &Swarm,
        window: &SceneWindow<'_>,
        excluded_role: Option<&str>,
        draw: impl FnOnce(&mut Self, &SceneWindow<'_>) -> T,
    ) -> T {
        if !self.needs_roles() {
            return draw(self, window);
        }

        let chosen = self.choose_fault_and_role(swarm, window, excluded_role);
        let aims = self.draw_aims(&chosen, window.requested.is_some());
        let window = SceneWindow { requested: window.requested.map(|name| Aim::split(name).0), ..window.clone() };
        let first_new_fault = self.plan.faults.len();

        // Offer only this role's kinds of fault while the scene is drawn.
        let role_kinds =
            self.fault_kinds.iter().copied().filter(|fault| aims.by_fault.contains_key(fault.name)).collect();
        let all_kinds = std::mem::replace(&mut self.fault_kinds, role_kinds);
        self.link_peers = Some(aims.link_peers);
        let result = self.as_role(chosen.role, |builder| draw(builder, &window));
        self.fault_kinds = all_kinds;
        self.link_peers = None;

        // The new faults are aimed at the whole role so far. Narrow some to one process, or to the links with one role.
        for fault in &mut self.plan.faults[first_new_fault..] {
            if let Some(Some(aim)) = aims.by_fault.get(name_of(&fault.fault)) {
                fault.on = Some(aim.clone());
            }
        }
        result
    }

    /// Runs `draw` as if the role with this index were the whole system, and aims the faults that it adds at that role.
    pub(super) fn as_role<T>(&mut self, role_index: usize, draw: impl FnOnce(&mut Self) -> T) -> T {
        if !self.needs_roles() {
            return draw(self);
        }

        let setting = &self.roles[role_index];
        let mut actions = selection::actions(setting, self.options);
        actions.retain(|action| self.actions.contains(action));
        let victims = std::mem::take(&mut self.role_victims[role_index]);
        let first_new_fault = self.plan.faults.len();

        let system_scope = self.replace_scope(Scope { setting, actions, victims });
        let result = draw(self);
        let role_scope = self.replace_scope(system_scope);

        // The model limits the victims of each role separately, so keep this role's for its next scene.
        self.role_victims[role_index] = role_scope.victims;
        self.victims = Victims::of_all(&self.role_victims);

        let role = if self.setting.has_roles() { setting.roles.first() } else { None };
        for fault in &mut self.plan.faults[first_new_fault..] {
            fault.on = role.map(|role| Aim::at(&role.name));
        }
        result
    }

    /// Makes the builder draw for `scope` from now on. Returns the previous scope.
    fn replace_scope(&mut self, scope: Scope<'a>) -> Scope<'a> {
        self.plan.nodes.clone_from(&scope.setting.nodes);
        Scope {
            setting: std::mem::replace(&mut self.setting, scope.setting),
            actions: std::mem::replace(&mut self.actions, scope.actions),
            victims: std::mem::replace(&mut self.victims, scope.victims),
        }
    }

    /// Draws one of the allowed faults. Its role becomes the role of the scene.
    fn choose_fault_and_role(
        &mut self,
        swarm: &Swarm,
        window: &SceneWindow<'_>,
        excluded_role: Option<&str>,
    ) -> AllowedFault {
        if let Some(requested) = self.choose_requested_fault(window) {
            return requested;
        }

        // Leave out the excluded role. If a search wants to return to a role, leave out all others.
        let roles = &self.setting.roles;
        let mut candidates = self.allowed_faults.clone();
        candidates.retain(|allowed| Some(&*roles[allowed.role].name) != excluded_role);
        if candidates.iter().any(|allowed| window.revisits(&roles[allowed.role])) {
            candidates.retain(|allowed| window.revisits(&roles[allowed.role]));
        }

        // Draw the kind of fault, from the swarm if possible.
        let kinds = targets::distinct_kinds(candidates.iter());
        let in_swarm: Vec<_> = kinds.iter().copied().filter(|fault| swarm.includes(fault)).collect();
        let fault = self.draw_main_fault_kind(if in_swarm.is_empty() { &kinds } else { &in_swarm });

        // Draw one of the roles that can have it.
        candidates.retain(|allowed| allowed.fault.name == fault.name);
        self.keep_servers_or_clients(&mut candidates);
        let mut odds = Vec::new();
        for (index, allowed) in candidates.iter().enumerate() {
            odds.push((index, role_weight(allowed, &roles[allowed.role])));
        }
        candidates.swap_remove(self.rng.by_odds(&odds).expect("the fault has a target"))
    }

    /// Chooses the role for the fault that the user requested in this window. `None` if there is no such fault.
    fn choose_requested_fault(&mut self, window: &SceneWindow<'_>) -> Option<AllowedFault> {
        let roles = &self.setting.roles;
        let mut candidates = self.allowed_faults.clone();
        candidates.retain(|allowed| Some(&*allowed.name) == window.requested);
        self.keep_servers_or_clients(&mut candidates);
        let first = candidates.first()?;

        // All roles of clients are equally likely. Among servers, a role with replicas is preferred.
        if self.setting.has_tested_clients() && !roles[first.role].is_server() {
            return Some(self.rng.any_of(&candidates));
        }
        Some(candidates.iter().find(|allowed| has_replicas(&roles[allowed.role])).unwrap_or(first).clone())
    }

    /// Draws an aim for each kind of fault that the role of `chosen` may have.
    fn draw_aims(&mut self, chosen: &AllowedFault, is_requested: bool) -> SceneAims {
        // The user may allow one kind with several aims, as in `kill:db,kill:db.patroni`. The first in this list wins:
        // the chosen one, or else a random one.
        let mut candidates: Vec<AllowedFault> =
            self.allowed_faults.iter().filter(|allowed| allowed.role == chosen.role).cloned().collect();
        candidates.shuffle(&mut self.rng);
        candidates.sort_by_key(|allowed| allowed.name != chosen.name);

        // All link faults of a scene use the same links, so drop those that the user aimed at other links.
        let first_link_fault = candidates.iter().find(|allowed| allowed.fault.is_link_fault());
        let users_link_aim = first_link_fault.and_then(|allowed| allowed.aim.clone());
        candidates
            .retain(|allowed| !allowed.fault.is_link_fault() || allowed.aim.is_none() || allowed.aim == users_link_aim);
        let (link_aim, link_peers) = self.draw_link_peers(chosen.role, users_link_aim, is_requested);

        // If crashed nodes restart, some scenes hit only one process of their nodes.
        let role = &self.roles[chosen.role].roles[0];
        let has_own_processes = !role.processes.is_empty() && !role.is_of_suite;
        let hits_process =
            self.setting.has_roles() && has_own_processes && self.setting.nodes_restart() && self.rng.one_in(3);
        let process_aim =
            hits_process.then(|| Aim { process: Some(self.rng.any_of(&role.processes)), ..Aim::at(&role.name) });

        let mut by_fault = BTreeMap::new();
        for AllowedFault { fault, aim, .. } in candidates {
            by_fault.entry(fault.name).or_insert_with(|| match aim {
                _ if fault.is_link_fault() => link_aim.clone(),
                None if fault.can_hit_process() => process_aim.clone(),
                aim => aim,
            });
        }
        SceneAims { by_fault, link_peers }
    }

    /// Chooses the links that a scene of this role may disturb. Returns the aim for its link faults, and the nodes at
    /// the far end of the links.
    ///
    /// Unless `aim` names a peer role, the far ends are usually all servers. Clients then still reach an isolated node,
    /// and see what it does alone.
    fn draw_link_peers(
        &mut self,
        role_index: usize,
        aim: Option<Aim>,
        is_requested: bool,
    ) -> (Option<Aim>, Vec<String>) {
        let roles = &self.setting.roles;
        if let Some(peer) = aim.as_ref().and_then(|aim| roles.iter().find(|role| Some(&role.name) == aim.peer.as_ref()))
        {
            return (aim, peer.nodes.clone());
        }

        // A role has links to all `reachable` roles, but exchanges messages only with its `partners`.
        let role = &roles[role_index];
        let reachable = self.setting.reachable_from(role);
        let partners =
            Vec::from_iter(reachable.iter().copied().filter(|other| self.setting.roles_communicate(role, other)));
        let nodes_of = |is_wanted: &dyn Fn(&RoleSetting) -> bool| {
            let wanted = reachable.iter().filter(|other| is_wanted(other));
            Vec::from_iter(wanted.flat_map(|other| other.nodes.clone()))
        };
        let is_server_or_own = |other: &RoleSetting| other.is_server() || other.name == role.name;
        let talks_to_server_or_own = partners.iter().any(|other| is_server_or_own(other));

        // Of six scenes, two use the links to one role, one those to all nodes, and three those to all servers.
        match self.rng.random_range(0..6) {
            0..=1 if !is_requested && self.setting.has_roles() && !partners.is_empty() => {
                // Other roles mostly talk to the first one, so it is the usual peer.
                let first_role =
                    partners.iter().find(|other| role_index > 0 && other.name == roles[0].name && other.is_server());
                let peer = match first_role {
                    Some(first_role) if !self.rng.one_in(4) => *first_role,
                    _ => self.rng.any_of(&partners),
                };
                let between = Aim { peer: Some(peer.name.clone()), ..Aim::at(&role.name) };
                (aim.or(Some(between)), peer.nodes.clone())
            }
            roll if roll == 2 || !talks_to_server_or_own => (aim, nodes_of(&|_| true)),
            _ => (aim, nodes_of(&is_server_or_own)),
        }
    }
}

fn has_replicas(role: &RoleSetting) -> bool {
    role.nodes.len() > 1 && !role.processes.is_empty()
}

/// The weight of `role` among the roles that can have a fault. A role that the user named counts as replicated, and the
/// first role gets a small bonus.
fn role_weight(allowed: &AllowedFault, role: &RoleSetting) -> u32 {
    let is_named = allowed.aim.is_some();
    if !is_named && !role.is_server() {
        return 1;
    }

    let weight = if is_named || has_replicas(role) { REPLICATED_WEIGHT } else { 1 };
    if allowed.role == 0 { weight + 1 } else { weight }
}

impl SceneWindow<'_> {
    /// Whether a search wants this scene to return to `role`: to a behaviour of one of its nodes, or else to one of its
    /// earlier scenes.
    fn revisits(&self, role: &RoleSetting) -> bool {
        let Some(revisit) = self.revisit else { return false };
        match revisit.behaviour() {
            Some(behaviour) => role.nodes.contains(&behaviour.node),
            None => revisit.scene.as_ref().is_some_and(|scene| scene.role == role.name),
        }
    }
}
