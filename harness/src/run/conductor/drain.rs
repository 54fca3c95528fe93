//! Sequences the heal and the drain.
//!
//! The heal lasts until the nemesis is idle or its time is up. The drain ends once all obligations have stayed met for
//! a short time, or when the time to settle is up. If the system's events come from logs, the demand follows. The
//! host's lag is measured after each, because a busy host earns the system extra time.

use serde_json::{Value, json};
use temblor_checkers::table::{CHECKERS, PropertyKind};

use super::Conductor;
use crate::run::lateness::Lateness;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::restarts::DaemonWatch;
use crate::run::nodes::state::Stage;
use crate::run::phases::drain::{Drain, add_heal_caveats, is_settling_unobservable, required_stable_ns};
use crate::run::phases::recovery::Heal;
use crate::run::phases::state::HEAL_TIMEOUT_NS;
use crate::run::phases::{POLL_NS, Phase};
use crate::run::recorder::Type;
use crate::run::requests::Requests;
use crate::run::schedule::ScheduleEntry;
use crate::store::event_logs::judges;

/// How long the `ready` commands get after the heal if the drain must not be extended, in ns.
const SHORT_WAIT_NS: u64 = 2_000_000_000;

impl Conductor<'_> {
    /// Begins the heal: cuts off the nodes that the plan leaves faulty, stops the load, and heals all other faults.
    pub(super) fn begin_heal(&mut self) {
        self.leave_faulty_nodes_out();
        self.user_tests.stop_at_heal(&self.run, &mut self.out);
        self.background.stop(&mut self.out);

        // Take the last periodic sample of the host's lag.
        self.lag_samples.sample(&self.run, &mut self.out);
        self.with_nemesis(Nemesis::heal_all);

        // Nodes that have to start get their start-up time, which a busy host may extend.
        let mut limit_ns = HEAL_TIMEOUT_NS;
        if (self.run.must_recover() && self.scripts.has_restarting_faults(&self.run))
            || self.run.phases.is_in_first_start()
        {
            self.out.start_measuring_lag();
            limit_ns = self.run.task.ready_ns();
        }
        if self.nemesis.has_membership_change() {
            // The cluster has to recover before it can remove a node, and again before it can add one, which then has
            // to start.
            limit_ns = 2 * (self.run.task.ready_ns() + self.run.task.settle_ns());
        }
        self.run.phases.current = Phase::Healing { until_ns: self.run.now_ns + limit_ns, is_extra_time: false };
    }

    /// Ends the main phase: from now on, nothing reaches the plan's faulty nodes.
    fn leave_faulty_nodes_out(&mut self) {
        self.run.phases.has_heal_begun = true;
        if !self.faulty.have_returned() {
            self.nodes.enter_heal(&self.run);
        }
        if self.nodes.absent_nodes().iter().any(|node| self.nodes[*node].is_up()) {
            self.with_nemesis(Nemesis::cut_off_faulty);
        }
    }

    /// Gives a restarted node more time, once, if lag explains why it is not ready. Otherwise begins the drain.
    pub(super) fn extend_or_end_heal(&mut self, lag: Lateness, was_extended: bool) {
        // The second time, only the lag of the harness and the nodes counts, not that of the host's other processes.
        let lag = if was_extended { lag.without_host_wait() } else { lag };
        let is_excused = lag.excuses(self.run.task.ready_ns());
        if is_excused && !was_extended {
            self.out.start_measuring_lag();
            self.run.phases.current =
                Phase::Healing { until_ns: self.run.now_ns + self.run.task.ready_ns(), is_extra_time: true };
            return;
        }

        // Keep the lag if it excuses the node for not being ready.
        self.run.phases.restart_lag = is_excused.then_some(lag);
        self.begin_drain();
    }

    /// Records the heal and begins the drain. If the system's `ok` means "delivered", each running node gets a probe:
    /// one more broadcast, which must be delivered everywhere.
    pub(super) fn begin_drain(&mut self) {
        let kind = self.abandon_unfinished_heal();

        // Nodes that only publish owe no deliveries, and readiness checks from before the heal no longer count.
        self.requests.excuse_publishers(&self.run, &self.nodes, &mut self.obligations);
        self.readiness.reset(&mut self.out);
        // Without adapters, only the demand sees who leads.
        if self.run.makes_demand() && self.run.has_only_tests() {
            self.obligations.waive_leader();
        }
        self.readiness.first_check_ns = None;

        // The nodes that the plan leaves faulty owe nothing either. The heal's history entry names them.
        let mut value = self.stop_awaiting_faulty_nodes();
        add_heal_caveats(&mut value, &self.run, &self.requests, &self.out);
        self.out.recorder.nemesis(kind, "heal", &value);
        self.user_tests.note_heal_complete(self.run.now_ns);

        // The time to settle begins: only lag, counter reads and served requests from now on count.
        self.out.start_measuring_lag();
        self.obligations.forget_counter_reads();
        self.begin_recovery();
        for node in 0..self.nodes.len() {
            if self.run.is_probed_at_heal() && self.run.may_probe(node) {
                self.schedule.push(self.run.now_ns, ScheduleEntry::Probe(node));
            }
        }
        self.run.phases.current = Phase::Draining(Drain::begin(self.run.now_ns, false));
    }

    /// Stops waiting for whatever the heal has not finished in time. Returns the type of the heal's history entry,
    /// which is `ok` only if no fault remains.
    fn abandon_unfinished_heal(&mut self) -> Type {
        // These waits end first, so they don't count as remaining faults.
        self.run.phases.unready_daemon = self.with_nemesis(Nemesis::give_up_daemons);
        self.startup.give_up_first_start(&self.run, &mut self.out);
        self.with_nemesis(Nemesis::give_up_upgrade_command);
        self.with_nemesis(Nemesis::give_up_write_checks);

        // An unfinished membership change does count, so it is abandoned only afterwards.
        let kind = if self.nemesis.is_idle() { Type::Ok } else { Type::Info };
        self.with_nemesis(Nemesis::give_up_changes);
        kind
    }

    /// Stops waiting for the faulty nodes. Returns the value for the history.
    fn stop_awaiting_faulty_nodes(&mut self) -> Value {
        let absent = self.nodes.absent_nodes();
        for node in absent.iter().copied() {
            if self.run.task.plan.surroundings.faulty_return {
                self.obligations.suspend(node);
            } else {
                self.obligations.exempt(node);
            }
            // End the node's open requests as `info`, with this error.
            self.with_requests(|requests, cx| {
                requests.abandon(Some(node), ("cut-off", "the node is down or cut off for good"), cx)
            });
        }
        if absent.is_empty() { json!({}) } else { json!({ "faulty": self.run.task.plan.faulty }) }
    }

    /// Starts the time to settle, and decides what the system owes.
    fn begin_recovery(&mut self) {
        // The time to settle counts from here.
        self.run.phases.drain_begun_ns = self.run.now_ns;
        if self.run.task.plan.operations.is_empty() {
            return;
        }

        // After a second heal, long-running clients such as watchers just go on. Those of a returning node have been
        // waiting for it.
        let heal = if self.faulty.have_returned() { Heal::Second } else { Heal::First };
        if heal == Heal::First {
            self.with_requests(Requests::begin_final_tasks);
        }
        if self.run.must_recover() {
            self.checks.recovery.begin(heal, &self.run, &self.nodes, &self.requests, &mut self.obligations);
        }
    }

    /// Ends the drain if nothing has been owed for a while or the bound has passed, or else schedules the next check.
    pub(super) fn poll_drain(&mut self, mut drain: Drain) {
        let now_ns = self.run.now_ns;
        let bound_ns = self.run.task.settle_ns();
        let stable_ns = required_stable_ns(&self.run, &self.scripts, &self.user_tests, &self.obligations);

        let are_all_answered = self.requests.are_all_answered();
        // In extra time (a drain that is repeated for a busy host), track how long replicas stay behind.
        self.checks.recovery.update_extra_time(
            are_all_answered,
            &self.run,
            &self.nodes,
            &self.requests,
            &self.obligations,
        );
        // Recovered means that the writes and reads owed after the heal were served, and restarted nodes are ready.
        let is_nothing_owed = are_all_answered
            && self.obligations.are_met()
            && self.checks.recovery.has_recovered(&self.run, &self.nodes, &self.requests);
        drain.nothing_owed_since_ns = if is_nothing_owed { drain.nothing_owed_since_ns.or(Some(now_ns)) } else { None };
        drain.extend(&self.run, &mut self.checks.recovery, &mut self.obligations);

        let is_cluster_down =
            self.run.task.is_real && self.nemesis.is_idle() && self.nodes.iter().all(|node| node.stage == Stage::Down);
        let waited_ns = drain.elapsed_ns(are_all_answered, &self.run);
        let is_within_bound = waited_ns < bound_ns || (!are_all_answered && now_ns < drain.read_deadline_ns);

        // A replica that has lost data between two reads is flaky, and would pass if the drain stopped as soon as the
        // replies agree. So the drain then takes the whole bound, without extensions, unless it is already in extra
        // time.
        let is_over = if self.obligations.has_read_regressed && self.checks.recovery.extra_time.is_none() {
            !self.run.has_settle_time_left()
        } else {
            drain.nothing_owed_since_ns.is_some_and(|since| now_ns - since >= stable_ns) || !is_within_bound
        };

        // No request would show that a node without clients hangs, so its `ready` command runs from half time on.
        if waited_ns >= bound_ns / 2 {
            self.readiness.poll_ready_commands(&self.run, &self.nodes, &self.scripts, &mut self.out);
        }

        // A daemon that keeps restarting, or a `ready` command that has not passed yet, holds the drain open. With all
        // nodes down, there is nothing to wait for.
        if (is_over && !self.awaits_stable_daemons() && !self.awaits_ready_commands()) || is_cluster_down {
            let nothing_owed = drain.nothing_owed_since_ns.is_some();
            if self.run.makes_demand() && !is_cluster_down {
                self.await_lag_report(Phase::LagBeforeDemand { nothing_owed, is_extra_time: drain.is_extra_time });
            } else {
                self.await_lag_report(Phase::LagAfterDrain { nothing_owed, is_extra_time: drain.is_extra_time });
            }
            return;
        }

        // Nodes that report nothing are read now and then, to see whether they have what they owe.
        if self.checks.recovery.may_send_in_drain(&self.run)
            && !self.obligations.are_met()
            && are_all_answered
            && drain.reads.is_due(now_ns)
        {
            self.with_requests(Requests::send_full_reads);
        }
        self.with_checks(|checks, requests, cx| {
            checks.recovery.retry_owed_requests(now_ns - drain.begun_ns, requests, cx)
        });

        drain.poll_ns = now_ns + if self.run.phases.ends_early { POLL_NS / 4 } else { POLL_NS };
        self.run.phases.current = Phase::Draining(drain);
    }

    /// Whether the drain has to go on: until each restarted daemon has stayed up for a while and all nodes are ready.
    fn awaits_stable_daemons(&mut self) -> bool {
        // A test that failed before any fault points to a broken set-up, which decides the run.
        if self.user_tests.has_failed_before_faults() {
            return false;
        }
        match self.nodes.watch_daemons(&self.run) {
            DaemonWatch::Over => false,
            DaemonWatch::TooEarly => true,
            DaemonWatch::StayedUp { has_time, reason } => {
                // This call also starts the readiness checks that are due.
                let is_ready = self.readiness.are_all_ready(&self.run, &self.nodes, &mut self.out);
                if !is_ready && !has_time {
                    self.run.phases.unready_daemon.get_or_insert(reason);
                }
                !is_ready && has_time
            }
        }
    }

    /// Whether a drain that is otherwise over must go on for a `ready` command.
    fn awaits_ready_commands(&mut self) -> bool {
        // `recovers` (nodes get ready and serve again after the heal) is left out, since `has_recovered` tracks it.
        let mut liveness =
            CHECKERS.iter().filter(|checker| checker.kind == PropertyKind::Liveness && checker.name != "recovers");
        // The conductor does not see the contents of logs, so it assumes the worst about them.
        let is_unobservable = is_settling_unobservable(&self.run, &self.scripts)
            && liveness.any(|checker| judges(self.run.task.header, checker.name));
        let may_owe_liveness = is_unobservable
            || !self.obligations.are_met()
            || !self.checks.recovery.has_recovered(&self.run, &self.nodes, &self.requests);

        // Wait for a node's start-up time plus the time to settle, but only briefly if liveness may be unmet: whatever
        // arrives during the drain counts as in time, so a long wait would hide that violation.
        let timeout_ns =
            if may_owe_liveness { SHORT_WAIT_NS } else { self.run.task.ready_ns() + self.run.task.settle_ns() };
        self.readiness.awaits_readiness(timeout_ns, &self.run, &self.nodes, &self.scripts, &mut self.out)
    }

    /// Repeats the drain if lag explains why obligations are unmet. Otherwise begins the final reads.
    pub(super) fn repeat_or_end_drain(&mut self, lag: Lateness, nothing_owed: bool, was_repeated: bool) {
        // Lag may also explain why a daemon exited during the drain.
        self.nodes.record_lag_if_daemons_exited(lag, &self.run, &mut self.out);

        let lag = if was_repeated { lag.without_host_wait() } else { lag };
        if !nothing_owed && lag.excuses(self.run.task.settle_ns()) && self.grant_extra_time() {
            // Track which data and reads the nodes still owe beyond their time to settle.
            self.checks.recovery.begin_extra_time(&self.run, &self.nodes, &self.requests, &self.obligations);
            self.run.phases.current = Phase::Draining(Drain::begin(self.run.now_ns, true));
            return;
        }

        self.report.lateness = lag;
        self.out.start_measuring_lag();
        self.with_checks(|checks, requests, cx| checks.final_reads.begin(&checks.recovery, requests, cx));
        self.run.phases.current = Phase::Reading(self.run.now_ns + self.run.longest_timeout_ns(), nothing_owed);
    }
}
