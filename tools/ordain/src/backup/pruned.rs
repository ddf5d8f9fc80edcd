//! Copies from a node that has pruned the channel.

use client::deliver::{DeliverError, Position, Seek};
use client::verify::ChainVerifier;
use protos::wire::common::Status;
use protos::{BlockNumber, SealedBlock, block};

use super::{Node, check_genesis};
use crate::Failure;

/// A node that serves so many blocks in a row serves all behind them. Of the pruned ones it has only some.
const ROW_BLOCKS: u64 = 64;

fn is_not_found(error: &DeliverError) -> bool {
    matches!(error, DeliverError::Refused { status } if *status == Status::NotFound as i32)
}

impl Node {
    /// All config blocks up to `newest`, each verified under the one before it. No node prunes the blocks that this takes.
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

    /// The failure for `error`, which the request for block `wanted` has met. Names the first block that the node serves.
    pub(super) async fn explain(
        &self,
        error: DeliverError,
        wanted: BlockNumber,
        newest: BlockNumber,
    ) -> Failure {
        if !is_not_found(&error) {
            return error.into();
        }
        let (mut missing, mut first) = (wanted.0, newest.0);
        while missing + 1 < first {
            let middle = missing + (first - missing) / 2;
            match self.serves(middle, newest.0.min(middle + ROW_BLOCKS)).await {
                Ok(()) => first = middle,
                Err(error) if is_not_found(&error) => missing = middle,
                Err(error) => return error.into(),
            }
        }
        let what = format!(
            "{} has pruned block {wanted} and cannot read it from an archive; it serves the blocks from {first} on",
            self.name
        );
        Failure::new(what).hint(format!(
            "name a node that has them with --orderer beside -c, or begin a copy under another name with --from {first}"
        ))
    }

    async fn serves(&self, first: u64, last: u64) -> Result<(), DeliverError> {
        let [first, last] = [first, last].map(|number| Position::Number(BlockNumber(number)));
        let mut stream = self.stream(Seek {
            headers_only: true,
            ..Seek::range(first, last)
        });
        while stream.next().await?.is_some() {}
        Ok(())
    }
}

/// Never above its own number, whatever the block says: so a walk back ends.
fn last_config(sealed: &SealedBlock) -> Result<BlockNumber, Failure> {
    let named = block::last_config(&sealed.decode().map_err(Failure::new)?);
    Ok(named.map_err(Failure::new)?.min(sealed.number()))
}

/// Only its hash is needed, and it may be large.
fn without_data(sealed: &SealedBlock) -> Result<SealedBlock, Failure> {
    let mut block = sealed.decode().map_err(Failure::new)?;
    block.data = None;
    let bytes = SealedBlock::seal(&block).map_err(Failure::new)?.bytes().clone();
    // Read anew, since the header still shares the memory of the whole block.
    SealedBlock::from_bytes(bytes).map_err(Failure::new)
}
