//! Forged and stale view data, and new views that show each member something else.

use bytes::Bytes;
use consensus::bft::proposal::{digest, view_metadata};
use consensus::bft::signature::sign_view_data;
use prost::Message as _;
use protos::wire::smartbftprotos::{NewView, Proposal, Signature, SignedViewData, ViewData};

use super::votes::Fork;
use super::{Sender, Traitors, keep};

impl Traitors {
    /// View data in place of the traitor's own.
    pub(super) fn forged(&mut self, sender: &Sender<'_>, signed: SignedViewData) -> SignedViewData {
        let Ok(mut data) = ViewData::decode(signed.raw_view_data.clone()) else {
            return signed;
        };
        keep(&mut self.former, data.clone());
        if self.habits[sender.node].insists
            && let Some(proposal) = self.shown_to_fewest(&data)
        {
            data.in_flight_proposal = Some(proposal);
            data.in_flight_prepared = false;
            return sign_view_data(&data, sender.id, sender.checks).expect("a signature");
        }
        if !self.chance.happens(self.habits[sender.node].forges) {
            return signed;
        }
        match self.chance.index(8) {
            0 => {
                data.in_flight_proposal = None;
                data.in_flight_prepared = self.chance.happens(500);
            }
            1..=3 => {
                data.in_flight_proposal = self.some_proposal();
                data.in_flight_prepared = self.chance.happens(800);
            }
            4 => {
                let former = self.former[self.chance.index(self.former.len())].clone();
                data.last_decision = former.last_decision;
                data.last_decision_signatures = former.last_decision_signatures;
            }
            5 => {
                if let Some(proposal) = self.some_proposal() {
                    data.last_decision_signatures = self.proof(sender, &proposal);
                    data.last_decision = Some(proposal);
                    data.in_flight_proposal = None;
                }
            }
            6 => data.next_view += self.chance.between(0, 2),
            _ => {
                let mut signed = sign_view_data(&data, sender.id, sender.checks).expect("a signature");
                signed.signature = Bytes::from_static(b"forged");
                return signed;
            }
        }
        sign_view_data(&data, sender.id, sender.checks).expect("a signature")
    }

    /// Of the two proposals for the next sequence the one that fewer members have.
    fn shown_to_fewest(&self, data: &ViewData) -> Option<Proposal> {
        let next = view_metadata(data.last_decision.as_ref()?).latest_sequence + 1;
        let mut forks = self.forks.iter().rev();
        let (_, fork) = forks.find(|((_, sequence), _)| *sequence == next)?;
        Some(fork.shown_to_fewest().clone())
    }

    /// Whatever anybody has signed for this proposal, in whichever view, one for each member.
    fn proof(&mut self, sender: &Sender<'_>, proposal: &Proposal) -> Vec<Signature> {
        let digest = digest(proposal);
        let mut proof = vec![self.sign(sender, proposal)];
        let heard = self.signatures.iter().filter(|(of, _)| *of == digest);
        for (_, signature) in heard {
            if proof.iter().all(|other| other.signer != signature.signer) {
                proof.push(signature.clone());
            }
        }
        proof
    }

    /// One of those that there are two of, that others had in flight, or that were proposed lately.
    fn some_proposal(&mut self) -> Option<Proposal> {
        let forks = self.forks.values().rev().take(3);
        let mut known: Vec<_> = forks.flat_map(Fork::proposals).cloned().collect();
        let heard = self.view_data.iter().rev().take(8);
        known.extend(heard.filter_map(|signed| {
            ViewData::decode(signed.raw_view_data.clone())
                .ok()?
                .in_flight_proposal
        }));
        known.extend(self.proposals.iter().rev().take(2).cloned());
        (!known.is_empty()).then(|| known.swap_remove(self.chance.index(known.len())))
    }

    /// A new view in place of the one that the core has put together: other members' evidence, which is real, or less of it.
    pub(super) fn another_view(&mut self, sender: &Sender<'_>, mut message: NewView) -> NewView {
        if !self.chance.happens(self.habits[sender.node].forges) {
            return message;
        }
        let entries = &mut message.signed_view_data;
        match self.chance.index(5) {
            0 => drop(entries.pop()),
            1 => entries.extend(entries.first().cloned()),
            2 => entries.reverse(),
            _ => {
                // All that there is for this view, in an order of chance, and of it as much as was there.
                let view = entries.first().map(next_view);
                let heard = self
                    .view_data
                    .iter()
                    .filter(|signed| Some(next_view(signed)) == view);
                let mut all: Vec<_> = heard.cloned().collect();
                let count = entries.len();
                entries.clear();
                while entries.len() < count && !all.is_empty() {
                    let one = all.swap_remove(self.chance.index(all.len()));
                    if entries.iter().all(|other| other.signer != one.signer) {
                        entries.push(one);
                    }
                }
            }
        }
        let own = message
            .signed_view_data
            .iter()
            .position(|signed| signed.signer == sender.id.0);
        if let Some(place) = own {
            let signed = message.signed_view_data[place].clone();
            message.signed_view_data[place] = self.forged(sender, signed);
        }
        message
    }
}

fn next_view(signed: &SignedViewData) -> u64 {
    ViewData::decode(signed.raw_view_data.clone()).map_or(0, |data| data.next_view)
}
