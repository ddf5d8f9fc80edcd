//! The hash locks of a payment channel over all states that may be enforced.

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
    /// The locked amount. If states differ, the smaller amount for an incoming lock.
    pub amount: u64,
    /// First beat at which a reveal is too late. If states differ, the value less favourable to this member.
    pub expiry: u64,
    /// The remaining hops.
    pub route: Vec<String>,
}

impl Pair {
    /// Hashes of the locks in pending requests.
    pub fn hashes(&self) -> Vec<Hash> {
        self.ledger.hashes()
    }

    /// The locks of all states that may be enforced.
    pub fn locks(&self) -> BTreeMap<Hash, LockStatus> {
        let count = self.ledger.may_count().count();
        let mut found: BTreeMap<Hash, (LockStatus, usize)> = BTreeMap::new();
        for state in self.ledger.may_count() {
            for lock in &state.locks {
                let Ok(hash) = Hash::try_from(&lock.hash[..]) else {
                    continue;
                };
                let is_incoming = lock.from() != self.ledger.part();
                let (_, seen) = found
                    .entry(hash)
                    .or_insert_with(|| (self.lock_status(lock, is_incoming), 0));
                *seen += 1;
            }
        }
        let locks = found.into_iter().map(|(hash, (mut status, seen))| {
            status.is_everywhere = seen >= count;
            (hash, status)
        });
        locks.collect()
    }

    fn lock_status(&self, lock: &Lock, is_incoming: bool) -> LockStatus {
        let record = self.record();
        let params = record.params.as_ref();
        let asset = params.and_then(|params| params.assets.get(lock.asset as usize));
        let onward = record.onward.iter().find(|onward| onward.hash == lock.hash);
        LockStatus {
            is_incoming,
            is_everywhere: false,
            asset: asset.cloned().unwrap_or_default(),
            amount: lock.amount,
            expiry: lock.expiry,
            route: onward.map(|onward| onward.route.clone()).unwrap_or_default(),
        }
    }
}

/// The earlier name of [`LockStatus`].
#[deprecated(note = "renamed to `LockStatus`")]
pub type Standing = LockStatus;
