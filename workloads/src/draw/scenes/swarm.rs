//! Swarm testing: each plan uses only a random subset of the faults, and favours some kinds of scene over others. That
//! reaches combinations which a uniform mix would rarely produce.
//!
//! `draw_swarm` runs once for a plan, and chooses among the builder's `fault_kinds`. Each scene then picks its main
//! fault from `main_fault_candidates`, and the others from `secondary_faults`.

use std::collections::BTreeMap;

use super::SceneWindow;
use super::grammar::{AXES, SceneChoice};
use crate::chance::mix;
use crate::draw::PlanBuilder;
use crate::faults::traits::{IS_ACTION, ON_MEMBERS};
use crate::faults::{FaultEntry, find};
use crate::plan::Aim;
use crate::setting::{Action, Role};

/// A plan multiplies the weight of each scene choice by one of these: 0 switches it off, 2 is neutral, and 6 favours
/// it.
const FACTORS: [u32; 6] = [0, 2, 2, 2, 2, 6];

/// The random choices that hold for all scenes of a plan.
#[derive(Clone)]
pub(super) struct Swarm {
    /// The kinds of fault that a scene may have as its main fault.
    pub faults: Vec<&'static FaultEntry>,
    /// The actions that run all the time, whatever the scenes do.
    pub maintenance: Vec<Action>,
    /// The number of operations of the steady load. They come first in the plan, sorted by time.
    pub steady_count: usize,
    /// Decides which scene choices the plan favours.
    pub seed: u64,
}

impl Swarm {
    /// Whether a scene may have this main fault.
    pub(super) fn includes(&self, fault: &FaultEntry) -> bool {
        self.faults.iter().any(|other| other.name == fault.name)
    }

    /// The factor for the weight of a choice. It is neutral for the first choice of each axis, which suits any system,
    /// and for the usual target and length, `Leader` and `Long`.
    pub(crate) fn factor(&self, choice: SceneChoice) -> u32 {
        let axis = AXES[choice.axis()];
        let is_usual = axis[0].0 == choice || matches!(choice, SceneChoice::Leader | SceneChoice::Long);
        if is_usual { 2 } else { FACTORS[(mix(self.seed, &[choice as u64]) % FACTORS.len() as u64) as usize] }
    }
}

