//! The metrics of the node. Instruments and formats are in the crate `metrics`.
//!
//! ```text
//! broadcast, deliver, codec, connections, cluster, chains, writers ──> handles: atomic numbers
//! channels, disks, certificates, process ── read when collected ───────┐       │
//!                                                                      v       v
//!                                       Metrics ── collect ──> text (scraped) or statsd (written each interval)
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`families`] | names, labels and buckets of Fabric's metrics (`docs/spec/behaviour.md` §9.1) and Ordain's |
//! | [`channel`] | [`ChannelMetrics`]: the metrics of one channel |
//! | [`grpc`] | the metrics of gRPC methods |
//! | [`disk`] | free space of file systems |
//! | `open_writes` | detects disk writes that do not finish |
//! | [`raft_log`] | measures writes to the raft log |
//!
//! Metrics are recorded regardless of `Metrics.Provider`. The cost is a few atomic additions per *batch* of a stream,
//! per submission to a chain and per block, without exclusive locks or allocations. Rarely read values are sampled at
//! collection time instead ([`Metrics::sample_with`]).

pub mod channel;
pub mod disk;
pub mod families;
pub mod grpc;
pub(crate) mod open_writes;
pub mod raft_log;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use protos::ChannelId;
use protos::wire::common::Status;

pub use ::metrics::{Counter, Gauge, Histogram, family, instrument, statsd};
pub use channel::{ChannelMetrics, MessageType};
pub use families::Families;
pub use grpc::Call;

use ::metrics::registry::{FamilySnapshot, Registry};
use ::metrics::text;
use channel::ResponseSeries;
use open_writes::OpenWrites;

/// Updates gauges before metrics are collected.
type Sampler = Box<dyn Fn(&Metrics) + Send + Sync>;

/// All metrics of a node.
pub struct Metrics {
    registry: Registry,
    families: Arc<Families>,
    channels: RwLock<HashMap<ChannelId, Arc<ChannelMetrics>>>,
    samplers: Mutex<Vec<Sampler>>,
    pub(crate) open_writes: Arc<OpenWrites>,
    /// Counts the log writes that failed for lack of disk space or file descriptors.
    pub(crate) log_shortages: Arc<AtomicU64>,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::default();
        let families = Arc::new(Families::new(&mut registry));
        let version = families.version.with(&[env!("CARGO_PKG_VERSION")]);
        version.set(1.0);
        Self {
            registry,
            families,
            channels: RwLock::default(),
            samplers: Mutex::default(),
            open_writes: Arc::default(),
            log_shortages: Arc::default(),
        }
    }
}

impl std::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Metrics({} channels)", self.channels.read().len())
    }
}

impl Metrics {
    pub fn families(&self) -> &Families {
        &self.families
    }

    /// Returns the metrics for one of this node's channels, creating them on the first call.
    pub fn open_channel(&self, channel: &ChannelId) -> Arc<ChannelMetrics> {
        let new = || Arc::new(ChannelMetrics::new(channel.clone(), Arc::clone(&self.families)));
        Arc::clone(self.channels.write().entry(channel.clone()).or_insert_with(new))
    }

    /// Returns the metrics for the named channel, if this node has that channel.
    pub fn channel(&self, channel: &str) -> Option<Arc<ChannelMetrics>> {
        self.channels.read().get(channel).map(Arc::clone)
    }

    /// Permanently deletes the series of a removed channel.
    pub fn forget_channel(&self, channel: &ChannelId) {
        let forgotten = self.channels.write().remove(channel);
        if let Some(forgotten) = forgotten {
            forgotten.end(|| self.registry.forget("channel", channel.as_str()));
        }
    }

    /// Metrics of envelopes with this type and a status other than SUCCESS.
    pub fn response_series(&self, channel: &str, kind: MessageType, status: Status) -> ResponseSeries {
        if let Some(channel) = self.channel(channel) {
            return channel.response_series(kind, status);
        }
        let labels = [channel::UNKNOWN, kind.name(), status.as_str_name()];
        let broadcast = &self.families.broadcast;
        ResponseSeries {
            processed: broadcast.processed.with(&labels),
            validate: broadcast.validate.with(&labels),
            enqueue: broadcast.enqueue.with(&labels),
        }
    }

    pub fn refused(&self, channel: &str, reason: &'static str) {
        match self.channel(channel) {
            Some(channel) => channel.refused(reason),
            None => self
                .families
                .ordain
                .envelopes
                .refused
                .with(&[channel::UNKNOWN, reason])
                .inc(),
        }
    }

    /// Registers `sampler` to update gauges before each collection. The sampler must be fast.
    pub fn sample_with(&self, sampler: impl Fn(&Self) + Send + Sync + 'static) {
        self.samplers.lock().push(Box::new(sampler));
    }

    /// Collects all metrics. Reads the state of channels, disks and the process, so it may block.
    pub fn collect(&self) -> Vec<FamilySnapshot> {
        for sampler in &*self.samplers.lock() {
            sampler(self);
        }
        self.families.process.sample();
        self.registry.collect()
    }

    /// Renders all metrics in Prometheus format, with the content type. May block, like [`collect`](Self::collect).
    pub fn render(&self) -> (&'static str, Bytes) {
        (text::CONTENT_TYPE, Bytes::from(text::encode(&self.collect())))
    }

    /// Returns the registry, which holds each family's name, kind and description.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }
}

#[cfg(test)]
mod tests;
