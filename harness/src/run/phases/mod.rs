//! The phases of a run, and the transitions between them. Each phase ends on a condition, and has a time limit.
//!
//! 1. Start: the nodes get ready.
//! 2. Main phase: the plan's operations and faults happen, scene by scene.
//! 3. Heal: all faults end, and nodes are restarted.
//! 4. Drain: the system gets time to meet its obligations. If its events come from logs, the demand follows.
//! 5. Final reads, final writes, the user's final tests, and a comparison of the replicas.
//!
//! A missed time limit proves nothing if the host was too busy. So a timed phase has the executor measure the lag,
//! which is the time spent waiting for a CPU. At its end it waits for the result, a [`Lateness`], in a `LagAfter*`
//! phase. Enough lag earns extra time.
//!
//! After `begin_run`, the executor triggers `advance_phase` whenever the time of `look_ns` has come, and
//! `handle_lag_report` with each result. Both work on `phases.current`. `must_recover()` means that the system
//! has to serve again within the time to settle, as every real system does.

pub(crate) mod awaited;
pub(super) mod closing;
mod conditions;
mod demand;
mod drain;
mod episode_keys;
mod extension;
mod extra_time;
mod faulty_nodes;
mod final_reads;
mod final_writes;
mod first_start;
mod heal;
mod lag;
pub(super) mod obligations;
mod readiness;
mod recovery;
mod replicas;
mod scenes;
mod sets;
pub(super) mod setup;
mod start;
pub(super) mod state;

use serde_json::json;

use self::closing::DrainResult;
use self::demand::Demand;
use self::drain::Drain;
use self::scenes::SceneWait;
use super::commands::Command;
use super::conductor::Conductor;
use super::lateness::Lateness;
use super::nemesis::Nemesis;
use super::nodes::state::Stage;
use super::recorder::Type;
use super::requests::TIMEOUT_NS;
use super::schedule::Schedule;

/// The longest time for reading a node, in ns: that of any request.
pub(super) const READ_TIMEOUT_NS: u64 = TIMEOUT_NS;
/// How many times a run may restart a time limit because the host was too busy.
pub(super) const EXTRA_TIMES_MAX: u32 = 4;
/// The interval at which a phase polls its condition, in ns.
const POLL_NS: u64 = 10_000_000;

/// The state of a run.
#[derive(Debug)]
pub(super) enum Phase {
    /// The nodes are starting, with this deadline, in ns.
    Starting(u64),
    /// The start has timed out. Awaits the lag report.
    LagAfterStart,
    /// The tests before the faults are running.
    Preparing {
        /// The time of the next check, in ns.
        poll_ns: u64,
        /// When the nodes were ready, in ns.
        since_ns: u64,
    },
    /// The main phase. Holds the time at which it or its current scene ends, in ns.
    Main(u64),
    /// The main phase waits for the system before a scene.
    Waiting(SceneWait),
    /// All faults are being healed, and nodes restarted.
    Healing {
        /// The deadline, in ns.
        until_ns: u64,
        /// Whether the nodes have got extra time, because the host was busy.
        is_extra_time: bool,
    },
    /// A restarted node did not get ready during the heal. Awaits the lag report.
    LagAfterHeal {
        /// Whether the heal had already been extended because the host was busy.
        is_extra_time: bool,
    },
    /// The drain.
    Draining(Drain),
    /// A demand is next. Awaits the lag report, and holds what the drain has shown, as `LagAfterDrain` does.
    LagBeforeDemand { nothing_owed: bool, is_extra_time: bool },
    /// The demand, at the end of a drain.
    Demanding(Demand),
    /// The demand is over. Awaits the lag report.
    LagAfterDemand(Demand),
    /// The drain is over. Awaits the lag report.
    LagAfterDrain {
        /// Whether nothing is owed.
        nothing_owed: bool,
        /// Whether the drain repeated an earlier one, during which the host was busy.
        is_extra_time: bool,
    },
    /// The nodes are being read, with this deadline, in ns. Also holds the result of the drain: whether nothing is
    /// owed.
    Reading(u64, bool),
    /// The final reads are over. Awaits the lag report, and holds whether the drain ended with nothing owed.
    LagAfterReads(bool),
    /// Keys are being written again. Holds the time of the next check, in ns.
    FinalWrites(u64, DrainResult),
    /// The final writes are over. Awaits the lag report.
    LagAfterWrites(DrainResult),
    /// The tests of the main phase are ending, or those after the heal are running.
    FinalTests {
        /// The time of the next check, in ns.
        poll_ns: u64,
        /// When the tests after the heal began, in ns.
        since_ns: Option<u64>,
        /// What the drain has shown.
        drain_result: DrainResult,
    },
    /// The final tests, which began at this time in ns, are over. Awaits the lag report.
    LagAfterTests(u64, DrainResult),
    /// The replicas are being compared. Holds the time of the next check, in ns, and at the end of the run what the
    /// drain has shown.
    Comparing(u64, Option<DrainResult>),
    /// The replicas have not agreed in time. Awaits the lag report.
    LagAfterComparison(Option<DrainResult>),
    /// The run is over.
    Over,
}

