//! Rebuilds the window of a stream from the blocks before its position.

use std::sync::Arc;

use protos::BlockNumber;
use protos::wire::common::Status;

use crate::Error;
use crate::blocks::{Blocks, FirstBlock, Signatures};
use crate::channel::{Channel, StaleReads};
use crate::cursor::CursorPosition;
use crate::follow::BATCH_BYTES_MAX;
use crate::repeats::{Repeats, WINDOW};

/// Bounds the time to rebuild a window of large transactions.
const REREAD_BYTES_MAX: usize = 1 << 30;
/// Blocks per request. Each verifies its config history, and the last may read too many.
const STEP_MIN: u64 = 256;
const STEP_MAX: u64 = 1024;

/// Returns the window before block `end`, from the newest blocks as far as they are not pruned.
pub(crate) async fn window_before(channel: Arc<Channel>, mut end: u64) -> Result<Repeats, Error> {
    let (mut records, mut bytes, mut step, mut step_max) = (Vec::new(), 0, STEP_MIN, STEP_MAX);
    while end > 1 && step_max > 0 && records.len() < WINDOW && bytes < REREAD_BYTES_MAX {
        step = step.min(step_max).min(end - 1);
        match read(&channel, end - step, end, &mut bytes).await {
            Ok(part) => {
                records = [part.records(), &records].concat();
                (end, step) = (end - step, 2 * step);
            }
            Err(Error::Refused { status, .. }) if status == Status::NotFound.as_str_name() => {
                step_max = step / 2;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(Repeats::new(&records))
}

/// Returns the window of the blocks from `first` to below `end`, and adds their size to `bytes`.
async fn read(channel: &Arc<Channel>, first: u64, end: u64, bytes: &mut usize) -> Result<Repeats, Error> {
    let start = FirstBlock::Number(BlockNumber(first));
    let stale_reads = StaleReads::AllowedUntilPruned;
    let mut blocks = Blocks::open(Arc::clone(channel), start, stale_reads, Signatures::OfLastBlock).await?;
    let (mut signers, mut part, mut next) = (blocks.signers(), Repeats::default(), first);
    while next < end
        && let Some(mut batch) = blocks.next_batch(BATCH_BYTES_MAX).await?
    {
        batch.retain(|block| block.number().0 < end);
        next += batch.len() as u64;
        for opened in signers.open(&batch).await? {
            let block = opened.block.clone();
            for (index, entry) in opened.transactions() {
                *bytes += entry.bytes.len();
                if let Some(envelope) = &entry.envelope() {
                    let position = CursorPosition::new(channel.signer.channel(), &block, index);
                    part.is_repeat(envelope, entry.signer.is_some(), &position);
                }
            }
        }
    }
    Ok(part)
}
