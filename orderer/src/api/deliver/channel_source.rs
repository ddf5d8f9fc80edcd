//! Gives Deliver read access to the Manager's channels.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use identity::SigningIdentity;
use ledger::ReadError;
use protos::wire::common::Status as WireStatus;
use protos::{BlockNumber, Height, SealedBlock};
use tokio::sync::watch;

use super::source::{Channels, Source};
use crate::multichannel::error::RepairError;
use crate::multichannel::view::View;
use crate::multichannel::{ChannelRole, Manager};
use crate::processor::Rules;

/// A read ends after this many bytes.
const BATCH_BYTES_MAX: usize = 1 << 20;

impl Channels for Manager {
    fn find(&self, channel: &str) -> Result<Arc<dyn Source>, WireStatus> {
        let channel = self.get(channel).ok_or(WireStatus::NotFound)?;
        // Without a config, no client can be authorised.
        let view = channel.view().ok_or(WireStatus::ServiceUnavailable)?;
        let errored = match &*channel.role() {
            ChannelRole::Chain { chain, .. } => chain.errored(),
            ChannelRole::Follower { reason, .. }
                if !ChannelRole::follower_serves_blocks(reason.as_deref()) =>
            {
                return Err(if self.node().system.exists() {
                    WireStatus::ServiceUnavailable
                } else {
                    WireStatus::NotFound
                });
            }
            // A consenter that cannot order still has valid blocks, but will fall behind.
            ChannelRole::Follower { .. } | ChannelRole::None => watch::channel(true).1,
        };
        Ok(Arc::new(ChannelSource {
            view: Arc::clone(view),
            errored,
            _reader: view.count_reader(),
        }))
    }

    fn identity(&self) -> Option<Arc<SigningIdentity>> {
        Some(Arc::clone(&self.node().identity))
    }
}

/// One channel, with or without a chain.
struct ChannelSource {
    view: Arc<View>,
    errored: watch::Receiver<bool>,
    _reader: Arc<()>,
}

impl Source for ChannelSource {
    fn rules(&self) -> Arc<Rules> {
        self.view.rules()
    }

    fn rule_changes(&self) -> watch::Receiver<()> {
        self.view.rule_changes()
    }

    fn heights(&self) -> watch::Receiver<Height> {
        self.view.heights()
    }

    fn errored(&self) -> watch::Receiver<bool> {
        self.errored.clone()
    }

    fn recent(&self, first: BlockNumber, end: BlockNumber) -> Vec<SealedBlock> {
        let reader = self.view.reader();
        let end = self.view.retention().served_until(first, end);
        let numbers = (first.0..end.0).map(BlockNumber);
        let recent = numbers.map_while(|number| reader.recent(number)).map(Ok);
        gather(recent, end).unwrap_or_default()
    }

    fn read(
        &self,
        first: BlockNumber,
        end: BlockNumber,
    ) -> BoxFuture<'static, Result<Vec<SealedBlock>, ReadError>> {
        let reader = self.view.reader().clone();
        let end = self.view.retention().served_until(first, end);
        if end <= first {
            let (block, first) = (first, reader.first());
            return async move { Err(ReadError::Pruned { block, first }) }.boxed();
        }
        let reading = tokio::task::spawn_blocking(move || gather(reader.iter(first), end));
        // If the read panics, return no blocks. The stream reports the empty result as an error.
        async move { reading.await.unwrap_or_else(|_| Ok(Vec::new())) }.boxed()
    }

    fn archived(&self, first: BlockNumber, end: BlockNumber) -> BoxFuture<'static, Vec<SealedBlock>> {
        let count = usize::try_from(end.0.saturating_sub(first.0)).unwrap_or(usize::MAX);
        let serving = Arc::clone(self.view.retention()).serve(first, count);
        async move { gather(serving.await.into_iter().map(Ok), end).unwrap_or_default() }.boxed()
    }

    fn repaired(&self, number: BlockNumber) -> BoxFuture<'static, Result<(), Arc<RepairError>>> {
        let damaged_blocks = Arc::clone(self.view.damaged_blocks());
        async move { damaged_blocks.until_repaired(number).await }.boxed()
    }
}

/// Collects leading blocks up to the limits of one read.
fn gather(
    found: impl Iterator<Item = Result<SealedBlock, ReadError>>,
    end: BlockNumber,
) -> Result<Vec<SealedBlock>, ReadError> {
    let mut blocks = Vec::new();
    let mut bytes = 0;
    for block in found {
        let block = match block {
            Ok(block) => block,
            // Blocks before a corrupt block are still valid.
            Err(_) if !blocks.is_empty() => break,
            Err(error) => return Err(error),
        };
        bytes += block.bytes().len();
        let is_last = block.number().next() >= end;
        blocks.push(block);
        if is_last || bytes >= BATCH_BYTES_MAX {
            break;
        }
    }
    Ok(blocks)
}
