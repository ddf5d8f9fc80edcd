//! A member's view of a payment channel: what an arbitrator needs to close it.

use prost::Message as _;

use super::pair::Pair;
use crate::wire::payments::Newest;
use state::wire::settlement::{LedgerState, Params, Part, ShownSub, Signed};

/// A payment channel with its sub-channels, as one of its members has it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Family {
    /// The terms, which never change.
    pub params: Params,
    /// The role of this member.
    pub part: Part,
    /// The newest complete state. None: version 0, which has no signatures.
    pub ledger: Option<Signed>,
    /// A state that only this member has signed, as far as it knows. The partner may have completed it, so it may be
    /// enforced too.
    pub half: Option<LedgerState>,
    /// The newest complete state of each sub-channel that one of these states locks.
    pub subs: Vec<ShownSub>,
    /// No more states are signed. If it is still open, it has to be closed.
    pub is_over: bool,
    /// The states come from a backup, and no newer ones were received since. It must not be closed with them.
    pub is_unchecked: bool,
}

impl Family {
    pub(super) fn of(pair: &Pair) -> Self {
        let record = pair.record();
        Self {
            params: record.params.clone().unwrap_or_default(),
            part: record.part(),
            ledger: record.complete.clone(),
            half: pair.half().cloned(),
            subs: pair.shown_subs(),
            is_over: record.is_over,
            is_unchecked: pair.is_unchecked(),
        }
    }

    /// For a partner that may have lost these states.
    pub(super) fn newest(&self) -> Newest {
        Newest {
            ledger: self.ledger.clone(),
            subs: self.subs.clone(),
        }
    }

    /// Whether this member has signed any state after the first balances.
    pub(super) fn has_signed_state(&self) -> bool {
        self.ledger.is_some() || self.half.is_some()
    }

    /// The newest complete state, decoded.
    pub fn state(&self) -> LedgerState {
        let ledger = self.ledger.as_ref();
        let state = ledger.and_then(|signed| LedgerState::decode(signed.body.clone()).ok());
        state.unwrap_or_else(|| self.params.first_state())
    }

    /// This member's balance of an asset, and the index of that asset in the payment channel.
    pub(super) fn balance(&self, asset: &str) -> Option<(u64, u32)> {
        if self.is_over {
            return None;
        }
        let place = self.params.assets.iter().position(|name| name == asset)?;
        let balances = self.state().balances?;
        let balance = *balances.of(self.part).get(place)?;
        Some((balance, u32::try_from(place).ok()?))
    }
}
