//! Seeded random numbers that are the same on every platform and in every version.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, SeedableRng};

/// A stream of random numbers.
#[derive(Debug)]
pub struct SeededRng(Xoshiro256PlusPlus);

impl SeededRng {
    /// One of several independent streams of a seed. Each part of a run has its own `purpose`, so that the number of
    /// its draws does not change the numbers of other parts.
    #[must_use]
    pub fn new(seed: u64, purpose: u64) -> Self {
        SeededRng(Xoshiro256PlusPlus::seed_from_u64(
            seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ (purpose << 56),
        ))
    }

    /// A number from `from` to below `to`; `from` if the range is empty.
    pub fn number(&mut self, from: u64, to: u64) -> u64 {
        if to <= from { from } else { from + self.0.next_u64() % (to - from) }
    }

    /// An index of a list with `count` entries.
    pub fn index(&mut self, count: usize) -> usize {
        self.number(0, count as u64) as usize
    }

    /// True with a probability of `rate` per mille.
    pub fn permille(&mut self, rate: u64) -> bool {
        self.number(0, 1000) < rate
    }

    /// One of these values.
    pub fn one_of<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.index(values.len())]
    }
}
