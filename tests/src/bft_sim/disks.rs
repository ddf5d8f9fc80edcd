//! What nodes write: their logs and their ledgers.

use std::sync::Arc;

use consensus::bft::core::Event;
use consensus::bft::records::Record;
use consensus::wal::{Identity, LogWrite};
use protos::block::is_config_block;
use protos::wire::common::Block;
use protos::{BlockNumber, Height};

use super::config::Rules;
use super::world::{Happening, Holds, Plant, World};
use crate::sim::seed::Micros;
use crate::sim::timeline::Run;

impl World {
    pub(super) fn persist(&mut self, run: Run, number: u64, write: LogWrite) {
        let mut write = match self.plant {
            Plant::Nothing => write,
            plant => plant.in_log_write(write),
        };
        // As the driver does: a log without a record of votes is not yet one of this member.
        let is_record = !write.entries.is_empty();
        let new_log = self
            .member(run)
            .and_then(|member| member.new_log.take_if(|_| is_record));
        if let Some((id, resets)) = new_log {
            write.resets |= resets;
            write.identity = Some(Identity::new(id));
        }
        self.with_member(run, |member| member.to_persist.push((number, write)));
        if self.plant == Plant::PersistedBeforeSync {
            self.after(Micros(0), Happening::PersistedIsReported(run, number));
        }
        self.write_log(run);
    }

    /// Appends everything that waits for the log, if its thread is free.
    fn write_log(&mut self, run: Run) {
        let Some(member) = self.member(run) else {
            return;
        };
        if !member.persisting.is_empty() || member.to_persist.is_empty() {
            return;
        }
        member.persisting = std::mem::take(&mut member.to_persist);
        let mut appended = Ok(());
        for (_, write) in &member.persisting {
            appended = appended.and_then(|()| member.log.append(write));
        }
        if appended.is_err() {
            return self.crash(run.node); // its machine is going down
        }
        let time = self.sync_time(run.node);
        self.after(time, Happening::LogSynced(run));
    }

    fn sync_time(&mut self, node: usize) -> Micros {
        let (low, high) = self.nodes[node].sync;
        self.chance.time(low, high)
    }

    pub(super) fn log_synced(&mut self, run: Run) -> Holds {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        let written = std::mem::take(&mut member.persisting);
        if member.log.sync().is_err() {
            self.crash(run.node);
            return Ok(());
        }
        let last = written.last().map(|(number, _)| *number);
        let writes: Vec<_> = written.into_iter().map(|(_, write)| write).collect();
        self.invariants.durable.synced(run.node, &writes);
        if let (Some(number), true) = (last, self.plant != Plant::PersistedBeforeSync) {
            self.step(run, Event::Persisted { number })?;
        }
        self.write_log(run);
        Ok(())
    }

    pub(super) fn write_block(&mut self, run: Run, number: BlockNumber, block: Block) -> Holds {
        self.say(run.node, || format!("writes block {number}"));
        let block = Arc::new(block);
        self.takes_block(run, &block, true)?;
        self.with_member(run, |member| member.writing = Some(number));
        let time = self.sync_time(run.node);
        self.after(time, Happening::BlockSynced(run));
        Ok(())
    }

    /// Appends a block that was decided here, or fetched.
    pub(super) fn takes_block(&mut self, run: Run, block: &Arc<Block>, is_decided: bool) -> Holds {
        let number = BlockNumber(block.header.as_ref().map_or(0, |header| header.number));
        let ledger = &mut self.nodes[run.node].ledger;
        if let Some(known) = ledger.get(number) {
            let is_same = known.header == block.header;
            return is_same
                .then_some(())
                .ok_or_else(|| format!("node {} writes another block {number}", run.node));
        }
        if Height(number.0) != ledger.height() {
            return Err(format!(
                "node {} writes block {number} at height {}",
                run.node,
                ledger.height()
            ));
        }
        let rules = ledger.rules_after(BlockNumber(number.0 - 1))?;
        ledger.append(Arc::clone(block));
        let holders = is_decided.then_some(self.options.traitors);
        self.invariants.written(run, block, &rules, holders)
    }

    pub(super) fn block_synced(&mut self, run: Run) -> Holds {
        let number = self.member(run).and_then(|member| member.writing.take());
        let Some(number) = number else {
            return Ok(());
        };
        match self.ledger_synced(run)? {
            Some(rules) => {
                let config = rules.in_force(run.node);
                self.step(run, Event::ConfigApplied { number, config })
            }
            None => self.step(run, Event::Written { number }),
        }
    }

    /// Syncs the ledger; the config that has come into force, if any of the new blocks has one.
    pub(super) fn ledger_synced(&mut self, run: Run) -> Result<Option<Arc<Rules>>, String> {
        let node = &mut self.nodes[run.node];
        let before = node.ledger.synced();
        node.ledger.sync();
        let height = node.ledger.height();
        self.invariants.durable.ledger_synced(run.node, height);
        let mut applied = None;
        for number in before.0..height.0 {
            let block = node.ledger.get(BlockNumber(number)).ok_or("no such block")?;
            if is_config_block(block) {
                applied = Some(Arc::new(Rules::read(block)?));
            }
        }
        if let (Some(rules), Some(process)) = (&applied, self.process(run)) {
            process.checks.comes_into_force(Arc::clone(rules));
        }
        Ok(applied)
    }
}

impl Plant {
    /// A write to the log, as this bug has it.
    fn in_log_write(self, mut write: LogWrite) -> LogWrite {
        write.entries.retain(|entry| {
            let record = Record::decode(&entry.data).ok();
            !matches!(
                (self, record),
                (Self::ProposalsNotWritten, Some(Record::Proposed { .. }))
                    | (Self::CommitsNotWritten, Some(Record::Commit(_)))
                    | (Self::LeftViewsNotWritten, Some(Record::ViewChange { .. }))
            )
        });
        write
    }
}
