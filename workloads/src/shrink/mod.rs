//! Shrinking: turns a failing plan into a small one that fails in the same way.
//!
//! This is delta debugging (Zeller and Hildebrandt 2002). An oracle runs each candidate and reports whether it still
//! fails. Everything else is here, and pure.
//!
//! 1. Try small random subsets of the entries.
//! 2. Cut the end of the run. This takes few tries and makes all later ones cheaper.
//! 3. Remove scenes, operations, rules, faults, nodes and links: in halves, quarters, and one by one. Move the
//!    crashes that count inputs. Remove pairs that can only go together.
//! 4. Simplify the rest.
//! 5. Repeat from 2 until no single step keeps the plan failing.
//! 6. Try other forms of the plan: with times instead of events, and frame by frame. If many entries are left, try more
//!    random subsets.

mod aim;
mod candidates;
mod costly;
mod episodes;
mod isolation;
mod list;
mod moments;
mod neighbours;
mod pairs;
mod removal;
mod simplify;
mod subsets;
mod suspects;
mod time;

use crate::plan::{Kind, Plan};
use crate::validity;

pub use candidates::Candidate;
pub use costly::{Mentioned, Step, shrink_costly, shrink_step};
pub use episodes::shorter_chains;
pub use isolation::RankedFault;
pub use moments::Moments;
pub use suspects::Suspects;

/// How many other seeds to try before rejecting a candidate, because a failure may depend on how long frames take.
const OTHER_SEEDS: u64 = 3;
/// Replaces [`OTHER_SEEDS`] in the last attempts on a small plan, where an entry may only affect the order of arrival.
const OTHER_SEEDS_AT_LAST: u64 = 60;
/// The number of entries of a small plan.
const ENTRIES_SMALL: std::ops::RangeInclusive<usize> = 4..=16;

/// How many small random subsets to try at first.
const SMALL_SUBSETS: u64 = 60;
/// How many large random subsets to try at the end.
const LARGE_SUBSETS: u64 = 1_500;
/// Large subsets are tried if at least this many entries are left. People can take in fewer at a glance.
const ENTRIES_MANY: usize = 5;

/// Runs plans for the shrinker.
pub trait Oracle {
    /// Whether this plan fails in the same way as the original one.
    fn fails(&mut self, plan: &Plan) -> bool;

    /// Receives the smallest plan so far.
    fn best(&mut self, plan: &Plan);

    /// The plan with the effects of link faults written frame by frame, as they happened in a run of this plan. `None`
    /// if there are none, or if they are unknown.
    fn concrete(&mut self, _plan: &Plan) -> Option<Plan> {
        None
    }

    /// When the entries of this plan happen in a run; `None` if unknown.
    fn moments(&mut self, _plan: &Plan) -> Option<Moments> {
        None
    }

    /// What the latest failing plan's violation mentions, if known.
    fn mentioned(&self) -> Option<Mentioned> {
        None
    }

    /// What the latest failing plan's violation points to, if known.
    fn suspects(&self) -> Option<Suspects> {
        None
    }

    /// The position of a candidate that fails in the same way, if there is one. They begin in this order, and several
    /// may run at once. If several have failed, the lowest rank counts.
    fn first_failing(&mut self, candidates: &[Candidate]) -> Option<usize> {
        candidates.iter().position(|candidate| self.goes_on() && self.fails(&candidate.plan))
    }

    /// Whether to continue. Called before each run.
    fn goes_on(&self) -> bool;
}

/// Makes a failing plan smaller.
pub fn shrink(plan: Plan, oracle: &mut dyn Oracle) -> Plan {
    let mut shrinker = Shrinker { best: plan, other_seeds: OTHER_SEEDS, oracle };
    // Many failures need no fault at all, and one run shows that.
    let fault_free = Plan { faults: Vec::new(), ..shrinker.best.clone() };
    shrinker.attempt_once(fault_free);
    subsets::try_small_subsets(&mut shrinker, SMALL_SUBSETS);
    shrinker.minimize();
    shrinker.try_fixed_times();
    shrinker.try_single_frames();
    shrinker.try_more_seeds();
    while pairs::entry_count(&shrinker.best) >= ENTRIES_MANY && subsets::try_large_subsets(&mut shrinker, LARGE_SUBSETS)
    {
        shrinker.minimize();
        shrinker.try_more_seeds();
    }
    shrinker.best
}

/// The state of [`shrink`].
pub(crate) struct Shrinker<'a> {
    /// The smallest failing plan so far.
    pub best: Plan,
    /// How many other seeds to try for each candidate.
    other_seeds: u64,
    oracle: &'a mut dyn Oracle,
}

