//! Shared fixtures for watcher tests.

use bytes::Bytes;

use super::{AdjudicatorEventKind, PaymentChannelId, SignedState};
use state::account::ChannelTag;
use state::modules::settlement::states::{LEDGER_STATE, sub_id};
use state::modules::settlement::testing::{Pair, alice, bob, each};
use state::wire::settlement::{Balances, Signed, Sub};

/// The tag of a fictitious ordering channel.
pub(crate) const TAG: ChannelTag = ChannelTag([7; 32]);

/// Test states for a payment channel between Alice and Bob and for one sub-channel.
pub(crate) struct States {
    pub pair: Pair,
    pub sub: Sub,
}

impl States {
    pub(crate) fn new() -> Self {
        Self {
            pair: Pair::on(TAG, [alice(), bob()]),
            sub: Sub {
                nonce: Bytes::from_static(b"1"),
                first: each(5, 5),
            },
        }
    }

    pub(crate) fn id(&self) -> PaymentChannelId {
        self.pair.id()
    }

    pub(crate) fn sub_id(&self) -> PaymentChannelId {
        sub_id(&self.id(), &self.sub)
    }

    /// Returns a complete state that locks funds for the sub-channel.
    pub(crate) fn ledger(&self, version: u64) -> Signed {
        let mut state = self.pair.state(version, 4, 6);
        state.subs.push(self.sub.clone());
        self.pair.sign(LEDGER_STATE, &state)
    }

    /// Returns a complete state with no locked funds.
    pub(crate) fn settled(&self, version: u64) -> Signed {
        self.pair.sign(LEDGER_STATE, &self.pair.state(version, 5, 15))
    }

    /// Returns a complete sub-channel state.
    pub(crate) fn sub_state(&self, version: u64) -> Signed {
        let shown = self.pair.sub_state(&self.sub, version, 1, 9);
        shown.state.unwrap()
    }

    pub(crate) fn first(&self, state: Option<Signed>) -> SignedState {
        SignedState {
            params: self.pair.params.clone(),
            sub: None,
            state,
        }
    }

    pub(crate) fn first_sub(&self, state: Option<Signed>) -> SignedState {
        SignedState {
            sub: Some(self.sub.clone()),
            ..self.first(state)
        }
    }
}

pub(crate) fn registered() -> AdjudicatorEventKind {
    AdjudicatorEventKind::Registered {
        state: None,
        sub: None,
    }
}

pub(crate) fn concluded() -> AdjudicatorEventKind {
    AdjudicatorEventKind::Concluded {
        paid: Balances::default(),
    }
}
