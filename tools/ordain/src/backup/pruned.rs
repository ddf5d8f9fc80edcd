//! Copies from a node that has pruned the channel.

use protos::{BlockNumber, SealedBlock};
use sdk::blocks::{ReadError, ReadErrors};
use sdk::deliver::Position;
use sdk::verify::ChainVerifier;

use super::{Nodes, check_genesis};
use crate::Failure;
use crate::connect::unreachable;

impl Nodes {
    /// Returns all config blocks up to `newest`, each verified against its predecessor. Nodes never prune the blocks
    /// needed for this.
    pub(super) async fn configs(
        &self,
        newest: &SealedBlock,
        genesis: Option<&SealedBlock>,
    ) -> Result<Vec<SealedBlock>, Failure> {
        let fetch = |number| self.one(Position::Number(number));
        let mut configs = vec![fetch(last_config(newest)?).await?];
        let mut befores = Vec::new();
        while let Some(before) = configs.last().and_then(|config| config.number().0.checked_sub(1)) {
            let before = fetch(BlockNumber(before)).await?;
            configs.push(fetch(last_config(&before)?).await?);
            befores.push(without_data(&before)?);
        }
        configs.reverse();
        check_genesis(genesis, &configs[0])?;
        for (pair, before) in configs.windows(2).zip(befores.iter().rev()) {
            let checked = ChainVerifier::after(before, &pair[0]).and_then(|mut chain| chain.check(&pair[1]));
            checked.map_err(Failure::new)?;
        }
        Ok(configs)
    }

    /// Builds the error for a block that no node delivers. If the block is pruned, the error names the first available
    /// block.
    pub(super) async fn explain(&self, errors: ReadErrors, position: Position) -> Failure {
        let (Some((node, _)), Position::Number(wanted)) =
            (errors.first().filter(|(_, error)| error.is_not_found()), position)
        else {
            return unreachable(errors.into_iter().map(|(_, error)| error).collect());
        };
        let first = match self.first_served(*node, wanted.0).await {
            Ok(first) => first,
            Err(error) => return error.into(),
        };
        let what = format!(
            "{} has pruned block {wanted} and cannot read it from an archive; its first available block is {first}",
            self.source.address(*node)
        );
        Failure::new(what).hint(format!(
            "select a node that has the blocks with -c and --orderer, or start a new backup in a different \
             file with --from {first}"
        ))
    }

    /// Returns the first block after `missing` from which `node` serves all blocks.
    async fn first_served(&self, node: usize, missing: u64) -> Result<u64, ReadError> {
        let reader = self.source.reader(node).await?;
        Ok(transaction_index::first_served(&reader, missing.saturating_add(1)).await?)
    }
}

/// Returns the last config index, capped at the block's own number so that a backward walk terminates.
fn last_config(sealed: &SealedBlock) -> Result<BlockNumber, Failure> {
    Ok(sealed.last_config()?.min(sealed.number()))
}

/// Drops the block's data, which may be large; only the hash is needed.
fn without_data(sealed: &SealedBlock) -> Result<SealedBlock, Failure> {
    let mut block = sealed.decode().map_err(Failure::new)?;
    block.data = None;
    let bytes = SealedBlock::seal(&block).map_err(Failure::new)?.bytes().clone();
    // Parse again, because the header still shares the buffer of the whole block.
    SealedBlock::from_bytes(bytes).map_err(Failure::new)
}
