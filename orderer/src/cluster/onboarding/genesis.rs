//! Fetches block 0 for a node that joins with a later block.
//!
//! Block 0 is unsigned, and its config defines who may sign later blocks. The join block verifies it only after all
//! intermediate blocks have been fetched. All orderers are therefore queried and the block with the most [`votes`] is
//! used, so that one organisation cannot corrupt the ledger.

use std::sync::Arc;
use std::time::Duration;

use configtx::Bundle;
use configtx::block_verify::verify_content;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use protos::{BlockNumber, ChannelId, SealedBlock};

use crate::cluster::catchup::endpoints::votes;
use crate::cluster::catchup::link::{Link, with_timeout};
use crate::cluster::catchup::plan::SourceError;

#[derive(Clone, Debug)]
pub(super) struct Genesis {
    pub(super) block: SealedBlock,
    pub(super) config: Arc<Bundle>,
}

/// The result of one round of requests.
#[derive(Debug)]
pub(super) struct Round {
    /// The block that most orderers have.
    pub(super) chosen: Option<Genesis>,
    /// The errors, each paired with the index of its source.
    pub(super) errors: Vec<(usize, SourceError)>,
}

/// Asks every source once, and stops as soon as one block has more than half of the votes.
pub(super) async fn query_sources(links: &[Link], channel: &ChannelId, time: Duration) -> Round {
    let ask = |(at, link)| async move {
        let response = with_timeout(time, Link::block(link, BlockNumber::GENESIS)).await;
        (at, response.and_then(|block| check(block, channel)))
    };
    let mut requests: FuturesUnordered<_> = links.iter().enumerate().map(ask).collect();
    let nodes = votes(links.iter().map(Link::endpoint));
    let mut candidates = Candidates::default();
    let mut errors = Vec::new();
    while let Some((at, response)) = requests.next().await {
        match response {
            Ok(genesis) => candidates.add(at, genesis),
            Err(error) => errors.push((at, error)),
        }
        if candidates.best(links).votes * 2 > nodes {
            break;
        }
    }
    let (chosen, outvoted) = candidates.choose(links);
    let bad_block = || {
        SourceError::bad_block(
            "the source's block 0 differs from the version returned by the largest number of orderers",
        )
    };
    errors.extend(outvoted.into_iter().map(|at| (at, bad_block())));
    Round { chosen, errors }
}

/// Checks whether `block` can be the channel's block 0.
fn check(block: SealedBlock, channel: &ChannelId) -> Result<Genesis, SourceError> {
    let bad = |what: &dyn std::fmt::Display| SourceError::bad_block(format!("block 0: {what}"));
    if block.number() != BlockNumber::GENESIS || !block.previous_hash().is_empty() {
        return Err(bad(&"not a genesis block"));
    }
    let decoded = block.decode().map_err(|error| bad(&error))?;
    verify_content(&decoded).map_err(|error| bad(&error))?;
    // The hash does not cover the metadata, which the ledger uses to locate its config block.
    if protos::block::last_config(&decoded) != Ok(BlockNumber::GENESIS) {
        return Err(bad(&"the last-config index does not point to the block itself"));
    }
    let config = supervisor::block_in_place(|| Bundle::from_block(&decoded)).map_err(|error| bad(&error))?;
    if config.channel_id() != channel {
        return Err(bad(&format_args!("belongs to channel {}", config.channel_id())));
    }
    let config = Arc::new(config);
    Ok(Genesis { block, config })
}

/// Each block, with the sources that have it.
#[derive(Default)]
struct Candidates(Vec<(Genesis, Vec<usize>)>);

/// The support for a block. The later fields break ties.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Support {
    votes: usize,
    consenters: usize,
    sources: usize,
}

impl Support {
    fn new(voters: &[usize], links: &[Link]) -> Self {
        let sources = voters.iter().map(|at| links[*at].endpoint());
        Self {
            votes: votes(sources.clone()),
            consenters: sources.filter(|source| source.is_consenter).count(),
            sources: voters.len(),
        }
    }
}

impl Candidates {
    fn add(&mut self, voter: usize, genesis: Genesis) {
        let same = |(known, _): &&mut (Genesis, Vec<usize>)| known.block.hash() == genesis.block.hash();
        match self.0.iter_mut().find(same) {
            Some((_, voters)) => voters.push(voter),
            None => self.0.push((genesis, vec![voter])),
        }
    }

    fn best(&self, links: &[Link]) -> Support {
        let support = self.0.iter().map(|(_, voters)| Support::new(voters, links));
        support.max().unwrap_or_default()
    }

    /// Returns the block with the most support (the first in a tie) and the sources that disagree.
    fn choose(self, links: &[Link]) -> (Option<Genesis>, Vec<usize>) {
        let most = self.best(links);
        let (mut chosen, mut outvoted) = (None, Vec::new());
        for (genesis, voters) in self.0 {
            if chosen.is_none() && Support::new(&voters, links) == most {
                chosen = Some(genesis);
            } else {
                outvoted.extend(voters);
            }
        }
        (chosen, outvoted)
    }
}
