//! What survives a loss of power, on every kind of disk. Synced data always does. Of the rest:
//!
//! - of data that was appended to a file, a prefix;
//! - of a page that was overwritten, nothing, all, or some sectors at one end;
//! - of the changes in a journal, a prefix; of changes without a journal, any.
//!
//! Each choice is a pure function of a seed and of the number of the file, page or change.

use std::ops::Range;

use temblor_workloads::chance::{happens, mix};

/// The unit that a disk writes whole or not at all, in bytes.
pub(super) const SECTOR: usize = 512;
const ALL_PPM: u32 = 1_000_000;
/// How many random outcomes are tried to find one that tears a file.
const TEAR_DRAWS: u64 = 256;

/// The choices of one failure on one disk, or for one file, page or journal entry on it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Survival {
    seed: u64,
    /// How much survives on average, in millionths.
    keep_ppm: u32,
}

/// The length of a file whose unsynced end survives to this share, in millionths.
pub(super) fn appended(durable: u64, length: u64, keep_ppm: u32) -> u64 {
    durable + fraction(length - durable, keep_ppm)
}

/// This many millionths of a number.
pub(super) fn fraction(total: u64, ppm: u32) -> u64 {
    u64::try_from(u128::from(total) * u128::from(ppm) / u128::from(ALL_PPM)).expect("a part is less than the whole")
}

impl Survival {
    pub(super) fn new(seed: u64, keep_ppm: u32) -> Self {
        Self { seed, keep_ppm }
    }

    /// The choices among which the tear with this number is sought. It may be possible only near one end of the
    /// unsynced data.
    pub(super) fn for_tear(number: u32) -> impl Iterator<Item = Self> {
        let shares = [500_000, 500_000, 900_000, 100_000, 990_000, 10_000, 999_900, 100];
        (0..TEAR_DRAWS)
            .zip(shares.into_iter().cycle())
            .map(move |(draw, keep_ppm)| Self::new(mix(number.into(), &[draw]), keep_ppm))
    }

    /// The independent choices for the file, page or journal entry with this number.
    pub(super) fn of(self, number: u64) -> Self {
        Self { seed: mix(self.seed, &[number]), ..self }
    }

    /// Whether a single change survives.
    pub(super) fn keeps(self) -> bool {
        happens(mix(self.seed, &[]), self.keep_ppm)
    }

    /// The part of a sequence that survives, in millionths. Often that is all or nothing, since Linux writes back file
    /// by file.
    pub(super) fn share_ppm(self) -> u32 {
        let hash = mix(self.seed, &[1]);
        let spread = self.keep_ppm.min(ALL_PPM - self.keep_ppm);
        // Half of the time, all or nothing. Otherwise a uniform share whose mean is `keep_ppm`.
        match hash % 2 {
            0 => ALL_PPM * u32::from(self.keeps()),
            _ => self.keep_ppm - spread + (hash / 2 % (2 * u64::from(spread) + 1)) as u32,
        }
    }

    /// How many changes of a journal survive.
    pub(super) fn prefix(self, changes: usize) -> usize {
        (fraction(changes as u64 + 1, self.share_ppm()) as usize).min(changes)
    }

    /// The bytes of an overwritten page that are new.
    pub(super) fn sectors(self, page: usize) -> Range<usize> {
        let written = self.prefix(page / SECTOR) * SECTOR;
        if mix(self.seed, &[2]).is_multiple_of(2) { 0..written } else { page - written..page }
    }
}
