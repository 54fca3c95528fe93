//! Fills a random plan with scenes. Each has a few overlapping faults around one node, the *focus*, and a fault-free
//! period follows it.
//!
//! ```text
//! situation ─────▶ trigger ─▶ main fault ─────▶ follow-up ─▶ no faults
//!   links: slow ──▶ cut ───────────────────▶
//!                            the others meanwhile
//! ```
//!
//! A prelude brings about the situation in which the main fault comes. The trigger is a time or an event. The follow-up
//! tests the focus again once it is back. A [`SceneSpec`] holds all these choices.
//!
//! Times without `_us` are percentages of the patience, which may be scaled to fit the run.
//!
//! The entry points are `draw_scenes` for real systems and `add_scenes` for the others. Both normally lead to
//! `fill_scenes`. For each scene, `draw_scene_in_roles` picks a role and calls `draw_scene`, which then adds its parts.

mod backlogs;
mod connections;
mod deferred;
mod ending;
mod faults;
mod follow_ups;
pub(super) mod grammar;
mod links;
mod participants;
mod requests;
mod roles;
mod sides;
mod situations;
mod specs;
mod swarm;
pub(super) mod triggers;

use std::ops::{Range, RangeInclusive};

use rand::seq::SliceRandom;

use super::guide::{DrawnScene, Revisit};
use super::{OVERDUE_US, PlanBuilder};
use crate::faults::FaultEntry;
use crate::faults::traits::{CRASHES, ON_MEMBERS};
use crate::generator::Generator;
use crate::plan::Aim;
pub(super) use deferred::DeferredChanges;
use grammar::{SceneChoice, SceneSpec};
use participants::Participants;

use swarm::Swarm;

/// The fault-free time before the faults of a scene, and after them.
const BEFORE: u64 = 20;
const AFTER: u64 = 60;
/// The usual time for a situation to come about.
const PRELUDE: u64 = 120;
/// The time that a node has to catch up.
const CATCH_UP: RangeInclusive<u64> = 40..=200;
/// A time that is negligible beside the patience.
const BRIEF: RangeInclusive<u64> = 5..=20;
/// A fault that the others don't react to, one that ends while they do, and one that outlasts their reaction.
const SHORT: RangeInclusive<u64> = 30..=95;
const NEAR_PATIENCE: RangeInclusive<u64> = 100..=220;
const LONG: RangeInclusive<u64> = 300..=400;
/// A fault that also outlasts the time-outs of connections and sessions.
const VERY_LONG: RangeInclusive<u64> = 500..=800;
/// The longest scene with a long fault and no follow-up.
pub(super) const SCENE_MAX: u64 = BEFORE + PRELUDE + *LONG.end() + AFTER;
/// The longest scene with a short fault and no prelude.
const SCENE_MIN: u64 = BEFORE + *SHORT.end() + AFTER;
/// The most scenes of a plan. If the patience is very short, they are spread over the run.
const SCENES_MAX: u64 = 2_000;

/// The time that a scene may take, and what it is asked to contain.
#[derive(Clone)]
struct SceneWindow<'a> {
    /// The scene's beginning and its latest end, us.
    time: Range<u64>,
    /// The requested fault or class that the main fault must be.
    requested: Option<&'a str>,
    /// The earlier scene or behaviour that a search wants the scene to return to.
    revisit: Option<&'a Revisit>,
    /// Whether the scene happens while the nodes start for the first time.
    is_first_start: bool,
}

/// Everything that the parts of one scene share.
struct SceneContext<'a> {
    swarm: &'a Swarm,
    window: &'a SceneWindow<'a>,
    spec: SceneSpec,
    participants: Participants,
    /// When the main fault is in force, if its trigger fires at once.
    time: Range<u64>,
}

/// The times of a scene that has been added, us.
struct SceneTimes {
    end_us: u64,
    /// The time of the main fault, if a second role is to have a fault then too.
    second_role: Option<Range<u64>>,
    /// When the workers of a queue are to be paused, if at all.
    backlog: Option<Range<u64>>,
}

/// The simplest spec for a fault at this target: every other axis has its first value.
fn plain_spec(fault: &'static FaultEntry, target: SceneChoice) -> SceneSpec {
    let mut choices = grammar::AXES.map(|axis| axis[0].0);
    choices[target.axis()] = target;
    SceneSpec { fault, choices }
}

