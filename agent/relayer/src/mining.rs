//! Miners, which choose the relays that are stored and claimed.

use std::future::ready;
use std::sync::Arc;

use futures::StreamExt as _;
use prost::Message as _;
use services::modules::relay::Sampler;
use services::wire::relay::{Relay, Request};
use services::{AccountKey, ChannelTag};
use sha2::{Digest as _, Sha256};
use tokio_util::sync::CancellationToken;

use crate::contracts::{MinedRelay, MinedRelaysObservable, Miner, RelaysObservable};
use crate::meter::RelayMeter;

/// A miner that passes on every relay. In sampled sessions, the sessions manager then drops the relays that do not meet
/// the difficulty.
#[derive(Clone, Copy, Debug, Default)]
pub struct EveryRelay;

impl Miner for EveryRelay {
    fn mined_relays(&self, ct: CancellationToken, served: RelaysObservable) -> MinedRelaysObservable {
        let mined = served.0.map(|relay| MinedRelay {
            bytes: relay.encode_to_vec().into(),
            hash: Sha256::digest(&relay.request).into(),
            relay,
        });
        MinedRelaysObservable(mined.take_until(ct.cancelled_owned()).boxed())
    }
}

/// Hashes each relay, and passes on those that meet the difficulty of their session.
#[derive(Clone)]
pub struct DifficultyMiner {
    key: AccountKey,
    channel: ChannelTag,
    meter: RelayMeter,
}

impl DifficultyMiner {
    /// Creates a miner. `key` is the supplier's key, and `meter` must be shared with the proxy and the sessions
    /// manager.
    pub fn new(key: AccountKey, channel: ChannelTag, meter: RelayMeter) -> Self {
        Self { key, channel, meter }
    }

    /// Returns whether the relay is passed on. Relays of unknown sessions are passed on for the sessions manager to
    /// report.
    fn mine(&self, relay: &Relay) -> bool {
        let Ok(request) = Request::decode(relay.request.clone()) else {
            return true;
        };
        let session = self.meter.find(&request.session);
        let Some(session) = session.filter(|session| session.terms.is_sampled()) else {
            return true;
        };
        let derive = || Sampler::derive(&self.key, &self.channel, &session.id, session.terms.difficulty);
        let counts = session.sampler.get_or_init(derive).counts(relay);
        if !counts {
            self.meter.skip(&session, request.number);
        }
        counts
    }
}

impl Miner for DifficultyMiner {
    fn mined_relays(&self, ct: CancellationToken, served: RelaysObservable) -> MinedRelaysObservable {
        let miner = self.clone();
        let sample = served
            .0
            .filter(move |relay: &Arc<Relay>| ready(miner.mine(relay)));
        EveryRelay.mined_relays(ct, RelaysObservable(sample.boxed()))
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;
    use crate::relay::Hash;

    #[tokio::test]
    async fn relay_is_mined_with_the_hash_of_its_request() {
        let relay = |number: u8| {
            Arc::new(Relay {
                request: vec![number].into(),
                ..Relay::default()
            })
        };
        let served = RelaysObservable(stream::iter((0..200).map(relay)).boxed());
        let mined: Vec<_> = EveryRelay
            .mined_relays(CancellationToken::new(), served)
            .0
            .collect()
            .await;
        assert_eq!(mined.len(), 200);
        for (number, mined) in (0u8..).zip(mined) {
            assert_eq!(mined.hash, Hash::from(Sha256::digest([number])));
            assert_eq!(Relay::decode(mined.bytes).unwrap(), *mined.relay);
        }
    }
}
