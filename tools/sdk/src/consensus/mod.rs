//! Discovers a channel's consensus type. Raft orderers are trusted. BFT orderers may be Byzantine, so no single one is
//! trusted.

mod checkpoints;
mod config;
mod confirm;
mod survey;

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use configtx::bft;
use protos::wire::common::HeaderType;
use protos::{BlockNumber, SealedBlock};
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::channel::{Channel, NodeError};
use crate::deliver::{Position, Seek};
use crate::history::Progress;
use crate::verify::keys_for_proof;
use checkpoints::Checkpoints;
pub use checkpoints::SharedHistory;
use config::ChannelConfig;
pub(crate) use config::{Trust, VerifiedConfig};

/// Lifetime of the cached config.
pub(crate) const CONFIG_TTL: Duration = Duration::from_secs(10);
/// Delay before querying an additional orderer when the previous ones have not responded.
const HEDGE_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consensus {
    /// Raft or solo, where a single orderer is sufficient.
    CrashTolerant,
    /// Envelopes go to all orderers, and blocks have the signatures of a quorum.
    Bft { consenters: usize },
}

/// Cached responses from the orderers.
#[derive(Debug, Default)]
pub(crate) struct ChannelCache {
    config: Mutex<Option<CachedConfig>>,
    genesis: OnceCell<SealedBlock>,
    checkpoints: Arc<Checkpoints>,
    progress: Arc<Progress>,
}

#[derive(Clone, Debug)]
struct CachedConfig {
    expires: Instant,
    config: ChannelConfig,
}

/// A genesis block compared by hash only, because its metadata may differ between orderers.
#[derive(Clone, Debug)]
struct Genesis(SealedBlock);

impl PartialEq for Genesis {
    fn eq(&self, other: &Self) -> bool {
        self.0.hash() == other.0.hash()
    }
}

fn too_few() -> NodeError {
    NodeError::Temporary("too few orderers responded to verify the result".to_owned())
}

impl Channel {
    fn cached(&self) -> MutexGuard<'_, Option<CachedConfig>> {
        self.learned.config.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Expires the cached config, so that its next use queries the orderers.
    pub(crate) fn expire_config(&self) {
        if let Some(cached) = &mut *self.cached() {
            cached.expires = Instant::now();
        }
    }

    /// Returns the latest config. A cached BFT config is never replaced by an older config.
    async fn config(self: &Arc<Self>) -> Result<ChannelConfig, NodeError> {
        let known = self.cached().clone();
        if let Some(known) = known.as_ref().filter(|known| Instant::now() < known.expires) {
            return Ok(known.config.clone());
        }
        self.fetch_config(known).await
    }

    /// Queries the orderers, and returns the latest config if it is verified. Other calls use the cache meanwhile.
    pub(crate) async fn refresh_config(self: &Arc<Self>) -> Result<Option<VerifiedConfig>, NodeError> {
        let known = self.cached().clone();
        Ok(self.fetch_config(known).await?.verified)
    }

    /// Returns the latest config block, if the config is verified.
    pub(crate) async fn verified_config(self: &Arc<Self>) -> Result<Option<SealedBlock>, NodeError> {
        Ok(self.config().await?.verified.map(|config| config.block))
    }

    /// Returns the newest known config, if it is verified.
    pub(crate) fn known_config(&self) -> Option<VerifiedConfig> {
        self.cached().as_ref()?.config.verified.clone()
    }

    async fn fetch_config(self: &Arc<Self>, known: Option<CachedConfig>) -> Result<ChannelConfig, NodeError> {
        let surveyed = self.survey(known.as_ref().map(|known| &known.config)).await;
        let mut cached = self.cached();
        let bft = cached.as_ref().map(|cached| cached.config.clone());
        let config = match (surveyed, bft.filter(|known| known.trust.has_signature_quorum())) {
            (Ok(config), Some(known))
                if !config.trust.has_signature_quorum() || config.rank() < known.rank() =>
            {
                known
            }
            (Ok(config), _) => config,
            (Err(error), known) => return known.or_else(|| self.bft_genesis_config()).ok_or(error),
        };
        *cached = Some(CachedConfig {
            expires: Instant::now() + CONFIG_TTL,
            config: config.clone(),
        });
        drop(cached);
        self.learned.checkpoints.choose(&config);
        Ok(config)
    }

