//! Checks, before a member signs, that a change cannot cause the member a loss. Implements the table in
//! `docs/spec/services.md` §2.6.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Series;
use crate::pair::changes::hash_of;
use crate::preimages::Hash;
use crate::wire::payments::request::Change;
use crate::wire::payments::{AddLock, Request, Verdict};
use state::wire::settlement::Balances;

/// Information that a member needs in addition to the payment channel's states. The default value suffices for direct
/// payments.
#[derive(Clone, Debug, Default)]
pub struct PairContext {
    /// The current beat of the replica.
    pub now: u64,
    /// Maximum delay, in beats, between submitting a message and its inclusion in a block.
    pub delay: u64,
    /// Maximum number of beats until a lock expires.
    pub lock_max: u64,
    /// Known facts about the hashes that [`Pair::hashes`](crate::pair::Pair::hashes) returns. Requests for other hashes
    /// are refused.
    pub hashes: BTreeMap<Hash, HashFacts>,
    /// Balances of the sub-channels that can be settled now, by nonce. Filled in by the payment channel.
    pub subs: BTreeMap<Bytes, Balances>,
    /// The sub-channel is about to be settled, so no new state is proposed.
    pub is_settling: bool,
    /// The member could not defend new funds while it is offline, so the partner's payments are refused.
    pub lacks_guards: bool,
}

/// Information about a hash that comes from outside the current payment channel.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HashFacts {
    /// The beat at which the preimage was revealed on the ordering channel.
    pub revealed: Option<u64>,
    /// The preimage is stored locally and by the guards.
    pub is_known: bool,
    /// Asset and amount if this member originated the payment instead of forwarding it.
    pub own: Option<(String, u64)>,
    /// The best incoming lock among those that appear in every enforceable state of another payment channel.
    pub incoming: Option<Incoming>,
    /// The earliest expiry of any incoming lock in other payment channels.
    pub claim_until: Option<u64>,
    /// The latest expiry of any outgoing lock in other payment channels, in any enforceable state.
    pub outgoing: Option<u64>,
}

/// An incoming lock, which pays this member if it reveals the preimage in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incoming {
    pub asset: String,
    pub amount: u64,
    /// First beat at which a reveal is too late.
    pub expiry: u64,
}

impl Series {
    /// Checks that a valid request cannot cause this member a loss. The authenticity of this member's own requests is
    /// checked separately.
    pub(super) fn validate(&self, request: &Request, outside: &PairContext) -> Result<(), Verdict> {
        let change = request.change.as_ref().ok_or(Verdict::Bad)?;
        if let Change::SettleSub(settle) = change {
            let is_newest = outside.subs.get(&settle.nonce) == settle.last.as_ref();
            return check(is_newest, Verdict::Unsafe);
        }
        if matches!(change, Change::Pay(_)) && request.part != self.record.part {
            return check(!outside.lacks_guards, Verdict::Unsafe);
        }
        let Some(hash) = hash_of(change) else {
            return Ok(());
        };
        let about = outside.hashes.get(&hash).ok_or(Verdict::Unsafe)?;
        let is_own = request.part == self.record.part;
        match change {
            Change::AddLock(lock) => {
                self.validate_new_lock(lock, about, outside)?;
                if is_own {
                    self.validate_outgoing(lock, about)
                } else {
                    // If this member has an outgoing payment with the same hash, the preimage may be the receipt for
                    // that payment, and the member keeps its receipts.
                    check(about.outgoing.is_none(), Verdict::Used)?;
                    // There must be time to use the preimage.
                    let is_in_time = lock.expiry >= outside.now + outside.delay + 2;
                    check(is_in_time, Verdict::Late)
                }
            }
            Change::SettleLock(_) if !is_own => self.validate_settle(&hash, about, outside),
            Change::CancelLock(_) if is_own => self.validate_cancel(&hash, about, outside),
            _ => Ok(()),
        }
    }

    /// Performs the checks that apply to both payer and recipient.
    fn validate_new_lock(
        &self,
        lock: &AddLock,
        about: &HashFacts,
        outside: &PairContext,
    ) -> Result<(), Verdict> {
        // Reject this even if the same state removes the old lock: a hash may be used only once across all enforceable
        // states.
        let is_present = self
            .complete
            .locks
            .iter()
            .any(|existing| existing.hash == lock.hash);
        if is_present || about.is_known || about.revealed.is_some() {
            return Err(Verdict::Used);
        }
        let is_near = lock.expiry <= outside.now.saturating_add(outside.lock_max);
        check(is_near, Verdict::Late)
    }

    /// The preimage is the payer's receipt, so the hash must be unused. A forwarded payment has to be covered by an
    /// incoming lock.
    fn validate_outgoing(&self, lock: &AddLock, about: &HashFacts) -> Result<(), Verdict> {
        if about.outgoing.is_some() {
            return Err(Verdict::Used);
        }
        let params = self.record.params.as_ref();
        let asset = params.and_then(|params| params.assets.get(lock.asset as usize));
        if let Some((own, most)) = &about.own {
            check(about.claim_until.is_none(), Verdict::Used)?;
            // The partner may propose an earlier request to forward a payment with the same hash.
            return check(Some(own) == asset && lock.amount <= *most, Verdict::Unsafe);
        }
        let is_covered = about.incoming.as_ref().is_some_and(|incoming| {
            Some(&incoming.asset) == asset && incoming.amount >= lock.amount && incoming.expiry >= lock.expiry
        });
        check(is_covered, Verdict::Unsafe)
    }

    /// The payer settles a lock only if the payer has the preimage and enough time to claim its own incoming lock.
    fn validate_settle(&self, hash: &Hash, about: &HashFacts, outside: &PairContext) -> Result<(), Verdict> {
        let expiry = self.expiry(hash).ok_or(Verdict::Unknown)?;
        if !about.is_known {
            return Err(Verdict::Unsafe);
        }
        if about.revealed.is_some_and(|beat| beat < expiry) {
            return Ok(());
        }
        let last = outside.now + 1 + outside.delay;
        let can_claim = about.claim_until.is_none_or(|until| last <= until);
        let is_in_time = outside.now < expiry && can_claim;
        check(is_in_time, Verdict::Late)
    }

    /// The recipient cancels a lock only if no other member can still claim funds from the recipient with the same
    /// hash.
    fn validate_cancel(&self, hash: &Hash, about: &HashFacts, outside: &PairContext) -> Result<(), Verdict> {
        let expiry = self.expiry(hash).ok_or(Verdict::Unknown)?;
        let is_alive = |expiry: u64| outside.now < expiry || about.revealed.is_some_and(|beat| beat < expiry);
        let is_needed = about.is_known || about.outgoing.is_some_and(is_alive);
        check(!is_needed || !is_alive(expiry), Verdict::Unsafe)
    }

    /// Returns the expiry of a lock in the complete state.
    fn expiry(&self, hash: &Hash) -> Option<u64> {
        let mut locks = self.complete.locks.iter();
        let lock = locks.find(|lock| lock.hash == hash[..])?;
        Some(lock.expiry)
    }
}

fn check(holds: bool, otherwise: Verdict) -> Result<(), Verdict> {
    if holds { Ok(()) } else { Err(otherwise) }
}
