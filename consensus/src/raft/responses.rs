//! Turns the responses of other orderers and of the ledger into events for the core.

use bytes::Bytes;
use configtx::consensus_metadata::{Consenters, RaftMetadata, consenters_of};
use configtx::{Bundle, Severity};
use protos::block::Hash;
use protos::wire::common::Block;
use protos::{BlockNumber, ConsenterId, Height};
use supervisor::block_in_place;

use super::channel_state::ChannelState;
use super::core::Event;
use super::error::StateError;
use super::opening::{active_config, tip};
use crate::block_source::Heights;
use crate::member::Member;
use crate::support::WriteError;

/// Height of a ledger with only the genesis block.
const NEW: Height = Height(1);

/// The result of a [`ChannelQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChannelStatus {
    /// No consenter has more than the genesis block.
    New,
    /// Another orderer has block 1. `is_known` is true if that block equals block 1 of this node's former ledger.
    HasBlocks { is_known: bool },
}

impl From<ChannelStatus> for Event {
    fn from(status: ChannelStatus) -> Self {
        match status {
            ChannelStatus::New => Self::ChannelIsNew,
            ChannelStatus::HasBlocks { is_known } => Self::ChannelHasBlocks { is_known },
        }
    }
}

/// A query that determines whether the channel exists on other consenters.
#[derive(Clone, Debug)]
pub struct ChannelQuery {
    pub others: Vec<Member>,
    /// The first `founders` of `others` are consenters of the genesis block.
    founders: usize,
    /// Hash of block 1 in this node's former ledger, if it had one.
    pub first: Option<Hash>,
}

impl ChannelQuery {
    /// Creates a query for the other consenters in the current config and in the consensus metadata `former`. Returns
    /// `None` if there is no orderer to query, in which case the channel is new.
    pub fn new(support: &(impl ChannelState + ?Sized), first: Option<Hash>, former: &Bytes) -> Option<Self> {
        let current = active_config(support).map_or(Vec::new(), |config| config.consenters);
        let current = Member::from_raft_entries(&current);
        let query = Self::among(current, first, former, |members| support.own_index(members));
        (first.is_some() || !query.others.is_empty() || has_several_endpoints(support)).then_some(query)
    }

    /// Like [`new`](Self::new), for the `current` consenters of any consensus type. Only Raft's metadata lists former ones.
    pub fn among(
        current: Vec<Member>,
        first: Option<Hash>,
        former: &Bytes,
        own_index: impl Fn(&[Member]) -> Option<usize>,
    ) -> Self {
        let (mut founders, mut others) = (current.len(), current);
        let former = RaftMetadata::read(former, Severity::Commit).map_or(Vec::new(), |read| read.consenters);
        for consenter in &former {
            let is_listed = |other: &Member| *other == Member::from_raft_entry(other.id, consenter);
            if !others.iter().any(is_listed) {
                others.push(Member::from_raft_entry(
                    ConsenterId(others.len() as u64 + 1),
                    consenter,
                ));
            }
        }
        while let Some(own) = own_index(&others) {
            others.remove(own);
            founders -= usize::from(own < founders);
        }
        Self {
            others,
            founders,
            first,
        }
    }

    /// Whether [`evaluate`](Self::evaluate) needs the other orderers' hashes of block 1.
    pub fn needs_first_blocks(&self, heights: &Heights) -> bool {
        self.first.is_some() && heights.told().any(|height| height > NEW)
    }

    /// Returns `None` if the responses do not determine the status yet.
    pub fn evaluate(&self, heights: &Heights, first_blocks: &[Hash]) -> Option<ChannelStatus> {
        let has_blocks = heights.told().any(|height| height > NEW);
        let Some(first) = self.first else {
            if self.is_new(heights) {
                return Some(ChannelStatus::New);
            }
            return has_blocks.then_some(ChannelStatus::HasBlocks { is_known: false });
        };
        if has_blocks {
            let is_known = first_blocks.contains(&first);
            return (!first_blocks.is_empty()).then_some(ChannelStatus::HasBlocks { is_known });
        }
        self.is_recreated(heights).then_some(ChannelStatus::New)
    }

    /// Whether all other consenters have responded, and a majority of the genesis block's consenters has only that block.
    /// Height 0 does not count towards the majority, because a follower reports it even if it has blocks.
    fn is_recreated(&self, heights: &Heights) -> bool {
        let founders = heights.consenters.iter().take(self.founders);
        let new = founders.filter(|height| **height == Some(NEW)).count();
        heights.consenters.iter().all(Option::is_some) && self.is_majority_with(new)
    }

    /// Whether this node and `others` further nodes are a majority of the genesis block's consenters.
    fn is_majority_with(&self, others: usize) -> bool {
        2 * (others + 1) > self.founders + 1
    }

    /// Whether a majority, including this node, has height 1 and none is higher.
    fn is_new(&self, heights: &Heights) -> bool {
        let new =
            |reported: &mut dyn Iterator<Item = Height>| reported.filter(|height| *height == NEW).count();
        // One node may have responded at both of its addresses.
        let endpoints = new(&mut heights.endpoints.iter().copied());
        let consenters = new(&mut heights.consenters.iter().flatten().copied());
        let has_more = heights.told().any(|height| height > NEW);
        !has_more && self.is_majority_with(endpoints.max(consenters))
    }

