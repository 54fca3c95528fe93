//! Ends the start of a run: either all nodes are ready, or the run ends with the reason why not.
//!
//! A node is ready once it has answered `init` or passed its `ready` command. A real system that never starts is
//! probably set up wrongly, so its run is interrupted; any other node is recorded as silent. If lag on the host
//! explains the delay, the nodes first get extra time.
//!
//! The conductor calls `end_start`. If that requests a lag report, the report arrives at `extend_or_fail_start`.
//!
//! These methods read each node's `stage`, and record a failure in the history and in `phases.has_failed_start`.

use serde_json::json;

use super::setup::SHOW_FAILURE_AFTER_NS;
use super::{EXTRA_TIMES_MAX, Phase};
use crate::host::text::seconds;
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::lateness::Lateness;
use crate::run::nodes::state::Stage;
use crate::run::recorder::Type;
use crate::store::record::facts::Blame;

/// How long an unhealthy node is tolerated after a group of nodes last started or a set-up step succeeded, in ns. Nodes
/// may be slow, because they share the host's cores.
const GRACE_NS: u64 = 5_000_000_000;

impl Conductor<'_> {
    /// Records a failure of a starting node's `ready` command, and shows it to the user if the first start is slow.
    pub(in crate::run) fn handle_failed_check(&mut self, node: usize, failure: String) {
        let name = self.name(node);
        let state = &mut self.nodes[node];
        let is_slow = state.incarnation == 1 && self.now_ns.saturating_sub(state.started_ns) >= SHOW_FAILURE_AFTER_NS;

        // The failure is shown once, and again when ports open: they may show that the check has the wrong one.
        let has_new_ports = lists_open_ports(&failure) && !state.failed_check.as_deref().is_some_and(lists_open_ports);
        let is_worth_showing = !state.is_failed_check_shown || has_new_ports;
        if is_slow && is_worth_showing {
            state.is_failed_check_shown = true;
            self.outbox.push(Command::ShowProgress(format!("{name} is not ready yet: {failure}")));
        }
        state.failed_check = Some(failure);
    }

    /// Records that a `ready` command has used up its retries. While the cluster first starts, that fails the run,
    /// unless a daemon of the node has exited and may succeed after its restart, or there was recent progress.
    pub(in crate::run) fn handle_unhealthy_node(&mut self, node: usize, failure: String) {
        let what = format!("is unhealthy: {failure}");
        self.handle_failed_check(node, failure);

        let may_still_start =
            self.last_exit_ns(node) > 0 || self.now_ns < self.phases.startup.last_progress_ns + GRACE_NS;
        if matches!(self.phases.current, Phase::Starting(_)) && !may_still_start {
            self.report_misbehaviour(node, "is unhealthy".to_owned());
            self.record_failed_start(node, &what);
        }
    }

    /// The running nodes that have not answered `init`.
    fn starting_nodes(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].stage == Stage::Starting)
    }

    /// Ends the start, because all nodes are ready or have ended, or because the deadline has passed.
    pub(super) fn end_start(&mut self) {
        if self.has_started() {
            // Success: compare the replicas' initial state if the run does that, and go on to the user's tests.
            return self.compare_at_start();
        }

        // A busy host can explain a missing answer or a pending set-up step, so request the lag. It can't explain that
        // a node refused `init`.
        if self.is_setting_up() || self.starting_nodes().any(|node| self.nodes[node].refusal.is_none()) {
            self.await_lag_report(Phase::LagAfterStart);
            return;
        }
        let refused: Vec<usize> = self.starting_nodes().collect();
        self.fail_start(&refused);
    }

    /// Ends the run, because these nodes were not ready in time.
    fn fail_start(&mut self, nodes: &[usize]) {
        // For the message: a real system has had its time limit twice if it got extra time.
        let limits_granted = if self.task.is_real && self.phases.extra_times_left < EXTRA_TIMES_MAX { 2 } else { 1 };

        // A pending set-up step is reported instead of the nodes, which often just wait for it.
        if let Some((node, what)) = self.describe_failed_step(limits_granted) {
            return self.record_failed_start(node, &what);
        }

        let within = seconds(limits_granted * self.task.init_timeout_us);
        let mut first_failure = None;
        for node in nodes.iter().copied() {
            let timeout_reason = match &self.nodes[node].failed_check {
                Some(failure) => format!("was not ready within {within} s: {failure}"),
                None => format!("did not answer init within {within} s"),
            };
            let reason = self.nodes[node].refusal.clone().unwrap_or(timeout_reason);
            if self.task.is_real {
                first_failure.get_or_insert((node, reason.clone()));
            } else {
                // `requests` counts the unanswered requests, here only `init`.
                self.recorder.node(self.name(node), "silent", &json!({ "reason": reason, "requests": 1 }));
            }
            self.report_misbehaviour(node, reason);
        }

        // A real system's run ends here. Any other goes on to the heal, and is judged with its silent nodes.
        match first_failure {
            Some((node, reason)) => self.record_failed_start(node, &reason),
            None => self.begin_heal(),
        }
    }

    /// Records that the run proves nothing, because the host was too busy for these nodes to start.
    fn blame_busy_host(&mut self, unready: &[usize], lag: Lateness) {
        let names: Vec<&str> = unready.iter().map(|node| self.name(*node)).collect();
        let names = names.join(", ");
        let within = seconds(self.task.init_timeout_us);
        let reason = format!(
            "{names} did not answer init within {within} s, but the host was so busy that this may not be their fault"
        );

        let value = json!({ "reason": reason, "late_us": lag.worst_us() });
        self.recorder.nemesis(Type::Info, "interrupted", &value);
        self.recorder.blame = Some(Blame::Host);
        self.report.notes.push(format!("{reason}; --init-timeout gives them more time"));
    }

    /// Decides whether the nodes that are not ready yet get more time.
    pub(super) fn extend_or_fail_start(&mut self, lag: Lateness) {
        let unready: Vec<usize> = self.starting_nodes().collect();
        let span_ns = self.task.init_timeout_us.saturating_mul(1_000);

        // The lag includes the waits of all processes on the host, because start-up scripts exit before they can be
        // measured. After the last extra time those are over, so only the waits of the nodes and the harness count.
        let lag = if self.phases.extra_times_left == 0 { lag.without_host_wait() } else { lag };

        // A real system gets extra time only once, since it is not blamed for never starting.
        if lag.excuses(span_ns) && (!self.task.is_real || self.phases.extra_times_left == EXTRA_TIMES_MAX) {
            if self.grant_extra_time() {
                return self.prolong_start();
            }
            // The host is still busy, but no extra time is left.
            self.blame_busy_host(&unready, lag);
            self.begin_heal();
        } else {
            self.fail_start(&unready);
        }
    }

    /// Whether the exit of this node shows a mistake in the set-up rather than a bug.
    pub(in crate::run) fn is_exit_a_failed_start(&self, node: usize) -> bool {
        // A real node may count as ready, because its adapter is, before its server has failed.
        let is_early = self.nodes[node].stage == Stage::Starting || self.task.is_real;

        // A plan can begin before the cluster is up. An exit then still blames the set-up if no fault can explain it:
        // none has taken effect or killed this node, and the only running ones are crashes that wait for their moment.
        let is_unexplained_by_faults = self.phases.is_in_first_start()
            && !self.recorder.has_any_fault_hit
            && self.nemesis.has_only_crashes()
            && self.nodes[node].killed_by.is_none();
        // The user's tests before the faults are running, and none has passed yet.
        let is_before_first_pass =
            matches!(self.phases.current, Phase::Preparing { .. }) && !self.user_tests.has_any_passed();

        // An exit that the harness has caused says nothing about the set-up.
        (self.phases.is_starting() || is_unexplained_by_faults || is_before_first_pass)
            && is_early
            && !self.nodes[node].is_killed_for_misbehaving
    }

    pub(crate) fn has_failed_start(&self) -> bool {
        self.phases.has_failed_start
    }

    /// Records a failed start, and ends the run. If the user's script runs in place of a plan, the run goes on, so that
    /// the script can look for the cause.
    pub(in crate::run) fn record_failed_start(&mut self, node: usize, what: &str) {
        let mut value = json!({ "reason": format!("{} {what}", self.name(node)) });

        // `unstarted` blames the set-up, which is the usual cause. The exception is a crash under randomly drawn
        // settings: a server may refuse such a value, but it must not crash on it.
        if !(self.layout.has_drawn_values && self.nodes.iter().any(|node| node.has_crashed)) {
            value["unstarted"] = true.into();
        }
        self.recorder.nemesis(Type::Info, "interrupted", &value);
        self.phases.has_failed_start = true;

        if self.is_scripted() {
            self.outbox.push(Command::ShowProgress(format!("the cluster failed to start: {} {what}", self.name(node))));
            return self.begin_main_phase();
        }

        // End the user's tests on all nodes (`None`). `drained` marks the end of the run in the history.
        self.end_executions(None, "the system never started");
        self.end_unstarted_run();
    }

    /// Records that the set-up is wrong, before any node has got `init`.
    pub(in crate::run) fn handle_failed_launch(&mut self, reason: &str) {
        self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason, "unstarted": true }));
        self.phases.has_failed_start = true;
        self.end_unstarted_run();
    }

    pub(in crate::run) fn end_unstarted_run(&mut self) {
        self.recorder.nemesis(Type::Ok, "drained", &json!({}));
        self.phases.current = Phase::Over;
    }
}

fn lists_open_ports(failure: &str) -> bool {
    failure.contains("; open TCP ports")
}
