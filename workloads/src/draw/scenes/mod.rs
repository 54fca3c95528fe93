//! Fills a random plan with *scenes*: a few overlapping faults around one node, the *focus*, with calm periods between.
//!
//! ```text
//! situation ─────▶ moment ─▶ main fault ──────▶ sequel ─▶ calm
//!   links: slow ──▶ cut ───────────────────▶
//!                            the others meanwhile
//! ```
//!
//! The *situation* is the cluster's state when the main fault comes, and the *prelude* brings it about. The *moment* is
//! the fault's trigger: a time or an event. The *sequel* tests the focus again once it is back.
//!
//! A scene is defined by a *point*: its main fault, and a value on each axis of the grammar (situation, target, length
//! and so on). Its *cast* is the focus and its peers. The *swarm* is the random subset of faults and values that one
//! plan favours. A *requested* fault is one that the user named, and must have an effect. A search over many runs may
//! pass a *guide*, which asks to *revisit* earlier scenes. A *real* system is one that a description file defines.
//!
//! Times without `_us` are percentages of the *pace*. That is normally the system's *patience*: how long a node must be
//! silent before the others react.
//!
//! The entry points are `draw_scenes` for real systems and `add_scenes` for the others. Both normally lead to
//! `fill_scenes`. For each scene, `draw_scene_in_roles` (in `roles`) picks a kind of node and calls `draw_scene` here,
//! which calls `play`. `recovers` means that crashed nodes restart, and `limits_crashes` that only some may crash.

mod cast;
mod connections;
mod ending;
mod faults;
pub(super) mod grammar;
pub(super) mod links;
pub(super) mod moments;
mod points;
mod requests;
mod roles;
mod sequels;
mod sides;
mod situations;
mod swarm;

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use rand::seq::SliceRandom;

use super::guide::{DrawnScene, Revisit};
use super::{Draft, OVERDUE_US};
use crate::faults::FaultEntry;
use crate::faults::traits::{CRASHES, ON_MEMBERS};
use crate::generator::Generator;
use crate::plan::Aim;
use cast::Cast;
use grammar::{Point, Value};
pub(super) use roles::Spent;
use swarm::Swarm;

/// The calm time before the faults of a scene, and after them.
const BEFORE: u64 = 20;
const AFTER: u64 = 60;
/// The usual time for a situation to come about.
const PRELUDE: u64 = 120;
/// The time that a node has to catch up.
const CATCH_UP: RangeInclusive<u64> = 40..=200;
/// A time that is negligible at this pace.
const BRIEF: RangeInclusive<u64> = 5..=20;
/// A fault that the others don't react to, one that ends while they do, and one that outlasts their reaction.
const SHORT: RangeInclusive<u64> = 30..=95;
const CLOSE: RangeInclusive<u64> = 100..=220;
const LONG: RangeInclusive<u64> = 300..=400;
/// A fault that also outlasts the time-outs of connections and sessions.
const VERY_LONG: RangeInclusive<u64> = 500..=800;
/// The longest scene with a long fault and no sequel, and the longest one with a short fault and no prelude.
pub(super) const SCENE_MAX: u64 = BEFORE + PRELUDE + *LONG.end() + AFTER;
const SCENE_MIN: u64 = BEFORE + *SHORT.end() + AFTER;
/// The most scenes of a plan; with a very short patience they are spread over the run.
const SCENES_MAX: u64 = 2_000;

/// The scenes drawn so far, for a search to revisit, and the changes to make to the plan after the last scene.
#[derive(Debug, Default)]
pub(super) struct Scenery {
    pub drawn: Vec<DrawnScene>,
    /// The times without requests, and those with large values.
    quiet: Vec<Range<u64>>,
    pub large: Vec<Range<u64>>,
    /// The file that each damage is for, by its id.
    files: BTreeMap<u32, String>,
    /// When all data is read before the last restart, us.
    last_reads: Option<Range<u64>>,
}

/// The place of a scene in its plan.
#[derive(Clone)]
struct Slot<'a> {
    /// The scene's beginning and its latest end, us.
    time: Range<u64>,
    /// The requested fault or class that the main fault must be.
    requested: Option<&'a str>,
    revisit: Option<&'a Revisit>,
    /// Whether the scene happens while the nodes start for the first time.
    is_first_start: bool,
}

