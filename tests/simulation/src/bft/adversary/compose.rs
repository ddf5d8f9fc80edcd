//! Messages that the adversary composes without a core, from everything that it has observed and every key that it holds.
//!
//! All Byzantine members follow one plan: a random set of message types, a random audience and a way to choose numbers. A plan
//! lasts for a random time, so that its effects accumulate. In a steady seed, one plan lasts through all phases.

use std::sync::Arc;

use bytes::Bytes;
use configtx::bft::nonce;
use consensus::MessageKind;
use consensus::bft::proposal::{self, Decision, ExpectedBlock, digest, view_metadata};
use consensus::bft::signature::{sign_block, sign_view_data};
use prost::Message as _;
use protos::BlockNumber;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{
    Commit, HeartBeat, Message, NewView, PrePrepare, Prepare, Proposal, Signature, SignedViewData,
    StateTransferResponse, ViewChange, ViewData, ViewMetadata,
};

use super::evidence::next_view;
use super::votes::other_entries;
use super::{encode, other_channel};
use crate::bft::checks::Checks;
use crate::bft::config::{MemberEntry, Rules};
use crate::bft::{Bft, NODES, format};
use crate::kernel::{Material, Rng, SimResult, World, violation};

#[derive(Clone, Copy, Debug)]
enum Move {
    ViewChange,
    ViewData,
    NewView,
    Proposal,
    Prepare,
    Commit,
    State,
    Heartbeat,
}

const MOVES: [Move; 8] = [
    Move::ViewChange,
    Move::ViewData,
    Move::NewView,
    Move::Proposal,
    Move::Prepare,
    Move::Commit,
    Move::State,
    Move::Heartbeat,
];

#[derive(Clone, Debug, Default)]
pub(super) struct Plan {
    moves: Vec<Move>,
    audience: Vec<usize>,
    /// Rate at which numbers are replaced with values from `boundary`.
    boundaries: u64,
    boundary: u64,
    /// Rate at which the plan is replaced.
    volatility: u64,
}

impl Plan {
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let (variety, reach) = (rng.pick(&[0, 150, 300, 800]), rng.pick(&[500, 700, 1000]));
        Self {
            moves: MOVES.into_iter().filter(|_| rng.chance(variety)).collect(),
            audience: (0..NODES).filter(|_| rng.chance(reach)).collect(),
            boundaries: rng.pick(&[0, 0, 100, 1000]),
            boundary: rng.pick(&[0, 1 << 63, u64::MAX - 1, u64::MAX]),
            volatility: rng.pick(&[5, 20, 100]),
        }
    }

    /// Returns a plan with few message types that is never replaced. Its audience is usually one side of the long partitions.
    pub(super) fn steady(rng: &mut Rng, minority: &[usize]) -> Self {
        let random = Self::draw(rng);
        let audience = match rng.index(5) {
            0 => random.audience,
            1 => minority.to_vec(),
            _ => (0..NODES).filter(|node| !minority.contains(node)).collect(),
        };
        let order = rng.permutation(MOVES.len());
        Self {
            moves: order[..=rng.index(4)].iter().map(|index| MOVES[*index]).collect(),
            audience,
            boundaries: rng.pick(&[0, 1000]),
            boundary: random.boundary,
            volatility: 0,
        }
    }

    fn number(&self, number: u64, rng: &mut Rng) -> u64 {
        if rng.chance(self.boundaries) {
            self.boundary
        } else {
            number
        }
    }
}

/// The state of an honest member, for which messages are composed.
struct Target {
    rules: Arc<Rules>,
    view: u64,
    last: Decision,
    next: ExpectedBlock,
}

impl World<Bft> {
    /// Makes each move of the plan on behalf of each Byzantine member. Outages and broken links do not stop a steady plan.
    pub(in crate::bft) fn follow_plan(&mut self) -> SimResult {
        if self.rng.chance(self.protocol.adversary.plan.volatility) {
            self.protocol.adversary.plan = Plan::draw(&mut self.rng);
        }
        let (plan, is_steady) = (
            self.protocol.adversary.plan.clone(),
            self.protocol.options.is_steady,
        );
        let Some(target) = self.random_target(&plan)? else {
            return Ok(());
        };
        for sender in target.rules.members.iter().copied() {
            let node = sender.key.node;
            if !self.nodes[node].is_byzantine || self.run_of(node).is_none() && !is_steady {
                continue;
            }
            for step in &plan.moves {
                let Some(payload) = self.compose(*step, &plan, sender, &target).map(encode) else {
                    continue;
                };
                self.log(node, || {
                    format!("composes for {:?}: {}", plan.audience, format::message(&payload))
                });
                for receiver in &plan.audience {
                    if *receiver == node || self.member_of(*receiver).is_none() {
                        continue;
                    }
                    if is_steady {
                        self.deliver_payload(node, *receiver, payload.clone());
                    } else {
                        self.transmit_payload(node, *receiver, MessageKind::Append, payload.clone());
                    }
                }
            }
        }
        Ok(())
    }

