//! Tries random subsets of a plan's entries, under other seeds.
//!
//! **Why random subsets?** Removing entries one by one stops when each is needed for this particular course of events.
//! If elections and time-outs matter, the same violation often needs far fewer entries in a different course, but no
//! single step leads there. A few dozen random plans take a second. The usual steps then continue from the best one.

use super::Shrinker;
use super::pairs::entries;
use super::removal::consistent;
use crate::chance::mix;
use crate::plan::Plan;
use crate::validity::MESSAGE_MAX;

/// Salts the hashes of this file.
const SALT: u64 = 0x4C_45_41_50_53;

/// Tries this many plans with a half, a quarter or an eighth of the operations and faults. Continues from each one that
/// fails.
pub fn try_small_subsets(shrinker: &mut Shrinker<'_>, tries: u64) {
    for nth_try in 0..tries {
        if !shrinker.goes_on() {
            return;
        }
        let candidate = thinned(&shrinker.best, nth_try, 2 << (nth_try % 3));
        if entries(&candidate) < entries(&shrinker.best) {
            shrinker.attempt_once(candidate);
        }
    }
}

/// Tries this many plans without a few entries. Returns whether one failed.
pub fn try_large_subsets(shrinker: &mut Shrinker<'_>, tries: u64) -> bool {
    let before = entries(&shrinker.best);
    for nth_try in 0..tries {
        if !shrinker.goes_on() || entries(&shrinker.best) < before {
            break;
        }
        let candidate = without_random_entries(&shrinker.best, nth_try);
        shrinker.attempt_once(candidate);
    }
    entries(&shrinker.best) < before
}

/// The seed for a try. Even tries get the plan's own seed, and odd ones another.
fn seed(plan: &Plan, nth_try: u64) -> u64 {
    plan.seed.wrapping_add(nth_try * (nth_try % 2)) & MESSAGE_MAX
}

/// The plan with one in `one_in` of its entries, but at least one fault, under another seed.
fn thinned(plan: &Plan, nth_try: u64, one_in: u64) -> Plan {
    let draw = |kind: u64, at: usize| mix(plan.seed, &[SALT, nth_try, kind, at as u64]);
    let spared = draw(3, 0) as usize % plan.faults.len().max(1);
    let mut small = plan.clone();
    let mut at = 0;
    let mut stays = |kind: u64| {
        at += 1;
        draw(kind, at).is_multiple_of(one_in)
    };
    small.operations.retain(|_| stays(0));
    small.rules.retain(|_| stays(1));
    let mut fault = 0;
    small.faults.retain(|_| {
        fault += 1;
        fault - 1 == spared || stays(2)
    });
    small.seed = seed(plan, nth_try);
    consistent(small)
}

/// The plan without some of its entries, from one to half of them, under another seed.
fn without_random_entries(plan: &Plan, nth_try: u64) -> Plan {
    let draw = |purpose: u64, at: u64| mix(plan.seed, &[SALT, nth_try, purpose, at]);
    let all = entries(plan) as u64;
    let removed_count = 1 + draw(5, 0) % (all / 2).max(1);
    let mut at = 0;
    let mut stays = || {
        at += 1;
        draw(6, at) % all >= removed_count
    };
    let mut small = plan.clone();
    small.operations.retain(|_| stays());
    small.rules.retain(|_| stays());
    small.faults.retain(|_| stays());
    small.seed = seed(plan, nth_try);
    consistent(small)
}
