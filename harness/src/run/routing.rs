//! Routes each input to the part of the run that handles it, and hands the resulting commands to the executor.

use serde_json::json;

use super::commands::Command;
use super::conductor::Conductor;
use super::inputs::{Applied, Input, TimedInput};
use super::nodes::state::Stage;
use super::recorder::Type;
use crate::store::record::facts::Blame;

impl Conductor<'_> {
    /// Records an input, and handles it completely.
    pub fn apply(&mut self, now_ns: u64, input: Input) -> Applied {
        if let Some(log) = &mut self.input_log {
            log.push(TimedInput { now_ns, input: input.clone() });
        }
        let inputs_before = self.input_count();
        if input.sets_clock() {
            self.set_time(now_ns);
        }

        let is_news = input.is_news();
        let mut applied = Applied::default();
        match input {
            Input::HandleNextDue => applied.has_advanced = self.handle_due(),
            Input::AdvancePhase => applied.has_advanced = self.advance_phase(now_ns),
            Input::NodeStep { node, count } => {
                let leads = self.cluster().leader_of(0) == Some(node);
                applied.interruptions = self.schedule.within_input(now_ns, node, count, leads);
            }
            input => self.route_input(input),
        }

        if is_news {
            self.advance_start();
            self.dispatch_queued_operations();
        }
        self.track_fault_free_period();
        assert_eq!(self.input_count(), inputs_before, "an input within another would be replayed twice");
        applied
    }

    /// Takes the commands that wait for the executor. The ops that caused them are written to the history first, so an
    /// `invoke` is recorded before its request is sent.
    pub fn commands(&mut self) -> Vec<Command> {
        // This input lets the conductor excuse the user's tests on machines that the commands are about to hit.
        self.apply(self.now_ns, Input::Dispatch);
        self.recorder.write();
        self.outbox.take()
    }

    /// Passes an input without an immediate result to its handler.
    fn route_input(&mut self, input: Input) {
        match input {
            Input::Begin => self.begin_run(),
            Input::LaunchFailed(reason) => self.handle_failed_launch(&reason),
            Input::HandleAllDue => while self.handle_due() {},
            Input::Interrupt(reason) => self.handle_interrupt(&reason),
            Input::Abort => self.end_at_once(),
            Input::Dispatch => self.with_user_tests(|tests, cx| tests.excuse_executions(cx)),
            Input::NewExecutor => self.restart_other_nodes(),
            Input::ScheduleInterruption { delay_ns, due } => self.follow_input(delay_ns, due),
            Input::FrameSeen(anchor) => self.schedule.frame_seen(self.now_ns, anchor),
            Input::Unsent { client, why } => self.fail_unsent(client, why),
            Input::Reread(node) => self.phases.note_reread(node),
            Input::Owed(owed) => self.handle_owed(owed),
            Input::CommandEnded { job, outcome } => self.handle_command_outcome(job, outcome),

            // The host.
            Input::HostFailed(reason) => self.end_by_harness(&reason),
            Input::DiskOverflowed { node, what } => {
                self.end_by_harness(&format!("the disk of {} {what}", self.name(node)))
            }
            Input::Delayed(delay_ns) => self.phases.note_delay(delay_ns),
            Input::LagMeasured(lateness) => self.handle_lag_report(lateness),
            // The nodes ran on while the harness was suspended, so due entries came late: the run proves nothing.
            Input::HarnessSuspended(reason) => {
                self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
                self.recorder.blame.get_or_insert(Blame::Host);
            }

            // Traffic, disk calls and log lines.
            Input::Traffic(exchanges) => self.handle_traffic(&exchanges),
            Input::Connections(report) => self.connections.add(report),
            Input::Call(notice) => self.handle_call_notice(notice),
            Input::DiskCalls { node, call, path, times } => self.handle_disk_calls(node, (call, &path), times),
            Input::LogLine { node, line } => self.handle_log_line(node, &line),

            // The user's tests and scripts.
            Input::TestFiles { execution, junit, has_torn_assertion } => {
                self.user_tests.add_files(execution, junit, has_torn_assertion)
            }
            Input::Suite(event) => self.handle_suite_event(event),
            Input::SharedSocket => self.user_tests.note_bypass(),
            Input::SdkLine { node, process, line } => self.handle_sdk_line(node, &process, &line),
            Input::Request { connection, line } => self.handle_script_line(connection, &line),
            Input::Disconnected { connection } => self.handle_disconnect(connection),

            input => match input.fault() {
                Some(fault) => self.with_nemesis(|nemesis, cx| nemesis.on_event(fault, &input, cx)),
                None => self.route_node_input(input),
            },
        }
    }

    /// Passes an input about a node to its handler.
    fn route_node_input(&mut self, input: Input) {
        match input {
            Input::Started(node) => self.record_node_start(node),
            Input::NotStarted { node, why } => self.handle_failed_start(node, &why),
            Input::Offered { node, reports } => self.offers.add(node, reports),
            Input::Ready { node, reports_syncs } => {
                self.nodes[node].stage = Stage::Ready;
                self.nodes[node].reports_syncs = reports_syncs;
                // A node may have lost data in a restart, so earlier reads no longer show what it has.
                self.note_possible_data_loss();
                self.with_nemesis(|nemesis, cx| nemesis.on_node_ready(node, cx));
            }
            Input::InitRefused { node, why } => self.nodes[node].refusal = Some(why),
            Input::CheckFailed { node, how, is_unhealthy: false } => self.handle_failed_check(node, how),
            Input::CheckFailed { node, how, .. } => self.handle_unhealthy_node(node, how),
            Input::Output { node, output } => self.handle_output(node, output),
            Input::Misbehaved { node, misdeed } => self.handle_misbehaviour(node, misdeed),

            Input::ForbiddenLine { node, hit } if self.layout.has_suite => self.handle_server_log_line(node, hit),
            Input::ForbiddenLine { node, hit } => self.handle_forbidden_line(node, hit),
            Input::LoggedError { node, error } => self.handle_logged_error(node, error),
            Input::LastError { node, error } => self.set_last_error(node, error),
            Input::FilesIntact(node) => self.record_files_intact(node),

            Input::Unread { node, requests } => self.nodes[node].unread_requests = requests,
            Input::ExitCause { node, daemon } => self.nodes[node].exited_daemon = daemon,
            Input::Exited { node, status, why } => self.handle_exit(node, status, why),
            Input::DaemonExited { node, exit } => self.handle_daemon_exit(node, exit),
            Input::DaemonRestarted { node, daemon } => self.handle_daemon_restart(node, daemon),
            Input::DaemonTerminated { node, daemon, status } => {
                self.nemesis.on_daemon_terminated(node, &daemon, status);
                self.note_termination(node, &daemon, status);
            }
            other => unreachable!("{other:?} has no route"),
        }
    }

    /// Handles one entry that is due. Returns whether there was one.
    pub fn wake(&mut self, now_ns: u64) -> bool {
        self.apply(now_ns, Input::HandleNextDue).has_advanced
    }

    /// Continues with the next phase if this one is over. Returns whether anything has changed.
    pub fn look(&mut self, now_ns: u64) -> bool {
        self.apply(now_ns, Input::AdvancePhase).has_advanced
    }

    /// Ends the run at once.
    pub fn abort(&mut self) {
        self.apply(self.now_ns, Input::Abort);
    }

    /// Records all inputs from now on.
    pub(crate) fn record_inputs(&mut self) {
        self.input_log.get_or_insert_default();
    }

    /// The number of inputs recorded so far.
    pub(super) fn input_count(&self) -> usize {
        self.input_log.as_ref().map_or(0, Vec::len)
    }

    /// Ends the recording, if there is one.
    pub(crate) fn take_inputs(&mut self) -> Option<Vec<TimedInput>> {
        self.input_log.take()
    }

    /// Replays the inputs of an earlier run. The resulting commands are discarded, because that run has carried them
    /// out. Returns the number of power cuts among them.
    pub(crate) fn replay(&mut self, inputs: &[TimedInput]) -> u64 {
        let mut power_cuts = 0;
        for TimedInput { now_ns, input } in inputs {
            self.apply(*now_ns, input.clone());
            if let Input::Dispatch = input {
                let discarded = self.outbox.take();
                power_cuts += discarded.iter().filter(|command| matches!(command, Command::CutPower(_))).count() as u64;
            }
        }
        power_cuts
    }
}
