//! Applies committed entries, and handles durable blocks.

use bytes::Bytes;
use prost::Message as _;
use protos::BlockNumber;
use protos::block::{Hash, header_hash, is_config_block};
use protos::wire::common::{Block, BlockHeader};

use super::{ApplyItem, Link, OpenWrite};
use crate::raft::core::config_facts::ConfigFacts;
use crate::raft::core::event::ConfigInForce;
use crate::raft::core::{Action, RaftCore, RunState, StepContext};
use crate::support::WriteError;
use crate::ticket::TicketId;
use crate::wal::{EntryKind, LogEntry};

/// Why a committed entry cannot become a block of the ledger.
#[derive(Debug, thiserror::Error)]
enum EntryError {
    #[error("is not a block: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("its block has no header")]
    NoHeader,
    #[error("the log continues with block {next}, the ledger ends with block {tip}")]
    Gap { next: u64, tip: u64 },
    #[error("fork: the log has {}, the ledger has {}", hex::encode(.log), hex::encode(.ledger))]
    OtherTip { log: Hash, ledger: Hash },
    #[error("fork: the log links it to {}, and has {} before it", hex::encode(.link), hex::encode(.previous))]
    BrokenLink { link: Bytes, previous: Hash },
    #[error("fork: the log links it to {}, the ledger ends with {}", hex::encode(.link), hex::encode(.tip))]
    NotAfterTip { link: Bytes, tip: Hash },
}

impl RaftCore {
    pub(in crate::raft::core) fn apply(&mut self, ctx: &mut StepContext<'_>) {
        let before = self.apply.index;
        self.pull_behind(ctx);
        while self.shutdown.state.is_active()
            && let Some(item) = self.apply.next()
        {
            match item {
                ApplyItem::Snapshot(snapshot) => self.apply_snapshot(snapshot, ctx),
                ApplyItem::Entry(entry) => self.apply_entry(&entry, ctx),
            }
        }
        if self.apply.index != before {
            self.node.applied_to(self.apply.index);
            self.note_durable();
        }
    }

    fn apply_entry(&mut self, entry: &LogEntry, ctx: &mut StepContext<'_>) {
        if entry.kind == EntryKind::ConfChange {
            self.apply.pass(entry.index, entry.term);
            self.apply_change(entry, ctx);
        } else if entry.data.is_empty() {
            self.apply.pass(entry.index, entry.term);
        } else if let Err(error) = self.apply_block(entry, ctx) {
            self.fail(error, ctx);
        }
    }

    fn apply_block(&mut self, entry: &LogEntry, ctx: &mut StepContext<'_>) -> Result<(), WriteError> {
        let failed = |number: u64, reason: EntryError| WriteError {
            number: BlockNumber(number),
            reason: format!("entry {}: {reason}", entry.index),
        };
        let next = self.apply.tip.number.0 + 1;
        let block = Block::decode(entry.data.clone());
        let block = block.map_err(|error| failed(next, error.into()))?;
        let Some(header) = block.header.clone() else {
            return Err(failed(next, EntryError::NoHeader));
        };
        let (number, hash) = (BlockNumber(header.number), header_hash(&header));
        let link = Link { number, hash };
        let facts = config_facts(&block);
        let tickets = self.match_block(&block, number, facts.as_ref());
        if number <= self.apply.tip.number {
            check_passed(self.apply.passed, self.apply.tip, &header, hash)
                .map_err(|reason| failed(number.0, reason))?;
            self.apply.passed = Some(link);
            self.apply.pass(entry.index, entry.term);
            self.apply.durable_block = entry.data.clone(); // no write is open, since the ledger was ahead
            ctx.resolve(tickets, Ok(number));
            return Ok(());
        }
        check_next(self.apply.tip, &header).map_err(|reason| failed(number.0, reason))?;
        self.request_write(entry, block, (link, tickets), facts.as_ref(), ctx);
        Ok(())
    }

    fn request_write(
        &mut self,
        entry: &LogEntry,
        block: Block,
        (link, tickets): (Link, Vec<TicketId>),
        facts: Option<&ConfigFacts>,
        ctx: &mut StepContext<'_>,
    ) {
        let number = link.number;
        ctx.push(if is_config_block(&block) {
            let members = self.members.after_config(facts, entry.index);
            let metadata = members.metadata();
            self.apply.awaited = Some(members);
            Action::WriteConfigBlock {
                number,
                block,
                metadata,
            }
        } else {
            let metadata = self.members.of_block(entry.index);
            Action::WriteBlock {
                number,
                block,
                metadata,
            }
        });
        self.apply.open_bytes += entry.data.len();
        self.apply.open.push_back(OpenWrite {
            number,
            index: entry.index,
            term: entry.term,
            entry: entry.data.clone(),
            tickets,
        });
        self.apply.tip = link;
        (self.apply.index, self.apply.term) = (entry.index, entry.term);
    }

    /// A block of normal envelopes is durable.
    pub(in crate::raft::core) fn written(&mut self, number: BlockNumber, ctx: &mut StepContext<'_>) {
        let open = self.apply.close(number, false);
        self.closed(open, ctx);
    }

