//! Metric families for the limits that protect the node from clients and full disks.

use ::metrics::family::Family;
use ::metrics::{Counter, Gauge, Registry};

/// Metrics for work that was rejected or delayed to protect the node.
pub struct Protection {
    /// Connections that were refused or closed.
    pub connections: Family<Counter>,
    pub throttled: Counter,
    /// Whether intake is stopped for lack of space.
    pub intake_stopped: Gauge,
    /// Memory used by blocks that are being sent.
    pub reader_bytes: Gauge,
}

impl Protection {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            connections: registry.counters(
                "ordain.connections_refused_count",
                "Number of connections that a listener refused or closed, by reason: too_many \
                 (General.Limits.Connections), pings (General.Keepalive.ServerMinInterval), slow_head \
                 (General.Limits.HeaderTime).",
                &["listener", "reason"],
            ),
            throttled: registry.counter(
                "ordain.throttled_envelopes_count",
                "Number of envelopes delayed because their client exceeded its share of General.Throttling.Rate.",
            ),
            intake_stopped: registry.gauge(
                "ordain.intake_stopped",
                "1 while intake is stopped because a disk has less free space than General.DiskGuard.MinFree; else 0.",
            ),
            reader_bytes: registry.gauge(
                "ordain.deliver_held_bytes",
                "Bytes of requested blocks held in memory until clients read them.",
            ),
        }
    }
}
