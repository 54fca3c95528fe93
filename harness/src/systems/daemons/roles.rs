//! The roles of a description: kinds of nodes that run different programs (`harness/docs/clusters.md`).
//!
//! Each `[role.NAME]` table defines a role, and the keys at the top level define one more. When a description is read,
//! [`Description::gather_roles`] validates them, turns them into [`Role`]s and finds the order in which they start. It
//! moves each role's files, preparations, processes and actions into the description's own lists, tagged with the role.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use temblor_node::model::Faulty;
use temblor_workloads::draw::nearest;
use temblor_workloads::workloads::TESTS;
use toml::{Spanned, Value};

use super::Description;
use super::containers::Within;
use super::description::{Action, Adapter, File, Prepare, Process, duration, faulty};
use super::features::check_name;
use super::mistakes::near;
use super::nodes::ListedNode;
use super::ready::Ready;
use super::replicas::Replicas;
use super::volumes::SharedVolume;
use crate::config::diagnostic::Mistake;
use crate::host::sort::SortCold;
use crate::host::text::suggested;

/// The role of the keys at the top level. Its nodes are n1, n2 and so on.
pub(super) const TOP: &str = "node";
/// The most nodes of one role.
const NODES_MAX: u16 = 100;
/// The most roles of one description.
const ROLES_MAX: usize = 32;
/// Names that no role can have, because they already mean something else, as in `{first.address}`.
const RESERVED: [&str; 6] = ["first", "others", "all", "peer", "leader", "n"];

/// The `[role.NAME]` tables of a description, by name.
type RoleTables = BTreeMap<Spanned<String>, RoleTable>;

/// A table `[role.NAME]`, as it was written.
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
    #[serde(default = "two")]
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
    /// An image in which the step runs instead. The next four keys mean the same as for a daemon.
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
pub(crate) enum Which {
    First,
    Others,
    All,
}

