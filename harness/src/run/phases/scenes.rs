//! Scenes: the plan waits until the system works, and then one of its names stands for the leader.

use std::collections::BTreeMap;
use std::ops::Range;

use temblor_workloads::plan::{Condition, SceneCheck};

use super::Phase;
use super::conditions::Progress;
use super::episode_keys::EpisodeKeys;
use super::replicas::scenes::CheckState;
use super::rewrite::Rewrite;
use crate::host::text::counted;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::requests::clients::Pending;
use crate::run::schedule::position;

/// The interval at which the wait checks its condition, in ns.
const LOOK_NS: u64 = 10_000_000;
/// A scene with conditions makes at most so many attempts to write at a node.
const PROBES_MAX: u64 = 16;
/// The interval between attempts to write, in ns.
const PROBE_NS: u64 = 250_000_000;

/// The progress through the scenes of a plan.
#[derive(Debug, Default)]
pub(in crate::run) struct Scenes {
    /// How many have begun.
    pub begun: usize,
    pub faults: Progress,
    pub keys: EpisodeKeys,
    /// The number of the last request before the latest one.
    pub first_request: u64,
    /// How many of them began although the system did not work.
    forced: usize,
    /// Whether the last one did, and whether the others are left out.
    was_forced: bool,
    pub is_cut_short: bool,
    /// How long the plan's clock has stood still before them, in ns.
    waited_ns: u64,
    /// For each role, the two nodes whose names have changed places.
    pub swapped: BTreeMap<usize, (usize, usize)>,
}

/// The wait before a scene.
#[derive(Debug)]
pub(in crate::run) struct Wait {
    until_ns: u64,
    /// The time of the next check, in ns.
    pub look_ns: u64,
    probe_ns: u64,
    begun_ns: u64,
    /// The number of the last request before all nodes were ready.
    since: u64,
    /// Whether they were from its beginning on.
    was_ready: bool,
    /// The check that is under way, once all other waiting is over.
    check: Option<Check>,
}

/// The checks before a scene, in their order.
#[derive(Clone, Copy, Debug)]
enum Check {
    Replicas(SceneCheck),
    Keys,
    /// A replica may diverge only when a damaged key is overwritten.
    ReplicasAfterKeys,
}

