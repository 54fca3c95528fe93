//! The roles of a description (`harness/docs/clusters.md`).
//!
//! Each `[role.NAME]` table defines a role, and the keys at the top level define one more. A role's nodes run daemons,
//! an adapter, or both. For example, `[role.db]` with `nodes = 2` has the nodes db1 and db2. The main role is always
//! `roles[0]`.
//!
//! This file has the types, names the nodes, and looks roles up. `gather` builds the roles from the tables.

mod gather;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use temblor_node::model::Faulty;
use toml::{Spanned, Value};

use super::Description;
use super::containers::Within;
use super::description::{Action, Adapter, File, Prepare, Process, duration, faulty};
use super::nodes::ListedNode;
use super::ready::Ready;
use super::replicas::Replicas;
use super::volumes::SharedVolume;
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;

/// The role of the keys at the top level. Its nodes are n1, n2 and so on.
pub(super) const TOP: &str = "node";

/// A table `[role.NAME]`, as it was written. Most keys are explained at `Role`, whose `listed` is `node` here. `file`,
/// `prepare`, `process`, `action` and `replicas` move into the description's lists of files and commands.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct RoleTable {
    nodes: Option<Spanned<u16>>,
    min_nodes: Option<u16>,
    max_nodes: Option<u16>,
    #[serde(deserialize_with = "some_faulty")]
    faulty: Option<Faulty>,
    after: Option<Spanned<Value>>,
    after_start: Option<Spanned<Value>>,
    each: BTreeMap<String, String>,
    file: Vec<File>,
    prepare: Vec<Prepare>,
    process: Vec<Process>,
    action: Vec<Action>,
    adapter: Option<Adapter>,
    ready: Option<Spanned<Ready>>,
    node: Vec<ListedNode>,
    in_turn: bool,
    server: Option<bool>,
    membership: Option<Spanned<MemberCommands>>,
    replicas: Option<Replicas>,
}

/// The commands that change the members of a role. They run on another member.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct MemberCommands {
    /// Removes a member.
    pub remove: Vec<String>,
    /// Runs before a new node starts.
    #[serde(default)]
    pub add: Vec<String>,
    /// Runs after a new node has started.
    #[serde(default)]
    pub promote: Vec<String>,
    /// The fewest members that the role needs.
    #[serde(default = "default_min_members")]
    pub min_members: usize,
    /// The daemon in whose container the commands run.
    #[serde(rename = "in")]
    pub within: Within,
}

/// A `[[setup]]` entry: a command that runs once for the cluster, after daemons have started.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SetupStep {
    /// The role and the nodes on which the step runs, such as `db.first`.
    pub on: Option<Spanned<String>>,
    /// The nodes that have to be ready before the step begins, written like `on`.
    #[serde(default)]
    pub awaits: Vec<Spanned<String>>,
    #[serde(default)]
    pub command: Vec<String>,
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// The daemon in whose container the step runs.
    #[serde(rename = "in")]
    pub within: Within,
    /// An image in which the step runs instead. The next keys set that container's entrypoint, user, working directory,
    /// files and volumes.
    pub image: Option<Spanned<String>>,
    pub entrypoint: Option<Vec<String>>,
    pub user: Option<String>,
    pub folder: Option<String>,
    #[serde(default)]
    pub file: Vec<File>,
    #[serde(default)]
    pub volumes: Vec<SharedVolume>,
    /// How long the step is retried, in us.
    #[serde(default, deserialize_with = "some_duration")]
    pub limit: Option<u64>,
}

/// The nodes of a role on which a set-up step or a test runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeSubset {
    First,
    Others,
    All,
}

impl NodeSubset {
    /// Parses `first`, `others` or `all`.
    fn parse(word: &str) -> Option<Self> {
        match word {
            "first" => Some(NodeSubset::First),
            "others" => Some(NodeSubset::Others),
            "all" => Some(NodeSubset::All),
            _ => None,
        }
    }

    /// Whether the selection includes the node at this position within its role, counted from 0.
    pub(crate) fn has(self, nth: usize) -> bool {
        match self {
            NodeSubset::First => nth == 0,
            NodeSubset::Others => nth > 0,
            NodeSubset::All => true,
        }
    }
}

/// One kind of node, with the settings that its nodes share.
#[derive(Clone, Debug)]
pub(crate) struct Role {
    pub name: String,
    /// The default number of nodes.
    pub nodes: Option<u16>,
    pub min_nodes: Option<u16>,
    pub max_nodes: Option<u16>,
    /// How many of the nodes may crash.
    pub faulty: Faulty,
    /// The roles that have to be ready before this one starts.
    pub after: Vec<String>,
    /// The roles that have to have started before this one starts, but need not be ready.
    pub after_start: Vec<String>,
    /// The placeholders for lists with one entry per node, each with the template of an entry.
    pub each: BTreeMap<String, String>,
    pub adapter: Option<Adapter>,
    /// The command that shows whether a node without an adapter is ready.
    pub ready: Ready,
    /// The `[[node]]` entries, which give the role's first nodes their own settings.
    pub listed: Vec<ListedNode>,
    /// Whether each node starts only when the one before it is ready.
    pub in_turn: bool,
    /// Whether other nodes call this role's nodes, if the description says so.
    pub server: Option<bool>,
    pub membership: Option<MemberCommands>,
    /// The length of the longest chain of roles that start before this one.
    pub depth: usize,
    /// Whether this is the client machine that temblor adds for tests. The system under test does not know it.
    pub is_added: bool,
    /// Whether faults spare the role, because its nodes only send background requests.
    pub is_spared: bool,
}

