//! Builds and validates the roles of a description.
//!
//! Each `[role.NAME]` table becomes a [`Role`], and so do the keys at the top level. A role's files, preparations,
//! processes and actions move into the description's own lists, tagged with the role. The keys `after` and
//! `after-start` give the order in which roles start.
//!
//! `gather_roles` runs once, right after the TOML is parsed. It empties `Description::role`, the tables as they were
//! written, and fills `Description::roles`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use temblor_node::model::Faulty;
use temblor_workloads::draw::nearest;
use temblor_workloads::workloads::TESTS;
use toml::{Spanned, Value};

use super::{Role, RoleTable, SetupStep, TOP};
use crate::config::diagnostic::Mistake;
use crate::systems::daemons::Description;
use crate::systems::daemons::description::{Action, Adapter, File, Prepare, Process};
use crate::systems::daemons::features::check_name;
use crate::systems::daemons::mistakes::mistake_near;
use crate::systems::daemons::nodes::ListedNode;
use crate::systems::daemons::ready::Ready;

/// The most nodes of one role.
const NODES_MAX: u16 = 100;
/// The most roles of one description.
const ROLES_MAX: usize = 32;
/// Names that no role can have, because they already mean something else, as in `{first.address}`.
const RESERVED: [&str; 6] = ["first", "others", "all", "peer", "leader", "n"];

/// The `[role.NAME]` tables of a description, by name.
type RoleTables = BTreeMap<Spanned<String>, RoleTable>;

impl RoleTable {
    /// Whether the table has keys of its own, so that it is not just the result of a misspelt `[[role.NAME.process]]`.
    fn has_own_keys(&self) -> bool {
        self.nodes.is_some()
            || self.after.is_some()
            || self.after_start.is_some()
            || self.ready.is_some()
            || self.faulty.is_some()
            || self.server.is_some()
            || self.min_nodes.is_some()
            || !self.node.is_empty()
    }
}

impl Description {
    /// Turns the top level and the `[role.NAME]` tables into `roles`, with the main role first.
    pub(in crate::systems::daemons) fn gather_roles(&mut self, text: &str) -> Result<(), Mistake> {
        let tables = std::mem::take(&mut self.role);
        if let Some(name) = tables.keys().nth(ROLES_MAX) {
            return Err(Mistake::at(name, format!("a description can have at most {ROLES_MAX} roles")));
        }

        let top_level_role = self.take_top_level(!tables.is_empty(), text)?;
        let has_top_level_role = top_level_role.is_some();
        self.roles.extend(top_level_role);
        // Both `has_tests()` and the list `test` are consulted, here and below: the method skips tests that only send
        // background requests, and the list lacks the Antithesis tests.
        for (name, table) in tables.clone() {
            check_table(&name, &table, has_top_level_role, self.has_tests() || !self.test.is_empty())?;
            check_spelling(&name, &table, &tables)?;
            self.add_role(name.into_inner(), table);
        }

        // A test without `on` runs on a client machine, which is a node without daemons.
        let has_clients = self.roles.iter().any(|role| self.processes_of(role).next().is_none());
        let has_test_without_on =
            self.targets_of_tests().any(|on| on.is_none()) || self.test.iter().any(|test| test.on.is_none());
        if !has_clients && has_test_without_on {
            self.add_clients();
        }

        self.order_roles(&tables)?;
        self.choose_main_adapter(&tables)?;
        self.add_workload_of_tests();
        self.setup.iter().try_for_each(|step| self.check_setup_step(step))
    }

    /// Sets `adapter` to the first adapter of any role, and checks that all adapters support the same workloads.
    fn choose_main_adapter(&mut self, tables: &RoleTables) -> Result<(), Mistake> {
        let first = self.adapters().next().cloned();
        if let Some(first) = first {
            self.adapter = first;
        } else if !self.has_tests() && self.process.is_empty() {
            // A description with daemons is not rejected here, because their logs or replicas may be checked.
            let message = "the description needs an [adapter], at the top level or in a role, or a [[test]]".to_owned();
            return Err(Mistake { message, span: tables.keys().next().map(Spanned::span) });
        }

        if let Some(other) = self.adapters().find(|other| workload_names(other) != workload_names(&self.adapter)) {
            let message =
                format!("all adapters need the same `asks`; another one has {:?}", workload_names(&self.adapter));
            return Err(Mistake { message, span: other.asks.first().map(Spanned::span) });
        }
        Ok(())
    }

