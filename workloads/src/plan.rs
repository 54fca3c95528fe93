//! The plan: decides everything that a run will do, before it begins.
//!
//! Besides the system under test, the plan is the only input of a run. Times are integers in microseconds. Message
//! numbers, senders and targets are written out, so removing an entry changes nothing else. PLAN.md describes the file
//! format.
//!
//! The entries take place in the run's main phase. The heal and the drain follow.

mod aim;
mod ask;
mod behaviour;
pub(crate) mod call;
mod disk;
mod kind;
mod numbers;
mod scene;
mod selection;
mod surroundings;
mod template;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::topology::Topology;
use ask::OperationText;

pub use aim::Aim;
pub use ask::Ask;
pub use behaviour::{Behaviour, OPERATIONS_DONE, STARTS};
pub(crate) use disk::check_pattern;
pub use disk::{Call, Crash, Disk, IoPoint, Profile};
pub use kind::{Kind, Number, TIME_MAX_US};
pub(crate) use numbers::{check_time, round};
pub use scene::{Condition, Scene, SceneCheck};
pub use selection::Selection;
pub use surroundings::{CloseBy, Latency, Surroundings};
pub use template::RequestTemplate;

/// The format version of a plan file.
pub const FORMAT: u32 = 1;

/// As a target: the node that leads when the fault is due.
pub const LEADER: &str = "leader";

/// The event of a node that has restarted and answered `init`.
pub const READY: &str = "ready";
/// The event of an acknowledged request that changes something.
pub const WRITE: &str = "write";
/// The events that [`Seen::Next`] knows of every system; [`LEADER`] is a claim to lead.
pub const EVENTS: [&str; 3] = [READY, LEADER, WRITE];

/// Everything that a run will do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// [`FORMAT`].
    pub format: u32,
    /// The system under test, such as the bundled algorithm `fifo`.
    pub algorithm: String,
    /// The protocol below the algorithm, such as `best-effort`, if it is not the default. For a real system, its
    /// [`Selection`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub over: Option<String>,
    /// How many other nodes gossip forwards a message to, if it is not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fanout: Option<u32>,
    /// Whether nodes that run as processes talk HTTP/1.1 to each other.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub http: bool,
    /// The neighbours that are sent to nodes which only use stdin and stdout.
    #[serde(default, skip_serializing_if = "Topology::is_default")]
    pub topology: Topology,
    /// The maximum number of open requests; any further ones wait. Absent: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients_max: Option<u32>,
    /// A request that has been open for this long no longer counts towards `clients_max`, us. Absent: it counts until
    /// it ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overdue_us: Option<u64>,
    /// The name of the workload that the plan was generated for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub workload: String,
    /// The seed for the decisions of links, and for the nodes' own random choices.
    pub seed: u64,
    /// The nodes' names.
    pub nodes: Vec<String>,
    /// The length of the main phase, us. Heal and drain follow.
    pub length_us: u64,
    /// How long nodes have to agree after the heal, us. Absent: the system's own bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settle_us: Option<u64>,
    /// Whether nodes get what Maelstrom gives them, and no more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub maelstrom: bool,
    /// How clients and services treat the nodes.
    #[serde(default, skip_serializing_if = "Surroundings::is_default")]
    pub surroundings: Surroundings,
    /// Whether faults are allowed that the system does not claim to tolerate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub beyond_model: bool,
    /// The requested faults and fault classes (`kill`, `partition`, `link`, `loss`, ...). Each must have an effect, or
    /// the run is untested.
    #[serde(default)]
    pub requested: Vec<String>,
    /// Nodes that the heal does not reach. They stay down or, if they are up, are cut off from all others for good.
    /// They count as faulty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faulty: Vec<String>,
    /// Nodes that get no requests after the heal. They must catch up on their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unprobed: Vec<String>,
    /// The moments at which the plan waits for the system, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scenes: Vec<Scene>,
    /// The sizes of the values that are large, in bytes, by the number of their request.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sizes: BTreeMap<u64, u32>,
    /// The types of requests, if a description defines the workload.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<RequestTemplate>,
    /// The fields of the requests that need more than a number and a key, by their numbers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub bodies: BTreeMap<u64, serde_json::Value>,
    /// Requests of clients.
    #[serde(default)]
    pub operations: Vec<Operation>,
    /// Faults.
    #[serde(default)]
    pub faults: Vec<Fault>,
    /// Broadcasts that are triggered by deliveries.
    #[serde(default)]
    pub rules: Vec<Rule>,
}

impl Plan {
    /// The nodes that are not members until a `join` of the plan adds them.
    pub fn spares(&self) -> Vec<String> {
        self.nodes.iter().filter(|node| self.has_join(node)).cloned().collect()
    }

