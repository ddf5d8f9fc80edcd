//! The list of this member's payments that may still be made. A payment stays in it until a complete state or the payout
//! decides the payment, whether or not its caller is waiting.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::Payments;
use crate::pair::Pair;
use crate::preimages::Hash;
use crate::wire::payments::Pay;
use crate::wire::payments::request::Change;
use state::modules::settlement::states::Id;
use state::store::StoreError;

/// Maximum number of payments listed per payment channel, which keeps an API response small.
const LISTED_MAX: usize = 2000;

/// The undecided payments of one payment channel and its sub-channels.
pub(crate) struct UndecidedPayments(Mutex<Lists>);

#[derive(Default)]
struct Lists {
    /// The requests that the payment channel's task has taken.
    taken: Vec<Listed>,
    /// The requests that wait for the task.
    queued: Vec<Weak<Vec<Listed>>>,
}

#[derive(Clone)]
pub(crate) struct Listed {
    pay: Pay,
    /// Set for the payment of an invoice.
    hash: Option<Hash>,
}

/// Keeps the payments of a request listed until the task takes the request.
pub(crate) type Queued = Arc<Vec<Listed>>;

impl Listed {
    fn from_change(change: &Change) -> Option<Self> {
        match change {
            Change::Pay(pay) => Some(Self {
                pay: pay.clone(),
                hash: None,
            }),
            Change::AddLock(lock) => Self::from_lock(lock.asset, lock.amount, &lock.hash),
            _ => None,
        }
    }

    fn from_lock(asset: u32, amount: u64, hash: &[u8]) -> Option<Self> {
        let pay = Pay {
            asset,
            amount,
            reference: hex::encode(hash).into(),
        };
        Some(Self {
            pay,
            hash: Some(hash.try_into().ok()?),
        })
    }
}

impl UndecidedPayments {
    pub(crate) fn from_pair(pair: &Pair) -> Self {
        let payments = Self(Mutex::default());
        payments.update(pair);
        payments
    }

    pub(crate) fn queue(&self, changes: &[Change]) -> Queued {
        let listed = changes.iter().filter_map(Listed::from_change);
        let queued = Arc::new(listed.collect());
        let mut lists = self.0.lock();
        lists.queued.retain(|queued| queued.strong_count() > 0);
        lists.queued.push(Arc::downgrade(&queued));
        queued
    }

    /// Keeps listing the payments until the next update.
    pub(crate) fn take(&self, queued: Queued) {
        let mut lists = self.0.lock();
        lists.taken.extend(Arc::unwrap_or_clone(queued));
    }

    /// Call this once the pair's complete states are stored.
    pub(crate) fn update(&self, pair: &Pair) {
        let mut lists = self.0.lock();
        let open = pair.records().flat_map(|(_, record)| &record.open);
        let requests = open.filter_map(|request| Listed::from_change(request.change.as_ref()?));
        let outgoing = pair
            .complete()
            .locks
            .iter()
            .filter(|lock| lock.from == pair.record().part);
        let locks = outgoing.filter_map(|lock| Listed::from_lock(lock.asset, lock.amount, &lock.hash));
        lists.taken = if pair.has_failed_open_requests() {
            locks.collect()
        } else {
            locks.chain(requests).collect()
        };
    }

    /// Call this once the payout has decided all payments.
    pub(crate) fn clear(&self) {
        self.0.lock().taken.clear();
    }

    /// Returns the first [`LISTED_MAX`] wanted payments.
    fn find(&self, is_wanted: impl Fn(&Listed) -> bool) -> Vec<Listed> {
        let lists = self.0.lock();
        let queued: Vec<_> = lists.queued.iter().filter_map(Weak::upgrade).collect();
        let all = lists
            .taken
            .iter()
            .chain(queued.iter().flat_map(|queued| queued.iter()));
        all.filter(|listed| is_wanted(listed))
            .take(LISTED_MAX)
            .cloned()
            .collect()
    }
}

impl Payments {
    /// Returns this member's payments in payment channel `id` that may still be made, up to 2,000. The reference of an
    /// invoice's payment is the invoice's hash in hexadecimal.
    pub fn undecided(&self, id: &Id) -> Vec<Pay> {
        // A forwarded lock is another member's payment.
        let is_open = |hash: Hash| {
            let is_final = self.0.preimages.get(&hash).is_some() && !self.may_return(&hash).unwrap_or(true);
            !is_final && !self.has_incoming(&hash) && !self.is_foreign(&hash).unwrap_or(false)
        };
        let found = self.find(id, |_| true).into_iter();
        let open = found.filter(|listed| listed.hash.is_none_or(is_open));
        open.map(|listed| listed.pay).collect()
    }

    /// Returns whether a payment of the invoice with this hash has been made or may still be made. Returns true if the
    /// receipts cannot be read.
    pub fn may_pay(&self, hash: &Hash) -> bool {
        self.0.locks.is_paying(hash) || self.is_locked_or_paid(hash).unwrap_or(true)
    }

    /// Whether an outgoing lock with this hash is requested or exists, or its preimage is known and may be a receipt.
    pub(crate) fn is_locked_or_paid(&self, hash: &Hash) -> Result<bool, StoreError> {
        let is_listed = |id: &Id| !self.find(id, |listed| listed.hash == Some(*hash)).is_empty();
        let is_used = self.ids().iter().any(is_listed) || self.0.preimages.try_get(hash)?.is_some();
        Ok(is_used && !self.is_foreign(hash)? && !self.is_refunded(hash)?)
    }

    fn find(&self, id: &Id, is_wanted: impl Fn(&Listed) -> bool) -> Vec<Listed> {
        let found = self.handle(id).map(|handle| handle.undecided.find(is_wanted));
        found.unwrap_or_default()
    }
}