/// A scene in the making.
struct Sketch<'a> {
    swarm: &'a Swarm,
    slot: &'a Slot<'a>,
    point: Point,
    cast: Cast,
    /// When the main fault is in force, if its moment comes at once.
    time: Range<u64>,
}

/// The times of a scene that has been added, us.
struct SceneTimes {
    end_us: u64,
    /// The time of the main fault, if a second role (kind of node) is to have a fault then too.
    second_role: Option<Range<u64>>,
}

/// The simplest point for a fault at this target: every other axis has its first value.
fn plain_point(fault: &'static FaultEntry, target: Value) -> Point {
    let mut values = grammar::AXES.map(|axis| axis[0].0);
    values[target.axis()] = target;
    Point { fault, values }
}

// A `Draft` is the plan under construction. `setting` describes the system, and `faults` are the allowed kinds.
impl<'a> Draft<'a> {
    /// Whether this is a real system, and each requested fault can have a scene.
    pub(super) fn has_room_for_scenes(&self) -> bool {
        let needed_us = self.percent(SCENE_MAX).saturating_mul(self.plan.requested.len().max(1) as u64);
        // Crashes (`ends_lives`) need a model in which some nodes may fail and then restart.
        let crashes = self.faults.iter().any(|fault| fault.ends_lives());
        let may_crash = self.recovers() && self.setting.faulty_max > 0;
        let has_time = needed_us <= self.plan.length_us || self.guide.is_some();
        self.setting.is_real() && !self.faults.is_empty() && has_time && (may_crash || !crashes)
    }

    /// Fills the run of a real system with scenes, one for each requested fault among them.
    pub(super) fn draw_scenes(&mut self) {
        // The list is used from its end. A join goes first, because its node is absent until then.
        let mut requested = self.plan.requested.clone();
        requested.shuffle(&mut self.chance);
        if self.limits_crashes() {
            // Crashes go last. A scene may rename nodes so that the first is the leader, but not after a crash, because
            // victims are counted by name. `Aim::split` separates the fault from its role in `kill:db`.
            requested
                .sort_by_key(|name| !self.faults_named(Aim::split(name).0).into_iter().any(FaultEntry::ends_lives));
        }
        requested.sort_by_key(|name| Aim::split(name).0 == "join");

        // In a short run, shorten the scenes until each requested fault has one. `percent` rounds the 99 away.
        self.pace_us = self.pace_us.min(self.plan.length_us / (SCENE_MAX * requested.len().max(1) as u64) * 100 + 99);
        match self.options.interval_us {
            Some(interval_us) => self.fill_intervals_with_scenes(interval_us.max(1), requested),
            None => self.fill_scenes(self.plan.length_us, requested),
        }

        // Limit how long requests may queue, because a backlog would delay those of a scene until it is over. Where
        // there are few requests, each one counts, so there is no limit. `OVERDUE_US` is how long a client waits before
        // another steps in.
        self.plan.surroundings.queued_max_us = self.has_load().then_some(2 * OVERDUE_US);

        // Sometimes one node stays faulty after the heal, so that the majority has to work without it.
        let can_spare_one = self.setting.consensus && self.plan.nodes.len() > 2 && !self.needs_roles();
        if !self.limits_crashes() && self.allows_fault("kill") && can_spare_one && self.one_in(4) {
            self.plan.faulty = vec![self.any_node()];
        }
    }

