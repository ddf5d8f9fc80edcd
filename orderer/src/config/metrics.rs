//! Section `Metrics`.

pub use ::metrics::statsd::{Network as StatsdNetwork, Statsd};

/// How metrics are exposed. They are always collected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetricsProvider {
    Disabled,
    /// Served at `/metrics` on the operations listener.
    Prometheus,
    /// Sent to a statsd server (section `Metrics.Statsd`).
    Statsd(Statsd),
}
