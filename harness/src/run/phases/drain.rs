//! The drain: after the heal, the run waits until the system owes nothing, or until its time to settle is over.

use serde_json::json;
use temblor_workloads::faults::class_of;
use temblor_workloads::plan::{Ask, Fault};

use super::final_reads::ReadSchedule;
use super::{LOOK_NS, Phase};
use crate::run::conductor::Conductor;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::state::Stage;
use crate::run::order::Order;
use crate::run::recorder::Type;
use crate::run::requests::TIMEOUT_NS;
use crate::run::schedule::ScheduleEntry;

/// How long nothing may be owed before the drain ends, in ns, if the plan says how long nodes have to agree.
const CALM_NS: u64 = 250_000_000;

/// The state of a drain.
#[derive(Debug)]
pub(in crate::run) struct Drain {
    begun_ns: u64,
    /// Whether this is one more, because the machine was busy.
    again: bool,
    /// The time since which nothing is owed, if so.
    met_since: Option<u64>,
    reads: ReadSchedule,
    /// The least that was owed so far, and until when open polls may go on because of that progress, in ns.
    unmet: usize,
    polls_ns: u64,
    /// The time of the next check.
    pub(super) look_ns: u64,
}

impl Drain {
    pub(super) fn begin(now_ns: u64, again: bool) -> Self {
        Self {
            begun_ns: now_ns,
            again,
            met_since: None,
            reads: ReadSchedule::begin(now_ns),
            unmet: usize::MAX,
            polls_ns: 0,
            look_ns: now_ns,
        }
    }
}

impl Conductor<'_> {
    /// Begins the drain. If an acknowledged message must be delivered for certain, each running node gets one more broadcast, which
    /// must be delivered everywhere.
    pub(super) fn drain(&mut self) {
        self.phases.unready_daemon = self.with_nemesis(Nemesis::give_up_daemons);
        self.give_up_first_start();
        self.with_nemesis(Nemesis::give_up_upgrade_command);
        self.with_nemesis(Nemesis::give_up_probations);
        let kind = if self.nemesis.is_idle() { Type::Ok } else { Type::Info };
        self.with_nemesis(Nemesis::give_up_changes);
        self.excuse_publishers();
        self.forget_readiness();
        self.phases.readiness.asked_ns = None;
        let mut value = self.forget_faulty();
        let lacking = self.requests.unsupported_types();
        if self.task.is_real && !lacking.is_empty() {
            value["unsupported"] = json!(lacking);
        }
        if self.needs_an_effect() && !self.recorder.has_effect {
            value["planned_faults"] = json!(self.task.plan.faults.len());
        }
        if self.has_only_tests() {
            value["unasked"] = true.into();
        }
        self.recorder.nemesis(kind, "heal", &value);
        self.own_tests.note_heal_complete(self.now_ns);
        self.orders.push(Order::Watch);
        self.obligations.recount();
        self.begin_recovery();
        for node in 0..self.nodes.len() {
            if self.is_probed_at_heal() && self.may_probe(node) {
                self.schedule.push(self.now_ns, ScheduleEntry::Probe(node));
            }
        }
        self.phases.current = Phase::Draining(Drain::begin(self.now_ns, false));
    }

    /// Whether the run proves nothing unless some fault has had an effect. Maelstrom's tests pass whatever their partitions met, and
    /// the nodes of its first exercises send nothing that a fault of the network could meet.
    fn needs_an_effect(&self) -> bool {
        let sends_nothing = !self.task.is_real && matches!(self.workload.asks, Ask::Echo | Ask::Generate);
        let is_futile =
            |of: &Fault| sends_nothing && matches!(class_of(&of.fault), "partition" | "connection" | "link");
        !self.task.plan.maelstrom && !self.task.plan.faults.iter().all(is_futile)
    }

    /// Ends the drain once nothing has been owed for a while, or the model's bound has passed.
    pub(super) fn look_at_drain(&mut self, mut drain: Drain) {
        let (now_ns, bound_ns) = (self.now_ns, self.task.bound_ms * 1_000_000);
        // Nobody can see from outside when somebody else's counters, or the queues of a real system, are the same everywhere.
        let is_unseen = self.workload.settles_unseen && !self.follows_polls();
        let is_hidden = self.task.is_real && (is_unseen || !self.obligations.is_exact());
        let calm_ns = match self.task.plan.settle_us {
            _ if self.phases.is_hasty => 0,
            _ if self.settles_unseen() => bound_ns,
            _ if self.has_only_tests() && !self.awaits_settling() => CALM_NS.min(bound_ns),
            None if !is_hidden && self.task.plan.surroundings.short_drain => CALM_NS.min(bound_ns / 10 + 50_000_000),
            None if !is_hidden => bound_ns / 10 + 50_000_000,
            Some(_) if !is_hidden && self.obligations.is_exact() => CALM_NS.min(bound_ns),
            _ => bound_ns,
        };
        let is_answered = self.requests.clients().awaited().next().is_none();
        self.follow_overdue(is_answered);
        let is_met = is_answered && self.obligations.met() && self.has_recovered();
        if self.obligations.take_surprise() {
            // The other nodes get their whole time for a message that nobody had to expect.
            self.phases.restart_settling(now_ns);
        }
        drain.begun_ns = drain.begun_ns.max(self.phases.recovery.written_ns);
        if self.task.is_real && self.follows_polls() && self.obligations.unmet() < drain.unmet {
            // Long logs take their time to read, and the write that follows needs its own. A slow replica gets none.
            (drain.polls_ns, drain.unmet) = (now_ns + bound_ns, self.obligations.unmet());
            drain.begun_ns = if drain.unmet == 0 { now_ns } else { drain.begun_ns };
        }
        let is_gone =
            self.task.is_real && self.nemesis.is_idle() && self.nodes.iter().all(|node| node.stage == Stage::Down);
        // Nothing shows when a daemon is ready that was started alone, so it gets as much time as a node.
        let waited_ns = now_ns.saturating_sub(drain.begun_ns.max(self.phases.daemons_ready_ns));
        let waited_ns =
            if is_answered { waited_ns } else { waited_ns.saturating_sub(self.longest_timeout_ns() - TIMEOUT_NS) };
        drain.met_since = if is_met { drain.met_since.or(Some(now_ns)) } else { None };
        let has_time = waited_ns < bound_ns || !is_answered && now_ns < drain.polls_ns;
        let is_over = match self.obligations.has_gone_back {
            // Reading until the replies agree would let a flaky replica pass.
            true if self.phases.recovery.overdue.is_none() => !self.has_time_to_settle(),
            _ => drain.met_since.is_some_and(|since| now_ns - since >= calm_ns) || !has_time,
        };
        if waited_ns >= bound_ns / 2 {
            self.ask_readiness_again();
        }
        if is_over && !self.watches_restarts() && !self.awaits_readiness() || is_gone {
            self.orders.push(Order::Weigh);
            self.phases.current = Phase::Weighing { met: drain.met_since.is_some(), again: drain.again };
            return;
        }
        // Nodes that report nothing are read now and then, to see whether they have what they owe.
        if self.may_look() && !self.obligations.met() && is_answered && drain.reads.is_due(now_ns) {
            self.read_contents();
        }
        self.ask_again(now_ns - drain.begun_ns);
        drain.look_ns = now_ns + if self.phases.is_hasty { LOOK_NS / 4 } else { LOOK_NS };
        self.phases.current = Phase::Draining(drain);
    }
}
