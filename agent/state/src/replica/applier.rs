//! Applies blocks to the state and stores the result.
//!
//! ```text
//! blocks ──> part: signatures together, then each block ──> one write ─────┐
//!        └──────────────────> the next part, on top of the unwritten changes ──> one write
//! ```
//!
//! | key | record |
//! |---|---|
//! | `r` | [`Tip`]: the progress of the fold |
//! | `c` | the latest config block |
//! | `a{id}{number}` | index from a payment channel, sub-channel or lock hash to an event |
//! | `f`, `t`, `u` | the pruning progress of the [history](super::history) |
//! | `h` | the sum from which the [state hash](super::hash) is derived |
//! | `p{sequence}` | a setup with its administrators' signatures, used to verify snapshots |
//! | `o{tx id}` | [`Outcome`] of a message sent by this agent |
//! | `o{account}{number}` | the message that consumed an [order number](super::orders) of this agent's account |
//! | `oissue/{asset}{number}` | the message that consumed an issue number |
//! | `okey/{account}{id}` | the result of an item in a batch of this agent's account |
//! | `s...`, `d...` | the state (`fold::state`) |
//! | `w{id}` | the [`Event`] that started a swap channel's dispute; not part of the state |
//! | `z{number}` | [`Event`]; sorts last, since appending at the end fills the file's pages completely |

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use configtx::Bundle;
use prost::Message as _;
use protos::{SealedBlock, TxId, block};
use sha2::{Digest as _, Sha256};

use super::hash::{SUM, StateSum};
use super::{Position, ReplicaError, compare, orders, read_tip};
use crate::account::{Account, ChannelTag};
use crate::fold::state::{Record, scan};
use crate::fold::{
    BlockIn, Code, Fold, FoldError, Folded, Message, Source, SourceError, StateTx, Writes, digests,
    record_key,
};
use crate::modules::{Rules, RulesVersion, settlement, setup, swap_channel};
use crate::receipt::{Receipt, RecentChanges};
use crate::store::{Store, StoreError, View};
use crate::wire::replica::{Event, Outcome, Tip};
use crate::wire::settlement::Revealed;
use crate::wire::setup::{Setup, SetupMessage, setup_message};
use crate::wire::swap_channel::{SwapChannel, SwapChannelMessage, swap_channel_message};

const PART_BYTES: usize = 2 << 20;

/// Key of the fold's progress record.
pub(super) const TIP: &[u8] = b"r";
pub(super) const CONFIG: &[u8] = b"c";
/// Key prefix for the events.
pub(super) const EVENTS: u8 = b'z';
/// Key prefix for the index from payment channels to events.
pub(super) const ABOUT: u8 = b'a';
/// Key prefix for the outcomes.
pub(super) const OUTCOMES: u8 = b'o';
/// Key prefix for the signed setups.
pub(super) const SIGNED_SETUPS: u8 = b'p';
/// Key prefix for the events that started swap channel disputes.
pub(super) const SWAP_CLOSINGS: u8 = b'w';

pub(super) fn signed_setup_key(sequence: u64) -> Vec<u8> {
    [&[SIGNED_SETUPS], &sequence.to_be_bytes()[..]].concat()
}

pub(super) fn swap_closing_key(id: &[u8]) -> Vec<u8> {
    [&[SWAP_CLOSINGS], id].concat()
}

pub(super) fn event_key(number: u64) -> Vec<u8> {
    [&[EVENTS], &number.to_be_bytes()[..]].concat()
}

/// Returns the index key that links an event to a payment channel or sub-channel.
pub(super) fn about_key(id: &[u8], number: u64) -> Vec<u8> {
    [&[ABOUT], id, &number.to_be_bytes()].concat()
}

