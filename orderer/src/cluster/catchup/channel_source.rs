//! Implements [`consensus::BlockSource`], through which a chain queries the channel's other orderers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use configtx::Bundle;
use configtx::block_verify::{verify_content, verify_later_config, verify_signatures};
use configtx::config_block::ConfigBlock;
use consensus::block_source::{Fork, Heights};
use consensus::{BlockSource, Member, WriteError};
use futures::FutureExt as _;
use futures::future::{BoxFuture, join, join_all};
use protos::block::Hash;
use protos::wire::common::Block;
use protos::{BlockNumber, Height};

use super::driver::{Job, NoWatcher, Watcher, drive};
use super::endpoints::{Endpoint, endpoint_of, endpoints};
use super::link::{Link, with_timeout};
use super::plan::{Goal, SourceError};
use super::puller::Puller;
use super::{Appender, fork, report, superseded};
use crate::cluster::TlsKey;

/// A fetch has stalled after this many pull timeouts without a block. This leaves time to try several sources.
const STALL_PULL_TIMEOUTS: u32 = 4;

/// The other orderers of one channel, according to its current config.
pub struct ChannelSource {
    puller: Arc<Puller>,
    appender: Arc<dyn Appender>,
    /// The timeout factor of the next search for the newest block.
    search_factor: Arc<AtomicU32>,
}

impl ChannelSource {
    pub fn new(puller: Arc<Puller>, appender: Arc<dyn Appender>) -> Self {
        Self {
            puller,
            appender,
            search_factor: Arc::new(AtomicU32::new(1)),
        }
    }

    fn link(&self, endpoint: Endpoint) -> Link {
        let (puller, channel) = (Arc::clone(&self.puller), self.appender.channel().clone());
        let link = Link::new(puller, endpoint, channel);
        match self.appender.bundle() {
            Some(config) => link.under(&config),
            None => link,
        }
    }

    fn links(&self, endpoints: Vec<Endpoint>) -> Vec<Link> {
        endpoints
            .into_iter()
            .map(|endpoint| self.link(endpoint))
            .collect()
    }

    fn fetch(
        &self,
        goal: Goal,
        mut watcher: impl Watcher + 'static,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let job = Job {
            puller: Arc::clone(&self.puller),
            appender: Arc::clone(&self.appender),
            goal,
            endpoints: None,
            anchor: None,
            has_quorum: false,
        };
        async move { drive(job, &mut watcher).await }.boxed()
    }
}

/// Watches a search for the newest block.
struct Search {
    /// Stops the search when it completes.
    enough: BoxFuture<'static, ()>,
    factor: Arc<AtomicU32>,
}

impl Watcher for Search {
    fn config_applied(&mut self, _number: BlockNumber, _config: &Arc<Bundle>) -> bool {
        true
    }

    fn report_error(&mut self, _error: Option<String>) {}

    fn should_stop(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(&mut self.enough)
    }

    fn timeout_factor(&self) -> u32 {
        self.factor.load(Ordering::Relaxed)
    }

    fn set_timeout_factor(&mut self, factor: u32) {
        self.factor.store(factor, Ordering::Relaxed);
    }
}

/// Stops a fetch that has made no progress for this long.
struct StopWhenStalled(Duration);

impl Watcher for StopWhenStalled {
    fn config_applied(&mut self, _number: BlockNumber, _config: &Arc<Bundle>) -> bool {
        true
    }

    fn report_error(&mut self, _error: Option<String>) {}

    fn stall_timeout(&self) -> Duration {
        self.0
    }
}

