//! Plays the scenes of a plan, and waits for the system between them.
//!
//! Systems recover at different speeds, so the plan's clock stops before each scene until a probe succeeds, or until
//! one of the scene's own conditions holds. A scene may then check replicas and keys, before more load can hide damage.
//! One that requires a full recovery begins a new episode. If a check fails or a real system stays unavailable, the
//! rest of the plan is skipped.
//!
//! A plan cannot know who will lead, so a scene may also swap one node name with that of its role's current leader.
//!
//! When `Phase::Main` runs out, the conductor takes a [`SceneWait`] from `next_scene`, and calls `poll_scene` for as
//! long as the phase is `Waiting`. That ends in `begin_scene` or `cut_short`.
//!
//! The progress through the scenes is `phases.scenes`. Requests are numbered in the order of sending, so a number also
//! marks a point in time.

use std::collections::BTreeMap;
use std::ops::Range;

use temblor_workloads::plan::{Condition, SceneCheck};

use super::Phase;
use super::conditions::FaultProgress;
use super::episode_keys::EpisodeKeys;
use super::final_writes::FinalWrites;
use super::replicas::scenes::CheckState;
use crate::host::text::counted;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::requests::clients::Pending;
use crate::run::schedule::position;

/// The interval at which the wait checks its condition, in ns.
const POLL_NS: u64 = 10_000_000;
/// The most probes that a node gets while a scene waits for its conditions.
const PROBES_MAX: u64 = 16;
/// The interval between two probes, in ns.
const PROBE_NS: u64 = 250_000_000;

/// The progress through the scenes of a plan.
#[derive(Debug, Default)]
pub(in crate::run) struct Scenes {
    /// The number of scenes that have begun, which is also the index of the next one.
    pub begun: usize,
    /// Which of the plan's faults have begun, and which a scene has healed.
    pub faults: FaultProgress,
    /// The check that the keys of an episode can still be read and written.
    pub key_check: EpisodeKeys,
    /// The number of the last request before the current scene, whose own requests have higher numbers.
    pub last_request_before_scene: u64,
    /// The number of scenes that were forced: they began although the system did not work.
    forced_count: usize,
    /// Whether the latest wait for a working system ended by forcing its scene.
    was_forced: bool,
    /// Whether the remaining scenes are skipped.
    pub is_cut_short: bool,
    /// How long the plan's clock has stood still between scenes, in ns.
    waited_ns: u64,
    /// For each role, the two nodes whose names have changed places.
    pub swapped: BTreeMap<usize, (usize, usize)>,
}

/// The wait before a scene.
#[derive(Debug)]
pub(in crate::run) struct SceneWait {
    /// The deadline of the wait, in ns.
    until_ns: u64,
    /// The time of the next check, in ns.
    pub poll_ns: u64,
    /// The time of the next round of probes, in ns.
    probe_ns: u64,
    /// When the wait began.
    begun_ns: u64,
    /// The number of the last request before all nodes were ready.
    last_request_before_ready: u64,
    /// Whether all nodes have been ready since the wait began.
    was_ready: bool,
    /// The check that is under way, once all other waiting is over.
    check: Option<PendingCheck>,
}

/// The checks before a scene, in their order.
#[derive(Clone, Copy, Debug)]
enum PendingCheck {
    Replicas(SceneCheck),
    Keys,
    /// A replica may diverge only when a damaged key is overwritten.
    ReplicasAfterKeys,
}

