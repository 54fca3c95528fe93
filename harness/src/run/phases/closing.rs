//! Ends a run, from its final reads to `drained`, the last line of the history.
//!
//! Unmet obligations and unanswered requests count against the system, unless lag on the host or an overloaded node
//! explains them. `drained` is then `info` instead of `ok`.
//!
//! The final writes, the user's final tests and the comparison of the replicas are optional, and live in other files.
//! Control returns here in this order: `end_final_reads`, `enter_final_writes`, `conclude_run` after the writes,
//! `end_checks` after the tests and the comparison, and then `record_drained`.
//!
//! These methods read the `obligations` and each node's missed requests, and build the [`DrainResult`].

use serde_json::{Map, Value, json};
use temblor_workloads::plan::Plan;

use super::Phase;
use super::drain::Drain;
use crate::host::text::counted;
use crate::run::conductor::Conductor;
use crate::run::lateness::Lateness;
use crate::run::nemesis::Nemesis;
use crate::run::recorder::Type;
use crate::run::requests::TIMEOUT_NS;
use crate::run::requests::clients::Pending;
use crate::store::record::facts::Blame;

/// What the drain and the final reads have shown.
#[derive(Debug)]
pub(in crate::run) struct DrainResult {
    /// Whether nothing is owed.
    nothing_owed: bool,
    /// The type of the `drained` line.
    pub(super) kind: Type,
    /// The value of the `drained` line so far.
    pub(super) value: Value,
}

