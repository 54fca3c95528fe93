//! The interface between the conductor of a run and its executor: the machine, or virtual time.
//!
//! The conductor decides. It sends an [`Order`] for everything that it can't do itself, and gets all results and other events
//! as an [`Event`]. Frames between nodes are the executor's own business, and need no orders.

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
    /// Start a node, and introduce it to the others.
    Start {
        /// The node.
        node: usize,
        /// Which life.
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
    /// Stop a node.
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
    /// Continue it.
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
        /// What it does.
        kind: Kind,
        /// Where.
        links: Places,
    },
    /// Stop affecting them.
    Calm {
        /// The fault.
        fault: u32,
        /// Where.
        links: Places,
    },
    /// Reset the open connections on these links once.
    Reset {
        /// The fault.
        fault: u32,
        /// Where.
        links: Places,
    },
    /// Damage the files of a node that has just been killed.
    Damage {
        /// The fault.
        fault: u32,
        /// The node.
        node: usize,
        /// How.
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
        /// In this way.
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
        /// What it does.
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
        /// What it does.
        kind: Kind,
    },
    /// End it, and report its evidence.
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
        /// What.
        admin: Admin,
    },
    /// Report when these frames are seen, by their positions in the list.
    LookOut(Vec<FrameAnchor>),
    /// A node misbehaved: keep all details that explain why.
    Explain {
        /// The node.
        node: usize,
        /// Its misbehaviour, in words that follow its name.
        what: String,
    },
    /// Begin to watch whether harness and nodes get enough processor time.
    Watch,
    /// Report whether they did.
    Weigh,
}

/// What an operator does on a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Admin {
    /// Run an action of the description.
    Run {
        /// Its name.
        action: String,
        /// The other node that its command may name.
        peer: usize,
    },
    /// Kill that command.
    Cancel,
    /// Send SIGTERM to the daemons.
    Terminate,
    /// Run the set-up step at this position in the description.
    SetUp(usize),
    /// Run the command that removes this node from the members.
    Remove(usize),
    /// Run the command that adds this node, before it starts.
    Add(usize),
    /// Run the command that follows its start.
    Promote(usize),
    /// Run the command with this key in the description's `[upgrade]`.
    Upgrade(&'static str),
    /// Run the command that shows whether the node is ready.
    CheckReady,
    /// Run the command that prints the node's own copy.
    PrintCopy,
    /// Run a test of the description.
    Test {
        /// Its position.
        test: usize,
        /// The node whose words it gets.
        server: usize,
        /// Its seed.
        seed: u32,
    },
    /// Run this command for a script.
    Execute(Vec<String>),
    /// Do something to the daemon with this name alone.
    Daemon(String, DaemonOrder),
}

/// What became of that.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// It did not begin, for this reason.
    Refused(String),
    /// An order for one daemon has had this effect.
    Done(String),
    /// The command of an action has ended.
    Ran {
        /// Its status in the words of a history.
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

/// A new life of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Life {
    /// Its number, from 1.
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
    /// Its kind.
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
        /// Why.
        why: String,
    },
    /// A node has answered its introduction.
    Ready {
        /// The node.
        node: usize,
        /// Whether it reports its syncs.
        reports_syncs: bool,
    },
    /// A node has refused its introduction.
    Refused {
        /// The node.
        node: usize,
        /// The reason.
        why: String,
    },
    /// Handles a message from a node.
    Said {
        /// The node.
        node: usize,
        /// What.
        said: NodeOutput,
    },
    /// A node misbehaves and must be ended.
    Misbehaved {
        /// The node.
        node: usize,
        /// What.
        misdeed: Misdeed,
    },
    /// A node has ended, and all its output has been read.
    Exited {
        /// The node.
        node: usize,
        /// Its status in the words of a history: `code 101`, `signal 9`.
        status: String,
        /// Further details, in words.
        why: Option<String>,
    },
    /// A request could not be sent.
    Unsent {
        /// Its client.
        client: u32,
        /// Why.
        why: &'static str,
    },
    /// The result of stopping a node.
    Stopped(Signalled),
    /// The output of a node since it was stopped, in bytes.
    Inspected {
        /// The fault that stopped it.
        fault: u32,
        /// If there is any, the node runs somewhere else.
        restless: u64,
    },
    /// The result of continuing a node.
    Continued(Signalled),
    /// The effects of a link fault or a reset.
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
        /// Whether it had any.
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
        /// What became of it.
        outcome: Outcome,
    },
    /// The frame at this position in the list has been seen.
    Seen(usize),
    /// The lateness since the executor began to watch.
    Weighed(Lateness),
    /// Something suspended the harness itself for a moment; the text says how temblor noticed.
    Halted(&'static str),
}

/// The kinds of misbehaviour for which a node is ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Misdeed {
    /// It does not answer, with the details.
    Silent(String),
    /// It wrote too much, in bytes.
    Flood(u64),
    /// It broke the rules of the virtual clock; the text follows its name.
    Breach(String),
}

/// The evidence of a stop or a continuation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Signalled {
    /// The fault.
    pub fault: u32,
    /// Whether it was seen.
    pub seen: bool,
    /// How long it took, in ns.
    pub after_ns: u64,
    /// The node's output while it was stopped, in bytes.
    pub restless: u64,
    /// A program among its processes that passes its input on to a service somewhere else, such as `docker`.
    pub relay: Option<&'static str>,
}

/// How long harness and nodes had to wait for a processor; they are not to blame for being late.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lateness {
    /// The largest delay of the harness, in ns.
    pub harness_ns: u64,
    /// The longest wait of a node, in ns.
    pub node_ns: u64,
    /// How long any process on this machine waited, in ns. Many a node starts by a chain of scripts, whose processes are gone before
    /// anybody can ask them.
    pub crowd_ns: u64,
}

impl Lateness {
    /// Whether missing events within that time prove nothing, because the harness was late by a tenth of it, or a node could
    /// not run for a third of it.
    pub fn excuses(self, span_ns: u64) -> bool {
        self.harness_ns >= span_ns / 10 || self.node_ns.max(self.crowd_ns) >= span_ns / 3
    }

    /// The same for nodes that have been up for a while: all of their processes can be asked.
    pub fn of_settled_nodes(self) -> Self {
        Self { crowd_ns: 0, ..self }
    }

    /// The longest of them, in us.
    pub fn worst_us(self) -> u64 {
        self.harness_ns.max(self.node_ns).max(self.crowd_ns) / 1_000
    }
}