impl Conductor<'_> {
    /// That node, as long as so many scenes have begun.
    pub(crate) fn node_in_scenes(&self, name: &str, scenes: &Range<usize>) -> Option<usize> {
        (scenes.contains(&self.phases.scenes.begun) && !self.phases.heals).then(|| self.cluster().meant(name))
    }

    /// The time of the run, in ns, for a time of the plan in the current scene.
    pub(in crate::run) fn due_ns(&self, at_us: u64) -> u64 {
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
    pub(super) fn next_scene(&self) -> Option<Wait> {
        let scene = self
            .task
            .plan
            .scenes
            .get(self.phases.scenes.begun)
            .filter(|scene| scene.at_us < self.task.plan.length_us && !self.phases.scenes.is_cut_short)?;
        let start_ns = if self.phases.is_in_first_start()
            && scene.until.as_ref().is_none_or(|until| until.contains(&Condition::Ready))
        {
            self.task.ready_ns()
        } else {
            0
        };
        let (until_ns, since) = (self.now_ns + start_ns + scene.wait_us * 1_000, self.requests.clients().latest());
        Some(Wait {
            until_ns,
            look_ns: self.now_ns,
            probe_ns: self.now_ns,
            begun_ns: self.now_ns,
            since,
            was_ready: true,
            check: None,
        })
    }

    /// When the present scene begins in the plan, and for how long it has lasted, in us.
    pub(in crate::run) fn present_scene(&self) -> Option<(u64, u64)> {
        let at_us =
            self.task.plan.scenes.get(self.phases.scenes.begun.checked_sub(1)?).filter(|_| !self.phases.heals)?.at_us;
        Some((at_us, self.now_ns.saturating_sub(self.due_ns(at_us)) / 1_000))
    }

    /// Leaves out the rest of a real system's scenes, because they could show nothing more.
    pub(in crate::run) fn cut_short(&mut self, why: &str) {
        self.phases.scenes.is_cut_short = true;
        self.phases.rewrite = Rewrite::default();
        self.report.notes.push(format!("the rest of the plan was skipped because {why}"));
        self.phases.current = Phase::Main(self.now_ns);
    }

    /// Does so for a node that has exited without an excuse, if that decides the verdict.
    pub(in crate::run) fn cut_short_for_exit(&mut self, node: usize) {
        let header = self.task.header;
        let is_promised = header.beyond.is_empty()
            && header.require.as_ref().is_none_or(|names| names.iter().any(|name| name == "survives"));
        let has_scenes = self.task.is_real && !self.task.plan.scenes.is_empty() && !self.phases.scenes.is_cut_short;
        if is_promised
            && has_scenes
            && !self.nemesis.is_shutting_down(node)
            && matches!(self.phases.current, Phase::Main(_) | Phase::Waiting(_))
        {
            self.cut_short(&format!("{} exited by itself", self.name(node)));
        }
    }

    /// Begins the next scene if the system works, or has had its time.
    pub(super) fn look_at_scene(&mut self, mut wait: Wait) {
        let plan = self.task.plan;
        if let Some(check) = wait.check {
            return self.look_at_check(wait, check);
        }
        if let Some(until) = &plan.scenes[self.phases.scenes.begun].until {
            return self.look_at_conditions(wait, until);
        }
        let awaits_contact = !plan.faults.is_empty() && self.awaits_contact(wait.begun_ns);
        if self.is_quiet() || awaits_contact {
            wait.until_ns = wait.until_ns.max(self.now_ns + plan.scenes[self.phases.scenes.begun].wait_us * 1_000);
        }
        // The next change begins a moment after the one before it.
        let has_queued_change = self.nemesis.queued_changes().iter().any(|at| plan.faults[*at].fault.changes_members());
        let is_calm = !self.is_quiet()
            && !self.nemesis.is_rebooting()
            && !self.nemesis.is_acting()
            && !self.nemesis.is_changing()
            && !has_queued_change
            && self.triggers.are_over(self.now_ns);
        let is_ready =
            is_calm && self.nodes.iter().all(|node| node.stage != Stage::Starting) && !self.phases.is_in_first_start();
        if !is_ready {
            (wait.since, wait.was_ready) = (self.requests.clients().latest(), false);
        }
        let works = is_ready
            && !awaits_contact
            && match self.has_only_tests() {
                true => self.are_all_ready(),
                false => self.phases.recovery.last_write > wait.since || plan.operations.is_empty(),
            };
        if works || !is_ready || self.now_ns >= wait.until_ns {
            self.forget_readiness();
        }
        let is_gone = is_calm && self.nemesis.is_idle() && self.nodes.iter().all(|node| node.stage == Stage::Down);
        if works || is_gone || self.now_ns >= wait.until_ns {
            let scene = &plan.scenes[self.phases.scenes.begun];
            // A plan by hand may wait for less than the system may take, or be about one that never serves.
            let is_fair = scene.wait_us / 1_000 >= self.task.bound_ms && self.phases.scenes.begun > 0;
            let has_had_its_time =
                is_fair && (wait.was_ready || self.phases.scenes.was_forced) || self.phases.is_in_first_start();
            if self.task.is_real && !works && (is_gone || has_had_its_time && self.nemesis.is_undisturbed()) {
                return self.cut_short("the system was unavailable although no fault was active");
            }
            if self.task.is_real && !works && scene.check == Some(SceneCheck::Recovered) {
                return self.cut_short("the system had not recovered from the last episode");
            }
            self.phases.scenes.was_forced = !works;
            self.phases.scenes.forced += usize::from(!works);
            return self.end_wait(wait);
        }
        if is_ready && self.now_ns >= wait.probe_ns {
            wait.probe_ns = self.now_ns + PROBE_NS;
            for node in 0..self.nodes.len() {
                if !self.is_busy_since(node, wait.since) {
                    self.probe(node);
                }
            }
            self.phases.probe_rounds += 1;
        }
        wait.look_ns = self.now_ns + LOOK_NS;
        self.phases.current = Phase::Waiting(wait);
    }

    /// Begins the next scene if one of its conditions holds, or its wait is over.
    fn look_at_conditions(&mut self, mut wait: Wait, until: &[Condition]) {
        let (scene, is_due) = (&self.task.plan.scenes[self.phases.scenes.begun], self.now_ns >= wait.until_ns);
        // Any fault can be removed from a plan.
        let is_void = |condition: &Condition| matches!(condition, Condition::Fault(id) if self.planned(*id).is_none());
        if until.iter().any(|condition| self.holds(condition, wait.since))
            || !until.is_empty() && until.iter().all(is_void)
        {
            if until.contains(&Condition::Tested)
                && !scene.lifts.is_empty()
                && let Some(test) = self.overdue_test()
            {
                let note = format!(
                    "{test} was still waiting at its limit, so the fault was lifted; its client may have no timeout"
                );
                self.report.notes.push(note);
            }
            return self.end_wait(wait);
        }
        // The heal gives a node that hangs the rest of its time, once.
        if is_due
            && self.task.is_real
            && until.contains(&Condition::Ready)
            && scene.wait_us / 1_000 >= self.task.bound_ms
            && self.nemesis.is_undisturbed()
        {
            return self.cut_short("a node did not become ready although no fault was active");
        }
        if is_due {
            self.sightings.expired.extend((!until.is_empty()).then_some(self.phases.scenes.begun));
            return self.end_wait(wait);
        }
        if self.now_ns >= wait.probe_ns {
            wait.probe_ns = self.now_ns + (scene.wait_us * 1_000 / PROBES_MAX).max(LOOK_NS);
            self.probe_for(until);
        }
        wait.look_ns = (self.now_ns + LOOK_NS).min(wait.until_ns);
        self.phases.current = Phase::Waiting(wait);
    }

    /// Begins the next scene, or first the checks that it asks for.
    fn end_wait(&mut self, wait: Wait) {
        match self.task.plan.scenes[self.phases.scenes.begun].check {
            Some(check) if self.is_check_due(check) => {
                self.begin_scene_check();
                self.look_at_check(wait, Check::Replicas(check));
            }
            _ => self.check_keys(wait),
        }
    }

    fn check_keys(&mut self, wait: Wait) {
        if self.begin_key_check() {
            self.look_at_check(wait, Check::Keys);
        } else {
            self.begin_scene();
        }
    }

    fn look_at_check(&mut self, wait: Wait, check: Check) {
        let state = match check {
            Check::Replicas(wanted) => self.advance_scene_check(wanted),
            Check::Keys => self.advance_key_check(),
            Check::ReplicasAfterKeys => self.advance_scene_check(SceneCheck::Recovered),
        };

        match (state, check) {
            (CheckState::Passed, Check::Replicas(_)) => self.check_keys(wait),
            (CheckState::Passed, Check::Keys) if self.is_check_due(SceneCheck::Recovered) => {
                self.begin_scene_check();
                self.look_at_check(wait, Check::ReplicasAfterKeys);
            }
            (CheckState::Passed, _) => self.begin_scene(),
            (CheckState::Failed, Check::Keys) => {
                self.cut_short("a key could not be read or written in time, and a restart could have hidden that")
            }
            (CheckState::Failed, _) => {
                self.cut_short("the replicas did not agree, and more load could have hidden that")
            }
            (CheckState::Pending, _) => {
                self.phases.current =
                    Phase::Waiting(Wait { check: Some(check), look_ns: self.now_ns + LOOK_NS, ..wait });
            }
        }
    }

    pub(in crate::run) fn is_checking_scene(&self) -> bool {
        matches!(self.phases.current, Phase::Waiting(Wait { check: Some(_), .. }))
    }

    /// Notes a moment at which the system may lose data, so that earlier reads don't count for the episode.
    pub(in crate::run) fn forget_episode_reads(&mut self) {
        self.phases.scenes.keys.forget_reads(self.requests.clients().latest());
    }

    /// Notes whether a real system has served a request.
    pub(in crate::run) fn note_service(&mut self, pending: Pending, is_served: bool) {
        if !self.task.is_real {
            return;
        }

        if is_served {
            self.phases.scenes.keys.note_served(pending);
        }
        if pending.msg_id > self.phases.scenes.first_request {
            let key = (self.phases.scenes.begun, self.cluster().meant(self.name(pending.node)));
            *self.sightings.served.entry(key).or_insert(true) &= is_served;
        }
    }

    fn begin_scene(&mut self) {
        self.sightings.scenes_ns.push(self.now_ns);
        let (plan, scene) = (self.task.plan, &self.task.plan.scenes[self.phases.scenes.begun]);
        if let Some(node) = scene.leader.as_ref().map(|name| position(plan, name)) {
            let role = self.layout.role_of(node);
            self.phases.scenes.swapped.extend(self.cluster().leader_of(role).map(|leader| (role, (node, leader))));
        }
        if scene.check == Some(SceneCheck::Recovered) {
            self.phases.scenes.keys.begun_after = self.requests.clients().latest();
        }
        (self.phases.scenes.begun, self.phases.scenes.first_request) =
            (self.phases.scenes.begun + 1, self.requests.clients().latest());
        self.phases.scenes.waited_ns += self.now_ns.saturating_sub(self.due_ns(scene.at_us));
        self.schedule.begin_scene(self.now_ns);
        self.lift_with_scene(scene);
        self.play_from(scene.at_us);
    }

    /// Notes the scenes that did not begin with a working system.
    pub(super) fn note_forced_scenes(&mut self) {
        let Scenes { begun, forced, .. } = self.phases.scenes;
        if forced > 0 {
            self.report.notes.push(format!(
                "the plan continued before the system had recovered, in {forced} of {}",
                counted(begun, "wait", "waits")
            ));
        }
    }
}
