//! A replica of a channel's state, kept up to date with its blocks.
//!
//! ```text
//! orderers ──> sdk: verified blocks ──> fold ──> one write ──> Position ──> subscribers
//! ```
//!
//! The replica can be deleted and rebuilt from the first block. After a crash, a few blocks are applied again.

mod applier;
mod compare;
mod dry_run;
pub mod gate;
mod hash;
pub mod history;
pub(crate) mod orders;
pub mod snapshot;
mod source;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use configtx::Bundle;
use futures::FutureExt as _;
use protos::{SealedBlock, TxId};
use sdk::envelope::{EnvelopeSigner, SignedEnvelope};
use sdk::{Blocks, Client, SignError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::account::{Account, ChannelTag};
use crate::fold::{FoldError, Source as _, StateTx, Writes, try_sign};
use crate::modules::sums::{self, WrongSum};
use crate::modules::{Rules, RulesVersion};
use crate::receipt::{Receipt, RecentChanges};
use crate::store::{Store, StoreError, View};
use crate::tasks::TaskGroup;
use crate::wire::clock::Digest;
use crate::wire::replica::{Event, Outcome, Tip};
use applier::{EVENTS, OUTCOMES, about_key, event_key, swap_closing_key};
use gate::Gate;
use source::{Source, Switched};

pub use applier::BlockApplier;

/// While there is a backlog, the position is published after blocks of this size.
const BATCH_BYTES_MAX: usize = 8 << 20;
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The fold counts as behind after a continuous backlog of this duration.
const BUSY_THRESHOLD: Duration = Duration::from_secs(2);
const FAR_BEHIND: &str =
    "this agent is far behind the orderers; until it catches up, it only refutes old payment channel states";

/// Why a replica cannot make progress.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReplicaError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Fold(#[from] FoldError),
    /// The blocks do not extend the chain that has been applied so far.
    #[error(
        "block {number} does not link to the previously applied block: the orderers have a different chain; \
         ask their operators which chain is correct, then run `ordain-agent state rebuild`"
    )]
    OtherChain { number: u64 },
    /// A block that the orderers signed cannot be decoded.
    #[error("cannot read block {number}: {reason}")]
    Unreadable { number: u64, reason: String },
}

impl ReplicaError {
    /// Whether the same block will fail again.
    fn is_permanent(&self) -> bool {
        matches!(
            self,
            Self::Fold(FoldError::NoRules { .. }) | Self::OtherChain { .. } | Self::Unreadable { .. }
        )
    }
}

/// A module whose state differs between this agent and the majority of the tickers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub module: String,
    /// The first and last block that may have caused the difference.
    pub blocks: (u64, u64),
}

/// The progress of a replica.
#[derive(Clone, Debug)]
pub struct Position {
    /// Number of applied blocks.
    pub height: u64,
    pub beat: u64,
    /// Number of the next event.
    pub next_event: u64,
    pub config: Arc<Bundle>,
    /// The rules version of the next block.
    pub rules: RulesVersion,
    /// Set if other agents derived a different state from the same blocks.
    pub difference: Option<Difference>,
    /// Whether the fold is working through a backlog or is stuck. `false` does not mean that the replica is current:
    /// the [`gate`] decides that.
    pub is_behind: bool,
    /// Describes the rules that this program lacks, and the future block from which they are needed.
    pub lacks: Option<String>,
    /// The error that currently blocks progress.
    pub trouble: Option<String>,
    /// Whether this program is unable to apply the next block.
    pub is_stuck: bool,
}

