//! State shared by all channels of a node.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use blockcutter::LimitsError;
use configtx::Bundle;
use consensus::ConsenterTable;
use identity::{BatchVerifier, Msp, SigningIdentity};
use tokio::sync::watch;

use super::cluster_services::{ClusterServices, Standalone};
use super::config_turns::ConfigTurns;
use super::damaged_blocks::RepairSignal;
use super::descriptors::Descriptors;
use super::disk_space::DiskSpace;
use super::manager::system::SystemChannel;
use super::proposals::ProposalChecks;
use super::refused::Reports;
use super::retention::Retention;
use super::writer_pool::WriterPool;
use crate::metrics::Metrics;
use crate::processor::Rules;
use crate::telemetry::Telemetry;

/// State shared by all channels of a node. Each ledger writer holds a reference, so that shutdown can wait for the last
/// writer.
pub struct NodeContext {
    /// Identity that signs blocks and configs.
    pub identity: Arc<SigningIdentity>,
    /// `General.Authentication.NoExpirationChecks`.
    pub no_expiration_checks: bool,
    /// `General.Authentication.PublicChannels`.
    pub public_channels: Vec<String>,
    /// `General.Authentication.SignWhenRefused`.
    pub sign_when_refused: bool,
    /// `General.Broadcast.CutWhenIdle`.
    pub cut_when_idle: bool,
    /// `General.Broadcast.MinCutInterval`.
    pub min_cut_interval: Duration,
    /// Verifies signatures of envelopes.
    pub signatures: Arc<BatchVerifier>,
    /// Validates other consenters' proposals.
    pub proposals: ProposalChecks,
    /// Schedules the validation of config updates.
    pub config_turns: ConfigTurns,
    /// Free space in the data folder.
    pub space: DiskSpace,
    pub descriptors: Descriptors,
    /// Where refused configs are reported.
    pub reports: Reports,
    /// Counts config activations across all channels.
    pub configs: watch::Sender<u64>,
    /// Signals that this node presents new TLS keys to other orderers.
    pub tls_key_changes: watch::Sender<()>,
    pub pool: WriterPool,
    /// The consensus types that this build supports.
    pub consenters: Arc<ConsenterTable>,
    pub cluster: Arc<dyn ClusterServices>,
    /// Signals that a block is unreadable.
    pub repair_signal: RepairSignal,
    pub retention: Arc<Retention>,
    /// Fabric's folder `chains`, if this node has taken over its volume.
    pub fabric_chains: Option<PathBuf>,
    pub system: Arc<SystemChannel>,
    pub metrics: Arc<Metrics>,
    /// Exports traces, if that is enabled.
    pub telemetry: Option<Telemetry>,
}

impl NodeContext {
    /// Creates the context for a node that has no connections to other orderers.
    pub fn standalone(
        identity: Arc<SigningIdentity>,
        reports: Reports,
        consenters: impl Into<Arc<ConsenterTable>>,
    ) -> Self {
        Self {
            identity,
            no_expiration_checks: false,
            public_channels: Vec::new(),
            sign_when_refused: false,
            cut_when_idle: false,
            min_cut_interval: Duration::ZERO,
            signatures: Arc::default(),
            proposals: ProposalChecks::default(),
            config_turns: ConfigTurns::default(),
            space: DiskSpace::default(),
            descriptors: Descriptors::default(),
            reports,
            configs: watch::Sender::new(0),
            tls_key_changes: watch::Sender::new(()),
            pool: WriterPool::default(),
            consenters: consenters.into(),
            cluster: Arc::new(Standalone::default()),
            repair_signal: RepairSignal::default(),
            retention: Retention::new(None, None),
            fabric_chains: None,
            system: Arc::default(),
            metrics: Arc::default(),
            telemetry: None,
        }
    }

    /// Creates the rules for `config` with this node's settings. Can be slow.
    pub(super) fn rules(&self, config: Arc<Bundle>) -> Result<Rules, LimitsError> {
        // Otherwise a request would cause this work, on a thread that all channels share.
        config.msps().msps().for_each(Msp::verify_revocation_lists);
        let channel = config.channel_id().as_str();
        let is_public = self.public_channels.iter().any(|name| name == channel);
        Ok(Rules::new(config, self.no_expiration_checks)?.with_public_access(is_public))
    }
}
