//! The terms that rules version 3 adds to a session. They are fixed when the session opens, so a rules change never
//! raises the bond for relays that were already served.

use super::{NAME, bond};
use crate::interface::{StateTx, key};
use crate::modules::RulesVersion;
use crate::wire::relay::{SessionHeader, SessionTerms};

/// A share pays for at least this many leaves of a sampled session, which limits the variance of its payout.
pub const SAMPLE_LEAVES_MIN: u64 = 64;

impl SessionTerms {
    /// Creates the terms of a new session. The difficulty is capped by the application's limit and by the size of the
    /// share.
    pub(super) fn new(header: &SessionHeader, difficulty: u64, difficulty_max: u64) -> Self {
        let affordable = header.share / header.price / SAMPLE_LEAVES_MIN;
        Self {
            difficulty: difficulty.min(difficulty_max).min(affordable).max(1),
            bond_covers_claim: true,
        }
    }

    /// Whether only a sample of the relays counts.
    pub fn is_sampled(&self) -> bool {
        self.difficulty > 1
    }

    /// Returns the weight of each leaf, which is the amount paid for it.
    pub fn weight(&self, header: &SessionHeader) -> u64 {
        header.price.saturating_mul(self.difficulty.max(1))
    }

    /// Returns the free stake that a supplier needs to claim `sum`.
    pub fn bond(&self, header: &SessionHeader, sum: u64, rules: RulesVersion) -> u64 {
        let service_bond = bond(header, sum, rules);
        if !self.bond_covers_claim || sum == 0 {
            return service_bond;
        }
        service_bond.max(sum.min(header.share).saturating_add(header.price))
    }
}

pub(super) fn terms_key(session: &[u8]) -> Vec<u8> {
    key(&[b"terms/", session])
}

/// Returns the terms of a session that is not fully settled.
pub fn terms(state: &StateTx<'_>, session: &[u8]) -> SessionTerms {
    state.read_of(NAME, &terms_key(session)).unwrap_or_default()
}
