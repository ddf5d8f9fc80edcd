//! Reads a chain's initial state from the ledger, the current config and the log.

use std::time::Duration;

use bytes::Bytes;
use configtx::consensus_metadata::{ETCDRAFT, RaftMetadata};
use configtx::{Bundle, Severity};
use prost::Message;
use protos::block::{METADATA_SLOTS, header_hash, last_config, orderer_metadata};
use protos::wire::common::Block;
use protos::wire::etcdraft::BlockMetadata;
use protos::{BlockNumber, ChannelId, ConsenterId};

use super::Limits;
use super::block_metadata::{consenter_ids, first_block_metadata, read, read_block_metadata};
use super::channel_state::ChannelState;
use super::core::{ActiveConfig, Origin, Start, Tip, find_loss};
use super::error::StateError;
use super::ledger_only::{loss, new_log};
use super::membership::needs_removed_member;
use crate::consenter::{ConsenterMetadata, HandleChainError};
use crate::member::Member;
use crate::saving::{content, restore};
use crate::support::BlockReadError;
use crate::wal::{Identity, LogError, LogState, LogWrite, Loss, Wal};

/// Timeout for ordering accepted envelopes during a halt, when other members can continue.
const HALT_TIMEOUT: Duration = Duration::from_secs(2);
const RETAINED_LOG_BYTES: usize = 2 << 20;

/// The parts of a chain's initial state that are not stored.
#[derive(Clone, Copy, Debug)]
pub struct StartSettings {
    /// Overrides the tick interval of the channel's config.
    pub tick_override: Option<Duration>,
    pub eviction_suspicion: Duration,
    /// The seed and incarnation must be unique per chain, since one process may run several chains of a channel in
    /// succession.
    pub seed: u64,
    pub incarnation: u64,
}

/// Loads the initial state of a channel's chain. `metadata` is the latest block's consenter metadata. Performs blocking
/// I/O.
pub fn open(
    support: &(impl ChannelState + ?Sized),
    metadata: &ConsenterMetadata,
    log: &dyn Wal,
    settings: StartSettings,
) -> Result<Start, HandleChainError> {
    let unusable = |error: StateError| HandleChainError::Unusable {
        reason: error.to_string(),
    };
    let config = active_config(support).map_err(unusable)?;
    let members = config.consenters.len();
    let recorded = read(metadata).map_err(unusable)?;
    let takes_over = recorded.is_none() && is_first_raft_block(support);
    let recorded = recorded.or_else(|| takes_over.then(|| first_block_metadata(members)));
    let tip = tip(support, recorded, members).map_err(unusable)?;
    let ids = consenter_ids(&tip.metadata, members).map_err(unusable)?;
    let index = support.own_index(&Member::from_raft_entries(&config.consenters));
    let (id, log) = match index.and_then(|index| ids.get(index)) {
        Some(&id) => {
            let log = own_log(support, &tip, id, (members == 1, takes_over), log);
            (id, log.map_err(unusable)?)
        }
        None => removed_voter(support, log).ok_or(HandleChainError::NotMember)?,
    };
    let is_removing = log.members.voters.iter().any(|voter| !ids.contains(voter));
    let origin = log.retired.as_ref().map(|_| origin(support)).transpose();
    let (channel, read_block) = (support.channel_id(), |number| support.read_block(number));
    let restored = restore(channel, &log.saved, tip.height(), read_block, content).envelopes;
    Ok(Start {
        channel: channel.clone(),
        restored,
        id,
        tick: settings.tick_override.unwrap_or(config.options.tick_interval),
        eviction_suspicion: settings.eviction_suspicion,
        halt_time: HALT_TIMEOUT,
        retained_log_bytes: RETAINED_LOG_BYTES,
        seed: settings.seed,
        incarnation: settings.incarnation,
        origin: origin.map_err(unusable)?,
        removed: is_removing.then(|| removed_member(support, &tip)).flatten(),
        limits: Limits::default(),
        log,
        tip,
        config,
    })
}

/// Whether the latest block is the config block that switched the channel to Raft. Returns false for an unreadable
/// ledger; that error is reported elsewhere.
fn is_first_raft_block(support: &(impl ChannelState + ?Sized)) -> bool {
    before_tip(support).is_some_and(|(_, config)| config.orderer().consensus_type.kind != ETCDRAFT)
}

