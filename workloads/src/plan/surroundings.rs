//! The settings of a run besides its entries: how clients and services treat the nodes, and which disks they have.

use serde::{Deserialize, Serialize};

use super::{Disk, Kind, Link, Profile};

/// How clients and services treat the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Surroundings {
    /// Whether clients and services demand as much as Maelstrom's. PLAN.md has the list.
    pub strict: bool,
    /// The mean time of a message to or from a service until the heal, us.
    pub latency_us: u64,
    /// How that latency varies.
    pub latency: Latency,
    /// A request that has waited for a client for longer is not sent, us. Absent: it waits until the heal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queued_max_us: Option<u64>,
    /// The nodes' served disks. Absent: temblor serves default ones if a fault needs them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk: Option<Disk>,
    /// The disks' profile if `disk` is absent. Absent: that of the description, with the rule of the first releases for
    /// ext4.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_profile: Option<Profile>,
    /// The lease that clients ask for with a lock, ms. Absent: that of the system's description, or else a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// Whether the main phase begins with the first start of the nodes, and not when all are ready.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub from_first_start: bool,
    /// The longest extension of the main phase, to repeat requested faults that have had no effect, us.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overtime_us: Option<u64>,
    /// Whether the operations follow each other as fast as their nodes serve them, whatever their times. Then a crashed
    /// node restarts at once, and the main phase ends with the last operation and fault.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub closed_loop: bool,
    /// How `shutdown` closes a store that lives in its adapter. Absent: the adapter is killed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub close_by: Option<CloseBy>,
    /// Whether all TCP connections between machines pass through the proxy for `call`, even without such a fault.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub proxy_calls: bool,
    /// The seed from which those of a description's tests are derived. Absent: the plan's seed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test_seed: Option<u64>,
    /// Whether each node gets a machine of its own in real time, as with `--machines`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub machines: bool,
    /// How long a node may take to answer `init`, us, unless `--init-timeout` sets another time than the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub init_timeout_us: Option<u64>,
    /// Whether clients read a key after a fault before they overwrite it. See [`crate::workloads::Evidence`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_evidence: bool,
    /// Whether some adds of `g-set` repeat an earlier element.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub repeats_elements: bool,
    /// Whether the plan's `faulty` nodes of a real system return once the others have been checked, and are then
    /// checked too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub faulty_return: bool,
    /// Whether the drain ends as soon as the system has owed nothing for a moment, and not for a tenth of its time to
    /// settle.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub short_drain: bool,
    /// Whether the main phase waits until logs show that the system works, for as long as a node may take to get ready.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub warms_up: bool,
}

/// How an adapter is asked to close its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CloseBy {
    /// The adapter's input ends.
    Stdin,
    /// The adapter gets SIGTERM.
    Sigterm,
}

/// How the latency of frames varies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Latency {
    /// Every frame takes the mean latency.
    #[default]
    Constant,
    /// Frames take from nothing to twice the mean.
    Uniform,
    /// Most frames take less than the mean, and a few take much longer.
    Exponential,
}

impl Surroundings {
    pub(crate) const USUAL_LEASE_MS: u64 = 1_000;

    /// The lease of a lock, ms.
    pub fn lease_ms(&self) -> u64 {
        self.lease_ms.unwrap_or(Self::USUAL_LEASE_MS)
    }

    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Latency {
    /// The fault that gives these links this mean latency.
    pub fn fault(self, mean_us: u64, links: Vec<Link>) -> Kind {
        match self {
            Latency::Constant => Kind::Delay { delay_us: mean_us, links },
            Latency::Uniform => Kind::Jitter { delay_max_us: mean_us.saturating_mul(2), mean_us: 0, links },
            Latency::Exponential => Kind::Jitter { delay_max_us: mean_us.saturating_mul(20), mean_us, links },
        }
    }
}
