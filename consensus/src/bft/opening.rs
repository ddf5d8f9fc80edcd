//! Loads the initial state of a chain from the ledger, the current config and the log.
//!
//! A member must never contradict its votes. If its log is missing, is truncated, was copied, or predates the channel's
//! removal from the node, the member does not vote until the others have decided every position at which it may have
//! voted (`docs/spec/bft.md` §3.11). The node remains a member in the meantime.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use configtx::Bundle;
use configtx::bft::BftOptionsError;
use configtx::bundle::BundleError;
use configtx::consensus_metadata::{BFT, ConsensusMetadataError, Consenters, consenters_of};
use protos::block::{MetadataError, header_hash, is_config_block, last_config};
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, ConsenterId, Height};

use super::core::{BlockRequests, HistoryLimits, RequestHistory, Start, Tip};
use super::ledger_only::{
    self, VoteHistory, is_marked_lost, is_truncated, kept, mark_incomplete, next_record, verify_own_vote,
};
use super::options::BftConfig;
use super::proposal::{BadProposal, Decision};
use super::request::{Request, RequestId};
use crate::consenter::HandleChainError;
use crate::member::{Member, MemberIdentity};
use crate::meter::{ChainMeter, NoMeter};
use crate::requirements::HistoryWindow;
use crate::saving::{Exit, Exits, Saver, restore};
use crate::support::{BlockReadError, ConsenterSupport, Keys};
use crate::wal::{LogError, LogState, LogWrite, SavedEnvelopes, Wal};

/// Time limit for ordering accepted envelopes during a shutdown, if other members can continue.
const HALT_TIMEOUT: Duration = Duration::from_secs(2);

/// At a start, the history extends beyond the common window up to this multiple of its size, and up to this number of
/// blocks. Both limits bound the startup time.
const RELOADED_WINDOWS_MAX: usize = 16;
const RELOADED_BLOCKS_MAX: usize = 256;

/// The read-only part of [`ConsenterSupport`], whose documentation applies to these methods.
pub trait StoredChannel: Keys {
    fn channel(&self) -> &ChannelId;
    fn bundle(&self) -> Arc<Bundle>;
    fn ledger_height(&self) -> Height;
    fn stored_block(&self, number: BlockNumber) -> Result<Option<Block>, String>;
    fn own_index(&self, members: &[Member]) -> Option<usize>;
    fn first_local_block(&self) -> BlockNumber;

    fn history_limits(&self) -> HistoryLimits {
        HistoryLimits::default()
    }

    fn chain_meter(&self) -> Arc<dyn ChainMeter> {
        Arc::new(NoMeter)
    }
}

impl StoredChannel for dyn ConsenterSupport + '_ {
    fn channel(&self) -> &ChannelId {
        self.channel_id()
    }

    fn bundle(&self) -> Arc<Bundle> {
        self.config()
    }

    fn ledger_height(&self) -> Height {
        self.height()
    }

    fn stored_block(&self, number: BlockNumber) -> Result<Option<Block>, String> {
        self.block(number)
    }

    fn own_index(&self, members: &[Member]) -> Option<usize> {
        self.own_place(members)
    }

    fn first_local_block(&self) -> BlockNumber {
        self.first_unpruned()
    }

    fn chain_meter(&self) -> Arc<dyn ChainMeter> {
        self.meter()
    }
}

/// The initial state of a chain.
pub struct InitialState {
    pub start: Start,
    /// Written together with the first record, if the log does not belong to this member yet.
    pub new_log: Option<LogWrite>,
    pub saver: Saver,
}

/// Loads the initial state of a chain. `seed` must be unique for each chain. Performs blocking I/O.
pub(super) fn open(
    support: &dyn ConsenterSupport,
    log: &dyn Wal,
    seed: u64,
) -> Result<InitialState, HandleChainError> {
    let channel = support.channel_id();
    let load = || log.load(channel);
    // If this write fails, the next start finds the same evidence.
    let mark = |write| drop(log.write(&[(channel.clone(), write)]));
    let mut state = initial_state(support, load, mark, seed)?;
    state.start.batch_interval_max = support.batch_config().cut_interval();
    Ok(state)
}

