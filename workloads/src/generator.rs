//! The random generator from which plans are drawn. A seed gives the same numbers for ever.
//!
//! Its methods are never inlined. The planner draws in well over a hundred places, and a copy of ChaCha's buffer
//! handling in each of them only makes the build slow.

use std::convert::Infallible;

use rand::distr::uniform::{SampleRange, SampleUniform};
use rand::{RngExt, SeedableRng, TryRng};
use rand_chacha::ChaCha8Rng;

/// A stream of random numbers.
#[derive(Clone, Debug)]
pub struct Generator(ChaCha8Rng);

impl Generator {
    /// The stream of this seed.
    pub fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    /// A number in a range that is not empty.
    #[inline(never)]
    pub fn random_range<T: SampleUniform>(&mut self, range: impl SampleRange<T>) -> T {
        RngExt::random_range(self, range)
    }
}

impl TryRng for Generator {
    type Error = Infallible;

    #[inline(never)]
    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        self.0.try_next_u32()
    }

    #[inline(never)]
    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        self.0.try_next_u64()
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.0.try_fill_bytes(bytes)
    }
}
