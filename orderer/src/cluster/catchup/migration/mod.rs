//! Verifies blocks from before a migration to BFT. A single signature is insufficient once members may be Byzantine, so
//! these blocks must be ancestors of a trusted block: the join block, the block after a gap, or a quorum-signed block.

use std::sync::Arc;
use std::time::Duration;

use configtx::bft;
use configtx::chain_verify::ChainVerifier;
use futures::StreamExt as _;
use futures::stream::{self, FuturesUnordered};
use protos::block::{self, Hash, SLOT_SIGNATURES};
use protos::{BlockNumber, SealedBlock};
use sdk::history::{Ancestry, advance};
use tokio::time::{Instant, sleep, sleep_until};

use super::endpoints::votes;
use super::link::{Link, redundancy, with_timeout};
use super::plan::{Limits, SourceError};
use super::report;

/// How long to wait for the remaining sources once more than f have responded.
const LATE_RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long sources may take to prove a migration, which needs a few requests for each config block.
const PROOF_TIMEOUT: Duration = Duration::from_mins(1);

/// Asks all sources whether the channel has migrated after the end of `chain`, and returns a block that a quorum has signed.
pub(super) async fn discover(links: &[Arc<Link>], chain: &ChainVerifier, limits: Limits) -> Option<Ancestry> {
    let mut requests = FuturesUnordered::new();
    for link in links {
        requests.push(async move { (link, with_timeout(limits.pull_timeout, link.newest()).await) });
    }
    let start = Instant::now();
    let mut proving = FuturesUnordered::new();
    let nodes = votes(links.iter().map(|link| link.endpoint()));
    let mut responders = Vec::new();
    loop {
        let responses = votes(responders.iter().copied());
        let has_majority = 2 * responses > nodes;
        let timeout = if !proving.is_empty() {
            PROOF_TIMEOUT
        } else if requests.is_empty() || has_majority {
            return None;
        } else if responses > bft::faulty_max(nodes) {
            LATE_RESPONSE_TIMEOUT
        } else {
            limits.pull_timeout
        };
        tokio::select! {
            Some((link, newest)) = requests.next() => match newest {
                Ok(newest) if looks_like_bft(&newest) => {
                    proving.push(first_quorum_block(link, chain.clone(), newest.number()));
                }
                Ok(_) => responders.push(link.endpoint()),
                Err(_) => {}
            },
            Some(proven) = proving.next() => {
                if let Some(trusted) = proven {
                    return Some(Ancestry::new(trusted));
                }
            }
            () = sleep_until(start + timeout) => return None,
        }
    }
}

/// Only BFT blocks identify signers by number.
fn looks_like_bft(sealed: &SealedBlock) -> bool {
    let decoded = sealed.decode().ok();
    let slot = decoded.and_then(|decoded| block::metadata(&decoded, SLOT_SIGNATURES).ok());
    slot.is_some_and(|slot| {
        slot.signatures
            .iter()
            .any(|one| !one.identifier_header.is_empty())
    })
}

async fn first_quorum_block(
    link: &Link,
    mut chain: ChainVerifier,
    newest: BlockNumber,
) -> Option<(BlockNumber, Hash)> {
    let reader = link.reader().await.ok()?;
    let passed = advance(&mut chain, newest, &reader, link.pull_timeout()).await;
    passed.ok()?.first_quorum?.tip()
}

/// Waits until a source has provided the headers that `ancestry` needs to verify block `next`.
pub(super) async fn trace(links: &[Arc<Link>], ancestry: &mut Ancestry, next: BlockNumber, limits: Limits) {
    let mut is_first_round = true;
    while ancestry.needs_trace(next) {
        let known = ancestry.clone();
        let ask = |index: usize| {
            let (link, known) = (&links[index], known.clone());
            async move { (link, trace_at(link, known, next).await) }
        };
        let mut requests = stream::iter(0..links.len())
            .map(ask)
            .buffer_unordered(redundancy(links.len()));
        while let Some((link, traced)) = requests.next().await {
            match traced {
                Ok(traced) => {
                    *ancestry = traced;
                    return;
                }
                Err(SourceError::IsSelf) => {}
                Err(error) => {
                    if is_first_round {
                        report::log(link.channel(), &link.endpoint().address, Some(&error));
                    }
                    link.reset();
                }
            }
        }
        is_first_round = false;
        sleep(limits.retry_backoff_max).await;
    }
}

async fn trace_at(link: &Link, mut ancestry: Ancestry, next: BlockNumber) -> Result<Ancestry, SourceError> {
    let reader = with_timeout(link.pull_timeout(), link.reader()).await?;
    ancestry.trace(next, &reader, link.pull_timeout()).await?;
    Ok(ancestry)
}

#[cfg(test)]
mod tests;
