//! Routes each input to the part of the run that handles it, and hands the resulting commands to the executor.

use serde_json::json;

use super::Conductor;
use crate::host::pattern::template;
use crate::run::commands::Command;
use crate::run::inputs::{Applied, Input, TimedInput};
use crate::run::nodes::state::Stage;
use crate::run::outcome::Outcome;
use crate::run::recorder::Type;
use crate::store::record::facts::Blame;
use crate::testbed::machines::control::CommandId;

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
        let applied = self.route_input(now_ns, input);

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
        self.apply(self.run.now_ns, Input::Dispatch);
        self.out.recorder.write();
        self.out.outbox.take()
    }

    /// Passes an input to its handler.
    #[expect(clippy::too_many_lines, reason = "one table, in which the compiler finds an input without a route")]
    fn route_input(&mut self, now_ns: u64, input: Input) -> Applied {
        let mut applied = Applied::default();
        match input {
            Input::HandleNextDue => applied.has_advanced = self.handle_due(),
            Input::AdvancePhase => applied.has_advanced = self.advance_phase(now_ns),
            Input::NodeStep { node, count } => {
                let leads = self.nodes.leader_of(0) == Some(node);
                applied.interruptions = self.schedule.within_input(now_ns, node, count, leads);
            }

            Input::Begin => self.begin_run(),
            Input::LaunchFailed(reason) => self.handle_failed_launch(&reason),
            Input::HandleAllDue => while self.handle_due() {},
            Input::Interrupt(reason) => self.handle_interrupt(&reason),
            Input::Abort => self.end_at_once(),
            Input::Dispatch => self.user_tests.excuse_executions(&self.run, &self.nemesis, &self.out),
            Input::NewExecutor => self.restart_other_nodes(),
            Input::ScheduleInterruption { delay_ns, due } => self.follow_input(delay_ns, due),
            Input::FrameSeen(anchor) => self.schedule.frame_seen(self.run.now_ns, anchor),
            Input::Unsent { client, why } => self.with_requests(|requests, cx| requests.fail_unsent(client, why, cx)),
            Input::Reread(node) => self.checks.final_reads.note_reread(node),
            Input::Owed(owed) => self.handle_owed(owed),
            Input::CommandEnded { job, outcome } => self.handle_command_outcome(job, outcome),

            // The host.
            Input::HostFailed(reason) => self.end_by_harness(&reason),
            Input::DiskOverflowed { node, what } => {
                self.end_by_harness(&format!("the disk of {} {what}", self.run.name(node)))
            }
            Input::Delayed(delay_ns) => self.lag_samples.add_delay(delay_ns),
            Input::LagMeasured(lateness) => self.handle_lag_report(lateness),
            // The nodes ran on while the harness was suspended, so due entries came late: the run proves nothing.
            Input::HarnessSuspended(reason) => {
                self.out.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
                self.out.recorder.blame.get_or_insert(Blame::Host);
            }

            // Traffic, disk calls and log lines.
            Input::Traffic(exchanges) => self.handle_traffic(&exchanges),
            Input::Connections(report) => self.connections.add(report),
            Input::Call(notice) => self.handle_call_notice(notice),
            Input::DiskCalls { node, call, path, times } => self.handle_disk_calls(node, call, &path, times),
            Input::LogLine { node, line, template } => self.handle_log_line(node, &line, &template),

            // The user's tests and scripts.
            Input::TestFiles { execution, junit, has_torn_assertion } => {
                self.user_tests.add_files(execution, junit, has_torn_assertion)
            }
            Input::Suite(event) => {
                self.suite.handle_event(event, &self.run, &mut self.nodes, &self.nemesis, &mut self.out)
            }
            Input::SharedSocket => self.user_tests.note_bypass(),
            Input::SdkLine { node, process, line } => {
                // A goal that is met counts like a log line, which a search sees as a behaviour.
                if let Some(goal) = self.user_tests.handle_sdk_line(node, &process, &line, &self.run, &mut self.out) {
                    self.handle_log_line(node, &goal, &template(&goal));
                }
            }
            Input::Request { connection, line } => self.handle_script_line(connection, &line),
            Input::Disconnected { connection } => self.scripts.handle_disconnect(connection, &mut self.out),

            // The nodes.
            Input::Started(node) => self.nodes.record_start(node, &self.run, &mut self.out),
            Input::NotStarted { node, why } => self.handle_failed_start(node, &why),
            Input::Offered { node, reports } => self.nodes.offers.add(node, reports),
            Input::Ready { node, reports_syncs } => {
                self.nodes[node].stage = Stage::Ready;
                self.nodes[node].reports_syncs = reports_syncs;
                // A node may have lost data in a restart, so earlier reads no longer show what it has.
                self.note_possible_data_loss();
                self.with_nemesis(|nemesis, cx| nemesis.on_node_ready(node, cx));
            }
            Input::InitRefused { node, why } => self.nodes[node].refusal = Some(why),
            Input::CheckFailed { node, how, is_unhealthy: false } => {
                self.nodes.handle_failed_check(node, how, &self.run, &mut self.out)
            }
            Input::CheckFailed { node, how, .. } => self.handle_unhealthy_node(node, how),
            Input::Output { node, output } => self.handle_output(node, output),
            Input::Misbehaved { node, misdeed } => {
                self.nodes.handle_misbehaviour(node, misdeed, &self.run, &mut self.out)
            }

            Input::ForbiddenLine { node, hit } => self.route_forbidden_line(node, hit),
            Input::LoggedError { node, error } => self.nodes.handle_logged_error(node, error, &self.run),
            Input::LastError { node, error } => self.nodes.set_last_error(node, error),
            Input::SteppedDown(node) => self.nodes.record_step_down(node),
            Input::Receiving { node, has_delivered } => self.warm_up.record(node, has_delivered),
            Input::FilesIntact(node) => self.nodes.record_files_intact(node, &self.run, &mut self.out),

            Input::Unread { node, requests } => self.nodes[node].unread_requests = requests,
            Input::ExitCause { node, daemon } => self.nodes[node].exited_daemon = daemon,
            Input::Exited { node, status, why } => self.handle_exit(node, status, why),
            Input::DaemonExited { node, exit } => {
                self.nodes.handle_daemon_exit(node, exit, &self.run, &mut self.out);
                // Earlier reads and readiness checks say nothing about the restarted daemon.
                self.note_possible_data_loss();
                self.readiness.reset(&mut self.out);
            }
            Input::DaemonRestarted { node, daemon } => {
                self.nodes.handle_daemon_restart(node, daemon, &self.run, &mut self.out);
                self.note_possible_data_loss();
            }
            Input::DaemonTerminated { node, daemon, status } => {
                self.nemesis.on_daemon_terminated(node, &daemon, status);
                self.nodes.note_termination(node, &daemon, status, &self.run);
            }

            // The progress of faults.
            Input::Paused(_)
            | Input::PauseInspected { .. }
            | Input::Resumed(_)
            | Input::LinkHits { .. }
            | Input::FilesDamaged { .. }
            | Input::WriteCaught(_)
            | Input::DiskCallCaught { .. }
            | Input::WaitCancelled(_)
            | Input::DiskCallFailed { .. }
            | Input::MachineRestored { .. } => {
                let fault = input.fault().expect("each of these names its fault");
                self.with_nemesis(|nemesis, cx| nemesis.on_event(fault, &input, cx));
            }
        }
        applied
    }

    /// Handles one entry that is due. Returns whether there was one.
    pub fn wake(&mut self, now_ns: u64) -> bool {
        self.apply(now_ns, Input::HandleNextDue).has_advanced
    }

    /// Continues with the next phase if this one is over. Returns whether anything has changed.
    pub fn look(&mut self, now_ns: u64) -> bool {
        self.apply(now_ns, Input::AdvancePhase).has_advanced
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
                let discarded = self.out.outbox.take();
                power_cuts += discarded.iter().filter(|command| matches!(command, Command::CutPower(_))).count() as u64;
            }
        }
        power_cuts
    }

    /// Passes the outcome of a command to the code that started it.
    fn handle_command_outcome(&mut self, job: CommandId, outcome: Outcome) {
        match job {
            CommandId::Fault(id) => self.with_nemesis(|nemesis, cx| nemesis.on_outcome(id, &outcome, cx)),
            CommandId::SetUp(step) => {
                self.startup.handle_step_outcome(step, &outcome, &self.run, &mut self.command_timers, &mut self.out)
            }
            CommandId::Readiness(check) => self.readiness.handle_outcome(check, &outcome, &self.run),
            CommandId::Test(execution) => {
                self.with_user_tests(|tests, cx| tests.handle_outcome(execution, &outcome, cx))
            }
            CommandId::Upgrade => self.with_nemesis(|nemesis, cx| nemesis.on_upgrade_result(&outcome, cx)),
            CommandId::Copy(id) => self.replicas.handle_outcome(id, &outcome, &self.run, &self.nodes, &mut self.out),
            CommandId::Background(id) => self.background.handle_outcome(id, &outcome, &self.run, &mut self.out),
            CommandId::Probe(_) => unreachable!("the executor records probes with the logs"),
        }
    }
}
