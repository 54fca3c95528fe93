//! Tells the servers of a description from their clients, and guesses which roles each role calls
//! (`harness/docs/clusters.md`). The key `server` overrides the first guess, and a search observes the real calls.

use std::collections::BTreeSet;

use super::Description;
use super::placeholders::{OTHERS, in_braces};
use super::roles::Role;
use crate::store::event_logs::texts::PatternKey;
use crate::systems::mentions::mentions;

/// The patterns that only the replicas of a consensus algorithm have.
const REPLICA_KEYS: [PatternKey; 3] = [PatternKey::Vote, PatternKey::Installed, PatternKey::State];
/// The most nodes of a role whose names are looked for. A text that names any node usually names the first ones.
const HOST_NAMES_MAX: u16 = 9;

impl Description {
    /// For each role, by its position: whether other nodes may call it.
    pub(crate) fn servers(&self) -> Vec<bool> {
        let mentioned = Vec::from_iter(self.roles.iter().map(|role| self.roles_mentioned_by(role)));
        let guess = |position: usize| self.seems_to_serve(position, &mentioned);
        let servers = Vec::from_iter(
            self.roles.iter().zip(0..).map(|(role, position)| role.server.unwrap_or_else(|| guess(position))),
        );
        if servers.contains(&true) {
            return servers;
        }

        // Some role has to serve: those that others wait for, or else all.
        let starts_first = |role: &Role| role.depth == 0 && self.is_awaited(role);
        let any_starts_first = self.roles.iter().any(starts_first);
        let serves = |role: &Role| self.has_daemons(role) && (starts_first(role) || !any_starts_first);
        self.roles.iter().map(|role| role.server.unwrap_or_else(|| serves(role))).collect()
    }

    /// The names of the roles that the role at this position probably calls. `servers` is the result of
    /// [`Self::servers`].
    pub(super) fn roles_called_by(&self, position: usize, servers: &[bool]) -> Vec<String> {
        let role = &self.roles[position];
        let mut called = self.roles_mentioned_by(role);
        // The key `server` may have made a client of a role that the texts name, or of one that names its peers.
        called.retain(|other| self.roles[*other].server != Some(false));

        // A role that names no other may have the addresses in its scripts.
        if called.iter().all(|other| *other == position) {
            let may_call = |other: &usize| {
                let name = &self.roles[*other].name;
                servers[*other] && (!servers[position] || role.after.contains(name) || role.after_start.contains(name))
            };
            called.extend((0..self.roles.len()).filter(may_call));
        }
        called.into_iter().map(|other| self.roles[other].name.clone()).collect()
    }

    /// Whether the nodes of a role report events that promises are about.
    pub(super) fn reports_events(&self, role: &Role) -> bool {
        let broadcasts =
            role.adapter.iter().flat_map(|adapter| &adapter.asks).any(|name| name.get_ref() == "broadcast");
        broadcasts || self.processes_of(role).any(|(_, process)| !process.texts().is_empty())
    }

    /// Guesses whether the role at this position is a server. `mentioned` has [`Self::roles_mentioned_by`] for each
    /// role.
    fn seems_to_serve(&self, position: usize, mentioned: &[BTreeSet<usize>]) -> bool {
        let role = &self.roles[position];
        if !self.has_daemons(role) {
            return false;
        }

        let is_mentioned = mentioned.iter().any(|roles| roles.contains(&position));
        // Requests come from an adapter, or from tests, which go to the main role at position 0.
        let gets_requests = role.adapter.is_some() || position == 0 && self.has_tests() && !self.reports_events(role);
        let is_replica = role.membership.is_some()
            || self.processes_of(role).any(|(_, process)| REPLICA_KEYS.iter().any(|key| process.has_pattern(*key)));
        if is_mentioned || gets_requests || is_replica || self.roles.len() == 1 {
            return true;
        }

        // A worker may have a port for its health check alone.
        let calls_others = !mentioned[position].is_empty();
        let listens = role.all_ready().any(|ready| ready.has_port())
            || self.texts_of_role(role).iter().any(|text| text.contains("{address"));
        match listens {
            true => !calls_others || self.is_awaited(role),
            // A daemon that neither calls nor reports anything can only be there to serve.
            false => !calls_others && !self.reports_events(role),
        }
    }

    /// The positions of the roles whose addresses or host names are in the texts of a role.
    fn roles_mentioned_by(&self, role: &Role) -> BTreeSet<usize> {
        let texts = self.texts_of_role(role);
        let placeholders = BTreeSet::from_iter(texts.iter().flat_map(|text| in_braces(text)).map(|(_, name)| name));

        let mut mentioned = BTreeSet::new();
        for (position, other) in self.roles.iter().enumerate() {
            let is_same_role = other.name == role.name;
            // `{db.majority}` is only a number, but any other `{db.…}` gives an address or a name.
            let has_placeholder = placeholders.iter().any(|name| {
                let (prefix, rest) = name.split_once('.').unwrap_or((name, ""));
                prefix == other.name && rest != "majority" || is_same_role && self.is_about_peers(role, prefix)
            });

            // A lone node that has its own name in a text has no peers.
            let mut hosts = Vec::from_iter((1..=HOST_NAMES_MAX).map(|number| other.node(number)));
            hosts.extend(other.listed.iter().flat_map(|node| node.hosts()).map(str::to_owned));
            let may_name = !is_same_role || other.nodes != Some(1);
            let has_host = hosts.iter().any(|host| texts.iter().any(|text| mentions(text, host)));
            // On a shared localhost, the addresses may be built into the programs.
            let may_reach = self.shares_localhost() && self.has_daemons(other) && other.server != Some(false);
            if has_placeholder || may_name && (has_host || may_reach) {
                mentioned.insert(position);
            }
        }
        mentioned
    }

    /// Whether a placeholder that begins with this word stands for other nodes of the same role.
    fn is_about_peers(&self, role: &Role, prefix: &str) -> bool {
        [OTHERS, "first"].contains(&prefix) || role.each.contains_key(prefix) || self.each.contains_key(prefix)
    }

    /// All texts that may tell a role's programs where to connect.
    fn texts_of_role<'a>(&'a self, role: &'a Role) -> Vec<&'a String> {
        let mut texts = self.templates_of_role(role);
        for (_, process) in self.processes_of(role) {
            texts.extend(process.file.iter().map(|file| &file.text));
        }
        texts.extend(role.listed.iter().flat_map(|node| node.texts()));
        texts
    }

    fn has_daemons(&self, role: &Role) -> bool {
        self.processes_of(role).next().is_some()
    }

    /// Whether another role starts after this one.
    fn is_awaited(&self, role: &Role) -> bool {
        self.roles.iter().any(|other| other.after.contains(&role.name) || other.after_start.contains(&role.name))
    }
}

#[cfg(test)]
mod tests;