pub(crate) fn read_state<T>(store: &Store, read: impl FnOnce(&StateTx<'_>) -> T) -> Result<T, StoreError> {
    let view = store.view()?;
    let (none, fault) = (Writes::new(), std::cell::RefCell::default());
    let value = read(&StateTx::new(&view, &none, &fault, ""));
    match fault.into_inner() {
        None => Ok(value),
        Some(fault) => Err(store.error(fault.to_string())),
    }
}

/// The replica of one channel. Cheap to clone.
#[derive(Clone)]
pub struct Replica {
    store: Store,
    channel: ChannelTag,
    account: Option<Account>,
    position: watch::Receiver<Position>,
    gate: Gate,
    changes: RecentChanges,
}

impl Replica {
    /// Resumes from the state in `store`, or starts from `genesis`, and follows the channel until `task_group` stops.
    /// Records the results of the orders of `account`.
    pub fn start(
        account: Option<Account>,
        client: Client,
        genesis: &SealedBlock,
        rules: Rules,
        store: Store,
        task_group: &TaskGroup,
    ) -> Result<Self, ReplicaError> {
        let own = client.signer().creator().clone();
        let mut applier = BlockApplier::open(store.clone(), genesis, rules, own)?;
        applier.account = account;
        let begin = applier.position();
        if let Some(missing) = &begin.lacks {
            warn(&client, missing);
        }
        let (position, seen) = watch::channel(begin);
        let gate = Gate::new(client.clone(), store.clone(), seen.clone());
        let changes = applier.changes.clone();
        let follower = Follower {
            client: client.discarding_blocks(),
            source: Source::new(gate.clone()),
            applier,
            position,
            busy: None,
            is_stuck: false,
        };
        task_group.spawn(follower.run());
        gate.start(task_group);
        Ok(Self {
            store,
            channel: ChannelTag(*genesis.hash()),
            account,
            position: seen,
            gate,
            changes,
        })
    }

    /// Returns the gate. Other code gets the gate from the submitter, which sends the gate's probes.
    pub(crate) fn gate(&self) -> &Gate {
        &self.gate
    }

    pub fn channel(&self) -> &ChannelTag {
        &self.channel
    }

    /// Signs a message for a module under the rules of the next block.
    pub(crate) fn sign(
        &self,
        signer: &EnvelopeSigner,
        module: &str,
        data: Bytes,
    ) -> Result<SignedEnvelope, SignError> {
        let rules = self.position.borrow().rules;
        try_sign(signer, &self.channel, rules, module, data)
    }

    /// Returns the replica's position, which is updated with each block.
    pub fn position(&self) -> watch::Receiver<Position> {
        self.position.clone()
    }

    /// Returns once the replica has all blocks that exist now. Waits while too few orderers respond. Queries the
    /// orderers of the client that the replica was started with.
    pub async fn catch_up(&self, _client: &Client) {
        self.gate.catch_up().await;
    }

    /// Returns the error that currently prevents writing the replica's file, if any.
    pub fn disk_trouble(&self) -> Option<String> {
        self.store.trouble()
    }

    /// Reads a consistent view of the current state.
    pub fn read<T>(&self, read: impl FnOnce(&StateTx<'_>) -> T) -> Result<T, StoreError> {
        read_state(&self.store, read)
    }

    /// Checks all sums of funds and returns the mismatches. Slow if there are many accounts.
    pub fn wrong_sums(&self) -> Result<Vec<WrongSum>, StoreError> {
        let wrong = sums::check(&self.store.view()?);
        wrong.map_err(|error| self.store.error(error.to_string()))
    }

    /// Returns the digests of all modules at the start of the current beat.
    pub fn beat_digests(&self) -> Vec<Digest> {
        // An unreadable tip has already stopped the fold.
        let tip = self.store.view().and_then(|view| read_tip(&self.store, &view));
        tip.unwrap_or_default().beat_digests
    }

    /// Returns up to `max` events, starting at number `first`.
    pub fn events(&self, first: u64, max: usize) -> Result<Vec<(u64, Event)>, StoreError> {
        let records = self.store.scan(&event_key(first), &[EVENTS + 1], max)?;
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            let number = key.get(1..).and_then(|number| number.try_into().ok());
            let number = number.ok_or_else(|| self.store.unreadable(&key, &"malformed key"))?;
            Ok((u64::from_be_bytes(number), self.store.decode(&key, &value)?))
        };
        records.into_iter().map(read).collect()
    }

    /// Returns up to `max` events about one payment channel, sub-channel or lock hash, starting at number `first`. Uses
    /// an index, so other events add no cost.
    pub fn events_about(&self, id: &[u8], first: u64, max: usize) -> Result<Vec<(u64, Event)>, StoreError> {
        let mut events = Vec::new();
        for (key, _) in self
            .store
            .scan(&about_key(id, first), &about_key(id, u64::MAX), max)?
        {
            if let Some(number) = key.last_chunk() {
                events.extend(self.events(u64::from_be_bytes(*number), 1)?);
            }
        }
        Ok(events)
    }

    /// Returns the latest message that changed the payment channel or swap channel `id`, if it was applied recently.
    pub fn newest_change(&self, id: &[u8]) -> Option<Receipt> {
        self.changes.newest(id)
    }

    /// Returns the outcome of a message from this agent, once it is in a block.
    pub fn outcome(&self, tx_id: &TxId) -> Result<Option<Outcome>, StoreError> {
        self.store.read(&[&[OUTCOMES], &tx_id.as_bytes()[..]].concat())
    }

    /// Returns the event that started a swap channel's dispute. Returns `None` if there is no dispute, or if this
    /// replica did not itself apply the block that started it.
    pub fn swap_closing(&self, id: &[u8]) -> Result<Option<Event>, StoreError> {
        self.store.read(&swap_closing_key(id))
    }
}

/// Applies the blocks of a channel for the lifetime of the replica.
struct Follower {
    client: Client,
    source: Source,
    applier: BlockApplier,
    position: watch::Sender<Position>,
    /// Start of the current continuous backlog.
    busy: Option<Instant>,
    /// Whether this program is unable to apply the next block.
    is_stuck: bool,
}

impl Follower {
    async fn run(mut self) {
        loop {
            let Ok(last_error) = self.read().await else {
                continue; // retry with a faster orderer
            };
            warn(&self.client, &last_error);
            // Some blocks may have been applied before the error.
            self.publish_position(Some(last_error));
            sleep(RETRY_DELAY).await;
            if self.is_stuck {
                self.source.failed();
            }
        }
    }

    /// Opens a stream and applies its blocks. Returns the reason why the stream ended.
    async fn read(&mut self) -> Result<String, Switched> {
        let next = self.applier.position().height;
        match self.source.wait(self.client.blocks(next)).await? {
            Ok(mut blocks) => {
                self.position
                    .send_if_modified(|position| position.trouble.take().is_some());
                self.apply_stream(&mut blocks).await
            }
            Err(error) => Ok(error.to_string()),
        }
    }

    async fn apply_stream(&mut self, blocks: &mut Blocks) -> Result<String, Switched> {
        loop {
            let next = if let Some(next) = blocks.next_batch(BATCH_BYTES_MAX).now_or_never() {
                next
            } else {
                self.rest();
                self.source.wait(blocks.next_batch(BATCH_BYTES_MAX)).await?
            };
            let together = match next {
                Ok(Some(blocks)) => blocks,
                Ok(None) => return Ok("the agent is shutting down".to_owned()),
                Err(error) => return Ok(error.to_string()),
            };
            self.source.delivered();
            let behind_at = *self.busy.get_or_insert_with(Instant::now) + BUSY_THRESHOLD;
            let taken = {
                let mut taking = std::pin::pin!(self.applier.take(together));
                if let Ok(taken) = timeout_at(behind_at, &mut taking).await {
                    taken
                } else {
                    // A full disk can block the write indefinitely, and other components must refute old states in the
                    // meantime.
                    let falls_behind =
                        |position: &mut Position| !std::mem::replace(&mut position.is_behind, true);
                    if self.position.send_if_modified(falls_behind) {
                        warn(&self.client, FAR_BEHIND);
                    }
                    taking.await
                }
            };
            self.is_stuck = taken.as_ref().is_err_and(ReplicaError::is_permanent);
            if let Err(error) = taken {
                return Ok(error.to_string());
            }
            self.publish_position(None);
        }
    }

    /// Records that there is currently no backlog.
    fn rest(&mut self) {
        self.busy = None;
        let is_behind = self.is_stuck;
        self.position
            .send_if_modified(|position| std::mem::replace(&mut position.is_behind, is_behind) != is_behind);
    }

    /// Publishes the current position.
    fn publish_position(&self, last_error: Option<String>) {
        let is_busy = self.busy.is_some_and(|since| since.elapsed() > BUSY_THRESHOLD);
        let is_behind = is_busy || self.is_stuck;
        let now = Position {
            is_behind,
            is_stuck: self.is_stuck,
            trouble: last_error,
            ..self.applier.position()
        };
        let missing = now.lacks.clone();
        let before = self.position.send_replace(now);
        if let Some(missing) = missing.filter(|missing| before.lacks.as_ref() != Some(missing)) {
            warn(&self.client, &missing);
        }
        if is_behind && !before.is_behind {
            warn(&self.client, FAR_BEHIND);
        }
    }
}

fn warn(client: &Client, what: &str) {
    tracing::warn!("channel {}: {what}", client.signer().channel());
}

/// Reads the progress of the fold. A new file has the default tip.
fn read_tip(store: &Store, view: &View) -> Result<Tip, StoreError> {
    let value = view
        .get(applier::TIP)
        .map_err(|error| store.error(error.to_string()))?;
    value.map_or_else(|| Ok(Tip::default()), |value| store.decode(applier::TIP, &value))
}
