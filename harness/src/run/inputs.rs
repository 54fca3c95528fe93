//! The inputs that an executor gives the conductor. Nothing else changes its state, so a new conductor that gets the
//! same inputs writes the same history.
//!
//! Each public method here wraps one [`Input`]. `apply` records it, if the run keeps an input log, and calls its
//! handler.

use temblor_checkers::logs::Owed;
use temblor_workloads::plan::Call;

use super::conductor::Conductor;
use super::order::{Event, Order, Outcome};
use super::schedule::ScheduleEntry;
use super::user_tests::suite::SuiteEvent;
use crate::store::logged_errors::LoggedError;
use crate::store::test_cases::Junit;
use crate::systems::daemons::ForbiddenMatch;
use crate::testbed::machines::calls::CallNotice;
use crate::testbed::machines::control::CommandId;
use crate::testbed::machines::traffic::{ConnectionReport, Exchange};

/// Everything that can change the state of a run.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    /// Begin the run by starting the first nodes.
    Begin,
    /// In place of `Begin`: the launcher has not started the servers, for this reason.
    LaunchFailed(String),
    /// An event of the public interface, such as a node's output or exit.
    Event(Event),
    /// Handle one entry that is due.
    HandleNextDue,
    /// Handle all entries that are due.
    HandleAllDue,
    /// End the phase if it is over.
    AdvancePhase,
    /// The user has sent this signal to stop the run.
    Interrupt(String),
    /// End the run at once.
    Abort,
    /// The host can no longer give the system what it needs, for this reason.
    HostFailed(String),
    /// The harness or a node waited this long for a core, in ns.
    Delayed(u64),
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
    LogLine { node: usize, line: String },
    /// A node has logged a crash, or a line that the description forbids.
    ForbiddenLine { node: usize, hit: ForbiddenMatch },
    /// The stack trace of a programming error that is no crash.
    LoggedError { node: usize, error: LoggedError },
    /// The latest error in the logs of a node that is not ready.
    LastError { node: usize, error: Option<String> },
    /// A process has written a line through the Antithesis SDK, such as an assertion.
    SdkLine { node: usize, process: String, line: Vec<u8> },
    /// The failed calls of this node have left none of its files incomplete.
    FilesIntact(usize),
    /// A node has made this call on its served disk so many times.
    DiskCalls { node: usize, call: Call, path: String, times: u64 },
    /// The daemon that caused the node's next exit, if one did.
    ExitCause { node: usize, daemon: Option<String> },
    /// A daemon has exited, and its restart policy will restart it.
    DaemonExited { node: usize, exit: super::nodes::restarts::DaemonExit },
    /// A daemon runs again after such an exit.
    DaemonRestarted { node: usize, daemon: String },
    /// The `ready` command of a node that is starting has failed, perhaps after all its retries.
    CheckFailed { node: usize, how: String, is_unhealthy: bool },
    /// A daemon has ended after SIGTERM.
    DaemonTerminated { node: usize, daemon: String, status: String },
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
pub(crate) struct Applied {
    /// Whether an entry was due, or a phase was over.
    has_advanced: bool,
    /// The plan's entries that interrupt a node's step, as `(outputs before the interruption, delay_ns, entry)`.
    interruptions: Vec<(u32, u64, ScheduleEntry)>,
}

/// The inputs so far, if the run records them.
#[derive(Debug, Default)]
pub(super) struct InputLog(Option<Vec<TimedInput>>);

