//! Altered numbers, replays, non-canonical encodings, and random or oversized bytes.

use bytes::Bytes;
use consensus::bft::core::ViewStatus;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{
    Commit, HeartBeat, HeartBeatResponse, Prepare, StateTransferRequest, StateTransferResponse, ViewChange,
};

use super::{Adversary, NODES, encode};

/// Larger than any message that a simulated config allows.
const OVERSIZED: usize = 3_000_000;

impl Adversary {
    /// Occasionally alters the numbers in heartbeats, state responses and view changes.
    pub(super) fn alter_numbers(&mut self, node: usize, content: Content) -> Content {
        if !self.rng.chance(self.strategies[node].alters_numbers) {
            return content;
        }
        let rng = &mut self.rng;
        let mut changed = |number: u64| match rng.index(4) {
            0 => number.saturating_sub(1),
            1 => number + 1,
            2 => number + rng.between(2, 20),
            _ => rng.next_u64(),
        };
        match content {
            Content::HeartBeat(message) => Content::HeartBeat(HeartBeat {
                view: changed(message.view),
                seq: changed(message.seq),
            }),
            Content::HeartBeatResponse(message) => Content::HeartBeatResponse(HeartBeatResponse {
                view: changed(message.view),
            }),
            Content::StateTransferResponse(message) => {
                Content::StateTransferResponse(StateTransferResponse {
                    view_num: changed(message.view_num),
                    sequence: changed(message.sequence),
                })
            }
            Content::ViewChange(message) => Content::ViewChange(ViewChange {
                next_view: changed(message.next_view),
                ..message
            }),
            other => other,
        }
    }

    /// Occasionally makes a message undecodable or non-canonical.
    pub(super) fn garble(&mut self, node: usize, payload: Bytes) -> Bytes {
        if !self.rng.chance(self.strategies[node].garbles) {
            return payload;
        }
        let mut bytes = payload.to_vec();
        let offset = self.rng.index(bytes.len().max(1));
        match self.rng.index(4) {
            0 => bytes.truncate(offset),
            // An unknown field.
            1 => bytes.extend([0xf8, 0x01, 0x07]),
            2 => bytes.extend_from_slice(&payload),
            _ => {
                if let Some(byte) = bytes.get_mut(offset) {
                    *byte ^= 1 << self.rng.index(8);
                }
            }
        }
        bytes.into()
    }

    /// Returns unsolicited messages with their receivers, and occasionally changes the set of ignored members.
    pub(super) fn unsolicited(&mut self, node: usize, view: &ViewStatus) -> Vec<(usize, Bytes)> {
        let drops = self.strategies[node].drops;
        if self.rng.chance(200) {
            for ignored in 0..NODES {
                self.strategies[node].ignored[ignored] = self.rng.chance(drops);
            }
        }
        if !self.rng.chance(self.strategies[node].sends_unsolicited) {
            return Vec::new();
        }
        let payload = self.random_message(view);
        let is_for_all = self.rng.chance(500);
        let receiver = self.rng.index(NODES);
        let receivers = (0..NODES).filter(|other| *other != node && (is_for_all || *other == receiver));
        receivers.map(|receiver| (receiver, payload.clone())).collect()
    }

    fn random_message(&mut self, view: &ViewStatus) -> Bytes {
        let ahead = self.rng.pick(&[0, 0, 1, 1, 2, 9]);
        let (number, seq) = (view.view + ahead, view.sequence + self.rng.between(0, 2));
        let digest = format!("{:064x}", self.rng.between(0, 3));
        match self.rng.index(12) {
            0..=3 if !self.sent.is_empty() => self.sent[self.rng.index(self.sent.len())].clone(),
            4 => encode(Content::ViewChange(ViewChange {
                next_view: number,
                ..ViewChange::default()
            })),
            5 => encode(Content::HeartBeat(HeartBeat { view: number, seq })),
            6 => encode(Content::HeartBeatResponse(HeartBeatResponse { view: number })),
            7 => encode(Content::StateTransferRequest(StateTransferRequest {})),
            8 => encode(Content::Prepare(Prepare {
                view: number,
                seq,
                digest,
                assist: self.rng.chance(300),
            })),
            9 => encode(Content::Commit(Commit {
                view: number,
                seq,
                digest,
                ..Commit::default()
            })),
            10 if self.rng.chance(20) => vec![0x0a; OVERSIZED].into(),
            _ => {
                let words = self.rng.between(0, 40);
                let bytes: Vec<_> = (0..words).map(|_| self.rng.next_u64().to_be_bytes()).collect();
                bytes.concat().into()
            }
        }
    }
}
