//! The interface between the conductor and its executor.
//!
//! The conductor sends an [`Order`] for everything that it can't do itself, and gets all results and other events as an
//! [`Event`]. The executor forwards frames by itself, without orders.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_workloads::plan::Kind;
use temblor_workloads::reboot::Write;

use super::node_output::NodeOutput;
use super::schedule::FrameAnchor;
use crate::run::client_op::Asked;
use crate::testbed::machines::control::DaemonOrder;
use crate::testbed::proxy::FaultImpact;

/// Links by the positions of their nodes, from and to.
pub type Places = Vec<(usize, usize)>;

/// An order for the executor. Nodes are identified by their positions in the plan, faults by their ids.
#[derive(Clone, Debug)]
pub enum Order {
    /// Start a node, and send it `init`.
    Start {
        /// The node.
        node: usize,
        /// The incarnation that begins.
        life: Life,
    },
    /// Send a client's request to a node.
    Ask {
        /// The node.
        node: usize,
        /// The request.
        request: OutgoingRequest,
    },
    /// Write back all that the nodes have written, as if they had been running for a while.
    WriteBack,
    /// Cut a node off: its processes are about to end as in a power failure.
    CutPower(usize),
    /// Kill a node, like SIGKILL.
    Kill(usize),
    /// Pause a node, like SIGSTOP.
    Stop {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
    },
    /// Report whether a node was really stopped all the time.
    Inspect {
        /// The fault.
        fault: u32,
    },
    /// Resume a paused node.
    Continue {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
    },
    /// Begin to affect the frames on these links.
    Disturb {
        /// The fault.
        fault: u32,
        /// The kind of fault, with its parameters.
        kind: Kind,
        /// The affected links.
        links: Places,
    },
    /// Heal a fault on these links.
    Calm {
        /// The fault.
        fault: u32,
        /// The affected links.
        links: Places,
    },
    /// Reset the open connections on these links once.
    Reset {
        /// The fault.
        fault: u32,
        /// The affected links.
        links: Places,
    },
    /// Damage the files of a node that has just been killed.
    Damage {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
        /// The kind of damage.
        kind: Kind,
        /// The durable parts of its files.
        synced: Synced,
    },
    /// Kill a node at its next write to its files, within a time limit.
    AwaitWrite {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
        /// How the write is interrupted.
        write: Write,
        /// The time limit, in us.
        wait_us: u64,
    },
    /// Stop a node's disk at the call that a fault names, and report that.
    AwaitIo {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
        /// The kind of fault, with its parameters.
        kind: Kind,
    },
    /// Stop waiting for a write or a call.
    Forget(u32),
    /// Begin a lasting fault of a machine's disk or clock.
    Degrade {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
        /// The kind of fault, with its parameters.
        kind: Kind,
    },
    /// End a lasting fault of a disk or clock, and report its effects.
    Restore {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
    },
    /// Do what an operator does on the machine of a node, and report the outcome.
    Administer {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
        /// The operation.
        admin: Admin,
    },
    /// Report when these frames are seen, by their positions in the list.
    LookOut(Vec<FrameAnchor>),
    /// A node misbehaved: keep all details that explain why.
    Explain {
        /// The node.
        node: usize,
        /// The node's misbehaviour, in words that follow its name.
        what: String,
    },
    /// Begin to measure the lag: how long the harness and the nodes wait for a processor.
    Watch,
    /// Report the lag since the last [`Order::Watch`], as [`Event::Weighed`].
    Weigh,
}

