//! The channels, as deliver streams read them.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use ledger::ReadError;
use protos::wire::common::Status as WireStatus;
use protos::{BlockNumber, Height, SealedBlock};
use tokio::sync::watch;

use crate::multichannel::error::RepairError;
use crate::processor::Rules;

/// The channels that can be read.
pub trait Channels: Send + Sync {
    /// Finds a channel by its name, or says with which status the request ends.
    fn find(&self, channel: &str) -> Result<Arc<dyn Source>, WireStatus>;
}

/// One channel that can be read.
pub trait Source: Send + Sync {
    fn rules(&self) -> Arc<Rules>;

    /// The durable height, as it grows.
    fn heights(&self) -> watch::Receiver<Height>;

    /// True while fresh blocks cannot be promised.
    fn errored(&self) -> watch::Receiver<bool>;

    /// Blocks from `first` on that are in memory, all before `end`. Streams that follow the tip need no read.
    fn recent(&self, _first: BlockNumber, _end: BlockNumber) -> Vec<SealedBlock> {
        Vec::new()
    }

    /// Reads blocks from `first` on, at least one and all before `end`, without blocking the calling thread.
    fn read(
        &self,
        first: BlockNumber,
        end: BlockNumber,
    ) -> BoxFuture<'static, Result<Vec<SealedBlock>, ReadError>>;

    /// Blocks from `first` on, which is pruned, all before `end`; none if no archive has it.
    fn archived(&self, _first: BlockNumber, _end: BlockNumber) -> BoxFuture<'static, Vec<SealedBlock>> {
        async { Vec::new() }.boxed()
    }

    /// Waits until block `number`, which cannot be read, was replaced by that of another orderer.
    fn repaired(&self, _number: BlockNumber) -> BoxFuture<'static, Result<(), Arc<RepairError>>> {
        async { Err(RepairError::NoOthers.into()) }.boxed()
    }
}
