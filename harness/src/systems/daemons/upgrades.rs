//! The `[upgrade]` table of a description, for runs that switch nodes between two versions
//! (`harness/docs/upgrades.md`).
//!
//! It gives the commands that run before and after a switch, and says whether a node can go back to the old version.

use serde::{Deserialize, Deserializer};
use toml::Value;

use super::roles::some_duration;

/// The table `[upgrade]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Upgrade {
    pub downgrade: Downgrade,
    before: Vec<String>,
    finish: Vec<String>,
    before_downgrade: Vec<String>,
    finish_downgrade: Vec<String>,
    /// How long each of these commands is retried, in us.
    #[serde(deserialize_with = "some_duration")]
    pub limit: Option<u64>,
    /// The daemon in whose container the commands run.
    #[serde(rename = "in")]
    pub within: super::containers::Within,
}

impl Upgrade {
    /// The keys of the commands: before and after an upgrade, and before and after a downgrade.
    pub(crate) const KEYS: [[&str; 2]; 2] = [["before", "finish"], ["before-downgrade", "finish-downgrade"]];

    /// All commands, in the order of [`Self::KEYS`]. Some may be empty.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &Vec<String>> {
        [&self.before, &self.finish, &self.before_downgrade, &self.finish_downgrade].into_iter()
    }

    /// The command with this key; `None` if the description gives none.
    pub(crate) fn command(&self, key: &str) -> Option<&Vec<String>> {
        let position = Self::KEYS.as_flattened().iter().position(|known| *known == key)?;
        self.commands().nth(position).filter(|command| !command.is_empty())
    }
}

/// When the old version can take over again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Downgrade {
    #[default]
    Never,
    /// Only between patch releases, whose versions share their first two numbers.
    Patch,
    Always,
}

impl<'de> Deserialize<'de> for Downgrade {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::Boolean(false) => Ok(Self::Never),
            Value::Boolean(true) => Ok(Self::Always),
            Value::String(text) if text == "patch" => Ok(Self::Patch),
            other => Err(serde::de::Error::custom(format!("{other}: expected true, false or \"patch\""))),
        }
    }
}
