//! The state of a BFT node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use configtx::Bundle;
use configtx::chain_verify::ChainVerifier;
use consensus::bft::core::HistoryLimits;
use consensus::bft::opening::StoredChannel;
use consensus::bft::proposal::ExpectedBlock;
use consensus::bft::request::RequestId;
use consensus::requirements::HistoryWindow;
use consensus::ticket::TicketId;
use consensus::wal::LogWrite;
use consensus::{Keys, Member, MemberIdentity, Members, Revalidate, RevalidateError};
use ledger::disk::SimDisk;
use protos::block::{header_hash, is_config_block, last_config};
use protos::wire::common::Block;
use protos::wire::smartbftprotos::Proposal;
use protos::{BlockNumber, ChannelId, ConfigSeq, Envelope, Height};

use super::cache::Cache;
use super::checks::Checks;
use super::config::{MemberEntry, Rules, owner};
use super::data_loss::Loss;
use super::keys::Key;
use crate::kernel::{Rng, SimResult, violation};

pub struct NodeState {
    pub(super) ledger: Ledger,
    /// An older copy of the log's disk and of the ledger.
    pub(super) backup: Option<(SimDisk, Ledger)>,
    /// The generation of the newest key that was issued to the node.
    pub(super) key_generation: usize,
    /// The generation of the key that the node had when it last lost data. The node cannot use configs that list an
    /// earlier key.
    pub(super) oldest_key: usize,
    /// Set while the node counts as faulty because it has lost data.
    pub(super) loss: Option<Loss>,
    /// The requests that the node has reported as committed.
    pub(super) acknowledged: BTreeSet<RequestId>,
}

impl NodeState {
    /// Returns the config entry for `node`, if the node holds the key that the entry lists.
    pub(super) fn own_entry(&self, node: usize, rules: &Rules) -> Option<MemberEntry> {
        rules
            .entry_of(node)
            .filter(|entry| entry.key.generation >= self.oldest_key)
    }
}

#[derive(Default)]
pub struct MemberState {
    /// Written together with the first record.
    pub(super) new_log: Option<LogWrite>,
    pub(super) requests: BTreeMap<TicketId, RequestId>,
    /// The `NewView` messages that the member has received.
    pub(super) new_views: Vec<Bytes>,
    pub(super) unsynced_block: Option<BlockNumber>,
    /// Proposals that are being validated, by token.
    pub(super) validating: BTreeMap<u64, (Proposal, ExpectedBlock)>,
}

/// An in-memory ledger.
#[derive(Clone)]
pub(super) struct Ledger {
    blocks: Vec<Arc<Block>>,
    synced: usize,
    /// Of the blocks below this number, a node keeps only the first two, the last, and each config block with its predecessor.
    pub(super) pruned_below: u64,
    cache: Arc<Cache>,
}

impl Ledger {
    pub(super) fn new(blocks: Vec<Arc<Block>>, cache: Arc<Cache>) -> Self {
        Self {
            synced: blocks.len(),
            blocks,
            pruned_below: 0,
            cache,
        }
    }

    pub(super) fn height(&self) -> Height {
        Height(self.blocks.len() as u64)
    }

    /// Blocks below this height survive a crash.
    pub(super) fn synced(&self) -> Height {
        Height(self.synced as u64)
    }

    pub(super) fn get(&self, number: BlockNumber) -> Option<&Arc<Block>> {
        self.blocks.get(usize::try_from(number.0).ok()?)
    }

    /// Returns a block that is synced and not pruned.
    pub(super) fn read(&self, number: BlockNumber) -> Option<&Arc<Block>> {
        self.unpruned(number).filter(|_| number.0 < self.synced().0)
    }

    fn unpruned(&self, number: BlockNumber) -> Option<&Arc<Block>> {
        let is_config = |number| self.get(number).is_some_and(|block| is_config_block(block));
        let is_old = number.0 > 1 && number.next().0 < self.pruned_below;
        self.get(number)
            .filter(|_| !is_old || is_config(number) || is_config(number.next()))
    }

