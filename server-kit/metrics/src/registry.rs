//! The registry of all metric families in a process.

use super::family::{Collect, Description, Family, Instrument, Kind, Sample};
use super::instrument::{Counter, Gauge, Histogram, Total};

/// Fabric's default buckets, in seconds.
pub const DEFAULT_BOUNDS: &[f64] = &[0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// All metrics of a program.
#[derive(Default)]
pub struct Registry {
    families: Vec<Box<dyn Collect>>,
}

/// A point-in-time copy of a family's values.
#[derive(Clone, Debug)]
pub struct FamilySnapshot {
    pub description: Description,
    pub kind: Kind,
    /// Never empty.
    pub samples: Vec<Sample>,
}

impl Registry {
    pub fn counters(
        &mut self,
        path: &'static str,
        help: &'static str,
        labels: &'static [&'static str],
    ) -> Family<Counter> {
        self.family(Description { path, help, labels }, &[])
    }

    pub fn counter(&mut self, path: &'static str, help: &'static str) -> Counter {
        self.counters(path, help, &[]).with(&[])
    }

    /// Registers a floating-point counter whose total is maintained elsewhere.
    pub fn total(&mut self, path: &'static str, help: &'static str) -> Total {
        let labels = &[];
        self.family(Description { path, help, labels }, &[]).with(&[])
    }

    pub fn gauges(
        &mut self,
        path: &'static str,
        help: &'static str,
        labels: &'static [&'static str],
    ) -> Family<Gauge> {
        self.family(Description { path, help, labels }, &[])
    }

    pub fn gauge(&mut self, path: &'static str, help: &'static str) -> Gauge {
        self.gauges(path, help, &[]).with(&[])
    }

    pub fn histograms(
        &mut self,
        path: &'static str,
        help: &'static str,
        labels: &'static [&'static str],
        bounds: &'static [f64],
    ) -> Family<Histogram> {
        self.family(Description { path, help, labels }, bounds)
    }

    pub fn histogram(&mut self, path: &'static str, help: &'static str, bounds: &'static [f64]) -> Histogram {
        self.histograms(path, help, &[], bounds).with(&[])
    }

    fn family<T: Instrument + 'static>(
        &mut self,
        description: Description,
        bounds: &'static [f64],
    ) -> Family<T> {
        let family = Family::new(description, bounds);
        self.families.push(Box::new(family.clone()));
        family
    }

    /// Returns snapshots of all families that have values, sorted by name.
    pub fn collect(&self) -> Vec<FamilySnapshot> {
        let mut collected: Vec<FamilySnapshot> = self
            .families
            .iter()
            .map(|family| FamilySnapshot {
                description: *family.description(),
                kind: family.kind(),
                samples: family.samples(),
            })
            .filter(|family| !family.samples.is_empty())
            .collect();
        collected.sort_by_key(|family| family.description.path);
        collected
    }

    /// All families, with or without values.
    pub fn descriptions(&self) -> impl Iterator<Item = (&Description, Kind)> {
        self.families
            .iter()
            .map(|family| (family.description(), family.kind()))
    }

    /// Removes all instruments with this label.
    pub fn forget(&self, name: &str, value: &str) {
        for family in &self.families {
            family.forget(name, value);
        }
    }
}
