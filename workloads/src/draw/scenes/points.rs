//! Chooses the shape of the next *scene*, a group of overlapping faults around one node.
//!
//! The shape is a *point*: a main fault, and one *value* on each *axis* of a grammar (situation, moment, target, length
//! and so on). Values are drawn by weight among those that `fit` each other, that the system supports, and for which
//! the scene's *slot* in the plan has time. The *swarm* skews the weights for a whole plan. A search passes a *guide*,
//! which counts the pairs of values that it has tried, and may ask to *revisit* an earlier scene. Times are percentages
//! of the *pace*, which is about the system's failure time-out.
//!
//! The entry point is `choose_point`. A *real* system is one that a description file defines. The axes are:
//!
//! ```text
//! rate of requests      UsualRate LowRate SaturatingRate
//! situation before      InService Quiet CopyLags CatchingUp Recovering Joining ActionRuns NoLeader FirstStart
//! trigger               ByClock AtWrite AtEvent AtLogLine AtCall (a disk call)
//! target                Follower Leader FormerLeader LaggingCopy CompleteCopy (replicas) Majority AllNodes
//! reach                 WholeNode OneFile TwoRoles (two kinds of node) OneLink OneWay
//! length                Short NearPatience (the time-out) Long VeryLong NearLease BeyondLease (of a lock)
//! the target's links    WholeLinks (undisturbed) SlowBefore CutAround SlowThenCut
//! the others meanwhile  OthersGoOn OthersRestart OthersAct (run an operator's command)
//! what follows          NoSequel SameNodeAgain AnotherNode DuringRecovery GetsToLead AllAreAsked
//! clients               SteadyClients Burst ManyClients LargeValues LongHolders (of locks)
//! ```

use std::collections::BTreeMap;

use super::grammar::Value::{self, *};
use super::grammar::{AXES, Point, pairs};
use super::swarm::Swarm;
use super::{AFTER, BEFORE, CATCH_UP, LONG, PRELUDE, Slot, lengths};
use crate::draw::Draft;
use crate::draw::guide::Rate;
use crate::faults::traits::{
    AT_CALL, CRASHES, DAMAGES, FORGETS, ISOLATES, ON_ALL, ON_LINKS, ON_MEMBERS, SLOWS, Traits,
};
use crate::faults::{FaultEntry, find};
use crate::plan::Ask;

/// How many points are drawn until one fits the time.
const TRIES: usize = 6;
/// Of so many points, a search takes the one whose pairs it has tried least.
const CANDIDATES: usize = 4;