impl<'a> PlanBuilder<'a> {
    /// Whether this is a real system whose run has time for one scene for each requested fault.
    pub(super) fn has_room_for_scenes(&self) -> bool {
        let needed_us = self.percent_of_patience(SCENE_MAX).saturating_mul(self.plan.requested.len().max(1) as u64);
        // Crashes need a model in which some nodes may fail and then restart.
        let crashes = self.fault_kinds.iter().any(|fault| fault.is_crash());
        let may_crash = self.setting.nodes_restart() && self.setting.faulty_max > 0;
        let has_time = needed_us <= self.plan.length_us || self.guide.is_some();
        self.setting.is_real() && !self.fault_kinds.is_empty() && has_time && (may_crash || !crashes)
    }

    /// Fills the run of a real system with scenes, one for each requested fault among them.
    pub(super) fn draw_scenes(&mut self) {
        // The list is used from its end. A join goes first, because its node is absent until then.
        let mut requested = self.plan.requested.clone();
        requested.shuffle(&mut self.rng);
        if self.limits_crashes() {
            // Crashes go last. A scene may rename nodes so that the first is the leader, but not after a crash, because
            // victims are counted by name. `Aim::split` separates the fault from its role in `kill:db`.
            requested.sort_by_key(|name| !self.faults_named(Aim::split(name).0).into_iter().any(FaultEntry::is_crash));
        }
        requested.sort_by_key(|name| Aim::split(name).0 == "join");

        // In a short run, shorten the scenes until each requested fault has one. Only whole hundreds count, so adding
        // 99 leaves a patience alone that just fits.
        self.scaled_patience_us =
            self.scaled_patience_us.min(self.plan.length_us / (SCENE_MAX * requested.len().max(1) as u64) * 100 + 99);
        match self.options.interval_us {
            Some(interval_us) => self.fill_intervals_with_scenes(interval_us.max(1), requested),
            None => self.fill_scenes(self.plan.length_us, requested),
        }

        // Limit how long requests may queue, because a backlog would delay those of a scene until it is over. Where
        // there are few requests, each one counts, so there is no limit. `OVERDUE_US` is how long a client waits before
        // another steps in.
        self.plan.surroundings.queued_max_us = self.has_many_requests().then_some(2 * OVERDUE_US);

        // Sometimes one node stays faulty after the heal, so that the majority has to work without it.
        let can_spare_one = self.setting.consensus && self.plan.nodes.len() > 2 && !self.needs_roles();
        if !self.limits_crashes() && self.allows_fault("kill") && can_spare_one && self.rng.one_in(4) {
            self.plan.faulty = vec![self.any_node()];
        }
    }

    /// Fills the run of a system that is not real with scenes, and returns whether there was time for any. Its
    /// time-outs are only known roughly, so the assumed patience varies from run to run.
    pub(super) fn add_scenes(&mut self) -> bool {
        let end_us = self.plan.length_us / if self.adds_requested_later() { 2 } else { 1 };
        let patience_us = self.setting.assumed_patience_us();
        let slowest_us = end_us / SCENE_MAX * 100;
        // The time-outs of the user's own nodes may be much longer than we assume.
        let max_us = if self.setting.has_user_nodes { slowest_us } else { slowest_us.min(patience_us) };
        if self.fault_kinds.is_empty() || self.plan.nodes.len() < 2 || max_us < patience_us / 8 {
            return false;
        }

        // The patience is scaled down to at most a half if nodes elect leaders, and otherwise to an eighth.
        self.scaled_patience_us =
            self.rng.log_uniform((patience_us / if self.setting.elects_leaders() { 2 } else { 8 }).min(max_us), max_us);
        self.fill_scenes(end_us, Vec::new());
        true
    }

    /// Whether requested faults are added after the scenes. They need free time, and fixed times for all other faults.
    fn adds_requested_later(&self) -> bool {
        !self.setting.is_real() && !self.plan.requested.is_empty()
    }

