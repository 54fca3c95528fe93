//! The cluster of one run: which node has which role, what starts when, and who is a member.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::plan::Plan;
use temblor_workloads::setting::{Action, RoleSetting};

use super::antithesis::Antithesis;
use super::roles::{Role, Which};
use super::test_commands::{Test, TestLayout};
use super::{Description, Upgrade};
use crate::host::sort::SortCold;

/// What the conductor has to know of a cluster. Nodes are given by their positions in the plan.
#[derive(Clone, Debug)]
pub(crate) struct Layout {
    /// The main one comes first.
    pub roles: Vec<RoleLayout>,
    /// The set-up steps, in their order.
    pub setup: Vec<StepLayout>,
    /// Whether the old version can't take over from this new one. Only a run knows that, because it has to ask both programs.
    pub refuses_downgrades: bool,
    /// The commands around an upgrade.
    pub upgrade: Upgrade,
    pub tests: Vec<TestLayout>,
    /// Whether tests wait until the SDK says that the set-up is complete.
    pub awaits_setup: bool,
    /// Whether logs are judged whose events the conductor does not see.
    pub has_event_logs: bool,
    /// What the description says about requests of its own, by their names.
    pub requests: BTreeMap<String, RequestLayout>,
}

/// One type of a description's own requests.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RequestLayout {
    /// The only role that gets it.
    pub role: Option<usize>,
    pub timeout_us: Option<u64>,
}

/// The nodes of one role.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoleLayout {
    pub name: String,
    pub nodes: Vec<usize>,
    /// Whether they take requests.
    pub serves: bool,
    pub has_daemons: bool,
    /// Whether a command shows that they are ready.
    pub has_ready: bool,
    /// Whether each of them starts when the one before it is ready.
    pub in_turn: bool,
    /// The positions of the roles that have to be ready and set up before it starts.
    pub after: Vec<usize>,
    /// Those that only have to have started.
    pub after_start: Vec<usize>,
    /// The fewest members that it needs.
    pub min_members: usize,
    /// Whether a join needs a command before the node starts, and one after that.
    pub adds: bool,
    pub promotes: bool,
    /// How long its actions may take, in us, if they say so.
    pub action_limits: BTreeMap<String, u64>,
    pub actions: Vec<String>,
}

/// A set-up step on one node.
#[derive(Clone, Debug)]
pub(crate) struct StepLayout {
    /// Its position in the description.
    pub step: usize,
    pub role: usize,
    pub node: usize,
    /// The nodes that have to be ready before it begins.
    pub awaits: Vec<usize>,
    /// How long it is retried, in us, if that differs from the time to get ready.
    pub limit_us: Option<u64>,
}

/// What changes of the members have done so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberView {
    /// The nodes that lists leave out.
    pub absent: BTreeSet<usize>,
    /// The nodes that have begun to join, each with the number of machines that have had its name.
    pub joined: BTreeMap<usize, u32>,
}

impl MemberView {
    /// How many machines have had the name of a node.
    pub fn generation(&self, node: usize) -> u32 {
        self.joined.get(&node).copied().unwrap_or(1)
    }
}

impl Layout {
    /// So many nodes that are all alike.
    pub fn uniform(nodes: usize) -> Self {
        Self {
            roles: vec![RoleLayout { nodes: (0..nodes).collect(), serves: true, ..RoleLayout::default() }],
            setup: Vec::new(),
            refuses_downgrades: false,
            upgrade: Upgrade::default(),
            tests: Vec::new(),
            awaits_setup: false,
            has_event_logs: false,
            requests: BTreeMap::new(),
        }
    }

    /// The position of a node's role.
    pub fn role_of(&self, node: usize) -> usize {
        self.roles.iter().position(|role| role.nodes.binary_search(&node).is_ok()).unwrap_or(0)
    }
}

impl Description {
    /// The names of all nodes, role by role in the order of their start, if the main role has so many.
    pub(crate) fn node_names(&self, count: u16) -> Vec<String> {
        let mut roles: Vec<(usize, &Role)> = self.roles.iter().enumerate().collect();
        roles.sort_cold_by_key(|(_, role)| (self.processes_of(role).next().is_none(), role.depth));
        let size = |at: usize, role: &Role| if at == 0 { count } else { role.nodes.unwrap_or(3) };
        roles.into_iter().flat_map(|(at, role)| (1..=size(at, role)).map(|number| role.node(number))).collect()
    }

