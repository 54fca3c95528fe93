//! The cluster of one run: which node has which role, what starts when, and which nodes are members.
//!
//! A description speaks of roles and names. This file resolves them for the nodes of one run: into a [`Layout`] for the
//! conductor, and into [`RoleSetting`]s for the planner.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::plan::Plan;
use temblor_workloads::setting::{Action, RoleSetting};

use super::antithesis::Antithesis;
use super::roles::{NodeSubset, Role};
use super::test_commands::{Test, TestLayout};
use super::{Description, LaunchedServer, ReplicaLayout, Upgrade};
use crate::config::flushed::Flushed;

/// The cluster of one run, as the conductor sees it. Nodes are given by their positions in the plan.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// The roles. The main role comes first.
    pub roles: Vec<RoleLayout>,
    /// The set-up steps, in their order.
    pub setup: Vec<StepLayout>,
    /// Whether the old version can't take over from the new one. The run sets this, because it has to ask both
    /// programs.
    pub refuses_downgrades: bool,
    /// The commands around an upgrade.
    pub upgrade: Upgrade,
    /// The user's test commands.
    pub tests: Vec<TestLayout>,
    /// The tests that send background requests in this run.
    pub background: Vec<TestLayout>,
    /// Whether the description has several background tests. If so, the name of a kind of request alone is ambiguous.
    pub has_several_background_tests: bool,
    /// Whether a drawn variant has another value than its default.
    pub has_drawn_values: bool,
    /// The nodes whose copies are compared. The run sets this, because it knows the time to settle.
    pub replicas: ReplicaLayout,
    /// Whether tests wait until the Antithesis SDK reports that the set-up is complete.
    pub awaits_setup: bool,
    /// Whether the judge reads events from logs that the conductor does not see.
    pub has_event_logs: bool,
    /// Whether a launcher has started the servers before the run begins.
    pub has_launcher: bool,
    /// Whether the test starts the servers.
    pub has_suite: bool,
    /// Whether a SIGKILL with which the test ends a server is turned into a power failure.
    pub converts_kills: bool,
    /// Whether all machines have one localhost.
    pub shares_localhost: bool,
    /// Whether client machines have ports of servers on their localhost.
    pub forwards_ports: bool,
    /// The settings of the description's own requests, by their names.
    pub requests: BTreeMap<String, RequestLayout>,
}

/// One type of a description's own requests.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RequestLayout {
    /// The position of the only role that gets such requests.
    pub role: Option<usize>,
    pub timeout_us: Option<u64>,
}

/// The nodes of one role.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoleLayout {
    pub name: String,
    pub nodes: Vec<usize>,
    /// Whether the nodes take requests.
    pub serves: bool,
    pub has_daemons: bool,
    pub has_one_daemon: bool,
    /// Whether faults leave the nodes alone, because they only send background requests.
    pub is_spared: bool,
    /// Whether the nodes are clients whose daemons all send messages, and log nothing else.
    pub only_sends: bool,
    /// Whether the description says that the nodes' lines may come at any later time.
    pub logs_late: bool,
    /// Whether a command shows that the nodes are ready.
    pub has_ready: bool,
    /// Whether each node starts only when the one before it is ready.
    pub in_turn: bool,
    /// The positions of the roles that have to be ready and set up before this role starts.
    pub after: Vec<usize>,
    /// The positions of the roles that only have to have started before this role starts.
    pub after_start: Vec<usize>,
    /// The fewest members that the role needs.
    pub min_members: usize,
    /// Whether a join runs the `add` command before the node starts.
    pub adds: bool,
    /// Whether a join runs the `promote` command after the node has started.
    pub promotes: bool,
    /// The time limit of each action that has one, in us.
    pub action_limits: BTreeMap<String, u64>,
    /// The names of the role's actions.
    pub actions: Vec<String>,
}

/// A set-up step on one node.
#[derive(Clone, Debug)]
pub(crate) struct StepLayout {
    /// The position of the step in the description.
    pub step: usize,
    pub role: usize,
    pub node: usize,
    /// The nodes that have to be ready before the step begins.
    pub awaits: Vec<usize>,
    /// How long the step is retried, in us, if that differs from the time to get ready.
    pub limit_us: Option<u64>,
}

