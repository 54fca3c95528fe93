//! The `[[node]]` entries of a description, which give single nodes of a role their own settings.
//!
//! The nodes of a role normally all run the same daemons. The n-th entry overrides the role's first daemon on the n-th
//! node, and can give that node host names and its own `ready` check. This file validates the entries and applies them.

use std::collections::BTreeMap;

use serde::Deserialize;
use toml::Spanned;

use super::description::{File, Process};
use super::ready::Ready;
use super::restart::Restart;
use super::roles::Role;
use super::{Description, RealSystem};
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;

/// The longest host name that Linux accepts.
const HOST_NAME_MAX: usize = 64;
/// The longest additional name of a node.
const ALIAS_MAX: usize = 253;

/// One `[[node]]` entry. The keys that it shares with `[[process]]` apply to the first daemon of the role.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ListedNode {
    /// The node's host name, followed by its aliases.
    hosts: Vec<Spanned<String>>,
    pub(super) image: Option<Spanned<String>>,
    entrypoint: Option<Vec<String>>,
    pub(super) command: Option<Vec<String>>,
    user: Option<String>,
    folder: Option<String>,
    environment: BTreeMap<String, String>,
    data: Vec<String>,
    tmpfs: Vec<String>,
    init: Option<bool>,
    /// Files for this node. They go into the first daemon's image if it has one.
    file: Vec<File>,
    pub(super) ready: Option<Ready>,
    restart: Option<Restart>,
}

impl ListedNode {
    /// Returns the role's first daemon, `shared`, with this node's settings applied.
    fn apply_to(&self, shared: &Process) -> Process {
        let entry = self.clone();
        let mut daemon = shared.clone();
        daemon.restart = entry.restart.or(daemon.restart);
        daemon.image = entry.image.or(daemon.image);
        daemon.entrypoint = entry.entrypoint.or(daemon.entrypoint);
        daemon.command = entry.command.unwrap_or(daemon.command);
        daemon.user = entry.user.or(daemon.user);
        daemon.folder = entry.folder.or(daemon.folder);
        daemon.environment.extend(entry.environment);
        daemon.data.extend(entry.data);
        daemon.tmpfs.extend(entry.tmpfs);
        daemon.init = entry.init.unwrap_or(daemon.init);
        if daemon.image.is_some() {
            daemon.file.retain(|file| entry.file.iter().all(|entry_file| entry_file.path != file.path));
            daemon.file.extend(entry.file);
        }
        daemon
    }

    /// The node's own arguments, variables and files.
    pub(super) fn texts(&self) -> impl Iterator<Item = &String> {
        let files = self.file.iter().map(|file| &file.text);
        self.command.iter().flatten().chain(self.environment.values()).chain(files)
    }

    /// The node's host name, followed by its aliases.
    pub(super) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().map(|host| host.get_ref().as_str())
    }
}

impl Role {
    /// The role's `ready` check, followed by the checks of its listed nodes.
    pub(crate) fn all_ready(&self) -> impl Iterator<Item = &Ready> {
        std::iter::once(&self.ready).chain(self.listed.iter().flat_map(|node| &node.ready))
    }
}

impl Description {
    /// Whether any role has `[[node]]` entries.
    pub(super) fn lists_nodes(&self) -> bool {
        self.roles.iter().any(|role| !role.listed.is_empty())
    }

    /// The daemons on a node of `role`. `node` is the node's entry, if it has one.
    pub(super) fn daemons_on(&self, role: &Role, node: Option<&ListedNode>) -> Vec<Process> {
        let mut daemons: Vec<Process> = self.processes_of(role).map(|(_, daemon)| daemon.clone()).collect();
        if let Some(node) = node
            && let Some(first) = daemons.first_mut()
        {
            *first = node.apply_to(first);
        }
        daemons
    }

    /// The daemons on the server with this name. Fails for an unknown name, and for a client machine.
    pub(super) fn daemons_of_server(&self, node: &Spanned<String>) -> Result<Vec<Process>, Mistake> {
        let mut known = Vec::new();
        for (position, role) in self.roles.iter().enumerate() {
            let is_server = position == 0 || self.processes_of(role).next().is_some();
            if !is_server {
                continue;
            }
            let default_size = role.nodes.unwrap_or(3);
            let largest_size = default_size.max(role.max_nodes.or(role.min_nodes).unwrap_or(0));
            for number in 1..=largest_size {
                if role.node(number) == *node.get_ref() {
                    return Ok(self.daemons_on(role, role.listed.get(usize::from(number) - 1)));
                }
                known.push(role.node(number));
            }
        }
        let suggestion = suggested(node.get_ref(), known.iter().map(String::as_str));
        Err(Mistake::at(node, format!("unknown server {node}{suggestion} (known: {})", known.join(", "))))
    }