    /// Adds scenes one after another until `end_us`. The first scenes get the `requested` faults, from last to first.
    fn fill_scenes(&mut self, end_us: u64, mut requested: Vec<String>) {
        // Sort the plan by time, because scenes look up its requests by binary search.
        self.sort();
        let swarm = self.draw_swarm();
        // Some plans end with a restart of the nodes, since damage to a log may only show then.
        let scenes_end_us = end_us - self.time_for_last_restart(requested.len());
        let mut revisits = self.guide.iter().flat_map(|guide| &guide.revisits).collect::<Vec<_>>().into_iter();
        let first_start = self.guide.and_then(|guide| guide.first_start.as_ref());

        let mut at_us = 0;
        while at_us + self.percent_of_patience(SCENE_MIN) <= scenes_end_us {
            let next_requested = requested.pop();
            let is_first_start = at_us == 0 && first_start.is_some();
            // Leave time for the remaining requested faults.
            let deadline_us =
                scenes_end_us.saturating_sub(self.percent_of_patience(SCENE_MAX) * requested.len() as u64);
            let revisit = if is_first_start { first_start } else { revisits.next().and_then(Option::as_ref) };
            let window =
                SceneWindow { time: at_us..deadline_us, requested: next_requested.as_deref(), revisit, is_first_start };
            at_us = self.draw_scene_in_roles(&swarm, &window).max(at_us + self.plan.length_us / SCENES_MAX);
        }
        if scenes_end_us < end_us {
            self.add_last_restart(&swarm, at_us.max(scenes_end_us)..end_us);
        }

        // Each role repeats its maintenance actions throughout the run.
        for role in 0..self.roles.len() {
            self.as_role(role, |builder| {
                let actions: Vec<_> =
                    swarm.maintenance.iter().filter(|action| builder.actions.contains(action)).cloned().collect();
                builder.add_maintenance(&actions);
            });
        }
        // In some plans a node leaves the cluster near the end. Finally, trim pauses of one node that overlap.
        self.maybe_leave_for_good();
        ending::separate_pauses(&mut self.plan);
    }

    /// Adds scenes of one fault each, which lasts as long as the fault-free time before it.
    fn fill_intervals_with_scenes(&mut self, interval_us: u64, mut requested: Vec<String>) {
        self.sort();
        let swarm = Swarm { faults: self.fault_kinds.clone(), ..self.draw_swarm() };
        let length_us = self.plan.length_us;

        let begins = (0..SCENES_MAX).map(|nth| interval_us.saturating_mul(2 * nth + 1));
        for begin_us in begins.take_while(|begin_us| *begin_us < length_us) {
            let wanted = requested.pop();
            let time = begin_us..begin_us.saturating_add(interval_us).min(length_us);
            let window = SceneWindow {
                time: begin_us - interval_us..time.end,
                requested: wanted.as_deref(),
                revisit: None,
                is_first_start: false,
            };
            // `None` excludes no role.
            self.in_chosen_role(&swarm, &window, None, |builder, window| {
                builder.add_single_fault_scene(&swarm, window, time)
            });
        }
    }

    /// Adds a scene that has only a main fault, mostly at the leader.
    fn add_single_fault_scene(&mut self, swarm: &Swarm, window: &SceneWindow<'_>, time: Range<u64>) {
        let faults = self.main_fault_candidates(swarm, window);
        if faults.is_empty() {
            return;
        }
        let fault = self.draw_main_fault_kind(&faults);
        let target =
            if window.requested.is_some() || !self.rng.one_in(4) { SceneChoice::Leader } else { SceneChoice::Follower };
        let spec = plain_spec(fault, target);

        // Any requested name, even an empty one, gives the fault parameters with which it must hit.
        let window = &SceneWindow { requested: Some(window.requested.unwrap_or("")), ..window.clone() };
        if let Some(participants) = self.draw_participants(window, &spec) {
            self.add_main_fault(&SceneContext { swarm, window, spec, participants, time });
        }
    }

    /// Draws a scene for the current role. If none is possible, some time passes without faults.
    fn draw_scene(&mut self, swarm: &Swarm, window: &SceneWindow<'_>) -> SceneTimes {
        let end_us = window.time.start + self.percent_of_patience(SCENE_MIN);
        let skipped = SceneTimes { end_us, second_role: None, backlog: None };
        let Some(spec) = self.choose_spec(swarm, window) else { return skipped };

        // Each scene has its own seed. So a later plan can repeat it exactly, and aim a fault at a behaviour that a
        // node showed in the earlier run.
        let repeated =
            window.revisit.filter(|revisit| revisit.behaviour().is_some()).and_then(|revisit| revisit.scene.as_ref());

        let seed = repeated.map_or_else(|| self.rng.random_range(0..1 << 53), |scene| scene.seed);
        let plan_rng = std::mem::replace(&mut self.rng, Generator::new(seed));
        self.drawn_scenes.push(DrawnScene::new(&spec, seed, self.role_name(), window.time.start));
        let Some(participants) = self.draw_participants(window, &spec) else {
            self.rng = plan_rng;
            return skipped;
        };
        let mut scene = SceneContext { swarm, window, spec, participants, time: 0..0 };
        let has_backlog = self.wants_backlog(&scene);
        let end_us = self.add_scene_parts(&mut scene, if has_backlog { self.percent_of_patience(PRELUDE) } else { 0 });
        let backlog = has_backlog.then(|| self.time_of_backlog(&scene));
        self.rng = plan_rng;

        let end_us = end_us.max(self.aim_at_behaviour(&scene, end_us)) + self.percent_of_patience(AFTER);
        if window.is_first_start {
            self.deferred.quiet_times.push(0..end_us);
        }
        SceneTimes { end_us, second_role: spec.is(SceneChoice::TwoRoles).then_some(scene.time), backlog }
    }

