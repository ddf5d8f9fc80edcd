//! Checks the block with which a node joins a channel.
//!
//! These checks need only the block. The orderer separately checks that it supports the consensus type, and whether it
//! is a member of the channel. The error messages are returned by the REST API, and tools match some of them
//! (`docs/spec/dropin.md` §3). Source: `docs/spec/rules.md` §12, `docs/spec/behaviour.md` §8.

use identity::MspManager;
use protos::block;
use protos::wire::common::{Block, ConfigGroup};

use crate::bundle::{Bundle, BundleError, UnsupportedCapabilities};
use crate::config_block::ConfigBlock;
use crate::keys::{APPLICATION, BLOCK_VALIDATION_PATH, CONSORTIUMS};
use crate::structure::StructureError;

/// The reason that a channel cannot be joined with a block. The message is the whole `error` field of the status 400
/// response.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The block is not a valid config block of an application channel.
    #[error("invalid join block: {0}")]
    Invalid(#[from] InvalidJoinBlock),
    /// The channel requires unsupported capabilities.
    #[error("cannot join: {0}")]
    Unsupported(#[from] UnsupportedCapabilities),
    /// There is no policy for block signatures, so no block could be verified.
    #[error("cannot join: config has no policy {BLOCK_VALIDATION_PATH}")]
    NoBlockValidation,
    /// A new channel has a policy with an unknown rule.
    #[error("cannot join: policy {policy} has a rule other than ANY, ALL or MAJORITY")]
    UnknownRule { policy: String },
}

/// An error in the join block itself.
#[derive(Debug, thiserror::Error)]
pub enum InvalidJoinBlock {
    /// The block does not have exactly one entry with header type CONFIG.
    #[error("block is not a config block")]
    NotConfig,
    #[error("block has no metadata")]
    NoMetadata,
    /// The data hash does not match, or there is no header.
    #[error("data hash in the block header does not match the block data")]
    DataHash,
    #[error("invalid config: {0}")]
    Config(#[from] BundleError),
    /// The block belongs to a system channel.
    #[error("invalid config: contains consortiums: system channel not supported")]
    Consortiums,
    /// The block does not belong to an application channel.
    #[error("invalid config: contains no application group")]
    NoApplication,
}

/// Validates a join block and returns its parsed config.
pub fn check_join_block(block: &Block) -> Result<Bundle, JoinError> {
    check_usable(block, open_join_block(block)?)
}

/// Like [`check_join_block`], but also accepts the block of a system channel.
pub fn check_bootstrap_block(block: &Block) -> Result<Bundle, JoinError> {
    let bundle = Bundle::from_config_block(read_config(block)?, &MspManager::default())
        .map_err(InvalidJoinBlock::from)?;
    check_usable(block, bundle)
}

fn check_usable(block: &Block, bundle: Bundle) -> Result<Bundle, JoinError> {
    bundle.check_supported()?;
    if bundle.policy(BLOCK_VALIDATION_PATH).is_none() {
        return Err(JoinError::NoBlockValidation);
    }
    let is_genesis = block.header.as_ref().is_some_and(|header| header.number == 0);
    // Only new channels are rejected. A node may still join an existing channel that has a policy with an unknown rule.
    if is_genesis && let Some(policy) = bundle.policies().with_unknown_rule().next() {
        let policy = policy.path().to_owned();
        return Err(JoinError::UnknownRule { policy });
    }
    Ok(bundle)
}

fn read_config(block: &Block) -> Result<ConfigBlock, InvalidJoinBlock> {
    if !block::is_config_block(block) {
        return Err(InvalidJoinBlock::NotConfig);
    }
    let slots = block.metadata.as_ref().map_or(0, |slots| slots.metadata.len());
    if slots == 0 {
        return Err(InvalidJoinBlock::NoMetadata);
    }
    let named = block.header.as_ref().map(|header| &header.data_hash[..]);
    let actual = block.data.as_ref().map(block::block_data_hash);
    if named != actual.as_ref().map(<[u8; 32]>::as_slice) {
        return Err(InvalidJoinBlock::DataHash);
    }
    Ok(ConfigBlock::read(block).map_err(BundleError::from)?)
}

fn open_join_block(block: &Block) -> Result<Bundle, InvalidJoinBlock> {
    let read = read_config(block)?;
    let other_kind = read.config.channel_group.as_ref().and_then(find_other_kind);
    match (
        Bundle::from_config_block(read, &MspManager::default()),
        other_kind,
    ) {
        // Tools expect the error about the channel type even if the orderer group is also missing.
        (Ok(_) | Err(BundleError::Structure(StructureError::NoOrdererGroup)), Some(other)) => Err(other),
        (bundle, _) => Ok(bundle?),
    }
}

/// Returns an error if the config does not belong to an application channel.
fn find_other_kind(root: &ConfigGroup) -> Option<InvalidJoinBlock> {
    if root.groups.contains_key(CONSORTIUMS) {
        Some(InvalidJoinBlock::Consortiums)
    } else if root.groups.contains_key(APPLICATION) {
        None
    } else {
        Some(InvalidJoinBlock::NoApplication)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message;
    use protos::wire::common::{Config, ConfigEnvelope, Envelope, Payload};

    use super::*;
    use crate::capability::encode_capabilities;

    fn vector(path: &str) -> Block {
        let root = std::path::PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../tests/vectors/ecdsa");
        Block::decode(&std::fs::read(root.join(path)).unwrap()[..]).unwrap()
    }

    /// A genesis block with `change` applied to its channel group, and correct hashes.
    fn with_config(change: impl FnOnce(&mut ConfigGroup)) -> Block {
        let mut block = vector("blocks/raft-one.block");
        let mut config = ConfigBlock::read(&block).unwrap().config;
        change(config.channel_group.as_mut().unwrap());
        let data = block.data.as_mut().unwrap();
        let envelope = Envelope::decode(data.data[0].clone()).unwrap();
        let mut payload = Payload::decode(envelope.payload).unwrap();
        payload.data = rewrapped(config);
        let envelope = Envelope {
            payload: payload.encode_to_vec().into(),
            signature: Bytes::new(),
        };
        data.data[0] = envelope.encode_to_vec().into();
        block.header.as_mut().unwrap().data_hash = Bytes::copy_from_slice(&block::block_data_hash(data));
        block
    }

    fn rewrapped(config: Config) -> Bytes {
        let envelope = ConfigEnvelope {
            config: Some(config),
            last_update: None,
        };
        envelope.encode_to_vec().into()
    }

    fn refused(block: &Block) -> String {
        check_join_block(block).unwrap_err().to_string()
    }

    #[test]
    fn genesis_and_later_config_blocks_may_be_joined() {
        for path in [
            "blocks/raft-one.block",
            "blocks/bft-four.block",
            "chain/raft-three/o1-003.block",
        ] {
            assert!(check_join_block(&vector(path)).is_ok(), "{path}");
        }
    }

    #[test]
    fn non_config_blocks_are_rejected() {
        for block in [Block::default(), vector("chain/raft-three/o1-001.block")] {
            assert_eq!(refused(&block), "invalid join block: block is not a config block");
        }
        let mut bare = vector("blocks/raft-one.block");
        bare.metadata = None;
        assert_eq!(refused(&bare), "invalid join block: block has no metadata");
        let mut other = vector("blocks/raft-one.block");
        other.header = None;
        assert!(refused(&other).starts_with("invalid join block: data hash"));
    }

    #[test]
    fn system_channel_error_matches_text_tools_expect() {
        let block =
            with_config(|root| drop(root.groups.insert("Consortiums".into(), ConfigGroup::default())));
        assert_eq!(
            refused(&block),
            "invalid join block: invalid config: contains consortiums: system channel not supported"
        );
        let block = with_config(|root| drop(root.groups.remove("Application")));
        assert_eq!(
            refused(&block),
            "invalid join block: invalid config: contains no application group"
        );
    }

    #[test]
    fn channel_type_error_precedes_missing_orderer_group() {
        let with_groups = |kept: &str| {
            with_config(|root| {
                root.groups.retain(|name, _| name == kept);
                if kept == "Consortiums" {
                    root.groups.insert(kept.to_owned(), ConfigGroup::default());
                }
            })
        };
        for (kept, text) in [
            (
                "Consortiums",
                "contains consortiums: system channel not supported",
            ),
            ("", "contains no application group"),
            (
                "Application",
                "initializing channelconfig failed: config has no Orderer group",
            ),
        ] {
            let expected = format!("invalid join block: invalid config: {text}");
            assert_eq!(refused(&with_groups(kept)), expected);
        }
    }

    #[test]
    fn a_channel_that_cannot_be_served_is_refused() {
        let block = with_config(|root| {
            let orderer = root.groups.get_mut("Orderer").unwrap();
            orderer.values.get_mut("Capabilities").unwrap().value = encode_capabilities(["V9_9"]);
        });
        assert_eq!(
            refused(&block),
            "cannot join: Orderer capabilities V9_9 are required but not supported"
        );
        let block = with_config(|root| {
            let orderer = root.groups.get_mut("Orderer").unwrap();
            orderer.policies.remove("BlockValidation");
        });
        assert_eq!(
            refused(&block),
            "cannot join: config has no policy /Channel/Orderer/BlockValidation"
        );
    }
}
