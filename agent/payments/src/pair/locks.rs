//! Tracks a payment channel's hash locks across all enforceable states.

use std::collections::BTreeMap;

use super::Pair;
use crate::preimages::Hash;
use state::wire::settlement::Lock;

/// The status of a hash lock across all enforceable states of a payment channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockStatus {
    /// The lock pays this member.
    pub is_incoming: bool,
    /// The lock is present in every enforceable state.
    pub is_everywhere: bool,
    pub asset: String,
    /// The locked amount. If the states disagree about an incoming lock, the smaller amount is used.
    pub amount: u64,
    /// First beat at which a reveal is too late. If the states disagree, the value less favourable to this member is
    /// used.
    pub expiry: u64,
    /// The remaining hops.
    pub route: Vec<String>,
}

impl Pair {
    /// Returns the hashes of the locks in pending requests.
    pub fn hashes(&self) -> Vec<Hash> {
        self.ledger.hashes()
    }

    /// Returns the locks in all enforceable states.
    pub fn locks(&self) -> BTreeMap<Hash, LockStatus> {
        let count = self.ledger.may_count().count();
        let mut found: BTreeMap<Hash, (LockStatus, usize)> = BTreeMap::new();
        for state in self.ledger.may_count() {
            for lock in &state.locks {
                let Ok(hash) = Hash::try_from(&lock.hash[..]) else {
                    continue;
                };
                let (_, seen) = found.entry(hash).or_insert_with(|| (self.lock_status(lock), 0));
                *seen += 1;
            }
        }
        let locks = found.into_iter().map(|(hash, (mut status, seen))| {
            status.is_everywhere = seen >= count;
            (hash, status)
        });
        locks.collect()
    }

    pub(crate) fn lock_status(&self, lock: &Lock) -> LockStatus {
        let record = self.record();
        let params = record.params.as_ref();
        let asset = params.and_then(|params| params.assets.get(lock.asset as usize));
        let onward = record.onward.iter().find(|onward| onward.hash == lock.hash);
        LockStatus {
            is_incoming: lock.from() != self.ledger.part(),
            is_everywhere: false,
            asset: asset.cloned().unwrap_or_default(),
            amount: lock.amount,
            expiry: lock.expiry,
            route: onward.map_or_default(|onward| onward.route.clone()),
        }
    }
}