/// The result of the membership changes so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberView {
    /// The nodes that are left out of the lists of members.
    pub absent: BTreeSet<usize>,
    /// The nodes that have begun to join, each with the number of machines that have had its name.
    pub joined: BTreeMap<usize, u32>,
    /// The nodes that have lost all their files after the cluster was founded.
    pub wiped: BTreeSet<usize>,
    /// The servers that a launcher has started. Only the executor knows them.
    pub launched: BTreeMap<usize, LaunchedServer>,
}

impl MemberView {
    /// How many machines have had the name of a node.
    pub(crate) fn generation(&self, node: usize) -> u32 {
        self.joined.get(&node).copied().unwrap_or(1)
    }
}

impl Layout {
    /// The layout of a cluster with one role, in which every node takes requests.
    pub(crate) fn uniform(nodes: usize) -> Self {
        Self {
            roles: vec![RoleLayout { nodes: (0..nodes).collect(), serves: true, ..RoleLayout::default() }],
            setup: Vec::new(),
            refuses_downgrades: false,
            upgrade: Upgrade::default(),
            tests: Vec::new(),
            background: Vec::new(),
            has_several_background_tests: false,
            has_drawn_values: false,
            replicas: ReplicaLayout::default(),
            awaits_setup: false,
            has_event_logs: false,
            has_launcher: false,
            has_suite: false,
            converts_kills: false,
            shares_localhost: false,
            forwards_ports: false,
            requests: BTreeMap::new(),
        }
    }

    /// The role of a node.
    pub(crate) fn role(&self, node: usize) -> &RoleLayout {
        &self.roles[self.role_of(node)]
    }

    /// The position of a node's role.
    pub(crate) fn role_of(&self, node: usize) -> usize {
        self.roles.iter().position(|role| role.nodes.binary_search(&node).is_ok()).unwrap_or(0)
    }
}

impl Description {
    /// The names of all nodes, role by role in the order in which they start. The main role gets `count` nodes.
    pub(crate) fn node_names(&self, count: u16) -> Vec<String> {
        let mut roles: Vec<(usize, &Role)> = self.roles.iter().enumerate().collect();
        // Roles without daemons come last.
        roles.sort_by_key(|(_, role)| (self.processes_of(role).next().is_none(), role.depth));
        let mut names = Vec::new();
        for (position, role) in roles {
            let size = if position == 0 { count } else { role.nodes.unwrap_or(3) };
            names.extend((1..=size).map(|number| role.node(number)));
        }
        names
    }

    /// The positions in `names` of the nodes of a role. The role is given by its position too.
    pub(super) fn nodes_of(&self, role: usize, names: &[String]) -> Vec<usize> {
        (0..names.len()).filter(|node| self.role_of(&names[*node]) == Some(role)).collect()
    }

    /// The roles of these nodes, for the planner.
    pub(crate) fn role_settings(&self, names: &[String]) -> Vec<RoleSetting> {
        // For each role: whether other nodes call it.
        let is_server_by_role = self.servers();
        (0..self.roles.len()).map(|position| self.role_setting(position, names, &is_server_by_role)).collect()
    }

    /// What the planner needs to know about the role at this position.
    fn role_setting(&self, position: usize, names: &[String], is_server_by_role: &[bool]) -> RoleSetting {
        let role = &self.roles[position];
        let mut setting = RoleSetting::default();
        setting.name.clone_from(&role.name);
        setting.nodes = self.nodes_of(position, names).into_iter().map(|node| names[node].clone()).collect();
        setting.processes = self.processes_of(role).map(|(_, process)| process.name.clone()).collect();
        // Without an adapter, tests send their requests to the main role.
        setting.serves = role.adapter.is_some() || (position == 0 && !self.adapter.is_given);
        setting.leader = self.knows_leader(role);
        setting.faulty_max = role.faulty.max(setting.nodes.len()) as u32;

        let actions = self.action.iter().filter(|action| action.role == role.name);
        setting.own_actions = actions.map(|action| Action::new(action.name.get_ref(), action.on)).collect();
        setting.actions = setting.own_actions.iter().map(|action| action.name.clone()).collect();
        setting.events = self.events_of(role).into_iter().collect();
        setting.min_members = role.membership.as_ref().map(|commands| commands.min_members);

        setting.is_client = !is_server_by_role[position];
        setting.is_of_suite = self.has_suite();
        setting.is_checked = self.reports_events(role);
        setting.is_worker = self.consumer_groups.iter().any(|name| *name.get_ref() == role.name);
        setting.calls = self.roles_called_by(position, is_server_by_role);
        setting
    }

