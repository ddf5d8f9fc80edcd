//! What nodes write: their raft logs and their ledgers, each by a writer of its own.

use std::sync::Arc;

use consensus::ConsenterMetadata;
use consensus::raft::core::Event;
use consensus::wal::LogWrite;
use orderer::multichannel::seal;
use orderer::processor::Rules;
use prost::Message as _;
use protos::block::header_hash;
use protos::wire::common::{Block, Metadata};
use protos::{BlockNumber, Height};

use super::config::in_force;
use super::material::{Material, nonce_of};
use super::node::{BlockWrite, Taken};
use super::seed::Micros;
use super::timeline::{Happening, Run};
use super::world::{Holds, Plant, World};

impl World {
    pub(super) fn persist(&mut self, run: Run, number: u64, mut write: LogWrite) -> Holds {
        let plant = self.plant;
        if let (Plant::VoteNotPersisted, Some(hard_state)) = (plant, &mut write.hard_state) {
            hard_state.vote = 0;
        }
        if !write.entries.is_empty() || write.checkpoint.is_some() {
            self.votes.has_log(run.node);
        }
        if let Some(members) = write.members.as_ref().filter(|members| members.index > 0) {
            self.same_voters.has(run.node, members.index, &members.voters)?;
        }
        self.with_member(run, |member| {
            if let Some(members) = &write.members {
                member.voters = members.voters.len();
            }
            member.to_persist.push((number, write));
        });
        if plant == Plant::PersistedBeforeSync {
            self.after(Micros(0), Happening::PersistedIsReported(run, number));
        }
        self.write_log(run)
    }

    /// Appends everything that waits for the log, if its thread is free.
    fn write_log(&mut self, run: Run) -> Holds {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        if !member.persisting.is_empty() || member.to_persist.is_empty() {
            return Ok(());
        }
        member.persisting = std::mem::take(&mut member.to_persist);
        let mut appended = Ok(());
        for (_, write) in &member.persisting {
            appended = appended.and_then(|()| member.log.append(write));
        }
        if appended.is_err() {
            return self.disk_failed(run);
        }
        let (low, high) = self.nodes[run.node].sync;
        let time = self.chance.time(low, high);
        self.after(time, Happening::LogSynced(run));
        Ok(())
    }

    pub(super) fn log_synced(&mut self, run: Run) -> Holds {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        let written = std::mem::take(&mut member.persisting);
        if member.log.sync().is_err() {
            return self.disk_failed(run);
        }
        let last = written.last().map(|(number, _)| *number);
        let writes: Vec<_> = written.into_iter().map(|(_, write)| write).collect();
        self.durable.synced(run.node, &writes);
        if let Some(identity) = writes.iter().rev().find_map(|write| write.identity.as_ref()) {
            self.nodes[run.node].voter_id = (identity.votes_from == 0).then_some(identity.id);
        }
        if let (Some(number), true) = (last, self.plant != Plant::PersistedBeforeSync) {
            self.step(run, Event::Persisted { number })?;
        }
        self.write_log(run)
    }

    /// Disks fail only where the machine is about to go down.
    pub(super) fn disk_failed(&mut self, run: Run) -> Holds {
        if !self.nodes[run.node].disk.has_stopped() {
            return Err(format!("the disk of node {} failed by itself", run.node));
        }
        self.say(run.node, || "crashes in the middle of a write");
        self.crash(run.node)
    }

    pub(super) fn write_block(&mut self, run: Run, write: BlockWrite) -> Holds {
        let header = write.block.header.clone().unwrap_or_default();
        let voters = self.member(run).map_or(1, |member| member.voters);
        self.durable.writes(
            run.node,
            BlockNumber(header.number),
            &header_hash(&header),
            voters / 2 + 1,
        )?;
        self.with_member(run, |member| member.to_write.push_back(write));
        self.write_blocks(run)
    }

    /// Appends the blocks that wait, if the writer is free.
    fn write_blocks(&mut self, run: Run) -> Holds {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        if !member.writing.is_empty() || member.to_write.is_empty() {
            return Ok(());
        }
        let waiting = std::mem::take(&mut member.to_write);
        for write in waiting {
            if self.take_block(run, write)?.is_none() {
                return self.disk_failed(run);
            }
        }
        let (low, high) = self.nodes[run.node].sync;
        let time = self.chance.time(low, high);
        self.after(time, Happening::BlocksSynced(run));
        Ok(())
    }

