//! Chooses the [`SceneSpec`] of the next scene.
//!
//! One choice of each axis is drawn by weight. It must fit the other choices, the system must support it, and the
//! scene's window must have time for it. The swarm skews the weights for a whole plan. In a search (`guide`), the
//! planner favours pairs of choices that have rarely been tried, and may revisit an earlier scene.
//!
//! The entry point is `choose_spec`, which adds nothing to the plan. Times are percentages of the patience.

use std::collections::BTreeMap;

use super::grammar::SceneChoice::{self, *};
use super::grammar::{AXES, SceneSpec, pairs};
use super::swarm::Swarm;
use super::{AFTER, BEFORE, CATCH_UP, LONG, PRELUDE, SceneWindow, lengths};
use crate::draw::PlanBuilder;
use crate::draw::guide::Rate;
use crate::faults::traits::{
    AT_CALL, CRASHES, DAMAGES, ISOLATES, LOSES_UNSYNCED, ON_ALL, ON_LINKS, ON_MEMBERS, SLOWS, Traits,
};
use crate::faults::{FaultEntry, find};
use crate::plan::Ask;

/// How many specs are drawn until one fits the time.
const TRIES: usize = 6;
/// A search draws this many specs, and takes the one whose pairs it has tried least.
const CANDIDATES: usize = 4;

