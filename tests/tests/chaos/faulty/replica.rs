//! The faulty member's side of the protocol on one channel. It validates nothing, because all other members are correct.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use consensus::bft::proposal::{digest, into_block};
use prost::Message as _;
use protos::ConsenterId;
use protos::der::{self, OCTET_STRING, SEQUENCE};
use protos::wire::common::{Block, Envelope};
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{
    HeartBeat, NewView, Prepare, Proposal, SignedViewData, StateTransferRequest, ViewData,
};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::{MissedTickBehavior, interval};

use super::forge::{Forge, STEP_REQUEST, consensus_request};
use super::link::Link;
use super::mutate::Mutator;
use super::noise::Noise;
use super::{Behaviour, INPUTS_MAX, Layer, Probe, Shared};
use crate::workload::Workload;

pub(super) const TICK: Duration = Duration::from_millis(50);
const RESEND_INTERVAL: Duration = Duration::from_millis(500);
/// How long the member probes with `NewView` messages before it starts the view. Below the view change timeout.
const NEW_VIEW_PROBING: Duration = Duration::from_secs(4);
const DELAY_MILLIS_MAX: u64 = 600;
const VOTE_GROWTH_BYTES: usize = 512;
const QUEUED_MAX: usize = 64;

pub(super) enum Input {
    Message(Content),
    Request(Bytes),
    Block(Block),
}

/// A proposal, and the request that carries it.
struct Attempt {
    proposal: Proposal,
    request: Bytes,
}

pub(super) struct Replica {
    shared: Arc<Shared>,
    behaviour: Behaviour,
    forge: Forge,
    mutator: Mutator,
    noise: Option<Noise>,
    rng: StdRng,
    links: Vec<Link>,
    view: u64,
    entered: Instant,
    /// The view data of the others by signer, while this member has yet to start the view.
    view_data: BTreeMap<u64, SignedViewData>,
    has_started: bool,
    /// The clients' envelopes that are in no block. They are never proposed twice, so any duplicate is a node's fault.
    pending: Vec<Bytes>,
    /// The signatures of all received and ordered envelopes.
    known: HashSet<Bytes>,
    forged: Bytes,
    /// The probes for the next block, with their digests.
    probes: Vec<(String, Attempt)>,
    /// A busy node drops proposals, so the next probe waits for the response to a state request.
    awaits_response: bool,
    in_flight: Option<Attempt>,
    resent: Instant,
}

impl Replica {
    pub(super) fn new(
        shared: &Arc<Shared>,
        workload: &Workload,
        behaviour: Behaviour,
        mut rng: StdRng,
    ) -> Self {
        let id = ConsenterId(workload.consenter_id(shared.node));
        Self {
            shared: shared.clone(),
            behaviour,
            forge: Forge::new(shared.clone(), id, workload.genesis.clone()),
            mutator: Mutator::new(shared.identity.clone(), StdRng::from_rng(&mut rng)),
            noise: match behaviour {
                Behaviour::Flood => Some(Noise::new(shared, workload, None, &mut rng)),
                Behaviour::Mutate(mutation) => Some(Noise::new(shared, workload, Some(mutation), &mut rng)),
                Behaviour::Vote | Behaviour::Delay | Behaviour::Probe(_) => None,
            },
            rng,
            links: Link::to_all(shared, workload, QUEUED_MAX),
            view: 0,
            entered: Instant::now(),
            view_data: BTreeMap::new(),
            has_started: true,
            pending: Vec::new(),
            known: HashSet::new(),
            forged: Bytes::new(),
            probes: Vec::new(),
            awaits_response: false,
            in_flight: None,
            resent: Instant::now(),
        }
    }

