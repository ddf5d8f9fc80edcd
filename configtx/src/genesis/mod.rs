//! Builds a channel's genesis block from a [`Profile`].
//!
//! A profile is plain data, which tools build from YAML files, certificate directories and policy expressions. The same
//! profile, nonce and time always produce the same bytes.
//!
//! ```text
//! Profile -> channel_group() -> block()
//!              groups.rs         this file
//! ```
//!
//! Source: `docs/spec/rules.md` §5 and §12, `docs/spec/tools.md` §2.3 to §2.6.

mod defaults;
mod groups;
mod policies;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use bytes::Bytes;
use prost::Message;
use protos::block::{self, SLOT_SIGNATURES};
use protos::duration::{DurationError, GoDuration};
use protos::id::TxId;
use protos::wire::common::{
    Block, ChannelHeader, Config, ConfigEnvelope, ConfigGroup, Consenter, Envelope, Header, HeaderType,
    Metadata, Payload, Policy, SignatureHeader,
};
use protos::wire::etcdraft;
use protos::wire::msp::MspConfig;
use protos::wire::orderer::{BatchSize, smartbft};
use protos::wire::protos::AnchorPeer;

pub use defaults::{BATCH_TIMEOUT, batch_size, bft_options, raft_options};
pub use groups::{
    application_group, application_org_group, channel_group, check_raft_options, orderer_org_group,
};
pub(crate) use policies::role_principal;
pub use policies::{any_of_roles, implicit, signature};

/// Length in bytes of the nonce in a genesis block's header.
pub const NONCE_BYTES: usize = 24;

/// The input for building a genesis block.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Profile {
    /// The `Consortium` value. Omitted if empty.
    pub consortium: String,
    /// Channel capabilities.
    pub capabilities: CapabilityNames,
    /// Policies by name. `Readers`, `Writers` and `Admins` are required.
    pub policies: Policies,
    /// The `Orderer` group.
    pub orderer: OrdererProfile,
    /// The `Application` group. Required unless there are consortiums.
    pub application: Option<ApplicationProfile>,
    /// The `Consortiums` group of a system channel, by name.
    pub consortiums: Option<BTreeMap<String, Vec<Organization>>>,
}

/// The names in a `Capabilities` value. `None` omits the value, and an empty set writes an empty value.
pub type CapabilityNames = Option<BTreeSet<String>>;

/// Policies of one group, by name.
pub type Policies = BTreeMap<String, Policy>;

/// The `Orderer` group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OrdererProfile {
    /// The consensus type, with its metadata and members.
    pub consensus: Consensus,
    /// Channel-wide `host:port` addresses. Not allowed with capability `V3_0`.
    pub addresses: Vec<String>,
    /// The batch timeout. A value of 0 selects [`BATCH_TIMEOUT`].
    pub batch_timeout: GoDuration,
    /// Fields that are 0 use their defaults; see [`batch_size`].
    pub batch_size: BatchSize,
    /// The `ChannelRestrictions` value.
    pub channels_max: u64,
    /// The orderer organisations.
    pub organizations: Vec<Organization>,
    /// Policies by name. `Readers`, `Writers`, `Admins` and `BlockValidation` are required.
    pub policies: Policies,
    /// Orderer capabilities.
    pub capabilities: CapabilityNames,
}

/// A consensus type with its metadata and members.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Consensus {
    /// A single node.
    #[default]
    Solo,
    /// Raft. Options that are 0 or empty use their defaults; see [`raft_options`].
    Etcdraft(etcdraft::ConfigMetadata),
    Bft {
        /// Members, in the order of their identifiers in policies.
        consenters: Vec<Consenter>,
        /// `None` selects [`bft_options`]. Partial options are not filled in with defaults.
        options: Option<Box<smartbft::Options>>,
    },
    /// A consensus type unknown to this crate.
    Other {
        /// Value of `ConsensusType.type`.
        kind: String,
        /// Members for the `Orderers` value, which is omitted if there are none.
        consenters: Vec<Consenter>,
        /// Opaque metadata of the consensus type.
        metadata: Bytes,
    },
}

/// The `Application` group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ApplicationProfile {
    /// The application organisations.
    pub organizations: Vec<Organization>,
    /// Policies by name. `Readers`, `Writers` and `Admins` are required.
    pub policies: Policies,
    /// Application capabilities.
    pub capabilities: CapabilityNames,
    /// Maps resource names to the policies that guard them. The `ACLs` value is omitted if this is empty.
    pub acls: BTreeMap<String, String>,
}

/// An organisation in any group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Organization {
    /// The name of the organisation's config group. If two organisations share a name, the later one wins.
    pub name: String,
    /// The organisation's MSP config, which contains the MSP ID.
    pub msp: MspConfig,
    /// Policies by name. `Readers`, `Writers` and `Admins` are required.
    pub policies: Policies,
    /// The `host:port` addresses of the organisation's orderers. Capability `V3_0` requires them for orderer
    /// organisations.
    pub endpoints: Vec<String>,
    /// Anchor peers of an application organisation.
    pub anchor_peers: Vec<AnchorPeer>,
}