    /// Adds the faults and requests of a scene. Returns the end of its faults.
    fn add_scene_parts(&mut self, scene: &mut SceneContext<'_>, prelude_min_us: u64) -> u64 {
        // A scene about a former leader begins by isolating the leader until it is replaced.
        let at_us =
            scene.window.time.start + if scene.window.is_first_start { 0 } else { self.percent_of_patience(BEFORE) };
        let at_us = self.depose_first(scene, at_us);

        // Schedule the main fault. Its prelude and its length are cut to fit the window, but it lasts at
        // least 4 us.
        let prelude_us = self.draw_prelude_us(&scene.spec).max(prelude_min_us);
        let lasts_us = self.draw_main_fault_length_us(&scene.spec);
        let left_us = scene
            .window
            .time
            .end
            .saturating_sub(at_us + self.percent_of_patience(AFTER))
            .max(self.percent_of_patience(*SHORT.end()));
        let begin_us = at_us + prelude_us.min(left_us / 2);
        scene.time = begin_us..begin_us + lasts_us.min(at_us + left_us - begin_us).max(4);

        // Add the parts in the diagram at the top of this file.
        let situation_end_us = self.add_situation(scene, at_us);
        let unreachable_us = self.disturb_links(scene, at_us);
        let main_fault_id = self.add_main_fault(scene);
        self.add_requests(scene, unreachable_us, main_fault_id);
        self.disturb_peers(scene);
        self.add_follow_up(scene).max(situation_end_us)
    }

    /// Draws the length of the main fault.
    fn draw_main_fault_length_us(&mut self, spec: &SceneSpec) -> u64 {
        // The lease is that of the lock workload.
        let lease_us = self.setting.lease_ms.unwrap_or(crate::workloads::LEASE_MS) * 1_000;
        match spec.length() {
            SceneChoice::NearLease => self.rng.random_range(lease_us / 2..=lease_us * 3 / 2),
            SceneChoice::BeyondLease => self.rng.random_range(lease_us * 2..=lease_us * 4),
            SceneChoice::Short if spec.fault.has(CRASHES) => self.log_uniform_us(*BRIEF.start()..=*SHORT.end()),
            _ => self.uniform_us(lengths(spec)),
        }
    }

    /// Converts a percentage of the scaled patience to microseconds.
    pub(super) fn percent_of_patience(&self, percent: u64) -> u64 {
        (self.scaled_patience_us / 100).max(10).saturating_mul(percent)
    }

    /// Draws a time uniformly from a range of percentages of the patience.
    fn uniform_us(&mut self, percent: RangeInclusive<u64>) -> u64 {
        let range = self.percent_of_patience(*percent.start())..=self.percent_of_patience(*percent.end());
        self.rng.random_range(range)
    }

    /// Draws a time from a range of percentages of the patience, with as many short times as long ones.
    fn log_uniform_us(&mut self, percent: RangeInclusive<u64>) -> u64 {
        self.rng.log_uniform(self.percent_of_patience(*percent.start()), self.percent_of_patience(*percent.end()))
    }
}

/// How long the main fault of a scene may last. A lease counts as long, and a change of members is at least long.
fn lengths(spec: &SceneSpec) -> RangeInclusive<u64> {
    match spec.length() {
        _ if spec.fault.has(ON_MEMBERS) && !spec.is(SceneChoice::VeryLong) => LONG,
        SceneChoice::Short => SHORT,
        SceneChoice::NearPatience => NEAR_PATIENCE,
        SceneChoice::VeryLong => VERY_LONG,
        _ => LONG,
    }
}
