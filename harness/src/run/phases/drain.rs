//! The drain, between the heal and the final reads. Without it, a slow delivery would look like a lost one.
//!
//! This file decides how long it lasts, and what the heal's entry in the history says about the run. The [`Drain`]
//! lives in `Phase::Draining`.

use serde_json::{Value, json};
use temblor_workloads::faults::class_of;
use temblor_workloads::plan::Ask;

use super::final_reads::ReadSchedule;
use super::obligations::Obligations;
use super::recovery::Recovery;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::requests::{Requests, TIMEOUT_NS};
use crate::run::scripts::Scripts;
use crate::run::state::Run;
use crate::run::user_tests::UserTests;
use crate::store::event_logs::judges;

/// How long all obligations must stay met before the drain ends, in ns, if the plan has a time to settle.
const STABLE_NS: u64 = 250_000_000;

/// The state of a drain.
#[derive(Debug)]
pub(in crate::run) struct Drain {
    /// The time from which the time to settle counts, in ns. Progress of the system can move it forward.
    pub begun_ns: u64,
    /// Whether this drain repeats an earlier one, during which the host was busy.
    pub is_extra_time: bool,
    /// The time since which nothing is owed, if so.
    pub nothing_owed_since_ns: Option<u64>,
    /// When to read the nodes that report nothing by themselves.
    pub reads: ReadSchedule,
    /// The lowest number of unmet obligations so far.
    fewest_unmet: usize,
    /// Until when open reads of logs may outlast the bound because `fewest_unmet` has fallen, in ns.
    pub read_deadline_ns: u64,
    /// The time of the next call of `poll_drain`, in ns.
    pub poll_ns: u64,
}

/// What the drain and the final reads have shown.
#[derive(Debug)]
pub(in crate::run) struct DrainResult {
    /// Whether nothing is owed.
    pub nothing_owed: bool,
    /// The type of the `drained` line.
    pub kind: Type,
    /// The value of the `drained` line so far.
    pub value: Value,
}

impl Drain {
    pub(crate) fn begin(now_ns: u64, is_extra_time: bool) -> Self {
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

    /// Gives the system more time after an unexpected message, a write of the recovery check, or progress of the polls.
    pub(crate) fn extend(&mut self, run: &Run<'_>, recovery: &mut Recovery, obligations: &mut Obligations) {
        // The other nodes get their whole time for a message that nobody had to expect.
        if obligations.take_unexpected_delivery() {
            recovery.settle_restart_ns = run.now_ns;
        }
        // `settle_restart_ns` is the time of the latest progress: the restart above, a served write, or a smaller
        // backlog.
        self.begun_ns = self.begun_ns.max(recovery.settle_restart_ns);

        // Long logs take time to read, so each step of progress gives the open reads another bound. That does not help
        // a slow replica, whose reads return without the data. Once all is read, the bound restarts for the next write.
        if run.task.is_real && run.tracks_log_polls() && obligations.unmet() < self.fewest_unmet {
            self.read_deadline_ns = run.now_ns + run.task.settle_ns();
            self.fewest_unmet = obligations.unmet();
            if self.fewest_unmet == 0 {
                self.begun_ns = run.now_ns;
            }
        }
    }

    /// The time that counts against the bound so far. `are_all_answered` means that no request is open.
    pub(crate) fn elapsed_ns(&self, are_all_answered: bool, run: &Run<'_>) -> u64 {
        // Nothing shows when a daemon that was restarted without its node is ready. It gets a node's start-up time,
        // until `daemons_ready_ns`, before the bound counts.
        let elapsed_ns = run.now_ns.saturating_sub(self.begun_ns.max(run.phases.daemons_ready_ns));
        if are_all_answered {
            return elapsed_ns;
        }

        // An open request may have a longer timeout than the default, and gets the difference on top.
        elapsed_ns.saturating_sub(run.longest_timeout_ns() - TIMEOUT_NS)
    }
}

/// How long nothing may be owed before the drain ends. This is the whole bound if settling cannot be observed.
pub(in crate::run) fn required_stable_ns(
    run: &Run<'_>,
    scripts: &Scripts,
    user_tests: &UserTests,
    obligations: &Obligations,
) -> u64 {
    let bound_ns = run.task.settle_ns();

    // Some runs are set to end as soon as nothing is owed.
    if run.phases.ends_early {
        return 0;
    }
    // No reply shows when the system has settled, as when its deliveries are only in its log files.
    if is_settling_unobservable(run, scripts) || run.makes_demand() {
        return bound_ns;
    }
    // The user's tests are the only load, and no final test depends on the whole time having passed.
    if run.has_only_tests() && !user_tests.awaits_settling(run) {
        return STABLE_NS.min(bound_ns);
    }

    // Some workloads, such as queues, also hide when the nodes of a real system agree. So does a counter, until
    // every node has returned exactly the sum of the acknowledged adds (`is_counter_exact`, always true without a
    // counter).
    let hides_settling = run.workload.settles_unseen && !run.tracks_log_polls();
    if run.task.is_real && (hides_settling || !obligations.is_counter_exact()) {
        return bound_ns;
    }

    // `settle_us` is the time that the plan gives nodes to agree. A counter that does not show exactly the sum of
    // the acknowledged adds may still change, and gets all of that time.
    let default_ns = bound_ns / 10 + 50_000_000;
    match run.task.plan.settle_us {
        // The plan asks for only a short wait, rather than a tenth of the bound.
        None if run.task.plan.surroundings.short_drain => STABLE_NS.min(default_ns),
        None => default_ns,
        Some(_) if obligations.is_counter_exact() => STABLE_NS.min(bound_ns),
        Some(_) => bound_ns,
    }
}

/// Whether only the passing of time shows that messages have arrived, or that nodes agree on one leader.
pub(in crate::run) fn is_settling_unobservable(run: &Run<'_>, scripts: &Scripts) -> bool {
    let is_unobservable = run.layout.has_event_logs
        || scripts.has_messages()
        || ["one-leader-in-the-end", "one-leader-at-a-time", "all-follow-the-leader"]
            .iter()
            .any(|property| judges(run.task.header, property));
    is_unobservable && !run.phases.is_interrupted
}

/// Adds to the heal's history entry the facts that limit what the run proves.
pub(in crate::run) fn add_heal_caveats(value: &mut Value, run: &Run<'_>, requests: &Requests, out: &Outputs) {
    let unsupported = requests.unsupported_types();
    if run.task.is_real && !unsupported.is_empty() {
        value["unsupported"] = json!(unsupported);
    }
    if needs_an_effect(run) && !out.recorder.has_any_fault_hit {
        value["planned_faults"] = json!(run.task.plan.faults.len());
    }
    let held = requests.waiting().dropped_held_count;
    if held > 0 {
        value["held_back"] = held.into();
    }
    // The user's own test commands are the only load, so temblor has sent no requests.
    if run.has_only_tests() {
        value["unasked"] = true.into();
    }
}

/// Whether the run proves nothing unless some fault has had an effect.
fn needs_an_effect(run: &Run<'_>) -> bool {
    // Maelstrom's tests pass whether or not their partitions hit anything.
    if run.task.plan.maelstrom {
        return false;
    }

    // In the echo and unique-id workloads, nodes send nothing that a network fault could hit.
    let sends_nothing = !run.task.is_real && matches!(run.workload.asks, Ask::Echo | Ask::Generate);
    let mut faults = run.task.plan.faults.iter();
    faults.any(|planned| !sends_nothing || !matches!(class_of(&planned.fault), "partition" | "connection" | "link"))
}