    /// A config block is durable and its config in force.
    pub(in crate::raft::core) fn config_applied(
        &mut self,
        number: BlockNumber,
        config: &ConfigInForce,
        ctx: &mut StepContext<'_>,
    ) {
        let open = self.apply.close(number, true);
        if let Some(members) = self.apply.awaited.take() {
            self.members = members;
        }
        self.adopt(config, ctx);
        self.closed(open, ctx);
        self.leave_if_replaced(config, ctx);
    }

    /// A config block is durable that changes the consensus type.
    pub(in crate::raft::core) fn type_changed(
        &mut self,
        number: BlockNumber,
        kind: String,
        ctx: &mut StepContext<'_>,
    ) {
        let open = self.apply.close(number, true);
        if let Some(members) = self.apply.awaited.take() {
            self.members = members;
        }
        self.members.leave_raft();
        self.leave_for_other_type(number, kind, ctx);
        self.closed(open, ctx);
    }

    fn closed(&mut self, open: OpenWrite, ctx: &mut StepContext<'_>) {
        self.note_durable();
        ctx.resolve(open.tickets, Ok(open.number));
        self.note_written(ctx);
        self.count_block((open.index, open.term), (open.number, open.entry), ctx);
    }

    /// Makes a snapshot available right after startup: followers may need it before anything more is committed.
    pub(in crate::raft::core) fn offer_state(&mut self) {
        if self.apply.index > 0 && !self.apply.has_snapshot() {
            self.note_durable();
        }
    }

    /// Updates the snapshot for followers to the last durable entry.
    pub(in crate::raft::core) fn note_durable(&mut self) {
        let (index, term) = self.apply.durable;
        let block = &self.apply.durable_block;
        self.node.window_mut().set_applied(index, term, block);
    }

    /// Fails the chain because a block cannot be written.
    pub(in crate::raft::core) fn fail(&mut self, error: WriteError, ctx: &mut StepContext<'_>) {
        self.fail_all(&error.to_string(), ctx);
        ctx.push(Action::Errored(error));
    }

    /// Fails the chain. The outcome of pending envelopes is unknown.
    pub(in crate::raft::core) fn fail_all(&mut self, reason: &str, ctx: &mut StepContext<'_>) {
        let open = self.apply.open.drain(..).flat_map(|open| open.tickets).collect();
        ctx.unknown(open, reason);
        self.fail_pending(reason, ctx);
        self.shutdown.state = RunState::Failed;
    }

    /// Finds envelopes of this node in a block. Each block is searched once, since an equal envelope that is forwarded
    /// later is in another one.
    pub(in crate::raft::core) fn match_block(
        &mut self,
        block: &Block,
        number: BlockNumber,
        facts: Option<&ConfigFacts>,
    ) -> Vec<TicketId> {
        let is_seen = number <= self.apply.seen;
        self.apply.set_seen(number);
        if is_seen || self.pending.is_empty() {
            return Vec::new();
        }
        let found: Vec<_> = if let Some(facts) = facts {
            self.pending
                .take_config(&facts.update, number)
                .into_iter()
                .collect()
        } else {
            let entries = block.data.iter().flat_map(|data| &data.data);
            let found = entries.filter_map(|entry| self.pending.take_normal(entry, number));
            found.collect()
        };
        for (place, _) in &found {
            self.forwarding.note_seen(*place);
        }
        let mut tickets: Vec<_> = found
            .into_iter()
            .filter_map(|(_, waiting)| waiting.ticket)
            .collect();
        tickets.sort_unstable();
        tickets
    }
}

pub(in crate::raft::core) fn config_facts(block: &Block) -> Option<ConfigFacts> {
    match block.data.as_ref().map(|data| data.data.as_slice()) {
        Some([only]) => ConfigFacts::read(only),
        _ => None,
    }
}

/// Checks a block that the ledger already has for a fork.
fn check_passed(passed: Option<Link>, tip: Link, header: &BlockHeader, hash: Hash) -> Result<(), EntryError> {
    if header.number == tip.number.0 && hash != tip.hash {
        let (log, ledger) = (hash, tip.hash);
        return Err(EntryError::OtherTip { log, ledger });
    }
    match passed {
        Some(before) if before.number.0 + 1 == header.number && header.previous_hash[..] != before.hash => {
            let (link, previous) = (header.previous_hash.clone(), before.hash);
            Err(EntryError::BrokenLink { link, previous })
        }
        _ => Ok(()),
    }
}

/// Checks that a block follows the newest one.
fn check_next(tip: Link, header: &BlockHeader) -> Result<(), EntryError> {
    if header.number != tip.number.0 + 1 {
        let (next, tip) = (header.number, tip.number.0);
        return Err(EntryError::Gap { next, tip });
    }
    if header.previous_hash[..] != tip.hash {
        let (link, tip) = (header.previous_hash.clone(), tip.hash);
        return Err(EntryError::NotAfterTip { link, tip });
    }
    Ok(())
}
