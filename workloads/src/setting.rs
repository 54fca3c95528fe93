//! The setting: everything about the system under test that drawing and validating a plan needs.

mod roles;
mod traffic;

use serde::Deserialize;

use crate::plan::{Ask, RequestTemplate};

pub use roles::RoleSetting;
pub use traffic::ConnectionKind;

/// What links do to frames in the system's model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Links {
    /// Links may lose, duplicate, delay and reorder frames. A frame that is sent again and again gets through.
    #[default]
    FairLoss,
    /// Links may only delay frames.
    Reliable,
}

/// What a crash means in the system's model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Crashes {
    /// Nodes never crash.
    None,
    /// A crashed node stays down.
    #[default]
    Stop,
    /// A crashed node may restart with its stored data. Otherwise it counts as faulty.
    Recover,
}

/// A system and its model, as far as a plan depends on it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Setting {
    /// The algorithm.
    pub algorithm: String,
    /// The layer below, if one was chosen.
    pub over: Option<String>,
    /// How many other nodes gossip forwards a message to, if that was chosen.
    pub fanout: Option<u32>,
    /// Whether real nodes talk HTTP/1.1.
    pub http: bool,
    /// The nodes' names.
    pub nodes: Vec<String>,
    /// The main request of the system's workload, which is usually its write.
    pub main_request: Ask,
    /// What links may do.
    pub links: Links,
    /// What crashes mean.
    pub crashes: Crashes,
    /// Whether nodes use stable storage.
    pub durable: bool,
    /// Whether nodes report leadership.
    pub leader: bool,
    /// Whether a majority of the nodes can continue for ever without the others.
    pub consensus: bool,
    /// Whether nodes are judged by their content instead of their reports.
    pub reads: bool,
    /// Whether nodes are known not to communicate with each other.
    pub silent: bool,
    /// Whether the nodes are the user's own program, whose time-outs are unknown.
    pub has_user_nodes: bool,
    /// How many nodes may be faulty.
    pub faulty_max: u32,
    /// The system's patience, us, if known. Otherwise it is derived from `bound_ms`.
    pub patience_us: Option<u64>,
    /// The model's bound for deliveries after the heal, ms.
    pub bound_ms: u64,

    // A description declares the rest. Plans use only the abilities that a system has.
    /// Whether clients can delete registers.
    pub deletes: bool,
    /// Whether values, or the messages of broadcasts, may be long strings.
    pub large_values: bool,
    /// Whether the lease of a lock can be renewed.
    pub renewals: bool,
    /// Whether each lock guards a resource that its holder updates.
    pub updates: bool,
    /// The system's actions.
    pub actions: Vec<Action>,
    /// The names of the events that the system's logs show.
    pub events: Vec<String>,
    /// The faults of disks and clocks that the system claims to survive, by name or class.
    pub survives: Vec<String>,
    /// The classes of faults that this host can't inject. `all` leaves them out.
    pub unavailable: Vec<String>,
    /// The requests of the workload that the description defines, if that one is used.
    pub requests: Vec<RequestTemplate>,
    /// The shape of the transactions to draw.
    pub transactions: Transactions,
    /// The roles of the system's nodes, the main one first. A real system has at least one.
    pub roles: Vec<RoleSetting>,
    /// Whether an upgraded node can go back to the old version.
    pub downgrades: bool,
    /// The lease of the system's locks, ms, if the description names one.
    pub lease_ms: Option<u64>,
    /// Whether clients may add an element to the set again.
    pub repeats_elements: bool,
    /// Whether the first node of the main role always leads, so that nothing is served without it.
    pub fixed_primary: bool,
    /// The connections that nodes have opened in earlier runs. Empty except in a search.
    pub connections: Vec<ConnectionKind>,
}

/// The shape of drawn transactions. Each plan chooses the values that are absent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transactions {
    /// How many keys are in use at a time.
    pub keys: Option<u32>,
    /// The fewest operations of a transaction.
    pub length_min: Option<u32>,
    /// The most operations of a transaction.
    pub length_max: Option<u32>,
    /// After this many writes, a key is replaced by a new one.
    pub writes_per_key: Option<u32>,
    /// Whether a transaction may write a register that it has not read.
    pub blind_writes: bool,
}

/// A command that an operator runs on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Action {
    /// The action's name in plans and on the command line.
    pub name: String,
    /// The nodes on which the action may run.
    pub on: Role,
}

/// The nodes that an action is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Every node.
    #[default]
    Any,
    /// The leader.
    Leader,
    /// Every node but the leader.
    Follower,
}

impl Action {
    /// An action for these nodes.
    pub fn new(name: &str, on: Role) -> Self {
        Self { name: name.to_owned(), on }
    }
}

impl Setting {
    /// The action with this name.
    pub(crate) fn action(&self, name: &str) -> Option<&Action> {
        self.actions.iter().find(|action| action.name == name)
    }

    /// Whether this is a real system. Only a description states the patience.
    pub(crate) fn is_real(&self) -> bool {
        self.patience_us.is_some()
    }

    /// Whether the nodes may keep anything on their disks.
    pub(crate) fn stores(&self) -> bool {
        self.durable || self.is_real()
    }

    /// How many nodes may lose synced data: a minority, or one where there is none.
    pub(crate) fn damaged_max(&self) -> usize {
        (self.nodes.len().saturating_sub(1) / 2).max(1)
    }

    /// Whether a fault can find the leader. The user's own nodes may elect one and never report it.
    pub(crate) fn reports_leader(&self) -> bool {
        self.leader && !self.has_user_nodes
    }
}
