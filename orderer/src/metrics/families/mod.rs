//! The metric families.
//!
//! | module | contents |
//! |---|---|
//! | [`mod@fabric`] | Fabric's families, for existing dashboards and alerts |
//! | [`smartbft`] | Fabric's families for members of BFT channels |
//! | [`ordain`] | families with the prefix `ordain_` |
//! | [`protection`] | Ordain's families for limits |
//!
//! `docs/operating/metrics.md` lists the metrics to alert on.

pub mod fabric;
pub mod ordain;
pub mod protection;
pub mod smartbft;

use ::metrics::family::Family;
use ::metrics::process::Process;
use ::metrics::{Gauge, Registry};

use super::grpc::Grpc;
use fabric::{Bft, Broadcast, Cluster, Consensus, Deliver, Ledger, Logging, Participation};
use ordain::OrdainFamilies;
use protection::Protection;
use smartbft::SmartBft;

const CHANNEL: &[&str] = &["channel"];

/// All metric families of a node.
pub struct Families {
    pub broadcast: Broadcast,
    pub deliver: Deliver,
    pub grpc: Grpc,
    pub cluster: Cluster,
    pub consensus: Consensus,
    pub bft: Bft,
    pub smartbft: SmartBft,
    pub ledger: Ledger,
    /// Relation and status of channels.
    pub participation: Participation,
    pub logging: Logging,
    pub process: Process,
    /// The version, as a label.
    pub version: Family<Gauge>,
    /// Families that Fabric does not have.
    pub ordain: OrdainFamilies,
    /// Work that was rejected to protect the node.
    pub protection: Protection,
}

impl Families {
    pub fn new(registry: &mut Registry) -> Self {
        Self {
            broadcast: Broadcast::new(registry),
            deliver: Deliver::new(registry),
            grpc: Grpc::new(registry),
            cluster: Cluster::new(registry),
            consensus: Consensus::new(registry),
            bft: Bft::new(registry),
            smartbft: SmartBft::new(registry),
            ledger: Ledger::new(registry),
            participation: Participation::new(registry),
            logging: Logging::new(registry),
            process: Process::new(registry),
            version: registry.gauges(
                "fabric_version",
                "Always 1; the label is the version of this binary.",
                &["version"],
            ),
            ordain: OrdainFamilies::new(registry),
            protection: Protection::new(registry),
        }
    }
}
