//! The key `localhost` of a description (`harness/docs/networks.md`).
//!
//! It is "shared", or a list whose entries each forward a port on the localhost of every client machine to a server.
//! This file reads and checks the key, and turns it into the [`NetworkServices`] of a run.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::de::{Error, MapAccess, SeqAccess, Unexpected, Visitor, value};
use serde::{Deserialize, Deserializer};
use toml::Spanned;

use super::{Description, RealSystem};
use crate::config::diagnostic::Mistake;
use crate::testbed::machines::{NetworkServices, Protocol, PublishedPort, SharedLocalhost, Zone, address};

/// The most entries. Each port takes two file descriptors on each client machine.
const PORTS_MAX: usize = 256;

/// The value of the key.
#[derive(Clone, Debug)]
pub(super) enum Localhost {
    Forwarded(Vec<Spanned<LocalPort>>),
    /// All machines have one localhost.
    Shared,
}

/// One entry of `localhost`: a table, or only a port number.
#[derive(Clone, Debug)]
pub(super) struct LocalPort(Keys);

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    /// The port on the client's localhost.
    port: i64,
    /// The server; by default, the first node of the main role.
    node: Option<Spanned<String>>,
    /// The port on the server; by default, the same as `port`.
    to: Option<i64>,
    #[serde(default)]
    protocol: Protocol,
}

impl Default for Localhost {
    fn default() -> Self {
        Self::Forwarded(Vec::new())
    }
}

impl Description {
    pub(crate) fn shares_localhost(&self) -> bool {
        matches!(self.localhost, Localhost::Shared)
    }

    pub(super) fn forwarded_ports(&self) -> &[Spanned<LocalPort>] {
        match &self.localhost {
            Localhost::Forwarded(ports) => ports,
            Localhost::Shared => &[],
        }
    }

    /// Checks that the ports are valid and unique, and that each `node` names a server.
    pub(super) fn check_localhost(&self) -> Result<(), Mistake> {
        if let Some(entry) = self.forwarded_ports().get(PORTS_MAX) {
            return Err(Mistake::at(entry, format!("`localhost` can list at most {PORTS_MAX} ports")));
        }
        let mut taken = BTreeSet::new();
        for entry in self.forwarded_ports() {
            let Keys { port, node, to, protocol } = &entry.get_ref().0;
            if let Some(number) = to.iter().chain([port]).find(|number| !(1..=65_535).contains(*number)) {
                return Err(Mistake::at(entry, format!("{number} is not a valid port; use a number from 1 to 65535")));
            }
            if !taken.insert((port, protocol)) {
                return Err(Mistake::at(
                    entry,
                    format!(
                        "`localhost` lists port {port} twice; give this entry a different `port`, and set `to = {}`",
                        to.unwrap_or(*port)
                    ),
                ));
            }
            if let Some(node) = node {
                self.daemons_of_server(node)?;
            }
        }
        Ok(())
    }
}

impl RealSystem {
    /// The host names and forwarded ports of a run with these nodes. A port stays closed if its server is not in the
    /// run.
    pub(crate) fn network_services(&self, names: &[String]) -> NetworkServices {
        let description = &self.description;
        let published = |entry: &Spanned<LocalPort>| {
            let Keys { port, node, to, protocol } = &entry.get_ref().0;
            let server = match node {
                Some(node) => names.iter().position(|name| name == node.get_ref())?,
                None => *description.nodes_of(0, names).first()?,
            };
            let as_port = |number: i64| u16::try_from(number).expect("the description was checked");
            let client_port = as_port(*port);
            let server_port = as_port(to.unwrap_or(*port));
            Some(PublishedPort {
                protocol: *protocol,
                port: client_port,
                server: (address(server), server_port).into(),
            })
        };
        let ports = Vec::from_iter(description.forwarded_ports().iter().filter_map(published));
        // A client has no daemons. The main role never counts: without daemons, its adapter is itself the server.
        let is_client = |node: &usize| {
            description.processes_of(self.role(&names[*node])).next().is_none()
                && description.role_of(&names[*node]) != Some(0)
        };
        NetworkServices {
            zone: Arc::new(Zone::new(names.iter().zip((0..).map(address)), &self.hosts(names))),
            clients: (0..names.len()).filter(is_client).collect(),
            ports,
            shared: description.shares_localhost().then(|| {
                // The machine of a suite is the last node, and needs as many ports as that of a launcher.
                let has_suite = description.has_suite();
                Arc::new(SharedLocalhost::new(names.len() - usize::from(has_suite), has_suite || self.has_launcher()))
            }),
        }
    }
}

impl<'de> Deserialize<'de> for Localhost {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct SharedOrList;
        impl<'de> Visitor<'de> for SharedOrList {
            type Value = Localhost;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("\"shared\", or a list of ports")
            }

            fn visit_str<E: Error>(self, word: &str) -> Result<Localhost, E> {
                if word == "shared" {
                    Ok(Localhost::Shared)
                } else {
                    Err(E::invalid_value(Unexpected::Str(word), &self))
                }
            }

            fn visit_seq<S: SeqAccess<'de>>(self, ports: S) -> Result<Localhost, S::Error> {
                Vec::deserialize(value::SeqAccessDeserializer::new(ports)).map(Localhost::Forwarded)
            }
        }
        deserializer.deserialize_any(SharedOrList)
    }
}

impl<'de> Deserialize<'de> for LocalPort {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct PortOrTable;
        impl<'de> Visitor<'de> for PortOrTable {
            type Value = Keys;

            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a port, or a table such as { port = 17000, node = \"n1\", to = 7000 }")
            }

            fn visit_i64<E: Error>(self, port: i64) -> Result<Keys, E> {
                Ok(Keys { port, ..Keys::default() })
            }

            fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Keys, M::Error> {
                Keys::deserialize(value::MapAccessDeserializer::new(map))
            }
        }
        deserializer.deserialize_any(PortOrTable).map(Self)
    }
}