/// Returns the block before the newest block, and the config as of that block.
fn before_tip(support: &(impl ChannelState + ?Sized)) -> Option<(Block, Bundle)> {
    let before = support
        .read_block(BlockNumber(support.height().0.checked_sub(2)?))
        .ok()?;
    let config = support.read_block(last_config(&before).ok()?).ok()?;
    Some((before, Bundle::from_block(&config).ok()?))
}

/// Returns the member that the newest block has removed. Raft removes it before the next block.
fn removed_member(support: &(impl ChannelState + ?Sized), tip: &Tip) -> Option<Member> {
    let (before, config) = before_tip(support)?;
    let metadata = orderer_metadata(&before).ok()?.unwrap_or_default();
    let members = super::members::members(&config, &ConsenterMetadata(metadata.consenter_metadata)).ok()?;
    let remaining = &tip.metadata.consenter_ids;
    members
        .into_iter()
        .find(|member| !remaining.contains(&member.id.0))
}

/// Returns this node's id and log if the newest block has removed it, but the others may still need its vote.
pub fn removed_voter(
    support: &(impl ChannelState + ?Sized),
    log: &dyn Wal,
) -> Option<(ConsenterId, LogState)> {
    let log = log.load(support.channel_id()).ok()?;
    let id = log.identity.as_ref()?.id;
    let remaining = active_config(support).ok()?.consenters.len();
    if !log.members.voters.contains(&id) || log.retired.is_some() || !needs_removed_member(remaining) {
        return None;
    }
    let tip = tip(support, None, remaining).ok()?;
    let removed = removed_member(support, &tip).filter(|member| member.id == id)?;
    (support.own_index(&[removed]).is_some() && loss(&log, &tip).is_none()).then_some((id, log))
}

/// Loads the log from disk. If the log is lost, either starts a new log or records the loss.
fn own_log(
    support: &(impl ChannelState + ?Sized),
    tip: &Tip,
    id: ConsenterId,
    (is_only_member, takes_over): (bool, bool),
    log: &dyn Wal,
) -> Result<LogState, StateError> {
    let channel = support.channel_id();
    let found = log.load(channel)?;
    match lost_log(&found, tip, id, is_only_member, takes_over) {
        LostLog::No => return Ok(found),
        LostLog::Record(identity) => write_identity(channel, log, identity)?,
        LostLog::Reset => {
            log.write(&[(channel.clone(), new_log(id, tip))])?;
            tracing::warn!(%channel, "Starting a new raft log after block [{}]: this node is the channel's only consenter", tip.number.0);
        }
    }
    Ok(log.load(channel)?)
}

/// How to handle a possibly lost log.
#[derive(Debug, PartialEq, Eq)]
enum LostLog {
    /// The log is intact, or the core handles the loss.
    No,
    /// Persist this identity.
    Record(Identity),
    /// Start a new log after the end of the ledger.
    Reset,
}

/// The only member of a channel has no peer to fetch the log from, and no peer relies on its log. The member starts a
/// new log if it is known to have had a log for these blocks, or if another consensus type ordered the blocks.
fn lost_log(found: &LogState, tip: &Tip, id: ConsenterId, is_only_member: bool, takes_over: bool) -> LostLog {
    let Some(identity) = &found.identity else {
        return match tip.number {
            _ if !is_only_member || !found.is_blank() => LostLog::No,
            _ if takes_over => LostLog::Reset,
            BlockNumber::GENESIS => LostLog::No,
            _ => LostLog::Record(Identity::unproven(id)),
        };
    };
    let was_only_member = found.members.voters.iter().all(|voter| *voter == id);
    if identity.id == Identity::UNKNOWN_ID {
        // The ledger's id is never older than the log's id.
        let known = Identity {
            id,
            ..identity.clone()
        };
        LostLog::Record(if is_only_member {
            Identity::unproven(id)
        } else {
            known
        })
    } else if is_only_member
        && was_only_member
        && identity.id == id
        && found.retired.is_none()
        && !identity.is_copied()
        && loss(found, tip).is_some()
    {
        LostLog::Reset
    } else {
        LostLog::No
    }
}

