//! Reports deposits to the channel exactly once, despite reorganisations and restarts.
//!
//! ```text
//! chain ─► Reader ─► stored ─► broadcast ─► cursor
//!             └──── reorganisation: roll back one group of blocks; events that do not reappear are retracted
//! ```
//!
//! | key | record of this listener |
//! |---|---|
//! | `trail` | the [`Cursor`](super::reader::Cursor) |
//! | `blocks/{first}` | [`StoredEvents`]: the events of a group of blocks, written before any of them is broadcast |
//! | `released` | [`ReleasedRanges`]: completed redemptions |
//! | `again` | the last `ReadAgainFrom` value that was applied |

mod start;

use std::collections::BTreeSet;
use std::sync::Arc;

use alloy_primitives::B256;
use bytes::Bytes;
use futures::future::try_join_all;
use input::advice::{self, NEXT};
use prost::Message;
use services::listeners::{EventError, EventStore, Progress};
use services::modules::resolution::CREDIT_ACCOUNT;
use services::modules::resolution::release::OutsideContract;
use services::wire::resolution::{CreditAccount, Deposit as Source};
use tokio::sync::watch;

use super::blocks::{Blocks, ChainEvent, Deposit};
use super::range_set::RangeSet;
use super::reader::agreement::{is_current, majority, reached};
use super::reader::health::{ProvidersHealth, ReportedFaults};
use super::reader::{Reader, Verdict};
use super::rpc::ProviderError;

pub(crate) use start::Start;

const CURSOR: &[u8] = b"trail";
const RELEASED: &[u8] = b"released";
/// Number of events reported concurrently, so that they share writes.
const BATCH_MAX: usize = 256;

/// The chain as seen by all providers. Responses are returned in the order in which the providers are configured.
pub(crate) trait Chain: Send + Sync {
    /// Returns each provider's latest final block.
    fn heads(&self) -> impl Future<Output = Vec<Result<u64, ProviderError>>> + Send;
    /// Returns each provider's events for these blocks.
    fn blocks(
        &self,
        first: u64,
        last: u64,
    ) -> impl Future<Output = Vec<Result<Blocks, ProviderError>>> + Send;
}

/// An asset and its escrow contract on the chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Escrow {
    pub(crate) asset: String,
    pub(crate) contract: OutsideContract,
}

/// The known state of the contract.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ContractState {
    /// Paid redemptions.
    pub(crate) released: RangeSet,
    /// Whether all final blocks were read.
    pub(crate) is_current: bool,
}

/// The stored events from one group of blocks.
#[derive(Clone, PartialEq, Message)]
struct StoredEvents {
    #[prost(message, repeated, tag = "1")]
    deposits: Vec<KeptDeposit>,
    #[prost(uint64, repeated, tag = "2")]
    released: Vec<u64>,
    /// Number of the last block.
    #[prost(uint64, tag = "3")]
    last: u64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
struct KeptDeposit {
    #[prost(bytes = "bytes", tag = "1")]
    transaction: Bytes,
    #[prost(uint32, tag = "2")]
    position: u32,
    #[prost(bytes = "bytes", tag = "3")]
    account: Bytes,
    #[prost(uint64, tag = "4")]
    amount: u64,
}

/// Half-open ranges, as pairs of bounds.
#[derive(Clone, PartialEq, Message)]
struct ReleasedRanges {
    #[prost(uint64, repeated, tag = "1")]
    bounds: Vec<u64>,
}

/// The part of the listener that reads the chain.
pub(crate) struct Deposits<C> {
    escrow: Escrow,
    chain: C,
    store: Arc<dyn EventStore>,
    reader: Reader,
    health: ProvidersHealth,
    /// Events from blocks that a reorganisation removed, or from a group that was not completed before a restart.
    unconfirmed_events: StoredEvents,
    seen: watch::Sender<ContractState>,
    progress: Progress,
    first_block: u64,
    /// Whether deposits are delayed by providers.
    waiting: ReportedFaults<()>,
}

fn blocks_key(first: u64) -> Vec<u8> {
    [b"blocks/", &first.to_be_bytes()[..]].concat()
}

async fn read<M: Message + Default>(store: &dyn EventStore, key: &[u8]) -> Result<Option<M>, EventError> {
    // An unreadable record counts as missing: the chain is read again.
    let record = store.get(key).await?;
    Ok(record.and_then(|record| M::decode(&record[..]).ok()))
}

/// Whether an earlier run has read any block.
pub(crate) async fn has_started(store: &dyn EventStore) -> Result<bool, EventError> {
    let cursor: Option<super::reader::Cursor> = read(store, CURSOR).await?;
    Ok(cursor.is_some_and(|cursor| cursor.next > 0))
}

impl StoredEvents {
    fn from_blocks(blocks: &Blocks) -> Self {
        let mut kept = Self {
            last: blocks.last,
            ..Self::default()
        };
        for event in &blocks.events {
            match event {
                ChainEvent::Released(number) => kept.released.push(*number),
                ChainEvent::Deposited(deposit) => kept.deposits.push(KeptDeposit::from_deposit(deposit)),
            }
        }
        kept
    }

