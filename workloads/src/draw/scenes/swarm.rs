//! The features of one run (swarm testing): which faults its scenes have, and which values are dense or absent in it.

use super::Slot;
use super::grammar::{AXES, Value};
use crate::chance::mix;
use crate::draw::Draft;
use crate::faults::traits::{IS_ACTION, ON_MEMBERS};
use crate::faults::{FaultEntry, find};
use crate::plan::Aim;
use crate::setting::{Action, Role};

/// The factors for the odds of a value in one run.
const FACTORS: [u32; 6] = [0, 2, 2, 2, 2, 6];

#[derive(Clone)]
pub(super) struct Swarm {
    /// The main faults.
    pub faults: Vec<&'static FaultEntry>,
    /// The actions that run all the time, whatever the scenes do.
    pub maintenance: Vec<Action>,
    /// The operations of the steady rate, which come first in the plan, in the order of their times.
    pub steady: usize,
    pub seed: u64,
}

impl Swarm {
    /// The factor for the odds of a value. The likeliest one of each axis is never absent.
    pub fn factor(&self, value: Value) -> u32 {
        let axis = AXES[value.axis()];
        let is_usual = axis[0].0 == value || matches!(value, Value::Leader | Value::Long);
        if is_usual { 2 } else { FACTORS[(mix(self.seed, &[value as u64]) % FACTORS.len() as u64) as usize] }
    }
}