    /// The positions among these nodes of those with the role at this position.
    pub(super) fn nodes_of(&self, role: usize, names: &[String]) -> Vec<usize> {
        (0..names.len()).filter(|node| self.role_of(&names[*node]) == Some(role)).collect()
    }

    /// The roles of these nodes, for the planner.
    pub(crate) fn role_settings(&self, names: &[String]) -> Vec<RoleSetting> {
        let setting = |(at, role): (usize, &Role)| {
            let (mut setting, processes) = (RoleSetting::default(), || self.processes_of(role).map(|(_, of)| of));
            setting.name.clone_from(&role.name);
            setting.nodes = self.nodes_of(at, names).into_iter().map(|node| names[node].clone()).collect();
            setting.processes = processes().map(|process| process.name.clone()).collect();
            // Without an adapter, tests send their requests to the main role.
            setting.serves = role.adapter.is_some() || at == 0 && !self.adapter.is_given;
            setting.leader = self.knows_leader(role);
            setting.faulty_max = role.faulty.max(setting.nodes.len()) as u32;
            let actions = self.action.iter().filter(|action| action.role == role.name);
            setting.own_actions = actions.map(|action| Action::new(action.name.get_ref(), action.on)).collect();
            setting.actions = setting.own_actions.iter().map(|action| action.name.clone()).collect();
            setting.events = self.events_of(role).into_iter().collect();
            setting.min_members = role.membership.as_ref().map(|commands| commands.min_members);
            setting
        };
        self.roles.iter().enumerate().map(setting).collect()
    }

    /// The cluster of a plan with these tests. The spares are not started at first.
    pub(crate) fn layout(&self, plan: &Plan, spares: &[String], tests: &[Test]) -> Layout {
        let names = &plan.nodes;
        let role = |(at, role): (usize, &Role)| RoleLayout {
            name: role.name.clone(),
            nodes: self.nodes_of(at, names),
            serves: role.adapter.is_some() && !self.is_of_tests(&plan.workload),
            has_daemons: self.processes_of(role).next().is_some(),
            has_ready: role.all_ready().any(|ready| ready.is_given()),
            in_turn: role.in_turn,
            after: (0..self.roles.len()).filter(|other| role.after.contains(&self.roles[*other].name)).collect(),
            after_start: role.after_start.iter().filter_map(|name| self.find_role(name).ok()).collect(),
            min_members: role.membership.as_ref().map_or(0, |commands| commands.min_members),
            adds: role.membership.as_ref().is_some_and(|commands| !commands.add.is_empty()),
            promotes: role.membership.as_ref().is_some_and(|commands| !commands.promote.is_empty()),
            actions: self
                .action
                .iter()
                .filter(|action| action.role == role.name)
                .map(|action| action.name.get_ref().clone())
                .collect(),
            action_limits: (self.action.iter().filter(|action| action.role == role.name))
                .filter_map(|action| Some((action.name.get_ref().clone(), action.limit?)))
                .collect(),
        };
        let nodes_at = |(role, which): (usize, Which)| {
            let nodes = self.nodes_of(role, names).into_iter().filter(|node| !spares.contains(&names[*node]));
            nodes.enumerate().filter(move |(nth, _)| which.has(*nth)).map(|(_, node)| node)
        };
        let (mut setup, place) = (Vec::new(), |on| self.place(on).expect("the description was checked"));
        for (step, written) in self.setup.iter().enumerate() {
            let (on @ (role, _), limit_us) = (place(written.on.as_ref()), written.limit);
            let awaits = Vec::from_iter(written.awaits.iter().flat_map(|awaited| nodes_at(place(Some(awaited)))));
            setup.extend(nodes_at(on).map(|node| StepLayout { step, role, node, awaits: awaits.clone(), limit_us }));
        }
        Layout {
            roles: self.roles.iter().enumerate().map(role).collect(),
            setup,
            refuses_downgrades: false,
            upgrade: self.upgrade.clone(),
            tests: tests.iter().map(|test| self.test_layout(test)).collect(),
            awaits_setup: self.antithesis.as_ref().is_some_and(Antithesis::awaits_setup),
            has_event_logs: self.process.iter().any(|of| of.has_ordered_events()),
            requests: self.request_layouts(&plan.workload),
        }
    }
}
