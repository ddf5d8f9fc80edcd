//! Checks written blocks, sent messages and the final state against the invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use consensus::bft::core::{Action, TICK};
use consensus::bft::opening::tip;
use consensus::bft::proposal::{self, Decision};
use consensus::bft::records::Record;
use consensus::bft::request::{Request, RequestId};
use consensus::bft::signature::check_view_data;
use consensus::ticket::TicketId;
use consensus::wal::LogEntry;
use prost::Message as _;
use protos::block::{Hash, header_hash, is_config_block, read_header_bytes};
use protos::der::{OCTET_STRING, Reader};
use protos::wire::common::Block;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{self, Commit, SignedViewData, ViewData};
use protos::{BlockNumber, ConsenterId};

use super::config::Rules;
use super::node::Ledger;
use super::{Bft, NODES};
use crate::invariants::acknowledged::{Acknowledged, identity};
use crate::invariants::bft::decided::{Decided, SignedBlock};
use crate::invariants::bft::one_vote::{OneVote, counts_in};
use crate::invariants::bft::ordered_once::OrderedOnce;
use crate::invariants::bft::requests::Requests;
use crate::invariants::bft::view_data::Leader;
use crate::invariants::bft::{signed, view_metadata};
use crate::invariants::durable_first::DurableFirst;
use crate::invariants::no_fork::NoFork;
use crate::kernel::{Invariants, Micros, Run, SimResult, World, block_number, violation};

#[derive(Default)]
pub(super) struct BftInvariants {
    pub(super) one_vote: OneVote,
    pub(super) decided: Decided,
    requests: Requests,
    ordered_once: OrderedOnce,
    /// When any member first received each request.
    pub(super) received_at: BTreeMap<RequestId, Micros>,
    /// The last checked message, its sender, and whether it is a vote. A broadcast is checked only once.
    last_sent: (Bytes, usize, bool),
}

impl BftInvariants {
    pub(super) fn new(initial: &Ledger) -> Self {
        let mut invariants = Self::default();
        for block in initial.blocks_from(1) {
            let requests = requests_of(block);
            invariants.ordered_once.written(block_number(block), &requests);
        }
        invariants
    }
}

/// Configures the kernel's invariants for BFT.
pub(super) fn common(initial: &Ledger) -> Invariants {
    let (mut no_fork, mut acknowledged) = (NoFork::default(), Acknowledged::for_requests());
    for block in initial.blocks_from(0) {
        no_fork.written(0, block).expect("the first blocks");
    }
    for data in initial.blocks_from(1).flat_map(|block| &block.data) {
        data.data
            .iter()
            .for_each(|entry| acknowledged.sent(identity(entry)));
    }
    Invariants {
        no_fork,
        durable: DurableFirst::with(NODES, committed_block),
        acknowledged,
    }
}

/// Returns the block that a commit record votes for.
fn committed_block(entry: &LogEntry) -> Option<(BlockNumber, Hash)> {
    let Ok(Record::Commit(commit)) = Record::decode(&entry.data) else {
        return None;
    };
    signed_block(&commit)
}

fn signed_block(commit: &Commit) -> Option<(BlockNumber, Hash)> {
    let signed = &commit.signature.as_ref()?.msg;
    let mut fields = Reader::new(signed).sequence()?;
    fields.read(OCTET_STRING)?;
    let header = read_header_bytes(&signed.slice_ref(fields.read(OCTET_STRING)?))?;
    Some((BlockNumber(header.number), header_hash(&header)))
}

pub(super) fn requests_of(block: &Block) -> Vec<RequestId> {
    let entries = block.data.iter().flat_map(|data| &data.data);
    entries.filter_map(RequestId::from_entry).collect()
}

impl World<Bft> {
    /// Checks an appended block against `rules`, the config that precedes the block. If this node decided the block,
    /// the commits of a quorum, excluding Byzantine members, must be durable.
    pub(super) fn check_written(
        &mut self,
        run: Run,
        block: &Block,
        rules: &Arc<Rules>,
        is_decided: bool,
    ) -> SimResult {
        let (checks, honest_quorum) = (
            self.checks(run.node, Arc::clone(rules), 0),
            self.honest_quorum(rules),
        );
        let Invariants { no_fork, durable, .. } = &mut self.invariants;
        let header = block.header.as_ref().ok_or("a block has no header")?;
        let number = BlockNumber(header.number);
        let config = rules.core();
        if is_decided {
            durable.writes(run.node, number, &header_hash(header), honest_quorum)?;
        }
        let is_new = no_fork.get(number).is_none();
        no_fork.written(run.node, block)?;
        signed::check(block, config, &checks)?;
        if is_new {
            self.protocol
                .invariants
                .ordered_once
                .written(number, &requests_of(block));
            if self
                .protocol
                .invariants
                .decided
                .hash(number)
                .is_some_and(|hash| hash != header_hash(header))
            {
                return Err(format!(
                    "decided: node {} writes another block {number}",
                    run.node
                ));
            }
            if is_config_block(block) {
                self.protocol.configs.push(self.protocol.cache.rules(block)?);
            }
            let previous = no_fork
                .get(BlockNumber(number.0 - 1))
                .ok_or("a block has no predecessor")?;
            let decision = |block: &Block| Decision::from_block(block, config.sequence).map_err(violation);
            view_metadata::check(
                block,
                self.protocol.configs[0].number,
                &decision(previous)?.metadata(),
                &decision(block)?.metadata(),
            )?;
        }
        let requests = &mut self.protocol.invariants.requests;
        requests.written(run, number, &requests_of(block))
    }

