//! The phases of a run: the nodes start; the plan's entries are due (the main phase); all faults are lifted; the run waits until
//! nothing is owed (the drain); the nodes' content is read, and written again. Each phase ends by a condition, and has a time limit.

pub(crate) mod awaited;
mod catch_up;
pub(super) mod closing;
mod conditions;
mod drain;
mod episode_keys;
mod faulty_nodes;
mod final_reads;
mod first_start;
mod lateness;
pub(super) mod obligations;
mod overtime;
mod readiness;
mod recovery;
mod replicas;
mod rewrite;
mod scenes;
mod sets;
pub(super) mod setup;
mod start;
pub(super) mod state;

use serde_json::json;
use temblor_workloads::plan::Fault;

use self::closing::Conclusion;
use self::drain::Drain;
use self::scenes::Wait;
use super::conductor::{Conductor, Task};
use super::nemesis::Nemesis;
use super::nodes::state::Stage;
use super::order::{Lateness, Order};
use super::recorder::Type;
use super::requests::TIMEOUT_NS;
use super::schedule::Schedule;

/// The longest time until all faults are lifted, in ns; only a kernel that does not respond takes longer.
const HEAL_TIMEOUT_NS: u64 = 5_000_000_000;
/// The longest time for reading a node, in ns: that of any request.
pub(super) const READ_TIMEOUT_NS: u64 = TIMEOUT_NS;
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
    /// The replicas are being compared. Holds the time of the next check, in ns, and at the end of the run what the drain has shown.
    Comparing(u64, Option<Conclusion>),
    /// They have not agreed. The executor was asked whether harness or nodes were late.
    Compared(Option<Conclusion>),
    /// The run is over.
    Over,
}

impl Phase {
    /// Whether the workload has ended. A later request would be abandoned, or change the copies that are being compared.
    pub(super) fn is_after_workload(&self) -> bool {
        matches!(
            self,
            Self::Rewritten(_)
                | Self::Judging { .. }
                | Self::Judged(..)
                | Self::Comparing(_, Some(_))
                | Self::Compared(Some(_))
        )
    }
}

