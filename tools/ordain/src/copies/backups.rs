//! Verifies the backups that the operator names as copies.

use std::ops::Range;
use std::path::{Path, PathBuf};

use client::backup::BlockCopy;
use protos::{BlockNumber, SealedBlock};
use sdk::participation::BlockChoice;

use super::{Cause, Loss, search};
use crate::Failure;
use crate::connect::await_response;

/// Returns the first block of `loss` that is in none of the files, and the reason for each file that does not count.
pub(super) async fn first_missing(paths: &[PathBuf], loss: &Loss<'_>) -> (u64, Vec<String>) {
    let (mut saved, mut faults) = (Vec::new(), Vec::new());
    for path in paths {
        match verified_blocks(path, loss).await {
            Ok(blocks) => saved.push((blocks, path.display())),
            Err(failure) => faults.push(format!("{} does not count: {failure}", path.display())),
        }
    }
    saved.sort_by_key(|(blocks, _)| blocks.start);
    let mut first = loss.blocks.start;
    for (blocks, path) in saved {
        if blocks.contains(&first) {
            first = blocks.end;
        }
        faults.push(format!(
            "{path} has only blocks {} to {}",
            blocks.start,
            blocks.end - 1
        ));
    }
    (first, faults)
}

async fn verified_blocks(path: &Path, loss: &Loss<'_>) -> Result<Range<u64>, Failure> {
    let first = BlockCopy::first_block(path)?;
    let config = fetch(loss, first.last_config()?).await?;
    let copy = BlockCopy::verify(path, first.number(), vec![config])?;
    let end = copy.next().0;
    // The hash of a block covers all earlier blocks.
    let common = BlockNumber(end.min(loss.blocks.end).saturating_sub(1));
    if common >= first.number() && copy.hash_of(common)? != Some(*fetch(loss, common).await?.hash()) {
        return Err(Failure::new(format!(
            "its block {common} differs from that of channel {}",
            loss.channel
        )));
    }
    Ok(first.number().0..end)
}

/// Asks the admin listener first. Fabric 2.5 serves no blocks there.
async fn fetch(loss: &Loss<'_>, number: BlockNumber) -> Result<SealedBlock, Failure> {
    let config = match loss.cause {
        Cause::Removal(node, _) | Cause::Pruning(node, _) | Cause::SolePruning(node) => {
            let request = node.block(loss.channel, BlockChoice::Number(number.0));
            if let Ok(block) = await_response(node, request).await {
                return Ok(block);
            }
            None
        }
        Cause::Retirement(transition) => Some(transition.before),
    };
    let block = match loss.file {
        Some(file) => search::fetch(file, loss.channel, config, number).await,
        None => None,
    };
    block.ok_or_else(|| {
        Failure::new(format!(
            "no reachable node serves block {number} to compare it with"
        ))
    })
}