/// A command to run on a node's machine, or a signal for its daemons.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Admin {
    /// Run an action of the description.
    Run {
        /// The name of the action.
        action: String,
        /// The other node that its command may name.
        peer: usize,
    },
    /// Kill the command that was started under the same id.
    Cancel,
    /// Send SIGTERM to the daemons.
    Terminate,
    /// Run the set-up step at this position in the description.
    SetUp(usize),
    /// Run the command that removes this node from the members.
    Remove(usize),
    /// Run the command that adds this node, before it starts.
    Add(usize),
    /// Run the command that completes the addition of this node, after it has started.
    Promote(usize),
    /// Run the command with this key in the description's `[upgrade]`.
    Upgrade(&'static str),
    /// Run the command that shows whether the node is ready.
    CheckReady,
    /// Run the command that prints the node's own copy of the data, for comparing replicas.
    PrintCopy,
    /// Run a test of the description.
    Test {
        /// The test's position in the description.
        test: usize,
        /// The node that the placeholders in the test's command refer to.
        server: usize,
        /// The seed of the test's random choices.
        seed: u32,
    },
    /// Run this command for a script.
    Execute(Vec<String>),
    /// Do something to the daemon with this name alone.
    Daemon(String, DaemonOrder),
}

/// The result of an [`Admin`] operation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The operation did not begin, for this reason.
    Refused(String),
    /// An order for one daemon has had this effect.
    Done(String),
    /// The command of an action has ended.
    Ran {
        /// The exit status as a history writes it.
        status: String,
        /// The end of its output.
        output: String,
    },
    /// The daemons have ended, or have had their time.
    Terminated {
        /// The status of each that has ended, by its name.
        statuses: BTreeMap<String, String>,
        /// Whether all their processes have ended.
        is_complete: bool,
    },
}

/// A new incarnation of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Life {
    /// The number of the incarnation, from 1.
    pub incarnation: u32,
    /// The seed of its random choices.
    pub seed: u64,
}

/// A client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutgoingRequest {
    /// The client.
    pub client: u32,
    /// The request's number.
    pub msg_id: u64,
    /// The operation and its arguments.
    pub asked: Asked,
}

/// The durable parts of a node's files.
#[derive(Clone, Debug, Default)]
pub struct Synced {
    /// The durable bytes of each file.
    pub bytes: BTreeMap<String, u64>,
    /// Files for which this node or another one reports syncs.
    pub reported: BTreeSet<String>,
    /// Whether the node reports all its syncs; if so, all other data is not durable.
    pub is_complete: bool,
}

/// An event from the executor.
#[derive(Clone, Debug)]
pub enum Event {
    /// A node has started.
    Started(usize),
    /// A node failed to start.
    NotStarted {
        /// The node.
        node: usize,
        /// The reason.
        why: String,
    },
    /// A node has answered `init`, its first request.
    Ready {
        /// The node.
        node: usize,
        /// Whether the node reports its syncs.
        reports_syncs: bool,
    },
    /// A node has refused `init`, its first request.
    Refused {
        /// The node.
        node: usize,
        /// The reason.
        why: String,
    },
    /// A node has sent a message to the harness or to a client.
    Said {
        /// The node.
        node: usize,
        /// The message.
        said: NodeOutput,
    },
    /// A node misbehaves and must be ended.
    Misbehaved {
        /// The node.
        node: usize,
        /// What the node did.
        misdeed: Misdeed,
    },
    /// A node has ended, and all its output has been read.
    Exited {
        /// The node.
        node: usize,
        /// The exit status as a history writes it: `code 101`, `signal 9`.
        status: String,
        /// Further details, in words.
        why: Option<String>,
    },
    /// A request could not be sent.
    Unsent {
        /// The client of the request.
        client: u32,
        /// The reason.
        why: &'static str,
    },
    /// The result of stopping a node.
    Stopped(Signalled),
    /// The output of a node since it was stopped, in bytes.
    Inspected {
        /// The fault that stopped it.
        fault: u32,
        /// The number of bytes. Any output shows that the node really runs somewhere else.
        restless: u64,
    },
    /// The result of continuing a node.
    Continued(Signalled),
    /// The hits of a link fault or a reset.
    Bitten {
        /// The fault.
        fault: u32,
        /// The effects on each link.
        bites: Vec<FaultImpact>,
    },
    /// The damage to a node's files.
    Damaged {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
        /// The changes of each file.
        files: Vec<Value>,
        /// The durable bytes of each file afterwards.
        synced: BTreeMap<String, u64>,
    },
    /// The node that this fault waits for has written, and is being killed.
    Wrote(u32),
    /// The call that this fault waits for has come, and the node's disk stands still until the node is killed.
    Caught {
        /// The fault.
        fault: u32,
        /// An object that names the call.
        evidence: Value,
    },
    /// A lasting fault of a machine has ended.
    Restored {
        /// The fault.
        fault: u32,
        /// An object with its effects.
        evidence: Value,
        /// Whether the fault had any effect.
        has_bitten: bool,
    },
    /// A fault has made a call of a node fail, for the first time.
    Impaired {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
    },
    /// The disk of a node takes too much memory, and serves no more.
    Overflowed {
        /// The node.
        node: usize,
        /// The details, in words that follow the disk's name.
        what: String,
    },
    /// The wait for a write ended before there was one.
    Forgotten(u32),
    /// The outcome of what an operator did.
    Administered {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
        /// The result of the operation.
        outcome: Outcome,
    },
    /// The frame at this position in the list of [`Order::LookOut`] has been seen.
    Seen(usize),
    /// The lag since the last [`Order::Watch`].
    Weighed(Lateness),
    /// Something suspended the harness itself for a moment; the text says how temblor noticed.
    Halted(&'static str),
}

/// The kinds of misbehaviour for which a node is ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Misdeed {
    /// The node does not answer, with the details.
    Silent(String),
    /// The node wrote too much, in bytes.
    Flood(u64),
    /// The node broke the rules of the virtual clock; the text follows its name.
    Breach(String),
}