/// Derives the initial state from the ledger and from the log that `load` returns. If the ledger proves that the log is
/// incomplete, calls `mark` with a write that records this.
pub fn initial_state(
    support: &(impl StoredChannel + ?Sized),
    load: impl FnOnce() -> Result<LogState, LogError>,
    mark: impl FnOnce(LogWrite),
    seed: u64,
) -> Result<InitialState, HandleChainError> {
    let newest = newest_block(support)?;
    let config = current_config(support)?;
    let id = config.own_id.ok_or(HandleChainError::NotMember)?;
    let tip = tip_of(&newest, &config)?;
    let found = load().map_err(OpenError::Log)?;
    let newest_blocks = newest_blocks(support);
    let kept = kept(&found);
    let has_lost_votes = config.members.len() > 1
        && config.member(id).is_some_and(|own| {
            is_truncated(
                &found,
                own,
                &newest_blocks,
                |block, current, message, signature| {
                    let former = identity_for(support, block, id)
                        .filter(|_| !was_unlisted_after(block, &newest_blocks, id));
                    verify_own_vote(support, former.as_ref().unwrap_or(current), message, signature)
                },
            )
        });
    if has_lost_votes {
        mark(mark_incomplete(id));
    }
    let may_have_forgotten = match kept {
        VoteHistory::Records(_) | VoteHistory::OtherType => has_lost_votes,
        // The original of a copied log may contain later votes. The only member of a channel has no votes that others
        // rely on.
        VoteHistory::Copy => true,
        VoteHistory::Nothing if config.members.len() == 1 => false,
        // A node cannot have signed a block before it became a member. If the node has also lost its blocks, the core
        // detects the node's signatures in the fetched blocks.
        VoteHistory::Nothing => is_marked_lost(&found) || was_member_before(support, &newest)?,
    };
    let new_log = new_log(&found, &kept, id);
    let start = Start {
        tip,
        records: match kept {
            VoteHistory::Records(records) if !may_have_forgotten => records,
            _ => Vec::new(),
        },
        next_record: next_record(&found),
        may_have_forgotten,
        history: history(support, &newest_blocks),
        waiting: waiting(support, &found.saved),
        halt_time: HALT_TIMEOUT,
        batch_interval_max: None,
        seed,
        config,
    };
    let saver = Saver::new(&found.saved);
    Ok(InitialState {
        start,
        new_log,
        saver,
    })
}

/// Returns the data to write with the first record, so that the next start recognizes the log as this member's.
fn new_log(found: &LogState, kept: &VoteHistory, id: ConsenterId) -> Option<LogWrite> {
    let is_own =
        matches!(kept, VoteHistory::Records(_)) && found.identity.as_ref().is_some_and(|own| own.id == id);
    (!is_own).then(|| LogWrite {
        resets: !matches!(kept, VoteHistory::Records(_)),
        ..ledger_only::new_log(id)
    })
}

/// Adds `new_log` to the first write that has records. A non-voting member writes no records, and must remain
/// non-voting after a restart.
pub fn claim_log(new_log: &mut Option<LogWrite>, write: &mut LogWrite) {
    if let Some(new_log) = new_log.take_if(|_| !write.entries.is_empty()) {
        write.resets |= new_log.resets;
        write.identity = new_log.identity;
    }
}

/// Whether this node was already a member when the last block was decided.
fn was_member_before(support: &(impl StoredChannel + ?Sized), newest: &Block) -> Result<bool, OpenError> {
    if !is_config_block(newest) {
        return Ok(true);
    }
    let Some(config) = config_before(support, newest)? else {
        return Ok(false);
    };
    let index = match consenters_of(config.orderer())? {
        Consenters::Solo => None,
        Consenters::Raft(consenters) => support.own_index(&Member::from_raft_entries(&consenters)),
        Consenters::Bft(_) => support.own_index(&Member::listed(&config)),
    };
    Ok(index.is_some())
}

/// Returns the config under which `block` was decided, or `None` for the genesis block.
fn config_before(
    support: &(impl StoredChannel + ?Sized),
    block: &Block,
) -> Result<Option<Bundle>, OpenError> {
    let Some(before) = number_of(block).0.checked_sub(1) else {
        return Ok(None);
    };
    let before = read(support, BlockNumber(before))?;
    Ok(Some(Bundle::from_block(&read(
        support,
        newest_config(&before)?,
    )?)?))
}

/// Returns the identity with which member `id` could sign `block`, if the config of that time is readable.
fn identity_for(
    support: &(impl StoredChannel + ?Sized),
    block: &Block,
    id: ConsenterId,
) -> Option<MemberIdentity> {
    let mut members = Member::listed(&config_before(support, block).ok()??).into_iter();
    members.find(|member| member.id == id)?.identity
}

/// Whether a config in `block` or in a later one of `newest` lacks `id`. The ID may since have gone to another node.
fn was_unlisted_after(block: &Block, newest: &[Block], id: ConsenterId) -> bool {
    let later = newest.iter().filter(|later| number_of(later) >= number_of(block));
    later
        .filter(|later| is_config_block(later))
        .filter_map(|later| Bundle::from_block(later).ok())
        .any(|config| Member::listed(&config).iter().all(|member| member.id != id))
}

/// Rebuilds the history from the blocks of the common window, and from the readable blocks before them.
fn history(support: &(impl StoredChannel + ?Sized), common: &[Block]) -> RequestHistory {
    let limits = support.history_limits();
    let mut window = HistoryWindow::new(limits.common_bytes * (RELOADED_WINDOWS_MAX - 1));
    let end = common.first().map_or(0, |block| number_of(block).0);
    let older: Vec<_> = (support.first_local_block().0.max(1)..end)
        .rev()
        .take(RELOADED_BLOCKS_MAX.saturating_sub(common.len()))
        .map_while(|number| read(support, BlockNumber(number)).ok())
        .take_while(|block| window.includes(block))
        .map(|block| BlockRequests::from_block(&block))
        .collect();
    let common = common.iter().map(BlockRequests::from_block);
    RequestHistory::new(limits, older.into_iter().rev().chain(common))
}