    fn has_join(&self, name: &str) -> bool {
        self.faults.iter().any(|fault| matches!(&fault.fault, Kind::Join { node } if node == name))
    }

    /// Sets the user's limit on open requests, if there is one. Overdue requests count towards it too.
    pub fn limit_clients(&mut self, limit: Option<u32>) {
        if limit.is_some() {
            self.clients_max = limit;
            self.overdue_us = None;
        }
    }
}

/// A moment: a time since the main phase began, or a delay after an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum When {
    /// Microseconds since the main phase began: `{"at_us":120000}`.
    AtUs(u64),
    /// After an event: `{"after":{...}}`.
    After(Anchor),
}

/// An event in a run that triggers an entry, and the delay until it does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Anchor {
    /// The event.
    pub seen: Seen,
    /// The delay, us.
    #[serde(default)]
    pub delay_us: u64,
}

/// An event that entries can wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Seen {
    /// A node's `count`-th delivery: `{"deliveries":{"node":"n2","count":3}}`.
    Deliveries {
        /// The node.
        node: String,
        /// How many, from 1.
        count: u64,
    },
    /// A node's delivery of one message: `{"deliver":{"node":"n2","message":17}}`.
    Deliver {
        /// The node.
        node: String,
        /// The message.
        message: u64,
    },
    /// A node claims to lead this term or a later one: `{"leader":{"term":1}}`.
    Leader {
        /// The lowest term that counts.
        term: u64,
    },
    /// The `nth` frame of this key on this link has reached the proxy:
    /// `{"frame":{"from":"n1","to":"n2","key":"relay/17","nth":1}}`.
    Frame {
        /// The sender.
        from: String,
        /// The receiver.
        to: String,
        /// The name of the frame's protocol step, such as `relay/17`.
        key: String,
        /// The number of the frame, from 1.
        nth: u64,
    },
    /// A node is handling its `count`-th input, and has sent only the first `cut` outputs; virtual time only:
    /// `{"input":{"node":"n2","count":17,"cut":1}}`. A kill there is a crash in the middle of a step.
    Input {
        /// The node, or `leader`: the node that leads when it takes an input.
        node: String,
        /// The number of the input, from 1. Requests, frames and timers count, but not `init`.
        count: u64,
        /// Inputs count from this time on, us since the main phase began. Absent: from the node's start.
        #[serde(default, skip_serializing_if = "is_zero")]
        since_us: u64,
        /// How many outputs have been sent: frames, reports of events, and replies. All, if there are fewer.
        #[serde(default)]
        cut: u32,
    },
    /// A fault of this plan has ended: `{"fault":{"id":1}}`.
    Fault {
        /// The fault's id.
        id: u32,
    },
    /// The next event of some kind, or else the end of the wait:
    /// `{"next":{"event":"snapshot","node":"n2","from_us":3000000,"within_us":2000000}}`.
    Next {
        /// One of [`EVENTS`], [`STARTS`], [`OPERATIONS_DONE`], an event that the description names, or a [`Behaviour`].
        event: String,
        /// The node at which it happens. Absent: any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        node: Option<String>,
        /// When the wait begins, us since the main phase began.
        from_us: u64,
        /// The longest wait, us.
        within_us: u64,
    },
}

/// A client's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "OperationText", into = "OperationText")]
pub struct Operation {
    /// When the request is due.
    pub when: When,
    /// The node that receives the request.
    pub node: String,
    /// The kind of request.
    pub ask: Ask,
    /// The request's number, unique in the plan. It is the message, the card payment, or the value to write.
    pub number: u64,
    /// The register, log or lock; 0 if there is only one.
    pub key: u64,
}

impl Operation {
    /// A request to broadcast the message with this number.
    pub fn broadcast(when: When, node: impl Into<String>, number: u64) -> Self {
        Self { when, node: node.into(), ask: Ask::Broadcast, number, key: 0 }
    }
}

/// A fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// Unique in the plan, from 1.
    pub id: u32,
    /// When the fault is due.
    pub when: When,
    /// How long the fault lasts, us. Absent: until the heal. Instant faults, such as a reset of connections, have none.
    /// If a crash has one, it is the time until the restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_us: Option<u64>,
    /// The part of the cluster that the fault is limited to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<Aim>,
    /// The kind of fault, with its parameters.
    pub fault: Kind,
}

impl Fault {
    /// The only process that the fault hits, if it does not hit whole nodes.
    pub fn process(&self) -> Option<&str> {
        self.on.as_ref()?.process.as_deref()
    }