/// Returns the hashes that identify the chain in the ledger.
pub fn origin(support: &(impl ChannelState + ?Sized)) -> Result<Origin, StateError> {
    let hash = |block: Block| block.header.as_ref().map(header_hash);
    let genesis = hash(support.read_block(BlockNumber::GENESIS)?);
    let genesis = genesis.ok_or(StateError::NoHeader(BlockNumber::GENESIS))?;
    let first = support.find_block(BlockNumber(1))?.and_then(hash);
    Ok(Origin { genesis, first })
}

/// Records that a follower will advance the ledger beyond the log. A member whose certificate was rotated returns under
/// the same id once the node has the new certificate.
///
/// That record would mask a log that is already behind the ledger, so the log is first compared with the `newest`
/// block.
pub fn note_pulls(channel: &ChannelId, newest: Option<&Block>, log: &dyn Wal) -> Result<(), LogError> {
    let state = log.load(channel)?;
    let detected = newest.and_then(|newest| loss_before_following(&state, newest));
    let Some(identity) = state.identity else {
        return Ok(());
    };
    if identity.id == Identity::UNKNOWN_ID {
        return log.remove(channel); // the node is not a member now, and will get a fresh id
    }
    let is_intact = detected.is_none() && newest.is_some() && state.retired.is_none();
    if identity.is_copied() && !is_intact {
        return Ok(()); // a loss must remain detectable after `accept-copy`
    }
    let lost = identity.lost.or(detected.map(Loss::Incomplete));
    let followed = Identity { lost, ..identity }.followed();
    followed.map_or(Ok(()), |identity| write_identity(channel, log, identity))
}

/// Returns the reason if part of the log is lost.
fn loss_before_following(log: &LogState, newest: &Block) -> Option<String> {
    // A retired log belongs to an earlier ledger, and `pulled` is at its maximum once a follower has checked the log.
    let is_unchecked = |own: &&Identity| own.pulled != u64::MAX && log.retired.is_none();
    let identity = log.identity.as_ref().filter(is_unchecked)?;
    let metadata = read_block_metadata(newest).ok()??;
    let tip = tip_of(
        BlockNumber(newest.header.as_ref()?.number),
        newest.clone(),
        metadata,
    )
    .ok()?;
    find_loss(log, identity, &tip)
}

fn write_identity(channel: &ChannelId, log: &dyn Wal, identity: Identity) -> Result<(), LogError> {
    let write = LogWrite {
        identity: Some(identity),
        ..LogWrite::default()
    };
    log.write(&[(channel.clone(), write)])
}

/// Returns the parts of the current config that the core needs.
pub(super) fn active_config(support: &(impl ChannelState + ?Sized)) -> Result<ActiveConfig, StateError> {
    let kind = support.consensus_type();
    if kind != ETCDRAFT {
        return Err(StateError::OtherType(kind));
    }
    let metadata = RaftMetadata::read(&support.consensus_metadata(), Severity::Commit)?;
    Ok(ActiveConfig {
        sequence: support.config_seq(),
        batch: support.batch_config(),
        lists_this_node: support
            .own_index(&Member::from_raft_entries(&metadata.consenters))
            .is_some(),
        consenters: metadata.consenters,
        options: metadata.options,
    })
}

/// Reads the ledger's tip for a config with this many consenters. `metadata` is the latest block's Raft metadata, if
/// any.
pub(super) fn tip(
    support: &(impl ChannelState + ?Sized),
    metadata: Option<BlockMetadata>,
    consenters: usize,
) -> Result<Tip, StateError> {
    let number = support.height().tip().ok_or(BlockReadError::EmptyLedger)?;
    let block = support.read_block(number)?;
    let metadata = match metadata {
        Some(metadata) => metadata,
        None => newest_metadata(support, number, consenters)?,
    };
    tip_of(number, block, metadata)
}