impl Conductor<'_> {
    /// Ends the final reads and begins the next step. `nothing_owed` means that no obligation is left, and `read_lag`
    /// is the lag during those reads.
    pub(in crate::run) fn end_final_reads(&mut self, nothing_owed: bool, read_lag: Lateness) {
        let mut drain_result = self.conclude_reads(nothing_owed, read_lag);
        if !self.phases.readiness.unready_nodes.is_empty() {
            drain_result.value["unready"] = json!(self.phases.readiness.unready_nodes);
        }
        // Publishers only send messages, so the checker must expect no deliveries from them.
        let publishers = Vec::from_iter(self.publishers().into_iter().map(|node| self.name(node)));
        if !publishers.is_empty() {
            drain_result.value["senders_only"] = json!(publishers);
        }

        // A plan may keep faulty nodes down or cut off after the heal, so that the others are checked without them.
        // Whether they return depends on how the others have done.
        self.decide_return(&drain_result);
        // `begin_final_writes` returns false if this run has no final writes. Those could repair a wrong replica, so a
        // comparison may come first.
        if drain_result.kind == Type::Ok && self.begin_final_writes() {
            self.compare_before_final_writes(drain_result);
        } else {
            self.conclude_run(drain_result);
        }
    }

    /// Times out the open requests, and decides whether the system is to blame for what is missing.
    fn conclude_reads(&mut self, nothing_owed: bool, read_lag: Lateness) -> DrainResult {
        // Use the lag of the drain, unless that of the heal excuses a restarted node that is still not ready.
        let restart_lag = if self.awaits_restart() { self.phases.restart_lag } else { None };
        let lag = restart_lag.unwrap_or(self.report.lateness);
        let overloaded = (0..self.nodes.len()).find(|node| self.has_backlog(*node) && self.owes_replies(*node));
        // Lag excuses a missed time limit if the harness lost a tenth of that time, or a node a third.
        let is_excused_by_lag = restart_lag.is_some()
            || overloaded.is_some()
            || lag.excuses(self.task.settle_ns())
            || read_lag.excuses(TIMEOUT_NS);

        // Lag may explain why a node is silent, but it doesn't show that the node works.
        let mut maybe_silent = Vec::new();
        if is_excused_by_lag {
            maybe_silent = self.possibly_silent_nodes();
        } else {
            self.report_silence();
        }
        // End the open requests to all nodes (`None`) as `info`, with this error.
        self.abandon_requests(None, ("timeout", "no answer by the end of the drain"));

        // A run may have several rounds of final reads, but gets these notes once.
        if !self.phases.has_request_notes {
            self.phases.has_request_notes = true;
            self.note_errors();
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
                Some(node) => value["overloaded"] = json!(self.name(node)),
                // Record the busy host as the reason why the run is inconclusive, unless it has a reason already.
                None => _ = self.recorder.blame.get_or_insert(Blame::Host),
            }
            (Type::Info, value)
        };

        // Add how long replicas were behind, if they caught up only in the extra time for a busy host.
        self.record_extra_time(&mut value);
        if !maybe_silent.is_empty() {
            value["maybe_silent"] = maybe_silent.into_iter().map(|node| self.name(node)).collect();
        }
        DrainResult { nothing_owed, kind, value }
    }

    /// Whether a node has recently served a request that had timed out. Such a node is overloaded, not silent.
    fn has_backlog(&self, node: usize) -> bool {
        self.nodes[node].served_late_ns.is_some_and(|ns| self.now_ns - ns < TIMEOUT_NS)
    }

    /// Whether a node has requests that timed out without a reply, or are still open.
    fn owes_replies(&self, node: usize) -> bool {
        // Requests are numbered, so "since 0" means any open request.
        !self.nodes[node].missed_requests.is_empty() || self.requests.clients().has_open_request_since(node, 0)
    }

    /// The nodes with missed requests that neither a backlog nor a disk fault explains.
    fn possibly_silent_nodes(&self) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|node| self.missed_requests(*node) > 0 && !self.has_backlog(*node))
            .filter(|node| self.nodes[*node].impaired_by.is_none())
            .collect()
    }

    /// Goes on with the final writes.
    pub(super) fn enter_final_writes(&mut self, drain_result: DrainResult) {
        self.start_measuring_lag();
        self.phases.final_writes.begun_ns = self.now_ns;
        self.phases.current = Phase::FinalWrites(self.now_ns, drain_result);
    }

    /// Ends the run after its last tests and the comparison of its replicas, if it has those.
    pub(super) fn conclude_run(&mut self, drain_result: DrainResult) {
        if self.layout.tests.is_empty() {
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
            self.start_measuring_lag();
            // `false`: this drain is not a repetition for a busy host.
            self.phases.current = Phase::Draining(Drain::begin(self.now_ns, false));
        } else if self.will_faulty_nodes_return() {
            self.bring_back_faulty_nodes(drain_result);
        } else {
            self.record_drained(drain_result);
        }
    }

    /// Ends the run, with notes about everything that is still open.
    pub(in crate::run) fn record_drained(&mut self, DrainResult { nothing_owed, kind, mut value }: DrainResult) {
        self.abandon_requests(None, ("timeout", "no answer by the end of the drain"));
        // End the user's tests that are still running on any node (`None`), with this excuse.
        self.end_executions(None, "the run ended");

        // Add notes for the user on what the run did not test: skipped faults, waits that ended before a recovery,
        // nodes that were not upgraded or healed, background requests without a success, and operator commands that
        // always failed.
        let repeated = self.phases.extension.repeated.len();
        self.with_nemesis(|nemesis, cx| nemesis.note_skipped_faults(repeated, cx));
        self.note_forced_scenes();
        self.with_nemesis(Nemesis::note_versions);
        self.note_faulty_nodes();
        self.user_tests.background.note_unsuccessful(&self.layout, &mut self.report.notes);
        self.report.notes.extend(self.reached.notes(&self.task.plan.requested));

        // A daemon that never got ready makes the run inconclusive, but only if the others met the obligations without
        // it. If they did not, that is the worse finding, which this must not hide.
        if let Some(reason) = self.phases.unready_daemon.take()
            && nothing_owed
        {
            self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        }

        self.add_open_issues(&mut value);
        self.recorder.nemesis(kind, "drained", &value);
        self.phases.current = Phase::Over;
    }

    /// Adds to the value of `drained` what the checker cannot see in the rest of the history.
    fn add_open_issues(&mut self, value: &mut Value) {
        let mut errors = Map::new();
        for node in self.unready_nodes() {
            if let Some(error) = &self.nodes[node].error {
                errors.insert(self.name(node).to_owned(), error.clone().into());
            }
        }
        if !errors.is_empty() {
            value["errors"] = errors.into();
        }
        if let Some(request) = self.unanswered_final() {
            value["unanswered"] = request.into();
        }

        // These are kinds of events that nodes announced they would report, and never did. Listing them keeps the
        // checker from treating them as optional. This is meant for the user's own programs, which have `settle_us`.
        let unreported = self.offers.unreported(self.task.header);
        if !unreported.is_empty() && !self.task.is_real && self.task.plan.settle_us.is_some() {
            value["offered"] = json!(unreported);
        }

        self.user_tests.add_to_drained(value);
        // The run's longest wait for a CPU excuses nothing, but explains why the plan's timing was missed.
        if let Some(delay_us) = self.phases.lag_samples.delay_us() {
            value["delayed_us"] = delay_us.into();
        }
    }

    /// Reports the running nodes that have left requests unanswered beyond the bound, in the history and to the user.
    fn report_silence(&mut self) {
        for node in 0..self.nodes.len() {
            let missed = self.missed_requests(node);
            if missed > 0 {
                let value = json!({ "reason": "requests had no reply at the end of the run", "requests": missed });
                self.recorder.node(self.name(node), "silent", &value);
                self.report_misbehaviour(node, format!("left {} unanswered", counted(missed, "request", "requests")));
            }
        }
    }

    /// How many requests a node should have answered, and has not.
    fn missed_requests(&self, node: usize) -> usize {
        // A node whose first reply to `init` is still awaited has been judged for that already.
        let is_expected_to_reply = self.nodes[node].incarnation > 1 || !self.nodes[node].awaits_init_reply();
        if !is_expected_to_reply || self.is_restarting(node) || !self.cluster().is_reachable_member(node) {
            return 0;
        }

        // Count the open requests, and those that have timed out since the node last replied.
        let unanswered = self.requests.clients().unanswered(Some(node));
        unanswered.iter().filter(|(_, pending)| self.is_missed(pending)).count()
            + self.nodes[node].missed_requests.len()
    }

    /// Whether an unanswered request counts against its node. A node that answers later requests is not silent, and may
    /// have lost this one:
    /// - in a Maelstrom test;
    /// - under faults, if the plan has `settle_us`, as it does for the user's own programs;
    /// - under faults, if a real system got the request before the heal.
    pub(in crate::run) fn is_missed(&self, pending: &Pending) -> bool {
        let Plan { maelstrom, settle_us, faults, .. } = self.task.plan;
        let is_real_before_heal = self.task.is_real
            && (!self.phases.has_heal_begun || pending.msg_id <= self.phases.recovery.last_request_before_heal);
        let may_lose_requests = *maelstrom || (settle_us.is_some() || is_real_before_heal) && !faults.is_empty();

        // A request that may be lost counts only if the node has not replied to anything since it was sent.
        !may_lose_requests || pending.msg_id > self.nodes[pending.node].latest_request_at_reply
    }
}
