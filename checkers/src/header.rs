//! The header: the first line of a history, which says how to judge it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::checksum;
use crate::guarantees::{self, Guarantees};
use crate::options::{FifoGaps, Options};
use crate::own::OwnChecker;

/// The format version that this crate reads and writes; a newer one is refused by name.
pub const FORMAT: u32 = 1;

/// What a crash means for a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Crashes {
    /// A node that exits stays down for good and is faulty.
    #[default]
    Stop,
    /// A node may come back with its stable state; it is correct if it is up at the end.
    Recover,
}

/// What the `ok` of a broadcast request promises.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Acknowledges {
    /// The node took the request; binding while it stays up.
    #[default]
    Taken,
    /// The message was delivered; binding for ever.
    Delivered,
}

/// What a refused compare-and-set or read reveals about a register.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Refusals {
    /// Nothing, except that the operation had no effect.
    #[default]
    Ignore,
    /// The register held a different value than expected, or none.
    Observe,
}

impl Refusals {
    fn is_usual(&self) -> bool {
        *self == Refusals::default()
    }
}

/// When a promise is in force. Order and integrity are promised always; liveness may be conditional.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Condition {
    /// Whatever happens within the system model.
    Always,
    /// For messages whose sender never crashed.
    WhileSenderLives,
    /// While the leader is correct: the node that claimed the highest term, or the first node if none did.
    WhileLeaderLives,
    /// While no node crashed.
    WhileNobodyCrashes,
    /// While more than half of the nodes are correct.
    WhileMajorityLives,
    /// For as many messages as probability predicts (agreement of gossip; see `spread.rs`).
    AsStatistic,
}

/// The value of the first line, `"f":"run"`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The history's format version, [`FORMAT`].
    pub format: u32,
    /// The system, such as `fifo` or `fifo over best-effort`. For people only; it does not affect the verdict.
    pub system: String,
    /// The nodes, in order.
    pub nodes: Vec<String>,
    /// What a crash means.
    pub crashes: Crashes,
    /// How many nodes may be faulty within the system model.
    pub faulty_max: u32,
    /// What `ok` means.
    pub ok: Acknowledges,
    /// Each promised property and its condition.
    pub promises: BTreeMap<String, Condition>,
    /// Requested fault classes (`kill`, `pause`, `partition`, ...). If one has no effect, the run is inconclusive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requested: Vec<String>,
    /// Faults outside the system model that may occur in this run. Once one takes effect, lost liveness is not a
    /// violation. Safety is judged as always.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub beyond: Vec<String>,
    /// How many other nodes a node forwards a message to, for promises `as-statistic`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fanout: Option<u32>,
    /// What a refused operation reveals about a register.
    #[serde(default, skip_serializing_if = "Refusals::is_usual")]
    pub refusals: Refusals,
    /// What a register holds at the beginning, if it is not `null`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub initially: Option<Value>,
    /// Properties that the user required instead of `promises`, each `always`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub require: Option<Vec<String>>,
    /// Those in `require` that the user did not name, and that need not be tested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub implied: Vec<String>,
    /// The form of FIFO order that the user required; strict if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fifo_gaps: Option<FifoGaps>,
    /// The share of requests that have to succeed if `availability` is required, in millionths; all if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub availability_ppm: Option<u32>,
    /// How long the system may take to serve again and to agree after the heal, in us. With it, clients kept asking for
    /// so long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settle_us: Option<u64>,
    /// The profile of the disks that temblor served, such as `ext4` or `posix`. It does not affect the judgement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<String>,
    /// The program that judges the requests, if a description defines them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checker: Option<OwnChecker>,
    /// The roles of the nodes, if they differ. Each node has one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub roles: Vec<NodeRole>,
    /// The nodes that are not members until they join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub spares: Vec<String>,
    /// What the versions `old` and `new` are, if nodes are upgraded. It does not affect the judgement.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub versions: BTreeMap<String, String>,
    /// What a real system guarantees beyond its promises; absent for any other system.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "guarantees::if_object")]
    pub guarantees: Option<Guarantees>,
    /// The checksum of all this, as the line has it; [`Header::with_checksum`] writes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksum: Option<String>,
}

/// The nodes that have one role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRole {
    /// The role's name.
    pub name: String,
    /// The nodes that have the role.
    pub nodes: Vec<String>,
    /// Whether these nodes get requests. Otherwise they owe no reads and no deliveries.
    pub serves: bool,
    /// How many of them may be faulty within the system model.
    pub faulty_max: u32,
}

impl NodeRole {
    /// A role of these nodes.
    pub fn new(name: &str, nodes: Vec<String>, serves: bool, faulty_max: u32) -> Self {
        Self { name: name.to_owned(), nodes, serves, faulty_max }
    }
}

impl Header {
    /// Adds these options to the header, so that later checks of the history use them too.
    #[must_use]
    pub fn judged_by(self, options: &Options) -> Header {
        let Options { require, implied, fifo_gaps, availability_ppm } = options.clone();
        Header { require, implied, fifo_gaps: fifo_gaps.or(self.fifo_gaps), availability_ppm, ..self }
    }

    /// The options that this header asks for.
    pub fn options(&self) -> Options {
        Options {
            require: self.require.clone(),
            implied: self.implied.clone(),
            fifo_gaps: self.fifo_gaps,
            availability_ppm: self.availability_ppm,
        }
    }

    /// The same header with its checksum, ready to be written.
    #[must_use]
    pub fn with_checksum(&self) -> Header {
        let value = serde_json::to_value(self).expect("a header is plain data");
        Header { checksum: Some(checksum::checksum(&value)), ..self.clone() }
    }
}
