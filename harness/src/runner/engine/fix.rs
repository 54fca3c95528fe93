//! How much evidence it takes to say that a failure on real processes is gone.

/// The fewest passes, even for a plan that has failed every time.
const PASSES_MIN: u32 = 3;

/// How many runs must pass for a plan that has failed in `failed` of so many runs. If it still failed as often, one of them would
/// have failed with a probability of 95 %.
pub(crate) fn passes_for_fix(failed: u32, of: u32) -> u32 {
    // A few tries only hint at the rate, so it is estimated low, as if one more try had passed. A plan that failed in no try has
    // still failed once, when it was found.
    let holds = 1.0 - f64::from(failed.max(1)) / f64::from(of + 1);
    (PASSES_MIN..)
        .find(|runs| holds.powf(f64::from(*runs)) < 0.05)
        .expect("a plan that fails now and then does so at last")
}
