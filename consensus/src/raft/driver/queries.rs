//! Requests to other orderers. At most one of each kind runs; [`PeerQueries::next_result`] returns their results.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use protos::wire::common::Block;
use protos::{BlockNumber, Height};
use tokio::time::sleep;

use crate::block_source::{BlockSource, Fork, read_pulled};
use crate::driver::shell::lock;
use crate::history::{HistoryRead, OlderBlocks};
use crate::member::Member;
use crate::raft::notices::Notices;
use crate::raft::responses::{ChannelQuery, ChannelStatus};
use crate::support::{BlockReadError, ConsenterSupport, WriteError};

/// Backoff between rounds of the channel query; it doubles from the minimum to the maximum.
const QUERY_BACKOFF_MIN: Duration = Duration::from_millis(50);
const QUERY_BACKOFF_MAX: Duration = Duration::from_secs(4);

#[derive(Debug, PartialEq)]
pub(super) enum QueryResult {
    Channel(ChannelStatus),
    /// Fetching blocks has ended.
    CaughtUp(Result<(), WriteError>),
    /// Some of the fetched blocks, and the number of the next one.
    Pulled(Result<(Vec<Block>, BlockNumber), BlockReadError>),
    /// The newest config block reported by other orderers, if any responded.
    NewestConfig(Option<Block>),
    /// The greatest height of other orderers, if any responded.
    Height(Option<Height>),
    /// Proof of a fork, if there is one.
    Fork(Option<Fork>),
    /// The error that stops a chain which a forced recovery has replaced.
    ForcedRecovery(Option<WriteError>),
    History(OlderBlocks),
}

pub(super) struct PeerQueries {
    source: Arc<dyn BlockSource>,
    channel: Option<BoxFuture<'static, QueryResult>>,
    /// Why the channel query has no result yet.
    waits_for: Arc<Mutex<Option<String>>>,
    blocks: Option<BoxFuture<'static, QueryResult>>,
    config: Option<BoxFuture<'static, QueryResult>>,
    height: Option<BoxFuture<'static, QueryResult>>,
    history: Option<BoxFuture<'static, QueryResult>>,
    forced_recovery: Option<BoxFuture<'static, QueryResult>>,
    fork: Option<BoxFuture<'static, QueryResult>>,
}

impl PeerQueries {
    pub(super) fn new(source: Arc<dyn BlockSource>) -> Self {
        Self {
            source,
            channel: None,
            waits_for: Arc::default(),
            blocks: None,
            config: None,
            height: None,
            history: None,
            forced_recovery: None,
            fork: None,
        }
    }

    /// Queries the other consenters until it is known whether the channel exists. Logs if that takes long.
    pub(super) fn query_channel(&mut self, question: ChannelQuery, notices: Notices) {
        let (source, waits_for) = (Arc::clone(&self.source), Arc::clone(&self.waits_for));
        let asks = async move {
            let mut backoff = QUERY_BACKOFF_MIN;
            loop {
                let heights = source.heights(question.others.clone()).await;
                let first_blocks = if question.needs_first_blocks(&heights) {
                    source.first_blocks().await
                } else {
                    Vec::new()
                };
                if let Some(status) = question.evaluate(&heights, &first_blocks) {
                    return QueryResult::Channel(status);
                }
                let text = question.waits_for(&heights);
                if backoff == QUERY_BACKOFF_MAX {
                    notices.channel_unknown(&text);
                }
                *lock(&waits_for) = Some(text);
                sleep(backoff).await;
                backoff = (2 * backoff).min(QUERY_BACKOFF_MAX);
            }
        };
        self.channel = Some(asks.boxed());
    }

    /// Reports a new channel without a query, because the config lists no other orderer.
    pub(super) fn skip_channel_query(&mut self) {
        self.channel = Some(std::future::ready(QueryResult::Channel(ChannelStatus::New)).boxed());
    }

    /// Returns the reason why the channel query has no result yet, or `None` if the query is not running or is still in
    /// its first round.
    pub(super) fn waits_for(&self) -> Option<String> {
        self.channel.as_ref()?;
        lock(&self.waits_for).clone()
    }

    pub(super) fn stop_channel_query(&mut self) {
        self.channel = None;
    }

    pub(super) fn catch_up(&mut self, through: BlockNumber) {
        let caught_up = self.source.try_catch_up(through);
        self.blocks = Some(caught_up.map(QueryResult::CaughtUp).boxed());
    }

    /// Reads some of the fetched blocks, from `first` on.
    pub(super) fn read_pulled(&mut self, support: Arc<dyn ConsenterSupport>, first: BlockNumber) {
        self.blocks = Some(read_pulled(support, first).map(QueryResult::Pulled).boxed());
    }

    pub(super) fn read_history(&mut self, support: Arc<dyn ConsenterSupport>, read: HistoryRead) {
        self.history = Some(read.spawn(support).map(QueryResult::History).boxed());
    }

    /// Does nothing if the query is running.
    pub(super) fn fetch_newest_config(&mut self) {
        let newest = || self.source.newest_config().map(QueryResult::NewestConfig).boxed();
        self.config.get_or_insert_with(newest);
    }

    /// Does nothing if the query is running.
    pub(super) fn fetch_height(&mut self, members: Vec<Member>) {
        let fetch = || {
            let heights = self.source.heights(members);
            heights
                .map(|heights| QueryResult::Height(heights.told().max()))
                .boxed()
        };
        self.height.get_or_insert_with(fetch);
    }

    /// Does nothing if a comparison is running.
    pub(super) fn find_fork(&mut self, other: Member) {
        let find = || self.source.find_fork(other).map(QueryResult::Fork).boxed();
        self.fork.get_or_insert_with(find);
    }

    /// Does nothing if the query is running.
    pub(super) fn find_forced_recovery(&mut self, members: Vec<Member>) {
        let find = || {
            let found = self.source.find_forced_recovery(members);
            found.map(QueryResult::ForcedRecovery).boxed()
        };
        self.forced_recovery.get_or_insert_with(find);
    }

    /// Waits for the next result. Remains pending while no query is running.
    pub(super) async fn next_result(&mut self) -> QueryResult {
        tokio::select! {
            response = poll_query(&mut self.channel) => response,
            response = poll_query(&mut self.blocks) => response,
            response = poll_query(&mut self.config) => response,
            response = poll_query(&mut self.height) => response,
            response = poll_query(&mut self.history) => response,
            response = poll_query(&mut self.fork) => response,
            response = poll_query(&mut self.forced_recovery) => response,
        }
    }
}

async fn poll_query(question: &mut Option<BoxFuture<'static, QueryResult>>) -> QueryResult {
    match question {
        Some(running) => {
            let response = running.await;
            *question = None;
            response
        }
        None => std::future::pending().await,
    }
}
