//! Shrinking on real processes, where each run takes seconds and a failure need not come back.
//!
//! There is time for only a few runs. So each step offers several candidates, which the oracle may run side by side,
//! and the violation suggests what to try first. If a failure does not occur by chance, the plan only stays a little
//! larger.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Oracle;
use super::candidates::{
    Candidate, fewer_faults, fewer_operations, fewer_scenes, retain_operations, smaller_bodies, with_fewer_requests,
    with_tenth_of_requests,
};
use super::episodes::{fewer_episodes, shorter_chains};
use super::moments::without_waits;
use super::time::ending_at;
use crate::chance::of_bytes;
use crate::plan::{Ask, Operation, Plan};
use crate::{validity, workloads};

/// How often a candidate with fewer faults or scenes may run in the first pass.
const RUNS: u64 = 2;
/// How often such a candidate may run in the second pass.
const RUNS_IN_SECOND_PASS: u64 = 4;
/// The most parts into which a list is split. Finer ones cost more runs than they save the reader.
const PARTS_MAX: usize = 8;

/// The keys and requests that a violation mentions.
#[derive(Clone, Debug, Default)]
pub struct Mentioned {
    /// The keys of the objects.
    pub keys: BTreeSet<u64>,
    /// The numbers of the requests.
    pub numbers: BTreeSet<u64>,
    /// When the violation was complete, in us since the main phase began.
    pub end_us: u64,
}

impl Mentioned {
    /// Whether the violation mentions one of the operation's keys or, if it has none, its number.
    fn covers(&self, plan: &Plan, operation: &Operation) -> bool {
        match operation.ask.is_keyed() || plan.bodies.contains_key(&operation.number) {
            true => workloads::of_plan(plan).keys(plan, operation).iter().any(|key| self.keys.contains(key)),
            false => self.numbers.contains(&operation.number),
        }
    }
}

/// A part of shrinking on real processes, after which the result is worth confirming.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Each of the best suspects alone in a short run, no fault at all, and then the suspects in pairs.
    Suspects,
    /// The blamed faults together, their scene, and then fewer and fewer scenes and faults.
    Faults,
    /// A tenth of the requests or only those of the violation, no large values, and times instead of waits.
    Load,
    /// Fewer requests, and fewer operations in transactions.
    Requests,
    /// For a chain, before all others: the failing episode alone, or with as few others as possible.
    Episodes,
}

/// Makes a failing plan smaller in few runs.
pub fn shrink_costly(plan: Plan, oracle: &mut dyn Oracle) -> Plan {
    let steps = [Step::Episodes, Step::Suspects, Step::Faults, Step::Load, Step::Requests];
    steps.into_iter().fold(plan, |plan, step| shrink_step(plan, step, oracle))
}

/// Takes one step of [`shrink_costly`].
pub fn shrink_step(plan: Plan, step: Step, oracle: &mut dyn Oracle) -> Plan {
    let mut shrinker = CostlyShrinker { best: plan, oracle, passing_runs: BTreeMap::new() };
    match step {
        Step::Episodes => shrinker.remove_episodes(),
        Step::Suspects => shrinker.isolate_suspects(),
        Step::Faults => {
            shrinker.remove_faults(RUNS);
            if shrinker.best.faults.len() > 1 {
                shrinker.remove_faults(RUNS_IN_SECOND_PASS);
            }
        }
        Step::Load => {
            while shrinker.attempt(with_tenth_of_requests(&shrinker.best).into_iter().collect(), 1) {}
            shrinker.simplify_load();
        }
        Step::Requests => shrinker.remove_operations(),
    }
    shrinker.best
}

/// The state of [`shrink_step`].
struct CostlyShrinker<'a> {
    /// The smallest failing plan so far.
    best: Plan,
    oracle: &'a mut dyn Oracle,
    /// How often each candidate has run without failing, by the hash of its plan without the seed.
    passing_runs: BTreeMap<u64, u64>,
}

