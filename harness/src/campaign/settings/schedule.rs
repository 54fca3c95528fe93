//! Maps the number `k` of a run, from 0, to its cell and its seed. Both depend only on the campaign and on `k`.

use temblor_workloads::chance::mix;

/// Seeds have at most twelve digits, because people copy them.
const SEEDS: u64 = 1_000_000_000_000;
/// Mixed into the campaign's seed, to make the seeds of runs independent of all other random choices.
const SALT: u64 = 0x43_41_4D_50;

/// The cell of run `k`; the cells take turns.
pub fn cell(k: u64, cells: usize) -> usize {
    (k % cells as u64) as usize
}

/// The round of run `k`, from 0.
pub fn round(k: u64, cells: usize) -> u64 {
    k / cells as u64
}

/// The seed of run `k` in a campaign with this seed, for this attempt, from 0.
pub fn seed(campaign: u64, k: u64, attempt: u64) -> u64 {
    let purpose = [SALT, k, attempt];
    mix(campaign, if attempt == 0 { &purpose[..2] } else { &purpose }) % SEEDS
}

/// The seed for a day, such as `20261124`: the same on every host, and different tomorrow.
pub fn seed_of_day(moment: std::time::SystemTime) -> u64 {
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
