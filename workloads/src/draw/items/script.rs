//! The building blocks from which an item's plan is written, in order of time.
//!
//! Plans don't guess how long the system takes. Instead they have scenes, at which the run waits for a condition and
//! may heal faults.
//!
//! The caller creates a [`Script`], calls `begin_episode` and then these building blocks for each item, and takes the
//! plan from `finish`. Nothing runs here: "waits" and "crashes" mean that such an entry is added to the plan.

mod requests;

use super::ItemPlanner;
use super::situations::Situation;
use crate::chance::mix;
use crate::draw::PlanBuilder;
use crate::draw::links::{links_between, partition_of};
use crate::draw::requested::selection;
use crate::draw::requested::targets::AllowedFault;
use crate::generator::Generator;
use crate::plan::{Aim, Ask, Condition, Direction, Disk, Kind, PartitionMode, Plan, Scene, When};
use crate::setting::RoleSetting;

/// The least time between two scenes, us.
const TICK_US: u64 = 1_000;
/// The longest wait for an election or for a node to catch up, in percent of the patience.
pub(super) const ELECTION: u64 = 800;
/// The time after which the others have given up on a node, in percent of the patience.
pub(super) const FAILURE_DETECTED: u64 = 300;

/// The types of request that [`Script::send`] sends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestMix {
    /// The workload's mix, except that the first request for each key is a write.
    Usual,
    WritesOnly,
}

/// A fault that isolates some nodes from the others.
pub(super) struct Isolation {
    pub fault_id: u32,
    pub nodes: Vec<String>,
}

/// Writes the plan of some items. Its builder has the setting of the victim's role, whose first node stands for the
/// leader.
pub(super) struct Script<'a> {
    pub planner: &'a ItemPlanner,
    pub situation: &'a Situation,
    pub builder: PlanBuilder<'a>,
    /// The node at which the item's fault is aimed.
    pub victim: String,
    /// The time of the next entry, us.
    pub now_us: u64,
    /// The faults in force that isolate nodes.
    pub isolations: Vec<Isolation>,
    /// How often the item has been tried before.
    pub round: u32,
    /// The indices of the scenes that wait for service in the checks after the item's fault.
    pub ending: Vec<usize>,
    /// For a fault at the victim's n-th I/O call: whether counting begins at its start, rather than with its situation.
    pub counts_from_start: bool,
    /// How many episodes came before the present one.
    pub episode: usize,
    /// The first key of the present episode.
    first_key: u64,
    /// The index of the present episode's first operation.
    first_operation: usize,
    /// The first key that no request has used.
    next_key: u64,
}

impl<'a> Script<'a> {
    pub(super) fn new(planner: &'a ItemPlanner, situation: &'a Situation, round: u32, seed: u64) -> Self {
        let ItemPlanner { setting, roles, options, workload, .. } = planner;
        let allowed_faults =
            planner.allowed_faults.iter().filter(|allowed| allowed.role == situation.role).cloned().collect();
        let mut builder = PlanBuilder::new((setting, roles), options, workload, allowed_faults, seed);
        builder.add_base_latency();
        // Raise the plan's limit on concurrent requests.
        builder.allow_open_requests();

        // Until `finish`, the builder sees only the victim's role.
        let role = &roles[situation.role];
        builder.setting = role;
        builder.plan.nodes = role.nodes.clone();
        builder.actions = selection::actions(role, options);

        let victim = situation.victim(&role.nodes);
        Self {
            planner,
            situation,
            builder,
            victim,
            now_us: 0,
            isolations: Vec::new(),
            round,
            ending: Vec::new(),
            counts_from_start: false,
            episode: 0,
            first_key: 0,
            first_operation: 0,
            next_key: 0,
        }
    }

    /// A script that only answers what is possible in a situation. It writes no plan, so it needs no round or seed.
    pub(crate) fn for_queries(planner: &'a ItemPlanner, situation: &'a Situation) -> Self {
        Self::new(planner, situation, 0, 0)
    }

    /// Begins the episode with this number. It has the same requests wherever it stands, apart from their keys.
    pub(crate) fn begin_episode(&mut self, situation: &'a Situation, number: usize) {
        self.situation = situation;
        self.victim = situation.victim(self.nodes());
        self.episode = number;
        self.first_key = self.next_key;
        self.first_operation = self.builder.plan.operations.len();
        // Reseed from the round alone, so that neither the plan's seed nor earlier episodes affect the requests.
        self.builder.rng = Generator::new(mix(0, &[self.round.into()]));
    }

