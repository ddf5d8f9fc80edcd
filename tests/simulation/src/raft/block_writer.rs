//! Signs blocks and writes them to the ledger, concurrently with the log writer.

use std::mem::take;
use std::sync::Arc;

use consensus::ConsenterMetadata;
use consensus::raft::core::Event;
use consensus::raft::responses::config_applied;
use orderer::multichannel::seal;
use orderer::processor::Rules;
use prost::Message as _;
use protos::block::header_hash;
use protos::wire::common::{Block, Metadata};
use protos::{BlockNumber, Height};

use super::Raft;
use crate::kernel::material::nonce_of;
use crate::kernel::{Material, Process, Run, SimResult, Trigger, World, block_number, violation};

pub(super) struct QueuedBlock {
    block: Block,
    metadata: ConsenterMetadata,
    is_config: bool,
}

pub(super) struct AppendedBlock {
    block: Block,
    /// The config that takes effect when the block is durable.
    rules: Option<Arc<Rules>>,
}

impl World<Raft> {
    pub(super) fn write_block(
        &mut self,
        run: Run,
        block: Block,
        metadata: ConsenterMetadata,
        is_config: bool,
    ) -> SimResult {
        let hash = header_hash(&block.header.clone().unwrap_or_default());
        let quorum = self.member(run).map_or(1, |member| member.state.voters) / 2 + 1;
        self.invariants
            .durable
            .writes(run.node, block_number(&block), &hash, quorum)?;
        let queued = QueuedBlock {
            block,
            metadata,
            is_config,
        };
        self.with_member(run, |member| member.state.queued_blocks.push(queued));
        self.resume_block_writer(run)
    }

    /// Appends the queued blocks, unless a sync is in progress.
    fn resume_block_writer(&mut self, run: Run) -> SimResult {
        let state = self.member(run).map(|member| &member.state);
        if state.is_some_and(|state| state.unsynced_blocks.is_empty() && !state.queued_blocks.is_empty()) {
            self.append_queued_blocks(run)?;
            if self.member(run).is_some() {
                self.schedule_ledger_sync(run);
            }
        }
        Ok(())
    }

    /// The ledger can stall while the log works. Config blocks are rare, so they stall more often.
    fn schedule_ledger_sync(&mut self, run: Run) {
        let state = self.state(run);
        let factor = if state.last_config.0 == state.tip.number {
            20
        } else {
            1
        };
        if self.in_fault_phase && self.rng.chance(factor * self.protocol.options.ledger_stalls) {
            self.log(run.node, || "has a stalled ledger");
            let delay = self.rng.millis(100, 5_000);
            self.schedule_for(run, delay, Self::report_written_blocks);
        } else {
            self.schedule_sync(run, Self::report_written_blocks);
        }
    }

    fn append_queued_blocks(&mut self, run: Run) -> SimResult {
        let queued = self
            .member(run)
            .map(|member| take(&mut member.state.queued_blocks));
        for queued in queued.unwrap_or_default() {
            let number = block_number(&queued.block);
            let appended = self.append_block(run, queued);
            match appended.map_err(|error| format!("block {number} of node {}: {error}", run.node))? {
                Some(block) => self.with_member(run, |member| member.state.unsynced_blocks.push(block)),
                None => return self.disk_failed(run),
            }
        }
        Ok(())
    }

    /// Signs and appends a block. Returns `None` if the disk has stopped.
    fn append_block(&mut self, run: Run, queued: QueuedBlock) -> SimResult<Option<AppendedBlock>> {
        let node = &mut self.nodes[run.node];
        let state = &mut node.process.as_mut().ok_or("the node is down")?.state;
        let number = block_number(&queued.block);
        let mut rules = None;
        if queued.is_config {
            rules = Some(self.protocol.configs.after(state.checks.rules(), &queued.block)?);
            state.last_config = number;
        }
        let (value, signatures) = (queued.metadata.0, Vec::new());
        let metadata = ConsenterMetadata(Metadata { value, signatures }.encode_to_vec().into());
        let (identity, nonce) = (
            &Material::get().nodes[run.node],
            nonce_of(run.number << 32 | number.0),
        );
        let sealed = seal(queued.block, metadata, state.last_config, identity, &nonce).map_err(violation)?;
        match state.store.append(&sealed) {
            Err(_) if node.disk.has_stopped() => return Ok(None),
            result => result.map_err(violation)?,
        }
        let block = sealed.decode().map_err(violation)?;
        state.advance(&block);
        Ok(Some(AppendedBlock { block, rules }))
    }

    /// Syncs the ledger and returns the blocks that became durable. The node may crash in the process.
    fn sync_blocks(&mut self, run: Run) -> SimResult<Vec<AppendedBlock>> {
        let Some(Process {
            member: Some(member),
            state,
            ..
        }) = self.process(run)
        else {
            return Ok(Vec::new());
        };
        if state.store.sync().is_err() {
            return self.disk_failed(run).map(|()| Vec::new());
        }
        Ok(take(&mut member.state.unsynced_blocks))
    }

    fn report_written_blocks(&mut self, run: Run) -> SimResult {
        for AppendedBlock { block, rules } in self.sync_blocks(run)? {
            self.record_durable_block(run, &block)?;
            let number = block_number(&block);
            let Some(process) = self.process(run) else {
                continue;
            };
            let event = if let Some(rules) = rules {
                process.state.checks.set_rules(rules);
                self.trigger(run, Trigger::Reconfiguration);
                config_applied(self.state(run), number)
            } else {
                if self.member(run).is_some_and(|member| member.core.leads()) {
                    self.trigger(run, Trigger::Commit);
                }
                Event::Written { number }
            };
            self.step(run, event)?;
        }
        self.resume_block_writer(run)
    }

    /// Makes all outstanding blocks durable without notifying the core. The node may crash in the process.
    pub(super) fn flush_blocks(&mut self, run: Run) -> SimResult {
        self.append_queued_blocks(run)?;
        for AppendedBlock { block, rules } in self.sync_blocks(run)? {
            self.record_durable_block(run, &block)?;
            if let Some(rules) = rules {
                self.state(run).checks.set_rules(rules);
            }
        }
        Ok(())
    }

    pub(super) fn record_durable_block(&mut self, run: Run, block: &Block) -> SimResult {
        let header = block.header.as_ref().ok_or("a block has no header")?;
        self.trace.record((run, header.number, header_hash(header)));
        let height = Height::of_tip(BlockNumber(header.number));
        self.nodes[run.node].state.synced = height;
        self.invariants.durable.ledger_synced(run.node, height);
        if self.invariants.no_fork.get(BlockNumber(header.number)).is_none() {
            self.protocol.tip_written_at = self.now;
        }
        self.invariants.no_fork.written(run.node, block)
    }
}
