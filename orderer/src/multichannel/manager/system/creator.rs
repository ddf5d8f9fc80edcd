//! Creates the channels that the durable blocks of the system channel define.
//!
//! Each start reads the ledger from block 0, so ordering, catch-up, import and crash recovery take the same path.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use configtx::system::{genesis_block, requested_update, wrapped_config};
use protos::block::{self, Hash};
use protos::envelope::Opened;
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId};
use supervisor::{Task, run_blocking};

use super::request;
use crate::cause::BoxedError;
use crate::multichannel::manager::catch_panic;
use crate::multichannel::manager::join::put_genesis;
use crate::multichannel::{ChainSupport, Health, LOGGER, Manager};

/// The longest delay before a failed pass is repeated, or a rejoined system channel is noticed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Progress {
    /// All earlier blocks have taken effect.
    pub(super) next: BlockNumber,
    /// Why the next block cannot take effect.
    pub(super) failure: Option<String>,
}

/// The request that created a channel.
#[derive(Clone)]
pub(super) struct Creation {
    /// See [`request_hash`].
    pub(super) request: Hash,
    pub(super) genesis: Option<Hash>,
    /// See [`request::is_own`].
    pub(super) is_own: bool,
    /// Set if the new channel was quarantined immediately.
    pub(super) fault: Option<String>,
}

/// Identifies the request behind `config`, regardless of its signatures.
pub(super) fn request_hash(config: &Opened) -> Hash {
    block::data_hash(requested_update(config).as_deref())
}

impl Manager {
    /// Creates the missing channels, and starts the task that creates later ones.
    pub(crate) async fn start_creating(self: &Arc<Self>) {
        if self.node.system.exists() {
            self.create_pending().await;
            Task::scoped("channel creation").spawn(run(Arc::downgrade(self)));
        }
    }

    /// Applies all new blocks of the system channel.
    pub(super) async fn create_pending(self: &Arc<Self>) {
        let _one_at_a_time = self.changing.lock().await;
        let manager = Arc::clone(self);
        let failure = run_blocking(move || manager.apply_blocks()).await.err();
        let failure = failure.map(|error| format!("this node cannot create channels: {error}"));
        self.node.system.progress.send_modify(|progress| {
            if let Some(failure) = failure
                .as_ref()
                .filter(|_| progress.failure.is_none() && !self.is_closed())
            {
                tracing::warn!(target: LOGGER, "{failure}");
            }
            progress.failure = failure;
        });
    }

    fn apply_blocks(&self) -> Result<(), BoxedError> {
        // Until onboarding ends, the blocks are not known to lead to the bootstrap block.
        let system = self.system_channel().filter(|system| !system.is_onboarding());
        let Some(view) = system.as_ref().and_then(|system| system.view()) else {
            return Ok(());
        };
        let progress = &self.node.system.progress;
        while !self.is_closed() {
            let number = progress.borrow().next;
            let block = view.reader().get(number)?;
            self.share_system_config();
            let Some(block) = block else { return Ok(()) };
            if let Some(entry) = block.decode()?.data.unwrap_or_default().data.first() {
                self.apply_entry(entry)?;
            }
            progress.send_modify(|progress| progress.next = number.next());
        }
        Err("the node is stopping".into())
    }

    fn apply_entry(&self, entry: &Bytes) -> Result<(), BoxedError> {
        let Some(config) = wrapped_config(entry) else {
            return Ok(());
        };
        let (Ok(name), Some(genesis)) = (
            ChannelId::parse(&config.channel_header.channel_id),
            genesis_block(entry),
        ) else {
            tracing::warn!(target: LOGGER, "the system channel contains a creation with an invalid channel name");
            return Ok(());
        };
        let creation = Creation {
            request: request_hash(&config),
            genesis: genesis.header.as_ref().map(block::header_hash),
            is_own: request::is_own(&config),
            fault: None,
        };
        let first = self
            .node
            .system
            .created
            .lock()
            .entry(name.clone())
            .or_insert_with(|| creation.clone())
            .genesis;
        if first != creation.genesis || self.get(name.as_str()).is_some() || self.markers.is_removed(&name)? {
            return Ok(());
        }
        self.create(&name, &genesis)
            .map_err(|error| format!("channel {name}: {error}").into())
    }

    /// A crash leaves either the genesis block, or an empty ledger that the next start deletes.
    fn create(&self, name: &ChannelId, genesis: &Block) -> Result<(), BoxedError> {
        let mut store = self.ledgers.open_channel(name)?;
        put_genesis(&mut store, genesis)?;
        let opened = catch_panic(|| ChainSupport::open(name.clone(), store, None, &self.node));
        let channel =
            opened.unwrap_or_else(|panic| ChainSupport::quarantined(name.clone(), &self.node, &panic));
        if let Health::Quarantined(reason) = channel.health()
            && let Some(creation) = self.node.system.created.lock().get_mut(name)
        {
            creation.fault = Some(format!("channel {name} is quarantined on this node: {reason}"));
        }
        self.insert(&channel);
        Ok(())
    }
}

/// Holds the manager only during a pass, because shutdown waits until the manager is dropped.
async fn run(manager: Weak<Manager>) {
    while let Some(manager) = manager.upgrade() {
        let Some(view) = manager.system_channel().map(|system| system.view().cloned()) else {
            return;
        };
        let mut heights = view.map(|view| view.heights());
        if let Some(heights) = &mut heights {
            heights.mark_unchanged();
        }
        manager.create_pending().await;
        drop(manager);
        tokio::select! {
            Some(()) = async { heights?.changed().await.ok() } => {}
            () = tokio::time::sleep(RETRY_INTERVAL) => {}
        }
    }
}
