//! The inputs that an executor gives the conductor. Nothing else changes its state, so a new conductor that gets the
//! same inputs writes the same history.

use std::collections::BTreeMap;

use serde_json::Value;
use temblor_checkers::logs::Owed;
use temblor_checkers::status::ProcessStatus;
use temblor_workloads::plan::Call;

use super::lateness::Lateness;
use super::node_output::NodeOutput;
use super::nodes::restarts::DaemonExit;
use super::outcome::Outcome;
use super::schedule::ScheduleEntry;
use super::user_tests::suite::SuiteEvent;
use crate::store::logged_errors::LoggedError;
use crate::store::test_cases::Junit;
use crate::systems::daemons::ForbiddenMatch;
use crate::testbed::machines::calls::CallNotice;
use crate::testbed::machines::control::CommandId;
use crate::testbed::machines::traffic::{ConnectionReport, Exchange};
use crate::testbed::proxy::FaultImpact;

/// Everything that can change the state of a run. Nodes are identified by their positions in the plan, and faults by
/// their ids.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "each variant explains its fields")]
#[expect(private_interfaces, reason = "benchmarks need only the inputs of nodes")]
pub enum Input {
    /// Begin the run by starting the first nodes.
    Begin,
    /// In place of `Begin`: the launcher has not started the servers, for this reason.
    LaunchFailed(String),

