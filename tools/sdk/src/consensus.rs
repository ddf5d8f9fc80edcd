//! What clients must know of a channel's consensus. Raft orderers are trusted; of those of a BFT channel some may lie, and none
//! is believed alone.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use configtx::bft;
use protos::wire::common::HeaderType;
use protos::{BlockNumber, SealedBlock};
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::blocks::newest_config;
use crate::channel::{Channel, NodeError, StaleReads};
use crate::deliver::{Position, Seek};

/// Lifetime of the cached config.
const CONFIG_TTL: Duration = Duration::from_secs(10);
/// One more orderer is asked when those before it have not answered for so long.
const HEDGE_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consensus {
    /// One orderer is enough: Raft, or a node alone.
    CrashTolerant,
    /// Envelopes go to all orderers, and blocks have the signatures of a quorum.
    Bft { consenters: usize },
}

/// Cached answers of the orderers.
#[derive(Debug, Default)]
pub(crate) struct ChannelCache {
    consensus: Mutex<Option<CachedConsensus>>,
    genesis: OnceCell<SealedBlock>,
}

#[derive(Clone, Copy, Debug)]
struct CachedConsensus {
    since: Instant,
    reported: ConsensusConfig,
}

/// Consensus settings in an orderer's newest config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ConsensusConfig {
    /// Number of the config block.
    config: BlockNumber,
    consensus: Consensus,
    batch_timeout: Duration,
}

/// Two are the same if their hashes are: orderers may have other metadata.
#[derive(Clone, Debug)]
struct Genesis(SealedBlock);

impl PartialEq for Genesis {
    fn eq(&self, other: &Self) -> bool {
        self.0.hash() == other.0.hash()
    }
}

impl Channel {
    fn known_consensus(&self) -> Option<CachedConsensus> {
        let known = self.learned.consensus.lock();
        *known.unwrap_or_else(PoisonError::into_inner)
    }

    /// The consensus by the newest config. None if no orderer tells, or too few do.
    pub(crate) async fn consensus(self: &Arc<Self>) -> Option<Consensus> {
        let known = self.known_consensus();
        if let Some(known) = known.filter(|known| known.since.elapsed() < CONFIG_TTL) {
            return Some(known.reported.consensus);
        }
        let ask = |node| {
            let channel = Arc::clone(self);
            async move { channel.consensus_at(node, known).await.ok() }
        };
        // Configs verified from a genesis block cannot be forged: one answer is enough.
        let faulty = self.genesis.as_ref().map_or(self.faulty_max(), |_| 0);
        let Some((node, reported)) = self.agreed(faulty, ask).await else {
            return known.map(|known| known.reported.consensus);
        };
        self.preferred.store(node, Ordering::Relaxed);
        let learned = CachedConsensus {
            since: Instant::now(),
            reported,
        };
        *self
            .learned
            .consensus
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(learned);
        Some(reported.consensus)
    }

    /// Batch timeout of the newest known config.
    pub(crate) fn batch_timeout(&self) -> Duration {
        let known = self.known_consensus();
        known.map_or(Duration::ZERO, |known| known.reported.batch_timeout)
    }

    /// The type for data that is no transaction of Fabric. At such a transaction the peers of a channel end their event streams, and BFT
    /// orders nothing else.
    pub(crate) fn data_type(&self) -> HeaderType {
        match self.known_consensus().map(|known| known.reported.consensus) {
            Some(Consensus::CrashTolerant) => HeaderType::Message,
            Some(Consensus::Bft { .. }) | None => HeaderType::EndorserTransaction,
        }
    }

    /// The consensus by an orderer's newest config block.
    async fn consensus_at(
        &self,
        node: usize,
        known: Option<CachedConsensus>,
    ) -> Result<ConsensusConfig, NodeError> {
        let connection = self.connect(node).await?;
        let known = known.map(|known| known.reported);
        let (number, config) = newest_config(self, &connection, known.map(|known| known.config)).await?;
        if let (None, Some(known)) = (&config, known.filter(|known| known.config == number)) {
            return Ok(known);
        }
        let orderer = config.as_ref().map(|config| config.orderer());
        let consensus = match orderer.filter(|orderer| orderer.is_bft()) {
            Some(orderer) => Consensus::Bft {
                consenters: orderer.consenters.len(),
            },
            None => Consensus::CrashTolerant,
        };
        Ok(ConsensusConfig {
            config: number,
            consensus,
            batch_timeout: orderer.map_or(Duration::ZERO, |orderer| orderer.batch_timeout),
        })
    }