    /// Fills the run of a system that is not real with scenes, and returns whether there was time for any. Its
    /// time-outs are only known roughly, so the pace varies from run to run.
    pub(super) fn add_scenes(&mut self) -> bool {
        let end_us = self.plan.length_us / if self.adds_requested_later() { 2 } else { 1 };
        let patience_us = self.patience_us();
        let slowest_us = end_us / SCENE_MAX * 100;
        // The time-outs of the user's own (foreign) nodes may be much longer than we assume.
        let most_us = if self.setting.foreign { slowest_us } else { slowest_us.min(patience_us) };
        if self.faults.is_empty() || self.plan.nodes.len() < 2 || most_us < patience_us / 8 {
            return false;
        }

        // The shortest pace is half the patience if nodes elect leaders, and otherwise an eighth.
        self.pace_us = self.log_uniform((patience_us / if self.elects() { 2 } else { 8 }).min(most_us), most_us);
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
        let until_us = end_us - self.time_for_last_restart(requested.len());
        let mut revisits = self.guide.iter().flat_map(|guide| &guide.revisits).collect::<Vec<_>>().into_iter();
        let first_start = self.guide.and_then(|guide| guide.first_start.as_ref());

        let mut at_us = 0;
        while at_us + self.percent(SCENE_MIN) <= until_us {
            let wanted = requested.pop();
            let is_first_start = at_us == 0 && first_start.is_some();
            // Leave time for the remaining requested faults.
            let deadline_us = until_us.saturating_sub(self.percent(SCENE_MAX) * requested.len() as u64);
            let revisit = if is_first_start { first_start } else { revisits.next().and_then(Option::as_ref) };
            let slot = Slot { time: at_us..deadline_us, requested: wanted.as_deref(), revisit, is_first_start };
            at_us = self.draw_scene_in_roles(&swarm, &slot).max(at_us + self.plan.length_us / SCENES_MAX);
        }
        if until_us < end_us {
            self.add_last_restart(&swarm, at_us.max(until_us)..end_us);
        }

        // Each role (kind of node) repeats its maintenance commands throughout the run.
        for role in 0..self.roles.len() {
            self.as_role(role, |draft| {
                let actions: Vec<_> =
                    swarm.maintenance.iter().filter(|action| draft.actions.contains(action)).cloned().collect();
                draft.add_maintenance(&actions);
            });
        }
        // In some plans a node leaves the cluster near the end. Finally, trim pauses of one node that overlap.
        self.maybe_leave_for_good();
        self.separate_pauses();
    }

    /// Scenes of one fault each, which lasts as long as the calm time before it.
    fn fill_intervals_with_scenes(&mut self, interval_us: u64, mut requested: Vec<String>) {
        self.sort();
        let swarm = Swarm { faults: self.faults.clone(), ..self.draw_swarm() };
        let length_us = self.plan.length_us;

        let begins = (0..SCENES_MAX).map(|nth| interval_us.saturating_mul(2 * nth + 1));
        for begin_us in begins.take_while(|begin_us| *begin_us < length_us) {
            let wanted = requested.pop();
            let time = begin_us..begin_us.saturating_add(interval_us).min(length_us);
            let slot = Slot {
                time: begin_us - interval_us..time.end,
                requested: wanted.as_deref(),
                revisit: None,
                is_first_start: false,
            };
            // `for_target` picks the kind of node, and `None` excludes none.
            self.for_target(&swarm, &slot, None, |draft, slot| draft.add_single_fault_scene(&swarm, slot, time));
        }
    }

    /// Adds a scene that has only a main fault, mostly at the leader.
    fn add_single_fault_scene(&mut self, swarm: &Swarm, slot: &Slot<'_>, time: Range<u64>) {
        let faults = self.main_faults(swarm, slot);
        if faults.is_empty() {
            return;
        }
        let fault = self.main_fault(&faults);
        let target = if slot.requested.is_some() || !self.one_in(4) { Value::Leader } else { Value::Follower };
        let point = plain_point(fault, target);

        // Any requested name, even an empty one, gives the fault parameters that are sure to have an effect.
        let slot = &Slot { requested: Some(slot.requested.unwrap_or("")), ..slot.clone() };
        if let Some(cast) = self.draw_cast(slot, &point) {
            self.add_main(&Sketch { swarm, slot, point, cast, time });
        }
    }