impl Conductor<'_> {
    /// Begins the run by starting the first nodes.
    pub fn begin(&mut self, now_ns: u64) {
        self.apply(now_ns, Input::Begin);
    }

    /// Handles an event completely.
    pub fn react(&mut self, now_ns: u64, event: Event) {
        self.apply(now_ns, Input::Event(event));
    }

    /// Handles one entry that is due. Returns whether there was one.
    pub fn wake(&mut self, now_ns: u64) -> bool {
        self.apply(now_ns, Input::HandleNextDue).has_advanced
    }

    /// Continues with the next phase if this one is over. Returns whether anything has changed.
    pub fn look(&mut self, now_ns: u64) -> bool {
        self.apply(now_ns, Input::AdvancePhase).has_advanced
    }

    /// Handles an interrupt. The first one heals the run, so that the history can be judged; the next one ends it at
    /// once.
    pub fn interrupt(&mut self, now_ns: u64, reason: &str) {
        self.apply(now_ns, Input::Interrupt(reason.to_owned()));
    }

    /// Ends the run at once.
    pub fn abort(&mut self) {
        self.apply(self.now_ns, Input::Abort);
    }

    /// Counts the `count`-th input of a node in virtual time. Returns the plan's entries that interrupt it, each with
    /// the number of outputs that precede it, and its delay in ns.
    pub fn within_input(&mut self, now_ns: u64, node: usize, count: u64) -> Vec<(u32, u64, ScheduleEntry)> {
        self.apply(now_ns, Input::NodeStep { node, count }).interruptions
    }

    /// Schedules an entry that [`Self::within_input`] has returned, after its delay in ns.
    pub fn follow(&mut self, now_ns: u64, delay_ns: u64, due: ScheduleEntry) {
        self.apply(now_ns, Input::ScheduleInterruption { delay_ns, due });
    }

    /// Records an input, and handles it.
    pub(crate) fn apply(&mut self, now_ns: u64, input: Input) -> Applied {
        if let Some(log) = &mut self.input_log.0 {
            log.push(TimedInput { now_ns, input: input.clone() });
        }
        let inputs_before = self.input_count();

        let mut applied = Applied::default();
        match input {
            Input::Begin => self.begin_run(now_ns),
            Input::LaunchFailed(reason) => self.handle_failed_launch(now_ns, &reason),
            Input::Event(event) => self.handle_event(now_ns, event),
            Input::HandleNextDue => applied.has_advanced = self.handle_due(now_ns),
            Input::HandleAllDue => while self.handle_due(now_ns) {},
            Input::AdvancePhase => applied.has_advanced = self.advance_phase(now_ns),
            Input::Interrupt(reason) => self.handle_interrupt(now_ns, &reason),
            Input::Abort => self.end_at_once(),
            Input::HostFailed(reason) => {
                self.set_time(now_ns);
                self.end_by_harness(&reason);
            }
            Input::Delayed(delay_ns) => self.phases.note_delay(delay_ns),
            Input::Reread(node) => self.phases.note_reread(node),
            Input::Owed(owed) => self.handle_owed(now_ns, owed),
            Input::Offered { node, reports } => self.offers.add(node, reports),
            Input::Dispatch => self.with_user_tests(|tests, cx| tests.excuse_executions(cx)),
            Input::NewExecutor => self.restart_other_nodes(),
            Input::NodeStep { node, count } => {
                let leads = self.cluster().leader_of(0) == Some(node);
                applied.interruptions = self.schedule.within_input(now_ns, node, count, leads);
            }
            Input::ScheduleInterruption { delay_ns, due } => self.follow_input(now_ns, delay_ns, due),
            Input::CommandEnded { job, outcome } => self.handle_command_outcome(now_ns, job, outcome),
            Input::TestFiles { execution, junit, has_torn_assertion } => {
                self.user_tests.add_files(execution, junit, has_torn_assertion)
            }
            Input::Suite(event) => self.handle_suite_event(now_ns, event),
            Input::Traffic(exchanges) => self.handle_traffic(&exchanges),
            Input::Connections(report) => self.connections.add(report),
            Input::Call(notice) => self.handle_call_notice(now_ns, notice),
            Input::SharedSocket => self.user_tests.note_bypass(),
            Input::LogLine { node, line } => self.handle_log_line(now_ns, node, &line),
            Input::ForbiddenLine { node, hit } if self.layout.has_suite => {
                self.handle_server_log_line(now_ns, node, hit)
            }
            Input::ForbiddenLine { node, hit } => self.handle_forbidden_line(now_ns, node, hit),
            Input::LoggedError { node, error } => self.handle_logged_error(now_ns, node, error),
            Input::LastError { node, error } => self.set_last_error(node, error),
            Input::SdkLine { node, process, line } => self.handle_sdk_line(now_ns, node, &process, &line),
            Input::DiskCalls { node, call, path, times } => self.handle_disk_calls(now_ns, node, (call, &path), times),
            Input::FilesIntact(node) => self.record_files_intact(now_ns, node),
            Input::Unread { node, requests } => self.nodes[node].unread_requests = requests,
            Input::ExitCause { node, daemon } => self.set_exit_cause(node, daemon),
            Input::DaemonExited { node, exit } => self.handle_daemon_exit(now_ns, node, exit),
            Input::DaemonRestarted { node, daemon } => self.handle_daemon_restart(now_ns, node, daemon),
            Input::CheckFailed { node, how, is_unhealthy: false } => self.handle_failed_check(now_ns, node, how),
            Input::CheckFailed { node, how, .. } => self.handle_unhealthy_node(now_ns, node, how),
            Input::DaemonTerminated { node, daemon, status } => {
                self.nemesis.on_daemon_terminated(node, &daemon, &status);
                self.note_termination(node, &daemon, &status);
            }
            Input::Request { connection, line } => self.handle_script_line(now_ns, connection, &line),
            Input::Disconnected { connection } => self.handle_disconnect(now_ns, connection),
        }

        self.track_fault_free_period();
        assert_eq!(self.input_count(), inputs_before, "an input within another would be replayed twice");
        applied
    }

    /// Records all inputs from now on.
    pub(crate) fn record_inputs(&mut self) {
        self.input_log.0.get_or_insert_default();
    }

    /// The number of inputs recorded so far.
    pub(super) fn input_count(&self) -> usize {
        self.input_log.0.as_ref().map_or(0, Vec::len)
    }

    /// Ends the recording, if there is one.
    pub(crate) fn take_inputs(&mut self) -> Option<Vec<TimedInput>> {
        self.input_log.0.take()
    }

    /// Replays the inputs of an earlier run. The resulting commands are discarded, because that run has carried them
    /// out. Returns the number of power cuts among them.
    pub(crate) fn replay(&mut self, inputs: &[TimedInput]) -> u64 {
        let mut power_cuts = 0;
        for TimedInput { now_ns, input } in inputs {
            self.apply(*now_ns, input.clone());
            if let Input::Dispatch = input {
                let discarded = std::mem::take(&mut self.outbox);
                power_cuts += discarded.orders().filter(|order| matches!(order, Order::CutPower(_))).count() as u64;
            }
        }
        power_cuts
    }
}
