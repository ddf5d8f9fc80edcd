//! Instruments that share a name and differ in their labels.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;

use super::instrument::{Counter, Gauge, Histogram, Snapshot, Total, to_f64};

/// Name, help and labels of a family.
#[derive(Clone, Copy, Debug)]
pub struct Description {
    /// The statsd name, which uses dots instead of the underscores in the Prometheus name.
    pub path: &'static str,
    pub help: &'static str,
    /// Label names, in the order used for statsd.
    pub labels: &'static [&'static str],
}

impl Description {
    /// The name in Prometheus.
    pub fn name(&self) -> String {
        self.path.replace('.', "_")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Counter(f64),
    Gauge(f64),
    Histogram(Snapshot),
}

/// An instrument's label values and its current value.
pub type Sample = (Vec<String>, Value);

pub trait Instrument: Clone + Send + Sync {
    const KIND: Kind;
    /// Creates an instrument. Only histograms use `bounds`.
    fn fresh(bounds: &'static [f64]) -> Self;
    fn value(&self) -> Value;
}

impl Instrument for Counter {
    const KIND: Kind = Kind::Counter;

    fn fresh(_bounds: &'static [f64]) -> Self {
        Self::default()
    }

    fn value(&self) -> Value {
        Value::Counter(to_f64(self.get()))
    }
}

impl Instrument for Total {
    const KIND: Kind = Kind::Counter;

    fn fresh(_bounds: &'static [f64]) -> Self {
        Self::default()
    }

    fn value(&self) -> Value {
        Value::Counter(self.get())
    }
}

impl Instrument for Gauge {
    const KIND: Kind = Kind::Gauge;

    fn fresh(_bounds: &'static [f64]) -> Self {
        Self::default()
    }

    fn value(&self) -> Value {
        Value::Gauge(self.get())
    }
}

impl Instrument for Histogram {
    const KIND: Kind = Kind::Histogram;

    fn fresh(bounds: &'static [f64]) -> Self {
        Self::new(bounds)
    }

    fn value(&self) -> Value {
        Value::Histogram(self.snapshot())
    }
}

/// Instruments that share a name, keyed by label values. Cheap to clone.
///
/// A lookup takes a lock, so frequent callers should cache the result.
#[derive(Clone, Debug)]
pub struct Family<T>(Arc<Members<T>>);

#[derive(Debug)]
struct Members<T> {
    description: Description,
    bounds: &'static [f64],
    by_labels: RwLock<BTreeMap<Vec<String>, Member<T>>>,
}

#[derive(Debug)]
struct Member<T> {
    instrument: T,
    leases: usize,
}

impl<T: Instrument> Family<T> {
    /// Creates a family. Only histograms use `bounds`.
    pub fn new(description: Description, bounds: &'static [f64]) -> Self {
        Self(Arc::new(Members {
            description,
            bounds,
            by_labels: RwLock::default(),
        }))
    }

    /// Returns the instrument with these labels, and exports it from now on.
    pub fn with(&self, labels: &[&str]) -> T {
        debug_assert_eq!(labels.len(), self.0.description.labels.len(), "{labels:?}");
        let labels: Vec<String> = labels.iter().map(|label| (*label).to_owned()).collect();
        let known = self.0.by_labels.read().get(&labels).map(Member::instrument);
        known.unwrap_or_else(|| self.0.member(labels, |member| member.instrument()))
    }

    /// Returns the instrument with these labels, exported until all its leases are dropped.
    pub fn lease(&self, labels: &[&str]) -> Lease<T> {
        let labels: Vec<String> = labels.iter().map(|label| (*label).to_owned()).collect();
        let instrument = self.0.member(labels.clone(), |member| {
            member.leases += 1;
            member.instrument()
        });
        Lease {
            instrument,
            labels,
            family: self.clone(),
        }
    }