    /// Describes the responses that do not determine the status yet.
    pub fn waits_for(&self, heights: &Heights) -> String {
        let who = if self.first.is_some() && heights.consenters.contains(&None) {
            "all other consenters"
        } else {
            "a majority of the consenters"
        };
        let reported = self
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
        let reported: Vec<_> = reported.collect();
        let endpoints: Vec<_> = heights.endpoints.iter().map(ToString::to_string).collect();
        let waiting = format!(
            "Waiting for {who} to report whether the channel still exists: {}",
            reported.join(", ")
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

/// Builds the event that reports a completed fetch.
pub fn caught_up(support: &(impl ChannelState + ?Sized)) -> Result<Event, StateError> {
    let config = match active_config(support) {
        Err(StateError::OtherType(_)) => return Ok(Event::CaughtUpToOtherType),
        config => config?,
    };
    let tip = tip(support, None, config.consenters.len())?;
    Ok(Event::CaughtUp { tip, config })
}

/// Builds the event that reports the newest config block of other orderers.
pub fn newest_config(support: &(impl ChannelState + ?Sized), block: &Block) -> Event {
    Event::NewestConfig {
        number: BlockNumber(block.header.as_ref().map_or(0, |header| header.number)),
        lists_this_node: lists_this_node(support, block),
    }
}

/// Whether the genesis block has more than one address for clients.
fn has_several_endpoints(support: &(impl ChannelState + ?Sized)) -> bool {
    let genesis = support.read_block(BlockNumber::GENESIS).ok();
    let config = genesis.and_then(|genesis| block_in_place(|| Bundle::from_block(&genesis)).ok());
    config.is_some_and(|config| config.roster().sources().len() > 1)
}

fn lists_this_node(support: &(impl ChannelState + ?Sized), block: &Block) -> Result<bool, StateError> {
    let bundle = block_in_place(|| Bundle::from_block(block)).map_err(Box::new)?;
    match consenters_of(bundle.orderer())? {
        Consenters::Raft(consenters) => Ok(support
            .own_index(&Member::from_raft_entries(&consenters))
            .is_some()),
        // The change of consensus type is handled once that block is in the ledger.
        Consenters::Solo | Consenters::Bft(_) => Ok(true),
    }
}

/// Builds the event that reports a durable config block.
pub fn config_applied(support: &(impl ChannelState + ?Sized), number: BlockNumber) -> Event {
    match active_config(support) {
        Ok(config) => Event::ConfigApplied { number, config },
        Err(StateError::OtherType(kind)) => Event::TypeChanged { number, kind },
        Err(error) => Event::WriteFailed(WriteError {
            number,
            reason: format!("the block was written, but a raft chain cannot use its config: {error}"),
        }),
    }
}

#[cfg(test)]
mod tests {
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
            consenters: consenters.iter().map(|reported| reported.map(Height)).collect(),
        }
    }

    fn question(members: usize, first: Option<Hash>) -> ChannelQuery {
        let others = consenters(members - 1);
        ChannelQuery {
            others,
            founders: members - 1,
            first,
        }
    }

    #[test]
    fn channel_is_new_if_majority_has_only_genesis() {
        for (endpoints, reported, members, expected) in [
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
            let heights = heights(endpoints, reported);
            let found = question(members, None).is_new(&heights);
            assert_eq!(found, expected, "{heights:?} of {members}");
        }
    }

    #[test]
    fn removed_channel_status_follows_first_block_or_unanimous_absence() {
        let question = question(3, Some([7; 32]));
        let known = |is_known| Some(ChannelStatus::HasBlocks { is_known });
        for (reported, shown, expected) in [
            (heights(&[], &[Some(1), None]), &[][..], None),
            (heights(&[1, 1], &[Some(1), None]), &[], None),
            (heights(&[], &[Some(1), Some(0)]), &[], Some(ChannelStatus::New)),
            (heights(&[], &[Some(5), None]), &[], None),
            (heights(&[], &[Some(5), None]), &[[7; 32]], known(true)),
            (heights(&[5], &[None, None]), &[[8; 32]], known(false)),
            (heights(&[5], &[None, None]), &[[8; 32], [7; 32]], known(true)),
        ] {
            let found = question.evaluate(&reported, shown);
            assert_eq!(found, expected, "{reported:?}, {shown:?}");
        }
    }

    #[test]
    fn removed_channel_is_recreated_only_with_a_majority_of_founders() {
        for (founders, reported, is_new) in [
            (1, [0, 0], false),
            (1, [0, 1], false),
            (1, [1, 0], true),
            (2, [0, 0], false),
            (0, [0, 0], true),
        ] {
            let question = ChannelQuery {
                founders,
                ..question(3, Some([7; 32]))
            };
            let found = question.evaluate(&heights(&[], &reported.map(Some)), &[]);
            assert_eq!(
                found,
                is_new.then_some(ChannelStatus::New),
                "{founders}, {reported:?}"
            );
        }
    }

    #[test]
    fn channel_is_not_new_if_any_node_has_blocks() {
        let question = question(3, None);
        for (reported, expected) in [
            (heights(&[], &[None, Some(0)]), None),
            (heights(&[], &[None, Some(1)]), Some(ChannelStatus::New)),
            (
                heights(&[], &[None, Some(2)]),
                Some(ChannelStatus::HasBlocks { is_known: false }),
            ),
            (
                heights(&[5], &[Some(1), Some(1)]),
                Some(ChannelStatus::HasBlocks { is_known: false }),
            ),
        ] {
            let found = question.evaluate(&reported, &[]);
            assert_eq!(found, expected, "{reported:?}");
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