impl PlanBuilder<'_> {
    /// The spec of the next scene. `None` if no fault is possible at this time.
    pub(super) fn choose_spec(&mut self, swarm: &Swarm, window: &SceneWindow<'_>) -> Option<SceneSpec> {
        if let Some(spec) = self.revisited_spec(swarm, window) {
            return Some(spec);
        }

        let prefers_rare = self.guide.is_some_and(|guide| !guide.tried.is_empty()) && self.rng.one_in(2);
        if !prefers_rare {
            return self.draw_spec(swarm, window);
        }
        let specs: Vec<SceneSpec> = (0..CANDIDATES).filter_map(|_| self.draw_spec(swarm, window)).collect();
        let tried = &self.guide?.tried;
        specs.into_iter().max_by_key(|spec| novelty(spec, tried))
    }

    fn draw_spec(&mut self, swarm: &Swarm, window: &SceneWindow<'_>) -> Option<SceneSpec> {
        let faults = self.main_fault_candidates(swarm, window);
        if faults.is_empty() {
            return None;
        }
        let fault = self.draw_main_fault_kind(&faults);

        let fixed = if window.is_first_start { vec![FirstStart] } else { Vec::new() };
        for _ in 0..TRIES {
            let spec = self.complete_spec(swarm, window, fault, fixed.clone());
            if self.fits_window(&spec, window) {
                return Some(spec);
            }
        }

        // Nothing fitted, so fall back to a main fault with nothing before or after it.
        let situation = fixed.first().copied().unwrap_or(InService);
        // A requested fault has to have an effect, so it lasts long.
        let length = if window.requested.is_some() { Long } else { Short };
        let plain =
            [situation, length, HealthyLinks, NoFollowUp].into_iter().filter(|choice| choice.fits(Some(fault), &[]));
        let mut spec = self.complete_spec(swarm, window, fault, plain.collect());
        if spec.is(FormerLeader) {
            // There is no time to depose it first.
            spec.choices[Leader.axis()] = Leader;
        }
        Some(spec)
    }

    /// Whether the window has time for the scene.
    fn fits_window(&self, spec: &SceneSpec, window: &SceneWindow<'_>) -> bool {
        self.percent_of_patience(scene_length(spec)) <= window.time.end.saturating_sub(window.time.start)
    }

    /// The spec of the earlier scene that a search wants to return to. It is repeated exactly if a fault is to be aimed
    /// at one of that scene's behaviours, and varied otherwise.
    fn revisited_spec(&mut self, swarm: &Swarm, window: &SceneWindow<'_>) -> Option<SceneSpec> {
        let revisit = window.revisit?;
        let earlier = revisit.scene.as_ref()?;
        if window.is_first_start {
            return None;
        }
        // Aiming at a behaviour takes a second fault that crashes or isolates one node, and damages no synced data.
        // Without one, the scene would show nothing new.
        let is_aimable = |fault: &&FaultEntry| fault.has(CRASHES.or(ISOLATES)) && !fault.has(ON_ALL.or(DAMAGES));
        if revisit.behaviour().is_some() && !self.secondary_faults(swarm, window.time.start).iter().any(is_aimable) {
            return None;
        }

        // A swarm has only some of the allowed faults, and may lack that of the earlier scene, so choose among all.
        let full_swarm = Swarm { faults: self.fault_kinds.clone(), ..swarm.clone() };
        let faults = self.main_fault_candidates(&full_swarm, window);
        let mut fault = find(&earlier.fault).filter(|fault| faults.iter().any(|other| other.name == fault.name))?;
        let mut earlier_choices = earlier.values.clone();

        // Each variation redraws the main fault, or frees one choice to be drawn again.
        let variations = if revisit.behaviour().is_some() { 0 } else { self.rng.random_range(1..=2) };
        for _ in 0..variations {
            match self.rng.random_range(0..=earlier_choices.len()) {
                at if at == earlier_choices.len() => fault = self.draw_main_fault_kind(&faults),
                at => drop(earlier_choices.remove(at)),
            }
        }

        // Keep the earlier choices that are still possible.
        let mut fixed: Vec<SceneChoice> = Vec::new();
        for choice in earlier_choices.into_iter().filter(|choice| *choice != FirstStart) {
            let is_axis_free = fixed.iter().all(|other| other.axis() != choice.axis());
            if is_axis_free && choice.fits(Some(fault), &fixed) && self.supports(choice, swarm, window, fault) {
                fixed.push(choice);
            }
        }
        let spec = self.complete_spec(swarm, window, fault, fixed);
        self.fits_window(&spec, window).then_some(spec)
    }

    /// Draws a spec with these choices, and with any that fit them on the other axes.
    fn complete_spec(
        &mut self,
        swarm: &Swarm,
        window: &SceneWindow<'_>,
        fault: &'static FaultEntry,
        mut choices: Vec<SceneChoice>,
    ) -> SceneSpec {
        let choices = AXES.map(|axis| {
            if let Some((choice, _)) = axis.iter().find(|(choice, _)| choices.contains(choice)) {
                return *choice;
            }
            let choice = self.draw_choice(axis, swarm, window, fault, &choices);
            choices.push(choice);
            choice
        });
        SceneSpec { fault, choices }
    }

    /// Draws a choice of `axis` that fits the `chosen` ones. If none has any weight, the first that fits is used.
    fn draw_choice(
        &mut self,
        axis: &[(SceneChoice, u32)],
        swarm: &Swarm,
        window: &SceneWindow<'_>,
        fault: &FaultEntry,
        chosen: &[SceneChoice],
    ) -> SceneChoice {
        let mut fitting = axis.to_vec();
        fitting.retain(|(choice, _)| choice.fits(Some(fault), chosen));
        let fallback = fitting.first().map_or(axis[0].0, |(choice, _)| *choice);

        fitting.retain(|(choice, _)| self.supports(*choice, swarm, window, fault));
        for (choice, odds) in &mut fitting {
            // A single node gets more short faults, because no peer would react to a long absence.
            let factor = if *choice == Short && self.plan.nodes.len() == 1 { 4 } else { 1 };
            // `odds` scales the usual weight by how well the choice suits the main fault.
            *odds = choice.odds(*odds, fault) * factor * swarm.factor(*choice);
        }
        self.rng.by_odds(&fitting).unwrap_or(fallback)
    }

    /// Whether the system, with the faults that the user allows, supports a choice in this window.
    fn supports(&self, choice: SceneChoice, swarm: &Swarm, window: &SceneWindow<'_>, fault: &FaultEntry) -> bool {
        let is_real = self.setting.is_real();
        let nodes = self.plan.nodes.len();
        let has_secondary =
            |traits: Traits| self.secondary_faults(swarm, window.time.start).iter().any(|fault| fault.has(traits));
        let has_links = self.link_peers.as_ref().map_or(nodes > 1, |link_peers| !link_peers.is_empty());
        let is_requested = window.requested.is_some();
        // Unless the system is a real one, the user's requested faults are added after the scenes. They need free time,
        // so the times of all other faults have to be certain.
        let needs_fixed_times = self.adds_requested_later();
        // `setting.leader` means that the nodes report who leads.
        let knows_leader = self.setting.leader && nodes > 1;
        let rate = self.guide.map_or(Rate::Usual, |guide| guide.rate);

        match choice {
            InService | AtFixedTime | WholeNode | Long | HealthyLinks | OthersGoOn | NoFollowUp | SteadyClients => true,
            UsualRate => rate == Rate::Usual,
            LowRate => rate == Rate::Low,
            SaturatingRate => rate == Rate::Saturating,
            FirstStart => window.is_first_start,
            Leader => self.setting.leader,
            // A requested fault is aimed at the leader rather than a follower, if the leader is known.
            Follower => !is_requested || !self.setting.leader,
            // Isolating a node makes its replica lag. A requested fault gets these choices only if it loses unsynced
            // data or changes the members.
            ReplicaLags | CompleteCopy => {
                nodes > 2 && has_secondary(ISOLATES) && (!is_requested || fault.has(LOSES_UNSYNCED.or(ON_MEMBERS)))
            }
            SlowBefore => has_links && has_secondary(SLOWS),
            CutAround => has_links && self.allows_fault("partition"),
            SlowThenCut => has_links && self.allows_fault("partition") && has_secondary(SLOWS),
            // This fault waits for a disk call by itself.
            AtCall if fault.has(AT_CALL) => true,
            ReadAllReplicas => nodes > 1 && !needs_fixed_times,
            // The node has to come back: either crashed nodes restart, or the fault kills none.
            SameNodeAgain | DuringRecovery => !needs_fixed_times && (self.setting.nodes_restart() || !fault.is_crash()),
            AnotherNode => nodes > 1 && !needs_fixed_times,
            // Moving the leadership takes an isolation, a network fault or an action.
            FocusTakesOver => {
                knows_leader && !needs_fixed_times && (has_secondary(ISOLATES.or(ON_LINKS)) || !self.actions.is_empty())
            }

            // A fault that the user requested has to have an effect, so it gets only the choices above.
            _ if is_requested => false,
            Short | NearPatience | VeryLong | Burst => true,
            // `Acquire` is the request of the lock workload.
            NearLease | BeyondLease => is_real && self.setting.main_request == Ask::Acquire,
            // `rules` are broadcasts that deliveries trigger.
            Quiet => !needs_fixed_times && self.plan.rules.is_empty() && self.options.rate > 0,
            CatchingUp | LaggingCopy => nodes > 1 && has_secondary(ISOLATES),
            Recovering => has_secondary(CRASHES),
            Joining => has_secondary(ON_MEMBERS),
            ActionRuns => !self.actions.is_empty(),
            PeerRunsAction => nodes > 1 && !self.actions.is_empty(),
            // The leader is cut off, so a majority must be able to go on without it (`consensus`).
            NoLeader | FormerLeader => knows_leader && nodes > 2 && self.setting.consensus && has_secondary(ISOLATES),
            AtWrite => !needs_fixed_times,
            AtEvent => !needs_fixed_times && (!self.setting.events.is_empty() || knows_leader),
            AtLogLine => is_real,
            // Disk calls are visible only on served disks.
            AtCall => is_real && self.serves_disks(swarm),
            Majority | AllNodes => nodes > 1,
            OneFile => self.guide.is_some_and(|guide| !guide.files.is_empty()),
            TwoRoles => self.allowed_faults.iter().any(|allowed| allowed.role != self.allowed_faults[0].role),
            OneLink | OneWay => has_links,
            OthersRestart => nodes > 1 && has_secondary(CRASHES),
            ManyClients => is_real,
            LargeValues => self.setting.large_values && self.setting.main_request.has_value(),
            LongHolders => self.setting.main_request == Ask::Acquire && self.setting.renewals,
        }
    }
}

/// The time that a scene needs, in percent of the patience.
fn scene_length(spec: &SceneSpec) -> u64 {
    let prelude = match spec.situation() {
        Quiet => *LONG.end(),
        InService | ActionRuns if spec.is(HealthyLinks) => 0,
        _ => PRELUDE,
    };
    // A former leader has to be deposed first, unless the situation already does that.
    let deposal = if spec.is(FormerLeader) && !spec.is(NoLeader) { *LONG.end() } else { 0 };
    let follow_up = match spec.follow_up() {
        NoFollowUp => 0,
        FocusTakesOver => CATCH_UP.start() + LONG.end(),
        _ => *CATCH_UP.end(),
    };
    BEFORE + deposal + prelude + lengths(spec).end() + follow_up + AFTER
}

/// Scores how new a spec is. A pair of its choices that was tried n times adds 1 / (n + 1)², in fixed point.
fn novelty(spec: &SceneSpec, tried: &BTreeMap<String, u32>) -> u64 {
    let counts = pairs(spec.fault.name, &spec.choices).into_iter().map(|pair| tried.get(&pair).copied().unwrap_or(0));
    counts.map(|count| (1 << 20) / u64::from(count).saturating_add(1).pow(2)).sum()
}
