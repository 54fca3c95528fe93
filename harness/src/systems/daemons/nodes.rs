//! Nodes that differ: the entries `[[node]]` of a role.

use std::collections::BTreeMap;

use serde::Deserialize;
use toml::Spanned;

use super::description::{File, Process};
use super::ready::Ready;
use super::restart::Restart;
use super::roles::Role;
use super::{Description, Real};
use crate::config::diagnostic::Mistake;
use crate::host::text::suggested;

/// The longest host name that Linux takes, and the longest further name.
const HOST_MAX: [usize; 2] = [64, 253];

/// What one node has of its own. The keys of a daemon are for the first one of its role.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ListedNode {
    /// Its host name, and further names.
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
    /// In the image, if that daemon has one.
    file: Vec<File>,
    pub(super) ready: Option<Ready>,
    restart: Option<Restart>,
}

impl ListedNode {
    /// The first daemon of its role, as it runs here.
    fn applied(&self, usual: &Process) -> Process {
        let (own, mut daemon) = (self.clone(), usual.clone());
        daemon.restart = own.restart.or(daemon.restart);
        daemon.image = own.image.or(daemon.image);
        daemon.entrypoint = own.entrypoint.or(daemon.entrypoint);
        daemon.command = own.command.unwrap_or(daemon.command);
        (daemon.user, daemon.folder) = (own.user.or(daemon.user), own.folder.or(daemon.folder));
        daemon.environment.extend(own.environment);
        daemon.data.extend(own.data);
        daemon.tmpfs.extend(own.tmpfs);
        daemon.init = own.init.unwrap_or(daemon.init);
        if daemon.image.is_some() {
            daemon.file.retain(|file| own.file.iter().all(|its| its.path != file.path));
            daemon.file.extend(own.file);
        }
        daemon
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().map(|host| host.get_ref().as_str())
    }
}

impl Role {
    /// Its `ready`, and those of its nodes.
    pub(crate) fn all_ready(&self) -> impl Iterator<Item = &Ready> {
        std::iter::once(&self.ready).chain(self.listed.iter().flat_map(|node| &node.ready))
    }
}

impl Description {
    pub(super) fn lists_nodes(&self) -> bool {
        self.roles.iter().any(|role| !role.listed.is_empty())
    }

    /// The daemons of a node of this role.
    pub(super) fn daemons_on(&self, role: &Role, node: Option<&ListedNode>) -> Vec<Process> {
        let daemon = |(nth, (_, usual)): (usize, (usize, &Process))| {
            node.filter(|_| nth == 0).map_or_else(|| usual.clone(), |node| node.applied(usual))
        };
        self.processes_of(role).enumerate().map(daemon).collect()
    }

    /// The daemons of the node that a key names, which must be no client machine.
    pub(super) fn daemons_of_server(&self, node: &Spanned<String>) -> Result<Vec<Process>, Mistake> {
        let mut known = Vec::new();
        for (_, role) in
            self.roles.iter().enumerate().filter(|(at, role)| *at == 0 || self.processes_of(role).next().is_some())
        {
            for number in 1..=role.nodes.unwrap_or(3).max(role.max_nodes.or(role.min_nodes).unwrap_or(0)) {
                if role.node(number) == *node.get_ref() {
                    return Ok(self.daemons_on(role, role.listed.get(usize::from(number) - 1)));
                }
                known.push(role.node(number));
            }
        }
        let meant = suggested(node.get_ref(), known.iter().map(String::as_str));
        Err(Mistake::at(node, format!("unknown server {node}{meant} (known: {})", known.join(", "))))
    }

    /// The daemons of a role, in each form that they have on some node.
    pub(super) fn daemons_in_all_forms(&self, role: &Role) -> Vec<Process> {
        let has_usual =
            role.listed.is_empty() || role.max_nodes.is_none_or(|most| usize::from(most) > role.listed.len());
        let nodes = role.listed.iter().map(Some).chain(has_usual.then_some(None));
        nodes.flat_map(|node| self.daemons_on(role, node)).collect()
    }

    /// The same for all roles.
    pub(super) fn all_daemons(&self) -> impl Iterator<Item = Process> {
        self.roles.iter().flat_map(|role| self.daemons_in_all_forms(role))
    }

    pub(super) fn check_nodes(&self, text: &str) -> Result<(), Mistake> {
        for role in self.roles.iter().filter(|role| !role.listed.is_empty()) {
            let refused = |why: String| Err(super::mistakes::near(text, r"\bnode\s*(=|\]\])", why));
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
                node.file.iter().try_for_each(|file| file.check(text))?;
                (0..).zip(&node.hosts).try_for_each(|(at, host)| check_host(host, at))?;
            }
        }
        Ok(())
    }
}

fn check_host(host: &Spanned<String>, position: usize) -> Result<(), Mistake> {
    let (name, most) = (host.get_ref(), HOST_MAX[position.min(1)]);
    let is_plain = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    if !is_plain || name.len() > most || name == "localhost" || name.parse::<std::net::Ipv4Addr>().is_ok() {
        return Err(Mistake::at(
            host,
            format!("{name:?} is not a valid hostname: use at most {most} letters, digits, -, _ and dots"),
        ));
    }
    Ok(())
}

impl Real {
    /// The entry of a node, if its role lists it.
    fn listed(&self, names: &[String], node: usize) -> Option<&ListedNode> {
        let role = self.role(&names[node]);
        role.listed.first().and_then(|_| role.listed.get(self.number(names, node) - 1))
    }

    pub(super) fn daemons_on(&self, names: &[String], node: usize) -> Vec<Process> {
        self.description.daemons_on(self.role(&names[node]), self.listed(names, node))
    }

    pub(super) fn ready_of(&self, names: &[String], node: usize) -> &Ready {
        self.listed(names, node).and_then(|of| of.ready.as_ref()).unwrap_or(&self.role(&names[node]).ready)
    }

    /// The files of a node that belong to no image.
    pub(super) fn files_on(&self, names: &[String], node: usize) -> impl Iterator<Item = &File> {
        let role = &self.role(&names[node]).name;
        let own = self.listed(names, node).filter(|_| self.daemons_on(names, node)[0].image.is_none());
        self.description
            .file
            .iter()
            .filter(move |file| file.role == *role)
            .chain(own.into_iter().flat_map(|of| &of.file))
    }

    /// The host names of a node that has some of its own.
    pub(super) fn hosts_of(&self, names: &[String], node: usize) -> impl Iterator<Item = &str> {
        self.listed(names, node).into_iter().flat_map(ListedNode::hosts)
    }

    /// Those of all such nodes.
    pub(crate) fn hosts(&self, names: &[String]) -> BTreeMap<String, Vec<String>> {
        let all = (0..names.len())
            .map(|node| (names[node].clone(), Vec::from_iter(self.hosts_of(names, node).map(str::to_owned))));
        all.filter(|(_, hosts)| !hosts.is_empty()).collect()
    }
}