impl BlockSource for ChannelSource {
    fn heights(&self, consenters: Vec<Member>) -> BoxFuture<'static, Heights> {
        let Some(bundle) = self.appender.bundle() else {
            return async { Heights::default() }.boxed();
        };
        let time = self.puller.limits().pull_timeout;
        let links = self.links(self.puller.with_system(&bundle, endpoints));
        let theirs = consenters.into_iter().map(|consenter| {
            let link = endpoint_of(&consenter, &bundle).map(|endpoint| self.link(endpoint));
            (consenter, link)
        });
        let theirs: Vec<_> = theirs.collect();
        async move {
            let endpoints = query_heights(&links, time);
            let consenters = theirs
                .iter()
                .map(|(consenter, link)| query_height(consenter, link.as_ref(), time));
            let (endpoints, consenters) = join(endpoints, join_all(consenters)).await;
            Heights {
                endpoints,
                consenters,
            }
        }
        .boxed()
    }

    fn first_blocks(&self) -> BoxFuture<'static, Vec<Hash>> {
        let Some(bundle) = self.appender.bundle() else {
            return async { Vec::new() }.boxed();
        };
        let links = self.links(self.puller.sources(&bundle));
        let time = self.puller.limits().pull_timeout;
        async move {
            let requests = links
                .iter()
                .map(|link| with_timeout(time, first_block(link, &bundle)));
            let shown = join_all(requests).await.into_iter().filter_map(Result::ok);
            let mut seen = Vec::new();
            for hash in shown {
                if !seen.contains(&hash) {
                    seen.push(hash);
                }
            }
            seen
        }
        .boxed()
    }

    fn catch_up(&self, through: BlockNumber) -> BoxFuture<'static, Result<(), WriteError>> {
        self.fetch(Goal::Through(through), NoWatcher)
    }

    fn try_catch_up(&self, through: BlockNumber) -> BoxFuture<'static, Result<(), WriteError>> {
        let timeout = self
            .puller
            .limits()
            .pull_timeout
            .saturating_mul(STALL_PULL_TIMEOUTS);
        self.fetch(Goal::Through(through), StopWhenStalled(timeout))
    }

    fn catch_up_to_newest(
        &self,
        enough: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), WriteError>> {
        let factor = Arc::clone(&self.search_factor);
        self.fetch(Goal::Newest, Search { enough, factor })
    }

    fn newest_config(&self) -> BoxFuture<'static, Option<Block>> {
        let Some(bundle) = self.appender.bundle() else {
            return async { None }.boxed();
        };
        let links = self.links(self.puller.sources(&bundle));
        let time = self.puller.limits().pull_timeout;
        async move {
            let requests = links.iter().map(|link| newest_config(link, &bundle));
            let responses = join_all(requests.map(|request| with_timeout(time, request))).await;
            let mut newest: Option<Block> = None;
            for (link, response) in links.iter().zip(responses) {
                match response {
                    Ok(found) if number(&found) >= newest.as_ref().map_or(0, number) => newest = Some(found),
                    Ok(_) => {}
                    Err(error) => {
                        report::log(bundle.channel_id(), &link.endpoint().address, Some(&error));
                    }
                }
            }
            newest
        }
        .boxed()
    }

    fn find_fork(&self, other: Member) -> BoxFuture<'static, Option<Fork>> {
        let Some(bundle) = self.appender.bundle() else {
            return async { None }.boxed();
        };
        let link = endpoint_of(&other, &bundle).map(|endpoint| self.link(endpoint));
        let sources = self.links(self.puller.sources(&bundle));
        let sources: Vec<_> = sources.into_iter().map(Arc::new).collect();
        let ledger = Arc::clone(&self.appender);
        let limits = self.puller.limits();
        async move { fork::find(&link?, &*ledger, &sources, limits).await.ok()? }.boxed()
    }

    fn find_forced_recovery(&self, consenters: Vec<Member>) -> BoxFuture<'static, Option<WriteError>> {
        let Some(bundle) = self.appender.bundle() else {
            return async { None }.boxed();
        };
        let listed = consenters.iter().filter_map(|one| endpoint_of(one, &bundle));
        let links = self.links(listed.collect());
        let ledger = Arc::clone(&self.appender);
        async move {
            let searches = links.iter().map(|link| superseded::find(link, &*ledger));
            join_all(searches).await.into_iter().flatten().next()
        }
        .boxed()
    }
}

async fn query_heights(links: &[Link], time: Duration) -> Vec<Height> {
    let requests = links.iter().map(|link| async move {
        let (height, certificate) = with_timeout(time, link.height_and_certificate()).await.ok()?;
        // Any endpoint can reveal blocks, but only a counted one adds to the majority that reports a new channel.
        let has_blocks = height > Height(1);
        (link.endpoint().is_counted || has_blocks).then_some((height, certificate))
    });
    let responses = join_all(requests).await.into_iter().flatten();
    // Count a node with two addresses only once, because the count may decide a majority.
    let mut seen = BTreeSet::new();
    responses
        .filter(|(_, certificate)| certificate.clone().is_none_or(|shown| seen.insert(shown)))
        .map(|(height, _)| height)
        .collect()
}

/// Returns the height reported by the consenter itself, which is identified by its key. Returns 0 if the consenter does
/// not have the channel.
async fn query_height(consenter: &Member, link: Option<&Link>, time: Duration) -> Option<Height> {
    let link = link?;
    let key = TlsKey::from_pem(&consenter.server_tls_cert).ok()?;
    let request = async {
        let shown = link.certificate().await?;
        let is_consenter =
            shown.is_some_and(|shown| TlsKey::from_der(&shown).is_ok_and(|shown| shown == key));
        let height = match link.height().await {
            Err(SourceError::NotFound) => Ok(Height::EMPTY),
            height => height,
        };
        height.map(|height| is_consenter.then_some(height))
    };
    with_timeout(time, request).await.ok().flatten()
}

/// Fetches a block with its header hash, and verifies its number and content but not its signatures.
async fn fetch_block(link: &Link, expected: BlockNumber) -> Result<(Block, Hash), SourceError> {
    let found = link.block(expected).await?;
    let block = found.decode().map_err(SourceError::bad_block)?;
    let got = found.number();
    if got != expected {
        return Err(SourceError::OutOfOrder { expected, got });
    }
    verify_content(&block).map_err(SourceError::bad_block)?;
    Ok((block, *found.hash()))
}

/// Returns the hash of a source's block 1, after verifying its signatures against the genesis config `bundle`.
async fn first_block(link: &Link, bundle: &Bundle) -> Result<Hash, SourceError> {
    let (block, hash) = fetch_block(link, BlockNumber(1)).await?;
    verify_signatures(&block, bundle).map_err(SourceError::bad_block)?;
    Ok(hash)
}

fn number(block: &Block) -> u64 {
    block.header.as_ref().map_or(0, |header| header.number)
}

/// Returns a source's newest config block, after verifying its signatures against `bundle`.
async fn newest_config(link: &Link, bundle: &Bundle) -> Result<Block, SourceError> {
    let newest = link.newest().await?;
    let last_config_number = newest.last_config().map_err(SourceError::bad_block)?;
    let (block, _) = fetch_block(link, last_config_number).await?;
    // Block 0 has no signatures, and no source could have a later tip without it.
    if last_config_number != BlockNumber::GENESIS {
        verify_later_config(&block, bundle).map_err(SourceError::bad_block)?;
    }
    let config = ConfigBlock::read(&block).map_err(SourceError::bad_block)?;
    if config.channel_id != *bundle.channel_id() {
        return Err(SourceError::bad_block(format!(
            "block {last_config_number} belongs to channel {}",
            config.channel_id
        )));
    }
    Ok(block)
}
