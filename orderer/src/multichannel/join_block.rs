//! Validation of join blocks.

use std::time::SystemTime;

use configtx::join::{check_bootstrap_block, check_join_block};
use configtx::keys::BLOCK_VALIDATION_PATH;
use configtx::{Bundle, known_good};
use consensus::{ConfigChange, Members};
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId};

use super::LOGGER;
use super::error::{JoinError, RoleError};
use super::membership::ConfiguredRole;
use super::node_context::NodeContext;

/// A validated join block.
pub(super) struct CheckedJoin {
    pub(super) channel: ChannelId,
    pub(super) block: Block,
    /// This node's role according to the config in the block.
    pub(super) role: ConfiguredRole,
}

impl CheckedJoin {
    /// Checks a join block (`docs/spec/rules.md` §12).
    pub(super) fn check(block: Block, node: &NodeContext, now: SystemTime) -> Result<Self, JoinError> {
        let system = node
            .system
            .exists()
            .then(|| check_bootstrap_block(&block).ok())
            .flatten();
        let system = system.filter(|config| config.has_consortiums() && node.system.is(config.channel_id()));
        let bundle = system
            .map_or_else(|| check_join_block(&block), Ok)
            .map_err(not_joinable)?;
        check_consensus(&bundle, node, now).map_err(JoinError::refused)?;
        let role = node.role(&bundle).map_err(JoinError::refused)?;
        let joined = Self {
            channel: bundle.channel_id().clone(),
            block,
            role,
        };
        if role == ConfiguredRole::Standalone && joined.number() != BlockNumber::GENESIS {
            let reason =
                "a solo channel can only be joined with its genesis block: no other orderer has its blocks";
            return Err(JoinError::refused(reason));
        }
        warn_of_faults(&bundle);
        Ok(joined)
    }

    pub(super) fn number(&self) -> BlockNumber {
        BlockNumber(self.block.header.as_ref().map_or(0, |header| header.number))
    }

    /// Returns true if the node starts ordering immediately; otherwise it starts as a follower.
    pub(super) fn orders_immediately(&self) -> bool {
        self.number() == BlockNumber::GENESIS && self.role.orders()
    }
}

/// Only warns, because even a genesis block may belong to a channel that has been running for years.
fn warn_of_faults(bundle: &Bundle) {
    let faults = known_good::faults(bundle);
    if let Some(first) = faults.first() {
        tracing::warn!(
            target: LOGGER,
            "channel {}: peers or other orderers may be unable to use the join block (fault 1 of {}): {first}",
            bundle.channel_id(),
            faults.len()
        );
    }
}

fn not_joinable(error: configtx::join::JoinError) -> JoinError {
    match error {
        configtx::join::JoinError::Invalid(source) => JoinError::invalid(source),
        configtx::join::JoinError::Unsupported(source) => JoinError::refused(source),
        configtx::join::JoinError::NoBlockValidation => {
            JoinError::refused(format!("config has no policy {BLOCK_VALIDATION_PATH}"))
        }
        configtx::join::JoinError::UnknownRule { policy } => JoinError::refused(format!(
            "policy {policy} has an unsupported rule; expected ANY, ALL or MAJORITY"
        )),
    }
}

/// Checks that this node supports the channel's consensus type and that the consensus settings are valid.
fn check_consensus(bundle: &Bundle, node: &NodeContext, now: SystemTime) -> Result<(), RoleError> {
    let kind = &bundle.orderer().consensus_type.kind;
    node.consenters.consenter(kind)?;
    let validator = node.consenters.validator(kind)?;
    let change = ConfigChange {
        old: None,
        new: bundle,
        members: &Members::default(),
        now,
    };
    Ok(validator.validate(&change)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_block_without_config_is_rejected() {
        let node = crate::testing::node();
        let Err(error) = CheckedJoin::check(Block::default(), &node, SystemTime::now()) else {
            panic!("it has no config");
        };
        assert_eq!(
            error.to_string(),
            "invalid join block: block is not a config block"
        );
    }
}
