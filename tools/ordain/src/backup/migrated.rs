//! Keeps forged blocks out of the copy of a channel that has migrated to BFT. Blocks before the migration carry a
//! single signature, which any member can produce.

use protos::SealedBlock;
use sdk::{Blocks, Client};

use crate::Failure;
use crate::connect::Wait;

/// The channel's blocks from any orderer, verified by the `sdk`.
pub(super) enum ProvenBlocks {
    Unopened(Client),
    Open(Blocks),
    /// The channel does not use BFT.
    NotNeeded,
}

impl ProvenBlocks {
    /// Checks that `block` belongs to the channel. Must be called for consecutive blocks.
    pub(super) async fn check(&mut self, block: &SealedBlock) -> Result<(), Failure> {
        let number = block.number();
        let next = async {
            if let Self::Unopened(client) = self {
                *self = client
                    .bft_blocks(number.0)
                    .await?
                    .map_or(Self::NotNeeded, Self::Open);
            }
            match self {
                Self::Open(blocks) => Ok(blocks
                    .next()
                    .await?
                    .is_some_and(|proven| proven.hash() == block.hash())),
                Self::Unopened(_) | Self::NotNeeded => Ok::<_, sdk::Error>(true),
            }
        };
        if Wait::default()
            .until(format_args!("verification of block {number}"), next)
            .await??
        {
            return Ok(());
        }
        Err(Failure::new(format!(
            "block {number} from this node is not part of the chain signed by a quorum"
        ))
        .hint("the node is faulty; select another one with --orderer"))
    }
}
