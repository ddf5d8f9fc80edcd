//! Requests to other orderers. At most one of each kind runs; [`PeerQueries::answer`] returns their results.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use configtx::Bundle;
use configtx::consensus_metadata::{Consenters, consenters_of};
use futures::future::{BoxFuture, FutureExt};
use protos::block::{Hash, last_config};
use protos::wire::common::Block;
use protos::{BlockNumber, Height};
use tokio::time::sleep;

use crate::block_source::{BlockSource, Fork, Heights, read_pulled};
use crate::member::Member;
use crate::raft::core::{Candidate, Event};
use crate::raft::error::StateError;
use crate::raft::notices::Notices;
use crate::raft::opening::{config_in_force, tip};
use crate::shell::lock;
use crate::support::{BlockReadError, ConsenterSupport, WriteError, read_block};

/// Backoff between rounds of the channel query; it doubles from the minimum to the maximum.
const QUERY_BACKOFF_MIN: Duration = Duration::from_millis(50);
const QUERY_BACKOFF_MAX: Duration = Duration::from_secs(4);

/// Height of a ledger with only the genesis block.
const NEW: Height = Height(1);

#[derive(Debug, PartialEq)]
pub(super) enum QueryResult {
    /// No consenter has more than the genesis block.
    IsNew,
    /// Another orderer has block 1. `is_known` is true if that block equals block 1 of this node's former ledger.
    HasBlocks { is_known: bool },
    /// Fetching blocks has ended.
    CaughtUp(Result<(), WriteError>),
    /// Some of the fetched blocks, and the number of the next one.
    Pulled(Result<(Vec<Block>, BlockNumber), BlockReadError>),
    /// The newest config block of other orderers, if one responded.
    NewestConfig(Option<Block>),
    /// The height of a candidate, if it responded.
    CandidateHeight(Candidate, Option<Height>),
    /// Proof of a fork, if there is one.
    Fork(Option<Fork>),
}

pub(super) struct PeerQueries {
    source: Arc<dyn BlockSource>,
    channel: Option<BoxFuture<'static, QueryResult>>,
    /// Why the channel query has no result yet.
    waits_for: Arc<Mutex<Option<String>>>,
    blocks: Option<BoxFuture<'static, QueryResult>>,
    config: Option<BoxFuture<'static, QueryResult>>,
    candidate: Option<BoxFuture<'static, QueryResult>>,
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
            candidate: None,
            fork: None,
        }
    }

    /// Queries the other consenters until it is known whether the channel exists. Logs if that takes long.
    pub(super) fn query_channel(&mut self, question: ChannelQuery, notices: Notices) {
        let (source, waits_for) = (Arc::clone(&self.source), Arc::clone(&self.waits_for));
        let asks = async move {
            let mut pause = QUERY_BACKOFF_MIN;
            loop {
                let heights = source.heights(question.others.clone()).await;
                if let Some(answer) = question.evaluate(&heights, &*source).await {
                    return answer;
                }
                let text = question.waits_for(&heights);
                if pause == QUERY_BACKOFF_MAX {
                    notices.channel_unknown(&text);
                }
                *lock(&waits_for) = Some(text);
                sleep(pause).await;
                pause = (2 * pause).min(QUERY_BACKOFF_MAX);
            }
        };
        self.channel = Some(asks.boxed());
    }

    /// Reports a new channel without a query, because the config lists no other orderer.
    pub(super) fn skip_channel_query(&mut self) {
        self.channel = Some(std::future::ready(QueryResult::IsNew).boxed());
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
        let caught_up = self.source.catch_up(through);
        self.blocks = Some(caught_up.map(QueryResult::CaughtUp).boxed());
    }

    /// Reads some of the fetched blocks, from `first` on.
    pub(super) fn read_pulled(&mut self, support: Arc<dyn ConsenterSupport>, first: BlockNumber) {
        self.blocks = Some(read_pulled(support, first).map(QueryResult::Pulled).boxed());
    }

    /// Does nothing if the query is running.
    pub(super) fn fetch_newest_config(&mut self) {
        let newest = || self.source.newest_config().map(QueryResult::NewestConfig).boxed();
        self.config.get_or_insert_with(newest);
    }

    /// Does nothing if the query is running.
    pub(super) fn fetch_candidate_height(&mut self, candidate: Candidate, member: Member) {
        let fetch = || {
            let heights = self.source.heights(vec![member]);
            let height = heights.map(|heights| heights.consenters.first().copied().flatten());
            height
                .map(move |height| QueryResult::CandidateHeight(candidate, height))
                .boxed()
        };
        self.candidate.get_or_insert_with(fetch);
    }

    /// Does nothing if a comparison is running.
    pub(super) fn find_fork(&mut self, other: Member) {
        let find = || self.source.find_fork(other).map(QueryResult::Fork).boxed();
        self.fork.get_or_insert_with(find);
    }

    /// The next result. Pending while no query is running.
    pub(super) async fn answer(&mut self) -> QueryResult {
        tokio::select! {
            answer = poll_query(&mut self.channel) => answer,
            answer = poll_query(&mut self.blocks) => answer,
            answer = poll_query(&mut self.config) => answer,
            answer = poll_query(&mut self.candidate) => answer,
            answer = poll_query(&mut self.fork) => answer,
        }
    }
}