/// Returns the payment channel, sub-channel or lock hash that an event concerns, if any.
pub(super) fn subject(event: &Event) -> Option<Bytes> {
    if event.module != settlement::NAME {
        return None;
    }
    match event.kind.as_str() {
        "AdjudicatorEvent" => Some(EventPrefix::decode(event.data.clone()).ok()?.id),
        settlement::REVEALED => {
            let revealed = Revealed::decode(event.data.clone()).ok()?;
            Some(Bytes::copy_from_slice(&Sha256::digest(&revealed.preimage)))
        }
        _ => None,
    }
}

/// The first field of an `AdjudicatorEvent`. The other fields are not needed here.
#[derive(Clone, PartialEq, prost::Message)]
struct EventPrefix {
    #[prost(bytes = "bytes", tag = "1")]
    id: Bytes,
}

/// Applies the blocks of a [`Replica`](super::Replica) and stores the result in its file. Cheap to clone.
#[derive(Clone)]
pub struct BlockApplier {
    store: Store,
    rules: Arc<Fold>,
    at: FoldPosition,
    /// This agent's identity. The outcomes of its own messages are stored.
    own: Bytes,
    /// The account whose order numbers are recorded.
    pub(super) account: Option<Account>,
    pub(super) changes: RecentChanges,
    /// Size limit of a part, which is a group of blocks that are applied and written together. The block that reaches
    /// the limit ends the part.
    pub(super) part_bytes: usize,
}

/// The progress of the fold.
#[derive(Clone)]
struct FoldPosition {
    tip: Tip,
    config: Arc<Bundle>,
    /// The rules version of the next block.
    rules: RulesVersion,
    /// Rules that a later block needs and this program lacks.
    missing_rules: Option<FoldError>,
    /// `None` before rules version 3.
    sum: Option<StateSum>,
}

/// The result of applying some blocks.
struct Step {
    writes: Arc<Writes>,
    at: FoldPosition,
    /// The error that stopped the fold before the last block.
    stopped: Option<ReplicaError>,
}

/// Blocks that are applied but not written yet.
struct Batch<'a> {
    view: &'a View,
    /// The writes of the preceding blocks, which are still in flight.
    before: &'a Writes,
    writes: Writes,
    /// Events and their index. No rule reads them.
    event_writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl Source for Batch<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        match self.writes.get(key).or_else(|| self.before.get(key)) {
            Some(value) => Ok(value.clone()),
            None => self.view.get(key),
        }
    }

    fn scan(&self, from: &[u8], to: &[u8], max: usize) -> Result<Vec<Record>, SourceError> {
        scan(self.view, &[self.before, &self.writes], (from, to), max)
    }
}

impl Batch<'_> {
    /// Makes the events emitted so far readable through [`Source`].
    fn include_events(&mut self) {
        self.writes.extend(self.event_writes.drain(..));
    }

    /// Returns all pending writes.
    fn into_writes(self) -> Writes {
        let mut event_writes: Writes = self.event_writes.into_iter().collect();
        let mut writes = self.writes;
        writes.append(&mut event_writes);
        writes
    }
}

struct DecodedBlock {
    content: BlockIn,
    /// The new config, if this is a config block.
    config: Option<Arc<Bundle>>,
}

impl DecodedBlock {
    fn new(block: &SealedBlock) -> Result<Self, ReplicaError> {
        let number = block.number().0;
        let decoded = block.decode().map_err(|error| unreadable(number, &error))?;
        let is_config = number == 0 || block::is_config_block(&decoded);
        let config = if is_config {
            Some(read_config(block)?)
        } else {
            None
        };
        let entries = decoded.data.filter(|_| !is_config).unwrap_or_default().data;
        Ok(Self {
            content: Fold::read(number, entries),
            config: config.map(Arc::new),
        })
    }
}

/// Splits blocks into parts, so that one part can be applied while the previous one is written.
fn parts(blocks: Vec<SealedBlock>, part_bytes: usize) -> Vec<Vec<SealedBlock>> {
    let mut parts: Vec<Vec<SealedBlock>> = Vec::new();
    let mut bytes = 0;
    for block in blocks {
        let length = block.bytes().len();
        if let Some(part) = parts.last_mut().filter(|_| bytes < part_bytes) {
            part.push(block);
        } else {
            bytes = 0;
            parts.push(vec![block]);
        }
        bytes += length;
    }
    parts
}

