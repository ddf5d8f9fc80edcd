//! Forged and stale view data, and new views that differ by receiver.

use bytes::Bytes;
use consensus::bft::proposal::digest;
use consensus::bft::signature::sign_view_data;
use prost::Message as _;
use protos::wire::smartbftprotos::{NewView, Proposal, Signature, SignedViewData, ViewData};

use super::votes::Equivocation;
use super::{Adversary, Sender, remember};

impl Adversary {
    /// Returns the replacement for a Byzantine member's own view data.
    pub(super) fn forge_view_data(&mut self, sender: &Sender<'_>, signed: SignedViewData) -> SignedViewData {
        let Ok(mut data) = ViewData::decode(signed.raw_view_data.clone()) else {
            return signed;
        };
        remember(&mut self.own_view_data, data.clone());
        if !self.rng.chance(self.strategies[sender.node].forges) {
            return signed;
        }
        match self.rng.index(8) {
            0 => {
                data.in_flight_proposal = None;
                data.in_flight_prepared = self.rng.chance(500);
            }
            1..=3 => {
                data.in_flight_proposal = self.random_proposal();
                data.in_flight_prepared = self.rng.chance(800);
            }
            4 => {
                let earlier = self.own_view_data[self.rng.index(self.own_view_data.len())].clone();
                data.last_decision = earlier.last_decision;
                data.last_decision_signatures = earlier.last_decision_signatures;
            }
            5 => {
                if let Some(proposal) = self.random_proposal() {
                    data.last_decision_signatures = self.proof(sender, &proposal);
                    data.last_decision = Some(proposal);
                    data.in_flight_proposal = None;
                }
            }
            6 => data.next_view += self.rng.between(0, 2),
            _ => {
                let mut signed = sign_view_data(&data, sender.id, sender.checks).expect("a signature");
                signed.signature = Bytes::from_static(b"forged");
                return signed;
            }
        }
        sign_view_data(&data, sender.id, sender.checks).expect("a signature")
    }

    /// Collects the observed signatures for a proposal from all views, one per signer.
    fn proof(&mut self, sender: &Sender<'_>, proposal: &Proposal) -> Vec<Signature> {
        let digest = digest(proposal);
        let mut proof = vec![self.sign(sender, proposal)];
        let observed = self.signatures.iter().filter(|(signed, _)| *signed == digest);
        for (_, signature) in observed {
            if proof.iter().all(|other| other.signer != signature.signer) {
                proof.push(signature.clone());
            }
        }
        proof
    }

    /// Picks a recent proposal: equivocated, reported as in flight, or observed.
    pub(super) fn random_proposal(&mut self) -> Option<Proposal> {
        let forks = self.forks.values().rev().take(3);
        let mut known: Vec<_> = forks.flat_map(Equivocation::proposals).cloned().collect();
        let observed = self.view_data.iter().rev().take(8);
        known.extend(observed.filter_map(|signed| {
            ViewData::decode(signed.raw_view_data.clone())
                .ok()?
                .in_flight_proposal
        }));
        known.extend(self.proposals.iter().rev().take(2).cloned());
        (!known.is_empty()).then(|| known.swap_remove(self.rng.index(known.len())))
    }

    /// Returns the replacement for the core's new view, with entries dropped, duplicated, reordered or exchanged.
    pub(super) fn forge_new_view(&mut self, sender: &Sender<'_>, mut message: NewView) -> NewView {
        if !self.rng.chance(self.strategies[sender.node].forges) {
            return message;
        }
        let entries = &mut message.signed_view_data;
        match self.rng.index(5) {
            0 => drop(entries.pop()),
            1 => entries.extend(entries.first().cloned()),
            2 => entries.reverse(),
            _ => {
                // Draw the same number of entries from all view data observed for this view.
                let view = entries.first().map(next_view);
                let observed = self
                    .view_data
                    .iter()
                    .filter(|signed| Some(next_view(signed)) == view);
                let mut all: Vec<_> = observed.cloned().collect();
                let count = entries.len();
                entries.clear();
                while entries.len() < count && !all.is_empty() {
                    let entry = all.swap_remove(self.rng.index(all.len()));
                    if entries.iter().all(|other| other.signer != entry.signer) {
                        entries.push(entry);
                    }
                }
            }
        }
        let own = message
            .signed_view_data
            .iter()
            .position(|signed| signed.signer == sender.id.0);
        if let Some(index) = own {
            let signed = message.signed_view_data[index].clone();
            message.signed_view_data[index] = self.forge_view_data(sender, signed);
        }
        message
    }
}

pub(super) fn next_view(signed: &SignedViewData) -> u64 {
    ViewData::decode(signed.raw_view_data.clone()).map_or(0, |data| data.next_view)
}
