//! Runs the drain, between the heal and the final reads. Without it, a slow delivery would look like a lost one.
//!
//! The drain ends once all obligations have stayed met for a short time, or when the time to settle (the bound) is up.
//! The executor then measures the host's lag, because a drain on an overloaded host may have to be repeated.
//!
//! The conductor calls `begin_drain` when the heal ends, and then `poll_drain` at each `poll_ns`.
//!
//! The [`Drain`] lives in `Phase::Draining`. Its polls read `obligations` (deliveries and leaders) and
//! `phases.recovery` (the requests that the system must serve again).

use serde_json::{Value, json};
use temblor_workloads::faults::class_of;
use temblor_workloads::plan::Ask;

use super::final_reads::ReadSchedule;
use super::{POLL_NS, Phase};
use crate::run::conductor::Conductor;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::state::Stage;
use crate::run::recorder::Type;
use crate::run::requests::TIMEOUT_NS;
use crate::run::schedule::ScheduleEntry;

/// How long all obligations must stay met before the drain ends, in ns, if the plan has a time to settle.
const STABLE_NS: u64 = 250_000_000;

/// The state of a drain.
#[derive(Debug)]
pub(in crate::run) struct Drain {
    /// The time from which the time to settle counts, in ns. Progress of the system can move it forward.
    begun_ns: u64,
    /// Whether this drain repeats an earlier one, during which the host was busy.
    is_extra_time: bool,
    /// The time since which nothing is owed, if so.
    nothing_owed_since_ns: Option<u64>,
    /// When to read the nodes that report nothing by themselves.
    reads: ReadSchedule,
    /// The lowest number of unmet obligations so far.
    fewest_unmet: usize,
    /// Until when open reads of logs may outlast the bound because `fewest_unmet` has fallen, in ns.
    read_deadline_ns: u64,
    /// The time of the next call of `poll_drain`, in ns.
    pub(super) poll_ns: u64,
}

impl Drain {
    pub(super) fn begin(now_ns: u64, is_extra_time: bool) -> Self {
        Self {
            begun_ns: now_ns,
            is_extra_time,
            nothing_owed_since_ns: None,
            reads: ReadSchedule::begin(now_ns),
            fewest_unmet: usize::MAX,
            read_deadline_ns: 0,
            poll_ns: now_ns,
        }
    }
}

