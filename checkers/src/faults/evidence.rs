//! The evidence that the completion of a fault adds to its op: one struct for each family. Fields are written in their
//! order here.
//!
//! A disk or a clock describes its own evidence, so that stays JSON.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::CallHit;

/// Something that was measured on each link, after the names of its sender and receiver.
pub type PerLink<T> = Vec<(String, String, T)>;

/// The evidence of a `pause` and its `resume`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PauseEvidence {
    /// How long the node took to stop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_us: Option<u64>,
    /// How long the node was stopped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped_us: Option<u64>,
}

/// The evidence of a `stutter`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StutterEvidence {
    /// How often the node was seen stopped.
    pub stops: u64,
    /// The measured length of all these stops.
    pub stopped_in_all_us: u64,
}

/// The evidence of a fault that kills nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CrashEvidence {
    /// How long the fault waited for a write or a call.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waited_us: Option<u64>,
    /// The exit status of each daemon after SIGTERM, by its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub statuses: Option<Map<String, Value>>,
    /// How long the daemons took to exit after SIGTERM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped_us: Option<u64>,
    /// Why the fault did not go as planned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The exit status of the node of a single `kill`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// How often the fault killed a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kills: Option<u64>,
    /// How often the fault started a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub starts: Option<u64>,
    /// How many of these starts ended before the node was ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before_ready: Option<u64>,
    /// What happened to each damaged file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<Vec<Value>>,
}

/// The fields of a `restart` that is a step of a fault.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RestartEvidence {
    /// The number of the node's new incarnation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<u32>,
    /// How long the node took to get ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_us: Option<u64>,
}

/// The evidence of a fault of links or connections.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkEvidence {
    /// The connections that the fault closed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub closed: Option<PerLink<u64>>,
    /// The messages that a cut blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked: Option<PerLink<u64>>,
    /// The hits: how many messages any other fault affected.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "bites")]
    pub hits: Option<PerLink<u64>>,
    /// The queueing delay of the affected messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "residence")]
    pub queueing_delay: Option<PerLink<Delays>>,
    /// When a flap cut its links, since the run began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cut_at_us: Option<Vec<u64>>,
    /// When a flap restored its links, since the run began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub whole_at_us: Option<Vec<u64>>,
}

/// How long the messages on a link were held.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Delays {
    /// The median.
    pub p50_us: u64,
    /// The 99th percentile.
    pub p99_us: u64,
}

/// The evidence of an `action`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActionEvidence {
    /// How long the command ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub took_us: Option<u64>,
    /// The exit status of the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// The end of the command's output.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
}

/// The evidence of a `kill-process` or a `pause-process`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DaemonEvidence {
    /// What the signal did to the daemon.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<String>,
    /// How long the daemon did not run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lasted_us: Option<u64>,
    /// Why the fault ended early.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The evidence of a `leave` or a `join`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MembershipEvidence {
    /// The members of the node's role afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<String>>,
    /// How many commands were run.
    pub attempts: usize,
}

/// The evidence of a `call`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct CallEvidence {
    /// The call that the fault hit.
    pub hit: CallHit,
}

impl CallEvidence {
    /// The evidence of a fault that has hit this call.
    pub fn new(hit: CallHit) -> Self {
        Self { hit }
    }

    /// Reads the value of a completion; `None` if it names no call.
    pub fn read(value: &Value) -> Option<Self> {
        CallHit::read(&value["hit"]).map(Self::new)
    }
}

impl LinkEvidence {
    /// How many messages the fault affected on all links.
    pub fn messages(&self) -> u64 {
        self.blocked.iter().chain(&self.hits).flatten().fold(0, |sum, (_, _, count)| sum.saturating_add(*count))
    }
}

/// Reads evidence from the value of a completion. A mistyped field counts as absent.
pub fn read<T: DeserializeOwned + Default>(value: &Value) -> T {
    let Some(fields) = value.as_object() else { return T::default() };
    if let Ok(evidence) = T::deserialize(value) {
        return evidence;
    }

    // Every field has a default, so each can be tried alone.
    let mut valid = fields.clone();
    valid.retain(|key, field| T::deserialize(&Value::from_iter([(key.clone(), field.clone())])).is_ok());
    T::deserialize(&Value::Object(valid)).unwrap_or_default()
}