    /// Returns the number of the oldest block in the duplicate window of the synced blocks.
    pub(super) fn window_start(&self, history_bytes: usize) -> u64 {
        let mut window = HistoryWindow::new(history_bytes);
        let outside = self.blocks[..self.synced]
            .iter()
            .rposition(|block| !window.includes(block));
        outside.map_or(0, |index| index as u64 + 1)
    }

    /// Returns the blocks from number `first` on.
    pub(super) fn blocks_from(&self, first: u64) -> impl Iterator<Item = &Arc<Block>> {
        self.blocks
            .iter()
            .skip(usize::try_from(first).unwrap_or(usize::MAX))
    }

    pub(super) fn append(&mut self, block: Arc<Block>) {
        self.blocks.push(block);
    }

    pub(super) fn sync(&mut self) {
        self.synced = self.blocks.len();
    }

    /// Loses a random suffix of the unsynced blocks.
    pub(super) fn crash(&mut self, rng: &mut Rng) {
        self.synced += rng.index(self.blocks.len() - self.synced + 1);
        self.blocks.truncate(self.synced);
    }

    fn tip(&self) -> &Block {
        self.blocks.last().expect("a genesis block")
    }

    pub(super) fn current_rules(&self) -> SimResult<Arc<Rules>> {
        let config = last_config(self.tip()).map_err(violation)?;
        self.cache.rules(self.get(config).ok_or("no such config block")?)
    }

    /// Returns a verifier for the next block.
    pub(super) fn verifier(&self) -> SimResult<ChainVerifier> {
        let (rules, header) = (
            self.current_rules()?,
            self.tip().header.as_ref().ok_or("a block has no header")?,
        );
        let tip = (BlockNumber(header.number), header_hash(header));
        Ok(ChainVerifier::after(
            tip,
            rules.number,
            Arc::clone(rules.bundle()),
        ))
    }
}

/// A node's channel, as the production start-up code reads it.
pub(super) struct Channel<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) checks: &'a Checks,
    pub(super) oldest_key: usize,
    pub(super) history: HistoryLimits,
}

impl StoredChannel for Channel<'_> {
    fn channel(&self) -> &ChannelId {
        self.checks.rules().bundle().channel_id()
    }

    fn bundle(&self) -> Arc<Bundle> {
        Arc::clone(self.checks.rules().bundle())
    }

    fn ledger_height(&self) -> Height {
        self.ledger.height()
    }

    fn stored_block(&self, number: BlockNumber) -> Result<Option<Block>, String> {
        Ok(self.ledger.unpruned(number).map(|block| Block::clone(block)))
    }

    fn own_index(&self, members: &[Member]) -> Option<usize> {
        let is_retired = |member: &Member| {
            let identity = member.identity.as_ref();
            let key = identity.and_then(|identity| Key::with_certificate(&identity.certificate));
            key.is_some_and(|key| key.generation < self.oldest_key)
        };
        let is_own = |member| owner(member) == Some(self.checks.key.node) && !is_retired(member);
        members.iter().position(is_own)
    }

    fn first_local_block(&self) -> BlockNumber {
        BlockNumber(self.ledger.pruned_below)
    }

    fn history_limits(&self) -> HistoryLimits {
        self.history
    }
}

impl Keys for Channel<'_> {
    fn sign(&self, message: &[u8]) -> Bytes {
        self.checks.sign(message)
    }

    fn verify(&self, signer: &MemberIdentity, message: &[u8], signature: &[u8]) -> bool {
        self.checks.verify(signer, message, signature)
    }
}

impl Revalidate for Channel<'_> {
    fn config_seq(&self) -> ConfigSeq {
        self.checks.config_seq()
    }

    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        self.checks.revalidate_normal(envelope)
    }

    fn revalidate_config(&self, envelope: &Envelope, members: &Members) -> Result<Envelope, RevalidateError> {
        self.checks.revalidate_config(envelope, members)
    }
}