    /// Adds metadata and signature to a block and appends it; none if the disk does not take it.
    fn take_block(&mut self, run: Run, write: BlockWrite) -> Result<Option<()>, String> {
        let material = Material::get();
        let process = self.nodes[run.node].process.as_mut().ok_or("no process")?;
        let number = BlockNumber(write.block.header.as_ref().map_or(0, |header| header.number));
        let mut rules = None;
        if write.is_config {
            let next = self.configs.after(process.checks.rules(), &write.block);
            rules = Some(next.map_err(|error| format!("config block {number} is not valid: {error}"))?);
            process.last_config = number;
        }
        let nonce = nonce_of(run.number << 32 | number.0);
        let identity = &material.nodes[run.node];
        let sealed = seal(
            write.block,
            wrap(write.metadata),
            process.last_config,
            identity,
            &nonce,
        );
        let sealed = sealed.map_err(|error| format!("block {number} of node {}: {error}", run.node))?;
        if let Err(error) = process.store.append(&sealed) {
            let stopped = self.nodes[run.node].disk.has_stopped();
            return if stopped {
                Ok(None)
            } else {
                Err(format!("block {number} of node {}: {error}", run.node))
            };
        }
        let block = sealed.decode().map_err(|error| error.to_string())?;
        process.advance(&block);
        if let Some(member) = &mut process.member {
            member.writing.push(Taken { block, rules });
        }
        Ok(Some(()))
    }

    pub(super) fn blocks_synced(&mut self, run: Run) -> Holds {
        let Some(process) = self.process(run) else {
            return Ok(());
        };
        let Some(member) = process.member.as_mut() else {
            return Ok(());
        };
        let taken = std::mem::take(&mut member.writing);
        if process.store.sync().is_err() {
            return self.disk_failed(run);
        }
        for Taken { block, rules } in taken {
            self.block_is_durable(run, &block)?;
            let number = BlockNumber(block.header.as_ref().map_or(0, |header| header.number));
            let event = match rules {
                None => Event::Written { number },
                Some(rules) => self.comes_into_force(run, number, rules)?,
            };
            self.step(run, event)?;
        }
        self.write_blocks(run)
    }

    fn comes_into_force(
        &mut self,
        run: Run,
        number: BlockNumber,
        rules: Arc<Rules>,
    ) -> Result<Event, String> {
        let event = match in_force(&rules, self.certificate(run.node))? {
            Some(config) => Event::ConfigApplied { number, config },
            None => Event::TypeChanged {
                number,
                kind: rules.bundle().orderer().consensus_type.kind.clone(),
            },
        };
        if let Some(process) = self.process(run) {
            process.checks.comes_into_force(rules);
        }
        Ok(event)
    }

    /// Writes and syncs all that waits for the log, and `last` behind it.
    pub(super) fn writes_the_log(&mut self, run: Run, last: Option<LogWrite>) -> Holds {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        let appended = std::mem::take(&mut member.persisting);
        let mut writes: Vec<_> = appended.into_iter().map(|(_, write)| write).collect();
        let waiting = std::mem::take(&mut member.to_persist);
        let mut written = Ok(());
        for write in waiting.into_iter().map(|(_, write)| write).chain(last) {
            written = written.and_then(|()| member.log.append(&write));
            writes.push(write);
        }
        if written.and_then(|()| member.log.sync()).is_err() {
            return self.disk_failed(run);
        }
        self.durable.synced(run.node, &writes);
        Ok(())
    }

    /// Writes and syncs all blocks that wait for the ledger.
    pub(super) fn writes_the_rest(&mut self, run: Run) -> Holds {
        let waiting = self
            .member(run)
            .map(|member| std::mem::take(&mut member.to_write));
        for write in waiting.into_iter().flatten() {
            if self.take_block(run, write)?.is_none() {
                return self.disk_failed(run);
            }
        }
        let taken = self.member(run).map(|member| std::mem::take(&mut member.writing));
        let Some(process) = self.process(run) else {
            return Ok(());
        };
        if process.store.sync().is_err() {
            return self.disk_failed(run);
        }
        for Taken { block, rules } in taken.into_iter().flatten() {
            self.block_is_durable(run, &block)?;
            if let (Some(rules), Some(process)) = (rules, self.process(run)) {
                process.checks.comes_into_force(rules);
            }
        }
        Ok(())
    }

    /// Notes a block that lies synced in a node's ledger.
    pub(super) fn block_is_durable(&mut self, run: Run, block: &Block) -> Holds {
        let header = block.header.as_ref().ok_or("a block without header")?;
        self.trace.note((run, header.number, header_hash(header)));
        let height = Height::of_tip(BlockNumber(header.number));
        self.nodes[run.node].synced = height;
        self.durable.ledger_synced(run.node, height);
        self.no_fork.written(run.node, block)
    }
}

/// The form in blocks of a serialized `etcdraft.BlockMetadata`.
fn wrap(ConsenterMetadata(value): ConsenterMetadata) -> ConsenterMetadata {
    let signatures = Vec::new();
    ConsenterMetadata(Metadata { value, signatures }.encode_to_vec().into())
}
