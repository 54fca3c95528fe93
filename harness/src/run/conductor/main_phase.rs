//! Sequences the main phase: the scenes, the waits and checks between them, and the extensions after the plan.
//!
//! A scene may check replicas and keys before it begins, since more load could hide damage. If a check fails or a real
//! system stays unavailable, the rest of the plan is skipped.

use serde_json::json;
use temblor_checkers::copies::Occasion;
use temblor_checkers::logs::FAULT_FREE;
use temblor_workloads::plan::{Fault, SceneCheck};

use super::Conductor;
use crate::run::commands::Command;
use crate::run::nemesis::{Nemesis, fault_ids};
use crate::run::nodes::state::Stage;
use crate::run::phases::extension::{covering_duration_us, is_between_faults, move_to_traffic};
use crate::run::phases::final_writes::FinalWrites;
use crate::run::phases::replicas::scenes::CheckState;
use crate::run::phases::scenes::{PendingCheck, SceneWait, WaitStep};
use crate::run::phases::{POLL_NS, Phase};
use crate::run::recorder::Type;
use crate::run::requests::Requests;
use crate::run::schedule::{Schedule, ScheduleEntry, position};

/// The interval between two writes at each node, in ns.
const WRITE_NS: u64 = 10_000_000;

impl Conductor<'_> {
    /// Schedules the plan, and starts its clock, the lag samples and the background load. Served disks are flushed
    /// first, so that no power failure loses the cluster's set-up.
    pub(super) fn begin_main_phase(&mut self) {
        self.run.phases.main_phase_ns = self.run.now_ns;
        self.schedule = Schedule::new(self.run.task.plan, self.run.now_ns);
        self.out.flush_disks(&self.run);

        // The executor must report the frames that entries of the plan wait for.
        let anchors: Vec<_> = self.schedule.frame_anchors().cloned().collect();
        if !anchors.is_empty() {
            self.out.outbox.push(Command::WatchFrames(anchors));
        }

        self.lag_samples.begin(&self.run, &mut self.out);
        // Enter `Phase::Main`, from time 0 of the plan until its first scene or its end.
        self.play_from(0);
        self.background.advance(&self.run, &self.nodes, &self.nemesis, &mut self.out);
    }

    /// Lets the plan's clock run from this time of the plan until the next scene, or until its end.
    fn play_from(&mut self, from_us: u64) {
        let plan = self.run.task.plan;
        let until_us =
            plan.scenes.get(self.run.phases.scenes.begun).map_or(plan.length_us, |next| next.at_us.min(plan.length_us));
        self.run.phases.current = Phase::Main(self.run.now_ns + (until_us - from_us) * 1_000);
    }

    /// Continues the wait before the next scene, and begins that scene or its checks once the wait is over.
    pub(super) fn poll_scene(&mut self, mut wait: SceneWait) {
        if let Some(check) = wait.check {
            return self.poll_check(wait, check);
        }

        match self.with_scenes(|scenes, cx| scenes.poll_wait(&mut wait, cx)) {
            WaitStep::Wait => {}
            WaitStep::Probe(nodes) => self.with_requests(|requests, cx| requests.probe_ready_nodes(nodes, cx)),
            WaitStep::ProbeIdleNodes { since } => {
                self.with_requests(|requests, cx| requests.probe_nodes_idle_since(since, cx))
            }
            WaitStep::Over => return self.end_wait(wait),
            WaitStep::ConditionMet => {
                self.heal_or_drop(&self.run.task.plan.scenes[self.run.phases.scenes.begun].skips);
                return self.end_wait(wait);
            }
            WaitStep::Expired => {
                self.coverage.expired.push(self.run.phases.scenes.begun);
                return self.end_wait(wait);
            }
            WaitStep::CutShort(why) => return self.cut_short(why),
        }
        self.run.phases.current = Phase::Waiting(wait);
    }

    /// Begins the next scene, or first the checks that it asks for.
    fn end_wait(&mut self, wait: SceneWait) {
        // A check is due if the system's replicas are compared, after its first start. Unless it asks for a full
        // recovery, it is skipped under faults and soon after another comparison.
        match self.run.task.plan.scenes[self.run.phases.scenes.begun].check {
            Some(check) if self.replicas.is_check_due(check, &self.run, &self.nemesis) => {
                self.begin_scene_check();
                self.poll_check(wait, PendingCheck::Replicas(check));
            }
            _ => self.check_keys(wait),
        }
    }

    /// Checks that keys can still be read and written, if that is due, or else begins the scene.
    fn check_keys(&mut self, wait: SceneWait) {
        if self.checks.episode_keys.begin_check(&self.run, &self.requests) {
            self.poll_check(wait, PendingCheck::Keys);
        } else {
            self.begin_scene();
        }
    }

    /// Advances a check, and moves on to the next check or the scene once it has passed.
    fn poll_check(&mut self, wait: SceneWait, check: PendingCheck) {
        let state = match check {
            PendingCheck::Replicas(wanted) => {
                self.replicas.advance_scene_check(wanted, &self.run, &self.nodes, &self.nemesis, &mut self.out)
            }
            PendingCheck::Keys => self.with_checks(|checks, requests, cx| {
                checks.episode_keys.advance_check(&checks.recovery, &mut checks.final_writes, requests, cx)
            }),
            PendingCheck::ReplicasAfterKeys => self.replicas.advance_scene_check(
                SceneCheck::Recovered,
                &self.run,
                &self.nodes,
                &self.nemesis,
                &mut self.out,
            ),
        };

        if state == CheckState::Unproven {
            self.coverage.expired.push(self.run.phases.scenes.begun);
        }

        match (state, check) {
            (CheckState::Passed, PendingCheck::Replicas(_)) => self.check_keys(wait),
            (CheckState::Passed | CheckState::Unproven, PendingCheck::Keys)
                if self.replicas.is_check_due(SceneCheck::Recovered, &self.run, &self.nemesis) =>
            {
                self.begin_scene_check();
                self.poll_check(wait, PendingCheck::ReplicasAfterKeys);
            }
            (CheckState::Passed | CheckState::Unproven, _) => self.begin_scene(),
            (CheckState::Failed, PendingCheck::Keys) => {
                self.cut_short("a key could not be read or written in time, and a restart could have hidden that")
            }
            (CheckState::Failed, _) => {
                self.cut_short("the replicas did not agree, and more load could have hidden that")
            }
            (CheckState::Pending, _) => {
                self.run.phases.current = Phase::Waiting(wait.for_check(check, self.run.now_ns));
            }
        }
    }

    fn begin_scene_check(&mut self) {
        // Pause the background requests: under load, no two copies are ever read at the same position.
        self.background.interrupt(&mut self.out);
        self.replicas.begin_comparison(Occasion::Scene, &self.run, &mut self.out);
    }

    /// Begins the next scene: binds its leader's name, heals the faults that it ends, and resumes the plan's clock.
    fn begin_scene(&mut self) {
        self.coverage.scenes_ns.push(self.run.now_ns);
        let plan = self.run.task.plan;
        let scene = &plan.scenes[self.run.phases.scenes.begun];

        // The scene may want one name to mean the leader. That name and the actual leader's then change places.
        if let Some(name) = &scene.leader {
            self.nodes.swap_with_leader(position(plan, name), &self.run);
        }

        // A scene that requires a full recovery begins a new episode.
        if scene.check == Some(SceneCheck::Recovered) {
            self.checks.episode_keys.last_request_before_episode = self.requests.clients.latest_msg_id();
        }
        self.run.phases.scenes.begun += 1;
        self.run.phases.scenes.last_request_before_scene = self.requests.clients.latest_msg_id();

        // All later times of the plan shift by the length of the wait.
        self.run.phases.scenes.waited_ns += self.run.now_ns.saturating_sub(self.run.run_time_ns(scene.at_us));
        self.schedule.begin_scene(self.run.now_ns);
        self.heal_or_drop(&scene.heals);
        self.play_from(scene.at_us);
    }

    /// Heals the faults with these ids. Those that have not begun are dropped.
    fn heal_or_drop(&mut self, ids: &[u32]) {
        for id in ids {
            // The fault may still be waiting for its trigger.
            self.triggers.cancel_wait(*id, &self.run);
            if self.run.phases.scenes.faults.healed.insert(*id) {
                self.schedule.push(self.run.now_ns, ScheduleEntry::HealFault(*id));
            }
        }
    }

    /// Leaves out the rest of a real system's scenes, because they could show nothing more.
    pub(super) fn cut_short(&mut self, why: &str) {
        self.run.phases.scenes.is_cut_short = true;
        // The check of the keys before a scene may have writes under way. They are not retried.
        self.checks.final_writes = FinalWrites::default();
        self.out.notes.push(format!("the rest of the plan was skipped because {why}"));
        self.run.phases.current = Phase::Main(self.run.now_ns);
    }

    /// Skips the remaining scenes after a node exit that no fault explains, if that exit decides the verdict.
    pub(super) fn cut_short_for_exit(&mut self, node: usize) {
        let header = self.run.task.header;

        // The exit is a sure violation only if `survives` is checked, and all faults stay within the system's model.
        let are_faults_within_model = header.beyond.is_empty();
        let must_survive = are_faults_within_model
            && header.require.as_ref().is_none_or(|names| names.iter().any(|name| name == "survives"));
        let has_scenes =
            self.run.task.is_real && !self.run.task.plan.scenes.is_empty() && !self.run.phases.scenes.is_cut_short;
        if must_survive
            && has_scenes
            && !self.nemesis.is_shutting_down(node)
            && matches!(self.run.phases.current, Phase::Main(_) | Phase::Waiting(_))
        {
            self.cut_short(&format!("{} exited by itself", self.run.name(node)));
        }
    }

    /// Handles the end of the plan. Extends the main phase for a test that requests its own faults, for a load test
    /// that outlasts the plan, or to repeat faults without an effect (each call returns whether it did). Else heals.
    pub(super) fn end_main_phase(&mut self) {
        if self.user_tests.awaits_scripted_tests(&self.run, &self.scripts, &self.suite) {
            self.run.phases.current = Phase::Main(self.run.now_ns + POLL_NS);
            return;
        }

        // Each extension leads back here, but the plan is dropped only before the first one.
        if !self.extension.has_begun() {
            self.drop_rest_of_plan();
        }
        if !self.cover_long_test() && !self.repeat_ineffective_faults() {
            self.compare_and_heal();
        }
    }

    /// Drops the entries of the plan that have not begun, except for version changes, and notes how many there were.
    fn drop_rest_of_plan(&mut self) {
        // Entries that wait for a trigger go back to the schedule first, so that they are counted.
        self.triggers.cancel_all_waits(&self.run, &mut self.schedule);
        self.with_nemesis(Nemesis::keep_version_changes);
        let mut notes = self.schedule.drop_plan();
        notes.extend(self.requests.drop_queued_operations(&self.run, &self.nodes));

        // A plan that was cut short already has a note that says so.
        if !self.run.phases.scenes.is_cut_short {
            self.out.notes.extend(notes);
        }
    }

    /// Extends the main phase while a load test is in its first execution, for at most as long as the same test took
    /// when it passed before the faults. The run would wait for it anyway. Returns whether the phase was extended.
    fn cover_long_test(&mut self) -> bool {
        if !self.extension.may_cover_long_test(&self.run, &self.nemesis, &self.scripts) {
            return false;
        }

        let Some(at) = self.extension.next_covering_fault(&self.run, &self.user_tests) else {
            self.readiness.reset(&mut self.out);
            self.extension.note_covering_faults(&mut self.out);
            return false;
        };

        // The first call ends the faults that the plan has left active.
        if !self.extension.has_begun() {
            self.with_nemesis(Nemesis::heal_all);
        }

        // `are_all_ready` also starts the nodes' readiness checks. Their successes count until they are reset.
        if !is_between_faults(&self.nodes, &self.nemesis)
            || !self.readiness.are_all_ready(&self.run, &self.nodes, &mut self.out)
        {
            self.extension.restart_cover_pause(&self.run);
        } else if self.extension.take_cover_turn(&self.run) {
            self.readiness.reset(&mut self.out);
            let fault = self.repetition_of(at, covering_duration_us(self.run.task.plan, at));
            self.inject(&fault);
        }
        self.run.phases.current = Phase::Main(self.run.now_ns + WRITE_NS);
        true
    }

    /// Extends the main phase of a real system to repeat requested faults that have had no effect, if the plan allows
    /// that. Returns whether the phase was extended.
    fn repeat_ineffective_faults(&mut self) -> bool {
        let Some(overtime_us) = self.run.task.plan.surroundings.overtime_us else { return false };
        if !self.run.task.is_real {
            return false;
        }

        // An active repetition may finish even if no other is needed.
        let is_repetition_running = self.extension.repeat_deadline_ns.is_some() && !self.nemesis.is_idle();
        let ineffective = self.extension.find_ineffective_fault(&self.run, &self.nemesis, &self.scripts, &self.out);
        let is_done = !is_repetition_running && ineffective.is_none();
        if is_done
            || self.run.phases.scenes.is_cut_short
            || self.nemesis.has_membership_change()
            || self.extension.repeat_deadline_ns.is_some_and(|until_ns| self.run.now_ns >= until_ns)
        {
            self.extension.note_repetitions(&self.run, &mut self.out);
            return false;
        }

        if self.extension.repeat_deadline_ns.is_none() {
            self.extension.repeat_deadline_ns = Some(self.run.now_ns + overtime_us * 1_000);
            self.with_nemesis(Nemesis::heal_all);
        }

        if is_between_faults(&self.nodes, &self.nemesis)
            && let Some((name, at)) = ineffective
        {
            let for_us = self.extension.count_repetition(&name, overtime_us);
            let mut fault = self.repetition_of(at, for_us);
            move_to_traffic(&mut fault, &name, &self.run, &self.nodes, &self.connections);
            self.inject(&fault);
        }

        self.with_requests(Requests::probe_unoccupied_nodes);
        self.run.phases.current = Phase::Main(self.run.now_ns + WRITE_NS);
        true
    }

    /// Records a repetition of the fault at this position of the plan, and returns it.
    fn repetition_of(&mut self, at: usize, for_us: u64) -> Fault {
        // Take the nth id that the plan does not use. The 0th is reserved for the partition that cuts off the nodes
        // that stay faulty after the heal.
        let id = fault_ids::unused(self.run.task.plan, 1 + self.run.phases.repeated.len());
        self.run.phases.repeated.insert(id, at);
        self.run.task.plan.faults[at].repeated(id, for_us).expect("it was chosen for that")
    }

    /// Tracks the current fault-free period, and records it once it has ended, if it was longer than the time to
    /// settle.
    pub(super) fn track_fault_free_period(&mut self) {
        if !self.run.guarantees.watches_logs {
            return;
        }
        let is_fault_free = self.run.is_in_main_phase()
            && self.nemesis.is_idle()
            && !self.run.phases.is_in_first_start()
            && self.nodes.iter().all(|node| node.stage == Stage::Ready && node.impaired_by.is_none());
        if is_fault_free {
            self.run.phases.fault_free_since_ns.get_or_insert(self.run.now_ns);
            return;
        }

        let Some(since_ns) = self.run.phases.fault_free_since_ns.take() else { return };
        let during_us = (self.run.now_ns - since_ns) / 1_000;
        let is_judged = self.run.demands_deliveries() || self.run.demands_leaders();
        if during_us > self.run.task.bound_ms * 1_000 && is_judged && !self.is_over() {
            self.out.recorder.nemesis(Type::Info, FAULT_FREE, &json!({ "during_us": during_us }));
        }
    }
}