impl Conductor<'_> {
    /// Records the heal and begins the drain. If the system's `ok` means "delivered", each running node gets a probe:
    /// one more broadcast, which must be delivered everywhere.
    pub(super) fn begin_drain(&mut self) {
        let kind = self.abandon_unfinished_heal();

        // Nodes that only publish owe no deliveries, and readiness checks from before the heal no longer count.
        self.excuse_publishers();
        self.reset_readiness_checks();
        // Without adapters, only the demand sees who leads.
        if self.makes_demand() && self.has_only_tests() {
            self.obligations.waive_leader();
        }
        self.phases.readiness.first_check_ns = None;

        // The nodes that the plan leaves faulty owe nothing either. The heal's history entry names them.
        let mut value = self.stop_awaiting_faulty_nodes();
        self.add_heal_caveats(&mut value);
        self.recorder.nemesis(kind, "heal", &value);
        self.user_tests.note_heal_complete(self.now_ns);

        // The time to settle begins: only lag, counter reads and served requests from now on count.
        self.start_measuring_lag();
        self.obligations.forget_counter_reads();
        self.begin_recovery();
        for node in 0..self.nodes.len() {
            if self.is_probed_at_heal() && self.may_probe(node) {
                self.schedule.push(self.now_ns, ScheduleEntry::Probe(node));
            }
        }
        self.phases.current = Phase::Draining(Drain::begin(self.now_ns, false));
    }

    /// Stops waiting for whatever the heal has not finished in time. Returns the type of the heal's history entry,
    /// which is `ok` only if no fault remains.
    fn abandon_unfinished_heal(&mut self) -> Type {
        // These waits end first, so they don't count as remaining faults.
        self.phases.unready_daemon = self.with_nemesis(Nemesis::give_up_daemons);
        self.give_up_first_start();
        self.with_nemesis(Nemesis::give_up_upgrade_command);
        self.with_nemesis(Nemesis::give_up_write_checks);

        // An unfinished membership change does count, so it is abandoned only afterwards.
        let kind = if self.nemesis.is_idle() { Type::Ok } else { Type::Info };
        self.with_nemesis(Nemesis::give_up_changes);
        kind
    }

    /// Adds to the heal's history entry the facts that limit what the run proves.
    fn add_heal_caveats(&self, value: &mut Value) {
        let unsupported = self.requests.unsupported_types();
        if self.task.is_real && !unsupported.is_empty() {
            value["unsupported"] = json!(unsupported);
        }
        if self.needs_an_effect() && !self.recorder.has_any_fault_hit {
            value["planned_faults"] = json!(self.task.plan.faults.len());
        }
        let held = self.requests.waiting().dropped_held_count;
        if held > 0 {
            value["held_back"] = held.into();
        }
        // The user's own test commands are the only load, so temblor has sent no requests.
        if self.has_only_tests() {
            value["unasked"] = true.into();
        }
    }

    /// Whether the run proves nothing unless some fault has had an effect.
    fn needs_an_effect(&self) -> bool {
        // Maelstrom's tests pass whether or not their partitions hit anything.
        if self.task.plan.maelstrom {
            return false;
        }

        // In the echo and unique-id workloads, nodes send nothing that a network fault could hit.
        let sends_nothing = !self.task.is_real && matches!(self.workload.asks, Ask::Echo | Ask::Generate);
        let mut faults = self.task.plan.faults.iter();
        faults.any(|planned| !sends_nothing || !matches!(class_of(&planned.fault), "partition" | "connection" | "link"))
    }

    /// Ends the drain if nothing has been owed for a while or the bound has passed, or else schedules the next check.
    pub(super) fn poll_drain(&mut self, mut drain: Drain) {
        let now_ns = self.now_ns;
        let bound_ns = self.task.settle_ns();
        let stable_ns = self.required_stable_ns(bound_ns);

        let are_all_answered = self.requests.clients().open_except_watchers().next().is_none();
        // In extra time (a drain that is repeated for a busy host), track how long replicas stay behind.
        self.update_extra_time(are_all_answered);
        // Recovered means that the writes and reads owed after the heal were served, and restarted nodes are ready.
        let is_nothing_owed = are_all_answered && self.obligations.are_met() && self.has_recovered();
        drain.nothing_owed_since_ns = if is_nothing_owed { drain.nothing_owed_since_ns.or(Some(now_ns)) } else { None };
        self.extend_drain(&mut drain, bound_ns);

        let is_cluster_down =
            self.task.is_real && self.nemesis.is_idle() && self.nodes.iter().all(|node| node.stage == Stage::Down);
        let waited_ns = self.drain_elapsed_ns(&drain, are_all_answered);
        let is_within_bound = waited_ns < bound_ns || (!are_all_answered && now_ns < drain.read_deadline_ns);

        // A replica that has lost data between two reads is flaky, and would pass if the drain stopped as soon as the
        // replies agree. So the drain then takes the whole bound, without extensions, unless it is already in extra
        // time.
        let is_over = if self.obligations.has_read_regressed && self.phases.recovery.extra_time.is_none() {
            !self.has_settle_time_left()
        } else {
            drain.nothing_owed_since_ns.is_some_and(|since| now_ns - since >= stable_ns) || !is_within_bound
        };

        // No request would show that a node without clients hangs, so its `ready` command runs from half time on.
        if waited_ns >= bound_ns / 2 {
            self.poll_ready_commands();
        }

        // A daemon that keeps restarting, or a `ready` command that has not passed yet, holds the drain open. With all
        // nodes down, there is nothing to wait for.
        if (is_over && !self.awaits_stable_daemons() && !self.awaits_readiness()) || is_cluster_down {
            let nothing_owed = drain.nothing_owed_since_ns.is_some();
            if self.makes_demand() && !is_cluster_down {
                self.await_lag_report(Phase::LagBeforeDemand { nothing_owed, is_extra_time: drain.is_extra_time });
            } else {
                self.await_lag_report(Phase::LagAfterDrain { nothing_owed, is_extra_time: drain.is_extra_time });
            }
            return;
        }

        // Nodes that report nothing are read now and then, to see whether they have what they owe.
        if self.may_send_in_drain() && !self.obligations.are_met() && are_all_answered && drain.reads.is_due(now_ns) {
            self.send_full_reads();
        }
        self.retry_owed_requests(now_ns - drain.begun_ns);

        drain.poll_ns = now_ns + if self.phases.ends_early { POLL_NS / 4 } else { POLL_NS };
        self.phases.current = Phase::Draining(drain);
    }

    /// How long nothing may be owed before the drain ends. This is the whole bound if settling cannot be observed.
    fn required_stable_ns(&self, bound_ns: u64) -> u64 {
        // Some runs are set to end as soon as nothing is owed.
        if self.phases.ends_early {
            return 0;
        }
        // No reply shows when the system has settled, as when its deliveries are only in its log files.
        if self.is_settling_unobservable() || self.makes_demand() {
            return bound_ns;
        }
        // The user's tests are the only load, and no final test depends on the whole time having passed.
        if self.has_only_tests() && !self.awaits_settling() {
            return STABLE_NS.min(bound_ns);
        }

        // Some workloads, such as queues, also hide when the nodes of a real system agree. So does a counter, until
        // every node has returned exactly the sum of the acknowledged adds (`is_counter_exact`, always true without a
        // counter).
        let hides_settling = self.workload.settles_unseen && !self.tracks_log_polls();
        if self.task.is_real && (hides_settling || !self.obligations.is_counter_exact()) {
            return bound_ns;
        }

        // `settle_us` is the time that the plan gives nodes to agree. A counter that does not show exactly the sum of
        // the acknowledged adds may still change, and gets all of that time.
        let default_ns = bound_ns / 10 + 50_000_000;
        match self.task.plan.settle_us {
            // The plan asks for only a short wait, rather than a tenth of the bound.
            None if self.task.plan.surroundings.short_drain => STABLE_NS.min(default_ns),
            None => default_ns,
            Some(_) if self.obligations.is_counter_exact() => STABLE_NS.min(bound_ns),
            Some(_) => bound_ns,
        }
    }

    /// Gives the system more time after an unexpected message, a write of the recovery check, or progress of the polls.
    fn extend_drain(&mut self, drain: &mut Drain, bound_ns: u64) {
        // The other nodes get their whole time for a message that nobody had to expect.
        if self.obligations.take_unexpected_delivery() {
            self.phases.restart_settling(self.now_ns);
        }
        // `settle_restart_ns` is the time of the latest progress: the restart above, a served write, or a smaller
        // backlog.
        drain.begun_ns = drain.begun_ns.max(self.phases.recovery.settle_restart_ns);

        // Long logs take time to read, so each step of progress gives the open reads another bound. That does not help
        // a slow replica, whose reads return without the data. Once all is read, the bound restarts for the next write.
        if self.task.is_real && self.tracks_log_polls() && self.obligations.unmet() < drain.fewest_unmet {
            drain.read_deadline_ns = self.now_ns + bound_ns;
            drain.fewest_unmet = self.obligations.unmet();
            if drain.fewest_unmet == 0 {
                drain.begun_ns = self.now_ns;
            }
        }
    }

    /// The time that counts against the bound so far. `are_all_answered` means that no request is open.
    fn drain_elapsed_ns(&self, drain: &Drain, are_all_answered: bool) -> u64 {
        // Nothing shows when a daemon that was restarted without its node is ready. It gets a node's start-up time,
        // until `daemons_ready_ns`, before the bound counts.
        let elapsed_ns = self.now_ns.saturating_sub(drain.begun_ns.max(self.phases.daemons_ready_ns));
        if are_all_answered {
            return elapsed_ns;
        }

        // An open request may have a longer timeout than the default, and gets the difference on top.
        elapsed_ns.saturating_sub(self.longest_timeout_ns() - TIMEOUT_NS)
    }
}
