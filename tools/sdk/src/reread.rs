//! Reads the blocks before a stream, to search them or to rebuild its window.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use protos::BlockNumber;
use protos::wire::common::Status;

use crate::Error;
use crate::blocks::{Blocks, FirstBlock, OpenedBlock, Signatures};
use crate::channel::{Channel, StaleReads};
use crate::cursor::CursorPosition;
use crate::follow::BATCH_BYTES_MAX;
use crate::repeats::{Keys, Record, Repeats, WINDOW};

/// Bounds the time of a search, and of rebuilding a window of large transactions.
pub(crate) const READ_BYTES_MAX: u64 = 1 << 30;
/// Blocks per request. Each verifies its config history, and the last may read too many.
const STEP_MIN: u64 = 256;
const STEP_MAX: u64 = 1024;

/// Returns the records before block `end`, from the newest blocks as far as they are not pruned.
pub(crate) async fn records_before(channel: Arc<Channel>, mut end: u64) -> Result<Vec<Record>, Error> {
    let (mut records, mut bytes, mut step, mut step_max) = (Vec::new(), 0, STEP_MIN, STEP_MAX);
    while end > 1 && step_max > 0 && records.len() < WINDOW && bytes < READ_BYTES_MAX {
        step = step.min(step_max).min(end - 1);
        let (mut part, mut count) = (Repeats::default(), 0);
        read(&channel, end - step..end, |opened| {
            count += 1;
            bytes += opened
                .entries
                .iter()
                .map(|entry| entry.bytes.len() as u64)
                .sum::<u64>();
            let block = opened.block.clone();
            for (index, keys) in keys(opened) {
                part.add(
                    &keys,
                    &CursorPosition::new(channel.signer.channel(), &block, index),
                );
            }
            ControlFlow::Continue(())
        })
        .await?;
        if count == step {
            records = [part.records(), &records].concat();
            (end, step) = (end - step, 2 * step);
        } else {
            step_max = step / 2;
        }
    }
    Ok(records)
}

/// Returns the index and the keys of each transaction.
pub(crate) fn keys(opened: OpenedBlock) -> impl Iterator<Item = (usize, Keys)> {
    let number = opened.block.number().0;
    opened.transactions().filter_map(move |(index, entry)| {
        Some((
            index,
            Keys::read(&entry.envelope()?, entry.signer.is_some(), number),
        ))
    })
}

/// Passes the verified blocks with these numbers to `visit`. Ends early at a pruned block.
pub(crate) async fn read(
    channel: &Arc<Channel>,
    numbers: Range<u64>,
    visit: impl FnMut(OpenedBlock) -> ControlFlow<()>,
) -> Result<(), Error> {
    match read_unpruned(channel, numbers, visit).await {
        Err(Error::Refused { status, .. }) if status == Status::NotFound.as_str_name() => Ok(()),
        result => result,
    }
}

async fn read_unpruned(
    channel: &Arc<Channel>,
    mut numbers: Range<u64>,
    mut visit: impl FnMut(OpenedBlock) -> ControlFlow<()>,
) -> Result<(), Error> {
    let start = FirstBlock::Number(BlockNumber(numbers.start));
    let stale_reads = StaleReads::AllowedUntilPruned;
    let mut blocks = Blocks::open(Arc::clone(channel), start, stale_reads, Signatures::OfLastBlock).await?;
    let mut signers = blocks.signers();
    while !numbers.is_empty()
        && let Some(mut batch) = blocks.next_batch(BATCH_BYTES_MAX).await?
    {
        batch.retain(|block| block.number().0 < numbers.end);
        numbers.start += batch.len() as u64;
        let opened = signers.open(&batch).await?;
        if opened.into_iter().try_for_each(&mut visit).is_break() {
            break;
        }
    }
    Ok(())
}
