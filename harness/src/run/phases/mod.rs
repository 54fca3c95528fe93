//! The phases of a run: the nodes start; the plan's entries are due (the main phase); all faults are lifted; the run waits until
//! nothing is owed (the drain); the nodes' content is read, and written again. Each phase ends by a condition, and has a time limit.

pub(crate) mod awaited;
pub(super) mod catch_up;
pub(super) mod closing;
pub(super) mod conditions;
pub(super) mod faulty_nodes;
pub(super) mod final_reads;
pub(super) mod first_start;
pub(super) mod lateness;
pub(super) mod obligations;
pub(super) mod overtime;
pub(super) mod readiness;
pub(super) mod recovery;
pub(super) mod rewrite;
pub(super) mod scenes;
pub(super) mod setup;
pub(super) mod start;

use serde_json::json;
use temblor_workloads::faults::class_of;
use temblor_workloads::plan::{Ask, Fault};

use self::closing::Conclusion;
use self::final_reads::ReadSchedule;
use self::scenes::Wait;
use super::conductor::Conductor;
use super::nodes::state::Stage;
use super::order::{Lateness, Order};
use super::recorder::Type;
use super::requests::TIMEOUT_NS;
use super::schedule::{Schedule, ScheduleEntry};
use crate::host::text::counted;

/// The longest time until all faults are lifted, in ns; only a kernel that does not respond takes longer.
const HEAL_TIMEOUT_NS: u64 = 5_000_000_000;
/// The longest time for reading a node, in ns: that of any request.
pub(super) const READ_TIMEOUT_NS: u64 = TIMEOUT_NS;
/// How long nothing may be owed before the drain ends, in ns, if the plan says how long nodes have to agree.
const CALM_NS: u64 = 250_000_000;
/// How often nodes get more time because the machine was too busy for them.
pub(super) const PATIENCE: u32 = 4;
/// The interval at which the drain checks its condition, in ns.
const LOOK_NS: u64 = 10_000_000;

/// The state of a run.
#[derive(Debug)]
pub(super) enum Phase {
    /// The nodes are starting, with this deadline, in ns.
    Starting(u64),
    /// Some are late. The executor was asked whether they had enough processor time.
    Excusing,
    /// The tests before the faults are running.
    Preparing {
        /// The time of the next check, in ns.
        look_ns: u64,
        /// When the nodes were ready, in ns.
        since_ns: u64,
    },
    /// The main phase. It, or its current scene, ends then, in ns.
    Main(u64),
    /// The main phase waits for the system before a scene.
    Waiting(Wait),
    /// All faults are being lifted, and nodes restarted.
    Healing {
        /// The deadline, in ns.
        until_ns: u64,
        /// Whether nodes have their time once more, because the machine was busy.
        again: bool,
    },
    /// A restarted node is late. The executor was asked whether it had enough processor time.
    ExcusingRestart {
        /// As above.
        again: bool,
    },
    /// The drain.
    Draining(Drain),
    /// The drain is over. The executor was asked whether harness or nodes were late.
    Weighing {
        /// Whether nothing is owed.
        met: bool,
        /// Whether the drain was one more, after a first one on a busy machine.
        again: bool,
    },
    /// The nodes are being read, with this deadline, in ns. Also holds the result of the drain: whether nothing is owed.
    Reading(u64, bool),
    /// All have been read, or had their time. The executor was asked whether harness or nodes were late.
    Closing(bool),
    /// Keys are being written again. Holds the time of the next check, in ns.
    Rewriting(u64, Conclusion),
    /// That is over. The executor was asked whether harness or nodes were late.
    Rewritten(Conclusion),
    /// The tests of the main phase are ending, or those after the heal are running.
    Judging {
        /// The time of the next check, in ns.
        look_ns: u64,
        /// When the latter began, in ns.
        since_ns: Option<u64>,
        /// What the drain has shown.
        conclusion: Conclusion,
    },
    /// They are over. The executor was asked whether harness or nodes were late since they began.
    Judged(u64, Conclusion),
    /// The run is over.
    Over,
}

/// The state of a drain.
#[derive(Debug)]
pub(super) struct Drain {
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
    look_ns: u64,
}

