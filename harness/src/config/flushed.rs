//! The key `flushed` of a process: when its program writes the lines of its log.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use super::durations::parse_some_us;

/// When a program writes a line, by its description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flushed {
    /// `true`.
    AtOnce,
    /// A duration, in us: its logger writes on a timer.
    Within(u64),
    /// `false`.
    Whenever,
}

impl Flushed {
    /// The delay of a logger on a timer, in us.
    pub(crate) fn delay_us(self) -> Option<u64> {
        match self {
            Self::Within(us) => Some(us),
            Self::AtOnce | Self::Whenever => None,
        }
    }
}

impl<'de> Deserialize<'de> for Flushed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "true, false, or a duration such as \"200ms\"")]
        enum Written {
            Flag(bool),
            Duration(String),
        }
        Ok(match Written::deserialize(deserializer)? {
            Written::Flag(true) => Self::AtOnce,
            Written::Flag(false) => Self::Whenever,
            Written::Duration(text) => Self::Within(parse_some_us(&text).map_err(D::Error::custom)?),
        })
    }
}
