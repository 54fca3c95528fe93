//! How to judge a history: by the promises in its header, or by what the command line requires instead.

use serde::{Deserialize, Serialize};

/// Options that override the header of a history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Options {
    /// Properties to judge instead of the header's promises, each `always`. All others are only classified.
    pub require: Option<Vec<String>>,
    /// Those in `require` that a command has added by itself. Unlike the others, they need not be tested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub implied: Vec<String>,
    /// Whether FIFO order allows a node to skip a message.
    pub fifo_gaps: Option<FifoGaps>,
    /// The share of requests that have to succeed if `availability` is required, in millionths; all if absent.
    pub availability_ppm: Option<u32>,
}

impl Options {
    /// Whether the options override nothing.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// The properties that the user has required by name.
    pub fn named(&self) -> impl Iterator<Item = &String> {
        self.require.iter().flatten().filter(|name| !self.implied.contains(name))
    }

    /// These options, with missing ones taken from `others`.
    #[must_use]
    pub fn or(self, others: Options) -> Options {
        Options {
            implied: if self.require.is_some() { self.implied } else { others.implied },
            require: self.require.or(others.require),
            fifo_gaps: self.fifo_gaps.or(others.fifo_gaps),
            availability_ppm: self.availability_ppm.or(others.availability_ppm),
        }
    }
}

/// The two forms of FIFO order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FifoGaps {
    /// Strict: a node delivers a message only after all earlier messages of its sender.
    #[default]
    Forbidden,
    /// Weak: a node may skip messages, but delivers the rest in order.
    Allowed,
}
