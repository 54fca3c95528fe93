//! The roles of a real system. Each has a setting of its own, in which faults are drawn and checked as for a whole
//! system.

use super::{Action, Crashes, Setting};
use crate::plan::{Aim, Fault, LEADER};
use crate::spelling::nearest;

/// What the planner knows about one role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleSetting {
    /// The role's name.
    pub name: String,
    /// The role's nodes.
    pub nodes: Vec<String>,
    /// The names of the role's daemons. A role of clients has none.
    pub processes: Vec<String>,
    /// Whether the role's nodes take requests.
    pub serves: bool,
    /// Whether the role's nodes report leadership.
    pub leader: bool,
    /// How many of the role's nodes may be faulty.
    pub faulty_max: u32,
    /// The names of the role's actions.
    pub actions: Vec<String>,
    /// The role's actions in full, since another role may have one of the same name. If this is empty, the names
    /// decide.
    pub own_actions: Vec<Action>,
    /// The names of the events that the role's logs show.
    pub events: Vec<String>,
    /// The fewest members that the role needs, if its members can change.
    pub min_members: Option<usize>,
    /// Whether the role's nodes only call others. A role without daemons is a client in any case.
    pub is_client: bool,
    /// Whether a suite starts the role's servers. A fault of such a server always hits its whole node.
    pub is_of_suite: bool,
    /// Whether a promise is about what the role's nodes report.
    pub is_checked: bool,
    /// Whether the role's nodes are a consumer group.
    pub is_worker: bool,
    /// The names of the roles that this role's nodes probably call, including its own if they are peers.
    pub calls: Vec<String>,
}

impl Setting {
    /// The setting of each role, the main one first. If all nodes are alike, that is just this setting.
    pub fn by_role(&self) -> Vec<Setting> {
        match self.roles.len() {
            0 | 1 => vec![self.clone()],
            _ => self.roles.iter().map(|role| self.of_role(role)).collect(),
        }
    }

    /// The setting in which `role` is the whole system.
    fn of_role(&self, role: &RoleSetting) -> Setting {
        let mut actions = self.actions.clone();
        actions.retain(|action| role.actions.contains(&action.name));
        actions.retain(|action| role.own_actions.is_empty() || role.own_actions.contains(action));
        Setting {
            nodes: role.nodes.clone(),
            leader: role.leader,
            faulty_max: role.faulty_max,
            actions,
            events: role.events.clone(),
            roles: vec![role.clone()],
            ..self.clone()
        }
    }

    /// Whether a fault is for the nodes of this setting, which is the one at this position in [`Setting::by_role`].
    pub fn is_hit_by(&self, fault: &Fault, position: usize) -> bool {
        let mut nodes = fault.fault.victims();
        nodes.extend(fault.fault.target());

        // The fault's aim decides, or else its nodes. Without an aim, `leader` means the leader of the first role.
        match (fault.on.as_ref().filter(|aim| !aim.role.is_empty()), self.roles.first()) {
            (Some(aim), Some(role)) => aim.role == role.name,
            (_, None) => true,
            _ => nodes.is_empty() || nodes.iter().any(|node| self.has_node(node) || *node == LEADER && position == 0),
        }
    }

    pub(crate) fn has_node(&self, name: &str) -> bool {
        self.nodes.iter().any(|node| node == name)
    }

    /// Whether the system has more than one role.
    pub(crate) fn has_roles(&self) -> bool {
        self.roles.len() > 1
    }

    /// The nodes that take requests.
    pub(crate) fn serving_nodes(&self) -> Vec<String> {
        let takes_no_requests = |node: &String| self.roles.iter().any(|role| !role.serves && role.nodes.contains(node));
        self.nodes.iter().filter(|node| !takes_no_requests(node)).cloned().collect()
    }

    /// The role with this name, or an error that lists the others.
    pub(crate) fn role(&self, name: &str) -> Result<&RoleSetting, String> {
        let roles = &self.roles;
        let missing = || unknown(&self.algorithm, "role", name, roles.iter().map(|role| &*role.name).collect());
        roles.iter().find(|role| role.name == name).ok_or_else(missing)
    }

    /// Checks that the system has what an aim names.
    pub(crate) fn check_aim(&self, aim: &Aim) -> Result<(), String> {
        let role = self.role(&aim.role)?;
        match (&aim.process, &aim.peer) {
            (Some(process), _) if !role.processes.contains(process) => {
                Err(unknown(&role.name, "process", process, role.processes.iter().map(String::as_str).collect()))
            }
            (_, Some(peer)) => self.role(peer).map(drop),
            _ => Ok(()),
        }
    }

    /// The fewest members that the system needs, if its members can change.
    pub(crate) fn min_members(&self) -> Option<usize> {
        self.roles.iter().find_map(|role| role.min_members)
    }

    /// Whether the system can do without one of its members.
    pub(crate) fn can_spare_member(&self) -> bool {
        self.crashes == Crashes::Recover && self.min_members().is_some_and(|members_min| self.nodes.len() > members_min)
    }
}

fn unknown(owner: &str, what: &str, name: &str, known: Vec<&str>) -> String {
    let hint = nearest(name, known.iter().copied()).map_or(String::new(), |hint| format!("; did you mean {hint}?"));
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    format!("{owner} has no {what} {name}{hint} (it has {known})")
}
