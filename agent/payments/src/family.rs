//! A member's view of a payment channel, with the data that an arbitrator needs to close it.

use prost::Message as _;

use super::pair::Pair;
use crate::wire::payments::Newest;
use state::wire::settlement::{LedgerState, Params, Part, ShownSub, Signed};

/// One member's view of a payment channel and its sub-channels.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Family {
    /// The terms, which never change.
    pub params: Params,
    /// This member's role.
    pub part: Part,
    /// The newest complete state. `None` means version 0, which has no signatures.
    pub ledger: Option<Signed>,
    /// A state for which this member has only its own signature. The partner may have completed it, so it may also be
    /// enforced.
    pub half: Option<LedgerState>,
    /// The newest complete state of each sub-channel that one of these states locks.
    pub subs: Vec<ShownSub>,
    /// No further states are signed. If the payment channel is still open, it must be closed.
    pub is_over: bool,
    /// The states were restored from a backup and not yet verified against the partner or a guard. They must not be
    /// used to close the payment channel.
    pub is_unchecked: bool,
}

impl Family {
    pub(super) fn from_pair(pair: &Pair) -> Self {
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

    /// Returns the latest states for a partner that may have lost them.
    pub(super) fn newest(&self) -> Newest {
        Newest {
            ledger: self.ledger.clone(),
            subs: self.subs.clone(),
        }
    }

    /// Returns whether this member has signed any state after the initial one.
    pub(super) fn has_signed_state(&self) -> bool {
        self.ledger.is_some() || self.half.is_some()
    }

    /// Returns the newest complete state, decoded.
    pub fn state(&self) -> LedgerState {
        let ledger = self.ledger.as_ref();
        let state = ledger.and_then(|signed| LedgerState::decode(signed.body.clone()).ok());
        state.unwrap_or_else(|| self.params.first_state())
    }

    /// Returns this member's balance in an asset, and the index of that asset in the payment channel.
    pub(super) fn balance(&self, asset: &str) -> Option<(u64, u32)> {
        if self.is_over {
            return None;
        }
        let index = self.params.assets.iter().position(|name| name == asset)?;
        let balances = self.state().balances?;
        let balance = *balances.of(self.part).get(index)?;
        Some((balance, u32::try_from(index).ok()?))
    }
}