    fn add(&mut self, more: Self) {
        self.deposits.extend(more.deposits);
        self.released.extend(more.released);
        self.last = self.last.max(more.last);
    }

    fn is_empty(&self) -> bool {
        self.deposits.is_empty() && self.released.is_empty()
    }
}

impl KeptDeposit {
    fn from_deposit(deposit: &Deposit) -> Self {
        let bytes = |hash: &B256| Bytes::copy_from_slice(hash.as_slice());
        Self {
            transaction: bytes(&deposit.transaction),
            position: deposit.position,
            account: bytes(&deposit.account),
            amount: deposit.amount,
        }
    }
}

impl<C: Chain> Deposits<C> {
    /// Resumes from the store. `names` are the providers' names.
    pub(crate) async fn open(
        escrow: Escrow,
        chain: C,
        names: Vec<String>,
        store: Arc<dyn EventStore>,
        start: Start,
        progress: Progress,
    ) -> Result<Self, EventError> {
        progress.note(false);
        let cursor = start.cursor(&*store).await?;
        let mut unconfirmed = StoredEvents::default();
        for first in cursor.taken_back.iter().chain([&cursor.next]) {
            if let Some(kept) = read::<StoredEvents>(&*store, &blocks_key(*first)).await? {
                unconfirmed.add(kept);
            }
        }
        let mut reader = Reader::new(cursor);
        // Events that are not found again are retracted.
        reader.reach(unconfirmed.last);
        let released: ReleasedRanges = read(&*store, RELEASED).await?.unwrap_or_default();
        let ranges = released
            .bounds
            .as_chunks()
            .0
            .iter()
            .map(|&[first, last]| (first, last));
        let seen = ContractState {
            released: RangeSet::from_ranges(ranges),
            is_current: false,
        };
        Ok(Self {
            escrow,
            chain,
            store,
            reader,
            health: ProvidersHealth::new(names),
            unconfirmed_events: unconfirmed,
            seen: watch::Sender::new(seen),
            progress,
            first_block: start.first_block,
            waiting: ReportedFaults::new(),
        })
    }

    /// Subscribes to the state of the contract.
    pub(crate) fn seen(&self) -> watch::Receiver<ContractState> {
        self.seen.subscribe()
    }

    /// Reads new blocks. Returns the latest final block if all blocks up to it were read.
    pub(crate) async fn catch_up(&mut self) -> Result<Option<u64>, EventError> {
        let heads = self.chain.heads().await;
        let reached = reached(&heads);
        self.health.note_heads(&heads);
        self.warn();
        let mut is_agreed = reached.is_some();
        while is_agreed && let Some(asked) = reached.and_then(|reached| self.reader.next(reached)) {
            let responses = self.chain.blocks(asked.0, asked.1).await;
            self.health
                .record_responses(asked, &responses, majority(&responses));
            self.warn();
            match self.reader.evaluate(asked, &responses) {
                Verdict::Read(blocks) => self.take(&blocks).await?,
                Verdict::TakeBack => self.take_back().await?,
                Verdict::Again => {}
                Verdict::Later => is_agreed = false,
            }
        }
        self.seen.send_if_modified(|seen| {
            let before = std::mem::replace(&mut seen.is_current, is_agreed);
            before != is_agreed
        });
        // The listener is not up to date while only some providers have the latest blocks.
        let has_all = is_agreed && is_current(&heads);
        self.progress.note(has_all);
        self.report(has_all);
        Ok(reached.filter(|_| is_agreed))
    }

    async fn take(&mut self, blocks: &Blocks) -> Result<(), EventError> {
        let kept = StoredEvents::from_blocks(blocks);
        let is_empty = kept.is_empty() && self.unconfirmed_events.is_empty();
        self.retract_others(&kept).await?;
        if !is_empty {
            let record = kept.encode_to_vec();
            self.store.set(&blocks_key(blocks.first), &record).await?;
        }
        for deposits in kept.deposits.chunks(BATCH_MAX) {
            let bodies: Vec<_> = deposits.iter().map(|deposit| self.body(deposit)).collect();
            let broadcasts = bodies
                .iter()
                .map(|body| self.store.broadcast(CREDIT_ACCOUNT, body));
            try_join_all(broadcasts).await?;
        }
        self.note_released(&[], &kept.released).await?;
        // The cursor is stored last, so that these blocks are read again after a crash.
        for first in self.reader.add(blocks) {
            self.store.delete(&blocks_key(first)).await?;
        }
        self.save_trail().await
    }

