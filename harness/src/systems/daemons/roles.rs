//! The roles of a description. Once it is read, its lists of files, processes and actions have those of all roles.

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
use super::volumes::SharedVolume;
use crate::config::diagnostic::Mistake;
use crate::host::sort::SortCold;
use crate::host::text::suggested;

/// The role of the keys at the top level. Its nodes are n1, n2 and so on.
pub(super) const TOP: &str = "node";
/// The most nodes of one role, and the most roles.
const NODES_MAX: u16 = 100;
const ROLES_MAX: usize = 32;
/// Names that stand for something else before a dot.
const RESERVED: [&str; 6] = ["first", "others", "all", "peer", "leader", "n"];

/// A table `[role.NAME]`.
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
}

/// The commands that change the members of a role. They run on another member.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct MemberCommands {
    pub remove: Vec<String>,
    /// Before the new node starts.
    #[serde(default)]
    pub add: Vec<String>,
    /// After it has started.
    #[serde(default)]
    pub promote: Vec<String>,
    #[serde(default = "two")]
    pub min_members: usize,
    #[serde(rename = "in")]
    pub within: Within,
}

/// A command that runs once for the cluster.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SetupStep {
    /// Its role and which of the nodes: `db.first`.
    pub on: Option<Spanned<String>>,
    /// The nodes that have to be ready before it begins, in the same form.
    #[serde(default)]
    pub awaits: Vec<Spanned<String>>,
    #[serde(default)]
    pub command: Vec<String>,
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// The daemon in whose container it runs; or an image of its own, with the keys of a daemon.
    #[serde(rename = "in")]
    pub within: Within,
    pub image: Option<Spanned<String>>,
    pub entrypoint: Option<Vec<String>>,
    pub user: Option<String>,
    pub folder: Option<String>,
    #[serde(default)]
    pub file: Vec<File>,
    #[serde(default)]
    pub volumes: Vec<SharedVolume>,
    /// How long it is retried, in us.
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
    /// Whether it means the node at this position within its role.
    pub fn has(self, nth: usize) -> bool {
        self == Which::All || (nth == 0) == (self == Which::First)
    }
}

/// The nodes of one kind.
#[derive(Clone, Debug)]
pub(crate) struct Role {
    pub name: String,
    /// Its default size, and the smallest and largest one.
    pub nodes: Option<u16>,
    pub min_nodes: Option<u16>,
    pub max_nodes: Option<u16>,
    pub faulty: Faulty,
    /// The roles that have to be ready before it starts.
    pub after: Vec<String>,
    /// Those that only have to have started.
    pub after_start: Vec<String>,
    pub each: BTreeMap<String, String>,
    pub adapter: Option<Adapter>,
    /// The command that shows whether a node without an adapter is ready.
    pub ready: Ready,
    /// Its first nodes, if they differ, and whether each starts when the one before it is ready.
    pub listed: Vec<ListedNode>,
    pub in_turn: bool,
    pub membership: Option<MemberCommands>,
    /// The length of the longest chain of roles that start before it.
    pub depth: usize,
    /// Whether it is the machine that temblor adds for tests. The system does not know it.
    pub is_added: bool,
}

impl RoleTable {
    /// Whether it has a key that only stands in the table itself.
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
    /// The name of its node with this number.
    pub fn node(&self, number: u16) -> String {
        node_name(&self.name, number.into())
    }

    /// The roles that start before it.
    fn earlier(&self) -> impl Iterator<Item = &String> {
        self.after.iter().chain(&self.after_start)
    }
}

/// The name of the node with this number in the role with this name.
pub(crate) fn node_name(role: &str, number: usize) -> String {
    format!("{}{number}", prefix_of(role))
}

fn prefix_of(role: &str) -> String {
    let is_client = |rest: &str| rest.is_empty() || rest.starts_with(|c: char| c.is_ascii_digit());
    match role {
        TOP => "n".to_owned(),
        // The number must stand apart, and c1 is the name of a client.
        name if name.strip_prefix('c').is_some_and(is_client) => format!("node-{name}-"),
        name if name.ends_with(|c: char| c.is_ascii_digit()) => format!("{name}-"),
        name => name.to_owned(),
    }
}

impl Description {
    /// The position of a node's role.
    pub(crate) fn role_of(&self, node: &str) -> Option<usize> {
        let prefix = node.trim_end_matches(|c: char| c.is_ascii_digit());
        let named = self.roles.iter().position(|role| prefix_of(&role.name) == prefix && prefix != node);
        // The nodes of a plan may have any names, unless the roles have to be told from them.
        let is_clear = |role: &Role| role.name == TOP || self.roles.len() == 1;
        named.or_else(|| self.roles.iter().position(is_clear))
    }

