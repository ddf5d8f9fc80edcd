//! Fetches and verifies the few blocks needed to start a ledger at a recent block, called the *tip*.
//!
//! ```text
//! block 0 ─signs─▶ last block under it ◀─link─ config block ─signs─▶ ... ─signs─▶ tip ◀── proof
//! ```
//!
//! The join block must be one of these config blocks. The cost grows with the number of config blocks, not with the
//! length of the chain.
//!
//! | module | contents |
//! |---|---|
//! | `history` | the blocks from one orderer, each verified under the preceding config |
//! | `newest` | the additional blocks that a BFT member needs to detect duplicates |
//! | `proof` | proves that the blocks after gaps belong to the channel |

mod history;
mod newest;
mod proof;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use configtx::Bundle;
use consensus::Requirements;
use futures::stream::{self, FuturesUnordered};
use futures::{Stream, StreamExt as _};
use protos::{BlockNumber, SealedBlock};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::error::{FetchError, ProofError};
use super::{JoinBlock, LOGGER, genesis};
use crate::cluster::catchup::Puller;
use crate::cluster::catchup::link::{Link, redundancy, with_timeout};
use crate::cluster::catchup::plan::SourceError;
use crate::cluster::catchup::verifier::Anchor;

/// Shorter than the clients' two-minute join timeout.
const TIMEOUT: Duration = Duration::from_secs(100);
/// How long to wait after the first response for other orderers, which may have more blocks.
const COMPARE_TIME: Duration = Duration::from_millis(500);
/// How long the orderer with the most blocks is used alone. A faulty orderer may claim any height and then be slow.
const HEAD_START: Duration = Duration::from_secs(2);

/// The initial blocks of a ledger.
#[derive(Debug)]
pub struct RecentBlocks {
    /// In ascending order: blocks 0 and 1, each config block and its predecessor, and the tip. On a BFT channel, the
    /// newest blocks are included as well.
    pub blocks: Vec<SealedBlock>,
    /// The config in effect after the tip.
    pub config: Arc<Bundle>,
    /// The orderer lacks some of the newest blocks of a BFT channel, so another one is preferred.
    is_missing_newest: bool,
}

impl RecentBlocks {
    /// Splits the blocks into those that a pruned ledger stores individually and the consecutive run that starts its
    /// first segment.
    pub fn split(&self) -> (&[SealedBlock], &[SealedBlock]) {
        if !Requirements::for_config(&self.config).rejects_duplicates {
            return (&self.blocks, &[]);
        }
        let mut pairs = self.blocks.windows(2);
        let last_gap = pairs.rposition(|pair| pair[0].number().next() != pair[1].number());
        // The segment links to the block before it.
        self.blocks.split_at(last_gap.map_or(0, |gap| gap + 2))
    }
}

/// Fetches recent blocks from the orderers listed in `join`. The tip is `at` if specified, and otherwise the newest
/// block of one of those orderers.
pub async fn fetch(
    puller: Arc<Puller>,
    join: JoinBlock,
    at: Option<Anchor>,
) -> Result<RecentBlocks, FetchError> {
    if let Some(at) = at.filter(|at| at.number < join.number()) {
        let (at, join) = (at.number, join.number());
        return Err(FetchError::BeforeJoinBlock { at, join });
    }
    let channel = join.config().channel_id();
    let link = |endpoint| Link::new(Arc::clone(&puller), endpoint, channel.clone()).under(join.config());
    let links: Vec<_> = puller.sources(join.config()).into_iter().map(link).collect();
    let mut search = Search {
        request: Request {
            puller: &puller,
            join: &join,
            at,
        },
        failures: BTreeMap::new(),
        incomplete: None,
    };
    let searched = timeout(TIMEOUT, search.run(&links)).await;
    match (searched, search.incomplete.take()) {
        (Ok(Some(found)), _) | (_, Some(found)) => Ok(found),
        (Ok(None), None) => Err(search.unproven(String::new())),
        (Err(_), None) => Err(search.unproven(format!(" within {TIMEOUT:?}"))),
    }
}

#[derive(Clone, Copy)]
struct Request<'a> {
    puller: &'a Arc<Puller>,
    join: &'a JoinBlock,
    at: Option<Anchor>,
}