impl PlanBuilder<'_> {
    pub(super) fn draw_swarm(&mut self) -> Swarm {
        // If the user has listed several faults, none of them is left out.
        let faults = if self.listed_names().is_empty() { self.draw_fault_subset() } else { self.fault_kinds.clone() };

        // Actions for the leader are left out: they may replace it, and then a scene would miss it.
        let mut maintenance = self.actions.clone();
        maintenance.retain(|action| action.on != Role::Leader && self.rng.one_in(2));
        Swarm {
            faults,
            maintenance,
            steady_count: self.plan.operations.len(),
            seed: self.rng.random_range(0..u64::MAX),
        }
    }

    /// Draws the swarm's faults. One class is certain to stay, and each other common class stays with a chance of one
    /// half.
    fn draw_fault_subset(&mut self) -> Vec<&'static FaultEntry> {
        let mut faults = self.fault_kinds.clone();
        let guaranteed_class = self.draw_guaranteed_class(&faults);
        for class in ["disk", "kill", "pause", "partition", "connection", "link", "admin"] {
            if class != guaranteed_class && self.rng.one_in(2) {
                faults.retain(|fault| fault.class != class);
            }
        }

        // A real cluster usually gets disk and clock faults only in plans that are about them, so that they don't crowd
        // out its network faults.
        let is_optional = |fault: &FaultEntry| fault.is_disk_or_clock_fault() && fault.class != guaranteed_class;
        let is_real_cluster = self.setting.is_real() && self.plan.nodes.len() != 1;
        let has_optional = faults.iter().any(|fault| is_optional(fault));
        if is_real_cluster
            && has_optional
            && !matches!(guaranteed_class, "disk" | "io" | "clock")
            && !self.rng.one_in(8)
        {
            faults.retain(|fault| !is_optional(fault));
        }
        faults
    }

    /// The class that a plan is certain to have. A search draws three, and picks the one that it has tried least.
    fn draw_guaranteed_class(&mut self, faults: &[&'static FaultEntry]) -> &'static str {
        let first = self.draw_main_fault_kind(faults).class;
        let Some(tried) = self.guide.map(|guide| &guide.tried).filter(|tried| !tried.is_empty()) else { return first };

        let second = self.draw_main_fault_kind(faults).class;
        let third = self.draw_main_fault_kind(faults).class;
        [second, third, first].into_iter().min_by_key(|class| times_tried(class, tried)).unwrap_or(first)
    }

    /// The faults and classes that the user has named, without aims such as the `:db` of `kill:db`. Empty for `all` or
    /// a single name.
    fn listed_names(&self) -> Vec<String> {
        let names: Vec<String> = self.options.nemesis.iter().map(|name| Aim::split(name.trim()).0.to_owned()).collect();
        if names.len() < 2 || names.iter().any(|name| name == "all") { Vec::new() } else { names }
    }

    /// Draws one of `faults`. If the user gave several names, it mostly belongs to the name that the plan has used
    /// least.
    pub(super) fn draw_main_fault_kind(&mut self, faults: &[&'static FaultEntry]) -> &'static FaultEntry {
        // Each listed name stands for a group of faults.
        let mut groups = Vec::new();
        for name in self.listed_names() {
            let mut group = self.faults_named(&name);
            group.retain(|fault| faults.iter().any(|other| other.name == fault.name));
            if !group.is_empty() {
                groups.push(group);
            }
        }
        if groups.is_empty() {
            return self.weighted_fault(faults);
        }

        // The rotation breaks ties at random, since the sort is stable.
        let first = self.rng.random_range(0..groups.len());
        groups.rotate_left(first);
        if !self.rng.one_in(4) {
            groups.sort_by_cached_key(|group| self.count_planned(group));
        }
        self.weighted_fault(&groups[0])
    }

    /// How many of the plan's faults so far are in `group`.
    fn count_planned(&self, group: &[&FaultEntry]) -> usize {
        let names = self.plan.faults.iter().map(|fault| crate::faults::name_of(&fault.fault));
        names.filter(|name| group.iter().any(|fault| fault.name == *name)).count()
    }

    pub(super) fn weighted_fault(&mut self, faults: &[&'static FaultEntry]) -> &'static FaultEntry {
        let odds: Vec<_> = faults.iter().map(|fault| (*fault, fault.odds(self.plan.nodes.len()))).collect();
        self.rng.by_odds(&odds).unwrap_or(faults[0])
    }

    /// The faults that can be the main one of the next scene.
    pub(super) fn main_fault_candidates(&self, swarm: &Swarm, window: &SceneWindow<'_>) -> Vec<&'static FaultEntry> {
        // A window may be reserved for a fault or class that the user has requested.
        let mut faults = window.requested.map_or_else(|| swarm.faults.clone(), |name| self.faults_named(name));
        // Only the first scene can be a join, because its node is absent until then.
        faults.retain(|fault| self.allows_fault(fault.name) && (fault.name != "join" || window.time.start == 0));

        // The nodes' first start gets no actions or membership changes. In three plans of four it gets a crash that
        // damages no synced data.
        faults.retain(|fault| !window.is_first_start || !fault.has(IS_ACTION.or(ON_MEMBERS)));
        if window.is_first_start
            && !swarm.seed.is_multiple_of(4)
            && self.fault_kinds.iter().any(|fault| fault.is_crash())
        {
            // Little else can harm a node that nobody uses yet.
            return self.fault_kinds.iter().copied().filter(|fault| fault.is_crash() && !fault.damages()).collect();
        }

        // Leave out crashes if they are being saved for later, or if no more nodes may be killed for good.
        let postpones_crashes =
            self.postpones_crashes_at(window.time.start) && !faults.iter().all(|fault| fault.is_crash());
        if postpones_crashes || !self.setting.nodes_restart() && self.kills_left() == 0 {
            faults.retain(|fault| !fault.is_crash());
        }

        // A cluster with a single survivor gets no more scenes.
        let alive = self.plan.nodes.iter().filter(|node| self.victims.survives(node)).count();
        if self.plan.nodes.len() > 1 && alive < 2 { Vec::new() } else { faults }
    }

    /// The faults that can accompany a main fault at this time. Disk and clock faults must be in the swarm.
    pub(super) fn secondary_faults(&self, swarm: &Swarm, at_us: u64) -> Vec<&'static FaultEntry> {
        let has_peers = self.link_peers.as_ref().map_or(self.plan.nodes.len() > 1, |link_peers| !link_peers.is_empty());
        let may_crash = self.setting.nodes_restart() && !self.postpones_crashes_at(at_us);

        let mut faults = self.fault_kinds.clone();
        faults.retain(|fault| fault.name != "join" && (!fault.is_disk_or_clock_fault() || swarm.includes(fault)));
        if !may_crash {
            faults.retain(|fault| !fault.is_crash());
        }
        if !has_peers {
            faults.retain(|fault| !fault.is_link_fault());
        }
        faults
    }

    /// Whether it is too early for the few crashes that the model allows: after one, no scene can aim at the leader.
    fn postpones_crashes_at(&self, at_us: u64) -> bool {
        self.limits_crashes() && self.victims.crash_count() == 0 && at_us < self.plan.length_us / 3
    }

    /// Whether the nodes may run on served disks even if this scene's faults don't need them.
    pub(super) fn serves_disks(&self, swarm: &Swarm) -> bool {
        let is_of_disk = |fault: &&FaultEntry| matches!(fault.class, "disk" | "io");
        self.guide.is_some_and(|guide| guide.serves_disks) || swarm.faults.iter().any(is_of_disk)
    }
}

/// Sums the counts in `tried` for the faults of a class. Its keys are pairs such as `pause+leader`.
fn times_tried(class: &str, tried: &BTreeMap<String, u32>) -> u64 {
    let mut total = 0;
    for (pair, count) in tried {
        if pair.split('+').next().and_then(find).is_some_and(|fault| fault.class == class) {
            total += u64::from(*count);
        }
    }
    total
}
