//! The state of a BFT node.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::bft::core::Tip;
use consensus::bft::proposal::{Decision, ExpectedBlock};
use ledger::disk::SimDisk;
use protos::block::{header_hash, last_config};
use protos::wire::common::Block;
use protos::wire::smartbftprotos::Proposal;
use protos::{BlockNumber, Height};

use super::config::Rules;
use crate::kernel::{Rng, SimResult, violation};

pub struct NodeState {
    pub(super) ledger: Ledger,
    /// An older copy of the log's disk and of the ledger.
    pub(super) backup: Option<(SimDisk, Ledger)>,
}

#[derive(Default)]
pub struct MemberState {
    /// The log does not belong to this member yet. The first record claims it.
    pub(super) must_claim_log: bool,
    /// Claiming the log discards its contents.
    pub(super) must_reset_log: bool,
    pub(super) unsynced_block: Option<BlockNumber>,
    /// Proposals that are being validated, by token.
    pub(super) validating: BTreeMap<u64, (Proposal, ExpectedBlock)>,
}

/// An in-memory ledger.
#[derive(Clone)]
pub(super) struct Ledger {
    blocks: Vec<Arc<Block>>,
    synced: usize,
}

impl Ledger {
    pub(super) fn new(genesis: Arc<Block>) -> Self {
        Self {
            blocks: vec![genesis],
            synced: 1,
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

    /// Returns the config that is current after a block.
    pub(super) fn rules_after(&self, number: BlockNumber) -> SimResult<Rules> {
        let config = last_config(self.get(number).ok_or("no such block")?).map_err(violation)?;
        Rules::read(self.get(config).ok_or("no such config block")?)
    }

    pub(super) fn current_rules(&self) -> SimResult<Rules> {
        self.rules_after(BlockNumber(self.height().0 - 1))
    }

    /// Returns the newest block in the form that the core needs.
    pub(super) fn tip(&self, rules: &Rules) -> SimResult<Tip> {
        let block = self.blocks.last().ok_or("the ledger is empty")?;
        let header = block.header.as_ref().ok_or("a block has no header")?;
        Ok(Tip {
            number: BlockNumber(header.number),
            hash: header_hash(header),
            decision: Decision::of_block(block, rules.sequence).map_err(violation)?,
        })
    }
}
