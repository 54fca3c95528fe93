//! Sequences the start of a run: the nodes, the first comparison of the replicas, and the tests before the faults.
//!
//! A node is ready once it has answered `init` or passed its `ready` command. A real system that never starts is
//! probably set up wrongly, so its run is interrupted; any other node is recorded as silent. If lag on the host
//! explains the delay, the nodes first get extra time.
//!
//! A plan may inject faults during the very first start. Its main phase then begins at once, and the start goes on
//! within it. The history records when that start is complete: all nodes are ready and set up, and a write has
//! succeeded.

use serde_json::json;

use super::Conductor;
use crate::host::text::seconds;
use crate::run::commands::Command;
use crate::run::lateness::Lateness;
use crate::run::outputs::Outputs;
use crate::run::phases::state::FirstStart;
use crate::run::phases::{EXTRA_TIMES_MAX, POLL_NS, Phase};
use crate::run::recorder::Type;
use crate::run::state::Run;
use crate::run::user_tests::UserTests;
use crate::store::record::facts::Blame;

/// How long an unhealthy node is tolerated after a group of nodes last started or a set-up step succeeded, in ns. Nodes
/// may be slow, because they share the host's cores.
const GRACE_NS: u64 = 5_000_000_000;

impl Conductor<'_> {
    /// Begins the run by starting the first nodes. Spares and nodes that serve no clients owe nothing at first.
    pub(super) fn begin_run(&mut self) {
        self.nodes.exempt_non_serving_nodes(&self.run, &mut self.obligations);
        self.nodes.mark_suite_nodes_serverless(&self.run);
        if self.run.task.plan.surroundings.from_first_start && self.run.task.is_real {
            self.begin_with_faults()
        } else {
            // The usual case: enter `Phase::Starting`, in which the nodes get their time to start before any fault.
            self.prolong_start()
        }
        self.out.start_measuring_lag();
    }

    /// Begins the main phase, and then the first nodes.
    fn begin_with_faults(&mut self) {
        self.out.recorder.nemesis(Type::Info, "first-start", &json!({ "complete": false }));
        self.run.phases.first_start = FirstStart::Open;
        self.begin_main_phase();

        // Entries at time zero are handled before any node starts, because some are triggered by that start.
        while self.handle_due() {}
        self.advance_start();
    }

    /// Records the progress of the start.
    fn record_first_start_progress(&mut self) {
        if self.run.phases.is_in_first_start() && self.startup.has_started(&self.run, &self.nodes) {
            self.run.phases.first_start = FirstStart::Unproven(self.requests.clients.latest_msg_id());
            self.out.flush_disks(&self.run);
        }

        // A plan without operations has no write to wait for.
        if let FirstStart::Unproven(last_request) = self.run.phases.first_start
            && (self.checks.recovery.last_write > last_request || self.run.task.plan.operations.is_empty())
        {
            self.run.phases.first_start = FirstStart::Over;
            self.out.recorder.nemesis(Type::Info, "first-start", &json!({ "complete": true }));
        }
    }

    /// Gives the start its whole time from now.
    fn prolong_start(&mut self) {
        self.startup.restart_limits(&self.run);
        self.run.phases.current = Phase::Starting(self.run.now_ns);
        self.advance_start();
    }

    /// Starts the roles and the set-up steps whose dependencies are met, and updates the deadline of the start.
    pub(super) fn advance_start(&mut self) {
        // If the plan injects faults during the first start, the history must show when that start is complete.
        self.record_first_start_progress();

        // A plan may begin before the first start is complete, so the start can go on in later phases.
        let is_starting = matches!(self.run.phases.current, Phase::Starting(_));
        if !is_starting && (!self.run.phases.is_in_first_start() || self.is_over()) {
            return;
        }

        for node in self.startup.take_due_nodes(&self.run, &self.nodes, &mut self.command_timers) {
            self.start_node(node);
        }
        self.startup.try_next_steps(&self.run, &self.nodes, &mut self.out);

        if is_starting {
            self.run.phases.current = Phase::Starting(self.startup.deadline_ns(&self.run));
        }
    }

    /// Records that a `ready` command has used up its retries. While the cluster first starts, that fails the run,
    /// unless a daemon of the node has exited and may succeed after its restart, or there was recent progress.
    pub(super) fn handle_unhealthy_node(&mut self, node: usize, failure: String) {
        let what = format!("is unhealthy: {failure}");
        self.nodes.handle_failed_check(node, failure, &self.run, &mut self.out);

        let may_still_start =
            self.nodes.last_exit_ns(node) > 0 || self.run.now_ns < self.startup.last_progress_ns + GRACE_NS;
        if matches!(self.run.phases.current, Phase::Starting(_)) && !may_still_start {
            self.nodes.report_misbehaviour(node, "is unhealthy".to_owned(), &self.run, &mut self.out);
            self.record_failed_start(node, &what);
        }
    }

    /// Ends the start, because all nodes are ready or have ended, or because the deadline has passed.
    pub(super) fn end_start(&mut self) {
        if self.startup.has_started(&self.run, &self.nodes) {
            // Success: compare the replicas' initial state if the run does that, and go on to the user's tests.
            return self.compare_at_start();
        }

        // A busy host can explain a missing answer or a pending set-up step, so request the lag. It can't explain that
        // a node refused `init`.
        if self.startup.is_setting_up() || self.nodes.starting_nodes().any(|node| self.nodes[node].refusal.is_none()) {
            self.await_lag_report(Phase::LagAfterStart);
            return;
        }
        let refused: Vec<usize> = self.nodes.starting_nodes().collect();
        self.fail_start(&refused);
    }

    /// Ends the run, because these nodes were not ready in time.
    fn fail_start(&mut self, nodes: &[usize]) {
        // For the message: a real system has had its time limit twice if it got extra time.
        let limits_granted =
            if self.run.task.is_real && self.run.phases.extra_times_left < EXTRA_TIMES_MAX { 2 } else { 1 };

        // A pending set-up step is reported instead of the nodes, which often just wait for it.
        if let Some((node, what)) = self.startup.describe_failed_step(limits_granted, &self.run, &mut self.out) {
            return self.record_failed_start(node, &what);
        }

        let within = seconds(limits_granted * self.run.task.init_timeout_us);
        let mut first_failure = None;
        for node in nodes.iter().copied() {
            let timeout_reason = match &self.nodes[node].failed_check {
                Some(failure) => format!("was not ready within {within} s: {failure}"),
                None => format!("did not answer init within {within} s"),
            };
            let reason = self.nodes[node].refusal.clone().unwrap_or(timeout_reason);
            if self.run.task.is_real {
                first_failure.get_or_insert((node, reason.clone()));
            } else {
                // `requests` counts the unanswered requests, here only `init`.
                self.out.recorder.node(self.run.name(node), "silent", &json!({ "reason": reason, "requests": 1 }));
            }
            self.nodes.report_misbehaviour(node, reason, &self.run, &mut self.out);
        }

        // A real system's run ends here. Any other goes on to the heal, and is judged with its silent nodes.
        match first_failure {
            Some((node, reason)) => self.record_failed_start(node, &reason),
            None => self.begin_heal(),
        }
    }

    /// Decides whether the nodes that are not ready yet get more time.
    pub(super) fn extend_or_fail_start(&mut self, lag: Lateness) {
        let unready: Vec<usize> = self.nodes.starting_nodes().collect();
        let span_ns = self.run.task.init_timeout_us.saturating_mul(1_000);

        // The lag includes the waits of all processes on the host, because start-up scripts exit before they can be
        // measured. After the last extra time those are over, so only the waits of the nodes and the harness count.
        let lag = if self.run.phases.extra_times_left == 0 { lag.without_host_wait() } else { lag };

        // A real system gets extra time only once, since it is not blamed for never starting.
        if lag.excuses(span_ns) && (!self.run.task.is_real || self.run.phases.extra_times_left == EXTRA_TIMES_MAX) {
            if self.grant_extra_time() {
                return self.prolong_start();
            }
            // The host is still busy, but no extra time is left.
            blame_busy_host(&unready, lag, &self.run, &mut self.out);
            self.begin_heal();
        } else {
            self.fail_start(&unready);
        }
    }

    /// Records a failed start, and ends the run. If the user's script runs in place of a plan, the run goes on, so that
    /// the script can look for the cause.
    pub(super) fn record_failed_start(&mut self, node: usize, what: &str) {
        let mut value = json!({ "reason": format!("{} {what}", self.run.name(node)) });

        // `unstarted` blames the set-up, which is the usual cause. The exception is a crash under randomly drawn
        // settings: a server may refuse such a value, but it must not crash on it.
        if !(self.run.layout.has_drawn_values && self.nodes.iter().any(|node| node.has_crashed)) {
            value["unstarted"] = true.into();
        }
        self.out.recorder.nemesis(Type::Info, "interrupted", &value);
        self.run.phases.has_failed_start = true;

        if self.run.is_scripted() {
            self.out
                .outbox
                .push(Command::ShowProgress(format!("the cluster failed to start: {} {what}", self.run.name(node))));
            return self.begin_main_phase();
        }

        // End the user's tests on all nodes (`None`). `drained` marks the end of the run in the history.
        self.with_user_tests(|tests, cx| tests.end_executions(None, "the system never started", cx));
        self.end_unstarted_run();
    }

    /// Records that the set-up is wrong, before any node has got `init`.
    pub(super) fn handle_failed_launch(&mut self, reason: &str) {
        self.out.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason, "unstarted": true }));
        self.run.phases.has_failed_start = true;
        self.end_unstarted_run();
    }

    pub(super) fn end_unstarted_run(&mut self) {
        self.out.recorder.nemesis(Type::Ok, "drained", &json!({}));
        self.run.phases.current = Phase::Over;
    }

    /// Begins the tests that come before the faults.
    pub(super) fn begin_tests(&mut self) {
        if self.run.layout.tests.is_empty() {
            return self.poll_warm_up(self.run.now_ns + self.run.task.ready_ns());
        }
        self.user_tests.queue_first_tests(&self.run, &self.nodes, &self.suite);
        self.poll_preparation(self.run.now_ns);
    }

    /// Advances the tests before the faults, and then begins the main phase. The nodes were ready at `since_ns`.
    pub(super) fn poll_preparation(&mut self, since_ns: u64) {
        self.run.phases.current = Phase::Preparing { poll_ns: self.run.now_ns + POLL_NS, since_ns };
        if self.user_tests.awaits_setup_event(since_ns, &self.run, &mut self.out) {
            return;
        }

        if self.user_tests.has_failed_before_faults() {
            self.end_unstarted_run();
        } else if !self.with_user_tests(UserTests::run_next_queued) {
            self.poll_warm_up(self.run.now_ns + self.run.task.ready_ns());
        }
    }

    /// Begins the main phase once the logs show that the system works, or at the latest at `until_ns`.
    pub(super) fn poll_warm_up(&mut self, until_ns: u64) {
        if let Some(awaited) = self.warm_up.awaited(&self.run, &self.nodes) {
            if self.run.now_ns < until_ns {
                self.run.phases.current = Phase::WarmingUp { poll_ns: self.run.now_ns + POLL_NS, until_ns };
                return;
            }
            let waited = seconds(self.run.task.ready_ns() / 1_000);
            self.out.notes.push(format!("the faults began before {awaited}, after a wait of {waited} s"));
        }
        self.begin_main_phase();
        self.with_user_tests(UserTests::adopt_control);
    }
}

/// Records that the run proves nothing, because the host was too busy for these nodes to start.
fn blame_busy_host(unready: &[usize], lag: Lateness, run: &Run<'_>, out: &mut Outputs) {
    let names: Vec<&str> = unready.iter().map(|node| run.name(*node)).collect();
    let names = names.join(", ");
    let within = seconds(run.task.init_timeout_us);
    let reason = format!(
        "{names} did not answer init within {within} s, but the host was so busy that this may not be their fault"
    );

    let value = json!({ "reason": reason, "late_us": lag.worst_us() });
    out.recorder.nemesis(Type::Info, "interrupted", &value);
    out.recorder.blame = Some(Blame::Host);
    out.notes.push(format!("{reason}; --init-timeout gives them more time"));
}