impl CostlyShrinker<'_> {
    /// Tries the failing episode of a chain alone. If that passes, removes the later episodes, and then earlier ones.
    fn remove_episodes(&mut self) {
        let episode = self.oracle.suspects().and_then(|suspects| suspects.episode(&self.best));
        let Some([alone, beginning]) = episode.and_then(|episode| shorter_chains(&self.best, episode)) else { return };
        if !self.attempt(vec![alone], RUNS) {
            self.attempt(vec![beginning], 1);
            self.delta_debug(|plan| plan.episodes().len(), fewer_episodes, 1);
        }
    }

    /// Tries the likeliest faults alone and in pairs.
    fn isolate_suspects(&mut self) {
        let Some(suspects) =
            self.oracle.suspects().filter(|suspects| suspects.first_bad_us > 0 || !suspects.ranking.is_empty())
        else {
            return;
        };
        self.attempt(suspects.first_round(&self.best), 1);
    }

    /// Removes scenes and faults. Each candidate runs up to `runs` times.
    fn remove_faults(&mut self, runs: u64) {
        // Begin with the parts that the violation points to.
        self.attempt(self.suggested_candidates(), runs);
        self.delta_debug(|plan| plan.scenes.len(), fewer_scenes, runs);
        self.delta_debug(|plan| plan.faults.len(), fewer_faults, runs);
        // The smaller plan has its own violation, which may point to fewer faults.
        self.attempt(self.suggested_candidates(), runs);
    }

    /// The parts of the plan that the violation points to, or at least the plan without the time after it.
    fn suggested_candidates(&self) -> Vec<Candidate> {
        let until = |mentioned: Mentioned| {
            Candidate::new("only until the violation", ending_at(&self.best, mentioned.end_us.min(self.best.length_us)))
        };
        match self.oracle.suspects() {
            Some(suspects) => suspects.candidates(&self.best),
            None => self.oracle.mentioned().map(until).into_iter().collect(),
        }
    }

    /// Keeps only the requests that the violation mentions, and then tries the [`Self::simpler_candidates`].
    fn simplify_load(&mut self) {
        let mut mentioned = self.oracle.mentioned().unwrap_or_default();
        // Clients may move a request to a substitute key, which is the plan's key plus a multiple of `stride`.
        if let Some(stride) = workloads::evidence::stride(&self.best, workloads::of_plan(&self.best)) {
            mentioned.keys = mentioned.keys.iter().map(|key| key % u64::from(stride)).collect();
        }
        // The events of a watch are in one order for all keys, so a violation there is not about the keys that it
        // mentions.
        let is_watched = self.best.operations.iter().any(|operation| operation.ask.principal() == Ask::Put);

        let alone = retain_operations(&self.best, |_, operation| mentioned.covers(&self.best, operation));
        if !is_watched && !alone.operations.is_empty() {
            self.attempt(vec![Candidate::new("only the requests of the violation", alone)], RUNS);
        }
        while self.attempt(self.simpler_candidates(), 1) {}
    }

    fn simpler_candidates(&self) -> Vec<Candidate> {
        let plan = &self.best;
        let moments = self.oracle.suspects().unwrap_or_default().moments;
        vec![
            Candidate::new("no large values", Plan { sizes: BTreeMap::new(), ..plan.clone() }),
            Candidate::new("times instead of waits", without_waits(plan, &moments)),
            Candidate::new("all nodes are healed", Plan { faulty: Vec::new(), unprobed: Vec::new(), ..plan.clone() }),
        ]
    }

    fn remove_operations(&mut self) {
        while self.attempt(with_fewer_requests(&self.best), 1) {}
        self.delta_debug(|plan| plan.operations.len(), fewer_operations, 1);
        while self.attempt(smaller_bodies(&self.best), 1) {}
    }

    /// Delta debugging on a list in the plan, whose size `length` returns. `candidates` builds plans from the list's
    /// parts. The parts become finer as long as no candidate fails.
    fn delta_debug(
        &mut self,
        length: fn(&Plan) -> usize,
        candidates: fn(&Plan, &[Range<usize>]) -> Vec<Candidate>,
        runs: u64,
    ) {
        let mut part_count = 2;
        while let length @ 1.. = length(&self.best) {
            let part_size = length.div_ceil(part_count);
            let parts: Vec<_> =
                (0..length).step_by(part_size).map(|begin| begin..length.min(begin + part_size)).collect();
            if self.attempt(candidates(&self.best, &parts), runs) {
                part_count = (part_count - 1).max(2);
            } else if part_size > 1 && part_count < PARTS_MAX && self.oracle.goes_on() {
                part_count = PARTS_MAX.min(2 * part_count);
            } else {
                return;
            }
        }
    }

    /// Runs each candidate up to `runs` times, and continues with one that fails. Returns whether there is one.
    fn attempt(&mut self, candidates: Vec<Candidate>, runs: u64) -> bool {
        if !self.oracle.goes_on() {
            return false;
        }
        let (hashes, mut attempts): (Vec<u64>, Vec<Candidate>) =
            self.interleaved_runs(candidates, runs).into_iter().unzip();

        let failing = self.oracle.first_failing(&attempts);
        // Count the runs that are known to have passed: all if none failed, and otherwise those that began before the
        // failing one and would have been preferred to it.
        let has_passed =
            |at: &usize| failing.is_none_or(|failing| *at < failing && attempts[*at].rank < attempts[failing].rank);
        for at in (0..attempts.len()).filter(has_passed) {
            *self.passing_runs.entry(hashes[at]).or_default() += 1;
        }

        let Some(at) = failing else { return false };
        self.best = attempts.swap_remove(at).plan;
        self.oracle.best(&self.best);
        true
    }

    /// The runs that these candidates still get, with their hashes: the first of each, then the second of each, and so
    /// on.
    fn interleaved_runs(&self, mut candidates: Vec<Candidate>, runs: u64) -> Vec<(u64, Candidate)> {
        candidates.retain(|candidate| candidate.plan != self.best && validity::check(&candidate.plan).is_ok());
        let mut hashes = BTreeSet::new();
        let mut numbered_runs = Vec::new();
        let count = candidates.len();

        for (at, mut candidate) in candidates.into_iter().enumerate() {
            // A run that lacks a requested fault would be untested.
            candidate.plan.requested.clear();

            // Prefer fewer faults, and then an earlier candidate.
            candidate.rank = candidate.plan.faults.len() * count + at;

            // Skip the runs that this plan has passed before, and all runs of a duplicate. Each run gets another seed.
            let seed = std::mem::take(&mut candidate.plan.seed);
            let hash = of_bytes(candidate.plan.to_json().as_bytes());
            let runs_done = if hashes.insert(hash) { self.passing_runs.get(&hash).copied().unwrap_or(0) } else { runs };
            for nth in runs_done..runs {
                candidate.plan.seed = seed.wrapping_add(nth) & validity::MESSAGE_MAX;
                numbered_runs.push((nth, (hash, candidate.clone())));
            }
        }

        numbered_runs.sort_by_key(|(nth, _)| *nth);
        numbered_runs.into_iter().map(|(_, run)| run).collect()
    }
}