    /// Handle one entry that is due.
    HandleNextDue,
    /// Handle all entries that are due.
    HandleAllDue,
    /// End the phase if it is over.
    AdvancePhase,
    /// The user has sent this signal to stop the run. The first one heals the run, so that the history can be judged,
    /// and the next one ends it at once.
    Interrupt(String),
    /// End the run at once.
    Abort,
    /// The host can no longer give the system what it needs, for this reason.
    HostFailed(String),
    /// The harness or a node waited this long for a core, in ns.
    Delayed(u64),
    /// The lag since the measurement began.
    LagMeasured(Lateness),
    /// Something suspended the harness itself for a moment; the text says how temblor noticed.
    HarnessSuspended(&'static str),

    /// A node has started.
    Started(usize),
    /// A node failed to start.
    NotStarted { node: usize, why: String },
    /// A node has answered `init`, its first request. If it reports its syncs, only the synced data counts as durable.
    Ready { node: usize, reports_syncs: bool },
    /// A node has refused `init`.
    InitRefused { node: usize, why: String },
    /// A node has sent a message to the harness or to a client.
    Output { node: usize, output: NodeOutput },
    /// A node misbehaves and must be ended.
    Misbehaved { node: usize, misdeed: Misdeed },
    /// A node has ended, and all its output has been read. `why` has further details.
    Exited { node: usize, status: ProcessStatus, why: Option<String> },
    /// The request of this client could not be sent.
    Unsent { client: u32, why: &'static str },
    /// The frame at this position in the list of awaited frames has been seen.
    FrameSeen(usize),

    /// The result of pausing a node.
    Paused(Signalled),
    /// A paused node has written `restless` bytes. Any output shows that it really runs somewhere else.
    PauseInspected { fault: u32, restless: u64 },
    /// The result of resuming a node.
    Resumed(Signalled),
    /// What a link fault or a reset has hit on each of its links.
    LinkHits { fault: u32, impacts: Vec<FaultImpact> },
    /// The changes of each damaged file of a node, and its durable bytes afterwards.
    FilesDamaged { fault: u32, node: usize, files: Vec<Value>, synced: BTreeMap<String, u64> },
    /// The node that this fault waits for has written, and is being killed.
    WriteCaught(u32),
    /// The call that this fault waits for has come, and the node's disk stands still until the node is killed.
    /// `evidence` names the call.
    DiskCallCaught { fault: u32, evidence: Value },
    /// The wait of this fault ended before its write or its disk call came.
    WaitCancelled(u32),
    /// A fault has made a disk call of a node fail, for the first time.
    DiskCallFailed { fault: u32, node: usize },
    /// A lasting fault of a disk or clock has ended. `evidence` has its effects.
    MachineRestored { fault: u32, evidence: Value, has_hit: bool },
    /// The disk of a node takes too much memory, and serves no more. `what` follows the disk's name in the reason.
    DiskOverflowed { node: usize, what: String },

    /// A node has answered `init` with these reports under `observe`.
    Offered { node: usize, reports: Vec<String> },
    /// The adapter of a node has read its log again, or can't.
    Reread(usize),
    /// What the demand still waits for; `None` if the history is too long to judge it now.
    Owed(Option<Owed>),
    /// The node whose exit comes next never read these requests: each has its client and its `msg_id`.
    Unread { node: usize, requests: Vec<(u32, u64)> },
    /// The executor is about to take the commands.
    Dispatch,
    /// The executor is a new one, on which no process runs yet.
    NewExecutor,
    /// In virtual time, a node takes its `count`-th input.
    NodeStep { node: usize, count: u64 },
    /// Schedule an entry that `NodeStep` has returned, after this delay.
    ScheduleInterruption { delay_ns: u64, due: ScheduleEntry },
    /// A command on a machine, such as a set-up step or a test, has ended.
    CommandEnded { job: CommandId, outcome: Outcome },
    /// The result files of the execution whose end comes next.
    TestFiles { execution: u32, junit: Option<Box<Junit>>, has_torn_assertion: bool },
    /// A user's test suite has started or stopped a server, or has finished a case.
    Suite(SuiteEvent),
    /// Machines have exchanged packets.
    Traffic(Vec<Exchange>),
    /// Machines have opened or resumed connections, or faults have met data in flight.
    Connections(ConnectionReport),
    /// The call proxy has seen, held or hit a remote call.
    Call(CallNotice),
    /// A server listens on a Unix socket that tests can reach.
    SharedSocket,
    /// A node has logged a line.
    LogLine { node: usize, line: String, template: String },
    /// A node has logged a crash, or a line that the description forbids.
    ForbiddenLine { node: usize, hit: ForbiddenMatch },
    /// The stack trace of a programming error that is no crash.
    LoggedError { node: usize, error: LoggedError },
    /// The latest error in the logs of a node that is not ready.
    LastError { node: usize, error: Option<String> },
    /// The log of a node shows that it no longer leads. The line enters the history after the run.
    SteppedDown(usize),
    /// The log of a node has its first subscription, or its first delivery.
    Receiving { node: usize, has_delivered: bool },
    /// A process has written a line through the Antithesis SDK, such as an assertion.
    SdkLine { node: usize, process: String, line: Vec<u8> },
    /// The failed calls of this node have left none of its files incomplete.
    FilesIntact(usize),
    /// A node has made this call on its served disk so many times.
    DiskCalls { node: usize, call: Call, path: String, times: u64 },
    /// The daemon that caused the node's next exit, if one did.
    ExitCause { node: usize, daemon: Option<String> },
    /// A daemon has exited, and its restart policy will restart it.
    DaemonExited { node: usize, exit: DaemonExit },
    /// A daemon runs again after such an exit.
    DaemonRestarted { node: usize, daemon: String },
    /// The `ready` command of a node that is starting has failed, perhaps after all its retries.
    CheckFailed { node: usize, how: String, is_unhealthy: bool },
    /// A daemon has ended after SIGTERM.
    DaemonTerminated { node: usize, daemon: String, status: ProcessStatus },
    /// A line from a script on the control socket.
    Request { connection: u64, line: Vec<u8> },
    /// A script has closed its connection to the control socket.
    Disconnected { connection: u64 },
}

/// An input as it is recorded.
#[derive(Clone, Debug)]
pub(crate) struct TimedInput {
    pub now_ns: u64,
    pub input: Input,
}

/// The immediate result of an input.
#[derive(Debug, Default)]
pub struct Applied {
    /// Whether an entry was due, or a phase was over.
    pub(super) has_advanced: bool,
    /// The plan's entries that interrupt a node's step, as `(outputs before the interruption, delay_ns, entry)`.
    pub(crate) interruptions: Vec<(u32, u64, ScheduleEntry)>,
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

impl Input {
    /// Whether this is news of a node, a fault or a command that the start or a queued operation may be waiting for.
    pub(crate) fn is_news(&self) -> bool {
        self.fault().is_some()
            || matches!(
                self,
                Self::Started(_)
                    | Self::NotStarted { .. }
                    | Self::Ready { .. }
                    | Self::InitRefused { .. }
                    | Self::Output { .. }
                    | Self::Misbehaved { .. }
                    | Self::Exited { .. }
                    | Self::Unsent { .. }
                    | Self::FrameSeen(_)
                    | Self::DiskOverflowed { .. }
                    | Self::LagMeasured(_)
                    | Self::HarnessSuspended(_)
                    | Self::CommandEnded { .. }
            )
    }

    /// The id of the fault whose progress this input reports, if it does.
    pub(super) fn fault(&self) -> Option<u32> {
        match self {
            Self::Paused(Signalled { fault, .. })
            | Self::PauseInspected { fault, .. }
            | Self::Resumed(Signalled { fault, .. })
            | Self::LinkHits { fault, .. }
            | Self::FilesDamaged { fault, .. }
            | Self::WriteCaught(fault)
            | Self::DiskCallCaught { fault, .. }
            | Self::WaitCancelled(fault)
            | Self::DiskCallFailed { fault, .. }
            | Self::MachineRestored { fault, .. } => Some(*fault),
            _ => None,
        }
    }

    /// Whether the input sets the conductor's clock. The others only add to what it knows, or belong to the moment of
    /// the input before them. `AdvancePhase` sets the clock only if the phase is over.
    pub(super) fn sets_clock(&self) -> bool {
        !matches!(
            self,
            Self::AdvancePhase
                | Self::Abort
                | Self::Dispatch
                | Self::NewExecutor
                | Self::NodeStep { .. }
                | Self::Delayed(_)
                | Self::Offered { .. }
                | Self::Reread(_)
                | Self::Unread { .. }
                | Self::ExitCause { .. }
                | Self::LastError { .. }
                | Self::SteppedDown(_)
                | Self::Receiving { .. }
                | Self::DaemonTerminated { .. }
                | Self::TestFiles { .. }
                | Self::Traffic(_)
                | Self::Connections(_)
                | Self::SharedSocket
        )
    }
}
