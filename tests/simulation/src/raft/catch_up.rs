//! Followers and lagging members pull blocks from other nodes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use configtx::chain_verify::ChainVerifier;
use consensus::raft::core::Event;
use consensus::raft::responses::caught_up;
use orderer::cluster::catchup::verifier::{VerifiedBlock, Verifier};
use prost::Message as _;
use protos::block::{Hash, header_hash};
use protos::wire::common::Block;
use protos::{BlockNumber, SealedBlock};

use super::Raft;
use super::config::is_raft;
use crate::kernel::{Material, Micros, Run, SimResult, World, violation};

pub(super) const PULL_INTERVAL: Micros = Micros::millis(120);
/// Rate at which a round without a source ends the fetch, per mille.
const STALL_RATE: u64 = 100;
const BLOCKS_PER_PULL: u64 = 12;
/// Each round pulls at least `lag / LAG_DIVISOR` blocks, because a fixed rate would be slower than ordering.
const LAG_DIVISOR: u64 = 8;

/// Verified blocks exactly as they were served, keyed by the hash of their predecessor. Several nodes pull the same
/// copy of a block, and the verdict depends only on the copy and the preceding chain.
pub(super) type VerifiedBlocks = BTreeMap<Hash, Vec<(Bytes, VerifiedBlock)>>;

impl World<Raft> {
    pub(super) fn pull(&mut self, run: Run) -> SimResult {
        let is_raft = is_raft(self.state(run).checks.rules());
        let target = match self.member(run).map(|member| member.state.catch_up) {
            Some(Some(target)) => Some(target),
            None if is_raft => None,
            // Neither an up-to-date member nor a node of another consensus type pulls blocks.
            _ => return Ok(()),
        };
        let height = self.height(run.node);
        let is_ahead = |other: &usize| self.responds(run.node, *other) && self.height(*other) > height;
        let sources: Vec<_> = self.sources(run.node).into_iter().filter(is_ahead).collect();
        if target
            .is_some_and(|target| height.0 > target.0 || (sources.is_empty() && self.rng.chance(STALL_RATE)))
        {
            return self.finish_catch_up(run);
        }
        self.schedule_for(run, PULL_INTERVAL, Self::pull);
        let Some(source) = self.rng.try_pick(&sources) else {
            // A follower that has all available blocks may become a consenter.
            return if target.is_none() {
                self.start_chain(run)
            } else {
                Ok(())
            };
        };
        let count = BLOCKS_PER_PULL.max((self.height(source).0 - height.0) / LAG_DIVISOR);
        let last = target
            .map_or(u64::MAX, |target| target.0)
            .min(height.0 + count - 1);
        for number in height.0..=last {
            match self.serve_block(source, BlockNumber(number))? {
                Some(block) if self.append_pulled(run, &block)? => {}
                _ => break,
            }
            // A config block may have changed the sources.
            if !self.sources(run.node).contains(&source) {
                break;
            }
        }
        Ok(())
    }

    /// Returns a block as `source` serves it: possibly withheld or forged.
    fn serve_block(&mut self, source: usize, number: BlockNumber) -> SimResult<Option<Block>> {
        // Reading fails if the disk has stopped.
        let Some(sealed) = self
            .state_of(source)
            .and_then(|state| state.store.reader().get(number).ok()?)
        else {
            return Ok(None);
        };
        let mut block = sealed.decode().map_err(violation)?;
        if self.in_fault_phase && self.rng.chance(self.protocol.options.bad_sources) {
            if self.rng.chance(500) {
                return Ok(None);
            }
            let entries = &mut block.data.get_or_insert_default().data;
            match self.rng.index(3) {
                0 => entries.push(Material::get().envelopes[0].clone()),
                1 => entries.clear(),
                _ => block.header.get_or_insert_default().number += 1,
            }
        }
        Ok(Some(block))
    }

    /// Verifies and appends a pulled block. Returns false if it is invalid or the node crashes.
    pub(super) fn append_pulled(&mut self, run: Run, block: &Block) -> SimResult<bool> {
        let state = &mut self.nodes[run.node]
            .process
            .as_mut()
            .ok_or("the node is down")?
            .state;
        let tip = (BlockNumber(state.tip.number), header_hash(&state.tip));
        let chain = ChainVerifier::after(tip, state.last_config, Arc::clone(state.checks.rules().bundle()));
        let served = Bytes::from(block.encode_to_vec());
        let copies = self.protocol.verified.entry(tip.1).or_default();
        let known = copies.iter().position(|(copy, _)| *copy == served);
        let index = known.unwrap_or(copies.len());
        if known.is_none() {
            let received = SealedBlock::from_bytes(served.clone()).map_err(violation)?;
            let mut verdict = Verifier::new(chain, None).run(vec![received]);
            let Some(verified) = verdict.good.pop() else {
                self.log(run.node, || {
                    format!("refuses a pulled block: {:?}", verdict.fault)
                });
                return Ok(false);
            };
            copies.push((served, verified));
        }
        let (sealed, config) = (copies[index].1.block.clone(), copies[index].1.config.clone());
        if state.store.append(&sealed).is_err() || state.store.sync().is_err() {
            return self.disk_failed(run).map(|()| false);
        }
        state.advance(block);
        if let Some(bundle) = config {
            state
                .checks
                .set_rules(self.protocol.configs.adopt(block, bundle)?);
            state.last_config = sealed.number();
        }
        self.log(run.node, || format!("pulled block {}", sealed.number()));
        self.record_durable_block(run, block)?;
        Ok(true)
    }

    /// Passes the core the pulled blocks that it has not seen, followed by the new tip.
    fn finish_catch_up(&mut self, run: Run) -> SimResult {
        self.with_member(run, |member| member.state.catch_up = None);
        let first_unseen = self.member(run).and_then(|member| member.core.unseen_from());
        let height = self.height(run.node).0;
        for number in first_unseen.map_or(height, |first| first.0)..height {
            let Ok(block) = self.state(run).block(BlockNumber(number)) else {
                return self.disk_failed(run);
            };
            self.step(run, Event::Pulled { block })?;
            if self.process(run).is_none() {
                return Ok(());
            }
        }
        match caught_up(self.state(run)) {
            Ok(event) => self.step(run, event),
            Err(_) => self.disk_failed(run),
        }
    }
}
