//! The start of a run: all nodes get ready, or the run ends with the reason.

use serde_json::json;

use super::setup::TOLD_NS;
use super::{PATIENCE, Phase};
use crate::host::text::seconds;
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::order::{Lateness, Order};
use crate::run::recorder::Type;
use crate::store::record::facts::Blame;

/// The least time that an unhealthy node gets after the last progress of the start, in ns. Many nodes share few cores here.
const GRACE_NS: u64 = 5_000_000_000;

impl Conductor<'_> {
    /// Takes a failure of the `ready` command of a node that is starting.
    pub(in crate::run) fn check_failed(&mut self, now_ns: u64, node: usize, how: String) {
        self.set_time(now_ns);
        let (name, state) = (self.name(node), &mut self.nodes[node]);
        let is_slow = state.incarnation == 1 && now_ns.saturating_sub(state.started_ns) >= TOLD_NS;
        // A port that opens later may show that the check has the wrong one.
        let has_ports = |how: &String| how.contains("; open TCP ports");
        let is_news = !state.is_check_told || has_ports(&how) && !state.failed_check.as_ref().is_some_and(has_ports);
        if is_slow && is_news {
            state.is_check_told = true;
            self.orders.push(Command::News(format!("{name} is not ready yet: {how}")));
        }
        state.failed_check = Some(how);
    }

    /// The same after all its retries. That ends the first start, unless a restarted daemon may still succeed.
    pub(in crate::run) fn became_unhealthy(&mut self, now_ns: u64, node: usize, how: String) {
        let what = format!("is unhealthy: {how}");
        self.check_failed(now_ns, node, how);
        let has_hope = self.last_exit_ns(node) > 0 || now_ns < self.phases.startup.progress_ns + GRACE_NS;
        if matches!(self.phases.current, Phase::Starting(_)) && !has_hope {
            self.explain(node, "is unhealthy".to_owned());
            self.never_started(node, &what);
        }
    }

    /// The running nodes that have not answered their introduction.
    fn missing(&self) -> impl Iterator<Item = usize> {
        (0..self.nodes.len()).filter(|node| self.nodes[*node].stage == Stage::Starting)
    }

    /// Ends the start, because all nodes are ready or have ended, or because the deadline has passed.
    pub(super) fn end_start(&mut self) {
        if self.has_started() {
            return self.compare_at_start();
        }
        if self.is_setting_up() || self.missing().any(|node| self.nodes[node].refusal.is_none()) {
            self.orders.push(Order::Weigh);
            self.phases.current = Phase::Excusing;
            return;
        }
        let refused: Vec<usize> = self.missing().collect();
        self.not_ready(&refused);
    }

    /// Ends the run, because these nodes were not ready in time.
    fn not_ready(&mut self, nodes: &[usize]) {
        let spans = if self.task.is_real && self.phases.patience < PATIENCE { 2 } else { 1 };
        // Nodes often wait for the set-up, so that is the likelier cause.
        if let Some((node, what)) = self.failed_step(spans) {
            return self.never_started(node, &what);
        }
        let within = seconds(spans * self.task.init_timeout_us);
        let mut first = None;
        for node in nodes.iter().copied() {
            let late = match &self.nodes[node].failed_check {
                Some(how) => format!("was not ready within {within} s: {how}"),
                None => format!("did not answer init within {within} s"),
            };
            let reason = self.nodes[node].refusal.clone().unwrap_or(late);
            if self.task.is_real {
                first.get_or_insert((node, reason.clone()));
            } else {
                self.recorder.node(self.name(node), "silent", &json!({ "reason": reason, "requests": 1 }));
            }
            self.explain(node, reason);
        }
        match first {
            Some((node, reason)) => self.never_started(node, &reason),
            None => self.heal(),
        }
    }

    /// The machine was too busy, so it is not the nodes' fault that they are late.
    fn too_busy(&mut self, missing: &[usize], lateness: Lateness) {
        let names: Vec<&str> = missing.iter().map(|node| self.name(*node)).collect();
        let (names, within) = (names.join(", "), seconds(self.task.init_timeout_us));
        let reason = format!(
            "{names} did not answer init within {within} s, but the machine was so busy that this may not be their fault"
        );
        let value = json!({ "reason": reason, "late_us": lateness.worst_us() });
        self.recorder.nemesis(Type::Info, "interrupted", &value);
        self.recorder.blame = Some(Blame::Host);
        self.report.notes.push(format!("{reason}; --init-timeout gives them more time"));
    }

    /// Decides whether the nodes that are not ready yet get more time.
    pub(super) fn excuse_start(&mut self, lateness: Lateness) {
        let missing: Vec<usize> = self.missing().collect();
        let span_ns = self.task.init_timeout_us.saturating_mul(1_000);
        // After all that time the processes that it takes to start a node are over.
        let lateness = if self.phases.patience == 0 { lateness.of_settled_nodes() } else { lateness };
        // Nobody blames a real system that never starts, so one excuse is enough.
        if lateness.excuses(span_ns) && (!self.task.is_real || self.phases.patience == PATIENCE) {
            if self.grant_more_time() {
                return self.prolong_start();
            }
            self.too_busy(&missing, lateness);
            self.heal();
        } else {
            self.not_ready(&missing);
        }
    }

    /// Whether the end of this node shows a mistake in the set-up. An adapter may be ready before its daemon has failed.
    pub(in crate::run) fn is_unstarted(&self, node: usize) -> bool {
        let is_early = self.nodes[node].stage == Stage::Starting || self.task.is_real;
        // Any fault but a crash that is still to come may be the cause.
        let is_untouched = self.phases.is_in_first_start()
            && !self.recorder.has_effect
            && self.nemesis.has_only_crashes()
            && self.nodes[node].killed_by.is_none();
        let is_untested = matches!(self.phases.current, Phase::Preparing { .. }) && !self.own_tests.has_any_passed();
        (matches!(self.phases.current, Phase::Starting(_) | Phase::Excusing) || is_untouched || is_untested)
            && is_early
            && !self.nodes[node].is_expelled
    }

    /// Ends the run at once, unless a script can look for the cause. That is more often the set-up than the system.
    pub(in crate::run) fn never_started(&mut self, node: usize, what: &str) {
        let mut value = json!({ "reason": format!("{} {what}", self.name(node)) });
        // A server may refuse a drawn value, but it must not crash on it.
        if !(self.layout.has_drawn_values && self.nodes.iter().any(|node| node.has_crashed)) {
            value["unstarted"] = true.into();
        }
        self.recorder.nemesis(Type::Info, "interrupted", &value);
        if self.is_scripted() {
            self.scripts.has_failed_start = true;
            self.orders.push(Command::News(format!("the cluster failed to start: {} {what}", self.name(node))));
            return self.begin_main_phase();
        }
        self.end_executions(None, "the system never started");
        self.recorder.nemesis(Type::Ok, "drained", &json!({}));
        self.phases.current = Phase::Over;
    }
}