    /// Draws a scene for the current role. If none is possible, some time passes without faults.
    fn draw_scene(&mut self, swarm: &Swarm, slot: &Slot<'_>) -> SceneTimes {
        let skipped = SceneTimes { end_us: slot.time.start + self.percent(SCENE_MIN), second_role: None };
        let Some(point) = self.choose_point(swarm, slot) else { return skipped };

        // Each scene has its own seed. So a later plan can repeat it exactly, and aim a fault at a *spot*: something
        // that a node did in the earlier run.
        let earlier = slot.revisit.filter(|revisit| revisit.spot.is_some()).and_then(|revisit| revisit.scene.as_ref());
        let seed = earlier.map_or_else(|| self.chance.random_range(0..1 << 53), |scene| scene.seed);
        let outer = std::mem::replace(&mut self.chance, Generator::new(seed));
        self.scenery.drawn.push(DrawnScene::new(&point, seed, self.role_name(), slot.time.start));
        let Some(cast) = self.draw_cast(slot, &point) else {
            self.chance = outer;
            return skipped;
        };
        let mut scene = Sketch { swarm, slot, point, cast, time: 0..0 };
        let end_us = self.play(&mut scene);
        self.chance = outer;

        // `aim_at_spot` adds the fault at the spot, if the search asks for one, and returns its end or 0.
        let end_us = end_us.max(self.aim_at_spot(&scene, end_us)) + self.percent(AFTER);
        if slot.is_first_start {
            self.scenery.quiet.push(0..end_us);
        }
        SceneTimes { end_us, second_role: point.is(Value::TwoRoles).then_some(scene.time) }
    }

    /// Adds the faults and requests of a scene. Returns the end of its faults.
    fn play(&mut self, scene: &mut Sketch<'_>) -> u64 {
        // A scene about a former leader begins by isolating the leader until it is replaced.
        let at_us = scene.slot.time.start + if scene.slot.is_first_start { 0 } else { self.percent(BEFORE) };
        let at_us = self.depose_first(scene, at_us);

        // Schedule the main fault. Its prelude (`lead_us`) and its length are cut to fit the slot, but it lasts at
        // least 4 us.
        let lead_us = self.lead_us(&scene.point);
        let lasts_us = self.lasts_us(&scene.point);
        let left_us = scene.slot.time.end.saturating_sub(at_us + self.percent(AFTER)).max(self.percent(*SHORT.end()));
        let begin_us = at_us + lead_us.min(left_us / 2);
        scene.time = begin_us..begin_us + lasts_us.min(at_us + left_us - begin_us).max(4);

        // Add the parts in the diagram at the top of this file. The situation's faults end at `situation_us`, the focus
        // is away from `away_us` on, and `main` is the main fault's id. "Meanwhile", peers may restart or compact their
        // logs, so that catching up is harder.
        let situation_us = self.add_situation(scene, at_us);
        let away_us = self.disturb_links(scene, at_us);
        let main = self.add_main(scene);
        self.add_requests(scene, away_us, main);
        self.add_meanwhile(scene);
        self.add_sequel(scene).max(situation_us)
    }

    /// Draws the length of the main fault.
    fn lasts_us(&mut self, point: &Point) -> u64 {
        // The match is on the point's length; `Short` only names that axis. A lease is that of the lock workload.
        let lease_us = self.setting.features.lease_ms.unwrap_or(crate::workloads::LEASE_MS) * 1_000;
        match point.value_on_axis_of(Value::Short) {
            Value::NearLease => self.chance.random_range(lease_us / 2..=lease_us * 3 / 2),
            Value::BeyondLease => self.chance.random_range(lease_us * 2..=lease_us * 4),
            Value::Short if point.fault.has(CRASHES) => self.log_uniform_us(*BRIEF.start()..=*SHORT.end()),
            _ => self.uniform_us(lengths(point)),
        }
    }

    /// Converts a percentage of the pace to microseconds.
    pub(super) fn percent(&self, percent: u64) -> u64 {
        (self.pace_us / 100).max(10).saturating_mul(percent)
    }

    /// Draws a time uniformly from a range of percentages of the pace.
    fn uniform_us(&mut self, percent: RangeInclusive<u64>) -> u64 {
        let range = self.percent(*percent.start())..=self.percent(*percent.end());
        self.chance.random_range(range)
    }

    /// Draws a time from a range of percentages of the pace, with as many short times as long ones.
    fn log_uniform_us(&mut self, percent: RangeInclusive<u64>) -> u64 {
        self.log_uniform(self.percent(*percent.start()), self.percent(*percent.end()))
    }
}

/// How long the main fault of a scene may last. A lease counts as long, and a change of members is at least long.
fn lengths(point: &Point) -> RangeInclusive<u64> {
    match point.value_on_axis_of(Value::Short) {
        _ if point.fault.has(ON_MEMBERS) && !point.is(Value::VeryLong) => LONG,
        Value::Short => SHORT,
        Value::NearPatience => CLOSE,
        Value::VeryLong => VERY_LONG,
        _ => LONG,
    }
}