    /// Replaces the `ViewData` or `NewView` of a Byzantine core with a composed one. Returns false for other messages.
    pub(super) fn recompose(&mut self, node: usize, receiver: usize, payload: &Bytes) -> SimResult<bool> {
        let step = match Message::decode(payload.clone()).map_err(violation)?.content {
            Some(Content::ViewData(_)) => Move::ViewData,
            Some(Content::NewView(_)) => Move::NewView,
            _ => return Ok(false),
        };
        let plan = Plan {
            audience: vec![receiver],
            ..Plan::default()
        };
        let composed = self
            .random_target(&plan)?
            .and_then(|target| self.compose(step, &plan, target.rules.entry_of(node)?, &target));
        let Some(payload) = composed.map(encode) else {
            return Ok(false);
        };
        self.log(node, || {
            format!("composes for n{receiver}: {}", format::message(&payload))
        });
        self.transmit_payload(node, receiver, MessageKind::Append, payload);
        Ok(true)
    }

    fn random_target(&mut self, plan: &Plan) -> SimResult<Option<Target>> {
        if self.envelopes == 0 {
            return Ok(None); // there is nothing to propose yet
        }
        let is_target = |node: &usize| !self.nodes[*node].is_byzantine && self.member_of(*node).is_some();
        let nodes: Vec<_> = plan.audience.iter().copied().filter(is_target).collect();
        let Some((node, member)) = self
            .rng
            .try_pick(&nodes)
            .and_then(|node| Some((node, self.member_of(node)?)))
        else {
            return Ok(None);
        };
        let (view, chain) = (member.core.state().committed_view, self.ledger(node).verifier()?);
        let (rules, (tip, previous_hash)) =
            (self.ledger(node).current_rules()?, chain.tip().ok_or("no tip")?);
        let last = self.decision(tip)?;
        let before = last.metadata();
        let continues = before.view_id == view && before.latest_sequence > 0;
        let next = ExpectedBlock {
            number: tip.next(),
            previous_hash,
            last_config: rules.number,
            config_seq: rules.sequence,
            metadata: ViewMetadata {
                view_id: view,
                latest_sequence: before.latest_sequence + 1,
                decisions_in_view: if continues {
                    before.decisions_in_view + 1
                } else {
                    0
                },
                ..ViewMetadata::default()
            },
            count_max: usize::MAX,
            bytes_max: usize::MAX,
        };
        Ok(Some(Target {
            rules,
            view,
            last,
            next,
        }))
    }

    fn decision(&self, number: BlockNumber) -> SimResult<Decision> {
        let block = self.invariants.no_fork.get(number).ok_or("no such block")?;
        let rules = self.protocol.configs.iter().rfind(|rules| rules.number <= number);
        let sequence = rules.unwrap_or(&self.protocol.configs[0]).sequence;
        Decision::from_block(block, sequence).map_err(violation)
    }

    fn compose(&mut self, step: Move, plan: &Plan, sender: MemberEntry, target: &Target) -> Option<Content> {
        let (view, seq) = (target.view, target.next.metadata.latest_sequence);
        let leads = target.rules.core().leader(view) == sender.consenter_id();
        Some(match step {
            Move::ViewChange => Content::ViewChange(ViewChange {
                next_view: plan.number(view.saturating_add(1), &mut self.rng),
                ..ViewChange::default()
            }),
            Move::ViewData => Content::ViewData(self.own_view_data(sender, target)?),
            Move::NewView if leads => Content::NewView(self.recombine_view_data(target)),
            Move::Proposal if leads => {
                let proposal = self.fresh_proposal(target);
                super::remember(&mut self.protocol.adversary.proposals, proposal.clone());
                Content::PrePrepare(PrePrepare {
                    view,
                    seq,
                    proposal: Some(proposal),
                    ..PrePrepare::default()
                })
            }
            Move::NewView | Move::Proposal => return None,
            Move::Prepare => Content::Prepare(Prepare {
                view: plan.number(view, &mut self.rng),
                seq,
                digest: digest(&self.known_proposal(seq)?),
                assist: self.rng.chance(500),
            }),
            Move::Commit => {
                let proposal = self.known_proposal(seq)?;
                let signed_for = plan.number(view, &mut self.rng);
                Content::Commit(Commit {
                    view: view_metadata(&proposal).view_id,
                    seq,
                    digest: digest(&proposal),
                    signature: Some(self.sign_block_as(sender, &proposal, signed_for)),
                    assist: self.rng.chance(500),
                })
            }
            Move::State => Content::StateTransferResponse(StateTransferResponse {
                view_num: plan.number(view.saturating_add(self.rng.between(0, 1)), &mut self.rng),
                sequence: plan.number(seq + self.rng.between(0, 2) - 1, &mut self.rng),
            }),
            Move::Heartbeat => Content::HeartBeat(HeartBeat {
                view,
                seq: plan.number(seq + self.rng.between(0, 2), &mut self.rng),
            }),
        })
    }