impl Request<'_> {
    async fn try_source(
        &self,
        link: &Link,
        newest: Result<BlockNumber, SourceError>,
        genesis: &SealedBlock,
    ) -> Result<RecentBlocks, ProofError> {
        let newest = newest?;
        let needed = self.at.map_or(self.join.number(), |at| at.number);
        if newest < needed {
            return Err(ProofError::Behind { newest, needed });
        }
        let tip = self.at.map_or(newest, |at| at.number);
        let history = history::fetch(link, genesis, tip).await?;
        if !history
            .blocks
            .iter()
            .any(|block| block.hash() == self.join.block().hash())
        {
            return Err(ProofError::NoJoinBlock);
        }
        let proof = proof::prove(self.puller, link, &history, self.at).await?;
        tracing::info!(
            target: LOGGER,
            channel = %history.config.channel_id(),
            "Block [{tip}] with hash {} was verified using {proof}; {} blocks were fetched from {}",
            hex::encode(history.tip.hash()),
            history.blocks.len(),
            link.endpoint().address
        );
        Ok(RecentBlocks {
            blocks: history.blocks,
            config: history.config,
            is_missing_newest: history.is_missing_newest,
        })
    }
}

struct Search<'a> {
    request: Request<'a>,
    /// The failed orderers, grouped by reason.
    failures: BTreeMap<String, Vec<String>>,
    /// The best result that lacks some of the newest blocks. It is used if no orderer has them.
    incomplete: Option<RecentBlocks>,
}

impl Search<'_> {
    async fn run(&mut self, links: &[Link]) -> Option<RecentBlocks> {
        let genesis = self.genesis(links).await?;
        let ask = |index: usize| async move {
            let link = &links[index];
            (
                index,
                with_timeout(link.pull_timeout(), link.newest())
                    .await
                    .map(|newest| newest.number()),
            )
        };
        let requests: FuturesUnordered<_> = (0..links.len()).map(ask).collect();
        let candidates = stream::unfold(requests, |mut requests| async move {
            let mut responses = next_responses(&mut requests).await;
            responses.sort_by_key(|(_, newest)| Reverse(newest.as_ref().ok().copied()));
            (!responses.is_empty()).then(|| (stream::iter(responses), requests))
        });
        let (request, genesis, others_start) = (self.request, &genesis, Instant::now() + HEAD_START);
        let attempts = candidates
            .flatten()
            .enumerate()
            .map(|(turn, (index, newest))| async move {
                if turn > 0 && newest.is_ok() {
                    sleep_until(others_start).await;
                }
                (index, request.try_source(&links[index], newest, genesis).await)
            });
        let mut attempts = attempts.buffer_unordered(redundancy(links.len())).boxed();
        while let Some((index, result)) = attempts.next().await {
            match result {
                Ok(found) if found.is_missing_newest => self.note_incomplete(found),
                Ok(found) => return Some(found),
                Err(error) => self.note(&links[index], &error),
            }
        }
        None
    }

    async fn genesis(&mut self, links: &[Link]) -> Option<SealedBlock> {
        if self.request.join.number() == BlockNumber::GENESIS {
            return Some(self.request.join.block().clone());
        }
        let channel = self.request.join.config().channel_id();
        let round = genesis::query_sources(links, channel, self.request.puller.limits().pull_timeout).await;
        if round.chosen.is_none() {
            for (index, error) in round.errors {
                self.note(&links[index], &error.into());
            }
        }
        round.chosen.map(|genesis| genesis.block)
    }

    fn note_incomplete(&mut self, found: RecentBlocks) {
        let known = self.incomplete.take().into_iter().chain([found]);
        self.incomplete = known.max_by_key(|found| found.blocks.len());
    }

    fn note(&mut self, link: &Link, error: &ProofError) {
        // Do not leave a broken connection for the next join.
        link.reset();
        let address = link.endpoint().address.to_string();
        self.failures.entry(error.to_string()).or_default().push(address);
    }

    fn unproven(&self, mut report: String) -> FetchError {
        let failures = self.failures.iter();
        report.extend(failures.map(|(reason, sources)| format!("; {}: {reason}", sources.join(", "))));
        let next = if self.request.at.is_some() {
            "compare the block number and hash with a node that you trust"
        } else {
            "start a majority of the consenters, or specify a trusted block with --at NUMBER@HASH"
        };
        FetchError::Unproven { report, next }
    }
}

/// Returns the next response and any that arrive shortly after it.
async fn next_responses<T>(requests: &mut (impl Stream<Item = T> + Unpin)) -> Vec<T> {
    let mut responses = Vec::from_iter(requests.next().await);
    let end = Instant::now() + COMPARE_TIME;
    while let Ok(Some(response)) = timeout_at(end, requests.next()).await {
        responses.push(response);
    }
    responses
}
