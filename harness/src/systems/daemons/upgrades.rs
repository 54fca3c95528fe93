//! What a description says of upgrades: the commands around them, and whether a node can go back to the old version.

use serde::{Deserialize, Deserializer};
use toml::Value;

use super::Real;
use super::roles::some_duration;
use super::versions::numbers;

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
    /// The daemon in whose container they run.
    #[serde(rename = "in")]
    pub within: super::containers::Within,
}

impl Upgrade {
    /// The keys of its commands: before and after an upgrade, and before and after a downgrade.
    pub const KEYS: [[&str; 2]; 2] = [["before", "finish"], ["before-downgrade", "finish-downgrade"]];

    /// Its commands, in the order of these keys. Some may be empty.
    pub fn commands(&self) -> impl Iterator<Item = &Vec<String>> {
        [&self.before, &self.finish, &self.before_downgrade, &self.finish_downgrade].into_iter()
    }

    /// The command with this key, if it has one.
    pub fn command(&self, key: &str) -> Option<&Vec<String>> {
        let mut all = Self::KEYS.as_flattened().iter().zip(self.commands());
        all.find(|(its, command)| **its == key && !command.is_empty()).map(|(_, command)| command)
    }
}

/// When the old version can take over again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Downgrade {
    #[default]
    Never,
    /// If the versions differ only after their second number.
    Patch,
    Always,
}

impl Real {
    /// Whether its description allows only downgrades between patch releases, and this new version is not known to be one.
    pub(crate) fn cannot_follow(&self, new: &Real) -> bool {
        let series = |real: &Real| numbers(real.identity()["version"].as_str()?).first_chunk::<2>().copied();
        self.description.upgrade.downgrade == Downgrade::Patch
            && series(self).is_none_or(|old| series(new) != Some(old))
    }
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