    /// Returns the genesis config if it is BFT, which implies that all later configs are BFT too.
    fn bft_genesis_config(&self) -> Option<ChannelConfig> {
        let chain = self.verifier_after(self.known_genesis()?).ok()?;
        let bundle = Arc::clone(chain.bundle().filter(|_| chain.has_signature_quorum())?);
        let trust = Trust::from_root(Some(chain));
        let mut config = ChannelConfig::new(BlockNumber::GENESIS, Some(&bundle), trust);
        // The channel may have grown to the listed orderers, and must then not depend on one of them.
        if keys_for_proof(&bundle) == 1 && self.faulty_max() > 0 {
            let consenters = self.targets.len();
            config.consensus = Consensus::Bft { consenters };
        }
        Some(config)
    }

    /// Returns the consensus type of the latest config, or `None` if too few orderers respond.
    pub(crate) async fn consensus(self: &Arc<Self>) -> Option<Consensus> {
        Some(self.config().await.ok()?.consensus)
    }

    /// Like [`consensus`](Self::consensus), with the reason for a failure.
    pub(crate) async fn try_consensus(self: &Arc<Self>) -> Result<Consensus, NodeError> {
        Ok(self.config().await?.consensus)
    }

    /// Returns the consensus type. Fails if the channel may be BFT but too few orderers respond to confirm it.
    pub(crate) async fn certain_consensus(self: &Arc<Self>) -> Result<Consensus, NodeError> {
        match self.config().await {
            Err(_) if self.faulty_max() == 0 => Ok(Consensus::CrashTolerant),
            config => Ok(config?.consensus),
        }
    }

    /// Returns the trust anchors for block verification. Fails like [`certain_consensus`](Self::certain_consensus).
    pub(crate) async fn trust(self: &Arc<Self>) -> Result<Trust, NodeError> {
        match self.config().await {
            Err(_) if self.faulty_max() == 0 => {
                let root = self.known_genesis().map(|genesis| self.verifier_after(genesis));
                Ok(Trust::from_root(root.transpose()?))
            }
            config => Ok(config?.trust),
        }
    }

    /// Returns the block number of the newest known config.
    pub(crate) fn known_config_block(&self) -> u64 {
        self.cached().as_ref().map_or(0, |known| known.config.number.0)
    }

    /// Returns the batch timeout of the newest known config.
    pub(crate) fn batch_timeout(&self) -> Duration {
        let cached = self.cached();
        cached
            .as_ref()
            .map_or(Duration::ZERO, |known| known.config.batch_timeout)
    }

    /// Returns the header type for data that is not a Fabric transaction. Peers close their event streams on a
    /// malformed endorser transaction, but BFT channels order no other type.
    pub(crate) fn data_type(&self) -> HeaderType {
        match self.cached().as_ref().map(|known| known.config.consensus) {
            Some(Consensus::CrashTolerant) => HeaderType::Message,
            Some(Consensus::Bft { .. }) | None => HeaderType::EndorserTransaction,
        }
    }

    /// Returns the genesis block from the connection file, or else the genesis block that the orderers agreed on.
    pub(crate) fn known_genesis(&self) -> Option<&SealedBlock> {
        self.genesis.as_ref().or(self.learned.genesis.get())
    }

    /// Returns the genesis block that more than f orderers agree on.
    async fn agreed_genesis(self: &Arc<Self>) -> Result<&SealedBlock, NodeError> {
        let ask = |node| {
            let channel = Arc::clone(self);
            async move { channel.genesis_at(node).await.ok() }
        };
        let agreed = || async {
            let agreed = self.agreed(self.faulty_max(), ask).await;
            agreed.map(|(_, Genesis(block))| block).ok_or_else(too_few)
        };
        self.learned.genesis.get_or_try_init(agreed).await
    }

