//! Sequences the demand: the fresh messages, the previews of the history, and the stop of the senders.

use serde_json::json;
use temblor_checkers::logs::{DEMAND, Owed};
use temblor_workloads::plan::Ask;

use super::Conductor;
use crate::run::commands::Command;
use crate::run::lateness::Lateness;
use crate::run::phases::Phase;
use crate::run::phases::demand::{Demand, stoppable_senders};
use crate::run::recorder::Type;

/// The shortest pause between two previews, in ns.
const PAUSE_MIN_NS: u64 = 50_000_000;
/// The pause is at least so many times as long as a preview takes, so that previews leave the cores to the system.
const PAUSE_FACTOR: u64 = 10;

impl Conductor<'_> {
    /// Begins the demand after a drain, and publishes fresh messages: by probes through the adapters, and by the
    /// daemons' `probe` commands.
    pub(super) fn begin_demand(&mut self, nothing_owed: bool, is_extra_time: bool, lag: Lateness) {
        // The waits of the host's other processes count only if nodes may have been restarting, since start-up scripts
        // exit before they can be measured.
        let drain_lag = if self.scripts.has_restarting_faults(&self.run) { lag } else { lag.without_host_wait() };
        self.out.start_measuring_lag();
        self.out.recorder.nemesis(Type::Info, DEMAND, &json!({}));
        if self.run.demands_deliveries() {
            let nodes = Vec::from_iter((0..self.nodes.len()).filter(|node| self.nodes.is_reachable_member(*node)));
            // A further message could repair a loss that the final reads have to show.
            if self.run.workload.asks == Ask::Broadcast && !self.run.checks_full_reads() {
                self.requests.probes.rounds += 1;
                for &node in &nodes {
                    if self.run.may_probe(node) {
                        self.with_requests(|requests, cx| requests.send_probe(node, cx));
                    }
                }
            }
            self.out.outbox.push(Command::Probe(nodes));
        }

        let now_ns = self.run.now_ns;
        self.run.phases.current = Phase::Demanding(Demand {
            begun_ns: now_ns,
            preview_requested_ns: now_ns,
            poll_ns: now_ns,
            was_drain_complete: nothing_owed,
            owed: None,
            is_extra_time,
            drain_lag,
            are_senders_stopped: false,
        });
    }

    /// Asks the executor what is still owed. `handle_owed` gets its answer.
    pub(super) fn request_preview(&mut self, demand: Demand) {
        self.out.outbox.push(Command::JudgePreview);
        self.run.phases.current =
            Phase::Demanding(Demand { preview_requested_ns: self.run.now_ns, poll_ns: u64::MAX, ..demand });
    }

    /// Handles the result of a preview: ends the demand, or schedules the next preview. `owed` is `None` if the history
    /// could not be judged; the demand then lasts for the time to settle.
    pub(super) fn handle_owed(&mut self, owed: Option<Owed>) {
        let settle_ns = self.run.task.settle_ns();
        let are_all_answered = self.requests.are_all_answered();
        let Phase::Demanding(demand) = &mut self.run.phases.current else { return };
        demand.owed = owed;

        // Find the time until which the missing events, or the open requests, may still arrive.
        let mut until_ns = owed.map_or(0, |owed| owed.until_ns);
        if owed.is_none() || !are_all_answered || demand.is_extra_time && demand.lacks_delivery() {
            until_ns = until_ns.max(demand.begun_ns + settle_ns);
        }
        // Nothing shows when a daemon that was restarted without its node is ready, so it gets a node's start-up time.
        if owed.is_some_and(|owed| owed.lacks_leader) {
            until_ns = until_ns.max(self.run.phases.daemons_ready_ns + settle_ns);
        }

        // A preview that was requested before that time can't be the last, because lines may have been logged since.
        if demand.preview_requested_ns < until_ns {
            let pause_ns = PAUSE_MIN_NS.max(PAUSE_FACTOR * (self.run.now_ns - demand.preview_requested_ns));
            demand.poll_ns = until_ns.min(self.run.now_ns + pause_ns);
            return;
        }

        let demand = *demand;
        self.out.recorder.nemesis(Type::Info, DEMAND, &json!({ "ended": true, "met": demand.is_met() }));
        self.await_lag_report(Phase::LagAfterDemand(demand));
    }

    /// Stops the senders if deliveries are missing although the host was timely. Otherwise goes on as after any drain.
    pub(super) fn end_demand(&mut self, demand: Demand, lag: Lateness) {
        // The drain and the demand each give the system its time to settle, so their lags don't add up.
        let worst_lag = demand.drain_lag.max(lag.without_host_wait());
        let counted_lag = if demand.is_extra_time { worst_lag.without_host_wait() } else { worst_lag };
        let was_host_busy = counted_lag.excuses(self.run.task.settle_ns());
        let nothing_owed = demand.was_drain_complete && demand.is_met();

        let senders = stoppable_senders(&self.run, &self.nodes, &self.connections);
        if demand.are_senders_stopped {
            if !nothing_owed && was_host_busy && self.grant_extra_time() {
                return self.continue_without(&senders, Demand { is_extra_time: true, ..demand });
            }
        } else if demand.owed.is_some_and(|owed| owed.may_have_backlog) && !was_host_busy && !senders.is_empty() {
            self.out.outbox.push(Command::StopSenders(senders.clone()));
            return self.continue_without(&senders, demand);
        }
        self.repeat_or_end_drain(worst_lag, nothing_owed, demand.is_extra_time);
    }

    /// Goes on with a demand whose senders are stopped.
    fn continue_without(&mut self, senders: &[usize], demand: Demand) {
        let names = Vec::from_iter(senders.iter().map(|node| self.run.name(*node)));
        self.out.recorder.nemesis(Type::Info, DEMAND, &json!({ "stopped": names }));
        self.out.start_measuring_lag();

        let now_ns = self.run.now_ns;
        self.run.phases.current = Phase::Demanding(Demand {
            begun_ns: now_ns,
            poll_ns: now_ns,
            drain_lag: Lateness::default(),
            are_senders_stopped: true,
            ..demand
        });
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
        conductor.run.guarantees.watches_logs = true;
        conductor.run.guarantees.logs.insert("deliver".to_owned(), vec!["n1".to_owned()]);
        conductor.apply(0, Input::Begin);
        conductor.apply(0, Input::Started(0));
        conductor.apply(0, Input::Ready { node: 0, reports_syncs: false });

        let owed = Owed { lacks_delivery: true, ..Owed::default() };
        let mut demands = 0;
        for now_ns in (0..2_000).map(|step| step * 10 * MS) {
            while conductor.wake(now_ns) || conductor.look(now_ns) {}
            let mut commands = conductor.commands();
            while let Some(command) = commands.pop() {
                if matches!(command, Command::JudgePreview) {
                    demands += 1;
                    conductor.apply(now_ns, Input::Owed(Some(owed)));
                } else if matches!(command, Command::MeasureLag) {
                    let lag = match conductor.run.phases.current {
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
