//! A verdict's statistics on latencies, losses and availability.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Statistics about a run, beside its verdict.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Statistics {
    /// Elements that clients added or broadcast, if clients read them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub visibility: Option<Visibility>,
    /// Messages that clients appended to logs, if they did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logs: Option<Polled>,
    /// By kind of request, reads included.
    pub availability: BTreeMap<String, Availability>,
}

/// How the elements that clients added showed up in reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visibility {
    /// Elements that clients added.
    pub attempts: u64,
    /// Stable: visible everywhere in the end.
    pub stable: u64,
    /// Lost: known, but no longer visible.
    pub lost: u64,
    /// Gone: known, but no node's final read returns them.
    #[serde(default)]
    pub gone: u64,
    /// Known, but only some nodes' final reads return them.
    #[serde(default)]
    pub partly_missing: u64,
    /// The nodes whose final reads lack those.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub missing_at: BTreeSet<String>,
    /// Never read: no read shows whether they are there.
    pub never_read: u64,
    /// Stale: stable, though a read lacked them after they were known.
    pub stale: u64,
    /// Duplicated: a single read returned them more than once.
    pub duplicated: u64,
    /// How long they took to become stable; absent if none did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stable_latencies: Option<Quantiles>,
}

/// How many acknowledged messages of logs the polls returned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Polled {
    /// Acknowledged messages.
    pub acknowledged: u64,
    /// Unseen: no poll returned them. They may be lost, or late.
    pub unseen: u64,
}

/// Latencies, us.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quantiles {
    /// The shortest (quantile 0).
    pub least_us: u64,
    /// Quantile 0.5.
    pub median_us: u64,
    /// Quantile 0.95.
    pub p95_us: u64,
    /// Quantile 0.99.
    pub p99_us: u64,
    /// The longest (quantile 1).
    pub longest_us: u64,
}

/// How many requests succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Availability {
    /// Requests.
    pub asked: u64,
    /// Requests that returned `ok`.
    pub ok: u64,
}
