//! Checks written blocks, sent messages and the final state against the invariants.

use std::sync::Arc;

use bytes::Bytes;
use consensus::bft::proposal::{self, Decision};
use consensus::bft::records::Record;
use consensus::bft::request::RequestId;
use consensus::wal::LogEntry;
use prost::Message as _;
use protos::block::{Hash, header_hash, read_header_bytes};
use protos::der::{OCTET_STRING, Reader};
use protos::wire::common::Block;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{self, SignedViewData, ViewData};
use protos::{BlockNumber, ConsenterId};

use super::checks::Checks;
use super::config::Rules;
use super::{Bft, NODES};
use crate::invariants::acknowledged::Acknowledged;
use crate::invariants::bft::one_vote::OneVote;
use crate::invariants::bft::requests::Requests;
use crate::invariants::bft::view_data::Leader;
use crate::invariants::bft::{signed, view_metadata};
use crate::invariants::durable_first::DurableFirst;
use crate::invariants::no_fork::NoFork;
use crate::kernel::{Invariants, Run, SimResult, World, violation};

#[derive(Default)]
pub(super) struct BftInvariants {
    pub(super) one_vote: OneVote,
    requests: Requests,
    /// The last checked message, its sender, and whether it is a vote. A broadcast is checked only once.
    last_sent: (Bytes, usize, bool),
}

/// Configures the kernel's invariants for BFT.
pub(super) fn common(genesis: &Block) -> Invariants {
    let mut no_fork = NoFork::default();
    no_fork.written(0, genesis).expect("the first block");
    Invariants {
        no_fork,
        durable: DurableFirst::with(NODES, committed_block),
        acknowledged: Acknowledged::of_requests(),
    }
}

/// Returns the block that a commit record votes for.
fn committed_block(entry: &LogEntry) -> Option<(BlockNumber, Hash)> {
    let Ok(Record::Commit(commit)) = Record::decode(&entry.data) else {
        return None;
    };
    let signed = commit.signature?.msg;
    let mut fields = Reader::new(&signed).sequence()?;
    fields.read(OCTET_STRING)?;
    let header = read_header_bytes(&signed.slice_ref(fields.read(OCTET_STRING)?))?;
    Some((BlockNumber(header.number), header_hash(&header)))
}

pub(super) fn requests_of(block: &Block) -> Vec<RequestId> {
    let entries = block.data.iter().flat_map(|data| &data.data);
    entries.filter_map(RequestId::of).collect()
}

impl World<Bft> {
    /// Checks an appended block against `rules`, the config that precedes the block. If this node decided the block,
    /// the commits of a quorum, excluding Byzantine members, must be durable.
    pub(super) fn check_written(
        &mut self,
        run: Run,
        block: &Block,
        rules: Rules,
        is_decided: bool,
    ) -> SimResult {
        let Invariants { no_fork, durable, .. } = &mut self.invariants;
        let header = block.header.as_ref().ok_or("a block has no header")?;
        let number = BlockNumber(header.number);
        let config = rules.core_config(run.node);
        if is_decided {
            let honest_quorum = config.quorum().saturating_sub(self.protocol.options.byzantine);
            durable.writes(run.node, number, &header_hash(header), honest_quorum)?;
        }
        let is_new = no_fork.get(number).is_none();
        no_fork.written(run.node, block)?;
        signed::check(block, &config, &Checks::new(run.node, Arc::new(rules), 0))?;
        if is_new {
            let previous = no_fork
                .get(BlockNumber(number.0 - 1))
                .ok_or("a block has no predecessor")?;
            let decision = |block: &Block| Decision::of_block(block, config.sequence).map_err(violation);
            view_metadata::check(
                block,
                &decision(previous)?.metadata(),
                &decision(block)?.metadata(),
            )?;
        }
        self.protocol
            .invariants
            .requests
            .written(run, &requests_of(block))
    }

    /// Checks a message that an honest member sends. Returns whether it is a vote.
    pub(super) fn check_sent(&mut self, run: Run, payload: &Bytes) -> SimResult<bool> {
        let invariants = &mut self.protocol.invariants;
        let (last, sender, is_vote) = &invariants.last_sent;
        if *sender == run.node && last == payload {
            return Ok(*is_vote);
        }
        let message = smartbftprotos::Message::decode(payload.clone()).map_err(violation)?;
        let content = message.content.ok_or("an honest member sends an empty message")?;
        let is_vote = invariants.one_vote.sent(run.node, &content)?;
        invariants.last_sent = (payload.clone(), run.node, is_vote);
        match content {
            Content::PrePrepare(message) => {
                let proposal = message.proposal.ok_or("a PrePrepare has no proposal")?;
                let block = proposal::into_block(&proposal, &[]).map_err(violation)?;
                invariants.requests.proposed(run, &requests_of(&block))?;
            }
            Content::ViewData(signed) => self.check_view_data(run, &signed)?,
            _ => {}
        }
        Ok(is_vote)
    }

    /// Every honest member at the same height must accept this view data if it is the leader.
    fn check_view_data(&self, run: Run, signed: &SignedViewData) -> SimResult {
        let data = ViewData::decode(signed.raw_view_data.clone()).map_err(violation)?;
        let sender = ConsenterId(signed.signer);
        let height = self.ledger(run.node).height();
        for node in self.honest() {
            let ledger = self.ledger(node);
            // The config in a block takes effect only when the block is synced.
            let is_level = ledger.height() == height && ledger.synced() == height;
            let Some(checks) = self
                .state_of(node)
                .filter(|_| is_level && self.member_of(node).is_some())
            else {
                continue;
            };
            let config = checks.rules().core_config(node);
            if config.member(sender).is_some() {
                let leader = Leader {
                    node,
                    own: &ledger.tip(checks.rules())?.decision,
                    config: &config,
                    keys: checks,
                };
                leader.accepts(signed, &data, sender)?;
            }
        }
        Ok(())
    }

    /// Returns the reason why a running node has not converged yet.
    pub(super) fn divergence(&self, node: usize) -> Option<String> {
        let is_listed = self.state_of(node)?.rules().id_of(node).is_some();
        let (height, newest) = (self.ledger(node).synced(), self.invariants.no_fork.chain().len());
        if height.0 != newest as u64 {
            return Some(format!("node {node} has height {height} of {newest}"));
        }
        if is_listed != self.member_of(node).is_some() {
            return Some(format!("the role of node {node} differs from its config"));
        }
        let pending = self.member_of(node)?.core.load().pending;
        (pending > 0).then(|| format!("node {node} has {pending} pending requests"))
    }

    /// The ledger of every honest node must contain the blocks that were written.
    pub(super) fn check_ledgers(&mut self) -> SimResult {
        for node in self.honest() {
            for block in self.nodes[node].state.ledger.blocks_from(0) {
                self.invariants.no_fork.written(node, block)?;
            }
        }
        Ok(())
    }
}
