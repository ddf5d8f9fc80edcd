//! The ledger up to a gap, as the fetch of the missing blocks sees it.

use std::sync::Arc;

use configtx::Bundle;
use consensus::WriteError;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ledger::BlockReader;
use parking_lot::Mutex;
use protos::block::last_config;
use protos::{BlockNumber, ChannelId, SealedBlock};
use tokio::sync::{mpsc, oneshot};

use crate::cluster::catchup::{Appender, Tip};

/// A verified block for the repair, and where its outcome goes.
type FetchedBlock = (SealedBlock, oneshot::Sender<Result<(), String>>);

/// Hands the blocks of a gap to the thread that repairs.
pub(super) struct GapFiller {
    reader: BlockReader,
    end: Mutex<End>,
    /// Bounded by the blocks that a fetch keeps open.
    blocks: mpsc::UnboundedSender<FetchedBlock>,
}

struct End {
    tip: Tip,
    /// The config in force there, and its block; none before block 0.
    config: Option<(BlockNumber, Arc<Bundle>)>,
}

impl GapFiller {
    /// Begins with block `first`.
    pub(super) fn new(
        reader: BlockReader,
        first: BlockNumber,
        blocks: mpsc::UnboundedSender<FetchedBlock>,
    ) -> Result<Self, String> {
        let end = match first.0.checked_sub(1) {
            None => End {
                tip: Tip::EMPTY,
                config: None,
            },
            Some(before) => End::at(&reader, BlockNumber(before))?,
        };
        Ok(Self {
            reader,
            end: Mutex::new(end),
            blocks,
        })
    }
}

impl End {
    fn at(reader: &BlockReader, number: BlockNumber) -> Result<Self, String> {
        let newest = read(reader, number)?;
        let decoded = newest.decode().map_err(|error| error.to_string())?;
        let config = last_config(&decoded).map_err(|error| error.to_string())?;
        let block = read(reader, config)?
            .decode()
            .map_err(|error| error.to_string())?;
        let bundle = Bundle::from_block(&block).map_err(|error| error.to_string())?;
        Ok(Self {
            tip: Tip::of(&newest),
            config: Some((config, Arc::new(bundle))),
        })
    }
}

fn read(reader: &BlockReader, number: BlockNumber) -> Result<SealedBlock, String> {
    let found = reader.get(number).map_err(|error| error.to_string())?;
    found.ok_or_else(|| format!("block {number} is not in the ledger"))
}

impl Appender for GapFiller {
    fn channel(&self) -> &ChannelId {
        self.reader.channel()
    }

    fn tip(&self) -> Tip {
        self.end.lock().tip
    }

    fn bundle(&self) -> Option<Arc<Bundle>> {
        let end = self.end.lock();
        end.config.as_ref().map(|(_, bundle)| Arc::clone(bundle))
    }

    fn config_block(&self) -> Result<BlockNumber, WriteError> {
        let end = self.end.lock();
        let config = end.config.as_ref().map(|(number, _)| *number);
        config.ok_or_else(|| write_error(end.tip.next(), "no config is in force".to_owned()))
    }

    fn block(&self, number: BlockNumber) -> Result<Option<SealedBlock>, String> {
        self.reader.get(number).map_err(|error| error.to_string())
    }

    fn append(
        &self,
        block: SealedBlock,
        config: Option<Arc<Bundle>>,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let number = block.number();
        {
            let mut end = self.end.lock();
            end.tip = Tip::of(&block);
            end.config = config.map(|config| (number, config)).or(end.config.take());
        }
        let (written, outcome) = oneshot::channel();
        // Fails if the repair has ended, which the outcome tells.
        let _ = self.blocks.send((block, written));
        async move {
            let outcome = outcome
                .await
                .unwrap_or_else(|_| Err("the repair has ended".to_owned()));
            outcome.map_err(|reason| write_error(number, reason))
        }
        .boxed()
    }
}

fn write_error(number: BlockNumber, reason: String) -> WriteError {
    WriteError { number, reason }
}
