//! The commands that the conductor sends to its executor, and the outbox in which they wait.
//!
//! The conductor sends a [`Command`] for everything that it can't do itself. The executor fetches them after each
//! input, and forwards frames by itself.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_workloads::plan::{Aim, Kind};
use temblor_workloads::reboot::Write;
use temblor_workloads::workloads::Asked;

use super::schedule::FrameAnchor;
use crate::testbed::machines::calls::CallOrder;
use crate::testbed::machines::control::{CommandId, DaemonOrder};

/// Links by the positions of their nodes, from and to.
pub(crate) type Places = Vec<(usize, usize)>;

/// Something for the executor to do. Nodes are identified by their positions in the plan, and faults by their ids. An
/// `aim` narrows a fault to some ports, a file or a disk call.
#[derive(Debug)]
#[expect(missing_docs, reason = "each variant explains its fields")]
#[expect(private_interfaces, reason = "benchmarks need only the commands of nodes")]
pub enum Command {
    /// Start a node, and send it `init`.
    Start { node: usize, incarnation: Incarnation },
    /// Send a client's request to a node.
    SendRequest { node: usize, request: OutgoingRequest },
    /// Ask the adapter of this node to read the system's replicated log again, if it can.
    Reread(usize),
    /// Run a program on the machine of a node, or signal its daemons. The outcome comes back under the id `job`.
    OnMachine { job: CommandId, node: usize, admin: Admin },

    /// Cut a node off: its processes are about to end as in a power failure.
    CutPower(usize),
    /// Kill a node, like SIGKILL.
    Kill(usize),
    /// Pause a node, like SIGSTOP.
    Pause { fault: u32, node: usize },
    /// Report whether a paused node was really stopped all the time.
    InspectPause { fault: u32 },
    /// Resume a paused node.
    Resume { fault: u32, node: usize },

    /// Begin to affect the frames on these links.
    DisturbLinks { fault: u32, kind: Kind, links: Places, aim: Option<Box<Aim>> },
    /// Heal a fault on these links, and report its hits.
    HealLinks { fault: u32, links: Places },
    /// Reset the open connections on these links once, and report the hits.
    ResetConnections { fault: u32, links: Places, aim: Option<Box<Aim>> },
    /// Arm, release or heal the fault with this id, which targets a remote call such as an HTTP request.
    Call(u32, CallOrder),

    /// Write back all that the nodes have written, as if they had been running for a while.
    WriteBack,
    /// Damage the files of a node that has just been killed. `synced` has their durable parts.
    DamageFiles { fault: u32, node: usize, kind: Kind, synced: Synced, aim: Option<Box<Aim>> },
    /// Kill a node at its next write to its files, if that comes within `wait_us`.
    AwaitWrite { fault: u32, node: usize, write: Write, wait_us: u64 },
    /// Stop a node's disk at the call that a fault names, and report that.
    AwaitDiskCall { fault: u32, node: usize, kind: Kind },
    /// Stop waiting for the write or the disk call of the fault with this id.
    CancelWait(u32),
    /// Begin a lasting fault of a machine's disk or clock.
    DegradeMachine { fault: u32, node: usize, kind: Kind, aim: Option<Box<Aim>> },
    /// End a lasting fault of a disk or clock, and report its effects.
    RestoreMachine { fault: u32, node: usize },

    /// Report when these frames are seen, by their positions in the list.
    WatchFrames(Vec<FrameAnchor>),
    /// Begin a new measurement of the lag: how long the harness and the nodes wait for a processor.
    ResetLag,
    /// Report the lag since the last `ResetLag`.
    MeasureLag,
    /// Publish the demand's fresh messages: run each daemon's `probe` command on the first of these nodes that has it.
    Probe(Vec<usize>),
    /// Judge the history so far, and report which deliveries or leaders are still owed.
    JudgePreview,
    /// End the daemons of these nodes for good, as at the end of a run.
    StopSenders(Vec<usize>),

    /// Keep all details that explain why a node misbehaved. `what` follows its name in the note.
    ExplainMisbehaviour { node: usize, what: String },
    /// Send this line to a user's script on the control socket, once no other command is left.
    Reply { connection: u64, line: Value },
    /// Show a progress message to the user.
    ShowProgress(String),
}

/// A command to run on a node's machine, or a signal for its daemons.
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// One run of a node's processes, from a start to an exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incarnation {
    /// The number of the incarnation, from 1.
    pub number: u32,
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

/// The commands that the executor has not taken yet.
#[derive(Debug, Default)]
pub(super) struct Outbox(Vec<Command>);

impl Command {
    /// The node on whose served disk this command sets up a fault: a crash at a disk call, or lasting errors or delays.
    fn disk_fault_node(&self) -> Option<usize> {
        match self {
            Self::AwaitDiskCall { node, .. } => Some(*node),
            Self::DegradeMachine { node, kind, .. } if kind.needs_disk() => Some(*node),
            _ => None,
        }
    }

    pub(super) fn starts_node(&self, node: usize) -> bool {
        matches!(self, Self::Start { node: started, .. } if *started == node)
    }
}

impl Outbox {
    pub(super) fn push(&mut self, command: Command) {
        self.0.push(command);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Command> {
        self.0.iter()
    }

    /// Takes all commands, in the order in which they have to be carried out.
    pub(super) fn take(&mut self) -> Vec<Command> {
        let mut commands = std::mem::take(&mut self.0);
        move_disk_faults_before_starts(&mut commands);
        commands
    }
}

/// Moves each disk fault ahead of the start of its node. A fault that is triggered by a node's start is queued after
/// that start. Left there, it would miss the disk calls that the node makes while the executor starts the other nodes.
fn move_disk_faults_before_starts(commands: &mut [Command]) {
    for at in 0..commands.len() {
        let Some(node) = commands[at].disk_fault_node() else { continue };
        if let Some(start) = commands[..at].iter().rposition(|command| command.starts_node(node)) {
            commands[start..=at].rotate_right(1);
        }
    }
}
