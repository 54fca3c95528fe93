//! Feedback: what a search learns from its runs, and how that shapes its next plans. It learns between runs, never
//! within one.
//!
//! A real system gets scenes with the pairs of options that were tried least, and scenes like those that reached rare
//! behaviours (`guide`). Other nodes get variants of the plans that reached rare behaviours (`variants`).

mod guide;
mod trace;
mod variants;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use temblor_workloads::draw::{DrawnScene, ObservedBehaviour, Stage};
use temblor_workloads::generator::Generator;
use temblor_workloads::plan::{Behaviour, Plan, TIME_MAX_US};
use temblor_workloads::setting::ConnectionKind;

use crate::run::coverage::behaviours::{FirstOccurrence, Observed};
pub(crate) use trace::observed_in;
pub(crate) use variants::Planner;
use variants::Recipe;

/// The most behaviours and kinds of file that are remembered. Those that were not seen for longest go first.
const BEHAVIOURS_MAX: usize = 10_000;
const FILES_MAX: usize = 200;
/// The most kinds of connection that are remembered.
const CONNECTIONS_MAX: usize = 500;

/// What is known of one system. Nothing in it depends on the system's version: what is no longer seen loses its weight.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Memory {
    /// The runs of all searches.
    pub runs: u64,
    /// The name of the latest search, and the number of runs before it.
    pub search: (String, u64),
    /// The runs of each search or shard, so that none counts twice when memories are united.
    pub shares: BTreeMap<String, u64>,
    /// How long a first start takes, in us.
    start_us: Option<u64>,
    /// How many scenes have had each pair of options, such as a fault and an aim.
    pub pairs: BTreeMap<String, u32>,
    /// The behaviours by their texts, prefixed with the state of their node unless it is in service.
    pub behaviours: BTreeMap<String, BehaviourStats>,
    /// For each kind of file, how many faults were aimed at it and how many had an effect.
    pub files: BTreeMap<String, (u32, u32)>,
    /// The kinds of connection that the runs of this search have had. Another version may use other ports, so they are
    /// not saved.
    #[serde(skip)]
    pub connections: BTreeSet<ConnectionKind>,
}

/// What is known of a behaviour.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct BehaviourStats {
    /// How many runs have had the behaviour, and the number of the latest one.
    runs: u64,
    pub last_run: u64,
    /// Where the behaviour was seen last.
    pub spot: ObservedBehaviour,
    /// The scene, or the recipe of the plan, that led to the behaviour.
    #[serde(skip_serializing_if = "Option::is_none")]
    scene: Option<DrawnScene>,
    #[serde(skip_serializing_if = "Option::is_none")]
    recipe: Option<Recipe>,
    /// The plan of that recipe, once it has been drawn.
    #[serde(skip)]
    plan: Option<Arc<Plan>>,
}

/// A generated plan, with its scenes or the recipe that can generate it again.
#[derive(Debug)]
pub(crate) struct GeneratedPlan {
    pub plan: Arc<Plan>,
    pub scenes: Vec<DrawnScene>,
    recipe: Option<Recipe>,
}

impl GeneratedPlan {
    /// A plan with these scenes.
    pub(crate) fn new(plan: Plan, scenes: Vec<DrawnScene>) -> Self {
        Self { plan: Arc::new(plan), scenes, recipe: None }
    }
}

impl Memory {
    /// Whether the memory's times and counts are ones that a search can have written.
    pub(crate) fn is_plausible(&self) -> bool {
        let is_count = |count: u32| count < u32::MAX / 2;
        let is_valid = |BehaviourStats { runs, spot, .. }: &BehaviourStats| {
            (1..=self.runs).contains(runs) && is_count(spot.tries) && spot.after_us <= TIME_MAX_US
        };
        self.runs < u64::from(u32::MAX) << 8
            && self.shared_runs() <= self.runs
            && self.start_us.is_none_or(|us| us <= TIME_MAX_US)
            && self
                .pairs
                .values()
                .chain(self.files.values().flat_map(|(aimed, hit)| [aimed, hit]))
                .all(|count| is_count(*count))
            && self.behaviours.values().all(is_valid)
    }

    /// Records what the run of a plan has shown. Returns how many behaviours were new.
    pub(crate) fn learn(&mut self, generated: &GeneratedPlan, observed: Observed) -> u64 {
        self.runs += 1;
        *self.shares.entry(self.search.0.clone()).or_default() += 1;
        // Average the time of this start with the earlier estimate.
        self.start_us = observed.start_us.map(|us| (us + self.start_us.unwrap_or(us)) / 2).or(self.start_us);

        for scene in &generated.scenes {
            scene.pairs().into_iter().for_each(|pair| *self.pairs.entry(pair).or_default() += 1);

            for (id, file) in &scene.files {
                let is_hit = observed.effective.contains(id);
                self.count_aim_at_file(file, is_hit);
            }
        }
        let room = CONNECTIONS_MAX.saturating_sub(self.connections.len());
        self.connections.extend(observed.connections.into_iter().take(room));

        let before = self.behaviours.len();
        observed.sightings.into_iter().for_each(|sighting| self.observe(generated, sighting));
        let new = self.behaviours.len() - before;
        self.forget_oldest();
        new as u64
    }