impl BlockApplier {
    /// Resumes from the state in `store`, or starts a new one. The outcomes of messages from the creator `own` are
    /// stored.
    pub fn open(store: Store, genesis: &SealedBlock, rules: Rules, own: Bytes) -> Result<Self, ReplicaError> {
        let view = store.view()?;
        let tip = read_tip(&store, &view)?;
        let config = match view.get(CONFIG)? {
            Some(bytes) => {
                SealedBlock::from_bytes(bytes.into()).map_err(|error| unreadable(tip.height, &error))?
            }
            None => genesis.clone(),
        };
        let rules = Arc::new(Fold::new(ChannelTag(*genesis.hash()), rules));
        let mut at = FoldPosition {
            config: Arc::new(read_config(&config)?),
            rules: RulesVersion::default(),
            missing_rules: None,
            sum: StateSum::read(&view)?,
            tip,
        };
        at.read_setup(&rules, &view)?;
        Ok(Self {
            store,
            rules,
            at,
            own,
            account: None,
            changes: RecentChanges::default(),
            part_bytes: PART_BYTES,
        })
    }

    pub(super) fn position(&self) -> Position {
        let FoldPosition {
            tip,
            config,
            rules,
            missing_rules,
            ..
        } = &self.at;
        Position {
            height: tip.height,
            beat: tip.beat,
            next_event: tip.next_event,
            config: Arc::clone(config),
            rules: *rules,
            difference: compare::difference(tip),
            is_behind: false,
            lacks: missing_rules.as_ref().map(ToString::to_string),
            trouble: None,
            is_stuck: false,
        }
    }

    /// Applies the next blocks, which the caller has verified, and stores the result. After an error, the position is
    /// just after the last written block.
    pub async fn take(&mut self, blocks: Vec<SealedBlock>) -> Result<(), ReplicaError> {
        let mut last = Step {
            writes: Arc::default(),
            at: self.at.clone(),
            stopped: None,
        };
        for part in parts(blocks, self.part_bytes) {
            let (written, next) = tokio::join!(self.write(&last), self.fold_after(&last, part));
            written?;
            self.at = last.at;
            last = next?;
            if last.stopped.is_some() {
                break;
            }
        }
        self.write(&last).await?;
        self.at = last.at;
        last.stopped.map_or(Ok(()), Err)
    }

    async fn write(&self, step: &Step) -> Result<(), StoreError> {
        if step.writes.is_empty() {
            return Ok(());
        }
        self.store.write_shared(Arc::clone(&step.writes)).await
    }

    /// Applies blocks on top of a step that may not be written yet.
    async fn fold_after(&self, last: &Step, blocks: Vec<SealedBlock>) -> Result<Step, ReplicaError> {
        let applier = Self {
            at: last.at.clone(),
            ..self.clone()
        };
        let before = Arc::clone(&last.writes);
        // Signature verification is CPU-intensive.
        supervisor::run_blocking(move || applier.fold(&blocks, &before)).await
    }

