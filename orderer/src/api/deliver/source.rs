//! Read access to channels for Deliver streams.

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use identity::SigningIdentity;
use ledger::ReadError;
use protos::wire::common::Status as WireStatus;
use protos::{BlockNumber, Height, SealedBlock};
use tokio::sync::watch;

use crate::multichannel::error::RepairError;
use crate::processor::Rules;

/// The channels that can be read.
pub trait Channels: Send + Sync {
    /// Finds a channel by name. The error is the final status of the request.
    fn find(&self, channel: &str) -> Result<Arc<dyn Source>, WireStatus>;

    /// Returns the identity that signs statements about the channels' entries, if any.
    fn identity(&self) -> Option<Arc<SigningIdentity>> {
        None
    }
}

/// One channel that can be read.
pub trait Source: Send + Sync {
    fn rules(&self) -> Arc<Rules>;

    /// Subscribes to changes of the rules. A closed channel means that none are reported.
    fn rule_changes(&self) -> watch::Receiver<()> {
        watch::channel(()).1
    }

    /// Subscribes to the durable height.
    fn heights(&self) -> watch::Receiver<Height>;

    /// True while the chain cannot guarantee up-to-date blocks.
    fn errored(&self) -> watch::Receiver<bool>;

    /// Returns the cached blocks in `first..end`, so that streams following the tip need no disk read.
    fn recent(&self, _first: BlockNumber, _end: BlockNumber) -> Vec<SealedBlock> {
        Vec::new()
    }

    /// Reads at least one block of `first..end`, starting at `first`, without blocking the calling thread.
    fn read(
        &self,
        first: BlockNumber,
        end: BlockNumber,
    ) -> BoxFuture<'static, Result<Vec<SealedBlock>, ReadError>>;

    /// Reads pruned blocks of `first..end` from an archive. The result is empty if no archive has `first`.
    fn archived(&self, _first: BlockNumber, _end: BlockNumber) -> BoxFuture<'static, Vec<SealedBlock>> {
        async { Vec::new() }.boxed()
    }

    /// Waits until the unreadable block `number` has been replaced with a copy from another orderer.
    fn repaired(&self, _number: BlockNumber) -> BoxFuture<'static, Result<(), Arc<RepairError>>> {
        async { Err(RepairError::NoOthers.into()) }.boxed()
    }
}
