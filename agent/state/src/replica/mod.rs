//! A copy of a channel's state that follows the blocks.
//!
//! ```text
//! orderers ──> sdk: verified blocks ──> fold ──> one write ──> Position ──> whoever waits for it
//! ```
//!
//! The copy can be deleted: it is made again from the first block. A crash means that a few blocks are folded once more.

mod compare;
mod dry_run;
pub mod gate;
mod hash;
pub mod history;
mod keeper;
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
use tokio::time::{Instant, sleep, timeout};

use crate::account::ChannelTag;
use crate::fold::state::Record;
use crate::fold::{FoldError, Source as _, StateTx, Writes, try_sign};
use crate::life::TaskGroup;
use crate::modules::sums::{self, WrongSum};
use crate::modules::{Rules, RulesVersion};
use crate::receipt::{Receipt, RecentChanges};
use crate::store::{Store, StoreError, View};
use crate::wire::clock::Digest;
use crate::wire::replica::{Event, Outcome, Tip};
use gate::Gate;
use keeper::{EVENTS, OUTCOMES, about_key, event_key, swap_closing_key};
use source::{Source, Switched};

#[allow(deprecated, reason = "earlier names stay")]
pub use keeper::{BlockApplier, Keeper};

/// Blocks that are folded before the state is written, while there are more.
const TOGETHER_MAX: usize = 64;
const PAUSE: Duration = Duration::from_secs(1);
/// After so long a time in which there were always more blocks, the fold counts as behind.
const BUSY_TIME_MAX: Duration = Duration::from_secs(2);

/// Why a replica does not go on.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ReplicaError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Fold(#[from] FoldError),
    /// The blocks are not those of the chain that was folded so far.
    #[error(
        "block {number} does not follow the one that was folded before it: the orderers have another chain; ask their \
         operators which one is right, and then run `ordain-agent state rebuild`"
    )]
    OtherChain { number: u64 },
    /// A block that its orderers have signed, and that holds no block.
    #[error("block {number} cannot be read: {reason}")]
    Unreadable { number: u64, reason: String },
}

impl ReplicaError {
    /// Whether the same block will be refused again.
    fn is_lasting(&self) -> bool {
        matches!(
            self,
            Self::Fold(FoldError::NoRules { .. }) | Self::OtherChain { .. } | Self::Unreadable { .. }
        )
    }
}

/// The majority of the tickers has another state of a module than this agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub module: String,
    /// The first block that may have made it, and the last one.
    pub blocks: (u64, u64),
}

/// How far a replica has come.
#[derive(Clone, Debug)]
pub struct Position {
    /// Blocks that were folded.
    pub height: u64,
    pub beat: u64,
    /// Number of the next event.
    pub next_event: u64,
    pub config: Arc<Bundle>,
    /// The version of all rules by which the next block goes.
    pub rules: RulesVersion,
    /// Other agents have come to another state by the same blocks.
    pub difference: Option<Difference>,
    /// The fold is working through a backlog, or stuck. False does not mean that the replica is current: the [`gate`] decides that.
    pub is_behind: bool,
    /// What this program lacks to fold on from a later block on, and from which.
    pub lacks: Option<String>,
    /// Why it does not go on at the moment.
    pub trouble: Option<String>,
    /// The next block cannot be folded by this program.
    pub is_stuck: bool,
}

