//! The part of a cluster that a fault targets: `db`, `db.patroni` or `db/dcs`. Within that, it may target a file, a
//! disk call or some ports.

use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::IoPoint;

/// A role, one of its processes, or its links with another role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Aim {
    /// The role. `leader` means its leader, and a fault of all nodes hits only its nodes. Empty if only a file or ports
    /// are named.
    pub role: String,
    /// The only process that is hit. The rest of its node goes on.
    pub process: Option<String>,
    /// The role at the other end of the links.
    pub peer: Option<String>,
    /// A pattern for the file that is damaged, as in an [`super::IoPoint`].
    pub file: Option<String>,
    /// The only ports on which a link fault acts, at either end of a connection. Empty: all.
    pub ports: Vec<u16>,
    /// The only call that gets the error of a disk.
    pub at: Option<IoPoint>,
}

/// The form in which a plan stores an aim with a file, ports or a call.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Detailed {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    role: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    file: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ports: Option<Vec<u16>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<IoPoint>,
}

impl Serialize for Aim {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let ports = Some(self.ports.clone()).filter(|ports| !ports.is_empty());
        match (self.file.clone(), ports, self.at.clone()) {
            (None, None, None) => serializer.collect_str(self),
            (file, ports, at) => Detailed { role: self.to_string(), file, ports, at }.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Aim {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AimVisitor)
    }
}

struct AimVisitor;

impl<'de> Visitor<'de> for AimVisitor {
    type Value = Aim;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"a role such as "db", or an object with `file`, `ports` or `at`"#)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Aim, E> {
        Ok(text.to_owned().into())
    }

    fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Aim, M::Error> {
        let Detailed { role, file, ports, at } = Detailed::deserialize(MapAccessDeserializer::new(map))?;
        if ports.as_ref().is_some_and(|ports| ports.is_empty() || ports.contains(&0)) {
            return Err(de::Error::custom("`ports` needs at least one port, and each must be from 1 to 65535"));
        }
        Ok(Aim { file, ports: ports.unwrap_or_default(), at, ..role.into() })
    }
}

impl Aim {
    /// The aim for a whole role.
    pub(crate) fn at(role: &str) -> Self {
        Self { role: role.to_owned(), process: None, peer: None, file: None, ports: Vec::new(), at: None }
    }

    /// An aim that names no role, so that only its file, its ports or its call limit the fault.
    pub(crate) fn without_role() -> Self {
        Self::at("")
    }

    /// Whether an aim such as `app` or `app/db` includes the links between two roles, in either direction.
    pub(crate) fn covers(&self, one: &str, other: &str) -> bool {
        let joins = |(near, far): (&str, &str)| self.role == near && self.peer.as_ref().is_none_or(|peer| peer == far);
        [(one, other), (other, one)].into_iter().any(joins)
    }

    /// Splits a name for `--nemesis`, such as `kill:db`, into the fault and its aim.
    pub fn split(name: &str) -> (&str, Option<Self>) {
        name.split_once(':').map_or((name, None), |(fault, aim)| (fault, Some(aim.to_owned().into())))
    }
}

impl From<String> for Aim {
    fn from(text: String) -> Self {
        let Some(at) = text.find(['.', '/']) else { return Self::at(&text) };
        let rest = Some(text[at + 1..].to_owned());
        match text[at..].starts_with('.') {
            true => Self { process: rest, ..Self::at(&text[..at]) },
            false => Self { peer: rest, ..Self::at(&text[..at]) },
        }
    }
}

impl From<Aim> for String {
    fn from(aim: Aim) -> Self {
        aim.to_string()
    }
}

impl fmt::Display for Aim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.role)?;
        self.process.iter().try_for_each(|process| write!(f, ".{process}"))?;
        self.peer.iter().try_for_each(|peer| write!(f, "/{peer}"))
    }
}