// A `Draft` is the plan being drawn. Its `setting` describes the system, and `chance` is its random generator.
impl Draft<'_> {
    /// The point of the next scene; `None` if no fault is possible at this time.
    pub(super) fn choose_point(&mut self, swarm: &Swarm, slot: &Slot<'_>) -> Option<Point> {
        if let Some(point) = self.revisited_point(swarm, slot) {
            return Some(point);
        }

        let prefers_rare = self.guide.is_some_and(|guide| !guide.tried.is_empty()) && self.one_in(2);
        if !prefers_rare {
            return self.any_point(swarm, slot);
        }
        let points: Vec<Point> = (0..CANDIDATES).filter_map(|_| self.any_point(swarm, slot)).collect();
        let tried = &self.guide?.tried;
        points.into_iter().max_by_key(|point| novelty(point, tried))
    }

    fn any_point(&mut self, swarm: &Swarm, slot: &Slot<'_>) -> Option<Point> {
        let faults = self.main_faults(swarm, slot);
        if faults.is_empty() {
            return None;
        }
        let fault = self.main_fault(&faults);

        let fixed = if slot.is_first_start { vec![FirstStart] } else { Vec::new() };
        for _ in 0..TRIES {
            let point = self.complete(swarm, slot, fault, fixed.clone());
            if self.fits_slot(&point, slot) {
                return Some(point);
            }
        }

        // Nothing fitted, so fall back to a main fault with nothing before or after it.
        let situation = fixed.first().copied().unwrap_or(InService);
        // `requested` names a fault that the user asked for. It has to have an effect, so it lasts long.
        let length = if slot.requested.is_some() { Long } else { Short };
        let plain = [situation, length, WholeLinks, NoSequel].into_iter().filter(|value| value.fits(Some(fault), &[]));
        let mut point = self.complete(swarm, slot, fault, plain.collect());
        if point.is(FormerLeader) {
            // There is no time to depose it first.
            point.values[Leader.axis()] = Leader;
        }
        Some(point)
    }

    /// Whether the slot has time for the scene. `percent` converts a percentage of the pace to microseconds.
    fn fits_slot(&self, point: &Point, slot: &Slot<'_>) -> bool {
        self.percent(span(point)) <= slot.time.end.saturating_sub(slot.time.start)
    }

    /// The point of an earlier scene. It is repeated if a fault is to be aimed at a *spot* (something that a node did
    /// in that scene), and varied otherwise.
    fn revisited_point(&mut self, swarm: &Swarm, slot: &Slot<'_>) -> Option<Point> {
        let revisit = slot.revisit?;
        let earlier = revisit.scene.as_ref()?;
        if slot.is_first_start {
            return None;
        }
        // Without a fault to aim at the spot, the scene would only be repeated. One of the *auxiliaries* (faults that
        // may accompany the main one) must crash or cut off a node, and neither hit all nodes nor damage synced data.
        let is_aimable = |fault: &&FaultEntry| fault.has(CRASHES.or(ISOLATES)) && !fault.has(ON_ALL.or(DAMAGES));
        if revisit.spot.is_some() && !self.auxiliaries(swarm, slot.time.start).iter().any(is_aimable) {
            return None;
        }

        // A swarm has only some of the allowed faults, and may lack that of the earlier scene, so choose among all.
        let all = Swarm { faults: self.faults.clone(), ..swarm.clone() };
        let faults = self.main_faults(&all, slot);
        let mut fault = find(&earlier.fault).filter(|fault| faults.iter().any(|other| other.name == fault.name))?;
        let mut kept = earlier.values.clone();

        // Each variation redraws the main fault, or frees one value to be drawn again.
        let variations = if revisit.spot.is_some() { 0 } else { self.chance.random_range(1..=2) };
        for _ in 0..variations {
            match self.chance.random_range(0..=kept.len()) {
                at if at == kept.len() => fault = self.main_fault(&faults),
                at => drop(kept.remove(at)),
            }
        }

        // Keep the earlier values that are still possible.
        let mut fixed: Vec<Value> = Vec::new();
        for value in kept.into_iter().filter(|value| *value != FirstStart) {
            let is_new = fixed.iter().all(|other| other.axis() != value.axis());
            if is_new && value.fits(Some(fault), &fixed) && self.offers(value, swarm, slot, fault) {
                fixed.push(value);
            }
        }
        let point = self.complete(swarm, slot, fault, fixed);
        self.fits_slot(&point, slot).then_some(point)
    }

    /// A point with these values, and any that fit them on the other axes.
    fn complete(
        &mut self,
        swarm: &Swarm,
        slot: &Slot<'_>,
        fault: &'static FaultEntry,
        mut values: Vec<Value>,
    ) -> Point {
        let values = AXES.map(|axis| {
            if let Some((value, _)) = axis.iter().find(|(value, _)| values.contains(value)) {
                return *value;
            }
            let value = self.draw_value(axis, swarm, slot, fault, &values);
            values.push(value);
            value
        });
        Point { fault, values }
    }

    /// Draws a value of `axis` that fits the `chosen` ones. If none has any weight, the first that fits is used.
    fn draw_value(
        &mut self,
        axis: &[(Value, u32)],
        swarm: &Swarm,
        slot: &Slot<'_>,
        fault: &FaultEntry,
        chosen: &[Value],
    ) -> Value {
        let mut fitting = axis.to_vec();
        fitting.retain(|(value, _)| value.fits(Some(fault), chosen));
        let fallback = fitting.first().map_or(axis[0].0, |(value, _)| *value);

        fitting.retain(|(value, _)| self.offers(*value, swarm, slot, fault));
        for (value, odds) in &mut fitting {
            // A single node gets more short faults, because no peer would react to a long absence.
            let factor = if *value == Short && self.plan.nodes.len() == 1 { 4 } else { 1 };
            // `value.odds` scales the usual weight by how well the value suits the main fault.
            *odds = value.odds(*odds, fault) * factor * swarm.factor(*value);
        }
        self.by_odds(&fitting).unwrap_or(fallback)
    }

    /// Whether the system, with the faults that the user allows, supports a value in this slot.
    fn offers(&self, value: Value, swarm: &Swarm, slot: &Slot<'_>, fault: &FaultEntry) -> bool {
        let features = &self.setting.features;
        let is_real = self.setting.is_real();
        let nodes = self.plan.nodes.len();
        // Whether a fault with any of these traits is available to accompany the main one.
        let has = |traits: Traits| self.auxiliaries(swarm, slot.time.start).iter().any(|fault| fault.has(traits));
        // `linked` lists the nodes at the other end of the scene's links, if they include other kinds of node.
        let has_links = self.linked.as_ref().map_or(nodes > 1, |linked| !linked.is_empty());
        let is_requested = slot.requested.is_some();
        // Unless the system is a real one, the user's requested faults are added after the scenes. They need free time,
        // so the times of all other faults have to be certain.
        let needs_fixed_times = self.adds_requested_later();
        // `setting.leader` means that the nodes report who leads.
        let knows_leader = self.setting.leader && nodes > 1;
        let rate = self.guide.map_or(Rate::Usual, |guide| guide.rate);

        match value {
            InService | ByClock | WholeNode | Long | WholeLinks | OthersGoOn | NoSequel | SteadyClients => true,
            UsualRate => rate == Rate::Usual,
            LowRate => rate == Rate::Low,
            SaturatingRate => rate == Rate::Saturating,
            FirstStart => slot.is_first_start,
            Leader => self.setting.leader,
            // A requested fault is aimed at the leader rather than a follower, if the leader is known.
            Follower => !is_requested || !self.setting.leader,
            // Cutting a node off makes its replica lag. A requested fault gets these values only if it loses unsynced
            // data (`FORGETS`) or adds or removes a member (`ON_MEMBERS`).
            CopyLags | CompleteCopy => {
                nodes > 2 && has(ISOLATES) && (!is_requested || fault.has(FORGETS.or(ON_MEMBERS)))
            }
            SlowBefore => has_links && has(SLOWS),
            CutAround => has_links && self.allows_fault("partition"),
            SlowThenCut => has_links && self.allows_fault("partition") && has(SLOWS),
            // This fault waits for a disk call by itself.
            AtCall if fault.has(AT_CALL) => true,
            AllAreAsked => nodes > 1 && !needs_fixed_times,
            // The node has to come back: either crashed nodes restart (`recovers`), or the fault kills none.
            SameNodeAgain | DuringRecovery => !needs_fixed_times && (self.recovers() || !fault.ends_lives()),
            AnotherNode => nodes > 1 && !needs_fixed_times,
            // Moving the leadership takes an isolation, a network fault or an operator's command (`actions`).
            GetsToLead => {
                knows_leader && !needs_fixed_times && (has(ISOLATES.or(ON_LINKS)) || !self.actions.is_empty())
            }

            // A fault that the user requested has to have an effect, so it gets only the values above.
            _ if is_requested => false,
            Short | NearPatience | VeryLong | Burst => true,
            // `Acquire` is the request of the lock workload.
            NearLease | BeyondLease => is_real && self.setting.asks == Ask::Acquire,
            // `rules` are broadcasts that deliveries trigger.
            Quiet => !needs_fixed_times && self.plan.rules.is_empty() && self.options.rate > 0,
            CatchingUp | LaggingCopy => nodes > 1 && has(ISOLATES),
            Recovering => has(CRASHES),
            Joining => has(ON_MEMBERS),
            ActionRuns => !self.actions.is_empty(),
            OthersAct => nodes > 1 && !self.actions.is_empty(),
            // The leader is cut off, so a majority must be able to go on without it (`consensus`).
            NoLeader | FormerLeader => knows_leader && nodes > 2 && self.setting.consensus && has(ISOLATES),
            AtWrite => !needs_fixed_times,
            AtEvent => !needs_fixed_times && (!features.events.is_empty() || knows_leader),
            AtLogLine => is_real,
            // Disk calls are visible only if the nodes run on temblor's simulated disks.
            AtCall => is_real && self.serves_disks(swarm),
            Majority | AllNodes => nodes > 1,
            OneFile => self.guide.is_some_and(|guide| !guide.files.is_empty()),
            TwoRoles => self.targets.iter().any(|target| target.role != self.targets[0].role),
            OneLink | OneWay => has_links,
            OthersRestart => nodes > 1 && has(CRASHES),
            ManyClients => is_real,
            LargeValues => features.large_values && self.setting.asks.has_value(),
            LongHolders => self.setting.asks == Ask::Acquire && features.renewals,
        }
    }
}

