//! The last durable block, and the decided block that is being written.

use bytes::Bytes;
use prost::Message as _;
use protos::block::{header_hash, is_config_block};
use protos::wire::common::Block;
use protos::wire::smartbftprotos::ViewMetadata;
use protos::{BlockNumber, ConsenterId, Height};

use super::history::BlockRequests;
use super::limits::MessageLimits;
use super::step::Step;
use super::{Action, Notice, Tip};
use crate::bft::options::BftConfig;
use crate::bft::proposal::{BadProposal, Decision, ExpectedBlock, into_block};
use crate::bft::request::RequestId;

#[derive(Clone, Debug)]
pub(super) struct Ledger {
    tip: Tip,
    /// Decoded metadata of `tip`.
    last: ViewMetadata,
    writing: Option<(Tip, BlockRequests)>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum DeliverError {
    #[error(transparent)]
    Proposal(#[from] BadProposal),
    #[error("block {number} does not follow block {last}")]
    NotNext { number: BlockNumber, last: BlockNumber },
}

impl Ledger {
    pub(super) fn new(tip: Tip) -> Self {
        let last = tip.decision.metadata();
        Self {
            tip,
            last,
            writing: None,
        }
    }

    pub(super) fn tip(&self) -> &Tip {
        &self.tip
    }

    pub(super) fn last(&self) -> &ViewMetadata {
        &self.last
    }

    pub(super) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// The height, including the block that is being written.
    pub(super) fn decided_height(&self) -> Height {
        Height::of_tip(self.writing.as_ref().map_or(&self.tip, |(tip, _)| tip).number)
    }

    pub(super) fn limits(&self, config: &BftConfig) -> MessageLimits {
        MessageLimits::new(config, self.tip.decision.proposal.payload.len())
    }

    /// The metadata of the next block, if it is proposed in `view`.
    pub(super) fn next_metadata(&self, view: u64) -> ViewMetadata {
        let last = &self.last;
        let is_first = last.latest_sequence == 0 || last.view_id != view;
        let decisions = last.decisions_in_view.saturating_add(1);
        ViewMetadata {
            view_id: view,
            latest_sequence: last.latest_sequence.saturating_add(1),
            decisions_in_view: if is_first { 0 } else { decisions },
            ..ViewMetadata::default()
        }
    }

    pub(super) fn expected(&self, view: u64, config: &BftConfig) -> ExpectedBlock {
        ExpectedBlock {
            number: self.tip.number.next(),
            previous_hash: self.tip.hash,
            last_config: config.last_config,
            config_seq: config.sequence,
            metadata: self.next_metadata(view),
            count_max: config.batch_count_max,
            bytes_max: config.batch_bytes_max,
        }
    }

    /// Builds the block of a decision, which must follow the tip.
    pub(super) fn next_block(&self, decision: Decision) -> Result<(Block, Tip), DeliverError> {
        let block = into_block(&decision.proposal, &decision.signatures)?;
        let header = block.header.as_ref();
        let header = header.ok_or(BadProposal::Unreadable { part: "header" })?;
        let (number, last) = (BlockNumber(header.number), self.tip.number);
        if number != last.next() || header.previous_hash[..] != self.tip.hash {
            return Err(DeliverError::NotNext { number, last });
        }
        let tip = Tip {
            number,
            hash: header_hash(header),
            decision,
        };
        Ok((block, tip))
    }

    /// Starts writing a block. Only one write is in flight at a time. `requests` is empty if the block's requests are
    /// not known.
    pub(super) fn write(&mut self, block: Block, tip: Tip, requests: Vec<RequestId>, ctx: &mut Step<'_>) {
        let requests = if requests.is_empty() {
            BlockRequests::from_block(&block)
        } else {
            BlockRequests::new(&block, requests)
        };
        ctx.counts.blocks += 1;
        ctx.counts.transactions += requests.ids.len() as u64;
        ctx.counts.block_bytes += block.encoded_len() as u64;
        let (number, is_config) = (tip.number, is_config_block(&block));
        let slots = block.metadata.iter().flat_map(|metadata| &metadata.metadata);
        let signatures = tip.decision.signatures.iter();
        ctx.notice(Notice::Delivering {
            number,
            transactions: requests.ids.len(),
            metadata_bytes: slots.map(Bytes::len).sum(),
            signers: signatures.map(|one| ConsenterId(one.signer)).collect(),
        });
        self.writing = Some((tip, requests));
        ctx.push(Action::WriteBlock {
            number,
            block,
            is_config,
        });
    }

    pub(super) fn finish_write(&mut self, number: BlockNumber) -> Option<(Tip, BlockRequests)> {
        self.writing.take_if(|(tip, _)| tip.number == number)
    }

    pub(super) fn set_tip(&mut self, tip: Tip) {
        self.last = tip.decision.metadata();
        self.tip = tip;
    }
}
