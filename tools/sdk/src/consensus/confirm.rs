//! Decides whether a BFT block after a gap belongs to the channel. Its signatures cannot show that, because the same
//! consenters may sign for several channels. Only a hash link or the agreement of f + 1 members does.
//!
//! A sole consenter can also sign other hash links, even after the channel has gained members. Only agreement counts then.

use std::sync::Arc;
use std::time::Duration;

use configtx::bft;
use configtx::chain_verify::ChainVerifier;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use protos::BlockNumber;
use protos::block::Hash;
use tokio::time::{sleep, timeout};

use super::{Consensus, HEDGE_DELAY, too_few};
use crate::Backoff;
use crate::channel::{Channel, NodeError};
use crate::connection::Connection;
use crate::history::{self, HistoryError, Links, has_sole_consenter};

/// Delays between requests to an orderer that is unreachable or does not have a block yet.
const HEADER_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// The number and header hash of a block.
type BlockId = (BlockNumber, Hash);

impl Channel {
    /// Checks that f + 1 orderers have `block`, if `chain` has a sole BFT consenter and the channel has grown since.
    pub(crate) async fn confirm_sole_signature(
        self: &Arc<Self>,
        chain: &ChainVerifier,
        block: BlockId,
    ) -> Result<(), NodeError> {
        if has_sole_consenter(chain)
            && let Consensus::Bft {
                consenters: consenters @ 2..,
            } = Box::pin(self.certain_consensus()).await?
            && let needed @ 2.. = self.confirmations_among(consenters)
        {
            self.agreement(block, needed).await.ok_or_else(too_few)??;
        }
        Ok(())
    }

    /// Moves `chain` forward to block `last` of the orderer `source`. On error, `chain` is unchanged.
    pub(crate) async fn advance(
        &self,
        chain: &mut ChainVerifier,
        last: BlockNumber,
        source: &Connection,
    ) -> Result<(), NodeError> {
        let (mut claimed, reader) = (chain.clone(), self.reader(source));
        let passed = Box::pin(self.advance_unconfirmed(&mut claimed, last, &reader)).await?;
        let states = [passed.last_config.as_ref(), Some(&claimed)];
        self.confirm(chain, states, passed.links, source).await?;
        *chain = claimed;
        Ok(())
    }

    /// Checks that the `claimed` states, which were verified with blocks from `source`, continue `trusted`.
    pub(super) async fn confirm(
        &self,
        trusted: &ChainVerifier,
        claimed: [Option<&ChainVerifier>; 2],
        links: Links,
        source: &Connection,
    ) -> Result<(), NodeError> {
        let Some(last) = claimed.into_iter().flatten().next_back() else {
            return Ok(());
        };
        let had_sole_consenter = has_sole_consenter(trusted) || links == Links::Forgeable;
        let needs_agreement = had_sole_consenter && !has_sole_consenter(last);
        let mut known = trusted.tip().unwrap_or_default();
        for chain in claimed.into_iter().flatten() {
            let (block, needed) = (chain.tip().unwrap_or_default(), self.confirmations_needed(chain));
            if needed > 1 && needs_agreement {
                self.agreement(block, needed).await.ok_or_else(too_few)??;
            } else if needed > 1 && block.0 > known.0.next() {
                tokio::select! {
                    Some(agreed) = self.agreement(block, needed) => agreed?,
                    linked = Box::pin(self.hash_link(known, block, needed, source)) => linked?,
                }
            }
            known = known.max(block);
        }
        Ok(())
    }

    /// Under Raft, each orderer is trusted.
    fn confirmations_needed(&self, chain: &ChainVerifier) -> usize {
        chain
            .bundle()
            .filter(|_| chain.has_signature_quorum())
            .map_or(1, |config| {
                self.confirmations_among(config.orderer().consenters.len())
            })
    }

    /// Returns f + 1, or the number of listed orderers if that is smaller.
    fn confirmations_among(&self, consenters: usize) -> usize {
        let listed = self.distinct_nodes().count();
        (bft::faulty_max(consenters.max(listed)) + 1).min(listed)
    }

    /// Waits until `needed` orderers confirm the block, or as many have another one. Returns `None` if too few respond.
    async fn agreement(&self, (number, hash): BlockId, needed: usize) -> Option<Result<(), NodeError>> {
        let ask = |node| timeout(self.options.silence, self.hash_at(node, number));
        let mut requests: FuturesUnordered<_> = self.distinct_nodes().map(ask).collect();
        let (mut same, mut different) = (0, 0);
        while same < needed && different < needed {
            match requests.next().await? {
                Ok(theirs) if theirs == hash => same += 1,
                Ok(_) => different += 1,
                Err(_) => {}
            }
        }
        let outvoted =
            || NodeError::Untrusted(format!("{different} orderers have a different block {number}"));
        Some((same >= needed).then_some(()).ok_or_else(outvoted))
    }

    /// Asks an orderer for a header until it responds with one.
    async fn hash_at(&self, node: usize, number: BlockNumber) -> Hash {
        let mut backoff = HEADER_BACKOFF;
        loop {
            if let Ok(connection) = self.group.connection(node).await
                && let Ok(header) = self.block(&connection, history::header(number)).await
            {
                return *header.hash();
            }
            backoff.wait().await;
        }
    }

    /// Links `block` to the earlier block `known` or, if the headers in between are pruned, to a later block that the
    /// orderers agree on.
    async fn hash_link(
        &self,
        known: BlockId,
        block: BlockId,
        needed: usize,
        source: &Connection,
    ) -> Result<(), NodeError> {
        // There may be millions of headers, so the other orderers get time to respond first.
        sleep(HEDGE_DELAY).await;
        let (reader, silence) = (self.reader(source), self.options.silence);
        match history::check_link(known, block, &reader, silence).await {
            Err(HistoryError::Deliver(_)) => {}
            linked => return Ok(linked?),
        }
        let unconfirmed = || {
            NodeError::Temporary(format!(
                "cannot verify block {}: fewer than {needed} of the listed orderers confirm it, and the headers \
                 that link it to block {} are unavailable; list all members in the connection file",
                block.0, known.0
            ))
        };
        let newest = self.newest(source, true).await?;
        let newest = (newest.number(), *newest.hash());
        self.agreement(newest, needed).await.ok_or_else(unconfirmed)??;
        match history::check_link(block, newest, &reader, silence).await {
            Err(HistoryError::Deliver(_)) => self.agreement(block, needed).await.ok_or_else(unconfirmed)?,
            linked => Ok(linked?),
        }
    }
}