pub(super) fn tip_of(
    number: BlockNumber,
    mut block: Block,
    metadata: BlockMetadata,
) -> Result<Tip, StateError> {
    let hash = header_hash(block.header.as_ref().ok_or(StateError::NoHeader(number))?);
    block.metadata.get_or_insert_default().metadata = vec![Bytes::new(); METADATA_SLOTS];
    Ok(Tip {
        number,
        hash,
        metadata,
        entry: block.encode_to_vec().into(),
    })
}

/// Returns the latest Raft metadata in the ledger, or the genesis default if no block has any.
fn newest_metadata(
    support: &(impl ChannelState + ?Sized),
    tip: BlockNumber,
    consenters: usize,
) -> Result<BlockMetadata, StateError> {
    for number in (1..=tip.0).rev().map(BlockNumber) {
        let recorded = read_block_metadata(&support.read_block(number)?);
        if let Some(metadata) = recorded.map_err(|error| StateError::InBlock {
            number,
            source: error.into(),
        })? {
            return Ok(metadata);
        }
    }
    Ok(first_block_metadata(consenters))
}

#[cfg(test)]
mod tests {
    use protos::block::next;

    use super::*;
    use crate::wal::{HardState, MembersAt};

    const OWN: ConsenterId = ConsenterId(1);

    fn tip(number: u64) -> Tip {
        let block = next(BlockNumber(number), &[1; 32], vec![Bytes::from_static(b"x")]);
        let metadata = BlockMetadata {
            consenter_ids: vec![OWN.0],
            next_consenter_id: 2,
            raft_index: 20,
        };
        tip_of(BlockNumber(number), block, metadata).unwrap()
    }

    /// Returns a log that has records but no entries.
    fn emptied(identity: Identity, voters: &[u64]) -> LogState {
        LogState {
            identity: Some(identity),
            hard_state: HardState {
                term: 2,
                vote: 1,
                commit: 20,
            },
            members: MembersAt {
                index: 20,
                voters: voters.iter().copied().map(ConsenterId).collect(),
            },
            ..LogState::default()
        }
    }

    #[test]
    fn single_member_replaces_its_corrupt_log() {
        let damaged = Identity::unreadable(OWN, "damage");
        for (found, is_only_member, expected) in [
            (emptied(damaged.clone(), &[1]), true, LostLog::Reset),
            (emptied(damaged.clone(), &[1]), false, LostLog::No),
            (emptied(damaged.clone(), &[1, 2]), true, LostLog::No),
            (
                emptied(damaged.copied().unwrap_or(Identity::unproven(OWN)), &[1]),
                true,
                LostLog::No,
            ),
        ] {
            assert_eq!(
                lost_log(&found, &tip(7), OWN, is_only_member, false),
                expected,
                "{found:?}"
            );
        }
    }

    #[test]
    fn single_member_without_log_waits_for_operator_confirmation() {
        let nothing = LogState::default();
        let LostLog::Record(unproven) = lost_log(&nothing, &tip(7), OWN, true, false) else {
            panic!("the blocks may be from an old backup");
        };
        assert!(
            unproven
                .lost
                .as_ref()
                .unwrap()
                .to_string()
                .contains("orderer ledger accept-copy")
        );
        let found = emptied(unproven.clone(), &[]);
        assert_eq!(lost_log(&found, &tip(7), OWN, true, false), LostLog::No);
        let found = emptied(unproven.accepted().unwrap(), &[]);
        assert_eq!(lost_log(&found, &tip(7), OWN, true, false), LostLog::Reset);
        assert_eq!(lost_log(&nothing, &tip(0), OWN, true, false), LostLog::No);
        assert_eq!(lost_log(&nothing, &tip(7), OWN, true, true), LostLog::Reset);
        assert_eq!(lost_log(&nothing, &tip(7), OWN, false, false), LostLog::No);
    }

    #[test]
    fn total_log_loss_uses_id_from_ledger() {
        let found = emptied(Identity::unreadable(Identity::UNKNOWN_ID, "damage"), &[]);
        let expected = LostLog::Record(Identity::unreadable(OWN, "damage"));
        assert_eq!(lost_log(&found, &tip(7), OWN, false, false), expected);
        let expected = LostLog::Record(Identity::unproven(OWN));
        assert_eq!(lost_log(&found, &tip(7), OWN, true, false), expected);
    }
}
