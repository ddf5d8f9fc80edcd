//! Fetches the newest blocks of a BFT channel. A member needs them to recognise envelopes that clients send again.

use consensus::requirements::{HISTORY_BYTES, HistoryWindow};
use protos::{BlockNumber, SealedBlock};

use super::history::{BYTES_MAX, decode, too_large};
use crate::cluster::catchup::link::{Link, next, with_timeout};
use crate::cluster::catchup::plan::SourceError;
use crate::cluster::onboarding::error::ProofError;

/// Maximum number of blocks per request.
const RANGE_BLOCKS_MAX: u64 = 1024;
/// A range that exceeds this size is halved and requested again, since older blocks may be far larger than newer ones.
const RANGE_BYTES_MAX: usize = 2 * HISTORY_BYTES;

pub(super) struct NewestBlocks {
    /// Consecutive unverified blocks in descending order, starting with the block before the tip.
    pub(super) blocks: Vec<SealedBlock>,
    /// False if the orderer is missing some of the required blocks.
    pub(super) is_complete: bool,
}

/// Fetches blocks backwards from `tip`, up to and including the first block outside the history window. Block 0 is
/// never fetched.
pub(super) async fn fetch(link: &Link, tip: &SealedBlock) -> Result<NewestBlocks, ProofError> {
    let mut window = HistoryWindow::default();
    window.includes(&decode(tip)?);
    let (mut blocks, mut end, mut count) = (Vec::new(), tip.number().0, 1);
    let (mut bytes, mut is_complete) = (0, true);
    'ranges: while end > 1 {
        let first = end.saturating_sub(count).max(1);
        let range = match fetch_range(link, BlockNumber(first), BlockNumber(end - 1)).await {
            Ok(Some(range)) => range,
            Ok(None) | Err(SourceError::NotFound) if count > 1 => {
                count /= 2;
                continue;
            }
            Ok(None) | Err(SourceError::NotFound) => {
                is_complete = false;
                break;
            }
            Err(source) => {
                let last = end - 1;
                return Err(ProofError::Range { first, last, source });
            }
        };
        for block in range.into_iter().rev() {
            // The window counts only envelopes, and a Byzantine orderer can pad the rest of a block.
            bytes += block.bytes().len();
            if bytes > BYTES_MAX {
                return Err(too_large("newest blocks"));
            }
            let is_last = !window.includes(&decode(&block)?);
            blocks.push(block);
            if is_last {
                break 'ranges;
            }
        }
        (end, count) = (first, RANGE_BLOCKS_MAX.min(2 * count));
    }
    Ok(NewestBlocks { blocks, is_complete })
}

/// Fetches a range of blocks. Returns `None` if the range has several blocks and their total size exceeds
/// [`RANGE_BYTES_MAX`].
async fn fetch_range(
    link: &Link,
    first: BlockNumber,
    last: BlockNumber,
) -> Result<Option<Vec<SealedBlock>>, SourceError> {
    let mut stream = with_timeout(link.pull_timeout(), link.open(first, Some(last))).await?;
    let (mut blocks, mut bytes) = (Vec::new(), 0);
    for expected in (first.0..=last.0).map(BlockNumber) {
        let block = with_timeout(link.pull_timeout(), next(&mut stream)).await?;
        let block = block.ok_or(SourceError::NotFound)?;
        if block.number() != expected {
            let got = block.number();
            return Err(SourceError::OutOfOrder { expected, got });
        }
        bytes += block.bytes().len();
        if bytes > RANGE_BYTES_MAX && first < last {
            return Ok(None);
        }
        blocks.push(block);
    }
    Ok(Some(blocks))
}
