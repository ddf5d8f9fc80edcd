//! Tries the other nodes when the blocks of one node fail verification.

use std::time::Duration;

use protos::{BlockNumber, SealedBlock};
use sdk::blocks::BlockSource;
use sdk::deliver::{Position, Seek};

use crate::Failure;

/// How long a node may take to send its copy of a block.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs `attempt` for each node, starting with the preferred one, and prefers the first node for which it succeeds.
/// Returns the first failure if there is no such node.
pub(crate) async fn on_any_node<T>(
    nodes: &BlockSource,
    mut attempt: impl AsyncFnMut(usize) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let first = nodes.preferred();
    let failure = match attempt(first).await {
        Ok(result) => return Ok(result),
        Err(failure) => failure,
    };
    for node in nodes.nodes_from(first).skip(1) {
        nodes.prefer(node);
        if let Ok(result) = attempt(node).await {
            return Ok(result);
        }
    }
    Err(failure)
}

/// Returns the first copy of block `number` that passes `verify`, after one copy has failed with `failure`.
pub(crate) async fn valid_copy(
    nodes: &BlockSource,
    number: BlockNumber,
    failure: Failure,
    mut verify: impl FnMut(&SealedBlock) -> Result<(), Failure>,
) -> Result<SealedBlock, Failure> {
    let seek = Seek {
        best_effort: true,
        ..Seek::one(Position::Number(number))
    };
    let fetch = async |node| {
        let block = nodes.reader(node).await?.one(seek, BLOCK_TIMEOUT).await?;
        verify(&block).map(|()| block)
    };
    let Ok(block) = on_any_node(nodes, fetch).await else {
        return Err(failure);
    };
    let from = nodes.address(nodes.preferred());
    cli::note!("a node sent an invalid block {number}; using the copy from {from}: {failure}");
    Ok(block)
}