    /// Returns a proposal for the next block. Its entries may be invalid.
    fn fresh_proposal(&mut self, target: &Target) -> Proposal {
        let envelope = &Material::get().envelopes[self.rng.index(self.envelopes)];
        let entries = other_entries(vec![envelope.clone()], self.envelopes, &mut self.rng);
        proposal::build(&target.next, entries)
    }

    fn known_proposal(&mut self, sequence: u64) -> Option<Proposal> {
        let known = self.protocol.adversary.proposals.iter().rev();
        let known = known.filter(|proposal| view_metadata(proposal).latest_sequence == sequence);
        let known: Vec<_> = known.take(3).collect();
        self.rng.try_pick(&known).cloned()
    }

    /// Builds a `NewView` from a random subset of all view data that the adversary has or can sign.
    fn recombine_view_data(&mut self, target: &Target) -> NewView {
        let observed = self.protocol.adversary.view_data.iter();
        let mut entries: Vec<_> = observed
            .filter(|signed| next_view(signed) == target.view)
            .cloned()
            .collect();
        entries.dedup();
        let replays = self.rng.chance(300);
        for member in target.rules.members.iter().copied() {
            if self.nodes[member.key.node].is_byzantine {
                entries.extend(self.own_view_data(member, target));
            } else if replays {
                let data = ViewData {
                    next_view: target.view,
                    last_decision: Some(other_channel::proposal(
                        self.rng.between(0, target.last.sequence()),
                    )),
                    ..ViewData::default()
                };
                entries.extend(sign_view_data(
                    &data,
                    member.consenter_id(),
                    &self.keys_of(member),
                ));
            }
        }
        for member in self.retired_members() {
            entries.extend(self.own_view_data(member, target));
        }
        let mut signed_view_data: Vec<SignedViewData> = Vec::new();
        for index in self.rng.permutation(entries.len()) {
            if signed_view_data
                .iter()
                .all(|other| other.signer != entries[index].signer)
            {
                signed_view_data.push(entries[index].clone());
            }
        }
        signed_view_data.truncate(target.rules.core().quorum() + self.rng.pick(&[0, 0, 0, 1]));
        NewView { signed_view_data }
    }

    /// Signs view data that contains a recent decision and an arbitrary in-flight proposal.
    fn own_view_data(&mut self, signer: MemberEntry, target: &Target) -> Option<SignedViewData> {
        let age = 1 + self.rng.pick(&[0, 0, 0, 1, 1, 1, 2]);
        let last = self
            .decision(BlockNumber(target.next.number.0.saturating_sub(age)))
            .ok()?;
        let in_flight_proposal = match self.rng.index(6) {
            0 => Some(self.fresh_proposal(target)),
            1 | 2 => self.known_proposal(target.next.metadata.latest_sequence),
            _ => None,
        };
        let data = ViewData {
            next_view: target.view,
            last_decision: Some(last.proposal),
            last_decision_signatures: last.signatures,
            in_flight_proposal,
            in_flight_prepared: self.rng.chance(500),
        };
        sign_view_data(&data, signer.consenter_id(), &self.keys_of(signer))
    }

    /// Returns the removed members and replaced keys. Such a key counts towards f while an honest node may use a config that
    /// lists it, so the adversary uses it only while all honest ledgers are past those configs.
    fn retired_members(&self) -> Vec<MemberEntry> {
        let (configs, height) = (&self.protocol.configs, self.lowest_honest_height());
        let (passed, _) = configs.split_at(configs.partition_point(|rules| rules.number.0 < height));
        let Some((oldest_in_use, earlier)) = passed.split_last() else {
            return Vec::new();
        };
        let members = earlier.iter().flat_map(|rules| rules.members.iter().copied());
        let mut retired: Vec<_> = members
            .filter(|member| !oldest_in_use.members.contains(member))
            .collect();
        retired.sort_by_key(|member| member.key);
        retired.dedup();
        retired
    }

    pub(super) fn sign_block_as(&mut self, signer: MemberEntry, proposal: &Proposal, view: u64) -> Signature {
        let nonce = nonce(view, self.rng.between(0, 1));
        sign_block(proposal, signer.consenter_id(), nonce, &self.keys_of(signer)).expect("a signature")
    }

    fn keys_of(&self, member: MemberEntry) -> Checks {
        let mut checks = self.checks(member.key.node, Arc::clone(self.newest_rules()), 0);
        checks.key = member.key;
        checks
    }
}