    /// Checks that a set-up step doesn't await nodes that start only after it, which would be a deadlock.
    fn check_setup_step(&self, step: &SetupStep) -> Result<(), Mistake> {
        let (step_position, _) = self.target_of_step(step)?;
        let step_role = &self.roles[step_position].name;

        // Collect the roles that wait for the step, directly or through others. Each round follows one more link.
        let mut blocked: Vec<&String> = Vec::new();
        for _ in 0..self.roles.len() {
            let waits = |role: &&Role| {
                role.after.contains(step_role) || role.dependencies().any(|name| blocked.contains(&name))
            };
            blocked = self.roles.iter().filter(waits).map(|role| &role.name).collect();
        }

        for awaited in &step.awaits {
            let (position, _) = self.resolve_target(Some(awaited))?;
            let name = &self.roles[position].name;
            if blocked.contains(&name) {
                return Err(Mistake::at(awaited, format!("{name} starts only after this step")));
            }
        }
        Ok(())
    }

    /// Moves the keys at the top level into a role. Returns `None` if only the `[role.NAME]` tables run anything.
    fn take_top_level(&mut self, has_tables: bool, text: &str) -> Result<Option<Role>, Mistake> {
        // Without an `[adapter]` table, the field holds an empty value.
        let adapter = if self.adapter.is_given { Some(self.adapter.clone()) } else { None };
        if has_tables && adapter.is_none() && self.process.is_empty() {
            self.check_no_top_level_node_keys(text)?;
            return Ok(None);
        }
        check_ready(self.ready.as_ref(), adapter.is_some())?;

        let listed_count = listed_size(&self.node);
        Ok(Some(Role {
            name: TOP.to_owned(),
            nodes: self.nodes.or(listed_count),
            min_nodes: self.min_nodes.or(listed_count),
            max_nodes: self.max_nodes.or(listed_count),
            listed: std::mem::take(&mut self.node),
            in_turn: self.in_turn,
            server: self.server,
            faulty: self.model.faulty,
            after: self.after.iter().flat_map(role_names).flatten().collect(),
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

    /// Rejects the top-level keys that would have no effect, because the top level has no nodes.
    fn check_no_top_level_node_keys(&self, text: &str) -> Result<(), Mistake> {
        let node_keys = [
            ("nodes", self.nodes.or(self.min_nodes).or(self.max_nodes).is_some()),
            ("[[file]]", !self.file.is_empty()),
            ("[[prepare]]", !self.prepare.is_empty()),
            ("[[action]]", !self.action.is_empty()),
            ("[membership]", self.membership.is_some()),
            ("ready", self.ready.is_some()),
            ("[[node]]", !self.node.is_empty()),
            ("in-turn", self.in_turn),
            ("server", self.server.is_some()),
        ];
        let Some((key, _)) = node_keys.iter().find(|(_, is_there)| *is_there) else { return Ok(()) };

        let message = format!("{key} at the top level does not apply to any node; move it into a role");
        Err(mistake_near(text, &format!(r"(?m)^[\[ ]*(min-|max-)?{}\b", key.trim_matches(['[', ']'])), message))
    }

    /// Adds the role of a table, and moves its files, preparations, processes and actions into the description's lists.
    fn add_role(&mut self, name: String, table: RoleTable) {
        // By default, nodes without daemons never crash.
        let default_faulty = if table.process.is_empty() { Faulty::None } else { self.model.faulty };

        self.file.extend(table.file.into_iter().map(|file| File { role: name.clone(), ..file }));
        self.prepare.extend(table.prepare.into_iter().map(|prepare| Prepare { role: name.clone(), ..prepare }));
        self.process.extend(table.process.into_iter().map(|process| Process { role: name.clone(), ..process }));
        self.action.extend(table.action.into_iter().map(|action| Action { role: name.clone(), ..action }));
        if let Some(replicas) = table.replicas {
            self.add_replicas(&name, replicas);
        }

        let listed_count = listed_size(&table.node);
        self.roles.push(Role {
            name,
            nodes: table.nodes.map(Spanned::into_inner).or(listed_count).or(table.min_nodes).or(Some(1)),
            min_nodes: table.min_nodes.or(listed_count),
            max_nodes: table.max_nodes.or(listed_count),
            listed: table.node,
            in_turn: table.in_turn,
            server: table.server,
            faulty: table.faulty.unwrap_or(default_faulty),
            after: table.after.iter().flat_map(role_names).flatten().collect(),
            after_start: table.after_start.iter().flat_map(role_names).flatten().collect(),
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
    pub(in crate::systems::daemons) fn add_clients(&mut self) {
        if self.roles.iter().any(|role| role.is_added) {
            return;
        }
        // Take the first free name of client, tester, testertester, and so on.
        let mut names = ["client".to_owned()].into_iter().chain((1..).map(|count| "tester".repeat(count)));
        let name = names.find(|name| self.find_role(name).is_err()).expect("there are few roles");
        self.add_role(name, RoleTable::default());
        self.roles.last_mut().expect("it has been added").is_added = true;
    }

    /// Adds `TESTS`, the workload in which no adapter gets requests, if the description has tests or no adapter.
    pub(in crate::systems::daemons) fn add_workload_of_tests(&mut self) {
        if self.is_test_workload(TESTS) && self.adapter.asks.iter().all(|name| name.get_ref() != TESTS) {
            // The span is empty, because the name is not in the source.
            self.adapter.asks.push(Spanned::new(0..0, TESTS.to_owned()));
        }
    }

    /// Checks that every `after` and `after-start` names existing roles.
    fn check_role_dependencies(&self, tables: &RoleTables) -> Result<(), Mistake> {
        let of_tables = tables.values().flat_map(|table| table.after.iter().chain(&table.after_start));
        for after in of_tables.chain(&self.after) {
            let Some(earlier) = role_names(after) else {
                return Err(Mistake::at(after, "expected a role name, or a list of role names"));
            };
            for name in &earlier {
                self.find_role(name).map_err(|message| Mistake::at(after, message))?;
            }
        }
        Ok(())
    }

    /// Computes each role's `depth`, the length of the longest chain of roles that start before it. Then puts the main
    /// role first: the top level, or else the daemons that start last.
    fn order_roles(&mut self, tables: &RoleTables) -> Result<(), Mistake> {
        self.check_role_dependencies(tables)?;

        // Each round follows one more dependency, and no chain without a cycle is longer than the list of roles.
        let mut roles = self.roles.clone();
        for _ in 0..roles.len() {
            let depths: BTreeMap<String, usize> = roles.iter().map(|role| (role.name.clone(), role.depth)).collect();
            for role in &mut roles {
                role.depth = role.dependencies().map(|name| depths[name] + 1).max().unwrap_or(0);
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

        roles.sort_by_key(|role| {
            let has_daemons = self.processes_of(role).next().is_some();
            Reverse((has_daemons, role.name == TOP, role.depth, role.adapter.is_some()))
        });
        self.roles = roles;
        Ok(())
    }
}

/// The names of the workloads that an adapter supports.
fn workload_names(adapter: &Adapter) -> Vec<&String> {
    adapter.asks.iter().map(Spanned::get_ref).collect()
}

/// Rejects a role that is probably a typo: a misspelt header such as `[[role.stor.process]]` would add a machine.
fn check_spelling(name: &Spanned<String>, table: &RoleTable, tables: &RoleTables) -> Result<(), Mistake> {
    if table.has_own_keys() {
        return Ok(());
    }
    let defined_roles = tables.iter().filter(|(_, other)| other.has_own_keys()).map(|(name, _)| &**name.get_ref());
    if let Some(meant) = nearest(name.get_ref(), defined_roles)
        && meant.bytes().next() == name.get_ref().bytes().next()
    {
        let message = format!("unknown role {name}; did you mean {meant}? To define a new role, give it `nodes = 1`");
        return Err(Mistake::at(name, message));
    }
    Ok(())
}

/// Checks a role's name and size, and that something runs on it. `has_top_level_role` is whether the top level is a
/// role too.
fn check_table(
    name: &Spanned<String>,
    table: &RoleTable,
    has_top_level_role: bool,
    has_tests: bool,
) -> Result<(), Mistake> {
    let text = check_name(name)?;
    let refused = |message: String| Err(Mistake::at(name, message));
    if RESERVED.contains(&text) || text == TOP && has_top_level_role || text.len() > 48 || text.contains('_') {
        let rule = "it is used in hostnames, so use at most 48 letters, digits and -";
        return refused(format!(
            "{text} is not a valid role name: {rule}; {}, {TOP} are reserved",
            RESERVED.join(", ")
        ));
    }
    if table.process.is_empty() && table.adapter.is_none() && !has_tests {
        return refused(format!("nothing would run on {text}; give it a [[role.{text}.process]] or an adapter"));
    }

    if table.process.is_empty() && table.server == Some(true) {
        return refused(format!("{text} can't be a server, because it has no [[role.{text}.process]]"));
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
fn listed_size(listed: &[ListedNode]) -> Option<u16> {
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
fn role_names(after: &Spanned<Value>) -> Option<Vec<String>> {
    match after.get_ref() {
        Value::Array(names) => names.iter().map(|name| name.as_str().map(str::to_owned)).collect(),
        name => Some(vec![name.as_str()?.to_owned()]),
    }
}
