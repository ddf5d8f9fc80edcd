//! Floods the correct members with every kind of message, on separate streams from the member's votes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{
    HeartBeat, HeartBeatResponse, NewView, StateTransferRequest, StateTransferResponse, ViewChange,
};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::forge::{Forge, STEP_REQUEST, consensus_request, forward_request};
use super::link::Link;
use super::mutate::Mutator;
use super::{Mutation, Shared, Size};
use crate::workload::Workload;

/// Limits the flood to 20 MB/s per receiver, because the member uses the same CPUs as the nodes.
const NANOS_PER_BYTE: u64 = 50;
const MESSAGES_PER_TICK: usize = 4;
/// Number of copies of each well-formed message.
const COPIES: usize = 16;

pub(super) struct Noise {
    shared: Arc<Shared>,
    mutation: Option<Mutation>,
    mutator: Mutator,
    rng: StdRng,
    /// For consensus messages and for envelopes, because a node may pause a stream of envelopes.
    links: [Vec<Link>; 2],
    copies: usize,
    due: Instant,
}

impl Noise {
    pub(super) fn new(
        shared: &Arc<Shared>,
        workload: &Workload,
        mutation: Option<Mutation>,
        rng: &mut StdRng,
    ) -> Self {
        let copies = if mutation.is_some() { 1 } else { COPIES };
        Self {
            shared: shared.clone(),
            mutation,
            mutator: Mutator::new(shared.identity.clone(), StdRng::from_rng(rng)),
            rng: StdRng::from_rng(rng),
            links: [(); 2].map(|()| Link::to_all(shared, workload, MESSAGES_PER_TICK * copies)),
            copies,
            due: Instant::now(),
        }
    }

    /// `forged` is an altered envelope of a client.
    pub(super) fn tick(&mut self, forge: &Forge, view: u64, forged: &Bytes) {
        let now = Instant::now();
        self.due = self.due.max(now);
        for _ in 0..MESSAGES_PER_TICK {
            // Most fields are in envelopes.
            let is_envelope = self.rng.random_ratio(3, 4);
            if self.due > now + super::replica::TICK
                || self.links[usize::from(is_envelope)].iter().all(Link::is_full)
            {
                continue;
            }
            let request = if is_envelope {
                forward_request(&self.envelope(forge, forged))
            } else {
                consensus_request(self.message(forge, view))
            };
            let request = self.mutate(request, forge.bytes_max());
            for _ in 0..self.copies {
                self.due += Duration::from_nanos(request.len() as u64 * NANOS_PER_BYTE);
                self.shared.count("flood messages");
                for link in &self.links[usize::from(is_envelope)] {
                    link.send(request.clone(), Duration::ZERO);
                }
            }
        }
    }

    fn mutate(&mut self, request: Bytes, bytes_max: usize) -> Bytes {
        let Some(mutation) = self.mutation else {
            return request;
        };
        let size = if self.rng.random_ratio(1, 30) {
            Size::Excessive
        } else {
            Size::Allowed
        };
        self.mutator.mutate(
            STEP_REQUEST,
            &request,
            mutation,
            size.draw(bytes_max, &mut self.rng),
        )
    }

    /// Large envelopes are invalid. Valid ones would be ordinary load, which any writer can cause.
    fn envelope(&mut self, forge: &Forge, forged: &Bytes) -> Bytes {
        match self.rng.random_range(0..8) {
            0 => forged.clone(),
            1 if !self.mutation.is_some_and(Mutation::grows) => forge.transaction(),
            _ => forge.unauthorised_entry.clone(),
        }
    }

    fn message(&mut self, forge: &Forge, current: u64) -> Content {
        let view = current + self.rng.random_range(0..4);
        let seq = forge.sequence() + self.rng.random_range(0..3);
        let proposal = forge.proposal(view, vec![forge.transaction()]);
        let view_data = forge.view_data(view, Some(proposal.clone()));
        let votes = forge.votes(view, &proposal);
        let others = [
            forge.pre_prepare(view, proposal),
            Content::ViewChange(ViewChange {
                next_view: view,
                ..ViewChange::default()
            }),
            Content::ViewData(view_data.clone()),
            Content::NewView(NewView {
                signed_view_data: vec![view_data],
            }),
            Content::HeartBeat(HeartBeat { view, seq }),
            Content::HeartBeatResponse(HeartBeatResponse { view }),
            Content::StateTransferRequest(StateTransferRequest {}),
            Content::StateTransferResponse(StateTransferResponse {
                view_num: view,
                sequence: seq,
            }),
        ];
        votes
            .into_iter()
            .chain(others)
            .choose(&mut self.rng)
            .expect("a message")
    }
}
