//! The key `localhost`: ports of servers that client machines have on their own localhost (`harness/docs/networks.md`).

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::de::{Error, MapAccess, Visitor, value};
use serde::{Deserialize, Deserializer};
use toml::Spanned;

use super::{Description, Real};
use crate::config::diagnostic::Mistake;
use crate::testbed::machines::{NetworkServices, Protocol, PublishedPort, Zone, address};

/// Each port takes two descriptors on each client machine.
const PORTS_MAX: usize = 256;

/// One entry: a table, or only its port.
#[derive(Clone, Debug)]
pub(super) struct LocalPort(Keys);

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    port: i64,
    node: Option<Spanned<String>>,
    to: Option<i64>,
    #[serde(default)]
    protocol: Protocol,
}

impl Description {
    pub(super) fn check_localhost(&self) -> Result<(), Mistake> {
        if let Some(entry) = self.localhost.get(PORTS_MAX) {
            return Err(Mistake::at(entry, format!("`localhost` can list at most {PORTS_MAX} ports")));
        }
        let mut taken = BTreeSet::new();
        for entry in &self.localhost {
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
            node.iter().try_for_each(|node| self.daemons_of_server(node).map(drop))?;
        }
        Ok(())
    }
}

impl Real {
    /// What these nodes find on their network. A port stays closed if the run has too few nodes for it.
    pub(crate) fn network_services(&self, names: &[String]) -> NetworkServices {
        let description = &self.description;
        let published = |entry: &Spanned<LocalPort>| {
            let Keys { port, node, to, protocol } = &entry.get_ref().0;
            let server = match node {
                Some(node) => names.iter().position(|name| name == node.get_ref())?,
                None => *description.nodes_of(0, names).first()?,
            };
            let [port, to] =
                [*port, to.unwrap_or(*port)].map(|of| u16::try_from(of).expect("the description was checked"));
            Some(PublishedPort { protocol: *protocol, port, server: (address(server), to).into() })
        };
        let ports = Vec::from_iter(description.localhost.iter().filter_map(published));
        // Without daemons, an adapter is itself the server.
        let is_client = |node: &usize| {
            description.processes_of(self.role(&names[*node])).next().is_none()
                && description.role_of(&names[*node]) != Some(0)
        };
        NetworkServices {
            zone: Arc::new(Zone::new(names.iter().zip((0..).map(address)), &self.hosts(names))),
            clients: (0..names.len()).filter(is_client).collect(),
            ports,
        }
    }
}

impl<'de> Deserialize<'de> for LocalPort {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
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
        deserializer.deserialize_any(Either).map(Self)
    }
}