    /// The cluster of a plan with these tests. The spares are not started at first.
    pub(crate) fn layout(&self, plan: &Plan, spares: &[String], tests: &[Test]) -> Layout {
        let setup = self.setup_layouts(&plan.nodes, spares);
        Layout {
            roles: (0..self.roles.len()).map(|position| self.role_layout(position, plan)).collect(),
            setup,
            refuses_downgrades: false,
            upgrade: self.upgrade.clone(),
            tests: tests.iter().map(|test| self.test_layout(test)).collect(),
            background: self.background_layouts(plan),
            has_several_background_tests: self.background_tests().count() > 1,
            has_drawn_values: self.has_drawn_values(),
            replicas: ReplicaLayout::default(),
            awaits_setup: self.antithesis.as_ref().is_some_and(Antithesis::awaits_setup),
            has_event_logs: self.process.iter().any(|process| process.has_ordered_events()),
            has_launcher: self.launcher.is_some(),
            has_suite: self.has_suite(),
            converts_kills: self.converts_kills() && plan.surroundings.disk.is_some(),
            shares_localhost: self.shares_localhost(),
            forwards_ports: !self.forwarded_ports().is_empty(),
            requests: self.request_layouts(&plan.workload),
        }
    }

    /// The tests that send background requests in this plan, each with the kinds that its seed selects.
    fn background_layouts(&self, plan: &Plan) -> Vec<TestLayout> {
        if plan.surroundings.closed_loop {
            return Vec::new();
        }
        let selected = self.selected_background(plan.seed).into_iter();
        let owned = |kinds: Vec<&str>| kinds.into_iter().map(str::to_owned).collect();
        selected.map(|(test, kinds)| TestLayout { kinds: owned(kinds), ..self.test_layout(test) }).collect()
    }

    fn role_layout(&self, position: usize, plan: &Plan) -> RoleLayout {
        let role = &self.roles[position];
        let membership = role.membership.as_ref();
        let actions = || self.action.iter().filter(|action| action.role == role.name);
        RoleLayout {
            name: role.name.clone(),
            nodes: self.nodes_of(position, &plan.nodes),
            serves: role.adapter.is_some() && !self.is_test_workload(&plan.workload),
            has_one_daemon: self.processes_of(role).count() == 1,
            has_daemons: self.processes_of(role).next().is_some(),
            is_spared: role.is_spared,
            only_sends: !self.servers()[position]
                && role.adapter.is_none()
                && self.processes_of(role).all(|(_, process)| process.only_sends()),
            logs_late: self.settled
                || self.processes_of(role).any(|(_, process)| process.flushed == Some(Flushed::Whenever)),
            has_ready: role.all_ready().any(|ready| ready.is_given()),
            in_turn: role.in_turn,
            after: (0..self.roles.len()).filter(|other| role.after.contains(&self.roles[*other].name)).collect(),
            after_start: role.after_start.iter().filter_map(|name| self.find_role(name).ok()).collect(),
            min_members: membership.map_or(0, |commands| commands.min_members),
            adds: membership.is_some_and(|commands| !commands.add.is_empty()),
            promotes: membership.is_some_and(|commands| !commands.promote.is_empty()),
            actions: actions().map(|action| action.name.get_ref().clone()).collect(),
            action_limits: actions()
                .filter_map(|action| Some((action.name.get_ref().clone(), action.limit?)))
                .collect(),
        }
    }

    /// One entry for each set-up step and each node on which it runs. Spares take no part in the set-up.
    fn setup_layouts(&self, names: &[String], spares: &[String]) -> Vec<StepLayout> {
        let selected_nodes = |role: usize, subset: NodeSubset| -> Vec<usize> {
            let nodes = self.nodes_of(role, names).into_iter().filter(|node| !spares.contains(&names[*node]));
            nodes.enumerate().filter(|(nth, _)| subset.has(*nth)).map(|(_, node)| node).collect()
        };
        let mut layouts = Vec::new();
        for (step, table) in self.setup.iter().enumerate() {
            let (role, subset) = self.resolve_target(table.on.as_ref()).expect("the description was checked");
            let mut awaits = Vec::new();
            for awaited in &table.awaits {
                let (awaited_role, awaited_nodes) =
                    self.resolve_target(Some(awaited)).expect("the description was checked");
                awaits.extend(selected_nodes(awaited_role, awaited_nodes));
            }
            for node in selected_nodes(role, subset) {
                layouts.push(StepLayout { step, role, node, awaits: awaits.clone(), limit_us: table.limit });
            }
        }
        layouts
    }
}