    /// The sum of `shares`.
    fn shared_runs(&self) -> u64 {
        self.shares.values().fold(0, |sum, runs| sum.saturating_add(*runs))
    }

    /// Counts a fault of the worklist at this behaviour.
    pub(crate) fn count_aim(&mut self, behaviour: &str, is_hit: bool) {
        let known_key = ["", "recovery: ", "first start: "]
            .map(|stage| format!("{stage}{behaviour}"))
            .into_iter()
            .find(|key| self.behaviours.contains_key(key));
        if let Some(stats) = known_key.and_then(|key| self.behaviours.get_mut(&key)) {
            stats.spot.tries += 1;
        }
        if let Some(file) = file_of(behaviour) {
            self.count_aim_at_file(file, is_hit);
        }
    }

    /// Counts a fault that was aimed at this kind of file, if that is a known one.
    fn count_aim_at_file(&mut self, file: &str, is_hit: bool) {
        let Some((aimed, hits)) = self.files.get_mut(file) else { return };
        *aimed += 1;
        if is_hit {
            *hits += 1;
        }
    }

    /// Adds what another shard or search knows. Both may have begun with the same knowledge, so of two counts the
    /// greater one stays.
    pub(crate) fn unite(&mut self, other: Self) {
        let unshared = (self.runs - self.shared_runs()).max(other.runs - other.shared_runs());
        keep_greater(&mut self.shares, other.shares);
        keep_greater(&mut self.pairs, other.pairs);
        keep_greater(&mut self.files, other.files);
        self.runs = unshared.saturating_add(self.shared_runs());
        self.start_us = self.start_us.or(other.start_us);
        if self.search.0.is_empty() {
            self.search = other.search;
        }
        for (key, stats) in other.behaviours {
            if self.behaviours.get(&key).is_none_or(|own| own.runs < stats.runs) {
                self.behaviours.insert(key, stats);
            }
        }
        self.forget_oldest();
    }

    /// If there are too many behaviours, forgets the tenth that was not seen for longest.
    fn forget_oldest(&mut self) {
        if self.behaviours.len() > BEHAVIOURS_MAX {
            let mut last_runs: Vec<u64> = self.behaviours.values().map(|stats| stats.last_run).collect();
            let (_, oldest, _) = last_runs.select_nth_unstable(BEHAVIOURS_MAX / 10);
            self.behaviours.retain(|_, stats| stats.last_run > *oldest);
        }
    }

    /// Records that a run has shown a behaviour, and what led to it.
    fn observe(&mut self, generated: &GeneratedPlan, FirstOccurrence { spot, scene_us }: FirstOccurrence) {
        if let Some(file) = file_of(&spot.behaviour).filter(|_| self.files.len() < FILES_MAX) {
            // Directories are only synced.
            let is_written = spot.behaviour.starts_with("disk:write");
            if is_written && !self.files.contains_key(file) {
                self.files.insert(file.to_owned(), (0, 0));
            }
        }

        let stats = self.behaviours.entry(key(&spot)).or_default();
        stats.runs += 1;
        stats.last_run = self.runs;
        let scene = scene_us.and_then(|at_us| generated.scenes.iter().rfind(|scene| scene.at_us <= at_us));

        // A sighting outside of any scene doesn't replace one that a scene led to.
        if stats.scene.is_none() || scene.is_some() {
            let tries = stats.spot.tries;
            stats.spot = spot;
            stats.scene = scene.cloned();
            stats.spot.tries = tries;
        }

        // Only the plans of rare behaviours are kept, to make variants of them.
        if generated.recipe.is_some() && variants::is_rare(stats.runs, self.runs) {
            stats.recipe.clone_from(&generated.recipe);
            stats.plan = Some(Arc::clone(&generated.plan));
        } else {
            stats.recipe = None;
            stats.plan = None;
        }
    }

    /// The key of one behaviour, by these weights; `None` if none has any.
    fn pick(&self, rng: &mut Generator, weight: impl Fn(&BehaviourStats) -> f64) -> Option<String> {
        let sum: f64 = self.behaviours.values().map(&weight).sum();
        let mut left = sum * f64::from(rng.random_range(1..u32::MAX)) / f64::from(u32::MAX);
        let mut weighed =
            self.behaviours.iter().map(|(key, stats)| (key, weight(stats))).filter(|(_, weight)| *weight > 0.0);
        let (key, _) = weighed.find(|(_, weight)| {
            left -= weight;
            left <= 0.0
        })?;
        Some(key.clone())
    }
}

/// Merges two maps, keeping the greater value for each name.
fn keep_greater<T: Copy + Default + Ord>(counts: &mut BTreeMap<String, T>, others: BTreeMap<String, T>) {
    for (name, other) in others {
        let count = counts.entry(name).or_default();
        *count = other.max(*count);
    }
}

/// The key of a behaviour in `Memory::behaviours`.
fn key(spot: &ObservedBehaviour) -> String {
    match spot.stage {
        Stage::FirstStart => format!("first start: {}", spot.behaviour),
        Stage::Recovery => format!("recovery: {}", spot.behaviour),
        _ => spot.behaviour.clone(),
    }
}

/// The kind of file in a behaviour, if it is one of disk calls.
fn file_of(behaviour: &str) -> Option<&str> {
    if let Behaviour::Calls(_, file) = Behaviour::parse(behaviour)? { Some(file) } else { None }
}
