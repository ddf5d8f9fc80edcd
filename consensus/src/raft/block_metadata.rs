//! The consenter metadata of an etcdraft block: a `common.Metadata` whose value is an `etcdraft.BlockMetadata`
//! (`docs/spec/wire.md` §8 and `common.OrdererBlockMetadata`). The core handles only the inner message.

use bytes::Bytes;
use prost::Message;
use protos::ConsenterId;
use protos::block::orderer_metadata;
use protos::wire::common::{Block, Metadata};
use protos::wire::etcdraft::BlockMetadata;

use super::error::StateError;
use crate::consenter::ConsenterMetadata;

/// Wraps a serialized `etcdraft.BlockMetadata` for storage in a block. Empty input stays empty.
pub(super) fn wrap(ConsenterMetadata(value): ConsenterMetadata) -> ConsenterMetadata {
    let metadata = Metadata {
        value,
        ..Metadata::default()
    };
    ConsenterMetadata(Bytes::from(metadata.encode_to_vec()))
}

/// Returns the Raft metadata of a block, or `None` if the block has no such metadata, as is the case for a genesis
/// block.
pub fn read_block_metadata(block: &Block) -> Result<Option<BlockMetadata>, StateError> {
    let orderer = orderer_metadata(block)?;
    read(&ConsenterMetadata(orderer.unwrap_or_default().consenter_metadata))
}

/// Decodes consenter metadata that was already extracted from its block.
pub(super) fn read(
    ConsenterMetadata(bytes): &ConsenterMetadata,
) -> Result<Option<BlockMetadata>, StateError> {
    let wrapped = Metadata::decode(bytes.clone())?;
    if wrapped.value.is_empty() {
        return Ok(None);
    }
    let metadata = BlockMetadata::decode(wrapped.value)?;
    Ok(Some(metadata))
}

/// Returns the metadata implied by a genesis block with `consenters` consenters.
pub fn first_block_metadata(consenters: usize) -> BlockMetadata {
    BlockMetadata {
        consenter_ids: (1..=consenters as u64).collect(),
        next_consenter_id: consenters as u64 + 1,
        raft_index: 0,
    }
}

/// Returns the consenter ids, checking that there are exactly `consenters` of them.
pub(super) fn consenter_ids(
    metadata: &BlockMetadata,
    consenters: usize,
) -> Result<Vec<ConsenterId>, StateError> {
    let ids = metadata.consenter_ids.len();
    if ids != consenters {
        return Err(StateError::IdCount { consenters, ids });
    }
    Ok(metadata.consenter_ids.iter().copied().map(ConsenterId).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_metadata_is_wrapped_in_metadata_message() {
        let metadata = BlockMetadata {
            consenter_ids: vec![1, 2, 4],
            next_consenter_id: 5,
            raft_index: 7,
        };
        let wrapped = wrap(ConsenterMetadata(metadata.encode_to_vec().into()));
        assert_eq!(wrapped.0, &b"\x0a\x09\x0a\x03\x01\x02\x04\x10\x05\x18\x07"[..]);
        assert_eq!(read(&wrapped).unwrap(), Some(metadata));
        assert_eq!(wrap(ConsenterMetadata::default()), ConsenterMetadata::default());
        assert_eq!(read(&ConsenterMetadata::default()).unwrap(), None);
        assert!(read(&ConsenterMetadata(Bytes::from_static(b"\x0a\x05"))).is_err());
    }
}