async fn poll_query(question: &mut Option<BoxFuture<'static, QueryResult>>) -> QueryResult {
    match question {
        Some(running) => {
            let answer = running.await;
            *question = None;
            answer
        }
        None => std::future::pending().await,
    }
}

/// A query that determines whether the channel exists on other consenters.
#[derive(Clone, Debug)]
pub(super) struct ChannelQuery {
    pub(super) others: Vec<Member>,
    /// Hash of block 1 in this node's former ledger, if it had one.
    pub(super) first: Option<Hash>,
}

impl ChannelQuery {
    async fn evaluate(&self, heights: &Heights, source: &dyn BlockSource) -> Option<QueryResult> {
        let has_blocks = heights.told().any(|height| height > NEW);
        let Some(first) = self.first else {
            let is_new = self.is_new(heights).then_some(QueryResult::IsNew);
            return is_new.or(has_blocks.then_some(QueryResult::HasBlocks { is_known: false }));
        };
        if has_blocks {
            let shown = source.first_blocks().await;
            let is_known = shown.contains(&first);
            return (!shown.is_empty()).then_some(QueryResult::HasBlocks { is_known });
        }
        have_no_blocks(heights).then_some(QueryResult::IsNew)
    }

    /// Whether a majority, including this node, has height 1 and none is higher.
    fn is_new(&self, heights: &Heights) -> bool {
        let new = |told: &mut dyn Iterator<Item = Height>| told.filter(|height| *height == NEW).count();
        // One node may have responded at both of its addresses.
        let endpoints = new(&mut heights.endpoints.iter().copied());
        let consenters = new(&mut heights.consenters.iter().flatten().copied());
        let members = self.others.len() + 1;
        let has_more = heights.told().any(|height| height > NEW);
        !has_more && 1 + endpoints.max(consenters) > members / 2
    }

    fn waits_for(&self, heights: &Heights) -> String {
        let who = if self.first.is_some() {
            "all other consenters"
        } else {
            "a majority of the consenters"
        };
        let told = self
            .others
            .iter()
            .zip(&heights.consenters)
            .map(|(other, height)| {
                let (host, port) = (&other.host, other.port);
                match height {
                    None => format!("{host}:{port} is not responding"),
                    Some(Height(0)) => format!("{host}:{port} does not have the channel"),
                    Some(height) => format!("{host}:{port} has height {height}"),
                }
            });
        let told: Vec<_> = told.collect();
        let endpoints: Vec<_> = heights.endpoints.iter().map(ToString::to_string).collect();
        let waiting = format!(
            "Waiting for {who} to report whether the channel still exists: {}",
            told.join(", ")
        );
        if endpoints.is_empty() {
            return waiting;
        }
        format!(
            "{waiting}; heights reported at client endpoints: [{}]",
            endpoints.join(" ")
        )
    }
}

/// Whether all other consenters have responded, and none has more than the genesis block.
fn have_no_blocks(heights: &Heights) -> bool {
    heights
        .consenters
        .iter()
        .all(|height| height.is_some_and(|height| height <= NEW))
}

/// Builds the event that reports a completed fetch.
pub(super) fn caught_up(support: &dyn ConsenterSupport) -> Result<Event, StateError> {
    let config = config_in_force(support)?;
    let tip = tip(support, None, config.consenters.len())?;
    Ok(Event::CaughtUp { tip, config })
}

pub(super) fn newest_config(support: &dyn ConsenterSupport, block: &Block) -> Event {
    Event::NewestConfig {
        number: BlockNumber(block.header.as_ref().map_or(0, |header| header.number)),
        lists_this_node: lists_this_node(support, block),
    }
}

/// Builds the event that reports a candidate's height. Returns `None` if the newest block of the ledger cannot be read.
pub(super) fn candidate_height(
    support: &dyn ConsenterSupport,
    candidate: Candidate,
    height: Height,
) -> Option<Event> {
    let newest = read_block(support, support.height().tip()?).ok()?;
    Some(Event::CandidateHeight {
        candidate,
        height,
        last_config: last_config(&newest).ok()?,
    })
}

/// Whether the genesis block has more than one address for clients.
pub(super) fn has_several_endpoints(support: &dyn ConsenterSupport) -> bool {
    let genesis = read_block(support, BlockNumber::GENESIS).ok();
    let Some(config) = genesis.and_then(|genesis| Bundle::from_block(&genesis).ok()) else {
        return false;
    };
    let organizations = config.orderer().organizations.values();
    let mut endpoints: BTreeSet<_> = organizations
        .flat_map(|organization| &organization.endpoints)
        .collect();
    if endpoints.is_empty() {
        endpoints.extend(&config.channel().orderer_addresses);
    }
    endpoints.len() > 1
}

