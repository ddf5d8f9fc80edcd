//! Binds the config update of a forced recovery to the block that it follows (`docs/spec/wire.md` §3).
//!
//! The administrators' signatures then also cover which blocks are kept. The block is named in the `mod_policy` of the
//! read set, which validation ignores. Fabric's tools cannot decode a block that uses `isolated_data` instead.

use bytes::Bytes;
use protos::BlockNumber;
use protos::block::Hash;
use protos::decode::decode;
use protos::wire::common::{Block, ConfigUpdate, ConfigUpdateEnvelope};

use crate::config_block::ConfigBlock;
use crate::validator::open_update;

const PREFIX: &str = "forced-recovery-after-";

/// Makes `update` a forced recovery that follows the block with this number and header hash.
pub fn bind(update: &mut ConfigUpdate, number: BlockNumber, hash: &Hash) {
    update.read_set.get_or_insert_default().mod_policy = format!("{PREFIX}{number}-{}", hex::encode(hash));
}

/// Returns the number and header hash of the last block that a serialized `common.ConfigUpdate` keeps, or `None` for an
/// ordinary update.
pub fn last_kept(update: &Bytes) -> Option<(BlockNumber, Hash)> {
    let read_set = decode::<ConfigUpdate>(update.clone()).ok()?.read_set?;
    let (number, hash) = read_set.mod_policy.strip_prefix(PREFIX)?.split_once('-')?;
    let hash = Hash::try_from(hex::decode(hash).ok()?).ok()?;
    Some((BlockNumber(number.parse().ok()?), hash))
}

/// Returns the serialized update of `block`, if it is a forced recovery that is bound to the preceding block. Signatures
/// are not verified.
pub fn update_in(block: &Block) -> Option<Bytes> {
    let envelope = open_update(&ConfigBlock::read(block).ok()?.last_update?).ok()?;
    let update = decode::<ConfigUpdateEnvelope>(envelope).ok()?.config_update;
    let ((number, hash), header) = (last_kept(&update)?, block.header.as_ref()?);
    let follows = header.number.checked_sub(1) == Some(number.0) && header.previous_hash[..] == hash[..];
    follows.then_some(update)
}
