//! Tries random subsets of a plan's entries, under other seeds.
//!
//! **Why random subsets?** Removing entries one by one stops when each is needed for this particular course of events.
//! If elections and time-outs matter, the same violation often needs far fewer entries in a different course, but no
//! single step leads there. A few dozen random plans take a second. The usual steps then continue from the best one.

use super::Shrinker;
use super::pairs::entry_count;
use super::removal::without_dangling_entries;
use crate::chance::mix;
use crate::plan::Plan;
use crate::validity::MESSAGE_MAX;

/// Salts the hashes of this file.
const SALT: u64 = 0x4C_45_41_50_53;

/// Tries this many plans with a half, a quarter or an eighth of the operations and faults. Continues from each one that
/// fails.
pub(crate) fn try_small_subsets(shrinker: &mut Shrinker<'_>, tries: u64) {
    for nth_try in 0..tries {
        if !shrinker.goes_on() {
            return;
        }
        let candidate = thinned(&shrinker.best, nth_try, 2 << (nth_try % 3));
        if entry_count(&candidate) < entry_count(&shrinker.best) {
            shrinker.attempt_once(candidate);
        }
    }
}

/// Tries this many plans without a few entries. Returns whether one failed.
pub(crate) fn try_large_subsets(shrinker: &mut Shrinker<'_>, tries: u64) -> bool {
    let before = entry_count(&shrinker.best);
    for nth_try in 0..tries {
        if !shrinker.goes_on() || entry_count(&shrinker.best) < before {
            break;
        }
        let candidate = without_random_entries(&shrinker.best, nth_try);
        shrinker.attempt_once(candidate);
    }
    entry_count(&shrinker.best) < before
}

/// The seed for a try. Even tries get the plan's own seed, and odd ones another.
fn seed(plan: &Plan, nth_try: u64) -> u64 {
    plan.seed.wrapping_add(nth_try * (nth_try % 2)) & MESSAGE_MAX
}

/// The plan with one in `one_in` of its entries, but at least one fault, under another seed.
fn thinned(plan: &Plan, nth_try: u64, one_in: u64) -> Plan {
    // Each `purpose` gives an independent series of random numbers.
    let draw = |purpose: u64, nth: usize| mix(plan.seed, &[SALT, nth_try, purpose, nth as u64]);
    let kept_fault = draw(3, 0) as usize % plan.faults.len().max(1);
    let mut draw_count = 0;
    let mut next_stays = |purpose: u64| {
        draw_count += 1;
        draw(purpose, draw_count).is_multiple_of(one_in)
    };

    let mut small = plan.clone();
    small.operations.retain(|_| next_stays(0));
    small.rules.retain(|_| next_stays(1));
    let mut fault_indices = 0..;
    small.faults.retain(|_| fault_indices.next() == Some(kept_fault) || next_stays(2));
    small.seed = seed(plan, nth_try);
    without_dangling_entries(small)
}

/// The plan without some of its entries, from one to half of them, under another seed.
fn without_random_entries(plan: &Plan, nth_try: u64) -> Plan {
    let draw = |purpose: u64, nth: u64| mix(plan.seed, &[SALT, nth_try, purpose, nth]);
    let total = entry_count(plan) as u64;
    let removed_count = 1 + draw(5, 0) % (total / 2).max(1);

    // Each entry is removed with a chance of `removed_count` in `total`.
    let mut nth = 0;
    let mut next_stays = || {
        nth += 1;
        draw(6, nth) % total >= removed_count
    };
    let mut small = plan.clone();
    small.operations.retain(|_| next_stays());
    small.rules.retain(|_| next_stays());
    small.faults.retain(|_| next_stays());
    small.seed = seed(plan, nth_try);
    without_dangling_entries(small)
}
