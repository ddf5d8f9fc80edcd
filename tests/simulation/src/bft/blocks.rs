//! Writes decided blocks, and fetches blocks for followers and lagging members.

use std::sync::Arc;

use consensus::bft::core::Event;
use consensus::bft::opening::{current_config, tip};
use protos::block::is_config_block;
use protos::wire::common::Block;
use protos::{BlockNumber, Height};

use super::config::Rules;
use super::node::{Channel, Ledger};
use super::{Bft, NODES};
use crate::kernel::{Micros, Run, SimResult, World, block_number, violation};

const FOLLOW_INTERVAL: Micros = Micros::millis(300);

impl World<Bft> {
    pub(super) fn ledger(&self, node: usize) -> &Ledger {
        &self.nodes[node].state.ledger
    }

    /// Returns the channel of a running node.
    pub(super) fn channel(&self, node: usize) -> Channel<'_> {
        Channel {
            ledger: self.ledger(node),
            checks: self.state_of(node).expect("a running process"),
            oldest_key: self.nodes[node].state.oldest_key,
            history: self.protocol.options.history,
        }
    }

    /// Returns the lowest synced height among the honest nodes.
    pub(super) fn lowest_honest_height(&self) -> u64 {
        self.lowest_height(|node| !self.nodes[node].is_byzantine).0
    }

    /// Returns the lowest synced height among the selected nodes, except for spare nodes that were never started.
    pub(super) fn lowest_height(&self, selects: impl Fn(usize) -> bool) -> Height {
        let is_used =
            |node: usize| self.nodes[node].runs > 0 || self.protocol.configs[0].entry_of(node).is_some();
        let nodes = (0..NODES).filter(|node| is_used(*node) && selects(*node));
        nodes
            .map(|node| self.ledger(node).synced())
            .min()
            .unwrap_or_default()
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
        self.check_written(run, block, &rules, is_decided)
    }

    fn report_written_block(&mut self, run: Run) -> SimResult {
        let Some(number) = self
            .member(run)
            .and_then(|member| member.state.unsynced_block.take())
        else {
            return Ok(());
        };
        self.note_stored(run.node, number);
        let event = match self.sync_ledger(run)? {
            Some(_) => Event::ConfigApplied {
                number,
                config: current_config(&self.channel(run.node)).map_err(violation)?,
            },
            None => Event::Written { number },
        };
        self.step(run, event)
    }

    /// Records that a block has become durable on a member. The member must check the block for signatures that it made
    /// before losing data.
    pub(super) fn note_stored(&mut self, node: usize, number: BlockNumber) {
        let view = self
            .member_of(node)
            .map(|member| member.core.state().committed_view);
        if let (Some(view), Some(block)) = (view, self.nodes[node].state.ledger.get(number)) {
            self.protocol.invariants.one_vote.stored(node, view, block);
        }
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
        let rules = self.protocol.cache.rules(config)?;
        self.state(run).set_rules(Arc::clone(&rules));
        Ok(Some(rules))
    }

    pub(super) fn catch_up(&mut self, run: Run) -> SimResult {
        if self.member(run).is_none() {
            return Ok(());
        }
        let mut sources = self.sources(run.node);
        while let Some(block) = self.fetch_block(run.node, &mut sources)? {
            self.append_block(run, &block, false)?;
            // The core learns of a fetched block only after the block is written.
            if self.in_fault_phase && self.rng.chance(self.protocol.options.crash_in_fetch) {
                self.crash(run.node);
                return Ok(());
            }
            self.sync_ledger(run)?;
            self.note_stored(run.node, block_number(&block));
            let block = Arc::unwrap_or_clone(block);
            self.step(run, Event::Pulled { block })?;
            if self.member(run).is_none() {
                return Ok(());
            }
        }
        self.sync_ledger(run)?;
        let channel = self.channel(run.node);
        let unusable = |error| format!("node {} cannot use its fetched blocks: {error}", run.node);
        let config = current_config(&channel).map_err(unusable)?;
        let tip = tip(&channel, &config).map_err(unusable)?;
        self.step(run, Event::CaughtUp { tip, config })
    }

    /// A follower fetches blocks periodically, and becomes a consenter when a config lists it.
    pub(super) fn follow(&mut self, run: Run) -> SimResult {
        if self.member(run).is_some() {
            return Ok(());
        }
        let mut sources = self.sources(run.node);
        while let Some(block) = self.fetch_block(run.node, &mut sources)? {
            self.append_block(run, &block, false)?;
            let rules = self.sync_ledger(run)?;
            let state = &self.nodes[run.node].state;
            if rules.is_some_and(|rules| state.own_entry(run.node, &rules).is_some()) {
                return self.start_chain(run);
            }
        }
        self.schedule_for(run, FOLLOW_INTERVAL, Self::follow);
        Ok(())
    }

    /// Returns the nodes from which `node` can fetch blocks, in random order.
    fn sources(&mut self, node: usize) -> Vec<usize> {
        let fails = self.in_fault_phase && self.rng.chance(self.protocol.options.fetch_failures);
        if fails || self.nodes[node].cannot_fetch {
            return Vec::new();
        }
        let mut sources = self.rng.permutation(NODES);
        sources.retain(|other| *other != node && self.run_of(*other).is_some() && self.reaches(node, *other));
        sources.retain(|other| !self.is_cut_off(node, *other));
        sources
    }

    /// Returns the next verified block for `node`. Drops the sources that do not serve it.
    fn fetch_block(&mut self, node: usize, sources: &mut Vec<usize>) -> SimResult<Option<Arc<Block>>> {
        let number = self.ledger(node).height().next_number();
        while let Some(&source) = sources.last() {
            if let Some(served) = self.serve(source, number) {
                match self
                    .protocol
                    .cache
                    .verify_fetched(self.ledger(node).verifier()?, &served)
                {
                    Ok(block) => return Ok(Some(block)),
                    Err(error) if self.nodes[source].is_byzantine => {
                        self.log(node, || format!("refuses a block from n{source}: {error}"));
                    }
                    Err(error) => {
                        return Err(format!(
                            "node {node} refuses a block of honest node {source}: {error}"
                        ));
                    }
                }
            }
            sources.pop();
        }
        Ok(None)
    }

    /// Returns a node's response to a request for a block.
    pub(super) fn serve(&mut self, source: usize, number: BlockNumber) -> Option<Arc<Block>> {
        if self.nodes[source].is_byzantine {
            return self.forge_block(number).map(Arc::new);
        }
        self.ledger(source).read(number).cloned()
    }
}