    /// The first of these faults that the user allows for this role, without an aim if possible.
    pub(crate) fn first_allowed(&self, names: &[&str]) -> Option<AllowedFault> {
        names.iter().find_map(|name| {
            let allowed_faults = self.builder.allowed_faults.iter().filter(|allowed| allowed.fault.name == *name);
            allowed_faults.min_by_key(|allowed| allowed.aim.is_some()).cloned()
        })
    }

    /// The fault that permits a plain crash with a restart.
    pub(crate) fn allowed_crash(&self) -> Option<AllowedFault> {
        if self.builder.setting.nodes_restart() { self.first_allowed(&["kill", "restart"]) } else { None }
    }

    /// The fault that permits a crash at an I/O call. A kill may come at any moment, so it does too, unless it is aimed
    /// at a single process.
    pub(crate) fn allowed_crash_at_call(&self) -> Option<AllowedFault> {
        let is_of_node = |allowed: &AllowedFault| allowed.aim.as_ref().is_none_or(|aim| aim.process.is_none());
        self.first_allowed(&["crash-at-io"]).or_else(|| self.allowed_crash().filter(is_of_node))
    }

    pub(crate) fn allowed_power_failure(&self) -> Option<AllowedFault> {
        self.first_allowed(&["power-failure", "lose-unsynced"])
    }

    /// The fault that isolates a node from its peers.
    pub(crate) fn allowed_isolation(&self) -> Option<AllowedFault> {
        // A partition is of no use if it is limited to the links with another role.
        if let Some(partition) = self.first_allowed(&["partition"])
            && partition.aim.as_ref().is_none_or(|aim| aim.peer.as_ref().is_none_or(|peer| *peer == aim.role))
        {
            return Some(partition);
        }

        let may_kill_any = self.builder.setting.nodes_restart() && !self.builder.limits_crashes();
        self.first_allowed(if may_kill_any { &["pause", "kill"] } else { &["pause"] })
    }