/// The time that a scene needs, in percent of the pace.
fn span(point: &Point) -> u64 {
    // `LONG` is the range of a long fault's duration, and `CATCH_UP` that of a node's time to catch up. `PRELUDE` is
    // the usual time for a situation to come about.
    let lead = match point.value_on_axis_of(InService) {
        Quiet => *LONG.end(),
        InService | ActionRuns if point.is(WholeLinks) => 0,
        _ => PRELUDE,
    };
    // A former leader has to be deposed first, unless the situation already does that.
    let deposal = if point.is(FormerLeader) && !point.is(NoLeader) { *LONG.end() } else { 0 };
    let sequel = match point.value_on_axis_of(NoSequel) {
        NoSequel => 0,
        GetsToLead => CATCH_UP.start() + LONG.end(),
        _ => *CATCH_UP.end(),
    };
    // `BEFORE` and `AFTER` are calm margins, and `lengths` is the range of the main fault's duration.
    BEFORE + deposal + lead + lengths(point).end() + sequel + AFTER
}

/// Scores how new a point is. A pair of its values that was tried n times adds 1 / (n + 1)², in fixed point.
fn novelty(point: &Point, tried: &BTreeMap<String, u32>) -> u64 {
    let counts = pairs(point.fault.name, &point.values).into_iter().map(|pair| tried.get(&pair).copied().unwrap_or(0));
    counts.map(|count| (1 << 20) / u64::from(count).saturating_add(1).pow(2)).sum()
}