/// An error for an incomplete or inconsistent profile.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GenesisError {
    /// A required policy is missing.
    #[error("{group}: no {policy} policy defined")]
    PolicyMissing {
        /// Path of the group, such as `/Channel/Orderer/Org1`, or the name of a standalone organisation.
        group: String,
        /// Name of the policy.
        policy: &'static str,
    },
    /// The profile has neither an application section nor consortiums.
    #[error("the profile has no Application section")]
    NoApplication,
    /// The profile has channel-wide addresses, which capability `V3_0` forbids.
    #[error(
        "/Channel/OrdererAddresses: channel capability V3_0 does not allow channel-wide addresses \
         ({addresses}); set endpoints for each orderer organisation instead"
    )]
    GlobalAddresses {
        /// The configured addresses.
        addresses: String,
    },
    /// The profile uses BFT without capability `V3_0`.
    #[error("/Channel/Orderer/ConsensusType: BFT requires channel capability V3_0")]
    BftWithoutV3,
    /// An orderer organisation has no endpoints although capability `V3_0` requires them.
    #[error(
        "/Channel/Orderer/{org}: organisation {org} has no orderer endpoints, but channel capability V3_0 requires them"
    )]
    EndpointsMissing {
        /// Name of the organisation.
        org: String,
    },
    /// A Raft or BFT configuration has no consenters.
    #[error("{kind} configuration has no consenters")]
    NoConsenters {
        /// The consensus type.
        kind: &'static str,
    },
    /// A consenter is missing a required field.
    #[error("consenter {host}:{port} has no {field}")]
    ConsenterField {
        host: String,
        port: u32,
        /// The missing field.
        field: &'static str,
    },
    /// The Raft tick interval is not a valid duration.
    #[error("etcdraft TickInterval: {0}")]
    TickInterval(DurationError),
    /// The election timeout would expire before a heartbeat is sent.
    #[error("etcdraft ElectionTick ({election}) must be greater than HeartbeatTick ({heartbeat})")]
    ElectionTick {
        /// The election ticks, after defaults are applied.
        election: u32,
        /// The heartbeat ticks, after defaults are applied.
        heartbeat: u32,
    },
}

/// Builds the genesis block of `channel` from `profile`.
///
/// The channel name is validated when a node joins, not here, so tools may build blocks with any name. `nonce` should
/// be random. `now` is truncated to seconds, and times before 1970 are clamped to 1970.
pub fn genesis_block(
    profile: &Profile,
    channel: &str,
    nonce: [u8; NONCE_BYTES],
    now: SystemTime,
) -> Result<Block, GenesisError> {
    Ok(block(channel_group(profile)?, channel, nonce, now))
}

/// Builds the genesis block of a new channel from a copy of `config`, with all versions reset to 0. The other arguments
/// are the same as for [`genesis_block`].
pub fn genesis_block_like(
    config: &Config,
    channel: &str,
    nonce: [u8; NONCE_BYTES],
    now: SystemTime,
) -> Block {
    let mut group = config.channel_group.clone().unwrap_or_default();
    reset_versions(&mut group);
    block(group, channel, nonce, now)
}

pub(crate) fn reset_versions(group: &mut ConfigGroup) {
    group.version = 0;
    group.values.values_mut().for_each(|value| value.version = 0);
    group.policies.values_mut().for_each(|policy| policy.version = 0);
    group.groups.values_mut().for_each(reset_versions);
}

fn block(group: ConfigGroup, channel: &str, nonce: [u8; NONCE_BYTES], now: SystemTime) -> Block {
    let config = ConfigEnvelope {
        config: Some(Config {
            sequence: 0,
            channel_group: Some(group),
        }),
        last_update: None,
    };
    let payload = Payload {
        header: Some(header(channel, nonce, now)),
        data: config.encode_to_vec().into(),
    };
    let entry = Envelope {
        payload: payload.encode_to_vec().into(),
        signature: Bytes::new(),
    };
    let mut genesis = block::next(
        protos::BlockNumber::GENESIS,
        &[0; 32],
        vec![entry.encode_to_vec().into()],
    );
    if let Some(header) = &mut genesis.header {
        header.previous_hash = Bytes::new();
    }
    if let Some(metadata) = &mut genesis.metadata {
        let value = block::orderer_metadata_value(protos::BlockNumber::GENESIS, Bytes::new());
        let signatures = Metadata {
            value,
            signatures: Vec::new(),
        };
        metadata.metadata[SLOT_SIGNATURES] = signatures.encode_to_vec().into();
    }
    genesis
}

fn header(channel: &str, nonce: [u8; NONCE_BYTES], now: SystemTime) -> Header {
    let seconds = now
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| since.as_secs());
    let channel_header = ChannelHeader {
        r#type: HeaderType::Config as i32,
        version: 1,
        timestamp: Some(prost_types::Timestamp {
            seconds: i64::try_from(seconds).unwrap_or(i64::MAX),
            nanos: 0,
        }),
        channel_id: channel.to_owned(),
        tx_id: TxId::compute(&nonce, &[]).to_string(),
        ..Default::default()
    };
    let signature_header = SignatureHeader {
        creator: Bytes::new(),
        nonce: Bytes::copy_from_slice(&nonce),
    };
    Header {
        channel_header: channel_header.encode_to_vec().into(),
        signature_header: signature_header.encode_to_vec().into(),
    }
}