impl Conductor<'_> {
    /// The node that a name in the plan now means, if the number of begun scenes is in `scenes` and the final heal has
    /// not begun.
    pub(crate) fn node_in_scenes(&self, name: &str, scenes: &Range<usize>) -> Option<usize> {
        (scenes.contains(&self.phases.scenes.begun) && !self.phases.has_heal_begun)
            .then(|| self.cluster().resolve_name(name))
    }

    /// The time of the run, in ns, for a time of the plan in the current scene.
    pub(in crate::run) fn run_time_ns(&self, at_us: u64) -> u64 {
        self.report.main_phase_ns + self.phases.scenes.waited_ns + at_us * 1_000
    }

    /// Lets the plan's clock run from this time of the plan until the next scene, or until its end.
    pub(super) fn play_from(&mut self, from_us: u64) {
        let plan = self.task.plan;
        let until_us =
            plan.scenes.get(self.phases.scenes.begun).map_or(plan.length_us, |next| next.at_us.min(plan.length_us));
        self.phases.current = Phase::Main(self.now_ns + (until_us - from_us) * 1_000);
    }

    /// The wait for the next scene, if there is one.
    pub(super) fn next_scene(&self) -> Option<SceneWait> {
        let scene = self.task.plan.scenes.get(self.phases.scenes.begun)?;
        if scene.at_us >= self.task.plan.length_us || self.phases.scenes.is_cut_short {
            return None;
        }

        // A plan may begin before the cluster is up. During this first start, nodes get their start-up time on top of
        // the wait.
        let startup_ns = if self.phases.is_in_first_start()
            && scene.until.as_ref().is_none_or(|until| until.contains(&Condition::Ready))
        {
            self.task.ready_ns()
        } else {
            0
        };

        Some(SceneWait {
            until_ns: self.now_ns + startup_ns + scene.wait_us * 1_000,
            poll_ns: self.now_ns,
            probe_ns: self.now_ns,
            begun_ns: self.now_ns,
            last_request_before_ready: self.requests.clients().latest_msg_id(),
            was_ready: true,
            check: None,
        })
    }

    /// The current scene's start time in the plan, and how long it has lasted, both in us. `None` outside the scenes.
    pub(in crate::run) fn current_scene_times(&self) -> Option<(u64, u64)> {
        if self.phases.has_heal_begun {
            return None;
        }

        let current = self.phases.scenes.begun.checked_sub(1)?;
        let at_us = self.task.plan.scenes.get(current)?.at_us;
        Some((at_us, self.now_ns.saturating_sub(self.run_time_ns(at_us)) / 1_000))
    }

    /// Leaves out the rest of a real system's scenes, because they could show nothing more.
    pub(in crate::run) fn cut_short(&mut self, why: &str) {
        self.phases.scenes.is_cut_short = true;
        // The check of the keys before a scene may have writes under way. They are not retried.
        self.phases.final_writes = FinalWrites::default();
        self.report.notes.push(format!("the rest of the plan was skipped because {why}"));
        self.phases.current = Phase::Main(self.now_ns);
    }

    /// Ends the main phase of a plan without faults, whose suite has run.
    pub(in crate::run) fn end_suite_early(&mut self) {
        self.phases.scenes.is_cut_short = true;
        self.end_script();
    }

    /// Skips the remaining scenes after a node exit that no fault explains, if that exit decides the verdict.
    pub(in crate::run) fn cut_short_for_exit(&mut self, node: usize) {
        let header = self.task.header;

        // The exit is a sure violation only if `survives` is checked, and all faults stay within the system's model.
        let are_faults_within_model = header.beyond.is_empty();
        let must_survive = are_faults_within_model
            && header.require.as_ref().is_none_or(|names| names.iter().any(|name| name == "survives"));
        let has_scenes = self.task.is_real && !self.task.plan.scenes.is_empty() && !self.phases.scenes.is_cut_short;
        if must_survive
            && has_scenes
            && !self.nemesis.is_shutting_down(node)
            && matches!(self.phases.current, Phase::Main(_) | Phase::Waiting(_))
        {
            self.cut_short(&format!("{} exited by itself", self.name(node)));
        }
    }

    /// Begins the next scene if the system works, or has had its time.
    pub(super) fn poll_scene(&mut self, mut wait: SceneWait) {
        let plan = self.task.plan;
        if let Some(check) = wait.check {
            return self.poll_check(wait, check);
        }
        if let Some(until) = &plan.scenes[self.phases.scenes.begun].until {
            return self.poll_conditions(wait, until);
        }

        // The wait does not run out while a user's script pauses the faults, or the user's tests have yet
        // to use the system.
        let awaits_test_traffic = !plan.faults.is_empty() && self.awaits_test_traffic(wait.begun_ns);
        if self.are_faults_paused() || awaits_test_traffic {
            wait.until_ns = wait.until_ns.max(self.now_ns + plan.scenes[self.phases.scenes.begun].wait_us * 1_000);
        }

        // Only a write that was sent after all nodes were ready shows that the system works.
        let is_fault_free = self.is_fault_free_for_scene();
        let is_ready = is_fault_free
            && self.nodes.iter().all(|node| node.stage != Stage::Starting)
            && !self.phases.is_in_first_start();
        if !is_ready {
            wait.last_request_before_ready = self.requests.clients().latest_msg_id();
            wait.was_ready = false;
        }
        let is_working = is_ready && !awaits_test_traffic && self.has_worked_since(wait.last_request_before_ready);
        let is_expired = self.now_ns >= wait.until_ns;
        // Passed readiness checks count until they are reset, and must not outlive this wait or a disturbance.
        if is_working || !is_ready || is_expired {
            self.reset_readiness_checks();
        }

        if is_working {
            self.phases.scenes.was_forced = false;
            return self.end_wait(wait);
        }
        // No fault is running (`is_idle`), so none will restart a node.
        let is_cluster_down =
            is_fault_free && self.nemesis.is_idle() && self.nodes.iter().all(|node| node.stage == Stage::Down);
        if is_cluster_down || is_expired {
            return self.force_or_skip_scene(wait, is_cluster_down);
        }

        if is_ready && self.now_ns >= wait.probe_ns {
            wait.probe_ns = self.now_ns + PROBE_NS;
            self.probe_nodes_idle_since(wait.last_request_before_ready);
        }
        wait.poll_ns = self.now_ns + POLL_NS;
        self.phases.current = Phase::Waiting(wait);
    }

    /// Whether nothing holds up the next scene: a script's pause, a reboot, an action, a membership change, or an entry
    /// of the plan that waits for an event.
    fn is_fault_free_for_scene(&self) -> bool {
        let plan = self.task.plan;

        // A queued change counts too, because it begins a moment after the one before it.
        let has_queued_change = self.nemesis.queued_changes().iter().any(|at| plan.faults[*at].fault.changes_members());
        !self.are_faults_paused()
            && !self.nemesis.is_rebooting()
            && !self.nemesis.is_running_action()
            && !self.nemesis.is_changing_members()
            && !has_queued_change
            && self.triggers.are_over(self.now_ns)
    }

    /// Whether a write after request number `since` has succeeded, or the plan has no operations. If the user's tests
    /// make all the load, the nodes' readiness checks decide instead.
    fn has_worked_since(&mut self, since: u64) -> bool {
        if self.has_only_tests() {
            return self.are_all_ready();
        }
        self.phases.recovery.last_write > since || self.task.plan.operations.is_empty()
    }

    /// Probes each node that has no open request after request number `since`.
    fn probe_nodes_idle_since(&mut self, since: u64) {
        for node in 0..self.nodes.len() {
            if !self.is_busy_since(node, since) {
                self.send_probe(node);
            }
        }
        self.phases.probe_rounds += 1;
    }

    /// Ends a wait although the system does not work. Skips the rest of the plan if a real system should work by now.
    fn force_or_skip_scene(&mut self, wait: SceneWait, is_cluster_down: bool) {
        if self.task.is_real {
            let scene = &self.task.plan.scenes[self.phases.scenes.begun];

            // A wait counts against the system only if it allowed the full time to recover, and was not the first. A
            // handwritten plan may wait for less, or be about a system that never serves.
            let allowed_full_recovery = scene.wait_us / 1_000 >= self.task.bound_ms && self.phases.scenes.begun > 0;
            // Nodes that got ready during the wait had only a part of it, which is excused unless the previous wait ran
            // out too. `is_undisturbed` means that no fault is running, except crashes whose nodes have restarted.
            let had_enough_time = (allowed_full_recovery && (wait.was_ready || self.phases.scenes.was_forced))
                || self.phases.is_in_first_start();
            if is_cluster_down || (had_enough_time && self.nemesis.is_undisturbed()) {
                return self.cut_short("the system was unavailable although no fault was active");
            }
            if scene.check == Some(SceneCheck::Recovered) {
                return self.cut_short("the system had not recovered from the last episode");
            }
        }

        self.phases.scenes.was_forced = true;
        self.phases.scenes.forced_count += 1;
        self.end_wait(wait);
    }

    /// Begins the next scene if one of its conditions holds, or its wait is over.
    fn poll_conditions(&mut self, mut wait: SceneWait, until: &[Condition]) {
        let scene = &self.task.plan.scenes[self.phases.scenes.begun];
        let is_expired = self.now_ns >= wait.until_ns;

        let is_met = until.iter().any(|condition| self.is_condition_met(condition, wait.last_request_before_ready));
        if is_met || self.awaits_only_removed_faults(until) {
            // This scene ends (`lifts`) a fault once the user's tests have run under it. Report a test that hung.
            if until.contains(&Condition::Tested)
                && !scene.lifts.is_empty()
                && let Some(test) = self.overdue_test()
            {
                let note = format!(
                    "{test} was still waiting at its limit, so the fault was lifted; its client may have no timeout"
                );
                self.report.notes.push(note);
            }
            if is_met {
                self.heal_or_drop(&scene.skips);
            }
            return self.end_wait(wait);
        }

        // Skip the rest if a node has had the full time to get ready, without faults. The final heal waits for it
        // again.
        if is_expired
            && self.task.is_real
            && until.contains(&Condition::Ready)
            && scene.wait_us / 1_000 >= self.task.bound_ms
            && self.nemesis.is_undisturbed()
        {
            return self.cut_short("a node did not become ready although no fault was active");
        }
        if is_expired {
            // A wait without conditions is a plain pause, which is meant to run out.
            if !until.is_empty() {
                self.coverage.expired.push(self.phases.scenes.begun);
            }
            return self.end_wait(wait);
        }

        if self.now_ns >= wait.probe_ns {
            wait.probe_ns = self.now_ns + (scene.wait_us * 1_000 / PROBES_MAX).max(POLL_NS);
            self.probe_awaited_nodes(until);
        }
        wait.poll_ns = (self.now_ns + POLL_NS).min(wait.until_ns);
        self.phases.current = Phase::Waiting(wait);
    }

    /// Whether all conditions name faults that the plan lacks. Any fault can be removed from a plan.
    fn awaits_only_removed_faults(&self, until: &[Condition]) -> bool {
        !until.is_empty()
            && until
                .iter()
                .all(|condition| matches!(condition, Condition::Fault(id) if self.fault_by_id(*id).is_none()))
    }

    /// Begins the next scene, or first the checks that it asks for.
    fn end_wait(&mut self, wait: SceneWait) {
        // A check is due if the system's replicas are compared, after its first start. Unless it asks for a full
        // recovery, it is skipped under faults and soon after another comparison.
        match self.task.plan.scenes[self.phases.scenes.begun].check {
            Some(check) if self.is_check_due(check) => {
                self.begin_scene_check();
                self.poll_check(wait, PendingCheck::Replicas(check));
            }
            _ => self.check_keys(wait),
        }
    }

    /// Checks that keys can still be read and written, if that is due, or else begins the scene.
    fn check_keys(&mut self, wait: SceneWait) {
        if self.begin_key_check() {
            self.poll_check(wait, PendingCheck::Keys);
        } else {
            self.begin_scene();
        }
    }

    /// Advances a check, and moves on to the next check or the scene once it has passed.
    fn poll_check(&mut self, wait: SceneWait, check: PendingCheck) {
        let state = match check {
            PendingCheck::Replicas(wanted) => self.advance_scene_check(wanted),
            PendingCheck::Keys => self.advance_key_check(),
            PendingCheck::ReplicasAfterKeys => self.advance_scene_check(SceneCheck::Recovered),
        };

        match (state, check) {
            (CheckState::Passed, PendingCheck::Replicas(_)) => self.check_keys(wait),
            (CheckState::Passed, PendingCheck::Keys) if self.is_check_due(SceneCheck::Recovered) => {
                self.begin_scene_check();
                self.poll_check(wait, PendingCheck::ReplicasAfterKeys);
            }
            (CheckState::Passed, _) => self.begin_scene(),
            (CheckState::Failed, PendingCheck::Keys) => {
                self.cut_short("a key could not be read or written in time, and a restart could have hidden that")
            }
            (CheckState::Failed, _) => {
                self.cut_short("the replicas did not agree, and more load could have hidden that")
            }
            (CheckState::Pending, _) => {
                self.phases.current =
                    Phase::Waiting(SceneWait { check: Some(check), poll_ns: self.now_ns + POLL_NS, ..wait });
            }
        }
    }

    /// Whether a check before a scene is under way.
    pub(in crate::run) fn is_checking_scene(&self) -> bool {
        matches!(self.phases.current, Phase::Waiting(SceneWait { check: Some(_), .. }))
    }

    /// Records a moment at which the system may lose data, so that earlier reads don't count for the episode.
    pub(in crate::run) fn forget_episode_reads(&mut self) {
        self.phases.scenes.key_check.forget_reads(self.requests.clients().latest_msg_id());
    }

    /// Records whether a real system has served a request.
    pub(in crate::run) fn note_service(&mut self, pending: Pending, is_served: bool) {
        if !self.task.is_real {
            return;
        }

        if is_served {
            self.phases.scenes.key_check.note_served(pending);
        }

        // For coverage, remember whether each node has served all its requests in this scene. `resolve_name` undoes the
        // swap with the leader, so that the node counts under its name in the plan.
        if pending.msg_id > self.phases.scenes.last_request_before_scene {
            let key = (self.phases.scenes.begun, self.cluster().resolve_name(self.name(pending.node)));
            *self.coverage.served.entry(key).or_insert(true) &= is_served;
        }
    }

    /// Begins the next scene: binds its leader's name, heals the faults that it ends, and resumes the plan's clock.
    fn begin_scene(&mut self) {
        self.coverage.scenes_ns.push(self.now_ns);
        let plan = self.task.plan;
        let scene = &plan.scenes[self.phases.scenes.begun];

        // The scene may want one name to mean the leader. That name and the actual leader's then change places.
        if let Some(node) = scene.leader.as_ref().map(|name| position(plan, name)) {
            let role = self.layout.role_of(node);
            if let Some(leader) = self.cluster().leader_of(role) {
                self.phases.scenes.swapped.insert(role, (node, leader));
            }
        }

        // A scene that requires a full recovery begins a new episode.
        if scene.check == Some(SceneCheck::Recovered) {
            self.phases.scenes.key_check.last_request_before_episode = self.requests.clients().latest_msg_id();
        }
        self.phases.scenes.begun += 1;
        self.phases.scenes.last_request_before_scene = self.requests.clients().latest_msg_id();

        // All later times of the plan shift by the length of the wait.
        self.phases.scenes.waited_ns += self.now_ns.saturating_sub(self.run_time_ns(scene.at_us));
        self.schedule.begin_scene(self.now_ns);
        self.heal_or_drop(&scene.lifts);
        self.play_from(scene.at_us);
    }

    /// Adds a note about the scenes that did not begin with a working system.
    pub(super) fn note_forced_scenes(&mut self) {
        let Scenes { begun, forced_count: forced, .. } = self.phases.scenes;
        if forced > 0 {
            self.report.notes.push(format!(
                "the plan continued before the system had recovered, in {forced} of {}",
                counted(begun, "wait", "waits")
            ));
        }
    }
}