impl Drain {
    fn begin(now_ns: u64, again: bool) -> Self {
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
    /// Begins the run by starting the first nodes.
    pub(super) fn begin_run(&mut self, now_ns: u64) {
        self.set_time(now_ns);
        self.set_aside();
        if self.task.plan.surroundings.from_first_start && self.task.is_real {
            self.begin_with_faults()
        } else {
            self.prolong_start()
        }
        self.orders.push(Order::Watch);
    }

    /// Whether the run is over.
    pub fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }

    /// The earliest end of the phase, in ns. Entries and events until then come first.
    pub fn look_ns(&self) -> u64 {
        let (done, until_ns) = match &self.phase {
            Phase::Main(until_ns) => return *until_ns,
            Phase::Waiting(wait) => return wait.look_ns,
            Phase::Draining(drain) => return drain.look_ns,
            Phase::Rewriting(look_ns, _) | Phase::Preparing { look_ns, .. } | Phase::Judging { look_ns, .. } => {
                return *look_ns;
            }
            Phase::Starting(until_ns) => {
                (!self.is_setting_up() && self.nodes.iter().all(|node| !node.is_awaited()), *until_ns)
            }
            Phase::Healing { until_ns, .. } => (self.is_nemesis_idle() && !self.awaits_first_start(), *until_ns),
            // The last attempt to be served gets its time too.
            Phase::Reading(until_ns, _) if self.awaits_recovery() => {
                (self.clients.unanswered(None).is_empty(), *until_ns)
            }
            Phase::Reading(until_ns, _) => (!self.clients.are_reading(), *until_ns),
            Phase::Excusing
            | Phase::ExcusingRestart { .. }
            | Phase::Weighing { .. }
            | Phase::Closing(_)
            | Phase::Rewritten(_)
            | Phase::Judged(..)
            | Phase::Over => return u64::MAX,
        };
        let is_idle = self.schedule.next_ns().is_none_or(|next_ns| next_ns > self.now_ns);
        if done && is_idle { self.now_ns.min(until_ns) } else { until_ns }
    }

    /// Continues with the next phase if this one is over. Returns whether anything has changed.
    pub(super) fn advance_phase(&mut self, now_ns: u64) -> bool {
        if now_ns < self.look_ns() {
            return false;
        }
        self.set_time(now_ns);
        match std::mem::replace(&mut self.phase, Phase::Over) {
            Phase::Starting(_) => self.end_start(),
            Phase::Preparing { since_ns, .. } => self.look_at_preparation(since_ns),
            Phase::Judging { since_ns, conclusion, .. } => self.look_at_final_tests(conclusion, since_ns),
            Phase::Main(_) => match self.next_scene() {
                Some(wait) => self.look_at_scene(wait),
                None => self.end_main_phase(),
            },
            Phase::Waiting(wait) => self.look_at_scene(wait),
            Phase::Healing { again, .. } if self.awaits_restart() => {
                self.orders.push(Order::Weigh);
                self.phase = Phase::ExcusingRestart { again };
            }
            Phase::Healing { .. } if self.is_nemesis_idle() && !self.late_versions.is_empty() => {
                self.change_version_late()
            }
            Phase::Healing { .. } => self.drain(),
            Phase::Draining(drain) => self.look_at_drain(drain),
            Phase::Reading(_, met) if self.read_next_finals() => {
                self.phase = Phase::Reading(self.now_ns + self.longest_timeout_ns(), met)
            }
            Phase::Reading(_, met) => {
                self.orders.push(Order::Weigh);
                self.phase = Phase::Closing(met);
            }
            Phase::Rewriting(_, conclusion) if self.look_at_rewrite() => {
                self.orders.push(Order::Weigh);
                self.phase = Phase::Rewritten(conclusion);
            }
            Phase::Rewriting(_, conclusion) => self.phase = Phase::Rewriting(self.now_ns + LOOK_NS, conclusion),
            phase @ (Phase::Excusing
            | Phase::ExcusingRestart { .. }
            | Phase::Weighing { .. }
            | Phase::Closing(_)
            | Phase::Rewritten(_)
            | Phase::Judged(..)
            | Phase::Over) => self.phase = phase,
        }
        true
    }

