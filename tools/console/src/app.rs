//! The state of one channel, shared by all requests.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use client::status::{ClusterStatus, NodeAccess, cluster_status};
use configtx::Bundle;
use parking_lot::{Mutex, RwLock};
use protos::SealedBlock;
use sdk::deliver::DeliverService;
use tokio::sync::watch;
use tokio::time::timeout;
use transaction_index::TransactionIndex;

use crate::credentials::{Listeners, LoadListeners};
use crate::live::{LiveState, Rate};
use crate::refusal::Refusal;
use crate::source::{Source, SourceError};
use crate::view::cluster::Findings;

/// Maximum number of cached configs. A page of old blocks needs one or two.
const CONFIGS_MAX: usize = 8;
/// Timeout for requests that arrive before any node has responded.
const FIRST_BLOCK_TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Debug)]
pub(crate) struct App {
    pub(crate) source: Source,
    pub(crate) listeners: RwLock<Listeners>,
    pub(crate) load_listeners: LoadListeners,
    pub(crate) live: watch::Sender<LiveState>,
    pub(crate) rate: Mutex<Rate>,
    /// `None` until a node has responded.
    pub(crate) index: RwLock<Option<Arc<TransactionIndex>>>,
    /// Configs cached by block number, with the most recently used last.
    configs: Mutex<VecDeque<(u64, Arc<Bundle>)>>,
    /// Cached findings about the config.
    pub(crate) findings: tokio::sync::Mutex<Option<Findings>>,
}

/// A config and its block number.
pub(crate) type ConfigAt = (u64, Arc<Bundle>);

impl App {
    pub(crate) fn new(source: Source, load_listeners: LoadListeners) -> Self {
        let load_listeners: LoadListeners = match source.service {
            DeliverService::Orderer => load_listeners,
            DeliverService::Peer => |_| Some(Listeners::default()),
        };
        Self {
            listeners: RwLock::new(load_listeners(&source.file).unwrap_or_default()),
            load_listeners,
            source,
            live: watch::Sender::new(LiveState::default()),
            rate: Mutex::default(),
            index: RwLock::new(None),
            configs: Mutex::default(),
            findings: tokio::sync::Mutex::new(None),
        }
    }

    /// Reads the certificates and keys again. Returns `None` if one of them is unusable.
    pub(crate) async fn reload(&self) -> Option<()> {
        self.source.reload().ok()?;
        *self.listeners.write() = (self.load_listeners)(&self.source.file)?;
        *self.findings.lock().await = None;
        Some(())
    }

    pub(crate) fn nodes(&self) -> Vec<NodeAccess> {
        self.listeners.read().nodes.clone()
    }

    /// Queries the nodes that have an operations or admin listener.
    pub(crate) async fn cluster_status(&self) -> ClusterStatus {
        let mut nodes = self.nodes();
        nodes.retain(NodeAccess::has_listener);
        cluster_status(&nodes).await
    }

    /// Returns the state of the newest block, waiting until a node has responded.
    pub(crate) async fn live(&self) -> Result<LiveState, Refusal> {
        let mut live = self.live.subscribe();
        let is_known = |live: &LiveState| live.height > 0 || live.error.is_some();
        // A timeout is not an error yet: the nodes are asked again below.
        let _ = timeout(FIRST_BLOCK_TIMEOUT, live.wait_for(is_known)).await;
        let mut live = live.borrow().clone();
        if live.height == 0 {
            live.height = self.source.choose(true).await?.height;
        }
        Ok(live)
    }

    /// Returns a block that a user has named.
    pub(crate) async fn block(&self, number: u64) -> Result<SealedBlock, Refusal> {
        let block = self.source.block(number).await;
        block.map_err(|error| match (&error, self.live.borrow().height) {
            (SourceError::Missing { .. }, height @ 1..) if number >= height => {
                Refusal::future_block(number, height)
            }
            _ => error.into(),
        })
    }

    /// Returns the active config after `block`.
    pub(crate) async fn config_after(&self, sealed: &SealedBlock) -> Result<ConfigAt, Refusal> {
        // A genesis block need not reference itself as the last config.
        let named = match sealed.number().0 {
            0 => 0,
            _ => sealed.last_config().map_err(Refusal::unreadable)?.0,
        };
        if named > sealed.number().0 {
            let number = sealed.number();
            return Err(Refusal::unreadable(format!(
                "block {number} references a later block as its config"
            )));
        }
        self.config_in(named).await
    }

    /// Returns the previous block and the config that was active before block `number`. Returns `None` for block 0.
    pub(crate) async fn config_before(
        &self,
        number: u64,
    ) -> Result<Option<(SealedBlock, ConfigAt)>, Refusal> {
        let Some(previous) = number.checked_sub(1) else {
            return Ok(None);
        };
        let previous = self.source.head(previous).await?;
        let config = self.config_after(&previous).await?;
        Ok(Some((previous, config)))
    }

    /// Returns the config that validates the signers of a block's envelopes, if it is available.
    pub(crate) async fn signing_config(&self, sealed: &SealedBlock) -> Option<Arc<Bundle>> {
        let number = sealed.number();
        let named = sealed.last_config().ok()?;
        let (_, config) = if named < number {
            self.config_in(named.0).await.ok()?
        } else {
            self.config_before(number.0).await.ok()??.1
        };
        Some(config)
    }

    pub(crate) async fn newest_config(&self) -> Result<ConfigAt, Refusal> {
        let newest = self.live().await?.height.saturating_sub(1);
        let newest = self.source.head(newest).await?;
        self.config_after(&newest).await
    }

    /// Returns the config contained in block `number`.
    pub(crate) async fn config_in(&self, number: u64) -> Result<ConfigAt, Refusal> {
        let known = |configs: &VecDeque<ConfigAt>| configs.iter().find(|(at, _)| *at == number).cloned();
        if let Some(found) = known(&self.configs.lock()) {
            return Ok(found);
        }
        let block = self.source.block(number).await?;
        let bundle = Bundle::from_block(&block.decode().map_err(Refusal::unreadable)?);
        let bundle = bundle
            .map_err(|error| Refusal::unreadable(format!("invalid config in block {number}: {error}")))?;
        let found = (number, Arc::new(bundle));
        let mut configs = self.configs.lock();
        configs.push_back(found.clone());
        if configs.len() > CONFIGS_MAX {
            configs.pop_front();
        }
        Ok(found)
    }

    /// Discards everything that was derived from the chain.
    pub(crate) fn reset(&self) {
        self.source.reset();
        self.configs.lock().clear();
        *self.index.write() = None;
        self.live.send_modify(|live| {
            *live = LiveState {
                resets: live.resets + 1,
                ..LiveState::default()
            };
        });
    }

    /// The index, once it is open.
    pub(crate) fn index(&self) -> Option<Arc<TransactionIndex>> {
        self.index.read().clone()
    }
}
