//! Channel creation through a system channel (`docs/spec/rules.md` §14).
//!
//! ```text
//! request ─> template ─> propose ─> CONFIG envelope in an ORDERER_TRANSACTION (the wrapper) ─> genesis block
//! ```

pub mod request;
mod template;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use protos::envelope::Opened;
use protos::id::ChannelIdError;
use protos::limits::{LimitError, contents};
use protos::status::NO_CHANNEL;
use protos::wire::common::{Block, ConfigGroup, HeaderType};
use protos::{BlockNumber, ChannelId, block};

pub use template::template;

use crate::bundle::BundleError;
use crate::compute_update::ComputeUpdateError;
use crate::consensus_metadata::{ETCDRAFT, SOLO};
use crate::validator::consenters::{address, entries};
use crate::validator::{IntakeRefusal, ProposeError, open_update, propose_config_update};
use crate::{Bundle, keys, known_good, limits, outline};

/// Why a request creates no channel. Tools match the texts that begin with a capital letter.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CreationError {
    #[error("channel creation request {0}")]
    Limit(#[from] LimitError),
    #[error("cannot decode the channel creation request: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("cannot create the channel: {0}")]
    Name(#[from] ChannelIdError),
    #[error("mismatched channel IDs: the update names '{update}', but its header names '{header}'")]
    OtherChannel { update: String, header: ChannelId },
    #[error("{NO_CHANNEL}, and the update cannot create it: it has no {0}")]
    Missing(&'static str),
    #[error("Unknown consortium name: {0}")]
    UnknownConsortium(String),
    #[error("Attempted to include member {0} which is not in the consortium")]
    NotInConsortium(String),
    #[error("invalid template for the new channel: {0}")]
    Template(#[source] Box<BundleError>),
    #[error("error validating channel creation transaction for new channel '{channel}': {source}")]
    Update {
        channel: ChannelId,
        source: Box<ProposeError>,
    },
    #[error(
        "a new channel must have the system channel's consensus type, {0}; migrate the channel afterwards"
    )]
    ConsensusType(String),
    #[error(
        "a new channel cannot have the capability V3_0 unless the system channel has it, because Fabric v2.5 orderers would stop; enable it in the new channel afterwards"
    )]
    Capability,
    #[error(
        "a new channel cannot have the value Orderers unless the system channel has the capability V3_0, because Fabric v2.5 orderers would stop; migrate the channel afterwards"
    )]
    Orderers,
    #[error("new channel has consenter that is not part of system consenter set: {0}")]
    Consenter(String),
    #[error(transparent)]
    Compute(#[from] ComputeUpdateError),
}

/// Whether a system channel can run with the consensus type of `config`. BFT blocks cannot contain wrappers.
pub fn supports_consensus(config: &Bundle) -> bool {
    [SOLO, ETCDRAFT].contains(&config.orderer().consensus_type.kind.as_str())
}

/// Applies `request` to its [`template`], and returns the new channel's config. The caller validates the consensus
/// metadata.
pub fn propose(system: &Bundle, template: &Bundle, request: &Opened) -> Result<Bundle, CreationError> {
    let new = apply(system, template, request).map_err(|source| CreationError::Update {
        channel: template.channel_id().clone(),
        source: Box::new(source),
    })?;
    let kind = &system.orderer().consensus_type.kind;
    if new.orderer().consensus_type.kind != *kind {
        return Err(CreationError::ConsensusType(kind.clone()));
    }
    if new.capabilities().v3() && !system.capabilities().v3() {
        return Err(CreationError::Capability);
    }
    // Other checks allow this value in maintenance mode, which a request can select too.
    if !system.capabilities().v3() && has_orderers_value(&new) && !has_orderers_value(system) {
        return Err(CreationError::Orderers);
    }
    let known = entries(system);
    for consenter in entries(&new) {
        if !known
            .iter()
            .any(|one| one.client_tls_cert == consenter.client_tls_cert)
        {
            return Err(CreationError::Consenter(address(&consenter)));
        }
    }
    Ok(new)
}

fn has_orderers_value(config: &Bundle) -> bool {
    let has_value = |group: &ConfigGroup| group.values.contains_key(keys::ORDERERS);
    let root = config.config().channel_group.as_ref();
    root.is_some_and(|root| has_value(root) || root.groups.values().any(has_value))
}

fn apply(system: &Bundle, template: &Bundle, request: &Opened) -> Result<Bundle, ProposeError> {
    crate::validator::check_envelope(request.envelope.entry())?;
    let new = propose_config_update(template, request.data.clone())?.bundle;
    if let Some(field) = system.unknown_field().cloned() {
        return Err(IntakeRefusal::UnknownField { field }.into());
    }
    // Peers do not read the system channel, so a consortium's organisations are new to them.
    let mut faults = known_good::faults(&new).into_iter();
    match faults.find(|fault| fault.owner.starts_with("/Channel/Application")) {
        Some(fault) => Err(IntakeRefusal::NotKnownGood(Box::new(fault)).into()),
        None => Ok(new),
    }
}

/// Returns the CONFIG envelope in a wrapper, or `None` for any other entry.
pub fn wrapped_config(entry: &Bytes) -> Option<Opened> {
    let open = |bytes, kind: HeaderType| {
        Opened::open(bytes)
            .ok()
            .filter(|opened| opened.channel_header.r#type == kind as i32)
    };
    open(
        open(entry.clone(), HeaderType::OrdererTransaction)?.data,
        HeaderType::Config,
    )
}

/// Returns the genesis block of a committed wrapper. Its entry is neither validated nor encoded again, because all
/// nodes must derive the same block.
pub fn genesis_block(wrapper: &Bytes) -> Option<Block> {
    let entry = Opened::open(wrapper.clone()).ok()?.data;
    let mut genesis = block::next(BlockNumber::GENESIS, &[0; 32], vec![entry]);
    genesis.header.as_mut()?.previous_hash.clear();
    Some(genesis)
}

/// Returns the serialized `common.ConfigUpdate` behind a CONFIG envelope. It identifies a request regardless of its
/// signatures.
pub fn requested_update(config: &Opened) -> Option<Bytes> {
    let data = open_update(&outline::last_update(config.data.clone()).ok()??).ok()?;
    Some(signed_update(&data))
}

fn signed_update(data: &Bytes) -> Bytes {
    data.slice_ref(contents(data, limits::UPDATE).last().unwrap_or_default())
}