    /// Applies as many of these blocks as possible.
    fn fold(&self, blocks: &[SealedBlock], before: &Writes) -> Result<Step, ReplicaError> {
        let view = self.store.view()?;
        let mut batch = Batch {
            view: &view,
            before,
            writes: Writes::new(),
            event_writes: Vec::new(),
        };
        let mut read = Vec::with_capacity(blocks.len());
        let mut unreadable = None;
        for block in blocks {
            match DecodedBlock::new(block) {
                Ok(block) => read.push(block),
                Err(error) => {
                    unreadable = Some(error);
                    break;
                }
            }
        }
        self.rules
            .check(&batch, read.iter_mut().map(|read| &mut read.content));
        let mut at = self.at.clone();
        let mut folded = blocks.iter().zip(read);
        let stopped = folded.find_map(|(block, read)| self.fold_one(block, read, &mut batch, &mut at).err());
        if let Some(error @ ReplicaError::Store(_)) = stopped {
            return Err(error); // the batch contains a partial block
        }
        if at.tip.height > self.at.tip.height {
            if let Some(sum) = &at.sum {
                batch.writes.insert(SUM.to_vec(), Some(sum.to_bytes()));
            }
            at.read_setup(&self.rules, &batch)?;
            batch.writes.insert(TIP.to_vec(), Some(at.tip.encode_to_vec()));
        }
        Ok(Step {
            writes: Arc::new(batch.into_writes()),
            at,
            stopped: stopped.or(unreadable),
        })
    }

    fn fold_one(
        &self,
        block: &SealedBlock,
        read: DecodedBlock,
        batch: &mut Batch<'_>,
        at: &mut FoldPosition,
    ) -> Result<(), ReplicaError> {
        let DecodedBlock { content, config } = read;
        let number = content.number;
        let tip = &at.tip;
        let follows = tip.height == 0 || *block.previous_hash() == tip.hash[..];
        if number != tip.height || !follows {
            return Err(ReplicaError::OtherChain { number });
        }
        if number > 0 {
            let (mut consumed, fault) = (Writes::new(), RefCell::default());
            let folded = self.rules.fold_observed(
                batch,
                &content,
                &at.config,
                &mut orders::recorder(self.account, number, batch, &mut consumed, &fault),
            )?;
            fault.into_inner().map_or(Ok(()), Err)?;
            batch.writes.extend(consumed);
            let kept = self.store_block(&content, folded, batch, at);
            kept.map_err(|error| self.store.error(error.to_string()))?;
        }
        if let Some(config) = config {
            at.config = config;
            batch.writes.insert(CONFIG.to_vec(), Some(block.bytes().to_vec()));
        }
        at.tip.height = number + 1;
        at.tip.hash = Bytes::copy_from_slice(block.hash());
        Ok(())
    }

    fn store_block(
        &self,
        block: &BlockIn,
        folded: Folded,
        batch: &mut Batch<'_>,
        at: &mut FoldPosition,
    ) -> Result<(), SourceError> {
        compare::note(&mut at.tip, &folded.events);
        at.tip.digests = digests(&at.tip.digests, block.number, &folded.writes);
        let begins_hashing = at.sum.is_none() && activates_version_3(&folded.writes);
        if let Some(sum) = &mut at.sum {
            update_sum(sum, &folded.writes, batch)?;
        }
        batch.writes.extend(folded.writes);
        self.note_changes(block, &folded.events, &folded.codes);
        store_events(block, folded.events, batch, at)?;
        self.store_outcomes(block, folded.codes, batch, &at.config)?;
        if begins_hashing {
            batch.include_events();
            at.sum = Some(StateSum::compute(batch)?);
        }
        if let Some(beat) = folded.new_beat {
            compare::begin_beat(&mut at.tip, beat, block.number);
            let hash = at.sum.as_ref().map(|sum| sum.digest(block.number, &at.tip));
            at.tip.beat_digests.extend(hash);
        }
        Ok(())
    }

    /// Records the messages that changed payment channels and swap channels.
    fn note_changes(
        &self,
        block: &BlockIn,
        events: &[(Option<usize>, crate::fold::Event)],
        codes: &[(usize, Code)],
    ) {
        let payments = events.iter().filter_map(|(tx_index, event)| {
            let is_change = event.module == settlement::NAME && event.kind == "AdjudicatorEvent";
            if !is_change {
                return None;
            }
            let message = message_at(block, (*tx_index)?)?;
            Some((EventPrefix::decode(event.data.clone()).ok()?.id, message))
        });
        let swaps = codes
            .iter()
            .filter(|(_, code)| *code == Code::Ok)
            .filter_map(|(tx_index, _)| {
                let message = message_at(block, *tx_index)?;
                Some((swap_channel_id(message)?, message))
            });
        for (id, message) in payments.chain(swaps) {
            let header = message.signature_header();
            let tx_id = TxId::compute(&header.nonce, &header.creator);
            self.changes.push(
                &id,
                Receipt {
                    tx_id,
                    block: block.number,
                },
            );
        }
    }

