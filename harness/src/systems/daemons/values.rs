//! Computes the values of placeholders such as `{address}` and `{peers}`, for one start of a node or one command on it.
//!
//! The values depend on the node, its role, and the current members of the cluster. `placeholders.rs` substitutes them.
//! Throughout this file, `names` lists all nodes of the run, and a node is a position in that list.

use std::path::Path;

use super::placeholders::{OTHERS, Placeholders};
use super::roles::{Role, TOP};
use super::{MemberView, Membership, RealSystem};
use crate::testbed::machines::{address, address6};

/// The state from which one node's placeholder values are computed.
struct ValueSource<'a> {
    real: &'a RealSystem,
    names: &'a [String],
    view: &'a MemberView,
    /// The node for which values are computed.
    viewer: usize,
}

impl RealSystem {
    /// The role of a node.
    pub(super) fn role(&self, node: &str) -> &Role {
        &self.description.roles[self.description.role_of(node).unwrap_or(0)]
    }

    /// Whether temblor has added this node for tests.
    pub(crate) fn is_added(&self, node: &str) -> bool {
        self.role(node).is_added
    }

    /// The number of a node within its role, from 1.
    pub(super) fn number(&self, names: &[String], node: usize) -> usize {
        names[..=node].iter().filter(|other| self.role(other).name == self.role(&names[node]).name).count()
    }

    /// The members of a role, as `viewer` sees them. A viewer that joins comes last: as the first node, it would found
    /// a new cluster.
    pub(super) fn members(&self, role: &Role, names: &[String], view: &MemberView, viewer: usize) -> Vec<usize> {
        let is_member = |node: &usize| self.role(&names[*node]).name == role.name && !view.absent.contains(node);
        let mut members: Vec<usize> = (0..names.len()).filter(is_member).collect();
        members.sort_by_key(|node| *node == viewer && view.joined.contains_key(node));
        members
    }

    /// The values of all placeholders on a node. `data` is its data directory.
    pub(super) fn placeholders(
        &self,
        Membership { names, node, .. }: Membership<'_>,
        view: &MemberView,
        data: &Path,
        description_folder: &Path,
    ) -> Placeholders {
        let source = ValueSource { real: self, names, view, viewer: node };
        let shared = source.shared_values();
        let placeholders = source
            .values_of_node(node, &shared)
            .with("data", data.to_string_lossy())
            .with("here", description_folder.to_string_lossy());
        source.with_lists(placeholders, &shared)
    }
}

impl ValueSource<'_> {
    /// The values that don't refer to a node's own name or role, such as `{db.majority}` and `{HOST.address}`.
    fn shared_values(&self) -> Placeholders {
        let description = &self.real.description;
        let mut placeholders = Placeholders::default();
        if description.has_roles() {
            for role in &description.roles {
                placeholders = self.with_role_values(placeholders, role, &format!("{}.", role.name));
            }
        }
        // Go backwards, so that a host name that several nodes have means the first of them.
        for node in (0..self.names.len()).rev() {
            for host in self.real.hosts_of(self.names, node) {
                placeholders = placeholders.with(&format!("{host}.address"), address(node).to_string());
            }
        }
        if description.has_braces() {
            placeholders = placeholders.with("brace", "{");
        }
        placeholders
    }

    /// Adds the first member and the majority of a role, with `prefix` before the name of each placeholder.
    fn with_role_values(&self, placeholders: Placeholders, role: &Role, prefix: &str) -> Placeholders {
        let members = self.real.members(role, self.names, self.view, self.viewer);
        let first = members.first().copied().unwrap_or(self.viewer);
        placeholders
            .with(&format!("{prefix}first.address"), address(first).to_string())
            .with(&format!("{prefix}first.name"), &self.names[first])
            .with(&format!("{prefix}majority"), (members.len() / 2 + 1).to_string())
    }

    /// The `shared` values, plus the values that describe `node`, such as `{name}` and `{address}`.
    fn values_of_node(&self, node: usize, shared: &Placeholders) -> Placeholders {
        let description = &self.real.description;
        let name = self.names[node].as_str();
        let role = self.real.role(name);
        let mut placeholders = self
            .with_role_values(shared.clone(), role, "")
            .with("name", name)
            .with("number", self.real.number(self.names, node).to_string())
            .with("address", address(node).to_string())
            .with("address6", address6(node).to_string());
        if description.lists_nodes() {
            let host = self.real.hosts_of(self.names, node).next().unwrap_or(name);
            placeholders = placeholders.with("host", host);
        }
        if description.has_roles() {
            placeholders = placeholders.with("role", &role.name);
        }
        if let Some(port) = description.port_of(role, self.real.number(self.names, node)) {
            placeholders = placeholders.with("port", port.to_string());
        }
        if role.membership.is_some() {
            placeholders = placeholders.with("generation", self.view.generation(node).to_string());
        }
        placeholders
    }

    /// Adds the lists that the `[each]` tables define. A later list replaces an earlier one with the same name.
    fn with_lists(&self, mut placeholders: Placeholders, shared: &Placeholders) -> Placeholders {
        let description = &self.real.description;
        // If the top level is not a role, its lists cover the nodes of all roles.
        for (key, template) in &description.each {
            let is_member = |node: &usize| !self.view.absent.contains(node) && !self.real.is_added(&self.names[*node]);
            let nodes: Vec<usize> = (0..self.names.len()).filter(is_member).collect();
            placeholders = self.with_unprefixed_list(placeholders, key, template, &nodes, shared);
        }
        // The viewer's own role comes last, so that its lists hide those of the top level.
        let viewer_role = self.real.role(&self.names[self.viewer]);
        for role in description.roles.iter().filter(|role| role.name != viewer_role.name).chain([viewer_role]) {
            for (key, template) in &role.each {
                let members = self.real.members(role, self.names, self.view, self.viewer);
                if description.has_roles() {
                    placeholders = placeholders
                        .with_list(&format!("{}.{key}", role.name), &self.entries(template, &members, shared));
                }
                if role.name == viewer_role.name || role.name == TOP {
                    placeholders = self.with_unprefixed_list(placeholders, key, template, &members, shared);
                }
            }
        }
        placeholders
    }

    /// Adds a list without a role's prefix: `{KEY}` for all `nodes`, and `{others.KEY}` for all but the viewer.
    fn with_unprefixed_list(
        &self,
        placeholders: Placeholders,
        key: &str,
        template: &str,
        nodes: &[usize],
        shared: &Placeholders,
    ) -> Placeholders {
        let placeholders = placeholders.with_list(key, &self.entries(template, nodes, shared));
        // If a role is named `others`, the prefix means that role.
        if self.real.description.roles.iter().any(|role| role.name == OTHERS) {
            return placeholders;
        }
        let others: Vec<usize> = nodes.iter().copied().filter(|node| *node != self.viewer).collect();
        placeholders.with_list(&format!("{OTHERS}.{key}"), &self.entries(template, &others, shared))
    }

    /// The entries of a list: `template` filled in for each of the nodes, in the order of their positions.
    fn entries(&self, template: &str, nodes: &[usize], shared: &Placeholders) -> Vec<String> {
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable();
        nodes.into_iter().map(|node| self.values_of_node(node, shared).fill(template)).collect()
    }
}
