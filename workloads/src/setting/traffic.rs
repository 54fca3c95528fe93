//! Which roles talk to each other: servers, their clients, and the kinds of connection between them.

use serde::{Deserialize, Serialize};

use super::{RoleSetting, Setting};

/// The most ports of a server that count separately. With more, it probably picks them at random.
const PORTS_MAX: usize = 4;

/// The connections that the nodes of one role open to a port of another role, or of their own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConnectionKind {
    /// The role that opens the connections.
    pub client: String,
    /// The role that accepts the connections.
    pub server: String,
    /// The server's TCP port. Absent for datagrams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
}

impl ConnectionKind {
    /// The connections between these roles.
    pub fn new(client: &str, server: &str, port: Option<u16>) -> Self {
        Self { client: client.to_owned(), server: server.to_owned(), port }
    }

    /// Whether the connections are between these two roles, in either direction.
    fn joins(&self, one: &str, other: &str) -> bool {
        self.client == one && self.server == other || self.client == other && self.server == one
    }

    fn has_roles_of(&self, other: &Self) -> bool {
        self.client == other.client && self.server == other.server
    }
}

impl RoleSetting {
    /// Whether other nodes may call the role's nodes.
    pub(crate) fn is_server(&self) -> bool {
        !self.is_client && !self.processes.is_empty()
    }

    /// Whether the role's nodes run a program under test, and not only an adapter that passes requests on.
    pub(crate) fn is_under_test(&self) -> bool {
        self.is_checked || !self.processes.is_empty()
    }
}

impl Setting {
    /// Whether the system under test has clients of its own.
    pub(crate) fn has_tested_clients(&self) -> bool {
        self.has_roles() && self.roles.iter().any(|role| !role.is_server() && role.is_under_test())
    }

    /// Whether the nodes of two roles are known to talk. The peers of a cluster count, however rarely they do.
    pub(crate) fn roles_communicate(&self, one: &RoleSetting, other: &RoleSetting) -> bool {
        let observed = &self.connections;
        if one.name == other.name {
            let are_peers = one.is_server() || one.calls.contains(&one.name) || !self.has_roles();
            return one.nodes.len() > 1 && (are_peers || observed.iter().any(|kind| kind.joins(&one.name, &one.name)));
        }

        // Trust the connections of earlier runs, or else the description's `calls`. Without either, assume that servers
        // talk to everybody.
        if observed.is_empty() && self.roles.iter().all(|role| role.calls.is_empty()) {
            return one.is_server() || other.is_server();
        }
        if observed.is_empty() {
            return one.calls.contains(&other.name) || other.calls.contains(&one.name);
        }
        observed.iter().any(|kind| kind.joins(&one.name, &other.name))
    }

    /// The roles from which a node has to be cut off to be alone. A client may learn of any server at run time.
    pub(crate) fn reachable_from(&self, role: &RoleSetting) -> Vec<&RoleSetting> {
        let may_talk = |other: &&RoleSetting| {
            self.roles_communicate(role, other) || other.name != role.name && (role.is_server() || other.is_server())
        };
        self.roles.iter().filter(may_talk).collect()
    }

    /// The kinds of TCP connection that earlier runs had. If a server seems to pick its ports at random, they count as
    /// one kind without a port.
    pub(crate) fn observed_connections(&self) -> Vec<ConnectionKind> {
        let is_known = |kind: &&ConnectionKind| self.role(&kind.client).is_ok() && self.role(&kind.server).is_ok();
        let mut observed = Vec::from_iter(self.connections.iter().filter(is_known).cloned());
        observed.retain(|kind| kind.port.is_some());
        observed.sort();

        let mut kinds = Vec::new();
        for same_roles in observed.chunk_by(ConnectionKind::has_roles_of) {
            if same_roles.len() > PORTS_MAX {
                kinds.push(ConnectionKind { port: None, ..same_roles[0].clone() });
            } else {
                kinds.extend_from_slice(same_roles);
            }
        }
        kinds
    }

    /// The observed kinds of connection, or else those that the description suggests.
    pub(crate) fn likely_connections(&self) -> Vec<ConnectionKind> {
        if !self.connections.is_empty() {
            return self.observed_connections();
        }
        let roles = self.roles.iter();
        roles.flat_map(|role| role.calls.iter().map(|server| ConnectionKind::new(&role.name, server, None))).collect()
    }

    /// Whether the two roles of a kind of connection also have another kind.
    pub(crate) fn has_other_connection_kind(&self, kind: &ConnectionKind) -> bool {
        self.connections.iter().any(|other| other.joins(&kind.client, &kind.server) && other != kind)
    }
}
