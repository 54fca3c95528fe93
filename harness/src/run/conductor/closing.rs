//! Ends a run, from its final reads to `drained`, the last line of the history.
//!
//! Unmet obligations and unanswered requests count against the system, unless lag on the host or an overloaded node
//! explains them. `drained` is then `info` instead of `ok`.
//!
//! The final writes, the user's final tests and the comparison of the replicas are optional. Control returns here in
//! this order: `end_final_reads`, `enter_final_writes`, `conclude_run` after the writes, `end_checks` after the tests
//! and the comparison, and then `record_drained`.

use serde_json::{Map, Value, json};

use crate::run::conductor::Conductor;
use crate::run::lateness::Lateness;
use crate::run::nemesis::Nemesis;
use crate::run::phases::drain::{Drain, DrainResult};
use crate::run::phases::final_reads::FinalReads;
use crate::run::phases::{POLL_NS, Phase};
use crate::run::recorder::Type;
use crate::run::requests::TIMEOUT_NS;
use crate::run::requests::silence::has_backlog;
use crate::run::user_tests::UserTests;
use crate::store::record::facts::Blame;

impl Conductor<'_> {
    /// Extends the deadline of a real system's final reads, because a series of polls has made progress.
    pub(super) fn prolong_reading(&mut self) {
        if self.run.task.is_real
            && let Phase::Reading(until_ns, _) = &mut self.run.phases.current
        {
            *until_ns = self.checks.final_reads.next_poll_deadline_ns(self.run.now_ns, &self.run.task).max(*until_ns);
        }
    }

    /// Ends the final reads and begins the next step. `nothing_owed` means that no obligation is left, and `read_lag`
    /// is the lag during those reads.
    pub(super) fn end_final_reads(&mut self, nothing_owed: bool, read_lag: Lateness) {
        let mut drain_result = self.conclude_reads(nothing_owed, read_lag);
        if !self.readiness.unready_nodes.is_empty() {
            drain_result.value["unready"] = json!(self.readiness.unready_nodes);
        }
        // Publishers only send messages, so the checker must expect no deliveries from them.
        let publishers = Vec::from_iter(
            self.requests.publishers(&self.run, &self.nodes).into_iter().map(|node| self.run.name(node)),
        );
        if !publishers.is_empty() {
            drain_result.value["senders_only"] = json!(publishers);
        }

        // A plan may keep faulty nodes down or cut off after the heal, so that the others are checked without them.
        // Whether they return depends on how the others have done.
        self.faulty.decide_return(&drain_result, &self.run, &self.nodes, &self.nemesis, &self.checks.recovery);
        // The final writes could repair a wrong replica, so a comparison may come first.
        let has_final_writes = drain_result.kind == Type::Ok
            && self.checks.final_writes.begin(
                &self.run,
                &self.nodes,
                &self.checks.recovery,
                &self.checks.final_reads,
                &self.requests,
            );
        if has_final_writes {
            self.compare_before_final_writes(drain_result);
        } else {
            self.conclude_run(drain_result);
        }
    }

    /// Times out the open requests, and decides whether the system is to blame for what is missing.
    fn conclude_reads(&mut self, nothing_owed: bool, read_lag: Lateness) -> DrainResult {
        // Use the lag of the drain, unless that of the heal excuses a restarted node that is still not ready.
        let restart_lag = if self.nodes.awaits_restart(&self.run) { self.run.phases.restart_lag } else { None };
        let lag = restart_lag.unwrap_or(self.report.lateness);
        let overloaded = (0..self.nodes.len())
            .find(|node| has_backlog(*node, &self.run, &self.nodes) && self.requests.owes_replies(*node, &self.nodes));
        // Lag excuses a missed time limit if the harness lost a tenth of that time, or a node a third.
        let is_excused_by_lag = restart_lag.is_some()
            || overloaded.is_some()
            || lag.excuses(self.run.task.settle_ns())
            || read_lag.excuses(TIMEOUT_NS);

        // Lag may explain why a node is silent, but it doesn't show that the node works.
        let mut maybe_silent = Vec::new();
        if is_excused_by_lag {
            maybe_silent = self.requests.possibly_silent_nodes(self.end_progress(), &self.run, &self.nodes);
        } else {
            self.with_requests(|requests, cx| requests.report_silence(cx));
        }
        // End the open requests to all nodes (`None`) as `info`, with this error.
        self.with_requests(|requests, cx| requests.abandon(None, ("timeout", "no answer by the end of the drain"), cx));

        // A run may have several rounds of final reads, but gets these notes once.
        if !self.run.phases.has_request_notes {
            self.run.phases.has_request_notes = true;
            self.requests.note_errors(&self.run, &mut self.out);
            self.with_nemesis(Nemesis::note_untested_durability);
        }

        let unmet = self.obligations.unmet();
        // `ok` means that the run can be judged, not that it passed.
        let (kind, mut value) = if nothing_owed && maybe_silent.is_empty() {
            (Type::Ok, json!({}))
        } else if !is_excused_by_lag {
            (Type::Ok, json!({ "unmet": unmet }))
        } else {
            let late_us = lag.worst_us().max(read_lag.worst_us());
            let mut value = json!({ "unmet": unmet, "late_us": late_us });
            match overloaded {
                Some(node) => value["overloaded"] = json!(self.run.name(node)),
                // Record the busy host as the reason why the run is inconclusive, unless it has a reason already.
                None => _ = self.out.recorder.blame.get_or_insert(Blame::Host),
            }
            (Type::Info, value)
        };

        // Add how long replicas were behind, if they caught up only in the extra time for a busy host.
        self.checks.recovery.record_extra_time(&mut value, &self.run, &self.nodes, &self.requests, &self.obligations);
        if !maybe_silent.is_empty() {
            value["maybe_silent"] = maybe_silent.into_iter().map(|node| self.run.name(node)).collect();
        }
        DrainResult { nothing_owed, kind, value }
    }

    /// Goes on with the final writes.
    pub(super) fn enter_final_writes(&mut self, drain_result: DrainResult) {
        self.out.start_measuring_lag();
        self.checks.final_writes.begun_ns = self.run.now_ns;
        self.run.phases.current = Phase::FinalWrites(self.run.now_ns, drain_result);
    }

    /// Ends the run after its last tests and the comparison of its replicas, if it has those.
    pub(super) fn conclude_run(&mut self, drain_result: DrainResult) {
        if self.run.layout.tests.is_empty() {
            self.compare_at_end(drain_result)
        } else {
            // `None`: the final tests have not begun yet.
            self.poll_final_tests(drain_result, None)
        }
    }

    /// Ends the run after its last check, unless it needs another drain.
    pub(super) fn end_checks(&mut self, drain_result: DrainResult) {
        if self.obligations.take_unexpected_delivery() && !self.obligations.are_met() {
            // A message has reached its first node since the drain, and may be on its way to the others.
            self.out.start_measuring_lag();
            // `false`: this drain is not a repetition for a busy host.
            self.run.phases.current = Phase::Draining(Drain::begin(self.run.now_ns, false));
        } else if self.will_faulty_nodes_return() {
            self.bring_back_faulty_nodes(drain_result);
        } else {
            self.record_drained(drain_result);
        }
    }

    /// Ends the run, with notes about everything that is still open.
    fn record_drained(&mut self, DrainResult { nothing_owed, kind, mut value }: DrainResult) {
        self.with_requests(|requests, cx| requests.abandon(None, ("timeout", "no answer by the end of the drain"), cx));
        // End the user's tests that are still running on any node (`None`), with this excuse.
        self.with_user_tests(|tests, cx| tests.end_executions(None, "the run ended", cx));

        // Add notes for the user on what the run did not test: skipped faults, waits that ended before a recovery,
        // nodes that were not upgraded or healed, background requests without a success, and operator commands that
        // always failed.
        let repeated = self.run.phases.repeated.len();
        self.with_nemesis(|nemesis, cx| nemesis.note_skipped_faults(repeated, cx));
        self.scenes.note_forced_scenes(&self.run, &mut self.out);
        self.with_nemesis(Nemesis::note_versions);
        self.faulty.note_faulty_nodes(&self.run, &mut self.out);
        self.background.note_unsuccessful(&self.run.layout, &mut self.out.notes);
        self.out.notes.extend(self.reached.notes(&self.run.task.plan.requested));

        // A daemon that never got ready makes the run inconclusive, but only if the others met the obligations without
        // it. If they did not, that is the worse finding, which this must not hide.
        if let Some(reason) = self.run.phases.unready_daemon.take()
            && nothing_owed
        {
            self.out.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        }

        self.add_open_issues(&mut value);
        self.out.recorder.nemesis(kind, "drained", &value);
        self.run.phases.current = Phase::Over;
    }

    /// Adds to the value of `drained` what the checker cannot see in the rest of the history.
    fn add_open_issues(&mut self, value: &mut Value) {
        let mut errors = Map::new();
        for node in self.nodes.unready_nodes(&self.run) {
            if let Some(error) = &self.nodes[node].error {
                errors.insert(self.run.name(node).to_owned(), error.clone().into());
            }
        }
        if !errors.is_empty() {
            value["errors"] = errors.into();
        }
        if let Some(request) = self.checks.final_reads.unanswered_final(&self.run) {
            value["unanswered"] = request.into();
        }

        // These are kinds of events that nodes announced they would report, and never did. Listing them keeps the
        // checker from treating them as optional. This is meant for the user's own programs, which have `settle_us`.
        let unreported = self.nodes.offers.unreported(self.run.task.header);
        if !unreported.is_empty() && !self.run.task.is_real && self.run.task.plan.settle_us.is_some() {
            value["offered"] = json!(unreported);
        }

        self.user_tests.add_to_drained(value);
        // The run's longest wait for a CPU excuses nothing, but explains why the plan's timing was missed.
        if let Some(delay_us) = self.lag_samples.delay_us() {
            value["delayed_us"] = delay_us.into();
        }
    }

    /// Waits for the load to end, and then runs the tests after the heal. `since_ns` is when those began, if they have.
    /// `drain_result`, the result of the final reads, is only passed on.
    pub(super) fn poll_final_tests(&mut self, drain_result: DrainResult, since_ns: Option<u64>) {
        let poll_ns = self.run.now_ns + POLL_NS;
        if since_ns.is_none() && self.user_tests.awaits_load(&self.run, &mut self.out) {
            self.run.phases.current = Phase::FinalTests { poll_ns, since_ns, drain_result };
            return;
        }
        if since_ns.is_none() {
            self.user_tests.queue_final_tests(&self.run, &self.nodes, &mut self.out);
        }

        let since_ns = since_ns.unwrap_or(self.run.now_ns);
        if !self.user_tests.has_failed_before_faults() && self.with_user_tests(UserTests::run_next_queued) {
            self.run.phases.current = Phase::FinalTests { poll_ns, since_ns: Some(since_ns), drain_result };
        } else {
            // Before the run ends, wait for the measurement of how busy the host was during these tests.
            self.await_lag_report(Phase::LagAfterTests(since_ns, drain_result));
        }
    }

    /// Moves on from the final writes, the final tests or a comparison. Lag matters only if they ran out of time.
    pub(super) fn end_final_check(&mut self, lag: Lateness) {
        match std::mem::replace(&mut self.run.phases.current, Phase::Over) {
            Phase::LagAfterWrites(drain_result) => {
                if self.checks.final_writes.has_given_up {
                    self.out.record_lag_if_excusing(
                        lag,
                        self.checks.final_writes.begun_ns,
                        self.run.task.settle_ns(),
                        &self.run,
                    );
                }
                self.conclude_run(drain_result);
            }
            Phase::LagAfterTests(since_ns, drain_result) => {
                if let Some(limit_us) = self.user_tests.missed_limit_us() {
                    self.out.record_lag_if_excusing(lag, since_ns, limit_us * 1_000, &self.run);
                }
                self.compare_at_end(drain_result);
            }
            Phase::LagAfterComparison(drain_result) => self.extend_or_end_comparison(drain_result, lag),
            other => self.run.phases.current = other,
        }
    }

    /// Whether the faulty nodes are going to return.
    pub(super) fn will_faulty_nodes_return(&self) -> bool {
        // While a return is due, the comparison of the replicas is finished only if they did not agree. The final
        // writes give up if no node serves some key.
        let has_failed = self.replicas.is_finished || self.checks.final_writes.has_given_up;
        self.faulty.is_return_due() && !has_failed
    }

    /// Reconnects and restarts the faulty nodes, and begins the second heal.
    pub(super) fn bring_back_faulty_nodes(&mut self, drain_result: DrainResult) {
        assert!(self.will_faulty_nodes_return(), "nodes return once");
        let mut value = drain_result.value;
        value["nodes"] = json!(self.run.task.plan.faulty);
        self.out.recorder.nemesis(Type::Info, "return", &value);

        for node in self.nodes.absent_nodes() {
            self.obligations.resume(node);
        }
        self.nodes.take_back_absent();
        self.faulty.mark_returned();

        // The second pass makes its own final reads, and its test writes use new values.
        self.checks.final_reads = FinalReads::default();
        self.requests.probes.rounds += 1;

        self.with_nemesis(Nemesis::bring_back_faulty);
        self.out.start_measuring_lag();
        self.run.phases.current =
            Phase::Healing { until_ns: self.run.now_ns + self.run.task.ready_ns(), is_extra_time: false };
    }
}
