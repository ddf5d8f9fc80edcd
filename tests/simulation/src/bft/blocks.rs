//! Writes decided blocks, and fetches blocks for followers and lagging members.
//!
//! Byzantine nodes withhold blocks but do not forge them, because real nodes verify fetched blocks outside the core.

use std::sync::Arc;

use consensus::bft::core::Event;
use protos::block::is_config_block;
use protos::wire::common::Block;
use protos::{BlockNumber, Height};

use super::config::Rules;
use super::node::Ledger;
use super::{Bft, NODES};
use crate::kernel::{Micros, Run, SimResult, World, block_number};

const FOLLOW_INTERVAL: Micros = Micros::millis(300);

impl World<Bft> {
    pub(super) fn ledger(&self, node: usize) -> &Ledger {
        &self.nodes[node].state.ledger
    }

    pub(super) fn write_block(&mut self, run: Run, number: BlockNumber, block: Block) -> SimResult {
        self.append_block(run, &Arc::new(block), true)?;
        self.with_member(run, |member| member.state.unsynced_block = Some(number));
        self.schedule_sync(run, Self::report_written_block);
        Ok(())
    }

    /// Appends a block that this node has decided or fetched.
    fn append_block(&mut self, run: Run, block: &Arc<Block>, is_decided: bool) -> SimResult {
        let (node, number) = (run.node, block_number(block));
        let ledger = &mut self.nodes[node].state.ledger;
        match ledger.get(number) {
            Some(known) if known.header == block.header => return Ok(()),
            Some(_) => return Err(format!("node {node} overwrites block {number}")),
            None if Height(number.0) == ledger.height() => {}
            None => {
                return Err(format!(
                    "node {node} writes block {number} at height {}",
                    ledger.height()
                ));
            }
        }
        let rules = ledger.current_rules()?;
        ledger.append(Arc::clone(block));
        self.check_written(run, block, rules, is_decided)
    }

    fn report_written_block(&mut self, run: Run) -> SimResult {
        let Some(number) = self
            .member(run)
            .and_then(|member| member.state.unsynced_block.take())
        else {
            return Ok(());
        };
        let event = match self.sync_ledger(run)? {
            Some(rules) => Event::ConfigApplied {
                number,
                config: rules.core_config(run.node),
            },
            None => Event::Written { number },
        };
        self.step(run, event)
    }

    /// Syncs the ledger. Returns the config that takes effect, if a synced block contains one.
    pub(super) fn sync_ledger(&mut self, run: Run) -> SimResult<Option<Arc<Rules>>> {
        let ledger = &mut self.nodes[run.node].state.ledger;
        let before = ledger.synced();
        ledger.sync();
        self.invariants.durable.ledger_synced(run.node, ledger.height());
        let Some(config) = ledger
            .blocks_from(before.0)
            .filter(|block| is_config_block(block))
            .last()
        else {
            return Ok(None);
        };
        let rules = Arc::new(Rules::read(config)?);
        self.state(run).set_rules(Arc::clone(&rules));
        Ok(Some(rules))
    }

    pub(super) fn catch_up(&mut self, run: Run) -> SimResult {
        if self.member(run).is_none() {
            return Ok(());
        }
        for block in self.fetch_blocks(run.node) {
            self.append_block(run, &block, false)?;
            self.protocol.invariants.one_vote.fetched(run.node, &block);
            let block = Arc::unwrap_or_clone(block);
            self.step(run, Event::Pulled { block })?;
            if self.member(run).is_none() {
                return Ok(());
            }
        }
        self.sync_ledger(run)?;
        let rules = Arc::clone(self.state(run).rules());
        let (tip, config) = (self.ledger(run.node).tip(&rules)?, rules.core_config(run.node));
        self.step(run, Event::CaughtUp { tip, config })
    }

    /// A follower fetches blocks periodically, and becomes a consenter when a config lists it.
    pub(super) fn follow(&mut self, run: Run) -> SimResult {
        if self.member(run).is_some() {
            return Ok(());
        }
        for block in self.fetch_blocks(run.node) {
            self.append_block(run, &block, false)?;
            if self
                .sync_ledger(run)?
                .is_some_and(|rules| rules.id_of(run.node).is_some())
            {
                return self.start_chain(run);
            }
        }
        self.schedule_for(run, FOLLOW_INTERVAL, Self::follow);
        Ok(())
    }

    /// Returns the blocks that `node` is missing, from the reachable node that offers the most.
    fn fetch_blocks(&mut self, node: usize) -> Vec<Arc<Block>> {
        let own = self.ledger(node).height().0;
        let mut best = (own, node);
        for other in 0..NODES {
            if other != node && self.run_of(other).is_some() && self.reaches(node, other) {
                let mut offered = self.ledger(other).synced().0;
                if self.nodes[other].is_byzantine {
                    offered = self.rng.between(0, offered);
                }
                best = best.max((offered, other));
            }
        }
        let (height, source) = best;
        let blocks = self.ledger(source).blocks_from(own);
        blocks
            .take_while(|block| block_number(block).0 < height)
            .cloned()
            .collect()
    }
}
