//! Chooses the point of a scene: by the odds, among the values that the system and the time allow.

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
        let novelty =
            |pair: &String| (1 << 20) / u64::from(tried.get(pair).copied().unwrap_or(0)).saturating_add(1).pow(2);
        points.into_iter().max_by_key(|point| pairs(point.fault.name, &point.values).iter().map(novelty).sum::<u64>())
    }

    fn any_point(&mut self, swarm: &Swarm, slot: &Slot<'_>) -> Option<Point> {
        let faults = self.main_faults(swarm, slot);
        let fault = (!faults.is_empty()).then(|| self.main_fault(&faults))?;
        let fixed = Vec::from_iter(slot.is_first_start.then_some(FirstStart));
        for _ in 0..TRIES {
            let point = self.complete(swarm, slot, fault, fixed.clone());
            if self.percent(span(&point)) <= slot.time.end.saturating_sub(slot.time.start) {
                return Some(point);
            }
        }
        let situation = fixed.first().copied().unwrap_or(InService);
        let length = if slot.requested.is_some() { Long } else { Short };
        let plain = [situation, length, WholeLinks, NoSequel].into_iter().filter(|value| value.fits(Some(fault), &[]));
        let mut point = self.complete(swarm, slot, fault, plain.collect());
        if point.is(FormerLeader) {
            // There is no time to depose it first.
            point.values[Leader.axis()] = Leader;
        }
        Some(point)
    }

    /// The point of an earlier scene, with some values drawn again if it is to be varied.
    fn revisited_point(&mut self, swarm: &Swarm, slot: &Slot<'_>) -> Option<Point> {
        let revisit = slot.revisit?;
        let earlier = revisit.scene.as_ref().filter(|_| !slot.is_first_start)?;
        // Without a fault to aim, it would only be repeated.
        let is_aimable = |fault: &&FaultEntry| fault.has(CRASHES.or(ISOLATES)) && !fault.has(ON_ALL.or(DAMAGES));
        if revisit.spot.is_some() && !self.auxiliaries(swarm, slot.time.start).iter().any(is_aimable) {
            return None;
        }
        let all = Swarm { faults: self.faults.clone(), ..swarm.clone() };
        let faults = self.main_faults(&all, slot);
        let mut fault = find(&earlier.fault).filter(|fault| faults.iter().any(|of| of.name == fault.name))?;
        let mut kept = earlier.values.clone();
        for _ in 0..if revisit.spot.is_some() { 0 } else { self.chance.random_range(1..=2) } {
            match self.chance.random_range(0..=kept.len()) {
                at if at == kept.len() => fault = self.main_fault(&faults),
                at => drop(kept.remove(at)),
            }
        }
        let mut fixed: Vec<Value> = Vec::new();
        for value in kept.into_iter().filter(|value| *value != FirstStart) {
            let is_new = fixed.iter().all(|other| other.axis() != value.axis());
            if is_new && value.fits(Some(fault), &fixed) && self.offers(value, swarm, slot, fault) {
                fixed.push(value);
            }
        }
        let point = self.complete(swarm, slot, fault, fixed);
        (self.percent(span(&point)) <= slot.time.end.saturating_sub(slot.time.start)).then_some(point)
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
            let mut fitting: Vec<(Value, u32)> = axis.to_vec();
            fitting.retain(|(value, _)| value.fits(Some(fault), &values));
            let plain = fitting.first().map_or(axis[0].0, |(value, _)| *value);
            fitting.retain(|(value, _)| self.offers(*value, swarm, slot, fault));
            for (value, odds) in &mut fitting {
                // Nobody reacts to the absence of a single node.
                let factor = if *value == Short && self.plan.nodes.len() == 1 { 4 } else { 1 };
                *odds = value.odds(*odds, fault) * factor * swarm.factor(*value);
            }
            let value = self.by_odds(&fitting).unwrap_or(plain);
            values.push(value);
            value
        });
        Point { fault, values }
    }

    /// Whether this system, with the faults that the user allows, can have a value here.
    fn offers(&self, value: Value, swarm: &Swarm, slot: &Slot<'_>, fault: &FaultEntry) -> bool {
        let (features, is_real, nodes) = (&self.setting.features, self.setting.is_real(), self.plan.nodes.len());
        let has = |traits: Traits| self.auxiliaries(swarm, slot.time.start).iter().any(|fault| fault.has(traits));
        let has_links = self.linked.as_ref().map_or(nodes > 1, |linked| !linked.is_empty());
        // A requested fault has to have an effect. Where such faults are added afterwards, all times have to be certain.
        let (is_free, is_timed) = (slot.requested.is_none(), self.leaves_room());
        let knows_leader = self.setting.leader && nodes > 1;
        let rate = self.guide.map_or(Rate::Usual, |guide| guide.rate);
        match value {
            InService | ByClock | WholeNode | Long | WholeLinks | OthersGoOn | NoSequel | SteadyClients => true,
            UsualRate => rate == Rate::Usual,
            LowRate => rate == Rate::Low,
            SaturatingRate => rate == Rate::Saturating,
            FirstStart => slot.is_first_start,
            Leader => self.setting.leader,
            Follower => is_free || !self.setting.leader,
            CopyLags | CompleteCopy => nodes > 2 && has(ISOLATES) && (is_free || fault.has(FORGETS.or(ON_MEMBERS))),
            SlowBefore => has_links && has(SLOWS),
            CutAround => has_links && self.has("partition"),
            SlowThenCut => has_links && self.has("partition") && has(SLOWS),
            AtCall if fault.has(AT_CALL) => true,
            AllAreAsked => nodes > 1 && !is_timed,
            SameNodeAgain | DuringRecovery => !is_timed && (self.recovers() || !fault.ends_lives()),
            AnotherNode => nodes > 1 && !is_timed,
            GetsToLead => knows_leader && !is_timed && (has(ISOLATES.or(ON_LINKS)) || !self.actions.is_empty()),
            _ if !is_free => false,
            Short | NearPatience | VeryLong | Burst => true,
            NearLease | BeyondLease => is_real && self.setting.asks == Ask::Acquire,
            Quiet => !is_timed && self.plan.rules.is_empty() && self.wishes.rate > 0,
            CatchingUp | LaggingCopy => nodes > 1 && has(ISOLATES),
            Recovering => has(CRASHES),
            Joining => has(ON_MEMBERS),
            ActionRuns => !self.actions.is_empty(),
            OthersAct => nodes > 1 && !self.actions.is_empty(),
            NoLeader | FormerLeader => knows_leader && nodes > 2 && self.setting.consensus && has(ISOLATES),
            AtWrite => !is_timed,
            AtEvent => !is_timed && (!features.events.is_empty() || knows_leader),
            AtLogLine => is_real,
            AtCall => is_real && self.serves_disks(swarm),
            Majority | AllNodes => nodes > 1,
            OneFile => self.guide.is_some_and(|guide| !guide.files.is_empty()),
            TwoRoles => self.targets.iter().any(|target| target.role != self.targets[0].role),
            OneLink | OneWay => is_free && has_links,
            OthersRestart => nodes > 1 && has(CRASHES),
            ManyClients => is_real,
            LargeValues => features.large_values && self.setting.asks.has_value(),
            LongHolders => self.setting.asks == Ask::Acquire && features.renewals,
        }
    }
}

/// The time that a scene needs, in percent of the pace.
fn span(point: &Point) -> u64 {
    let lead = match point.beside(InService) {
        Quiet => *LONG.end(),
        InService | ActionRuns if point.is(WholeLinks) => 0,
        _ => PRELUDE,
    };
    let deposal = if point.is(FormerLeader) && !point.is(NoLeader) { *LONG.end() } else { 0 };
    let sequel = match point.beside(NoSequel) {
        NoSequel => 0,
        GetsToLead => CATCH_UP.start() + LONG.end(),
        _ => *CATCH_UP.end(),
    };
    BEFORE + deposal + lead + lengths(point).end() + sequel + AFTER
}
