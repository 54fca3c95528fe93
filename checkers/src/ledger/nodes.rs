//! The nodes of a history: the messages that each delivered, and how its lives ended.

use serde_json::Value;

use super::bits::Bits;
use super::delivery_log::DeliveryLog;
use super::faults::Moment;
use super::messages::Id;
use crate::faults::{DiskExcuse, RecoveryStep};
use crate::op::Node;

/// How many nodes can be judged. One bit per node and message must fit into memory, whatever the file says.
pub const MAX_NODES: usize = 1024;

/// Why a life ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitCause {
    /// The nemesis killed it, or gave it a reason to stop.
    Kill,
    /// No fault caused it: the node exited by itself.
    Itself,
}

/// A restart with another program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionChange {
    /// To the new version.
    Upgrade,
    /// Back to the old one.
    Downgrade,
}

impl VersionChange {
    /// The change that an op of the nemesis is about, if any.
    pub fn of(f: &str, value: &Value) -> Option<VersionChange> {
        match f {
            _ if value["class"] != "version" => None,
            "upgrade" => Some(VersionChange::Upgrade),
            "downgrade" => Some(VersionChange::Downgrade),
            _ => None,
        }
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            VersionChange::Upgrade => "upgrade",
            VersionChange::Downgrade => "downgrade",
        }
    }
}

/// A fault of a node's disk.
#[derive(Clone, Debug)]
pub struct Impairment {
    /// The line that says so.
    pub at: Moment,
    /// The fault in words: `disk-full #3`.
    pub fault: String,
}

/// Whether a node has got over its latest violation of `survives`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Comeback {
    #[default]
    NotRestarted,
    Restarted,
    /// It acknowledged its first write at this time, in ns.
    Served(u64),
}

impl Comeback {
    pub fn restart(&mut self) {
        if *self == Self::NotRestarted {
            *self = Self::Restarted;
        }
    }
}

/// One node.
#[derive(Default)]
pub struct NodeState {
    /// Messages that the judged life has delivered.
    delivered: Bits,
    /// Messages that earlier lives delivered.
    earlier: Bits,
    /// The messages that it reported, by position (mode `recover`).
    pub log: DeliveryLog,
    /// How many lives have begun so far.
    pub lives: u32,
    /// The lives that a fault ended before they had got ready.
    pub unready_lives: Vec<u32>,
    /// How often its program has said that it started.
    pub program_starts: u32,
    /// Whether the judged life is not its first.
    pub later_life: bool,
    /// In mode `recover`: how many restarts precede the judged life.
    pub judged_restarts: u32,
    /// Whether its adapter reports no deliveries, although those of other roles do.
    pub only_sends: bool,
    /// How many lives a fault ended.
    pub crashes: u32,
    /// How many lives ended by themselves.
    pub falls: u32,
    /// Why it is down now, if it is.
    pub down: Option<ExitCause>,
    /// Whether the heal did not reach it: it is down, or cut off, for good.
    pub unhealed: bool,
    /// The latest fault that made its disk report an error, or damaged a file. It may stop until it has recovered.
    pub impairment: Option<Impairment>,
    /// Whether the system makes no claim to recover from one of those faults.
    pub is_damaged: bool,
    /// How far the node has recovered from such faults.
    pub disk_excuse: DiskExcuse,
    /// The ids of such faults that the system claims to recover from. Each excuses the node until it starts after the fault's end.
    pub passing_errors: Vec<u64>,
    /// The exit with which it has stopped again after such a start, with its status.
    pub gave_up: Option<(Moment, String)>,
    /// Its latest error since its disk failed or since the heal, in quotes: of a request, or in the end of its log.
    pub error: Option<String>,
    /// The line in which this life began.
    pub started: u64,
    pub comeback: Comeback,
    /// Whether its daemons have got SIGTERM.
    pub is_terminating: bool,
    /// How often it has crashed while it joined.
    pub crashes_in_join: u32,
    /// The line in which the life of the last such crash began, unless a daemon has been restarted since.
    pub crashed_life: Option<u64>,
    /// Whether the fault of one of its processes has made another one end. This life may stop.
    pub lacks_process: bool,
    /// The change that gave this life its version, if any.
    pub version: Option<VersionChange>,
    /// The change that takes effect with its next life.
    pub next_version: Option<VersionChange>,
    /// Whether it was still correct when it was asked to leave, so that it could hand over what it had acknowledged.
    pub left_in_order: bool,
    /// If it joined without a past: how many messages had been named by then. It owes only later ones.
    pub owes_from: Option<usize>,
    /// Whether its last life with obligations is over, in its own order. In mode `recover`: whether it installed a snapshot of
    /// deliveries that no node reported.
    pub gone: bool,
    /// Whether the file has a line from it.
    pub seen: bool,
    /// How many messages had been named when it last delivered one that a fault had disturbed.
    pub late: usize,
}

