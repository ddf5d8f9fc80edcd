//! The only source of randomness in a simulation.

use super::Micros;

/// A splitmix64 generator.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns an independent generator without advancing this generator. Drawing a new option from the returned
    /// generator leaves the other options of every seed unchanged.
    #[must_use]
    pub fn fork(&self) -> Self {
        Self(!self.0)
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in `low..=high`.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.next_u64() % (high - low + 1)
    }

    pub fn between_u32(&mut self, low: u32, high: u32) -> u32 {
        u32::try_from(self.between(low.into(), high.into())).unwrap_or(high)
    }

    /// Returns an index below `len`, which must not be 0.
    pub fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.next_u64() % len as u64).unwrap_or(0)
    }

    pub fn chance(&mut self, per_mille: u64) -> bool {
        self.next_u64() % 1000 < per_mille
    }

    pub fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.index(from.len())]
    }

    /// Like [`pick`](Self::pick), but `from` may be empty.
    pub fn try_pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        (!from.is_empty()).then(|| self.pick(from))
    }

    /// Returns a permutation of `0..len`.
    pub fn permutation(&mut self, len: usize) -> Vec<usize> {
        let mut order: Vec<usize> = (0..len).collect();
        for index in 0..len {
            order.swap(index, index + self.index(len - index));
        }
        order
    }

    pub fn duration(&mut self, (low, high): (Micros, Micros)) -> Micros {
        Micros(self.between(low.0, high.0))
    }

    /// Returns a duration of `low..=high` milliseconds.
    pub fn millis(&mut self, low: u64, high: u64) -> Micros {
        self.duration((Micros::millis(low), Micros::millis(high)))
    }

    /// Returns 0.1 to 1.9 times `mean`.
    pub fn around(&mut self, mean: Micros) -> Micros {
        Micros(self.between(mean.0 / 10, mean.0 * 19 / 10))
    }

    /// Returns an interval of `low..=high` milliseconds with probability `per_mille`.
    pub fn maybe_interval(&mut self, per_mille: u64, low: u64, high: u64) -> Option<Micros> {
        let interval = self.millis(low, high);
        self.chance(per_mille).then_some(interval)
    }

    /// Returns a rate in `1..=max` with probability `per_mille`, and otherwise 0.
    pub fn maybe_rate(&mut self, per_mille: u64, max: u64) -> u64 {
        let rate = self.between(1, max);
        if self.chance(per_mille) { rate } else { 0 }
    }
}