    fn end_main_phase(&mut self) {
        if self.close_tests() {
            return;
        }
        if !self.overtime.has_begun() {
            self.drop_waits();
            self.keep_version_changes();
            let dropped = Vec::from_iter(self.schedule.drop_plan().into_iter().chain(self.drop_waiting()));
            self.report.notes.extend(dropped.into_iter().filter(|_| !self.scenes.is_cut_short));
        }
        if !self.cover_load() && !self.work_overtime() {
            self.heal();
        }
    }

    /// Whether the first start may still be completed after the heal. A scene has given it its time.
    fn awaits_first_start(&self) -> bool {
        let has_ended =
            self.task.plan.surroundings.closed_loop && self.nodes.iter().any(|node| node.stage == Stage::Down);
        self.is_in_first_start() && !self.scenes.is_cut_short && !has_ended
    }

    /// Handles an interrupt. The first one heals the run, so that the history can be judged; the next one ends it at once.
    pub(super) fn handle_interrupt(&mut self, now_ns: u64, reason: &str) {
        self.set_time(now_ns);
        (self.is_interrupted, self.sightings.awaited) = (true, Some(self.awaited()));
        self.drop_waits();
        self.schedule.drop_plan();
        self.waiting.clear();
        self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        self.report.notes.push(format!("interrupted by {reason}; checking the history so far"));
        match self.phase {
            // Nothing has been asked of it, so there is nothing to wait for.
            Phase::Starting(_) | Phase::Excusing | Phase::Preparing { .. } if self.task.is_real => {
                self.recorder.nemesis(Type::Ok, "drained", &json!({}));
                self.phase = Phase::Over;
            }
            Phase::Starting(_) | Phase::Excusing | Phase::Main(_) | Phase::Waiting(_) => self.heal(),
            _ => self.end_at_once(),
        }
    }

    /// Ends the run at once.
    pub(super) fn end_at_once(&mut self) {
        (self.phase, self.report.aborted) = (Phase::Over, true);
    }

    /// Handles the executor's report of its lateness.
    pub(super) fn weighed(&mut self, lateness: Lateness) {
        if self.take_sample(lateness) {
            return;
        }
        match self.phase {
            Phase::Excusing => self.excuse_start(lateness),
            Phase::ExcusingRestart { again } => {
                let lateness = if again { lateness.of_settled_nodes() } else { lateness };
                let is_excused = lateness.excuses(self.ready_ns());
                if is_excused && !again {
                    self.orders.push(Order::Watch);
                    self.phase = Phase::Healing { until_ns: self.now_ns + self.ready_ns(), again: true };
                    return;
                }
                self.restart_lateness = is_excused.then_some(lateness);
                self.drain();
            }
            Phase::Weighing { met, again } => {
                self.excuse_exits(lateness);
                let lateness = if again { lateness.of_settled_nodes() } else { lateness };
                if !met && lateness.excuses(self.task.bound_ms * 1_000_000) && self.grant_more_time() {
                    self.begin_extra_time();
                    self.phase = Phase::Draining(Drain::begin(self.now_ns, true));
                    return;
                }
                self.report.lateness = lateness;
                self.orders.push(Order::Watch);
                self.read_in_the_end();
                self.phase = Phase::Reading(self.now_ns + self.longest_timeout_ns(), met);
            }
            Phase::Closing(met) => {
                let is_met = met && self.obligations.met();
                // A node that had no processor for seconds takes up its requests only now.
                if met && !is_met && self.grant_more_time() {
                    self.phase = Phase::Draining(Drain::begin(self.now_ns, true));
                    return;
                }
                self.close(is_met, lateness.of_settled_nodes());
            }
            Phase::Rewritten(_) => {
                if self.rewrite.has_given_up {
                    self.record_lateness(lateness, self.rewrite.begun_ns, self.task.bound_ms * 1_000_000);
                }
                if let Phase::Rewritten(conclusion) = std::mem::replace(&mut self.phase, Phase::Over) {
                    self.conclude_run(conclusion);
                }
            }
            Phase::Judged(since_ns, _) => {
                if let Some(limit_us) = self.executions.missed_limit_us {
                    self.record_lateness(lateness, since_ns, limit_us * 1_000);
                }
                if let Phase::Judged(_, conclusion) = std::mem::replace(&mut self.phase, Phase::Over) {
                    self.drained(conclusion);
                }
            }
            _ => {}
        }
    }

