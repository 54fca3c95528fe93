//! The random generator from which plans are drawn. A seed gives the same numbers for ever.
//!
//! Its methods are never inlined. The planner draws in well over a hundred places, and a copy of ChaCha's buffer
//! handling in each of them only makes the build slow.

use rand::distr::uniform::{SampleRange, SampleUniform};
use rand::{Rng, RngCore, SeedableRng};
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
        Rng::random_range(self, range)
    }
}

impl RngCore for Generator {
    #[inline(never)]
    fn next_u32(&mut self) -> u32 {
        self.0.next_u32()
    }

    #[inline(never)]
    fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        self.0.fill_bytes(bytes);
    }
}
