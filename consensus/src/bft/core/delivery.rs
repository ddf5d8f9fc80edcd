//! Decided blocks on their way into the ledger, and what follows from a new last block.

use bytes::Bytes;
use prost::Message as _;
use protos::block::{header_hash, is_config_block};
use protos::wire::common::Block;
use protos::{BlockNumber, ConsenterId};

use super::history::OrderedRequests;
use super::{Action, BftCore, Notice, StepContext, Tip};
use crate::bft::proposal::{Decision, into_block};
use crate::bft::request::RequestId;
use crate::ticket::TicketId;

/// A decided block that is not durable yet.
#[derive(Debug)]
pub(super) struct PendingBlock {
    tip: Tip,
    pub(super) requests: OrderedRequests,
}

impl BftCore {
    /// Hands the next block to the ledger, with its signatures. No other may be on its way. `requests` are those in it; none if
    /// they are not known.
    ///
    /// # Errors
    /// The decision is not a block, or not the next one.
    pub(super) fn deliver(
        &mut self,
        decision: Decision,
        requests: Vec<RequestId>,
        ctx: &mut StepContext<'_>,
    ) -> Result<(), String> {
        let made = into_block(&decision.proposal, &decision.signatures);
        let block = made.map_err(|error| error.to_string())?;
        let header = block.header.as_ref().ok_or("it has no header")?;
        let number = BlockNumber(header.number);
        if number != self.tip.number.next() || header.previous_hash[..] != self.tip.hash {
            return Err(format!(
                "block {number} does not follow block {}",
                self.tip.number
            ));
        }
        self.check_own_signature(&block, ctx);
        let hash = header_hash(header);
        let requests = if requests.is_empty() {
            OrderedRequests::of(&block)
        } else {
            OrderedRequests::known(&block, requests)
        };
        self.counts.blocks += 1;
        self.counts.transactions += requests.ids.len() as u64;
        self.counts.block_bytes += block.encoded_len() as u64;
        ctx.notice(Notice::Delivering {
            number,
            transactions: requests.ids.len(),
            metadata_bytes: metadata_bytes(&block),
            signers: signers(&decision),
        });
        self.writing = Some(PendingBlock {
            tip: Tip {
                number,
                hash,
                decision,
            },
            requests,
        });
        let is_config = is_config_block(&block);
        ctx.push(Action::WriteBlock {
            number,
            block,
            is_config,
        });
        Ok(())
    }

    /// The block that was handed to the ledger is durable.
    pub(super) fn written(&mut self, number: BlockNumber, ctx: &mut StepContext<'_>) {
        let Some(writing) = self.writing.take_if(|writing| writing.tip.number == number) else {
            return;
        };
        self.note_ordered(writing.requests, ctx);
        self.advance_tip(writing.tip, ctx);
        self.view.has_decided = self.is_in_view();
        self.follow_last_block(ctx);
    }

    /// Notes the requests of a new block, and tells the clients that wait for them.
    pub(super) fn note_ordered(&mut self, requests: OrderedRequests, ctx: &mut StepContext<'_>) {
        let mut tickets: Vec<TicketId> = Vec::new();
        let mut removed = Vec::new();
        for id in &requests.ids {
            if let Some(pending) = self.pool.remove(id) {
                removed.push(pending.request.info());
                tickets.extend(pending.tickets);
            }
        }
        tickets.sort_unstable();
        ctx.resolve(tickets, Ok(requests.number));
        if !removed.is_empty() {
            ctx.notice(Notice::RequestsRemoved(removed));
        }
        self.history.add(requests);
    }

    /// The ledger has a new last block. What was kept for its sequence or an earlier one is of no use now.
    pub(super) fn advance_tip(&mut self, tip: Tip, ctx: &mut StepContext<'_>) {
        self.last = tip.decision.metadata();
        self.tip = tip;
        let decided = self.last.latest_sequence;
        let is_decided = |accepted: &mut super::view::AcceptedProposal| accepted.at.sequence <= decided;
        if let Some(accepted) = self.accepted.take_if(is_decided) {
            self.voted = Some(accepted.into_voted());
        }
        self.view.judging = None;
        self.votes.prune(decided);
        self.change.judge_again();
        self.monitor.progressed(self.now);
        self.fall_back_to_last_block(ctx);
    }

    /// A block of a later view shows that this view has started.
    pub(super) fn follow_last_block(&mut self, ctx: &mut StepContext<'_>) {
        let view = self.last.view_id;
        if view > self.view.number && view >= self.change.view {
            ctx.notice(Notice::ViewLearned { view });
            self.enter_view(view, ctx);
        }
    }
}

fn metadata_bytes(block: &Block) -> usize {
    let slots = block
        .metadata
        .as_ref()
        .map_or(&[][..], |metadata| &metadata.metadata);
    slots.iter().map(Bytes::len).sum()
}

fn signers(decision: &Decision) -> Vec<ConsenterId> {
    let signatures = decision.signatures.iter();
    signatures
        .map(|signature| ConsenterId(signature.signer))
        .collect()
}
