//! Presents the ledger up to a gap to the task that fetches the missing blocks.

use std::sync::Arc;

use configtx::Bundle;
use consensus::WriteError;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ledger::{BlockReader, ReadError};
use parking_lot::Mutex;
use protos::block::last_config;
use protos::{BlockNumber, ChannelId, SealedBlock};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use crate::cluster::catchup::verifier::Anchor;
use crate::cluster::catchup::{Appender, Tip};
use crate::cluster::onboarding;
use crate::multichannel::cluster_services::ClusterServices;
use crate::multichannel::error::RepairError;
use crate::multichannel::view::View;

/// Fetches lost blocks from other orderers, and verifies them.
pub(in crate::multichannel) struct GapFetch<'a> {
    pub view: &'a View,
    pub others: Arc<dyn ClusterServices>,
    pub runtime: &'a Handle,
    /// The end of the chain before the first lost block.
    pub after: Tip,
    pub through: BlockNumber,
    pub anchor: Option<Anchor>,
}

impl GapFetch<'_> {
    /// Passes each block to `fill` on the calling thread, and returns when the fetch has ended.
    pub(in crate::multichannel) fn run(
        self,
        mut fill: impl FnMut(&SealedBlock) -> Result<(), RepairError>,
    ) -> Result<(), RepairError> {
        let (blocks, mut received) = mpsc::unbounded_channel();
        let fetching = self.others.fetch_gap(onboarding::Gap {
            appender: Arc::new(GapFiller::new(self.view.reader().clone(), self.after, blocks)?),
            through: self.through,
            anchor: self.anchor,
            config: Arc::clone(self.view.rules().bundle()),
        });
        let (ended, result) = oneshot::channel();
        self.runtime.spawn(async move {
            let fetched = fetching.await;
            // Fails if the node has shut down.
            let _ = ended.send(fetched);
        });
        while let Some((block, written)) = received.blocking_recv() {
            let _ = written.send(fill(&block));
        }
        Ok(result.blocking_recv().map_err(|_| RepairError::NodeStopping)??)
    }
}

/// A verified block for the repair, and the sender for the result of writing it.
type FetchedBlock = (SealedBlock, oneshot::Sender<Result<(), RepairError>>);

/// Passes the blocks that fill a gap to the repair thread.
struct GapFiller {
    reader: BlockReader,
    end: Mutex<End>,
    /// Bounded by the number of blocks that a fetch keeps in flight.
    blocks: mpsc::UnboundedSender<FetchedBlock>,
}

struct End {
    tip: Tip,
    /// The config at the tip and its block number; `None` before block 0.
    config: Option<(BlockNumber, Arc<Bundle>)>,
}

impl GapFiller {
    fn new(
        reader: BlockReader,
        tip: Tip,
        blocks: mpsc::UnboundedSender<FetchedBlock>,
    ) -> Result<Self, RepairError> {
        let config = tip.height.tip().map(|number| config_at(&reader, number));
        let end = End {
            tip,
            config: config.transpose()?,
        };
        Ok(Self {
            reader,
            end: Mutex::new(end),
            blocks,
        })
    }
}

/// Returns the config in effect after block `number`, and the number of its config block.
pub(super) fn config_at(
    reader: &BlockReader,
    mut number: BlockNumber,
) -> Result<(BlockNumber, Arc<Bundle>), RepairError> {
    if number < reader.first() {
        // Pruning keeps all config blocks, so the last kept block refers to the same config block as `number` does.
        number = reader
            .kept()
            .into_iter()
            .rfind(|kept| *kept <= number)
            .unwrap_or(number);
    }
    let config = last_config(&read(reader, number)?.decode()?)?;
    let bundle = Bundle::from_block(&read(reader, config)?.decode()?)?;
    Ok((config, Arc::new(bundle)))
}

pub(super) fn read(reader: &BlockReader, number: BlockNumber) -> Result<SealedBlock, RepairError> {
    reader.get(number)?.ok_or(RepairError::Missing(number))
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
        config.ok_or_else(|| write_error(end.tip.next(), "there is no current config".to_owned()))
    }

    fn block(&self, number: BlockNumber) -> Result<Option<SealedBlock>, ReadError> {
        self.reader.get(number)
    }

    fn append(
        &self,
        block: SealedBlock,
        config: Option<Arc<Bundle>>,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let number = block.number();
        {
            let mut end = self.end.lock();
            end.tip = Tip::from_block(&block);
            end.config = config.map(|config| (number, config)).or(end.config.take());
        }
        let (written, outcome) = oneshot::channel();
        // Fails if the repair has ended, which the outcome reports.
        let _ = self.blocks.send((block, written));
        async move {
            let outcome = outcome.await.unwrap_or(Err(RepairError::Ended));
            outcome.map_err(|error| write_error(number, error.to_string()))
        }
        .boxed()
    }
}

fn write_error(number: BlockNumber, reason: String) -> WriteError {
    WriteError { number, reason }
}