    /// A copy of this fault with another id and length, for a run in which it has had no effect yet. The copy takes the
    /// first chance to have one. `None` if a repetition could do no more than the original did.
    pub fn repeated(&self, id: u32, for_us: u64) -> Option<Self> {
        // Losses of unsynced data now wait for any write, not only a `new_file`, and keep nothing (`keep_ppm` is the
        // share that survives). Faults at a disk call take the first write.
        let mut fault = self.fault.clone();
        match &mut fault {
            kind if kind.changes_members() || kind.changes_version() => return None,
            // A read error shows only after a restart.
            Kind::ReadError { .. } => return None,
            Kind::PowerFailure { keep_ppm, wait_us, .. } => {
                *keep_ppm = 0;
                *wait_us = for_us / 2;
            }
            Kind::LoseUnsynced { keep_ppm, wait_us, new_file, .. } => {
                *keep_ppm = 0;
                *wait_us = for_us / 2;
                *new_file = false;
            }
            Kind::CrashAtIo { at, .. } | Kind::StallAtIo { at, .. } => *at = IoPoint::after(Call::Write),
            Kind::DiskFull { free_bytes, .. } => *free_bytes = 0,
            _ => {}
        }

        // All crashes count as instant. One that `leaves_down` its node does not restart it by itself.
        let for_us = if !fault.is_instant() {
            Some(for_us)
        } else if !fault.leaves_down() {
            None
        } else if self.for_us.is_some() {
            // The length of a crash is the time until the restart.
            Some(for_us)
        } else {
            // The original has left its node down, so there is nothing to crash.
            return None;
        };
        Some(Self { id, for_us, fault, ..self.clone() })
    }
}

/// A directed link: from, to.
pub type Link = (String, String);

/// The planned outcome of one frame: `{"link":["n1","n2"],"key":"relay/17","nth":1,"fate":"lost"}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bite {
    /// The frame's link.
    pub link: Link,
    /// The name of the frame's protocol step, such as `relay/17`.
    pub key: String,
    /// The number of the frame among those with this key on this link since the fault began, from 1.
    pub nth: u32,
    /// What happens to the frame.
    pub fate: PlannedFate,
}

/// The planned outcome of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum PlannedFate {
    /// The frame is lost.
    Lost,
    /// The frame is sent twice.
    Doubled,
    /// The frame takes this long, us, and later frames overtake it. On real processes this is added to the usual time.
    LateUs(u64),
    /// The frame arrives at this time of the main phase, us, or as soon as possible after that. Virtual time only.
    AtUs(u64),
}

/// The leader and some other nodes. This group is known only when the fault is due.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AroundLeader {
    /// The nodes that stay with the leader.
    #[serde(default)]
    pub with: Vec<String>,
    /// Which links between the group and the rest are cut.
    #[serde(default)]
    pub direction: Direction,
}

/// Which of the links between a group and the rest are cut.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// Both ways.
    #[default]
    Both,
    /// Into the group.
    In,
    /// Out of the group.
    Out,
}

/// What a partition does to blocked frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionMode {
    /// The frames are lost.
    #[default]
    Drop,
    /// The frames wait, and arrive when the partition is healed.
    Hold,
    /// The frames are lost, and the connection is reset.
    Reset,
}

/// A reaction: as soon as a node has delivered a message, a client asks that node to broadcast another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// The message whose delivery triggers the rule.
    pub on_deliver: u64,
    /// The node that delivers it and then broadcasts.
    pub node: String,
    /// The number of the new message, unique in the plan.
    pub broadcast: u64,
}

impl When {
    /// The time of the plan at which an entry is due, or begins to wait; `None` if that depends on the run.
    pub fn earliest_us(&self) -> Option<u64> {
        match self {
            When::AtUs(at_us) | When::After(Anchor { seen: Seen::Next { from_us: at_us, .. }, .. }) => Some(*at_us),
            When::After(_) => None,
        }
    }

    /// A mutable reference to the time that [`Self::earliest_us`] returns.
    pub fn earliest_us_mut(&mut self) -> Option<&mut u64> {
        match self {
            When::AtUs(at_us) | When::After(Anchor { seen: Seen::Next { from_us: at_us, .. }, .. }) => Some(at_us),
            When::After(_) => None,
        }
    }

    /// The event whose next occurrence an entry waits for, if any.
    pub fn event(&self) -> Option<&str> {
        match self {
            When::After(Anchor { seen: Seen::Next { event, .. }, .. }) => Some(event),
            _ => None,
        }
    }

    /// Whether this moment needs virtual time, because it is between two outputs of a node.
    pub fn needs_virtual_time(&self) -> bool {
        matches!(self, When::After(Anchor { seen: Seen::Input { .. }, .. }))
    }
}

fn is_zero(time_us: &u64) -> bool {
    *time_us == 0
}