impl Draft<'_> {
    pub(super) fn draw_swarm(&mut self) -> Swarm {
        let mut faults = self.faults.clone();
        if self.named().is_empty() {
            let (kept, is_alone) = (self.main_class(&faults), self.plan.nodes.len() == 1);
            for class in ["disk", "kill", "pause", "partition", "connection", "link", "admin"] {
                if class != kept && self.one_in(2) {
                    faults.retain(|fault| fault.class != class);
                }
            }
            // Among replicas, disks and clocks have runs of their own, so that they don't thin out the faults of the network.
            let is_optional = |fault: &FaultEntry| fault.is_of_machines() && fault.class != kept;
            let has_both = self.setting.is_real() && !is_alone && faults.iter().any(|fault| is_optional(fault));
            if has_both && !matches!(kept, "disk" | "io" | "clock") && !self.one_in(8) {
                faults.retain(|fault| !is_optional(fault));
            }
        }
        // What an operator does to a leader may replace it, and then a scene would miss it.
        let mut maintenance = self.actions.clone();
        maintenance.retain(|action| action.on != Role::Leader && self.one_in(2));
        Swarm { faults, maintenance, steady: self.plan.operations.len(), seed: self.chance.random_range(0..u64::MAX) }
    }

    /// The class that a run is sure to have. Of a few, a search takes the one that has had the fewest scenes.
    fn main_class(&mut self, faults: &[&'static FaultEntry]) -> &'static str {
        let first = self.main_fault(faults).class;
        let Some(tried) = self.guide.map(|guide| &guide.tried).filter(|tried| !tried.is_empty()) else { return first };
        let scenes = |class: &&str| {
            let is_of = |pair: &str| pair.split('+').next().and_then(find).is_some_and(|fault| fault.class == *class);
            tried.iter().filter(|(pair, _)| is_of(pair)).map(|(_, count)| u64::from(*count)).sum::<u64>()
        };
        let others = [(); 2].map(|()| self.main_fault(faults).class);
        others.into_iter().chain([first]).min_by_key(scenes).unwrap_or(first)
    }

    /// The faults and classes that the user has named, unless that is `all` or a single one.
    fn named(&self) -> Vec<String> {
        let names: Vec<String> = self.wishes.nemesis.iter().map(|name| Aim::split(name.trim()).0.to_owned()).collect();
        if names.len() < 2 || names.iter().any(|name| name == "all") { Vec::new() } else { names }
    }

    /// One of these by its odds. Of several names, mostly the one that has the fewest faults so far.
    pub(super) fn main_fault(&mut self, faults: &[&'static FaultEntry]) -> &'static FaultEntry {
        let is_here = |fault: &&FaultEntry| faults.iter().any(|of| of.name == fault.name);
        let mut groups: Vec<Vec<&'static FaultEntry>> = self.named().iter().map(|name| self.meant_by(name)).collect();
        groups.iter_mut().for_each(|group| group.retain(is_here));
        groups.retain(|group| !group.is_empty());
        if groups.is_empty() {
            return self.by_its_odds(faults);
        }
        let first = self.chance.random_range(0..groups.len());
        groups.rotate_left(first);
        if !self.one_in(4) {
            let is_of = |group: &[&FaultEntry], name: &str| group.iter().any(|fault| fault.name == name);
            let names = || self.plan.faults.iter().map(|fault| crate::faults::name_of(&fault.fault));
            groups.sort_by_cached_key(|group| names().filter(|name| is_of(group, name)).count());
        }
        self.by_its_odds(&groups[0])
    }

    pub(super) fn by_its_odds(&mut self, faults: &[&'static FaultEntry]) -> &'static FaultEntry {
        let odds: Vec<_> = faults.iter().map(|fault| (*fault, fault.odds(self.plan.nodes.len()))).collect();
        self.by_odds(&odds).unwrap_or(faults[0])
    }

    /// The faults that can be the main one of the next scene.
    pub(super) fn main_faults(&self, swarm: &Swarm, slot: &Slot<'_>) -> Vec<&'static FaultEntry> {
        let mut faults = slot.requested.map_or_else(|| swarm.faults.clone(), |name| self.meant_by(name));
        // A spare is out until it joins, so that has to come first.
        faults.retain(|fault| self.has(fault.name) && (fault.name != "join" || slot.time.start == 0));
        faults.retain(|fault| !slot.is_first_start || !fault.has(IS_ACTION.or(ON_MEMBERS)));
        if slot.is_first_start && !swarm.seed.is_multiple_of(4) && self.faults.iter().any(|fault| fault.ends_lives()) {
            // Little else can harm a node that nobody uses yet.
            return self.faults.iter().copied().filter(|fault| fault.ends_lives() && !fault.damages()).collect();
        }
        let spares = self.saves_crashes(slot.time.start) && !faults.iter().all(|fault| fault.ends_lives());
        if spares || !self.recovers() && self.kills_left() == 0 {
            faults.retain(|fault| !fault.ends_lives());
        }
        let alive = self.plan.nodes.iter().filter(|node| self.dies_us(node) == u64::MAX).count();
        if self.plan.nodes.len() > 1 && alive < 2 { Vec::new() } else { faults }
    }

    /// The faults for all other places of a scene. Those of machines need a run that has them anyway.
    pub(super) fn auxiliaries(&self, swarm: &Swarm, at_us: u64) -> Vec<&'static FaultEntry> {
        let has_peers = self.linked.as_ref().map_or(self.plan.nodes.len() > 1, |linked| !linked.is_empty());
        let may_crash = self.recovers() && !self.saves_crashes(at_us);
        let is_possible = |fault: &&FaultEntry| {
            let is_dense = !fault.is_of_machines() || swarm.faults.iter().any(|of| of.name == fault.name);
            is_dense
                && fault.name != "join"
                && (may_crash || !fault.ends_lives())
                && (has_peers || !fault.is_of_links())
        };
        self.faults.iter().copied().filter(is_possible).collect()
    }

    /// Whether it is too early for the few crashes that the model allows: after one, no scene can aim at the leader.
    fn saves_crashes(&self, at_us: u64) -> bool {
        self.limits_crashes() && self.victims.is_empty() && at_us < self.plan.length_us / 3
    }

    /// Whether the nodes may be on served disks without a fault that needs one.
    pub(super) fn serves_disks(&self, swarm: &Swarm) -> bool {
        let is_of_disk = |fault: &&FaultEntry| matches!(fault.class, "disk" | "io");
        self.guide.is_some_and(|guide| guide.serves_disks) || swarm.faults.iter().any(is_of_disk)
    }
}
