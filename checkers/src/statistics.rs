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
    /// How many requests succeeded, by kind of request, reads included.
    pub availability: BTreeMap<String, Availability>,
}

/// How the elements that clients added showed up in reads.
///
/// An element is known to exist once its add was acknowledged, or a read has returned it. The elements are counted in
/// two independent ways. `stable`, `lost` and `never_read` go by the latest reads at any node, as in Jepsen's
/// `set-full`, and add up to `attempts`. `gone` and `partly_missing` compare the final reads of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Visibility {
    /// Elements that clients added.
    pub attempts: u64,
    /// Elements that reads kept returning from some time on.
    pub stable: u64,
    /// Elements that were known to exist, but that the latest read did not return.
    pub lost: u64,
    /// Elements that were known to exist, but that no node's final read returns.
    #[serde(default)]
    pub gone: u64,
    /// Elements that were known to exist, but that only some nodes' final reads return.
    #[serde(default)]
    pub partly_missing: u64,
    /// The nodes whose final reads lack a `partly_missing` element.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub missing_at: BTreeSet<String>,
    /// Elements for which no read shows whether they exist.
    pub never_read: u64,
    /// Those `stable` elements that a read missed although they were already known to exist.
    pub stale: u64,
    /// Elements that a single read returned more than once.
    pub duplicated: u64,
    /// How long the `stable` elements took until no read missed them any more; `None` if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stable_latencies: Option<Quantiles>,
}

/// How many of the messages that clients appended to Kafka-style logs came back in polls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Polled {
    /// Acknowledged messages.
    pub acknowledged: u64,
    /// Acknowledged messages that no poll returned. They may be lost, or late.
    pub unseen: u64,
}

/// The distribution of some latencies, in microseconds.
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
    /// Requests that clients sent.
    pub asked: u64,
    /// Requests that returned `ok`.
    pub ok: u64,
}