    fn store_outcomes(
        &self,
        block: &BlockIn,
        codes: Vec<(usize, Code)>,
        batch: &mut Batch<'_>,
        config: &Bundle,
    ) -> Result<(), SourceError> {
        for (tx_index, code) in codes {
            let message = message_at(block, tx_index);
            if code == Code::Ok
                && let Some((key, signed)) = message.and_then(signed_setup)
            {
                batch.writes.insert(key, Some(signed));
            }
            let own = message.filter(|message| message.signature_header().creator == self.own);
            // An orderer can copy the nonce and creator, and so the transaction ID, into an envelope with other content.
            let own = own.filter(|message| message.is_signed(config));
            let Some(header) = own.map(Message::signature_header) else {
                continue;
            };
            let tx_id = TxId::compute(&header.nonce, &header.creator);
            let key = [&[OUTCOMES], &tx_id.as_bytes()[..]].concat();
            let outcome = Outcome {
                block: block.number,
                code: code as u32,
            };
            // Keep the outcome of the first copy.
            if batch.get(&key)?.is_none() {
                batch.writes.insert(key, Some(outcome.encode_to_vec()));
            }
        }
        Ok(())
    }
}

fn swap_channel_id(message: &Message) -> Option<Bytes> {
    if message.module != swap_channel::NAME {
        return None;
    }
    let params = match SwapChannelMessage::decode(message.data.clone()).ok()?.kind? {
        swap_channel_message::Kind::Open(signed) => signed.body,
        swap_channel_message::Kind::Register(register) => register.params,
        swap_channel_message::Kind::Waive(waive) => return Some(waive.id),
    };
    Some(swap_channel::Agreement::read(&params)?.id().clone())
}

fn message_at(block: &BlockIn, tx_index: usize) -> Option<&Message> {
    let at = block
        .messages
        .binary_search_by_key(&tx_index, |(tx_index, _)| *tx_index);
    at.ok().map(|at| &block.messages[at].1)
}

fn store_events(
    block: &BlockIn,
    events: Vec<(Option<usize>, crate::fold::Event)>,
    batch: &mut Batch<'_>,
    at: &mut FoldPosition,
) -> Result<(), SourceError> {
    for (tx_index, event) in events {
        let message = tx_index.and_then(|tx_index| message_at(block, tx_index));
        let event = Event {
            block: block.number,
            sent_at: message.map_or(0, |message| message.sent_at),
            module: event.module,
            kind: event.kind,
            data: event.data,
        };
        let number = at.tip.next_event;
        let encoded = event.encode_to_vec();
        if let Some(id) = subject(&event) {
            let about = about_key(&id, number);
            if let Some(sum) = &mut at.sum {
                sum.add(&about, &encoded);
            }
            batch.event_writes.push((about, Some(Vec::new())));
        }
        if let Some(key) = disputed_swap_channel(&event).map(|id| swap_closing_key(&id))
            && batch.get(&key)?.is_none()
        {
            batch.writes.insert(key, Some(encoded.clone()));
        }
        batch.event_writes.push((event_key(number), Some(encoded)));
        at.tip.next_event += 1;
    }
    Ok(())
}

fn disputed_swap_channel(event: &Event) -> Option<Bytes> {
    if event.module != swap_channel::NAME {
        return None;
    }
    let channel = SwapChannel::decode(event.data.clone()).ok()?;
    channel.dispute.is_some().then_some(channel.id)
}