/// The evidence of a stop or a continuation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Signalled {
    /// The fault.
    pub fault: u32,
    /// Whether the node was seen to stop or continue.
    pub seen: bool,
    /// How long it took, in ns.
    pub after_ns: u64,
    /// The node's output while it was stopped, in bytes.
    pub restless: u64,
    /// A program among its processes that passes its input on to a service somewhere else, such as `docker`.
    pub relay: Option<&'static str>,
}

/// The lag on the host: how long the harness and the nodes had to wait for a processor. They are not to blame for being
/// late by that much.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lateness {
    /// The largest delay of the harness, in ns.
    pub harness_ns: u64,
    /// The longest wait of a node, in ns.
    pub node_ns: u64,
    /// How long any process on the host waited, in ns. Many nodes start through a chain of scripts, whose processes are
    /// gone before they can be measured.
    pub crowd_ns: u64,
}

impl Order {
    /// The order to begin a fault on these links.
    pub(crate) fn begin_link_fault(fault: u32, kind: Kind, links: Places) -> Self {
        Self::Disturb { fault, kind, links }
    }

    /// The order to heal a fault on these links. The executor answers with [`Event::link_hits`].
    pub(crate) fn heal_link_fault(fault: u32, links: Places) -> Self {
        Self::Calm { fault, links }
    }
}

impl Event {
    /// The event that reports what a link fault or a reset has hit on each of its links.
    pub(crate) fn link_hits(fault: u32, impacts: Vec<FaultImpact>) -> Self {
        Self::Bitten { fault, bites: impacts }
    }
}

impl Lateness {
    /// Whether missing events within `span_ns` prove nothing, because the harness was late by a tenth of that time, or
    /// a node could not run for a third of it.
    pub fn excuses(self, span_ns: u64) -> bool {
        self.harness_ns >= span_ns / 10 || self.node_ns.max(self.crowd_ns) >= span_ns / 3
    }

    /// The lag without `crowd_ns`, for nodes that have been up for a while: all their processes can be measured.
    pub fn of_settled_nodes(self) -> Self {
        Self { crowd_ns: 0, ..self }
    }

    /// The lag of the harness and the nodes alone, without the waits of the host's other processes.
    pub(crate) fn without_host_wait(self) -> Self {
        self.of_settled_nodes()
    }

    /// The longer wait of each kind.
    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            harness_ns: self.harness_ns.max(other.harness_ns),
            node_ns: self.node_ns.max(other.node_ns),
            crowd_ns: self.crowd_ns.max(other.crowd_ns),
        }
    }

    /// The longest of the three waits, in us.
    pub fn worst_us(self) -> u64 {
        self.harness_ns.max(self.node_ns).max(self.crowd_ns) / 1_000
    }
}