    /// An instrument that is not exported.
    pub fn unseen(&self) -> T {
        T::fresh(self.0.bounds)
    }
}

impl<T: Instrument> Member<T> {
    fn instrument(&self) -> T {
        self.instrument.clone()
    }
}

impl<T: Instrument> Members<T> {
    fn member<R>(&self, labels: Vec<String>, take: impl FnOnce(&mut Member<T>) -> R) -> R {
        let mut members = self.by_labels.write();
        let member = members.entry(labels).or_insert_with(|| Member {
            instrument: T::fresh(self.bounds),
            leases: 0,
        });
        take(member)
    }
}

/// An instrument that is exported while it is leased.
#[derive(Debug)]
pub struct Lease<T: Instrument> {
    instrument: T,
    labels: Vec<String>,
    family: Family<T>,
}

impl<T: Instrument> std::ops::Deref for Lease<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.instrument
    }
}

impl<T: Instrument> Drop for Lease<T> {
    fn drop(&mut self) {
        let mut members = self.family.0.by_labels.write();
        // The member may have been removed with `forget`.
        if let Some(member) = members.get_mut(&self.labels) {
            member.leases = member.leases.saturating_sub(1);
            if member.leases == 0 {
                members.remove(&self.labels);
            }
        }
    }
}

/// A type-erased instrument family.
pub trait Collect: Send + Sync {
    fn description(&self) -> &Description;

    fn kind(&self) -> Kind;

    fn samples(&self) -> Vec<Sample>;

    /// Removes the instruments with this label.
    fn forget(&self, name: &str, value: &str);
}

impl<T: Instrument> Collect for Family<T> {
    fn description(&self) -> &Description {
        &self.0.description
    }

    fn kind(&self) -> Kind {
        T::KIND
    }

    fn samples(&self) -> Vec<Sample> {
        let members = self.0.by_labels.read();
        let sample =
            |(labels, member): (&Vec<String>, &Member<T>)| (labels.clone(), member.instrument.value());
        members.iter().map(sample).collect()
    }

    fn forget(&self, name: &str, value: &str) {
        let index = self.0.description.labels.iter().position(|label| *label == name);
        let Some(index) = index else { return };
        let mut members = self.0.by_labels.write();
        if index == 0 {
            // The members are sorted by this label, so one channel's series are found without visiting the others.
            let range = vec![value.to_owned()]..vec![format!("{value}\0")];
            members.extract_if(range, |_, _| true).for_each(drop);
        } else {
            members.retain(|labels, _| labels[index] != value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn family() -> Family<Gauge> {
        let description = Description {
            path: "a.b_c",
            help: "",
            labels: &["host", "channel"],
        };
        Family::new(description, &[])
    }

    fn labels(family: &Family<Gauge>) -> Vec<String> {
        let samples = family.samples();
        samples.into_iter().map(|(labels, _)| labels.join(" ")).collect()
    }

    #[test]
    fn forgetting_channel_removes_its_members() {
        let family = family();
        family.with(&["h1", "ch1"]).set(1.0);
        let kept = family.with(&["h1", "ch2"]);
        family.with(&["h2", "ch1"]).set(1.0);
        assert_eq!(labels(&family), ["h1 ch1", "h1 ch2", "h2 ch1"]);
        family.forget("channel", "ch1");
        family.forget("no such label", "ch2");
        kept.set(2.0);
        let samples = family.samples();
        assert_eq!(
            samples,
            [(vec!["h1".to_owned(), "ch2".to_owned()], Value::Gauge(2.0))]
        );
        assert_eq!(family.description().name(), "a_b_c");
    }

    #[test]
    fn forgetting_first_label_keeps_similar_values() {
        let family = family();
        for values in [
            ["h", "ch1"],
            ["h1", ""],
            ["h1", "ch2"],
            ["h10", "ch1"],
            ["h2", "h1"],
        ] {
            family.with(&values).set(1.0);
        }
        family.forget("host", "h1");
        assert_eq!(labels(&family), ["h ch1", "h10 ch1", "h2 h1"]);
    }

    #[test]
    fn member_is_exported_until_last_lease_drops() {
        let family = family();
        let (first, second) = (family.lease(&["h", "ch"]), family.lease(&["h", "ch"]));
        first.add(2.0);
        second.add(3.0);
        drop(first);
        assert_eq!(family.samples()[0].1, Value::Gauge(5.0));
        drop(second);
        assert!(labels(&family).is_empty());
        let gone = family.lease(&["h", "ch"]);
        family.forget("channel", "ch");
        drop(gone);
        assert!(labels(&family).is_empty());
    }
}