    /// The block from which others are verified: that of the connection file. Without one, on a BFT channel, the block 0 that
    /// more orderers have than may lie. None: blocks are not verified.
    pub(crate) async fn trusted_genesis(
        self: &Arc<Self>,
        stale_reads: StaleReads,
    ) -> Result<Option<SealedBlock>, NodeError> {
        if self.genesis.is_some() {
            return Ok(self.genesis.clone());
        }
        let too_few = || NodeError::Temporary("too few orderers answer to believe them".to_owned());
        match self.consensus().await {
            Some(Consensus::Bft { .. }) => {}
            None if self.faulty_max() > 0 && stale_reads == StaleReads::Never => return Err(too_few()),
            Some(Consensus::CrashTolerant) | None => return Ok(None),
        }
        let ask = |node| {
            let channel = Arc::clone(self);
            async move { channel.genesis_at(node).await.ok() }
        };
        let agreed = async {
            let agreed = self.agreed(self.faulty_max(), ask).await;
            agreed.map(|(_, Genesis(block))| block).ok_or_else(too_few)
        };
        let genesis = self.learned.genesis.get_or_try_init(|| agreed).await?;
        Ok(Some(genesis.clone()))
    }

    async fn genesis_at(&self, node: usize) -> Result<Genesis, NodeError> {
        let connection = self.connect(node).await?;
        let seek = Seek {
            best_effort: true,
            ..Seek::one(Position::Oldest)
        };
        self.block(&connection, seek).await.map(Genesis)
    }

    /// The greatest height that not only liars can have reported, of those that come first. None if too few orderers answer.
    pub(crate) async fn honest_height(self: &Arc<Self>) -> Option<u64> {
        let mut asked = JoinSet::new();
        for node in 0..self.targets.len() {
            let channel = Arc::clone(self);
            asked.spawn(async move { channel.height(node, false).await });
        }
        let (mut heights, faulty) = (Vec::new(), self.faulty_max());
        while heights.len() < self.targets.len() - faulty {
            if let Ok(Ok(height)) = asked.join_next().await? {
                heights.push(height);
            }
        }
        heights.sort_unstable_by(|a, b| b.cmp(a));
        heights.get(faulty).copied()
    }

    /// Number of faulty orderers tolerated if those of the connection file are a BFT cluster.
    pub(crate) fn faulty_max(&self) -> usize {
        bft::faulty_max(self.targets.len())
    }

    /// Asks the orderers, the preferred one first. Returns the first answer that more than `faulty` of them give, and the last
    /// of these.
    async fn agreed<T, F>(&self, faulty: usize, ask: impl Fn(usize) -> F) -> Option<(usize, T)>
    where
        T: PartialEq + Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let (first, count) = (self.preferred.load(Ordering::Relaxed), self.targets.len());
        first_agreed((0..count).map(|step| (first + step) % count), faulty, ask).await
    }
}

/// Asks one orderer after the other, without waiting for those that are late.
pub(crate) async fn first_agreed<T, F>(
    mut nodes: impl Iterator<Item = usize>,
    faulty: usize,
    ask: impl Fn(usize) -> F,
) -> Option<(usize, T)>
where
    T: PartialEq + Send + 'static,
    F: Future<Output = Option<T>> + Send + 'static,
{
    let (mut asked, mut answers) = (JoinSet::new(), Vec::new());
    loop {
        let next = nodes.next();
        match next {
            Some(node) => {
                let answer = ask(node);
                asked.spawn(async move { (node, answer.await) });
            }
            None if asked.is_empty() => return None,
            None => {}
        }
        let time_max = next.map_or(Duration::MAX, |_| HEDGE_DELAY);
        let Ok(Some(Ok((node, Some(answer))))) = timeout(time_max, asked.join_next()).await else {
            continue;
        };
        if answers.iter().filter(|other| **other == answer).count() >= faulty {
            return Some((node, answer));
        }
        answers.push(answer);
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    /// What is agreed on among orderers that answer this; none: never.
    async fn agreed(faulty: usize, answers: [Option<&'static str>; 4]) -> Option<&'static str> {
        let ask = |node: usize| async move {
            match answers[node] {
                Some("") => None,
                Some(answer) => Some(answer),
                None => pending().await,
            }
        };
        let agreed = timeout(Duration::from_secs(10), first_agreed(0..4, faulty, ask)).await;
        agreed.ok().flatten().map(|(_, answer)| answer)
    }

    #[tokio::test(start_paused = true)]
    async fn an_orderer_that_fails_or_is_late_is_not_waited_for() {
        assert_eq!(agreed(0, [None, Some(""), None, Some("a")]).await, Some("a"));
        assert_eq!(agreed(0, [Some(""); 4]).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn one_that_may_lie_is_not_believed_alone() {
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
