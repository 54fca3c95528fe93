//! Checks that a system whose events come from logs works again after `settle`.
//!
//! The demand follows the drain. It lasts until the logs show all that the promises require, including a fresh message,
//! or until what is missing has had another `settle`. The conductor does not see those events, so it asks the executor.
//!
//! During the main phase, the conductor only records the fault-free periods that are longer than `settle`.
//!
//! The [`Demand`] lives in `Phase::Demanding`. After `begin_demand`, each poll calls `request_preview`, which has the
//! executor judge the history so far. The result arrives at `handle_owed`, and `end_demand` follows the last one.

use serde_json::json;
use temblor_checkers::logs::{DEMAND, FAULT_FREE, Owed};
use temblor_checkers::messaging::Subscriptions;
use temblor_checkers::options::FifoGaps;
use temblor_workloads::plan::Ask;

use super::Phase;
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::lateness::Lateness;
use crate::run::nodes::state::Stage;
use crate::run::recorder::Type;
use crate::store::event_logs::judges;

/// The shortest pause between two previews, in ns.
const PAUSE_MIN_NS: u64 = 50_000_000;
/// The pause is at least so many times as long as a preview takes, so that previews leave the cores to the system.
const PAUSE_FACTOR: u64 = 10;

/// The state of a demand.
#[derive(Clone, Copy, Debug)]
pub(in crate::run) struct Demand {
    /// When the demand began, in ns.
    begun_ns: u64,
    /// When the latest preview was requested, in ns.
    preview_requested_ns: u64,
    /// When the next preview is due, in ns.
    pub(super) poll_ns: u64,
    /// Whether the drain's obligations were met and, once the demand is over, its own.
    nothing_owed: bool,
    /// Whether the drain repeated an earlier one.
    is_extra_time: bool,
    /// The lag during the drain before the demand.
    drain_lag: Lateness,
}