    pub(super) async fn run(mut self, mut inputs: mpsc::Receiver<Input>) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // A slow tick would otherwise keep the links from running.
            yield_now().await;
            let mut batch = Vec::new();
            tokio::select! {
                _ = ticks.tick() => self.tick(),
                _ = inputs.recv_many(&mut batch, INPUTS_MAX) => {}
            }
            for input in batch {
                match input {
                    Input::Message(message) => self.receive(message),
                    Input::Request(envelope) => self.keep(envelope),
                    Input::Block(block) => self.append(block),
                }
            }
        }
    }

    fn leads(&self) -> bool {
        self.view % (self.links.len() as u64 + 1) + 1 == self.forge.id.0
    }

    fn enter(&mut self, view: u64) {
        if view > self.view {
            (self.view, self.entered, self.has_started, self.in_flight) = (view, Instant::now(), false, None);
            self.view_data.clear();
            self.probes.clear();
        }
    }

    fn receive(&mut self, message: Content) {
        match message {
            Content::PrePrepare(message) => {
                self.enter(message.view);
                self.vote(&message.proposal.unwrap_or_default());
            }
            Content::HeartBeat(heartbeat) => self.enter(heartbeat.view),
            Content::StateTransferResponse(_) => self.awaits_response = false,
            Content::Prepare(vote) => self.publish_probe(&vote),
            Content::ViewChange(request) if !self.leads() && request.next_view > self.view => {
                let view_data = self.forge.view_data(request.next_view, None);
                self.broadcast(&consensus_request(Content::ViewChange(request)));
                self.broadcast(&consensus_request(Content::ViewData(view_data)));
            }
            Content::ViewData(signed) => {
                let view = ViewData::decode(signed.raw_view_data.clone())
                    .expect("view data")
                    .next_view;
                self.enter(view);
                if view == self.view {
                    self.view_data.insert(signed.signer, signed);
                }
            }
            _ => {}
        }
    }

    fn keep(&mut self, envelope: Bytes) {
        if self.known.insert(signature(&envelope)) {
            let mut forged = Envelope::decode(envelope).expect("an envelope");
            self.pending.push(forged.encode_to_vec().into());
            forged.payload = [forged.payload, super::schema::delimited(2, &[b"forged"])]
                .concat()
                .into();
            self.forged = forged.encode_to_vec().into();
        }
    }

    fn append(&mut self, block: Block) {
        let ordered: HashSet<Bytes> = block
            .data
            .iter()
            .flat_map(|data| &data.data)
            .map(signature)
            .collect();
        self.pending
            .retain(|envelope| !ordered.contains(&signature(envelope)));
        self.known.extend(ordered);
        self.forge.append(block);
        self.probes.clear();
        if self.in_flight.take().is_some() {
            self.has_started = true;
            self.shared.count("blocks led");
        }
    }

    fn tick(&mut self) {
        // The flood starts with the clients' load.
        if let Some(noise) = self.noise.as_mut().filter(|_| !self.forged.is_empty()) {
            noise.tick(&self.forge, self.view, &self.forged);
        }
        if !self.leads() || !self.has_started && self.view_data.len() < self.others_in_quorum() {
            return;
        }
        if self.resent.elapsed() > RESEND_INTERVAL {
            self.resend();
        }
        match self.behaviour {
            _ if self.in_flight.is_some() || self.awaits_response => {}
            Behaviour::Probe(probe) if self.has_started || self.entered.elapsed() < NEW_VIEW_PROBING => {
                self.probe(probe);
            }
            _ if !self.has_started => {
                self.broadcast(&self.new_view(None));
                self.has_started = true;
            }
            Behaviour::Delay => self.propose(1),
            _ => self.propose(self.forge.bundle.orderer().batch_size.max_message_count as usize),
        }
    }

    fn others_in_quorum(&self) -> usize {
        configtx::bft::quorum(self.links.len() + 1) - 1
    }

    fn resend(&mut self) {
        (self.resent, self.awaits_response) = (Instant::now(), false);
        let heartbeat = HeartBeat {
            view: self.view,
            seq: self.forge.sequence() - 1,
        };
        self.broadcast(&consensus_request(Content::HeartBeat(heartbeat)));
        if let Some(attempt) = self.in_flight.take() {
            self.publish(attempt);
        }
    }

    fn new_view(&self, prepared: Option<Proposal>) -> Bytes {
        let others = self.view_data.values().take(self.others_in_quorum()).cloned();
        let signed_view_data = [self.forge.view_data(self.view, prepared)]
            .into_iter()
            .chain(others)
            .collect();
        consensus_request(Content::NewView(NewView { signed_view_data }))
    }

    /// Before the view has started, a proposal must claim to be from an earlier view.
    fn proposal(&self, entries: Vec<Bytes>) -> Proposal {
        self.forge
            .proposal(self.view - u64::from(!self.has_started), entries)
    }

    fn attempt(&self, proposal: Proposal) -> Attempt {
        let request = if self.has_started {
            consensus_request(self.forge.pre_prepare(self.view, proposal.clone()))
        } else {
            self.new_view(Some(proposal.clone()))
        };
        Attempt { proposal, request }
    }

    fn propose(&mut self, count: usize) {
        let entries: Vec<Bytes> = self.pending.iter().take(count).cloned().collect();
        if !entries.is_empty() {
            self.publish(self.attempt(self.proposal(entries)));
        }
    }

    fn probe(&mut self, probe: Probe) {
        let entry = if probe.layer == Layer::Message || self.rng.random_ratio(1, 4) {
            self.forge.transaction()
        } else {
            self.forge.config_entry.clone()
        };
        let attempt = match probe.layer {
            Layer::Entry => {
                let entry = self.mutate("common.Envelope", &entry, probe);
                self.attempt(self.proposal(vec![entry]))
            }
            Layer::Message if self.rng.random_ratio(1, 3) => {
                let proposal = self.mutate_payload(self.proposal(vec![entry]), probe);
                self.attempt(proposal)
            }
            Layer::Message => {
                let Attempt { proposal, request } = self.attempt(self.proposal(vec![entry]));
                Attempt {
                    proposal,
                    request: self.mutate(STEP_REQUEST, &request, probe),
                }
            }
        };
        let ping = consensus_request(Content::StateTransferRequest(StateTransferRequest {}));
        for request in [attempt.request.clone(), ping] {
            self.links[self.links.len() - 1].send(request, Duration::ZERO);
        }
        self.awaits_response = true;
        self.probes.push((digest(&attempt.proposal), attempt));
        self.shared.count("probes");
    }

    fn mutate(&mut self, name: &str, message: &Bytes, probe: Probe) -> Bytes {
        let growth = probe.size.draw(self.forge.bytes_max(), &mut self.rng);
        self.mutator.mutate(name, message, probe.mutation, growth)
    }

    /// Mutates one of the two messages in the DER-encoded payload.
    fn mutate_payload(&mut self, proposal: Proposal, probe: Probe) -> Proposal {
        let block = into_block(&proposal, &[]).expect("a valid proposal");
        let mut parts = [
            (
                "common.BlockData",
                Bytes::from(block.data.unwrap_or_default().encode_to_vec()),
            ),
            (
                "common.BlockMetadata",
                block.metadata.unwrap_or_default().encode_to_vec().into(),
            ),
        ];
        let (name, part) = &mut parts[self.rng.random_range(0..2)];
        *part = self.mutate(name, part, probe);
        let [data, metadata] = parts.map(|(_, part)| der::encode(OCTET_STRING, &[&part]));
        Proposal {
            payload: der::encode(SEQUENCE, &[&data, &metadata]).into(),
            ..proposal
        }
    }

    /// Sends the probe that has earned this vote to all members.
    fn publish_probe(&mut self, vote: &Prepare) {
        let mut probes = self.probes.iter().rev();
        if let Some(later) = probes.position(|(digest, _)| *digest == vote.digest) {
            // The receiver has ignored the later probes.
            self.mutator.retry(later);
            let (_, attempt) = self.probes.swap_remove(self.probes.len() - 1 - later);
            self.shared.count(if self.has_started {
                "accepted in PrePrepare"
            } else {
                "accepted in NewView"
            });
            self.probes.clear();
            self.publish(attempt);
        }
    }

    fn publish(&mut self, attempt: Attempt) {
        self.broadcast(&attempt.request);
        self.vote(&attempt.proposal);
        self.in_flight = Some(attempt);
    }

    fn vote(&mut self, proposal: &Proposal) {
        for vote in self.forge.votes(self.view, proposal) {
            self.broadcast(&consensus_request(vote));
        }
        self.shared.count("votes");
    }

    fn broadcast(&mut self, request: &Bytes) {
        for link in &self.links {
            let (mut request, mut delay) = (request.clone(), Duration::ZERO);
            match self.behaviour {
                Behaviour::Delay => delay = Duration::from_millis(self.rng.random_range(0..DELAY_MILLIS_MAX)),
                Behaviour::Mutate(mutation) if self.rng.random() => {
                    request = self
                        .mutator
                        .mutate(STEP_REQUEST, &request, mutation, VOTE_GROWTH_BYTES);
                }
                _ => {}
            }
            link.send(request, delay);
        }
    }
}

/// Copies the signature, so that it does not retain the envelope's block.
fn signature(envelope: &Bytes) -> Bytes {
    Bytes::copy_from_slice(&Envelope::decode(envelope.clone()).unwrap_or_default().signature)
}
