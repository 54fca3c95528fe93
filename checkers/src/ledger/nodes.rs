//! The state of each node: which messages it delivered, how its incarnations ended, and which faults excuse it for
//! stopping.
//!
//! Deliveries are held back until their broadcasts have been read. So the judged incarnation, whose deliveries the
//! checkers now see, may be older than the latest one.
//!
//! A disk fault excuses a node in two ways: it may exit ([`NodeState::disk_fault`]), and it may refuse to start or
//! serve again ([`NodeState::is_excused`]).

use serde_json::Value;

use super::bits::Bits;
use super::delivery_log::DeliveryLog;
use super::faults::Moment;
use super::messages::Id;
use crate::faults::{DiskExcuse, RecoveryStep};
use crate::op::Node;

/// How many nodes can be judged. One bit per node and message must fit into memory, whatever the file says.
pub(crate) const MAX_NODES: usize = 1024;

/// The [`NodeState::first_owed_id`] of a node that need not deliver any message.
pub(crate) const OWES_NOTHING: Option<usize> = Some(usize::MAX);

/// Why an incarnation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExitCause {
    /// A fault killed the node, or gave it a reason to stop.
    Kill,
    /// The node exited although no fault made it.
    Itself,
}

/// A restart with another program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VersionChange {
    /// To the new version.
    Upgrade,
    /// Back to the old one.
    Downgrade,
}

impl VersionChange {
    /// The change that an op of the nemesis is about, if any.
    pub(crate) fn of(f: &str, value: &Value) -> Option<VersionChange> {
        if value["class"] != "version" {
            return None;
        }
        match f {
            "upgrade" => Some(VersionChange::Upgrade),
            "downgrade" => Some(VersionChange::Downgrade),
            _ => None,
        }
    }

    /// The `f` of the nemesis op.
    pub(crate) fn name(self) -> &'static str {
        match self {
            VersionChange::Upgrade => "upgrade",
            VersionChange::Downgrade => "downgrade",
        }
    }
}

/// A fault of a node's disk.
#[derive(Clone, Debug)]
pub(crate) struct DiskFault {
    /// The line of the history that reports the fault.
    pub at: Moment,
    /// The fault in words: `disk-full #3`.
    pub fault: String,
}

/// How far a node has recovered since it last failed without an excuse (a violation of the property `survives`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CrashRecovery {
    #[default]
    NotRestarted,
    Restarted,
    /// The restarted node acknowledged its first write at this time, in ns.
    Served(u64),
}

impl CrashRecovery {
    pub(crate) fn restart(&mut self) {
        if *self == Self::NotRestarted {
            *self = Self::Restarted;
        }
    }
}

/// One node.
#[derive(Default)]
pub(crate) struct NodeState {
    /// Messages that the judged incarnation has delivered.
    delivered: Bits,
    /// Messages that earlier incarnations delivered.
    delivered_earlier: Bits,
    /// The message that the node delivered at each position, over all its incarnations (mode `recover`).
    pub log: DeliveryLog,
    /// How many incarnations have begun so far.
    pub incarnations: u32,
    /// The incarnations that a fault ended before they had got ready, each numbered by `incarnations + program_starts`.
    pub unready_incarnations: Vec<u32>,
    /// How many starts the node's program has reported itself, as in its log. They are counted apart from
    /// `incarnations`.
    pub program_starts: u32,
    /// Whether the judged incarnation is not the node's first.
    pub is_later_incarnation: bool,
    /// In mode `recover`: how many restarts precede the judged incarnation.
    pub judged_restarts: u32,
    /// Whether the node only publishes: it reports no deliveries, although other kinds of nodes do.
    pub only_sends: bool,
    /// How many incarnations a fault ended.
    pub crashes: u32,
    /// How many incarnations ended by themselves.
    pub unprovoked_exits: u32,
    /// Why the node is down now, if it is.
    pub down: Option<ExitCause>,
    /// Whether the heal left the node out, so that it stays down or cut off.
    pub left_out_by_heal: bool,
    /// The latest fault that made the disk report an error, or damaged a file. The node may exit until it has
    /// recovered.
    pub disk_fault: Option<DiskFault>,
    /// Whether the node had a disk fault from which the system does not claim to recover.
    pub is_damaged: bool,
    /// The node's progress in recovering from disk faults: it must restart, serve, and have intact files.
    pub disk_excuse: DiskExcuse,
    /// The ids of the transient disk faults, from which the system claims to recover. Each excuses the node until it
    /// starts after the fault's end.
    pub transient_faults: Vec<u64>,
    /// The line and status of the node's exit, if it stopped again although its transient disk faults were over.
    pub gave_up: Option<(Moment, String)>,
    /// The latest error since the disk failed or since the heal, in quotes. It is from a reply or the node's log.
    pub error: Option<String>,
    /// The line of the history at which the latest incarnation began.
    pub started: u64,
    pub crash_recovery: CrashRecovery,
    /// Whether the node's daemons have been sent SIGTERM.
    pub is_terminating: bool,
    /// How often the node has crashed while joining the cluster.
    pub crashes_in_join: u32,
    /// The value of `started` at the last crash while joining, so that several reports of one crash count once. A
    /// daemon's restart clears it.
    pub crashed_incarnation: Option<u64>,
    /// Whether a fault of one daemon has made another one exit. The whole node may then stop.
    pub has_lost_daemon: bool,
    /// The change that gave this incarnation its version, if any.
    pub version: Option<VersionChange>,
    /// The change that takes effect with its next incarnation.
    pub next_version: Option<VersionChange>,
    /// Whether the node was still correct when asked to leave, so that it could hand over what it had acknowledged.
    pub left_gracefully: bool,
    /// The id of the first message that the node must deliver, if it joined a system that keeps no old messages. `None`
    /// means all messages, and [`OWES_NOTHING`] none.
    pub first_owed_id: Option<usize>,
    /// Whether the checkers have stopped waiting for the node's deliveries: it crashed in the crash-stop model, serves
    /// no clients, or installed a snapshot of deliveries that no node reported.
    pub gone: bool,
    /// Whether the history has a line from the node.
    pub seen: bool,
    /// How many messages were known when the node last delivered one that a fault may have hit. A message with an id
    /// below this count may have waited for that one, so its delivery counts as affected too.
    pub disturbed_before: usize,
}

