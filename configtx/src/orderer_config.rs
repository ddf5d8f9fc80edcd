//! The orderer group's organisations and values: batch size, batch timeout, consensus type and BFT consenters.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use protos::duration::GoDuration;
use protos::wire::common::{Capabilities, Consenter, Orderers};
use protos::wire::orderer::{self, BatchTimeout, ChannelRestrictions, KafkaBrokers};

use crate::capability::{ChannelCapabilities, OrdererCapabilities};
use crate::consensus_metadata::{BFT, has_signature_quorum};
use crate::keys;
use crate::organization::{Msps, OrdererOrg};
use crate::structure::{GroupAt, StructureError};

/// Validated settings of the ordering service on a channel.
#[derive(Clone, Debug, PartialEq)]
pub struct OrdererConfig {
    /// The consensus type and its settings.
    pub consensus_type: ConsensusType,
    /// Limits on the size of a block.
    pub batch_size: BatchSize,
    /// How long a block stays open after its first message. Always positive.
    pub batch_timeout: Duration,
    /// The number of channels that a system channel may create; 0 means no limit.
    pub channels_max: u64,
    pub capabilities: OrdererCapabilities,
    /// The consenters in the `Orderers` value, in configured order. Empty for solo and Raft channels.
    pub consenters: Vec<Consenter>,
    /// Keyed by group name.
    pub organizations: BTreeMap<String, OrdererOrg>,
}

/// The consensus type of a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsensusType {
    /// `etcdraft`, `BFT`, `solo`, or any other configured string.
    pub kind: String,
    /// Serialized settings, whose format depends on the kind.
    pub metadata: Bytes,
    /// Whether normal messages are accepted.
    pub state: ConsensusState,
}

/// State of a channel's consensus type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsensusState {
    /// All messages are accepted.
    Normal,
    /// Only config updates from the orderers' administrators are accepted.
    Maintenance,
    /// An unknown state number.
    Other(i32),
}

/// Limits on the size of a block. All limits are positive, and the preferred size does not exceed the absolute maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSize {
    /// A block with this many messages is cut.
    pub max_message_count: u32,
    /// Maximum size of one message in bytes, including payload and signature.
    pub absolute_max_bytes: u32,
    /// A block is cut before its size exceeds this number of bytes.
    pub preferred_max_bytes: u32,
}

impl fmt::Display for ConsensusState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Normal => f.write_str("STATE_NORMAL"),
            Self::Maintenance => f.write_str("STATE_MAINTENANCE"),
            Self::Other(number) => write!(f, "{number}"),
        }
    }
}

impl OrdererConfig {
    /// Returns true if a quorum of the listed consenters signs each block. This applies to BFT and to any consensus
    /// type that [declares](crate::consensus_metadata::declare_signature_quorum) a signature quorum.
    pub fn has_signature_quorum(&self) -> bool {
        has_signature_quorum(&self.consensus_type.kind)
    }

    /// Whether the consensus type is Fabric's `BFT`, with its options and its rules for consenter entries.
    pub fn is_bft(&self) -> bool {
        self.consensus_type.kind == BFT
    }

    /// The BFT consenter with this identifier.
    pub fn consenter(&self, id: u32) -> Option<&Consenter> {
        self.consenters.iter().find(|consenter| consenter.id == id)
    }

    pub(crate) fn read(
        group: &GroupAt<'_>,
        channel: &ChannelCapabilities,
        msps: &mut Msps,
    ) -> Result<Self, StructureError> {
        group.check_values(&[
            keys::CONSENSUS_TYPE,
            keys::BATCH_SIZE,
            keys::BATCH_TIMEOUT,
            keys::CHANNEL_RESTRICTIONS,
            keys::CAPABILITIES,
            keys::ORDERERS,
            keys::KAFKA_BROKERS,
        ])?;
        // An unused legacy value, which must still decode.
        group.value::<KafkaBrokers>(keys::KAFKA_BROKERS)?;
        Ok(Self {
            consensus_type: ConsensusType::from(group.value::<orderer::ConsensusType>(keys::CONSENSUS_TYPE)?),
            channels_max: group
                .value::<ChannelRestrictions>(keys::CHANNEL_RESTRICTIONS)?
                .max_count,
            capabilities: OrdererCapabilities::new(&group.value::<Capabilities>(keys::CAPABILITIES)?),
            consenters: group.value::<Orderers>(keys::ORDERERS)?.consenter_mapping,
            batch_size: BatchSize::check(&group.value(keys::BATCH_SIZE)?)?,
            batch_timeout: check_timeout(group.value(keys::BATCH_TIMEOUT)?)?,
            organizations: read_organizations(group, channel, msps)?,
        })
    }
}

fn read_organizations(
    group: &GroupAt<'_>,
    channel: &ChannelCapabilities,
    msps: &mut Msps,
) -> Result<BTreeMap<String, OrdererOrg>, StructureError> {
    let mut organizations = BTreeMap::new();
    for org in group.children() {
        let name = org.name().to_owned();
        if org.has_value(keys::ENDPOINTS) && !channel.org_endpoints() {
            return Err(StructureError::EndpointsTooEarly { org: name });
        }
        let read = OrdererOrg::read(&org, msps)?;
        if read.endpoints.is_empty() && channel.v3() {
            return Err(StructureError::EndpointsMissing { org: name });
        }
        organizations.insert(name, read);
    }
    Ok(organizations)
}

impl BatchSize {
    fn check(value: &orderer::BatchSize) -> Result<Self, StructureError> {
        let parts = [
            ("max_message_count", value.max_message_count),
            ("absolute_max_bytes", value.absolute_max_bytes),
            ("preferred_max_bytes", value.preferred_max_bytes),
        ];
        if let Some((field, _)) = parts.into_iter().find(|(_, part)| *part == 0) {
            return Err(StructureError::BatchSizeZero { field });
        }
        if value.preferred_max_bytes > value.absolute_max_bytes {
            return Err(StructureError::BatchSizeOrder {
                preferred: value.preferred_max_bytes,
                absolute: value.absolute_max_bytes,
            });
        }
        Ok(Self {
            max_message_count: value.max_message_count,
            absolute_max_bytes: value.absolute_max_bytes,
            preferred_max_bytes: value.preferred_max_bytes,
        })
    }
}

fn check_timeout(value: BatchTimeout) -> Result<Duration, StructureError> {
    let parsed: GoDuration = value.timeout.parse()?;
    parsed
        .to_std()
        .filter(|timeout| !timeout.is_zero())
        .ok_or(StructureError::BatchTimeoutNotPositive {
            timeout: value.timeout,
        })
}

impl From<orderer::ConsensusType> for ConsensusType {
    fn from(value: orderer::ConsensusType) -> Self {
        Self {
            state: match value.state {
                0 => ConsensusState::Normal,
                1 => ConsensusState::Maintenance,
                other => ConsensusState::Other(other),
            },
            kind: value.r#type,
            metadata: value.metadata,
        }
    }
}
