//! Checks committed blocks against the ledger, and asks the driver to write them.

use bytes::Bytes;
use prost::Message as _;
use protos::block::{Hash, header_hash, is_config_block};
use protos::wire::common::{Block, BlockHeader};
use protos::{BlockNumber, Height};

use super::{ApplyState, Link, OpenWrite};
use crate::raft::core::Action;
use crate::raft::core::config_facts::ConfigFacts;
use crate::raft::core::context::StepContext;
use crate::raft::core::held::HeldEnvelopes;
use crate::raft::core::member::Membership;
use crate::raft::core::pending::PendingQueue;
use crate::raft::node::Node;
use crate::support::WriteError;
use crate::ticket::TicketId;
use crate::wal::LogEntry;

/// Why a committed entry cannot become a block of the ledger.
#[derive(Debug, thiserror::Error)]
enum EntryError {
    #[error("cannot decode the block: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("the block in the entry has no header")]
    NoHeader,
    #[error("the next block in the log is {next}, but the ledger ends at block {tip}")]
    Gap { next: u64, tip: u64 },
    #[error("fork: the log has {}, the ledger has {}", hex::encode(.log), hex::encode(.ledger))]
    OtherTip { log: Hash, ledger: Hash },
    #[error("fork: the block's previous hash is {}, but the preceding block in the log has hash {}", hex::encode(.link), hex::encode(.previous))]
    BrokenLink { link: Bytes, previous: Hash },
    #[error("fork: the block's previous hash is {}, but the ledger's last block has hash {}", hex::encode(.link), hex::encode(.tip))]
    NotAfterTip { link: Bytes, tip: Hash },
}

impl ApplyState {
    /// Applies a committed entry that contains a block. Entries must be applied in log order.
    ///
    /// A block that the ledger already has is checked for a fork, and its tickets are resolved. Any other block must
    /// follow the tip: it becomes the new tip, the driver is asked to write it, and its tickets wait for that write.
    ///
    /// # Errors
    /// The entry is not a block, leaves a gap, or forks from the ledger. No write was requested.
    pub(in crate::raft::core) fn apply_block(
        &mut self,
        members: &mut Membership,
        queues: (&mut PendingQueue, &mut HeldEnvelopes),
        entry: &LogEntry,
        ctx: &mut StepContext<'_>,
    ) -> Result<(), WriteError> {
        let failed = |number: u64, reason: EntryError| WriteError {
            number: BlockNumber(number),
            reason: format!("entry {}: {reason}", entry.index),
        };
        let next = self.tip.number.0 + 1;
        let block = Block::decode(entry.data.clone());
        let block = block.map_err(|error| failed(next, error.into()))?;
        let Some(header) = block.header.clone() else {
            return Err(failed(next, EntryError::NoHeader));
        };
        let (number, hash) = (BlockNumber(header.number), header_hash(&header));
        let link = Link { number, hash };
        let facts = config_facts(&block);
        let tickets = self.match_block(queues, &block, number, facts.as_ref(), ctx);
        if number <= self.tip.number {
            check_passed(self.passed, self.tip, &header, hash).map_err(|reason| failed(number.0, reason))?;
            self.passed = Some(link);
            self.pass(entry.index, entry.term);
            self.durable_block = entry.data.clone(); // no write is in flight, since the ledger was ahead
            ctx.resolve(tickets, Ok(number));
            return Ok(());
        }
        check_next(self.tip, &header).map_err(|reason| failed(number.0, reason))?;
        self.request_write(members, entry, block, (link, tickets), facts.as_ref(), ctx);
        Ok(())
    }

    /// Asks the driver to write `block`, and makes it the tip. The tickets are resolved when the write is durable.
    fn request_write(
        &mut self,
        members: &mut Membership,
        entry: &LogEntry,
        block: Block,
        (link, tickets): (Link, Vec<TicketId>),
        facts: Option<&ConfigFacts>,
        ctx: &mut StepContext<'_>,
    ) {
        let number = link.number;
        ctx.push(if is_config_block(&block) {
            let members = members.after_config(facts, entry.index);
            let metadata = members.metadata();
            self.awaited = Some(members);
            Action::WriteConfigBlock {
                number,
                block,
                metadata,
            }
        } else {
            let metadata = members.block_metadata(entry.index);
            Action::WriteBlock {
                number,
                block,
                metadata,
            }
        });
        self.open_bytes += entry.data.len();
        self.open.push_back(OpenWrite {
            number,
            index: entry.index,
            term: entry.term,
            entry: entry.data.clone(),
            tickets,
        });
        self.tip = link;
        (self.index, self.term) = (entry.index, entry.term);
    }

    pub(in crate::raft::core) fn durable_height(&self) -> Height {
        self.open
            .front()
            .map_or(Height::of_tip(self.tip.number), |open| Height(open.number.0))
    }

    /// Resolves a ticket as soon as the committed block `number` is durable.
    pub(in crate::raft::core) fn resolve_with(
        &mut self,
        number: BlockNumber,
        ticket: TicketId,
        ctx: &mut StepContext<'_>,
    ) {
        match self.open.iter_mut().find(|open| open.number == number) {
            Some(OpenWrite { tickets, .. }) => {
                tickets.insert(tickets.partition_point(|other| *other < ticket), ticket);
            }
            None => ctx.resolve(vec![ticket], Ok(number)),
        }
    }

    /// Updates the snapshot for followers to the last durable entry.
    pub(in crate::raft::core) fn update_snapshot(&self, node: &mut Node) {
        let (index, term) = self.durable;
        let block = &self.durable_block;
        node.window_mut().set_applied(index, term, block);
    }

    /// Finds this node's own and held envelopes in a block. Each block is searched only once, because an identical envelope that is
    /// forwarded later belongs to a later block.
    pub(in crate::raft::core) fn match_block(
        &mut self,
        (pending, held): (&mut PendingQueue, &mut HeldEnvelopes),
        block: &Block,
        number: BlockNumber,
        facts: Option<&ConfigFacts>,
        ctx: &mut StepContext<'_>,
    ) -> Vec<TicketId> {
        let mut tickets = if number > self.tip.number {
            pending.take_idempotent(block, number, ctx)
        } else {
            Vec::new()
        };
        let is_seen = number <= self.seen;
        self.set_seen(number);
        if !is_seen {
            held.take_block(block, number, facts);
            tickets.extend(pending.take_block(block, number, facts));
        }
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

/// Checks for a fork at a block that is already in the ledger.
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