    /// Gives nodes that were late on a busy machine their time once more, if that is still allowed. Returns whether it did.
    pub(super) fn grant_more_time(&mut self) -> bool {
        let is_left = self.patience > 0;
        if is_left {
            self.patience -= 1;
            self.orders.push(Order::Watch);
        }
        is_left
    }

    /// Drops the operations that still wait for a client. Returns a note about them, with the nodes that kept the clients busy.
    fn drop_waiting(&mut self) -> Option<String> {
        let waited = self.waiting.shed + self.waiting.len();
        self.waiting.clear();
        self.waiting.shed = waited;
        let open = (0..self.nodes.len()).map(|node| (self.clients.asked(node), self.name(node)));
        let open: Vec<String> =
            open.filter(|(open, _)| *open > 0).map(|(open, name)| format!("{open} from {name}")).collect();
        let missing = match open.is_empty() {
            true => String::new(),
            false => format!("; replies still missing at the end: {}", open.join(", ")),
        };
        let requests = counted(waited, "request", "requests");
        let why = "because each client waits for a reply (--concurrency adds clients)";
        // A few requests are often still waiting when the time is up, and scenes keep the system from serving for much of the time.
        (waited
            > self.task.plan.operations.len()
                / if self.task.plan.surroundings.queued_max_us.is_some() { 2 } else { 10 })
        .then(|| format!("temblor did not send {requests} of the plan, {why}{missing}"))
    }

    pub(super) fn begin_main_phase(&mut self) {
        self.report.main_phase_ns = self.now_ns;
        self.schedule = Schedule::new(self.task.plan, self.now_ns);
        self.write_back();
        let anchors: Vec<_> = self.schedule.frame_anchors().cloned().collect();
        if !anchors.is_empty() {
            self.orders.push(Order::LookOut(anchors));
        }
        self.begin_samples();
        self.play_from(0);
    }

    /// Lifts all faults, so that all nodes run again.
    pub(super) fn heal(&mut self) {
        self.leave_faulty();
        self.heal_tests();
        self.sample_lateness();
        for id in self.faults.keys() {
            self.schedule.push(self.now_ns, ScheduleEntry::Lift(*id));
        }
        let mut span_ns = HEAL_TIMEOUT_NS;
        let may_restart =
            |Fault { fault, .. }: &Fault| fault.ends_lives() || fault.needs_disk() || fault.changes_version();
        let mut faults = self.task.plan.faults.iter().chain(self.scripts.faults.values().map(|fault| &**fault));
        if self.awaits_recovery() && faults.any(may_restart) || self.is_in_first_start() {
            self.orders.push(Order::Watch);
            span_ns = self.ready_ns();
        }
        if self.has_change() {
            // The cluster has to recover before it can remove a node, and again before it can add one, which then has to start.
            span_ns = 2 * (self.ready_ns() + self.task.bound_ms * 1_000_000);
        }
        self.phase = Phase::Healing { until_ns: self.now_ns + span_ns, again: false };
    }

    /// Lets a heal that is under way wait for a command until this time, in ns.
    pub(super) fn prolong_heal(&mut self, end_ns: u64) {
        if let Phase::Healing { until_ns, .. } = &mut self.phase {
            *until_ns = end_ns.saturating_add(HEAL_TIMEOUT_NS).max(*until_ns);
        }
    }

    /// Whether the run has to end without waiting for an operator's commands.
    pub(super) fn is_in_a_hurry(&self) -> bool {
        self.is_interrupted || self.scenes.is_cut_short
    }

    /// How long a restarted node may take to get ready after the heal, in ns.
    pub(super) fn ready_ns(&self) -> u64 {
        HEAL_TIMEOUT_NS.max(self.task.init_timeout_us.saturating_mul(1_000))
    }

