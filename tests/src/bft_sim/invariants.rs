//! What is held against the invariants, as it happens.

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
use protos::wire::smartbftprotos::{self, PrePrepare, SignedViewData, ViewData};
use protos::{BlockNumber, ConsenterId};

use super::checks::Checks;
use super::config::Rules;
use super::options::NODES;
use super::world::{Holds, World};
use crate::invariants::acknowledged::Acknowledged;
use crate::invariants::bft::one_vote::OneVote;
use crate::invariants::bft::requests::Requests;
use crate::invariants::bft::view_data::Leader;
use crate::invariants::bft::{signed, view_metadata};
use crate::invariants::durable_first::DurableFirst;
use crate::invariants::no_fork::NoFork;
use crate::sim::timeline::Run;

/// All that is known of a run.
pub struct Invariants {
    pub no_fork: NoFork,
    pub durable: DurableFirst,
    pub told: Acknowledged,
    pub one_vote: OneVote,
    requests: Requests,
    /// What was looked at last: one message goes to many.
    last_sent: (usize, Bytes, bool),
}

impl Invariants {
    pub fn new(genesis: &Block) -> Self {
        let mut no_fork = NoFork::default();
        no_fork.written(0, genesis).expect("the first block");
        Self {
            no_fork,
            durable: DurableFirst::with(NODES, committed_block),
            told: Acknowledged::of_requests(),
            one_vote: OneVote::default(),
            requests: Requests::default(),
            last_sent: (0, Bytes::new(), false),
        }
    }

    /// A node has taken a block; `rules` are those before it. One that was decided here lies on the disks of a quorum, of which so
    /// many may be traitors.
    pub fn written(&mut self, run: Run, block: &Arc<Block>, rules: &Rules, decided: Option<usize>) -> Holds {
        let header = block.header.as_ref().ok_or("a block without header")?;
        let number = BlockNumber(header.number);
        let config = rules.in_force(run.node);
        if let Some(traitors) = decided {
            let quorum = config.quorum().saturating_sub(traitors);
            self.durable
                .writes(run.node, number, &header_hash(header), quorum)?;
        }
        let is_new = self.no_fork.get(number).is_none();
        self.no_fork.written(run.node, block)?;
        let checks = Checks::new(run.node, Arc::new(rules.clone()), 0);
        signed::check(block, &config, &checks)?;
        if is_new {
            let before = self.no_fork.get(BlockNumber(number.0 - 1));
            let before = before.ok_or("a block without the one before it")?;
            let metadata =
                |block: &Block| Decision::of_block(block, rules.sequence).map(|known| known.metadata());
            let (before, own) = (metadata(before), metadata(block));
            let unreadable = |error: proposal::BadProposal| error.to_string();
            view_metadata::check(block, &before.map_err(unreadable)?, &own.map_err(unreadable)?)?;
        }
        self.requests.written(run, &requests_of(block))
    }
}

/// The block that a commit in a log is for.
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

pub fn requests_of(block: &Block) -> Vec<RequestId> {
    let entries = block.data.iter().flat_map(|data| &data.data);
    entries.filter_map(RequestId::of).collect()
}

impl World {
    /// An honest member sends a message; answers whether it is a vote.
    pub(super) fn is_sent(&mut self, run: Run, payload: &Bytes) -> Result<bool, String> {
        let (sender, last, is_vote) = &self.invariants.last_sent;
        if *sender == run.node && last == payload {
            return Ok(*is_vote);
        }
        let message = smartbftprotos::Message::decode(payload.clone()).map_err(|error| error.to_string())?;
        let content = message.content.ok_or("an honest member sends an empty message")?;
        let is_vote = self.invariants.one_vote.sent(run.node, &content)?;
        match &content {
            Content::PrePrepare(pre_prepare) => self.is_proposed(run, pre_prepare)?,
            Content::ViewData(signed) => self.is_accepted(run, signed)?,
            _ => {}
        }
        self.invariants.last_sent = (run.node, payload.clone(), is_vote);
        Ok(is_vote)
    }

    fn is_proposed(&mut self, run: Run, pre_prepare: &PrePrepare) -> Holds {
        let proposal = pre_prepare
            .proposal
            .as_ref()
            .ok_or("a PrePrepare without proposal")?;
        let block = proposal::into_block(proposal, &[]).map_err(|error| error.to_string())?;
        self.invariants.requests.proposed(run, &requests_of(&block))
    }

    /// Every honest member at the same height would accept this view data as a leader.
    fn is_accepted(&mut self, run: Run, signed: &SignedViewData) -> Holds {
        let data = ViewData::decode(signed.raw_view_data.clone()).map_err(|error| error.to_string())?;
        let sender = ConsenterId(signed.signer);
        let height = self.nodes[run.node].ledger.height();
        for node in self.honest() {
            let place = &self.nodes[node];
            // Until a block is synced its config is not in force.
            let is_even = place.ledger.height() == height && place.ledger.synced() == height;
            let Some(process) = place.process.as_ref().filter(|_| is_even) else {
                continue;
            };
            let config = process.checks.rules().in_force(node);
            if process.member.is_none() || config.member(sender).is_none() {
                continue;
            }
            let leader = Leader {
                node,
                own: &place.ledger.tip(process.checks.rules())?.decision,
                config: &config,
                keys: &process.checks,
            };
            leader.accepts(signed, &data, sender)?;
        }
        Ok(())
    }
}