impl Shrinker<'_> {
    /// Accepts a candidate if it is valid and fails, under its own seed or another one. Returns whether it was
    /// accepted.
    pub(crate) fn attempt(&mut self, candidate: Plan) -> bool {
        if candidate == self.best || validity::check(&candidate).is_err() {
            return false;
        }
        (0..=self.other_seeds).any(|other| {
            let seed = candidate.seed.wrapping_add(other) & validity::MESSAGE_MAX;
            self.attempt_once(Plan { seed, ..candidate.clone() })
        })
    }

    /// Accepts a candidate if it is valid and fails under its own seed. Returns whether it was accepted.
    pub(crate) fn attempt_once(&mut self, candidate: Plan) -> bool {
        if candidate == self.best || !self.goes_on() || validity::check(&candidate).is_err() {
            return false;
        }
        let fails = self.oracle.fails(&candidate);
        if fails {
            self.oracle.best(&candidate);
            self.best = candidate;
        }
        fails
    }

    /// Whether there is time left.
    pub(crate) fn goes_on(&self) -> bool {
        self.oracle.goes_on()
    }

    /// Removes and simplifies entries until nothing more is possible.
    fn minimize(&mut self) {
        loop {
            let before = self.best.clone();
            self.cut_the_end();
            time::remove_scenes(self);
            removal::remove(self);
            aim::keep_one_operation(self);
            pairs::remove_pairs(self);
            simplify::simplify(self);
            if self.best == before || !self.goes_on() {
                return;
            }
        }
    }

    /// Tries once more to remove each entry of a small plan, under many other seeds.
    fn try_more_seeds(&mut self) {
        while ENTRIES_SMALL.contains(&pairs::entry_count(&self.best)) && self.goes_on() {
            let before = pairs::entry_count(&self.best);
            self.other_seeds = OTHER_SEEDS_AT_LAST;
            pairs::remove_singles(self);
            self.other_seeds = OTHER_SEEDS;
            if pairs::entry_count(&self.best) == before {
                return;
            }
            self.minimize();
        }
    }

    /// Replaces the events that entries wait for by fixed times. An event tells the reader more than a time, so we keep
    /// this form only if it is smaller.
    fn try_fixed_times(&mut self) {
        let Some(moments) = self.oracle.moments(&self.best) else { return };
        // If the plan fails without its waits, they only hid when its entries are due.
        if self.attempt(moments::without_waits(&self.best, &moments)) {
            self.minimize();
            return self.try_fixed_times();
        }
        for timed in moments::with_fixed_times(&self.best, &moments) {
            if self.try_other_form(timed) {
                return;
            }
        }
    }

    /// Replaces link faults by their effects on single frames, most of which turn out not to matter. We keep this form
    /// only if it is smaller: one cut tells the reader more than the ten frames that it blocked.
    fn try_single_frames(&mut self) {
        if let Some(concrete) = self.oracle.concrete(&self.best) {
            self.try_other_form(concrete);
        }
    }

    /// Shrinks another form of the plan, and keeps the result if it is smaller. Returns whether it is.
    fn try_other_form(&mut self, form: Plan) -> bool {
        let before = self.best.clone();
        // Each form is tried only once, so a small one can use many seeds.
        let is_small = ENTRIES_SMALL.contains(&pairs::entry_count(&form));
        self.other_seeds = if is_small { OTHER_SEEDS_AT_LAST } else { OTHER_SEEDS };
        let is_accepted = self.attempt(form);
        self.other_seeds = OTHER_SEEDS;
        if is_accepted {
            self.minimize();
        }
        let is_smaller = complexity(&self.best) < complexity(&before);
        if !is_smaller && self.best != before {
            self.oracle.best(&before);
            self.best = before;
        }
        is_smaller
    }

    /// Ends the main phase as early as possible while the plan still fails.
    fn cut_the_end(&mut self) {
        // Bisect between a length that passes and one that fails, down to 1 ms.
        let mut passing_us = 0_u64;
        while self.best.length_us - passing_us > 1_000 {
            let middle_us = passing_us + (self.best.length_us - passing_us) / 2;
            if !self.attempt(time::ending_at(&self.best, middle_us)) {
                passing_us = middle_us;
            }
        }
    }
}

/// A measure of how much a reader of the plan must keep in mind.
fn complexity(plan: &Plan) -> usize {
    let frames = plan.faults.iter().map(|fault| match &fault.fault {
        Kind::Bites { frames, .. } => frames.len(),
        _ => 0,
    });
    4 * (plan.operations.len() + plan.rules.len() + plan.faults.len()) + frames.sum::<usize>()
}

#[cfg(test)]
mod tests;
