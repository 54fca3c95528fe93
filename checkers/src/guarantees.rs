//! What a real system guarantees beyond its promises. This is stored in the first line of a history, under one key.

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::messaging::Messaging;

/// The key in the first line.
pub const KEY: &str = "guarantees";
/// How long two nodes may both lead, unless the description sets a bound, in us.
pub(crate) const LEADER_OVERLAP_DEFAULT_US: u64 = 1_000_000;
/// The keys of the object under [`KEY`].
pub(crate) const KEYS: [&str; 13] = [
    "survives",
    "recovers_from",
    "memory_safe",
    "serves_within_us",
    "serves_despite",
    "logs",
    "other_workloads",
    "faulty_return",
    "messaging",
    "watches_logs",
    "leader_overlap_us",
    "works_every_us",
    "clock_skew_us",
];

/// The guarantees of a real system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Guarantees {
    /// The faults of disks and clocks that the system claims to survive, by their names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub survives: Vec<String>,
    /// The errors of a disk after which a node has to serve again, once it is restarted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recovers_from: Vec<String>,
    /// Whether a memory error is a violation even after an I/O error.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub memory_safe: bool,
    /// The bound of `majority-serves`, us.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serves_within_us: Option<u64>,
    /// The partial failures of other nodes despite which a majority has to serve.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub serves_despite: Vec<PartialFailure>,
    /// By key, such as `deliver`: the nodes whose logs have a pattern for these events.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub logs: BTreeMap<String, Vec<String>>,
    /// The properties that are only promised by workloads which don't run. Those among the promises are judged if they
    /// get events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_workloads: Option<Vec<String>>,
    /// Whether nodes that the heal leaves out may come back at a `return` line.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub faulty_return: bool,
    /// Which messages the system's receivers owe.
    #[serde(skip_serializing_if = "Messaging::is_default")]
    pub messaging: Messaging,
    /// Whether the run records how its logs are flushed and what each kill interrupts, and ends with a demand.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub watches_logs: bool,
    /// The bound of `one-leader-at-a-time`, us, if it is not the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader_overlap_us: Option<u64>,
    /// The longest time between two pieces of a leader's work, us.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub works_every_us: Option<u64>,
    /// For log files whose timestamps are the times of their ops: how far those of different nodes may be off, us.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock_skew_us: Option<u64>,
}

/// A failure that leaves a node partly working.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartialFailure {
    /// The node's disk stalls, or is slow.
    StalledDisk,
    /// The node is cut off from only some nodes, or in one direction.
    PartialCut,
}

impl Guarantees {
    /// How long two nodes may both lead, in ns.
    pub fn leader_overlap_ns(&self) -> u64 {
        self.leader_overlap_us.unwrap_or(LEADER_OVERLAP_DEFAULT_US).saturating_mul(1_000)
    }
}

/// Deserializes the value under [`KEY`]. Anything but an object is ignored, since other tools may use the key too.
pub(crate) fn if_object<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Guarantees>, D::Error> {
    match Value::deserialize(deserializer)? {
        object @ Value::Object(_) => Guarantees::deserialize(object).map(Some).map_err(D::Error::custom),
        _ => Ok(None),
    }
}