impl NodeState {
    /// Whether a disk fault allows the node to refuse to start or to serve.
    pub(crate) fn is_excused(&self) -> bool {
        self.is_damaged || !self.transient_faults.is_empty()
    }

    /// Records a step of the node's recovery from disk faults. After the last step, they excuse nothing.
    pub(crate) fn recover(&mut self, step: RecoveryStep) {
        let has_recovered = self.disk_excuse.advance(step);
        // A node that has given up keeps the fault on record, because the checkers have yet to judge that exit.
        if has_recovered && self.gave_up.is_none() {
            self.disk_fault = None;
            self.is_damaged = false;
            self.transient_faults.clear();
        }
    }

    /// Records the error of a request, unless the node is down: such an error comes from the harness, not the node.
    pub(crate) fn record_error(&mut self, error: &str) {
        if self.down.is_none() {
            self.error = Some(error.to_owned());
        }
    }

    /// Whether any incarnation of the node delivered a message that was broadcast.
    pub(crate) fn has_delivered(&self) -> bool {
        !self.delivered.is_empty() || !self.delivered_earlier.is_empty()
    }

    /// Whether any incarnation of the node delivered this message.
    pub(crate) fn has_ever_delivered(&self, id: Id) -> bool {
        self.delivered.contains(id.at()) || self.delivered_earlier.contains(id.at())
    }

    /// A bit mask of the messages that the node need not deliver, because they precede its join. Bit `i` stands for the
    /// id `64 * word + i`.
    pub(crate) fn not_owed_mask(&self, word: usize) -> u64 {
        let first_owed = self.first_owed_id.unwrap_or(0);
        match first_owed.saturating_sub(64 * word) {
            count @ ..64 => (1 << count) - 1,
            _ => u64::MAX,
        }
    }

    /// A bit mask of the messages that the node ever delivered. Bit `i` stands for the id `64 * word + i`.
    pub(crate) fn word(&self, word: usize) -> u64 {
        self.delivered.word(word) | self.delivered_earlier.word(word)
    }
}

/// All nodes seen so far, by their number.
#[derive(Default)]
pub(crate) struct Nodes {
    states: Vec<NodeState>,
    /// How many states have `gone` set.
    gone: usize,
    /// Stands in for the state of a node that has not appeared yet.
    blank: NodeState,
}

impl Nodes {
    /// The state of a node; empty for a new one.
    pub(crate) fn get(&self, node: Node) -> &NodeState {
        self.states.get(node.at()).unwrap_or(&self.blank)
    }

    /// The state of a node, mutable.
    pub(crate) fn get_mut(&mut self, node: Node) -> &mut NodeState {
        assert!(node.at() < MAX_NODES, "the judge lets no more nodes in");
        if node.at() >= self.states.len() {
            self.states.resize_with(node.at() + 1, NodeState::default);
        }
        &mut self.states[node.at()]
    }

    /// All nodes seen so far.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Node, &NodeState)> {
        self.states.iter().enumerate().map(|(at, state)| (Node(at as u16), state))
    }

    /// Records the end of the fault with this id.
    pub(crate) fn end_fault(&mut self, id: u64) {
        for state in &mut self.states {
            state.recover(RecoveryStep::FaultEnded(id));
        }
    }

    /// How many nodes are gone.
    pub(crate) fn gone(&self) -> usize {
        self.gone
    }

    /// Marks a node as gone: no more deliveries are expected from it.
    pub(crate) fn leave(&mut self, node: Node) {
        let state = self.get_mut(node);
        if !state.gone {
            state.gone = true;
            self.gone += 1;
        }
    }

    /// Records a delivery. Returns whether it is the first one of this message in this incarnation.
    #[inline]
    pub(crate) fn deliver(&mut self, node: Node, id: Id) -> bool {
        self.get_mut(node).delivered.insert(id.at())
    }

    /// Whether the judged incarnation of this node has delivered a message.
    #[inline]
    pub(crate) fn has(&self, node: Node, id: Id) -> bool {
        self.get(node).delivered.contains(id.at())
    }

    /// Makes the node's next incarnation the judged one, which has delivered nothing yet.
    pub(crate) fn begin_judged_incarnation(&mut self, node: Node) {
        let state = self.get_mut(node);
        state.is_later_incarnation = true;
        state.delivered_earlier.absorb(&mut state.delivered);
    }
}
