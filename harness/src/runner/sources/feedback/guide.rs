//! The guide for the next random plan of a real system: which faults and files it prefers, and which scenes it varies.
//!
//! A search asks its [`Memory`] for a guide before it draws each plan. These methods only read the memory.

use std::collections::BTreeSet;

use temblor_workloads::draw::{Guide, Revisit};
use temblor_workloads::generator::Generator;

use super::{BehaviourStats, Memory, file_of};

/// This many scenes of a plan may take something from earlier ones.
const REVISITS: usize = 40;
/// One scene in this many is a variant of an earlier one. The others are new, or a few scenes would take over the
/// search.
const VARIANT_ONE_IN: u32 = 12;
/// One run in this many has faults during the first start.
const FIRST_START_ONE_IN: u32 = 12;
/// One run in this many has served disks whatever its faults are, so that the calls are seen.
const SERVED_DISKS_ONE_IN: u32 = 4;

impl Memory {
    /// How long a first start takes, in us, once this search has had a run. Until then no faults are planned for a
    /// first start, because one that fails by itself would look like their result.
    pub(crate) fn start_us(&self) -> Option<u64> {
        let (_, runs_before_search) = self.search;
        self.start_us.filter(|_| self.runs > runs_before_search)
    }

    /// A guide that takes nothing from earlier runs but the time of a start.
    pub(crate) fn blind_guide(&self, rng: &mut Generator, can_serve_disks: bool) -> Guide {
        let start_us = self.start_us();
        let has_first_start = start_us.is_some() && rng.random_range(0..FIRST_START_ONE_IN) == 0;
        Guide {
            start_us,
            first_start: has_first_start.then(Revisit::default),
            serves_disks: can_serve_disks && rng.random_range(0..SERVED_DISKS_ONE_IN) == 0,
            ..Guide::default()
        }
    }

    /// The guide for the next plan.
    pub(crate) fn guide(&self, rng: &mut Generator, can_serve_disks: bool) -> Guide {
        let mut guide = self.blind_guide(rng, can_serve_disks);
        guide.serves_disks |= can_serve_disks && self.runs == 0;
        // `tried` counts how often each pair of scene options has occurred, so that the planner prefers rare ones.
        guide.tried.clone_from(&self.pairs);
        guide.connections = self.connections.iter().cloned().collect();

        // List the files at which the fewest faults were aimed first.
        let mut files = Vec::from_iter(self.files.iter().filter(|_| can_serve_disks));
        // A name that only one run has had may be random.
        let repeated = self.behaviours.values().filter(|stats| stats.runs > 1);
        let repeated = BTreeSet::from_iter(repeated.filter_map(|stats| file_of(&stats.spot.behaviour)));
        files.retain(|(file, _)| repeated.is_empty() || repeated.contains(file.as_str()));
        files.sort_by_key(|(_, (aimed, _))| *aimed);
        guide.files = files.into_iter().map(|(file, _)| file.clone()).collect();

        guide.revisits = (0..REVISITS)
            .map(|_| (rng.random_range(0..VARIANT_ONE_IN) == 0).then(|| self.vary(rng)).flatten())
            .collect();
        guide
    }

    /// Picks a scene to vary: one that reached a behaviour which few runs have.
    fn vary(&self, rng: &mut Generator) -> Option<Revisit> {
        let weight = |stats: &BehaviourStats| {
            if stats.scene.is_some() { self.freshness(stats) / (stats.runs as f64).powi(2) } else { 0.0 }
        };
        let scene = self.behaviours[&self.pick(rng, weight)?].scene.clone();
        Some(Revisit { scene, spot: None })
    }

    /// A weight that falls from 1 the longer a behaviour has not been seen. It may be a line with a random word, or one
    /// of an older version.
    fn freshness(&self, stats: &BehaviourStats) -> f64 {
        (1.0 + self.runs.saturating_sub(stats.last_run) as f64 / 50.0).recip()
    }
}