impl Role {
    /// The name of the role's node with this number.
    pub(crate) fn node(&self, number: u16) -> String {
        node_name(&self.name, number.into())
    }

    /// The names of the roles that this one waits for directly.
    fn dependencies(&self) -> impl Iterator<Item = &String> {
        self.after.iter().chain(&self.after_start)
    }
}

/// The name of the node with this number in the role with this name.
pub(crate) fn node_name(role: &str, number: usize) -> String {
    format!("{}{number}", prefix_of(role))
}

/// The part of a node's name that comes before its number.
fn prefix_of(role: &str) -> String {
    let looks_like_client_id = |rest: &str| rest.is_empty() || rest.starts_with(|c: char| c.is_ascii_digit());
    match role {
        TOP => "n".to_owned(),
        // Node names such as c1 would clash with the ids of the workload's clients, so role `c` gets node-c-1.
        name if name.strip_prefix('c').is_some_and(looks_like_client_id) => format!("node-{name}-"),
        // The node's number must stand apart from the digits of the role's name.
        name if name.ends_with(|c: char| c.is_ascii_digit()) => format!("{name}-"),
        name => name.to_owned(),
    }
}

impl Description {
    /// The position in `roles` of the role of the node with this name.
    pub(crate) fn role_of(&self, node: &str) -> Option<usize> {
        let prefix = node.trim_end_matches(|c: char| c.is_ascii_digit());
        let named = self.roles.iter().position(|role| prefix_of(&role.name) == prefix && prefix != node);
        // A plan may give its nodes any names. Such nodes belong to the top level, or to the only role.
        named.or_else(|| self.roles.iter().position(|role| role.name == TOP || self.roles.len() == 1))
    }

    /// Whether the description has any role besides the top level.
    pub(crate) fn has_roles(&self) -> bool {
        self.roles.len() > 1 || self.roles[0].name != TOP
    }

    /// The adapters of all roles.
    pub(crate) fn adapters(&self) -> impl Iterator<Item = &Adapter> + Clone {
        self.roles.iter().filter_map(|role| role.adapter.as_ref())
    }

    /// The daemons of a role, each with its position in `process`.
    pub(crate) fn processes_of(&self, role: &Role) -> impl Iterator<Item = (usize, &Process)> {
        let name = role.name.clone();
        self.process.iter().enumerate().filter(move |(_, process)| process.role == name)
    }

    /// Where a set-up step runs: the position of its role, and which of that role's nodes.
    pub(crate) fn target_of_step(&self, step: &SetupStep) -> Result<(usize, NodeSubset), Mistake> {
        self.resolve_target(step.on.as_ref())
    }

    /// Resolves a value of `on`, such as `db.first`, `db` or `all`. The defaults are the main role and its first node.
    pub(super) fn resolve_target(&self, on: Option<&Spanned<String>>) -> Result<(usize, NodeSubset), Mistake> {
        let Some(on) = on else { return Ok((0, NodeSubset::First)) };
        let (role, subset_name) = match on.get_ref().split_once('.') {
            Some(parts) => parts,
            None if NodeSubset::parse(on.get_ref()).is_some() => (&*self.roles[0].name, &**on.get_ref()),
            None => (&**on.get_ref(), "first"),
        };

        let position = self.find_role(role).map_err(|message| Mistake::at(on, message))?;
        let nodes = NodeSubset::parse(subset_name)
            .ok_or_else(|| Mistake::at(on, format!("{subset_name} is not first, others or all")))?;
        Ok((position, nodes))
    }

    /// The position of the role with this name, or an error message that lists the known roles.
    pub(super) fn find_role(&self, name: &str) -> Result<usize, String> {
        self.roles.iter().position(|role| role.name == name).ok_or_else(|| {
            let known: Vec<&str> = self.roles.iter().map(|role| &*role.name).collect();
            format!("unknown role {name}{} (known: {})", suggested(name, known.iter().copied()), known.join(", "))
        })
    }
}

/// The default of `min-members`.
fn default_min_members() -> usize {
    2
}

/// Deserializes an optional `faulty` key.
fn some_faulty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Faulty>, D::Error> {
    faulty(deserializer).map(Some)
}

/// Deserializes an optional duration such as `"30s"`, in us.
pub(super) fn some_duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    duration(deserializer).map(Some)
}
