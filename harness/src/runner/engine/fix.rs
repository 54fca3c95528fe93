//! How much evidence it takes to say that a failure on real processes is gone.

/// The fewest passes, even for a plan that has failed every time.
const PASSES_MIN: u32 = 3;

/// How many runs must pass for a plan that has failed in `failed` of its `tries`. If it still failed as often, one
/// of them would have failed with a probability of 95 %.
pub(crate) fn passes_for_fix(failed: u32, tries: u32) -> u32 {
    // A few tries only hint at the rate, so it is estimated low, as if one more try had passed. A plan that failed in
    // no try has still failed once, when it was found.
    passes_at(f64::from(failed.max(1)) / f64::from(tries + 1))
}

/// How many runs must pass to call a saved failure fixed. Its few tries were kept because they failed, and another host
/// has other timing. So one of the runs has to fail with a probability of 95 % even if the failure has become three
/// times rarer.
pub(crate) fn passes_for_regression(failed: u32, tries: u32) -> u32 {
    let rate =
        if failed == 0 { 1.0 / (f64::from(tries) + 1.0) } else { f64::from(failed) / f64::from(tries.max(failed)) };
    passes_at(rate / 3.0)
}

/// The fewest runs of which one fails with a probability of 95 %, if each does at this rate.
fn passes_at(rate: f64) -> u32 {
    let runs = (0.05_f64.ln() / (1.0 - rate).ln()).floor() as u32;
    runs.saturating_add(1).max(PASSES_MIN)
}
