//! Counters, gauges and histograms. They are handles to atomic values, are cheap to clone, and use no locks or
//! allocations.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A number that never decreases.
#[derive(Clone, Debug, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    pub fn inc(&self) {
        self.add(1);
    }

    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Sets a total that is counted elsewhere. A total below the current value is ignored.
    pub fn raise_to(&self, total: u64) {
        self.0.fetch_max(total, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A number that can go up and down.
#[derive(Clone, Debug, Default)]
pub struct Gauge(Arc<AtomicU64>);

impl Gauge {
    pub fn set(&self, value: f64) {
        self.0.store(value.to_bits(), Ordering::Relaxed);
    }

    /// Sets the gauge to `count`. Values above 2^53 are rounded.
    pub fn set_count(&self, count: impl TryInto<u64>) {
        self.set(to_f64(count.try_into().unwrap_or(u64::MAX)));
    }

    pub fn set_flag(&self, flag: bool) {
        self.set(f64::from(u8::from(flag)));
    }

    pub fn add(&self, difference: f64) {
        add_bits(&self.0, difference);
    }

    pub fn get(&self) -> f64 {
        f64::from_bits(self.0.load(Ordering::Relaxed))
    }

    /// Increments the gauge and returns a guard that decrements it when dropped.
    pub fn count_one(&self) -> GaugeGuard {
        self.add(1.0);
        GaugeGuard(self.clone())
    }
}

/// A floating-point counter whose total is maintained elsewhere.
#[derive(Clone, Debug, Default)]
pub struct Total(Gauge);

impl Total {
    pub fn set(&self, total: f64) {
        self.0.set(total);
    }

    pub fn get(&self) -> f64 {
        self.0.get()
    }
}

/// Decrements a gauge when dropped.
#[derive(Debug)]
pub struct GaugeGuard(Gauge);

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.add(-1.0);
    }
}

/// Counts observed values in buckets.
#[derive(Clone, Debug)]
pub struct Histogram(Arc<Buckets>);

#[derive(Debug)]
struct Buckets {
    /// Upper bounds in ascending order; the last bucket has none.
    bounds: &'static [f64],
    buckets: Box<[Bucket]>,
}

/// A per-bucket sum costs no more than a single sum, and statsd needs the mean of each bucket.
#[derive(Debug, Default)]
struct Bucket {
    count: AtomicU64,
    sum: AtomicU64,
}

/// A point-in-time copy of a histogram's values.
#[derive(Clone, Debug, PartialEq)]
pub struct Snapshot {
    /// Upper bounds of all buckets but the last.
    pub bounds: &'static [f64],
    /// Count and sum of each bucket, not cumulative.
    pub buckets: Vec<(u64, f64)>,
}

impl Histogram {
    /// An empty histogram; the last bucket has no upper bound.
    pub fn new(bounds: &'static [f64]) -> Self {
        let buckets = (0..=bounds.len()).map(|_| Bucket::default()).collect();
        Self(Arc::new(Buckets { bounds, buckets }))
    }

    pub fn observe(&self, value: f64) {
        self.observe_many(value, 1);
    }

    pub fn observe_many(&self, value: f64, count: u64) {
        if count == 0 {
            return;
        }
        let position = self.0.bounds.partition_point(|bound| *bound < value);
        let bucket = &self.0.buckets[position];
        bucket.count.fetch_add(count, Ordering::Relaxed);
        add_bits(&bucket.sum, value * to_f64(count));
    }

    pub fn observe_time(&self, time: Duration) {
        self.observe(time.as_secs_f64());
    }

    /// Records `count` observations of the time elapsed since `begin`.
    pub fn observe_since(&self, begin: Instant, count: u64) {
        self.observe_many(begin.elapsed().as_secs_f64(), count);
    }

    /// Returns the current values. Concurrent observations may be partially included.
    pub fn snapshot(&self) -> Snapshot {
        let read = |bucket: &Bucket| {
            let sum = f64::from_bits(bucket.sum.load(Ordering::Relaxed));
            (bucket.count.load(Ordering::Relaxed), sum)
        };
        Snapshot {
            bounds: self.0.bounds,
            buckets: self.0.buckets.iter().map(read).collect(),
        }
    }
}

impl Snapshot {
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(count, _)| count).sum()
    }

    pub fn sum(&self) -> f64 {
        self.buckets.iter().map(|(_, sum)| sum).sum()
    }
}

/// Converts to floating point. Values above 2^53 are rounded.
#[expect(
    clippy::cast_precision_loss,
    reason = "rounding is acceptable for an exported metric"
)]
pub fn to_f64(count: u64) -> f64 {
    count as f64
}

fn add_bits(bits: &AtomicU64, difference: f64) {
    let add = |bits| Some((f64::from_bits(bits) + difference).to_bits());
    // The closure always returns a value.
    let _ = bits.try_update(Ordering::Relaxed, Ordering::Relaxed, add);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_falls_into_first_bucket_covering_it() {
        let histogram = Histogram::new(&[1.0, 2.0]);
        for value in [0.5, 1.0, 1.5, 2.0, 2.5] {
            histogram.observe(value);
        }
        histogram.observe_many(9.0, 3);
        let snapshot = histogram.snapshot();
        assert_eq!(snapshot.buckets, [(2, 1.5), (2, 3.5), (4, 29.5)]);
        assert_eq!((snapshot.count(), snapshot.sum()), (8, 34.5));
    }

    #[test]
    fn clones_share_the_same_value() {
        let (counter, gauge) = (Counter::default(), Gauge::default());
        counter.clone().add(2);
        counter.inc();
        counter.raise_to(1);
        assert_eq!(counter.get(), 3);
        let one = gauge.clone().count_one();
        gauge.add(1.5);
        assert_eq!(gauge.get().to_string(), "2.5");
        drop(one);
        assert_eq!(gauge.get().to_string(), "1.5");
    }
}
