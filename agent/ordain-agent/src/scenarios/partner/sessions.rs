//! The partner's metered service. It claims requests that it never served.

use bytes::Bytes;
use rand::RngExt as _;
use services::account::Purpose;
use services::modules::relay::Sampler;
use services::modules::{asset, relay};
use services::wire::asset::Order;
use services::wire::relay::relay_message::Kind;
use services::wire::relay::{
    Claimed, Commit, CommitMessage, LeafProof, Offer, Proof, RelayMessage, SampledClaim, SampledService,
    SessionHeader, Signed, Stake,
};
use tracing::info;

use super::{PARTNER_DEPOSIT, Partner, Threat};
use crate::scenarios::network::PARTNER;

pub(in crate::scenarios) const SERVICE: &str = "prices";
const CLAIMED_LEAVES: u64 = 20;

impl Partner {
    /// Prices the partner's service in an asset, and offers it.
    pub(in crate::scenarios) fn sell(&mut self, asset: &str) {
        let (service, asset, difficulty) = (
            SERVICE.to_owned(),
            asset.to_owned(),
            self.random.random_range(1..=2),
        );
        self.order(relay::SET_SERVICE, Kind::SetService, |number| SampledService {
            number,
            service: service.clone(),
            asset: asset.clone(),
            price: 1,
            bond: 1,
            difficulty,
        });
        self.order(relay::STAKE, Kind::Stake, |number| Stake {
            number,
            asset,
            amount: PARTNER_DEPOSIT,
        });
        self.order(relay::OFFER, Kind::Offer, |number| Offer {
            number,
            service,
            address: "http://partner.invalid".to_owned(),
        });
    }

    pub(super) fn pursue_sessions(&self) {
        let beat = self.ledgers[0].beat();
        for (header, claimed) in self.sessions() {
            let session = header.id.clone();
            let terms = self.ledgers[0]
                .chain()
                .read(|state| relay::terms(state, &session));
            let sampler = terms
                .is_sampled()
                .then(|| Sampler::derive(&self.key, &self.tag, &session, terms.difficulty));
            if let Some(sampler) = sampler.as_ref().filter(|_| beat == header.start + 1) {
                let commit = Some(self.signed(
                    relay::COMMIT,
                    &Commit {
                        session,
                        commitment: sampler.commitment(),
                    },
                ));
                self.ledgers[0]
                    .chain()
                    .send(PARTNER, relay::NAME, &CommitMessage { commit });
            } else if beat == header.claim_end {
                let sum = CLAIMED_LEAVES * terms.weight(&header);
                let root = [&[1; 32][..], &sum.to_be_bytes(), &CLAIMED_LEAVES.to_be_bytes()]
                    .concat()
                    .into();
                let secret = sampler.as_ref().map_or_default(Sampler::secret);
                self.submit(Kind::Claim(self.signed(
                    relay::CLAIM,
                    &SampledClaim {
                        session,
                        root,
                        secret,
                    },
                )));
            } else if let Some(challenged) = claimed.and_then(|mut claimed| claimed.challenges.pop()) {
                let leaves = vec![LeafProof::default(); relay::NUMBERS + usize::from(terms.is_sampled())];
                self.submit(Kind::Proof(self.signed(
                    relay::PROOF,
                    &Proof {
                        session,
                        challenger: challenged.challenger,
                        leaves,
                    },
                )));
            }
        }
    }

    pub(super) fn unchallenged_claims(&self) -> impl Iterator<Item = Threat> {
        self.sessions().into_iter().filter_map(|(header, claimed)| {
            let beats_left = header.challenge_end.checked_sub(self.ledgers[0].beat())?;
            claimed?.challenges.is_empty().then_some(Threat {
                beats_left,
                needs_member: true,
            })
        })
    }

    pub(in crate::scenarios) fn sessions(&self) -> Vec<(SessionHeader, Option<Claimed>)> {
        let own = self.key.account();
        self.ledgers[0].chain().read(|state| {
            let sessions = relay::sessions_of(state, own, 100).into_iter();
            sessions
                .map(|header| (header.clone(), relay::claimed(state, &header.id, own)))
                .collect()
        })
    }

    fn signed(&self, purpose: Purpose, body: &impl prost::Message) -> Signed {
        let body = Bytes::from(body.encode_to_vec());
        Signed {
            account: self.key.account().to_bytes(),
            signature: self.key.sign(purpose, &self.tag, &body),
            body,
        }
    }

    fn order<B: prost::Message>(
        &self,
        purpose: Purpose,
        kind: fn(Order) -> Kind,
        body: impl FnOnce(u64) -> B,
    ) {
        let number = self.ledgers[0]
            .chain()
            .read(|state| asset::next_order(state, self.key.account()));
        let Signed {
            account,
            body,
            signature,
        } = self.signed(purpose, &body(number));
        self.submit(kind(Order {
            account,
            body,
            signature,
        }));
    }

    fn submit(&self, kind: Kind) {
        let code = self.ledgers[0]
            .chain()
            .send(PARTNER, relay::NAME, &RelayMessage { kind: Some(kind) });
        info!("partner sends a relay message: {code:?}");
    }
}