fn read_state<T>(store: &Store, read: impl FnOnce(&StateTx<'_>) -> T) -> Result<T, StoreError> {
    let view = store.view()?;
    let (none, fault) = (Writes::new(), std::cell::RefCell::default());
    let value = read(&StateTx::new(&view, &none, &fault, ""));
    match fault.into_inner() {
        None => Ok(value),
        Some(fault) => Err(store.error(fault.to_string())),
    }
}

/// The copy of one channel. Cheap to clone.
#[derive(Clone)]
pub struct Replica {
    store: Store,
    channel: ChannelTag,
    position: watch::Receiver<Position>,
    gate: Gate,
    changes: RecentChanges,
}

impl Replica {
    /// Goes on with the copy in `store`, or begins a new one with `genesis`, and follows the channel as long as `life` lasts.
    pub fn start(
        client: Client,
        genesis: &SealedBlock,
        rules: Rules,
        store: Store,
        life: &TaskGroup,
    ) -> Result<Self, ReplicaError> {
        let own = client.signer().creator().clone();
        let keeper = BlockApplier::open(store.clone(), genesis, rules, own)?;
        let begin = keeper.position();
        if let Some(lacks) = &begin.lacks {
            warn(&client, lacks);
        }
        let (position, seen) = watch::channel(begin);
        let gate = Gate::new(client.clone(), store.clone(), seen.clone());
        let changes = keeper.changes.clone();
        let follower = Follower {
            client,
            source: Source::new(gate.clone()),
            keeper,
            position,
            busy: None,
            is_stuck: false,
        };
        life.spawn(follower.run());
        gate.start(life);
        Ok(Self {
            store,
            channel: ChannelTag(*genesis.hash()),
            position: seen,
            gate,
            changes,
        })
    }

    /// Others get it from the submitter, which sends its probes.
    pub(crate) fn gate(&self) -> &Gate {
        &self.gate
    }

    pub fn channel(&self) -> &ChannelTag {
        &self.channel
    }

    /// Signs a message for a module, as the next block takes it.
    pub(crate) fn sign(
        &self,
        signer: &EnvelopeSigner,
        module: &str,
        data: Bytes,
    ) -> Result<SignedEnvelope, SignError> {
        let rules = self.position.borrow().rules;
        try_sign(signer, &self.channel, rules, module, data)
    }

    /// How far it has come; changes with each block.
    pub fn position(&self) -> watch::Receiver<Position> {
        self.position.clone()
    }

    /// Returns when it has all blocks that exist now. Waits while too few of its orderers respond. It asks the orderers of the
    /// client that it was started with.
    pub async fn catch_up(&self, _client: &Client) {
        self.gate.catch_up().await;
    }

    /// Why its file is not written at the moment, if that is so.
    pub fn disk_trouble(&self) -> Option<String> {
        self.store.trouble()
    }

    /// Reads the state as it is now, with the position that it belongs to.
    pub fn read<T>(&self, read: impl FnOnce(&StateTx<'_>) -> T) -> Result<T, StoreError> {
        read_state(&self.store, read)
    }

    /// Adds up all money, and returns the sums that are wrong. Takes a while where there are many accounts.
    pub fn wrong_sums(&self) -> Result<Vec<WrongSum>, StoreError> {
        let wrong = sums::check(&self.store.view()?);
        wrong.map_err(|error| self.store.error(error.to_string()))
    }

    /// The digests of all modules as they were when the beat in force began.
    pub fn beat_digests(&self) -> Vec<Digest> {
        // One that cannot be read has stopped the fold.
        let tip = self.store.view().and_then(|view| read_tip(&self.store, &view));
        tip.unwrap_or_default().beat_digests
    }

    /// Events from `first` on, at most `max`.
    pub fn events(&self, first: u64, max: usize) -> Result<Vec<(u64, Event)>, StoreError> {
        let records = self.store.scan(&event_key(first), &[EVENTS + 1], max)?;
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            let number = key.get(1..).and_then(|number| number.try_into().ok());
            let number = number.ok_or_else(|| self.store.unreadable(&key, &"its key is none"))?;
            Ok((u64::from_be_bytes(number), self.store.decode(&key, &value)?))
        };
        records.into_iter().map(read).collect()
    }

    /// Events about one payment channel, sub-channel or hash of locks, from number `first` on, at most `max`. What else the
    /// channel tells costs nothing here.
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

    /// The newest message that changed the payment channel or swap channel `id`, if it was applied recently.
    pub fn newest_change(&self, id: &[u8]) -> Option<Receipt> {
        self.changes.newest(id)
    }

    /// What became of a message of this agent, once it is in a block.
    pub fn outcome(&self, tx_id: &TxId) -> Result<Option<Outcome>, StoreError> {
        self.store.read(&[&[OUTCOMES], &tx_id.as_bytes()[..]].concat())
    }

    /// The event with which the dispute of a swap channel began. None also if this replica has not folded that block itself.
    pub fn swap_closing(&self, id: &[u8]) -> Result<Option<Event>, StoreError> {
        self.store.read(&swap_closing_key(id))
    }
}

/// Folds the blocks of a channel for as long as somebody has the replica.
struct Follower {
    client: Client,
    source: Source,
    keeper: BlockApplier,
    position: watch::Sender<Position>,
    /// Since when there have always been more blocks.
    busy: Option<Instant>,
    /// The next block cannot be folded by this program.
    is_stuck: bool,
}

impl Follower {
    async fn run(mut self) {
        loop {
            let Ok(trouble) = self.read().await else {
                continue; // with a faster orderer
            };
            warn(&self.client, &trouble);
            // Some blocks may have been folded before it.
            self.tell(Some(trouble));
            sleep(PAUSE).await;
            if self.is_stuck {
                self.source.failed();
            }
        }
    }

    /// Opens a stream and folds its blocks. Returns why it has ended.
    async fn read(&mut self) -> Result<String, Switched> {
        let next = self.keeper.position().height;
        match self.source.wait(self.client.blocks(next)).await? {
            Ok(mut blocks) => {
                self.position
                    .send_if_modified(|position| position.trouble.take().is_some());
                self.keep_up(&mut blocks).await
            }
            Err(error) => Ok(error.to_string()),
        }
    }

    async fn keep_up(&mut self, blocks: &mut Blocks) -> Result<String, Switched> {
        loop {
            let next = if let Some(next) = blocks.next().now_or_never() {
                next
            } else {
                self.rest();
                self.source.wait(blocks.next()).await?
            };
            let mut together = match next {
                Ok(Some(block)) => vec![block],
                Ok(None) => return Ok("the program is ending".to_owned()),
                Err(error) => return Ok(error.to_string()),
            };
            self.source.delivered();
            while together.len() < TOGETHER_MAX
                && let Some(Ok(Some(block))) = blocks.next().now_or_never()
            {
                together.push(block);
            }
            self.busy.get_or_insert_with(Instant::now);
            let taken = {
                let mut taking = std::pin::pin!(self.keeper.take(together));
                if let Ok(taken) = timeout(BUSY_TIME_MAX, &mut taking).await {
                    taken
                } else {
                    // A full disk holds it up for any time, and others answer old states meanwhile.
                    self.position.send_modify(|position| position.is_behind = true);
                    taking.await
                }
            };
            self.is_stuck = taken.as_ref().is_err_and(ReplicaError::is_lasting);
            if let Err(error) = taken {
                return Ok(error.to_string());
            }
            self.tell(None);
        }
    }

    /// There is no further block at the moment.
    fn rest(&mut self) {
        self.busy = None;
        let is_behind = self.is_stuck;
        self.position
            .send_if_modified(|position| std::mem::replace(&mut position.is_behind, is_behind) != is_behind);
    }

    /// Says how far the fold has come.
    fn tell(&self, trouble: Option<String>) {
        let is_busy = self.busy.is_some_and(|since| since.elapsed() > BUSY_TIME_MAX);
        let is_behind = is_busy || self.is_stuck;
        let now = Position {
            is_behind,
            is_stuck: self.is_stuck,
            trouble,
            ..self.keeper.position()
        };
        let lacks = now.lacks.clone();
        let before = self.position.send_replace(now);
        if let Some(lacks) = lacks.filter(|lacks| before.lacks.as_ref() != Some(lacks)) {
            warn(&self.client, &lacks);
        }
        if is_behind && !before.is_behind {
            let what = "this agent is far behind the orderers; it answers old states of payment channels, and all else waits";
            warn(&self.client, what);
        }
    }
}

fn warn(client: &Client, what: &str) {
    tracing::warn!("channel {}: {what}", client.signer().channel());
}

/// How far the fold has come; nowhere in a new file.
fn read_tip(store: &Store, view: &View) -> Result<Tip, StoreError> {
    let value = view
        .get(keeper::TIP)
        .map_err(|error| store.error(error.to_string()))?;
    value.map_or_else(|| Ok(Tip::default()), |value| store.decode(keeper::TIP, &value))
}