    /// Begins the drain. If an acknowledged message must be delivered for certain, each running node gets one more broadcast, which
    /// must be delivered everywhere.
    fn drain(&mut self) {
        self.unready_daemon = self.give_up_daemons();
        self.give_up_first_start();
        self.give_up_upgrade_command();
        (0..self.nodes.len()).for_each(|node| self.end_probation_of(node));
        let kind = if self.is_nemesis_idle() { Type::Ok } else { Type::Info };
        self.give_up_change();
        let mut value = self.forget_faulty();
        let lacking = self.unsupported.iter().filter(|(_, (_, refused, _))| *refused > 0 && self.task.is_real);
        let lacking: Vec<&str> = lacking.map(|(f, _)| *f).collect();
        if !lacking.is_empty() {
            value["unsupported"] = json!(lacking);
        }
        if self.needs_an_effect() && !self.recorder.has_effect {
            value["planned_faults"] = json!(self.task.plan.faults.len());
        }
        if self.has_only_tests() {
            value["unasked"] = true.into();
        }
        self.recorder.nemesis(kind, "heal", &value);
        self.executions.healed_ns = Some(self.now_ns);
        self.orders.push(Order::Watch);
        self.obligations.recount();
        self.begin_recovery();
        for node in 0..self.nodes.len() {
            if self.is_probed_at_heal() && self.may_probe(node) {
                self.schedule.push(self.now_ns, ScheduleEntry::Probe(node));
            }
        }
        self.phase = Phase::Draining(Drain::begin(self.now_ns, false));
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
    fn look_at_drain(&mut self, mut drain: Drain) {
        let (now_ns, bound_ns) = (self.now_ns, self.task.bound_ms * 1_000_000);
        // Nobody can see from outside when somebody else's counters, or the queues of a real system, are the same everywhere.
        let is_unseen = self.workload.settles_unseen && !self.follows_polls();
        let is_hidden = self.task.is_real && (is_unseen || !self.obligations.is_exact());
        let calm_ns = match self.task.plan.settle_us {
            _ if self.is_hasty => 0,
            _ if self.settles_unseen() => bound_ns,
            _ if self.has_only_tests() && !self.awaits_settling() => CALM_NS.min(bound_ns),
            None if !is_hidden => bound_ns / 10 + 50_000_000,
            Some(_) if !is_hidden && self.obligations.is_exact() => CALM_NS.min(bound_ns),
            _ => bound_ns,
        };
        let is_answered = self.clients.awaited().next().is_none();
        self.follow_overdue(is_answered);
        let is_met = is_answered && self.obligations.met() && self.has_recovered();
        drain.begun_ns = drain.begun_ns.max(self.recovery.written_ns);
        if self.task.is_real && self.follows_polls() && self.obligations.unmet() < drain.unmet {
            // Long logs take their time to read, and the write that follows needs its own. A slow replica gets none.
            (drain.polls_ns, drain.unmet) = (now_ns + bound_ns, self.obligations.unmet());
            drain.begun_ns = if drain.unmet == 0 { now_ns } else { drain.begun_ns };
        }
        let is_gone =
            self.task.is_real && self.is_nemesis_idle() && self.nodes.iter().all(|node| node.stage == Stage::Down);
        // Nothing shows when a daemon is ready that was started alone, so it gets as much time as a node.
        let waited_ns = now_ns.saturating_sub(drain.begun_ns.max(self.daemons_ready_ns));
        let waited_ns =
            if is_answered { waited_ns } else { waited_ns.saturating_sub(self.longest_timeout_ns() - TIMEOUT_NS) };
        drain.met_since = if is_met { drain.met_since.or(Some(now_ns)) } else { None };
        let has_time = waited_ns < bound_ns || !is_answered && now_ns < drain.polls_ns;
        let is_over = drain.met_since.is_some_and(|since| now_ns - since >= calm_ns) || !has_time;
        if is_over && !self.watches_restarts() || is_gone {
            self.orders.push(Order::Weigh);
            self.phase = Phase::Weighing { met: drain.met_since.is_some(), again: drain.again };
            return;
        }
        // Nodes that report nothing are read now and then, to see whether they have what they owe.
        if self.may_look() && !self.obligations.met() && is_answered && drain.reads.is_due(now_ns) {
            self.read_contents();
        }
        self.ask_again(now_ns - drain.begun_ns);
        drain.look_ns = now_ns + if self.is_hasty { LOOK_NS / 4 } else { LOOK_NS };
        self.phase = Phase::Draining(drain);
    }
}
