//! Sequences the comparisons of the replicas: before any load, before the heal, and before and after the final writes.
//!
//! Those at the end pass the [`DrainResult`] along, which is `None` only at the start. They leave through
//! `enter_final_writes`, `conclude_run` (the user's final tests, then `compare_at_end` again) or `end_checks` (which
//! ends the run, unless the system has to settle once more).

use serde_json::json;
use temblor_checkers::copies::Occasion;

use super::Conductor;
use crate::run::lateness::Lateness;
use crate::run::phases::drain::DrainResult;
use crate::run::phases::{POLL_NS, Phase};
use crate::run::recorder::Type;

impl Conductor<'_> {
    /// Begins the comparison before any load, or else the tests.
    pub(super) fn compare_at_start(&mut self) {
        if !self.run.compares_replicas() {
            return self.begin_tests();
        }
        self.replicas.begin_comparison(Occasion::Start, &self.run, &mut self.out);
        self.poll_replicas(None);
    }

    /// Begins the final writes. If they replace the keys' values, they would repair a wrong copy, so a comparison comes
    /// first.
    pub(super) fn compare_before_final_writes(&mut self, drain_result: DrainResult) {
        // The heal may have left some faulty nodes down or cut off. A comparison also precedes their return.
        let may_be_repaired = self.run.final_writes_may_overwrite() || self.will_faulty_nodes_return();
        if !self.replicas.compares_at_end(&self.run, &self.user_tests) || !may_be_repaired {
            return self.enter_final_writes(drain_result);
        }
        self.replicas.is_before_final_writes = true;
        self.compare_at_end(drain_result);
    }

    /// Goes on with the final writes, or without them if they would hide a difference from the last comparison.
    fn postpone_verdict(&mut self, drain_result: DrainResult) {
        self.replicas.is_before_final_writes = false;
        if self.replicas.comparison.has_violation_without_lag() {
            self.out.notes.push("the keys were not written again, because the replicas still differed".to_owned());
            self.conclude_run(drain_result)
        } else {
            self.enter_final_writes(drain_result)
        }
    }

    /// Goes on with the final writes if they have waited for this comparison, or else ends the run.
    fn leave_final_comparison(&mut self, drain_result: DrainResult) {
        if std::mem::take(&mut self.replicas.is_before_final_writes) {
            self.enter_final_writes(drain_result)
        } else {
            self.end_checks(drain_result)
        }
    }

    /// Begins the comparison at the end of the run, or else ends the run.
    pub(super) fn compare_at_end(&mut self, drain_result: DrainResult) {
        if !self.replicas.compares_at_end(&self.run, &self.user_tests) {
            return self.end_checks(drain_result);
        }
        self.replicas.begin_comparison(Occasion::End, &self.run, &mut self.out);
        self.poll_replicas(Some(drain_result));
    }

    /// Compares the copies while a fault is still in force, and then heals. If the user's command shows no difference
    /// even then, it may be reading from the leader instead of the node's own copy.
    pub(super) fn compare_and_heal(&mut self) {
        // Background requests that have only just begun get time to run. `Phase::Main` lasts until the given time.
        if let Some(until_ns) = self.background.awaited_until_ns(self.run.now_ns)
            && !self.run.phases.is_plan_abandoned()
        {
            self.run.phases.current = Phase::Main(until_ns);
            return;
        }

        // The first call begins the round. The main phase then polls this function until the round is over.
        if !self.replicas.is_comparing_before_heal() {
            // Skip the round if no fault is running, the plan was given up, or the cluster has not yet come up.
            if !self.run.compares_replicas()
                || self.nemesis.is_idle()
                || self.run.phases.is_plan_abandoned()
                || self.run.phases.is_in_first_start()
            {
                return self.begin_heal();
            }
            self.background.stop(&mut self.out);
            self.replicas.begin_comparison(Occasion::Faults, &self.run, &mut self.out);
            self.replicas.begin_round(&self.run, &self.nodes, &mut self.out);
        }

        if self.replicas.poll_before_heal(&self.run, &self.nodes, &mut self.out) {
            return self.begin_heal();
        }
        self.run.phases.current = Phase::Main(self.run.now_ns + POLL_NS);
    }

    /// Begins or ends a round when that is due, and acts on the comparison once more rounds can't change its result.
    pub(super) fn poll_replicas(&mut self, drain_result: Option<DrainResult>) {
        if self.replicas.poll_round(&self.run, &self.nodes, &mut self.out) {
            if self.replicas.comparison.is_decided() {
                let has_agreed = self.replicas.has_agreed();
                let has_extra_time =
                    self.replicas.extra_time_until_ns.is_some_and(|until_ns| self.run.now_ns < until_ns);

                match drain_result {
                    Some(drain_result) if self.replicas.may_postpone_verdict(&self.run) => {
                        return self.postpone_verdict(drain_result);
                    }
                    // `end_checks` brings the faulty nodes back. `is_finished` stays unset, so they are compared too.
                    Some(drain_result) if has_agreed && self.will_faulty_nodes_return() => {
                        return self.end_checks(drain_result);
                    }
                    _ if has_agreed => return self.end_comparison(drain_result, None),
                    // A busy host may explain the difference. Its lag is reported to `extend_or_end_comparison`.
                    _ if !has_extra_time => return self.await_lag_report(Phase::LagAfterComparison(drain_result)),
                    _ => {}
                }
            }
            self.replicas.show_slow_start(&self.run, &mut self.out);
        }
        self.run.phases.current = Phase::Comparing(self.run.now_ns + POLL_NS, drain_result);
    }

    /// Ends a comparison without agreement, unless a busy host earns the replicas their time once more.
    pub(super) fn extend_or_end_comparison(&mut self, drain_result: Option<DrainResult>, lag: Lateness) {
        // `within_us` is the time that replicas have to agree, and `lag` is how long processes waited for a CPU.
        let within_ns = self.run.layout.replicas.within_us * 1_000;
        // Count only the waits of temblor and the nodes, not those of the host's other processes.
        let lag = lag.without_host_wait();
        let is_excused_by_lag = lag.excuses(within_ns);
        if is_excused_by_lag && self.replicas.extra_time_until_ns.is_none() && self.grant_extra_time() {
            self.replicas.extra_time_until_ns = Some(self.run.now_ns + within_ns);
            return self.poll_replicas(drain_result);
        }
        self.end_comparison(drain_result, is_excused_by_lag.then(|| lag.worst_us()));
    }

    /// Records the end of the first or the final comparison, and moves on. `late_us` is the host's lag, if that excuses
    /// a difference.
    fn end_comparison(&mut self, drain_result: Option<DrainResult>, late_us: Option<u64>) {
        self.replicas.record_comparison_end(late_us, &mut self.out);

        match (drain_result, late_us) {
            (Some(drain_result), _) => {
                self.replicas.is_finished = true;
                return self.leave_final_comparison(drain_result);
            }
            (None, _) if self.replicas.has_agreed() => return self.begin_tests(),
            (None, Some(late_us)) => {
                let reason = "the replicas did not agree before any load, but the host was so busy that this may not be their fault";
                self.out.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason, "late_us": late_us }));
            }
            (None, None) => self.replicas.has_never_agreed = true,
        }

        // Replicas that differ before any load end the run.
        self.end_unstarted_run();
    }
}