    pub(super) fn nodes(&self) -> &'a [String] {
        &self.planner.roles[self.situation.role].nodes
    }

    /// The nodes that are not isolated.
    pub(crate) fn connected_nodes(&self) -> Vec<String> {
        let is_connected = |node: &&String| self.isolations.iter().all(|isolation| !isolation.nodes.contains(node));
        self.nodes().iter().filter(is_connected).cloned().collect()
    }

    /// The nodes that are not isolated, except the victim.
    pub(crate) fn connected_peers(&self) -> Vec<String> {
        self.connected_nodes().into_iter().filter(|node| *node != self.victim).collect()
    }

    /// The nodes from which `near` is cut off: those of the peer role in the user's aim, or else its own peers and all
    /// servers. Clients keep their links to a server if possible, so that they see what it does alone.
    pub(crate) fn far_ends(&self, allowed: &AllowedFault, near: &[String]) -> Vec<String> {
        let system = &self.planner.setting;
        let own_role = &system.roles[self.situation.role];
        let nodes_of = |roles: &[&RoleSetting]| {
            Vec::from_iter(roles.iter().flat_map(|role| &role.nodes).filter(|node| !near.contains(node)).cloned())
        };
        if let Some(peer) = allowed.aim.as_ref().and_then(|aim| system.role(aim.peer.as_ref()?).ok()) {
            return nodes_of(&[peer]);
        }

        let reachable = system.reachable_from(own_role);
        let servers_and_own =
            Vec::from_iter(reachable.iter().copied().filter(|role| role.is_server() || role.name == own_role.name));
        let partners =
            Vec::from_iter(servers_and_own.iter().copied().filter(|role| system.roles_communicate(own_role, role)));
        nodes_of(if nodes_of(&partners).is_empty() { &reachable } else { &servers_and_own })
    }

    /// A cut around these nodes.
    pub(super) fn partition(
        &self,
        allowed: &AllowedFault,
        near: &[String],
        direction: Direction,
        mode: PartitionMode,
    ) -> Kind {
        let far = self.far_ends(allowed, near);
        // If the system assumes reliable links, the cut holds messages instead of losing them. It has no label.
        let mode = if self.builder.may_drop_frames() { mode } else { PartitionMode::Hold };
        partition_of(mode, near.iter().flat_map(|node| links_between(node, &far, direction)).collect())
    }

    pub(super) fn now(&self) -> When {
        When::AtUs(self.now_us)
    }

    /// Adds a fault without a duration, which lasts until it is healed. Returns its id.
    pub(super) fn add_fault(&mut self, when: When, aim: Option<Aim>, kind: Kind) -> u32 {
        let id = self.builder.add_fault(when, None, kind);
        // The default aim is the victim's role, the only one in the builder's setting.
        let role = if self.planner.setting.has_roles() { self.builder.setting.roles.first() } else { None };
        self.builder.plan.faults.last_mut().expect("it was just added").on =
            aim.or(role.map(|role| Aim::at(&role.name)));
        id
    }

    /// Isolates `nodes` by a partition, pauses or kills.
    pub(super) fn isolate(&mut self, nodes: &[String], mode: PartitionMode) {
        let Some(allowed) = self.allowed_isolation() else { return };

        // One partition isolates all of them, but each needs its own pause or kill.
        let is_partition = allowed.fault.is_link_fault();
        for group in nodes.chunks(if is_partition { nodes.len().max(1) } else { 1 }) {
            let kind = match allowed.fault.name {
                "partition" => self.partition(&allowed, group, Direction::Both, mode),
                "pause" => Kind::Pause { node: group[0].clone() },
                _ => Kind::Kill { node: group[0].clone() },
            };
            let id = self.add_fault(self.now(), allowed.aim.clone(), kind);
            self.isolations.push(Isolation { fault_id: id, nodes: group.to_vec() });
        }
    }

    /// Isolates just these nodes, and lets all others come back.
    pub(crate) fn isolate_only(&mut self, nodes: &[String]) {
        let (remaining, healed): (Vec<_>, Vec<_>) = std::mem::take(&mut self.isolations)
            .into_iter()
            .partition(|isolation| isolation.nodes.iter().all(|node| nodes.contains(node)));
        self.isolations = remaining;

        // After a reset, no old packets arrive, and no connection waits for its next retransmission.
        self.isolate(
            &Vec::from_iter(self.connected_nodes().into_iter().filter(|node| nodes.contains(node))),
            PartitionMode::Reset,
        );
        for isolation in healed {
            self.heal(isolation.fault_id);
        }
    }

    /// Crashes a node in the mildest way that is allowed, and starts it again at once.
    pub(super) fn restart(&mut self, node: &str) {
        if !self.builder.setting.nodes_restart() {
            return;
        }
        let Some(allowed) = self.allowed_crash().or_else(|| self.allowed_power_failure()) else { return };

        // A power failure that keeps all unsynced data can stand in for a kill.
        let node = node.to_owned();
        let kind = match allowed.fault.name {
            "kill" => Kind::Kill { node },
            "restart" => Kind::Restart { node },
            "power-failure" => Kind::PowerFailure { nodes: vec![node], keep_ppm: 1_000_000, wait_us: 0 },
            _ => Kind::LoseUnsynced { node, keep_ppm: 1_000_000, wait_us: 0, new_file: false },
        };
        // A crash that does not restart its node by itself needs a length.
        let for_us = kind.leaves_down().then_some(TICK_US / 2);
        self.add_fault(self.now(), allowed.aim, kind);
        self.builder.plan.faults.last_mut().expect("it was just added").for_us = for_us;
    }

    /// Runs an action on a node.
    pub(crate) fn add_action(&mut self, name: &str, node: &str) -> u32 {
        self.add_fault(self.now(), None, Kind::Action { name: name.to_owned(), node: node.to_owned(), peer: None })
    }

    /// Ends a fault.
    pub(super) fn heal(&mut self, id: u32) {
        // Only a scene can heal a fault. A new one is needed if there is none at this time, or the fault is just due.
        let plan = &self.builder.plan;
        let has_just_begun =
            plan.faults.iter().any(|fault| fault.id == id && fault.when.earliest_us() == Some(self.now_us));
        if has_just_begun || plan.scenes.last().is_none_or(|scene| scene.at_us < self.now_us) {
            self.wait_for(Vec::new(), 0);
        }
        self.builder.plan.scenes.last_mut().expect("one has begun").heals.push(id);
    }

    /// The time that the model gives the system to recover.
    pub(super) fn settle_us(&self) -> u64 {
        self.builder.setting.recovery_us()
    }

    /// Waits until the whole system works, for at most `settle_us`.
    pub(crate) fn wait_until_it_works(&mut self) {
        self.wait_for_service(None);
    }

    /// Waits until the whole system works. The first node's name then stands for whichever node leads.
    pub(crate) fn wait_and_look_up_leader(&mut self) {
        let leader = if self.builder.setting.leader { self.nodes().first().cloned() } else { None };
        self.wait_for_service(leader);
    }

    fn wait_for_service(&mut self, leader: Option<String>) {
        if self.now_us > 0 {
            self.now_us += TICK_US;
        }
        self.builder.plan.scenes.push(Scene::new(self.now_us, self.settle_us(), leader));
    }

    /// Waits until one of the conditions holds, for at most `wait_us`. Without conditions, it waits for the whole time.
    pub(super) fn wait_for(&mut self, until: Vec<Condition>, wait_us: u64) {
        self.now_us += TICK_US;
        self.builder.plan.scenes.push(Scene { until: Some(until), ..Scene::new(self.now_us, wait_us, None) });
    }

    /// Waits until `condition` holds or `or_fault` has struck, for as long as that may take on a healthy system.
    pub(super) fn wait(&mut self, condition: Condition, or_fault: Option<u32>) {
        // `Served`: one of the nodes has acknowledged another write. `Answered`: all requests to them have ended.
        // `Ready`: no node is starting. `Tested`: each of the user's tests has ended once.
        let election_us = self.builder.percent_of_patience(ELECTION).max(1_000_000).min(self.settle_us());
        let (condition, wait_us) = match condition {
            // If tests make the load, nothing shows which node serves them, so the wait has a fixed length.
            Condition::Served(_) if self.builder.has_no_requests() => {
                (None, self.builder.percent_of_patience(FAILURE_DETECTED))
            }
            Condition::Answered(_) if self.builder.has_no_requests() => (None, self.builder.percent_of_patience(30)),
            Condition::Served(nodes) => (Some(Condition::Served(self.serving_among(&nodes))), election_us),
            Condition::Answered(nodes) => (Some(Condition::Answered(self.serving_among(&nodes))), election_us),
            Condition::Ready if !self.isolations.is_empty() => (Some(condition), election_us),
            _ => (Some(condition), self.settle_us()),
        };
        self.wait_for(condition.into_iter().chain(or_fault.map(Condition::Fault)).collect(), wait_us);
    }

    /// Those of `nodes` that serve clients or, if none does, all nodes that do.
    pub(crate) fn serving_among(&self, nodes: &[String]) -> Vec<String> {
        let serving = self.planner.setting.serving_nodes();
        let own_serving = Vec::from_iter(nodes.iter().filter(|node| serving.contains(node)).cloned());
        if own_serving.is_empty() { serving } else { own_serving }
    }

    /// Completes the plan.
    pub(super) fn finish(self) -> Plan {
        let Self { mut builder, planner, now_us, .. } = self;
        builder.setting = &planner.setting;
        builder.plan.length_us = now_us + TICK_US;
        // All requests so far count as the steady load.
        builder.steady_count = builder.request_count;
        // A scene without `until` waits for the whole system to work.
        let begin_us = builder.plan.scenes.iter().find(|scene| scene.until.is_none()).map_or(0, |scene| scene.at_us);

        // The watch workload, whose writes are `Put`, gets its watchers at the nodes that serve clients.
        builder.plan.nodes = planner.setting.serving_nodes();
        if builder.setting.main_request == Ask::Put {
            builder.draw_watches();
        }

        // Watchers begin at 0, when the first start may be under way. Postpone them until the system first works.
        for at_us in builder.plan.operations.iter_mut().filter_map(|operation| operation.when.earliest_us_mut()) {
            *at_us = begin_us.max(*at_us);
        }

        // Add the large values, the bodies of the requests and the run's settings, as for a random plan.
        builder.plan.nodes.clone_from(&planner.setting.nodes);
        builder.sort();
        builder.enlarge_scene_values();
        builder.add_details();
        // End the run as soon as the system has settled.
        builder.plan.surroundings.short_drain = true;
        if planner.has_disks {
            builder.plan.surroundings.disk = Some(Disk::default());
        }
        builder.plan
    }
}
