//! Keeps forged blocks out of the copy of a BFT channel. Blocks before a migration, and a sole consenter's blocks, carry
//! a single signature, which can be produced again later.

use protos::{BlockNumber, SealedBlock};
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
    /// Closes the stream, because the caller skips a block.
    pub(super) fn skip(&mut self, client: &Client) {
        if let Self::Open(_) = self {
            *self = Self::Unopened(client.clone());
        }
    }

    /// Returns block `number`, or `None` if the channel does not use BFT. Blocks are consecutive, except after a skip.
    pub(super) async fn get(&mut self, number: BlockNumber) -> Result<Option<SealedBlock>, Failure> {
        let next = async {
            if let Self::Unopened(client) = self {
                *self = client
                    .bft_blocks(number.0)
                    .await?
                    .map_or(Self::NotNeeded, Self::Open);
            }
            match self {
                Self::Open(blocks) => blocks.next().await,
                Self::Unopened(_) | Self::NotNeeded => Ok(None),
            }
        };
        let what = format!("verification of block {number}");
        Ok(Wait::default().until(what, next).await??)
    }
}

/// Checks that `block` has the header of the `proven` block, if there is one.
pub(super) fn check_proven(proven: Option<&SealedBlock>, block: &SealedBlock) -> Result<(), Failure> {
    if proven.is_none_or(|proven| proven.hash() == block.hash()) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "block {} from this node is not part of the chain signed by a quorum",
        block.number()
    ))
    .hint("the node is faulty; select another one with --orderer"))
}