impl NodeState {
    /// Whether a fault of its disk lets it refuse to start or to serve.
    pub fn is_excused(&self) -> bool {
        self.is_damaged || !self.passing_errors.is_empty()
    }

    /// Records a step of its recovery from the faults of its disk. After the last one, they excuse nothing.
    pub fn recover(&mut self, step: RecoveryStep) {
        // A node that has given up is judged by the error that preceded it.
        if self.disk_excuse.advance(step) && self.gave_up.is_none() {
            self.impairment = None;
            self.is_damaged = false;
            self.passing_errors.clear();
        }
    }

    /// Takes the error of a request to it. That of a node which is down or dying is the harness's own.
    pub fn take_error(&mut self, error: &str) {
        if self.down.is_none() {
            self.error = Some(error.to_owned());
        }
    }

    /// Whether it ever delivered a message that was broadcast.
    pub fn has_delivered(&self) -> bool {
        !self.delivered.is_empty() || !self.earlier.is_empty()
    }

    /// Whether it ever delivered this message.
    pub fn ever(&self, id: Id) -> bool {
        self.delivered.contains(id.at()) || self.earlier.contains(id.at())
    }

    /// The 64 messages from 64 * `word` on, one bit each: whether they are from before it joined, and it does not owe them.
    pub fn spared(&self, word: usize) -> u64 {
        match self.owes_from.unwrap_or(0).saturating_sub(64 * word) {
            count @ ..64 => (1 << count) - 1,
            _ => u64::MAX,
        }
    }

    /// The 64 messages from 64 * `word` on, one bit each: whether it ever delivered them.
    pub fn word(&self, word: usize) -> u64 {
        self.delivered.word(word) | self.earlier.word(word)
    }
}

/// All nodes seen so far, by their number.
#[derive(Default)]
pub struct Nodes {
    states: Vec<NodeState>,
    /// How many are gone.
    gone: usize,
    nobody: NodeState,
}

impl Nodes {
    /// The state of a node; empty for a new one.
    pub fn get(&self, node: Node) -> &NodeState {
        self.states.get(node.at()).unwrap_or(&self.nobody)
    }

    /// The state of a node, mutable.
    pub fn get_mut(&mut self, node: Node) -> &mut NodeState {
        assert!(node.at() < MAX_NODES, "the judge lets no more nodes in");
        if node.at() >= self.states.len() {
            self.states.resize_with(node.at() + 1, NodeState::default);
        }
        &mut self.states[node.at()]
    }

    /// All nodes seen so far.
    pub fn iter(&self) -> impl Iterator<Item = (Node, &NodeState)> {
        self.states.iter().enumerate().map(|(at, state)| (Node(at as u16), state))
    }

    /// Records the end of the fault with this id.
    pub fn end_fault(&mut self, id: u64) {
        for state in &mut self.states {
            state.recover(RecoveryStep::FaultEnded(id));
        }
    }

    /// How many nodes are gone.
    pub fn gone(&self) -> usize {
        self.gone
    }

    /// A node is gone.
    pub fn leave(&mut self, node: Node) {
        let news = !std::mem::replace(&mut self.get_mut(node).gone, true);
        self.gone += usize::from(news);
    }

    /// Records a delivery. Returns whether it is the first one of this message in this life.
    #[inline]
    pub fn deliver(&mut self, node: Node, id: Id) -> bool {
        self.get_mut(node).delivered.insert(id.at())
    }

    /// Whether the judged life of this node has delivered a message.
    #[inline]
    pub fn has(&self, node: Node, id: Id) -> bool {
        self.get(node).delivered.contains(id.at())
    }

    /// From here on the next life of this node is judged. It has delivered nothing yet.
    pub fn forget(&mut self, node: Node) {
        let state = self.get_mut(node);
        state.later_life = true;
        state.earlier.absorb(&mut state.delivered);
    }
}