/// Returns the blocks of the common window, oldest first.
fn newest_blocks(support: &(impl StoredChannel + ?Sized)) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut window = HistoryWindow::new(support.history_limits().common_bytes);
    for number in (1..support.ledger_height().0).rev() {
        let block = match support.stored_block(BlockNumber(number)) {
            Ok(Some(block)) => block,
            // The block was pruned before the channel used BFT, or by a version that did not keep these blocks.
            Ok(None) => {
                tracing::warn!(
                    channel = %support.channel(),
                    "Block [{number}] was pruned and is not archived: envelopes in this or earlier blocks \
                     may be ordered again if a client resubmits them"
                );
                break;
            }
            // The block is corrupt, and is repaired while the chain runs. The history records the gap.
            Err(_) => continue,
        };
        if !window.includes(&block) {
            break;
        }
        blocks.push(block);
    }
    blocks.reverse();
    blocks
}

/// Returns the saved envelopes that are not yet in a block.
fn waiting(support: &(impl StoredChannel + ?Sized), saved: &SavedEnvelopes) -> Vec<Request> {
    let (channel, height) = (support.channel(), support.ledger_height());
    let restored = restore(
        channel,
        saved,
        height,
        |number| read(support, number),
        RequestId::from_entry,
    );
    let (mut requests, mut exits) = (Vec::new(), Exits::default());
    for one in restored.envelopes {
        match Request::new(one.into_submission()) {
            Ok(request) => requests.push(request),
            Err(error) => exits.leave(1, &Exit::Rejected(error.to_string())),
        }
    }
    exits.report(channel, &*support.chain_meter());
    requests
}

/// Why a BFT chain cannot use the ledger, the current config or the log.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("the channel's consensus type is {0}")]
    OtherType(String),
    #[error("the ledger is empty")]
    EmptyLedger,
    #[error(transparent)]
    Read(Box<dyn Error + Send + Sync>),
    #[error("block {0} has no header")]
    NoHeader(BlockNumber),
    #[error("block {0}: {1}")]
    Decision(BlockNumber, #[source] BadProposal),
    #[error("block {0}: {1}")]
    LastConfig(BlockNumber, #[source] MetadataError),
    #[error(transparent)]
    Bundle(#[from] BundleError),
    #[error(transparent)]
    Consenters(#[from] ConsensusMetadataError),
    #[error(transparent)]
    Options(#[from] BftOptionsError),
    #[error(transparent)]
    Log(LogError),
}

impl From<OpenError> for HandleChainError {
    fn from(error: OpenError) -> Self {
        let reason = error.to_string();
        Self::Unusable { reason }
    }
}

/// Returns the current config in the form that the core uses.
pub fn current_config(support: &(impl StoredChannel + ?Sized)) -> Result<BftConfig, OpenError> {
    let bundle = support.bundle();
    let kind = &bundle.orderer().consensus_type.kind;
    if kind != BFT {
        return Err(OpenError::OtherType(kind.clone()));
    }
    let last_config = newest_config(&newest_block(support)?)?;
    consenters_of(bundle.orderer())?; // fails if the config lists no consenters
    let members = Member::listed(&bundle);
    let own = support.own_index(&members).map(|index| members[index].id);
    Ok(BftConfig::new(&bundle, last_config, members, own)?)
}

/// Returns the ledger's tip. `config` is the active config after that block.
pub fn tip(support: &(impl StoredChannel + ?Sized), config: &BftConfig) -> Result<Tip, OpenError> {
    tip_of(&newest_block(support)?, config)
}

fn tip_of(newest: &Block, config: &BftConfig) -> Result<Tip, OpenError> {
    let number = number_of(newest);
    let header = newest.header.as_ref().ok_or(OpenError::NoHeader(number))?;
    let decision = Decision::from_block(newest, config.sequence);
    Ok(Tip {
        number,
        hash: header_hash(header),
        decision: decision.map_err(|error| OpenError::Decision(number, error))?,
    })
}

fn newest_block(support: &(impl StoredChannel + ?Sized)) -> Result<Block, OpenError> {
    read(
        support,
        support.ledger_height().tip().ok_or(OpenError::EmptyLedger)?,
    )
}

fn read(support: &(impl StoredChannel + ?Sized), number: BlockNumber) -> Result<Block, OpenError> {
    let found = support.stored_block(number).map_err(BlockReadError::Unreadable);
    let block = found.and_then(|block| block.ok_or(BlockReadError::Missing(number)));
    block.map_err(|error| OpenError::Read(error.into()))
}

fn number_of(block: &Block) -> BlockNumber {
    BlockNumber(block.header.as_ref().map_or(0, |header| header.number))
}

/// Returns the number of the config block that is active after `block`.
fn newest_config(block: &Block) -> Result<BlockNumber, OpenError> {
    let number = number_of(block);
    if is_config_block(block) {
        return Ok(number);
    }
    last_config(block).map_err(|error| OpenError::LastConfig(number, error))
}

#[cfg(test)]
mod tests;
