//! The parts of a config envelope that the core needs, decoded without validation.

use bytes::Bytes;
use configtx::consensus_metadata::{ETCDRAFT, RaftMetadata};
use configtx::keys::{CONSENSUS_TYPE, ORDERER};
use configtx::{Severity, outline};
use protos::decode::decode;
use protos::envelope::Opened;
use protos::limits::{check_elements, contents};
use protos::wire::common::{ConfigValue, Envelope, HeaderType, Payload};
use protos::wire::etcdraft::Consenter;
use protos::wire::orderer::ConsensusType;

use crate::request::config_update;

/// The field `config_update` of `common.ConfigUpdateEnvelope`.
const UPDATE_FIELD: u32 = 1;
/// Far more than any Raft group can have. A consenter takes up to 50 times its size when it is decoded.
const CONSENTERS_MAX: usize = 100_000;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct ConfigFacts {
    /// Whether the new config's consensus type is etcdraft.
    pub(super) is_raft: bool,
    /// Whether the config update writes the `ConsensusType` value.
    pub(super) writes_consensus_type: bool,
    /// The consenters of the new config, or `None` if its metadata is invalid.
    pub(super) consenters: Option<Vec<Consenter>>,
    /// The serialized config update, which stays the same when leaders wrap it again. Empty if there is none.
    pub(super) update: Bytes,
}

impl ConfigFacts {
    /// Returns `None` if the entry is neither a CONFIG envelope nor the wrapper of one.
    pub(super) fn read(entry: &Bytes) -> Option<Self> {
        let opened = Opened::open(entry.clone()).ok()?;
        if opened.channel_header.r#type == HeaderType::OrdererTransaction as i32 {
            // The wrapped config belongs to another channel.
            return Some(Self {
                is_raft: true,
                writes_consensus_type: false,
                consenters: None,
                update: config_update(entry)?,
            });
        }
        if opened.channel_header.r#type != HeaderType::Config as i32 {
            return None;
        }
        let config = outline::config(&opened.data, &outline::orderer_value(CONSENSUS_TYPE)).ok()?;
        let consensus = consensus_value(&config.message);
        let consensus = consensus.and_then(|value| decode::<ConsensusType>(value.value.clone()).ok());
        let is_raft = consensus
            .as_ref()
            .is_none_or(|consensus| consensus.r#type == ETCDRAFT);
        let metadata = consensus.filter(|_| is_raft).map(|consensus| consensus.metadata);
        let metadata = metadata.filter(|metadata| check_elements(metadata, 1, CONSENTERS_MAX).is_ok());
        let read = metadata.and_then(|metadata| RaftMetadata::read(&metadata, Severity::Commit).ok());
        let update = outline::last_update(opened.data).ok()?;
        Some(Self {
            is_raft,
            writes_consensus_type: update
                .as_ref()
                .is_some_and(|update| update_writes_consensus_type(update).unwrap_or(false)),
            consenters: read.map(|metadata| metadata.consenters),
            update: config_update(entry).unwrap_or_default(),
        })
    }
}

#[expect(clippy::disallowed_types, reason = "`outline` has decoded the group")]
fn consensus_value(root: &protos::wire::common::ConfigGroup) -> Option<&ConfigValue> {
    root.groups.get(ORDERER)?.values.get(CONSENSUS_TYPE)
}

/// Whether the update writes `ConsensusType`. A value counts as written only if its version differs from its version in
/// the read set.
fn update_writes_consensus_type(update: &Envelope) -> Option<bool> {
    let payload = decode::<Payload>(update.payload.clone()).ok()?;
    let update = payload
        .data
        .slice_ref(contents(&payload.data, UPDATE_FIELD).last()?);
    let update = outline::update(&update, &outline::orderer_value(CONSENSUS_TYPE)).ok()?;
    let written = update.message.write_set.as_ref().and_then(consensus_value)?;
    let read = update.message.read_set.as_ref().and_then(consensus_value);
    Some(written.version != read.map_or(0, |value| value.version))
}