    async fn genesis_at(&self, node: usize) -> Result<Genesis, NodeError> {
        let connection = self.connect(node).await?;
        let seek = Seek {
            best_effort: true,
            ..Seek::one(Position::Oldest)
        };
        let block = self.block(&connection, seek).await?;
        // A matching header hash does not authenticate the block's data and metadata, so verify the block.
        self.verifier_after(&block)?;
        Ok(Genesis(block))
    }

    /// Returns the greatest height that at least one correct orderer has reached, among the first responses. Returns
    /// `None` if too few orderers respond.
    pub(crate) async fn honest_height(self: &Arc<Self>, consenters: usize, trust: &Trust) -> Option<u64> {
        // If too few orderers are listed to outvote the faulty ones, each orderer must prove its height.
        let trust = (self.faulty_max() < bft::faulty_max(consenters)).then_some(trust);
        let mut requests = JoinSet::new();
        for node in 0..self.targets.len() {
            let (channel, trust) = (Arc::clone(self), trust.cloned());
            requests.spawn(async move { channel.height(node, false, trust.as_ref()).await });
        }
        let mut heights = Vec::new();
        let faulty = self.faulty_max();
        while heights.len() < self.targets.len() - faulty {
            if let Ok(Ok(height)) = requests.join_next().await? {
                heights.push(height);
            }
        }
        heights.sort_unstable_by(|a, b| b.cmp(a));
        heights.get(faulty).copied()
    }

    /// Returns the number of faulty orderers tolerated if the listed orderers form a BFT cluster.
    pub(crate) fn faulty_max(&self) -> usize {
        bft::faulty_max(self.targets.len())
    }

    /// Queries the orderers, starting with the preferred one. Returns the first response given by more than `faulty`
    /// orderers, and the last orderer that gave it.
    async fn agreed<T, F>(&self, faulty: usize, ask: impl Fn(usize) -> F) -> Option<(usize, T)>
    where
        T: PartialEq + Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let (first, count) = (self.preferred.load(Ordering::Relaxed), self.targets.len());
        first_agreed((0..count).map(|step| (first + step) % count), faulty, ask).await
    }
}

/// Queries the orderers in turn, without waiting for slow ones.
pub(crate) async fn first_agreed<T, F>(
    mut nodes: impl Iterator<Item = usize>,
    faulty: usize,
    ask: impl Fn(usize) -> F,
) -> Option<(usize, T)>
where
    T: PartialEq + Send + 'static,
    F: Future<Output = Option<T>> + Send + 'static,
{
    let mut requests = JoinSet::new();
    let mut responses = Vec::new();
    loop {
        let next = nodes.next();
        match next {
            Some(node) => {
                let response = ask(node);
                requests.spawn(async move { (node, response.await) });
            }
            None if requests.is_empty() => return None,
            None => {}
        }
        let time_limit = next.map_or(Duration::MAX, |_| HEDGE_DELAY);
        let Ok(Some(Ok((node, Some(response))))) = timeout(time_limit, requests.join_next()).await else {
            continue;
        };
        if responses.iter().filter(|other| **other == response).count() >= faulty {
            return Some((node, response));
        }
        responses.push(response);
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    /// Returns the value that orderers with these responses agree on. `None` represents an orderer that never responds.
    async fn agreed(faulty: usize, responses: [Option<&'static str>; 4]) -> Option<&'static str> {
        let ask = |node: usize| async move {
            match responses[node] {
                Some("") => None,
                Some(response) => Some(response),
                None => pending().await,
            }
        };
        let agreed = timeout(Duration::from_secs(10), first_agreed(0..4, faulty, ask)).await;
        agreed.ok().flatten().map(|(_, response)| response)
    }

    #[tokio::test(start_paused = true)]
    async fn failed_or_slow_orderer_is_not_awaited() {
        assert_eq!(agreed(0, [None, Some(""), None, Some("a")]).await, Some("a"));
        assert_eq!(agreed(0, [Some(""); 4]).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn single_byzantine_response_is_not_trusted() {
        assert_eq!(
            agreed(1, [Some("lie"), None, Some("a"), Some("a")]).await,
            Some("a")
        );
        assert_eq!(
            agreed(1, [Some("lie"), Some(""), Some(""), Some("a")]).await,
            None
        );
    }
}
