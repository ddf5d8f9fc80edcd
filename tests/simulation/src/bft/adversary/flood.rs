//! Floods a member with messages to check that its memory stays bounded.

use bytes::Bytes;
use consensus::bft::core::{Event, ViewStatus};
use prost::Message as _;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{
    Commit, HeartBeatResponse, NewView, PrePrepare, Prepare, Proposal, Signature, SignedViewData,
    StateTransferResponse, ViewChange, ViewData,
};

use super::{Adversary, encode};
use crate::bft::Bft;
use crate::invariants::bft::bounded;
use crate::kernel::{SimResult, World};

/// Number of messages sent before each of the two measurements.
const MESSAGES: usize = 1_500;

impl World<Bft> {
    /// A Byzantine node floods a random honest member that accepts its messages.
    pub(in crate::bft) fn flood(&mut self) -> SimResult {
        let Some(byzantine) = self.nodes.iter().position(|node| node.is_byzantine) else {
            return Ok(());
        };
        let honest: Vec<_> = self
            .honest()
            .into_iter()
            .filter_map(|node| self.run_of(node))
            .collect();
        let victim = self.rng.try_pick(&honest);
        let Some((run, from)) = victim.and_then(|run| Some((run, self.authenticate(run.node, byzantine)?)))
        else {
            return Ok(());
        };
        self.log(run.node, || format!("is flooded by n{byzantine}"));
        let mut sizes = [0; 2];
        let mut bytes = 0;
        for size in &mut sizes {
            bytes = 0;
            for _ in 0..MESSAGES {
                let Some(member) = self.member(run) else {
                    return Ok(());
                };
                let view = member.core.view();
                let payload = self.protocol.adversary.flood(from.0, &view);
                bytes += payload.len();
                self.step(run, Event::Received { from, payload })?;
            }
            *size = self.member(run).map_or(0, |member| bounded::size(&member.core));
        }
        bounded::check(run.node, sizes[0], sizes[1], bytes)
    }
}

impl Adversary {
    /// Returns a message that a member might buffer, for a near or distant view and sequence.
    fn flood(&mut self, sender: u64, view: &ViewStatus) -> Bytes {
        let rng = &mut self.rng;
        let mut near = |number: u64| number + rng.pick(&[0, 1, 1, 2, 5, 1_000]) * rng.between(1, 20);
        let (number, seq) = (near(view.view), near(view.sequence));
        let digest = format!("{:064x}", self.rng.next_u64());
        let data = ViewData {
            next_view: number,
            in_flight_proposal: Some(large()),
            ..ViewData::default()
        };
        let signed = SignedViewData {
            raw_view_data: data.encode_to_vec().into(),
            signer: sender,
            signature: Bytes::from_static(b"forged"),
        };
        let content = match self.rng.index(9) {
            0 => Content::PrePrepare(PrePrepare {
                view: number,
                seq,
                proposal: Some(large()),
                ..PrePrepare::default()
            }),
            1 => Content::Prepare(Prepare {
                view: number,
                seq,
                digest,
                assist: false,
            }),
            2..=4 => Content::Commit(Commit {
                view: number,
                seq,
                digest,
                signature: Some(Signature {
                    signer: sender,
                    value: Bytes::from_static(b"forged"),
                    msg: vec![7; 500].into(),
                }),
                assist: false,
            }),
            5 => Content::ViewData(signed),
            6 => Content::NewView(NewView {
                signed_view_data: vec![signed; 3],
            }),
            7 => Content::ViewChange(ViewChange {
                next_view: number,
                ..ViewChange::default()
            }),
            _ if seq % 2 == 0 => Content::HeartBeatResponse(HeartBeatResponse { view: number }),
            _ => Content::StateTransferResponse(StateTransferResponse {
                view_num: number,
                sequence: seq,
            }),
        };
        encode(content)
    }
}

fn large() -> Proposal {
    Proposal {
        payload: vec![7; 2_000].into(),
        ..Proposal::default()
    }
}