    /// Handles a reorganisation. Events from the removed blocks are kept as unconfirmed, since the new blocks may
    /// contain them too.
    async fn take_back(&mut self) -> Result<(), EventError> {
        let Some(first) = self.reader.take_back() else {
            return Ok(());
        };
        tracing::warn!("the chain was reorganised; rereading from block {first}");
        if self.reader.cursor().groups.is_empty() && first > self.first_block {
            tracing::error!(
                "the chain reorganisation extends below block {first}, which is deeper than this agent can \
                 roll back; compare the contract's balance with the amount in circulation"
            );
        }
        self.save_trail().await?;
        if let Some(kept) = read::<StoredEvents>(&*self.store, &blocks_key(first)).await? {
            self.unconfirmed_events.add(kept);
        }
        Ok(())
    }

    /// Retracts the unconfirmed events, except those that reappear in the new blocks.
    async fn retract_others(&mut self, kept: &StoredEvents) -> Result<(), EventError> {
        if self.unconfirmed_events.is_empty() {
            return Ok(());
        }
        let unconfirmed = std::mem::take(&mut self.unconfirmed_events);
        let again: BTreeSet<_> = kept.deposits.iter().collect();
        let gone = unconfirmed
            .deposits
            .iter()
            .filter(|deposit| !again.contains(deposit));
        let gone: BTreeSet<_> = gone.collect();
        for deposit in gone {
            tracing::warn!(
                "a deposit of {} is no longer on the chain; its transaction was {}",
                deposit.amount,
                hex::encode(&deposit.transaction)
            );
            self.store.retract(CREDIT_ACCOUNT, &self.body(deposit)).await?;
        }
        self.note_released(&unconfirmed.released, &kept.released).await
    }

    async fn note_released(&self, gone: &[u64], new: &[u64]) -> Result<(), EventError> {
        if gone.is_empty() && new.is_empty() {
            return Ok(());
        }
        let mut released = self.seen.borrow().released.clone();
        for number in gone {
            released.remove(*number);
        }
        for number in new {
            released.insert(*number);
        }
        let bounds = released.ranges().flat_map(|(from, to)| [from, to]).collect();
        let record = ReleasedRanges { bounds }.encode_to_vec();
        self.store.set(RELEASED, &record).await?;
        self.seen.send_modify(|seen| seen.released = released);
        Ok(())
    }

    async fn save_trail(&self) -> Result<(), EventError> {
        let record = self.reader.cursor().encode_to_vec();
        self.store.set(CURSOR, &record).await
    }

    /// Returns the resolution body, which all voters must encode identically.
    fn body(&self, deposit: &KeptDeposit) -> Vec<u8> {
        let credit = CreditAccount {
            account: deposit.account.clone(),
            asset: self.escrow.asset.clone(),
            amount: deposit.amount,
            source: Some(Source {
                chain_id: self.escrow.contract.chain_id,
                contract: Bytes::copy_from_slice(&self.escrow.contract.address),
                transaction: deposit.transaction.clone(),
                position: deposit.position,
            }),
        };
        credit.encode_to_vec()
    }

    /// Logs new provider faults immediately.
    fn warn(&mut self) {
        for fault in self.health.new_warnings() {
            warn_about(&fault);
        }
        self.progress.warn(self.health.faults());
    }

    /// Logs the changes since the last round.
    fn report(&mut self, has_all: bool) {
        for line in self.health.report() {
            match line {
                Ok(good) => tracing::info!("{good}"),
                Err(bad) => warn_about(&bad),
            }
        }
        if !self.waiting.note((!has_all).then_some(())) {
            return;
        }
        let asset = &self.escrow.asset;
        if has_all {
            tracing::info!("the providers agree; reading deposits of {asset}");
        } else {
            tracing::warn!(
                "no majority of the providers agrees on the latest blocks, so recent deposits of {asset} are \
                 delayed; next: check the log for provider warnings, and add or replace providers"
            );
        }
    }
}

fn warn_about(fault: &str) {
    let usual = "no action is needed as long as deposits are still credited; otherwise replace the provider";
    let (cause, next) = advice::split(fault);
    tracing::warn!("{cause}{NEXT}{}", next.unwrap_or(usual));
}

#[cfg(test)]
mod tests;