/// `batch` must not contain the block's `writes` yet.
fn update_sum(sum: &mut StateSum, writes: &Writes, batch: &mut Batch<'_>) -> Result<(), SourceError> {
    sum.apply(batch, writes)?;
    if !settlement::expired_subjects(writes).is_empty() {
        batch.include_events();
        let deleted = sum.remove_expired_events(batch, writes)?;
        batch.writes.extend(deleted);
    }
    Ok(())
}

fn activates_version_3(writes: &Writes) -> bool {
    let written = writes
        .get(&record_key(setup::NAME, setup::NOW))
        .and_then(Option::as_deref);
    let setup = written.and_then(|setup| Setup::decode(setup).ok());
    setup.is_some_and(|setup| RulesVersion::of(&setup) >= RulesVersion::V3)
}

/// Returns the record for an accepted setup, if its rules have a state hash.
fn signed_setup(message: &Message) -> Option<Record> {
    if message.module != setup::NAME {
        return None;
    }
    let setup_message::Kind::Setup(signed) = SetupMessage::decode(message.data.clone()).ok()?.kind?;
    let setup = Setup::decode(signed.body.clone()).ok()?;
    if RulesVersion::of(&setup) < RulesVersion::V3 {
        return None;
    }
    Some((signed_setup_key(setup.sequence), signed.encode_to_vec()))
}

impl FoldPosition {
    /// Determines the rules of the next blocks from the setups in `state`.
    fn read_setup(&mut self, rules: &Fold, state: &dyn Source) -> Result<(), SourceError> {
        let no_writes = Writes::new();
        let fault = RefCell::default();
        let state = StateTx::new(state, &no_writes, &fault, "");
        self.missing_rules = setup::next(&state).and_then(|next| rules.missing(&next));
        self.rules = RulesVersion::of(&setup::for_block(&state, self.tip.height));
        fault.take().map_or(Ok(()), Err)
    }
}

pub(super) fn read_config(block: &SealedBlock) -> Result<Bundle, ReplicaError> {
    let number = block.number().0;
    let decoded = block.decode().map_err(|error| unreadable(number, &error))?;
    Bundle::from_block(&decoded).map_err(|error| unreadable(number, &error))
}

fn unreadable(number: u64, error: &dyn std::fmt::Display) -> ReplicaError {
    ReplicaError::Unreadable {
        number,
        reason: error.to_string(),
    }
}

impl From<SourceError> for ReplicaError {
    fn from(error: SourceError) -> Self {
        Self::Fold(FoldError::Source(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crash::disk::Disk;
    use crate::crash::open;
    use crate::crash::reads::fail_one;
    use crate::modules::settlement::testing::alice;
    use crate::replica::tests::{chain, new_applier};

    #[tokio::test]
    async fn failed_read_stops_the_block_or_changes_nothing() {
        let store = open(&Disk::default());
        let mut applier = new_applier(&store, Rules::default());
        applier.account = Some(alice().account());
        let mut blocks = chain();
        // The second copy of an envelope must not replace the outcome of the first.
        let repeated = blocks.issue_message(alice().account(), 1);
        assert_eq!(blocks.send(vec![repeated.clone()]), [Code::Ok]);
        assert_eq!(blocks.send(vec![repeated]), [Code::OldNumber]);
        let mut wrong = Vec::new();
        for block in blocks.sealed() {
            let fold = || {
                let step = applier.fold(std::slice::from_ref(&block), &Writes::new()).ok()?;
                step.stopped.is_none().then_some((step.writes, step.at.rules))
            };
            let expected = fold().expect("the block applies");
            for index in 0.. {
                let has_failed = fail_one(&store, b"", index);
                if fold().is_some_and(|result| result != expected) {
                    wrong.push((block.number().0, index));
                }
                if !has_failed() {
                    break;
                }
            }
            store.fail_reads(|_| false);
            applier.take(vec![block]).await.unwrap();
        }
        assert!(wrong.is_empty(), "ignored errors, by block and read: {wrong:?}");
    }
}
