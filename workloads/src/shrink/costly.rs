//! Shrinking on real processes, where each run takes seconds and a failure need not come back.
//!
//! Few runs have to do. So each violation says what to try next: nothing after it can matter, and other objects hardly do. The rest
//! is removed in halves, with one run for each candidate. If a failure stays away by chance, the plan only stays a little larger.

use std::collections::BTreeSet;

use super::removal::{consistent, ending_at, remove_faults, remove_operations};
use super::{Oracle, Shrinker};
use crate::plan::Plan;

/// How many more runs a candidate gets that a violation suggests.
const MORE_RUNS: u64 = 2;

/// The subjects of a violation.
#[derive(Clone, Debug, Default)]
pub struct Mentioned {
    /// The objects.
    pub keys: BTreeSet<u64>,
    /// The requests.
    pub numbers: BTreeSet<u64>,
    /// When it was complete, in us since the main phase began.
    pub end_us: u64,
}

/// Makes a failing plan smaller in few runs.
pub fn shrink_costly(plan: Plan, oracle: &mut dyn Oracle) -> Plan {
    let mut shrinker = Shrinker { best: plan, other_seeds: MORE_RUNS, oracle };
    // Many failures need no fault at all, only some luck.
    let calm = |plan: &Plan| Plan { faults: Vec::new(), ..plan.clone() };
    shrinker.attempt(calm(&shrinker.best));
    let mut before = usize::MAX;
    // Another round has to be worth its runs.
    while shrinker.best.operations.len() < before / 10 * 9 {
        before = shrinker.best.operations.len();
        follow(&mut shrinker);
    }
    shrinker.other_seeds = 0;
    if !shrinker.attempt(calm(&shrinker.best)) {
        remove_faults(&mut shrinker);
    }
    remove_operations(&mut shrinker);
    shrinker.best
}

/// Tries what the latest violation speaks of, and else all until then.
fn follow(shrinker: &mut Shrinker<'_>) {
    let Some(Mentioned { keys, numbers, end_us }) = shrinker.oracle.mentioned() else { return };
    let until = ending_at(&shrinker.best, end_us.min(shrinker.best.length_us));
    let mut alone = until.clone();
    alone.operations.retain(|operation| match operation.ask.is_keyed() {
        true => keys.contains(&operation.key),
        false => numbers.contains(&operation.number),
    });
    if alone.operations.is_empty() || !shrinker.attempt(consistent(alone)) {
        shrinker.attempt(until);
    }
}
