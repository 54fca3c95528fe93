//! Takes a run from one phase to the next.
//!
//! The executor triggers `advance_phase` whenever the time of `look_ns` has come, and `handle_lag_report` with each
//! measurement of the lag.

use serde_json::json;

use super::Conductor;
use crate::run::lateness::Lateness;
use crate::run::phases::awaited::awaited;
use crate::run::phases::drain::Drain;
use crate::run::phases::scenes::next_scene;
use crate::run::phases::setup::awaits_first_start;
use crate::run::phases::{POLL_NS, Phase};
use crate::run::recorder::Type;

impl Conductor<'_> {
    /// When the current phase must next be polled, in ns. Entries and events until then come first.
    pub fn look_ns(&self) -> u64 {
        let (is_condition_met, until_ns) = match &self.run.phases.current {
            Phase::Main(until_ns) => return *until_ns,
            Phase::Waiting(wait) => return wait.poll_ns,
            Phase::Draining(drain) => return drain.poll_ns,
            Phase::Demanding(demand) => return demand.poll_ns,
            Phase::FinalWrites(poll_ns, _)
            | Phase::Comparing(poll_ns, _)
            | Phase::Preparing { poll_ns, .. }
            | Phase::WarmingUp { poll_ns, .. }
            | Phase::FinalTests { poll_ns, .. } => {
                return *poll_ns;
            }
            Phase::Starting(until_ns) => {
                (!self.startup.is_setting_up() && self.nodes.iter().all(|node| !node.awaits_init_reply()), *until_ns)
            }
            Phase::Healing { until_ns, .. } => (
                self.nemesis.is_idle()
                    && !awaits_first_start(&self.run, &self.nodes)
                    && !self.faulty.awaits_returned_node(&self.run, &self.nodes),
                *until_ns,
            ),

            // Logs that are being read again, and the pause before a refused read is retried, hold the phase open.
            Phase::Reading(until_ns, _) if !self.checks.final_reads.rereading_nodes.is_empty() => return *until_ns,
            Phase::Reading(until_ns, _) if self.checks.final_reads.repeat_ns.is_some() => return *until_ns,
            // This system may still owe a write, so wait for all open requests, not only for reads.
            Phase::Reading(until_ns, _) if self.run.must_recover() => {
                (self.requests.clients.unanswered(None).is_empty(), *until_ns)
            }
            Phase::Reading(until_ns, _) => (!self.requests.clients.has_open_read(), *until_ns),
            Phase::LagAfterStart
            | Phase::LagAfterHeal { .. }
            | Phase::LagBeforeDemand { .. }
            | Phase::LagAfterDemand(_)
            | Phase::LagAfterDrain { .. }
            | Phase::LagAfterReads(_)
            | Phase::LagAfterWrites(_)
            | Phase::LagAfterTests(..)
            | Phase::LagAfterComparison(_)
            | Phase::Over => return u64::MAX,
        };

        // A phase whose condition holds ends early, but only after the entries that are already due.
        let is_nothing_due = self.schedule.next_ns().is_none_or(|next_ns| next_ns > self.run.now_ns);
        if is_condition_met && is_nothing_due { self.run.now_ns.min(until_ns) } else { until_ns }
    }

    /// Continues with the next phase if this one is over. Returns whether anything has changed.
    pub(super) fn advance_phase(&mut self, now_ns: u64) -> bool {
        if now_ns < self.look_ns() {
            return false;
        }
        self.set_time(now_ns);

        // `Over` is only a placeholder here: every arm sets the next phase.
        match std::mem::replace(&mut self.run.phases.current, Phase::Over) {
            Phase::Starting(_) => self.end_start(),
            Phase::Preparing { since_ns, .. } => self.poll_preparation(since_ns),
            Phase::WarmingUp { until_ns, .. } => self.poll_warm_up(until_ns),
            Phase::FinalTests { since_ns, drain_result, .. } => self.poll_final_tests(drain_result, since_ns),
            Phase::Comparing(_, drain_result) => self.poll_replicas(drain_result),
            // The plan has ended, and the comparison of the replicas before the heal is still under way.
            Phase::Main(_) if self.replicas.is_comparing_before_heal() => self.compare_and_heal(),
            Phase::Main(_) => match next_scene(&self.run, &self.requests) {
                Some(wait) => self.poll_scene(wait),
                None => self.end_main_phase(),
            },
            Phase::Waiting(wait) => self.poll_scene(wait),
            Phase::Healing { is_extra_time, .. } if self.nodes.awaits_restart(&self.run) => {
                self.await_lag_report(Phase::LagAfterHeal { is_extra_time });
            }

            // Upgrades that the main phase had no time for are completed before the drain.
            Phase::Healing { .. } if self.nemesis.is_idle() && self.nemesis.has_late_version_changes() => {
                self.change_version_late()
            }
            Phase::Healing { .. } => self.begin_drain(),
            Phase::Draining(drain) => self.poll_drain(drain),
            Phase::Demanding(demand) => self.request_preview(demand),
            // These calls send the next reads or schedule retries, and return whether there were any.
            Phase::Reading(_, nothing_owed)
                if self.checks.final_reads.read_next_finals(&self.run, &mut self.schedule)
                    || self.checks.final_reads.repeat_refused_reads(&self.run, &mut self.schedule) =>
            {
                let until_ns =
                    self.checks.final_reads.repeat_ns.unwrap_or(self.run.now_ns + self.run.longest_timeout_ns());
                self.run.phases.current = Phase::Reading(until_ns, nothing_owed);
            }
            Phase::Reading(_, nothing_owed) => {
                self.await_lag_report(Phase::LagAfterReads(nothing_owed));
            }

            // Nodes that were left out of the heal return before the writes, which could repair their copies.
            Phase::FinalWrites(_, drain_result)
                if self.will_faulty_nodes_return() && self.checks.final_writes.are_idle(&self.requests) =>
            {
                self.bring_back_faulty_nodes(drain_result)
            }

            Phase::FinalWrites(_, drain_result) => {
                let are_over =
                    self.with_checks(|checks, requests, cx| checks.final_writes.poll(&checks.recovery, requests, cx));
                if are_over {
                    self.await_lag_report(Phase::LagAfterWrites(drain_result));
                } else {
                    self.run.phases.current = Phase::FinalWrites(self.run.now_ns + POLL_NS, drain_result);
                }
            }
            phase @ (Phase::LagAfterStart
            | Phase::LagAfterHeal { .. }
            | Phase::LagBeforeDemand { .. }
            | Phase::LagAfterDemand(_)
            | Phase::LagAfterDrain { .. }
            | Phase::LagAfterReads(_)
            | Phase::LagAfterWrites(_)
            | Phase::LagAfterTests(..)
            | Phase::LagAfterComparison(_)
            | Phase::Over) => self.run.phases.current = phase,
        }
        true
    }

    /// Handles the executor's lag report, which is either a periodic sample or ends a `LagAfter*` phase.
    pub(super) fn handle_lag_report(&mut self, lag: Lateness) {
        if self.lag_samples.record(lag, &self.run, &mut self.out) {
            return;
        }

        match self.run.phases.current {
            Phase::LagAfterStart => self.extend_or_fail_start(lag),
            Phase::LagAfterHeal { is_extra_time } => self.extend_or_end_heal(lag, is_extra_time),
            Phase::LagBeforeDemand { nothing_owed, is_extra_time } => {
                self.begin_demand(nothing_owed, is_extra_time, lag)
            }
            Phase::LagAfterDemand(demand) => self.end_demand(demand, lag),
            Phase::LagAfterDrain { nothing_owed, is_extra_time } => {
                self.repeat_or_end_drain(lag, nothing_owed, is_extra_time)
            }
            Phase::LagAfterReads(nothing_owed) => {
                // New obligations during the final reads need another drain: a node that had no CPU for seconds takes
                // up its requests only now. `true` marks the drain as a repeated one.
                let is_still_met = nothing_owed && self.obligations.are_met();
                if nothing_owed && !is_still_met && self.grant_extra_time() {
                    self.run.phases.current = Phase::Draining(Drain::begin(self.run.now_ns, true));
                    return;
                }
                // Go on to the final writes or tests. The lag of the host's other processes no longer counts.
                self.end_final_reads(is_still_met, lag.without_host_wait());
            }
            _ => self.end_final_check(lag),
        }
    }

    /// Requests the result of the measurement, and enters the phase that waits for it.
    pub(super) fn await_lag_report(&mut self, phase: Phase) {
        self.out.request_lag_report();
        self.run.phases.current = phase;
    }

    /// Grants extra time for a busy host, and measures the lag anew. Returns false if the run has used it all up.
    pub(super) fn grant_extra_time(&mut self) -> bool {
        let has_extra_time = self.run.phases.extra_times_left > 0;
        if has_extra_time {
            self.run.phases.extra_times_left -= 1;
            self.out.start_measuring_lag();
        }
        has_extra_time
    }

    /// Handles an interrupt. The first one heals the run, so that the history can be judged; the next one ends it at
    /// once.
    pub(super) fn handle_interrupt(&mut self, reason: &str) {
        self.run.phases.is_interrupted = true;
        // Record what the run was waiting for.
        self.coverage.awaited = Some(awaited(&self.run, &self.nodes, &self.nemesis));

        // Nothing more of the plan may begin.
        self.triggers.cancel_all_waits(&self.run, &mut self.schedule);
        self.schedule.drop_plan();
        self.requests.clear_queue();

        self.out.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        self.out.notes.push(format!("interrupted by {reason}; checking the history so far"));
        match self.run.phases.current {
            // The workload has not begun, so there is nothing to wait for. `drained` ends the history for the checker.
            Phase::Starting(_)
            | Phase::LagAfterStart
            | Phase::Preparing { .. }
            | Phase::WarmingUp { .. }
            | Phase::Comparing(_, None)
            | Phase::LagAfterComparison(None)
                if self.run.task.is_real =>
            {
                self.out.recorder.nemesis(Type::Ok, "drained", &json!({}));
                self.run.phases.current = Phase::Over;
            }
            Phase::Starting(_) | Phase::LagAfterStart | Phase::Main(_) | Phase::Waiting(_) => self.begin_heal(),
            _ => self.end_at_once(),
        }
    }

    /// Ends the run for a reason that is not the system's fault.
    pub(super) fn end_by_harness(&mut self, reason: &str) {
        self.out.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason, "harness": true }));
        self.end_at_once();
    }

    /// Ends the run at once.
    pub(super) fn end_at_once(&mut self) {
        self.run.phases.current = Phase::Over;
        self.report.aborted = true;
    }
}
