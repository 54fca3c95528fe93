//! Maps the number of a run, from 0, to its cell and its seed. Both depend only on the campaign and on that number.

use temblor_workloads::chance::mix;

/// Seeds have at most twelve digits, because people copy them.
const SEEDS: u64 = 1_000_000_000_000;
/// Mixed into the campaign's seed, to make the seeds of runs independent of all other random choices.
const SALT: u64 = 0x43_41_4D_50;

/// The cell of a run; the cells take turns.
pub(crate) fn cell(run_number: u64, cells: usize) -> usize {
    (run_number % cells as u64) as usize
}

/// The round of a run, from 0.
pub(crate) fn round(run_number: u64, cells: usize) -> u64 {
    run_number / cells as u64
}

/// The seed of a run in a campaign with this seed, for this attempt, from 0.
pub(crate) fn seed(campaign: u64, run_number: u64, attempt: u64) -> u64 {
    let inputs = [SALT, run_number, attempt];
    mix(campaign, if attempt == 0 { &inputs[..2] } else { &inputs }) % SEEDS
}

/// The seed for a day, such as `20261124`: the same on every host, and different tomorrow.
pub(crate) fn seed_of_day(moment: std::time::SystemTime) -> u64 {
    let stamp = crate::store::folder::stamp(moment);
    stamp[..8].parse().expect("a stamp begins with eight digits")
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    #[test]
    fn a_day_is_a_seed() {
        assert_eq!(super::seed_of_day(UNIX_EPOCH + Duration::from_secs(1_795_421_700)), 20_261_123);
    }
}