    /// A member may report an unknown outcome for a copy that states a height below its common window.
    pub(super) fn note_submitted(&mut self, run: Run, ticket: TicketId, request: &Request) {
        // A former member must never cause a repeat, whatever height it states.
        if self.handed_over.contains_key(&(run, ticket)) {
            return;
        }
        let stated = request.submission.envelope.absent_below();
        self.protocol
            .invariants
            .ordered_once
            .submitted(request.id, stated);
        let common_bytes = self.protocol.options.history.common_bytes;
        if stated.is_some_and(|height| height.0 < self.ledger(run.node).window_start(common_bytes)) {
            self.invariants.acknowledged.allow_expiry(run, ticket);
        }
    }

    /// A tick may drop only requests that are older than the auto-remove timeout.
    pub(super) fn allow_removals(&mut self, run: Run, actions: &[Action]) {
        let tickets = actions.iter().flat_map(|action| match action {
            Action::Resolve { tickets, .. } => &tickets[..],
            _ => &[],
        });
        for ticket in tickets {
            let id = self
                .member_of(run.node)
                .and_then(|member| member.state.requests.get(ticket));
            if id.is_some_and(|id| self.may_be_refused(run, id)) {
                self.invariants.acknowledged.allow_expiry(run, *ticket);
            }
        }
    }

    /// During an operation, only an outage or a maintenance lasts as long as the auto-remove timeout.
    pub(super) fn may_be_refused(&self, run: Run, id: &RequestId) -> bool {
        // No member has received an envelope from before the migration.
        let since = self.protocol.invariants.received_at.get(id);
        self.operations.running.is_none() && self.is_removal_due(run, since.copied().unwrap_or_default())
    }

    fn is_removal_due(&self, run: Run, since: Micros) -> bool {
        let ticks = (self.now.0 - since.0).div_ceil(self.nodes[run.node].tick.0);
        let age = TICK * u32::try_from(ticks).unwrap_or(u32::MAX);
        self.protocol
            .configs
            .iter()
            .any(|rules| rules.core().remove_timeout <= age)
    }

    /// Returns the number of honest members that form a quorum with the Byzantine members.
    fn honest_quorum(&self, rules: &Rules) -> usize {
        rules.core().quorum() - self.count_byzantine(&rules.members)
    }

    /// An honest member starts a view only with view data from a quorum of its current members, and only after the block
    /// that an earlier view has decided (`docs/spec/bft.md` §8 no. 3 and 4).
    pub(super) fn check_view_start(&self, node: usize, view: u64) -> SimResult {
        let (Some(member), Some(checks)) = (self.member_of(node), self.state_of(node)) else {
            return Ok(());
        };
        self.protocol
            .invariants
            .decided
            .started(node, view, member.core.view().sequence)?;
        let config = checks.rules().core();
        let has_quorum = |payload: &Bytes| {
            let message = smartbftprotos::Message::decode(payload.clone()).unwrap_or_default();
            let Some(Content::NewView(message)) = message.content else {
                return false;
            };
            let is_valid = |signed: &&SignedViewData| {
                check_view_data(signed, config, checks).is_ok_and(|data| data.next_view == view)
            };
            let valid = message.signed_view_data.iter().filter(is_valid);
            valid.map(|signed| signed.signer).collect::<BTreeSet<_>>().len() >= config.quorum()
        };
        if config.leader(view) == member.id || member.state.new_views.iter().rev().any(has_quorum) {
            return Ok(());
        }
        Err(format!(
            "view_data: node {node} starts view {view} without a quorum of its current members"
        ))
    }

    fn check_commit(&mut self, node: usize, commit: &Commit) -> SimResult {
        let (number, hash) = signed_block(commit).ok_or("a Commit has no readable signature")?;
        let rules = self.protocol.configs.iter().rfind(|rules| rules.number < number);
        let honest_quorum = self.honest_quorum(rules.ok_or("a Commit precedes the first config")?);
        let (digest, view) = (commit.digest.clone(), counts_in(commit));
        let decided = &mut self.protocol.invariants.decided;
        decided.voted(node, view, commit.seq, &digest)?;
        decided.signed(
            node,
            commit.seq,
            SignedBlock {
                number,
                hash,
                digest,
                view,
            },
            honest_quorum,
        );
        Ok(())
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
        self.protocol.adversary.observe(&content);
        match content {
            Content::Prepare(vote) => {
                invariants
                    .decided
                    .voted(run.node, vote.view, vote.seq, &vote.digest)?;
            }
            Content::Commit(vote) => self.check_commit(run.node, &vote)?,
            Content::PrePrepare(message) => {
                let proposal = message.proposal.ok_or("a PrePrepare has no proposal")?;
                let block = proposal::into_block(&proposal, &[]).map_err(violation)?;
                let ledger = &self.nodes[run.node].state.ledger;
                let window = BlockNumber(ledger.window_start(self.protocol.options.history.common_bytes));
                invariants.requests.proposed(run, window, &requests_of(&block))?;
                invariants
                    .ordered_once
                    .proposed(run.node, block_number(&block), &requests_of(&block))?;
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
            let config = checks.rules().core();
            if config.member(sender).is_some() {
                let leader = Leader {
                    node,
                    own: &tip(&self.channel(node), config).map_err(violation)?.decision,
                    config,
                    keys: checks,
                };
                leader.accepts(signed, &data, sender)?;
            }
        }
        Ok(())
    }

    /// Returns the reason why a running node has not converged yet.
    pub(super) fn divergence(&self, node: usize) -> Option<String> {
        let is_listed = self.state_of(node)?.rules().entry_of(node).is_some();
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
