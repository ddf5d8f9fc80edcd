//! Counters, gauges and histograms of a process, exported to Prometheus and statsd.
//!
//! ```text
//! code ──> handles: atomic numbers ─┐
//!                                   v
//!                               Registry ── collect ──> text (scraped) or statsd (sent each interval)
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`instrument`] | [`Counter`], [`Gauge`], [`Histogram`] |
//! | [`family`] | instruments that share a name, indexed by labels |
//! | [`registry`] | all families of a process |
//! | [`grpc`] | metrics of gRPC calls |
//! | [`process`] | CPU time, memory and open files |
//! | [`text`] | the Prometheus text format |
//! | [`statsd`] | the statsd format, and the task that sends it |
//!
//! A lookup by labels takes a lock, so frequent callers keep the handle. Updates through the handle take no lock and do
//! not allocate.
//!
//! `docs/adr/022-custom-metrics.md` explains why no metrics library is used, and gives the cost of updating a metric.
//!
//! Out of scope: application metrics. Each application registers its own families.

pub mod family;
pub mod grpc;
pub mod instrument;
pub mod process;
pub mod registry;
pub mod statsd;
pub mod text;

pub use instrument::{Counter, Gauge, Histogram};
pub use registry::Registry;