    /// Whether it has `[role.NAME]` tables.
    pub(crate) fn has_roles(&self) -> bool {
        self.roles.len() > 1 || self.roles[0].name != TOP
    }

    /// The adapters of all roles.
    pub(crate) fn adapters(&self) -> impl Iterator<Item = &Adapter> + Clone {
        self.roles.iter().filter_map(|role| role.adapter.as_ref())
    }

    /// The daemons of a role, with their positions among all.
    pub(crate) fn processes_of(&self, role: &Role) -> impl Iterator<Item = (usize, &Process)> {
        let name = role.name.clone();
        self.process.iter().enumerate().filter(move |(_, process)| process.role == name)
    }

    /// The position of a set-up step's role, and its nodes.
    pub(crate) fn place_of(&self, step: &SetupStep) -> Result<(usize, Which), Mistake> {
        self.place(step.on.as_ref())
    }

    /// The same for the value of `on`.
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
        let unknown = || Mistake::at(on, format!("{word} is not first, others or all"));
        Ok((self.find_role(role).map_err(|what| Mistake::at(on, what))?, which(word).ok_or_else(unknown)?))
    }

    pub(super) fn find_role(&self, name: &str) -> Result<usize, String> {
        self.roles.iter().position(|role| role.name == name).ok_or_else(|| {
            let known: Vec<&str> = self.roles.iter().map(|role| &*role.name).collect();
            format!("unknown role {name}{} (known: {})", suggested(name, known.iter().copied()), known.join(", "))
        })
    }

    /// Turns the top level and the tables into roles, the main one first.
    pub(super) fn gather_roles(&mut self, text: &str) -> Result<(), Mistake> {
        let tables = std::mem::take(&mut self.role);
        if let Some(name) = tables.keys().nth(ROLES_MAX) {
            return Err(Mistake::at(name, format!("a description can have at most {ROLES_MAX} roles")));
        }
        let top = self.take_top_level(!tables.is_empty(), text)?;
        let has_top = top.is_some();
        self.roles.extend(top);
        for (name, table) in tables.clone() {
            check_table(&name, &table, has_top, self.has_tests())?;
            // A misspelt header, `[[role.stor.process]]`, would add a machine.
            let sized = tables.iter().filter(|(_, other)| other.is_deliberate()).map(|(name, _)| &**name.get_ref());
            let is_typo =
                |meant: &&str| !table.is_deliberate() && meant.bytes().next() == name.get_ref().bytes().next();
            if let Some(meant) = nearest(name.get_ref(), sized).filter(is_typo) {
                let message =
                    format!("unknown role {name}; did you mean {meant}? To define a new role, give it `nodes = 1`");
                return Err(Mistake::at(&name, message));
            }
            self.add_role(name.into_inner(), table);
        }
        let has_clients = self.roles.iter().any(|role| self.processes_of(role).next().is_none());
        if !has_clients && self.places_of_tests().any(|on| on.is_none()) {
            self.add_clients();
        }
        self.order_roles(&tables)?;
        let first = self
            .adapters()
            .next()
            .cloned()
            .or_else(|| (self.has_tests() || !self.process.is_empty()).then(|| self.adapter.clone()));
        let missing = "the description needs an [adapter], at the top level or in a role, or a [[test]]";
        self.adapter = first
            .ok_or_else(|| Mistake { message: missing.to_owned(), span: tables.keys().next().map(Spanned::span) })?;
        let asks = |adapter: &Adapter| Vec::from_iter(adapter.asks.iter().map(|asked| asked.get_ref().clone()));
        if let Some(other) = self.adapters().find(|other| asks(other) != asks(&self.adapter)) {
            let message = format!("all adapters need the same `asks`; another one has {:?}", asks(&self.adapter));
            return Err(Mistake { message, span: other.asks.first().map(Spanned::span) });
        }
        self.add_workload_of_tests();
        self.setup.iter().try_for_each(|step| self.check_step(step))
    }

    fn check_step(&self, step: &SetupStep) -> Result<(), Mistake> {
        let own = &self.roles[self.place_of(step)?.0].name;
        let mut blocked = Vec::new();
        for _ in 0..self.roles.len() {
            let waits = |role: &&Role| role.after.contains(own) || role.earlier().any(|name| blocked.contains(&name));
            blocked = self.roles.iter().filter(waits).map(|role| &role.name).collect();
        }
        step.awaits.iter().try_for_each(|awaited| match &self.roles[self.place(Some(awaited))?.0].name {
            name if blocked.contains(&name) => Err(Mistake::at(awaited, format!("{name} starts only after this step"))),
            _ => Ok(()),
        })
    }

    /// The role of the keys at the top level, unless the tables say everything.
    fn take_top_level(&mut self, has_tables: bool, text: &str) -> Result<Option<Role>, Mistake> {
        let adapter = Some(self.adapter.clone()).filter(|adapter| adapter.is_given);
        if has_tables && adapter.is_none() && self.process.is_empty() {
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
        }))
    }

    fn add_role(&mut self, name: String, table: RoleTable) {
        let usual = if table.process.is_empty() { Faulty::None } else { self.model.faulty };
        self.file.extend(table.file.into_iter().map(|file| File { role: name.clone(), ..file }));
        self.prepare.extend(table.prepare.into_iter().map(|prepare| Prepare { role: name.clone(), ..prepare }));
        self.process.extend(table.process.into_iter().map(|process| Process { role: name.clone(), ..process }));
        self.action.extend(table.action.into_iter().map(|action| Action { role: name.clone(), ..action }));
        let listed = count_of(&table.node);
        self.roles.push(Role {
            name,
            nodes: table.nodes.map(Spanned::into_inner).or(listed).or(table.min_nodes).or(Some(1)),
            min_nodes: table.min_nodes.or(listed),
            max_nodes: table.max_nodes.or(listed),
            listed: table.node,
            in_turn: table.in_turn,
            faulty: table.faulty.unwrap_or(usual),
            after: table.after.iter().flat_map(names).flatten().collect(),
            after_start: table.after_start.iter().flat_map(names).flatten().collect(),
            each: table.each,
            adapter: table.adapter,
            ready: table.ready.map(Spanned::into_inner).unwrap_or_default(),
            membership: table.membership.map(Spanned::into_inner),
            depth: 0,
            is_added: false,
        });
    }

    /// Adds a machine for tests, unless that has been done.
    pub(super) fn add_clients(&mut self) {
        if self.roles.iter().all(|role| !role.is_added) {
            let mut names = ["client".to_owned()].into_iter().chain((1..).map(|count| "tester".repeat(count)));
            let name = names.find(|name| self.find_role(name).is_err()).expect("there are few roles");
            self.add_role(name, RoleTable::default());
            self.roles.last_mut().expect("it has been added").is_added = true;
        }
    }

    /// Offers the workload in which only the tests run.
    pub(super) fn add_workload_of_tests(&mut self) {
        let is_missing = self.is_of_tests(TESTS) && self.adapter.asks.iter().all(|name| name.get_ref() != TESTS);
        self.adapter.asks.extend(is_missing.then(|| Spanned::new(0..0, TESTS.to_owned())));
    }

    /// Finds the order of the start, and puts the main role first: the top level, or else the servers that start last.
    fn order_roles(&mut self, tables: &BTreeMap<Spanned<String>, RoleTable>) -> Result<(), Mistake> {
        let afters = tables.values().flat_map(|table| table.after.iter().chain(&table.after_start)).chain(&self.after);
        for after in afters.clone() {
            let known = names(after).ok_or("expected a role name, or a list of role names".to_owned());
            let found = known.and_then(|known| known.iter().try_for_each(|name| self.find_role(name).map(drop)));
            found.map_err(|what| Mistake::at(after, what))?;
        }
        let mut roles = self.roles.clone();
        for _ in 0..roles.len() {
            let depths: BTreeMap<String, usize> = roles.iter().map(|role| (role.name.clone(), role.depth)).collect();
            roles
                .iter_mut()
                .for_each(|role| role.depth = role.earlier().map(|name| depths[name] + 1).max().unwrap_or(0));
        }
        if let Some(role) = roles.iter().find(|role| role.depth >= roles.len()) {
            let after = tables
                .get(&*role.name)
                .map_or(self.after.as_ref(), |table| table.after.as_ref().or(table.after_start.as_ref()));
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

/// The size of a role that lists its nodes.
fn count_of(listed: &[ListedNode]) -> Option<u16> {
    Some(u16::try_from(listed.len()).unwrap_or(u16::MAX)).filter(|count| *count > 0)
}

fn check_ready(ready: Option<&Spanned<Ready>>, has_adapter: bool) -> Result<(), Mistake> {
    match ready {
        Some(ready) if has_adapter => {
            Err(Mistake::at(ready, "these nodes are ready when their adapter answers `init`; remove `ready`"))
        }
        _ => Ok(()),
    }
}

/// The names in `after`; `None` if it is neither a text nor a list of texts.
fn names(after: &Spanned<Value>) -> Option<Vec<String>> {
    match after.get_ref() {
        Value::Array(names) => names.iter().map(|name| name.as_str().map(str::to_owned)).collect(),
        name => Some(vec![name.as_str()?.to_owned()]),
    }
}

fn two() -> usize {
    2
}

fn some_faulty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Faulty>, D::Error> {
    faulty(deserializer).map(Some)
}

pub(super) fn some_duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    duration(deserializer).map(Some)
}
