//! The values of the words in braces, for one start of a node or one command on it.

use std::path::Path;

use super::placeholders::{OTHERS, Words};
use super::roles::{Role, TOP};
use super::{MemberView, Membership, Real};
use crate::host::sort::SortCold;
use crate::testbed::machines::{address, address6};

impl Real {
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

    /// The members of a role, as a node sees them. One that joins is not the first: that one would found a new cluster.
    pub(super) fn members(&self, role: &Role, names: &[String], view: &MemberView, viewer: usize) -> Vec<usize> {
        let is_member = |node: &usize| self.role(&names[*node]).name == role.name && !view.absent.contains(node);
        let mut members: Vec<usize> = (0..names.len()).filter(is_member).collect();
        members.sort_cold_by_key(|node| *node == viewer && view.joined.contains_key(node));
        members
    }

    /// The values on a node with this data directory, and this folder of the description.
    pub(super) fn words(
        &self,
        Membership { names, node, .. }: Membership<'_>,
        view: &MemberView,
        data: &Path,
        here: &Path,
    ) -> Words {
        let description = &self.description;
        let of_role = |role: &Role, prefix: &str, words: Words| {
            let members = self.members(role, names, view, node);
            let first = members.first().copied().unwrap_or(node);
            words
                .with(&format!("{prefix}first.address"), address(first).to_string())
                .with(&format!("{prefix}first.name"), &names[first])
                .with(&format!("{prefix}majority"), (members.len() / 2 + 1).to_string())
        };
        let named_roles = || description.roles.iter().filter(|_| description.has_roles());
        let mut shared =
            named_roles().fold(Words::default(), |words, role| of_role(role, &format!("{}.", role.name), words));
        // A name that several nodes have means the first.
        for (at, host) in (0..names.len()).rev().flat_map(|at| self.hosts_of(names, at).map(move |host| (at, host))) {
            shared = shared.with(&format!("{host}.address"), address(at).to_string());
        }
        let shared = if description.has_braces() { shared.with("brace", "{") } else { shared };
        let of_node = |at: usize| {
            let role = self.role(&names[at]);
            let words = of_role(role, "", shared.clone())
                .with("name", &names[at])
                .with("number", self.number(names, at).to_string())
                .with("address", address(at).to_string())
                .with("address6", address6(at).to_string());
            let host = || self.hosts_of(names, at).next().unwrap_or(&names[at]);
            let words = if description.lists_nodes() { words.with("host", host()) } else { words };
            let words = if description.has_roles() { words.with("role", &role.name) } else { words };
            if role.membership.is_some() { words.with("generation", view.generation(at).to_string()) } else { words }
        };
        let list = |text: &str, mut nodes: Vec<usize>| {
            nodes.sort_unstable();
            Vec::from_iter(nodes.into_iter().map(|at| of_node(at).fill(text)))
        };
        // A role may have that name.
        let has_others = description.roles.iter().all(|role| role.name != OTHERS);
        let with_own_list = |words: Words, key: &str, text: &str, mut nodes: Vec<usize>| {
            let words = words.with_list(key, &list(text, nodes.clone()));
            nodes.retain(|other| *other != node);
            if has_others { words.with_list(&format!("{OTHERS}.{key}"), &list(text, nodes)) } else { words }
        };
        let mut words = of_node(node).with("data", data.to_string_lossy()).with("here", here.to_string_lossy());
        for (key, text) in &description.each {
            let nodes = (0..names.len()).filter(|at| !view.absent.contains(at) && !self.role(&names[*at]).is_added);
            words = with_own_list(words, key, text, nodes.collect());
        }
        // A role's own list hides one of the top level.
        let own = self.role(&names[node]);
        for role in description.roles.iter().filter(|role| role.name != own.name).chain([own]) {
            for (key, text) in &role.each {
                let members = self.members(role, names, view, node);
                if description.has_roles() {
                    words = words.with_list(&format!("{}.{key}", role.name), &list(text, members.clone()));
                }
                if role.name == own.name || role.name == TOP {
                    words = with_own_list(words, key, text, members);
                }
            }
        }
        words
    }
}
