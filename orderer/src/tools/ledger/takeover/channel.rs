//! The end of a channel's ledger, and whether Ordain and Fabric can run its config.

use std::fmt;
use std::sync::Arc;

use cli::Failure;
use configtx::consensus_metadata::{BFT, ETCDRAFT, RaftMetadata};
use configtx::intake::bft::{BftMetadataError, check_key};
use configtx::{Bundle, Severity};
use consensus::solo::SOLO;
use consensus::stopped::LedgerEnd;
use consensus::{ConsenterMetadata, Member, consenters};
use identity::{Certificate, KeyAlgorithm};
use protos::wire::common::Block;
use protos::wire::orderer::smartbft::options::Rotation;

use crate::config::fabric_volume::{FabricVersion, VERSION_VARIABLE};
use crate::processor::Rules;
use crate::tools::ledger::damaged;
use crate::tools::ledger::import::members::OwnKey;
use crate::tools::ledger::import::origin::Origin;
use crate::tools::ledger::sequence::Sequence;

/// Fabric's default for `SnapshotIntervalSize`.
const SNAPSHOT_BYTES: usize = 16 << 20;
const REMOVE_CHANNEL: &str = "change the channel's config, or remove the channel from this node";

pub(super) struct Channel {
    pub(super) config: Arc<Bundle>,
    newest: Block,
    metadata: ConsenterMetadata,
    members: Vec<Member>,
    own: Option<Member>,
}

impl Channel {
    /// Returns `None` for an empty ledger.
    pub(super) fn after(sequence: &Sequence, own: &OwnKey) -> Result<Option<Self>, Failure> {
        let (Some(newest), Some(config)) = (sequence.newest(), sequence.shared_bundle()) else {
            return Ok(None);
        };
        let metadata = sequence.consenter_metadata().clone();
        Self::new(config, newest.decode().map_err(damaged)?, metadata, own).map(Some)
    }

    /// `metadata` is the newest consenter metadata in the ledger.
    pub(super) fn new(
        config: Arc<Bundle>,
        newest: Block,
        metadata: ConsenterMetadata,
        own: &OwnKey,
    ) -> Result<Self, Failure> {
        let members = consenters(None)
            .members(&config, &metadata)
            .map_err(unsupported)?;
        let members = members.unwrap_or_default();
        Ok(Self {
            config,
            newest,
            metadata,
            own: own.find_in(&members).cloned(),
            members,
        })
    }

    pub(super) fn kind(&self) -> &str {
        &self.config.orderer().consensus_type.kind
    }

    pub(super) fn end(&self) -> LedgerEnd<'_> {
        LedgerEnd {
            channel: self.config.channel_id(),
            newest: &self.newest,
            metadata: &self.metadata,
            members: &self.members,
            own: self.own.as_ref(),
        }
    }

    /// Returns the interval of Fabric's Raft snapshots.
    pub(super) fn snapshot_bytes(&self) -> usize {
        let metadata = RaftMetadata::read(&self.config.orderer().consensus_type.metadata, Severity::Commit);
        let bytes = metadata
            .ok()
            .map(|metadata| metadata.options.snapshot_interval_bytes as usize);
        bytes.filter(|bytes| *bytes > 0).unwrap_or(SNAPSHOT_BYTES)
    }

    pub(super) fn check_for_ordain(&self) -> Result<(), Failure> {
        Origin::Fabric(self.config.channel_id().clone()).check_updatable(&self.config)?;
        self.config.check_supported().map_err(unsupported)?;
        Rules::new(Arc::clone(&self.config), false).map_err(unsupported)?;
        let orderer = self.config.orderer();
        if orderer.is_bft() {
            let options =
                configtx::bft::effective_options(&orderer.consensus_type.metadata, &orderer.batch_size);
            if options.map_err(unsupported)?.leader_rotation() == Rotation::On {
                return Err(unsupported(BftMetadataError::Rotation));
            }
        }
        // Refuse a channel that could not be handed back.
        check_bft_keys(&self.config)
    }
}

impl fmt::Display for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (channel, height) = (self.config.channel_id(), self.end().number().next());
        write!(f, "channel {channel}: height {height}, {}", self.kind())?;
        match &self.own {
            Some(own) => write!(f, " consenter {}", own.id),
            None if self.members.is_empty() => Ok(()),
            None => f.write_str(" follower"),
        }
    }
}

/// Returns the features of `config` that only one version of Fabric has.
pub(super) fn version_features(config: &Bundle) -> impl Iterator<Item = (&'static str, FabricVersion)> {
    let kind = &config.orderer().consensus_type.kind;
    let features = [
        (config.has_consortiums(), "a system channel", FabricVersion::V2_5),
        (kind == SOLO, "solo", FabricVersion::V2_5),
        (kind == BFT, "BFT", FabricVersion::V3),
        (
            config.capabilities().v3(),
            "the capability V3_0",
            FabricVersion::V3,
        ),
    ];
    features
        .into_iter()
        .filter_map(|(is_used, name, version)| is_used.then_some((name, version)))
}

/// Checks that Fabric can run `config`. Without a `target`, both versions must be able to.
pub(super) fn check_for_fabric(
    config: &Bundle,
    target: Option<FabricVersion>,
    has_system_channel: bool,
) -> Result<(), Failure> {
    match config.orderer().consensus_type.kind.as_str() {
        SOLO if !has_system_channel => {
            return Err(unsupported("Fabric runs solo only with a system channel"));
        }
        SOLO | ETCDRAFT | BFT => {}
        kind => return Err(unsupported(format!("Fabric lacks the consensus type {kind}"))),
    }
    let is_missing = |(_, version): &(_, _)| !target.is_some_and(|target| target.has(*version));
    if let Some((feature, version)) = version_features(config).find(is_missing) {
        let target = target.map_or("unknown".to_owned(), |target| target.to_string());
        let what = format!("{feature} needs Fabric {version}, but the target version is {target}");
        return Err(Failure::new(what).hint(format!(
            "if Fabric {version} will start, set {VERSION_VARIABLE}={version} or pass --fabric-version {version}; \
             otherwise {REMOVE_CHANNEL}"
        )));
    }
    check_bft_keys(config)
}

fn check_bft_keys(config: &Bundle) -> Result<(), Failure> {
    let orderer = config.orderer();
    for consenter in orderer.consenters.iter().filter(|_| orderer.is_bft()) {
        let algorithm = Certificate::from_pem(&consenter.identity).map(|one| one.public_key().algorithm());
        if check_key(consenter).is_err() || algorithm.is_ok_and(|one| one != KeyAlgorithm::EcdsaP256) {
            return Err(unsupported(format!(
                "consenter {} needs a P-256 enrolment certificate for Ordain and Fabric to share a BFT channel",
                consenter.id
            )));
        }
    }
    Ok(())
}

fn unsupported(cause: impl fmt::Display) -> Failure {
    Failure::new(cause).hint(REMOVE_CHANNEL)
}