fn lists_this_node(support: &dyn ConsenterSupport, block: &Block) -> Result<bool, StateError> {
    let bundle = Bundle::from_block(block).map_err(Box::new)?;
    match consenters_of(bundle.orderer())? {
        Consenters::Raft(consenters) => Ok(support
            .own_place(&Member::from_raft_entries(&consenters))
            .is_some()),
        // The change of consensus type is handled once that block is in the ledger.
        Consenters::Solo | Consenters::Bft(_) => Ok(true),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protos::ConsenterId;

    use super::*;

    fn consenters(count: usize) -> Vec<Member> {
        let consenter = |number| Member {
            id: ConsenterId(number),
            host: format!("o{number}"),
            port: 7050,
            client_tls_cert: Bytes::new(),
            server_tls_cert: Bytes::new(),
            identity: None,
        };
        (1..=count as u64).map(consenter).collect()
    }

    fn heights(endpoints: &[u64], consenters: &[Option<u64>]) -> Heights {
        Heights {
            endpoints: endpoints.iter().copied().map(Height).collect(),
            consenters: consenters.iter().map(|told| told.map(Height)).collect(),
        }
    }

    fn question(members: usize, first: Option<Hash>) -> ChannelQuery {
        let others = consenters(members - 1);
        ChannelQuery { others, first }
    }

    #[test]
    fn channel_is_new_if_majority_has_only_genesis() {
        for (endpoints, told, members, expected) in [
            (&[][..], &[][..], 1, true),
            (&[], &[None], 2, false),
            (&[1], &[None], 2, true),
            (&[], &[Some(1)], 2, true),
            (&[], &[None, None], 3, false),
            (&[1], &[None, None], 3, true),
            (&[7], &[None, None], 3, false),
            (&[1, 7], &[None, None], 3, false),
            (&[1], &[Some(1), Some(2)], 3, false),
            (&[0, 1], &[Some(0), None], 3, true),
            (&[1], &[Some(1), None, None], 4, false),
            (&[1, 1], &[Some(1), None, None, None], 5, true),
        ] {
            let heights = heights(endpoints, told);
            let found = question(members, None).is_new(&heights);
            assert_eq!(found, expected, "{heights:?} of {members}");
        }
    }

    /// A source whose orderers serve these hashes for block 1.
    struct Shows(Vec<Hash>);

    impl BlockSource for Shows {
        fn heights(&self, _: Vec<Member>) -> BoxFuture<'static, Heights> {
            std::future::pending().boxed()
        }

        fn first_blocks(&self) -> BoxFuture<'static, Vec<Hash>> {
            std::future::ready(self.0.clone()).boxed()
        }

        fn catch_up(&self, _: BlockNumber) -> BoxFuture<'static, Result<(), WriteError>> {
            std::future::pending().boxed()
        }

        fn catch_up_to_newest(
            &self,
            _: BoxFuture<'static, ()>,
        ) -> BoxFuture<'static, Result<(), WriteError>> {
            std::future::pending().boxed()
        }

        fn newest_config(&self) -> BoxFuture<'static, Option<Block>> {
            std::future::pending().boxed()
        }

        fn find_fork(&self, _: Member) -> BoxFuture<'static, Option<Fork>> {
            std::future::pending().boxed()
        }
    }

    #[tokio::test]
    async fn removed_channel_status_follows_first_block_or_unanimous_absence() {
        let question = question(3, Some([7; 32]));
        let known = |is_known| Some(QueryResult::HasBlocks { is_known });
        for (told, shown, expected) in [
            (heights(&[], &[Some(1), None]), &[][..], None),
            (heights(&[1, 1], &[Some(1), None]), &[], None),
            (heights(&[], &[Some(1), Some(0)]), &[], Some(QueryResult::IsNew)),
            (heights(&[], &[Some(5), None]), &[], None),
            (heights(&[], &[Some(5), None]), &[[7; 32]], known(true)),
            (heights(&[5], &[None, None]), &[[8; 32]], known(false)),
            (heights(&[5], &[None, None]), &[[8; 32], [7; 32]], known(true)),
        ] {
            let found = question.evaluate(&told, &Shows(shown.to_vec())).await;
            assert_eq!(found, expected, "{told:?}, {shown:?}");
        }
    }

    #[tokio::test]
    async fn channel_is_not_new_if_any_node_has_blocks() {
        let question = question(3, None);
        for (told, expected) in [
            (heights(&[], &[None, Some(0)]), None),
            (heights(&[], &[None, Some(1)]), Some(QueryResult::IsNew)),
            (
                heights(&[], &[None, Some(2)]),
                Some(QueryResult::HasBlocks { is_known: false }),
            ),
            (
                heights(&[5], &[Some(1), Some(1)]),
                Some(QueryResult::HasBlocks { is_known: false }),
            ),
        ] {
            let found = question.evaluate(&told, &Shows(Vec::new())).await;
            assert_eq!(found, expected, "{told:?}");
        }
    }

    #[test]
    fn wait_message_names_the_awaited_consenters() {
        let text = question(4, None).waits_for(&heights(&[1], &[Some(1), Some(0), None]));
        let expected = "Waiting for a majority of the consenters to report whether the channel still exists: o1:7050 has \
                        height 1, o2:7050 does not have the channel, o3:7050 is not responding; heights reported at client endpoints: [1]";
        assert_eq!(text, expected);
    }
}
