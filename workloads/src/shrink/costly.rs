//! Shrinking on real processes, where each run takes seconds and a failure need not come back.
//!
//! There is time for only a few runs. So each step offers several candidates, which the oracle may run side by side,
//! and the violation suggests what to try first. If a failure does not occur by chance, the plan only stays a little
//! larger.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Oracle;
use super::candidates::{
    Candidate, fewer_faults, fewer_operations, fewer_scenes, retaining, smaller_bodies, with_fewer_requests,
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
    fn has(&self, plan: &Plan, operation: &Operation) -> bool {
        match operation.ask.is_keyed() || plan.bodies.contains_key(&operation.number) {
            true => workloads::of_plan(plan).keys(plan, operation).iter().any(|key| self.keys.contains(key)),
            false => self.numbers.contains(&operation.number),
        }
    }
}

/// A part of shrinking on real processes, after which the result is worth confirming.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
    let mut shrinker = CostlyShrinker { best: plan, oracle, passes: BTreeMap::new() };
    match step {
        Step::Episodes => shrinker.remove_episodes(),
        Step::Suspects => shrinker.isolate(),
        Step::Faults => {
            shrinker.remove_faults(RUNS);
            if shrinker.best.faults.len() > 1 {
                shrinker.remove_faults(RUNS_IN_SECOND_PASS);
            }
        }
        Step::Load => {
            while shrinker.attempt(with_tenth_of_requests(&shrinker.best).into_iter().collect(), 1) {}
            shrinker.simplify();
        }
        Step::Requests => shrinker.remove_operations(),
    }
    shrinker.best
}

/// The state of [`shrink_step`].
struct CostlyShrinker<'a> {
    best: Plan,
    oracle: &'a mut dyn Oracle,
    /// How often a plan has run without failing, by its hash.
    passes: BTreeMap<u64, u64>,
}

impl CostlyShrinker<'_> {
    fn remove_episodes(&mut self) {
        let episode = self.oracle.suspects().and_then(|suspects| suspects.episode(&self.best));
        let Some([alone, beginning]) = episode.and_then(|episode| shorter_chains(&self.best, episode)) else { return };
        if !self.attempt(vec![alone], RUNS) {
            self.attempt(vec![beginning], 1);
            self.thin_out(|plan| plan.episodes().len(), fewer_episodes, 1);
        }
    }

    fn isolate(&mut self) {
        let Some(suspects) =
            self.oracle.suspects().filter(|suspects| suspects.first_bad_us > 0 || !suspects.ranking.is_empty())
        else {
            return;
        };
        self.attempt(suspects.first_round(&self.best), 1);
    }

    fn remove_faults(&mut self, runs: u64) {
        self.attempt(self.suggested(), runs);
        self.thin_out(|plan| plan.scenes.len(), fewer_scenes, runs);
        self.thin_out(|plan| plan.faults.len(), fewer_faults, runs);
        // The violation of a smaller plan points to less.
        self.attempt(self.suggested(), runs);
    }

    fn suggested(&self) -> Vec<Candidate> {
        let until = |mentioned: Mentioned| {
            Candidate::new("only until the violation", ending_at(&self.best, mentioned.end_us.min(self.best.length_us)))
        };
        match self.oracle.suspects() {
            Some(suspects) => suspects.candidates(&self.best),
            None => self.oracle.mentioned().map(until).into_iter().collect(),
        }
    }

    fn simplify(&mut self) {
        let mut mentioned = self.oracle.mentioned().unwrap_or_default();
        // A substitute key stands for a key of the plan.
        if let Some(stride) = workloads::evidence::stride(&self.best, workloads::of_plan(&self.best)) {
            mentioned.keys = mentioned.keys.iter().map(|key| key % u64::from(stride)).collect();
        }
        // The events of a watch are in one order for all keys, so a violation there is not about the keys that it
        // mentions.
        let is_watched = self.best.operations.iter().any(|operation| operation.ask.principal() == Ask::Put);

        let alone = retaining(&self.best, |_, operation| mentioned.has(&self.best, operation));
        if !is_watched && !alone.operations.is_empty() {
            self.attempt(vec![Candidate::new("only the requests of the violation", alone)], RUNS);
        }
        while self.attempt(self.simpler(), 1) {}
    }

    fn simpler(&self) -> Vec<Candidate> {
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
        self.thin_out(|plan| plan.operations.len(), fewer_operations, 1);
        while self.attempt(smaller_bodies(&self.best), 1) {}
    }

    /// Delta debugging on a list: `candidates` gets its parts, which become finer as long as none of the candidates
    /// fails.
    fn thin_out(
        &mut self,
        length: fn(&Plan) -> usize,
        candidates: fn(&Plan, &[Range<usize>]) -> Vec<Candidate>,
        runs: u64,
    ) {
        let mut count = 2;
        while let length @ 1.. = length(&self.best) {
            let size = length.div_ceil(count);
            let parts: Vec<_> = (0..length).step_by(size).map(|begin| begin..length.min(begin + size)).collect();
            if self.attempt(candidates(&self.best, &parts), runs) {
                count = (count - 1).max(2);
            } else if size > 1 && count < PARTS_MAX && self.oracle.goes_on() {
                count = PARTS_MAX.min(2 * count);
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
        let (hashes, mut all): (Vec<u64>, Vec<Candidate>) = self.interleaved_runs(candidates, runs).into_iter().unzip();

        let failing = self.oracle.first_failing(&all);
        // The preferred runs that began earlier have passed.
        let has_passed = |at: &usize| failing.is_none_or(|failing| *at < failing && all[*at].rank < all[failing].rank);
        (0..all.len()).filter(has_passed).for_each(|at| *self.passes.entry(hashes[at]).or_default() += 1);
        let Some(at) = failing else { return false };

        self.best = all.swap_remove(at).plan;
        self.oracle.best(&self.best);
        true
    }

    /// The runs that these candidates still get, with their hashes: the first of each, then the second of each, and so
    /// on.
    fn interleaved_runs(&self, mut candidates: Vec<Candidate>, runs: u64) -> Vec<(u64, Candidate)> {
        candidates.retain(|candidate| candidate.plan != self.best && validity::check(&candidate.plan).is_ok());
        let mut hashes = BTreeSet::new();
        let mut all = Vec::new();
        let count = candidates.len();

        for (at, mut candidate) in candidates.into_iter().enumerate() {
            // A run that lacks a requested fault would be hardly tested.
            candidate.plan.requested.clear();
            candidate.rank = candidate.plan.faults.len() * count + at;
            let seed = std::mem::take(&mut candidate.plan.seed);
            let hash = of_bytes(candidate.plan.to_json().as_bytes());
            let first = if hashes.insert(hash) { self.passes.get(&hash).copied().unwrap_or(0) } else { runs };
            for nth in first..runs {
                candidate.plan.seed = seed.wrapping_add(nth) & validity::MESSAGE_MAX;
                all.push((nth, (hash, candidate.clone())));
            }
        }

        all.sort_by_key(|(nth, _)| *nth);
        all.into_iter().map(|(_, run)| run).collect()
    }
}