impl Conductor<'_> {
    /// Whether the drain ends with a demand.
    pub(super) fn makes_demand(&self) -> bool {
        (self.demands_deliveries() || self.demands_leaders()) && !self.phases.is_interrupted && !self.phases.ends_early
    }

    /// Whether the promises require deliveries, and those are read from logs.
    pub(super) fn demands_deliveries(&self) -> bool {
        let header = self.task.header;
        let subscribes_from_now = self.guarantees.messaging.subscriptions == Subscriptions::FromNow;
        let forbids_gaps = header.fifo_gaps.unwrap_or_default() == FifoGaps::Forbidden;
        self.logs_event("deliver")
            && (["validity", "agreement", "uniform-agreement"].iter().any(|property| judges(header, property))
                || subscribes_from_now && forbids_gaps && judges(header, "fifo-order"))
    }

    /// Whether the promises require a leader, and only the logs can show who leads.
    pub(super) fn demands_leaders(&self) -> bool {
        self.logs_event("leader")
            && (self.layout.has_event_logs || self.has_only_tests())
            && ["eventual-leadership", "one-leader-in-the-end", "all-follow-the-leader"]
                .iter()
                .any(|property| judges(self.task.header, property))
    }

    /// Whether the description has a log pattern for this kind of event, such as `deliver`.
    fn logs_event(&self, key: &str) -> bool {
        self.guarantees.watches_logs && self.guarantees.logs.contains_key(key)
    }

    /// Begins the demand after a drain, and publishes fresh messages: by probes through the adapters, and by the
    /// daemons' `probe` commands.
    pub(super) fn begin_demand(&mut self, nothing_owed: bool, is_extra_time: bool, lag: Lateness) {
        // The waits of the host's other processes count only if nodes may have been restarting, since start-up scripts
        // exit before they can be measured.
        let drain_lag = if self.has_restarting_faults() { lag } else { lag.without_host_wait() };
        self.start_measuring_lag();
        self.recorder.nemesis(Type::Info, DEMAND, &json!({}));
        if self.demands_deliveries() {
            let nodes = Vec::from_iter((0..self.nodes.len()).filter(|node| self.cluster().is_reachable_member(*node)));
            // A further message could repair a loss that the final reads have to show.
            if self.workload.asks == Ask::Broadcast && !self.checks_full_reads() {
                self.phases.probe_rounds += 1;
                for &node in &nodes {
                    if self.may_probe(node) {
                        self.send_probe(node);
                    }
                }
            }
            self.outbox.push(Command::Probe(nodes));
        }

        let now_ns = self.now_ns;
        self.phases.current = Phase::Demanding(Demand {
            begun_ns: now_ns,
            preview_requested_ns: now_ns,
            poll_ns: now_ns,
            nothing_owed,
            is_extra_time,
            drain_lag,
        });
    }

    /// Asks the executor what is still owed. `handle_owed` gets its answer.
    pub(super) fn request_preview(&mut self, demand: Demand) {
        self.outbox.push(Command::JudgePreview);
        self.phases.current =
            Phase::Demanding(Demand { preview_requested_ns: self.now_ns, poll_ns: u64::MAX, ..demand });
    }

    /// Handles the result of a preview: ends the demand, or schedules the next preview. `owed` is `None` if the history
    /// could not be judged; the demand then lasts for the time to settle.
    pub(in crate::run) fn handle_owed(&mut self, owed: Option<Owed>) {
        let settle_ns = self.task.settle_ns();
        let are_all_answered = self.requests.clients().open_except_watchers().next().is_none();
        let Phase::Demanding(demand) = &mut self.phases.current else { return };

        // Find the time until which the missing events, or the open requests, may still arrive.
        let mut until_ns = owed.map_or(0, |owed| owed.until_ns);
        if owed.is_none() || !are_all_answered {
            until_ns = until_ns.max(demand.begun_ns + settle_ns);
        }
        // Nothing shows when a daemon that was restarted without its node is ready, so it gets a node's start-up time.
        if owed.is_some_and(|owed| owed.lacks_leader) {
            until_ns = until_ns.max(self.phases.daemons_ready_ns + settle_ns);
        }

        // A preview that was requested before that time can't be the last, because lines may have been logged since.
        if demand.preview_requested_ns < until_ns {
            let pause_ns = PAUSE_MIN_NS.max(PAUSE_FACTOR * (self.now_ns - demand.preview_requested_ns));
            demand.poll_ns = until_ns.min(self.now_ns + pause_ns);
            return;
        }

        let is_demand_met = owed.is_some_and(|owed| !owed.lacks_delivery && !owed.lacks_leader);
        let next = Phase::LagAfterDemand(Demand { nothing_owed: demand.nothing_owed && is_demand_met, ..*demand });
        self.recorder.nemesis(Type::Info, DEMAND, &json!({ "ended": true, "met": is_demand_met }));
        self.await_lag_report(next);
    }

    /// Goes on as after any drain. The drain and the demand each give the system its time to settle, so their lags
    /// don't add up.
    pub(super) fn end_demand(&mut self, demand: Demand, lag: Lateness) {
        let worst_lag = demand.drain_lag.max(lag.without_host_wait());
        self.repeat_or_end_drain(worst_lag, demand.nothing_owed, demand.is_extra_time);
    }

    /// Tracks the current fault-free period, and records it once it has ended, if it was longer than the time to
    /// settle.
    pub(in crate::run) fn track_fault_free_period(&mut self) {
        if !self.guarantees.watches_logs {
            return;
        }
        let is_fault_free = self.is_in_main_phase()
            && self.nemesis.is_idle()
            && !self.phases.is_in_first_start()
            && self.nodes.iter().all(|node| node.stage == Stage::Ready && node.impaired_by.is_none());
        if is_fault_free {
            self.phases.fault_free_since_ns.get_or_insert(self.now_ns);
            return;
        }

        let Some(since_ns) = self.phases.fault_free_since_ns.take() else { return };
        let during_us = (self.now_ns - since_ns) / 1_000;
        let is_judged = self.demands_deliveries() || self.demands_leaders();
        if during_us > self.task.bound_ms * 1_000 && is_judged && !self.is_over() {
            self.recorder.nemesis(Type::Info, FAULT_FREE, &json!({ "during_us": during_us }));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use temblor_checkers::logs::Owed;
    use temblor_workloads::plan::Plan;

    use crate::run::commands::Command;
    use crate::run::conductor::{Conductor, Task};
    use crate::run::inputs::Input;
    use crate::run::lateness::Lateness;
    use crate::run::phases::Phase;
    use crate::run::recorder::Recorder;

    const MS: u64 = 1_000_000;

    /// How many demands a run makes that lacks a delivery for good, with a second to settle. Its first drain and
    /// its first demand have these lags.
    fn demands(of_drain: Lateness, of_demand: Lateness) -> usize {
        let plan = Plan::parse(r#"{"format":1,"algorithm":"own","seed":7,"nodes":["n1"],"length_us":1000}"#).unwrap();
        let header = json!({ "format": 1, "system": "own", "nodes": ["n1"], "crashes": "stop", "faulty_max": 0,
                             "ok": "taken", "promises": { "validity": "always" } });
        let header = serde_json::from_value(header).unwrap();
        let task = Task { plan: &plan, header: &header, bound_ms: 1_000, init_timeout_us: 1_000_000, is_real: false };
        let mut conductor = Conductor::new(task, Recorder::begin(None, 0, &header).unwrap());
        conductor.guarantees.watches_logs = true;
        conductor.guarantees.logs.insert("deliver".to_owned(), vec!["n1".to_owned()]);
        conductor.apply(0, Input::Begin);
        conductor.apply(0, Input::Started(0));
        conductor.apply(0, Input::Ready { node: 0, reports_syncs: false });

        let mut owed = Owed::default();
        owed.lacks_delivery = true;
        let mut demands = 0;
        for now_ns in (0..2_000).map(|step| step * 10 * MS) {
            while conductor.wake(now_ns) || conductor.look(now_ns) {}
            let mut commands = conductor.commands();
            while let Some(command) = commands.pop() {
                if matches!(command, Command::JudgePreview) {
                    demands += 1;
                    conductor.apply(now_ns, Input::Owed(Some(owed)));
                } else if matches!(command, Command::MeasureLag) {
                    let lag = match conductor.phases.current {
                        Phase::LagBeforeDemand { is_extra_time: false, .. } => of_drain,
                        Phase::LagAfterDemand(demand) if !demand.is_extra_time => of_demand,
                        _ => Lateness::default(),
                    };
                    conductor.apply(now_ns, Input::LagMeasured(lag));
                }
            }
        }
        assert!(conductor.is_over());
        demands
    }

    #[test]
    fn the_lags_of_the_drain_and_of_the_demand_do_not_add_up() {
        let lag = |ms| Lateness { node_ns: ms * MS, ..Lateness::default() };
        let once = demands(lag(0), lag(0));
        assert!(once > 0);
        assert_eq!(demands(lag(330), lag(330)), once);
        assert_eq!(demands(lag(340), lag(0)), 2 * once);
        assert_eq!(demands(lag(0), lag(340)), 2 * once);

        let crowd = Lateness { crowd_ns: 900 * MS, ..Lateness::default() };
        assert_eq!(demands(crowd, crowd), once);
    }
}