impl Task<'_> {
    /// How long a restarted node may take to get ready after the heal, in ns.
    pub(super) fn ready_ns(&self) -> u64 {
        HEAL_TIMEOUT_NS.max(self.init_timeout_us.saturating_mul(1_000))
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
        matches!(self.phases.current, Phase::Over)
    }

    /// The earliest end of the phase, in ns. Entries and events until then come first.
    pub fn look_ns(&self) -> u64 {
        let (done, until_ns) = match &self.phases.current {
            Phase::Main(until_ns) => return *until_ns,
            Phase::Waiting(wait) => return wait.look_ns,
            Phase::Draining(drain) => return drain.look_ns,
            Phase::Rewriting(look_ns, _)
            | Phase::Comparing(look_ns, _)
            | Phase::Preparing { look_ns, .. }
            | Phase::Judging { look_ns, .. } => {
                return *look_ns;
            }
            Phase::Starting(until_ns) => {
                (!self.is_setting_up() && self.nodes.iter().all(|node| !node.is_awaited()), *until_ns)
            }
            Phase::Healing { until_ns, .. } => {
                (self.nemesis.is_idle() && !self.awaits_first_start() && !self.awaits_returned_node(), *until_ns)
            }
            Phase::Reading(until_ns, _) if !self.phases.finals.rereading.is_empty() => return *until_ns,
            Phase::Reading(until_ns, _) if self.phases.finals.repeat_ns.is_some() => return *until_ns,
            // The last attempt to be served gets its time too.
            Phase::Reading(until_ns, _) if self.awaits_recovery() => {
                (self.requests.clients().unanswered(None).is_empty(), *until_ns)
            }
            Phase::Reading(until_ns, _) => (!self.requests.clients().are_reading(), *until_ns),
            Phase::Excusing
            | Phase::ExcusingRestart { .. }
            | Phase::Weighing { .. }
            | Phase::Closing(_)
            | Phase::Rewritten(_)
            | Phase::Judged(..)
            | Phase::Compared(_)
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
        match std::mem::replace(&mut self.phases.current, Phase::Over) {
            Phase::Starting(_) => self.end_start(),
            Phase::Preparing { since_ns, .. } => self.look_at_preparation(since_ns),
            Phase::Judging { since_ns, conclusion, .. } => self.look_at_final_tests(conclusion, since_ns),
            Phase::Comparing(_, conclusion) => self.look_at_replicas(conclusion),
            Phase::Main(_) if self.is_comparing_before_heal() => self.compare_and_heal(),
            Phase::Main(_) => match self.next_scene() {
                Some(wait) => self.look_at_scene(wait),
                None => self.end_main_phase(),
            },
            Phase::Waiting(wait) => self.look_at_scene(wait),
            Phase::Healing { again, .. } if self.awaits_restart() => {
                self.orders.push(Order::Weigh);
                self.phases.current = Phase::ExcusingRestart { again };
            }
            Phase::Healing { .. } if self.nemesis.is_idle() && self.nemesis.has_late_version_changes() => {
                self.change_version_late()
            }
            Phase::Healing { .. } => self.drain(),
            Phase::Draining(drain) => self.look_at_drain(drain),
            Phase::Reading(_, met) if self.read_next_finals() || self.repeat_refused_reads() => {
                let until_ns = self.phases.finals.repeat_ns.unwrap_or(self.now_ns + self.longest_timeout_ns());
                self.phases.current = Phase::Reading(until_ns, met);
            }
            Phase::Reading(_, met) => {
                self.orders.push(Order::Weigh);
                self.phases.current = Phase::Closing(met);
            }
            Phase::Rewriting(_, conclusion) if self.is_return_due() && self.is_rewrite_idle() => {
                self.bring_back(conclusion)
            }
            Phase::Rewriting(_, conclusion) if self.look_at_rewrite() => {
                self.orders.push(Order::Weigh);
                self.phases.current = Phase::Rewritten(conclusion);
            }
            Phase::Rewriting(_, conclusion) => {
                self.phases.current = Phase::Rewriting(self.now_ns + LOOK_NS, conclusion)
            }
            phase @ (Phase::Excusing
            | Phase::ExcusingRestart { .. }
            | Phase::Weighing { .. }
            | Phase::Closing(_)
            | Phase::Rewritten(_)
            | Phase::Judged(..)
            | Phase::Compared(_)
            | Phase::Over) => self.phases.current = phase,
        }
        true
    }

    fn end_main_phase(&mut self) {
        if self.close_tests() {
            return;
        }
        if !self.phases.overtime.has_begun() {
            self.drop_waits();
            self.with_nemesis(Nemesis::keep_version_changes);
            let dropped = Vec::from_iter(self.schedule.drop_plan().into_iter().chain(self.drop_waiting()));
            self.report.notes.extend(dropped.into_iter().filter(|_| !self.phases.scenes.is_cut_short));
        }
        if !self.cover_load() && !self.work_overtime() {
            self.compare_and_heal();
        }
    }

    /// Whether the first start may still be completed after the heal. A scene has given it its time.
    fn awaits_first_start(&self) -> bool {
        let has_ended =
            self.task.plan.surroundings.closed_loop && self.nodes.iter().any(|node| node.stage == Stage::Down);
        self.phases.is_in_first_start() && !self.phases.scenes.is_cut_short && !has_ended
    }

    /// Handles an interrupt. The first one heals the run, so that the history can be judged; the next one ends it at once.
    pub(super) fn handle_interrupt(&mut self, now_ns: u64, reason: &str) {
        self.set_time(now_ns);
        (self.phases.is_interrupted, self.sightings.awaited) = (true, Some(self.awaited()));
        self.drop_waits();
        self.schedule.drop_plan();
        self.requests.clear_queue();
        self.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        self.report.notes.push(format!("interrupted by {reason}; checking the history so far"));
        match self.phases.current {
            // Nothing has been asked of it, so there is nothing to wait for.
            Phase::Starting(_)
            | Phase::Excusing
            | Phase::Preparing { .. }
            | Phase::Comparing(_, None)
            | Phase::Compared(None)
                if self.task.is_real =>
            {
                self.recorder.nemesis(Type::Ok, "drained", &json!({}));
                self.phases.current = Phase::Over;
            }
            Phase::Starting(_) | Phase::Excusing | Phase::Main(_) | Phase::Waiting(_) => self.heal(),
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
        (self.phases.current, self.report.aborted) = (Phase::Over, true);
    }

    /// Handles the executor's report of its lateness.
    pub(super) fn weighed(&mut self, lateness: Lateness) {
        if self.take_sample(lateness) {
            return;
        }
        match self.phases.current {
            Phase::Excusing => self.excuse_start(lateness),
            Phase::ExcusingRestart { again } => {
                let lateness = if again { lateness.of_settled_nodes() } else { lateness };
                let is_excused = lateness.excuses(self.task.ready_ns());
                if is_excused && !again {
                    self.orders.push(Order::Watch);
                    self.phases.current = Phase::Healing { until_ns: self.now_ns + self.task.ready_ns(), again: true };
                    return;
                }
                self.phases.restart_lateness = is_excused.then_some(lateness);
                self.drain();
            }
            Phase::Weighing { met, again } => {
                self.excuse_exits(lateness);
                let lateness = if again { lateness.of_settled_nodes() } else { lateness };
                if !met && lateness.excuses(self.task.bound_ms * 1_000_000) && self.grant_more_time() {
                    self.begin_extra_time();
                    self.phases.current = Phase::Draining(Drain::begin(self.now_ns, true));
                    return;
                }
                self.report.lateness = lateness;
                self.orders.push(Order::Watch);
                self.read_in_the_end();
                self.phases.current = Phase::Reading(self.now_ns + self.longest_timeout_ns(), met);
            }
            Phase::Closing(met) => {
                let is_met = met && self.obligations.met();
                // A node that had no processor for seconds takes up its requests only now.
                if met && !is_met && self.grant_more_time() {
                    self.phases.current = Phase::Draining(Drain::begin(self.now_ns, true));
                    return;
                }
                self.close(is_met, lateness.of_settled_nodes());
            }
            Phase::Rewritten(_) => {
                if self.phases.rewrite.has_given_up {
                    self.record_lateness(lateness, self.phases.rewrite.begun_ns, self.task.bound_ms * 1_000_000);
                }
                if let Phase::Rewritten(conclusion) = std::mem::replace(&mut self.phases.current, Phase::Over) {
                    self.conclude_run(conclusion);
                }
            }
            Phase::Judged(since_ns, _) => {
                if let Some(limit_us) = self.own_tests.missed_limit_us() {
                    self.record_lateness(lateness, since_ns, limit_us * 1_000);
                }
                if let Phase::Judged(_, conclusion) = std::mem::replace(&mut self.phases.current, Phase::Over) {
                    self.compare_at_end(conclusion);
                }
            }
            Phase::Compared(_) => {
                if let Phase::Compared(conclusion) = std::mem::replace(&mut self.phases.current, Phase::Over) {
                    self.weigh_comparison(conclusion, lateness);
                }
            }
            _ => {}
        }
    }

    /// Gives nodes that were late on a busy machine their time once more, if that is still allowed. Returns whether it did.
    pub(super) fn grant_more_time(&mut self) -> bool {
        let is_left = self.phases.patience > 0;
        if is_left {
            self.phases.patience -= 1;
            self.orders.push(Order::Watch);
        }
        is_left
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
        self.advance_background();
    }

    /// Lifts all faults, so that all nodes run again.
    pub(super) fn heal(&mut self) {
        self.leave_faulty();
        self.heal_tests();
        self.stop_background();
        self.sample_lateness();
        self.with_nemesis(Nemesis::lift_all);
        let mut span_ns = HEAL_TIMEOUT_NS;
        let may_restart =
            |Fault { fault, .. }: &Fault| fault.ends_lives() || fault.needs_disk() || fault.changes_version();
        let mut faults = self.task.plan.faults.iter().chain(self.scripts.faults.values().map(|fault| &**fault));
        if self.awaits_recovery() && faults.any(may_restart) || self.phases.is_in_first_start() {
            self.orders.push(Order::Watch);
            span_ns = self.task.ready_ns();
        }
        if self.nemesis.has_change() {
            // The cluster has to recover before it can remove a node, and again before it can add one, which then has to start.
            span_ns = 2 * (self.task.ready_ns() + self.task.bound_ms * 1_000_000);
        }
        self.phases.current = Phase::Healing { until_ns: self.now_ns + span_ns, again: false };
    }

    /// Whether this is the time in which faults come and go.
    pub(super) fn is_in_main_phase(&self) -> bool {
        matches!(self.phases.current, Phase::Main(_) | Phase::Waiting(_)) && !self.phases.heals
    }
}
