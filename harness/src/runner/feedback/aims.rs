//! The guide for the next plan of a real system: where its faults aim, and which scenes it varies.

use std::collections::BTreeSet;

use temblor_workloads::draw::{DrawnScene, Guide, Revisit, Stage};
use temblor_workloads::generator::Generator;
use temblor_workloads::plan::Behaviour;

use super::{Known, Memory, file_of, key};
use crate::host::sort::SortCold;

/// So many scenes of a plan may take something from earlier ones.
const REVISITS: usize = 40;
/// Of 12 scenes, so many get an aimed fault, and so many are varied. The others are new, or a few scenes would take over the search.
const AIMED: u32 = 3;
const VARIED: u32 = 1;
/// One run in so many has faults during the first start: at first, while it has behaviours that no fault was aimed at, and always.
const FIRST_STARTS: (u32, u32, u32) = (2, 6, 12);
/// How many such faults come at first. A small store has few steps in its first start, a large one too many to try them all at once.
const FIRST_TRIES: u32 = 4;
/// One run in so many has served disks whatever its faults are, so that the calls are seen.
const SERVED: u32 = 4;

impl Memory {
    /// A guide that takes nothing from earlier runs but the time of a start.
    pub fn blind_guide(&self, chance: &mut Generator, can_serve_disks: bool) -> Guide {
        let mut guide = Guide::default();
        // A start that fails by itself would look like a failure of a fault.
        guide.start_us = self.start_us.filter(|_| self.runs > self.search.1);
        let has_first_start = guide.start_us.is_some() && chance.random_range(0..FIRST_STARTS.2) == 0;
        guide.first_start = has_first_start.then(Revisit::default);
        guide.serves_disks = can_serve_disks && chance.random_range(0..SERVED) == 0;
        guide
    }

    /// The guide for the next plan.
    pub fn guide(&self, chance: &mut Generator, can_serve_disks: bool) -> Guide {
        let mut guide = self.blind_guide(chance, can_serve_disks);
        guide.serves_disks |= can_serve_disks && self.runs == 0;
        guide.tried.clone_from(&self.pairs);
        let mut files = Vec::from_iter(self.files.iter().filter(|_| can_serve_disks));
        // A name that only one run has had may be random.
        let again = self.behaviours.values().filter(|known| known.runs > 1);
        let again = BTreeSet::from_iter(again.filter_map(|known| file_of(&known.spot.behaviour)));
        files.retain(|(file, _)| again.is_empty() || again.contains(file.as_str()));
        files.sort_cold_by_key(|(_, (aimed, _))| *aimed);
        guide.files = files.into_iter().map(|(file, _)| file.clone()).collect();
        let is_possible = |known: &Known| can_serve_disks || file_of(&known.spot.behaviour).is_none();
        let is_first = |known: &Known| known.spot.stage == Stage::FirstStart;
        let is_untried = |known: &Known| is_first(known) && is_possible(known) && known.spot.tries < 2;
        let tries = self.behaviours.values().filter(|known| is_first(known)).map(|known| u64::from(known.spot.tries));
        let odds = if tries.sum::<u64>() < FIRST_TRIES.into() { FIRST_STARTS.0 } else { FIRST_STARTS.1 };
        let is_due = self.behaviours.values().any(is_untried) && chance.random_range(0..odds) == 0;
        if guide.start_us.is_some() && is_due {
            guide.first_start = self.aim(chance, |known| is_first(known) && is_possible(known));
        }
        for _ in 0..REVISITS {
            let revisit = match chance.random_range(0..12) {
                drawn if drawn < AIMED => {
                    self.aim(chance, |known| !is_first(known) && is_possible(known) && known.scene.is_some())
                }
                drawn if drawn < AIMED + VARIED => self.vary(chance),
                _ => None,
            };
            guide.revisits.push(revisit);
        }
        guide
    }

    /// Counts the faults that a plan aims, before its run: plans that are drawn meanwhile should aim elsewhere.
    pub fn count_aims(&mut self, scenes: &[DrawnScene]) {
        for (_, spot) in scenes.iter().flat_map(|scene| &scene.aimed) {
            self.behaviours.entry(key(spot)).and_modify(|known| known.spot.tries += 1);
        }
    }

    /// A behaviour to aim at. It is rare within a run and among runs, and few faults have been aimed at it.
    fn aim(&self, chance: &mut Generator, is_wanted: impl Fn(&Known) -> bool) -> Option<Revisit> {
        let weight = |known: &Known| {
            // At a call, a crash can come before or after it, and is exact.
            let is_call = matches!(Behaviour::parse(&known.spot.behaviour), Some(Behaviour::Calls(..)));
            let tries = f64::from(known.spot.tries / if is_call { 2 } else { 1 });
            let rarity = (known.runs as f64 * known.spot.times.max(1) as f64).sqrt().recip();
            f64::from(u8::from(is_wanted(known))) * self.freshness(known) * rarity * if is_call { 3.0 } else { 1.0 }
                / (1.0 + tries).powi(2)
        };
        let known = &self.behaviours[&self.pick(chance, weight)?];
        let mut revisit = Revisit::default();
        (revisit.scene, revisit.spot) = (known.scene.clone(), Some(known.spot.clone()));
        Some(revisit)
    }

    /// A scene that reached a behaviour which few runs have.
    fn vary(&self, chance: &mut Generator) -> Option<Revisit> {
        let weight = |known: &Known| {
            if known.scene.is_some() { self.freshness(known) / (known.runs as f64).powi(2) } else { 0.0 }
        };
        let mut revisit = Revisit::default();
        revisit.scene = self.behaviours[&self.pick(chance, weight)?].scene.clone();
        Some(revisit)
    }

    /// From 1 down, the longer it has not come again: it may be a line with a random word, or one of an older version.
    fn freshness(&self, known: &Known) -> f64 {
        (1.0 + self.runs.saturating_sub(known.last_run) as f64 / 50.0).recip()
    }
}