impl Which {
    /// Whether the selection includes the node at this position within its role, counted from 0.
    pub fn has(self, nth: usize) -> bool {
        match self {
            Which::First => nth == 0,
            Which::Others => nth > 0,
            Which::All => true,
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
    pub membership: Option<MemberCommands>,
    /// The length of the longest chain of roles that start before this one.
    pub depth: usize,
    /// Whether this is the client machine that temblor adds for tests. The system under test does not know it.
    pub is_added: bool,
    /// Whether its nodes only send background requests, so that no fault hits them.
    pub is_spared: bool,
}

impl RoleTable {
    /// Whether the table has keys of its own, so that it is not just the result of a misspelt `[[role.NAME.process]]`.
    fn is_deliberate(&self) -> bool {
        self.nodes.is_some()
            || self.after.is_some()
            || self.after_start.is_some()
            || self.ready.is_some()
            || self.faulty.is_some()
            || self.min_nodes.is_some()
            || !self.node.is_empty()
    }
}

impl Role {
    /// The name of the role's node with this number.
    pub fn node(&self, number: u16) -> String {
        node_name(&self.name, number.into())
    }

    /// The names of the roles that this one waits for directly.
    fn earlier(&self) -> impl Iterator<Item = &String> {
        self.after.iter().chain(&self.after_start)
    }
}

/// The name of the node with this number in the role with this name.
pub(crate) fn node_name(role: &str, number: usize) -> String {
    format!("{}{number}", prefix_of(role))
}

/// The part of a node's name that comes before its number.
fn prefix_of(role: &str) -> String {
    let is_client = |rest: &str| rest.is_empty() || rest.starts_with(|c: char| c.is_ascii_digit());
    match role {
        TOP => "n".to_owned(),
        // Names such as c1 belong to clients.
        name if name.strip_prefix('c').is_some_and(is_client) => format!("node-{name}-"),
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
        let is_fallback = |role: &Role| role.name == TOP || self.roles.len() == 1;
        named.or_else(|| self.roles.iter().position(is_fallback))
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
    pub(crate) fn place_of(&self, step: &SetupStep) -> Result<(usize, Which), Mistake> {
        self.place(step.on.as_ref())
    }

    /// Resolves a value of `on`, such as `db.first`, `db` or `all`. The defaults are the main role and its first node.
    pub(super) fn place(&self, on: Option<&Spanned<String>>) -> Result<(usize, Which), Mistake> {
        let Some(on) = on else { return Ok((0, Which::First)) };
        let which = |word: &str| match word {
            "first" => Some(Which::First),
            "others" => Some(Which::Others),
            "all" => Some(Which::All),
            _ => None,
        };
        let (role, word) = match on.get_ref().split_once('.') {
            Some(parts) => parts,
            None if which(on.get_ref()).is_some() => (&*self.roles[0].name, &**on.get_ref()),
            None => (&**on.get_ref(), "first"),
        };
        let position = self.find_role(role).map_err(|message| Mistake::at(on, message))?;
        let nodes = which(word).ok_or_else(|| Mistake::at(on, format!("{word} is not first, others or all")))?;
        Ok((position, nodes))
    }

    /// The position of the role with this name, or an error message that lists the known roles.
    pub(super) fn find_role(&self, name: &str) -> Result<usize, String> {
        self.roles.iter().position(|role| role.name == name).ok_or_else(|| {
            let known: Vec<&str> = self.roles.iter().map(|role| &*role.name).collect();
            format!("unknown role {name}{} (known: {})", suggested(name, known.iter().copied()), known.join(", "))
        })
    }

    /// Turns the top level and the `[role.NAME]` tables into `roles`, with the main role first.
    pub(super) fn gather_roles(&mut self, text: &str) -> Result<(), Mistake> {
        let tables = std::mem::take(&mut self.role);
        if let Some(name) = tables.keys().nth(ROLES_MAX) {
            return Err(Mistake::at(name, format!("a description can have at most {ROLES_MAX} roles")));
        }
        let top = self.take_top_level(!tables.is_empty(), text)?;
        let has_top = top.is_some();
        self.roles.extend(top);
        for (name, table) in tables.clone() {
            check_table(&name, &table, has_top, self.has_tests() || !self.test.is_empty())?;
            check_spelling(&name, &table, &tables)?;
            self.add_role(name.into_inner(), table);
        }
        // A test without `on` runs on a client machine, which is a node without daemons.
        let has_clients = self.roles.iter().any(|role| self.processes_of(role).next().is_none());
        let has_unplaced =
            self.places_of_tests().any(|on| on.is_none()) || self.test.iter().any(|test| test.on.is_none());
        if !has_clients && has_unplaced {
            self.add_clients();
        }
        self.order_roles(&tables)?;
        self.choose_main_adapter(&tables)?;
        self.add_workload_of_tests();
        self.setup.iter().try_for_each(|step| self.check_step(step))
    }

    /// Sets `adapter` to the first adapter of any role, and checks that all adapters support the same workloads.
    fn choose_main_adapter(&mut self, tables: &RoleTables) -> Result<(), Mistake> {
        let first = self.adapters().next().cloned();
        if let Some(first) = first {
            self.adapter = first;
        } else if !self.has_tests() && self.process.is_empty() {
            let message = "the description needs an [adapter], at the top level or in a role, or a [[test]]".to_owned();
            return Err(Mistake { message, span: tables.keys().next().map(Spanned::span) });
        }
        let asks = |adapter: &Adapter| Vec::from_iter(adapter.asks.iter().map(|asked| asked.get_ref().clone()));
        if let Some(other) = self.adapters().find(|other| asks(other) != asks(&self.adapter)) {
            let message = format!("all adapters need the same `asks`; another one has {:?}", asks(&self.adapter));
            return Err(Mistake { message, span: other.asks.first().map(Spanned::span) });
        }
        Ok(())
    }

    /// Checks that a set-up step doesn't await nodes that start only after it, which would be a deadlock.
    fn check_step(&self, step: &SetupStep) -> Result<(), Mistake> {
        let (own_position, _) = self.place_of(step)?;
        let own = &self.roles[own_position].name;
        // Collect the roles that wait for the step, directly or through others. Each round follows one more link.
        let mut blocked: Vec<&String> = Vec::new();
        for _ in 0..self.roles.len() {
            let waits = |role: &&Role| role.after.contains(own) || role.earlier().any(|name| blocked.contains(&name));
            blocked = self.roles.iter().filter(waits).map(|role| &role.name).collect();
        }
        for awaited in &step.awaits {
            let (position, _) = self.place(Some(awaited))?;
            let name = &self.roles[position].name;
            if blocked.contains(&name) {
                return Err(Mistake::at(awaited, format!("{name} starts only after this step")));
            }
        }
        Ok(())
    }

    /// Moves the keys at the top level into a role. Returns `None` if only the `[role.NAME]` tables run anything.
    fn take_top_level(&mut self, has_tables: bool, text: &str) -> Result<Option<Role>, Mistake> {
        let adapter = if self.adapter.is_given { Some(self.adapter.clone()) } else { None };
        if has_tables && adapter.is_none() && self.process.is_empty() {
            // The top level has no nodes, so these keys would have no effect.
            let stray = [
                ("nodes", self.nodes.or(self.min_nodes).or(self.max_nodes).is_some()),
                ("[[file]]", !self.file.is_empty()),
                ("[[prepare]]", !self.prepare.is_empty()),
                ("[[action]]", !self.action.is_empty()),
                ("[membership]", self.membership.is_some()),
                ("ready", self.ready.is_some()),
                ("[[node]]", !self.node.is_empty()),
                ("in-turn", self.in_turn),
            ];
            let Some((key, _)) = stray.iter().find(|(_, is_there)| *is_there) else { return Ok(None) };
            let message = format!("{key} at the top level does not apply to any node; move it into a role");
            return Err(near(text, &format!(r"(?m)^[\[ ]*(min-|max-)?{}\b", key.trim_matches(['[', ']'])), message));
        }
        check_ready(self.ready.as_ref(), adapter.is_some())?;
        let listed = count_of(&self.node);
        Ok(Some(Role {
            name: TOP.to_owned(),
            nodes: self.nodes.or(listed),
            min_nodes: self.min_nodes.or(listed),
            max_nodes: self.max_nodes.or(listed),
            listed: std::mem::take(&mut self.node),
            in_turn: self.in_turn,
            faulty: self.model.faulty,
            after: self.after.iter().flat_map(names).flatten().collect(),
            after_start: Vec::new(),
            each: std::mem::take(&mut self.each),
            adapter,
            ready: self.ready.take().map(Spanned::into_inner).unwrap_or_default(),
            membership: self.membership.take().map(Spanned::into_inner),
            depth: 0,
            is_added: false,
            is_spared: false,
        }))
    }

    /// Adds the role of a table, and moves its files, preparations, processes and actions into the description's lists.
    fn add_role(&mut self, name: String, table: RoleTable) {
        let default_faulty = if table.process.is_empty() { Faulty::None } else { self.model.faulty };
        self.file.extend(table.file.into_iter().map(|file| File { role: name.clone(), ..file }));
        self.prepare.extend(table.prepare.into_iter().map(|prepare| Prepare { role: name.clone(), ..prepare }));
        self.process.extend(table.process.into_iter().map(|process| Process { role: name.clone(), ..process }));
        self.action.extend(table.action.into_iter().map(|action| Action { role: name.clone(), ..action }));
        if let Some(replicas) = table.replicas {
            self.add_replicas(&name, replicas);
        }
        let listed = count_of(&table.node);
        self.roles.push(Role {
            name,
            nodes: table.nodes.map(Spanned::into_inner).or(listed).or(table.min_nodes).or(Some(1)),
            min_nodes: table.min_nodes.or(listed),
            max_nodes: table.max_nodes.or(listed),
            listed: table.node,
            in_turn: table.in_turn,
            faulty: table.faulty.unwrap_or(default_faulty),
            after: table.after.iter().flat_map(names).flatten().collect(),
            after_start: table.after_start.iter().flat_map(names).flatten().collect(),
            each: table.each,
            adapter: table.adapter,
            ready: table.ready.map(Spanned::into_inner).unwrap_or_default(),
            membership: table.membership.map(Spanned::into_inner),
            depth: 0,
            is_added: false,
            is_spared: false,
        });
    }

    /// Adds a role with one client machine for tests, unless that has been done.
    pub(super) fn add_clients(&mut self) {
        if self.roles.iter().any(|role| role.is_added) {
            return;
        }
        // Take the first free name of client, tester, testertester, and so on.
        let mut names = ["client".to_owned()].into_iter().chain((1..).map(|count| "tester".repeat(count)));
        let name = names.find(|name| self.find_role(name).is_err()).expect("there are few roles");
        self.add_role(name, RoleTable::default());
        self.roles.last_mut().expect("it has been added").is_added = true;
    }

    /// Adds the workload in which only the tests run to the supported workloads, if it applies and is missing.
    pub(super) fn add_workload_of_tests(&mut self) {
        if self.is_of_tests(TESTS) && self.adapter.asks.iter().all(|name| name.get_ref() != TESTS) {
            self.adapter.asks.push(Spanned::new(0..0, TESTS.to_owned()));
        }
    }

    /// Checks that every `after` and `after-start` names existing roles.
    fn check_role_dependencies(&self, tables: &RoleTables) -> Result<(), Mistake> {
        let of_tables = tables.values().flat_map(|table| table.after.iter().chain(&table.after_start));
        for after in of_tables.chain(&self.after) {
            let Some(earlier) = names(after) else {
                return Err(Mistake::at(after, "expected a role name, or a list of role names"));
            };
            for name in &earlier {
                self.find_role(name).map_err(|message| Mistake::at(after, message))?;
            }
        }
        Ok(())
    }

    /// Computes the `depth` of each role, and puts the main role first: the top level, or else the servers that start last.
    fn order_roles(&mut self, tables: &RoleTables) -> Result<(), Mistake> {
        self.check_role_dependencies(tables)?;
        let mut roles = self.roles.clone();
        for _ in 0..roles.len() {
            let depths: BTreeMap<String, usize> = roles.iter().map(|role| (role.name.clone(), role.depth)).collect();
            for role in &mut roles {
                role.depth = role.earlier().map(|name| depths[name] + 1).max().unwrap_or(0);
            }
        }
        // Only a cycle makes a depth grow in every round.
        if let Some(role) = roles.iter().find(|role| role.depth >= roles.len()) {
            let after = match tables.get(&*role.name) {
                Some(table) => table.after.as_ref().or(table.after_start.as_ref()),
                None => self.after.as_ref(),
            };
            let message = format!("{} would never start, because the `after` dependencies form a cycle", role.name);
            return Err(Mistake { message, span: after.map(Spanned::span) });
        }
        roles.sort_cold_by_key(|role| {
            let has_daemons = self.processes_of(role).next().is_some();
            Reverse((has_daemons, role.name == TOP, role.depth, role.adapter.is_some()))
        });
        self.roles = roles;
        Ok(())
    }
}

/// Rejects a role that is probably a typo: a misspelt header such as `[[role.stor.process]]` would add a machine.
fn check_spelling(name: &Spanned<String>, table: &RoleTable, tables: &RoleTables) -> Result<(), Mistake> {
    if table.is_deliberate() {
        return Ok(());
    }
    let deliberate = tables.iter().filter(|(_, other)| other.is_deliberate()).map(|(name, _)| &**name.get_ref());
    if let Some(meant) = nearest(name.get_ref(), deliberate)
        && meant.bytes().next() == name.get_ref().bytes().next()
    {
        let message = format!("unknown role {name}; did you mean {meant}? To define a new role, give it `nodes = 1`");
        return Err(Mistake::at(name, message));
    }
    Ok(())
}

/// Checks a role's name and size, and that something runs on it. `has_top` is whether the top level is a role too.
fn check_table(name: &Spanned<String>, table: &RoleTable, has_top: bool, has_tests: bool) -> Result<(), Mistake> {
    let text = check_name(name)?;
    let refused = |what: String| Err(Mistake::at(name, what));
    if RESERVED.contains(&text) || text == TOP && has_top || text.len() > 48 || text.contains('_') {
        let rule = "it is used in hostnames, so use at most 48 letters, digits and -";
        return refused(format!(
            "{text} is not a valid role name: {rule}; {}, {TOP} are reserved",
            RESERVED.join(", ")
        ));
    }
    if table.process.is_empty() && table.adapter.is_none() && !has_tests {
        return refused(format!("nothing would run on {text}; give it a [[role.{text}.process]] or an adapter"));
    }
    let sizes = table.min_nodes.unwrap_or(1).max(1)..=table.max_nodes.unwrap_or(NODES_MAX).min(NODES_MAX);
    if sizes.is_empty() {
        return refused(format!("min-nodes of {text} is larger than its max-nodes, or than {NODES_MAX}"));
    }
    if let Some(nodes) = table.nodes.as_ref().filter(|nodes| !sizes.contains(nodes.get_ref())) {
        return Err(Mistake::at(nodes, format!("{text} can have {} to {} nodes", sizes.start(), sizes.end())));
    }
    if table.node.len() > NODES_MAX.into() {
        return refused(format!("{text} can have at most {NODES_MAX} nodes"));
    }
    check_ready(table.ready.as_ref(), table.adapter.is_some())
}

/// The size of a role with these `[[node]]` entries; `None` if there are none.
fn count_of(listed: &[ListedNode]) -> Option<u16> {
    if listed.is_empty() {
        return None;
    }
    Some(u16::try_from(listed.len()).unwrap_or(u16::MAX))
}

/// Rejects `ready` in a role that has an adapter.
fn check_ready(ready: Option<&Spanned<Ready>>, has_adapter: bool) -> Result<(), Mistake> {
    match ready {
        Some(ready) if has_adapter => {
            Err(Mistake::at(ready, "these nodes are ready when their adapter answers `init`; remove `ready`"))
        }
        _ => Ok(()),
    }
}

/// The role names in a value of `after`; `None` if it is neither a string nor a list of strings.
fn names(after: &Spanned<Value>) -> Option<Vec<String>> {
    match after.get_ref() {
        Value::Array(names) => names.iter().map(|name| name.as_str().map(str::to_owned)).collect(),
        name => Some(vec![name.as_str()?.to_owned()]),
    }
}

/// The default of `min-members`.
fn two() -> usize {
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