    /// Every version of a role's daemons that some node may run: as each `[[node]]` entry changes them, and unchanged
    /// if the role can have further nodes.
    pub(super) fn daemons_in_all_forms(&self, role: &Role) -> Vec<Process> {
        let mut daemons = Vec::new();
        for node in &role.listed {
            daemons.extend(self.daemons_on(role, Some(node)));
        }
        let can_have_unlisted_nodes =
            role.listed.is_empty() || role.max_nodes.is_none_or(|max_nodes| usize::from(max_nodes) > role.listed.len());
        if can_have_unlisted_nodes {
            daemons.extend(self.daemons_on(role, None));
        }
        daemons
    }

    /// The daemons of all roles, in every form that they have on some node.
    pub(super) fn all_daemons(&self) -> impl Iterator<Item = Process> {
        self.roles.iter().flat_map(|role| self.daemons_in_all_forms(role))
    }

    /// Validates the `[[node]]` entries. `text` is the description's source, in which mistakes are located.
    pub(super) fn check_nodes(&self, text: &str) -> Result<(), Mistake> {
        for role in self.roles.iter().filter(|role| !role.listed.is_empty()) {
            let refused = |why: String| Err(super::mistakes::mistake_near(text, r"\bnode\s*(=|\]\])", why));
            if self.processes_of(role).next().is_none() {
                return refused(format!("the nodes of {} run no process", role.name));
            }
            let count = role.listed.len();
            if role.nodes.is_some_and(|nodes| usize::from(nodes) != count) && role.min_nodes == role.max_nodes {
                return refused(format!(
                    "{} lists {count} nodes, which does not match `nodes`; remove `nodes`",
                    role.name
                ));
            }
            if role.adapter.is_some() && role.listed.iter().any(|node| node.ready.is_some()) {
                return refused("these nodes are ready when their adapter answers `init`; remove `ready`".to_owned());
            }
            for node in &role.listed {
                for file in &node.file {
                    file.check(text)?;
                }
                for (position, host) in node.hosts.iter().enumerate() {
                    check_host(host, if position == 0 { HOST_NAME_MAX } else { ALIAS_MAX })?;
                }
            }
        }
        Ok(())
    }
}

/// Checks that `host` is a valid host name of at most `length_max` characters.
fn check_host(host: &Spanned<String>, length_max: usize) -> Result<(), Mistake> {
    let name = host.get_ref();
    let is_plain = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    if !is_plain || name.len() > length_max || name == "localhost" || name.parse::<std::net::Ipv4Addr>().is_ok() {
        return Err(Mistake::at(
            host,
            format!("{name:?} is not a valid hostname: use at most {length_max} letters, digits, -, _ and dots"),
        ));
    }
    Ok(())
}

// In these methods, `names` lists all nodes of the run, and `node` is a position in that list.
impl RealSystem {
    /// The `[[node]]` entry of a node, if it has one.
    fn listed(&self, names: &[String], node: usize) -> Option<&ListedNode> {
        let role = self.role(&names[node]);
        if role.listed.is_empty() {
            return None;
        }
        role.listed.get(self.number(names, node) - 1)
    }

    /// The daemons on a node, with its entry applied.
    pub(super) fn daemons_on(&self, names: &[String], node: usize) -> Vec<Process> {
        self.description.daemons_on(self.role(&names[node]), self.listed(names, node))
    }

    /// The `ready` check of a node as written: the one in its entry, or else its role's.
    pub(super) fn ready_of(&self, names: &[String], node: usize) -> &Ready {
        let listed_check = self.listed(names, node).and_then(|entry| entry.ready.as_ref());
        listed_check.unwrap_or(&self.role(&names[node]).ready)
    }

    /// The files of a node that belong to no image.
    pub(super) fn files_on(&self, names: &[String], node: usize) -> impl Iterator<Item = &File> {
        let role = &self.role(&names[node]).name;
        let role_files = self.description.file.iter().filter(move |file| file.role == *role);
        let node_files: &[File] = match self.listed(names, node) {
            Some(entry) if self.daemons_on(names, node)[0].image.is_none() => &entry.file,
            _ => &[],
        };
        role_files.chain(node_files)
    }

    /// The host names that a node's entry gives it, if any.
    pub(super) fn hosts_of(&self, names: &[String], node: usize) -> impl Iterator<Item = &str> {
        self.listed(names, node).into_iter().flat_map(ListedNode::hosts)
    }

    /// The host names of every node whose entry gives it some, by node name.
    pub(crate) fn hosts(&self, names: &[String]) -> BTreeMap<String, Vec<String>> {
        let mut by_node = BTreeMap::new();
        for (node, name) in names.iter().enumerate() {
            let hosts: Vec<String> = self.hosts_of(names, node).map(str::to_owned).collect();
            if !hosts.is_empty() {
                by_node.insert(name.clone(), hosts);
            }
        }
        by_node
    }
}