impl Phase {
    /// Whether the workload has ended. A later request would be abandoned, or change the copies that are being
    /// compared.
    pub(super) fn is_after_workload(&self) -> bool {
        matches!(
            self,
            Self::LagAfterWrites(_)
                | Self::FinalTests { .. }
                | Self::LagAfterTests(..)
                | Self::Comparing(_, Some(_))
                | Self::LagAfterComparison(Some(_))
        )
    }
}

impl Conductor<'_> {
    /// Begins the run by starting the first nodes. Spares and nodes that serve no clients owe nothing at first.
    pub(super) fn begin_run(&mut self) {
        self.exempt_non_serving_nodes();
        self.mark_suite_nodes_serverless();
        if self.task.plan.surroundings.from_first_start && self.task.is_real {
            self.begin_with_faults()
        } else {
            // The usual case: enter `Phase::Starting`, in which the nodes get their time to start before any fault.
            self.prolong_start()
        }
        self.start_measuring_lag();
    }

    /// Whether the run is over.
    pub fn is_over(&self) -> bool {
        matches!(self.phases.current, Phase::Over)
    }

    /// When the current phase must next be polled, in ns. Entries and events until then come first.
    pub fn look_ns(&self) -> u64 {
        let (is_condition_met, until_ns) = match &self.phases.current {
            Phase::Main(until_ns) => return *until_ns,
            Phase::Waiting(wait) => return wait.poll_ns,
            Phase::Draining(drain) => return drain.poll_ns,
            Phase::Demanding(demand) => return demand.poll_ns,
            Phase::FinalWrites(poll_ns, _)
            | Phase::Comparing(poll_ns, _)
            | Phase::Preparing { poll_ns, .. }
            | Phase::FinalTests { poll_ns, .. } => {
                return *poll_ns;
            }
            Phase::Starting(until_ns) => {
                (!self.is_setting_up() && self.nodes.iter().all(|node| !node.awaits_init_reply()), *until_ns)
            }
            Phase::Healing { until_ns, .. } => {
                (self.nemesis.is_idle() && !self.awaits_first_start() && !self.awaits_returned_node(), *until_ns)
            }

            // Logs that are being read again, and the pause before a refused read is retried, hold the phase open.
            Phase::Reading(until_ns, _) if !self.phases.final_reads.rereading_nodes.is_empty() => return *until_ns,
            Phase::Reading(until_ns, _) if self.phases.final_reads.repeat_ns.is_some() => return *until_ns,
            // This system may still owe a write, so wait for all open requests, not only for reads.
            Phase::Reading(until_ns, _) if self.must_recover() => {
                (self.requests.clients().unanswered(None).is_empty(), *until_ns)
            }
            Phase::Reading(until_ns, _) => (!self.requests.clients().has_open_read(), *until_ns),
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
        let is_nothing_due = self.schedule.next_ns().is_none_or(|next_ns| next_ns > self.now_ns);
        if is_condition_met && is_nothing_due { self.now_ns.min(until_ns) } else { until_ns }
    }

    /// Continues with the next phase if this one is over. Returns whether anything has changed.
    pub(super) fn advance_phase(&mut self, now_ns: u64) -> bool {
        if now_ns < self.look_ns() {
            return false;
        }
        self.set_time(now_ns);

        // `Over` is only a placeholder here: every arm sets the next phase.
        match std::mem::replace(&mut self.phases.current, Phase::Over) {
            Phase::Starting(_) => self.end_start(),
            Phase::Preparing { since_ns, .. } => self.poll_preparation(since_ns),
            Phase::FinalTests { since_ns, drain_result, .. } => self.poll_final_tests(drain_result, since_ns),
            Phase::Comparing(_, drain_result) => self.poll_replicas(drain_result),
            // The plan has ended, and the comparison of the replicas before the heal is still under way.
            Phase::Main(_) if self.is_comparing_before_heal() => self.compare_and_heal(),
            Phase::Main(_) => match self.next_scene() {
                Some(wait) => self.poll_scene(wait),
                None => self.end_main_phase(),
            },
            Phase::Waiting(wait) => self.poll_scene(wait),
            Phase::Healing { is_extra_time, .. } if self.awaits_restart() => {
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
            Phase::Reading(_, nothing_owed) if self.read_next_finals() || self.repeat_refused_reads() => {
                let until_ns = self.phases.final_reads.repeat_ns.unwrap_or(self.now_ns + self.longest_timeout_ns());
                self.phases.current = Phase::Reading(until_ns, nothing_owed);
            }
            Phase::Reading(_, nothing_owed) => {
                self.await_lag_report(Phase::LagAfterReads(nothing_owed));
            }

            // Nodes that were left out of the heal return before the writes, which could repair their copies.
            Phase::FinalWrites(_, drain_result) if self.will_faulty_nodes_return() && self.are_final_writes_idle() => {
                self.bring_back_faulty_nodes(drain_result)
            }
            // `poll_final_writes` sends the requests that are due, and returns whether the writes are over.
            Phase::FinalWrites(_, drain_result) if self.poll_final_writes() => {
                self.await_lag_report(Phase::LagAfterWrites(drain_result));
            }
            Phase::FinalWrites(_, drain_result) => {
                self.phases.current = Phase::FinalWrites(self.now_ns + POLL_NS, drain_result)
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
            | Phase::Over) => self.phases.current = phase,
        }
        true
    }

    /// Handles the end of the plan. Extends the main phase for a test that requests its own faults, for a load test
    /// that outlasts the plan, or to repeat faults without an effect (each call returns whether it did). Else heals.
    fn end_main_phase(&mut self) {
        if self.extend_for_scripted_tests() {
            return;
        }

        // Each extension leads back here, but the plan is dropped only before the first one.
        if !self.phases.extension.has_begun() {
            self.drop_rest_of_plan();
        }
        if !self.cover_long_test() && !self.repeat_ineffective_faults() {
            self.compare_and_heal();
        }
    }

    /// Drops the entries of the plan that have not begun, except for version changes, and notes how many there were.
    fn drop_rest_of_plan(&mut self) {
        // Entries that wait for a trigger go back to the schedule first, so that they are counted.
        self.cancel_trigger_waits();
        self.with_nemesis(Nemesis::keep_version_changes);
        let mut notes = self.schedule.drop_plan();
        notes.extend(self.drop_queued_operations());

        // A plan that was cut short already has a note that says so.
        if !self.phases.scenes.is_cut_short {
            self.report.notes.extend(notes);
        }
    }

    /// Whether the heal must wait for a first start that faults have delayed. It need not if a scene has already waited
    /// in vain, or if a node is down in a closed-loop plan (back-to-back operations, immediate restarts).
    fn awaits_first_start(&self) -> bool {
        let is_node_down =
            self.task.plan.surroundings.closed_loop && self.nodes.iter().any(|node| node.stage == Stage::Down);
        self.phases.is_in_first_start() && !self.phases.scenes.is_cut_short && !is_node_down
    }

    /// Handles an interrupt. The first one heals the run, so that the history can be judged; the next one ends it at
    /// once.
    pub(super) fn handle_interrupt(&mut self, reason: &str) {
        self.phases.is_interrupted = true;
        // Record what the run was waiting for.
        self.coverage.awaited = Some(self.awaited());

        // Nothing more of the plan may begin.
        self.cancel_trigger_waits();
        self.schedule.drop_plan();
        self.requests.clear_queue();

        self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        self.report.notes.push(format!("interrupted by {reason}; checking the history so far"));
        match self.phases.current {
            // The workload has not begun, so there is nothing to wait for. `drained` ends the history for the checker.
            Phase::Starting(_)
            | Phase::LagAfterStart
            | Phase::Preparing { .. }
            | Phase::Comparing(_, None)
            | Phase::LagAfterComparison(None)
                if self.task.is_real =>
            {
                self.recorder.nemesis(Type::Ok, "drained", &json!({}));
                self.phases.current = Phase::Over;
            }
            Phase::Starting(_) | Phase::LagAfterStart | Phase::Main(_) | Phase::Waiting(_) => self.begin_heal(),
            _ => self.end_at_once(),
        }
    }

    /// Ends the run for a reason that is not the system's fault.
    pub(super) fn end_by_harness(&mut self, reason: &str) {
        self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason, "harness": true }));
        self.end_at_once();
    }

    /// Ends the run at once.
    pub(super) fn end_at_once(&mut self) {
        self.phases.current = Phase::Over;
        self.report.aborted = true;
    }

    /// Handles the executor's lag report, which is either a periodic sample or ends a `LagAfter*` phase.
    pub(super) fn handle_lag_report(&mut self, lag: Lateness) {
        if self.record_lag_sample(lag) {
            return;
        }

        match self.phases.current {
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
                    self.phases.current = Phase::Draining(Drain::begin(self.now_ns, true));
                    return;
                }
                // Go on to the final writes or tests. The lag of the host's other processes no longer counts.
                self.end_final_reads(is_still_met, lag.without_host_wait());
            }
            _ => self.end_final_check(lag),
        }
    }

    /// Repeats the drain if lag explains why obligations are unmet. Otherwise begins the final reads.
    fn repeat_or_end_drain(&mut self, lag: Lateness, nothing_owed: bool, was_repeated: bool) {
        // Lag may also explain why a daemon exited during the drain.
        self.record_lag_if_daemons_exited(lag);

        let lag = if was_repeated { lag.without_host_wait() } else { lag };
        if !nothing_owed && lag.excuses(self.task.settle_ns()) && self.grant_extra_time() {
            // Track which data and reads the nodes still owe beyond their time to settle.
            self.begin_extra_time();
            self.phases.current = Phase::Draining(Drain::begin(self.now_ns, true));
            return;
        }

        self.report.lateness = lag;
        self.start_measuring_lag();
        self.send_final_reads();
        self.phases.current = Phase::Reading(self.now_ns + self.longest_timeout_ns(), nothing_owed);
    }

    /// Moves on from the final writes, the final tests or a comparison. Lag matters only if they ran out of time.
    fn end_final_check(&mut self, lag: Lateness) {
        match std::mem::replace(&mut self.phases.current, Phase::Over) {
            Phase::LagAfterWrites(drain_result) => {
                if self.phases.final_writes.has_given_up {
                    self.record_lag_if_excusing(lag, self.phases.final_writes.begun_ns, self.task.settle_ns());
                }
                self.conclude_run(drain_result);
            }
            Phase::LagAfterTests(since_ns, drain_result) => {
                if let Some(limit_us) = self.user_tests.missed_limit_us() {
                    self.record_lag_if_excusing(lag, since_ns, limit_us * 1_000);
                }
                self.compare_at_end(drain_result);
            }
            Phase::LagAfterComparison(drain_result) => self.extend_or_end_comparison(drain_result, lag),
            other => self.phases.current = other,
        }
    }

    /// Grants extra time for a busy host, and measures the lag anew. Returns false if the run has used it all up.
    pub(super) fn grant_extra_time(&mut self) -> bool {
        let has_extra_time = self.phases.extra_times_left > 0;
        if has_extra_time {
            self.phases.extra_times_left -= 1;
            self.start_measuring_lag();
        }
        has_extra_time
    }

    /// Schedules the plan, and starts its clock, the lag samples and the background load. Served disks are flushed
    /// first, so that no power failure loses the cluster's set-up.
    pub(super) fn begin_main_phase(&mut self) {
        self.report.main_phase_ns = self.now_ns;
        self.schedule = Schedule::new(self.task.plan, self.now_ns);
        self.flush_disks();

        // The executor must report the frames that entries of the plan wait for.
        let anchors: Vec<_> = self.schedule.frame_anchors().cloned().collect();
        if !anchors.is_empty() {
            self.outbox.push(Command::WatchFrames(anchors));
        }

        self.begin_lag_samples();
        // Enter `Phase::Main`, from time 0 of the plan until its first scene or its end.
        self.play_from(0);
        self.advance_background();
    }

    /// Whether this is the time in which faults come and go.
    pub(super) fn is_in_main_phase(&self) -> bool {
        matches!(self.phases.current, Phase::Main(_) | Phase::Waiting(_)) && !self.phases.has_heal_begun
    }
}
